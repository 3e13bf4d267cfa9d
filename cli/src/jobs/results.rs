//! `essaim results`: prints the part of a job's output that is stored on this machine.

use std::sync::Arc;

use essaim_jobs::{Diagnostic, NodeId};
use essaim_worker::StopFlag;

use super::ended::{EndedJob, counts, remedy};
use super::find::{self, Unavailable};
use super::reducer::{compile_reducer, is_reduced, with_data};
use crate::args::Results;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::chunk;
use crate::node::NodeOptions;
use crate::options::OutputOptions;
use crate::run::Failures;
use crate::run::output::{Destination, Folding, OutputError, write_outputs};
use essaim::node::{ChunkLabels, Progress, Segment, saved_progress};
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
    let (home, saved) = match find::open(options, &results.job).await {
        Err(Unavailable::Ended(ended)) => return print_ended(console, &ended, &output),
        found => found?,
    };
    let rest = format!("`essaim attach {}` gets the others", saved.id().short());
    print(console, &home, saved, &output, &rest)
}

/// Prints the outputs of an ended job, if they are still on this machine. Blocks.
///
/// # Errors
/// Returns an error if an output is missing, or if the home of the job cannot be used.
pub fn print_ended(console: Console, ended: &EndedJob, output: &OutputOptions) -> Result<(), Fail> {
    let (home, saved) = ended.open()?;
    if saved.row().manifest.body.program.len == 0 {
        let message = "an older essaim has kept this job without its program: these are the \
                       outputs of its chunks, not reduced to one result";
        let hint = "if the program has a function `reduce`, run the job again";
        console.warn(&Diagnostic::new(message, hint), "unreduced");
    }
    let rest = remedy(ended.outcome.cause(), ended.outcome.command.as_deref());
    print(console, &home, saved, output, &rest)
}

/// Prints the stored outputs of a job. `rest` says how to get those that are missing. Blocks.
fn print(
    console: Console,
    home: &Home,
    saved: SavedJob,
    output: &OutputOptions,
    rest: &str,
) -> Result<(), Fail> {
    let me = home.keypair("node").map_err(|e| Fail::of(&e, e.hint()))?;
    tokio::task::block_in_place(|| write(console, saved, output, NodeId(me.public()), rest))
}

/// Writes the stored outputs of a job to their destination. `me` is this machine's node, and `rest`
/// says how to get the missing outputs.
fn write(
    console: Console,
    saved: SavedJob,
    output: &OutputOptions,
    me: NodeId,
    rest: &str,
) -> Result<(), Fail> {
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
    let to = Destination::open(console, output, true)?.with_files_of(&row)?;
    let (inputs, outputs) = (Arc::new(inputs), Arc::new(outputs));
    let segment = Segment { manifest: Arc::new(row.manifest.body), inputs, outputs };
    match write_outputs(std::iter::once(segment.clone()), to, fold, &StopFlag::default()) {
        Ok(()) | Err(OutputError::AllFailed) => {
            let mut failures = Failures::new(me);
            failures.add(&segment);
            failures.error(true).map_or(Ok(()), Err)
        }
        Err(OutputError::JobEnded) => {
            let (reason, more) = explain_end(segment, output);
            Err(incomplete(&progress, &reason, rest, more))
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
        Some(file) => {
            let reason = format!("{} is not written before all are", file.display());
            (reason, "without -o, those that are here are printed")
        }
        None if output.unordered => (String::new(), ""),
        None => {
            let sealed = segment.outputs.sealed();
            let missing = (0..).find(|chunk| !sealed.contains(*chunk)).unwrap_or(0);
            let mut labels = ChunkLabels::new(segment);
            let input = labels.of(missing).text();
            let missing = chunk(labels.number(missing), input.as_deref());
            (format!("the output ends before {missing}"), more)
        }
    }
}
