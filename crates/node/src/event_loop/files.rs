//! Facts about the files of a job that its manifest lacks: the limits that its outputs, its memory and its time really have, the
//! size of its inputs, and the nodes that hold them.
//!
//! A job without a limit of its user has the default one in its manifest, so that the releases can work
//! on it. In a private swarm, its author tells each member that this limit does not count.

use std::sync::Arc;

use coordinator_free::io::Input;
use essaim_base::blob::HEAVY_BYTES;
use essaim_jobs::{
    BlobRef, ChunkIndex, FailureKind, FailureNote, JobId, Leaf, NodeId, Resource, bounds,
};
use essaim_worker::{Author, ProgramSpec, Request, Workers};
use futures::{StreamExt, stream};
use tokio::time::Instant;

use super::context::Context;
use crate::job::{DefaultLimits, JobState};
use crate::running::input_watch::HINT;
use crate::running::table::FETCHES;
use crate::tuning::TUNING;
use crate::wire::Direct;
use crate::write_to_disk;

/// Maximum number of the members of a job that are remembered as told.
const INFORMED: usize = 4_096;
/// Time limit that stands for none, in milliseconds. It is more than a million years of one core.
const ENDLESS: u64 = 1 << 55;

/// Gives the chunks of a job the room that this node's swarm allows, if its limits are only defaults. The owner's limit on time holds in any case.
pub(super) fn widen(ctx: &Context, spec: &mut ProgramSpec, defaults: DefaultLimits) {
    let DefaultLimits { is_unbounded, grows, is_endless } = defaults;
    if spec.native.is_some() {
        let wanted = if is_endless { ENDLESS } else { spec.limits.millis };
        spec.limits.millis = wanted.min(owners_millis(ctx, spec).unwrap_or(u64::MAX));
    }
    if ctx.node.net.swarm().is_private() {
        let most = &mut spec.limits.output_bytes;
        *most = if is_unbounded { bounds::FILE_BYTES } else { *most };
        spec.has_disk = *most > bounds::BLOB_BYTES && spec.native.is_none();
        // Only the supervisor of sandbox processes can book more memory for a running chunk.
        if grows && spec.first_memory.is_none() && matches!(*ctx.node.pool, Workers::Processes(_)) {
            let most = if spec.native.is_some() {
                bounds::NATIVE_MEMORY_BYTES
            } else {
                bounds::CHUNK_MEMORY_BYTES
            };
            spec.first_memory = Some(std::mem::replace(&mut spec.limits.memory_bytes, most));
        }
    }
}

/// Returns the time that the owner of this machine allows a chunk of a job, in milliseconds.
fn owners_millis(ctx: &Context, spec: &ProgramSpec) -> Option<u64> {
    let most = ctx.node.admission.max_chunk_time?;
    (spec.author != Author::Own).then_some(most.as_millis() as u64)
}

/// Blames this machine for the native chunks that have met its owner's limit on time. They may then run on another one.
pub(super) fn blame_owner(ctx: &Context, number: u32, results: &mut [(ChunkIndex, Leaf)]) {
    let Some(JobState { spec, manifest, .. }) = ctx.jobs.numbered(number) else { return };
    if spec.limits.millis >= manifest.options.limits.millis {
        return;
    }
    for (_, leaf) in results {
        if matches!(leaf, Leaf::Failed(note) if note.limit.is_some_and(|limit| limit.resource == Resource::Time))
        {
            let seconds = spec.limits.millis as f64 / 1e3;
            let message = format!("its machine runs each chunk for at most {seconds} s");
            let hint = "use other machines, or ask the owner to raise --max-chunk-time";
            *leaf = Leaf::Failed(FailureNote::new(FailureKind::Worker, message, hint));
        }
    }
}

/// Tells a member about the files of a job of this node's user, unless it was told recently. The
/// message precedes the answer to the member's own.
pub(super) fn inform(ctx: &mut Context, job: JobId, member: NodeId) {
    let Some(state) = ctx.jobs.get_mut(&job) else { return };
    let Some(author) = &mut state.author else { return };
    let input_bytes = author.input_bytes;
    let DefaultLimits { is_unbounded, grows, is_endless } = author.defaults;
    let told = &mut author.informed;
    let is_wider = (is_unbounded || grows || is_endless) && ctx.node.net.swarm().is_private();
    let is_told = told.get(&member).is_some_and(|at| at.elapsed() < TUNING.repeat_notice_after);
    if !is_told && (is_wider || input_bytes >= HEAVY_BYTES) {
        if told.len() >= INFORMED {
            told.clear();
        }
        told.insert(member, Instant::now());
        ctx.node.post(member, &Direct::Files { job, is_unbounded, input_bytes, grows });
        if is_endless {
            ctx.node.post(member, &Direct::Endless { job });
        }
    }
}

/// Notes that a peer has connected, and may have lost all that it was told.
pub(super) fn on_connected(ctx: &mut Context, peer: NodeId) {
    for author in ctx.jobs.states_mut().filter_map(|state| state.author.as_mut()) {
        author.informed.remove(&peer);
    }
}

/// Takes the facts about the files of a job, if they are from its author's node.
pub(super) fn on_facts(
    ctx: &mut Context,
    from: NodeId,
    job: JobId,
    defaults: DefaultLimits,
    input_bytes: Option<u64>,
) {
    let Some(state) = ctx.jobs.get(&job).filter(|state| state.author_node == Some(from)) else {
        return;
    };
    let mut spec = state.spec.clone();
    widen(ctx, &mut spec, defaults);
    let Some(state) = ctx.jobs.get_mut(&job) else { return };
    if let Some(bytes) = input_bytes {
        state.member.set_input_bytes(bytes);
    }
    if std::mem::replace(&mut state.spec, spec.clone()).limits != spec.limits {
        ctx.node.pool.submit(Request::Job {
            job: state.number.into(),
            program: state.program,
            spec,
        });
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
