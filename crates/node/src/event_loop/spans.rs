//! Spans that name the job and the peer in each line of the log. They cost nothing while no log is
//! written.

use essaim_jobs::{JobId, NodeId};
use tracing::{Span, debug_span, warn_span};

/// Returns the span of the work on a job. Its level is that of warnings, which must name their job,
/// too. It has no parent, because the work on one job can end another one.
pub(super) fn job(job: JobId) -> Span {
    warn_span!(parent: None, "job", id = %job.short())
}

/// Returns the span of a peer's message, within the span of the job that the message is about.
pub(super) fn message(from: NodeId, about: Option<JobId>) -> Span {
    let job = about.map_or_else(Span::none, job);
    let peer = debug_span!(parent: &job, "peer", id = %from.short());
    if peer.is_disabled() { job } else { peer }
}
