//! Ends this node's work on a job, for example when the job has finished. Other reasons are that
//! the author has cancelled the job or hands it over to peers, or that this node leaves the job.

use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Input;
use coordinator_free::message::{Close, Message, Reason};
use essaim_jobs::native::Files;
use essaim_jobs::{Halt, JobId, Signed, bounds, encode};
use essaim_net::Topic;
use essaim_worker::Request;
use tokio::sync::{mpsc, watch};
use tracing::{Instrument, info};

use super::context::TaskEvent;
use super::{EventLoop, fellows, saving, stepping};
use crate::authoring::handover::{Answer, Handover, HandoverEnd};
use crate::authoring::job_handle::End;
use crate::job::JobState;
use crate::observing::outcome::{self, JobOutcome, LocalEnd};
use crate::running::prefetch::ticket;
use crate::spans;
use crate::tuning::TUNING;
use crate::wire::{Direct, keep_time};

/// Maximum number of queued answers from the peers taking over a job.
const ANSWERS: usize = 1_024;
/// Reserved identifier for requests to acknowledge the author's departure.
const FAREWELL: u32 = u32::MAX;

impl EventLoop {
    /// Stops this node's work on a job, and frees the job's resources. Without a reason, the job
    /// goes on at other nodes.
    pub(super) async fn end(
        &mut self,
        job: JobId,
        reason: Option<Reason>,
        statement: Option<Signed<Close>>,
    ) {
        if let Some(state) = self.ctx.jobs.remove(&job) {
            self.close(state, reason, statement).instrument(spans::job(job)).await;
        }
    }

    /// Frees the resources of a job that has left the table, and informs its author.
    async fn close(
        &mut self,
        mut state: JobState,
        reason: Option<Reason>,
        statement: Option<Signed<Close>>,
    ) {
        let job = state.location.job;
        info!(?reason, "job closed");
        self.ctx.node.pool.submit(Request::ForgetJob { job: u64::from(state.number) });
        // Nobody takes the outputs of chunks that still run, or pays for their disk space.
        let tickets = state.member.at_worker().map(|chunk| ticket(state.number, chunk)).collect();
        self.ctx.node.pool.submit(Request::Stop { tickets });
        self.quota_owners.remove(state.number);
        self.close_steps(&state).await;
        self.ctx.node.input_watch.end_job(state.number);
        self.programs.release(&self.ctx, &state);
        self.tabs.on_close(&mut self.ctx, state.number);
        if self.leaving && statement.is_none() {
            saving::save_finally(&self.ctx, &mut state).await;
        } else if let Some(keeping) = state.safekeeping.take() {
            saving::delete(keeping.files).await;
        }
        // A job that this node only leaves may come back to it.
        let may_return =
            statement.is_none() && self.leaving || reason.is_none() && state.author.is_some();
        // The author's command brings those of unfinished steps and of failed chunks to their places.
        let are_wanted = state.author.as_ref().is_some_and(|author| {
            state.is_open()
                || reason == Some(Reason::Failed)
                || !author.outputs.given_up().is_empty()
        });
        if state.manifest.description.is_native() && !may_return && !are_wanted {
            let home = self.ctx.node.home.clone();
            let remove = move || essaim_store::checkpoints::remove_checkpoints(&home, job);
            let _ = tokio::task::spawn_blocking(remove).await;
        }
        state.kept.values().for_each(|id| self.ctx.node.blobs.forget(id));
        self.announcer.unsubscribe(&self.ctx, job).await;
        if state.author.is_some() && reason.is_some() {
            self.announcer.offer_waiting_job(&self.ctx, &self.ctx.peers.connected_members(&state));
        }
        if let Some(statement) = statement {
            self.ends.remember_end(job, statement, keep_time(&state.manifest.description.options));
        } else if reason.is_some() {
            self.ends.remember_leaving(&state.location);
        }
        self.logs.on_close(&self.ctx, job, state.author.is_some()).await;
        let segment = if state.is_of_user() { state.segment() } else { None };
        let JobState { author, member, manifest, traffic, .. } = state;
        if let Some(mut author) = author {
            // Reputation and work are recorded at once, because the next job may begin at once.
            self.accounts.record_end(&self.ctx, &mut author, &member).await;
            super::files::save_holders(&self.ctx).await;
            // The outcome of a combine job is a part of the outcome of its run.
            if let Some(segment) = segment {
                fellows::remember_helpers(&self.ctx, &author).await;
                author.evidence.bottleneck = author.bottleneck(&member, self.cores.own(&self.ctx));
                self.diagnoses.on_end(job, author.evidence.bottleneck);
                let node = &self.ctx.node;
                let evidence = std::mem::take(&mut author.evidence);
                let is_handed_over = reason.is_none() && author.handed.is_some();
                let me = node.me;
                let names = node.net.names().clone();
                let end = LocalEnd { reason, evidence, is_handed_over, me, names };
                outcome::record(&node.store, segment, end).await;
            }
            if member.bound().doubted() > 0 {
                author.outputs.runs().set_unchecked();
            }
            author.outputs.runs().save_tabs();
            self.ctx.node.blobs.stop_serving(&job);
            // The members of a detached command have gone on after the failure, and their work is not repeatable.
            let native = manifest.description.program.native();
            let is_detached = native.is_some_and(|native| native.files == Files::Packed);
            let is_soon = matches!(manifest.description.options.halt, Halt::Soon(_));
            if reason == Some(Reason::Failed) && (is_soon || is_detached) {
                author.outputs.skip_missing();
            }
            author.outputs.close();
            let progress = author.progress(&member, self.ctx.peers.count());
            // The progress stays visible while the outputs are folded.
            author.progress.send_replace(progress.clone());
            let end =
                End { reason, trouble: author.trouble, handed: author.handed, progress, traffic };
            // The receiver may be gone.
            let _ = author.ended.send(end);
            self.announcer.greet(&self.ctx).await;
        }
        self.cores.share_threads(&mut self.ctx, &self.accounts);
    }

    /// Ends the steps of an open job that has left the table. Saves its outcome, and the timeline.
    pub(super) async fn close_steps(&mut self, state: &JobState) {
        let job = state.location.job;
        let trouble = state.author.as_ref().and_then(|author| author.trouble.as_deref());
        let tally = self.steps.on_close(&mut self.ctx, job, trouble);
        if let Some(tally) = tally.filter(|tally| tally.count > 0) {
            let node = &self.ctx.node;
            let outcome = JobOutcome::of_steps(&state.manifest, &tally, node.net.names());
            outcome::record_steps(&node.store, job, outcome).await;
            self.steps.timeline(&self.ctx).save(&node.home).await;
        }
    }

    /// Ends a job on all its members, using a statement signed by the author. The job need not be
    /// open at this node.
    pub(super) async fn revoke(&mut self, statement: Signed<Close>, count: watch::Sender<usize>) {
        let job = statement.body.job;
        let message = Message::Close(statement.clone());
        self.ctx.node.publish(Topic::Job(job), message.kind(), encode(&message)).await;
        match self.ctx.jobs.get(&job).map(|state| state.author.is_some()) {
            Some(true) => {
                let me = self.ctx.node.me;
                self.ends.on_close(&mut self.ctx, job, me, &statement);
            }
            Some(false) => {
                self.end(job, Some(statement.body.reason), Some(statement.clone())).await;
            }
            None => {
                let longest = Duration::from_secs(bounds::KEEP_SECONDS.into());
                self.ends.remember_end(job, statement.clone(), longest);
            }
        }
        self.ends.revoke(&self.ctx, statement, count);
        self.search.find_workers(&self.ctx, &self.ends);
    }

    /// Deletes the jobs of earlier runs whose authors have been absent for too long, or have closed
    /// them.
    pub(super) async fn end_overdue_jobs(&mut self) {
        self.dormant.delete_overdue(&self.ctx, &self.ends).await;
        // The core counts the author's absence from the restart.
        let is_overdue = |state: &&JobState| {
            let has_only_short_steps =
                state.is_open() && state.author.is_none() && !state.long_runs.has_any();
            (state.is_restored() || has_only_short_steps)
                && state.author_heard.elapsed() >= state.keep
        };
        let overdue = self.ctx.jobs.states().filter(is_overdue).map(|state| state.location.job);
        for job in overdue.chain(stepping::forgotten(&self.ctx)).collect::<Vec<_>>() {
            self.end(job, Some(Reason::Cancelled), None).await;
        }
    }

    /// Leaves a job submitted by this node's user, and hands the job over to its connected members.
    /// For the time `grace` after the handover, the user can still cancel the job at this node.
    pub(super) async fn hand_over(&mut self, job: JobId, grace: Duration) {
        let is_followed =
            |state: &&JobState| state.author.as_ref().is_some_and(|own| own.handing.is_none());
        let Some(state) = self.ctx.jobs.get(&job).filter(is_followed) else { return };
        let members = self.ctx.peers.connected_members(state);
        if members.is_empty() {
            return self.end(job, None, None).await;
        }
        let peers = members.iter().copied().collect();
        saving::record_keepers(&mut self.ctx, job, members, true).await;
        let Some(state) = self.ctx.jobs.get_mut(&job) else { return };
        let Some((segment, author)) = state.segment().zip(state.author.as_mut()) else { return };
        let (answer, answers) = mpsc::channel(ANSWERS);
        author.handing = Some(answer);
        author.grace = grace;
        let blobs = Arc::clone(&self.ctx.node.blobs);
        let net = self.ctx.node.net.clone();
        let handover = Handover { job, segment, blobs, net, peers, answers };
        self.ctx.tasks.spawn_event(async move {
            let outcome = handover.run().await;
            Some(TaskEvent::HandedOver { job, outcome })
        });
        // The members take over the chunks that this node holds.
        self.ctx.input(job, Input::Leave);
    }

    /// Tells peers that a job's author is leaving, once they have taken over the job. Each peer
    /// receives a last announcement and an empty custody request. The answer to the request
    /// confirms that the announcement is on the peer's disk.
    pub(super) async fn on_handed_over(
        &mut self,
        job: JobId,
        outcome: Result<HandoverEnd, String>,
    ) {
        let Some(author) = self.ctx.jobs.author_mut(&job) else { return };
        match outcome {
            Ok(HandoverEnd { handed, lacking }) => {
                author.handed = Some(handed);
                author.lacking = lacking;
            }
            Err(problem) => drop(author.trouble.get_or_insert(problem)),
        }
        if author.handed.is_none() {
            return self.end(job, None, None).await;
        }
        let (answer, mut answers) = mpsc::channel(ANSWERS);
        author.handing = Some(answer);
        let grace = author.grace;
        let Some(announcement) = self.announcer.announcement(&self.ctx, job) else { return };
        let last = Direct::Announce(Box::new(announcement));
        let mut waiting = self.ctx.peers.connected().clone();
        for node in &waiting {
            self.ctx.node.post(*node, &last);
            self.ctx.node.post(*node, &Direct::Keep { job, number: FAREWELL, blobs: Vec::new() });
        }
        self.ctx.tasks.spawn_event(async move {
            let confirmed = async {
                while !waiting.is_empty() {
                    let Some(Answer { node, .. }) = answers.recv().await else { break };
                    waiting.remove(&node);
                }
            };
            let _ = tokio::time::timeout(TUNING.farewell_within, confirmed).await;
            tokio::time::sleep(grace).await;
            Some(TaskEvent::Parted { job })
        });
    }
}
