//! Paths among the words of a command. A word may be a whole script for a shell.

use std::ffi::OsStr;
use std::fs;
use std::path::{Component, Path, PathBuf};

use essaim_jobs::bounds::PATH_BYTES;

use crate::wire::Setting;

/// Characters that end a path in a script, or in an option such as `in=a.txt,b.txt`.
const SEPARATORS: &str = " \t\n'\"`=<>|;&(),:@";
/// Maximum number of the files for which one pattern stands.
const MATCHES: usize = 100_000;

/// Returns all that could be a path in a word, as absolute paths or patterns.
pub(crate) fn paths_in(word: &str, setting: &Setting) -> Vec<PathBuf> {
    let variable = |name: &str| {
        setting.variables.iter().find(|(other, _)| other.0 == name).map(|(_, value)| &*value.0)
    };
    let expanded = with_variables(word, variable);
    let quoted = ['\'', '"'].into_iter().flat_map(|quote| expanded.split(quote).skip(1).step_by(2));
    let parts = expanded.split(|letter| SEPARATORS.contains(letter));
    // A path may follow an option directly, as in `-I/opt/include`.
    let parts = parts.map(|part| match part.strip_prefix('-') {
        Some(option) => option.trim_start_matches(|letter: char| letter.is_ascii_alphabetic()),
        None => part,
    });
    let value = word.split_once('=').map(|(_, value)| value);
    let mut texts: Vec<&str> = [word].into_iter().chain(value).chain(quoted).chain(parts).collect();
    texts.retain(|text| (1..PATH_BYTES).contains(&text.len()) && !text.starts_with("//"));
    texts.sort_unstable();
    texts.dedup();
    let absolute = |text: &str| match text.strip_prefix("~/") {
        Some(inner) => setting.home.join(inner),
        None => setting.folder.join(text),
    };
    texts.into_iter().map(absolute).collect()
}

/// Replaces `$NAME` and `${NAME}` in a script by the values that `variable` returns.
pub(super) fn with_variables<'a>(
    word: &str,
    variable: impl Fn(&str) -> Option<&'a OsStr>,
) -> String {
    let mut parts = word.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let inner = part.trim_start_matches('{');
        let len = inner.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let (name, rest) = inner.split_at(len.unwrap_or(inner.len()));
        match variable(name) {
            Some(value) => {
                expanded.extend([&*value.to_string_lossy(), rest.trim_start_matches('}')]);
            }
            None => expanded.extend(["$", part]),
        }
    }
    expanded
}

/// Returns a path, or the existing ones for which it stands if it is a pattern with `*` or `?`.
pub(super) fn with_matches(path: PathBuf) -> Vec<PathBuf> {
    let is_pattern = |part: &Component<'_>| part.as_os_str().to_string_lossy().contains(['*', '?']);
    if !path.components().any(|part| is_pattern(&part)) || path.exists() {
        return vec![path];
    }
    let mut found = vec![PathBuf::new()];
    for part in path.components() {
        if !is_pattern(&part) {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let pattern = part.as_os_str().as_encoded_bytes();
        // A lone star in a folder at the root is more likely the beginning of a comment.
        let folders = found.iter().filter(|folder| *folder != Path::new("/"));
        let entries = folders.flat_map(fs::read_dir).flatten().flatten();
        let fitting = entries.filter(|entry| {
            let name = entry.file_name();
            let name = name.as_encoded_bytes();
            name.starts_with(b".") == pattern.starts_with(b".") && fits(pattern, name)
        });
        found = fitting.map(|entry| entry.path()).take(MATCHES).collect();
    }
    found
}

/// True if a name fits a pattern with `*` and `?`.
fn fits(pattern: &[u8], name: &[u8]) -> bool {
    // Entry `n` is true if the pattern so far fits the first `n` bytes.
    let mut reached = vec![false; name.len() + 1];
    reached[0] = true;
    for &sign in pattern {
        if sign == b'*' {
            (1..reached.len()).for_each(|at| reached[at] |= reached[at - 1]);
        } else {
            for at in (1..reached.len()).rev() {
                reached[at] = reached[at - 1] && (sign == b'?' || sign == name[at - 1]);
            }
            reached[0] = false;
        }
    }
    reached[name.len()]
}
