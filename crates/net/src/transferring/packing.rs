//! Compression of the pieces of blobs, with Zstandard.
//!
//! A node compresses for at most a tenth of its time. That is enough for all bytes on a slow line,
//! and for few on a fast one, where compression would only take a core from the chunks.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use bytes::Bytes;
use essaim_base::locking::Locking;
use essaim_jobs::{NodeId, ability};

use crate::naming::versions;
use crate::tuning::TRANSFERS;

/// Fastest level that still codes the entropy. It compresses some 300 MB of text per second.
const LEVEL: i32 = 1;
/// Part of the time in which a node may compress, as a divisor.
const PART: u32 = 10;
/// Size below which a piece is not compressed, in bytes. It fits in one packet anyway.
const LEAST: usize = 1_024;
/// Number of bytes in the middle of a long piece that must become shorter before all are compressed.
const SAMPLE: usize = 8 << 10;

/// Compressor shared by all senders of blobs. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Packer(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Connected peers that can read compressed pieces, and true for those that can read a whole piece in one frame.
    readers: HashMap<NodeId, bool>,
    /// Time until which the part for compression is used up.
    used_until: Option<Instant>,
}

impl Packer {
    /// Notes the version text of a connected peer.
    pub fn learn(&self, peer: NodeId, agent: &str) {
        self.forget(&peer);
        let has = |ability| versions::has_ability(agent, ability);
        self.0.locked().readers.extend(has(ability::ZSTD).then(|| (peer, has(ability::LARGE))));
    }

    /// Forgets a peer whose last connection has closed.
    pub fn forget(&self, peer: &NodeId) {
        self.0.locked().readers.remove(peer);
    }

    /// True if a peer can read a whole piece in one frame.
    pub fn is_wide(&self, peer: &NodeId) -> bool {
        self.0.locked().readers.get(peer) == Some(&true)
    }

    /// True if a peer can read compressed pieces.
    pub fn is_reader(&self, peer: &NodeId) -> bool {
        self.0.locked().readers.contains_key(peer)
    }

    /// True if the part of the time for compression is not used up.
    pub fn has_time(&self) -> bool {
        self.0.locked().used_until <= Some(Instant::now() + TRANSFERS.pack_ahead)
    }

    /// Returns the compressed piece, if there is time for it and it becomes shorter. Blocks the
    /// thread.
    pub fn pack(&self, piece: &[u8]) -> Option<Bytes> {
        let began = Instant::now();
        if piece.len() < LEAST || !self.has_time() {
            return None;
        }
        let shortened = |bytes: &[u8]| {
            zstd::bulk::compress(bytes, LEVEL).ok().filter(|packed| packed.len() < bytes.len())
        };
        // Most large files are compressed already. A sample shows that at little cost.
        let sample = piece.get(piece.len() / 2..).and_then(|half| half.get(..SAMPLE));
        let packed =
            sample.is_none_or(|sample| shortened(sample).is_some()).then(|| shortened(piece));
        let used_until = &mut self.0.locked().used_until;
        *used_until = (*used_until).max(Some(began)).map(|at| at + began.elapsed() * PART);
        packed.flatten().map(Bytes::from)
    }
}

/// Decompresses a piece of a peer into `piece`, and returns its length. Fails if it does not fit.
/// The memory that is needed does not depend on what the peer has sent.
pub fn unpack(packed: &[u8], piece: &mut [u8]) -> io::Result<usize> {
    zstd::bulk::decompress_to_buffer(packed, piece)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::noise;

    #[test]
    fn a_piece_is_unpacked_only_up_to_the_expected_size() {
        let packed = Packer::default().pack(&[7; 100_000]).unwrap();
        let mut piece = vec![0; 100_000];
        assert_eq!(unpack(&packed, &mut piece).unwrap(), piece.len());
        assert!(piece.iter().all(|byte| *byte == 7));
        assert!(unpack(&packed, &mut piece[1..]).is_err());
        assert!(unpack(&packed[1..], &mut piece).is_err());
    }

    #[test]
    fn noise_stays_as_it_is_and_so_does_everything_once_the_time_is_used_up() {
        let packer = Packer::default();
        assert_eq!(packer.pack(&noise(100_000)), None);
        packer.0.locked().used_until = Some(Instant::now() + 1_000 * TRANSFERS.pack_ahead);
        assert_eq!(packer.pack(&[7; 100_000]), None);
    }

    #[test]
    fn only_connected_peers_with_the_ability_are_readers() {
        let packer = Packer::default();
        let [old, new] = [1, 2].map(|n| NodeId([n; 32]));
        packer.learn(old, "essaim/0.1.0 manifest/7 name/zstd");
        packer.learn(new, &versions::agent());
        assert!(!packer.is_reader(&old) && packer.is_reader(&new));
        packer.forget(&new);
        assert!(!packer.is_reader(&new));
    }
}
