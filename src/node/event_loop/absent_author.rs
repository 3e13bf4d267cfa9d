//! Handles authors that leave a running job and return later. This includes the location of an
//! author, the handover of a job to its peers, and the custody of an absent author's blobs.

use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Input;
use essaim_jobs::{BlobRef, JobId, Manifest, NodeId};
use libp2p::Multiaddr;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::info;

use super::EventLoop;
use super::background::TaskEvent;
use crate::node::authoring::handover::{self, Answer, Handed, Handover};
use crate::node::job::JobState;
use crate::node::lending::safekeeping::Promise;
use crate::node::running::source::Source;
use crate::node::wire::{BUNDLES, Direct, VerifiedAnnouncement};

/// Maximum number of queued answers from the peers taking over a job.
const ANSWERS: usize = 1_024;
/// Maximum number of blobs that this node keeps for a job in addition to the job's own: bundles of
/// outputs, and their list.
const MORE_KEPT: usize = BUNDLES + 1;
/// Reserved identifier for requests to acknowledge the author's departure.
const FAREWELL: u32 = u32::MAX;
/// Maximum time that a leaving author waits for peers to acknowledge the departure.
const FAREWELL_WITHIN: Duration = Duration::from_secs(5);

impl EventLoop {
    /// Passes an announcement to the search for an absent author's job. Returns false if nobody
    /// searches for this job.
    pub(super) fn answer_search(&self, announcement: &VerifiedAnnouncement) -> bool {
        let Some((prefix, found)) = &self.wanted else { return false };
        let job = announcement.location().job;
        if found.is_closed() || !job.to_string().starts_with(prefix) {
            return false;
        }
        // If the queue is full, peers repeat the announcement.
        let _ = found.try_send(announcement.clone());
        true
    }

    /// Updates the network location of a job's author when the job is announced again. The author
    /// may have moved to another node.
    pub(super) fn on_author_location(&mut self, announcement: VerifiedAnnouncement) {
        let (me, location) = (self.node.me, announcement.location());
        let Some(state) = self.jobs.get_mut(&location.job) else { return };
        if location.node == me && state.author.is_some() {
            // This node's own announcement has come back.
            return self.node.on_own_announcement(location.seq);
        }
        state.announced = Instant::now();
        if !location.is_after(&state.location) {
            return;
        }
        let job = location.job;
        if let Some(author) = &mut state.author {
            if location.term > author.term {
                let message = "the job was attached on another machine";
                author.trouble.get_or_insert_with(|| message.into());
                self.input(job, Input::Leave);
                let outcome = Err(message.into());
                self.tasks.spawn_event(async move { Some(TaskEvent::HandedOver { job, outcome }) });
            }
            return;
        }
        let node = location.node;
        let has_moved = state.location.node != node;
        let addresses: Vec<Multiaddr> =
            location.addresses.iter().filter_map(|text| text.as_str().parse().ok()).collect();
        state.location = location.clone();
        // An author whose last node was this one is absent.
        state.author_node = Some(node).filter(|node| *node != me);
        // A restored member looks after the job until the author is back.
        let was_restored = state.is_restored();
        if let Some(keeping) = &mut state.safekeeping {
            keeping.is_restored &= location.left;
        }
        let has_moved = has_moved || was_restored;
        let is_restored = state.is_restored();
        state.announcement = Some(announcement);
        if has_moved {
            info!(job = %job.short(), author = %node.short(), "the author has moved");
            state.author_heard = Instant::now();
            if node != me {
                let net = self.node.net.clone();
                self.tasks.spawn(async move { net.add_address(node, addresses).await });
            }
            self.input(job, Input::Author(if is_restored { me } else { node }));
            self.introduce(node);
        }
    }

    /// Handles the loss of the connection to a peer.
    pub(super) fn on_peer_gone(&mut self, peer: NodeId) {
        self.jobs.input_all(self.node.now(), || Input::Down(peer));
        for job in self.jobs.own() {
            self.on_custody_answer(job, Answer { node: peer, reply: None });
            if let Some(author) = self.jobs.author_mut(&job) {
                // The last notice of a peer that is gone says nothing any more.
                author.evidence.on_standby(peer, None, Instant::now());
            }
        }
    }

    /// Leaves a job submitted by this node's user, and hands the job over to its connected members.
    /// For the time `grace` after the handover, the user can still cancel the job at this node.
    pub(super) async fn hand_over(&mut self, job: JobId, grace: Duration) {
        let is_followed =
            |state: &&JobState| state.author.as_ref().is_some_and(|own| own.handing.is_none());
        let Some(state) = self.jobs.get(&job).filter(is_followed) else { return };
        let members = self.connected_members(state);
        if members.is_empty() {
            return self.end(job, None, None).await;
        }
        let peers = members.iter().copied().collect();
        self.record_keepers(job, members, true).await;
        let Some(state) = self.jobs.get_mut(&job) else { return };
        let Some(author) = &mut state.author else { return };
        let (answer, answers) = mpsc::channel(ANSWERS);
        (author.handing, author.grace) = (Some(answer), grace);
        let handover = Handover {
            job,
            manifest: Arc::clone(&state.manifest),
            inputs: Arc::clone(&author.inputs),
            outputs: Arc::clone(&author.outputs),
            blobs: Arc::clone(&self.node.blobs),
            net: self.node.net.clone(),
            peers,
            answers,
        };
        self.tasks.spawn_event(async move {
            let outcome = handover.run().await;
            Some(TaskEvent::HandedOver { job, outcome })
        });
        // The members take over the chunks that this node holds.
        self.input(job, Input::Leave);
    }

    /// Passes a peer's answer to the task that is handing over the job.
    pub(super) fn on_custody_answer(&mut self, job: JobId, answer: Answer) {
        if let Some(handing) = self.jobs.author(&job).and_then(|author| author.handing.as_ref()) {
            // Each peer has one open request, so the queue does not fill up.
            let _ = handing.try_send(answer);
        }
    }

    /// Tells peers that a job's author is leaving, once they have taken over the job. Each peer
    /// receives a last announcement and an empty custody request. The answer to the request
    /// confirms that the announcement is on the peer's disk.
    pub(super) async fn on_handed_over(&mut self, job: JobId, outcome: Result<Handed, String>) {
        let Some(author) = self.jobs.author_mut(&job) else { return };
        match outcome {
            Ok(handed) => author.handed = Some(handed),
            Err(problem) => drop(author.trouble.get_or_insert(problem)),
        }
        if author.handed.is_none() {
            return self.end(job, None, None).await;
        }
        let (answer, mut answers) = mpsc::channel(ANSWERS);
        author.handing = Some(answer);
        let grace = author.grace;
        let Some(announcement) = self.announcer.announcement(&self.node, &self.jobs, job) else {
            return;
        };
        let last = Direct::Announce(Box::new(announcement));
        let mut waiting = self.connected.clone();
        for node in &waiting {
            self.node.post(*node, &last);
            self.node.post(*node, &Direct::Keep { job, number: FAREWELL, blobs: Vec::new() });
        }
        self.tasks.spawn_event(async move {
            let confirmed = async {
                while !waiting.is_empty() {
                    let Some(Answer { node, .. }) = answers.recv().await else { break };
                    waiting.remove(&node);
                }
            };
            let _ = tokio::time::timeout(FAREWELL_WITHIN, confirmed).await;
            tokio::time::sleep(grace).await;
            Some(TaskEvent::Parted { job })
        });
    }

    /// Handles an author's request to keep blobs while the author is away. Anybody may send an empty
    /// request: its answer confirms that this node has saved what it keeps for an absent author.
    pub(super) fn on_custody_request(
        &mut self,
        from: NodeId,
        job: JobId,
        number: u32,
        blobs: Vec<BlobRef>,
    ) {
        let promise = Promise { to: from, number, blobs: blobs.len() as u16, without: Vec::new() };
        if blobs.is_empty() {
            if self.jobs.get(&job).is_some_and(JobState::is_author_absent) {
                return self.answer_when_saved(job, promise);
            }
            return self.node.post(from, &promise.answer(job, true));
        }
        let author = self.jobs.get(&job).map(|state| state.manifest.author);
        let has_room = author.is_some_and(|author| self.has_custody_room(author, blobs.len()));
        let may_ask = |state: &&mut JobState| {
            let Manifest { chunks, pages, data, .. } = &*state.manifest;
            let most = 1 + data.len() + pages.len() + *chunks as usize + MORE_KEPT;
            let is_promised = state.custody.len() + blobs.len() <= most;
            state.author_node == Some(from)
                && state.author.is_none()
                && !state.keeping
                && is_promised
                && has_room
        };
        let Some(state) = self.jobs.get_mut(&job).filter(may_ask) else {
            return self.node.post(from, &promise.answer(job, false));
        };
        state.keeping = true;
        let files = state.safekeeping.as_ref().map(|keeping| Arc::clone(&keeping.files));
        let (holders, payer) = (state.holders.subscribe(), state.payer());
        let (store, net) = (Arc::clone(&self.node.blobs), self.node.net.clone());
        let source = Source { blobs: store, net, holders, shared: true, payer };
        self.tasks.spawn_event(async move {
            let (kept, without) = handover::keep(source, blobs, files).await;
            Some(TaskEvent::InCustody { job, kept, promise: Promise { without, ..promise } })
        });
    }
}
