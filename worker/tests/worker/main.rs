//! Tests that run small WebAssembly programs in a real engine. They show the effect of each limit
//! and each rule.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod features;
mod files;
mod guests;
mod image;
mod load;
mod pool;
mod run;
mod streaming;
