//! Command of a native chunk: its file, its arguments and its environment variables.

use std::borrow::Cow;
use std::path::PathBuf;
use std::process::Command;

use essaim_jobs::extras::SLOT;
use essaim_jobs::native::{ENVIRONMENT_FOLDER, Native, Origin};
use essaim_wasi::{ProgramSpec, Share};

use super::gpus::{self, Gpu};
use super::host::Place;

/// Variables that tell a program, and the usual libraries, how many threads to start.
const CORES: [&str; 9] = [
    "ESSAIM_CORES",
    "OMP_NUM_THREADS",
    "OPENBLAS_NUM_THREADS",
    "MKL_NUM_THREADS",
    "NUMBA_NUM_THREADS",
    "RAYON_NUM_THREADS",
    "POLARS_MAX_THREADS",
    "LOKY_MAX_CPU_COUNT",
    "PYTHON_CPU_COUNT",
];

/// Variable that tells an interpreter that the worker keeps the access times of its folders. The releases change them.
const KEEPS_ATIME: &str = "ESSAIM_KEEPS_ATIME";

/// What the commands of one sandbox process have in common.
pub(super) struct Commands {
    pub(super) native: Native,
    pub(super) host: Place,
    /// Folder with the environment, or with the executable that has come with the job.
    pub(super) tree: PathBuf,
    /// Folder with the job's software.
    pub(super) software: Option<PathBuf>,
    pub(super) temporary: PathBuf,
}

impl Commands {
    /// Returns the command for a chunk, whose values are among the arguments of `job`. Returns `None` if this
    /// machine lacks its file.
    pub(super) fn of(&self, job: &ProgramSpec, share: &Share) -> Option<Command> {
        let Native { origin, command, cores, .. } = &self.native;
        let own = self
            .software
            .iter()
            .flat_map(|root| job.extras.software.iter().map(|it| root.join(it)));
        let own: Vec<PathBuf> = own.collect();
        let file = match origin {
            Origin::Worker => own
                .iter()
                .map(|it| it.join(command))
                .find(|it| it.is_file())
                .or_else(|| self.host.find(command))?,
            Origin::Job | Origin::Environment => self.tree.join(command),
        };
        let environment = (*origin == Origin::Environment).then_some(&self.tree);
        let placed = |text: &String, root: Option<&PathBuf>| {
            root.map_or_else(
                || text.clone(),
                |root| text.replace(ENVIRONMENT_FOLDER, &root.to_string_lossy()),
            )
        };
        let mut command = Command::new(file);
        command
            .args(job.argv.iter().map(|argument| placed(argument, environment)))
            .env_clear()
            .env(
                "PATH",
                std::env::join_paths(own.iter().chain(&self.host.commands)).unwrap_or_default(),
            )
            .envs([("HOME", &self.temporary), ("TMPDIR", &self.temporary)])
            .env("LANG", "C.UTF-8")
            .envs(environment.map(|_| (KEEPS_ATIME, "1")))
            .envs(CORES.map(|name| (name, cores.to_string())))
            .envs(gpus::variables(&self.gpus(share)))
            .envs(job.env.iter().map(|(name, value)| {
                (name, placed(value, environment.or(self.software.as_ref())))
            }));
        Some(command)
    }

    /// Returns the GPUs of a chunk.
    pub(super) fn gpus(&self, share: &Share) -> Vec<&Gpu> {
        share.gpus.iter().filter_map(|index| self.host.gpus.get(usize::from(*index))).collect()
    }
}

/// Returns a job with the slot of a chunk in its arguments. Its values are not among them yet.
pub(super) fn with_slot(job: &ProgramSpec, slot: u16) -> Cow<'_, ProgramSpec> {
    if !job.extras.has_slot {
        return Cow::Borrowed(job);
    }
    let plain = if job.values > 0 { format!("\\{SLOT}") } else { SLOT.to_owned() };
    let argv =
        job.argv.iter().map(|argument| argument.replace(&plain, &slot.to_string())).collect();
    Cow::Owned(ProgramSpec { argv, ..job.clone() })
}
