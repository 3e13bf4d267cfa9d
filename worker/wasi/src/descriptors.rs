//! Functions of WASI preview 1 that read and write through a file descriptor. A descriptor stands for
//! a stream, or for a file or folder in memory ([`crate::tree`]), so no call waits or opens anything.

#![allow(missing_docs, reason = "WASI defines these functions")]

use std::io;

use essaim_jobs::logs::{STDERR, STDOUT};

use crate::content::FILE_BYTES;
use crate::errno::{self, Answer, attempt};
use crate::error::Breach;
use crate::files::Open;
use crate::guest::Guest;
use crate::memory::Memory;
use crate::tree::{Device, Kind};

/// Maximum number of bytes read or written by one WASI call. It bounds the work between two checks
/// of the limits.
const PIECE_BYTES: u32 = 1 << 20;
/// Maximum number of buffers in one WASI call.
const PIECES: u32 = 1_024;

/// Returns the first non-empty buffer of a WASI call, cut to the maximum length per call.
fn first_piece(
    memory: &impl Memory,
    iovs: u32,
    count: u32,
) -> Result<Result<(u32, u32), i32>, Breach> {
    if count > PIECES {
        return Ok(Err(errno::INVAL));
    }
    for number in 0..count {
        let entry = iovs.wrapping_add(8 * number);
        let at = memory.u32(entry)?;
        let len = memory.u32(entry.wrapping_add(4))?;
        if len > 0 {
            return Ok(Ok((at, len.min(PIECE_BYTES))));
        }
    }
    Ok(Ok((0, 0)))
}

pub fn fd_read(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = *attempt!(guest.files.get(fd));
    let read = attempt!(memory.fill(at, len, |into| read(guest, open, into, open.position))?);
    if open.kind == Kind::File {
        attempt!(guest.files.get_mut(fd)).position += read as u64;
    }
    memory.write(result, &(read as u32).to_le_bytes()).map(Ok)
}

pub fn fd_pread(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    offset: u64,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = attempt!(seekable(guest, fd));
    let read = attempt!(memory.fill(at, len, |into| read(guest, open, into, offset))?);
    memory.write(result, &(read as u32).to_le_bytes()).map(Ok)
}

/// Reads bytes of an open file from offset `at` on, or of a device.
fn read(
    guest: &mut Guest,
    open: Open,
    into: &mut [u8],
    at: u64,
) -> Result<Result<usize, i32>, Breach> {
    if !open.read {
        return Ok(Err(errno::BADF));
    }
    match open.kind {
        Kind::Device(Device::Stdin) => return Ok(Ok(guest.stdio.read(into)?)),
        Kind::Device(Device::Stdout | Device::Stderr) => return Ok(Err(errno::BADF)),
        Kind::Device(Device::Null) => return Ok(Ok(0)),
        Kind::Device(Device::Zero) => into.fill(0),
        // The next bytes that `random_get` would return.
        Kind::Device(Device::Random) => guest.fill_random(into),
        Kind::File | Kind::Folder | Kind::Link => {
            return unless_unreadable(guest.files.tree().read(open.inode, into, at));
        }
    }
    Ok(Ok(into.len()))
}

/// Ends the program if this machine cannot read a data file. A program that coped with an error
/// number would give another output than elsewhere.
fn unless_unreadable(result: Result<usize, i32>) -> Result<Result<usize, i32>, Breach> {
    if result == Err(errno::IO) {
        let error = io::Error::other("this machine cannot read a data file");
        return Err(Breach::Input(error));
    }
    Ok(result)
}

pub fn fd_write(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = *attempt!(guest.files.get(fd));
    let position = if open.appends() {
        attempt!(guest.files.tree().status(open.inode)).len
    } else {
        open.position
    };
    let written = attempt!(write(memory, guest, open, at, len, position)?);
    if open.kind == Kind::File {
        attempt!(guest.files.get_mut(fd)).position = position + written as u64;
    }
    memory.write(result, &(written as u32).to_le_bytes()).map(Ok)
}

pub fn fd_pwrite(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    offset: u64,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = attempt!(seekable(guest, fd));
    let written = attempt!(write(memory, guest, open, at, len, offset)?);
    memory.write(result, &(written as u32).to_le_bytes()).map(Ok)
}

/// Writes bytes of the program's memory to an open file from offset `to` on, or to a device.
fn write(
    memory: &impl Memory,
    guest: &mut Guest,
    open: Open,
    at: u32,
    len: u32,
    to: u64,
) -> Result<Result<usize, i32>, Breach> {
    let bytes = &*memory.bytes(at, len)?;
    if !open.write {
        return Ok(Err(errno::BADF));
    }
    match open.kind {
        Kind::Device(Device::Stdout) => {
            guest.progress.with_logs(|logs| logs.write(STDOUT, bytes));
            guest.stdio.print(bytes)?;
        }
        Kind::Device(Device::Stderr) if guest.progress.record(bytes) => {}
        Kind::Device(Device::Stderr) => {
            guest.progress.with_logs(|logs| logs.write(STDERR, bytes));
            guest.stdio.write_stderr(bytes);
        }
        Kind::Device(Device::Stdin) => return Ok(Err(errno::BADF)),
        Kind::Device(Device::Null | Device::Zero | Device::Random) => {}
        Kind::File | Kind::Folder | Kind::Link => {
            let written = guest.change(|files| files.tree().write(open.inode, bytes, to))?;
            return unless_unreadable(written);
        }
    }
    Ok(Ok(bytes.len()))
}

/// Returns an open file, folder or device, unless it is a stream. Streams have no positions.
pub(crate) fn seekable(guest: &Guest, fd: u32) -> Result<Open, i32> {
    match *guest.files.get(fd)? {
        Open { kind: Kind::Device(Device::Stdin | Device::Stdout | Device::Stderr), .. } => {
            Err(errno::SPIPE)
        }
        open => Ok(open),
    }
}

pub fn fd_seek(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    offset: i64,
    whence: u32,
    result: u32,
) -> Answer {
    let open = attempt!(seekable(guest, fd));
    if let Kind::Device(_) = open.kind {
        // A device such as `/dev/null` is always at its beginning.
        return memory.write(result, &0_u64.to_le_bytes()).map(Ok);
    }
    if open.kind == Kind::Folder {
        return Ok(Err(errno::ISDIR));
    }
    let from = match whence {
        0 => 0,
        1 => open.position,
        2 => attempt!(guest.files.tree().status(open.inode)).len,
        _ => return Ok(Err(errno::INVAL)),
    };
    let position = from.checked_add_signed(offset).filter(|position| *position <= FILE_BYTES);
    let position = attempt!(position.ok_or(errno::INVAL));
    attempt!(guest.files.get_mut(fd)).position = position;
    memory.write(result, &position.to_le_bytes()).map(Ok)
}

pub fn fd_tell(memory: &mut impl Memory, guest: &mut Guest, fd: u32, result: u32) -> Answer {
    fd_seek(memory, guest, fd, 0, 1, result)
}

pub fn fd_close(_: &mut impl Memory, guest: &mut Guest, fd: u32) -> Answer {
    attempt!(guest.files.close(fd));
    guest.count_files(false).map(Ok)
}

pub fn fd_renumber(_: &mut impl Memory, guest: &mut Guest, fd: u32, to: u32) -> Answer {
    attempt!(guest.files.renumber(fd, to));
    guest.count_files(false).map(Ok)
}

pub fn fd_advise(
    memory: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    _offset: u64,
    _len: u64,
    _advice: u32,
) -> Answer {
    fd_sync(memory, guest, fd)
}

/// Extends a file, unless it is long enough. The new zeros take no memory until the program writes
/// there.
pub fn fd_allocate(
    _: &mut impl Memory,
    guest: &mut Guest,
    fd: u32,
    offset: u64,
    len: u64,
) -> Answer {
    let open = attempt!(seekable(guest, fd));
    if !open.write {
        return Ok(Err(errno::BADF));
    }
    if open.kind != Kind::File {
        return Ok(Err(errno::NODEV));
    }
    let end = match offset.checked_add(len) {
        Some(end) if len > 0 => end,
        _ => return Ok(Err(errno::INVAL)),
    };
    guest.change(|files| {
        let tree = files.tree();
        let before = tree.status(open.inode)?.len;
        if end.saturating_sub(before) > tree.max_bytes.saturating_sub(tree.used_bytes()) {
            return Err(errno::NOSPC);
        }
        tree.set_len(open.inode, end.max(before))
    })
}

pub fn fd_datasync(memory: &mut impl Memory, guest: &mut Guest, fd: u32) -> Answer {
    fd_sync(memory, guest, fd)
}

pub fn fd_sync(_: &mut impl Memory, guest: &mut Guest, fd: u32) -> Answer {
    // Files in memory need no disk.
    Ok(guest.files.get(fd).map(drop))
}

pub fn fd_filestat_set_size(_: &mut impl Memory, guest: &mut Guest, fd: u32, len: u64) -> Answer {
    let open = *attempt!(guest.files.get(fd));
    if !open.write || open.kind != Kind::File {
        return Ok(Err(errno::INVAL));
    }
    guest.change(|files| files.tree().set_len(open.inode, len))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
