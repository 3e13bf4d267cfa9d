//! Implementation for Windows 10 and later.

#![allow(unsafe_code, reason = "the functions of Windows are those of C")]

pub mod channel;
pub mod confine;
pub mod error;
pub mod file;
pub mod last_word;
pub mod machine;
pub mod memory;
pub mod names;
pub mod place;
pub mod private;
pub mod process;
mod security;
pub mod signal;
pub mod socket;
pub mod stdio;
pub mod testing;

use std::ffi::OsStr;
use std::io;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::io::{FromRawHandle, OwnedHandle};

use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE};

/// Converts the result of a function that returns zero after an error.
fn check(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Converts the result of a function that opens a handle.
///
/// # Safety
/// Nothing else may own the handle.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() || handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is valid, and the caller has guaranteed the rest.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

/// Returns a text in UTF-16, with a zero at its end.
fn wide(text: impl AsRef<OsStr>) -> Vec<u16> {
    text.as_ref().encode_wide().chain([0]).collect()
}
