//! Client of BitTorrent's DHT, based on the crate `mainline`. The client has a thread and a socket
//! of its own. They exist only while this node searches for peers or announces itself.

use std::collections::HashSet;
use std::net::{SocketAddr, SocketAddrV4};

use futures::future::{join_all, try_join};
use futures::{FutureExt, StreamExt};
use libp2p::Multiaddr;
use mainline::async_dht::AsyncDht;
use mainline::{DEFAULT_BOOTSTRAP_NODES, Dht, Id};
use tokio::net::lookup_host;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::candidates::{Named, quic};
use crate::limits;
use crate::naming::reach::{self, Reach};
use crate::tuning::{CONNECTIONS, DISCOVERY};

#[derive(Debug)]
pub(super) struct DhtClient {
    /// Nodes through which the client enters the DHT, as `HOST:PORT`.
    bootstrap: Vec<String>,
    running: Option<Running>,
}

/// A client that has entered the DHT. Its thread ends soon after the drop.
#[derive(Debug)]
struct Running {
    dht: AsyncDht,
    since: Instant,
    /// Address of the node through which the client has entered the DHT. If there are several, the
    /// nearest one.
    entrance: Multiaddr,
}

impl DhtClient {
    /// Creates a client that enters the DHT through the nodes `bootstrap`, as `HOST:PORT`. If the
    /// list is empty, it enters through well-known nodes.
    pub(super) fn new(mut bootstrap: Vec<String>) -> DhtClient {
        if bootstrap.is_empty() {
            bootstrap = DEFAULT_BOOTSTRAP_NODES.map(str::to_owned).into();
        }
        DhtClient { bootstrap, running: None }
    }

    /// Returns the addresses of the peers that are announced under `key`. Afterwards, announces
    /// there that this machine listens on `port`. Returns `None` if no node of the DHT has
    /// answered. The client keeps running for the next lookup, until [`DhtClient::stop`].
    pub(super) async fn meet(&mut self, key: Id, port: Option<u16>) -> Option<Named> {
        let is_young = |running: &Running| running.since.elapsed() < DISCOVERY.mainline_client;
        let running = match self.running.take().filter(is_young) {
            Some(running) => running,
            None => Running::start(&self.bootstrap).await?,
        };
        let mut named = Named::new();
        match timeout(DISCOVERY.mainline_lookup, running.meet(key, port, &mut named)).await {
            Ok(Some(0)) => return None,
            Ok(Some(_)) => self.running = Some(running),
            // Only hostile nodes answer so often, or keep a lookup busy for so long. The client
            // stops, as it would otherwise go on with this lookup.
            Ok(None) | Err(_) => tracing::debug!("gave up a lookup in BitTorrent's DHT"),
        }
        Some(named)
    }

    pub(super) fn stop(&mut self) {
        self.running = None;
    }
}

impl Running {
    async fn start(bootstrap: &[String]) -> Option<Running> {
        let resolve = |name| timeout(CONNECTIONS.resolve, lookup_host(name));
        let resolved = join_all(bootstrap.iter().map(resolve)).await;
        let addresses = resolved.into_iter().flatten().flatten().flatten();
        let addresses = addresses.filter_map(|address| match address {
            SocketAddr::V4(address) => Some(address),
            SocketAddr::V6(_) => None,
        });
        let addresses: Vec<SocketAddrV4> = addresses.collect();
        let entrance = addresses.iter().map(|address| quic(*address)).min_by_key(Reach::of)?;
        // Port 0 means any free port. The usual one is left to BitTorrent clients.
        let build = move || Dht::builder().bootstrap(&addresses).port(0).build();
        let dht = spawn_blocking(build).await.ok()?.ok()?.as_async();
        Some(Running { dht, since: Instant::now(), entrance })
    }

    /// Adds the addresses that are announced under `key` to `named`, and announces `port` there.
    /// Returns the number of DHT nodes that have answered, or `None` if there are too many.
    async fn meet(&self, key: Id, port: Option<u16>, named: &mut Named) -> Option<usize> {
        let mut answers = self.dht.get_peers(key);
        let collect = async {
            for _ in 0..limits::MAINLINE_ANSWERS {
                let Some(addresses) = answers.next().await else { return Ok(()) };
                let known = addresses.into_iter().filter(|address| self.can_know(*address));
                for address in known.collect::<HashSet<_>>() {
                    *named.entry(address).or_default() += 1;
                }
            }
            Err(())
        };
        // Both results come from the same lookup.
        let nodes = self.dht.get_closest_nodes(key).map(Ok);
        let ((), nodes) = try_join(collect, nodes).await.ok()?;
        if nodes.len() > limits::MAINLINE_ANSWERS {
            return None;
        }
        if let Some(port) = port
            && !nodes.is_empty()
            && let Err(error) = self.dht.announce_peer(key, Some(port)).await
        {
            tracing::debug!(%error, "not announced in BitTorrent's DHT");
        }
        Some(nodes.len())
    }

    /// True if the DHT can know a machine at `address`, see [`reach::worth_dialling`]. A DHT on the
    /// internet cannot know this machine by a loopback address, nor others in its local network.
    fn can_know(&self, address: SocketAddrV4) -> bool {
        !reach::worth_dialling(&[quic(address)], &self.entrance).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::array;
    use std::net::Ipv4Addr;

    use mainline::Testnet;
    use tokio::net::UdpSocket;

    use super::*;

    const KEY: [u8; 20] = [0x55; 20];

    #[tokio::test]
    async fn a_dht_on_the_internet_cannot_name_this_machine() {
        let dht = Testnet::builder(8).build().expect("a DHT");
        let mut client = DhtClient::new(dht.bootstrap.clone());
        assert_eq!(client.meet(KEY.into(), Some(4_001)).await, Some(Named::new()));
        let here = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 4_001);
        let named = client.meet(KEY.into(), None).await.expect("answers");
        assert_eq!(named.keys().collect::<Vec<_>>(), [&here]);
        let running = client.running.as_mut().expect("a running client");
        running.entrance = quic(SocketAddrV4::new([8, 8, 8, 8].into(), 6_881));
        assert_eq!(client.meet(KEY.into(), None).await, Some(Named::new()));
    }

    /// The crate decodes messages recursively. It reads at most 2,048 bytes of a packet.
    #[tokio::test]
    async fn a_deeply_nested_packet_does_not_exhaust_the_stack() {
        let dht = Testnet::builder(1).build().expect("a DHT");
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a socket");
        let packet = [b"d1:x", &b"l".repeat(2_044)[..]].concat();
        socket.send_to(&packet, &dht.bootstrap[0]).await.expect("a sent packet");
        let mut client = DhtClient::new(dht.bootstrap.clone());
        assert_eq!(client.meet(KEY.into(), None).await, Some(Named::new()));
    }

    /// Starts `count` hostile nodes, and returns the address of the first one. Each answers with
    /// nodes that are nearer to the key than itself.
    async fn hostile_dht(count: u16) -> String {
        let bind = |_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0));
        let sockets: Vec<_> = join_all((0..count).map(bind)).await;
        let sockets: Vec<_> = sockets.into_iter().map(|socket| socket.expect("a socket")).collect();
        let port = |socket: &UdpSocket| socket.local_addr().expect("an address").port();
        let ports: Vec<u16> = sockets.iter().map(port).collect();
        let id = |number: usize| -> [u8; 20] {
            let [high, low] = (count - number as u16).to_be_bytes();
            array::from_fn(|at| KEY[at] ^ [high, low, 0][at.min(2)])
        };
        for (number, socket) in sockets.into_iter().enumerate() {
            let nearer = (number + 1..ports.len()).take(20).flat_map(|nearer| {
                [&id(nearer)[..], &[127, 0, 0, 1], &ports[nearer].to_be_bytes()].concat()
            });
            let nodes: Vec<u8> = nearer.collect();
            let len = format!("5:nodes{}:", nodes.len());
            let start = [b"d1:rd2:id20:", &id(number)[..], len.as_bytes(), &nodes].concat();
            tokio::spawn(async move {
                let mut query = [0; 1_500];
                while let Ok((len, client)) = socket.recv_from(&mut query).await {
                    let name = query[..len].windows(5).rposition(|part| part == b"1:t4:");
                    let number = &query[name.expect("a number") + 5..][..4];
                    let answer = [&start[..], b"5:token1:xe1:t4:", number, b"1:y1:re"].concat();
                    let _ = socket.send_to(&answer, client).await;
                }
            });
        }
        format!("127.0.0.1:{}", ports[0])
    }

    #[tokio::test]
    async fn a_lookup_with_too_many_answers_is_given_up() {
        let entrance = hostile_dht(300).await;
        let mut client = DhtClient::new(vec![entrance]);
        // The announcement would make the crate panic.
        assert_eq!(client.meet(KEY.into(), Some(4_001)).await, Some(Named::new()));
        assert!(client.running.is_none());
    }
}
