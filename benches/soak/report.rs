//! Results of the soak: a table, and the limits that were broken.

use std::time::{Duration, Instant};

use crate::Interrupted;
use crate::hostile::Deeds;
use crate::job::{AUTHORS, Ended};
use crate::nodes::{DISK_BYTES, Nodes, Sample};

/// Maximum makespan of a job under attack, as a multiple of its makespan without attack. Medians
/// are compared.
const SLOWER: f64 = 1.5;
/// Maximum resident memory of an honest node, in bytes.
pub const MEMORY_BYTES: u64 = 120 << 20;

/// Part of the soak, with or without hostile nodes.
#[derive(Debug)]
pub struct Phase {
    pub jobs: Vec<Ended>,
    /// Number of cores that the honest nodes have used, without their sandbox processes.
    cores: f64,
}

impl Phase {
    /// Runs `work`, and measures the CPU time of the honest nodes meanwhile.
    pub fn measure(
        nodes: &Nodes,
        work: impl FnOnce() -> Result<Vec<Ended>, Interrupted>,
    ) -> Result<Phase, Interrupted> {
        let began = Instant::now();
        let before = nodes.cpu_seconds();
        let jobs = work()?;
        let cores = (nodes.cpu_seconds() - before) / began.elapsed().as_secs_f64();
        Ok(Phase { jobs, cores })
    }

    /// Returns the makespans of an author's jobs in seconds, in ascending order.
    fn makespans(&self, author: &str) -> Vec<f64> {
        let jobs = self.jobs.iter().filter(|job| job.author == author);
        let mut makespans: Vec<f64> = jobs.map(|job| job.makespan.as_secs_f64()).collect();
        makespans.sort_by(f64::total_cmp);
        makespans
    }
}

/// Results of the soak.
#[derive(Debug)]
pub struct Report {
    pub quiet: Phase,
    pub attacked: Phase,
    /// Start of the attack, as the time since the start of the soak.
    pub attack_at: Duration,
    /// Attacks of the hostile nodes, or the reason why these nodes have failed.
    pub deeds: Result<Deeds, String>,
    /// True if no honest node has ended.
    pub are_alive: bool,
    /// Highest resident memory of each honest node, in bytes.
    pub peak_bytes: Vec<u64>,
    pub samples: Vec<Sample>,
}

impl Report {
    /// Prints the results. Returns true if no limit was broken.
    pub fn print(&self) -> bool {
        let mut broken = self.print_jobs();
        broken.extend(self.print_nodes());
        broken.extend(self.print_deeds());
        broken.iter().for_each(|broken| println!("BROKEN: {broken}"));
        broken.is_empty()
    }

    /// Prints the makespans. Returns the broken limits.
    fn print_jobs(&self) -> Vec<String> {
        let mut broken = Vec::new();
        println!(
            "\n{:<24} {:>5} {:>8} {:>10} {:>6} {:>8}",
            "jobs of the", "jobs", "quiet s", "attacked s", "ratio", "worst s"
        );
        for (author, _) in AUTHORS {
            let quiet = self.quiet.makespans(author);
            let attacked = self.attacked.makespans(author);
            let before = median(&quiet);
            let after = median(&attacked);
            let ratio = after / before;
            let worst = attacked.last().copied().unwrap_or(0.0);
            let jobs = quiet.len() + attacked.len();
            println!(
                "{author:<24} {jobs:>5} {before:>8.2} {after:>10.2} {ratio:>6.2} {worst:>8.2}"
            );
            if ratio > SLOWER {
                broken.push(format!("jobs of the {author} take {ratio:.2} times as long"));
            }
        }
        let jobs = || self.quiet.jobs.iter().chain(&self.attacked.jobs);
        let wrong = jobs().filter(|job| job.wrong.is_some()).count();
        println!("right: {} of {} jobs", jobs().count() - wrong, jobs().count());
        if wrong > 0 {
            broken.push(format!("{wrong} jobs went wrong, as reported above"));
        }
        broken
    }

    /// Prints the CPU time, memory and disk space of the honest nodes. Returns the broken limits.
    fn print_nodes(&self) -> Vec<String> {
        let mut broken = Vec::new();
        let most = |of: fn(&Sample) -> &Vec<u64>| {
            self.samples.iter().flat_map(of).max().copied().unwrap_or(0)
        };
        let resident = most(|sample| &sample.resident);
        let proportional = most(|sample| &sample.proportional);
        let peak = self.peak_bytes.iter().max().copied().unwrap_or(0);
        let disk = most(|sample| &sample.disk);
        println!(
            "\nmemory of a node, without its sandbox processes: at most {:.1} MiB at any time, \
             {:.1} MiB when measured ({:.1} MiB if shared memory is divided)",
            mib(peak),
            mib(resident),
            mib(proportional)
        );
        println!("disk space of a node: at most {:.1} of {:.0} MiB", mib(disk), mib(DISK_BYTES));
        println!(
            "processor: the honest nodes use {:.2} cores without attack and {:.2} under attack, \
             without their sandbox processes",
            self.quiet.cores, self.attacked.cores
        );
        if !self.are_alive {
            broken.push("an honest node has ended".to_owned());
        }
        if peak > MEMORY_BYTES {
            broken.push(format!("a node has used {:.1} MiB of memory", mib(peak)));
        }
        if disk > DISK_BYTES {
            broken.push(format!("a node has used {:.1} MiB of disk space", mib(disk)));
        }
        broken
    }

    /// Prints the attacks of the hostile nodes. An attack that has not taken place proves nothing,
    /// so it counts as a broken limit.
    fn print_deeds(&self) -> Vec<String> {
        let deeds = match &self.deeds {
            Ok(deeds) => deeds,
            Err(reason) => return vec![format!("the hostile nodes have failed: {reason}")],
        };
        println!("\nthe hostile nodes have used {:.2} cores, and done:", deeds.cores);
        for (name, count) in &deeds.counts {
            println!("{count:>10} {name}");
        }
        let idle = deeds.counts.iter().filter(|(_, count)| *count == 0);
        idle.map(|(name, _)| format!("no attack with {name} has taken place")).collect()
    }
}

/// Returns the median of sorted values.
fn median(values: &[f64]) -> f64 {
    let middle = values.len() / 2;
    if values.len() % 2 == 1 {
        return values[middle];
    }
    f64::midpoint(values[middle - 1], values[middle])
}

/// Converts bytes to MiB.
pub fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
