//! Estimate of the cores that peers lend. A search for them can take seconds, so it runs in the
//! background: at the start, and then only while the client submits jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use essaim_service::Service;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// Minimum time between two searches.
const PAUSE: Duration = Duration::from_millis(500);
/// Time after which a new node knows the size of its swarm. Earlier searches may miss cores.
const SETTLED: Duration = Duration::from_secs(3);

/// Number of cores that peers lend, as of the latest search.
#[derive(Debug)]
pub struct PeerCores {
    count: Arc<AtomicU32>,
    wanted: Arc<Notify>,
    search: AbortHandle,
}

impl PeerCores {
    /// Starts the first search.
    pub fn start(service: Service) -> PeerCores {
        let count = Arc::new(AtomicU32::new(0));
        let wanted = Arc::new(Notify::new());
        let found = Arc::clone(&count);
        let is_wanted = Arc::clone(&wanted);
        let search = tokio::spawn(async move {
            let settled = Instant::now() + SETTLED;
            loop {
                let is_early = Instant::now() < settled;
                found.store(service.peer_cores().await, Ordering::Relaxed);
                sleep(PAUSE).await;
                tokio::select! {
                    () = is_wanted.notified() => {}
                    () = sleep_until(settled), if is_early => {}
                }
            }
        });
        PeerCores { count, wanted, search: search.abort_handle() }
    }

    /// Returns the result of the latest search, and asks for another one.
    pub fn known(&self) -> u32 {
        self.wanted.notify_one();
        self.count.load(Ordering::Relaxed)
    }
}

impl Drop for PeerCores {
    fn drop(&mut self) {
        self.search.abort();
    }
}
