//! Fetches an accepted output from its worker: into the stored outputs of its job, or into the folder of its step.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::io::Input;
use essaim_base::blob::{Blob, HEAVY_BYTES};
use essaim_jobs::{BlobRef, ChunkIndex, JobId, Leaf, Limits, NodeId, bounds, encode};
use essaim_net::SLOWEST;
use essaim_store::{Output as Collected, Outputs, Written};
use futures::future::Abortable;
use tempfile::{NamedTempFile, TempPath};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::committing::Commit;
use super::context::{Context, TaskEvent};
use crate::authoring::step::{OutputFile, save_output};
use crate::job::JobState;
use crate::running::source::{BlobError, BlobSource, Form, LARGE_BYTES};
use crate::tuning::TUNING;
use crate::views::Settled;

/// Place to which an accepted output is fetched.
pub(super) enum Destination {
    /// The stored outputs of its job. Later jobs may reuse a `cacheable` one.
    Store { outputs: Arc<Outputs>, cacheable: bool },
    /// A new file in the folder of its step.
    Folder(PathBuf),
}

/// Brings an output from its worker to a destination. The job hears of it if the worker sends none that can be used.
/// Its bytes may have been `brought` ahead.
pub(super) fn fetch(ctx: &mut Context, leaf: Leaf, brought: Option<Bytes>, arrival: Arrival) {
    let Arrival { job, chunk, worker, cpu_micros, .. } = arrival;
    let Some(JobState { author: Some(author), spec, .. }) = ctx.jobs.get_mut(&job) else { return };
    let leaf = match (leaf, brought) {
        (Leaf::Blob(name), Some(bytes))
            if is_promised(&spec.limits, name) && BlobRef::of(&bytes) == name =>
        {
            Leaf::Inline(bytes)
        }
        (leaf, _) => leaf,
    };
    let _chunk = crate::spans::chunk(None, chunk).entered();
    match leaf {
        Leaf::Inline(bytes) if Written::of(&Blob::Memory(bytes.clone())).is_err() => {
            ctx.input(job, Input::Collected { chunk, worker, safe: false });
        }
        Leaf::Inline(bytes) => arrival.put_short(ctx, bytes, false),
        Leaf::Failed(note) => arrival.put_short(ctx, encode(&note).into(), true),
        Leaf::Blob(name) if !is_promised(&spec.limits, name) => {
            ctx.input(job, Input::Collected { chunk, worker, safe: false });
        }
        Leaf::Blob(name) => {
            let (own, all) = author.collecting.of(worker, ctx.node.me);
            let is_far = worker != ctx.node.me && !ctx.node.net.is_local(&worker);
            let is_stored = matches!(arrival.destination, Destination::Store { .. });
            let in_pieces = is_stored && is_far && name.len >= HEAVY_BYTES;
            let stopped = author.collecting.begin(chunk, in_pieces.then_some(name));
            let given_up =
                author.collecting.given_up(worker, Duration::from_micros(cpu_micros.into()));
            let net = ctx.node.net.sharing(Arc::clone(&all));
            let source = BlobSource::only(&ctx.node.blobs, &net, worker, None);
            let fetch = async move {
                // The worker's own place comes first: while its outputs wait for one, they use no
                // place of the others.
                let own = own.acquire_owned().await;
                let permit = all.acquire_owned().await.ok();
                let slowest = TUNING.collected_within + Duration::from_secs(name.len / SLOWEST);
                let missing = |reason: &str| Err(BlobError::Missing(reason.to_owned()));
                let found = tokio::select! {
                    biased;
                    found = arrival.download(&source, name, in_pieces) => found,
                    () = given_up => missing("its machine is gone"),
                    () = sleep(slowest) => missing("it sends its output too slowly"),
                };
                let _own = arrival.commit.is_none().then_some(own);
                match found {
                    Ok((bytes, file)) => arrival.put(bytes, Some(name), file, permit).await,
                    Err(error) => Some(arrival.refuse(error)),
                }
            };
            ctx.tasks.spawn_event(async { Abortable::new(fetch, stopped).await.ok()? });
        }
    }
}

/// Output that is expected.
pub(super) struct Arrival {
    pub(super) job: JobId,
    pub(super) chunk: ChunkIndex,
    pub(super) worker: NodeId,
    pub(super) cpu_micros: u32,
    pub(super) destination: Destination,
    /// Commit of its changes, if the chunk has a view of this machine.
    pub(super) commit: Option<Commit>,
}

impl Arrival {
    /// Returns the output, and its file if it has arrived in a step's folder.
    async fn download(
        &self,
        source: &BlobSource,
        name: BlobRef,
        in_pieces: bool,
    ) -> Result<(Blob, Option<TempPath>), BlobError> {
        let (bytes, file) = match &self.destination {
            Destination::Store { outputs, .. } if in_pieces => {
                (source.download_output(outputs, name).await?, None)
            }
            Destination::Folder(folder)
                if name.len > LARGE_BYTES && source.blobs.find(&name.id).is_none() =>
            {
                let (file, path) =
                    NamedTempFile::new_in(folder).map_err(BlobError::Disk)?.into_parts();
                let file = Arc::new(file);
                let fetched = source.net.fetch_to(self.worker, name, Arc::clone(&file)).await;
                let fetched = fetched.map_err(BlobError::Disk)?;
                fetched.map_err(|error| BlobError::Missing(error.to_string()))?;
                (Blob::File { file, offset: 0, len: name.len }, Some(path))
            }
            _ => (source.get(name, Form::BySize).await?.0, None),
        };
        Ok((checked(bytes).await?, file))
    }

    /// Stores bytes that have come with a receipt. They describe a failure if the chunk has `failed`.
    fn put_short(self, ctx: &Context, bytes: Bytes, failed: bool) {
        if self.commit.is_some() && !failed
            || !self.store(Blob::Memory(bytes.clone()), failed, None)
        {
            ctx.tasks.spawn_event(self.put(Blob::Memory(bytes), None, None, None));
        }
    }

    /// Gives the output to the thread that stores those of its job. Returns false for that of a step.
    fn store(&self, bytes: Blob, failed: bool, permit: Option<OwnedSemaphorePermit>) -> bool {
        let Destination::Store { ref outputs, cacheable } = self.destination else {
            return false;
        };
        let Arrival { chunk: ChunkIndex(chunk), worker, cpu_micros, .. } = *self;
        outputs.put(Collected { chunk, worker, bytes, failed, cpu_micros, cacheable, permit });
        true
    }

    /// Stores an output, which may be in its `file` already.
    async fn put(
        mut self,
        mut bytes: Blob,
        name: Option<BlobRef>,
        file: Option<TempPath>,
        mut permit: Option<OwnedSemaphorePermit>,
    ) -> Option<TaskEvent> {
        if let Some(commit) = self.commit.take() {
            permit.take_if(|_| commit.may_wait());
            let Arrival { job, chunk, worker, .. } = self;
            match commit.settle(bytes).await {
                Ok(Settled::Done(counted)) => bytes = counted,
                Ok(Settled::Rejected(note)) => {
                    return Some(TaskEvent::Rejected { job, chunk, worker, note });
                }
                Ok(Settled::Unwanted) => return None,
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    return Some(self.refuse(nonsense()));
                }
                Err(error) => return Some(self.refuse(BlobError::Disk(error))),
            }
        }
        let Arrival { job, chunk, worker, destination: Destination::Folder(folder), .. } = self
        else {
            self.store(bytes, false, permit);
            return None;
        };
        let saved = match file {
            Some(file) => file.keep().map_err(|error| error.error),
            None => spawn_blocking(move || save_output(&bytes, &folder)).await.ok()?,
        };
        let saved = saved.map(|path| OutputFile { path: path.into(), name });
        Some(TaskEvent::StepOutput { job, chunk, worker, saved })
    }

    /// Returns the event for an output that has not arrived.
    fn refuse(self, error: BlobError) -> TaskEvent {
        let Arrival { job, chunk, worker, destination, .. } = self;
        match (error, destination) {
            (BlobError::Missing(reason) | BlobError::InputFile(reason), _) => {
                TaskEvent::Uncollected { job, chunk, worker, reason }
            }
            (BlobError::Disk(error), Destination::Store { outputs, .. }) => {
                TaskEvent::Stored { job, stored: (Vec::new(), Err(outputs.refused(error))) }
            }
            (BlobError::Disk(error), Destination::Folder(_)) => {
                TaskEvent::StepOutput { job, chunk, worker, saved: Err(error) }
            }
        }
    }
}

/// True if a job's limits allow an output of this length. A longer one is not fetched.
pub(super) fn is_promised(limits: &Limits, output: BlobRef) -> bool {
    output.len <= limits.output_bytes.min(bounds::FILE_BYTES)
}

/// Returns an output that a worker has sent, unless no program can have such an output. The author
/// could not save the files in it.
async fn checked(output: Blob) -> Result<Blob, BlobError> {
    let check = move || Written::of(&output).map(|_| output);
    match spawn_blocking(check).await {
        Ok(Ok(output)) => Ok(output),
        _ => Err(nonsense()),
    }
}

fn nonsense() -> BlobError {
    BlobError::Missing("it sends nonsense instead of files".to_owned())
}

#[cfg(test)]
mod tests {
    use essaim_jobs::output::to_tail;

    use super::*;

    #[tokio::test]
    async fn an_output_that_no_program_can_have_is_not_collected() {
        let output = |bytes: Vec<u8>| Blob::Memory(bytes.into());
        assert!(checked(output(b"a text".to_vec())).await.is_ok());
        // The last four bytes of the text are no list of files.
        let nonsense = [&b"a text"[..], &to_tail(2)].concat();
        assert!(checked(output(nonsense)).await.is_err());
    }

    #[test]
    fn an_output_longer_than_the_job_allows_is_not_fetched() {
        let limits = Limits { output_bytes: 5_000, ..Limits::default() };
        let output = |len| BlobRef { len, ..BlobRef::of(b"an output") };
        assert!(is_promised(&limits, output(5_000)));
        for len in [5_001, bounds::FILE_BYTES, 1 << 50] {
            assert!(!is_promised(&limits, output(len)), "{len}");
        }
        let unlimited = Limits { output_bytes: u64::MAX, ..limits };
        assert!(!is_promised(&unlimited, output(bounds::FILE_BYTES + 1)));
    }
}
