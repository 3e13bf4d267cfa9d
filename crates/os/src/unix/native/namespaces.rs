//! Namespaces for native programs, where the system allows them. The programs then see no other
//! processes, die with the first one, and have a `/tmp` of their own. Landlock does not protect the
//! permissions and times of files, but the read-only mounts here do.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind_recursive, mount_change};
use rustix::process::{getegid, geteuid};
use rustix::thread::UnshareFlags;

use crate::common::Rules;

#[allow(unsafe_code, reason = "the function is unsafe for flags that are not used here")]
pub(super) fn unshare(flags: UnshareFlags) -> io::Result<()> {
    // SAFETY: the table of open files stays shared.
    Ok(unsafe { rustix::thread::unshare_unsafe(flags) }?)
}

/// Makes the next child of this process the first process of a namespace, with the right to mount.
pub(super) fn enter() -> io::Result<()> {
    let user = geteuid();
    let group = getegid().as_raw();
    if !user.is_root() {
        unshare(UnshareFlags::NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{0} {0} 1", user.as_raw()))?;
        fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
    }
    unshare(UnshareFlags::NEWPID)
}

/// True if this process can make all mounts read-only, and have its own `/proc`.
pub(super) fn can_mount() -> bool {
    separate().and_then(|()| seal(&[])).is_ok()
}

/// Gives this process mounts of its own, in which only the folders of a mirror can be changed.
pub(super) fn seal_others(rules: &Rules) -> io::Result<()> {
    separate()?;
    let own = [&rules.work, &rules.temporary];
    seal(&Vec::from_iter(own.into_iter().chain(&rules.write).chain(&rules.devices).cloned()))
}

/// Gives this process mounts of its own.
pub(super) fn separate() -> io::Result<()> {
    unshare(UnshareFlags::NEWNS)?;
    Ok(mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?)
}

/// Makes all mounts read-only, except at the paths `writable`.
fn seal(writable: &[PathBuf]) -> io::Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount("proc", "/proc", "proc", flags, None)?;
    let writable = writable.iter().filter(|path| path.exists());
    writable.clone().try_for_each(|path| mount_bind_recursive(path, path))?;
    set_read_only(Path::new("/"), true, libc::AT_RECURSIVE)?;
    for path in writable {
        // A mount that was read-only before stays so.
        let _ = set_read_only(path, false, libc::AT_RECURSIVE)
            .or_else(|_| set_read_only(path, false, 0));
    }
    Ok(())
}

#[allow(unsafe_code, reason = "no crate in use has mount_setattr(2)")]
pub(super) fn set_read_only(path: &Path, is_read_only: bool, flags: i32) -> io::Result<()> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // The fields of `mount_attr` begin with the flags to set and to clear; 1 is `MOUNT_ATTR_RDONLY`.
    let change: [u64; 4] = [is_read_only.into(), (!is_read_only).into(), 0, 0];
    let len = size_of_val(&change);
    let change = change.as_ptr();
    // SAFETY: the call only reads the path and `len` bytes of the change.
    let result = unsafe {
        libc::syscall(libc::SYS_mount_setattr, libc::AT_FDCWD, path.as_ptr(), flags, change, len)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
