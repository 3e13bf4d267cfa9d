use essaim_jobs::Description;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::tabs::messages::{Device, TabHello};
use crate::tabs::roster::Seat;

/// Gives `chunks` short chunks to a node with one core and four tabs with one core each. Returns the
/// numbers of chunks at the node and at each tab.
fn shares(chunks: u32) -> (usize, Vec<usize>) {
    let manifest = Arc::new(essaim_jobs::Manifest {
        chunks: 1_000,
        pages: Vec::new(),
        ..essaim_jobs::Manifest::new(Description::default(), BlobRef::of(b"program"))
    });
    let mut dispatch = Dispatch::new(0, manifest, [0; 32]);
    let mut roster = Roster::default();
    let (orders, _queue) = mpsc::channel(100);
    for connection in 0..4_u64 {
        let key = connection.to_string();
        let hello = TabHello {
            name: key.clone(),
            key,
            device: Device::Phone,
            cores: 1,
            is_named: false,
            is_node: false,
        };
        let seat = Seat { connection, orders: orders.clone(), farewell: oneshot::channel().0 };
        roster.admit(hello, [10, 0, 0, 1].into(), seat).unwrap();
    }
    let now = Instant::now();
    let situation = Situation { now, threads: 1, may_check: true, room: 100, is_dry: false };
    dispatch.advance(&Order::Alive, situation, |_| false, &mut roster);
    for tab in 1..=4 {
        assert!(dispatch.on_reply(tab, Reply::Ready { job: 0 }, &[], |_| false, &mut roster));
    }
    dispatch.chunk_time = Some(Duration::from_millis(2));
    for index in 0..chunks {
        dispatch.add(ChunkIndex(index), Chunk::new(index.into(), index, Bytes::new()), false);
    }
    dispatch.advance(&Order::Alive, situation, |_| false, &mut roster);
    (dispatch.here, dispatch.parts.values().map(|part| part.queue.len()).collect())
}

#[test]
fn no_core_gets_chunks_in_advance_while_another_one_has_fewer() {
    assert_eq!(shares(1), (1, vec![0; 4]));
    assert_eq!(shares(5), (1, vec![1; 4]));
    assert_eq!(shares(10), (2, vec![2; 4]));
}
