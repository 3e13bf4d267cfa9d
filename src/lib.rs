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
//! | [`sandbox`] | processes that contain the programs of others |

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

pub mod run;
pub mod sandbox;
pub mod swarm;
