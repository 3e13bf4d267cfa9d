//! Root folder that shows the files of another machine: a FUSE mount. The devices, the processes and the hardware in it are
//! those of this machine.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{chroot, symlink};
use std::path::{Path, PathBuf};
use std::{env, io};

use rustix::fs::{Mode, OFlags, openat};
use rustix::mount::{MountFlags, mount, mount_bind, mount_bind_recursive, mount_move};
use rustix::process::{DumpableBehavior, getegid, geteuid, set_dumpable_behavior};
use rustix::thread::UnshareFlags;

use super::super::confine::replacement_of_root;
use super::filter::{self, Calls};
use super::namespaces::{separate, set_read_only, unshare};
use crate::common::Rules;
use crate::viewing::MountedRoot;

/// Devices that every program may use.
pub(super) const DEVICES: [&str; 5] =
    ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
/// Links in `/dev`, with their targets.
const LINKS: [(&str, &str); 4] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
];

/// Mounts a view at an existing folder. Returns the device for a [`Server`](super::Server), until whose start each access waits.
/// The process must have [mounts of its own](own_mounts).
pub fn mount_view(at: &Path) -> io::Result<File> {
    let device = File::options().read(true).write(true).open("/dev/fuse")?;
    let number = device.as_raw_fd();
    let user = geteuid().as_raw();
    let group = getegid().as_raw();
    let options = format!(
        "fd={number},rootmode=40000,user_id={user},group_id={group},allow_other,default_permissions"
    );
    mount("essaim", at, "fuse", MountFlags::NOSUID | MountFlags::NODEV, &*CString::new(options)?)?;
    Ok(device)
}

/// Gives the child of a keeper mounts of its own, and a `/proc` with its own processes.
pub fn own_mounts() -> io::Result<()> {
    separate()?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    Ok(mount("proc", "/proc", "proc", flags, None)?)
}

/// True if this process, which may mount, can make a view in an empty folder. It is of no other use afterwards.
pub(super) fn is_possible(folder: &Path) -> bool {
    // Under WSL2, another listener may be the only one.
    separate().and_then(|()| mount_view(folder)).is_ok()
        && filter::listen(Calls::new(), false).is_ok()
}

/// Returns the numbers of the user and of the group as which programs run.
pub fn account_number() -> (u32, u32) {
    let (user, group) = replacement_of_root().unwrap_or((geteuid(), getegid()));
    (user.as_raw(), group.as_raw())
}

/// Lets this process, which has one thread and is not root's, seem to have the numbers of an `account`, unless the system
/// forbids that. `own` is its folder in a `/proc` that can be written.
pub(super) fn impersonate(own: &File, account: (u32, u32)) -> io::Result<()> {
    let real = (geteuid().as_raw(), getegid().as_raw());
    set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    if account == real || unshare(UnshareFlags::NEWUSER).is_err() {
        return Ok(());
    }
    let write = |name: &str, text: &str| {
        File::from(openat(own, name, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?)
            .write_all(text.as_bytes())
    };
    write("setgroups", "deny")?;
    write("uid_map", &format!("{} {} 1", account.0, real.0))?;
    write("gid_map", &format!("{} {} 1", account.1, real.1))
}

/// Makes a view the root folder of this process. The folder for temporary files in `rules` becomes `/dev/shm`.
pub(super) fn enter(view: &MountedRoot, rules: &Rules) -> io::Result<()> {
    let root = &view.folder;
    let inside = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
    let [dev, proc, sys] = ["dev", "proc", "sys"].map(|name| root.join(name));
    separate()?;
    if rules.is_confined {
        show_devices(root, &rules.devices)?;
    } else {
        mount_bind_recursive("/dev", &dev)?;
    }
    for (file, path) in &view.shown {
        mount_bind_recursive(file, inside(path))?;
        set_read_only(&inside(path), true, libc::AT_RECURSIVE)?;
    }
    view.writable.iter().try_for_each(|path| mount_bind_recursive(path, inside(path)))?;
    mount_bind_recursive("/proc", &proc)?;
    mount_bind_recursive("/sys", &sys)?;
    // A debugger writes to /proc.
    for folder in [&dev, &proc, &sys].into_iter().filter(|_| rules.is_confined) {
        set_read_only(folder, true, libc::AT_RECURSIVE)?;
    }
    mount_bind(&rules.temporary, dev.join("shm"))?;
    env::set_current_dir(root)?;
    // Below the keeper's folder, a program could have more rights than its root folder gives.
    mount_move(".", "/")?;
    chroot(".")
}

/// Gives a root folder a `/dev` with only the usual devices, and some further ones.
fn show_devices(root: &Path, further: &[PathBuf]) -> io::Result<()> {
    let dev = root.join("dev");
    mount("tmpfs", &dev, "tmpfs", MountFlags::NOSUID | MountFlags::NOEXEC, c"size=64k,mode=755")?;
    for device in DEVICES.map(Path::new).into_iter().chain(further.iter().map(PathBuf::as_path)) {
        let place = root.join(device.strip_prefix("/").unwrap_or(device));
        place.parent().map_or(Ok(()), fs::create_dir_all)?;
        if device.is_dir() {
            fs::create_dir_all(&place)?;
        } else {
            fs::write(&place, "")?;
        }
        mount_bind(device, &place)?;
    }
    LINKS.iter().try_for_each(|(name, target)| symlink(target, dev.join(name)))?;
    fs::create_dir(dev.join("shm"))
}
