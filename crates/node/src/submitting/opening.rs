//! Submission of new jobs, and continuation of saved ones.

use std::path::Path;
use std::sync::Arc;

use crate::views::receipts;
use essaim_base::blob::{Blob, HEAVY_BYTES};
use essaim_jobs::{
    AuthorId, Keypair, Limits, Manifest, ManifestError, Mount, Signed, bounds, encode,
};
use essaim_net as net;
use essaim_store::{CacheKey, Draft, Inputs, JobRow, SavedJob, StoreError, read_keepers};
use essaim_view::footprints::Footprints;
use essaim_view::homecoming::{Rejection, complete_interrupted, kept};
use essaim_view::source::first_edit;
use essaim_view::survey::{are_alike, likeness};
use essaim_worker::{DataFile, Input, Stretch};
use futures::future::Either;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::submission::{NewJob, SubmitError};
use crate::authoring::holders::holders;
use crate::authoring::job_handle::{Job, Progress};
use crate::authoring::reputation::{credible, distrusted};
use crate::event_loop::Command;
use crate::job::{AuthorSide, EngineKind};
use crate::running::assets::Assets;
use crate::running::source::{BlobSource, Holders};
use crate::segment::Segment;
use crate::tuning::TUNING;
use crate::{Node, since_1970};

/// Maximum number of queued notices to the user about one job.
pub const NOTICES: usize = 1_024;
/// Error for a native job at a node that may have none.
const NO_NATIVE: ManifestError = ManifestError::OutOfBounds("native program");

impl Node {
    /// Creates an empty draft of a job.
    ///
    /// # Errors
    /// Returns an error if the home cannot be written.
    pub fn draft(&self) -> std::io::Result<Draft> {
        Draft::new(self.home())
    }

    /// Returns the latest saved job that does the same work as a new job. `manifest` describes the
    /// new job. The chunks, the inputs, the output files and the number of copies are the same.
    fn same_job(
        &self,
        manifest: &Manifest,
        is_wanted: impl Fn(&SavedJob) -> bool,
    ) -> Result<Option<SavedJob>, StoreError> {
        let limits = manifest.description.options.limits;
        let is_same = |saved: &SavedJob| {
            let row = saved.row();
            let other = &saved.row().manifest.body;
            let continued = as_continuation(other, manifest, self.home.dir());
            let same_work = other.pages == manifest.pages
                && cache_key(other, self.home.dir()) == cache_key(&continued, self.home.dir());
            let seeds = manifest.description.program.seed().zip(other.description.program.seed());
            !row.remote
                && seeds.is_none_or(|(new, old)| new.may_continue(&old))
                && same_work
                && Limits { millis: limits.millis, ..other.description.options.limits } == limits
                && other.description.options.trust == manifest.description.options.trust
                && other.description.options.copies == manifest.description.options.copies
                && other.description.out_files == manifest.description.out_files
                && other.author == manifest.author
                && other.swarm == manifest.swarm
        };
        let mut all = SavedJob::all(&self.home)?;
        all.iter_mut().for_each(|saved| self.settle(saved));
        let same = all.into_iter().filter(is_same).filter(is_wanted);
        Ok(same.max_by_key(|saved| saved.row().manifest.body.created_ms))
    }

    fn settle(&self, saved: &mut SavedJob) {
        saved.settle_in(self.swarm, self.net.swarm().is_private());
    }

    /// Continues a job that is saved on this machine's disk. Sealed chunks do not run again.
    ///
    /// # Errors
    /// Returns an error if the home has not the author's key, if the job belongs to another swarm,
    /// or if its files cannot be read or fetched.
    pub async fn attach(&self, mut saved: SavedJob) -> Result<Job, SubmitError> {
        self.settle(&mut saved);
        let manifest = &saved.row().manifest.body;
        if manifest.swarm != self.swarm {
            return Err(SubmitError::OtherSwarm);
        } else if manifest.is_native() && !self.net.swarm().is_private() {
            return Err(NO_NATIVE.into());
        }
        let author = self.author(saved.author_key()?)?;
        if manifest.author.0 != author.public() {
            return Err(SubmitError::NotTheAuthor);
        }
        if manifest.description.program.is_live() {
            self.take_receipts(&saved)?;
        }
        self.open(saved, author, true).await
    }

    /// Stores the outputs of the chunks whose changes were made just before the job was interrupted.
    fn take_receipts(&self, saved: &SavedJob) -> Result<(), StoreError> {
        complete_interrupted(self.home.dir()).map_err(|Rejection { cause, unsaved }| {
            let reason = cause.reason().explain(Path::new("/")).message;
            std::io::Error::other(format!(
                "the changes of a chunk cannot be completed: {reason}{}",
                kept(&unsaved)
            ))
        })?;
        let mut taken = receipts::outputs(self.home.dir(), saved.id(), self.net.node())?;
        let outputs = saved.outputs()?;
        taken.retain(|output| outputs.get(output.chunk).is_none());
        outputs.take(&taken)
    }

    async fn open(&self, saved: SavedJob, key: Keypair, again: bool) -> Result<Job, SubmitError> {
        let id = saved.id();
        // Another version of essaim, whose engine differs, may have submitted the job.
        let for_later =
            saved.cache_key()? == Some(cache_key(&saved.row().manifest.body, self.home.dir()));
        let program = Arc::new(saved.program().map_err(StoreError::from)?);
        let program = Stretch::new(program, 0, saved.row().manifest.body.code.len, None);
        let (row, inputs, outputs) = saved.open()?;
        let inputs = Arc::new(inputs);
        let outputs = Arc::new(outputs);
        let chunks = row.manifest.body.chunks;
        let (data, held) = if row.remote {
            let source = self.source().await;
            let assets = Assets::fetch(&source, &row.manifest.body, None).await;
            let assets = assets.map_err(|error| SubmitError::Unreachable(error.into()))?;
            (assets.data, assets.held)
        } else {
            (mounted(&inputs, &row.manifest.body, again)?, Vec::new())
        };
        let (notices, notice_queue) = mpsc::channel(NOTICES);
        let sealed = outputs.sealed().len() as u32;
        let given_up = outputs.given_up().len() as u32;
        let (progress, watching) =
            watch::channel(Progress { sealed, given_up, chunks, ..Progress::default() });
        let (ended, ending) = oneshot::channel();
        let manifest = Arc::new(row.manifest.body.clone());
        let kind = || EngineKind::new(manifest.description.options.strict, &essaim_worker::tag());
        let holdings = self.net.holdings().clone();
        let all = Arc::clone(&inputs);
        let done = outputs.sealed();
        let holders = match manifest.input_bytes >= HEAVY_BYTES && !holdings.is_empty() {
            true => {
                spawn_blocking(move || holders(&all, &holdings, &done)).await.unwrap_or_default()
            }
            false => Vec::new(),
        };
        let author = AuthorSide {
            manifest: Signed::sign(row.manifest.body, &key),
            key,
            term: row.term,
            again,
            inputs: Arc::clone(&inputs),
            outputs: Arc::clone(&outputs),
            reusable: for_later.then(kind),
            notices,
            progress,
            ended,
            sealed,
            given_up,
            by: outputs.counts_by_worker(),
            distrusted: distrusted(&self.home)?,
            credible: credible(&self.home)?,
            handed: None,
            lacking: Vec::new(),
            handing: None,
            keepers: read_keepers(self.home.dir(), id).into_iter().map(|(node, _)| node).collect(),
            grace: Default::default(),
            collecting: Default::default(),
            observations: Default::default(),
            work: Default::default(),
            usage: Default::default(),
            acquainted: Default::default(),
            unwelcomed: Default::default(),
            newcomers: Default::default(),
            holders,
            trouble: None,
            evidence: Default::default(),
        };
        let distrusted = author.distrusted.len();
        let assets = Assets { program: Input::File(program), data: Arc::clone(&data), held };
        let command = Command::Open(Box::new(author), assets);
        self.commands.send(command).await.map_err(|_| SubmitError::Gone)?;
        let segment = Segment { manifest, inputs, outputs };
        let job = Job::on_channels(id, segment, data, (notice_queue, watching, ending));
        Ok(Job { distrusted, again, ..job })
    }

    /// Returns a source that fetches blobs from all connected peers, also from those that connect
    /// later. A search for a blob waits until a peer has it.
    pub(crate) async fn source(&self) -> BlobSource {
        let (known, holders) = watch::channel(all_peers(&self.net).await);
        let net = self.net.clone();
        tokio::spawn(async move {
            while timeout(TUNING.ask_new_peers_every, known.closed()).await.is_err() {
                known.send_replace(all_peers(&net).await);
            }
        });
        BlobSource::shared(&self.blobs, &self.net, holders, None)
    }

    /// Submits a job, or continues a saved one as [`Node::submit_or_find`] finds it.
    pub async fn submit_or_attach(
        &self,
        work: NewJob,
        is_wanted: Option<impl Fn(&SavedJob) -> bool>,
    ) -> Result<Job, SubmitError> {
        match self.submit_or_find(work, is_wanted).await? {
            Either::Left(job) => Ok(job),
            Either::Right(saved) => self.attach(saved).await,
        }
    }

    /// Submits a job, or else returns a saved one that does the same work, and for which `is_wanted`
    /// returns true.
    pub async fn submit_or_find(
        &self,
        NewJob { description, program, mut draft, reuse, is_fresh }: NewJob,
        is_wanted: Option<impl Fn(&SavedJob) -> bool>,
    ) -> Result<Either<Job, SavedJob>, SubmitError> {
        let is_native = description.is_native();
        if is_native && self.native.is_none() {
            return Err(NO_NATIVE.into());
        }
        let author = self.home.keypair("author")?;
        let chunks = draft.chunks() as u32;
        let pages = draft.pages().map_err(StoreError::from)?;
        let manifest = Manifest {
            chunks,
            pages,
            author: AuthorId(author.public()),
            swarm: self.swarm,
            created_ms: since_1970().as_millis() as u64,
            nonce: rand::random(),
            input_bytes: draft.input_bytes(),
            ..Manifest::new(description, program.blob())
        };
        manifest.check()?;
        let bytes = encode(&manifest).len();
        if bytes > bounds::NEW_MANIFEST_BYTES {
            return Err(SubmitError::TooLarge(bytes));
        }
        let asked = draft.wrong_below();
        if let Some(is_wanted) = is_wanted
            && let Some(saved) =
                self.same_job(&manifest, |saved| saved.wrong_below() == asked && is_wanted(saved))?
        {
            return Ok(Either::Right(saved));
        }
        let key = reuse.then(|| cache_key(&manifest, self.home.dir()));
        let row = JobRow::new(Signed::sign(manifest, &author));
        let saved = draft.save(&self.home, row, program, key)?;
        // The bound would say nothing about the results of earlier jobs.
        let may_take = asked.is_none_or(|share| share >= 1.0);
        let home = self.home.dir().to_owned();
        let take = move |saved: &SavedJob| {
            if reuse && may_take { take_earlier(saved, &home, is_fresh) } else { Ok(0) }
        };
        let lookup = tokio::task::spawn_blocking(move || (take(&saved), saved));
        let (reused, saved) =
            lookup.await.map_err(|error| StoreError::Io(std::io::Error::other(error)))?;
        let reused = reused.unwrap_or_else(|error| {
            tracing::warn!(%error, "some results of earlier jobs cannot be read");
            0
        });
        self.open(saved, author, false).await.map(|job| Either::Left(Job { reused, ..job }))
    }
}

/// Gives a new job the outputs of earlier ones, as [`SavedJob::take_earlier`] does. If it has a view, they must still hold.
fn take_earlier(saved: &SavedJob, home: &Path, is_fresh: bool) -> Result<u32, StoreError> {
    let program = &saved.row().manifest.body.description.program;
    let Some(run) = program.run() else { return saved.take_earlier(is_fresh, |_| {}) };
    // The chunks of a pack have no footprints, and a program that serves reads for many chunks at once.
    if !program.native().is_some_and(|native| native.is_live() && !native.serves) {
        return Ok(0);
    }
    if is_fresh {
        // A stopped job goes on by the rule of `essaim attach`.
        return saved.take_earlier(true, |earlier| {
            let run = earlier.manifest.description.program.run();
            if run.is_some_and(|run| first_edit(home, run).is_some()) {
                earlier.places.fill(None);
            }
        });
    }
    Footprints::create(&saved.footprints())?;
    let Some(footprints) = Footprints::open(&saved.footprints(), home, run) else { return Ok(0) };
    saved.take_earlier(false, |earlier| footprints.adopt(&earlier.footprints, earlier.places))
}

/// Returns the manifest that a `new` job with a view would have in the run of an `old` one, if their runs are alike.
fn in_run_of(old: &Manifest, new: &Manifest, home: &Path) -> Option<Manifest> {
    let run = old.description.program.run()?;
    let mut moved = new.clone();
    let own = moved.description.program.native_mut()?.run.replace(run)?;
    are_alike(home, [own, run]).then_some(moved)
}

/// Returns the manifest that a `new` job would have with all that an `old` one keeps when it is continued.
fn as_continuation(old: &Manifest, new: &Manifest, home: &Path) -> Manifest {
    let mut continued = in_run_of(old, new, home).unwrap_or_else(|| new.clone());
    let description = &mut continued.description;
    if let (Some(seed), Some(kept)) =
        (description.program.seed_mut(), old.description.program.seed())
    {
        *seed = kept;
    }
    // The user of a converted job has had no choice about the files that no option names.
    if old.former.is_some() {
        description.keeps_rest = old.description.keeps_rest;
    }
    continued
}

/// Returns all connected peers, as possible holders of blobs.
async fn all_peers(net: &net::Handle) -> Holders {
    let others = net.peers().await.into_iter().map(|peer| peer.node).collect();
    Holders { author: None, others, is_patient: true }
}

/// Returns the cache key that lets later jobs find the outputs of a job. The key is valid for
/// engines of this node's kind. The folders and the variables of a native job stand in the place of its run.
fn cache_key(manifest: &Manifest, home: &Path) -> CacheKey {
    let mut manifest = manifest.clone();
    if let Some(run) =
        manifest.description.program.native_mut().and_then(|native| native.run.as_mut())
    {
        *run = likeness(home, *run).unwrap_or(*run);
    }
    CacheKey::of(
        &manifest,
        &essaim_worker::kind(&essaim_worker::tag(), manifest.description.options.strict),
    )
}

/// Opens the data files of a job submitted by this node's user. The files are read at their
/// original paths. If `checked`, compares the files with the hashes in the manifest.
///
/// # Errors
/// Returns [`SubmitError::Changed`] if a file is missing or has changed, [`SubmitError::Store`] if
/// it cannot be opened.
pub fn mounted(
    inputs: &Inputs,
    manifest: &Manifest,
    checked: bool,
) -> Result<Arc<[DataFile]>, SubmitError> {
    let mount = |Mount { kind, blob }: &Mount| {
        let changed = || SubmitError::Changed(kind.to_string());
        let Some(found) = inputs.find(&blob.id) else { return Err(changed()) };
        let Blob::File { file, .. } = &found else { return Err(changed()) };
        if checked && inputs.hashes().name(&found).ok() != Some(*blob) {
            return Err(changed());
        }
        let file = DataFile::of(kind.clone(), Arc::clone(file));
        // If the file has grown since the submission, programs do not see the new part.
        Ok(DataFile { len: blob.len, ..file.map_err(StoreError::from)? })
    };
    manifest.description.data.iter().map(mount).collect()
}
