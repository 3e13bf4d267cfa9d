//! Named pipe between a process and its child. The child's end is its standard input.
//!
//! The parent copies handles of files into the child. Each of its messages begins with the number of
//! bytes and the number of handles, and then has the handles, all as u64 in little endian.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::{AsHandle, AsRawHandle, FromRawHandle, OwnedHandle};
use std::process::{Child, Stdio};
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    DuplicateHandle, ERROR_BROKEN_PIPE, ERROR_IO_PENDING, ERROR_NO_DATA, ERROR_OPERATION_ABORTED,
    ERROR_PIPE_NOT_CONNECTED, HANDLE, WAIT_OBJECT_0,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_FIRST_PIPE_INSTANCE, FILE_FLAG_OVERLAPPED, FILE_GENERIC_READ, PIPE_ACCESS_DUPLEX,
    ReadFile, WriteFile,
};
use windows_sys::Win32::System::IO::{CancelIoEx, GetOverlappedResult, OVERLAPPED};
use windows_sys::Win32::System::Pipes::{CreateNamedPipeW, PIPE_REJECT_REMOTE_CLIENTS};
use windows_sys::Win32::System::Threading::{
    CreateEventW, GetCurrentProcess, INFINITE, WaitForSingleObject,
};

use super::error::is_among;
use super::security::Descriptor;
use super::socket::unused_name;
use super::stdio::stdin_file;
use super::{check, owned, wide};
use crate::common::FILES;

/// Length of the pipe's buffer in each direction, and maximum length of one transfer, in bytes.
const BUFFER_BYTES: u32 = 256 << 10;

/// End of a pipe. Its transfers are overlapped: otherwise, a thread that waits for bytes would block
/// those that write.
#[derive(Debug)]
struct Pipe {
    handle: OwnedHandle,
    /// Timeout for reading, in milliseconds.
    timeout: AtomicU32,
}

impl Pipe {
    fn new(handle: impl Into<OwnedHandle>) -> Pipe {
        Pipe { handle: handle.into(), timeout: INFINITE.into() }
    }

    /// Lets `start` begin a transfer, and returns the number of bytes when it has ended.
    fn transfer(
        &self,
        millis: u32,
        start: impl FnOnce(HANDLE, *mut OVERLAPPED) -> i32,
    ) -> io::Result<usize> {
        let pipe = self.handle.as_raw_handle();
        let mut len = 0;
        // SAFETY: the function does not return while the system uses `state` or the caller's buffer.
        let ended = unsafe {
            let event = owned(CreateEventW(null(), 1, 0, null()))?;
            let mut state = OVERLAPPED { hEvent: event.as_raw_handle(), ..<_>::default() };
            match check(start(pipe, &raw mut state)) {
                Err(error) if !is_among(&error, &[ERROR_IO_PENDING]) => Err(error),
                started => {
                    if started.is_err()
                        && WaitForSingleObject(state.hEvent, millis) != WAIT_OBJECT_0
                    {
                        CancelIoEx(pipe, &raw const state);
                    }
                    check(GetOverlappedResult(pipe, &raw const state, &raw mut len, 1))
                }
            }
        };
        ended.map(|()| len as usize).map_err(|error| match error {
            _ if is_among(&error, &[ERROR_OPERATION_ABORTED]) => ErrorKind::TimedOut.into(),
            _ if is_among(
                &error,
                &[ERROR_BROKEN_PIPE, ERROR_NO_DATA, ERROR_PIPE_NOT_CONNECTED],
            ) =>
            {
                ErrorKind::BrokenPipe.into()
            }
            _ => error,
        })
    }
}

impl Read for &Pipe {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let len = into.len().min(BUFFER_BYTES as usize) as u32;
        // SAFETY: the buffer has at least `len` bytes, and outlives the transfer.
        let read =
            |pipe, state| unsafe { ReadFile(pipe, into.as_mut_ptr(), len, null_mut(), state) };
        match self.transfer(self.timeout.load(Relaxed), read) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(0),
            read => read,
        }
    }
}

impl Write for &Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(BUFFER_BYTES as usize) as u32;
        // SAFETY: the buffer has at least `len` bytes, and outlives the transfer.
        let write =
            |pipe, state| unsafe { WriteFile(pipe, bytes.as_ptr(), len, null_mut(), state) };
        self.transfer(INFINITE, write)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The parent's end of a channel. It receives bytes, but no files.
#[derive(Debug)]
pub struct ToChild {
    pipe: Pipe,
    child: Option<OwnedHandle>,
}

impl ToChild {
    /// Returns none: a child sends no open files here.
    pub fn file(&mut self) -> Option<File> {
        None
    }

    /// Creates a channel. Returns this end, and the standard input with which the child must start.
    pub fn new() -> io::Result<(ToChild, Stdio)> {
        let name = unused_name();
        let descriptor = Descriptor::of_pipe()?;
        let mode = PIPE_ACCESS_DUPLEX | FILE_FLAG_OVERLAPPED | FILE_FLAG_FIRST_PIPE_INSTANCE;
        // SAFETY: the name ends with a zero, and the call returns a new handle.
        let ours = unsafe {
            owned(CreateNamedPipeW(
                wide(&name).as_ptr(),
                mode,
                PIPE_REJECT_REMOTE_CLIENTS,
                1,
                BUFFER_BYTES,
                BUFFER_BYTES,
                0,
                &descriptor.attributes(),
            ))
        }?;
        // The pipe has one instance, so nobody else can open it afterwards.
        let theirs = super::private::options().custom_flags(FILE_FLAG_OVERLAPPED).open(name)?;
        Ok((ToChild { pipe: Pipe::new(ours), child: None }, theirs.into()))
    }

    /// Names the child that has the other end. Files can be sent only afterwards.
    pub fn connect(&mut self, child: &Child) -> io::Result<()> {
        self.child = Some(child.as_handle().try_clone_to_owned()?);
        Ok(())
    }

    /// Sends all of `bytes`, and at most [`FILES`] open files with the first byte. The child can
    /// only read the files.
    pub fn send<'a>(
        &self,
        bytes: &[u8],
        files: impl IntoIterator<Item = &'a File>,
    ) -> io::Result<()> {
        let files: Vec<&File> = files.into_iter().collect();
        if files.len() > FILES {
            let message = format!("{} files at once", files.len());
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        let mut message = [bytes.len() as u64, files.len() as u64].map(u64::to_le_bytes).concat();
        for file in files {
            // A child that has ended takes no handles.
            message.extend(self.copy(file).ok_or(ErrorKind::BrokenPipe)?.to_le_bytes());
        }
        message.extend_from_slice(bytes);
        (&self.pipe).write_all(&message)
    }

    /// Gives the child a handle of a file, and returns its number there.
    fn copy(&self, file: &File) -> Option<u64> {
        let child = self.child.as_ref()?.as_raw_handle();
        let mut copy = null_mut();
        // SAFETY: the handles are open, and the call writes only to `copy`.
        let is_copied = unsafe {
            let me = GetCurrentProcess();
            let file = file.as_raw_handle();
            DuplicateHandle(me, file, child, &raw mut copy, FILE_GENERIC_READ, 0, 0) != 0
        };
        is_copied.then_some(copy as u64)
    }

    /// Sets the time after which a read fails with [`ErrorKind::TimedOut`].
    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.pipe.timeout.store(timeout.as_millis().try_into().unwrap_or(INFINITE), Relaxed);
        Ok(())
    }
}

impl Read for ToChild {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (&self.pipe).read(into)
    }
}

/// The child's end of a channel, for reading. It collects the open files that arrive.
#[derive(Debug)]
pub struct FromParent {
    pipe: Pipe,
    files: VecDeque<File>,
    /// Number of bytes that are left of the current message.
    left: u64,
}

impl FromParent {
    /// Opens the channel with which this process was started.
    pub fn open() -> io::Result<FromParent> {
        Ok(FromParent { pipe: Pipe::new(stdin_file()?), files: VecDeque::new(), left: 0 })
    }

    /// Removes and returns the open file received first.
    pub fn file(&mut self) -> Option<File> {
        self.files.pop_front()
    }

    fn numbers<const N: usize>(&self) -> io::Result<[u64; N]> {
        let mut bytes = [[0; 8]; N];
        (&self.pipe).read_exact(bytes.as_flattened_mut()).map(|()| bytes.map(u64::from_le_bytes))
    }
}

impl Read for FromParent {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            let [len, files] = match self.numbers() {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                numbers => numbers?,
            };
            for _ in 0..files {
                let [handle] = self.numbers()?;
                // SAFETY: the parent has made this handle for this process, and names it once.
                self.files.push_back(unsafe { File::from_raw_handle(handle as HANDLE) });
            }
            self.left = len;
        }
        let len = (&self.pipe).take(self.left).read(into)?;
        self.left -= len as u64;
        Ok(len)
    }
}

/// The child's end of a channel, for writing.
#[derive(Debug)]
pub struct ToParent(Pipe);

impl Write for &ToParent {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&self.0).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens the child's end of the channel with which this process was started, for writing.
pub fn to_parent() -> io::Result<ToParent> {
    Ok(ToParent(Pipe::new(stdin_file()?)))
}
