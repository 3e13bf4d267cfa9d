//! The place of a peer in the network, which decides at which addresses this node dials it, and how
//! many places it may use.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use libp2p::core::ConnectedPoint;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use super::addr::{ip, split_peer};
use crate::limits;

/// IP address that stands for all peers behind relays. No machine has it. A relay hides the
/// addresses of its peers, so they count as one. Otherwise, an attacker would have a further
/// address at each relay.
pub const BEHIND_RELAYS: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);

pub fn is_tcp(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| matches!(part, Protocol::Tcp(_)))
}

/// True if only this machine can reach the address.
#[must_use]
pub fn is_on_loopback(addr: &Multiaddr) -> bool {
    Reach::of(addr) == Reach::Machine
}

/// True if the address leads through a relay. It begins with the address of the relay.
pub fn is_relayed(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Returns the address from which an incoming connection comes. Peers behind a relay come from the
/// address of the relay, which answers for them.
pub fn origin<'a>(local: &'a Multiaddr, remote: &'a Multiaddr) -> &'a Multiaddr {
    if is_relayed(local) { local } else { remote }
}

/// Returns the address at the other end of a connection, or that of the relay.
pub fn far_end(point: &ConnectedPoint) -> &Multiaddr {
    match point {
        ConnectedPoint::Dialer { address, .. } => address,
        ConnectedPoint::Listener { local_addr, send_back_addr } => {
            origin(local_addr, send_back_addr)
        }
    }
}

/// Selects the addresses that are valid in the largest part of the network.
pub fn widest(addresses: impl Iterator<Item = Multiaddr>) -> Vec<Multiaddr> {
    let mut addresses: Vec<Multiaddr> = addresses.collect();
    let widest = addresses.iter().map(Reach::of).max();
    addresses.retain(|addr| Some(Reach::of(addr)) == widest);
    addresses
}

/// Returns the address and the identity of the relay in an address that ends with `/p2p-circuit`.
/// Returns none for a direct address, and for one that leads through several relays.
pub fn relay_of(addr: &Multiaddr) -> Option<(Multiaddr, PeerId)> {
    let mut relay = addr.clone();
    if relay.pop() != Some(Protocol::P2pCircuit) {
        return None;
    }
    let (relay, peer) = split_peer(relay);
    let peer = peer?;
    if is_relayed(&relay) { None } else { Some((relay, peer)) }
}

/// Part of the network in which an IP address always means the same machine. Elsewhere, the address
/// means another machine or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// Loopback addresses, which are valid on one machine.
    Machine,
    /// Private and link-local addresses, which are valid in one local network.
    Network,
    /// Public addresses, and those for documentation, which represent public ones.
    World,
}

impl Reach {
    /// Returns the reach of the IP address at the beginning of `addr`. Without an IP address, the
    /// reach is [`Reach::World`], as nothing is known about the place.
    pub fn of(addr: &Multiaddr) -> Reach {
        match ip(addr).map(|ip| ip.to_canonical()) {
            Some(ip) if ip.is_loopback() => Reach::Machine,
            Some(IpAddr::V4(ip)) if is_internal(ip) => Reach::Network,
            Some(IpAddr::V6(ip)) if ip.is_unique_local() || ip.is_unicast_link_local() => {
                Reach::Network
            }
            _ => Reach::World,
        }
    }

    /// Returns the reach of the addresses that the peer at the other end of a connection can know.
    /// A peer behind a relay may be anywhere, even if the relay is in this network.
    pub fn of_end(end: &Multiaddr) -> Reach {
        if is_relayed(end) { Reach::World } else { Reach::of(end) }
    }
}

/// Returns the network that limits per IP address count: an IPv4 address, or the first 48 bits of
/// an IPv6 address, since a single customer of a provider may have all addresses that begin with
/// them. Returns none for this machine, which is exempt.
pub fn network(addr: &Multiaddr) -> Option<IpAddr> {
    if is_on_loopback(addr) {
        return None;
    }
    ip(addr).map(|ip| prefix(ip, 32, 48))
}

/// Returns the [`network`] of a public address, for limits from which private networks are exempt.
pub fn public_network(addr: &Multiaddr) -> Option<IpAddr> {
    if Reach::of(addr) == Reach::World { network(addr) } else { None }
}

/// Returns the number of peers that cannot all be one attacker with a single IP address. Each peer
/// is given by its [`public_network`]. Peers in this local network count one by one.
pub fn independent(networks: impl Iterator<Item = Option<IpAddr>>) -> usize {
    let mut seen = HashSet::new();
    networks.filter(|network| network.is_none_or(|network| seen.insert(network))).count()
}

/// Returns what counts as one address: a device can choose among all IPv6 addresses of its link,
/// which have the same first 64 bits.
#[must_use]
pub fn link_of(ip: IpAddr) -> IpAddr {
    prefix(ip, 32, 64)
}

/// Keeps the given number of first bits of an IPv4 or IPv6 address, and clears the others.
fn prefix(ip: IpAddr, v4_bits: u32, v6_bits: u32) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & (u32::MAX << (32 - v4_bits))).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << (128 - v6_bits))).into(),
    }
}

/// True if the address belongs to a range that networks use internally. Apart from private and
/// link-local addresses, these are 100.64.0.0/10 (providers and overlay networks, RFC 6598),
/// 192.0.0.0/24 (protocols, RFC 6890) and 198.18.0.0/15 (tests of devices, RFC 2544).
fn is_internal(ip: Ipv4Addr) -> bool {
    let has_special_range =
        matches!(ip.octets(), [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18..=19, ..]);
    ip.is_private() || ip.is_link_local() || has_special_range
}

/// True if the IP address can belong to a machine on the public internet. Addresses with a special
/// purpose cannot (RFC 6890), such as those for documentation.
#[must_use]
pub fn is_public(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_reserved = matches!(ip.octets()[0], 0 | 224..=255);
            !(is_internal(ip) || ip.is_loopback() || ip.is_documentation() || is_reserved)
        }
        IpAddr::V6(ip) => {
            let [first, second, ..] = ip.segments();
            let is_documentation = matches!((first, second), (0x2001, 0xdb8) | (0x3fff, 0..=0xfff));
            first & 0xe000 == 0x2000 && !is_documentation
        }
    }
}

/// True if a peer can listen at `addr`: on TCP or QUIC, at the IP address of one machine, or
/// through a relay that listens there.
pub fn is_endpoint(addr: &Multiaddr) -> bool {
    if let Some((relay, _)) = relay_of(addr) {
        return is_endpoint(&relay);
    }
    let is_machine = ip(addr).is_some_and(|ip| match ip.to_canonical() {
        // This excludes 0.0.0.0/8, multicast, reserved and broadcast addresses.
        IpAddr::V4(ip) => (1..224).contains(&ip.octets()[0]),
        IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_multicast(),
    });
    let mut parts = addr.iter().skip(1);
    let has_port = match (parts.next(), parts.next(), parts.next()) {
        (Some(Protocol::Tcp(port)), None, None)
        | (Some(Protocol::Udp(port)), Some(Protocol::QuicV1), None) => port > 0,
        _ => false,
    };
    is_machine && has_port
}

/// True if the address is valid only with the name of a network interface: a link-local address of
/// IPv6.
pub fn is_partial(addr: &Multiaddr) -> bool {
    matches!(ip(addr), Some(IpAddr::V6(ip)) if ip.is_unicast_link_local())
}

/// Selects the addresses at which a peer is likely to be reachable. A node that this node reaches
/// at `seen` has announced the addresses `claimed`. Addresses that this node could not know are
/// dropped: loopback addresses from another machine, and private addresses from another network. A
/// dishonest peer could otherwise make this node dial any service near to it. On a near network,
/// TCP is preferred if it is offered, because a QUIC handshake costs ten times as much.
pub fn worth_dialling(claimed: &[Multiaddr], seen: &Multiaddr) -> Vec<Multiaddr> {
    select(claimed, Reach::of_end(seen), |_| false)
}

/// Selects the addresses at which a peer may be reachable that others have named. In addition to
/// [`worth_dialling`], these are private addresses in the subnets of this node's `own` addresses:
/// two machines of one private network may know each other only through a public peer. Only QUIC is
/// tried there. A dishonest peer could otherwise make this node talk to any TCP service near to it.
pub fn worth_trying<'a>(
    claimed: &[Multiaddr],
    seen: &Multiaddr,
    own: impl Iterator<Item = &'a Multiaddr>,
) -> Vec<Multiaddr> {
    let own: Vec<&Multiaddr> = own.filter(|own| !is_relayed(own)).collect();
    // The relays of a node that listens on loopback alone are on the same machine.
    let is_alone = !own.is_empty() && own.iter().all(|own| Reach::of(own) == Reach::Machine);
    let nearest = if is_alone { Reach::of(seen) } else { Reach::of_end(seen) };
    let subnets: HashSet<IpAddr> = own.iter().copied().filter_map(subnet).collect();
    let is_near = |addr: &Multiaddr| subnet(addr).is_some_and(|subnet| subnets.contains(&subnet));
    let mut chosen = select(claimed, nearest, is_near);
    chosen.retain(|addr| !is_near_service(addr, seen, own.iter().copied()));
    chosen
}

/// True if a peer at `seen` must not name `addr` although it is a public address: it can be any TCP
/// service behind this node's firewall, on this machine or in the same subnet of IPv6. The node
/// listens at the addresses `own`, which everybody may name.
pub fn is_near_service<'a>(
    addr: &Multiaddr,
    seen: &Multiaddr,
    own: impl Iterator<Item = &'a Multiaddr>,
) -> bool {
    let link = |addr: &Multiaddr| ip(addr).map(link_of);
    let is_outside =
        is_relayed(seen) || Reach::of(seen) == Reach::World && link(seen) != link(addr);
    if !is_outside || !is_tcp(addr) || Reach::of(addr) < Reach::World {
        return false;
    }
    let endpoint = relay_of(addr).map_or_else(|| addr.clone(), |(relay, _)| relay);
    let near: Vec<_> = own.filter(|own| !is_relayed(own) && link(own) == link(addr)).collect();
    !near.is_empty() && !near.contains(&&endpoint)
}

/// Selects the addresses of a peer that this node passes on to others, the public ones first. The
/// others decide by [`worth_trying`] which of them they dial.
pub fn worth_passing_on(claimed: &[Multiaddr], seen: &Multiaddr) -> Vec<Multiaddr> {
    let mut addresses = select(claimed, Reach::of_end(seen), |_| true);
    addresses.sort_by_key(|addr| Reverse(Reach::of(addr)));
    addresses
}

/// Selects the private addresses among `claimed` that are in a subnet of this node's `own` addresses.
pub fn in_subnets(claimed: &[Multiaddr], own: &[Multiaddr]) -> Vec<Multiaddr> {
    let private = |addr: &Multiaddr| {
        if Reach::of(addr) == Reach::Network && !is_relayed(addr) { subnet(addr) } else { None }
    };
    let is_near = |addr: &&Multiaddr| {
        private(addr).is_some_and(|subnet| own.iter().any(|own| private(own) == Some(subnet)))
    };
    claimed.iter().filter(is_near).cloned().collect()
}

/// True if a machine at `ip` can be in the local network in which this node has the address `own`.
pub fn is_neighbour(ip: IpAddr, own: IpAddr) -> bool {
    Reach::of(&ip.into()) < Reach::World || prefix(ip, 16, 48) == prefix(own, 16, 48)
}

/// Returns the largest usual subnet of a private address: its first 16 bits, or 48 bits in IPv6.
fn subnet(addr: &Multiaddr) -> Option<IpAddr> {
    ip(addr).map(|ip| prefix(ip, 16, 48))
}

/// Selects the addresses with the reach `nearest` or a larger one, and private QUIC addresses that
/// `is_near` accepts.
fn select(
    claimed: &[Multiaddr],
    nearest: Reach,
    is_near: impl Fn(&Multiaddr) -> bool,
) -> Vec<Multiaddr> {
    let claimed = claimed.iter().take(limits::CLAIMED).map(|addr| split_peer(addr.clone()).0);
    let is_usable = |addr: &Multiaddr| {
        let reach = Reach::of(addr);
        let is_known = reach >= nearest;
        is_endpoint(addr) && (is_known || reach == Reach::Network && !is_tcp(addr) && is_near(addr))
    };
    let usable: Vec<Multiaddr> = claimed.filter(is_usable).collect();
    let offers_tcp = |other: &&Multiaddr| is_tcp(other) && !is_relayed(other);
    let has_tcp = |at| usable.iter().filter(offers_tcp).any(|other| ip(other) == Some(at));
    let cheapest = |addr: &&Multiaddr| {
        let is_only_one = is_relayed(addr) || !ip(addr).is_some_and(has_tcp);
        is_tcp(addr) || Reach::of(addr) == Reach::World || is_only_one
    };
    usable.iter().filter(cheapest).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naming::addr::tests::addrs;

    #[test]
    fn only_reachable_addresses_are_dialled() {
        let claimed = addrs(&[
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/127.0.0.1/udp/1/quic-v1",
            "/ip4/192.168.0.9/tcp/1",
            "/ip4/192.168.0.9/udp/1/quic-v1",
            "/ip4/10.0.0.9/udp/1/quic-v1",
            "/ip4/203.0.113.9/tcp/1",
            "/ip4/203.0.113.9/udp/1/quic-v1",
            "/dns4/a.example/tcp/1",
        ]);
        let from_afar = addrs(&["/ip4/192.168.0.9/tcp/1"]);
        let far = ["/ip4/192.168.0.9/tcp/1", "/ip4/10.0.0.9/udp/1/quic-v1"];
        let wide = ["/ip4/203.0.113.9/tcp/1", "/ip4/203.0.113.9/udp/1/quic-v1"];
        assert_eq!(worth_dialling(&claimed, &from_afar[0]), addrs(&[far, wide].concat()));
        let here = [&["/ip4/127.0.0.1/tcp/1"][..], &far, &wide].concat();
        assert_eq!(worth_dialling(&claimed, &claimed[0]), addrs(&here));
    }

    #[test]
    fn a_tunnel_is_bypassed_only_within_a_private_subnet() {
        let claimed = addrs(&[
            "/ip4/10.1.2.3/tcp/1",
            "/ip4/10.2.2.3/tcp/1",
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/203.0.113.9/tcp/1",
        ]);
        let own = addrs(&["/ip4/10.1.0.9/tcp/2", "/ip4/127.0.0.1/tcp/2", "/ip4/203.0.113.8/tcp/2"]);
        assert_eq!(in_subnets(&claimed, &own), claimed[..1]);
    }

    /// Addresses, each with the furthest place from which a peer may name it. `None` means that
    /// nobody may.
    const NAMED: [(&str, Option<Reach>); 29] = [
        ("/ip4/203.0.113.9/tcp/1", Some(Reach::World)),
        ("/ip4/203.0.113.9/udp/1/quic-v1", Some(Reach::World)),
        ("/ip6/2001:db8::9/tcp/1", Some(Reach::World)),
        ("/ip4/10.0.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/172.16.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/192.168.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/169.254.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/100.64.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/192.0.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/198.19.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/100.128.0.9/tcp/1", Some(Reach::World)),
        ("/ip6/fd00::9/tcp/1", Some(Reach::Network)),
        ("/ip6/fe80::9/tcp/1", Some(Reach::Network)),
        ("/ip6/::ffff:10.0.0.9/tcp/1", Some(Reach::Network)),
        ("/ip4/127.0.0.1/tcp/1", Some(Reach::Machine)),
        ("/ip4/127.9.9.9/tcp/1", Some(Reach::Machine)),
        ("/ip6/::1/tcp/1", Some(Reach::Machine)),
        ("/ip6/::ffff:127.0.0.1/tcp/1", Some(Reach::Machine)),
        ("/ip4/0.0.0.0/tcp/1", None),
        ("/ip4/224.0.0.1/tcp/1", None),
        ("/ip4/255.255.255.255/tcp/1", None),
        ("/ip6/::/tcp/1", None),
        ("/ip6/ff02::1/tcp/1", None),
        ("/ip4/203.0.113.9/tcp/0", None),
        ("/ip4/203.0.113.9/udp/0/quic-v1", None),
        ("/ip4/203.0.113.9/udp/53", None),
        ("/ip4/203.0.113.9/tcp/1/ws", None),
        ("/ip4/203.0.113.9", None),
        ("/dns4/a.example/tcp/1", None),
    ];

    #[test]
    fn addresses_with_a_special_purpose_are_not_public() {
        for (ip, expected) in [
            ("8.8.8.8", true),
            ("100.128.0.1", true),
            ("192.0.1.1", true),
            ("198.17.0.1", true),
            ("192.168.1.2", false),
            ("10.0.0.1", false),
            ("100.64.0.1", false),
            ("169.254.1.1", false),
            ("127.0.0.1", false),
            ("0.0.0.0", false),
            ("192.0.0.1", false),
            ("192.0.2.1", false),
            ("198.18.0.1", false),
            ("198.51.100.1", false),
            ("203.0.113.1", false),
            ("224.0.0.1", false),
            ("240.0.0.1", false),
            ("2a01:4f8::1", true),
            ("2001:db8::1", false),
            ("3fff::1", false),
            ("fe80::1", false),
            ("fd00::1", false),
            ("::1", false),
        ] {
            assert_eq!(is_public(ip.parse().expect("an IP address")), expected, "{ip}");
        }
    }

    #[test]
    fn a_peer_names_only_addresses_that_it_can_know() {
        let senders = addrs(&["/ip4/127.0.0.1/tcp/9", "/ip4/192.168.0.7/tcp/9", "/ip4/8.8.8.8"]);
        let nowhere = Multiaddr::empty();
        for (text, furthest) in NAMED {
            let named = addrs(&[text]);
            for seen in senders.iter().chain([&nowhere]) {
                let is_believed = furthest.is_some_and(|furthest| Reach::of(seen) <= furthest);
                let expected = if is_believed { &named[..] } else { &[] };
                assert_eq!(worth_dialling(&named, seen), expected, "{text} from {seen}");
            }
        }
    }

    #[test]
    fn machines_of_one_subnet_meet_through_a_public_peer_by_quic_alone() {
        let own = addrs(&["/ip4/10.0.0.2/tcp/1", "/ip6/fd00:1:2:3::2/tcp/1", "/ip6/::1/tcp/1"]);
        let public = &addrs(&["/ip4/8.8.8.8"])[0];
        for (claimed, is_near) in [
            ("/ip4/10.0.255.9/udp/1/quic-v1", true),
            ("/ip4/10.0.255.9/tcp/1", false),
            ("/ip4/10.1.0.9/udp/1/quic-v1", false),
            ("/ip4/192.168.0.9/udp/1/quic-v1", false),
            ("/ip6/fd00:1:2:9::9/udp/1/quic-v1", true),
            ("/ip6/fd00:1:3::9/udp/1/quic-v1", false),
            ("/ip6/::1/udp/1/quic-v1", false),
            ("/ip4/127.0.0.1/udp/1/quic-v1", false),
        ] {
            let claimed = addrs(&[claimed]);
            let expected = if is_near { &claimed[..] } else { &[] };
            assert_eq!(worth_trying(&claimed, public, own.iter()), expected, "{claimed:?}");
            assert_eq!(worth_dialling(&claimed, public), []);
        }
    }

    #[test]
    fn an_address_through_a_relay_is_judged_by_the_address_of_the_relay() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let through = |at: &str| addrs(&[&format!("{at}/{relay}")]).remove(0);
        let public = &addrs(&["/ip4/8.8.8.8"])[0];
        let named = [through("/ip4/203.0.113.9/udp/1/quic-v1")];
        assert_eq!(worth_dialling(&named, public), named);
        for at in [
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/192.168.0.9/tcp/1",
            "/dns4/a.example/tcp/1",
            &format!("/ip4/203.0.113.9/tcp/1/{relay}"),
        ] {
            assert_eq!(worth_dialling(&[through(at)], public), [], "{at}");
        }
        // The TCP port of the relay is not one of the peer behind it.
        let near =
            [addrs(&["/ip4/10.0.0.9/udp/1/quic-v1"]).remove(0), through("/ip4/10.0.0.9/tcp/1")];
        assert_eq!(worth_dialling(&near, &near[0]), near);
    }

    #[test]
    fn a_peer_behind_a_near_relay_may_be_anywhere() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let lan = addrs(&["/ip4/192.168.0.2/tcp/1"]);
        for (near, service) in [
            ("/ip4/192.168.0.9/tcp/1", "/ip4/192.168.0.1/tcp/80"),
            ("/ip4/127.0.0.1/tcp/1", "/ip4/127.0.0.1/tcp/631"),
        ] {
            let near = addrs(&[near, &format!("{near}/{relay}")]);
            let service = addrs(&[service]);
            assert_eq!(worth_trying(&service, &near[0], lan.iter()), service);
            assert_eq!(worth_trying(&service, &near[1], lan.iter()), [], "{service:?}");
            assert_eq!(worth_dialling(&service, &near[1]), []);
        }
    }

    #[test]
    fn the_addresses_of_one_message_are_bounded() {
        let many: Vec<Multiaddr> = (1..=60_000)
            .map(|port| Multiaddr::from(Ipv4Addr::LOCALHOST).with(Protocol::Tcp(port)))
            .collect();
        assert_eq!(worth_dialling(&many, &many[0]), many[..limits::CLAIMED]);
    }

    #[test]
    fn limits_per_address_count_public_networks_only() {
        let network = |text: &str| public_network(&addrs(&[text])[0]).map(|ip| ip.to_string());
        for exempt in
            ["/ip4/127.0.0.1/tcp/1", "/ip4/10.1.2.3/tcp/1", "/ip6/fd00::1/tcp/1", "/ip6/::1/tcp/1"]
        {
            assert_eq!(network(exempt), None, "{exempt}");
        }
        for (text, counted) in [
            ("/ip4/203.0.113.9/udp/1/quic-v1", "203.0.113.9"),
            ("/ip6/::ffff:203.0.113.9/tcp/1", "203.0.113.9"),
            ("/ip6/2001:db8:1:2:3:4:5:6/tcp/1", "2001:db8:1::"),
        ] {
            assert_eq!(network(text).as_deref(), Some(counted));
        }
    }

    #[test]
    fn strangers_cannot_name_the_public_addresses_of_services_in_this_network() {
        let own = addrs(&["/ip6/2001:db8::9/tcp/1", "/ip4/203.0.113.9/tcp/1"]);
        let services =
            ["/ip6/2001:db8::9/tcp/631", "/ip6/2001:db8::1/tcp/80", "/ip4/203.0.113.9/tcp/631"];
        let harmless = [
            "/ip6/2001:db8::1/udp/1/quic-v1",
            "/ip6/2001:db8:0:1::1/tcp/80",
            "/ip4/203.0.113.9/tcp/1",
        ];
        let named = addrs(&[services, harmless].concat());
        let tried = |seen| worth_trying(&named, &addrs(&[seen])[0], own.iter());
        assert_eq!(tried("/ip4/198.51.100.1/tcp/1"), addrs(&harmless));
        assert_eq!(tried("/ip4/192.168.0.1/tcp/1"), named);
    }

    #[test]
    fn peers_at_one_public_address_count_as_one() {
        let at = |last| Some(IpAddr::from([203, 0, 113, last]));
        assert_eq!(independent([at(1), at(1), at(2), None, None].into_iter()), 4);
    }
}
