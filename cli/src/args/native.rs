//! Options for native programs: those of a job, and what a machine allows them.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser};
use essaim_worker::native::{Allowance, Terms};

use super::Command;
use super::service::{ServiceAction, ServiceArgs};
use crate::fail::Fail;

/// Heading of the options in this file.
pub const NATIVE: &str = "Native programs (Linux, private swarms)";

/// Consent of a machine to native programs, and their rights.
#[derive(Debug, Clone, Default, Args)]
pub struct NativeArgs {
    /// Allow jobs that run commands of the system
    #[arg(long, help_heading = NATIVE)]
    pub native: bool,
    /// Let programs with --no-software read and run the machine's files in PATH
    ///
    /// Otherwise they read only their author's files and the system's, such as /usr. They can never
    /// read essaim's keys.
    #[arg(long, value_name = "PATH", value_parser = whole_path(), help_heading = NATIVE)]
    #[arg(hide_short_help = true)]
    pub allow_read: Vec<PathBuf>,
    /// Let native programs use the device PATH, and those with --no-software write in PATH
    #[arg(long, value_name = "PATH", value_parser = whole_path(), help_heading = NATIVE)]
    #[arg(hide_short_help = true)]
    pub allow_write: Vec<PathBuf>,
    /// Keep native programs' files in DIR, within --disk [default: /var/tmp]
    #[arg(long, value_name = "DIR", env = "ESSAIM_SCRATCH", help_heading = NATIVE)]
    #[arg(hide_short_help = true, hide_env_values = true)]
    pub scratch: Option<PathBuf>,
}

/// Further rights that a machine gives to the native programs of others. The user's own commands need none.
#[derive(Debug, Clone, Args)]
pub struct Freedoms {
    /// Let native programs use the network, also the ports of this machine
    #[arg(long, help_heading = NATIVE, hide_short_help = true)]
    pub allow_network: bool,
    /// Run native programs also if the kernel cannot confine them
    ///
    /// They can use the network, and on a kernel without Landlock read your files and keys. The limits
    /// on time, memory and disk still hold. If essaim runs as root, the user is `nobody`.
    #[arg(long, help_heading = NATIVE, hide_short_help = true)]
    pub allow_all: bool,
}

impl Freedoms {
    /// Adds these rights to some conditions.
    pub fn added_to(&self, mut terms: Terms) -> Terms {
        terms.allowance.has_network = self.allow_network;
        terms.allowance.is_unconfined = self.allow_all;
        terms
    }
}

/// Tags of machines, given with one option.
pub type Tags = Vec<String>;

/// Returns a parser that makes a path absolute. An absolute one stays as it is, because other machines
/// may get it, whose files and links differ.
fn whole_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match path.is_absolute() {
        true => Ok(path),
        false => path.canonicalize().or_else(|_| std::path::absolute(path)),
    })
}

impl NativeArgs {
    /// Returns the conditions for the native programs of this machine's user.
    pub fn terms(&self) -> Terms {
        let read = self.allow_read.clone();
        let write = self.allow_write.clone();
        let allowance = Allowance { read, write, ..Allowance::default() };
        Terms { allowance, scratch: self.scratch.clone(), ..Terms::default() }
    }

    /// Returns the same conditions, with all GPUs if the user's jobs `may_need_gpus`.
    pub fn terms_for(&self, may_need_gpus: bool) -> Terms {
        let mut terms = self.terms();
        terms.allowance.gpus = may_need_gpus.then(Vec::new);
        terms
    }

    /// Checks that this machine has the allowed paths.
    ///
    /// # Errors
    /// Returns an error for the first one that is missing.
    pub fn check_paths(&self) -> Result<(), Fail> {
        let resolved = self.terms().allowance.resolved();
        resolved.map(drop).map_err(|error| Fail::new(error.message, error.hint).wrong_use())
    }

    /// Returns the conditions for native programs, if the option `--native` allows any.
    pub fn given(&self) -> Option<Terms> {
        self.native.then(|| self.terms())
    }
}

impl Command {
    /// Checks that this machine has the paths that the command allows, unless it starts workers on
    /// others. Those check for themselves.
    ///
    /// # Errors
    /// Returns an error for the first path that is missing.
    pub fn check_paths(&self) -> Result<(), Fail> {
        let machine = match self {
            Command::Run(run) => &run.machine,
            Command::Exec(exec) => &exec.machine,
            Command::Spread(build) => &build.machine,
            Command::Attach(attach) => &attach.machine,
            Command::Serve(serve) => &serve.machine,
            Command::Join(join)
            | Command::Service(ServiceArgs {
                action: ServiceAction::Install { join, .. }, ..
            }) if join.cluster.ssh().is_empty() && join.cluster.slurm.is_none() => {
                return join.native.check_paths();
            }
            _ => return Ok(()),
        };
        if machine.ssh.is_empty() { machine.native.check_paths() } else { Ok(()) }
    }
}
