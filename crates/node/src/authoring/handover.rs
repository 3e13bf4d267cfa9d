//! Handover of a job to its peers when the author leaves. The peers keep the job's inputs and
//! sealed outputs until the author returns.
//!
//! Every blob goes to the first [`COPIES`] peers by rendezvous hashing ([`rank`]), so that each
//! member knows which peer to ask first. If a peer does not take a blob, the next peer gets it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_jobs::{BlobRef, IntervalSet, JobId, Manifest, NodeId, bounds, decode, encode};
use essaim_net as net;
use essaim_store::{Blobs, CachedBlob, Inputs, KeptJob, Output, Outputs, SealedOutput};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::running::source::{BlobSource, Form, LARGE_BYTES, rank};
use crate::segment::Segment;
use crate::tuning::TUNING;
use crate::wire::{BUNDLED, Bundle, Collected, Direct, KEPT};

/// Number of peers that receive a copy of each blob. When three of ten peers vanish together, three
/// copies lose one blob in 120, and four lose none.
const COPIES: usize = 4;
/// Maximum number of rounds in which a leaving author offers its blobs to peers.
const ROUNDS: usize = 4;
/// Maximum size of a bundle of outputs, in bytes. The limit also applies to the list of bundles.
const MAX_BYTES: usize = bounds::BLOB_BYTES as usize;
/// Maximum length of an output in a bundle, in bytes. The rest is for its chunk and its worker.
const OUTPUT_BYTES: u64 = bounds::BLOB_BYTES - 64;
/// Approximate maximum size of a bundle with several outputs, in bytes.
const BUNDLE_BYTES: usize = 4 << 20;

/// Handover of a job to peers when the job's author leaves.
pub struct Handover {
    /// Identifier of the job.
    pub job: JobId,
    /// Manifest, inputs and outputs of the job.
    pub segment: Segment,
    /// This node's blob store.
    pub blobs: Arc<Blobs>,
    /// Handle to this node's network layer.
    pub net: net::Handle,
    /// Members of the job that are connected to this node.
    pub peers: Vec<NodeId>,
    /// Queue of answers from peers that were asked to keep blobs.
    pub answers: mpsc::Receiver<Answer>,
}

/// Answer from a peer that was asked to keep blobs for an author.
#[derive(Debug)]
pub struct Answer {
    /// Identifier of the answering peer.
    pub node: NodeId,
    /// Reply from the peer, or `None` if the connection to the peer is lost.
    pub reply: Option<CustodyReply>,
}

/// Reply from a peer that was asked to keep blobs for a leaving author.
#[derive(Debug)]
pub struct CustodyReply {
    /// Identifier of the answered request.
    pub number: u32,
    /// Blobs that the peer refused or could not store, as indices into the list in the request.
    pub without: Vec<u16>,
}

/// Result of handing a job over to its peers.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Handed {
    /// Number of blobs offered to peers.
    pub blobs: u64,
    /// Total size of the blobs offered to peers, in bytes. Each blob counts once.
    pub bytes: u64,
    /// Number of blobs with copies on fewer than two peers.
    pub lonely: u64,
    /// Blob that lists the bundles of the job's final outputs.
    pub collected: Option<BlobRef>,
}

/// Result of a handover, with the peers that it has left unable to finish the job.
#[derive(Debug)]
pub struct HandoverEnd {
    pub handed: Handed,
    /// All peers, each with the reason, if none of them has taken some blob. Otherwise empty.
    pub lacking: Vec<(NodeId, StandbyNotice)>,
}

/// Progress of handing over a job's blobs to peers.
struct Custody<'a> {
    blobs: &'a [BlobRef],
    /// Number of peers that keep a copy, per blob.
    keepers: Vec<usize>,
    /// Number of peers already considered for a copy, per blob.
    offers: Vec<usize>,
    /// Peers that cannot be reached or do not answer.
    gone: BTreeSet<NodeId>,
    /// Identifier of the latest request to keep blobs.
    number: u32,
}

impl Handover {
    /// Copies all blobs of the job to peers that keep them for the author. Returns when the blobs
    /// are kept, or no peer is left that takes more.
    ///
    /// # Errors
    /// Returns an error if the inputs or the outputs cannot be read.
    pub async fn run(mut self) -> Result<HandoverEnd, String> {
        let Segment { manifest, inputs, outputs } = self.segment.clone();
        // Chunks that were given up are left out, so that an author without its disk tries them
        // again. So are those whose outputs fit into no bundle.
        let fits = |chunk: &u32| {
            outputs.get(*chunk).is_some_and(|output| output.bytes.len() <= OUTPUT_BYTES)
        };
        let sealed = outputs.sealed().difference(&outputs.given_up()).iter().filter(fits).collect();
        let store = Arc::clone(&self.blobs);
        let listed = tokio::task::spawn_blocking(move || {
            let blobs = needed(&manifest, &inputs, &sealed)
                .map_err(|e| format!("cannot read the inputs: {e}"))?;
            let bundled = bundle(&outputs, &sealed, &store)
                .map_err(|e| format!("cannot read the outputs: {e}"))?;
            Ok::<_, String>((blobs, bundled))
        });
        let (mut blobs, bundled) = listed.await.map_err(|e| e.to_string())??;
        let collected = bundled.last().copied();
        blobs.extend(bundled);
        let mut handed = Handed { blobs: blobs.len() as u64, collected, ..Handed::default() };
        handed.bytes = blobs.iter().map(|blob| blob.len).sum();
        let keepers = self.give(&blobs).await;
        handed.lonely = keepers.iter().filter(|keepers| **keepers < 2).count() as u64;
        let mut lacking = Vec::new();
        if keepers.contains(&0) {
            let notice = StandbyNotice::of(
                Cause::DataMissing,
                "no other machine has taken some of the job's files",
                "attach the job",
            );
            lacking.extend(self.peers.iter().map(|peer| (*peer, notice.clone())));
        }
        Ok(HandoverEnd { handed, lacking })
    }

    /// Offers each blob to the peers that should keep it. Returns the number of keepers of each
    /// blob.
    async fn give(&mut self, blobs: &[BlobRef]) -> Vec<usize> {
        let mut custody = Custody {
            blobs,
            keepers: vec![0; blobs.len()],
            offers: vec![0; blobs.len()],
            gone: BTreeSet::new(),
            number: 0,
        };
        for _ in 0..ROUNDS {
            let lists = custody.assign(&self.peers);
            if lists.is_empty() {
                break;
            }
            self.offer(&mut custody, lists).await;
        }
        custody.keepers
    }

    /// Asks each peer to keep the blobs assigned to it. A request names at most [`KEPT`] blobs, and
    /// each peer has one open request at a time.
    async fn offer(&mut self, custody: &mut Custody<'_>, mut lists: BTreeMap<NodeId, Vec<usize>>) {
        let mut waiting: BTreeMap<NodeId, (u32, Vec<usize>)> = BTreeMap::new();
        loop {
            for (node, list) in &mut lists {
                if !waiting.contains_key(node) && !list.is_empty() {
                    let part: Vec<usize> = list.drain(..list.len().min(KEPT)).collect();
                    custody.number += 1;
                    let number = custody.number;
                    let names = part.iter().map(|at| custody.blobs[*at]).collect();
                    let request = Direct::Keep { job: self.job, number, blobs: names };
                    if self.net.send(*node, request.counted(&self.net).into()).await.is_ok() {
                        waiting.insert(*node, (number, part));
                    } else {
                        custody.gone.insert(*node);
                    }
                }
            }
            if waiting.is_empty() {
                return;
            }
            match timeout(TUNING.custody_within, self.answers.recv()).await {
                Ok(Some(Answer { node, reply: Some(CustodyReply { number, without }) })) => {
                    if let Some((_, part)) =
                        waiting.remove(&node).filter(|(asked, _)| *asked == number)
                    {
                        let taken =
                            (0_u16..).zip(part).filter(|(index, _)| !without.contains(index));
                        taken.for_each(|(_, at)| custody.keepers[at] += 1);
                    }
                }
                Ok(Some(Answer { node, reply: None })) => {
                    waiting.remove(&node);
                    lists.remove(&node);
                    custody.gone.insert(node);
                }
                // A peer that does not answer in time counts as gone.
                Ok(None) | Err(_) => return custody.gone.extend(waiting.keys()),
            }
        }
    }
}

impl Custody<'_> {
    /// Chooses additional peers for blobs with too few copies. Returns the blobs for each peer, by
    /// index.
    fn assign(&mut self, peers: &[NodeId]) -> BTreeMap<NodeId, Vec<usize>> {
        let mut lists: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (at, blob) in self.blobs.iter().enumerate() {
            let mut order = peers.to_vec();
            order.sort_by_cached_key(|node| rank(&blob.id, node));
            let missing = COPIES.saturating_sub(self.keepers[at]);
            for node in order.iter().skip(self.offers[at]).take(missing) {
                self.offers[at] += 1;
                if !self.gone.contains(node) {
                    lists.entry(*node).or_default().push(at);
                }
            }
        }
        lists
    }
}

/// Returns the blobs that peers need to continue a job without its author. These are the program,
/// the data, the chunk table, and the inputs of all chunks that are not sealed. Blocks the thread.
fn needed(
    manifest: &Manifest,
    inputs: &Inputs,
    sealed: &IntervalSet,
) -> std::io::Result<Vec<BlobRef>> {
    let mut blobs = vec![manifest.code];
    blobs.extend(manifest.description.data.iter().map(|mount| mount.blob));
    blobs.extend(manifest.pages.iter().filter(|page| inputs.find(&page.id).is_some()));
    inputs.for_each_chunk(|chunk| !sealed.contains(chunk), |_, own| blobs.extend(own))?;
    let mut seen = BTreeSet::new();
    blobs.retain(|blob| seen.insert(*blob));
    Ok(blobs)
}

/// Packs the final (sealed) outputs of a job into bundles in this node's store. Returns the bundles
/// and, last, their list; returns nothing if no chunk is sealed. Blocks the thread.
fn bundle(outputs: &Outputs, sealed: &IntervalSet, store: &Blobs) -> std::io::Result<Vec<BlobRef>> {
    let mut bundles = Vec::new();
    let mut bundle = Bundle::default();
    let mut size = 0;
    let mut finish = |bundle: &mut Bundle| -> std::io::Result<()> {
        bundles.push(store.put(&encode(&std::mem::take(bundle)).into())?);
        Ok(())
    };
    for chunk in sealed.iter() {
        let Some(SealedOutput { bytes: output, worker, .. }) = outputs.get(chunk) else { continue };
        if !bundle.0.is_empty()
            && (size + output.len() as usize > BUNDLE_BYTES || bundle.0.len() == BUNDLED)
        {
            finish(&mut bundle)?;
            size = 0;
        }
        size += output.len() as usize;
        bundle.0.push((chunk, worker, output.read(0, output.len() as usize)?));
    }
    if !bundle.0.is_empty() {
        finish(&mut bundle)?;
    }
    if !bundles.is_empty() {
        let list = store.put(&encode(&Collected(bundles.clone())).into())?;
        bundles.push(list);
    }
    Ok(bundles)
}

/// Fetches `blobs` from other nodes, and keeps them in the files of a job, or else in this node's
/// store. Returns the blobs that are kept, and the indices of the others. A blob for which the
/// author's share of the disk has no space is not fetched.
pub async fn keep(
    source: BlobSource,
    blobs: Vec<BlobRef>,
    files: Option<Arc<KeptJob>>,
) -> (Vec<BlobRef>, Vec<u16>) {
    let payer = source.payer;
    let mut kept = Vec::new();
    let mut without = Vec::new();
    for (index, name) in (0_u16..).zip(blobs) {
        // A large output goes to a file of its own first, and is copied from there. Without space
        // for both, the output would be fetched in vain, and again whenever the worker offers it.
        let is_limited = payer.is_some() && !source.shared && name.len > LARGE_BYTES;
        if is_limited && source.blobs.cache().check(payer, 2 * name.len).is_err() {
            without.push(index);
            continue;
        }
        let store = Arc::clone(&source.blobs);
        let files = files.clone();
        let put = |(blob, held): (Blob, Option<Arc<CachedBlob>>)| async move {
            let put = move || match (files, &blob) {
                (Some(files), _) => files.put_blob(name, &blob),
                (None, Blob::Memory(bytes)) => store.put_for(payer, bytes).map(drop),
                (None, Blob::File { .. }) => store.put_copy(payer, &blob).map(drop),
            };
            let kept = tokio::task::spawn_blocking(put).await.is_ok_and(|put| put.is_ok());
            drop(held);
            kept
        };
        let is_kept = tokio::select! {
            found = source.get(name, Form::BySize) => match found {
                Ok(found) => put(found).await,
                Err(_) => false,
            },
            // While the author is absent, the search does not end by itself.
            () = source.ended(), if source.shared => false,
        };
        if is_kept {
            kept.push(name);
        } else {
            without.push(index);
        }
    }
    (kept, without)
}

/// Fetches the outputs kept by peers while the job's author was absent. The outputs are stored at
/// this node, which the author uses now.
///
/// # Errors
/// Returns an error if an output cannot be fetched or stored.
pub async fn collect(source: &BlobSource, list: BlobRef, outputs: Outputs) -> Result<(), String> {
    let list = source.fetch_now(list).await?;
    let Collected(bundles) = decode(&list, MAX_BYTES).map_err(|e| e.to_string())?;
    let outputs = Arc::new(outputs);
    for name in bundles {
        let bundle = source.fetch_now(name).await?;
        let Bundle(bundle) = decode(&bundle, MAX_BYTES).map_err(|e| e.to_string())?;
        let of = |(chunk, worker, bytes)| {
            let bytes = Blob::Memory(bytes);
            Output {
                chunk,
                worker,
                bytes,
                failed: false,
                cpu_micros: 0,
                cacheable: false,
                permit: None,
            }
        };
        let bundle: Vec<Output> = bundle.into_iter().map(of).collect();
        let outputs = Arc::clone(&outputs);
        let taken = tokio::task::spawn_blocking(move || outputs.take(&bundle)).await;
        taken.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use essaim_jobs::AuthorId;
    use essaim_net::{Config, Events, Serve, Verdict};
    use essaim_store::BlobCache;

    use super::*;

    /// Starts the network of a node on loopback. The network runs as long as its events exist.
    async fn start(serve: Serve) -> (net::Handle, Events) {
        let config = Config {
            seed: rand::random(),
            name: None,
            swarm: "handover".parse().unwrap(),
            is_offline: false,
            listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
            peers: Vec::new(),
            mdns: false,
            internet: None,
            local_dir: None,
            shared_files: None,
            serve,
            serve_pieces: Arc::new(|_| None),
            upload: None,
            validate: Arc::new(|_, _| Verdict::Accept),
        };
        net::start(config).await.unwrap()
    }

    #[tokio::test]
    async fn an_output_that_cannot_be_kept_is_not_fetched() {
        let output: Bytes = vec![7; 2 << 20].into();
        let name = BlobRef::of(&output);
        let requests = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&requests);
        let serve = move |_| {
            count.fetch_add(1, Ordering::Relaxed);
            Some(Blob::Memory(output.clone()))
        };
        let (worker, _events) = start(Arc::new(serve)).await;
        let (keeper, _others) = start(Arc::new(|_| None)).await;
        keeper.add_address(worker.node(), worker.addresses()).await;
        // An author gets half of the disk space: 3 MiB are too little for the output and its copy.
        for (mebibytes, kept) in [(6, 0), (16, 1)] {
            let dir = tempfile::tempdir().unwrap();
            let cache = BlobCache::new(&dir.path().join("blobs"), mebibytes << 20).unwrap();
            let blobs = Arc::new(Blobs::new(dir.path().to_owned(), cache));
            let payer = Some(AuthorId([1; 32]));
            let source = BlobSource::only(&blobs, &keeper, worker.node(), payer);
            assert_eq!(keep(source, vec![name], None).await.0.len(), kept);
            assert_eq!(requests.load(Ordering::Relaxed), kept);
        }
    }
}
