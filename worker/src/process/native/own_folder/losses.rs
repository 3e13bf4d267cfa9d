//! Changes by a native program that its output cannot carry, as sentences for its user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::output::archive_path;
use essaim_jobs::tree::Tree;
use essaim_wasi::ProgramSpec;

use super::OwnFolder;
use super::outputs::{folders, some_of};

/// Names the given files that a chunk has removed from the folders that it returns.
pub(super) fn of_removals(own: &OwnFolder, job: &ProgramSpec) -> Option<String> {
    folders(own, job).iter().find_map(|folder| removed(own, folder))
}

/// Names the links in the collected folders that the tree `saved` has neither as links nor as copies.
pub(super) fn of_links(own: &OwnFolder, job: &ProgramSpec, saved: &Tree) -> Option<String> {
    let collected = job.out_files.iter().filter(|path| path.ends_with('/'));
    let collected: Vec<String> = collected.map(|path| archive_path(path)).collect();
    if collected.is_empty() {
        return None;
    }
    let places = places(saved);
    let mut lost = links_and_empty_folders(own);
    lost.retain(|path| {
        collected.iter().any(|folder| path.starts_with(folder)) && !places.contains(path.as_path())
    });
    let names = some_of(lost.iter().filter_map(|path| path.to_str()))?;
    Some(format!("links that lead to nothing that can be copied are lost: {names}"))
}

/// Returns the paths of all entries of a tree, and of their folders.
fn places(tree: &Tree) -> BTreeSet<&Path> {
    tree.entries.iter().flat_map(|entry| Path::new(entry.path.as_str()).ancestors()).collect()
}

fn removed(own: &OwnFolder, folder: &str) -> Option<String> {
    let given = own.written.keys().filter(|path| path.starts_with(folder));
    let gone = given.filter(|path| own.folder.join(path).symlink_metadata().is_err());
    let names = some_of(gone.filter_map(|path| path.to_str()))?;
    Some(format!(
        "the program has removed {names}; your folder keeps such files, unless you remove them yourself"
    ))
}

/// Returns the links and the empty folders that the program has made.
fn links_and_empty_folders(own: &OwnFolder) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut left = vec![PathBuf::new()];
    while let Some(folder) = left.pop() {
        let mut entries =
            fs::read_dir(own.folder.join(&folder)).into_iter().flatten().flatten().peekable();
        if entries.peek().is_none() && !own.has_had(&folder) {
            found.push(folder.clone());
        }
        for entry in entries {
            let path = folder.join(entry.file_name());
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => left.push(path),
                Ok(kind) if kind.is_symlink() && !own.is_given(&path) => found.push(path),
                _ => {}
            }
        }
    }
    found.sort();
    found
}
