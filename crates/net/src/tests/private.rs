//! Tests of private swarms: a node gives nothing to a peer that does not know the swarm's key.
#![allow(unreachable_code, reason = "`NetworkBehaviour` derives it for parts without events")]

use std::collections::HashSet;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::Poll;

use futures::future::poll_fn;
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::core::Endpoint;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, SubstreamBox};
use libp2p::core::transport::{Boxed, DialOpts, PortUse};
use libp2p::identity::Keypair;
use libp2p::kad::store::MemoryStore;
use libp2p::kad::{self, QueryResult};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{PeerId, StreamProtocol, SwarmBuilder, Transport, identify, ping, tcp, yamux};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};

use super::*;
use crate::SwarmName;
use crate::connecting::swarm_proof::{self, next_stream};
use crate::naming::addr;

pub(super) const TRANSPORTS: [&str; 2] = ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"];

/// Beginning of every negotiation between two libp2p nodes, and of its answer.
const HEADER: &[u8] = b"\x13/multistream/1.0.0\n";
/// Request for a list of all protocols.
const LIST: &[u8] = b"\x13/multistream/1.0.0\n\x03ls\n";

/// Returns the configuration of a node that listens on one transport only.
pub(super) fn at(listen: &str, swarm: &SwarmName, peers: Vec<PeerAddr>) -> Config {
    Config { swarm: swarm.clone(), listen: vec![listen.parse().unwrap()], peers, ..config() }
}

/// Returns the IP address and port of a multiaddress.
pub(super) fn socket(address: &Multiaddr) -> SocketAddr {
    let port = address.iter().find_map(|part| match part {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(port),
        _ => None,
    });
    SocketAddr::new(addr::ip(address).unwrap(), port.unwrap())
}

/// Connects to a node, and opens a substream.
pub(super) async fn connect(
    transport: &mut Boxed<(PeerId, StreamMuxerBox)>,
    to: &Multiaddr,
) -> (StreamMuxerBox, SubstreamBox) {
    let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    let (_, mut muxer) = transport.dial(to.clone(), options).unwrap().await.unwrap();
    let stream = next_stream(&mut muxer, Endpoint::Dialer).await.unwrap();
    (muxer, stream)
}

/// Runs `work` on a substream. Meanwhile, the connection must be polled, or no byte would move. It
/// is not polled for further substreams.
pub(super) async fn driven<T>(
    muxer: &mut StreamMuxerBox,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut work = pin!(work);
    poll_fn(|cx| {
        if let Poll::Ready(done) = work.as_mut().poll(cx) {
            return Poll::Ready(done);
        }
        while let Poll::Ready(event) = Pin::new(&mut *muxer).poll(cx) {
            event?;
        }
        Poll::Pending
    })
    .await
}

/// Sends `words` to a node on a new encrypted connection, as a client that belongs to `swarm`.
/// Returns everything that the node answers.
async fn answer(node: &Node, swarm: &SwarmName, words: &[u8]) -> Vec<u8> {
    let mut transport =
        swarm_proof::transport(&Keypair::generate_ed25519(), swarm, None, Default::default())
            .unwrap();
    let (mut muxer, mut stream) = connect(&mut transport, &node.multiaddr()).await;
    let mut heard = Vec::new();
    let talk = async {
        let asked = async {
            stream.write_all(words).await?;
            stream.close().await?;
            stream.read_to_end(&mut heard).await
        };
        // A node that closes the connection causes an error. What arrived before is still there.
        let _ = driven(&mut muxer, asked).await;
        let _ = stream.read_to_end(&mut heard).await;
    };
    timeout(DEADLINE, talk).await.expect("the node closes the stream");
    heard
}

async fn peers(node: &Node) -> Vec<NodeId> {
    node.net.peers().await.iter().map(|peer| peer.node).collect()
}

#[tokio::test]
async fn only_nodes_with_the_key_meet() {
    let public: SwarmName = "lab".parse().unwrap();
    let lab = public.with_new_key();
    for listen in TRANSPORTS {
        let one = Node::new(at(listen, &lab, Vec::new())).await;
        // Both strangers are in swarms of the same name.
        for swarm in [&public, &public.with_new_key()] {
            let stranger = Node::new(at(listen, swarm, vec![one.addr()])).await;
            let known = vec![stranger.addr(), one.addr()];
            let member = Node::new(at(listen, &lab, known)).await;
            let mut unreached = member.net.unreached();
            let refused = unreached.wait_for(|all| {
                let reason = "has not proved the key of the swarm lab";
                all.iter().any(|at| at.peer == stranger.addr() && at.reason.contains(reason))
            });
            timeout(DEADLINE, refused).await.expect("the stranger is refused").unwrap();
            eventually("the members have met", || async { peers(&member).await == [one.id()] })
                .await;
            assert_eq!(peers(&stranger).await, []);
            assert!(!peers(&one).await.contains(&stranger.id()));
        }
    }
}

#[tokio::test]
async fn a_node_answers_nobody_without_the_key() {
    let public: SwarmName = "lab".parse().unwrap();
    let private = public.with_new_key();
    for listen in TRANSPORTS {
        let open = Node::new(at(listen, &public, Vec::new())).await;
        let closed = Node::new(at(listen, &private, Vec::new())).await;
        for (node, swarm) in [(&open, &public), (&closed, &private)] {
            let protocols = answer(node, swarm, LIST).await;
            assert!(String::from_utf8_lossy(&protocols).contains("/essaim/"), "{protocols:?}");
        }
        // The last words have the form of a proof, like those of another private swarm's members.
        for words in [LIST, b"\x01", &[1; 49], &[1; 200]] {
            assert_eq!(answer(&closed, &public, words).await, b"", "to {words:?} on {listen}");
        }
    }
}

#[tokio::test]
async fn a_port_scanner_learns_nothing() {
    let lab = "secret-lab".parse::<SwarmName>().unwrap().with_new_key();
    let [tcp, quic] = TRANSPORTS.map(|listen| at(listen, &lab, Vec::new()));
    let tcp = Node::new(tcp).await;
    let quic = Node::new(quic).await;
    let scans = [&b"GET / HTTP/1.1\r\n\r\n"[..], b"SSH-2.0-scanner\r\n", &[0; 100], &[255; 100]];
    // The node offers encryption to libp2p clients.
    let tls = [HEADER, b"\x0d\x0b/tls/1.0.0\n\n"].concat();
    for (words, expected) in scans.map(|words| (words, &b""[..])).into_iter().chain([(LIST, &*tls)])
    {
        let mut heard = Vec::new();
        let scan = async {
            let mut stream = TcpStream::connect(socket(&tcp.multiaddr())).await.unwrap();
            stream.write_all(words).await.unwrap();
            // The node may have closed the connection already.
            let _ = stream.shutdown().await;
            let _ = stream.read_to_end(&mut heard).await;
        };
        timeout(DEADLINE, scan).await.expect("the node closes the connection");
        assert_eq!(heard, expected, "to {words:?}");
    }

    let scanner = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    scanner.connect(socket(&quic.multiaddr())).await.unwrap();
    for words in scans {
        scanner.send(words).await.unwrap();
    }
    // Every QUIC server answers an unknown version with those that it supports (RFC 9000, 6.1). The
    // node handles packets in order, so it has not answered the others if this answer is the first.
    let mut unknown = [0; 1_200];
    unknown[..6].copy_from_slice(&[0xc0, 0xab, 0xcd, 0xef, 0x01, 8]);
    scanner.send(&unknown).await.unwrap();
    let mut heard = [0; 1_500];
    let len = timeout(DEADLINE, scanner.recv(&mut heard)).await.expect("an answer").unwrap();
    assert_eq!(heard[1..5], [0; 4], "not a list of versions");
    // After 15 bytes with the identifiers of the connection, there are only versions of four bytes.
    let versions: Vec<&[u8]> = heard[15..len].chunks(4).collect();
    assert!(versions.contains(&&[0, 0, 0, 1][..]), "{versions:?}");
    assert!(!heard.windows(6).any(|part| part == b"essaim" || part == b"secret"));
}

/// The protocols of a libp2p client that knows nothing of private swarms.
#[derive(NetworkBehaviour)]
struct Plain {
    identify: identify::Behaviour,
    kad: kad::Behaviour<MemoryStore>,
    ping: ping::Behaviour,
}

#[tokio::test]
async fn a_plain_libp2p_client_learns_nothing() {
    let lab = "lab".parse::<SwarmName>().unwrap().with_new_key();
    for listen in TRANSPORTS {
        let node = Node::new(at(listen, &lab, Vec::new())).await;
        let mut client = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), libp2p_tls::Config::new, yamux::Config::default)
            .unwrap()
            .with_quic()
            .with_behaviour(|key| {
                let me = key.public().to_peer_id();
                let dht = kad::Config::new(StreamProtocol::new("/essaim/lab/kad/1"));
                Plain {
                    identify: identify::Behaviour::new(identify::Config::new(
                        "/plain".to_owned(),
                        key.public(),
                    )),
                    kad: kad::Behaviour::with_config(me, MemoryStore::new(me), dht),
                    ping: ping::Behaviour::default(),
                }
            })
            .unwrap()
            .build();
        // The query connects to the node.
        let dht = &mut client.behaviour_mut().kad;
        dht.add_address(&addr::peer_id(node.id()), node.multiaddr());
        dht.get_closest_peers(PeerId::random());
        let asked = async {
            loop {
                match client.select_next_some().await {
                    SwarmEvent::Behaviour(PlainEvent::Identify(identify::Event::Received {
                        info,
                        ..
                    })) => panic!("a stranger has learnt {info:?}"),
                    SwarmEvent::Behaviour(PlainEvent::Ping(ping::Event {
                        result: Ok(_), ..
                    })) => {
                        panic!("a stranger has got an answer to a ping")
                    }
                    SwarmEvent::Behaviour(PlainEvent::Kad(
                        kad::Event::OutboundQueryProgressed {
                            result: QueryResult::GetClosestPeers(found),
                            ..
                        },
                    )) => return found.unwrap().peers,
                    _ => {}
                }
            }
        };
        let found = timeout(DEADLINE, asked).await.expect("the query ends");
        assert!(found.is_empty(), "{found:?}");
        assert_eq!(peers(&node).await, []);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_a_private_swarm_find_blobs_on_its_dht() {
    let lab = "lab".parse::<SwarmName>().unwrap().with_new_key();
    let blob = BlobId::of(b"one");
    let middle = Node::new(at(TRANSPORTS[0], &lab, Vec::new())).await;
    let mut holder = Node::new(at(TRANSPORTS[0], &lab, vec![middle.addr()])).await;
    holder.up(middle.id()).await;
    holder.net.provide([blob]).await;
    let taker = Node::new(at(TRANSPORTS[0], &lab, vec![middle.addr()])).await;
    eventually("the provider is found", || async {
        taker.net.providers(blob).await == HashSet::from([holder.id()])
    })
    .await;
}
