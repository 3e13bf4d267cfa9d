//! Functions of WASI preview 1 that describe file descriptors, files and folders, or change their
//! flags and times. `wasi_snapshot_preview1.witx` defines the layouts.

#![allow(missing_docs, reason = "WASI defines these functions")]

use crate::descriptors::seekable;
use crate::errno::{self, Answer, attempt};
use crate::files::ROOT_DESCRIPTOR;
use crate::guest::Guest;
use crate::memory::Memory;
use crate::tree::{Device, Inode, Kind, ROOT, Status, Times, Tree};

const UNKNOWN: u8 = 0;
pub(crate) const DIRECTORY: u8 = 3;
const REGULAR_FILE: u8 = 4;
pub(crate) const SYMBOLIC_LINK: u8 = 7;

pub(crate) const RIGHT_READ: u64 = 1 << 1;
pub(crate) const RIGHT_WRITE: u64 = 1 << 6;
const RIGHT_POLL: u64 = 1 << 27;
/// Rights that concern the position and the length of a file: `fd_seek`, `fd_tell`, `fd_allocate`,
/// `path_filestat_set_size` and `fd_filestat_set_size`.
const FILE_RIGHTS: u64 = 1 << 2 | 1 << 5 | 1 << 8 | 1 << 19 | 1 << 22;
/// All rights of WASI preview 1.
const ALL_RIGHTS: u64 = (1 << 30) - 1;

/// Flags for setting the time of the last access and that of the last change. Each is set to a
/// given time, or to the current time.
const SET_ACCESSED: (u32, u32) = (1, 2);
const SET_MODIFIED: (u32, u32) = (4, 8);

/// Name of the root folder, which is open before the program starts.
const ROOT_NAME: &[u8] = b"/";

pub fn fd_fdstat_get(memory: &mut impl Memory, guest: &mut Guest, fd: u32, result: u32) -> Answer {
    let open = attempt!(guest.files.get(fd));
    let (rights, inheriting) = match open.kind {
        Kind::Device(_) => (RIGHT_POLL, 0),
        Kind::Folder => (ALL_RIGHTS & !FILE_RIGHTS, ALL_RIGHTS),
        Kind::File | Kind::Link => (ALL_RIGHTS, 0),
    };
    let mut rights = rights & !(RIGHT_READ | RIGHT_WRITE);
    if open.read {
        rights |= RIGHT_READ;
    }
    if open.write {
        rights |= RIGHT_WRITE;
    }
    let mut fdstat = [0; 24];
    fdstat[0] = file_type(open.kind);
    fdstat[2] = open.flags.bits();
    fdstat[8..16].copy_from_slice(&rights.to_le_bytes());
    fdstat[16..24].copy_from_slice(&inheriting.to_le_bytes());
    memory.write(result, &fdstat).map(Ok)
}

pub fn fd_fdstat_set_flags(_: &mut impl Memory, guest: &mut Guest, fd: u32, flags: u32) -> Answer {
    attempt!(guest.files.get_mut(fd)).flags = flags.into();
    Ok(Ok(()))
}

pub fn fd_filestat_get(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    result: u32,
) -> Answer {
    let open = *attempt!(guest.files.get(fd));
    memory.write(result, &attempt!(filestat(guest, open.inode, open.kind))).map(Ok)
}

/// Returns the WASI metadata (`filestat`) of a node. It is the same on all machines.
pub(crate) fn filestat(guest: &mut Guest, inode: Inode, kind: Kind) -> Result<[u8; 64], i32> {
    let mut filestat = [0; 64];
    let mut put =
        |at: usize, number: u64| filestat[at..at + 8].copy_from_slice(&number.to_le_bytes());
    put(16, file_type(kind).into());
    match kind {
        // The remaining length of stdin lets a program allocate its buffer once, as with a shell's
        // `< file`.
        Kind::Device(Device::Stdin) => put(32, guest.stdio.left()),
        Kind::Device(_) => {}
        Kind::File | Kind::Folder | Kind::Link => {
            let Status { len, names, times, .. } = guest.files.tree().status(inode)?;
            guest.clock.note_shown(times.accessed.max(times.modified));
            put(8, inode);
            put(24, names);
            put(32, len);
            put(40, times.accessed);
            put(48, times.modified);
            // The time of the last change of the metadata.
            put(56, times.modified);
        }
    }
    Ok(filestat)
}

/// Returns the WASI number of a kind of file. Devices have none, so that no program takes a stream
/// for a terminal.
fn file_type(kind: Kind) -> u8 {
    match kind {
        Kind::Device(_) => UNKNOWN,
        Kind::Folder => DIRECTORY,
        Kind::File => REGULAR_FILE,
        Kind::Link => SYMBOLIC_LINK,
    }
}

pub fn fd_filestat_set_times(
    _: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    accessed: u64,
    modified: u64,
    flags: u32,
) -> Answer {
    let open = attempt!(seekable(guest, fd));
    set_times(guest, open.inode, Times { accessed, modified }, flags)
}

/// Sets those times of a node that `flags` selects.
pub(crate) fn set_times(guest: &mut Guest, inode: Inode, given: Times, flags: u32) -> Answer {
    let before = attempt!(guest.files.tree().status(inode)).times;
    let now = guest.clock.file_time();
    let choose = |(to_given, to_now), before, given| match (flags & to_given, flags & to_now) {
        (0, 0) => Ok(before),
        (_, 0) => Ok(given),
        (0, _) => Ok(now),
        _ => Err(errno::INVAL),
    };
    let times = Times {
        accessed: attempt!(choose(SET_ACCESSED, before.accessed, given.accessed)),
        modified: attempt!(choose(SET_MODIFIED, before.modified, given.modified)),
    };
    guest.change(|files| files.tree().set_times(inode, times))
}

/// True if a file descriptor is that of the root folder from the start of the program.
fn is_root(guest: &Guest, fd: u32) -> bool {
    fd == ROOT_DESCRIPTOR && guest.files.folder(fd) == Ok(ROOT)
}

pub fn fd_prestat_get(memory: &mut impl Memory, guest: &mut Guest, fd: u32, result: u32) -> Answer {
    if !is_root(guest, fd) {
        return Ok(Err(errno::BADF));
    }
    let mut prestat = [0; 8];
    prestat[4..].copy_from_slice(&(ROOT_NAME.len() as u32).to_le_bytes());
    memory.write(result, &prestat).map(Ok)
}

pub fn fd_prestat_dir_name(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    path: u32,
    len: u32,
) -> Answer {
    if !is_root(guest, fd) {
        return Ok(Err(errno::BADF));
    }
    if (len as usize) < ROOT_NAME.len() {
        return Ok(Err(errno::NAMETOOLONG));
    }
    memory.write(path, ROOT_NAME).map(Ok)
}

pub fn fd_readdir(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    buffer: u32,
    len: u32,
    cookie: u64,
    result: u32,
) -> Answer {
    let folder = attempt!(guest.files.folder(fd));
    let tree = guest.files.tree();
    let list = |mut left: &mut [u8]| {
        for (next, inode, name) in attempt!(entries(tree, folder, cookie)) {
            let mut entry = [0; 24];
            entry[..8].copy_from_slice(&next.to_le_bytes());
            entry[8..16].copy_from_slice(&inode.to_le_bytes());
            entry[16..20].copy_from_slice(&(name.len() as u32).to_le_bytes());
            entry[20] = file_type(attempt!(tree.status(inode)).kind);
            // The last entry may be truncated: the program then calls again with a larger buffer.
            for part in [&entry[..], name.as_bytes()] {
                let (into, rest) = left.split_at_mut(part.len().min(left.len()));
                into.copy_from_slice(&part[..into.len()]);
                left = rest;
            }
            if left.is_empty() {
                break;
            }
        }
        Ok(Ok(len as usize - left.len()))
    };
    let used = attempt!(memory.fill(buffer, len, list)?) as u32;
    memory.write(result, &used.to_le_bytes()).map(Ok)
}

/// Returns the entries of a folder from position `cookie` on, each with the position of the next
/// entry, its node and its name. `.` and `..` have the positions 0 and 1, unless the folder was
/// removed. The position of any other entry is its number, which is at least 2.
fn entries(
    tree: &Tree,
    folder: Inode,
    cookie: u64,
) -> Result<impl Iterator<Item = (u64, Inode, &str)>, i32> {
    let dots = tree.parent(folder).map(|parent| [(1, folder, "."), (2, parent, "..")]);
    let dots = dots.into_iter().flatten().filter(move |(next, ..)| *next > cookie);
    let others = tree.list(folder, cookie.saturating_sub(1))?;
    Ok(dots.chain(others.map(|(entry, name)| (entry + 1, tree.named(entry), name))))
}
