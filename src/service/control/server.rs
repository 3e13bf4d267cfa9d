//! Server side of the control socket, through which a node receives requests from commands.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use essaim_os::socket::{self, Listener, User};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use super::{Connection, REQUEST_BYTES, Request, Response, SOCKET};

/// Keys of the requests whose connections last longer: a client, a job, a page, and a link for
/// browsers.
const OTHERS: [&str; 4] = ["client", "run", "page", "invite"];
/// Maximum duration of a connection to the control socket.
pub(super) const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the control socket accepts connections again after an error. No file descriptor may
/// be free, for example.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of queued requests from the control socket.
const WAITING_REQUESTS: usize = 16;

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
    listener: JoinHandle<()>,
}

impl Requests {
    /// Waits for the next request from a command. Returns `None` after the socket has failed.
    pub async fn next(&mut self) -> Option<Call> {
        self.calls.recv().await
    }

    /// Stops accepting requests, and waits until all responses have been sent.
    pub async fn close(self) {
        drop(self.calls);
        // The listener fails only if the runtime ends.
        let _ = self.listener.await;
    }
}

/// Creates the control socket in the folder `home` and starts to serve requests. The home must
/// belong to this process. The socket is served until [`Requests::close`].
///
/// # Errors
/// Returns an error if the socket cannot be created.
pub fn listen(home: &Path) -> io::Result<Requests> {
    listen_also(home, None)
}

/// Receiver of the connections whose first line is no [`Request`], but one of [`OTHERS`].
type Others = Option<mpsc::Sender<(Value, Connection)>>;

/// Serves the control socket as [`listen`] does, and passes other connections on.
pub fn listen_also(home: &Path, others: Others) -> io::Result<Requests> {
    let path = home.join(SOCKET);
    let mut listener = Listener::bind(&path)?;
    let (sender, calls) = mpsc::channel(WAITING_REQUESTS);
    let listener = tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                () = sender.closed() => break,
                Some(_) = connections.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            // The client has gone, or no descriptor is free: the next accept may succeed.
            let Ok(stream) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let (sender, others) = (sender.clone(), others.clone());
            // The timeout keeps a silent client from delaying the node's shutdown.
            connections.spawn(async move {
                tokio::time::timeout(CONNECTION_TIMEOUT, serve(stream, &sender, others)).await
            });
        }
        while connections.join_next().await.is_some() {}
        // A socket that remains is removed when a node starts in this home.
        let _ = std::fs::remove_file(path);
    });
    Ok(Requests { calls, listener })
}

/// Reads one request from a connection and writes the response.
async fn serve(
    stream: socket::Connection,
    calls: &mpsc::Sender<Call>,
    others: Others,
) -> io::Result<()> {
    if stream.user()? == User::Other {
        return Ok(());
    }
    let (mut connection, mut line) = (BufReader::new(stream), String::new());
    let mut reader = (&mut connection).take(REQUEST_BYTES);
    tokio::select! {
        () = calls.closed() => return Err(ErrorKind::BrokenPipe.into()),
        read = reader.read_line(&mut line) => read?,
    };
    let response = match serde_json::from_str(&line) {
        Ok(request) => {
            let (reply, response) = oneshot::channel();
            let sent = calls.send(Call { request, reply }).await;
            sent.map_err(|_| ErrorKind::BrokenPipe)?;
            response.await.map_err(|_| ErrorKind::BrokenPipe)?
        }
        Err(error) => match (serde_json::from_str::<Value>(&line), others) {
            (Ok(request), _) if OTHERS.iter().all(|key| request.get(key).is_none()) => {
                Response::Malformed { message: error.to_string() }
            }
            (Ok(request), Some(others)) => {
                return others.send((request, connection)).await.map_err(io::Error::other);
            }
            (Ok(_), None) => Response::NotApplicable,
            (Err(_), _) => Response::Malformed { message: error.to_string() },
        },
    };
    respond(&mut connection, &response).await
}

/// Writes the response to a request.
pub async fn respond(connection: &mut Connection, response: &Response) -> io::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    connection.write_all(&line).await
}
