//! Provider records of the DHT (distributed hash table) that this node stores. Each names a peer
//! that lends CPU or has a large blob.
//!
//! The store of libp2p has one limit for all records. A peer that announces thousands of keys would
//! fill it, and this node could not announce itself any more. Here, the node's own records are
//! apart, and each peer and each IP address has a share of the rest.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque, hash_map};
use std::iter;
use std::net::IpAddr;
use std::time::Instant;

use libp2p::kad::store::{Error, RecordStore, Result};
use libp2p::kad::{ProviderRecord, Record, RecordKey};
use libp2p::{Multiaddr, PeerId};

use crate::limits;

/// Store of this node's own provider records, and of those that peers have sent to this node.
pub struct ProviderStore {
    me: PeerId,
    /// Records of this node. None is ever refused, since the node itself limits their number.
    own: HashMap<RecordKey, ProviderRecord>,
    /// Records of peers, at most [`limits::PROVIDER_RECORDS`].
    providers: HashMap<PeerId, Provider>,
    /// Peers in `providers` by key, at most [`limits::PROVIDERS_PER_KEY`] each.
    by_key: HashMap<RecordKey, Vec<PeerId>>,
    /// Number of records per network that is not exempt from quotas.
    by_network: HashMap<IpAddr, usize>,
    records: usize,
}

/// Records of one peer.
struct Provider {
    /// Network from which the first of the records came, or `None` if it is exempt from quotas.
    network: Option<IpAddr>,
    addresses: Vec<Multiaddr>,
    /// Keys with their expiry times, the least recently announced first. There are at most
    /// [`limits::KEYS_PER_PROVIDER`].
    keys: VecDeque<(RecordKey, Option<Instant>)>,
}

impl ProviderStore {
    pub fn new(me: PeerId) -> ProviderStore {
        ProviderStore {
            me,
            own: HashMap::new(),
            providers: HashMap::new(),
            by_key: HashMap::new(),
            by_network: HashMap::new(),
            records: 0,
        }
    }

    /// Stores a peer's record, which came from `network`. A peer with too many keys loses the one
    /// that it has not announced for the longest time.
    pub fn add(&mut self, record: ProviderRecord, network: Option<IpAddr>) -> Result<()> {
        let ProviderRecord { key, provider: peer, expires, mut addresses } = record;
        addresses.retain(|address| address.len() <= limits::ADDRESS_BYTES);
        addresses.truncate(limits::HINTS_PER_PEER);
        self.remove(&key, &peer);
        let known = self.providers.get(&peer);
        let network = known.map_or(network, |known| known.network);
        let surplus = known.filter(|known| known.keys.len() >= limits::KEYS_PER_PROVIDER);
        if let Some((oldest, _)) = surplus.and_then(|known| known.keys.front()).cloned() {
            self.remove(&oldest, &peer);
        }
        if self.records >= limits::PROVIDER_RECORDS || !self.has_room(&key, network) {
            return Err(Error::MaxProvidedKeys);
        }
        let provider = self.providers.entry(peer).or_insert_with(|| Provider {
            network,
            addresses: Vec::new(),
            keys: VecDeque::new(),
        });
        provider.addresses = addresses;
        provider.keys.push_back((key.clone(), expires));
        self.by_key.entry(key).or_default().push(peer);
        self.records += 1;
        if let Some(network) = network {
            *self.by_network.entry(network).or_default() += 1;
        }
        Ok(())
    }

    /// True if the limits per key and per network allow one more record.
    fn has_room(&self, key: &RecordKey, network: Option<IpAddr>) -> bool {
        let providers = self.by_key.get(key).map_or(&[][..], Vec::as_slice);
        let Some(network) = network else { return providers.len() < limits::PROVIDERS_PER_KEY };
        let is_there = |peer: &&PeerId| {
            self.providers.get(*peer).is_some_and(|provider| provider.network == Some(network))
        };
        providers.len() < limits::PROVIDERS_PER_KEY
            // A key whose providers all share one address could hide the honest ones.
            && providers.iter().filter(is_there).count() < limits::PROVIDERS_PER_KEY / 2
            && self.by_network.get(&network).is_none_or(|n| *n < limits::RECORDS_PER_ADDRESS)
    }

    /// Removes the record of one peer for one key, if there is one.
    fn remove(&mut self, key: &RecordKey, peer: &PeerId) {
        let Some(provider) = self.providers.get_mut(peer) else { return };
        let Some(at) = provider.keys.iter().position(|(other, _)| other == key) else { return };
        provider.keys.remove(at);
        self.records -= 1;
        let network = provider.network;
        let is_last = provider.keys.is_empty();
        if is_last {
            self.providers.remove(peer);
        }
        if let Some(network) = network
            && let hash_map::Entry::Occupied(mut count) = self.by_network.entry(network)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        if let hash_map::Entry::Occupied(mut peers) = self.by_key.entry(key.clone()) {
            peers.get_mut().retain(|other| other != peer);
            if peers.get().is_empty() {
                peers.remove();
            }
        }
    }

    /// Removes the records that have expired. The DHT removes only those that somebody looks up.
    pub fn remove_expired(&mut self, now: Instant) {
        let is_old = |expires: &Option<Instant>| expires.is_some_and(|at| at <= now);
        let mut expired = Vec::new();
        for (peer, provider) in &self.providers {
            let old = provider.keys.iter().filter(|(_, expires)| is_old(expires));
            expired.extend(old.map(|(key, _)| (key.clone(), *peer)));
        }
        for (key, peer) in expired {
            self.remove(&key, &peer);
        }
    }
}

impl RecordStore for ProviderStore {
    type RecordsIter<'a> = iter::Empty<Cow<'a, Record>>;
    type ProvidedIter<'a> = iter::Map<
        hash_map::Values<'a, RecordKey, ProviderRecord>,
        fn(&'a ProviderRecord) -> Cow<'a, ProviderRecord>,
    >;

    fn get(&self, _: &RecordKey) -> Option<Cow<'_, Record>> {
        None
    }

    /// Refuses every record with a value, since essaim has none.
    fn put(&mut self, _: Record) -> Result<()> {
        Err(Error::MaxRecords)
    }

    fn remove(&mut self, _: &RecordKey) {}

    fn records(&self) -> Self::RecordsIter<'_> {
        iter::empty()
    }

    fn add_provider(&mut self, record: ProviderRecord) -> Result<()> {
        if record.provider != self.me {
            return self.add(record, None);
        }
        self.own.insert(record.key.clone(), record);
        Ok(())
    }

    fn providers(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        let peers = self.by_key.get(key).into_iter().flatten();
        let others = peers.filter_map(|peer| {
            let provider = self.providers.get(peer)?;
            let (_, expires) = provider.keys.iter().find(|(other, _)| other == key)?;
            Some(ProviderRecord {
                key: key.clone(),
                provider: *peer,
                expires: *expires,
                addresses: provider.addresses.clone(),
            })
        });
        self.own.get(key).cloned().into_iter().chain(others).collect()
    }

    fn provided(&self) -> Self::ProvidedIter<'_> {
        self.own.values().map(Cow::Borrowed)
    }

    fn remove_provider(&mut self, key: &RecordKey, peer: &PeerId) {
        if *peer == self.me {
            self.own.remove(key);
        } else {
            ProviderStore::remove(self, key, peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn key(n: usize) -> RecordKey {
        RecordKey::new(&n.to_be_bytes())
    }

    fn record(n: usize, peer: PeerId) -> ProviderRecord {
        ProviderRecord::new(key(n), peer, Vec::new())
    }

    fn at(last: u8) -> Option<IpAddr> {
        Some([203, 0, 113, last].into())
    }

    #[test]
    fn a_full_store_still_takes_this_nodes_own_records() {
        let me = PeerId::random();
        let mut store = ProviderStore::new(me);
        let junk = (0..).map_while(|n| store.add(record(n, PeerId::random()), None).ok());
        assert_eq!(junk.count(), limits::PROVIDER_RECORDS);
        store.add_provider(record(7, me)).unwrap();
        store.add_provider(record(usize::MAX, me)).unwrap();
        assert_eq!(store.provided().count(), 2);
        assert_eq!(store.providers(&key(7)).len(), 2);
        assert_eq!(store.providers(&key(usize::MAX))[0].provider, me);
        store.remove_provider(&key(7), &me);
        assert_eq!(store.provided().count(), 1);
    }

    #[test]
    fn a_peer_keeps_its_latest_keys_and_an_address_has_a_share() {
        let mut store = ProviderStore::new(PeerId::random());
        let peer = PeerId::random();
        for n in 0..=limits::KEYS_PER_PROVIDER {
            store.add(record(n, peer), at(1)).unwrap();
            // This key is announced again and again.
            store.add(record(0, peer), at(1)).unwrap();
        }
        assert_eq!(store.records, limits::KEYS_PER_PROVIDER);
        assert_eq!([0, 1, 2].map(|n| store.providers(&key(n)).len()), [1, 0, 1]);

        let others = (100..).map_while(|n| store.add(record(n, PeerId::random()), at(1)).ok());
        assert_eq!(others.count(), limits::RECORDS_PER_ADDRESS - limits::KEYS_PER_PROVIDER);
        store.add(record(100, PeerId::random()), at(2)).unwrap();
    }

    #[test]
    fn peers_at_one_address_cannot_hide_the_other_providers_of_a_key() {
        let mut store = ProviderStore::new(PeerId::random());
        let mut added = |network| {
            let peers = iter::repeat_with(PeerId::random);
            peers.map_while(|peer| store.add(record(0, peer), network).ok()).count()
        };
        assert_eq!(added(at(1)), limits::PROVIDERS_PER_KEY / 2);
        assert_eq!(added(None), limits::PROVIDERS_PER_KEY / 2);
        assert_eq!(added(at(2)), 0);
        assert_eq!(store.providers(&key(0)).len(), limits::PROVIDERS_PER_KEY);
    }

    #[test]
    fn expired_records_make_room_and_leave_nothing_behind() {
        let mut store = ProviderStore::new(PeerId::random());
        let now = Instant::now();
        for n in 0..100 {
            let expires = Some(now + Duration::from_secs(n));
            let record = ProviderRecord { expires, ..record(n as usize, PeerId::random()) };
            store.add(record, at(1)).unwrap();
        }
        store.remove_expired(now + Duration::from_secs(49));
        assert_eq!((store.records, store.by_network[&at(1).unwrap()]), (50, 50));
        store.remove_expired(now + Duration::from_secs(99));
        assert_eq!(store.records, 0);
        assert!(store.providers.is_empty() && store.by_key.is_empty());
        assert!(store.by_network.is_empty());
    }

    #[test]
    fn long_and_surplus_addresses_are_dropped() {
        let mut store = ProviderStore::new(PeerId::random());
        let long = format!("/dns4/{}/tcp/1", "x".repeat(limits::ADDRESS_BYTES)).parse().unwrap();
        let short = (1..50).map(|port| format!("/ip4/203.0.113.1/tcp/{port}").parse().unwrap());
        let addresses: Vec<Multiaddr> = iter::once(long).chain(short).collect();
        let peer = PeerId::random();
        store.add(ProviderRecord::new(key(0), peer, addresses.clone()), at(1)).unwrap();
        let kept = &store.providers(&key(0))[0].addresses;
        assert_eq!(*kept, addresses[1..=limits::HINTS_PER_PEER]);
    }
}
