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
mod skip;
mod streamed;
mod worker;
mod world;

pub use command::{Process, Ran, copy_env, in_shell, run, spawn, with_signals};
pub use events::{Events, events, submitted, wait_for};
pub use paths::{essaim, example, guest, root};
pub use poll::{PATIENCE, until, until_every};
pub use sandbox::sandbox_processes;
pub use skip::{cannot_run, not_selected};
pub use streamed::Streamed;
pub use worker::Worker;
pub use world::World;

/// Returns `len` bytes that cannot be compressed.
#[must_use]
pub fn noise(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

/// Returns `lines` lines of 64 bytes with random letters, which compression shortens by only a
/// quarter.
#[must_use]
pub fn random_lines(lines: usize) -> String {
    let letter = |(at, byte)| if at % 64 == 0 { '\n' } else { char::from(b'0' + byte % 64) };
    (1_usize..).zip(noise(64 * lines)).map(letter).collect()
}
