//! Count of the commands of an absent author that have failed on this node, or that wait for the author's machine.

use essaim_base::blob::Blob;
use essaim_jobs::{ChunkIndex, FailureKind, JobId, Leaf};
use essaim_store::{Blobs, SealedOutput};

use super::context::Context;
use crate::wire::Tally;

/// Returns a function that counts the results of a job, if that is a native one. The function blocks.
pub(super) fn of(ctx: &Context, job: JobId) -> Option<impl FnOnce() -> Tally + use<>> {
    let state = ctx.jobs.get(&job).filter(|state| state.manifest.description.is_native())?;
    let results = state.member.kept_results().map(|(chunk, leaf)| (chunk, leaf.clone()));
    let results = Vec::from_iter(results);
    let blobs = ctx.node.blobs.clone();
    Some(move || count(results, &blobs))
}

fn count(results: Vec<(ChunkIndex, Leaf)>, blobs: &Blobs) -> Tally {
    let mut tally = Tally::default();
    for (chunk, leaf) in results {
        match leaf {
            Leaf::Failed(note) if note.kind == FailureKind::Dropped => tally.waiting.add(chunk),
            Leaf::Failed(_) => tally.failed.add(chunk),
            Leaf::Inline(bytes) if has_failed(Blob::Memory(bytes.clone())) => {
                tally.failed.add(chunk);
            }
            Leaf::Blob(name) if blobs.find(&name.id).is_some_and(has_failed) => {
                tally.failed.add(chunk);
            }
            Leaf::Inline(_) | Leaf::Blob(_) => {}
        }
    }
    tally
}

/// True if an output is that of a step whose command has ended with a status other than 0.
fn has_failed(bytes: Blob) -> bool {
    let output =
        SealedOutput { bytes, worker: essaim_jobs::NodeId([0; 32]), failed: false, cpu: None };
    output.has_failed_command()
}
