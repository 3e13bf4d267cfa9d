//! Positions of chunks in the texts from which they were cut, for messages.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use essaim_jobs::printable_line;
use essaim_os::file::AtOffset;
use essaim_store::{FileNumber, TextPart};

/// Maximum distance of a chunk's end from the beginning of its text at which lines are counted, in
/// bytes. Further on, this would take long.
const MAX_COUNTED_BYTES: u64 = 256 << 20;
/// Distance between the positions up to which the lines of a text are known, in bytes.
const BLOCK_BYTES: usize = 64 << 10;
/// Number of bytes that tell if the input of a chunk is text. Other inputs soon have a zero byte.
const SAMPLE_BYTES: usize = 1 << 10;

/// Position of a chunk's input in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextPosition {
    /// Path of the text; `None` if the text came from standard input or another pipe.
    file: Option<PathBuf>,
    /// Bytes of the text that are the input.
    bytes: Range<u64>,
    /// Numbers of the first and the last line of the input, counted from 1. `None` if the input is
    /// not text, or is too far from the beginning of the file.
    lines: Option<(u64, u64)>,
}

impl TextPosition {
    /// Returns the position of an input that is the beginning of a text.
    #[must_use]
    pub fn of_first(file: Option<PathBuf>, input: &[u8]) -> TextPosition {
        let before_last = &input[..input.len().saturating_sub(1)];
        let lines = (!input.contains(&0)).then(|| (1, 1 + line_feeds(before_last)));
        TextPosition { file, bytes: 0..input.len() as u64, lines }
    }

    /// Returns the position of an input with `len` bytes. Reads the text up to there, except for
    /// the part that `counter` knows already.
    pub(super) fn find(part: TextPart, len: u64, counter: &mut LineCounter) -> TextPosition {
        let bytes = part.offset..part.offset.saturating_add(len);
        let lines = counter.lines_of(&part, &bytes);
        TextPosition { file: part.path, bytes, lines }
    }

    /// Formats the position for use in a message, such as `notes.txt, lines 4–9`.
    #[must_use]
    pub fn text(&self) -> String {
        let place = match self.lines {
            Some((first, last)) if first == last => format!("line {first}"),
            Some((first, last)) => format!("lines {first}–{last}"),
            None => format!("bytes {}–{}", self.bytes.start + 1, self.bytes.end),
        };
        match &self.file {
            Some(file) => format!("{}, {place}", printable_line(&shown(file))),
            None => place,
        }
    }

    /// Returns a hint with a shell command that prints the input. `chunk` is the number of the
    /// chunk. The hint is empty if the text is not in a file.
    #[must_use]
    pub fn hint(&self, chunk: u32) -> String {
        let Some(file) = &self.file else { return String::new() };
        let file = quoted(shown(file));
        let Range { start, end } = self.bytes;
        let command = match self.lines {
            Some((first, last)) => format!("sed -n {first},{last}p {file}"),
            None => format!("tail -c +{} {file} | head -c {}", start + 1, end - start),
        };
        format!("`{command}` prints the input of chunk {chunk}")
    }
}

/// Returns the path of a file, relative to the current folder if the file is in it.
fn shown(file: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    file.strip_prefix(here).unwrap_or(file).display().to_string()
}

/// Encloses a word of a shell command in quotation marks, if necessary.
fn quoted(word: String) -> String {
    let is_plain = |char: char| char.is_alphanumeric() || "/._-+,:@%".contains(char);
    if word.chars().all(is_plain) { word } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

fn line_feeds(piece: &[u8]) -> u64 {
    piece.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Counter for the lines of a text. It remembers the number of lines up to some positions.
#[derive(Debug, Default)]
pub(super) struct LineCounter {
    text: Option<FileNumber>,
    /// Number of line feeds before the end of each block of the text, from the first block on.
    blocks: Vec<u64>,
}

impl LineCounter {
    /// Returns the numbers of the first and the last line of an input, if the input is text.
    fn lines_of(&mut self, part: &TextPart, bytes: &Range<u64>) -> Option<(u64, u64)> {
        let len = (bytes.end - bytes.start).min(SAMPLE_BYTES as u64) as usize;
        let mut sample = vec![0; len];
        part.file.read_exact_at(&mut sample, bytes.start).ok()?;
        if len == 0 || sample.contains(&0) || bytes.end > MAX_COUNTED_BYTES {
            return None;
        }
        Some((self.line(part, bytes.start).ok()?, self.line(part, bytes.end - 1).ok()?))
    }

    /// Returns the number of the line that contains the byte at `at`, counted from 1.
    fn line(&mut self, part: &TextPart, at: u64) -> io::Result<u64> {
        if self.text != Some(part.number) {
            *self = LineCounter { text: Some(part.number), blocks: Vec::new() };
        }
        let block_bytes = BLOCK_BYTES as u64;
        let mut piece = vec![0; BLOCK_BYTES];
        while (self.blocks.len() as u64) < at / block_bytes {
            part.file.read_exact_at(&mut piece, self.blocks.len() as u64 * block_bytes)?;
            let before = self.blocks.last().copied().unwrap_or(0);
            self.blocks.push(before + line_feeds(&piece));
        }
        let known = (at / block_bytes) as usize;
        let before = known.checked_sub(1).map_or(0, |last| self.blocks[last]);
        let rest = &mut piece[..(at % block_bytes) as usize];
        part.file.read_exact_at(rest, at / block_bytes * block_bytes)?;
        Ok(1 + before + line_feeds(rest))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn position(file: &str, bytes: Range<u64>, lines: Option<(u64, u64)>) -> TextPosition {
        TextPosition { file: Some(file.into()), bytes, lines }
    }

    #[test]
    fn a_position_is_described_with_a_command_that_prints_it() {
        let described = |position: TextPosition| (position.text(), position.hint(7));
        let pair = |text: &str, command: &str| {
            (text.to_owned(), format!("`{command}` prints the input of chunk 7"))
        };
        assert_eq!(
            described(position("/a/b.txt", 20..90, Some((4, 9)))),
            pair("/a/b.txt, lines 4–9", "sed -n 4,9p /a/b.txt")
        );
        assert_eq!(
            described(position("/it's", 20..90, Some((4, 4)))),
            pair("/it's, line 4", r"sed -n 4,4p '/it'\''s'")
        );
        assert_eq!(
            described(position("/b.bin", 20..90, None)),
            pair("/b.bin, bytes 21–90", "tail -c +21 /b.bin | head -c 70")
        );
        let here = std::env::current_dir().unwrap().join("b.txt");
        let first = TextPosition::of_first(Some(here), b"one\ntwo\n");
        assert_eq!(described(first), pair("b.txt, lines 1–2", "sed -n 1,2p b.txt"));
        let piped = TextPosition::of_first(None, b"one\ntwo");
        assert_eq!(described(piped), ("lines 1–2".to_owned(), String::new()));
    }
}
