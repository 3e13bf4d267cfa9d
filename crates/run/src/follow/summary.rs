//! Summary of a run: the work done by each peer, and the work that had to be repeated.

use std::cmp::Reverse;
use std::time::Duration;

use coordinator_free::Checks;
use essaim_jobs::{IntervalSet, NodeId};
use essaim_node::{Bottleneck, Bound, End, Worker, bound_fields, bound_lines};
use essaim_service::report::format::count;
use essaim_service::report::labels::peer_label;
use serde_json::{Map, Value, json};

use super::saved::Saved;

/// Maximum number of peers named in the summary.
const MAX_NAMED: usize = 8;

/// Statistics of a run, collected for the summary at its end.
#[derive(Default)]
pub struct Summary {
    /// Peers that stopped responding during the run.
    pub lost: Vec<LostPeer>,
    /// Numbers of the failed chunks that were tried again, in the whole run.
    pub retried: IntervalSet,
    /// Number of failures of chunks that combine outputs. These chunks were tried again.
    pub retried_combines: u64,
    /// Number of chunks used to combine the outputs of other chunks.
    pub combined: u32,
    /// Number of chunks that a continued job had finished before this run.
    pub earlier: u32,
    /// True if no results of other machines were to be checked.
    pub trusts_all: bool,
    /// Limit of the speed of the run's last job, if that is known.
    pub bottleneck: Option<Bottleneck>,
    /// Evidence about the results from strangers.
    pub bound: Bound,
    /// The same for the earlier jobs whose results were taken.
    pub earlier_bound: Bound,
    /// Outputs that stay in the home.
    pub saved: Saved,
}

/// Peer that stopped responding during a run.
pub struct LostPeer {
    /// Identifier of the peer.
    pub peer: NodeId,
    /// Number of chunks that were waiting at this peer.
    pub held: u64,
    /// Estimated number of chunks that this peer had begun. They run again unless it returns.
    pub rerun: u64,
}

impl LostPeer {
    /// Describes the chunks that the peer had. A peer that returns may still finish them itself.
    pub fn unfinished(&self) -> String {
        count(self.held + self.rerun, "unfinished chunk")
    }

    /// Returns the JSON fields for a peer that stopped responding.
    pub fn fields(&self) -> Value {
        json!({ "peer": self.peer.to_string(), "held": self.held, "rerun": self.rerun })
    }
}

impl Summary {
    /// Removes chunks from those that were tried again, because they failed in the end.
    pub fn without(self, failed: &IntervalSet) -> Summary {
        Summary { retried: self.retried.difference(failed), ..self }
    }

    /// Formats the summary of a run as a few lines of text. The failed chunks are listed elsewhere.
    pub fn text(&self, end: &End, me: NodeId, took: Duration) -> String {
        let chunks = end.progress.chunks;
        let failed = end.progress.given_up;
        let chunks = match count(chunks.into(), "chunk") {
            all if failed == 0 => all,
            all => format!("{} of {all} done", chunks.saturating_sub(failed)),
        };
        let mut text = format!("essaim: {chunks} in {:.2} s", took.as_secs_f64());
        if failed < end.progress.chunks {
            text.push_str(&format!(", {}", workers(end, me)));
        }
        if self.combined > 0 {
            text.push_str(&format!(", combined in {}", count(self.combined.into(), "chunk")));
        }
        if self.earlier > 0 {
            let earlier = count(self.earlier.into(), "chunk");
            text.push_str(&format!("\n  the time does not include {earlier} of an earlier run"));
        }
        if let Some(bottleneck) = &self.bottleneck {
            text.push_str(&format!("\n  {bottleneck}"));
        }
        if let Some(checks) = checks(&end.progress.checks, end.progress.chunks) {
            text.push_str(&format!("\n  {checks}"));
        }
        text.extend(
            bound_lines(&self.bound, &self.earlier_bound).map(|line| format!("\n  {line}")),
        );
        let is_peer = |id: &NodeId| matches!(Worker::from(*id), Worker::Node(node) if node != me);
        if self.trusts_all && end.progress.by.keys().any(is_peer) {
            text.push_str("\n  results of other machines were not checked (--trust own)");
        }
        for lost in &self.lost {
            text.push_str(&format!(
                "\n  machine {} stopped answering while it had {}",
                peer_label(&lost.peer),
                lost.unfinished()
            ));
        }
        let retried = self.retried.len() + self.retried_combines;
        if retried > 0 {
            let retried = count(retried, "chunk");
            text.push_str(&format!("\n  {retried} failed at first, and passed when tried again"));
        }
        if let Some(line) = &self.saved.line {
            text.push_str(&format!("\n  {line}"));
        }
        text
    }

    /// Returns the summary of a run as JSON fields. `job_took` is the time since the job was
    /// submitted.
    pub fn fields(&self, end: &End, me: NodeId, took: Duration, job_took: Duration) -> Value {
        let by: Map<_, _> = end
            .progress
            .by
            .iter()
            .map(|(node, chunks)| (node.to_string(), json!(chunks)))
            .collect();
        let lost: Vec<_> = self.lost.iter().map(LostPeer::fields).collect();
        json!({
            "chunks": end.progress.chunks,
            "seconds": took.as_secs_f64(),
            "job_seconds": job_took.as_secs_f64(),
            "by": by,
            "reused": reused(end),
            "earlier": self.earlier,
            "failed": end.progress.given_up,
            "me": me.to_string(),
            "lost": lost,
            "retried": self.retried.len() + self.retried_combines,
            "combined": self.combined,
            "bottleneck": self.bottleneck,
            "checked": end.progress.checks.checked,
            "run_again": end.progress.checks.again,
            "bound": bound_fields(&self.bound),
            "earlier_bound": bound_fields(&self.earlier_bound),
            "saved_bytes": self.saved.bytes,
            "wrong_peers": end.progress.checks.wrong_peers,
            "messages_out": end.traffic.messages_out,
            "bytes_out": end.traffic.bytes_out,
            "messages_in": end.traffic.messages_in,
            "bytes_in": end.traffic.bytes_in,
        })
    }
}

/// Describes the checks of peers' results: their number, their cost, and the errors found. Returns
/// `None` if nothing was checked.
fn checks(checks: &Checks, chunks: u32) -> Option<String> {
    let Checks { checked, again, held: _, wrong_peers } = *checks;
    let mut parts = Vec::new();
    if checked > 0 {
        parts.push(format!("{checked} checked"));
    }
    if wrong_peers > 0 {
        parts.push(format!("{} with wrong results found", count(wrong_peers, "machine")));
    }
    if again > 0 {
        parts.push(format!("{} run again", count(again, "chunk")));
    }
    if checked + again > 0 {
        let more = 100.0 * (checked + again) as f64 / f64::from(chunks.max(1));
        parts.push(format!("+{more:.0} % work"));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Lists the peers that worked on a run, and how many chunks each of them ran.
fn workers(end: &End, me: NodeId) -> String {
    let mut others: Vec<_> = end.progress.by.iter().filter(|(node, _)| **node != me).collect();
    others.sort_by_key(|(_, chunks)| Reverse(**chunks));
    let mut names: Vec<String> =
        others.iter().map(|(node, chunks)| format!("{} {chunks}", peer_label(node))).collect();
    if names.len() > MAX_NAMED {
        let more = names.split_off(MAX_NAMED - 1).len();
        names.push(format!("{more} more"));
    }
    let own = end.progress.by.get(&me).copied().unwrap_or(0);
    let reused = reused(end);
    let has_volunteers = others.iter().any(|(id, _)| Worker::from(**id) == Worker::Tabs);
    let who = match (others.len() as u64, has_volunteers) {
        (1, true) => "volunteers".to_owned(),
        (all, true) => format!("{}, volunteers", count(all - 1, "other machine")),
        (all, false) => count(all, "other machine"),
    };
    let here = if has_volunteers { "this machine" } else { "this one" };
    let mut text = match (names.len(), own) {
        (0, 0) if reused > 0 => "none of them run again".to_owned(),
        (0, _) if reused > 0 => format!("by this machine: {own}"),
        (0, _) => "all by this machine".to_owned(),
        (1, 0) if has_volunteers && reused == 0 => "all by volunteers".to_owned(),
        (_, 0) => format!("by {who}: {}", names.join(", ")),
        _ => format!("by {who} and {here}: {}, this machine {own}", names.join(", ")),
    };
    if reused > 0 && reused < end.progress.chunks.saturating_sub(end.progress.given_up) {
        text.push_str(&format!(", run before {reused}"));
    }
    text
}

/// Returns the number of chunks whose results were taken from an earlier job.
fn reused(end: &End) -> u32 {
    let run = end.progress.by.values().sum::<u32>() + end.progress.given_up;
    end.progress.sealed.saturating_sub(run)
}
