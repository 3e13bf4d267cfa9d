//! Meter of a running job's speed and remaining time, for the progress bar, `essaim top` and the page.

use std::collections::VecDeque;
use std::time::Duration;

/// Minimum time over which a rate is averaged.
const WINDOW: Duration = Duration::from_secs(5);
/// Minimum length of that time, as a multiple of the longest pause between two results. Long chunks
/// end in waves, and the rate within one wave says nothing.
const PAUSES: u32 = 4;
/// Number of observations that are kept per window.
const STEPS: u32 = 64;

/// Moving average of the chunks that end per second. Those that had ended at the first observation
/// do not count.
#[derive(Debug, Default)]
pub struct Rate {
    /// Times at which a number of finished chunks was observed, the earliest first.
    earlier: VecDeque<(Duration, u64)>,
    latest: Option<(Duration, u64)>,
    /// Time at which the number has last grown, or else of the first observation.
    grown: Option<Duration>,
    longest_pause: Duration,
}

impl Rate {
    /// Records that `done` chunks have ended until `now`, a time since any fixed moment.
    pub fn observe(&mut self, now: Duration, done: u64) {
        self.longest_pause = self.longest_pause.max(now - *self.grown.get_or_insert(now));
        if self.latest.replace((now, done)).is_some_and(|(_, before)| done > before) {
            self.grown = Some(now);
        }
        let window = WINDOW.max(PAUSES * self.longest_pause);
        if self.earlier.back().is_none_or(|(at, _)| now - *at >= window / STEPS) {
            self.earlier.push_back((now, done));
        }
        while self.earlier.get(1).is_some_and(|(at, _)| now - *at >= window) {
            self.earlier.pop_front();
        }
    }

    /// Returns the number of chunks that end per second. Returns none until one has ended.
    pub fn per_second(&self) -> Option<f64> {
        let (from, before) = *self.earlier.front()?;
        let (to, after) = self.latest?;
        (after > before && to > from).then(|| (after - before) as f64 / (to - from).as_secs_f64())
    }

    /// Returns the time that `chunks` more chunks need at this rate, in seconds.
    pub fn seconds_for(&self, chunks: u64) -> Option<u64> {
        self.per_second().map(|rate| (chunks as f64 / rate).ceil() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rate after each second of a job, of which `done` returns the finished chunks.
    fn rates(seconds: u32, done: fn(u32) -> u32) -> Vec<Option<f64>> {
        let mut rate = Rate::default();
        let at = |second: u32| {
            rate.observe(Duration::from_secs(second.into()), done(second).into());
            assert!(rate.earlier.len() < 1_000);
            rate.per_second()
        };
        (0..seconds).map(at).collect()
    }

    #[test]
    fn chunks_of_an_earlier_run_do_not_count() {
        assert_eq!(rates(3, |second| 5_000 + 2 * second), [None, Some(2.0), Some(2.0)]);
    }

    #[test]
    fn the_rate_follows_a_job_that_gets_more_cores() {
        let rates = rates(110, |second| second + 9 * second.saturating_sub(100));
        assert_eq!((rates[100], rates[109]), (Some(1.0), Some(10.0)));
    }

    #[test]
    fn a_wave_of_long_chunks_is_no_burst_of_speed() {
        // Sixty cores each need a minute per chunk.
        let rates = rates(86_400, |second| second / 60 * 60);
        assert_eq!((rates[59], rates[60]), (None, Some(1.0)));
        assert!(rates[240..].iter().all(|rate| (0.75..1.25).contains(&rate.unwrap())));
    }
}
