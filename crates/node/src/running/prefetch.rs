//! Prefetch: fetches the inputs of chunks before the worker pool runs them.
//!
//! Each job has one task. Inputs named by hash are fetched a few at a time, and inputs that stand
//! in the chunk table are passed on in batches.
//! The authors of all jobs share the memory and the disk space for prefetched inputs
//! ([`InputBudgets`]).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use essaim_base::locking::Locking;
use essaim_jobs::placeholder::replace_in_path;
use essaim_jobs::{ChunkIndex, Manifest};
use essaim_worker::native::Host;
use essaim_worker::{Chunk, Held, Input, Request, Workers};
use futures::future::{AbortHandle, AbortRegistration, Abortable, OptionFuture};
use futures::{StreamExt, stream};
use tokio::sync::mpsc;
use tracing::Instrument;

use super::checkpoints::Checkpoints;
use super::entries::Entries;
use super::input_watch::InputWatch;
use super::source::{BlobError, BlobSource};
use super::table::{FETCHES, Fetched, InputBudgets, Table};
use super::view_link::JobViews;
use crate::failure::Watch;
use crate::tabs::port::TabEvent;
use crate::views::Views;

/// Maximum number of chunks in one request to the worker pool.
const BATCH: usize = 256;

/// Chunks whose inputs are still to be fetched, each with a handle that stops its fetch.
#[derive(Clone, Debug, Default)]
struct Wanted(Arc<Mutex<HashMap<ChunkIndex, AbortHandle>>>);

impl Wanted {
    fn lock(&self) -> MutexGuard<'_, HashMap<ChunkIndex, AbortHandle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Disk space of the inputs of each chunk that has any there, in bytes, until the chunk is dropped.
type Sizes = Arc<Mutex<HashMap<ChunkIndex, u64>>>;

/// Channel that receives the chunks of a job instead of the worker pool, once tabs work on the job.
type Detour = Arc<OnceLock<mpsc::Sender<TabEvent>>>;

/// Handle of the task that prefetches the inputs of one job. The task stops when the handle is
/// dropped.
#[derive(Debug)]
pub struct Prefetch {
    batches: mpsc::Sender<Vec<(ChunkIndex, AbortRegistration)>>,
    wanted: Wanted,
    sizes: Sizes,
    /// Steps of the job, if it is an open one.
    pub entries: Entries,
    detour: Detour,
    task: tokio::task::JoinHandle<()>,
}

/// Configuration of the task that prefetches the inputs of one job.
pub struct PrefetchConfig {
    /// Number that identifies the job in the worker pool.
    pub number: u32,
    /// Manifest that describes the job.
    pub manifest: Arc<Manifest>,
    /// Source of the inputs.
    pub source: BlobSource,
    /// Runs of this node's user, of which the job may be one.
    pub views: Arc<Views>,
    /// View of the job's pack, if it has one.
    pub pack: Option<Held>,
    /// Checkpoints of the job's chunks, if they have any.
    pub checkpoints: Option<Arc<Checkpoints>>,
    /// This machine as a place for native programs, if it is one.
    pub host: Option<Arc<Host>>,
    /// Limits on prefetched inputs, shared by all jobs.
    pub budgets: InputBudgets,
    /// Worker pool that runs the chunks.
    pub pool: Arc<Workers>,
    /// Watch over the inputs that the pool reads in place.
    pub input_watch: InputWatch,
    /// Channel for reporting inputs that could not be fetched.
    pub lost: mpsc::Sender<LostInput>,
    /// Maximum number of queued requests to fetch the inputs of chunks. The core's window allows no
    /// more.
    pub window: usize,
}

/// Report that the input of a chunk cannot be fetched.
#[derive(Debug)]
pub struct LostInput {
    /// Number that identifies the job in the worker pool.
    pub number: u32,
    /// Index of the chunk whose input cannot be fetched.
    pub chunk: ChunkIndex,
    /// Reason why the input cannot be fetched.
    pub error: BlobError,
}

/// Returns the number (ticket) that identifies a chunk of a job in the worker pool.
#[must_use]
pub fn ticket(number: u32, chunk: ChunkIndex) -> u64 {
    u64::from(number) << 32 | u64::from(chunk.0)
}

/// Returns the job and the chunk identified by a ticket of the worker pool.
#[must_use]
pub fn of_ticket(ticket: u64) -> (u32, ChunkIndex) {
    ((ticket >> 32) as u32, ChunkIndex(ticket as u32))
}

impl Prefetch {
    /// Starts the task that prefetches the inputs of one job. The task holds `guard`.
    #[must_use]
    pub fn start(config: PrefetchConfig, guard: Watch) -> Prefetch {
        let (batches, incoming) = mpsc::channel(config.window);
        let wanted = Wanted::default();
        let sizes = Sizes::default();
        let detour = Detour::default();
        let entries = Entries::default();
        let prefetching =
            run(config, incoming, wanted.clone(), sizes.clone(), entries.clone(), detour.clone())
                .in_current_span();
        let task = tokio::spawn(async move {
            let _guard = guard;
            prefetching.await;
        });
        Prefetch { batches, wanted, sizes, entries, detour, task }
    }

    /// Sends all further chunks to the node's tabs, which pass some on to the worker pool.
    pub fn divert(&self, tabs: mpsc::Sender<TabEvent>) {
        self.detour.get_or_init(|| tabs);
    }

    /// True if no input is being fetched.
    pub fn is_idle(&self) -> bool {
        self.wanted.lock().is_empty()
    }

    /// Returns the disk space that the inputs of a chunk take, in bytes.
    pub fn input_bytes(&self, chunk: ChunkIndex) -> u64 {
        self.sizes.locked().get(&chunk).copied().unwrap_or(0)
    }

    /// Queues the inputs of `chunks` for prefetching, in the given order. Returns false if the
    /// queue is full.
    pub fn push(&self, chunks: Vec<ChunkIndex>) -> bool {
        let Ok(place) = self.batches.try_reserve() else { return false };
        let mut wanted = self.wanted.lock();
        let want = |chunk| {
            let (stop, stopped) = AbortHandle::new_pair();
            wanted.insert(chunk, stop);
            (chunk, stopped)
        };
        place.send(chunks.into_iter().map(want).collect());
        true
    }

    /// Forgets chunks that have ended, or no longer need to run. Their transfers
    /// stop at once. Chunks that have reached the worker pool already are not affected.
    pub fn drop_chunks(&self, chunks: &[ChunkIndex]) {
        let mut wanted = self.wanted.lock();
        chunks.iter().filter_map(|chunk| wanted.remove(chunk)).for_each(|fetch| fetch.abort());
        let mut sizes = self.sizes.locked();
        chunks.iter().for_each(|chunk| _ = sizes.remove(chunk));
    }
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    config: PrefetchConfig,
    incoming: mpsc::Receiver<Vec<(ChunkIndex, AbortRegistration)>>,
    wanted: Wanted,
    sizes: Sizes,
    entries: Entries,
    detour: Detour,
) {
    let manifest = Arc::clone(&config.manifest);
    let source = config.source.clone();
    let table = Arc::new(Table::new(manifest, source, config.budgets.clone()));
    let is_open = config.manifest.is_open();
    let is_on_demand = config.pack.is_none() && config.manifest.is_native();
    let views = is_on_demand.then(|| {
        JobViews::new(
            &config.manifest,
            config.source.clone(),
            Arc::clone(&config.views),
            config.host.clone(),
        )
    });
    let views = views.as_ref();
    let pack = config.pack.as_ref();
    let checkpoints = config.checkpoints.as_deref();
    if config.manifest.pages.len() == 1 && !is_open {
        // The page travels while the member asks for chunks. After a failure, it is asked for again.
        let _ = table.page(0).await;
    }
    let chunks = stream::unfold(incoming, |mut incoming| async {
        incoming.recv().await.map(|batch| (batch, incoming))
    })
    .flat_map(stream::iter);
    let inputs = chunks
        // Budgets are taken one chunk after the other, in the order in which the pool gives them
        // back.
        .then(|(chunk, stopped)| {
            let table = Arc::clone(&table);
            let step = entries.get(chunk);
            async move {
                let reserved = match is_open && step.is_none() {
                    true => Err(BlobError::Missing("its step is not known".to_owned())),
                    false => table.reserve(chunk, step).await,
                };
                (chunk, stopped, reserved)
            }
        })
        .map(|(chunk, stopped, reserved)| {
            let table = Arc::clone(&table);
            let disk =
                reserved.as_ref().ok().map(|reserved| reserved.disk).filter(|disk| *disk > 0);
            if let Some(bytes) = disk {
                let mut sizes = sizes.locked();
                if !stopped.handle().is_aborted() {
                    sizes.insert(chunk, bytes);
                }
            }
            let fetch = async move { table.fetch(reserved?).await }
                .instrument(crate::spans::chunk(None, chunk));
            let with_view = async move {
                let view = views.map(|views| views.of(chunk));
                let restored = OptionFuture::from(checkpoints.map(|all| all.restore(chunk.0)));
                let (input, checkpoint) = tokio::join!(fetch, restored);
                (
                    chunk,
                    input,
                    view.or_else(|| pack.cloned()).unwrap_or_default(),
                    checkpoint.flatten(),
                )
            };
            Abortable::new(with_view, stopped)
        });
    // Steps have no order, and each has a thread that waits for it.
    let inputs = if is_open {
        inputs.buffer_unordered(BATCH).left_stream()
    } else {
        inputs.buffered(FETCHES).right_stream()
    };
    let inputs = inputs.ready_chunks(BATCH);
    let mut inputs = std::pin::pin!(inputs);
    while let Some(batch) = inputs.next().await {
        // With the place reserved, a chunk is either wanted or in the queue of the event loop.
        let place = OptionFuture::from(detour.get().map(mpsc::Sender::reserve)).await;
        let mut chunks = Vec::with_capacity(batch.len());
        for (chunk, input, view, checkpoint) in batch.into_iter().flatten() {
            // The chunk may have been dropped while its input waited for earlier ones.
            let is_wanted = wanted.lock().remove(&chunk).is_some();
            match input {
                _ if !is_wanted => {}
                Ok(Fetched { file, input, tree, step, watched }) => {
                    config.input_watch.watch((config.number, Some(chunk)), watched);
                    let ticket = ticket(config.number, chunk);
                    // The random numbers of a step must not depend on its place in the job.
                    let chunk =
                        if is_open { 0 } else { config.manifest.description.first_chunk + chunk.0 };
                    let step = step.or_else(|| {
                        config.manifest.description.program.step().cloned().map(Box::new)
                    });
                    let mut chunk = Chunk {
                        file,
                        tree,
                        step,
                        view,
                        checkpoint,
                        ..Chunk::new(ticket, chunk, input)
                    };
                    chunk.share.memory_bytes =
                        config.manifest.description.chunk_memory.as_ref().and_then(|memory| {
                            own_limit(memory, config.manifest.description.values, &chunk)
                        });
                    chunks.push(chunk);
                }
                Err(error) => {
                    let lost = LostInput { number: config.number, chunk, error };
                    if config.lost.send(lost).await.is_err() {
                        return;
                    }
                }
            }
        }
        let job = config.number;
        let role = config.manifest.description.purpose.role();
        match place {
            Some(Ok(place)) => place.send(TabEvent::Fetched(job, chunks)),
            _ => config.pool.submit(Request::Run { job: job.into(), role, chunks }),
        }
    }
}

/// Returns the memory limit for which `template` stands with the values of a chunk, in bytes. The author has checked them.
fn own_limit(template: &str, values: u8, chunk: &Chunk) -> Option<u64> {
    let input = match (&chunk.file, &chunk.input) {
        (Some(name), _) => name.as_bytes(),
        (None, Input::Bytes(bytes)) => bytes,
        (None, Input::File(_)) => return None,
    };
    let size: bytesize::ByteSize =
        replace_in_path(template, values, input, chunk.chunk).ok()?.parse().ok()?;
    Some(size.as_u64())
}
