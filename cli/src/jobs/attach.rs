//! `essaim attach`: resumes a stored job, and prints its complete output.

use std::path::PathBuf;
use std::time::Instant;

use essaim_jobs::Role;
use serde_json::json;

use super::ended::counts;
use super::find::{self, Unavailable, author_key};
use super::reducer::compile_reducer;
use super::results::{checked_destination, print_ended};
use crate::args::Attach;
use crate::at_peers::kept_results;
use crate::console::Console;
use crate::fail::Fail;
use crate::node::{self, NodeOptions};
use crate::options::OutputOptions;
use crate::run::follow::{CompileFold, Followed, follow_to_end};
use crate::run::output::Destination;
use crate::run::{Remembered, report_distrusted};
use essaim::control::{JobSummary, Requests};
use essaim::machine::all_cpus;
use essaim::node::Node;
use essaim::store::{Home, SavedJob};

/// Resumes a stored job, waits until it ends, and prints its complete output. The output of an
/// ended job is printed again.
///
/// # Errors
/// Returns an error if the job cannot be found or opened, or for any reason for which `essaim run`
/// fails.
pub async fn attach(console: Console, options: &NodeOptions, attach: &Attach) -> Result<(), Fail> {
    let began = Instant::now();
    let cpus = node::cores(console, attach.machine.cpus.unwrap_or_else(all_cpus));
    let found = match find::open(options, &attach.job).await {
        Err(Unavailable::Ended(ended)) if ended.has_output() => {
            let (home, saved) = ended.open()?;
            // The job's files were written when it ended, and may have been edited since.
            let (output, stored) = (attach.out.options(), Some((&home, &saved)));
            let to = checked_destination(console, stored, &output, PathBuf::new(), None)?;
            return print_ended(&ended, (home, saved), &output, to);
        }
        Err(Unavailable::Ended(ended)) => return Err(Unavailable::Ended(ended).into()),
        found => found,
    };
    let stored = found.as_ref().ok().map(|(home, saved)| (home, saved));
    let (output, to) = destination(console, attach, stored)?;
    let (node, requests, saved) = match found {
        Ok((home, saved)) => {
            if let Some(kept) = kept_results(options, &home, &saved).await {
                kept.report(console);
            }
            let (node, requests) = start(options, attach, home, cpus).await?;
            (node, requests, saved)
        }
        // The job may have been submitted on another machine.
        Err(Unavailable::Unknown(_)) => adopt(console, options, attach, cpus).await?,
        // With its author's key, another home can continue the job.
        Err(Unavailable::HomeInUse(_)) if attach.key.is_some() => {
            adopt(console, options, attach, cpus).await?
        }
        Err(unavailable) => return Err(unavailable.into()),
    };
    let to = match to.with_files_of(saved.row()) {
        Ok(to) => to,
        Err(error) => {
            node.shutdown().await;
            return Err(error);
        }
    };
    node::report_gaps(console, &node);
    node::report_unreached(console, &node);
    // The program is compiled before the job is touched: if that fails, the stored job is
    // unchanged.
    let reducer = tokio::task::block_in_place(|| compile_reducer(&saved, &output))?;
    let notes = Remembered::of(&saved);
    let job = node.attach(saved).await.map_err(|e| Fail::of(&e, e.hint()))?;
    if attach.out.options() != OutputOptions::default() {
        notes.with_output(&output).store(console, node.home(), job.id);
    }
    let manifest = &job.manifest;
    let progress = job.progress.borrow().clone();
    let (sealed, failed) = (progress.sealed.into(), progress.given_up.into());
    let here = counts(manifest.chunks.into(), sealed, failed, "here");
    let message = format!("essaim: {}: {here}", manifest.name.as_str());
    let summary = JobSummary::new(job.id, manifest, &progress, true);
    console.report(message, "attached", json!(summary));
    report_distrusted(console, &job);
    let fold = reducer.map(|program| -> CompileFold { Box::new(|| Ok(program)) });
    let followed = Followed {
        job,
        to,
        fold,
        lends: cpus > 0,
        began,
        time_limit: None,
        stream: None,
        combine: None,
    };
    follow_to_end(console, node, requests, followed).await
}

/// Returns where the output goes: to the places that the job remembers, unless the options name
/// others. `stored` is the job, if it is on this machine. Blocks.
fn destination(
    console: Console,
    attach: &Attach,
    stored: Option<(&Home, &SavedJob)>,
) -> Result<(OutputOptions, Destination), Fail> {
    let notes = stored.map(|(_, saved)| Remembered::of(saved)).unwrap_or_default();
    let (given, key) = (attach.out.options(), attach.key.as_deref());
    let output = notes.output(given.clone());
    let to = checked_destination(console, stored, &output, notes.base(), key)?;
    let place = output.folder.as_ref().or(output.file.as_ref());
    if let Some(place) = place.filter(|_| given.folder.is_none() && given.file.is_none()) {
        let message = format!(
            "essaim: the output goes to {}, which the job remembers; `-o -` prints it",
            place.display()
        );
        console.report(message, "destination", json!({ "path": place.to_string_lossy() }));
    }
    Ok((output, to))
}

/// Starts a node with the home folder `home`, and opens the node's control socket.
async fn start(
    options: &NodeOptions,
    attach: &Attach,
    home: Home,
    cpus: u16,
) -> Result<(Node, Requests), Fail> {
    let requests = node::listen(home.dir())?;
    let terms = node::terms(cpus, attach.machine.lend);
    let node = options.start(home, attach.machine.sandbox.into(), terms).await?;
    Ok((node, requests))
}

/// Fetches a job that is stored on peers, but not on this machine. Starts a node for this purpose.
async fn adopt(
    console: Console,
    options: &NodeOptions,
    attach: &Attach,
    cpus: u16,
) -> Result<(Node, Requests, SavedJob), Fail> {
    let key = attach.key.as_deref().map(author_key).transpose()?;
    let home = options.open_home()?;
    let (node, requests) = start(options, attach, home, cpus).await?;
    let message = format!("essaim: asking the swarm for job {}", attach.job);
    console.report(message, "asking", json!({ "job": attach.job }));
    let adopted = node.adopt(&attach.job.to_ascii_lowercase(), key).await;
    let saved = adopted.map_err(|e| Fail::of(&e, e.hint()))?;
    if saved.row().manifest.body.role == Role::Combine {
        let message =
            format!("job {} only combines the outputs of another job", saved.id().short());
        let hint = "attach that other job: its outputs are then combined and reduced here";
        node.forget(saved.id()).map_err(|e| Fail::of(&e, e.hint()))?;
        node.shutdown().await;
        return Err(Fail::new(message, hint));
    }
    Ok((node, requests, saved))
}
