//! Record of the work that a node does while it lends its cores.

use std::path::Path;

use essaim_jobs::printable_line;
use essaim_store::{Amount, History};

use super::context::Context;
use crate::write_to_disk;

/// History of a node's work, with the part that is not on the disk yet.
pub(super) struct WorkLog {
    history: History,
    is_saved: bool,
}

impl WorkLog {
    /// Continues the history in a home folder. A damaged one begins anew.
    pub(super) fn open(home: &Path) -> WorkLog {
        let history = History::read(home).unwrap_or_else(|error| {
            tracing::warn!(%error, "the history of this node's work cannot be read");
            History::default()
        });
        WorkLog { history, is_saved: true }
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    /// Counts finished chunks of the job with the given number in the worker pool.
    pub(super) fn add(&mut self, ctx: &Context, number: u32, chunks: usize, cpu_micros: u64) {
        let Some(state) = ctx.jobs.numbered(number).filter(|_| ctx.node.lends) else { return };
        let manifest = &state.manifest;
        let (today, program) = (jiff::Zoned::now().date(), printable_line(manifest.name.as_str()));
        let amount = Amount { chunks: chunks as u64, cpu_micros };
        self.history.add(&today.to_string(), manifest.author, &program, amount);
        self.is_saved = false;
    }

    /// Writes the history to the disk if it has changed.
    pub(super) async fn save(&mut self, ctx: &Context) {
        if !std::mem::replace(&mut self.is_saved, true) {
            let (history, home) = (self.history.clone(), ctx.node.home.clone());
            write_to_disk("this node's work was not recorded", move || history.write(&home)).await;
        }
    }
}
