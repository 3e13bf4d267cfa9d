//! Discovery of peers. Yields identities and addresses, and leaves the dials to the swarm task.
//!
//! Peers are found on this machine and at given addresses (`rendezvous`), in the local network
//! (`neighbours`), and all over the internet (`internet`). The swarm's own distributed hash table
//! (`dht`) names further ones (`candidates`), those that lend CPU (`cpu_adverts`), and those that
//! have a large blob (`blob_providers`).

pub mod blob_providers;
pub mod candidates;
pub mod cpu_adverts;
pub mod dht;
pub mod failed_announcements;
pub mod internet;
pub mod local_network;
pub mod mdns;
pub mod neighbours;
pub mod provider_store;
pub mod rendezvous;
