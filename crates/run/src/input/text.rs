//! Splits texts into chunks of whole lines or records. Compressed texts are unpacked first.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::saved::packing::Packing;
use essaim_jobs::Diagnostic;
use essaim_jobs::split::{self, Block, InputSize, Records};
use essaim_os::file::AtOffset;
use essaim_service::report::Error;
use essaim_store::{Draft, FileNumber};

use super::chunker::{Chunker, Quotes};
use super::form::{Form, TextOptions};
use super::samples::sample;
use super::stdin::{self, Beginning, FirstPart};
use super::{Cut, InputCutter, split_failed};
use crate::cutting::Cutting;
use crate::files::{OpenInput, PIECE_BYTES, StoredInput, check_length, shown, unreadable};
use crate::trial::{SizeChoice, SizeQuery, Trial};

/// Text that can be read several times. Its file is open only while it is read, so that there may
/// be any number of texts.
struct Text<'a> {
    name: &'a OsStr,
    number: FileNumber,
    /// Length of the text when it was opened, in bytes.
    len: u64,
    form: Form,
}

impl Text<'_> {
    /// Returns the warning about a text that is one chunk, if that is much longer than `block`.
    fn one_record(&self, block: Block) -> Option<Diagnostic> {
        let most = if let Block::Bytes(bytes) = block { bytes.get().saturating_mul(4) } else { 0 };
        let has_start = matches!(self.form.layout.records, Records::Between { .. });
        let message = format!("{} is one chunk: no second record begins", shown(self.name));
        let hint = "--recstart counts at the beginning of a line, and with --recend '' anywhere";
        (has_start && self.len > most.max(1 << 20)).then(|| Diagnostic::new(message, hint))
    }
}

impl InputCutter<'_> {
    /// Splits texts into chunks of whole lines or records. `block` is the requested size of the
    /// chunks. Without a requested size, a trial run determines it. Of a single pipe or device that
    /// does not end soon, only the beginning is split.
    pub(super) fn text(
        &mut self,
        files: &[OsString],
        options: &TextOptions,
        block: Option<Block>,
    ) -> Result<Cut, Error> {
        let stdin = [OsString::from("-")];
        let names = if files.is_empty() { &stdin[..] } else { files };
        let may_be_list = files.is_empty() && block.is_none();
        let mut texts = Vec::new();
        for name in names {
            let input = OpenInput::open(name)?;
            self.report_terminal(&input);
            let input = if options.unpacks() { input.unpacked()? } else { input };
            let packing = input.packing();
            let (number, len) = if self.may_stream && names.len() == 1 && !input.is_file() {
                match stdin::read_beginning(input, options.examines(), self.home.dir(), self.draft)?
                {
                    Beginning::Complete(number, len) => (number, len),
                    Beginning::Partial(part) => {
                        if may_be_list {
                            self.report_list(&part.content());
                        }
                        let form = options.form(name, packing, &part.content(), false)?;
                        return self.stream(part, form, options, block);
                    }
                }
            } else {
                let StoredInput { number, len, .. } =
                    input.store(u64::MAX, self.reporter, self.home, self.draft)?;
                (number, len)
            };
            let file = self.draft.open(number).map_err(|error| unreadable(name, &error))?;
            let content = Blob::File { file, offset: 0, len };
            if may_be_list {
                self.report_list(&content);
            }
            let form = options.form(name, packing, &content, true)?;
            texts.push(Text { name, number, len, form });
        }
        texts.retain(|text| text.len > 0);
        self.texts(&texts, options, block)
    }

    /// Splits the beginning of a pipe or a device into chunks.
    fn stream(
        &mut self,
        part: FirstPart,
        form: Form,
        options: &TextOptions,
        block: Option<Block>,
    ) -> Result<Cut, Error> {
        if let Some(doubt) = form.doubt {
            return Err(doubt);
        }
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
        let size = chunk_size(&[&form], options, block, here.len(), |query| {
            trial.size(query, input, |at, len| sample(&here, &form.layout, at, len))
        })?;
        let first = size.block_or(block);
        let later = block.or(size.starts_slowly.then_some(first));
        let rest =
            part.cut(&form.layout, first, later, Quotes::of(&form), self.home.dir(), self.draft)?;
        Ok(Cut { size, rest, cutting: block.is_none().then_some(Cutting::Text(form.layout)) })
    }

    /// Splits several texts into chunks, one after another.
    fn texts(
        &mut self,
        texts: &[Text<'_>],
        options: &TextOptions,
        block: Option<Block>,
    ) -> Result<Cut, Error> {
        let total = texts.iter().map(|text| text.len).sum();
        let trial = self.trial;
        let draft = &mut *self.draft;
        let input = InputSize::text(total, trial.spec.limits.memory_bytes);
        // A pipe cannot be read again, and the lines of a compressed file are not in it.
        let is_plain = |text: &&Text<'_>| text.name != "-" && text.form.packing.is_none();
        let first = texts.first().filter(is_plain).filter(|text| Path::new(text.name).is_file());
        let file = first.map(|text| text.name.into());
        let forms: Vec<&Form> = texts.iter().map(|text| &text.form).collect();
        let size = chunk_size(&forms, options, block, total, |query| {
            let query = SizeQuery { file, ..query };
            trial.size(query, input, |at, len| sample_of(texts, draft, at, len))
        })?;
        let mut piece = vec![0; PIECE_BYTES];
        let block = size.block_or(block);
        let mut uncut = None;
        for text in texts {
            let layout = &text.form.layout;
            let before = self.draft.chunks();
            let quotes = Quotes::of(&text.form);
            let chunker = Chunker::new(text.name, text.number, layout, block, quotes);
            self.cut_text(text, chunker, &mut piece)?;
            split::check_count(self.draft.chunks()).map_err(|e| split_failed(&e))?;
            if self.draft.chunks() <= before + 1 {
                uncut =
                    uncut.or_else(|| text.form.uncut.clone().or_else(|| text.one_record(block)));
            }
        }
        uncut.inspect(|warning| self.reporter.warn(warning, "one-chunk"));
        let may_divide = size.is_divisible() && forms.iter().all(|form| form.doubt.is_none());
        let layout = if may_divide { forms.first().map(|form| &form.layout) } else { None };
        let layout = layout.filter(|first| forms.iter().all(|form| form.layout == **first));
        Ok(Cut { cutting: layout.cloned().map(Cutting::Text), size, rest: None })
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
        let before = self.draft.chunks();
        let check = |draft: &Draft| match &text.form.doubt {
            Some(doubt) if draft.chunks() > before + 1 => Err(doubt.clone()),
            _ => Ok(()),
        };
        let mut at = 0;
        loop {
            let n = file.read_at(piece, at).map_err(unreadable)?;
            if n == 0 {
                check_length(text.name, at, text.len)?;
                chunker.end(self.home.dir(), self.draft)?;
                return check(self.draft);
            }
            chunker.push(&piece[..n], self.home.dir(), self.draft)?;
            check(self.draft)?;
            at += n as u64;
        }
    }
}

/// Returns the requested chunk size, or else the size determined by `choose`. `total` is the length
/// of the texts in bytes.
fn chunk_size(
    forms: &[&Form],
    options: &TextOptions,
    block: Option<Block>,
    total: u64,
    choose: impl FnOnce(SizeQuery) -> Result<SizeChoice, Error>,
) -> Result<SizeChoice, Error> {
    let has_lines = |form: &&Form| form.layout.records == Records::lines();
    let method = if forms.iter().all(has_lines) { "by whole lines" } else { "by whole records" };
    let mut size = match block {
        Some(Block::Bytes(bytes)) => SizeChoice::requested(method, "bytes", bytes),
        Some(Block::Items(count)) => SizeChoice::requested(method, "items", count),
        None => choose(SizeQuery { method, key: options.key(), unit: "bytes", total, file: None })?,
    };
    let packings = forms.iter().filter_map(|form| form.packing.map(Packing::name));
    for name in packings.chain(forms.iter().filter_map(|form| form.format.name())) {
        if !size.recognised.contains(&name) {
            size.recognised.push(name);
        }
    }
    Ok(size)
}

/// Returns a piece of several texts for a trial run, as [`sample`] does. The position `at` counts
/// through all texts.
fn sample_of(
    texts: &[Text<'_>],
    draft: &mut Draft,
    mut at: u64,
    len: u64,
) -> io::Result<Option<(Bytes, u64)>> {
    for text in texts {
        if at < text.len {
            let blob = Blob::File { file: draft.open(text.number)?, offset: 0, len: text.len };
            return sample(&blob, &text.form.layout, at, len);
        }
        at -= text.len;
    }
    Ok(None)
}
