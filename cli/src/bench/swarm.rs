//! Local swarm for benchmarks: one node that submits jobs, and several single-core workers. The
//! submitting node runs in this process, and each worker in a process of its own. They connect over
//! loopback, and keep their files in a temporary folder.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use essaim_bench::{Answer, Observation, Swarm};
use essaim_jobs::Diagnostic;
use essaim_net::{self as net, SwarmName, parse_listen};
use essaim_node::Node;
use essaim_run::{InputOptions, RunOptions};
use essaim_service::Service;
use essaim_store::Home;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::observe::observe;
use crate::fail::{Fail, with_hint};
use crate::node::{Company, NodeOptions};

/// Timeout for starting a worker process. The same timeout applies to connecting the workers to the
/// node that submits jobs.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Swarm on this machine: one node that submits jobs, and several single-core workers. The
/// submitting node lends no core.
pub struct LocalSwarm {
    options: NodeOptions,
    author: Node,
    service: Service,
    workers: Vec<Child>,
    dir: TempDir,
}

impl LocalSwarm {
    /// Starts a local swarm without workers.
    ///
    /// # Errors
    /// Returns an error if the node does not start or its folder cannot be created.
    pub async fn start(options: &NodeOptions) -> Result<LocalSwarm, Fail> {
        let (dir, home) = scratch_home()?;
        let mut options = options.clone();
        // Other users of this machine can connect to loopback, too.
        options.swarm = "bench".parse::<SwarmName>().map_err(with_hint)?.with_new_key();
        options.company = Company::Hosts;
        options.listen = parse_listen("127.0.0.1:0").map_err(with_hint)?;
        options.upload = None;
        options.shared_files = None;
        let author = options.start_idle(home).await?;
        let service = Service::start(author.clone(), &options.swarm, None)?;
        Ok(LocalSwarm { options, author, service, workers: Vec::new(), dir })
    }

    async fn worker(&self) -> Result<Child, Fail> {
        let failed = |reason: String| {
            Fail::new(
                format!("a process that stands for a machine does not start: {reason}"),
                "`essaim doctor` says more",
            )
        };
        let exe = std::env::current_exe().map_err(|error| failed(error.to_string()))?;
        let mut command = Command::new(exe);
        command.args(["join", "--json", "--cpus", "1", "--no-mdns", "--on-battery"]);
        // The native threads have this priority, too.
        command.args(["--nice", "0"]);
        // No other machine can connect.
        command.args(["--listen", "127.0.0.1:0"]);
        command.env("ESSAIM_SWARM", self.options.swarm.key_text().unwrap_or_default());
        command.arg("--home").arg(self.dir.path().join(format!("worker{}", self.workers.len())));
        for address in self.author.net().addresses() {
            command.arg("--peer").arg(address.to_string());
        }
        // The settings of the machine's owner do not apply to these nodes.
        command.env("XDG_CONFIG_HOME", self.dir.path()).env_remove("ESSAIM_CONFIG");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child =
            command.kill_on_drop(true).spawn().map_err(|error| failed(error.to_string()))?;
        let stderr = child.stderr.take().ok_or_else(|| failed("it has no stderr".into()))?;
        let mut lines = BufReader::new(stderr).lines();
        let line = tokio::time::timeout(START_TIMEOUT, lines.next_line()).await;
        let line = line.ok().and_then(Result::ok).flatten().unwrap_or_default();
        let event: Value = serde_json::from_str(&line).unwrap_or_default();
        if event["event"] != "joined" {
            return Err(failed(event["message"].as_str().unwrap_or(&line).to_owned()));
        }
        // Further events are read and dropped, as a full pipe would block the worker.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Ok(child)
    }

    /// Returns the temporary folder that contains the files of all nodes.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Stops all nodes of the swarm, and deletes their files.
    pub async fn stop(self) {
        let LocalSwarm { service, workers, dir, .. } = self;
        for mut worker in workers {
            // An idle worker has nothing to hand over, so it can be killed.
            let _ = worker.kill().await;
        }
        service.shutdown().await;
        drop(dir);
    }
}

impl Swarm for LocalSwarm {
    type Job = RunOptions;
    type Error = Diagnostic;

    fn job(&self, program: &Path, input: OsString, argument: &str) -> RunOptions {
        job_of(program, input, argument)
    }

    async fn grow(&mut self, peers: u16) -> Result<(), Diagnostic> {
        while self.workers.len() < usize::from(peers) {
            let worker = self.worker().await?;
            self.workers.push(worker);
        }
        let mut status = self.author.status();
        // Idle nodes close connections if there are many. The workers hear of the job all the same.
        let all = usize::from(peers);
        let wanted = if all > net::MEMBERS_HIGH { net::MEMBERS_LOW } else { all };
        let connected = status.wait_for(|status| status.connected >= wanted);
        match tokio::time::timeout(START_TIMEOUT, connected).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Diagnostic::new(
                "the processes that stand for machines do not find each other",
                "`essaim doctor` checks the network",
            )),
        }
    }

    async fn run(
        &self,
        job: &RunOptions,
        peers: u16,
        answer: Answer,
    ) -> Result<Observation, Diagnostic> {
        Ok(observe(&self.service, peers, job, answer).await?.observation)
    }
}

/// Creates a temporary folder, with a home for the node that submits jobs.
///
/// # Errors
/// Returns an error if the folder cannot be created.
pub fn scratch_home() -> Result<(TempDir, Home), Fail> {
    let hint = "free some space, or name another folder with TMPDIR";
    let dir = tempfile::tempdir().map_err(|error| {
        Fail::new(format!("cannot create a folder for the measurement: {error}"), hint)
    })?;
    let home = Home::open(&dir.path().join("author")).map_err(with_hint)?;
    Ok((dir, home))
}

/// Returns a job that runs `program` with one argument, and takes no result from the cache.
pub fn job_of(program: &Path, input: OsString, argument: &str) -> RunOptions {
    RunOptions {
        input: InputOptions { files: vec![input], ..InputOptions::default() },
        args: vec![argument.to_owned()],
        cache: false,
        ..RunOptions::new(program.to_owned())
    }
}
