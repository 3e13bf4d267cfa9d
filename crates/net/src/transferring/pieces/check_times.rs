//! Times at which the exchange of a blob is checked for silent and slow peers. The exchange's state
//! machine wants ten checks per second. While no peer sends anything, one per second suffices: the
//! search for a blob can take days, if the author of the job is absent.

use std::time::Duration;

use blob_exchange::Input;

use crate::tuning::TRANSFERS;

/// Times of the latest events of one exchange, counted from its start.
#[derive(Debug, Default)]
pub(super) struct CheckTimes {
    /// Time of the latest event other than a check.
    news: Duration,
    checked: Duration,
}

impl CheckTimes {
    /// Records an input of the exchange's state machine.
    pub(super) fn record(&mut self, now: Duration, input: &Input) {
        match input {
            Input::Tick => self.checked = now,
            _ => self.news = now,
        }
    }

    /// Returns the time of the next check. The state machine wants it at the time `due`.
    pub(super) fn next(&self, now: Duration, due: Duration) -> Duration {
        let is_quiet = now >= self.news + TRANSFERS.quiet;
        if is_quiet { due.max(self.checked + TRANSFERS.quiet_check) } else { due }
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::NodeId;

    use super::*;

    #[test]
    fn an_exchange_is_checked_less_often_while_no_peer_sends_anything() {
        let wanted = Duration::from_millis(100);
        let mut times = CheckTimes::default();
        // Returns the number of checks between two times, in seconds.
        let mut checks = |from, to| {
            let mut now = Duration::from_secs(from);
            times.record(now, &Input::Connected(NodeId([1; 32])));
            let due = std::iter::from_fn(|| {
                now = times.next(now, now + wanted);
                times.record(now, &Input::Tick);
                Some(now)
            });
            due.take_while(|at| *at <= Duration::from_secs(to)).count()
        };
        let quiet_after = TRANSFERS.quiet.as_secs();
        assert_eq!(checks(0, quiet_after), 10 * quiet_after as usize);
        assert_eq!(checks(100, 160 + quiet_after), 10 * quiet_after as usize + 60);
    }
}
