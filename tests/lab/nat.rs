//! Kinds of routers between a machine and the internet, as rules for the packet filter of Linux.
//! Most of them translate addresses (NAT).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use crate::begin;
use crate::internet::{Internet, Machine, PORT};

/// Port that a router shows to the internet instead of [`PORT`], if it changes the port.
const OUTSIDE_PORT: u16 = 24_001;

/// Rules of all routers that translate IPv4 addresses. The interface `lan` leads to the machine,
/// and `wan` to the internet. The rules of a certain kind are added to the empty chains.
const ROUTER: &str = r#"
table ip nat {
    chain early { type filter hook forward priority -1; }
    chain forward {
        type filter hook forward priority 0; policy drop;
        iifname "lan" accept
        ct state established,related accept
        ct status dnat accept
    }
    chain input {
        type filter hook input priority 0;
        iifname "wan" drop
    }
    chain incoming { }
    chain prerouting {
        type nat hook prerouting priority -100;
        iifname "wan" goto incoming
    }
    chain outgoing { }
    chain postrouting {
        type nat hook postrouting priority 100;
        oifname "wan" goto outgoing
    }
}
"#;

/// The port stays the same, unless another connection to the same destination uses it.
const SAME_PORT: &str = "
add rule ip nat outgoing masquerade
";

const RANDOM_PORT: &str = "
add rule ip nat outgoing masquerade fully-random
";

const OTHER_PORT: &str = "
add rule ip nat outgoing meta l4proto { tcp, udp } th sport $inside masquerade to :$outside
add rule ip nat outgoing masquerade
";

/// Admits packets from all addresses to which the machine has sent something.
const ADMIT_CONTACTED: &str = r#"
add set ip nat contacted { type ipv4_addr; flags dynamic, timeout; timeout 2m; }
add rule ip nat early iifname "lan" update @contacted { ip daddr }
add rule ip nat incoming ip saddr @contacted meta l4proto { tcp, udp } th dport $outside \
    dnat to $host:$inside
"#;

/// Admits packets to all ports from which the machine has sent something.
const ADMIT_ALL: &str = r#"
add set ip nat mapped { type inet_proto . inet_service; flags dynamic, timeout; timeout 2m; }
add rule ip nat early iifname "lan" update @mapped { meta l4proto . th sport }
add rule ip nat incoming meta l4proto . th dport @mapped dnat to $host
"#;

const BLOCK_UDP: &str = "
add rule ip nat early meta l4proto udp drop
";

/// Rules of a router that translates no addresses, but admits only answers.
const FIREWALL: &str = r#"
table ip6 firewall {
    chain forward {
        type filter hook forward priority 0; policy drop;
        iifname "lan" accept
        ct state established,related accept
    }
}
"#;

/// Kind of router between a machine and the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Nat {
    /// Router of most homes. It keeps the port, and admits answers only.
    PortRestricted,
    /// Router that changes the port, in the same way for all destinations. It admits packets from
    /// all addresses that the machine has contacted.
    EndpointIndependent,
    /// Router that chooses a random port for each destination, and admits answers only.
    Symmetric,
    /// Router that admits all packets to a port that the machine has used.
    FullCone,
    /// Two routers: that of a home, and that of its provider, which changes the port (CGNAT).
    Carrier,
    /// Router that blocks UDP, as in some companies.
    NoUdp,
    /// Router that gives the machine a public IPv6 address only. It admits answers only.
    Ipv6,
}

/// Part of the other side's address on which a decision of a router depends (RFC 4787).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependence {
    /// The decision is the same for all addresses and ports: endpoint-independent.
    Nothing,
    /// The decision depends on the IP address: address-dependent.
    Address,
    /// The decision depends on the IP address and on the port: address and port-dependent.
    AddressAndPort,
}

impl Nat {
    /// All kinds of routers.
    pub const ALL: [Nat; 7] = [
        Nat::PortRestricted,
        Nat::EndpointIndependent,
        Nat::Symmetric,
        Nat::FullCone,
        Nat::Carrier,
        Nat::NoUdp,
        Nat::Ipv6,
    ];

    /// Returns what the choice of the outside port for UDP depends on, and then what the admission
    /// of a packet depends on. `None` if no UDP passes.
    pub fn behaviour(self) -> Option<(Dependence, Dependence)> {
        use Dependence::{Address, AddressAndPort, Nothing};
        match self {
            Nat::PortRestricted | Nat::Carrier | Nat::Ipv6 => Some((Nothing, AddressAndPort)),
            Nat::EndpointIndependent => Some((Nothing, Address)),
            Nat::Symmetric => Some((AddressAndPort, AddressAndPort)),
            Nat::FullCone => Some((Nothing, Nothing)),
            Nat::NoUdp => None,
        }
    }

    /// True if two machines behind such routers can connect directly over UDP, at the latest when
    /// both send at the same time (hole punching). Either each knows the port of the other, or one
    /// of them admits packets from unexpected ports.
    pub fn can_connect(self, other: Nat) -> bool {
        let (Some(one), Some(two)) = (self.behaviour(), other.behaviour()) else { return false };
        let are_known = [one, two].iter().all(|(port, _)| *port == Dependence::Nothing);
        let is_open = [one, two].iter().any(|(_, admits)| *admits < Dependence::AddressAndPort);
        (self == Nat::Ipv6) == (other == Nat::Ipv6) && (are_known || is_open)
    }

    /// Returns the port at which the internet sees the port [`PORT`] of a machine. For a symmetric
    /// router, the result is a guess.
    pub fn outside_port(self) -> u16 {
        match self {
            Nat::EndpointIndependent | Nat::Carrier => OUTSIDE_PORT,
            _ => PORT,
        }
    }

    /// Returns the rules of each router between the machine `host` and the internet, beginning with
    /// the nearest to the machine.
    pub fn rules(self, host: Ipv4Addr) -> Vec<String> {
        let router = |rules: &[&str]| {
            let names = format!(
                "define host = {host}\ndefine inside = {PORT}\ndefine outside = {OUTSIDE_PORT}"
            );
            [names.as_str(), ROUTER, &rules.concat()].concat()
        };
        match self {
            Nat::PortRestricted => vec![router(&[SAME_PORT])],
            Nat::EndpointIndependent => vec![router(&[OTHER_PORT, ADMIT_CONTACTED])],
            Nat::Symmetric => vec![router(&[RANDOM_PORT])],
            Nat::FullCone => vec![router(&[SAME_PORT, ADMIT_ALL])],
            Nat::Carrier => vec![router(&[SAME_PORT]), router(&[OTHER_PORT])],
            Nat::NoUdp => vec![router(&[SAME_PORT, BLOCK_UDP])],
            Nat::Ipv6 => vec![FIREWALL.to_owned()],
        }
    }
}

impl fmt::Display for Nat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Nat::PortRestricted => "port-restricted",
            Nat::EndpointIndependent => "endpoint-independent",
            Nat::Symmetric => "symmetric",
            Nat::FullCone => "full cone",
            Nat::Carrier => "CGNAT",
            Nat::NoUdp => "UDP blocked",
            Nat::Ipv6 => "IPv6 only",
        })
    }
}

#[test]
fn routers_behave_as_their_kind_says() {
    let Some(_turn) = begin() else { return };
    let internet = Internet::new();
    let servers = [internet.server(), internet.server()];
    let homes = Nat::ALL.map(|nat| (nat, internet.home(nat)));
    for (nat, home) in &homes {
        assert_eq!(probe(&servers, home), nat.behaviour(), "{nat}");
    }
}

/// Finds out what the decisions of a home's router depend on, in the same way as RFC 5780. Returns
/// the same as [`Nat::behaviour`].
fn probe(servers: &[Machine; 2], home: &Machine) -> Option<(Dependence, Dependence)> {
    let is_v6 = home.ips()[0].is_ipv6();
    let bind = |server: &Machine, port: u16| {
        let ip = server.ips().into_iter().find(|ip| ip.is_ipv6() == is_v6).unwrap();
        socket(server, SocketAddr::new(ip, port))
    };
    let first = bind(&servers[0], 3_478);
    let other_port = bind(&servers[0], 3_479);
    let other_address = bind(&servers[1], 3_478);
    let all: IpAddr =
        if is_v6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let client = socket(home, SocketAddr::new(all, PORT));
    // Returns the outside address of the client. A new interface may lose packets for a second.
    let contact = |server: &UdpSocket| {
        (0..30).find_map(|_| {
            let _ = client.send_to(b"contact", server.local_addr().unwrap());
            sender(server)
        })
    };

    let outside = contact(&first)?;
    for server in [&other_port, &other_address] {
        server.send_to(b"unexpected", outside).unwrap();
    }
    let admitted: Vec<_> = std::iter::from_fn(|| sender(&client)).collect();
    let admission = if admitted.contains(&other_address.local_addr().unwrap()) {
        Dependence::Nothing
    } else if admitted.is_empty() {
        Dependence::AddressAndPort
    } else {
        Dependence::Address
    };
    // A router that draws its ports can draw the same one twice.
    let third_port = bind(&servers[0], 3_480);
    let is_kept = contact(&other_port)? == outside && contact(&third_port)? == outside;
    let port = match (is_kept, contact(&other_address)? == outside) {
        (true, true) => Dependence::Nothing,
        (true, false) => Dependence::Address,
        (false, _) => Dependence::AddressAndPort,
    };
    Some((port, admission))
}

fn socket(machine: &Machine, address: SocketAddr) -> UdpSocket {
    let socket = machine.namespace.run(|| UdpSocket::bind(address).unwrap());
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    socket
}

/// Receives a packet and returns the address of its sender. Returns `None` if there is none for a
/// while.
fn sender(socket: &UdpSocket) -> Option<SocketAddr> {
    socket.recv_from(&mut [0; 16]).ok().map(|(_, from)| from)
}
