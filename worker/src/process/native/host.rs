//! This machine as a place for native programs: what its owner allows, and which jobs it can run.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bytes::Bytes;
use essaim_jobs::as_here::AsHere;
use essaim_jobs::native::WHOLE_GPU;
use essaim_jobs::native::{Native, Origin, platform};
use essaim_jobs::{BlobId, BlobRef, Diagnostic};
use essaim_os::file::AtOffset;
use essaim_os::native::{self as system, Support};
use essaim_wasi::{Author, Input, ProgramSpec};
use serde::{Deserialize, Serialize};

use super::common::{Common, CommonCopy, has_common_data};
use super::gpus::{self, Gpu, Offer};
use super::layers;
use super::software::{self, with_interpreter};
use crate::error::{ProgramError, bounded};
use crate::process::Launch;

/// First command-line argument of a sandbox process that only looks for its [`Support`].
pub(crate) const CHECK: &str = "check-native";
/// Folders of the system, which every program may read.
const SYSTEM: [&str; 17] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/etc",
    "/opt",
    "/proc",
    "/sys",
    "/nix/store",
    "/gnu/store",
    "/run/systemd/resolve",
    "/var/cache/fontconfig",
    "/var/lib/ghostscript",
    "/var/lib/texmf",
    "/var/lib/tex-common",
];
/// Folders with commands, if this process has no variable `PATH`.
const PATH: &str = "/usr/local/bin:/usr/bin:/bin";

/// Environment variable by which tests get the first version of Landlock on a later kernel.
const FIRST_LANDLOCK: &str = "ESSAIM_FIRST_LANDLOCK";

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
    /// Rights of the programs.
    pub allowance: Allowance,
    /// Words by which jobs choose this machine.
    pub tags: Vec<String>,
    /// Folder for the files of chunks, and for environments. `None` selects the system's.
    pub scratch: Option<PathBuf>,
    /// Files and folders that no program may access, whatever the allowance is.
    pub secrets: Vec<PathBuf>,
    /// Maximum size of all unpacked environments, and of the files of one chunk, in bytes.
    pub disk_bytes: u64,
    /// Empty working folder for a single chunk, whose files stay there.
    pub kept: Option<PathBuf>,
}

/// Starts a sandbox process, and returns the protection that it could give.
fn find_support(launch: &Launch) -> Result<Support, String> {
    let done = launch.command(&[CHECK.to_owned()]).stderr(Stdio::piped()).output();
    let done = done.map_err(|error| error.to_string())?;
    postcard::from_bytes(&done.stderr)
        .map_err(|_| format!("a check ended early ({})", done.status))?
}

/// Everything that a sandbox process needs to run one native program.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) native: Native,
    /// Executable or script, if it has come with the job.
    pub(super) executable: Bytes,
    /// Folders of the unpacked layers of the environment.
    pub(super) layers: Vec<PathBuf>,
    /// Folder with the job's software.
    pub(super) software: Option<PathBuf>,
    pub(super) common: Option<Common>,
    /// True if the chunks get their author's files on demand.
    pub(super) is_as_here: bool,
    /// State of the machine. It has GPUs only if the job asks for some, and a view only if the job's software runs here.
    pub(super) host: NativeMachine,
}

impl Order {
    pub(super) fn read(file: &File) -> io::Result<Order> {
        let mut order = vec![0; file.metadata()?.len() as usize];
        // Several processes share the position in the file.
        file.read_exact_at(&mut order, 0)?;
        postcard::from_bytes(&order).map_err(io::Error::other)
    }
}

/// What stays on the disk as long as a native program is loaded.
pub(crate) struct Held {
    _data: Option<CommonCopy>,
    _software: Option<File>,
}

/// Folders and rights of native programs on this machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NativeMachine {
    pub(super) scratch: PathBuf,
    /// Rights of the programs, including those to the system's folders.
    pub(super) allowance: Allowance,
    /// True if programs need no path beside the system's. Any other may be reached through links anywhere.
    pub(super) is_plain: bool,
    pub(super) secrets: Vec<PathBuf>,
    /// Folders in which commands are looked up.
    pub(super) commands: Vec<PathBuf>,
    /// Name of the node's user, if its environment has one.
    pub(super) user: Option<String>,
    pub(super) disk_bytes: u64,
    pub(super) gpus: Vec<Gpu>,
    pub(super) kept: Option<PathBuf>,
    /// Part of the system's protection that programs get.
    pub(super) support: Support,
    /// Protection that the system has.
    full_support: Support,
}

impl NativeMachine {
    /// Returns the same place for a job with files on demand. Its programs are confined in any case.
    fn as_here(&self, job: &AsHere) -> NativeMachine {
        let Support { has_view, landlock, .. } = self.full_support;
        let has_view = has_view && landlock > 0 && job.platform == platform();
        let has_network = self.allowance.has_network || self.allowance.is_unconfined;
        let read =
            self.allowance.read.iter().cloned().chain(resolver().filter(|_| has_network)).collect();
        let allowance =
            Allowance { read, has_network, is_unconfined: false, ..self.allowance.clone() };
        NativeMachine {
            allowance,
            support: Support { has_view, ..self.full_support },
            kept: None,
            ..self.clone()
        }
    }

    /// Returns the file of a command that programs may run. `command` is a name or a path. A `PATH`
    /// among the job's `variables` replaces that of this machine.
    pub(super) fn find(&self, command: &str, variables: &[(String, String)]) -> Option<PathBuf> {
        let may_run =
            |file: &Path| file.canonicalize().is_ok_and(|real| self.allowance.can_read(&real));
        if let Some(path) = path_among(variables) {
            // The user has chosen the first file, so no later one may take its place.
            return first_file(command, search_path(Some(path))).filter(|file| may_run(file));
        }
        let mut files = self.commands.iter().map(|folder| folder.join(command));
        files.find(|file| file.is_file() && may_run(file))
    }
}

/// This machine, with its owner's consent to native programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// Conditions of the machine's owner.
    pub terms: Terms,
    /// State of the machine, or the reason why it runs no native programs.
    state: Result<NativeMachine, Diagnostic>,
    /// Reasons why the machine does not offer more GPUs.
    gpu_obstacles: Vec<Diagnostic>,
}

impl Host {
    /// Checks that this machine can confine native programs, and creates their folder. Blocks.
    #[must_use]
    pub fn new(terms: Terms, launch: &Launch) -> Host {
        let mut gpu_obstacles = Vec::new();
        let mut state = || {
            let protection = find_support(launch).map_err(|reason| {
                let hint = "docs/sandbox.md lists what native programs need";
                Diagnostic::new(format!("it cannot confine native programs: {reason}"), hint)
            })?;
            if protection.landlock == 0 && !terms.allowance.is_unconfined {
                let message =
                    format!("it cannot confine native programs: {}", system::why_no_landlock());
                return Err(Diagnostic::new(
                    message,
                    "with --allow-all there, they run all the same",
                ));
            }
            let scratch = system::scratch_path(terms.scratch.as_deref());
            let scratch = scratch
                .and_then(|folder| system::open_scratch(&folder).map(|()| folder))
                .map_err(|error| {
                    let message = format!("it has no folder for native programs: {error}");
                    Diagnostic::new(message, "name one there with --scratch DIR")
                })?;
            // After a power cut, no program may follow that would do this.
            super::scratch::sweep(&scratch);
            let mut allowance = terms.allowance.resolved()?;
            allowance
                .read
                .extend(SYSTEM.iter().filter_map(|folder| Path::new(folder).canonicalize().ok()));
            if allowance.has_network {
                allowance.read.extend(resolver());
            }
            let is_allowed =
                |path: &PathBuf| path.canonicalize().is_ok_and(|real| allowance.can_read(&real));
            let commands: Vec<_> = search_path(None).into_iter().filter(is_allowed).collect();
            let is_plain = terms.allowance.read.is_empty()
                && allowance.write.is_empty()
                && commands
                    .iter()
                    .all(|folder| SYSTEM.iter().any(|system| folder.starts_with(system)));
            let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
            let secrets = terms.secrets.iter().chain([&scratch]).map(real).collect();
            let landlock = if std::env::var_os(FIRST_LANDLOCK).is_some() { 1 } else { u8::MAX };
            let full_support =
                Support { landlock: protection.landlock.min(landlock), ..protection };
            let support = if allowance.is_unconfined { Support::NONE } else { full_support };
            let disk_bytes = terms.disk_bytes;
            let kept = terms.kept.clone();
            let offer = allowance.gpus.as_deref().map(|chosen| gpus::find(chosen, support));
            let Offer { gpus, obstacles } = offer.unwrap_or_default();
            gpu_obstacles = obstacles;
            Ok(NativeMachine {
                scratch,
                allowance,
                is_plain,
                secrets,
                commands,
                user: std::env::var("USER").or_else(|_| std::env::var("LOGNAME")).ok(),
                disk_bytes,
                gpus,
                kept,
                support,
                full_support,
            })
        };
        Host { state: state(), terms, gpu_obstacles }
    }

    /// Returns the protection against native programs, or the reason why none run here.
    pub fn protection(&self) -> Result<Support, &Diagnostic> {
        self.state.as_ref().map(|place| place.support)
    }

    /// Returns the file that chunks run here for the name of a command, in a job with `variables`.
    #[must_use]
    pub fn find(&self, command: &str, variables: &[(String, String)]) -> Option<PathBuf> {
        self.state.as_ref().ok()?.find(command, variables)
    }

    /// Returns the GPUs that chunks can get.
    #[must_use]
    pub fn gpus(&self) -> &[Gpu] {
        self.state.as_ref().map_or(&[], |place| &place.gpus)
    }

    /// Returns the reasons why chunks cannot get further GPUs of this machine.
    #[must_use]
    pub fn gpu_obstacles(&self) -> &[Diagnostic] {
        &self.gpu_obstacles
    }

    /// Asks the driver, and returns true for each of the [GPUs](Host::gpus) that a program is using. Blocks.
    pub(crate) fn busy_gpus(&self) -> Vec<bool> {
        gpus::are_busy(self.gpus())
    }

    /// True if a layer is unpacked, so that nothing needs its parts. Blocks briefly, and longer if it `is_checked`.
    #[must_use]
    pub fn has_layer(&self, layer: BlobId, is_checked: bool) -> bool {
        self.state.as_ref().is_ok_and(|place| layers::has(&place.scratch, layer, is_checked))
    }

    /// Opens a file of software that this machine has kept. Blocks.
    #[must_use]
    pub fn software(&self, name: BlobRef) -> Option<File> {
        layers::open_file(&self.state.as_ref().ok()?.scratch, name)
    }

    /// Keeps a file of software for later jobs of any node, if there is room. Blocks.
    pub fn keep_software(&self, name: BlobRef, content: &Input) {
        if let Ok(place) = &self.state {
            // Without the copy, a later job fetches the file again.
            let _ = layers::keep_file(&place.scratch, name, content, place.disk_bytes);
        }
    }

    /// True if the chunks of a job get the root folder of its author here, and so need none of its layers.
    #[must_use]
    pub fn shows_all(&self, job: &AsHere) -> bool {
        self.state.as_ref().is_ok_and(|place| place.as_here(job).support.has_view)
    }

    /// Returns the reason why this machine cannot run a job with files on demand, beside those of [`Host::refusal`].
    #[must_use]
    pub fn refusal_as_here(
        &self,
        job: &AsHere,
        variables: &[(String, String)],
    ) -> Option<Diagnostic> {
        let place = self.state.as_ref().ok()?.as_here(job);
        let Support { has_view, has_deputy, landlock, .. } = place.support;
        if has_view {
            return None;
        } else if !has_deputy || landlock == 0 {
            let hint = "leave out --as-here, and name the files with --in";
            return Some(Diagnostic::new("its system can give programs no files on demand", hint));
        } else if job.needs_view {
            return Some(if job.platform == platform() {
                let (reason, remedy) = no_view(place.support);
                Diagnostic::new(format!("it cannot run your software: {reason}"), remedy)
            } else {
                let message = format!("your software does not run on a {} machine", platform());
                Diagnostic::new(message, "install the programs there, and name the host with -S")
            });
        }
        let lacking = job.requires.iter().find(|command| place.find(command, variables).is_none());
        let (message, named) = match (&job.unsent, lacking) {
            (Some(prefix), _) => (format!("it lacks your {prefix}"), prefix),
            (None, Some(command)) => (format!("it has no command `{command}`"), command),
            (None, None) => return None,
        };
        Some(if job.platform == platform() {
            let (reason, remedy) = no_view(place.support);
            Diagnostic::new(
                format!("{message}, and cannot run your software: {reason}"),
                format!("add --with {named}, or {remedy}"),
            )
        } else {
            let message =
                format!("{message}, and your software does not run on a {} machine", platform());
            Diagnostic::new(message, "install the program there, and add --no-software")
        })
    }

    /// Returns the reason why this machine, which offers `cores` cores, cannot run a program that needs `gpus`
    /// hundredths of its GPUs.
    #[must_use]
    pub fn refusal(
        &self,
        native: &Native,
        variables: &[(String, String)],
        gpus: u16,
        cores: u16,
    ) -> Option<Diagnostic> {
        let place = match &self.state {
            Ok(place) => place,
            Err(reason) => return Some(reason.clone()),
        };
        let (message, hint);
        if let Some(other) = native.platform.as_ref().filter(|other| **other != platform()) {
            message = format!("it is a {} machine, and the program is for {other}", platform());
            hint = "install the program on each machine, and give only its name".to_owned();
        } else if let Some(tag) = native.tags.iter().find(|tag| !self.terms.tags.contains(tag)) {
            message = format!("it lacks the tag `{tag}`");
            hint = format!("if it is suitable, run `essaim join --native --tag {tag}` there");
        } else if native.cores > cores {
            message = format!("each chunk needs {} cores, and it offers {cores}", native.cores);
            hint = "lower --cores, or raise --cpus there".to_owned();
        } else if usize::from(gpus.div_ceil(WHOLE_GPU)) > place.gpus.len() {
            let wanted = f64::from(gpus) / f64::from(WHOLE_GPU);
            message = format!("the job has --gpus {wanted}, and it offers {}", place.gpus.len());
            if let Some(Diagnostic { message: reason, hint }) = self.gpu_obstacles.first() {
                return Some(Diagnostic::new(format!("{message}: {reason}"), hint));
            }
            hint = match self.terms.allowance.gpus {
                Some(_) => "check its GPUs with `nvidia-smi` or `rocm-smi`".to_owned(),
                None => "if it has GPUs, run `essaim join --native --gpus` there".to_owned(),
            };
        } else {
            let command =
                native.requires.iter().find(|command| place.find(command, variables).is_none())?;
            let real = |folder: PathBuf| folder.join(command).canonicalize().ok();
            (message, hint) = match search_path(path_among(variables))
                .into_iter()
                .filter_map(real)
                .find(|file| file.is_file())
            {
                Some(file) => {
                    let whole = folder_to_allow(&file);
                    (
                        format!("chunks may not read its command `{command}`, {}", file.display()),
                        format!(
                            "send yours with --with {command}, or allow it there with --allow-read {}",
                            whole.display()
                        ),
                    )
                }
                None if path_among(variables).is_some() => (
                    format!("it has no command `{command}` in the PATH of --env"),
                    format!("add its folder to that PATH, or send yours with --with {command}"),
                ),
                None => (
                    format!("it has no command `{command}`"),
                    format!("install it there, or send yours with --with {command}"),
                ),
            };
        }
        Some(Diagnostic::new(message, hint))
    }

    /// Unpacks the environment of a job, and returns a file with the [`Order`] for its sandbox
    /// processes, and what they share. `program` is the job's program.
    pub(crate) fn prepare(
        &self,
        job: &ProgramSpec,
        program: &Input,
    ) -> Result<(File, Held), ProgramError> {
        let prepare = || {
            let mut host = self.state.clone().map_err(|error| io::Error::other(error.message))?;
            let native = job.program.native().cloned().ok_or(io::ErrorKind::InvalidInput)?;
            if let Some(as_here) = job.program.as_here() {
                host = host.as_here(as_here);
            }
            let shows_all =
                job.program.as_here().is_some() && host.support.has_view && !job.program.has_pack();
            let executable =
                if native.origin == Origin::Job { program.bytes()? } else { Bytes::new() };
            // A cleaner of temporary files may have removed the folder.
            system::open_scratch(&host.scratch)?;
            super::scratch::sweep(&host.scratch);
            let is_own = job.author == Author::Own;
            let environment = if shows_all { &[] } else { &job.environment[..] };
            let mut layers = layers::unpack(&host.scratch, environment, host.disk_bytes, is_own)?;
            let has_software = !job.program.software().is_empty() && !shows_all;
            let tree =
                has_software.then(|| software::tree(&host.scratch, &std::mem::take(&mut layers)));
            let (software, lock) = tree.transpose()?.unzip();
            host.gpus.retain(|_| job.program.gpus() > 0);
            let executable = match &software {
                Some(root) => with_interpreter(executable, root, job.program.software()),
                None => executable,
            };
            let data = job.data.files();
            let is_common = has_common_data(&native, data.iter().map(|file| file.len).sum());
            // Without the copy, each process makes its own, and reports the error.
            let copied = if is_common && host.support.has_namespaces && host.kept.is_none() {
                CommonCopy::new(&host.scratch, data).ok()
            } else {
                None
            };
            let (copy, common) = copied.unzip();
            let mut file = tempfile::tempfile_in(&host.scratch)?;
            let order = postcard::to_allocvec(&Order {
                native,
                executable,
                layers,
                software,
                common,
                is_as_here: job.program.as_here().is_some(),
                host,
            });
            file.write_all(&order.map_err(io::Error::other)?)
                .map(|()| (file, Held { _data: copy, _software: lock }))
        };
        prepare().map_err(|error| ProgramError::Host {
            message: bounded(format!("cannot prepare the native program: {error}")),
        })
    }
}

/// Returns the reason why a machine has no view, and what to do there.
pub fn no_view(support: Support) -> (&'static str, &'static str) {
    let is_ubuntu = std::fs::read("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
        .is_ok_and(|text| text.starts_with(b"1"));
    let is_closed =
        File::open("/dev/fuse").is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
    let are_off =
        std::fs::read("/proc/sys/user/max_user_namespaces").is_ok_and(|text| text == b"0\n");
    match support.has_namespaces {
        true if is_closed => {
            ("it does not let you use FUSE", "run `sudo chmod 666 /dev/fuse` there")
        }
        true => (
            "it has no FUSE",
            "run `sudo modprobe fuse` there; a container needs `--device /dev/fuse`",
        ),
        false if is_ubuntu => (
            "it allows no user namespaces",
            "run `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0` there",
        ),
        false if are_off => (
            "it allows no user namespaces",
            "run `sudo sysctl user.max_user_namespaces=10000` there",
        ),
        false => (
            "it allows no user namespaces, or no /proc in them",
            "allow both there; a container needs `--security-opt seccomp=unconfined --security-opt systempaths=unconfined`",
        ),
    }
}

/// Returns the folder that chunks must be allowed to read for a command. It has the libraries beside a
/// folder `bin`, but is never the user's home.
#[must_use]
pub fn folder_to_allow(command: &Path) -> &Path {
    let folder = command.parent().unwrap_or(command);
    let is_prefix =
        |above: &&Path| folder.ends_with("bin") && std::env::home_dir().as_deref() != Some(above);
    folder.parent().filter(is_prefix).unwrap_or(folder)
}

/// Returns the place to which the list of name servers links. It is a folder if there is one for this
/// purpose, because programs such as NetworkManager replace the file.
fn resolver() -> Option<PathBuf> {
    let file = Path::new("/etc/resolv.conf").canonicalize().ok()?;
    let folder = file.parent().filter(|folder| folder.parent() == Some(Path::new("/run")));
    Some(folder.unwrap_or(&file).to_owned())
}

/// Returns the file that a shell with the `PATH` of this process runs for a name.
#[must_use]
pub fn in_path(name: &str) -> Option<PathBuf> {
    in_path_of(&[], name)
}

/// Works as [`in_path`] does, in a shell that also has the `variables` of a job.
#[must_use]
pub fn in_path_of(variables: &[(String, String)], name: &str) -> Option<PathBuf> {
    let path = path_among(variables).map(Into::into).or_else(|| std::env::var_os("PATH"))?;
    std::path::absolute(first_file(name, std::env::split_paths(&path))?).ok()
}

/// Returns the value of `PATH` among the variables of a job.
#[must_use]
pub fn path_among(variables: &[(String, String)]) -> Option<&str> {
    variables.iter().rfind(|(name, _)| name == "PATH").map(|(_, value)| value.as_str())
}

/// Returns the file for a command, which is an absolute path, or a name in one of `folders`.
fn first_file(command: &str, folders: impl IntoIterator<Item = PathBuf>) -> Option<PathBuf> {
    if Path::new(command).is_absolute() {
        return Some(PathBuf::from(command)).filter(|file| file.is_file());
    }
    folders.into_iter().map(|folder| folder.join(command)).find(|file| file.is_file())
}

/// Returns the absolute folders in the `PATH` of a job, or else in that of this process.
fn search_path(of_job: Option<&str>) -> Vec<PathBuf> {
    let path = of_job.map(Into::into).or_else(|| std::env::var_os("PATH"));
    let path = path.unwrap_or_else(|| PATH.into());
    std::env::split_paths(&path).filter(|folder| folder.is_absolute()).collect()
}
