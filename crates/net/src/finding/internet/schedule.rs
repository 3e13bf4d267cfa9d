//! Times at which a node asks BitTorrent's DHT. The DHT belongs to others, so a node that finds
//! nothing new asks ever less often.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits;
use crate::tuning::{DISCOVERY, Interval};

/// Schedule of the lookups in the DHT. Each lookup also announces this node.
#[derive(Debug)]
pub(super) struct Schedule {
    /// Number of connected members. Members at one public IP address count as one.
    members: usize,
    /// Time of the latest event after which a lookup may find something new.
    news: Instant,
    /// Time of the latest lookup.
    looked: Option<Instant>,
}

impl Schedule {
    pub(super) fn new(now: Instant) -> Schedule {
        Schedule { members: 0, news: now, looked: None }
    }

    /// True if this node searches for peers, and does not only announce itself.
    pub(super) fn is_lonely(&self) -> bool {
        self.members < limits::MEMBERS_SOUGHT
    }

    /// Records the number of connected members. It is news if this node has lost its last member,
    /// or no longer has enough.
    pub(super) fn on_members(&mut self, now: Instant, members: usize) {
        let before = std::mem::replace(&mut self.members, members);
        if [1, limits::MEMBERS_SOUGHT].iter().any(|least| (members + 1..=before).contains(least)) {
            self.on_news(now);
        }
    }

    /// Lets the lookups be frequent again.
    pub(super) fn on_news(&mut self, now: Instant) {
        self.news = now;
    }

    pub(super) fn on_lookup(&mut self, now: Instant) {
        self.looked = Some(now);
    }

    /// Returns the pause after the latest lookup: a quarter of the time without news. So a newcomer
    /// waits for this node at most a quarter as long as this node has waited for it.
    pub(super) fn pause(&self) -> Duration {
        let Interval { shortest, longest: alone } = DISCOVERY.search_pause;
        let quiet = self.looked.map_or(Duration::ZERO, |looked| looked.duration_since(self.news));
        match self.members {
            0 => (quiet / 4).clamp(shortest, alone),
            _ if self.is_lonely() => (quiet / 4).clamp(shortest, DISCOVERY.mainline_announce),
            _ => DISCOVERY.mainline_announce,
        }
    }

    /// Returns the time of the next lookup.
    pub(super) fn next(&self) -> Instant {
        self.looked.map_or(self.news, |looked| looked + self.pause())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes the lookups of the next `minutes`, and returns the pause after each, in seconds.
    fn pauses(schedule: &mut Schedule, minutes: u64) -> Vec<u64> {
        let end = schedule.next() + Duration::from_mins(minutes);
        let mut pauses = Vec::new();
        while schedule.next() < end {
            schedule.on_lookup(schedule.next());
            pauses.push(schedule.pause().as_secs());
        }
        pauses
    }

    /// The figures are those of `docs/internals/details-of-commands.md`.
    #[test]
    fn a_node_that_finds_nothing_asks_ever_less_often() {
        for (members, first_hour, longest) in
            [(0, 31, 300), (1, 28, 900), (3, 28, 900), (4, 4, 900)]
        {
            let mut schedule = Schedule::new(Instant::now());
            schedule.on_members(Instant::now(), members);
            let first = pauses(&mut schedule, 60);
            assert!(first.is_sorted() && first.len() == first_hour, "{members}: {first:?}");
            assert!(pauses(&mut schedule, 24 * 60).iter().all(|pause| *pause == longest));
        }
    }

    #[test]
    fn a_node_searches_at_once_if_it_has_lost_the_members_that_it_needs() {
        for (before, after, is_news) in
            [(9, 4, false), (4, 3, true), (3, 1, false), (1, 0, true), (0, 0, false), (0, 1, false)]
        {
            let mut schedule = Schedule::new(Instant::now());
            schedule.on_members(Instant::now(), before);
            pauses(&mut schedule, 120);
            schedule.on_members(schedule.next(), after);
            assert_eq!(schedule.pause().as_secs() == 5, is_news, "from {before} to {after}");
        }
    }
}
