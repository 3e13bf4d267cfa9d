//! Logs: the ends of what chunks write to their streams. They are no results: nobody checks them, and parts may be missing.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounds;

/// Number of the last bytes of a stream that are kept.
pub const LOG_BYTES: usize = 256 << 10;
/// Maximum number of the files that belong to the logs of a failed chunk.
pub const LOG_FILES: usize = 4;
/// Number of the stream for standard output.
pub const STDOUT: u8 = 0;
/// Number of the stream for standard error.
pub const STDERR: u8 = 1;
/// Number of the stream for the first log file.
pub const FIRST_FILE: u8 = 2;
/// Maximum number of the streams of a chunk.
pub const STREAMS: usize = FIRST_FILE as usize + LOG_FILES;

/// Some bytes of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// Number of the stream.
    pub stream: u8,
    /// Offset of the bytes in the stream.
    pub at: u64,
    /// Bytes as the program has written them.
    pub bytes: Bytes,
}

/// At most one piece of each stream of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pieces(#[serde(deserialize_with = "bounds::seq::<_, _, STREAMS>")] pub Vec<Piece>);

/// End of a stream, with at most [`LOG_BYTES`].
#[derive(Clone, Debug, Default)]
pub struct Log {
    end: u64,
    bytes: VecDeque<u8>,
}

impl Log {
    /// Returns the length of the whole stream, in bytes.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns the number of the bytes that are kept.
    #[must_use]
    pub fn kept(&self) -> usize {
        self.bytes.len()
    }

    /// Appends bytes to the stream.
    pub fn write(&mut self, new: &[u8]) {
        self.end = self.end.saturating_add(new.len() as u64);
        let new = &new[new.len().saturating_sub(LOG_BYTES)..];
        self.bytes.drain(..(self.bytes.len() + new.len()).saturating_sub(LOG_BYTES));
        self.bytes.extend(new);
    }

    /// Adds what is new in a piece. The bytes before a gap are forgotten.
    pub fn add(&mut self, Piece { at, bytes, .. }: &Piece) {
        if *at > self.end {
            *self = Log { end: *at, bytes: VecDeque::new() };
        }
        self.write(
            usize::try_from(self.end - at)
                .ok()
                .and_then(|known| bytes.get(known..))
                .unwrap_or_default(),
        );
    }

    /// Returns the kept bytes from offset `at` on, if there are any, as a piece of `stream`.
    #[must_use]
    pub fn since(&self, stream: u8, at: u64) -> Option<Piece> {
        let len = self.end.saturating_sub(at).min(self.bytes.len() as u64) as usize;
        let (front, back) = self.bytes.as_slices();
        let parts = [
            &front[(self.bytes.len() - len).min(front.len())..],
            &back[back.len().saturating_sub(len)..],
        ];
        (len > 0).then(|| Piece { stream, at: self.end - len as u64, bytes: parts.concat().into() })
    }
}

/// Standard output and standard error of a running chunk, as far as they were not passed on.
#[derive(Debug, Default)]
pub struct Unsent {
    logs: [Log; 2],
    has_sent: bool,
}

impl Unsent {
    /// Appends bytes to [`STDOUT`] or [`STDERR`].
    pub fn write(&mut self, stream: u8, bytes: &[u8]) {
        self.logs[usize::from(stream)].write(bytes);
    }

    /// Removes and returns the new bytes, and true if they are the first of this run of the chunk.
    pub fn take(&mut self) -> (Pieces, bool) {
        let pieces: Vec<_> =
            (0..).zip(&self.logs).filter_map(|(stream, log)| log.since(stream, 0)).collect();
        self.logs.iter_mut().for_each(|log| log.bytes.clear());
        let is_first = !self.has_sent;
        self.has_sent |= !pieces.is_empty();
        (Pieces(pieces), is_first)
    }

    /// Works as [`Unsent::take`] does, and begins anew. What a chunk has printed is its output if it `has_succeeded`,
    /// so that is left out.
    pub fn finish(&mut self, has_succeeded: bool) -> (Pieces, bool) {
        if has_succeeded && !self.has_sent {
            self.logs[usize::from(STDOUT)].bytes.clear();
        }
        let last = self.take();
        self.logs.iter_mut().for_each(|log| log.end = 0);
        self.has_sent = false;
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_has_the_end_of_its_stream_at_the_right_offset() {
        let all: Vec<u8> = (0..4 * LOG_BYTES + 5).map(|n| (n + n / 251) as u8).collect();
        let mut log = Log::default();
        let mut copy = Log::default();
        let mut end = 0;
        for len in [1, 99_999, 99_999, 99_999, 7, 2 * LOG_BYTES, 99_999] {
            log.write(&all[end..end + len]);
            end += len;
            for at in [0, end / 2, end - 1] {
                let from = at.max(end.saturating_sub(LOG_BYTES));
                let piece = log.since(STDERR, at as u64);
                assert!(
                    piece.as_ref().is_some_and(
                        |piece| piece.at == from as u64 && piece.bytes == all[from..end]
                    )
                );
                piece.iter().for_each(|piece| copy.add(piece));
            }
            assert!(copy.since(0, 0) == log.since(0, 0) && log.since(0, end as u64).is_none());
        }
        log.add(&Piece { stream: 0, at: u64::MAX, bytes: "ab".into() });
        assert!(log.kept() <= 2);
    }
}
