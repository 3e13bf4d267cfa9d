//! Interface for Rust programs that process a list of inputs on a swarm of machines.
//!
//! Such a host program joins a [`Swarm`], loads a [`Program`], and maps it over inputs:
//!
//! ```no_run
//! use essaim::swarm::{Config, Swarm};
//!
//! # async fn primes() -> Result<(), essaim::swarm::Error> {
//! let swarm = Swarm::join(Config::from_env()?).await?;
//! let program = swarm.program("primes.wasm").await?;
//! let counts: Vec<u64> = swarm.map(&program, [0..1_000, 1_000..2_000]).await?;
//! swarm.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Inputs and outputs
//! Each input becomes one chunk of the job. An input is converted to bytes by the rules of the
//! guest kit, `essaim-guest`: text and [`Bytes`] are passed unchanged, and any other type is passed
//! as JSON. An output is converted back by the same rules. A program that does not use the kit
//! reads its input from standard input, and writes its output to standard output, as text, bytes or
//! JSON.
//!
//! If further inputs depend on results, or arrive later, [`Map::open`] keeps the work open for
//! them.
//!
//! # Where chunks run
//! By default, the cores of this process work only for its own jobs, together with the cores that
//! other machines of the swarm lend. There is no swarm until the user has paired this machine, or
//! [`Config`] has a key or is [public](Config::public). The chunks that run here do so on threads of this process,
//! contained by WebAssembly. That is sufficient for a program that the host program's author
//! trusts. If [`sandbox::init`](essaim_node::sandbox::init) is called in the first line of `main`, chunks
//! run in sandbox processes instead, which can open no file, reach no network and start no process.
//! Sandbox processes are also faster, and they are required for lending cores to other people's
//! jobs ([`Config::whose`]).
//!
//! # How a job ends
//! A job ends when its [`Map`] has been awaited, or its stream has been read to the end. Dropping
//! the `Map`'s future or its stream cancels the job on every machine, and removes its files. If the
//! process is killed, its job remains on the disk: `essaim jobs` lists the job, and `essaim attach`
//! continues it. Peers drop such a job after a minute.
//!
//! # Files and long inputs
//! [`Swarm::run`] does all that the command `essaim run` does: it splits files and ranges, writes
//! output files, limits the job's time, and detaches.

mod config;
mod error;
mod feed;
mod inputs;
mod job;
mod map;
mod options;
mod program;
mod read;
mod results;

use std::sync::Arc;

use essaim_node::Node;
use essaim_run::{self as run, DoorRun, Given, JobSpec, Jobs, Lane, Run, RunOptions, Settings};
use essaim_service::Service;
use essaim_service::remote::Ssh;
use essaim_service::report::{self, Observer, Reporter};
use essaim_worker::{Engine, EngineConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use config::Config;
pub use error::Error;
#[doc(no_inline)]
pub use essaim_guest::Bytes;
pub use essaim_jobs::split::SplitError;
pub use essaim_jobs::{
    Diagnostic, FailureKind, FailureNote, JobId, Limit, NodeId, Resource, Trust,
};
pub use essaim_net::{
    AddrError, Internet, MachineName, Multiaddr, PeerAddr, SwarmName, parse_listen,
};
pub use essaim_node::sandbox::Kind;
pub use essaim_node::{Progress, StartError, SubmitError, Whose};
pub use essaim_run::Finished;
pub use essaim_run::compile::BuildError;
pub use essaim_store::StoreError;
pub use essaim_worker::ProgramError;
pub use feed::Feed;
pub use map::Map;
pub use program::{Program, Source};
pub use read::Event;
pub use results::{Reduced, Results};

/// A node that gives a host program access to a swarm. The node remains in the swarm while this
/// value, or a stream of results from it, exists.
#[derive(Debug)]
pub struct Swarm {
    shared: Arc<Shared>,
    /// WebAssembly engine that checks programs and reduces their outputs.
    engine: Engine,
    runtime: Handle,
    /// Task of the run of [`Shared::lane`].
    run: JoinHandle<()>,
}

/// State shared by a node and the jobs of its host program.
#[derive(Debug)]
struct Shared {
    node: Node,
    /// Lane of the run that all maps and feeds of the host program belong to.
    lane: Lane,
    swarm: SwarmName,
    /// The user's settings, as they were when the node started.
    settings: Settings,
    /// Options of a job whose host program sets none.
    defaults: RunOptions,
    /// True if the node is leaving the swarm.
    leaving: watch::Sender<bool>,
}

/// Observer that logs messages as warnings.
struct Log;

impl Observer for Log {
    fn event(&self, event: report::Event) {
        event.text.iter().for_each(|text| tracing::warn!("{text}"));
    }
}

/// Reference from a running job to the state of its node. [`Swarm::shutdown`] waits until every
/// such reference is dropped.
struct SwarmRef {
    /// State of the node, shared by all jobs of the host program. The field is dropped before
    /// `leaving`, so that a waiting shutdown then holds the only reference.
    shared: Arc<Shared>,
    leaving: watch::Receiver<bool>,
}

impl SwarmRef {
    fn new(shared: Arc<Shared>) -> SwarmRef {
        let leaving = shared.leaving.subscribe();
        SwarmRef { shared, leaving }
    }

    /// Waits until the node starts to leave the swarm.
    async fn leaving(&mut self) {
        let _ = self.leaving.wait_for(|leaving| *leaving).await;
    }
}

impl Swarm {
    /// Starts a node that joins a swarm, and returns once the node accepts connections. Peers are
    /// found in the background.
    ///
    /// # Errors
    /// Returns [`Error::Start`] if the node cannot start, [`Error::Run`] if the user's settings
    /// are wrong, and [`Error::NoSandbox`] if `config` requires sandbox processes that this program
    /// cannot start.
    ///
    /// # Panics
    /// Panics if called outside of a tokio runtime.
    pub async fn join(mut config: Config) -> Result<Swarm, Error> {
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() })
            .map_err(StartError::from)?;
        let settings = Settings::read()?;
        let is_offline = config.is_offline()?;
        if is_offline && config.native {
            // Only a private swarm has native programs.
            config.swarm = config.swarm.with_new_key();
        }
        let swarm = config.swarm.clone();
        let defaults = settings.choose(JobSpec::default(), Given::default(), &swarm)?;
        let node = config.start(is_offline).await?;
        let service = Service::start(node.clone(), &swarm, None)?;
        let (lane, run) = Jobs::start(&service, Reporter(Arc::new(Log)));
        let leaving = watch::Sender::default();
        let shared = Arc::new(Shared { node, lane, swarm, settings, defaults, leaving });
        Ok(Swarm { shared, engine, runtime: Handle::current(), run })
    }

    /// Joins a swarm like [`Swarm::join`], and starts a worker on each of `hosts` by ssh, as `essaim
    /// run -S` does. Without a private swarm, one is made for the occasion, and searches for nobody.
    ///
    /// A host is `[CORES/][USER@]HOST[:PORT]`. If it lacks essaim, it gets a copy of the command
    /// `essaim` in this machine's `PATH`. A host that fails is logged as a warning (`tracing`). The
    /// workers end with the swarm, or with this process.
    ///
    /// # Errors
    /// Returns the errors of [`Swarm::join`], and [`Error::Run`] if a host is written wrongly, or if
    /// [`Config::cpus`] is 0 and all hosts have failed.
    pub async fn join_with_hosts(
        mut config: Config,
        hosts: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Swarm, Error> {
        let logins = hosts
            .into_iter()
            .map(|host| host.as_ref().parse())
            .collect::<Result<_, run::Error>>()?;
        let folders = std::env::var_os("PATH").unwrap_or_default();
        let command = std::env::split_paths(&folders)
            .map(|folder| folder.join("essaim"))
            .find(|path| path.is_file());
        if !config.swarm.is_private() {
            let swarm = config.swarm.with_new_key();
            config = Config { swarm, peers: Vec::new(), mdns: false, internet: None, ..config };
        }
        let mut ssh = Ssh::default();
        if config.native {
            ssh.options.push("--native".to_owned());
        }
        let swarm = Swarm::join(config).await?;
        ssh.logins = logins;
        ssh.command = command;
        swarm.shared.lane.service.add_hosts(ssh, Reporter(Arc::new(Log))).await?;
        Ok(swarm)
    }

    /// Loads a program from a file, from memory, or from the folder of a Rust program. A Rust
    /// program is built first; a file or memory contains WebAssembly (.wasm or .wat). The program
    /// is only checked, which is fast. The machines that run it compile it.
    ///
    /// # Errors
    /// Returns [`Error::Read`] if the file cannot be read, [`Error::Build`] if the folder does not
    /// build, and [`Error::Program`] if essaim cannot run the program.
    pub async fn program(&self, source: impl Into<Source>) -> Result<Program, Error> {
        Program::load(self.engine.clone(), source.into()).await
    }

    /// Prepares a job that runs `program` on each of `inputs`, one chunk per input. All inputs are
    /// written to the home's disk before this function returns, so that even many inputs need
    /// little memory. The job starts when the [`Map`] is awaited or turned into a stream.
    pub fn map<I, O>(&self, program: &Program, inputs: impl IntoIterator<Item = I>) -> Map<O>
    where
        I: Serialize,
        O: DeserializeOwned + Send + 'static,
    {
        let encode = |(chunk, input)| inputs::encoded(chunk, &input, program.has_split());
        let inputs = inputs::write(&self.shared.node, inputs.into_iter().enumerate().map(encode));
        Map::new(
            Arc::downgrade(&self.shared),
            self.runtime.clone(),
            program.clone(),
            inputs,
            &self.shared.defaults,
        )
    }

    /// Starts a job as `essaim run` does: files and ranges are split into chunks, the outputs are
    /// folded if the program can do so, and output files are written. Returns when the job is
    /// submitted.
    ///
    /// # Errors
    /// Returns an error if an option is wrong, if the program or the input cannot be used, or if the
    /// job cannot be stored.
    pub async fn run(&self, spec: JobSpec) -> Result<Run, run::Error> {
        let mut options =
            self.shared.settings.choose(spec, Given::default(), &self.shared.swarm)?;
        options.is_of_user = true;
        let mut swarm = SwarmRef::new(Arc::clone(&self.shared));
        let run = run::start(&self.shared.lane.service, options).await?;
        let orders = run.orders().clone();
        self.runtime.spawn(async move {
            tokio::select! {
                () = swarm.leaving() => orders.abandon(),
                () = orders.closed() => {}
            }
            orders.closed().await;
        });
        Ok(run)
    }

    /// Leaves the swarm. Unfinished jobs are cancelled, and the peers that work on them are
    /// informed. If a process ends without calling this function, the peers detect its absence by a
    /// timeout.
    pub async fn shutdown(self) {
        self.shared.leaving.send_replace(true);
        self.shared.leaving.closed().await;
        // A job that starts at this moment still holds a reference; the job sees `leaving`, and
        // drops the node.
        if let Some(service) = Arc::into_inner(self.shared).map(|shared| shared.lane.service) {
            // The run has no job left, so its task ends without an error.
            let _ = self.run.await;
            service.shutdown().await;
        }
    }
}
