//! Locks that a program has taken on another machine.

use std::fs::File;
use std::io;
use std::path::Path;

use crate::attributes::{Lock, open_without_links};

/// Takes a lock on all of a file or folder, unless another process is in its way. The lock lasts as long as the returned file.
///
/// # Errors
/// Returns an error of the kind `WouldBlock` if another process is.
pub fn take_lock(path: &Path, lock: Lock) -> io::Result<File> {
    let file = open_without_links(path)?;
    #[cfg(unix)]
    if lock.is_of_range {
        let file = if lock.is_exclusive { File::options().write(true).open(path)? } else { file };
        return lock_range(&file, lock.is_exclusive).map(|()| file);
    }
    let take = if lock.is_exclusive { crate::file::try_lock } else { crate::file::try_lock_shared };
    take(&file)?;
    Ok(file)
}

/// Locks all bytes of an open file. A lock of the process would end with any other handle of the file.
#[cfg(unix)]
#[allow(unsafe_code, reason = "no crate in use has the locks of open files")]
fn lock_range(file: &File, is_exclusive: bool) -> io::Result<()> {
    // SAFETY: the structure consists of numbers, and the call only reads it.
    let result = unsafe {
        let mut range: libc::flock = std::mem::zeroed();
        range.l_type = (if is_exclusive { libc::F_WRLCK } else { libc::F_RDLCK }) as _;
        libc::fcntl(std::os::fd::AsRawFd::as_raw_fd(file), libc::F_OFD_SETLK, &raw const range)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
