//! Hostile nodes that send useless messages, and useless records for the DHT (distributed hash
//! table).

use std::iter::repeat_with;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coordinator_free::message::Message;
use essaim_jobs::bounds::BLOB_BYTES;
use essaim_jobs::{BlobId, BlobRef, JobId, encode};
use essaim_net::{Advert, BLOBS_PROVIDED, DIRECT_BYTES, GOSSIP_BYTES, Handle, Topic};
use essaim_node::wire::Direct;
use tokio::time::sleep;

use super::contacts::announcement;
use super::{Count, Field, KEY_LIFE, every, ignore};

/// Time between two direct messages.
const MESSAGE_GAP: Duration = Duration::from_millis(5);
/// Number of direct messages of which one has the maximum length.
const LARGE: usize = 201;
/// Number of blobs that one message asks its receiver to keep.
const KEPT: usize = 64;
/// Time between two invalid gossip messages. Peers soon ignore their sender.
const GOSSIP_GAP: Duration = Duration::from_secs(2);
/// Time between two sets of records for the DHT. Each has one per key that a node may announce.
const KEYS_GAP: Duration = Duration::from_secs(10);

/// Sends direct messages and gossip.
pub async fn messages(field: &Field, count: Count) {
    loop {
        let (net, events) = field.join().await;
        tokio::select! {
            () = ignore(events) => {}
            () = direct(&net, field, &count) => {}
            () = gossip(&net, field) => {}
            // The next key takes over.
            () = sleep(KEY_LIFE) => {}
        }
    }
}

async fn direct(net: &Handle, field: &Field, count: &Count) {
    let mut ticks = every(MESSAGE_GAP);
    for number in 1..usize::MAX {
        ticks.tick().await;
        // Each node gets all kinds in turn.
        let junk = || junk(number / field.victims.len());
        let message = if number % LARGE == 0 { vec![0xff; DIRECT_BYTES] } else { junk() };
        // The queue may be full.
        if net.post(field.victim(number).node, message.into()).is_ok() {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Returns a message that its receiver does not expect. There are five kinds.
fn junk(number: usize) -> Vec<u8> {
    let job = JobId(rand::random());
    let blob = || BlobRef { id: BlobId(rand::random()), len: BLOB_BYTES };
    let text = |text: &str| text.to_owned();
    encode(&match number % 5 {
        0 => Direct::Keep { job, number: 1, blobs: repeat_with(blob).take(KEPT).collect() },
        1 => Direct::Kept { job, number: 1, without: vec![u16::MAX] },
        2 => Direct::Member { job, message: Box::new(Message::Look) },
        3 => Direct::Standby {
            job,
            reason: text("paused").try_into().unwrap(),
            message: text("\x1b]52;c;anVuaw==\x07").try_into().unwrap(),
            hint: text("\x1b[2J").try_into().unwrap(),
        },
        _ => return rand::random::<[u8; 32]>().repeat(32),
    })
}

/// Publishes junk, and announcements with a wrong signature.
async fn gossip(net: &Handle, field: &Field) {
    let mut ticks = every(GOSSIP_GAP);
    loop {
        ticks.tick().await;
        let mut forged = announcement(&field.swarm, Vec::new());
        forged.location.body.seq += 1;
        for message in [encode(&forged), vec![0xff; GOSSIP_BYTES]] {
            // Nobody may listen any more.
            let _ = net.publish(Topic::Jobs, message.into()).await;
        }
    }
}

/// Announces blobs that nobody has, and more cores than there are.
pub async fn keys(field: &Field, count: Count) {
    loop {
        let (net, events) = field.join().await;
        let advert = Advert {
            cores_spare: u16::MAX,
            cores: u16::MAX,
            memory_bytes: u64::MAX,
            rate_hint: u32::MAX,
            lends: true,
            ..Advert::default()
        };
        net.advertise(advert).await;
        tokio::select! {
            () = ignore(events) => {}
            () = provide(&net, &count) => {}
            // The next key takes over.
            () = sleep(KEY_LIFE) => {}
        }
    }
}

async fn provide(net: &Handle, count: &Count) {
    let mut ticks = every(KEYS_GAP);
    loop {
        ticks.tick().await;
        net.provide(repeat_with(|| BlobId(rand::random())).take(BLOBS_PROVIDED)).await;
        count.fetch_add(BLOBS_PROVIDED as u64, Ordering::Relaxed);
    }
}
