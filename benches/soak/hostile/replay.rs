//! Hostile node that records the announcements of honest jobs, and repeats them when the jobs have
//! ended.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use essaim_jobs::encode;
use essaim_net::{Event, Topic};
use essaim_node::wire::{Announcement, Direct};

use super::{Count, Field, every, honest_job};

/// Time between two repeated announcements.
const GAP: Duration = Duration::from_millis(200);
/// Number of announcements of which one goes to all nodes. Each of the others goes to a single
/// node.
const PUBLISHED: usize = 10;
/// Maximum number of recorded announcements.
const RECORDED: usize = 64;

pub async fn run(field: &Field, count: Count) {
    let (net, mut events) = field.join().await;
    net.subscribe(Topic::Jobs).await;
    let mut recorded = VecDeque::new();
    let mut ticks = every(GAP);
    let mut number = 0;
    loop {
        tokio::select! {
            event = events.recv() => {
                if let Event::Gossip { topic: Topic::Jobs, message, .. } =
                    event.expect("the network runs")
                    && let Some(announcement) = honest_job(&message)
                {
                    record(&mut recorded, announcement);
                }
            }
            _ = ticks.tick() => {
                number += 1;
                let Some(old) = recorded.get(number % recorded.len().max(1)) else { continue };
                if number % PUBLISHED == 0 {
                    // Nobody may listen at the moment.
                    let _ = net.publish(Topic::Jobs, encode(old).into()).await;
                } else {
                    let direct = encode(&Direct::Announce(Box::new(old.clone())));
                    // The queue may be full.
                    let _ = net.post(field.victim(number).node, direct.into());
                }
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Keeps the first announcement of each of the latest jobs.
fn record(recorded: &mut VecDeque<Announcement>, announcement: Announcement) {
    let job = announcement.location.body.job;
    if recorded.iter().any(|other| other.location.body.job == job) {
        return;
    }
    if recorded.len() == RECORDED {
        recorded.pop_front();
    }
    recorded.push_back(announcement);
}
