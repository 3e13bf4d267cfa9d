//! Snapshots of the jobs in a home that do not run: the stored ones, and those that have ended. A
//! node and a command that finds no node describe them alike.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::{JobId, NodeId, printable_line};
use essaim_store::{Home, SavedJob, StoreError, free_bytes};

use super::chunk_label::ChunkLabels;
use super::diagnosis::{Cause, Finding};
use super::outcome::{JobOutcome, outcomes};
use super::snapshot::{Detail, JobQuery, JobSnapshot, JobStage};
use crate::segment::Segment;
use crate::since_1970;

/// Minimum free disk space, in bytes; a disk with less counts as full.
const FULL_BYTES: u64 = 1 << 20;

/// Returns the jobs that were submitted from a home and that match the prefix of `query`. Blocks.
///
/// Counting the outputs of a large job takes long, so the counts of the jobs in `known` are taken as
/// they are. These must include the jobs that run. `is_awaited` tells if a command follows a job.
///
/// # Errors
/// Returns an error if the home's database cannot be read.
pub fn jobs_of_home(
    home: &Home,
    query: &JobQuery,
    known: Vec<JobSnapshot>,
    is_awaited: impl Fn(JobId) -> bool,
) -> Result<Vec<JobSnapshot>, StoreError> {
    let (serving, known): (Vec<_>, Vec<_>) =
        known.into_iter().partition(|job| job.serves.is_some());
    let mut jobs = unfinished(home, query, known)?;
    let mut ended = Vec::new();
    for outcome in outcomes(home)? {
        let Some(id) = JobId::parse(&outcome.job).filter(|id| query.matches(*id)) else { continue };
        if let Some(job) = jobs.iter_mut().find(|job| job.job == id) {
            job.outcome = Some(outcome);
        } else if outcome.is_over() {
            ended.push(of_ended(id, outcome));
        }
    }
    for job in jobs.iter_mut().filter(|job| job.stage != JobStage::Running) {
        job.stage = if is_awaited(job.job) { JobStage::Awaited } else { stage_of_stored(job) };
        let server = serving.iter().find(|other| other.serves == Some(job.job));
        if let Some(server) = server
            && job.stage == JobStage::Awaited
        {
            job.stage = JobStage::Running;
            job.findings.clone_from(&server.findings);
        }
    }
    jobs.append(&mut ended);
    if let Detail::Findings(chunk) = query.detail {
        for job in jobs.iter_mut().filter(|job| job.stage != JobStage::Running) {
            job.findings = findings(home, job, chunk);
        }
    }
    Ok(jobs)
}

/// Returns the jobs that are stored in a home, and the further ones in `known` that run.
fn unfinished(
    home: &Home,
    query: &JobQuery,
    known: Vec<JobSnapshot>,
) -> Result<Vec<JobSnapshot>, StoreError> {
    let mut known: HashMap<_, _> = known.into_iter().map(|job| (job.job, job)).collect();
    let mut jobs = Vec::new();
    for saved in SavedJob::all(home)? {
        if saved.is_auxiliary() || !query.matches(saved.id()) {
            continue;
        }
        jobs.push(match known.remove(&saved.id()) {
            Some(job) if job.stage == JobStage::Running && job.failed > 0 => {
                // The event loop does not know which failed chunks have been completed in parts.
                let failed = job.failed.saturating_sub(saved.divided().len() as u32);
                JobSnapshot { failed, ..job }
            }
            Some(job) => job,
            None => of_stored(&saved)?,
        });
    }
    jobs.extend(known.into_values().filter(|job| job.stage == JobStage::Running));
    Ok(jobs)
}

/// Describes a stored job by the outputs on the disk.
fn of_stored(saved: &SavedJob) -> Result<JobSnapshot, StoreError> {
    let (sealed, failed) = saved.collected()?;
    Ok(JobSnapshot {
        own: true,
        stage: JobStage::Interrupted,
        sealed: sealed as u32,
        failed: failed as u32,
        ..JobSnapshot::new(saved.id(), &saved.row().manifest.body)
    })
}

/// Describes a job of which only the outcome is left.
fn of_ended(job: JobId, outcome: JobOutcome) -> JobSnapshot {
    JobSnapshot {
        job,
        name: printable_line(&outcome.name),
        own: true,
        created_ms: outcome.created_ms.unwrap_or(outcome.ended_ms),
        seed: outcome.seed.clone(),
        stage: JobStage::Ended,
        chunks: outcome.chunks,
        first_chunk: outcome.first_chunk,
        sealed: outcome.sealed,
        failed: outcome.failed,
        outcome: Some(outcome),
        ..JobSnapshot::default()
    }
}

/// Returns the stage of a stored job that nobody follows.
fn stage_of_stored(job: &JobSnapshot) -> JobStage {
    if job.outcome.as_ref().is_some_and(|outcome| outcome.is_handed_over) {
        JobStage::Detached
    } else if job.sealed == job.chunks || job.end().is_some() {
        JobStage::Uncollected
    } else {
        JobStage::Interrupted
    }
}

/// Explains a job that does not run, or one of its chunks.
fn findings(home: &Home, job: &JobSnapshot, chunk: Option<u32>) -> Vec<Finding> {
    if matches!(job.stage, JobStage::Awaited | JobStage::Ended) {
        return job.end().map_or_default(|outcome| of_end(home, job.job, outcome, chunk));
    }
    let output = chunk.and_then(|chunk| of_stored_chunk(home, job.job, chunk));
    vec![output.unwrap_or_else(|| Finding { chunk, ..of_standstill(home, job) })]
}

/// Returns the reasons for the end of a job, or for the final state of one of its chunks.
fn of_end(home: &Home, job: JobId, outcome: &JobOutcome, chunk: Option<u32>) -> Vec<Finding> {
    let seconds = seconds_since(outcome);
    let findings = chunk.map_or_else(|| outcome.findings.clone(), |chunk| outcome.of_chunk(chunk));
    let complete = |found: Finding| {
        // The outcome does not contain what programs have written to standard error.
        let done = found.chunk.filter(|_| found.cause == Cause::Done);
        let output = done.and_then(|chunk| of_stored_chunk(home, job, chunk));
        Finding { seconds, ..output.unwrap_or(found) }
    };
    findings.into_iter().map(complete).collect()
}

/// Finds the reason why a stored job that nobody follows makes no progress.
fn of_standstill(home: &Home, job: &JobSnapshot) -> Finding {
    let missing = job.chunks.saturating_sub(job.sealed);
    let outcome = job.outcome.as_ref();
    let detached = Finding { number: Some(missing.into()), ..Finding::of(Cause::Detached) };
    let last = outcome.and_then(|outcome| outcome.findings.first());
    // A job whose outputs are all here may be over, but its output has not been printed.
    let mut found = match last {
        Some(last) if last.cause != Cause::Detached && missing > 0 => last.clone(),
        _ => detached,
    };
    found.seconds = outcome.and_then(seconds_since);
    let free = free_bytes(home.dir()).ok();
    if found.cause == Cause::DiskFull || free.is_some_and(|free| free < FULL_BYTES) {
        found = Finding { cause: Cause::DiskFull, number: free, ..found };
    }
    found
}

/// Returns the number of seconds since a job ended, or since its author's node left it.
fn seconds_since(outcome: &JobOutcome) -> Option<u64> {
    let since = since_1970().checked_sub(Duration::from_millis(outcome.ended_ms))?;
    Some(since.as_secs())
}

/// Describes a chunk if its output is stored in a home. `chunk` is its number in the whole run.
fn of_stored_chunk(home: &Home, job: JobId, chunk: u32) -> Option<Finding> {
    let me = NodeId(home.keypair("node").ok()?.public());
    let saved = SavedJob::find(home, job).ok()?.or_else(|| SavedJob::ended(home, job))?;
    let (row, inputs, outputs) = saved.read().ok()?;
    let manifest = Arc::new(row.manifest.body);
    let index = chunk.checked_sub(manifest.description.first_chunk)?;
    let segment = Segment { manifest, inputs: Arc::new(inputs), outputs: Arc::new(outputs) };
    finding_of_output(segment, index, me)
}

/// Describes the chunk with an index in its job, if the chunk has a final output. `me` is this node.
/// Reads the disk.
#[must_use]
pub fn finding_of_output(segment: Segment, index: u32, me: NodeId) -> Option<Finding> {
    let output = segment.outputs.standing_for(index, segment.outputs.get(index)?).ok()?.pop()?;
    let mut found = [Finding::of_output(index, &output, me)];
    ChunkLabels::new(segment).complete(&mut found, me);
    let [found] = found;
    Some(found)
}
