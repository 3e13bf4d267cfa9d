//! Tests of members without a network, and of their reactions to right and wrong messages.

#![allow(clippy::unwrap_used, reason = "tests stop where something is off")]

mod absent;
mod away;
mod begin;
mod blame;
mod bound;
mod deadlines;
mod failures;
mod gossip;
mod grants;
mod groups;
mod helpers;
mod hostile;
mod invitation;
mod inviting;
mod own_runs;
mod rounds;
mod statements;
mod steps;
mod succession;
mod support;
mod verification;
