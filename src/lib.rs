//! essaim (French for *a swarm*) runs programs on many machines without a coordinator.
//!
//! A host program starts with [`swarm`], which runs a WebAssembly program over a list of inputs in
//! a few lines:
//!
//! ```no_run
//! use essaim::swarm::{Config, Error, Swarm};
//!
//! # async fn example() -> Result<(), Error> {
//! let swarm = Swarm::join(Config::from_env()?).await?;
//! let program = swarm.program("count.wasm").await?;
//! let counts: Vec<u64> = swarm.map(&program, ["the bee", "the whole swarm"]).await?;
//! swarm.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! | module | contents |
//! | --- | --- |
//! | [`swarm`] | join a swarm, map a program over values, and read typed results |
//! | [`run`] | jobs as the command `essaim run` has them: files, splitting, output files, events |
//! | [`build`] | compile a Rust program to WebAssembly |
//! | [`sandbox`] | processes that contain the programs of others |
//!
//! The other public modules are the layers beneath these. They are hidden from this documentation,
//! and what a release has exported from them keeps working.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

#[doc(hidden)]
pub mod blob;
pub mod build;
#[doc(hidden)]
pub mod control;
mod keyed_semaphore;
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
mod private_files;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod report;
pub mod run;
pub mod sandbox;
#[doc(hidden)]
pub mod saved;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod store;
pub mod swarm;
mod timers;

#[doc(hidden)]
#[deprecated = "use `essaim::node`"]
pub mod peer {
    pub use crate::node::{Node as Peer, *};
}
