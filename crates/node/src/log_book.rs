//! [Logs](essaim_jobs::logs) that a node keeps: of the chunks that it runs, and of those of its user's jobs elsewhere.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::Path;

use essaim_jobs::logs::{Log, Pieces, STREAMS};
use essaim_jobs::{JobId, NodeId, decode};
use serde::{Deserialize, Serialize};

/// Maximum size of all logs in bytes.
const BYTES: usize = 32 << 20;
/// Maximum number of runs with a log.
pub const RUNS: usize = 2_048;
/// The same two limits for the runs that have succeeded. They stay only for readers that have yet to see their ends.
const DONE_BYTES: usize = 2 << 20;
const DONE_RUNS: usize = 512;
/// Number of the latest failed runs of a job whose logs are kept.
pub const FAILED_RUNS: usize = 32;

/// One run of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkRun {
    /// Index of the chunk in its job.
    pub chunk: u32,
    /// Node that runs the chunk.
    pub worker: NodeId,
    /// Number that rises with each run at this node.
    pub number: u64,
}

/// State of the run of a chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// The chunk is running.
    #[default]
    Running,
    /// The chunk has succeeded, or was stopped.
    Done,
    /// The chunk has failed.
    Failed,
}

/// Part of the logs of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    /// Run whose logs these are.
    pub run: ChunkRun,
    /// State of the run.
    pub state: RunState,
    /// Bytes of its streams.
    pub pieces: Pieces,
}

/// Reader of the logs of one job, with all that it has seen.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogReader {
    pub job: JobId,
    /// Index of the only chunk that is of interest, if there is one.
    chunk: Option<u32>,
    seen: BTreeMap<ChunkRun, (RunState, [u64; STREAMS])>,
}

impl LogReader {
    /// Returns a reader that has seen nothing.
    #[must_use]
    pub fn new(job: JobId, chunk: Option<u32>) -> LogReader {
        LogReader { job, chunk, seen: BTreeMap::new() }
    }

    /// Returns what is new among the logs that are stored in the home folder `home`. Blocks.
    pub fn read_stored(&mut self, home: &Path) -> Vec<Excerpt> {
        let stored = essaim_store::read_logs(home, self.job);
        let mut book = LogBook::default();
        let stored: Vec<Excerpt> = decode(&stored, stored.len()).unwrap_or_default();
        stored.iter().for_each(|excerpt| book.add(self.job, excerpt));
        book.read(self, usize::MAX)
    }
}

type Key = (JobId, ChunkRun);

#[derive(Debug, Default)]
struct ChunkLogs {
    state: RunState,
    logs: [Log; STREAMS],
}

impl ChunkLogs {
    fn bytes(&self) -> usize {
        self.logs.iter().map(Log::kept).sum()
    }
}

/// Logs of all jobs of a node.
#[derive(Debug, Default)]
pub struct LogBook {
    runs: BTreeMap<Key, ChunkLogs>,
    bytes: usize,
    /// Runs that have succeeded with their sizes, and those that have failed, the oldest first.
    done: VecDeque<(Key, usize)>,
    done_bytes: usize,
    failed: VecDeque<Key>,
}

/// Returns the keys of the runs of one chunk, or of all.
fn keys(job: JobId, chunk: Option<u32>) -> RangeInclusive<Key> {
    let first = ChunkRun { chunk: chunk.unwrap_or(0), worker: NodeId([0; 32]), number: 0 };
    let last = ChunkRun {
        chunk: chunk.unwrap_or(u32::MAX),
        worker: NodeId([u8::MAX; 32]),
        number: u64::MAX,
    };
    (job, first)..=(job, last)
}

impl LogBook {
    /// Returns the runs that have not ended, of one chunk or of all.
    pub fn running(&self, job: JobId, chunk: Option<u32>) -> Vec<ChunkRun> {
        let running =
            self.runs.range(keys(job, chunk)).filter(|(_, entry)| entry.state == RunState::Running);
        running.map(|((_, run), _)| *run).collect()
    }

    /// True if the book has a run of a job.
    pub fn has(&self, job: JobId) -> bool {
        self.runs.range(keys(job, None)).next().is_some()
    }

    /// Adds an excerpt, unless its run has ended before. Forgets others if there are too many.
    pub fn add(&mut self, job: JobId, Excerpt { run, state, pieces }: &Excerpt) {
        let key = (job, *run);
        let entry = self.runs.entry((job, *run)).or_default();
        if entry.state == RunState::Failed
            || entry.state == RunState::Done && *state != RunState::Failed
        {
            return;
        }
        self.bytes -= entry.bytes();
        for piece in &pieces.0 {
            entry
                .logs
                .get_mut(usize::from(piece.stream))
                .into_iter()
                .for_each(|log| log.add(piece));
        }
        self.bytes += entry.bytes();
        entry.state = *state;
        match state {
            RunState::Running => {}
            RunState::Done => {
                self.done.push_back((key, entry.bytes()));
                self.done_bytes += entry.bytes();
            }
            RunState::Failed => self.failed.push_back(key),
        }
        while (self.done_bytes > DONE_BYTES || self.done.len() > DONE_RUNS)
            && let Some((key, bytes)) = self.done.pop_front()
        {
            self.done_bytes -= bytes;
            if self.runs.get(&key).is_some_and(|entry| entry.state == RunState::Done) {
                self.remove(key);
            }
        }
        let of_job = || (0..).zip(&self.failed).filter(|(_, key)| key.0 == job).map(|(at, _)| at);
        let oldest =
            (*state == RunState::Failed && of_job().count() > FAILED_RUNS).then(|| of_job().next());
        oldest
            .flatten()
            .and_then(|at| self.failed.remove(at))
            .into_iter()
            .for_each(|key| self.remove(key));
        while self.bytes > BYTES || self.runs.len() > RUNS {
            let largest =
                || self.runs.iter().max_by_key(|(_, entry)| entry.bytes()).map(|(key, _)| *key);
            let Some(key) = self.failed.front().copied().or_else(largest) else { break };
            self.failed.pop_front();
            self.remove(key);
        }
    }

    /// Notes the end of a run.
    pub fn end(&mut self, job: JobId, run: ChunkRun, state: RunState) {
        self.add(job, &Excerpt { run, state, pieces: Pieces::default() });
    }

    /// Forgets the runs of a job.
    pub fn forget(&mut self, job: JobId) {
        let all: Vec<Key> = self.runs.range(keys(job, None)).map(|(key, _)| *key).collect();
        all.into_iter().for_each(|key| self.remove(key));
        self.failed.retain(|key| key.0 != job);
    }

    fn remove(&mut self, key: Key) {
        self.bytes -= self.runs.remove(&key).map_or(0, |entry| entry.bytes());
    }

    /// Returns what a reader has not seen. It ends soon after `most` bytes; the rest comes next time.
    pub fn read(&self, reader: &mut LogReader, mut most: usize) -> Vec<Excerpt> {
        let job = reader.job;
        let mut excerpts = Vec::new();
        reader.seen.retain(|run, _| self.runs.contains_key(&(job, *run)));
        let mut all: Vec<_> = self.runs.range(keys(job, reader.chunk)).collect();
        // A chunk that floods its log must not hold the others back.
        all.sort_by_cached_key(|(_, entry)| entry.bytes());
        for ((_, run), ChunkLogs { state, logs }) in all {
            let (known, ends) = reader.seen.entry(*run).or_default();
            let pieces = (0..)
                .zip(logs)
                .zip(&*ends)
                .filter_map(|((stream, log), end)| log.since(stream, *end));
            let pieces: Vec<_> = pieces.collect();
            most = most.saturating_sub(pieces.iter().map(|piece| piece.bytes.len()).sum());
            if !pieces.is_empty() || known != state {
                excerpts.push(Excerpt { run: *run, state: *state, pieces: Pieces(pieces) });
            }
            *known = *state;
            *ends = logs.each_ref().map(Log::end);
            if most == 0 {
                break;
            }
        }
        excerpts.sort_by_key(|excerpt| excerpt.run);
        excerpts
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::logs::{LOG_BYTES, Piece};

    use super::*;

    const JOB: JobId = JobId([1; 32]);

    fn excerpt(chunk: u32, state: RunState, at: u64, len: usize) -> Excerpt {
        let pieces = Pieces(vec![Piece { stream: 1, at, bytes: vec![b'x'; len].into() }]);
        Excerpt { run: ChunkRun { chunk, worker: NodeId([2; 32]), number: 0 }, state, pieces }
    }

    #[test]
    fn a_reader_gets_each_byte_once() {
        let mut book = LogBook::default();
        let mut reader = LogReader::new(JOB, None);
        book.add(JOB, &excerpt(7, RunState::Running, 0, 5));
        assert_eq!(book.read(&mut reader, 99), [excerpt(7, RunState::Running, 0, 5)]);
        book.add(JOB, &excerpt(7, RunState::Failed, 0, 8));
        assert_eq!(book.read(&mut reader, 99), [excerpt(7, RunState::Failed, 5, 3)]);
        assert!(
            book.read(&mut reader, 99).is_empty()
                && book.read(&mut LogReader::new(JOB, Some(6)), 99).is_empty()
        );
    }

    #[test]
    fn no_number_of_runs_exceeds_the_bounds_and_the_latest_failures_stay() {
        let mut book = LogBook::default();
        for chunk in 0..3_000 {
            book.add(
                JOB,
                &excerpt(
                    chunk,
                    if chunk % 3 == 0 { RunState::Failed } else { RunState::Done },
                    0,
                    9_999,
                ),
            );
        }
        let failed = book
            .read(&mut LogReader::new(JOB, None), usize::MAX)
            .into_iter()
            .filter(|it| it.state == RunState::Failed);
        assert!(failed.map(|it| it.run.chunk).eq((0..3_000).step_by(3).skip(1_000 - FAILED_RUNS)));
        assert!(book.bytes <= DONE_BYTES + FAILED_RUNS * 9_999);
        for (chunk, len) in (3_000..).zip([LOG_BYTES; 200].into_iter().chain([0; 3_000])) {
            book.add(JOB, &excerpt(chunk, RunState::Running, 0, len));
            assert!(book.bytes <= BYTES && book.runs.len() <= RUNS);
        }
    }
}
