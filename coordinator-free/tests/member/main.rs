//! Tests of single members without a network, and of their reactions to right and wrong messages.

#![allow(clippy::unwrap_used, reason = "tests stop where something is off")]

mod absent;
mod failures;
mod grants;
mod groups;
mod inviting;
mod statements;
mod support;
mod verification;
