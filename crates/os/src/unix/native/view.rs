//! Root folder that shows the files of another machine: a read-only FUSE mount under an overlay, which takes the changes.
//! The devices, the processes and the hardware in it are those of this machine.

use std::ffi::CString;
use std::fs::{self, File, Metadata};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, chroot, symlink};
use std::path::{Path, PathBuf};
use std::{env, io};

use rustix::mount::{
    MountFlags, UnmountFlags, mount, mount_bind, mount_bind_recursive, mount_move, unmount,
};
use rustix::process::{getegid, geteuid};

use super::super::confine::replacement_of_root;
use super::namespaces::{mount_overlay, separate, set_read_only};
use crate::common::Rules;
use crate::viewing::Overlay;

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

/// FUSE mount, which ends when it is dropped.
#[derive(Debug)]
pub struct Mount(PathBuf);

impl Mount {
    /// Mounts a view at an existing folder. Returns the device for [`serve_view`](super::serve_view), until which each
    /// access waits. The process must have [mounts of its own](own_mounts).
    pub fn new(at: &Path) -> io::Result<(Mount, File)> {
        let device = File::options().read(true).write(true).open("/dev/fuse")?;
        let number = device.as_raw_fd();
        let user = geteuid().as_raw();
        let group = getegid().as_raw();
        let options =
            format!("fd={number},rootmode=40000,user_id={user},group_id={group},allow_other");
        let flags = MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
        mount("essaim", at, "fuse", flags, &*CString::new(options)?)?;
        Ok((Mount(at.to_owned()), device))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // At the latest, the mount ends with this process.
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

/// Gives the child of a keeper mounts of its own, and a `/proc` with its own processes.
pub fn own_mounts() -> io::Result<()> {
    separate()?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    Ok(mount("proc", "/proc", "proc", flags, None)?)
}

/// True if this process, which may mount, can make a view in an empty folder. It is of no other use afterwards.
pub(super) fn is_possible(folder: &Path) -> bool {
    let attempt = || {
        separate()?;
        let [lower, upper, spare, root] = ["l", "u", "s", "r"].map(|name| folder.join(name));
        [&lower, &upper, &spare, &root].into_iter().try_for_each(fs::create_dir)?;
        // No overlay can keep its changes on another one, on NFS, or on a disk without extended attributes.
        rustix::fs::setxattr(&spare, "user.essaim", b"", rustix::fs::XattrFlags::empty())?;
        mount_overlay(&root, [&lower, &upper, &spare], ",volatile")?;
        fs::write(root.join("trial"), "")?;
        Mount::new(&lower).map(drop)
    };
    attempt().is_ok()
}

/// Returns the numbers of the user and of the group as which programs run.
pub fn account_number() -> (u32, u32) {
    let (user, group) = replacement_of_root().unwrap_or((geteuid(), getegid()));
    (user.as_raw(), group.as_raw())
}

/// True if an entry of an upper folder stands for the removal of the lower one (whiteout).
pub fn is_removal(about: &Metadata) -> bool {
    about.file_type().is_char_device() && about.rdev() == 0
}

/// True if a folder among the changes has replaced the lower one, instead of adding to it.
pub fn is_opaque(folder: &Path) -> bool {
    let mut value = [0];
    rustix::fs::lgetxattr(folder, "user.overlay.opaque", &mut value).is_ok() && value == *b"y"
}

/// Makes an overlay the root folder of this process. It is mounted at the working folder of `rules`. Their folder
/// for temporary files becomes `/dev/shm`.
pub(super) fn enter(overlay: &Overlay, rules: &Rules) -> io::Result<()> {
    let root = &rules.work;
    let inside = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
    let [dev, proc, sys] = ["dev", "proc", "sys"].map(|name| root.join(name));
    separate()?;
    // Without this option, the end of the mount would wait until the whole disk is written.
    mount_overlay(root, [&overlay.lower, &overlay.upper, &overlay.spare], ",volatile")?;
    if rules.is_confined {
        show_devices(root, &rules.devices)?;
    } else {
        mount_bind_recursive("/dev", &dev)?;
    }
    for (file, path) in &overlay.shown {
        mount_bind_recursive(file, inside(path))?;
        set_read_only(&inside(path), true, libc::AT_RECURSIVE)?;
    }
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
