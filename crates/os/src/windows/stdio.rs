//! Standard streams, by their handles. Files and pipes get bytes, and the console gets text.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::mem::ManuallyDrop;
use std::os::windows::io::{AsHandle, AsRawHandle, FromRawHandle};
use std::path::PathBuf;

use windows_sys::Win32::Foundation::ERROR_PIPE_NOT_CONNECTED;
use windows_sys::Win32::System::Console::{
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, SetConsoleMode,
};

use super::error::is_among;

/// Unbuffered writer to standard output or standard error.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    is_stdout: bool,
}

impl Writer {
    /// Returns a writer to standard output. Fails if this process has none.
    pub fn stdout() -> io::Result<Writer> {
        if io::stdout().as_raw_handle().is_null() {
            return Err(io::Error::other("it is closed"));
        }
        Ok(Writer { is_stdout: true })
    }

    /// Returns a writer to standard error.
    pub fn stderr() -> Writer {
        Writer { is_stdout: false }
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_stdout { write(io::stdout(), bytes) } else { write(io::stderr(), bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write(mut to: impl Write + AsRawHandle + IsTerminal, bytes: &[u8]) -> io::Result<usize> {
    let handle = to.as_raw_handle();
    if to.is_terminal() {
        let mut mode = 0;
        // SAFETY: the calls write only to `mode`. An old console shows colours as text.
        unsafe {
            if GetConsoleMode(handle, &raw mut mode) != 0 {
                SetConsoleMode(handle, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING);
            }
        }
        // The standard library converts the text to UTF-16, whatever the code page is.
        return to.write(bytes).and_then(|written| to.flush().map(|()| written));
    }
    // SAFETY: the handle stays open, and the file is not dropped.
    let mut file = ManuallyDrop::new(unsafe { File::from_raw_handle(handle) });
    file.write(bytes).map_err(|error| match is_among(&error, &[ERROR_PIPE_NOT_CONNECTED]) {
        true => ErrorKind::BrokenPipe.into(),
        false => error,
    })
}

/// Returns a second handle of standard input.
pub fn stdin_file() -> io::Result<File> {
    io::stdin().as_handle().try_clone_to_owned().map(File::from)
}

/// Returns a second handle of standard output.
pub fn stdout_file() -> io::Result<File> {
    io::stdout().as_handle().try_clone_to_owned().map(File::from)
}

/// Opens standard error as a file.
pub fn stderr_file() -> io::Result<File> {
    io::stderr().as_handle().try_clone_to_owned().map(File::from)
}

/// Returns a path of the file from which standard input is redirected, if there is one.
pub fn stdin_path() -> Option<PathBuf> {
    super::file::path_of(&stdin_file().ok()?)
}

/// True if standard input is a terminal that this process can read without being stopped.
pub fn is_in_foreground() -> bool {
    io::stdin().is_terminal()
}
