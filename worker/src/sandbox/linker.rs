//! List of all functions that a program may import: those of WASI preview 1.

use wasmtime::{Caller, Linker};

use super::WASI;
use super::descriptors::{
    fd_advise, fd_allocate, fd_close, fd_datasync, fd_filestat_set_size, fd_pread, fd_pwrite,
    fd_read, fd_renumber, fd_seek, fd_sync, fd_tell, fd_write,
};
use super::errno::{self, Answer};
use super::files::Open;
use super::guest::{self, Guest};
use super::metadata::{
    fd_fdstat_get, fd_fdstat_set_flags, fd_filestat_get, fd_filestat_set_times,
    fd_prestat_dir_name, fd_prestat_get, fd_readdir,
};
use super::paths::{
    path_create_directory, path_filestat_get, path_filestat_set_times, path_link, path_open,
    path_readlink, path_remove_directory, path_rename, path_symlink, path_unlink_file,
};
use super::poll::poll_oneoff;
use super::surroundings::{
    args_get, args_sizes_get, clock_res_get, clock_time_get, environ_get, environ_sizes_get,
    random_get, sched_yield,
};
use super::tree::Kind;
use crate::limits::Breach;

/// Returns a linker with every function that a program may import.
pub(crate) fn linker(engine: &wasmtime::Engine) -> wasmtime::Result<Linker<Guest>> {
    let mut linker = Linker::new(engine);
    /// Adds WASI functions to the linker. Each is written as a function of (memory, guest,
    /// arguments).
    macro_rules! offer {
        ($($name:ident($($argument:ident: $type:ty),*);)*) => {$(
            linker.func_wrap(WASI, stringify!($name), |mut caller: Caller<'_, Guest>, $($argument: $type),*| {
                let (mut memory, guest) = guest::of_caller(&mut caller)?;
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
    linker.func_wrap(WASI, "proc_exit", |status: i32| -> wasmtime::Result<()> {
        Err(wasmtime::Error::new(Breach::Exit(status)))
    })?;
    linker.func_wrap(WASI, "poll_oneoff", poll_oneoff)?;
    Ok(linker)
}

/// Returns the error number of the functions for sockets. They take descriptors that carry bytes, so
/// that of a folder is bad, as it is for writing. A program that expects a socket behind the standard
/// streams finds the root folder there.
fn no_socket(open: &Open) -> i32 {
    if open.kind == Kind::Folder { errno::BADF } else { errno::NOTSOCK }
}
