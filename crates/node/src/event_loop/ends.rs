//! Ends of jobs: which jobs have ended, and their authors' statements that prove it. A node answers
//! late messages and replayed announcements with these statements.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Input;
use coordinator_free::message::{Close, Message, Reason};
use essaim_jobs::{AuthorId, JobId, NodeId, Signed, decode, encode};
use essaim_net::Topic;
use essaim_store::{CLOSED_KEPT, ClosedJob};
use tokio::sync::watch;
use tracing::info;

use super::context::Context;
use crate::job::AuthorSide;
use crate::wire::{AuthorLocation, CLOCK_TOLERANCE, Direct, VerifiedAnnouncement, keep_time};
use crate::{since_1970, write_to_disk};

/// Maximum number of ended jobs that a node remembers. A late announcement does not open a
/// remembered job again.
const MAX_ENDED: usize = CLOSED_KEPT;
/// Maximum length of an author's encoded statement that a job has ended, in bytes.
const CLOSE_BYTES: usize = 256;
/// Maximum number of confirmations counted for one cancelled job.
const MAX_CONFIRMATIONS: usize = 4_096;

/// Ongoing cancellation of a job submitted by the author from another node.
struct Revoked {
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
struct UnknownCloses(VecDeque<Signed<Close>>);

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

/// Record of the jobs that have ended.
#[derive(Default)]
pub(super) struct Ends {
    /// Ended jobs, each with the author's signed statement that the job has ended. The oldest job
    /// comes first.
    ended: VecDeque<(JobId, Signed<Close>)>,
    /// Jobs that this node has left without such a statement, at most [`MAX_ENDED`]. Each has the
    /// [rank](AuthorLocation::rank) of its last known announcement.
    left: VecDeque<(JobId, (u64, u64))>,
    /// Jobs that were running when the owner blocked their authors.
    blocked: Vec<(AuthorId, JobId)>,
    /// Closed jobs that are not stored on the disk yet, at most [`MAX_ENDED`].
    unsaved: Vec<ClosedJob>,
    unknown_closes: UnknownCloses,
    /// Closed jobs that a peer has announced as if they went on. This node publishes their ends
    /// again.
    contradicted: BTreeSet<JobId>,
    revoked: Option<Revoked>,
}

impl Ends {
    /// Creates the record of a node that has just started. The jobs `closed` were closed earlier.
    pub(super) fn new(closed: Vec<ClosedJob>) -> Ends {
        let statement =
            |closed: &ClosedJob| decode::<Signed<Close>>(&closed.statement, CLOSE_BYTES).ok();
        let ended =
            closed.iter().filter_map(|closed| Some((closed.job, statement(closed)?))).collect();
        Ends { ended, ..Ends::default() }
    }

    /// Remembers that a job has ended. Later messages about the job are ignored, or answered with
    /// `statement`. The job is also to be remembered on the disk, as long as a recorded
    /// announcement of the job can be valid. Peers keep the job for the time `keep`.
    pub(super) fn remember_end(&mut self, job: JobId, statement: Signed<Close>, keep: Duration) {
        if self.unsaved.len() < MAX_ENDED {
            // The author's clock may be fast, and this node's clock may be slow.
            let until = since_1970() + keep + 2 * CLOCK_TOLERANCE;
            let until_ms = until.as_millis() as u64;
            let statement = encode(&statement);
            self.unsaved.push(ClosedJob { job, until_ms, statement });
        }
        if self.ended.len() >= MAX_ENDED {
            self.ended.pop_front();
        }
        self.ended.push_back((job, statement));
    }

    /// Remembers that this node has left a job that may go on, as after a long silence of its author.
    pub(super) fn remember_leaving(&mut self, last: &AuthorLocation) {
        if self.left.len() >= MAX_ENDED {
            self.left.pop_front();
        }
        self.left.push_back((last.job, last.rank()));
    }

    /// Lets this node return to a job that it has left, if the author has announced it since.
    pub(super) fn on_announced(&mut self, location: &AuthorLocation) {
        self.left.retain(|(job, last)| *job != location.job || location.rank() <= *last);
    }

    /// Returns the closed jobs that are to be stored on the disk now.
    fn take_unsaved(&mut self) -> Vec<ClosedJob> {
        std::mem::take(&mut self.unsaved)
    }

    /// Forgets that a job has ended. Returns true if its author had closed it.
    fn forget_end(&mut self, job: &JobId) -> bool {
        let before = self.ended.len();
        self.ended.retain(|(ended, _)| ended != job);
        self.left.retain(|(left, _)| left != job);
        self.unsaved.retain(|closed| closed.job != *job);
        self.ended.len() < before
    }

    /// Notes the jobs that this node leaves because their author is blocked.
    pub(super) fn on_block(&mut self, author: AuthorId, jobs: &[JobId]) {
        self.blocked.extend(jobs.iter().map(|job| (author, *job)));
    }

    /// Lets this node join the jobs again that it has left because their author was blocked.
    pub(super) fn on_allow(&mut self, author: AuthorId) {
        for (_, job) in self.blocked.extract_if(.., |(other, _)| *other == author) {
            self.left.retain(|(left, _)| *left != job);
        }
    }

    /// True if a job has ended, or this node has left it.
    pub(super) fn has_ended(&self, job: &JobId) -> bool {
        self.ended.iter().any(|(ended, _)| ended == job)
            || self.left.iter().any(|(left, _)| left == job)
    }

    /// Returns the author's signed statement that a job has ended, if this node has received one.
    pub(super) fn close_statement(&self, job: &JobId) -> Option<Signed<Close>> {
        self.ended.iter().find(|(ended, _)| ended == job).map(|(_, statement)| statement.clone())
    }

    /// Returns the statements about the `most` jobs that have ended last.
    pub(super) fn latest(&self, most: usize) -> Vec<Signed<Close>> {
        self.ended.iter().rev().take(most).map(|(_, statement)| statement.clone()).collect()
    }

    /// Tells all peers that the user has cancelled a job, and counts their confirmations.
    pub(super) fn revoke(
        &mut self,
        ctx: &Context,
        statement: Signed<Close>,
        count: watch::Sender<usize>,
    ) {
        self.revoked = Some(Revoked { statement, confirmed: HashSet::new(), count });
        ctx.peers.connected().iter().for_each(|peer| self.send_close(ctx, *peer));
    }

    /// True if the user has cancelled a job that was submitted from another node.
    pub(super) fn is_revoking(&self) -> bool {
        self.revoked.is_some()
    }

    /// Tells a peer that a job was cancelled, and asks the peer to confirm. A peer that has ended
    /// the job answers with the statement; a peer that was never a member does not answer.
    pub(super) fn send_close(&self, ctx: &Context, peer: NodeId) {
        let Some(Revoked { statement, .. }) = &self.revoked else { return };
        let job = statement.body.job;
        for message in [Message::Close(statement.clone()), Message::Look] {
            ctx.node.post(peer, &Direct::Member { job, message: Box::new(message) });
        }
    }

    /// Handles an author's signed statement that a job has ended.
    pub(super) fn on_close(
        &mut self,
        ctx: &mut Context,
        job: JobId,
        from: NodeId,
        statement: &Signed<Close>,
    ) {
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
            && ctx.jobs.author(&job).is_some_and(is_ours)
        {
            info!("its author has cancelled it elsewhere");
            ctx.input(job, Input::Cancel);
        }
        let is_news = !ctx.jobs.contains(&job) && self.close_statement(&job).is_none();
        if statement.body.job == job && is_news {
            self.unknown_closes.add(statement);
        }
    }

    /// Returns the author's statement that an announced job has ended, if this node has received
    /// one.
    pub(super) fn end_of(&mut self, announcement: &VerifiedAnnouncement) -> Option<Signed<Close>> {
        let job = announcement.location().job;
        let manifest = announcement.manifest();
        if let Some(statement) = self.unknown_closes.take(job, manifest.signer()) {
            self.remember_end(job, statement, keep_time(&manifest.description.options));
        }
        self.close_statement(&job)
    }

    /// Answers the announcement of a closed job with the author's statement that the job has ended.
    /// The sender may be the author, who has ended the job at another node, or a peer that was
    /// deceived by a replayed announcement. Returns false if the job is not known to be closed.
    pub(super) fn contradict(
        &mut self,
        ctx: &mut Context,
        from: NodeId,
        announcement: &VerifiedAnnouncement,
    ) -> bool {
        let Some(statement) = self.end_of(announcement) else { return false };
        let job = statement.body.job;
        self.contradicted.insert(job);
        if ctx.peers.is_connected(&from) {
            ctx.send(job, from, Message::Close(statement));
        }
        true
    }

    /// Publishes the ends of closed jobs that a peer has announced since the last call. If somebody
    /// replays an announcement, the nodes that open the job listen to the job's topic.
    pub(super) async fn repeat(&mut self, ctx: &Context) {
        for job in std::mem::take(&mut self.contradicted) {
            if let Some(statement) = self.close_statement(&job) {
                let message = Message::Close(statement);
                ctx.node.publish(Topic::Job(job), message.kind(), encode(&message)).await;
            }
        }
    }

    /// Stores on the disk which jobs their authors have closed. The caller waits for the disk,
    /// because the data is small and is written at most every two seconds.
    pub(super) async fn record(&mut self, ctx: &Context) {
        let closed = self.take_unsaved();
        if closed.is_empty() {
            return;
        }
        let store = Arc::clone(&ctx.node.store);
        let write = move || store.put_closed_jobs(&closed);
        write_to_disk("closed jobs were not recorded", write).await;
    }

    /// Forgets that a job was closed, because its author continues the job at this node.
    pub(super) async fn reopen(&mut self, ctx: &Context, job: JobId) {
        self.unknown_closes.0.retain(|close| close.body.job != job);
        if !self.forget_end(&job) {
            return;
        }
        let store = Arc::clone(&ctx.node.store);
        let remove = move || store.remove_closed_job(job);
        write_to_disk("the former end of a job was not removed", remove).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use essaim_jobs::Keypair;
    use essaim_store::Store;

    use super::*;
    use crate::wire::tests::announced;

    fn location(job: JobId, term: u64, seq: u64) -> AuthorLocation {
        AuthorLocation { job, term, ..announced(&Keypair::from_seed(&[7; 32]), seq).location.body }
    }

    #[test]
    fn only_a_later_announcement_leads_back_to_a_job_that_was_left() {
        let job = JobId([1; 32]);
        let another = JobId([2; 32]);
        for (of, term, seq, returns) in [
            (job, 2, 5, false),
            (job, 1, 9, false),
            (another, 2, 6, false),
            (job, 2, 6, true),
            (job, 3, 0, true),
        ] {
            let mut ends = Ends::default();
            ends.remember_leaving(&location(job, 2, 5));
            ends.on_announced(&location(of, term, seq));
            assert_eq!(!ends.has_ended(&job), returns, "{term}, {seq}");
        }
    }

    #[test]
    fn a_closed_job_stays_closed_after_a_restart() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("store.redb");
        let job = JobId([1; 32]);
        let another = JobId([2; 32]);
        let close = Close { job, reason: Reason::Done };
        let close = Signed::sign(close, &Keypair::from_seed(&[7; 32]));
        let keep = Duration::from_secs(60);

        let mut ends = Ends::new(Vec::new());
        ends.remember_end(job, close.clone(), keep);
        // Without a statement of its author, a job may go on elsewhere, and the node may return.
        ends.remember_leaving(&location(another, 1, 1));
        assert!(ends.has_ended(&job) && ends.has_ended(&another));
        let store = Store::open(&path).unwrap();
        store.put_closed_jobs(&ends.take_unsaved()).unwrap();
        assert_eq!(ends.take_unsaved(), []);
        drop((ends, store));

        let last = since_1970() + keep + CLOCK_TOLERANCE;
        let closed = Store::open(&path).unwrap().closed_jobs(last.as_millis() as u64).unwrap();
        let mut ends = Ends::new(closed);
        assert!(ends.has_ended(&job) && !ends.has_ended(&another));
        assert_eq!(ends.close_statement(&job), Some(close));
        assert!(ends.forget_end(&job) && !ends.has_ended(&job));
    }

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
