//! Running: the way of chunks through this node, whoever their author is. Programs, data and inputs
//! are fetched for the worker pool, and its outputs are stored.

pub mod assets;
mod budget;
pub mod checkpoints;
pub mod entries;
pub mod input_watch;
pub mod long_runs;
pub mod postponed;
pub mod prefetch;
pub mod reports;
mod room;
pub mod source;
pub mod table;
pub mod view_link;
