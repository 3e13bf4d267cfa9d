//! A complete blob whose pieces are served from its original file. Usually, the file belongs to the
//! author.

use std::io;
use std::sync::{OnceLock, Weak};

use bao_tree::io::outboard::PostOrderOutboard;
use blob_exchange::Layout;
use bytes::Bytes;
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_jobs::{BlobRef, IntervalSet, bounds};

use super::hash_tree::{self, Hashed, Nodes};
use super::{Hashes, Inputs};

/// A complete blob with its hash tree, which has 0.4 % of the blob's bytes.
#[derive(Debug)]
pub struct CompleteBlob {
    name: BlobRef,
    layout: Layout,
    blob: Blob,
    /// Inner nodes of the tree, in post-order.
    hashes: Blob,
    /// Place in which the tree is saved, if it is, and the tree that has replaced it after an error.
    saved: Option<(Hashes, OnceLock<Option<Blob>>)>,
    hashed: Option<Hashed>,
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
        if blob.len() != name.len {
            return Err(other());
        }
        let layout = Layout::of(name.len).ok_or_else(other)?;
        let mut hashes = Vec::with_capacity(hash_tree::of(name).outboard_size() as usize);
        if hash_tree::in_post_order(&blob, &mut hashes)? != name {
            return Err(other());
        }
        let hashes = Blob::Memory(hashes.into());
        Ok(CompleteBlob { name, layout, blob, hashes, saved: None, hashed: None, jobs: Vec::new() })
    }

    /// Returns a blob with its saved tree. Without one, the tree is computed, and saved if it is too
    /// large for memory. Each piece is verified when it is sent.
    pub(super) fn with(saved: &Hashes, name: BlobRef, blob: Blob) -> Option<CompleteBlob> {
        if blob.len() != name.len {
            return None;
        }
        let layout = Layout::of(name.len)?;
        let hashes = match saved.tree(name) {
            Some(tree) => tree,
            None if name.len <= bounds::BLOB_BYTES => return CompleteBlob::new(name, blob).ok(),
            None => saved.save_tree(&blob).ok().and_then(|_| saved.tree(name))?,
        };
        let hashed = saved.hashed(&blob, name);
        let saved = Some((saved.clone(), OnceLock::new()));
        Some(CompleteBlob { name, layout, blob, hashes, saved, hashed, jobs: Vec::new() })
    }

    fn outboard(&self, hashes: &Blob) -> PostOrderOutboard<Nodes> {
        let root = hash_tree::root(self.name);
        let tree = hash_tree::of(self.name);
        PostOrderOutboard { root, tree, data: Nodes::of(hashes.clone()) }
    }

    /// Computes a saved tree again, once. Returns none if the bytes have changed, and not the tree.
    fn repaired_tree(&self) -> Option<&Blob> {
        let (saved, repaired) = self.saved.as_ref()?;
        let is_damaged = || !hash_tree::is_sound(self.outboard(&self.hashes));
        let repair = || {
            is_damaged()
                .then(|| saved.save_tree(&self.blob).ok())?
                .filter(|name| *name == self.name)
        };
        repaired.get_or_init(|| saved.tree(repair()?)).as_ref()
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
        let with = |hashes: &Blob| {
            hash_tree::encode(
                &self.layout,
                piece,
                &self.blob,
                self.outboard(hashes),
                self.hashed.as_ref(),
            )
        };
        let encoded =
            with(&self.hashes).or_else(|error| self.repaired_tree().map_or(Err(error), with));
        encoded.map(Bytes::from).inspect_err(|_| {
            self.jobs
                .iter()
                .filter_map(Weak::upgrade)
                .for_each(|job| job.note_change(&self.name.id));
        })
    }

    fn write(&self, _: u32, _: &[u8]) -> Result<(), PieceError> {
        // Every piece is here already.
        Ok(())
    }
}
