//! Client's side of a connection to the node of another process.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Notice;
use essaim_jobs::{decode, encode};
use essaim_node::{End, Job, NOTICES, NewJob, Progress, Segment, Traffic, mounted};
use essaim_os::signal::LastWord;
use essaim_store::{Draft, Outputs};
use futures::{Stream, StreamExt};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncWriteExt, split};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::blocking;
use super::messages::{
    About, Call, GREETING, OpenedJob, Opening, StepOrder, StepUpdate, Update, pack, receive,
    reply_of, send,
};
use super::opened::Opened;
use crate::report::{Error, labels};
use crate::socket::{self, Connection};

/// Returns the description of the node in a home, if it accepts this process as a client.
pub async fn greet(home: &Path) -> Option<About> {
    timeout(GREETING, ask(home, &Call::About)).await.ok()?.ok()
}

/// Sends a call to the node in a home, and returns the reply.
pub async fn ask<T: DeserializeOwned>(home: &Path, call: &Call) -> Result<T, Error> {
    Ok(begin(home, call).await?.0)
}

async fn begin<T: DeserializeOwned>(home: &Path, call: &Call) -> Result<(T, Connection), Error> {
    let (reply, node) = exchange(home, call).await.map_err(|error| {
        let hint = "nothing that it has stored is lost; run the command again";
        let ended = || Error::new(format!("essaim in {} has ended", home.display()), hint);
        socket::refusal(&error).unwrap_or_else(ended)
    })?;
    Ok((reply_of(&reply)?, node))
}

/// Sends a call to the node in a home, and returns the encoded reply. Fails if no node of this version answers.
pub async fn exchange(home: &Path, call: &Call) -> io::Result<(Vec<u8>, Connection)> {
    self::call(socket::greet(home).await?, call).await
}

/// Sends a call to a node that has greeted, and returns the encoded reply.
pub async fn call(mut node: Connection, call: &Call) -> io::Result<(Vec<u8>, Connection)> {
    send(&mut node, &encode(call)).await?;
    Ok((receive(&mut node).await?, node))
}

/// Lets the node in a home open a job, and returns a handle that mirrors the node's own.
pub async fn open(home: &Path, opening: Opening, cores: u16) -> Result<Opened, Error> {
    let (described, node) = begin(home, &Call::Open(opening, cores)).await?;
    let OpenedJob { files, progress, again, reused, distrusted } = described;
    let (inputs, outputs) = blocking(|| files.open())?;
    let inputs = Arc::new(inputs);
    let outputs = Arc::new(outputs);
    let manifest = Arc::new(files.row().manifest.body.clone());
    let data = mounted(&inputs, &manifest, false)?;
    let (to_notices, notices) = mpsc::channel(NOTICES);
    let (to_progress, progress) = watch::channel(progress);
    let (to_end, ended) = oneshot::channel();
    let (cancel, cancelled) = watch::channel(());
    let (release, released) = oneshot::channel();
    let mirror = Mirror {
        outputs: Arc::clone(&outputs),
        notices: to_notices,
        progress: to_progress,
        end: Some(to_end),
        cancel,
    };
    tokio::spawn(mirror.run(node, released));
    let mut job = Job::on_channels(
        files.id(),
        Segment { manifest, inputs, outputs },
        data,
        (notices, progress, ended),
    );
    job.distrusted = distrusted;
    job.again = again;
    job.reused = reused;
    Ok(Opened { job, cancelled, release: Some(release), is_released: false, _cores: None })
}

/// Connection of a client that waits for a step. Closing it cancels the step, or deletes its output.
#[derive(Debug)]
pub struct RunningStep {
    node: Connection,
    /// Draft whose lock keeps the node's copy from being swept.
    _draft: Draft,
}

impl RunningStep {
    /// Gives a step to the node in a home. Returns `None` if that takes no steps any more.
    pub(super) async fn start(
        home: &Path,
        work: NewJob,
        order: StepOrder,
        cores: u16,
    ) -> Result<Option<RunningStep>, Error> {
        let (parcel, _draft) = blocking(|| pack(work))?;
        let Ok((reply, node)) =
            exchange(home, &Call::Step(Box::new(parcel), Box::new(order), cores)).await
        else {
            return Ok(None);
        };
        Ok(reply_of::<bool>(&reply)?.then_some(RunningStep { node, _draft }))
    }

    /// Lets the node know if this process gives the step up on purpose. Otherwise, one with a claim goes on.
    #[must_use]
    pub fn last_word(&self) -> LastWord {
        LastWord::promise(self.node.get_ref())
    }

    /// Waits for the next message about the step. Returns `None` if the node has ended.
    pub async fn next(&mut self) -> Option<StepUpdate> {
        let message = receive(&mut self.node).await.ok()?;
        decode(&message, message.len()).ok()
    }
}

/// Sending ends of the channels of a job that runs in another process.
struct Mirror {
    outputs: Arc<Outputs>,
    notices: mpsc::Sender<Notice>,
    progress: watch::Sender<Progress>,
    end: Option<oneshot::Sender<End>>,
    cancel: watch::Sender<()>,
}

impl Mirror {
    /// Passes updates on until the job is released or dropped, or the node has ended.
    async fn run(mut self, node: Connection, released: oneshot::Receiver<Duration>) {
        let (from, mut to) = split(node);
        let mut updates = std::pin::pin!(updates(from));
        let mut is_released = false;
        let leaving = async {
            if let Ok(grace) = released.await {
                sleep(grace).await;
                is_released = true;
            }
            // The node closes its side as soon as another client can take over.
            let _ = to.shutdown().await;
            sleep(GREETING).await;
        };
        let following = async {
            while let Some(update) = updates.next().await {
                self.apply(update);
            }
        };
        tokio::select! {
            () = leaving => {}
            () = following => {}
        }
        self.outputs.close();
        if is_released {
            let progress = self.progress.borrow().clone();
            let traffic = Traffic::default();
            let end = End { reason: None, trouble: None, handed: None, progress, traffic };
            self.apply(Update::Ended(Box::new(end)));
        }
    }

    /// Passes an update on. Nobody may be waiting for it any more.
    fn apply(&mut self, update: Update) {
        match update {
            Update::Name(node, name) => labels::learn(node, &name),
            Update::Outputs(part) => self.outputs.add_part(part),
            Update::Notice(notice) => drop(self.notices.try_send(notice)),
            Update::Progress(progress) => drop(self.progress.send_replace(*progress)),
            Update::Cancelled => self.cancel.send_replace(()),
            Update::Ended(end) => {
                self.progress.send_replace(end.progress.clone());
                if let Some(to) = self.end.take() {
                    let _ = to.send(*end);
                }
            }
        }
    }
}

/// Returns the updates that a node sends, until the connection ends.
fn updates(from: impl tokio::io::AsyncRead + Unpin) -> impl Stream<Item = Update> {
    futures::stream::unfold(from, async |mut from| {
        let message = receive(&mut from).await.ok()?;
        Some((decode(&message, message.len()).ok()?, from))
    })
}
