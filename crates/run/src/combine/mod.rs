//! Combines a run's outputs in the swarm, before this machine folds them into one result. The
//! outputs are combined in levels, as in a tree.
//!
//! One thread per level reads outputs in order as they are sealed, and makes each group of
//! consecutive outputs the input of one combine chunk. These chunks run in jobs of their own while
//! more outputs arrive. The order of the outputs is kept. The combine jobs are a lane of
//! the run.
//!
//! Combining is associative, so any output may be passed on unchanged: a single one, one that is
//! too long to share a chunk, and all outputs of a run that is too small for combining to be worth
//! its cost.

mod lane;
mod level;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc as threads};

use essaim_base::blob::Blob;
use essaim_jobs::bounds;
use essaim_node::{Lost, Segment};
use essaim_store::{Draft, Outputs};

use self::level::{GROUP, Item, Level, QUEUED_ITEMS};
use crate::divide::Divider;

pub use self::lane::{CombineLane, failed, failed_at, failure};

/// Maximum number of combined outputs before they are combined again.
const FEW_OUTPUTS: u64 = (GROUP * GROUP) as u64;
/// Minimum number of chunks in a run before the swarm combines its outputs.
const MIN_CHUNKS: u64 = 64;
/// Minimum total length of a run's outputs, in bytes, before the swarm combines them. The length is
/// an estimate.
const MIN_BYTES: u64 = 256 << 20;

/// Policy for combining several outputs into one in the swarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CombinePolicy {
    /// The swarm always combines the outputs.
    Always,
    /// The swarm combines the outputs only if their number and total size are large.
    IfLarge,
}

/// Output of a chunk, or a combination of several outputs.
#[derive(Clone, Debug)]
pub struct Part {
    blob: Blob,
    /// Number of times that this output was combined with others.
    rank: u8,
}

/// Place at which the jobs run that combine outputs. All methods block. After an error, the run knows
/// the reason.
pub trait Swarm: Send + Sync {
    /// Returns a new job without chunks.
    fn draft(&self) -> io::Result<Draft>;
    /// Submits a job whose first chunk has the number `first`, and returns its future outputs.
    fn submit(&self, draft: Draft, first: u32) -> Result<Arc<Outputs>, Lost>;
    /// Reports that a job could not be written to the disk.
    fn fail(&self, error: &io::Error);
}

/// Combiner that merges the many outputs of a run into a few longer ones.
pub struct Combiner {
    levels: u8,
    policy: CombinePolicy,
    /// Maximum length of a chunk's input, in bytes. It is that of an output, so that hardly any
    /// combination is too long.
    max_bytes: u64,
    swarm: Arc<dyn Swarm>,
}

impl Combiner {
    /// Creates the combiner for the outputs of a run. `chunks` is the number of chunks in the run,
    /// if known.
    pub fn new(chunks: Option<u32>, policy: CombinePolicy, lane: CombineLane) -> Combiner {
        let max_bytes = lane.template.options.limits.output_bytes.min(bounds::BLOB_BYTES);
        Combiner { levels: levels(chunks), policy, max_bytes, swarm: Arc::new(lane) }
    }

    /// Combines the outputs of a run in the order of the chunks. Returns at once, and the returned
    /// iterator blocks.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started.
    pub fn combine(
        self,
        segments: impl Iterator<Item = Segment> + Send + 'static,
        divider: Divider,
    ) -> io::Result<Combined> {
        let known = Arc::new(AtomicU64::new(0));
        let estimate = match self.policy {
            CombinePolicy::Always => None,
            CombinePolicy::IfLarge => Some(Estimate::new(Arc::clone(&known))),
        };
        let chunks = |segment: &Segment| {
            u64::from(segment.manifest.description.first_chunk) + u64::from(segment.manifest.chunks)
        };
        let segments = segments.inspect(move |segment| known.store(chunks(segment), Relaxed));
        self.combine_outputs(divider.printed(segments), estimate)
    }

    fn combine_outputs(
        self,
        outputs: impl Iterator<Item = Result<Blob, Lost>> + Send + 'static,
        estimate: Option<Estimate>,
    ) -> io::Result<Combined> {
        let parts = outputs.map(|blob| Ok(Part { blob: blob?, rank: 0 }));
        let mut combined = self.start_level(0, estimate, parts)?;
        for rank in 1..self.levels {
            combined = self.start_level(rank, None, combined)?;
        }
        Ok(combined)
    }

    /// Starts a thread that combines outputs. `rank` is the number of times that these outputs were
    /// combined before.
    fn start_level(
        &self,
        rank: u8,
        estimate: Option<Estimate>,
        parts: impl Iterator<Item = Result<Part, Lost>> + Send + 'static,
    ) -> io::Result<Combined> {
        let (sender, items) = threads::sync_channel(QUEUED_ITEMS);
        let level = Level::new(rank, estimate, self.max_bytes, Arc::clone(&self.swarm), sender);
        std::thread::Builder::new().name("combine".into()).spawn(move || level.run(parts))?;
        Ok(Combined { items, rank: rank + 1, is_over: false })
    }
}

/// Returns the number of rounds needed to combine a run's outputs. An unknown number of chunks
/// counts as large.
fn levels(chunks: Option<u32>) -> u8 {
    let mut levels = 1;
    let mut left = u64::from(chunks.unwrap_or(u32::MAX)).div_ceil(GROUP as u64);
    while left > FEW_OUTPUTS && levels < 2 {
        levels += 1;
        left = left.div_ceil(GROUP as u64);
    }
    levels
}

/// Estimate of the total length of a run's outputs. It is based on the mean length of the outputs
/// so far. Outputs that come before the estimate is large enough are passed on unchanged.
#[derive(Debug)]
struct Estimate {
    /// Number of chunks in the run so far.
    known: Arc<AtomicU64>,
    outputs: u64,
    bytes: u64,
    is_large: bool,
}

impl Estimate {
    fn new(known: Arc<AtomicU64>) -> Estimate {
        Estimate { known, outputs: 0, bytes: 0, is_large: false }
    }

    /// Adds the length of one output to the estimate. Returns true from the output on with which
    /// combining is worth its cost.
    fn add(&mut self, output: &Blob) -> bool {
        self.outputs += 1;
        self.bytes += output.len();
        let chunks = self.known.load(Relaxed);
        let bytes = u128::from(self.bytes) * u128::from(chunks) / u128::from(self.outputs);
        // The mean of a few outputs is not reliable.
        let is_reliable = self.outputs >= GROUP as u64 || self.bytes >= MIN_BYTES;
        self.is_large |= is_reliable && chunks >= MIN_CHUNKS && bytes >= u128::from(MIN_BYTES);
        self.is_large
    }
}

/// Iterator over combined outputs, in the order of the chunks. After an error there is no other
/// output.
#[derive(Debug)]
pub struct Combined {
    items: threads::Receiver<Item>,
    rank: u8,
    is_over: bool,
}

impl Combined {
    /// Returns an iterator over the contents of the combined outputs.
    pub fn outputs(self) -> impl Iterator<Item = Result<Blob, Lost>> + Send + 'static {
        self.map(|part| part.map(|part| part.blob))
    }
}

impl Iterator for Combined {
    type Item = Result<Part, Lost>;

    fn next(&mut self) -> Option<Result<Part, Lost>> {
        if self.is_over {
            return None;
        }
        let part = match self.items.recv() {
            Ok(Item::Part(part)) => Ok(part),
            Ok(Item::Pending(outputs, chunk)) => match outputs.wait(chunk) {
                Some(sealed) if !sealed.failed => {
                    let printed = sealed.printed().map_err(|_| Lost);
                    printed.map(|blob| Part { blob, rank: self.rank })
                }
                _ => Err(Lost),
            },
            Ok(Item::End) => {
                self.is_over = true;
                return None;
            }
            Err(_) => Err(Lost),
        };
        self.is_over = part.is_err();
        Some(part)
    }
}
