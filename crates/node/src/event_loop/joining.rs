//! Joins the jobs that peers announce: decides if this node takes part, and fetches the files.

use coordinator_free::invitation::{Candidate, joining_time, lot};
use essaim_jobs::{AuthorId, BlobRef, Diagnostic, JobId, NodeId};
use essaim_store::NoRoom;
use libp2p::Multiaddr;
use tracing::{debug, info, warn};

use super::accounts::Accounts;
use super::context::{Context, TaskEvent};
use super::programs::Programs;
use super::status::printable;
use super::{EventLoop, absent_author};
use crate::lending::admission::{endless_refusal, native_refusal};
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::running::assets::{Assets, program_of};
use crate::running::source::{BlobError, BlobSource, Holders};
use crate::since_1970;
use crate::spans;
use crate::tuning::TUNING;
use crate::wire::{Announcement, AnnouncementError, VerifiedAnnouncement};

impl EventLoop {
    /// Handles a peer's announcement of a job. Fetches the job's assets to join it, if the node is
    /// invited and free to.
    pub(super) async fn on_announcement(&mut self, from: NodeId, announcement: Announcement) {
        let job = announcement.location.body.job;
        let author = announcement.location.body.node;
        let announcement = match announcement.verify(&self.ctx.node.swarm, since_1970()) {
            Ok(verified) => verified,
            Err(AnnouncementError::Over) if from == author => {
                if self.may_join(&job) {
                    self.standby.refuse_clock(&self.ctx, from, job);
                }
                return;
            }
            Err(error) => return debug!(%error, "announcement refused"),
        };
        if announcement.manifest().is_native() && !self.ctx.node.net.swarm().is_private() {
            return debug!("announcement refused: a public swarm has no native jobs");
        } else if self.search.answer(&announcement) {
            return;
        }
        // Peers would take this node for the author's if it passed such an announcement on.
        let is_mine = announcement.manifest().author == self.ctx.node.owner();
        if author == self.ctx.node.me && !is_mine && self.ctx.jobs.author(&job).is_none() {
            return debug!("announcement refused: this node is not its author's");
        }
        // Anybody can name a node as the author's, and can repeat announcements.
        let node = Some(author).filter(|author| *author == from);
        self.ctx.jobs.on_announced(&job, node, self.ctx.peers.place_of(node));
        if self.ctx.jobs.contains(&job) {
            return absent_author::on_author_location(&mut self.ctx, announcement);
        }
        self.ends.on_announced(announcement.location());
        if self.ends.contradict(&mut self.ctx, from, &announcement) || !self.may_join(&job) {
            return;
        }
        let manifest = announcement.manifest();
        self.work.meet(manifest.author, name_of(&self.ctx, node));
        // The author learns at once which of its machines lack something.
        let native =
            native_refusal(self.ctx.node.native.as_deref(), manifest, self.ctx.node.cpus, false);
        if native.is_none() && !is_invited(&self.ctx, &announcement).await {
            return debug!("a job is not joined: its invitation does not reach this node");
        }
        let jobs = self.ctx.jobs.count_of(&manifest.author);
        let stopped = self.ctx.node.stopped.contains(&job).then(|| {
            StandbyNotice::of(
                Cause::Refuses,
                "its owner has stopped this job there",
                "ask its owner",
            )
        });
        let options = manifest.description.options;
        let refusal = native
            .or(stopped)
            .or_else(|| endless_refusal(&options, self.ctx.node.net.swarm().is_private()))
            .or_else(|| self.ctx.node.admission.refusal(&manifest.author, &options, jobs));
        if let Some(notice) = refusal {
            let author = announcement.location().node;
            return self.standby.send(&self.ctx, author, job, Some(&notice));
        }
        // No job is dropped before the files have arrived, because an announcement costs nothing.
        let is_full = self.ctx.jobs.is_full()
            && to_drop_for(&self.ctx, &self.accounts, node, &announcement).is_none();
        if is_full || !make_room_to_join(&mut self.ctx, &self.accounts, node, manifest.author) {
            return self.standby.refuse_busy(&self.ctx, &announcement);
        }
        debug!("a job is joined: it invites this node, which fetches its files");
        // The files may come from other peers than the announcement.
        spans::job(job).in_scope(|| join(&mut self.ctx, &self.programs, node, announcement));
    }

    /// True if this node may join a job. The node must lend cores, and must not know the job yet.
    fn may_join(&self, job: &JobId) -> bool {
        let is_known = self.ctx.jobs.contains(job)
            || self.ctx.jobs.is_joining(job)
            || self.ends.has_ended(job);
        self.ctx.node.lends && !self.leaving && !is_known
    }

    /// Joins a job after its program and data were fetched.
    pub(super) async fn on_assets(
        &mut self,
        announcement: VerifiedAnnouncement,
        assets: Result<Assets, BlobError>,
    ) {
        let job = announcement.location().job;
        let node = self.ctx.jobs.announcer(&job);
        if !self.ctx.jobs.end_joining(&job) {
            // The author has opened the job at this node meanwhile.
            return;
        }
        if self.ends.end_of(&announcement).is_some() {
            return debug!("its author has closed it meanwhile");
        }
        match assets {
            Ok(_)
                if self.leaving
                    || !self.ctx.node.admission.serves(&announcement.manifest().author) => {}
            Ok(assets) => {
                if self.ctx.jobs.is_full() {
                    let dropped = to_drop_for(&self.ctx, &self.accounts, node, &announcement);
                    let Some(dropped) = dropped else {
                        return self.standby.refuse_busy(&self.ctx, &announcement);
                    };
                    info!(dropped = %dropped.short(), "a job is dropped for an author who has no other here");
                    self.end(dropped, None, None).await;
                }
                self.status.on_joined();
                // The name may have arrived after the announcement.
                self.work.meet(announcement.manifest().author, name_of(&self.ctx, node));
                if let essaim_worker::Input::Bytes(program) = &assets.program {
                    self.programs.remember(announcement.manifest().code, program.clone());
                }
                self.open_announced(announcement, assets).await;
                self.ctx.jobs.on_announced(&job, node, self.ctx.peers.place_of(node));
            }
            // The next announcement of the job starts another attempt.
            Err(error) => {
                warn!(lack = %error, "cannot join a job");
                let notice = match &error {
                    BlobError::Disk(error) if let Some(error) = NoRoom::of(error) => {
                        StandbyNotice::no_room("the job's data files", error)
                    }
                    BlobError::Disk(_) => StandbyNotice::of(Cause::DiskFull, &error, ""),
                    _ => StandbyNotice::of(Cause::DataMissing, &error, ""),
                };
                let author = announcement.location().node;
                self.standby.send(&self.ctx, author, job, Some(&notice));
                let name = printable(&announcement.manifest().description.name);
                let message = format!("cannot take part in `{name}`: {error}");
                self.status.on_join_failed(Diagnostic::new(message, ""));
            }
        }
    }
}

/// Returns the name of an author's machine, which stands for the author's own.
fn name_of(ctx: &Context, node: Option<NodeId>) -> Option<String> {
    ctx.node.net.names().of(&node?).map(|name| name.to_string())
}

/// Returns the job that is dropped from the full table for an announced job. The announced job
/// must be the first of its author. A few people with many jobs could otherwise use all places,
/// even while they are absent. `node` is the author's node, if it has announced the job itself.
fn to_drop_for(
    ctx: &Context,
    accounts: &Accounts,
    node: Option<NodeId>,
    announcement: &VerifiedAnnouncement,
) -> Option<JobId> {
    // Peers repeat the announcements of absent authors. Their jobs would push out one another
    // again and again.
    if announcement.location().left {
        return None;
    }
    let node = node?;
    let author = announcement.manifest().author;
    let newcomer = (author, ctx.peers.place_of(Some(node)));
    let loads = accounts.loads(ctx.jobs.of_others().chain([newcomer]));
    ctx.jobs.to_drop_for(author, &loads)
}

/// Stops fetching the files of another job if this node can fetch no more. Returns false if
/// there is no place for the files of a further job.
fn make_room_to_join(
    ctx: &mut Context,
    accounts: &Accounts,
    node: Option<NodeId>,
    author: AuthorId,
) -> bool {
    if !ctx.jobs.is_joining_full() {
        return true;
    }
    let jobs = ctx.jobs.of_joining().chain([(author, node)]);
    let loads = accounts.loads(jobs.map(|(author, node)| (author, ctx.peers.place_of(node))));
    let has_begun = |author| ctx.node.blobs.cache().used_by(author) > 0;
    let Some(job) = ctx.jobs.to_give_up_for(author, &loads, has_begun) else {
        return false;
    };
    debug!(dropped = %job.short(), "the files of a job are given up for another one");
    ctx.jobs.end_joining(&job)
}

/// True if this node is among the peers that an announced job can use. An absent author cannot
/// invite more of them.
async fn is_invited(ctx: &Context, announcement: &VerifiedAnnouncement) -> bool {
    let manifest = announcement.manifest();
    let location = announcement.location();
    let is_absent = location.left || announcement.age(since_1970()) >= TUNING.silent_after;
    let invitation = location.invitation.after_segments(manifest.description.first_chunk.into());
    let invitation = if is_absent { invitation.without_author() } else { invitation };
    let data = manifest.description.data.iter().map(|mount| mount.blob.len);
    let program = manifest.code.len;
    let data = data.fold(0, u64::saturating_add);
    let joining = if manifest.is_native() {
        let is_here = |blob: &&BlobRef| ctx.node.blobs.cache().has_for(manifest.author, **blob);

        let all = manifest.description.data.iter().map(|mount| &mount.blob);
        let all = all.chain([&manifest.code]);
        joining_time(0, all.filter(|blob| !is_here(blob)).map(|blob| blob.len).sum())
    } else if ctx.node.pool.is_compiled(program_of(manifest)) {
        // The earlier job has probably had the same data.
        joining_time(0, 0)
    } else {
        joining_time(program, program.saturating_add(data))
    };
    let lot = lot(&manifest.code.id, &manifest.author, &ctx.node.me);
    let is_neighbour = ctx.peers.is_connected(&location.node);
    // The user's machines work for one another before strangers do.
    let own = ctx.peers.own.count_with(&location.node);
    let swarm = own.unwrap_or(ctx.peers.count() + 1);
    let mut peer = Candidate { swarm, joining, lot, is_neighbour };
    if !invitation.is_for(&peer) {
        // A larger swarm only has more peers that come first.
        return false;
    }
    if own.is_none() {
        peer.swarm = swarm.max(ctx.node.net.swarm_size().await);
    }
    invitation.is_for(&peer)
}

/// Fetches the program and data of an announced job in the background.
fn join(
    ctx: &mut Context,
    programs: &Programs,
    node: Option<NodeId>,
    announcement: VerifiedAnnouncement,
) {
    let location = announcement.location();
    let addresses: Vec<Multiaddr> =
        location.addresses.iter().filter_map(|text| text.as_str().parse().ok()).collect();
    // An author whose last node was this one is absent.
    let author = Some(location.node).filter(|node| *node != ctx.node.me);
    let others =
        ctx.peers.connected().iter().copied().filter(|node| Some(*node) != author).collect();
    let holders = Holders { author, others, is_patient: false };
    let by = announcement.manifest().author;
    let holders = ctx.jobs.begin_joining(location.job, by, node, holders);
    if let Some(author) = author {
        report_fetching(ctx, &announcement, author);
    }
    let payer = Some(announcement.manifest().author);
    let source = BlobSource::shared(&ctx.node.blobs, &ctx.node.net, holders, payer);
    let program = programs.recent(announcement.manifest().code);

    ctx.tasks.spawn_event(async move {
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
fn report_fetching(ctx: &Context, announcement: &VerifiedAnnouncement, author: NodeId) {
    let job = announcement.location().job;
    let manifest = announcement.manifest();
    let data = manifest.description.data.iter().map(|mount| mount.blob.len);
    let bytes = data.fold(manifest.code.len, u64::saturating_add);
    report_later(ctx, TaskEvent::StillFetching { job, author, payer: manifest.author, bytes });
}

/// Passes an event to the event loop once a transfer has taken long enough to be reported.
pub(super) fn report_later(ctx: &Context, event: TaskEvent) {
    ctx.tasks.spawn_event(async move {
        tokio::time::sleep(TUNING.preparing_after).await;
        Some(event)
    });
}
