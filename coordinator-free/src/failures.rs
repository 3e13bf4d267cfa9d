//! Handles failed chunks: other members retry each one until it succeeds or the author gives it up.
//!
//! A chunk that has failed for good is *given up*: its failure is stored in the output's place, and
//! the chunk is sealed like any other, so that no member runs it again. If more chunks fail than
//! the job bears, the job has failed.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, NodeId};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::peer::Peer;

/// Maximum wait for a new member to join when a chunk has failed at every current member. This
/// applies only if all these members report that the chunk fails everywhere, or exceeds a limit.
const SURE: Duration = Duration::from_secs(3);

/// A chunk that has failed and has no final output yet.
#[derive(Debug, Default)]
struct Failure {
    /// Members at which the chunk failed, with their descriptions of the failure, oldest first.
    reports: Vec<(NodeId, FailureNote)>,
    /// Time since which no member has been left to retry the chunk.
    alone: Option<Duration>,
    /// Failure stored in place of the chunk's output, with the reporting node; `None` until the
    /// chunk is given up.
    given_up: Option<(NodeId, FailureNote)>,
}

impl Failure {
    /// True if the chunk failed at the node.
    fn is_at(&self, node: &NodeId) -> bool {
        self.reports.iter().any(|(reporter, _)| reporter == node)
    }

    /// Returns the members that reported the failure as deterministic (the same at every node).
    fn sure(&self) -> impl Iterator<Item = NodeId> {
        self.reports.iter().filter(|(_, note)| note.deterministic).map(|(node, _)| *node)
    }
}

/// Exit statuses by which a shell says that the system could not start a program, or has ended it by
/// SIGHUP, SIGKILL, SIGTERM or SIGXFSZ.
const BY_THE_SYSTEM: [i32; 6] = [126, 127, 129, 137, 143, 153];

/// Party whose fault a failure is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Blame {
    /// The machine lacks memory or disk space.
    Machine,
    /// It is the machine's fault, unless the chunk fails on all machines.
    Either,
    Chunk,
}

impl Blame {
    pub(crate) fn of(note: &FailureNote, is_native: bool) -> Blame {
        let is_by_system = note.exit_status().is_some_and(|status| BY_THE_SYSTEM.contains(&status));
        match note.kind {
            FailureKind::DiskFull | FailureKind::PeerMemory => Blame::Machine,
            FailureKind::Worker | FailureKind::InputMissing => Blame::Either,
            FailureKind::Exit if is_native && is_by_system => Blame::Either,
            _ => Blame::Chunk,
        }
    }
}

/// Failed chunks of a job, as recorded at the author's node.
#[derive(Debug)]
pub(crate) struct Failures {
    failures: BTreeMap<ChunkIndex, Failure>,
    /// Number of chunks given up after failures, including those before a restart of the author's
    /// node.
    given_up: u32,
    /// True if an output has become final since the previous search for hopeless chunks.
    has_advanced: bool,
    /// True if a chunk that exceeds a limit does not count among those given up.
    pub(crate) bears_limits: bool,
    /// True if a further member is on its way. Only the chunks of an open job go by that.
    pub(crate) expects_member: bool,
    /// Chunks of an open job that have shared a machine with others.
    pub(crate) crowded: ChunkSet,
    /// Those of them that have lacked room there, and need a machine for themselves.
    pub(crate) alone: ChunkSet,
}

impl Failures {
    pub(crate) fn new(given_up: u32) -> Failures {
        Failures {
            failures: BTreeMap::new(),
            given_up,
            has_advanced: false,
            bears_limits: false,
            expects_member: false,
            crowded: ChunkSet::new(),
            alone: ChunkSet::new(),
        }
    }

    /// Returns the chunks that have failed and have no final output yet.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = ChunkIndex> {
        self.failures.keys().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.failures.len()
    }

    /// True if the author has given up the chunk and ignores further results for it.
    pub(crate) fn gives_up(&self, chunk: ChunkIndex) -> bool {
        self.failures.get(&chunk).is_some_and(|failure| failure.given_up.is_some())
    }

    /// Forgets the failures of a chunk whose output is now final. Returns the members that said
    /// that it fails everywhere.
    pub(crate) fn sealed(&mut self, chunk: ChunkIndex) -> Vec<NodeId> {
        self.has_advanced |= !self.gives_up(chunk);
        self.crowded.discard(chunk);
        self.alone.discard(chunk);
        self.failures.remove(&chunk).map(|failure| failure.sure().collect()).unwrap_or_default()
    }

    /// True if a failure does not count, because the chunk may have room on a machine that it has for itself.
    pub(crate) fn pardon(&mut self, chunk: ChunkIndex, note: &FailureNote) -> bool {
        let is_pardoned = self.crowded.contains(chunk)
            && !self.alone.contains(chunk)
            && Blame::of(note, false) == Blame::Machine;
        if is_pardoned {
            self.alone.add(chunk);
        }
        is_pardoned
    }

    /// True if the chunk has already failed at the node.
    pub(crate) fn is_at(&self, chunk: ChunkIndex, node: &NodeId) -> bool {
        self.failures.get(&chunk).is_some_and(|failure| failure.is_at(node))
    }

    /// Records that a chunk has failed at a node.
    pub(crate) fn add(&mut self, chunk: ChunkIndex, worker: NodeId, note: &FailureNote) {
        self.failures.entry(chunk).or_default().reports.push((worker, note.clone()));
    }

    /// Counts the nodes selected by `counts` at which the chunk has failed with at least the given
    /// blame.
    pub(crate) fn count(
        &self,
        ctx: &Context,
        chunk: ChunkIndex,
        least: Blame,
        counts: impl Fn(&NodeId) -> bool,
    ) -> usize {
        let Some(failure) = self.failures.get(&chunk) else { return 0 };
        let is_native = !ctx.config.tuning.is_reproducible;
        let tried = |note: &FailureNote| Blame::of(note, is_native) >= least;
        failure.reports.iter().filter(|(node, note)| counts(node) && tried(note)).count()
    }

    /// Drops the failure reports of a banned member. A chunk that has failed nowhere else counts as
    /// not yet tried.
    pub(crate) fn drop_reports(&mut self, banned: &NodeId) {
        self.failures.retain(|_, failure| {
            failure.reports.retain(|(node, _)| node != banned);
            failure.given_up.is_some() || !failure.reports.is_empty()
        });
    }

    /// True if the chunk can be retried by a member at which it has not failed.
    pub(crate) fn may_be_retried(&self, ctx: &Context, chunks: &Chunks, chunk: ChunkIndex) -> bool {
        self.is_untried(ctx, chunks, chunk, |_, peer| peer.runs_chunks())
    }

    /// True if the chunk has not yet failed at every suitable node: this node, or a member that
    /// meets the condition.
    fn is_untried(
        &self,
        ctx: &Context,
        chunks: &Chunks,
        chunk: ChunkIndex,
        condition: impl Fn(&NodeId, &Peer) -> bool,
    ) -> bool {
        let Some(failure) = self.failures.get(&chunk) else { return true };
        let lends = |node: &NodeId| {
            let takes_part = ctx.record_of(node).is_some_and(|record| record.leaving.is_none());
            takes_part && ctx.peers.get(node).is_some_and(|peer| condition(node, peer))
        };
        let may = |node: &NodeId| !failure.is_at(node) && !ctx.exclusions.contains(node, chunk);
        let here = chunks.threads() > 0 && !failure.is_at(&ctx.config.me);
        here || ctx.peers.keys().any(|node| lends(node) && may(node))
    }

    /// Returns the chunks that have failed at every member and have waited too long for a new one.
    /// `is_judged` is true if the author's node is to decide. `is_wanted` is false for a chunk that
    /// nobody runs although there is nothing else to do. `is_silent` is true for a member that has
    /// stopped answering.
    pub(crate) fn find_hopeless(
        &mut self,
        ctx: &Context,
        chunks: &Chunks,
        is_judged: bool,
        is_wanted: impl Fn(ChunkIndex) -> bool,
        is_silent: impl Fn(&NodeId) -> bool,
    ) -> Vec<ChunkIndex> {
        let open = self.failures.iter().filter(|(_, failure)| failure.given_up.is_none());
        let open: Vec<ChunkIndex> = open.map(|(chunk, _)| *chunk).collect();
        // Members get no chunks while too many of their results wait for checks. Each final output
        // may make room for a retry.
        let has_advanced = std::mem::take(&mut self.has_advanced);
        let is_wanted = |chunk| has_advanced || is_wanted(chunk);
        let mut hopeless = Vec::new();
        for chunk in open {
            // Silent members could take turns with the chunk for ever. Once a second member has
            // confirmed the failure, they are waited for only as long as a new member would be.
            let is_confirmed = self.count(ctx, chunk, Blame::Either, |_| true) > 1;
            let answers = |node: &NodeId, peer: &Peer| {
                peer.runs_chunks() && !(is_confirmed && is_silent(node))
            };
            let waits = self.is_untried(ctx, chunks, chunk, answers) && is_wanted(chunk);
            // A member that is asleep may wake up and prove the others wrong.
            let may_wake = |_: &NodeId, peer: &Peer| peer.alive() && peer.load.threads > 0;
            let is_decided = !waits && !is_judged && !self.is_untried(ctx, chunks, chunk, may_wake);
            let Some(failure) = self.failures.get_mut(&chunk) else { continue };
            failure.alone = if waits { None } else { failure.alone.or(Some(ctx.now)) };
            let recurs = |note: &FailureNote| note.deterministic || note.kind == FailureKind::Limit;
            let is_sure = is_decided && failure.reports.iter().all(|(_, note)| recurs(note));
            let patience = match is_sure {
                _ if ctx.config.has_unchecked_steps() && !self.expects_member => Duration::ZERO,
                true if !self.expects_member => SURE,
                _ => ctx.config.tuning.lone_failure,
            };
            if failure.alone.is_some_and(|since| ctx.now >= since + patience) {
                hopeless.push(chunk);
            }
        }
        hopeless
    }

    /// Extends the timeouts of failed chunks by the duration of this node's suspension.
    pub(crate) fn excuse(&mut self, slept: Duration) {
        for failure in self.failures.values_mut() {
            failure.alone = failure.alone.map(|since| since + slept);
        }
    }

    /// Returns the member at which the chunk failed last, and the description of that failure.
    pub(crate) fn last(&self, chunk: ChunkIndex) -> Option<(NodeId, FailureNote)> {
        self.failures.get(&chunk)?.reports.last().cloned()
    }

    /// True if the job tolerates one more failed chunk.
    pub(crate) fn bears_one_more(&self, ctx: &Context) -> bool {
        self.given_up < ctx.config.bears
    }

    /// True if the job tolerates any number of such failures.
    pub(crate) fn is_free(&self, note: &FailureNote) -> bool {
        self.bears_limits && note.kind == FailureKind::Limit
    }

    /// Gives up a failed chunk, and records its failure at `worker` in place of an output.
    pub(crate) fn give_up(&mut self, chunk: ChunkIndex, worker: NodeId, note: &FailureNote) {
        self.given_up += u32::from(!self.is_free(note));
        self.failures.entry(chunk).or_default().given_up = Some((worker, note.clone()));
    }

    /// Returns the failure at `worker` if it is being stored in place of the chunk's output.
    pub(crate) fn written_off(&self, chunk: ChunkIndex, worker: NodeId) -> Option<FailureNote> {
        let (node, note) = self.failures.get(&chunk)?.given_up.as_ref()?;
        (*node == worker).then(|| note.clone())
    }
}
