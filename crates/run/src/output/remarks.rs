//! Warnings at the end of a run whose chunks have succeeded, about what its outputs may lack, and about
//! files that lie among them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use essaim_jobs::{Diagnostic, printable_line};
use essaim_node::Segment;
use essaim_service::report::Reporter;
use essaim_service::report::format::count;
use essaim_store::SealedOutput;

/// Beginning of the lines that a worker adds to the standard error of a native program.
const OF_WORKER: &str = "essaim: ";
/// Maximum number of kinds of remarks, and of files, that a run names.
const NAMED: usize = 4;
/// Number of characters at the beginning of a remark that show its kind.
const KIND_CHARS: usize = 28;

/// Warnings of one run. All clones share them.
#[derive(Clone, Debug, Default)]
pub struct Remarks(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// For each kind, the first chunk with such a remark, the remark, and the number of further chunks.
    of_workers: BTreeMap<String, (u32, String, u64)>,
    /// Files that the run has not written, in folders that it has. One more than are named.
    earlier: Vec<String>,
    /// Files that were changed since the job, and are not replaced. One more than are named.
    spared: Vec<String>,
}

/// Divides the standard error of a native chunk into the program's text and the worker's remarks.
pub fn split_remarks(stderr: &str) -> (&str, &str) {
    let remarks = stderr.split_inclusive('\n').rev().take_while(|line| line.starts_with(OF_WORKER));
    stderr.split_at(stderr.len() - remarks.map(str::len).sum::<usize>())
}

/// Adds paths to a list, until it has one more than are named.
fn add_paths(list: &mut Vec<String>, paths: impl Iterator<Item = impl AsRef<Path>>) {
    let room = (NAMED + 1).saturating_sub(list.len());
    list.extend(paths.take(room).map(|path| printable_line(&path.as_ref().to_string_lossy())));
}

fn listed(paths: &[String]) -> Option<String> {
    let more = if paths.len() > NAMED { " and more" } else { "" };
    (!paths.is_empty()).then(|| paths[..paths.len().min(NAMED)].join(", ") + more)
}

impl Remarks {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Examines the output of a chunk. Reads the disk.
    pub fn add(&self, segment: &Segment, chunk: u32, sealed: &SealedOutput) {
        let stderr = if segment.manifest.is_native() { sealed.stderr() } else { return };
        let mut state = self.state();
        for remark in split_remarks(&stderr).1.lines().map(|line| &line[OF_WORKER.len()..]) {
            let kind: String = remark.chars().take(KIND_CHARS).collect();
            if let Some((.., more)) = state.of_workers.get_mut(&kind) {
                *more += 1;
            } else if state.of_workers.len() < NAMED {
                state.of_workers.insert(kind, (segment.number(chunk), printable_line(remark), 0));
            }
        }
    }

    /// Adds files that the run has not written, but that lie among those that it has.
    pub fn add_earlier(&self, files: impl Iterator<Item = impl AsRef<Path>>) {
        add_paths(&mut self.state().earlier, files);
    }

    /// Adds a file that is not replaced, because it was changed since the job.
    pub fn add_spared(&self, file: &Path) {
        add_paths(&mut self.state().spared, [file].into_iter());
    }

    /// Sends the warnings.
    pub fn report(&self, reporter: &Reporter) {
        let State { of_workers, earlier, spared } = &*self.state();
        let warn = |message: &str, hint, name| reporter.warn(&Diagnostic::new(message, hint), name);
        for (chunk, remark, more) in of_workers.values() {
            let (message, hint) = remark.rsplit_once("; ").unwrap_or((remark, ""));
            let more =
                if *more > 0 { format!(" and {}", count(*more, "other")) } else { String::new() };
            warn(&format!("on chunk {chunk}{more}, {message}"), hint, "remark");
        }
        if let Some(files) = listed(earlier) {
            let message =
                format!("among the results are files that this run has not written: {files}");
            let hint = "if they are of an earlier run, delete them, or choose a new folder";
            warn(&message, hint, "earlier-files");
        }
        if let Some(files) = listed(spared) {
            let message =
                format!("files that have changed since the job stay as they are: {files}");
            warn(&message, "delete them to get those of the job", "changed-files");
        }
    }
}
