//! Slurm: the allocation in which this process runs, and workers that are submitted to the queue.

mod allocation;
mod commands;
mod submission;

pub use allocation::Allocation;
pub use submission::Submitted;
