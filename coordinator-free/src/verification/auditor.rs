//! Rule that selects a stranger's results for checks, and believes the others. It is the same for
//! members and for the helpers behind a node, such as browsers. Its caller has the checks run.
//!
//! The results of each stranger form batches, and one result of each complete batch is checked
//! (stratified spot-checking; credibility: Sarmenta, "Sabotage-Tolerance Mechanisms for Volunteer
//! Computing Systems", 2001). A batch is believed once its own check and later ones are passed, so a
//! stranger that begins to lie gains nothing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use essaim_jobs::ChunkIndex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::credibility::{Credibility, KNOWN, PROVEN, Standing};

/// Number of results per batch of a stranger that is not known yet.
const NEW_BATCH: u32 = 4;
/// Number of passed checks after which a result with a passed check of its own is believed.
const SURE: u32 = 4;
/// Number of later draws that a result waits for while the author's node is behind with its sample.
/// Liars that answer at once would otherwise be believed before it has run more than a few.
const LATER_DRAWS: u64 = 16;
/// Maximum number of undecided chunks per thread for a new stranger. Each passed check doubles it.
const WINDOW: u64 = 4;
/// Number of bans after which a new stranger gets only one chunk per thread.
const MANY_BANS: u32 = 3;
/// Maximum number of threads credited to a new stranger. Each passed check doubles it.
const THREADS: u64 = 8;
/// Number of passed checks per wrong result of a proven stranger that still pass for bad hardware.
const RIGHT_PER_ERROR: u64 = 1_000;

/// Amount of checking for known strangers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Level {
    /// Number of results per batch.
    pub(super) batch: u32,
    /// Number of passed checks that must cover a result.
    lag: usize,
    /// Number of checks for the last results of a stranger, which no later batches follow.
    last: usize,
}

impl Level {
    pub(super) const CALM: Level = Level { batch: 24, lag: 2, last: 2 };
    /// Level after proven strangers have lied.
    const CAREFUL: Level = Level { batch: 6, lag: 32, last: 8 };
    /// Level at which every result is checked.
    pub(super) const ALL: Level = Level { batch: 1, ..Level::CAREFUL };
}

/// Decision about a stranger's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The chunk must run again. [`Auditor::passed`] or [`Auditor::distrust`] follows.
    Check(ChunkIndex),
    /// The result is accepted.
    Believe(ChunkIndex),
}

/// Auditor of the strangers' results in one job. `W` identifies a stranger.
#[derive(Debug)]
pub(crate) struct Auditor<W> {
    level: Level,
    strangers: BTreeMap<W, Credibility>,
    /// Stranger and serial number of each undecided result.
    results: BTreeMap<ChunkIndex, (W, u32)>,
    /// Strangers for which new verdicts may be due.
    changed: BTreeSet<W>,
    /// Strangers with results that wait for the author's draws.
    waiting: BTreeSet<W>,
    /// Number of the author's draws so far.
    draws_made: u64,
    /// Number of the author's first draws that have all ended.
    draws_ended: u64,
    /// Number of passed checks, and of wrong results from strangers that have been proven.
    right: u64,
    lies: u64,
    bans: u32,
    verdicts: VecDeque<Verdict>,
    rng: ChaCha8Rng,
}

impl<W: Copy + Ord> Auditor<W> {
    /// Creates the auditor of a job. No stranger may know `seed`.
    pub(crate) fn new(seed: [u8; 32]) -> Auditor<W> {
        Auditor::at(Level::CALM, seed)
    }

    pub(super) fn at(level: Level, seed: [u8; 32]) -> Auditor<W> {
        Auditor {
            level,
            strangers: BTreeMap::new(),
            results: BTreeMap::new(),
            changed: BTreeSet::new(),
            waiting: BTreeSet::new(),
            draws_made: 0,
            draws_ended: 0,
            right: 0,
            lies: 0,
            bans: 0,
            verdicts: VecDeque::new(),
            rng: ChaCha8Rng::from_seed(seed),
        }
    }

    /// Adds a stranger with its standing from other jobs, unless it is known.
    pub(crate) fn add(&mut self, stranger: W, standing: Standing) {
        let was_proven = standing.is_proven();
        let new = || Credibility { standing, was_proven, ..Credibility::default() };
        self.strangers.entry(stranger).or_insert_with(new);
    }

    /// Removes a stranger that has no undecided results.
    pub(crate) fn remove(&mut self, stranger: W) {
        self.strangers.remove(&stranger);
    }

    /// Returns the results of all checks of a stranger that have counted so far.
    pub(super) fn standing(&self, stranger: &W) -> Standing {
        self.strangers.get(stranger).map(|credibility| credibility.standing).unwrap_or_default()
    }

    /// Returns the number of results that a stranger has returned.
    pub(super) fn answers(&self, stranger: &W) -> u32 {
        self.strangers.get(stranger).map_or(0, |credibility| credibility.serial)
    }

    /// Returns the chunks of a stranger's undecided results, oldest first.
    pub(crate) fn undecided(&self, stranger: &W) -> impl ExactSizeIterator<Item = ChunkIndex> {
        let open = self.strangers.get(stranger).map(|credibility| credibility.open.values());
        open.unwrap_or_default().copied()
    }

    /// Returns the maximum number of undecided chunks for a stranger that claims `threads` threads.
    /// It doubles with each passed check, as a TCP sender's window does with each acknowledgement.
    pub(crate) fn window(&self, stranger: &W, threads: u16) -> u64 {
        let standing = self.standing(stranger);
        if standing.is_suspected() && standing.streak == 0 {
            return 1;
        }
        let window = if self.bans >= MANY_BANS { 1 } else { WINDOW };
        let doubled = standing.streak.min(20);
        (window << doubled) * u64::from(threads).min(THREADS << doubled)
    }

    /// Returns the number of results that a new stranger returns until its first ones are believed.
    pub(super) fn until_believed(&self) -> u64 {
        let Level { batch, lag, .. } = self.level;
        u64::from(KNOWN * NEW_BATCH.min(batch)) + (lag as u64 + 1) * u64::from(batch)
    }

    /// Records a stranger's result. Returns true if it must be checked now, which it must if it
    /// `is_doubted`. Otherwise a [`Verdict`] follows later.
    pub(crate) fn on_result(&mut self, stranger: W, chunk: ChunkIndex, is_doubted: bool) -> bool {
        self.forget(chunk);
        let credibility = self.strangers.entry(stranger).or_default();
        credibility.serial += 1;
        credibility.open.insert(credibility.serial, chunk);
        self.results.insert(chunk, (stranger, credibility.serial));
        let batch = match credibility.checks() {
            _ if credibility.serial == 1 || credibility.standing.is_suspected() => 1,
            ..PROVEN => 1,
            PROVEN..KNOWN => NEW_BATCH.min(self.level.batch),
            KNOWN.. => self.level.batch,
        };
        let is_alone = batch == 1 && credibility.cut + 1 == credibility.serial;
        if is_doubted || is_alone {
            credibility.checking.insert(credibility.serial, credibility.serial);
        }
        if credibility.serial - credibility.cut >= batch {
            self.cut(stranger);
        }
        is_doubted || is_alone
    }

    /// Records that a result is being checked for another reason. If it `is_sampled`, no stranger
    /// has influenced that, and its batch needs no other check.
    pub(crate) fn on_check(&mut self, chunk: ChunkIndex, is_sampled: bool) {
        let Some((credibility, serial)) = self.result(chunk) else { return };
        let covers = credibility.passes.remove(&serial).unwrap_or(serial);
        credibility.checking.entry(serial).or_insert(covers);
        credibility.sampled =
            credibility.sampled.or((is_sampled && serial > credibility.cut).then_some(serial));
    }

    /// True if the check of a result is awaited.
    pub(super) fn is_checking(&self, chunk: ChunkIndex) -> bool {
        self.check_of(chunk).is_some()
    }

    /// Returns the chunks whose checks are awaited.
    pub(super) fn checks(&self) -> impl Iterator<Item = ChunkIndex> {
        let strangers = self.strangers.values();
        strangers.flat_map(|credibility| {
            credibility.checking.keys().filter_map(|serial| credibility.open.get(serial).copied())
        })
    }

    /// True if the check of a result decides about other results, so that only a vouched node will
    /// do.
    pub(super) fn is_decisive(&self, chunk: ChunkIndex) -> bool {
        self.check_of(chunk).is_some_and(|(credibility, serial, covers)| {
            Some(covers) == credibility.closed
                || (covers > serial && credibility.standing.streak >= KNOWN)
        })
    }

    /// Records that a check has confirmed a result. Unless the checker `is_vouched`, this only
    /// improves the stranger's standing.
    pub(crate) fn passed(&mut self, chunk: ChunkIndex, is_vouched: bool) {
        let Some((credibility, serial)) = self.result(chunk) else { return };
        let covers = credibility.checking.remove(&serial);
        if covers.is_none() && credibility.passes.contains_key(&serial) {
            return;
        }
        credibility.passes.extend(is_vouched.then_some((serial, covers.unwrap_or(serial))));
        credibility.unsettled.insert(serial);
        self.right += u64::from(credibility.settle());
    }

    /// Drops the undecided result of a chunk, which needs no verdict any more.
    pub(crate) fn forget(&mut self, chunk: ChunkIndex) {
        let Some((credibility, serial)) = self.result(chunk) else { return };
        credibility.open.remove(&serial);
        credibility.checking.remove(&serial);
        self.right += u64::from(credibility.settle());
        self.results.remove(&chunk);
    }

    /// Records that a stranger has returned a wrong result, in any job, and now has `standing`. All
    /// its undecided and further results are checked, until it has passed enough checks again.
    pub(crate) fn distrust(&mut self, stranger: W, standing: Standing) {
        let credibility = self.strangers.entry(stranger).or_default();
        credibility.standing = standing;
        credibility.cut = credibility.serial;
        credibility.sampled = None;
        credibility.closed = None;
        credibility.earned = 0;
        credibility.waiting = None;
        credibility.unsettled.clear();
        credibility.passes.values_mut().for_each(|covers| *covers = 0);
        for serial in credibility.unchecked(0, credibility.serial) {
            credibility.checking.insert(serial, serial);
            self.verdicts.push_back(Verdict::Check(credibility.open[&serial]));
        }
        self.bans += u32::from(standing.is_banned());
        self.lies += u64::from(credibility.was_proven);
        let is_attacked = self.lies >= 2 && self.lies * RIGHT_PER_ERROR > self.right;
        if is_attacked && self.level == Level::CALM {
            self.level = Level::CAREFUL;
            for credibility in self.strangers.values_mut() {
                credibility.earned = 0;
                credibility.waiting = None;
            }
        }
    }

    /// Begins the final checks of a stranger's undecided results, because no further ones are to be
    /// expected now. Some of them are checked, and then all are believed.
    pub(crate) fn close(&mut self, stranger: W) {
        let is_new = |credibility: &&mut Credibility| {
            credibility.closed.unwrap_or(credibility.earned) < credibility.serial
        };
        if let Some(credibility) = self.strangers.get_mut(&stranger).filter(is_new) {
            credibility.closed = Some(credibility.serial);
            self.cut(stranger);
        }
    }

    /// True if a result of the stranger is being checked.
    pub(super) fn is_busy_with(&self, stranger: &W) -> bool {
        self.strangers.get(stranger).is_some_and(|credibility| !credibility.checking.is_empty())
    }

    /// Records that the author's sample has drawn `made` results, of which the first `ended` have
    /// run. Results that have earned belief wait until the sample has caught up.
    pub(super) fn set_draws(&mut self, made: u64, ended: u64) {
        if ended > self.draws_ended || made == ended {
            self.changed.append(&mut self.waiting);
        }
        self.draws_made = made;
        self.draws_ended = ended;
    }

    /// Returns the next decision.
    pub(crate) fn poll(&mut self) -> Option<Verdict> {
        while self.verdicts.is_empty() {
            let stranger = self.changed.pop_first()?;
            self.check_last(stranger);
            self.believe(stranger);
        }
        self.verdicts.pop_front()
    }

    /// Returns the state of the stranger that has returned a result, and the result's serial number.
    fn result(&mut self, chunk: ChunkIndex) -> Option<(&mut Credibility, u32)> {
        let (stranger, serial) = *self.results.get(&chunk)?;
        self.changed.insert(stranger);
        Some((self.strangers.get_mut(&stranger)?, serial))
    }

    /// Returns the same as [`Auditor::result`] for a result that is being checked, and the last
    /// result that the check covers.
    fn check_of(&self, chunk: ChunkIndex) -> Option<(&Credibility, u32, u32)> {
        let (stranger, serial) = self.results.get(&chunk)?;
        let credibility = self.strangers.get(stranger)?;
        Some((credibility, *serial, *credibility.checking.get(serial)?))
    }

    /// Completes the open batch of a stranger, and draws its check.
    fn cut(&mut self, stranger: W) {
        let Some(credibility) = self.strangers.get_mut(&stranger) else { return };
        self.changed.insert(stranger);
        let first = std::mem::replace(&mut credibility.cut, credibility.serial) + 1;
        let sampled = credibility.sampled.take().unwrap_or_default();
        if let Some(covers) =
            credibility.checking.get_mut(&sampled).or(credibility.passes.get_mut(&sampled))
        {
            *covers = credibility.serial;
        } else {
            self.draw(stranger, first, 1);
        }
    }

    /// Draws up to `count` checks among a stranger's unchecked results, from `first` to the latest
    /// complete batch.
    fn draw(&mut self, stranger: W, first: u32, count: usize) {
        let Some(credibility) = self.strangers.get_mut(&stranger) else { return };
        let last = match credibility.closed {
            Some(closed) if first == 0 => closed,
            _ => credibility.cut,
        };
        let mut unchecked = credibility.unchecked(first, last);
        for _ in 0..count.min(unchecked.len()) {
            let serial = unchecked.swap_remove(self.rng.next_u32() as usize % unchecked.len());
            credibility.checking.insert(serial, last);
            self.verdicts.push_back(Verdict::Check(credibility.open[&serial]));
        }
    }

    /// Draws the final checks that are missing, and notes when all have been passed.
    fn check_last(&mut self, stranger: W) {
        let Some(credibility) = self.strangers.get(&stranger) else { return };
        let Some(last) = credibility.closed else { return };
        let checks = credibility.passes.values().chain(credibility.checking.values());
        let missing =
            self.level.last.saturating_sub(checks.filter(|covers| **covers >= last).count());
        if missing > 0 {
            self.draw(stranger, 0, missing);
        }
        let Some(credibility) = self.strangers.get_mut(&stranger) else { return };
        if credibility.checking.iter().all(|(serial, _)| *serial > last) {
            credibility.closed = None;
            credibility.earned = credibility.earned.max(last);
        }
    }

    /// Believes the results of a stranger for which enough checks were passed.
    fn believe(&mut self, stranger: W) {
        let Some(credibility) = self.strangers.get_mut(&stranger) else { return };
        if credibility.standing.streak >= KNOWN {
            credibility.earned = credibility.earned.max(credibility.covered(self.level.lag));
        }
        let made = self.draws_made;
        let ended = self.draws_ended;
        let ready =
            credibility.waiting.take_if(|(_, draws)| *draws <= ended).map_or(0, |(last, _)| last);
        let last = if made == ended { credibility.earned } else { ready };
        let is_sure =
            self.level == Level::CALM && credibility.standing.streak >= SURE && made == ended;
        // Nothing is believed before the checks of earlier results have ended.
        while let Some(first) = credibility.open.first_entry()
            && (*first.key() <= last || (is_sure && credibility.passes.contains_key(first.key())))
            && !credibility.checking.contains_key(first.key())
        {
            self.results.remove(first.get());
            self.verdicts.push_back(Verdict::Believe(first.remove()));
        }
        credibility.prune();
        if made > ended && credibility.open.range(..=credibility.earned).next().is_some() {
            credibility.waiting.get_or_insert((credibility.earned, made + LATER_DRAWS));
            self.waiting.insert(stranger);
        }
    }
}

#[cfg(test)]
mod tests;
