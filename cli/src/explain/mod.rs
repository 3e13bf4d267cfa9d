//! `essaim explain`: prints why a job is waiting or has failed, and what to do.

mod debug_commands;
mod diagnosis;
mod given;
mod served;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use essaim_jobs::{Diagnostic, JobId, NodeId, printable_line};
use essaim_node::{Cause, ChunkLabels, Finding, JobOutcome, Segment};
use essaim_service::control;
use essaim_store::{Home, SavedJob, free_bytes};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use self::debug_commands::DebugCommands;
use self::given::Given;
use super::args::Explain;
use super::console::{Console, print, print_text};
use super::fail::Fail;
use super::format::{counts, short};
use super::homes::{Reached, reach};
use super::jobs::catalog::{Catalog, JobRecord, State};
use super::jobs::{ending, job_prefix, remedy, result};
use super::node::NodeOptions;

pub use diagnosis::{hint, sentence};
pub use served::Served;

/// Minimum free disk space, in bytes; a disk with less counts as full.
const FULL_BYTES: u64 = 1 << 20;

/// Reason why a job or a chunk is waiting or has failed, as printed by `essaim explain --json`.
#[derive(Serialize, ToSchema)]
pub struct Explanation {
    #[serde(flatten)]
    finding: Finding,
    /// Sentence that states the reason.
    line: String,
}

impl Explanation {
    /// Puts a finding into words, and completes its hint. `job` is the short identifier of the job.
    pub fn new(finding: Finding, job: &str) -> Explanation {
        // The sentence includes the words about the speed.
        let words = if finding.is_of_speed() { None } else { finding.words.clone() };
        Explanation {
            line: sentence(&finding),
            finding: Finding { hint: Some(hint(&finding, job)), words, ..finding },
        }
    }
}

/// Report that explains the state of one job.
struct Report {
    /// Identifier of the job, in hexadecimal.
    job: String,
    /// Name of the job, derived from the file name of its program.
    name: String,
    state: State,
    /// Result of an ended job: `done`, `cancelled` or `failed`.
    result: Option<&'static str>,
    /// Description of the job's progress or end for people.
    progress: String,
    /// Reasons why the job is waiting or has failed, starting with the most direct one.
    findings: Vec<Finding>,
    /// Value of `--seed` that repeats the job.
    seed: Option<String>,
    /// Commands that show more of a failed chunk.
    more: Option<DebugCommands>,
    /// Files that the chunks of a native job have been given.
    given: Given,
}

/// Prints why a job is waiting or has failed. Without the name of a job, reports on each unfinished
/// job, or on the job that finished last.
///
/// # Errors
/// Returns an error if there is no such job or chunk, or if a home cannot be read.
pub async fn explain(
    console: Console,
    options: &NodeOptions,
    wanted: &Explain,
) -> Result<(), Fail> {
    let prefix = wanted.job.as_deref().map(job_prefix).transpose()?;
    let Catalog { jobs, silences } =
        Catalog::read(&options.homes()?, &prefix.unwrap_or_default()).await?;
    silences.iter().for_each(|silence| console.warn(silence, "no-answer"));
    let mut reports = Vec::new();
    for job in jobs.iter().filter(|job| job.is_stored) {
        reports.push(of_unfinished(job, wanted.chunk).await?);
    }
    let served =
        Some(Served::here(options)?).filter(|served| wanted.job.is_none() && !served.is_empty());
    let last = jobs.first().and_then(|job| Some((&job.home, job.end()?)));
    if reports.is_empty() && (last.is_some() || served.is_none()) {
        let (home, last) = last.ok_or_else(|| nothing_known(wanted.job.as_deref()))?;
        reports.push(of_ended(home, last, wanted.chunk)?);
    }
    for report in &reports {
        if console.is_json() {
            report.as_json().into_iter().try_for_each(print)?;
        } else {
            print_text(report.as_text())?;
        }
    }
    served.map_or(Ok(()), |served| served.print(console))
}

/// Returns the error for an unknown job.
pub fn nothing_known(job: Option<&str>) -> Fail {
    let status = "`essaim status` prints what this machine lends to others";
    match job {
        Some(job) => Fail::new(
            format!("no job {job} is known on this machine"),
            format!("`essaim jobs` lists the jobs of this user; {status}"),
        ),
        None => Fail::new("this user has no unfinished job, and none has finished lately", status),
    }
}

/// Checks that a job has the given chunk. `job` is the short identifier of the job, and `first` the
/// number of its first chunk.
///
/// # Errors
/// Returns an error that names the job's chunks.
pub fn check_chunk(job: &str, chunk: Option<u32>, first: u32, chunks: u64) -> Result<(), Fail> {
    let end = u64::from(first) + chunks;
    match chunk {
        Some(chunk) if !(u64::from(first)..end).contains(&u64::from(chunk)) => {
            let hint = match end.saturating_sub(1) {
                last if last <= u64::from(first) => format!("its only chunk is chunk {first}"),
                last => format!("its chunks have the numbers {first} to {last}"),
            };
            Err(Fail::new(format!("job {job} has no chunk {chunk}"), hint).wrong_use())
        }
        _ => Ok(()),
    }
}

impl Report {
    fn unfinished(record: &JobRecord, findings: Vec<Finding>) -> Report {
        let job = &record.summary;
        let state = record.state();
        let progress = counts(job.chunks.into(), job.sealed.into(), job.failed.into(), "here");
        let name = printable_line(&job.name);
        let progress = format!("{progress}, {}", state.name());
        let command = record.outcome.as_ref().and_then(|outcome| outcome.command.as_deref());
        Report {
            job: job.job.to_string(),
            name,
            state,
            result: None,
            progress,
            seed: job.seed.clone(),
            given: Given::of(&record.home, Some(job.job)),
            more: DebugCommands::of(&record.home, job.job, command, &findings),
            findings,
        }
    }

    /// Formats the report as several lines of text. A hint for several findings follows the first.
    fn as_text(&self) -> String {
        let job = short(&self.job);
        let mut hints = Vec::new();
        let mut text = format!("job {job} {}: {}", printable_line(&self.name), self.progress);
        for finding in &self.findings {
            let Explanation { finding, line } = Explanation::new(finding.clone(), job);
            text += &format!("\n  {}: {line}", finding.cause.name());
            for line in finding.words.iter().flat_map(|words| words.lines()) {
                text += &format!("\n    | {line}");
            }
            let hint = finding.hint.unwrap_or_default();
            let new = if hints.contains(&hint) { "" } else { hint.as_str() };
            text = Diagnostic::new(text, new).indented(4);
            hints.push(hint);
        }
        if let Some(seed) = &self.seed {
            text += &format!("\n  for the same random numbers and times: --seed {seed}");
        }
        text + &self.more.as_ref().map(DebugCommands::text).unwrap_or_default()
            + &self.given.text(job)
    }

    /// Formats the report as lines of JSON, one per reason.
    fn as_json(&self) -> Vec<String> {
        let lines = self.findings.iter().map(|finding| {
            let mut fields = json!(Explanation::new(finding.clone(), short(&self.job)));
            fields["job"] = self.job.as_str().into();
            fields["name"] = self.name.as_str().into();
            fields["state"] = self.state.name().into();
            fields["result"] = self.result.into();
            fields["seed"] = self.seed.as_deref().into();
            if let Some(more) = self.more.as_ref().filter(|more| Some(more.chunk) == finding.chunk)
            {
                fields["repeat"] = more.repeat.as_deref().into();
            }
            fields.to_string()
        });
        lines.chain(self.given.json(&self.job)).collect()
    }
}

/// Returns the report on an ended job of the given home. If `chunk` is given, only the reasons that
/// concern this chunk are included.
///
/// # Errors
/// Returns an error if the job has no such chunk.
fn of_ended(home: &Path, outcome: &JobOutcome, chunk: Option<u32>) -> Result<Report, Fail> {
    check_chunk(short(&outcome.job), chunk, outcome.first_chunk, outcome.chunks.into())?;
    let seconds = seconds_since(outcome);
    let findings = chunk.map_or_else(|| outcome.findings.clone(), |chunk| outcome.of_chunk(chunk));
    // The outcome does not contain what programs have written to standard error.
    let stored = |chunk| of_stored(home, JobId::parse(&outcome.job)?, chunk);
    let complete = |finding: Finding| {
        let finding = match finding.chunk {
            Some(chunk) if finding.cause == Cause::Done => stored(chunk).unwrap_or(finding),
            _ => finding,
        };
        let ends = [Cause::Done, Cause::Cancelled, Cause::SomeFailed];
        let hint = if finding.chunk.is_none() && ends.contains(&finding.cause) {
            finding.hint.or_else(|| Some(remedy(finding.cause, Some(outcome))))
        } else {
            finding.hint
        };
        Finding { seconds, hint, ..finding }
    };
    Ok(Report {
        job: outcome.job.clone(),
        name: outcome.name.clone(),
        state: State::Ended,
        result: Some(result(outcome)),
        progress: ending(outcome),
        seed: outcome.seed.clone(),
        given: Given::of(home, JobId::parse(&outcome.job)),
        more: JobId::parse(&outcome.job)
            .and_then(|job| DebugCommands::of(home, job, outcome.command.as_deref(), &findings)),
        findings: findings.into_iter().map(complete).collect(),
    })
}

/// Returns the number of seconds since a job ended, or since its author's node left it.
fn seconds_since(outcome: &JobOutcome) -> Option<u64> {
    let end = UNIX_EPOCH + Duration::from_millis(outcome.ended_ms);
    SystemTime::now().duration_since(end).ok().map(|since| since.as_secs())
}

/// Returns the report on an unfinished job. The process that follows the job knows the reasons.
/// Without such a process, the disk is searched for them.
async fn of_unfinished(record: &JobRecord, chunk: Option<u32>) -> Result<Report, Fail> {
    let JobRecord { summary: job, home, .. } = record;
    check_chunk(&job.job.short(), chunk, job.first_chunk, job.chunks.into())?;
    if !job.followed {
        let stored = chunk.and_then(|chunk| of_stored(home, job.job, chunk));
        let finding = stored.unwrap_or_else(|| Finding { chunk, ..of_detached(record) });
        return Ok(Report::unfinished(record, vec![finding]));
    }
    let ask = async || control::explain(home, job.job, chunk).await.map(Some);
    if let Reached::Node(Some(findings)) = reach(home, Home::check_free, ask).await? {
        return Ok(Report::unfinished(record, findings));
    }
    // The job has just ended or been left, or is about to begin.
    let now = Catalog::read(std::slice::from_ref(home), &job.job.to_string()).await?;
    match now.jobs.first().and_then(JobRecord::end) {
        Some(outcome) => of_ended(home, outcome, chunk),
        None => Ok(Report::unfinished(record, Vec::new())),
    }
}

/// Finds the reason why a detached job makes no progress.
fn of_detached(JobRecord { summary: job, home, outcome, .. }: &JobRecord) -> Finding {
    let missing = job.chunks.saturating_sub(job.sealed);
    let outcome = outcome.as_ref();
    let detached = Finding { number: Some(missing.into()), ..Finding::of(Cause::Detached) };
    let last = outcome.and_then(|outcome| outcome.findings.first());
    // A job whose outputs are all here may be over, but its output has not been printed.
    let mut found = match last {
        Some(last) if last.cause != Cause::Detached && missing > 0 => last.clone(),
        _ => detached,
    };
    found.seconds = outcome.and_then(seconds_since);
    let free = free_bytes(home).ok();
    if found.cause == Cause::DiskFull || free.is_some_and(|free| free < FULL_BYTES) {
        found = Finding { cause: Cause::DiskFull, number: free, ..found };
    }
    found
}

/// Describes a chunk of a detached or ended job if its output is stored on this machine. `chunk` is
/// the number of the chunk in the whole run.
fn of_stored(home: &Path, job: JobId, chunk: u32) -> Option<Finding> {
    let home = Home::visit(home).ok()?;
    let me = NodeId(home.keypair("node").ok()?.public());
    let saved = SavedJob::find(&home, job).ok()?.or_else(|| SavedJob::ended(&home, job))?;
    let (row, inputs, outputs) = saved.open().ok()?;
    let manifest = Arc::new(row.manifest.body);
    let inputs = Arc::new(inputs);
    let outputs = Arc::new(outputs);
    let chunk = chunk.checked_sub(manifest.description.first_chunk)?;
    let output = outputs.standing_for(chunk, outputs.get(chunk)?).ok()?.pop()?;
    let mut found = [Finding::of_output(chunk, &output, me)];
    ChunkLabels::new(Segment { manifest, inputs, outputs }).complete(&mut found, me);
    let [found] = found;
    Some(found)
}
