//! Entrance of a worker: a port on loopback through which later logins reach it. Only those who can read its folder get in.

use std::fs;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::BlobId;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

/// Name of the file in the worker's folder with the port and the password.
const ENTRANCE: &str = "entrance";
/// Name of a file that is there while the worker has no lasting work.
const REPLACEABLE: &str = "replaceable";
/// Time in which a login must give the password.
const PASSWORD: Duration = Duration::from_secs(5);

/// Outcome of a knock at an entrance.
pub enum Knocked {
    /// The worker has begun to answer on these streams.
    Open(BufReader<TcpStream>, TcpStream),
    /// The entrance is open, but the worker has not answered in time.
    Silent,
    /// The worker is starting or ending, or has no entrance.
    Closed,
}

/// Connects to the worker in a folder, and waits until it begins to answer, for at most the time `patience`.
pub fn knock(folder: &Path, patience: Duration) -> Knocked {
    let enter = || -> io::Result<Knocked> {
        let text = whole::text(folder.join(ENTRANCE)).ok_or(ErrorKind::NotFound)?;
        let (port, password) = text.split_once(' ').ok_or(ErrorKind::InvalidData)?;
        let port: u16 = port.parse().map_err(io::Error::other)?;
        let mut socket = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), patience)?;
        socket.set_nodelay(true)?;
        socket.write_all(password.as_bytes())?;
        socket.set_read_timeout(Some(patience))?;
        let mut from = BufReader::new(socket.try_clone()?);
        if from.fill_buf()?.is_empty() {
            return Ok(Knocked::Closed);
        }
        socket.set_read_timeout(None).map(|()| Knocked::Open(from, socket))
    };
    enter().unwrap_or_else(|error| match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Knocked::Silent,
        _ => Knocked::Closed,
    })
}

/// True if the worker in a folder has opened its entrance, or had when it died.
pub fn is_there(folder: &Path) -> bool {
    folder.join(ENTRANCE).exists()
}

/// True if the worker in a folder has said that its end would lose no detached job and no long chunk.
pub fn is_replaceable(folder: &Path) -> bool {
    folder.join(REPLACEABLE).exists()
}

/// Removes the entrance of a dead worker from its folder. Another program may have its port by now.
pub fn remove(folder: &Path) {
    for name in [ENTRANCE, REPLACEABLE] {
        // Most folders are new.
        let _ = fs::remove_file(folder.join(name));
    }
}

/// The worker's side of its entrance.
pub struct Entrance {
    folder: PathBuf,
    listener: TcpListener,
    password: String,
}

impl Entrance {
    /// Opens the entrance of the worker in a folder.
    pub async fn open(folder: &Path) -> io::Result<Entrance> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let password = BlobId(rand::random()).to_string();
        let text = format!("{} {password}", listener.local_addr()?.port());
        private_files::write(&folder.join(ENTRANCE), text.as_bytes())?;
        Ok(Entrance { folder: folder.to_owned(), listener, password })
    }

    /// Says whether the worker [is replaceable](is_replaceable).
    pub fn set_replaceable(&self, is_now: bool) {
        if is_now != is_replaceable(&self.folder) {
            let file = self.folder.join(REPLACEABLE);
            // The next call tries again.
            let _ = if is_now { private_files::write(&file, b"") } else { fs::remove_file(file) };
        }
    }

    /// Waits for a connection. The returned future checks its password.
    pub async fn next(&self) -> io::Result<impl Future<Output = io::Result<TcpStream>> + use<>> {
        let mut socket = self.listener.accept().await?.0.into_std()?;
        let password = self.password.clone();
        let check = move || {
            socket.set_nonblocking(false)?;
            socket.set_nodelay(true)?;
            socket.set_read_timeout(Some(PASSWORD))?;
            let mut given = vec![0; password.len()];
            socket.read_exact(&mut given)?;
            if BlobId::of(&given) != BlobId::of(password.as_bytes()) {
                return Err(ErrorKind::PermissionDenied.into());
            }
            socket.set_read_timeout(None).map(|()| socket)
        };
        Ok(async { spawn_blocking(check).await? })
    }
}
