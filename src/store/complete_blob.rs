//! A complete blob whose pieces are served from its original file. Usually, the file belongs to the
//! author.

use std::io;
use std::sync::Weak;

use bao_tree::io::outboard::PostOrderOutboard;
use bao_tree::io::sync::ReadAt;
use blob_exchange::Layout;
use bytes::Bytes;
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_jobs::{BlobRef, IntervalSet, bounds};

use super::{Hashes, Inputs, hash_tree};

/// A complete blob with its hash tree, which has 0.4 % of the blob's bytes.
#[derive(Debug)]
pub struct CompleteBlob {
    name: BlobRef,
    layout: Layout,
    blob: Blob,
    /// Inner nodes of the tree, in post-order.
    hashes: Blob,
    /// Inputs of the jobs that are told if the bytes are no longer those of the name.
    pub(super) jobs: Vec<Weak<Inputs>>,
}

impl CompleteBlob {
    /// Computes the hash tree of `blob` in memory, and verifies that the root hash matches `name`.
    /// Reads the blob once.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::InvalidData`] if the bytes do not match
    /// `name` or are too many for the exchange of pieces.
    pub fn new(name: BlobRef, blob: Blob) -> io::Result<CompleteBlob> {
        let other =
            || io::Error::new(io::ErrorKind::InvalidData, "the blob's bytes do not match its hash");
        let layout = Layout::of(name.len).filter(|_| blob.len() == name.len).ok_or_else(other)?;
        let mut hashes = Vec::with_capacity(hash_tree::of(name).outboard_size() as usize);
        if hash_tree::in_post_order(&blob, &mut hashes)? != name {
            return Err(other());
        }
        Ok(CompleteBlob {
            name,
            layout,
            blob,
            hashes: Blob::Memory(hashes.into()),
            jobs: Vec::new(),
        })
    }

    /// Returns a blob with its saved tree. Without one, the tree is computed, and saved if it is too
    /// large for memory. Each piece is verified when it is sent.
    pub(super) fn with(saved: &Hashes, name: BlobRef, blob: Blob) -> Option<CompleteBlob> {
        let layout = Layout::of(name.len).filter(|_| blob.len() == name.len)?;
        let hashes = match saved.tree(name) {
            Some(tree) => tree,
            None if name.len <= bounds::BLOB_BYTES => return CompleteBlob::new(name, blob).ok(),
            None => saved.save_tree(&blob).ok().and_then(|_| saved.tree(name))?,
        };
        Some(CompleteBlob { name, layout, blob, hashes, jobs: Vec::new() })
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
        let (root, tree) = (hash_tree::root(self.name), hash_tree::of(self.name));
        let hashes = PostOrderOutboard { root, tree, data: At(&self.hashes) };
        let encoded = hash_tree::encode(&self.layout, piece, At(&self.blob), hashes);
        encoded.map(Bytes::from).inspect_err(|_| {
            self.jobs.iter().filter_map(Weak::upgrade).for_each(|it| it.note_change(&self.name.id));
        })
    }

    fn write(&self, _: u32, _: &[u8]) -> Result<(), PieceError> {
        // Every piece is here already.
        Ok(())
    }
}

/// Reads a blob at any offset.
struct At<'a>(&'a Blob);

impl ReadAt for At<'_> {
    fn read_at(&self, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(into, at)
    }
}
