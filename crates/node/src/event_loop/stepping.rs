//! Member's side of an open job: it takes the steps that the author has placed here, and passes on what they print.

use std::time::Duration;

use coordinator_free::io::Input;
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::Entry;
use essaim_jobs::{ChunkIndex, JobId, NodeId};

use super::context::Context;
use crate::job::JobState;
use crate::wire::Added;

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

/// Takes an order to run a step, if it is from the author's node.
pub(super) fn on_order(
    ctx: &mut Context,
    from: NodeId,
    job: JobId,
    chunk: ChunkIndex,
    entry: Entry,
) {
    if let Some(state) = ctx
        .jobs
        .get(&job)
        .filter(|state| state.author_node == Some(from) && state.member.takes_step(chunk))
    {
        state.prefetch.add_step(chunk, entry);
        ctx.input(job, Input::Step(chunk));
    }
}

/// Tells the author's node that a chunk is running, if it is a step. Returns the pieces if that node is this one.
pub(super) fn tell(
    ctx: &Context,
    job: JobId,
    chunk: ChunkIndex,
    mut pieces: Pieces,
) -> Option<Pieces> {
    let author = ctx.jobs.get(&job).filter(|state| state.is_open())?.author_node?;
    let has_printed = !pieces.0.is_empty();
    if author == ctx.node.me {
        return Some(pieces);
    }
    pieces.0.retain(|piece| piece.at < LIVE_BYTES);
    if !has_printed || !pieces.0.is_empty() {
        ctx.node.post_added(author, &Added::Stepping { job, chunk, pieces });
    }
    None
}
