//! Changes by a native program that its output cannot carry, as sentences for its user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Kind, Tree};
use essaim_os::native::is_private;
use essaim_wasi::ProgramSpec;

use super::outputs::{Files, folders, some_of};
use super::scratch::Scratch;

/// Names the `lost` files of a chunk, and the given ones that it has removed from the folders that it returns. If it
/// has no output at all, `temporary` is its folder for temporary files.
pub(super) fn of_chunk(
    scratch: &Scratch,
    job: &ProgramSpec,
    lost: Option<String>,
    temporary: Option<&Path>,
) -> Vec<String> {
    let lost = lost.map(|lost| {
        format!(
            "the program has written files that are lost: {lost}; `--return .` saves them all here, \
             --out-file 'PLACE=FILE' one, and --collect 'FOLDER/{{#}}=.' those of each chunk"
        )
    });
    let misplaced = || {
        let name = visible_file(temporary?)?;
        Some(format!(
            "the program has written only temporary files, such as `{name}`, which are lost; let \
             it write into its working folder instead of ~ or /tmp, and add --out-file"
        ))
    };
    let removed = folders(scratch, job).iter().find_map(|folder| removed(scratch, folder));
    lost.or_else(misplaced).into_iter().chain(removed).collect()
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

/// Names the `saved` files whose permissions are lost. Only after a step do the read-only ones count.
pub(super) fn of_modes(scratch: &Scratch, saved: &Files, is_step: bool) -> Vec<String> {
    let about = |path| scratch.folder.join(path).metadata().ok();
    let all: Vec<_> = saved.keys().filter_map(|path| Some((path.as_str(), about(path)?))).collect();
    let protected = all.iter().filter(|(_, about)| is_step && about.permissions().readonly());
    let protected = some_of(protected.map(|(path, _)| *path));
    let private = all.iter().find(|(_, about)| is_private(about)).map(|(path, _)| {
        format!("not everybody could read `{path}`, but it is saved as any new file is; to keep it private, begin with `umask 077`")
    });
    protected
        .map(|names| format!("read-only files are saved as writable ones: {names}"))
        .into_iter()
        .chain(private)
        .collect()
}

/// Names what will differ from a run in the user's shell, after a step has returned the tree `saved`.
pub(super) fn of_step(scratch: &Scratch, saved: &Tree, lost: Option<String>) -> Vec<String> {
    let kept = saved.entries.iter().filter(|entry| !matches!(entry.kind, Kind::File(..)));
    let kept: BTreeSet<_> = kept.map(|entry| entry.path.as_str()).collect();
    let others = links_and_empty_folders(scratch);
    let others =
        || others.iter().filter_map(|path| path.to_str()).filter(|path| !kept.contains(path));
    let places = places(saved);
    let is_saved = |other: &&str| places.contains(Path::new(other));
    let sentences = [
        lost.map(|names| format!("the step has written files that are lost: {names}; they are not among its outputs")),
        removed(scratch, ""),
        some_of(others().filter(is_saved)).map(|names| format!("links are saved as copies of their targets: {names}")),
        some_of(others().filter(|path| !is_saved(path))).map(|names| format!("the step has made links or empty folders that are lost: {names}; only a folder of --out keeps them")),
    ];
    sentences.into_iter().flatten().collect()
}

/// Returns the name of any entry of a folder that is not hidden, as caches are.
fn visible_file(folder: &Path) -> Option<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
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
