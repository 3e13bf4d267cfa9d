//! Confinement by resource limits, and on Linux by Landlock and seccomp.

use std::io;
use std::process::{Child, Command};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::common::Purpose;

#[cfg(linux)]
pub(super) use linux::{give_up_root, newest_landlock, replacement_of_root, unprivileged};

/// Maximum length of a compiled program, in bytes.
const COMPILED_BYTES: u64 = 1 << 30;

/// True if this system can take files, sockets and system calls from a process. Otherwise, a sandbox
/// process has only limits on its resources.
pub const IS_CONFINED: bool = cfg!(linux);
/// Limits that a sandbox process has even without confinement, as words for a person.
pub const LIMITS: &str = "its priority is limited";

/// Hold of a parent on a sandbox process. On Unix, the process sets all limits itself.
#[derive(Debug)]
pub struct Leash(());

impl Leash {
    /// Starts a sandbox process.
    pub fn start(command: &mut Command, _: Purpose, _nice: u8) -> io::Result<(Child, Leash)> {
        Ok((command.spawn()?, Leash(())))
    }
}

/// True if this process has the rights of the machine's administrator.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Lowers the priority of the calling sandbox process to the nice value `nice`. With 0, or if the
/// priority is already lower, nothing changes. Must be called before [`give_up_rights`], and binds
/// only threads that are started later.
///
/// # Errors
/// Returns a description of what the system refused.
pub fn lower_priority(nice: u8) -> Result<(), String> {
    let inherited = rustix::process::getpriority_process(None).unwrap_or_default();
    if i32::from(nice) <= inherited.max(0) {
        return Ok(());
    }
    // Linux may divide CPU time by session before it considers priorities, so the process gets a
    // session of its own, and the session gets the same priority.
    if cfg!(linux) {
        let _ = rustix::process::setsid();
        let _ = std::fs::write("/proc/self/autogroup", nice.to_string());
    }
    rustix::process::setpriority_process(None, nice.into())
        .map_err(|error| format!("cannot lower its priority: {error}"))
}

/// Limits this process's use of a resource for good.
pub(super) fn limit(resource: Resource, most: u64) -> Result<(), String> {
    // The process may have inherited a lower limit (`ulimit`), which only root can raise.
    let most = getrlimit(resource).current.map_or(most, |inherited| inherited.min(most));
    setrlimit(resource, Rlimit { current: Some(most), maximum: Some(most) })
        .map_err(|error| format!("cannot limit {resource:?}: {error}"))
}

/// Drops most privileges of the calling sandbox process. This is the first of two steps. Sets
/// resource limits, and on Linux removes access to files, sockets and signals beyond this process.
/// On Linux, a process of root becomes one of an unprivileged user, if the container allows it.
/// Binds the calling thread and the threads that it starts later.
///
/// Returns the Landlock (Linux sandboxing) version enforced by the kernel. `None` if the kernel has
/// no Landlock, or if it is disabled.
///
/// # Errors
/// Returns a description of what the system refused.
pub fn give_up_rights(purpose: Purpose) -> Result<Option<i32>, String> {
    limit(Resource::Core, 0)?;
    limit(Resource::Memlock, 0)?;
    // macOS refuses most limits on memory. The engine still limits that of each chunk.
    limit(Resource::Data, purpose.most_bytes())
        .or_else(|why| if cfg!(linux) { Err(why) } else { Ok(()) })?;
    match purpose {
        Purpose::Run { file_bytes, .. } => limit(Resource::Fsize, file_bytes)?,
        Purpose::Compile { seconds, .. } => {
            limit(Resource::Fsize, COMPILED_BYTES)?;
            limit(Resource::Cpu, seconds)?;
        }
    }
    // Slurm and a shutdown send SIGTERM to all processes at once. A chunk must not fail by that
    // while its node hands the work back.
    #[allow(unsafe_code, reason = "there is no safe way to ignore a signal")]
    // SAFETY: ignoring a signal installs no handler.
    unsafe {
        libc::signal(libc::SIGTERM, libc::SIG_IGN);
    }
    separate(purpose)
}

/// Keeps Ctrl-C from this process, lets it end with its parent, and applies Landlock.
#[cfg(linux)]
fn separate(_purpose: Purpose) -> Result<Option<i32>, String> {
    use rustix::process::{self as system, DumpableBehavior, Signal};
    // A session leader stays one.
    let _ = system::setsid();
    // A change of the user cancels the signal at the parent's death, so it comes first.
    linux::give_up_root();
    let die = |error| format!("cannot be made to end with its parent: {error}");
    system::set_parent_process_death_signal(Some(Signal::KILL)).map_err(die)?;
    system::set_dumpable_behavior(DumpableBehavior::NotDumpable)
        .map_err(|error| format!("cannot hide its memory: {error}"))?;
    linux::landlock().map_err(|error| format!("Landlock: {error}"))
}

/// Keeps Ctrl-C from this process, and lets it end with its parent. A process that runs chunks ends
/// when its channel does.
#[cfg(not(linux))]
fn separate(purpose: Purpose) -> Result<Option<i32>, String> {
    use rustix::process::{getppid, setpgid};
    let failed = |error| format!("cannot be made to end with its parent: {error}");
    // In the parent's session, a group with a suspended process gets SIGHUP and SIGCONT when the
    // parent ends (POSIX, `_exit`). In a session of its own, the process would stay for ever.
    setpgid(None, None).map_err(|error| failed(io::Error::from(error)))?;
    if matches!(purpose, Purpose::Compile { .. }) {
        let parent = getppid();
        let watch = move || {
            while getppid() == parent {
                std::thread::sleep(std::time::Duration::from_millis(200));
            }
            std::process::exit(1)
        };
        std::thread::Builder::new().spawn(watch).map_err(failed)?;
    }
    Ok(None)
}

/// Forbids all system calls that a sandbox process does not need. This is the second of two steps.
/// Has an effect on Linux only. Another call kills the process. Binds all existing threads.
///
/// # Errors
/// Returns a description of what the system refused.
pub fn forbid_calls(purpose: Purpose) -> Result<(), String> {
    #[cfg(linux)]
    linux::seccomp(purpose).map_err(|error| format!("seccomp: {error}"))?;
    let _ = purpose;
    Ok(())
}

#[cfg(linux)]
mod linux {
    use std::collections::BTreeMap;

    use landlock::{
        ABI, Access, AccessFs, AccessNet, LandlockStatus, Ruleset, RulesetAttr, RulesetError, Scope,
    };
    use rustix::process::{geteuid, getpid};
    use rustix::thread::{
        CapabilitySet, Gid, Uid, capabilities, set_thread_groups, set_thread_res_gid,
        set_thread_res_uid,
    };
    use seccompiler::{
        BpfProgram, Error, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
        SeccompFilter, SeccompRule, TargetArch,
    };

    use super::Purpose;

    /// Number of the `ioctl` that lists written memory pages (linux/fs.h). The allocator of
    /// instances uses it.
    const PAGEMAP_SCAN: u64 = 0xc060_6610;
    /// Value of `PR_SET_NAME`, the operation of `prctl` that names a thread.
    const SET_NAME: u64 = 15;
    /// Value of `PROT_EXEC`, the flag of `mmap` and `mprotect` for executable memory.
    const EXECUTABLE: u64 = 4;

    /// Calls that open a file. musl, and glibc before 2.26, use the older one if it exists.
    const OPENING: &[i64] = &[
        libc::SYS_openat,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_open,
    ];

    /// User `nobody` on most systems, and the group of the same number.
    const NOBODY: u32 = 65_534;

    /// Makes a process of root one of an unprivileged user without further groups. The process must
    /// have one thread only. If the container does not allow the change, the process stays root's.
    pub fn give_up_root() {
        let Some((user, group)) = replacement_of_root() else { return };
        // Only root may change groups. A container can forbid to drop them.
        let _ = set_thread_groups(&[]);
        if set_thread_res_gid(group, group, group).is_ok() {
            // `Protection` reports a process that stays root's.
            let _ = set_thread_res_uid(user, user, user);
        }
    }

    /// Returns the user and the group to which this process changes, if it is root's and can.
    pub fn replacement_of_root() -> Option<(Uid, Gid)> {
        if geteuid().is_root() { unprivileged() } else { None }
    }

    /// Returns the user and the group to which a process of root can change.
    pub fn unprivileged() -> Option<(Uid, Gid)> {
        // Without the first capability, the node could not stop a process of another user.
        let needed = CapabilitySet::KILL | CapabilitySet::SETUID | CapabilitySet::SETGID;
        capabilities(None).ok().filter(|own| own.effective.contains(needed))?;
        let id = |map: &str| match std::fs::read_to_string(map) {
            Ok(map) => unprivileged_id(&map),
            // The kernel has no user namespaces, so every ID exists.
            Err(_) => Some(NOBODY),
        };
        Some((Uid::from_raw(id("/proc/self/uid_map")?), Gid::from_raw(id("/proc/self/gid_map")?)))
    }

    /// Returns the ID of an unprivileged user or group: `nobody`, or else the highest ID below it.
    /// Returns `None` if only root exists. `map` lists the IDs of this container, in the format of
    /// user_namespaces(7): first ID inside, first ID outside, and length of each range.
    pub(super) fn unprivileged_id(map: &str) -> Option<u32> {
        let highest = |line: &str| {
            let mut numbers = line.split_ascii_whitespace().map(str::parse::<u32>);
            let first = numbers.next()?.ok()?;
            let _first_outside = numbers.next()?;
            let length = numbers.next()?.ok()?;
            let last = first.saturating_add(length.checked_sub(1)?);
            (first <= NOBODY).then_some(last.min(NOBODY))
        };
        map.lines().filter_map(highest).max().filter(|id| *id > 0)
    }

    /// Returns the newest version of Landlock (Linux sandboxing) that may be asked for. An older kernel enforces a subset.
    /// Some kernels of RHEL 9 report the version 6, and refuse its scopes.
    pub fn newest_landlock() -> ABI {
        let scopes = Ruleset::default().scope(Scope::from_all(ABI::V6));
        if scopes.and_then(Ruleset::create).is_ok() { ABI::V6 } else { ABI::V5 }
    }

    /// Forbids access to all files and network ports, and signals to other processes. That is: to
    /// open, create, remove or execute any path, and to bind or connect any port. Returns the
    /// Landlock version enforced by the kernel.
    pub(super) fn landlock() -> Result<Option<i32>, RulesetError> {
        let newest = newest_landlock();
        let mut rules = Ruleset::default()
            .handle_access(AccessFs::from_all(newest))?
            .handle_access(AccessNet::from_all(newest))?;
        if newest >= ABI::V6 {
            rules = rules.scope(Scope::from_all(newest))?;
        }
        Ok(match rules.create()?.restrict_self()?.landlock {
            LandlockStatus::Available { effective_abi, kernel_abi } => {
                let reported = kernel_abi.unwrap_or(effective_abi as i32);
                Some(if newest < ABI::V6 { reported.min(newest as i32) } else { reported })
            }
            LandlockStatus::NotEnabled | LandlockStatus::NotImplemented => None,
        })
    }

    /// Allows only the system calls needed by a sandbox process. Every other one kills the process.
    pub(super) fn seccomp(purpose: Purpose) -> Result<(), Error> {
        let mut rules: BTreeMap<i64, Vec<SeccompRule>> = BTreeMap::new();
        for call in [
            // Files that were opened before: the socket to the node, the program, the compiled
            // program.
            libc::SYS_read,
            libc::SYS_write,
            libc::SYS_close,
            // Files that the node sends, and reads from them.
            libc::SYS_recvmsg,
            libc::SYS_pread64,
            // Memory.
            libc::SYS_brk,
            libc::SYS_munmap,
            libc::SYS_mremap,
            libc::SYS_madvise,
            // On ARM, all cores must drop the instructions that they have fetched before new code runs.
            libc::SYS_membarrier,
            // Threads that wait for one another or for time to pass.
            libc::SYS_futex,
            libc::SYS_sched_yield,
            libc::SYS_nanosleep,
            libc::SYS_clock_nanosleep,
            libc::SYS_clock_gettime,
            libc::SYS_restart_syscall,
            // A trap of a guest is a signal to its thread.
            libc::SYS_rt_sigaction,
            libc::SYS_rt_sigprocmask,
            libc::SYS_rt_sigreturn,
            libc::SYS_sigaltstack,
            // Seeds of hash maps.
            libc::SYS_getrandom,
            libc::SYS_sched_getaffinity,
            // A thread that was created before may start only now.
            libc::SYS_rseq,
            libc::SYS_set_robust_list,
            libc::SYS_getpid,
            libc::SYS_gettid,
            libc::SYS_exit,
            libc::SYS_exit_group,
        ] {
            rules.insert(call, Vec::new());
        }
        if matches!(purpose, Purpose::Run { file_bytes: 1.., .. }) {
            rules.insert(libc::SYS_pwrite64, Vec::new());
        }
        // Refused by a filter of its own.
        let opening: BTreeMap<_, _> = OPENING.iter().map(|call| (*call, Vec::new())).collect();
        rules.extend(opening.clone());
        let only = |argument, length, operator, value| -> Result<Vec<SeccompRule>, Error> {
            Ok(vec![SeccompRule::new(vec![SeccompCondition::new(
                argument, length, operator, value,
            )?])?])
        };
        let not_executable =
            || only(2, SeccompCmpArgLen::Qword, SeccompCmpOp::MaskedEq(EXECUTABLE), 0);
        rules.insert(libc::SYS_mmap, not_executable()?);
        // Compiled code becomes executable once; code that was compiled before is executable
        // already.
        let mprotect =
            if matches!(purpose, Purpose::Run { .. }) { not_executable()? } else { Vec::new() };
        rules.insert(libc::SYS_mprotect, mprotect);
        rules.insert(
            libc::SYS_ioctl,
            only(1, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, PAGEMAP_SCAN)?,
        );
        // The standard library asserts in debug builds that a file is open before closing it.
        rules.insert(
            libc::SYS_fcntl,
            only(1, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, libc::F_GETFD as u64)?,
        );
        rules
            .insert(libc::SYS_prctl, only(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, SET_NAME)?);
        // Needed for `abort`. musl names only the thread, and the first one has the process's ID.
        let me = getpid().as_raw_nonzero().get() as u64;
        for call in [libc::SYS_tgkill, libc::SYS_tkill] {
            rules.insert(call, only(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, me)?);
        }
        let arch = TargetArch::try_from(std::env::consts::ARCH)?;
        let filter =
            SeccompFilter::new(rules, SeccompAction::KillProcess, SeccompAction::Allow, arch)?;
        // The C library reads the number of processors when several threads allocate, and copes
        // with a refusal.
        let refused = SeccompAction::Errno(libc::EACCES as u32);
        let opening = SeccompFilter::new(opening, SeccompAction::Allow, refused, arch)?;
        // The stricter of two filters decides. The second filter can only be installed before the
        // first.
        for filter in [opening, filter] {
            let program: BpfProgram = filter.try_into()?;
            seccompiler::apply_filter_all_threads(&program)?;
        }
        Ok(())
    }
}

#[cfg(all(test, linux))]
mod tests {
    use super::linux::unprivileged_id;

    #[test]
    fn an_unprivileged_user_is_one_that_the_container_has() {
        assert_eq!(unprivileged_id("         0          0 4294967295\n"), Some(65_534));
        assert_eq!(unprivileged_id("0 1000 1\n1 100000 65536\n"), Some(65_534));
        assert_eq!(unprivileged_id("0 1000 1\n1 100000 999\n70000 200000 5\n"), Some(999));
        assert_eq!(unprivileged_id("0 1000 1\n"), None, "only root exists");
        assert_eq!(unprivileged_id("a 1 b\n0 0 0\n\n"), None);
    }
}
