//! Job of a client. Its results are sent to the client as they become final.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_jobs::logs::STDERR;
use essaim_jobs::{Diagnostic, FailureNote};
use essaim_node::{
    Bound, End, LogReader, Reason, Segment, bound_fields, doubt, own_bound, save_output,
};
use essaim_run::{JobEnd, Lines};
use essaim_service::Service;
use essaim_service::report::{Event, Observer};
use essaim_store::{Outputs, SealedOutput};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::frames::Client;
use crate::fail::Fail;
use crate::format::count;
use crate::peer_label::peer_label;

/// Length from which on an output reaches the client as a file, in bytes.
const LONG_BYTES: u64 = 1 << 20;
/// Interval between two looks at the logs.
const LOOK: Duration = Duration::from_millis(100);

impl Observer for Client {
    /// Passes a warning on. The one about a liar's results in other jobs gets the words of Python.
    fn event(&self, Event { name, fields, .. }: Event) {
        if name != "doubted" {
            self.send("warning", 0, fields, &[]);
            return;
        }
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
    let outputs = &job.outputs;
    let chunks = job.manifest.chunks as usize;
    let mut ended = Some(ended);
    let mut end = || ended.take()?.blocking_recv().ok();
    for nth in 0..chunks {
        let (chunk, output) = outputs
            .wait_nth(nth)
            .ok_or_else(|| early_end(end().map(|ended| ended.end), outputs))?;
        // A client that has all results knows their bound.
        if nth + 1 == chunks
            && own_bound(outputs) != Bound::default()
            && let Some(JobEnd { bounds: (own, all), .. }) = end()
        {
            client.send(
                "bound",
                tag,
                json!({ "bound": bound_fields(&all), "warning": doubt(&own) }),
                &[],
            );
        }
        let seconds = output.cpu.map(|cpu| cpu.as_secs_f64());
        let fields = json!({ "chunk": chunk, "peer": peer_label(&output.worker), "cpu": seconds });
        let is_sent = match output.failure() {
            None => send_output(client, tag, fields, &output, |output| {
                save_output(output, folder?).ok()
            })?,
            Some(note) => send_failure(client, tag, fields, &note),
        };
        if !is_sent {
            break;
        }
    }
    Ok(())
}

/// Sends an output with the `fields` of its event. `save` makes a file of a long one. Returns false if the client is gone.
pub fn send_output(
    client: &Client,
    tag: u64,
    mut fields: Value,
    output: &SealedOutput,
    save: impl FnOnce(&Blob) -> Option<PathBuf>,
) -> Result<bool, Fail> {
    let mut printed = output.printed().map_err(unread)?;
    // If the disk is full, there may be enough memory.
    if let Some(file) = (printed.len() >= LONG_BYTES).then(|| save(&printed)).flatten() {
        fields["file"] = json!(file.to_string_lossy());
        printed = printed.part(0, 0);
    }
    Ok(client.send(
        "output",
        tag,
        fields,
        &printed.read(0, printed.len() as usize).map_err(unread)?,
    ))
}

/// Sends a failure with the `fields` of its event. Returns false if the client is gone.
pub fn send_failure(client: &Client, tag: u64, mut fields: Value, note: &FailureNote) -> bool {
    let Diagnostic { message, hint } = note.diagnostic();
    let limit = note.limit.and_then(|limit| limit.resource.name());
    (fields["message"], fields["hint"]) = (json!(message), json!(hint));
    (fields["kind"], fields["limit"]) = (json!(format!("{:?}", note.kind)), json!(limit));
    client.send("failure", tag, fields, &[])
}

pub fn unread(error: impl Display) -> Fail {
    Fail::new(
        format!("cannot read a result from the disk: {error}"),
        "`essaim doctor` checks the disk",
    )
}

/// Sends the lines that the chunks of a job print, until it ends.
pub async fn send_lines(service: Service, job: Segment, tag: u64, client: Client) {
    let mut reader = LogReader::new(job.manifest.id(), None);
    let mut lines = Lines::default();
    while !job.outputs.is_closed() {
        for excerpt in service.logs(&mut reader).await {
            // Standard output has the results.
            let new =
                lines.add(&excerpt, false).into_iter().filter(|(stream, _)| *stream == STDERR);
            let new: Vec<_> = new.map(|(_, line)| line).collect();
            let fields = json!({ "chunk": excerpt.run.chunk, "lines": new });
            tokio::task::block_in_place(|| client.send("printed", tag, fields, &[]));
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Describes the end of a job for a client that still waits for results.
fn early_end(end: Option<End>, outputs: &Outputs) -> Fail {
    match end.map_or((None, None), |end| (end.reason, end.trouble)) {
        (Some(Reason::Failed), None) if let Some(fatal) = outputs.runs().fatal() => {
            let peer = peer_label(&fatal.worker);
            let Diagnostic { message, hint } = fatal.note.diagnostic();
            Fail::new(format!("batch {} of these calls, on {peer}: {message}", fatal.chunk), hint)
        }
        (_, Some(trouble)) => Fail::new(trouble, "free some disk space, and attach the job"),
        (Some(Reason::Cancelled), _) => Fail::new("the job was cancelled", "run the calls again"),
        (Some(_), _) => Fail::new("the job has failed", "`essaim explain` tells why"),
        _ => Fail::new("essaim has left the job", "attach the job to get its other results"),
    }
}
