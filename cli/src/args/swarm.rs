//! Command line of `essaim swarm`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use essaim_net::SwarmName;
use essaim_net::pairing::Code;

use super::values::parsed;

/// Create, show or leave a private swarm, or remove a machine.
///
/// Only machines that have the key of a private swarm can connect to it, and see its jobs and
/// machines. `essaim pair` is the shortest way to one. Otherwise, create a key file, copy it to
/// each of your machines, and name it with --swarm.
///
/// The key file is a single line of text, which you can also send through a secure chat. Everybody
/// who gets it can join the swarm.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  essaim swarm new lab > lab.swarm           create a private swarm called lab
  essaim join --swarm lab.swarm              lend this machine's cores to it
  essaim run --swarm lab.swarm sim.wasm 0..9 run a program in it")]
pub struct SwarmKeys {
    #[command(subcommand)]
    pub action: SwarmAction,
}

/// Join two of your machines to a private swarm, with a short code.
///
/// Run `essaim pair` on the first machine. It prints a code. Then run `essaim pair CODE` on the
/// second machine. Afterwards, `essaim join` and `essaim run` use the same private swarm on both
/// machines, until you run `essaim swarm leave`. You can add further machines in the same way.
/// Commands that are already running stay in their swarm until you start them again.
///
/// The second machine searches the local network for the first one. In another network, name an
/// address of the first machine with --peer.
///
/// A code is valid for ten minutes, and for one attempt. There are 65,536 pairs of words, so an
/// attacker can hardly guess the right one.
#[derive(Debug, Args)]
pub struct Pair {
    /// Pairing code shown on the first machine, such as 7-guitar-sunset
    #[arg(value_name = "CODE", value_parser = parsed::<Code>)]
    pub code: Option<Code>,
}

/// Remove a machine from the private swarm, while the others go on.
///
/// All other machines that are online get a new key over their connections, and keep their jobs.
/// Machines that are offline have to be paired again. Key files from before admit no further machine.
///
/// Only the swarm's manager can do this: the machine that has created the swarm, or one with a copy
/// of the file that `essaim swarm show` names there.
///
/// A removed machine keeps all programs, inputs and outputs that it has received. It knows the names
/// and addresses of the others, and can look up new addresses of those that use --internet.
#[derive(Debug, Args)]
pub struct Remove {
    /// Name or identifier, as `essaim peers` prints them
    ///
    /// The beginning of an identifier is enough.
    #[arg(value_name = "MACHINE", required_unless_present_any = ["offline", "dry_run"])]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub machines: Vec<String>,
    /// Remove the machines that are offline, such as a lost laptop
    #[arg(long, conflicts_with = "machines")]
    pub offline: bool,
    /// Manager's key, from the machine that has created the swarm
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// List the machines that would stay, and change nothing
    #[arg(long, short = 'n')]
    pub dry_run: bool,
}

/// Subcommand of `essaim swarm`.
#[derive(Debug, Subcommand)]
pub enum SwarmAction {
    /// Print a new key for a private swarm
    New {
        /// Name for the new swarm, which only its machines see
        #[arg(value_name = "NAME", value_parser = parsed::<SwarmName>)]
        name: SwarmName,
    },
    /// Show the current swarm, and a fingerprint of its key
    Show,
    Remove(Remove),
    /// Replace the key in a file, which makes a new swarm
    ///
    /// The swarm keeps its name. Copy the file to your other machines, and restart essaim there.
    /// Machines with the old key can no longer connect to those with the new one.
    Rotate {
        /// File with the present key, which is overwritten with a new key
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Leave the private swarm that `essaim pair` has set up
    Leave,
}
