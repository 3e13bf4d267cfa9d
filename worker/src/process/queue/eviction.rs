//! End of a running chunk that makes room for others. The chunk returns to the queue, and its log tells its author why.

use essaim_jobs::logs::{Piece, Pieces, STDERR};

use super::{Handle, WorkerState};
use crate::message::Report;

/// Reason why a chunk has to start again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::process) enum Eviction {
    /// The machine has run out of memory while the chunk was suspended for this node's user.
    Owner,
    /// Another author has found no memory or no process.
    Turn,
    /// The chunks have together outgrown the memory that the node lends.
    Growth,
}

impl Eviction {
    fn text(self) -> &'static str {
        match self {
            Eviction::Owner => "the machine ran out of memory during a job of its owner",
            Eviction::Turn => "it left no memory or no process for the job of another user",
            Eviction::Growth => {
                "the running chunks have outgrown the memory that the machine lends"
            }
        }
    }
}

/// Position in the standard error of a running chunk, up to which its log was passed on.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::process) struct Logged {
    at: u64,
    is_in_line: bool,
}

impl WorkerState {
    /// Kills the sandbox process, whose chunks then run again.
    pub(super) fn evict(&mut self, reason: Eviction) {
        self.evicted = Some(reason);
        self.child.iter_mut().for_each(Handle::kill);
    }

    /// Notes how far a report of the sandbox process continues the log of its chunk.
    pub(in crate::process) fn note_log(&mut self, report: &Report) {
        match report {
            Report::Log { pieces, is_first, .. } => {
                let logged = self.logged.take().filter(|_| !is_first).unwrap_or_default();
                let errors = pieces.0.iter().find(|piece| piece.stream == STDERR);
                self.logged = Some(errors.map_or(logged, |Piece { at, bytes, .. }| Logged {
                    at: at.saturating_add(bytes.len() as u64),
                    is_in_line: !bytes.ends_with(b"\n"),
                }));
            }
            Report::Finished { .. } | Report::Failed { .. } => self.logged = None,
            _ => {}
        }
    }

    /// Returns the report that ends the log of an evicted chunk with the reason.
    pub(in crate::process) fn eviction_notice(&self) -> Option<Report> {
        let reason = self.evicted.filter(|_| self.killed.is_none())?.text();
        let ticket = self.started.or(self.window.front().map(|item| item.chunk.ticket))?;
        let Logged { at, is_in_line } = self.logged.unwrap_or_default();
        let start = if is_in_line { "\n" } else { "" };
        let text = format!("{start}essaim: this chunk was ended, and starts again: {reason}\n");
        let pieces = Pieces(vec![Piece { stream: STDERR, at, bytes: text.into() }]);
        Report::log(ticket, pieces, self.logged.is_none())
    }
}
