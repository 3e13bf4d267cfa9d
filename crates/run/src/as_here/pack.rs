//! Files of a detached job with `--as-here`. They are copied into the job, so the user can go on working on them.

use std::sync::Arc;

use essaim_jobs::{Diagnostic, Mount, MountKind};
use essaim_service::report::format::{count, size};
use essaim_service::report::{Error, Reporter};
use essaim_store::Draft;
use essaim_view::journal::JournaledRun;
use essaim_view::pack::Contents;
use serde_json::json;

use crate::software::Software;
use essaim_view::spelling::shell_word;
use essaim_view::spelling::{listed, spelled};

/// Adds all files that a run may change to a draft, except for those that travel as its `software`. Returns the data files
/// that they have become. Blocks.
pub fn pack(
    run: &JournaledRun,
    software: &Software,
    draft: &mut Draft,
    reporter: &Reporter,
) -> Result<Vec<Mount>, Error> {
    let unpacked = |error: std::io::Error| {
        let hint = "with --detach, all of the project is copied first; start in a folder with less, or name the files with --in";
        Error::new(format!("cannot pack your files: {error}"), hint)
    };
    let contents = Contents::of(run, &software.real_folders()).map_err(unpacked)?;
    if let Some(first) = contents.withheld.first() {
        let paths = listed(contents.withheld.iter().map(|path| spelled(path, &run.setting.folder)));
        let hint = format!(
            "if the command needs them, and you trust the machines, add `--serve {}`",
            shell_word(first)
        );
        reporter
            .warn(&Diagnostic::new(format!("the job does not get {paths}"), hint), "not-served");
    }
    let (files, bytes) = contents.size();
    let message =
        format!("essaim: sending {} ({}) with the job", count(files, "file"), size(bytes));
    reporter.report(message, "packed", json!({ "files": files, "bytes": bytes }));
    let mut parts = Vec::new();
    let create = || {
        let (number, file) = draft.scratch()?;
        parts.push((number, Arc::clone(&file)));
        Ok(file)
    };
    contents.write(create).and_then(|()| run.journal.keep()).map_err(unpacked)?;
    let mut mounts = Vec::new();
    for (number, file) in parts {
        let blob = file
            .metadata()
            .and_then(|about| draft.name_of(&file, about.len()))
            .map_err(unpacked)?;
        draft.data(blob, number);
        mounts.push(Mount { kind: MountKind::Pack, blob });
    }
    Ok(mounts)
}
