//! Configuration of a node, and the errors that can occur when a node starts.

pub mod launching;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use essaim_net::{Internet, MachineName, NetError, PeerAddr, SharedFiles, SwarmName};
use essaim_store::{Blobs, Home, HomeError, StoreError, is_full};
use essaim_worker::process::{ProcessConfig, Protection};
use essaim_worker::{EngineError, Sandbox};
use libp2p::Multiaddr;

use super::lending::governor::Terms;

/// Configuration of a node.
#[derive(Debug)]
pub struct Config {
    /// Folder with the node's keys, jobs and temporary files. The folder is locked while the node
    /// lives.
    pub home: Home,
    /// Name of this machine, which all peers learn. `None` selects the host name in a private
    /// swarm, and no name in a public one, where strangers would learn it.
    pub name: Option<MachineName>,
    /// Name of the swarm that the node joins.
    pub swarm: SwarmName,
    /// True if the node opens no port, and sends no packet. The next five fields then have no effect.
    /// The node still has a swarm, in which its jobs can be continued.
    pub is_offline: bool,
    /// Network addresses on which the node listens. If empty, the node listens on all interfaces at
    /// free ports.
    pub listen: Vec<Multiaddr>,
    /// Peers that the node dials at startup.
    pub peers: Vec<PeerAddr>,
    /// True if the node looks for peers on this machine and on the local network.
    pub mdns: bool,
    /// Search for peers all over the internet. `None` if the node does not search there. The node
    /// remembers the peers in its home, whatever [`Internet::peers_dir`] is.
    pub internet: Option<Internet>,
    /// Folder in which this user's nodes on the same machine publish their addresses, and pass each
    /// other files. Only used if `mdns` is true.
    pub local_dir: Option<PathBuf>,
    /// Folder that the other machines of a private swarm see, too, such as one on NFS. Inputs in it
    /// are read from there, and not sent over the network.
    pub shared_files: Option<PathBuf>,
    /// Maximum upload rate for blobs, in bytes per second. `None` means no limit.
    pub upload: Option<u64>,
    /// Maximum disk space for the data of other people's jobs, in bytes. The compiled programs of
    /// all nodes of this user may use as much again, but at most 2 GiB.
    pub disk_bytes: u64,
    /// Conditions under which the node lends the machine's cores and memory.
    pub terms: Terms,
    /// Sandbox in which the node runs programs.
    pub sandbox: Sandbox,
}

impl Config {
    /// Returns the name of this machine that the node's peers learn.
    pub(super) fn machine_name(&self) -> Option<MachineName> {
        let host = || self.swarm.is_private().then(MachineName::of_host).flatten();
        self.name.clone().or_else(host)
    }

    /// Returns the sandbox in which the node runs programs. Its cache of compiled programs is not
    /// larger than the disk space for other people's jobs. In a public swarm, it runs no native
    /// programs.
    pub(super) fn bounded_sandbox(&self) -> Sandbox {
        match self.sandbox.clone() {
            Sandbox::Processes(config) => {
                let cache_bytes = config.cache_bytes.min(self.disk_bytes);
                let native = if self.swarm.is_private() { config.native } else { None };
                let disk = (self.home.dir().to_owned(), self.disk_bytes);
                Sandbox::Processes(ProcessConfig { cache_bytes, native, disk, ..config })
            }
            threads @ Sandbox::Threads(..) => threads,
        }
    }

    /// Returns the shared folder for the network, in which the node finds the inputs of `blobs`.
    ///
    /// # Errors
    /// Returns an error if the swarm is public, or if there is no such folder.
    pub(super) fn shared_files(
        &self,
        blobs: &Arc<Blobs>,
    ) -> Result<Option<SharedFiles>, StartError> {
        let Some(folder) = &self.shared_files else { return Ok(None) };
        if !self.swarm.is_private() {
            return Err(StartError::SharedWithStrangers);
        }
        let blobs = Arc::clone(blobs);
        let shared = SharedFiles::new(folder, Arc::new(move |id| blobs.place(&id)));
        shared.map(Some).map_err(|error| StartError::SharedFolder(folder.clone(), error))
    }

    /// Checks that other people's programs run only in sandbox processes, and returns the
    /// protection of these processes. Returns `None` if the node runs no programs of others.
    ///
    /// # Errors
    /// Returns an error if the programs could not be contained.
    pub(super) async fn check_sandbox(&self) -> Result<Option<Protection>, StartError> {
        if !self.terms.lends_to_others() {
            return Ok(None);
        }
        let sandbox = self.sandbox.clone();
        let checked = tokio::task::spawn_blocking(move || launching::check(&sandbox)).await;
        let protection =
            checked.map_err(|error| StartError::Sandbox(io::Error::other(error)))??;
        if !self.swarm.is_private() && !self.is_offline {
            launching::check_public()?;
        }
        Ok(Some(protection))
    }
}

/// Conditions of a node that works for the author of a link alone.
#[derive(Clone, Debug)]
pub struct Volunteering {
    /// Secret of the link. The node must be in its swarm.
    pub secret: u128,
    /// Addresses that the link names for its gate.
    pub addresses: Vec<Multiaddr>,
    /// Name of the volunteer.
    pub name: String,
    /// True if the volunteer agrees to be named in public.
    pub is_named: bool,
}

/// Reason why a node lends no cores to a public swarm on Windows and macOS.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot lend cores to a public swarm: on this system, only WebAssembly would keep other people's \
     programs from your files and your network"
)]
struct Unconfined;

fn is_unconfined(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Unconfined>())
}

/// Error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node's home folder cannot be used.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The folder for cached blobs cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The node cannot listen for network connections.
    #[error(transparent)]
    Net(#[from] NetError),
    /// The WebAssembly engine cannot start.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The node would run other people's programs outside of sandbox processes.
    #[error("other people's programs may run only in sandbox processes")]
    Uncontained,
    /// A sandbox process cannot run, or would run the programs of strangers without confinement.
    #[error("{}{}", if is_unconfined(.0) { "" } else { "a sandbox process cannot run: " }, .0)]
    Sandbox(io::Error),
    /// The Linux kernel, or the container, does not filter system calls.
    #[error("other people's programs cannot be confined here: seccomp is missing")]
    NoSeccomp,
    /// The node has a shared folder, in which the strangers of a public swarm could name files.
    #[error("files can be shared only in a private swarm")]
    SharedWithStrangers,
    /// The shared folder cannot be used.
    #[error("cannot use the shared folder {}: {}", .0.display(), .1)]
    SharedFolder(PathBuf, io::Error),
}

impl StartError {
    /// Returns advice on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            StartError::Home(e) => e.hint(),
            StartError::Store(e) => e.hint().into(),
            StartError::Net(e) => e.hint().to_string(),
            StartError::Engine(e) => e.hint().to_string(),
            StartError::Uncontained => {
                "leave out `--sandbox none`, or do not lend cores to other people; a Rust program \
                 must call essaim::sandbox::init() first"
                    .into()
            }
            StartError::Sandbox(error) if is_unconfined(error) => {
                "lend to your own machines after `essaim pair`, or accept the risk with \
                 --unconfined (in Rust: essaim::sandbox::allow_unconfined)"
                    .into()
            }
            StartError::Sandbox(error) if is_full(error) => {
                "make room there, or name another folder with --home DIR".into()
            }
            StartError::Sandbox(_) => {
                "check `ulimit -a`, the permission to start processes (containers, SELinux), and \
                 that the disk of the home is not mounted with `noexec`; for programs that you \
                 trust, `essaim run --sandbox none` needs no sandbox process"
                    .into()
            }
            StartError::SharedWithStrangers => {
                "create one with `essaim pair` or `essaim swarm new`, or leave out --shared-files"
                    .into()
            }
            StartError::SharedFolder(..) => {
                "give --shared-files a folder that all machines see, such as one on NFS".into()
            }
            StartError::NoSeccomp => {
                "use a kernel with CONFIG_SECCOMP_FILTER, and a container that permits seccomp; \
                 your own jobs run here with `essaim run --sandbox none`"
                    .into()
            }
        }
    }
}
