//! Files of a step, and their places in its tree if it has a folder of its own.

use std::path::{Path, PathBuf};

use essaim_service::report::Error;

use super::outputs::{Target, check_distinct};
use crate::trees::Listing;

/// Files of a step, with their paths as they were typed.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct ExecFiles {
    pub inputs: Vec<String>,
    pub outputs: Vec<String>,
    /// Outputs that may be missing.
    pub logs: Vec<String>,
}

impl ExecFiles {
    /// Returns the outputs and the logs with paths that begin at `base`.
    pub(super) fn below(&self, base: &Path) -> ExecFiles {
        let below = |paths: &[String]| {
            paths.iter().map(|path| base.join(path).to_string_lossy().into_owned()).collect()
        };
        ExecFiles { inputs: Vec::new(), outputs: below(&self.outputs), logs: below(&self.logs) }
    }

    /// Returns an output that a step has not left in its place.
    pub(super) fn missing(&self) -> Option<PathBuf> {
        self.outputs.iter().map(PathBuf::from).find(|output| output.symlink_metadata().is_err())
    }

    /// Returns the same files with the paths of a checkpoint, which the step finds if they exist, and may leave.
    pub(super) fn with_checkpoint(&self, paths: &[String]) -> ExecFiles {
        let mut files = self.clone();
        files.inputs.extend(paths.iter().filter(|path| Path::new(path).exists()).cloned());
        files.logs.extend(paths.iter().filter(|path| !self.outputs.contains(path)).cloned());
        files
    }

    /// Places the outputs and the logs. Also returns true if the working folder is among the outputs.
    pub(super) fn targets(
        &self,
        listing: &mut Listing,
        is_native: bool,
    ) -> Result<(Vec<Target>, bool), Error> {
        let is_rest = |typed: &String| is_native && [".", "./"].contains(&typed.as_str());
        let outputs = self.outputs.iter().filter(|path| !is_rest(path)).map(|path| (path, false));
        let mut targets = Vec::new();
        for (typed, is_log) in outputs.chain(self.logs.iter().map(|path| (path, true))) {
            let inner = listing.place(typed, is_native);
            targets.push(Target::new(typed, inner.clone(), is_log)?);
            if Path::new(typed).is_dir() {
                // `cp -r a b` does something else if the folder `b` exists.
                listing.add_folder(&inner);
            } else if let Some((folder, _)) = inner.rsplit_once('/')
                && !is_native
            {
                // A native program gets such folders from its worker.
                listing.add_folder(folder);
            }
        }
        check_distinct(&mut targets)?;
        Ok((targets, self.outputs.iter().any(is_rest)))
    }
}
