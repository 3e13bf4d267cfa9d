//! End of a step at its author: its files are saved. A detached step stores what is needed for that with its job.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use essaim_jobs::{Diagnostic, printable_line};
use essaim_node::Segment;
use essaim_service::report::format::count;
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use serde::{Deserialize, Serialize};

use super::ExecFiles;
use super::outputs::{self, Target};
use super::streams::Streams;
use crate::as_here::Trace;
use crate::output::{OutputError, Reader, unreadable};

/// Highest exit status for the failed steps of a series, as in GNU parallel.
const MOST_FAILED: u64 = 101;

/// Places of the files of a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Landing {
    /// Name of the step for people.
    pub(super) name: String,
    /// Folder at which relative paths begin. It is empty for the working folder.
    pub(super) base: PathBuf,
    /// Outputs, and then logs.
    pub(super) targets: Vec<Target>,
    /// True if the working folder is among the outputs.
    pub(super) returns_rest: bool,
    /// Path of the working folder in the step's tree.
    pub(super) folder: String,
    /// Time of the newest input.
    pub(super) newest: SystemTime,
    /// Files of a step with `--as-here`, which has no targets.
    pub(super) named: ExecFiles,
    /// True for the steps of a [series](super::Series). Their changes come home with any status.
    pub(super) is_series: bool,
}

impl Landing {
    /// Returns the same places for a command that may run in another folder.
    pub(super) fn anchored(&self) -> std::io::Result<Landing> {
        let base = std::env::current_dir()?;
        let targets = self.targets.iter().map(|target| target.below(&base)).collect();
        Ok(Landing { targets, named: self.named.below(&base), base, ..self.clone() })
    }

    /// Names the step in an error.
    pub(super) fn error(&self, error: Error) -> Error {
        if error.parts().0.is_empty() {
            error
        } else {
            error.in_context(format!("step {}", self.name))
        }
    }

    /// Saves the logs in an output, and after the `status` 0 the other files. A step with `--as-here` has a `trace`. Blocks.
    pub(super) fn save(
        &self,
        output: &SealedOutput,
        status: u8,
        trace: Option<&mut Trace>,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        if let Some(trace) = trace {
            let logs = (status != 0 && !self.is_series).then(|| self.named.real_logs());
            trace.bring(output, logs.as_deref())?;
            return if status == 0 { self.named.check_outputs() } else { Ok(()) };
        }
        let (written, tree) =
            output.written_tree().map_err(|error| unreadable(&error).of_step())?;
        let candidates = if self.returns_rest { &written.files[..] } else { &[] };
        let paths = candidates.iter().map(|(path, _)| path.as_str());
        let mut targets = self.targets.clone();
        for (inner, path) in outputs::rest(paths, &self.folder, &self.targets) {
            if self.base.join(Path::new(path)).symlink_metadata().is_ok() {
                let name = &self.name;
                let path = printable_line(path);
                let message =
                    format!("step {name} has written `{path}`, which is not replaced here");
                reporter
                    .warn(&Diagnostic::new(message, "name it among the outputs"), "not-replaced");
            } else {
                targets.push(Target::new(path, inner.to_owned(), false)?.below(&self.base));
            }
        }
        outputs::save(&targets, &written.files, &tree, status == 0, self.newest)
            .map_err(OutputError::of_step)
    }

    /// Returns the reader of a job whose chunks are such steps. It prints their streams in order, and saves their files.
    /// If a command has failed, it sets `failure`.
    pub(crate) fn reader(
        self,
        mut trace: Option<Trace>,
        reporter: Reporter,
        failure: Arc<OnceLock<Error>>,
    ) -> Reader {
        Box::new(move |segments, _| {
            let mut statuses = Vec::new();
            for Segment { manifest, outputs, .. } in segments {
                for chunk in 0..manifest.chunks {
                    let output = outputs.wait(chunk).ok_or(OutputError::JobEnded)?;
                    // The follower reports a step without an exit status.
                    if outputs.given_up().contains(chunk) {
                        trace.iter_mut().for_each(Trace::skip);
                        continue;
                    }
                    let mut status =
                        Streams::new(&reporter).map_err(OutputError::Refused)?.finish(&output)?;
                    if let Err(error) = self.save(&output, status, trace.as_mut(), &reporter) {
                        if !self.is_series || !trace.as_ref().is_some_and(Trace::has_saved_latest) {
                            return Err(OutputError::Refused(self.error(error)));
                        }
                        // A conflict fails only its own command, as without `--detach`.
                        let (message, hint) = error.parts();
                        let message = format!("command {}: {message}", chunk + 1);
                        reporter.warn(&Diagnostic::new(message, hint), "conflict");
                        status = status.max(1);
                    }
                    statuses.extend((status != 0).then_some(status));
                }
            }
            if let Some(error) = self.failure(&statuses) {
                failure.get_or_init(|| error);
            }
            Ok(())
        })
    }

    /// Returns the error for the exit statuses of the commands that have failed, if any has.
    fn failure(&self, statuses: &[u8]) -> Option<Error> {
        let first = *statuses.first()?;
        let hint = "read what it has printed above";
        Some(if self.is_series {
            let failed = statuses.len() as u64;
            let message = format!("{} failed", count(failed, "command"));
            Error::new(message, hint).with_status(failed.min(MOST_FAILED) as u8)
        } else {
            let message = format!("the command has ended with exit status {first}");
            self.error(Error::new(message, hint)).with_status(first)
        })
    }
}
