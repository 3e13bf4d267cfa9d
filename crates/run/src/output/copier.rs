//! Copies the outputs of chunks to one destination: as they are, with tags, with their common
//! heading only once, or as rows of a table.

use std::io::{BufWriter, Write};
use std::sync::Mutex;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_base::saved::heading::marked_lines;
use essaim_jobs::Diagnostic;
use essaim_node::{Lost, Segment};
use essaim_service::report::{Error, Reporter};
use essaim_store::SealedOutput;
use serde_json::json;

use super::heading::Heading;
use super::labels::{Labels, Tagger};
use super::live::Live;
use super::remarks::split_remarks;
use super::sink::Sink;
use super::stderr_summary::StderrSummary;
use super::table::Table;
use super::{OutputError, copy, not_written, unreadable};
use crate::divide::Divider;
use crate::options::OutputOptions;

/// Copies the outputs of chunks to their destination, one after another.
pub struct Copier {
    to: Sink,
    divider: Divider,
    labels: Labels,
    is_tagged: bool,
    table: Option<Table>,
    heading: Option<Heading>,
    /// Number of outputs that are not empty, up to two.
    printed: u8,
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
    stderr_summary: StderrSummary,
}

impl Copier {
    pub fn new(to: Sink, options: &OutputOptions, reporter: Reporter, divider: Divider) -> Copier {
        Copier {
            to,
            divider,
            labels: Labels::default(),
            is_tagged: options.tag,
            table: options.csv.then(|| Table::new(options.value_names.clone())),
            heading: options.heading.map(Heading::new),
            printed: 0,
            is_row_open: false,
            has_any: false,
            reporter,
            has_text: false,
            complaint: None,
            stderr_summary: StderrSummary::default(),
        }
    }

    /// Writes the output of a chunk to the destination, unless the chunk failed.
    pub fn copy(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
        live: Option<&Mutex<Live>>,
    ) -> Result<(), OutputError> {
        for part in self.divider.outputs(segment, chunk, Some(sealed.clone())) {
            let part = part.map_err(|Lost| OutputError::JobEnded)?;
            let mut live = live.map(Locking::locked);
            self.copy_part(segment, chunk, &part, live.as_deref_mut())?;
            // On a terminal, an incomplete line would hide the progress bar.
            if live.is_some() || !self.to.is_terminal() {
                self.to.flush().map_err(not_written)?;
            }
        }
        Ok(())
    }

    fn copy_part(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
        live: Option<&mut Live>,
    ) -> Result<(), OutputError> {
        self.has_any = true;
        let printed = sealed.printed().map_err(|e| unreadable(&e))?;
        if segment.manifest.is_native() {
            if !self.reporter.0.wants().stderr && live.is_none() {
                self.stderr_summary.add(segment, chunk, split_remarks(&sealed.stderr()).0);
            }
        } else if !printed.is_empty() || !segment.manifest.description.out_files.is_empty() {
            self.has_text = true;
            self.complaint = None;
        } else if !self.has_text && self.complaint.is_none() {
            let stderr = sealed.stderr();
            self.complaint = (!stderr.is_empty()).then(|| (segment.number(chunk), stderr));
        }
        let printed = if let Some(live) = live { live.rest_of(chunk, printed) } else { printed };
        let (printed, heading_bytes) = match &mut self.heading {
            Some(heading) => heading.remove(printed, segment.number(chunk))?,
            None => {
                self.check_repetition(&printed);
                (printed, 0)
            }
        };
        if let Some(table) = &mut self.table {
            if printed.len() > essaim_jobs::bounds::BLOB_BYTES {
                let message =
                    format!("chunk {} has printed too much for a table", segment.number(chunk));
                return Err(OutputError::Refused(Error::new(message, "leave out --out-csv")));
            }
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

    /// Warns if the second output repeats the heading of a format that has only one.
    fn check_repetition(&mut self, printed: &Blob) {
        if self.printed < 2 && !printed.is_empty() {
            self.printed += 1;
            if self.printed == 2 && printed.read(0, 4).is_ok_and(|start| marked_lines(&start) > 0) {
                let message =
                    "each output begins with a heading, as of VCF or SAM, so the whole has several";
                let hint = "--out-header 1 prints it once, and --results DIR saves each output";
                self.reporter.warn(&Diagnostic::new(message, hint), "headings");
            }
        }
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
        self.stderr_summary.report(&self.reporter);
        if !self.has_any {
            return Err(OutputError::AllFailed);
        }
        self.table.map_or(Ok(()), |table| table.finish(&mut self.to))?;
        self.to.finish()
    }
}
