//! Work whose inputs arrive while it runs. The inputs of a job are fixed, so a feed is a series of
//! jobs. Each consists of the inputs that have arrived since the one before.

use std::sync::{Arc, Weak};

use essaim_node::Progress;
use essaim_store::Draft;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use tokio::sync::{mpsc, watch};

use super::options::Options;
use super::{Error, Event, Program, Shared, SwarmRef, inputs, job, read};

/// Maximum number of inputs that wait in memory for their job.
pub(super) const WAITING: usize = 4_096;
/// Maximum number of jobs of one feed that run at once.
const JOBS: usize = 8;

/// Entrance for the inputs of work that is running. Dropping it is the same as [`Feed::close`].
#[derive(Debug)]
pub struct Feed {
    pub(super) inputs: mpsc::Sender<Vec<u8>>,
    /// True if the program has a split function; see [`inputs::encoded`].
    pub(super) are_parts: bool,
    /// Number of the next input.
    pub(super) next: usize,
}

impl Feed {
    /// Adds an input, and returns its number, counted from 0. Waits while 4,096 inputs wait for
    /// their job.
    ///
    /// # Errors
    /// Returns [`Error::Input`] if the input cannot be encoded or is too large, and [`Error::Gone`]
    /// if the work has ended. The stream of events then tells why.
    pub async fn push(&mut self, input: impl Serialize) -> Result<usize, Error> {
        let content = inputs::encoded(self.next, &input, self.are_parts)?;
        self.inputs.send(content).await.map_err(|_| Error::Gone)?;
        self.next += 1;
        Ok(self.next - 1)
    }

    /// Declares that no input follows. The stream of events ends after the last result.
    pub fn close(self) {}
}

/// Settings of all jobs of a feed.
pub(super) struct Series {
    pub shared: Weak<Shared>,
    pub program: Program,
    pub options: Options,
    pub events: mpsc::Sender<Event>,
}

impl Series {
    /// Runs jobs until `inputs` is closed and all results have been sent. `first` contains the
    /// inputs that were known before.
    ///
    /// # Errors
    /// Returns the first error of a job. The other jobs then end when the stream is dropped.
    pub async fn run(self, first: Draft, inputs: mpsc::Receiver<Vec<u8>>) -> Result<(), Error> {
        let later = stream::unfold(inputs, |mut inputs| async {
            let mut arrived = Vec::new();
            let is_open = inputs.recv_many(&mut arrived, WAITING).await > 0;
            is_open.then_some((arrived, inputs))
        });
        let later = later.then(|arrived| async {
            let shared = self.node()?;
            let write = move || inputs::write(&shared.node, arrived.into_iter().map(Ok));
            tokio::task::spawn_blocking(write).await.map_err(|_| Error::Gone)?
        });
        let first = Some(first).filter(|draft| draft.chunks() > 0);
        let mut count = 0_u32;
        let start = |draft: Draft| {
            let next = count.checked_add(draft.chunks() as u32).ok_or(Error::Failed);
            let job = next.and_then(|next| self.job(draft, std::mem::replace(&mut count, next)));
            // A job whose future is dropped would not be cancelled.
            async { tokio::spawn(job?).await.unwrap_or(Err(Error::Gone)) }
        };
        stream::iter(first.map(Ok)).chain(later).try_for_each_concurrent(JOBS, start).await
    }

    fn node(&self) -> Result<Arc<Shared>, Error> {
        match self.shared.upgrade() {
            Some(shared) if !self.events.is_closed() => Ok(shared),
            _ => Err(Error::Gone),
        }
    }

    /// Returns the task that runs one job, and sends its events.
    fn job(
        &self,
        draft: Draft,
        first_chunk: u32,
    ) -> Result<impl Future<Output = Result<(), Error>> + use<>, Error> {
        let swarm = SwarmRef::new(self.node()?);
        let program = self.program.clone();
        let options = self.options.clone();
        let events = self.events.clone();
        Ok(async move {
            let compose = move || options.compose(program, draft, false);
            let composed = tokio::task::spawn_blocking(compose).await;
            let (program, mut work) = composed.map_err(|_| Error::Gone)??;
            work.description.first_chunk = first_chunk;
            let (progress, mut changes) = watch::channel(Progress::default());
            let report = async {
                while changes.changed().await.is_ok() {
                    // A later report replaces one that finds no room.
                    let _ = events.try_send(Event::Progress(Box::new(changes.borrow().clone())));
                }
            };
            let run = job::run(swarm, program, work, read::finished, events.clone(), progress);
            tokio::join!(run, report).0
        })
    }
}
