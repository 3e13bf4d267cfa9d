//! Paths in messages.

use std::path::Path;

use essaim_jobs::printable_line;

/// Maximum number of the paths that a message names.
const NAMED: usize = 4;

/// Returns a path as the user would type it in a folder.
pub fn spelled(path: &Path, folder: &Path) -> String {
    let inner = path
        .strip_prefix(folder)
        .ok()
        .filter(|inner| !inner.as_os_str().is_empty() && folder.parent().is_some());
    printable_line(&inner.unwrap_or(path).to_string_lossy())
}

/// Names the first of some paths.
pub fn listed(mut paths: impl Iterator<Item = String>) -> String {
    let named: Vec<String> = paths.by_ref().take(NAMED).collect();
    named.join(", ") + if paths.next().is_some() { " and more" } else { "" }
}

/// Returns a path for a message, as a word that the user can paste into a shell.
pub fn shell_word(path: &Path) -> String {
    let word = printable_line(&path.to_string_lossy());
    let is_plain = |char: char| char.is_alphanumeric() || "/._-+,:@%".contains(char);
    if word.chars().all(is_plain) { word } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
