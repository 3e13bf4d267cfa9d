//! Splits text into chunks while it is being read.

use std::ffi::OsStr;
use std::path::Path;

use essaim_jobs::split::{Block, Items, TextSplitter};

use super::{MAX_CHUNK_BYTES, split_failed};
use crate::report::Error;
use crate::run::files::{not_stored, shown};
use crate::store::{Draft, FileNumber};

/// Chunker that splits text into chunks of whole lines or records. The text is stored in one file
/// of the draft.
pub struct Chunker {
    /// Name of the text in error messages.
    name: String,
    splitter: TextSplitter,
    file: FileNumber,
    /// Bytes that have been read, but are not part of a chunk yet.
    rest: Vec<u8>,
    /// File position of the first byte that is not part of a chunk yet.
    begin: u64,
}

impl Chunker {
    /// Creates a chunker for the text `name`, which is in the given file.
    pub fn new(name: &OsStr, file: FileNumber, items: &Items, block: Block) -> Chunker {
        let splitter = TextSplitter::new(items, block, MAX_CHUNK_BYTES);
        Chunker { name: shown(name), splitter, file, rest: Vec::new(), begin: 0 }
    }

    /// Adds the next piece of the text, and creates the chunks that are now complete. In the file,
    /// the piece must follow the earlier pieces.
    pub fn push(&mut self, piece: &[u8], home: &Path, draft: &mut Draft) -> Result<(), Error> {
        self.rest.extend_from_slice(piece);
        let cuts = self.splitter.push(piece);
        let cuts = cuts.map_err(|e| split_failed(&e).in_context(&self.name))?;
        self.cut(&cuts, home, draft)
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

    /// Returns the bytes that are not part of a chunk yet. The file in which the text continues
    /// begins with them.
    pub fn into_rest(self) -> Vec<u8> {
        self.rest
    }

    /// Creates the last chunk of the text.
    pub fn end(mut self, home: &Path, draft: &mut Draft) -> Result<(), Error> {
        let cut = self.splitter.clone().finish();
        self.cut(cut.as_slice(), home, draft)
    }

    fn cut(&mut self, ends: &[u64], home: &Path, draft: &mut Draft) -> Result<(), Error> {
        let mut taken = 0;
        for end in ends {
            let upto = (end - self.begin) as usize;
            let offset = self.begin + taken as u64;
            draft
                .push_text(&self.rest[taken..upto], self.file, offset)
                .map_err(|error| not_stored(home, &error))?;
            taken = upto;
        }
        self.rest.drain(..taken);
        self.begin += taken as u64;
        Ok(())
    }
}
