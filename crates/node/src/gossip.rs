//! Checks gossip messages before this node forwards them to other peers.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use coordinator_free::Message;
use coordinator_free::message::MESSAGE_BYTES;
use essaim_jobs::{JobId, decode};
use essaim_net::{Topic, Verdict};

use super::tuning::TUNING;
use super::wire::{ANNOUNCEMENT_BYTES, Announcement, AnnouncementError, AuthorLocation};

/// Maximum number of jobs whose latest forwarded announcement is remembered.
const MAX_JOBS: usize = 4_096;

/// Filter for gossip messages. It stops recorded announcements that somebody publishes again and
/// again: each is large, and would reach every node of the swarm.
pub struct GossipFilter {
    /// Identifier of the swarm.
    swarm: [u8; 32],
    /// True if the swarm is private. Only then are native jobs forwarded.
    is_private: bool,
    /// Latest forwarded announcement of each job, for at most [`MAX_JOBS`] jobs.
    forwarded: Mutex<HashMap<JobId, Forwarded>>,
    /// Number of forwarded announcements.
    count: AtomicU64,
}

/// Announcement that was forwarded.
struct Forwarded {
    /// Term and sequence number of the announcement.
    number: (u64, u64),
    /// Time of the latest forwarding, since 1970.
    at: Duration,
    /// Number of announcements that were forwarded before. Unlike the clock, it never goes back.
    turn: u64,
}

impl GossipFilter {
    /// Creates the filter of a node in the swarm with the identifier `swarm`.
    pub fn new(swarm: [u8; 32], is_private: bool) -> GossipFilter {
        GossipFilter { swarm, is_private, forwarded: Mutex::default(), count: AtomicU64::new(0) }
    }

    /// Checks the form, size and signature of a message, and whether it is a repetition. `now` is
    /// the time since 1970.
    pub fn judge(&self, now: Duration, topic: &Topic, bytes: &[u8]) -> Verdict {
        match topic {
            Topic::Jobs => self.judge_announcement(now, bytes),
            Topic::Job(job) => {
                let message = decode::<Message>(bytes, MESSAGE_BYTES);
                let is_valid = message.is_ok_and(|message| is_valid_message(*job, &message));
                if is_valid { Verdict::Accept } else { Verdict::Reject }
            }
        }
    }

    fn judge_announcement(&self, now: Duration, bytes: &[u8]) -> Verdict {
        let Ok(announcement) = decode::<Announcement>(bytes, ANNOUNCEMENT_BYTES) else {
            return Verdict::Reject;
        };
        // This check comes first, because it is much cheaper than those of the signatures.
        if announcement.manifest.body.is_native() && !self.is_private {
            return Verdict::Reject;
        } else if self.is_repeated(now, &announcement.location.body) {
            return Verdict::Ignore;
        }
        match announcement.verify(&self.swarm, now) {
            Ok(verified) => {
                self.remember(now, verified.location());
                Verdict::Accept
            }
            // By the clock of the peer that forwarded it, the announcement may still be valid.
            Err(AnnouncementError::Over) => Verdict::Ignore,
            Err(_) => Verdict::Reject,
        }
    }

    /// True if a later announcement of the job was forwarded, or the same one a moment ago.
    fn is_repeated(&self, now: Duration, location: &AuthorLocation) -> bool {
        let forwarded = self.forwarded.lock().unwrap_or_else(PoisonError::into_inner);
        let number = (location.term, location.seq);
        forwarded.get(&location.job).is_some_and(|latest| {
            // The clock may have been set back meanwhile.
            let is_recent = now.abs_diff(latest.at) < TUNING.forward_again_after;
            number < latest.number || number == latest.number && is_recent
        })
    }

    /// Remembers an announcement that is being forwarded. Its signatures must have been verified:
    /// otherwise, anybody could silence the author with a high number.
    fn remember(&self, now: Duration, location: &AuthorLocation) {
        let mut forwarded = self.forwarded.lock().unwrap_or_else(PoisonError::into_inner);
        if forwarded.len() >= MAX_JOBS && !forwarded.contains_key(&location.job) {
            let oldest = forwarded.iter().min_by_key(|(_, latest)| latest.turn);
            if let Some(oldest) = oldest.map(|(job, _)| *job) {
                forwarded.remove(&oldest);
            }
        }
        let turn = self.count.fetch_add(1, Ordering::Relaxed);
        let latest = Forwarded { number: (location.term, location.seq), at: now, turn };
        forwarded.insert(location.job, latest);
    }
}

fn is_valid_message(job: JobId, message: &Message) -> bool {
    match message {
        Message::Record(record) => record.body.job == job && record.verify().is_ok(),
        Message::Seal(seal) => seal.body.job == job && seal.verify().is_ok(),
        Message::Ban(ban) => ban.body.job == job && ban.verify().is_ok(),
        Message::Close(close) => close.body.job == job && close.verify().is_ok(),
        // All other messages go to single peers.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::native::Native;
    use essaim_jobs::{Keypair, Signed, Trust, encode};

    use super::*;
    use crate::wire::tests::{DAY, END, SWARM, announced};

    fn bytes(seq: u64) -> Vec<u8> {
        encode(&announced(&Keypair::from_seed(&[7; 32]), seq))
    }

    #[test]
    fn only_gossip_that_no_honest_peer_forwards_counts_against_its_sender() {
        let verdict =
            |swarm, now| GossipFilter::new(swarm, false).judge(now, &Topic::Jobs, &bytes(1));
        assert_eq!(verdict(SWARM, END), Verdict::Accept);
        assert_eq!(verdict(SWARM, END + 2 * DAY), Verdict::Ignore, "clocks differ");
        assert_eq!(verdict([9; 32], END), Verdict::Reject);
    }

    #[test]
    fn a_native_job_is_forwarded_only_in_a_private_swarm() {
        let key = Keypair::from_seed(&[7; 32]);
        let Announcement { manifest, location } = announced(&key, 1);
        let mut manifest = manifest.body;
        manifest.description.program = Native::new("id".into()).into();
        manifest.description.options.trust = Trust::Own;
        let location = Signed::sign(AuthorLocation { job: manifest.id(), ..location.body }, &key);
        let bytes = encode(&Announcement { manifest: Signed::sign(manifest, &key), location });
        let verdict =
            |is_private| GossipFilter::new(SWARM, is_private).judge(END, &Topic::Jobs, &bytes);
        assert_eq!([verdict(true), verdict(false)], [Verdict::Accept, Verdict::Reject]);
    }

    #[test]
    fn a_recorded_announcement_is_not_forwarded_again_and_again() {
        let filter = GossipFilter::new(SWARM, false);
        let judge = |now, seq| filter.judge(now, &Topic::Jobs, &bytes(seq));
        assert_eq!(judge(END, 2), Verdict::Accept);
        assert_eq!(judge(END, 2), Verdict::Ignore);
        assert_eq!(judge(END, 3), Verdict::Accept, "the author has signed another one");
        let later = END + TUNING.forward_again_after;
        assert_eq!(judge(later, 2), Verdict::Ignore, "a later one is known");
        assert_eq!(judge(later, 3), Verdict::Accept, "peers repeat it while the author is away");
        assert_eq!(
            judge(END + TUNING.forward_again_after / 2, 3),
            Verdict::Ignore,
            "the clock was set back"
        );
    }

    #[test]
    fn nobody_else_can_silence_an_author() {
        let filter = GossipFilter::new(SWARM, false);
        let mut forged = announced(&Keypair::from_seed(&[7; 32]), 1);
        forged.location.body.seq = u64::MAX;
        assert_eq!(filter.judge(END, &Topic::Jobs, &encode(&forged)), Verdict::Reject);
        assert_eq!(filter.judge(END, &Topic::Jobs, &bytes(1)), Verdict::Accept);
    }

    #[test]
    fn the_number_of_remembered_announcements_is_bounded() {
        let filter = GossipFilter::new(SWARM, false);
        let location = announced(&Keypair::from_seed(&[7; 32]), 1).location.body;
        let forwarded = |number: u64| {
            let mut job = JobId([0; 32]);
            job.0[..8].copy_from_slice(&number.to_be_bytes());
            // The clock runs backwards.
            (END - Duration::from_secs(number), AuthorLocation { job, ..location.clone() })
        };
        for (now, location) in (0..=MAX_JOBS as u64).map(forwarded) {
            filter.remember(now, &location);
        }
        let is_remembered = |number| {
            let (now, location) = forwarded(number);
            filter.is_repeated(now, &location)
        };
        assert!(!is_remembered(0) && is_remembered(1) && is_remembered(MAX_JOBS as u64));
    }
}
