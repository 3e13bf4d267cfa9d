//! Ended jobs. Each home remembers the outcomes of its latest jobs. All commands say the same about
//! an ended job: how and when it ended, and what can still be done.

use std::path::PathBuf;

use essaim_jobs::printable_line;
use essaim_jobs::version::RELEASE;
use essaim_node::{Cause, Finding, JobOutcome};

use crate::command_line::in_this_folder;
use crate::fail::Fail;
use crate::format::{age, counts, short};

/// Job that has ended.
#[derive(Debug)]
pub struct EndedJob {
    /// Home folder from which the job was submitted.
    pub home: PathBuf,
    /// Outcome of the job.
    pub outcome: JobOutcome,
}

/// Describes how and when a job ended, such as `ended 5s ago, 4 of 7 chunks done, 3 failed`.
pub fn ending(outcome: &JobOutcome) -> String {
    let how = match result(outcome) {
        "done" => "ended",
        other => other,
    };
    let JobOutcome { chunks, sealed, failed, .. } = *outcome;
    let chunks = counts(chunks.into(), sealed.into(), failed.into(), "done");
    let fold = if failed_fold(outcome).is_some() { ", but not folded" } else { "" };
    format!("{how} {}, {chunks}{fold}", age(outcome.ended_ms))
}

/// Returns the result of a job in one word, for programs: `done`, `cancelled` or `failed`. A job
/// that was allowed to finish without some chunks is done.
pub fn result(outcome: &JobOutcome) -> &'static str {
    match outcome.cause() {
        Cause::Done | Cause::SomeFailed => "done",
        Cause::Cancelled => "cancelled",
        _ => "failed",
    }
}

/// Returns the reason why the outputs of a job could not be folded, if that has ended the job.
pub fn failed_fold(outcome: &JobOutcome) -> Option<&Finding> {
    outcome.findings.first().filter(|found| found.is_of_fold())
}

/// Returns what can still be done about a job that has ended for the given reason, with its `outcome` if that is known.
pub fn remedy(cause: Cause, outcome: Option<&JobOutcome>) -> String {
    let command = outcome.and_then(|outcome| outcome.command.as_deref());
    let plain = match command {
        Some(command) => format!("`{}`", in_this_folder(command)),
        None => "the same command".to_owned(),
    };
    if outcome.is_some_and(|outcome| outcome.reusable_in.as_deref() != Some(RELEASE)) {
        return format!(
            "{plain} runs all chunks again, as another version of essaim began the job"
        );
    }
    let has = |command: &str, option| {
        command.split(' ').take_while(|word| *word != "--").any(|word| word == option)
    };
    let has_drawn_seed = outcome.is_some_and(|outcome| outcome.seed.is_some())
        && command.is_none_or(|command| !has(command, "--seed"));
    let command = match command {
        Some(command) if has(command, "--native") && has(command, "--detach") => {
            return format!("{plain} runs all chunks again");
        }
        Some(command) if has(command, "--native") && has(command, "--cache") => {
            return format!(
                "{plain} runs only the chunks that are not done, or whose files have changed"
            );
        }
        Some(command) if has(command, "--native") => {
            return format!("{plain} runs all chunks again, as the job had no --cache");
        }
        Some(command) if has(command, "--no-cache") => format!("without --no-cache, {plain}"),
        _ => plain,
    };
    let effect = match cause {
        Cause::Done if has_drawn_seed => {
            "prints the output again; results that this machine still has are not computed again, \
             unless they depend on random numbers or the date"
        }
        Cause::Done => {
            "prints the output again; results that this machine still has are not computed again"
        }
        Cause::SomeFailed => "runs only what failed",
        _ => "runs only what was not done",
    };
    format!("{command} {effect}")
}

/// Returns the error of a command that needs an unfinished job.
pub fn is_over(outcome: &JobOutcome) -> Fail {
    let job = short(&outcome.job);
    let name = printable_line(&outcome.name);
    let cause = outcome.cause();
    let more = match cause {
        Cause::Done | Cause::Cancelled => String::new(),
        _ => format!("`essaim explain {job}` tells why\n"),
    };
    let has_remedy = |found: &&Finding| found.is_of_fold() || result(outcome) != "failed";
    let own = outcome.findings.first().filter(has_remedy).and_then(|found| found.hint.clone());
    let remedy = own.unwrap_or_else(|| remedy(cause, Some(outcome)));
    Fail::new(format!("job {job} {name}: {}", ending(outcome)), more + &remedy)
}
