//! Job of a client. Its results are sent to the client as they become final.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::{Diagnostic, JobId};
use essaim_node::{Bound, End, OutputsBound, Reason};
use essaim_run::{self as run, Finished, Orders, Reader};
use essaim_service::report::{Event, Observer, Reporter};
use essaim_service::{Opened, Service};
use essaim_store::Outputs;
use serde_json::json;
use tokio::sync::oneshot;
use tokio::task::block_in_place;

use super::frames::Client;
use crate::fail::Fail;
use crate::peer_label::peer_label;

/// Job whose results are sent to the client. It stays on the disk until it is released.
#[derive(Debug)]
pub struct Followed {
    pub id: JobId,
    orders: Orders,
    outputs: Arc<Outputs>,
    chunks: u32,
    /// True if the job is to outlive the client.
    is_kept: bool,
    release: oneshot::Sender<()>,
}

impl Followed {
    /// Starts to send the results of `job`, which belongs to the request `tag`. The future ends
    /// when the job is deleted or left.
    pub fn start(
        service: &Service,
        job: Opened,
        (tag, is_kept): (u64, bool),
        client: Client,
    ) -> (Followed, impl Future<Output = ()> + use<>) {
        let (id, outputs, chunks) = (job.id, Arc::clone(&job.outputs), job.manifest.chunks);
        let (sent, to) = (Arc::clone(&outputs), client.clone());
        let reader: Reader = Box::new(move |_, _| {
            send_all(&sent, chunks, tag, &to).unwrap_or_else(|fail| to.refuse(tag, &fail));
            Ok(())
        });
        let reporter = Reporter(Arc::new(Watcher { tag, client: client.clone() }));
        let (mut run, home) =
            (run::follow_with(service, job, Some(reader), reporter), service.home());
        let (orders, (release, released)) = (run.orders().clone(), oneshot::channel());
        let followed = Followed { id, orders, outputs, chunks, is_kept, release };
        let outputs = Arc::clone(&followed.outputs);
        let task = async move {
            let ended = run.ended().await;
            if outputs.sealed().len() < chunks.into() {
                block_in_place(|| client.refuse(tag, &early_end(&ended.end, &outputs)));
            }
            if released.await.is_ok()
                && let Err(error) = home.forget(id)
            {
                tracing::warn!(%error, "a job remains on the disk");
            }
        };
        (followed, task)
    }

    /// Deletes the job. It is cancelled first, unless it is about to end by itself.
    pub fn release(self) {
        if self.outputs.sealed().len() < self.chunks.into() {
            self.orders.cancel();
        }
        // The task lives until it gets this message.
        let _ = self.release.send(());
    }

    /// Leaves the job if it is to outlive the client, and releases it otherwise.
    pub fn leave(self) {
        if self.is_kept { self.orders.leave(Duration::ZERO) } else { self.release() }
    }
}

/// Observer of the job of the request `tag`, which notes the peers that return wrong results.
struct Watcher {
    tag: u64,
    client: Client,
}

impl Observer for Watcher {
    fn event(&self, event: Event) {
        let peers = event.fields["peers"].as_array().filter(|_| event.name == "outvoted");
        for peer in peers.into_iter().flatten().filter_map(|peer| peer.as_str()) {
            self.client.tell_evidence(self.tag, |evidence| evidence.add_liar(self.tag, peer));
        }
    }
}

/// Sends the result of each chunk to the client, until the job or the client ends.
fn send_all(outputs: &Outputs, chunks: u32, tag: u64, client: &Client) -> Result<(), Fail> {
    let mut by = BTreeMap::<String, u64>::new();
    for (sent, (chunk, output)) in
        (1..).zip((0..chunks as usize).map_while(|it| outputs.wait_nth(it)))
    {
        *by.entry(output.worker.to_string()).or_default() += 1;
        // A client that has all results knows their bound.
        if let Some(bound) =
            (sent == chunks).then(|| outputs.bound()).filter(|it| *it != Bound::default())
        {
            client.tell_evidence(tag, |evidence| evidence.add_job(tag, &bound, &by));
        }
        let Finished { input, peer, cpu, result } = Finished::read(chunk as usize, &output)
            .map_err(|error| {
                let message = format!("cannot read a result from the disk: {error}");
                Fail::new(message, "`essaim doctor` checks the disk")
            })?;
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
    Ok(())
}

/// Describes the end of a job for a client that still waits for results.
fn early_end(end: &End, outputs: &Outputs) -> Fail {
    match (end.reason, &end.trouble) {
        (Some(Reason::Failed), None) if let Some(fatal) = outputs.runs().fatal() => {
            let (peer, Diagnostic { message, hint }) =
                (peer_label(&fatal.worker), fatal.note.diagnostic());
            Fail::new(format!("batch {} of these calls, on {peer}: {message}", fatal.chunk), hint)
        }
        (_, Some(trouble)) => Fail::new(trouble, "free some disk space, and attach the job"),
        (Some(Reason::Cancelled), _) => Fail::new("the job was cancelled", "run the calls again"),
        (Some(_), _) => Fail::new("the job has failed", "`essaim explain` tells why"),
        _ => Fail::new("the node has left the job", "attach the job to get its other results"),
    }
}
