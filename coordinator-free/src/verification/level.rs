//! Level of suspicion in a job, which determines the share of results to check. It also sets the
//! number of checks that a member must pass. Both grow for all members when proven members turn out
//! to lie.

/// Tolerated share of wrong results from a member whose results are believed.
const ACCEPTED: f64 = 3e-4;
/// Initially assumed number of dishonest members, and of all members.
const ASSUMED: (f64, f64) = (0.5, 5.0);
/// Lower and upper bounds for the number of checks that a member must pass.
const NEEDED: (f64, f64) = (2.0, 32.0);
/// Lower and upper bounds for the share of results to check.
const SHARE: (f64, f64) = (0.04, 0.15);
/// Number of passed checks that must be recent while no results have differed. For the rest of
/// those that a member needs, earlier ones count. A job with 64 members needs this many in all.
const RECENT: u32 = 9;
/// Increase in the share of checked results that triggers checks of older results, as a factor.
const GROWTH: f64 = 1.25;

/// Level of suspicion in a job, which determines the share of results to check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level {
    /// Number of checks that a member must pass before its results are believed.
    pub(super) needed: u32,
    /// Share of a member's results to check.
    pub(super) share: f64,
    /// Share of checked results when older results were last selected for checks.
    drawn: f64,
    /// Number of chunks for each member.
    chunks: f64,
    /// Number of members that count as proven (reliable).
    pub(super) proven: u32,
    /// Number of members that returned a wrong result after being proven reliable.
    pub(super) caught: u32,
    /// Number of members banned from the job.
    pub(super) banned: u32,
    /// True while a sample of the results is checked, and none has differed from another one.
    pub(super) is_calm: bool,
}

impl Level {
    pub(super) fn new(needed: u32, share: f64) -> Level {
        Level {
            needed,
            share,
            drawn: share,
            chunks: 0.0,
            proven: 0,
            caught: 0,
            banned: 0,
            is_calm: false,
        }
    }

    /// Returns the level of suspicion at the start of a job with `chunks` chunks per member.
    pub(super) fn start(chunks: f64) -> Level {
        let mut level = Level { is_calm: true, ..Level::new(0, SHARE.0) };
        level.update(chunks);
        level.drawn = level.share;
        level
    }

    /// Returns the number of checks that a member must pass at a result or after it.
    pub(super) fn recent(&self) -> u32 {
        if self.is_calm { self.needed.min(RECENT) } else { self.needed }
    }

    /// Returns the number of checks that a member must pass at the end of the job. It has passed
    /// `earlier` checks before.
    pub(super) fn at_end(&self, earlier: u32) -> u32 {
        let is_veteran = self.is_calm && f64::from(earlier) >= NEEDED.1;
        let least = if is_veteran { self.recent().min(RECENT / 2) } else { self.recent() };
        least.max(self.needed.saturating_sub(earlier))
    }

    /// Returns the share of results to check for a member that has passed `passed` checks, and has
    /// returned `results` results. It is the least one if the member lacks only recent checks. A
    /// member with more results than others could do more harm, and gets no such relief.
    pub(super) fn share_for(&self, passed: u32, results: u32) -> f64 {
        let is_enough = passed + self.recent() >= self.needed && f64::from(results) <= self.chunks;
        if self.is_calm && is_enough { SHARE.0 } else { self.share }
    }

    /// Returns the number of results that a new member returns until its first one is believed.
    pub(super) fn until_believed(&self) -> f64 {
        let recent = self.recent();
        f64::from(self.needed - recent) / self.share
            + f64::from(recent) / self.share_for(self.needed, 0)
    }

    /// Recalculates the level of suspicion. `chunks` is the number of chunks for each member.
    /// Returns the probability with which each open result is to be checked now because the share
    /// has grown.
    pub(super) fn update(&mut self, chunks: f64) -> f64 {
        self.chunks = chunks;
        let (liars, members) = ASSUMED;
        let caught = f64::from(self.caught);
        let hostile = (liars + caught) / (members + caught + f64::from(self.proven));
        let hostile = hostile.min(0.5);
        let needed = hostile / ((1.0 - hostile) * std::f64::consts::E * ACCEPTED);
        self.needed = needed.ceil().clamp(NEEDED.0, NEEDED.1) as u32;
        self.share = (needed / chunks.max(1.0)).clamp(SHARE.0, SHARE.1);
        self.drawn = self.drawn.min(self.share);
        if self.share <= GROWTH * self.drawn {
            return 0.0;
        }
        let more = (self.share - self.drawn) / (1.0 - self.drawn);
        self.drawn = self.share;
        more
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proven_members_lower_the_level_and_liars_raise_it() {
        let mut level = Level::start(240.0);
        let first = level;
        assert_eq!((first.needed, first.share), (32, 0.15), "everyone is a newcomer");
        level.proven = 500;
        assert_eq!(level.update(240.0), 0.0);
        assert_eq!((level.needed, level.share), (2, 0.04));
        level.caught = 20;
        assert!(level.update(240.0) > 0.1, "open results are drawn again");
        assert_eq!((level.needed, level.share), (32, 0.15));
    }
}
