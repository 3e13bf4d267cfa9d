//! The end on the host: a worker that another machine has started.

use std::io::{self, BufRead, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::thread;

use essaim_jobs::{AuthorId, PROTOCOL};
use essaim_node::Node;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// First command-line argument of a worker that another machine starts. It is not meant for users.
pub const ARGUMENT: &str = "remote-worker";
/// Line by which a worker asks for its order.
pub(super) const READY: &str = "essaim-ready";
/// Line after which the streams of a worker carry its connection.
pub(super) const JOINED: &str = "essaim-joined";
/// Beginning of the line by which a worker says that one of an earlier version still runs chunks in its place. The number of
/// that process follows, if the host tells it.
pub const OCCUPIED: &str = "essaim-occupied ";
/// Maximum length of an order, in bytes.
const ORDER_BYTES: u64 = 64 << 10;

/// Returns the second argument with which the command only shows, by its exit status, that it has this
/// protocol number. A command with another number takes the argument for a file, and fails.
#[must_use]
pub fn probe() -> String {
    format!("--protocol={PROTOCOL}")
}

/// Order for a worker. It is one line of JSON.
#[derive(Serialize, Deserialize)]
#[allow(missing_debug_implementations, reason = "it contains a secret")]
pub struct Order {
    /// Text with the key of the private swarm.
    pub key: String,
    /// Options of `essaim join`.
    pub options: Vec<String>,
    /// Name by which the author knows the host. Equal orders with the same name are for the same worker.
    pub host: Option<String>,
    /// Author who sends the order, and so has a shell on the host.
    pub author: Option<AuthorId>,
}

impl Order {
    /// Returns the order as a line.
    #[must_use]
    pub fn line(&self) -> String {
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }

    /// Reads an order.
    pub fn read(from: impl BufRead) -> io::Result<Order> {
        let mut line = String::new();
        from.take(ORDER_BYTES).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Asks the machine at the other end of the streams for an order.
    pub fn ask(from: impl BufRead, mut to: impl Write) -> io::Result<Order> {
        // A login script may have printed a part of a line.
        write!(to, "\n{READY}\n").and_then(|()| to.flush())?;
        Order::read(from)
    }
}

/// Connects a node, which listens on TCP, to the one at the other end of the streams.
/// Returns when this connection has ended.
///
/// # Errors
/// Returns an error if the connection cannot be made.
pub async fn tether(
    node: &Node,
    from: impl Read + Send + 'static,
    mut to: impl Write + Send + 'static,
) -> io::Result<()> {
    let port = node.net().addresses().iter().find_map(|address| {
        match address.iter().collect::<Vec<_>>()[..] {
            [Protocol::Ip4(_), Protocol::Tcp(port), ..] => Some(port),
            _ => None,
        }
    });
    let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port.unwrap_or_default()))?;
    socket.set_nodelay(true)?;
    let end = Multiaddr::from(Ipv4Addr::LOCALHOST).with(Protocol::Tcp(socket.local_addr()?.port()));
    writeln!(to, "{JOINED}").and_then(|()| to.flush())?;
    let passed = tokio::select! {
        passed = pass_on((from, to), (socket.try_clone()?, socket.try_clone()?)) => passed,
        () = node.net().hold(&end) => Ok(()),
    };
    // The node may stay, and must not take the peer for connected.
    let _ = socket.shutdown(Shutdown::Both);
    passed
}

/// Passes bytes between two pairs of streams in both directions, until one has ended.
pub async fn pass_on(
    one: (impl Read + Send + 'static, impl Write + Send + 'static),
    other: (impl Read + Send + 'static, impl Write + Send + 'static),
) -> io::Result<()> {
    let (ends, mut ended) = mpsc::channel(2);
    pump(one.0, other.1, ends.clone())?;
    pump(other.0, one.1, ends)?;
    ended.recv().await;
    Ok(())
}

/// Starts a thread that copies bytes without delay, and reports its end.
fn pump(
    mut from: impl Read + Send + 'static,
    mut to: impl Write + Send + 'static,
    end: mpsc::Sender<()>,
) -> io::Result<()> {
    let copy = move || {
        let mut bytes = vec![0; 64 << 10];
        while let Ok(len @ 1..) = from.read(&mut bytes)
            && to.write_all(&bytes[..len]).and_then(|()| to.flush()).is_ok()
        {}
        let _ = end.try_send(());
    };
    thread::Builder::new().name("tether".into()).spawn(copy).map(drop)
}
