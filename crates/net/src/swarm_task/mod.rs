//! The task that owns a node's libp2p swarm (`behaviour`). The task never waits for the application,
//! a stream or the disk; slow work runs in tasks of its own.
//!
//! The task executes the commands of handles (`state`), and handles the events of the network
//! (`events`). Several times per second, it looks after its connections (`upkeep`) and after the
//! ways to other networks (`nat_driver`).

pub mod behaviour;
mod events;
mod nat_driver;
pub mod nat_state;
mod peer;
pub mod state;
mod upkeep;
