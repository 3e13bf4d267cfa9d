//! Named pipes for tokio, in the place of Unix sockets. The file at a socket's path contains the name
//! of the pipe.
//!
//! A pipe cannot be closed in one direction. So bytes travel in frames that begin with their number
//! (u32, little endian), and an empty frame is the end.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read};
use std::os::windows::io::AsHandle;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeServer, ServerOptions};
use windows_sys::Win32::Foundation::{ERROR_NO_DATA, ERROR_PIPE_BUSY, ERROR_PIPE_NOT_CONNECTED};

use super::error::is_among;
use super::security::{Access, Descriptor, user};
use crate::common::User;

/// True if a [`Connection`] can pass open files.
pub const PASSES_FILES: bool = false;
/// Beginning of the names of all pipes.
const PREFIX: &str = r"\\.\pipe\essaim-";
/// Maximum length of a frame, in bytes.
const FRAME_BYTES: usize = 60 << 10;
/// Time for which a client waits while the listener is busy with others.
const BUSY: Duration = Duration::from_secs(30);

/// Returns a name for a pipe that nobody can guess, and therefore nobody has taken.
pub(super) fn unused_name() -> String {
    let random = RandomState::new();
    format!("{PREFIX}{:016x}{:016x}", random.hash_one(0), random.hash_one(1))
}

/// Pipe that accepts connections from this user's processes on this machine.
#[derive(Debug)]
pub struct Listener {
    name: String,
    /// Instance of the pipe for the next client.
    next: NamedPipeServer,
}

impl Listener {
    /// Creates a pipe for this user, with a file at `path`. Replaces an existing file, which a
    /// killed process may have left. The caller removes the file in the end.
    pub fn bind(path: &Path) -> io::Result<Listener> {
        let name = unused_name();
        let next = instance(&name, true)?;
        fs::write(path, &name)?;
        super::private::restrict(path)?;
        Ok(Listener { name, next })
    }

    /// Waits for the next connection. No connection is lost if the future is dropped.
    pub async fn accept(&mut self) -> io::Result<Connection> {
        let connected = self.next.connect().await;
        let pipe = std::mem::replace(&mut self.next, instance(&self.name, false)?);
        connected.map(|()| Connection::new(pipe))
    }
}

fn instance(name: &str, is_first: bool) -> io::Result<NamedPipeServer> {
    let descriptor = Descriptor::of_pipe()?;
    let mut options = ServerOptions::new();
    let mut attributes = descriptor.attributes();
    options.first_pipe_instance(is_first).reject_remote_clients(true);
    // Written bytes that do not fit into the pipe's buffer are lost if this process ends.
    options.out_buffer_size(1 << 20);
    // SAFETY: the descriptor outlives the call.
    unsafe { options.create_with_security_attributes_raw(name, (&raw mut attributes).cast()) }
}

/// Either end of a pipe.
trait End: AsyncRead + AsyncWrite + std::fmt::Debug + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + std::fmt::Debug + Send + Sync> End for T {}

/// Connection between two processes of this machine. [`tokio::io::split`] makes two halves of it.
#[derive(Debug)]
pub struct Connection {
    pipe: Pin<Box<dyn End>>,
    /// Bytes of the next frame's length that have arrived. They stay after the empty frame.
    head: Vec<u8>,
    /// Number of bytes that are left of the current frame.
    left: usize,
}

impl Connection {
    fn new(pipe: impl End + 'static) -> Connection {
        Connection { pipe: Box::pin(pipe), head: Vec::new(), left: 0 }
    }

    /// Connects to the [`Listener`] at `path`. Fails with [`ErrorKind::NotFound`] or
    /// [`ErrorKind::ConnectionRefused`] if there is none.
    pub async fn connect(path: &Path) -> io::Result<Connection> {
        let mut name = String::new();
        let began = Instant::now();
        let read = File::open(path)?.take(64).read_to_string(&mut name);
        let random = name.strip_prefix(PREFIX);
        if read.is_err()
            || !random.is_some_and(|random| random.bytes().all(|byte| byte.is_ascii_hexdigit()))
        {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        let pipe = loop {
            match ClientOptions::new().open(&name) {
                Err(error) if is_among(&error, &[ERROR_PIPE_BUSY]) && began.elapsed() < BUSY => {
                    tokio::time::sleep(began.elapsed() / 8 + Duration::from_millis(1)).await;
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return Err(ErrorKind::ConnectionRefused.into());
                }
                opened => break opened?,
            }
        };
        // After a crash of the listener, another user can create a pipe of this name.
        if Access::of(pipe.as_handle())?.owner.as_deref() != Some(user()) {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        Ok(Connection::new(pipe))
    }

    /// Returns the user of the process at the other end. A pipe admits no other than this one.
    pub fn user(&self) -> io::Result<User> {
        Ok(User::This)
    }

    /// Fails; see [`PASSES_FILES`].
    pub async fn send(&mut self, _bytes: &[u8], _files: &[&File]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Fails; see [`PASSES_FILES`].
    pub async fn receive(&mut self, _into: &mut [u8]) -> io::Result<(usize, Vec<File>)> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Reads some bytes from the pipe, and returns their number.
    fn poll_some(&mut self, context: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut into = ReadBuf::new(into);
        match ready!(self.pipe.as_mut().poll_read(context, &mut into)) {
            Err(error) if !is_closed(&error) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(into.filled().len())),
        }
    }

    fn poll_frame(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let frame = [&(bytes.len() as u32).to_le_bytes(), bytes].concat();
        Poll::Ready(match ready!(self.pipe.as_mut().poll_write(context, &frame)) {
            Ok(len) if len == frame.len() => Ok(bytes.len()),
            // A pipe takes all bytes or none.
            Ok(_) => Err(ErrorKind::WriteZero.into()),
            Err(error) if is_closed(&error) => Err(ErrorKind::BrokenPipe.into()),
            Err(error) => Err(error),
        })
    }
}

fn is_closed(error: &io::Error) -> bool {
    error.kind() == ErrorKind::BrokenPipe
        || is_among(error, &[ERROR_NO_DATA, ERROR_PIPE_NOT_CONNECTED])
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.left == 0 {
            let head = &mut [0; 4][self.head.len()..];
            let len = if head.is_empty() { 0 } else { ready!(self.poll_some(context, head))? };
            if len == 0 {
                return Poll::Ready(Ok(()));
            }
            self.head.extend_from_slice(&head[..len]);
            if let Ok(left @ 1..) = self.head[..].try_into().map(u32::from_le_bytes) {
                self.left = left as usize;
                self.head.clear();
            }
        }
        let room = into.initialize_unfilled_to(self.left.min(into.remaining()));
        let len = ready!(self.poll_some(context, room))?;
        into.advance(len);
        self.left -= len;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        self.poll_frame(context, &bytes[..bytes.len().min(FRAME_BYTES)])
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_frame(context, &[]).map_ok(drop)
    }
}

/// Lets other programs bind the address of a UDP socket. Windows needs no further option.
pub(crate) fn share_port(_socket: &socket2::Socket) -> io::Result<()> {
    Ok(())
}
