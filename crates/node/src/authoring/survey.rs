//! Survey of the peers that work on jobs of an absent author: it finds out how far the jobs are.
//!
//! The survey runs under an identity of its own. Peers would take a connection from the author's
//! node for the author's return, and give up their chunks. Each peer is asked for its record, and
//! then to keep an empty list of blobs. Every node answers the second request, once it has saved
//! its results. A peer that sends no record before that answer does not have the job.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use coordinator_free::message::{Message, initials};
use essaim_jobs::{ChunkSet, JobId, NodeId};
use essaim_net::{self as net, Event, KeyFolder, NetError, Topic};
use essaim_store::{Home, derived_seed, read_keepers};
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::tuning::TUNING;
use crate::wire::{Direct, SURVEY, Tally};

/// Maximum number of peers that are asked in addition to the recorded members.
const MAX_PEERS: usize = 256;

/// Reason for a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SurveyPurpose {
    /// The jobs are listed. The survey takes at most 2 s.
    Listing,
    /// The author is about to return. The survey takes at most 10 s.
    Return,
}

/// Unfinished job of this user, and what a survey has found out about it.
#[derive(Clone, Debug)]
pub struct SurveyedJob {
    home: PathBuf,
    id: JobId,
    chunks: u32,
    /// Peers that worked on the job when its author left.
    keepers: BTreeMap<NodeId, Vec<Multiaddr>>,
    /// Chunks that each member has run. They count once the member has confirmed them.
    records: BTreeMap<NodeId, ChunkSet>,
    /// Peers whose answers are complete.
    answered: BTreeSet<NodeId>,
    tally: Tally,
}

impl SurveyedJob {
    /// Prepares the survey of a job with `chunks` chunks that is stored in the home folder `home`.
    /// The home may be in use.
    #[must_use]
    pub fn new(home: PathBuf, id: JobId, chunks: u32) -> SurveyedJob {
        let keepers = read_keepers(&home, id).into_iter().map(|(node, addresses)| {
            (node, addresses.into_iter().filter_map(|bytes| bytes.try_into().ok()).collect())
        });
        SurveyedJob {
            home,
            id,
            chunks,
            keepers: keepers.collect(),
            records: BTreeMap::new(),
            answered: BTreeSet::new(),
            tally: Tally::default(),
        }
    }

    /// Returns the chunks that peers claim to have run, and whose results they keep.
    #[must_use]
    pub fn run(&self) -> ChunkSet {
        let mut run = ChunkSet::new();
        self.members().filter_map(|node| self.records.get(&node)).for_each(|done| run.union(done));
        run
    }

    /// Returns those of these chunks that have not succeeded.
    #[must_use]
    pub fn tally(&self) -> Tally {
        let run = self.run();
        let waiting = self.tally.waiting.intersection(&run);
        Tally { failed: self.tally.failed.intersection(&run).difference(&waiting), waiting }
    }

    /// Returns the peers that have answered, and have the job.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.records.keys().copied().filter(|node| self.answered.contains(node))
    }

    /// Returns the peers that worked on the job when its author left.
    pub fn keepers(&self) -> impl Iterator<Item = NodeId> {
        self.keepers.keys().copied()
    }

    /// Returns the former members that have answered, and do not have the job any more.
    pub fn forgetful(&self) -> impl Iterator<Item = NodeId> {
        self.keepers()
            .filter(|node| self.answered.contains(node) && !self.records.contains_key(node))
    }

    /// Returns the former members that have not answered.
    pub fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.keepers().filter(|node| !self.answered.contains(node))
    }

    /// True if the former members are known, and all of them have the job.
    fn has_all_keepers(&self) -> bool {
        !self.keepers.is_empty() && self.forgetful().chain(self.silent()).next().is_none()
    }

    /// True if the peers that have answered have the results of all chunks.
    fn has_all_results(&self) -> bool {
        self.run().len() == u64::from(self.chunks)
    }
}

/// Starts a network that only looks at the swarm, for the user of the home folder `home`. A node
/// may run there: neither its identity nor the ports in `config` are used.
///
/// # Errors
/// Returns an error if the network cannot start.
pub async fn onlooker(config: net::Config, home: &Path) -> Result<net::Handle, NetError> {
    let (net, mut events) = start_apart(config, home, "essaim 2026 search for peers v1").await?;
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    Ok(net)
}

/// Starts a network on free ports, with the identity that `home` has for the purpose `context`.
async fn start_apart(
    config: net::Config,
    home: &Path,
    context: &str,
) -> Result<(net::Handle, net::Events), NetError> {
    // A new identity each time would fill the routing tables of peers.
    let seed = derived_seed(home, context).unwrap_or_else(rand::random);
    let listen = config.listen.iter().map(at_any_port).collect();
    let keys = KeyFolder::new(Home::key_places(Some(home)));
    net::start_with(net::Config { seed, listen, ..config }, keys).await
}

/// Asks the peers how far some jobs of this user are. `config` describes how peers are found; its
/// identity and ports are not used. Starts no network if there is no job.
///
/// # Errors
/// Returns an error if the network cannot start.
pub async fn survey(
    config: net::Config,
    purpose: SurveyPurpose,
    jobs: &mut [SurveyedJob],
) -> Result<(), NetError> {
    survey_after(config, purpose, jobs, async |_| ()).await
}

/// Works as [`survey`] does, once `connect` has made further connections. Its result is dropped in the end.
pub async fn survey_after<T>(
    config: net::Config,
    purpose: SurveyPurpose,
    jobs: &mut [SurveyedJob],
    connect: impl AsyncFnOnce(&net::Handle) -> T,
) -> Result<(), NetError> {
    let Some(first) = jobs.first() else { return Ok(()) };
    let (context, seconds) = match purpose {
        SurveyPurpose::Listing => ("essaim 2026 survey for a list v1", 2),
        SurveyPurpose::Return => ("essaim 2026 survey before a return v1", 10),
    };
    let (net, mut events) = start_apart(config, &first.home, context).await?;
    let connections = connect(&net).await;
    // Only a node that takes part in a job searches the DHT for members.
    net.subscribe(Topic::Job(first.id)).await;
    let ids: Vec<JobId> = jobs.iter().map(|job| job.id).collect();
    let mut asking = JoinSet::new();
    let mut asked = BTreeSet::new();
    let mut awaited = BTreeSet::new();
    for (node, addresses) in jobs.iter().flat_map(|job| &job.keepers) {
        if awaited.insert(*node) {
            net.add_address(*node, addresses.clone()).await;
            asking.spawn(ask(net.clone(), *node, ids.clone()));
        }
    }
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut connected_at = Instant::now();
    let is_return = purpose == SurveyPurpose::Return;
    loop {
        // A list also counts the peers, so it waits for those that were asked.
        let may_end = is_return || awaited.is_empty();
        if jobs.iter().all(|job| job.has_all_keepers() || may_end && job.has_all_results()) {
            break;
        }
        let is_missing = is_return && jobs.iter().any(|job| job.silent().next().is_some());
        let quiet =
            if is_missing { TUNING.survey_quiet_before_return } else { TUNING.survey_quiet };
        let until = if awaited.is_empty() { end.min(connected_at + quiet) } else { end };
        let event = timeout_at(until, events.recv()).await.ok().flatten();
        if Instant::now() >= end {
            break;
        }
        match event {
            Some(Event::Up(peer)) if asked.len() < MAX_PEERS && asked.insert(peer) => {
                // An attempt at a former member's old address may fail at this moment.
                awaited.insert(peer);
                asking.spawn(ask(net.clone(), peer, ids.clone()));
                connected_at = Instant::now();
            }
            Some(Event::Unreachable(peer)) if !asked.contains(&peer) => drop(awaited.remove(&peer)),
            Some(Event::Down(peer)) => drop(awaited.remove(&peer)),
            Some(Event::Direct { from, message }) if awaited.contains(&from) => {
                on_answer(jobs, from, &message);
                if jobs.iter().all(|job| job.answered.contains(&from)) {
                    awaited.remove(&from);
                }
            }
            Some(_) => {}
            None => break,
        }
    }
    drop((asking, connections));
    net.shutdown().await;
    Ok(())
}

/// Sends the questions about all jobs to one peer.
async fn ask(net: net::Handle, peer: NodeId, jobs: Vec<JobId>) {
    for job in jobs {
        let end = Direct::Keep { job, number: SURVEY, blobs: Vec::new() };
        for message in [record_request(job, None), record_request(job, Some(peer)), end] {
            if net.send(peer, message.counted(&net).into()).await.is_err() {
                return;
            }
        }
    }
}

/// Returns a digest that lacks the latest record of the member `of`. That member answers with its
/// record, even to a node that is no member. A digest without a member makes the receiver sign its
/// present state.
pub(crate) fn record_request(job: JobId, of: Option<NodeId>) -> Direct {
    let records = of.iter().map(|node| (initials(node), 0)).collect();
    let digest = Message::Digest { term: 0, sealed: 0, banned: u16::MAX, records };
    Direct::Member { job, message: Box::new(digest) }
}

/// Records a peer's answer about one of the jobs.
fn on_answer(jobs: &mut [SurveyedJob], from: NodeId, message: &[u8]) {
    let Ok(message) = Direct::read(message) else { return };
    let Some(job) = jobs.iter_mut().find(|job| Some(job.id) == message.job()) else { return };
    match message {
        Direct::Kept { .. } => drop(job.answered.insert(from)),
        Direct::Tallied { tally, .. } => {
            job.tally.failed.union(&tally.failed);
            job.tally.waiting.union(&tally.waiting);
        }
        Direct::Member { message, .. } if !job.answered.contains(&from) => {
            let Message::Ledger { records, .. } = *message else { return };
            // The connection vouches for the sender's own record.
            let own = records.into_iter().find(|record| record.signer == from.0);
            let done = own.map(|record| record.body.done).filter(|done| done.end() <= job.chunks);
            job.records.extend(done.map(|done| (from, done)));
        }
        _ => {}
    }
}

/// Returns an address with the port 0. A running node may listen on the original port.
fn at_any_port(address: &Multiaddr) -> Multiaddr {
    let any = |protocol| match protocol {
        Protocol::Tcp(_) => Protocol::Tcp(0),
        Protocol::Udp(_) => Protocol::Udp(0),
        other => other,
    };
    address.iter().map(any).collect()
}
