//! Restores the jobs that earlier runs of this node have kept for absent authors.
//!
//! Leases are not saved. A restored member behaves like one at the last node of an absent author:
//! it adopts the chunks that no living member holds. So the job goes on, whichever members return.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::Member;
use coordinator_free::io::Input;
use coordinator_free::message::Message;
use essaim_base::blob::Pieces;
use essaim_jobs::{BlobRef, ChunkIndex, JobId, Leaf, Manifest, NodeId};
use essaim_store::{BlobCache, CachedBlob, CompleteBlob, KeptJob, KeptResult};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tracing::{info, warn};

use super::context::Context;
use super::ends::Ends;
use super::saving::delete;
use crate::authoring::survey::record_request;
use crate::job::JobState;
use crate::lending::safekeeping::{Header, header_key};
use crate::running::assets::Assets;
use crate::running::source::{BlobSource, Holders, LARGE_BYTES};
use crate::since_1970;
use crate::wire::VerifiedAnnouncement;

/// Jobs on the disk that are not open. They belong to another swarm, this node lends no cores to
/// others, or their programs or data have to be fetched again.
#[derive(Default)]
pub(super) struct DormantJobs(HashMap<JobId, Dormant>);

/// Job of an absent author that was read from the disk.
pub(super) struct Dormant {
    pub(super) files: Arc<KeptJob>,
    announcement: VerifiedAnnouncement,
    header: Header,
    results: Vec<KeptResult>,
}

impl Dormant {
    /// Verifies the header of a job. Returns `None` if it is not valid, or not any more.
    fn new(files: &Arc<KeptJob>, header: Header) -> Option<Dormant> {
        let announcement = header.announcement.clone().verify_stored(since_1970()).ok()?;
        Some(Dormant { files: Arc::clone(files), announcement, header, results: Vec::new() })
    }

    fn absent_for(&self) -> Duration {
        since_1970().saturating_sub(Duration::from_millis(self.header.heard_ms))
    }

    /// Returns a name for the author's node that no real node has. The member must take the saved
    /// state from the author, even if the author's node was this one.
    pub(super) fn stand_in(&self) -> NodeId {
        NodeId(self.announcement.manifest().author.0)
    }

    /// Removes and returns the results whose engine is not known to be this node's.
    pub(super) fn take_copies(&mut self) -> Vec<(ChunkIndex, Leaf)> {
        let copies = self.results.extract_if(.., |result| result.run.is_none());
        copies.map(|result| (result.chunk, result.leaf)).collect()
    }

    /// Continues a job that has just been opened from the saved state. Its member was created with
    /// [`Dormant::stand_in`] and [`Dormant::take_copies`]. `me` is this node.
    pub(super) fn resume(self, state: &mut JobState, me: NodeId, now: Duration) {
        let has_news = state.location.is_after(self.announcement.location());
        let is_absent = !has_news || state.location.left;
        if !has_news {
            let heard = Instant::now().checked_sub(self.absent_for());
            state.author_heard = heard.unwrap_or(state.author_heard);
        }
        state.has_run = !self.results.is_empty();
        state.custody = self.files.custody().into_iter().collect();
        if let Some(keeping) = &mut state.safekeeping {
            keeping.is_restored = is_absent;
            keeping.fellows = self.header.fellows.clone();
        }
        self.replay(&mut state.member, now);
        state.member.handle(now, Input::Author(if is_absent { me } else { state.location.node }));
    }

    /// Passes the events to a new member that have led to the saved state: the author's statements,
    /// and the runs of this node. The runs thus keep their engine, and count for the author's
    /// checks.
    fn replay(self, member: &mut Member, now: Duration) {
        let from = self.stand_in();
        let Header { seals, bans, .. } = self.header;
        let message = Message::Ledger { seals, bans, records: Vec::new() };
        member.handle(now, Input::Message { from, message });
        if !self.results.is_empty() {
            // Other members do not adopt chunks that this one holds.
            let chunks = self.results.iter().map(|result| result.chunk).collect();
            member
                .handle(now, Input::Message { from, message: Message::Assign { ask: 0, chunks } });
            let runs = self.results.iter().filter_map(|result| result.run);
            let (cpu_micros, wall_micros) = runs
                .fold((0, 0), |(cpu, wall), run| (cpu + run.cpu_micros, wall + run.wall_micros));
            let results = self.results.into_iter().map(|kept| (kept.chunk, kept.leaf)).collect();
            member.handle(now, Input::Finished { results, cpu_micros, wall_micros });
        }
        // The member has only answered the stand-in.
        while member.poll().is_some() {}
    }
}

impl DormantJobs {
    /// Reads the jobs that earlier runs of this node have kept. Deletes jobs that are over, and those
    /// that the owner's present rules do not allow. Returns the others of a node that lends cores,
    /// each with its program and data if it can be opened. They are to be passed to [`Self::admit`].
    pub(super) async fn read(
        &mut self,
        ctx: &Context,
        ends: &Ends,
    ) -> Vec<(Dormant, Option<Assets>)> {
        let home = ctx.node.home.clone();
        let cache = Arc::clone(ctx.node.blobs.cache());
        // The jobs with the key of another swarm stay: the node may return there.
        let key = header_key(&ctx.node.net.swarm());
        let all = spawn_blocking(move || KeptJob::all(&home, &cache, key.as_ref()));
        let all = all.await.unwrap_or_default();
        let mut found = Vec::new();
        for (files, header) in all {
            let files = Arc::new(files);
            match Header::decode(&header).and_then(|header| Dormant::new(&files, header)) {
                Some(dormant) => found.push(dormant),
                None => delete(files).await,
            }
        }
        // The owner's limits affect the jobs of the longest absent authors first.
        found.sort_by_key(Dormant::absent_for);
        let mut allowed: Vec<(Dormant, Option<Assets>)> = Vec::new();
        for mut dormant in found {
            let job = dormant.announcement.location().job;
            let is_known = self.0.contains_key(&job)
                || allowed.iter().any(|(other, _)| other.announcement.location().job == job);
            if is_known || is_over(ctx, ends, &dormant) || is_refused(ctx, &dormant, &allowed) {
                info!(job = %job.short(), "a job on the disk is over, or not allowed any more");
                delete(dormant.files).await;
            } else if !ctx.node.lends {
                // The rules of this command are not those under which the owner lends the machine.
                self.0.insert(job, dormant);
            } else {
                match read_files(ctx, &mut dormant).await {
                    Ok(assets) => allowed.push((dormant, assets)),
                    Err(error) => warn!(job = %job.short(), %error, "a job cannot be restored"),
                }
            }
        }
        allowed
    }

    /// Reserves the disk space of a job that was read, and returns its announcement. Deletes the job
    /// if there is no space.
    pub(super) async fn admit(&mut self, dormant: Dormant) -> Option<VerifiedAnnouncement> {
        let announcement = dormant.announcement.clone();
        let files = Arc::clone(&dormant.files);
        let job = announcement.location().job;
        if let Ok(Err(error)) = spawn_blocking(move || files.occupy()).await {
            warn!(job = %job.short(), %error, "a job on the disk is deleted");
            delete(dormant.files).await;
            return None;
        }
        self.0.insert(job, dormant);
        Some(announcement)
    }

    /// Removes and returns a job that is being opened.
    pub(super) fn take(&mut self, job: JobId) -> Option<Dormant> {
        self.0.remove(&job)
    }

    /// Deletes the jobs whose authors have been absent for too long, or have closed them.
    pub(super) async fn delete_overdue(&mut self, ctx: &Context, ends: &Ends) {
        let over = self.0.iter().filter(|(_, dormant)| is_over(ctx, ends, dormant));
        for job in over.map(|(job, _)| *job).collect::<Vec<_>>() {
            self.delete(job).await;
        }
    }

    /// Deletes a job on the disk, if it is not open.
    pub(super) async fn delete(&mut self, job: JobId) {
        if let Some(dormant) = self.take(job) {
            delete(dormant.files).await;
        }
    }
}

/// True if the author has closed a job on the disk, or has been absent for too long.
fn is_over(ctx: &Context, ends: &Ends, dormant: &Dormant) -> bool {
    let keep = ctx.node.admission.keep(&dormant.announcement.manifest().description.options);
    ends.has_ended(&dormant.announcement.location().job) || dormant.absent_for() >= keep
}

/// True if the owner's rules do not allow a job on the disk beside the jobs `allowed`.
fn is_refused(ctx: &Context, dormant: &Dormant, allowed: &[(Dormant, Option<Assets>)]) -> bool {
    let Manifest { author, swarm, .. } = &**dormant.announcement.manifest();
    let options = &dormant.announcement.manifest().description.options;
    let others = allowed.iter().map(|(other, _)| other.announcement.manifest());
    let jobs = others.filter(|other| other.author == *author && other.swarm == *swarm).count();
    let is_here = ctx.node.lends && *swarm == ctx.node.swarm;
    is_here && ctx.node.admission.refusal(author, options, jobs).is_some()
}

/// Reads the results of a job on the disk. Returns its program and data, if they are complete and
/// the job belongs to this swarm.
async fn read_files(ctx: &Context, dormant: &mut Dormant) -> io::Result<Option<Assets>> {
    let files = Arc::clone(&dormant.files);
    let engine = ctx.node.engine_tag.clone();
    let results = spawn_blocking(move || files.read(&engine)).await??;
    let manifest = Manifest::clone(dormant.announcement.manifest());
    if manifest.swarm != ctx.node.swarm {
        return Ok(None);
    }
    dormant.results = results;
    let blobs = Arc::clone(&ctx.node.blobs);
    let files = Arc::clone(&dormant.files);
    blobs.serve_kept(&files);
    let cache = Arc::clone(blobs.cache());
    let described = manifest.clone();
    let Some(_held) = spawn_blocking(move || open_assets(&cache, &files, &described)).await? else {
        return Ok(None);
    };
    let net = ctx.node.net.clone();
    let holders = watch::channel(Holders::default()).1;
    let source = BlobSource::shared(&blobs, &net, holders, Some(manifest.author));
    Ok(Assets::fetch(&source, &manifest, None).await.ok())
}

/// Asks peers if they are members of a job whose author is absent. The author would otherwise
/// introduce the members to each other.
pub(super) fn seek_members(ctx: &Context, state: &JobState, peers: impl Iterator<Item = NodeId>) {
    if state.author.is_none() && state.is_author_absent() {
        let is_unknown = |peer: &NodeId| state.member.ledger().record(peer).is_none();
        for peer in peers.filter(is_unknown) {
            ctx.node.post(peer, &record_request(state.location.job, Some(peer)));
        }
    }
}

/// Searches for the former members of restored jobs that are not finished.
pub(super) fn seek_former_members(ctx: &Context) {
    for state in ctx.jobs.states().filter(|state| state.is_restored()) {
        if let Some(keeping) = &state.safekeeping
            && !state.member.has_all_results()
        {
            seek_members(ctx, state, keeping.fellows.iter().copied());
        }
    }
}

/// Opens the data files of a job in the cache, and its program if only the cache has it. Returns
/// `None` unless the program and all data are on the disk. Blocks the thread.
fn open_assets(
    cache: &Arc<BlobCache>,
    files: &KeptJob,
    manifest: &Manifest,
) -> Option<Vec<Arc<CachedBlob>>> {
    let open = |name: BlobRef| {
        let cached = cache.open(Some(manifest.author), name).ok()?;
        if !cached.is_complete() {
            // The cache has lost the file, but it may be in custody.
            let kept = CompleteBlob::new(name, files.find(&name.id)?).ok()?;
            for piece in kept.have().difference(&cached.have()).iter() {
                cached.write(piece, &kept.encode(piece).ok()?).ok()?;
            }
        }
        Some(cached)
    };
    let program = Some(manifest.code).filter(|name| files.find(&name.id).is_none());
    if program.is_some_and(|name| name.len <= LARGE_BYTES) {
        return None;
    }
    manifest.description.data.iter().map(|mount| mount.blob).chain(program).map(open).collect()
}
