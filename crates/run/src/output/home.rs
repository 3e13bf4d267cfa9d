//! Changes that the command makes itself: those of a pack's chunks, and checkpoints. The node commits all others.

use std::path::{Path, PathBuf};

use essaim_jobs::BlobId;
use essaim_node::Returned;
use essaim_service::report::Error;
use essaim_store::SealedOutput;
use essaim_view::homecoming::{Mark, Rescued, complete_interrupted};
use essaim_view::journal::JournaledRun;

use super::{OutputError, not_written, rejection, unreadable};
use crate::files::not_stored;

/// Run whose chunks come home.
#[derive(Debug)]
pub struct Home {
    /// Home folder of the node.
    folder: PathBuf,
    pub id: BlobId,
    run: JournaledRun,
    rescued: Rescued,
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
        Home { folder: folder.to_owned(), id, run, rescued }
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

    /// Makes the changes in the output of the chunk with a number, unless an earlier command has.
    pub fn bring(&mut self, chunk: u32, output: &SealedOutput) -> Result<(), OutputError> {
        if self.run.settled.contains(&chunk) {
            Ok(())
        } else {
            self.make(output, vec![Mark::Settled(self.id, chunk)])
        }
    }

    /// Makes the changes of a chunk that has failed. They do not settle it, as it may run again.
    pub fn bring_remains(&mut self, remains: &SealedOutput) -> Result<(), OutputError> {
        self.make(remains, Vec::new())
    }

    fn make(&mut self, output: &SealedOutput, marks: Vec<Mark>) -> Result<(), OutputError> {
        let returned = Returned::in_output(output).map_err(|error| unreadable(&error))?;
        returned.map_or(Ok(()), |returned| self.commit(returned, marks))
    }

    /// Saves the checkpoint of a chunk that may go on, and then replace it.
    pub(super) fn bring_checkpoint(&mut self, checkpoint: Returned) -> Result<(), OutputError> {
        let changes = checkpoint.transaction.changes.clone();
        self.commit(checkpoint, Vec::new())?;
        self.rescued.add(&changes).map_err(not_written)
    }

    fn commit(&mut self, mut returned: Returned, marks: Vec<Mark>) -> Result<(), OutputError> {
        self.rescued.give_way_to(&mut returned.transaction.changes);
        self.run.refresh();
        let folder = &self.run.setting.folder;
        returned.on_its_way(&self.folder, marks, &|| true, |homecoming| {
            match &returned.transaction.doubt {
                Some(reason) => Err(rejection::of_doubt(reason, &homecoming.set_aside(), folder)),
                None => homecoming
                    .in_run(&self.run)
                    .map_err(|cause| rejection::of_view(&homecoming.reject(cause), folder)),
            }
        })
    }

    /// Lets the run have the paths among some words.
    pub fn name<'a>(&mut self, words: impl Iterator<Item = &'a str>) -> Result<(), Error> {
        self.run.name(words).map_err(|error| not_stored(&self.folder, &error))
    }

    /// Deletes the journal of a run that has ended.
    pub fn forget(&self) {
        self.run.journal.remove();
    }
}
