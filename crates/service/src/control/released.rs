//! First lines of connections, and the server that the releases have exported.

use std::io::{self, ErrorKind};
use std::path::Path;

use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::server::{Server, respond};
use super::{Request, Response};

/// Maximum number of queued requests from the control socket.
const WAITING_REQUESTS: usize = 16;

/// Meaning of the first line of a connection. It is JSON, which all versions read.
pub enum Line {
    /// A call of the given version of the protocol follows.
    Calls(Value),
    /// Released request, which gets one line as its response.
    Request(Request),
    /// Request about the link for browsers, for the command that runs the node.
    Invitation,
    /// Request for a job or for the page, for that command, too.
    Guest,
    /// The line is no request, and gets this response.
    Wrong(Response),
}

impl Line {
    pub fn parse(line: &str) -> Line {
        let error = match serde_json::from_str(line) {
            Ok(request) => return Line::Request(request),
            Err(error) => error,
        };
        match serde_json::from_str::<Value>(line).unwrap_or_default() {
            line if line.get("invite").is_some() => Line::Invitation,
            line if line.get("client").is_some() => Line::Calls(line["client"].clone()),
            line if line.get("run").or(line.get("page")).is_some() => Line::Guest,
            _ => Line::Wrong(Response::Malformed { message: error.to_string() }),
        }
    }
}

/// Request to a node, together with the channel for the response.
#[derive(Debug)]
pub struct Call {
    /// Request sent by a command.
    pub request: Request,
    /// Channel for the node's response.
    pub reply: oneshot::Sender<Response>,
}

/// Receiver for the requests sent to a node's control socket.
#[derive(Debug)]
pub struct Requests {
    calls: mpsc::Receiver<Call>,
    server: Server,
}

impl Requests {
    /// Waits for the next request from a command. Returns `None` after the socket has failed.
    pub async fn next(&mut self) -> Option<Call> {
        self.calls.recv().await
    }

    /// Stops accepting requests, and waits until all responses have been sent.
    pub async fn close(self) {
        drop(self.calls);
        self.server.close().await;
    }
}

/// Creates the control socket in the folder `home` and starts to serve requests. The home must
/// belong to this process. The socket is served until [`Requests::close`].
///
/// # Errors
/// Returns an error if the socket cannot be created.
pub fn listen(home: &Path) -> io::Result<Requests> {
    let (sender, calls) = mpsc::channel(WAITING_REQUESTS);
    let server = Server::start(home, move |line, mut connection| {
        let sender = sender.clone();
        let (reply, response) = oneshot::channel();
        async move {
            let response = match Line::parse(&line) {
                Line::Request(request) => {
                    sender
                        .send(Call { request, reply })
                        .await
                        .map_err(|_| ErrorKind::BrokenPipe)?;
                    response.await.map_err(|_| ErrorKind::BrokenPipe)?
                }
                Line::Wrong(response) => response,
                _ => Response::NotApplicable,
            };
            respond(&mut connection, &response).await
        }
    })?;
    Ok(Requests { calls, server })
}
