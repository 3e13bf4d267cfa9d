//! Room for the files that chunks write. In a private swarm, programs write to the disk of the node's cache, and nobody knows
//! beforehand how much. So the copies that no chunk uses give way before the disk is full.

use std::sync::{Arc, Once, Weak};
use std::thread;
use std::time::Duration;

use essaim_store::BlobCache;
use tracing::warn;

/// Free space below which the cache gives way, in bytes. It then frees twice as much, if it can.
pub(super) const RESERVE_BYTES: u64 = 1 << 30;
/// Speed at which programs may fill a disk, in bytes per second.
const WRITE_RATE: f64 = 4e9;
/// Shortest and longest time between two looks at the disk, in seconds.
const PAUSES: (f64, f64) = (0.2, 10.0);

/// Watch over the free space of a cache's disk.
pub(super) struct Room {
    cache: Arc<BlobCache>,
    watch: Once,
}

impl Room {
    /// Returns `None` in a public swarm, whose programs write no files to the disk.
    pub(super) fn of(cache: &Arc<BlobCache>) -> Option<Room> {
        cache.is_private().then(|| Room { cache: Arc::clone(cache), watch: Once::new() })
    }

    /// Makes room for a chunk that is about to start. Blocks.
    ///
    /// From the first chunk on, a thread does the same. Before that, the cache may have the data of jobs that are still to be
    /// restored.
    pub(super) fn make(&self) {
        give_way(&self.cache);
        self.watch.call_once(|| {
            let cache = Arc::downgrade(&self.cache);
            // Without the thread, room is made only between chunks.
            let _ = thread::Builder::new().name("essaim-room".into()).spawn(move || watch(&cache));
        });
    }
}

/// Frees space if the disk lacks its reserve. Returns the free space that it had beyond that, in bytes.
fn give_way(cache: &BlobCache) -> u64 {
    cache.free_bytes().checked_sub(RESERVE_BYTES).unwrap_or_else(|| {
        if let Err(error) = cache.give_way(2 * RESERVE_BYTES) {
            warn!(%error, "the cache cannot make room");
        }
        0
    })
}

/// Keeps the reserve of a cache's disk, until the cache is dropped.
fn watch(cache: &Weak<BlobCache>) {
    while let Some(spare) = cache.upgrade().map(|cache| give_way(&cache)) {
        let seconds = (spare as f64 / WRITE_RATE).clamp(PAUSES.0, PAUSES.1);
        thread::sleep(Duration::from_secs_f64(seconds));
    }
}
