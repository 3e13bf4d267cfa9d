//! Whole job at the author's member, with scripted workers that answer one round later.

use std::time::Duration;

use coordinator_free::{Config, Input, Member, Message, Notice, Output, Reason};
use essaim_jobs::{ChunkIndex, Leaf};

use super::support::{MS, drain, idle, node, record, results_of, set, split};

/// Duration of one round, which stands for a round trip.
const ROUND: Duration = Duration::from_millis(100);
/// Number of rounds after which a job counts as endless.
const ROUNDS: u32 = 3_000;

/// Scripted node: the engine that it names, and its result for each chunk.
#[derive(Clone, Copy)]
pub struct Worker {
    pub engine: &'static str,
    pub result: fn(ChunkIndex) -> Leaf,
    /// First round in which the node takes part.
    pub from: u32,
    /// True if the node takes chunks and claims to have run them, but never answers.
    pub is_silent: bool,
}

/// Returns a node that takes part from the beginning, and answers.
pub fn worker(engine: &'static str, result: fn(ChunkIndex) -> Leaf) -> Worker {
    Worker { engine, result, from: 0, is_silent: false }
}

/// Job that has ended.
pub struct Ended {
    pub author: Member,
    pub reason: Reason,
    pub rounds: u32,
    /// Accepted results, in the order of their acceptance.
    pub accepted: Vec<(ChunkIndex, Leaf)>,
    pub notices: Vec<Notice>,
}

/// Runs a job until it is done. The first of `workers` is the author's node, and the others are the
/// nodes 1, 2 and so on.
pub fn run(config: Config, workers: &[Worker]) -> Ended {
    let ended = run_to_any_end(config, workers);
    assert_eq!(ended.reason, Reason::Done);
    ended
}

/// Does the same as [`run`], for a job that may fail.
pub fn run_to_any_end(config: Config, workers: &[Worker]) -> Ended {
    let all = set(&[(0, config.chunks)]);
    let mut author = Member::new(Config { engine: workers[0].engine.into(), ..config }, MS);
    let mut accepted = Vec::new();
    let mut notices = Vec::new();
    let mut inputs = Vec::new();
    let said = |number, message| Input::Message { from: node(number), message };
    for round in 1..ROUNDS {
        for (number, worker) in
            (0..).zip(workers).skip(1).filter(|(_, worker)| round >= worker.from)
        {
            let held = if worker.is_silent { all.clone() } else { set(&[]) };
            let record = record(number, round.into(), held.clone(), held, idle(1));
            inputs.push(said(number, Message::Record(record)));
            inputs.push(said(number, split(round.into())));
        }
        inputs.drain(..).for_each(|input| author.handle(ROUND * round, input));
        author.tick(ROUND * round);
        for output in drain(&mut author) {
            match output {
                Output::Send {
                    to,
                    message:
                        Message::Grant { ask, chunks }
                        | Message::Assign { ask, chunks }
                        | Message::Duplicate { ask, chunks },
                } => {
                    let number = (0..).find(|number| node(*number) == to).unwrap();
                    let Worker { engine, result, is_silent, .. } = workers[usize::from(number)];
                    inputs.push(said(number, Message::Taken { ask }));
                    if !is_silent {
                        inputs.push(said(number, results_of(engine, number, &chunks, result)));
                    }
                }
                Output::Run(chunks) => {
                    let results = chunks.iter().map(|chunk| (*chunk, (workers[0].result)(*chunk)));
                    let micros = ROUND.as_micros() as u64 * chunks.len() as u64;
                    let results = results.collect();
                    inputs.push(Input::Finished {
                        results,
                        cpu_micros: micros,
                        wall_micros: micros,
                    });
                }
                Output::Collect { chunk, worker, leaf, .. } => {
                    accepted.push((chunk, leaf));
                    inputs.push(Input::Collected { chunk, worker, safe: true });
                }
                Output::Compare { chunk, digest } => {
                    let is_equal =
                        accepted.iter().any(|it| (it.0, it.1.digest()) == (chunk, digest));
                    inputs.push(Input::Compared { chunk, is_equal });
                }
                Output::Notice(notice) => notices.push(notice),
                Output::Ended { reason, .. } => {
                    return Ended { author, reason, rounds: round, accepted, notices };
                }
                _ => {}
            }
        }
    }
    panic!("the job has not ended: {:?}", author.view());
}
