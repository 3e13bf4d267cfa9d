//! Control socket, through which other processes reach the node in a home folder. Only the user
//! that runs the node, and root, can use it.
//!
//! A connection begins with a line of JSON, the [`FirstLine`]. If client and node state the same
//! protocol number there, one call follows (`messages`).

mod server;

use std::io::{self, ErrorKind};
use std::path::Path;

use essaim_jobs::version::RELEASE;
use essaim_jobs::{PROTOCOL, Version};
use essaim_os::file::quoted;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

pub use self::server::Server;
use crate::report::Error;
use crate::status::NodeStatus;

/// Connection to the control socket, at either end.
pub type Connection = BufReader<essaim_os::socket::Connection>;

/// File name of the control socket in a node's home folder.
const SOCKET: &str = "control";
/// Maximum length of the first line from a client, in bytes.
const REQUEST_BYTES: u64 = 64 << 10;
/// Maximum length of the line that a node answers, in bytes.
const ANSWER_BYTES: u64 = 1 << 20;
/// Name of the releases that do not state their version.
const UNSTATED: &str = "0.1.x";

/// First line of a connection. Its forms never change, so that any version can name another one,
/// and end it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FirstLine {
    /// Version of the sender. The node answers with its own.
    Hello {
        /// Name of the sender's release.
        release: String,
        /// Number of the sender's protocol.
        protocol: u16,
    },
    /// Request of `essaim stop`. The node answers with [`Stopped`].
    Lending(Stop),
    /// Job of a program, as docs/http.md describes it. The job's events follow as lines.
    Run(Value),
}

/// Word of the request to leave once the running chunks have finished.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// The only word.
    Finish,
}

/// Answer to the request of `essaim stop`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stopped {
    /// The node is leaving.
    Status(Box<NodeStatus>),
    /// The node belongs to a single command, and ends with it.
    NotApplicable,
}

impl FirstLine {
    /// Returns the line that states the version of this process.
    #[must_use]
    pub fn hello() -> FirstLine {
        FirstLine::Hello { release: RELEASE.to_owned(), protocol: PROTOCOL }
    }
}

/// Connects to the node in a home folder, and compares the versions.
///
/// # Errors
/// Returns an error if no node runs there. If the node has another version, the error contains a
/// [`refusal`].
pub async fn greet(home: &Path) -> io::Result<Connection> {
    let (answer, node) = exchange(home, &FirstLine::hello()).await?;
    let version = match serde_json::from_str(&answer) {
        Ok(FirstLine::Hello { release, protocol }) => Version::new(&release, Some(protocol)),
        _ => Version::new(UNSTATED, None),
    };
    if version.matches() {
        return Ok(node);
    }
    let message = version.refusal(format_args!("the process in {}", home.display())).message;
    let hint = format!(
        "end it with `essaim stop --home {}`, or with Ctrl-C where it runs; its jobs and results \
         stay. Then start it again, or install the service again",
        quoted(&home.to_string_lossy())
    );
    Err(io::Error::other(Error::new(message, hint)))
}

/// Returns the error for the user, if a call has failed because the node has another version.
#[must_use]
pub fn refusal(error: &io::Error) -> Option<Error> {
    error.get_ref()?.downcast_ref().cloned()
}

/// Asks the node in a home folder to leave, whatever its version is. Returns its last status, or
/// `None` if it belongs to a single command.
pub async fn stop(home: &Path) -> io::Result<Option<NodeStatus>> {
    let (answer, _) = exchange(home, &FirstLine::Lending(Stop::Finish)).await?;
    Ok(match serde_json::from_str(&answer)? {
        Stopped::Status(status) => Some(*status),
        Stopped::NotApplicable => None,
    })
}

/// Sends a first line to the node in a home folder, and returns the line that it answers.
async fn exchange(home: &Path, line: &FirstLine) -> io::Result<(String, Connection)> {
    let stream = essaim_os::socket::Connection::connect(&home.join(SOCKET)).await?;
    let mut node = BufReader::new(stream);
    send_line(&mut node, line).await?;
    let mut answer = String::new();
    (&mut node).take(ANSWER_BYTES).read_line(&mut answer).await?;
    if !answer.ends_with('\n') {
        return Err(io::Error::new(ErrorKind::UnexpectedEof, "the running essaim is leaving"));
    }
    Ok((answer, node))
}

/// Writes a value as a line of JSON.
///
/// # Errors
/// Returns an error if the other end has gone.
pub async fn send_line(connection: &mut Connection, value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    connection.write_all(&line).await
}

/// Writes the last event of a connection that has asked for a job.
///
/// # Errors
/// Returns an error if the client has gone.
pub async fn send_end(client: &mut Connection, end: Result<(), Error>) -> io::Result<()> {
    let event = match end {
        Ok(()) => serde_json::json!({ "event": "end", "ok": true }),
        Err(error) => {
            let (message, hint) = error.parts();
            serde_json::json!({
                "event": "end", "ok": false, "kind": error.kind(), "message": message, "hint": hint,
            })
        }
    };
    send_line(client, &event).await
}

#[cfg(test)]
mod tests;
