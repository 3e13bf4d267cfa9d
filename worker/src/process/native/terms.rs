//! Rights that the owner of a machine gives to native programs, and the relation of a job's author to the machine.

use std::path::{Path, PathBuf};

use essaim_jobs::native::Native;
use essaim_jobs::{AuthorId, Diagnostic};
use serde::{Deserialize, Serialize};

/// Rights of native programs, beyond the system's folders and their own. The paths are absolute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowance {
    /// Files and folders that programs may read and run.
    pub read: Vec<PathBuf>,
    /// Files, folders and devices that programs may also change.
    pub write: Vec<PathBuf>,
    /// True if programs may use the network.
    pub has_network: bool,
    /// True if programs may do all that their user may, whatever the other fields say.
    pub is_unconfined: bool,
    /// Indices or identifiers of the GPUs for the jobs that ask for some. An empty list stands for all.
    pub gpus: Option<Vec<String>>,
}

impl Allowance {
    /// Returns the same rights with the paths that they have on this machine, without links.
    ///
    /// # Errors
    /// Returns an error for the first path that this machine lacks.
    pub fn resolved(&self) -> Result<Allowance, Diagnostic> {
        let real = |option: &str, paths: &[PathBuf]| {
            let real = |path: &PathBuf| {
                path.canonicalize().map_err(|error| {
                    let message = format!("--{option} {}: {error}", path.display());
                    Diagnostic::new(message, "each machine that runs chunks needs this path")
                })
            };
            paths.iter().map(real).collect::<Result<Vec<_>, _>>()
        };
        let read = real("allow-read", &self.read)?;
        let write = real("allow-write", &self.write)?;
        Ok(Allowance { read, write, ..self.clone() })
    }

    /// True if a resolved allowance includes a path that leads through no links.
    pub(super) fn can_read(&self, path: &Path) -> bool {
        self.is_unconfined
            || self.read.iter().chain(&self.write).any(|allowed| path.starts_with(allowed))
    }
}

/// Conditions under which the owner of a machine lets native programs run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// True if the programs of the swarm's other members may run, too.
    pub lends: bool,
    /// Author who has started this node by logging in, and so has a shell here anyway.
    pub login: Option<AuthorId>,
    /// Rights of the programs.
    pub allowance: Allowance,
    /// Words by which jobs choose this machine.
    pub tags: Vec<String>,
    /// Folder for the files of chunks, and for their software. `None` selects the system's.
    pub scratch: Option<PathBuf>,
    /// Files and folders that no program may access, whatever the allowance is.
    pub secrets: Vec<PathBuf>,
    /// Maximum size of all kept software, and of the files of one chunk, in bytes.
    pub disk_bytes: u64,
}

/// Relation of a job's author to this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::process) enum Standing {
    /// The author only has the key of the swarm.
    Guest,
    /// The author has a shell here.
    Login,
    /// This node is the author's.
    Owner,
}

impl Standing {
    /// True if the chunks of a job need no view here.
    pub(super) fn has_real_files(self, job: &Native) -> bool {
        self == Standing::Owner && job.is_real_at_home()
    }

    /// Returns the standing whose number a sandbox process has among its arguments.
    pub(in crate::process) fn of_number(number: u64) -> Standing {
        [Standing::Login, Standing::Owner]
            .into_iter()
            .find(|standing| *standing as u64 == number)
            .unwrap_or(Standing::Guest)
    }
}
