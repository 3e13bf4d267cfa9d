//! Tests of what the database remembers besides jobs: reputations of peers, sizes of chunks, and
//! the number of starts.

use std::time::Duration;

use essaim_jobs::NodeId;

use crate::chunk_sizes::SIZES_KEPT;
use crate::{ChunkSizeKey, Home, PEERS_KEPT, Reputation, Store, StoredChunkSize};

fn node(n: u16) -> NodeId {
    let mut id = [9; 32];
    id[..2].copy_from_slice(&n.to_le_bytes());
    NodeId(id)
}

#[test]
fn reputations_add_up_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let banned = Reputation { agreed: 1, outvoted: 3, banned_ms: Some(70), seen_ms: 70 };
    {
        let home = Home::open(dir.path()).unwrap();
        assert_eq!(home.store().peers().unwrap(), []);
        home.store()
            .record_peers(&[
                (node(1), banned),
                (node(2), Reputation { agreed: 5, seen_ms: 60, ..Reputation::default() }),
            ])
            .unwrap();
        home.store()
            .record_peers(&[(
                node(1),
                Reputation { agreed: 2, seen_ms: 65, ..Reputation::default() },
            )])
            .unwrap();
    }
    let home = Home::open(dir.path()).unwrap();
    // The clock was set back before the second change.
    let sum = Reputation { agreed: 3, seen_ms: 71, ..banned };
    let of = |n| {
        home.store()
            .peers()
            .unwrap()
            .into_iter()
            .find(|(other, _)| *other == node(n))
            .map(|(_, repute)| repute)
    };
    assert_eq!(of(1), Some(sum));
    assert_eq!(of(2).unwrap().agreed, 5);
    assert!(home.store().forget_peer(node(1)).unwrap());
    assert!(!home.store().forget_peer(node(1)).unwrap());
    assert_eq!((of(1), of(2).is_some()), (None, true));
}

#[test]
fn the_least_recently_seen_peers_are_forgotten_first() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(dir.path()).unwrap();
    // The peer that is seen again was the least recently seen.
    let seen = |n: u16, ms: u64| (node(n), Reputation { seen_ms: ms, ..Reputation::default() });
    let all: Vec<_> = (0..PEERS_KEPT as u16).map(|n| seen(n, 10 + u64::from(n))).collect();
    home.store().record_peers(&all).unwrap();
    home.store().record_peers(&[seen(0, 9_000)]).unwrap();
    home.store().record_peers(&[seen(5_000, 9_001), seen(5_001, 9_002)]).unwrap();
    let left: Vec<NodeId> =
        home.store().peers().unwrap().into_iter().map(|(node, _)| node).collect();
    assert_eq!(left.len(), PEERS_KEPT);
    assert!([0, 3, 5_000, 5_001].iter().all(|n| left.contains(&node(*n))));
    assert!(![1, 2].iter().any(|n| left.contains(&node(*n))));
}

#[test]
fn chunk_sizes_are_remembered_per_work_and_the_oldest_are_removed_first() {
    let memory = redb::backends::InMemoryBackend::new();
    let store = Store::of(redb::Builder::new().create_with_backend(memory).unwrap()).unwrap();
    let key = |total| ChunkSizeKey::of(b"work", "lines", total);
    let size = |block| StoredChunkSize { block, nanos: Some(5) };
    assert_eq!(store.chunk_size(key(1)).unwrap(), None);
    for (total, block) in [(1, 8), (2, 16), (1, 32)] {
        store.put_chunk_size(key(total), size(block)).unwrap();
    }
    assert_eq!(store.chunk_size(key(1)).unwrap(), Some(size(32)));
    for other in
        [ChunkSizeKey::of(b"other", "lines", 1), ChunkSizeKey::of(b"work", "records", 1), key(3)]
    {
        assert_eq!(store.chunk_size(other).unwrap(), None);
    }
    for total in 3..=SIZES_KEPT as u64 + 1 {
        store.put_chunk_size(key(total), size(total)).unwrap();
    }
    assert_eq!(store.chunk_size(key(2)).unwrap(), None, "chosen earliest");
    assert_eq!(store.chunk_size(key(1)).unwrap(), Some(size(32)));
    assert_eq!(store.chunk_size(key(3)).unwrap(), Some(size(3)));
}

#[test]
fn the_numbers_of_messages_increase_with_each_start_of_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store.redb");
    let backup = dir.path().join("backup");
    let start = |day: u64| {
        let now = Duration::from_secs(day * 24 * 3_600);
        Store::open(&path).unwrap().next_incarnation(now).unwrap()
    };
    // The clock stands still, and is then set back.
    let mut numbers = vec![start(20_000), start(20_000), start(0)];
    std::fs::copy(&path, &backup).unwrap();
    numbers.extend([start(20_000), start(20_001)]);
    std::fs::copy(&backup, &path).unwrap();
    numbers.push(start(20_002));
    assert!(numbers.windows(2).all(|pair| pair[0] + u64::from(u32::MAX) < pair[1]), "{numbers:?}");
}
