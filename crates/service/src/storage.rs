//! Home folder, as the code that plans a job or prints its outputs sees it. Only one process can
//! open the database of a home, so the others ask its node, or visit the home if it has none. All
//! functions block, and fail if the home cannot be used.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::{FailureNote, JobId, NodeId};
use essaim_node::{self as node, Node, PeerReputation, record_fold, record_parts};
use essaim_store::{
    ChunkSizeKey, Cleaning, Draft, Home, HomeError, JobFiles, SavedJob, StoreError, StoredChunkSize,
};
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::messages::{Call, HomeCall, reply, reply_of};
use super::{blocking, socket, waiting};
use crate::report::Error;

/// Home folder that this process has opened, or that it leaves to others.
#[derive(Clone, Debug)]
pub enum Storage {
    /// Home of this process.
    Open(Arc<Home>),
    /// Path of a home that another process may use, now or later.
    InUse(PathBuf),
}

impl Storage {
    /// Returns the home of a node in this process.
    #[must_use]
    pub fn of(node: &Node) -> Storage {
        Storage::Open(node.shared_home())
    }

    /// Returns the path of the home folder.
    #[must_use]
    pub fn dir(&self) -> &Path {
        match self {
            Storage::Open(home) => home.dir(),
            Storage::InUse(dir) => dir,
        }
    }

    /// Creates an empty draft of a job.
    pub fn draft(&self) -> io::Result<Draft> {
        Draft::in_home(self.dir())
    }

    /// Returns an unfinished job, or an ended one whose outputs are still there.
    pub fn job(&self, job: JobId) -> Result<Option<JobFiles>, Error> {
        self.ask(HomeCall::Job(job))
    }

    /// Deletes a job that has ended, as [`Node::forget`] does.
    pub fn forget(&self, job: JobId) -> Result<(), Error> {
        self.ask(HomeCall::Forget(job))
    }

    /// Deletes the outputs of one ended job, or of all.
    pub fn clean(&self, only: Option<JobId>) -> Result<(), Error> {
        self.ask(HomeCall::Clean(only))
    }

    /// Returns what the home knows of its peers, as [`node::reputations`] does.
    pub fn reputations(&self) -> Result<Vec<PeerReputation>, Error> {
        self.ask(HomeCall::Reputations)
    }

    /// Forgets what the home knows of a peer. Returns false if it knows nothing.
    pub fn forgive(&self, peer: NodeId) -> Result<bool, Error> {
        self.ask(HomeCall::Forgive(peer))
    }

    /// Returns the nodes on other machines that are marked as the user's own.
    pub fn own_peers(&self) -> Result<HashSet<NodeId>, Error> {
        self.ask(HomeCall::OwnPeers)
    }

    /// Marks a node as the user's own, or removes the mark. A running node obeys from its user's
    /// next job on.
    pub fn set_own(&self, peer: NodeId, is_own: bool) -> Result<(), Error> {
        self.ask(HomeCall::SetOwn(peer, is_own))
    }

    fn ask<T: DeserializeOwned>(&self, call: HomeCall) -> Result<T, Error> {
        blocking(|| match self {
            Storage::Open(home) => reply_of(&answer(home, call)),
            Storage::InUse(dir) => reply_of(&answer_at(dir, call)?),
        })
    }
}

impl Storage {
    /// Returns the chunk size that was measured for some work.
    pub fn chunk_size(&self, key: ChunkSizeKey) -> Result<Option<StoredChunkSize>, Error> {
        self.ask(HomeCall::ChunkSize(key))
    }

    /// Returns the identifier of the home's node.
    pub fn me(&self) -> Result<NodeId, Error> {
        self.ask(HomeCall::Me)
    }

    /// Returns the notes of all unfinished jobs.
    pub fn notes(&self) -> Result<Vec<Vec<u8>>, Error> {
        self.ask(HomeCall::Notes)
    }

    /// Remembers the chunk size that was measured for some work.
    pub fn put_chunk_size(&self, key: ChunkSizeKey, size: StoredChunkSize) -> Result<(), Error> {
        self.ask(HomeCall::PutChunkSize(key, size))
    }

    /// Records whether the outputs of a job could be folded, as [`record_fold`] does.
    pub fn record_fold(&self, job: JobId, failure: Option<&FailureNote>) {
        // Only `essaim explain` misses the record.
        let _ = self.ask::<()>(HomeCall::RecordFold(job, failure.cloned()));
    }
}

/// Returns the encoded reply of the node in the home folder `dir`, or else of the home itself.
fn answer_at(dir: &Path, call: HomeCall) -> Result<Vec<u8>, Error> {
    let request = Call::Home(call.clone());
    let ask = async || {
        match waiting::exchange(dir, &request).await {
            Ok((reply, _)) => return Some(Ok(reply)),
            Err(error) if let Some(refusal) = socket::refusal(&error) => return Some(Err(refusal)),
            Err(_) => {}
        }
        match Home::visit(dir) {
            Ok(home) => Some(Ok(answer(&home, call.clone()))),
            Err(HomeError::InUse(_)) => None,
            Err(error) => Some(Err(Error::of(&error, error.hint()))),
        }
    };
    Handle::current().block_on(waiting::until(ask)).unwrap_or_else(|| {
        let message = format!("another process uses {}, and does not answer", dir.display());
        Err(Error::new(message, "end that process first: `essaim stop`, or Ctrl-C where it runs"))
    })
}

/// Returns the encoded reply to a call.
pub(super) fn answer(home: &Home, call: HomeCall) -> Vec<u8> {
    fn stored<T: serde::Serialize>(done: Result<T, StoreError>) -> Vec<u8> {
        reply(done.map_err(Error::from))
    }
    match call {
        HomeCall::Me => {
            let key = home.keypair("node").map_err(|error| Error::of(&error, error.hint()));
            reply(key.map(|key| NodeId(key.public())))
        }
        HomeCall::Notes => stored(
            SavedJob::all(home)
                .map(|all| all.iter().filter_map(SavedJob::notes).collect::<Vec<_>>()),
        ),
        HomeCall::ChunkSize(key) => stored(home.store().chunk_size(key)),
        HomeCall::PutChunkSize(key, size) => stored(home.store().put_chunk_size(key, size)),
        HomeCall::Reputations => stored(node::reputations(home)),
        HomeCall::Forgive(peer) => stored(node::forgive(home, peer)),
        HomeCall::OwnPeers => stored(node::own_peers(home)),
        HomeCall::SetOwn(peer, is_own) => stored(node::set_own(home, peer, is_own)),
        HomeCall::Job(job) => stored(SavedJob::find(home, job).and_then(|saved| {
            let saved = saved.or_else(|| SavedJob::ended(home, job));
            saved.map(|saved| saved.files().with_outputs_of(&saved)).transpose()
        })),
        HomeCall::Forget(job) => {
            record_parts(home, job);
            stored(SavedJob::remove(home, job))
        }
        HomeCall::Clean(only) => {
            reply(Cleaning::outputs_of(home, only).map_err(|error| Error::of(&error, error.hint())))
        }
        HomeCall::RecordFold(job, failure) => {
            record_fold(home, job, failure.as_ref());
            stored(Ok(()))
        }
    }
}
