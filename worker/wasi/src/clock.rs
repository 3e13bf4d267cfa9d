//! Virtual clock of a sandboxed program. It starts at a fixed instant, advances by a microsecond
//! per reading, and jumps when the guest sleeps. Wall clock and monotonic clock show the same time.

use crate::errno;

/// WASI number of the wall clock.
pub(crate) const REALTIME: u32 = 0;
/// WASI number of the monotonic clock.
pub(crate) const MONOTONIC: u32 = 1;
/// WASI numbers of the clocks for the processor time of the program, and of one of its threads.
const CPU_TIME: [u32; 2] = [2, 3];

/// Start of the virtual wall clock: 2020-01-01T00:00:00Z, in nanoseconds since 1970.
pub(crate) const WALL_START: u64 = 1_577_836_800_000_000_000;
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
#[derive(Debug, Default)]
pub(crate) struct Clock(u64);

impl Clock {
    /// Returns the time of the clock with the given WASI number, or an error number.
    pub(crate) fn time(&self, clock: u32) -> Result<u64, i32> {
        match clock {
            REALTIME => Ok(self.wall()),
            MONOTONIC => Ok(self.monotonic()),
            // The processor time would reveal the speed of the machine.
            _ if CPU_TIME.contains(&clock) => Err(errno::BADF),
            _ => Err(errno::INVAL),
        }
    }

    /// Returns the virtual monotonic time.
    pub(crate) fn monotonic(&self) -> u64 {
        MONOTONIC_START + self.0
    }

    /// Returns the virtual wall-clock time.
    pub(crate) fn wall(&self) -> u64 {
        WALL_START + self.0
    }

    /// Advances the virtual clock by `nanos` nanoseconds.
    pub(crate) fn advance(&mut self, nanos: u64) {
        self.0 = self.0.saturating_add(nanos).min(END);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_clocks_move_together_and_stop_at_the_end() {
        let mut clock = Clock::default();
        let times = |clock: &Clock| [REALTIME, MONOTONIC].map(|number| clock.time(number).unwrap());
        assert_eq!(times(&clock), [WALL_START, MONOTONIC_START]);
        clock.advance(STEP);
        assert_eq!(times(&clock), [WALL_START + STEP, MONOTONIC_START + STEP]);
        clock.advance(u64::MAX);
        assert_eq!(times(&clock), [WALL_START + END, MONOTONIC_START + END]);
        assert!(WALL_START.checked_add(END).is_some());
    }

    #[test]
    fn the_processor_time_is_not_offered() {
        let numbers = [2, 3, 4, u32::MAX];
        let errors = numbers.map(|number| Clock::default().time(number).unwrap_err());
        assert_eq!(errors, [errno::BADF, errno::BADF, errno::INVAL, errno::INVAL]);
    }
}
