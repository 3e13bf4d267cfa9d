//! Splits text into chunks of whole lines or other records.

use std::num::NonZeroU64;

use super::records::{FastqSearch, Items, Records, Search};
use super::{MAX_CHUNKS, SplitError};

/// Target size of a chunk, in bytes or in items such as lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Block {
    /// Minimum number of bytes in a chunk. The chunk has the fewest items that reach it.
    Bytes(NonZeroU64),
    /// Number of records in a chunk. For FASTA and FASTQ, it is the minimum number of lines.
    Items(NonZeroU64),
}

/// Splits a text into chunks of whole items, such as lines.
///
/// The text is pushed in pieces; their lengths do not influence the result. The last chunk holds
/// what remains. With a one-byte delimiter and a block in bytes, only the bytes after a full block
/// are searched. Memory use does not depend on the length of the text.
///
/// ```
/// use std::num::NonZeroU64;
/// use essaim_jobs::split::{Block, TextSplitter, Items};
///
/// let block = Block::Bytes(NonZeroU64::new(4).expect("not zero"));
/// let mut splitter = TextSplitter::new(&Items::lines(), block, 100);
/// let mut cuts = splitter.push(b"a\nb\nc\nlong")?;
/// cuts.extend(splitter.push(b"er")?);
/// cuts.extend(splitter.finish());
/// assert_eq!(cuts, [4, 12]);
/// # Ok::<(), essaim_jobs::split::SplitError>(())
/// ```
#[derive(Debug, Clone)]
pub struct TextSplitter {
    ends: ItemEnds,
    block: Block,
    limit: u64,
    /// True if the lines of records count as items.
    counts_lines: bool,
    /// Start offset of the current chunk in the text.
    start: u64,
    /// Number of text bytes received so far.
    end: u64,
    /// Number of chunks completed so far.
    chunks: u32,
}

/// State of the search for the end of a line or other record.
#[derive(Debug, Clone)]
enum ItemEnds {
    Delimited {
        search: Search,
        /// End offset of the searched text.
        at: u64,
        /// Number of complete items in the current chunk.
        items: u64,
    },
    Fixed(u64),
}

impl TextSplitter {
    /// Creates a splitter for chunks of size `block`, limited to `limit` bytes.
    ///
    /// A block larger than half of `limit` is reduced to half of it, to leave room for the item
    /// that ends the chunk.
    ///
    /// # Panics
    /// Panics if the delimiter of the items is empty.
    #[must_use]
    pub fn new(items: &Items, block: Block, limit: u64) -> TextSplitter {
        TextSplitter::of(&Records::Items(items.clone()), block, limit)
    }

    /// Creates a splitter for any kind of records. Otherwise works as [`TextSplitter::new`] does.
    ///
    /// # Panics
    /// Panics if the delimiter of the records is empty.
    #[must_use]
    pub fn of(records: &Records, block: Block, limit: u64) -> TextSplitter {
        let searched = |search| ItemEnds::Delimited { search, at: 0, items: 0 };
        let ends = match records {
            Records::Items(Items::Fixed(bytes)) => ItemEnds::Fixed(bytes.get()),
            Records::Items(Items::Delimited(end)) => searched(Search::between(end, b"")),
            Records::Between { end, start } => searched(Search::between(end, start)),
            Records::Table { line_end } => searched(Search::table(*line_end)),
            Records::Fasta => searched(Search::between(b"\n", b">")),
            Records::Fastq => searched(Search::Fastq(FastqSearch::default())),
        };
        let counts_lines = matches!(records, Records::Fasta | Records::Fastq);
        let mut splitter =
            TextSplitter { ends, block, limit, counts_lines, start: 0, end: 0, chunks: 0 };
        splitter.set_block(block);
        splitter
    }

    /// Changes the size of the current chunk and of all later chunks. Text that was pushed before
    /// is not split again.
    pub fn set_block(&mut self, block: Block) {
        let half = NonZeroU64::new(self.limit / 2).unwrap_or(NonZeroU64::MIN);
        self.block = match block {
            Block::Bytes(bytes) => Block::Bytes(bytes.min(half)),
            items @ Block::Items(_) => items,
        };
    }

    /// Processes the next piece of a text, and returns the end offset of each completed chunk. The
    /// offsets count from the start of the text; there is at most one per block in the piece, plus
    /// one.
    ///
    /// # Errors
    /// After an error the text cannot be split, and the splitter must not be used. Returns
    /// [`SplitError::RecordTooLong`] if no item ends before the chunk exceeds the limit,
    /// [`SplitError::BlockTooLong`] if the requested number of items exceeds it, and
    /// [`SplitError::TooManyChunks`] if text follows the last chunk that a job may have.
    pub fn push(&mut self, piece: &[u8]) -> Result<Vec<u64>, SplitError> {
        let base = self.end;
        self.end += piece.len() as u64;
        let mut cuts = Vec::new();
        while self.start < self.end {
            if self.chunks == MAX_CHUNKS {
                return Err(SplitError::TooManyChunks { chunks: u64::from(MAX_CHUNKS) + 1 });
            }
            let cut = self.next_end(piece, base);
            let end = cut.unwrap_or(self.end);
            if end - self.start > self.limit {
                return Err(self.too_long(end));
            }
            let Some(cut) = cut else { break };
            cuts.push(cut);
            self.start = cut;
            self.chunks += 1;
        }
        Ok(cuts)
    }

    /// Ends the current chunk after its last whole item, and returns the chunk's end offset. The
    /// chunk may be shorter than a block.
    ///
    /// Returns `None` if the chunk has no whole item, or if blocks are counted in items. `open` is
    /// the text that was pushed after the last chunk's end; the rest of it belongs to the next
    /// chunk.
    pub fn close(&mut self, open: &[u8]) -> Option<u64> {
        let Block::Bytes(_) = self.block else { return None };
        let whole = match &mut self.ends {
            ItemEnds::Delimited { search, at, items } => {
                // Text that is shorter than a block may not have been searched yet.
                *search = search.restarted();
                *at = self.end;
                *items = 0;
                let mut searched = 0;
                while let Some(found) = search.next(&open[searched..]) {
                    searched += found;
                }
                searched.saturating_sub(search.ahead()) as u64
            }
            ItemEnds::Fixed(len) => open.len() as u64 / *len * *len,
        };
        self.start += whole;
        (whole > 0).then(|| {
            self.chunks += 1;
            self.start
        })
    }

    /// Returns the offset of the first quotation mark in a table that has joined lines into one row,
    /// but begins no cell: the cell goes on behind the next one, or there is none. `is_over` is true
    /// if no more text follows.
    #[must_use]
    pub fn stray_quote(&self, is_over: bool) -> Option<u64> {
        let ItemEnds::Delimited { search, at, .. } = &self.ends else { return None };
        at.checked_sub(search.stray_quote(is_over)?)
    }

    /// Ends the text, and returns the end offset of the last chunk. `None` if the text ended with a
    /// chunk or was empty.
    #[must_use]
    pub fn finish(self) -> Option<u64> {
        (self.start < self.end).then_some(self.end)
    }

    /// Returns the end offset of the current chunk if the chunk ends in `piece`. `piece` is the
    /// last one that was pushed, and begins at the offset `base`.
    fn next_end(&mut self, piece: &[u8], base: u64) -> Option<u64> {
        let TextSplitter { ends, block, start, end, limit, counts_lines, .. } = self;
        let (search, at, items) = match ends {
            ItemEnds::Delimited { search, at, items } => (search, at, items),
            ItemEnds::Fixed(len) => {
                let count = match block {
                    Block::Bytes(bytes) => bytes.get().div_ceil(*len).min((*limit / *len).max(1)),
                    Block::Items(count) => count.get(),
                };
                let count = count.max(base.saturating_sub(*start).div_ceil(*len));
                return Some(start.saturating_add(len.saturating_mul(count)))
                    .filter(|cut| cut <= end);
            }
        };
        loop {
            if let Block::Bytes(bytes) = &block
                && search.may_skip()
            {
                // The first delimiter that could end a full block is the block's own last byte.
                *at = (*at).max(*start + bytes.get() - 1);
            }
            let rest = usize::try_from(*at - base)
                .ok()
                .and_then(|skip| piece.get(skip..))
                .unwrap_or_default();
            let found = search.next(rest);
            if *counts_lines && matches!(block, Block::Items(_)) {
                let searched = &rest[..found.unwrap_or(rest.len())];
                *items += memchr::memchr_iter(b'\n', searched).count() as u64;
            }
            let Some(found) = found else {
                *at = *end;
                return None;
            };
            *at += found as u64;
            // The start of the first record is no end.
            let cut = at.saturating_sub(search.ahead() as u64).max(*start);
            *items += u64::from(!*counts_lines && cut > *start);
            let is_full = match block {
                Block::Bytes(bytes) => cut - *start >= bytes.get(),
                Block::Items(count) => *items >= count.get(),
            };
            if is_full {
                *items = 0;
                return Some(cut);
            }
        }
    }

    /// Returns the error for a chunk that is too long. The chunk reaches at least to `end`.
    fn too_long(&self, end: u64) -> SplitError {
        let start = self.start;
        let limit = self.limit;
        match self.block {
            Block::Bytes(bytes) => {
                let offset = match self.ends {
                    ItemEnds::Delimited { .. } => start + bytes.get() - 1,
                    ItemEnds::Fixed(_) => start,
                };
                SplitError::RecordTooLong { offset, len: end - offset, limit }
            }
            Block::Items(items) => {
                SplitError::BlockTooLong { offset: start, items: items.get(), limit }
            }
        }
    }
}
