//! Virtual clock of a sandboxed program. It advances by a microsecond per reading, and jumps when the
//! guest sleeps. The wall clock starts at the time in the job's seed, and the monotonic clock at a
//! fixed one.

use std::cell::Cell;

use essaim_jobs::Seed;

use crate::errno;

/// WASI number of the wall clock.
pub(crate) const REALTIME: u32 = 0;
/// WASI number of the monotonic clock.
pub(crate) const MONOTONIC: u32 = 1;
/// WASI numbers of the clocks for the processor time of the program, and of one of its threads.
const CPU_TIME: [u32; 2] = [2, 3];

/// Time of the files that a program finds, in nanoseconds since 1970. It does not depend on the seed.
pub(crate) const FIXED_START: u64 = Seed::FIXED_START_MS * 1_000_000;
/// Start of the virtual monotonic clock: one day after boot, in nanoseconds. Not zero, as programs
/// subtract from the monotonic clock.
const MONOTONIC_START: u64 = 86_400_000_000_000;
/// Step of the virtual clock per reading, in nanoseconds. Also the resolution that is reported to
/// the guest.
pub(crate) const STEP: u64 = 1_000;
/// Time after which the virtual clock stops: 200 years, in nanoseconds. This is far below an
/// overflow of the sum with a start.
const END: u64 = 200 * 365 * 86_400_000_000_000;

/// Virtual clock that counts nanoseconds since the start of a program.
#[derive(Debug)]
pub(crate) struct Clock {
    /// Start of the wall clock, in nanoseconds since 1970.
    start: u64,
    elapsed: u64,
    /// True if the program has learned a time that depends on `start`.
    is_start_known: Cell<bool>,
}

impl Clock {
    /// Creates the clock of a program in a job with this seed.
    pub(crate) fn new(seed: &Seed) -> Clock {
        let start = seed.start_ms.min(Seed::LATEST_START_MS) * 1_000_000;
        Clock { start, elapsed: 0, is_start_known: Cell::new(false) }
    }

    /// Returns the time of the clock with the given WASI number, or an error number.
    pub(crate) fn read(&self, clock: u32) -> Result<u64, i32> {
        check(clock)?;
        Ok(if clock == REALTIME { self.read_wall() } else { self.monotonic() })
    }

    /// Returns the virtual monotonic time.
    pub(crate) fn monotonic(&self) -> u64 {
        MONOTONIC_START + self.elapsed
    }

    /// Returns the virtual wall-clock time for a program that learns it.
    pub(crate) fn read_wall(&self) -> u64 {
        self.is_start_known.set(true);
        self.file_time()
    }

    /// Returns the time for a file that changes now. The program learns it only by [`Clock::note_shown`].
    pub(crate) fn file_time(&self) -> u64 {
        self.start + self.elapsed
    }

    /// Returns the time for a folder that changes now. It does not depend on the seed, because the C library
    /// reads it only to enter the folder.
    pub(crate) fn folder_time(&self) -> u64 {
        FIXED_START + self.elapsed
    }

    /// Notes that the program learns the time of a file, which may have come from the wall clock.
    pub(crate) fn note_shown(&self, time: u64) {
        if time >= self.start {
            self.is_start_known.set(true);
        }
    }

    /// True if the program has learned a time that depends on the seed.
    pub(crate) fn is_start_known(&self) -> bool {
        self.is_start_known.get()
    }

    /// Advances the virtual clock by `nanos` nanoseconds.
    pub(crate) fn advance(&mut self, nanos: u64) {
        self.elapsed = self.elapsed.saturating_add(nanos).min(END);
    }
}

/// Returns an error number unless a program can read the clock with the given WASI number.
pub(crate) fn check(clock: u32) -> Result<(), i32> {
    match clock {
        REALTIME | MONOTONIC => Ok(()),
        // The processor time would reveal the speed of the machine.
        _ if CPU_TIME.contains(&clock) => Err(errno::BADF),
        _ => Err(errno::INVAL),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_clocks_move_together_and_stop_at_the_end() {
        let mut clock = Clock::new(&Seed { start_ms: u64::MAX, ..Seed::default() });
        let start = Seed::LATEST_START_MS * 1_000_000;
        let times = |clock: &Clock| [REALTIME, MONOTONIC].map(|number| clock.read(number).unwrap());
        assert_eq!(times(&clock), [start, MONOTONIC_START]);
        clock.advance(STEP);
        assert_eq!(times(&clock), [start + STEP, MONOTONIC_START + STEP]);
        clock.advance(u64::MAX);
        assert!(start.checked_add(END).is_some());
        assert_eq!(times(&clock), [start + END, MONOTONIC_START + END]);
    }

    #[test]
    fn the_processor_time_is_not_offered() {
        let clock = Clock::new(&Seed::default());
        let errors = [2, 3, 4, u32::MAX].map(|number| clock.read(number).unwrap_err());
        assert_eq!(errors, [errno::BADF, errno::BADF, errno::INVAL, errno::INVAL]);
    }
}
