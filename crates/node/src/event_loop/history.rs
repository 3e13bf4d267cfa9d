//! Record of the work that a node does while it lends its cores, and of the people who ask for it.

use std::path::Path;

use essaim_jobs::{AuthorId, Manifest, printable_line};
use essaim_store::{Amount, History};

use super::context::Context;
use crate::lending::people::People;
use crate::write_to_disk;

/// History of a node's work, with the part that is not on the disk yet.
pub(super) struct WorkLog {
    history: History,
    pub(super) people: People,
    is_saved: bool,
    has_met: bool,
}

impl WorkLog {
    /// Continues the history in a home folder. A damaged one begins anew.
    pub(super) fn open(home: &Path) -> WorkLog {
        let history = History::read(home).unwrap_or_else(|error| {
            tracing::warn!(%error, "the history of this node's work cannot be read");
            History::default()
        });
        WorkLog { history, people: People::read(home), is_saved: true, has_met: false }
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    /// Notes that a person asks for work, perhaps with a name.
    pub(super) fn meet(&mut self, person: AuthorId, name: Option<String>) {
        self.has_met |= self.people.meet(person, name);
    }

    /// Counts finished chunks of a job.
    pub(super) fn add(&mut self, manifest: &Manifest, chunks: usize, cpu_micros: u64) {
        let today = jiff::ZonedDateTime::now().date();
        let program = printable_line(manifest.description.name.as_str());
        let amount = Amount { chunks: chunks as u64, cpu_micros };
        self.history.add(&today.to_string(), manifest.author, &program, amount);
        self.is_saved = false;
    }

    /// Writes the history to the disk if it has changed.
    pub(super) async fn save(&mut self, ctx: &Context) {
        if !std::mem::replace(&mut self.is_saved, true) {
            let history = self.history.clone();
            let home = ctx.node.home.clone();
            write_to_disk("this node's work was not recorded", move || history.write(&home)).await;
        }
        self.save_people().await;
    }

    /// Writes the names of people to the disk if they have changed.
    pub(super) async fn save_people(&mut self) {
        if std::mem::take(&mut self.has_met) {
            let people = self.people.clone();
            write_to_disk("the names of people were not recorded", move || people.write()).await;
        }
    }
}
