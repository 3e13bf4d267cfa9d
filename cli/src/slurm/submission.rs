//! Workers that are submitted to Slurm's queue.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use essaim_jobs::Diagnostic;
use essaim_net::{AddrPart, is_on_loopback};
use essaim_node::Node;
use essaim_os::private;
use essaim_service::remote::{ARGUMENT, Order};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::commands::{self, ANSWER, ask};
use crate::args::ClusterArgs;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::{count, exact_duration};
use crate::node::unwritable;

/// Time without work after which a submitted worker gives its allocation back, by default.
const IDLE: Duration = Duration::from_mins(10);
/// Maximum number of bytes that are read from each stream of sbatch.
const TEXT_BYTES: u64 = 16 << 10;

/// Job in Slurm. Each cluster numbers its own jobs.
#[derive(Debug, PartialEq)]
struct Job {
    number: u64,
    /// Name of the cluster, if sbatch has chosen one.
    cluster: Option<String>,
}

impl Job {
    /// Parses a line of sbatch. The wrapper of a site may have dropped the option `--parsable`.
    fn parse(line: &str) -> Option<Job> {
        let line = line.trim().trim_start_matches("Submitted batch job ");
        let parts = line.split_once(';').or_else(|| line.split_once(" on cluster "));
        let (number, cluster) = parts.unwrap_or((line, ""));
        let cluster = (!cluster.is_empty()).then(|| cluster.to_owned());
        Some(Job { number: number.parse().ok()?, cluster })
    }

    /// Returns the words that name the job to `scancel`.
    fn words(&self) -> Vec<String> {
        let cluster = self.cluster.iter().map(|name| format!("--clusters={name}"));
        cluster.chain([self.number.to_string()]).collect()
    }
}

/// Workers in Slurm's queue. They are one array of jobs.
pub struct Submitted {
    console: Console,
    job: Job,
    /// Task that waits for sbatch. It returns true if all allocations have ended.
    waiting: JoinHandle<bool>,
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
        let order = Order {
            key: node.net().swarm().key_text().unwrap_or_default(),
            options,
            host: None,
            author: Some(node.user()),
        };
        let folder = node.home().slurm_dir();
        let folder = std::path::absolute(&folder).unwrap_or(folder);
        write_files(&folder, &order).map_err(|error| unwritable(&folder, &error))?;
        if node.home().refused().is_some() {
            let message =
                format!("the other machines of the cluster will not find {}", folder.display());
            let hint = "name a folder that they see, too, with --home DIR";
            console.warn(&Diagnostic::new(message, hint), "slurm");
        }
        let logs =
            format!("--output={}/%A_%a.log", folder.display().to_string().replace('%', "%%"));
        let mut sbatch = commands::sbatch();
        sbatch.args(["--parsable", "--wait", "--no-requeue", "--job-name=essaim", &logs]);
        sbatch
            .args(passed(console, &args.sbatch))
            .arg(format!("--array=1-{workers}"))
            .arg(folder.join("worker.sh"));
        essaim_os::process::apart_from_terminal(&mut sbatch);
        let mut sbatch = Command::from(sbatch);
        sbatch.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut sbatch = sbatch.spawn().map_err(|error| {
            Fail::new(
                format!("cannot run sbatch: {error}"),
                "run this on a login node of the cluster",
            )
        })?;
        let job = read_job(&mut sbatch).await.map_err(|said| {
            let hint = "the options behind `--` are those of sbatch, such as `-- -c 8 -t 60`";
            Fail::new(format!("sbatch has named no job: {}", said.trim()), hint)
        })?;
        let Job { number, cluster } = &job;
        let place = cluster.as_ref().map(|name| format!(" on cluster {name}")).unwrap_or_default();
        let message = format!(
            "essaim: submitted {} to Slurm as job {number}{place}; each ends after {idle} without work\n  \
             `essaim run` in this swarm uses them, and with --cpus 0 no core here\n  \
             their logs are in {}\n  press Ctrl-C to cancel them",
            count(workers.into(), "allocation"),
            folder.display()
        );
        let fields = json!({
            "job": number.to_string(),
            "cluster": cluster,
            "workers": workers,
            "logs": folder.to_string_lossy(),
        });
        console.report(message, "slurm-submitted", fields.clone());
        let waiting = tokio::spawn(async move {
            // Login nodes kill processes that have run for long, which ends no worker.
            if !sbatch.wait_with_output().await.is_ok_and(|done| done.status.code().is_some()) {
                return false;
            }
            let message =
                format!("essaim: all allocations in Slurm have ended; see {}", folder.display());
            let hint = "none is submitted again: for new ones, start this command again";
            console.report(Diagnostic::new(message, hint), "slurm-ended", fields);
            true
        });
        Ok(Submitted { console, job, waiting })
    }

    /// Cancels the workers that are waiting or running.
    pub async fn cancel(self) {
        self.waiting.abort();
        let words = self.job.words();
        if !self.waiting.await.unwrap_or(false)
            && let Err(error) = ask("scancel", &words).await
        {
            let message = format!("the allocations in Slurm are not cancelled: {error}");
            let hint = format!("run `scancel {}`", words.join(" "));
            self.console.warn(&Diagnostic::new(message, hint), "slurm");
        }
    }
}

/// Returns the user's options for sbatch, except those with which it would not name its job. Warns of
/// an array, which essaim's own replaces.
fn passed(console: Console, words: &[OsString]) -> impl Iterator<Item = &OsString> {
    let begins = |start: &str| words.iter().any(|word| word.to_string_lossy().starts_with(start));
    if begins("-a") || begins("--array") {
        let hint = "leave it out: --slurm N submits an array of N jobs";
        console.warn(&Diagnostic::new("sbatch's option --array has no effect here", hint), "slurm");
    }
    words.iter().filter(|word| *word != "-Q" && *word != "--quiet")
}

/// Reads the job that sbatch has submitted. Otherwise returns all that it has printed. The wrapper of a
/// site may print other lines first.
async fn read_job(sbatch: &mut Child) -> Result<Job, String> {
    let mut said = String::new();
    if let Some(printed) = sbatch.stdout.as_mut() {
        let mut lines = BufReader::new(printed.take(TEXT_BYTES)).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if let Some(job) = Job::parse(&line) {
                return Ok(job);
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
    let command = std::env::current_exe()?;
    let order_file = folder.join("order");
    let words = [command.to_str(), Some(ARGUMENT), order_file.to_str()].into_iter();
    let words = words.collect::<Option<Vec<_>>>().and_then(|words| shlex::try_join(words).ok());
    let worker = words.ok_or_else(|| io::Error::other("a path is not UTF-8"))?;
    let script = format!(
        "#!/bin/sh\nn=${{SLURM_JOB_NUM_NODES:-1}}\n[ \"$n\" = 1 ] && exec {worker}\n\
         unset SLURM_CPUS_PER_TASK SLURM_TRES_PER_TASK\n\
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
    fn a_job_is_named_with_its_cluster() {
        let words = |line| Job::parse(line).map(|job| job.words().join(" "));
        for line in ["42;lab", "Submitted batch job 42 on cluster lab"] {
            assert_eq!(words(line).as_deref(), Some("--clusters=lab 42"));
        }
        for line in ["42", "42;\r", "Submitted batch job 42"] {
            assert_eq!(words(line).as_deref(), Some("42"));
        }
        assert_eq!(["", "Welcome; 42", "42 hours are left"].map(words), [None, None, None]);
    }
}
