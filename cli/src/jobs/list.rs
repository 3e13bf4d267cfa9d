//! `essaim jobs`: lists the unfinished jobs of this user, and those that ended last.

use std::cmp::Reverse;

use essaim_jobs::printable_line;
use serde_json::json;

use super::ended::{EndedJob, counts, ending};
use super::find::{JobSource, KnownJob, over};
use crate::console::{Console, print};
use crate::fail::Fail;
use crate::format::{age, short};
use crate::homes::homes;
use crate::node::NodeOptions;

/// Maximum number of ended jobs in a list for people. A program gets all that the homes remember.
const MAX_ENDED: usize = 10;

/// Prints the jobs of this user, one per line. First come the unfinished ones, the oldest first,
/// and then the ended ones, the latest first.
///
/// # Errors
/// Returns an error if a home cannot be read, or its node does not answer.
pub async fn list(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let (mut jobs, mut ended) = (Vec::new(), Vec::new());
    for home in homes(options)? {
        let source = JobSource::open(&home)?;
        let (known, outcomes) = (source.unfinished().await?, source.outcomes().await?);
        let over = over(&outcomes, &known).cloned();
        ended.extend(over.map(|outcome| EndedJob { home: home.clone(), outcome }));
        jobs.extend(known.into_iter().map(|job| (job.state(&outcomes), job)));
    }
    if jobs.is_empty() && ended.is_empty() && !console.is_json() {
        console.report("essaim: no jobs", "jobs", json!({}));
    }
    jobs.sort_by_key(|(_, job)| job.created_ms);
    ended.sort_by_key(|job| Reverse(job.outcome.ended_ms));
    if console.is_json() {
        jobs.iter().try_for_each(|(state, job)| print(as_json(job, state)))?;
        return ended.iter().try_for_each(|job| print(ended_as_json(job)));
    }
    ended.truncate(MAX_ENDED);
    let names = jobs.iter().map(|(_, job)| job.name.clone());
    let names = names.chain(ended.iter().map(|job| printable_line(&job.outcome.name)));
    let width = names.map(|name| name.chars().count()).max().unwrap_or(0);
    jobs.iter().try_for_each(|(state, job)| print(as_text(job, state, width)))?;
    ended.iter().try_for_each(|job| print(ended_as_text(job, width)))
}

fn as_json(job: &KnownJob, state: &str) -> String {
    json!({
        "job": job.id.to_string(),
        "name": job.name,
        "chunks": job.chunks,
        "sealed": job.sealed,
        "failed": job.failed,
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
fn as_text(job: &KnownJob, state: &str, width: usize) -> String {
    format!(
        "{}  {:width$}  {state}  {}, submitted {}",
        job.id.short(),
        job.name,
        counts(job.chunks, job.sealed, job.failed, "here"),
        age(job.created_ms)
    )
}

/// Formats an ended job as one line, with its name padded to `width` characters.
fn ended_as_text(EndedJob { outcome, .. }: &EndedJob, width: usize) -> String {
    let name = printable_line(&outcome.name);
    format!("{}  {name:width$}  {}", short(&outcome.job), ending(outcome))
}
