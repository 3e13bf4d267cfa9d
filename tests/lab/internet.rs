//! Simulated internet. Its backbone is a router that connects public machines and the routers of
//! homes. Nothing in it reaches the real internet.
//!
//! Nodes treat addresses for documentation as useless, so the machines have public ones: 11.0.N.2
//! and 2a00:N::2, where N is the number of the machine's site. Machines behind NATs all have the
//! same private address, as in reality.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering};

use crate::namespace::{self, Namespace, call};
use crate::nat::Nat;

/// Port on which each node listens for TCP and QUIC.
pub const PORT: u16 = 4_001;

/// A rule that looks at connections makes the system record them.
const RECORDED: &str = "
table inet recorded {
    chain forward {
        type filter hook forward priority 0;
        ct state new accept
    }
}
";

/// Returns the reason why this machine cannot simulate the internet, or `None` if it can.
pub fn missing() -> Option<String> {
    namespace::missing().or_else(|| {
        let reason = call("nft", &["--version"]).err()?;
        Some(format!("{reason}; on Debian: apt-get install nftables"))
    })
}

/// Simulated internet. It is removed when dropped.
#[derive(Debug)]
pub struct Internet {
    backbone: Namespace,
    /// Number of sites that were connected so far.
    sites: AtomicU8,
}

/// Machine in the simulated internet. It is removed when dropped.
#[derive(Debug)]
pub struct Machine {
    /// Network namespace of the machine. Its only interface is `eth0`.
    pub namespace: Namespace,
    /// Kind of the machine's router; `None` if the machine is public.
    nat: Option<Nat>,
    /// Routers between the machine and the backbone, beginning with the nearest to the machine.
    routers: Vec<Namespace>,
    site: u8,
    /// Number of homes in which the machine has been.
    homes: u8,
}

impl Internet {
    /// Creates an internet without machines.
    pub fn new() -> Internet {
        let backbone = router("backbone");
        backbone.set("netfilter/nf_conntrack_acct", "1");
        // Packets without an answer are usually forgotten after half a minute.
        backbone.set("netfilter/nf_conntrack_udp_timeout", "600");
        backbone.nft(RECORDED);
        Internet { backbone, sites: AtomicU8::new(0) }
    }

    /// Connects a public machine.
    pub fn server(&self) -> Machine {
        let namespace = host("server");
        let site = self.connect(&namespace, "eth0");
        Machine { namespace, nat: None, routers: Vec::new(), site, homes: 0 }
    }

    /// Connects a machine in a home with a router of the kind `nat`.
    pub fn home(&self, nat: Nat) -> Machine {
        let namespace = host("home");
        let mut machine =
            Machine { namespace, nat: Some(nat), routers: Vec::new(), site: 0, homes: 0 };
        self.settle(&mut machine);
        machine
    }

    /// Moves a machine to another home with a router of the same kind, like a laptop. All of its
    /// addresses change.
    pub fn moves(&self, machine: &mut Machine) {
        machine.namespace.ip("link del eth0");
        self.settle(machine);
    }

    /// Changes the public IPv4 address of a home, as some providers do every night. The machine
    /// itself keeps its address.
    pub fn renumber(&self, machine: &mut Machine) {
        let router = machine.routers.last().unwrap();
        router.ip("link del wan");
        machine.site = self.connect(router, "wan");
    }

    /// Returns the number of bytes that two machines have exchanged without another machine between
    /// them. It is zero if one of them has never answered.
    pub fn direct_bytes(&self, one: &Machine, other: &Machine) -> u64 {
        let flows = self.flows();
        let flows = flows.lines().filter(|flow| !flow.contains("[UNREPLIED]"));
        let between = flows.filter(|flow| {
            let ends = [values(flow, "src=").next(), values(flow, "dst=").next()];
            let ends = ends.map(|end| end.unwrap().parse::<IpAddr>().unwrap());
            let has_ends = |from: &Machine, to: &Machine| {
                from.ips().contains(&ends[0]) && to.ips().contains(&ends[1])
            };
            has_ends(one, other) || has_ends(other, one)
        });
        between.flat_map(|flow| values(flow, "bytes=")).map(|n| n.parse::<u64>().unwrap()).sum()
    }

    /// Returns the number of ports at the site of the machine `to` to which `from` has sent
    /// packets.
    pub fn contacts(&self, from: &Machine, to: &Machine) -> usize {
        let ends = [format!("src={} ", from.v4()), format!("dst=11.0.{}.", to.site)];
        self.flows().lines().filter(|flow| ends.iter().all(|end| flow.contains(end))).count()
    }

    /// Returns the connections between sites, one per line, in the format of Linux.
    fn flows(&self) -> String {
        let path = "/proc/thread-self/net/nf_conntrack";
        self.backbone.run(|| fs::read_to_string(path).unwrap())
    }

    /// Connects a machine to the routers of a new home.
    fn settle(&self, machine: &mut Machine) {
        let nat = machine.nat.unwrap();
        machine.homes += 1;
        let lan = format!("192.168.{}.", machine.homes);
        let own = format!("{lan}2").parse().unwrap();
        machine.routers.clear();
        for rules in nat.rules(own) {
            let next = router("router");
            next.nft(&rules);
            if let Some(last) = machine.routers.last() {
                attach(&next, "lan", last, "wan", &[("100.64.0.", 24)]);
            }
            machine.routers.push(next);
        }
        machine.site = self.connect(machine.routers.last().unwrap(), "wan");
        let network = match nat {
            Nat::Ipv6 => (format!("2a00:{:x}:0:1::", machine.site), 64),
            _ => (lan, 24),
        };
        let network = (network.0.as_str(), network.1);
        attach(&machine.routers[0], "lan", &machine.namespace, "eth0", &[network]);
    }

    /// Connects the interface of a namespace to the backbone, and returns the number of the new
    /// site.
    fn connect(&self, namespace: &Namespace, interface: &str) -> u8 {
        let site = self.sites.fetch_add(1, Ordering::Relaxed) + 1;
        let v4 = format!("11.0.{site}.");
        let v6 = format!("2a00:{site:x}::");
        let port = format!("site{site}");
        attach(&self.backbone, &port, namespace, interface, &[(v4.as_str(), 24), (&v6, 64)]);
        self.backbone.ip(&format!("route add 2a00:{site:x}:0:1::/64 via {v6}2"));
        site
    }
}

impl Machine {
    /// Returns the IPv4 address of the machine's site.
    pub fn v4(&self) -> Ipv4Addr {
        Ipv4Addr::new(11, 0, self.site, 2)
    }

    /// Returns the addresses at which other machines see this one.
    pub fn ips(&self) -> Vec<IpAddr> {
        let v4 = IpAddr::from(self.v4());
        let v6 =
            |subnet| IpAddr::from(Ipv6Addr::new(0x2a00, self.site.into(), 0, subnet, 0, 0, 0, 2));
        match self.nat {
            None => vec![v4, v6(0)],
            Some(Nat::Ipv6) => vec![v6(1)],
            Some(_) => vec![v4],
        }
    }

    /// Returns the addresses on which a node on this machine listens.
    pub fn listens(&self) -> Vec<String> {
        match self.nat {
            None => self.ips().iter().map(|ip| SocketAddr::new(*ip, PORT).to_string()).collect(),
            Some(Nat::Ipv6) => vec![format!("[::]:{PORT}")],
            Some(_) => vec![PORT.to_string()],
        }
    }

    /// Returns the addresses by which another machine can name a node on this one, first for QUIC.
    /// Addresses of an IP version that the other machine does not have are left out. So are those
    /// for TCP if the machine is in a home: its router lets no unexpected TCP connection in.
    pub fn names(&self, other: &Machine) -> Vec<String> {
        let is_v6 = other.nat == Some(Nat::Ipv6);
        let port = self.nat.map_or(PORT, Nat::outside_port);
        let is_public = self.nat.is_none();
        let usable = self.ips().into_iter().filter(|ip| ip.is_ipv6() == is_v6);
        let names = usable.flat_map(|ip| {
            let ip = if is_v6 { format!("/ip6/{ip}") } else { format!("/ip4/{ip}") };
            let tcp = is_public.then(|| format!("{ip}/tcp/{port}"));
            [format!("{ip}/udp/{port}/quic-v1")].into_iter().chain(tcp)
        });
        names.collect()
    }

    /// Lets the routers of the machine forget UDP connections after `seconds` without a packet.
    pub fn forgets_after(&self, seconds: u32) {
        for router in &self.routers {
            for setting in ["nf_conntrack_udp_timeout", "nf_conntrack_udp_timeout_stream"] {
                router.set(&format!("netfilter/{setting}"), &seconds.to_string());
            }
        }
    }
}

/// Creates a namespace whose IPv6 addresses are valid at once. Usually, the system first searches
/// the network for another machine with the same address.
fn host(role: &str) -> Namespace {
    let namespace = Namespace::new(role);
    namespace.set("ipv6/conf/default/accept_dad", "0");
    namespace
}

/// Creates a host that forwards packets.
fn router(role: &str) -> Namespace {
    let namespace = host(role);
    namespace.set("ipv4/ip_forward", "1");
    namespace.set("ipv6/conf/all/forwarding", "1");
    namespace
}

/// Connects `host` to the interface `port` of a router. The networks are given by the beginning and
/// the prefix length of their addresses. In each of them, the router has the number 1, and `host`
/// the number 2.
fn attach(
    router: &Namespace,
    port: &str,
    host: &Namespace,
    interface: &str,
    networks: &[(&str, u8)],
) {
    router.connect(port, host, interface);
    for (network, length) in networks {
        router.ip(&format!("addr add {network}1/{length} dev {port}"));
        let own = format!("addr add {network}2/{length} dev {interface}");
        host.ip(&format!("{own}\nroute add default via {network}1"));
    }
}

/// Returns the values of a key in a recorded connection. There is one for each direction.
fn values<'a>(flow: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    flow.split_whitespace().filter_map(move |field| field.strip_prefix(key))
}
