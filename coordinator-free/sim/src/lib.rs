//! Deterministic simulator of a swarm: runs nodes, workers, and faulty links in virtual time.
//!
//! The members are the real ones of [`coordinator_free`], and every message has its real wire form.
//! Invariants are checked throughout a run.
//!
//! The simulator has two uses. `cargo sim` (in `tests/sim`) draws thousands of [`world::World`]s
//! with many kinds of faults from seeds, to test the core. [`simulate`] runs one world with few
//! faults, to forecast how long a job would take on given peers.
//!
//! Like the core, the simulator reads no clock, opens no file, and starts no thread. The same seed
//! gives the same bytes.

#![warn(clippy::disallowed_types)]
#![warn(missing_docs)]

mod attack;
mod checks;
mod clock;
pub mod diary;
mod drive;
pub mod event;
mod faults;
mod forecast;
pub mod net;
pub mod scenario;
mod traffic;
pub mod world;

pub use forecast::{
    Error, Forecast, LEAST_BANDWIDTH, MOST_CHUNKS, MOST_EVENTS, MOST_LATENCY, MOST_PEERS, Profile,
    SPEEDS, SimPeer, Span, simulate,
};
pub use world::{newcomers, transfers};
