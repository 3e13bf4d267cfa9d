//! Outputs of chunks: this node runs chunks, keeps their outputs or copies of them, and collects
//! those of its user's jobs.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::{Input, Notice, Output, RunReport};
use essaim_jobs::{BlobId, ChunkIndex, FailureKind, FailureNote, JobId, Leaf, NodeId, Receipt};
use essaim_store::{Blobs, KeptResult, KeptRun, Outputs};
use essaim_worker::Request;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tracing::warn;

use super::accounts;
use super::committing::Commit;
use super::context::{Context, TaskEvent};
use super::fetching::{Arrival, Destination, fetch, is_promised};
use crate::authoring::handover;
use crate::failure::NodeFailure;
use crate::job::JobState;
use crate::running::prefetch::ticket;
use crate::running::reports::Finished;
use crate::running::source::BlobSource;
use crate::views::receipts;

/// Carries out an action that concerns the chunks or outputs of a job.
pub(super) fn carry_out(ctx: &mut Context, job: JobId, output: Output) {
    let Some(state) = ctx.jobs.get_mut(&job) else { return };
    match output {
        Output::Run(chunks) => {
            if !state.prefetch.push(chunks) {
                warn!("more chunks are queued than the window allows");
            }
        }
        Output::Stop(chunks) => {
            state.prefetch.drop_chunks(&chunks);
            state.postponed.drop_chunks(&chunks);
            state.long_runs.on_ended(chunks.iter().copied());
            let tickets = chunks.iter().map(|chunk| ticket(state.number, *chunk)).collect();
            ctx.node.pool.submit(Request::Stop { tickets });
        }
        Output::Keep { chunk, worker, leaf } => copy(ctx, job, chunk, worker, leaf),
        Output::Release(chunks) => {
            let released = state.kept.extract_if(|chunk, _| chunks.contains(*chunk));
            released.for_each(|(_, id)| ctx.node.blobs.forget(&id));
        }
        Output::Collect { chunk, worker, leaf, run } => {
            collect(ctx, job, chunk, worker, leaf, &run);
        }
        Output::Compare { chunk, digest } => compare(ctx, job, chunk, digest),
        Output::Notice(notice) => {
            match (&state.served, &notice) {
                // Most chunks have no receipt.
                (Some(_), Notice::Sealed { chunk, .. }) => {
                    _ = std::fs::remove_file(receipts::path(ctx.node.views.home(), job, *chunk));
                }
                (Some(served), Notice::Failed { chunk, .. } | Notice::GivenUp { chunk, .. }) => {
                    served.0.on_failure(*chunk);
                }
                _ => {}
            }
            on_notice(state, ctx.node.me, notice);
        }
        Output::Send { .. } | Output::Gossip(_) | Output::Invite | Output::Ended { .. } => {
            unreachable!("the event loop handles these")
        }
    }
}

/// Records a notice about a job, such as a failed chunk, and informs the job's user. `me` is this
/// node.
fn on_notice(state: &mut JobState, me: NodeId, notice: Notice) {
    let JobState { author: Some(author), member, .. } = state else { return };
    let now = Instant::now();
    match &notice {
        Notice::Sealed { chunk, worker } => {
            *author.by.entry(*worker).or_default() += 1;
            author.evidence.on_sealed(*worker, now);
            author.seal(*chunk, member);
            if !member.is_open() {
                author.count_work(*chunk, *worker, me);
            }
            // The progress shows sealed chunks.
            return;
        }
        Notice::Banned { peer } => author.observations.banned(*peer),
        Notice::Failed { chunk, worker, note, retried } => {
            if !retried {
                author.outputs.runs().set_fatal(chunk.0, *worker, note);
            }
            author.evidence.on_failed(chunk.0, *worker, note.clone(), now);
        }
        Notice::GivenUp { chunk, worker, note } => {
            author.given_up += 1;
            author.evidence.on_failed(chunk.0, *worker, note.clone(), now);
            author.seal(*chunk, member);
        }
        Notice::Disagreement { chunk, workers } => {
            // If the job goes on without the chunk, the chunk gets a failure as its output.
            if let Some(worker) = workers.last() {
                let note = FailureNote::new(FailureKind::Disagreement, "no two machines agree", "");
                author.outputs.runs().set_fatal(chunk.0, *worker, &note);
            }
            author.evidence.on_disagreement(chunk.0, workers.clone());
        }
        _ => {}
    }
    // The queue is bounded: a slow reader misses the newest notices.
    let _ = author.notices.try_send(notice);
}

/// Compares the stored output of a chunk with this node's own, whose hash is `digest`.
fn compare(ctx: &mut Context, job: JobId, chunk: ChunkIndex, digest: BlobId) {
    let Some(author) = ctx.jobs.author_mut(&job) else { return };
    let output = author.outputs.get(chunk.0);
    ctx.tasks.spawn_event(async move {
        let hash = move || output.ok_or(ErrorKind::NotFound)?.bytes.name();
        Some(match spawn_blocking(hash).await.ok()? {
            Ok(name) => TaskEvent::Compared { job, chunk, is_equal: name.id == digest },
            Err(error) => TaskEvent::Stored { job, stored: (Vec::new(), Err(error.into())) },
        })
    });
}

/// Copies a chunk's output to this node from the member that ran it.
fn copy(ctx: &mut Context, job: JobId, chunk: ChunkIndex, worker: NodeId, leaf: Leaf) {
    let Some(state) = ctx.jobs.get_mut(&job) else { return };
    // A node that is full takes no copies. The result stays at its worker, and is offered
    // again.
    if state.is_full {
        return;
    }
    let Leaf::Blob(name) = leaf else { return on_copied(ctx, job, chunk, leaf) };
    if !is_promised(&state.spec.limits, name) {
        return;
    }
    let Some(queued) = ctx.tasks.queue_copy() else { return };
    let payer = state.payer();
    let permits = Arc::clone(&ctx.tasks.copying);
    let net = ctx.node.net.sharing(Arc::clone(&permits));
    let source = BlobSource::only(&ctx.node.blobs, &net, worker, payer);
    ctx.tasks.spawn_event(async move {
        let _queued = queued;
        let _permit = permits.acquire_owned().await;
        // An output that cannot be fetched or stored stays at its worker.
        let (kept, _) = handover::keep(source, vec![name], None).await;
        let leaf = Leaf::Blob(name);
        (!kept.is_empty()).then_some(TaskEvent::Copied { job, chunk, leaf })
    });
}

/// Stores the accepted output of a chunk for this node's user, or its failure.
fn collect(
    ctx: &mut Context,
    job: JobId,
    chunk: ChunkIndex,
    worker: NodeId,
    leaf: Leaf,
    run: &RunReport,
) {
    let Some(author) = ctx.jobs.author(&job) else { return };
    if author.handing.is_some() {
        // The outputs that are being handed over must not change. The members keep this one,
        // too.
        return;
    }
    let outputs = Arc::clone(&author.outputs);
    let limited = run.engine.strip_suffix(Receipt::MET_LIMIT);
    if limited.is_some() {
        outputs.runs().add_limited(chunk.0);
    }
    let engine = limited.unwrap_or(&run.engine);
    let cacheable = author.reusable.as_ref().is_some_and(|kind| kind.includes(engine));
    let destination = Destination::Store { outputs, cacheable };
    // The command makes the changes of a detached job, in the order of its chunks.
    let has_pack = author.manifest.body.description.program.has_pack();
    let audience = if has_pack { None } else { ctx.node.views.audience(job, chunk) };
    let commit = audience.map(|audience| {
        Commit::of_chunk(
            &audience,
            chunk,
            (worker != ctx.node.me).then_some(worker),
            receipts::path(ctx.node.views.home(), job, chunk),
        )
    });
    fetch(
        ctx,
        leaf,
        None,
        Arrival { job, chunk, worker, cpu_micros: run.cpu_micros, destination, commit },
    );
}

/// Starts the thread that writes a job's outputs to disk. The thread runs until the job ends.
pub(super) fn store(ctx: &Context, job: JobId, outputs: &Arc<Outputs>) -> std::io::Result<()> {
    let outputs = Arc::clone(outputs);
    let sender = ctx.tasks.sender.clone();
    let guard = ctx.node.alarm.watch(NodeFailure::Outputs);
    let thread = std::thread::Builder::new().name("outputs".into());
    thread.spawn(move || {
        let _guard = guard;
        outputs.keep(|stored| {
            // The event loop may have ended.
            drop(sender.blocking_send(TaskEvent::Stored { job, stored }));
        });
    })?;
    Ok(())
}

/// Keeps the results of chunks that this node has run, and passes them to the job's state machine.
pub(super) fn on_finished(ctx: &mut Context, number: u32, finished: Finished) {
    let Finished { results, cpu_micros, wall_micros } = finished;
    let Some(state) = ctx.jobs.numbered_mut(number) else {
        // The job has ended meanwhile, and nobody fetches these outputs.
        let stored = results.iter().filter_map(|(_, leaf)| stored_blob(leaf));
        return stored.for_each(|id| ctx.node.blobs.forget(&id));
    };
    let job = state.location.job;
    let count = results.len().max(1) as u64;
    let run = KeptRun { cpu_micros: cpu_micros / count, wall_micros: wall_micros / count };
    for (chunk, leaf) in &results {
        keep(state, &ctx.node.blobs, *chunk, leaf, Some(run));
    }
    let chunks: Vec<_> = results.iter().map(|(chunk, _)| *chunk).collect();
    state.postponed.drop_chunks(&chunks);
    state.prefetch.drop_chunks(&chunks);
    state.long_runs.on_ended(chunks);
    if let Some(author) = &mut state.author {
        author.work.measure(results.len() as u32, Duration::from_micros(cpu_micros));
    }
    let is_first = !std::mem::replace(&mut state.has_run, true);
    if let Some(author) = state.author_node
        && is_first
    {
        accounts::introduce(ctx, author);
    }
    ctx.input(job, Input::Finished { results, cpu_micros, wall_micros });
}

/// Keeps an output that this node has copied from another member.
pub(super) fn on_copied(ctx: &mut Context, job: JobId, chunk: ChunkIndex, leaf: Leaf) {
    let Some(state) = ctx.jobs.get_mut(&job) else {
        return stored_blob(&leaf).iter().for_each(|id| ctx.node.blobs.forget(id));
    };
    keep(state, &ctx.node.blobs, chunk, &leaf, None);
    ctx.input(job, Input::Kept { chunk, leaf });
}

/// Keeps a result until the author has collected it, also for the case that the author leaves without
/// it. A chunk may be run or copied several times: its stored output replaces an earlier one.
fn keep(state: &mut JobState, blobs: &Blobs, chunk: ChunkIndex, leaf: &Leaf, run: Option<KeptRun>) {
    if let Some(keeping) = &mut state.safekeeping {
        keeping.add(KeptResult { chunk, leaf: leaf.clone(), run });
    }
    if let Some(before) = stored_blob(leaf).and_then(|id| state.kept.insert(chunk, id)) {
        blobs.forget(&before);
    }
}

/// Returns the identifier of the blob in which an output is stored. Returns `None` if the result
/// carries the output itself or a failure.
fn stored_blob(leaf: &Leaf) -> Option<BlobId> {
    match leaf {
        Leaf::Blob(name) => Some(name.id),
        Leaf::Inline(_) | Leaf::Failed(_) => None,
    }
}
