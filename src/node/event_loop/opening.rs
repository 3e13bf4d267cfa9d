//! Starts work on jobs submitted by this node's user or announced by peers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::invitation::{Candidate, joining_time, lot};
use coordinator_free::io::Input;
use coordinator_free::{Config as MemberConfig, Invitation, Member, Resume, Tuning};
use essaim_jobs::{
    AuthorId, ChunkIndex, Diagnostic, JobId, Leaf, Manifest, ManifestError, NodeId, Signed,
};
use essaim_worker::{Author, Request};
use libp2p::Multiaddr;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::EventLoop;
use super::background::TaskEvent;
use super::diagnosis::PREPARING_AFTER;
use super::restoring::Dormant;
use crate::node::failure::NodeFailure;
use crate::node::job::{AuthorSide, JobState, OwnJob};
use crate::node::lending::admission::lacking_ability;
use crate::node::lending::governor::Lent;
use crate::node::lending::safekeeping::Safekeeping;
use crate::node::lending::weights::Place;
use crate::node::observing::diagnosis::Cause;
use crate::node::observing::outcome;
use crate::node::observing::snapshot::Traffic;
use crate::node::observing::standby::StandbyNotice;
use crate::node::running::assets::{Assets, program_of, spec};
use crate::node::running::postponed::Postponed;
use crate::node::running::prefetch::{Prefetch, PrefetchConfig};
use crate::node::running::source::{Holders, Source};
use crate::node::since_1970;
use crate::node::wire::{Announcement, AnnouncementError, AuthorLocation, VerifiedAnnouncement};
use crate::store::{KeptJob, Outputs};

/// Maximum number of queued requests to prefetch inputs for one job. The core's window of chunks is
/// smaller.
const BATCHES: usize = 8_192;
/// Age of a job's latest announcement from which on its author counts as absent. The clocks of two
/// machines may differ by less.
const SILENT_AFTER: Duration = Duration::from_secs(60);
/// Age of a new job at which a node with few connections searches the DHT for workers. A shorter
/// job would only pay for the search.
const SEARCH_AFTER: Duration = Duration::from_millis(100);

impl EventLoop {
    /// Starts work on a job submitted by this node's user.
    pub(super) async fn open_own(&mut self, own: OwnJob) {
        let assets = own.assets.clone();
        let manifest = own.manifest.clone();
        let job = manifest.body.id();
        self.reopen(job).await;
        self.node.blobs.serve(job, Arc::clone(&own.inputs));
        if let Err(error) = self.store_outputs(job, &own.outputs) {
            warn!(%error, "cannot start the thread that stores outputs");
            return;
        }
        if own.again {
            outcome::forget(&self.node.store, job).await;
        }
        let is_resumed = own.again;
        let author = AuthorSide::new(own);
        // The node may be joining the job as a worker, or be a member already.
        self.jobs.end_joining(&job);
        self.delete_dormant(job).await;
        if self.jobs.contains(&job) {
            self.end(job, None, None).await;
        }
        let location = AuthorLocation {
            job,
            node: self.node.me,
            addresses: Vec::new(),
            term: author.term,
            seq: self.node.next_announcement(),
            // Only an announcement has an end.
            until_ms: u64::MAX,
            left: false,
            collected: None,
            invitation: Invitation::default(),
        };
        self.open(&manifest, location, None, assets, Some(author)).await;
        if !is_resumed {
            self.announcer.withhold(&self.node, &mut self.jobs, job).await;
        }
        self.announcer.greet(&self.node, &self.jobs).await;
        // The job may end before it can use more peers than the connected ones. The next regular
        // announcement reaches the whole swarm, if no invitation comes before it.
        if self.jobs.get(&job).is_some_and(|state| state.member.invitation().needed > 0) {
            self.announcer.announce(&self.node, &self.jobs, job).await;
        }
        self.announcer.provide(&self.node, &self.jobs).await;
        self.send_standby_notices();
        // A peer may have connected just before the greetings were set. It is not in `connected`
        // until its event is handled, but the network layer knows it.
        let peers = self.node.net.peers().await.into_iter().map(|peer| peer.node).collect();
        self.announcer.announce_directly(&self.node, &self.jobs, &peers, job);
        if is_resumed {
            // Its members may be anywhere, and know only earlier addresses of this node.
            self.find_workers();
        } else {
            self.search_at = Some(Instant::now() + SEARCH_AFTER);
        }
    }

    /// Starts the thread that writes a job's outputs to disk. The thread runs until the job ends.
    fn store_outputs(&self, job: JobId, outputs: &Arc<Outputs>) -> std::io::Result<()> {
        let (outputs, sender) = (Arc::clone(outputs), self.tasks.sender());
        let guard = self.node.alarm.watch(NodeFailure::Outputs);
        let thread = std::thread::Builder::new().name("outputs".into());
        thread.spawn(move || {
            let _guard = guard;
            outputs.keep(|stored| {
                // The event loop may have ended.
                drop(sender.blocking_send(TaskEvent::Stored { job, stored }));
            });
        })?;
        Ok(())
    }

    /// Handles a peer's announcement of a job. Fetches the job's assets to join it, if the node is
    /// invited and free to.
    pub(super) async fn on_announcement(&mut self, from: NodeId, announcement: Announcement) {
        let (job, author) = (announcement.location.body.job, announcement.location.body.node);
        let announcement = match announcement.verify(&self.node.swarm, since_1970()) {
            Ok(verified) => verified,
            Err(AnnouncementError::Manifest(ManifestError::Version(version))) => {
                if self.may_join(&job) {
                    self.refuse_version(from, Some(job), version);
                }
                return;
            }
            Err(AnnouncementError::Over) if from == author => {
                if self.may_join(&job) {
                    self.refuse_clock(from, job);
                }
                return;
            }
            Err(error) => return debug!(from = %from.short(), %error, "announcement refused"),
        };
        if self.answer_search(&announcement) {
            return;
        }
        // Peers would take this node for the author's if it passed such an announcement on.
        let is_mine = announcement.manifest().author == self.node.owner();
        if author == self.node.me && !is_mine && self.jobs.author(&job).is_none() {
            let job = job.short();
            return debug!(%job, "announcement refused: this node is not its author's");
        }
        // Anybody can name a node as the author's, and can repeat announcements.
        let node = Some(author).filter(|author| *author == from);
        self.jobs.on_announced(&job, node, self.place_of(node));
        if self.jobs.contains(&job) {
            return self.on_author_location(announcement);
        }
        if self.contradict(from, &announcement)
            || !self.may_join(&job)
            || !self.is_invited(&announcement).await
        {
            return;
        }
        let manifest = announcement.manifest();
        let jobs = self.jobs.count_of(&manifest.author);
        let refusal = lacking_ability(manifest)
            .or_else(|| self.node.admission.refusal(&manifest.author, &manifest.options, jobs));
        if let Some(notice) = refusal {
            let author = announcement.location().node;
            return self.send_standby_notice(author, Some(job), Some(&notice));
        }
        // No job is dropped before the files have arrived, because an announcement costs nothing.
        let is_full = self.jobs.is_full() && self.to_drop_for(node, &announcement).is_none();
        if is_full || !self.make_room_to_join(node, manifest.author) {
            return self.refuse_busy(&announcement);
        }
        self.join(node, announcement);
    }

    /// Tells the author of a job that this node has no place for it.
    pub(super) fn refuse_busy(&mut self, announcement: &VerifiedAnnouncement) {
        let text = Diagnostic::new("it has too many other jobs", "it tries again later");
        let notice = StandbyNotice::new(Cause::Busy, text);
        let AuthorLocation { job, node, .. } = *announcement.location();
        self.send_standby_notice(node, Some(job), Some(&notice));
    }

    /// Returns the job that is dropped from the full table for an announced job. The announced job
    /// must be the first of its author. A few people with many jobs could otherwise use all places,
    /// even while they are absent. `node` is the author's node, if it has announced the job itself.
    fn to_drop_for(
        &self,
        node: Option<NodeId>,
        announcement: &VerifiedAnnouncement,
    ) -> Option<JobId> {
        // Peers repeat the announcements of absent authors. Their jobs would push out one another
        // again and again.
        let node = node.filter(|_| !announcement.location().left)?;
        let author = announcement.manifest().author;
        let newcomer = (author, self.place_of(Some(node)));
        let loads = self.loads(self.jobs.of_others().chain([newcomer]));
        self.jobs.to_drop_for(author, &loads)
    }

    /// Drops a job from the table if the table is full. The files of the announced job have
    /// arrived. Returns false if there is no place for it.
    pub(super) async fn make_room_for(
        &mut self,
        node: Option<NodeId>,
        announcement: &VerifiedAnnouncement,
    ) -> bool {
        if !self.jobs.is_full() {
            return true;
        }
        let Some(job) = self.to_drop_for(node, announcement) else { return false };
        info!(job = %job.short(), "a job is dropped for an author who has no other here");
        self.end(job, None, None).await;
        true
    }

    /// Stops fetching the files of another job if this node can fetch no more. Returns false if
    /// there is no place for the files of a further job.
    fn make_room_to_join(&mut self, node: Option<NodeId>, author: AuthorId) -> bool {
        if !self.jobs.is_joining_full() {
            return true;
        }
        let jobs = self.jobs.of_joining().chain([(author, node)]);
        let loads = self.loads(jobs.map(|(author, node)| (author, self.place_of(node))));
        let has_begun = |author| self.node.blobs.cache().used_by(author) > 0;
        let Some(job) = self.jobs.to_give_up_for(author, &loads, has_begun) else {
            return false;
        };
        debug!(job = %job.short(), "the files of a job are given up for another one");
        self.jobs.end_joining(&job)
    }

    /// True if this node may join a job. The node must lend cores, and must not know the job yet.
    fn may_join(&self, job: &JobId) -> bool {
        let is_known =
            self.jobs.contains(job) || self.jobs.is_joining(job) || self.jobs.has_ended(job);
        self.node.lends && !self.leaving && !is_known
    }

    /// True if this node is among the peers that an announced job can use. An absent author cannot
    /// invite more of them.
    async fn is_invited(&self, announcement: &VerifiedAnnouncement) -> bool {
        let (manifest, location) = (announcement.manifest(), announcement.location());
        let is_absent = location.left || announcement.age(since_1970()) >= SILENT_AFTER;
        let invitation = location.invitation.after_segments(manifest.first_chunk.into());
        let invitation = if is_absent { invitation.without_author() } else { invitation };
        let data = manifest.data.iter().map(|mount| mount.blob.len);
        let (program, data) = (manifest.program.len, data.fold(0, u64::saturating_add));
        let joining = if self.node.pool.is_compiled(program_of(manifest)) {
            // The earlier job has probably had the same data.
            joining_time(0, 0)
        } else {
            joining_time(program, program.saturating_add(data))
        };
        let lot = lot(&manifest.program.id, &manifest.author, &self.node.me);
        let is_neighbour = self.connected.contains(&location.node);
        // The user's machines work for one another before strangers do.
        let own = self.own_nodes.count_with(&location.node);
        let swarm = own.unwrap_or(self.connected.len() + 1);
        let mut peer = Candidate { swarm, joining, lot, is_neighbour };
        if !invitation.is_for(&peer) {
            // A larger swarm only has more peers that come first.
            return false;
        }
        if own.is_none() {
            peer.swarm = swarm.max(self.node.net.swarm_size().await);
        }
        invitation.is_for(&peer)
    }

    /// Fetches the program and data of an announced job in the background.
    fn join(&mut self, node: Option<NodeId>, announcement: VerifiedAnnouncement) {
        let location = announcement.location();
        let addresses: Vec<Multiaddr> =
            location.addresses.iter().filter_map(|text| text.as_str().parse().ok()).collect();
        // An author whose last node was this one is absent.
        let author = Some(location.node).filter(|node| *node != self.node.me);
        let others = self.connected.iter().copied().filter(|node| Some(*node) != author).collect();
        let holders = Holders { author, others, is_patient: false };
        let by = announcement.manifest().author;
        let holders = self.jobs.begin_joining(location.job, by, node, holders);
        if let Some(author) = author {
            self.report_fetching(&announcement, author);
        }
        let (blobs, net) = (Arc::clone(&self.node.blobs), self.node.net.clone());
        let payer = Some(announcement.manifest().author);
        let source = Source { blobs, net, holders, shared: true, payer };
        let program = self.recent_programs.get(announcement.manifest().program);
        self.tasks.spawn_event(async move {
            if let Some(author) = author {
                source.net.add_address(author, addresses).await;
            }
            let assets = tokio::select! {
                assets = Assets::fetch(&source, announcement.manifest(), program) => assets,
                () = source.ended() => return None,
            };
            Some(TaskEvent::Fetched { announcement: Box::new(announcement), assets })
        });
    }

    /// Tells the author of a job later that this node is still fetching the program and the data,
    /// if that takes long.
    fn report_fetching(&self, announcement: &VerifiedAnnouncement, author: NodeId) {
        let (job, manifest) = (announcement.location().job, announcement.manifest());
        let data = manifest.data.iter().map(|mount| mount.blob.len);
        let bytes = data.fold(manifest.program.len, u64::saturating_add);
        self.tasks.spawn_event(async move {
            tokio::time::sleep(PREPARING_AFTER).await;
            Some(TaskEvent::StillFetching { job, author, bytes })
        });
    }

    /// Loads the program of a job, and makes this node a member of the job.
    pub(super) async fn open(
        &mut self,
        manifest: &Signed<Manifest>,
        location: AuthorLocation,
        announcement: Option<VerifiedAnnouncement>,
        assets: Assets,
        author: Option<AuthorSide>,
    ) {
        let manifest = Arc::new(manifest.body.clone());
        let job = manifest.id();
        let number = self.jobs.take_number();
        let (name, role) = (manifest.name.as_str(), manifest.role.as_str());
        let by = manifest.author;
        info!(job = %job.short(), name, role, chunks = manifest.chunks, author = %by, "job opened");
        self.announcer.subscribe(&self.node, job, author.is_some()).await;
        let mut dormant = self.dormant.remove(&job);
        let safekeeping =
            author.is_none().then(|| self.safekeeping(&manifest, &assets, dormant.as_ref()));
        if self.node.cpus > 0 {
            let program = program_of(&manifest);
            self.idle_programs.remove(program);
            let mut spec = spec(&manifest, assets.data);
            if author.is_some() {
                spec.author = Author::Own;
            }
            // The job comes first, because the priority of the compiler depends on its author.
            self.node.pool.submit(Request::Job { job: u64::from(number), program, spec });
            self.node.pool.submit(Request::Load { program, bytes: assets.program });
        }
        let keep = self.node.admission.keep(&manifest.options);
        let node = dormant.as_ref().map_or(location.node, Dormant::stand_in);
        let copies = dormant.as_mut().map(Dormant::take_copies).unwrap_or_default();
        let member = self.new_member(&manifest, node, keep, author.as_ref(), copies);
        let author_node =
            Some(location.node).filter(|node| *node != self.node.me || author.is_some());
        let (holders, watching) = watch::channel(Holders {
            author: author_node,
            others: Vec::new(),
            is_patient: author_node.is_none(),
        });
        let payer = author.is_none().then_some(manifest.author);
        self.payers.set(number, payer);
        let prefetch = self.start_prefetch(number, &manifest, watching, payer);
        let mut state = JobState {
            number,
            manifest,
            member,
            prefetch,
            postponed: Postponed::default(),
            location,
            author_node,
            announcement,
            announced: Instant::now(),
            opened: Instant::now(),
            author_heard: Instant::now(),
            place: Place::NOWHERE,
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
            is_full: false,
            author,
        };
        if let Some(dormant) = dormant {
            dormant.resume(&mut state, self.node.me, self.node.now());
        }
        self.seek_members(&state, self.connected.iter().copied());
        self.jobs.insert(job, state);
        self.send_standby_notices();
        for peer in self.connected.iter().copied().collect::<Vec<_>>() {
            self.input(job, self.origin(peer));
            self.input(job, Input::Up(peer));
        }
    }

    /// Prepares the copy of another person's job on the disk, or continues that of an earlier run.
    fn safekeeping(
        &self,
        manifest: &Manifest,
        assets: &Assets,
        dormant: Option<&Dormant>,
    ) -> Safekeeping {
        let (home, blobs) = (&self.node.home, &self.node.blobs);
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

    /// Creates the state machine of a job. `copies` are results of an earlier run of this node.
    fn new_member(
        &self,
        manifest: &Manifest,
        author_node: NodeId,
        author_silence: Duration,
        author: Option<&AuthorSide>,
        copies: Vec<(ChunkIndex, Leaf)>,
    ) -> Member {
        let chunks = manifest.chunks;
        let longest_chunk = Duration::from_millis(manifest.options.limits.millis);
        // This node may have dropped the job before. Its peers ignore numbers that they have seen,
        // and get less than one message per millisecond from it.
        let uptime_ms = self.node.now().as_millis().min(u32::MAX.into()) as u64;
        let config = MemberConfig {
            job: manifest.id(),
            chunks,
            me: self.node.me,
            keypair: self.node.keypair.clone(),
            author_node,
            author: manifest.author,
            author_key: author.map(|author| author.key.clone()),
            engine: self.node.engine_tag.clone(),
            trust: manifest.options.trust,
            copies: manifest.options.copies,
            // The member gets threads once the program is compiled.
            threads: 0,
            will_run: self.node.cpus > 0,
            seed: rand::random(),
            incarnation: self.node.incarnation + uptime_ms,
            retries: manifest.options.retries,
            bears: manifest.options.halt.tolerated_failures(),
            resume: author
                .map_or(Resume { results: copies, ..Resume::default() }, AuthorSide::resume),
            distrusted: author.map_or_else(Vec::new, |author| author.distrusted.clone()),
            credible: author.map_or_else(Vec::new, |author| author.credible.clone()),
            tuning: Tuning { author_silence, longest_chunk, ..Tuning::default() },
        };
        let mut member = Member::new(config, self.node.now());
        member.set_input_bytes(author.map_or(0, |author| author.inputs.mean_bytes()));
        member
    }

    fn start_prefetch(
        &self,
        number: u32,
        manifest: &Arc<Manifest>,
        holders: watch::Receiver<Holders>,
        payer: Option<AuthorId>,
    ) -> Prefetch {
        let (blobs, net) = (Arc::clone(&self.node.blobs), self.node.net.clone());
        let config = PrefetchConfig {
            number,
            manifest: Arc::clone(manifest),
            source: Source { blobs, net, holders, shared: true, payer },
            budgets: self.tasks.input_budgets(),
            pool: Arc::clone(&self.node.pool),
            lost: self.tasks.lost_inputs(),
            window: BATCHES,
        };
        Prefetch::start(config, self.node.alarm.watch(NodeFailure::Prefetch))
    }

    /// Handles a change in the number of cores that this node lends.
    pub(super) async fn on_lent(&mut self) {
        let Lent { cores, why } = *self.lent.borrow_and_update();
        info!(lent = cores, of = self.node.cpus, ?why, "cores lent");
        self.share_threads();
        if self.node.lends {
            self.send_standby_notices();
            self.advertise().await;
        }
    }
}
