//! Tests of the command with real processes on loopback. They only start the command, so a change of
//! the product does not compile them again. Tests that use its crates are in `tests/inside`.
//!
//! Each node has a home of its own, and each test has a swarm of its own. Nodes listen on 127.0.0.1
//! only and are ended with the test. Tests wait for events, never for an amount of time.
#![cfg_attr(not(linux), allow(unused, reason = "many tests need Linux"))]
#![allow(clippy::unwrap_used, reason = "tests")]

mod account;
mod again;
#[cfg(linux)]
mod announcing;
mod bench;
mod beside;
#[cfg(unix)]
mod building;
#[cfg(linux)]
mod checks;
mod clean;
#[cfg(linux)]
mod cluster;
mod company;
mod compiled;
mod config;
mod continued;
mod damaged;
mod doctor;
mod dozen;
mod failures;
mod finding;
#[cfg(linux)]
mod full;
mod help;
mod http;
#[cfg(linux)]
mod huge_files;
#[cfg(linux)]
mod inputs;
mod installed;
mod internet;
mod job_log;
mod jobs;
mod later;
#[cfg(linux)]
mod machines;
#[cfg(linux)]
mod memory;
#[cfg(linux)]
mod messages;
mod moving;
mod names;
#[cfg(linux)]
mod native;
mod new;
mod one_node;
#[cfg(unix)]
mod other_version;
mod out_files;
mod own_past;
mod owner;
#[cfg(linux)]
mod parallel;
#[cfg(linux)]
mod printing;
mod private;
mod programs;
mod raised_limits;
#[cfg(unix)]
mod readme;
mod removal;
mod restarts;
mod results;
mod saved;
mod seeds;
#[cfg(linux)]
mod service;
mod skips;
mod splitting;
#[cfg(linux)]
mod stream;
mod swarm_keys;
mod systems;
mod terminal;
mod top;
mod tree;
mod uses;
mod volunteers;
#[cfg(linux)]
mod wine;
mod words;
#[cfg(unix)]
mod writes;

// Cargo builds the command only for the tests of its own package.
const _: () = assert!(
    essaim_test_support::IS_COMMAND_BUILT,
    "these tests would start an old command; hint: use `--workspace --test it`, not `--package`"
);
