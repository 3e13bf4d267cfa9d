//! Estimate of the cores that peers lend. A search for them can take seconds, so it runs in the
//! background: at the start, and then only while the client submits jobs.

use std::sync::Arc;
use std::time::Duration;

use essaim_service::Service;
use serde_json::json;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, block_in_place};
use tokio::time::{Instant, sleep};

use super::frames::Client;

/// Minimum time between two searches.
const PAUSE: Duration = Duration::from_millis(500);
/// Time after which a new node knows the size of its swarm. Earlier searches may miss cores.
const SETTLED: Duration = Duration::from_secs(3);

/// Searches for the cores that peers lend. The client hears of each new number.
#[derive(Debug)]
pub struct PeerCores {
    wanted: Arc<Notify>,
    search: AbortHandle,
}

impl PeerCores {
    /// Starts the first search.
    pub fn start(service: Service, client: Client) -> PeerCores {
        let wanted = Arc::new(Notify::new());
        let is_wanted = Arc::clone(&wanted);
        let search = tokio::spawn(async move {
            let settled = Instant::now() + SETTLED;
            let mut known = 0;
            loop {
                let is_early = Instant::now() < settled;
                let found = service.peer_cores().await;
                if std::mem::replace(&mut known, found) != found {
                    block_in_place(|| client.send("cores", 0, json!({ "cores": found }), &[]));
                }
                sleep(PAUSE).await;
                if !is_early {
                    is_wanted.notified().await;
                }
            }
        });
        PeerCores { wanted, search: search.abort_handle() }
    }

    /// Asks for another search.
    pub fn search(&self) {
        self.wanted.notify_one();
    }
}

impl Drop for PeerCores {
    fn drop(&mut self) {
        self.search.abort();
    }
}
