//! Node in this process, with the jobs that somebody follows, and its control socket.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use coordinator_free::message::Reason;
use essaim_jobs::{BlobId, JobId, NodeId};
use essaim_net::{Found, SwarmName};
use essaim_node::{
    CoreClaim, Detail, Job, JobQuery, JobScope, LendingLimit, NewJob, Node, Snapshot, SubmitError,
    Whose, jobs_of_home, runs_here,
};
use essaim_store::SavedJob;
use futures::future::{BoxFuture, Either};
use serde_json::Value;
use tokio::sync::{RwLock, mpsc, oneshot, watch};

use super::messages::{About, Call, Continuing, Lender, LendingRequest, reply, reply_in_json};
use super::opened::Opened;
use super::{blocking, storage};
use crate::remote::Hosts;
use crate::report::{Error, labels};
use crate::socket::{Connection, Server};
use crate::status::NodeStatus;
use crate::vacating::{Tenure, label_of};

/// Timeout for connecting to the peers that work on a discarded job, and for its end afterwards.
const PEERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between two looks at the peers of a discarded job, or at the jobs of a leaving node.
const POLL: Duration = Duration::from_millis(50);
/// Interval between two looks at the peers of a discarded job, once it has one.
const LATER_POLL: Duration = Duration::from_millis(500);
/// Maximum time to wait for a pause, or its end, to take effect.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Request on the control socket for the command that runs the node, with its connection.
#[derive(Debug)]
pub enum Guest {
    /// Job of a program, which reads the job's events as lines.
    Run(Value, Connection),
    /// Request of [`control::page`](crate::control::page).
    Page(Value, Connection),
}

/// Request of [`control::invitation`](crate::control::invitation), with its connection.
pub type InvitationRequest = (Value, Connection);

/// Function that answers a connection of another process.
pub type Session = fn(Arc<Host>, String, Connection) -> BoxFuture<'static, io::Result<()>>;

/// Node's side of an [`Opened`].
#[derive(Debug, Default)]
struct Held {
    /// The channel is closed if nobody follows the job.
    cancel: watch::Sender<()>,
    /// Channel through which a client takes over a job that the node continues by itself.
    parked: Option<oneshot::Sender<oneshot::Sender<Opened>>>,
}

/// Stage in the life of a node.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Stage {
    Running,
    Leaving,
    /// The owner does not want to wait for the running chunks.
    Hurried,
    Closed,
}

/// Node in this process.
#[derive(Debug)]
pub struct Host {
    pub node: Node,
    pub about: About,
    swarm: SwarmName,
    jobs: Mutex<HashMap<JobId, Held>>,
    /// Lock that is shared while a job is opened.
    opening: RwLock<()>,
    /// Lock that is shared by the clients that prepare a step, or wait for one.
    pub reservations: RwLock<()>,
    stage: watch::Sender<Stage>,
    pub guests: mpsc::Sender<Guest>,
    arrivals: tokio::sync::Mutex<mpsc::Receiver<Guest>>,
    /// Channel for requests that concern the invitation of browsers, if the command answers them.
    pub inviter: OnceLock<mpsc::Sender<InvitationRequest>>,
    socket: Mutex<Option<Server>>,
    /// Workers that this node has started by ssh.
    hosts: Mutex<Vec<Hosts>>,
    /// Open jobs, oldest first, each behind the hash of all that its steps share. The list is locked while one is opened.
    pub open_jobs: Arc<tokio::sync::Mutex<Vec<(BlobId, JobId)>>>,
    pub orphans: crate::orphans::Orphans,
}

impl Host {
    pub fn start(
        node: Node,
        swarm: &SwarmName,
        network: Option<Vec<String>>,
        session: Session,
    ) -> Result<Arc<Host>, Error> {
        let dir = node.home().dir().to_owned();
        let terms = node.terms();
        let about = About {
            home: std::path::absolute(&dir).unwrap_or_else(|_| dir.clone()).into(),
            me: node.net().node(),
            name: labels::peer_name(&node.net().node()).unwrap_or_default(),
            swarm: swarm.id(),
            cpus: terms.cpus,
            memory_bytes: terms.memory_bytes,
            lends: terms.whose == Whose::Anyones,
            invites: false,
            network,
        };
        let (guests, arrivals) = mpsc::channel(1);
        let host = Arc::new(Host {
            node,
            about,
            swarm: swarm.clone(),
            jobs: Mutex::default(),
            opening: RwLock::default(),
            reservations: RwLock::default(),
            stage: watch::Sender::new(Stage::Running),
            guests,
            arrivals: arrivals.into(),
            inviter: OnceLock::new(),
            socket: Mutex::default(),
            hosts: Mutex::default(),
            open_jobs: Default::default(),
            orphans: Default::default(),
        });
        let weak = Arc::downgrade(&host);
        let answer = move |line, client| match weak.upgrade() {
            Some(host) => session(host, line, client),
            None => Box::pin(async { Ok(()) }),
        };
        *lock(&host.socket) = Some(Server::start(&dir, answer).map_err(|error| {
            let message = format!("no socket for its owner in {}: {error}", dir.display());
            Error::new(message, "make room there, or name another folder with --home DIR")
        })?);
        Ok(host)
    }

    /// Returns the encoded reply to any call that needs no connection of its own.
    pub async fn answer(&self, call: Call) -> Vec<u8> {
        let node = &self.node;
        let net = self.node.net();
        match call {
            Call::About => {
                reply(Ok(About { invites: node.tabs().status().is_invited, ..self.about.clone() }))
            }
            // A session passes these on, if somebody takes them.
            Call::Open(..)
            | Call::Step(..)
            | Call::Reserve
            | Call::Page(_)
            | Call::Invitation(_) => reply_in_json(None::<()>),
            Call::Lending(request) => reply_in_json(self.lending(request).await),
            Call::Snapshot(query) => reply_in_json(Some(self.snapshot(query).await)),
            Call::CancelFollowed(job) => reply_in_json(Some(self.cancel_followed(job).await)),
            Call::Home(call) => blocking(|| storage::answer(node.home(), call)),
            Call::Cancel(job) => {
                node.cancel(job).await;
                reply(Ok(()))
            }
            Call::Discard(job) => reply(self.discard(job).await),
            Call::Bottleneck(job) => reply(Ok(node.bottleneck(job).await)),
            Call::PeerCores => {
                // A job is planned while its hosts are starting.
                let expected: u32 = lock(&self.hosts).iter().map(Hosts::expected_cores).sum();
                let peers = if expected > 0 { expected } else { net.estimate_cores().await };
                let tabs = node.tabs().status().tabs;
                reply(Ok(tabs.iter().fold(peers, |sum, tab| sum.saturating_add(tab.cores.into()))))
            }
            Call::HasDistantPeers => {
                reply(Ok(net.peers().await.iter().any(|peer| !runs_here(&peer.node))))
            }
            Call::Logs(reader) => reply(Ok(node.logs(reader).await)),
            Call::Timeline => reply(Ok(node.timeline().await)),
            Call::People => {
                let people = node.people().await;
                reply(Ok((people, node.engagement().borrow().clone())))
            }
            Call::Traffic => reply(Ok(net.counters().read())),
            Call::GiveWay => reply(Ok(self.give_way())),
            Call::StopJob(job) => reply(node.stop_job(job).await.map_err(Error::from)),
            Call::Hurry => {
                self.stage.send_if_modified(|stage| {
                    let is_due = *stage == Stage::Leaving;
                    *stage = if is_due { Stage::Hurried } else { *stage };
                    is_due
                });
                reply(Ok(()))
            }
            Call::Work => reply(Ok(node.work().await)),
            Call::Lenders => {
                let lender = |Found { node, advert, rtt, is_relayed, .. }| Lender {
                    name: net.names().label(&node),
                    cores: advert.cores.into(),
                    idle_cores: advert.cores_spare.into(),
                    memory: advert.memory_bytes,
                    round_trip: rtt.as_secs_f64(),
                    is_relayed,
                };
                reply(Ok(net.find_spare().await.into_iter().map(lender).collect::<Vec<_>>()))
            }
        }
    }

    /// True if the node runs the jobs of other processes, and does not belong to a single command.
    pub fn accepts_clients(&self) -> bool {
        self.about.network.is_some()
    }

    /// Obeys a request of the owner, and returns the new status. The node of a single command does not.
    pub async fn lending(&self, request: LendingRequest) -> Option<NodeStatus> {
        if !self.accepts_clients() {
            return None;
        }
        match request {
            LendingRequest::Status => {}
            LendingRequest::Pause => self.pause(true).await,
            LendingRequest::Resume => self.pause(false).await,
            LendingRequest::Stop => self.finish(),
        }
        let status = self.node.status().borrow().clone();
        let home = self.node.home().dir();
        Some(NodeStatus::new(&self.node, self.swarm.as_str(), home, &status, self.is_leaving()))
    }

    /// Pauses or resumes the node, and waits for its status to change.
    pub async fn pause(&self, is_paused: bool) {
        self.node.pause(is_paused);
        let mut status = self.node.status();
        let changed = status.wait_for(|now| (now.why == Some(LendingLimit::Paused)) == is_paused);
        let _ = tokio::time::timeout(PAUSE_TIMEOUT, changed).await;
    }

    /// Describes the node, and the jobs that a query selects, whether they run or not.
    async fn snapshot(&self, query: JobQuery) -> Snapshot {
        let mut snapshot = self.node.snapshot(query.clone()).await;
        if query.scope == JobScope::Own {
            let running = snapshot.jobs.clone();
            let is_held = |job| self.is_held(job);
            match blocking(|| jobs_of_home(self.node.home(), &query, running, is_held)) {
                Ok(all) => snapshot.jobs = all,
                Err(error) => tracing::warn!(%error, "the stored jobs cannot be read"),
            }
        }
        snapshot
    }

    /// True if the node works on a job of its user.
    async fn is_running(&self, job: JobId) -> bool {
        let query = JobQuery::one(job, JobScope::Own, Detail::Counts);
        !self.node.snapshot(query).await.jobs.is_empty()
    }

    /// Cancels a job, and tells the client that follows it. Returns false if the node does not work on it.
    async fn cancel_followed(&self, job: JobId) -> bool {
        let is_told = lock(&self.jobs).get(&job).is_some_and(|held| held.cancel.send(()).is_ok());
        let is_running = is_told || self.is_running(job).await;
        if is_running {
            self.node.cancel(job).await;
        }
        is_running
    }

    pub async fn submit(
        &self,
        work: NewJob,
        rule: Continuing,
        cores: u16,
    ) -> Result<Opened, Error> {
        if self.node.engagement().borrow().plea.is_some() {
            let hint = "`essaim serve` and `essaim run` start another essaim for your own jobs";
            return Err(
                Error::new("this essaim works for the author of a link alone", hint).wrong_use()
            );
        } else if work.description.is_native() && self.node.native().is_none() {
            let hint = "start it with --native, in a private swarm (`essaim pair`)";
            return Err(
                Error::new("this essaim was not started for native programs", hint).wrong_use()
            );
        }
        check_cores(work.draft.wrong_below(), cores.max(self.about.cpus))?;
        let options = work.description.options;
        let files = work.draft.files();
        let reuse = work.reuse;
        let is_same = |saved: &SavedJob| {
            saved.row().manifest.body.description.options == options
                && saved.row().files == files
                && saved.cache_key().is_ok_and(|key| key.is_some() == reuse)
                && saved.is_of_command()
        };
        let is_wanted = |saved: &SavedJob| {
            (rule == Continuing::Always || is_same(saved)) && !self.is_followed(saved.id())
        };
        let resume = matches!(rule, Continuing::IfSame | Continuing::Always);
        let opening = self.admit().await?;
        let claim = self.node.claim_cores(cores);
        match self.node.submit_or_find(work, resume.then_some(is_wanted)).await? {
            Either::Left(job) => Ok(self.hold(job, Some(claim))),
            Either::Right(saved) => {
                drop(opening);
                self.attach(saved.id(), cores).await
            }
        }
    }

    pub async fn attach(&self, id: JobId, cores: u16) -> Result<Opened, Error> {
        let saved = self.saved(id).ok();
        if saved.as_ref().is_some_and(|saved| saved.row().manifest.body.is_open()) {
            return Err(Error::of_open_job(id));
        }
        let share = saved.and_then(|saved| saved.wrong_below());
        check_cores(share, cores.max(self.about.cpus))?;
        let _opening = self.admit().await?;
        let claim = Some(self.node.claim_cores(cores));
        let (to, taken) = oneshot::channel();
        let parked = lock(&self.jobs).get_mut(&id).and_then(|held| held.parked.take());
        drop(parked.map(|parked| parked.send(to)));
        if let Ok(mut opened) = taken.await {
            opened.job.again = true;
            opened.job.reused = 0;
            opened._cores = claim;
            return Ok(opened);
        }
        let cancelled = self.reserve(id)?;
        let job = self.node.attach(self.saved(id)?).await?;
        Ok(Opened { job, cancelled, release: None, is_released: false, _cores: claim })
    }

    /// Records that the caller follows a new job.
    pub fn hold(&self, job: Job, cores: Option<CoreClaim>) -> Opened {
        // Nobody else knows the job yet.
        let cancelled = self.reserve(job.id).unwrap_or_else(|_| watch::channel(()).1);
        Opened { job, cancelled, release: None, is_released: false, _cores: cores }
    }

    /// Lets the caller follow a job for as long as it keeps the result.
    fn reserve(&self, id: JobId) -> Result<watch::Receiver<()>, Error> {
        let mut jobs = lock(&self.jobs);
        jobs.retain(|_, held| !held.cancel.is_closed());
        if jobs.contains_key(&id) {
            let home = self.node.home().dir().display();
            let message = format!("job {} is followed by a process that uses {home}", id.short());
            return Err(Error::new(message, "end that process with Ctrl-C first: the job goes on"));
        }
        Ok(jobs.entry(id).or_default().cancel.subscribe())
    }

    /// True if a client, a door of this process or the node itself waits for a job.
    fn is_held(&self, id: JobId) -> bool {
        lock(&self.jobs).get(&id).is_some_and(|held| !held.cancel.is_closed())
    }

    /// True if somebody other than the node itself waits for a job.
    fn is_followed(&self, id: JobId) -> bool {
        self.is_held(id) && lock(&self.jobs).get(&id).is_some_and(|held| held.parked.is_none())
    }

    pub fn saved(&self, id: JobId) -> Result<SavedJob, Error> {
        let saved = SavedJob::find(self.node.home(), id)?;
        let message = format!("this machine has no unfinished job {}", id.short());
        saved.ok_or_else(|| Error::new(message, "`essaim jobs` lists its jobs"))
    }

    /// Goes on with a job whose client has left, until it ends or a client takes it over. Clients
    /// can do so as soon as this function returns. A transient job is cancelled instead.
    pub fn park(&self, mut opened: Opened, is_transient: bool) -> impl Future<Output = ()> {
        let (parked, taker) = oneshot::channel();
        if let Some(held) = lock(&self.jobs).get_mut(&opened.id)
            && !is_transient
        {
            held.parked = Some(parked);
        }
        async move {
            if is_transient {
                self.node.cancel(opened.id).await;
            }
            let mut taker = taker;
            let end = tokio::select! {
                Ok(to) = &mut taker => return drop(to.send(opened)),
                end = &mut opened.job.ended => end.ok(),
            };
            if is_transient || end.is_some_and(|end| end.reason == Some(Reason::Cancelled)) {
                self.forget(opened.id);
            }
            // A client that is just taking over then finds the job free.
            drop(opened);
        }
    }

    /// Deletes a job that nobody waits for.
    pub fn forget(&self, job: JobId) {
        if let Err(error) = blocking(|| self.node.forget(job)) {
            tracing::warn!(%error, "a job remains on the disk");
        }
    }

    async fn discard(&self, id: JobId) -> Result<usize, Error> {
        let _held = self.reserve(id)?;
        let saved = self.saved(id)?;
        let key = saved.author_key().map_err(SubmitError::from)?;
        // A job cannot be opened without room for its outputs, or without its data files.
        let job = if blocking(|| self.node.home().is_full()) {
            None
        } else {
            Some(self.node.attach(saved).await)
        };
        let informed = match job {
            None | Some(Err(SubmitError::Changed(_))) => self.node.revoke_known(id, key).await?,
            Some(job) => self.cancel_everywhere(job?).await,
        };
        self.node.forget(id)?;
        Ok(informed)
    }

    /// Cancels a job as soon as the number of its connected peers is stable, and returns it.
    async fn cancel_everywhere(&self, job: Job) -> usize {
        let workers = || job.progress.borrow().live_peers(self.about.me).count();
        let deadline = Instant::now() + PEERS_TIMEOUT;
        let mut before = 0;
        while Instant::now() < deadline && !job.outputs.is_closed() {
            tokio::time::sleep(if before == 0 { POLL } else { LATER_POLL }).await;
            if std::mem::replace(&mut before, workers()) == before && before > 0 {
                break;
            }
        }
        self.node.cancel(job.id).await;
        // The job may have finished already.
        let _ = tokio::time::timeout(PEERS_TIMEOUT, job.ended).await;
        before
    }

    /// Keeps the node from leaving while the caller opens a job.
    async fn admit(&self) -> Result<impl Sized, SubmitError> {
        let opening = self.opening.read().await;
        if self.is_leaving() { Err(SubmitError::Gone) } else { Ok(opening) }
    }

    pub async fn guest(&self) -> Guest {
        match self.arrivals.lock().await.recv().await {
            Some(guest) => guest,
            None => std::future::pending().await,
        }
    }

    pub fn is_leaving(&self) -> bool {
        *self.stage.borrow() > Stage::Running
    }

    pub fn finish(&self) {
        if !self.is_leaving() {
            self.stage.send_replace(Stage::Leaving);
        }
    }

    pub fn finish_unless_reserved(&self) -> bool {
        self.reservations.try_write().map(|_unreserved| self.finish()).is_ok()
    }

    /// Begins to leave if steps have started the node, and no client needs it.
    fn give_way(&self) -> Tenure {
        let has_jobs = lock(&self.jobs).values().any(|held| !held.cancel.is_closed());
        if label_of(&self.about).is_none() {
            Tenure::Lasting
        } else if self.is_leaving() || !has_jobs && self.finish_unless_reserved() {
            Tenure::Ending
        } else {
            Tenure::Needed
        }
    }

    pub async fn finishing(&self) {
        // The sender lives as long as `self`.
        let _ = self.stage.subscribe().wait_for(|stage| *stage > Stage::Running).await;
    }

    pub async fn hurried(&self) {
        // The sender lives as long as `self`.
        let _ = self.stage.subscribe().wait_for(|stage| *stage == Stage::Hurried).await;
    }

    pub fn add_hosts(&self, hosts: Hosts) {
        lock(&self.hosts).push(hosts);
    }

    /// Waits for the first worker of the latest hosts. Returns true if none of them can start.
    pub async fn have_hosts_failed(&self) -> bool {
        let Some(first) = lock(&self.hosts).last().map(Hosts::first) else { return false };
        !first.await
    }

    /// Returns the error for work that only hosts can do, when none of them has a worker. It repeats the last message about
    /// them, so a door that has printed that one need not print anything more.
    pub fn no_host(&self) -> Error {
        let failure = lock(&self.hosts).last().and_then(Hosts::last_failure);
        failure.unwrap_or_else(|| Error::new("essaim has left all hosts", "run the command again"))
    }

    /// Tries the hosts that have failed again, unless a client is using the node.
    pub fn retry_hosts(&self) {
        if self.reservations.try_write().is_ok() {
            lock(&self.hosts).iter().for_each(Hosts::retry);
        }
    }

    /// True if a worker that this node starts may still join.
    pub fn expects_hosts(&self) -> bool {
        lock(&self.hosts).iter().any(Hosts::is_starting)
    }

    /// Returns the workers of the hosts that are to keep this node's jobs, each with the name of its host.
    pub fn lasting_workers(&self) -> Vec<(NodeId, String)> {
        lock(&self.hosts)
            .iter()
            .filter(|hosts| hosts.are_lasting)
            .flat_map(Hosts::workers)
            .collect()
    }

    /// Ends the logins to this node's hosts. Their workers end unless they keep jobs. Returns true if there were any.
    pub async fn dismiss_hosts(&self) -> bool {
        let all = std::mem::take(&mut *lock(&self.hosts));
        let has_hosts = !all.is_empty();
        for hosts in all {
            self.node
                .dismiss(hosts.workers().into_iter().map(|(worker, _)| worker).collect())
                .await;
            self.node.expect_loss(hosts.dismiss().await).await;
        }
        has_hosts
    }

    pub async fn hand_over(&self) {
        self.end_steps().await;
        self.dismiss_hosts().await;
        let _opening = self.opening.write().await;
        let jobs: Vec<JobId> = lock(&self.jobs).keys().copied().collect();
        for job in jobs {
            self.node.detach(job, Duration::ZERO).await;
        }
        while !self.node.open_jobs(None).await.is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Opens no further job, cancels the open jobs of steps, and waits until they are deleted.
    pub async fn end_steps(&self) {
        self.finish();
        let jobs = self.open_jobs.lock().await.clone();
        for (_, job) in jobs {
            self.node.cancel(job).await;
        }
        while !self.open_jobs.lock().await.is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Closes the control socket, after the last responses.
    pub async fn close(&self) {
        self.stage.send_replace(Stage::Closed);
        let socket = lock(&self.socket).take();
        if let Some(socket) = socket {
            socket.close().await;
        }
    }

    /// Waits until the node closes its control socket.
    pub async fn closed(&self) {
        // The sender lives as long as `self`.
        let _ = self.stage.subscribe().wait_for(|stage| *stage == Stage::Closed).await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Checks that a job that asks for a bound on its wrong results has `cores` cores to earn it.
pub fn check_cores(wrong_below: Option<f64>, cores: u16) -> Result<(), Error> {
    if wrong_below.is_none_or(|share| share >= 1.0) || cores > 0 {
        return Ok(());
    }
    let message = "a bound on wrong results needs this machine to run a sample, but it has no core for the job";
    let hint = "add --cpus 1; if the option is from your settings, --wrong-below 100% turns it off";
    Err(Error::new(message, hint).wrong_use())
}
