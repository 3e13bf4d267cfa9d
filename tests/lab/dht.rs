//! Small distributed hash table like that of BitTorrent (BEP 5). Its nodes run on one public
//! machine of the simulated internet, but have an IP address each. All of them know each other, and
//! every announcement.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::internet::{Internet, Machine};

const PORT: u16 = 6_881;
const NODES: u8 = 12;
/// Maximum number of peers in one answer, so that it fits a packet.
const NAMED: usize = 100;

type Id = [u8; 20];

/// Running distributed hash table.
#[derive(Debug)]
pub struct Dht {
    /// Addresses of the nodes.
    pub nodes: Vec<SocketAddrV4>,
    _machine: Machine,
}

/// State that all nodes share.
struct Shared {
    nodes: Vec<(Id, SocketAddrV4)>,
    /// Peers that an attacker has announced under every key.
    false_peers: Vec<SocketAddrV4>,
    announced: Mutex<Announced>,
}

#[derive(Default)]
struct Announced {
    /// Announced peers, each with its key.
    peers: Vec<(Vec<u8>, SocketAddrV4)>,
    /// Number of answers so far. Each names other peers if not all fit.
    answers: usize,
}

impl Dht {
    /// Starts all nodes. They name the `false_peers` in addition to those that are announced.
    pub fn start(internet: &Internet, false_peers: Vec<SocketAddrV4>) -> Dht {
        let machine = internet.server();
        let [first, second, third, _] = machine.v4().octets();
        let nodes = (0..NODES).map(|number| {
            let ip = Ipv4Addr::new(first, second, third, 10 + number);
            machine.namespace.ip(&format!("addr add {ip}/24 dev eth0"));
            let id: Id = blake3::hash(&[number]).as_bytes()[..20].try_into().unwrap();
            (id, SocketAddrV4::new(ip, PORT))
        });
        let nodes: Vec<(Id, SocketAddrV4)> = nodes.collect();
        let announced = Mutex::default();
        let shared = Arc::new(Shared { nodes: nodes.clone(), false_peers, announced });
        for (id, address) in &nodes {
            let socket = machine.namespace.run(|| UdpSocket::bind(address).unwrap());
            let id = *id;
            let shared = Arc::clone(&shared);
            // The thread ends with the test.
            thread::spawn(move || {
                let mut query = [0; 2_048];
                while let Ok((len, SocketAddr::V4(from))) = socket.recv_from(&mut query) {
                    if let Some(answer) = shared.answer(&id, &query[..len], from) {
                        let _ = socket.send_to(&answer, from);
                    }
                }
            });
        }
        Dht { nodes: nodes.into_iter().map(|(_, address)| address).collect(), _machine: machine }
    }
}

impl Shared {
    /// Handles a query, and returns the answer of the node `me`. All kinds of queries get the same.
    fn answer(&self, me: &Id, query: &[u8], from: SocketAddrV4) -> Option<Vec<u8>> {
        let transaction = after(query, "1:t4:")?.get(..4)?;
        let key = after(query, "9:info_hash20:").and_then(|rest| rest.get(..20));
        let mut announced = self.announced.lock().unwrap();
        if let (Some(key), Some(port)) = (key, after(query, "4:porti")) {
            let digits = port.split(|byte| *byte == b'e').next()?;
            let port = str::from_utf8(digits).ok()?.parse().ok()?;
            let peer = (key.to_vec(), SocketAddrV4::new(*from.ip(), port));
            if !announced.peers.contains(&peer) {
                announced.peers.push(peer);
            }
        }
        let own = announced.peers.iter().filter(|(under, _)| Some(&under[..]) == key);
        let peers: Vec<_> =
            own.map(|(_, peer)| *peer).chain(self.false_peers.iter().copied()).collect();
        let skipped = announced.answers * NAMED;
        announced.answers += 1;
        let named = (0..peers.len().min(NAMED)).map(|at| peers[(skipped + at) % peers.len()]);

        let peers: Vec<u8> =
            named.flat_map(|peer| [&b"6:"[..], &endpoint(peer)].concat()).collect();
        let nodes = self.nodes.iter().flat_map(|(id, at)| [&id[..], &endpoint(*at)].concat());
        let nodes: Vec<u8> = nodes.collect();
        let len = format!("5:nodes{}:", nodes.len());
        let head = [&b"d1:rd2:id20:"[..], me, len.as_bytes(), &nodes].concat();
        let tail = [&b"5:token1:x6:valuesl"[..], &peers, b"ee1:t4:", transaction, b"1:y1:re"];
        Some([head, tail.concat()].concat())
    }
}

/// Returns the rest of a message after the first occurrence of `name`.
fn after<'a>(message: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let at = message.windows(name.len()).position(|part| part == name.as_bytes())?;
    Some(&message[at + name.len()..])
}

/// Encodes the address of a peer or of a node.
fn endpoint(address: SocketAddrV4) -> [u8; 6] {
    let [a, b, c, d] = address.ip().octets();
    let [high, low] = address.port().to_be_bytes();
    [a, b, c, d, high, low]
}
