//! essaim (French for *a swarm*) runs programs on many machines without a coordinator.
//!
//! A host program starts with [`swarm`], which runs a WebAssembly program over a list of inputs in
//! a few lines:
//!
//! ```no_run
//! use essaim::swarm::{Config, Error, Swarm};
//!
//! # async fn example() -> Result<(), Error> {
//! let swarm = Swarm::join(Config::default()).await?;
//! let program = swarm.program("count.wasm").await?;
//! let counts: Vec<u64> = swarm.map(&program, ["the bee", "the whole swarm"]).await?;
//! swarm.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! The other modules are the layers beneath it:
//!
//! | module | contents |
//! | --- | --- |
//! | [`swarm`] | the interface for host programs: join a swarm, run a program, read the results |
//! | [`node`] | a node of the swarm, which runs the jobs of its peers and submits jobs of its own |
//! | [`net`] | connections to peers over libp2p |
//! | [`store`] | the node's home folder on the disk: keys, jobs, inputs, outputs |
//! | [`control`] | requests of a machine's owner to the node that runs there |
//! | [`sandbox`] | processes that contain the programs of others |
//! | [`build`] | compilation of Rust folders to WebAssembly |
//! | [`blob`], [`machine`] | bytes in memory or in a file; defaults for this machine |
//!
//! The crate `essaim-jobs` defines what a job is, `coordinator-free` decides which peer runs which
//! chunk, and `essaim-worker` runs the chunks. Only [`node`] joins these three to the network and
//! the disk. The command `essaim` is a command line on top of this library.

pub mod blob;
pub mod build;
pub mod control;
mod keyed_semaphore;
pub mod machine;
pub mod net;
pub mod node;
mod private_files;
pub mod sandbox;
pub mod store;
pub mod swarm;

#[doc(hidden)]
#[deprecated = "use `essaim::node`"]
pub mod peer {
    pub use crate::node::{Node as Peer, *};
}
