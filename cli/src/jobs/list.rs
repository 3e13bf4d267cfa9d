//! `essaim jobs`: lists the unfinished jobs of this user, and those that ended last.

use std::cmp::Reverse;

use essaim_jobs::printable_line;
use essaim_node::{SurveyPurpose, SurveyedJob};
use serde_json::json;

use super::ended::{EndedJob, ending};
use super::find::{HomeJobs, KnownJob, over};
use crate::at_peers::ask;
use crate::console::{Console, print};
use crate::fail::Fail;
use crate::format::{age, count, counts, short};
use crate::node::NodeOptions;

/// Maximum number of ended jobs in a list for people. A program gets all that the homes remember.
const MAX_ENDED: usize = 10;

/// Unfinished job in the list.
struct Listed {
    job: KnownJob,
    state: &'static str,
    /// Number of peers that have the job. `None` if they were not asked.
    peers: Option<u64>,
    /// Number of chunks whose results are only at these peers.
    at_peers: u64,
}

impl Listed {
    /// True if peers may have continued the job.
    fn may_be_at_peers(&self) -> bool {
        matches!(self.state, "detached" | "interrupted")
    }

    /// Returns the number of chunks that have run, here or at peers.
    fn done(&self) -> u64 {
        (self.job.sealed + self.at_peers).min(self.job.chunks)
    }
}

/// Asks the peers how far the jobs are that no command follows.
async fn add_progress(options: &NodeOptions, jobs: &mut [Listed]) {
    let asked: Vec<&mut Listed> = jobs.iter_mut().filter(|job| job.may_be_at_peers()).collect();
    let prepare = |job: &KnownJob| SurveyedJob::new(job.home.clone(), job.id, job.chunks as u32);
    let mut surveyed: Vec<_> = asked.iter().map(|listed| prepare(&listed.job)).collect();
    ask(options, SurveyPurpose::Listing, &mut surveyed).await;
    for (listed, found) in asked.into_iter().zip(surveyed) {
        listed.peers = Some(found.members().count() as u64);
        listed.at_peers = found.run().difference(&listed.job.here).len();
    }
}

/// Prints the jobs of this user, one per line. First come the unfinished ones, the oldest first,
/// and then the ended ones, the latest first.
///
/// # Errors
/// Returns an error if a home cannot be read, or its node does not answer.
pub async fn list(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let (mut jobs, mut ended, mut is_complete) = (Vec::new(), Vec::new(), true);
    for home in options.homes()? {
        let HomeJobs { unfinished, outcomes, silence } = HomeJobs::read(&home).await?;
        is_complete &= silence.inspect(|it| console.warn(it, "no-answer")).is_none();
        let over = over(&outcomes, &unfinished).cloned();
        ended.extend(over.map(|outcome| EndedJob { home: home.clone(), outcome }));
        let listed =
            |job: KnownJob| Listed { state: job.state(&outcomes), job, peers: None, at_peers: 0 };
        jobs.extend(unfinished.into_iter().map(listed));
    }
    add_progress(options, &mut jobs).await;
    if jobs.is_empty() && ended.is_empty() && is_complete && !console.is_json() {
        console.report("essaim: no jobs", "jobs", json!({}));
    }
    jobs.sort_by_key(|listed| listed.job.created_ms);
    ended.sort_by_key(|job| Reverse(job.outcome.ended_ms));
    if console.is_json() {
        jobs.iter().try_for_each(|listed| print(as_json(listed)))?;
        return ended.iter().try_for_each(|job| print(ended_as_json(job)));
    }
    ended.truncate(MAX_ENDED);
    let names = jobs.iter().map(|listed| listed.job.name.clone());
    let names = names.chain(ended.iter().map(|job| printable_line(&job.outcome.name)));
    let width = names.map(|name| name.chars().count()).max().unwrap_or(0);
    jobs.iter().try_for_each(|listed| print(as_text(listed, width)))?;
    ended.iter().try_for_each(|job| print(ended_as_text(job, width)))
}

fn as_json(listed: &Listed) -> String {
    let Listed { job, state, peers, .. } = listed;
    json!({
        "job": job.id.to_string(),
        "name": job.name,
        "chunks": job.chunks,
        "sealed": job.sealed,
        "failed": job.failed,
        "done": listed.done(),
        "peers": peers,
        "created_ms": job.created_ms,
        "state": state,
        "home": job.home.to_string_lossy(),
    })
    .to_string()
}

fn ended_as_json(EndedJob { home, outcome }: &EndedJob) -> String {
    json!({
        "job": outcome.job,
        "name": outcome.name,
        "chunks": outcome.chunks,
        "sealed": outcome.sealed,
        "failed": outcome.failed,
        "ended_ms": outcome.ended_ms,
        "state": "ended",
        "cause": outcome.cause(),
        "result": super::ended::result(outcome),
        "command": outcome.command,
        "home": home.to_string_lossy(),
    })
    .to_string()
}

/// Formats an unfinished job as one line, with its name padded to `width` characters.
fn as_text(listed: &Listed, width: usize) -> String {
    let Listed { job, state, peers, at_peers, .. } = listed;
    let progress = match peers {
        Some(peers @ 1..) => {
            let done = counts(job.chunks, listed.done(), job.failed, "done");
            format!("{done}, {at_peers} of them at {}", count(*peers, "peer"))
        }
        _ => {
            let unknown = if *state == "detached" { ", no peer answers for it" } else { "" };
            counts(job.chunks, job.sealed, job.failed, "here") + unknown
        }
    };
    let (id, name, age) = (job.id.short(), &job.name, age(job.created_ms));
    format!("{id}  {name:width$}  {state}  {progress}, submitted {age}")
}

/// Formats an ended job as one line, with its name padded to `width` characters.
fn ended_as_text(EndedJob { outcome, .. }: &EndedJob, width: usize) -> String {
    let name = printable_line(&outcome.name);
    format!("{}  {name:width$}  {}", short(&outcome.job), ending(outcome))
}
