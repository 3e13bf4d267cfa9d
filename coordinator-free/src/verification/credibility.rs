//! Results of one stranger that are not believed yet, and the checks that the stranger has passed.

use std::collections::{BTreeMap, BTreeSet};

use essaim_jobs::ChunkIndex;
use serde::{Deserialize, Serialize};

/// Number of passed checks after which a stranger counts as proven (reliable).
pub(super) const PROVEN: u32 = 2;
/// Number of passed checks that a stranger needs before unchecked results of it are believed.
pub(super) const KNOWN: u32 = 20;
/// Maximum number of checks that count from earlier jobs.
const REMEMBERED: u32 = 32;
/// Number of passed checks per wrong result that a stranger needs to avoid a ban. A single wrong
/// result leads to no ban.
const RIGHT_PER_WRONG: u32 = 40;

/// Results of all checks of one stranger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Number of checks that the stranger has passed.
    pub right: u32,
    /// Number of the stranger's results that were wrong.
    pub wrong: u32,
    /// Number of checks that the stranger has passed since its last wrong result.
    pub(super) streak: u32,
}

impl Standing {
    /// Returns the standing of a stranger that has passed `checks` checks in earlier jobs.
    pub(super) fn with_past(checks: u32) -> Standing {
        let right = checks.min(REMEMBERED);
        Standing { right, wrong: 0, streak: right }
    }

    /// Counts a check.
    pub fn count(&mut self, is_right: bool) {
        self.right += u32::from(is_right);
        self.wrong += u32::from(!is_right);
        self.streak = if is_right { self.streak + 1 } else { 0 };
    }

    /// True if the stranger has returned wrong results too often.
    #[must_use]
    pub fn is_banned(&self) -> bool {
        self.wrong >= 2 && self.right < RIGHT_PER_WRONG * self.wrong
    }

    /// True after a wrong result, until the stranger has passed enough checks again.
    pub(super) fn is_suspected(&self) -> bool {
        self.wrong > 0 && self.streak < KNOWN
    }

    pub(super) fn is_proven(&self) -> bool {
        self.streak >= PROVEN
    }
}

/// State of one stranger's results in a job. Each result has a serial number, beginning with 1.
///
/// A check *covers* the results up to the end of the batch from which it was drawn.
#[derive(Debug, Default)]
pub(super) struct Credibility {
    /// Checks that have counted so far. A passed check counts once no earlier result is being
    /// checked: two keys of one liar confirm each other at once, while honest checkers still work.
    pub(super) standing: Standing,
    /// True if the stranger has ever been proven.
    pub(super) was_proven: bool,
    /// Serial number of the latest result.
    pub(super) serial: u32,
    /// Results that are not believed yet.
    pub(super) open: BTreeMap<u32, ChunkIndex>,
    /// Results that are being checked, each with the last result that the check covers.
    pub(super) checking: BTreeMap<u32, u32>,
    /// Results that have passed a check of a vouched node, each with the last result that it covers.
    pub(super) passes: BTreeMap<u32, u32>,
    /// Results whose passed checks do not count in `standing` yet.
    pub(super) unsettled: BTreeSet<u32>,
    /// Last result of the latest complete batch.
    pub(super) cut: u32,
    /// Result of the open batch that the author's sample has drawn. The batch needs no other check.
    pub(super) sampled: Option<u32>,
    /// Last result for which the final checks are running, because no later results are expected.
    pub(super) closed: Option<u32>,
    /// Last result for which enough checks were passed.
    pub(super) earned: u32,
    /// Last result that is believed once the given number of the author's draws have agreed.
    pub(super) waiting: Option<(u32, u64)>,
}

impl Credibility {
    /// Returns the open results in `from..=to` that have neither a running nor a passed check.
    pub(super) fn unchecked(&self, from: u32, to: u32) -> Vec<u32> {
        let open =
            self.open.range(from..).map(|(serial, _)| *serial).take_while(|serial| *serial <= to);
        open.filter(|serial| {
            !self.checking.contains_key(serial) && !self.passes.contains_key(serial)
        })
        .collect()
    }

    /// Returns the number of checks that have been passed or are running since the last wrong result.
    pub(super) fn checks(&self) -> u32 {
        self.standing.streak + (self.unsettled.len() + self.checking.len()) as u32
    }

    /// Counts the passed checks that no running check precedes, and returns their number.
    pub(super) fn settle(&mut self) -> u32 {
        let first = self.checking.first_key_value().map_or(u32::MAX, |(serial, _)| *serial);
        let settled = self.unsettled.extract_if(..first, |_| true).count() as u32;
        (0..settled).for_each(|_| self.standing.count(true));
        self.was_proven |= self.standing.is_proven();
        settled
    }

    /// Returns the last result that `lag` passed checks cover.
    pub(super) fn covered(&self, lag: usize) -> u32 {
        if self.passes.len() < lag {
            return 0;
        }
        let newest = self.passes.values().rev().take(lag).copied().min();
        newest.map_or(0, |last| last.min(self.cut))
    }

    /// Forgets the passed checks that cover no open result.
    pub(super) fn prune(&mut self) {
        let first = self.open.first_key_value().map_or(u32::MAX, |(serial, _)| *serial);
        while let Some(pass) = self.passes.first_entry()
            && *pass.key().max(pass.get()) < first
        {
            pass.remove();
        }
    }
}
