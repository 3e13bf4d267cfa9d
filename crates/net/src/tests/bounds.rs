//! A peer that breaks the rules harms only itself.

use bytes::Bytes;
use essaim_jobs::{BlobRef, Keypair};
use futures::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::connecting::framing::encode_blob_ref;
use crate::connecting::streams::Kind;
use crate::naming::addr;
use crate::{DIRECT_BYTES, GREETING_BYTES, GREETINGS, SendError, TooManyGreetings, limits};

#[tokio::test]
async fn a_message_that_is_too_long_ends_its_stream_and_nothing_else() {
    let (mut one, other) = Node::pair().await;
    let victim = addr::peer_id(one.id());
    for announced in [DIRECT_BYTES + 1, u32::MAX as usize] {
        let mut stream = other.net.client.open(victim, Kind::Direct).await.unwrap();
        stream.write_all(&(announced as u32).to_be_bytes()).await.unwrap();
        // The sender writes as much of the announced bytes as the stream takes; none may arrive as
        // a message.
        let sent = stream.write_all(&vec![9; announced.min(2 * DIRECT_BYTES)]).await;
        let ended = if sent.is_ok() { stream.close().await } else { sent };
        let read = timeout(DEADLINE, stream.read(&mut [0])).await.expect("the stream ends");
        assert!(matches!(read, Ok(0) | Err(_)), "{ended:?} {read:?}");
    }
    let most = Bytes::from(vec![3; DIRECT_BYTES]);
    other.net.send(one.id(), most.clone()).await.unwrap();
    assert!(
        one.direct().await == (other.id(), most),
        "the first message received is the valid one"
    );
}

#[tokio::test]
async fn a_message_that_is_too_large_is_refused_by_the_sender() {
    let (one, other) = Node::pair().await;
    let message = Bytes::from(vec![0; DIRECT_BYTES + 1]);
    let refused = SendError::TooLarge(message.len());
    assert_eq!(one.net.post(other.id(), message.clone()), Err(refused.clone()));
    assert_eq!(one.net.send(other.id(), message).await, Err(refused));
    let many = vec![Bytes::new(); GREETINGS + 1];
    let large = vec![Bytes::from(vec![0; GREETING_BYTES]), Bytes::from_static(b"x")];
    for greetings in [many, large] {
        assert_eq!(one.net.set_greetings(greetings).await, Err(TooManyGreetings));
    }
}

#[tokio::test]
async fn peers_that_do_not_read_use_a_bounded_amount_of_memory_together() {
    let one = Node::new(config()).await;
    let absent = |number: usize| NodeId(Keypair::from_seed(&[number as u8; 32]).public());
    let large = Bytes::from(vec![0; DIRECT_BYTES]);
    let most = limits::OUTBOXES_BYTES / DIRECT_BYTES;
    // No other task of this thread runs before the next `await`, so all messages stay queued.
    for number in 0..most {
        assert_eq!(one.net.post(absent(number), large.clone()), Ok(()));
    }
    let next = absent(most);
    assert_eq!(one.net.post(next, large), Err(SendError::Full(next)));
    assert_eq!(one.net.post(next, Bytes::from_static(b"small")), Ok(()));
}

#[tokio::test]
async fn a_peer_with_too_many_streams_loses_only_the_surplus() {
    let blob = BlobRef::of(b"here");
    let serve = serving(vec![(blob.id, Blob::Memory(Bytes::from_static(b"here")))]);
    let one = Node::new(Config { serve, ..config() }).await;
    let mut other = Node::knowing(&one).await;
    let mut third = Node::knowing(&one).await;
    other.up(one.id()).await;
    third.up(one.id()).await;
    let victim = addr::peer_id(one.id());
    let mut silent = Vec::new();
    for _ in 0..limits::STREAMS_PER_PEER {
        silent.push(other.net.client.open(victim, Kind::Blob).await.unwrap());
    }
    // All permits of the peer are taken by streams without requests.
    assert!(other.net.fetch(one.id(), blob).await.is_err());
    assert_eq!(third.net.fetch(one.id(), blob).await.unwrap(), "here");
    drop(silent);
    eventually("permits are free again", || async {
        other.net.fetch(one.id(), blob).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn a_peer_that_sends_more_before_it_has_the_answer_loses_its_stream() {
    let bytes = noise(4 << 20);
    let blob = BlobRef::of(&bytes);
    let serve = serving(vec![(blob.id, Blob::Memory(bytes))]);
    let one = Node::new(Config { serve, ..config() }).await;
    let mut other = Node::knowing(&one).await;
    other.up(one.id()).await;
    let mut stream = other.net.client.open(addr::peer_id(one.id()), Kind::Blob).await.unwrap();
    let request = encode_blob_ref(blob);
    stream.write_all(&[&request[..], &request[..1]].concat()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = Vec::new();
    let ended = timeout(DEADLINE, stream.read_to_end(&mut answer)).await;
    assert!(ended.is_ok() && (answer.len() as u64) < blob.len, "{} bytes", answer.len());
}

#[tokio::test]
async fn dropping_the_events_ends_the_network() {
    let (mut one, other) = Node::pair().await;
    let Node { net, events } = other;
    drop(events);
    one.down(net.node()).await;
    eventually("its handle is closed", || async { net.peers().await.is_empty() }).await;
}
