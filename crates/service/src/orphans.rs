//! Long steps whose clients have died, for example with their terminal. They go on, and the same command takes them up.

use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use essaim_jobs::{BlobId, Diagnostic, printable_line};
use essaim_view::source::Source;
use tokio::sync::oneshot;

use crate::blocking;
use crate::control::Connection;

/// Step without a client.
#[derive(Debug)]
pub struct Orphan {
    /// Hash of its command line and of its working folder.
    pub command: BlobId,
    /// Hash of all else that it has got at its start.
    pub work: BlobId,
    /// Source of the files that it gets on demand.
    pub files: Option<Arc<Source>>,
    /// Channel for its next client. Closing it ends the step.
    pub heir: oneshot::Sender<Connection>,
}

/// Orphans of a node.
#[derive(Debug, Default)]
pub struct Orphans(Mutex<Vec<Orphan>>);

impl Orphans {
    pub fn add(&self, orphan: Orphan) {
        let mut all = self.0.locked();
        all.retain(|other| !other.heir.is_closed());
        all.push(orphan);
    }

    /// Returns the channel to an orphan with the same `command`, if there is one. Ends it, and returns the reason, if a new
    /// run could have another result.
    pub fn claim(
        &self,
        command: BlobId,
        work: BlobId,
    ) -> Option<Result<oneshot::Sender<Connection>, Diagnostic>> {
        let orphan = {
            let mut all = self.0.locked();
            let found = all.iter().position(|one| one.command == command && !one.heir.is_closed());
            all.remove(found?)
        };
        let changed = if orphan.work == work {
            let path = orphan.files.and_then(|files| blocking(|| files.first_change()));
            path.map(|path| format!("`{}` has", printable_line(&path.to_string_lossy())))
        } else {
            Some("its inputs, options or variables have".to_owned())
        };
        Some(match changed {
            Some(what) => Err(Diagnostic::new(format!("{what} changed since it has begun"), "")),
            None => Ok(orphan.heir),
        })
    }
}
