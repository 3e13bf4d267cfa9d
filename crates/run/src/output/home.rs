//! End of the chunks of a run with `--as-here`: their changes come home, and the user hears what they have lacked.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use essaim_base::blob::{Blob, PIECE};
use essaim_jobs::archive::{INDEX_BYTES, malformed};
use essaim_jobs::{BlobId, Diagnostic, decode};
use essaim_os::file::copy_range;
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use essaim_view::changes::Changes;
use essaim_view::homecoming::{Homecoming, Mark, Rescued, complete_interrupted};
use essaim_view::journal::JournaledRun;

use super::spelling::{listed, spelled};
use super::{OutputError, not_written, rejection, unreadable};
use crate::files::{not_stored, shell_word};

/// Run whose chunks come home.
#[derive(Debug)]
pub struct Home {
    /// Home folder of the node.
    folder: PathBuf,
    pub id: BlobId,
    run: JournaledRun,
    rescued: Rescued,
    /// Withheld paths of which the user has been told.
    told: BTreeSet<PathBuf>,
}

/// Copies a file of an output.
pub(super) fn copy(content: &Blob, mut to: &File) -> io::Result<()> {
    let copied = match content {
        Blob::File { file, offset, len } => copy_range(file, *offset, to, *len),
        Blob::Memory(_) => 0,
    };
    (copied..content.len())
        .step_by(PIECE)
        .try_for_each(|at| to.write_all(&content.read(at, PIECE)?))
}

/// Returns the changes in an output, and the contents of their files.
fn changes_in(output: &SealedOutput) -> io::Result<(Changes, Vec<Blob>)> {
    let Some((list, files)) = output.changes()? else { return Ok(Default::default()) };
    let changes: Changes =
        decode(&list.read(0, INDEX_BYTES + 1)?, INDEX_BYTES).map_err(|_| malformed())?;
    let count = changes.changes.iter().filter(|change| change.has_content()).count();
    if count == files.len() { Ok((changes, files)) } else { Err(malformed()) }
}

/// Completes the changes that killed commands have left half made in a home folder.
///
/// # Errors
/// Returns an error if their files have changed since.
pub fn complete_killed(home: &Path) -> Result<(), Error> {
    complete_interrupted(home).map_err(|rejection| rejection::of_killed(&rejection))
}

impl Home {
    /// Takes over a run that has just begun in the home folder of a node.
    pub fn new(folder: &Path, id: BlobId, run: JournaledRun) -> Home {
        let rescued = Rescued::of_run(folder, id);
        Home { folder: folder.to_owned(), id, run, rescued, told: BTreeSet::new() }
    }

    /// Opens a run in the home folder of a node.
    pub fn open(folder: &Path, id: BlobId) -> Result<Home, Error> {
        complete_killed(folder)?;
        let run = JournaledRun::open(folder, id).ok_or_else(|| {
            Error::new(
                "this machine has no record of the folder in which the job runs",
                "run its command again",
            )
        })?;
        Ok(Home::new(folder, id, run))
    }

    /// Returns the folder in which the command of the run has begun.
    pub fn working_folder(&self) -> &Path {
        &self.run.setting.folder
    }

    /// Makes the changes of the chunk with a number, and with them a `mark`, unless an earlier command has.
    pub fn bring(
        &mut self,
        chunk: u32,
        output: &SealedOutput,
        mark: Option<Mark>,
    ) -> Result<(), OutputError> {
        if self.run.settled.contains(&chunk) {
            return Ok(());
        }
        self.make(output, Some(Mark::Settled(self.id, chunk)), mark)
    }

    /// Makes the changes of a chunk that has failed. They do not settle it, as it may run again.
    pub fn bring_remains(&mut self, remains: &SealedOutput) -> Result<(), OutputError> {
        self.make(remains, None, None)
    }

    /// Makes the changes in an output. If it has any, they are `settled`. The `mark` is made in any case.
    fn make(
        &mut self,
        output: &SealedOutput,
        settled: Option<Mark>,
        mark: Option<Mark>,
    ) -> Result<(), OutputError> {
        let (changes, files) = changes_in(output).map_err(|error| unreadable(&error))?;
        let has_changes = changes != Changes::default();
        if !has_changes && mark.is_none() {
            return Ok(());
        }
        let marks = settled.into_iter().filter(|_| has_changes).chain(mark).collect();
        self.commit(changes, &files, marks)
    }

    /// Saves the checkpoint of a chunk that may go on, and then replace it.
    pub(super) fn bring_checkpoint(
        &mut self,
        changes: Changes,
        files: &[Blob],
    ) -> Result<(), OutputError> {
        self.commit(changes.clone(), files, Vec::new())?;
        self.rescued.add(&changes).map_err(not_written)
    }

    fn commit(
        &mut self,
        mut changes: Changes,
        files: &[Blob],
        marks: Vec<Mark>,
    ) -> Result<(), OutputError> {
        self.rescued.give_way_to(&mut changes);
        let write = &|index: usize, to: &_| copy(&files[index], to);
        let homecoming = Homecoming { home: &self.folder, changes: &changes, write, marks };
        let made = homecoming.in_run(&mut self.run);
        made.map_err(|cause| {
            rejection::of_view(&homecoming.reject(cause), &self.run.setting.folder)
        })
    }

    /// Lets the run have the paths among some words.
    pub fn name<'a>(&mut self, words: impl Iterator<Item = &'a str>) -> Result<(), Error> {
        self.run.name(words).map_err(|error| not_stored(&self.folder, &error))
    }

    /// Warns of the files that chunks have not got since the last call.
    pub fn report_withheld(&mut self, reporter: &Reporter) {
        self.run.refresh();
        let new: Vec<&PathBuf> = self.run.withheld.difference(&self.told).collect();
        if new.is_empty() {
            return;
        }
        let paths = listed(new.iter().map(|path| spelled(path, &self.run.setting.folder)));
        let message = format!(
            "the program has looked for files of yours that essaim does not serve: {paths}"
        );
        // Nobody should serve the whole home folder.
        let narrow = new.iter().find(|path| !self.run.scope.home.starts_with(path));
        let path = narrow.map_or("PATH".into(), |path| shell_word(path));
        let hint = format!("if it needs them, and you trust the machines, add `--serve {path}`");
        reporter.warn(&Diagnostic::new(message, hint), "not-served");
        self.told.clone_from(&self.run.withheld);
    }

    /// Deletes the journal of a run that has ended.
    pub fn forget(&self) {
        self.run.journal.remove();
    }
}
