//! The Kademlia behaviour, with a filter for the addresses in the messages of peers. `libp2p-kad`
//! dials such addresses by itself while it searches the DHT (distributed hash table), so they are
//! filtered before `libp2p-kad` receives them. The addresses of providers are only stored for
//! others, so they may contain some that this node must not dial.
//!
//! A new node may also postpone these dials. Joining the DHT takes tens of connections, which cost
//! more than a short job.
//!
//! Joining and announcing would connect each node of a hundred to most others. So within private networks, they make no further
//! connections once a node has enough peers, and its records stay with these. A search dials freely, and finds them there.
//!
//! While it knows fewer than 20 peers, `libp2p-kad` explores the whole DHT again for each new one, and
//! that cannot be turned off. Each new author would cause hundreds of requests at every node of a small
//! swarm, so these requests are dropped here.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::kad::{self, KadPeer, QueryInfo};
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, ListenAddresses,
    NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use super::provider_store::ProviderStore;
use crate::limits;
use crate::naming::reach::{self, Reach};
use crate::tuning::DHT;

type Kademlia = kad::Behaviour<ProviderStore>;
/// Message from a peer, decoded by `libp2p-kad`, which does not export the enum's name.
type Received = THandlerOutEvent<Kademlia>;
/// Message to a peer, which `libp2p-kad` will encode.
type Sent = THandlerInEvent<Kademlia>;

/// The Kademlia behaviour. It ignores addresses that the sender of a message could not know.
pub struct Dht {
    kademlia: Kademlia,
    /// Peer at the other end of each connection, with its address. Their number is bounded by the
    /// connection limits.
    ends: HashMap<ConnectionId, (PeerId, Multiaddr)>,
    /// Peers that this node is dialling for any reason. Their number is bounded likewise.
    dialled: HashMap<ConnectionId, PeerId>,
    /// Peers that others have named while this node had enough, each with its addresses. There are at most [`limits::HINTED_PEERS`].
    named: HashMap<PeerId, Vec<Multiaddr>>,
    /// Addresses on which this node listens.
    own: ListenAddresses,
    /// True if queries may connect to further peers.
    may_dial: bool,
    /// Dials that wait for this permission. A query waits for only a few peers at a time.
    postponed: VecDeque<DialOpts>,
    /// Latest exploration of the DHT (bootstrap) that was let through, with the time of its start.
    explored: Option<(kad::QueryId, Instant)>,
}

impl Dht {
    /// Creates the behaviour. Its queries use only existing connections until
    /// [`Dht::allow_dials`] is called.
    pub fn new(kademlia: Kademlia) -> Dht {
        Dht {
            kademlia,
            ends: HashMap::new(),
            dialled: HashMap::new(),
            named: HashMap::new(),
            own: ListenAddresses::default(),
            may_dial: false,
            postponed: VecDeque::new(),
            explored: None,
        }
    }

    /// Lets all queries connect to further peers, including the queries that wait for this.
    pub fn allow_dials(&mut self) {
        self.may_dial = true;
    }

    /// Ends the queries that have run for `most` or longer, with the peers that have answered so
    /// far. Without this, a single dishonest peer could make an announcement fail: it names peers
    /// that do not exist, and `libp2p-kad` waits for them until its timeout.
    pub fn end_late_queries(&mut self, most: Duration) {
        for mut query in self.kademlia.iter_queries_mut() {
            if query.stats().duration().is_some_and(|took| took >= most) {
                query.finish();
            }
        }
    }

    /// Returns the peers in the routing table. Some of them may have vanished.
    pub fn peers(&mut self) -> Vec<PeerId> {
        let mut peers = Vec::new();
        for bucket in self.kademlia.kbuckets() {
            peers.extend(bucket.iter().map(|entry| *entry.node.key.preimage()));
        }
        peers
    }

    /// Returns the peers in the routing table, and those that were left out of it to save connections.
    pub fn known(&mut self) -> Vec<PeerId> {
        let all: HashSet<PeerId> =
            self.peers().into_iter().chain(self.named.keys().copied()).collect();
        all.into_iter().collect()
    }

    /// Returns the peers to which this node is connected, or is about to be.
    fn linked(&self) -> impl Iterator<Item = &PeerId> {
        self.ends.values().map(|(peer, _)| peer).chain(self.dialled.values())
    }

    /// True if this node makes no further connections to join the DHT, or to announce itself.
    pub fn has_enough_peers(&self) -> bool {
        self.ends.values().all(|(_, address)| Reach::of_end(address) < Reach::World)
            && self.linked().collect::<HashSet<_>>().len() >= limits::MEMBERS_HIGH
    }

    /// Returns the action for a dial of `libp2p-kad`. One that is needless fails at once.
    fn dial(&mut self, opts: DialOpts) -> Option<ToSwarm<kad::Event, Sent>> {
        let is_search = |query: kad::QueryRef<'_>| {
            matches!(
                query.info(),
                QueryInfo::GetProviders { .. } | QueryInfo::GetClosestPeers { .. }
            )
        };
        let peer_id = opts.get_peer_id();
        if !self.has_enough_peers()
            || self.kademlia.iter_queries().any(is_search)
            || self.linked().any(|peer| Some(*peer) == peer_id)
        {
            return Some(ToSwarm::Dial { opts });
        }
        let failure = DialFailure {
            peer_id,
            error: &DialError::Aborted,
            connection_id: opts.connection_id(),
        };
        self.kademlia.on_swarm_event(FromSwarm::DialFailure(failure));
        None
    }

    /// Remembers the peers in an answer if this node will not dial them.
    fn remember(&mut self, peers: &[KadPeer]) {
        if !self.has_enough_peers() {
            return;
        }
        let room = limits::HINTED_PEERS.saturating_sub(self.named.len());
        let reachable = peers.iter().filter(|peer| !peer.multiaddrs.is_empty()).take(room);
        self.named.extend(reachable.map(|peer| (peer.node_id, peer.multiaddrs.clone())));
    }

    /// Ends the queries that explore the DHT for nothing: this node knows enough peers, and its
    /// regular refresh is not due. Returns true if there were any.
    fn end_needless_explorations(&mut self) -> bool {
        let latest = self.explored.map(|(id, _)| id);
        // After the search for a node's own neighbours, an exploration only looks for peers to dial.
        let is_futile = |query: &kad::QueryRef<'_>| {
            matches!(query.info(), QueryInfo::Bootstrap { remaining: Some(_), .. })
                && self.has_enough_peers()
        };
        let has_futile = self.kademlia.iter_queries().any(|query| is_futile(&query));
        let explorations: Vec<kad::QueryId> = (self.kademlia.iter_queries())
            .filter(|query| matches!(query.info(), QueryInfo::Bootstrap { .. }))
            .map(|query| query.id())
            .filter(|id| has_futile || Some(*id) != latest)
            .collect();
        let Some(first) = explorations.first() else { return false };
        let is_due = self.explored.is_none_or(|(_, began)| began.elapsed() >= DHT.refresh / 2);
        if !has_futile && (is_due || self.peers().len() < limits::MEMBERS_LOW) {
            self.explored = Some((*first, Instant::now()));
            return false;
        }
        for id in explorations {
            self.kademlia.query_mut(&id).iter_mut().for_each(kad::QueryMut::finish);
        }
        true
    }

    /// Returns the address of the peer at the other end of `connection`.
    fn end(&self, connection: ConnectionId) -> Multiaddr {
        self.ends.get(&connection).map_or_else(Multiaddr::empty, |(_, address)| address.clone())
    }

    /// Removes addresses that this node must not dial because the peer at the other end of
    /// `connection` has named them, and peers beyond the number in an honest answer.
    fn filter(&self, connection: ConnectionId, peers: &mut Vec<KadPeer>) {
        let seen = self.end(connection);
        peers.truncate(kad::K_VALUE.get());
        for peer in peers {
            peer.multiaddrs = reach::worth_trying(&peer.multiaddrs, &seen, self.own.iter());
            peer.multiaddrs.truncate(limits::HINTS_PER_PEER);
        }
    }
}

impl Deref for Dht {
    type Target = Kademlia;

    fn deref(&self) -> &Kademlia {
        &self.kademlia
    }
}

impl DerefMut for Dht {
    fn deref_mut(&mut self) -> &mut Kademlia {
        &mut self.kademlia
    }
}

impl NetworkBehaviour for Dht {
    type ConnectionHandler = <Kademlia as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = kad::Event;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.kademlia.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let mut known =
            self.kademlia.handle_pending_outbound_connection(connection, peer, addresses, role)?;
        if let Some(peer) = peer {
            self.dialled.insert(connection, peer);
            known.extend(self.named.remove(&peer).unwrap_or_default());
        }
        Ok(known)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.kademlia.handle_established_outbound_connection(connection, peer, address, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.own.on_swarm_event(&event);
        match &event {
            FromSwarm::ConnectionEstablished(up) => {
                self.dialled.remove(&up.connection_id);
                self.ends
                    .insert(up.connection_id, (up.peer_id, reach::far_end(up.endpoint).clone()));
            }
            FromSwarm::DialFailure(failure) => {
                self.dialled.remove(&failure.connection_id);
            }
            FromSwarm::ConnectionClosed(down) => {
                self.ends.remove(&down.connection_id);
            }
            _ => {}
        }
        self.kademlia.on_swarm_event(event);
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        mut event: THandlerOutEvent<Self>,
    ) {
        match &mut event {
            Received::FindNodeRes { closer_peers, .. }
            | Received::GetRecordRes { closer_peers, .. } => {
                self.filter(connection, closer_peers);
                self.remember(closer_peers);
            }
            Received::GetProvidersRes { closer_peers, provider_peers, .. } => {
                self.filter(connection, closer_peers);
                self.filter(connection, provider_peers);
            }
            Received::AddProvider { provider, .. } => {
                let seen = self.end(connection);
                provider.multiaddrs = reach::worth_passing_on(&provider.multiaddrs, &seen);
            }
            _ => {}
        }
        self.kademlia.on_connection_handler_event(peer, connection, event);
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<kad::Event, THandlerInEvent<Self>>> {
        while self.may_dial
            && let Some(opts) = self.postponed.pop_front()
        {
            if let Some(dial) = self.dial(opts) {
                return Poll::Ready(dial);
            }
        }
        let mut has_ended = false;
        loop {
            let action = ready!(self.kademlia.poll(context));
            // A new query has already queued its first requests and dials.
            has_ended |= self.end_needless_explorations();
            match action {
                ToSwarm::Dial { .. } if has_ended && self.kademlia.iter_queries().count() == 0 => {}
                ToSwarm::Dial { opts } if !self.may_dial => self.postponed.push_back(opts),
                ToSwarm::Dial { opts } => {
                    if let Some(dial) = self.dial(opts) {
                        return Poll::Ready(dial);
                    }
                }
                ToSwarm::NotifyHandler { event: Sent::FindNodeReq { query_id, .. }, .. }
                    if self.kademlia.query(&query_id).is_none() => {}
                other => return Poll::Ready(other),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use libp2p::core::ConnectedPoint;
    use libp2p::core::transport::ListenerId;
    use libp2p::kad::ConnectionType;
    use libp2p::kad::store::RecordStore;
    use libp2p::swarm::NewListenAddr;
    use libp2p::swarm::behaviour::ConnectionEstablished;

    use super::*;
    use crate::naming::addr::tests::addrs;

    const OWN: &str = "/ip4/10.0.0.2/tcp/1";

    fn named(node_id: PeerId, addresses: &[&str]) -> KadPeer {
        KadPeer { node_id, multiaddrs: addrs(addresses), connection_ty: ConnectionType::Connected }
    }

    fn connection() -> ConnectionId {
        ConnectionId::new_unchecked(1)
    }

    /// Creates the DHT of a node in the subnet 10.0.0.0/16. The node is connected to `peer`, which
    /// is at the address `end`.
    fn connected(peer: PeerId, end: &str) -> Dht {
        let me = PeerId::random();
        let mut dht = Dht::new(Kademlia::new(me, ProviderStore::new(me)));
        let own = addrs(&[OWN]).remove(0);
        let listener_id = ListenerId::next();
        dht.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr: &own }));
        connect(&mut dht, peer, end);
        dht
    }

    fn connect(dht: &mut Dht, peer: PeerId, end: &str) {
        let [local_addr, send_back_addr] = [OWN, end].map(|text| addrs(&[text]).remove(0));
        dht.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: peer,
            connection_id: connection(),
            endpoint: &ConnectedPoint::Listener { local_addr, send_back_addr },
            failed_addresses: &[],
            other_established: 0,
        }));
    }

    /// Returns the addresses at which `dht` would dial `peer`.
    fn dials(dht: &mut Dht, peer: PeerId) -> Vec<Multiaddr> {
        let next = ConnectionId::new_unchecked(2);
        dht.handle_pending_outbound_connection(next, Some(peer), &[], Endpoint::Dialer)
            .expect("the DHT denies no connection")
    }

    /// Returns the addresses at which a node would dial a peer after an answer from the address
    /// `end`. The answer names the peer's addresses `claimed`.
    fn dialled(end: &str, claimed: &[&str]) -> Vec<Multiaddr> {
        let [source, peer] = [(); 2].map(|()| PeerId::random());
        let mut dht = connected(source, end);
        let query_id = dht.get_closest_peers(peer);
        let answer = Received::FindNodeRes { closer_peers: vec![named(peer, claimed)], query_id };
        dht.on_connection_handler_event(source, connection(), answer);
        dials(&mut dht, peer)
    }

    #[tokio::test]
    async fn a_public_peer_cannot_make_the_dht_dial_services_near_to_this_node() {
        let near = ["/ip4/127.0.0.1/tcp/631", "/ip4/10.0.0.1/tcp/80"];
        let public = "/ip4/203.0.113.9/tcp/1";
        let claimed = [near[0], near[1], public];
        assert_eq!(dialled("/ip4/198.51.100.7/tcp/1", &claimed), addrs(&[public]));
        assert_eq!(dialled("/ip4/192.168.0.7/tcp/1", &claimed), addrs(&[near[1], public]));
        assert_eq!(dialled("/ip4/127.0.0.1/tcp/1", &claimed), addrs(&claimed));
    }

    #[tokio::test]
    async fn a_public_peer_passes_on_private_addresses_that_only_their_neighbours_dial() {
        let near = "/ip4/10.0.0.9/udp/1/quic-v1";
        let far = "/ip4/192.168.0.9/udp/1/quic-v1";
        let public = "/ip4/203.0.113.9/tcp/1";
        let key = kad::RecordKey::new(&[1; 32]);
        let provider = PeerId::random();
        let mut dht = connected(provider, "/ip4/198.51.100.7/tcp/1");
        let announced = Received::AddProvider {
            key: key.clone(),
            provider: named(provider, &[near, far, public]),
        };
        dht.on_connection_handler_event(provider, connection(), announced);
        let passed_on = &dht.store_mut().providers(&key)[0].addresses;
        assert_eq!(*passed_on, addrs(&[public, near, far]));
        assert_eq!(dials(&mut dht, provider), []);
        assert_eq!(
            dialled("/ip4/198.51.100.7/tcp/1", &[public, near, far]),
            addrs(&[public, near])
        );
    }

    #[tokio::test]
    async fn a_query_dials_only_once_it_may_and_loses_no_dial() {
        let peer = PeerId::random();
        let other = PeerId::random();
        let end = "/ip4/198.51.100.7/tcp/1";
        let mut dht = connected(peer, end);
        dht.add_address(&other, addrs(&[end]).remove(0));
        dht.get_closest_peers(other);
        let dialled = |dht: &mut Dht| {
            let mut peers = Vec::new();
            while let Poll::Ready(action) = dht.poll(&mut Context::from_waker(Waker::noop())) {
                if let ToSwarm::Dial { opts } = action {
                    peers.extend(opts.get_peer_id());
                }
            }
            peers
        };
        assert_eq!(dialled(&mut dht), []);
        dht.allow_dials();
        assert_eq!(dialled(&mut dht), [other]);
        assert_eq!(dialled(&mut dht), []);
    }

    #[tokio::test]
    async fn with_enough_peers_in_a_private_network_only_a_search_dials() {
        let dials = |end: &str, peers: usize, is_search: bool| {
            let mut dht = connected(PeerId::random(), end);
            let [local_addr, send_back_addr] = [OWN, end].map(|text| addrs(&[text]).remove(0));
            let endpoint = &ConnectedPoint::Listener { local_addr, send_back_addr };
            for number in 1..peers {
                dht.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                    peer_id: PeerId::random(),
                    connection_id: ConnectionId::new_unchecked(1 + number),
                    endpoint,
                    failed_addresses: &[],
                    other_established: 0,
                }));
            }
            let other = PeerId::random();
            dht.add_address(&other, addrs(&[end]).remove(0));
            dht.allow_dials();
            match is_search {
                true => dht.get_closest_peers(other),
                false => dht.start_providing(kad::RecordKey::new(&[1; 32])).expect("a record"),
            };
            let mut is_dialled = false;
            while let Poll::Ready(action) = dht.poll(&mut Context::from_waker(Waker::noop())) {
                is_dialled |= matches!(action, ToSwarm::Dial { .. });
            }
            is_dialled
        };
        let [private, public] = ["/ip4/10.0.0.7/tcp/1", "/ip4/198.51.100.7/tcp/1"];
        let enough = limits::MEMBERS_HIGH;
        assert!(!dials(private, enough, false));
        assert!(dials(private, enough, true));
        assert!(dials(private, enough - 1, false));
        assert!(dials(public, enough, false));
    }

    #[tokio::test]
    async fn only_a_node_with_few_peers_explores_the_dht_again() {
        let peer = PeerId::random();
        let end = "/ip4/198.51.100.7/tcp/1";
        let explores = |dht: &mut Dht| {
            dht.bootstrap().expect("a known peer");
            let mut is_sent = false;
            while let Poll::Ready(action) = dht.poll(&mut Context::from_waker(Waker::noop())) {
                is_sent |= matches!(
                    action,
                    ToSwarm::NotifyHandler { event: Sent::FindNodeReq { .. }, .. }
                );
            }
            is_sent
        };
        let mut dht = connected(peer, end);
        dht.add_address(&peer, addrs(&[end]).remove(0));
        assert!(explores(&mut dht) && explores(&mut dht));
        for _ in 1..limits::MEMBERS_LOW {
            let other = PeerId::random();
            connect(&mut dht, other, end);
            dht.add_address(&other, addrs(&[end]).remove(0));
        }
        assert!(!explores(&mut dht));
        tokio::time::pause();
        tokio::time::advance(DHT.refresh).await;
        assert!(explores(&mut dht));
    }

    /// True if `dht` now sends an announcement to a peer.
    fn announces(dht: &mut Dht) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        let mut is_sent = false;
        while let Poll::Ready(action) = dht.poll(&mut context) {
            let sent =
                matches!(action, ToSwarm::NotifyHandler { event: Sent::AddProvider { .. }, .. });
            is_sent |= sent;
        }
        is_sent
    }

    #[tokio::test]
    async fn an_announcement_arrives_although_a_peer_names_others_that_do_not_exist() {
        let peer = PeerId::random();
        let end = "/ip4/198.51.100.7/tcp/1";
        let mut dht = connected(peer, end);
        dht.add_address(&peer, addrs(&[end]).remove(0));
        let query_id = dht.start_providing(kad::RecordKey::new(&[1; 32])).expect("a record");
        assert!(!announces(&mut dht));
        let invented = || named(PeerId::random(), &["/ip4/203.0.113.9/tcp/1"]);
        let closer_peers = std::iter::repeat_with(invented).take(kad::K_VALUE.get()).collect();
        let answer = Received::FindNodeRes { closer_peers, query_id };
        dht.on_connection_handler_event(peer, connection(), answer);
        assert!(!announces(&mut dht), "the query waits for the others");
        dht.end_late_queries(Duration::ZERO);
        assert!(announces(&mut dht));
    }
}
