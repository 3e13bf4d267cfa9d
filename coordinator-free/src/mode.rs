//! Modes of a job: members talk to the author's node alone, or to one another.
//!
//! While the author's node is there, it hands out all work, and its [`Heartbeat`] says so. A member that gets no such
//! heartbeat gossips with its group: the author is gone, or has more members than it can serve.
//! `member/modes.rs` carries out the changes.

use std::time::Duration;

use essaim_jobs::NodeId;

use crate::config::Tuning;
use crate::message::{Heartbeat, initials};

/// Time by which a heartbeat may be late before the member asks for one.
const LATE: Duration = Duration::from_millis(1_500);
/// Number of intervals between heartbeats for which one of them holds.
const VALID_HEARTBEATS: u32 = 5;
/// Number of times that the pause between unanswered questions to the author doubles.
const MOST_DOUBLINGS: u32 = 3;

/// Way in which a member takes part in its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The author's node hands out all work. A member sends to it alone, and watches nobody else.
    Dispatched,
    /// Dispatching has just ended. Nobody takes chunks over until the fellows have said what they hold.
    Meeting { since: Duration },
    /// Members send their records to their groups, and watch one another.
    Gossiping,
}

/// Latest heartbeat of the author's node.
#[derive(Clone, Copy, Debug)]
struct Latest {
    /// Version number of the record in it.
    seq: u64,
    arrived: Duration,
    fellows: u64,
    is_dispatching: bool,
}

/// Knowledge of a member from the heartbeats of the author's node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Following {
    latest: Option<Latest>,
    /// Value of [`Heartbeat::fellows`] when the author last sent the records of the group.
    known_fellows: Option<u64>,
    /// Its value at the latest question. An answer may be older than a heartbeat that has overtaken it.
    asked_fellows: Option<u64>,
    /// Checksum of the fellows that this member knew after the latest answer. It never matches the author's
    /// while this member keeps a record that the author has dropped.
    held_fellows: Option<u64>,
    /// Earliest time of the next question to the author.
    ask_at: Duration,
    /// Number of consecutive questions without an answer.
    unanswered: u32,
}

impl Following {
    /// Records a heartbeat. Returns false if a later one has arrived before.
    pub(crate) fn on_heartbeat(&mut self, now: Duration, heartbeat: &Heartbeat) -> bool {
        let seq = heartbeat.record.body.seq;
        if self.latest.is_some_and(|latest| latest.seq > seq) {
            return false;
        }
        let Heartbeat { fellows, is_dispatching, .. } = *heartbeat;
        // An author that has restarted answers with fewer fellows than were asked for, and may then find the same again.
        self.known_fellows.take_if(|known| *known != fellows);
        self.asked_fellows.take_if(|asked| *asked != fellows);
        self.latest = Some(Latest { seq, arrived: now, fellows, is_dispatching });
        true
    }

    /// Records that the author has answered a digest with the records of this member's group. `held_fellows` is the
    /// [`checksum`] of the group as this member now knows it.
    pub(crate) fn on_answer(&mut self, held_fellows: u64) {
        // The answer may be a late one to an earlier question. If the next one changes nothing, it was complete.
        let is_confirmed = self.held_fellows.replace(held_fellows) == Some(held_fellows);
        let is_right = self.asked_fellows == Some(held_fellows);
        self.known_fellows = self.asked_fellows.filter(|_| is_confirmed || is_right);
        self.unanswered = 0;
    }

    /// Records that this member lacks records of its group.
    pub(crate) fn forget_fellows(&mut self) {
        self.known_fellows = None;
        self.held_fellows = None;
    }

    /// True if a recent heartbeat has said that the author's node hands out all work.
    pub(crate) fn is_dispatched(&self, now: Duration, tuning: &Tuning) -> bool {
        let valid_for = tuning.author_heartbeat * VALID_HEARTBEATS;
        self.latest.is_some_and(|latest| latest.is_dispatching && now < latest.arrived + valid_for)
    }

    /// True if the author's next heartbeat is overdue.
    pub(crate) fn is_late(&self, now: Duration, tuning: &Tuning) -> bool {
        self.latest.is_some_and(|latest| now >= latest.arrived + tuning.author_heartbeat + LATE)
    }

    /// True if this member should send the author a digest now: its heartbeat is late, or the group has changed.
    pub(crate) fn begin_question(&mut self, now: Duration, tuning: &Tuning) -> bool {
        let Some(latest) = self.latest else { return false };
        let is_late = self.is_late(now, tuning);
        let has_changed = ![self.known_fellows, self.held_fellows].contains(&Some(latest.fellows));
        let is_due = (is_late || has_changed) && now >= self.ask_at;
        if is_due {
            self.ask_at = now + tuning.digest_gap * (1 << self.unanswered.min(MOST_DOUBLINGS));
            self.unanswered += 1;
            self.asked_fellows = Some(latest.fellows);
        }
        is_due
    }
}

/// Returns the value of [`Heartbeat::fellows`] for the `members` of a group, without the author's node.
pub(crate) fn checksum<'a>(members: impl IntoIterator<Item = &'a NodeId>) -> u64 {
    let numbers = members.into_iter().map(|node| u64::from_le_bytes(initials(node)));
    numbers.fold(0, u64::wrapping_add)
}
