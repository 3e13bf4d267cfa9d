//! Lists the failed chunks of jobs that continued despite failures. Each error is listed once, with
//! all chunks that have it.

use essaim_jobs::{Diagnostic, FailureKind, FailureNote, IntervalSet, NodeId, Resource};
use essaim_node::{ChunkLabels, Segment};
use essaim_service::report::Error;
use essaim_service::report::format::{self, chunk, count};
use essaim_service::report::labels::place;

/// Maximum number of different errors in an error message.
const MAX_ERRORS: usize = 10;
/// Maximum number of further chunks named for each error.
const MAX_NAMED: usize = 10;
/// Maximum number of failures that are read from the disk, unless each may be that of a divided chunk.
const MAX_READ: u64 = 10_000;

/// Hint for a failed chunk that ends its job.
pub const OTHERS_RUN: &str = "with --halt never, the other chunks are run nevertheless";

/// Chunk that has failed for good.
#[derive(Debug)]
pub struct FailedChunk {
    /// Number of the chunk in the whole run.
    pub number: u32,
    /// Description of the input.
    pub input: Option<String>,
    /// Hint on how to print the input. It may be empty.
    pub print: String,
    /// Short description of the input, which needs no counting of lines.
    label: Option<String>,
    place: String,
    text: Diagnostic,
}

impl FailedChunk {
    /// Describes a chunk that has failed at `worker`. `me` is this machine's node.
    pub fn new(
        labels: &mut ChunkLabels,
        index: u32,
        note: &FailureNote,
        worker: NodeId,
        me: NodeId,
    ) -> FailedChunk {
        FailedChunk {
            number: labels.number(index),
            input: labels.text(index),
            print: labels.hint(index),
            label: labels.of(index).text(),
            place: place(worker, me),
            text: note.diagnostic(),
        }
    }

    /// Returns the error of a job that ends at this chunk.
    pub fn ending_the_job(self) -> Error {
        let FailedChunk { number, input, print, place, text, .. } = self;
        let message =
            format!("{} failed {place}: {}", chunk(number, input.as_deref()), text.message);
        Error::new(message, format::hint([text.hint.as_str(), print.as_str(), OTHERS_RUN]))
    }
}

/// Failed chunks of one run.
#[derive(Debug, Default)]
pub struct Failures {
    /// Number of chunks in the run so far.
    chunks: u64,
    /// Numbers of the failed chunks in the whole run.
    failed: IntervalSet,
    errors: Vec<ChunkError>,
    folds: bool,
    is_native: bool,
    /// True if the chunks have footprints, so that a later job with `--cache` can take their results.
    is_watched: bool,
    /// True if only parts of some chunks have failed.
    has_parts: bool,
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
    /// Adds the failed chunks of a finished job. If the run `divides` its chunks, those that have
    /// exceeded a limit are left out. `me` is this machine's node.
    pub fn add(&mut self, segment: &Segment, me: NodeId, divides: bool) {
        self.chunks += u64::from(segment.manifest.chunks);
        self.is_native |= segment.manifest.is_native();
        self.is_watched |= segment.outputs.runs().has_footprints();
        self.folds |= segment.manifest.description.options.reduces;
        let mut labels = ChunkLabels::new(segment.clone());
        for index in segment.outputs.failed().iter() {
            if !divides && self.failed.len() >= MAX_READ {
                self.failed.add(segment.number(index));
                continue;
            }
            let Some(sealed) = segment.outputs.get(index) else { continue };
            let is_listed = |note: &FailureNote| !divides || note.kind != FailureKind::Limit;
            let Some(note) = sealed.failure().filter(is_listed) else { continue };
            let text = note.diagnostic();
            let is_named = match self.errors.iter().find(|error| error.text == text) {
                Some(error) => error.named.len() < MAX_NAMED,
                None => self.errors.len() < MAX_ERRORS,
            };
            if is_named {
                self.add_failed(FailedChunk::new(&mut labels, index, &note, sealed.worker, me));
                continue;
            }
            self.failed.add(segment.number(index));
            self.errors
                .iter_mut()
                .filter(|error| error.text == text)
                .for_each(|error| error.more += 1);
        }
    }

    /// Adds a failed chunk. Of its several failures, the first one counts.
    pub fn add_failed(&mut self, failed: FailedChunk) {
        let FailedChunk { number, input, print, label, place, text } = failed;
        if self.failed.contains(number) {
            return;
        }
        self.failed.add(number);
        if let Some(error) = self.errors.iter_mut().find(|error| error.text == text) {
            error.more += 1;
            if error.named.len() < MAX_NAMED {
                error.named.push(chunk(number, label.as_deref()));
            }
        } else if self.errors.len() < MAX_ERRORS {
            let first = format!("{} {place}", chunk(number, input.as_deref()));
            self.errors.push(ChunkError { first, text, print, named: Vec::new(), more: 0 });
        }
    }

    /// Adds the chunks of the same jobs of which parts have failed.
    pub fn extend(&mut self, other: Failures) {
        for number in other.failed.iter() {
            self.failed.add(number);
        }
        self.has_parts |= !other.errors.is_empty();
        self.errors.extend(other.errors);
        self.errors.truncate(MAX_ERRORS);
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
                let chunks = count(*more, "more chunk");
                let named = named.join(", ");
                message.push_str(&format!("\n  the same error in {chunks}: {named}{rest}"));
            }
        }
        let listed: u64 = self.errors.iter().map(|error| 1 + error.more).sum();
        if failed > listed {
            message.push_str(&format!("\n  and {} more", failed - listed));
        }
        let rest = match (is_complete, self.folds) {
            (false, _) => "",
            _ if self.has_parts => "the output is that of all other lines, records or integers",
            _ if failed == self.chunks => "there is no output; a file given with -o is unchanged",
            _ if self.is_watched => {
                "the other chunks are done; the same command runs only what has failed or changed"
            }
            _ if self.is_native => {
                "the other chunks are done; if each run has --cache, they do not run again"
            }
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
        let hint = first(|error| &error.text.hint);
        let print = first(|error| &error.print);
        Some(Error::new(message, format::hint([hint, print, rest])))
    }
}

/// Returns the hint for work that has exceeded a limit, and that cannot be made smaller.
pub fn remedy(note: &FailureNote) -> Option<&'static str> {
    if note.kind != FailureKind::Limit {
        return None;
    }
    match note.limit?.resource {
        Resource::Memory => Some("allow more memory (--memory)"),
        Resource::Time => Some("allow more time (--timeout)"),
        Resource::Fuel => Some("allow more fuel (--fuel)"),
        Resource::Output => Some("allow more output (--max-output)"),
        Resource::ExitStatus => None,
    }
}
