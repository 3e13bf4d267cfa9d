//! Measurement of the CPU time and the wall-clock time of a chunk.

use std::time::{Duration, Instant};

use essaim_os::process::{CPU_TIME_STEP, thread_cpu_nanos};

/// CPU time and wall-clock time between two readings of a stopwatch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Spent {
    pub(crate) cpu_micros: u64,
    pub(crate) wall_micros: u64,
}

/// Stopwatch for the CPU time and the wall-clock time of the calling thread. A reading ends one lap
/// and starts the next.
pub(crate) struct Meter {
    cpu_nanos: u64,
    wall: Instant,
}

impl Meter {
    pub(crate) fn start() -> Meter {
        let wall = Instant::now();
        Meter { cpu_nanos: thread_cpu_nanos(), wall }
    }

    /// Restarts the stopwatch, and returns the CPU time and wall-clock time since the last start.
    /// The times are rounded to microseconds.
    pub(crate) fn lap(&mut self) -> Spent {
        let before = std::mem::replace(self, Meter::start());
        let cpu = Duration::from_nanos(self.cpu_nanos.saturating_sub(before.cpu_nanos));
        let wall = self.wall - before.wall;
        // The wall clock is finer than a coarse CPU clock, unless the thread has waited for a core.
        let has_waited = wall > cpu + CPU_TIME_STEP;
        let cpu = if has_waited { cpu } else { wall.max(cpu.saturating_sub(CPU_TIME_STEP)) };
        Spent {
            cpu_micros: (cpu.as_nanos() as u64).saturating_add(500) / 1_000,
            wall_micros: u64::try_from(wall.as_micros()).unwrap_or(u64::MAX),
        }
    }

    /// Returns the time of the last stopwatch reading.
    pub(crate) fn read_at(&self) -> Instant {
        self.wall
    }
}

/// Returns the CPU time that the calling thread has used so far.
#[must_use]
pub fn thread_cpu() -> Duration {
    Duration::from_nanos(thread_cpu_nanos())
}
