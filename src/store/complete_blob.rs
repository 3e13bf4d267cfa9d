//! A complete blob whose pieces are served from its original file. Usually, the file belongs to the
//! author.

use std::io::{self, Read};

use bao_tree::io::outboard::PostOrderMemOutboard;
use bao_tree::io::sync::{ReadAt, outboard_post_order};
use blob_exchange::Layout;
use bytes::Bytes;
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_jobs::{BlobRef, IntervalSet};

use super::hash_tree;

/// Size of each read operation while a blob's hash tree is computed, in bytes.
const READ_BYTES: usize = 256 << 10;

/// A complete blob, with its hash tree in memory. The tree has 0.4 % of the blob's bytes.
#[derive(Debug)]
pub struct CompleteBlob {
    name: BlobRef,
    layout: Layout,
    blob: Blob,
    hashes: PostOrderMemOutboard,
}

impl CompleteBlob {
    /// Computes the hash tree of `blob`, and verifies that the root hash matches `name`. Reads the
    /// blob once.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::InvalidData`] if the bytes do not match
    /// `name` or are too many for the exchange of pieces.
    pub fn new(name: BlobRef, blob: Blob) -> io::Result<CompleteBlob> {
        let other =
            || io::Error::new(io::ErrorKind::InvalidData, "the blob's bytes do not match its hash");
        let layout = Layout::of(name.len).filter(|_| blob.len() == name.len).ok_or_else(other)?;
        let tree = hash_tree::of(name);
        let mut data = Vec::with_capacity(tree.outboard_size() as usize);
        let reader = io::BufReader::with_capacity(READ_BYTES, Reader { blob: &blob, at: 0 });
        let root = outboard_post_order(reader, tree, &mut data)?;
        if root != hash_tree::root(name) {
            return Err(other());
        }
        Ok(CompleteBlob { name, layout, blob, hashes: PostOrderMemOutboard { root, tree, data } })
    }
}

impl Pieces for CompleteBlob {
    fn name(&self) -> BlobRef {
        self.name
    }

    fn have(&self) -> IntervalSet {
        (0..self.layout.pieces()).into()
    }

    fn has(&self, piece: u32) -> bool {
        piece < self.layout.pieces()
    }

    fn encode(&self, piece: u32) -> io::Result<Bytes> {
        hash_tree::encode(&self.layout, piece, At(&self.blob), &self.hashes).map(Bytes::from)
    }

    fn write(&self, _: u32, _: &[u8]) -> Result<(), PieceError> {
        // Every piece is here already.
        Ok(())
    }
}

/// Reads a blob sequentially.
struct Reader<'a> {
    blob: &'a Blob,
    at: u64,
}

impl Read for Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.blob.read_at(into, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

/// Reads a blob at any offset.
struct At<'a>(&'a Blob);

impl ReadAt for At<'_> {
    fn read_at(&self, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(into, at)
    }
}
