//! Saves the jobs of absent authors on the disk, and records which peers keep the jobs of this
//! node's user. The module [`restoring`](super::restoring) reads the former after a restart.

use std::collections::BTreeSet;
use std::sync::Arc;

use essaim_jobs::{ChunkIndex, Diagnostic, JobId, Leaf, NodeId};
use essaim_store::checkpoints::{ChunkCheckpoints, chunks_with_checkpoints};
use essaim_store::{KeptJob, write_keepers};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::context::{Context, TaskEvent};
use super::status::printable;
use crate::job::JobState;
use crate::lending::safekeeping::{Promise, Saved};
use crate::tuning::TUNING;
use crate::wire::FELLOWS;
use crate::write_to_disk;

/// Begins to save whatever is new in the jobs of absent authors.
pub(super) fn save_all(ctx: &mut Context) {
    ctx.jobs.ids().into_iter().for_each(|job| save(ctx, job));
}

fn save(ctx: &mut Context, job: JobId) {
    let Some(state) = ctx.jobs.get_mut(&job) else { return };
    let Some(save) = state.due_save(false) else { return };
    let number = state.number;
    let blobs = Arc::clone(&ctx.node.blobs);
    let engine = ctx.node.engine_tag.clone();
    let swarm = ctx.node.net.swarm().clone();
    ctx.tasks.spawn_event(async move {
        let saved = spawn_blocking(move || save.write(&blobs, &engine, &swarm)).await.ok()?;
        Some(TaskEvent::Saved { job, number, saved })
    });
}

/// Answers a request to keep blobs once the job is safe on the disk.
pub(super) fn answer_when_saved(ctx: &mut Context, job: JobId, promise: Promise) {
    match ctx.jobs.get_mut(&job).and_then(|state| state.safekeeping.as_mut()) {
        Some(keeping) => keeping.promise(promise),
        None => ctx.node.post(promise.to, &promise.answer(job, false)),
    }
    save(ctx, job);
}

/// Handles the end of a save of the job that has the given number in the worker pool.
pub(super) fn on_saved(ctx: &mut Context, job: JobId, number: u32, mut saved: Saved) {
    for promise in std::mem::take(&mut saved.promises) {
        ctx.node.post(promise.to, &promise.answer(job, saved.is_safe));
    }
    let Some(state) = ctx.jobs.get_mut(&job).filter(|state| state.number == number) else {
        return;
    };
    let Some(keeping) = &mut state.safekeeping else { return };
    for result in keeping.on_saved(&mut saved) {
        // The files of the job serve the output from now on.
        if let Leaf::Blob(name) = result.leaf
            && state.kept.get(&result.chunk) == Some(&name.id)
        {
            state.kept.remove(&result.chunk);
            ctx.node.blobs.forget(&name.id);
        }
    }
    keeping.problem = saved.error.map(|error| {
        let name = printable(&state.manifest.description.name);
        let message = format!("a restart would lose work for `{name}`: {error}");
        Diagnostic::new(message, "make room on its disk, or let it have more with --disk SIZE")
    });
    if keeping.has_promises() {
        save(ctx, job);
    }
}

/// Saves a job for the next run of this node, and waits for the disk.
pub(super) async fn save_finally(ctx: &Context, state: &mut JobState) {
    let Some(save) = state.due_save(true) else { return };
    let blobs = Arc::clone(&ctx.node.blobs);
    let engine = ctx.node.engine_tag.clone();
    let swarm = ctx.node.net.swarm().clone();
    let write = move || save.write(&blobs, &engine, &swarm).error.map_or(Ok(()), Err);
    write_to_disk("a job of an absent author was not saved", write).await;
}

/// Records the members of the jobs of this node's user, where they have changed. The author asks
/// them about the job after a crash.
pub(super) async fn record_all_keepers(ctx: &mut Context) {
    for job in ctx.jobs.own() {
        let Some(state) = ctx.jobs.get(&job) else { continue };
        let Some(author) = &state.author else { continue };
        if state.opened.elapsed() >= TUNING.record_members_after && author.handing.is_none() {
            let members = ctx.peers.connected_members(state);
            if !members.is_empty() && members != author.keepers {
                record_keepers(ctx, job, members, false).await;
            }
        }
    }
}

/// Records the members of a job of this node's user, with their addresses. If `is_synced`, waits
/// until the list is safe on the disk.
pub(super) async fn record_keepers(
    ctx: &mut Context,
    job: JobId,
    members: BTreeSet<NodeId>,
    is_synced: bool,
) {
    let peers = ctx.node.net.peers().await.into_iter();
    let keepers = peers.filter(|peer| members.contains(&peer.node)).take(FELLOWS);
    let keepers = keepers
        .map(|peer| (peer.node, peer.addresses.iter().map(|at| at.to_vec()).collect()))
        .collect();
    let home = ctx.node.home.clone();
    let write = move || write_keepers(&home, job, &keepers, is_synced);
    write_to_disk("the members of a job were not recorded", write).await;
    if let Some(author) = ctx.jobs.author_mut(&job) {
        author.keepers = members;
    }
}

/// Gives the checkpoints of running chunks to new keepers, and deletes those of the chunks whose outputs are final. At
/// the author, those of failed chunks and of steps stay for the command, which brings them to their places.
pub(super) fn tend_checkpoints(ctx: &Context) {
    for state in ctx.jobs.states() {
        let Some(checkpoints) = &state.checkpoints else { continue };
        state.member.at_worker().for_each(|chunk| ctx.tasks.spawn(checkpoints.renew(chunk.0)));
        if state.author.is_some() && state.is_open() {
            continue;
        }
        let job = state.location.job;
        let sealed = state.member.sealed().clone();
        let failed =
            state.author.as_ref().map(|author| author.outputs.given_up()).unwrap_or_default();
        let home = ctx.node.home.clone();
        spawn_blocking(move || {
            let chunks = chunks_with_checkpoints(&home, job).into_iter();
            let over = chunks
                .filter(|chunk| sealed.contains(ChunkIndex(*chunk)) && !failed.contains(*chunk));
            over.for_each(|chunk| ChunkCheckpoints::of(&home, job, chunk).remove());
        });
    }
}

/// Deletes the files of a job, and waits for the end.
pub(super) async fn delete(files: Arc<KeptJob>) {
    if files.forbid_writes()
        && let Err(error) = spawn_blocking(move || files.delete()).await
    {
        warn!(%error, "the files of a job were not deleted");
    }
}
