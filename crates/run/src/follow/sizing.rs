//! Chooses the job size and the chunk size for an endless input. Both depend on the measured
//! throughput of the swarm.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::time::Duration;

use crate::input::SegmentSize;

/// Minimum and maximum length of a segment of the input, in bytes.
const SEGMENT_BYTES: (u64, u64) = (4 << 20, 256 << 20);
/// Target time for processing one segment of the input, in seconds.
const SEGMENT_SECONDS: f64 = 4.0;
/// Number of seconds between the start of a new job and the expected end of the running jobs.
const LEAD_SECONDS: f64 = 1.0;
/// Target running time of a chunk, in seconds.
const CHUNK_SECONDS: f64 = 0.5;
/// Target number of chunks per thread in one segment of the input.
const CHUNKS_PER_THREAD: u64 = 8;
/// Minimum and maximum length of a chunk, in bytes.
const CHUNK_BYTES: (u64, u64) = (16 << 10, 1 << 20);
/// Time window for measuring the throughput of the swarm.
const WINDOW: Duration = Duration::from_secs(3);

/// Progress of the work on an endless input at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// Number of input bytes whose outputs have arrived since the start.
    pub sealed: u64,
    /// Number of input bytes whose outputs have not arrived yet.
    pub open: u64,
    /// Number of chunks whose outputs have not arrived yet.
    pub chunks: u64,
    /// Number of threads that work on the unfinished chunks.
    pub threads: u64,
    /// Processing time per byte of input on one thread, in seconds, if known.
    pub seconds_per_byte: Option<f64>,
}

/// Measurement of the swarm's throughput.
#[derive(Debug, Default)]
pub struct Sizing {
    /// Measurements, each with the time since the start and the number of input bytes finished by
    /// then.
    samples: VecDeque<(Duration, u64)>,
    last: Sample,
}

impl Sizing {
    /// Adds a measurement; `now` is the time since the start of the run.
    pub fn add(&mut self, now: Duration, sample: Sample) {
        let seconds_per_byte = sample.seconds_per_byte.or(self.last.seconds_per_byte);
        self.last = Sample { seconds_per_byte, ..sample };
        while self.samples.len() > 1 && self.samples[1].0 + WINDOW < now {
            self.samples.pop_front();
        }
        self.samples.push_back((now, sample.sealed));
    }

    /// Returns the throughput of the swarm in bytes per second.
    fn rate(&self) -> f64 {
        let Some((from, before)) = self.samples.front() else { return 0.0 };
        let Some((to, after)) = self.samples.back() else { return 0.0 };
        let seconds = (*to - *from).as_secs_f64();
        if seconds > 0.0 { (after - before) as f64 / seconds } else { 0.0 }
    }

    /// True if the swarm soon needs another segment of the input. Either the open segments are
    /// nearly done, or some thread has no chunk left.
    pub fn is_nearly_idle(&self) -> bool {
        self.last.open as f64 <= self.rate() * LEAD_SECONDS || self.last.chunks < self.last.threads
    }

    /// Returns the sizes of the next input segment and of its chunks.
    pub fn size(&self) -> SegmentSize {
        let (min, max) = SEGMENT_BYTES;
        let segment = ((self.rate() * SEGMENT_SECONDS) as u64).clamp(min, max);
        let (min, max) = CHUNK_BYTES;
        let by_cost = self.last.seconds_per_byte.map_or(max, |cost| (CHUNK_SECONDS / cost) as u64);
        let by_threads = segment / (CHUNKS_PER_THREAD * self.last.threads.max(1));
        let chunk = by_cost.min(by_threads).clamp(min, max);
        // The measurement is not more exact than a power of two.
        let chunk = NonZeroU64::new(1 << chunk.ilog2()).unwrap_or(NonZeroU64::MIN);
        SegmentSize { segment, chunk }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the measurements of a simulated swarm that finishes `rate` bytes per second. They
    /// cover five seconds, with ten samples per second.
    fn sizing(rate: u64, open: u64, threads: u64, seconds_per_byte: Option<f64>) -> Sizing {
        let mut sizing = Sizing::default();
        for tenth in 0..50 {
            let sealed = rate * tenth / 10;
            let sample = Sample { sealed, open, chunks: 100, threads, seconds_per_byte };
            sizing.add(Duration::from_millis(100 * tenth), sample);
        }
        sizing
    }

    #[test]
    fn before_the_first_sample_one_segment_is_open_at_a_time() {
        assert!(Sizing::default().is_nearly_idle());
        assert!(!sizing(0, 1, 1, None).is_nearly_idle());
        assert!(sizing(0, 0, 0, None).is_nearly_idle());
    }

    #[test]
    fn the_next_segment_is_opened_one_second_before_the_end_of_the_last() {
        assert!(!sizing(10 * MIB, 11 * MIB, 4, None).is_nearly_idle());
        assert!(sizing(10 * MIB, 9 * MIB, 4, None).is_nearly_idle());
    }

    #[test]
    fn a_chunk_that_takes_long_does_not_keep_other_threads_idle() {
        assert!(!sizing(0, 11 * MIB, 100, None).is_nearly_idle());
        assert!(sizing(0, 11 * MIB, 101, None).is_nearly_idle());
    }

    #[test]
    fn segments_last_some_seconds_within_bounds() {
        assert_eq!(sizing(10 * MIB, MIB, 4, None).size().segment, 40 * MIB);
        assert_eq!(sizing(1_000, MIB, 4, None).size().segment, 4 * MIB);
        assert_eq!(sizing(1 << 40, MIB, 4, None).size().segment, 256 * MIB);
    }

    #[test]
    fn old_samples_do_not_count() {
        let mut sizing = sizing(100 * MIB, MIB, 1, None);
        let sealed = 490 * MIB;
        for second in 5..15 {
            sizing.add(
                Duration::from_secs(second),
                Sample { sealed: sealed + second * 10 * MIB, ..Sample::default() },
            );
        }
        assert_eq!(sizing.size().segment, 40 * MIB);
        assert!(sizing.samples.len() < 50);
    }

    #[test]
    fn chunks_last_half_a_second_and_are_enough_for_all_threads() {
        // 100 KiB per second and thread.
        let chunk = sizing(40 * MIB, MIB, 10, Some(1.0 / 102_400.0)).size().chunk.get();
        assert_eq!(chunk, 32 << 10);
        assert_eq!(
            sizing(40 * MIB, MIB, 10, Some(1.0)).size().chunk.get(),
            16 << 10,
            "never smaller"
        );
        assert_eq!(sizing(40 * MIB, MIB, 2, Some(1e-12)).size().chunk.get(), MIB, "never larger");
        assert_eq!(
            sizing(40 * MIB, MIB, 40, None).size().chunk.get(),
            512 << 10,
            "160 MiB for 320 chunks"
        );
    }
}
