//! Jobs as the command `essaim run` has them: files, splitting, output files and events.
//!
//! A host program describes a job with a [`JobSpec`], and gets a [`Run`] from
//! [`Swarm::run`](crate::swarm::Swarm::run):
//!
//! ```no_run
//! use essaim::run::JobSpec;
//! use essaim::swarm::{Config, Swarm};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let swarm = Swarm::join(Config::from_env()?).await?;
//! let spec = JobSpec::new("wordcount.wasm").inputs(["corpus.txt"]).option("wall", "10m");
//! let counts: Vec<u8> = swarm.run(spec).await?.output().await?;
//! swarm.shutdown().await;
//! # Ok(())
//! # }
//! ```

pub use essaim_node::Bound;
pub use essaim_run::{Error, ErrorKind, Event, JobSpec, JobView, News, Options, Run};
