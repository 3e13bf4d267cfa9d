//! Source of a job's blobs: this node's store, or other nodes.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::{Blob, HEAVY_BYTES, Pieces};
use essaim_jobs::step::NEAR_BYTES;
use essaim_jobs::{AuthorId, BlobId, BlobRef, Manifest, NodeId};
use essaim_net::{self as net, FetchError};
use essaim_store::{BlobCache, Blobs, CachedBlob, Outputs, PartialBlob};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::tuning::TUNING;

/// Maximum number of attempts to fetch one blob. A patient source has no such limit.
const TRIES: u32 = 5;

/// Size threshold for large blobs, in bytes. A large blob moves in pieces, is never in memory as a
/// whole, and its holders are found on the DHT.
pub const LARGE_BYTES: u64 = 1 << 20;
/// Speed at which a slow disk is read, in bytes per second.
const READ_RATE: u64 = 100 << 20;
/// Desired number of nodes that can supply a blob. With fewer, the download asks the DHT for more.
const ENOUGH: usize = 2;
/// Maximum number of newly found nodes waiting to be used for a blob's download.
const SOURCES: usize = 256;

/// Blob, with the handle that keeps it in the cache if it is there.
pub type Found = (Blob, Option<Arc<CachedBlob>>);

/// Form in which a blob is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// In memory if the blob has at most [`LARGE_BYTES`], and otherwise in a file.
    BySize,
    /// In a file that a chunk reads, however small the blob is.
    File,
}

/// Reason why a blob could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// No peer has sent the blob.
    #[error("{0}")]
    Missing(String),
    /// An input file of this node's user is missing, cannot be read, or has changed.
    #[error("{0}")]
    InputFile(String),
    /// The blob cannot be written to this node's disk.
    #[error("cannot keep a blob: {0}")]
    Disk(io::Error),
}

impl From<BlobError> for String {
    fn from(error: BlobError) -> String {
        error.to_string()
    }
}

/// Nodes that may have the blobs of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// Node of the job's author, or `None` if the author is absent.
    pub author: Option<NodeId>,
    /// Other nodes that may have the job's blobs.
    pub others: Vec<NodeId>,
    /// True if a search for a blob is repeated until it succeeds. Otherwise the search fails after
    /// several attempts.
    pub is_patient: bool,
}

impl Holders {
    /// Returns the nodes that may have a blob, the most likely one first. The author comes first,
    /// because the author has all blobs. The others follow by rendezvous hashing, because an absent
    /// author has given the blob to the first of them.
    pub fn of(&self, id: &BlobId) -> Vec<NodeId> {
        let mut others = self.others.clone();
        others.sort_by_cached_key(|node| rank(id, node));
        self.author.into_iter().chain(others).collect()
    }
}

/// Returns the rendezvous-hashing weight of a node for a blob. The algorithm is highest random
/// weight (Thaler and Ravishankar, 1998). All nodes that know the same nodes agree on their order
/// for a blob.
pub fn rank(id: &BlobId, node: &NodeId) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("essaim 2026 keepers v1");
    hasher.update(&id.0).update(&node.0);
    *hasher.finalize().as_bytes()
}

/// Returns the length from which the members of a job keep a file of an output, and fetch it from one another, in bytes.
pub fn near_bytes(manifest: &Manifest) -> u64 {
    if manifest.is_open() { NEAR_BYTES } else { HEAVY_BYTES }
}

/// Returns a blob if a cache has all of it for the author `payer`. Blocks.
pub fn cached(
    cache: &Arc<BlobCache>,
    payer: Option<AuthorId>,
    name: BlobRef,
) -> Option<Arc<CachedBlob>> {
    let _extracted = cache.extract(payer, name);
    let is_there = match payer {
        Some(author) => cache.has_for(author, name),
        None => cache.contains(name),
    };
    is_there.then(|| cache.open(payer, name).ok()).flatten().filter(|held| held.is_complete())
}

/// Source of the blobs of one job.
#[derive(Clone, Debug)]
pub struct BlobSource {
    /// Blob store of this node, searched first.
    pub blobs: Arc<Blobs>,
    /// Handle to this node's network layer.
    pub net: net::Handle,
    /// Nodes that may have the blobs of the job.
    pub holders: watch::Receiver<Holders>,
    /// True if other nodes also need the blobs of the job. Large blobs then move in pieces.
    pub shared: bool,
    /// Author whose share of this node's disk the blobs use. `None` for a job of this node's user.
    pub payer: Option<AuthorId>,
    /// Length from which the author knows the holders of a blob, in bytes.
    pub near_bytes: u64,
}

impl BlobSource {
    /// Creates a source for blobs that other nodes need, too.
    pub fn shared(
        blobs: &Arc<Blobs>,
        net: &net::Handle,
        holders: watch::Receiver<Holders>,
        payer: Option<AuthorId>,
    ) -> BlobSource {
        BlobSource {
            blobs: Arc::clone(blobs),
            net: net.clone(),
            holders,
            shared: true,
            payer,
            near_bytes: HEAVY_BYTES,
        }
    }

    /// Creates a source that fetches blobs from a single node. No other node needs these blobs.
    /// They use the share of the author `payer`.
    pub fn only(
        blobs: &Arc<Blobs>,
        net: &net::Handle,
        from: NodeId,
        payer: Option<AuthorId>,
    ) -> BlobSource {
        let holders = watch::channel(Holders { author: Some(from), ..Holders::default() }).1;
        BlobSource { shared: false, ..BlobSource::shared(blobs, net, holders, payer) }
    }

    /// Waits until this node no longer works on the job that needs the blobs, or no longer joins
    /// it.
    pub async fn ended(&self) {
        let mut holders = self.holders.clone();
        while holders.changed().await.is_ok() {}
    }

    /// Fetches a blob into memory. Each node that may have the blob is asked at most once.
    ///
    /// # Errors
    /// Returns an error if no holder sends the blob.
    pub async fn fetch_now(&self, name: BlobRef) -> Result<Bytes, String> {
        let mut reason = "no other machine is connected".to_owned();
        // The lock of the channel must not last until the end of the loop.
        let holders = self.holders.borrow().clone();
        for node in holders.of(&name.id) {
            match self.net.fetch(node, name).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => reason = error.to_string(),
            }
        }
        Err(reason)
    }

    /// Fetches a small blob, and returns its bytes.
    ///
    /// # Errors
    /// Returns an error in the cases of [`BlobSource::get`], and if the blob cannot be read.
    pub async fn fetch(&self, name: BlobRef) -> Result<Bytes, BlobError> {
        let (blob, _held) = self.get(name, Form::BySize).await?;
        if let Blob::Memory(bytes) = blob {
            return Ok(bytes);
        }
        let read = tokio::task::spawn_blocking(move || blob.read(0, name.len as usize)).await;
        read.unwrap_or_else(|error| Err(io::Error::other(error)))
            .map_err(|e| BlobError::Missing(format!("cannot read it: {e}")))
    }

    /// Returns a verified blob from this node's store, or fetches it from other nodes. A file stays on
    /// the disk as long as the returned handle lives. A patient source waits for a holder.
    ///
    /// # Errors
    /// Returns [`BlobError::InputFile`] if the blob is an input of this node's user, and otherwise the
    /// error of the last attempt.
    pub async fn get(&self, name: BlobRef, form: Form) -> Result<Found, BlobError> {
        match self.search(name, form).await {
            // Errors of other people's jobs do not contain the paths of this machine.
            Err(BlobError::Missing(reason)) if self.payer.is_none() => {
                let blobs = Arc::clone(&self.blobs);
                let fault = tokio::task::spawn_blocking(move || blobs.fault(&name.id)).await;
                Err(fault.ok().flatten().map_or(BlobError::Missing(reason), BlobError::InputFile))
            }
            found => found,
        }
    }

    /// Tries the places that may have a blob, the cheapest first.
    async fn search(&self, name: BlobRef, form: Form) -> Result<Found, BlobError> {
        let is_large = name.len > LARGE_BYTES;
        let needs_file = form == Form::File;
        let mut pause = TUNING.fetch_pause;
        let mut tries = 0;
        loop {
            if let Some(blob) = self.blobs.find(&name.id) {
                return Ok((own(&self.blobs, name, blob, !is_large && !needs_file).await?, None));
            }
            if needs_file
                && is_large
                && let Some(found) = self.of_local_author(name).await?
            {
                return Ok(found);
            }
            if needs_file || self.shared && is_large {
                let (held, blob) = self.download(name).await?;
                return Ok((blob, Some(held)));
            }
            let holders = self.holders.borrow().clone();
            let mut reason = "no machine that has it is connected".to_owned();
            for node in holders.of(&name.id) {
                match self.of(node, name).await? {
                    Ok(blob) => return Ok((blob, None)),
                    Err(FetchError::NotThere(_)) if holders.author != Some(node) => {}
                    Err(error) => reason = error.to_string(),
                }
            }
            if !holders.is_patient {
                tries += 1;
                if tries == TRIES {
                    return Err(BlobError::Missing(format!("cannot fetch a blob: {reason}")));
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(TUNING.longest_fetch_pause);
        }
    }

    /// Copies a blob to a temporary file, if the author's node is a local one ([`net::Handle::is_local`]) and the
    /// cache lacks the blob. The next copy is as cheap, so the cache does not keep this one.
    async fn of_local_author(&self, name: BlobRef) -> Result<Option<Found>, BlobError> {
        let author = self.holders.borrow().author;
        let Some(author) = author.filter(|author| self.net.is_local(author)) else {
            return Ok(None);
        };
        let source = self.clone();
        if let Some(held) =
            opened(move || Ok(cached(source.blobs.cache(), source.payer, name))).await?
        {
            return Ok(held.blob().map(|blob| (blob, Some(held))));
        }
        let file = self.scratch(name.len).await?;
        let is_copied = self.net.copy_to(author, name, &file).await;
        Ok(is_copied.then_some((Blob::File { file, offset: 0, len: name.len }, None)))
    }

    /// Creates a temporary file for a blob of `len` bytes.
    async fn scratch(&self, len: u64) -> Result<Arc<File>, BlobError> {
        let blobs = Arc::clone(&self.blobs);
        let payer = self.payer;
        let file = tokio::task::spawn_blocking(move || blobs.scratch(payer, len)).await;
        file.unwrap_or_else(|e| Err(io::Error::other(e))).map_err(BlobError::Disk)
    }

    /// Fetches a blob from one node.
    async fn of(&self, node: NodeId, name: BlobRef) -> Result<Result<Blob, FetchError>, BlobError> {
        if name.len <= LARGE_BYTES {
            return Ok(self.net.fetch(node, name).await.map(Blob::Memory));
        }
        let file = self.scratch(name.len).await?;
        let fetched =
            self.net.fetch_to(node, name, Arc::clone(&file)).await.map_err(BlobError::Disk)?;
        Ok(fetched.map(|()| Blob::File { file, offset: 0, len: name.len }))
    }

    /// Downloads a large blob in pieces from several nodes at once. The pieces go to a file, and
    /// are served to other nodes meanwhile. If the known holders send nothing, asks the DHT for
    /// more. The blob stays on the disk as long as the returned handle lives.
    ///
    /// # Errors
    /// Returns an error if no piece arrives for 60 s and the source is not patient, or if the blob
    /// cannot be stored.
    pub async fn download(&self, name: BlobRef) -> Result<(Arc<CachedBlob>, Blob), BlobError> {
        let cache = Arc::clone(self.blobs.cache());
        let payer = self.payer;
        let partial = opened(move || cache.open(payer, name)).await?;
        if self.shared && name.len >= self.near_bytes && !partial.is_complete() {
            self.spare_author(&partial).await;
        }
        self.complete(&partial.partial()).await?;
        let blob =
            partial.blob().ok_or_else(|| BlobError::Missing("a blob cannot be opened".into()))?;
        tokio::spawn(self.clone().announce(name));
        Ok((partial, blob))
    }

    /// Downloads a heavy output to its place among the `outputs` of its job, or else to a temporary file.
    ///
    /// # Errors
    /// Returns the errors of [`BlobSource::download`].
    pub async fn download_output(
        &self,
        outputs: &Arc<Outputs>,
        name: BlobRef,
    ) -> Result<Blob, BlobError> {
        let outputs = Arc::clone(outputs);
        match opened(move || outputs.arriving(name)).await {
            Ok((pieces, blob)) => self.complete(&pieces).await.map(|()| blob),
            Err(BlobError::Disk(error)) if error.kind() == io::ErrorKind::FileTooLarge => {
                Ok(self.get(name, Form::BySize).await?.0)
            }
            Err(error) => Err(error),
        }
    }

    /// Tells the job's author that this node holds a blob, if that is worth remembering.
    async fn announce(self, name: BlobRef) {
        let author = self.holders.borrow().author;
        if let Some(author) = author
            && name.len >= self.near_bytes
        {
            self.net.holders(author, name.id, true).await;
        }
    }

    /// Downloads the missing pieces of a blob.
    async fn complete(&self, partial: &Arc<PartialBlob>) -> Result<(), BlobError> {
        let name = partial.name();
        let cache = self.blobs.cache();
        let payer = self.payer;
        while !partial.is_complete() {
            match self.download_rest(partial).await {
                Ok(()) if partial.is_complete() => break,
                Ok(()) => return Err(BlobError::Missing("a blob is incomplete".into())),
                // Two jobs of this node's user can have the same output.
                Err(Some(FetchError::Elsewhere(_))) => sleep(TUNING.longest_fetch_pause).await,
                Err(Some(FetchError::Disk { reason, .. })) => {
                    // Other authors may have used the space meanwhile.
                    let is_full = cache.room_for(payer) < name.len;
                    let kind =
                        if is_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
                    let room = cache.check(payer, name.len);
                    return Err(BlobError::Disk(
                        room.err().unwrap_or_else(|| io::Error::new(kind, reason)),
                    ));
                }
                Err(error) => {
                    let reason = error
                        .map_or("no machine sends a part of it".into(), |error| error.to_string());
                    return Err(BlobError::Missing(format!("cannot fetch a blob: {reason}")));
                }
            }
        }
        Ok(())
    }

    /// Downloads from the nodes that the author knows to hold a blob, as long as they send pieces.
    async fn spare_author(&self, partial: &CachedBlob) {
        let name = partial.name();
        let author = self.holders.borrow().author;
        let Some(author) = author else { return };
        let (sender, sources) = mpsc::channel(SOURCES);
        let mut holders = self.net.holders(author, name.id, false).await;
        holders.retain(|node| !self.net.is_relayed(node) && sender.try_send(*node).is_ok());
        drop(sender);
        if holders.is_empty() {
            return;
        }
        let mut download = pin!(self.net.download(name, partial.pieces(), sources));
        // A holder may have to read the whole blob before it answers.
        let patience = TUNING.holder_patience + Duration::from_secs(name.len / READ_RATE);
        let mut had = None;
        while had.replace(partial.have().len()) < Some(partial.have().len())
            && timeout(patience, &mut download).await.is_err()
        {}
    }

    /// Downloads the missing pieces of a blob from all nodes that may have them. The error is `None` if
    /// none has arrived for too long.
    async fn download_rest(&self, partial: &Arc<PartialBlob>) -> Result<(), Option<FetchError>> {
        let name = partial.name();
        let (sender, sources) = mpsc::channel(SOURCES);
        let mut download = pin!(self.net.download(name, Arc::clone(partial) as _, sources));
        let mut refresh = tokio::time::interval(TUNING.refresh_holders_every);
        let mut had = 0;
        let mut since = Instant::now();
        let began = Instant::now();
        let mut named = NamedHolders::default();
        let mut seek = Seek::default();
        while !partial.is_complete() {
            tokio::select! {
                done = &mut download => return Ok(done?),
                _ = refresh.tick() => {
                    let holders = self.holders.borrow().clone();
                    let holding = holders.of(&name.id);
                    let few = holding.len() < ENOUGH;
                    let is_relayed = |node: &NodeId| self.net.is_relayed(node);
                    let holding = preferred(holding, since.elapsed(), is_relayed);
                    for node in named.update(began.elapsed(), since.elapsed(), holding) {
                        let _ = sender.try_send(node);
                    }
                    let has = partial.have().len();
                    if has > had {
                        had = has; since = Instant::now();
                    }
                    if self.shared && seek.is_due(began.elapsed(), since.elapsed(), few) {
                        self.seek(name, sender.clone());
                    }
                    if !holders.is_patient && since.elapsed() >= TUNING.download_patience {
                        return Err(None);
                    }
                }
            }
        }
        Ok(())
    }

    /// Searches the DHT for nodes that have a blob, and passes them to the blob's download.
    fn seek(&self, name: BlobRef, download: mpsc::Sender<NodeId>) {
        let net = self.net.clone();
        tokio::spawn(async move {
            let found = net.providers(name.id).await;
            debug!(blob = %name.id, found = found.len(), "asked the DHT for holders of a blob");
            for node in found {
                // The download may be finished by now.
                let _ = download.try_send(node);
            }
        });
    }
}

/// Opens the pieces of a blob, which may read them all.
async fn opened<T: Send + 'static>(
    open: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, BlobError> {
    let opened = tokio::task::spawn_blocking(open).await;
    opened.map_err(|error| BlobError::Missing(error.to_string()))?.map_err(BlobError::Disk)
}

/// Returns those of a blob's holders that a download should use now. A relay is slow, and serves
/// others, too. Nodes behind one are therefore left out while direct ones send pieces. `idle` is
/// the time since the last new piece.
fn preferred(
    mut holding: Vec<NodeId>,
    idle: Duration,
    is_relayed: impl Fn(&NodeId) -> bool,
) -> Vec<NodeId> {
    if idle < TUNING.relayed_after && !holding.iter().all(&is_relayed) {
        holding.retain(|node| !is_relayed(node));
    }
    holding
}

/// Holders that were named to a download.
#[derive(Debug, Default)]
struct NamedHolders {
    nodes: HashSet<NodeId>,
    /// Time at which all holders are named again, counted from the start of the download.
    again_at: Duration,
}

impl NamedHolders {
    /// Returns the nodes in `holding` that are to be named now. New ones are named at once. Others
    /// may have got some pieces or lost their connection since, so they are named again from time
    /// to time. `idle` is the time since the last new piece: the longer nothing has arrived, the
    /// longer are the pauses. Anybody can announce a job whose files do not exist.
    fn update(&mut self, now: Duration, idle: Duration, holding: Vec<NodeId>) -> Vec<NodeId> {
        if now >= self.again_at {
            self.nodes.clear();
            self.again_at = now + (idle / 2).min(TUNING.propose_again_after);
        }
        let before = std::mem::replace(&mut self.nodes, holding.iter().copied().collect());
        holding.into_iter().filter(|node| !before.contains(node)).collect()
    }
}

/// Schedule of DHT queries for more nodes that have a blob.
#[derive(Debug)]
struct Seek {
    patience: Duration,
    /// Time of the next DHT query, counted from the start of the download.
    at: Duration,
}

impl Default for Seek {
    fn default() -> Seek {
        Seek { patience: TUNING.seek_holders_first, at: TUNING.seek_holders_first }
    }
}

impl Seek {
    /// Returns true if the download should query the DHT now. `idle` is the time since the last new
    /// piece, and `few` tells that too few holders are known.
    fn is_due(&mut self, now: Duration, idle: Duration, few: bool) -> bool {
        if now < self.at || !few && idle < TUNING.seek_holders_first {
            return false;
        }
        self.patience = (self.patience * 2).min(TUNING.seek_holders_longest);
        self.at = now + self.patience;
        true
    }
}

/// Verifies a blob from this node's store, and copies it into memory first if it `loads`. Checks
/// the hash, because the file of an input may have changed.
async fn own(blobs: &Blobs, name: BlobRef, blob: Blob, loads: bool) -> Result<Blob, BlobError> {
    let hashes = blobs.hashes();
    let is_put = blobs.has_put(&name.id) && blob.len() == name.len;
    let verify = move || {
        let blob = if loads { Blob::Memory(blob.read(0, name.len as usize)?) } else { blob };
        Ok((is_put || blob.len() == name.len && hashes.name(&blob)? == name).then_some(blob))
    };
    let found: io::Result<_> =
        tokio::task::spawn_blocking(verify).await.unwrap_or_else(|e| Err(io::Error::other(e)));
    let found = found.map_err(|e| BlobError::Missing(format!("cannot read an input: {e}")))?;
    found.ok_or_else(|| {
        BlobError::Missing("an input file has changed since the job was submitted".into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times at which a simulated download queries the DHT, in seconds. For each
    /// second, `state` tells if a piece arrives, and if too few holders are known.
    fn queries(until: u64, state: impl Fn(u64) -> (bool, bool)) -> Vec<u64> {
        let mut seek = Seek::default();
        let mut came = 0;
        let second = Duration::from_secs;
        let due = |now: &u64| {
            let (comes, few) = state(*now);
            if comes {
                came = *now;
            }
            seek.is_due(second(*now), second(*now - came), few)
        };
        (0..=until).filter(due).collect()
    }

    #[test]
    fn holders_that_send_nothing_are_named_ever_less_often() {
        let [first, late] = [1, 2].map(|number| NodeId([number; 32]));
        // Returns the times at which a node is named, in seconds. Until `arriving`, a piece arrives
        // every second. The second node becomes a holder after half a minute.
        let times = |of: NodeId, arriving: u64| -> Vec<u64> {
            let mut named = NamedHolders::default();
            let mut is_named = |now: &u64| {
                let holding = if *now < 30 { vec![first] } else { vec![first, late] };
                let idle = Duration::from_secs(now.saturating_sub(arriving));
                named.update(Duration::from_secs(*now), idle, holding).contains(&of)
            };
            (0..60).filter(|now| is_named(now)).collect()
        };
        assert_eq!(times(first, 0), [0, 1, 2, 3, 5, 8, 12, 18, 27, 41]);
        assert_eq!(times(late, 0), [30, 41]);
        assert_eq!(times(first, 60).len(), 60, "a lost connection is replaced at once");
    }

    #[test]
    fn nodes_behind_relays_send_large_blobs_only_if_no_other_does() {
        let nodes = [1, 2, 3].map(|number| NodeId([number; 32]));
        let preferred = |idle, relayed: &[NodeId]| {
            preferred(nodes.to_vec(), idle, |node| relayed.contains(node))
        };
        assert_eq!(preferred(Duration::ZERO, &[]), nodes);
        assert_eq!(preferred(Duration::ZERO, &nodes[..2]), nodes[2..]);
        assert_eq!(preferred(TUNING.relayed_after, &nodes[..2]), nodes);
        assert_eq!(preferred(Duration::ZERO, &nodes), nodes, "there is no other");
    }

    #[test]
    fn a_download_queries_the_dht_only_without_progress_and_ever_less_often() {
        assert_eq!(
            queries(1_000, |_| (true, false)),
            [0; 0],
            "a download with progress makes no query"
        );
        assert_eq!(queries(200, |_| (false, false)), [3, 9, 21, 45, 93, 153]);
        assert_eq!(
            queries(50, |_| (true, true)),
            [3, 9, 21, 45],
            "a single holder may be slow, and may leave"
        );
        assert_eq!(
            queries(130, |now| (now < 100, false)),
            [102, 108, 120],
            "all holders leave at once"
        );
        assert_eq!(queries(2, |_| (false, true)), [0; 0], "a quick download makes no query");
    }
}
