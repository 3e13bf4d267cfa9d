//! State of a running job, as every door shows it.

use essaim_node::Bound;

use super::delays::Delays;

/// State of a job at one moment.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct JobView {
    /// Number of finished chunks with results stored on this machine.
    pub sealed: u32,
    /// Total number of chunks in the run so far.
    pub chunks: u32,
    /// Number of failed chunks that are not tried again. They are included in `sealed`.
    pub failed: u32,
    /// Number of chunks whose results have arrived, but are not trusted yet.
    pub held_back: u64,
    /// Evidence about the results from strangers, in the parts of the run that are done.
    pub bound: Bound,
    /// Number of bytes read from standard input, if the input has not ended yet.
    pub read: Option<u64>,
    /// Number of peers that work on the job.
    pub workers: usize,
    /// Number of cores with which invited browsers work on the job.
    pub browser_cores: u16,
    /// Number of peers connected to this node.
    pub connected: usize,
    /// Number of finished chunks and total number of chunks that combine outputs.
    pub combined: Option<(u32, u32)>,
    /// Reasons why some nodes do not work yet, or work slowly.
    pub delays: Delays,
}
