//! Way of checkpoints between nodes. The node that runs a chunk stores each one, and sends what has changed to the author's
//! node and to two other members. A node that is about to run the chunk asks all of them for the furthest.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use essaim_base::locking::Locking;
use essaim_jobs::checkpoint::{PIECE_BYTES, PIECES};
use essaim_jobs::{BlobId, JobId, NodeId, bounds, encode};
use essaim_net as net;
use essaim_os::file::AtOffset;
use essaim_store::checkpoints::{ChunkCheckpoints, GENERATIONS, Generation};
use essaim_worker::{Handle, Input, Stretch};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{debug, warn};

use super::source::{Holders, rank};
use crate::questions::{Ask, Question, ask};

/// Number of the members beside the author's node that get each checkpoint.
const KEEPERS: usize = 2;
/// Maximum number of the members that are asked for a chunk's checkpoints. Its keepers come first.
const ASKED: usize = 32;
/// Time in which a peer must answer about its checkpoints, and about a piece.
const ANSWER: Duration = Duration::from_secs(5);
const PIECE_ANSWER: Duration = Duration::from_secs(60);

/// Generations that a peer has of a chunk.
#[derive(Default, Serialize, Deserialize)]
struct Listed(#[serde(deserialize_with = "bounds::seq::<_, _, GENERATIONS>")] Vec<Generation>);

/// Pieces that a peer lacks.
#[derive(Serialize, Deserialize)]
struct Lacking(#[serde(deserialize_with = "bounds::seq::<_, _, PIECES>")] Vec<BlobId>);

/// Checkpoints in this node's home, as its peers reach them.
#[derive(Debug)]
pub struct Shelf {
    home: PathBuf,
    /// Maximum length of a generation, in bytes.
    most_bytes: u64,
    /// Open jobs with checkpoints.
    jobs: Mutex<HashMap<JobId, Shelved>>,
}

#[derive(Debug, Default)]
struct Shelved {
    chunks: u32,
    /// Generation of each chunk whose pieces are arriving.
    offered: HashMap<u32, Generation>,
}

impl Shelf {
    pub fn new(home: PathBuf, disk_bytes: u64) -> Shelf {
        Shelf { home, most_bytes: disk_bytes / GENERATIONS as u64, jobs: Mutex::default() }
    }

    /// Answers the question of a peer about a chunk. Blocks.
    pub fn answer(&self, job: JobId, chunk: u32, question: Ask) -> Vec<u8> {
        let store = ChunkCheckpoints::of(&self.home, job, chunk);
        match question {
            Ask::List => encode(&Listed(store.generations())),
            Ask::Get(piece) => encode(&store.piece(&piece).map(Bytes::from)),
            Ask::Offer(generation) => {
                let lacking = generation.pieces.iter().filter(|piece| !store.has(piece));
                let lacking = Lacking(lacking.copied().collect());
                let mut jobs = self.jobs.locked();
                let open = jobs.get_mut(&job).filter(|open| chunk < open.chunks);
                let open = open.filter(|_| generation.bytes() <= self.most_bytes);
                encode(&open.map(|open| open.offered.insert(chunk, generation)).map(|_| lacking))
            }
            Ask::Put(bytes) => {
                let piece = BlobId::of(&bytes);
                let is_in = |open: &Shelved| {
                    open.offered.get(&chunk).is_some_and(|offered| offered.pieces.contains(&piece))
                };
                let is_offered = self.jobs.locked().get(&job).is_some_and(is_in);
                encode(&(is_offered && store.put(&bytes).is_ok()))
            }
            Ask::Commit => {
                let take = |open: &mut Shelved| open.offered.remove(&chunk);
                let offered = self.jobs.locked().get_mut(&job).and_then(take);
                encode(&offered.is_some_and(|generation| store.commit(generation).is_ok()))
            }
        }
    }
}

/// Saves of one chunk at this node.
#[derive(Debug, Default)]
struct Saves {
    /// Peers that have the latest checkpoint. The lock is held during a save, and taken in the order of their beginnings.
    kept_by: tokio::sync::Mutex<Vec<NodeId>>,
    /// Number of the saves that have begun.
    begun: AtomicU64,
}

/// Checkpoints of a job in which this node takes part. Peers can store theirs here until it is dropped.
#[derive(Debug)]
pub struct Checkpoints {
    job: JobId,
    shelf: Arc<Shelf>,
    net: net::Handle,
    holders: watch::Receiver<Holders>,
    saves: Mutex<HashMap<u32, Arc<Saves>>>,
    /// Number of the members beside the author's node that get each save.
    keepers: usize,
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.shelf.jobs.locked().remove(&self.job);
    }
}

impl Checkpoints {
    /// Opens the checkpoints of a job whose chunks have numbers below `chunks`.
    pub fn open(
        job: JobId,
        chunks: u32,
        shelf: Arc<Shelf>,
        net: net::Handle,
        holders: watch::Receiver<Holders>,
    ) -> Checkpoints {
        shelf.jobs.locked().insert(job, Shelved { chunks, ..Shelved::default() });
        Checkpoints { job, shelf, net, holders, saves: Mutex::default(), keepers: KEEPERS }
    }

    /// Lets only the author's node get the saves.
    pub fn for_author_alone(mut self) -> Checkpoints {
        self.keepers = 0;
        self
    }

    fn store(&self, chunk: u32) -> ChunkCheckpoints {
        ChunkCheckpoints::of(&self.shelf.home, self.job, chunk)
    }

    /// Returns the author's node, and then at most `members` others, in the same order at all nodes.
    fn peers(&self, chunk: u32, members: usize) -> Vec<NodeId> {
        let Holders { author, mut others, .. } = self.holders.borrow().clone();
        let key = BlobId::of(&encode(&(self.job, chunk)));
        others.sort_by_cached_key(|node| rank(&key, node));
        others.truncate(members);
        author.into_iter().chain(others).filter(|node| *node != self.net.node()).collect()
    }

    async fn ask<T: DeserializeOwned>(&self, peer: NodeId, chunk: u32, question: Ask) -> Option<T> {
        let is_short = matches!(question, Ask::List | Ask::Offer(_));
        let question = Question::Checkpoint(self.job, chunk, question);
        ask(&self.net, peer, &question, if is_short { ANSWER } else { PIECE_ANSWER }).await
    }

    /// Stores the packed checkpoint of a chunk, and passes it on, unless a later one has come meanwhile.
    pub fn save(
        self: &Arc<Self>,
        chunk: u32,
        file: Arc<File>,
        len: u64,
    ) -> impl Future<Output = ()> + use<> {
        let saves = Arc::clone(self.saves.locked().entry(chunk).or_default());
        let number = saves.begun.fetch_add(1, Ordering::Relaxed) + 1;
        let this = Arc::clone(self);
        async move {
            let mut kept_by = saves.kept_by.lock().await;
            if saves.begun.load(Ordering::Relaxed) != number {
                return;
            }
            let store = this.store(chunk);
            let cut = spawn_blocking(move || cut(&store, &file, len)).await;
            match cut.map_err(io::Error::other).and_then(|cut| cut) {
                Ok(generation) => {
                    kept_by.clear();
                    this.spread(chunk, &generation, &mut kept_by).await;
                }
                Err(error) => warn!(%error, "a checkpoint is not kept"),
            }
        }
    }

    /// Sends a generation to those of its keepers that it is not `kept_by` yet.
    async fn spread(&self, chunk: u32, generation: &Generation, kept_by: &mut Vec<NodeId>) {
        let lacking =
            self.peers(chunk, self.keepers).into_iter().filter(|peer| !kept_by.contains(peer));
        let send = async |peer| self.send(peer, chunk, generation).await.map(|()| peer);
        let sent = join_all(lacking.map(send).collect::<Vec<_>>()).await;
        kept_by.extend(sent.into_iter().flatten());
        debug!(chunk, number = generation.number, copies = kept_by.len(), "a checkpoint is kept");
    }

    /// Sends the latest checkpoint of a running chunk to the keepers that lack it. They change when a node comes or goes.
    pub fn renew(self: &Arc<Self>, chunk: u32) -> impl Future<Output = ()> + use<> {
        let saves = Arc::clone(self.saves.locked().entry(chunk).or_default());
        let this = Arc::clone(self);
        async move {
            let Ok(mut kept_by) = saves.kept_by.try_lock() else { return };
            if this.peers(chunk, this.keepers).iter().all(|peer| kept_by.contains(peer)) {
                return;
            }
            let store = this.store(chunk);
            let all = spawn_blocking(move || store.generations()).await.unwrap_or_default();
            if let Some(latest) = all.first() {
                this.spread(chunk, latest, &mut kept_by).await;
            }
        }
    }

    /// True if this node may have begun a save of a chunk.
    pub fn has_saves(&self, chunk: u32) -> bool {
        self.saves.locked().contains_key(&chunk)
    }

    /// Waits until the saves of a chunk that have begun are over.
    pub async fn saved(&self, chunk: u32) {
        let saves = self.saves.locked().get(&chunk).cloned();
        if let Some(saves) = saves {
            // The task of the latest save may not have run yet.
            tokio::time::sleep(Duration::from_millis(20)).await;
            drop(saves.kept_by.lock().await);
        }
    }

    async fn send(&self, peer: NodeId, chunk: u32, generation: &Generation) -> Option<()> {
        let offered = self.ask::<Option<Lacking>>(peer, chunk, Ask::Offer(generation.clone()));
        let Lacking(lacking) = offered.await??;
        debug!(chunk, pieces = lacking.len(), of = generation.pieces.len(), "a checkpoint is sent");
        for piece in lacking {
            let store = self.store(chunk);
            let bytes = spawn_blocking(move || store.piece(&piece)).await.ok()??;
            self.ask::<bool>(peer, chunk, Ask::Put(bytes.into())).await?.then_some(())?;
        }
        self.ask::<bool>(peer, chunk, Ask::Commit).await?.then_some(())
    }

    /// Returns the furthest checkpoint of a chunk that this node can get whole.
    pub async fn restore(&self, chunk: u32) -> Option<Input> {
        let peers = self.peers(chunk, ASKED);
        let asked = peers.iter().map(|peer| self.ask::<Listed>(*peer, chunk, Ask::List));
        let listed = join_all(asked).await.into_iter().map(Option::unwrap_or_default);
        let holders: Vec<(NodeId, Listed)> = peers.iter().copied().zip(listed).collect();
        let store = self.store(chunk);
        let mut all = spawn_blocking(move || store.generations()).await.ok()?;
        all.extend(holders.iter().flat_map(|(_, Listed(generations))| generations.clone()));
        all.sort_by_key(|generation| std::cmp::Reverse(generation.number));
        all.dedup();
        for generation in all {
            let having = holders.iter().filter(|(_, Listed(own))| own.contains(&generation));
            let having: Vec<NodeId> = having.map(|(peer, _)| *peer).collect();
            match self.assemble(chunk, &generation, &having).await {
                Ok(packed) => return Some(packed),
                Err(error) => warn!(%error, number = generation.number, "a checkpoint is lost"),
            }
        }
        None
    }

    /// Joins the pieces of a generation. Those that this node lacks come from its `holders`.
    async fn assemble(
        &self,
        chunk: u32,
        generation: &Generation,
        holders: &[NodeId],
    ) -> io::Result<Input> {
        let file = Arc::new(tempfile::tempfile_in(&self.shelf.home)?);
        let mut len = 0;
        for piece in generation.pieces.iter().copied() {
            let store = self.store(chunk);
            let mut found = spawn_blocking(move || store.piece(&piece)).await?.map(Bytes::from);
            for peer in holders {
                if found.is_none() {
                    let sent = self.ask::<Option<Bytes>>(*peer, chunk, Ask::Get(piece)).await;
                    found = sent.flatten().filter(|bytes| BlobId::of(bytes) == piece);
                }
            }
            let bytes = found.ok_or(io::ErrorKind::NotFound)?;
            len += bytes.len() as u64;
            let store = self.store(chunk);
            let file = Arc::clone(&file);
            spawn_blocking(move || store.put(&bytes).and_then(|_| (&*file).write_all(&bytes)))
                .await??;
        }
        let store = self.store(chunk);
        let generation = generation.clone();
        spawn_blocking(move || store.commit(generation)).await??;
        Ok(Input::File(Stretch::of(Handle::new(file), len)))
    }
}

/// Stores the first `len` bytes of a file as the next generation. Blocks.
fn cut(store: &ChunkCheckpoints, file: &File, len: u64) -> io::Result<Generation> {
    if len > PIECES as u64 * PIECE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut pieces = Vec::new();
    for at in (0..len).step_by(PIECE_BYTES as usize) {
        let mut bytes = vec![0; (len - at).min(PIECE_BYTES) as usize];
        file.read_exact_at(&mut bytes, at)?;
        pieces.push(store.put(&bytes)?);
    }
    let before = store.generations().first().map_or(0, |latest| latest.number);
    let generation = Generation { number: before.saturating_add(1), pieces };
    store.commit(generation.clone()).map(|()| generation)
}
