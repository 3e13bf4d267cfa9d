//! Output of a chunk while it is being made. A long one is passed on in parts, so that it needs little
//! memory.

use std::{fmt, mem};

use bytes::Bytes;
use essaim_jobs::output::TAIL_BYTES;

/// Number of collected bytes from which on they are passed on. A part has less than twice as many.
pub const PART_BYTES: usize = 1 << 20;

/// Receiver of the parts of an output, each with its offset. It may block.
pub type Drain = Box<dyn FnMut(u64, Bytes) + Send>;

/// Output of a chunk so far.
pub struct Collector {
    /// Number of the bytes that were passed on.
    pub(crate) passed: u64,
    /// End of the output. It has [`TAIL_BYTES`] at least, if the output is that long.
    pub(crate) rest: Vec<u8>,
    /// Maximum length of the output, in bytes.
    pub(crate) most: u64,
    drain: Option<Drain>,
}

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collector").field("len", &self.len()).finish_non_exhaustive()
    }
}

impl Collector {
    /// Begins an output of at most `most` bytes. Without a drain, all of it stays in memory.
    #[must_use]
    pub fn new(most: u64, drain: Option<Drain>) -> Collector {
        Collector { passed: 0, rest: Vec::new(), most, drain }
    }

    /// Returns the length of the output so far, in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.passed + self.rest.len() as u64
    }

    /// True if the output has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends bytes, unless the output would be too long. Returns false then.
    #[must_use]
    pub fn add(&mut self, bytes: &[u8]) -> bool {
        let fits = self.len() + bytes.len() as u64 <= self.most;
        if fits {
            self.extend(bytes);
        }
        fits
    }

    /// Appends bytes whose length was checked.
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        for piece in bytes.chunks(PART_BYTES) {
            self.rest.extend_from_slice(piece);
            self.pass();
        }
    }

    /// Counts `len` bytes whose length was checked, and which the caller passes on itself. Passes on those
    /// before them, and returns their offset.
    pub fn skip(&mut self, len: u64) -> u64 {
        if !self.rest.is_empty() {
            self.pass_all_but(0);
        }
        self.passed += len;
        self.passed - len
    }

    /// Appends a content whose length `len` was checked. `read` fills a buffer from an offset on.
    ///
    /// # Errors
    /// Returns the error of `read`.
    pub fn copy<E>(
        &mut self,
        len: u64,
        read: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        for at in (0..len).step_by(PART_BYTES) {
            let had = self.rest.len();
            self.rest.resize(had + (len - at).min(PART_BYTES as u64) as usize, 0);
            read(&mut self.rest[had..], at)?;
            self.pass();
        }
        Ok(())
    }

    fn pass(&mut self) {
        if self.rest.len() > PART_BYTES {
            self.pass_all_but(TAIL_BYTES as usize);
        }
    }

    fn pass_all_but(&mut self, kept: usize) {
        let Some(drain) = &mut self.drain else { return };
        let tail = self.rest.split_off(self.rest.len() - kept);
        let part = mem::replace(&mut self.rest, tail);
        let at = self.passed;
        self.passed += part.len() as u64;
        drain(at, part.into());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_long_output_is_passed_on_in_bounded_parts_that_follow_each_other() {
        let all: Vec<u8> = (0..9 * PART_BYTES + 5).map(|n| (n * 7 + n / 251) as u8).collect();
        let (sender, parts) = mpsc::sync_channel(16);
        let drain = move |at, part| assert!(sender.send((at, part)).is_ok());
        let mut output = Collector::new(all.len() as u64, Some(Box::new(drain)));
        let (printed, file) = all.split_at(5 * PART_BYTES - 1);
        assert!(output.add(&printed[..3]) && output.add(&printed[3..]));
        let read = |into: &mut [u8], at: u64| {
            into.copy_from_slice(&file[at as usize..][..into.len()]);
            Ok::<_, ()>(())
        };
        assert_eq!(output.copy(file.len() as u64, read), Ok(()));
        assert!(!output.add(b"x"), "the limit is reached");
        let mut joined = Vec::new();
        for (at, part) in parts.try_iter() {
            assert!(at == joined.len() as u64 && part.len() < 2 * PART_BYTES);
            joined.extend_from_slice(&part);
        }
        assert!(output.rest.len() <= PART_BYTES && output.passed == joined.len() as u64);
        assert!([joined, output.rest].concat() == all);
    }
}
