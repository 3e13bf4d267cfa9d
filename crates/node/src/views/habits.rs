//! Latest drops of a command. They tell if a run here is about to teach essaim its paths, and if sending it is in vain.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use essaim_jobs::{ChunkIndex, JobId};
use essaim_view::reason::Reason;

/// Number of the drops in a row for one lasting reason after which a command stays here.
const STRIKES: u32 = 3;
/// Time after which it is sent again.
const REST: Duration = Duration::from_secs(60);
/// Time that a run here gets to reach a path, beside twice the time of its dropped run.
const LESSON: Duration = Duration::from_secs(5);

/// Dropped chunk whose run here has not ended.
#[derive(Debug)]
struct Dropped {
    reason: Reason,
    /// Time for which its run here can teach something. It is zero if that is not observed.
    teaches_for: Duration,
    began: Option<Instant>,
}

/// Habits of one command.
#[derive(Debug, Default)]
pub(super) struct Habits {
    dropped: HashMap<(JobId, ChunkIndex), Dropped>,
    /// Latest lasting reason, the number of its drops in a row, and the time of the last one.
    streak: Option<(Reason, u32, Instant)>,
}

impl Habits {
    /// Notes a drop. If a run here can teach something, the dropped one has `taken` some time.
    pub(super) fn on_drop(
        &mut self,
        chunk: (JobId, ChunkIndex),
        reason: Reason,
        taken: Option<Duration>,
    ) {
        let teaches_for = taken.map_or(Duration::ZERO, |taken| 2 * taken + LESSON);
        self.dropped.insert(chunk, Dropped { reason, teaches_for, began: None });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.dropped.is_empty() && self.streak.is_none()
    }

    /// Notes that a chunk begins here. Returns true if it is to be observed.
    pub(super) fn on_beginning(&mut self, chunk: (JobId, ChunkIndex)) -> bool {
        self.dropped.get_mut(&chunk).is_some_and(|dropped| {
            dropped.began = Some(Instant::now());
            !dropped.teaches_for.is_zero()
        })
    }

    /// Notes that a chunk has ended here. Returns the reason for which it was dropped.
    pub(super) fn on_end(&mut self, chunk: (JobId, ChunkIndex)) -> Option<Reason> {
        Some(self.dropped.remove(&chunk)?.reason)
    }

    /// Forgets the chunks that nobody waits for.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&(JobId, ChunkIndex)) -> bool) {
        self.dropped.retain(|chunk, _| !is_gone(chunk));
    }

    /// True if a chunk that lacks a file may get it soon.
    pub(super) fn is_learning(&self) -> bool {
        self.dropped.values().any(|dropped| {
            dropped.began.map_or(Duration::ZERO, |began| began.elapsed()) < dropped.teaches_for
        })
    }

    /// Counts a drop whose reason has outlasted the run here.
    pub(super) fn strike(&mut self, reason: Reason) {
        match &mut self.streak {
            Some((same, count, at)) if *same == reason && *count < STRIKES => {
                (*count, *at) = (*count + 1, Instant::now());
            }
            Some((same, _, at)) if *same == reason && at.elapsed() < REST => {}
            streak => *streak = Some((reason, 1, Instant::now())),
        }
    }

    /// Notes that a chunk has come home from another machine.
    pub(super) fn on_commit(&mut self) {
        self.streak = None;
    }

    /// Returns the reason why the command's chunks stay here at present.
    pub(super) fn obstacle(&self) -> Option<Reason> {
        self.streak
            .as_ref()
            .filter(|(_, count, at)| *count >= STRIKES && at.elapsed() < REST)
            .map(|(reason, ..)| reason.clone())
    }
}
