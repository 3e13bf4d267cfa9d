//! Running totals of one job: which machine has finished which chunks, and when. Their size does
//! not depend on the number of chunks, and each chunk is counted once.

use std::time::{Duration, Instant};

use essaim_jobs::NodeId;
use essaim_node::{JobSnapshot, MemberSnapshot};
use essaim_store::{Outputs, SealedChunk};
use serde::Serialize;
use utoipa::ToSchema;

use crate::rate::Rate;

/// Maximum number of ranges in the map of a job's chunks.
pub const CELLS: u32 = 2_048;
/// Maximum number of machines that are listed for a job.
const WORKERS: usize = 64;
/// Maximum number of samples in the history of a job.
const SAMPLES: usize = 240;

/// State of a job at one moment.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Sample {
    /// Time since the node has started to work on the job, in seconds.
    pub seconds: f64,
    /// Number of chunks with a final result.
    sealed: u32,
    /// Number of machines that lend cores to the job.
    machines: u32,
    /// Number of cores that they lend.
    cores: u32,
    /// Number of finished chunks for each of the job's `peers`. Later peers may be missing.
    by: Vec<u32>,
}

/// Finished chunks in one range of the map.
#[derive(Clone, Copy, Debug, Default)]
pub struct Range {
    /// Number of chunks with a final result, including the failed ones.
    pub sealed: u32,
    /// Number of chunks that have failed for good.
    pub given_up: u32,
    /// Index of the machine that has run most of the chunks, if one has run more than half.
    /// Otherwise it is any of them (Boyer and Moore's majority vote).
    pub worker: Option<usize>,
    /// Lead of `worker` in the vote.
    lead: u32,
}

/// Finished work of one machine.
#[derive(Clone, Debug)]
pub struct Worker {
    /// Identifier of the node, or of the browser's tab.
    pub node: NodeId,
    /// Name of a tab; `None` for a node.
    pub tab: Option<String>,
    /// Number of chunks with a final result.
    pub sealed: u32,
    /// Processor time of these chunks, in microseconds.
    pub cpu_micros: u64,
}

/// Running totals of one job.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of chunks per range.
    pub width: u32,
    pub ranges: Vec<Range>,
    /// Machines in the order of their first appearance, at most [`WORKERS`].
    pub workers: Vec<Worker>,
    /// Number of chunks counted so far.
    pub sealed: u32,
    /// Number of these chunks that have failed for good.
    pub given_up: u32,
    /// Processor time of these chunks, in microseconds.
    pub cpu_micros: u64,
    pub samples: Vec<Sample>,
    /// Minimum time between two samples, in seconds.
    step: f64,
    /// Time of the first observation, and the age of the job then.
    began: Option<(Instant, Duration)>,
    /// Time from the start of the job to the latest observation, in seconds.
    pub seconds: f64,
    pub rate: Rate,
}

impl Tally {
    /// Creates the empty totals of a job with `chunks` chunks.
    pub fn new(chunks: u32) -> Tally {
        let width = chunks.div_ceil(CELLS).max(1);
        let ranges = vec![Range::default(); chunks.div_ceil(width) as usize];
        Tally { width, ranges, step: 0.25, ..Tally::default() }
    }

    /// Counts the chunks that have become final since the last call with the same outputs.
    pub fn count(&mut self, outputs: &Outputs) {
        let counted = self.sealed as usize;
        let add = |sealed: SealedChunk<'_>| self.add(sealed, outputs.runs().tab(sealed.chunk));
        outputs.for_each_after(counted, add);
    }

    fn add(&mut self, sealed: SealedChunk<'_>, tab: Option<(NodeId, String)>) {
        let SealedChunk { chunk, worker, failed, cpu_micros } = sealed;
        let (tab, name) = tab.unzip();
        let worker =
            if failed { None } else { tab.as_ref().or(worker).and_then(|node| self.index(node)) };
        let range = &mut self.ranges[(chunk / self.width) as usize];
        range.sealed += 1;
        range.given_up += u32::from(failed);
        self.sealed += 1;
        self.given_up += u32::from(failed);
        self.cpu_micros += u64::from(cpu_micros);
        let Some(at) = worker else { return };
        self.workers[at].tab = name;
        self.workers[at].sealed += 1;
        self.workers[at].cpu_micros += u64::from(cpu_micros);
        if range.lead == 0 {
            range.worker = worker;
        }
        range.lead = if range.worker == worker { range.lead + 1 } else { range.lead - 1 };
    }

    /// Returns the index of a machine in `workers`. Adds the machine if there is room.
    pub fn index(&mut self, node: &NodeId) -> Option<usize> {
        let known = self.workers.iter().position(|worker| worker.node == *node);
        known.or_else(|| {
            let at = Some(self.workers.len()).filter(|at| *at < WORKERS)?;
            self.workers.push(Worker { node: *node, tab: None, sealed: 0, cpu_micros: 0 });
            Some(at)
        })
    }

    /// Adds the present state to the history. `snapshot` is `None` for the last state of a job.
    pub fn observe(&mut self, now: Instant, snapshot: Option<&JobSnapshot>) {
        let age = Duration::from_secs(snapshot.map_or(0, |job| job.activity.seconds));
        let (began, age) = *self.began.get_or_insert((now, age));
        let seconds = (age + (now - began)).as_secs_f64();
        let mut machines = 0;
        let mut cores = 0;
        for member in snapshot.into_iter().flat_map(working) {
            machines += 1;
            cores += u32::from(member.cores);
            NodeId::parse(&member.peer).map(|node| self.index(&node));
        }
        self.seconds = seconds;
        self.rate.observe(now - began, self.sealed.into());
        if snapshot.is_some()
            && self.samples.last().is_some_and(|last| seconds < last.seconds + self.step)
        {
            return;
        }
        if self.samples.len() == SAMPLES {
            self.samples = std::mem::take(&mut self.samples).into_iter().step_by(2).collect();
            self.step = 2.0 * seconds / SAMPLES as f64;
        }
        let by = self.workers.iter().map(|worker| worker.sealed).collect();
        self.samples.push(Sample { seconds, sealed: self.sealed, machines, cores, by });
    }
}

/// Returns the members of a job that respond and lend cores.
pub fn working(job: &JobSnapshot) -> impl Iterator<Item = &MemberSnapshot> {
    job.activity.members.iter().filter(|member| member.alive && member.cores > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(tally: &mut Tally, chunk: u32, worker: u8, failed: bool) {
        let worker = Some(&NodeId([worker; 32]));
        tally.add(SealedChunk { chunk, worker, failed, cpu_micros: 10 }, None);
    }

    #[test]
    fn each_of_a_million_chunks_counts_once_whatever_the_number_of_machines() {
        let mut tally = Tally::new(1_000_000);
        for chunk in 0..1_000_000 {
            let worker = if chunk % 3 == 0 { (chunk % 200) as u8 } else { 7 };
            add(&mut tally, chunk, worker, chunk % 1_000 == 0);
        }
        assert!(tally.ranges.len() <= CELLS as usize && tally.workers.len() == WORKERS);
        let sum = |of: fn(&Range) -> u32| tally.ranges.iter().map(of).sum::<u32>();
        assert_eq!((sum(|range| range.sealed), sum(|range| range.given_up)), (1_000_000, 1_000));
        assert!(
            tally.ranges.iter().all(|range| tally.workers[range.worker.unwrap()].node.0[0] == 7)
        );
    }

    #[test]
    fn a_day_of_slow_chunks_has_a_short_history_and_always_a_rate() {
        let mut tally = Tally::new(2_000);
        let began = Instant::now();
        for second in 0..86_400 {
            if second % 60 == 59 {
                add(&mut tally, second / 60, 1, false);
            }
            tally
                .observe(began + Duration::from_secs(second.into()), Some(&JobSnapshot::default()));
            assert!(second < 60 || tally.rate.per_second().is_some(), "after {second} s");
        }
        assert!((SAMPLES / 2..=SAMPLES).contains(&tally.samples.len()));
        let gaps = tally.samples.windows(2).map(|pair| pair[1].seconds - pair[0].seconds);
        assert!(gaps.fold(0.0, f64::max) < 86_400.0 / 50.0);
    }
}
