//! Dispatch of a member's chunks to its node's own cores and to its helpers: strangers behind the node, such as browsers.
//!
//! A helper has fewer rights than a member. It gets chunks only from its node, which need not be the author's, and its
//! result is withheld until the auditor believes it. The node's cores come first. They also run a chunk to check a
//! result, after a failure at a helper, and when a helper is late or they have nothing else to do. Their result then counts.

mod results;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use essaim_jobs::{BlobId, ChunkIndex};

use crate::stragglers;
use crate::verification::{Auditor, Standing};
use crate::{Input, Member};

/// Maximum number of chunks that a helper has at once.
pub const WINDOW: usize = 256;
/// Running time below which a chunk costs the node less than its way to a helper and back.
const SHORTEST: Duration = Duration::from_millis(1);
/// Amount of work that cores get in advance, measured as running time.
const AHEAD: Duration = Duration::from_millis(20);
/// Time by which a helper's result may come after its chunk has ended.
const REPORTING: Duration = Duration::from_secs(2);
/// Factor by which a node that has other work waits longer for a late chunk.
const BUSY_PATIENCE: u32 = 10;

/// State of a helper that does not depend on a job.
#[derive(Clone, Copy, Debug, Default)]
pub struct Helper {
    /// Number of the helper's connection, if it has one. No number is used twice.
    pub connection: Option<u64>,
    /// Number of the cores that the helper lends now.
    pub cores: u16,
    /// Results of all checks of the helper.
    pub standing: Standing,
    /// True if the helper's results need no checks.
    pub is_trusted: bool,
}

/// Helpers that a node knows, by their numbers.
pub trait Roster {
    /// Returns the numbers of all helpers.
    fn numbers(&self) -> impl Iterator<Item = u32>;
    /// Returns a helper, unless it is forgotten.
    fn helper(&self, number: u32) -> Option<Helper>;
    /// True if the node has memory for further results of a helper.
    fn has_room(&self, number: u32) -> bool;
}

/// Action for the node. `I` is the input of a chunk, and `O` a helper's output. Helpers are named by their numbers.
#[derive(Debug)]
pub enum Action<I, O> {
    /// The node's worker is to run a chunk.
    Run(ChunkIndex, I),
    /// The node's worker is to run a chunk that a helper runs, too.
    Copy(ChunkIndex, I),
    /// The input of a chunk is needed again.
    Fetch(ChunkIndex),
    /// The job's member is to get an input.
    Tell(Box<Input>),
    /// A helper is to be asked if it can run the job.
    Offer(u32),
    /// A helper is to run a chunk.
    Give(u32, ChunkIndex, I),
    /// A helper is to drop a chunk.
    Withdraw(u32, ChunkIndex),
    /// A check has shown a helper's result to be right, or wrong.
    Judge(u32, bool),
    /// A helper has returned the result that counts for a chunk.
    Credit(u32, ChunkIndex),
    /// Results with which a helper was credited have saved the node this CPU time.
    CreditTime(u32, Duration),
    /// A helper's output counts as this node's own.
    Accept(ChunkIndex, O),
}

/// State of the job at this node, as far as its member does not know it.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    /// Present time, on the member's clock.
    pub now: Duration,
    /// True if this node can check results at the moment.
    pub may_check: bool,
    /// True if no input of a chunk is on its way to the dispatch.
    pub has_all_inputs: bool,
}

/// Whole output from a helper.
#[derive(Debug)]
struct Answer<O> {
    helper: u32,
    digest: BlobId,
    output: O,
}

/// Chunk that the member has handed to its worker, and that is not finished.
#[derive(Debug)]
struct Open<I, O> {
    /// Input of the chunk. `None` while a result is withheld: it is needed only rarely.
    input: Option<I>,
    /// Helper that runs the chunk.
    helper: Option<u32>,
    answer: Option<Answer<O>>,
    /// Helper at which the chunk has failed, with the reason that it has given.
    failure: Option<(u32, String)>,
    /// True if the node's worker has the chunk.
    is_here: bool,
}

/// Part of one helper in the job.
#[derive(Debug, Default)]
pub struct Part {
    /// Connection on which the helper has been offered the job.
    pub connection: Option<u64>,
    /// True once the helper has answered the offer.
    has_answered: bool,
    /// Reason why the helper cannot run the job.
    pub obstacle: Option<String>,
    /// Chunks at the helper, oldest first, each with the time at which the helper got it.
    pub queue: VecDeque<(ChunkIndex, Duration)>,
    /// Number of the helper's results that were accepted.
    pub accepted: u32,
    /// Number of these for which the helper has been credited with CPU time.
    timed: u32,
    /// Number of consecutive chunks that have failed at the helper, but not here.
    failures: u32,
    /// Number of times that the helper was late, and the time until which it gets no chunks for that.
    lapses: u32,
    rests_until: Option<Duration>,
}

impl Part {
    /// True if the helper can run chunks of the job.
    #[must_use]
    pub fn is_able(&self) -> bool {
        self.has_answered && self.obstacle.is_none()
    }
}

/// Dispatch of one job's chunks. After each call, the node carries out the [`Dispatch::actions`].
#[derive(Debug)]
pub struct Dispatch<I, O> {
    auditor: Auditor<u32>,
    open: BTreeMap<ChunkIndex, Open<I, O>>,
    /// Chunks that nobody runs yet.
    waiting: BTreeSet<ChunkIndex>,
    /// Chunks with new results of trusted helpers.
    trusted: BTreeSet<ChunkIndex>,
    /// Chunks whose accepted outputs are being stored.
    storing: BTreeSet<ChunkIndex>,
    parts: BTreeMap<u32, Part>,
    /// Number of chunks that the node's worker has.
    here: usize,
    chunk_time: Option<Duration>,
    /// Actions that the node has not carried out yet, oldest first.
    pub actions: Vec<Action<I, O>>,
}

impl<I: Clone, O> Dispatch<I, O> {
    /// Creates the dispatch of a job. No helper may know `seed`.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Dispatch<I, O> {
        Dispatch {
            auditor: Auditor::new(seed),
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

    /// Returns the parts of the helpers that have been offered the job.
    #[must_use]
    pub fn parts(&self) -> &BTreeMap<u32, Part> {
        &self.parts
    }

    /// Returns the mean CPU time of a chunk on the node's own cores, if one has run.
    #[must_use]
    pub fn chunk_time(&self) -> Option<Duration> {
        self.chunk_time
    }

    /// Returns the number of a helper's results that are withheld or being checked.
    #[must_use]
    pub fn undecided(&self, helper: u32) -> usize {
        self.auditor.undecided(&helper).len()
    }

    /// Returns the helper that runs a chunk.
    #[must_use]
    pub fn helper_of(&self, chunk: ChunkIndex) -> Option<u32> {
        self.open.get(&chunk)?.helper
    }

    /// Takes a chunk whose input has arrived. If that `is_large`, no helper gets it.
    pub fn add(&mut self, member: &Member, chunk: ChunkIndex, input: I, is_large: bool) {
        let is_known = self.open.get(&chunk).is_some_and(|open| open.input.is_some());
        if is_known || self.storing.contains(&chunk) {
            return;
        }
        let new = Open { input: None, helper: None, answer: None, failure: None, is_here: false };
        let open = self.open.entry(chunk).or_insert(new);
        open.input = Some(input);
        let is_deciding = member.is_deciding(chunk);
        if open.answer.is_some() || is_deciding || is_large {
            self.auditor.on_check(chunk, is_deciding);
            self.run_here(chunk, Action::Run);
        } else {
            self.waiting.insert(chunk);
        }
    }

    /// Drops a chunk that needs no result any more, or that will be added again.
    pub fn remove(&mut self, chunk: ChunkIndex, roster: &impl Roster) {
        self.take(chunk, roster);
        self.auditor.forget(chunk);
    }

    /// Takes a helper's answer to the offer, with the reason why it cannot run the job. Returns false if none was awaited.
    pub fn on_offer_answered(&mut self, helper: u32, obstacle: Option<String>) -> bool {
        let part = self.parts.get_mut(&helper).filter(|part| !part.has_answered);
        let Some(part) = part else { return false };
        part.has_answered = true;
        part.obstacle = obstacle;
        true
    }

    /// Offers the job to new helpers, and gives chunks to all cores that have room.
    pub fn advance(&mut self, member: &Member, situation: Situation, roster: &impl Roster) {
        self.follow_connections(roster);
        let threads = member.own_threads();
        let is_dry = situation.has_all_inputs && !member.has_more_for_worker();
        let helpers = self.cores(member, situation, roster);
        let lent = helpers.iter().map(|(_, cores)| cores).sum();
        // There are fewer chunks than all cores could take in advance, so their queues grow evenly.
        for depth in (0..=WINDOW.ilog2()).map(|doublings| 1 << doublings) {
            if self.waiting.is_empty() {
                break;
            }
            let own = self.window(threads).min(depth * usize::from(threads));
            while (self.here < own || lent == 0)
                && let Some(chunk) = self.waiting.pop_first()
            {
                self.run_here(chunk, Action::Run);
            }
            for (helper, cores) in helpers.iter().copied() {
                self.fill(helper, cores, depth * usize::from(cores), situation.now, roster);
            }
        }
        for (helper, cores) in helpers {
            let is_blocked = || {
                self.room(helper, cores, roster) == 0
                    || !self.waiting.is_empty() && !roster.has_room(helper)
            };
            let is_idle = self.parts.get(&helper).is_some_and(|part| part.queue.is_empty());
            if is_idle && (is_blocked() || is_dry && self.waiting.is_empty()) {
                self.auditor.close(helper);
            }
        }
        // The inputs for the checks that helpers wait for may need the memory of the waiting ones.
        if self.here == 0
            && self.parts.values().all(|part| part.queue.is_empty())
            && let Some(chunk) = self.waiting.pop_first()
        {
            self.run_here(chunk, Action::Run);
        }
        self.copy_late(situation.now, threads, is_dry);
        self.follow_verdicts(member);
        if member.load().threads - threads != lent {
            self.tell(Input::Helpers(lent));
        }
    }

    fn tell(&mut self, input: Input) {
        self.actions.push(Action::Tell(Box::new(input)));
    }

    /// Takes back the chunks of connections that have ended, and offers the job on new ones.
    fn follow_connections(&mut self, roster: &impl Roster) {
        let connection = |number: u32| roster.helper(number).and_then(|helper| helper.connection);
        for (number, part) in &mut self.parts {
            if part.connection == connection(*number) {
                continue;
            }
            for (chunk, _) in std::mem::take(&mut part.queue) {
                let Some(open) = self.open.get_mut(&chunk) else { continue };
                open.helper = None;
                self.waiting.extend((!open.is_here).then_some(chunk));
            }
            part.connection = None;
            part.has_answered = false;
            part.obstacle = None;
        }
        let forgotten = self.parts.extract_if(.., |number, _| roster.helper(*number).is_none());
        forgotten.for_each(|(number, _)| self.auditor.remove(number));
        for number in roster.numbers() {
            let Some(helper) = roster.helper(number).filter(|helper| helper.cores > 0) else {
                continue;
            };
            let part = self.parts.entry(number).or_default();
            if part.connection.is_none() {
                part.connection = helper.connection;
                self.auditor.add(number, helper.standing);
                self.actions.push(Action::Offer(number));
            }
        }
    }

    /// Returns each helper with the number of its cores that count. A claim buys nothing: the number
    /// begins at 1, and doubles with each accepted result.
    fn cores(
        &self,
        member: &Member,
        Situation { now, may_check, .. }: Situation,
        roster: &impl Roster,
    ) -> Vec<(u32, u16)> {
        let mut room = member.room_for_helpers();
        let is_worth =
            member.own_threads() == 0 || self.chunk_time.is_none_or(|time| time >= SHORTEST);
        let cores_of = |(number, part): (&u32, &Part)| {
            let works = may_check && is_worth && part.is_able() && part.rests_until < Some(now);
            let helper = if works { roster.helper(*number) } else { None };
            let claimed = helper.map_or(0, |helper| helper.cores);
            let cores = room.min(claimed.into()).min(1 << part.accepted.min(16));
            room -= cores;
            (*number, cores as u16)
        };
        self.parts.iter().map(cores_of).collect()
    }

    /// Returns the number of chunks that `cores` cores get at once.
    fn window(&self, cores: u16) -> usize {
        let time = self.chunk_time.map_or(AHEAD, |time| time.max(Duration::from_micros(1)));
        let ahead = (AHEAD * cores.into()).as_micros().div_ceil(time.as_micros());
        usize::from(cores) + (ahead as usize).min(WINDOW)
    }

    /// Returns the number of chunks that a helper may have, beside its undecided results.
    fn room(&self, helper: u32, cores: u16, roster: &impl Roster) -> usize {
        let window = (self.window(cores) + usize::from(cores / 2)).min(WINDOW);
        if roster.helper(helper).is_some_and(|helper| helper.is_trusted) {
            return window;
        }
        let allowed = self.auditor.window(&helper, cores) as usize;
        allowed.saturating_sub(self.undecided(helper)).min(window)
    }

    /// Gives waiting chunks to a helper, until it has `most` or no room.
    fn fill(&mut self, helper: u32, cores: u16, most: usize, now: Duration, roster: &impl Roster) {
        let room = self.room(helper, cores, roster).min(most);
        let part = self.parts.get_mut(&helper);
        let Some(part) = part.filter(|part| part.queue.len() < room && roster.has_room(helper))
        else {
            return;
        };
        while part.queue.len() < room
            && let Some(chunk) = self.waiting.pop_first()
            && let Some(Open { input: Some(input), helper: runner, .. }) = self.open.get_mut(&chunk)
        {
            *runner = Some(helper);
            part.queue.push_back((chunk, now));
            self.actions.push(Action::Give(helper, chunk, input.clone()));
            if part.queue.len() <= cores.into() {
                self.actions.push(Action::Tell(Box::new(Input::Started { chunk })));
            }
        }
    }

    /// Runs copies of chunks that helpers have: on idle cores at once, and otherwise if they are late. A
    /// helper that is very late gets no chunks for a pause that doubles each time.
    fn copy_late(&mut self, now: Duration, threads: u16, is_dry: bool) {
        let idle = usize::from(threads).saturating_sub(self.here);
        let patience = stragglers::patience(self.chunk_time.unwrap_or(REPORTING / 2), REPORTING);
        let long = patience * BUSY_PATIENCE;
        for part in self.parts.values_mut().filter(|part| part.rests_until < Some(now)) {
            if part.queue.front().is_some_and(|(_, since)| now >= *since + long) {
                part.rests_until = Some(now + long * (1 << part.lapses.min(6)));
                part.lapses += 1;
            }
        }
        let patience = if is_dry { patience } else { long };
        let is_late = |since: &Duration| now >= *since + patience;
        let has_late = |part: &&Part| part.queue.front().is_some_and(|(_, since)| is_late(since));
        let queues = self.parts.values().filter(|part| idle > 0 || has_late(part));
        let mut chunks: Vec<_> = queues.flat_map(|part| part.queue.iter().enumerate()).collect();
        chunks.retain(|(_, (chunk, _))| self.open.get(chunk).is_some_and(|open| !open.is_here));
        // A helper would finish the last chunk of its queue last.
        chunks.sort_by_key(|(place, (_, since))| (!is_late(since), usize::MAX - place, *since));
        let late = chunks.iter().filter(|(_, (_, since))| is_late(since)).count();
        let chunks = chunks.into_iter().take(late.max(idle)).map(|(_, (chunk, _))| *chunk);
        for chunk in chunks.collect::<Vec<_>>() {
            self.run_here(chunk, Action::Copy);
        }
    }

    /// Hands a chunk to the node's worker by the given action, unless it is there.
    fn run_here(&mut self, chunk: ChunkIndex, action: fn(ChunkIndex, I) -> Action<I, O>) {
        let open = self.open.get_mut(&chunk).filter(|open| !open.is_here);
        if let Some(Open { input: Some(input), is_here, .. }) = open {
            *is_here = true;
            self.here += 1;
            self.actions.push(action(chunk, input.clone()));
        }
    }

    /// Removes a chunk from all places, and returns it.
    fn take(&mut self, chunk: ChunkIndex, roster: &impl Roster) -> Option<Open<I, O>> {
        self.take_from_helper(chunk, roster, true);
        self.waiting.remove(&chunk);
        self.trusted.remove(&chunk);
        self.storing.remove(&chunk);
        self.open.remove(&chunk).inspect(|open| self.here -= usize::from(open.is_here))
    }

    /// Removes a chunk from the queue of its helper. If it `is_unfinished`, the helper is to drop it.
    fn take_from_helper(&mut self, chunk: ChunkIndex, roster: &impl Roster, is_unfinished: bool) {
        let helper = self.open.get_mut(&chunk).and_then(|open| open.helper.take());
        let Some((helper, part)) = helper.and_then(|its| Some((its, self.parts.get_mut(&its)?)))
        else {
            return;
        };
        part.queue.retain(|(other, _)| *other != chunk);
        let cores = roster.helper(helper).map_or(0, |helper| helper.cores);
        if let Some((next, _)) = part.queue.get(usize::from(cores).wrapping_sub(1)).copied() {
            self.tell(Input::Started { chunk: next });
        }
        if is_unfinished {
            self.actions.push(Action::Withdraw(helper, chunk));
        }
    }
}
