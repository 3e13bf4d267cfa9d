//! `essaim results`: prints the part of a job's output that is stored on this machine.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::{Diagnostic, NodeId};
use essaim_worker::StopFlag;

use super::ended::{EndedJob, counts, failed_fold, is_over, remedy};
use super::find::{self, Unavailable};
use super::reducer::{compile_reducer, is_reduced, with_data};
use crate::args::Results;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::chunk;
use crate::node::NodeOptions;
use crate::options::OutputOptions;
use crate::run::output::{Destination, Folding, OutputError, not_folded, write_outputs};
use crate::run::{Failures, check_stored};
use essaim::node::{ChunkLabels, Progress, Segment, record_fold, saved_progress};
use essaim::store::{Home, SavedJob};

/// Prints the stored outputs of a job, in the order of its chunks.
///
/// # Errors
/// Returns an error if an output is missing; the outputs before the first missing one are printed
/// nevertheless.
pub async fn results(
    console: Console,
    options: &NodeOptions,
    results: &Results,
) -> Result<(), Fail> {
    let output = results.out.options();
    let destination = |home: &Home, saved: &SavedJob| {
        checked_destination(console, Some((home, saved)), &output, PathBuf::new(), None)
    };
    let (home, saved) = match find::open(options, &results.job).await {
        Err(Unavailable::Ended(ended)) => {
            let (home, saved) = ended.open()?;
            let to = destination(&home, &saved)?;
            return print_ended(&ended, (home, saved), &output, to);
        }
        found => found?,
    };
    let rest = format!("`essaim attach {}` gets the others", saved.id().short());
    let to = destination(&home, &saved)?;
    tokio::task::block_in_place(|| write(&home, saved, &output, to, &rest))
}

/// Returns the destination for the output of a job, after checking all files that would be written.
/// `stored` is the job, if it is on this machine. The paths of output files begin at `base`, and
/// `key` is a file with the author's key. Blocks.
///
/// # Errors
/// Returns an error if a file that the job or the command uses would be replaced, or if a place
/// cannot be written.
pub fn checked_destination(
    console: Console,
    stored: Option<(&Home, &SavedJob)>,
    output: &OutputOptions,
    base: PathBuf,
    key: Option<&Path>,
) -> Result<Destination, Fail> {
    if stored.is_some_and(|(_, saved)| saved.row().manifest.body.program.len == 0) {
        let message = "an older essaim has kept this job without its program: these are the \
                       outputs of its chunks, not reduced to one result";
        let hint = "if the program has a function `reduce`, run the job again";
        console.warn(&Diagnostic::new(message, hint), "unreduced");
    }
    // The check opens the job, which the caller still needs.
    let again = stored.and_then(|(home, saved)| {
        SavedJob::find(home, saved.id()).ok()?.or_else(|| SavedJob::ended(home, saved.id()))
    });
    let used = tokio::task::block_in_place(|| check_stored(again, output, &base, key))?;
    Ok(Destination::new(console, output)?.beside(Arc::new(used), base))
}

/// Prints the outputs of an ended job, which [`EndedJob::open`] has opened. Blocks.
///
/// # Errors
/// Returns an error if an output is missing, or if the outputs cannot be folded or written.
pub fn print_ended(
    ended: &EndedJob,
    (home, saved): (Home, SavedJob),
    output: &OutputOptions,
    to: Destination,
) -> Result<(), Fail> {
    let outcome = &ended.outcome;
    if failed_fold(outcome).is_some() && output.can_fold() && outcome.sealed < outcome.chunks {
        return Err(is_over(outcome));
    }
    let rest = remedy(outcome.cause(), outcome.command.as_deref());
    tokio::task::block_in_place(|| write(&home, saved, output, to, &rest))
}

/// Writes the stored outputs of a job to their destination. `rest` says how to get the missing
/// outputs. Blocks.
fn write(
    home: &Home,
    saved: SavedJob,
    output: &OutputOptions,
    to: Destination,
    rest: &str,
) -> Result<(), Fail> {
    let me = NodeId(home.keypair("node").map_err(|e| Fail::of(&e, e.hint()))?.public());
    let job = saved.id();
    let progress = saved_progress(&saved).map_err(|e| Fail::of(&e, e.hint()))?;
    if is_reduced(&saved, output)? && progress.sealed < progress.chunks {
        let name = saved.row().manifest.body.name.as_str();
        let reason = format!("{name} folds its outputs, which needs all of them");
        let more = "--results DIR writes those that are here to files";
        return Err(incomplete(&progress, &reason, rest, more));
    }
    let program = compile_reducer(&saved, output)?;
    let (row, inputs, outputs) = saved.open().map_err(|e| Fail::of(&e, e.hint()))?;
    let fold =
        program.map(|program| with_data(program, &row.manifest.body, &inputs)).transpose()?;
    let fold = fold.map(|fold| Folding { fold, combiner: None });
    outputs.close();
    let (to, folds) = (to.with_files_of(&row)?, fold.is_some());
    let (inputs, outputs) = (Arc::new(inputs), Arc::new(outputs));
    let segment = Segment { manifest: Arc::new(row.manifest.body), inputs, outputs };
    match write_outputs(std::iter::once(segment.clone()), to, fold, &StopFlag::default()) {
        Ok(()) | Err(OutputError::AllFailed) => {
            if folds {
                record_fold(home, job, None);
            }
            let mut failures = Failures::new(me);
            failures.add(&segment);
            failures.error(true).map_or(Ok(()), Err)
        }
        Err(OutputError::JobEnded) => {
            let (reason, more) = explain_end(segment, output);
            Err(incomplete(&progress, &reason, rest, more))
        }
        Err(OutputError::NotFolded(note)) => {
            record_fold(home, job, Some(&note));
            Err(not_folded(&note))
        }
        Err(OutputError::Full(message)) => {
            Err(Fail::new(message, "free some space, or write to another disk"))
        }
        Err(OutputError::Lost(fail) | OutputError::Refused(fail) | OutputError::Failed(fail)) => {
            Err(fail)
        }
    }
}

/// Returns the error for a job of which only a part is here. `reason` says what that means for the
/// output, `rest` how to get the missing outputs, and `more` how to get all that are here. `reason`
/// and `more` may be empty.
fn incomplete(progress: &Progress, reason: &str, rest: &str, more: &str) -> Fail {
    let (chunks, sealed) = (progress.chunks.into(), progress.sealed.into());
    let here = counts(chunks, sealed, progress.given_up.into(), "are here");
    let join = |text: &str| if text.is_empty() { String::new() } else { format!("; {text}") };
    let hint = format!("{rest}{}", join(more));
    Fail::new(format!("{here}{}", join(reason)), hint)
}

/// Explains where the output of an incomplete job ends, and how to get all that is here.
fn explain_end(segment: Segment, output: &OutputOptions) -> (String, &'static str) {
    let more = "--unordered prints all that are here";
    match &output.file {
        _ if output.folder.is_some() => (String::new(), ""),
        Some(file) if !output.is_printed() => {
            let reason = format!("{} is not written before all are", file.display());
            (reason, "without -o, those that are here are printed")
        }
        _ if output.unordered => (String::new(), ""),
        _ => {
            let sealed = segment.outputs.sealed();
            let missing = (0..).find(|chunk| !sealed.contains(*chunk)).unwrap_or(0);
            let mut labels = ChunkLabels::new(segment);
            let input = labels.of(missing).text();
            let missing = chunk(labels.number(missing), input.as_deref());
            (format!("the output ends before {missing}"), more)
        }
    }
}
