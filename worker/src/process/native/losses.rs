//! Changes by a native program that its output cannot carry, as sentences for its user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Kind, Tree, is_inner};
use essaim_wasi::ProgramSpec;

use super::outputs::{folders, some_of};
use super::scratch::Scratch;

/// Names the given files that a chunk has removed from the folders that it returns.
pub(super) fn of_chunk(scratch: &Scratch, job: &ProgramSpec) -> Option<String> {
    folders(scratch, job).iter().find_map(|folder| removed(scratch, folder))
}

/// Names the links in the collected folders that the tree `saved` has neither as links nor as copies.
pub(super) fn of_links(scratch: &Scratch, job: &ProgramSpec, saved: &Tree) -> Option<String> {
    let collected = job.out_files.iter().filter(|path| path.ends_with('/'));
    let collected: Vec<String> = collected.map(|path| archive_path(path)).collect();
    if collected.is_empty() {
        return None;
    }
    let places = places(saved);
    let mut lost = links_and_empty_folders(scratch);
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

/// Names what will differ from a run in the user's shell, after a step has returned the tree `saved`.
pub(super) fn of_step(scratch: &Scratch, saved: &Tree) -> Vec<String> {
    let kept = saved.entries.iter().filter(|entry| !matches!(entry.kind, Kind::File(..)));
    let kept: BTreeSet<_> = kept.map(|entry| entry.path.as_str()).collect();
    let others = links_and_empty_folders(scratch);
    let others =
        || others.iter().filter_map(|path| path.to_str()).filter(|path| !kept.contains(path));
    let places = places(saved);
    let is_saved = |other: &&str| places.contains(Path::new(other));
    let is_outward = |path: &str| {
        let target = fs::read_link(scratch.folder.join(path));
        target.is_ok_and(|target| !is_inner(path, &target.to_string_lossy()))
    };
    let sentences = [
        removed(scratch, ""),
        some_of(others().filter(is_saved))
            .map(|names| format!("links are saved as copies of their targets: {names}")),
        some_of(others().filter(|path| !is_saved(path) && is_outward(path))).map(|names| {
            format!(
                "links that leave the step's folder are not saved: {names}; --as-here saves them"
            )
        }),
    ];
    sentences.into_iter().flatten().collect()
}

/// Returns the name of any file in a folder that is not hidden, as caches are.
pub(super) fn visible_file(folder: &Path) -> Option<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .find(|name| !name.starts_with('.'))
}

fn removed(scratch: &Scratch, folder: &str) -> Option<String> {
    let names = some_of(scratch.removed_from(Path::new(folder)).filter_map(Path::to_str))?;
    Some(format!(
        "the program has removed {names}; your folder keeps such files, unless you remove them yourself"
    ))
}

/// Returns the links and the empty folders that the program has made.
fn links_and_empty_folders(scratch: &Scratch) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut left = vec![PathBuf::new()];
    while let Some(folder) = left.pop() {
        let mut entries =
            fs::read_dir(scratch.folder.join(&folder)).into_iter().flatten().flatten().peekable();
        if entries.peek().is_none() && !scratch.has_had(&folder) {
            found.push(folder.clone());
        }
        for entry in entries {
            let path = folder.join(entry.file_name());
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => left.push(path),
                Ok(kind) if kind.is_symlink() && !scratch.is_given(&path) => found.push(path),
                _ => {}
            }
        }
    }
    found.sort();
    found
}
