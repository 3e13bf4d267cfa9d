//! Trial runs of a program that takes long to start, for example because it loads a table. Short
//! pieces of the input then show only noise, so the pieces grow until their own cost is clear.

/// Maximum factor by which a piece is longer than the one before it.
const MAX_GROWTH: u64 = 32;
/// Maximum number of trial runs.
const MAX_RUNS: u32 = 16;
/// Number of consecutive pieces that must take clearly longer than the start. One can be noise.
const CLEAR_RUNS: u32 = 2;
/// Minimum ratio of the last piece's own CPU time to that of the start. On a processor that is
/// shared, the start alone can take twice its time in several consecutive runs.
const CLEAR_STARTS: u64 = 2;
/// Ratio of the start's CPU time to the least time that can be told from its noise.
const NOISE_PART: u64 = 16;

/// Measurements of a program with a slow start.
#[derive(Debug, Clone, Copy)]
pub(super) struct SlowStart {
    /// CPU time of the start, in nanoseconds.
    pub(super) nanos: u64,
    /// Length of the last piece, and its CPU time beyond the start.
    last: Option<(u64, u64)>,
    runs: u32,
    clear_runs: u32,
}

impl SlowStart {
    pub(super) fn new(nanos: u64) -> SlowStart {
        SlowStart { nanos, last: None, runs: 0, clear_runs: 0 }
    }

    /// Records that a piece of `len` units took `nanos` of CPU time, with the start.
    pub(super) fn measured(&mut self, len: u64, nanos: u64) {
        self.nanos = self.nanos.min(nanos);
        let beyond = nanos - self.nanos;
        self.last = Some((len, beyond));
        self.runs += 1;
        self.clear_runs = if beyond >= self.nanos / 2 { self.clear_runs + 1 } else { 0 };
    }

    /// Returns the length of the next piece, at most `most`, if another one is needed. It is to take
    /// somewhat more than [`CLEAR_STARTS`] starts.
    pub(super) fn next_len(&self, most: u64) -> Option<u64> {
        let Some((len, beyond)) = self.last else { return Some(1) };
        let growth = ((CLEAR_STARTS + 1) * self.nanos / beyond.max(1)).clamp(2, MAX_GROWTH);
        let is_clear = self.clear_runs >= CLEAR_RUNS && beyond >= CLEAR_STARTS * self.nanos;
        let is_needed = len < most && !is_clear && self.runs < MAX_RUNS;
        is_needed.then(|| len.saturating_mul(growth).min(most))
    }

    /// Returns the CPU time per unit of input, in nanoseconds, once a piece has run.
    pub(super) fn rate(&self) -> Option<f64> {
        let (len, beyond) = self.last?;
        Some(beyond.max(self.nanos / NOISE_PART) as f64 / len as f64)
    }
}
