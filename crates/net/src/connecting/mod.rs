//! Connections between nodes, and streams on them. Leaves the choice of peers to `finding`, and the
//! content of streams to `transferring`.
//!
//! A connection is accepted (`listening`, `connection_limits`) or dialled (`hints`, `nat`), is encrypted
//! (`tls`), proves the swarm's key (`swarm_proof`), and carries streams (`multiplexer`, `streams`,
//! `framing`). It ends if it is dead (`probe`, `watched`) or needless (`trimming`). Other tasks get
//! streams by `commands`.

pub mod commands;
pub mod connection_limits;
pub mod counted;
pub mod framing;
pub mod hints;
pub mod listening;
pub mod membership;
mod multiplexer;
pub mod nat;
pub mod probe;
pub mod streams;
pub mod swarm_proof;
pub mod tether;
mod tls;
pub mod trimming;
pub mod watched;
