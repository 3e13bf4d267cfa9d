//! Control socket, through which the owner of a machine controls the local node.
//!
//! The socket is in the node's home folder. Only the user that runs the node, and
//! root, can use it. A connection carries one [`Request`] and one [`Response`], each a line of
//! JSON. Both ends share the types in `message`: the node serves requests with [`listen`] and
//! [`answer()`], and a command sends them with the functions in `client`.

mod answer;
mod client;
mod message;
mod server;

pub use answer::{answer, apply};
pub use client::{cancel, connect, explain, jobs, lending, outcomes, snapshot};
pub use message::{JobLending, JobSummary, Lending, LendingRequest, NodeStatus, Request, Response};
pub use server::{Call, Requests, listen, listen_also, respond};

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
