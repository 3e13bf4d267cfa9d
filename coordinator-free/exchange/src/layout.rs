//! Division of a blob into pieces.

use std::ops::Range;

/// Usual size of a piece of a blob, in bytes. Only the largest blobs have larger pieces. A piece
/// spans sixteen of the hash tree's groups of 16 KiB. Small enough that a blob of a few MiB has
/// pieces for every peer, and that a piece can be passed on after 20 ms at 100 Mbit/s; large enough
/// that messages and proofs add a thousandth.
pub const PIECE_BYTES: u64 = 256 << 10;
/// Number of pieces beyond which a blob has pieces of twice the size, or four times. Larger pieces need larger buffers,
/// but each piece costs a pass over the bit sets of all.
pub const PIECES: u32 = 1 << 18;
/// Maximum size in bytes of a blob that can be exchanged in pieces.
pub const BLOB_BYTES: u64 = essaim_jobs::bounds::FILE_BYTES;
/// Maximum size of a piece of a blob, in bytes. Several pieces per peer are in memory.
pub const PIECE_BYTES_MOST: u64 = 1 << 20;

/// Division of a blob into numbered pieces. All pieces have one size, except the last, which may be
/// shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    len: u64,
    piece_bytes: u64,
}

impl Layout {
    /// Returns the division of a blob of `len` bytes into pieces; `None` if `len` exceeds
    /// [`BLOB_BYTES`]. Every node computes the same division.
    #[must_use]
    pub fn of(len: u64) -> Option<Layout> {
        let mut piece_bytes = PIECE_BYTES;
        while len.div_ceil(piece_bytes) > u64::from(PIECES) && piece_bytes < PIECE_BYTES_MOST {
            piece_bytes *= 2;
        }
        (len <= BLOB_BYTES).then_some(Layout { len, piece_bytes })
    }

    /// Returns the size of the blob in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// True if the blob is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of pieces of the blob.
    #[must_use]
    pub fn pieces(&self) -> u32 {
        self.len.div_ceil(self.piece_bytes) as u32
    }

    /// Returns the byte range of a piece within the blob. The range is empty if no piece has this
    /// number.
    #[must_use]
    pub fn range(&self, piece: u32) -> Range<u64> {
        let start = (u64::from(piece) * self.piece_bytes).min(self.len);
        start..(start + self.piece_bytes).min(self.len)
    }

    /// Returns the size of a piece in bytes.
    #[must_use]
    pub fn bytes(&self, piece: u32) -> u64 {
        let range = self.range(piece);
        range.end - range.start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_the_blob_once_within_the_limits_of_number_and_size() {
        for len in
            [0, 1, PIECE_BYTES, PIECE_BYTES + 1, 64 << 20, 64 << 30, (64 << 30) + 1, BLOB_BYTES]
        {
            let layout = Layout::of(len).unwrap();
            assert!(layout.pieces() <= PIECES || layout.bytes(0) == PIECE_BYTES_MOST);
            let mut at = 0;
            for piece in 0..layout.pieces() {
                let range = layout.range(piece);
                assert_eq!(range.start, at);
                assert!(range.start < range.end && layout.bytes(piece) <= PIECE_BYTES_MOST);
                at = range.end;
            }
            assert_eq!(at, len);
            assert_eq!(layout.bytes(layout.pieces()), 0);
            assert_eq!(layout.bytes(u32::MAX), 0);
        }
        assert_eq!(Layout::of(64 << 30).unwrap().bytes(0), PIECE_BYTES);
        assert_eq!(Layout::of(BLOB_BYTES + 1), None);
        assert_eq!(Layout::of(u64::MAX), None);
    }
}
