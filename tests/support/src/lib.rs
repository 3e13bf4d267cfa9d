//! Fixtures for tests and benchmarks that start the command `essaim`. They are temporary homes,
//! swarms on loopback, workers with their JSON events, finished runs, and waiting for a condition.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod command;
mod events;
mod paths;
mod poll;
pub mod process;
pub mod router;
mod sandbox;
mod streamed;
mod worker;
mod world;

pub use command::{Process, Ran, copy_env, in_shell, run, spawn, with_signals};
pub use events::{Events, events, submitted, wait_for};
pub use paths::{essaim, example, guest, root};
pub use poll::{PATIENCE, until, until_every};
pub use sandbox::sandbox_processes;
pub use streamed::Streamed;
pub use worker::Worker;
pub use world::World;
