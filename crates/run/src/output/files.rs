//! Writes the files of a job to this machine. A file appears only when it is complete, and a file
//! that has the same content already stays as it is.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use essaim_base::blob::{Blob, PIECE};
use essaim_jobs::archive::malformed;
use essaim_jobs::manifest::Arg;
use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Kind, Tree, TreeEntry, is_inner};
use essaim_jobs::{OutFile, bounds};
use essaim_node::{ChunkLabels, Segment};
use essaim_os::file::{hand_on, identify, persist, set_executable, set_mode, symlink};
use essaim_service::report::Error;
use essaim_store::SealedOutput;
use walkdir::{DirEntry, WalkDir};

use super::remarks::Remarks;
use super::sink::new_beside;
use super::{OutputError, copy, not_written, unreadable};
use crate::used_files::{UsedFiles, check_name, check_names};

/// Checks that files can be written into a folder. The folder must exist.
///
/// # Errors
/// Returns an error if the folder refuses a file.
pub fn check_folder(folder: &Path) -> Result<(), Error> {
    new_beside(&folder.join("any")).map(drop).map_err(|error| {
        let message = format!("cannot write into {}: {error}", folder.display());
        Error::new(message, "choose another folder for the files that the program writes")
    })
}

/// Checks that a new file can have a path, or can replace the file with this path. Folders, devices
/// and pipes are not replaced. A pipe is not even opened, because that could block.
///
/// # Errors
/// Returns an error if something else has this path, or if a name in the path is too long.
pub fn check_place(path: &Path) -> Result<(), Error> {
    let shown = path.display();
    let most = bounds::NAME_BYTES;
    if path.iter().any(|name| name.len() > most) {
        let message = format!("a name in {shown} has more than {most} bytes");
        return Err(Error::new(message, "{#} stands for the number of the chunk, which is short"));
    }
    if fs::metadata(path).is_ok_and(|about| !about.is_file()) {
        let message = format!("{shown} is there already, and is no file");
        return Err(Error::new(message, "move it to another place"));
    }
    Ok(())
}

/// True if an output is that of `--return .`. All chunks then write into one folder, as they would in a shell.
pub fn is_common(file: &OutFile) -> bool {
    file.destination.as_ref() == Some(&file.path) && file.path.as_str() == "."
}

/// Writer of the files of single chunks. A worker or a stream may name files that were not known
/// before the job, so each file is checked again before it is replaced.
#[derive(Clone, Debug, Default)]
pub struct ChunkFiles {
    /// Files that the command uses in other ways.
    pub used: Arc<UsedFiles>,
    /// Folder at which the paths of `--out-file` and `--collect` begin.
    pub base: PathBuf,
    pub remarks: Remarks,
    /// Time after which a change to a file keeps it from being replaced or removed.
    pub spared_after: Option<SystemTime>,
    /// True while an output goes into the [common](is_common) folder, whose other files are the user's.
    pub is_common: bool,
    /// Places of the files and folders of that output that have unusual permissions, with those.
    pub modes: BTreeMap<PathBuf, u16>,
}

/// Files in the output of a chunk.
pub struct Contents {
    pub files: Vec<(String, Blob)>,
    /// Attributes of the files, and the empty folders and links beside them.
    pub tree: Tree,
    /// Permissions of those among them, and among their folders, that have not the usual ones.
    pub modes: BTreeMap<String, u16>,
}

impl Contents {
    /// Reads an output. Only a native program has permissions.
    pub fn of(output: &SealedOutput, is_native: bool) -> Result<Contents, OutputError> {
        let (written, tree) = output.written_tree().map_err(|error| unreadable(&error))?;
        let mut modes = BTreeMap::new();
        if is_native {
            modes = output.modes().map_err(|error| unreadable(&error))?;
            let paths = tree.entries.iter().map(|entry| Path::new(entry.path.as_str()));
            let own: BTreeSet<&Path> = paths.flat_map(Path::ancestors).collect();
            modes.retain(|path, _| !path.is_empty() && own.contains(Path::new(path)));
        }
        Ok(Contents { files: written.files, tree, modes })
    }
}

impl ChunkFiles {
    /// Returns the writer for the file or folder `inside` an output with some `modes`, which goes to `place`.
    pub fn with_modes(
        &self,
        modes: &BTreeMap<String, u16>,
        inside: &str,
        place: &Path,
    ) -> ChunkFiles {
        let placed = |(path, mode): (&String, &u16)| {
            let path = match Path::new(path).strip_prefix(inside).ok()?.to_str()? {
                "" => place.to_owned(),
                inner => place_inside(place, inner).ok()?,
            };
            (!self.is_spared(&path)).then_some((path, *mode))
        };
        ChunkFiles { modes: modes.iter().filter_map(placed).collect(), ..self.clone() }
    }

    /// Gives the written files and folders their unusual permissions. Until then, only the user can read such a file.
    pub fn set_modes(&self) {
        for (path, mode) in self.modes.iter().rev().filter(|(path, _)| !path.is_symlink()) {
            // Some disks have no permissions.
            let _ = set_mode(path, *mode);
        }
    }

    /// Writes the files of a chunk to the paths that the user has chosen with `--out-file` and
    /// `--collect`.
    pub fn write_out_files(
        &self,
        segment: &Segment,
        labels: &mut ChunkLabels,
        chunk: u32,
        output: &SealedOutput,
    ) -> Result<(), OutputError> {
        let Contents { files, tree, modes } = &Contents::of(output, segment.manifest.is_native())?;
        let now = SystemTime::now();
        for wanted @ OutFile { path, destination } in &segment.manifest.description.out_files {
            let Some(destination) = destination else { continue };
            let mut replace = |path: &Arg| {
                let replaced = labels.replace_in_path(chunk, path.as_str());
                replaced.map_err(|error| OutputError::Failed(Error::new(&error, error.hint())))
            };
            let path = replace(path)?;
            let destination = replace(destination)?;
            // A value can end with a slash, but the name of a file cannot.
            let destination: PathBuf = self.base.join(destination).components().collect();
            let inside = archive_path(&path);
            let to = self.with_modes(modes, &inside, &destination);
            let file = files.iter().find(|(name, _)| *name == inside && !path.ends_with('/'));
            let is_there = |entry: &TreeEntry| Path::new(entry.path.as_str()).starts_with(&inside);
            if let Some((_, file)) = file {
                let entry = tree.entries.iter().find(|entry| entry.path.as_str() == inside);
                let entry = entry.filter(|entry| matches!(entry.kind, Kind::File(..)));
                let is_spared = to.is_spared(&destination);
                to.write(&destination, file)?;
                match entry {
                    _ if is_spared => {}
                    Some(entry) => to.restore(&destination, entry, now)?,
                    None if files.len() > 1 => date(&destination, now),
                    None => {}
                }
            } else if is_common(wanted) {
                check_new(&destination, files, tree)?;
                ChunkFiles { is_common: true, ..to.clone() }.write_tree(
                    &destination,
                    &inside,
                    files,
                    tree,
                    now,
                )?;
            } else if path.ends_with('/') || tree.entries.iter().any(is_there) {
                to.write_tree(&destination, &inside, files, tree, now)?;
            } else if tree.entries.is_empty() && !segment.manifest.description.has_trees {
                return Err(unreadable(&malformed()));
            }
            to.set_modes();
        }
        Ok(())
    }

    /// Writes what an output has in its folder `inside` into `folder`, with the attributes in `tree`. The
    /// latest file of the output gets the time `now`.
    pub fn write_tree(
        &self,
        folder: &Path,
        inside: &str,
        files: &[(String, Blob)],
        tree: &Tree,
        now: SystemTime,
    ) -> Result<(), OutputError> {
        fn below<'a>(path: &'a str, inside: &str) -> Option<&'a str> {
            let rest = path.strip_prefix(inside)?;
            if inside.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
        }
        let entries = tree
            .entries
            .iter()
            .filter_map(|entry| Some((below(entry.path.as_str(), inside)?, entry)));
        let entries: Vec<_> =
            entries.filter(|(path, _)| !self.is_spared(&folder.join(path))).collect();
        let links = entries.iter().filter(|(_, entry)| matches!(entry.kind, Kind::Link(_)));
        let links: HashSet<PathBuf> = links.map(|(path, _)| folder.join(path)).collect();
        let lacks_order = tree.entries.is_empty() && files.len() > 1;
        let files: Vec<_> =
            files.iter().filter_map(|(path, blob)| Some((below(path, inside)?, blob))).collect();
        // A folder that must not be changed stays as it is.
        files.iter().try_for_each(|(path, _)| self.check_unused(&place_inside(folder, path)?))?;
        let paths = files.iter().map(|(path, _)| folder.join(path));
        let undated: Vec<_> = paths.filter(|path| lacks_order && !self.is_spared(path)).collect();
        self.write_folder(folder, files.iter().copied(), &links)?;
        let written: HashSet<_> = files.iter().map(|(path, _)| *path).collect();
        undated.iter().for_each(|path| date(path, now));
        for (path, entry) in entries {
            match &entry.kind {
                Kind::File(..) if !written.contains(path) => return Err(unreadable(&malformed())),
                Kind::Link(to) if !is_inner(path, to.as_str()) => {
                    return Err(unreadable(&malformed()));
                }
                _ => self.restore(&place_inside(folder, path)?, entry, now)?,
            }
        }
        let is_empty = tree
            .entries
            .iter()
            .any(|entry| entry.path.as_str() == inside && entry.kind == Kind::Folder);
        if is_empty { fs::create_dir_all(folder).map_err(not_written) } else { Ok(()) }
    }

    /// Gives a written file its attributes, or creates an empty folder or a link. The latest file of its
    /// output gets the time `now`.
    pub fn restore(
        &self,
        path: &Path,
        entry: &TreeEntry,
        now: SystemTime,
    ) -> Result<(), OutputError> {
        let restored = match &entry.kind {
            Kind::File(_, is_executable) => open_for_attributes(path).and_then(|file| {
                set_executable(&file, *is_executable)?;
                file.set_modified(
                    now - Duration::from_micros(entry.age.min(bounds::DATA_FILES as u64)),
                )
            }),
            Kind::Folder => fs::create_dir_all(path),
            Kind::Link(target) if is_link(path, target.as_str()) => Ok(()),
            Kind::Link(target) => {
                self.remove(path)?;
                path.parent()
                    .map_or(Ok(()), fs::create_dir_all)
                    .and_then(|()| symlink(target.as_str(), path))
            }
        };
        restored.map_err(|error| {
            let message = format!("cannot write {}: {error}", path.display());
            OutputError::Refused(Error::new(
                message,
                "choose another folder for the files that the program writes",
            ))
        })
    }

    /// Writes files into a folder. Fails if the disk takes two of their paths for the same, as many
    /// do if only the letter case differs. `links` belong to the same output.
    fn write_folder<'a>(
        &self,
        folder: &Path,
        files: impl Iterator<Item = (&'a str, &'a Blob)>,
        links: &HashSet<PathBuf>,
    ) -> Result<(), OutputError> {
        let identity = |path: &str| identify(&folder.join(path)).ok().map(|(id, _)| id);
        let mut written = Vec::new();
        for (path, content) in files {
            self.write(&place_inside(folder, path)?, content)?;
            written.push((path, identity(path), content));
        }
        let own: HashSet<PathBuf> = written.iter().map(|(path, ..)| folder.join(path)).collect();
        let is_earlier = |path: &PathBuf| {
            !own.contains(path) && !links.contains(path) && self.used.check(path).is_ok()
        };
        if !self.is_common {
            self.remarks.add_earlier(files_below(folder).filter(is_earlier));
        }
        for (path, id, content) in written {
            let full = folder.join(path);
            if identity(path) != id && !has_content(&full, content)? {
                let message = format!(
                    "the program has written several files that this disk takes for {}",
                    full.display()
                );
                let hint = "let the program choose names that differ in more than letter case";
                return Err(OutputError::Refused(Error::new(message, hint)));
            }
        }
        Ok(())
    }

    /// Writes a file, unless it has the same content already. Creates the folders that contain it.
    pub fn write(&self, path: &Path, content: &Blob) -> Result<(), OutputError> {
        check_names(path).map_err(OutputError::Refused)?;
        self.check_unused(path)?;
        check_place(path).map_err(OutputError::Refused)?;
        if self.is_spared(path) && !has_content(path, content)? {
            self.remarks.add_spared(path);
            return Ok(());
        }
        replace(path, content, self.modes.contains_key(path)).map_err(|error| match error {
            OutputError::Failed(fail) => OutputError::Refused(fail.in_context(path.display())),
            other => other,
        })
    }

    /// Removes a file, if there is one. A folder stays.
    pub fn remove(&self, path: &Path) -> Result<(), OutputError> {
        if !fs::symlink_metadata(path).is_ok_and(|_| !path.is_dir()) {
            return Ok(());
        }
        self.check_unused(path)?;
        if self.is_spared(path) {
            self.remarks.add_spared(path);
            return Ok(());
        }
        fs::remove_file(path).map_err(|error| {
            let message = format!("cannot remove {}: {error}", path.display());
            OutputError::Refused(Error::new(message, "move it to another place"))
        })
    }

    fn is_spared(&self, path: &Path) -> bool {
        let changed = || fs::metadata(path).and_then(|about| about.modified());
        self.spared_after.is_some_and(|time| changed().is_ok_and(|changed| changed > time))
    }

    fn check_unused(&self, path: &Path) -> Result<(), OutputError> {
        let hint = "choose a new folder for the files of all chunks with the option --results DIR";
        self.used.check(path).map_err(|fail| OutputError::Refused(Error::new(fail.parts().0, hint)))
    }
}

/// Checks that an output replaces nothing in the common folder. A program cannot see the files there, so it
/// could neither append to one, nor refuse to replace it.
fn check_new(folder: &Path, files: &[(String, Blob)], tree: &Tree) -> Result<(), OutputError> {
    let check = |name: &str, is_same: &dyn Fn(&Path) -> bool| {
        let path = place_inside(folder, name)?;
        if fs::symlink_metadata(&path).is_err() || is_same(&path) {
            return Ok(());
        }
        let message =
            format!("`--return .` replaces no file, and {} has another content", path.display());
        let hint = "--results DIR saves the files of each chunk apart; an earlier output is replaced if --return names it";
        Err(OutputError::Refused(Error::new(message, hint)))
    };
    for (name, content) in files {
        check(name, &|path| {
            check_place(path).is_ok() && has_content(path, content).unwrap_or(false)
        })?;
    }
    tree.entries.iter().try_for_each(|entry| match &entry.kind {
        Kind::Link(target) => check(entry.path.as_str(), &|path| is_link(path, target.as_str())),
        _ => Ok(()),
    })
}

/// Gives a written file the time of its output. An output without a tree does not tell the order of its
/// files, so none of them may be older than another.
fn date(path: &Path, now: SystemTime) {
    // Not every disk lets a program set times.
    let _ = open_for_attributes(path).and_then(|file| file.set_modified(now));
}

fn open_for_attributes(path: &Path) -> std::io::Result<File> {
    File::options().append(true).open(path).or_else(|_| File::open(path))
}

fn is_link(path: &Path, target: &str) -> bool {
    fs::read_link(path).is_ok_and(|existing| existing == Path::new(target))
}

/// Returns the place of a file in a folder. The machine that has run the chunk has chosen `path`, which
/// begins at this folder. Therefore the path may not lead out of the folder, or to a device.
fn place_inside(folder: &Path, path: &str) -> Result<PathBuf, OutputError> {
    path.split('/').try_for_each(check_name).map_err(OutputError::Refused)?;
    let path = folder.join(path);
    let mut above = path.ancestors().skip(1).take_while(|above| *above != folder);
    if let Some(link) = above.find(|above| above.is_symlink()) {
        let message = format!("{} is a link, and would lead to another folder", link.display());
        return Err(OutputError::Refused(Error::new(message, "move it to another place")));
    }
    Ok(path)
}

/// Returns the paths of all files below a folder. Follows no links.
pub(super) fn files_below(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = WalkDir::new(folder).min_depth(1).into_iter().flatten();
    entries.filter(|entry| !entry.file_type().is_dir()).map(DirEntry::into_path)
}

fn replace(path: &Path, content: &Blob, is_private: bool) -> Result<(), OutputError> {
    if has_content(path, content)? {
        return Ok(());
    }
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(not_written)?;
    }
    let mut file = new_beside(path).map_err(not_written)?;
    if is_private {
        // Some disks have no permissions.
        let _ = set_mode(file.path(), 0o600);
    }
    let copied = match content {
        Blob::File { file: from, offset, len } => hand_on(from, *offset, file.as_file(), *len),
        Blob::Memory(_) => 0,
    };
    copy(&content.part(copied, u64::MAX), &mut file)?;
    persist(file, path).map_err(not_written)
}

/// True if the file exists and has exactly the given content.
fn has_content(path: &Path, bytes: &Blob) -> Result<bool, OutputError> {
    let Ok(mut file) = File::open(path) else { return Ok(false) };
    if !file.metadata().is_ok_and(|metadata| metadata.len() == bytes.len()) {
        return Ok(false);
    }
    let mut at = 0;
    let mut found = Vec::new();
    while at < bytes.len() {
        let piece = bytes.read(at, PIECE).map_err(|e| unreadable(&e))?;
        found.resize(piece.len(), 0);
        if file.read_exact(&mut found).is_err() || found != *piece {
            return Ok(false);
        }
        at += piece.len() as u64;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use essaim_os::testing::symlink;

    use super::*;

    fn content(text: &'static str) -> Blob {
        Blob::Memory(text.into())
    }

    /// True if a file was not written, and the job should stay on this machine.
    fn is_refused(written: Result<(), OutputError>) -> bool {
        matches!(written, Err(OutputError::Refused(_)))
    }

    #[test]
    #[cfg(unix)]
    fn only_a_file_is_replaced_and_keeps_its_permissions() {
        use std::fs::Permissions;
        use std::os::unix::fs::PermissionsExt;
        use std::os::unix::net::UnixListener;
        let dir = tempfile::tempdir().unwrap();
        let [file, socket] = ["file", "socket"].map(|name| dir.path().join(name));
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        assert!(ChunkFiles::default().write(&file, &content("new")).is_ok());
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

        let _listener = UnixListener::bind(&socket).unwrap();
        for other in [dir.path(), &socket, &file.join("inside"), &dir.path().join("x".repeat(256))]
        {
            assert!(
                is_refused(ChunkFiles::default().write(other, &content("new"))),
                "{}",
                other.display()
            );
        }
        assert!(fs::metadata(&socket).is_ok_and(|about| !about.is_file()));
    }

    #[test]
    fn two_files_that_the_disk_takes_for_one_are_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let [one, two] = ["1", "2"].map(|text| Blob::Memory(text.into()));
        let write = |other| {
            ChunkFiles::default().write_folder(
                dir.path(),
                [("a", &one), (other, &two)].into_iter(),
                &HashSet::new(),
            )
        };
        assert!(write("b").is_ok() && write("a").is_err());
        let ignores_case = dir.path().join("B").exists();
        assert_eq!(write("A").is_err(), ignores_case);
    }

    #[test]
    fn a_path_from_another_machine_does_not_leave_the_folder_through_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let [out, other] = ["out", "other"].map(|name| dir.path().join(name));
        for folder in [&out, &other] {
            fs::create_dir(folder).unwrap();
        }
        fs::write(other.join("file"), "other").unwrap();
        symlink(&other, out.join("folder")).unwrap();
        symlink(other.join("file"), out.join("file")).unwrap();
        let new = content("new");
        let write = |path| {
            ChunkFiles::default().write_folder(&out, [(path, &new)].into_iter(), &HashSet::new())
        };
        assert!(is_refused(write("folder/new/file")));
        assert!(write("file").is_ok() && write("a/b/file").is_ok());
        assert_eq!(fs::read(out.join("file")).unwrap(), b"new");
        assert_eq!(fs::read(other.join("file")).unwrap(), b"other");
        assert_eq!(fs::read_dir(&other).unwrap().count(), 1);
    }
}
