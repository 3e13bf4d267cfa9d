//! Requests for the map of a job's chunks, and for the work of its machines over time. Their
//! answers have a bounded size, for any number of chunks.

use axum::Json;
use axum::extract::{Path, State};
use essaim_jobs::{NodeId, Trust};
use essaim_node::{CellSnapshot, Checks, MemberSnapshot, TabReport, bound_fields};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{JobPath, Reply, Shared};
use crate::http::monitor::fatal_chunks;
use crate::http::tally::{Range, Sample, Worker};
use crate::peer_label::peer_name;

/// Map of a job's chunks.
#[derive(Serialize, ToSchema)]
pub struct ChunkMap {
    /// Number of chunks in the job.
    chunks: u32,
    /// Number of the first chunk.
    first_chunk: u32,
    /// Number of chunks per cell. The last cell may have fewer.
    width: u32,
    /// Machines to which the cells refer by their index.
    peers: Vec<Machine>,
    /// Ranges of chunks, at most 2,048.
    cells: Vec<Cell>,
}

/// Identifier and name of a machine.
#[derive(Serialize, ToSchema)]
pub struct Machine {
    /// Identifier of the machine's node, or of a browser's tab, in hexadecimal.
    peer: String,
    /// Name that the machine has given itself, or an empty text.
    name: String,
    /// True for a browser's tab.
    tab: bool,
}

impl Machine {
    /// Describes a worker. `tabs` are those that the node knows now.
    fn of(Worker { node, tab, .. }: &Worker, tabs: &[TabReport]) -> Machine {
        let peer = node.to_string();
        let tab =
            tab.clone().or_else(|| tabs.iter().find(|tab| tab.tab == peer).map(TabReport::label));
        let name = tab.clone().or_else(|| peer_name(node)).unwrap_or_default();
        Machine { peer, name, tab: tab.is_some() }
    }
}

/// Range of chunks.
#[derive(Serialize, ToSchema)]
pub struct Cell {
    #[serde(flatten)]
    counts: CellSnapshot,
    /// Number of the sealed chunks that have failed for good.
    #[serde(skip_serializing_if = "Option::is_none")]
    given_up: Option<u32>,
    /// Index of the machine that has run most of the sealed chunks.
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<usize>,
}

/// Work that a job has received.
#[derive(Serialize, ToSchema)]
pub struct Activity {
    /// Rule for checking results: `own`, `audit` or `quorum`.
    trust: &'static str,
    /// Number of machines that run each chunk.
    copies: u8,
    /// True if the program folds all outputs into one result.
    reduces: bool,
    /// True if the job's program is still on this machine. A fold needs it.
    has_program: bool,
    /// Time for which this node has worked on the job, in seconds; 0 if unknown.
    seconds: f64,
    /// Processor time of the chunks that were sealed in that time, in seconds; 0 if unknown.
    cpu_seconds: f64,
    /// Sentence about the limit of the job's speed, and the gain from other machines. It is null
    /// for a job without peers, and for one of less than two seconds.
    bottleneck: Option<String>,
    checks: CheckCounts,
    /// Bound on the wrong results. It is null until the job is done, and if no result is from a
    /// stranger.
    bound: Option<BoundInfo>,
    /// Size of the messages received for the job, in bytes. Files are not included.
    bytes_in: u64,
    /// Size of the messages sent for the job, in bytes.
    bytes_out: u64,
    /// The first 64 machines that have worked on the job.
    peers: Vec<Member>,
    /// History of the job, at most 240 samples. It is lost when the node ends.
    samples: Vec<Sample>,
}

/// Checks of other machines' results.
#[derive(Serialize, ToSchema)]
pub struct CheckCounts {
    /// Number of runs that have checked another machine's result.
    checked: u64,
    /// Number of chunks that ran again because their results were not believed.
    again: u64,
    /// Number of results that are not believed yet.
    held: u64,
    /// Number of machines that have returned a wrong result.
    wrong_peers: u64,
}

/// Evidence that runs on this machine give about the results from strangers.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct BoundInfo {
    /// Share of these results that the wrong ones are below, with 99 % confidence; null if none was
    /// earned, and 0 if this machine has run them all.
    wrong_below: Option<f64>,
    /// Number of results from strangers.
    results: u64,
    /// Number of runs on this machine that were drawn from them.
    own_runs: u64,
    /// Number of accepted results of a machine that was caught later, which did not run again.
    doubted: u64,
    /// The bound as a sentence for a person.
    sentence: String,
}

/// Work of one machine for a job.
#[derive(Serialize, ToSchema)]
pub struct Member {
    #[serde(flatten)]
    machine: Machine,
    /// True for this machine.
    here: bool,
    /// True if the machine takes part in the job now.
    alive: bool,
    /// Number of cores that the machine lends to the job.
    cores: u16,
    /// Number of chunks that run there.
    running: u32,
    /// Number of unfinished chunks that the machine is responsible for.
    held: u64,
    /// Number of the machine's chunks with a final result.
    sealed: u32,
    /// Processor time of these chunks, in seconds.
    cpu_seconds: f64,
    /// Number of chunks per second, as the machine reports it.
    rate: f64,
    /// Reason why the machine does not work on the job, or works slowly.
    delay: Option<String>,
}

/// Returns the state of a job's chunks, in ranges of equal length.
#[utoipa::path(
    get, path = "/jobs/{job}/map", tag = "chunks", params(JobPath),
    responses((status = 200, description = "Map of the chunks.", body = ChunkMap))
)]
pub async fn show_map(State(api): Shared, Path(path): Path<JobPath>) -> Reply<ChunkMap> {
    let job = api.monitor.find(&path.job).await?.summary.job;
    let fatal = fatal_chunks(api.monitor.outcome(job).await.as_ref());
    let record = api.monitor.record(job).await?;
    let tally = &record.tally;
    let snapshot = record.snapshot.as_ref();
    let chunks = record.manifest.chunks;
    let first_chunk = record.manifest.description.first_chunk;
    let width = tally.width;
    let index = |member: &MemberSnapshot| {
        let node = NodeId::parse(&member.peer)?;
        tally.workers.iter().position(|worker| worker.node == node)
    };
    let holders: Vec<_> =
        snapshot.iter().flat_map(|job| &job.activity.members).map(index).collect();
    let saved = (tally.given_up > 0).then(|| api.monitor.saved(job).ok()).flatten();
    let divided = saved.map(|saved| saved.divided()).unwrap_or_default();
    let cell = |(at, range): (u32, &Range)| {
        let mut counts = snapshot
            .and_then(|job| job.activity.cells.get(at as usize))
            .cloned()
            .unwrap_or_default();
        counts.chunks = width.min(chunks - at * width);
        counts.holder = counts.holder.and_then(|member| *holders.get(member)?);
        let is_here = |chunk: &&u32| chunk.saturating_sub(first_chunk) / width == at;
        counts.failed += fatal.iter().filter(is_here).count() as u32;
        let divided = divided.iter().filter(|chunk| chunk / width == at).count() as u32;
        let given_up = range.given_up.checked_sub(divided).filter(|count| *count > 0);
        Cell { counts: with_sealed(counts, range.sealed), given_up, worker: range.worker }
    };
    let tabs = api.monitor.node.tabs().status().tabs;
    let peers = tally.workers.iter().map(|worker| Machine::of(worker, &tabs)).collect();
    let cells = (0..).zip(&tally.ranges).map(cell).collect();
    Ok(Json(ChunkMap { chunks, first_chunk, width, peers, cells }))
}

/// Sets the number of sealed chunks in a range. It was counted a moment after the other numbers, so
/// these shrink until all chunks fit.
fn with_sealed(mut cell: CellSnapshot, sealed: u32) -> CellSnapshot {
    let mut left = cell.chunks - sealed;
    cell.sealed = sealed;
    for count in [&mut cell.failed, &mut cell.running, &mut cell.held, &mut cell.done] {
        *count = left.min(*count);
        left -= *count;
    }
    cell
}

/// Returns the machines, the checks, the cost and the history of a job.
#[utoipa::path(
    get, path = "/jobs/{job}/activity", tag = "jobs", params(JobPath),
    responses((status = 200, description = "Work that the job has received.", body = Activity))
)]
pub async fn show_activity(State(api): Shared, Path(path): Path<JobPath>) -> Reply<Activity> {
    let job = api.monitor.find(&path.job).await?.summary.job;
    let bottleneck = api.monitor.node.bottleneck(job).await.map(|found| found.to_string());
    let record = api.monitor.record(job).await?;
    let tally = &record.tally;
    let options = &record.manifest.description.options;
    let me = api.monitor.node.net().node();
    let tabs = api.monitor.node.tabs().status().tabs;
    let member = |worker: &Worker| {
        let machine = Machine::of(worker, &tabs);
        let now = record
            .snapshot
            .iter()
            .flat_map(|job| &job.activity.members)
            .find(|member| member.peer == machine.peer);
        let MemberSnapshot { alive, cores, running, held, rate, delay, .. } =
            now.cloned().unwrap_or_default();
        let here = worker.node == me;
        let sealed = worker.sealed;
        let cpu_seconds = worker.cpu_micros as f64 / 1e6;
        Member { machine, here, alive, cores, running, held, sealed, cpu_seconds, rate, delay }
    };
    let checks = record.progress.as_ref().map(|progress| progress.borrow().checks);
    let Checks { checked, again, held, wrong_peers } = checks.unwrap_or_default();
    Ok(Json(Activity {
        trust: match options.trust {
            Trust::Own => "own",
            Trust::Audit => "audit",
            Trust::Quorum => "quorum",
        },
        copies: options.copies,
        reduces: options.reduces,
        has_program: tokio::task::block_in_place(|| api.monitor.saved(job).is_ok()),
        seconds: tally.seconds,
        cpu_seconds: tally.cpu_micros as f64 / 1e6,
        bottleneck,
        checks: CheckCounts { checked, again, held, wrong_peers },
        bound: serde_json::from_value(bound_fields(&record.bound)).ok(),
        bytes_in: record.traffic.bytes_in,
        bytes_out: record.traffic.bytes_out,
        peers: tally.workers.iter().map(member).collect(),
        samples: tally.samples.clone(),
    }))
}
