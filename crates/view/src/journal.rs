//! Files in the folder `views` of a home, through which the author's command and its node work together. They may be two
//! processes. Each file is a list of records, to which both append.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use essaim_jobs::{BlobId, JobId};
use serde::{Deserialize, Serialize};

use crate::lessons::Lessons;
use crate::log::{FOLDER, Log};
use crate::scope::{Grant, Scope};
use crate::wire::{RawPath, Setting, Variable};

/// Time after which a file in the folder is deleted if nothing has been added.
const UNUSED: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Extension of a journal.
const RUN: &str = "run";
/// Extension of an empty file that keeps the files of its run, however old they are.
const KEPT: &str = "kept";

/// Record in the journal of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Record {
    /// First record, with the key under which similar runs share what they have needed.
    Begun(Box<Setting>, BlobId),
    Granted(Vec<Grant>),
    /// Record that nothing reads. It keeps the numbers of those behind it, which are stored.
    Reserved(RawPath),
    /// The changes of a chunk are about to replace these files.
    Returned(Vec<RawPath>),
    /// The changes of the chunk with this number have been made.
    Settled(u32),
    /// Secret variables of the command, which only chunks on this machine get.
    Secrets(Vec<Variable>),
    /// Variables of the command that mean something on this machine only.
    Local(Vec<Variable>),
    /// The user has named the files of the run, so it learns no others.
    Narrowed,
}

/// Journal of a run.
pub type Journal = Log<Record>;

impl Journal {
    /// Returns the journal of the run with the identifier `run`.
    pub fn of_run(home: &Path, run: BlobId) -> Journal {
        Log::named(home, &format!("{run}.{RUN}"))
    }

    /// Keeps the journal until it is removed. The changes of a detached job cannot come home without it.
    pub fn keep(&self) -> io::Result<()> {
        fs::write(self.path.with_extension(KEPT), "")
    }
}

impl Log<RawPath> {
    /// Returns the list of the files that the workers of a job have been given.
    pub fn given(home: &Path, job: JobId) -> Log<RawPath> {
        Log::named(home, &format!("{job}.given"))
    }
}

/// Deletes the files that have not been used for a month, except for those of the runs whose journals are kept.
pub fn sweep(home: &Path) {
    for entry in fs::read_dir(home.join(FOLDER)).into_iter().flatten().flatten() {
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        let is_kept = || [RUN, KEPT].iter().all(|kind| entry.path().with_extension(kind).exists());
        if age().is_some_and(|age| age > UNUSED) && !is_kept() {
            // The next look tries again.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// State of a run, as far as its journal has been read.
#[derive(Debug)]
pub struct JournaledRun {
    pub journal: Journal,
    pub setting: Setting,
    /// Key under which similar runs share what they have needed.
    pub kind: BlobId,
    pub scope: Scope,
    /// Secret variables, and those that describe this machine. Only chunks on it get them.
    pub secrets: Vec<Variable>,
    pub local: Vec<Variable>,
    /// Lessons of the project, if the scope is to have them.
    pub(crate) lessons: Option<Lessons>,
    pub returned: HashSet<PathBuf>,
    pub settled: HashSet<u32>,
}

impl JournaledRun {
    /// Reads the journal of a run. Returns `None` if there is none.
    pub fn open(home: &Path, id: BlobId) -> Option<JournaledRun> {
        let mut journal = Journal::of_run(home, id);
        let mut records = journal.news().into_iter();
        let Record::Begun(setting, kind) = records.next()? else { return None };
        let mut run = JournaledRun {
            journal,
            scope: Scope::new(setting.home.to_path_buf()),
            setting: *setting,
            kind,
            secrets: Vec::new(),
            local: Vec::new(),
            lessons: None,
            returned: HashSet::new(),
            settled: HashSet::new(),
        };
        records.for_each(|record| run.note(record));
        Some(run)
    }

    /// Adds what essaim has learned for the project to the scope, now and at each refresh.
    #[must_use]
    pub fn with_lessons(mut self, home: &Path) -> JournaledRun {
        self.lessons = self.scope.narrowed.is_none().then(|| Lessons::of(home, self.project()));
        self.refresh();
        self
    }

    /// Returns the project, or else the working folder.
    pub fn project(&self) -> &Path {
        self.scope.project().unwrap_or(&self.setting.folder)
    }

    /// Reads the new records.
    pub fn refresh(&mut self) {
        for grant in self.lessons.iter_mut().flat_map(Lessons::news) {
            self.scope.add(grant);
        }
        self.journal.news().into_iter().for_each(|record| self.note(record));
    }

    /// Appends a record.
    pub fn add(&mut self, record: Record) -> io::Result<()> {
        self.journal.append(&[record])?;
        self.refresh();
        Ok(())
    }

    fn note(&mut self, record: Record) {
        match record {
            Record::Begun(..) | Record::Reserved(_) => {}
            Record::Granted(grants) => grants.into_iter().for_each(|grant| self.scope.add(grant)),
            Record::Secrets(secrets) => self.secrets = secrets,
            Record::Narrowed => self.scope.narrowed = Some(self.setting.folder.to_path_buf()),
            Record::Local(local) => self.local = local,
            Record::Returned(paths) => self.returned.extend(paths.into_iter().map(PathBuf::from)),
            Record::Settled(chunk) => _ = self.settled.insert(chunk),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    #[test]
    fn a_kept_journal_outlasts_all_sweeps_until_it_is_removed() {
        let home = tempfile::tempdir().unwrap();
        let [kept, other] = [1, 2].map(|byte| Journal::of_run(home.path(), BlobId([byte; 32])));
        for journal in [&kept, &other] {
            journal.append(&[Record::Granted(Vec::new())]).unwrap();
        }
        kept.keep().unwrap();
        let files = || fs::read_dir(kept.folder()).unwrap().map(|entry| entry.unwrap().path());
        for file in files() {
            let file = fs::File::options().write(true).open(file).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        sweep(home.path());
        assert!(kept.path.exists() && !other.path.exists());
        kept.remove();
        sweep(home.path());
        assert_eq!(files().count(), 0);
    }
}
