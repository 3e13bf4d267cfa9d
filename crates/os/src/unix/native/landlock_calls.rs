//! System calls of Landlock that the crate `landlock` does not offer.

use std::{fs, io};

/// Returns the kernel's version of Landlock. It is negative if there is none.
#[allow(unsafe_code, reason = "the crate tells the version only after it has confined a process")]
pub(super) fn landlock_version() -> i64 {
    // SAFETY: with the flag 1 (`LANDLOCK_CREATE_RULESET_VERSION`), the call touches no memory.
    unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, 0_usize, 0_usize, 1_usize) }
}

/// Returns the reason why Landlock cannot be used.
pub fn why_no_landlock() -> &'static str {
    let error = (landlock_version() < 0).then(io::Error::last_os_error);
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let version: Vec<u32> = release.split('.').map_while(|part| part.parse().ok()).collect();
    match error.and_then(|error| error.raw_os_error()) {
        Some(libc::EOPNOTSUPP) => {
            "Landlock is turned off: the kernel's boot option `lsm=` has to name it"
        }
        _ if !version.is_empty() && version < vec![5, 13] => {
            "the kernel has no Landlock, which came with Linux 5.13"
        }
        Some(libc::ENOSYS) => "the kernel was built without Landlock, or a container hides it",
        _ => "a container or a service manager refuses the calls of Landlock",
    }
}

/// Adds a set of Landlock's rules to those of this thread.
#[allow(unsafe_code, reason = "the crate can apply a set of rules only once")]
pub(super) fn restrict(rules: i32) -> io::Result<()> {
    // SAFETY: the call touches no memory.
    let result = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, rules, 0) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
