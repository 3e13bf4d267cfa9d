//! Pair of Unix sockets between a process and its child. The child's end is its standard input. A
//! child that may open nothing receives the files that it reads.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg, sockopt,
};

use super::stdio::stdin_file;
use crate::common::FILES;

/// Flags for sending and for receiving open files. With those of Linux, a closed socket causes no
/// signal, and child processes do not inherit the files.
#[cfg(linux)]
const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;
#[cfg(linux)]
const RECEIVE_FLAGS: RecvFlags = RecvFlags::CMSG_CLOEXEC;
#[cfg(not(linux))]
const SEND_FLAGS: SendFlags = SendFlags::empty();
#[cfg(not(linux))]
const RECEIVE_FLAGS: RecvFlags = RecvFlags::empty();

/// Length of the buffer of a socket on Linux, in bytes. macOS begins with 8 KiB.
const BUFFER_BYTES: usize = 208 << 10;

/// The parent's end of a channel, and the few open files that have arrived there.
#[derive(Debug)]
pub struct ToChild {
    socket: UnixStream,
    files: VecDeque<File>,
}

impl ToChild {
    /// Creates a channel. Returns this end, and the standard input with which the child must start.
    pub fn new() -> io::Result<(ToChild, Stdio)> {
        let (ours, theirs) = UnixStream::pair()?;
        if cfg!(not(linux)) {
            for socket in [&ours, &theirs] {
                // A short buffer is only slower.
                let _ = sockopt::set_socket_send_buffer_size(socket, BUFFER_BYTES);
                let _ = sockopt::set_socket_recv_buffer_size(socket, BUFFER_BYTES);
            }
        }
        Ok((ToChild { socket: ours, files: VecDeque::new() }, OwnedFd::from(theirs).into()))
    }

    /// Names the child that has the other end. Files can be sent only afterwards.
    pub fn connect(&mut self, _child: &Child) -> io::Result<()> {
        Ok(())
    }

    /// Sends all of `bytes`, and at most [`FILES`] open files with the first byte.
    #[inline]
    pub fn send<'a>(
        &self,
        bytes: &[u8],
        files: impl IntoIterator<Item = &'a File>,
    ) -> io::Result<()> {
        let files: Vec<_> = files.into_iter().map(File::as_fd).collect();
        let sent = if files.is_empty() { 0 } else { send(self.socket.as_fd(), bytes, &files)? };
        (&self.socket).write_all(&bytes[sent..])
    }

    /// Removes and returns the open file received first.
    pub fn file(&mut self) -> Option<File> {
        self.files.pop_front()
    }

    /// Sets the time after which a read fails with [`ErrorKind::WouldBlock`] or
    /// [`ErrorKind::TimedOut`]. It must not be zero.
    #[inline]
    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        match self.socket.set_read_timeout(Some(timeout)) {
            // macOS refuses all options once the child has ended. Its last bytes can still be read.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
            set => set,
        }
    }
}

impl Read for ToChild {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = receive(self.socket.as_fd(), into, &mut self.files);
        self.files.truncate(FILES);
        read
    }
}

/// The child's end of a channel, for reading. It collects the open files that arrive.
#[derive(Debug)]
pub struct FromParent {
    from: File,
    files: VecDeque<File>,
}

impl FromParent {
    /// Opens the channel with which this process was started.
    pub fn open() -> io::Result<FromParent> {
        Ok(FromParent { from: stdin_file()?, files: VecDeque::new() })
    }

    /// Removes and returns the open file received first.
    #[inline]
    pub fn file(&mut self) -> Option<File> {
        self.files.pop_front()
    }
}

impl Read for FromParent {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        receive(self.from.as_fd(), into, &mut self.files)
    }
}

/// The child's end of a channel, for writing. A socket of the standard library would write with a
/// call that a confined process must not make.
pub type ToParent = File;

/// Opens the child's end of the channel with which this process was started, for writing.
pub fn to_parent() -> io::Result<ToParent> {
    stdin_file()
}

/// Sends open files with the first of `bytes`. Returns the number of bytes sent.
pub(super) fn send(
    to: BorrowedFd<'_>,
    bytes: &[u8],
    files: &[BorrowedFd<'_>],
) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(files)) {
        let message = format!("{} files at once", files.len());
        return Err(io::Error::new(ErrorKind::InvalidInput, message));
    }
    #[cfg(target_os = "macos")]
    sockopt::set_socket_nosigpipe(to, true).map_err(|_| ErrorKind::BrokenPipe)?;
    loop {
        match sendmsg(to, &[IoSlice::new(bytes)], &mut control, SEND_FLAGS) {
            // macOS does not wait until its buffer has room for the files (XNU, `sosendcheck`).
            Err(Errno::MSGSIZE) => std::thread::sleep(Duration::from_millis(1)),
            sent => return Ok(sent?),
        }
    }
}

/// Receives some bytes, and returns their number. Adds the files that come with them to `files`.
#[inline]
pub(super) fn receive(
    from: BorrowedFd<'_>,
    into: &mut [u8],
    files: &mut impl Extend<File>,
) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(from, &mut [IoSliceMut::new(into)], &mut control, RECEIVE_FLAGS)?;
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(arrived) = message {
            for file in arrived {
                if cfg!(not(linux)) {
                    fcntl_setfd(&file, FdFlags::CLOEXEC)?;
                }
                files.extend([File::from(file)]);
            }
        }
    }
    Ok(received.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::AtOffset;

    #[test]
    fn files_go_along_with_bytes() {
        let (one, other) = UnixStream::pair().unwrap();
        let file = |text: &str| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file
        };
        let one = ToChild { socket: one, files: [].into() };
        let files = [file("first"), file("second"), file("third")];
        one.send(b"alone", []).unwrap();
        one.send(b"two", &files[..2]).unwrap();
        one.send(b"one", &files[2..]).unwrap();
        let mut receiver = FromParent { from: OwnedFd::from(other).into(), files: [].into() };
        let mut bytes = [0; 11];
        receiver.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes, b"alonetwoone");
        for expected in ["first", "second", "third"] {
            let mut text = vec![0; expected.len()];
            receiver.file().unwrap().read_exact_at(&mut text, 0).unwrap();
            assert_eq!(text, expected.as_bytes());
        }
        assert!(receiver.file().is_none());
    }

    #[test]
    fn too_many_files_are_refused() {
        let (one, _other) = ToChild::new().unwrap();
        let file = tempfile::tempfile().unwrap();
        assert_eq!(one.send(b"x", [&file; 300]).unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}
