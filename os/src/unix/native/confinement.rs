//! Confinement of native programs: another user instead of root, Landlock for files and signals,
//! and a list of refused system calls (seccomp).

use std::collections::BTreeMap;
use std::error::Error;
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
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, sock_filter,
};

use super::super::confine::{NEWEST_LANDLOCK, give_up_root, limit, unprivileged};
use super::{Running, keeper, namespaces};
use crate::confine::is_root;
use crate::native::{Rules, Support};

/// Devices that every program may use.
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
/// Calls that seem to be missing. They reach other processes, the user's secrets or rare parts of
/// the kernel, would evade this filter, or make objects that outlive the program or do not count as
/// its memory.
const MISSING: &[i64] = &[
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_getfd,
    libc::SYS_keyctl,
    libc::SYS_add_key,
    libc::SYS_request_key,
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_io_uring_setup,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_clone3,
    libc::SYS_memfd_create,
    libc::SYS_shmget,
    libc::SYS_shmat,
    libc::SYS_shmctl,
    libc::SYS_semget,
    libc::SYS_semop,
    libc::SYS_semtimedop,
    libc::SYS_semctl,
    libc::SYS_msgget,
    libc::SYS_msgsnd,
    libc::SYS_msgrcv,
    libc::SYS_msgctl,
    libc::SYS_mq_open,
    libc::SYS_mq_unlink,
];
/// Calls that change a file by its path, and that Landlock does not check in all its versions. The
/// last three are `fchmodat2`, `setxattrat` and `removexattrat`.
const BY_PATH: &[i64] = &[
    #[cfg(target_arch = "x86_64")]
    libc::SYS_chmod,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_chown,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_lchown,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_utime,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_utimes,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_futimesat,
    libc::SYS_truncate,
    libc::SYS_fchmodat,
    libc::SYS_fchownat,
    libc::SYS_setxattr,
    libc::SYS_lsetxattr,
    libc::SYS_removexattr,
    libc::SYS_lremovexattr,
    452,
    463,
    466,
];
/// Lowest number of the calls of x32, which x86-64 has as a second set.
const X32: u32 = 0x4000_0000;

/// Proof that this process is confined.
#[derive(Debug)]
pub struct Confined {
    landlock: OwnedFd,
}

impl Confined {
    /// Confines this process, which [`keep`](super::keep) has started, and all that it starts.
    ///
    /// # Errors
    /// Returns a description of what the system refused.
    pub fn new(rules: &Rules, support: Support) -> Result<Confined, String> {
        confine(rules, support).map_err(|error| format!("cannot confine it: {error}"))
    }

    /// Starts a program, with pipes as its standard streams. Nothing else may start processes.
    #[allow(unsafe_code, reason = "the child has to confine itself")]
    pub fn start(&self, mut command: Command, name: &str) -> io::Result<Running> {
        let rules = self.landlock.as_raw_fd();
        // With the same rules once more, the program is in a domain of its own. It can then neither
        // signal nor inspect this process.
        // SAFETY: between fork and exec, the closure only makes system calls.
        unsafe {
            command.arg0(name).process_group(0).pre_exec(move || {
                libc::signal(libc::SIGTERM, libc::SIG_DFL);
                keeper::mask_termination(libc::SIG_UNBLOCK);
                system::set_parent_process_death_signal(Some(Signal::KILL))?;
                restrict(rules)
            });
        }
        Running::start(command)
    }
}

/// Returns the kernel's version of Landlock. It is negative if there is none.
#[allow(unsafe_code, reason = "the crate tells the version only after it has confined a process")]
pub(super) fn landlock_version() -> i64 {
    // SAFETY: with the flag 1 (`LANDLOCK_CREATE_RULESET_VERSION`), the call touches no memory.
    unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, 0_usize, 0_usize, 1_usize) }
}

/// Adds a set of Landlock's rules to those of this thread.
#[allow(unsafe_code, reason = "the crate can apply a set of rules only once")]
fn restrict(rules: i32) -> io::Result<()> {
    // SAFETY: the call touches no memory.
    let result = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, rules, 0) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[allow(unsafe_code, reason = "there is no safe form of close_range(2)")]
fn confine(rules: &Rules, support: Support) -> Result<Confined, Box<dyn Error>> {
    // Files that the node has inherited from its own parent must not reach a program.
    // SAFETY: the flag 4 (`CLOSE_RANGE_CLOEXEC`) closes nothing in this process.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, 4) };
    // If the machine runs out of memory, these processes go first.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    limit(Resource::Core, 0)?;
    limit(Resource::Fsize, rules.file_bytes)?;
    // The limit counts all threads of the user. Those of the machine are the fifth number here.
    let load = fs::read_to_string("/proc/loadavg")?;
    let existing: u64 = load.split([' ', '/']).nth(4).unwrap_or_default().parse()?;
    limit(Resource::Nproc, existing + rules.threads)?;
    let other = unprivileged().filter(|_| is_root());
    if let Some((user, group)) = other {
        let owned = [&rules.folder, &rules.work, &rules.temporary];
        owned
            .into_iter()
            .try_for_each(|it| chown(it, Some(user.as_raw()), Some(group.as_raw())))?;
    }
    if support.has_namespaces {
        namespaces::isolate(rules)?;
    }
    let landlock = landlock(rules)?;
    give_up_root();
    if is_root() {
        return Err("it stays root".into());
    }
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    // A change of the user cancels the signal at the parent's death.
    system::set_parent_process_death_signal(Some(Signal::KILL))?;
    system::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    rustix::thread::set_no_new_privs(true)?;
    restrict(landlock.as_raw_fd())?;
    seccomp(rules.has_network, !support.has_namespaces && other.is_none())?;
    Ok(Confined { landlock })
}

/// Returns Landlock's form of the rules.
fn landlock(rules: &Rules) -> Result<OwnedFd, Box<dyn Error>> {
    const NEWEST: ABI = NEWEST_LANDLOCK;
    let mut listed = Vec::new();
    let mut visible = |paths: &[PathBuf]| {
        let mut whole = Vec::new();
        paths.iter().for_each(|path| without(path, &rules.hidden, &mut whole, &mut listed));
        whole
    };
    let (mut read, mut write) = (visible(&rules.read), visible(&rules.write));
    read.push(rules.folder.clone());
    write.extend([&rules.work, &rules.temporary].map(PathBuf::clone));
    write.extend(DEVICES.map(PathBuf::from));
    let all = Ruleset::default()
        .handle_access(AccessFs::from_all(NEWEST))?
        .scope(Scope::from_all(NEWEST))?
        .create()?
        .add_rules(path_beneath_rules(read, AccessFs::from_read(NEWEST)))?
        .add_rules(path_beneath_rules(write, AccessFs::from_all(NEWEST)))?
        .add_rules(path_beneath_rules(listed, AccessFs::ReadDir))?;
    Option::from(all).ok_or_else(|| "Landlock is missing".into())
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
    for entry in entries.filter(|it| it.file_type().is_ok_and(|kind| !kind.is_symlink())) {
        without(&entry.path(), hidden, whole, divided);
    }
}

/// Refuses system calls. `owns_files` is true if nothing else keeps a program from changing the
/// permissions of its user's files.
fn seccomp(has_network: bool, owns_files: bool) -> Result<(), seccompiler::Error> {
    use SeccompCmpOp::{Eq, MaskedEq, Ne};
    let is = |argument, operator, value: i32| {
        SeccompCondition::new(argument, SeccompCmpArgLen::Dword, operator, value as u64)
    };
    let when = |argument, operator, value| SeccompRule::new(vec![is(argument, operator, value)?]);
    let always = |calls: &[i64]| -> BTreeMap<_, _> {
        calls.iter().map(|call| (*call, Vec::new())).collect()
    };
    let families = [libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
    let others = families.iter().map(|family| is(0, Ne, *family)).collect::<Result<_, _>>()?;
    let new_user = MaskedEq(libc::CLONE_NEWUSER as u64);
    // A datagram socket of a pair can send to any other one. SOCK_RAW makes one, too.
    let kind = |kind| when(1, MaskedEq(0xf), kind);
    let mut refused = BTreeMap::from([
        // Local sockets lead to the node, to ssh's agent and to the desktop.
        (libc::SYS_socket, vec![SeccompRule::new(others)?]),
        (libc::SYS_socketpair, vec![kind(libc::SOCK_DGRAM)?, kind(libc::SOCK_RAW)?]),
        (libc::SYS_clone, vec![when(0, new_user, libc::CLONE_NEWUSER)?]),
    ]);
    if owns_files {
        let has_path = SeccompCondition::new(1, SeccompCmpArgLen::Qword, Ne, 0)?;
        refused.extend(always(BY_PATH));
        refused.insert(libc::SYS_utimensat, vec![SeccompRule::new(vec![has_path])?]);
        refused.insert(libc::SYS_prlimit64, vec![when(0, Ne, 0)?]);
    }
    let mut filters = vec![(always(MISSING), libc::ENOSYS)];
    filters.push((refused, libc::EPERM));
    if !has_network {
        let rules = families.iter().map(|it| when(0, Eq, *it)).collect::<Result<_, _>>()?;
        filters.push((BTreeMap::from([(libc::SYS_socket, rules)]), libc::ENETDOWN));
    }
    for (rules, error) in filters {
        let (action, arch) =
            (SeccompAction::Errno(error as u32), TargetArch::try_from(std::env::consts::ARCH)?);
        let filter: BpfProgram =
            SeccompFilter::new(rules, SeccompAction::Allow, action, arch)?.try_into()?;
        let step = |code: u32, jf, k| sock_filter { code: code as u16, jt: 0, jf, k };
        let without_x32 = [
            step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
            step(libc::BPF_JMP | libc::BPF_JGE, 1, X32),
            step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        ];
        seccompiler::apply_filter(&[&without_x32[..], &filter].concat())?;
    }
    Ok(())
}
