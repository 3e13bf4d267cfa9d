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

/// Returns `lines` lines of 64 bytes with random letters, which compression shortens by only a
/// quarter.
#[must_use]
pub fn random_lines(lines: usize) -> String {
    let mut state = 1_u64;
    let mut letter = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    };
    (1..=64 * lines).map(|at| if at % 64 == 0 { '\n' } else { letter() }).collect()
}
