//! Messages of an open job: the entries of its steps travel ahead of each order, and what the steps print comes back.

use std::time::Duration;

use coordinator_free::Message;
use essaim_jobs::logs::Pieces;
use essaim_jobs::output::archive_range;
use essaim_jobs::step::{Preview, StepEntry};
use essaim_jobs::{ChunkIndex, JobId, Leaf, NodeId};

use super::context::Context;
use super::steps::StepId;
use crate::job::JobState;
use crate::wire::{BROUGHT_BYTES, Direct};

/// Length of the beginning of each stream that is passed on while a step runs, in bytes. It travels again with the output.
const LIVE_BYTES: u64 = 4 << 20;
/// Time of three heartbeats. Those of all jobs between two nodes share one stream.
const FORGOTTEN: Duration = Duration::from_secs(6);

/// Returns the open jobs that their authors' nodes have forgotten: such a node is heard in another job. It was killed and
/// started again, and its old steps would hold up the new ones.
pub(super) fn forgotten(ctx: &Context) -> Vec<JobId> {
    let silence = |state: &JobState| {
        let author = state.author_node?;
        if !state.is_open() || state.author.is_some() {
            return None;
        }
        Some((
            state.location.job,
            author,
            state.member.view().members.iter().find(|member| member.node == author)?.silent,
        ))
    };
    let all: Vec<_> = ctx.jobs.states().filter_map(silence).collect();
    let is_heard =
        |author| all.iter().any(|(_, other, silent)| *other == author && *silent < FORGOTTEN / 2);
    all.iter()
        .filter(|(_, author, silent)| *silent > FORGOTTEN && is_heard(*author))
        .map(|(job, ..)| *job)
        .collect()
}

/// Sends the entries of the steps that a message orders a member to run. The message is to follow.
pub(super) fn send_entries(ctx: &Context, job: JobId, to: NodeId, message: &Message) {
    let is_own = |state: &&JobState| state.is_open() && state.author.is_some();
    let Some((state, chunks)) = ctx.jobs.get(&job).filter(is_own).zip(message.ordered()) else {
        return;
    };
    for chunk in chunks.iter() {
        if let Some(entry) = state.prefetch.entries.get(chunk) {
            ctx.node.post(to, &Direct::Step { job, chunk, entry: Box::new(entry) });
        }
    }
}

/// Takes the entry of a step, if it is from the author's node. Its message had `len` bytes.
pub(super) fn on_entry(
    ctx: &Context,
    from: NodeId,
    StepId { job, chunk }: StepId,
    entry: StepEntry,
    len: usize,
) {
    let is_its = |state: &&JobState| state.is_open() && state.author_node == Some(from);
    if let Some(state) = ctx.jobs.get(&job).filter(is_its) {
        state.prefetch.entries.add(chunk, entry, len, state.member.sealed());
    }
}

/// True if a message orders steps whose entries were lost. It is then treated as lost, too, and its sender repeats both.
pub(super) fn lacks_entries(state: &JobState, message: &Message) -> bool {
    let Some(chunks) = message.ordered() else { return false };
    state.is_open()
        && state.author.is_none()
        && state.prefetch.entries.awaits(&chunks.difference(state.member.sealed()))
}

/// Tells the author's node that a chunk is running, if it is a step. Returns the pieces if that node is this one.
pub(super) fn tell(
    ctx: &Context,
    job: JobId,
    chunk: ChunkIndex,
    mut pieces: Pieces,
) -> Option<Pieces> {
    let state = ctx.jobs.get(&job).filter(|state| state.is_open())?;
    let author = state.author_node?;
    let has_printed = !pieces.0.is_empty();
    if author == ctx.node.me {
        return Some(pieces);
    }
    // The streams of a checked step are shown only after its check.
    pieces.0.retain(|piece| piece.at < LIVE_BYTES && state.has_trusted_steps);
    if !has_printed || !pieces.0.is_empty() {
        ctx.node.post(author, &Direct::Stepping { job, chunk, pieces });
    }
    None
}

/// Sends the author's node a trusted step's output if that is short, or else its preview, if it has one. It has just been written, so the disk is not read.
pub(super) fn send_ahead(ctx: &Context, job: JobId, chunk: ChunkIndex, leaf: &Leaf) {
    let is_trusted_here = |state: &&JobState| state.has_trusted_steps && state.author.is_none();
    let author = ctx.jobs.get(&job).filter(is_trusted_here).and_then(|state| state.author_node);
    let Some(author) = author else { return };
    let Leaf::Blob(output) = *leaf else { return };
    let preview = || {
        let bytes = ctx.node.blobs.find(&output.id)?;
        let archive = archive_range(output.len, |at, len| bytes.read(at, len as usize)).ok()?;
        let head = bytes.read(0, Preview::END_BYTES).ok()?;
        let tail = bytes.read(output.len - Preview::END_BYTES as u64, Preview::END_BYTES).ok()?;
        archive.is_none().then_some(Preview { output, head, tail })
    };
    if output.len <= BROUGHT_BYTES as u64
        && let Some(Ok(output)) =
            ctx.node.blobs.find(&output.id).map(|found| found.read(0, BROUGHT_BYTES))
    {
        ctx.node.post(author, &Direct::Brought { job, chunk, output });
    } else if output.len >= Preview::LEAST_BYTES
        && let Some(preview) = preview()
    {
        ctx.node.post(author, &Direct::Made { job, chunk, preview });
    }
}
