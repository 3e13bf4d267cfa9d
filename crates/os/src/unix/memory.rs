//! Mappings of memory, and advice about them.

#![allow(unsafe_code, reason = "there is no safe way to pages, or to the C library's allocator")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// Replaces `len` bytes of memory by a copy-on-write mapping of the beginning of `file`, or by zeros
/// if there is no file. `start` and `len` must be multiples of the system's page length.
///
/// # Safety
/// The caller must own these pages, and nothing may use them during the call. Access to a page
/// beyond the end of the file ends the process.
#[inline]
pub unsafe fn replace_pages(start: *mut u8, len: usize, file: Option<&File>) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    let (flags, file) = file.map_or((libc::MAP_ANON, -1), |file| (0, file.as_raw_fd()));
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = flags | libc::MAP_PRIVATE | libc::MAP_FIXED;
    // SAFETY: the caller guarantees that nothing else lies in this range.
    let start = unsafe { libc::mmap(start.cast(), len, access, flags, file, 0) };
    if start == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Requests large pages for `len` bytes of address space. The system may refuse.
#[inline]
pub fn prefer_large_pages(start: *mut u8, len: usize) {
    #[cfg(linux)]
    // SAFETY: the call changes only the size of the pages, and a refusal has no effect.
    let _ = unsafe { libc::madvise(start.cast(), len, libc::MADV_HUGEPAGE) };
    let _ = (start, len);
}

/// Returns free memory of this process to the system. Allocators other than that of glibc do this
/// by themselves, or not at all.
pub fn return_free() {
    #[cfg(all(linux, target_env = "gnu"))]
    // SAFETY: the call does not change memory that is in use.
    let _ = unsafe { libc::malloc_trim(0) };
}
