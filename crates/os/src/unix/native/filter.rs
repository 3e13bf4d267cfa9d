//! Filters of the system calls of native programs (seccomp). They refuse some calls, and leave some to the
//! [deputy](super::deputy).

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, sock_filter,
};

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

pub(super) fn compile(
    calls: Calls,
    action: SeccompAction,
) -> Result<BpfProgram, seccompiler::Error> {
    let arch = TargetArch::try_from(std::env::consts::ARCH)?;
    let filter: BpfProgram =
        SeccompFilter::new(calls, SeccompAction::Allow, action, arch)?.try_into()?;
    let instruction = |code: u32, jf, k| sock_filter { code: code as u16, jt: 0, jf, k };
    let without_x32 = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JGE, 1, X32),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
    ];
    Ok([&without_x32[..], &filter].concat())
}
