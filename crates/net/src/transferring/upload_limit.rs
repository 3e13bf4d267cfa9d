//! Rate limit for sending blobs to all peers together.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use blob_exchange::TokenBucket;
use essaim_base::locking::Locking;
use tokio::time::{Instant, sleep};

/// Rate limiter shared by all senders of blobs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct UploadLimit {
    bucket: Arc<Mutex<TokenBucket>>,
    start: Instant,
    /// True unless uploads are unlimited.
    pub is_limited: bool,
    /// Number of bytes that have passed.
    passed: Arc<AtomicU64>,
}

impl UploadLimit {
    /// Creates a limiter that permits uploads of `rate` bytes per second. None means unlimited.
    pub fn new(rate: Option<u64>) -> UploadLimit {
        let bucket = Arc::new(Mutex::new(TokenBucket::new(rate)));
        UploadLimit {
            bucket,
            start: Instant::now(),
            is_limited: rate.is_some(),
            passed: Arc::default(),
        }
    }

    /// Waits until `bytes` bytes may be uploaded without exceeding the rate limit. Callers are
    /// served in the order of their calls.
    pub async fn acquire(&self, bytes: usize) {
        let wait = self.bucket.locked().reserve(self.start.elapsed(), bytes as u64);
        if !wait.is_zero() {
            sleep(wait).await;
        }
        self.passed.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the number of bytes that have been uploaded.
    pub fn passed(&self) -> u64 {
        self.passed.load(Ordering::Relaxed)
    }
}
