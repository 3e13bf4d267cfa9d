//! Batch of a client that runs as a step. It needs no job of its own, and its output is not synced to the disk.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::logs::STDERR;
use essaim_jobs::step::{Preview, Step};
use essaim_jobs::{BlobRef, Diagnostic};
use essaim_node::{NewJob, OutputFile, StepEnd, StepNews, save_output};
use essaim_run::Drops;
use essaim_service::{Service, StepOrder};
use essaim_store::SealedOutput;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::followed::{send_failure, send_output, unread};
use super::frames::{Client, JobRequest};
use super::here::Run;
use crate::fail::Fail;

/// Step of a client. Dropping it cancels the step.
pub struct PushedStep {
    _task: JoinSet<()>,
    /// Latest reason why no machine has taken the step, in the form of a finding.
    waiting: Arc<Mutex<Option<Value>>>,
}

/// Steps on their way to the node. Each waits until the node has the one before it, so calls begin in their order.
#[derive(Default)]
pub struct Queue {
    latest: Option<oneshot::Receiver<()>>,
}

/// Client that gets the events of a step.
pub struct Addressee {
    pub client: Client,
    /// Tag of its request.
    pub tag: u64,
    /// Folder in which a long output becomes a file.
    pub folder: PathBuf,
    /// True if it wants what the step prints while that runs.
    pub is_live: bool,
    /// Its batches that have run here instead of on another machine.
    pub drops: Arc<Mutex<Drops>>,
}

/// Removes from a request what its step does not share with others.
pub fn order_of(job: &mut JobRequest) -> StepOrder {
    let step = Step { argv: std::mem::take(&mut job.argv), ..Step::default() };
    job.trees.resize(1, Vec::new());
    let name = std::mem::replace(&mut job.name, "python".to_owned());
    let awaited = job.trees[0].iter().find_map(|(name, path)| {
        let value = job.values.get(name).filter(|value| value.is_awaited)?;
        Some((value.name()?, path.clone()))
    });
    let stays_here = job.native.as_ref().is_some_and(|native| native.stays_here);
    StepOrder { name, step, awaited, stays_here, ..StepOrder::default() }
}

impl PushedStep {
    /// Starts a step of a run.
    pub fn start(
        service: Service,
        queue: &mut Queue,
        mut work: NewJob,
        order: StepOrder,
        run: Run,
        Addressee { client, tag, folder, is_live, drops }: Addressee,
    ) -> PushedStep {
        work.draft.close_files();
        let mut task = JoinSet::new();
        let waiting = Arc::<Mutex<_>>::default();
        let (to, mut news) = mpsc::channel(1);
        let latest = Arc::clone(&waiting);
        let order = StepOrder { run: Some(run.locked().id()), ..order };
        let (turn, passed) = oneshot::channel();
        let before = queue.latest.replace(passed);
        task.spawn(async move {
            if let Some(before) = before {
                // The step before passes its turn on by dropping it.
                let _ = before.await;
            }
            let mut turn = Some(turn);
            let follow = async {
                while let Some(next) = news.recv().await {
                    drop(turn.take());
                    if let StepNews::Made(preview) = &next {
                        send_preview(preview, &folder, tag, &client);
                    }
                    if let StepNews::Printed(_, pieces) | StepNews::Tentative(_, pieces) = &next
                        && is_live
                    {
                        for piece in pieces.0.iter().filter(|piece| piece.stream == STDERR) {
                            client.send("echo", tag, json!({}), &piece.bytes);
                        }
                    }
                    if let StepNews::Dropped(reason) = &next {
                        let mut drops = drops.locked();
                        drops.add(reason.clone());
                        client.send("dropped", 0, json!({ "line": drops.line() }), &[]);
                    }
                    *latest.locked() = on_news(next, &client);
                }
            };
            let step = service.run_step(work, order, to, |end| send(end, &folder, tag, &client));
            let (ended, ()) = tokio::join!(step, follow);
            ended.flatten().unwrap_or_else(|error| client.refuse(tag, &error));
            drop(run);
        });
        PushedStep { _task: task, waiting }
    }

    /// Returns the reason why the step was waiting, if that was told since the last call.
    pub fn finding(&self) -> Option<Value> {
        self.waiting.locked().take()
    }
}

/// Passes a warning on, or returns a finding.
fn on_news(news: StepNews, client: &Client) -> Option<Value> {
    if let StepNews::Shrunk(cores) = news {
        let message = format!("a call gets only {cores} of its cores: no machine has more");
        client.send("warning", 0, json!(Diagnostic::new(message, "lower the option `cores`")), &[]);
    }
    if let StepNews::Doubt(text) = &news {
        client.send("warning", 0, json!(text), &[]);
    }
    let StepNews::Waiting { reasons, .. } = news else { return None };
    let Diagnostic { message, hint } = StepNews::with_reasons("calls wait for a machine", &reasons);
    Some(json!({ "cause": "waiting", "message": message, "hint": hint }))
}

/// Returns the path that the output `name` of the request `tag` gets. Another run of the step may have another one.
fn file_of(folder: &Path, tag: u64, name: BlobRef) -> PathBuf {
    folder.join(format!("step-{tag}-{}", name.id))
}

/// Tells the client of an output that is on its way.
fn send_preview(
    Preview { output, head, tail }: &Preview,
    folder: &Path,
    tag: u64,
    client: &Client,
) {
    let fields = json!({
        "path": file_of(folder, tag, *output).to_string_lossy(),
        "blob": output.id.to_string(),
        "bytes": output.len,
        "head": head.len(),
    });
    client.send("made", tag, fields, &[&head[..], tail].concat());
}

fn send(end: StepEnd, folder: &Path, tag: u64, client: &Client) -> Result<(), Fail> {
    let fields = |peer| json!({ "chunk": 0, "peer": peer, "cpu": null });
    match end {
        StepEnd::Output(peer, OutputFile { path, name }) => {
            let output = SealedOutput::of_step(path.as_ref()).map_err(unread)?;
            let mut fields = fields(peer);
            let printed = output.printed().map_err(unread)?;
            let whole = name.filter(|name| name.len == printed.len());
            fields["blob"] = json!(whole.map(|name| name.id.to_string()));
            let save = |printed: &Blob| {
                let moved = whole.map(|name| file_of(folder, tag, name));
                let moved = moved.filter(|moved| std::fs::rename(&path, moved).is_ok());
                moved.or_else(|| save_output(printed, folder).ok())
            };
            send_output(client, tag, fields, &output, save)?
        }
        StepEnd::Failed(Some(peer), note) => send_failure(client, tag, fields(peer), &note),
        StepEnd::Failed(None, note) => {
            let Diagnostic { message, hint } = note.diagnostic();
            return Err(Fail::new(message, hint));
        }
    };
    Ok(())
}
