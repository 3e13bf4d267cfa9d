//! A partly stored blob, kept in two files. One has the bytes, each at its final offset, and the
//! other has the hashes of the tree that verifies the bytes.
//!
//! Nothing else is on disk, in particular no list of stored pieces: after a crash such a list could
//! name pieces that never reached the disk, unless each piece waited for two syncs. Instead, every
//! piece is verified before the blob is used, as fast as the files can be read. A missing piece
//! costs no time, since its hashes are zero.
//!
//! The files are open only during each operation. Otherwise an evicted blob would occupy its disk
//! space for as long as a peer has a session about the blob.

use std::fs::File;
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::SystemTime;

use bao_tree::blake3::Hash;
use bao_tree::io::outboard::PreOrderOutboard;
use bao_tree::io::sync::OutboardMut;
use bao_tree::{BaoTree, TreeNode};
use blob_exchange::Layout;
use bytes::Bytes;
use essaim_base::blob::{Blob, HEAVY_BYTES, PieceError, Pieces};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{BlobRef, IntervalSet};
use essaim_os::file::{AtOffset, Stamp, allow_holes, stamp, sync};

use super::hash_tree::{self, Hashed, Nodes};
use super::write_behind::write_behind;

/// A blob that arrives in pieces, which are served to other nodes once they are stored.
#[derive(Debug)]
pub struct PartialBlob {
    name: BlobRef,
    layout: Layout,
    /// Paths of the blob's two files, first the bytes and then the hashes.
    pub(super) paths: [PathBuf; 2],
    /// Offset of the blob in the file with the bytes.
    offset: u64,
    /// Indices of the stored pieces. Unknown until the files have been read and verified.
    have: OnceLock<Mutex<IntervalSet>>,
    /// State of the file with the bytes when the blob was found complete.
    completed: OnceLock<Option<Stamp>>,
    /// Time at which this process has hashed the blob, if it has made it.
    hashed: Option<SystemTime>,
    /// Disk space of the blob while it is in use. The cache counts the bytes of other blobs itself.
    space: Mutex<Option<Weak<dyn Space>>>,
}

/// Disk space that grows with each piece of a blob that arrives.
pub(super) trait Space: Send + Sync {
    /// Reserves space for `bytes` more bytes of the blob. Fails if there is none.
    fn grow(self: Arc<Self>, bytes: u64) -> io::Result<()>;
}

impl PartialBlob {
    /// Opens the files of the partly stored blob `name` in `dir`, or creates them. Reads no bytes:
    /// [`PartialBlob::verify`] must be called before the blob is used where blocking is not
    /// allowed.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::FileTooLarge`] if the blob is too large for
    /// the exchange of pieces.
    pub(super) fn create(dir: &Path, name: BlobRef) -> io::Result<PartialBlob> {
        let paths =
            ["part", "tree"].map(|kind| dir.join(format!("{}.{kind}", PartialBlob::stem(&name))));
        let blob = PartialBlob::within(paths, 0, name)?;
        lengthen(&blob.paths[0], name.len).map(|()| blob)
    }

    /// Works as [`PartialBlob::create`] does, for bytes that lie at `offset` in an existing file with others.
    pub(super) fn within(
        paths: [PathBuf; 2],
        offset: u64,
        name: BlobRef,
    ) -> io::Result<PartialBlob> {
        let layout = Layout::of(name.len).ok_or(io::ErrorKind::FileTooLarge)?;
        let have = if paths[1].exists() { OnceLock::new() } else { Mutex::default().into() };
        lengthen(&paths[1], hash_tree::of(name).outboard_size())?;
        Ok(PartialBlob {
            name,
            layout,
            paths,
            offset,
            have,
            completed: OnceLock::new(),
            hashed: None,
            space: Mutex::default(),
        })
    }

    /// Opens a blob whose files this process has just written as a whole.
    pub(super) fn written(dir: &Path, name: BlobRef) -> io::Result<PartialBlob> {
        let blob = PartialBlob::create(dir, name)?;
        let have = Mutex::new((0..blob.layout.pieces()).into());
        let hashed = Some(SystemTime::now());
        Ok(PartialBlob { have: have.into(), hashed, ..blob }).inspect(PartialBlob::verify)
    }

    /// Writes the hash tree of a blob to a file in the form that this type has, and returns the blob's
    /// name.
    pub(super) fn write_tree(blob: &Blob, file: File) -> io::Result<BlobRef> {
        let mut new = NewHashes { file, tree: hash_tree::of_len(blob.len()), pending: Vec::new() };
        let name = hash_tree::compute(blob, &mut new)?;
        new.sync().map(|()| name)
    }

    /// Returns the name of a part of the complete blob. Reads it, unless it is the blob's beginning.
    pub(super) fn name_of(&self, offset: u64, len: u64) -> io::Result<BlobRef> {
        let (data, hashes) = self.stored()?;
        if offset > 0 {
            data.part(offset, len).name()
        } else {
            hash_tree::name_of_start(&data, &hashes, len)
        }
    }

    /// True if the blob is complete, and nothing has written to its file since.
    pub(super) fn is_untouched(&self) -> bool {
        self.completed.get().is_some_and(|then| then.is_some() && *then == self.stamp())
    }

    /// Returns the state of the file with the bytes, in which a further name changes nothing.
    fn stamp(&self) -> Option<Stamp> {
        Some(Stamp { changed: None, ..stamp(&self.paths[0].metadata().ok()?) })
    }

    /// Returns about the number of the bytes that have arrived of the incomplete ones among `blobs`, and
    /// their total length. Leaves out those that are being verified.
    pub(super) fn progress<'a>(blobs: impl Iterator<Item = &'a PartialBlob>) -> (u64, u64) {
        let lengths = blobs.filter_map(|blob| {
            Some((blob.have.get()?.locked().len() * blob.layout.bytes(0), blob.name.len))
        });
        lengths
            .filter(|(here, len)| here < len)
            .fold((0, 0), |(arrived, total), (here, len)| (arrived + here, total + len))
    }

    /// Reserves disk space for each piece that arrives from now on, as long as `space` exists.
    pub(super) fn occupy(&self, space: Weak<dyn Space>) {
        *self.space.locked() = Some(space);
    }

    /// Reads and verifies all stored bytes. Only the first call does so; others wait for its end.
    pub(super) fn verify(&self) {
        if self.is_complete() {
            self.completed.get_or_init(|| self.stamp());
        }
    }

    /// Returns the indices of the pieces whose stored bytes are valid.
    fn valid_pieces(&self) -> IntervalSet {
        // A file that cannot be opened has no piece that could be used.
        let Ok((data, hashes)) = self.stored() else { return IntervalSet::new() };
        let is_valid =
            |piece: &u32| hash_tree::encode(&self.layout, *piece, &data, &hashes, None).is_ok();
        (0..self.layout.pieces()).filter(is_valid).collect()
    }

    fn bytes_in(&self, file: File) -> Blob {
        Blob::File { file: Arc::new(file), offset: self.offset, len: self.name.len }
    }

    /// Opens the files of the blob, which must exist.
    fn files(&self) -> io::Result<(File, File)> {
        let [data, hashes] = self.paths.each_ref().map(|path| private_files::options().open(path));
        Ok((data?, hashes?))
    }

    /// Returns the bytes and the hashes in the files.
    fn stored(&self) -> io::Result<(Blob, PreOrderOutboard<Nodes>)> {
        let root = hash_tree::root(self.name);
        let tree = hash_tree::of(self.name);
        let (data, hashes) = self.files()?;
        let hashes = Blob::File { file: Arc::new(hashes), offset: 0, len: tree.outboard_size() };
        Ok((self.bytes_in(data), PreOrderOutboard { root, tree, data: Nodes::of(hashes) }))
    }

    /// Returns the common name of a blob's two files, without an extension.
    pub(super) fn stem(name: &BlobRef) -> String {
        format!("{}-{}", name.id, name.len)
    }

    /// True if every piece of the blob is stored.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.lock().len() == u64::from(self.layout.pieces())
    }

    /// Returns the complete blob, if every piece is stored and the file can be opened.
    #[must_use]
    pub fn blob(&self) -> Option<Blob> {
        let file = self.is_complete().then(|| File::open(&self.paths[0]).ok()).flatten()?;
        Some(self.bytes_in(file))
    }

    /// Deletes the files of the blob. A process that has opened them can still read them.
    #[cfg(test)]
    pub(super) fn remove(&self) -> io::Result<()> {
        self.paths.iter().try_for_each(std::fs::remove_file)
    }

    fn lock(&self) -> MutexGuard<'_, IntervalSet> {
        let have = self.have.get_or_init(|| Mutex::new(self.valid_pieces()));
        have.locked()
    }
}

/// Gives a file a length. It is sparse if the file system supports that: a full disk is noticed when a piece
/// is written.
fn lengthen(path: &Path, len: u64) -> io::Result<()> {
    let file = private_files::options().create(true).truncate(false).open(path)?;
    allow_holes(&file);
    if file.metadata()?.len() == len { Ok(()) } else { file.set_len(len) }
}

/// Writes bytes to a file from `offset` on, with one call if the system can.
fn write_parts(mut file: &File, mut parts: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    while !parts.is_empty() {
        match file.write_vectored(parts) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            written => IoSlice::advance_slices(&mut parts, written?),
        }
    }
    Ok(())
}

impl PartialBlob {
    /// Waits until the stored pieces are safe on the disk.
    pub fn sync(&self) -> io::Result<()> {
        let folder = self.paths[0].parent();
        self.paths.iter().try_for_each(|path| sync(path))?;
        folder.map_or(Ok(()), sync)
    }

    /// Opens the files of the partly stored blob `name` in `dir`, or creates them. Reads and
    /// verifies all stored bytes.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::FileTooLarge`] if the blob is too large for
    /// the exchange of pieces.
    pub fn open(dir: &Path, name: BlobRef) -> io::Result<PartialBlob> {
        let blob = PartialBlob::create(dir, name)?;
        blob.verify();
        Ok(blob)
    }
}

impl Pieces for PartialBlob {
    fn name(&self) -> BlobRef {
        self.name
    }

    fn have(&self) -> IntervalSet {
        self.lock().clone()
    }

    fn has(&self, piece: u32) -> bool {
        self.lock().contains(piece)
    }

    fn encode(&self, piece: u32) -> io::Result<Bytes> {
        if !self.has(piece) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let (data, hashes) = self.stored()?;
        let hashed = self
            .completed
            .get()
            .and_then(|stamp| Some(Hashed { stamp: (*stamp)?, at: self.hashed? }));
        hash_tree::encode(&self.layout, piece, &data, &hashes, hashed.as_ref()).map(Bytes::from)
    }

    fn write(&self, piece: u32, encoded: &[u8]) -> Result<(), PieceError> {
        if self.has(piece) {
            return Ok(());
        }
        let known = piece < self.layout.pieces();
        let decoded =
            if known { hash_tree::decode(self.name, &self.layout, piece, encoded) } else { None };
        let (mut leaves, mut pairs) = decoded.ok_or(PieceError::Wrong(piece))?;
        let disk = |error| PieceError::Disk(piece, error);
        let space = self.space.locked().clone();
        let space = space.and_then(|space| space.upgrade());
        space.map_or(Ok(()), |space| space.grow(self.layout.bytes(piece))).map_err(disk)?;
        let (data, hashes) = self.files().map_err(disk)?;
        // Concurrent writes of one piece are harmless, since both have verified, equal bytes.
        write_parts(&data, &mut leaves, self.offset + self.layout.range(piece).start)
            .map_err(disk)?;
        // The nodes above another stored piece are in the file.
        let have = self.have();
        let piece_bytes = self.layout.bytes(0);
        pairs.retain(|(node, _)| {
            let [start, end] = [node.chunk_range().start, node.chunk_range().end]
                .map(|chunk| chunk.to_bytes() / piece_bytes);
            let next = have.spans().partition_point(|span| u64::from(span.end) <= start);
            have.spans().get(next).is_none_or(|span| u64::from(span.start) >= end)
        });
        write_nodes(&hashes, hash_tree::of(self.name), &pairs).map_err(disk)?;
        let stored = {
            let mut have = self.lock();
            have.add(piece);
            have.len()
        };
        if (stored * piece_bytes).is_multiple_of(2 * HEAVY_BYTES) {
            write_behind(data, self.offset, self.name.len);
        }
        self.verify();
        Ok(())
    }
}

/// Saves inner nodes of a tree to its file, where they are in pre-order, 64 bytes each. Neighbours take one call.
fn write_nodes(file: &File, tree: BaoTree, pairs: &[hash_tree::Pair]) -> io::Result<()> {
    let placed = |(node, (left, right)): &hash_tree::Pair| {
        Some((tree.pre_order_offset(*node)?, [*left.as_bytes(), *right.as_bytes()]))
    };
    let mut placed: Vec<_> = pairs.iter().filter_map(placed).collect();
    placed.sort_unstable_by_key(|(at, _)| *at);
    placed.chunk_by(|(at, _), (next, _)| at + 1 == *next).try_for_each(|row| {
        let pairs: Vec<_> = row.iter().map(|(_, pair)| *pair).collect();
        file.write_all_at(pairs.as_flattened().as_flattened(), row[0].0 * 64)
    })
}

/// File of a tree that is being computed, and the nodes that are not in it yet.
struct NewHashes {
    file: File,
    tree: BaoTree,
    pending: Vec<hash_tree::Pair>,
}

impl OutboardMut for NewHashes {
    fn save(&mut self, node: TreeNode, pair: &(Hash, Hash)) -> io::Result<()> {
        self.pending.push((node, *pair));
        if self.pending.len() < 1_024 { Ok(()) } else { self.sync() }
    }

    fn sync(&mut self) -> io::Result<()> {
        write_nodes(&self.file, self.tree, &std::mem::take(&mut self.pending))
    }
}

#[cfg(test)]
#[path = "partial_blob_tests.rs"]
mod tests;
