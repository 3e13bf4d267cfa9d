//! Reasons why the nodes of a run do not work yet, or work slowly.

use std::collections::{BTreeMap, BTreeSet};

use essaim_jobs::NodeId;
use essaim_node::{Cause, Progress, StandbyNotice, Worker};
use essaim_service::report::format::count;
use essaim_service::report::labels::peer_label;
use serde_json::{Value, json};

/// Maximum number of peers whose delays are described.
const MAX_NAMED: usize = 4;

/// Reasons why the nodes of a run do not work yet, or work slowly.
#[derive(Clone, Debug, Default)]
pub struct Delays {
    /// Reason why this machine does not work on the job yet.
    pub here: Option<StandbyNotice>,
    /// Peers that do not work on the job at the moment, each with the reason.
    peers: BTreeMap<NodeId, StandbyNotice>,
    /// Nodes that work slowly, because other programs use their machines. Nodes that seem dead do
    /// not count.
    slowed: BTreeSet<NodeId>,
}

impl Delays {
    /// Adds the delays of one job of the run. `me` is this node.
    pub fn add(&mut self, progress: Progress, me: NodeId) {
        for (node, notice) in progress.standby {
            if node == me {
                self.here = Some(notice);
            } else {
                self.peers.insert(node, notice);
            }
        }
        let members = progress.view.iter().flat_map(|view| &view.members);
        let alive = members.filter(|member| member.alive).map(|member| member.node);
        self.slowed.extend(alive.filter(|node| progress.slowed.contains(node)));
    }

    /// Returns the number of peers that are about to work on the job.
    pub fn preparing(&self) -> usize {
        self.peers.values().filter(|notice| notice.cause == Cause::Preparing).count()
    }

    /// True if a peer has said that it does not work on the job, and is not about to.
    pub(crate) fn refuses(&self, peer: &NodeId) -> bool {
        self.peers.get(peer).is_some_and(|notice| notice.cause != Cause::Preparing)
    }

    /// Returns the reason why invited browsers do not work on the job.
    pub fn of_browsers(&self) -> Option<&StandbyNotice> {
        self.peers
            .iter()
            .find(|(peer, _)| Worker::from(**peer) == Worker::Tabs)
            .map(|(_, notice)| notice)
    }

    /// Returns the number of nodes that work slowly, because other programs use their machines.
    pub fn slowed(&self) -> usize {
        self.slowed.len()
    }

    /// Describes each delay in a line, such as `machine 1a2b3c4d@lab-3: paused by its owner`.
    pub fn lines(&self) -> Vec<String> {
        let here = self.here.iter().map(|notice| format!("this machine: {}", summary(notice)));
        let peers = self.peers.iter().take(MAX_NAMED);
        let peers = peers.map(|(peer, notice)| {
            let kind = if Worker::from(*peer) == Worker::Tabs { "" } else { "machine " };
            format!("{kind}{}: {}", peer_label(peer), summary(notice))
        });
        let more = self.peers.len().saturating_sub(MAX_NAMED);
        let more =
            (more > 0).then(|| format!("{} not working yet", count(more as u64, "more machine")));
        here.chain(peers).chain(more).collect()
    }

    /// Returns the delays as the rest of a message, with a line break before each line.
    pub fn as_rest(&self) -> String {
        self.lines().iter().map(|line| format!("\n  {line}")).collect()
    }

    /// Returns the delays as JSON: one object per peer, and one for this machine without a name.
    pub fn fields(&self) -> Value {
        let here = self.here.iter().map(|notice| (None, notice));
        let peers = self.peers.iter().map(|(peer, notice)| (Some(peer.to_string()), notice));
        let fields = |(peer, notice): (Option<String>, &StandbyNotice)| {
            let message = &notice.text.message;
            json!({ "peer": peer, "cause": notice.cause, "message": message })
        };
        here.chain(peers).map(fields).collect()
    }
}

/// Returns what one of the peers that are about to work on the job is doing.
pub fn preparation(delays: &Delays) -> Option<&str> {
    delays.peers.values().find(|notice| notice.cause == Cause::Preparing).map(summary)
}

/// Returns the first line of a notice. The error message of a compiler can have several lines.
pub fn summary(notice: &StandbyNotice) -> &str {
    notice.text.message.lines().next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use coordinator_free::{Checks, Load, MemberView, View};
    use essaim_jobs::Diagnostic;

    use super::*;

    #[test]
    fn delays_are_described_by_node() {
        let notice = |cause, message: &str| StandbyNotice::new(cause, Diagnostic::new(message, ""));
        let me = NodeId([0; 32]);
        let mut standby = vec![(me, notice(Cause::Preparing, "compiling\n  for long"))];
        standby.extend((1..=6).map(|n| (NodeId([n; 32]), notice(Cause::Paused, "paused"))));
        let mut delays = Delays::default();
        delays.add(Progress { standby, ..Progress::default() }, me);
        assert_eq!(delays.preparing(), 0, "this machine is no peer");
        let lines = delays.lines();
        assert_eq!((lines.len(), lines[0].as_str()), (6, "this machine: compiling"));
        assert_eq!(
            (&*lines[1], &*lines[5]),
            ("machine 01010101: paused", "2 more machines not working yet")
        );
        assert_eq!(delays.fields()[1]["cause"], "paused");
    }

    #[test]
    fn a_silent_peer_is_not_busy() {
        let member = |n, alive| MemberView {
            node: NodeId([n; 32]),
            load: Load::default(),
            held: 0,
            done: 0,
            alive,
            silent: Duration::ZERO,
            behind: Duration::ZERO,
        };
        let members = vec![member(0, true), member(1, false)];
        let view =
            View { sealed: 0, chunks: 9, rejected: 0, kept: 0, members, checks: Checks::default() };
        let slowed = [0, 1].map(|n| NodeId([n; 32])).into();
        let mut delays = Delays::default();
        let progress = Progress { view: Some(view), slowed, ..Progress::default() };
        delays.add(progress, NodeId([0; 32]));
        assert_eq!(delays.slowed(), 1);
    }
}
