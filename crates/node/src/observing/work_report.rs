//! Report on the work that a node has done while it lent its cores, and on its workers now.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use essaim_jobs::AuthorId;
use essaim_os::process::{cpu_time, has_cpu_time};
use essaim_store::{Amount, History, PeopleFiles};
use serde::{Deserialize, Serialize};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};
use utoipa::ToSchema;

/// Maximum number of authors, and of programs, in a report.
const LISTED: usize = 20;
/// Time over which the CPU use of the workers is measured.
const SAMPLE: Duration = Duration::from_millis(200);

/// Work that a node has done while it lent its cores. It survives restarts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WorkReport {
    /// Number of all chunks that the node has run.
    pub chunks: u64,
    /// CPU time of these chunks, in seconds.
    pub cpu_seconds: f64,
    /// Present date of the machine, such as `2026-12-31`.
    pub today: String,
    /// Latest 366 days with work, the latest last. The name is the date.
    pub days: Vec<WorkShare>,
    /// The 20 people who have got most CPU time on these days. The name is the person's public key,
    /// or `you`.
    pub authors: Vec<WorkShare>,
    /// The 20 programs that have got most CPU time on these days.
    pub programs: Vec<WorkShare>,
    /// Processes that compile or run programs now.
    pub workers: Vec<WorkerUse>,
}

/// Work of one day, for one person, or on one program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WorkShare {
    /// Date, person or program.
    pub name: String,
    /// Number of chunks.
    pub chunks: u64,
    /// CPU time of the chunks, in seconds.
    pub cpu_seconds: f64,
}

/// Present use of the machine by one sandbox process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct WorkerUse {
    /// ID of the process.
    pub process: u32,
    /// Use of the processor, in percent of one core. It is missing if the system does not tell.
    pub cpu_percent: Option<u32>,
    /// Resident memory, in bytes.
    pub memory_bytes: u64,
}

impl WorkReport {
    /// Sums up a history, and measures the processes. `me` is the node's user.
    pub(crate) async fn new(
        history: History,
        me: Option<AuthorId>,
        processes: &[u32],
    ) -> WorkReport {
        let mut authors = BTreeMap::new();
        let mut programs = BTreeMap::new();
        for (author, program, amount) in history.days.iter().flat_map(|day| &day.entries) {
            let author = if Some(*author) == me { "you".to_owned() } else { author.to_string() };
            *authors.entry(author).or_default() += *amount;
            *programs.entry(program.clone()).or_default() += *amount;
        }
        WorkReport {
            chunks: history.total.chunks,
            cpu_seconds: history.total.cpu_micros as f64 / 1e6,
            today: jiff::ZonedDateTime::now().date().to_string(),
            days: history.days.into_iter().map(|day| share((day.date, day.total))).collect(),
            authors: largest(authors),
            programs: largest(programs),
            workers: measure(processes).await,
        }
    }
}

/// Reports the work in a home folder without a running node.
pub async fn past_work(home: &Path) -> io::Result<WorkReport> {
    Ok(WorkReport::new(History::read(home)?, PeopleFiles::of(home).user(), &[]).await)
}

fn share((name, Amount { chunks, cpu_micros }): (String, Amount)) -> WorkShare {
    WorkShare { name, chunks, cpu_seconds: cpu_micros as f64 / 1e6 }
}

fn largest(all: BTreeMap<String, Amount>) -> Vec<WorkShare> {
    let mut all: Vec<_> = all.into_iter().collect();
    all.sort_by_key(|(_, amount)| Reverse(amount.cpu_micros));
    all.into_iter().take(LISTED).map(share).collect()
}

/// Measures processes for a moment. Those that end meanwhile are left out.
async fn measure(processes: &[u32]) -> Vec<WorkerUse> {
    if processes.is_empty() {
        return Vec::new();
    }
    let began = Instant::now();
    let before = processes.iter().map(|id| (*id, cpu_time(*id)));
    let before: BTreeMap<u32, Duration> = before.collect();
    tokio::time::sleep(SAMPLE).await;
    let Ok(mut system) = System::new() else { return Vec::new() };
    let ids: Vec<Pid> = processes.iter().copied().map(Pid::from_u32).collect();
    let kind = ProcessRefreshKind::nothing().without_tasks().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&ids), true, kind);
    let measured = |(process, before): (u32, Duration)| {
        let share = cpu_time(process).saturating_sub(before).div_duration_f64(began.elapsed());
        let cpu_percent = has_cpu_time().then(|| (100.0 * share).round() as u32);
        let memory_bytes = system.process(Pid::from_u32(process))?.memory();
        Some(WorkerUse { process, cpu_percent, memory_bytes })
    };
    before.into_iter().filter_map(measured).collect()
}
