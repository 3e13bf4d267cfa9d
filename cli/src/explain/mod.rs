//! `essaim explain`: prints why a job is waiting or has failed, and what to do.

mod debug_commands;
mod diagnosis;
mod given;
mod served;

use std::path::Path;

use essaim_jobs::{Diagnostic, printable_line};
use essaim_node::{Cause, Detail, Finding, JobOutcome, JobSnapshot, JobStage};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use self::debug_commands::DebugCommands;
use self::given::Given;
use super::args::Explain;
use super::console::{Console, print, print_text};
use super::fail::Fail;
use super::format::{counts, short};
use super::jobs::catalog::{Catalog, state_name};
use super::jobs::{ending, job_prefix, remedy, result};
use super::node::NodeOptions;

pub use diagnosis::{hint, sentence};
pub use served::Served;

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
    stage: JobStage,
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
    let detail = Detail::Findings(wanted.chunk);
    let Catalog { jobs, silences } =
        Catalog::read(&options.homes()?, &prefix.unwrap_or_default(), detail).await?;
    silences.iter().for_each(|silence| console.warn(silence, "no-answer"));
    let mut reports = Vec::new();
    for (job, home) in jobs.iter().filter(|(job, _)| job.is_stored()) {
        reports.push(Report::new(job, home, wanted.chunk)?);
    }
    let served =
        Some(Served::here(options)?).filter(|served| wanted.job.is_none() && !served.is_empty());
    if reports.is_empty() && (!jobs.is_empty() || served.is_none()) {
        let (last, home) = jobs.first().ok_or_else(|| nothing_known(wanted.job.as_deref()))?;
        reports.push(Report::new(last, home, wanted.chunk)?);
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
    /// Creates the report on a job of the given home. The job's findings concern `chunk`, if it is given.
    ///
    /// # Errors
    /// Returns an error if the job has no such chunk.
    fn new(job: &JobSnapshot, home: &Path, chunk: Option<u32>) -> Result<Report, Fail> {
        check_chunk(&job.job.short(), chunk, job.first_chunk, job.chunks.into())?;
        let progress = counts(job.chunks.into(), job.sealed.into(), job.failed.into(), "here");
        let command = job.outcome.as_ref().and_then(|outcome| outcome.command.as_deref());
        let report = Report {
            job: job.job.to_string(),
            name: job.name.clone(),
            stage: job.stage,
            result: None,
            progress: format!("{progress}, {}", state_name(job.stage)),
            findings: job.findings.clone(),
            seed: job.seed.clone(),
            more: DebugCommands::of(home, job.job, command, &job.findings),
            given: Given::of(home, Some(job.job)),
        };
        Ok(match (job.stage, job.end()) {
            (JobStage::Awaited | JobStage::Ended, Some(outcome)) => report.ended(outcome),
            _ => report,
        })
    }

    /// Adds to a report how its job has ended, and what can still be done.
    fn ended(mut self, outcome: &JobOutcome) -> Report {
        let ends = [Cause::Done, Cause::Cancelled, Cause::SomeFailed];
        for finding in &mut self.findings {
            if finding.chunk.is_none() && ends.contains(&finding.cause) {
                finding.hint.get_or_insert_with(|| remedy(finding.cause, Some(outcome)));
            }
        }
        Report {
            name: outcome.name.clone(),
            stage: JobStage::Ended,
            result: Some(result(outcome)),
            progress: ending(outcome),
            ..self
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
            fields["state"] = state_name(self.stage).into();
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
