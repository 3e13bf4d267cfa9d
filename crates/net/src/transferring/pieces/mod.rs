//! Exchange of blobs in pieces among peers. One task per blob (`exchange_task`) drives the state
//! machine of the blob exchange, over one stream per peer (`session`).

mod check_times;
mod exchange_task;
mod session;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use blob_exchange::Layout;
use essaim_base::blob::Pieces;
use essaim_base::locking::Locking;
use essaim_jobs::{BlobRef, NodeId};
use exchange_task::{Parts, Task};
use futures::channel::oneshot;
use libp2p::Stream;
use session::TaskInput;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::{AbortHandle, spawn_blocking};
use tracing::Instrument;

use super::blob_fetch::FetchError;
use crate::callbacks::ServePieces;
use crate::limits;

pub use exchange_task::Uplink;
pub use session::decode_session;

/// Blob exchanges in progress on this node. Cheap to clone.
#[derive(Clone)]
pub struct Exchanges(Arc<Shared>);

type Running = HashMap<BlobRef, RunningExchange>;
/// Inputs of a running exchange, and the guard that a download must hold until it ends.
type Joined = (mpsc::Sender<TaskInput>, Arc<()>);

/// Handle of the task that exchanges one blob.
struct RunningExchange {
    inputs: mpsc::Sender<TaskInput>,
    task: AbortHandle,
    /// Shared with each download of the blob. Without downloads, the exchange only serves peers.
    downloads: Arc<()>,
}

/// Number of senders on the input channel of an idle blob exchange. One belongs to the table of
/// exchanges, and two to the task. Each session and each download has a further one.
const LINGERING: usize = 3;

struct Shared {
    uplink: Uplink,
    serve: ServePieces,
    /// Running blob exchanges, at most [`limits::EXCHANGES`].
    running: Mutex<Running>,
    downloads: AtomicU64,
}

impl fmt::Debug for Exchanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchanges")
            .field("running", &self.0.running.locked().len())
            .finish_non_exhaustive()
    }
}

impl Exchanges {
    pub fn new(uplink: Uplink, serve: ServePieces) -> Exchanges {
        let running = Mutex::default();
        let downloads = AtomicU64::new(0);
        Exchanges(Arc::new(Shared { uplink, serve, running, downloads }))
    }

    pub async fn download(
        &self,
        name: BlobRef,
        into: Arc<dyn Pieces>,
        mut sources: mpsc::Receiver<NodeId>,
    ) -> Result<(), FetchError> {
        let (done, result) = oneshot::channel();
        let number = self.0.downloads.fetch_add(1, Ordering::Relaxed);
        let exchange = self.exchange(name, true, || Some(Arc::clone(&into)))?;
        let (inputs, _downloads) = exchange.ok_or(FetchError::Busy)?;
        inputs.send(TaskInput::Wanted(number, into, done)).await.map_err(|_| FetchError::Busy)?;
        let naming = async {
            while let Some(source) = sources.recv().await {
                if inputs.send(TaskInput::Source(source)).await.is_err() {
                    break;
                }
            }
            let _ = inputs.send(TaskInput::NoMoreSources(number)).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            result = result => result.unwrap_or(Err(FetchError::Busy)),
            () = naming => Err(FetchError::Busy),
        }
    }

    /// Ends all blob exchanges, which makes their downloads fail.
    pub fn close(&self) {
        self.0.running.locked().drain().for_each(|(_, exchange)| exchange.task.abort());
    }

    /// Answers a peer's proposal to exchange a blob. Accepts if this node has the blob or is
    /// downloading it.
    pub async fn answer(
        &self,
        peer: NodeId,
        mut stream: Stream,
        share: OwnedSemaphorePermit,
    ) -> io::Result<()> {
        let name = session::proposed(&mut stream).await?;
        let running = self.0.running.locked().get(&name).map(|exchange| exchange.inputs.clone());
        let inputs = match running {
            Some(inputs) => inputs,
            None => {
                let serve = self.0.serve.clone();
                // The store may read the disk.
                let found = spawn_blocking(move || serve(name)).await.map_err(io::Error::other)?;
                let found = found.filter(|pieces| pieces.name() == name);
                let exchange = self.exchange(name, false, || found).map_err(io::Error::other)?;
                exchange.ok_or(io::ErrorKind::NotFound)?.0
            }
        };
        let told = inputs.send(TaskInput::Inbound(peer, stream, share)).await;
        told.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Returns the running exchange of a blob, or starts one. Returns none if there is no storage
    /// for the blob. A download must hold the second value until it ends.
    fn exchange(
        &self,
        name: BlobRef,
        is_download: bool,
        pieces: impl FnOnce() -> Option<Arc<dyn Pieces>>,
    ) -> Result<Option<Joined>, FetchError> {
        let layout = Layout::of(name.len).ok_or(FetchError::TooLarge(name.len))?;
        let mut running = self.0.running.locked();
        if let Some(exchange) = running.get(&name).filter(|exchange| !exchange.inputs.is_closed()) {
            return Ok(Some((exchange.inputs.clone(), Arc::clone(&exchange.downloads))));
        }
        let Some(pieces) = pieces() else { return Ok(None) };
        if running.len() >= limits::EXCHANGES && !make_room(&mut running, is_download) {
            return Err(FetchError::Busy);
        }
        let (inputs, queue) = mpsc::channel(limits::EXCHANGE_INPUTS);
        let uplink = self.0.uplink.clone();
        let serve = self.0.serve.clone();
        let task =
            Task::new(Parts { uplink, name, layout, pieces, serve, inputs: inputs.clone(), queue });
        let shared = Arc::clone(&self.0);
        let ours = inputs.clone();
        // The log names the job that has needed the blob first.
        let exchange = task.run().in_current_span();
        let running_task = tokio::spawn(async move {
            exchange.await;
            let mut running = shared.running.locked();
            if running.get(&name).is_some_and(|exchange| exchange.inputs.same_channel(&ours)) {
                running.remove(&name);
            }
        });
        let task = running_task.abort_handle();
        let downloads = Arc::new(());
        let result = (inputs.clone(), Arc::clone(&downloads));
        running.insert(name, RunningExchange { inputs, task, downloads });
        Ok(Some(result))
    }
}

/// Ends all idle blob exchanges to make room for others. If there are none, a download may end an
/// exchange that only serves peers: they could keep any number of exchanges busy. Returns true if
/// any exchange was ended.
fn make_room(running: &mut Running, is_download: bool) -> bool {
    let before = running.len();
    running.retain(|_, RunningExchange { inputs, task, .. }| {
        let idle = inputs.strong_count() == LINGERING && inputs.capacity() == inputs.max_capacity();
        if idle {
            task.abort();
        }
        !idle
    });
    if is_download && running.len() == before {
        let only_serves = |exchange: &RunningExchange| Arc::strong_count(&exchange.downloads) == 1;
        let some =
            running.iter().find(|(_, exchange)| only_serves(exchange)).map(|(name, _)| *name);
        if let Some(exchange) = some.and_then(|name| running.remove(&name)) {
            exchange.task.abort();
        }
    }
    running.len() < before
}
