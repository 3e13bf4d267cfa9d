//! Lists the failed chunks of jobs that continued despite failures. Each error is listed once, with
//! all chunks that have it.

use essaim_jobs::{Diagnostic, IntervalSet, NodeId};

use crate::node::{ChunkLabels, Segment};
use crate::report::Error;
use crate::report::format::{self, chunk, count};
use crate::report::labels::place;

/// Maximum number of different errors in an error message.
const MAX_ERRORS: usize = 10;
/// Maximum number of further chunks named for each error.
const MAX_NAMED: usize = 10;
/// Maximum number of failures that are read from the disk.
const MAX_READ: u64 = 10_000;

/// Failed chunks of one run.
#[derive(Debug)]
pub struct Failures {
    me: NodeId,
    /// Number of chunks in the run so far.
    chunks: u64,
    /// Numbers of the failed chunks in the whole run.
    failed: IntervalSet,
    errors: Vec<ChunkError>,
    folds: bool,
}

/// Error of one or more chunks.
#[derive(Debug)]
struct ChunkError {
    /// Name of the first chunk with this error, and the place where the chunk was run.
    first: String,
    text: Diagnostic,
    /// Hint on how to print the input of the first chunk. It may be empty.
    print: String,
    /// Names of the next chunks with this error.
    named: Vec<String>,
    /// Number of chunks with this error, except the first one.
    more: u64,
}

impl Failures {
    /// Creates an empty list of failed chunks. `me` is this machine's node.
    pub fn new(me: NodeId) -> Failures {
        let (failed, errors) = (IntervalSet::new(), Vec::new());
        Failures { me, chunks: 0, failed, errors, folds: false }
    }

    /// Adds the failed chunks of a finished job.
    pub fn add(&mut self, segment: &Segment) {
        self.chunks += u64::from(segment.manifest.chunks);
        self.folds |= segment.manifest.options.reduces;
        let mut labels = ChunkLabels::new(segment.clone());
        for index in segment.outputs.given_up().iter() {
            self.failed.add(segment.number(index));
            if self.failed.len() <= MAX_READ {
                self.add_chunk(&mut labels, segment, index);
            }
        }
    }

    fn add_chunk(&mut self, labels: &mut ChunkLabels, segment: &Segment, index: u32) {
        let Some(sealed) = segment.outputs.get(index) else { return };
        let Some(text) = sealed.failure().map(|failure| failure.diagnostic()) else { return };
        let number = segment.number(index);
        if let Some(error) = self.errors.iter_mut().find(|error| error.text == text) {
            error.more += 1;
            if error.named.len() < MAX_NAMED {
                error.named.push(chunk(number, labels.of(index).text().as_deref()));
            }
        } else if self.errors.len() < MAX_ERRORS {
            let name = chunk(number, labels.text(index).as_deref());
            let first = format!("{name} {}", place(sealed.worker, self.me));
            let (print, named) = (labels.hint(index), Vec::new());
            self.errors.push(ChunkError { first, text, print, named, more: 0 });
        }
    }

    /// Returns the numbers of the failed chunks in the whole run.
    pub fn chunks(&self) -> &IntervalSet {
        &self.failed
    }

    /// Returns an error that lists the failed chunks, or `None` if no chunk failed. `is_complete`
    /// is true if all other chunks have an output.
    pub fn error(&self, is_complete: bool) -> Option<Error> {
        let failed = self.failed.len();
        if failed == 0 {
            return None;
        }
        let mut message = format!("{failed} of {} failed", count(self.chunks, "chunk"));
        for ChunkError { first, text, named, more, .. } in &self.errors {
            let text = text.message.replace('\n', "\n    ");
            message.push_str(&format!("\n  {first}: {text}"));
            if *more > 0 {
                let rest = if *more > named.len() as u64 { ", …" } else { "" };
                let (chunks, named) = (count(*more, "more chunk"), named.join(", "));
                message.push_str(&format!("\n  the same error in {chunks}: {named}{rest}"));
            }
        }
        let listed: u64 = self.errors.iter().map(|error| 1 + error.more).sum();
        if failed > listed {
            message.push_str(&format!("\n  and {} more", failed - listed));
        }
        let rest = match (is_complete, self.folds) {
            (false, _) => "",
            _ if failed == self.chunks => "there is no output; a file given with -o is unchanged",
            (_, true) => {
                "the result is that of the other chunks; the same `essaim run` command runs only \
                 what failed"
            }
            (_, false) => {
                "the other chunks are done; the same `essaim run` command runs only what failed"
            }
        };
        let first = |hint: fn(&ChunkError) -> &str| {
            self.errors.iter().map(hint).find(|hint| !hint.is_empty()).unwrap_or_default()
        };
        let (hint, print) = (first(|error| &error.text.hint), first(|error| &error.print));
        Some(Error::new(message, format::hint([hint, print, rest])))
    }
}
