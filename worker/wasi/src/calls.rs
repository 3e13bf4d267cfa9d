//! Functions that a program may import: those of WASI preview 1. An engine lists them with
//! [`functions!`](crate::functions).

#![allow(missing_docs, reason = "WASI defines these functions")]

pub use crate::descriptors::*;
pub use crate::errno::Answer;
pub use crate::metadata::*;
pub use crate::paths::*;
pub use crate::poll::*;
pub use crate::surroundings::*;

use crate::errno::{self, attempt};
use crate::guest::Guest;
use crate::tree::Kind;

/// Passes the names and parameters of all functions in [`calls`](crate::calls) to a macro. Those in
/// the first group take the memory and the guest before their parameters, and the others only the
/// guest. Each function returns an [`Answer`].
#[macro_export]
macro_rules! functions {
    ($offer:ident) => {
        $offer! {
            with_memory {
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
                poll_oneoff(subscriptions: u32, events: u32, count: u32, written: u32);
            }
            without_memory {
                fd_fdstat_set_rights(fd: u32, rights: u64, inheriting: u64);
                sock_accept(fd: u32, flags: u32, result: u32);
                sock_recv(fd: u32, iovs: u32, count: u32, flags: u32, len: u32, result: u32);
                sock_send(fd: u32, iovs: u32, count: u32, flags: u32, result: u32);
                sock_shutdown(fd: u32, how: u32);
                proc_raise(signal: u32);
            }
        }
    };
}

/// Returns the number that a program receives as the result of a function.
#[must_use]
pub fn number_of(result: Result<(), i32>) -> i32 {
    result.err().unwrap_or(errno::SUCCESS)
}

pub fn proc_raise(_: &mut Guest, _signal: u32) -> Answer {
    Ok(Err(errno::NOTSUP))
}

pub fn fd_fdstat_set_rights(guest: &mut Guest, fd: u32, _: u64, _: u64) -> Answer {
    Ok(guest.files.get(fd).and(Err(errno::NOTSUP)))
}

pub fn sock_accept(guest: &mut Guest, fd: u32, _: u32, _: u32) -> Answer {
    sock_shutdown(guest, fd, 0)
}

pub fn sock_recv(guest: &mut Guest, fd: u32, _: u32, _: u32, _: u32, _: u32, _: u32) -> Answer {
    sock_shutdown(guest, fd, 0)
}

pub fn sock_send(guest: &mut Guest, fd: u32, _: u32, _: u32, _: u32, _: u32) -> Answer {
    sock_shutdown(guest, fd, 0)
}

/// Fails as all functions for sockets do. They take descriptors that carry bytes, so that of a folder
/// is bad, as it is for writing. A program that expects a socket behind the standard streams finds
/// the root folder there.
pub fn sock_shutdown(guest: &mut Guest, fd: u32, _: u32) -> Answer {
    let is_folder = attempt!(guest.files.get(fd)).kind == Kind::Folder;
    Ok(Err(if is_folder { errno::BADF } else { errno::NOTSOCK }))
}
