//! Runs a job from its description to its last output. The command, the HTTP API, the Python
//! package, the control socket and [`swarm`](crate::swarm) are doors to this module: they translate
//! requests and events, and follow no job by themselves.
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
//!
//! Inside, the user's settings complete the spec. The files are checked (`invocation`), the input
//! is split (`plan`), and the job is submitted (`start`). `follow` then waits for its end, while a
//! thread writes the outputs (`output`).

mod archive;
mod combine;
mod cutting;
mod data;
mod delays;
mod divide;
mod failures;
mod files;
mod follow;
mod handle;
mod inner_names;
mod input;
mod invocation;
mod native;
mod options;
mod output;
mod plan;
mod program;
mod remembered;
mod segments;
mod settings;
mod socket;
mod spec;
mod start;
#[doc(hidden)]
pub mod stored;
mod template;
mod trial;
mod used_files;
#[doc(hidden)]
pub mod values;
mod view;
mod writes;

pub use self::handle::{News, Run};
pub use self::spec::{JobSpec, Options};
pub use self::view::JobView;
pub use crate::report::{Error, ErrorKind, Event};

// For the doors in other crates.
pub(crate) use self::start::start_below;
#[doc(hidden)]
pub use self::{
    delays::{Delays, summary},
    follow::{Ended, Orders, Reader},
    invocation::Invocation,
    options::{DataOption, InputOptions, NativeOptions, OutputOptions, ReducePlace, RunOptions},
    output::{OutputError, fold_failure, not_folded},
    plan::Plan,
    program::{find as find_program, read as read_program},
    segments::SegmentQueue,
    settings::{Settings, words},
    socket::answer,
    spec::{OPTIONS, OptionKind},
    start::{follow, start},
    used_files::{Purpose, UsedFiles, check_writable},
    writes::read_files,
};
