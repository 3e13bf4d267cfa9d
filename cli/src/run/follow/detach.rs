//! `essaim run --detach`: submits a job, hands it over to peers, and exits.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::control::respond;
use super::node_stopped;
use super::outcome::{cut_short, elsewhere, handover};
use crate::console::{Console, print};
use crate::fail::Fail;
use crate::interrupts::{Interrupt, Interrupts};
use crate::run::delays::Delays;
use crate::run::live_peers;
use essaim::control::{Call, Requests};
use essaim::node::{End, Job, Node};
use essaim_jobs::{Diagnostic, JobId};

/// Maximum time to wait for a peer to start working on the job.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);

/// Hands a job over to its peers, and prints the job's identifier. Waits first until a peer works
/// on the job.
///
/// # Errors
/// Returns an error if no peer works on the job in time, or if the user interrupts the command.
pub async fn detach(
    console: Console,
    node: Node,
    mut requests: Requests,
    mut job: Job,
) -> Result<(), Fail> {
    let mut interrupts = Interrupts::listen();
    let ended = wait_for_end(&node, &mut requests, &mut interrupts, &mut job).await;
    requests.close().await;
    let id = job.id;
    if let Ok(end) = &ended {
        report(console, id, end, &node.home().author_key_file(id));
    }
    interrupts.shut_down(node).await;
    // For a script. The message on standard error has the identifier, too.
    let printed = print(id);
    ended.and(printed)
}

/// Hands a job over to its peers, and waits until the handover is complete. Waits first until a
/// peer works on the job. The end of the terminal changes nothing.
async fn wait_for_end(
    node: &Node,
    requests: &mut Requests,
    interrupts: &mut Interrupts,
    job: &mut Job,
) -> Result<End, Fail> {
    let me = node.net().node();
    node.will_detach(job.id).await;
    let mut progress = job.progress.clone();
    let mut is_detached = false;
    let mut deadline = tokio::time::Instant::now() + PEER_TIMEOUT;
    loop {
        tokio::select! {
            changed = progress.changed(), if !is_detached => {
                let has_peer = live_peers(&progress.borrow_and_update(), me).next().is_some();
                if changed.is_ok() && has_peer {
                    is_detached = true;
                    node.detach(job.id, Duration::ZERO).await;
                }
            }
            // An attached process will get these notices from the peers.
            Some(_) = job.notices.recv() => {}
            Some(Call { request, reply }) = requests.next() => {
                let _ = reply.send(respond(request, node, &[&*job]).await);
            }
            () = tokio::time::sleep_until(deadline), if !is_detached => {
                let mut delays = Delays::default();
                delays.add(progress.borrow().clone(), me);
                if delays.preparing() == 0 {
                    return Err(no_worker(job.id, &delays));
                }
                // A large program or data file takes its time.
                deadline += PEER_TIMEOUT;
            }
            end = &mut job.ended => return end.map_err(|_| node_stopped().into_fail()),
            interrupt = interrupts.next() => {
                if interrupt != Interrupt::HangUp {
                    return Err(cut_short(std::iter::once(&*job)));
                }
            }
        }
    }
}

/// Returns the error for a job on which no peer works.
fn no_worker(job: JobId, delays: &Delays) -> Fail {
    let id = job.short();
    let message = format!("no peer works on job {id}: it stands still{}", delays.as_rest());
    let hint =
        format!("`essaim join` on another machine lends one; `essaim attach {id}` runs it here");
    Fail::new(message, hint)
}

/// Reports that a job was handed over to its peers, or has ended already. `key` is the path of the
/// author's key.
fn report(console: Console, id: JobId, end: &End, key: &Path) {
    if end.reason.is_some() {
        let hint = format!("`essaim attach {}` gets the output", id.short());
        let message = format!("essaim: job {} has ended already", id.short());
        console.report(Diagnostic::new(message, hint), "ended", json!({}));
        return;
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
    console.report(Diagnostic::new(message, hint), "detached", fields);
}
