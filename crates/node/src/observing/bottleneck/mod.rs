//! The bottleneck of a job with peers, and the gain from them. The author's node compares the time
//! for which the peers' cores were there, had chunks, and ran them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytesize::ByteSize;
use coordinator_free::io::MemberView;
use essaim_jobs::NodeId;
use serde::Serialize;

use super::work_done::WorkDone;

/// Time for which a job must have run. The start of a shorter one hides all other limits.
const MEASURABLE: Duration = Duration::from_secs(2);
/// Share of their time for which the peers' cores must run chunks to count as busy.
const BUSY: f64 = 0.7;
/// Share of their time for which this machine's cores must run chunks to show their own speed.
const ALONE: f64 = 0.8;
/// Least speed of a line that can be the limit, in bytes per second.
const SLOWEST_LINE: f64 = 20e3;

/// Resource that keeps a job from ending sooner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Limit {
    /// The cores are busy, so more machines would help.
    Cores,
    /// Peers wait for inputs.
    Upload,
    /// Outputs wait at the peers.
    Download,
    /// The job has fewer chunks than the machines have cores.
    Chunks,
    /// Peers have no chunks for much of the time, as at the start and at the end of a job.
    Idleness,
}

/// Limit of a job's speed, and the gain from its peers. It is displayed as one line.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Bottleneck {
    /// Resource that limits the job.
    pub limit: Limit,
    /// Speed of the line that limits the job; `None` if no line does, or if it is not known.
    pub bytes_per_second: Option<u64>,
    /// Number of peers that have lent cores to the job, or else of those that it was withheld from.
    pub peers: u32,
    /// Number of peers that the job keeps busy on average, rounded. At least 1 if any has helped.
    pub helping: u32,
    /// CPU time of the finished chunks per core of this machine, divided by the job's time. It is no
    /// speed-up if these cores are busy with other things, or if chunks wait for a disk or a line.
    pub gain: f64,
    /// Speed of the job as a multiple of this machine's alone: all finished chunks, divided by those
    /// that it has run. `None` unless the job has kept this machine's cores busy from its start.
    pub speedup: Option<f64>,
}

impl Bottleneck {
    /// Describes the limit, without the gain.
    #[must_use]
    pub fn cause(&self) -> String {
        let Bottleneck { peers, helping, .. } = *self;
        let line = |name| {
            let speed = |bytes| format!(" ({}/s)", ByteSize(bytes).display().si());
            let speed = self.bytes_per_second.map(speed).unwrap_or_default();
            let plural = if peers == 1 { "" } else { "s" };
            format!(
                "{name}{speed} limits this job: {helping} of {peers} other machine{plural} can help"
            )
        };
        match self.limit {
            Limit::Cores => "the cores limit this job: more machines would help".into(),
            Limit::Upload => line("the upload"),
            Limit::Download => line("fetching outputs"),
            Limit::Chunks => "this job has fewer chunks than there are cores".into(),
            Limit::Idleness => {
                "other machines are often idle: the job is short, or its chunks are tiny or uneven"
                    .into()
            }
        }
    }
}

impl fmt::Display for Bottleneck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause())?;
        if self.helping == 0 {
            return Ok(());
        }
        match self.speedup {
            None => Ok(()),
            Some(0.95..1.05) => write!(f, "; about as fast as this machine alone"),
            Some(times) => write!(f, "; about {times:.1} times as fast as this machine alone"),
        }
    }
}

/// Use of the peers' cores and of the lines by one job, since a member could first run chunks.
#[derive(Debug, Default)]
pub struct Usage {
    /// Time of the latest sample, and the bytes that the node had uploaded until then.
    sampled: Option<(Duration, u64)>,
    elapsed: Duration,
    /// Time for which outputs of peers have waited to be fetched.
    congested: Duration,
    /// Time for which the upload has had no room for further chunks.
    withheld: Duration,
    /// Seconds for which cores of peers were lent, had chunks, and were seen to run long ones.
    lent: f64,
    supplied: f64,
    seen_running: f64,
    uploaded: u64,
    /// Size of the outputs that were fetched from peers, in bytes.
    pub downloaded: u64,
    /// Number of connected peers from which the job was withheld at its start.
    pub uninvited: u32,
    /// Latest state of each peer that has lent cores. The core bounds their number.
    peers: BTreeMap<NodeId, Lender>,
}

#[derive(Clone, Copy, Debug)]
struct Lender {
    threads: u16,
    chunk_time: Duration,
    /// Number of chunks that the peer has run, and that are not sealed.
    unsealed: u64,
}

impl Usage {
    /// Records the state of the members at the time `now`. The node has uploaded `uploaded` bytes
    /// since its start. `is_congested` is true if outputs wait to be fetched, and `is_upload_full`
    /// if peers get no chunks because their inputs would not arrive in time.
    pub fn sample(
        &mut self,
        now: Duration,
        members: &[MemberView],
        uploaded: u64,
        is_congested: bool,
        is_upload_full: bool,
    ) {
        if self.sampled.is_none() && members.iter().all(|member| member.load.threads == 0) {
            return;
        }
        let (before, sent) = self.sampled.replace((now, uploaded)).unwrap_or((now, uploaded));
        let interval = now - before;
        self.elapsed += interval;
        self.congested += interval * u32::from(is_congested);
        self.withheld += interval * u32::from(is_upload_full);
        self.uploaded += uploaded - sent;
        // The first member is this node.
        for member in
            members.iter().skip(1).filter(|member| member.alive && member.load.threads > 0)
        {
            let threads = member.load.threads;
            let open = member.held.saturating_sub(member.done);
            self.lent += interval.as_secs_f64() * f64::from(threads);
            self.supplied += interval.as_secs_f64() * open.min(threads.into()) as f64;
            // A report of a short chunk may be out of date.
            let running = if member.behind >= MEASURABLE { member.load.running } else { 0 };
            self.seen_running += interval.as_secs_f64() * f64::from(running.min(threads.into()));
            let chunk_time = Duration::from_micros(member.load.chunk_micros.into());
            self.peers.insert(member.node, Lender { threads, chunk_time, unsealed: member.done });
        }
    }

    /// Returns the bottleneck of a job with `chunks` chunks, unless the job is too young or has had
    /// no peers. `checked` results were run again, and this machine has `cores` cores for the job.
    pub fn bottleneck(
        &self,
        work: &WorkDone,
        chunks: u32,
        checked: u64,
        cores: u16,
    ) -> Option<Bottleneck> {
        let is_withheld = self.uninvited > 0 && 2 * self.withheld > self.elapsed;
        if self.elapsed < MEASURABLE || self.lent == 0.0 && !is_withheld {
            return None;
        }
        let seconds = self.elapsed.as_secs_f64();
        let sealed = f64::from(work.chunks());
        let is_congested = 2 * self.congested > self.elapsed;
        let running = |(node, peer): (&NodeId, &Lender)| {
            // Outputs that never arrive are no help.
            let unsealed = if is_congested { 0 } else { peer.unsealed };
            let each = if peer.chunk_time.is_zero() { work.chunk_time() } else { peer.chunk_time };
            each.as_secs_f64() * (u64::from(work.chunks_of(node)) + unsealed) as f64
        };
        let with_checks = 1.0 + (checked as f64 / sealed.max(1.0)).min(1.0);
        let ran = self.peers.iter().map(running).sum::<f64>() * with_checks;
        // Reports miss short chunks, and results miss those that still run.
        let ran = if is_congested { ran } else { ran.max(self.seen_running) };
        let is_starved = self.supplied - ran > (1.0 - BUSY) * self.lent;
        let threads: u32 = self.peers.values().map(|peer| u32::from(peer.threads)).sum();
        let has_helped = self.peers.keys().any(|node| work.chunks_of(node) > 0);
        let (limit, bytes) = if is_congested {
            (Limit::Download, Some(self.downloaded))
        } else if chunks < threads {
            (Limit::Chunks, None)
        } else if self.lent > 0.0 && ran >= BUSY * self.lent {
            (Limit::Cores, None)
        } else if is_starved && self.uploaded as f64 >= SLOWEST_LINE * seconds {
            (Limit::Upload, Some(self.uploaded))
        } else if 2 * self.withheld > self.elapsed {
            (Limit::Upload, has_helped.then_some(self.uploaded))
        } else if chunks == threads {
            // This machine has taken some.
            (Limit::Chunks, None)
        } else {
            (Limit::Idleness, None)
        };
        let members = self.peers.len() as u32;
        let helping = ((ran / self.lent).min(1.0) * f64::from(members)).round() as u32;
        let (own_chunks, own_cpu) = work.measured();
        let is_measured = own_cpu.as_secs_f64() >= ALONE * f64::from(cores.max(1)) * seconds;
        Some(Bottleneck {
            limit,
            bytes_per_second: bytes.map(|bytes| (bytes as f64 / seconds) as u64),
            peers: if members == 0 { self.uninvited } else { members },
            helping: helping.max(has_helped.into()),
            gain: work.chunk_time().as_secs_f64() * sealed / f64::from(cores.max(1)) / seconds,
            speedup: (is_measured && sealed > 0.0).then(|| sealed / f64::from(own_chunks.max(1))),
        })
    }
}

#[cfg(test)]
mod tests;
