//! Outcome of a run: success, or an error with a hint on how to continue.

use std::path::Path;

use coordinator_free::message::Reason;
use essaim_jobs::NodeId;
use serde_json::{Value, json};

use super::Stop;
use crate::fail::Fail;
use crate::format::{count, size};
use crate::interrupts::INTERRUPTED;
use crate::run::output::{OutputError, not_folded};
use crate::run::segments::{Outcome, Segments};
use essaim::node::{End, Job};
use essaim::store::Home;

/// Checks that all jobs of a run have succeeded, and that the output has been written. `home` is
/// the home of this node.
///
/// # Errors
/// Returns an error if a job is incomplete, or if its output could not be written.
pub fn check(
    segments: &mut Segments,
    written: Result<(), OutputError>,
    failure: Option<Fail>,
    home: &Home,
) -> Result<(), Stop> {
    match (segments.outcome(), written) {
        // The list of the failed chunks is the error of a run without any output.
        (Outcome::Done, Ok(()) | Err(OutputError::AllFailed)) => {
            segments.take_trouble().map_or(Ok(()), |trouble| Err(Stop::Over(trouble)))
        }
        (_, Err(OutputError::Failed(fail))) => Err(Stop::Over(fail)),
        (_, Err(OutputError::NotFolded(note))) => {
            Err(Stop::NotFolded(not_folded(&note), note.into()))
        }
        (_, Err(OutputError::Lost(_))) => Err(Stop::Left(left(segments, home))),
        (_, Err(OutputError::Refused(fail))) => Err(Stop::Left(to_be_written(fail, segments))),
        (_, Err(OutputError::Full(message))) => Err(Stop::Left(needs_space(message, segments))),
        (Outcome::Left, _) => Err(Stop::Left(left(segments, home))),
        (Outcome::Over(reason), _) => {
            Err(Stop::Over(failure.unwrap_or_else(|| ended_early(reason))))
        }
        (Outcome::Done, Err(OutputError::JobEnded)) if failure.is_none() && segments.are_left() => {
            Err(Stop::Left(left(segments, home)))
        }
        (Outcome::Done, Err(OutputError::JobEnded)) => {
            Err(Stop::Over(failure.unwrap_or_else(|| ended_early(Reason::Failed))))
        }
    }
}

/// Returns the error for a job that was cancelled, or that failed for an unknown reason.
pub fn ended_early(reason: Reason) -> Fail {
    match reason {
        Reason::Cancelled => {
            Fail::new("the job was cancelled", "run it again").with_status(INTERRUPTED)
        }
        Reason::Done | Reason::Failed => {
            Fail::new("the job failed", "run it again with --verbose to see more")
        }
    }
}

/// Returns the message printed after the first Ctrl-C, as text and as JSON fields. `me` is this
/// node. If no peer works on the jobs, there is no text: the command ends at once, and its error
/// says all.
pub fn leaving(segments: &Segments, me: NodeId) -> (Option<String>, Value) {
    let jobs: Vec<String> = segments.jobs().map(|job| job.id.to_string()).collect();
    let message = match &jobs[..] {
        [] => Some("essaim: nothing more is read; a second Ctrl-C ends it at once".to_owned()),
        _ if !segments.have_peers(me) => None,
        _ => Some(format!(
            "essaim: leaving {} to its peers, with all that they need; until this command ends, a \
             second Ctrl-C cancels it",
            names(segments)
        )),
    };
    let fields = match &jobs[..] {
        [job] if !segments.is_streamed() => json!({ "job": job }),
        _ => json!({ "jobs": jobs }),
    };
    (message, fields)
}

/// Lists the identifiers of the unfinished jobs, such as `job a` or `jobs a and b`.
fn names(segments: &Segments) -> String {
    let names: Vec<String> = segments.jobs().map(|job| job.id.short()).collect();
    format!("job{} {}", if names.len() == 1 { "" } else { "s" }, names.join(" and "))
}

/// Lists the `essaim attach` commands that continue the unfinished jobs. They are in the order of
/// the input.
fn attach_commands(segments: &Segments) -> String {
    let commands = segments.jobs().map(|job| format!("`essaim attach {}`", job.id.short()));
    commands.collect::<Vec<_>>().join(", then ")
}

/// Returns the error to report if this node leaves unfinished jobs behind.
fn left(segments: &Segments, home: &Home) -> Fail {
    let total = segments.open_total();
    if let Some(trouble) = total.trouble {
        return needs_space(trouble, segments);
    }
    let unread = if segments.is_partial() { "the rest of the input was not read" } else { "" };
    let Some(first) = segments.jobs().next() else {
        let message = format!("stopped: {unread}");
        return Fail::new(message, "what was read is done").with_status(INTERRUPTED);
    };
    let (sealed, chunks) = (total.progress.sealed, total.progress.chunks);
    let of = count(u64::from(chunks), "chunk");
    let attach = attach_commands(segments);
    if segments.have_ended() && total.handed.is_none() && sealed == chunks {
        let message =
            format!("stopped: all {of} of {} are here, and not folded yet", names(segments));
        return Fail::new(message, format!("{attach} folds them, here")).with_status(INTERRUPTED);
    }
    let cancel: Vec<String> =
        segments.jobs().map(|job| format!("`essaim cancel {}`", job.id.short())).collect();
    let cancel = cancel.join(", ");
    let unread = if unread.is_empty() { String::new() } else { format!("; {unread}") };
    let here = format!("{}: {sealed} of {of} are here", names(segments));
    let (message, hint) = if total.handed.is_some() {
        let elsewhere = elsewhere(&total, &home.author_key_file(first.id));
        (
            format!("detached from {here}; {}{unread}", handover(&total)),
            format!("{attach} gets the rest, {cancel} ends it{elsewhere}"),
        )
    } else {
        (
            format!("interrupted {here}; no other machine works on it{unread}"),
            format!("{attach} continues it, {cancel} deletes it"),
        )
    };
    Fail::new(message, hint).with_status(INTERRUPTED)
}

/// Returns the error for a command that ends before its jobs were handed over to their peers.
pub fn cut_short<'a>(jobs: impl Iterator<Item = &'a Job>) -> Fail {
    let attach = jobs.map(|job| format!("`essaim attach {}` goes on", job.id.short()));
    let hint = attach.collect::<Vec<_>>().join("\n");
    let message = "stopped at once: the peers may not have all that they need";
    Fail::new(message, hint).with_status(INTERRUPTED)
}

/// Describes the state of a job left unfinished by this node.
pub fn handover(end: &End) -> String {
    match end.handed {
        None => "no other machine works on it: it stands still until you attach".into(),
        Some(handed) if handed.lonely > 0 => format!(
            "its peers go on, but {} could not be copied to two of them",
            count(handed.lonely, "file")
        ),
        Some(handed) => {
            format!("its peers go on, and keep {} for it", size(handed.bytes))
        }
    }
}

/// Returns a hint on how to continue the job on another machine. The hint is empty if no peer keeps
/// the job. `key` is the path of the author's key.
pub fn elsewhere(end: &End, key: &Path) -> String {
    let key = key.display();
    let hint = || format!("\non another machine: the same with --key FILE, a copy of {key}");
    end.handed.map_or_else(String::new, |_| hint())
}

/// Returns the error for a file that cannot be written to its place. `reason` names the file.
fn to_be_written(reason: Fail, segments: &Segments) -> Fail {
    if segments.jobs().next().is_none() {
        return reason;
    }
    let (message, hint) = reason.parts();
    let attach = attach_commands(segments);
    Fail::new(message, format!("{hint}; then {attach} goes on: nothing is lost"))
}

/// Returns the error for a full disk.
fn needs_space(message: String, segments: &Segments) -> Fail {
    let lost = if segments.is_partial() {
        "the part of the input that was not read is to be given again"
    } else {
        "nothing is lost"
    };
    let hint = match segments.jobs().next() {
        Some(_) => format!("make room, then {} goes on: {lost}", attach_commands(segments)),
        None => "make room, and give the input again: what was folded is lost".to_owned(),
    };
    Fail::new(message, hint)
}
