//! Slurm: the allocation in which this process runs, and workers that are submitted to the queue.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use essaim::net::{AddrPart, is_on_loopback};
use essaim::node::Node;
use essaim::remote::{ARGUMENT, Order};
use essaim_jobs::Diagnostic;
use essaim_os::private;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::args::ClusterArgs;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::{count, exact_duration};

/// Time without work after which a submitted worker gives its allocation back, by default.
const IDLE: Duration = Duration::from_mins(10);
/// Maximum number of bytes that are read from each stream of sbatch.
const TEXT_BYTES: u64 = 16 << 10;
/// Timeout for `squeue` and `scancel`.
const ANSWER: Duration = Duration::from_secs(20);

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
        let job = std::env::var("SLURM_JOB_ID").ok()?;
        let number = |name: &str| std::env::var(name).ok()?.parse().ok().filter(|it| *it > 0);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut allocation = Allocation::of_variables(number, now);
        // Slurm names the end in a variable from version 23.02 on.
        if allocation.left.is_none() {
            match ask(Command::new("squeue").args(["--noheader", "--format=%L", "--jobs", &job]))
                .await
            {
                Ok(text) => allocation.left = text.lines().filter_map(time_left).min(),
                Err(error) => {
                    let message =
                        format!("the end of Slurm's allocation is not known: squeue: {error}");
                    console.warn(&Diagnostic::new(message, "give it with --for TIME"), "no-end");
                }
            }
        }
        Some(allocation)
    }

    /// `number` returns the value of an environment variable, and `now` is the time since 1970.
    fn of_variables(number: impl Fn(&str) -> Option<u64>, now: Duration) -> Allocation {
        let on_node = number("SLURM_CPUS_ON_NODE");
        // `srun` may start several workers on one machine. A batch script has no step.
        let of_task = number("SLURM_STEP_NUM_TASKS").and(number("SLURM_CPUS_PER_TASK"));
        let cores = of_task.or(on_node);
        let of_node = number("SLURM_MEM_PER_NODE").map(|all| match cores.zip(on_node) {
            Some((own, on_node)) => all.saturating_mul(own.min(on_node)) / on_node,
            None => all,
        });
        let of_cores = || Some(number("SLURM_MEM_PER_CPU")?.saturating_mul(cores?));
        Allocation {
            cores: cores.map(|cores| cores.min(1_024) as u16),
            memory_bytes: of_node
                .or_else(of_cores)
                .map(|mebibytes| mebibytes.saturating_mul(1 << 20)),
            left: number("SLURM_JOB_END_TIME")
                .map(|end| Duration::from_secs(end.min(u32::MAX.into())).saturating_sub(now)),
        }
    }
}

/// Parses a time as `squeue` prints it: `[DAYS-][HOURS:]MINUTES:SECONDS`. Other words mean no limit.
fn time_left(text: &str) -> Option<Duration> {
    let parts = text.trim().rsplit([':', '-']).zip([1, 60, 3_600, 86_400]);
    let seconds = parts.map(|(part, unit)| Some(u64::from(part.parse::<u32>().ok()?) * unit));
    seconds.sum::<Option<u64>>().map(Duration::from_secs)
}

/// Runs a command of Slurm, and returns what it prints.
async fn ask(command: &mut Command) -> io::Result<String> {
    let done = timeout(ANSWER, command.stdin(Stdio::null()).kill_on_drop(true).output()).await??;
    if !done.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&done.stderr).trim().to_owned()));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Workers in Slurm's queue. They are one array of jobs.
pub struct Submitted {
    console: Console,
    job: String,
    /// Task that waits for the end of all allocations.
    waiting: JoinHandle<()>,
}

impl Submitted {
    /// Submits `workers` allocations, whose workers connect to `node`. `options` are those of `essaim
    /// join` for them.
    ///
    /// # Errors
    /// Returns an error if their files cannot be written, or if sbatch fails.
    pub async fn new(
        console: Console,
        node: &Node,
        workers: u16,
        args: &ClusterArgs,
        mut options: Vec<String>,
    ) -> Result<Submitted, Fail> {
        let idle = exact_duration(args.idle_exit.unwrap_or(IDLE));
        options.push(format!("--idle-exit={idle}"));
        options.extend(args.lifetime.map(|time| format!("--for={}", exact_duration(time))));
        options.extend(network_options(node));
        let order = Order { key: node.net().swarm().key_text().unwrap_or_default(), options };
        let folder = node.home().slurm_dir();
        let folder = std::path::absolute(&folder).unwrap_or(folder);
        write_files(&folder, &order).map_err(|error| {
            Fail::new(format!("cannot write {}: {error}", folder.display()), "make room there")
        })?;
        let logs =
            format!("--output={}/%A_%a.log", folder.display().to_string().replace('%', "%%"));
        let mut sbatch = std::process::Command::new("sbatch");
        sbatch.args(["--parsable", "--wait", "--no-requeue", "--job-name=essaim", &logs]);
        sbatch.args(&args.sbatch).arg(format!("--array=1-{workers}")).arg(folder.join("worker.sh"));
        essaim_os::process::apart_from_terminal(&mut sbatch);
        let mut sbatch = Command::from(sbatch);
        sbatch
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut sbatch = sbatch.spawn().map_err(|error| {
            Fail::new(
                format!("cannot run sbatch: {error}"),
                "run this on a login node of the cluster",
            )
        })?;
        let job = job_number(&mut sbatch).await.map_err(|said| {
            let hint = "the options behind `--` are those of sbatch, such as `-- -c 8 -t 60`";
            Fail::new(format!("sbatch has named no job: {}", said.trim()), hint)
        })?;
        let message = format!(
            "essaim: submitted {} to Slurm as job {job}; each ends after {idle} without work\n  \
             `essaim run` in this swarm uses them, and with --cpus 0 no core here\n  \
             their logs are in {}\n  press Ctrl-C to cancel them",
            count(workers.into(), "worker"),
            folder.display()
        );
        let fields = json!({ "job": job, "workers": workers, "logs": folder.to_string_lossy() });
        console.report(message, "slurm-submitted", fields.clone());
        let waiting = tokio::spawn(async move {
            let _ = sbatch.wait_with_output().await;
            let message =
                format!("essaim: all workers in Slurm have ended; see {}", folder.display());
            let hint = "none is submitted again: for new ones, start this command again";
            console.report(Diagnostic::new(message, hint), "slurm-ended", fields);
        });
        Ok(Submitted { console, job, waiting })
    }

    /// Cancels the workers that are waiting or running.
    pub async fn cancel(self) {
        self.waiting.abort();
        if self.waiting.await.is_err()
            && let Err(error) = ask(Command::new("scancel").arg(&self.job)).await
        {
            let message = format!("the workers in Slurm are not cancelled: {error}");
            self.console
                .warn(&Diagnostic::new(message, format!("run `scancel {}`", self.job)), "slurm");
        }
    }
}

/// Reads the number of the job that sbatch has submitted. Otherwise returns all that it has printed. The
/// wrapper of a site may print other lines first.
async fn job_number(sbatch: &mut Child) -> Result<String, String> {
    let mut said = String::new();
    if let Some(printed) = sbatch.stdout.as_mut() {
        let mut lines = BufReader::new(printed.take(TEXT_BYTES)).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            // The name of the cluster may follow.
            let number = line.trim().trim_start_matches("Submitted batch job ").split(';').next();
            if let Some(number) = number.filter(|it| it.parse::<u64>().is_ok()) {
                return Ok(number.to_owned());
            }
            said += &format!("{line}\n");
        }
    }
    if let Some(messages) = sbatch.stderr.take() {
        let _ = timeout(ANSWER, messages.take(TEXT_BYTES).read_to_string(&mut said)).await;
    }
    Err(said)
}

/// Returns the options by which a worker finds `node`. A login node is often in several networks.
fn network_options(node: &Node) -> Vec<String> {
    let mut addresses = node.net().addresses();
    addresses.retain(|at| at.iter().any(|part| matches!(part, AddrPart::Tcp(_))));
    let is_open = !addresses.iter().all(is_on_loopback);
    let peers = addresses.iter().filter(|at| is_on_loopback(at) != is_open);
    let listen = (!is_open).then(|| "--listen=/ip4/127.0.0.1/tcp/0".to_owned());
    peers.map(|address| format!("--peer={address}")).chain(listen).collect()
}

/// Replaces the files of an earlier submission by an order, and the batch script that reads it.
fn write_files(folder: &Path, order: &Order) -> io::Result<()> {
    let _ = std::fs::remove_dir_all(folder);
    private::new_folder(folder)?;
    let (command, order_file) = (std::env::current_exe()?, folder.join("order"));
    let words = [command.to_str(), Some(ARGUMENT), order_file.to_str()].into_iter();
    let words = words.collect::<Option<Vec<_>>>().and_then(|words| shlex::try_join(words).ok());
    let worker = words.ok_or_else(|| io::Error::other("a path is not UTF-8"))?;
    let script = format!(
        "#!/bin/sh\nn=${{SLURM_JOB_NUM_NODES:-1}}\n[ \"$n\" = 1 ] && exec {worker}\n\
         unset SLURM_CPUS_PER_TASK\n\
         exec srun --nodes=$n --ntasks=$n --ntasks-per-node=1 --whole --kill-on-bad-exit=0 --wait=0 {worker}\n"
    );
    for (file, text) in [(order_file.clone(), order.line()), (folder.join("worker.sh"), script)] {
        io::Write::write_all(
            &mut private::options().create_new(true).open(file)?,
            text.as_bytes(),
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_has_its_share_of_the_allocation() {
        let of = |variables: &[(&str, u64)]| {
            let number = |name: &str| variables.iter().find(|it| name == format!("SLURM_{}", it.0));
            let all =
                Allocation::of_variables(|it| number(it).map(|it| it.1), Duration::from_secs(40));
            (all.cores, all.memory_bytes.map(|it| it >> 20), all.left.map(|it| it.as_secs()))
        };
        let node = [("CPUS_ON_NODE", 8), ("CPUS_PER_TASK", 2), ("MEM_PER_NODE", 800)];
        assert_eq!(of(&node), (Some(8), Some(800), None));
        assert_eq!(of(&[&node[..], &[("STEP_NUM_TASKS", 4)]].concat()), (Some(2), Some(200), None));
        let per_core = [("CPUS_ON_NODE", 3), ("MEM_PER_CPU", 100), ("JOB_END_TIME", 100)];
        assert_eq!(of(&per_core), (Some(3), Some(300), Some(60)));
    }

    #[test]
    fn times_of_squeue() {
        let seconds = |text| time_left(text).map(|time| time.as_secs());
        assert_eq!(["0:59", " 1:02:03", "2-00:00:01"].map(seconds), [59, 3_723, 172_801].map(Some));
        assert_eq!(["UNLIMITED", "NOT_SET", ""].map(seconds), [None; 3]);
    }
}
