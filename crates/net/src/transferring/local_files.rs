//! Transfer of blobs between nodes of one user on one machine. The node that has a blob passes its
//! open file over a Unix socket, and the other node copies the blob from there. So the bytes cross
//! neither the network nor a cipher. Nodes elsewhere may name a file in a folder that both machines
//! see (`shared_files`).
//!
//! The other node verifies the copy, and uses nothing but the copy: the file can be an input of the
//! user, who may change it at any time. If anything fails, the blob is fetched over the network.
//!
//! Nodes of different swarms do not find each other's sockets. Any author can name any node as the
//! author's node, and a private swarm is closed to strangers.
//!
//! A request consists of the socket's [`full_name`], and of the blob's hash and length, as in
//! `blob_fetch`. The response consists of the blob's offset in the file (u64, big-endian), and comes
//! with the open file. A node without a file that contains the blob closes the connection instead.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::private_files;
use essaim_jobs::{BlobRef, NodeId};
use essaim_os::file::AtOffset;
use essaim_os::socket::{Connection, Listener, PASSES_FILES, User};
use futures::future::Either;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::shared_files::SharedFiles;
use crate::callbacks::Serve;
use crate::connecting::commands::Client;
use crate::connecting::framing::{BLOB_REF_BYTES, decode_blob_ref, encode_blob_ref};
use crate::limits;
use crate::naming::swarm_key::SwarmName;
use crate::tuning::TRANSFERS;

/// Nodes from whose files this node copies blobs: this user's other nodes on this machine in the
/// same swarm, and all peers if there is a shared folder.
#[derive(Clone, Debug)]
pub struct LocalNodes {
    me: NodeId,
    /// Scope of the swarm's names ([`SwarmName::scope`]).
    scope: Arc<str>,
    /// Folder with the sockets of the nodes. `None` if this node does not look for them.
    folder: Option<Arc<Path>>,
    /// Shared folder, and the client that asks peers for their files in it.
    shared: Option<(SharedFiles, Client)>,
}

impl LocalNodes {
    /// Creates a client of the nodes of `swarm` whose sockets are in `folder`, except of this node,
    /// `me`.
    pub fn new(me: NodeId, swarm: &SwarmName, folder: Option<PathBuf>) -> LocalNodes {
        LocalNodes { me, scope: swarm.scope().into(), folder: folder.map(Arc::from), shared: None }
    }

    /// Adds the peers whose files are in a shared folder. `client` asks them for the paths.
    pub fn with_shared(self, shared: Option<SharedFiles>, client: Client) -> LocalNodes {
        LocalNodes { shared: shared.map(|shared| (shared, client)), ..self }
    }

    /// True if `node` is one of these nodes. Also true after a crash of `node`, whose socket
    /// remains.
    pub fn contains(&self, node: &NodeId) -> bool {
        self.shared.is_some() && *node != self.me || self.socket_of(node).is_some()
    }

    fn socket_of(&self, node: &NodeId) -> Option<PathBuf> {
        if *node == self.me {
            return None;
        }
        let folder = self.folder.as_ref()?;
        Some(socket_path(folder, &full_name(&self.scope, node))).filter(|socket| socket.exists())
    }

    /// Copies a blob of the node `from` into memory. Returns `None` if the blob must be fetched
    /// over the network.
    pub async fn fetch(&self, from: NodeId, name: BlobRef) -> Option<Bytes> {
        let read = move |blob: Blob| {
            let bytes = blob.read(0, name.len as usize)?;
            Ok(name.names(&bytes).then_some(bytes))
        };
        self.copy(from, name, read).await
    }

    /// Copies a blob of the node `from` to the beginning of `file`. Returns false if the blob must
    /// be fetched over the network. The file may contain anything then.
    pub async fn fetch_to(&self, from: NodeId, name: BlobRef, file: &Arc<File>) -> bool {
        let file = Arc::clone(file);
        let write = move |blob: Blob| {
            let copied = blob.copy(|piece, at| file.write_all_at(piece, at))?;
            Ok((copied == name).then_some(()))
        };
        self.copy(from, name, write).await.is_some()
    }

    /// Requests the file that contains a blob from the node `from`, and passes the blob to `copy`.
    /// This function returns `None` if the copied bytes are not those of the blob.
    async fn copy<T: Send + 'static>(
        &self,
        from: NodeId,
        name: BlobRef,
        copy: impl FnOnce(Blob) -> io::Result<Option<T>> + Send + 'static,
    ) -> Option<T> {
        if name.len < limits::LOCAL_BYTES {
            return None;
        }
        let requested = match (self.socket_of(&from), &self.shared) {
            (Some(socket), _) => Either::Left(request(socket, full_name(&self.scope, &from), name)),
            (None, Some((shared, client))) => Either::Right(shared.request(client, from, name)),
            (None, None) => return None,
        };
        let requested = timeout(TRANSFERS.local_request, requested).await;
        let copied = match requested.unwrap_or_else(|late| Err(late.into())) {
            Ok(blob) => spawn_blocking(move || copy(blob))
                .await
                .unwrap_or_else(|error| Err(io::Error::other(error)))
                .and_then(|copied| copied.ok_or_else(|| ErrorKind::InvalidData.into())),
            Err(error) => Err(error),
        };
        if let Err(error) = &copied {
            tracing::debug!(%error, blob = %name.id, %from, "a blob is not copied from its file");
        }
        copied.ok()
    }
}

/// Returns the full name of a node's socket in the swarm with the given `scope`.
fn full_name(scope: &str, node: &NodeId) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_derive_key("essaim 2026 local files v1");
    hasher.update(&node.0).update(scope.as_bytes()).finalize()
}

/// Returns the path of a node's socket. The path is short, since some systems allow only 100 bytes.
/// An attacker can therefore find a node of another swarm whose socket has the same path. Each
/// request contains the full name for that reason.
fn socket_path(folder: &Path, full_name: &blake3::Hash) -> PathBuf {
    folder.join(&full_name.to_hex()[..8]).with_extension("files")
}

/// Requests the file that contains the blob `name` from the node that listens at `socket`. The
/// bytes in the file are not verified, and the file may be too short.
async fn request(socket: PathBuf, full_name: blake3::Hash, name: BlobRef) -> io::Result<Blob> {
    let mut stream = Connection::connect(&socket).await?;
    if stream.user()? != User::This {
        return Err(ErrorKind::PermissionDenied.into());
    }
    stream.write_all(&[full_name.as_slice(), &encode_blob_ref(name)].concat()).await?;
    let mut offset = [0; 8];
    let (len, mut files) = stream.receive(&mut offset).await?;
    let file = match files.pop() {
        Some(file) if len == offset.len() => file,
        _ => return Err(ErrorKind::NotFound.into()),
    };
    let offset = u64::from_be_bytes(offset);
    // Reads from pipes and devices could block for ever.
    if !file.metadata()?.is_file() {
        return Err(ErrorKind::InvalidInput.into());
    }
    Ok(Blob::File { file: Arc::new(file), offset, len: name.len })
}

/// Creates the socket of the node `me` of `swarm` in `folder`. The returned future answers the
/// requests of this user's other nodes until it is dropped.
pub fn answer(
    folder: &Path,
    swarm: &SwarmName,
    me: NodeId,
    serve: Serve,
) -> impl Future<Output = ()> + Send + use<> {
    let full_name = full_name(&swarm.scope(), &me);
    let socket = Socket::new(folder, socket_path(folder, &full_name));
    async move {
        match socket {
            Ok(socket) => socket.answer(full_name, serve).await,
            Err(error) => tracing::debug!(%error, "nodes on this machine get no files of this one"),
        }
    }
}

/// Socket through which other nodes request files of this node. It is deleted on drop.
#[derive(Debug)]
struct Socket {
    listener: Listener,
    path: PathBuf,
}

impl Socket {
    fn new(folder: &Path, path: PathBuf) -> io::Result<Socket> {
        if !PASSES_FILES {
            return Err(ErrorKind::Unsupported.into());
        }
        private_files::folder(folder)?;
        Ok(Socket { listener: Listener::bind(&path)?, path })
    }

    async fn answer(mut self, full_name: blake3::Hash, serve: Serve) {
        let mut answers = JoinSet::new();
        loop {
            tokio::select! {
                Some(_) = answers.join_next() => {}
                accepted = self.listener.accept(), if answers.len() < limits::SERVES => {
                    match accepted {
                        Ok(stream) => {
                            let answer = pass_file(stream, full_name, Serve::clone(&serve));
                            answers.spawn(timeout(TRANSFERS.local_request, answer));
                        }
                        // No file descriptor may be free, for example.
                        Err(_) => sleep(TRANSFERS.local_pause).await,
                    }
                }
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
        // The folder is of no use if it is empty.
        let _ = self.path.parent().map(fs::remove_dir);
    }
}

/// Reads a request for a blob, and passes the file that contains the blob. A blob in memory has no
/// file, and is sent over the network.
async fn pass_file(
    mut stream: Connection,
    full_name: blake3::Hash,
    serve: Serve,
) -> io::Result<()> {
    let mut meant = [0; blake3::OUT_LEN];
    let mut request = [0; BLOB_REF_BYTES];
    stream.read_exact(&mut meant).await?;
    if stream.user()? != User::This || full_name != meant {
        return Ok(());
    }
    stream.read_exact(&mut request).await?;
    let wanted = decode_blob_ref(&request);
    // The store may read the disk.
    let found = spawn_blocking(move || serve(wanted.id)).await.map_err(io::Error::other)?;
    match found {
        Some(Blob::File { file, offset, len }) if len == wanted.len => {
            stream.send(&offset.to_be_bytes(), &[&file]).await
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::io::Write;

    use super::*;

    const HOLDER: NodeId = NodeId([1; 32]);
    const TAKER: NodeId = NodeId([2; 32]);
    /// Offset of the served blobs in their files, in bytes.
    const OFFSET: usize = 5;

    /// Requests the blob `name` from a node that has only `served`. Returns the copy in memory,
    /// which must equal the copy in a file.
    async fn copied(name: BlobRef, served: Blob) -> Option<Bytes> {
        let folder = tempfile::tempdir().unwrap();
        let swarm = "test".parse().unwrap();
        let holder = answer(folder.path(), &swarm, HOLDER, Arc::new(move |_| Some(served.clone())));
        let holder = tokio::spawn(holder);
        let nodes = LocalNodes::new(TAKER, &swarm, Some(folder.path().to_owned()));
        assert!(nodes.contains(&HOLDER) && !nodes.contains(&TAKER));
        let bytes = nodes.fetch(HOLDER, name).await;
        let file = Arc::new(tempfile::tempfile().unwrap());
        let is_copied = nodes.fetch_to(HOLDER, name, &file).await;
        assert_eq!(is_copied, bytes.is_some());
        if let Some(bytes) = &bytes {
            let copy = Blob::File { file, offset: 0, len: name.len };
            assert!(copy.read(0, bytes.len()).unwrap() == *bytes, "the copies differ");
        }
        holder.abort();
        assert!(holder.await.unwrap_err().is_cancelled());
        assert!(!nodes.contains(&HOLDER), "a node that has left has no socket");
        bytes
    }

    /// Returns a blob of `len` bytes in a file that contains `bytes` from [`OFFSET`] on.
    fn in_file(bytes: &[u8], len: u64) -> Blob {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&[0; OFFSET]).unwrap();
        file.write_all(bytes).unwrap();
        Blob::File { file: Arc::new(file), offset: OFFSET as u64, len }
    }

    #[tokio::test]
    async fn a_blob_is_copied_from_a_file_only_if_it_has_the_right_bytes() {
        let bytes: Bytes = (0..700_000_u32).map(|n| (n * 7 + n / 251) as u8).collect();
        let name = BlobRef::of(&bytes);
        assert!(copied(name, in_file(&bytes, name.len)).await.unwrap() == bytes);
        let mut changed = bytes.to_vec();
        changed[600_000] ^= 1;
        assert_eq!(copied(name, in_file(&changed, name.len)).await, None);
        assert_eq!(copied(name, in_file(&bytes[1..], name.len)).await, None, "it is too short");
        assert_eq!(copied(name, in_file(&bytes, name.len - 1)).await, None, "another length");
        assert_eq!(copied(name, Blob::Memory(bytes)).await, None, "there is no file");
    }

    #[tokio::test]
    async fn no_blob_is_read_from_a_device() {
        let zeros = vec![0; 100_000];
        let name = BlobRef::of(&zeros);
        assert!(copied(name, in_file(&zeros, name.len)).await.is_some());
        let device = Arc::new(File::open("/dev/zero").unwrap());
        assert_eq!(copied(name, Blob::File { file: device, offset: 0, len: name.len }).await, None);
    }

    #[tokio::test]
    async fn a_node_of_another_swarm_gets_no_file_at_a_socket_with_the_same_path() {
        let folder = tempfile::tempdir().unwrap();
        let bytes = vec![7; 100_000];
        let name = BlobRef::of(&bytes);
        let served = in_file(&bytes, 100_000);
        let [own, other]: [SwarmName; 2] = ["own", "other"].map(|name| name.parse().unwrap());
        tokio::spawn(answer(folder.path(), &own, HOLDER, Arc::new(move |_| Some(served.clone()))));
        let at =
            |swarm: &SwarmName| socket_path(folder.path(), &full_name(&swarm.scope(), &HOLDER));
        std::os::unix::fs::symlink(at(&own), at(&other)).unwrap();
        let nodes = |swarm| LocalNodes::new(TAKER, swarm, Some(folder.path().to_owned()));
        assert!(nodes(&own).fetch(HOLDER, name).await.is_some());
        assert!(nodes(&other).fetch(HOLDER, name).await.is_none());
    }
}
