//! Unfinished jobs of earlier commands. The same command continues such a job, instead of starting
//! a second one beside it.

use std::path::PathBuf;

use essaim_jobs::{Diagnostic, JobId};
use essaim_service::Service;
use essaim_service::vacating::open_vacated;
use essaim_store::{Home, SavedJob};
use serde_json::json;

use crate::at_peers::{self, KeptResults};
use crate::console::Console;
use crate::fail::Fail;
use crate::node::NodeOptions;

/// Opens a default home that has an unfinished job of a command, and that no other process uses.
pub fn home(options: &NodeOptions, command: &str) -> Option<Home> {
    if options.home.is_some() {
        return None;
    }
    submitted_by(options, command).find_map(|(home, _)| open_vacated(&home).ok())
}

/// Asks the peers what they have kept of the latest unfinished job of a command in `home`.
pub async fn kept_results(
    console: Console,
    options: &NodeOptions,
    home: &Home,
    command: &str,
) -> Result<Option<KeptResults>, Fail> {
    let ids = SavedJob::submitted_by(home.dir(), command).into_iter();
    let saved = ids.filter_map(|id| SavedJob::find(home, id).ok()?);
    let latest = saved.max_by_key(|saved| saved.row().manifest.body.created_ms);
    let Some(latest) = latest else { return Ok(None) };
    at_peers::kept_results(console, options, home, &latest).await
}

/// Returns the unfinished jobs of a command line, each with its home.
fn submitted_by(options: &NodeOptions, command: &str) -> impl Iterator<Item = (PathBuf, JobId)> {
    options.homes().unwrap_or_default().into_iter().flat_map(move |home| {
        SavedJob::submitted_by(&home, command).into_iter().map(move |job| (home.clone(), job))
    })
}

/// Warns if the same command has left another job than the new one, on which peers may still be
/// working. `reason` says why the command continues no job at all, if that is so.
pub fn report_other(
    console: Console,
    options: &NodeOptions,
    service: &Service,
    command: &str,
    job: JobId,
    reason: Option<&str>,
) {
    let Some((home, other)) = submitted_by(options, command).find(|(_, other)| *other != job)
    else {
        return;
    };
    let reason = if std::path::absolute(home).is_ok_and(|home| home == service.about().home) {
        reason.unwrap_or("its input, its program or its settings differ")
    } else {
        "another process uses its home"
    };
    let short = other.short();
    let message = format!("essaim: job {short} of the same command is not continued: {reason}");
    let hint = format!("if you need only the new job, `essaim cancel {short}` ends the other one");
    let fields = json!({ "job": other.to_string(), "reason": reason });
    console.report(Diagnostic::new(message, hint), "not-continued", fields);
}
