//! Programs that a node keeps beyond the ends of their jobs, because the next job may have the same.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Pieces;
use essaim_base::machine::Memory;
use essaim_jobs::{BlobRef, NodeId};
use essaim_worker::{Input, ProgramId, ProgramSpec, Request};
use tokio::time::Instant;

use super::context::Context;
use crate::job::JobState;
use crate::tuning::TUNING;

/// Maximum number of unused compiled programs in the cache.
const MAX_PROGRAMS: usize = 4;
/// Maximum number of recent programs in memory, each of at most 1 MiB.
const MAX_RECENT: usize = 4;
/// Maximum time for which unused interpreters wait for their author, whose node may outlive its Python.
const WARM: Duration = Duration::from_hours(1);

/// Programs of earlier jobs.
#[derive(Default)]
pub(super) struct Programs {
    /// Numbers of the jobs that the worker pool has.
    loaded: HashSet<u32>,
    idle: IdlePrograms,
    /// Author's node and time of the last job, for each program whose processes keep their state between jobs.
    warm: HashMap<ProgramId, (NodeId, Instant)>,
    /// Small programs of other people's latest jobs, the most recently used one last. Their authors
    /// would have to send them to every peer again. Large programs are in the cache on the disk.
    recent: VecDeque<(BlobRef, Bytes)>,
    /// Cached blobs of the programs in the worker pool. They can be evicted, but the next job need
    /// not read and verify them again.
    verified: HashMap<ProgramId, Vec<Arc<dyn Pieces>>>,
}

impl Programs {
    /// Remembers a small program that has been verified against `name`.
    pub(super) fn remember(&mut self, name: BlobRef, program: Bytes) {
        self.recent.retain(|(other, _)| *other != name);
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back((name, program));
    }

    /// Returns a small program of a recent job.
    pub(super) fn recent(&self, name: BlobRef) -> Option<Bytes> {
        self.recent.iter().find(|(other, _)| *other == name).map(|(_, program)| program.clone())
    }

    /// Gives a job and its program to the worker pool, unless the pool has the job already.
    pub(super) fn load(&mut self, ctx: &Context, state: &JobState, bytes: &Input) {
        if !self.loaded.insert(state.number) {
            return;
        }
        self.give(ctx, state.number, state.spec.clone(), state.program, bytes.clone());
        let verified = if state.manifest.description.is_native() { &state.held[..] } else { &[] };
        self.verified.insert(state.program, verified.iter().map(|blob| blob.pieces()).collect());
    }

    /// Gives the job with a number, and its program, to the worker pool.
    pub(super) fn give(
        &mut self,
        ctx: &Context,
        job: u32,
        spec: ProgramSpec,
        program: ProgramId,
        bytes: Input,
    ) {
        self.idle.remove(program);
        self.verified.entry(program).or_default();
        // The job comes first, because the priority of the compiler depends on its author.
        ctx.node.pool.submit(Request::Job { job: job.into(), program, spec });
        ctx.node.pool.submit(Request::Load { program, bytes });
    }

    /// Marks the program of a closed job as idle if no other job uses the program.
    pub(super) fn release(&mut self, ctx: &Context, state: &JobState) {
        let native = state.manifest.description.program.native();
        // An idle process would keep the memory of a GPU that is booked for another.
        let serves = native.is_some_and(|native| native.serves && native.gpus == 0);
        if self.loaded.remove(&state.number) && serves {
            self.warm.insert(state.program, (state.location.node, Instant::now()));
        }
        if !ctx.jobs.states().any(|other| other.program == state.program) {
            self.retire(ctx, state.program);
        }
    }

    /// Marks a program as idle.
    pub(super) fn retire(&mut self, ctx: &Context, program: ProgramId) {
        if self.verified.contains_key(&program)
            && let Some(program) = self.idle.add(program, Instant::now())
        {
            self.forget(ctx, program);
        }
    }

    /// Removes programs from the worker pool if no job has used them for a while. Interpreters stay while
    /// their author is there, this node lends some `cores`, and a quarter of the machine's memory is free.
    pub(super) fn forget_idle(&mut self, ctx: &Context, cores: u16) {
        let stays = |(author, since): &(NodeId, Instant)| {
            let Memory { total, available } = Memory::now();
            let is_there = *author == ctx.node.me || ctx.peers.connected().contains(author);
            is_there && cores > 0 && since.elapsed() < WARM && available > total / 4
        };
        while let Some(program) = self.idle.pop_due(Instant::now()) {
            if self.warm.get(&program).is_some_and(stays) {
                self.retire(ctx, program);
            } else {
                self.forget(ctx, program);
            }
        }
    }

    fn forget(&mut self, ctx: &Context, program: ProgramId) {
        self.verified.remove(&program);
        self.warm.remove(&program);
        ctx.node.pool.submit(Request::ForgetProgram { program });
    }
}

/// Unused compiled programs, each with the time of its last use. The oldest comes first.
#[derive(Default)]
struct IdlePrograms(VecDeque<(ProgramId, Instant)>);

impl IdlePrograms {
    /// Adds a compiled program that no job uses any more. Returns the oldest program if there are
    /// too many.
    #[must_use]
    fn add(&mut self, program: ProgramId, now: Instant) -> Option<ProgramId> {
        self.remove(program);
        self.0.push_back((program, now));
        let is_full = self.0.len() > MAX_PROGRAMS;
        self.0.pop_front_if(|_| is_full).map(|(oldest, _)| oldest)
    }

    /// Removes a program from the cache of unused programs, because a job needs it again.
    fn remove(&mut self, program: ProgramId) {
        self.0.retain(|(other, _)| *other != program);
    }

    /// Removes and returns a compiled program that has been unused for 10 s.
    #[must_use]
    fn pop_due(&mut self, now: Instant) -> Option<ProgramId> {
        let due = self.0.pop_front_if(|(_, since)| now - *since >= TUNING.program_kept_for);
        due.map(|(oldest, _)| oldest)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn program(number: u8) -> ProgramId {
        ProgramId::plain([number; 32])
    }

    #[test]
    fn a_program_is_kept_for_ten_seconds_unless_a_job_needs_it_or_newer_ones_push_it_out() {
        let mut idle = IdlePrograms::default();
        let began = Instant::now();
        for number in 1..=4 {
            assert_eq!(idle.add(program(number), began + Duration::from_secs(number.into())), None);
        }
        idle.remove(program(2));
        assert_eq!(
            idle.add(program(1), began + Duration::from_secs(5)),
            None,
            "its time starts again, and it is kept once"
        );
        assert_eq!(idle.add(program(5), began + Duration::from_secs(6)), None);
        assert_eq!(idle.add(program(6), began + Duration::from_secs(7)), Some(program(3)));
        assert_eq!(idle.pop_due(began + Duration::from_millis(13_999)), None);
        assert_eq!(idle.pop_due(began + Duration::from_secs(14)), Some(program(4)));
        assert_eq!(idle.pop_due(began + Duration::from_secs(14)), None);
        let left: Vec<_> =
            std::iter::from_fn(|| idle.pop_due(began + Duration::from_secs(60))).collect();
        assert_eq!(left, [1, 5, 6].map(program));
    }
}
