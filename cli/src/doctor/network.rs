//! Checks of the network: listening on TCP and QUIC, reachability from other networks, and peers.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use essaim_base::machine::loopback_place;
use essaim_jobs::NodeId;
use essaim_net::{AddrPart as Protocol, Multiaddr, PeerAddr, is_public, shared_address};
use essaim_node::sandbox::Kind;
use essaim_node::{Node, Reachability, Terms};
use essaim_store::Home;
use tokio::time::{Instant, sleep};

use super::Check;
use crate::console::Console;
use crate::fail::with_hint;
use crate::format::count;
use crate::homes;
use crate::node::NodeOptions;
use crate::reachability::describe;

/// Maximum duration of the search for peers.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for which peers in other networks try to connect to this machine.
const REACH_TIMEOUT: Duration = Duration::from_secs(12);
/// Interval between two queries for peers.
const QUERY_INTERVAL: Duration = Duration::from_millis(200);
/// Advice for a machine that peers in other networks cannot dial.
const OUTSIDE_HINT: &str = "name the same reachable machine with --peer ADDR on both sides, which \
                            connects them, or forward a port of the router to this machine and \
                            name the port with --listen";

/// Checks the network by starting a temporary node that searches for peers. Its home is in the
/// folder `home`.
pub async fn checks(console: Console, options: &NodeOptions, home: &Path) -> Vec<Check> {
    if options.is_offline() {
        let message = "none is opened, as this machine is in no swarm; with --public, or after \
                       `essaim pair`, the network is checked";
        return vec![Check::ok("ports", message)];
    }
    let home = match tempfile::tempdir_in(home) {
        Ok(home) => home,
        Err(error) => {
            let message = format!("cannot create a temporary home in {}: {error}", home.display());
            let hint = "make room there, or name another folder with --home DIR";
            return vec![Check::bad("ports", message, hint)];
        }
    };
    let started = match Home::open(home.path()) {
        Ok(home) => options.start(home, Kind::Process, Terms::always(0, 0)).await,
        Err(error) => Err(with_hint(error)),
    };
    let node = match started {
        Ok(node) => node,
        Err(fail) => {
            let (message, hint) = fail.parts();
            let hint = format!("{hint}; a running essaim of yours may use the port");
            return vec![Check::bad("ports", message, hint)];
        }
    };
    let addresses = node.net().addresses();
    let (connected, lending) =
        search(&node, &homes::nodes(&options.homes().unwrap_or_default()).await).await;
    let reachability = reachability(&node).await;
    let outside = node.net().outside_address();
    let outside = outside.and_then(|address| lasting(address, !options.listen.is_empty()));
    node.shutdown().await;
    let place = loopback_place().is_some() || !options.mdns;
    vec![
        ports(&addresses, &options.listen, console.is_verbose() || console.is_json()),
        reach(&addresses, &reachability, outside.as_deref()),
        peers(connected, lending, options.mdns, place),
    ]
}

/// Returns the part of an address of the temporary node that is still of use after its end. Peers
/// that name the same relay meet there. The node's port lasts only if the user has chosen it.
fn lasting(address: PeerAddr, is_port_chosen: bool) -> Option<String> {
    match address {
        PeerAddr::Multi(mut at, _) if at.iter().last() == Some(Protocol::P2pCircuit) => {
            at.pop();
            Some(at.to_string())
        }
        PeerAddr::Multi(at, _) => is_port_chosen.then(|| at.to_string()),
        host @ PeerAddr::Host(..) => is_port_chosen.then(|| host.to_string()),
    }
}

/// Searches for peers, and returns the number of peers found and how many of them lend cores. The
/// user's nodes `here` are no peers.
async fn search(node: &Node, here: &HashSet<NodeId>) -> (usize, usize) {
    let until = Instant::now() + SEARCH_TIMEOUT;
    loop {
        let lending =
            node.net().find_spare().await.iter().filter(|peer| !here.contains(&peer.node)).count();
        let connected =
            node.net().peers().await.iter().filter(|peer| !here.contains(&peer.node)).count();
        if lending > 0 || Instant::now() >= until {
            return (connected.max(lending), lending);
        }
        sleep(QUERY_INTERVAL).await;
    }
}

/// Returns the way in which peers in other networks can connect to a node. If there are such peers,
/// waits until they have tried all transports.
async fn reachability(node: &Node) -> Reachability {
    let until = Instant::now() + REACH_TIMEOUT;
    let has_distant =
        node.net().peers().await.iter().any(|peer| !peer.is_relayed && peer.network.is_some());
    loop {
        let reachability = node.net().reachability();
        let is_complete = match reachability {
            Reachability::Unknown => !has_distant,
            Reachability::Direct { quic, tcp } => quic && tcp,
            _ => true,
        };
        if is_complete || Instant::now() >= until {
            return reachability;
        }
        sleep(QUERY_INTERVAL).await;
    }
}

/// Extracts the IP address from a libp2p address.
fn ip(address: &Multiaddr) -> Option<IpAddr> {
    address.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    })
}

/// Checks that the node listens on both TCP and QUIC. The message contains all addresses if
/// `names_all` is true, and otherwise the one for other machines. `wanted` are those of `--listen`.
fn ports(addresses: &[Multiaddr], wanted: &[Multiaddr], names_all: bool) -> Check {
    let has = |wanted: fn(&Protocol<'_>) -> bool| {
        addresses.iter().any(|address| address.iter().any(|part| wanted(&part)))
    };
    let kinds = [
        ("TCP", has(|part| matches!(part, Protocol::Tcp(_)))),
        ("QUIC (UDP)", has(|part| matches!(part, Protocol::Udp(_)))),
    ];
    let (there, missing): (Vec<_>, Vec<_>) = kinds.iter().partition(|(_, has)| *has);
    let names = |kinds: Vec<&(&str, bool)>| {
        kinds.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" and ")
    };
    let named: Vec<String> = if names_all {
        addresses.iter().map(ToString::to_string).collect()
    } else {
        shared_address(addresses).iter().map(ToString::to_string).collect()
    };
    let message = format!("essaim can listen on {}: {}", names(there), named.join(", "));
    if missing.is_empty() {
        Check::ok("ports", message)
    } else if wanted.is_empty()
        || wanted.iter().flatten().any(|protocol| protocol == Protocol::QuicV1) && !kinds[1].1
    {
        let message = format!("{message}; QUIC does not start on this system, so TCP serves");
        let hint = "a local network needs no more; behind two routers, machines then need a relay";
        Check::warning("ports", message, hint)
    } else {
        let hint = "omit --listen, or give it as IP:PORT, to listen on both; QUIC works better \
                    across the internet";
        Check::warning("ports", format!("{message}, but not on {}", names(missing)), hint)
    }
}

/// Checks that peers in other networks can reach this machine, at the address `outside`. Without
/// such a peer, the addresses of this machine are the only evidence.
fn reach(addresses: &[Multiaddr], known: &Reachability, outside: Option<&str>) -> Check {
    let hint = match known {
        Reachability::Direct { .. } | Reachability::HolePunching { .. } => "",
        Reachability::Relayed { .. } => {
            "allow UDP in the firewall, or forward a port of the router to this machine and name \
             the port with --listen"
        }
        Reachability::Unreachable => OUTSIDE_HINT,
        Reachability::Unknown => return reach_by(addresses),
    };
    Check::advised("reach", describe(known, outside), hint)
}

/// Estimates from the addresses of this machine if peers in other networks can reach it.
fn reach_by(addresses: &[Multiaddr]) -> Check {
    let ips: Vec<IpAddr> = addresses.iter().filter_map(ip).collect();
    if let Some(ip) = ips.iter().find(|ip| is_public(**ip)) {
        let effect = "without a firewall, every other machine can reach this one";
        return Check::ok("reach", format!("{ip} is a public address: {effect}"));
    }
    if ips.iter().all(IpAddr::is_loopback) {
        let hint = "omit --listen, or give an address of the local network";
        return Check::warning("reach", "only processes on this machine can connect", hint);
    }
    let message = "this machine has only addresses of a local network: machines elsewhere cannot dial \
                   it, but it can dial them";
    Check::warning("reach", message, OUTSIDE_HINT)
}

/// Checks that the search found peers that lend cores. `has_place` is true if there is a folder in
/// which the nodes of this machine can find each other.
fn peers(connected: usize, lending: usize, mdns: bool, has_place: bool) -> Check {
    let message =
        format!("{} found, {lending} of them lend cores", count(connected as u64, "other machine"));
    if !has_place {
        let message = message + "; essaim's processes on this machine may not find each other";
        let hint = "set XDG_RUNTIME_DIR to a folder that only you can write to";
        return Check::warning("peers", message, hint);
    }
    let scope = if mdns {
        ""
    } else {
        "; this machine and the local network were not searched (--no-mdns)"
    };
    if lending > 0 {
        Check::ok("peers", message)
    } else if connected > 0 {
        let hint = "run `essaim join` on another machine to lend its cores";
        Check::warning("peers", message + scope, hint)
    } else {
        let hint = "run `essaim join` on another machine, with the same --swarm; name a machine \
                    in another network with --peer ADDR; in a local network, allow UDP port 5353 \
                    (multicast)";
        Check::warning("peers", message + scope, hint)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::super::State;
    use super::*;

    fn addresses(all: &[&str]) -> Vec<Multiaddr> {
        all.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn public_addresses_are_distinguished_from_those_of_a_local_network() {
        let reach = |all: &[&str]| reach(&addresses(all), &Reachability::Unknown, None);
        assert_eq!(reach(&["/ip4/8.8.8.8/tcp/1"]).state, State::Ok);
        for local in ["/ip4/192.168.0.7/tcp/1", "/ip4/192.0.2.7/tcp/1"] {
            let lan = reach(&["/ip4/127.0.0.1/tcp/1", local]);
            assert!(lan.state == State::Warning && lan.hint.contains("forward a port"), "{lan:?}");
        }
        assert!(
            reach(&["/ip4/127.0.0.1/tcp/1"]).message.contains("only processes on this machine")
        );
    }

    #[test]
    fn the_experience_of_peers_counts_more_than_the_addresses() {
        let reach = |known| reach(&addresses(&["/ip4/8.8.8.8/tcp/1"]), &known, Some("8.8.8.8:1"));
        let relays = || vec!["1a".repeat(32)];
        let open = reach(Reachability::Direct { quic: true, tcp: true });
        assert!(open.state == State::Ok && open.message.ends_with("--peer 8.8.8.8:1"), "{open:?}");
        assert_eq!(reach(Reachability::HolePunching { relays: relays() }).state, State::Ok);
        assert!(reach(Reachability::Relayed { relays: relays() }).hint.contains("UDP"));
        assert!(reach(Reachability::Unreachable).hint.contains("--peer ADDR on both sides"));
    }

    #[test]
    fn a_missing_transport_is_named() {
        let both = addresses(&["/ip4/127.0.0.1/tcp/1", "/ip4/127.0.0.1/udp/1/quic-v1"]);
        assert_eq!(ports(&both, &[], false).state, State::Ok);
        let only = ports(&both[..1], &both[..1], false);
        assert!(only.state == State::Warning && only.message.contains("not on QUIC"), "{only:?}");
        for wanted in [&both[..], &[]] {
            assert!(ports(&both[..1], wanted, false).message.ends_with("so TCP serves"));
        }
    }

    #[test]
    fn one_address_is_named_unless_all_are_wanted() {
        let all = ["/ip4/127.0.0.1/tcp/4001", "/ip4/10.7.0.2/tcp/4001", "/ip6/::1/tcp/4001"];
        let named = |names_all| {
            let message = ports(&addresses(&all), &[], names_all).message;
            message.matches("4001").count()
        };
        assert_eq!((named(false), named(true)), (1, 3));
    }

    #[test]
    fn a_disabled_search_is_mentioned_if_no_peer_is_found() {
        assert_eq!(peers(3, 1, true, true).state, State::Ok);
        assert!(peers(0, 0, false, true).message.contains("--no-mdns"));
        assert!(!peers(0, 0, true, true).message.contains("--no-mdns"));
        let alone = peers(3, 1, true, false);
        assert!(alone.state == State::Warning && alone.hint.contains("XDG_RUNTIME_DIR"));
    }

    #[test]
    fn no_address_is_named_that_ends_with_the_temporary_node() {
        let node = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ";
        let named = |text: &str, is_chosen| lasting(text.parse().expect("an address"), is_chosen);
        let quic = "/ip4/8.8.8.8/udp/1/quic-v1";
        let relay = format!("{quic}/{node}");
        let direct = format!("{quic}/{node}");
        assert_eq!(named(&format!("{relay}/p2p-circuit/{node}"), false), Some(relay));
        assert_eq!([named(&direct, true), named(&direct, false)], [Some(quic.to_owned()), None]);
        assert_eq!(named("8.8.8.8:1", false), None);
    }
}
