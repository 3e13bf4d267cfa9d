//! Costs of a private swarm: the time and the bytes that the proof of the key adds to each
//! connection, and the throughput of a large blob. A public swarm is measured in turns with it.
//!
//! `cargo test --release -p essaim-net private_figures -- --ignored --nocapture`

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::core::Endpoint;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, ListenerId, TransportEvent};
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::{PeerId, Transport};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::private::{TRANSPORTS, at, connect, driven, socket};
use super::*;
use crate::SwarmName;
use crate::connecting::swarm_proof::{self, next_stream};
use crate::naming::reach::is_tcp;

const CONNECTIONS: usize = 200;
const TRANSFERS: usize = 5;
const BLOB_MIB: usize = 256;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures, and proves nothing"]
async fn private_figures() {
    let public: SwarmName = "lab".parse().unwrap();
    let swarms = [public.clone(), public.with_new_key()];
    let blob = Blob::Memory(vec![7_u8; BLOB_MIB << 20].into());
    eprintln!("{:<28} {:>8} {:>8} {:>8} {:>6}", "medians", "public", "private", "more", "ratio");
    for listen in TRANSPORTS {
        let mut lines = [Line::new(listen, &swarms[0]).await, Line::new(listen, &swarms[1]).await];
        let name = if listen.contains("tcp") { "TCP" } else { "QUIC" };
        let time = async |kind: usize| lines[kind].answers_after().await;
        compare(&format!("{name}: us to first answer"), CONNECTIONS, time).await;
        let bytes = async |kind: usize| lines[kind].carries().await;
        compare(&format!("{name}: bytes on the wire"), CONNECTIONS, bytes).await;
        let rate = async |kind: usize| {
            let config = || at(listen, &swarms[kind], Vec::new());
            let took = figures::moving(config, vec![blob.clone()]).await;
            BLOB_MIB as f64 / took.as_secs_f64()
        };
        compare(&format!("{name}: MiB/s"), TRANSFERS, rate).await;
    }
}

/// Measures the public swarm (0) and the private one (1), each `times` times, and prints a row of
/// the table. The swarms take turns, because the machine may be busier at some times than at others.
async fn compare(what: &str, times: usize, mut measure: impl AsyncFnMut(usize) -> f64) {
    let mut all = [Vec::new(), Vec::new()];
    for turn in 0..2 * times {
        all[turn % 2].push(measure(turn % 2).await);
    }
    all.iter_mut().for_each(|all| all.sort_by(f64::total_cmp));
    let [open, closed] = all.each_ref().map(|all| all[times / 2]);
    let [low, high] = [times / 4, times * 3 / 4].map(|at| all[0][at]);
    eprintln!(
        "{what:<28} {open:>8.0} {closed:>8.0} {:>8.0} {:>6.3}  (half of the public: {low:.0} to {high:.0})",
        closed - open,
        closed / open,
    );
}

/// The transports of two nodes on loopback, of which one listens.
struct Line {
    dialler: Boxed<(PeerId, StreamMuxerBox)>,
    listener: Multiaddr,
    /// Address of a relay that counts all bytes in both directions.
    relay: Multiaddr,
    relayed: Arc<AtomicU64>,
}

impl Line {
    async fn new(listen: &str, swarm: &SwarmName) -> Line {
        let transport = || {
            swarm_proof::transport(&Keypair::generate_ed25519(), swarm, None, Default::default())
                .unwrap()
        };
        let mut listening = transport();
        listening.listen_on(ListenerId::next(), listen.parse().unwrap()).unwrap();
        let Some(TransportEvent::NewAddress { listen_addr: listener, .. }) = listening.next().await
        else {
            panic!("the transport does not listen");
        };
        tokio::spawn(echo(listening));
        let relayed = Arc::new(AtomicU64::new(0));
        let relay = if is_tcp(&listener) {
            relay_tcp(socket(&listener), relayed.clone()).await
        } else {
            relay_udp(socket(&listener), relayed.clone()).await
        };
        let relay = listener.replace(1, |_| Some(relay)).unwrap();
        Line { dialler: transport(), listener, relay, relayed }
    }

    /// Returns the time from dialling to the answer to the first byte, in microseconds.
    async fn answers_after(&mut self) -> f64 {
        let began = Instant::now();
        ask(&mut self.dialler, &self.listener).await;
        began.elapsed().as_secs_f64() * 1e6
    }

    /// Returns the number of bytes on the wire from dialling to the answer to the first byte. They
    /// include those of the encryption, but not the headers of IP, TCP and UDP.
    async fn carries(&mut self) -> f64 {
        let before = self.relayed.load(Ordering::Relaxed);
        ask(&mut self.dialler, &self.relay).await;
        (self.relayed.load(Ordering::Relaxed) - before) as f64
    }
}

/// Connects, sends a byte, and waits for the answer.
async fn ask(dialler: &mut Boxed<(PeerId, StreamMuxerBox)>, to: &Multiaddr) {
    let (mut muxer, mut stream) = connect(dialler, to).await;
    let asked = async {
        stream.write_all(&[0]).await?;
        stream.flush().await?;
        stream.read_exact(&mut [0]).await
    };
    driven(&mut muxer, asked).await.unwrap();
}

/// Answers the first byte on each connection with the same byte.
async fn echo(mut listening: Boxed<(PeerId, StreamMuxerBox)>) {
    while let Some(event) = listening.next().await {
        let TransportEvent::Incoming { upgrade, .. } = event else { continue };
        tokio::spawn(async move {
            let (_, mut muxer) = upgrade.await.unwrap();
            let mut stream = next_stream(&mut muxer, Endpoint::Listener).await.unwrap();
            let answered = async {
                let mut byte = [0];
                stream.read_exact(&mut byte).await?;
                stream.write_all(&byte).await?;
                stream.flush().await?;
                // The other end closes the connection.
                stream.read(&mut byte).await
            };
            let _ = driven(&mut muxer, answered).await;
        });
    }
}

/// Forwards connections to `to`, and counts the bytes. Returns the port of the relay.
async fn relay_tcp(to: SocketAddr, count: Arc<AtomicU64>) -> Protocol<'static> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let near = listener.accept().await.unwrap().0;
            let far = TcpStream::connect(to).await;
            let (from, back) = near.into_split();
            let (answers, forth) = far.unwrap().into_split();
            let count = count.clone();
            tokio::spawn(async move {
                tokio::try_join!(copy(from, forth, &count), copy(answers, back, &count))
            });
        }
    });
    Protocol::Tcp(port)
}

async fn copy(
    mut from: impl tokio::io::AsyncRead + Unpin,
    mut to: impl tokio::io::AsyncWrite + Unpin,
    count: &AtomicU64,
) -> io::Result<()> {
    let mut part = [0; 4_096];
    loop {
        let len = from.read(&mut part).await?;
        if len == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        count.fetch_add(len as u64, Ordering::Relaxed);
        to.write_all(&part[..len]).await?;
    }
}

/// Forwards packets between `to` and the latest client, and counts their bytes. Returns the port of
/// the relay.
async fn relay_udp(to: SocketAddr, count: Arc<AtomicU64>) -> Protocol<'static> {
    let near = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let far = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    far.connect(to).await.unwrap();
    let port = near.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut client = to;
        let mut forth = [0; 2_048];
        let mut back = [0; 2_048];
        loop {
            tokio::select! {
                packet = near.recv_from(&mut forth) => {
                    let (len, from) = packet.unwrap();
                    client = from;
                    count.fetch_add(len as u64, Ordering::Relaxed);
                    far.send(&forth[..len]).await.unwrap();
                }
                packet = far.recv(&mut back) => {
                    let len = packet.unwrap();
                    count.fetch_add(len as u64, Ordering::Relaxed);
                    near.send_to(&back[..len], client).await.unwrap();
                }
            }
        }
    });
    Protocol::Udp(port)
}
