//! Compression of the pieces of blobs, with Zstandard.
//!
//! A node compresses for at most a tenth of its time. That is enough for all bytes on a slow line,
//! and for few on a fast one, where compression would only take a core from the chunks.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use bytes::Bytes;
use essaim_base::locking::Locking;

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
pub struct Packer {
    /// Time until which the part for compression is used up.
    used_until: Arc<Mutex<Option<Instant>>>,
}

impl Packer {
    /// True if the part of the time for compression is not used up.
    pub fn has_time(&self) -> bool {
        *self.used_until.locked() <= Some(Instant::now() + TRANSFERS.pack_ahead)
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
        let mut used_until = self.used_until.locked();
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
        *packer.used_until.locked() = Some(Instant::now() + 1_000 * TRANSFERS.pack_ahead);
        assert_eq!(packer.pack(&[7; 100_000]), None);
    }
}
