//! Outcome of a run: success, or an error with a hint on how to continue.

use std::path::{Path, PathBuf};

use coordinator_free::message::Reason;
use essaim_jobs::{Diagnostic, JobId};
use essaim_node::{Cause, End};
use essaim_service::Service;
use essaim_service::report::format::{count, size};
use essaim_service::report::{Error, ErrorKind, Reporter};
use serde_json::{Value, json};

use super::Stop;
use super::course::Course;
use crate::delays::Delays;
use crate::output::{OutputError, not_folded};

/// Checks that all jobs of a run have succeeded, and that the output has been written.
///
/// # Errors
/// Returns an error if a job is incomplete, or if its output could not be written.
pub fn check(
    course: &mut Course,
    written: Result<(), OutputError>,
    failure: Option<Error>,
    service: &Service,
) -> Result<(), Stop> {
    match (course.reason(), written) {
        // The list of the failed chunks is the error of a run without any output.
        (Some(Reason::Done), Ok(()) | Err(OutputError::AllFailed)) => {
            course.trouble.take().map_or(Ok(()), |trouble| Err(Stop::Over(trouble)))
        }
        (_, Err(OutputError::Failed(fail))) => Err(Stop::Over(fail)),
        (_, Err(OutputError::NotFolded(note))) => {
            Err(Stop::NotFolded(not_folded(&note), note.into()))
        }
        (_, Err(OutputError::Lost(_))) => Err(Stop::Left(left(course, service))),
        (_, Err(OutputError::Refused(fail))) => Err(Stop::Left(to_be_written(fail, course))),
        (_, Err(OutputError::Full(message))) => Err(Stop::Left(needs_space(message, course))),
        (None, _) => Err(Stop::Left(left(course, service))),
        (Some(Reason::Done), Err(OutputError::JobEnded))
            if failure.is_none() && course.lanes().is_left() =>
        {
            Err(Stop::Left(left(course, service)))
        }
        (Some(Reason::Done), Err(OutputError::JobEnded)) => {
            Err(Stop::Over(failure.unwrap_or_else(|| ended_early(Reason::Failed))))
        }
        (Some(reason), _) => Err(Stop::Over(failure.unwrap_or_else(|| ended_early(reason)))),
    }
}

/// Returns the error for a job that was cancelled, or that failed for an unknown reason.
pub fn ended_early(reason: Reason) -> Error {
    match reason {
        Reason::Cancelled => {
            Error::new("the job was cancelled", "run it again").of_kind(ErrorKind::Interrupted)
        }
        Reason::Done | Reason::Failed => {
            Error::new("the job failed", "run it again with --verbose to see more")
        }
    }
}

/// Returns the message printed after the first Ctrl-C, as text and as JSON fields. If nobody
/// goes on with the jobs, there is no text: the command ends at once, and its error says all.
pub fn leaving(course: &Course, service: &Service) -> (Option<String>, Value) {
    let jobs: Vec<String> = course.opened().map(|job| job.id.to_string()).collect();
    let message = match &jobs[..] {
        [] => Some("essaim: nothing more is read; a second Ctrl-C ends it at once".to_owned()),
        _ if service.node().is_none() => Some(format!(
            "essaim: leaving {} to your running essaim; until this command ends, a second Ctrl-C \
             cancels it",
            names(course)
        )),
        _ if !course.has_peers(service.me()) => None,
        // Only the handover shows if a peer stays. The workers of `-S` end with this command.
        _ => Some(format!(
            "essaim: leaving {}, and looking for other machines that keep it; until this command ends, a \
             second Ctrl-C cancels it",
            names(course)
        )),
    };
    let fields = match &jobs[..] {
        [job] if !course.is_streamed => json!({ "job": job }),
        _ => json!({ "jobs": jobs }),
    };
    (message, fields)
}

/// Lists the identifiers of the unfinished jobs, such as `job a` or `jobs a and b`.
fn names(course: &Course) -> String {
    let names: Vec<String> = course.opened().map(|job| job.id.short()).collect();
    format!("job{} {}", if names.len() == 1 { "" } else { "s" }, names.join(" and "))
}

/// Lists the `essaim attach` commands that continue the unfinished jobs. They are in the order of
/// the input.
fn attach_commands(course: &Course) -> String {
    let commands = course.opened().map(|job| format!("`essaim attach {}`", job.id.short()));
    commands.collect::<Vec<_>>().join(", then ")
}

/// Returns the error to report if this node leaves unfinished jobs behind.
fn left(course: &Course, service: &Service) -> Error {
    let total = course.open_total();
    if let Some(trouble) = total.trouble {
        return needs_space(trouble, course);
    }
    let unread = if course.is_partial() { "the rest of the input was not read" } else { "" };
    let Some(first) = course.opened().next() else {
        let message = format!("stopped: {unread}");
        return Error::new(message, "what was read is done").of_kind(ErrorKind::Interrupted);
    };
    let sealed = total.progress.sealed;
    let chunks = total.progress.chunks;
    let of = count(u64::from(chunks), "chunk");
    let attach = attach_commands(course);
    // Earlier jobs are deleted, so the output of `attach` neither replaces nor continues this one.
    let again = match first.manifest.description.first_chunk {
        _ if !course.is_streamed || first.manifest.description.options.reduces => String::new(),
        chunk => {
            format!("\nthe output then begins again at chunk {chunk}, not where it has stopped")
        }
    };
    if course.has_ended() && total.handed.is_none() && sealed == chunks {
        let names = names(course);
        let (message, rest) = match first.manifest.description.options.reduces {
            true => (
                format!("stopped: all {of} of {names} are here, and not folded yet"),
                "folds them, here",
            ),
            false => (format!("stopped: the output of {names} is not complete yet"), "goes on"),
        };
        return Error::new(message, format!("{attach} {rest}{again}"))
            .of_kind(ErrorKind::Interrupted);
    }
    let cancel: Vec<String> =
        course.opened().map(|job| format!("`essaim cancel {}`", job.id.short())).collect();
    let cancel = cancel.join(", ");
    let unread = if unread.is_empty() { String::new() } else { format!("; {unread}") };
    let is_released = course.opened().any(essaim_service::Opened::is_released);
    let is_stopped = service.node().is_none() && !is_released;
    let cause = if is_stopped { ", because your running essaim was stopped" } else { "" };
    let here = format!("{}{cause}: {sealed} of {of} are here", names(course));
    let (message, hint) = if is_released {
        (
            format!("detached from {here}; your running essaim goes on{unread}"),
            format!("{attach} gets the rest, {cancel} ends it"),
        )
    } else if total.handed.is_some() && first.manifest.description.program.is_live() {
        (
            format!(
                "interrupted {here}; its commands need this machine's files, so the others wait{unread}"
            ),
            format!("{attach} continues it, {cancel} ends it"),
        )
    } else if total.handed.is_some() {
        let elsewhere = elsewhere(&total, &key_file(service, first.id));
        (
            format!("detached from {here}; {}{unread}", handover(&total)),
            format!("{attach} gets the rest, {cancel} ends it{elsewhere}"),
        )
    } else {
        (
            format!("interrupted {here}; no other machine goes on with it{unread}"),
            format!("{attach} continues it, {cancel} deletes it"),
        )
    };
    Error::new(message, hint + &again).of_kind(ErrorKind::Interrupted)
}

/// Returns the error for a command that ends before its jobs were handed over to their peers.
pub fn cut_short(course: &Course) -> Error {
    let attach = course.opened().map(|job| format!("`essaim attach {}` goes on", job.id.short()));
    let hint = attach.collect::<Vec<_>>().join("\n");
    let message = "stopped at once: the other machines may not have all that they need";
    Error::new(message, hint).of_kind(ErrorKind::Interrupted)
}

/// Returns the error for a node that has ended without leaving its jobs.
pub fn node_ended(course: &Course) -> Error {
    let hint = format!("{} goes on: {}", attach_commands(course), loss(course));
    Error::new(format!("the essaim that ran {} has ended", names(course)), hint)
}

/// Returns the error for a job that is to be detached, but on which no peer works.
pub fn no_worker(job: JobId, delays: &Delays) -> Error {
    let id = job.short();
    let message =
        format!("no other machine works on job {id}: it stands still{}", delays.as_rest());
    let hint =
        format!("`essaim join` on another machine lends one; `essaim attach {id}` runs it here");
    Error::new(message, hint)
}

/// Reports that a job was handed over to its peers, or has ended already. `key` is the path of the
/// author's key.
pub fn report_detached(reporter: &Reporter, id: JobId, end: &End, key: &Path) {
    if end.reason.is_some() {
        let hint = format!("`essaim attach {}` gets the output", id.short());
        let message = format!("essaim: job {} has ended already", id.short());
        return reporter.report(Diagnostic::new(message, hint), "ended", json!({}));
    }
    let hint = format!("`essaim attach {}` gets the output{}", id.short(), elsewhere(end, key));
    let message = format!("essaim: detached from job {}; {}", id.short(), handover(end));
    let handed = end.handed.unwrap_or_default();
    let fields = json!({
        "job": id.to_string(),
        "blobs": handed.blobs,
        "bytes": handed.bytes,
        "lonely": handed.lonely,
    });
    reporter.report(Diagnostic::new(message, hint), "detached", fields);
}

/// Returns the path of the file with the key of a job's author. It is empty if only this home can find the job's hosts.
pub fn key_file(service: &Service, job: JobId) -> PathBuf {
    if !service.lasting_workers().is_empty() {
        return PathBuf::new();
    }
    essaim_store::author_key_file(service.home().dir(), job)
}

/// Describes the state of a job left unfinished by this node.
fn handover(end: &End) -> String {
    let is_incomplete =
        end.progress.standby.iter().any(|(_, notice)| notice.cause == Cause::DataMissing);
    match end.handed {
        None => "no other machine goes on with it: it stands still until you attach".into(),
        Some(_) if is_incomplete => "no other machine has taken some of its files, so the chunks that need them wait until you attach".into(),
        Some(handed) if handed.lonely == handed.blobs => format!("it goes on elsewhere, with one copy of its {}", size(handed.bytes)),
        Some(handed) if handed.lonely > 0 => format!(
            "other machines go on, and keep {} for it, {} at only one of them",
            size(handed.bytes),
            count(handed.lonely, "file")
        ),
        Some(handed) => {
            format!("other machines go on, and keep {} for it", size(handed.bytes))
        }
    }
}

/// Returns a hint on how to continue the job on another machine. The hint is empty if no peer keeps
/// the job. `key` is the path of the author's key.
fn elsewhere(end: &End, key: &Path) -> String {
    if end.handed.is_none() || key.as_os_str().is_empty() {
        return String::new();
    }
    format!("\non another machine: the same with --key FILE, a copy of {}", key.display())
}

/// Returns the error for a file that cannot be written to its place. `reason` names the file.
fn to_be_written(reason: Error, course: &Course) -> Error {
    if course.opened().next().is_none() {
        return reason;
    }
    let (message, hint) = reason.parts();
    let attach = attach_commands(course);
    Error::new(message, format!("{hint}; then {attach} goes on: nothing is lost"))
}

/// Says what the user loses if a run stops now.
fn loss(course: &Course) -> &'static str {
    if course.is_partial() {
        "the part of the input that was not read is to be given again"
    } else {
        "nothing is lost"
    }
}

/// Returns the error for a full disk.
fn needs_space(message: String, course: &Course) -> Error {
    let lost = loss(course);
    let hint = match course.opened().next() {
        Some(_) => format!("make room, then {} goes on: {lost}", attach_commands(course)),
        None => "make room, and give the input again: what was folded is lost".to_owned(),
    };
    Error::new(message, hint)
}
