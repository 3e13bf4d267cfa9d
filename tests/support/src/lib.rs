//! Fixtures for tests and benchmarks that start the command `essaim`. They are temporary homes,
//! swarms on loopback, workers with their JSON events, finished runs, and waiting for a condition.
//! Of the product's crates, they use only `essaim-os`.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

pub mod cases;
mod command;
mod events;
#[cfg(unix)]
pub mod full;
pub mod http;
#[cfg(unix)]
pub mod native;
#[cfg(unix)]
mod network;
mod owner;
mod paths;
mod poll;
pub mod process;
pub mod router;
pub mod saved;
#[cfg(unix)]
mod scripts;
mod skip;
mod streamed;
mod worker;
mod world;

pub use command::{Process, Ran, copy_env, in_shell, refused, run, spawn, with_signals};
pub use events::{Events, events, submitted, wait_for};
#[cfg(unix)]
pub use network::{OWN_ADDRESS, in_own_network};
pub use owner::{another_day, tell};
pub use paths::{essaim, example, guest, root};
pub use poll::{PATIENCE, until, until_every};
#[cfg(unix)]
pub use scripts::{script, with_path};
pub use skip::cannot_run;
pub use streamed::Streamed;
pub use worker::Worker;
pub use world::World;

/// True if this run of cargo includes the package of the command.
pub const IS_COMMAND_BUILT: bool = cfg!(feature = "command");

/// Returns an address on loopback whose port is free at the moment, for a node that cannot tell its own.
#[must_use]
pub fn free_address() -> String {
    std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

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

/// Returns a program that is compiled for about a second or longer, and does nothing.
pub fn large_program() -> String {
    let step = "local.get 0 i64.const 6364136223846793005 i64.mul local.get 0 i64.xor local.set 0 ";
    let function = format!("(func (param i64) {})", step.repeat(300));
    format!(
        r#"(module (memory (export "memory") 1) (func (export "_start")) {})"#,
        function.repeat(100)
    )
}
