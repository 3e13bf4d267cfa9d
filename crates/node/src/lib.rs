//! Node: takes part in a swarm, submits jobs, and runs chunks of other nodes' jobs. A node joins
//! the core, the worker, the network and the store.
//!
//! [`Node::start`] starts a node, whose event loop does everything from then on. A
//! node lends its cores to all jobs of the swarm, or only to its own ([`Whose`]); [`Node::submit_or_attach`]
//! opens a job.
//!
//! Each folder uses only those below it in this table:
//!
//! | folder | job |
//! | --- | --- |
//! | `submitting` | creates, finds and continues the jobs of this node's user |
//! | `event_loop` | passes events to the jobs' state machines, and carries out their actions |
//! | `authoring`, `lending` | the author's side of a job, and the side of a node that works for others |
//! | `observing`, `running` | describes the node and its jobs; feeds the worker pool, and stores its outputs |
//! | `tabs` | lets browsers run chunks for this node, and checks their results |

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod authoring;
mod config;
mod event_loop;
mod explanations;
mod failure;
mod gossip;
mod job;
mod lending;
mod log_book;
mod observing;
mod questions;
mod running;
pub mod sandbox;
mod segment;
mod spans;
mod submitting;
mod tabs;
mod tuning;
mod views;
pub mod wire;

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use authoring::own_nodes::OwnNodes;
use essaim_base::machine;
use essaim_jobs::{AuthorId, JobId, Keypair, NodeId};
use essaim_net as net;
use essaim_net::{Internet, KeyFolder};
use essaim_store::{BlobCache, Blobs, Home, SavedJob, StoreError};
use essaim_worker::EngineError;
use essaim_worker::native::Host;
use essaim_worker::process::Protection;
use event_loop::{Command, EventLoop, Parts};
use failure::Alarm;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use gossip::GossipFilter;
use lending::claims::Claims;
use lending::governor::OwnerRequest;
use tokio::sync::{mpsc, oneshot, watch};

pub use authoring::bound::{bound_fields, bound_lines, doubt, earlier_bound, own_bound};
pub use authoring::fold::{FRAME_BYTES, Fold, Frames, Lost, Ordered};
pub use authoring::handover::Handed;
pub use authoring::job_handle::{End, Job, OpenJob, Progress};
pub use authoring::own_nodes::{StartedNode, runs_here, started_here};
pub use authoring::reputation::{PeerReputation, forgive, own_peers, reputations, set_own};
pub use authoring::step::{
    NewStep, OutputFile, Receipt, StartingHosts, StepEnd, StepNews, save_output,
};
pub use authoring::survey::survey_after;
pub use authoring::survey::{SurveyPurpose, SurveyedJob, onlooker, survey};
pub use config::{Config, StartError, Volunteering};
pub use coordinator_free::message::Reason;
pub use coordinator_free::{Bound, Checks};
pub use essaim_net::Reachability;
pub use failure::NodeFailure;
pub use lending::admission::{Admission, JOBS_PER_AUTHOR};
pub use lending::claims::CoreClaim;
pub use lending::governor::{Terms, When, Whose};
pub use lending::hours::{HourRange, Hours, HoursError};
pub use lending::people::{People, Person};
pub use lending::power::on_battery;
pub use lending::remains::delete_remains;
pub use log_book::{ChunkRun, Excerpt, LogReader, RunState};
pub use observing::bottleneck::{Bottleneck, Limit};
pub use observing::chunk_label::{ChunkLabel, ChunkLabels};
pub use observing::diagnosis::standby::StandbyNotice;
pub use observing::diagnosis::{Cause, Finding};
pub use observing::outcome::{JobOutcome, outcomes, record_fold, record_parts};
pub use observing::snapshot::{
    CellSnapshot, Detail, JobActivity, JobQuery, JobScope, JobSnapshot, JobStage, LendingLimit,
    MemberSnapshot, Snapshot, Traffic,
};
pub use observing::status::{Engagement, Plea, PleaState, Status, outdated_key};
pub use observing::stored::{finding_of_output, jobs_of_home};
pub use observing::text_position::TextPosition;
pub use observing::timeline::{StepRun, Timeline};
pub use observing::work_report::{WorkReport, WorkShare, WorkerUse, past_work};
pub use questions::{Ask, HostLogs, OfHost, Question, logs_at};
pub use running::assets::spec;
pub use segment::Segment;
pub use submitting::opening::{NOTICES, mounted};
pub use submitting::submission::{NewJob, SubmitError};
pub use tabs::card::{self, Card};
pub use tabs::gate::{Gate, GateConfig};
pub use tabs::givers::{Giver, Givers};
pub use tabs::messages::{Device, Farewell, Reply as TabReply, TAB_MESSAGE_BYTES, TabHello};
pub use tabs::offer::{BROWSERS, Worker, obstacle as obstacle_for_tabs};
pub use tabs::port::{TabPort, TabStatus};
pub use tabs::reception::Reception;
pub use tabs::roster::TabReport;
pub use views::Returned;

/// Maximum number of queued commands to the event loop.
const COMMANDS: usize = 16;

/// Handle of a running node. The node stops at once when its last handle is dropped;
/// [`Node::shutdown`] leaves the swarm first.
#[derive(Clone, Debug)]
pub struct Node {
    net: net::Handle,
    /// Identifier of the swarm, which the manifests of this node's jobs contain.
    swarm: [u8; 32],
    /// User of this node.
    author: AuthorId,
    home: Arc<Home>,
    terms: Arc<Terms>,
    blobs: Arc<Blobs>,
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<Status>,
    engagement: watch::Receiver<Engagement>,
    requests: watch::Sender<OwnerRequest>,
    claims: watch::Sender<Claims>,
    /// End of the event loop. The value is true unless the loop has panicked.
    event_loop: Shared<BoxFuture<'static, bool>>,
    alarm: Alarm,
    /// Protection of the sandbox processes; `None` if the node runs no programs of other people.
    protection: Option<Protection>,
    native: Option<Arc<Host>>,
    tabs: TabPort,
}

impl Node {
    /// Starts a node. Returns when the node listens.
    ///
    /// # Errors
    /// Returns an error if the home, the network or the engine cannot be used, or if other people's
    /// programs could not be contained.
    pub async fn start(config: Config) -> Result<Node, StartError> {
        Node::boxed_start(config, None).await
    }

    /// An `async fn` is compiled in each crate that awaits it, with all tasks that it starts, and at that crate's
    /// level of optimisation. Behind this box, the node and its network are compiled once, here.
    #[inline(never)]
    fn boxed_start(
        config: Config,
        volunteering: Option<Volunteering>,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(Node::start_parts(config, volunteering))
    }

    async fn start_parts(
        config: Config,
        volunteering: Option<Volunteering>,
    ) -> Result<Node, StartError> {
        machine::check_node_threads(config.terms.cpus)
            .map_err(|error| EngineError::Thread { message: error.to_string() })?;
        let protection = config.check_sandbox().await?;
        let sandbox = config.bounded_sandbox();
        let native = sandbox.native();
        let seed = config.home.seed("node")?;
        let keypair = Keypair::from_seed(&seed);
        let author = config.home.keypair("author")?;
        let cache = BlobCache::new(&config.home.blobs_dir(), config.disk_bytes)
            .map_err(StoreError::from)?
            .for_private_swarm(config.swarm.is_private().then(|| config.swarm.id()));
        let blobs = Arc::new(Blobs::new(config.home.dir().to_owned(), cache));
        let served = Arc::clone(&blobs);
        let given = Arc::clone(&blobs);
        let shared_files = config.shared_files(&blobs)?;
        let peers_dir = Some(config.home.peers_dir());
        let swarm = config.swarm.id();
        let filter = GossipFilter::new(swarm, config.swarm.is_private());
        let search = format!("{:?}", (config.mdns, config.internet.is_some(), &config.peers));
        let seeks_peers = config.mdns || config.internet.is_some() || !config.peers.is_empty();
        let keys = KeyFolder::new(Home::key_places(Some(config.home.dir())));
        // A peer decides whose node this is when it connects, which it can as soon as the network has started.
        let named = config.home.store().own_peers()?;
        let own_nodes = OwnNodes::new(NodeId(keypair.public()), &config, named);
        let (net, events) = net::start_with(
            net::Config {
                seed,
                name: config.machine_name(),
                swarm: config.swarm.clone(),
                is_offline: config.is_offline,
                listen: config.listen.clone(),
                peers: config.peers.clone(),
                mdns: config.mdns,
                internet: config
                    .internet
                    .clone()
                    .map(|internet| Internet { peers_dir, ..internet }),
                local_dir: if config.mdns { config.local_dir.clone() } else { None },
                shared_files,
                serve: Arc::new(move |id| served.find(&id)),
                serve_pieces: Arc::new(move |name| given.pieces(name)),
                upload: config.upload,
                validate: Arc::new(move |topic, bytes| filter.judge(since_1970(), topic, bytes)),
            },
            keys,
        )
        .await?;
        net.holdings().restore(&blobs.hashes().holders());
        if seeks_peers && !config.is_offline {
            let helpers =
                essaim_store::read_helpers(config.home.dir(), &swarm, &search).into_iter();
            net.try_addresses(helpers.filter_map(|address| address.try_into().ok()).collect())
                .await;
        }
        let (commands, incoming) = mpsc::channel(COMMANDS);
        let (status, watching) = watch::channel(Status::default());
        let plea = volunteering.as_ref().map(|_| Plea::default());
        let (engaged, engagement) = watch::channel(Engagement { plea, ..Engagement::default() });
        let (requests, requested) = watch::channel(OwnerRequest::Lend);
        let claims = watch::Sender::default();
        let alarm = Alarm::default();
        let (event_loop, tabs) = EventLoop::new(Parts {
            config: &config,
            alarm: alarm.clone(),
            net: net.clone(),
            search,
            keypair,
            author: &author,
            own_nodes,
            blobs: Arc::clone(&blobs),
            sandbox,
            requests: requested,
            claims: claims.subscribe(),
            status,
            engagement: engaged,
            volunteering,
            commands: commands.downgrade(),
        })?;
        let event_loop = tokio::spawn(event_loop.run(events, incoming));
        let event_loop = event_loop.map(|ended| ended.is_ok()).boxed().shared();
        let home = Arc::new(config.home);
        let terms = Arc::new(config.terms);
        let status = watching;
        Ok(Node {
            net,
            swarm,
            author: AuthorId(author.public()),
            home,
            terms,
            blobs,
            commands,
            status,
            engagement,
            requests,
            claims,
            event_loop,
            alarm,
            protection,
            native,
            tabs,
        })
    }

    /// Returns the owner's consent to native programs. Without it, the node neither runs nor
    /// submits any.
    #[must_use]
    pub fn native(&self) -> Option<&Host> {
        self.native.as_deref()
    }

    /// Returns the protection by the operating system that other people's programs find here.
    /// `None` if the node runs no such programs.
    #[must_use]
    pub fn protection(&self) -> Option<&Protection> {
        self.protection.as_ref()
    }

    /// Returns the handle through which browsers lend their cores to the node.
    #[must_use]
    pub fn tabs(&self) -> &TabPort {
        &self.tabs
    }

    /// Returns the home folder of the node.
    #[must_use]
    pub fn home(&self) -> &Home {
        &self.home
    }

    /// Returns the user of this node, as the author of jobs.
    #[must_use]
    pub fn user(&self) -> AuthorId {
        self.author
    }

    /// Returns the conditions under which the node lends its cores.
    #[must_use]
    pub fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Returns the handle to the node's network layer.
    #[must_use]
    pub fn net(&self) -> &net::Handle {
        &self.net
    }

    /// Returns a channel with the status of the node, updated about ten times per second.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Waits until an essential task or thread of the node has failed. The jobs of the node are
    /// over for this process then, and stay on the disk.
    pub fn failure(&self) -> impl Future<Output = NodeFailure> + Send + use<> {
        let alarm = self.alarm.clone();
        async move { alarm.raised().await }
    }

    /// Pauses or resumes the lending of this node's cores. Running chunks stand still while the
    /// node is paused.
    pub fn pause(&self, paused: bool) {
        let request = if paused { OwnerRequest::Pause } else { OwnerRequest::Lend };
        self.requests.send_replace(request);
    }

    /// True if the node is paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        *self.requests.borrow() == OwnerRequest::Pause
    }

    /// While the claim lives, the jobs of this node's user may use `cores` cores of this machine,
    /// whatever the node lends. These jobs together get the largest claim or the lent cores,
    /// whichever is more. Other people's jobs keep to the lent cores. Never blocks.
    ///
    /// A claim does not lift three limits. A node with [`Terms::cpus`] of 0 runs no chunks. The
    /// user's chunks keep to [`Terms::memory_bytes`], but suspended chunks of others take none of
    /// it from claimed cores. A node without sandbox processes has only [`Terms::cpus`] threads.
    pub fn claim_cores(&self, cores: u16) -> CoreClaim {
        CoreClaim::new(self.claims.clone(), cores)
    }

    /// Leaves a job, while the job's other members continue to run it. The job stays on the disk
    /// and can be attached again. The job's inputs and outputs are handed over to its peers first,
    /// and the peers go on; [`End::handed`] reports the result. For the time `grace` after the
    /// handover, [`Node::cancel`] can still cancel the job. If no peer works on the job, the node
    /// leaves it at once.
    pub async fn detach(&self, job: JobId, grace: Duration) {
        // A node that has ended has left all its jobs.
        let _ = self.commands.send(Command::Detach(job, grace)).await;
    }

    /// Invites peers to a job that will be detached, even if this node could run all of it alone.
    pub async fn will_detach(&self, job: JobId) {
        // A node that has ended has left all its jobs.
        let _ = self.commands.send(Command::WillDetach(job)).await;
    }

    /// Cancels a job submitted by this node's user. All members stop their work on the job.
    pub async fn cancel(&self, job: JobId) {
        // A node that has ended has no job to cancel.
        let _ = self.commands.send(Command::Cancel(job)).await;
    }

    /// Deletes a job that has ended, with all its files.
    ///
    /// # Errors
    /// Returns an error if the files or the database cannot be written.
    pub fn forget(&self, job: JobId) -> Result<(), StoreError> {
        SavedJob::remove(&self.home, job)
    }

    /// Takes a snapshot of the node, and of the running jobs that a query selects. [`jobs_of_home`]
    /// adds those that do not run. The snapshot of a node that is shutting down is empty.
    pub async fn snapshot(&self, query: JobQuery) -> Snapshot {
        let has_findings = matches!(query.detail, Detail::Findings(_));
        let observed = self.ask(|reply| Command::Snapshot(query, reply)).await.unwrap_or_default();
        let mut snapshot = observed.snapshot;
        if !has_findings {
            return snapshot;
        }
        let mut handles = observed.handles;
        let me = self.net.node();
        let names = self.net.names().clone();
        // The labels of chunks come from the disk, for which the event loop must not wait.
        let complete = move || {
            for job in &mut snapshot.jobs {
                let mut findings = std::mem::take(&mut job.findings);
                if let Some((segment, _)) = handles.remove(&job.job) {
                    ChunkLabels::new(segment).complete(&mut findings, me);
                }
                job.findings = findings.into_iter().map(|found| found.with_names(&names)).collect();
            }
            snapshot
        };
        tokio::task::spawn_blocking(complete).await.unwrap_or_default()
    }

    /// Reports the work that the node has done while it lent its cores. If sandbox processes run,
    /// they are measured for a fifth of a second.
    pub async fn work(&self) -> WorkReport {
        let (history, processes) = self.ask(Command::Work).await.unwrap_or_default();
        WorkReport::new(history, Some(self.author), &processes).await
    }

    /// Returns the jobs of this node's user that the node works on, with their files. Jobs of steps
    /// and jobs that serve others are left out. With `cells`, the snapshots have the jobs' members, and
    /// chunk maps with at most that number of ranges.
    pub async fn open_jobs(&self, cells: Option<u32>) -> Vec<OpenJob> {
        let query = JobQuery::all(JobScope::Own, cells.map_or(Detail::Counts, Detail::Map));
        let observed = self.ask(|reply| Command::Snapshot(query, reply)).await.unwrap_or_default();
        let mut handles = observed.handles;
        let open = |snapshot: JobSnapshot| {
            let (segment, progress) = handles.remove(&snapshot.job)?;
            Some(OpenJob { segment, progress, snapshot })
        };
        observed.snapshot.jobs.into_iter().filter_map(open).collect()
    }

    /// Returns the limit of a job's speed, and the gain from its peers. The job is open at this
    /// node, or has recently ended there. Returns none if it has no peers, or is too young to tell.
    pub async fn bottleneck(&self, job: JobId) -> Option<Bottleneck> {
        self.ask(|reply| Command::Bottleneck(job, reply)).await?
    }

    /// Announces the later jobs of this node's user to `peers` alone, at most 64, and invites all of
    /// them. This serves measurements. It does not keep a job secret from other peers.
    pub async fn only_with(&self, peers: impl IntoIterator<Item = NodeId>) {
        // A node that has ended announces nothing.
        let _ = self.commands.send(Command::OnlyWith(peers.into_iter().collect())).await;
    }

    /// Leaves all jobs, informs the peers, and stops the node. Running chunks may finish, even if
    /// they stood still.
    pub async fn shutdown(self) {
        self.leave(false).await;
        self.net.shutdown().await;
    }

    /// Leaves all jobs, and returns when the running chunks have finished, however long they take. [`Node::shutdown`] must follow.
    pub async fn drain(&self) {
        self.leave(true).await;
    }

    async fn leave(&self, is_patient: bool) {
        self.requests.send_replace(OwnerRequest::Leave);
        let _ = self.commands.send(Command::Leave { is_patient }).await;
        self.event_loop.clone().await;
    }

    /// Sends a command to the event loop, and waits for its answer. A node that has ended gives none.
    async fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).await.ok()?;
        answer.await.ok()
    }
}

impl Node {
    /// Starts a node as [`Node::start`] does, perhaps for the author of a link alone.
    pub async fn start_for(
        config: Config,
        volunteering: Option<Volunteering>,
    ) -> Result<Node, StartError> {
        Node::boxed_start(config, volunteering).await
    }

    /// Returns a channel with the people for whom the node works.
    pub fn engagement(&self) -> watch::Receiver<Engagement> {
        self.engagement.clone()
    }

    /// Returns the people who have asked this machine for work.
    pub async fn people(&self) -> Vec<Person> {
        self.ask(Command::People).await.unwrap_or_default()
    }

    /// Refuses a person's jobs from now on, also at later nodes of this user, or allows them again.
    pub async fn block(&self, person: AuthorId, is_blocked: bool) -> std::io::Result<()> {
        self.ask(|reply| Command::Block(person, is_blocked, reply)).await.unwrap_or(Ok(()))
    }

    /// Hands no job over to `peers`, which are about to end.
    pub async fn expect_loss(&self, peers: Vec<NodeId>) {
        // A node that has ended hands nothing over.
        let _ = self.commands.send(Command::Ending(peers)).await;
    }

    /// Waits no longer for the chunks of `peer`, whose process has ended.
    pub async fn give_up(&self, peer: NodeId) {
        // A node that has ended waits for nothing.
        let _ = self.commands.send(Command::Ended(peer)).await;
    }

    /// Makes this node the worker on a host. Returns true if it has work that is worth more than its login.
    pub async fn has_lasting_work(&self) -> bool {
        self.ask(Command::Hosted).await.unwrap_or(false)
    }

    /// Tells the workers on some hosts that their logins end on purpose. They drop this node's jobs, except those left to them.
    pub async fn dismiss(&self, workers: Vec<NodeId>) {
        self.ask(|done| Command::Dismiss(workers, done)).await;
    }

    /// Returns two of the workers on some hosts that cannot reach each other.
    pub async fn find_apart(&self, workers: Vec<NodeId>) -> Option<[NodeId; 2]> {
        self.ask(|reply| Command::FindApart(workers, reply)).await?
    }

    /// Leaves one job of another person for good. `job` is its name, or the beginning of its identifier. Describes the job,
    /// unless there is none.
    pub async fn stop_job(&self, job: String) -> Result<Option<String>, essaim_jobs::Diagnostic> {
        self.ask(|reply| Command::StopJob(job, reply)).await.unwrap_or(Ok(None))
    }

    /// Names hosts that will take steps, for the messages about those.
    pub async fn expect_hosts(&self, hosts: StartingHosts) {
        // A node that has ended has no steps.
        let _ = self.commands.send(Command::ExpectHosts(hosts)).await;
    }

    /// Pushes a step into an open job. Its channels tell what becomes of it.
    pub async fn push_step(&self, step: NewStep) {
        // A node that has ended closes the channels.
        let _ = self.commands.send(Command::Step(Box::new(step))).await;
    }

    /// Returns the source of the files of a native run that has an unfinished step.
    pub async fn files_of(
        &self,
        run: essaim_jobs::BlobId,
    ) -> Option<Arc<essaim_view::source::Source>> {
        let views = self.ask(Command::Views).await?;
        let open = move || views.source(run);
        tokio::task::spawn_blocking(open).await.ok()?
    }

    /// Returns the latest steps of this node's user.
    pub async fn timeline(&self) -> Timeline {
        self.ask(Command::Timeline).await.unwrap_or_default()
    }

    pub fn shared_home(&self) -> Arc<Home> {
        Arc::clone(&self.home)
    }
}

/// Returns the current time as the duration since 1970 (Unix time).
fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Writes data to the disk on a thread of its own, and waits for the end. An error is only logged,
/// with the message `failure`.
async fn write_to_disk<E: Display + Send + 'static>(
    failure: &str,
    write: impl FnOnce() -> Result<(), E> + Send + 'static,
) {
    if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
        tracing::warn!(%error, "{failure}");
    }
}

/// Returns the time that the running chunks of a node get when it is shut down.
#[must_use]
pub fn leave_within() -> Duration {
    tuning::TUNING.leave_within
}

#[cfg(test)]
mod tests;

impl Node {
    /// Returns the logs of a job of this node's user that a reader has not seen, and the reader after that. For some
    /// seconds, the members then send those of their running chunks.
    pub async fn logs(&self, reader: LogReader) -> (Vec<Excerpt>, LogReader) {
        let home = self.home().dir().to_owned();
        let mut stored = reader.clone();
        if let Some(read) = self.ask(|reply| Command::Logs(reader.clone(), reply)).await.flatten() {
            return read;
        }
        let read = tokio::task::spawn_blocking(move || (stored.read_stored(&home), stored));
        read.await.unwrap_or((Vec::new(), reader))
    }
}
