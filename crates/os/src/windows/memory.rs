//! Pages of memory. Windows maps no file into address space that is reserved already.

use std::fs::File;
use std::io;

use windows_sys::Win32::System::Memory::{
    MEM_COMMIT, MEM_DECOMMIT, PAGE_READWRITE, VirtualAlloc, VirtualFree,
};

use super::check;
use crate::common::AtOffset;

/// Replaces `len` bytes of memory by a copy of the beginning of `file`, or by zeros if there is no
/// file. `start` and `len` must be multiples of the system's page length.
///
/// # Safety
/// The caller must own these pages, and nothing may use them during the call.
pub unsafe fn replace_pages(start: *mut u8, len: usize, file: Option<&File>) -> io::Result<()> {
    // SAFETY: the caller guarantees that nothing else lies in this range.
    unsafe {
        match file {
            _ if len == 0 => Ok(()),
            Some(file) => file.read_exact_at(std::slice::from_raw_parts_mut(start, len), 0),
            None => {
                check(VirtualFree(start.cast(), len, MEM_DECOMMIT))?;
                let pages = VirtualAlloc(start.cast(), len, MEM_COMMIT, PAGE_READWRITE);
                check((!pages.is_null()).into())
            }
        }
    }
}

/// Does nothing: large pages need a privilege.
pub fn prefer_large_pages(_start: *mut u8, _len: usize) {}

/// Does nothing: the allocator returns free memory by itself.
pub fn return_free() {}
