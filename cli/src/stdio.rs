//! Standard output and standard error of this command.
//!
//! The standard library loses output in two cases. While a pipe is full, it may refuse bytes
//! instead of blocking, because another process that uses the pipe has set it so, such as a shell
//! or Node.js. A standard output that is closed takes all bytes, because the library has replaced
//! it with `/dev/null`. Therefore, everything that this command prints passes through this module.

use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, fcntl_getfd};

use crate::fail::Fail;

/// True if standard output was closed when this process started.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Function that the system calls before the standard library replaces closed streams.
#[used]
#[allow(unsafe_code, reason = "no safe code runs before `main`")]
#[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = check_stdout;

extern "C" fn check_stdout() {
    IS_CLOSED.store(fcntl_getfd(rustix::stdio::stdout()).is_err(), Relaxed);
}

/// Unbuffered writer that waits while a pipe is full, even if the pipe does not block.
#[derive(Clone, Copy, Debug)]
pub struct PatientWriter<T>(T);

/// Writer to standard output or standard error.
pub type StdWriter = PatientWriter<BorrowedFd<'static>>;

impl<T: AsFd> Write for PatientWriter<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match rustix::io::write(&self.0, bytes) {
                Err(Errno::AGAIN) => {
                    let waited = poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], None);
                    if let Err(error) = waited
                        && error != Errno::INTR
                    {
                        return Err(error.into());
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

/// Returns a writer to standard output.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn stdout() -> io::Result<StdWriter> {
    if IS_CLOSED.load(Relaxed) {
        return Err(io::Error::other("it is closed"));
    }
    Ok(PatientWriter(rustix::stdio::stdout()))
}

/// Returns a writer to standard error.
pub fn stderr() -> StdWriter {
    PatientWriter(rustix::stdio::stderr())
}

/// Prints a text to standard output.
///
/// # Errors
/// Returns an error if standard output is closed or cannot be written.
pub fn print(text: &[u8]) -> Result<(), Fail> {
    stdout().and_then(|mut to| to.write_all(text)).map_err(unwritten)
}

/// Returns the error for a standard output that cannot be written. It has no message if the reader
/// has closed the pipe: the command then ends as if the signal SIGPIPE had ended it.
pub fn unwritten(error: io::Error) -> Fail {
    if error.kind() == ErrorKind::BrokenPipe {
        return Fail::new("", "").of_kind(essaim::run::ErrorKind::OutputClosed);
    }
    let hint = "check the file or program that receives standard output";
    Fail::new(format!("cannot write to standard output: {error}"), hint)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_full_pipe_that_does_not_block_loses_no_byte() {
        let (to, mut from) = UnixStream::pair().unwrap();
        to.set_nonblocking(true).unwrap();
        rustix::net::sockopt::set_socket_send_buffer_size(&to, 4_096).unwrap();
        let text: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        let reader = std::thread::spawn(move || {
            let mut read = Vec::new();
            from.read_to_end(&mut read).map(|_| read)
        });
        PatientWriter(&to).write_all(&text).unwrap();
        drop(to);
        assert!(reader.join().unwrap().unwrap() == text);
    }
}
