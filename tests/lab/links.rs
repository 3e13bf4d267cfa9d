//! Simulated network with slow links, made of Linux network namespaces. Its switch is a bridge in a
//! namespace of its own. Each peer has a namespace and a pair of virtual interfaces whose ends both
//! send at most at the given rate. TCP uses the congestion control CUBIC, the default of most
//! machines, as the losses in short queues depend on it.

use std::fs;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::thread::{Scope, ScopedJoinHandle};

use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType};
use rustix::net::{eth, recv, socket_with, sockopt};

use crate::namespace::{self, Namespace, call};

/// Returns the reason why this machine cannot create slow links, or `None` if it can.
pub fn missing() -> Option<String> {
    namespace::missing().or_else(|| {
        let shaped = shape(&Namespace::new("trial"), "lo", 1);
        shaped.err().map(|reason| format!("no slow links: {reason}"))
    })
}

/// Network switch with the peers that are connected to it. They are removed when dropped.
#[derive(Debug)]
pub struct Links {
    bridge: Namespace,
    peers: Vec<Namespace>,
}

impl Links {
    /// Creates `peers` peers that send and receive at `mbit` Mbit/s.
    pub fn new(peers: usize, mbit: u64) -> Links {
        let bridge = Namespace::new("bridge");
        bridge.ip("link add br0 type bridge\naddr add 10.77.0.254/24 dev br0\nlink set br0 up");
        let mut links = Links { bridge, peers: Vec::new() };
        for peer in 0..peers {
            let port = format!("port{peer}");
            let address = links.address(peer);
            let namespace = Namespace::new(&peer.to_string());
            links.bridge.connect(&port, &namespace, "eth0");
            links.bridge.ip(&format!("link set {port} master br0"));
            namespace.ip(&format!(
                "addr add {address}/24 dev eth0\n\
                 route replace 10.77.0.0/24 dev eth0 src {address} congctl cubic"
            ));
            for (end, interface) in [(&links.bridge, port.as_str()), (&namespace, "eth0")] {
                shape(end, interface, mbit).unwrap_or_else(|reason| panic!("{reason}"));
            }
            links.peers.push(namespace);
        }
        links
    }

    /// Returns the number of peers.
    pub fn peers(&self) -> usize {
        self.peers.len()
    }

    /// Returns the namespace of a peer.
    pub fn namespace(&self, peer: usize) -> &Namespace {
        &self.peers[peer]
    }

    /// Returns the address of a peer.
    pub fn address(&self, peer: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, peer as u8 + 1)
    }

    /// Returns the address of the network switch. Its own link is fast; only the links of peers are
    /// slow.
    pub fn switch_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, 254)
    }

    /// Returns a command that runs `program` in the network namespace of `peer`.
    pub fn command(&self, peer: usize, program: impl AsRef<std::ffi::OsStr>) -> Command {
        self.peers[peer].command(program)
    }

    /// Runs the function `what` in the network namespace of `peer`, on a thread of its own.
    pub fn at<'scope, T: Send + 'scope>(
        &self,
        scope: &'scope Scope<'scope, '_>,
        peer: usize,
        what: impl FnOnce() -> T + Send + 'scope,
    ) -> ScopedJoinHandle<'scope, T> {
        scope.spawn(self.peers[peer].inside(what))
    }

    /// Runs the function `what` at the network switch, on a thread of its own.
    pub fn at_switch(&self, what: impl FnOnce() + Send + 'static) {
        std::thread::spawn(self.bridge.inside(what));
    }

    /// Starts to record all packets that pass the network switch.
    pub fn eavesdropper(&self) -> Eavesdropper {
        let socket = self.bridge.run(|| {
            let flags = SocketFlags::NONBLOCK;
            socket_with(AddressFamily::PACKET, SocketType::RAW, flags, Some(eth::ALL)).unwrap()
        });
        sockopt::set_socket_recv_buffer_size_force(&socket, 64 << 20).unwrap();
        Eavesdropper(socket)
    }

    /// Returns the number of bytes that `peer` has sent, including all headers.
    pub fn sent(&self, peer: usize) -> u64 {
        self.peers[peer].traffic().sent
    }

    /// Returns the number of other peers to which `peer` has a TCP connection.
    pub fn connected(&self, peer: usize) -> usize {
        let read = || fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
        let table = self.peers[peer].run(read);
        let rows = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        let others = rows
            .filter(|row| row[3] == "01")
            .filter_map(|row| row[2].split(':').next().map(str::to_owned));
        others.collect::<std::collections::HashSet<_>>().len()
    }
}

/// Socket that has received all packets since its creation. The system keeps them until they are
/// read.
#[derive(Debug)]
pub struct Eavesdropper(OwnedFd);

impl Eavesdropper {
    /// Returns the packets recorded so far. A packet occurs more than once, as it passes several
    /// interfaces of the switch.
    pub fn packets(self) -> Vec<Vec<u8>> {
        let mut packets = Vec::new();
        let mut packet = vec![0; 128 << 10];
        loop {
            match recv(&self.0, &mut packet[..], RecvFlags::empty()) {
                Ok((len, _)) => packets.push(packet[..len].to_vec()),
                Err(Errno::AGAIN) => return packets,
                Err(error) => panic!("the packets cannot be read: {error}"),
            }
        }
    }
}

/// Limits the rate of a network interface, with a queue of 50 ms like that of a home router.
fn shape(namespace: &Namespace, interface: &str, mbit: u64) -> Result<(), String> {
    let rate = format!("{mbit}mbit");
    let qdisc = [
        "qdisc", "add", "dev", interface, "root", "tbf", "rate", &rate, "burst", "64kb", "latency",
        "50ms",
    ];
    call("tc", &[&["-n", namespace.name()], &qdisc[..]].concat())
}
