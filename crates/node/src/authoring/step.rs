//! Step of this node's user: its handle, and the way of its output to a file.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::{Preview, StepEntry};
use essaim_jobs::{BlobId, BlobRef, Diagnostic, FailureNote, JobId};
use essaim_store::Inputs;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use tokio::sync::{mpsc, oneshot, watch};

use crate::observing::diagnosis::standby::StandbyNotice;

/// Function that returns the names of the hosts whose workers are still starting, or `None` once all hosts are given up.
pub type StartingHosts = Box<dyn Fn() -> Option<Vec<String>> + Send + Sync>;

/// Step for an open job.
#[derive(Debug)]
pub struct NewStep {
    pub job: JobId,
    /// Name of the step for people.
    pub name: String,
    pub entry: StepEntry,
    /// Files of the step.
    pub inputs: Arc<Inputs>,
    /// Blobs in the step's files that a member fetches.
    pub blobs: Vec<BlobRef>,
    /// One of them that is the output of another step, and has not arrived yet. It will be the file with this path.
    pub awaited: Option<(BlobRef, PathBuf)>,
    /// Identifier under which the home has the journal of a native step.
    pub run: Option<BlobId>,
    /// Record that the changes of such a step have been made.
    pub receipt: Option<Receipt>,
    /// True if this machine runs the step only if it is dropped.
    pub is_for_others: bool,
    /// True if no other machine gets the step, provided that this one can run it.
    pub stays_here: bool,
    /// True while the step has a client. Its changes wait for one.
    pub is_attended: watch::Receiver<bool>,
    /// Folder for the output.
    pub folder: PathBuf,
    /// Channel for news. They are dropped while it is full.
    pub news: mpsc::Sender<StepNews>,
    /// Channel for the end. The step is cancelled if it closes, and it is closed if the job takes no more steps.
    pub end: oneshot::Sender<StepEnd>,
}

/// Place that the output of a step gets together with its changes, without its files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub path: OsString,
    /// File that the client keeps locked. Once that has ended, a later command may look for receipts, so no changes are made.
    pub token: OsString,
}

/// File with the output of a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OutputFile {
    pub path: OsString,
    /// Name of its content, unless that is short.
    pub name: Option<BlobRef>,
}

/// News about an unfinished step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StepNews {
    /// The run with this number has printed some bytes. Others may be missing before them.
    Printed(u32, Pieces),
    /// The same for a run that may yet be dropped.
    Tentative(u32, Pieces),
    /// The step's run on another machine counts for nothing, for this reason, and the step runs here.
    Dropped(Diagnostic),
    /// The step's output has arrived, and its changes wait for a client.
    Held,
    /// The step runs again, for this reason.
    Again(Diagnostic),
    /// The step gets only this many cores, because no machine has more.
    Shrunk(u16),
    /// The step has run on this machine, because the others are still joining.
    Joining(Diagnostic),
    /// A run has made a long output, which is on its way. The step may still end with another one.
    Made(Preview),
    /// Earlier steps may have wrong outputs.
    Doubt(Diagnostic),
    /// The step is the chunk with this number in a job. Its client removes its checkpoints from the node's home.
    Appended(JobId, u32),
    /// A run has started its program.
    Begun,
    /// The step has outlived an earlier client, whose native run has this identifier.
    TakenUp(Option<BlobId>),
    /// No machine takes the steps of the job.
    Waiting {
        /// Label of each machine that has told its reason, with that.
        reasons: Vec<(String, StandbyNotice)>,
        /// True for the step of the job that has waited longest.
        is_first: bool,
        /// True if all machines refuse the job, except those that the node has not met.
        is_refused: bool,
    },
}

impl StepNews {
    /// Returns a message with a line for each of the reasons why a step is waiting.
    #[must_use]
    pub fn with_reasons(message: &str, reasons: &[(String, StandbyNotice)]) -> Diagnostic {
        let lines = reasons
            .iter()
            .map(|(machine, notice)| format!("\n  {machine}: {}", notice.text.message));
        let hint = reasons.first().map_or(
            "hosts may still be starting; `essaim peers` lists who is there",
            |(_, notice)| &notice.text.hint,
        );
        Diagnostic::new(format!("{message}{}", lines.collect::<String>()), hint)
    }
}

/// End of a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StepEnd {
    /// The step has an output from the machine with this label.
    Output(String, OutputFile),
    /// The step has failed, on the machine with this label if that matters.
    Failed(Option<String>, FailureNote),
}

/// Copies an output to a new file in `folder`, and returns its path. Blocks.
///
/// # Errors
/// Returns the system's error.
pub fn save_output(output: &Blob, folder: &Path) -> io::Result<PathBuf> {
    let file = NamedTempFile::new_in(folder)?;
    crate::views::copy(output, file.as_file())?;
    Ok(file.keep()?.1)
}
