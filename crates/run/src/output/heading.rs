//! Heading that each output of a run repeats (`--out-header`). Only the first output keeps it.

use std::num::NonZeroU64;

use essaim_base::blob::Blob;
use essaim_base::saved::heading::{is_open, marked_lines};
use essaim_base::saved::text::with_line_feeds;
use essaim_jobs::split::{Block, Records, TextSplitter};
use essaim_jobs::{bounds, printable_line};
use essaim_service::report::Error;

use super::{OutputError, unreadable};

/// Number of bytes in which the end of a heading is searched first.
const FIRST_BYTES: usize = 64 << 10;
/// Maximum length of a line in a message, in bytes.
const SHOWN_BYTES: usize = 60;

/// Heading of a run's outputs.
pub struct Heading {
    lines: NonZeroU64,
    /// Heading of the first output, with `\n` between its lines.
    first: Option<Vec<u8>>,
}

impl Heading {
    /// Creates a heading of so many rows. If a format such as VCF marks more lines, it has all of them.
    pub fn new(lines: NonZeroU64) -> Heading {
        Heading { lines, first: None }
    }

    /// Returns the length of the heading in the beginning of an output, if it ends there.
    fn end(&self, start: &[u8]) -> Option<usize> {
        let (records, lines) = match NonZeroU64::new(marked_lines(start) as u64) {
            Some(_) if is_open(start) => return None,
            Some(marked) => (Records::lines(), self.lines.max(marked)),
            None => (Records::Table { line_end: b'\n' }, self.lines),
        };
        let ends = TextSplitter::of(&records, Block::Items(lines), u64::MAX).push(start).ok()?;
        ends.first().map(|end| *end as usize)
    }

    /// Removes the heading from each output but the first. Also returns the length of the heading
    /// that remains. Nothing is removed that differs from the first heading.
    pub fn remove(&mut self, all: Blob, chunk: u32) -> Result<(Blob, usize), OutputError> {
        let mut len = FIRST_BYTES;
        let heading = loop {
            let start = all.read(0, len).map_err(|e| unreadable(&e))?;
            match self.end(&start) {
                Some(end) => break start.slice(..end),
                None if start.len() < len => break start,
                None => len = len.saturating_mul(4),
            }
        };
        let end = heading.len();
        let heading = with_line_feeds(heading.to_vec()).trim_ascii_end().to_vec();
        match &self.first {
            _ if all.is_empty() => Ok((all, 0)),
            Some(first) if *first == heading => Ok((all.part(end as u64, u64::MAX), 0)),
            Some(first) => Err(OutputError::Failed(difference(first, &heading, chunk))),
            None => {
                self.first = Some(heading);
                Ok((all, end))
            }
        }
    }
}

/// Returns the error for the heading of a chunk's output that is not the `first` one.
fn difference(first: &[u8], heading: &[u8], chunk: u32) -> Error {
    let same = first.iter().zip(heading).take_while(|(one, other)| one == other).count();
    let line = memchr::memrchr(b'\n', &first[..same]).map_or(0, |end| end + 1);
    let start = line.max(same.saturating_sub(SHOWN_BYTES / 2));
    let [first, other] = [first, heading].map(|text| {
        let rest = text[start..].split(|byte| *byte == b'\n').next().unwrap_or_default();
        printable_line(&bounds::cut(String::from_utf8_lossy(rest).into(), SHOWN_BYTES))
    });
    let number = essaim_base::saved::text::line_at(heading, same);
    let message = format!(
        "the output of chunk {chunk} begins with another heading: `{other}`, not `{first}`, in line {number}"
    );
    let hint = "with --out-header, all outputs begin alike; --header : gives each chunk the \
                heading of its input";
    Error::new(message, hint)
}
