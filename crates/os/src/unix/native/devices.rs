//! Permissions of devices. The programs of root run as another user, who needs the group of a device such as a GPU.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::Gid;
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use super::super::confine::{give_up_root, replacement_of_root};

/// Permissions to read and write, of a file's group and of all users.
const OF_GROUP: u32 = 0o060;
const OF_ALL: u32 = 0o006;

/// Returns the group whose members alone can use a device. That of root opens too many other files.
fn needed_group(device: &Metadata) -> Option<Gid> {
    let is_for_group = device.mode() & OF_GROUP == OF_GROUP && device.mode() & OF_ALL != OF_ALL;
    (is_for_group && device.gid() != 0).then(|| Gid::from_raw(device.gid()))
}

/// True if the permissions of a device let programs read and write it, once their rules name it.
pub fn can_use_device(path: &Path) -> bool {
    if replacement_of_root().is_none() {
        return File::options().read(true).write(true).open(path).is_ok();
    }
    fs::metadata(path)
        .is_ok_and(|device| device.mode() & OF_ALL == OF_ALL || needed_group(&device).is_some())
}

/// Works as [`give_up_root`] does, but keeps the groups that `devices` need.
pub(super) fn give_up_root_with(devices: &[PathBuf]) {
    let groups: Vec<Gid> =
        devices.iter().filter_map(|path| needed_group(&fs::metadata(path).ok()?)).collect();
    match replacement_of_root() {
        Some((user, group)) if !groups.is_empty() && set_thread_groups(&groups).is_ok() => {
            // The caller refuses a process that stays root's.
            let _ = set_thread_res_gid(group, group, group)
                .and_then(|()| set_thread_res_uid(user, user, user));
        }
        _ => give_up_root(),
    }
}
