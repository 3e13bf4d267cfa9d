//! Dispatch of one job's chunks to tabs and to this node's own cores.
//!
//! The node's cores come first, and tabs get the rest. A tab's result is withheld until the
//! [`Auditor`] believes it, unless the user trusts the tab. The node runs a chunk itself to check a result, after a failure in a tab,
//! and when a tab is late or the node has nothing else to do. Its own result then counts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::{Auditor, Verdict};
use essaim_base::blob::Blob;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, JobId, Leaf, Manifest, bounds, printable_line};
use essaim_store::Written;
use essaim_worker::Chunk;
use tokio::time::Instant;
use tracing::debug;

use super::messages::{Farewell, INPUT_BYTES, Order, Reply, WINDOW};
use super::roster::{Answer, Roster};
use crate::spans;

/// Running time below which a chunk costs the node less than its way to a tab and back.
const SHORTEST: Duration = Duration::from_millis(1);
/// Amount of work that cores get in advance, measured as running time. The core has the same.
const AHEAD: Duration = Duration::from_millis(20);
/// Constant part of the time after which a chunk in a tab is late. The time of four chunks is added.
const PATIENCE: Duration = Duration::from_secs(2);
/// Factor by which a node that has other work waits longer for a late chunk.
const BUSY_PATIENCE: u32 = 10;
/// Number of consecutive chunks that fail in a tab, but not here, after which it gets no more.
const FAILURES: u32 = 8;
/// Maximum length of a tab's reason for a failure, in bytes.
pub(crate) const REASON_BYTES: usize = 200;

/// Action for the event loop.
#[derive(Debug)]
pub enum Action {
    /// The worker pool is to run a chunk.
    Run(Chunk),
    /// The input of a chunk is needed again.
    Fetch(ChunkIndex),
    /// A tab has begun to run a chunk.
    Started(ChunkIndex),
    /// The result of a chunk waits for a verdict.
    Withheld(ChunkIndex),
    /// The tab with the given number has returned an output with the given hash.
    Helped(u32, ChunkIndex, BlobId),
    /// The tab with the given number has returned a wrong result, in any job.
    Caught(u32),
    /// The output of a tab counts as this node's own.
    Accept(ChunkIndex, Answer),
    /// The tab with the given number has returned the result that counts for a chunk.
    Credit(u32, ChunkIndex),
}

/// State of the job at this node, as far as the dispatch depends on it.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    pub now: Instant,
    /// Number of this node's cores that run the job. With 0, one core runs what tabs cannot.
    pub threads: u16,
    /// True if this node can check results at the moment.
    pub may_check: bool,
    /// Maximum number of the tabs' cores that work on the job.
    pub room: u64,
    /// True if no further chunks are on their way to the dispatch.
    pub is_dry: bool,
}

/// Chunk that the node's worker has received, and not finished.
#[derive(Debug, Default)]
struct Open {
    /// The chunk with its input. `None` while a result is withheld: the input is needed only rarely.
    chunk: Option<Arc<Chunk>>,
    /// Tab that runs the chunk.
    tab: Option<u32>,
    /// Output that has arrived so far. It is whole if no tab runs the chunk any more.
    answer: Option<Answer>,
    /// Tab in which the chunk has failed, with the reason that it has given.
    failure: Option<(u32, String)>,
    /// True if the worker pool has the chunk.
    is_here: bool,
}

/// Part of one tab in the job.
#[derive(Debug, Default)]
pub struct Part {
    /// Connection on which the tab has been offered the job.
    connection: Option<u64>,
    /// True once the tab has answered the offer.
    has_answered: bool,
    /// Reason why the tab cannot run the job.
    pub obstacle: Option<String>,
    /// Chunks at the tab, oldest first, each with the time at which the tab got it.
    pub queue: VecDeque<(ChunkIndex, Instant)>,
    /// Number of the tab's results that were accepted.
    pub accepted: u32,
    /// Number of these for which the tab has been credited with CPU time.
    timed: u32,
    failures: u32,
    /// Number of times that the tab was late, and the time until which it gets no chunks for that.
    lapses: u32,
    rests_until: Option<Instant>,
}

impl Part {
    /// True if the tab can run chunks of the job.
    pub fn is_able(&self) -> bool {
        self.has_answered && self.obstacle.is_none()
    }
}

/// Dispatch of one job's chunks.
#[derive(Debug)]
pub struct Dispatch {
    /// Number of the job in the worker pool.
    job: u32,
    id: JobId,
    manifest: Arc<Manifest>,
    auditor: Auditor<u32>,
    open: BTreeMap<ChunkIndex, Open>,
    /// Chunks that nobody runs yet.
    waiting: BTreeSet<ChunkIndex>,
    /// Chunks with new results of trusted tabs.
    trusted: BTreeSet<ChunkIndex>,
    /// Chunks whose accepted outputs are being stored.
    storing: BTreeSet<ChunkIndex>,
    pub parts: BTreeMap<u32, Part>,
    /// Number of chunks that the worker pool has.
    here: usize,
    /// Mean CPU time of a chunk on this node's own cores, if one has run.
    pub chunk_time: Option<Duration>,
    pub actions: Vec<Action>,
}

impl Dispatch {
    pub fn new(job: u32, manifest: Arc<Manifest>, seed: [u8; 32]) -> Dispatch {
        Dispatch {
            job,
            id: manifest.id(),
            auditor: Auditor::new(seed),
            manifest,
            open: BTreeMap::new(),
            waiting: BTreeSet::new(),
            trusted: BTreeSet::new(),
            storing: BTreeSet::new(),
            parts: BTreeMap::new(),
            here: 0,
            chunk_time: None,
            actions: Vec::new(),
        }
    }

    /// Takes a chunk whose input has arrived. If it `is_deciding`, no tab may run it.
    pub fn add(&mut self, index: ChunkIndex, chunk: Chunk, is_deciding: bool) {
        let is_for_here = is_deciding || chunk.input.len() > INPUT_BYTES;
        let is_known = self.open.get(&index).is_some_and(|open| open.chunk.is_some());
        if is_known || self.storing.contains(&index) {
            return;
        }
        let open = self.open.entry(index).or_default();
        open.chunk = Some(Arc::new(chunk));
        if open.answer.is_some() || is_for_here {
            self.auditor.on_check(index, is_deciding);
            self.run_here(index);
        } else {
            self.waiting.insert(index);
        }
    }

    /// Drops a chunk that needs no result any more, or that will be added again.
    pub fn remove(&mut self, index: ChunkIndex, roster: &mut Roster) {
        self.take(index, roster);
        self.auditor.forget(index);
    }

    /// Handles a message of a tab. Returns false if it answers no open order. The result of a chunk
    /// is checked in any case if `needs_check` says so.
    pub fn on_reply(
        &mut self,
        tab: u32,
        reply: Reply,
        payload: &[u8],
        needs_check: impl Fn(ChunkIndex) -> bool,
        roster: &mut Roster,
    ) -> bool {
        let connection = roster.tabs.get(&tab).and_then(|tab| tab.connection());
        let part = self.parts.get_mut(&tab).filter(|part| part.connection == connection);
        let Some(part) = part else { return false };
        let reason = |text| printable_line(&bounds::cut(text, REASON_BYTES));
        let (index, len, failure) = match reply {
            Reply::Ready { .. } => return !std::mem::replace(&mut part.has_answered, true),
            Reply::Unfit { reason: text, .. } if !part.has_answered => {
                part.has_answered = true;
                part.obstacle = Some(reason(text));
                return true;
            }
            Reply::Unfit { .. } | Reply::Alive => return false,
            Reply::Part { chunk, .. } => (ChunkIndex(chunk), None, None),
            Reply::Done { chunk, len, .. } => (ChunkIndex(chunk), Some(len), None),
            Reply::Failed { chunk, reason: text, .. } => (ChunkIndex(chunk), Some(0), Some(text)),
        };
        let open = self.open.get_mut(&index).filter(|open| open.tab == Some(tab));
        let Some(open) = open else { return false };
        let before = open.answer.take();
        let is_last = len.is_some();
        open.failure = failure.map(|text| (tab, reason(text)));
        let is_whole = |answer: &Answer| len.is_none_or(|len| len == answer.output().len());
        let answer = roster.append(tab, before, payload).filter(is_whole);
        open.answer = answer.filter(|_| open.failure.is_none());
        let Some(answer) = &open.answer else {
            self.take_from_tab(index, roster, !is_last);
            self.run_here(index);
            return true;
        };
        if is_last {
            let is_doubted = open.is_here || needs_check(index) || !can_be(&self.manifest, answer);
            self.actions.push(Action::Helped(tab, index, BlobId::of(answer.output())));
            self.take_from_tab(index, roster, false);
            // The node needs one run of its own, to know the time of a chunk.
            let is_trusted =
                roster.trusts(tab) && !is_doubted && (self.chunk_time.is_some() || self.here > 0);
            self.trusted.extend(is_trusted.then_some(index));
            if !is_trusted && self.auditor.on_result(tab, index, is_doubted || roster.trusts(tab)) {
                self.run_here(index);
            } else {
                self.open.entry(index).and_modify(|open| open.chunk = None);
                self.actions.push(Action::Withheld(index));
            }
        }
        true
    }

    /// Handles this node's own result of a chunk. Returns a tab whose result was wrong.
    pub fn on_finished(
        &mut self,
        index: ChunkIndex,
        leaf: &Leaf,
        cpu: Duration,
        roster: &mut Roster,
    ) -> Option<u32> {
        let open = self.take(index, roster)?;
        self.chunk_time = Some(self.chunk_time.map_or(cpu, |mean| (mean * 7 + cpu) / 8));
        if let Some((tab, reason)) = open.failure
            && !matches!(leaf, Leaf::Failed(_))
            && let Some(part) = self.parts.get_mut(&tab)
        {
            part.failures += 1;
            let obstacle = || format!("chunks fail only there: {reason}");
            part.obstacle = part.obstacle.take().or((part.failures >= FAILURES).then(obstacle));
        }
        let answer = open.answer?;
        let is_right = match leaf {
            Leaf::Inline(output) => output == answer.output(),
            Leaf::Blob(name) => *name == BlobRef::of(answer.output()),
            Leaf::Failed(note) if note.deterministic => false,
            // This machine has lacked time or memory, which says nothing about the tab.
            Leaf::Failed(_) => {
                self.auditor.forget(index);
                return None;
            }
        };
        if is_right {
            self.auditor.passed(index, true);
        }
        self.auditor.forget(index);
        let tab = roster.tabs.get_mut(&answer.tab)?;
        tab.standing.count(is_right);
        if is_right {
            self.actions.push(Action::Credit(answer.tab, index));
            self.count_accepted(answer.tab, 1, roster);
        } else if tab.standing.is_banned() {
            tab.dismiss(Farewell::Banned);
        }
        (!is_right).then_some(answer.tab)
    }

    /// Voids the withheld results of a tab that has returned a wrong one, in any job.
    pub fn distrust(&mut self, tab: u32, roster: &Roster) {
        for index in self.auditor.undecided(&tab).collect::<Vec<_>>() {
            self.auditor.forget(index);
            self.open.entry(index).and_modify(|open| open.answer = None);
            if self.open.get(&index).is_some_and(|open| open.chunk.is_none()) {
                self.open.remove(&index);
                self.actions.push(Action::Fetch(index));
            }
        }
        self.auditor
            .distrust(tab, roster.tabs.get(&tab).map(|tab| tab.standing).unwrap_or_default());
        self.actions.push(Action::Caught(tab));
    }

    /// Offers the job to new tabs, and gives chunks to all cores that have room. Returns the number
    /// of cores that tabs add to the job. No tab's result is believed for a chunk that `is_deciding`.
    pub fn advance(
        &mut self,
        offer: &Order,
        situation: Situation,
        is_deciding: impl Fn(ChunkIndex) -> bool,
        roster: &mut Roster,
    ) -> u16 {
        roster.note_job(self.id, &self.manifest, false);
        self.follow_connections(offer, roster);
        let Situation { now, threads, is_dry, .. } = situation;
        let tabs = self.cores(situation, roster);
        let helpers = tabs.iter().map(|(_, cores)| cores).sum();
        // There are fewer chunks than all cores could take in advance, so their queues grow evenly.
        for depth in (0..=WINDOW.ilog2()).map(|doublings| 1 << doublings) {
            if self.waiting.is_empty() {
                break;
            }
            let own = self.window(threads).min(depth * usize::from(threads));
            while (self.here < own || helpers == 0)
                && let Some(index) = self.waiting.pop_first()
            {
                self.run_here(index);
            }
            for (tab, cores) in tabs.iter().copied() {
                self.fill(tab, cores, depth * usize::from(cores), now, roster);
            }
        }
        for (tab, cores) in tabs {
            let is_blocked = || {
                self.room(tab, cores, roster) == 0
                    || !self.waiting.is_empty() && !roster.has_room(tab)
            };
            let is_idle = self.parts.get(&tab).is_some_and(|part| part.queue.is_empty());
            if is_idle && (is_blocked() || is_dry && self.waiting.is_empty()) {
                self.auditor.close(tab);
            }
        }
        // The inputs for the checks that tabs wait for may need the memory of the waiting ones.
        if self.here == 0
            && self.parts.values().all(|part| part.queue.is_empty())
            && let Some(index) = self.waiting.pop_first()
        {
            self.run_here(index);
        }
        self.copy_late(situation);
        self.follow_verdicts(is_deciding, roster);
        helpers
    }

    /// Tells the tabs that the job has ended.
    pub fn end(mut self, roster: &mut Roster) {
        self.credit_time(roster);
        for (tab, part) in self.parts {
            let tab = roster.tabs.get_mut(&tab).filter(|tab| tab.connection() == part.connection);
            let count = part.queue.len() + 1;
            tab.into_iter().for_each(|tab| tab.withdraw(Order::Forget { job: self.job }, count));
        }
    }

    /// Returns the number of a tab's results that are withheld or being checked.
    pub fn undecided(&self, tab: u32) -> usize {
        self.auditor.undecided(&tab).len()
    }

    /// Takes back the chunks of connections that have ended, and offers the job on new ones.
    fn follow_connections(&mut self, offer: &Order, roster: &mut Roster) {
        let connection = |tab: &u32| roster.tabs.get(tab).and_then(|tab| tab.connection());
        let ended = self.parts.iter_mut().filter(|(tab, part)| part.connection != connection(tab));
        for (_, part) in ended {
            for (index, _) in std::mem::take(&mut part.queue) {
                let Some(open) = self.open.get_mut(&index) else { continue };
                open.tab = None;
                open.answer = None;
                self.waiting.extend((!open.is_here).then_some(index));
            }
            part.connection = None;
            part.has_answered = false;
            part.obstacle = None;
        }
        let forgotten = self.parts.extract_if(.., |tab, _| !roster.tabs.contains_key(tab));
        forgotten.for_each(|(tab, _)| self.auditor.remove(tab));
        for (number, tab) in roster.tabs.iter_mut().filter(|(_, tab)| tab.cores() > 0) {
            let part = self.parts.entry(*number).or_default();
            if part.connection.is_none() {
                part.connection = tab.connection();
                self.auditor.add(*number, tab.standing);
                tab.send(offer.clone());
            }
        }
    }

    /// Returns each tab with the number of its cores that count. A claim buys nothing: the number
    /// begins at 1, and doubles with each accepted result.
    fn cores(&self, situation: Situation, roster: &Roster) -> Vec<(u32, u16)> {
        let Situation { now, threads, may_check, mut room, .. } = situation;
        let is_worth = threads == 0 || self.chunk_time.is_none_or(|time| time >= SHORTEST);
        let cores_of = |(tab, part): (&u32, &Part)| {
            let works = may_check && is_worth && part.is_able() && part.rests_until < Some(now);
            let claimed = if works { roster.tabs.get(tab).map_or(0, |tab| tab.cores()) } else { 0 };
            let cores = room.min(claimed.into()).min(1 << part.accepted.min(16));
            room -= cores;
            (*tab, cores as u16)
        };
        self.parts.iter().map(cores_of).collect()
    }

    /// Returns the number of chunks that `cores` cores get at once.
    fn window(&self, cores: u16) -> usize {
        let time = self.chunk_time.map_or(AHEAD, |time| time.max(Duration::from_micros(1)));
        let ahead = (AHEAD * cores.into()).as_micros().div_ceil(time.as_micros());
        usize::from(cores) + (ahead as usize).min(WINDOW)
    }

    /// Returns the number of chunks that a tab may have, beside its undecided results.
    fn room(&self, tab: u32, cores: u16, roster: &Roster) -> usize {
        let window = (self.window(cores) + usize::from(cores / 2)).min(WINDOW);
        if roster.trusts(tab) {
            return window;
        }
        (self.auditor.window(&tab, cores) as usize).saturating_sub(self.undecided(tab)).min(window)
    }

    /// Gives waiting chunks to a tab, until it has `most` or no room.
    fn fill(&mut self, number: u32, cores: u16, most: usize, now: Instant, roster: &mut Roster) {
        let room = self.room(number, cores, roster).min(most);
        let part = self.parts.get_mut(&number);
        let Some(part) = part.filter(|part| part.queue.len() < room && roster.has_room(number))
        else {
            return;
        };
        while part.queue.len() < room
            && let Some(tab) = roster.tabs.get_mut(&number)
            && let Some(index) = self.waiting.pop_first()
            && let Some(open) = self.open.get_mut(&index)
        {
            let input = open.chunk.as_ref().map(Arc::downgrade).unwrap_or_default();
            tab.send(Order::Run { job: self.job, chunk: index.0, head: 0, input });
            open.tab = Some(number);
            debug!(parent: &spans::chunk(Some(tab.id), index), "a chunk moves to the volunteer: it has room");
            part.queue.push_back((index, now));
            self.actions
                .extend((part.queue.len() <= cores.into()).then_some(Action::Started(index)));
        }
    }

    /// Runs copies of chunks that tabs have: on idle cores at once, and otherwise if they are late. A
    /// tab that is very late gets no chunks for a pause that doubles each time.
    fn copy_late(&mut self, Situation { now, threads, is_dry, .. }: Situation) {
        let idle = usize::from(threads).saturating_sub(self.here);
        let patience = PATIENCE + 4 * self.chunk_time.unwrap_or(PATIENCE / 2);
        let long = patience * BUSY_PATIENCE;
        for part in self.parts.values_mut().filter(|part| part.rests_until < Some(now)) {
            if part.queue.front().is_some_and(|(_, since)| now >= *since + long) {
                part.rests_until = Some(now + long * (1 << part.lapses.min(6)));
                part.lapses += 1;
            }
        }
        let patience = if is_dry { patience } else { long };
        let is_late = |since: &Instant| now.duration_since(*since) >= patience;
        let has_late = |part: &&Part| part.queue.front().is_some_and(|(_, since)| is_late(since));
        let queues = self.parts.values().filter(|part| idle > 0 || has_late(part));
        let mut chunks: Vec<_> = queues.flat_map(|part| part.queue.iter().enumerate()).collect();
        chunks.retain(|(_, (index, _))| self.open.get(index).is_some_and(|open| !open.is_here));
        // A tab would finish the last chunk of its queue last.
        chunks.sort_by_key(|(place, (_, since))| (!is_late(since), usize::MAX - place, *since));
        let late = chunks.iter().filter(|(_, (_, since))| is_late(since)).count();
        let chunks = chunks.into_iter().take(late.max(idle)).map(|(_, (index, _))| *index);
        for index in chunks.collect::<Vec<_>>() {
            debug!(parent: &spans::chunk(None, index), "a chunk also runs here: a volunteer is late, or a core is idle");
            self.run_here(index);
        }
    }

    fn follow_verdicts(&mut self, is_deciding: impl Fn(ChunkIndex) -> bool, roster: &mut Roster) {
        let mut accepted = BTreeMap::<u32, u32>::new();
        let of_trusted = |index| {
            if is_deciding(index) { Verdict::Check(index) } else { Verdict::Believe(index) }
        };
        while let Some(verdict) =
            self.trusted.pop_first().map(of_trusted).or_else(|| self.auditor.poll())
        {
            let (Verdict::Check(index) | Verdict::Believe(index)) = verdict;
            let Some(open) = self.open.get_mut(&index) else { continue };
            match verdict {
                // The input has come again since.
                _ if open.chunk.is_some() => {}
                Verdict::Check(_) => self.actions.push(Action::Fetch(index)),
                Verdict::Believe(_) => {
                    let answer = self.open.remove(&index).and_then(|open| open.answer);
                    let Some(answer) = answer.filter(|_| !is_deciding(index)) else {
                        self.actions.push(Action::Fetch(index));
                        continue;
                    };
                    *accepted.entry(answer.tab).or_default() += 1;
                    self.storing.insert(index);
                    self.actions
                        .extend([Action::Credit(answer.tab, index), Action::Accept(index, answer)]);
                }
            }
        }
        accepted.into_iter().for_each(|(tab, count)| self.count_accepted(tab, count, roster));
        self.credit_time(roster);
    }

    /// Credits the tabs with this node's time for their accepted chunks, once that is known.
    fn credit_time(&mut self, roster: &mut Roster) {
        let Some(time) = self.chunk_time else { return };
        for (tab, part) in self.parts.iter_mut().filter(|(_, part)| part.timed < part.accepted) {
            let count = part.accepted - std::mem::replace(&mut part.timed, part.accepted);
            roster.tabs.entry(*tab).and_modify(|tab| tab.cpu += time * count);
        }
    }

    fn count_accepted(&mut self, tab: u32, count: u32, roster: &mut Roster) {
        self.parts.entry(tab).and_modify(|part| {
            part.accepted += count;
            part.failures = 0;
        });
        roster.tabs.entry(tab).and_modify(|tab| tab.accept(count.into()));
        roster.note_job(self.id, &self.manifest, true);
    }

    fn run_here(&mut self, index: ChunkIndex) {
        let open = self.open.get_mut(&index).filter(|open| !open.is_here);
        if let Some(Open { chunk: Some(chunk), is_here, .. }) = open {
            *is_here = true;
            self.here += 1;
            self.actions.push(Action::Run(Chunk::clone(chunk)));
        }
    }

    /// Removes a chunk from all places, and returns it with a whole answer or none.
    fn take(&mut self, index: ChunkIndex, roster: &mut Roster) -> Option<Open> {
        self.take_from_tab(index, roster, true);
        self.waiting.remove(&index);
        self.trusted.remove(&index);
        self.storing.remove(&index);
        self.open.remove(&index).inspect(|open| self.here -= usize::from(open.is_here))
    }

    /// Removes a chunk from the queue of its tab. If it `is_unfinished`, the tab is to drop it.
    fn take_from_tab(&mut self, index: ChunkIndex, roster: &mut Roster, is_unfinished: bool) {
        let Some(open) = self.open.get_mut(&index) else { return };
        let Some(number) = open.tab.take() else { return };
        open.answer.take_if(|_| is_unfinished);
        let Some(part) = self.parts.get_mut(&number) else { return };
        let Some(tab) = roster.tabs.get_mut(&number) else { return };
        part.queue.retain(|(other, _)| *other != index);
        let next = part.queue.get(usize::from(tab.cores()).wrapping_sub(1));
        self.actions.extend(next.map(|(next, _)| Action::Started(*next)));
        if is_unfinished {
            tab.withdraw(Order::Drop { job: self.job, chunk: index.0 }, 1);
        }
    }
}

/// True if a program of the job can have this output.
fn can_be(manifest: &Manifest, answer: &Answer) -> bool {
    let output = answer.output();
    output.len() as u64 <= manifest.description.options.limits.output_bytes
        && Written::of(&Blob::Memory(Bytes::copy_from_slice(output))).is_ok()
}

#[cfg(test)]
mod tests;
