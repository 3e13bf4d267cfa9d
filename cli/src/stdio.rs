//! Standard output and standard error of this command.
//!
//! The standard library loses output in two cases. While a pipe is full, it may refuse bytes
//! instead of blocking, because another process that uses the pipe has set it so, such as a shell
//! or Node.js. A standard output that is closed takes all bytes, because the library has replaced
//! it with `/dev/null`. Therefore, everything that this command prints passes through this module.

use std::io::{self, ErrorKind, Write};

use crate::fail::Fail;

pub use essaim_os::stdio::Writer as StdWriter;

/// Returns a writer to standard output.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn stdout() -> io::Result<StdWriter> {
    StdWriter::stdout()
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
        return Fail::new("", "").of_kind(essaim_run::ErrorKind::OutputClosed);
    }
    let hint = "check the file or program that receives standard output";
    Fail::new(format!("cannot write to standard output: {error}"), hint)
}
