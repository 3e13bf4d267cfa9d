//! Choice among this node's own addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

use super::addr::{PeerAddr, both, ip, split_peer};
use super::reach::{Reach, is_partial, is_relayed, is_tcp};

/// Returns the address by which other machines can most likely reach a node that listens at
/// `addresses`. This is the address that the machine itself uses for connections to other networks,
/// if the node listens there. Returns `None` if `addresses` is empty.
#[must_use]
pub fn shared_address(addresses: &[Multiaddr]) -> Option<PeerAddr> {
    most_shared(addresses, outgoing_ip())
}

/// Returns the IP address by which other machines can most likely reach this one, among those that
/// `listen` allows. An empty list allows all. Opens no port.
#[must_use]
pub fn shared_ip(listen: &[Multiaddr]) -> Option<IpAddr> {
    let (wildcards, chosen): (Vec<_>, Vec<_>) =
        listen.iter().filter_map(ip).partition(IpAddr::is_unspecified);
    let is_allowed = |own: &IpAddr| listen.is_empty() || wildcards.contains(&unspecified(*own));
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let all = interfaces.iter().map(if_addrs::Interface::ip).filter(is_allowed).chain(chosen);
    let addresses: Vec<_> = all.flat_map(|own| both(own, 0)).collect();
    match shared_address(&addresses)? {
        PeerAddr::Host(best, _) => best.parse().ok(),
        PeerAddr::Multi(best, _) => ip(&best),
    }
}

/// Returns the address by which peers in other networks can most likely reach a node with the given
/// contact addresses. Returns `None` if only neighbours can reach it. A node that names relays
/// cannot be dialled directly.
pub fn outside_address(addresses: &[Multiaddr]) -> Option<PeerAddr> {
    let public = || addresses.iter().filter(|addr| Reach::of(addr) == Reach::World);
    let best = public().find(|addr| is_relayed(addr)).or_else(|| public().next())?;
    let (best, peer) = split_peer(best.clone());
    Some(match (ip(&best), tcp_port(&best)) {
        (Some(ip), Some(port)) if !is_relayed(&best) => PeerAddr::Host(ip.to_string(), port),
        _ => PeerAddr::Multi(best, peer),
    })
}

fn tcp_port(addr: &Multiaddr) -> Option<u16> {
    addr.iter().find_map(|part| match part {
        Protocol::Tcp(port) => Some(port),
        _ => None,
    })
}

fn most_shared(addresses: &[Multiaddr], outgoing: Option<IpAddr>) -> Option<PeerAddr> {
    let rank = |addr: &&Multiaddr| {
        let ip = ip(addr);
        let is_outgoing = ip.is_some() && ip == outgoing;
        let is_v4 = ip.is_some_and(|ip| ip.is_ipv4());
        (is_outgoing, !is_partial(addr), Reach::of(addr) > Reach::Machine, is_v4, is_tcp(addr))
    };
    // The first one of several equals wins.
    let (best, _) = split_peer(addresses.iter().rev().max_by_key(rank)?.clone());
    Some(match (ip(&best), tcp_port(&best)) {
        (Some(ip), Some(port)) => PeerAddr::Host(ip.to_string(), port),
        _ => PeerAddr::Multi(best, None),
    })
}

/// Returns the IP address that this machine uses for connections to the internet. Sends nothing.
pub fn outgoing_ip() -> Option<IpAddr> {
    // Both destinations are reserved for documentation (RFC 5737, RFC 3849).
    let v4 = IpAddr::from(Ipv4Addr::new(192, 0, 2, 1));
    let v6 = IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1));
    [v4, v6].into_iter().find_map(source_ip)
}

/// Returns the IP address that this machine uses for connections to `to`. Returns `None` if the
/// system has no route to that address. Sends nothing.
pub fn source_ip(to: IpAddr) -> Option<IpAddr> {
    let any_port = 9;
    let socket = UdpSocket::bind((unspecified(to), 0)).ok()?;
    socket.connect((to, any_port)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the address that means all interfaces, in the IP version of `like`.
pub fn unspecified(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naming::addr::tests::addrs;

    #[test]
    fn the_address_for_other_machines_is_the_one_that_leads_to_them() {
        let all = addrs(&[
            "/ip6/fe80::9/tcp/6",
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/172.17.0.1/udp/2/quic-v1",
            "/ip4/172.17.0.1/tcp/3",
            "/ip4/10.77.0.2/udp/4/quic-v1",
            "/ip4/10.77.0.2/tcp/5",
            "/ip6/2001:db8::9/tcp/7",
        ]);
        let best = |addresses: &[Multiaddr], outgoing: Option<&str>| {
            let outgoing = outgoing.map(|ip| ip.parse().expect("an IP address"));
            most_shared(addresses, outgoing).map(|address| address.to_string())
        };
        assert_eq!(best(&all, Some("10.77.0.2")).as_deref(), Some("10.77.0.2:5"));
        assert_eq!(best(&all, Some("2001:db8::9")).as_deref(), Some("[2001:db8::9]:7"));
        assert_eq!(best(&all, Some("10.1.1.1")).as_deref(), Some("172.17.0.1:3"));
        assert_eq!(best(&all, None).as_deref(), Some("172.17.0.1:3"));
        assert_eq!(best(&all[..2], None).as_deref(), Some("127.0.0.1:1"));
        assert_eq!(best(&all[4..5], None).as_deref(), Some("/ip4/10.77.0.2/udp/4/quic-v1"));
        assert_eq!(best(&[], None), None);
    }

    #[test]
    fn the_address_for_other_networks_is_a_public_one() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let through = format!("/ip4/203.0.113.9/tcp/1/{relay}");
        let best = |addresses: &[&str]| {
            outside_address(&addrs(addresses)).map(|address| address.to_string())
        };
        assert_eq!(best(&["/ip4/10.77.0.2/tcp/5", "/ip4/127.0.0.1/tcp/1"]), None);
        let seen = "/ip4/203.0.113.8/udp/7/quic-v1";
        assert_eq!(best(&[seen, "/ip4/10.0.0.2/tcp/5", &through]), Some(through));
        let direct = ["/ip4/10.0.0.2/tcp/5", "/ip4/203.0.113.9/tcp/7"];
        assert_eq!(best(&direct).as_deref(), Some("203.0.113.9:7"));
    }
}
