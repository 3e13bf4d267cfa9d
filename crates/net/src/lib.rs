//! The network layer of a node, based on libp2p. Finds the peers of one swarm, transfers bytes
//! between them, and enforces the limits.
//!
//! Knows nothing of jobs except their identifiers, and nothing of the store, the user, or the core,
//! except the blob exchange, which this module drives. [`start()`] returns a [`Handle`] for
//! commands, and [`Events`].
//!
//! | folder | job | uses |
//! | --- | --- | --- |
//! | `naming` | names of swarms and machines, addresses | |
//! | `connecting` | connections and streams, also through home routers | `naming` |
//! | `finding` | discovery of peers, of spare CPU and of blobs | `naming`, `connecting` |
//! | `transferring` | messages and blobs | `naming`, `connecting` |
//! | `removal.rs` | removal of a machine from a private swarm | `naming`, `connecting` |
//! | `swarm_task` | the one task that owns the libp2p swarm | all of these |
//!
//! `limits` bounds the connections, queues and bytes that peers can cause. `tuning` has all timers.
//! The sizes that make up a format stand beside its decoder.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod callbacks;
mod connecting;
mod counters;
pub mod decoders;
mod finding;
mod handle;
mod limits;
mod naming;
pub mod pairing;
mod removal;
mod start;
mod swarm_task;
#[cfg(test)]
mod tests;
mod transferring;
mod tuning;

pub use callbacks::{Serve, ServePieces, Validate, Verdict};
pub use connecting::commands::{Advert, PeerInfo, PublishError};
pub use connecting::listening::NetError;
pub use connecting::nat::traversal::Reachability;
pub use counters::{Count, Counters, Counts, Direction};
pub use finding::cpu_adverts::Found;
pub use finding::internet::Internet;
pub use finding::rendezvous::Unreached;
pub use handle::{Handle, TooManyGreetings};
pub use libp2p::Multiaddr;
pub use libp2p::multiaddr::Protocol as AddrPart;
pub use limits::{
    BLOBS_PROVIDED, DIRECT_BYTES, GOSSIP_BYTES, GREETING_BYTES, GREETINGS, MEMBERS_HIGH,
    MEMBERS_LOW, SLOWEST, TOPICS,
};
pub use naming::addr::{AddrError, PeerAddr, parse_listen};
pub use naming::key_folder::KeyFolder;
pub use naming::own_address::shared_address;
pub use naming::peer_names::{MachineName, PeerNames};
pub use naming::reach::{is_on_loopback, is_public, link_of};
pub use naming::swarm_key::{SwarmName, swarm_of_link};
pub use naming::topic::Topic;
pub use naming::versions::RefusedPeer;
pub use removal::{Machine, Roll};
pub use start::{Config, start, start_as, start_with};
pub use transferring::blob_fetch::FetchError;
pub use transferring::direct_messages::SendError;
pub use transferring::event_queue::{Event, Events};
pub use transferring::shared_files::{Locate, SharedFiles};
