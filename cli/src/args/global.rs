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
    /// Folder in which essaim stores its data [default: a folder in ~/.local/share/essaim]
    ///
    /// Each running node needs a folder of its own. By default, a node takes the first free folder
    /// in essaim's data folder, which is usually ~/.local/share/essaim. While `essaim join` or
    /// `essaim serve` runs, other commands use its node instead of starting one.
    ///
    /// Commands such as `essaim jobs` and `essaim status` look into all of these folders. With this
    /// option, they look only into DIR.
    #[arg(long, global = true, value_name = "DIR", env = "ESSAIM_HOME")]
    pub home: Option<PathBuf>,
    /// Swarm to join: its name, or the key file of a private swarm
    ///
    /// Only machines in the same swarm work together. Everybody who knows the name of a public
    /// swarm can join it. A private swarm is open only to machines that have its key (see `essaim
    /// swarm`).
    ///
    /// NAME can also be the text in the key file. On the command line, however, other users of this
    /// machine can read the text in the list of running processes. With a file, they cannot.
    #[arg(long, global = true, value_name = "NAME", env = "ESSAIM_SWARM", hide_env_values = true)]
    #[arg(default_value = "public", value_parser = values::swarm(), help_heading = NETWORK)]
    pub swarm: SwarmName,
    /// Name of this machine, shown to other people [default: the host name, in a private swarm]
    ///
    /// Messages and lists show the name beside the identifier of the machine, as in 1a2b3c4d@lab-3.
    /// Everybody can choose any name, so a name proves nothing. In a public swarm, where strangers
    /// would learn the host name, a machine has a name only with this option. NAME can have up to
    /// 32 letters, digits and the characters `-`, `_` and `.`.
    #[arg(long = "name", global = true, value_name = "NAME", value_parser = parsed::<MachineName>)]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub machine_name: Option<MachineName>,
    /// Connect to another machine that runs essaim, at the address HOST:PORT
    ///
    /// Machines on the local network are found without this option. In another network, the address
    /// of one machine is enough: through it, essaim finds the other machines. The option can be
    /// repeated. ADDR can also be a libp2p multiaddress, such as /ip4/192.0.2.7/tcp/4001.
    #[arg(long = "peer", global = true, value_name = "ADDR", value_parser = parsed::<PeerAddr>)]
    #[arg(help_heading = NETWORK)]
    pub peers: Vec<PeerAddr>,
    /// True if `peers` was given on the command line, and not in the settings file.
    #[arg(skip)]
    pub are_peers_typed: bool,
    /// File with the key of the swarm, if one is named.
    #[arg(skip)]
    pub swarm_file: Option<PathBuf>,
    /// Find machines all over the internet, without an address
    ///
    /// The machines meet on BitTorrent's DHT, a public directory that belongs to nobody. All of
    /// them need this option, and the same swarm.
    ///
    /// Strangers can see that you take part. Everybody who knows the name of a public swarm can
    /// look up the IP addresses of its machines. The machines of a private swarm can be looked up
    /// only with its key. In both cases, some computers of the DHT see your IP address, and your
    /// internet provider may think that you use BitTorrent.
    #[arg(long, global = true, help_heading = NETWORK)]
    pub internet: bool,
    /// With --internet or a link, enter BitTorrent's DHT at HOST:PORT [default: well-known computers]
    ///
    /// This is for networks that have a DHT of their own. The option can be repeated.
    #[arg(long, global = true, value_name = "ADDR", value_parser = dht_node)]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub internet_bootstrap: Vec<String>,
    /// Listen for other machines on IP:PORT [default: all interfaces, any free port]
    ///
    /// Set a fixed port if a firewall or a router must let the connections through. The option can
    /// be repeated. ADDR can also be only a port, or a libp2p multiaddress.
    #[arg(long, global = true, value_name = "ADDR", value_parser = listen, help_heading = NETWORK)]
    #[arg(hide_short_help = true)]
    pub listen: Vec<Listen>,
    /// Do not search the local network for other machines that run essaim
    ///
    /// Other essaim processes on this machine are not searched for, either. To connect to a
    /// machine, use --peer.
    #[arg(long, global = true, help_heading = NETWORK, hide_short_help = true)]
    pub no_mdns: bool,
    /// In a private swarm, read input files from the folder DIR that all machines see
    ///
    /// This is for machines with a common file system, such as NFS or Lustre. Inputs in DIR are
    /// then not sent over the network. Give this option on all machines; the folder may have
    /// another path on each of them. If a machine does not find the same bytes there, it uses the
    /// network.
    ///
    /// All members of the swarm can find out what the files in DIR contain. Files and folders that
    /// only their owner can read are left out.
    #[arg(long, global = true, value_name = "DIR", help_heading = NETWORK, hide_short_help = true)]
    pub shared_files: Option<PathBuf>,
    /// Upload at most SIZE (such as 1MiB) per second to other machines [default: no limit]
    ///
    /// The limit applies to files and to large outputs, but not to short messages.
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
    /// On Windows and macOS, lend cores to a public swarm, too
    ///
    /// These systems do not confine essaim's sandbox processes. If a stranger's program broke out of
    /// WebAssembly, it could read your files and use your network. Without this option, such a
    /// machine lends cores only in a private swarm. On Linux, the option has no effect.
    #[arg(long, global = true, env = "ESSAIM_UNCONFINED", hide_env_values = true)]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    #[arg(help_heading = NETWORK, hide_short_help = true)]
    pub unconfined: bool,
    /// Print messages and lists as JSON instead of text
    ///
    /// Messages appear on standard error, one JSON object per line. Lists and reports appear on
    /// standard output. The output of the programs that you run does not change.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print no messages except errors
    #[arg(long, short, global = true)]
    pub quiet: bool,
    /// Log what essaim does to standard error (use -vv for more details)
    ///
    /// `essaim run`, `attach` and `results` also show the end of what the program has written to
    /// standard error on each chunk of the input.
    #[arg(long, short, global = true, action = ArgAction::Count)]
    pub verbose: u8,
}
