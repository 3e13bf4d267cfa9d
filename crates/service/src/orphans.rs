//! Long steps whose clients have died, for example with their terminal. They go on, and the same command takes them up.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use essaim_base::locking::Locking;
use essaim_jobs::{BlobId, Diagnostic, printable_line};
use essaim_node::Node;
use essaim_store::Draft;
use essaim_view::source::Source;
use tokio::sync::oneshot;

use crate::blocking;
use crate::socket::Connection;

/// Time in which a pipeline that starts again claims its other orphans. The output of the first would look like a change to them.
pub const SIBLINGS: Duration = Duration::from_secs(2);

/// Hashes by which a new client finds a step.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    /// Hash of its command line and of its working folder.
    pub command: BlobId,
    /// Hash of all else that it has got at its start.
    pub work: BlobId,
}

/// Step without a client.
#[derive(Debug)]
struct Orphan {
    identity: Identity,
    /// Source of the files that it gets on demand.
    files: Option<Arc<Source>>,
    /// Channel for its next client. Closing it ends the step.
    heir: oneshot::Sender<Connection>,
}

/// Orphans of a node.
#[derive(Debug, Default)]
pub struct Orphans(Mutex<Vec<Orphan>>);

impl Orphans {
    fn add(&self, orphan: Orphan) {
        let mut all = self.0.locked();
        all.retain(|other| !other.heir.is_closed());
        all.push(orphan);
    }

    /// Returns the channel to an orphan with the same command, if there is one. Ends it, and returns the reason, if a new
    /// run could have another result.
    pub fn claim(
        &self,
        Identity { command, work }: Identity,
    ) -> Option<Result<oneshot::Sender<Connection>, Diagnostic>> {
        let orphan = {
            let mut all = self.0.locked();
            let found =
                all.iter().position(|one| one.identity.command == command && !one.heir.is_closed());
            all.remove(found?)
        };
        let changed = if orphan.identity.work == work {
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

/// Keeper of what a step needs once its first client has died.
pub struct Guardian {
    identity: Identity,
    /// Run of a native step.
    run: Option<BlobId>,
    /// Source of that run's files. The node forgets it at the end of the step.
    files: Option<Arc<Source>>,
    /// Folder of the step's draft.
    folder: PathBuf,
    /// Lock that keeps this folder from being swept.
    protection: Option<File>,
}

impl Guardian {
    pub fn new(identity: Identity, run: Option<BlobId>, folder: &Path) -> Guardian {
        Guardian { identity, run, files: None, folder: folder.to_owned(), protection: None }
    }

    /// Adds the step to the orphans, and returns the channel of its next client. Returns `None` if nobody could tell
    /// any more which files it has seen.
    pub async fn offer(
        &mut self,
        orphans: &Orphans,
        node: &Node,
    ) -> Option<oneshot::Receiver<Connection>> {
        if let Some(run) = self.run {
            let source = node.files_of(run).await.or(self.files.take())?;
            blocking(|| source.accept_names());
            self.files = Some(source);
        }
        if self.protection.is_none() {
            self.protection = blocking(|| Draft::protect(&self.folder));
        }
        let (heir, arrival) = oneshot::channel();
        orphans.add(Orphan { identity: self.identity, files: self.files.clone(), heir });
        tracing::debug!("a step waits for a new command: its own has died");
        Some(arrival)
    }
}
