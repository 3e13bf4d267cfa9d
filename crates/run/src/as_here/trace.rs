//! Run of one step with files on demand.

use std::path::{Path, PathBuf};

use essaim_jobs::BlobId;
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use essaim_view::survey::Survey;

use super::{Home, begin, new_id};
use crate::output::OutputError;

/// Run of a step. When it is dropped, the user hears what the step has lacked.
#[derive(Debug)]
pub struct Trace {
    home: Home,
    reporter: Reporter,
}

impl Trace {
    /// Begins a run in the home folder of its node.
    ///
    /// # Errors
    /// Returns an error if its journal cannot be written.
    pub fn begin(folder: &Path, survey: &Survey, reporter: Reporter) -> Result<Trace, Error> {
        let id = new_id();
        Ok(Trace { home: Home::new(folder, id, begin(folder, id, survey)?), reporter })
    }

    /// Returns the identifier by which the node knows the run.
    #[must_use]
    pub fn id(&self) -> BlobId {
        self.home.id
    }

    /// Makes the changes in the output of the step. With `only`, makes none but those at and below these paths. Blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be written, or has changed here meanwhile.
    pub fn bring(&mut self, output: &SealedOutput, only: Option<&[PathBuf]>) -> Result<(), Error> {
        self.home.bring(0, output, only).map_err(OutputError::of_step)
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.home.report(&self.reporter);
        self.home.forget();
    }
}
