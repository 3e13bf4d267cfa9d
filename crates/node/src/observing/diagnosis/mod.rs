//! Diagnosis: finds the reasons why a job or a chunk does not finish. The causes follow from the
//! author's [`Evidence`] and from the core's view of the members. The first finding is the nearest
//! cause.

mod evidence;
mod finding;
pub mod standby;

use std::time::Duration;

use coordinator_free::io::{ChunkView, Holder, MemberView};
use essaim_jobs::{Diagnostic, NodeId};
use essaim_net::RefusedPeer;
use tokio::time::Instant;

use self::standby::StandbyNotice;
use crate::tuning::TUNING;

pub use evidence::Evidence;
pub use finding::{Cause, Finding};

/// Maximum number of reasons reported by one diagnosis.
pub const FINDINGS: usize = 12;
/// Maximum number of peers of other versions in one diagnosis. Anybody can invent peers.
const REFUSED: usize = 4;
/// Silence after which a member is alive only for the sake of its chunks.
const AWAITED: Duration = Duration::from_secs(6);

/// State of a job at one moment, used to explain why the job is not finished.
pub struct Diagnosis<'a> {
    /// Identifier of this node, which is the author's node.
    pub me: NodeId,
    /// True if this node is configured to run chunks.
    pub lends: bool,
    /// True if this node has compiled the job's program.
    pub ready: bool,
    /// Number of peers that must run each chunk before its output is final. It is 1 if only a share
    /// of the results is checked.
    pub copies: u8,
    /// Members of the job, this node included.
    pub members: &'a [MemberView],
    /// Chunks whose results have not been confirmed by enough members yet. Each chunk comes with
    /// the members that have sent a result.
    pub half_heard: &'a [(u32, Vec<NodeId>)],
    /// Function that returns the chunks that a member still has to run.
    pub open: &'a dyn Fn(NodeId) -> Vec<u32>,
    /// Function that returns true if a chunk's output is final (sealed).
    pub sealed: &'a dyn Fn(u32) -> bool,
    /// Function that returns true if a chunk has failed and will not run again. Such a chunk is
    /// sealed, too.
    pub given_up: &'a dyn Fn(u32) -> bool,
    /// Number of peers connected to this node.
    pub connected: usize,
    /// Peers with another protocol number, the newest last.
    pub refused: &'a [RefusedPeer],
    /// Recorded events that may explain why the job is not finished, such as failed chunks.
    pub evidence: &'a Evidence,
    /// Time at which the job is diagnosed.
    pub now: Instant,
}

/// State of a chunk after its latest failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The chunk still needs a result.
    Open,
    /// A peer has run the chunk successfully.
    Passed,
    /// The chunk will not run again.
    GivenUp,
}

impl Diagnosis<'_> {
    /// Returns the reasons why the job is not finished.
    pub fn of_job(&self) -> Vec<Finding> {
        let mut found = self.failures(Fate::Open);
        found.extend(self.unverified(None));
        found.extend(self.late());
        let stuck = self.able().all(|member| self.is_busy(member));
        if stuck {
            found.extend(self.no_worker());
        } else if found.is_empty() {
            found.push(Finding {
                number: Some(self.able().count() as u64),
                ..Finding::of(Cause::GoesOn)
            });
        }
        if !stuck {
            found.extend(self.on_standby());
        }
        found.extend(self.failures(Fate::GivenUp));
        found.extend(self.failures(Fate::Passed));
        found.truncate(FINDINGS);
        found
    }

    /// Returns the reasons why one chunk is not finished.
    pub fn of_chunk(&self, chunk: u32, view: &ChunkView) -> Vec<Finding> {
        let fate = self.fate(chunk);
        let mut found: Vec<Finding> = self.failures(fate);
        found.retain(|found| found.chunk == Some(chunk));
        if fate == Fate::GivenUp {
            // The failure may be older than the evidence.
            return if found.is_empty() { vec![Finding::of_given_up(chunk)] } else { found };
        }
        if view.sealed {
            found.insert(0, Finding { chunk: Some(chunk), ..Finding::of(Cause::Done) });
            return found;
        }
        let stuck = self.able().next().is_none();
        if let Some((_, voters)) = self.half_heard.iter().find(|(half, _)| *half == chunk) {
            let held_back = || self.of_voters(Cause::HeldBack, voters);
            found.push(self.unverified(Some(chunk)).unwrap_or_else(held_back));
        }
        let others = view.holders.iter().filter(|holder| !stuck || holder.node != self.me);
        found.extend(
            others
                .filter(|holder| !holder.done || self.copies < 2)
                .map(|holder| self.held(chunk, *holder)),
        );
        if found.iter().any(|found| found.cause != Cause::Queued) {
            // Any other cause says more than a place in a queue.
            found.retain(|found| found.cause != Cause::Queued);
        } else if stuck {
            found = self.no_worker();
        }
        if found.is_empty() {
            found.push(Finding { number: Some(0), ..Finding::of(Cause::Queued) });
        }
        found.iter_mut().for_each(|found| found.chunk = Some(chunk));
        found.truncate(FINDINGS);
        found
    }

    /// Returns the members of the job that can run a chunk now.
    fn able(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| member.alive && member.load.threads > 0)
    }

    /// True if a member has reported that other jobs keep it from starting a chunk.
    fn is_busy(&self, member: &MemberView) -> bool {
        self.evidence.notice_of(&member.node).is_some_and(|notice| notice.cause == Cause::Busy)
    }

    /// Returns the time since a member last finished a chunk. The member's records do not show a
    /// chunk that was sealed at once, so the time of the seal counts too.
    fn behind(&self, member: &MemberView) -> Duration {
        let sealed = self.evidence.last_seals.get(&member.node);
        let since = sealed.map(|at| self.now.saturating_duration_since(*at));
        since.map_or(member.behind, |since| since.min(member.behind))
    }

    /// Describes the state of a chunk (queued, running or finished) on one member.
    fn held(&self, chunk: u32, holder: Holder) -> Finding {
        let peer = holder.node;
        if let Some((notice, at)) = self.evidence.standby.get(&peer) {
            return self.of_notice(peer, notice, *at);
        }
        let member = self.members.iter().find(|member| member.node == peer);
        let behind = member.map_or(Duration::ZERO, |member| self.behind(member));
        let cause = match holder {
            Holder { done: true, .. } => Cause::Collecting,
            Holder { running: true, .. } if behind >= TUNING.long_chunk => Cause::LongRunning,
            Holder { running: true, .. } => Cause::Running,
            _ => Cause::Queued,
        };
        let number = member.map(|member| member.held.saturating_sub(member.done));
        let seconds = (cause == Cause::LongRunning).then_some(behind.as_secs());
        let words = self.slowness(peer);
        Finding {
            chunk: Some(chunk),
            number,
            seconds,
            words,
            ..Finding::of(cause).at(peer, self.me)
        }
    }

    /// Explains why a node works slowly, if it is silent, or if other programs use its machine.
    fn slowness(&self, node: NodeId) -> Option<String> {
        if let Some(member) =
            self.able().find(|member| member.node == node && member.silent >= AWAITED)
        {
            let seconds = member.silent.as_secs();
            return Some(format!(
                "it has not answered for {seconds} s, and gets up to ten minutes because its work would be lost"
            ));
        }
        let is_slowed = self.evidence.slowed.contains(&node);
        is_slowed.then(|| StandbyNotice::slowed().text.message)
    }

    /// Returns one finding per failed chunk with the given fate.
    fn failures(&self, fate: Fate) -> Vec<Finding> {
        let mut failed = self.evidence.latest_failures();
        failed.retain(|failed| self.fate(failed.chunk) == fate);
        let passed = fate == Fate::Passed;
        let given_up = fate == Fate::GivenUp;
        let of_failed = |failed| self.evidence.of_failed(failed, self.me, self.now);
        failed.into_iter().map(|failed| Finding { passed, given_up, ..of_failed(failed) }).collect()
    }

    fn fate(&self, chunk: u32) -> Fate {
        match ((self.sealed)(chunk), (self.given_up)(chunk)) {
            (_, true) => Fate::GivenUp,
            (true, false) => Fate::Passed,
            (false, false) => Fate::Open,
        }
    }

    /// Reports chunks whose results cannot be verified yet, because too few members are available.
    /// The first of them is named, or the chunk `only`.
    fn unverified(&self, only: Option<u32>) -> Option<Finding> {
        let waits = |(_, voters): &&(u32, Vec<NodeId>)| {
            self.able().all(|member| voters.contains(&member.node))
        };
        let waiting: Vec<_> = self.half_heard.iter().filter(waits).collect();
        let named = |(chunk, _): &&&(u32, Vec<NodeId>)| only.is_none_or(|only| only == *chunk);
        let (chunk, voters) = waiting.iter().find(named)?;
        let text = format!("{} of them waiting", waiting.len());
        Some(Finding {
            chunk: Some(*chunk),
            number: Some(self.copies.into()),
            words: Some(text),
            ..self.of_voters(Cause::WaitsForVerifier, voters)
        })
    }

    /// Creates a finding that names the members that have sent a result of a chunk.
    fn of_voters(&self, cause: Cause, voters: &[NodeId]) -> Finding {
        let peers = voters.iter().map(ToString::to_string).collect();
        Finding { peers, here: voters.first() == Some(&self.me), ..Finding::of(cause) }
    }

    /// Reports members that have not finished a chunk for a long time.
    fn late(&self) -> impl Iterator<Item = Finding> {
        let late = self.able().filter(|member| {
            (self.behind(member) >= TUNING.long_chunk || member.silent >= AWAITED)
                && !self.evidence.standby.contains_key(&member.node)
        });
        late.map(|member| {
            let open = (self.open)(member.node);
            let running = member.load.running as usize;
            let cause = if running > 0 { Cause::LongRunning } else { Cause::Preparing };
            Finding {
                // A member that holds more chunks than it runs does not say which ones are running.
                chunk: if open.len() <= running { open.first().copied() } else { None },
                number: Some(member.held.saturating_sub(member.done)),
                seconds: Some(self.behind(member).as_secs()),
                words: self.slowness(member.node),
                ..Finding::of(cause).at(member.node, self.me)
            }
        })
    }

    /// Returns the reasons why no member is running any chunks.
    fn no_worker(&self) -> Vec<Finding> {
        let mut found: Vec<Finding> = self.on_standby().collect();
        let on_standby = |node: &NodeId| self.evidence.standby.contains_key(node);
        let coming = self.members.iter().filter(|member| member.alive && member.node != self.me);
        found.extend(coming.filter(|member| !on_standby(&member.node)).map(|member| {
            let seconds = Some(member.behind.as_secs()).filter(|seconds| *seconds > 0);
            Finding { seconds, ..Finding::of(Cause::Preparing).at(member.node, self.me) }
        }));
        if self.lends && !self.ready && !on_standby(&self.me) {
            found.push(Finding::of(Cause::Preparing).at(self.me, self.me));
        }
        if found.iter().all(|found| found.cause == Cause::OtherVersion) {
            found.push(Finding {
                number: Some(self.connected as u64),
                ..Finding::of(Cause::NoPeers)
            });
        }
        found
    }

    /// Reports the peers that do not take part in the job. Some have sent a notice, and others run
    /// another version of essaim.
    fn on_standby(&self) -> impl Iterator<Item = Finding> {
        let notices = self.evidence.standby.iter();
        let notices = notices.map(|(peer, (notice, at))| self.of_notice(*peer, notice, *at));
        notices.chain(self.refused.iter().rev().take(REFUSED).map(|peer| self.of_refused(peer)))
    }

    fn of_refused(&self, peer: &RefusedPeer) -> Finding {
        let Diagnostic { message, hint } = peer.version.refusal("it");
        Finding {
            words: Some(message),
            hint: Some(hint),
            number: peer.version.protocol().map(u64::from),
            ..Finding::of(Cause::OtherVersion).at(peer.node, self.me)
        }
    }

    fn of_notice(&self, peer: NodeId, notice: &StandbyNotice, at: Instant) -> Finding {
        let Diagnostic { message, hint } = &notice.text;
        let seconds = Some(self.now.saturating_duration_since(at).as_secs());
        Finding {
            words: Some(message.clone()),
            hint: Some(hint.clone()).filter(|hint| !hint.is_empty()),
            seconds,
            ..Finding::of(notice.cause).at(peer, self.me)
        }
    }
}

#[cfg(test)]
mod tests;
