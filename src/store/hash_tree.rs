//! Verification of individual pieces of a blob, using the blob's BLAKE3 hash tree. The root of the
//! tree is the blob's identifier. Storage of bytes and hashes is the caller's task.

use std::io::{self, BufReader, Cursor, Read, Write};

use bao_tree::blake3::Hash;
use bao_tree::io::BaoContentItem;
use bao_tree::io::sync::{
    DecodeResponseIter, Outboard, OutboardMut, ReadAt, encode_ranges_validated, outboard,
    outboard_post_order,
};
use bao_tree::{BaoTree, BlockSize, ChunkNum, ChunkRanges, TreeNode};
use blob_exchange::Layout;
use essaim_base::blob::{Blob, GROUP_BYTES, PIECE, encoded_most};
use essaim_jobs::{BlobId, BlobRef};

/// Two sibling hashes in a hash tree, with their parent node.
pub(super) type Pair = (TreeNode, (Hash, Hash));

/// Returns the structure of a blob's hash tree, without the hashes.
pub(super) fn of(name: BlobRef) -> BaoTree {
    of_len(name.len)
}

pub(super) fn of_len(len: u64) -> BaoTree {
    // A BLAKE3 chunk has 2^10 bytes.
    BaoTree::new(len, BlockSize::from_chunk_log(GROUP_BYTES.ilog2() as u8 - 10))
}

/// Reads a blob, writes the inner nodes of its tree in post-order, and returns its name.
pub(super) fn in_post_order(blob: &Blob, to: impl Write) -> io::Result<BlobRef> {
    let root = outboard_post_order(reader(blob), of_len(blob.len()), to)?;
    Ok(BlobRef { id: BlobId(*root.as_bytes()), len: blob.len() })
}

/// Reads a blob, passes the inner nodes of its tree to `to`, and returns its name.
pub(super) fn compute(blob: &Blob, to: impl OutboardMut) -> io::Result<BlobRef> {
    let root = outboard(reader(blob), of_len(blob.len()), to)?;
    Ok(BlobRef { id: BlobId(*root.as_bytes()), len: blob.len() })
}

fn reader(blob: &Blob) -> impl Read {
    struct Reader<'a>(&'a Blob, u64);
    impl Read for Reader<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.0.read_at(into, self.1).inspect(|read| self.1 += *read as u64)
        }
    }
    BufReader::with_capacity(PIECE, Reader(blob, 0))
}

/// Reads a blob at any offset.
pub(super) struct At<'a>(pub &'a Blob);

impl ReadAt for At<'_> {
    fn read_at(&self, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(into, at)
    }
}

pub(super) fn root(name: BlobRef) -> Hash {
    Hash::from_bytes(name.id.0)
}

/// Returns the BLAKE3 chunks (1 KiB each) in a piece of a blob. A piece is a multiple of the tree's
/// leaves, so no leaf spans two pieces.
fn chunks(layout: &Layout, piece: u32) -> ChunkRanges {
    let range = layout.range(piece);
    ChunkRanges::from(ChunkNum::full_chunks(range.start)..ChunkNum::chunks(range.end))
}

/// Encodes a piece of a blob, with the hashes that a peer needs to verify it. Also verifies the
/// piece, because a peer would ban this node for sending bytes that its disk has corrupted.
pub(super) fn encode(
    layout: &Layout,
    piece: u32,
    data: &Blob,
    hashes: impl Outboard,
) -> io::Result<Vec<u8>> {
    let mut encoded = Vec::with_capacity(encoded_most(layout));
    encode_ranges_validated(At(data), hashes, &chunks(layout, piece), &mut encoded)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(encoded)
}

/// Decodes a piece of a blob, and verifies it with the hashes sent by the peer. Returns the bytes
/// and the hashes of the proof. Returns none unless the proof is valid for the blob `name` and the
/// encoding has exactly the piece's length.
pub(super) fn decode(
    name: BlobRef,
    layout: &Layout,
    piece: u32,
    encoded: &[u8],
) -> Option<(Vec<u8>, Vec<Pair>)> {
    let range = layout.range(piece);
    let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
    let mut pairs = Vec::new();
    let mut rest = Cursor::new(encoded);
    for item in DecodeResponseIter::new(root(name), of(name), &mut rest, &chunks(layout, piece)) {
        match item.ok()? {
            BaoContentItem::Parent(parent) => pairs.push((parent.node, parent.pair)),
            BaoContentItem::Leaf(leaf) => bytes.extend_from_slice(&leaf.data),
        }
    }
    let whole =
        rest.position() == encoded.len() as u64 && bytes.len() as u64 == range.end - range.start;
    whole.then_some((bytes, pairs))
}
