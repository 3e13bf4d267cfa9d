//! Causes of errors, by their numbers.

use std::error::Error;
use std::io;

use windows_sys::Win32::Foundation::{
    ERROR_INVALID_FUNCTION, ERROR_INVALID_HANDLE, ERROR_NOT_SUPPORTED, ERROR_PIPE_NOT_CONNECTED,
    ERROR_TOO_MANY_OPEN_FILES,
};

pub(super) fn is_among(error: &io::Error, numbers: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|number| numbers.contains(&number.cast_unsigned()))
}

/// True if this process, or the system, can open no more files.
pub fn is_out_of_files(error: &io::Error) -> bool {
    is_among(error, &[ERROR_TOO_MANY_OPEN_FILES])
}

/// True if a file system has no locks, like some on a network.
pub fn lacks_locks(error: &io::Error) -> bool {
    is_among(error, &[ERROR_NOT_SUPPORTED, ERROR_INVALID_FUNCTION])
}

/// True if a device no longer answers, like a console that was closed.
pub fn is_device_lost(error: &io::Error) -> bool {
    is_among(error, &[ERROR_INVALID_HANDLE, ERROR_PIPE_NOT_CONNECTED])
}

/// True if a library's error is that of a system call.
pub fn is_of_the_system(error: &(dyn Error + 'static)) -> bool {
    error.is::<io::Error>()
}
