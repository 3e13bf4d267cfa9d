//! Keeper: the process between a node and the confined process that runs native programs. It is
//! never suspended, and outlives the node, so that it can always remove what the programs have left.

use std::io;
use std::path::Path;
use std::process::Child;
use std::time::Duration;

use rustix::process::{self as system, Pid, Signal, WaitOptions, getpid};

use super::super::confine::newest_landlock;
use super::{deputy, landlock_calls, namespaces, remove_all, tracer, tree, view};
use crate::common::Support;
use crate::viewing::{Obstacle, Presentation};

/// Signal that tells a keeper to end. A shutdown and Slurm send SIGTERM to all processes at once.
const END: Signal = Signal::USR1;

/// Finds out how this system can confine native programs, and how it can show a view to those whose files are in the empty
/// folder `scratch`. The process must have one thread only, and is of no other use afterwards.
///
/// # Errors
/// Returns the reason why it cannot even watch them.
pub fn support(scratch: &Path) -> Result<(Support, Result<Presentation, Obstacle>), &'static str> {
    if !Path::new("/proc/thread-self/children").exists() {
        return Err("its /proc does not list the children of a process");
    } else if crate::confine::is_root() && super::super::confine::unprivileged().is_none() {
        return Err("it runs as root, and cannot change to another user");
    }
    let trial = || in_child(|| namespaces::enter().is_ok() && in_child(namespaces::can_mount));
    let landlock =
        landlock_calls::landlock_version().min(newest_landlock() as i64).try_into().unwrap_or(0);
    let has_namespaces = trial();
    let support = Support { has_namespaces, has_deputy: in_child(deputy::is_possible), landlock };
    if has_namespaces && in_child(|| namespaces::enter().is_ok() && view::is_possible(scratch)) {
        return Ok((support, Ok(Presentation::Mount)));
    }
    Ok((support, tracer::obstacle(scratch).map_or(Ok(Presentation::Tracer), Err)))
}

/// Calls a function in a copy of this process, and returns its result. The copy adopts the orphans among its
/// descendants, and none outlives this call. The process must have one thread only.
pub fn in_copy(function: impl FnOnce() -> bool) -> bool {
    let result = in_child(|| system::set_child_subreaper(Some(getpid())).is_ok() && function());
    tree::end_descendants();
    result
}

/// Copies this process, which must have one thread only. Returns true in the copy, which adopts the orphans among its
/// descendants, and ends with this process.
pub fn split() -> io::Result<bool> {
    if tree::fork()?.is_some() {
        return Ok(false);
    }
    system::set_parent_process_death_signal(Some(Signal::KILL))?;
    system::set_child_subreaper(Some(getpid()))?;
    Ok(true)
}

/// Calls a function in a copy of this process, and returns its result.
fn in_child(function: impl FnOnce() -> bool) -> bool {
    match tree::fork() {
        Ok(None) => std::process::exit(i32::from(!function())),
        Ok(child) => system::waitpid(child, WaitOptions::empty())
            .is_ok_and(|ended| ended.is_some_and(|(_, status)| status.exit_status() == Some(0))),
        Err(_) => false,
    }
}

/// Makes this process a keeper, and returns in its child. When the child or the parent ends, or
/// after [`dismiss`], the keeper kills all its descendants, removes `folder`, and exits. The process
/// must have one thread only.
#[allow(unsafe_code, reason = "there is no safe way to wait for signals without a thread")]
pub fn keep(folder: &Path, support: Support) -> io::Result<()> {
    // The terminal's signals go to the node alone. A leader of a session stays one.
    let _ = system::setsid();
    if support.has_namespaces {
        namespaces::enter()?;
    }
    // SAFETY: the calls write only to the set, and install no handler.
    let mask = |how| unsafe {
        let mut signals: libc::sigset_t = std::mem::zeroed();
        libc::sigaddset(&raw mut signals, libc::SIGCHLD);
        libc::sigaddset(&raw mut signals, END.as_raw());
        libc::sigprocmask(how, &raw const signals, std::ptr::null_mut());
        libc::signal(libc::SIGTERM, libc::SIG_IGN);
        signals
    };
    let signals = mask(libc::SIG_BLOCK);
    system::set_parent_process_death_signal(Some(END))?;
    system::set_child_subreaper(Some(getpid()))?;
    let Some(child) = tree::fork()? else {
        mask(libc::SIG_UNBLOCK);
        // A blocked signal waits for `was_terminated`, even if it is ignored.
        mask_termination(libc::SIG_BLOCK);
        return Ok(system::set_child_subreaper(Some(getpid()))?);
    };
    // A child that is suspended sends SIGCHLD, too.
    // SAFETY: the call only reads the set.
    while unsafe { libc::sigwaitinfo(&raw const signals, std::ptr::null_mut()) } != END.as_raw()
        && matches!(system::waitpid(Some(child), WaitOptions::NOHANG), Ok(None))
    {}
    tree::end_descendants();
    std::process::exit(i32::from(remove_all(folder).is_err()))
}

/// Returns the set of signals with only SIGTERM.
#[allow(unsafe_code, reason = "there is no safe way to make a set of signals")]
fn termination() -> libc::sigset_t {
    // SAFETY: the call writes only to the set, which consists of numbers.
    unsafe {
        let mut signals: libc::sigset_t = std::mem::zeroed();
        libc::sigaddset(&raw mut signals, libc::SIGTERM);
        signals
    }
}

/// Blocks or unblocks SIGTERM, as `how` says.
#[allow(unsafe_code, reason = "there is no safe way to block a signal")]
pub(super) fn mask_termination(how: i32) {
    // SAFETY: the call only reads the set.
    unsafe { libc::sigprocmask(how, &termination(), std::ptr::null_mut()) };
}

/// True if the child of a keeper has got SIGTERM since the last call, or gets it within `timeout`.
/// Whoever ends all processes of a worker sends it to this one, too.
#[allow(unsafe_code, reason = "there is no safe way to wait for signals without a thread")]
pub fn was_terminated(timeout: Duration) -> bool {
    let timeout =
        libc::timespec { tv_sec: timeout.as_secs() as _, tv_nsec: timeout.subsec_nanos().into() };
    // SAFETY: the call only reads the set and the time.
    unsafe { libc::sigtimedwait(&termination(), std::ptr::null_mut(), &raw const timeout) > 0 }
}

/// Tells a keeper to end. Does nothing if it has ended.
pub fn dismiss(keeper: &mut Child) {
    if matches!(keeper.try_wait(), Ok(None)) {
        // The process was not waited for yet, so its number is still its own.
        let _ = system::kill_process(Pid::from_child(keeper), END);
    }
}
