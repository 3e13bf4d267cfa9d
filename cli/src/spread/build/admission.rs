//! Admission of the held programs: to a free core here, or else to the node, which chooses a machine.

use futures::future::AbortHandle;

use super::super::kinds::Kind;
use super::super::sending::Sending;
use super::program::{Program, Role, State};
use super::{Build, REST};

/// Part of a command's highest number of programs that may be missing at its limit, as a divisor. Their successors are starting.
const LIMIT_MARGIN: usize = 8;

/// Numbers of the programs that take cores.
struct Load {
    here: usize,
    sent: usize,
    /// Keys of the programs here that are on trial. Those of the project count as one, since each test is another program.
    trials: Vec<Option<String>>,
}

enum Place {
    Here,
    Away,
}

fn trial_key(program: &Program) -> Option<String> {
    (!program.is_own).then(|| program.key.clone())
}

/// Returns the number of short compilers that may go to other machines with `slots` cores. These have sources of the
/// lengths in `sent`, and the first one that waits has the length `longest`.
fn short_places(slots: usize, sent: &[u64], longest: u64) -> usize {
    let long_sent = sent.iter().filter(|bytes| **bytes >= longest / 2).count();
    let long_room = slots.div_ceil(2).saturating_sub(long_sent);
    (2 * slots).saturating_sub(sent.len()).saturating_sub(long_room)
}

impl Build<'_> {
    /// Lets a held program wait. A compiler passes those with much shorter sources, so that no long one is left for the end.
    pub(super) fn enqueue(&mut self, process: u32, program: &Program) {
        let is_shorter = |other: &&u32| {
            (1..program.source_bytes / 2).contains(&self.programs[*other].source_bytes)
        };
        let passed = self.waiting.iter().rev().take_while(is_shorter).count();
        self.waiting.insert(self.waiting.len() - passed, process);
    }

    fn load(&self) -> Load {
        let programs = || self.programs.values();
        let busy =
            programs().filter(|program| matches!(program.state, State::Here { is_busy: true }));
        Load {
            here: busy.clone().count(),
            sent: programs().filter(|program| matches!(program.state, State::Sent(_))).count(),
            trials: busy.filter(|program| program.role == Role::Trial).map(trial_key).collect(),
        }
    }

    /// Returns the place of a held program, unless it has to wait on. `behind` others are waiting after it.
    fn place(&self, program: &Program, load: &Load, behind: usize) -> Option<Place> {
        let is_resting = self.refused.is_some_and(|refused| refused.elapsed() < REST);
        let can_go = matches!(program.state, State::Held(Some(_))) && !is_resting;
        let slots = self.slots.filter(|_| can_go);
        let cores = match (program.role, slots) {
            (Role::Light, _) => return Some(Place::Here),
            (Role::Trial, _) => {
                let key = trial_key(program);
                let alike = load.trials.iter().filter(|other| **other == key).count();
                return (alike < self.cores.max(1)).then_some(Place::Here);
            }
            (_, None) => self.cores.max(1),
            (Role::Work, Some(_)) => self.cores,
            (Role::Sent, Some(_)) => 0,
        };
        // The node queues one step behind each that runs. The last programs wait here instead, for whichever core is free first.
        let window = slots.unwrap_or(0) * if behind >= cores { 2 } else { 1 };
        if load.here < cores {
            Some(Place::Here)
        } else {
            (load.sent < window).then_some(Place::Away)
        }
    }

    /// Moves the compilers with the shortest sources to the front of the queue, for the places that should get such.
    ///
    /// This machine does: it also serves the others, and a short source gains least from being sent. So do half of the others
    /// while the command is at its limit of processes. It then starts its last programs soon, and those may be long, too.
    fn bring_forward(&mut self, load: &Load) {
        let demand = load.here + load.sent + self.waiting.len();
        self.most_demand = self.most_demand.max(demand);
        let is_at_limit = demand >= self.most_demand - self.most_demand / LIMIT_MARGIN;
        let slots = self.slots.filter(|_| is_at_limit).unwrap_or(0);
        let source = |process: &u32| self.programs[process].source_bytes;
        let longest = self.waiting.front().map_or(0, source);
        let sent = self.programs.values().filter(|program| matches!(program.state, State::Sent(_)));
        let sent = Vec::from_iter(sent.map(|program| program.source_bytes));
        let wanted = usize::from(load.here < self.cores) + short_places(slots, &sent, longest);
        let compilers = self.waiting.iter().rev().take_while(|process| source(process) > 0);
        let count = compilers.take(wanted).count();
        self.waiting.rotate_right(count);
    }

    /// Lets those held programs begin for which there is room. Returns the ones that are to be sent.
    pub fn admit(&mut self) -> Vec<Sending> {
        let mut load = self.load();
        self.bring_forward(&load);
        let mut sendings = Vec::new();
        for behind in (0..self.waiting.len()).rev() {
            let Some(process) = self.waiting.pop_front() else { break };
            let Some(mut program) = self.programs.remove(&process) else { continue };
            if matches!(program.role, Role::Trial | Role::Work) && program.kind == Kind::Other {
                program.role = program.role_for(self.reputes.get(&program.key));
            }
            match self.place(&program, &load, behind) {
                Some(Place::Here) => {
                    load.here += usize::from(program.role != Role::Light);
                    if program.role == Role::Trial {
                        load.trials.push(trial_key(&program));
                    }
                    self.begin_here(process, program);
                    continue;
                }
                Some(Place::Away) => {
                    load.sent += 1;
                    sendings.extend(self.send(process, &mut program));
                }
                None => self.waiting.push_back(process),
            }
            self.programs.insert(process, program);
        }
        let cores = self.cores + self.slots.unwrap_or(0);
        self.summary.set_demand(load.here + load.sent + self.waiting.len(), cores);
        sendings
    }

    fn send(&mut self, process: u32, program: &mut Program) -> Option<Sending> {
        let (handle, cancelling) = AbortHandle::new_pair();
        let State::Held(order) = std::mem::replace(&mut program.state, State::Sent(handle)) else {
            return None;
        };
        self.note_drivers(program.starter);
        let is_impatient = self.cores > 0 && program.role != Role::Sent;
        Some(Sending {
            process,
            order: *order?,
            paths: self.paths.clone(),
            is_impatient,
            cancelling,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_compilers_get_the_places_that_are_not_kept_for_long_ones() {
        assert_eq!(short_places(4, &[], 100), 6);
        assert_eq!(short_places(4, &[200, 50, 9, 9, 9, 9, 9], 100), 1);
        assert_eq!(short_places(4, &[200, 49, 9, 9, 9, 9, 9], 100), 0, "a long one has ended");
        assert_eq!(short_places(0, &[], 100), 0);
    }
}
