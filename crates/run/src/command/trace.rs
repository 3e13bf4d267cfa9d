//! Run of steps with files on demand.

use std::path::Path;

use essaim_jobs::BlobId;
use essaim_service::report::Error;
use essaim_store::SealedOutput;
use essaim_view::survey::Survey;

use super::{begin, new_id};
use crate::output::{Home, OutputError};

/// Run of a step, or of several.
#[derive(Debug)]
pub struct Trace {
    home: Home,
    /// Number of the steps whose changes have been made.
    brought: u32,
    /// True if the run outlasts this process.
    is_detached: bool,
}

impl Trace {
    /// Begins a run in the home folder of its node.
    ///
    /// # Errors
    /// Returns an error if its journal cannot be written.
    pub fn begin(folder: &Path, survey: &Survey) -> Result<Trace, Error> {
        let id = new_id();
        let home = Home::new(folder, id, begin(folder, id, survey)?);
        Ok(Trace { home, brought: 0, is_detached: false })
    }

    /// Opens the run of a detached job.
    pub(crate) fn open(folder: &Path, id: BlobId) -> Result<Trace, Error> {
        Ok(Trace { home: Home::open(folder, id)?, brought: 0, is_detached: true })
    }

    /// Continues the run `id` of a command that has died, instead of this one.
    pub(crate) fn take_up(&mut self, folder: &Path, id: BlobId) -> Result<(), Error> {
        std::mem::replace(&mut self.home, Home::open(folder, id)?).forget();
        Ok(())
    }

    /// Returns the identifier by which the node knows the run.
    #[must_use]
    pub fn id(&self) -> BlobId {
        self.home.id
    }

    /// Makes the changes in the output of a detached step, all or none. The node has made those of any other. Blocks.
    pub(crate) fn bring(&mut self, output: &SealedOutput) -> Result<(), OutputError> {
        self.brought += 1;
        if self.is_detached { self.home.bring(self.brought, output) } else { Ok(()) }
    }

    /// Passes over a step without an output, so that the later ones have the same numbers for every command.
    pub(crate) fn skip(&mut self) {
        self.brought += 1;
    }

    /// Lets the run have the paths among the words of a further step.
    ///
    /// # Errors
    /// Returns an error if its journal cannot be written.
    pub fn name<'a>(&mut self, words: impl Iterator<Item = &'a str>) -> Result<(), Error> {
        self.home.name(words)
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        if !self.is_detached {
            self.home.forget();
        }
    }
}
