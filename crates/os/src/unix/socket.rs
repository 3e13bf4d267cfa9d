//! Unix sockets for tokio.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, Interest, ReadBuf};
use tokio::net::{UnixListener, UnixStream};

use super::{channel, private};
use crate::common::User;

/// True if a [`Connection`] can pass open files.
pub const PASSES_FILES: bool = true;
/// Maximum length of a socket's path on all Unix systems, in bytes.
const PATH_BYTES: usize = 100;

/// Socket that accepts connections from processes of this machine.
#[derive(Debug)]
pub struct Listener(UnixListener);

impl Listener {
    /// Creates a socket for this user, with a file at `path`. Replaces an existing file, which a
    /// killed process may have left. The caller removes the file in the end.
    pub fn bind(path: &Path) -> io::Result<Listener> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let (short, _folder) = shortened(path)?;
        let listener = UnixListener::bind(short)?;
        fs::set_permissions(path, Permissions::from_mode(private::FILE)).inspect_err(|_| {
            let _ = fs::remove_file(path);
        })?;
        Ok(Listener(listener))
    }

    /// Waits for the next connection. No connection is lost if the future is dropped.
    pub async fn accept(&mut self) -> io::Result<Connection> {
        Ok(Connection(self.0.accept().await?.0))
    }
}

/// Connection between two processes of this machine. [`tokio::io::split`] makes two halves of it.
#[derive(Debug)]
pub struct Connection(UnixStream);

impl Connection {
    /// Connects to the [`Listener`] at `path`. Fails with [`ErrorKind::NotFound`] or
    /// [`ErrorKind::ConnectionRefused`] if there is none.
    pub async fn connect(path: &Path) -> io::Result<Connection> {
        let (short, _folder) = shortened(path)?;
        UnixStream::connect(short).await.map(Connection)
    }

    /// Returns the user of the process at the other end.
    pub fn user(&self) -> io::Result<User> {
        Ok(match self.0.peer_cred()?.uid() {
            user if user == rustix::process::geteuid().as_raw() => User::This,
            0 => User::Administrator,
            _ => User::Other,
        })
    }

    /// Sends all of `bytes`, and at most [`FILES`](crate::channel::FILES) open files with the first
    /// byte. The other end gets the files only if it reads this byte with [`Connection::receive`].
    pub async fn send(&mut self, bytes: &[u8], files: &[&File]) -> io::Result<()> {
        let files: Vec<_> = files.iter().map(|file| file.as_fd()).collect();
        let send = || channel::send(self.0.as_fd(), bytes, &files);
        let sent = self.0.async_io(Interest::WRITABLE, send).await?;
        self.0.write_all(&bytes[sent..]).await
    }

    /// Receives some bytes. Returns their number, and the open files that came with them.
    pub async fn receive(&mut self, into: &mut [u8]) -> io::Result<(usize, Vec<File>)> {
        let mut files = Vec::new();
        let receive = || channel::receive(self.0.as_fd(), into, &mut files);
        Ok((self.0.async_io(Interest::READABLE, receive).await?, files))
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

/// Returns a path to the same socket that is short enough for the system. It is valid while the
/// returned value exists.
fn shortened(path: &Path) -> io::Result<(PathBuf, Box<dyn Send>)> {
    let is_long = path.as_os_str().len() > PATH_BYTES;
    let (folder, name) = match path.parent().zip(path.file_name()) {
        Some(parts) if is_long => parts,
        _ => return Ok((path.to_owned(), Box::new(()))),
    };
    if cfg!(linux) {
        let folder = File::open(folder)?;
        let short = Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name);
        return Ok((short, Box::new(folder)));
    }
    let place = private::temporary_folder(Path::new("/tmp"), "essaim-")?;
    let link = place.path().join("to");
    std::os::unix::fs::symlink(folder.canonicalize()?, &link)?;
    Ok((link.join(name), Box::new(place)))
}

/// Lets other programs bind the address of a UDP socket.
pub(crate) fn share_port(socket: &socket2::Socket) -> io::Result<()> {
    socket.set_reuse_port(true)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::file::identify_open;

    #[tokio::test]
    async fn a_socket_with_a_long_path_replaces_a_stale_one_and_passes_files() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("x".repeat(2 * PATH_BYTES)).join("socket");
        private::new_folder(path.parent().unwrap()).unwrap();
        let refusal = async || Connection::connect(&path).await.unwrap_err().kind();
        assert_eq!(refusal().await, ErrorKind::NotFound);
        drop(Listener::bind(&path).unwrap());
        assert_eq!(refusal().await, ErrorKind::ConnectionRefused);

        let mut listener = Listener::bind(&path).unwrap();
        assert_eq!(private::access_of_others(&path).unwrap(), None);
        let mut client = Connection::connect(&path).await.unwrap();
        let mut server = listener.accept().await.unwrap();
        assert_eq!((client.user().unwrap(), server.user().unwrap()), (User::This, User::This));

        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"content").unwrap();
        client.send(b"ab", &[&file]).await.unwrap();
        drop(client);
        let mut first = [0];
        let (len, files) = server.receive(&mut first).await.unwrap();
        assert_eq!((len, &first, server.read_u8().await.unwrap()), (1, b"a", b'b'));
        let id = |file| identify_open(file).unwrap().0;
        assert_eq!(files.iter().map(id).collect::<Vec<_>>(), [id(&file)]);
    }
}
