//! Invitation of idle peers to a job.
//!
//! Joining a job costs a peer processor time: it fetches and compiles the program, and starts
//! processes. If all peers of a large swarm did so, a short job would cost far more than its work.
//! But nobody knows all idle peers, and their offers would flood the author.
//!
//! So the author announces an [`Invitation`] to the whole swarm, and each idle peer decides alone
//! if it is among the invited ones. It draws a place in the line of all peers ([`lot`]), and joins
//! if all peers before it could join, too, for half of the job's work. Whatever joining costs each
//! peer, all of them together spend at most this half on average. A peer that has compiled the
//! program already joins at little cost, and therefore sooner.
//!
//! As long as chunks wait, or the job has too few members, the line advances with time. Dead and
//! silent peers cannot hold up a job.

use std::ops::Range;
use std::time::Duration;

use essaim_jobs::{AuthorId, BlobId, NodeId};
use serde::{Deserialize, Serialize};

/// Maximum number of nodes in a small swarm, in which every peer joins every job.
const SMALL_SWARM: usize = 10;
/// Number of peers that join a job at any cost if the author's node cannot run all chunks alone.
pub(crate) const HANDFUL: u32 = 8;
/// Number of peers that join at any cost if they check all of one another's results, because the
/// author's node runs nothing. Liars join without an invitation, and must not outnumber honest peers.
pub(crate) const VOTERS: u32 = 32;
/// Number of peers that are invited for each waiting chunk. Some of them come too late.
const PER_CHUNK: u32 = 2;
/// Fraction of a job's work that peers may spend on joining.
const FOR_JOINING: f64 = 0.5;
/// Time in which the line of peers advances by half, in seconds. Four times the joining time of the
/// peer is added. A job whose invited peers come is usually done by then.
const ADVANCE: f64 = 2.0;
/// Factor by which the work must have grown since the latest announcement to be announced at once.
const GROWTH: u32 = 4;
/// Minimum budget that is announced at once, in milliseconds. Less is not enough for any peer.
const LEAST_MS: u32 = 50;
/// Time in which a new member gets a short chunk, and reports its running time.
const FIRST_ANSWER: Duration = Duration::from_millis(500);
/// Allowed range for the interval between calculations of the invitation.
const LOOK_GAP: Range<Duration> = Duration::from_millis(5)..Duration::from_secs(1);

/// Processor time for starting a worker process and getting to know the other members. Measured
/// with 80 nodes on one machine.
const START: Duration = Duration::from_millis(75);
/// Length of a program that is compiled in one second of processor time, in bytes.
const COMPILED_PER_SECOND: f64 = 1e6;
/// Number of bytes that a peer fetches per second.
const FETCHED_PER_SECOND: f64 = 1e7;

/// Invitation to idle peers, as announced to the whole swarm. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// Number of peers that join the job whatever it costs them.
    pub needed: u32,
    /// Number of chunks that wait for a peer.
    pub waiting: u32,
    /// Processor time that all peers together may spend on joining.
    pub budget_ms: u32,
    /// Time after which no chunk will wait any more, if no further peer joins.
    pub left_ms: u32,
    /// Time for which the line has advanced, usually since the author's node opened the job.
    pub open_ms: u32,
}

/// Idle peer that has received an invitation.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// Estimated number of nodes in the swarm.
    pub swarm: usize,
    /// Time that the peer needs to join the job; see [`joining_time`].
    pub joining: Duration,
    /// Place of the peer in the line, as returned by [`lot`].
    pub lot: f64,
    /// True if the peer is connected to the author's node.
    pub is_neighbour: bool,
}

impl Invitation {
    /// True if the peer should join the job now.
    #[must_use]
    pub fn is_for(&self, peer: &Candidate) -> bool {
        if peer.swarm <= SMALL_SWARM {
            return true;
        }
        let seconds = |millis: u32| f64::from(millis) / 1e3;
        let joining = peer.joining.as_secs_f64();
        let place = peer.lot * peer.swarm as f64;
        let advanced = place / (seconds(self.open_ms) / (ADVANCE + 4.0 * joining)).exp2();
        let most = if self.waiting > 0 {
            self.needed.max(self.waiting.saturating_mul(PER_CHUNK))
        } else {
            0
        };
        let is_useful = advanced < f64::from(most) && joining < seconds(self.left_ms);
        let is_worth_it = advanced * joining <= seconds(self.budget_ms);
        // An attacker can make the swarm seem huge, but cannot choose the author's neighbours.
        let line = if peer.is_neighbour { peer.swarm.min(VOTERS as usize) } else { peer.swarm };
        let is_needed = peer.lot * (line as f64) < f64::from(self.needed);
        is_needed || is_useful && is_worth_it
    }

    /// Returns the invitation to a segment of an endless input, of which `earlier` chunks are in
    /// earlier segments. As much work is expected to follow as lies behind, and a peer that has
    /// joined one segment joins the next ones at little cost.
    #[must_use]
    pub fn after_segments(self, earlier: u64) -> Invitation {
        let factor = 1.0 + earlier as f64 / f64::from(self.waiting.max(1));
        let scaled = |millis: u32| (f64::from(millis) * factor) as u32;
        Invitation { budget_ms: scaled(self.budget_ms), left_ms: scaled(self.left_ms), ..self }
    }

    /// Returns the invitation that holds while the author is absent, and cannot renew it. A few
    /// peers keep the results, and each waiting chunk finds a peer.
    #[must_use]
    pub fn without_author(self) -> Invitation {
        Invitation { needed: self.needed.max(self.waiting).max(HANDFUL), ..self }
    }
}

/// Returns the place of a peer in the line of all peers, from 0 for the first to 1 for the last.
/// The place is the same for all jobs of an author with the same program, so that those peers come
/// first that have compiled the program for an earlier job.
#[must_use]
pub fn lot(program: &BlobId, author: &AuthorId, node: &NodeId) -> f64 {
    let line = [program.0, author.0, node.0];
    let hash = blake3::derive_key("essaim 2026 invitation v1", line.as_flattened());
    f64::from(u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]])) / f64::from(u32::MAX)
}

/// Returns the estimated time that a peer needs to join a job. It has to compile a program of
/// `to_compile` bytes, and to fetch `to_fetch` bytes. Either is 0 if the peer has done it before.
#[must_use]
pub fn joining_time(to_compile: u64, to_fetch: u64) -> Duration {
    let compiling = to_compile as f64 / COMPILED_PER_SECOND;
    START + Duration::from_secs_f64(compiling + to_fetch as f64 / FETCHED_PER_SECOND)
}

/// Progress of a job, from which the author's node calculates its invitation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Number of chunks that are waiting to be run.
    pub(crate) waiting: u32,
    /// Number of chunks whose outputs are final.
    pub(crate) sealed: u64,
    /// Running time of a chunk, as far as it is known. `None` if it is up to the members, and none
    /// has named it yet.
    pub(crate) chunk: Option<Duration>,
    /// Number of other members that run chunks.
    pub(crate) members: u32,
    /// Number of peers without which the job may not end.
    pub(crate) needed: u32,
    /// Number of members that the job needs even if no chunk waits: to run a chunk a second time,
    /// for example.
    pub(crate) least: u32,
}

/// Calculation of a job's invitation at the author's node.
#[derive(Debug)]
pub(crate) struct Invitations {
    began: Duration,
    /// Number of final outputs from an earlier run of the author's node.
    sealed_before: u64,
    look_at: Duration,
    latest: Invitation,
    /// Highest announced budget, in milliseconds. `None` before the first calculation.
    announced_ms: Option<u32>,
    /// True if the author is about to leave the job to its members.
    is_leaving: bool,
    /// Time since which the job lacks members.
    lacks_since: Option<Duration>,
    /// Time at which the first member could run chunks.
    first_member: Option<Duration>,
}

impl Invitations {
    pub(crate) fn new(now: Duration, sealed: u64) -> Invitations {
        Invitations {
            began: now,
            sealed_before: sealed,
            look_at: now,
            latest: Invitation::default(),
            announced_ms: None,
            is_leaving: false,
            lacks_since: None,
            first_member: None,
        }
    }

    /// Records that the author is about to leave the job to its members.
    pub(crate) fn on_leaving(&mut self, now: Duration) {
        self.is_leaving = true;
        self.look_at = now;
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Returns the time from which on the invitation should be calculated again.
    pub(crate) fn look_at(&self) -> Duration {
        self.look_at
    }

    /// Returns the time since the author's node opened the job.
    pub(crate) fn open(&self, now: Duration) -> Duration {
        now.saturating_sub(self.began)
    }

    pub(crate) fn latest(&self) -> Invitation {
        self.latest
    }

    /// Calculates the invitation anew. Returns true if it is for many more peers than before. The
    /// swarm should then hear of it at once.
    pub(crate) fn look(&mut self, now: Duration, progress: &Progress) -> bool {
        let open = self.open(now);
        self.look_at = now + (open / 8).clamp(LOOK_GAP.start, LOOK_GAP.end);
        let millis = |seconds: f64| (seconds * 1e3) as u32;
        let waiting = f64::from(progress.waiting);
        let done = progress.sealed.saturating_sub(self.sealed_before) as f64;
        self.first_member = self.first_member.or((progress.members > 0).then_some(now));
        // The first chunks may have run all the time.
        let silence = now.saturating_sub(self.first_member.unwrap_or(now) + FIRST_ANSWER);
        let chunk = progress.chunk.unwrap_or(silence);
        let needs_more = progress.needed > self.latest.needed.saturating_mul(2);
        self.latest = Invitation {
            needed: progress.needed,
            waiting: progress.waiting,
            budget_ms: millis(FOR_JOINING * waiting * chunk.as_secs_f64()),
            left_ms: if done > 0.0 {
                millis(open.as_secs_f64() * waiting / done)
            } else {
                u32::MAX
            },
            open_ms: millis(open.as_secs_f64()),
        };
        let lacks_members = progress.members < progress.least;
        self.lacks_since = lacks_members.then(|| self.lacks_since.unwrap_or(now));
        if let Some(since) = self.lacks_since {
            // The missing member counts as a chunk that has waited since then.
            let lacking = now.saturating_sub(since).as_secs_f64();
            let Invitation { waiting, budget_ms, left_ms, open_ms, .. } = &mut self.latest;
            if *waiting == 0 {
                // By the age of a long job, the whole line would come at once.
                *waiting = 1;
                *open_ms = millis(lacking);
            }
            *budget_ms = millis(FOR_JOINING * lacking).max(*budget_ms);
            *left_ms = u32::MAX;
        }
        let budget = self.latest.budget_ms;
        let Some(announced) = &mut self.announced_ms else {
            // The author's node announces every new job.
            self.announced_ms = Some(budget);
            return false;
        };
        // A budget brings nobody further if a peer comes for each chunk at any cost.
        let matters = progress.needed < progress.waiting || lacks_members && progress.members > 0;
        let is_wider = matters && budget >= LEAST_MS && budget / GROWTH >= *announced;
        if is_wider {
            *announced = budget;
        }
        is_wider || needs_more
    }
}
