//! Notes that `essaim run` stores with a job: where the output goes, which files were read, and how
//! the input was split. Jobs from other machines have none.

use std::collections::HashSet;
use std::ffi::OsString;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf, absolute};

use essaim_jobs::{Diagnostic, JobId};
use essaim_os::file::is_of_this_process;
use essaim_service::report::Reporter;
use essaim_store::{ChunkSizeKey, JobFiles, SavedJob, StoredChunkSize};
use serde::{Deserialize, Serialize};

use crate::options::{OutputOptions, is_dash};
use crate::used_files::{Purpose, UsedFiles};

/// Notes of a job. They are stored as JSON, and all paths in them are absolute.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Remembered {
    /// Folder in which the command was given. The paths of output files begin there.
    folder: Option<OsString>,
    file: Option<OsString>,
    results: Option<OsString>,
    job_log: Option<OsString>,
    appends_log: bool,
    tag: bool,
    unordered: bool,
    csv: bool,
    heading: Option<NonZeroU64>,
    value_names: Vec<String>,
    /// Files that the command has read, beside those that the job itself lists.
    sources: Vec<(Purpose, OsString)>,
    /// Inodes of the data files that the command has found.
    data_inodes: HashSet<u64>,
    /// Chunk size that the command has chosen, with the key of the work.
    pub size: Option<(ChunkSizeKey, StoredChunkSize)>,
    /// Places of the files of a job whose chunks are steps, as a `Landing`.
    pub landing: Option<serde_json::Value>,
}

impl Remembered {
    /// Creates the notes of a command in the current folder, which reads `sources`.
    pub fn new(
        sources: impl Iterator<Item = (Purpose, PathBuf)>,
        size: Option<(ChunkSizeKey, StoredChunkSize)>,
    ) -> Remembered {
        let sources = sources.filter_map(|(purpose, path)| Some((purpose, lasting(&path)?)));
        let folder = std::env::current_dir().ok().map(Into::into);
        let notes =
            Remembered { folder, sources: sources.collect(), size, ..Remembered::default() };
        let data_inodes = notes.sources_now(|purpose| purpose == Purpose::Data).data_inodes();
        Remembered { data_inodes, ..notes }
    }

    /// Returns the notes of a stored job. They are empty if it has none.
    pub fn of(job: &JobFiles) -> Remembered {
        Remembered::decode(&job.notes().unwrap_or_default())
    }

    /// Returns the notes that [`Remembered::encode`] has written.
    pub fn decode(notes: &[u8]) -> Remembered {
        serde_json::from_slice(notes).unwrap_or_default()
    }

    /// Returns the notes in the form in which they are stored.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Replaces the notes of an unfinished job, and warns if that fails.
    pub fn store(&self, reporter: &Reporter, home: &Path, job: JobId) {
        if let Err(error) = SavedJob::replace_notes(home, job, &self.encode()) {
            let message =
                format!("job {} cannot remember where its output goes: {error}", job.short());
            let hint = "give the options again if you need `essaim attach`";
            reporter.warn(&Diagnostic::new(message, hint), "not-remembered");
        }
    }

    /// Replaces the remembered destination of the output.
    pub fn with_output(self, output: &OutputOptions) -> Remembered {
        let lasting = |path: &Option<PathBuf>| path.as_deref().and_then(lasting);
        Remembered {
            file: lasting(&output.file),
            results: lasting(&output.folder),
            job_log: lasting(&output.job_log),
            appends_log: output.appends_log,
            tag: output.tag,
            unordered: output.unordered,
            csv: output.csv,
            heading: output.heading,
            value_names: output.value_names.clone(),
            ..self
        }
    }

    /// Returns the destination of the output. The options in `given` replace the remembered ones,
    /// and those that they contradict.
    pub fn output(&self, given: OutputOptions) -> OutputOptions {
        let path = |path: &Option<OsString>| path.as_ref().map(PathBuf::from);
        let (job_log, appends_log) = match given.job_log {
            Some(log) => (Some(log), given.appends_log),
            None => (path(&self.job_log), self.appends_log),
        };
        let is_shaped = given.tag || given.csv || given.heading.is_some();
        let is_one_text = given.file.is_some() || given.unordered || is_shaped;
        let value_names = self.value_names.clone();
        let folder =
            if is_one_text { given.folder } else { given.folder.or_else(|| path(&self.results)) };
        if folder.is_some() {
            let plain = OutputOptions::default();
            return OutputOptions { folder, job_log, appends_log, value_names, ..plain };
        }
        OutputOptions {
            unordered: given.unordered || (self.unordered && !given.keep_order),
            keep_order: given.keep_order,
            tag: given.tag || (self.tag && !given.csv),
            csv: given.csv || (self.csv && !given.tag),
            heading: given.heading.or(self.heading),
            value_names,
            file: given.file.or_else(|| path(&self.file)),
            folder,
            job_log,
            appends_log,
            is_kept: false,
        }
    }

    /// Returns the options `given` with the remembered form of the output, such as its tags.
    pub fn form(&self, given: OutputOptions) -> OutputOptions {
        Remembered {
            file: None,
            results: None,
            job_log: None,
            unordered: false,
            appends_log: false,
            ..self.clone()
        }
        .output(given)
    }

    /// Returns the folder at which the paths of output files begin. It is empty if that is the
    /// current folder.
    pub fn base(&self) -> PathBuf {
        let folder = self.folder.as_ref().map(PathBuf::from);
        folder
            .filter(|folder| std::env::current_dir().ok().as_ref() != Some(folder))
            .unwrap_or_default()
    }

    /// Returns the files that the job's command has read, beside those that the job itself lists.
    /// Files that have appeared in a data folder since then do not count, such as the job's log.
    pub fn used(&self) -> UsedFiles {
        let mut used = self.sources_now(|_| true);
        used.retain_data(&self.data_inodes);
        used
    }

    fn sources_now(&self, is_wanted: impl Fn(Purpose) -> bool) -> UsedFiles {
        let mut used = UsedFiles::default();
        for (purpose, path) in self.sources.iter().filter(|(purpose, _)| is_wanted(*purpose)) {
            used.add_read(path.as_ref(), *purpose);
        }
        used
    }
}

/// Returns the path by which another process finds a file, if there is one.
fn lasting(path: &Path) -> Option<OsString> {
    if is_dash(path) || is_of_this_process(path) {
        return None;
    }
    absolute(path).ok().map(Into::into)
}

/// Returns the size of a stored job's chunks, if essaim has chosen it.
#[must_use]
pub fn chosen_block(job: &JobFiles) -> Option<u64> {
    Remembered::of(job).size.map(|(_, size)| size.block)
}
