//! Functions of WASI preview 1 that take a path. Paths lead through the program's own tree of files
//! ([`crate::tree`]), and never out of the open folder at which they begin.

#![allow(missing_docs, reason = "WASI defines these functions")]

use std::borrow::Cow;

use crate::errno::{self, Answer, attempt};
use crate::error::Breach;
use crate::guest::Guest;
use crate::memory::Memory;
use crate::metadata::{RIGHT_READ, RIGHT_WRITE, filestat, set_times};
use crate::tree::{Inode, Mode, Times};

/// Maximum length of a path, in bytes.
const PATH_BYTES: u32 = 4_096;

/// Flag of a path whose last name is followed if it is a symbolic link.
const FOLLOW: u32 = 1;

const OPEN_CREATE: u32 = 1;
const OPEN_DIRECTORY: u32 = 2;
const OPEN_EXCLUSIVE: u32 = 4;
const OPEN_TRUNCATE: u32 = 8;

/// Returns a path from the program's memory, and the open folder at which it begins.
fn path_at<'a>(
    memory: &'a impl Memory,
    guest: &Guest,
    fd: u32,
    path: u32,
    len: u32,
) -> Result<Result<(Inode, Cow<'a, str>), i32>, Breach> {
    let from = attempt!(guest.files.folder(fd));
    Ok(text(memory, path, len)?.map(|path| (from, path)))
}

/// Returns a path from the program's memory.
fn text(memory: &impl Memory, path: u32, len: u32) -> Result<Result<Cow<'_, str>, i32>, Breach> {
    if len > PATH_BYTES {
        return Ok(Err(errno::NAMETOOLONG));
    }
    let text = match memory.bytes(path, len)? {
        Cow::Borrowed(bytes) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
        Cow::Owned(bytes) => String::from_utf8(bytes).ok().map(Cow::Owned),
    };
    Ok(text.ok_or(errno::ILSEQ))
}

pub fn path_create_directory(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    guest.change(|files| files.tree().create_folder(from, &path).map(drop))
}

pub fn path_filestat_get(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    flags: u32,
    path: u32,
    len: u32,
    result: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let tree = guest.files.tree();
    let inode = attempt!(match path.rsplit_once('/').unwrap_or((".", &path)) {
        // Programs such as `ls` describe each entry of a folder, also the one that leads out of it.
        (folder, "..") if !folder.is_empty() => {
            tree.find(from, &format!("{folder}/")).and_then(|folder| tree.parent(folder))
        }
        _ => tree.look_up(from, &path, flags & FOLLOW != 0),
    });
    let kind = attempt!(tree.status(inode)).kind;
    memory.write(result, &attempt!(filestat(guest, inode, kind))).map(Ok)
}

#[allow(clippy::too_many_arguments, reason = "as WASI has it")]
pub fn path_filestat_set_times(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    flags: u32,
    path: u32,
    len: u32,
    accessed: u64,
    modified: u64,
    times: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let inode = attempt!(guest.files.tree().look_up(from, &path, flags & FOLLOW != 0));
    set_times(guest, inode, Times { accessed, modified }, times)
}

#[allow(clippy::too_many_arguments, reason = "as WASI has it")]
pub fn path_link(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    flags: u32,
    path: u32,
    len: u32,
    to: u32,
    new_path: u32,
    new_len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let (to, new_path) = attempt!(path_at(memory, guest, to, new_path, new_len)?);
    let inode = attempt!(guest.files.tree().look_up(from, &path, flags & FOLLOW != 0));
    guest.change(|files| files.tree().create_alias(inode, to, &new_path))
}

#[allow(clippy::too_many_arguments, reason = "as WASI has it")]
pub fn path_open(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    flags: u32,
    path: u32,
    len: u32,
    how: u32,
    rights: u64,
    _inheriting: u64,
    fd_flags: u32,
    result: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let folder = how & OPEN_DIRECTORY != 0;
    let mode = Mode {
        create: how & OPEN_CREATE != 0,
        exclusive: how & OPEN_EXCLUSIVE != 0,
        truncate: how & OPEN_TRUNCATE != 0,
        folder,
        // Some libraries request all rights for a folder.
        write: rights & RIGHT_WRITE != 0 && !folder,
        follow: flags & FOLLOW != 0,
    };
    let read = rights & RIGHT_READ != 0;
    let opened = guest.change(|files| files.open(from, &path, mode, read, fd_flags.into()))?;
    memory.write(result, &attempt!(opened).to_le_bytes()).map(Ok)
}

#[allow(clippy::too_many_arguments, reason = "as WASI has it")]
pub fn path_readlink(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
    buffer: u32,
    buffer_len: u32,
    result: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let tree = guest.files.tree();
    let target = attempt!(tree.look_up(from, &path, false).and_then(|link| tree.target(link)));
    let len = target.len().min(buffer_len as usize);
    memory.write(buffer, &target.as_bytes()[..len])?;
    memory.write(result, &(len as u32).to_le_bytes()).map(Ok)
}

pub fn path_remove_directory(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    guest.change(|files| {
        files.tree().remove_folder(from, &path).map(|removed| files.release(removed))
    })
}

#[allow(clippy::too_many_arguments, reason = "as WASI has it")]
pub fn path_rename(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
    to: u32,
    new_path: u32,
    new_len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let (to, new_path) = attempt!(path_at(memory, guest, to, new_path, new_len)?);
    guest.change(|files| {
        if let Some(replaced) = files.tree().rename(from, &path, to, &new_path)? {
            files.release(replaced);
        }
        Ok(())
    })
}

pub fn path_symlink(
    memory: &mut impl Memory,
    guest: &mut Guest,
    target: u32,
    target_len: u32,
    fd: u32,
    path: u32,
    len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    let target = attempt!(text(memory, target, target_len)?);
    guest.change(|files| files.tree().create_link(&target, from, &path))
}

pub fn path_unlink_file(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
) -> Answer {
    let (from, path) = attempt!(path_at(memory, guest, fd, path, len)?);
    guest
        .change(|files| files.tree().remove_file(from, &path).map(|removed| files.release(removed)))
}
