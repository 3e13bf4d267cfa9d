//! Tests of the command with real processes on loopback.
//!
//! Each node has a home of its own, and each test has a swarm of its own. Nodes listen on 127.0.0.1
//! only and are ended with the test. Tests wait for events, never for an amount of time.
#![cfg_attr(not(linux), allow(unused, reason = "many tests need Linux"))]
#![allow(clippy::unwrap_used, reason = "tests")]

mod account;
mod again;
mod bare_net;
mod bench;
#[cfg(linux)]
mod claims;
mod clean;
#[cfg(linux)]
mod cluster;
mod compiled;
mod config;
mod continued;
mod new;
mod one_node;
mod own_past;
mod owner;
mod removal;
#[cfg(linux)]
mod service;
#[cfg(unix)]
mod ssh;

mod damaged;
mod doctor;
mod doors;
mod dozen;
mod engines;
mod explain;
mod failures;
mod finding;
#[cfg(linux)]
mod full;
mod help;
mod host;
mod http;
#[cfg(linux)]
mod inputs;
mod installed;
mod internet;
mod job_log;
mod jobs;
mod later;
#[cfg(linux)]
mod machines;
mod many_jobs;
#[cfg(linux)]
mod memory;
mod mixed;
mod moving;
mod names;
#[cfg(linux)]
mod native;
mod out_files;
mod places;
#[cfg(linux)]
mod printing;
mod private;
mod programs;
mod raised_limits;
#[cfg(unix)]
mod readme;
mod replay;
mod restarts;
mod results;
mod saved;
mod skips;
mod sources;
mod speed;
mod splitting;
mod stranger;
mod strangers;
#[cfg(linux)]
mod stream;
mod swarm_keys;
mod systems;
mod terminal;
mod top;
mod tree;
mod upgrades;
mod uses;
#[cfg(linux)]
mod wine;
#[cfg(unix)]
mod writes;
