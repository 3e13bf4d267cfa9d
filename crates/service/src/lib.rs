//! Service: the user's node, as the code that runs a job sees it. The node is in this process, or
//! in another one, such as `essaim join`.
//!
//! Both get the same calls (`messages`), from every door. The client does all that depends on its folder, its files and its
//! terminal: it writes the job to a draft in the node's home, and reads the outputs from there.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod client;
pub mod control;
mod host;
mod messages;
mod opened;
mod orphans;
pub mod remote;
pub mod report;
mod session;
mod socket;
mod status;
mod steps;
mod storage;
pub mod vacating;
pub mod waiting;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::{JobId, NodeId};
use essaim_net::SwarmName;
use essaim_node::{
    Bottleneck, Detail, Engagement, Excerpt, Finding, Job, JobQuery, JobScope, LogReader, NewJob,
    Node, Person, Snapshot, StepEnd, StepNews, SubmitError, WorkReport,
};
use serde::de::DeserializeOwned;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::mpsc;

use self::host::Host;
use self::messages::{Call, Json, Opening, reply_of};
use self::socket::Connection;
use crate::remote::{Hosts, Ssh};
use crate::report::{Error, Reporter, labels};

pub use self::client::RunningStep;
pub use self::host::{Guest, InvitationRequest, check_cores};
pub use self::messages::{About, Claim, Continuing, Lender, StepOrder, StepUpdate};
pub use self::opened::Opened;
pub use self::storage::Storage;

/// Access to the user's node. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Service {
    /// The node, if it is in this process.
    host: Option<Arc<Host>>,
    about: Arc<About>,
    /// Number of cores that jobs get on this machine, whatever the node lends.
    cores: u16,
}

impl Service {
    /// Serves the control socket of a node in this process. With `network`, the node also runs the
    /// jobs of other processes; see [`About::network`].
    ///
    /// # Errors
    /// Returns an error if the socket cannot be created.
    pub fn start(
        node: Node,
        swarm: &SwarmName,
        network: Option<Vec<String>>,
    ) -> Result<Service, Error> {
        labels::learn_from(&node);
        let host = Host::start(node, swarm, network, |host, line, connection| {
            Box::pin(session::serve(host, line, connection))
        })?;
        Ok(Service { about: Arc::new(host.about.clone()), host: Some(host), cores: 0 })
    }

    /// Connects to the node in a home folder. Returns none unless a node of this version runs
    /// there, answers soon, and accepts the jobs of other processes.
    pub async fn connect(home: &Path) -> Option<Service> {
        let about = Arc::new(client::greet(home).await?);
        labels::learn(about.me, &about.name);
        Some(Service { host: None, about, cores: 0 })
    }

    /// Gives the jobs that are opened through this value at least `cores` cores of this machine.
    #[must_use]
    pub fn with_cores(self, cores: u16) -> Service {
        Service { cores, ..self }
    }

    /// Returns the number of this machine's cores that work on a job.
    #[must_use]
    pub fn cores(&self) -> u16 {
        self.cores.max(self.about.cpus)
    }

    /// Describes the node.
    #[must_use]
    pub fn about(&self) -> &About {
        &self.about
    }

    /// Returns the identifier of the node.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.about.me
    }

    /// Returns the node, if it is in this process.
    #[must_use]
    pub fn node(&self) -> Option<&Node> {
        self.host.as_deref().map(|host| &host.node)
    }

    /// Starts a worker on each host of `ssh`, in the background. The workers end with the node in
    /// this process. If this machine runs no chunks, waits for the first one, or for all if they are to keep jobs.
    ///
    /// # Errors
    /// Returns an error if the node is in another process or a public swarm, if there are too many
    /// hosts, or if this machine runs no chunks and all hosts have failed.
    pub async fn add_hosts(&self, ssh: Ssh, reporter: Reporter) -> Result<(), Error> {
        if ssh.logins.is_empty() {
            return Ok(());
        }
        let host =
            self.host.as_ref().ok_or_else(|| Error::new("essaim has not started", "report it"))?;
        let ssh = Ssh { author: Some(host.node.user()), ..ssh };
        let mut hosts = Hosts::start(host.node.net(), ssh, reporter)?;
        if hosts.are_lasting {
            hosts.settled().await;
            hosts.report_failures();
        }
        let first = hosts.first();
        let starting = hosts.starting();
        hosts.tell_losses(host.node.clone());
        host.add_hosts(hosts);
        host.node.expect_hosts(starting).await;
        if self.cores() == 0 && !first.await {
            return Err(host.no_host());
        }
        Ok(())
    }

    /// Waits for the first worker of [`Service::add_hosts`]. Returns true if all hosts have failed.
    pub async fn have_hosts_failed(&self) -> bool {
        let Some(host) = &self.host else { return false };
        host.have_hosts_failed().await
    }

    /// Ends the workers of [`Service::add_hosts`]. A command does so before it leaves its jobs, which
    /// would otherwise be handed over to them. Those that are to keep its jobs stay. Returns true if there were any.
    pub async fn dismiss_hosts(&self) -> bool {
        match &self.host {
            Some(host) if host.lasting_workers().is_empty() => host.dismiss_hosts().await,
            _ => false,
        }
    }

    /// Returns the workers on the hosts that are to keep this node's jobs.
    #[must_use]
    pub fn lasting_workers(&self) -> Vec<NodeId> {
        self.host.iter().flat_map(|host| host.lasting_workers()).map(|(worker, _)| worker).collect()
    }

    /// Checks that these workers can reach each other. Otherwise each would take the others for dead, and run all chunks.
    pub async fn check_hosts_meet(&self) -> Result<(), Error> {
        let Some(host) = &self.host else { return Ok(()) };
        let workers = host.lasting_workers();
        if workers.len() < 2 {
            return Ok(());
        }
        let Some(apart) = host.node.find_apart(self.lasting_workers()).await else { return Ok(()) };
        let name =
            |node| workers.iter().find(|(other, _)| *other == node).map_or("?", |(_, name)| name);
        let [one, other] = apart.map(name);
        let message = format!(
            "host {one} cannot reach host {other}, so they could not share a job without this machine"
        );
        Err(Error::new(
            message,
            "name only one of them, or let their firewalls pass UDP between them",
        ))
    }

    /// Lets the node leave one job of another person for good, as [`Node::stop_job`] does.
    pub async fn stop_job(&self, job: &str) -> Result<Option<String>, Error> {
        self.ask(Call::StopJob(job.to_owned())).await
    }

    /// Returns the node's home.
    #[must_use]
    pub fn home(&self) -> Storage {
        self.node().map_or_else(|| Storage::InUse(self.about.home.clone().into()), Storage::of)
    }

    /// Submits a job, or continues an unfinished one with the same work.
    ///
    /// # Errors
    /// Returns an error if the job breaks a bound or cannot be stored, or if the node is leaving.
    pub async fn open(&self, work: NewJob, rule: Continuing) -> Result<Opened, Error> {
        match &self.host {
            Some(host) => host.submit(work, rule, self.cores).await,
            None => {
                let (parcel, _draft) = blocking(|| messages::pack(work))?;
                let opening = Opening::Submit(Box::new(parcel), rule);
                client::open(self.about.home.as_ref(), opening, self.cores).await
            }
        }
    }

    /// Continues an unfinished job in the node's home.
    ///
    /// # Errors
    /// Returns an error if there is no such job, or if somebody else follows it.
    pub async fn attach(&self, job: JobId) -> Result<Opened, Error> {
        match &self.host {
            Some(host) => host.attach(job, self.cores).await,
            None => client::open(self.about.home.as_ref(), Opening::Attach(job), self.cores).await,
        }
    }

    /// Cancels a job on all machines.
    pub async fn cancel(&self, job: JobId) {
        // A node that has ended has no job to cancel.
        let _ = self.ask::<()>(Call::Cancel(job)).await;
    }

    /// Stops following a job. The node of another process goes on with the job, and that of this
    /// process hands it over to its peers. For the time `grace`, the job can still be cancelled.
    pub async fn leave(&self, job: &mut Opened, grace: Duration) {
        match self.node() {
            Some(node) => node.detach(job.id, grace).await,
            None => job.release(grace),
        }
    }

    /// Cancels and deletes a job that the node does not work on. Returns the number of peers that
    /// were told.
    ///
    /// # Errors
    /// Returns an error if there is no such job, or if it cannot be opened or deleted.
    pub async fn discard(&self, job: JobId) -> Result<usize, Error> {
        self.ask(Call::Discard(job)).await
    }

    /// Returns the limit of a job's speed, as [`Node::bottleneck`] does.
    pub async fn bottleneck(&self, job: JobId) -> Option<Bottleneck> {
        self.ask(Call::Bottleneck(job)).await.ok()?
    }

    /// Estimates the number of cores that peers lend. The search can take seconds.
    pub async fn peer_cores(&self) -> u32 {
        self.ask(Call::PeerCores).await.unwrap_or(0)
    }

    /// True if a peer on another machine is connected.
    pub async fn has_distant_peers(&self) -> bool {
        self.ask(Call::HasDistantPeers).await.unwrap_or(false)
    }

    /// Searches for the peers that lend cores.
    pub async fn lenders(&self) -> Vec<Lender> {
        self.ask(Call::Lenders).await.unwrap_or_default()
    }

    /// Reports the work that the node has done, as [`Node::work`] does.
    pub async fn work(&self) -> Option<WorkReport> {
        self.ask(Call::Work).await.ok()
    }

    /// Returns what the node has sent and received, by kind.
    pub async fn traffic(&self) -> Option<essaim_net::Counts> {
        self.ask(Call::Traffic).await.ok()
    }

    /// Waits for a request of another process that the service does not answer itself.
    pub async fn guest(&self) -> Guest {
        match &self.host {
            Some(host) => host.guest().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the requests that concern the invitation of browsers, for a node in this process.
    /// They end with the node. Only the first caller receives any.
    #[must_use]
    pub fn invitation_requests(&self) -> mpsc::Receiver<InvitationRequest> {
        let (inviter, requests) = mpsc::channel(1);
        let _ = self.host.as_ref().map(|host| host.inviter.set(inviter));
        requests
    }

    /// True if browsers can work for the node through a link. For the node of another process, this
    /// was so when the connection was made.
    #[must_use]
    pub fn invites(&self) -> bool {
        self.node().map_or(self.about.invites, |node| node.tabs().status().is_invited)
    }

    /// Pauses or resumes a node in this process, and waits for its status to change.
    pub async fn pause(&self, is_paused: bool) {
        if let Some(host) = &self.host {
            host.pause(is_paused).await;
        }
    }

    /// Asks the owner of a node in this process to end it; see [`Service::finishing`].
    pub fn finish(&self) {
        self.host.iter().for_each(|host| host.finish());
    }

    /// Waits until somebody has asked a node in this process to end.
    pub async fn finishing(&self) {
        match &self.host {
            Some(host) => host.finishing().await,
            None => std::future::pending().await,
        }
    }

    /// True if a node in this process accepts no more jobs.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.host.as_ref().is_some_and(|host| host.is_leaving())
    }

    /// Hands all jobs of a node in this process over to their peers, and accepts no more.
    pub async fn hand_over(&self) {
        if let Some(host) = &self.host {
            host.hand_over().await;
        }
    }

    /// Lets a node in this process finish its running chunks, however long they take, while it still answers commands.
    /// Returns false if one of those has asked it to [hurry](Service::hurry). Otherwise, [`Service::shutdown`] must follow.
    /// [`Service::hand_over`] comes first.
    pub async fn drain(&self) -> bool {
        let Some(host) = &self.host else { return true };
        tokio::select! {
            () = host.node.drain() => true,
            () = host.hurried() => false,
        }
    }

    /// Ends a node that is leaving, without waiting for its chunks.
    pub async fn hurry(&self) {
        // The node may end before it answers.
        let _ = self.ask::<()>(Call::Hurry).await;
    }

    /// Closes the control socket of a node in this process, and leaves the swarm.
    pub async fn shutdown(self) {
        if let Some(host) = self.host {
            host.end_steps().await;
            host.close().await;
            host.dismiss_hosts().await;
            host.node.clone().shutdown().await;
        }
    }

    async fn ask<T: DeserializeOwned>(&self, call: Call) -> Result<T, Error> {
        match &self.host {
            Some(host) => reply_of(&host.answer(call).await),
            None => client::ask(self.about.home.as_ref(), &call).await,
        }
    }

    /// Keeps the node of another process from leaving for lack of work, while the returned connection is open. Returns
    /// `None` if that node takes no steps any more.
    pub async fn reserve(&self) -> Option<Connection> {
        let (reply, node) =
            client::exchange(self.about.home.as_ref(), &Call::Reserve).await.ok()?;
        reply_of::<bool>(&reply).ok()?.then_some(node)
    }

    /// Calls [`Service::finish`] and returns true, unless a client prepares a step or waits for one.
    pub fn finish_unless_reserved(&self) -> bool {
        self.host.as_ref().is_some_and(|host| host.finish_unless_reserved())
    }

    /// Gives a step to the node of another process. Returns `None` if that takes no steps any more.
    pub async fn step(&self, work: NewJob, order: StepOrder) -> Result<Option<RunningStep>, Error> {
        RunningStep::start(self.about.home.as_ref(), work, order, self.cores).await
    }

    /// Runs a step in this process or in another, and passes its end to `take`, which may block. The file of its output
    /// is deleted afterwards.
    pub async fn run_step<T>(
        &self,
        work: NewJob,
        order: StepOrder,
        news: tokio::sync::mpsc::Sender<StepNews>,
        take: impl FnOnce(StepEnd) -> T,
    ) -> Result<T, Error> {
        if let Some(host) = &self.host {
            let step = steps::Checked::new(work, order.step.clone())?;
            let (_attendance, is_attended) = tokio::sync::watch::channel(true);
            let (end, draft) = step.run(host, order, self.cores, news, is_attended).await?;
            return Ok(blocking(|| (take(end), draft).0));
        }
        let gone = || Error::from(SubmitError::Gone);
        let mut running = self.step(work, order).await?.ok_or_else(gone)?;
        loop {
            match running.next().await.ok_or_else(gone)? {
                StepUpdate::News(next) => drop(news.send(next).await),
                StepUpdate::Ended(end) => return end.map(|end| blocking(|| take(end))),
            }
        }
    }

    /// Returns the reasons why a job that the node works on makes no progress.
    pub async fn explain(&self, job: JobId) -> Vec<Finding> {
        let query = JobQuery::one(job, JobScope::Running, Detail::Findings(None));
        let answer: Option<Json<Snapshot>> = self.ask(Call::Snapshot(query)).await.unwrap_or(None);
        answer.map_or_default(|Json(snapshot)| snapshot.into_findings())
    }

    /// Returns the logs of a job that a reader has not seen.
    pub async fn logs(&self, reader: &mut LogReader) -> Vec<Excerpt> {
        let read: Option<(_, _)> = self.ask(Call::Logs(reader.clone())).await.ok();
        read.map_or_else(Vec::new, |(excerpts, after)| {
            *reader = after;
            excerpts
        })
    }

    /// Returns the people who have asked the node for work, and those for whom it works now.
    pub async fn people(&self) -> (Vec<Person>, Engagement) {
        self.ask(Call::People).await.unwrap_or_default()
    }

    /// Takes charge of a job that the caller has submitted to [`Service::node`].
    pub fn adopt(&self, job: Job) -> Option<Opened> {
        self.host.as_ref().map(|host| host.hold(job, None))
    }
}

/// Calls a function that blocks. Other tasks go on meanwhile, if the runtime has other threads.
pub fn blocking<T>(call: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(call),
        _ => call(),
    }
}
