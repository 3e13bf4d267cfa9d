//! Control socket, through which the owner of a machine controls the local node.
//!
//! The socket is a Unix socket in the node's home folder. Only the user that runs the node, and
//! root, can use it. A connection carries one [`Request`] and one [`Response`], each a line of
//! JSON. Both ends share the types in `message`: the node serves requests with [`listen`] and
//! [`answer()`], and a command sends them with the functions in `client`.

mod answer;
mod client;
mod message;
mod server;

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

pub use answer::{answer, apply};
pub use client::{cancel, connect, explain, jobs, lending, outcomes, snapshot};
pub use message::{JobLending, JobSummary, Lending, LendingRequest, NodeStatus, Request, Response};
pub(crate) use server::listen_also;
pub use server::{Call, Requests, listen};

/// Connection to the control socket, at either end.
pub type Connection = tokio::io::BufReader<tokio::net::UnixStream>;

/// File name of the control socket in a node's home folder.
const SOCKET: &str = "control";
/// Maximum length of a socket's path on all systems, in bytes.
const PATH_BYTES: usize = 100;
/// Maximum size of a request to the node, in bytes.
const REQUEST_BYTES: u64 = 64 << 10;
/// Maximum size of a response from the node, in bytes.
const RESPONSE_BYTES: u64 = 1 << 20;

/// Path under which the system finds the control socket of a home folder.
struct SocketPath {
    path: PathBuf,
    /// Home folder with a long path. The path of the socket is valid while the folder is open.
    _home: Option<File>,
}

impl SocketPath {
    fn new(home: &Path) -> io::Result<SocketPath> {
        let path = home.join(SOCKET);
        if path.as_os_str().len() <= PATH_BYTES || cfg!(not(target_os = "linux")) {
            return Ok(SocketPath { path, _home: None });
        }
        let home = File::open(home)?;
        let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET}", home.as_raw_fd()));
        Ok(SocketPath { path, _home: Some(home) })
    }
}

#[cfg(test)]
mod tests;
