//! Command of a native chunk: its file, its arguments and its environment variables.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use essaim_jobs::native::SLOT;
use essaim_jobs::native::{ENVIRONMENT_FOLDER, Native, Origin};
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

/// Variable that tells an interpreter that the worker keeps the access times of its folders.
const KEEPS_ATIME: &str = "ESSAIM_KEEPS_ATIME";

/// What the commands of one sandbox process have in common.
pub(super) struct Commands {
    pub(super) native: Native,
    pub(super) host: NativeMachine,
    /// Folder with the environment, or with the executable that has come with the job.
    pub(super) tree: PathBuf,
    /// Folder with the job's software.
    pub(super) software: Option<PathBuf>,
    pub(super) temporary: PathBuf,
    /// Name of the user as whom the commands run.
    pub(super) user: String,
}

impl Commands {
    /// Returns the command for a chunk, whose values are among the arguments of `job`. Returns `None` if this
    /// machine lacks its file.
    pub(super) fn of(&self, job: &ProgramSpec, share: &Share) -> Option<Command> {
        self.with_file(job, share, None)
    }

    /// Works as [`Commands::of`] does. A `file` takes the place of the job's program.
    pub(super) fn with_file(
        &self,
        job: &ProgramSpec,
        share: &Share,
        file: Option<PathBuf>,
    ) -> Option<Command> {
        let Native { origin, command, .. } = &self.native;
        let own = self
            .software
            .iter()
            .flat_map(|root| job.program.software().iter().map(|folder| root.join(folder)));
        let own: Vec<PathBuf> = own.collect();
        let file = match (file, origin) {
            (Some(file), _) => file,
            (None, Origin::Worker) => own
                .iter()
                .map(|folder| folder.join(command))
                .find(|file| file.is_file())
                .or_else(|| self.host.find(command, &job.env))?,
            (None, Origin::Job | Origin::Environment) => self.tree.join(command),
        };
        let environment = (*origin == Origin::Environment).then_some(&self.tree);
        let placed = |text: &str, root: Option<&PathBuf>| {
            root.map_or_else(
                || text.to_owned(),
                |root| text.replace(ENVIRONMENT_FOLDER, &root.to_string_lossy()),
            )
        };
        let root = environment.or(self.software.as_ref());
        let searched = match path_among(&job.env) {
            Some(path) => std::env::split_paths(&placed(path, root)).collect(),
            None => self.host.commands.clone(),
        };
        let chooses_threads = job.env.iter().any(|(name, _)| CORES.contains(&name.as_str()));
        let mut command = Command::new(file);
        command
            .args(job.argv.iter().map(|argument| placed(argument, environment)))
            .env_clear()
            .env("USER", &self.user)
            .envs([("HOME", &self.temporary), ("TMPDIR", &self.temporary)])
            .env("LANG", "C.UTF-8")
            .envs(environment.map(|_| (KEEPS_ATIME, "1")))
            .envs(self.threads(chooses_threads))
            .envs(gpus::variables(&self.gpus(share)))
            .envs(job.env.iter().map(|(name, value)| (name, placed(value, root))))
            .env("PATH", std::env::join_paths(own.iter().chain(&searched)).unwrap_or_default());
        Some(command)
    }

    /// Returns the command for a chunk whose root folder is that of its author, as the author's shell would start it.
    pub(super) fn in_view(
        &self,
        program: &str,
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
            .envs(job.env.iter().map(|(name, value)| (name, value.replace(ENVIRONMENT_FOLDER, ""))))
            .current_dir(&*setting.folder);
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

/// Returns the name of the user of this confined process, who is not the node's user if that is root.
/// The process cannot ask a directory service such as LDAP, so it then takes the name that the node knows.
pub(super) fn user_name(host: &NativeMachine) -> String {
    let number = essaim_os::private::user_name();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(&number));
    let name = account.and_then(|line| line.split(':').next()).or(host.user.as_deref());
    name.unwrap_or(&number).to_owned()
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
