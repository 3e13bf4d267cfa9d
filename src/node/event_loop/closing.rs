//! Ends this node's work on a job, for example when the job has finished. Other reasons are that
//! the author has cancelled the job, or that this node leaves the job.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::Member;
use coordinator_free::io::Input;
use coordinator_free::message::{Close, Message, Reason};
use essaim_jobs::{Halt, JobId, NodeId, Role, Signed, bounds, encode};
use essaim_worker::{ProgramId, Request};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::info;

use super::EventLoop;
use super::saving::delete;
use crate::net::Topic;
use crate::node::authoring::job_handle::End;
use crate::node::job::{AuthorSide, JobState};
use crate::node::observing::outcome::{self, LocalEnd};
use crate::node::running::assets::program_of;
use crate::node::running::prefetch::ticket;
use crate::node::wire::{Direct, VerifiedAnnouncement, keep_time};
use crate::node::write_to_disk;
use crate::store::{CLOSED_KEPT, Reputation};

/// Maximum number of confirmations counted for one cancelled job.
const MAX_CONFIRMATIONS: usize = 4_096;
/// Maximum number of ended jobs whose bottlenecks the node remembers.
const BOTTLENECKS: usize = 64;

/// Ongoing cancellation of a job submitted by the author from another node.
pub(super) struct Revoked {
    statement: Signed<Close>,
    /// Peers that have confirmed the end of the job, at most [`MAX_CONFIRMATIONS`].
    confirmed: HashSet<NodeId>,
    /// Channel for the number of peers that have confirmed the end of the job.
    count: watch::Sender<usize>,
}

/// Statements that jobs unknown to this node have ended, at most [`CLOSED_KEPT`].
///
/// Anybody can sign such a statement for any job. The announcement of the job shows later if the
/// signer is its author.
#[derive(Default)]
pub(super) struct UnknownCloses(VecDeque<Signed<Close>>);

impl UnknownCloses {
    fn add(&mut self, statement: &Signed<Close>) {
        if self.0.contains(statement) || statement.verify().is_err() {
            return;
        }
        if self.0.len() >= CLOSED_KEPT {
            self.0.pop_front();
        }
        self.0.push_back(statement.clone());
    }

    /// Removes and returns the statement with which `author` has closed a job.
    fn take(&mut self, job: JobId, author: [u8; 32]) -> Option<Signed<Close>> {
        let is_it = |close: &Signed<Close>| close.body.job == job && close.signer == author;
        self.0.iter().position(is_it).and_then(|at| self.0.remove(at))
    }
}

impl EventLoop {
    /// Stops this node's work on a job, and frees the job's resources. Without a reason, the job
    /// goes on at other nodes.
    pub(super) async fn end(
        &mut self,
        job: JobId,
        reason: Option<Reason>,
        statement: Option<Signed<Close>>,
    ) {
        let Some(mut state) = self.jobs.remove(&job) else { return };
        info!(job = %job.short(), ?reason, "job closed");
        self.node.pool.submit(Request::ForgetJob { job: u64::from(state.number) });
        // Nobody takes the outputs of chunks that still run, or pays for their disk space.
        let tickets = state.member.at_worker().map(|chunk| ticket(state.number, chunk)).collect();
        self.node.pool.submit(Request::Stop { tickets });
        self.payers.set(state.number, None);
        self.release_program(program_of(&state.manifest));
        if self.leaving && statement.is_none() {
            self.save_finally(&mut state).await;
        } else if let Some(keeping) = state.safekeeping.take() {
            delete(keeping.files).await;
        }
        state.kept.values().for_each(|id| self.node.blobs.forget(id));
        self.announcer.unsubscribe(&self.node, &self.jobs, job).await;
        if state.author.is_some() && reason.is_some() {
            self.announcer.offer_waiting_job(
                &self.node,
                &self.jobs,
                &self.connected_members(&state),
            );
        }
        if reason.is_some() {
            self.jobs.remember_end(job, statement, keep_time(&state.manifest.options));
        }
        let segment = state.segment();
        let JobState { author, member, manifest, traffic, .. } = state;
        if let Some(mut author) = author {
            // Reputation and work are recorded at once, because the next job may begin at once.
            self.record(author.observations.news(votes(&member, self.node.me))).await;
            self.record_work(author.work.news(self.node.me)).await;
            // The outcome of a combine job is a part of the outcome of its run.
            if let Some(segment) = segment.filter(|_| manifest.role != Role::Combine) {
                self.remember_helpers(&author).await;
                author.evidence.bottleneck = author.bottleneck(&member, self.node.cpus);
                self.bottlenecks.extend(author.evidence.bottleneck.map(|found| (job, found)));
                self.bottlenecks.drain(..self.bottlenecks.len().saturating_sub(BOTTLENECKS));
                let (node, evidence) = (&self.node, std::mem::take(&mut author.evidence));
                let is_handed_over = reason.is_none() && author.handed.is_some();
                let end = LocalEnd { reason, evidence, is_handed_over };
                outcome::record(&node.store, segment, end, node.me, node.net.names().clone()).await;
            }
            self.node.blobs.stop_serving(&job);
            if reason == Some(Reason::Failed) && matches!(manifest.options.halt, Halt::Soon(_)) {
                author.outputs.skip_missing();
            }
            author.outputs.close();
            let progress = author.progress(&member, self.connected.len());
            // The progress stays visible while the outputs are folded.
            author.progress.send_replace(progress.clone());
            let end =
                End { reason, trouble: author.trouble, handed: author.handed, progress, traffic };
            // The receiver may be gone.
            let _ = author.ended.send(end);
            self.announcer.greet(&self.node, &self.jobs).await;
        }
        self.share_threads();
    }

    /// Marks a program as idle if no other job uses the program.
    fn release_program(&mut self, program: ProgramId) {
        let is_used = self.jobs.states().any(|other| program_of(&other.manifest) == program);
        if self.node.cpus > 0
            && !is_used
            && let Some(program) = self.idle_programs.add(program, Instant::now())
        {
            self.node.pool.submit(Request::ForgetProgram { program });
        }
    }

    /// Removes programs from the worker pool if no job has used them for a while.
    pub(super) fn forget_idle_programs(&mut self) {
        while let Some(program) = self.idle_programs.pop_due(Instant::now()) {
            self.node.pool.submit(Request::ForgetProgram { program });
        }
    }

    /// Ends a job on all its members, using a statement signed by the author. The job need not be
    /// open at this node.
    pub(super) async fn revoke(&mut self, statement: Signed<Close>, count: watch::Sender<usize>) {
        let job = statement.body.job;
        let message = Message::Close(statement.clone());
        self.node.publish(Topic::Job(job), encode(&message)).await;
        match self.jobs.get(&job).map(|state| state.author.is_some()) {
            Some(true) => self.on_close(job, self.node.me, &statement),
            Some(false) => {
                self.end(job, Some(statement.body.reason), Some(statement.clone())).await;
            }
            None => {
                let longest = Duration::from_secs(bounds::KEEP_SECONDS.into());
                self.jobs.remember_end(job, Some(statement.clone()), longest);
            }
        }
        self.revoked = Some(Revoked { statement, confirmed: HashSet::new(), count });
        for peer in self.connected.clone() {
            self.send_close(peer);
        }
        self.find_workers();
    }

    /// Tells a peer that a job was cancelled, and asks the peer to confirm. A peer that has ended
    /// the job answers with the statement; a peer that was never a member does not answer.
    pub(super) fn send_close(&self, peer: NodeId) {
        let Some(Revoked { statement, .. }) = &self.revoked else { return };
        let job = statement.body.job;
        for message in [Message::Close(statement.clone()), Message::Look] {
            self.node.post(peer, &Direct::Member { job, message: Box::new(message) });
        }
    }

    /// Handles an author's signed statement that a job has ended.
    pub(super) fn on_close(&mut self, job: JobId, from: NodeId, statement: &Signed<Close>) {
        if let Some(revoked) =
            self.revoked.as_mut().filter(|revoked| revoked.statement == *statement)
            && revoked.confirmed.len() < MAX_CONFIRMATIONS
            && revoked.confirmed.insert(from)
        {
            revoked.count.send_replace(revoked.confirmed.len());
        }
        // The core ignores statements at the author's node, but the same person may have ended the
        // job elsewhere.
        let is_ours = |author: &AuthorSide| {
            author.manifest.signer == statement.signer && statement.verify().is_ok()
        };
        if statement.body.job == job
            && statement.body.reason == Reason::Cancelled
            && self.jobs.author(&job).is_some_and(is_ours)
        {
            info!(job = %job.short(), "its author has cancelled it elsewhere");
            self.input(job, Input::Cancel);
        }
        let is_news = !self.jobs.contains(&job) && self.jobs.close_statement(&job).is_none();
        if statement.body.job == job && is_news {
            self.unknown_closes.add(statement);
        }
    }

    /// Returns the author's statement that an announced job has ended, if this node has received
    /// one.
    pub(super) fn end_of(&mut self, announcement: &VerifiedAnnouncement) -> Option<Signed<Close>> {
        let (job, manifest) = (announcement.location().job, announcement.manifest());
        if let Some(statement) = self.unknown_closes.take(job, manifest.signer()) {
            self.jobs.remember_end(job, Some(statement), keep_time(&manifest.options));
        }
        self.jobs.close_statement(&job)
    }

    /// Answers the announcement of a closed job with the author's statement that the job has ended.
    /// The sender may be the author, who has ended the job at another node, or a peer that was
    /// deceived by a replayed announcement. Returns false if the job is not known to be closed.
    pub(super) fn contradict(&mut self, from: NodeId, announcement: &VerifiedAnnouncement) -> bool {
        let Some(statement) = self.end_of(announcement) else { return false };
        let job = statement.body.job;
        self.contradicted.insert(job);
        if self.connected.contains(&from) {
            self.send(job, from, Message::Close(statement));
        }
        true
    }

    /// Publishes the ends of closed jobs that a peer has announced since the last call. If somebody
    /// replays an announcement, the nodes that open the job listen to the job's topic.
    pub(super) async fn repeat_ends(&mut self) {
        for job in std::mem::take(&mut self.contradicted) {
            if let Some(statement) = self.jobs.close_statement(&job) {
                self.node.publish(Topic::Job(job), encode(&Message::Close(statement))).await;
            }
        }
    }

    /// Stores on the disk which jobs their authors have closed. The caller waits for the disk,
    /// because the data is small and is written at most every two seconds.
    pub(super) async fn record_closed_jobs(&mut self) {
        let closed = self.jobs.take_unsaved();
        if closed.is_empty() {
            return;
        }
        let store = Arc::clone(&self.node.store);
        let write = move || store.put_closed_jobs(&closed);
        write_to_disk("closed jobs were not recorded", write).await;
    }

    /// Forgets that a job was closed, because its author continues the job at this node.
    pub(super) async fn reopen(&mut self, job: JobId) {
        self.unknown_closes.0.retain(|close| close.body.job != job);
        if !self.jobs.forget_end(&job) {
            return;
        }
        let store = Arc::clone(&self.node.store);
        let remove = move || store.remove_closed_job(job);
        write_to_disk("the former end of a job was not removed", remove).await;
    }

    /// Saves changes in the reputation of peers that run jobs for this node's user, and their work.
    pub(super) async fn record_reputation(&mut self) {
        let me = self.node.me;
        let (mut news, mut work) = (Vec::new(), Vec::new());
        for state in self.jobs.states_mut() {
            if let Some(author) = &mut state.author {
                news.extend(author.observations.news(votes(&state.member, me)));
                work.extend(author.work.news(me));
            }
        }
        self.record(news).await;
        self.record_work(work).await;
    }

    /// Writes the reputation of peers to the database. The caller waits for the disk, because the
    /// data is small, rare, and only exists if chunks run more than once.
    async fn record(&self, news: Vec<(NodeId, Reputation)>) {
        if news.is_empty() {
            return;
        }
        let store = Arc::clone(&self.node.store);
        let write = move || store.record_peers(&news);
        write_to_disk("the reputation of peers was not recorded", write).await;
    }
}

/// Returns the number of passed checks and wrong results for each peer.
fn votes(member: &Member, me: NodeId) -> impl Iterator<Item = (NodeId, u32, u32)> {
    member.votes().filter(move |(node, ..)| *node != me)
}

#[cfg(test)]
mod tests {
    use essaim_jobs::Keypair;

    use super::*;

    #[test]
    fn only_its_author_closes_a_job_that_is_announced_later() {
        let [author, stranger] = [1, 2].map(|seed| Keypair::from_seed(&[seed; 32]));
        let job = JobId([7; 32]);
        let close = |signer| Signed::sign(Close { job, reason: Reason::Done }, signer);
        let mut forged = close(&stranger);
        forged.signer = author.public();
        let mut closes = UnknownCloses::default();
        closes.add(&close(&stranger));
        closes.add(&forged);
        assert_eq!(closes.take(job, author.public()), None, "strangers close nothing");
        closes.add(&close(&author));
        assert_eq!(closes.take(JobId([8; 32]), author.public()), None);
        assert_eq!(closes.take(job, author.public()), Some(close(&author)));
    }
}
