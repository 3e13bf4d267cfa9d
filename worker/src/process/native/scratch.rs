//! Files in the folder for native programs.

use std::fs::{self, DirEntry, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use essaim_os::file::{bytes_on_disk, try_lock};
use essaim_os::native::{create_file, remove_all};
use essaim_wasi::Input;
use walkdir::WalkDir;

/// Beginning of the name of each sandbox process's folder.
pub(super) const PROCESS_FOLDER: &str = "run-";
/// Time of the files that come with a chunk: the beginning of 2020, as in WebAssembly.
const WRITTEN: Duration = Duration::from_secs(1_577_836_800);

/// True if a file that begins with these bytes is a script or an executable.
pub fn is_executable(start: &[u8]) -> bool {
    start.starts_with(b"#!") || start.starts_with(b"\x7fELF")
}

/// Creates a file that is `age` milliseconds older than others.
pub(super) fn write_file(
    path: &Path,
    content: &Input,
    is_executable: bool,
    age: u64,
) -> io::Result<()> {
    let file = create_file(path, is_executable)?;
    content.copy_to(&file)?;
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
fn is_old(folder: &Path) -> bool {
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

/// Removes everything in a folder.
pub(super) fn empty(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|entry| remove(&entry?))
}

/// Returns the disk space of the files in a folder, in bytes.
pub(super) fn size(folder: &Path) -> u64 {
    let entries = WalkDir::new(folder).min_depth(1).into_iter().flatten();
    entries
        .filter_map(|entry| {
            Some(bytes_on_disk(entry.path(), &entry.path().symlink_metadata().ok()?))
        })
        .sum()
}
