//! Log of events reported by the node during a run, such as failed chunks. The events are shown to
//! the user, and counted for the summary.

use coordinator_free::io::Notice;
use essaim_jobs::{ChunkIndex, Diagnostic, FailureKind, NodeId, printable};
use essaim_node::{ChunkLabels, Job};
use essaim_service::report::format::{self, chunk, count};
use essaim_service::report::labels::{peer_label, place};
use essaim_service::report::{Error, Reporter};
use serde_json::{Value, json};

use super::summary::{LostPeer, Summary};
use crate::combine::failed_at;
use crate::command::Drops;
use crate::failures::OTHERS_RUN;

/// Maximum number of different errors that are shown while failed chunks are tried again.
const MAX_SHOWN: usize = 5;

/// Log of events reported by the node during a run, such as failed chunks.
pub struct NoticeLog {
    pub reporter: Reporter,
    /// Statistics for the summary at the end of the run.
    pub summary: Summary,
    /// Error that ended the job, if any.
    pub failure: Option<Error>,
    me: NodeId,
    /// Errors that were shown when chunks were tried again.
    shown: Vec<String>,
    /// Number of errors that were not shown, because equal or too many errors had been shown.
    hidden: u64,
    drops: Drops,
}

/// Number of a chunk in the whole run, and a description of its input.
struct ChunkName {
    number: u32,
    input: Option<String>,
}

impl ChunkName {
    /// Names a chunk of a job with the given labels. Without labels, the chunk has only a number.
    fn new(labels: Option<&mut ChunkLabels>, chunk: ChunkIndex) -> ChunkName {
        match labels {
            Some(labels) => {
                ChunkName { number: labels.number(chunk.0), input: labels.text(chunk.0) }
            }
            None => ChunkName { number: chunk.0, input: None },
        }
    }

    fn text(&self) -> String {
        chunk(self.number, self.input.as_deref())
    }

    /// Adds the number and the input of the chunk to the fields of an event.
    fn add_to(self, mut fields: Value) -> Value {
        fields["chunk"] = self.number.into();
        fields["input"] = self.input.into();
        fields
    }
}

impl NoticeLog {
    /// Creates an empty log. `me` is this machine's node.
    pub fn new(reporter: Reporter, me: NodeId) -> NoticeLog {
        NoticeLog {
            reporter,
            summary: Summary::default(),
            failure: None,
            me,
            shown: Vec::new(),
            hidden: 0,
            drops: Drops::default(),
        }
    }

    /// Records an event reported by the node about a job. `labels` describe the chunks of the job.
    pub fn record(&mut self, mut labels: Option<&mut ChunkLabels>, notice: Notice) {
        match notice {
            Notice::Sealed { .. } => {}
            Notice::Dropped { note, .. } => self.drops.add(note.diagnostic()),
            Notice::Failed { chunk, worker, note, retried: false }
                if note.kind == FailureKind::Disagreement =>
            {
                let name = ChunkName::new(labels, chunk);
                let from =
                    if worker == self.me { "a volunteer".into() } else { self.names(&[worker]) };
                let message = format!(
                    "the output of {} is wrong: it was accepted from {from}, but this machine \
                     computes another one",
                    name.text()
                );
                self.reporter.record("wrong", name.add_to(json!({ "peer": worker.to_string() })));
                self.failure = Some(Error::new(message, note.hint));
            }
            Notice::Failed { chunk, worker, note, retried } => {
                let name = ChunkName::new(labels.as_deref_mut(), chunk);
                let Diagnostic { message: error, hint } = note.diagnostic();
                let place = place(worker, self.me);
                let message = format!("{} failed {place}: {error}", name.text());
                if retried {
                    self.summary.retried.add(name.number);
                    let fields = json!({ "peer": worker.to_string(), "message": message });
                    self.report_retry(error, &message, name.add_to(fields));
                } else {
                    let keeps = labels
                        .as_ref()
                        .is_some_and(|labels| labels.needs_cache_option() && labels.chunks() > 1);
                    let keeps = if keeps {
                        "if each run has --cache, the finished chunks do not run again"
                    } else {
                        ""
                    };
                    let (print, others) = match labels {
                        Some(labels) if labels.chunks() > 1 => (labels.hint(chunk.0), OTHERS_RUN),
                        _ => (String::new(), ""),
                    };
                    let hint = format::hint([hint.as_str(), keeps, print.as_str(), others]);
                    self.failure = Some(Error::new(message, hint));
                }
            }
            Notice::GivenUp { chunk, worker, note } => {
                // The list at the end shows it to a person.
                let peer = worker.to_string();
                let message = note.message;
                let hint = note.hint;
                let fields = json!({ "peer": peer, "message": message, "hint": hint });
                self.reporter.record("given-up", ChunkName::new(labels, chunk).add_to(fields));
            }
            Notice::Disagreement { chunk, workers } => {
                let all = self.names(&workers);
                let chunk = ChunkName::new(labels, chunk).text();
                let message = format!("no two of {all} agree on the output of {chunk}");
                let hint = "does the program depend on anything except its input? Otherwise run it \
                            again on other machines";
                self.failure = Some(Error::new(message, hint));
            }
            Notice::Outvoted { chunk, workers } => {
                let name = ChunkName::new(labels, chunk);
                let message = format!(
                    "essaim: {}: the output of {} differs from that of the other machines",
                    name.text(),
                    self.names(&workers)
                );
                let peers: Vec<_> = workers.iter().map(ToString::to_string).collect();
                self.reporter.report(message, "outvoted", name.add_to(json!({ "peers": peers })));
            }
            Notice::Banned { peer } => {
                let message = format!(
                    "essaim: machine {} was wrong too often: it gets no more work",
                    peer_label(&peer)
                );
                self.reporter.report(message, "banned", json!({ "peer": peer.to_string() }));
            }
            Notice::Lost { peer, held, rerun } => self.record_lost(LostPeer { peer, held, rerun }),
        }
    }

    /// Records an event from a job that combines outputs. Returns an error if a combine chunk
    /// failed for good.
    pub fn record_combine(&mut self, notice: Notice) -> Option<Error> {
        let Notice::Failed { worker, note, retried, .. } = notice else {
            let before = self.failure.take();
            self.record(None, notice);
            return std::mem::replace(&mut self.failure, before);
        };
        let (fail, message) = failed_at(worker, self.me, &note);
        if !retried {
            return Some(fail);
        }
        self.summary.retried_combines += 1;
        let fields = json!({ "combine": true, "peer": worker.to_string(), "message": message });
        self.report_retry(printable(&note.message), &message, fields);
        None
    }

    /// Reports that a failed chunk is tried again. Messages with the same `error` are shown only
    /// once, but each of them is an event for a program.
    fn report_retry(&mut self, error: String, message: &str, fields: Value) {
        if self.shown.contains(&error) || self.shown.len() == MAX_SHOWN {
            self.hidden += 1;
            self.reporter.record("retry", fields);
            return;
        }
        self.shown.push(error);
        let message =
            format!("essaim: {message}\n  it is tried again on another machine, if there is one");
        self.reporter.report(message, "retry", fields);
    }

    /// Reports how many errors were not shown, and how many chunks were dropped, if any.
    pub fn report_hidden(&self) {
        self.drops.report(&self.reporter);
        if self.hidden > 0 {
            let what = match self.shown.len() {
                1 => "the same error came",
                MAX_SHOWN => "such errors came",
                _ => "the same errors came",
            };
            let times = count(self.hidden, "more time");
            let message = format!("essaim: {what} {times} while chunks were tried again");
            self.reporter.report(message, "retries", json!({ "hidden": self.hidden }));
        }
    }

    fn record_lost(&mut self, lost: LostPeer) {
        let message = format!(
            "essaim: machine {} does not answer; other machines may take over its {}",
            peer_label(&lost.peer),
            lost.unfinished()
        );
        self.reporter.report(message, "lost", lost.fields());
        self.summary.lost.push(lost);
    }

    /// Names nodes, such as `machine 1a2b3c4d@lab-3 and this machine`.
    fn names(&self, nodes: &[NodeId]) -> String {
        let name = |node: &NodeId| {
            if *node == self.me {
                "this machine".to_owned()
            } else {
                format!("machine {}", peer_label(node))
            }
        };
        nodes.iter().map(name).collect::<Vec<_>>().join(" and ")
    }
}

/// Reports the number of peers excluded from a job because of wrong results, if any.
pub fn report_distrusted(reporter: &Reporter, job: &Job) {
    if job.distrusted > 0 {
        let peers = count(job.distrusted as u64, "machine");
        let are = if job.distrusted == 1 { "is" } else { "are" };
        let message = format!(
            "essaim: {peers} whose results were wrong before {are} not trusted with this job"
        );
        reporter.report(message, "distrusted", json!({ "peers": job.distrusted }));
    }
}
