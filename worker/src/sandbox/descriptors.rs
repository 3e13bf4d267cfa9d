//! Functions of WASI preview 1 that read and write through a file descriptor, and the list of nearly
//! all functions. A descriptor stands for a stream, or for a file or folder in memory
//! ([`super::tree`]), so no call waits or opens anything.

use std::io;

use rand_chacha::rand_core::Rng;
use wasmtime::{Caller, Linker};

use super::content::FILE_BYTES;
use super::files::Open;
use super::memory::{self, Memory};
use super::metadata::{
    fd_fdstat_get, fd_fdstat_set_flags, fd_filestat_get, fd_filestat_set_times,
    fd_prestat_dir_name, fd_prestat_get, fd_readdir,
};
use super::paths::{
    path_create_directory, path_filestat_get, path_filestat_set_times, path_link, path_open,
    path_readlink, path_remove_directory, path_rename, path_symlink, path_unlink_file,
};
use super::surroundings::{
    args_get, args_sizes_get, clock_res_get, clock_time_get, environ_get, environ_sizes_get,
    random_get, sched_yield,
};
use super::tree::{Device, Kind};
use super::{Guest, WASI, errno};
use crate::limits::Breach;

/// Maximum number of bytes read or written by one WASI call. It bounds the work between two checks
/// of the limits.
const PIECE_BYTES: u32 = 1 << 20;
/// Maximum number of buffers in one WASI call.
const PIECES: u32 = 1_024;

/// Result of a WASI function: success, an error number, or an error that ends the program.
pub(super) type Answer = wasmtime::Result<Result<(), i32>>;

/// Adds the WASI functions to the linker, except `poll_oneoff` and `proc_exit`.
pub(super) fn add_to(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    /// Adds WASI functions to the linker. Each is written as a function of (memory, guest,
    /// arguments).
    macro_rules! offer {
        ($($name:ident($($argument:ident: $type:ty),*);)*) => {$(
            linker.func_wrap(WASI, stringify!($name), |mut caller: Caller<'_, Guest>, $($argument: $type),*| {
                let (mut memory, guest) = memory::of(&mut caller)?;
                let answer: Answer = $name(&mut memory, guest, $($argument),*);
                answer.map(|answer| answer.err().unwrap_or(errno::SUCCESS))
            })?;
        )*};
    }
    /// Adds substitutes for WASI functions that take a file descriptor, and are not supported. They
    /// ignore their other arguments. `$errno` gives the error number for an open descriptor.
    macro_rules! refuse {
        ($($name:literal(fd, $($type:ty),*) = $errno:expr;)*) => {$(
            linker.func_wrap(WASI, $name, |caller: Caller<'_, Guest>, fd: u32, $(_: $type),*| {
                caller.data().files.get(fd).map_or(errno::BADF, $errno)
            })?;
        )*};
    }
    offer! {
        args_get(list: u32, buffer: u32);
        args_sizes_get(count: u32, bytes: u32);
        environ_get(list: u32, buffer: u32);
        environ_sizes_get(count: u32, bytes: u32);
        clock_res_get(clock: u32, result: u32);
        clock_time_get(clock: u32, precision: u64, result: u32);
        random_get(buffer: u32, len: u32);
        sched_yield();
        fd_read(fd: u32, iovs: u32, count: u32, result: u32);
        fd_pread(fd: u32, iovs: u32, count: u32, offset: u64, result: u32);
        fd_write(fd: u32, iovs: u32, count: u32, result: u32);
        fd_pwrite(fd: u32, iovs: u32, count: u32, offset: u64, result: u32);
        fd_seek(fd: u32, offset: i64, whence: u32, result: u32);
        fd_tell(fd: u32, result: u32);
        fd_close(fd: u32);
        fd_renumber(fd: u32, to: u32);
        fd_advise(fd: u32, offset: u64, len: u64, advice: u32);
        fd_allocate(fd: u32, offset: u64, len: u64);
        fd_datasync(fd: u32);
        fd_sync(fd: u32);
        fd_fdstat_get(fd: u32, result: u32);
        fd_fdstat_set_flags(fd: u32, flags: u32);
        fd_filestat_get(fd: u32, result: u32);
        fd_filestat_set_size(fd: u32, len: u64);
        fd_filestat_set_times(fd: u32, accessed: u64, modified: u64, flags: u32);
        fd_prestat_get(fd: u32, result: u32);
        fd_prestat_dir_name(fd: u32, path: u32, len: u32);
        fd_readdir(fd: u32, buffer: u32, len: u32, cookie: u64, result: u32);
        path_create_directory(fd: u32, path: u32, len: u32);
        path_filestat_get(fd: u32, flags: u32, path: u32, len: u32, result: u32);
        path_filestat_set_times(fd: u32, flags: u32, path: u32, len: u32, accessed: u64, modified: u64, times: u32);
        path_link(fd: u32, flags: u32, path: u32, len: u32, to: u32, new_path: u32, new_len: u32);
        path_open(fd: u32, flags: u32, path: u32, len: u32, how: u32, rights: u64, inheriting: u64, fd_flags: u32, result: u32);
        path_readlink(fd: u32, path: u32, len: u32, buffer: u32, buffer_len: u32, result: u32);
        path_remove_directory(fd: u32, path: u32, len: u32);
        path_rename(fd: u32, path: u32, len: u32, to: u32, new_path: u32, new_len: u32);
        path_symlink(target: u32, target_len: u32, fd: u32, path: u32, len: u32);
        path_unlink_file(fd: u32, path: u32, len: u32);
    }
    refuse! {
        "fd_fdstat_set_rights"(fd, u64, u64) = |_| errno::NOTSUP;
        "sock_accept"(fd, u32, u32) = no_socket;
        "sock_recv"(fd, u32, u32, u32, u32, u32) = no_socket;
        "sock_send"(fd, u32, u32, u32, u32) = no_socket;
        "sock_shutdown"(fd, u32) = no_socket;
    }
    linker.func_wrap(WASI, "proc_raise", |_signal: u32| errno::NOTSUP)?;
    Ok(())
}

/// Returns the error number of the functions for sockets. They take descriptors that carry bytes, so
/// that of a folder is bad, as it is for writing. A program that expects a socket behind the standard
/// streams finds the root folder there.
fn no_socket(open: &Open) -> i32 {
    if open.kind == Kind::Folder { errno::BADF } else { errno::NOTSOCK }
}

/// Works like `?`, but returns the error number to the sandboxed program.
macro_rules! attempt {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(errno) => return Ok(Err(errno)),
        }
    };
}
pub(super) use attempt;

/// Returns the first non-empty buffer of a WASI call, cut to the maximum length per call.
fn first_piece(
    memory: &Memory<'_>,
    iovs: u32,
    count: u32,
) -> wasmtime::Result<Result<(u32, u32), i32>> {
    if count > PIECES {
        return Ok(Err(errno::INVAL));
    }
    for number in 0..count {
        let entry = iovs.wrapping_add(8 * number);
        let (at, len) = (memory.u32(entry)?, memory.u32(entry.wrapping_add(4))?);
        if len > 0 {
            return Ok(Ok((at, len.min(PIECE_BYTES))));
        }
    }
    Ok(Ok((0, 0)))
}

fn fd_read(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = *attempt!(guest.files.get(fd));
    let read = attempt!(read(guest, open, memory.slice(at, len)?, open.position)?);
    if open.kind == Kind::File {
        attempt!(guest.files.get_mut(fd)).position += read as u64;
    }
    memory.write(result, &(read as u32).to_le_bytes()).map(Ok)
}

fn fd_pread(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    offset: u64,
    result: u32,
) -> Answer {
    let (at, len) = attempt!(first_piece(memory, iovs, count)?);
    let open = attempt!(seekable(guest, fd));
    let read = attempt!(read(guest, open, memory.slice(at, len)?, offset)?);
    memory.write(result, &(read as u32).to_le_bytes()).map(Ok)
}

/// Reads bytes of an open file from offset `at` on, or of a device.
fn read(
    guest: &mut Guest,
    open: Open,
    into: &mut [u8],
    at: u64,
) -> wasmtime::Result<Result<usize, i32>> {
    if !open.read {
        return Ok(Err(errno::BADF));
    }
    match open.kind {
        Kind::Device(Device::Stdin) => return Ok(Ok(guest.stdio.read(into)?)),
        Kind::Device(Device::Stdout | Device::Stderr) => return Ok(Err(errno::BADF)),
        Kind::Device(Device::Null) => return Ok(Ok(0)),
        Kind::Device(Device::Zero) => into.fill(0),
        // The next bytes that `random_get` would return.
        Kind::Device(Device::Random) => guest.random.fill_bytes(into),
        Kind::File | Kind::Folder | Kind::Link => {
            return unless_unreadable(guest.files.tree().read(open.inode, into, at));
        }
    }
    Ok(Ok(into.len()))
}

/// Ends the program if this machine cannot read a data file. A program that coped with an error
/// number would give another output than elsewhere.
fn unless_unreadable(result: Result<usize, i32>) -> wasmtime::Result<Result<usize, i32>> {
    if result == Err(errno::IO) {
        let error = io::Error::other("this machine cannot read a data file");
        return Err(wasmtime::Error::new(Breach::Input(error)));
    }
    Ok(result)
}

fn fd_write(
    memory: &mut Memory<'_>,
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
    let written = attempt!(write(memory, guest, open, (at, len), position)?);
    if open.kind == Kind::File {
        attempt!(guest.files.get_mut(fd)).position = position + written as u64;
    }
    memory.write(result, &(written as u32).to_le_bytes()).map(Ok)
}

fn fd_pwrite(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    fd: u32,
    iovs: u32,
    count: u32,
    offset: u64,
    result: u32,
) -> Answer {
    let piece = attempt!(first_piece(memory, iovs, count)?);
    let open = attempt!(seekable(guest, fd));
    let written = attempt!(write(memory, guest, open, piece, offset)?);
    memory.write(result, &(written as u32).to_le_bytes()).map(Ok)
}

/// Writes bytes of the program's memory to an open file from offset `to` on, or to a device.
fn write(
    memory: &Memory<'_>,
    guest: &mut Guest,
    open: Open,
    (at, len): (u32, u32),
    to: u64,
) -> wasmtime::Result<Result<usize, i32>> {
    let bytes = memory.bytes(at, len)?;
    if !open.write {
        return Ok(Err(errno::BADF));
    }
    match open.kind {
        Kind::Device(Device::Stdout) => guest.stdio.print(bytes)?,
        Kind::Device(Device::Stderr) if guest.watch.progress.record(bytes) => {}
        Kind::Device(Device::Stderr) => guest.stdio.complain(bytes),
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
pub(super) fn seekable(guest: &Guest, fd: u32) -> Result<Open, i32> {
    match *guest.files.get(fd)? {
        Open { kind: Kind::Device(Device::Stdin | Device::Stdout | Device::Stderr), .. } => {
            Err(errno::SPIPE)
        }
        open => Ok(open),
    }
}

fn fd_seek(
    memory: &mut Memory<'_>,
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

fn fd_tell(memory: &mut Memory<'_>, guest: &mut Guest, fd: u32, result: u32) -> Answer {
    fd_seek(memory, guest, fd, 0, 1, result)
}

fn fd_close(_: &mut Memory<'_>, guest: &mut Guest, fd: u32) -> Answer {
    attempt!(guest.files.close(fd));
    guest.count_files(false).map(Ok)
}

fn fd_renumber(_: &mut Memory<'_>, guest: &mut Guest, fd: u32, to: u32) -> Answer {
    attempt!(guest.files.renumber(fd, to));
    guest.count_files(false).map(Ok)
}

fn fd_advise(
    memory: &mut Memory<'_>,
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
fn fd_allocate(_: &mut Memory<'_>, guest: &mut Guest, fd: u32, offset: u64, len: u64) -> Answer {
    let open = attempt!(seekable(guest, fd));
    if !open.write {
        return Ok(Err(errno::BADF));
    }
    if open.kind != Kind::File {
        return Ok(Err(errno::NODEV));
    }
    let Some(end) = offset.checked_add(len).filter(|_| len > 0) else {
        return Ok(Err(errno::INVAL));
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

fn fd_datasync(memory: &mut Memory<'_>, guest: &mut Guest, fd: u32) -> Answer {
    fd_sync(memory, guest, fd)
}

fn fd_sync(_: &mut Memory<'_>, guest: &mut Guest, fd: u32) -> Answer {
    // Files in memory need no disk.
    Ok(guest.files.get(fd).map(drop))
}

fn fd_filestat_set_size(_: &mut Memory<'_>, guest: &mut Guest, fd: u32, len: u64) -> Answer {
    let open = *attempt!(guest.files.get(fd));
    if !open.write || open.kind != Kind::File {
        return Ok(Err(errno::INVAL));
    }
    guest.change(|files| files.tree().set_len(open.inode, len))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
