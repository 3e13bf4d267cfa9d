//! Opens jobs: makes this node a member of a job that its user has submitted, that a peer has
//! announced, or that an earlier run has kept.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Input;
use coordinator_free::{Config as MemberConfig, Invitation, Member, Resume, Tuning};
use essaim_jobs::native::Native;
use essaim_jobs::step::STEPS_PER_JOB;
use essaim_jobs::{AuthorId, ChunkIndex, Leaf, Manifest, Mount, NodeId, Purpose, Signed, bounds};
use essaim_store::KeptJob;
use essaim_store::checkpoints::remains_of;
use essaim_view::source::first_edit;
use essaim_worker::Author;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{Instrument, info, warn};

use super::context::Context;
use super::restoring::{self, Dormant};
use super::{EventLoop, files, outputs};
use crate::failure::NodeFailure;
use crate::job::{AuthorSide, JobState};
use crate::lending::admission::native_refusal;
use crate::lending::safekeeping::Safekeeping;
use crate::lending::weights::AuthorPlace;
use crate::observing::outcome;
use crate::observing::snapshot::Traffic;
use crate::running::assets::{Assets, packed_view, program_of, spec};
use crate::running::checkpoints::Checkpoints;
use crate::running::input_watch::WatchedBlob;
use crate::running::postponed::Postponed;
use crate::running::prefetch::{Prefetch, PrefetchConfig};
use crate::running::source::{BlobSource, Holders, near_bytes};
use crate::spans;
use crate::views::Recourse;
use crate::wire::{AuthorLocation, VerifiedAnnouncement};

/// Maximum number of queued requests to prefetch inputs for one job. The core's window of chunks is
/// smaller.
const BATCHES: usize = 8_192;
/// Longest time for which a silent member is awaited if its chunks have checkpoints.
const WITH_CHECKPOINTS: Duration = Duration::from_secs(60);
/// Time for which an open job with long native steps waits for its author, in seconds.
const STEPS_KEPT: u32 = essaim_jobs::step::STEP_KEPT.as_secs() as u32;

impl EventLoop {
    /// Starts work on a job submitted by this node's user.
    pub(super) async fn open_own(&mut self, author: AuthorSide, assets: Assets) {
        let manifest = author.manifest.clone();
        let is_resumed = author.again;
        let job = manifest.body.id();
        self.ends.reopen(&self.ctx, job).await;
        self.ctx.node.blobs.serve(job, Arc::clone(&author.inputs));
        if let Err(error) = outputs::store(&self.ctx, job, &author.outputs) {
            warn!(%error, "cannot start the thread that stores outputs");
            return;
        }
        if is_resumed {
            outcome::forget(&self.ctx.node.store, job).await;
        }
        // `essaim peers --mine` may have changed them.
        if let Ok(named) = self.ctx.node.store.own_peers() {
            self.ctx.peers.own.named = named;
        }
        // The node may be joining the job as a worker, or be a member already.
        self.ctx.jobs.end_joining(&job);
        self.dormant.delete(job).await;
        if self.ctx.jobs.contains(&job) {
            self.end(job, None, None).await;
        }
        let location = AuthorLocation {
            job,
            node: self.ctx.node.me,
            addresses: Vec::new(),
            term: author.term,
            seq: self.ctx.node.next_announcement(),
            // Only an announcement has an end.
            until_ms: u64::MAX,
            left: false,
            collected: None,
            invitation: Invitation::default(),
        };
        self.open(&manifest, location, None, assets, Some(author)).await;
        if !is_resumed {
            self.announcer.withhold(&mut self.ctx, job).await;
        }
        self.announcer.greet(&self.ctx).await;
        // The job may end before it can use more peers than the connected ones. The next regular
        // announcement reaches the whole swarm, if no invitation comes before it.
        if self.ctx.jobs.get(&job).is_some_and(|state| state.member.invitation().needed > 0) {
            self.announcer.announce(&self.ctx, job).await;
        }
        self.announcer.provide(&self.ctx).await;
        self.standby.send_all(&mut self.ctx);
        // A peer may have connected just before the greetings were set. It is not in `connected`
        // until its event is handled, but the network layer knows it.
        let peers = self.ctx.node.net.peers().await.into_iter().map(|peer| peer.node).collect();
        self.announcer.announce_directly(&self.ctx, &peers, job);
        if is_resumed {
            // Its members may be anywhere, and know only earlier addresses of this node.
            self.search.find_workers(&self.ctx, &self.ends);
        } else {
            self.search.plan();
        }
    }

    /// Opens the jobs of this swarm that earlier runs of this node have kept for absent authors.
    pub(super) async fn restore(&mut self) {
        // The programs and data get their space first, as they did when the jobs were joined.
        for (dormant, assets) in self.dormant.read(&self.ctx, &self.ends).await {
            if let Some(announcement) = self.dormant.admit(dormant).await
                && let Some(assets) = assets
                && !self.ctx.jobs.is_full()
            {
                self.open_announced(announcement, assets).await;
            }
        }
    }

    /// Opens a job of another node, whose program and data are here.
    pub(super) async fn open_announced(
        &mut self,
        announcement: VerifiedAnnouncement,
        assets: Assets,
    ) {
        let manifest = announcement.manifest().as_signed().clone();
        let location = announcement.location().clone();
        let span = spans::job(location.job);
        self.open(&manifest, location, Some(announcement), assets, None).instrument(span).await;
    }

    /// Loads the program of a job, and makes this node a member of the job.
    async fn open(
        &mut self,
        manifest: &Signed<Manifest>,
        location: AuthorLocation,
        announcement: Option<VerifiedAnnouncement>,
        assets: Assets,
        author: Option<AuthorSide>,
    ) {
        let manifest = Arc::new(manifest.body.clone());
        let job = manifest.id();
        let number = self.ctx.jobs.take_number();
        let name = manifest.description.name.as_str();
        let role = manifest.description.purpose.role().as_str();
        let by = manifest.author;
        info!(name, role, chunks = manifest.chunks, author = %by, "job opened");
        match &announcement {
            Some(announcement) => self.announcer.on_joined(&self.ctx, announcement).await,
            None => self.announcer.subscribe(&self.ctx, job).await,
        }
        let mut dormant = self.dormant.take(job);
        let safekeeping =
            author.is_none().then(|| safekeeping(&self.ctx, &manifest, &assets, dormant.as_ref()));
        let cores = self.cores.own(&self.ctx).max(self.ctx.node.cpus);
        let description = &manifest.description;
        let refusal =
            native_refusal(self.ctx.node.native.as_deref(), &manifest, cores, author.is_some());
        let native = description.program.native();
        let is_real = author.is_some() && native.is_some_and(Native::is_real_at_home);
        let run = description.program.run().filter(|_| is_real);
        let mut will_run = self.ctx.node.cpus > 0 && refusal.is_none();
        if let Some((run, author)) = run.zip(author.as_ref())
            && description.program.has_snapshot()
        {
            // An author that submits such a job is about to leave. An edited script would give other results here.
            will_run &= author.again && first_edit(self.ctx.node.views.home(), run).is_none();
        }
        let has_pack = native.is_some_and(|native| !native.is_live()) && !is_real;
        let pack = has_pack.then(|| packed_view(&assets.data));
        let mut spec = spec(&manifest, &assets.data);
        if let Some(author) = &author {
            spec.author = Author::Own;
            let data = manifest.description.data.iter();
            let watched = |Mount { blob, .. }: &Mount| {
                Some(WatchedBlob::unverified(*blob, author.inputs.find(&blob.id)?))
            };
            self.ctx.node.input_watch.watch((number, None), data.filter_map(watched).collect());
        }
        let mut fitted = spec.clone();
        files::fit_to_machine(&self.ctx, &mut fitted);
        let keep = self.ctx.node.admission.keep(&manifest.description.options);
        let node = dormant.as_ref().map_or(location.node, Dormant::stand_in);
        let copies = dormant.as_mut().map(Dormant::take_copies).unwrap_or_default();
        let is_needed = location.invitation.needed > 0;
        let mut member =
            new_member(&self.ctx, &manifest, node, author.as_ref(), copies, will_run, is_needed);
        if self.tabs.are_trusted() {
            member.trust_helpers();
        }
        let author_node =
            Some(location.node).filter(|node| *node != self.ctx.node.me || author.is_some());
        let (holders, watching) = watch::channel(Holders {
            author: author_node,
            others: Vec::new(),
            is_patient: author_node.is_none(),
        });
        let payer = author.is_none().then_some(manifest.author);
        self.quota_owners.add(number, payer, near_bytes(&manifest));
        let remains = (description.is_native() && !manifest.is_open()).then(|| {
            let shelf = Arc::clone(&self.ctx.node.shelf);
            let net = self.ctx.node.net.clone();
            let remains =
                Checkpoints::open(remains_of(job), manifest.chunks, shelf, net, watching.clone());
            Arc::new(remains.for_author_alone())
        });
        let (prefetch, checkpoints) =
            start_prefetch(&self.ctx, number, &manifest, watching, payer, pack);
        let recourse = Recourse {
            can_run_here: will_run,
            may_repeat: description.options.retries > 0,
            has_snapshot: description.program.has_snapshot(),
        };
        let served = run.map(|run| self.ctx.node.views.serve(run, job, None, recourse));
        let footprints = author.as_ref().and_then(|author| author.outputs.runs().footprints());
        if let Some((served, file)) = served.as_ref().zip(footprints) {
            served.0.keep_footprints(&file);
        }
        let mut state = JobState {
            has_trusted_steps: has_trusted_steps(&self.ctx, &manifest),
            served,
            recourse,
            number,
            program: program_of(&manifest),
            spec: fitted,
            manifest,
            member,
            prefetch,
            postponed: Postponed::default(),
            checkpoints,
            remains,
            long_runs: Default::default(),
            was_left: location.left,
            location,
            author_node,
            announcement,
            announced: Instant::now(),
            opened: Instant::now(),
            author_heard: Instant::now(),
            place: AuthorPlace::NOWHERE,
            keep,
            holders,
            held: assets.held,
            kept: HashMap::new(),
            custody: BTreeSet::new(),
            keeping: false,
            safekeeping,
            traffic: Traffic::default(),
            ready: false,
            has_run: false,
            is_paused: false,
            is_full: false,
            author,
        };
        if will_run {
            self.programs.load(&self.ctx, &state, &assets.program);
        }
        self.tabs.on_open(&self.ctx, &state, assets.program, spec);
        if let Some(dormant) = dormant {
            dormant.resume(&mut state, self.ctx.node.me, self.ctx.node.now());
        }
        restoring::seek_members(&self.ctx, &state, self.ctx.peers.connected().iter().copied());
        self.ctx.jobs.insert(job, state);
        self.standby.send_all(&mut self.ctx);
        for peer in self.ctx.peers.connected().iter().copied().collect::<Vec<_>>() {
            self.ctx.input(job, self.ctx.peers.origin(peer));
            self.ctx.input(job, Input::Up(peer));
        }
        if let Some(notice) = refusal
            && self.ctx.node.cpus > 0
        {
            self.refuse(job, &notice);
        }
    }
}

/// Prepares the copy of another person's job on the disk, or continues that of an earlier run.
fn safekeeping(
    ctx: &Context,
    manifest: &Manifest,
    assets: &Assets,
    dormant: Option<&Dormant>,
) -> Safekeeping {
    let home = &ctx.node.home;
    let blobs = &ctx.node.blobs;
    let files = dormant.map(|dormant| Arc::clone(&dormant.files)).unwrap_or_else(|| {
        let files = Arc::new(KeptJob::new(home, blobs.cache(), manifest.id(), manifest.author));
        blobs.serve_kept(&files);
        files
    });
    let program = match &assets.program {
        essaim_worker::Input::Bytes(bytes) => Some(bytes.clone()),
        essaim_worker::Input::File(_) => None,
    };
    Safekeeping::new(files, program)
}

fn has_trusted_steps(ctx: &Context, Manifest { description, .. }: &Manifest) -> bool {
    description.purpose == Purpose::Steps
        && ctx.node.net.swarm().is_private()
        && !description.options.are_results_checked()
}

/// Creates the state machine of a job. `copies` are results of an earlier run of this node.
fn new_member(
    ctx: &Context,
    manifest: &Manifest,
    author_node: NodeId,
    author: Option<&AuthorSide>,
    copies: Vec<(ChunkIndex, Leaf)>,
    will_run: bool,
    is_needed: bool,
) -> Member {
    let description = &manifest.description;
    let (tuning, chunks) = match description.purpose {
        Purpose::Steps => (Tuning::open(), STEPS_PER_JOB),
        _ => (Tuning::default(), manifest.chunks),
    };
    // A long step outlasts a night in which its author's machine sleeps. The node drops a job with short ones earlier.
    let has_native_steps = description.purpose == Purpose::Steps && description.is_native();
    let keep_seconds =
        if has_native_steps { Some(STEPS_KEPT) } else { description.options.keep_seconds };
    let author_silence =
        ctx.node.admission.keep(&essaim_jobs::JobOptions { keep_seconds, ..description.options });
    let longest_chunk =
        Duration::from_millis(description.options.limits.millis.unwrap_or(bounds::CHUNK_MILLIS));
    // This node may have dropped the job before. Its peers ignore numbers that they have seen,
    // and get less than one message per millisecond from it.
    let uptime_ms = ctx.node.now().as_millis().min(u32::MAX.into()) as u64;
    let mut tuning = Tuning { author_silence, longest_chunk, is_needed, ..tuning };
    if has_trusted_steps(ctx, manifest) {
        // The output of a step is shown while it runs, so a copy would show it twice.
        tuning.duplicators = 0;
    }
    if let Some(native) = description.program.native() {
        tuning.is_reproducible = false;
        let is_live = native.is_live();
        tuning.is_last_resort = description.program.has_snapshot() && author.is_some();
        tuning.are_runs_binding =
            (is_live || tuning.is_last_resort) && author.is_some() && will_run;
        tuning.duplicators *= u8::from(native.speculates && !is_live);
    }
    let own_copies = Resume { results: copies, ..Resume::default() };
    let config = MemberConfig {
        job: manifest.id(),
        chunks,
        me: ctx.node.me,
        keypair: ctx.node.keypair.clone(),
        author_node,
        author: manifest.author,
        author_key: author.map(|author| author.key.clone()),
        engine: ctx.node.engine_tag.clone(),
        trust: description.options.trust,
        copies: description.options.copies,
        // The member gets threads once the program is compiled.
        threads: 0,
        will_run: will_run && !tuning.is_last_resort,
        seed: rand::random(),
        incarnation: ctx.node.incarnation + uptime_ms,
        retries: description.options.retries,
        bears: description.options.halt.tolerated_failures(),
        wrong_below: author.and_then(|author| author.outputs.runs().wrong_below()),
        resume: author.map_or(own_copies, |author| author.resume(ctx.node.me)),
        distrusted: author.map_or_else(Vec::new, |author| author.distrusted.clone()),
        credible: author.map_or_else(Vec::new, |author| author.credible.clone()),
        tuning,
    };
    let mut member = Member::new(config, ctx.node.now());
    if !description.program.checkpoint().is_empty() {
        member.limit_patience(WITH_CHECKPOINTS);
    }
    if crate::explanations::are_wanted() {
        member.record_decisions();
    }
    member.set_input_bytes(manifest.input_bytes);
    for (node, chunks) in author.iter().flat_map(|author| &author.holders) {
        member.add_holder(*node, chunks.clone());
    }
    if author.is_some_and(|author| author.inputs.cutting().is_some()) {
        member.bear_limits();
    }
    member
}

fn start_prefetch(
    ctx: &Context,
    number: u32,
    manifest: &Arc<Manifest>,
    holders: watch::Receiver<Holders>,
    payer: Option<AuthorId>,
    pack: Option<essaim_worker::Held>,
) -> (Prefetch, Option<Arc<Checkpoints>>) {
    let checkpoints = (!manifest.description.program.checkpoint().is_empty()).then(|| {
        let chunks = if manifest.is_open() { STEPS_PER_JOB } else { manifest.chunks };
        let shelf = Arc::clone(&ctx.node.shelf);
        Arc::new(Checkpoints::open(
            manifest.id(),
            chunks,
            shelf,
            ctx.node.net.clone(),
            holders.clone(),
        ))
    });
    let source = BlobSource::shared(&ctx.node.blobs, &ctx.node.net, holders, payer);
    let config = PrefetchConfig {
        number,
        manifest: Arc::clone(manifest),
        source: BlobSource { near_bytes: near_bytes(manifest), ..source },
        views: Arc::clone(&ctx.node.views),
        pack,
        checkpoints: checkpoints.clone(),
        host: ctx.node.native.clone(),
        budgets: ctx.tasks.input_budgets.clone(),
        pool: Arc::clone(&ctx.node.pool),
        input_watch: ctx.node.input_watch.clone(),
        lost: ctx.tasks.lost_sender.clone(),
        window: BATCHES,
    };
    (Prefetch::start(config, ctx.node.alarm.watch(NodeFailure::Prefetch)), checkpoints)
}
