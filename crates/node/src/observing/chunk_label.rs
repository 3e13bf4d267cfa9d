//! Labels that describe chunks to people, such as the value or the file name of the input.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::placeholder::{PlaceholderError, replace_in_path};
use essaim_jobs::tree::TablePage;
use essaim_jobs::{BlobRef, ChunkInput, NodeId, bounds, printable_line};

use super::diagnosis::{Cause, Finding};
use super::text_position::{LineCounter, TextPosition};
use crate::segment::Segment;

/// Maximum number of chunk table pages kept in memory. Outputs arrive from several parts of the
/// table at the same time.
const MAX_PAGES: usize = 16;
/// Maximum length of a value used as a label, in bytes.
const MAX_VALUE_BYTES: usize = 80;

/// Label that describes the input of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkLabel {
    /// Input value of the chunk, or name of its input file.
    pub name: Option<String>,
    /// Length of the chunk's input in bytes, if known. Without the chunk table, which only peers
    /// may have, the length is unknown.
    pub bytes: Option<u64>,
}

impl ChunkLabel {
    /// Creates the label of a chunk from the chunk's input. Only a short input of one line becomes
    /// the name of the chunk.
    #[must_use]
    pub fn of(input: &ChunkInput) -> ChunkLabel {
        let name = match input {
            ChunkInput::Inline(bytes)
                if bytes.len() <= MAX_VALUE_BYTES && !bytes.contains(&b'\n') =>
            {
                std::str::from_utf8(bytes).ok().map(str::to_owned)
            }
            ChunkInput::Inline(_) | ChunkInput::Blob(_) => None,
            ChunkInput::File { name, .. } => Some(name.as_str().to_owned()),
        };
        ChunkLabel { name, bytes: Some(input.bytes()) }
    }

    /// Returns the input value or file name for use in a message, if there is one. The values of
    /// several lists are separated by spaces.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        let name = self.name.as_ref().filter(|name| !name.is_empty())?;
        Some(printable_line(&name.replace('\t', " ")))
    }
}

/// Labels for the chunks of one job.
#[derive(Debug)]
pub struct ChunkLabels {
    segment: Segment,
    /// Names of the input files, if each file is one chunk. They are read when the first label is
    /// needed.
    names: Option<Vec<String>>,
    pages: VecDeque<(usize, Arc<TablePage>)>,
    lines: LineCounter,
}

impl ChunkLabels {
    /// Creates the labels for the chunks of one job.
    #[must_use]
    pub fn new(segment: Segment) -> ChunkLabels {
        ChunkLabels { segment, names: None, pages: VecDeque::new(), lines: LineCounter::default() }
    }

    /// True if these chunk labels belong to the given job.
    #[must_use]
    pub fn are_of(&self, segment: &Segment) -> bool {
        Arc::ptr_eq(&self.segment.outputs, &segment.outputs)
    }

    /// Returns the number of a chunk in the whole run.
    #[must_use]
    pub fn number(&self, chunk: u32) -> u32 {
        self.segment.number(chunk)
    }

    /// True if a new job takes this one's results only if both have `--cache`.
    #[must_use]
    pub fn needs_cache_option(&self) -> bool {
        self.segment.manifest.is_native()
    }

    /// Returns the number of chunks in the job.
    #[must_use]
    pub fn chunks(&self) -> u32 {
        self.segment.manifest.chunks
    }

    /// Returns the label that describes the input of a chunk. The label is empty if the chunk table
    /// cannot be read. Reads the disk.
    pub fn of(&mut self, chunk: u32) -> ChunkLabel {
        let Some(input) = self.input(chunk) else { return ChunkLabel::default() };
        let label = ChunkLabel::of(&input);
        ChunkLabel { name: self.file_name(chunk).or(label.name), ..label }
    }

    /// Returns the input of a chunk as a text, if that is no longer than an argument. Reads the disk.
    pub fn script(&mut self, chunk: u32) -> Option<String> {
        let bytes = match self.input(chunk)? {
            ChunkInput::Inline(bytes) => bytes,
            ChunkInput::Blob(blob) | ChunkInput::File { blob, .. } => {
                self.segment.inputs.find(&blob.id)?.read(0, bounds::ARG_BYTES).ok()?
            }
        };
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Describes the input of a chunk in a message. The description is a short value, the name of a
    /// file, or the position in a text. Reads the disk.
    pub fn text(&mut self, chunk: u32) -> Option<String> {
        self.of(chunk).text().or_else(|| Some(self.position(chunk)?.text()))
    }

    /// Returns a hint on how to print the input of a chunk. The hint is empty if the input is not
    /// part of a text file. Reads the disk.
    pub fn hint(&mut self, chunk: u32) -> String {
        let number = self.number(chunk);
        self.position(chunk).map_or_else(String::new, |position| position.hint(number))
    }

    /// Returns the position of a chunk's input in a text, if the input is part of a text.
    fn position(&mut self, chunk: u32) -> Option<TextPosition> {
        let len = self.input(chunk)?.bytes();
        self.position_within(chunk, 0..len)
    }

    /// Returns the text that marks the output of a chunk. It is the file name, the range, or the
    /// values, separated by spaces; for any other input, it is the number of the chunk. Reads the
    /// disk.
    pub fn tag(&mut self, chunk: u32) -> Vec<u8> {
        let mut tag = match self.file_name(chunk) {
            Some(name) => name.into_bytes(),
            None => match self.line(chunk) {
                Some(values) => values.to_vec(),
                None => self.number(chunk).to_string().into_bytes(),
            },
        };
        tag.iter_mut().filter(|byte| **byte == b'\t').for_each(|tab| *tab = b' ');
        tag
    }

    /// Returns the values of a chunk, or its short input, if they are one line.
    fn line(&mut self, chunk: u32) -> Option<Bytes> {
        if matches!(self.input(chunk)?, ChunkInput::Blob(_))
            && self.segment.manifest.description.values == 0
        {
            return None;
        }
        self.values(chunk).filter(|line| !line.contains(&b'\n'))
    }

    /// Returns the path of an output file of a chunk, with the values of the chunk in place of all
    /// placeholders. Reads the disk.
    ///
    /// # Errors
    /// Returns an error if the path does not fit the chunk, or if the chunk table cannot be read.
    pub fn replace_in_path(&mut self, chunk: u32, path: &str) -> Result<String, PlaceholderError> {
        let values = self.segment.manifest.description.values;
        let number = self.number(chunk);
        match (values > 0).then(|| self.values(chunk)).flatten() {
            Some(input) => replace_in_path(path, values, &input, number),
            // Many paths need only the number of the chunk.
            None => {
                let unknown = |error| if values > 0 { PlaceholderError::Unknown } else { error };
                replace_in_path(path, 0, &[], number).map_err(unknown)
            }
        }
    }

    /// Returns the name of a chunk's input file, if each file is one chunk.
    fn file_name(&mut self, chunk: u32) -> Option<String> {
        let inputs = &self.segment.inputs;
        self.names.get_or_insert_with(|| inputs.names()).get(chunk as usize).cloned()
    }

    /// Returns the input of a chunk, as the chunk table lists it. Reads the disk.
    pub fn input(&mut self, chunk: u32) -> Option<ChunkInput> {
        let page = self.page(chunk as usize / bounds::PAGE_CHUNKS)?;
        page.inputs.get(chunk as usize % bounds::PAGE_CHUNKS).cloned()
    }

    /// Completes findings about chunks of the job, which `me` has made. Adds the inputs of the
    /// chunks, the details of stored failures and what programs have written to standard error, and
    /// numbers the chunks as the whole run does. Reads the disk.
    pub fn complete(&mut self, findings: &mut [Finding], me: NodeId) {
        for found in findings {
            let Some(chunk) = found.chunk else { continue };
            if (found.given_up || found.cause == Cause::Done)
                && found.words.is_none()
                && let Some(output) = self.segment.outputs.get(chunk)
            {
                *found = Finding::of_output(chunk, &output, me);
            }
            found.input = self.text(chunk);
            found.chunk = Some(self.number(chunk));
            if found.cause == Cause::ChunkFails {
                let print = Some(self.hint(chunk)).filter(|hint| !hint.is_empty());
                let hints = [found.hint.take(), print].into_iter().flatten();
                found.hint = hints.reduce(|hint, print| format!("{hint}\n{print}"));
            }
        }
    }

    fn page(&mut self, number: usize) -> Option<Arc<TablePage>> {
        if let Some((_, page)) = self.pages.iter().find(|(known, _)| *known == number) {
            return Some(Arc::clone(page));
        }
        let name = self.segment.manifest.pages.get(number)?;
        let bytes = self.segment.inputs.find(&name.id)?.read(0, name.len as usize).ok()?;
        let page: Arc<TablePage> = Arc::new(TablePage::decode(&bytes).ok()?);
        if self.pages.len() == MAX_PAGES {
            self.pages.pop_front();
        }
        self.pages.push_back((number, Arc::clone(&page)));
        Some(page)
    }
}

impl ChunkLabels {
    /// Returns the input of a chunk, unless its file has changed. Reads the disk.
    pub fn content(&mut self, chunk: u32) -> Option<Bytes> {
        match self.input(chunk)? {
            ChunkInput::Inline(bytes) => Some(Bytes::copy_from_slice(&bytes)),
            ChunkInput::Blob(blob) | ChunkInput::File { blob, .. } => {
                let bytes = self.segment.inputs.find(&blob.id)?.read(0, blob.len as usize).ok()?;
                (BlobRef::of(&bytes) == blob).then_some(bytes)
            }
        }
    }

    /// Returns the position of some bytes of a chunk's input, which count from behind its heading.
    pub fn position_within(&mut self, chunk: u32, bytes: Range<u64>) -> Option<TextPosition> {
        let inputs = &self.segment.inputs;
        let mut part = inputs.text_part(chunk)?;
        // Only the first job of a run has the beginning of standard input.
        if part.path.is_none() && self.segment.manifest.description.first_chunk > 0 {
            return None;
        }
        // With a heading, an input is longer than its part of the text.
        let end = match inputs.text_part(chunk + 1).filter(|next| next.number == part.number) {
            Some(next) => next.offset,
            None => part.file.metadata().ok()?.len(),
        };
        part.offset += bytes.start;
        let len = (bytes.end - bytes.start).min(end.saturating_sub(part.offset));
        Some(TextPosition::find(part, len, &mut self.lines))
    }

    /// Returns the name in the label of a chunk. That of a file has no folder. Reads the disk.
    pub fn short_name(&mut self, chunk: u32) -> Option<String> {
        let file = self.file_name(chunk);
        let name =
            file.as_deref().and_then(|file| std::path::Path::new(file).file_name()?.to_str());
        name.map(str::to_owned).or_else(|| self.of(chunk).name)
    }

    /// Returns the values of a chunk, its short input, or the name of its file. Reads the disk.
    pub fn values(&mut self, chunk: u32) -> Option<Bytes> {
        match self.input(chunk)? {
            ChunkInput::File { name, .. } => Some(name.as_str().to_owned().into()),
            ChunkInput::Blob(blob) if blob.len > bounds::VALUES_BYTES as u64 => None,
            ChunkInput::Inline(_) | ChunkInput::Blob(_) => self.content(chunk),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_value_names_a_chunk() {
        let text =
            |input: &str| ChunkLabel::of(&ChunkInput::Inline(input.to_owned().into())).text();
        assert_eq!(text("0.25").as_deref(), Some("0.25"));
        assert_eq!(text("a\tb\x1b").as_deref(), Some(r"a b\u001b"));
        for other in ["", "a line\n", &"x".repeat(MAX_VALUE_BYTES + 1)] {
            assert_eq!(text(other), None, "{other:?}");
        }
    }
}
