//! Outbox that keeps each result until the author has stored it, and sends results in batches.
//! Results are sent again if necessary.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, JobId, Keypair, Leaf, Receipt, Results, Signed};

use crate::config::Tuning;
use crate::intervals;

/// Maximum number of remembered CPU times of results that this node is still copying.
const EXPECTED: usize = 16_384;

/// A result kept by this member until the author has stored it.
#[derive(Clone, Debug)]
struct Kept {
    leaf: Leaf,
    cpu_micros: u32,
    /// True if the result comes from another member or from an earlier run of this node. The engine
    /// that ran it is unknown then.
    foreign: bool,
}

/// Chunks whose results were sent to the author together.
#[derive(Clone, Debug)]
struct Batch {
    chunks: ChunkSet,
    attempt: u32,
}

/// Results kept by one member and sent to the job's author.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    job: JobId,
    engine: String,
    tuning: Tuning,
    leaves: BTreeMap<ChunkIndex, Kept>,
    /// Chunks that have met a limit of the job when this node ran them.
    pub(crate) limited: ChunkSet,
    /// CPU times of other members' results that this node is about to keep, in microseconds. There
    /// are at most [`EXPECTED`].
    expected: BTreeMap<ChunkIndex, u32>,
    /// Total size of the kept results, in bytes.
    kept_bytes: usize,
    /// Chunks whose results have not been sent to the author yet.
    pending: ChunkSet,
    /// Total size of the results that have not been sent to the author yet, in bytes.
    pending_bytes: usize,
    flushed: Option<Duration>,
    /// Sent but unconfirmed batches of results, ordered by the time of the next attempt. A serial
    /// number tells batches of the same time apart.
    sent: BTreeMap<(Duration, u64), Batch>,
    number: u64,
}

impl Outbox {
    pub(crate) fn new(job: JobId, engine: String, tuning: &Tuning) -> Outbox {
        Outbox {
            job,
            engine,
            tuning: tuning.clone(),
            leaves: BTreeMap::new(),
            limited: ChunkSet::new(),
            expected: BTreeMap::new(),
            kept_bytes: 0,
            pending: ChunkSet::new(),
            pending_bytes: 0,
            flushed: None,
            sent: BTreeMap::new(),
            number: 0,
        }
    }

    /// Returns the number of results kept for the author.
    pub(crate) fn len(&self) -> usize {
        self.leaves.len()
    }

    /// Returns the approximate memory used by the results kept for the author, in bytes.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.kept_bytes + self.leaves.len() * size_of::<Kept>()
    }

    /// Returns all results kept for the author.
    pub(crate) fn results(&self) -> impl Iterator<Item = (ChunkIndex, &Leaf)> {
        self.leaves.iter().map(|(chunk, kept)| (*chunk, &kept.leaf))
    }

    /// Returns the chunks in `chunks` whose results are still kept for the author.
    pub(crate) fn kept(&self, chunks: &ChunkSet) -> ChunkSet {
        self.leaves_of(chunks).map(|(chunk, _)| *chunk).collect()
    }

    /// Returns the results stored in the outbox for `chunks`. A peer may name any number of chunks:
    /// the cost depends on the number of results and of intervals.
    fn leaves_of(&self, chunks: &ChunkSet) -> impl Iterator<Item = (&ChunkIndex, &Kept)> {
        chunks.ranges().flat_map(|range| self.leaves.range(range))
    }

    /// Drops the results for `chunks` that were not computed during this run of the node.
    pub(crate) fn drop_foreign(&mut self, chunks: &ChunkSet) {
        let foreign = self.leaves_of(chunks).filter(|(_, kept)| kept.foreign);
        let foreign = foreign.map(|(chunk, _)| *chunk).collect();
        self.forget(&foreign);
    }

    pub(crate) fn add(&mut self, chunk: ChunkIndex, leaf: Leaf, cpu_micros: u64) {
        let cpu_micros = u32::try_from(cpu_micros).unwrap_or(u32::MAX);
        self.keep(chunk, Kept { leaf, cpu_micros, foreign: false });
    }

    /// Remembers the CPU time in the receipt of another member, for the results that
    /// [`Outbox::add_foreign`] adds later.
    pub(crate) fn expect(&mut self, receipt: &Receipt) {
        let each = receipt.cpu_micros / receipt.chunks.len().max(1);
        for chunk in receipt.chunks.iter() {
            if self.expected.len() == EXPECTED {
                self.expected.pop_first();
            }
            self.expected.insert(chunk, u32::try_from(each).unwrap_or(u32::MAX));
        }
    }

    /// Adds a result of another member, or of an earlier run of this node, to the outbox.
    pub(crate) fn add_foreign(&mut self, chunk: ChunkIndex, leaf: Leaf) {
        let cpu_micros = self.expected.remove(&chunk).unwrap_or(0);
        self.keep(chunk, Kept { leaf, cpu_micros, foreign: true });
    }

    fn keep(&mut self, chunk: ChunkIndex, kept: Kept) {
        self.pending_bytes += bytes(&kept.leaf);
        self.pending.add(chunk);
        self.kept_bytes += bytes(&kept.leaf);
        if let Some(before) = self.leaves.insert(chunk, kept) {
            self.kept_bytes -= bytes(&before.leaf);
        }
    }

    /// Drops the results of chunks whose outputs the author has stored. Returns the chunks that had
    /// results here.
    pub(crate) fn drop_sealed(&mut self, chunks: &ChunkSet) -> ChunkSet {
        let gone = self.kept(chunks);
        self.forget(&gone);
        gone
    }

    /// Drops the results of `chunks` from the outbox.
    pub(crate) fn forget(&mut self, chunks: &ChunkSet) {
        for chunk in self.kept(chunks).iter() {
            let Some(kept) = self.leaves.remove(&chunk) else { continue };
            self.kept_bytes -= bytes(&kept.leaf);
            if self.pending.contains(chunk) {
                self.pending_bytes -= bytes(&kept.leaf);
                self.pending.discard(chunk);
            }
        }
    }

    /// Schedules all kept results for another transmission, in case the author lacks them.
    pub(crate) fn resend_all(&mut self, now: Duration) {
        let left: ChunkSet =
            self.leaves.keys().copied().filter(|chunk| !self.pending.contains(*chunk)).collect();
        self.sent.clear();
        self.remember(now, left, 0);
    }

    /// Schedules another transmission of the results for `chunks`, if they are still in the outbox.
    pub(crate) fn resend(&mut self, now: Duration, chunks: &ChunkSet) {
        self.remember(now, self.kept(chunks), 0);
    }

    /// Records that the results for `chunks` have reached the author and await confirmation.
    pub(crate) fn counted(&mut self, now: Duration, chunks: &ChunkSet) {
        for batch in self.sent.values_mut() {
            intervals::subtract(&mut batch.chunks, chunks);
        }
        self.sent.retain(|_, batch| !batch.chunks.is_empty());
        let sent = self.kept(chunks).difference(&self.pending);
        self.remember(now + self.tuning.resend_counted, sent, 0);
    }

    /// Returns the time of the next transmission of results to the author.
    pub(crate) fn deadline(&self, urgent: bool) -> Option<Duration> {
        let fresh = (!self.pending.is_empty()).then(|| self.flush_at(urgent));
        let again = self.sent.keys().next().map(|(at, _)| *at);
        fresh.into_iter().chain(again).min()
    }

    /// Returns the batches of results that are due for transmission to the author. `urgent` is true
    /// if the worker has nothing more to do.
    pub(crate) fn due(&mut self, now: Duration, urgent: bool, keypair: &Keypair) -> Vec<Results> {
        let mut out = Vec::new();
        if !self.pending.is_empty() && now >= self.flush_at(urgent) {
            self.flushed = Some(now);
            self.pending_bytes = 0;
            let pending = std::mem::take(&mut self.pending);
            self.send(now, pending, 0, keypair, &mut out);
        }
        while let Some(entry) = self.sent.first_entry().filter(|entry| entry.key().0 <= now) {
            let Batch { chunks, attempt } = entry.remove();
            let left = self.kept(&chunks);
            self.send(now, left, attempt + 1, keypair, &mut out);
        }
        out
    }

    fn flush_at(&self, urgent: bool) -> Duration {
        let full = self.pending.len() >= self.tuning.batch_leaves as u64
            || self.pending_bytes >= self.tuning.batch_bytes;
        match self.flushed {
            Some(last) if !urgent && !full => last + self.tuning.flush,
            _ => Duration::ZERO,
        }
    }

    /// Sends the results of `chunks`, and schedules the next attempt with exponential back-off.
    fn send(
        &mut self,
        now: Duration,
        chunks: ChunkSet,
        attempt: u32,
        key: &Keypair,
        out: &mut Vec<Results>,
    ) {
        let delay = self
            .tuning
            .resend_first
            .saturating_mul(1 << attempt.min(8))
            .min(self.tuning.resend_most);
        for results in self.pack(&chunks, key) {
            self.remember(now + delay, results.receipt.body.chunks.clone(), attempt);
            out.push(results);
        }
    }

    /// Returns copies of the successful results for `chunks`, for another member to keep.
    pub(crate) fn copies(&self, chunks: &ChunkSet, key: &Keypair) -> Vec<Results> {
        let good = self.leaves_of(chunks).filter(|(_, kept)| !matches!(kept.leaf, Leaf::Failed(_)));
        self.pack(&good.map(|(chunk, _)| *chunk).collect(), key)
    }

    /// Packs the results of `chunks` into batches of limited size. Results that this node has
    /// computed and those that it keeps for others are in separate batches, because a receipt names
    /// one engine. So are results that have met a limit, and those whose CPU time is unknown.
    fn pack(&self, chunks: &ChunkSet, key: &Keypair) -> Vec<Results> {
        let (foreign, own): (Vec<_>, Vec<_>) =
            self.leaves_of(chunks).partition(|(_, kept)| kept.foreign);
        let (limited, own): (Vec<_>, Vec<_>) =
            own.into_iter().partition(|(chunk, _)| self.limited.contains(**chunk));
        let (foreign, untimed): (Vec<_>, Vec<_>) =
            foreign.into_iter().partition(|(_, kept)| kept.cpu_micros > 0);
        let engine = self.engine.as_str();
        let at_limit = self.engine.clone() + Receipt::MET_LIMIT;
        let mut out = Vec::new();
        for (results, engine) in [(own, engine), (limited, &at_limit), (foreign, ""), (untimed, "")]
        {
            let mut left = results.into_iter().peekable();
            while left.peek().is_some() {
                out.push(self.next_batch(&mut left, engine, key));
            }
        }
        out
    }

    /// Takes results from `left` until a batch is full, and signs them.
    fn next_batch<'a>(
        &self,
        left: &mut Peekable<impl Iterator<Item = (&'a ChunkIndex, &'a Kept)>>,
        engine: &str,
        key: &Keypair,
    ) -> Results {
        let mut chunks = ChunkSet::new();
        let mut leaves = Vec::new();
        let mut size = 0;
        let mut cpu_micros = 0;
        let most = (self.tuning.batch_leaves, self.tuning.batch_bytes);
        while let Some((chunk, kept)) = left.next_if(|(_, kept)| {
            leaves.is_empty() || (leaves.len() < most.0 && size + bytes(&kept.leaf) <= most.1)
        }) {
            chunks.add(*chunk);
            size += bytes(&kept.leaf);
            cpu_micros += u64::from(kept.cpu_micros);
            leaves.push(kept.leaf.clone());
        }
        let root = Receipt::root(&leaves);
        let engine = engine.to_owned();
        let receipt = Receipt { job: self.job, chunks, root, engine, cpu_micros };
        Results { receipt: Signed::sign(receipt, key), leaves }
    }

    fn remember(&mut self, at: Duration, chunks: ChunkSet, attempt: u32) {
        if !chunks.is_empty() {
            self.number += 1;
            self.sent.insert((at, self.number), Batch { chunks, attempt });
        }
    }
}

/// Returns the approximate size of one result in a message, in bytes.
fn bytes(leaf: &Leaf) -> usize {
    64 + match leaf {
        Leaf::Inline(bytes) => bytes.len(),
        Leaf::Blob(_) => 0,
        Leaf::Failed(note) => note.message.len() + note.hint.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_tell_which_results_met_a_limit_and_keep_the_times_of_copies() {
        let job = JobId([7; 32]);
        let key = Keypair::from_seed(&[1; 32]);
        let mut outbox = Outbox::new(job, "engine".into(), &Tuning::default());
        let leaf = || Leaf::Inline("output".into());
        outbox.limited.add(ChunkIndex(1));
        outbox.add(ChunkIndex(0), leaf(), 10);
        outbox.add(ChunkIndex(1), leaf(), 20);
        let chunks = ChunkSet::from(2..4);
        let engine = "other".to_owned();
        outbox.expect(&Receipt { job, chunks, root: [0; 32], engine, cpu_micros: 60 });
        outbox.add_foreign(ChunkIndex(2), leaf());
        outbox.add_foreign(ChunkIndex(4), leaf());
        let due = outbox.due(Duration::ZERO, true, &key);
        let receipts = due.iter().map(|results| &results.receipt.body);
        let told: Vec<_> =
            receipts.map(|it| (it.chunks.end() - 1, it.engine.as_str(), it.cpu_micros)).collect();
        assert_eq!(told, [(0, "engine", 10), (1, "engine+limit", 20), (2, "", 30), (4, "", 0)]);
    }
}
