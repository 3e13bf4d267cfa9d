//! Private files and folders, by their owners and permission bits.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path};

use rustix::fs::{Access, Mode, OFlags, access};
use rustix::process::geteuid;
use tempfile::TempDir;

/// Permission bits of a private file, and of a private folder.
pub(super) const FILE: u32 = 0o600;
const FOLDER: u32 = 0o700;
/// Permission bits of the group and of all other users, and those among them that allow writing.
const OTHERS: u32 = 0o077;
const OTHERS_WRITE: u32 = 0o022;
/// Permission bit of a folder in which several users create files (sticky bit).
const SHARED: u32 = 0o1000;

/// Returns a word that distinguishes this user from the machine's others, for use in file names.
pub fn user_name() -> String {
    geteuid().as_raw().to_string()
}

/// Returns options that open a file for reading and writing. With them, a new file belongs to this
/// user alone.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.mode(FILE).read(true).write(true);
    options
}

/// Creates a folder and its missing parents for this user alone. An existing folder keeps its
/// permissions.
pub fn new_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(FOLDER).recursive(true).create(path)
}

/// Creates a folder for this user alone, with an unused name that begins with `prefix`. The folder
/// is deleted on drop.
pub fn temporary_folder(parent: &Path, prefix: &str) -> io::Result<TempDir> {
    let permissions = Permissions::from_mode(FOLDER);
    tempfile::Builder::new().permissions(permissions).prefix(prefix).tempdir_in(parent)
}

/// Withdraws the rights of other users to an existing file or folder. A folder that is meant for
/// several users, such as `/tmp` or `/`, keeps its permissions.
pub fn restrict(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.mode();
    let is_private = mode & OTHERS == 0;
    if is_private || mode & SHARED != 0 || path.canonicalize()?.parent().is_none() {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

/// Withdraws the rights of other users to an open file.
pub fn restrict_open(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(FILE))
}

/// Describes the permissions of a file or folder, as in `mode 640`, if other users have access.
pub fn access_of_others(path: &Path) -> io::Result<Option<String>> {
    let mode = fs::metadata(path)?.mode();
    Ok((mode & OTHERS != 0).then(|| format!("mode {:o}", mode & 0o777)))
}

/// Returns a command by which a person withdraws the rights of other users to a file or folder.
pub fn restricting_command(path: &Path) -> String {
    format!("chmod {:o} {}", if path.is_dir() { FOLDER } else { FILE }, path.display())
}

/// True if the folder `path` exists and belongs to this user. Others can create a folder of this
/// name first, if its parent is meant for several users.
pub fn is_own_folder(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|is| is.is_dir() && is.uid() == geteuid().as_raw())
}

/// True if this user can create files in a folder.
pub fn can_create_in(folder: &Path) -> bool {
    access(folder, Access::WRITE_OK | Access::EXEC_OK).is_ok()
}

/// True if nobody but this user can have written a file.
pub fn is_written_by_this_user(file: &File) -> bool {
    file.metadata().is_ok_and(|is| is.uid() == geteuid().as_raw() && is.mode() & OTHERS_WRITE == 0)
}

/// Opens the regular file `path` inside `folder`, if other users may read it and the folders on the
/// way. Follows no symbolic link and no `..`.
pub fn open_shared(folder: &Path, path: &Path) -> io::Result<File> {
    // A pipe would otherwise block until somebody writes to it.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let mut file = File::open(folder)?;
    for part in path.components() {
        let Component::Normal(name) = part else { return Err(ErrorKind::InvalidInput.into()) };
        file = rustix::fs::openat(&file, name, flags, Mode::empty())?.into();
        let mode = Mode::from_raw_mode(rustix::fs::fstat(&file)?.st_mode);
        if !mode.intersects(Mode::RGRP | Mode::ROTH) {
            return Err(ErrorKind::PermissionDenied.into());
        }
    }
    if file.metadata()?.is_file() { Ok(file) } else { Err(ErrorKind::InvalidInput.into()) }
}
