//! `essaim cancel`: cancels a job on all machines, and deletes its files on this machine.

use std::path::Path;

use essaim_jobs::{Diagnostic, JobId};
use essaim_service::{Service, control};
use essaim_store::{Home, JobFiles, SavedJob};
use serde_json::json;

use super::find::{self, Access, Unavailable, author_key, finished, report_asking};
use crate::args::Cancel;
use crate::console::Console;
use crate::detached::JobHosts;
use crate::fail::{Fail, with_hint};
use crate::format::count;
use crate::homes::no_answer;
use crate::node::{NodeOptions, is_at_peers};

/// Cancels a job on all machines.
///
/// # Errors
/// Returns an error if there is no such job, if it belongs to another author, or if the node cannot
/// start.
pub async fn cancel(console: Console, options: &NodeOptions, cancel: &Cancel) -> Result<(), Fail> {
    match find::open(options, &cancel.job).await {
        Ok((home, job)) => cancel_stored(console, options, home, &job).await,
        Err(Unavailable::Followed { home, id }) => {
            cancel_followed(console, &home, id).await?.ok_or_else(|| finished(id))
        }
        Err(Unavailable::HomeInUse(fail)) if cancel.key.is_none() => Err(fail),
        Err(Unavailable::Unknown(_) | Unavailable::HomeInUse(_)) => {
            let Some(file) = &cancel.key else {
                let hint = "`essaim jobs` lists the jobs of this user; to cancel a job that was \
                            submitted on another machine, add --key FILE with a copy of \
                            ~/.local/share/essaim/1/author.key from there";
                return Err(Fail::new(format!("there is no job {}", cancel.job), hint));
            };
            let key = author_key(file)?;
            options.check_can_seek(&cancel.job)?;
            revoke(console, options, &cancel.job, key).await
        }
        Err(unavailable) => Err(unavailable.into()),
    }
}

/// Cancels a job through the node that works on it. Returns none if no node does.
async fn cancel_followed(console: Console, home: &Path, id: JobId) -> Result<Option<()>, Fail> {
    let cancelled = control::cancel(home, id).await.map_err(|error| no_answer(home, &error))?;
    let message = format!("essaim: cancelled job {}", id.short());
    Ok(cancelled.map(|()| console.report(message, "cancelled", json!({ "job": id.to_string() }))))
}

/// Cancels a job that is stored on this machine.
async fn cancel_stored(
    console: Console,
    options: &NodeOptions,
    home: Access,
    job: &JobFiles,
) -> Result<(), Fail> {
    let id = job.id();
    let service = match home {
        Access::Node(service) => {
            if cancel_followed(console, service.home().dir(), id).await?.is_some() {
                return Ok(());
            }
            service
        }
        Access::Free(home) if let Some(hosts) = JobHosts::of(home.dir(), id) => {
            let options = hosts.node_options(options)?;
            let service = Service::start(options.start_idle(home).await?, &options.swarm, None)?;
            // The hosts have been reported. Those that are off delete the job when its time is over.
            let _ = hosts.add_to(console, &service).await;
            service
        }
        Access::Free(home) => {
            let options = options.of_job(&home, job, &[]);
            if options.is_offline() && is_at_peers(home.dir(), id) {
                let message =
                    "the machines that have the job are not told, and keep it until --keep is over";
                let hint = "`essaim cancel` reaches a swarm only with its --public or --swarm";
                console.warn(&Diagnostic::new(message, hint), "not-asked");
            }
            if home.is_full() {
                report(console, id, without_room(&options, &home, id).await?);
                return Ok(());
            }
            Service::start(options.start_idle(home).await?, &options.swarm, None)?
        }
    };
    let informed = service.discard(id).await;
    service.shutdown().await;
    informed.map(|informed| report(console, id, informed))
}

/// Cancels and deletes a job in a home whose disk is full. Returns the number of informed peers.
async fn without_room(options: &NodeOptions, home: &Home, id: JobId) -> Result<usize, Fail> {
    let saved = SavedJob::find(home, id)?.ok_or_else(|| finished(id))?;
    let key = saved.author_key().map_err(with_hint)?;
    let node = options.start_idle(home.in_memory()?).await?;
    let informed = node.revoke_known(id, key).await;
    node.shutdown().await;
    let informed = informed?;
    SavedJob::remove(home, id)?;
    Ok(informed)
}

/// Cancels a job that was submitted on another machine.
async fn revoke(
    console: Console,
    options: &NodeOptions,
    job: &str,
    key: [u8; 32],
) -> Result<(), Fail> {
    let node = options.start_idle(options.open_home()?).await?;
    report_asking(console, job);
    let revoked = node.revoke(&job.to_ascii_lowercase(), key).await;
    node.shutdown().await;
    let (id, informed) = revoked.map_err(|e| Fail::of(&e, e.hint()))?;
    if informed == 0 {
        let message =
            format!("no machine that works on job {} has received the cancellation", id.short());
        let hint =
            "the machines may have left just now: try again, or list them with `essaim peers`";
        return Err(Fail::new(message, hint));
    }
    report(console, id, informed);
    Ok(())
}

/// Reports that a job was cancelled, and how many peers were informed.
fn report(console: Console, id: JobId, informed: usize) {
    let peers = count(informed as u64, "other machine");
    let message = format!("essaim: cancelled job {}; informed {peers}", id.short());
    console.report(message, "cancelled", json!({ "job": id.to_string(), "peers": informed }));
}
