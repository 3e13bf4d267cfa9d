//! Ideal schedulers for comparison, without latency or overhead, which notice every crash at once.
//! They lose time only to the granularity of chunks and to the crashes themselves.
//!
//! *omniscient* knows the cost of every chunk and the speed of every machine. A free machine takes
//! the longest chunk that it can finish by the earliest possible end of the whole job (longest
//! processing time first, Graham 1969; on machines of unequal speed with earliest completion time
//! as the limit, Gonzalez, Ibarra and Sahni 1977).
//!
//! *dispatcher* knows no costs: a free machine takes the next chunk of the queue. No scheduler that
//! does not know the costs, and runs no chunk twice, is better on average.

use std::cmp::Ordering;
use std::collections::{BTreeSet, BinaryHeap};

use super::setting::Setting;

/// Result of an ideal scheduler for one simulated job.
#[derive(Clone, Copy, Debug)]
pub struct Result {
    /// Total duration of the job (makespan), in seconds.
    pub makespan: f64,
    /// Amount of unnecessary work, in seconds on a machine of normal speed.
    pub wasted: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    Costs,
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum What {
    /// The machine finishes its chunk.
    Ends,
    Dies,
    Joins,
}

/// Simulated event, ordered by time so that the earliest one is the greatest.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Event {
    at: f64,
    machine: usize,
    what: What,
}

impl Eq for Event {}
impl Ord for Event {
    fn cmp(&self, other: &Event) -> Ordering {
        let rank = |event: &Event| match event.what {
            What::Ends => 0,
            What::Dies => 1,
            What::Joins => 2,
        };
        other
            .at
            .total_cmp(&self.at)
            .then(rank(other).cmp(&rank(self)))
            .then(other.machine.cmp(&self.machine))
    }
}
impl PartialOrd for Event {
    fn partial_cmp(&self, other: &Event) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Chunk that a machine runs, with its start time; `None` if the machine is idle.
type Running = Option<(u32, f64)>;

struct State<'a> {
    setting: &'a Setting,
    /// Chunks that have not begun, ordered by cost or by number. The bits of a cost sort as the
    /// cost does.
    left: BTreeSet<(u64, u32)>,
    left_work: f64,
    running: Vec<Running>,
    /// Machines that take part in the job at present.
    alive: BTreeSet<usize>,
    /// Idle machines, the fastest first.
    idle: BTreeSet<(u64, usize)>,
    power: f64,
    events: BinaryHeap<Event>,
    knowledge: Knowledge,
}

/// Simulates an ideal scheduler until the job is done.
pub fn run(setting: &Setting, knowledge: Knowledge) -> Result {
    let mut state = State {
        setting,
        left: BTreeSet::new(),
        left_work: setting.work(),
        running: vec![None; setting.machines.len()],
        alive: BTreeSet::new(),
        idle: BTreeSet::new(),
        power: 0.0,
        events: BinaryHeap::new(),
        knowledge,
    };
    (0..setting.costs.len() as u32).for_each(|chunk| {
        let key = state.key(chunk);
        state.left.insert(key);
    });
    for (machine, life) in setting.machines.iter().enumerate() {
        state.events.push(Event { at: life.from, machine, what: What::Joins });
        if life.until.is_finite() {
            state.events.push(Event { at: life.until, machine, what: What::Dies });
        }
    }
    let mut done = 0;
    let mut wasted = 0.0;
    while let Some(Event { at, machine, what }) = state.events.pop() {
        let slowness = setting.machines[machine].slowness;
        match what {
            What::Joins => {
                state.alive.insert(machine);
                state.power += 1.0 / slowness;
                state.idle.insert((slowness.to_bits(), machine));
            }
            What::Dies => {
                state.alive.remove(&machine);
                state.power -= 1.0 / slowness;
                state.idle.remove(&(slowness.to_bits(), machine));
                if let Some((chunk, since)) = state.running[machine].take() {
                    wasted += (at - since) / slowness;
                    state.left.insert(state.key(chunk));
                    state.left_work += setting.costs[chunk as usize];
                }
            }
            What::Ends => {
                // Otherwise the machine has crashed in the meantime.
                if state.running[machine].take().is_some() {
                    done += 1;
                    state.idle.insert((slowness.to_bits(), machine));
                }
            }
        }
        if done == setting.costs.len() {
            return Result { makespan: at, wasted };
        }
        state.assign(at);
    }
    unreachable!("every machine stays until the job is done, or is replaced");
}

impl State<'_> {
    fn key(&self, chunk: u32) -> (u64, u32) {
        match self.knowledge {
            Knowledge::Costs => (self.setting.costs[chunk as usize].to_bits(), chunk),
            Knowledge::Nothing => (0, chunk),
        }
    }

    /// Assigns chunks to idle machines, the fastest first.
    fn assign(&mut self, now: f64) {
        while let Some((bits, machine)) = self.idle.first().copied() {
            let Some(key) = self.pick(now, f64::from_bits(bits)) else { return };
            self.left.remove(&key);
            self.idle.remove(&(bits, machine));
            let cost = self.setting.costs[key.1 as usize];
            self.left_work -= cost;
            self.running[machine] = Some((key.1, now));
            let at = now + cost * f64::from_bits(bits);
            if at <= self.setting.machines[machine].until {
                self.events.push(Event { at, machine, what: What::Ends });
            }
        }
    }

    fn pick(&self, now: f64, slowness: f64) -> Option<(u64, u32)> {
        if self.knowledge == Knowledge::Nothing {
            return self.left.first().copied();
        }
        let longest = self.left.last()?;
        // Work that has not begun is never late: in that case any machine may take the longest
        // chunk.
        let unstarted = self.left_work / self.power;
        if f64::from_bits(longest.0) * slowness <= unstarted {
            return Some(*longest);
        }
        let limit = self.end(now, f64::from_bits(longest.0)) - now;
        // A small tolerance, because the machine that determines the limit must meet it.
        let most = limit / slowness * (1.0 + 1e-9);
        self.left.range(..=(most.to_bits(), u32::MAX)).next_back().copied()
    }

    /// Returns the earliest possible end of the job. All machines share the remaining work, but the
    /// job does not end before the longest chunk can end.
    fn end(&self, now: f64, longest: f64) -> f64 {
        let mut running = 0.0;
        let mut first = f64::INFINITY;
        for machine in &self.alive {
            let slowness = self.setting.machines[*machine].slowness;
            let busy = self.running[*machine].map_or(0.0, |(chunk, since)| {
                (self.setting.costs[chunk as usize] - (now - since) / slowness).max(0.0)
            });
            running += busy;
            first = f64::min(first, now + (busy + longest) * slowness);
        }
        f64::max(now + (self.left_work + running) / self.power, first)
    }
}
