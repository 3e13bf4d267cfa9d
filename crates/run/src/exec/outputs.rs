//! Output files of a step. All are written beside their places first, and get their names only then.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use essaim_base::blob::Blob;
use essaim_jobs::manifest::check_names;
use essaim_jobs::printable_line;
use essaim_jobs::step::{REST, may_be_rest};
use essaim_jobs::tree::Tree;
use essaim_os::file::rename;
use essaim_service::report::Error;
use tempfile::{Builder, TempDir};

use crate::output::{ChunkFiles, OutputError, not_written};

/// Beginning of the name of a folder with an output that has not got its name yet.
const STAGE: &str = ".essaim-";

/// Output or log of a step.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Target {
    path: PathBuf,
    /// Path by which the program knows it.
    pub inner: String,
    pub is_log: bool,
}

impl Target {
    /// Checks that a file or folder can be saved at a typed path.
    pub fn new(typed: &str, inner: String, is_log: bool) -> Result<Target, Error> {
        let path: PathBuf = Path::new(typed).components().collect();
        let is_special = fs::metadata(&path).is_ok_and(|about| !about.is_file() && !about.is_dir());
        if is_special
            || path.file_name().is_none()
            || check_names([inner.as_str()].into_iter()).is_err()
        {
            let message = format!("`{}` cannot be an output", printable_line(typed));
            return Err(Error::new(message, "name a file, or a folder below this one").wrong_use());
        }
        Ok(Target { path, inner, is_log })
    }

    /// Returns the same target with a path that begins at `base`.
    pub fn below(&self, base: &Path) -> Target {
        Target { path: base.join(&self.path), ..self.clone() }
    }

    /// Writes what an output has for the target into a new folder beside its place. Returns `None` if it has nothing.
    fn stage(
        &self,
        files: &[(String, Blob)],
        tree: &Tree,
        now: SystemTime,
    ) -> Result<Option<TempDir>, OutputError> {
        let Some(entry) = tree
            .entries
            .iter()
            .find(|entry| Path::new(entry.path.as_str()).starts_with(&self.inner))
        else {
            return Ok(None);
        };
        let folder = self
            .path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let stage = fs::create_dir_all(folder)
            .and_then(|()| Builder::new().prefix(STAGE).tempdir_in(folder));
        let stage = stage.map_err(|error| refused(&self.path, &error))?;
        let writer = ChunkFiles::default();
        let staged = self.staged(&stage);
        match files.iter().find(|(path, _)| *path == self.inner) {
            Some((_, file)) => {
                writer.write(&staged, file).and_then(|()| writer.restore(&staged, entry, now))?;
            }
            None => writer.write_tree(&staged, &self.inner, files, tree, now)?,
        }
        Ok(Some(stage))
    }

    fn staged(&self, stage: &TempDir) -> PathBuf {
        stage.path().join(self.path.file_name().unwrap_or_default())
    }
}

/// Removes the targets that were named twice, and checks that the program can tell the others apart.
pub fn check_distinct(targets: &mut Vec<Target>) -> Result<(), Error> {
    targets.sort_by(|one, other| (&one.inner, !one.is_log).cmp(&(&other.inner, !other.is_log)));
    let plain = |target: &Target| std::path::absolute(&target.path).ok();
    targets.dedup_by(|one, other| one.inner == other.inner && plain(one) == plain(other));
    let Some([one, other]) = targets.array_windows().find(|[one, other]| one.inner == other.inner)
    else {
        return Ok(());
    };
    let message = format!(
        "the program would know both {} and {} as {}",
        one.path.display(),
        other.path.display(),
        one.inner
    );
    Err(Error::new(message, "give their paths without `..`").wrong_use())
}

/// Selects the returned files that are not `named`, each with its path from the working folder on. An honest worker has
/// applied the same rule.
pub fn rest<'a>(
    paths: impl Iterator<Item = &'a str>,
    folder: &str,
    named: &[Target],
) -> Vec<(&'a str, &'a str)> {
    let others =
        paths.filter(|path| !named.iter().any(|target| Path::new(path).starts_with(&target.inner)));
    let inside = others
        .filter_map(|path| Some((path, Path::new(path).strip_prefix(folder).ok()?.to_str()?)));
    inside.filter(|(_, path)| may_be_rest(path)).take(REST).collect()
}

/// Saves the logs in the output of a step, and its outputs if it `has_succeeded`. They are newer than the time `newest`.
pub fn save(
    targets: &[Target],
    files: &[(String, Blob)],
    tree: &Tree,
    has_succeeded: bool,
    newest: SystemTime,
) -> Result<(), OutputError> {
    // Each file is at most a microsecond older than the next.
    let now = SystemTime::now().max(newest + Duration::from_micros(tree.entries.len() as u64 + 1));
    for is_log in [true, false].into_iter().filter(|is_log| *is_log || has_succeeded) {
        let mut staged = Vec::new();
        for target in targets.iter().filter(|target| target.is_log == is_log) {
            match target.stage(files, tree, now)? {
                Some(stage) => staged.push((target, stage)),
                None if is_log => {}
                None => {
                    let message = format!(
                        "the command has not written `{}`",
                        printable_line(&target.path.to_string_lossy())
                    );
                    return Err(OutputError::Failed(Error::new(
                        message,
                        "no output was saved; check the paths of --out",
                    )));
                }
            }
        }
        for (target, stage) in staged {
            merge(&target.staged(&stage), &target.path, now)
                .map_err(|error| refused(&target.path, &error))?;
        }
    }
    Ok(())
}

/// Moves a file or folder to its place. A folder that is there already keeps its other files.
fn merge(from: &Path, to: &Path, now: SystemTime) -> io::Result<()> {
    let is_folder = from.is_dir() && !from.is_symlink();
    // Not every system lets a program open a folder. Its time is then the present.
    let date = |time| drop(File::open(to).and_then(|folder| folder.set_modified(time)));
    if is_folder && to.is_dir() {
        let before = fs::metadata(to)?.modified()?;
        for entry in fs::read_dir(from)? {
            entry.and_then(|entry| merge(&entry.path(), &to.join(entry.file_name()), now))?;
            // make would take a folder with a new time for finished.
            date(before);
        }
    } else {
        rename(from, to)?;
    }
    if is_folder {
        date(now);
    }
    Ok(())
}

fn refused(path: &Path, error: &io::Error) -> OutputError {
    if essaim_store::is_full(error) {
        return not_written(error.kind().into());
    }
    OutputError::Refused(Error::new(
        format!("cannot write {}: {error}", path.display()),
        "check this path and its folder",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_cannot_add_hidden_files_or_any_number_of_others() {
        let paths = [".w/a", ".w/.git/hooks/pre-commit", "beside", ".w/out/b"].into_iter();
        let named = [Target::new("out", ".w/out".to_owned(), false).unwrap()];
        assert_eq!(rest(paths, ".w", &named), [(".w/a", "a")]);
        assert_eq!(rest(std::iter::repeat_n("a", 2 * REST), "", &[]).len(), REST);
    }
}
