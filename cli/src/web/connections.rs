//! Connections of an HTTP server, with limits on their number, on headers, and on the time until
//! a request arrives.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

/// Maximum number of open connections.
const CONNECTIONS: usize = 256;
/// Maximum length of the headers of a request, in bytes. Other servers on this machine may have set
/// long cookies.
const HEADER_BYTES: usize = 64 << 10;
/// Maximum time until the headers of the next request have arrived.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time for which a server that ends waits for its responses.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause after a connection could not be accepted. No file descriptor may be free, for example.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connection on which a request has arrived.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Address of this machine to which the client has connected.
    pub local: SocketAddr,
    /// Address of the client.
    pub remote: IpAddr,
    is_authorized: Arc<AtomicBool>,
}

impl Connection {
    /// Notes that the client knows a secret. Its connection is then never closed for the sake of
    /// another one.
    pub fn authorize(&self) {
        self.is_authorized.store(true, Ordering::Relaxed);
    }
}

/// Serves requests until `closing` changes, and then gives the responses under way a moment.
///
/// If there are too many connections, the oldest one without a secret is closed, of the address with
/// the most. So a stranger who keeps connections open (slowloris) cannot lock others out.
pub async fn serve(listener: TcpListener, router: Router, mut closing: watch::Receiver<()>) {
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::<(Connection, AbortHandle)>::new();
    loop {
        let accepted = tokio::select! {
            _ = closing.changed() => break,
            Some(_) = tasks.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let Ok((local, remote, stream)) = accepted.and_then(|(stream, from)| {
            Ok((stream.local_addr()?, from.ip().to_canonical(), stream))
        }) else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        open.retain(|(_, task)| !task.is_finished());
        if open.len() >= CONNECTIONS {
            let all = open.iter().map(|(connection, _)| connection).enumerate();
            let strangers =
                all.filter(|(_, connection)| !connection.is_authorized.load(Ordering::Relaxed));
            let mut counts = HashMap::<IpAddr, usize>::new();
            strangers
                .clone()
                .for_each(|(_, connection)| *counts.entry(connection.remote).or_default() += 1);
            let stranger = strangers
                .rev()
                .max_by_key(|(_, connection)| counts[&connection.remote])
                .map(|entry| entry.0);
            let Some((_, task)) = stranger.and_then(|at| open.remove(at)) else { continue };
            task.abort();
        }
        let connection = Connection { local, remote, is_authorized: Arc::default() };
        open.push_back((
            connection.clone(),
            tasks.spawn(answer(stream, connection, router.clone(), closing.clone())),
        ));
        // The new connection gets its turn before a flood of later ones pushes it out.
        tokio::task::yield_now().await;
    }
    drop(listener);
    // Streams of events never end by themselves.
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, tasks.join_all()).await;
}

/// Answers the requests on one connection.
async fn answer(
    stream: TcpStream,
    connection: Connection,
    router: Router,
    mut closing: watch::Receiver<()>,
) {
    // With the delay, events would only arrive later.
    let _ = stream.set_nodelay(true);
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<_>| {
        request.extensions_mut().insert(connection.clone());
        router.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HEADER_BYTES);
    let mut served =
        std::pin::pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let ended = tokio::select! {
        ended = &mut served => ended,
        _ = closing.changed() => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection of the HTTP server has ended early");
    }
}
