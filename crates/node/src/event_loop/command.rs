//! Commands that control the event loop of a node.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::Input;
use coordinator_free::message::Close;
use essaim_jobs::{AuthorId, Diagnostic, JobId, NodeId, Signed};
use essaim_store::History;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Instrument;

use super::snapshots::Observed;
use super::{EventLoop, parting};
use crate::authoring::step::{NewStep, StartingHosts};
use crate::job::AuthorSide;
use crate::lending::people::Person;
use crate::log_book::{Excerpt, LogReader};
use crate::observing::bottleneck::Bottleneck;
use crate::observing::snapshot::JobQuery;
use crate::observing::timeline::Timeline;
use crate::questions::OfHost;
use crate::running::assets::Assets;
use crate::spans;
use crate::views::Views;
use crate::wire::VerifiedAnnouncement;

/// Command to the event loop of a node.
pub enum Command {
    /// Starts work on a job submitted by this node's user, with its program and data.
    Open(Box<AuthorSide>, Assets),
    /// Cancels a job submitted by this node's user.
    Cancel(JobId),
    /// Invites peers to a job that will be handed over to them.
    WillDetach(JobId),
    /// Hands a job over to peers, which continue the job without its author. For the given time
    /// after the handover, the job can still be cancelled.
    Detach(JobId, Duration),
    /// Names peers that are about to end, and cannot take a job over.
    Ending(Vec<NodeId>),
    /// Names a peer whose process has ended.
    Ended(NodeId),
    /// Searches for jobs whose identifiers start with the given prefix. The channel receives all
    /// their announcements, until it is closed.
    Find(String, mpsc::Sender<VerifiedAnnouncement>),
    /// Asks for the bottleneck of a job.
    Bottleneck(JobId, oneshot::Sender<Option<Bottleneck>>),
    /// Reads the logs of a job. The answer is none if the node has nothing of the job.
    Logs(LogReader, oneshot::Sender<Option<(Vec<Excerpt>, LogReader)>>),
    /// Pushes a step into an open job of this node's user.
    Step(Box<NewStep>),
    /// Names hosts that will take steps.
    ExpectHosts(StartingHosts),
    /// Asks for the latest steps of this node's user.
    Timeline(oneshot::Sender<Timeline>),
    /// Asks for the native runs of this node's user.
    Views(oneshot::Sender<Arc<Views>>),
    /// Asks if a peer has got a step, or else any chunk of a job. A job that is not open has no answer.
    Holds(NodeId, JobId, Option<essaim_jobs::ChunkIndex>, oneshot::Sender<Option<bool>>),
    /// Offers later jobs to the given peers alone.
    OnlyWith(HashSet<NodeId>),
    /// Ends a job on all its members, using a statement signed by the author. Reports the number of
    /// members that have confirmed the end.
    Revoke(Box<Signed<Close>>, watch::Sender<usize>),
    /// Takes a snapshot of this node, and of the running jobs that the query selects.
    Snapshot(JobQuery, oneshot::Sender<Observed>),
    /// Asks for the history of this node's work, and the IDs of its sandbox processes.
    Work(oneshot::Sender<(History, Vec<u32>)>),
    /// Asks for the people who have asked this node for work.
    People(oneshot::Sender<Vec<Person>>),
    /// Blocks a person, or allows the person again.
    Block(AuthorId, bool, oneshot::Sender<io::Result<()>>),
    /// Makes this node the worker on a host, and asks if it has work that is worth more than its login.
    Hosted(oneshot::Sender<bool>),
    /// Brings the question of a peer to the worker on a host. The answer is encoded.
    Asked(OfHost, oneshot::Sender<Vec<u8>>),
    /// Tells the workers on some hosts that their logins end on purpose.
    Dismiss(Vec<NodeId>, oneshot::Sender<()>),
    /// Asks for two of the workers on some hosts that cannot reach each other.
    FindApart(Vec<NodeId>, oneshot::Sender<Option<[NodeId; 2]>>),
    /// Leaves one job of another person for good. The answer describes it, unless there is no such job.
    StopJob(String, oneshot::Sender<Result<Option<String>, Diagnostic>>),
    /// Leaves all jobs, and ends the event loop.
    Leave { is_patient: bool },
}

impl EventLoop {
    pub(super) async fn on_command(&mut self, command: Command) {
        match command {
            Command::Open(author, assets) => {
                let span = spans::job(author.manifest.body.id());
                self.open_own(*author, assets).instrument(span).await;
            }
            Command::Cancel(job) => self.ctx.input(job, Input::Cancel),
            Command::WillDetach(job) => self.ctx.input(job, Input::WillLeave),
            Command::Detach(job, grace) => {
                self.hand_over(job, grace).instrument(spans::job(job)).await;
            }
            Command::Ended(peer) => self.ctx.input_all(Input::Ended(peer)),
            Command::Ending(peers) => self.ctx.peers.ending.extend(peers),
            Command::Find(prefix, reply) => {
                self.search.want(prefix, reply);
                self.search.find_workers(&self.ctx, &self.ends);
            }
            Command::Bottleneck(job, reply) => {
                answer(reply, self.diagnoses.bottleneck(&self.ctx, self.cores.own(&self.ctx), job));
            }
            Command::Logs(mut reader, reply) => {
                answer(reply, self.logs.read(&self.ctx, &mut reader).map(|read| (read, reader)));
            }
            Command::Step(step) => self.steps.push(&mut self.ctx, *step),
            Command::ExpectHosts(hosts) => self.steps.expect_hosts(hosts),
            Command::Holds(peer, job, step, reply) => {
                answer(
                    reply,
                    self.ctx.jobs.get(&job).map(|state| state.member.has_chunk_at(&peer, step)),
                );
            }
            Command::Views(reply) => answer(reply, Arc::clone(&self.ctx.node.views)),
            Command::Timeline(reply) => answer(reply, self.steps.timeline(&self.ctx)),
            Command::OnlyWith(peers) => self.announcer.only = Some(peers),
            Command::Revoke(statement, told) => {
                let span = spans::job(statement.body.job);
                self.revoke(*statement, told).instrument(span).await;
            }
            Command::Snapshot(query, reply) => answer(reply, self.observe(&query).await),
            Command::Work(reply) => {
                answer(reply, (self.work.history().clone(), self.ctx.node.pool.processes()));
            }
            Command::People(reply) => {
                // Other commands must recognize each label that has been shown.
                self.work.save_people().await;
                answer(reply, self.work.people.list(&self.ctx.node.admission));
            }
            Command::Block(person, is_blocked, reply) => {
                self.ctx.node.admission.block(person, is_blocked);
                if is_blocked {
                    let jobs = self.ctx.jobs.states().filter(|state| state.payer() == Some(person));
                    let jobs: Vec<_> = jobs.map(|state| state.location.job).collect();
                    self.ends.on_block(person, &jobs);
                    jobs.into_iter().for_each(|job| self.ctx.input(job, Input::Leave));
                } else {
                    self.ends.on_allow(person);
                }
                answer(reply, self.work.people.block(person, is_blocked));
            }
            Command::Hosted(reply) => {
                self.is_hosted = true;
                answer(reply, self.has_lasting_work());
            }
            Command::Asked(question, reply) => self.on_asked(question, reply).await,
            Command::Dismiss(workers, done) => self.dismiss(workers, done),
            Command::FindApart(workers, reply) => self.find_apart(workers, reply),
            Command::StopJob(job, reply) => answer(reply, parting::stop_job(&mut self.ctx, &job)),
            Command::Leave { is_patient } => {
                parting::announce(&self.ctx);
                self.leaving = true;
                self.is_patient = is_patient;
                for job in self.ctx.jobs.ids() {
                    let is_own = self.ctx.jobs.author(&job).is_some();
                    self.ctx.input(job, if is_own { Input::Cancel } else { Input::Leave });
                }
            }
        }
    }
}

/// Sends the answer to a command. The receiver may be gone.
fn answer<T>(reply: oneshot::Sender<T>, value: T) {
    let _ = reply.send(value);
}
