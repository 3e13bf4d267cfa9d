//! Working folder of native chunks. Each chunk finds exactly its input and the job's data files
//! there. Files that the previous chunk has not changed stay, so large data is copied only once.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirEntry, File, Permissions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use essaim_jobs::BlobId;
use essaim_jobs::archive::malformed;
use essaim_jobs::manifest::check_names;
use essaim_jobs::tree::Kind;
use essaim_os::file::{FileId, bytes_on_disk, identify_open, symlink, try_lock};
use essaim_os::native::{create_file, list_unnoticed, remove_all, stamp};
use essaim_wasi::{DataFile, Given, Input};

/// Beginning of the name of each sandbox process's folder.
pub(super) const PROCESS_FOLDER: &str = "run-";
/// Folder with the trees of software. The time of each is that of its latest use.
pub(super) const TREES: &str = "software";
/// File in a complete tree that has the tree's size.
pub(super) const MADE: &str = ".essaim-made";
/// Time of the files that programs find: the beginning of 2020, as in WebAssembly.
const WRITTEN: Duration = Duration::from_secs(1_577_836_800);

/// Identity of a data file or link: its age, and for a file the one that contains its content, the time
/// of that one's last change, and the range there.
type Fingerprint = (Option<u64>, Kind<Option<(FileId, SystemTime, u64, u64)>>);

/// Working folder, and what is known of its files. All paths begin at the folder.
#[derive(Debug)]
pub(super) struct Scratch {
    pub(super) folder: PathBuf,
    /// Permissions of a new folder.
    permissions: Permissions,
    /// Data files of the job, and their fingerprints.
    data: BTreeMap<PathBuf, (Given, Fingerprint)>,
    /// Folders with data files, and empty ones.
    folders: BTreeSet<PathBuf>,
    /// State in which each data file or input was written.
    written: BTreeMap<PathBuf, [i128; 5]>,
    /// Files and folders of the latest chunk alone.
    inputs: Vec<PathBuf>,
    /// [Sources](Scratch::sources) of the files that were in the folder at its beginning, until a job has come.
    found: Option<BlobId>,
}

impl Scratch {
    pub(super) fn new(folder: PathBuf, found: Option<BlobId>) -> io::Result<Scratch> {
        let permissions = fs::metadata(&folder)?.permissions();
        Ok(Scratch {
            folder,
            permissions,
            data: BTreeMap::new(),
            folders: BTreeSet::new(),
            written: BTreeMap::new(),
            inputs: Vec::new(),
            found,
        })
    }

    /// Returns a hash of the paths of the data files, and of the state of the files that have their contents.
    pub(super) fn sources(&self) -> BlobId {
        let all: Vec<_> =
            self.data.iter().map(|(path, (_, fingerprint))| (path, fingerprint)).collect();
        BlobId::of(format!("{all:?}").as_bytes())
    }

    /// Replaces the data files by those of another job.
    pub(super) fn set_data(&mut self, files: &[DataFile]) -> io::Result<()> {
        let mut all = Vec::new();
        Given::of_job(files, |given| {
            all.push(given);
            Ok(())
        })?;
        check_names(all.iter().map(|given| given.path.as_str())).map_err(|_| malformed())?;
        let before = std::mem::take(&mut self.data);
        self.folders.clear();
        for given in all {
            let path = PathBuf::from(&given.path);
            let is_folder = given.kind == Kind::Folder;
            self.folders.extend(path.ancestors().skip((!is_folder).into()).map(Path::to_owned));
            let fingerprint = (
                given.age,
                given.kind.clone().map(|content| {
                    let (file, at) = content.place()?;
                    let (id, about) = identify_open(file).ok()?;
                    Some((id, about.modified().ok()?, at, content.len()))
                }),
            );
            self.data.extend((!is_folder).then_some((path, (given, fingerprint))));
        }
        let is_same = |((_, old), (_, new)): (&(_, Fingerprint), &(_, Fingerprint))| {
            old == new && !matches!(new, (_, Kind::File(None, _)))
        };
        self.written
            .retain(|path, _| before.get(path).zip(self.data.get(path)).is_some_and(is_same));
        if self.found.take().is_some_and(|found| found == self.sources()) {
            let found = |path: &PathBuf| {
                Some((path.clone(), stamp(&fs::symlink_metadata(self.folder.join(path)).ok()?)))
            };
            self.written = self.data.keys().filter_map(found).collect();
        }
        self.clean()
    }

    /// Writes the data files that are missing, and the chunk's own files `inputs`. Creates the folders
    /// `expected`, in which the program is to write.
    pub(super) fn fill(&mut self, inputs: &[Given], expected: &[&str]) -> io::Result<()> {
        let data = self.data.iter().filter(|(path, _)| !self.written.contains_key(*path));
        let missing: Vec<_> = data.map(|(_, (given, _))| given).chain(inputs).collect();
        let needed =
            self.folders.iter().map(PathBuf::as_path).chain(expected.iter().map(Path::new));
        needed.into_iter().try_for_each(|folder| fs::create_dir_all(self.folder.join(folder)))?;
        self.inputs = inputs.iter().map(|given| given.path.clone().into()).collect();
        self.inputs.extend(expected.iter().map(PathBuf::from));
        for Given { path, age, kind } in missing {
            let file = self.folder.join(path);
            if self.written.contains_key(Path::new(path)) {
                // An input takes the place of a data file.
                fs::remove_file(&file)?;
            }
            file.parent().map_or(Ok(()), fs::create_dir_all)?;
            match kind {
                Kind::File(content, may_run) => {
                    let may_run =
                        *may_run || age.is_none() && is_executable(&content.part(0, 4).bytes()?);
                    write_file(&file, std::slice::from_ref(content), may_run, age.unwrap_or(0))?;
                }
                Kind::Link(target) => symlink(target.as_str(), &file)?,
                Kind::Folder => {
                    fs::create_dir_all(file)?;
                    continue;
                }
            }
            self.written.insert(path.into(), stamp(&fs::symlink_metadata(file)?));
        }
        Ok(())
    }

    /// True if the file at a path is a data file or an input that the program has not changed.
    pub(super) fn is_given(&self, path: &Path) -> bool {
        let now = || fs::symlink_metadata(self.folder.join(path)).ok();
        self.written
            .get(path)
            .is_some_and(|written| now().is_some_and(|now| stamp(&now) == *written))
    }

    /// True if a link leads to a [given](Scratch::is_given) file, or to a folder with one. No output has these.
    pub(super) fn leads_to_given(&self, link: &Path) -> bool {
        let target = || {
            let real = self.folder.join(link).canonicalize().ok()?;
            Some(real.strip_prefix(self.folder.canonicalize().ok()?).ok()?.to_owned())
        };
        target().is_some_and(|target| {
            let paths = self.written.range(target.clone()..).map(|(path, _)| path);
            paths.take_while(|path| path.starts_with(&target)).any(|path| self.is_given(path))
        })
    }

    /// True if a folder was there when the program began.
    pub(super) fn has_had(&self, folder: &Path) -> bool {
        folder == Path::new("")
            || self.folders.iter().chain(&self.inputs).any(|path| path.starts_with(folder))
    }

    /// Returns the data files and inputs that the program has removed from a folder.
    pub(super) fn removed_from(&self, folder: &Path) -> impl Iterator<Item = &Path> {
        let given =
            self.written.keys().map(PathBuf::as_path).filter(move |path| path.starts_with(folder));
        given.filter(|path| fs::symlink_metadata(self.folder.join(path)).is_err())
    }

    /// Removes all that a chunk has left or changed, and its inputs.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        self.inputs.drain(..).for_each(|path| _ = self.written.remove(&path));
        self.clean()
    }

    fn clean(&mut self) -> io::Result<()> {
        let mut kept = BTreeMap::new();
        let mut left = vec![PathBuf::new()];
        while let Some(folder) = left.pop() {
            if fs::metadata(self.folder.join(&folder))?.permissions() != self.permissions {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            for entry in fs::read_dir(self.folder.join(&folder))? {
                let entry = entry?;
                let path = folder.join(entry.file_name());
                if entry.file_type()?.is_dir() && self.folders.contains(&path) {
                    left.push(path);
                } else if self.is_given(&path) {
                    kept.extend(self.written.remove_entry(&path));
                } else {
                    remove(&entry)?;
                }
            }
        }
        self.written = kept;
        Ok(())
    }
}

/// True if a file that begins with these bytes is a script or an executable.
pub fn is_executable(start: &[u8]) -> bool {
    start.starts_with(b"#!") || start.starts_with(b"\x7fELF")
}

/// Creates a file from pieces. It is `age` milliseconds older than others.
pub(super) fn write_file(
    path: &Path,
    pieces: &[Input],
    is_executable: bool,
    age: u64,
) -> io::Result<()> {
    let file = create_file(path, is_executable)?;
    pieces.iter().try_for_each(|piece| piece.copy_to(&file))?;
    file.set_modified(SystemTime::UNIX_EPOCH + WRITTEN.saturating_sub(Duration::from_millis(age)))
}

fn remove(entry: &DirEntry) -> io::Result<()> {
    if entry.file_type()?.is_dir() {
        fs::remove_dir_all(entry.path())
    } else {
        fs::remove_file(entry.path())
    }
}

/// True if nothing was added to a folder for ten minutes.
pub(super) fn is_old(folder: &Path) -> bool {
    let age = fs::metadata(folder).and_then(|about| about.modified()).map(|at| at.elapsed());
    matches!(age, Ok(Ok(age)) if age > Duration::from_secs(600))
}

/// Removes the folders of sandbox processes that were killed together with their keepers.
pub(super) fn sweep(scratch: &Path) {
    for entry in fs::read_dir(scratch).into_iter().flatten().flatten() {
        let is_free = |folder: &Path| File::open(folder).is_ok_and(|file| try_lock(&file).is_ok());
        let is_ours = entry.file_name().to_string_lossy().starts_with(PROCESS_FOLDER);
        let folder = entry.path();
        // A process takes the lock of its folder before it fills it.
        let is_filled = || fs::read_dir(&folder).is_ok_and(|mut all| all.next().is_some());
        if is_ours && (is_filled() || is_old(&folder)) && is_free(&folder) {
            // The next program tries again.
            let _ = remove_all(&folder);
        }
    }
}

/// Removes the unused trees, except `spared` and the latest `kept` others.
pub(super) fn sweep_trees(scratch: &Path, spared: Option<&Path>, kept: usize) {
    let all =
        fs::read_dir(scratch.join(TREES)).into_iter().flatten().flatten().map(|entry| entry.path());
    // Another node may be writing a draft.
    let mut all: Vec<_> = all
        .filter(|tree| Some(&**tree) != spared && (tree.join(MADE).exists() || is_old(tree)))
        .collect();
    all.sort_by_cached_key(|tree| fs::metadata(tree).and_then(|about| about.modified()).ok());
    all.iter().rev().skip(kept).for_each(|tree| remove_tree(tree));
}

/// Removes a tree, unless a node uses it. What stays after an error is removed next time.
pub(super) fn remove_tree(tree: &Path) {
    if let Some(_lock) = File::open(tree).ok().filter(|lock| try_lock(lock).is_ok()) {
        let _ = fs::remove_file(tree.join(MADE));
        let _ = fs::remove_dir_all(tree);
    }
}

/// Removes everything in a folder.
pub(super) fn empty(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|entry| remove(&entry?))
}

/// Returns the disk space of the files in a folder, in bytes.
pub(super) fn size(folder: &Path) -> u64 {
    let mut bytes = 0;
    let mut left = vec![folder.to_owned()];
    while let Some(folder) = left.pop() {
        for path in list_unnoticed(&folder) {
            let Ok(about) = fs::symlink_metadata(&path) else { continue };
            bytes += bytes_on_disk(&path, &about);
            left.extend(about.is_dir().then_some(path));
        }
    }
    bytes
}
