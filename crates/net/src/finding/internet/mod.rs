//! Search for peers all over the internet, for users who know no address. The nodes of a swarm meet
//! on BitTorrent's DHT: each announces its address there, under a key that is derived from the name
//! and the key of the swarm.
//!
//! The nodes of that DHT belong to strangers, and anybody can announce any address. So the search
//! only finds addresses to dial, and `candidates` limits their number. Who is a member of the swarm
//! is decided after the connection, as for all other peers. `docs/internet.md` describes what
//! strangers see, and what they can do.
//!
//! `dht_client` asks the nodes of the DHT, at the times that `schedule` chooses. `remembered`
//! contains the peers of earlier starts, which come first.

mod candidates;
mod dht_client;
mod remembered;
mod schedule;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{array, iter, mem};

use futures::future::join_all;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use mainline::Id;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::candidates::{Candidates, Named, quic};
use self::dht_client::DhtClient;
use self::remembered::RememberedPeers;
use self::schedule::Schedule;
use crate::connecting::commands::{Client, Command, PeerInfo};
use crate::limits::MEMBERS_SOUGHT;
use crate::naming::reach::{self, Reach};
use crate::naming::swarm_key::SwarmName;
use crate::tuning::DISCOVERY;

/// Settings of the search for peers all over the internet.
///
/// A debug build with unoptimized dependencies needs `RUST_MIN_STACK=4194304` in its environment.
/// Otherwise, anybody can crash it with one packet, see `docs/internet.md`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Internet {
    /// Nodes through which this node enters BitTorrent's DHT, as `HOST:PORT`. An empty list means
    /// well-known nodes.
    pub bootstrap: Vec<String>,
    /// Folder in which the addresses of peers are remembered for the next start. `None` means that
    /// none are remembered.
    pub peers_dir: Option<PathBuf>,
}

/// Starts to search for peers, and to keep this node announced. Both end with the network layer.
/// Does nothing if `config` is `None`. Returns a channel that contains false while no node of
/// BitTorrent's DHT answers.
pub fn search(
    config: Option<Internet>,
    swarm: &SwarmName,
    client: &Client,
    addresses: &watch::Receiver<Vec<Multiaddr>>,
    members: &watch::Receiver<usize>,
    lacks: watch::Receiver<Option<bool>>,
) -> watch::Receiver<bool> {
    let (searchable, searchable_now) = watch::channel(true);
    if let Some(config) = config {
        // Each swarm has a file of its own.
        let file = config.peers_dir.map(|folder| folder.join(&*swarm.scope()));
        let search = Search {
            swarm: swarm.clone(),
            client: client.clone(),
            addresses: addresses.clone(),
            members: members.clone(),
            lacks,
            dht: DhtClient::new(config.bootstrap),
            candidates: Candidates::default(),
            remembered: RememberedPeers::read(file),
        };
        let client = client.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = client.ended() => {}
                () = search.run(searchable) => {}
            }
        });
    }
    searchable_now
}

/// Task that searches for peers while this node has few, and keeps this node announced.
#[derive(Debug)]
struct Search {
    swarm: SwarmName,
    client: Client,
    /// Addresses on which this node listens.
    addresses: watch::Receiver<Vec<Multiaddr>>,
    /// Number of connected members of the swarm.
    members: watch::Receiver<usize>,
    /// True if the application lacks a member, whatever their number. `None` if the number decides.
    lacks: watch::Receiver<Option<bool>>,
    dht: DhtClient,
    candidates: Candidates,
    remembered: RememberedPeers,
}

impl Search {
    /// Searches while this node has few peers, and announces it now and then. `searchable` contains
    /// false while no node of BitTorrent's DHT answers.
    async fn run(mut self, searchable: watch::Sender<bool>) {
        self.remembered.dial(&self.client).await;
        let mut schedule = Schedule::new(Instant::now());
        let mut named = Named::new();
        let mut next_dials = Instant::now();
        loop {
            let now = Instant::now();
            // An attacker with a single IP address cannot end the search.
            let networks = self.peers().await.into_iter().map(|peer| peer.network);
            let wished = self.lacks.borrow().map(|lacks| if lacks { 0 } else { MEMBERS_SOUGHT });
            schedule.on_members(now, wished.unwrap_or_else(|| reach::independent(networks)));
            let is_due = now >= schedule.next();
            if is_due {
                let found = self.look_up(schedule.is_lonely()).await;
                let has_answer = found.is_some();
                searchable.send_if_modified(|known| mem::replace(known, has_answer) != has_answer);
                named = found.unwrap_or_default();
                schedule.on_lookup(now);
                if schedule.is_lonely() && self.candidates.has_news(&named) {
                    schedule.on_news(now);
                }
            }
            if schedule.pause() > DISCOVERY.mainline_idle {
                self.dht.stop();
            }
            let dials = schedule.is_lonely() && (is_due || now >= next_dials);
            if dials {
                next_dials = Instant::now() + DISCOVERY.dial_again;
                self.dial(&named).await;
            }
            sleep_until(now + DISCOVERY.search_pause.shortest).await;
            if is_due || dials {
                self.remembered.update(self.peers().await).await;
            }
            let next = schedule.next();
            tokio::select! {
                () = sleep_until(if schedule.is_lonely() { next.min(next_dials) } else { next }) => {}
                Ok(()) = self.members.changed() => {}
                Ok(()) = self.lacks.changed() => {}
                Ok(()) = self.addresses.changed() => schedule.on_news(Instant::now()),
            }
        }
    }

    async fn peers(&self) -> Vec<PeerInfo> {
        self.client.ask(Command::Peers).await.unwrap_or_default()
    }

    /// Announces this node, and returns the addresses that others have announced. Returns `None` if
    /// no node of BitTorrent's DHT has answered.
    async fn look_up(&mut self, is_lonely: bool) -> Option<Named> {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut port = announced_port(&self.addresses.borrow_and_update());
        let mut named: Option<Named> = None;
        for day in days(since_1970).take(if is_lonely { 2 } else { 1 }) {
            // This node is announced for the present day only, which comes first.
            if let Some(found) = self.dht.meet(meeting_key(&self.swarm, day), port.take()).await {
                named.get_or_insert_default().extend(found);
            }
        }
        tracing::debug!(addresses = named.as_ref().map(Named::len), "searched BitTorrent's DHT");
        named
    }

    /// Dials some of the addresses, and waits for the outcomes.
    async fn dial(&mut self, named: &Named) {
        let client = &self.client;
        let dials = self.candidates.choose(named).into_iter().map(|(address, peer)| async move {
            let dial = |reply| Command::Dial(peer, vec![quic(address)], reply);
            (address, client.ask(dial).await)
        });
        for (address, outcome) in join_all(dials).await {
            if let Some(outcome) = outcome {
                self.candidates.on_dialled(address, &outcome);
            }
        }
    }
}

/// Returns the port on which this node listens for QUIC over IPv4. Prefers the port of an address
/// that most others can reach. BitTorrent's DHT adds the IP address.
fn announced_port(addresses: &[Multiaddr]) -> Option<u16> {
    let port = |address: &Multiaddr| {
        let mut parts = address.iter();
        match (parts.next()?, parts.next()?, parts.next()?) {
            (Protocol::Ip4(_), Protocol::Udp(port), Protocol::QuicV1) => Some(port),
            _ => None,
        }
    };
    let ports = addresses.iter().filter_map(|address| Some((Reach::of(address), port(address)?)));
    ports.max().map(|(_, port)| port)
}

/// Returns the key under which the nodes of a swarm meet on BitTorrent's DHT on one day. Without
/// the name of the swarm, and the key of a private one, nobody can compute it.
fn meeting_key(swarm: &SwarmName, day: u64) -> Id {
    let material = [&day.to_be_bytes()[..], swarm.scope().as_bytes()].concat();
    let hash = blake3::derive_key("essaim 2026 swarm key on BitTorrent's DHT v1", &material);
    let key: [u8; 20] = array::from_fn(|at| hash[at]);
    key.into()
}

/// Returns the present day, counted from 1970. Within an hour of midnight (UTC), also returns the
/// neighbouring day, since the clocks of other nodes may differ.
fn days(since_1970: Duration) -> impl Iterator<Item = u64> {
    let day = |time: Duration| time.as_secs() / (24 * 60 * 60);
    let today = day(since_1970);
    let neighbours = [
        day(since_1970.saturating_sub(DISCOVERY.clock_difference)),
        day(since_1970 + DISCOVERY.clock_difference),
    ];
    iter::once(today).chain(neighbours.into_iter().filter(move |day| *day != today))
}
