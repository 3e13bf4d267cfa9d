//! Places for the outputs that an author fetches at the same time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::Member;
use essaim_base::keyed_semaphore::KeyedSemaphore;
use essaim_jobs::{BlobRef, ChunkIndex, NodeId};
use futures::future::{AbortHandle, AbortRegistration};
use tokio::sync::{Semaphore, watch};

/// Maximum number of outputs per job that an author fetches at the same time. Outputs of up to 1
/// MiB are in memory until they are stored, larger ones in files.
const PLACES: usize = 8;
/// Maximum number of outputs fetched from one worker at the same time. A worker that sends slowly
/// thus leaves places to all others.
const PLACES_PER_WORKER: usize = 2;
/// Shortest silence of a worker after which its output is given up.
const LEAST_SILENCE: Duration = Duration::from_secs(5);

/// Semaphores that limit how many outputs of a job are fetched at the same time, in total and per
/// worker. The outputs of the author's own node have places of their own: they must not wait for
/// slow lines.
pub struct CollectingPlaces {
    all: Arc<Semaphore>,
    own: Arc<Semaphore>,
    /// Handles that stop the fetches of each chunk that is not sealed yet, each with the output if it
    /// arrives in pieces.
    fetches: HashMap<ChunkIndex, Vec<(AbortHandle, Option<BlobRef>)>>,
    by_worker: KeyedSemaphore<NodeId>,
    /// Members that are gone while others could run their chunks, each with the time for which it has been silent.
    gone: watch::Sender<HashMap<NodeId, Duration>>,
}

impl Default for CollectingPlaces {
    fn default() -> CollectingPlaces {
        CollectingPlaces {
            all: Arc::new(Semaphore::new(PLACES)),
            own: Arc::new(Semaphore::new(PLACES)),
            fetches: HashMap::new(),
            by_worker: KeyedSemaphore::new(PLACES_PER_WORKER),
            gone: watch::Sender::default(),
        }
    }
}

impl CollectingPlaces {
    /// Returns the semaphore of `worker`, and that of all places. Fetching an output needs a permit
    /// of each, in this order. `me` is the author's node.
    pub fn of(&self, worker: NodeId, me: NodeId) -> (Arc<Semaphore>, Arc<Semaphore>) {
        (self.by_worker.of(worker), Arc::clone(if worker == me { &self.own } else { &self.all }))
    }

    /// True if more outputs are to be fetched than there are places.
    pub fn is_congested(&self) -> bool {
        self.fetches.len() > PLACES
    }

    /// Notes which members of the job are gone, if outputs are being fetched.
    pub fn follow(&self, member: &Member) {
        let members = if self.fetches.is_empty() { Vec::new() } else { member.view().members };
        let can_run = members.iter().any(|member| member.alive && member.load.threads > 0);
        let gone = members.iter().filter(|member| can_run && !member.alive);
        self.gone.send_replace(gone.map(|member| (member.node, member.silent)).collect());
    }

    /// Waits until `worker` has been gone for as long as its chunk has computed: from then on, a new run is the better bet.
    pub fn given_up(&self, worker: NodeId, cpu: Duration) -> impl Future<Output = ()> + use<> {
        let mut gone = self.gone.subscribe();
        async move {
            let patience = cpu.max(LEAST_SILENCE);
            // An error means that the job has ended.
            let _ = gone.wait_for(|gone| gone.get(&worker) >= Some(&patience)).await;
        }
    }

    /// Registers a fetch of a chunk's output.
    pub fn begin(&mut self, chunk: ChunkIndex, in_pieces: Option<BlobRef>) -> AbortRegistration {
        let (stop, stopped) = AbortHandle::new_pair();
        self.fetches.entry(chunk).or_default().push((stop, in_pieces));
        stopped
    }

    /// Stops all fetches for a chunk that is sealed. Returns the outputs whose pieces are needless now.
    pub fn end(&mut self, chunk: ChunkIndex) -> Vec<BlobRef> {
        let fetches = self.fetches.remove(&chunk).into_iter().flatten();
        fetches.inspect(|(stop, _)| stop.abort()).filter_map(|(_, name)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_worker_does_not_stop_the_others() {
        let places = CollectingPlaces::default();
        let begin = |worker| {
            let (own, all) = places.of(NodeId([worker; 32]), NodeId([0; 32]));
            Some((own.try_acquire_owned().ok()?, all.try_acquire_owned().ok()?))
        };
        // Each of these fetches takes for ever.
        let slow: Vec<_> = (0..PLACES).filter_map(|_| begin(1)).collect();
        assert_eq!(slow.len(), PLACES_PER_WORKER);
        let others: Vec<_> = (2..=u8::MAX).map_while(begin).collect();
        assert_eq!(others.len(), PLACES - PLACES_PER_WORKER);
        assert!(begin(0).is_some(), "the author's own outputs pass them all");
    }
}
