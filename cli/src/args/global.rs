//! Options that every command accepts.

use std::path::PathBuf;

use clap::{ArgAction, Args};
use essaim_net::{MachineName, PeerAddr, SwarmName};

use super::values::{self, Listen, bytes, dht_node, listen, parsed, upload};

/// Heading of the options that every command accepts.
pub(super) const GENERAL: &str = "Options for all commands";
/// Heading of the network options. Every command accepts them, but not every help shows them.
pub(super) const NETWORK: &str = "Network options";

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = GENERAL)]
pub struct Global {
    /// Keep essaim's data in DIR [default: in ~/.local/share/essaim]
    ///
    /// Each running essaim needs a home of its own, and by default takes the first free one. While
    /// `essaim join` or `essaim serve` runs, other commands work through it. Commands such as
    /// `essaim jobs` look into all homes, or with this option only into DIR.
    #[arg(long, global = true, value_name = "DIR", env = "ESSAIM_HOME")]
    pub home: Option<PathBuf>,
    /// Use this swarm: a key file, or a name with --public
    ///
    /// Only machines in the same swarm work together. A private swarm is open only to machines that
    /// have its key (see `essaim swarm`). The default is that of `essaim pair`. Without any swarm,
    /// jobs stay on this machine and on the hosts of -S.
    ///
    /// NAME can also be the text in the key file, but other users of this machine can then read it
    /// in the list of processes.
    #[arg(long, global = true, value_name = "NAME", env = "ESSAIM_SWARM", hide_env_values = true)]
    #[arg(value_parser = values::swarm(), help_heading = NETWORK)]
    pub swarm: Option<SwarmName>,
    /// Work with strangers: all nearby who say --public, too
    ///
    /// They can read your programs and inputs, and `essaim join` runs theirs in a sandbox. `--swarm
    /// public` says the same. With --swarm NAME, only those who know the name meet. A swarm with a
    /// key stays private.
    #[arg(long, global = true, env = "ESSAIM_PUBLIC", hide_env_values = true)]
    #[arg(value_parser = clap::builder::BoolishValueParser::new(), help_heading = NETWORK)]
    pub public: bool,
    /// True if `swarm` was given on the command line or in the environment.
    #[arg(skip)]
    pub is_swarm_typed: bool,
    /// Call this machine NAME [default: its host name, in a private swarm]
    ///
    /// Messages and lists show it beside the identifier, as in 1a2b3c4d@lab-3. Everybody can choose
    /// any name, so it proves nothing. In a public swarm, a machine has a name only with this
    /// option. NAME has up to 32 letters, digits and the characters `-`, `_` and `.`.
    #[arg(long = "name", global = true, value_name = "NAME", value_parser = parsed::<MachineName>)]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub machine_name: Option<MachineName>,
    /// Connect to the machine at HOST:PORT
    ///
    /// Machines on the local network are found without this option. In another network, one address
    /// is enough to find the others. The option can be repeated. ADDR can also be a libp2p
    /// multiaddress, such as /ip4/192.0.2.7/tcp/4001.
    #[arg(long = "peer", global = true, value_name = "ADDR", value_parser = parsed::<PeerAddr>)]
    #[arg(help_heading = NETWORK)]
    pub peers: Vec<PeerAddr>,
    /// True if `peers` was given on the command line, and not in the settings file.
    #[arg(skip)]
    pub are_peers_typed: bool,
    /// File with the key of the swarm, if one is named.
    #[arg(skip)]
    pub swarm_file: Option<PathBuf>,
    /// Those of these options that the command line has, for a process that this one starts.
    #[arg(skip)]
    pub typed: Vec<std::ffi::OsString>,
    /// Find machines on BitTorrent's public DHT
    ///
    /// Machines all over the internet meet there without an address. All of them need this option,
    /// and the same swarm or link.
    ///
    /// Other people can see that you take part. Everybody who knows the name of a public swarm, or
    /// the key of a private one, can look up the IP addresses of its machines. Some computers of
    /// the DHT see your IP address, and your provider may think that you use BitTorrent. Your
    /// router is asked to forward ports (UPnP), unless you add --no-mdns.
    #[arg(long, global = true, help_heading = NETWORK)]
    pub internet: bool,
    /// True if `internet` was given on the command line.
    #[arg(skip)]
    pub is_internet_typed: bool,
    /// Enter BitTorrent's DHT at HOST:PORT [default: well-known computers]
    ///
    /// This is for --internet and links, in networks that have a DHT of their own. The option can
    /// be repeated.
    #[arg(long, global = true, value_name = "ADDR", value_parser = dht_node)]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub internet_bootstrap: Vec<String>,
    /// Listen on IP:PORT [default: all interfaces, any free port]
    ///
    /// Set a fixed port if a firewall or a router must let the connections through. The option can
    /// be repeated. ADDR can also be only a port, or a libp2p multiaddress.
    #[arg(long, global = true, value_name = "ADDR", value_parser = listen, help_heading = NETWORK)]
    #[arg(hide_short_help = true)]
    pub listen: Vec<Listen>,
    /// Do not search the local network for other machines
    ///
    /// Other essaim processes on this machine are not searched for, either. To connect to a
    /// machine, use --peer.
    #[arg(long, global = true, help_heading = NETWORK, hide_short_help = true)]
    pub no_mdns: bool,
    /// In a private swarm, read inputs from DIR, which all machines see
    ///
    /// This is for a common file system, such as NFS or Lustre. Give the option on all machines,
    /// each with its own path. A machine that does not find the same bytes there uses the network.
    ///
    /// All machines of the swarm can find out what the files in DIR contain, except for files and
    /// folders that only their owner can read.
    #[arg(long, global = true, value_name = "DIR", help_heading = NETWORK, hide_short_help = true)]
    pub shared_files: Option<PathBuf>,
    /// Upload at most SIZE per second, such as 1MiB [default: no limit]
    ///
    /// The limit applies to files and large outputs, not to short messages.
    #[arg(long, global = true, value_name = "SIZE", value_parser = upload, help_heading = NETWORK)]
    #[arg(hide_short_help = true)]
    pub upload: Option<u64>,
    /// Use at most SIZE of disk space for other people's jobs
    ///
    /// In a public swarm, each person gets at most half of the space that the others leave. In a
    /// private one, the default is half of the free space, if that is more.
    ///
    /// When the space is full, essaim deletes the files that have not been used for the longest
    /// time.
    #[arg(long, global = true, value_name = "SIZE", default_value = "10GiB", value_parser = bytes)]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub disk: u64,
    /// True if `disk` was given, on the command line or in the settings file.
    #[arg(skip)]
    pub is_disk_chosen: bool,
    /// On Windows and macOS, lend to a public swarm, too
    ///
    /// These systems do not confine essaim's sandbox processes. If another person's program broke
    /// out of WebAssembly, it could read your files and use your network. On Linux, the option has
    /// no effect.
    #[arg(long, global = true, env = "ESSAIM_UNCONFINED", hide_env_values = true)]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub unconfined: bool,
    /// Print messages and lists as JSON
    ///
    /// Messages appear on standard error, one object per line, and lists and reports on standard
    /// output. The output of your programs does not change.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print no messages except errors
    #[arg(long, short, global = true)]
    pub quiet: bool,
    /// Log what essaim does to standard error (-vv for more)
    ///
    /// `essaim run`, `attach` and `results` also show the end of what each chunk has written to
    /// standard error.
    #[arg(long, short, global = true, action = ArgAction::Count)]
    pub verbose: u8,
}
