//! Job of a client. A thread sends its results to the client as they become final.

use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, ready};

use coordinator_free::message::Reason;
use essaim::node::{End, Job};
use essaim::store::Outputs;
use essaim::swarm::Finished;
use essaim_jobs::Diagnostic;
use serde_json::json;

use super::frames::Client;
use crate::fail::Fail;
use crate::peer_label::peer_label;

/// Job whose results are sent to the client.
#[derive(Debug)]
pub struct Followed {
    pub job: Job,
    /// True if the client needs the job no longer.
    pub is_released: bool,
    /// Channel that tells the thread why results are missing. `None` after the end of the job.
    end: Option<mpsc::SyncSender<Fail>>,
}

impl Followed {
    /// Starts to send the results of `job`, which belongs to the request `tag`.
    ///
    /// # Errors
    /// Returns the system's error if no thread can be started.
    pub fn start(job: Job, tag: u64, client: Client) -> std::io::Result<Followed> {
        let (end, ended) = mpsc::sync_channel(1);
        let (outputs, chunks) = (Arc::clone(&job.outputs), job.manifest.chunks);
        std::thread::Builder::new().name("results".into()).spawn(move || {
            if let Some(fail) = send_all(&outputs, chunks, tag, &client, &ended) {
                client.refuse(tag, &fail);
            }
        })?;
        Ok(Followed { job, is_released: false, end: Some(end) })
    }

    /// True if the node has not left the job yet.
    pub fn is_running(&self) -> bool {
        self.end.is_some()
    }

    /// True if all chunks have their final results. The job then ends by itself.
    pub fn is_complete(&self) -> bool {
        self.job.outputs.sealed().len() == u64::from(self.job.manifest.chunks)
    }

    /// Polls for the end of the job. Is ready only once.
    pub fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(to) = &self.end else { return Poll::Pending };
        let end = ready!(Pin::new(&mut self.job.ended).poll(cx));
        // The thread has ended if it has sent all results.
        let _ = to.try_send(early_end(end.ok()));
        self.job.outputs.close();
        self.end = None;
        Poll::Ready(())
    }
}

/// Sends the result of each chunk to the client. Returns the reason if results are missing.
fn send_all(
    outputs: &Outputs,
    chunks: u32,
    tag: u64,
    client: &Client,
    ended: &mpsc::Receiver<Fail>,
) -> Option<Fail> {
    for nth in 0..chunks as usize {
        let Some((chunk, output)) = outputs.wait_nth(nth) else { return ended.recv().ok() };
        let Finished { input, peer, cpu, result } = match Finished::read(chunk as usize, &output) {
            Ok(finished) => finished,
            Err(error) => {
                let message = format!("cannot read a result from the disk: {error}");
                return Some(Fail::new(message, "`essaim doctor` checks the disk"));
            }
        };
        let seconds = cpu.map(|cpu| cpu.as_secs_f64());
        let mut fields = json!({ "chunk": input, "peer": peer_label(&peer), "cpu": seconds });
        let is_sent = match result {
            Ok(output) => client.send("output", tag, fields, &output),
            Err(note) => {
                let Diagnostic { message, hint } = note.diagnostic();
                let limit = note.limit.and_then(|limit| limit.resource.name());
                (fields["message"], fields["hint"]) = (json!(message), json!(hint));
                (fields["kind"], fields["limit"]) =
                    (json!(format!("{:?}", note.kind)), json!(limit));
                client.send("failure", tag, fields, &[])
            }
        };
        if !is_sent {
            break;
        }
    }
    None
}

/// Describes the end of a job for a client that still waits for results.
fn early_end(end: Option<End>) -> Fail {
    let again = "run the calls again";
    match end.map(|end| (end.reason, end.trouble)) {
        Some((_, Some(trouble))) => Fail::new(trouble, "free some disk space, and attach the job"),
        Some((Some(Reason::Cancelled), _)) => Fail::new("the job was cancelled", again),
        Some((Some(_), _)) => Fail::new("the job has failed", "`essaim explain` tells why"),
        _ => Fail::new("the node has left the job", "attach the job to get its other results"),
    }
}
