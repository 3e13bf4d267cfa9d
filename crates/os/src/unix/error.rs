//! Causes of errors, by their numbers (errno).

use std::error::Error;
use std::io;

use rustix::io::Errno;

/// True if this process, or the system, can open no more files.
pub fn is_out_of_files(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// True if a file system has no locks, like some on a network.
pub fn lacks_locks(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOLCK | Errno::NOTSUP))
}

/// True if a device no longer answers, like a terminal that was closed.
pub fn is_device_lost(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// True if a library's error is that of a system call.
pub fn is_of_the_system(error: &(dyn Error + 'static)) -> bool {
    error.is::<Errno>() || error.is::<io::Error>()
}
