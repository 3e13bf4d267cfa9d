//! Options of a host program's job, and the submission that they describe.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::blob::HEAVY_BYTES;
use essaim_jobs::manifest::check_names;
use essaim_jobs::{BlobRef, Mount, MountKind, bounds};
use essaim_node::NewJob;
use essaim_run::RunOptions;
use essaim_store::Draft;

use super::{Error, Program};

/// Options of a job.
#[derive(Clone, Debug)]
pub struct Options {
    pub run: RunOptions,
    pub data: Vec<(String, PathBuf)>,
}

impl Options {
    /// Creates the job from the program, the inputs and the options. Blocks while data files are
    /// read.
    pub fn compose(
        self,
        program: Program,
        mut draft: Draft,
        reduces: bool,
    ) -> Result<(Program, NewJob), Error> {
        let names = self.data.iter().map(|(name, _)| name.as_str());
        check_names(names).map_err(Error::DataName)?;
        let data = self
            .data
            .iter()
            .map(|(name, path)| mount(name, path, &mut draft))
            .collect::<Result<_, _>>()?;
        let mut description = self.run.describe(program.name.clone(), None);
        description.data = data;
        description.options.reduces = reduces;
        let work = self.run.job(description, program.bytes.clone().into(), draft);
        Ok((program, work))
    }
}

/// Adds a data file to the draft of a job.
fn mount(name: &str, path: &Path, draft: &mut Draft) -> Result<Mount, Error> {
    let unread = |source| Error::Read { path: path.to_owned(), source };
    let file = Arc::new(File::open(path).map_err(unread)?);
    let number = draft.file(path, Arc::clone(&file)).map_err(unread)?;
    let blob = match file.metadata().map_err(unread)?.len() {
        bytes if bytes > bounds::FILE_BYTES => {
            return Err(Error::DataTooLarge { path: path.to_owned(), bytes });
        }
        len @ HEAVY_BYTES.. => draft.name_of(&file, len).map_err(unread)?,
        _ => BlobRef::of_reader(&*file).map_err(unread)?,
    };
    draft.data(blob, number);
    let kind = MountKind::file(name).map_err(|_| Error::DataName(name.to_owned()))?;
    Ok(Mount { kind, blob })
}
