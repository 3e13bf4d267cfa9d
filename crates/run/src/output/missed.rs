//! Warning of the files that chunks on machines without a mount have looked for in vain, and that exist here.

use std::collections::BTreeSet;
use std::env;
use std::path::{Path, PathBuf};

use essaim_jobs::{BlobId, Diagnostic, printable_line};
use essaim_service::report::Reporter;
use essaim_view::journal::Log;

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

/// Warns of the paths that the chunks of the run `id` have missed, and forgets them.
pub(super) fn report_missed(home: &Path, id: BlobId, reporter: &Reporter) {
    let mut log = Log::missed(home, id);
    let paths = log.news();
    if paths.is_empty() {
        return;
    }
    log.remove();
    let here = |path: &Path| match path.strip_prefix("~") {
        Ok(inner) => Some(env::home_dir()?.join(inner)),
        Err(_) => Some(path.to_owned()),
    };
    let folder = env::current_dir().unwrap_or_default();
    // A program that asks for each folder on the way to a file misses none of them.
    let is_missed = |path: &PathBuf| {
        path.is_file() || path.is_dir() && (*path == folder || !folder.starts_with(path))
    };
    let paths = paths.iter().filter_map(|path| here(path));
    let paths: BTreeSet<(bool, PathBuf)> =
        paths.filter(is_missed).map(|path| (essaim_view::places::is_fixed(&path), path)).collect();
    if paths.is_empty() {
        return;
    }
    let paths = listed(paths.iter().map(|(_, path)| printable_line(&path.to_string_lossy())));
    let message =
        format!("the program has looked for files that exist here, and not where it ran: {paths}");
    let hint = "that machine has no view: write relative paths, and send software with --with; docs/as-here.md says how it gets one";
    reporter.warn(&Diagnostic::new(message, hint), "missed-files");
}
