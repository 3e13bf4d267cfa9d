//! Splits texts into chunks of whole lines or records.

use std::ffi::{OsStr, OsString};
use std::io;
use std::num::NonZeroU64;
use std::path::Path;

use bytes::Bytes;
use essaim_jobs::split::{self, Block, InputSize, Items, TextSplitter};
use essaim_os::file::AtOffset;

use super::chunker::Chunker;
use super::stdin::{self, Beginning};
use super::{Cut, InputCutter, MAX_CHUNK_BYTES, split_failed};
use crate::blob::Blob;
use crate::report::Error;
use crate::run::files::{OpenInput, PIECE_BYTES, StoredInput, check_length, unreadable};
use crate::run::trial::{SizeChoice, SizeQuery, Trial};
use crate::store::{Draft, FileNumber};

/// Maximum number of extra bytes for completing the last line or record of a trial run's input.
const MAX_TRIAL_EXCESS: u64 = 4 << 20;
/// Number of bytes to read at a time for a trial run.
const TRIAL_PIECE_BYTES: usize = 64 << 10;

/// Text that can be read several times. Its file is open only while it is read, so that there may
/// be any number of texts.
struct Text<'a> {
    name: &'a OsStr,
    number: FileNumber,
    /// Length of the text when it was opened, in bytes.
    len: u64,
}

impl InputCutter<'_> {
    /// Splits texts into chunks of whole lines or records. `block` is the requested size of the
    /// chunks. Without a requested size, a trial run determines it.
    pub(super) fn text(
        &mut self,
        files: &[OsString],
        items: &Items,
        block: Option<Block>,
    ) -> Result<Cut, Error> {
        let stdin = [OsString::from("-")];
        let names = if files.is_empty() { &stdin[..] } else { files };
        if self.may_stream
            && let [name] = names
        {
            let input = OpenInput::open(name)?;
            if !input.is_file() {
                return self.stream(input, items, block);
            }
        }
        let texts = names.iter().map(|name| {
            let StoredInput { number, len, .. } = self.store(name, u64::MAX)?;
            Ok(Text { name, number, len })
        });
        let texts = texts.collect::<Result<Vec<_>, Error>>()?;
        Ok(self.texts(&texts, items, block)?.into())
    }

    /// Splits a pipe or a device into chunks; if it does not end soon, splits only its beginning.
    fn stream(
        &mut self,
        input: OpenInput,
        items: &Items,
        block: Option<Block>,
    ) -> Result<Cut, Error> {
        self.report_terminal(&input);
        let (dir, name) = (self.home.dir(), input.name().to_owned());
        match stdin::read_beginning(input, dir, self.draft)? {
            Beginning::Complete(number, len) => {
                let text = Text { name: &name, number, len };
                Ok(self.texts(&[text], items, block)?.into())
            }
            Beginning::Partial(part) => {
                // The cut depends on the time, too: the chosen size is not remembered.
                let trial = Trial {
                    remembers: false,
                    home: None,
                    spec: self.trial.spec.clone(),
                    work: Vec::new(),
                    // More of the first chunk may come.
                    ends_at_failure: false,
                    ..*self.trial
                };
                let here = part.content();
                let input = InputSize::stream(here.len(), trial.spec.limits.memory_bytes);
                let size = chunk_size(items, block, here.len(), |query| {
                    trial.size(query, input, |at, len| sample(&here, items, at, len))
                })?;
                let rest = part.cut(items, size.block_or(block), block, dir, self.draft)?;
                Ok(Cut { size, rest })
            }
        }
    }

    /// Splits several texts into chunks, one after another.
    fn texts(
        &mut self,
        texts: &[Text<'_>],
        items: &Items,
        block: Option<Block>,
    ) -> Result<SizeChoice, Error> {
        let total = texts.iter().map(|text| text.len).sum();
        let (trial, draft) = (self.trial, &mut *self.draft);
        let input = InputSize::text(total, trial.spec.limits.memory_bytes);
        let first = texts.iter().find(|text| text.len > 0);
        // A pipe cannot be read again.
        let first = first.filter(|text| text.name != "-" && Path::new(text.name).is_file());
        let file = first.map(|text| text.name.into());
        let size = chunk_size(items, block, total, |query| {
            let query = SizeQuery { file, ..query };
            trial.size(query, input, |at, len| sample_of(texts, draft, items, at, len))
        })?;
        let mut piece = vec![0; PIECE_BYTES];
        for text in texts {
            let chunker = Chunker::new(text.name, text.number, items, size.block_or(block));
            self.cut_text(text, chunker, &mut piece)?;
            split::check_count(self.draft.chunks()).map_err(|e| split_failed(&e))?;
        }
        Ok(size)
    }

    /// Splits a text into chunks in a single pass. `piece` is the memory for reading.
    fn cut_text(
        &mut self,
        text: &Text<'_>,
        mut chunker: Chunker,
        piece: &mut [u8],
    ) -> Result<(), Error> {
        let unreadable = |error| unreadable(text.name, &error);
        let file = self.draft.open(text.number).map_err(unreadable)?;
        let mut at = 0;
        loop {
            let n = file.read_at(piece, at).map_err(unreadable)?;
            if n == 0 {
                check_length(text.name, at, text.len)?;
                return chunker.end(self.home.dir(), self.draft);
            }
            chunker.push(&piece[..n], self.home.dir(), self.draft)?;
            at += n as u64;
        }
    }
}

/// Returns the requested chunk size, or else the size determined by `choose`. `total` is the length
/// of the text in bytes.
fn chunk_size(
    items: &Items,
    block: Option<Block>,
    total: u64,
    choose: impl FnOnce(SizeQuery) -> Result<SizeChoice, Error>,
) -> Result<SizeChoice, Error> {
    let method = match items {
        Items::Delimited(bytes) if *bytes == b"\n" => "by whole lines",
        Items::Delimited(_) | Items::Fixed(_) => "by whole records",
    };
    match block {
        Some(Block::Bytes(bytes)) => Ok(SizeChoice::requested(method, "bytes", bytes)),
        Some(Block::Items(count)) => Ok(SizeChoice::requested(method, "items", count)),
        None => {
            let (key, unit) = (format!("{items:?}"), "bytes");
            choose(SizeQuery { method, key, unit, total, file: None })
        }
    }
}

/// Returns a piece of several texts for a trial run, as [`sample`] does. The position `at` counts
/// through all texts.
fn sample_of(
    texts: &[Text<'_>],
    draft: &mut Draft,
    items: &Items,
    mut at: u64,
    len: u64,
) -> io::Result<Option<(Bytes, u64)>> {
    for text in texts {
        if at < text.len {
            let file = draft.open(text.number)?;
            return sample(&Blob::File { file, offset: 0, len: text.len }, items, at, len);
        }
        at -= text.len;
    }
    Ok(None)
}

/// Returns a piece of a text for a trial run, and its exact length. The piece consists of whole
/// lines or records, has about `len` bytes, and begins near the position `at`. Returns `None` if
/// the text ends before, or if a line or record there is too long for a trial.
fn sample(text: &Blob, items: &Items, at: u64, len: u64) -> io::Result<Option<(Bytes, u64)>> {
    if at >= text.len() {
        return Ok(None);
    }
    let begin = match items {
        _ if at == 0 => Some(0),
        Items::Fixed(record) => Some(at / record.get() * record.get()),
        // The position may be inside an item, whose rest is skipped.
        Items::Delimited(_) => first_items(text, items, at, 1)?.map(|rest| at + rest.len() as u64),
    };
    // Behind the last item of a text there is none.
    let begin = begin.filter(|begin| *begin < text.len()).unwrap_or(0);
    let found = first_items(text, items, begin, len)?;
    Ok(found.map(|found| (found.clone(), found.len() as u64)))
}

/// Returns whole lines or records starting at `begin`, with at least `len` bytes in total. The
/// piece is as short as possible.
fn first_items(text: &Blob, items: &Items, begin: u64, len: u64) -> io::Result<Option<Bytes>> {
    let max = len.saturating_add(MAX_TRIAL_EXCESS).min(MAX_CHUNK_BYTES);
    let block = Block::Bytes(NonZeroU64::new(len).unwrap_or(NonZeroU64::MIN));
    let mut splitter = TextSplitter::new(items, block, max.saturating_mul(2));
    let mut found = Vec::new();
    while begin + (found.len() as u64) < text.len() {
        let piece = text.read(begin + found.len() as u64, TRIAL_PIECE_BYTES)?;
        found.extend_from_slice(&piece);
        match splitter.push(&piece).as_deref() {
            Ok([end, ..]) => {
                found.truncate(*end as usize);
                break;
            }
            Ok([]) if found.len() as u64 <= max => {}
            _ => return Ok(None),
        }
    }
    Ok(Some(found.into()))
}
