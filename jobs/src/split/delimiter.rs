//! Search for record delimiters in a text that arrives in pieces.

use super::SplitError;

/// Searches for a delimiter in a text that arrives in pieces (Knuth–Morris–Pratt algorithm). The
/// search goes from left to right and finds no overlaps.
#[derive(Debug, Clone)]
pub(super) struct DelimiterSearch {
    bytes: Box<[u8]>,
    /// Failure function of the Knuth–Morris–Pratt search. At index `i`, it has the number of bytes
    /// that still match after a mismatch that follows `i + 1` matching bytes.
    fallback: Box<[usize]>,
    matched: usize,
}

impl DelimiterSearch {
    /// Creates a search for the delimiter `bytes`, which must not be empty.
    pub(super) fn new(bytes: &[u8]) -> DelimiterSearch {
        let mut fallback = vec![0; bytes.len()];
        let mut matched = 0;
        for at in 1..bytes.len() {
            while matched > 0 && bytes[at] != bytes[matched] {
                matched = fallback[matched - 1];
            }
            matched += usize::from(bytes[at] == bytes[matched]);
            fallback[at] = matched;
        }
        DelimiterSearch { bytes: bytes.into(), fallback: fallback.into(), matched: 0 }
    }

    /// Returns a copy of the search, reset to the start of a text.
    pub(super) fn restarted(&self) -> DelimiterSearch {
        DelimiterSearch { matched: 0, ..self.clone() }
    }

    /// True if the delimiter is a single byte. It can then be found without knowledge of the bytes
    /// before it.
    pub(super) fn is_one_byte(&self) -> bool {
        self.bytes.len() == 1
    }

    /// Returns the offset in `piece` directly after the next delimiter. `piece` must follow the
    /// bytes that were searched before.
    pub(super) fn next(&mut self, piece: &[u8]) -> Option<usize> {
        let mut at = 0;
        while at < piece.len() {
            if self.matched == 0 {
                at += memchr::memchr(self.bytes[0], &piece[at..])?;
            }
            while self.matched > 0 && piece[at] != self.bytes[self.matched] {
                self.matched = self.fallback[self.matched - 1];
            }
            self.matched += usize::from(piece[at] == self.bytes[self.matched]);
            at += 1;
            if self.matched == self.bytes.len() {
                self.matched = 0;
                return Some(at);
            }
        }
        None
    }
}

/// Converts a delimiter with escapes such as `\n` to bytes. The escapes are `\n`, `\r`, `\t`, `\0`,
/// `\\` and `\x1e` (two hexadecimal digits).
///
/// # Errors
/// Returns [`SplitError::BadDelimiter`] if a `\` is followed by anything else, or if `text` is
/// empty.
pub fn unescape(text: &str) -> Result<Vec<u8>, SplitError> {
    let bad = || SplitError::BadDelimiter { text: text.to_owned() };
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'\\' => match rest.next() {
                Some(b'n') => b'\n',
                Some(b'r') => b'\r',
                Some(b't') => b'\t',
                Some(b'0') => 0,
                Some(b'\\') => b'\\',
                Some(b'x') => {
                    let mut digit = || char::from(rest.next()?).to_digit(16);
                    let (high, low) = digit().zip(digit()).ok_or_else(bad)?;
                    (high * 16 + low) as u8
                }
                _ => return Err(bad()),
            },
            other => other,
        });
    }
    if bytes.is_empty() { Err(bad()) } else { Ok(bytes) }
}
