//! Results of helpers, and the node's own runs that check them.

use std::time::Duration;

use essaim_jobs::{BlobId, ChunkIndex, Leaf};

use super::{Action, Answer, Dispatch, Roster};
use crate::verification::Verdict;
use crate::{Input, Member};

/// Number of consecutive chunks that fail at a helper, but not here, after which it gets no more.
const FAILURES: u32 = 8;

impl<I: Clone, O> Dispatch<I, O> {
    /// Takes the whole output of a chunk from its [helper](Dispatch::helper_of). If it `is_doubted`, it is checked in any case.
    pub fn on_output(
        &mut self,
        member: &Member,
        chunk: ChunkIndex,
        (output, digest): (O, BlobId),
        is_doubted: bool,
        roster: &impl Roster,
    ) {
        let Some(open) = self.open.get_mut(&chunk) else { return };
        let Some(helper) = open.helper else { return };
        open.answer = Some(Answer { helper, digest, output });
        open.failure = None;
        let is_doubted = is_doubted || open.is_here || member.is_deciding(chunk);
        self.tell(Input::Helped { helper, chunk, digest });
        self.take_from_helper(chunk, roster, false);
        let is_trusted = roster.helper(helper).is_some_and(|helper| helper.is_trusted);
        // The node needs one run of its own, to know the time of a chunk.
        if is_trusted && !is_doubted && (self.chunk_time.is_some() || self.here > 0) {
            self.trusted.insert(chunk);
        } else if self.auditor.on_result(helper, chunk, is_doubted || is_trusted) {
            return self.run_here(chunk, Action::Run);
        }
        self.open.entry(chunk).and_modify(|open| open.input = None);
        self.tell(Input::Withheld(chunk));
    }

    /// Lets the node run a chunk of which its helper returns no usable output. `reason` is the helper's, if it has reported
    /// a failure. Unless its run `has_ended`, it is to drop the chunk.
    pub fn on_failure(
        &mut self,
        chunk: ChunkIndex,
        reason: Option<String>,
        has_ended: bool,
        roster: &impl Roster,
    ) {
        self.open.entry(chunk).and_modify(|open| open.failure = open.helper.zip(reason));
        self.take_from_helper(chunk, roster, !has_ended);
        self.run_here(chunk, Action::Run);
    }

    /// Takes the node's own result of a chunk, which has taken the CPU time `cpu`.
    pub fn on_finished(
        &mut self,
        chunk: ChunkIndex,
        leaf: &Leaf,
        cpu: Duration,
        roster: &impl Roster,
    ) {
        let Some(open) = self.take(chunk, roster) else { return };
        self.chunk_time = Some(self.chunk_time.map_or(cpu, |mean| (mean * 7 + cpu) / 8));
        if let Some((helper, reason)) = open.failure
            && !matches!(leaf, Leaf::Failed(_))
            && let Some(part) = self.parts.get_mut(&helper)
        {
            part.failures += 1;
            if part.failures >= FAILURES {
                part.obstacle.get_or_insert(format!("chunks fail only there: {reason}"));
            }
        }
        let Some(Answer { helper, digest, .. }) = open.answer else { return };
        // If this machine has lacked time or memory, that says nothing about the helper.
        if !matches!(leaf, Leaf::Failed(note) if !note.deterministic) {
            let is_right = leaf.digest() == digest;
            self.actions.push(Action::Judge(helper, is_right));
            if is_right {
                self.auditor.passed(chunk, true);
                self.credit(helper, chunk);
            }
        }
        self.auditor.forget(chunk);
    }

    /// Voids the withheld results of a helper that has returned a wrong one, in any job.
    pub fn distrust(&mut self, helper: u32, roster: &impl Roster) {
        for chunk in self.auditor.undecided(&helper).collect::<Vec<_>>() {
            self.auditor.forget(chunk);
            self.open.entry(chunk).and_modify(|open| open.answer = None);
            if self.open.get(&chunk).is_some_and(|open| open.input.is_none()) {
                self.open.remove(&chunk);
                self.actions.push(Action::Fetch(chunk));
            }
        }
        self.auditor.distrust(helper, roster.helper(helper).unwrap_or_default().standing);
        self.tell(Input::Caught(helper));
    }

    /// Credits the helpers with this node's time for their accepted chunks, once that is known.
    pub fn credit_time(&mut self) {
        let Some(time) = self.chunk_time else { return };
        for (helper, part) in self.parts.iter_mut().filter(|(_, part)| part.timed < part.accepted) {
            let count = part.accepted - std::mem::replace(&mut part.timed, part.accepted);
            self.actions.push(Action::CreditTime(*helper, time * count));
        }
    }

    /// Accepts the results that are believed, unless the job needs the node's own run of them.
    pub(super) fn follow_verdicts(&mut self, member: &Member) {
        let of_trusted = |chunk| match member.is_deciding(chunk) {
            true => Verdict::Check(chunk),
            false => Verdict::Believe(chunk),
        };
        while let Some(verdict) =
            self.trusted.pop_first().map(of_trusted).or_else(|| self.auditor.poll())
        {
            let (Verdict::Check(chunk) | Verdict::Believe(chunk)) = verdict;
            // The input may have come again since.
            if self.open.get(&chunk).is_none_or(|open| open.input.is_some()) {
                continue;
            }
            if verdict == Verdict::Believe(chunk)
                && let Some(answer) = self.open.remove(&chunk).and_then(|open| open.answer)
                && !member.is_deciding(chunk)
            {
                self.storing.insert(chunk);
                self.credit(answer.helper, chunk);
                self.tell(Input::Accepted { helper: answer.helper, chunk });
                self.actions.push(Action::Accept(chunk, answer.output));
            } else {
                self.actions.push(Action::Fetch(chunk));
            }
        }
        self.credit_time();
    }

    fn credit(&mut self, helper: u32, chunk: ChunkIndex) {
        if let Some(part) = self.parts.get_mut(&helper) {
            part.accepted += 1;
            part.failures = 0;
        }
        self.actions.push(Action::Credit(helper, chunk));
    }
}
