//! Submitting: the methods of a [`Node`](super::Node) that create, find and continue the jobs of its
//! user, and pass them to the event loop.

pub mod opening;
mod remote_jobs;
pub mod submission;
