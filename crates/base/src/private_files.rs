//! Creation of files and folders that other users of this machine cannot read. The library creates
//! all its files in this way: those in a node's home folder, and those by which the nodes of one
//! user find each other. A test rejects the usual functions of the standard library elsewhere.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use essaim_os::file::{persist, sync_open};
use essaim_os::private;
use tempfile::NamedTempFile;

pub use essaim_os::private::{is_own_folder as is_own, new_folder, options, temporary_folder};

/// Creates a folder and its missing parents for this user alone. If the folder exists, other users
/// lose access to it, so nobody else may use a folder of this name.
pub fn folder(path: &Path) -> io::Result<()> {
    new_folder(path)?;
    restrict(path);
    Ok(())
}

/// Returns the path of this user's folder among the temporary files of the machine. It serves nodes
/// if the user's other folders cannot be written.
pub fn temporary_place() -> PathBuf {
    std::env::temp_dir().join(format!("essaim-{}", private::user_name()))
}

/// Creates the folder `path` if it does not exist. Returns true if it belongs to this user, who can
/// create files in it.
pub fn is_usable(path: &Path) -> bool {
    new_folder(path).is_ok() && is_own(path) && private::can_create_in(path)
}

/// Writes a file that belongs to this user alone. Replaces the content of an existing file.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    options().create(true).truncate(true).open(path)?.write_all(bytes)
}

/// Replaces a file as a whole, so that a crash leaves no partial content. The file belongs to this
/// user alone.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    persist(draft(path, bytes)?, path)
}

/// Creates a file with its complete content, or not at all. The file belongs to this user alone. If
/// it exists, or another process creates it at the same time, the other content stays.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    match draft(path, bytes)?.persist_noclobber(path) {
        Err(failed) if failed.error.kind() != ErrorKind::AlreadyExists => {
            // Some file systems can only replace files.
            persist(failed.file, path)?;
        }
        _ => {}
    }
    Ok(())
}

/// Writes a temporary file into the folder that contains `path`.
fn draft(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let mut draft = NamedTempFile::new_in(folder.unwrap_or(Path::new(".")))?;
    // On Windows, the file has got the access list of its folder, which may be any of the user's.
    restrict(draft.path());
    draft.write_all(bytes)?;
    sync_open(draft.as_file())?;
    Ok(draft)
}

/// Withdraws the rights of other users to an existing file or folder.
///
/// A folder that is meant for several users, such as `/tmp` or `/`, keeps its permissions. So does
/// a folder that belongs to another user. `essaim doctor` warns about such a home.
pub fn restrict(path: &Path) {
    if let Err(error) = private::restrict(path) {
        tracing::warn!(%error, path = %path.display(), "other users keep their access");
    }
}

/// Gives a file a second name. Copies the file if the disk cannot do so.
pub fn link(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::hard_link(from, to).or_else(|_| std::fs::copy(from, to).map(drop))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::fs;

    /// Functions that create files or folders which other users can read.
    const PUBLIC: [&str; 7] = [
        "File::create",
        "File::options",
        "OpenOptions::new",
        "fs::write",
        "create_dir",
        "DirBuilder",
        "tempdir",
    ];

    #[test]
    fn all_modules_of_this_library_create_their_files_here() {
        let root = super::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let layers = ["base", "net", "store", "node", "service", "run"];
        let mut folders = Vec::from(layers.map(|name| root.join("crates").join(name)));
        folders.push(root.join("src"));
        let mut modules = 0;
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let name = path.file_stem().unwrap().to_str().unwrap();
                // The outputs of a job are the user's own files, and get the usual permissions.
                let is_output = [
                    "run/src/output",
                    "exec/outputs.rs",
                    "used_files.rs",
                    "log_file.rs",
                    "named_paths.rs",
                ]
                .iter()
                .any(|it| path.ends_with(it));
                if name.ends_with("tests") || name == "private_files" || is_output {
                    continue;
                }
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let source = fs::read_to_string(&path).unwrap();
                let code = source.split("\nmod tests {").next().unwrap();
                for (number, line) in (1..).zip(code.lines()) {
                    let is_public = PUBLIC.iter().any(|function| line.contains(function));
                    assert!(!is_public, "{}:{number}: use private_files", path.display());
                }
                modules += 1;
            }
        }
        assert!(modules > 60, "{modules} modules");
    }
}
