//! Inputs in a folder that several machines see, such as one on NFS or Lustre. A node asks its peer
//! where a blob is in that folder, and reads the blob from there instead of receiving it.
//! `local_files` verifies the bytes, and the network is used if anything fails.
//!
//! Only members of a private swarm may name a path, and only one inside the folder. Machines may
//! have the folder at different paths. A member learns if a file has the bytes that it has named, and
//! can so guess the contents piece by piece. Files that only their owner can read are left out.
//!
//! A request consists of the blob's hash (32 bytes). The response consists of the blob's offset in
//! the file (u64, big-endian) and the file's path inside the folder. A node without such a file
//! closes the stream instead.

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_jobs::{BlobId, BlobRef, NodeId};
use essaim_os::file::{bytes_of_name, name_of_bytes, open_shared};
use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::Stream;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::connecting::commands::Client;
use crate::connecting::framing::{read_array, send, with_stall_timeout, write_all};
use crate::connecting::streams::Kind;
use crate::limits;
use crate::naming::addr;

/// Function that returns the path of the file that contains a blob, and the blob's offset in it.
/// Called where blocking is allowed.
pub type Locate = Arc<dyn Fn(BlobId) -> Option<(PathBuf, u64)> + Send + Sync>;

/// Folder whose files the other members of a private swarm see, too.
#[derive(Clone)]
pub struct SharedFiles {
    /// Absolute path of the folder, without symbolic links.
    folder: Arc<Path>,
    locate: Locate,
    /// Permits for threads that wait for the folder. Calls to a server that is gone never return.
    threads: Arc<Semaphore>,
}

impl fmt::Debug for SharedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedFiles").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl SharedFiles {
    /// Describes a shared folder. `locate` finds the blobs of this node, in the folder or elsewhere.
    ///
    /// # Errors
    /// Returns the system's error if `folder` does not exist, or is no folder.
    pub fn new(folder: &Path, locate: Locate) -> io::Result<SharedFiles> {
        let folder = folder.canonicalize()?;
        if !folder.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let threads = Arc::new(Semaphore::new(limits::FETCHES));
        Ok(SharedFiles { folder: folder.into(), locate, threads })
    }

    /// Calls `work` on a thread that may block. Fails at once if too many calls have not returned.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SharedFiles) -> T + Send + 'static,
    ) -> io::Result<T> {
        let permit = Arc::clone(&self.threads).try_acquire_owned().map_err(io::Error::other)?;
        let shared = self.clone();
        let done = spawn_blocking(move || (work(&shared), permit).0);
        done.await.map_err(io::Error::other)
    }

    /// Asks the node `from` for the file that contains the blob `name`, and opens it. The bytes in
    /// the file are not verified, and the file may be too short.
    pub(crate) async fn request(
        &self,
        client: &Client,
        from: NodeId,
        name: BlobRef,
    ) -> io::Result<Blob> {
        let opened = client.open(addr::peer_id(from), Kind::Place).await;
        let mut stream = opened.map_err(io::Error::other)?;
        send(&mut stream, &name.id.0).await?;
        let offset = read_array(&mut stream).await?;
        let mut path = Vec::new();
        stream.take(limits::PATH_BYTES).read_to_end(&mut path).await?;
        let file = self.blocking(move |shared| shared.open(name_of_bytes(&path).as_ref()));
        let file = Arc::new(file.await??);
        Ok(Blob::File { file, offset: u64::from_be_bytes(offset), len: name.len })
    }

    /// Reads a request for a blob, and names the file that contains it.
    pub(crate) async fn answer(self, mut stream: Stream) -> io::Result<()> {
        let id = read_array(&mut stream).await?;
        let found = self.blocking(move |shared| {
            let (path, offset) = (shared.locate)(BlobId(id))?;
            Some((shared.inside(&path)?, offset))
        });
        if let Some((path, offset)) = found.await? {
            // The peer may have another system, which separates names in another way.
            let path = path.iter().map(bytes_of_name).collect::<Vec<_>>().join(&b'/');
            let response = [&offset.to_be_bytes(), &path[..]].concat();
            write_all(&mut stream, &response).await?;
        }
        with_stall_timeout(stream.close()).await
    }

    /// Returns the path of a file inside the folder. Returns `None` if the file is elsewhere, or if
    /// a symbolic link leads elsewhere.
    fn inside(&self, path: &Path) -> Option<PathBuf> {
        Some(path.canonicalize().ok()?.strip_prefix(&self.folder).ok()?.to_owned())
    }

    /// Opens a regular file that a peer has named by its path inside the folder. Follows no symbolic
    /// links, which everybody with access to the folder could direct at any file of this machine.
    fn open(&self, path: &Path) -> io::Result<File> {
        open_shared(&self.folder, path)
    }
}

#[cfg(test)]
mod tests {

    use futures::FutureExt;
    use tokio::sync::RwLock;

    use super::*;

    #[test]
    #[cfg(unix)]
    fn no_path_leads_out_of_the_folder() {
        use std::fs::{self, Permissions};
        use std::os::unix::fs::{PermissionsExt, symlink};
        use std::process::Command;
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("shared/texts")).unwrap();
        fs::write(at("shared/texts/bees"), "honey").unwrap();
        fs::write(at("secret"), "key").unwrap();
        symlink(at("secret"), at("shared/link")).unwrap();
        symlink(dir.path(), at("shared/up")).unwrap();
        assert!(Command::new("mkfifo").arg(at("shared/pipe")).status().unwrap().success());
        let shared = SharedFiles::new(&at("shared"), Arc::new(|_| None)).unwrap();

        let opens_with = |folder, file| {
            for (path, mode) in [("shared/texts", folder), ("shared/texts/bees", file)] {
                fs::set_permissions(at(path), Permissions::from_mode(mode)).unwrap();
            }
            shared.open(Path::new("texts/bees")).is_ok()
        };
        assert!(!opens_with(0o700, 0o644) && !opens_with(0o755, 0o600) && opens_with(0o750, 0o640));
        let absolute = at("secret");
        for path in
            ["../secret", "link", "up/secret", "pipe", "texts", "", absolute.to_str().unwrap()]
        {
            assert!(shared.open(Path::new(path)).is_err(), "{path}");
        }
        assert_eq!(shared.inside(&at("shared/up/shared/texts/bees")), Some("texts/bees".into()));
        assert_eq!([shared.inside(&at("secret")), shared.inside(&at("shared/link"))], [None, None]);
    }

    #[tokio::test]
    async fn a_folder_that_hangs_takes_few_threads() {
        let shared = SharedFiles::new(Path::new("."), Arc::new(|_| None)).unwrap();
        let server = Arc::new(RwLock::new(()));
        let gone = server.write().await;
        for _ in 0..limits::FETCHES {
            let server = Arc::clone(&server);
            let call = shared.blocking(move |_| drop(server.blocking_read()));
            assert!(call.now_or_never().is_none());
        }
        assert!(shared.blocking(|_| ()).await.is_err());
        drop(gone);
    }
}
