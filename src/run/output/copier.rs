//! Copies the outputs of chunks to one destination: as they are, with tags, with their common
//! heading only once, or as rows of a table.

use std::io::{BufWriter, Write};
use std::num::NonZeroU64;

use essaim_jobs::split::{Block, Records, TextSplitter};
use essaim_jobs::{bounds, printable_line};
use serde_json::json;

use super::labels::{Labels, Tagger};
use super::remarks::split_remarks;
use super::sink::Sink;
use super::table::Table;
use super::{OutputError, copy, not_written, unreadable};
use crate::blob::Blob;
use crate::node::{Lost, Segment};
use crate::report::format::count;
use crate::report::{Error, Reporter};
use crate::run::divide::Divider;
use crate::run::options::OutputOptions;
use crate::saved::text::with_line_feeds;
use crate::store::SealedOutput;

/// Maximum length of the heading of an output, in bytes.
const HEADING_BYTES: usize = 64 << 10;
/// Number of lines that are shown of a native program's standard error.
const WARNING_LINES: usize = 3;

/// Copies the outputs of chunks to their destination, one after another.
pub struct Copier {
    to: Sink,
    divider: Divider,
    labels: Labels,
    is_tagged: bool,
    table: Option<Table>,
    /// Number of lines in the heading of each output, and the heading of the first one.
    heading: Option<(NonZeroU64, Option<Vec<u8>>)>,
    /// True if the last row below a heading has no line end.
    is_row_open: bool,
    /// True if any chunk has an output. It may be empty.
    has_any: bool,
    reporter: Reporter,
    /// True if the program has printed anything, or has output files.
    has_text: bool,
    /// Number of the first chunk with a text on standard error, and the end of this text. `None` if
    /// `has_text`.
    complaint: Option<(u32, String)>,
    /// The same for a native program, whatever it has printed, and the number of such chunks.
    warning: Option<(u32, String, u64)>,
}

impl Copier {
    pub fn new(to: Sink, options: &OutputOptions, reporter: Reporter, divider: Divider) -> Copier {
        Copier {
            to,
            divider,
            labels: Labels::default(),
            is_tagged: options.tag,
            table: options.csv.then(|| Table::new(options.value_names.clone())),
            heading: options.heading.map(|lines| (lines, None)),
            is_row_open: false,
            has_any: false,
            reporter,
            has_text: false,
            complaint: None,
            warning: None,
        }
    }

    /// Writes the output of a chunk to the destination, unless the chunk failed.
    pub fn copy(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
    ) -> Result<(), OutputError> {
        for part in self.divider.outputs(segment, chunk, Some(sealed.clone())) {
            self.copy_part(segment, chunk, &part.map_err(|Lost| OutputError::JobEnded)?)?;
        }
        Ok(())
    }

    fn copy_part(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
    ) -> Result<(), OutputError> {
        self.has_any = true;
        let printed = sealed.printed().map_err(|e| unreadable(&e))?;
        if segment.manifest.is_native() {
            let stderr = split_remarks(&sealed.stderr()).0.to_owned();
            if !stderr.is_empty() && !self.reporter.0.wants().stderr {
                self.warning.get_or_insert((segment.number(chunk), stderr, 0)).2 += 1;
            }
        } else if !printed.is_empty() || !segment.manifest.out_files.is_empty() {
            (self.has_text, self.complaint) = (true, None);
        } else if !self.has_text && self.complaint.is_none() {
            let stderr = sealed.stderr();
            self.complaint = (!stderr.is_empty()).then(|| (segment.number(chunk), stderr));
        }
        let (printed, heading_bytes) = self.without_repetition(printed, segment.number(chunk))?;
        if let Some(table) = &mut self.table {
            let text = printed.read(0, printed.len() as usize).map_err(|e| unreadable(&e))?;
            let (heading, rows) = text.split_at(heading_bytes);
            return table.add(&mut self.to, self.labels.of(segment), chunk, heading, rows);
        }
        if self.heading.is_some() && !printed.is_empty() {
            let last = printed.read(printed.len() - 1, 1).map_err(|e| unreadable(&e))?;
            if std::mem::replace(&mut self.is_row_open, !matches!(last[..], [b'\n' | b'\r'])) {
                self.to.write_all(b"\n").map_err(not_written)?;
            }
        }
        if !self.is_tagged {
            return copy(&printed, &mut self.to);
        }
        let tag = self.labels.of(segment).tag(chunk);
        // A terminal with a progress bar is slow if it gets each line by itself.
        let mut to = BufWriter::new(&mut self.to);
        copy(&printed, &mut Tagger::new(&mut to, tag))?;
        to.flush().map_err(not_written)
    }

    /// Removes the heading from each output but the first. Also returns the length of the heading
    /// that remains. Nothing is removed that differs from the first heading.
    fn without_repetition(&mut self, all: Blob, chunk: u32) -> Result<(Blob, usize), OutputError> {
        let Some((lines, first)) = self.heading.as_mut().filter(|_| !all.is_empty()) else {
            return Ok((all, 0));
        };
        let start = all.read(0, HEADING_BYTES).map_err(|e| unreadable(&e))?;
        let rows = Records::Table { line_end: b'\n' };
        let ends = TextSplitter::of(&rows, Block::Items(*lines), u64::MAX).push(&start);
        let end = ends.unwrap_or_default().first().map_or(start.len(), |end| *end as usize);
        let heading = with_line_feeds(start[..end].to_vec()).trim_ascii_end().to_vec();
        let Some(first) = first else {
            *first = Some(heading);
            return Ok((all, end));
        };
        if *first == heading {
            return Ok((all.part(end as u64, u64::MAX), 0));
        }
        let shown =
            |text: &[u8]| printable_line(&bounds::cut(String::from_utf8_lossy(text).into(), 60));
        let (first, other) = (shown(first), shown(&heading));
        let message = format!(
            "the output of chunk {chunk} begins with another heading: `{other}`, not `{first}`"
        );
        let hint = "with --out-header, all outputs begin alike; --header : gives each chunk the \
                    heading of its input";
        Err(OutputError::Failed(Error::new(message, hint)))
    }

    /// Completes the output. If all chunks have failed, an existing file is not replaced.
    pub fn finish(mut self) -> Result<(), OutputError> {
        if let Some((chunk, stderr)) = self.complaint {
            let lines: String = stderr.lines().map(|line| format!("\n  | {line}")).collect();
            let message = format!(
                "essaim: the program has printed nothing; its standard error on chunk {chunk} ends \
                 with{lines}"
            );
            let fields = json!({ "chunk": chunk, "stderr": stderr });
            self.reporter.report(message, "nothing-printed", fields);
        }
        if let Some((chunk, stderr, chunks)) = self.warning {
            let lines = stderr.lines().skip(stderr.lines().count().saturating_sub(WARNING_LINES));
            let lines: String = lines.map(|line| format!("\n  | {line}")).collect();
            let message = format!(
                "essaim: the program has written to standard error on {} (-v shows it); on chunk \
                 {chunk}, it ends with{lines}",
                count(chunks, "chunk")
            );
            let fields = json!({ "chunk": chunk, "chunks": chunks, "stderr": stderr });
            self.reporter.report(message, "complaints", fields);
        }
        if !self.has_any {
            return Err(OutputError::AllFailed);
        }
        self.table.map_or(Ok(()), |table| table.finish(&mut self.to))?;
        self.to.finish(self.divider.has_gap())
    }
}
