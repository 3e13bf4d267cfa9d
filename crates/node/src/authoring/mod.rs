//! Authoring: the part of a job that exists only at its author's node. This includes the handle,
//! the collection and fold of outputs, the handover to peers, and what the node knows of its workers.

pub mod bound;
pub mod collecting;
pub mod fold;
pub mod handover;
pub mod holders;
pub mod job_handle;
pub mod own_nodes;
pub mod owners;
pub mod reputation;
pub mod step;
pub mod survey;
