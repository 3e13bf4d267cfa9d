//! Control socket, through which the owner of a machine controls the local node.
//!
//! The socket is in the node's home folder. Only the user that runs the node, and
//! root, can use it. A connection begins with a line of JSON (`Line`). A released [`Request`] gets one
//! [`Response`], also as a line. Commands that only look at a node use these, through the functions in
//! `client`, so that they work with a node of any version.

mod answer;
mod client;
mod message;
mod released;
mod server;

pub use answer::{answer, apply};
pub use client::{cancel, connect, exchange, explain, jobs, lending, outcomes, snapshot};
pub use message::{JobLending, JobSummary, Lending, LendingRequest, NodeStatus, Request, Response};
pub(crate) use released::Line;
pub use released::{Call, Requests, listen};
pub(crate) use server::Server;
pub use server::respond;

/// Connection to the control socket, at either end.
pub type Connection = tokio::io::BufReader<essaim_os::socket::Connection>;

/// File name of the control socket in a node's home folder.
const SOCKET: &str = "control";
/// Maximum size of a request to the node, in bytes.
const REQUEST_BYTES: u64 = 64 << 10;
/// Maximum size of a response from the node, in bytes.
const RESPONSE_BYTES: u64 = 1 << 20;

#[cfg(test)]
mod tests;
