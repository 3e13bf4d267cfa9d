//! Configuration of a node embedded in a host program. All settings have defaults.

use std::ffi::OsString;
use std::path::PathBuf;

use essaim_base::machine::{all_cpus, half_memory, loopback_place};
use essaim_net::{AddrError, Internet, MachineName, Multiaddr, PeerAddr, SwarmName};
use essaim_node::sandbox::{self, Kind};
use essaim_node::{self as node, Node, StartError, Terms, Whose};
use essaim_store::Home;
use essaim_worker::native;

use super::Error;

/// Default maximum disk space for large blobs from other nodes, in bytes.
const DISK_BYTES: u64 = 10 << 30;
/// Values that switch `ESSAIM_PUBLIC` on, as for the command.
const YES: [&str; 6] = ["1", "true", "t", "yes", "y", "on"];

/// Configuration of a node embedded in a host program. The defaults are those of the command
/// `essaim`, except that the cores work only for the program's own jobs. Without a private swarm
/// or [`Config::public`], the node opens no port, and its jobs stay on this machine.
///
/// ```
/// use essaim::swarm::Config;
///
/// let config = Config { swarm: "lab".parse()?, public: true, cpus: 2, ..Config::default() };
/// # Ok::<(), essaim::swarm::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Config {
    /// Home folder, which contains the node's keys and files. Only one node at a time can use the
    /// folder. `None` selects the first free default folder of this user.
    pub home: Option<PathBuf>,
    /// Name of this machine, which all peers learn. `None` selects the host name in a private
    /// swarm, and no name in a public one.
    pub name: Option<MachineName>,
    /// Name of the swarm that the node joins. Nodes of different swarms never connect.
    /// [`SwarmName::open`] reads the key file of a private swarm.
    pub swarm: SwarmName,
    /// True if the node works with strangers: with all who know the name in [`Config::swarm`].
    /// They can read its programs and inputs. A swarm with a key is private in any case, and so is
    /// the default one after `essaim pair`.
    pub public: bool,
    /// Addresses of the peers that the node dials at startup.
    pub peers: Vec<PeerAddr>,
    /// Network addresses on which the node listens. [`parse_listen`](essaim_net::parse_listen)
    /// creates them from text. An empty list selects every interface, with free ports.
    pub listen: Vec<Multiaddr>,
    /// True if the node looks for peers on this machine and its local network (multicast DNS).
    pub mdns: bool,
    /// Search for peers all over the internet, through BitTorrent's DHT. `None` if the node does
    /// not search there. Strangers learn the IP address of a node that does.
    pub internet: Option<Internet>,
    /// Folder that the other machines of a private swarm see, too, such as one on NFS. Inputs in it
    /// are read from there, and not sent over the network.
    pub shared_files: Option<PathBuf>,
    /// Number of this machine's cores that run chunks. With 0, all chunks run on other machines.
    pub cpus: u16,
    /// Maximum total memory of the chunks running on this node, in bytes.
    pub memory_bytes: u64,
    /// Jobs that the node may run: only its own jobs ([`Whose::Own`]), or anyone's. The latter
    /// requires a call of [`sandbox::init`].
    pub whose: Whose,
    /// True if [`Swarm::run`](super::Swarm::run) takes native commands, on this machine and on the hosts. They run as
    /// here: in the folder of this process, with its files and variables. The program must have called
    /// [`sandbox::init`], and cannot be [public](Config::public).
    pub native: bool,
    /// Kind of isolation used in addition to WebAssembly. `None` selects sandbox processes if
    /// [`sandbox::init`] was called, and threads of this process otherwise. Threads run only the
    /// program's own jobs.
    pub sandbox: Option<Kind>,
    /// Maximum upload rate to peers, in bytes per second. Applies to programs, inputs and data
    /// files. `None` sets no limit.
    pub upload: Option<u64>,
    /// Maximum disk space for the data of other people's jobs, in bytes.
    pub disk_bytes: u64,
}

impl Default for Config {
    /// Returns the default configuration. The node joins the user's own private swarm if `essaim
    /// pair` has set one, and otherwise works alone. It uses all cores and half of the
    /// memory, for its own jobs only.
    fn default() -> Config {
        Config {
            home: None,
            name: None,
            // `Config::start` reports a key file that cannot be read.
            swarm: own_swarm().unwrap_or_default(),
            public: false,
            peers: Vec::new(),
            listen: Vec::new(),
            mdns: true,
            internet: None,
            shared_files: None,
            cpus: all_cpus(),
            memory_bytes: half_memory(),
            whose: Whose::Own,
            native: false,
            sandbox: None,
            upload: None,
            disk_bytes: DISK_BYTES,
        }
    }
}

/// Returns the swarm that `essaim pair` has set, or else the swarm `public`.
fn own_swarm() -> Result<SwarmName, AddrError> {
    let file = Home::swarm_file().ok().filter(|file| file.is_file());
    file.map_or_else(|| Ok(SwarmName::default()), |file| SwarmName::read(&file))
}

impl Config {
    /// Returns the default configuration, with overrides from environment variables. `ESSAIM_HOME`
    /// sets the home folder and `ESSAIM_SWARM` the swarm, by its name or its key file.
    /// `ESSAIM_PUBLIC=1` or `ESSAIM_SWARM=public` sets [`Config::public`].
    ///
    /// # Errors
    /// Returns [`Error::Address`] if `ESSAIM_SWARM` is neither a valid swarm name nor a key file.
    pub fn from_env() -> Result<Config, Error> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let named = variable("ESSAIM_SWARM").map(SwarmName::open).transpose()?;
        let is_yes = |word: OsString| YES.iter().any(|yes| word.eq_ignore_ascii_case(yes));
        let public =
            variable("ESSAIM_PUBLIC").is_some_and(is_yes) || named == Some(SwarmName::default());
        let swarm = match named {
            Some(swarm) => swarm,
            None if public => SwarmName::default(),
            None => own_swarm()?,
        };
        let home = variable("ESSAIM_HOME").map(PathBuf::from);
        Ok(Config { home, swarm, public, ..Config::default() })
    }

    /// True if the user has named nobody to work with.
    ///
    /// # Errors
    /// Returns an error if another setting has a meaning only among strangers then.
    pub(super) fn is_offline(&self) -> Result<bool, Error> {
        if self.public || self.swarm.is_private() {
            return Ok(false);
        }
        let message = if self.swarm != SwarmName::default() {
            format!("`{}` is no key, but the name of a swarm that anybody can enter", self.swarm)
        } else if !self.peers.is_empty() || self.internet.is_some() {
            "other machines can be reached only in a swarm".to_owned()
        } else {
            // The user may be paired, with a key file that cannot be read.
            own_swarm()?;
            return Ok(true);
        };
        let hint = "for your own machines, read a key file with `SwarmName::open`; for anybody's, set \
                    `Config::public`, or ESSAIM_PUBLIC=1 with `Config::from_env`";
        Err(essaim_run::Error::new(message, hint).into())
    }

    /// Returns the kind of sandbox in which programs run. `is_ready` is true if [`sandbox::init`]
    /// was called.
    ///
    /// # Errors
    /// Returns [`Error::NoSandbox`] if sandbox processes are needed, but this executable cannot act
    /// as one. The node refuses to run other people's programs on threads.
    fn kind(&self, is_ready: bool) -> Result<Kind, Error> {
        match self.sandbox {
            Some(Kind::Process) if !is_ready => Err(Error::NoSandbox),
            Some(Kind::None) if self.native => Err(Error::NoSandbox),
            Some(kind) => Ok(kind),
            None if is_ready => Ok(Kind::Process),
            None if self.native => Err(Error::NoSandbox),
            None if self.whose == Whose::Own || self.cpus == 0 => Ok(Kind::None),
            None => Err(Error::NoSandbox),
        }
    }

    /// Starts a node with this configuration.
    ///
    /// # Errors
    /// Returns [`Error::NoSandbox`] if the containment is not available, and [`Error::Start`] if
    /// the node cannot start.
    pub(super) async fn start(self, is_offline: bool) -> Result<Node, Error> {
        let kind = self.kind(sandbox::is_ready())?;
        if self.native && !self.swarm.is_private() {
            let hint = "read a key file with `SwarmName::open`, or leave out `public`";
            return Err(essaim_run::Error::new(
                "native programs run only in a private swarm",
                hint,
            )
            .into());
        }
        let home = self
            .home
            .as_deref()
            .map_or_else(Home::open_default, essaim_service::vacating::open_vacated)
            .map_err(StartError::from)?;
        let terms = Terms { whose: self.whose, ..Terms::always(self.cpus, self.memory_bytes) };
        let mut sandbox = sandbox::of(kind, &home, &terms).map_err(StartError::from)?;
        if self.native {
            let scratch = std::env::var_os("ESSAIM_SCRATCH")
                .filter(|folder| !folder.is_empty())
                .map(PathBuf::from);
            let native =
                native::Terms { scratch, disk_bytes: self.disk_bytes, ..native::Terms::default() };
            sandbox = sandbox::with_native(sandbox, native, &home);
        }
        let config = node::Config {
            home,
            name: self.name,
            swarm: self.swarm,
            is_offline,
            listen: self.listen,
            peers: self.peers,
            mdns: self.mdns,
            internet: self.internet,
            local_dir: loopback_place(),
            shared_files: self.shared_files,
            upload: self.upload,
            disk_bytes: self.disk_bytes,
            terms,
            sandbox,
        };
        Ok(Node::start(config).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandbox_processes_are_selected_if_they_are_available_or_needed() {
        let kind = |whose, cpus, sandbox, is_ready| {
            Config { whose, cpus, sandbox, ..Config::default() }.kind(is_ready).ok()
        };
        assert_eq!(kind(Whose::Own, 2, None, false), Some(Kind::None));
        assert_eq!(kind(Whose::Own, 2, None, true), Some(Kind::Process));
        assert_eq!(kind(Whose::Anyones, 2, None, false), None);
        assert_eq!(kind(Whose::Anyones, 2, None, true), Some(Kind::Process));
        assert_eq!(kind(Whose::Anyones, 0, None, false), Some(Kind::None), "no core runs anything");
        assert_eq!(
            kind(Whose::Own, 2, Some(Kind::Process), false),
            None,
            "the program would start itself forever"
        );
    }
}
