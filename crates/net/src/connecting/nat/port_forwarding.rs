//! Port forwarding: has the home router let other networks in at the ports of this node, for as
//! long as the node runs. `router` contains the protocol.

use std::iter;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use futures::future::join_all;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::router::{Refusal, Router};
use crate::connecting::commands::{Client, Command};
use crate::limits;
use crate::naming::{addr, own_address};
use crate::tuning::NAT;

/// Address at which the routers of a local network receive searches.
const ROUTERS: (Ipv4Addr, u16) = (Ipv4Addr::new(239, 255, 255, 250), 1_900);

/// Keeps the node's ports forwarded, and reports the addresses for other networks. When the network
/// layer ends, has the router close the ports, and then drops `running`.
pub async fn keep_forwarded(
    client: Client,
    mut listening: watch::Receiver<Vec<Multiaddr>>,
    running: watch::Sender<()>,
) {
    let mut mappings = Mappings::default();
    let keep = async {
        loop {
            // A command that soon ends needs no forwarded port.
            sleep(NAT.forward_after).await;
            let is_private = |own: &IpAddr| matches!(own, IpAddr::V4(own) if own.is_private());
            let ip = own_address::outgoing_ip();
            let mut own = listening.borrow_and_update().clone();
            own.retain(|at| addr::ip(at).is_some_and(|at| Some(at) == ip && is_private(&at)));
            let forwarded = mappings.renew(&own, ROUTERS.into()).await.unwrap_or_default();
            tracing::debug!(?forwarded, "asked the router to forward ports");
            client.tell(Command::Forwarded(forwarded)).await;
            let _ = timeout(NAT.forwarded_for / 2, listening.changed()).await;
        }
    };
    tokio::select! {
        () = client.ended() => {}
        () = keep => {}
    }
    let _ = timeout(NAT.router_farewell, mappings.remove_all_except(&[])).await;
    drop(running);
}

/// Port on which this node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Port {
    protocol: &'static str,
    address: SocketAddr,
}

/// Port of a router that is forwarded to this node, or for which the node has asked.
#[derive(Debug)]
struct Mapping {
    router: Router,
    outer: u16,
    inner: Port,
}

/// Mappings that this node has to remove, at most one per port of the node.
#[derive(Debug, Default)]
struct Mappings(Vec<Mapping>);

impl Port {
    fn of(address: &Multiaddr) -> Option<Port> {
        let (protocol, port) = match address.iter().nth(1)? {
            Protocol::Tcp(port) => ("TCP", port),
            Protocol::Udp(port) => ("UDP", port),
            _ => return None,
        };
        Some(Port { protocol, address: SocketAddr::new(addr::ip(address)?, port) })
    }
}

impl Mapping {
    /// Has the router create or renew the mapping.
    async fn add(&self) -> Result<(), Refusal> {
        let router = &self.router;
        let Port { protocol, address } = self.inner;
        let add = async || {
            let seconds = NAT.forwarded_for.as_secs();
            match router.forward(protocol, self.outer, address, seconds).await {
                Err(Refusal::OnlyForEver) => router.forward(protocol, self.outer, address, 0).await,
                outcome => outcome,
            }
        };
        let outcome = add().await;
        // Some routers take the renewal of a mapping for a conflict with it.
        let is_taken = outcome == Err(Refusal::PortTaken);
        if is_taken && router.target(protocol, self.outer).await == Some(address) {
            router.close(protocol, self.outer).await;
            return add().await;
        }
        outcome
    }

    /// Has the router remove the mapping, unless it says that the port is another program's.
    async fn remove(&self) {
        let Port { protocol, address } = self.inner;
        if self.router.target(protocol, self.outer).await.is_none_or(|to| to == address) {
            self.router.close(protocol, self.outer).await;
        }
    }
}

impl Mappings {
    /// Has a router forward the ports of the addresses `own`, which have the same IP address, and
    /// no others. Returns the addresses for other networks, or `None` if no router is found.
    /// `routers` is the address at which routers receive searches.
    async fn renew(&mut self, own: &[Multiaddr], routers: SocketAddr) -> Option<Vec<Multiaddr>> {
        let ports: Vec<Port> = own.iter().filter_map(Port::of).collect();
        self.remove_all_except(&ports).await;
        let (router, ip) = Router::find(ports.first()?.address.ip(), routers).await?;
        let mut forwarded = Vec::new();
        for address in own {
            let Some(inner) = Port::of(address) else { continue };
            let Some(outer) = self.add(&router, inner).await else { continue };
            let port = match inner.protocol {
                "TCP" => Protocol::Tcp(outer),
                _ => Protocol::Udp(outer),
            };
            forwarded.push([ip.into(), port].into_iter().chain(address.iter().skip(2)).collect());
        }
        Some(forwarded)
    }

    /// Has `router` forward one of its ports to `inner`, and returns that port. The first choice is
    /// the port of the last time, or else the number of `inner`.
    async fn add(&mut self, router: &Router, inner: Port) -> Option<u16> {
        let earlier = self.0.iter().find(|mapping| mapping.inner == inner);
        let first = earlier.map_or(inner.address.port(), |mapping| mapping.outer);
        let others = iter::repeat_with(|| rand::random_range(1_024..=u16::MAX));
        for outer in iter::once(first).chain(others).take(limits::ROUTER_PORTS) {
            // The node may end before the answer arrives.
            self.0.retain(|mapping| mapping.inner != inner);
            self.0.push(Mapping { router: router.clone(), outer, inner });
            match self.0.last()?.add().await {
                Ok(()) => return Some(outer),
                Err(Refusal::PortTaken) => drop(self.0.pop()),
                Err(_) => return None,
            }
        }
        None
    }

    /// Removes the mappings of all ports of this node except those in `kept`.
    async fn remove_all_except(&mut self, kept: &[Port]) {
        let others = self.0.iter().filter(|mapping| !kept.contains(&mapping.inner));
        join_all(others.map(Mapping::remove)).await;
        self.0.retain(|mapping| kept.contains(&mapping.inner));
    }
}

#[cfg(test)]
mod tests {

    use essaim_test_support::router::{Mapped, MockRouter, OUTER_IP, Quirk};

    use super::*;
    use crate::naming::addr::tests::addrs;

    const HERE: Ipv4Addr = Ipv4Addr::LOCALHOST;

    fn own() -> Vec<Multiaddr> {
        addrs(&["/ip4/127.0.0.1/tcp/4001", "/ip4/127.0.0.1/udp/4002/quic-v1"])
    }

    /// Returns the addresses for other networks at which `router` really forwards to [`own`].
    fn forwarded_by(router: &MockRouter) -> Vec<Multiaddr> {
        let address = |Mapped { protocol, outer, to }| match (protocol.as_str(), to.port()) {
            ("TCP", 4_001) => format!("/ip4/{OUTER_IP}/tcp/{outer}").parse().ok(),
            ("UDP", 4_002) => format!("/ip4/{OUTER_IP}/udp/{outer}/quic-v1").parse().ok(),
            _ => None,
        };
        router.mapped().into_iter().filter_map(address).collect()
    }

    #[tokio::test]
    async fn every_kind_of_router_forwards_renews_and_closes_the_ports() {
        join_all(Quirk::ALL.map(async |quirk| {
            let router = MockRouter::on_loopback(quirk);
            let mut mappings = Mappings::default();
            let forwarded = mappings.renew(&own(), router.searches()).await;
            let forwarded = forwarded.unwrap_or_else(|| panic!("{quirk:?}: not found"));
            assert_eq!((forwarded.len(), &forwarded), (2, &forwarded_by(&router)), "{quirk:?}");
            let again = mappings.renew(&own(), router.searches()).await;
            assert_eq!(again.as_ref(), Some(&forwarded), "{quirk:?}");
            assert_eq!(forwarded_by(&router), forwarded, "{quirk:?}");
            mappings.remove_all_except(&[]).await;
            assert_eq!(router.mapped(), [], "{quirk:?}");
        }))
        .await;
    }

    #[tokio::test]
    async fn a_port_on_which_the_node_has_stopped_listening_is_closed() {
        let router = MockRouter::on_loopback(Quirk::None);
        let mut mappings = Mappings::default();
        let both = mappings.renew(&own(), router.searches()).await.unwrap();
        mappings.renew(&own()[1..], router.searches()).await.unwrap();
        assert_eq!(forwarded_by(&router), both[1..]);
    }

    #[tokio::test]
    async fn the_ports_of_other_programs_stay_open() {
        let router = MockRouter::on_loopback(Quirk::None);
        let mut mappings = Mappings::default();
        let other = |protocol: &str, outer| Mapped {
            protocol: protocol.to_owned(),
            outer,
            to: (HERE, 7).into(),
        };
        router.set(other("TCP", 4_001));
        let forwarded = mappings.renew(&own(), router.searches()).await.unwrap();
        assert_eq!((forwarded.len(), &forwarded), (2, &forwarded_by(&router)));
        // The router has restarted, and another program was faster.
        router.set(other("UDP", 4_002));
        mappings.remove_all_except(&[]).await;
        assert_eq!(router.mapped(), [other("TCP", 4_001), other("UDP", 4_002)]);
    }

    /// Linux has many loopback addresses.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_neighbour_cannot_send_this_node_to_another_host() {
        use std::io::ErrorKind;
        use std::net::TcpListener;
        // The node connects to the named port, but at the machine that has answered.
        let same = TcpListener::bind((HERE, 0)).unwrap();
        let port = same.local_addr().unwrap().port();
        let other = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), port)).unwrap();
        other.set_nonblocking(true).unwrap();
        let named = other.local_addr().unwrap();
        let quirks = [Quirk::LocationAt, Quirk::BaseAt, Quirk::ControlAt, Quirk::RedirectsTo]
            .map(|at| at(named));
        join_all(quirks.map(async |quirk| {
            let router = MockRouter::on_loopback(quirk);
            Mappings::default().renew(&own(), router.searches()).await;
            assert!(router.requests() > 0, "{quirk:?}");
        }))
        .await;
        assert_eq!(other.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }

    #[tokio::test]
    async fn a_description_without_an_end_is_given_up() {
        let router = MockRouter::on_loopback(Quirk::Endless);
        assert_eq!(Mappings::default().renew(&own(), router.searches()).await, None);
        assert_eq!(router.requests(), 1);
    }
}
