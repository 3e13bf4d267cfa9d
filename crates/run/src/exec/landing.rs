//! End of a step at its author: its files are saved. A detached step stores what is needed for that with its job.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use essaim_jobs::{Diagnostic, printable_line};
use essaim_node::{ChunkLabels, Segment};
use essaim_service::report::format::count;
use essaim_service::report::{Error, FailedCommands, Reporter};
use essaim_store::SealedOutput;
use serde::{Deserialize, Serialize};

use super::ExecFiles;
use super::outputs::{self, Target};
use super::streams::Streams;
use crate::command::{Trace, secrets};
use crate::options::OutputOptions;
use crate::output::{Contents, JobLog, Loose, OutputError, Reader};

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
    /// Files of a step that writes among the user's, and so has no targets.
    pub(super) named: ExecFiles,
    /// True for the steps of a [series](super::Series).
    pub(super) is_series: bool,
    /// True for WebAssembly, which a stranger may run. Such a step is never detached.
    #[serde(skip)]
    pub(super) is_sandboxed: bool,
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

    /// Returns the place for the files that no option names. `home` is the home folder of the node.
    pub(super) fn loose(&self, home: &Path) -> Loose {
        Loose::new(home, &self.base, self.targets.iter().map(|target| &*target.path))
    }

    /// Saves the files in the output of a step that has ended with any `status`. A native step has a `trace`, unless it is shown no files. Blocks.
    pub(super) fn save(
        &self,
        home: &Path,
        output: &SealedOutput,
        status: u8,
        trace: Option<&mut Trace>,
        has_own_folder: bool,
    ) -> Result<(), OutputError> {
        if let Some(trace) = trace {
            trace.bring(output)?;
        }
        let missing =
            if has_own_folder { self.save_declared(home, output)? } else { self.named.missing() };
        let Some(missing) = missing.filter(|_| status == 0) else { return Ok(()) };
        let missing = printable_line(&missing.to_string_lossy());
        let message = format!("the command has not written `{missing}`");
        Err(OutputError::Failed(Error::new(message, "check the paths of --out")))
    }

    /// Saves the files that a step has left in its own folder. Returns an output that it has not written.
    fn save_declared(
        &self,
        home: &Path,
        output: &SealedOutput,
    ) -> Result<Option<PathBuf>, OutputError> {
        let contents = Contents::of(output, !self.is_sandboxed)?;
        let staged = outputs::stage(&self.targets, &contents, self.newest)?;
        if !self.is_sandboxed {
            let covered: Vec<_> = self.targets.iter().map(|target| target.inner.clone()).collect();
            self.loose(home).bring_rest(output, &self.folder, &covered)?;
        }
        let missing = staged.missing();
        staged.save().map(|()| missing)
    }

    /// Returns the reader of a job whose chunks are such steps. It prints their streams in order, and saves their files.
    /// It writes the job log of the `options`. If a command has failed, it sets `failure`.
    pub(crate) fn reader(
        self,
        home: PathBuf,
        mut trace: Option<Trace>,
        options: OutputOptions,
        reporter: Reporter,
        failure: Arc<OnceLock<Error>>,
    ) -> Reader {
        Box::new(move |segments, _| {
            let mut first_status = None;
            let mut failed = FailedCommands::default();
            let open_log = |path| JobLog::open(path, options.appends_log, Some(0), &reporter);
            let mut log = options.job_log.as_deref().map(open_log).transpose()?;
            for segment in segments {
                let Segment { manifest, outputs, .. } = &segment;
                let mut labels = ChunkLabels::new(segment.clone());
                for chunk in 0..manifest.chunks {
                    let output = outputs.wait(chunk).ok_or(OutputError::JobEnded)?;
                    let mut add_to_log = |status| match &mut log {
                        Some(log) => log.add_step(&segment, chunk, &output, status, &mut labels),
                        None => Ok(()),
                    };
                    // The follower reports a step without an exit status.
                    if outputs.given_up().contains(chunk) {
                        trace.iter_mut().for_each(Trace::skip);
                        add_to_log(0)?;
                        continue;
                    }
                    let mut status =
                        Streams::new(&reporter).map_err(OutputError::Refused)?.finish(&output)?;
                    let has_own_folder = manifest.description.program.has_own_folder();
                    match self.save(&home, &output, status, trace.as_mut(), has_own_folder) {
                        Ok(()) => {}
                        // Rejected changes fail only their own command, as without `--detach`.
                        Err(OutputError::Failed(error)) if self.is_series => {
                            let (message, hint) = error.parts();
                            let message = format!("command {}: {message}", chunk + 1);
                            reporter.warn(&Diagnostic::new(message, hint), "conflict");
                            status = status.max(1);
                        }
                        Err(error) => {
                            return Err(OutputError::Refused(self.error(error.of_step())));
                        }
                    }
                    if let Some(trace) =
                        trace.as_ref().filter(|_| status != 0 && first_status.is_none())
                    {
                        let sent = &manifest.description.env;
                        secrets::report_variables(&home, trace.id(), sent, &reporter);
                    }
                    add_to_log(status)?;
                    if status != 0 {
                        first_status.get_or_insert(status);
                        // Each script is read from the disk.
                        let is_named = self.is_series && !failed.has_more();
                        let script = is_named.then(|| labels.script(chunk)).flatten();
                        let name =
                            FailedCommands::quoted(printable_line(&script.unwrap_or_default()));
                        failed.add(failed.count(), &name, &format!("status {status}"));
                    }
                }
            }
            if let Some(first_status) = first_status {
                failure.get_or_init(|| self.failure(first_status, &failed));
            }
            Ok(())
        })
    }

    /// Returns the error for the commands that have failed.
    fn failure(&self, first_status: u8, failed: &FailedCommands) -> Error {
        let hint = "read what it has printed above";
        if self.is_series {
            let message = format!("{} failed: {failed}", count(failed.count(), "command"));
            Error::new(message, hint).with_status(failed.count().min(MOST_FAILED) as u8)
        } else {
            let message = format!("the command has ended with exit status {first_status}");
            self.error(Error::new(message, hint)).with_status(first_status)
        }
    }
}
