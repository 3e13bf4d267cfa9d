//! Output files of a step. All are written beside their places first, and get their names only then.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use essaim_jobs::manifest::check_names;
use essaim_jobs::printable_line;
use essaim_os::file::{Attributes, Form, rename, set_mode};
use essaim_service::report::Error;
use tempfile::{Builder, TempDir};

use crate::output::{ChunkFiles, Contents, OutputError, not_written};

/// Beginning of the name of a folder with an output that has not got its name yet.
const STAGE: &str = ".essaim-";

/// Output or log of a step.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Target {
    pub path: PathBuf,
    /// Path by which the program knows it.
    pub inner: String,
    pub is_log: bool,
}

/// Outputs and logs of a step, each with the folder in which it waits, if the step has written it.
pub struct Staged<'a> {
    all: Vec<(&'a Target, Option<TempDir>)>,
    contents: &'a Contents,
    /// Time of the newest file.
    now: SystemTime,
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
        Contents { files, tree, modes }: &Contents,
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
        let staged = staged(&self.path, &stage);
        let writer = ChunkFiles::default().with_modes(modes, &self.inner, &staged);
        match files.iter().find(|(path, _)| *path == self.inner) {
            Some((_, file)) => {
                writer.write(&staged, file).and_then(|()| writer.restore(&staged, entry, now))?;
            }
            None => writer.write_tree(&staged, &self.inner, files, tree, now)?,
        }
        Ok(Some(stage))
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

/// Writes the outputs and the logs of a step beside their places. They are newer than the time `newest`.
pub fn stage<'a>(
    targets: &'a [Target],
    contents: &'a Contents,
    newest: SystemTime,
) -> Result<Staged<'a>, OutputError> {
    // Each file is at most a microsecond older than the next.
    let span = Duration::from_micros(contents.tree.entries.len() as u64 + 1);
    let now = SystemTime::now().max(newest + span);
    let stage = |target: &'a Target| Ok((target, target.stage(contents, now)?));
    Ok(Staged { all: targets.iter().map(stage).collect::<Result<_, _>>()?, contents, now })
}

impl Staged<'_> {
    /// Returns the path of an output that the step has not written.
    pub fn missing(&self) -> Option<PathBuf> {
        let missing = self.all.iter().find(|(target, stage)| stage.is_none() && !target.is_log);
        missing.map(|(target, _)| target.path.clone())
    }

    /// Gives the files their names.
    pub fn save(self) -> Result<(), OutputError> {
        for (Target { path, inner, .. }, stage) in self.all {
            let Some(stage) = stage else { continue };
            merge(&staged(path, &stage), path, self.now).map_err(|error| refused(path, &error))?;
            ChunkFiles::default().with_modes(&self.contents.modes, inner, path).set_modes();
        }
        Ok(())
    }
}

fn staged(path: &Path, stage: &TempDir) -> PathBuf {
    stage.path().join(path.file_name().unwrap_or_default())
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
        if let (Some(new), Some(old)) = (Attributes::at(from), Attributes::at(to))
            && [new.form, old.form] == [Form::File; 2]
        {
            // A program that writes to a private file leaves it private. Some disks have no permissions.
            let readers = old.mode & 0o044;
            let _ = set_mode(from, new.mode & (0o700 | old.mode | readers >> 2));
        }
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
