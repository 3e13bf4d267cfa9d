//! `essaim jobs`: lists the unfinished jobs of this user, and those that ended last.

use std::cmp::Reverse;

use essaim::node::{SurveyPurpose, SurveyedJob};
use essaim::store::SavedJob;
use essaim_jobs::{ChunkSet, printable_line};
use serde_json::json;

use super::ended::{EndedJob, ending};
use super::find::{JobSource, KnownJob, over};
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
    /// Chunks whose outputs are on this machine. The set is empty if only their number is known.
    here: ChunkSet,
    /// Number of peers that have the job. `None` if they were not asked.
    peers: Option<u64>,
    /// Number of chunks whose results are only at these peers.
    at_peers: u64,
}

impl Listed {
    fn new(job: KnownJob, state: &'static str, source: &JobSource<'_>) -> Listed {
        let mut listed = Listed { job, state, here: ChunkSet::new(), peers: None, at_peers: 0 };
        if let JobSource::Disk(home) = source
            && listed.may_be_at_peers()
            && listed.job.sealed > 0
            && let Ok(Some(saved)) = SavedJob::find(home, listed.job.id)
            && let Ok(here) = saved.sealed()
        {
            listed.here = here;
        }
        listed
    }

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
        listed.at_peers = found.run().difference(&listed.here).len();
    }
}

/// Prints the jobs of this user, one per line. First come the unfinished ones, the oldest first,
/// and then the ended ones, the latest first.
///
/// # Errors
/// Returns an error if a home cannot be read, or its node does not answer.
pub async fn list(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let (mut jobs, mut ended) = (Vec::new(), Vec::new());
    for home in options.homes()? {
        let source = JobSource::open(&home)?;
        let (known, outcomes) = (source.unfinished().await?, source.outcomes().await?);
        let over = over(&outcomes, &known).cloned();
        ended.extend(over.map(|outcome| EndedJob { home: home.clone(), outcome }));
        for job in known {
            let state = job.state(&outcomes);
            jobs.push(Listed::new(job, state, &source));
        }
    }
    // No home is locked meanwhile.
    add_progress(options, &mut jobs).await;
    if jobs.is_empty() && ended.is_empty() && !console.is_json() {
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
