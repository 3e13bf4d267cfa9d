//! Announcements of this node on the DHT that have failed. Without them, peers do not find the node.

use std::collections::{HashMap, HashSet};

use libp2p::kad;
use tokio::time::Instant;

use crate::tuning::{DHT, Interval};

/// Number of consecutive failures of one announcement after which the user is told.
const SERIOUS: u32 = 3;

/// DHT keys under which this node could not announce itself, with the time of the next attempt.
#[derive(Debug, Default)]
pub struct FailedAnnouncements(HashMap<kad::RecordKey, Failure>);

#[derive(Debug)]
struct Failure {
    /// Number of consecutive failures.
    times: u32,
    retry_at: Instant,
}

impl FailedAnnouncements {
    /// Records the outcome of an announcement. After each failure, the pause before the next
    /// attempt doubles.
    pub fn on_outcome(&mut self, key: &kad::RecordKey, is_published: bool, now: Instant) {
        if is_published {
            self.0.remove(key);
            return;
        }
        let failure = self.0.entry(key.clone()).or_insert(Failure { times: 0, retry_at: now });
        let Interval { shortest, longest } = DHT.announce_again;
        let pause = shortest * 2_u32.saturating_pow(failure.times.min(16));
        failure.times += 1;
        failure.retry_at = now + pause.min(longest);
    }

    /// Returns the announcements that are due for another attempt. Each is returned once, until its
    /// outcome is known. Forgets the keys that are not `wanted` any more.
    pub fn take_due(
        &mut self,
        wanted: &HashSet<kad::RecordKey>,
        now: Instant,
    ) -> HashSet<kad::RecordKey> {
        self.0.retain(|key, _| wanted.contains(key));
        let due = self.0.iter_mut().filter(|(_, failure)| failure.retry_at <= now);
        due.map(|(key, failure)| {
            failure.retry_at = now + DHT.announce_again.longest;
            key.clone()
        })
        .collect()
    }

    /// True if an announcement has failed several times in a row.
    pub fn are_serious(&self) -> bool {
        self.0.values().any(|failure| failure.times >= SERIOUS)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_failed_announcement_is_repeated_ever_less_often_and_reported_until_it_succeeds() {
        let key = kad::RecordKey::new(&[1; 32]);
        let wanted = HashSet::from([key.clone()]);
        let start = Instant::now();
        let mut failed = FailedAnnouncements::default();
        failed.on_outcome(&key, false, start);
        let mut attempts = Vec::new();
        for second in 0..1_000 {
            let now = start + Duration::from_secs(second);
            if failed.take_due(&wanted, now).contains(&key) {
                assert!(failed.take_due(&wanted, now).is_empty(), "one attempt at a time");
                attempts.push((second, failed.are_serious()));
                failed.on_outcome(&key, false, now);
            }
        }
        let times: Vec<u64> = attempts.iter().map(|(second, _)| *second).collect();
        assert_eq!(times, [5, 15, 35, 75, 155, 315, 555, 795]);
        assert_eq!(attempts.iter().position(|(_, is_serious)| *is_serious), Some(2));
        failed.on_outcome(&key, true, start);
        assert!(!failed.are_serious());
    }

    #[test]
    fn announcements_that_are_not_wanted_any_more_are_forgotten() {
        let key = kad::RecordKey::new(&[1; 32]);
        let mut failed = FailedAnnouncements::default();
        let now = Instant::now();
        for _ in 0..SERIOUS {
            failed.on_outcome(&key, false, now);
        }
        assert!(failed.are_serious());
        let later = now + DHT.announce_again.longest;
        assert!(failed.take_due(&HashSet::new(), later).is_empty() && !failed.are_serious());
    }
}
