//! Stored job as a process sees it that does not hold the database of the job's home.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::{JobId, bounds};
use serde::{Deserialize, Serialize};

use super::inputs::{Files, NOTES, PROGRAM};
use super::{IndexPart, Inputs, JobRow, Outputs, SavedJob, StoreError};

/// Folder of a stored job, with all that the database knows about it at one moment.
#[derive(Debug, Serialize, Deserialize)]
pub struct JobFiles {
    id: JobId,
    dir: OsString,
    row: JobRow,
    outputs: IndexPart,
}

impl SavedJob {
    /// Returns the files of the job, but no outputs.
    #[must_use]
    pub fn files(&self) -> JobFiles {
        let dir = std::path::absolute(self.dir()).unwrap_or_else(|_| self.dir().to_owned()).into();
        JobFiles { id: self.id(), dir, row: self.row().clone(), outputs: IndexPart::default() }
    }
}

impl JobFiles {
    /// Returns the identifier of the job.
    #[must_use]
    pub fn id(&self) -> JobId {
        self.id
    }

    /// Returns the database row of the job.
    #[must_use]
    pub fn row(&self) -> &JobRow {
        &self.row
    }
}

impl JobFiles {
    /// Adds the outputs that the job has at this moment, as its last ones.
    pub fn with_outputs_of(self, saved: &SavedJob) -> Result<JobFiles, StoreError> {
        let outputs = match saved.read_outputs() {
            // The job was never opened.
            Err(StoreError::Io(error)) if error.kind() == ErrorKind::NotFound => saved.outputs(),
            outputs => outputs,
        }?;
        outputs.close();
        Ok(JobFiles { outputs: outputs.part_after(0), ..self })
    }

    /// Returns the notes of [`Draft::set_notes`](super::Draft::set_notes), if the job has any.
    pub fn notes(&self) -> Option<Vec<u8>> {
        whole::read(Path::new(&self.dir).join(NOTES), TABLE_BYTES).ok()
    }

    /// Reads the job's program.
    pub fn program(&self) -> io::Result<Vec<u8>> {
        whole::read(Path::new(&self.dir).join(PROGRAM), bounds::PROGRAM_BYTES)
    }

    /// Opens the inputs and the outputs of the job, only for reading.
    pub fn open(&self) -> Result<(Inputs, Outputs), StoreError> {
        let dir = Path::new(&self.dir);
        let manifest = &self.row.manifest.body;
        let file = File::open(dir.join(super::layout::OUTPUTS))?;
        let outputs = Outputs::mirror(dir, file, self.id, manifest.chunks);
        outputs.add_part(self.outputs.clone());
        let files = Files::of(dir.to_owned(), self.row.files.clone());
        Ok((Inputs::open(dir, manifest, files)?, outputs))
    }
}
