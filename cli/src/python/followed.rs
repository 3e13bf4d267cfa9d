//! Job of a client. Its results are sent to the client as they become final.

use std::path::Path;

use essaim_jobs::Diagnostic;
use essaim_node::{Bound, End, OutputsBound, Reason, Segment, bound_fields, doubt, save_output};
use essaim_run::JobEnd;
use essaim_service::report::{Event, Observer};
use essaim_store::Outputs;
use serde_json::json;
use tokio::sync::oneshot;

use super::frames::Client;
use crate::fail::Fail;
use crate::format::count;
use crate::peer_label::peer_label;

/// Length from which on an output reaches the client as a file, in bytes.
const LONG_BYTES: u64 = 1 << 20;

impl Observer for Client {
    /// Passes the warning on that a liar has returned results in other jobs.
    fn event(&self, Event { fields, .. }: Event) {
        let message = format!(
            "earlier results may be wrong: a machine that was caught with a wrong result had returned {} of calls",
            count(fields["results"].as_u64().unwrap_or_default(), "other group")
        );
        let hint = "run these calls again, with wrong_below=0.01 or trust=\"quorum\"";
        self.send("warning", 0, json!(Diagnostic::new(message, hint)), &[]);
    }
}

/// Sends the result of each chunk to the client, until the job or the client ends. Blocks.
///
/// # Errors
/// Returns an error if a result is missing.
pub fn send_all(
    job: &Segment,
    ended: oneshot::Receiver<JobEnd>,
    folder: Option<&Path>,
    tag: u64,
    client: &Client,
) -> Result<(), Fail> {
    let (outputs, chunks, mut ended) = (&job.outputs, job.manifest.chunks as usize, Some(ended));
    let mut end = || ended.take()?.blocking_recv().ok();
    for nth in 0..chunks {
        let (chunk, output) =
            outputs.wait_nth(nth).ok_or_else(|| early_end(end().map(|it| it.end), outputs))?;
        // A client that has all results knows their bound.
        if nth + 1 == chunks
            && outputs.bound() != Bound::default()
            && let Some(JobEnd { bounds: (own, all), .. }) = end()
        {
            client.send(
                "bound",
                tag,
                json!({ "bound": bound_fields(&all), "warning": doubt(&own) }),
                &[],
            );
        }
        let unread = |error| {
            let message = format!("cannot read a result from the disk: {error}");
            Fail::new(message, "`essaim doctor` checks the disk")
        };
        let (printed, seconds) =
            (output.printed().map_err(unread)?, output.cpu.map(|cpu| cpu.as_secs_f64()));
        let mut fields =
            json!({ "chunk": chunk, "peer": peer_label(&output.worker), "cpu": seconds });
        // If the disk is full, there may be enough memory.
        let saved = || save_output(&printed, folder.filter(|_| printed.len() >= LONG_BYTES)?).ok();
        let is_sent = match output.failure() {
            None if let Some(file) = saved() => {
                fields["file"] = json!(file.to_string_lossy());
                client.send("output", tag, fields, &[])
            }
            None => client.send(
                "output",
                tag,
                fields,
                &printed.read(0, printed.len() as usize).map_err(unread)?,
            ),
            Some(note) => {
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
fn early_end(end: Option<End>, outputs: &Outputs) -> Fail {
    match end.map_or((None, None), |end| (end.reason, end.trouble)) {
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
