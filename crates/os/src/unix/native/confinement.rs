//! Confinement of native programs: another user instead of root, Landlock for files and signals,
//! and [filters](super::filter) of system calls.

use std::error::Error;
use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, Scope, path_beneath_rules,
};
use rustix::process::{self as system, DumpableBehavior, Resource, Signal};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};

use super::super::confine::{limit, newest_landlock, replacement_of_root};
use super::deputy::Deputy;
use super::deputy::cards::Granted;
use super::deputy::witness::Listener;
use super::devices::give_up_root_with;
use super::landlock_calls::restrict;
use super::tracer::{Tracer, observer};
use super::view::{self, DEVICES};
use super::{Running, deeds, filter, keeper, namespaces, path_of, refusals, tree};
use crate::common::{Rules, Support};
use crate::confine::is_root;
use crate::viewing::{MountedRoot, Observer, TracedRoot, Witness};

/// Devices of terminals.
const TERMINALS: [&str; 3] = ["/dev/ptmx", "/dev/pts", "/dev/tty"];

/// Proof that this process is confined as far as its rules demand.
#[derive(Debug, Default)]
pub struct Confined {
    /// Rights of programs, and Landlock's rules for them and for all devices.
    landlock: Option<(Rights, OwnedFd)>,
    granted: Granted,
    tracer: Option<Tracer>,
}

/// Part that a confined process has in a view.
enum Part {
    /// The process traces its programs.
    Tracer,
    /// The process answers for a mount, and starts no programs.
    Server,
    /// The root folder of the process is a mount. The file is its folder in a `/proc` that can be written.
    Viewer { witness: Witness, account: Option<(u32, u32)>, own: File },
}

impl Confined {
    /// Leaves this process as it is, so that its programs can do all that they could in a shell.
    ///
    /// # Errors
    /// Never fails on this system.
    pub fn not_at_all() -> Result<Confined, String> {
        keep_files_from_programs();
        Ok(Confined::default())
    }

    /// Confines this process, which [`keep`](super::keep) has started, and all that it starts. Starts a tracer
    /// with the same rights. It gives programs a `/dev/shm`.
    ///
    /// # Errors
    /// Returns a description of what the system refused.
    pub fn with_tracer(rules: &Rules, support: Support) -> Result<Confined, String> {
        Confined::beside_mirror(rules, support, Part::Tracer)
    }

    /// Confines a process that answers for a mount to the folders of its chunks.
    ///
    /// # Errors
    /// Returns a description of what the system refused.
    pub fn as_server(rules: &Rules, support: Support) -> Result<Confined, String> {
        Confined::beside_mirror(rules, Support { has_deputy: false, ..support }, Part::Server)
    }

    fn beside_mirror(rules: &Rules, support: Support, part: Part) -> Result<Confined, String> {
        let makes_sockets = matches!(part, Part::Server);
        let isolate = || {
            if support.has_namespaces && rules.is_confined {
                namespaces::seal_others(rules)?;
            }
            Ok((Rights { makes_sockets, ..Rights::of(rules, support) }, Vec::new()))
        };
        confine(rules, support, part, isolate)
            .map_err(|error| format!("cannot make its view: {error}"))
    }

    /// Confines this process and all that it starts to a root folder that shows a view. Beside that, this process can read only
    /// the open `folder`. The `witness` gets the deeds of its programs.
    ///
    /// # Errors
    /// Returns a description of what the system refused.
    pub fn in_view(
        rules: &Rules,
        support: Support,
        root: &MountedRoot,
        folder: &File,
        witness: Witness,
    ) -> Result<Confined, String> {
        let own = File::open("/proc/self").map_err(|error| error.to_string())?;
        let isolate = || {
            view::enter(root, rules)?;
            let rights = Rights {
                version: version_of(support),
                read: vec![path_of(folder).into()],
                listed: Vec::new(),
                own: ["/", "/dev/shm"].map(PathBuf::from),
                // Other programs have their sockets there. The mounts decide what can be changed.
                allowed: root.shown.iter().map(|(_, path)| path.clone()).collect(),
                makes_sockets: false,
            };
            Ok((rights, vec!["/dev/shm".into()]))
        };
        confine(rules, support, Part::Viewer { witness, account: root.account, own }, isolate)
            .map_err(|error| format!("cannot make its view: {error}"))
    }

    /// Starts a program, with pipes as its standard streams. Nothing else may start processes. Of the
    /// devices in the rules, the program gets only `devices`, if that names any.
    pub fn start(&self, command: Command, name: &str, devices: &[PathBuf]) -> io::Result<Running> {
        self.start_by(Running::start, command, name, devices)
    }

    /// Works as [`Confined::start`] does, in a process [with a tracer](Confined::with_tracer). The working folder of the command
    /// is a path in `root`.
    pub fn start_traced(
        &self,
        command: Command,
        name: &str,
        devices: &[PathBuf],
        root: TracedRoot,
    ) -> io::Result<Running> {
        let tracer = self.tracer.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        self.start_by(|command| tracer.run(command, root), command, name, devices)
    }

    /// Works as [`Confined::start`] does, in a process that is [not confined](Confined::not_at_all). The `observer` gets the
    /// paths that the program uses, as far as the system lets this process see them.
    pub fn start_observed(
        &self,
        command: Command,
        name: &str,
        observer: Observer,
    ) -> io::Result<Running> {
        self.start_by(|command| observer::run(command, observer), command, name, &[])
    }

    /// Kills all processes of the latest program. Afterwards, nothing uses its files.
    pub fn end_program(&self) {
        tree::end_descendants();
        self.tracer.iter().for_each(Tracer::wait);
    }

    #[allow(unsafe_code, reason = "the child has to confine itself")]
    fn start_by(
        &self,
        start: impl FnOnce(Command) -> io::Result<Running>,
        mut command: Command,
        name: &str,
        devices: &[PathBuf],
    ) -> io::Result<Running> {
        self.granted.set(devices);
        let narrower = match &self.landlock {
            Some((rights, _)) if !devices.is_empty() => Some(rights.with(devices)),
            _ => None,
        };
        let narrower = narrower.transpose().map_err(|error| io::Error::other(error.to_string()))?;
        let rules = narrower
            .as_ref()
            .or(self.landlock.as_ref().map(|(_, all)| all))
            .map(AsRawFd::as_raw_fd);
        // With the same rules once more, the program is in a domain of its own. It can then neither
        // signal nor inspect this process.
        // SAFETY: between fork and exec, the closure only makes system calls.
        unsafe {
            command.arg0(name).process_group(0).pre_exec(move || {
                libc::signal(libc::SIGTERM, libc::SIG_DFL);
                keeper::mask_termination(libc::SIG_UNBLOCK);
                system::set_parent_process_death_signal(Some(Signal::KILL))?;
                rules.map_or(Ok(()), restrict)
            });
        }
        start(command)
    }
}

fn version_of(support: Support) -> ABI {
    if support.landlock < 2 { ABI::V1 } else { newest_landlock() }
}

/// Keeps the files that the node has inherited from its own parent from programs.
#[allow(unsafe_code, reason = "there is no safe form of close_range(2)")]
fn keep_files_from_programs() {
    // SAFETY: the flag 4 (`CLOSE_RANGE_CLOEXEC`) closes nothing in this process.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, 4) };
}

/// Confines this process. `isolate` makes its mounts, and returns its rights, with the further paths of the folder for
/// temporary files.
fn confine(
    rules: &Rules,
    support: Support,
    part: Part,
    isolate: impl FnOnce() -> io::Result<(Rights, Vec<PathBuf>)>,
) -> Result<Confined, Box<dyn Error>> {
    keep_files_from_programs();
    // Before Linux 6.4, the first such call reads a file that this process is about to lose.
    std::hint::black_box(rustix::param::page_size());
    // If the machine runs out of memory, these processes go first.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    limit(Resource::Core, 0)?;
    limit(Resource::Fsize, rules.file_bytes)?;
    // The limit counts all threads of the user. Those of the machine are the fifth number here.
    let load = fs::read_to_string("/proc/loadavg")?;
    let existing: u64 = load.split([' ', '/']).nth(4).unwrap_or_default().parse()?;
    limit(Resource::Nproc, existing + rules.threads)?;
    let other = replacement_of_root();
    if let Some((user, group)) = other {
        let owned = [&rules.folder, &rules.work, &rules.temporary];
        owned
            .into_iter()
            .try_for_each(|path| chown(path, Some(user.as_raw()), Some(group.as_raw())))?;
    }
    let (rights, mounted) = isolate()?;
    let granted = Granted::default();
    let has_tracer = matches!(part, Part::Tracer);

    // The first Landlock lets nothing move to another folder. Around a mount, the mounts confine as much.
    let has_landlock = has_tracer || support.landlock >= 2;
    let refused =
        if support.has_deputy { deeds::refused_calls(rules)? } else { filter::Calls::new() };
    let guards = |rights: Rights| {
        let deputy = support.has_deputy.then(|| rights.deputy(rules, mounted, granted.clone()));
        let deputy = deputy.transpose()?.map(|mut deputy| {
            deputy.memory.take_if(|_| has_tracer);
            Deputy { refused: refused.clone(), moves: deputy.moves && has_landlock, ..deputy }
        });
        Ok::<_, Box<dyn Error>>((rights.with(&rules.devices)?, deputy, rights))
    };
    let guards = rules.is_confined.then(|| guards(rights)).transpose()?;
    give_up_root_with(if rules.has_gpu { &rules.devices } else { &[] });
    if is_root() {
        return Err("it stays root".into());
    }
    let mut listener = None;
    if let Part::Viewer { witness, account, own } = part {
        account.map_or(Ok(()), |account| view::impersonate(&own, account))?;
        listener = Some(Listener::new(witness));
    }
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    // A change of the user cancels the signal at the parent's death.
    system::set_parent_process_death_signal(Some(Signal::KILL))?;
    system::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    let start_tracer = |of_deputy| has_tracer.then(|| Tracer::start(of_deputy)).transpose();
    let Some((landlock, deputy, rights)) = guards else {
        listener.map_or(Ok(()), Listener::start)?;
        return Ok(Confined { landlock: None, granted, tracer: start_tracer(Default::default())? });
    };
    rustix::thread::set_no_new_privs(true)?;
    let owns_files = !support.has_namespaces && other.is_none();
    let started =
        |deputy: Deputy| Ok::<_, Box<dyn Error>>((deputy.calls(owns_files)?, deputy.start()?));
    let deputy =
        deputy.map(|deputy| started(Deputy { witness: listener.take(), ..deputy })).transpose()?;
    if has_landlock {
        restrict(landlock.as_raw_fd())?;
    }
    // The tracer is within Landlock, and needs some of the calls that are refused next.
    let tracer = start_tracer(deputy.as_ref().map(|(calls, _)| calls.clone()).unwrap_or_default())?;
    refusals::refuse(rules, owns_files, deputy.is_some(), &refused)?;
    listener.map_or(Ok(()), Listener::start)?;
    if let Some((calls, deputy)) = deputy {
        deputy.send(filter::listen(calls, has_tracer)?)?;
    }
    Ok(Confined { landlock: has_landlock.then_some((rights, landlock)), granted, tracer })
}

/// Rights to files in the form that Landlock needs.
#[derive(Debug)]
struct Rights {
    version: ABI,
    read: Vec<PathBuf>,
    /// Folders that may only be listed.
    listed: Vec<PathBuf>,
    /// Folders of the chunk.
    own: [PathBuf; 2],
    /// Files and folders that the machine's owner lets programs change.
    allowed: Vec<PathBuf>,

    /// True if the process may make sockets in its own folders.
    makes_sockets: bool,
}

impl Rights {
    fn of(rules: &Rules, support: Support) -> Rights {
        let mut listed = Vec::new();
        let mut visible = |paths: &[PathBuf]| {
            let mut whole = Vec::new();
            paths.iter().for_each(|path| without(path, &rules.hidden, &mut whole, &mut listed));
            whole
        };
        let mut read = visible(&rules.read);
        let mut allowed = visible(&rules.write);
        if rules.is_login {
            allowed.extend(TERMINALS.map(PathBuf::from));
        }
        read.push(rules.folder.clone());
        Rights {
            version: version_of(support),
            read,
            listed,
            own: [rules.work.clone(), rules.temporary.clone()],
            allowed,
            makes_sockets: false,
        }
    }

    /// Returns Landlock's rules for these rights, and for some devices.
    fn with(&self, devices: &[PathBuf]) -> Result<OwnedFd, Box<dyn Error>> {
        let Rights { version, ref read, ref listed, ref own, ref allowed, .. } = *self;
        // Only the deputy makes sockets. Nor can a folder with one move in, since it would gain a right.
        let mut own_rights = AccessFs::from_all(version);
        own_rights.set(AccessFs::MakeSock, self.makes_sockets);
        let others =
            allowed.iter().chain(devices).map(PathBuf::as_path).chain(DEVICES.map(Path::new));
        let mut all = Ruleset::default().handle_access(AccessFs::from_all(version))?;
        if version >= ABI::V6 {
            all = all.scope(Scope::from_all(version))?;
        }
        let all = all
            .create()?
            .add_rules(path_beneath_rules(read, AccessFs::from_read(version)))?
            .add_rules(path_beneath_rules(own, own_rights))?
            .add_rules(path_beneath_rules(others, own_rights & !AccessFs::MakeBlock))?
            .add_rules(path_beneath_rules(listed, AccessFs::ReadDir))?;
        Ok(Option::from(all).ok_or("Landlock is missing")?)
    }

    /// Returns the facts for a deputy. `mounted` are the further paths of the folder for temporary files.
    fn deputy(
        &self,
        rules: &Rules,
        mounted: Vec<PathBuf>,
        granted: Granted,
    ) -> Result<Deputy, Box<dyn Error>> {
        let sockets = Ruleset::default().handle_access(AccessFs::MakeSock)?.create()?;
        let folders = self.own.iter().chain(&self.allowed).filter(|path| path.is_dir());
        let sockets = sockets.add_rules(path_beneath_rules(folders, AccessFs::MakeSock))?;
        let sockets = Option::from(sockets).ok_or("Landlock is missing")?;
        let memory = fs::canonicalize("/dev/shm").unwrap_or_default();
        let has_memory = mounted.iter().chain(&self.allowed).any(|path| memory.starts_with(path));
        let memory =
            (!has_memory).then(|| fs::File::open(&rules.temporary)).transpose()?.map(Into::into);
        let own = self.own.iter().cloned().chain(mounted).collect();
        let allowed = self.allowed.clone();
        let moves = self.version == ABI::V1;
        Ok(Deputy {
            own,
            allowed,
            memory,
            moves,
            has_gpu: rules.has_gpu,
            granted,
            refused: filter::Calls::new(),
            witness: None,
            sockets,
            made_sockets: Default::default(),
            secret: Default::default(),
            unanswered: Default::default(),
        })
    }
}

/// Divides a folder into the largest parts that contain nothing `hidden`, because Landlock can only
/// allow. Adds them to `whole`, and the divided folders to `divided`.
fn without(path: &Path, hidden: &[PathBuf], whole: &mut Vec<PathBuf>, divided: &mut Vec<PathBuf>) {
    if hidden.iter().any(|secret| path.starts_with(secret)) {
        return;
    } else if !hidden.iter().any(|secret| secret.starts_with(path)) {
        return whole.push(path.to_owned());
    }
    divided.push(path.to_owned());
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    // A rule for a link would apply to its target.
    for entry in entries.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink())) {
        without(&entry.path(), hidden, whole, divided);
    }
}
