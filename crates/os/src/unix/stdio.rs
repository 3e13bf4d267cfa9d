//! Standard streams, by their descriptors.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, fcntl_getfd};
use rustix::stdio::{stderr, stdin, stdout};

/// True if standard output was closed when this process started.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Function that the system calls before the standard library replaces closed streams.
#[used]
#[allow(unsafe_code, reason = "no safe code runs before `main`")]
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = check_stdout;

extern "C" fn check_stdout() {
    IS_CLOSED.store(fcntl_getfd(stdout()).is_err(), Relaxed);
}

/// Unbuffered writer to standard output or standard error. It waits while a pipe is full, even if
/// the pipe does not block.
#[derive(Clone, Copy, Debug)]
pub struct Writer(BorrowedFd<'static>);

impl Writer {
    /// Returns a writer to standard output. Fails if that was closed when this process started.
    pub fn stdout() -> io::Result<Writer> {
        if IS_CLOSED.load(Relaxed) {
            return Err(io::Error::other("it is closed"));
        }
        Ok(Writer(stdout()))
    }

    /// Returns a writer to standard error.
    pub fn stderr() -> Writer {
        Writer(stderr())
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match rustix::io::write(self.0, bytes) {
                Err(Errno::AGAIN) => {
                    match poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], None) {
                        Ok(_) | Err(Errno::INTR) => {}
                        Err(error) => return Err(error.into()),
                    }
                }
                Err(Errno::INTR) => {}
                written => return written.map_err(io::Error::from),
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// True if standard input is a terminal that this process can read without being stopped.
#[allow(unsafe_code, reason = "rustix has this call only with all of termios")]
pub fn is_in_foreground() -> bool {
    // SAFETY: Neither call has a pointer, and a wrong descriptor only gives -1.
    unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) == libc::getpgrp() }
}

/// Returns a second handle of standard input.
pub fn stdin_file() -> io::Result<File> {
    stdin().try_clone_to_owned().map(File::from)
}

/// Returns a second handle of standard output.
pub fn stdout_file() -> io::Result<File> {
    stdout().try_clone_to_owned().map(File::from)
}

/// Opens standard error as a file.
pub fn stderr_file() -> io::Result<File> {
    rustix::stdio::stderr().try_clone_to_owned().map(File::from)
}

/// Returns a path of the file from which standard input is redirected, if there is one.
pub fn stdin_path() -> Option<PathBuf> {
    #[cfg(target_os = "macos")]
    return Some(super::names::name_of_bytes(rustix::fs::getpath(stdin()).ok()?.as_bytes()).into());
    #[cfg(not(target_os = "macos"))]
    std::fs::canonicalize("/dev/stdin").ok()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::Shutdown;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_full_pipe_that_does_not_block_loses_no_byte() {
        let (to, mut from) = UnixStream::pair().unwrap();
        let to: &'static UnixStream = Box::leak(Box::new(to));
        to.set_nonblocking(true).unwrap();
        rustix::net::sockopt::set_socket_send_buffer_size(to, 4_096).unwrap();
        let text: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        let reader = std::thread::spawn(move || {
            let mut read = Vec::new();
            from.read_to_end(&mut read).map(|_| read)
        });
        Writer(to.as_fd()).write_all(&text).unwrap();
        to.shutdown(Shutdown::Write).unwrap();
        assert!(reader.join().unwrap().unwrap() == text);
    }
}
