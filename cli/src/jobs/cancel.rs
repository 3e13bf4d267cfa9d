//! `essaim cancel`: cancels a job on all machines, and deletes its files on this machine.

use std::path::Path;
use std::time::{Duration, Instant};

use essaim_jobs::{JobId, NodeId};
use serde_json::json;

use super::find::{self, Unavailable, author_key};
use crate::args::Cancel;
use crate::console::Console;
use crate::fail::Fail;
use crate::format::count;
use crate::homes::no_answer;
use crate::node::NodeOptions;
use crate::run::live_peers;
use essaim::control;
use essaim::machine::half_memory;
use essaim::node::{Job, Node, SubmitError, Terms};
use essaim::sandbox;
use essaim::store::{Home, SavedJob};

/// Timeout for connecting to the peers that work on a cancelled job. The same timeout applies to
/// the job's end after its cancellation.
const PEERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks for connected peers, until the first peer is connected.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Factor for lengthening the interval between checks once a peer is connected.
const LATER_POLLS: u32 = 10;

/// Cancels a job on all machines.
///
/// # Errors
/// Returns an error if there is no such job, if it belongs to another author, or if the node cannot
/// start.
pub async fn cancel(console: Console, options: &NodeOptions, cancel: &Cancel) -> Result<(), Fail> {
    match find::open(options, &cancel.job).await {
        Ok((home, saved)) => cancel_stored(console, options, home, saved).await,
        Err(Unavailable::Followed { home, id }) => cancel_followed(console, &home, id).await,
        Err(Unavailable::HomeInUse(fail)) if cancel.key.is_none() => Err(fail),
        Err(Unavailable::Unknown(_) | Unavailable::HomeInUse(_)) => {
            let Some(file) = &cancel.key else {
                let hint = "`essaim jobs` lists the jobs of this user; to cancel a job that was \
                            submitted on another machine, add --key FILE with a copy of \
                            ~/.local/share/essaim/1/author.key from there";
                return Err(Fail::new(format!("there is no job {}", cancel.job), hint));
            };
            revoke(console, options, &cancel.job, author_key(file)?).await
        }
        Err(unavailable) => Err(unavailable.into()),
    }
}

/// Cancels a job by notifying the process that is waiting for its results.
async fn cancel_followed(console: Console, home: &Path, id: JobId) -> Result<(), Fail> {
    let cancelled = control::cancel(home, id).await.map_err(|error| no_answer(home, &error))?;
    if cancelled.is_none() {
        let message = format!("job {} has just finished", id.short());
        return Err(Fail::new(message, "`essaim jobs` lists the remaining jobs"));
    }
    let message = format!("essaim: cancelled job {}", id.short());
    console.report(message, "cancelled", json!({ "job": id.to_string() }));
    Ok(())
}

/// Cancels a job that is stored on this machine.
async fn cancel_stored(
    console: Console,
    options: &NodeOptions,
    home: Home,
    saved: SavedJob,
) -> Result<(), Fail> {
    let id = saved.id();
    let node = start(options, home).await?;
    let informed = inform_workers(&node, saved).await.map_err(|e| Fail::of(&e, e.hint()))?;
    let forgotten = node.forget(id);
    node.shutdown().await;
    forgotten.map_err(|e| Fail::of(&e, e.hint()))?;
    report(console, id, informed);
    Ok(())
}

/// Tells the peers that work on a stored job that it is cancelled. Returns their number.
async fn inform_workers(node: &Node, saved: SavedJob) -> Result<usize, SubmitError> {
    let (id, key) = (saved.id(), saved.author_key()?);
    let mut job = match node.attach(saved).await {
        // Without its data files, a job cannot be opened.
        Err(SubmitError::Changed(_)) => return node.revoke_known(id, key).await,
        job => job?,
    };
    let informed = wait_for_workers(&mut job, node.net().node()).await;
    node.cancel(id).await;
    // The job may have finished already.
    let _ = tokio::time::timeout(PEERS_TIMEOUT, job.ended).await;
    Ok(informed)
}

/// Cancels a job that was submitted on another machine.
async fn revoke(
    console: Console,
    options: &NodeOptions,
    job: &str,
    key: [u8; 32],
) -> Result<(), Fail> {
    let node = start(options, options.open_home()?).await?;
    console.report(
        format!("essaim: asking the swarm for job {job}"),
        "asking",
        json!({ "job": job }),
    );
    let revoked = node.revoke(&job.to_ascii_lowercase(), key).await;
    node.shutdown().await;
    let (id, informed) = revoked.map_err(|e| Fail::of(&e, e.hint()))?;
    if informed == 0 {
        let message =
            format!("no peer that works on job {} has received the cancellation", id.short());
        let hint =
            "the peers may have left just now: try again, or list the peers with `essaim peers`";
        return Err(Fail::new(message, hint));
    }
    report(console, id, informed);
    Ok(())
}

/// Starts a node that lends no cores.
async fn start(options: &NodeOptions, home: Home) -> Result<Node, Fail> {
    options.start(home, sandbox::Kind::Process, Terms::always(0, half_memory())).await
}

/// Reports that a job was cancelled, and how many peers were informed.
fn report(console: Console, id: JobId, informed: usize) {
    let peers = count(informed as u64, "peer");
    let message = format!("essaim: cancelled job {}; informed {peers}", id.short());
    console.report(message, "cancelled", json!({ "job": id.to_string(), "peers": informed }));
}

/// Waits until this node is connected to the peers that work on a job, and returns their number.
/// Returns when the number is stable.
async fn wait_for_workers(job: &mut Job, me: NodeId) -> usize {
    let workers = |job: &Job| live_peers(&job.progress.borrow(), me).count();
    let deadline = Instant::now() + PEERS_TIMEOUT;
    let mut before = 0;
    while Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL * if before == 0 { 1 } else { LATER_POLLS }).await;
        let now = workers(job);
        if now > 0 && now == before {
            break;
        }
        before = now;
    }
    workers(job)
}
