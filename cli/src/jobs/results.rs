//! `essaim results`: prints the part of a job's output that is stored on this machine.

use essaim_jobs::JobId;
use essaim_node::Cause;
use essaim_run::{OutputOptions, stored};
use essaim_service::Storage;
use tokio::task::block_in_place;

use super::ended::{EndedJob, failed_fold, is_over, remedy};
use super::find::{self, Unavailable};
use crate::args::Results;
use crate::console::Console;
use crate::fail::Fail;
use crate::node::NodeOptions;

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
    let (home, job) = match find::read(options, &results.job).await {
        Err(Unavailable::Ended(ended)) => return print_ended(console, &ended, &output).await,
        found => found?,
    };
    let rest = format!("`essaim attach {}` gets the others", job.id().short());
    block_in_place(|| stored::write(&home, &job, &output, &console.reporter(), &rest))
}

/// Prints the outputs of an ended job.
///
/// # Errors
/// Returns an error if the outputs are not on this machine any more, if one is missing, or if they
/// cannot be folded or written.
pub async fn print_ended(
    console: Console,
    EndedJob { home, outcome }: &EndedJob,
    output: &OutputOptions,
) -> Result<(), Fail> {
    let home = Storage::InUse(home.clone());
    let is_unfolded =
        failed_fold(outcome).is_some() && output.can_fold() && outcome.sealed < outcome.chunks;
    let job = JobId::parse(&outcome.job).map(|job| home.job(job)).transpose()?.flatten();
    let gone = match outcome.cause() {
        _ if is_unfolded => "",
        Cause::Done => "; its outputs were printed or saved then, and essaim's copy is deleted",
        _ => "; its outputs are not on this machine",
    };
    let job = match job {
        Some(job) if !is_unfolded => job,
        _ => {
            let over = is_over(outcome);
            let (message, hint) = over.parts();
            return Err(Fail::new(format!("{message}{gone}"), hint));
        }
    };
    let rest = remedy(outcome.cause(), Some(outcome));
    block_in_place(|| stored::write(&home, &job, output, &console.reporter(), &rest))
}
