//! Estimates from the workload that a member reports: its speed, and the time until it is idle.

use crate::message::{Load, Record};

/// Assumed running time of one chunk in microseconds, before the first measurement.
pub(crate) const UNKNOWN_MICROS: u32 = 1_000_000;
/// Maximum number of threads that a peer may report. Larger numbers are reduced to this one.
const MAX_THREADS: u16 = 4_096;
/// Maximum number of waiting or running chunks that a peer may report. Larger numbers are reduced
/// to this one.
const MAX_CHUNKS: u32 = 1 << 28;

/// Clamps a reported workload to plausible values.
pub(crate) fn clamp(load: Load) -> Load {
    let queued = load.queued.min(MAX_CHUNKS);
    Load {
        threads: load.threads.min(MAX_THREADS),
        chunk_micros: load.chunk_micros,
        queued,
        running: load.running.min(MAX_CHUNKS),
        blocked: load.blocked.min(queued),
    }
}

/// Returns the estimated number of chunks that a member can run per second. `assumed_micros` is the
/// time of a chunk if the member does not know it yet.
pub(crate) fn rate(load: &Load, assumed_micros: u32) -> f64 {
    let micros = if load.chunk_micros == 0 { assumed_micros.max(1) } else { load.chunk_micros };
    f64::from(load.threads) * 1e6 / f64::from(micros)
}

/// Returns the time in milliseconds until a member has run all its queued chunks. Returns the
/// maximum if the member cannot run all of the queue itself.
pub(crate) fn left_ms(record: &Record) -> u32 {
    if record.leaving.is_some() { 0 } else { left_of(&record.load) }
}

/// Returns the time in milliseconds until a member with this load has run all its queued chunks.
/// Returns `u32::MAX` if the member cannot run all of the queue itself.
pub(crate) fn left_of(load: &Load) -> u32 {
    let micros = if load.chunk_micros == 0 { UNKNOWN_MICROS } else { load.chunk_micros };
    match (load.queued, load.threads) {
        (0, _) => 0,
        (_, 0) => u32::MAX,
        _ if load.blocked > 0 => u32::MAX,
        (queued, threads) => {
            let left = u64::from(queued) * u64::from(micros) / u64::from(threads) / 1_000;
            u32::try_from(left).unwrap_or(u32::MAX - 1)
        }
    }
}
