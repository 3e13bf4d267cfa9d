//! Standby notices, which tell a job's author why a node does not work on the job yet, or why it
//! works slowly.
//!
//! [`SentNotices`] remembers the notices already sent, so that each one is sent once.

use std::collections::VecDeque;
use std::fmt::Display;

use bytesize::ByteSize;
use essaim_jobs::{Diagnostic, JobId, NodeId};
use essaim_store::NoRoom;
use essaim_worker::{Compilation, Shortage};
use tokio::time::Instant;

use super::finding::{Cause, bounded};
use crate::tuning::TUNING;
use crate::wire::Direct;

/// Maximum number of remembered reasons for not working on a job.
const REMEMBERED: usize = 256;

/// Explanation of a delay by other programs on a node's machine.
const CROWDED: &str = "the machine is busy with other things";
/// Step in which the progress of a compilation is reported, in percent. Each step is a message.
const PERCENT_STEP: u8 = 10;

/// Reason why a node does not work on a job, or works slowly.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StandbyNotice {
    /// Machine-readable reason why the node does not work on the job, or works slowly.
    pub cause: Cause,
    /// Human-readable explanation for the user who submitted the job.
    pub text: Diagnostic,
}

impl StandbyNotice {
    /// Creates a notice that a node does not work on a job. Its text is cut to a maximum length,
    /// and made safe to print on a terminal.
    pub fn new(cause: Cause, text: Diagnostic) -> StandbyNotice {
        StandbyNotice { cause, text: bounded(text) }
    }

    /// Works as [`StandbyNotice::new`] does, with the two parts of the text.
    pub(crate) fn of(cause: Cause, message: impl Display, hint: impl Display) -> StandbyNotice {
        StandbyNotice::new(cause, Diagnostic::new(message, hint))
    }

    /// Creates a notice that a node is fetching the program and the data of a job, which have
    /// `bytes` bytes in total.
    pub fn fetching(bytes: u64) -> StandbyNotice {
        let message = format!("fetching the program and its data ({})", size(bytes));
        let hint = "wait; the option --upload of this machine may limit the rate";
        StandbyNotice::of(Cause::Preparing, message, hint)
    }

    /// Creates a notice that a node is transferring heavy blobs, if `here` of their `all` bytes have arrived.
    pub(crate) fn transferring(what: &str, here: u64, all: u64) -> Option<StandbyNotice> {
        let percent = (here * 100).checked_div(all)? as u8 / PERCENT_STEP * PERCENT_STEP;
        let message = format!("fetching {what} ({}): {percent} %", size(all));
        Some(StandbyNotice::of(Cause::Preparing, message, "wait: a file is sent to a machine once"))
    }

    /// Creates a notice that a node has too little disk space for `what`.
    pub(crate) fn no_room(what: &str, NoRoom { bytes, left }: NoRoom) -> StandbyNotice {
        let message = format!("it has room for {}, and {what} need {}", size(left), size(bytes));
        StandbyNotice::of(Cause::DiskFull, message, "make room on its disk, or raise --disk there")
    }

    /// Creates a notice that the chunks of a job wait for a resource that other jobs have.
    pub(crate) fn waiting(shortage: Shortage) -> StandbyNotice {
        let add = "wait, or add machines";
        let (what, hint) = match shortage {
            Shortage::Memory(bytes) => (
                format!("{} of memory", size(bytes)),
                "wait, or give the job a lower --memory, or lend more with --memory there",
            ),
            Shortage::Gpus => {
                let message = "waiting for GPUs, which other jobs or programs use";
                return StandbyNotice::of(Cause::Busy, message, add);
            }
            Shortage::Cores => ("cores".to_owned(), add),
        };
        StandbyNotice::of(Cause::Busy, format!("waiting for {what}, which other jobs use"), hint)
    }

    /// Creates a notice that a node is compiling a program of `bytes` bytes. `is_crowded` is true
    /// if other programs use the node's machine.
    pub fn compiling(bytes: u64, state: Compilation, is_crowded: bool) -> StandbyNotice {
        let mut message = format!("compiling the program ({}), once per machine", size(bytes));
        if let Some(percent) = state.percent {
            message += &format!(": {} %", percent / PERCENT_STEP * PERCENT_STEP);
        }
        if is_crowded {
            message += &format!("; {CROWDED}");
        }
        let hint = "wait: the next job with this program starts at once";
        StandbyNotice::of(Cause::Preparing, message, hint)
    }

    /// Creates a notice that a node works on a job slowly, because other programs use its machine.
    pub fn slowed() -> StandbyNotice {
        StandbyNotice::of(Cause::Slowed, CROWDED, "wait, or add machines")
    }
}

/// Formats a number of bytes.
fn size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

/// Creates the message that tells an author why this node does not work on a job. Without a notice,
/// the message says that this node works on the job again.
pub fn message(job: JobId, notice: Option<&StandbyNotice>) -> Direct {
    let (reason, Diagnostic { message, hint }) =
        notice.map_or_else(Default::default, |notice| (notice.cause.name(), notice.text.clone()));
    Direct::Standby {
        job,
        reason: reason.try_into().unwrap_or_default(),
        message: message.try_into().unwrap_or_default(),
        hint: hint.try_into().unwrap_or_default(),
    }
}

/// Latest reason given to an author for not working on a job.
#[derive(Debug)]
struct SentNotice {
    author: NodeId,
    job: JobId,
    notice: Option<StandbyNotice>,
    /// Time at which the reason was sent. `None` if the author may have forgotten it.
    at: Option<Instant>,
}

/// Reasons already given to authors for not working on their jobs. The oldest come first.
#[derive(Debug, Default)]
pub struct SentNotices(VecDeque<SentNotice>);

impl SentNotices {
    /// Returns true if it is time to send a job's author a reason for not working on the job. A due
    /// notice counts as sent from then on. A notice is due if it differs from the last one, or if
    /// the last one was sent at least 30 s ago.
    pub fn is_news(
        &mut self,
        author: NodeId,
        job: JobId,
        notice: Option<&StandbyNotice>,
        now: Instant,
    ) -> bool {
        let known = self.0.iter().position(|sent| sent.author == author && sent.job == job);
        if let Some(sent) = known.and_then(|at| self.0.get(at)) {
            // A node that works again also shows it by its results.
            let is_recent = sent.notice.is_none()
                || sent.at.is_some_and(|at| {
                    now.saturating_duration_since(at) < TUNING.repeat_notice_after
                });
            if sent.notice.as_ref() == notice && is_recent {
                return false;
            }
        } else if notice.is_none() {
            return false;
        }
        known.map(|at| self.0.remove(at));
        if self.0.len() == REMEMBERED {
            self.0.pop_front();
        }
        self.0.push_back(SentNotice { author, job, notice: notice.cloned(), at: Some(now) });
        true
    }

    /// Makes the reasons given to an author due again. The author has forgotten them if it was
    /// disconnected.
    pub fn repeat(&mut self, author: NodeId) {
        self.0.iter_mut().filter(|sent| sent.author == author).for_each(|sent| sent.at = None);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_same_notice_is_sent_once_and_again_after_30_seconds() {
        let mut sent = SentNotices::default();
        let now = Instant::now();
        let author = NodeId([1; 32]);
        let job = JobId([2; 32]);
        let paused = StandbyNotice::new(Cause::Paused, Diagnostic::new("paused", ""));
        let full = StandbyNotice::new(Cause::DiskFull, Diagnostic::new("full", ""));
        let mut is_sent = |notice: Option<&StandbyNotice>, seconds| {
            sent.is_news(author, job, notice, now + Duration::from_secs(seconds))
        };
        assert!(!is_sent(None, 0), "a node that was never on standby has nothing to take back");
        assert!(is_sent(Some(&paused), 0));
        assert!(!is_sent(Some(&paused), 29));
        assert!(is_sent(Some(&paused), 31));
        assert!(is_sent(Some(&full), 32));
        assert!(is_sent(None, 33));
        assert!(!is_sent(None, 100));
        assert!(is_sent(Some(&full), 101));
        // An author that was disconnected has forgotten the notice.
        sent.repeat(author);
        let mut is_sent =
            |seconds| sent.is_news(author, job, Some(&full), now + Duration::from_secs(seconds));
        assert!(is_sent(102) && !is_sent(103));
    }

    #[test]
    fn a_compilation_is_reported_in_steps() {
        let text = |percent, is_crowded| {
            StandbyNotice::compiling(25 << 20, Compilation { percent }, is_crowded).text.message
        };
        assert_eq!(
            text(Some(49), false),
            "compiling the program (25.0 MiB), once per machine: 40 %"
        );
        assert_eq!(text(Some(40), false), text(Some(49), false), "no news");
        assert!(
            text(None, true).ends_with("once per machine; the machine is busy with other things")
        );
    }

    #[test]
    fn the_oldest_notice_is_forgotten_first() {
        let mut sent = SentNotices::default();
        let now = Instant::now();
        let busy = StandbyNotice::new(Cause::Busy, Diagnostic::new("busy", ""));
        for n in 0..1_000_u32 {
            let mut author = NodeId([0; 32]);
            author.0[..4].copy_from_slice(&n.to_be_bytes());
            assert!(sent.is_news(author, JobId([2; 32]), Some(&busy), now));
        }
        assert_eq!(sent.0.len(), REMEMBERED);
    }
}
