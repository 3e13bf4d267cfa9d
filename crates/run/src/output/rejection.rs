//! Errors for the changes of a chunk that have not come home.

use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::printable_line;
use essaim_service::report::Error;
use essaim_view::homecoming::{Cause, Rejection};
use essaim_view::places::is_fixed;

use super::OutputError;
use super::spelling::{listed, spelled};
use crate::files::shell_word;

/// Returns the error for a chunk with a view, whose command has begun in `folder`.
pub(super) fn of_view(rejection: &Rejection, folder: &Path) -> OutputError {
    let names = |paths: &[PathBuf]| names(paths, folder);
    let (message, hint) = match &rejection.cause {
        Cause::Refused(paths) => (
            format!("the program has changed what cannot come home: {}", names(paths)),
            match paths.first().and_then(|path| to_serve(path)) {
                Some(path) => {
                    format!("let it write into your project, or add `--serve {}`", shell_word(path))
                }
                None => "let it write elsewhere, or run this command without essaim".to_owned(),
            },
        ),
        Cause::Conflict(paths) => (
            format!(
                "{} changed here, or by another chunk, while a chunk changed it, too",
                names(paths)
            ),
            "keep the version that you want, and let only one command change a file".to_owned(),
        ),
        Cause::NotWritten(path, error) => return of_disk(rejection, path, error),
    };
    unmade(rejection, &message, &hint)
}

/// Returns the narrowest path with which `--serve` allows a change at `path`, if there is one.
fn to_serve(path: &Path) -> Option<&Path> {
    let has_folder = |entry: &&Path| entry.parent().is_some_and(Path::exists);
    path.ancestors().find(has_folder).filter(|_| !is_fixed(path))
}

/// Returns the error for files that no option names, and that were to be saved in `folder`.
pub(super) fn of_rest(rejection: &Rejection, folder: &Path) -> OutputError {
    let (paths, obstacle) = match &rejection.cause {
        Cause::Refused(paths) => (paths, "outside what it may change"),
        Cause::Conflict(paths) => (paths, "where other files are"),
        Cause::NotWritten(path, error) => return of_disk(rejection, path, error),
    };
    let message = format!(
        "the program has written files that no option names, {obstacle}: {}",
        names(paths, folder)
    );
    let hint = "name them with --return, or with --out for a step; --results DIR saves those of each \
                chunk apart, and --discard throws them away";
    unmade(rejection, &message, hint)
}

/// Returns the error for the changes of a killed command that cannot be completed.
pub(crate) fn of_killed(rejection: &Rejection) -> Error {
    let reason = match &rejection.cause {
        Cause::Refused(paths) | Cause::Conflict(paths) => {
            format!("{} has changed since", names(paths, Path::new("/")))
        }
        Cause::NotWritten(path, error) => format!("cannot write {}: {error}", path.display()),
    };
    let message = format!(
        "a command was killed while its changes came home, and they cannot be completed: {}{}",
        printable_line(&reason),
        place(rejection)
    );
    Error::new(message, "check these files, and then run this command again")
}

fn names(paths: &[PathBuf], folder: &Path) -> String {
    listed(paths.iter().map(|path| spelled(path, folder)))
}

/// Returns the line that says where the files of rejected changes are.
fn place(rejection: &Rejection) -> String {
    match &rejection.unsaved {
        Ok(None) => String::new(),
        Ok(Some(folder)) => format!("\n  what it has written is kept in {}", shell_word(folder)),
        Err(error) => format!("\n  what it has written cannot be kept: {error}"),
    }
}

fn unmade(rejection: &Rejection, message: &str, hint: &str) -> OutputError {
    let message = format!("{message}; none of its changes was made{}", place(rejection));
    let error = Error::new(message, hint);
    // A job whose error is a refusal stays on the disk, with its outputs.
    if rejection.unsaved.is_ok() { OutputError::Failed(error) } else { OutputError::Refused(error) }
}

fn of_disk(rejection: &Rejection, path: &Path, error: &io::Error) -> OutputError {
    let path = printable_line(&path.to_string_lossy());
    if essaim_store::is_full(error) {
        return OutputError::Full(format!(
            "cannot write {path}: the disk is full{}",
            place(rejection)
        ));
    }
    let message = format!("cannot write {path}: {error}{}", place(rejection));
    OutputError::Refused(Error::new(message, "check this path and its folder"))
}
