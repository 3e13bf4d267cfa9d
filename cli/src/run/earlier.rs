//! Unfinished jobs of earlier commands. The same command continues such a job, instead of starting
//! a second one beside it.

use std::path::PathBuf;

use essaim_jobs::{Diagnostic, JobId};
use serde_json::json;

use super::template::JobTemplate;
use crate::at_peers::{self, KeptResults};
use crate::command_line::is_command_line;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::count;
use crate::homes::homes;
use crate::node::NodeOptions;
use essaim::node::{Job, Node, Submission};
use essaim::store::{Home, SavedJob};

/// Opens the home for a command. A default home that has an unfinished job of the same command
/// comes first, unless another process uses it.
///
/// # Errors
/// Returns the error of [`NodeOptions::open_home`].
pub fn open_home(options: &NodeOptions, command: &str) -> Result<Home, Fail> {
    let mut earlier = submitted_by(options, command).filter(|_| options.home.is_none());
    earlier.find_map(|(home, _)| Home::open(&home).ok()).map_or_else(|| options.open_home(), Ok)
}

/// Asks the peers what they have kept of the latest unfinished job of a command in `home`.
pub async fn kept_results(
    options: &NodeOptions,
    home: &Home,
    command: &str,
) -> Option<KeptResults> {
    let ids = SavedJob::submitted_by(home.dir(), command).into_iter();
    let saved = ids.filter_map(|id| SavedJob::find(home, id).ok()?);
    let latest = saved.max_by_key(|saved| saved.row().manifest.body.created_ms)?;
    at_peers::kept_results(options, home, &latest).await
}

/// Returns the unfinished jobs of a command line, each with its home.
fn submitted_by(options: &NodeOptions, command: &str) -> impl Iterator<Item = (PathBuf, JobId)> {
    homes(options).unwrap_or_default().into_iter().flat_map(move |home| {
        SavedJob::submitted_by(&home, command).into_iter().map(move |job| (home.clone(), job))
    })
}

/// Returns the reason why a run continues no job unless `--resume` is given, if there is one.
fn needs_own_job(template: &JobTemplate) -> Option<&'static str> {
    if template.is_streamed {
        Some("an input that is still being read cannot be compared")
    } else if template.options.detach && !template.reuse {
        // The output of such a job can be collected only once.
        Some("--detach with --no-cache starts a job of its own")
    } else {
        None
    }
}

/// Submits the first job of a run, or continues an unfinished job that does the same work.
///
/// Without `--resume`, nobody must be able to tell the continued job from a new one. So it has the
/// same options, reads its input from the same paths, and has taken results from the cache only if
/// the run may. It also comes from a command line: the jobs of programs remain theirs.
///
/// # Errors
/// Returns an error if the job cannot be stored or opened.
pub async fn submit(node: &Node, template: &JobTemplate, work: Submission) -> Result<Job, Fail> {
    let (options, files) = (work.options, work.draft.files());
    let is_same = |saved: &SavedJob| {
        saved.row().manifest.body.options == options
            && saved.row().files == files
            && saved.cache_key().is_ok_and(|key| key.is_some() == template.reuse)
            && saved.command().is_some_and(|command| is_command_line(&command))
    };
    let resume = template.options.resume || needs_own_job(template).is_none();
    let work = Submission { resume, ..work };
    let job = node.submit_or_continue(work, |saved| template.options.resume || is_same(saved));
    job.await.map_err(|e| Fail::of(&e, e.hint()))
}

/// Reports if an unfinished job is continued. Also warns if the same command has left another job,
/// on which peers may still be working.
pub fn report(
    console: Console,
    options: &NodeOptions,
    node: &Node,
    template: &JobTemplate,
    job: &Job,
) {
    let (id, here) = (job.id.short(), job.progress.borrow().sealed);
    let chunks = count(job.manifest.chunks.into(), "chunk");
    let fields = json!({ "job": job.id.to_string(), "again": job.again, "sealed": here });
    if job.again {
        let message = format!("essaim: continues the unfinished job {id}: {here} of {chunks} here");
        console.report(message, "resumed", fields);
    } else if template.options.resume {
        let message = format!(
            "essaim: no unfinished job of this kind is in this home: job {id} is a new one"
        );
        console.report(message, "resumed", fields);
    }
    let mut others = submitted_by(options, &template.command).filter(|(_, other)| *other != job.id);
    let Some((home, other)) = others.next().filter(|_| !job.again) else { return };
    let reason = if home == node.home().dir() {
        needs_own_job(template).unwrap_or("its input, its program or its settings differ")
    } else {
        "another process uses its home"
    };
    let short = other.short();
    let message = format!("essaim: job {short} of the same command is not continued: {reason}");
    let hint = format!("if you need only the new job, `essaim cancel {short}` ends the other one");
    let fields = json!({ "job": other.to_string(), "reason": reason });
    console.report(Diagnostic::new(message, hint), "not-continued", fields);
}
