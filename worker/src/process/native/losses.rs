//! Changes by a native program that its output cannot carry, as sentences for its user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::tree::{Kind, Tree};
use essaim_wasi::ProgramSpec;

use super::outputs::{folders, some_of};
use super::scratch::Scratch;

/// Names the given files that a chunk has removed from the folders that it returns.
pub(super) fn of_chunk(scratch: &Scratch, job: &ProgramSpec) -> Vec<String> {
    folders(scratch, job).iter().find_map(|folder| removed(scratch, folder)).into_iter().collect()
}

/// Names what will differ from a run in the user's shell, after a step has returned the tree `saved`.
pub(super) fn of_step(scratch: &Scratch, saved: &Tree) -> Vec<String> {
    let paths = || saved.entries.iter().map(|entry| entry.path.as_str());
    let kept = saved.entries.iter().filter(|entry| !matches!(entry.kind, Kind::File(..)));
    let kept: BTreeSet<_> = kept.map(|entry| entry.path.as_str()).collect();
    let others = links_and_empty_folders(scratch);
    let others = || others.iter().filter_map(|it| it.to_str()).filter(|it| !kept.contains(it));
    let places: BTreeSet<_> = paths().flat_map(|path| Path::new(path).ancestors()).collect();
    let is_saved = |other: &&str| places.contains(Path::new(other));
    let is_protected = |path: &&str| {
        scratch.folder.join(path).metadata().is_ok_and(|it| it.permissions().readonly())
    };
    let sentences = [
        removed(scratch, ""),
        some_of(others().filter(is_saved)).map(|it| format!("links are saved as copies of their targets: {it}")),
        some_of(others().filter(|it| !is_saved(it))).map(|it| format!("the step has made links or empty folders that are lost: {it}; only a folder of --out keeps them")),
        some_of(paths().filter(is_protected)).map(|it| format!("read-only files are saved as writable ones: {it}")),
    ];
    sentences.into_iter().flatten().collect()
}

fn removed(scratch: &Scratch, folder: &str) -> Option<String> {
    let names = some_of(scratch.removed_from(Path::new(folder)).filter_map(Path::to_str))?;
    Some(format!(
        "the program has removed {names}; your folder keeps such files, unless you remove them yourself"
    ))
}

/// Returns the links and the empty folders that the program has made.
fn links_and_empty_folders(scratch: &Scratch) -> Vec<PathBuf> {
    let (mut found, mut left) = (Vec::new(), vec![PathBuf::new()]);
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
