//! Paths that the commands of one kind have used lately, on any host. The next chunk gets them unasked.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use crate::wire::{RawPath, Use};

/// Maximum number of the habits of a kind.
const HABITS: usize = 1 << 14;
/// Number of the chunks in a row that may do without a path before it is forgotten.
const PATIENCE: u8 = 48;

/// Use that earlier chunks have made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Habit {
    pub(super) path: RawPath,
    pub(super) how: Use,
    /// True if the path is software, or if several chunks have used it. Otherwise, it may be the input of one.
    is_common: bool,
    /// Number of the chunks that have done without it since.
    idle: u8,
}

impl Habit {
    /// True if the latest chunk has made the use, and so has an earlier one.
    pub(super) fn is_sure(&self) -> bool {
        self.is_common && self.idle == 0
    }
}

#[derive(Debug)]
pub(super) struct Trace {
    habits: Vec<Habit>,
    /// False if the latest chunk has read other files than the one before it.
    repeats: bool,
}

impl Trace {
    pub(super) fn new(habits: Vec<Habit>) -> Trace {
        Trace { habits, repeats: true }
    }

    pub(super) fn habits(&self) -> &[Habit] {
        &self.habits
    }

    /// Returns the habits that the next chunk is likely to have, in their order.
    pub(super) fn expected(&self) -> impl Iterator<Item = &Habit> {
        self.habits.iter().filter(|habit| habit.is_common || self.repeats && habit.idle == 0)
    }

    /// Notes some uses of a chunk. Those of software are common from the first.
    pub(super) fn add(&mut self, uses: &[&(RawPath, Use)], is_software: bool) {
        let mut new: HashSet<&(RawPath, Use)> = uses.iter().copied().collect();
        for habit in &mut self.habits {
            if new.remove(&(habit.path.clone(), habit.how)) {
                habit.idle = 0;
                habit.is_common = true;
            }
        }
        let room = HABITS.saturating_sub(self.habits.len());
        for (path, how) in uses.iter().filter(|one| new.remove(**one)).take(room) {
            self.habits.push(Habit {
                path: path.clone(),
                how: *how,
                is_common: is_software,
                idle: 0,
            });
        }
    }

    /// Ends a chunk that has used some of the user's paths. `is_kept` says if its host keeps the facts for a use, so that nobody
    /// knows if the chunk has made it.
    pub(super) fn end_chunk(
        &mut self,
        uses: &[&(RawPath, Use)],
        is_kept: impl Fn(&(RawPath, Use)) -> bool,
    ) {
        let used: HashSet<&(RawPath, Use)> = uses.iter().copied().collect();
        let mut repeated = 0;
        let mut single = 0;
        for habit in &mut self.habits {
            let one = (habit.path.clone(), habit.how);
            if !habit.is_common && habit.idle == 0 && matches!(habit.how, Use::Read(_)) {
                single += 1;
                repeated += usize::from(used.contains(&one));
            }
            if !used.contains(&one) && !is_kept(&one) {
                habit.idle += 1;
            }
        }
        if single > 0 {
            self.repeats = 2 * repeated >= single;
        }
        // The files of one large chunk must leave room for those of the next ones.
        let is_crowded = self.habits.len() > HABITS / 2;
        self.habits.retain(|habit| habit.idle < if is_crowded { 2 } else { PATIENCE });
        self.add(uses, false);
    }
}
