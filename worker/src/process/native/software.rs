//! Tree of a job's [software](essaim_jobs::software). A machine makes it once, for all chunks and all jobs. It consists of
//! links to the files of the layers, and of copies of those that contain the tree's path.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use essaim_jobs::archive::malformed;
use essaim_jobs::software::{ATTRIBUTES, About, Attributes, Kind};
use essaim_jobs::{BlobId, bounds, decode};
use essaim_os::file::{name_of_bytes, set_executable, symlink, try_lock_shared};
use essaim_os::native::{create_file, create_folder};
use essaim_os::private::temporary_folder;

use super::layers::{create_folders, read_whole_index};
use super::scratch::{MADE, TREES, remove_tree, sweep_trees};

/// Number of the unused trees that stay.
const KEPT: usize = 3;

/// Returns the path of the tree of some unpacked layers, and the lock that keeps it there.
pub(super) fn tree(scratch: &Path, layers: &[PathBuf]) -> io::Result<(PathBuf, File)> {
    let trees = scratch.join(TREES);
    let name = BlobId::of(format!("{layers:?}").as_bytes()).to_string();
    // A binary file has room for a short path only.
    let root = trees.join(&name[..16]);
    create_folder(&trees, true)?;
    // A cleaner of temporary files, or a loss of power, may have damaged it. One that another node adds
    // during this check is whole.
    if root.exists() && fs::read(root.join(MADE)).ok() != Some(size(&root).to_le_bytes().to_vec()) {
        remove_tree(&root);
    }
    if !root.exists() {
        let draft = temporary_folder(&trees, ".draft")?;
        let inner = draft.path().join("tree");
        fill(&inner, layers, root.as_os_str().as_encoded_bytes())?;
        // Another node may have been faster.
        fs::rename(inner, &root)
            .or_else(|error| if root.exists() { Ok(()) } else { Err(error) })?;
        sweep_trees(scratch, Some(&root), KEPT);
    }
    let lock = File::open(&root)?;
    try_lock_shared(&lock)?;
    lock.set_modified(SystemTime::now()).map(|()| (root, lock))
}

/// Returns a script whose interpreter is that of the software at `root`, if it names one in the `folders` there.
pub(super) fn with_interpreter(program: Bytes, root: &Path, folders: &[String]) -> Bytes {
    let Some(path) = program.strip_prefix(b"#!").map(<[u8]>::trim_ascii_start) else {
        return program;
    };
    match folders.iter().any(|folder| path.starts_with(format!("/{folder}/").as_bytes())) {
        true => [b"#!", root.as_os_str().as_encoded_bytes(), path].concat().into(),
        false => program,
    }
}

/// Makes a tree in the new folder `tree`, which is going to have the path `root`.
fn fill(tree: &Path, layers: &[PathBuf], root: &[u8]) -> io::Result<()> {
    let mut seen = HashSet::new();
    let mut links = Vec::new();
    let mut folders = HashSet::from([tree.to_owned()]);
    create_folder(tree, false)?;
    for layer in layers {
        let mut index = read_whole_index(layer)?.0;
        index
            .pop()
            .filter(|last| last.path.as_str() == ATTRIBUTES && last.len <= bounds::BLOB_BYTES)
            .ok_or_else(malformed)?;
        let numbered = |number: usize| layer.join(number.to_string());
        let Attributes(all) =
            decode(&fs::read(numbered(index.len()))?, usize::MAX).map_err(|_| malformed())?;
        for (number, (entry, about)) in index.iter().zip(all).enumerate() {
            if !seen.insert(entry.path.clone()) || about.kind == Kind::Gone {
                continue;
            }
            let path = tree.join(entry.path.as_str());
            let is_folder = entry.path.as_str().ends_with('/');
            let innermost = if is_folder { &path } else { path.parent().unwrap_or(&path) };
            create_folders(innermost, &mut folders)?;
            let content = || {
                adapted(&numbered(number), entry.len, &about, root)
                    .map_err(|error| named(entry.path.as_str(), &error))
            };
            let file = match about.kind {
                _ if is_folder => continue,
                // They come last, so that no path leads through one.
                Kind::Link => {
                    links.push((name_of_bytes(&content()?), path));
                    continue;
                }
                _ if about.places.is_empty() => {
                    fs::hard_link(numbered(number), &path).and_then(|()| File::open(&path))?
                }
                _ => create_file(&path, false)
                    .and_then(|mut file| file.write_all(&content()?).map(|()| file))?,
            };
            set_executable(&file, about.kind == Kind::Program)?;
            file.set_modified(
                SystemTime::UNIX_EPOCH + Duration::from_secs(about.modified.min(u32::MAX.into())),
            )?;
        }
    }
    let mut made = create_file(&tree.join(MADE), false)?;
    links.into_iter().try_for_each(|(target, path)| symlink(target, path))?;
    made.write_all(&size(tree).to_le_bytes())
}

/// Returns the number of the entries below a folder, plus the bytes of its files.
fn size(folder: &Path) -> u64 {
    let of_entry = |entry: fs::DirEntry| match entry.metadata() {
        Ok(about) if about.is_dir() => 1 + size(&entry.path()),
        Ok(about) if entry.file_name() != MADE => 1 + about.len(),
        _ => 0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(of_entry).sum()
}

/// Returns the content of a file of `len` bytes for a tree at `root`.
fn adapted(file: &Path, len: u64, about: &About, root: &[u8]) -> io::Result<Vec<u8>> {
    let content = if len <= bounds::BLOB_BYTES { fs::read(file)? } else { return Err(malformed()) };
    let message =
        "it has no room for the path of this machine's folder; choose a shorter one with --scratch";
    about.adapt(&content, root).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, message))
}

fn named(path: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("/{path}: {error}"))
}
