//! Work of a volunteer's node as a tab: it follows the orders of a link's gate with its worker pool. The gate is a
//! stranger, so each job passes the same admission as an announced one.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_free::helpers::WINDOW;
use essaim_jobs::{AuthorId, ChunkIndex, JobId, Leaf, Manifest, NodeId, bounds, decode};
use essaim_store::Blobs;
use essaim_worker::{Chunk, ProgramId, Request};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::context::{Context, TaskEvent};
use super::programs::Programs;
use crate::running::assets::{Assets, program_of, spec};
use crate::running::prefetch::ticket;
use crate::running::reports::{PoolEvent, QuotaOwners};
use crate::running::source::{BlobError, BlobSource, Holders};
use crate::tabs::card::Word;
use crate::tabs::desk::REASON_BYTES;
use crate::tabs::messages::{
    ALIVE_EVERY, INPUT_BYTES, JOBS, OUTPUT_BYTES, Order, PART_BYTES, Reply, SILENCE, framed,
    unframed,
};
use crate::tabs::offer::{for_volunteers, obstacle};

/// Maximum length of all inputs in memory, in bytes.
const INPUTS_BYTES: usize = 4 * INPUT_BYTES as usize;

/// Job and chunk, as the gate numbers them.
type Numbers = (u32, u32);

/// Connection of this node as a tab.
pub(super) struct Visit {
    pub(super) number: u64,
    gate: NodeId,
    author: AuthorId,
    quota_owners: QuotaOwners,
    /// Jobs by their numbers at the gate.
    jobs: BTreeMap<u32, Job>,
    /// Job, chunk and first bytes of the input that is arriving. The bytes are missing if they had no room.
    arriving: Option<(Numbers, Option<Vec<u8>>)>,
    replies: mpsc::Sender<(Reply, Option<Output>)>,
    /// Times of the latest order, and of the latest sign of life from this node.
    heard: Instant,
    signed: Instant,
    /// True if the node finishes its chunks, and takes no more.
    pub(super) is_leaving: bool,
}

struct Job {
    id: JobId,
    /// Number of the job in the worker pool.
    number: u32,
    manifest: Arc<Manifest>,
    program: ProgramId,
    /// Files of the job, once they have arrived. They stay in the cache meanwhile.
    assets: Option<Assets>,
    /// True once the gate has been told if this node can run the job.
    is_answered: bool,
    /// Number at the gate and length of the input of each chunk in the worker pool. A chunk that was
    /// withdrawn and given again has another index.
    chunks: BTreeMap<ChunkIndex, (u32, usize)>,
    runs: u32,
    /// Sender whose end stops the download of the files.
    _holders: watch::Sender<Holders>,
}

/// Result of the worker pool. Its blob is deleted with it.
pub(super) struct Output {
    pub(super) leaf: Leaf,
    pub(super) blobs: Arc<Blobs>,
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Leaf::Blob(name) = &self.leaf {
            self.blobs.forget(&name.id);
        }
    }
}

impl Visit {
    pub(super) fn new(
        ctx: &Context,
        gate: NodeId,
        author: AuthorId,
        quota_owners: QuotaOwners,
    ) -> Visit {
        let number = rand::random();
        let net = ctx.node.net.clone();
        let (replies, mut queue) = mpsc::channel(2 * JOBS * WINDOW);
        ctx.tasks.spawn_event(async move {
            while let Some((reply, output)) = queue.recv().await
                && !queue.is_closed()
            {
                for message in
                    tokio::task::spawn_blocking(move || messages(&reply, output)).await.ok()?
                {
                    net.send(gate, Word::Tab(number, message).into()).await.ok()?;
                }
            }
            None
        });
        let now = Instant::now();
        Visit {
            number,
            gate,
            author,
            quota_owners,
            jobs: BTreeMap::new(),
            arriving: None,
            replies,
            heard: now,
            signed: now,
            is_leaving: false,
        }
    }

    pub(super) fn is_silent(&self) -> bool {
        self.heard.elapsed() > SILENCE
    }

    /// Returns each job with its identifier, its number in the worker pool, and the number of its chunks there.
    pub(super) fn jobs(&self) -> impl Iterator<Item = (&Manifest, JobId, u32, usize)> {
        self.jobs.values().map(|job| (&*job.manifest, job.id, job.number, job.chunks.len()))
    }

    pub(super) fn end(mut self, ctx: &Context, programs: &mut Programs) {
        while let Some(job) = self.jobs.keys().next() {
            self.forget(ctx, programs, *job);
        }
    }

    /// Queues a reply. If a gate gives more orders than it may, their replies are lost.
    fn reply(&self, reply: Reply) {
        let _ = self.replies.try_send((reply, None));
    }

    pub(super) fn on_order(&mut self, ctx: &mut Context, programs: &mut Programs, message: &[u8]) {
        self.heard = Instant::now();
        if self.signed.elapsed() > ALIVE_EVERY / 2 {
            self.signed = self.heard;
            self.reply(Reply::Alive);
        }
        let Some((order, payload)) = unframed(message, message.len()) else { return };
        match order {
            Order::Job { job, .. } => {
                self.forget(ctx, programs, job);
                match self.admit(ctx, payload) {
                    Ok(manifest) => self.fetch(ctx, job, Arc::new(manifest)),
                    Err(reason) => {
                        self.reply(Reply::Unfit { job, reason: bounds::cut(reason, REASON_BYTES) });
                    }
                }
            }
            Order::Forget { job } => self.forget(ctx, programs, job),
            Order::Part { job, chunk } => {
                self.arriving = Some(((job, chunk), self.joined((job, chunk), payload)));
            }
            Order::Run { job, chunk, head, .. } => {
                let input = self.joined((job, chunk), payload);
                if !self.is_leaving
                    && input
                        .and_then(|input| self.run(ctx, job, chunk, head, input.into()))
                        .is_none()
                {
                    self.reply(Reply::Failed {
                        job,
                        chunk,
                        reason: "their inputs have no room".to_owned(),
                    });
                }
            }
            Order::Drop { job, chunk } => {
                self.arriving.take_if(|(of, _)| *of == (job, chunk));
                self.jobs.entry(job).and_modify(|job| job.stop(ctx, |other| other == chunk));
            }
            Order::Accepted { .. } | Order::Alive => {}
        }
    }

    /// Decodes the manifest of a job, unless this node refuses it.
    fn admit(&self, ctx: &Context, manifest: &[u8]) -> Result<Manifest, String> {
        let manifest: Manifest =
            decode(manifest, bounds::MANIFEST_BYTES).map_err(|error| error.to_string())?;
        manifest.check().map_err(|error| error.to_string())?;
        if manifest.author != self.author || self.jobs.len() >= JOBS {
            return Err(format!("it takes {JOBS} jobs, of the link's author alone"));
        }
        let refusal = ctx.node.admission.refusal(
            &self.author,
            &manifest.description.options,
            self.jobs.len(),
        );
        let refusal = refusal.map(|notice| notice.text).or_else(|| obstacle(&manifest.description));
        refusal.map_or(Ok(manifest), |text| Err(text.message))
    }

    fn fetch(&mut self, ctx: &mut Context, job: u32, manifest: Arc<Manifest>) {
        let others =
            ctx.peers.connected().iter().copied().filter(|peer| *peer != self.gate).collect();
        let (_holders, holders) =
            watch::channel(Holders { author: Some(self.gate), others, is_patient: false });
        let source = BlobSource::shared(&ctx.node.blobs, &ctx.node.net, holders, Some(self.author));
        let number = ctx.jobs.take_number();
        let program = program_of(&manifest);
        let described = Arc::clone(&manifest);
        ctx.tasks.spawn_event(async move {
            tokio::select! {
                assets = Assets::fetch(&source, &described, None) => Some(TaskEvent::Offered { number, assets }),
                () = source.ended() => None,
            }
        });
        self.quota_owners.add(number, Some(self.author), bounds::HEAVY_BYTES);
        self.jobs.insert(
            job,
            Job {
                id: manifest.id(),
                number,
                manifest,
                program,
                assets: None,
                is_answered: false,
                chunks: BTreeMap::new(),
                runs: 0,
                _holders,
            },
        );
    }

    pub(super) fn on_assets(
        &mut self,
        ctx: &Context,
        programs: &mut Programs,
        number: u32,
        assets: Result<Assets, BlobError>,
    ) {
        match (assets, self.jobs.values_mut().find(|job| job.number == number)) {
            (Ok(assets), Some(job)) => {
                let Assets { program, data, .. } = job.assets.insert(assets).clone();
                programs.give(
                    ctx,
                    number,
                    for_volunteers(spec(&job.manifest, &data)),
                    job.program,
                    program,
                );
            }
            (assets, _) => self.answer(|job| job.number == number, assets.err().map(String::from)),
        }
    }

    /// Tells the gate that this node can run some jobs, or why it cannot.
    fn answer(&mut self, is_meant: impl Fn(&Job) -> bool, obstacle: Option<String>) {
        for (&job, state) in
            self.jobs.iter_mut().filter(|(_, job)| is_meant(job) && !job.is_answered)
        {
            let unfit = |reason| Reply::Unfit { job, reason: bounds::cut(reason, REASON_BYTES) };
            state.is_answered = true;
            let _ =
                self.replies.try_send((obstacle.clone().map_or(Reply::Ready { job }, unfit), None));
        }
    }

    fn forget(&mut self, ctx: &Context, programs: &mut Programs, job: u32) {
        let Some(mut job) = self.jobs.remove(&job) else { return };
        job.stop(ctx, |_| true);
        ctx.node.pool.submit(Request::ForgetJob { job: job.number.into() });
        self.quota_owners.remove(job.number);
        if self.jobs.values().all(|other| other.program != job.program) {
            programs.retire(ctx, job.program);
        }
    }

    /// Returns the input of a chunk so far, with one more part, if there is room for it.
    fn joined(&mut self, chunk: Numbers, part: &[u8]) -> Option<Vec<u8>> {
        let mut input = self
            .arriving
            .take()
            .filter(|(of, _)| *of == chunk)
            .map_or(Some(Vec::new()), |(_, bytes)| bytes)?;
        let used: usize =
            self.jobs.values().flat_map(|job| job.chunks.values()).map(|(_, len)| len).sum();
        input.extend_from_slice(part);
        Some(input).filter(|input| used + input.len() <= INPUTS_BYTES)
    }

    /// Gives a chunk to the worker pool. The first `head` bytes of `message` describe it.
    fn run(
        &mut self,
        ctx: &Context,
        job: u32,
        chunk: u32,
        head: usize,
        message: Bytes,
    ) -> Option<()> {
        let job = self
            .jobs
            .get_mut(&job)
            .filter(|job| job.assets.is_some() && job.chunks.len() < WINDOW)?;
        let (number, file): (u32, Option<String>) =
            decode(message.get(..head)?, PART_BYTES).ok()?;
        job.runs = job.runs.checked_add(1)?;
        job.chunks.insert(ChunkIndex(job.runs), (chunk, message.len()));
        let chunk = Chunk {
            file,
            ..Chunk::new(ticket(job.number, ChunkIndex(job.runs)), number, message.slice(head..))
        };
        ctx.node.pool.submit(Request::Run {
            job: job.number.into(),
            role: job.manifest.description.purpose.role(),
            chunks: vec![chunk],
        });
        Some(())
    }

    pub(super) fn on_pool_event(&mut self, event: &PoolEvent) {
        let has = |job: &Job, program| job.assets.is_some() && job.program == program;
        match event {
            PoolEvent::Loaded { program } => self.answer(|job| has(job, *program), None),
            PoolEvent::Refused { program, error } => {
                self.answer(|job| has(job, *program), Some(error.to_string()));
            }
            PoolEvent::NoRoom { number, chunk, .. } => self.on_result(*number, *chunk, None),
            _ => {}
        }
    }

    /// Sends the result of a chunk in the worker pool. It is `None` if the disk had no room for it.
    pub(super) fn on_result(&mut self, number: u32, index: ChunkIndex, output: Option<Output>) {
        let Some((&job, state)) = self.jobs.iter_mut().find(|(_, job)| job.number == number) else {
            return;
        };
        let Some((chunk, _)) = state.chunks.remove(&index) else { return };
        let reason = match output.as_ref().map(|output| &output.leaf) {
            Some(Leaf::Failed(note)) => bounds::cut(note.message.clone(), REASON_BYTES),
            _ => "their outputs are too long".to_owned(),
        };
        let _ = self.replies.try_send((Reply::Failed { job, chunk, reason }, output));
    }
}

impl Job {
    fn stop(&mut self, ctx: &Context, is_meant: impl Fn(u32) -> bool) {
        let stopped = self.chunks.extract_if(.., |_, (chunk, _)| is_meant(*chunk));
        ctx.node.pool.submit(Request::Stop {
            tickets: stopped.map(|(index, _)| ticket(self.number, index)).collect(),
        });
    }
}

/// Returns the messages that carry an output, or else `reply`, which then names the chunk. Blocks.
fn messages(reply: &Reply, output: Option<Output>) -> Vec<Bytes> {
    let read = |Output { leaf, blobs }: &Output| match leaf {
        Leaf::Inline(bytes) => Some(bytes.clone()),
        Leaf::Blob(name) => blobs
            .find(&name.id)
            .filter(|blob| blob.len() <= OUTPUT_BYTES as u64)
            .and_then(|blob| blob.read(0, OUTPUT_BYTES).ok()),
        Leaf::Failed(_) => None,
    };
    let (&Reply::Failed { job, chunk, .. }, Some(bytes)) = (reply, output.as_ref().and_then(read))
    else {
        return vec![framed(reply, &[])];
    };
    let (parts, last) = bytes.as_chunks::<PART_BYTES>();
    let parts = parts.iter().map(|part| framed(&Reply::Part { job, chunk }, part));
    parts.chain([framed(&Reply::Done { job, chunk, len: bytes.len() }, last)]).collect()
}
