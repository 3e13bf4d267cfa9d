//! Home folder of a worker that another machine has started. All logins for the same worker find the same folder. The first
//! becomes the worker, and later ones only pass their connections on to it.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::BlobId;
use essaim_jobs::bounds::KEEP_SECONDS;
use essaim_os::file::try_lock;
use essaim_os::private::{is_own_folder, new_folder};
use essaim_service::remote::pass_on;
use essaim_store::{Home, keeps_jobs};
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::fail::{Fail, with_hint};
use crate::stdio;

/// Beginning of the folder's name.
const PREFIX: &str = "essaim-worker-";
/// Name of the file in it with the port and the password of the worker's entrance.
const ENTRANCE: &str = "entrance";
/// Time in which a worker must open its entrance, or end.
const START: Duration = Duration::from_secs(40);
/// Time in which a login must give the password.
const PASSWORD: Duration = Duration::from_secs(5);

/// Returns the folder for the worker with a name, and creates it if it is missing.
fn folder_of(name: &str) -> Result<PathBuf, Fail> {
    // Many machines may share the user's data folder, and /tmp may be in memory.
    let parents = [std::env::var_os("TMPDIR"), Some("/var/tmp".into()), Some("/tmp".into())];
    let name = format!("{PREFIX}{}", &BlobId::of(name.as_bytes()).to_string()[..20]);
    let create = |parent: OsString| {
        let folder = Path::new(&parent).join(&name);
        let is_there = Path::new(&parent).is_dir() && new_folder(&folder).is_ok();
        (is_there && is_own_folder(&folder)).then_some(folder)
    };
    let folder = parents.into_iter().flatten().find_map(create);
    folder.ok_or_else(|| Fail::new("no temporary folder can be made", "set TMPDIR"))
}

/// Locks the folder of a worker, unless another process has.
fn lock(folder: &Path) -> Option<File> {
    File::open(folder).ok().filter(|folder| try_lock(folder).is_ok())
}

/// Deletes the folders beside `own` of workers that were killed long ago, unless a job waits there for its author.
fn sweep(own: &Path) {
    let siblings = own.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
    for entry in siblings.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let folder = entry.path();
        let age = || folder.join(ENTRANCE).metadata().ok()?.modified().ok()?.elapsed().ok();
        let is_old = age().is_some_and(|age| age.as_secs() > KEEP_SECONDS.into());
        let is_abandoned = is_old && !keeps_jobs(&folder);
        if is_abandoned && folder != own && is_own_folder(&folder) && lock(&folder).is_some() {
            // The next worker tries again.
            let _ = fs::remove_dir_all(folder);
        }
    }
}

/// Opens and locks the home of the worker with a name. If that worker runs already, passes the standard streams on to it instead, and
/// returns `None` at their end.
///
/// # Errors
/// Returns an error if there is no folder, or if its worker neither answers nor ends.
pub async fn take(name: &str) -> Result<Option<(Home, File)>, Fail> {
    let began = Instant::now();
    loop {
        let folder = folder_of(name)?;
        // A worker that ends deletes its folder before it gives up the lock.
        if let Some(lock) = lock(&folder)
            && folder.exists()
        {
            sweep(&folder);
            return Home::open(&folder).map(|home| Some((home, lock))).map_err(with_hint);
        } else if began.elapsed() > START {
            let message = format!("essaim in {} neither answers nor ends", folder.display());
            return Err(Fail::new(message, "end its process"));
        }
        if let Ok(Ok((from, to))) = spawn_blocking(move || enter(&folder)).await {
            let stdout = stdio::stdout().map_err(stdio::unwritten)?;
            let passed = pass_on((io::stdin(), stdout), (from, to)).await;
            return passed.map(|()| None).map_err(Fail::no_thread);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Connects to the worker in a folder, and waits until it begins to answer.
fn enter(folder: &Path) -> io::Result<(BufReader<TcpStream>, TcpStream)> {
    let text = whole::text(folder.join(ENTRANCE)).ok_or(io::ErrorKind::NotFound)?;
    let (port, password) = text.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
    let port: u16 = port.parse().map_err(io::Error::other)?;
    let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    socket.set_nodelay(true)?;
    socket.write_all(password.as_bytes())?;
    socket.set_read_timeout(Some(PASSWORD))?;
    let mut from = BufReader::new(socket.try_clone()?);
    if from.fill_buf()?.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    socket.set_read_timeout(None).map(|()| (from, socket))
}

/// Port on loopback through which later logins reach a worker. Only those who can read its folder get in.
pub struct Entrance {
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
        Ok(Entrance { listener, password })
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
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            socket.set_read_timeout(None).map(|()| socket)
        };
        Ok(async { spawn_blocking(check).await? })
    }
}
