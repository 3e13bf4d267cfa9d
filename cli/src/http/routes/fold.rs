//! Folds the outputs of a job for a request. The result is complete on the disk before the response
//! begins. So a fold that fails late is still an error with a reason, and a client that reads
//! slowly delays no other fold.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use axum::http::StatusCode;
use essaim_base::blob::Blob;
use essaim_node::{Ordered, Segment, record_fold};
use essaim_run::{fold_failure, not_folded, stored};
use essaim_store::free_bytes;
use essaim_worker::{Failure, StopFlag};

use crate::fail::Fail;
use crate::http::api::Api;
use crate::http::monitor::gone;
use crate::http::problem::Problem;

/// Returns the result of the program's function `reduce`, for a job that does not run any more. The
/// fold stops if the future is dropped.
///
/// # Errors
/// Returns an error if a chunk has no final result, if the fold fails, or if its result takes more
/// than half of the free disk space.
pub async fn fold(api: Arc<Api>, segment: Segment) -> Result<Blob, Problem> {
    let job = segment.manifest.id();
    if segment.outputs.sealed().len() < segment.manifest.chunks.into() {
        let message =
            format!("job {} has stopped, and a fold needs the results of all chunks", job.short());
        let hint = "with from=0&partial=true, the outputs are not folded";
        return Err(Problem::conflict(message, hint));
    }
    if let Some(folded) = api.take_folded(job) {
        return Ok(folded);
    }
    let is_stored = api.monitor.find(&job.to_string()).await?.stored;
    let permit = Arc::clone(&api.folds).acquire_owned().await;
    let stopper = Stopper::default();
    let stop = stopper.0.clone();
    let shared = Arc::clone(&api);
    let run = move || {
        let _permit = permit;
        let failed = |fail: Fail| {
            Problem::of(StatusCode::CONFLICT, &fail.in_context("folding the outputs failed"))
        };
        let of_disk = |error| Problem::of_disk(&error);
        let fold = stored::fold(&api.monitor.saved(job)?.files(), &segment.inputs);
        // The result cache keeps no data files.
        let fold = fold.map_err(|fail| if is_stored { failed(fail) } else { gone(job) })?;
        let file = Arc::new(api.files.scratch().map_err(of_disk)?);
        let left = free_bytes(api.monitor.node.home().dir()).map_err(of_disk)? / 2;
        let to = Limited { file: Arc::clone(&file), left };
        let home = api.monitor.node.home();
        match fold.run(Ordered::new(std::iter::once(segment)), to, &stop) {
            Ok(()) => {
                record_fold(home, job, None);
                Ok(Blob::File { offset: 0, len: file.metadata().map_err(of_disk)?.len(), file })
            }
            Err(Failure::Sink { .. }) => Err(of_disk(io::ErrorKind::StorageFull.into())),
            Err(failure) => {
                let note = fold_failure(&failure);
                if !stop.is_stopped() {
                    record_fold(home, job, Some(&note));
                }
                Err(Problem::of(StatusCode::CONFLICT, &not_folded(&note)))
            }
        }
    };
    let folded = tokio::task::spawn_blocking(run).await?;
    // The state of the job depends on the fold.
    shared.monitor.refresh().await;
    folded
}

/// Folds the outputs of a job that has just ended, so that the job fails if they cannot be folded. The result is kept
/// for the request that usually follows.
pub async fn try_fold(api: Arc<Api>, segment: Segment) {
    let outputs = &segment.outputs;
    if segment.manifest.description.options.reduces && outputs.failed().is_empty() {
        let job = segment.manifest.id();
        // The fold records its failure.
        if let Ok(folded) = fold(Arc::clone(&api), segment).await {
            api.keep_folded(job, folded);
        }
    }
}

/// Stops a fold when its client has gone.
#[derive(Default)]
struct Stopper(StopFlag);

impl Drop for Stopper {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Writer that appends at most `left` bytes to a file.
struct Limited {
    file: Arc<File>,
    left: u64,
}

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.left = self.left.checked_sub(bytes.len() as u64).ok_or(io::ErrorKind::StorageFull)?;
        self.file.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
