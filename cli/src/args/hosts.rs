//! Options that start workers on other machines, and those that end a worker by itself.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use essaim_service::remote::{Login, read_logins};

use super::values::{Logins, lifetime};
use crate::fail::Fail;

/// Heading of the options in this file.
const HOSTS: &str = "Machines that you can log in to";

/// Hosts that work for a command.
#[derive(Debug, Default, Clone, Args)]
pub struct SshArgs {
    /// Also use these ssh hosts, such as n1,ada@n2
    ///
    /// A host is [CORES/][USER@]HOST[:PORT], and `ssh HOST` must log in without a question. essaim
    /// copies itself to hosts with the same system and processor. It ends there with this command,
    /// unless it keeps a detached job. Without a private swarm, it makes one for the occasion.
    #[arg(long = "sshlogin", short = 'S', alias = "ssh", value_name = "HOSTS")]
    #[arg(value_parser = Login::list, help_heading = HOSTS)]
    pub logins: Vec<Logins>,
    /// Read such hosts from FILE, one per line
    #[arg(long = "sshloginfile", alias = "slf", value_name = "FILE", help_heading = HOSTS)]
    #[arg(hide_short_help = true)]
    pub login_files: Vec<PathBuf>,
}

/// Options of `essaim join` for clusters.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Clusters")]
pub struct ClusterArgs {
    /// Also lend these ssh hosts, such as n1,ada@n2
    ///
    /// HOSTS is as for `essaim run -S`. The options for lending that you type apply to the hosts,
    /// too. A host that was lost is taken back when it returns.
    #[arg(long = "ssh", short = 'S', alias = "sshlogin", value_name = "HOSTS")]
    #[arg(value_parser = Login::list)]
    pub logins: Vec<Logins>,
    /// Read such hosts from FILE, one per line
    #[arg(long = "sshloginfile", alias = "slf", value_name = "FILE", hide_short_help = true)]
    pub login_files: Vec<PathBuf>,
    /// Lend N machines of Slurm; sbatch's options follow `--`
    ///
    /// This machine then lends nothing, and the other options apply to those. They need to see this
    /// machine's home folder and command, and to reach its addresses. Their allocations end with
    /// this command, and are never submitted again. Their --idle-exit is 10m by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub slurm: Option<u16>,
    /// Exit after TIME, such as 10m, in which no chunk has run here
    #[arg(long, value_name = "TIME", value_parser = lifetime, hide_short_help = true)]
    pub idle_exit: Option<Duration>,
    /// Exit within TIME, such as 8h, after handing the remaining work back
    ///
    /// Inside an allocation of Slurm, essaim also exits before its end, and by default lends its
    /// cores and three quarters of its memory.
    #[arg(long = "for", value_name = "TIME", value_parser = lifetime, hide_short_help = true)]
    pub lifetime: Option<Duration>,
    /// Options for sbatch, given after `--` on the command line.
    #[arg(skip)]
    pub sbatch: Vec<std::ffi::OsString>,
}

impl SshArgs {
    /// True if no host is named.
    pub fn is_empty(&self) -> bool {
        self.logins.is_empty() && self.login_files.is_empty()
    }

    /// Returns all hosts.
    ///
    /// # Errors
    /// Returns an error if a file with hosts cannot be used.
    pub fn hosts(&self) -> Result<Vec<Login>, Fail> {
        let mut all = self.logins.concat();
        for file in &self.login_files {
            all.extend(read_logins(file)?);
        }
        Ok(all)
    }
}

impl ClusterArgs {
    /// Returns the options that name hosts.
    pub fn ssh(&self) -> SshArgs {
        SshArgs { logins: self.logins.clone(), login_files: self.login_files.clone() }
    }
}
