//! Command of a native chunk: its file, its arguments and its environment variables.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use essaim_jobs::native::{Native, SLOT};
use essaim_view::wire::Setting;
use essaim_wasi::{ProgramSpec, Share};

use super::gpus::{self, Gpu};
use super::host::NativeMachine;
use super::lookup::path_among;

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
/// Variable that also binds a program that asks OpenMP for a fixed number of threads.
const THREAD_LIMIT: &str = "OMP_THREAD_LIMIT";

/// What the commands of one sandbox process have in common.
pub(super) struct Commands {
    pub(super) native: Native,
    pub(super) host: NativeMachine,
}

impl Commands {
    /// Returns the command for a chunk, as its author's shell would start it. Its values are among the arguments of `job`.
    pub(super) fn as_here(
        &self,
        program: &Path,
        job: &ProgramSpec,
        share: &Share,
        setting: &Setting,
    ) -> Command {
        let of_shell = setting.variables.iter().map(|(name, value)| (&name.0, &value.0));
        let mut names = job
            .env
            .iter()
            .map(|(name, _)| name.as_ref())
            .chain(of_shell.clone().map(|(name, _)| &**name));
        let chooses_threads = names.any(|name: &OsStr| CORES.iter().any(|other| name == *other));
        let mut command = Command::new(program);
        command
            .args(&job.argv)
            .env_clear()
            .envs(self.threads(chooses_threads))
            .envs(of_shell)
            .envs(gpus::variables(&self.gpus(share)))
            .envs(job.env.iter().cloned())
            .current_dir(&*setting.folder);
        command
    }

    /// Works as [`Commands::as_here`] does, for a chunk that finds its author's files among the software of this machine.
    pub(super) fn installed(
        &self,
        program: &Path,
        job: &ProgramSpec,
        share: &Share,
        setting: &Setting,
    ) -> Command {
        let mut command = self.as_here(program, job, share, setting);
        if path_among(&job.env).is_none() {
            command.env("PATH", std::env::join_paths(&self.host.commands).unwrap_or_default());
        }
        let usual: [(&str, &OsStr); 4] = [
            ("HOME", &setting.home.0),
            ("USER", &setting.user.0),
            ("TMPDIR", "/tmp".as_ref()),
            ("LANG", "C.UTF-8".as_ref()),
        ];
        for (name, value) in usual {
            if command.get_envs().all(|(other, _)| other != name) {
                command.env(name, value);
            }
        }
        command
    }

    /// Returns the variables with the number of a chunk's threads.
    fn threads(&self, are_chosen: bool) -> impl Iterator<Item = (&'static str, String)> {
        let names = CORES.into_iter().chain((!are_chosen).then_some(THREAD_LIMIT));
        names.map(|name| (name, self.native.cores.to_string()))
    }

    /// Returns the GPUs of a chunk.
    pub(super) fn gpus(&self, share: &Share) -> Vec<&Gpu> {
        share.gpus.iter().filter_map(|index| self.host.gpus.get(usize::from(*index))).collect()
    }
}

/// Returns a job with the slot of a chunk in its arguments and variables. Its values are not among them yet.
pub(super) fn with_slot(job: &ProgramSpec, slot: u16) -> Cow<'_, ProgramSpec> {
    if !job.program.native().is_some_and(|native| native.has_slot) {
        return Cow::Borrowed(job);
    }
    let plain = if job.values > 0 { format!("\\{SLOT}") } else { SLOT.to_owned() };
    let mut job = job.clone();
    let variables = job.chunk_env.iter_mut().map(|(_, value)| value);
    for word in job.argv.iter_mut().chain(variables) {
        *word = word.replace(&plain, &slot.to_string());
    }
    Cow::Owned(job)
}

/// True if an argument of a job is a placeholder for a whole value, such as `{}` or `{2}`.
pub(super) fn has_value_argument(job: &ProgramSpec) -> bool {
    let inside = job.argv.iter().filter_map(|word| word.strip_prefix('{')?.strip_suffix('}'));
    job.values > 0 && { inside }.any(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
}
