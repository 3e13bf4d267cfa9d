//! Forecast of a benchmark's speed on more peers than were measured. The measured costs of chunks
//! are run through the simulator of the protocol.

use std::time::Duration;

use essaim_sim::{Profile, SimPeer, simulate};

use crate::Error;
use crate::report::{Forecast, Report, Span, WorkloadRun};

/// Target number of chunks per thread in a forecast.
const CHUNKS_PER_THREAD: f64 = 240.0;
/// Minimum target running time of a chunk in a forecast, in microseconds.
const MIN_CHUNK_MICROS: f64 = 2e3;

impl Report {
    /// Adds a forecast of the speed on `peers` peers to each workload. Its basis is the run on the
    /// fewest peers.
    ///
    /// # Errors
    /// Returns an error if the simulator refuses the costs.
    pub fn forecast(&mut self, peers: u16, latency: Duration) -> Result<(), Error> {
        for workload in &mut self.workloads {
            let Some(run) = workload.runs.first() else { continue };
            // Without a known number of items, every chunk can be split.
            let items = workload.items.unwrap_or(u64::MAX / 1_024);
            workload.forecasts.push(forecast(run, items, peers, latency)?);
        }
        Ok(())
    }
}

/// Simulates a measured run on a different number of peers. The work of `run` has `items` items,
/// and each of the `peers` peers has one core.
fn forecast(
    run: &WorkloadRun,
    items: u64,
    peers: u16,
    latency: Duration,
) -> Result<Forecast, Error> {
    let costs_micros = costs(run, items, peers);
    let chunks = costs_micros.len() as u32;
    let profile = Profile {
        costs_micros,
        peers: vec![SimPeer { threads: 1, speed: 1.0 }; usize::from(peers)],
        latency,
        bandwidth: None,
        lifetimes: None,
        seed: 1,
    };
    let found = simulate(&profile).map_err(|error| {
        let hint = error.hint();
        Error::Forecast { peers, error, hint }
    })?;
    let work: f64 = profile.costs_micros.iter().map(|micros| f64::from(*micros) / 1e6).sum();
    let seconds = found.makespan.as_secs_f64();
    Ok(Forecast {
        peers,
        latency: latency.as_secs_f64(),
        chunks,
        seconds,
        ideal: found.ideal.as_secs_f64(),
        speedup: work / seconds.max(1e-9),
        busy: found.busy,
        run_twice: found.run_twice,
    })
}

/// Returns the predicted running time of each chunk on `peers` peers, in microseconds. The measured
/// chunks are split further as far as their items allow.
fn costs(run: &WorkloadRun, items: u64, peers: u16) -> Vec<u32> {
    let seconds = |span: &Span| (span.to - span.from).max(0.0);
    let total_micros = run.spans.iter().map(seconds).sum::<f64>() * 1e6;
    let target = (total_micros / f64::from(peers) / CHUNKS_PER_THREAD).max(MIN_CHUNK_MICROS);
    let items_per_chunk = (items * u64::from(run.times) / u64::from(run.chunks.max(1))).max(1);
    let mut costs = Vec::new();
    for span in &run.spans {
        let micros = seconds(span) * 1e6;
        let pieces = ((micros / target).ceil() as u64)
            .clamp(1, items_per_chunk)
            .min(essaim_sim::MOST_CHUNKS as u64);
        let piece = (micros / pieces as f64).clamp(1.0, f64::from(u32::MAX)) as u32;
        costs.extend((0..pieces).map(|_| piece));
    }
    costs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Phases, Spread};

    fn measured(chunks: u32, seconds: f64) -> WorkloadRun {
        let span = |chunk| Span {
            chunk,
            peer: 0,
            from: f64::from(chunk) * seconds,
            to: f64::from(chunk + 1) * seconds,
        };
        WorkloadRun {
            peers: 1,
            times: 1,
            seconds: Spread { median: 1.0, min: 1.0, max: 1.0, outliers: 0 },
            native: None,
            speedup: 1.0,
            efficiency: 1.0,
            chunks,
            phases: Phases::default(),
            spans: (0..chunks).map(span).collect(),
        }
    }

    #[test]
    fn more_peers_are_faster_but_never_faster_than_the_ideal() {
        let run = measured(64, 0.5);
        let mut last = f64::MAX;
        for peers in [1, 4, 16] {
            let found = forecast(&run, 64_000, peers, Duration::from_millis(1)).unwrap();
            assert!(found.seconds < last && found.seconds >= found.ideal, "{found:?}");
            assert!(
                found.speedup <= f64::from(peers) && found.speedup > 0.8 * f64::from(peers),
                "{found:?}"
            );
            last = found.seconds;
        }
    }

    #[test]
    fn chunks_are_split_only_down_to_single_items() {
        let run = measured(8, 1.0);
        assert_eq!(costs(&run, 8, 64).len(), 8, "a chunk has one item");
        assert_eq!(costs(&run, 32, 64).len(), 32);
        let all: u64 = costs(&run, 1 << 20, 64).iter().map(|micros| u64::from(*micros)).sum();
        assert!((7_900_000..=8_000_000).contains(&all), "{all}");
        let found = forecast(&run, 8, 64, Duration::from_millis(1)).unwrap();
        assert!(found.speedup <= 8.0, "{found:?}");
    }

    #[test]
    fn a_refused_simulation_gives_a_message_and_a_hint() {
        let error = forecast(&measured(4, 0.1), 4, 0, Duration::ZERO).unwrap_err();
        let message = error.to_string();
        let hint = error.hint();
        assert!(message.contains("0 peers") && !hint.is_empty(), "{message} {hint}");
    }
}
