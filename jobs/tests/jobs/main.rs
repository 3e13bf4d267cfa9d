//! Tests of the definition of a job, through the public items of its crate.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../tests/support/src/skip.rs"]
mod skip;

mod chunk_sizer;
mod interval;
mod parallel;
mod printable;
mod split;
mod wire;
