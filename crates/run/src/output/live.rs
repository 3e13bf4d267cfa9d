//! Lines of running chunks, printed as they come (`--line-buffer`). They are from the logs, and are not final. When a
//! chunk's output arrives, only its rest is printed, or else all of it with a warning.

use std::collections::HashMap;
use std::fmt;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::logs::{LOG_BYTES, Piece, STDERR, STDOUT};
use essaim_jobs::{Diagnostic, IntervalSet, NodeId};
use essaim_node::{ChunkLabels, ChunkRun, Excerpt, LogReader, Segment};
use essaim_service::Service;
use essaim_service::report::Reporter;
use serde_json::json;
use tokio::runtime::Handle;

use super::labels::Tagger;
use super::sink::Sink;
use crate::lines::Lines;

/// Interval between two looks at the logs.
const LOOK: Duration = Duration::from_millis(100);

/// Source of logs for a thread that may block.
#[derive(Clone, Debug)]
pub struct Logs {
    pub service: Service,
    pub runtime: Handle,
}

impl Logs {
    pub fn read(&self, reader: &mut LogReader) -> Vec<Excerpt> {
        self.runtime.block_on(self.service.logs(reader))
    }
}

/// What was printed of a chunk's standard output. Only one run of the chunk counts.
struct Printed {
    run: ChunkRun,
    hasher: blake3::Hasher,
    /// Beginning of the next line.
    rest: Vec<u8>,
}

/// Job whose logs are printed.
struct Current {
    reader: LogReader,
    labels: ChunkLabels,
    /// Node whose lines alone are printed, if the results of others are checked.
    only: Option<NodeId>,
    printed: HashMap<u32, Printed>,
    /// Chunks whose outputs have arrived.
    finished: IntervalSet,
}

/// Printer of the lines of running chunks. Whoever prints an output holds its lock.
pub struct Live {
    logs: Logs,
    reporter: Reporter,
    /// Standard output, unless the outputs go elsewhere or change their form.
    to: Option<Sink>,
    is_tagged: bool,
    lines: Lines,
    current: Option<Current>,
}

impl fmt::Debug for Live {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Live")
    }
}

impl Live {
    /// Starts a thread that prints lines for as long as the result lives.
    pub fn start(
        logs: Logs,
        reporter: Reporter,
        to: Option<Sink>,
        is_tagged: bool,
    ) -> std::io::Result<Arc<Mutex<Live>>> {
        let message = match to {
            Some(_) => {
                "essaim: lines are printed as they come; they are not final, and come again if a chunk runs again"
            }
            None => "essaim: lines of standard error are printed as they come; they are not final",
        };
        reporter.report(message, "line-buffer", json!({ "stdout": to.is_some() }));
        let live = Arc::new(Mutex::new(Live {
            logs,
            reporter,
            to,
            is_tagged,
            lines: Lines::default(),
            current: None,
        }));
        let weak = Arc::downgrade(&live);
        let print = move || {
            while weak.upgrade().map(|live| live.locked().look()).is_some() {
                std::thread::sleep(LOOK);
            }
        };
        std::thread::Builder::new().name("lines".to_owned()).spawn(print).map(|_| live)
    }

    /// Prints the last lines of the current job, and turns to the next one, if there is one.
    pub fn follow(&mut self, next: Option<&Segment>) {
        self.look();
        self.current = next.map(|segment| Current {
            reader: LogReader::new(segment.manifest.id(), None),
            labels: ChunkLabels::new(segment.clone()),
            only: segment
                .manifest
                .description
                .options
                .are_results_checked()
                .then(|| self.logs.service.me()),
            printed: HashMap::new(),
            finished: IntervalSet::new(),
        });
        self.look();
    }

    /// Returns the part of a chunk's output that is still to be printed.
    pub fn rest_of(&mut self, chunk: u32, output: Blob) -> Blob {
        let Some(Current { printed, finished, labels, .. }) = &mut self.current else {
            return output;
        };
        finished.add(chunk);
        let Some(Printed { hasher, .. }) = printed.remove(&chunk) else { return output };
        if output
            .part(0, hasher.count())
            .name()
            .is_ok_and(|name| name.id.0 == *hasher.finalize().as_bytes())
        {
            return output.part(hasher.count(), u64::MAX);
        }
        let message = format!(
            "chunk {} has run again, and its lines so far were others",
            labels.number(chunk)
        );
        self.reporter.warn(
            &Diagnostic::new(
                message,
                "its whole output follows; without --line-buffer, only that is printed",
            ),
            "not-final",
        );
        output
    }

    fn look(&mut self) {
        let Some(current) = &mut self.current else { return };
        for excerpt in self
            .logs
            .read(&mut current.reader)
            .into_iter()
            .filter(|excerpt| current.only.is_none_or(|me| excerpt.run.worker == me))
        {
            let run = excerpt.run;
            let number = current.labels.number(excerpt.run.chunk);
            let tag = current.labels.tag(excerpt.run.chunk);
            let input = String::from_utf8_lossy(&tag);
            for (_, line) in
                self.lines.add(&excerpt, false).into_iter().filter(|(stream, _)| *stream == STDERR)
            {
                self.reporter.report(
                    format!("{input}\t{line}"),
                    "stderr",
                    json!({ "chunk": number, "input": input, "line": line }),
                );
            }
            let piece = excerpt
                .pieces
                .0
                .iter()
                .find(|piece| piece.stream == STDOUT && !current.finished.contains(run.chunk));
            let Some(to) = &mut self.to else { continue };
            let Some(piece) = piece else { continue };
            let new = || Printed { run, hasher: blake3::Hasher::new(), rest: Vec::new() };
            let lines = current.printed.entry(run.chunk).or_insert_with(new).add(run, piece);
            // The outputs meet the same error.
            let _ = if self.is_tagged {
                Tagger::new(&mut *to, tag).write_all(&lines)
            } else {
                to.write_all(&lines)
            };
        }
    }
}

impl Printed {
    /// Returns the lines that a piece completes. After a gap, there are none: the output has them all.
    fn add(&mut self, run: ChunkRun, Piece { at, bytes, .. }: &Piece) -> Vec<u8> {
        if run == self.run
            && *at == self.hasher.count() + self.rest.len() as u64
            && self.rest.len() < LOG_BYTES
        {
            self.rest.extend_from_slice(bytes);
        }
        let lines: Vec<u8> =
            self.rest.drain(..memchr::memrchr(b'\n', &self.rest).map_or(0, |at| at + 1)).collect();
        self.hasher.update(&lines);
        lines
    }
}
