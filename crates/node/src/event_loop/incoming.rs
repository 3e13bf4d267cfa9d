//! Handles events from the network, the worker pool, and background tasks.

use std::io;
use std::sync::Arc;

use coordinator_free::io::Input;
use coordinator_free::message::{MESSAGE_BYTES, Message};
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::ENTRY_BYTES;
use essaim_jobs::{ChunkIndex, Diagnostic, FailureKind, FailureNote, JobId, Leaf, NodeId, decode};
use essaim_net::{Direction, Event, Topic};
use essaim_store::{NoRoom, WriteResult as Stored};
use essaim_worker::{ProgramError, ProgramId};
use tokio::time::Instant;
use tracing::{Instrument, Span, debug, info, warn};

use super::context::TaskEvent;
use super::steps::StepId;
use super::visit::Output;
use super::{
    EventLoop, absent_author, accounts, diagnoses, fellows, files, joining, outputs, parting,
    restoring, saving, stepping,
};
use crate::authoring::handover::{Answer, CustodyReply};
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::running::input_watch;
use crate::running::prefetch::LostInput;
use crate::running::reports::PoolEvent;
use crate::running::source::BlobError;
use crate::spans;
use crate::wire::{ANNOUNCE, ANNOUNCEMENT_BYTES, Announcement, Direct};

impl EventLoop {
    pub(super) async fn on_event(&mut self, event: Event) {
        if let Some(helping) = &mut self.helping {
            helping.on_event(&mut self.ctx, &mut self.programs, &mut self.work, &event);
        }
        match event {
            Event::Direct { .. } | Event::Gossip { .. } if self.helping.is_some() => {}
            Event::Up(peer) => {
                let ctx = &mut self.ctx;
                ctx.peers.on_up(peer);
                self.standby.repeat(peer);
                ctx.jobs.on_connected(peer);
                ctx.input_all(ctx.peers.origin(peer));
                ctx.input_all(Input::Up(peer));
                self.ends.send_close(ctx, peer);
                accounts::introduce(ctx, peer);
                ctx.jobs
                    .states()
                    .for_each(|state| restoring::seek_members(ctx, state, [peer].into_iter()));
            }
            Event::Address(peer, ip) => {
                if self.ctx.peers.on_address(peer, ip) {
                    self.ctx.input_all(self.ctx.peers.origin(peer));
                }
            }
            Event::Down(peer) => {
                self.ctx.peers.on_down(peer);
                absent_author::on_peer_gone(&mut self.ctx, peer);
            }
            Event::Unreachable(peer) => absent_author::on_peer_gone(&mut self.ctx, peer),
            Event::Note(note) => info!(note),
            Event::Direct { from, message } => self.on_direct(from, &message).await,
            Event::Gossip { topic: Topic::Jobs, from, message } => {
                // The network has validated the message already.
                if let Ok(announcement) = decode::<Announcement>(&message, ANNOUNCEMENT_BYTES) {
                    self.ctx.node.count(Direction::Received, ANNOUNCE, message.len());
                    let span = spans::message(from, Some(announcement.location.body.job));
                    self.on_announcement(from, announcement).instrument(span).await;
                }
            }
            Event::Gossip { topic: Topic::Job(job), from, message } => {
                if let Ok(inner) = decode::<Message>(&message, MESSAGE_BYTES) {
                    self.ctx.node.count(Direction::Received, inner.kind(), message.len());
                    let _span = spans::message(from, Some(job)).entered();
                    self.on_message(job, from, inner, message.len());
                }
            }
        }
    }

    async fn on_direct(&mut self, from: NodeId, message: &[u8]) {
        match Direct::read(message) {
            Ok(direct) => {
                self.ctx.node.count(Direction::Received, direct.kind(), message.len());
                let span = spans::message(from, direct.job());
                self.on_decoded(from, direct, message.len()).instrument(span).await;
            }
            Err(error) => {
                let _span = spans::message(from, None).entered();
                debug!(%error, "message refused");
            }
        }
    }

    /// Handles a direct message that had `bytes` bytes on the wire.
    async fn on_decoded(&mut self, from: NodeId, message: Direct, bytes: usize) {
        match message {
            Direct::Announce(announcement) => {
                self.on_announcement(from, *announcement).await;
            }
            Direct::Keep { job, number, blobs } => {
                absent_author::on_custody_request(&mut self.ctx, from, job, number, blobs);
            }
            Direct::Kept { job, number, without } => {
                let reply = Some(CustodyReply { number, without });
                absent_author::on_custody_answer(&self.ctx, job, Answer { node: from, reply });
            }
            // Only a survey asks for this, under an identity of its own.
            Direct::Tallied { .. } => {}
            Direct::Member { job, message: inner } => {
                fellows::acquaint(&mut self.ctx, job, from);
                self.on_message(job, from, *inner, bytes);
            }
            Direct::Standby { job, reason, message, hint } => {
                let text = Diagnostic::new(message.as_str(), hint.as_str());
                diagnoses::on_standby_notice(&mut self.ctx, from, job, reason.as_str(), text);
            }
            Direct::Owner(statement) => self.accounts.on_owner(&self.ctx, from, &statement),
            Direct::Fellows { job, fellows } => {
                fellows::on_fellows(&self.ctx, from, job, fellows).await;
            }
            Direct::Watch { job } => self.logs.on_watch(&self.ctx, from, job),
            Direct::Logs { job, excerpts } => {
                self.logs.on_excerpts(&self.ctx, from, job, &excerpts);
            }
            Direct::Step { .. } if bytes > ENTRY_BYTES => debug!(bytes, "a step is too long"),
            Direct::Step { job, chunk, entry } => {
                stepping::on_entry(&self.ctx, from, StepId { job, chunk }, *entry, bytes);
            }
            Direct::Stepping { job, chunk, pieces } => {
                self.steps.on_running(&self.ctx, from, StepId { job, chunk }, pieces);
            }
            Direct::Brought { job, chunk, output } => {
                self.steps.on_brought(from, StepId { job, chunk }, output);
            }
            Direct::Made { job, chunk, preview } => {
                self.steps.on_made(&self.ctx, from, StepId { job, chunk }, preview);
            }
        }
    }

    pub(super) fn on_message(&mut self, job: JobId, from: NodeId, message: Message, bytes: usize) {
        let statement = self.ends.close_statement(&job);
        if let Some(statement) = statement
            && !matches!(message, Message::Close(_))
        {
            // The sender does not know yet that the job has ended.
            return self.ctx.send(job, from, Message::Close(statement));
        }
        if let Message::Close(statement) = &message {
            self.ends.on_close(&mut self.ctx, job, from, statement);
        }
        if let Some(state) = self.ctx.jobs.get_mut(&job) {
            state.traffic.messages_in += 1;
            state.traffic.bytes_in += bytes as u64;
            if stepping::lacks_entries(state, &message) {
                return;
            }
            if let Message::Refused { chunks } = &message
                && let Some(keeping) = &mut state.safekeeping
                && state.author_node == Some(from)
            {
                keeping.forget(chunks);
            }
        }
        self.ctx.input(job, Input::Message { from, message });
    }

    pub(super) fn on_pool_event(&mut self, event: PoolEvent) {
        if let PoolEvent::Finished { number, finished } = &event {
            let job = || self.ctx.jobs.by_number(*number).map_or_else(Span::none, spans::job);
            let chunks = finished.results.iter().map(|(chunk, _)| chunk.0);
            debug!(parent: &job(), number, chunks = ?chunks.collect::<Vec<_>>(), "ran");
        }
        if self.helping.is_some() {
            return self.on_pool_event_of_visit(event);
        }
        match event {
            PoolEvent::Loaded { program } => {
                for state in self.ctx.jobs.states_mut() {
                    state.ready |= state.program == program;
                }
                self.cores.share_threads(&mut self.ctx, &self.accounts);
                self.standby.send_all(&mut self.ctx);
            }
            PoolEvent::Refused { program, error } => self.on_program_refused(program, &error),
            PoolEvent::Started { number, chunk } => {
                if let Some(job) = self.ctx.jobs.by_number(number) {
                    if let Some(state) = self.ctx.jobs.get_mut(&job)
                        && state.manifest.description.is_native()
                    {
                        state.long_runs.on_started(chunk);
                    }
                    self.ctx.input(job, Input::Started { chunk });
                    self.tell_of_step(job, chunk, Pieces::default());
                }
            }
            PoolEvent::Checkpoint { number, chunk, has_failed, file, len } => {
                if let Some(state) = self.ctx.jobs.numbered(number)
                    && let Some(checkpoints) =
                        if has_failed { &state.remains } else { &state.checkpoints }
                {
                    self.ctx.tasks.spawn(checkpoints.save(chunk.0, file, len));
                }
            }
            PoolEvent::Asleep { number, chunk, is_asleep } => {
                if let Some(state) = self.ctx.jobs.numbered_mut(number) {
                    let asleep = &mut state.long_runs.asleep;
                    _ = if is_asleep { asleep.insert(chunk) } else { asleep.remove(&chunk) };
                }
            }
            PoolEvent::Finished { number, mut finished } => {
                if self.leaving {
                    parting::withhold(&self.ctx, number, &mut finished.results);
                }
                files::blame_owner(&self.ctx, number, &mut finished.results);
                let results = &finished.results;
                let cpu_micros = finished.cpu_micros;
                self.tabs.on_finished(&mut self.ctx, number, results, cpu_micros);
                self.status.on_finished(results);
                if let Some(state) = self.ctx.jobs.numbered(number)
                    && self.ctx.node.lends
                {
                    self.work.add(&state.manifest, results.len(), cpu_micros);
                }
                if let Some(job) = self.ctx.jobs.by_number(number) {
                    let ends = results
                        .iter()
                        .map(|(chunk, leaf)| (*chunk, matches!(leaf, Leaf::Failed(_))));
                    self.logs.on_ended(&self.ctx, job, ends);
                    for (chunk, leaf) in results {
                        stepping::send_ahead(&self.ctx, job, *chunk, leaf);
                    }
                }
                if let Some(finished) = parting::after_checkpoints(&self.ctx, number, finished) {
                    outputs::on_finished(&mut self.ctx, number, finished);
                }
            }
            PoolEvent::Logged { number, chunk, pieces, is_first } => {
                match self
                    .ctx
                    .jobs
                    .numbered(number)
                    .map(|state| (state.location.job, state.is_open()))
                {
                    Some((job, true)) => self.tell_of_step(job, chunk, pieces),
                    Some((job, false)) => {
                        self.logs.on_pieces(&self.ctx, job, chunk, pieces, is_first);
                    }
                    None => {}
                }
            }
            PoolEvent::Gained { number, blobs } => files::on_gained(&mut self.ctx, number, blobs),
            PoolEvent::MetLimit { number, chunk } => {
                if let Some(state) = self.ctx.jobs.numbered_mut(number) {
                    state.member.met_limit(chunk);
                    state.safekeeping.iter_mut().for_each(|keeping| keeping.limited.add(chunk));
                }
            }
            PoolEvent::NoRoom { number, chunk, error } => {
                self.tabs.on_stopped(&mut self.ctx, number, &[chunk]);
                if let Some(state) = self.ctx.jobs.numbered_mut(number)
                    && state.member.at_worker().any(|other| other == chunk)
                {
                    let input = state.prefetch.input_bytes(chunk);
                    let shortage = NoRoom { bytes: error.bytes + input, left: error.left + input };
                    if state.has_trusted_steps {
                        return self.on_input_lost(LostInput {
                            number,
                            chunk,
                            error: BlobError::Disk(io::Error::other(shortage)),
                        });
                    }
                    let _job = spans::job(state.location.job).entered();
                    state.postponed.add(chunk, shortage, Instant::now());
                }
            }
        }
    }

    /// Handles an event of the worker pool at a node that has joined by a link.
    fn on_pool_event_of_visit(&mut self, event: PoolEvent) {
        let visit = self.helping.as_mut().and_then(|helping| helping.visit.as_mut());
        let PoolEvent::Finished { number, finished } = event else {
            return visit.into_iter().for_each(|visit| visit.on_pool_event(&event));
        };
        self.status.on_finished(&finished.results);
        let owned =
            |(chunk, leaf)| (chunk, Output { leaf, blobs: Arc::clone(&self.ctx.node.blobs) });
        let outputs: Vec<_> = finished.results.into_iter().map(owned).collect();
        let Some(visit) = visit else { return };
        if let Some((manifest, ..)) = visit.jobs().find(|(_, _, other, _)| *other == number) {
            self.work.add(manifest, outputs.len(), finished.cpu_micros);
        }
        outputs
            .into_iter()
            .for_each(|(chunk, output)| visit.on_result(number, chunk, Some(output)));
    }

    /// Tells the author of an open job that a step is running here, and what it has printed.
    fn tell_of_step(&mut self, job: JobId, chunk: ChunkIndex, pieces: Pieces) {
        if let Some(own) = stepping::tell(&self.ctx, job, chunk, pieces) {
            self.steps.on_running(&self.ctx, self.ctx.node.me, StepId { job, chunk }, own);
        }
    }

    fn on_program_refused(&mut self, program: ProgramId, error: &ProgramError) {
        warn!(%error, "a job's program was refused");
        let notice = StandbyNotice::of(Cause::ProgramRefused, error, error.hint());
        let states = self.ctx.jobs.states().filter(|state| state.program == program);
        for job in states.map(|state| state.location.job).collect::<Vec<_>>() {
            self.refuse(job, &notice);
        }
    }

    /// Tells the author of a job that this node cannot run its program. The node leaves the job,
    /// unless it is the author's.
    pub(super) fn refuse(&mut self, job: JobId, notice: &StandbyNotice) {
        let Some(state) = self.ctx.jobs.get_mut(&job) else { return };
        if let Some(author) = &mut state.author {
            author.evidence.refusal = Some(notice.clone());
            return author.evidence.on_standby(
                self.ctx.node.me,
                Some(notice.clone()),
                Instant::now(),
            );
        } else if let Some(author) = state.author_node {
            self.standby.send(&self.ctx, author, job, Some(notice));
        }
        self.ctx.input(job, Input::Leave);
    }

    pub(super) async fn on_task_event(&mut self, event: TaskEvent) {
        let span = event.job().map_or_else(Span::none, spans::job);
        self.on_task_result(event).instrument(span).await;
    }

    async fn on_task_result(&mut self, event: TaskEvent) {
        match event {
            TaskEvent::Fetched { announcement, assets } => {
                self.on_assets(*announcement, assets).await;
            }
            TaskEvent::StillFetching { job, author, payer, bytes } => {
                if self.ctx.jobs.is_joining(&job) {
                    let (here, all) = self.ctx.node.blobs.cache().arriving(Some(payer));
                    let notice = StandbyNotice::transferring("a data file", here, all);
                    let notice = notice.unwrap_or_else(|| StandbyNotice::fetching(bytes));
                    joining::report_later(
                        &self.ctx,
                        TaskEvent::StillFetching { job, author, payer, bytes },
                    );
                    self.standby.send(&self.ctx, author, job, Some(&notice));
                }
            }
            TaskEvent::Uncollected { job, chunk, worker, reason } => {
                debug!(parent: &spans::chunk(Some(worker), chunk), reason, "output not collected");
                let reason = Diagnostic::new(format!("its output has not arrived: {reason}"), "");
                self.steps.on_setback(&self.ctx, StepId { job, chunk }, worker, reason);
                self.ctx.input(job, Input::Collected { chunk, worker, safe: false });
            }
            TaskEvent::Rejected { job, chunk, worker, note } => {
                self.ctx.input(job, Input::Rejected { chunk, worker, note });
            }
            TaskEvent::Compared { job, chunk, is_equal } => {
                self.ctx.input(job, Input::Compared { chunk, is_equal });
            }
            TaskEvent::Copied { job, chunk, leaf } => {
                outputs::on_copied(&mut self.ctx, job, chunk, leaf);
            }
            TaskEvent::InCustody { job, kept, promise } => {
                let missing = promise.without.len();
                debug!(kept = kept.len(), missing, "no more blobs to keep");
                if let Some(state) = self.ctx.jobs.get_mut(&job) {
                    state.keeping = false;
                    state.custody.extend(kept);
                }
                saving::answer_when_saved(&mut self.ctx, job, promise);
            }
            TaskEvent::Tallied { job, tally, promise } => {
                self.ctx.node.post(promise.to, &Direct::Tallied { job, tally });
                absent_author::confirm(&mut self.ctx, job, promise);
            }
            TaskEvent::Saved { job, number, saved } => {
                saving::on_saved(&mut self.ctx, job, number, saved);
            }
            TaskEvent::HandedOver { job, outcome } => self.on_handed_over(job, outcome).await,
            TaskEvent::Interrupted { job, chunk } => self.ctx.input(job, Input::Interrupted(chunk)),
            TaskEvent::Finished { number, finished } => {
                outputs::on_finished(&mut self.ctx, number, finished);
            }
            TaskEvent::Parted { job } => self.end(job, None, None).await,
            TaskEvent::Stored { job, stored } => self.on_stored(job, stored).await,
            TaskEvent::StepOutput { job, chunk, worker, saved } => {
                self.steps.on_output(&mut self.ctx, StepId { job, chunk }, worker, saved);
            }
            TaskEvent::Offered { number, assets } => {
                if let Some(visit) =
                    self.helping.as_mut().and_then(|helping| helping.visit.as_mut())
                {
                    visit.on_assets(&self.ctx, &mut self.programs, number, assets);
                }
            }
            TaskEvent::InputLost(lost) => self.on_input_lost(lost),
        }
    }

    async fn on_stored(&mut self, job: JobId, (outputs, result): Stored) {
        match result {
            Ok(()) => {
                for (chunk, worker) in outputs {
                    let chunk = ChunkIndex(chunk);
                    self.ctx.input(job, Input::Collected { chunk, worker, safe: true });
                }
            }
            Err(error) => {
                let Some(author) = self.ctx.jobs.author_mut(&job) else { return };
                let message = format!("cannot keep an output: {error}");
                author.evidence.disk = error.is_full().then(|| message.clone());
                author.trouble = Some(message);
                self.end(job, None, None).await;
            }
        }
    }

    fn on_input_lost(&mut self, LostInput { number, chunk, error }: LostInput) {
        self.tabs.on_stopped(&mut self.ctx, number, &[chunk]);
        let Some(job) = self.ctx.jobs.by_number(number) else { return };
        if let BlobError::Disk(error) = &error
            && let Some(error) = NoRoom::of(error)
            // A trusted step does not wait for room: its author knows if another machine is free.
            && let Some(state) = self.ctx.jobs.get_mut(&job).filter(|state| !state.has_trusted_steps)
        {
            let bytes = error.bytes.max(state.prefetch.input_bytes(chunk));
            let _job = spans::job(job).entered();
            return state.postponed.add(chunk, NoRoom { bytes, ..error }, Instant::now());
        }
        self.ctx.jobs.get(&job).inspect(|state| state.prefetch.drop_chunks(&[chunk]));
        let note = match error {
            BlobError::Missing(_) => FailureNote::new(FailureKind::InputMissing, error, ""),
            BlobError::InputFile(_) => {
                FailureNote::new(FailureKind::InputMissing, error, input_watch::HINT)
            }
            BlobError::Disk(_) => {
                let hint = "make room on its disk, or let it have more with --disk SIZE";
                self.status.on_input_not_stored(Diagnostic::new(&error, hint));
                FailureNote::new(FailureKind::DiskFull, error, hint)
            }
        };
        let results = vec![(chunk, Leaf::Failed(note))];
        self.ctx.input(job, Input::Finished { results, cpu_micros: 0, wall_micros: 0 });
    }
}
