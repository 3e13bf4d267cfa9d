//! The benchmarks of the command `essaim bench`. Workloads with known answers are run by a swarm
//! and, for comparison, by one native process.
//!
//! This crate holds the suite of workloads, the native reference, the statistics and the reports.
//! Starting the nodes and submitting a job are left to the [`Swarm`] that the caller brings.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

pub mod answer;
mod cases;

mod doubts;
mod error;
mod forecast;
mod format;
pub mod html;
mod input;
mod kernels;
mod measure;
mod native;
mod outliers;
mod phases;
mod prepared;
pub mod report;
mod round;
mod sandbox;
mod spreadsheet;
mod table;
pub mod workloads;

pub use answer::Answer;
pub use cases::Options;
pub use error::Error;
pub use input::{SplitMix64, zipf_text};
pub use measure::{Progress, Swarm, measure_program, measure_suite};
pub use prepared::Prepared;
pub use round::{Arrival, Observation};
pub use spreadsheet::csv;
pub use table::table;
