//! Step between the arrival of an output with a view and its storing: its changes are made, or the output is rejected.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_jobs::{ChunkIndex, NodeId};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::authoring::step::{NewStep, StepNews};
use crate::views::{Audience, Settled, Settling};

/// Interval between two looks for an awaited input.
const LOOK: Duration = Duration::from_millis(5);

/// Commit that waits for an output.
pub(super) struct Commit {
    settling: Arc<Settling>,
    client: Option<Client>,
}

/// Client of a step.
#[derive(Clone)]
struct Client {
    is_there: watch::Receiver<bool>,
    news: mpsc::Sender<StepNews>,
    /// File that the client keeps locked.
    token: Option<PathBuf>,
    /// Input of the step that was still on its way here. If that never comes, the step does not count.
    awaited: Option<PathBuf>,
}

fn is_free(token: &Path) -> bool {
    std::fs::File::open(token).is_ok_and(|file| essaim_os::file::try_lock_shared(&file).is_ok())
}

impl Client {
    fn is_waiting(&self) -> bool {
        self.is_there.has_changed().is_ok()
            && *self.is_there.borrow()
            && !self.token.as_deref().is_some_and(is_free)
    }

    /// Waits until the step has a client. Returns false if none will come.
    async fn arrival(&mut self) -> bool {
        while self.awaited.as_ref().is_some_and(|input| !input.exists()) && self.is_waiting() {
            sleep(LOOK).await;
        }
        if !*self.is_there.borrow() {
            let _ = self.news.send(StepNews::Held).await;
        }
        self.is_there.wait_for(|is_there| *is_there).await.is_ok() && self.is_waiting()
    }
}

impl Commit {
    /// Expects the output of a chunk of a job, from a `host` or else from this machine.
    pub(super) fn of_chunk(
        audience: &Arc<Audience>,
        chunk: ChunkIndex,
        host: Option<NodeId>,
        receipt: PathBuf,
    ) -> Commit {
        Commit {
            settling: Settling::begin(audience, chunk, host, Some(receipt)).into(),
            client: None,
        }
    }

    /// Expects the output of a step.
    pub(super) fn of_step(
        audience: &Arc<Audience>,
        chunk: ChunkIndex,
        host: Option<NodeId>,
        step: &NewStep,
    ) -> Commit {
        let (receipt, token) =
            step.receipt.clone().map(|receipt| (receipt.path.into(), receipt.token.into())).unzip();
        let client = Client {
            is_there: step.is_attended.clone(),
            news: step.news.clone(),
            token,
            awaited: step.awaited.as_ref().map(|(_, path)| path.clone()),
        };
        let settling = Settling::begin(audience, chunk, host, receipt);
        Commit { settling: settling.into(), client: host.map(|_| client) }
    }

    /// True if the commit may have to wait for a long time.
    pub(super) fn may_wait(&self) -> bool {
        self.client.is_some()
    }

    /// Settles the output, as soon as somebody waits for it.
    pub(super) async fn settle(mut self, output: Blob) -> io::Result<Settled> {
        loop {
            if let Some(client) = &mut self.client
                && !client.arrival().await
            {
                return Ok(Settled::Unwanted);
            }
            let (settling, client, output) =
                (Arc::clone(&self.settling), self.client.clone(), output.clone());
            let settle =
                move || settling.settle(output, &|| client.as_ref().is_none_or(Client::is_waiting));
            match spawn_blocking(settle).await?? {
                Settled::Unwanted
                    if self.client.as_ref().is_some_and(|client| !client.is_waiting()) => {}
                settled => return Ok(settled),
            }
        }
    }
}
