//! Sample of all strangers' results, which the author's own node runs again. It is the only evidence
//! that a liar cannot multiply with keys.
//!
//! Each result gets a secret random *ticket* between 0 and 1 after it has arrived, and results are
//! drawn in the order of their tickets. If all results with tickets below t agree, w wrong ones have
//! escaped with a probability of (1 − t)^w < e^(−tw). This holds whenever the sample stops, and
//! whatever a liar sees, because it learns nothing but that its lies were not drawn so far.
//!
//! A drawn result that turns out wrong, or is withdrawn, ends the *round*: a liar with many keys could
//! otherwise try again and again. All results then need new tickets. The rounds share a risk of 1 %
//! (alpha spending: Lan and DeMets, 1983).

use std::collections::{BTreeMap, BTreeSet};

use essaim_jobs::{BlobId, ChunkIndex, ChunkSet, NodeId};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::auditor::Level;
use super::bound::{Bound, PER_RUN};

/// Risk of a false bound in the first round.
const FIRST_RISK: f64 = 0.009;
/// Risk of a false bound in all later rounds together.
const LATER_RISK: f64 = 0.001;
/// Number of chunks below which a job is sampled at the same rate, and so earns a weaker bound.
const LARGE: u32 = 2_000;
/// Part of its runs that the author's node gives to the sample even if no bound requires it.
const SPARED: f64 = 0.5;
/// Number of different tickets.
const TICKETS: f64 = 4_294_967_296.0;

/// Source of a result that the author's node cannot take for its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stranger {
    Member(NodeId),
    /// Helper behind the author's node, such as a browser.
    Helper(u32),
}

/// Share of wrong results that a job is to stay below.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Aim {
    /// Share of the strangers' results that the user has asked for.
    Asked(f64),
    /// Share of all chunks of a large job.
    Usual(f64),
}

/// State of the sample of one job.
#[derive(Debug)]
pub(super) struct Sample {
    aim: Aim,
    /// True if the user trusts the helpers. The usual aim then holds only once a member has a result.
    pub(super) trusts_helpers: bool,
    has_members: bool,
    chunks: u32,
    /// Number of final chunks whose results are not from strangers.
    others: u64,
    /// Number of chunks that the author's node has run, for any reason.
    pub(super) own_runs: u64,
    /// All results of strangers, each with its ticket of this round if it has one.
    tickets: BTreeMap<ChunkIndex, Option<u32>>,
    /// Results that need a ticket.
    late: ChunkSet,
    /// Results that no own run has confirmed.
    unproven: ChunkSet,
    /// Source and hash of the unproven results that are not final yet.
    open: BTreeMap<ChunkIndex, (Stranger, BlobId)>,
    /// Final results that were unproven, by their sources.
    sealed: BTreeMap<Stranger, ChunkSet>,
    /// Unproven results that have not been drawn, by their tickets.
    undrawn: BTreeSet<(u32, ChunkIndex)>,
    /// Drawn results that are to run, by the numbers of their draws, and the reverse.
    queue: BTreeMap<u64, ChunkIndex>,
    drawn: BTreeMap<ChunkIndex, u64>,
    draws: u64,
    /// Number of rounds that have ended.
    round: u32,
    /// True from the end of a round until all results have new tickets.
    is_void: bool,
    /// Final results of strangers that were caught later. They all run again.
    suspects: ChunkSet,
    /// Suspects that the author's node cannot run.
    doubted: ChunkSet,
    rng: ChaCha8Rng,
}

impl Sample {
    /// Creates the sample of a job with `chunks` chunks. No stranger may know `seed`.
    pub(super) fn new(aim: Aim, chunks: u32, seed: [u8; 32]) -> Sample {
        Sample {
            aim,
            trusts_helpers: false,
            has_members: false,
            chunks,
            others: 0,
            own_runs: 0,
            tickets: BTreeMap::new(),
            late: ChunkSet::new(),
            unproven: ChunkSet::new(),
            open: BTreeMap::new(),
            sealed: BTreeMap::new(),
            undrawn: BTreeSet::new(),
            queue: BTreeMap::new(),
            drawn: BTreeMap::new(),
            draws: 0,
            round: 0,
            is_void: false,
            suspects: ChunkSet::new(),
            doubted: ChunkSet::new(),
            rng: ChaCha8Rng::from_seed(seed),
        }
    }

    /// Adds the `sealed` chunks of an earlier run of the job, of which `strangers` have run some.
    pub(super) fn resume(&mut self, sealed: u64, strangers: &[(NodeId, ChunkSet)]) {
        for (node, chunks) in strangers {
            self.unproven.union(chunks);
            self.sealed.insert(Stranger::Member(*node), chunks.clone());
        }
        self.has_members = !strangers.is_empty();
        self.tickets = self.unproven.iter().map(|chunk| (chunk, None)).collect();
        self.others = sealed.saturating_sub(self.unproven.len());
        self.unproven.clone().iter().for_each(|chunk| self.give_ticket(chunk));
    }

    /// Removes the final results of a node that turns out to be one of the author's.
    pub(super) fn exempt(&mut self, node: NodeId) {
        for chunk in self.sealed.remove(&Stranger::Member(node)).unwrap_or_default().iter() {
            self.prove(chunk);
            self.remove(chunk);
            self.others += 1;
        }
    }

    pub(super) fn is_asked(&self) -> bool {
        matches!(self.aim, Aim::Asked(share) if share < 1.0)
    }

    /// Records that a stranger's result now stands for a chunk. It is not drawn before
    /// [`Sample::give_ticket`] or [`Sample::draw_rest`] is called.
    pub(super) fn put(&mut self, chunk: ChunkIndex, stranger: Stranger, digest: BlobId) {
        self.has_members |= matches!(stranger, Stranger::Member(_));
        if let Some((source, _)) = self.open.get_mut(&chunk).filter(|(_, known)| *known == digest) {
            *source = stranger;
            return;
        }
        self.remove(chunk);
        self.open.insert(chunk, (stranger, digest));
        self.tickets.insert(chunk, None);
        self.late.add(chunk);
        self.unproven.add(chunk);
    }

    /// Gives a ticket to a result that has none.
    pub(super) fn give_ticket(&mut self, chunk: ChunkIndex) {
        let Some(place @ None) = self.tickets.get_mut(&chunk) else { return };
        let ticket = *place.insert(self.rng.next_u32());
        self.late.discard(chunk);
        self.undrawn.extend(self.unproven.contains(chunk).then_some((ticket, chunk)));
    }

    /// Removes the result of a chunk, because it is wrong or does not stand any more.
    pub(super) fn remove(&mut self, chunk: ChunkIndex) {
        let Some(ticket) = self.tickets.remove(&chunk) else { return };
        let was_drawn = ticket.is_some_and(|ticket| !self.undrawn.remove(&(ticket, chunk)));
        let is_lost = was_drawn && self.unproven.contains(chunk);
        self.open.remove(&chunk);
        self.late.discard(chunk);
        self.unproven.discard(chunk);
        if is_lost {
            self.end_round();
        }
    }

    /// Compares an own run of a chunk that is not final with the result that stands for it. Returns
    /// the source of that result if it differs.
    pub(super) fn on_own_run(&mut self, chunk: ChunkIndex, digest: BlobId) -> Option<Stranger> {
        let (stranger, theirs) = *self.open.get(&chunk)?;
        if theirs != digest {
            self.remove(chunk);
            return Some(stranger);
        }
        self.prove(chunk);
        None
    }

    /// Records that an own run has confirmed the result of a chunk.
    pub(super) fn prove(&mut self, chunk: ChunkIndex) {
        if let Some(Some(ticket)) = self.tickets.get(&chunk) {
            self.undrawn.remove(&(*ticket, chunk));
        }
        self.open.remove(&chunk);
        self.unproven.discard(chunk);
        self.skip(chunk);
    }

    /// Stops waiting for the run of a chunk. If the chunk was drawn and is still unproven, the bound
    /// rests only on lower tickets.
    pub(super) fn skip(&mut self, chunk: ChunkIndex) {
        self.drawn.remove(&chunk).and_then(|number| self.queue.remove(&number));
        if self.suspects.contains(chunk) && self.unproven.contains(chunk) {
            self.doubted.add(chunk);
        }
        self.suspects.discard(chunk);
    }

    /// Records that the result of a chunk is final.
    pub(super) fn seal(&mut self, chunk: ChunkIndex) {
        self.others += u64::from(!self.tickets.contains_key(&chunk));
        if let Some((stranger, _)) = self.open.remove(&chunk) {
            self.sealed.entry(stranger).or_default().add(chunk);
        }
    }

    /// Has the final results of a stranger run again, because the stranger was caught. `accepted`
    /// returns true for a result that is being stored.
    pub(super) fn suspect(&mut self, stranger: Stranger, accepted: impl Fn(ChunkIndex) -> bool) {
        let open = self
            .open
            .iter()
            .filter(|(chunk, (source, _))| *source == stranger && accepted(**chunk));
        self.suspects.union(&open.map(|(chunk, _)| *chunk).collect());
        if let Some(sealed) = self.sealed.get(&stranger) {
            self.suspects.union(&sealed.intersection(&self.unproven));
        }
    }

    /// Returns the source of an unproven result.
    pub(super) fn source(&self, chunk: ChunkIndex) -> Option<Stranger> {
        let sealed = || self.sealed.iter().find(|(_, chunks)| chunks.contains(chunk));
        self.open
            .get(&chunk)
            .map(|(source, _)| *source)
            .or_else(|| sealed().map(|(source, _)| *source))
    }

    /// Draws the results that are due while the job runs.
    pub(super) fn draw(&mut self) {
        let spared = SPARED * self.own_runs as f64 / self.tickets.len().max(1) as f64;
        self.draw_below(self.rate(0).max(spared.min(1.0 / f64::from(Level::CALM.batch))));
    }

    /// Gives tickets to all results, and draws those that a bound requires.
    pub(super) fn draw_rest(&mut self) {
        self.is_void = false;
        std::mem::take(&mut self.late).iter().for_each(|chunk| self.give_ticket(chunk));
        self.draw_below(self.rate(self.round));
    }

    /// Draws what the aim still requires if no further results arrive. Returns true if that is
    /// nothing, and all drawn results have run.
    pub(super) fn is_complete(&mut self) -> bool {
        self.draw_rest();
        if let Aim::Asked(share) = self.aim
            && self.backlog() == 0
        {
            let bound = self.bound();
            let missing = (PER_RUN / share - bound.runs as f64).max(1.0).ceil() as usize;
            if bound.share().unwrap_or(1.0) > share {
                (0..missing.min(self.undrawn.len())).for_each(|_| self.draw_next());
            }
        }
        self.backlog() == 0
    }

    /// Returns the chunks that the author's node is to run, the most urgent ones first.
    pub(super) fn due(&self) -> impl Iterator<Item = ChunkIndex> {
        // A stranger's latest results are the most likely to be wrong.
        self.queue.values().copied().chain(self.suspects.iter().rev())
    }

    /// Returns the number of chunks that the author's node is to run.
    pub(super) fn backlog(&self) -> usize {
        self.queue.len() + self.suspects.len() as usize
    }

    pub(super) fn is_unproven(&self, chunk: ChunkIndex) -> bool {
        self.unproven.contains(chunk)
    }

    pub(super) fn is_due(&self, chunk: ChunkIndex) -> bool {
        self.drawn.contains_key(&chunk) || self.suspects.contains(chunk)
    }

    /// Returns the number of draws so far, and the number of the first ones that have all ended. After
    /// a failed round, none counts as ended until a whole new sample has agreed.
    pub(super) fn draws(&self) -> (u64, u64) {
        match self.queue.first_key_value() {
            None if !self.is_void => (self.draws, self.draws),
            Some((number, _)) if self.round == 0 => (self.draws, *number),
            _ => (self.draws, 0),
        }
    }

    /// Returns the evidence that has been earned. Linear in the number of results.
    pub(super) fn bound(&self) -> Bound {
        let unproven =
            self.unproven.iter().map(|chunk| self.tickets.get(&chunk).copied().flatten());
        let lowest = unproven.map(|ticket| ticket.map_or(0.0, f64::from)).fold(TICKETS, f64::min);
        let is_drawn = |ticket: &&u32| f64::from(**ticket) < lowest;
        let wrong =
            if self.unproven.is_empty() { 0.0 } else { risk(self.round) * TICKETS / lowest };
        let (pooled, added) = if self.round == 0 { (wrong, 0.0) } else { (0.0, wrong) };
        Bound {
            results: self.tickets.len() as u64,
            unproven: self.unproven.len(),
            runs: self.tickets.values().flatten().filter(is_drawn).count() as u64,
            pooled,
            added,
            voided: u32::from(self.round > 0),
            doubted: self.doubted.len() + self.suspects.len(),
        }
    }

    /// Returns the share of the results that must run in a round to reach the aim.
    fn rate(&self, round: u32) -> f64 {
        let tolerated = match self.aim {
            Aim::Asked(1.0..) => f64::INFINITY,
            Aim::Usual(_) if self.trusts_helpers && !self.has_members => f64::INFINITY,
            Aim::Asked(share) => share * (f64::from(self.chunks) - self.others as f64).max(1.0),
            Aim::Usual(share) => share * f64::from(self.chunks.max(LARGE)),
        };
        risk(round) / tolerated
    }

    fn draw_below(&mut self, rate: f64) {
        while self.undrawn.first().is_some_and(|(ticket, _)| f64::from(*ticket) < rate * TICKETS) {
            self.draw_next();
        }
    }

    fn draw_next(&mut self) {
        let Some((_, chunk)) = self.undrawn.pop_first() else { return };
        self.queue.insert(self.draws, chunk);
        self.drawn.insert(chunk, self.draws);
        self.draws += 1;
    }

    /// Voids all tickets. New ones are given as late as possible, because more rounds may fail.
    fn end_round(&mut self) {
        self.round += 1;
        self.is_void = true;
        self.tickets.values_mut().for_each(|ticket| *ticket = None);
        self.late = self.tickets.keys().copied().collect();
        (self.undrawn, self.queue, self.drawn) = Default::default();
    }
}

/// Returns the negative logarithm of the risk that a round may take.
fn risk(round: u32) -> f64 {
    let round = f64::from(round);
    -(if round == 0.0 { FIRST_RISK } else { LATER_RISK / (round * (round + 1.0)) }).ln()
}

#[cfg(test)]
mod tests;
