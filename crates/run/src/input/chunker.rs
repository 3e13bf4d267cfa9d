//! Splits text into chunks while it is being read.

use std::ffi::OsStr;
use std::path::Path;

use essaim_jobs::split::{Block, Records, SplitError, TextSplitter};
use essaim_service::report::Error;
use essaim_store::{Draft, FileNumber};

use super::form::Form;
use super::{MAX_CHUNK_BYTES, split_failed};
use crate::cutting::Layout;
use crate::files::{not_stored, shown};

/// Chunker that splits text into chunks of whole lines or records. The text is stored in one file
/// of the draft.
pub struct Chunker {
    /// Name of the text in error messages.
    name: String,
    /// Splitter for the text behind the heading.
    splitter: TextSplitter,
    /// Splitter that finds the end of the heading, until it is found.
    heading_splitter: Option<TextSplitter>,
    /// Beginning of the text, and of each chunk.
    heading: Vec<u8>,
    file: FileNumber,
    /// Bytes that have been read, but are not part of a chunk yet.
    rest: Vec<u8>,
    /// Number of bytes behind the heading that are part of a chunk.
    begin: u64,
    quotes: Quotes,
}

/// Watch for a quotation mark that joins the rows of a table. It lasts through all segments of a text.
#[derive(Clone, Default)]
pub struct Quotes {
    /// Last byte of a row. It is `None` if the text is not watched.
    line_end: Option<u8>,
    /// Number of lines in all chunks so far, without their headings.
    lines: usize,
}

impl Quotes {
    pub fn of(form: &Form) -> Quotes {
        let line_end = match form.layout.records {
            Records::Table { line_end } if form.checks_quotes => Some(line_end),
            _ => None,
        };
        Quotes { line_end, lines: 0 }
    }

    fn count(&self, text: &[u8]) -> usize {
        self.line_end.map_or(0, |end| memchr::memchr_iter(end, text).count())
    }
}

impl Chunker {
    /// Creates a chunker for the text `name`, which is in the given file.
    pub fn new(
        name: &OsStr,
        file: FileNumber,
        layout: &Layout,
        block: Block,
        quotes: Quotes,
    ) -> Chunker {
        Chunker {
            name: shown(name),
            splitter: TextSplitter::of(&layout.records, block, MAX_CHUNK_BYTES),
            heading_splitter: layout.heading_splitter(),
            heading: Vec::new(),
            file,
            rest: Vec::new(),
            begin: 0,
            quotes,
        }
    }

    /// Adds the next piece of the text, and creates the chunks that are now complete. In the file,
    /// the piece must follow the earlier pieces.
    pub fn push(&mut self, piece: &[u8], home: &Path, draft: &mut Draft) -> Result<(), Error> {
        let cuts = self.split(piece);
        self.check_quotes(cuts.is_err())?;
        let cuts = cuts.map_err(|e| split_failed(&e).in_context(&self.name))?;
        self.cut(&cuts, home, draft)
    }

    /// Checks that no quotation mark is stray in the text that is not part of a chunk yet.
    fn check_quotes(&self, is_over: bool) -> Result<(), Error> {
        let stray = self.quotes.line_end.and_then(|_| self.splitter.stray_quote(is_over));
        let Some(at) = stray else { return Ok(()) };
        let before = &self.rest[..at.saturating_sub(self.begin) as usize];
        let line =
            1 + self.quotes.count(&self.heading) + self.quotes.lines + self.quotes.count(before);
        let message = format!(
            "{}, line {line}: a quotation mark is not closed, and joins the next lines to this row",
            self.name
        );
        let hint = "--format lines cuts a table that has no quoting";
        Err(Error::new(message, hint).wrong_use())
    }

    fn split(&mut self, mut piece: &[u8]) -> Result<Vec<u64>, SplitError> {
        if let Some(splitter) = &mut self.heading_splitter {
            let end = splitter.push(piece)?.first().map(|end| *end as usize - self.heading.len());
            let heading;
            (heading, piece) = piece.split_at(end.unwrap_or(piece.len()));
            self.heading.extend_from_slice(heading);
            self.heading_splitter.take_if(|_| end.is_some());
        }
        self.rest.extend_from_slice(piece);
        self.splitter.push(piece)
    }

    /// Creates a chunk from the complete lines or records read so far, even if they are few. Chunks
    /// of a requested number of items are not cut short.
    pub fn close(&mut self, home: &Path, draft: &mut Draft) -> Result<(), Error> {
        let cut = self.splitter.close(&self.rest);
        self.cut(cut.as_slice(), home, draft)
    }

    /// Returns the number of bytes that are not part of a chunk yet.
    pub fn rest(&self) -> usize {
        self.rest.len()
    }

    /// Returns the heading, and the bytes that are not part of a chunk yet. The file in which the
    /// text continues begins with them. Also returns the watch for the chunker of that file.
    pub fn into_rest(self) -> (Vec<u8>, Quotes) {
        ([self.heading, self.rest].concat(), self.quotes)
    }

    /// Creates the last chunk of the text.
    pub fn end(mut self, home: &Path, draft: &mut Draft) -> Result<(), Error> {
        self.check_quotes(true)?;
        let cut = self.splitter.clone().finish();
        self.cut(cut.as_slice(), home, draft)
    }

    fn cut(&mut self, ends: &[u64], home: &Path, draft: &mut Draft) -> Result<(), Error> {
        let mut taken = 0;
        for end in ends {
            let upto = (end - self.begin) as usize;
            let offset = self.heading.len() as u64 + self.begin + taken as u64;
            let heading = &self.heading[..];
            let records = &self.rest[taken..upto];
            let pushed = match heading {
                [] => draft.push_text(records, self.file, offset),
                _ => draft.push_headed(&[heading, records].concat(), self.file, offset),
            };
            pushed.map_err(|error| not_stored(home, &error))?;
            taken = upto;
        }
        self.quotes.lines += self.quotes.count(&self.rest[..taken]);
        self.rest.drain(..taken);
        self.begin += taken as u64;
        Ok(())
    }
}
