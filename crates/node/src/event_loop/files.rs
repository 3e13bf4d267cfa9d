//! Limits that this machine puts on the chunks of a job, and news about the job's files.

use std::sync::Arc;

use coordinator_free::io::Input;
use essaim_jobs::{BlobRef, ChunkIndex, FailureKind, FailureNote, Leaf, Resource, bounds};
use essaim_worker::{Author, ProgramSpec, Workers};
use futures::{StreamExt, stream};

use super::context::Context;
use crate::job::JobState;
use crate::running::input_watch::HINT;
use crate::running::table::FETCHES;
use crate::write_to_disk;

/// Lowers the limits of a job to what this machine can give, and to what its owner allows.
pub(super) fn fit_to_machine(ctx: &Context, spec: &mut ProgramSpec) {
    let is_native = spec.program.is_native();
    let is_private = ctx.node.net.swarm().is_private();
    if is_native && spec.author != Author::Own {
        let most = ctx.node.admission.max_chunk_time.map(|most| most.as_millis() as u64);
        spec.limits.millis = spec.limits.millis.into_iter().chain(most).min();
    }
    spec.has_disk = is_private && !is_native && spec.limits.output_bytes > bounds::BLOB_BYTES;
    // Only the supervisor of sandbox processes can book more memory for a running chunk.
    if !is_private || !matches!(*ctx.node.pool, Workers::Processes(_)) {
        spec.limits = spec.limits.without_growth();
    }
}

/// Blames this machine for the native chunks that have met its owner's limit on time. They may then run on another one.
pub(super) fn blame_owner(ctx: &Context, number: u32, results: &mut [(ChunkIndex, Leaf)]) {
    let Some(JobState { spec, manifest, .. }) = ctx.jobs.numbered(number) else { return };
    let wanted = manifest.description.options.limits.millis;
    let Some(millis) = spec.limits.millis.filter(|millis| wanted != Some(*millis)) else { return };
    for (_, leaf) in results {
        if matches!(leaf, Leaf::Failed(note) if note.limit.is_some_and(|limit| limit.resource == Resource::Time))
        {
            let seconds = millis as f64 / 1e3;
            let message = format!("its machine runs each chunk for at most {seconds} s");
            let hint = "use other machines, or ask the owner to raise --max-chunk-time";
            *leaf = Leaf::Failed(FailureNote::new(FailureKind::Worker, message, hint));
        }
    }
}

/// Tells the author of the job with the number `number` that this node's cache has gained blobs.
pub(super) fn on_gained(ctx: &mut Context, number: u32, blobs: Vec<BlobRef>) {
    let Some(author) = ctx.jobs.numbered_mut(number).and_then(|state| state.author_node) else {
        return;
    };
    let net = ctx.node.net.clone();
    ctx.tasks.spawn(async move {
        let announce = async |name: BlobRef| drop(net.holders(author, name.id, true).await);
        stream::iter(blobs).for_each_concurrent(FETCHES, announce).await;
    });
}

/// Ends the jobs of this node's user of which an input has changed while it was being sent.
pub(super) fn fail_changed(ctx: &mut Context) {
    let changed = |state: &mut JobState| {
        let (chunk, message) = state.author.as_ref()?.inputs.changed_file()?;
        let note = FailureNote::new(FailureKind::InputMissing, message, HINT);
        Some((state.location.job, Input::Unobtainable(ChunkIndex(chunk), note)))
    };
    for (job, failure) in ctx.jobs.states_mut().filter_map(changed).collect::<Vec<_>>() {
        ctx.input(job, failure);
    }
}

/// Stores which nodes hold which blobs, for the next node in this home.
pub(super) async fn save_holders(ctx: &Context) {
    if let Some(encoded) = ctx.node.net.holdings().changed() {
        let blobs = Arc::clone(&ctx.node.blobs);
        let write = move || blobs.hashes().save_holders(&encoded);
        write_to_disk("the holders of files were not recorded", write).await;
    }
}
