//! This machine as a place for native programs: which jobs it can run, and with which rights.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bytes::Bytes;
use essaim_jobs::as_here::AsHere;
use essaim_jobs::native::WHOLE_GPU;
use essaim_jobs::native::{Native, Origin, platform};
use essaim_jobs::{AuthorId, BlobId, BlobRef, Diagnostic};
use essaim_os::file::{AtOffset, Attributes, Form, open_without_links};
use essaim_os::native::{self as system, Obstacle, Presentation, Support};
use essaim_os::private::temporary_folder;
use essaim_view::places::is_plain;
use essaim_wasi::{Author, Input, ProgramSpec};
use serde::{Deserialize, Serialize};

use super::common::{Common, CommonCopy, has_common_data};
use super::gpus::{self, Gpu, Offer};
use super::lookup::{first_file, folder_to_allow, path_among, search_path};
use super::software::{self, with_interpreter};
use super::terms::{Allowance, Standing, Terms};
use super::{layers, scratch};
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

/// Environment variable by which tests get the first version of Landlock on a later kernel.
const FIRST_LANDLOCK: &str = "ESSAIM_FIRST_LANDLOCK";

/// Protection that a system can give, and the way in which it can show a view.
type Probed = (Support, Result<Presentation, Obstacle>);

/// Starts a sandbox process that tries this machine out, with its files in the folder `scratch`.
fn probe(launch: &Launch, scratch: &Path) -> Result<Probed, String> {
    let run = || {
        let folder = temporary_folder(scratch, scratch::PROCESS_FOLDER)?.keep();
        let mut command =
            launch.command(&[CHECK.to_owned(), folder.to_string_lossy().into_owned()]);
        let done = command.stderr(Stdio::piped()).output();
        // A later sweep tries again.
        let _ = system::remove_all(&folder);
        done
    };
    let done = run().map_err(|error| error.to_string())?;
    postcard::from_bytes(&done.stderr)
        .map_err(|_| format!("a check ended early ({})", done.status))?
}

/// True if the view of a job has the software of its author. Otherwise it has that of this machine.
#[must_use]
pub fn has_authors_software(job: &AsHere) -> bool {
    job.shows_software() && job.platform == platform()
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
    /// State of the machine. It has GPUs only if the job asks for some.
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
    /// Way in which the system can show a view.
    view: Result<Presentation, Obstacle>,
    /// Way in which the programs of one job get their view. They have none if they use the real files, or name theirs.
    pub(super) presentation: Option<Presentation>,
}

impl NativeMachine {
    /// Returns the same place with the rights that the programs of a job have.
    pub(super) fn for_job(&self, native: &Native, standing: Standing) -> NativeMachine {
        let mut place = self.clone();
        let allows_all = self.allowance.is_unconfined;
        let has_shell =
            standing == Standing::Login || standing == Standing::Owner && native.as_here.is_some();
        let can_confine = self.full_support.landlock > 0;
        // Outside a view, only the confinement keeps a program from writing results that would never come home.
        let is_confined = match &native.as_here {
            Some(_) => !has_shell && (can_confine || !allows_all),
            None => !allows_all && (can_confine || !has_shell),
        };
        place.allowance.is_unconfined = !is_confined;
        place.allowance.has_network |= allows_all || has_shell;
        place.allowance.read.extend(resolver().filter(|_| place.allowance.has_network));
        if let Some(job) = &native.as_here {
            place.kept = None;
            place.presentation = if standing.has_real_files(job) { None } else { self.view.ok() };
        }
        let has_namespaces = place.presentation == Some(Presentation::Mount);
        place.support = if is_confined {
            self.full_support
        } else {
            Support { has_namespaces, ..Support::NONE }
        };
        place
    }

    /// Returns the reason why the programs of one job cannot have their confinement.
    fn lack_of_confinement(&self) -> Option<Diagnostic> {
        let Support { has_namespaces, has_deputy, landlock } = self.support;
        // A program could then not change permissions, or move files, as it can on its author's machine.
        let needs_deputy = landlock < 2 || !has_namespaces && !essaim_os::confine::is_root();
        let reason = match self.presentation {
            _ if self.allowance.is_unconfined => return None,
            _ if landlock == 0 => system::why_no_landlock(),
            Some(Presentation::Tracer) if needs_deputy && !has_deputy => {
                "its kernel or container lets essaim answer no system calls"
            }
            _ => return None,
        };
        let hint = "name it with -S; or with --allow-all there, programs run all the same";
        Some(Diagnostic::new(format!("it cannot confine native programs: {reason}"), hint))
    }

    /// Returns the reason why this machine cannot run the software of a job that is from another kind of machine.
    fn lack_of_software(&self, job: &AsHere, variables: &[(String, String)]) -> Option<Diagnostic> {
        let foreign = format!("your software does not run on a {} machine", platform());
        if !job.shows_software() || job.platform == platform() {
            return None;
        } else if job.needs_view {
            return Some(Diagnostic::new(
                foreign,
                "name only hosts of this kind, or install the programs there and use -S",
            ));
        }
        let lacking = job.requires.iter().find(|command| self.find(command, variables).is_none());
        let lack = match &job.unsent {
            Some(prefix) => format!("it lacks your {prefix}"),
            None => format!("it has no command `{}`", lacking?),
        };
        Some(Diagnostic::new(
            format!("{lack}, and {foreign}"),
            "install the program there, and add --no-software",
        ))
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
            let cannot_confine = |reason: &str| {
                let hint = "docs/sandbox.md lists what native programs need";
                Diagnostic::new(format!("it cannot confine native programs: {reason}"), hint)
            };
            let scratch = system::scratch_path(terms.scratch.as_deref());
            let scratch = scratch.and_then(|folder| system::open_scratch(&folder).map(|()| folder));
            let scratch = scratch.map_err(|error| match error.kind() {
                io::ErrorKind::Unsupported => cannot_confine(&error.to_string()),
                _ => {
                    let message = format!("it has no folder for native programs: {error}");
                    Diagnostic::new(message, "name one there with --scratch DIR")
                }
            })?;
            let (protection, view) =
                probe(launch, &scratch).map_err(|reason| cannot_confine(&reason))?;
            // After a power cut, no program may follow that would do this.
            scratch::sweep(&scratch);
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
                view,
                presentation: None,
            })
        };
        Host { state: state(), terms, gpu_obstacles }
    }

    /// Returns the protection against the native programs of other users, or the reason why none run here.
    pub fn protection(&self) -> Result<Support, Diagnostic> {
        let place = self.state.as_ref().map_err(Clone::clone)?;
        place.lack_of_confinement().map_or(Ok(place.support), Err)
    }

    /// Returns the reason why this machine cannot show the files of another one, if it runs native programs at all.
    #[must_use]
    pub fn lack_of_view(&self) -> Option<Diagnostic> {
        let (reason, hint) = match self.state.as_ref().ok()?.view.err()? {
            Obstacle::Tracing => (
                "it allows neither to mount them nor to trace a program",
                "run `sudo sysctl kernel.yama.ptrace_scope=1` there; a container must allow `ptrace`",
            ),
            Obstacle::NoExec => (
                "its folder for native programs is on a disk with `noexec`",
                "name another one there with --scratch DIR",
            ),
            Obstacle::Processor => {
                ("with its processor, that needs user namespaces and FUSE", "allow both there")
            }
        };
        Some(Diagnostic::new(format!("it cannot give programs your files: {reason}"), hint))
    }

    pub(in crate::process) fn standing(&self, author: Author) -> Standing {
        match author {
            Author::Own => Standing::Owner,
            Author::Other(id) if self.terms.login == Some(id) => Standing::Login,
            Author::Other(_) => Standing::Guest,
        }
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

    /// Opens this machine's own file at a path, if the programs of an author could read it here. Blocks.
    #[must_use]
    pub fn installed(&self, path: &Path, author: AuthorId) -> Option<File> {
        let is_public = |found: Attributes| found.mode & 0o004 != 0 && path.starts_with("/usr");
        let found = Attributes::at(path).filter(|found| found.form == Form::File)?;
        let may_read = self.terms.login == Some(author) || is_plain(path) && is_public(found);
        may_read.then(|| open_without_links(path).ok())?
    }

    /// Keeps a file of software for later jobs of any node, if there is room. Blocks.
    pub fn keep_software(&self, name: BlobRef, content: &Input) {
        if let Ok(place) = &self.state {
            // Without the copy, a later job fetches the file again.
            let _ = layers::keep_file(&place.scratch, name, content, place.disk_bytes);
        }
    }

    /// Returns the reason why this machine, which offers `cores` cores, cannot run a program of an author that needs
    /// `gpus` hundredths of its GPUs.
    #[must_use]
    pub fn refusal(
        &self,
        native: &Native,
        author: Author,
        variables: &[(String, String)],
        gpus: u16,
        cores: u16,
    ) -> Option<Diagnostic> {
        let standing = self.standing(author);
        let place = match &self.state {
            Ok(place) => place.for_job(native, standing),
            Err(reason) => return Some(reason.clone()),
        };
        let in_view = native.as_here.as_ref().filter(|job| !standing.has_real_files(job));
        let of_view = |job| self.lack_of_view().or_else(|| place.lack_of_software(job, variables));
        if let Some(lack) = place.lack_of_confinement().or_else(|| in_view.and_then(of_view)) {
            return Some(lack);
        }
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
            let shows_all = job.program.as_here().is_some_and(has_authors_software);
            let executable =
                if native.origin == Origin::Job { program.bytes()? } else { Bytes::new() };
            // A cleaner of temporary files may have removed the folder.
            system::open_scratch(&host.scratch)?;
            scratch::sweep(&host.scratch);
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
            let order =
                postcard::to_vec(&Order { native, executable, layers, software, common, host });
            file.write_all(&order.map_err(io::Error::other)?)
                .map(|()| (file, Held { _data: copy, _software: lock }))
        };
        prepare().map_err(|error| ProgramError::Host {
            message: bounded(format!("cannot prepare the native program: {error}")),
        })
    }
}

/// Returns the change by which a machine would allow namespaces.
#[must_use]
pub fn remedy_for_namespaces() -> &'static str {
    let is = |file: &str, value: &[u8]| std::fs::read(file).is_ok_and(|text| text == value);
    if is("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", b"1\n") {
        "run `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`"
    } else if is("/proc/sys/user/max_user_namespaces", b"0\n") {
        "run `sudo sysctl user.max_user_namespaces=10000`"
    } else {
        "a container needs `--security-opt seccomp=unconfined --security-opt systempaths=unconfined`"
    }
}

/// Returns the place to which the list of name servers links. It is a folder if there is one for this
/// purpose, because programs such as NetworkManager replace the file.
fn resolver() -> Option<PathBuf> {
    let file = Path::new("/etc/resolv.conf").canonicalize().ok()?;
    let folder = file.parent().filter(|folder| folder.parent() == Some(Path::new("/run")));
    Some(folder.unwrap_or(&file).to_owned())
}
