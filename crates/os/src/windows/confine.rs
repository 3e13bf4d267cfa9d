//! Confinement by a job object, which the parent sets up. It limits resources, and takes no access
//! to files or the network.

use std::io;
use std::os::windows::io::{AsRawHandle, OwnedHandle};
use std::process::{Child, Command};
use std::ptr::null;

use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_ACTIVE_PROCESS,
    JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOB_OBJECT_LIMIT_PRIORITY_CLASS, JOB_OBJECT_LIMIT_PROCESS_MEMORY,
    JOB_OBJECT_LIMIT_PROCESS_TIME, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectExtendedLimitInformation, SetInformationJobObject,
};
use windows_sys::Win32::System::Threading::{
    BELOW_NORMAL_PRIORITY_CLASS, GetCurrentProcess, IDLE_PRIORITY_CLASS, SetPriorityClass,
};

use super::process::STARTING;
use super::{check, owned, security};
use crate::common::Purpose;

/// True if this system can take files, sockets and system calls from a process.
pub const IS_CONFINED: bool = false;
/// Limits that a sandbox process has even without confinement, as words for a person.
pub const LIMITS: &str = "its memory and its priority are limited";

/// True if this process has the rights of the machine's administrator.
pub fn is_root() -> bool {
    security::is_elevated()
}

/// Returns the priority class for a nice value. `None` leaves the priority as it is.
fn priority_class(nice: u8) -> Option<u32> {
    match nice {
        0 => None,
        1..15 => Some(BELOW_NORMAL_PRIORITY_CLASS),
        _ => Some(IDLE_PRIORITY_CLASS),
    }
}

/// Job object of a sandbox process. The process ends when this value is dropped, or when its parent
/// ends in any way.
#[derive(Debug)]
pub struct Leash {
    _job: OwnedHandle,
}

impl Leash {
    /// Starts a sandbox process. Before it gets its program, its memory, its CPU time and its
    /// priority are limited, and it can start no process.
    pub fn start(command: &mut Command, purpose: Purpose, nice: u8) -> io::Result<(Child, Leash)> {
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION {
            // Windows refuses a limit beyond the address space.
            ProcessMemoryLimit: purpose.most_bytes().min(1 << 46) as usize,
            ..<_>::default()
        };
        let basic = &mut limits.BasicLimitInformation;
        basic.ActiveProcessLimit = 1;
        basic.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
            | JOB_OBJECT_LIMIT_PROCESS_MEMORY
            | JOB_OBJECT_LIMIT_ACTIVE_PROCESS
            // Otherwise, a crash would wait for the user to close a window.
            | JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION;
        if let Purpose::Compile { seconds, .. } = purpose {
            basic.LimitFlags |= JOB_OBJECT_LIMIT_PROCESS_TIME;
            basic.PerProcessUserTimeLimit = seconds.min(u32::MAX.into()).cast_signed() * 10_000_000;
        }
        // SAFETY: the call returns a new handle.
        let job = unsafe { owned(CreateJobObjectW(null(), null())) }?;
        let set = |limits: &JOBOBJECT_EXTENDED_LIMIT_INFORMATION| {
            let kind = JobObjectExtendedLimitInformation;
            let len = size_of_val(limits) as u32;
            let limits = std::ptr::from_ref(limits).cast();
            // SAFETY: the call only reads the structure.
            check(unsafe { SetInformationJobObject(job.as_raw_handle(), kind, limits, len) })
        };
        set(&limits)?;
        if let Some(class) = priority_class(nice) {
            limits.BasicLimitInformation.LimitFlags |= JOB_OBJECT_LIMIT_PRIORITY_CLASS;
            limits.BasicLimitInformation.PriorityClass = class;
            // This may need a privilege. The child lowers its priority, too.
            let _ = set(&limits);
        }
        let _starting = STARTING.read();
        let mut child = command.spawn()?;
        // SAFETY: both handles are open.
        check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), child.as_raw_handle()) })
            .inspect_err(|_| drop(child.kill()))?;
        Ok((child, Leash { _job: job }))
    }
}

/// Lowers the priority of the calling sandbox process to the class for the nice value `nice`.
///
/// # Errors
/// Returns a description of what the system refused.
pub fn lower_priority(nice: u8) -> Result<(), String> {
    let Some(class) = priority_class(nice) else { return Ok(()) };
    // SAFETY: the handle is a constant.
    check(unsafe { SetPriorityClass(GetCurrentProcess(), class) })
        .map_err(|error| format!("cannot lower its priority: {error}"))
}

/// Returns `None`, as there is no Landlock. The [`Leash`] has set the limits.
///
/// # Errors
/// Never fails.
pub fn give_up_rights(_purpose: Purpose) -> Result<Option<i32>, String> {
    Ok(None)
}

/// Does nothing.
///
/// # Errors
/// Never fails.
pub fn forbid_calls(_purpose: Purpose) -> Result<(), String> {
    Ok(())
}
