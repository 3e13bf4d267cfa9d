//! `essaim logs`: prints what the running and the failed chunks of a job have written.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use essaim_jobs::{JobId, NodeId};
use essaim_node::{
    ChunkRun, Detail, Excerpt, JobQuery, JobScope, JobSnapshot, LogReader, RunState, logs_at,
    onlooker,
};
use essaim_run::{Lines, stream_name};
use essaim_service::control;
use serde_json::json;
use tokio::time::sleep;

use crate::args::Logs;
use crate::at_peers;
use crate::console::{Console, print};
use crate::detached::JobHosts;
use crate::explain::{check_chunk, nothing_known};
use crate::fail::Fail;
use crate::jobs::catalog::Catalog;
use crate::jobs::job_prefix;
use crate::node::NodeOptions;

/// Interval between two looks at the logs, and number of the looks in which the members of a job have answered.
const LOOK: Duration = Duration::from_millis(100);
const LOOKS: usize = 8;

/// Returns the word for the state of a run.
pub fn state_name(state: RunState) -> &'static str {
    match state {
        RunState::Running => "running",
        RunState::Done => "ended",
        RunState::Failed => "failed",
    }
}

/// Printer of logs, with a heading whenever the stream changes.
struct Printer {
    console: Console,
    /// Number of the job's first chunk.
    first: u32,
    lines: Lines,
    latest: Option<(ChunkRun, u8)>,
}

impl Printer {
    fn print(&mut self, excerpt: &Excerpt, is_last: bool) -> Result<(), Fail> {
        let run = excerpt.run;
        let state = state_name(excerpt.state);
        let chunk: u32 = self.first + run.chunk;
        let peer: NodeId = run.worker;
        for (stream, line) in self.lines.add(excerpt, is_last) {
            let name = stream_name(stream);
            if self.latest.replace((run, stream)) != Some((run, stream)) && !self.console.is_json()
            {
                print(format!("==> chunk {chunk} on {} ({state}): {name} <==", peer.short()))?;
            }
            if self.console.is_json() {
                print(
                    json!({ "chunk": chunk, "peer": peer.to_string(), "state": state, "stream": name, "line": line }),
                )?;
            } else {
                // A program's lines stay whole.
                print(line)?;
            }
        }
        Ok(())
    }
}

/// Prints the logs that the hosts of a detached job have. If it `follows` them, goes on until all chunks have run.
async fn print_at_hosts(
    options: &NodeOptions,
    home: &Path,
    hosts: &JobHosts,
    reader: &LogReader,
    follows: bool,
    printer: &mut Printer,
) -> Result<(), Fail> {
    let network = at_peers::network(&hosts.node_options(options)?);
    let net =
        onlooker(network, home).await.map_err(|error| Fail::of(&error, "see `essaim doctor`"))?;
    let hosts = hosts.visit(printer.console, &net).await?;
    let mut readers = HashMap::new();
    let mut goes_on = true;
    while goes_on {
        goes_on = false;
        for (worker, _) in hosts.workers() {
            let seen: &mut LogReader = readers.entry(worker).or_insert_with(|| reader.clone());
            let Some(logs) = logs_at(&net, worker, seen.clone()).await else {
                goes_on |= follows;
                continue;
            };
            *seen = logs.reader;
            goes_on |= follows && logs.goes_on;
            logs.excerpts.iter().try_for_each(|excerpt| printer.print(excerpt, !follows))?;
        }
        sleep(5 * LOOK * u32::from(goes_on)).await;
    }
    Ok(())
}

/// True if the process that runs in a home follows a job.
async fn is_followed(home: &Path, job: JobId) -> bool {
    let query = JobQuery::one(job, JobScope::Own, Detail::Counts);
    let snapshot = control::snapshot(home, query).await.ok().flatten();
    snapshot.is_some_and(|node| node.jobs.iter().any(JobSnapshot::is_followed))
}

/// Prints the logs of a job, or of the latest one.
///
/// # Errors
/// Returns an error if there is no such job or chunk, or if the output cannot be written.
pub async fn logs(console: Console, options: &NodeOptions, wanted: &Logs) -> Result<(), Fail> {
    let prefix = wanted.job.as_deref().map(job_prefix).transpose()?;
    let Catalog { jobs, .. } =
        Catalog::read(&options.homes()?, &prefix.unwrap_or_default(), Detail::Counts).await?;
    let latest = jobs.iter().max_by_key(|(job, _)| (job.is_followed(), job.created_ms));
    let (job, home) = latest.ok_or_else(|| nothing_known(wanted.job.as_deref()))?;
    check_chunk(&job.job.short(), wanted.chunk, job.first_chunk, job.chunks.into())?;
    let mut reader = LogReader::new(job.job, wanted.chunk.map(|chunk| chunk - job.first_chunk));
    let mut printer =
        Printer { console, first: job.first_chunk, lines: Lines::default(), latest: None };
    if !job.is_followed()
        && let Some(hosts) = JobHosts::of(home, job.job)
    {
        print_at_hosts(options, home, &hosts, &reader, wanted.follow, &mut printer).await?;
    }
    let mut goes_on = job.is_followed();
    let mut passing = reader.clone();
    while goes_on {
        for _ in 0..LOOKS {
            let excerpts =
                control::logs(home, if wanted.follow { &mut reader } else { &mut passing }).await;
            if wanted.follow {
                for excerpt in &excerpts {
                    printer.print(excerpt, false)?;
                }
            }
            goes_on &= wanted.chunk.is_none()
                || excerpts.iter().all(|excerpt| excerpt.state != RunState::Done);
            sleep(LOOK).await;
        }
        goes_on = goes_on && wanted.follow && is_followed(home, job.job).await;
    }
    control::logs(home, &mut reader)
        .await
        .iter()
        .try_for_each(|excerpt| printer.print(excerpt, true))?;
    if printer.latest.is_none() {
        let message = format!(
            "essaim: job {} has no logs; only chunks that are running or have failed have any",
            job.job.short()
        );
        console.report(message, "no-logs", json!({ "job": job.job.to_string() }));
    }
    Ok(())
}
