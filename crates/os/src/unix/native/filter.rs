//! Filters of the system calls of native programs (seccomp). They refuse some calls, and leave some to the
//! [deputy](super::deputy) or to the [tracer](super::tracer).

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
/// Number of a call that not every C library names.
pub(super) const FCHMODAT2: i64 = 452;
/// Sixth argument by which the tracer passes a call on to the deputy. None of the calls that they share has so many.
pub(super) const TRANSLATED: u64 = 0x6573_7361_696d_0001;
/// Position of that argument in `seccomp_data`.
const SIXTH_AT: u32 = 56;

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

fn instruction(code: u32, jf: u8, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf, k }
}

fn load(at: u32) -> sock_filter {
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, at)
}

/// Adds a filter to the calling thread, and returns the result of seccomp(2). Only makes system calls.
#[allow(unsafe_code, reason = "the crate knows no flags")]
fn install(filter: &[sock_filter], flags: libc::c_ulong) -> io::Result<i32> {
    rustix::thread::set_no_new_privs(true)?;
    let filter =
        libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut().cast() };
    // SAFETY: the call only reads the filter.
    let result = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result as i32) }
}

/// Adds a filter that is no guard. Before Linux 5.16, one would otherwise slow all code down, against speculation.
pub(super) fn apply(filter: &[sock_filter]) -> io::Result<()> {
    install(filter, libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW).map(drop)
}

/// Lets some calls wait for an answer, and returns the listener that gets them. A listener would get a call before a tracer, so
/// `behind_tracer`, it gets only those that are [`TRANSLATED`]. The kernel asks all filters again after a tracer.
#[allow(unsafe_code, reason = "the crate knows no listeners")]
pub(super) fn listen(calls: Calls, behind_tracer: bool) -> Result<OwnedFd, Box<dyn Error>> {
    let mut filter = compile(calls, SeccompAction::Trace(0))?;
    let is_marked = |instruction: &&mut sock_filter| {
        u32::from(instruction.code) == libc::BPF_RET && instruction.k == libc::SECCOMP_RET_TRACE
    };
    filter
        .iter_mut()
        .filter(is_marked)
        .for_each(|instruction| instruction.k = libc::SECCOMP_RET_USER_NOTIF);
    if behind_tracer {
        let is_half = |half: u64, jf| instruction(libc::BPF_JMP | libc::BPF_JEQ, jf, half as u32);
        let allow = instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW);
        let high = sock_filter { jt: 1, ..is_half(TRANSLATED >> 32, 0) };
        filter
            .splice(..0, [load(SIXTH_AT), is_half(TRANSLATED, 2), load(SIXTH_AT + 4), high, allow]);
    }
    let apply = |more| install(&filter, libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | more);
    // From Linux 5.19 on, no signal repeats a call that the deputy has made already.
    let listener = apply(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| apply(0))?;
    // SAFETY: the call has returned a new file.
    Ok(unsafe { OwnedFd::from_raw_fd(listener) })
}

/// Returns a filter for which all calls from a number on seem to be missing.
pub(super) fn below(number: u32, filter: &[sock_filter]) -> BpfProgram {
    let start = [
        load(0),
        instruction(libc::BPF_JMP | libc::BPF_JGE, 1, number),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
    ];
    [&start[..], filter].concat()
}

pub(super) fn compile(
    calls: Calls,
    action: SeccompAction,
) -> Result<BpfProgram, seccompiler::Error> {
    let arch = TargetArch::try_from(std::env::consts::ARCH)?;
    let filter: BpfProgram =
        SeccompFilter::new(calls, SeccompAction::Allow, action, arch)?.try_into()?;
    Ok(below(X32, &filter))
}
