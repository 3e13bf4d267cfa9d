//! Invariants that must hold in every simulation.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coordinator_free::{Bound, Member, Notice, Reason};
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, ChunkSet, FailureKind, Leaf};

/// Factor by which the wrong results exceed a true bound in fewer than one of a million jobs.
const BEYOND_CHANCE: f64 = 3.0;

/// Checker of the invariants that must hold in a simulation. Only the first violation is kept.
pub struct Checks {
    chunks: u32,
    /// Number of different nodes that must run a chunk before its result is final.
    copies: u8,
    /// True if wrong results accepted by the author are only counted; false if they fail the
    /// simulation.
    counts_wrong: bool,
    pub wrong: u64,
    pub honest_banned: u64,
    pub violation: Option<String>,
    /// Nodes that have computed or copied the correct output of each chunk.
    ran: Vec<Vec<usize>>,
    /// Chunks that were sealed (made final) since the author last lost its data.
    sealed: ChunkSet,
    /// Chunks that were final before each of the author's data losses.
    former: Vec<ChunkSet>,
    /// Chunks whose correct output the author has stored, each with the worker that ran it.
    safe: BTreeSet<(ChunkIndex, usize)>,
    /// Hash of each output that the author has stored last.
    stored: BTreeMap<ChunkIndex, BlobId>,
    /// True if the author has named an accepted output that is wrong, and so fails its job.
    has_named_wrong: bool,
    /// Chunks for which the author has stored a failure instead of an output.
    written_off: BTreeSet<ChunkIndex>,
    given_up: BTreeSet<ChunkIndex>,
    /// Latest state known to each node: the author's term (number of data losses) and the final
    /// chunks.
    seen: BTreeMap<usize, (u64, ChunkSet)>,
    /// Latest unchecked deletion of outputs: the node and the chunks.
    dropped: Option<(usize, ChunkSet)>,
}

impl Checks {
    pub fn new(chunks: u32, copies: u8, counts_wrong: bool) -> Checks {
        Checks {
            chunks,
            copies,
            counts_wrong,
            wrong: 0,
            honest_banned: 0,
            violation: None,
            ran: vec![Vec::new(); chunks as usize],
            sealed: ChunkSet::new(),
            former: Vec::new(),
            safe: BTreeSet::new(),
            stored: BTreeMap::new(),
            has_named_wrong: false,
            written_off: BTreeSet::new(),
            given_up: BTreeSet::new(),
            seen: BTreeMap::new(),
            dropped: None,
        }
    }

    pub fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn ran(&mut self, node: usize, chunk: ChunkIndex) {
        match self.ran.get_mut(chunk.index()) {
            Some(nodes) if nodes.contains(&node) => {}
            Some(nodes) => nodes.push(node),
            None => self.fail(format!("node {node} ran chunk {chunk}, which does not exist")),
        }
    }

    /// Records that the author has stored an output on its disk.
    pub fn safe(&mut self, chunk: ChunkIndex, worker: usize, leaf: &Leaf) {
        if !self.sealed.contains(chunk) {
            self.stored.insert(chunk, leaf.digest());
        }
        if matches!(leaf, Leaf::Failed(_)) {
            self.written_off.insert(chunk);
        } else if leaf.digest() == leaf_of(chunk, false).digest() {
            self.safe.insert((chunk, worker));
        }
    }

    /// Returns the hash of the output that the author has stored for a chunk.
    pub fn stored(&self, chunk: ChunkIndex) -> Option<BlobId> {
        self.stored.get(&chunk).copied()
    }

    /// Records that a node has deleted some of its outputs.
    pub fn released(&mut self, node: usize, chunks: &ChunkSet) {
        // A node that has not heard of a new term may hear of seals from an earlier one.
        let mut early = chunks.difference(&self.sealed);
        self.former.iter().for_each(|former| early = early.difference(former));
        if !early.is_empty() {
            self.dropped.get_or_insert_with(|| (node, ChunkSet::new())).1.union(&early);
        }
    }

    /// Records that the job has ended for a node, which may then delete its outputs.
    pub fn ends(&mut self, node: usize) {
        self.dropped.take_if(|(who, _)| *who == node);
    }

    /// Returns the author's term: the number of times that the author has lost its data.
    pub fn term(&self) -> u64 {
        self.former.len() as u64
    }

    /// Records a loss of the author's data: all chunks have to be sealed (made final) anew.
    pub fn new_term(&mut self) {
        self.former.push(std::mem::take(&mut self.sealed));
        self.safe.clear();
        self.stored.clear();
        self.wrong = 0;
        self.written_off.clear();
        self.given_up.clear();
    }

    /// Returns the number of chunks that the author has given up after failures. The count restarts
    /// when the author loses its data.
    pub fn given_up(&self) -> u32 {
        self.given_up.len() as u32
    }

    /// Returns the set of all chunks that are sealed (final).
    pub fn sealed_chunks(&self) -> &ChunkSet {
        &self.sealed
    }

    /// Resets the set of finished chunks that a restarted node is expected to know.
    pub fn begins(&mut self, node: usize) {
        self.seen.remove(&node);
    }

    /// Checks that no node has deleted an output before its chunk was final (sealed).
    pub fn settled(&mut self) {
        let Some((node, chunks)) = self.dropped.take() else { return };
        // The author's member releases its own outputs at the moment at which it seals them.
        let chunks = chunks.difference(&self.sealed);
        if !chunks.is_empty() {
            self.fail(format!("node {node} drops its outputs of {chunks:?}, which are not sealed"));
        }
    }

    /// Checks a notice of the author's member. `honest` returns true if no node lies.
    pub fn notice(&mut self, notice: &Notice, worker: Option<usize>, honest: impl Fn() -> bool) {
        match notice {
            Notice::Sealed { chunk, .. } => {
                let is_safe = |worker: usize| self.safe.contains(&(*chunk, worker));
                if self.counts_wrong {
                    self.wrong += u64::from(!worker.is_some_and(is_safe));
                    return self.seal(*chunk);
                }
                let ran = self.ran.get(chunk.index()).map_or(&[][..], Vec::as_slice);
                // The author's own run decides.
                let enough = ran.contains(&0) || ran.len() >= usize::from(self.copies);
                let really = worker.is_some_and(|worker| ran.contains(&worker));
                if !really {
                    self.fail(format!("chunk {chunk} is sealed for a worker that never ran it"));
                }
                if !enough {
                    self.fail(format!(
                        "chunk {chunk} is sealed, but too few different peers ran it"
                    ));
                }
                if worker.is_none_or(|worker| !self.safe.contains(&(*chunk, worker))) {
                    self.fail(format!(
                        "chunk {chunk} is sealed, but the author has no correct output of that worker"
                    ));
                }
                self.seal(*chunk);
            }
            Notice::GivenUp { chunk, .. } => {
                if !self.written_off.contains(chunk) {
                    self.fail(format!(
                        "chunk {chunk} is given up, but would run again after a crash"
                    ));
                }
                self.given_up.insert(*chunk);
                self.seal(*chunk);
            }
            Notice::Disagreement { chunk, .. } if honest() => {
                self.fail(format!("chunk {chunk}: honest peers disagree"));
            }
            Notice::Failed { chunk, note, retried: false, .. }
                if note.kind == FailureKind::Disagreement =>
            {
                let is_right = self.stored(*chunk) == Some(leaf_of(*chunk, false).digest());
                self.has_named_wrong = !is_right && self.counts_wrong;
            }
            Notice::Disagreement { .. }
            | Notice::Failed { .. }
            | Notice::Dropped { .. }
            | Notice::Lost { .. } => {}
            // `World` checks these notices, because it knows the attackers.
            Notice::Outvoted { .. } | Notice::Banned { .. } => {}
        }
    }

    pub fn seal(&mut self, chunk: ChunkIndex) {
        if self.sealed.contains(chunk) {
            self.fail(format!("chunk {chunk} is sealed twice"));
        }
        self.sealed.add(chunk);
    }

    /// Checks a member's knowledge of the final chunks, and the number of items in its memory.
    pub fn replica(&mut self, number: usize, member: &Member) {
        let term = member.ledger().term();
        let Some(chunks) = self.former.iter().chain([&self.sealed]).nth(term as usize) else {
            return self.fail(format!("node {number} knows of term {term}, which has not begun"));
        };
        let beyond = member.sealed().difference(chunks);
        if !beyond.is_empty() {
            self.fail(format!(
                "node {number} regards {beyond:?} as sealed, but the author has not sealed them"
            ));
        }
        if number == 0 && !self.sealed.difference(member.sealed()).is_empty() {
            self.fail("the author has lost some of its seals".into());
        }
        match self.seen.insert(number, (term, member.sealed().clone())) {
            Some((later, _)) if later > term => {
                self.fail(format!("node {number} has returned to term {term} from {later}"));
            }
            Some((same, seen)) if same == term && !seen.difference(member.sealed()).is_empty() => {
                let lost = seen.difference(member.sealed());
                self.fail(format!("node {number} has forgotten that {lost:?} are sealed"));
            }
            _ => {}
        }
        self.bounded(number, member);
    }

    /// Checks that the number of items in a member's memory is within the limits.
    fn bounded(&mut self, number: usize, member: &Member) {
        let view = member.view();
        let node = view.members[0].node;
        let most = 4_096 + 8 * view.chunks + 4 * if number == 0 { 65_536 } else { 256 };
        if view.kept > most {
            self.fail(format!(
                "{node:?} keeps {} items, but at most {most} are allowed",
                view.kept
            ));
        }
        // The author knows all members; other nodes know those of their group.
        if view.members.len() > if number == 0 { 65_536 } else { 256 } + 1 {
            self.fail(format!("{node:?} keeps {} members", view.members.len()));
        }
    }

    pub fn end(&mut self, reason: Reason) {
        match reason {
            Reason::Done if self.sealed.len() == u64::from(self.chunks) => {}
            Reason::Done => {
                self.fail(format!(
                    "the job is done with {} of {} chunks sealed",
                    self.sealed.len(),
                    self.chunks
                ));
            }
            Reason::Failed if self.has_named_wrong => {}
            other => self.fail(format!("the job ended: {other:?}")),
        }
    }

    /// Checks the bound that the author states for a job that is done. `aim` is the share that the job
    /// was to earn, if any.
    pub fn bound(&mut self, bound: &Bound, aim: Option<f64>) {
        let share = bound.share();
        let wrong = self.wrong as f64;
        if share.is_some_and(|share| wrong > BEYOND_CHANCE * share * bound.results() as f64) {
            self.fail(format!("{wrong} results are wrong, but the author says: {bound}"));
        }
        if aim.is_some_and(|aim| share.unwrap_or(1.0) > aim) {
            self.fail(format!("the job has not earned {aim:?}: {bound}"));
        }
    }

    /// Checks that an open job with an `aim` has no wrong result. Each of its chunks must earn that by itself.
    pub fn bound_of_steps(&mut self, aim: Option<f64>) {
        if aim.is_some() && self.wrong > 0 {
            self.fail(format!("{} steps are wrong, although each was to be proved", self.wrong));
        }
    }
}

pub(crate) fn leaf_of(chunk: ChunkIndex, blobs: bool) -> Leaf {
    if blobs { Leaf::Blob(BlobRef::of(&output(chunk))) } else { Leaf::Inline(output(chunk)) }
}

/// Returns the correct output of a chunk, which is the same on every honest node.
fn output(chunk: ChunkIndex) -> Bytes {
    Bytes::copy_from_slice(&[b"chunk ".as_slice(), &chunk.0.to_le_bytes()].concat())
}
