//! One round of a benchmark, in which the swarm runs a job once. The time of the round is divided
//! into phases.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::NodeId;

use crate::report::{Phases, Span};

/// Observations made by a job's author during one run of the job.
#[derive(Debug)]
pub struct Observation {
    /// Time spent on splitting the input, including trial runs of the program.
    pub splitting: Duration,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// First result of each chunk, in the order of arrival.
    pub arrivals: Vec<Arrival>,
    /// Hash of the workload's answer, computed from all outputs.
    pub answer: blake3::Hash,
}

/// A chunk result received by the job's author.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// Index of the chunk that produced the result.
    pub chunk: u32,
    /// Worker that ran the chunk.
    pub worker: NodeId,
    /// Processor time used by the chunk.
    pub cpu: Duration,
    /// Time from the submission of the job to the arrival of the result.
    pub at: Duration,
}

/// Measurements of one run of a job.
pub struct Round {
    /// Time from the start of splitting the input to the last result.
    pub took: Duration,
    pub chunks: u32,
    pub phases: Phases,
    pub spans: Vec<Span>,
    pub answer: blake3::Hash,
}

impl Round {
    /// Computes the measurements of one run of a job. The job ran on `peers` peers of one core
    /// each.
    pub fn of(observed: &Observation, peers: u16) -> Round {
        let Observation { splitting, chunks, ref arrivals, answer } = *observed;
        let took = arrivals.last().map_or(Duration::ZERO, |last| splitting + last.at);
        let spans = spans(arrivals);
        let phases = phases(splitting, took, peers, arrivals, &spans);
        Round { took, chunks, phases, spans, answer }
    }
}

fn spans(arrivals: &[Arrival]) -> Vec<Span> {
    let mut peers: BTreeMap<NodeId, u16> = BTreeMap::new();
    for arrival in arrivals {
        let next = peers.len() as u16;
        peers.entry(arrival.worker).or_insert(next);
    }
    let span = |arrival: &Arrival| Span {
        chunk: arrival.chunk,
        peer: peers[&arrival.worker],
        from: arrival.at.saturating_sub(arrival.cpu).as_secs_f64(),
        to: arrival.at.as_secs_f64(),
    };
    arrivals.iter().map(span).collect()
}

/// Divides the time of a benchmark round into phases, such as splitting and running chunks. The
/// phases are those that the author can observe.
fn phases(
    splitting: Duration,
    took: Duration,
    peers: u16,
    arrivals: &[Arrival],
    spans: &[Span],
) -> Phases {
    let split = splitting.as_secs_f64();
    let took = took.as_secs_f64();
    let first = spans.iter().map(|span| span.from).fold(f64::MAX, f64::min);
    let start = if spans.is_empty() { 0.0 } else { first };
    let threads = f64::from(peers.max(1));
    let run = arrivals.iter().map(|arrival| arrival.cpu.as_secs_f64()).sum::<f64>() / threads;
    let end = took - split;
    let mut last = vec![start; usize::from(peers)];
    for span in spans {
        if let Some(last) = last.get_mut(usize::from(span.peer)) {
            *last = last.max(span.to);
        }
    }
    let tail = last.iter().map(|last| end - last).sum::<f64>() / threads;
    let other = (end - start - run - tail).max(0.0);
    Phases { split, start, run: run.min(end - start), tail: tail.max(0.0), other }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_add_up_to_the_time_of_the_round() {
        let arrival = |chunk, worker: u8, cpu, at| Arrival {
            chunk,
            worker: NodeId([worker; 32]),
            cpu: Duration::from_millis(cpu),
            at: Duration::from_millis(at),
        };
        let observed = Observation {
            splitting: Duration::from_millis(100),
            chunks: 3,
            arrivals: vec![
                arrival(0, 7, 200, 300),
                arrival(2, 9, 200, 350),
                arrival(1, 7, 400, 900),
            ],
            answer: blake3::hash(b""),
        };
        let round = Round::of(&observed, 2);
        let Phases { split, start, run, tail, other } = round.phases;
        assert_eq!(round.took, Duration::from_millis(1_000));
        assert!((split + start + run + tail + other - 1.0).abs() < 1e-9, "{:?}", round.phases);
        assert!((split - 0.1).abs() < 1e-9 && (start - 0.1).abs() < 1e-9, "{:?}", round.phases);
        assert!((run - 0.4).abs() < 1e-9 && (tail - 0.275).abs() < 1e-9, "{:?}", round.phases);
        assert_eq!(round.spans.iter().map(|span| span.peer).collect::<Vec<_>>(), [0, 1, 0]);
    }
}
