//! Command line of `essaim service`.

use clap::{Args, Subcommand};

use super::Join;

/// Lend this machine's cores in the background, also after a reboot.
///
/// The system runs `essaim join` for you, and it starts again after a crash: by systemd on Linux,
/// launchd on macOS, and the Task Scheduler on Windows. Its messages go to a log of limited size.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  essaim service install --when idle       lend unused cores from now on
  sudo essaim service install --system --swarm lab.swarm
  essaim service logs --follow             watch its messages")]
pub struct ServiceArgs {
    /// Use the system's service, not your own
    ///
    /// It has the account `essaim`. On Windows, the service then starts at boot, with your own
    /// account. macOS has no such service.
    #[arg(long, global = true)]
    pub system: bool,
    #[command(subcommand)]
    pub action: ServiceAction,
}

/// Subcommand of `essaim service`.
#[derive(Debug, Subcommand)]
pub enum ServiceAction {
    /// Install and start the service, with the options of `essaim join`
    ///
    /// The service stays in the swarm that it has now. To change the swarm or an option, or after
    /// an upgrade, run this command again.
    Install {
        /// Only print the unit for systemd, or its like on other systems
        #[arg(long, hide_short_help = true)]
        print: bool,
        #[command(flatten)]
        join: Box<Join>,
    },
    /// Show if the service runs, and what it has done
    Status,
    /// Print the latest messages of the service
    Logs {
        /// Go on to print new messages
        #[arg(long, short)]
        follow: bool,
    },
    /// Stop and remove the service; its home stays
    Uninstall,
    /// Run the service that FILE describes; launchd and the Task Scheduler do this
    #[command(hide = true)]
    Run { file: std::path::PathBuf },
}
