//! Hostile programs in the sandbox that volunteers run. Each is contained and reported and takes no
//! memory of the node, and the next chunk runs normally.

#![cfg_attr(not(linux), allow(unused, reason = "many tests need Linux"))]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod corpus;
mod data;
mod host;
mod memory;
mod node;
mod resources;
#[path = "../inside/sandbox.rs"]
mod sandbox;
mod sharing;
