//! Kinds of records in a text, and the search for their ends in a text that arrives in pieces.

use std::num::NonZeroU64;

use memchr::{memchr, memchr2};
use serde::{Deserialize, Serialize};

use super::delimiter::DelimiterSearch;

/// Byte order mark in UTF-8.
const MARK: [u8; 3] = *b"\xef\xbb\xbf";

/// Kind of items in a text, such as lines. A chunk consists of whole items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Items {
    /// Records, each ending with a delimiter. The delimiter has at least one byte; the last record
    /// may lack it.
    Delimited(Vec<u8>),
    /// Records of a fixed length, in bytes. The last record may be shorter.
    Fixed(NonZeroU64),
}

impl Items {
    /// Returns the setting that treats each line of a text as one item.
    #[must_use]
    pub fn lines() -> Items {
        Items::Delimited(vec![b'\n'])
    }
}

/// Kind of records in a text. A chunk consists of whole records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Records {
    /// Records with a delimiter at their end, or with a fixed length.
    Items(Items),
    /// Records that meet where `start` follows `end`. One of the two has at least one byte.
    Between {
        /// Last bytes of a record.
        end: Vec<u8>,
        /// First bytes of a record.
        start: Vec<u8>,
    },
    /// Rows of a table whose cells are separated by `,`, `;`, `|` or TAB. A cell that begins with a
    /// quotation mark, also behind spaces, can contain line ends.
    Table {
        /// Last byte of a row.
        line_end: u8,
    },
    /// Sequences that begin with `>` at the beginning of a line.
    Fasta,
    /// Sequences with as many quality values as letters. Both can have several lines.
    Fastq,
}

impl Records {
    /// Returns the kind that treats each line of a text as one record.
    #[must_use]
    pub fn lines() -> Records {
        Records::Items(Items::lines())
    }

    /// True if the search for the end of a record can begin anywhere in a text.
    #[must_use]
    pub fn are_found_anywhere(&self) -> bool {
        !matches!(self, Records::Table { .. } | Records::Fastq)
    }
}

/// State of the search for the end of a record that has no fixed length.
#[derive(Debug, Clone)]
pub(super) enum Search {
    /// Search for a delimiter, of which the given number of last bytes begin the next record.
    Delimiter(DelimiterSearch, usize),
    Table(TableSearch),
    Fastq(FastqSearch),
}

impl Search {
    /// Creates a search for the place between `end` and `start`.
    pub(super) fn between(end: &[u8], start: &[u8]) -> Search {
        let delimiter = [end, start].concat();
        assert!(!delimiter.is_empty(), "a delimiter has at least one byte");
        Search::Delimiter(DelimiterSearch::new(&delimiter), start.len())
    }

    /// Creates a search for the end of a table's row.
    pub(super) fn table(line_end: u8) -> Search {
        Search::Table(TableSearch { line_end, last_mark: line_end, ..TableSearch::default() })
    }

    /// Returns a copy of the search, reset to the start of a record.
    pub(super) fn restarted(&self) -> Search {
        match self {
            Search::Delimiter(search, ahead) => Search::Delimiter(search.restarted(), *ahead),
            Search::Table(search) => Search::table(search.line_end),
            Search::Fastq(_) => Search::Fastq(FastqSearch::default()),
        }
    }

    /// True if one byte shows the end of a record, so that the search may skip bytes.
    pub(super) fn may_skip(&self) -> bool {
        matches!(self, Search::Delimiter(search, 0) if search.is_one_byte())
    }

    /// Returns the number of bytes by which [`Search::next`] goes beyond the end of a record.
    pub(super) fn ahead(&self) -> usize {
        if let Search::Delimiter(_, ahead) = self { *ahead } else { 0 }
    }

    /// Returns the number of bytes searched since the first quotation mark that has joined lines, but
    /// is no beginning of a cell. `is_over` is true if the text has ended.
    pub(super) fn stray_quote(&self, is_over: bool) -> Option<u64> {
        let Search::Table(search) = self else { return None };
        let unclosed = if is_over && search.is_quoted { search.joining } else { None };
        Some(search.searched - search.stray.or(unclosed)?)
    }

    /// Returns the number of bytes of `piece` after which the end of a record is known. `piece`
    /// must follow the bytes that were searched before.
    pub(super) fn next(&mut self, piece: &[u8]) -> Option<usize> {
        match self {
            Search::Delimiter(search, _) => search.next(piece),
            Search::Table(search) => search.next(piece),
            Search::Fastq(search) => search.next(piece),
        }
    }
}

/// Search for a line end outside of quoted cells.
#[derive(Debug, Clone, Default)]
pub(super) struct TableSearch {
    line_end: u8,
    is_quoted: bool,
    /// Number of bytes searched.
    searched: u64,
    /// Last of the searched bytes that is no space.
    last_mark: u8,
    /// Offset at which a quotation mark counts without a separator before it: the start of the
    /// text, or the second half of a doubled mark.
    opening: u64,
    /// Offset of the quotation mark with which the latest cell began.
    opened: u64,
    /// The same offset, if that cell has a line end, until the byte behind the cell is known.
    joining: Option<u64>,
    /// Offset of the first such quotation mark whose cell went on behind the closing one.
    stray: Option<u64>,
}

/// Returns the last byte that is no space.
fn last_mark(bytes: &[u8]) -> Option<u8> {
    bytes.iter().rfind(|byte| **byte != b' ').copied()
}

fn is_between_cells(byte: u8) -> bool {
    matches!(byte, b',' | b';' | b'|' | b'\t' | b'\r' | b'\n')
}

impl TableSearch {
    fn next(&mut self, piece: &[u8]) -> Option<usize> {
        let base = self.searched;
        let last = self.last_mark;
        for (at, byte) in (base..MARK.len() as u64).zip(piece) {
            self.opening += u64::from(self.opening == at && *byte == MARK[at as usize]);
        }
        let mut at = 0;
        let end = loop {
            if !self.is_quoted
                && self.joining.is_some()
                && let Some(next) = piece[at..].iter().find(|byte| **byte != b' ')
                && *next != b'"'
            {
                let joining = self.joining.take();
                if !is_between_cells(*next) {
                    self.stray = self.stray.or(joining);
                }
            }
            let found = memchr2(b'"', self.line_end, &piece[at..]);
            let Some(found) = found.map(|found| at + found) else { break None };
            let offset = base + found as u64;
            at = found + 1;
            match (piece[found], self.is_quoted) {
                (b'"', true) => {
                    self.is_quoted = false;
                    self.opening = offset + 1;
                }
                (b'"', false) => {
                    let before = last_mark(&piece[..found]).unwrap_or(last);
                    self.is_quoted = is_between_cells(before) || offset == self.opening;
                    self.opened = if before == b'"' { self.opened } else { offset };
                }
                (_, true) => self.joining = Some(self.opened),
                (_, false) => break Some(at),
            }
        };
        let searched = &piece[..end.unwrap_or(piece.len())];
        self.searched = base + searched.len() as u64;
        self.last_mark = last_mark(searched).unwrap_or(last);
        end
    }
}

/// Search for the end of a FASTQ record. A line of quality values can begin with `@` or `+`, so
/// only their number shows the end.
#[derive(Debug, Clone, Default)]
pub(super) struct FastqSearch {
    part: FastqPart,
    /// Length of the current line so far, with its first and its last byte.
    line: Option<(u64, u8, u8)>,
    /// Number of letters that have no quality value yet.
    letters: u64,
}

#[derive(Debug, Clone, Copy, Default)]
enum FastqPart {
    #[default]
    Name,
    Sequence,
    Quality,
}

impl FastqSearch {
    fn next(&mut self, piece: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            let found = memchr(b'\n', &piece[at..]);
            let more = &piece[at..found.map_or(piece.len(), |found| at + found)];
            if let Some(first) = more.first()
                && let Some(last) = more.last()
            {
                let (len, first, _) = self.line.unwrap_or((0, *first, 0));
                let behind_mark = || more.iter().copied().find(|byte| !MARK.contains(byte));
                let first =
                    if MARK.contains(&first) { behind_mark().unwrap_or(first) } else { first };
                self.line = Some((len + more.len() as u64, first, *last));
            }
            at += found? + 1;
            let (len, first, last) = self.line.take().unwrap_or_default();
            let len = len - u64::from(last == b'\r');
            match self.part {
                // Comments and empty lines go with the next record.
                FastqPart::Name if first != b'@' => {}
                FastqPart::Name => self.part = FastqPart::Sequence,
                FastqPart::Sequence if first == b'+' => self.part = FastqPart::Quality,
                FastqPart::Sequence => self.letters += len,
                FastqPart::Quality if len < self.letters => self.letters -= len,
                FastqPart::Quality => {
                    *self = FastqSearch::default();
                    return Some(at);
                }
            }
        }
    }
}
