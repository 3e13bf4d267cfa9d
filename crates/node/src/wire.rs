//! Messages between nodes: announcements, custody of blobs, notices, logs and steps. The core defines
//! the messages by which the members of a job share its work.

use std::time::Duration;

use bytes::Bytes;
use coordinator_free::Invitation;
use coordinator_free::message::{MESSAGE_BYTES, Message};
use essaim_jobs::bounds::{self, Text};
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::{Preview, StepEntry};
use essaim_jobs::{
    AuthorId, BlobRef, ChunkIndex, ChunkSet, JobId, JobOptions, Manifest, ManifestError, NodeId,
    Signable, Signed, Verified, WireError, decode, encode,
};
use serde::{Deserialize, Serialize};

use crate::log_book::{Excerpt, RUNS};

/// Maximum length of the output in a [`Direct::Brought`], in bytes.
pub const BROUGHT_BYTES: usize = 128 << 10;
/// Maximum number of network addresses in one job announcement.
pub const ADDRESSES: usize = 16;
/// Maximum length of one network address as text, in bytes.
pub const ADDRESS_BYTES: usize = 256;
/// Maximum number of output bundles that an author can hand over to peers.
pub const BUNDLES: usize = 65_536;
/// Maximum number of outputs bundled into one blob.
pub const BUNDLED: usize = 4_096;
/// Maximum number of blobs that one message can ask a peer to keep.
pub const KEPT: usize = 1_024;
/// Number of the empty [`Direct::Keep`] by which an absent author asks how far a job is.
pub(crate) const SURVEY: u32 = 0;
/// Maximum length of the short reason for declining a job, in bytes.
pub const REASON_BYTES: usize = 32;
/// Maximum length of the explanation for declining a job, in bytes.
pub const STANDBY_MESSAGE_BYTES: usize = 1_024;
/// Maximum number of a job's members that one message, or one file of the job, names.
pub const FELLOWS: usize = 64;
/// Maximum number of network addresses of one member in a message.
pub const FELLOW_ADDRESSES: usize = 8;
/// Name under which announcements are counted.
pub(crate) const ANNOUNCE: &str = "announce";
/// Maximum size of an encoded job announcement, in bytes.
pub const ANNOUNCEMENT_BYTES: usize =
    bounds::MANIFEST_BYTES + ADDRESSES * (ADDRESS_BYTES + 4) + 1_024;

/// Time for which an announcement stays valid after its end, because the clocks of two machines may
/// differ.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(24 * 3_600);
/// Minimum time that a node keeps a job while its author is absent. A broken connection is often
/// restored.
pub(super) const LEAST_KEPT: Duration = Duration::from_secs(60);
/// Maximum size of a direct message between two nodes, in bytes.
const DIRECT_BYTES: usize = MESSAGE_BYTES + ANNOUNCEMENT_BYTES;

/// Node and network addresses through which a job's author can be reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorLocation {
    /// Identifier of the job.
    pub job: JobId,
    /// Node used by the job's author.
    pub node: NodeId,
    /// Network addresses of the author's node, in the multiaddress format.
    #[serde(deserialize_with = "bounds::seq::<_, _, ADDRESSES>")]
    pub addresses: Vec<Text<ADDRESS_BYTES>>,
    /// Number of times the author has restarted the job without its earlier outputs.
    pub term: u64,
    /// Sequence number of this announcement of the author's location. Only announcements of the
    /// same term are compared by it.
    pub seq: u64,
    /// End of the announcement, in milliseconds since 1970 by the author's clock. Each announcement
    /// renews it by the time for which peers keep the job. Later, a peer refuses the announcement:
    /// it may be a recording that somebody replays.
    pub until_ms: u64,
    /// True if the author has left the job. The members then continue without the author.
    pub left: bool,
    /// Blob that lists the outputs handed over by the author before leaving the job. The blob
    /// contains a [`Collected`].
    pub collected: Option<BlobRef>,
    /// Invitation to idle peers, by which each of them decides if it joins the job.
    pub invitation: Invitation,
}

impl AuthorLocation {
    /// Returns true if this location is newer than `other`.
    #[must_use]
    pub fn is_after(&self, other: &AuthorLocation) -> bool {
        self.rank() > other.rank()
    }

    /// Returns a value that is greater for each later announcement of the job.
    pub(crate) fn rank(&self) -> (u64, u64) {
        (self.term, self.seq)
    }

    /// True if the announcement has ended. `now` is the time since 1970 by this node's clock, which
    /// may be a day fast.
    fn is_over(&self, now: Duration) -> bool {
        now.as_millis() > u128::from(self.until_ms) + CLOCK_TOLERANCE.as_millis()
    }
}

/// References to the bundles of outputs left with peers by an absent author.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collected(#[serde(deserialize_with = "bounds::seq::<_, _, BUNDLES>")] pub Vec<BlobRef>);

/// Bundle of final (sealed) outputs. Each has the number of its chunk and the node that ran the
/// chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle(
    #[serde(deserialize_with = "bounds::seq::<_, _, BUNDLED>")] pub Vec<(u32, NodeId, Bytes)>,
);

impl Signable for AuthorLocation {
    const DOMAIN: &'static str = "essaim 2026 place v3";
}

/// Statement by an author that a node belongs to the author. Only this node can use it. It never
/// ends, because it only lets the author benefit from the node's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// Identifier of the swarm in which the statement is valid.
    pub swarm: [u8; 32],
    /// Node that belongs to the author.
    pub node: NodeId,
}

impl Signable for Ownership {
    const DOMAIN: &'static str = "essaim 2026 owner v1";
}

impl Ownership {
    /// Returns the owner of the peer `from`, which has sent the statement. Returns `None` if the
    /// statement is about another node or for another swarm, or if its signature is wrong.
    #[must_use]
    pub fn owner(
        statement: &Signed<Ownership>,
        from: NodeId,
        swarm: &[u8; 32],
    ) -> Option<AuthorId> {
        let expected = Ownership { swarm: *swarm, node: from };
        let is_valid = statement.body == expected && statement.verify().is_ok();
        is_valid.then_some(AuthorId(statement.signer))
    }
}

/// Reason for refusing the announcement of a job.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AnnouncementError {
    /// The manifest of the job or a signature is not valid.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The author has submitted the job to another swarm.
    #[error("the job belongs to another swarm")]
    OtherSwarm,
    /// The announcement has ended.
    #[error("the announcement of the job has ended")]
    Over,
}

/// Announcement of a job whose signatures have not been verified yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// Manifest of the job, signed by its author.
    pub manifest: Signed<Manifest>,
    /// Location of the job's author, signed by the author.
    pub location: Signed<AuthorLocation>,
}

impl Announcement {
    /// Verifies the manifest and the signatures of an announcement. Both of its parts must belong
    /// to the same job. The job must belong to the swarm with the identifier `swarm`, and the
    /// announcement must not have ended at the time `now` since 1970.
    ///
    /// # Errors
    /// Returns [`AnnouncementError`] for the first check that fails.
    pub fn verify(
        self,
        swarm: &[u8; 32],
        now: Duration,
    ) -> Result<VerifiedAnnouncement, AnnouncementError> {
        let manifest = self.manifest.into_checked()?;
        if manifest.swarm != *swarm {
            return Err(AnnouncementError::OtherSwarm);
        }
        VerifiedAnnouncement::new(manifest, self.location, now)
    }

    /// Verifies an announcement from this node's own disk, in any swarm. The store may have converted its manifest, which the
    /// author has then not signed. The author's signature on the location still covers the job's identifier.
    ///
    /// # Errors
    /// Returns [`AnnouncementError`] for the first check that fails.
    pub fn verify_stored(self, now: Duration) -> Result<VerifiedAnnouncement, AnnouncementError> {
        self.manifest.body.check()?;
        let manifest = self.manifest.into_verified().map_err(|_| ManifestError::NotTheAuthor)?;
        VerifiedAnnouncement::new(manifest, self.location, now)
    }
}

/// Announcement of a job whose manifest and signatures have been verified. [`Announcement::verify`]
/// creates the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedAnnouncement {
    manifest: Verified<Manifest>,
    location: Verified<AuthorLocation>,
}

impl VerifiedAnnouncement {
    /// Verifies that the author of a job has signed its `location`, which has not ended at the time `now`.
    fn new(
        manifest: Verified<Manifest>,
        location: Signed<AuthorLocation>,
        now: Duration,
    ) -> Result<VerifiedAnnouncement, AnnouncementError> {
        if location.signer != manifest.author.0 || location.body.job != manifest.id() {
            return Err(ManifestError::NotTheAuthor.into());
        }
        let location = location.into_verified().map_err(|_| ManifestError::NotTheAuthor)?;
        if location.is_over(now) {
            return Err(AnnouncementError::Over);
        }
        Ok(VerifiedAnnouncement { manifest, location })
    }

    /// True if peers would accept the announcement. They refuse one whose manifest only this node vouches for.
    #[must_use]
    pub fn can_be_passed_on(&self) -> bool {
        self.manifest.signer() == self.manifest.author.0
    }

    /// Returns the manifest of the job.
    #[must_use]
    pub fn manifest(&self) -> &Verified<Manifest> {
        &self.manifest
    }

    /// Returns the location of the job's author.
    #[must_use]
    pub fn location(&self) -> &AuthorLocation {
        &self.location
    }

    /// Returns the time since the author has made the announcement, if the clocks of both machines
    /// are right. `now` is the time since 1970.
    #[must_use]
    pub fn age(&self, now: Duration) -> Duration {
        let until = Duration::from_millis(self.location.until_ms);
        now.saturating_sub(until.saturating_sub(keep_time(&self.manifest.description.options)))
    }
}

impl From<VerifiedAnnouncement> for Announcement {
    fn from(verified: VerifiedAnnouncement) -> Announcement {
        let VerifiedAnnouncement { manifest, location } = verified;
        Announcement { manifest: manifest.into_signed(), location: location.into_signed() }
    }
}

/// Message from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direct {
    /// Announcement of a job that the receiver can work on.
    Announce(Box<Announcement>),
    /// Request to keep blobs of a job while the job's author is absent. The author sends this
    /// custody request before leaving.
    Keep {
        /// Identifier of the job.
        job: JobId,
        /// Identifier of the request to keep blobs.
        number: u32,
        /// Blobs that the receiver should keep.
        #[serde(deserialize_with = "bounds::seq::<_, _, KEPT>")]
        blobs: Vec<BlobRef>,
    },
    /// Answer to a request to keep blobs of a job. The sender keeps all blobs except those listed.
    Kept {
        /// Identifier of the job.
        job: JobId,
        /// Identifier of the answered request.
        number: u32,
        /// Indices of the requested blobs that the sender refused or could not store.
        #[serde(deserialize_with = "bounds::seq::<_, _, KEPT>")]
        without: Vec<u16>,
    },
    /// Message between two members of a job.
    Member {
        /// Identifier of the job.
        job: JobId,
        /// Content of the message.
        message: Box<Message>,
    },
    /// Notice to an author that the sender does not work on the author's job, or works slowly.
    Standby {
        /// Identifier of the job.
        job: JobId,
        /// Name of the reason for not working on the job, such as `paused`. Empty if the sender
        /// works on the job again.
        reason: Text<REASON_BYTES>,
        /// Human-readable explanation of why the sender does not work on the job.
        message: Text<STANDBY_MESSAGE_BYTES>,
        /// Advice on how to solve the problem, or an empty text if there is none.
        hint: Text<{ bounds::HINT_BYTES }>,
    },
    /// Proof of the author to whom the sender belongs. A worker sends it to the author's node of a
    /// job.
    Owner(Signed<Ownership>),
    /// Addresses of other members of a job, from the author's node.
    Fellows {
        /// Identifier of the job.
        job: JobId,
        /// Members that the receiver may not have met.
        #[serde(deserialize_with = "bounds::seq::<_, _, FELLOWS>")]
        fellows: Vec<Fellow>,
    },
    /// Request for the logs of a job's running chunks, from the author's node. It holds for some seconds.
    Watch {
        /// Identifier of the job.
        job: JobId,
    },
    /// Logs of chunks that the sender runs, for the author's node.
    Logs {
        /// Identifier of the job.
        job: JobId,
        /// Parts of the logs.
        #[serde(deserialize_with = "bounds::seq::<_, _, RUNS>")]
        excerpts: Vec<Excerpt>,
    },
    /// Entry of a step, from the author's node of an open job. It travels ahead of each order to run the step.
    Step {
        /// Identifier of the job.
        job: JobId,
        /// Number of the step.
        chunk: ChunkIndex,
        /// Command line and files of the step.
        entry: Box<StepEntry>,
    },
    /// News that a step is running at the sender, for the author's node.
    Stepping {
        /// Identifier of the job.
        job: JobId,
        /// Number of the step.
        chunk: ChunkIndex,
        /// Bytes that the step has printed, if there are any.
        pieces: Pieces,
    },
    /// Preview of a long output of a trusted step, for the author's node.
    Made {
        /// Identifier of the job.
        job: JobId,
        /// Number of the step.
        chunk: ChunkIndex,
        /// Name and ends of the output.
        preview: Preview,
    },
    /// Short output of a trusted step, which its receipt follows. The author's node then need not ask for it.
    Brought {
        /// Identifier of the job.
        job: JobId,
        /// Number of the step.
        chunk: ChunkIndex,
        /// Bytes of the output.
        #[serde(deserialize_with = "bounds::blob::<_, BROUGHT_BYTES>")]
        output: Bytes,
    },
    /// Fates of the native chunks whose results the sender keeps. It precedes the answer to a survey.
    Tallied {
        /// Identifier of the job.
        job: JobId,
        /// Chunks that have not succeeded.
        tally: Tally,
    },
}

/// Chunks of a job that have ended on other machines without success.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Chunks whose commands have failed.
    pub failed: ChunkSet,
    /// Chunks that wait for their author's machine, because they need something of it.
    pub waiting: ChunkSet,
}

/// Member of a job, with its network addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fellow {
    /// Identity of the member's node.
    pub node: NodeId,
    /// Network addresses of the member, in the multiaddress format.
    #[serde(deserialize_with = "bounds::seq::<_, _, FELLOW_ADDRESSES>")]
    pub addresses: Vec<Text<ADDRESS_BYTES>>,
}

impl Direct {
    /// Returns the name under which the message is counted.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Direct::Announce(_) => ANNOUNCE,
            Direct::Keep { .. } => "keep",
            Direct::Kept { .. } => "kept",
            Direct::Member { message, .. } => message.kind(),
            Direct::Standby { .. } => "standby",
            Direct::Owner(_) => "owner",
            Direct::Fellows { .. } => "fellows",
            Direct::Watch { .. } => "watch",
            Direct::Logs { .. } => "logs",
            Direct::Step { .. } => "step",
            Direct::Stepping { .. } => "stepping",
            Direct::Made { .. } => "made",
            Direct::Brought { .. } => "brought",
            Direct::Tallied { .. } => "tallied",
        }
    }

    /// Encodes the message, and counts it as sent.
    pub(crate) fn counted(&self, net: &essaim_net::Handle) -> Vec<u8> {
        let bytes = encode(self);
        net.counters().add_message(essaim_net::Direction::Sent, self.kind(), bytes.len());
        bytes
    }

    /// Returns the job that the message is about, according to its sender.
    pub(crate) fn job(&self) -> Option<JobId> {
        match self {
            Direct::Announce(announcement) => Some(announcement.location.body.job),
            Direct::Keep { job, .. }
            | Direct::Kept { job, .. }
            | Direct::Member { job, .. }
            | Direct::Standby { job, .. }
            | Direct::Fellows { job, .. }
            | Direct::Watch { job, .. }
            | Direct::Logs { job, .. }
            | Direct::Step { job, .. }
            | Direct::Stepping { job, .. }
            | Direct::Made { job, .. }
            | Direct::Tallied { job, .. }
            | Direct::Brought { job, .. } => Some(*job),
            Direct::Owner(_) => None,
        }
    }

    /// Decodes a message from another node. An announcement has the same limit as in gossip.
    ///
    /// # Errors
    /// Returns an error if the message is malformed, or too long for its kind.
    pub fn read(message: &[u8]) -> Result<Direct, WireError> {
        // The first byte is the variant's index.
        let is_announcement = message.first() == Some(&0);
        let max = if is_announcement { ANNOUNCEMENT_BYTES + 1 } else { DIRECT_BYTES };
        decode(message, max)
    }
}

/// Returns the time for which nodes without a limit of their own keep a job while its author is
/// absent.
pub(crate) fn keep_time(options: &JobOptions) -> Duration {
    // No clock overflows with 136 years.
    Duration::from_secs(options.keep_seconds.unwrap_or(u32::MAX).into()).max(LEAST_KEPT)
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::collections::BTreeSet;

    use coordinator_free::message::{Ban, Close, Record, Seal};
    use essaim_jobs::Description;
    use essaim_jobs::{Keypair, Receipt};

    use super::*;

    pub const SWARM: [u8; 32] = [1; 32];
    pub const DAY: Duration = Duration::from_secs(24 * 3_600);
    /// End of the announcement in these tests, as the time since 1970.
    pub const END: Duration = Duration::from_secs(1_800_000_000);

    /// Creates an announcement as a peer can record and replay it.
    fn recorded() -> Announcement {
        announced(&Keypair::from_seed(&[7; 32]), 1)
    }

    /// Creates the announcement number `seq` of the only job of an author.
    pub fn announced(author: &Keypair, seq: u64) -> Announcement {
        let job = Description { name: "test".into(), ..Description::default() };
        let manifest = Manifest::new(job, BlobRef::of(b"program"));
        let pages = vec![BlobRef::of(b"page")];
        let id = AuthorId(author.public());
        let manifest = Manifest { chunks: 1, pages, author: id, swarm: SWARM, ..manifest };
        let location = AuthorLocation {
            job: manifest.id(),
            node: NodeId([2; 32]),
            addresses: Vec::new(),
            term: 0,
            seq,
            until_ms: END.as_millis() as u64,
            left: false,
            collected: None,
            invitation: Invitation::default(),
        };
        Announcement {
            manifest: Signed::sign(manifest, author),
            location: Signed::sign(location, author),
        }
    }

    #[test]
    fn a_replayed_announcement_is_refused_after_its_end() {
        let verdict = |now| recorded().verify(&SWARM, now).map(drop);
        assert_eq!(verdict(END), Ok(()));
        assert_eq!(verdict(END + DAY), Ok(()), "the clock of the receiver may be a day fast");
        assert_eq!(verdict(Duration::ZERO), Ok(()), "a slow clock refuses nothing");
        let late = END + DAY + Duration::from_secs(1);
        assert_eq!(verdict(late), Err(AnnouncementError::Over));
        // Nobody but the author can move the end.
        let mut longer = recorded();
        longer.location.body.until_ms = u64::MAX;
        let verdict = longer.verify(&SWARM, late).map(drop);
        assert_eq!(verdict, Err(ManifestError::NotTheAuthor.into()));
    }

    #[test]
    fn an_announcement_ages_until_its_author_renews_it() {
        let announcement = recorded().verify(&SWARM, END).unwrap();
        let made = END - keep_time(&announcement.manifest().description.options);
        assert_eq!(announcement.age(made + DAY), DAY);
        assert_eq!(announcement.age(made - DAY), Duration::ZERO, "this clock is slow");
    }

    #[test]
    fn a_replayed_announcement_is_refused_in_another_swarm() {
        let elsewhere = [9; 32];
        let verdict = recorded().verify(&elsewhere, END).map(drop);
        assert_eq!(verdict, Err(AnnouncementError::OtherSwarm));
        // Nobody but the author can move the job to another swarm.
        let mut moved = recorded();
        moved.manifest.body.swarm = elsewhere;
        let verdict = moved.verify(&elsewhere, END).map(drop);
        assert_eq!(verdict, Err(ManifestError::NotTheAuthor.into()));
    }

    #[test]
    fn nobody_can_claim_the_work_of_other_peoples_nodes() {
        let [author, thief] = [1, 2].map(|seed| Keypair::from_seed(&[seed; 32]));
        let [mine, other] = [3, 4].map(|number| NodeId([number; 32]));
        let statement = Signed::sign(Ownership { swarm: SWARM, node: mine }, &author);
        let owner = |statement: &_, from| Ownership::owner(statement, from, &SWARM);
        assert_eq!(owner(&statement, mine), Some(AuthorId(author.public())));
        assert_eq!(owner(&statement, other), None, "another node repeats it");
        assert_eq!(Ownership::owner(&statement, mine, &[9; 32]), None, "another swarm");
        let mut stolen = statement.clone();
        stolen.signer = thief.public();
        assert_eq!(owner(&stolen, mine), None);
        stolen = statement;
        stolen.body.node = other;
        assert_eq!(owner(&stolen, other), None);
    }

    #[test]
    fn each_kind_of_statement_has_its_own_signing_domain() {
        let domains = [
            Manifest::DOMAIN,
            Receipt::DOMAIN,
            AuthorLocation::DOMAIN,
            Ownership::DOMAIN,
            Record::DOMAIN,
            Seal::DOMAIN,
            Ban::DOMAIN,
            Close::DOMAIN,
        ];
        assert_eq!(BTreeSet::from(domains).len(), domains.len());
    }
}
