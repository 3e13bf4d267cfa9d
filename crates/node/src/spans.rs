//! Spans that name the job, the peer and the chunk in each line of the log. They cost nothing while no log is
//! written.

use essaim_jobs::{ChunkIndex, ChunkSet, JobId, NodeId};
use tracing::{Span, debug_span, warn_span};

/// Returns the span of the work on a job. Its level is that of warnings, which must name their job,
/// too. It has no parent, because the work on one job can end another one.
pub fn job(job: JobId) -> Span {
    warn_span!(parent: None, "job", id = %job.short())
}

/// Returns the span of a peer's message, within the span of the job that the message is about.
pub fn message(from: NodeId, about: Option<JobId>) -> Span {
    let job = about.map_or_else(Span::none, job);
    let peer = debug_span!(parent: &job, "peer", id = %from.short());
    if peer.is_disabled() { job } else { peer }
}

/// Returns the span of a peer, within the current span.
pub fn peer(peer: NodeId) -> Span {
    debug_span!("peer", id = %peer.short())
}

/// Returns the span of a chunk, within the current span and that of the peer `at`.
pub fn chunk(at: Option<NodeId>, chunk: ChunkIndex) -> Span {
    let _peer = at.map(|at| peer(at).entered());
    debug_span!("chunk", id = chunk.0)
}

/// Works as [`chunk`] does, for any number of chunks.
pub fn chunks(at: Option<NodeId>, chunks: &ChunkSet) -> Span {
    let peer = at.map_or_else(Span::current, peer);
    if chunks.is_empty() { peer } else { debug_span!(parent: &peer, "chunk", id = %listed(chunks)) }
}

/// Lists chunks as in `3-5,9`. A peer's set can have any number of ranges, so only the first ones are named.
fn listed(chunks: &ChunkSet) -> String {
    const NAMED: usize = 32;
    let named = chunks.spans().iter().take(NAMED).map(|range| match range.len() {
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    });
    let more = if chunks.spans().len() > NAMED { ",…" } else { "" };
    named.collect::<Vec<_>>().join(",") + more
}
