//! Blobs: immutable byte sequences in memory or in files, each identified by its hash. The network
//! sends them, and the store keeps them.

use std::collections::VecDeque;
use std::fs::File;
use std::sync::Arc;
use std::{fmt, io};

use blob_exchange::Layout;
use bytes::Bytes;
use essaim_jobs::{BlobId, BlobRef, IntervalSet};
use essaim_os::file::AtOffset;

/// Size of each read operation when a whole blob is read, in bytes.
pub const PIECE: usize = 256 << 10;

pub use essaim_jobs::bounds::HEAVY_BYTES;

/// Gives a buffer room for `capacity` bytes in all, which must be at least its length. A long buffer returns its memory to the
/// system when it is dropped; in the heap, it would leave a multiple of its length behind.
pub fn reserve_transient(buffer: &mut Vec<u8>, capacity: usize) {
    const LONG: usize = 1 << 20;
    /// Size of a block that glibc always maps. Its unused pages cost no memory.
    const MAPPED: usize = 32 << 20;
    if capacity <= LONG || buffer.try_reserve_exact(capacity.max(MAPPED) - buffer.len()).is_err() {
        buffer.reserve_exact(capacity - buffer.len());
    }
}

/// The bytes of a blob, in memory or in a file. A file is read on demand.
#[derive(Clone, Debug)]
pub enum Blob {
    /// The blob's bytes, in memory.
    Memory(Bytes),
    /// Blob stored as a byte range of a file. The range begins at `offset` and has `len` bytes. The
    /// file must not change while this value exists.
    File {
        /// The open file that contains the blob. On Unix, its file position is neither used nor
        /// moved.
        file: Arc<File>,
        /// Offset of the blob in the file, in bytes.
        offset: u64,
        /// Length of the blob, in bytes.
        len: u64,
    },
}

impl Blob {
    /// Returns the length of the blob, in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        match self {
            Blob::Memory(bytes) => bytes.len() as u64,
            Blob::File { len, .. } => *len,
        }
    }

    /// True if the blob has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the hash and length of the blob. Reads all bytes, piece by piece, so the caller must
    /// be allowed to block.
    ///
    /// # Errors
    /// Returns the error of [`Blob::read`].
    pub fn name(&self) -> io::Result<BlobRef> {
        self.copy(|_, _| Ok(()))
    }

    /// Reads the whole blob, and passes each piece to `write`, with the piece's offset in the blob.
    /// Returns the hash and length of the bytes that were passed. The caller must be allowed to
    /// block.
    ///
    /// # Errors
    /// Returns the error of [`Blob::read`], and that of `write`.
    pub fn copy(&self, mut write: impl FnMut(&[u8], u64) -> io::Result<()>) -> io::Result<BlobRef> {
        let mut hasher = blake3::Hasher::new();
        if let Blob::Memory(bytes) = self {
            write(bytes, 0)?;
            hasher.update(bytes);
        } else {
            let mut piece = vec![0; PIECE];
            while hasher.count() < self.len() {
                let read = self.read_at(&mut piece, hasher.count())?;
                write(&piece[..read], hasher.count())?;
                hasher.update(&piece[..read]);
            }
        }
        Ok(BlobRef { id: BlobId(*hasher.finalize().as_bytes()), len: self.len() })
    }

    /// True if the blob matches the hash and length in `name`. Reads all bytes, as [`Blob::name`]
    /// does.
    ///
    /// # Errors
    /// Returns the error of [`Blob::read`].
    pub fn is(&self, name: &BlobRef) -> io::Result<bool> {
        Ok(self.len() == name.len && self.name()? == *name)
    }

    /// Returns a part of the blob that begins at offset `at`. The part has `len` bytes, or fewer if
    /// the blob ends before.
    #[must_use]
    pub fn part(&self, at: u64, len: u64) -> Blob {
        let at = at.min(self.len());
        let len = len.min(self.len() - at);
        match self {
            // Both offsets are within bytes in memory, so both fit a usize.
            Blob::Memory(bytes) => Blob::Memory(bytes.slice(at as usize..(at + len) as usize)),
            Blob::File { file, offset, .. } => {
                Blob::File { file: Arc::clone(file), offset: offset + at, len }
            }
        }
    }

    /// Reads up to `len` bytes of the blob, starting at offset `at`. Returns fewer only at the end
    /// of the blob. May read a file, so the caller must be allowed to block.
    ///
    /// # Errors
    /// Returns the file's error, and [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    pub fn read(&self, at: u64, len: usize) -> io::Result<Bytes> {
        let end = at.saturating_add(len as u64).min(self.len());
        let at = at.min(end);
        match self {
            // Both offsets are within bytes in memory, so both fit a usize.
            Blob::Memory(bytes) => Ok(bytes.slice(at as usize..end as usize)),
            Blob::File { file, offset, .. } => {
                let mut piece = vec![0; (end - at) as usize];
                file.read_exact_at(&mut piece, offset.saturating_add(at))?;
                Ok(piece.into())
            }
        }
    }

    /// Reads bytes of the blob into `into`, starting at offset `at`. Returns the number of bytes,
    /// which is less than the length of `into` only at the end of the blob. May read a file, so the
    /// caller must be allowed to block.
    ///
    /// # Errors
    /// Returns the errors of [`Blob::read`].
    pub fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let left = self.len().saturating_sub(at);
        let len = usize::try_from(left).map_or(into.len(), |left| left.min(into.len()));
        if len == 0 {
            return Ok(0);
        }
        match self {
            // The offset is within bytes in memory, so it fits a usize.
            Blob::Memory(bytes) => into[..len].copy_from_slice(&bytes[at as usize..][..len]),
            Blob::File { file, offset, .. } => {
                file.read_exact_at(&mut into[..len], offset.saturating_add(at))?;
            }
        }
        Ok(len)
    }
}

/// Reader of some blobs, one after another.
#[derive(Debug)]
pub struct BlobReader {
    blobs: VecDeque<Blob>,
    /// Number of the bytes of the first one that have been read.
    at: u64,
}

impl BlobReader {
    /// Begins with the first byte of the first blob.
    pub fn new(blobs: impl IntoIterator<Item = Blob>) -> BlobReader {
        BlobReader { blobs: blobs.into_iter().collect(), at: 0 }
    }
}

impl io::Read for BlobReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while let Some(blob) = self.blobs.front() {
            if self.at < blob.len() {
                return blob.read_at(into, self.at).inspect(|len| self.at += *len as u64);
            }
            self.blobs.pop_front();
            self.at = 0;
        }
        Ok(0)
    }
}

/// Number of bytes of a blob covered by each leaf of its hash tree. The tree serves to verify
/// single pieces of the blob. It is the BLAKE3 tree, cut off at groups of 16 BLAKE3 chunks (block
/// size 4 in bao-tree). Its inner nodes have 0.4 % of the blob's bytes.
pub const GROUP_BYTES: u64 = 16 << 10;

/// Returns the maximum length of an encoded piece of a blob, in bytes. An encoded piece of `layout`
/// consists of the piece, the hashes inside it, and the hashes on the path from the root, 64 bytes
/// per tree node.
#[must_use]
pub fn encoded_most(layout: &Layout) -> usize {
    let piece = layout.bytes(0);
    // The tree of a blob of at most 2^41 bytes has at most 27 levels.
    (piece + 64 * (piece / GROUP_BYTES + 32)) as usize
}

/// Storage for a blob whose pieces arrive one after another. Methods other than `name`, `have` and
/// `has` use disk and processor: they are called where blocking is allowed, from several threads at
/// once.
pub trait Pieces: fmt::Debug + Send + Sync {
    /// Returns the hash and length of the blob.
    fn name(&self) -> BlobRef;

    /// Returns the indices of the stored pieces of the blob.
    fn have(&self) -> IntervalSet;

    /// True if the piece with the index `piece` is stored.
    fn has(&self, piece: u32) -> bool;

    /// Returns a piece of the blob, with the hashes that a peer needs to verify it. The hashes are
    /// those of the tree on the path to the piece.
    ///
    /// # Errors
    /// Returns the file's error, and [`io::ErrorKind::InvalidData`] if the stored bytes have
    /// changed.
    fn encode(&self, piece: u32) -> io::Result<Bytes>;

    /// Verifies a received piece of the blob, and stores it. Another node has encoded the piece
    /// with [`Pieces::encode`]. An invalid piece leaves no trace.
    ///
    /// # Errors
    /// Returns [`PieceError`] if the piece was not stored.
    fn write(&self, piece: u32, encoded: &[u8]) -> Result<(), PieceError>;
}

/// Reason why a received piece of a blob was not stored.
#[derive(Debug, thiserror::Error)]
pub enum PieceError {
    /// The received bytes are not the expected piece of the blob.
    #[error("part {0} of a file does not match its hash")]
    Wrong(u32),
    /// The piece could not be written to disk.
    #[error("part {0} of a file cannot be stored: {1}")]
    Disk(u32, io::Error),
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::io::Write;

    use super::*;

    #[test]
    fn a_range_of_a_file_reads_as_the_same_bytes_in_memory() {
        let bytes: Vec<u8> = (0..=255).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&bytes).unwrap();
        let in_file = Blob::File { file: Arc::new(file), offset: 16, len: 200 };
        let in_memory = Blob::Memory(Bytes::copy_from_slice(&bytes[16..216]));
        for (at, len) in [(0, 200), (0, 0), (7, 13), (190, 50), (200, 1), (u64::MAX, 9)] {
            assert_eq!(
                in_file.read(at, len).unwrap(),
                in_memory.read(at, len).unwrap(),
                "{at} {len}"
            );
            for blob in [&in_file, &in_memory] {
                let mut piece = vec![0; len];
                let read = blob.read_at(&mut piece, at).unwrap();
                assert_eq!(piece[..read], in_memory.read(at, len).unwrap(), "{at} {len}");
            }
            let all = |part: Blob| part.read(0, 300).unwrap();
            let part = in_file.part(at, len as u64);
            let same = in_memory.part(at, len as u64);
            assert_eq!(part.len(), same.len());
            assert_eq!(all(part), all(same), "{at} {len}");
        }
        assert_eq!(in_file.len(), in_memory.len());
    }

    #[test]
    fn a_copy_consists_of_all_pieces_and_has_the_name_of_the_blob() {
        let bytes: Vec<u8> = (0..2 * PIECE + 7).map(|n| (n * 7 + n / 251) as u8).collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&bytes).unwrap();
        let in_file = Blob::File { file: Arc::new(file), offset: 0, len: bytes.len() as u64 };
        for blob in [in_file, Blob::Memory(bytes.clone().into())] {
            let mut copy = Vec::new();
            let name = blob.copy(|piece, at| {
                assert_eq!(at, copy.len() as u64);
                copy.extend_from_slice(piece);
                Ok(())
            });
            assert!(copy == bytes);
            assert_eq!(name.unwrap(), BlobRef::of(&bytes));
        }
    }

    #[test]
    fn a_file_that_is_too_short_is_an_error() {
        let blob = Blob::File { file: Arc::new(tempfile::tempfile().unwrap()), offset: 0, len: 1 };
        assert_eq!(blob.read(0, 1).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
