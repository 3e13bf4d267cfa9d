//! This machine as a place for native programs: which jobs it can run, and with which rights.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use bytes::Bytes;
use essaim_jobs::native::{Native, Software, WHOLE_GPU, platform};
use essaim_jobs::{AuthorId, BlobRef, Diagnostic};
use essaim_os::file::{AtOffset, Attributes, Form, open_without_links};
use essaim_os::native::{self as system, Obstacle, Presentation, Support};
use essaim_os::private::temporary_folder;
use essaim_view::places::is_plain;
use essaim_wasi::{Author, Input, ProgramSpec};
use serde::{Deserialize, Serialize};

use super::gpus::{self, Gpu, Offer};
use super::lookup::{first_file, folder_to_allow, in_path_of, path_among, search_path};

use super::terms::{Allowance, Standing, Terms};
use super::{pieces, scratch};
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

/// Everything that a sandbox process needs to run one native program.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) native: Native,
    /// Executable or script, if it has come with the job.
    pub(super) executable: Bytes,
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

/// Folders and rights of native programs on this machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NativeMachine {
    pub(super) scratch: PathBuf,
    /// Rights of the programs, including those to the system's folders.
    pub(super) allowance: Allowance,
    pub(super) secrets: Vec<PathBuf>,
    /// Folders in which commands are looked up.
    pub(super) commands: Vec<PathBuf>,
    pub(super) disk_bytes: u64,
    pub(super) gpus: Vec<Gpu>,
    /// Part of the system's protection that programs get.
    pub(super) support: Support,
    /// Protection that the system has.
    full_support: Support,
    /// Way in which the system can show a view.
    view: Result<Presentation, Obstacle>,
    /// Way in which the programs of one job get their view. They have none if they use the real files.
    pub(super) presentation: Option<Presentation>,
}

impl NativeMachine {
    /// Returns the same place with the rights that the programs of a job have.
    pub(super) fn for_job(&self, native: &Native, standing: Standing) -> NativeMachine {
        let mut place = self.clone();
        let allows_all = self.allowance.is_unconfined;
        let is_real = standing.has_real_files(native);
        let has_shell = standing == Standing::Login || is_real;
        let can_confine = self.full_support.landlock > 0;
        let is_confined = !has_shell && (can_confine || !allows_all);
        place.allowance.is_unconfined = !is_confined;
        place.allowance.has_network |= allows_all || has_shell;
        place.allowance.read.extend(resolver().filter(|_| place.allowance.has_network));
        place.presentation = if is_real { None } else { self.view.ok() };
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

    /// Returns the reason why this machine has not the software for a job with some variables.
    fn lack_of_software(&self, job: &Native, variables: &[(String, String)]) -> Option<Diagnostic> {
        if job.has_authors_software() {
            return None;
        }
        let foreign = format!("your software does not run on a {} machine", platform());
        let remedy = "install the programs there, and add --no-software";
        if job.software == Software::Authors {
            return Some(Diagnostic::new(
                foreign,
                format!("use only machines of your kind; or {remedy}"),
            ));
        }
        // With the real files, a program has all rights.
        let is_real = self.presentation.is_none();
        let find = |command| {
            if is_real { in_path_of(variables, command) } else { self.find(command, variables) }
        };
        let command = job.requires.iter().find(|command| find(command).is_none())?;
        let forbidden = in_path_of(variables, command).and_then(|file| file.canonicalize().ok());
        let (mut message, hint) = match forbidden {
            Some(file) => (
                format!("chunks may not read its command `{command}`, {}", file.display()),
                format!("allow it there with --allow-read {}", folder_to_allow(&file).display()),
            ),
            None if path_among(variables).is_some() => (
                format!("it has no command `{command}` in the PATH of --env"),
                "add its folder to that PATH".to_owned(),
            ),
            None => (format!("it has no command `{command}`"), "install it there".to_owned()),
        };
        if job.software == Software::Preferred {
            message += &format!(", and {foreign}");
        }
        Some(Diagnostic::new(message, hint))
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
            pieces::remove_leftovers(&scratch);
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
            let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
            let secrets = terms.secrets.iter().chain([&scratch]).map(real).collect();
            let landlock = if std::env::var_os(FIRST_LANDLOCK).is_some() { 1 } else { u8::MAX };
            let full_support =
                Support { landlock: protection.landlock.min(landlock), ..protection };
            let support = if allowance.is_unconfined { Support::NONE } else { full_support };
            let disk_bytes = terms.disk_bytes;

            let offer = allowance.gpus.as_deref().map(|chosen| gpus::find(chosen, support));
            let Offer { gpus, obstacles } = offer.unwrap_or_default();
            gpu_obstacles = obstacles;
            Ok(NativeMachine {
                scratch,
                allowance,
                secrets,
                commands,

                disk_bytes,
                gpus,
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

    /// Opens a piece of software that this machine has kept. Blocks.
    #[must_use]
    pub fn software(&self, name: BlobRef) -> Option<File> {
        pieces::open(&self.state.as_ref().ok()?.scratch, name)
    }

    /// Opens this machine's own file at a path, if the programs of an author could read it here. Blocks.
    #[must_use]
    pub fn installed(&self, path: &Path, author: AuthorId) -> Option<File> {
        let is_public = |found: Attributes| found.mode & 0o004 != 0 && path.starts_with("/usr");
        let found = Attributes::at(path).filter(|found| found.form == Form::File)?;
        let may_read = self.terms.login == Some(author) || is_plain(path) && is_public(found);
        may_read.then(|| open_without_links(path).ok())?
    }

    /// Keeps a piece of software for later jobs of any node, if there is room. Blocks.
    pub fn keep_software(&self, name: BlobRef, content: &Input) {
        if let Ok(place) = &self.state {
            // Without the copy, a later job fetches the file again.
            let _ = pieces::keep(&place.scratch, name, content, place.disk_bytes);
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
        let of_view = || if standing.has_real_files(native) { None } else { self.lack_of_view() };
        if let Some(lack) = place.lack_of_confinement().or_else(of_view) {
            return Some(lack);
        }
        let (message, hint);
        if let Some(tag) = native.tags.iter().find(|tag| !self.terms.tags.contains(tag)) {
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
            return place.lack_of_software(native, variables);
        }
        Some(Diagnostic::new(message, hint))
    }

    /// Returns a file with the [`Order`] for the sandbox processes of a job. `code` is the job's code.
    pub(crate) fn prepare(&self, job: &ProgramSpec, code: &Input) -> Result<File, ProgramError> {
        let prepare = || -> io::Result<File> {
            let mut host = self.state.clone().map_err(|error| io::Error::other(error.message))?;
            let native = job.program.native().cloned().ok_or(io::ErrorKind::InvalidInput)?;
            let executable = if native.is_sent { code.bytes()? } else { Bytes::new() };
            // A cleaner of temporary files may have removed the folder.
            system::open_scratch(&host.scratch)?;
            scratch::sweep(&host.scratch);
            host.gpus.retain(|_| job.program.gpus() > 0);
            let mut file = tempfile::tempfile_in(&host.scratch)?;
            let order = postcard::to_vec(&Order { native, executable, host });
            file.write_all(&order.map_err(io::Error::other)?)?;
            Ok(file)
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
