//! The rule of `audit` for the helpers behind one node, such as browsers. They are no members of the
//! job, and often share one address, so they never check one another: each check is a run of the
//! node itself, which decides. The shares and the numbers of checks are those of members.

use std::collections::{BTreeMap, VecDeque};

use essaim_jobs::ChunkIndex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::credibility::{Credibility, PROVEN};
use super::level::Level;
use super::strikes::GOOD_FOR_STRIKE;

/// Results of all checks of one helper, in all jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Number of checks that the helper has passed.
    pub right: u32,
    /// Number of the helper's results that were wrong.
    pub wrong: u32,
    /// Number of checks that the helper has passed since its last wrong result.
    streak: u32,
}

impl Standing {
    /// Counts a check.
    pub fn count(&mut self, is_right: bool) {
        self.right += u32::from(is_right);
        self.wrong += u32::from(!is_right);
        self.streak = if is_right { self.streak + 1 } else { 0 };
    }

    /// True if the helper has returned wrong results too often.
    #[must_use]
    pub fn is_banned(&self) -> bool {
        self.wrong >= 2 && self.right < GOOD_FOR_STRIKE * self.wrong
    }
}

/// Decision about a helper's result that was withheld.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The node must run the chunk, and report to [`Auditor::passed`] or [`Auditor::distrust`].
    Check(ChunkIndex),
    /// The result counts as the node's own.
    Believe(ChunkIndex),
    /// The result is void, and the chunk must run again.
    Discard(ChunkIndex),
}

/// Auditor of the helpers' results in one job. The node chooses the numbers of the helpers.
#[derive(Debug)]
pub struct Auditor {
    chunks: u32,
    level: Level,
    helpers: BTreeMap<u32, Credibility>,
    /// Helper and serial number of each undecided result.
    results: BTreeMap<ChunkIndex, (u32, u32)>,
    verdicts: VecDeque<Verdict>,
    rng: ChaCha8Rng,
}

impl Auditor {
    /// Creates the auditor of a job with `chunks` chunks. No helper may know `seed`.
    #[must_use]
    pub fn new(chunks: u32, seed: [u8; 32]) -> Auditor {
        Auditor {
            chunks,
            level: Level::start(chunks.into()),
            helpers: BTreeMap::new(),
            results: BTreeMap::new(),
            verdicts: VecDeque::new(),
            rng: ChaCha8Rng::from_seed(seed),
        }
    }

    /// Adds a helper, unless it is known.
    pub fn add(&mut self, helper: u32, standing: Standing) {
        let is_quarantined = standing.wrong > 0 && standing.streak < self.level.needed;
        let new = || Credibility { is_quarantined, ..Credibility::with_past(standing.streak) };
        self.helpers.entry(helper).or_insert_with(new);
        self.adjust_level();
    }

    /// Removes a helper that has no undecided results.
    pub fn remove(&mut self, helper: u32) {
        self.level.proven -= self.helpers.remove(&helper).map_or(0, |it| it.is_proven.into());
    }

    /// Returns the number of chunks that a helper with `cores` cores may have beside its undecided
    /// results.
    #[must_use]
    pub fn room(&self, helper: u32, cores: u16) -> u64 {
        self.helpers.get(&helper).map_or(0, |it| it.room(it.window(cores, self.level.banned)))
    }

    /// Returns the number of a helper's undecided results.
    #[must_use]
    pub fn undecided(&self, helper: u32) -> usize {
        self.helpers.get(&helper).map_or(0, |it| it.open.len())
    }

    /// Records a helper's result. Returns true if the node must check it now, which it must if it
    /// `is_doubted`. Otherwise a [`Verdict`] follows later.
    pub fn on_result(&mut self, helper: u32, chunk: ChunkIndex, is_doubted: bool) -> bool {
        let chance = self.chance();
        let it = self.helpers.entry(helper).or_default();
        (it.results, it.index) = (it.results + 1, it.index + 1);
        it.open.insert(it.index, chunk);
        self.results.insert(chunk, (helper, it.index));
        let newcomer = if it.index == 1 { 1.0 } else { f64::from(PROVEN) / f64::from(it.results) };
        let share = self.level.share_for(it.passed, it.index).max(newcomer);
        let is_checked = is_doubted || it.is_quarantined || chance < share;
        if is_checked {
            it.checking.add(chunk);
        }
        is_checked
    }

    /// Records that the node runs a chunk for reasons of its own. That checks the helper's result.
    pub fn on_check(&mut self, chunk: ChunkIndex) {
        let helper = self.results.get(&chunk).and_then(|(it, _)| self.helpers.get_mut(it));
        helper.into_iter().for_each(|it| it.checking.add(chunk));
    }

    /// Records that the node's run of a chunk has confirmed the helper's result.
    pub fn passed(&mut self, chunk: ChunkIndex) {
        let Some((helper, index)) = self.results.get(&chunk).copied() else { return };
        let Some(it) = self.helpers.get_mut(&helper) else { return };
        it.pass(index, chunk);
        it.settle(u32::MAX);
        it.closing_passes += u32::from(it.closed_at.is_some_and(|last| index <= last));
        it.is_quarantined &= it.passed < self.level.needed;
        if it.passed >= PROVEN && !std::mem::replace(&mut it.is_proven, true) {
            self.level.proven += 1;
            self.adjust_level();
        }
        self.forget(chunk);
    }

    /// Drops the undecided result of a chunk, which needs no verdict any more.
    pub fn forget(&mut self, chunk: ChunkIndex) {
        let Some((helper, index)) = self.results.remove(&chunk) else { return };
        if let Some(it) = self.helpers.get_mut(&helper) {
            it.open.remove(&index);
            it.checking.discard(chunk);
        }
        self.decide(helper);
    }

    /// Voids all undecided results of a helper that has returned a wrong one, in any job. Each of
    /// its further results is checked, until it has passed enough checks again.
    pub fn distrust(&mut self, helper: u32, standing: Standing) {
        let Some(it) = self.helpers.get_mut(&helper) else { return };
        let was_reliable = it.was_reliable || it.settled >= PROVEN;
        let anew = Credibility { is_quarantined: true, was_reliable, ..Credibility::default() };
        let before = std::mem::replace(it, anew);
        for chunk in before.open.into_values() {
            self.results.remove(&chunk);
            self.verdicts.push_back(Verdict::Discard(chunk));
        }
        self.level.is_calm = false;
        self.level.proven -= u32::from(before.is_proven);
        self.level.caught += u32::from(was_reliable && standing.wrong == 2);
        self.level.banned += u32::from(standing.is_banned());
        self.adjust_level();
    }

    /// Begins the final checks of a helper's undecided results, because no further ones are to be
    /// expected now. A sample of them is checked, and then all are believed.
    pub fn close(&mut self, helper: u32) {
        let it = self.helpers.get_mut(&helper);
        if let Some(it) = it.filter(|it| it.closed_at.is_none() && !it.open.is_empty()) {
            (it.closed_at, it.closing_passes) = (Some(it.index), 0);
            self.decide(helper);
        }
    }

    /// Returns the next decision.
    pub fn poll(&mut self) -> Option<Verdict> {
        self.verdicts.pop_front()
    }

    /// Believes the results of a helper for which enough checks were passed, and draws the final
    /// checks that are missing.
    fn decide(&mut self, helper: u32) {
        let Some(it) = self.helpers.get_mut(&helper) else { return };
        let mut until = it.believed_until(&self.level);
        if let Some(last) = it.closed_at {
            let needed = self.level.at_end(it.passed.saturating_sub(it.closing_passes));
            let open = it.open.range(..=last).map(|(_, chunk)| *chunk);
            let (pending, mut single): (Vec<_>, Vec<_>) =
                open.partition(|chunk| it.checking.contains(*chunk));
            let missing = needed.saturating_sub(it.closing_passes + pending.len() as u32);
            for _ in 0..single.len().min(missing as usize) {
                let chunk = single.swap_remove(self.rng.next_u32() as usize % single.len());
                it.checking.add(chunk);
                self.verdicts.push_back(Verdict::Check(chunk));
            }
            if pending.is_empty() && (missing == 0 || it.open.range(..=last).next().is_none()) {
                until = until.max(it.closed_at.take());
            }
        }
        // Nothing is believed before the checks of earlier results have ended.
        while let Some(first) = it.open.first_entry()
            && Some(*first.key()) <= until
            && !it.checking.contains(*first.get())
        {
            self.results.remove(first.get());
            self.verdicts.push_back(Verdict::Believe(first.remove()));
        }
    }

    /// Adjusts the share of results to check. If it has grown, further undecided ones are checked.
    fn adjust_level(&mut self) {
        let more = self.level.update(f64::from(self.chunks) / (self.helpers.len() + 1) as f64);
        let open = self.results.iter().filter(|_| more > 0.0);
        for (chunk, helper) in open.map(|(chunk, it)| (*chunk, it.0)).collect::<Vec<_>>() {
            let is_drawn = self.chance() < more;
            let it = self.helpers.get_mut(&helper);
            if let Some(it) = it.filter(|it| is_drawn && !it.checking.contains(chunk)) {
                it.checking.add(chunk);
                self.verdicts.push_back(Verdict::Check(chunk));
            }
        }
    }

    /// Returns a random number between 0 and 1.
    fn chance(&mut self) -> f64 {
        (self.rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers of the results that were checked, believed, and believed although they were wrong.
    #[derive(Debug, Default, PartialEq, Eq)]
    struct Tally {
        checked: u32,
        believed: u32,
        wrong: u32,
    }

    /// Lets one helper run all chunks of a job until it is banned. Each check ends at once.
    fn audit(chunks: u32, seed: u8, lies: impl Fn(u32) -> bool) -> (Tally, Standing) {
        let (mut auditor, mut tally) = (Auditor::new(chunks, [seed; 32]), Tally::default());
        let mut standing = Standing::default();
        auditor.add(0, standing);
        for chunk in (0..=chunks).map(ChunkIndex) {
            let mut first = None;
            if chunk.0 == chunks || standing.is_banned() {
                auditor.close(0);
            } else if auditor.on_result(0, chunk, false) {
                first = Some(Verdict::Check(chunk));
            }
            while let Some(verdict) = first.take().or_else(|| auditor.poll()) {
                match verdict {
                    Verdict::Check(chunk) if auditor.results.contains_key(&chunk) => {
                        tally.checked += 1;
                        standing.count(!lies(chunk.0));
                        match lies(chunk.0) {
                            true => auditor.distrust(0, standing),
                            false => auditor.passed(chunk),
                        }
                    }
                    Verdict::Believe(chunk) => {
                        tally.believed += 1;
                        tally.wrong += u32::from(lies(chunk.0));
                    }
                    Verdict::Check(_) | Verdict::Discard(_) => {}
                }
            }
        }
        assert_eq!(auditor.undecided(0), 0, "each result gets a verdict");
        (tally, standing)
    }

    #[test]
    fn a_short_job_is_checked_whole_and_a_long_one_in_a_small_part() {
        for seed in 0..20 {
            let whole = Tally { checked: 30, believed: 0, wrong: 0 };
            assert_eq!(audit(30, seed, |_| false).0, whole);
            let (Tally { checked, believed, .. }, _) = audit(20_000, seed, |_| false);
            assert_eq!(checked + believed, 20_000);
            assert!((700..1_000).contains(&checked), "{checked}");
        }
    }

    #[test]
    fn a_liar_is_banned_and_one_that_waits_gains_nothing() {
        for seed in 0..100 {
            let (tally, standing) = audit(2_000, seed, |_| true);
            assert_eq!((tally.believed, tally.checked), (0, 2));
            assert!(standing.is_banned());
            let (tally, _) = audit(3_000, seed, |chunk| chunk >= 1_500);
            assert!(tally.believed > 500 && tally.wrong == 0, "{seed}: {tally:?}");
        }
    }

    #[test]
    fn a_newcomer_may_hold_little_and_twice_as_much_after_each_check() {
        let mut auditor = Auditor::new(1_000, [0; 32]);
        auditor.add(7, Standing::default());
        assert_eq!([auditor.room(7, 2), auditor.room(7, 1_000), auditor.room(8, 2)], [8, 32, 0]);
        assert!(auditor.on_result(7, ChunkIndex(0), false));
        assert_eq!(auditor.room(7, 2), 7);
        auditor.passed(ChunkIndex(0));
        assert_eq!(auditor.room(7, 2), 16);
    }
}
