//! Share of this process in an allocation of Slurm.

use std::io;
use std::iter::repeat_n;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use essaim_jobs::Diagnostic;

use super::commands::ask;
use crate::console::Console;

/// Resources that Slurm has given to this process on this machine.
#[derive(Debug, Default, PartialEq)]
pub struct Allocation {
    pub cores: Option<u16>,
    pub memory_bytes: Option<u64>,
    /// Time until the allocation ends.
    pub left: Option<Duration>,
}

impl Allocation {
    /// Returns the allocation in which this process runs, if there is one.
    pub async fn of_this_process(console: Console) -> Option<Allocation> {
        let text = |name: &str| std::env::var(format!("SLURM_{name}")).ok();
        let job = text("JOB_ID")?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut allocation = Allocation::of_variables(text, now);
        // Slurm names the end in a variable from version 23.02 on.
        if allocation.left.is_none() {
            allocation.left = ask_time_left(&job).await.unwrap_or_else(|error| {
                let message =
                    format!("the end of Slurm's allocation is not known: squeue: {error}");
                console.warn(&Diagnostic::new(message, "give it with --for TIME"), "no-end");
                None
            });
        }
        Some(allocation)
    }

    /// Divides the CPUs of the step evenly among its tasks on this machine, and the memory by CPUs.
    /// `text` returns the variable with a name behind `SLURM_`, and `now` is the time since 1970.
    ///
    /// A job inherits the variables of the job in which it was submitted. So the share follows from
    /// those that Slurm sets again for each task and each batch script; others can only lower it.
    fn of_variables(text: impl Fn(&str) -> Option<String>, now: Duration) -> Allocation {
        let number = |name: &str| text(name)?.parse::<u64>().ok().filter(|number| *number > 0);
        let node = text("NODEID").and_then(|id| id.parse().ok()).unwrap_or(0);
        let of_node = |name: &str| count_of_node(&text(name)?, node);
        // Some sites remove the list of this machine's tasks, because it disturbs other programs.
        let listed = text("GTIDS").map(|tasks| tasks.split(',').count() as u64);
        let tasks = listed.or_else(|| of_node("STEP_TASKS_PER_NODE")).unwrap_or(1).max(1);
        let of_step = number("CPUS_ON_NODE");
        let asked = if tasks > 1 {
            number("CPUS_PER_TASK").map(|cpus| cpus.saturating_mul(tasks))
        } else {
            None
        };
        let used = of_step.map(|all| all.min(asked.unwrap_or(all)));
        let of_job = of_node("JOB_CPUS_PER_NODE").max(of_step);
        let by_node = number("MEM_PER_NODE").map(|all| match used.zip(of_job) {
            Some((used, of_job)) => all.saturating_mul(used) / of_job,
            None => all,
        });
        let by_cpu = number("MEM_PER_CPU").zip(used).map(|(each, used)| each.saturating_mul(used));
        let mebibytes = by_node.into_iter().chain(by_cpu).min();
        Allocation {
            cores: used.map(|used| (used / tasks).clamp(1, 1_024) as u16),
            memory_bytes: mebibytes.map(|all| all.saturating_mul(1 << 20) / tasks),
            left: number("JOB_END_TIME")
                .map(|end| Duration::from_secs(end.min(u32::MAX.into())).saturating_sub(now)),
        }
    }
}

/// Returns the number for the node with the index `node` in a list such as `72(x2),36`.
fn count_of_node(list: &str, node: u16) -> Option<u64> {
    let counts = list.split(',').map_while(|part| {
        let (count, times) = part.trim_end_matches(')').split_once("(x").unwrap_or((part, "1"));
        Some(repeat_n(count.parse().ok()?, times.parse().ok()?))
    });
    counts.flatten().nth(node.into())
}

/// Asks for the time until the end of a job. Returns `None` if the job has no limit.
async fn ask_time_left(job: &str) -> io::Result<Option<Duration>> {
    // One task of an array has the number of the whole array, for which squeue lists all.
    let listed = ask("squeue", &["--noheader", "--format=%A %L", "--jobs", job]).await?;
    let own = listed.lines().find_map(|line| line.trim().strip_prefix(job)?.strip_prefix(' '));
    own.map(time_left).ok_or_else(|| io::Error::other(format!("it does not list job {job}")))
}

/// Parses a time as `squeue` prints it: `[DAYS-][HOURS:]MINUTES:SECONDS`. Other words mean no limit.
fn time_left(text: &str) -> Option<Duration> {
    let parts = text.trim().rsplit([':', '-']).zip([1, 60, 3_600, 86_400]);
    let seconds = parts.map(|(part, unit)| Some(u64::from(part.parse::<u32>().ok()?) * unit));
    seconds.sum::<Option<u64>>().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(variables: &str) -> Allocation {
        let text = |name: &str| {
            let mut all = variables.split(' ').filter_map(|it| it.split_once('='));
            all.find(|it| it.0 == name).map(|it| it.1.to_owned())
        };
        Allocation::of_variables(text, Duration::from_secs(40))
    }

    #[test]
    fn a_worker_has_its_share_of_the_allocation() {
        for (variables, cores, mebibytes) in [
            // A batch script, also one that was submitted inside of a step.
            ("CPUS_ON_NODE=8 GTIDS=0 CPUS_PER_TASK=2 MEM_PER_NODE=800", 8, 800),
            ("CPUS_ON_NODE=8 GTIDS=0 CPUS_PER_TASK=1 STEP_TASKS_PER_NODE=4 MEM_PER_CPU=9", 8, 72),
            ("CPUS_ON_NODE=4 GTIDS=0 MEM_PER_NODE=9000 MEM_PER_CPU=100", 4, 400),
            ("CPUS_ON_NODE=4 GTIDS=0 MEM_PER_NODE=300 MEM_PER_CPU=9000", 4, 300),
            // Tasks of one step: without -c, with it, and more tasks than CPUs.
            ("CPUS_ON_NODE=8 GTIDS=0,1,2,3 MEM_PER_NODE=800", 2, 200),
            ("CPUS_ON_NODE=8 GTIDS=0,1 CPUS_PER_TASK=2 MEM_PER_NODE=800", 2, 200),
            ("CPUS_ON_NODE=2 GTIDS=0,1,2,3 MEM_PER_CPU=100", 1, 50),
            ("CPUS_ON_NODE=6 NODEID=2 STEP_TASKS_PER_NODE=3(x2),2 MEM_PER_CPU=100", 3, 300),
            // A step with a part of the job's CPUs, and one with all on the smaller machine.
            ("CPUS_ON_NODE=2 GTIDS=0 JOB_CPUS_PER_NODE=8 MEM_PER_NODE=800", 2, 200),
            ("CPUS_ON_NODE=4 GTIDS=1 NODEID=1 JOB_CPUS_PER_NODE=8,4 MEM_PER_NODE=800", 4, 800),
        ] {
            let share =
                Allocation { cores: Some(cores), memory_bytes: Some(mebibytes << 20), left: None };
            assert_eq!(of(variables), share, "{variables}");
        }
        let whole_machine = of("MEM_PER_NODE=0 STEP_TASKS_PER_NODE=0 JOB_END_TIME=100");
        let left = Some(Duration::from_secs(60));
        assert_eq!(whole_machine, Allocation { left, ..Allocation::default() });
    }

    #[test]
    fn times_of_squeue() {
        let seconds = |text| time_left(text).map(|time| time.as_secs());
        assert_eq!(["0:59", " 1:02:03", "2-00:00:01"].map(seconds), [59, 3_723, 172_801].map(Some));
        assert_eq!(["UNLIMITED", "NOT_SET", ""].map(seconds), [None; 3]);
    }
}
