//! Handles events from the network, the worker pool, and background tasks.

use std::time::Duration;

use coordinator_free::io::Input;
use coordinator_free::message::{MESSAGE_BYTES, Message};
use essaim_jobs::{
    BlobId, ChunkIndex, Diagnostic, FailureKind, FailureNote, JobId, Leaf, NodeId, decode,
};
use essaim_worker::{ProgramError, ProgramId};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::EventLoop;
use super::background::TaskEvent;
use super::status::printable;
use crate::net::{Event, Topic};
use crate::node::authoring::handover::{Answer, CustodyReply};
use crate::node::authoring::own_nodes::public_network_of;
use crate::node::observing::diagnosis::Cause;
use crate::node::observing::standby::StandbyNotice;
use crate::node::running::assets::{Assets, program_of};
use crate::node::running::prefetch::LostInput;
use crate::node::running::reports::PoolEvent;
use crate::node::running::source::Lack;
use crate::node::wire::{ANNOUNCEMENT_BYTES, Added, Announcement, Direct, VerifiedAnnouncement};
use crate::store::{KeptRun, NoRoom, WriteResult as Stored};

impl EventLoop {
    pub(super) async fn on_event(&mut self, event: Event) {
        match event {
            Event::Up(peer) => {
                self.connected.insert(peer);
                self.status.repeat_notices(peer);
                self.jobs.on_connected(peer);
                let origin = self.origin(peer);
                self.jobs.input_all(self.node.now(), || origin.clone());
                self.jobs.input_all(self.node.now(), || Input::Up(peer));
                self.send_close(peer);
                self.introduce(peer);
                self.jobs.states().for_each(|state| self.seek_members(state, [peer].into_iter()));
            }
            Event::Address(peer, ip) => {
                let is_news = self.addresses.insert(peer, ip) != Some(ip);
                if is_news && self.connected.contains(&peer) {
                    let origin = self.origin(peer);
                    self.jobs.input_all(self.node.now(), || origin.clone());
                }
            }
            Event::Down(peer) => {
                self.connected.remove(&peer);
                self.addresses.remove(&peer);
                self.on_peer_gone(peer);
            }
            Event::Unreachable(peer) => self.on_peer_gone(peer),
            Event::Note(note) => info!(note),
            Event::Direct { from, message } => self.on_direct(from, &message).await,
            Event::Gossip { topic: Topic::Jobs, from, message } => {
                // The network has validated the message already.
                if let Ok(announcement) = decode::<Announcement>(&message, ANNOUNCEMENT_BYTES) {
                    self.on_announcement(from, announcement).await;
                }
            }
            Event::Gossip { topic: Topic::Job(job), from, message } => {
                if let Ok(inner) = decode::<Message>(&message, MESSAGE_BYTES) {
                    self.on_message(job, from, inner, message.len());
                }
            }
        }
    }

    /// Returns a peer's network prefix, and whether the peer belongs to this node's user. Both are
    /// packed into an event for the jobs' state machines.
    pub(super) fn origin(&self, peer: NodeId) -> Input {
        let place = self.addresses.get(&peer).copied().and_then(public_network_of);
        Input::Origin { peer, place, is_own: self.own_nodes.contains(&peer) }
    }

    async fn on_direct(&mut self, from: NodeId, message: &[u8]) {
        if let Some(Added::Fellows { job, fellows }) = Added::read(message) {
            return self.on_fellows(from, job, fellows).await;
        }
        match Direct::read(message) {
            Ok(Direct::Announce(announcement)) => {
                self.on_announcement(from, *announcement).await;
            }
            Ok(Direct::Keep { job, number, blobs }) => {
                self.on_custody_request(from, job, number, blobs);
            }
            Ok(Direct::Kept { job, number, without }) => {
                let reply = Some(CustodyReply { number, without });
                self.on_custody_answer(job, Answer { node: from, reply });
            }
            Ok(Direct::Member { job, message: inner }) => {
                self.acquaint(job, from).await;
                self.on_message(job, from, *inner, message.len());
            }
            Ok(Direct::Standby { job, reason, message, hint }) => {
                let text = Diagnostic::new(message.as_str(), hint.as_str());
                self.on_standby_notice(from, job, reason.as_str(), text);
            }
            Ok(Direct::Owner(statement)) => self.on_owner(from, &statement),
            Err(error) => match Direct::other_version(message) {
                Some(version) => self.refuse_version(from, None, version),
                None => debug!(from = %from.short(), %error, "message refused"),
            },
        }
    }

    fn on_message(&mut self, job: JobId, from: NodeId, message: Message, bytes: usize) {
        let statement = self.jobs.close_statement(&job);
        if let Some(statement) = statement.filter(|_| !matches!(message, Message::Close(_))) {
            // The sender does not know yet that the job has ended.
            return self.send(job, from, Message::Close(statement));
        }
        if let Message::Close(statement) = &message {
            self.on_close(job, from, statement);
        }
        if let Some(state) = self.jobs.get_mut(&job) {
            state.traffic.messages_in += 1;
            state.traffic.bytes_in += bytes as u64;
            if let (Message::Refused { chunks }, Some(keeping)) = (&message, &mut state.safekeeping)
                && state.author_node == Some(from)
            {
                keeping.forget(chunks);
            }
        }
        self.input(job, Input::Message { from, message });
    }

    pub(super) fn on_pool_event(&mut self, event: PoolEvent) {
        match event {
            PoolEvent::Loaded { program } => {
                for state in self.jobs.states_mut() {
                    state.ready |= program_of(&state.manifest) == program;
                }
                self.share_threads();
                self.send_standby_notices();
            }
            PoolEvent::Refused { program, error } => self.on_program_refused(program, &error),
            PoolEvent::Started { number, chunk } => {
                if let Some(job) = self.jobs.by_number(number) {
                    self.input(job, Input::Started { chunk });
                }
            }
            PoolEvent::Finished { number, results, cpu_micros, wall_micros } => {
                self.on_chunks_finished(number, results, cpu_micros, wall_micros);
            }
            PoolEvent::LostFiles { number } => {
                if let Some(job) = self.jobs.by_number(number)
                    && let Some(author) = self.jobs.author_mut(&job)
                {
                    author.lost_files = true;
                }
            }
            PoolEvent::MetLimit { number, chunk } => {
                if let Some(job) = self.jobs.by_number(number)
                    && let Some(state) = self.jobs.get_mut(&job)
                {
                    state.member.met_limit(chunk);
                    state.safekeeping.iter_mut().for_each(|keeping| keeping.limited.add(chunk));
                }
            }
            PoolEvent::NoRoom { number, chunk, error } => {
                if let Some(job) = self.jobs.by_number(number)
                    && let Some(state) = self.jobs.get_mut(&job)
                    && state.member.at_worker().any(|other| other == chunk)
                {
                    state.postponed.add(chunk, error, Instant::now());
                }
            }
        }
    }

    fn on_program_refused(&mut self, program: ProgramId, error: &ProgramError) {
        warn!(%error, "a job's program was refused");
        let text = Diagnostic::new(error, error.hint());
        let notice = StandbyNotice::new(Cause::ProgramRefused, text);
        let mut others = Vec::new();
        for state in self.jobs.states_mut() {
            if program_of(&state.manifest) != program {
                continue;
            }
            match &mut state.author {
                Some(author) => {
                    let me = self.node.me;
                    author.evidence.on_standby(me, Some(notice.clone()), Instant::now());
                }
                None => others.push((state.location.job, state.author_node)),
            }
        }
        for (job, author) in others {
            if let Some(author) = author {
                self.send_standby_notice(author, Some(job), Some(&notice));
            }
            self.input(job, Input::Leave);
        }
    }

    fn on_chunks_finished(
        &mut self,
        number: u32,
        results: Vec<(ChunkIndex, Leaf)>,
        cpu_micros: u64,
        wall_micros: u64,
    ) {
        self.status.on_finished(&results);
        let Some(job) = self.jobs.by_number(number) else {
            // The job has ended meanwhile, and nobody fetches these outputs.
            let stored = results.iter().filter_map(|(_, leaf)| stored_blob(leaf));
            return stored.for_each(|id| self.node.blobs.forget(&id));
        };
        if let Some(state) = self.jobs.get_mut(&job) {
            let count = results.len().max(1) as u64;
            let run = KeptRun { cpu_micros: cpu_micros / count, wall_micros: wall_micros / count };
            for (chunk, leaf) in &results {
                state.remember(*chunk, leaf, Some(run));
                state.postponed.drop_chunks(&[*chunk]);
                let before = stored_blob(leaf).and_then(|id| state.kept.insert(*chunk, id));
                if let Some(before) = before {
                    self.node.blobs.forget(&before);
                }
            }
            if let Some(author) = &mut state.author {
                author.work.measure(results.len() as u32, Duration::from_micros(cpu_micros));
            }
            let is_first = !std::mem::replace(&mut state.has_run, true);
            if let Some(author) = state.author_node.filter(|_| is_first) {
                self.introduce(author);
            }
        }
        self.input(job, Input::Finished { results, cpu_micros, wall_micros });
    }

    pub(super) async fn on_task_event(&mut self, event: TaskEvent) {
        match event {
            TaskEvent::Fetched { announcement, assets } => {
                self.on_assets(*announcement, assets).await;
            }
            TaskEvent::StillFetching { job, author, bytes } => {
                if self.jobs.is_joining(&job) {
                    let notice = StandbyNotice::fetching(bytes);
                    self.send_standby_notice(author, Some(job), Some(&notice));
                }
            }
            TaskEvent::Uncollected { job, chunk, worker, reason } => {
                debug!(%chunk, worker = %worker.short(), reason, "output not collected");
                self.input(job, Input::Collected { chunk, worker, safe: false });
            }
            TaskEvent::Copied { job, chunk, leaf } => match self.jobs.get_mut(&job) {
                Some(state) => {
                    // The output of a chunk may be copied several times.
                    let before = stored_blob(&leaf).and_then(|id| state.kept.insert(chunk, id));
                    if let Some(before) = before {
                        self.node.blobs.forget(&before);
                    }
                    state.remember(chunk, &leaf, None);
                    self.input(job, Input::Kept { chunk, leaf });
                }
                None => stored_blob(&leaf).iter().for_each(|id| self.node.blobs.forget(id)),
            },
            TaskEvent::InCustody { job, kept, promise } => {
                let missing = promise.without.len();
                debug!(job = %job.short(), kept = kept.len(), missing, "no more blobs to keep");
                if let Some(state) = self.jobs.get_mut(&job) {
                    state.keeping = false;
                    state.custody.extend(kept);
                }
                self.answer_when_saved(job, promise);
            }
            TaskEvent::Saved { job, number, saved } => self.on_saved(job, number, saved),
            TaskEvent::HandedOver { job, outcome } => self.on_handed_over(job, outcome).await,
            TaskEvent::Parted { job } => self.end(job, None, None).await,
            TaskEvent::Stored { job, stored } => self.on_stored(job, stored).await,
            TaskEvent::InputLost(lost) => self.on_input_lost(lost),
        }
    }

    /// Joins a job after its program and data were fetched.
    async fn on_assets(
        &mut self,
        announcement: VerifiedAnnouncement,
        assets: Result<Assets, Lack>,
    ) {
        let job = announcement.location().job;
        let node = self.jobs.announcer(&job);
        if !self.jobs.end_joining(&job) {
            // The author has opened the job at this node meanwhile.
            return;
        }
        if self.end_of(&announcement).is_some() {
            return debug!(job = %job.short(), "its author has closed it meanwhile");
        }
        match assets {
            Ok(_) if self.leaving => {}
            Ok(assets) => {
                if !self.make_room_for(node, &announcement).await {
                    return self.refuse_busy(&announcement);
                }
                self.status.on_joined();
                if let essaim_worker::Input::Bytes(program) = &assets.program {
                    self.recent_programs.add(announcement.manifest().program, program.clone());
                }
                let location = announcement.location().clone();
                let manifest = announcement.manifest().as_signed().clone();
                self.open(&manifest, location, Some(announcement), assets, None).await;
                self.jobs.on_announced(&job, node, self.place_of(node));
            }
            // The next announcement of the job starts another attempt.
            Err(lack) => {
                warn!(job = %job.short(), %lack, "cannot join a job");
                let notice = EventLoop::standby_for_lack(&lack);
                let author = announcement.location().node;
                self.send_standby_notice(author, Some(job), Some(&notice));
                let name = printable(&announcement.manifest().name);
                let message = format!("cannot take part in `{name}`: {lack}");
                self.status.on_join_failed(Diagnostic::new(message, ""));
            }
        }
    }

    async fn on_stored(&mut self, job: JobId, (outputs, result): Stored) {
        match result {
            Ok(()) => {
                for (chunk, worker) in outputs {
                    let chunk = ChunkIndex(chunk);
                    self.input(job, Input::Collected { chunk, worker, safe: true });
                }
            }
            Err(error) => {
                let Some(author) = self.jobs.author_mut(&job) else { return };
                let message = format!("cannot keep an output: {error}");
                author.evidence.disk = error.is_full().then(|| message.clone());
                author.trouble = Some(message);
                self.end(job, None, None).await;
            }
        }
    }

    fn on_input_lost(&mut self, LostInput { number, chunk, lack }: LostInput) {
        let Some(job) = self.jobs.by_number(number) else { return };
        if let Lack::Disk(error) = &lack
            && let Some(error) = NoRoom::of(error)
            && let Some(state) = self.jobs.get_mut(&job)
        {
            return state.postponed.add(chunk, error, Instant::now());
        }
        let note = match lack {
            Lack::Missing(_) => FailureNote::new(FailureKind::InputMissing, lack, ""),
            Lack::InputFile(_) => {
                let hint = "run the command again; input files must not change until it has ended";
                FailureNote::new(FailureKind::InputMissing, lack, hint)
            }
            Lack::Disk(_) => {
                let hint = "make room on its disk, or let it have more with --disk SIZE";
                self.status.on_input_not_stored(Diagnostic::new(&lack, hint));
                FailureNote::new(FailureKind::DiskFull, lack, hint)
            }
        };
        let results = vec![(chunk, Leaf::Failed(note))];
        self.input(job, Input::Finished { results, cpu_micros: 0, wall_micros: 0 });
    }
}

/// Returns the identifier of the blob in which an output is stored. Returns `None` if the result
/// carries the output itself or a failure.
fn stored_blob(leaf: &Leaf) -> Option<BlobId> {
    match leaf {
        Leaf::Blob(name) => Some(name.id),
        Leaf::Inline(_) | Leaf::Failed(_) => None,
    }
}
