//! Observing: descriptions of a node and its jobs, and the reasons for their delays and ends.
//! Nothing here changes what a node does.

pub mod bottleneck;
pub mod chunk_label;
pub mod diagnosis;
pub mod outcome;
pub mod snapshot;
pub mod status;
pub mod stored;
pub mod text_position;
pub mod timeline;
pub mod work_done;
pub mod work_report;
