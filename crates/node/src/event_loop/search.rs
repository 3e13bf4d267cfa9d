//! Searches of the swarm: for peers that lend cores, and for a job that the user names.

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::context::Context;
use super::ends::Ends;
use crate::tuning::TUNING;
use crate::wire::VerifiedAnnouncement;

/// Number of connected peers through which an announcement reaches the whole swarm.
const ENOUGH_PEERS: usize = 8;
/// Number of turns after which a node with that many peers searches all the same. Networks may have been joined.
const SKIPPED: u32 = 8;

/// Planned and ongoing searches of a node.
#[derive(Default)]
pub(super) struct Search {
    /// Latest search for a job by a prefix of its identifier. The channel receives announcements,
    /// and is closed when the search has ended.
    wanted: Option<(String, mpsc::Sender<VerifiedAnnouncement>)>,
    /// Time of the next search for workers for a new job, if one is planned.
    planned: Option<Instant>,
    /// Number of turns with a job of this node's user since the latest regular search.
    skipped: u32,
}

impl Search {
    /// Passes later announcements to `found` if the identifiers of their jobs begin with `prefix`.
    pub(super) fn want(&mut self, prefix: String, found: mpsc::Sender<VerifiedAnnouncement>) {
        self.wanted = Some((prefix, found));
    }

    /// Passes an announcement to the search for an absent author's job. Returns false if nobody
    /// searches for this job.
    pub(super) fn answer(&self, announcement: &VerifiedAnnouncement) -> bool {
        let Some((prefix, found)) = &self.wanted else { return false };
        let job = announcement.location().job;
        if found.is_closed() || !job.to_string().starts_with(prefix) {
            return false;
        }
        // If the queue is full, peers repeat the announcement.
        let _ = found.try_send(announcement.clone());
        true
    }

    /// Plans a search for workers for a new job of this node's user.
    pub(super) fn plan(&mut self) {
        self.planned = Some(Instant::now() + TUNING.search_after);
    }

    /// Begins the planned search if it is due, and the node has few connections.
    pub(super) fn begin_planned(&mut self, ctx: &Context) {
        let is_due = self.planned.take_if(|at| *at <= Instant::now()).is_some();
        if is_due && !ctx.jobs.own().is_empty() {
            let net = ctx.node.net.clone();
            ctx.tasks.spawn(async move {
                // Enough peers pass an announcement on to all others, which costs less.
                if net.has_few_peers().await {
                    net.find_spare().await;
                }
            });
        }
    }

    /// Searches the DHT for peers that lend cores. A query connects this node to them, and a peer
    /// that connects is greeted. A node with enough peers to pass its announcements on searches seldom.
    pub(super) fn find_workers(&mut self, ctx: &Context, ends: &Ends) {
        let is_searching = self.wanted.as_ref().is_some_and(|(_, found)| !found.is_closed());
        self.skipped = if ctx.jobs.own().is_empty() { 0 } else { self.skipped + 1 };
        let is_due = ctx.peers.count() < ENOUGH_PEERS || self.skipped >= SKIPPED;
        if is_due && self.skipped > 0 || is_searching || ends.is_revoking() {
            self.skipped = 0;
            let net = ctx.node.net.clone();
            ctx.tasks.spawn(async move { drop(net.find_spare().await) });
        }
    }
}
