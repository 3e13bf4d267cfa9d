//! `essaim bench --peers`: measures a job on this machine alone, and with 1, 2, 4 … of the swarm's
//! other machines. The module `peers_report` presents the figures.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::Path;
use std::time::Duration;

use essaim_base::machine::all_cpus;
use essaim_bench::workloads::ALL;
use essaim_bench::{Answer, Observation, Options, Prepared, Progress};
use essaim_jobs::{NodeId, Trust};
use essaim_net::Found;
use essaim_node::Node;
use essaim_node::sandbox::Kind;
use essaim_run::RunOptions;
use essaim_service::Service;
use tokio::task::block_in_place;

use super::observe::{Observed, observe};
use super::peers_report::{Machine, PeersTrial, Report, Workload};
use super::swarm::{job_of, scratch_home};
use crate::args::bench::{Bench, Own};
use crate::console::Console;
use crate::fail::Fail;
use crate::format::count;
use crate::interrupts::Interrupts;
use crate::node::{self, NodeOptions};
use crate::node_reports;
use crate::peer_label::peer_label;
use crate::peers::{find_lenders, no_lenders};

/// Maximum time for the search for peers.
const SEARCH: Duration = Duration::from_secs(15);
/// Maximum number of other machines that are measured. The nearest ones are chosen.
const MACHINES: usize = 64;
/// Time within which a machine must finish a job without work. The first one includes compiling.
const ANSWER: Duration = Duration::from_secs(60);
/// Least and greatest size of the input that measures a link, in bytes.
const TRANSFER: (usize, usize) = (256 << 10, 16 << 20);
/// Time of a transfer that is long enough to measure a link, in seconds.
const TRANSFER_SECONDS: f64 = 1.0;
/// Workload that is measured if the user names none. It has next to no input and output.
const DEFAULT: &str = "n-body";
/// Factor for the work of the built-in workloads. Their usual size suits a single machine.
const TIMES: f64 = 4.0;

/// Measures the user's own program or, without one, built-in workloads on the user's swarm.
///
/// # Errors
/// Returns an error if no peer lends cores, a run fails, or a signal stops the command.
pub async fn measure(
    console: Console,
    options: &NodeOptions,
    bench: &Bench,
    own: Option<&RunOptions>,
    progress: &dyn Fn(Progress<'_>),
) -> Result<Report, Fail> {
    let cores =
        bench.own.as_ref().and_then(|Own::Run(run)| run.machine.cpus).unwrap_or_else(all_cpus);
    if cores == 0 {
        let message = "--peers compares with this machine alone, which runs nothing with --cpus 0";
        return Err(Fail::new(message, "leave out --cpus, or give --cpus 1").wrong_use());
    }
    let mut interrupts = Interrupts::listen();
    let (dir, home) = scratch_home()?;
    let machine = node::Machine { cpus: cores, lends: false, sandbox: Kind::Process };
    let node = options.start(home, machine.sandbox, machine.terms()).await?;
    let service = Service::start(node.clone(), &options.swarm, None)?;
    node_reports::report_unreached(console, node.net());
    let node = &node;
    let scratch = dir.path();
    let trial = Trial { node, service: &service, options, bench, scratch, cores, progress };
    let measured = interrupts.during(trial.all(own)).await;
    service.shutdown().await;
    interrupts.release();
    measured
}

/// Measurement on the real swarm.
struct Trial<'a> {
    node: &'a Node,
    service: &'a Service,
    options: &'a NodeOptions,
    bench: &'a Bench,
    /// Folder for the built-in program and its inputs.
    scratch: &'a Path,
    /// Number of this machine's cores that run chunks.
    cores: u16,
    progress: &'a dyn Fn(Progress<'_>),
}

impl Trial<'_> {
    async fn all(&self, own: Option<&RunOptions>) -> Result<Report, Fail> {
        let machines = self.machines().await?;
        let most = machines.len() as u16;
        let mut counts =
            if self.bench.on.is_empty() { Options::doubling(most) } else { self.bench.on.clone() };
        if counts.iter().any(|peers| *peers > most) {
            let message = format!("only {} can be measured", count(most.into(), "other machine"));
            (self.progress)(Progress::Warning(&message, "`essaim peers` lists the machines"));
        }
        counts = counts.into_iter().map(|peers| peers.min(most)).chain([0]).collect();
        counts.sort_unstable();
        counts.dedup();
        let names = self.bench.suite.iter().map(String::as_str);
        let names: Vec<&str> =
            names.chain(self.bench.suite.is_empty().then_some(DEFAULT)).collect();
        let rounds = names.len() * counts.len() * usize::from(self.bench.rounds);
        (self.progress)(Progress::Total(rounds as u64));
        let mut workloads = Vec::new();
        if let Some(run) = own {
            let name = essaim_run::compile::name(&run.program);
            workloads.push(self.workload(name, run, Answer::Joined, &machines, &counts).await?);
        }
        for workload in
            ALL.iter().filter(|workload| own.is_none() && names.contains(&workload.name))
        {
            let times = TIMES * self.bench.scale;
            let prepared = block_in_place(|| Prepared::workload(workload, times, self.scratch))
                .map_err(super::failed)?;
            let trust = if self.options.swarm.is_private() { Trust::Own } else { Trust::default() };
            let job = options_of(&prepared, trust);
            let name = workload.name.to_owned();
            workloads.push(self.workload(name, &job, prepared.answer, &machines, &counts).await?);
        }
        Ok(Report { cores: self.cores, rounds: self.bench.rounds, machines, workloads })
    }

    /// Finds the machines that lend cores, and measures their links. The nearest one comes first.
    async fn machines(&self) -> Result<Vec<Machine>, Fail> {
        (self.progress)(Progress::Case("the swarm"));
        let lenders = find_lenders(self.node.net(), &self.options.homes()?, SEARCH).await;
        let mut found: Vec<Found> = lenders.found.into_values().collect();
        found.sort_by_key(|found| found.rtt);
        found.truncate(MACHINES);
        // This machine's cores would take the chunks that are meant for a peer.
        self.node.pause(true);
        let mut machines = Vec::new();
        for found in &found {
            let label = peer_label(&found.node);
            (self.progress)(Progress::Case(&format!("the link to {label}")));
            self.node.only_with([found.node]).await;
            match self.link(found).await {
                Ok((start_seconds, bytes_per_second)) => {
                    machines.push(Machine::new(found, start_seconds, bytes_per_second));
                }
                Err(fail) => (self.progress)(Progress::Warning(
                    &format!("machine {label} is left out: {}", fail.parts().0),
                    "`essaim status` on that machine says if it is paused or busy",
                )),
            }
        }
        self.node.pause(false);
        if machines.is_empty() {
            return Err(no_lenders(self.options, lenders.connected));
        }
        Ok(machines)
    }

    /// Returns the seconds of a job without work on the chosen peer, and the speed of its inputs in
    /// bytes per second.
    async fn link(&self, peer: &Found) -> Result<(f64, f64), Fail> {
        if peer.advert.cores_spare == 0 {
            return Err(Fail::new("none of its cores is free", ""));
        }
        // Not counted: the peer fetches and compiles the program.
        self.transfer(1).await?;
        let start = self.transfer(1).await?;
        let (mut bytes, most) = TRANSFER;
        loop {
            let took = self.transfer(bytes).await?;
            if took - start >= TRANSFER_SECONDS || bytes >= most {
                // A transfer that seems to take no time has met a delay in the job without input.
                return Ok((start, bytes as f64 / (took - start).max(took / 2.0)));
            }
            bytes *= 4;
        }
    }

    /// Returns the seconds of a job with one chunk that only reads `bytes` bytes.
    async fn transfer(&self, bytes: usize) -> Result<f64, Fail> {
        // A peer has the input of an earlier job in its cache.
        let me = self.node.net().node();
        let seed =
            me.0.iter().fold(bytes as u64, |sum, byte| sum.rotate_left(7) ^ u64::from(*byte));
        let prepared = block_in_place(|| Prepared::transfer(bytes, seed, self.scratch))
            .map_err(super::failed)?;
        let mut job = options_of(&prepared, Trust::Own);
        job.input.block = NonZeroU64::new(2 * bytes as u64);
        job.wall = Some(ANSWER);
        let Observed { observation, .. } = observe(self.service, 1, &job, prepared.answer).await?;
        Ok(observation.arrivals.last().map_or(0.0, |last| last.at.as_secs_f64()))
    }

    /// Warns of each machine that is no longer connected.
    async fn warn_of_lost(&self, machines: &[Machine]) {
        let connected = self.node.net().peers().await;
        for lost in
            machines.iter().filter(|machine| connected.iter().all(|peer| peer.node != machine.node))
        {
            let message =
                format!("machine {} has left, so its figures are too low", peer_label(&lost.node));
            (self.progress)(Progress::Warning(&message, "measure again when it is back"));
        }
    }

    /// Measures one job with each number of machines in `counts`.
    async fn workload(
        &self,
        name: String,
        job: &RunOptions,
        answer: Answer,
        machines: &[Machine],
        counts: &[u16],
    ) -> Result<Workload, Fail> {
        let mut runs = Vec::new();
        let mut answers = BTreeMap::new();
        let mut work = BTreeMap::new();
        for &peers in counts {
            let chosen = &machines[..peers.into()];
            self.node.only_with(chosen.iter().map(|machine| machine.node)).await;
            let case = format!("{name} with {}", count(peers.into(), "other machine"));
            (self.progress)(Progress::Case(&case));
            let cores =
                chosen.iter().fold(self.cores, |sum, machine| sum.saturating_add(machine.cores));
            // Not counted: the machines fetch and compile the program.
            observe(self.service, cores, job, answer).await?;
            let mut rounds = Vec::new();
            for _ in 0..self.bench.rounds {
                rounds.push(observe(self.service, cores, job, answer).await?);
                (self.progress)(Progress::Round);
            }
            self.warn_of_lost(chosen).await;
            // Outputs can be compared only if the input was split alike.
            let mut differs = |Observation { chunks, answer, .. }: &Observation| {
                *answers.entry(*chunks).or_insert(*answer) != *answer
            };
            if rounds.iter().any(|round| differs(&round.observation)) {
                (self.progress)(Progress::UNEQUAL);
            }
            rounds.sort_by_key(|round| took(&round.observation));
            let Observed { observation, bottleneck } = rounds.swap_remove(rounds.len() / 2);
            work = work_of(&observation);
            let working = chosen.iter().filter(|machine| work.contains_key(&machine.node)).count();
            let peers = [peers, working as u16];
            runs.push(PeersTrial::new(peers, took(&observation), bottleneck, runs.first()));
        }
        Ok(Workload::new(name, runs, &work, self.node.net().node(), machines))
    }
}

fn options_of(prepared: &Prepared, trust: Trust) -> RunOptions {
    RunOptions { trust, ..job_of(&prepared.program, prepared.input.clone(), prepared.argument) }
}

fn took(observation: &Observation) -> Duration {
    observation.splitting + observation.arrivals.last().map_or(Duration::ZERO, |last| last.at)
}

/// Returns the number of chunks that each node has run, and their CPU time.
fn work_of(observation: &Observation) -> BTreeMap<NodeId, (u32, Duration)> {
    let mut work = BTreeMap::<_, (u32, Duration)>::new();
    for arrival in &observation.arrivals {
        let (chunks, cpu) = work.entry(arrival.worker).or_default();
        *chunks += 1;
        *cpu += arrival.cpu;
    }
    work
}
