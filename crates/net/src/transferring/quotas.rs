//! Places for the blobs that a node serves, with limits per peer and per IP address. A new identity
//! costs an attacker nothing, but a new address does.
//!
//! Addresses of this machine and of private networks are exempt: there, many honest nodes may share
//! one address, and an attacker is known to somebody.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use essaim_base::keyed_semaphore::KeyedSemaphore;
use essaim_jobs::NodeId;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::limits;

/// Places for the blobs that a node serves at once, in total, per peer and per IP address.
#[derive(Debug)]
pub struct ServingPlaces {
    all: Arc<Semaphore>,
    by_peer: KeyedSemaphore<NodeId>,
    by_network: KeyedSemaphore<IpAddr>,
}

impl ServingPlaces {
    pub fn new() -> ServingPlaces {
        ServingPlaces {
            all: Arc::new(Semaphore::new(limits::SERVES)),
            by_peer: KeyedSemaphore::new(limits::SERVES_PER_PEER),
            by_network: KeyedSemaphore::new(limits::SERVES_PER_ADDRESS),
        }
    }

    /// Returns the places for answers to one peer. The `network` is the result of
    /// [`crate::naming::reach::public_network`].
    pub fn of(&self, peer: NodeId, network: Option<IpAddr>) -> PeerPlaces {
        PeerPlaces {
            own: self.by_peer.of(peer),
            network: network.map(|network| self.by_network.of(network)),
            all: Arc::clone(&self.all),
        }
    }
}

/// Places for the blobs that a node serves to one peer at once.
#[derive(Debug)]
pub struct PeerPlaces {
    own: Arc<Semaphore>,
    /// Places of all peers at the same IP address, or `None` if the address is exempt.
    network: Option<Arc<Semaphore>>,
    /// Places of all peers.
    pub all: Arc<Semaphore>,
}

impl PeerPlaces {
    /// Waits for a place, and returns it. The total comes last, so that a peer that has used up its
    /// own places delays no other peer.
    pub async fn take(&self) -> io::Result<Vec<SemaphorePermit<'_>>> {
        let mut permits = Vec::with_capacity(3);
        for places in [&self.own].into_iter().chain(&self.network).chain([&self.all]) {
            permits.push(places.acquire().await.map_err(io::Error::other)?);
        }
        Ok(permits)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Returns the number of identities at one address that are served at once. Each requests a
    /// single blob.
    fn crowd(places: &ServingPlaces, network: Option<IpAddr>) -> usize {
        let identities: Vec<PeerPlaces> = (0..2 * limits::SERVES)
            .map(|number| places.of(NodeId([number as u8; 32]), network))
            .collect();
        let served = identities.iter().map_while(|identity| identity.take().now_or_never());
        let served: Vec<_> = served.collect();
        served.len()
    }

    #[test]
    fn peers_at_one_address_leave_places_for_serving_to_others() {
        let places = ServingPlaces::new();
        let address = Some([203, 0, 113, 1].into());
        assert_eq!(crowd(&places, address), limits::SERVES_PER_ADDRESS);
        assert_eq!(crowd(&places, None), limits::SERVES, "private addresses are exempt");
        let _all = places.all.try_acquire_many(limits::SERVES as u32 - 1).unwrap();
        assert_eq!(crowd(&places, address), 1);
    }
}
