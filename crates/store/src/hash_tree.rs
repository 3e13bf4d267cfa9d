//! Verification of individual pieces of a blob, using the blob's BLAKE3 hash tree. The root of the
//! tree is the blob's identifier. Storage of bytes and hashes is the caller's task.

use std::cell::RefCell;
use std::io::{self, BufReader, IoSlice, Read, Write};
use std::time::{Duration, SystemTime};

use bao_tree::io::sync::{Outboard, OutboardMut, ReadAt, outboard, outboard_post_order};
use bao_tree::iter::BaoChunk;
use bao_tree::{BaoTree, BlockSize, ChunkNum, ChunkRanges, TreeNode};
use blake3::Hash;
use blake3::hazmat::{HasherExt, Mode, merge_subtrees_non_root, merge_subtrees_root};
use blob_exchange::Layout;
use bytes::Bytes;
use essaim_base::blob::{Blob, GROUP_BYTES, PIECE, encoded_most};
use essaim_jobs::{BlobId, BlobRef};
use essaim_os::file::{Stamp, stamp};

/// Two sibling hashes in a hash tree, with their parent node.
pub(super) type Pair = (TreeNode, (Hash, Hash));

/// Time after the hashing of a file in which its bytes have hardly been on a disk.
const FRESH: Duration = Duration::from_secs(60);

/// State in which a file had the bytes of a blob, and the time at which they were hashed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hashed {
    pub(super) stamp: Stamp,
    pub(super) at: SystemTime,
}

impl Hashed {
    /// True if the bytes were hashed a moment ago, and their file has not changed since.
    fn is_fresh(&self, data: &Blob) -> bool {
        let Blob::File { file, .. } = data else { return false };
        let is_same = |now: Stamp| {
            self.stamp == Stamp { changed: self.stamp.changed.and(now.changed), ..now }
        };
        self.at.elapsed().is_ok_and(|age| age < FRESH)
            && file.metadata().is_ok_and(|about| is_same(stamp(&about)))
    }
}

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
    struct Reader<'a> {
        blob: &'a Blob,
        offset: u64,
    }
    impl Read for Reader<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.blob.read_at(into, self.offset).inspect(|read| self.offset += *read as u64)
        }
    }
    BufReader::with_capacity(PIECE, Reader { blob, offset: 0 })
}

/// Inner nodes of a tree. The latest block of them stays in memory, because those of a piece are neighbours.
pub(super) struct Nodes {
    blob: Blob,
    latest: RefCell<Block>,
}

/// Bytes of a blob from the offset `start` on.
struct Block {
    start: u64,
    bytes: Bytes,
}

impl Nodes {
    const BLOCK: u64 = 4_096;

    pub(super) fn of(blob: Blob) -> Nodes {
        Nodes { blob, latest: RefCell::new(Block { start: u64::MAX, bytes: Bytes::new() }) }
    }
}

impl ReadAt for Nodes {
    fn read_at(&self, at: u64, into: &mut [u8]) -> io::Result<usize> {
        let start = at - at % Nodes::BLOCK;
        let mut block = self.latest.borrow_mut();
        if block.start != start {
            *block = Block { start, bytes: self.blob.read(start, Nodes::BLOCK as usize)? };
        }
        block.bytes.get((at - start) as usize..).unwrap_or_default().read(into)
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
/// piece, because a peer would ban this node for sending bytes that its disk has corrupted. That is
/// needless if the blob is as it was when it was just `hashed`.
pub(super) fn encode(
    layout: &Layout,
    piece: u32,
    data: &Blob,
    hashes: impl Outboard,
    hashed: Option<&Hashed>,
) -> io::Result<Vec<u8>> {
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let name = BlobRef { id: BlobId(*hashes.root().as_bytes()), len: hashes.tree().size() };
    // The bytes are read to the end with one call, and then move forward between the hashes.
    let range = layout.range(piece);
    let mut encoded = vec![0; encoded_most(layout)];
    let mut next = encoded.len() - layout.bytes(piece) as usize;
    let mut len = 0;
    data.read_at(&mut encoded[next..], range.start).map_err(invalid)?;
    for part in hashes.tree().ranges_pre_order_chunks_iter_ref(&chunks(layout, piece), 0) {
        match part {
            BaoChunk::Parent { node, .. } => {
                let (left, right) = hashes.load(node)?.ok_or(io::ErrorKind::InvalidData)?;
                let pair = [*left.as_bytes(), *right.as_bytes()];
                encoded[len..][..size_of_val(&pair)].copy_from_slice(pair.as_flattened());
                len += size_of_val(&pair);
            }
            BaoChunk::Leaf { size, .. } => {
                encoded.copy_within(next..next + size, len);
                next += size;
                len += size;
            }
        }
    }
    encoded.truncate(len);
    let is_valid = hashed.is_some_and(|hashed| hashed.is_fresh(data))
        || decode(name, layout, piece, &encoded).is_some();
    is_valid.then_some(encoded).ok_or_else(|| invalid(io::Error::other("a hash does not match")))
}

/// Verifies a piece of a blob with the hashes sent by the peer. Returns the parts of its bytes, and
/// the hashes of the proof. Returns none unless the proof is valid for the blob `name` and the
/// encoding has exactly the piece's length. bao-tree's own decoder would copy all bytes twice.
pub(super) fn decode<'a>(
    name: BlobRef,
    layout: &Layout,
    piece: u32,
    mut encoded: &'a [u8],
) -> Option<(Vec<IoSlice<'a>>, Vec<Pair>)> {
    let mut expected = vec![root(name)];
    let mut leaves = Vec::new();
    let mut pairs = Vec::new();
    for part in of(name).ranges_pre_order_chunks_iter_ref(&chunks(layout, piece), 0) {
        let wanted = expected.pop()?;
        let found = match part {
            BaoChunk::Parent { node, is_root, left, right, .. } => {
                let mut next = || Hash::from_slice(encoded.split_off(..blake3::OUT_LEN)?).ok();
                let left_hash = next()?;
                let right_hash = next()?;
                expected.extend(right.then_some(right_hash));
                expected.extend(left.then_some(left_hash));
                pairs.push((node, (left_hash, right_hash)));
                parent_hash(left_hash, right_hash, is_root)
            }
            BaoChunk::Leaf { start_chunk, size, is_root, .. } => {
                let bytes = encoded.split_off(..size)?;
                leaves.push(IoSlice::new(bytes));
                leaf_hash(start_chunk.to_bytes(), bytes, is_root)
            }
        };
        (found == wanted).then_some(())?;
    }
    (encoded.is_empty() && !leaves.is_empty()).then_some((leaves, pairs))
}

/// True if all inner nodes of a tree fit its root. Reads no bytes of its blob.
pub(super) fn is_sound(hashes: impl Outboard) -> bool {
    let mut expected = vec![hashes.root()];
    hashes.tree().ranges_pre_order_chunks_iter_ref(&ChunkRanges::all(), 0).all(|part| {
        let wanted = expected.pop();
        let BaoChunk::Parent { node, is_root, .. } = part else { return true };
        let pair = hashes
            .load(node)
            .ok()
            .flatten()
            .inspect(|&(left, right)| expected.extend([right, left]));
        pair.map(|(left, right)| parent_hash(left, right, is_root)) == wanted
    })
}

/// Returns the name of the first `len` bytes of a blob. Their tree shares all but its right edge with that of
/// the blob, so only their last leaf is read.
pub(super) fn name_of_start(data: &Blob, hashes: impl Outboard, len: u64) -> io::Result<BlobRef> {
    let start = len.saturating_sub(1) / GROUP_BYTES * GROUP_BYTES;
    let last =
        ChunkRanges::from(ChunkNum::full_chunks(start)..ChunkNum::full_chunks(start + GROUP_BYTES));
    let mut before = Vec::new();
    for part in hashes.tree().ranges_pre_order_chunks_iter_ref(&last, 0) {
        if let BaoChunk::Parent { node, right: true, .. } = part {
            before.push(hashes.load(node)?.ok_or(io::ErrorKind::InvalidData)?.0);
        }
    }
    let leaf = leaf_hash(start, &data.read(start, (len - start) as usize)?, before.is_empty());
    let join = |right, (at, left): (usize, &Hash)| parent_hash(*left, right, at == 0);
    Ok(BlobRef { id: BlobId(before.iter().enumerate().rfold(leaf, join).into()), len })
}

/// Returns the hash of a leaf, whose bytes are at `offset` in their blob.
fn leaf_hash(offset: u64, bytes: &[u8], is_root: bool) -> Hash {
    let mut hasher = blake3::Hasher::new();
    hasher.set_input_offset(offset).update(bytes);
    if is_root { hasher.finalize() } else { hasher.finalize_non_root().into() }
}

fn parent_hash(left: Hash, right: Hash, is_root: bool) -> Hash {
    match is_root {
        true => merge_subtrees_root(left.as_bytes(), right.as_bytes(), Mode::Hash),
        false => merge_subtrees_non_root(left.as_bytes(), right.as_bytes(), Mode::Hash).into(),
    }
}

#[cfg(test)]
mod tests {
    use bao_tree::io::outboard::PostOrderOutboard;
    use bao_tree::io::sync::encode_ranges_validated;

    use super::*;

    const GROUP: usize = GROUP_BYTES as usize;
    const LENGTHS: [usize; 12] = [
        1,
        1_025,
        GROUP,
        GROUP + 1,
        2 * GROUP,
        3 * GROUP - 1,
        16 * GROUP,
        16 * GROUP + 1,
        17 * GROUP,
        32 * GROUP,
        37 * GROUP + 2_000,
        80 * GROUP + 5,
    ];

    fn with_tree(len: usize) -> (Vec<u8>, PostOrderOutboard<Vec<u8>>) {
        let bytes: Vec<u8> = (0..len).map(|n| (n + n / 251) as u8).collect();
        let mut data = Vec::new();
        let name = in_post_order(&Blob::Memory(bytes.clone().into()), &mut data).unwrap();
        (bytes, PostOrderOutboard { root: root(name), tree: of(name), data })
    }

    #[test]
    fn pieces_have_the_form_of_bao_and_any_other_byte_is_noticed() {
        for (bytes, hashes) in LENGTHS.map(with_tree) {
            let name = BlobRef::of(&bytes);
            let blob = Blob::Memory(bytes.clone().into());
            let layout = Layout::of(name.len).unwrap();
            let mut joined = Vec::new();
            for piece in 0..layout.pieces() {
                let encoded = encode(&layout, piece, &blob, &hashes, None).unwrap();
                let mut of_bao = Vec::new();
                encode_ranges_validated(&bytes, &hashes, &chunks(&layout, piece), &mut of_bao)
                    .unwrap();
                assert!(encoded == of_bao, "{} {piece}", name.len);
                let (leaves, pairs) = decode(name, &layout, piece, &encoded).unwrap();
                leaves.iter().for_each(|leaf| joined.extend_from_slice(leaf));
                let is_refused = |other: &[u8]| decode(name, &layout, piece, other).is_none();
                assert!(
                    is_refused(&encoded[..encoded.len() - 1])
                        && is_refused(&[&encoded[..], &[0]].concat())
                );
                let start = |part: &IoSlice| part.as_ptr().addr() - encoded.as_ptr().addr();
                let edges = leaves.iter().flat_map(|it| [start(it).saturating_sub(1), start(it)]);
                for at in
                    edges.chain((0..pairs.len().min(3) * 64).step_by(32)).chain([encoded.len() - 1])
                {
                    let mut other = encoded.clone();
                    other[at] ^= 1;
                    assert!(is_refused(&other), "{} {piece} {at}", name.len);
                }
            }
            assert!(joined == bytes);
        }
    }

    #[test]
    fn the_beginning_of_a_blob_has_the_hash_of_its_bytes() {
        for (bytes, hashes) in LENGTHS.map(with_tree) {
            let blob = Blob::Memory(bytes.clone().into());
            for len in LENGTHS.into_iter().filter(|len| *len <= bytes.len()) {
                let name = name_of_start(&blob, &hashes, len as u64).unwrap();
                assert_eq!(name, BlobRef::of(&bytes[..len]), "{len} of {}", bytes.len());
            }
        }
    }
}
