//! Filters of the system calls of native programs (seccomp). They refuse some calls, and leave some to the
//! [deputy].

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, sock_filter,
};

use super::deputy;
use crate::native::Rules;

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
    // `setxattrat` and `removexattrat`, which have older forms.
    463,
    466,
];
/// Lowest number of the calls of x32, which x86-64 has as a second set.
const X32: u32 = 0x4000_0000;

/// Calls by their numbers. If a call has rules, one of them must hold.
pub(super) type Calls = BTreeMap<i64, Vec<SeccompRule>>;

pub(super) fn always(calls: impl IntoIterator<Item = i64>) -> Calls {
    calls.into_iter().map(|call| (call, Vec::new())).collect()
}

/// Returns a condition for an argument of the type `int`.
pub(super) fn is(
    argument: u8,
    operator: SeccompCmpOp,
    value: i32,
) -> Result<SeccompCondition, seccompiler::BackendError> {
    SeccompCondition::new(argument, SeccompCmpArgLen::Dword, operator, value.cast_unsigned().into())
}

/// Refuses system calls. `owns_files` is true if nothing else keeps a program from changing the
/// permissions of its user's files. Without a deputy, its calls are refused, too.
pub(super) fn refuse(
    rules: &Rules,
    owns_files: bool,
    has_deputy: bool,
) -> Result<(), seccompiler::Error> {
    let when = |argument, operator, value| SeccompRule::new(vec![is(argument, operator, value)?]);
    let families = [libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
    let others = families.into_iter().chain(has_deputy.then_some(libc::AF_UNIX));
    let others = others.map(|family| is(0, Ne, family)).collect::<Result<_, _>>()?;
    // A local socket for datagrams can send to any other one. SOCK_RAW makes one, too.
    let local =
        |kind| SeccompRule::new(vec![is(0, Eq, libc::AF_UNIX)?, is(1, MaskedEq(0xf), kind)?]);
    let kind = |kind| when(1, MaskedEq(0xf), kind);
    let new_user = MaskedEq(libc::CLONE_NEWUSER as u64);
    let mut refused = BTreeMap::from([
        (
            libc::SYS_socket,
            vec![SeccompRule::new(others)?, local(libc::SOCK_DGRAM)?, local(libc::SOCK_RAW)?],
        ),
        (libc::SYS_socketpair, vec![kind(libc::SOCK_DGRAM)?, kind(libc::SOCK_RAW)?]),
        (libc::SYS_clone, vec![when(0, new_user, libc::CLONE_NEWUSER)?]),
    ]);
    if owns_files {
        refused.insert(libc::SYS_prlimit64, vec![when(0, Ne, 0)?]);
        refused.extend(if has_deputy { Calls::new() } else { deputy::attribute_calls()? });
    }
    // Such a file does not count as memory either, but CUDA needs one.
    let missing = MISSING.iter().copied().chain((!rules.has_gpu).then_some(libc::SYS_memfd_create));
    let mut filters = vec![(always(missing), libc::ENOSYS), (refused, libc::EPERM)];
    if !rules.has_network {
        let rules = families.iter().map(|family| when(0, Eq, *family)).collect::<Result<_, _>>()?;
        filters.push((BTreeMap::from([(libc::SYS_socket, rules)]), libc::ENETDOWN));
    }
    filters.into_iter().try_for_each(|(calls, error)| {
        seccompiler::apply_filter(&compile(calls, SeccompAction::Errno(error as u32))?)
    })
}

/// Lets some calls wait for an answer, and returns the listener that gets them.
#[allow(unsafe_code, reason = "the crate knows no listeners")]
pub(super) fn listen(calls: Calls) -> Result<OwnedFd, Box<dyn Error>> {
    let mut filter = compile(calls, SeccompAction::Trace(0))?;
    let is_marked = |instruction: &&mut sock_filter| {
        u32::from(instruction.code) == libc::BPF_RET && instruction.k == libc::SECCOMP_RET_TRACE
    };
    filter
        .iter_mut()
        .filter(is_marked)
        .for_each(|instruction| instruction.k = libc::SECCOMP_RET_USER_NOTIF);
    let filter = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr().cast() };
    let apply = |more: libc::c_ulong| {
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | more;
        // SAFETY: the call only reads the filter, and returns a new file.
        unsafe {
            let listener = libc::syscall(libc::SYS_seccomp, mode, flags, &raw const filter);
            (listener >= 0).then(|| OwnedFd::from_raw_fd(listener as i32))
        }
    };
    // From Linux 5.19 on, no signal repeats a call that the deputy has made already.
    let listener = apply(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|| apply(0));
    Ok(listener.ok_or_else(io::Error::last_os_error)?)
}

fn compile(calls: Calls, action: SeccompAction) -> Result<BpfProgram, seccompiler::Error> {
    let arch = TargetArch::try_from(std::env::consts::ARCH)?;
    let filter: BpfProgram =
        SeccompFilter::new(calls, SeccompAction::Allow, action, arch)?.try_into()?;
    let step = |code: u32, jf, k| sock_filter { code: code as u16, jt: 0, jf, k };
    let without_x32 = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGE, 1, X32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
    ];
    Ok([&without_x32[..], &filter].concat())
}
