//! Server side of the control socket: accepts the connections of the node's user, and reads their first
//! lines.

use std::io;
use std::path::Path;
use std::time::Duration;

use essaim_os::socket::{Listener, User};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tracing::{Instrument, debug_span};

use super::{Connection, REQUEST_BYTES, SOCKET};

/// Maximum time until a connection has sent its first line.
pub(super) const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for the last answers of a socket that closes. A client may be stopped.
const LAST_ANSWERS: Duration = Duration::from_millis(1_500);
/// Pause before the control socket accepts connections again after an error. No file descriptor may
/// be free, for example.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Control socket that is being served. It closes when this value is dropped.
#[derive(Debug)]
pub struct Server {
    open: watch::Sender<()>,
    task: JoinHandle<()>,
}

impl Server {
    /// Creates the control socket in the folder `home`, which must belong to this process. `answer` gets
    /// each connection with its first line.
    ///
    /// # Errors
    /// Returns an error if the socket cannot be created.
    pub fn start<F: Future<Output = io::Result<()>> + Send>(
        home: &Path,
        answer: impl Fn(String, Connection) -> F + Clone + Send + 'static,
    ) -> io::Result<Server> {
        let path = home.join(SOCKET);
        let (open, mut closing) = watch::channel(());
        let mut listener = Listener::bind(&path)?;
        let serve = async move {
            let mut connections = JoinSet::new();
            loop {
                let accepted = tokio::select! {
                    _ = closing.changed() => break,
                    Some(_) = connections.join_next() => continue,
                    accepted = listener.accept() => accepted,
                };
                // The client has gone, or no descriptor is free: the next accept may succeed.
                let Ok(stream) = accepted else {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                let answer = answer.clone();
                let mut closing = closing.clone();
                let request = async move {
                    if stream.user()? == User::Other {
                        return Ok(());
                    }
                    let mut connection = BufReader::new(stream);
                    let mut line = String::new();
                    let mut first = (&mut connection).take(REQUEST_BYTES);
                    tokio::select! {
                        _ = closing.changed() => return Ok(()),
                        read = timeout(CONNECTION_TIMEOUT, first.read_line(&mut line)) => read??,
                    };
                    answer(line, connection).await
                };
                connections.spawn(request.instrument(debug_span!(parent: None, "request")));
            }
            drop(listener);
            // A socket that remains is removed when a node starts in this home.
            let _ = std::fs::remove_file(path);
            let _ = timeout(LAST_ANSWERS, connections.join_all()).await;
        };
        Ok(Server { open, task: tokio::spawn(serve) })
    }

    /// Stops accepting connections, and waits for the last answers.
    pub async fn close(self) {
        drop(self.open);
        // The task fails only if the runtime ends.
        let _ = self.task.await;
    }
}
