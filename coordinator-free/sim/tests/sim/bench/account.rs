//! Breakdown of the machines' time in a simulated job, into useful work and kinds of loss. Every
//! second of every machine, until the author has all results, belongs to one entry. Seconds are
//! those of a machine of slowness 1, so that the entries add up to the makespan.

use std::collections::BTreeSet;
use std::time::Duration;

use essaim_jobs::ChunkIndex;

use super::setting::Setting;
use essaim_sim::diary::{Diary, End, SimulatedRun};

/// Names of the kinds of lost time, in the order in which they are shown.
pub const ENTRIES: [&str; 6] = ["start", "hunger", "tail", "return", "twice", "lost"];
/// Descriptions of the kinds of lost time.
pub const MEANING: [&str; 6] = [
    "idle before a machine's first chunk begins",
    "idle while some chunk has not begun on any machine",
    "idle after the last chunk has begun",
    "idle after the last result exists, until the author has it",
    "runs whose result did not count",
    "runs on machines that crashed before their result was safe",
];

/// Machine time spent on useful work and on each kind of loss, in seconds.
#[derive(Clone, Debug, Default)]
pub struct Account {
    pub useful: f64,
    pub entries: [f64; 6],
}

impl Account {
    /// Computes the breakdown of the machines' time from the log of a simulation. Machine `m` is
    /// node `m + 1`; node 0 is the author's and runs no chunk.
    pub fn of(
        setting: &Setting,
        chunks: u32,
        copies: u8,
        diary: &Diary,
        makespan: Duration,
    ) -> Account {
        let useful = useful(chunks, copies, diary);
        let begun = last_begin(chunks, diary);
        let through =
            useful.iter().map(|number| diary.runs[*number].ended).max().unwrap_or_default();
        let mut by_node: Vec<Vec<(usize, &SimulatedRun)>> =
            vec![Vec::new(); setting.machines.len() + 1];
        diary
            .runs
            .iter()
            .enumerate()
            .for_each(|(number, run)| by_node[run.node].push((number, run)));
        let mut account = Account::default();
        for (machine, mut runs) in setting.machines.iter().zip(by_node.into_iter().skip(1)) {
            let until = machine.until.min(makespan.as_secs_f64());
            let mut at = machine.from;
            runs.sort_by_key(|(_, run)| run.began);
            let mut first = true;
            for (number, run) in runs {
                let began = run.began.as_secs_f64().min(until);
                let ended = run.ended.as_secs_f64().min(until);
                account.idle(first, (at, began), (begun, through), machine.slowness);
                let seconds = (ended - began) / machine.slowness;
                match run.end {
                    _ if useful.contains(&number) => account.useful += seconds,
                    End::Crashed => account.entries[5] += seconds,
                    // The machine crashed before the author had the result.
                    End::Finished
                        if machine.until.is_finite() && machine.until < makespan.as_secs_f64() =>
                    {
                        account.entries[5] += seconds;
                    }
                    End::Finished | End::Stopped => account.entries[4] += seconds,
                }
                at = ended;
                first = false;
            }
            account.idle(first, (at, until), (begun, through), machine.slowness);
        }
        account
    }

    /// Adds a machine's idle time, divided among the phases of the job.
    fn idle(
        &mut self,
        first: bool,
        (from, to): (f64, f64),
        (begun, through): (Duration, Duration),
        slowness: f64,
    ) {
        let cuts = [0.0, begun.as_secs_f64(), through.as_secs_f64(), f64::INFINITY];
        for phase in 0..3 {
            let seconds = (to.min(cuts[phase + 1]) - from.max(cuts[phase])).max(0.0) / slowness;
            let entry = if first && phase == 0 { 0 } else { phase + 1 };
            self.entries[entry] += seconds;
        }
    }

    pub fn total(&self) -> f64 {
        self.useful + self.entries.iter().sum::<f64>()
    }

    /// Checks that the entries add up to the time that all machines had.
    pub fn check(&self, setting: &Setting, copies: u8, makespan: Duration) -> Result<(), String> {
        let there = setting.power_until(makespan.as_secs_f64());
        let needed = setting.work() * f64::from(copies);
        let off = |a: f64, b: f64| (a - b).abs() > 1e-6 * b;
        if off(self.total(), there) {
            return Err(format!("{:.6} s in the account, {there:.6} s were there", self.total()));
        }
        if off(self.useful, needed) {
            return Err(format!("{:.6} s of useful work, {needed:.6} s were needed", self.useful));
        }
        Ok(())
    }
}

/// Returns the runs of chunks that were useful work. For each chunk, they are the run whose output
/// was accepted, and the first run of each further copy on another node.
fn useful(chunks: u32, copies: u8, diary: &Diary) -> BTreeSet<usize> {
    let mut of_chunk: Vec<Vec<usize>> = vec![Vec::new(); chunks as usize];
    for (number, run) in diary.runs.iter().enumerate().filter(|(_, run)| run.end == End::Finished) {
        of_chunk[run.chunk.index()].push(number);
    }
    let mut useful = BTreeSet::new();
    for (chunk, mut numbers) in of_chunk.into_iter().enumerate() {
        let taken = diary.sealed.get(&ChunkIndex(chunk as u32));
        numbers.sort_by_key(|number| {
            (Some(&diary.runs[*number].node) != taken, diary.runs[*number].ended)
        });
        let mut nodes = BTreeSet::new();
        for number in numbers {
            if nodes.len() < usize::from(copies) && nodes.insert(diary.runs[number].node) {
                useful.insert(number);
            }
        }
    }
    useful
}

/// Returns the time at which every chunk had begun at least once.
fn last_begin(chunks: u32, diary: &Diary) -> Duration {
    let mut first = vec![Duration::MAX; chunks as usize];
    for run in &diary.runs {
        let first = &mut first[run.chunk.index()];
        *first = run.began.min(*first);
    }
    first.into_iter().filter(|began| *began < Duration::MAX).max().unwrap_or_default()
}
