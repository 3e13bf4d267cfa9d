//! Made-up benchmark reports for tests of the HTML page.

use crate::report::{Forecast, Machine, Phases, Report, Span, Spread, Workload, WorkloadRun};

/// Made-up measurements of one workload, for tests.
struct Sample {
    name: &'static str,
    about: &'static str,
    items: u64,
    /// Running time on one native thread, in seconds.
    native: Option<f64>,
    /// Factor by which the sandbox slows the workload down.
    sandbox: f64,
    /// Overhead of a run, in seconds.
    lost: f64,
    chunks: u32,
    /// Exponent that controls how much the chunks' running times vary.
    spread: f64,
}

const fn sample(
    name: &'static str,
    items: u64,
    native: Option<f64>,
    sandbox: f64,
    lost: f64,
    chunks: u32,
    spread: f64,
) -> Sample {
    Sample { name, about: "Invented figures.", items, native, sandbox, lost, chunks, spread }
}

const SAMPLES: [Sample; 11] = [
    sample("noop", 200_000, Some(0.002), 1.6, 0.12, 400, 0.0),
    sample("fixed-1ms", 4_000, None, 1.0, 0.05, 500, 0.02),
    sample("fixed-100ms", 60, None, 1.0, 0.04, 60, 0.01),
    sample("heavy-tailed", 400, None, 1.0, 0.06, 120, 3.0),
    sample("primes", 1_000_000, Some(5.8), 1.1, 0.05, 240, 0.3),
    sample("mandelbrot", 2_048, Some(7.0), 1.04, 0.06, 256, 1.0),
    sample("n-body", 3_000, Some(4.4), 1.07, 0.05, 240, 0.05),
    sample("sha256", 20_000, Some(2.9), 3.3, 0.07, 240, 0.02),
    sample("matmul", 200, Some(3.1), 1.46, 0.06, 200, 0.03),
    sample("wordcount", 1_200_000, Some(1.1), 1.37, 0.2, 128, 0.1),
    sample("shuffle", 2_000, Some(0.3), 1.2, 0.7, 240, 0.1),
];

/// Returns a made-up report for tests, with runs on 1, 2, 4 … up to `peers` peers.
pub fn report(peers: u16) -> Report {
    let sizes: Vec<u16> = std::iter::successors(Some(1_u16), |n| n.checked_mul(2))
        .take_while(|n| *n <= peers)
        .collect();
    let workload = |sample: &Sample| {
        let weak = sizes.iter().filter(|peers| **peers > 1).map(|peers| (*peers, *peers));
        let runs = sizes
            .iter()
            .map(|peers| (*peers, 1))
            .chain(weak)
            .map(|(peers, times)| run(sample, peers, times))
            .collect();
        let forecast = Forecast {
            peers: 500,
            latency: 0.02,
            chunks: 4_321,
            seconds: 0.75,
            ideal: 0.25,
            speedup: 123.4,
            busy: 0.3,
            run_twice: 17,
        };
        let forecasts = if sample.name == "primes" { vec![forecast] } else { Vec::new() };
        Workload {
            name: sample.name.to_owned(),
            about: sample.about.to_owned(),
            items: Some(sample.items),
            sandbox: sample.native.map(|_| sample.sandbox),
            runs,
            forecasts,
        }
    };
    Report {
        machine: machine(peers.clamp(2, 32)),
        rounds: 5,
        scale: 1.0,
        workloads: SAMPLES.iter().map(workload).collect(),
    }
}

/// Returns a made-up report for tests, with many short chunks in a single workload. They ran on two
/// peers, with gaps between the chunks.
pub fn many(chunks: u32) -> Report {
    let mut report = report(2);
    report.workloads.truncate(1);
    for run in &mut report.workloads[0].runs {
        let span = |n: u32| {
            let from = 0.01 + f64::from(n / 2) * 0.000_06 + f64::from(n / 20_000) * 0.4;
            Span {
                chunk: n,
                peer: (n % 2) as u16,
                from,
                to: from + 0.000_01 * f64::from(1 + n / 10_000 % 6),
            }
        };
        run.spans = (0..chunks).map(span).collect();
    }
    report
}

/// Returns a made-up report for tests, with one workload but no runs.
pub fn empty() -> Report {
    let workload = Workload {
        name: "n".to_owned(),
        about: "a".to_owned(),
        items: None,
        sandbox: None,
        runs: Vec::new(),
        forecasts: Vec::new(),
    };
    Report { machine: machine(1), rounds: 1, scale: 1.0, workloads: vec![workload] }
}

fn machine(cores: u16) -> Machine {
    let processor = "Sample & Sons 3000 @ 2.40 GHz".to_owned();
    let system = "Linux 6.12, 8 GiB".to_owned();
    let load = Some(0.1);
    Machine { processor, cores, system, version: "0.1.0", began: 1_795_243_200, load }
}

fn run(sample: &Sample, peers: u16, times: u16) -> WorkloadRun {
    let Sample { items, native, sandbox, lost, chunks, spread, .. } = *sample;
    let one = native
        .map_or(items as f64 * if items == 60 { 0.1 } else { 0.001 }, |native| native * sandbox);
    let count = chunks * u32::from(times);
    let start = 0.01 + lost * 0.3;
    // A pseudo-random number per chunk; the costs follow a power law.
    let draw = |n: u32| f64::from(n.wrapping_mul(2_654_435_761) >> 8 & 0xffff) / 65_536.0;
    let costs: Vec<f64> =
        (0..count).map(|n| (1.0 - draw(n)).max(0.002).powf(-spread / 3.0)).collect();
    let sum: f64 = costs.iter().sum();
    let work = one * f64::from(times);
    let mut free = vec![start; peers.into()];
    let mut spans = Vec::new();
    for (n, cost) in costs.iter().enumerate() {
        let peer = (0..free.len()).min_by(|a, b| free[*a].total_cmp(&free[*b])).unwrap_or(0);
        let from = free[peer] + lost / f64::from(chunks) * (0.5 + draw(n as u32 + 7));
        let to = from + cost / sum * work;
        free[peer] = to;
        spans.push(Span { chunk: n as u32, peer: peer as u16, from, to });
    }
    let first = free.iter().copied().fold(f64::MAX, f64::min);
    let last = free.iter().copied().fold(0.0, f64::max);
    let split = 0.04 * (1.0 - lost);
    let running = work / f64::from(peers);
    let tail = (last - first) * 0.7;
    let total = split + last;
    let other = (total - split - start - running - tail).max(0.0);
    let phases = Phases { split, start, run: running, tail, other };
    let spread = |median: f64, min, max| Spread {
        median,
        min: median * min,
        max: median * max,
        outliers: 0,
    };
    let seconds = spread(total, 0.98, 1.04);
    let threads = native.map(|native| native * f64::from(times) / f64::from(peers) * 1.01);
    let native = threads.map(|median| spread(median, 0.99, 1.02));
    let alone = if (peers, times) == (1, 1) { total } else { run(sample, 1, 1).seconds.median };
    let speedup = alone / total * f64::from(times);
    let efficiency = threads.map_or(speedup / f64::from(peers), |native| native / total);
    WorkloadRun { peers, times, seconds, native, speedup, efficiency, chunks: count, phases, spans }
}
