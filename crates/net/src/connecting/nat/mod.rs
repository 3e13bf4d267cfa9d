//! NAT traversal: how nodes in different networks connect to each other. Home routers let only
//! answers in, so two nodes behind such routers cannot simply dial each other. libp2p has protocols
//! for that (`protocols`):
//!
//! - *Relay*: a node that others can dial passes connections on to members that they cannot dial.
//! - *DCUtR*: two peers that are connected through a relay tell each other at which address their
//!   routers expect answers. Both dial at once, so each router takes the packets of the other peer
//!   for answers. This is *hole punching* (Ford, Srisuresh and Kegel, 2005).
//!
//! Members in other networks try to dial the node, so that it knows if others can (`dial_back`).
//! `traversal` and `relay_places` decide which addresses the peers of the node learn, and at which
//! relays it has a place, without input and output. The swarm task carries out the decisions. For
//! hole punching, the node dials from the port on which it listens (`own_port`). The node also asks
//! its router to let others in (`port_forwarding`, `router`, `router_answers`).

pub mod dial_back;
mod own_port;
mod port_forwarding;
mod protocols;
pub mod relay_places;
mod router;
pub mod router_answers;
#[cfg(test)]
mod tests;
pub mod traversal;

pub use own_port::OwnPort;
pub use port_forwarding::keep_forwarded;
pub use protocols::{Protocols, ProtocolsEvent};
