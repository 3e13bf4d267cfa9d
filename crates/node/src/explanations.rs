//! Lines of the log for what a job's state machine learns and decides. The core itself writes no log.

use coordinator_free::io::{Input, Notice, Output};
use coordinator_free::{Decision, Message};
use essaim_jobs::{ChunkSet, JobId, Leaf, NodeId};
use tracing::{Level, debug, enabled};

use crate::spans;

/// True if a log is written that has these lines.
pub fn are_wanted() -> bool {
    enabled!(Level::DEBUG)
}

/// Logs a decision of the core, in the span of its job.
pub fn of_decision(decision: &Decision) {
    line(decision.peer, &decision.chunks, decision.text);
}

/// Logs an event that brings chunks to this node, or takes them away.
pub fn of_input(job: JobId, input: &Input) {
    if !are_wanted() {
        return;
    }
    let _job = spans::job(job).entered();
    match input {
        Input::Message { from, message } => {
            let (chunks, text) = match message {
                Message::Grant { chunks, .. } => {
                    (chunks, "chunks come here: this node has asked for work")
                }
                Message::Assign { chunks, .. } => {
                    (chunks, "chunks come here: the author assigns them")
                }
                Message::Duplicate { chunks, .. } => {
                    (chunks, "chunks also run here: they are late elsewhere")
                }
                Message::Refused { chunks } => {
                    (chunks, "chunks are dropped: the author does not need them from here")
                }
                _ => return,
            };
            if !chunks.is_empty() {
                line(Some(*from), chunks, text);
            }
        }
        Input::Finished { results, .. } => {
            for (chunk, leaf) in results {
                if let Leaf::Failed(note) = leaf {
                    let _chunk = spans::chunk(None, *chunk).entered();
                    debug!("a chunk has failed here: {}", note.diagnostic().inline());
                }
            }
        }
        _ => {}
    }
}

/// Logs an action that moves chunks or judges their results, in the span of its job.
pub fn of_output(output: &Output) {
    if !are_wanted() {
        return;
    }
    match output {
        Output::Send { to, message } => {
            let (chunks, text) = match message {
                Message::Grant { chunks, .. } => {
                    (chunks, "chunks move to the peer: it has asked for work")
                }
                Message::Assign { chunks, ask: 1.. } => {
                    (chunks, "chunks move to the peer: it has been waiting for work")
                }
                Message::Duplicate { chunks, .. } => {
                    (chunks, "chunks also run at the peer: it is idle, and they are late")
                }
                Message::Refused { chunks } => {
                    (chunks, "chunks are withdrawn from the peer: its results are not needed")
                }
                _ => return,
            };
            line(Some(*to), chunks, text);
        }
        Output::Notice(notice) => of_notice(notice),
        Output::Invite => debug!("more peers are invited: the job can use them"),
        _ => {}
    }
}

fn of_notice(notice: &Notice) {
    match notice {
        Notice::Failed { chunk, worker, note, retried } => {
            let _chunk = spans::chunk(Some(*worker), *chunk).entered();
            let decision = if *retried { "a chunk is to run again" } else { "the job fails" };
            debug!("{decision}: {}", note.diagnostic().inline());
        }
        Notice::Dropped { chunk, worker, note } => {
            let _chunk = spans::chunk(Some(*worker), *chunk).entered();
            debug!("a chunk is dropped, and runs here: {}", note.diagnostic().inline());
        }
        Notice::GivenUp { chunk, worker, note } => {
            let _chunk = spans::chunk(Some(*worker), *chunk).entered();
            debug!("a chunk is given up: {}", note.diagnostic().inline());
        }
        Notice::Disagreement { chunk, .. } => {
            line(None, &ChunkSet::of(*chunk), "a chunk fails: no two of its results agree");
        }
        Notice::Outvoted { chunk, workers } => {
            for worker in workers {
                line(
                    Some(*worker),
                    &ChunkSet::of(*chunk),
                    "a result is rejected: others differ from it",
                );
            }
        }
        // The core explains the last two itself, also at other members.
        Notice::Sealed { .. } | Notice::Banned { .. } | Notice::Lost { .. } => {}
    }
}

/// Logs all that the node has sent and received.
pub fn of_traffic(counters: &essaim_net::Counters) {
    if !are_wanted() {
        return;
    }
    let counts = counters.read();
    counts.streams.iter().for_each(|(protocol, count)| debug!("streams of {protocol}: {count}"));
    counts.messages.iter().for_each(|(kind, count)| debug!("messages of {kind}: {count}"));
}

fn line(peer: Option<NodeId>, chunks: &ChunkSet, text: &str) {
    spans::chunks(peer, chunks).in_scope(|| debug!("{text}"));
}
