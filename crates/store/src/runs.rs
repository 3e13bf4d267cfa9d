//! Facts about the runs of a job's chunks, beside their outputs: when each chunk ended and how long
//! it took, which chunks met a limit, which failure ended the job, and how far its results are to be
//! trusted. Each is a file in the job's folder.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES, TABLE_BYTES};
use essaim_jobs::{FailureKind, FailureNote, IntervalSet, JobId, NodeId, decode, encode};
use essaim_os::file::{AtOffset, sync};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Output;

/// Name of the file with one record of [`TIME_BYTES`] per chunk. A record of zeros means nothing.
const TIMES: &str = "times";
/// Name of the file with the encoded set of the chunks that have met a limit.
const LIMITED: &str = "limited";
/// Name of the file with the encoded [`FatalFailure`].
const FATAL: &str = "fatal";
/// Name of the empty file that a job has if its time limit has stopped it.
const STOPPED: &str = "stopped";
/// Name of the file with the encoded list of the job's [`Origin`]s.
const ORIGINS: &str = "origins";
/// Name of the file with the encoded share that the job's wrong results must be shown to stay below.
pub(super) const WRONG_BELOW: &str = "wrong-below";
/// Beginning of the name of a file with the outputs of a chunk's parts. The index of the chunk follows.
pub(super) const PARTS: &str = "parts-";
/// Name of the file with the encoded [`Tabs`].
const TABS: &str = "tabs";
/// Name of the file with the encoded evidence that the job has earned about its results.
const BOUND: &str = "bound";
/// Name of the empty file that a job has if some outputs of its author's node are from browsers.
const HELPED: &str = "helped";
/// Name of the file with the contents of [`BOUND`] of the jobs from which outputs were taken.
const EARLIER_BOUNDS: &str = "earlier-bounds";
/// Name of the empty file that a job has if it has accepted outputs that could not be checked.
const UNCHECKED: &str = "unchecked";
/// Name of the file with the premises of the chunks of a native job with `--cache`. The node reads and writes it.
pub(super) const FOOTPRINTS: &str = "footprints";
/// Names of the files of this module that a cached job keeps.
pub(super) const FILES: [&str; 8] =
    [FOOTPRINTS, TIMES, LIMITED, FATAL, STOPPED, BOUND, EARLIER_BOUNDS, TABS];
/// Length of the record of a chunk: the arrival in milliseconds since 1970 (64 bits), and the CPU
/// time in microseconds (32 bits), both big-endian.
const TIME_BYTES: usize = 12;

/// Times of the run of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkTimes {
    /// Time at which the author received the result, since 1970.
    pub arrived: Duration,
    /// Approximate processor time of the chunk, if it is known.
    pub cpu: Option<Duration>,
}

/// Failure of a chunk that has ended its job. Such a chunk has no output.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FatalFailure {
    /// Index of the chunk.
    pub chunk: u32,
    /// Worker that ran the chunk last.
    pub worker: NodeId,
    /// Reason for the failure.
    pub note: FailureNote,
    /// Time at which the author received the failure, since 1970.
    pub arrived: Duration,
}

/// Earlier job from which a job has taken outputs.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Origin {
    pub job: JobId,
    /// Time of its submission, in milliseconds since 1970.
    pub created_ms: u64,
    /// Number of the outputs.
    pub chunks: u32,
    /// True if some of its chunks have other numbers now.
    pub has_moved: bool,
}

/// Browsers' tabs that have run chunks of a job. The outputs name the author's node instead.
#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
struct Tabs {
    /// Identifier and name of each tab.
    names: Vec<(NodeId, String)>,
    /// Index in `names`, by chunk.
    of_chunk: BTreeMap<u32, usize>,
}

/// Facts about the runs of one job's chunks. The default has no folder, and stores nothing.
#[derive(Debug, Default)]
pub struct Runs {
    dir: Option<PathBuf>,
    times: Option<File>,
    /// Chunks that have met a limit, and are not in the file yet.
    unsaved: Mutex<IntervalSet>,
    tabs: Mutex<Tabs>,
    /// Chunks that are known to be completed in parts.
    pub(super) divided: Mutex<IntervalSet>,
}

impl Runs {
    /// Opens the facts in the folder of a job. Without a file for them, times are not stored.
    pub(super) fn open(dir: &Path) -> Runs {
        let times = private_files::options().create(true).truncate(false).open(dir.join(TIMES));
        let tabs = Mutex::new(read(dir, TABS).unwrap_or_default());
        let divided = Mutex::new(divided(dir));
        Runs {
            dir: Some(dir.to_owned()),
            times: times.ok(),
            unsaved: Mutex::default(),
            tabs,
            divided,
        }
    }

    /// Returns the path of the file with the premises of the job's chunks.
    pub fn footprints(&self) -> Option<PathBuf> {
        Some(self.dir()?.join(FOOTPRINTS))
    }

    /// True if the job's chunks are watched for `--cache`.
    pub fn has_footprints(&self) -> bool {
        self.footprints().is_some_and(|file| file.exists())
    }

    pub(super) fn dir(&self) -> Option<&Path> {
        self.dir.as_deref()
    }

    /// Records that the output of a chunk depends on the job's limits. The call precedes that of
    /// [`Outputs::put`](super::Outputs::put).
    pub fn add_limited(&self, chunk: u32) {
        self.unsaved.locked().add(chunk);
    }

    /// Stores the facts about outputs that are about to be listed in the database. Only the chunks
    /// that met a limit must survive a crash, so the times are neither synced nor checked.
    pub(super) fn save(&self, outputs: &[&Output]) -> io::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        // The event loop must not wait for the disk.
        let unsaved = self.unsaved.locked().clone();
        add_limited(dir, &unsaved)?;
        let mut left = self.unsaved.locked();
        *left = left.difference(&unsaved);
        drop(left);
        let Some(times) = &self.times else { return Ok(()) };
        let arrived = (since_1970().as_millis() as u64).to_be_bytes();
        for row in outputs.chunk_by(|one, next| one.chunk + 1 == next.chunk) {
            let record =
                |output: &&Output| arrived.into_iter().chain(output.cpu_micros.to_be_bytes());
            let records: Vec<u8> = row.iter().flat_map(record).collect();
            let _ = times.write_all_at(&records, u64::from(row[0].chunk) * TIME_BYTES as u64);
        }
        Ok(())
    }

    /// Returns the times of a chunk that has a result. They are unknown for an output of an earlier
    /// job. Reads the disk.
    #[must_use]
    pub fn times(&self, chunk: u32) -> Option<ChunkTimes> {
        let mut record = [0; TIME_BYTES];
        self.times
            .as_ref()?
            .read_exact_at(&mut record, u64::from(chunk) * TIME_BYTES as u64)
            .ok()?;
        let (arrived, cpu) = record.split_first_chunk()?;
        let arrived = u64::from_be_bytes(*arrived);
        let cpu = u32::from_be_bytes(cpu.try_into().ok()?);
        let cpu = (cpu > 0).then(|| Duration::from_micros(cpu.into()));
        (arrived > 0).then(|| ChunkTimes { arrived: Duration::from_millis(arrived), cpu })
    }

    /// Stores the failure that ends the job now. An error is only logged.
    pub fn set_fatal(&self, chunk: u32, worker: NodeId, note: &FailureNote) {
        self.write(
            FATAL,
            &FatalFailure { chunk, worker, note: note.clone(), arrived: since_1970() },
        );
    }

    /// Returns the latest failure that has ended the job. The chunk may have got a result since.
    /// Reads the disk.
    #[must_use]
    pub fn fatal(&self) -> Option<FatalFailure> {
        read(self.dir.as_ref()?, FATAL)
    }

    fn write(&self, name: &str, fact: &impl Serialize) {
        let Some(dir) = &self.dir else { return };
        if let Err(error) = private_files::write(&dir.join(name), &encode(fact)) {
            tracing::warn!(%error, name, "a fact about a job was not recorded");
        }
    }

    /// Returns the evidence of each job from which this one has taken outputs. Reads the disk.
    pub fn earlier_evidence<T: DeserializeOwned>(&self) -> Vec<T> {
        let all = self.dir.as_deref().map(earlier_bounds).unwrap_or_default();
        all.iter().filter_map(|bytes| decode(bytes, bytes.len()).ok()).collect()
    }

    /// Returns the evidence of [`Runs::set_evidence`]. Reads the disk.
    pub fn evidence<T: DeserializeOwned>(&self) -> Option<T> {
        read(self.dir.as_ref()?, BOUND)
    }

    /// True if [`Runs::add_tab`] was called for the job. Reads the disk.
    pub fn is_helped(&self) -> bool {
        self.dir.as_ref().is_some_and(|dir| dir.join(HELPED).exists())
    }

    /// Stores the evidence that the job has earned. An error is only logged.
    pub fn set_evidence(&self, evidence: &impl Serialize) {
        self.write(BOUND, evidence);
    }

    /// Records that the author's node takes the output of a chunk from a tab for its own.
    pub fn add_tab(&self, chunk: u32, id: NodeId, name: impl FnOnce() -> String) {
        let Tabs { names, of_chunk } = &mut *self.tabs.locked();
        if names.is_empty() {
            self.write(HELPED, &());
        }
        let at = names.iter().position(|(other, _)| *other == id).unwrap_or(names.len());
        names.extend((at == names.len()).then(|| (id, name())));
        of_chunk.insert(chunk, at);
    }

    /// Returns the identifier and the name of the tab that has run a chunk, if one has.
    pub fn tab(&self, chunk: u32) -> Option<(NodeId, String)> {
        let tabs = self.tabs.locked();
        tabs.names.get(*tabs.of_chunk.get(&chunk)?).cloned()
    }

    /// Returns the number of chunks that tabs have run.
    pub fn by_tabs(&self) -> u32 {
        self.tabs.locked().of_chunk.len() as u32
    }

    /// Stores which tabs have run which chunks. An error is only logged.
    pub fn save_tabs(&self) {
        Some(self.tabs.locked())
            .filter(|tabs| !tabs.names.is_empty())
            .inspect(|tabs| self.write(TABS, &**tabs));
    }

    /// Records that the job has accepted outputs that could not be checked. Later jobs that check
    /// results then take none of its outputs. An error is only logged.
    pub fn set_unchecked(&self) {
        self.write(UNCHECKED, &());
    }

    /// Returns the share of wrong results that the job's user has asked it to stay below. Reads the
    /// disk.
    pub fn wrong_below(&self) -> Option<f64> {
        read(self.dir.as_ref()?, WRONG_BELOW)
    }

    /// Records that the job's time limit stops it, so that the same command continues it. An error
    /// is only logged.
    pub fn set_stopped(&self) {
        self.write(STOPPED, &());
    }

    /// Returns the jobs from which this one has taken outputs, the latest first. Reads the disk.
    pub fn origins(&self) -> Vec<Origin> {
        self.dir.as_ref().and_then(|dir| read(dir, ORIGINS)).unwrap_or_default()
    }
}

fn read<T: DeserializeOwned>(dir: &Path, name: &str) -> Option<T> {
    let bytes = whole::read(dir.join(name), TABLE_BYTES).ok()?;
    decode(&bytes, bytes.len()).ok()
}

fn earlier_bounds(dir: &Path) -> BTreeSet<Vec<u8>> {
    read(dir, EARLIER_BOUNDS).unwrap_or_default()
}

/// Gives the job with the folder `dir` the evidence of a job from which it has taken outputs.
pub(super) fn inherit_evidence(dir: &Path, from: &Path) -> io::Result<()> {
    let mut all = earlier_bounds(dir);
    all.extend(whole::read(from.join(BOUND), SHORT_BYTES).into_iter().chain(earlier_bounds(from)));
    if all.is_empty() {
        Ok(())
    } else {
        private_files::write(&dir.join(EARLIER_BOUNDS), &encode(&all))
    }
}

/// True if [`Runs::set_unchecked`] was called for the job with the folder `dir`.
pub(super) fn is_unchecked(dir: &Path) -> bool {
    dir.join(UNCHECKED).exists()
}

/// Returns the same as [`Runs::wrong_below`], for the job with the folder `dir`.
pub(super) fn wrong_below(dir: &Path) -> Option<f64> {
    read(dir, WRONG_BELOW)
}

/// True if machines have disagreed about an output of the job with the folder `dir`. Its stored
/// outputs may then be wrong.
pub(super) fn is_disputed(dir: &Path) -> bool {
    read(dir, FATAL).is_some_and(|fatal: FatalFailure| fatal.note.kind == FailureKind::Disagreement)
}

/// True if its time limit has stopped the job with the folder `dir`.
pub(super) fn is_stopped(dir: &Path) -> bool {
    dir.join(STOPPED).exists()
}

/// Stores the jobs from which the job with the folder `dir` has taken outputs.
pub(super) fn set_origins(dir: &Path, origins: &[Origin]) -> io::Result<()> {
    private_files::write(&dir.join(ORIGINS), &encode(&origins))
}

/// Returns the chunks that have met a limit, of the job with the folder `dir`. If the file is
/// damaged, all chunks may have.
pub(super) fn limited(dir: &Path) -> IntervalSet {
    let spans = match whole::read(dir.join(LIMITED), TABLE_BYTES) {
        Err(error) if error.kind() == ErrorKind::NotFound => return IntervalSet::new(),
        read => read.ok().and_then(|bytes| decode::<Vec<(u32, u32)>>(&bytes, bytes.len()).ok()),
    };
    let mut chunks = IntervalSet::new();
    for (start, end) in spans.unwrap_or_else(|| vec![(0, u32::MAX)]) {
        chunks.insert(start..end);
    }
    chunks
}

/// Adds to the chunks that have met a limit. The change survives a crash.
pub(super) fn add_limited(dir: &Path, chunks: &IntervalSet) -> io::Result<()> {
    if chunks.is_empty() {
        return Ok(());
    }
    let mut all = limited(dir);
    all.union(chunks);
    // The encoding of a set has the bounds of a message.
    let spans: Vec<(u32, u32)> = all.spans().iter().map(|span| (span.start, span.end)).collect();
    private_files::replace(&dir.join(LIMITED), &encode(&spans))?;
    sync(dir)
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the names of the finished files with parts in the folder of a job.
pub(super) fn parts(dir: &Path) -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(PARTS) && !name.ends_with(".new"))
}

/// Returns the chunks whose parts are in the folder of a job.
pub(super) fn divided(dir: &Path) -> IntervalSet {
    parts(dir).filter_map(|name| name[PARTS.len()..].parse().ok()).collect()
}
