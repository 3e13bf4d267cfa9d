//! Places of a step's inputs and outputs in its tree.

use std::path::{Path, PathBuf};

use essaim_jobs::{Diagnostic, printable_line};
use essaim_service::report::{Error, Reporter};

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
    /// Returns the files of a step with `--as-here`, if its inputs exist.
    pub(super) fn checked(&self) -> Result<ExecFiles, Error> {
        for input in &self.inputs {
            crate::files::metadata(input.as_ref(), "--in takes files and folders of this machine")?;
        }
        Ok(self.clone())
    }

    /// Returns the outputs and the logs with paths that begin at `base`.
    pub(super) fn below(&self, base: &Path) -> ExecFiles {
        let below = |paths: &[String]| {
            paths.iter().map(|path| base.join(path).to_string_lossy().into_owned()).collect()
        };
        ExecFiles { inputs: Vec::new(), outputs: below(&self.outputs), logs: below(&self.logs) }
    }

    /// Returns an output that such a step has not left.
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

    /// Lists the inputs. If a path of a native step leaves the working folder, all keep their places around that.
    pub(super) fn listing(&self, is_native: bool) -> Result<Listing, Error> {
        let leaves =
            |path: &String| path.starts_with('/') || path.split('/').any(|part| part == "..");
        let is_spread = is_native
            && [&self.inputs, &self.outputs, &self.logs].into_iter().flatten().any(leaves);
        let here =
            std::env::current_dir().ok().and_then(|dir| dir.into_os_string().into_string().ok());
        let here = here.filter(|dir| is_spread && dir.len() > 1 && dir.starts_with('/'));
        here.as_deref().map_or_else(Listing::default, Listing::around).with(&self.inputs, is_native)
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

/// Warns if an argument has a path that is another one for the program.
pub fn warn_of_paths(arguments: &[String], listing: &Listing, reporter: &Reporter) {
    let here = std::env::current_dir().ok().filter(|dir| dir.parent().is_some());
    let mut paths = listing
        .moved()
        .iter()
        .map(|(typed, _)| typed.as_str())
        .chain(here.as_deref().and_then(Path::to_str));
    if let Some(path) = paths.find(|path| arguments.iter().any(|argument| argument.contains(path)))
    {
        let message = format!("{} has another path where the step runs", printable_line(path));
        let hint =
            "if the command records paths, as `cc -g` and `cc -MD` do, give it relative ones";
        reporter.warn(&Diagnostic::new(message, hint), "other-name");
    }
}
