//! Advice for a native program that has failed because of its confinement. The kernel tells only
//! the program that it has refused something, so the advice rests on the program's last words.

use std::path::Path;

use super::host::Allowance;

/// Texts of the C library for a refused file, and for a folder that cannot be changed.
const DENIED: &str = "permission denied";
const READ_ONLY: &str = "read-only file system";
/// Texts of a program that has no network.
const OFFLINE: [&str; 5] =
    ["network is down", "name resolution", "resolve host", "couldn't connect", "failed to connect"];

/// Returns the option that would have allowed what a program complains about in `stderr`.
pub(super) fn advice(stderr: &str, allowance: &Allowance) -> Option<String> {
    stderr.lines().rev().find_map(|line| {
        let has = |text: &str| line.to_lowercase().contains(text);
        if !allowance.has_network && OFFLINE.into_iter().any(has) {
            return Some("chunks have no network, unless their machine has --allow-network".to_owned());
        } else if has("no such file") {
            let hint = "a chunk has only the files that you send: its input (--per-file), and --data";
            return Some(hint.to_owned());
        } else if !has(DENIED) && !has(READ_ONLY) {
            return None;
        }
        // The first word is usually the program's own path.
        let words = line.split([' ', ':', '\'', '"', '`', '‘', '’', '(', ')', ',', '=']);
        let path = words.skip(1).filter(|word| word.starts_with('/')).last().map(Path::new);
        let is_read = path.is_some_and(|it| it.canonicalize().is_ok_and(|it| !allowance.can_read(&it)));
        Some(match path {
            Some(path) if is_read && has(DENIED) => format!(
                "chunks may not use {0}, unless their machine has --allow-read {0} or --allow-write",
                path.display()
            ),
            Some(path) => format!(
                "chunks write only in their working folder and $TMPDIR, unless their machine has \
                 --allow-write {}; --out-file keeps a file",
                path.parent().filter(|it| it.parent().is_some()).unwrap_or(path).display()
            ),
            None => "chunks read only the system's folders and their own, unless their machine has \
                     --allow-read DIR or --allow-write DIR"
                .to_owned(),
        })
    })
}
