//! Messages between the members of a job, and the signed statements in them.

use essaim_jobs::{ChunkSet, JobId, NodeId, Results, Signable, Signed, bounds};
use serde::{Deserialize, Serialize};

/// Maximum number of members in the replicated state of one group.
pub const MEMBERS: usize = 256;
/// Maximum number of bans that an author announces at the start of a job. Each goes to every other
/// member.
pub const DISTRUSTED: usize = 64;
/// Maximum number of members of other groups listed in one message.
pub const CONTACTS: usize = 16;
/// Maximum size of one encoded [`Message`] in bytes.
pub const MESSAGE_BYTES: usize = 4 << 20;

/// Short form of a node's identity: its first eight bytes. They tell the members of one group apart
/// where a mix-up would do no harm.
pub type Initials = [u8; 8];

/// Returns the short form of a node's identity: its first eight bytes.
#[must_use]
pub fn initials(node: &NodeId) -> Initials {
    let mut initials = [0; 8];
    initials.copy_from_slice(&node.0[..8]);
    initials
}

/// Load of a member: number of threads, speed, and number of waiting and running chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Number of threads that run chunks; 0 if the member only submits jobs.
    pub threads: u16,
    /// Mean running time of one chunk in microseconds; 0 while unknown.
    pub chunk_micros: u32,
    /// Number of chunks held by the member but not started yet.
    pub queued: u32,
    /// Number of chunks that the member is running.
    pub running: u32,
    /// Number of waiting chunks that the member cannot run itself and must leave to others. The
    /// member has run another copy of their chunks or has failed at them.
    pub blocked: u32,
}

impl Load {
    /// True if the member runs a chunk, and has not been paused.
    pub(crate) fn is_running(&self) -> bool {
        self.threads > 0 && self.running > 0
    }
}

/// Published state of a member: the chunks it holds, the chunks it has run, and its workload. Only
/// that member writes the record, each time with a higher `seq`; of two records the higher `seq`
/// wins (last-writer-wins register).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Job to which the published state belongs.
    pub job: JobId,
    /// Version number of the published state, which grows with each change.
    pub seq: u64,
    /// Identifier of the publishing member's group.
    pub group: u64,
    /// Chunks held by the publishing member: waiting, running, or finished but not final yet.
    pub held: ChunkSet,
    /// Chunks run by the publishing member whose outputs are not final yet. The member has run them
    /// for itself or for another holder, and has sent their receipts, or is about to.
    pub done: ChunkSet,
    /// Current workload of the publishing member.
    pub load: Load,
    /// Chunks handed back by a leaving member; `None` if the member is not leaving. A leaving
    /// member takes no more work.
    pub leaving: Option<ChunkSet>,
}

/// A member of another group, as reported by other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// Identity of the member's node.
    pub node: NodeId,
    /// Identifier of the member's group.
    pub group: u64,
    /// Time in milliseconds until the member has run all its queued chunks. `u32::MAX` if the
    /// member cannot run all of the queue itself.
    pub left_ms: u32,
    /// Size of the member's group; 0 if unknown.
    pub members: u16,
}

/// Author's signed statement that the outputs of some chunks are stored safely. Seals of one term
/// are merged by union; seals of a later term replace those of earlier terms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// Job to which the chunks belong.
    pub job: JobId,
    /// Term of the author: the number of times the job was restarted after losing its stored
    /// outputs.
    pub term: u64,
    /// Chunks whose outputs the author has stored safely. One seal may hold only some of them.
    pub chunks: ChunkSet,
}

/// Reason why a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The output of every chunk of the job is final and stored.
    Done,
    /// The author cancelled the job.
    Cancelled,
    /// The job has failed, because a chunk has failed permanently.
    Failed,
}

/// Author's signed statement that the job has ended. Members that receive it drop the job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Close {
    /// Job that has ended.
    pub job: JobId,
    /// Reason why the job has ended.
    pub reason: Reason,
}

/// Author's signed ban of a member that returned wrong results too often. Its results and leases do
/// not count any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    /// Job from which the member is banned.
    pub job: JobId,
    /// Member that is banned.
    pub node: NodeId,
}

/// Sign of life of the author's node, with all that a member needs if it is the last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Record of the author's node. While that node hands out all work, it counts as a member of the receiver's group, and
    /// holds all chunks that this group must see done without it.
    pub record: Signed<Record>,
    /// Seals of all final chunks, unless they are too large.
    #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
    pub seals: Vec<Signed<Seal>>,
    /// Checksum of the members of the receiver's group. If it changes, the receiver asks for their records.
    pub fellows: u64,
    /// True if the author's node hands out all work, and members should talk to it alone.
    pub is_dispatching: bool,
}

impl Signable for Record {
    const DOMAIN: &'static str = "essaim 2026 ledger record v1";
}
impl Signable for Seal {
    const DOMAIN: &'static str = "essaim 2026 seal v1";
}
impl Signable for Ban {
    const DOMAIN: &'static str = "essaim 2026 ban v1";
}
impl Signable for Close {
    const DOMAIN: &'static str = "essaim 2026 close v1";
}

/// A message from one member of a job to another, or to all members. Only `Record`, `Seal`, `Ban`
/// and `Close` go to all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Announces the current state of a member.
    Record(Signed<Record>),
    /// Announces that the author has stored the outputs of some chunks.
    Seal(Signed<Seal>),
    /// Announces that a member is banned from the job.
    Ban(Signed<Ban>),
    /// Announces that the job has ended.
    Close(Signed<Close>),
    /// Digest of the sender's replicated state, to request missing updates (anti-entropy).
    Digest {
        /// Latest term known to the sender: the number of author restarts without earlier outputs.
        term: u64,
        /// Number of chunks with final outputs, as known to the sender.
        sealed: u64,
        /// Number of banned members known to the sender.
        banned: u16,
        /// Version number of each member's published state, as known to the sender.
        #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
        records: Vec<(Initials, u64)>,
    },
    /// Answer to a digest, with the state updates that the receiver lacks (anti-entropy).
    Ledger {
        /// Seals (statements that outputs are final), each signed by the author.
        #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
        seals: Vec<Signed<Seal>>,
        /// All bans of the job, each signed by the author.
        #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
        bans: Vec<Signed<Ban>>,
        /// Published member states that are newer than the versions in the receiver's digest.
        #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
        records: Vec<Signed<Record>>,
    },
    /// Request for a share of the receiver's chunks (work stealing).
    Split {
        /// Identifier of the request for work, chosen by the sender. The answer repeats it.
        ask: u64,
        /// Identifier of the sender's latest request that the receiver answered with a grant of
        /// chunks.
        taken: Option<u64>,
        /// Current workload of the sender.
        load: Load,
    },
    /// Grant of chunks, in answer to a request for work. The receiver holds the chunks once it
    /// acknowledges the grant.
    Grant {
        /// Identifier of the request for work answered by this message.
        ask: u64,
        /// Chunks for the receiver to take over.
        chunks: ChunkSet,
    },
    /// Chunks assigned to the receiver by the author, to be run before all others. Only the author
    /// sends this: for checks, for copies of late chunks, and to a member that has been waiting for work.
    Assign {
        /// Identifier of the request for work answered by this message; 0 if there is none. The
        /// acknowledgement repeats it.
        ask: u64,
        /// Chunks for the receiver to run.
        chunks: ChunkSet,
    },
    /// Acknowledgement that the sender has taken over the chunks of a grant.
    Taken {
        /// Identifier of the request for work answered by the grant.
        ask: u64,
    },
    /// Chunks for the receiver to run even though another member is already running them. This is
    /// speculative execution, in answer to a request for work.
    Duplicate {
        /// Identifier of the request for work answered by this message.
        ask: u64,
        /// Chunks for the receiver to run in parallel with another member.
        chunks: ChunkSet,
    },
    /// Refusal of a request for work, because the sender has no chunks to give.
    Nothing {
        /// Identifier of the request for work answered by this message.
        ask: u64,
        /// Current workload of the sender.
        load: Load,
    },
    /// Request for the names of members of other groups. Answered with [`Message::Contacts`].
    Look,
    /// List of members known to the sender, in answer to [`Message::Look`].
    Contacts {
        /// Members known to the sender, including itself.
        #[serde(deserialize_with = "bounds::seq::<_, _, CONTACTS>")]
        contacts: Vec<Contact>,
    },
    /// Author's instruction for a new member to join another group, because the author's group is
    /// full.
    Place {
        /// Identifier of the group assigned to the new member.
        group: u64,
        /// Some members of the group assigned to the new member.
        #[serde(deserialize_with = "bounds::seq::<_, _, CONTACTS>")]
        contacts: Vec<Contact>,
    },
    /// Results of chunks, sent to the author.
    Results(Results),
    /// Results for the receiver to keep while the author is away.
    Deposit(Results),
    /// Notice that the author has received results and waits for other members to confirm them.
    /// They need not be sent again soon.
    Counted {
        /// Chunks whose results have arrived at the author's node.
        chunks: ChunkSet,
    },
    /// Author's notice that it does not need the receiver's results for some chunks. The receiver
    /// gives the chunks up, and others run them.
    Refused {
        /// Chunks for which the author does not need the receiver's results.
        chunks: ChunkSet,
    },
    /// Sign of life of the author's node.
    Heartbeat(Heartbeat),
    /// Current state of a member that talks to the author's node alone, for that node.
    Report(Signed<Record>),
    /// Author's order to end the runs of some chunks, because another member is further on with them.
    Abandon {
        /// Chunks that the receiver is to drop, unless it has finished them.
        chunks: ChunkSet,
    },
}

impl Message {
    /// Returns the name under which the message is counted.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Message::Record(_) => "record",
            Message::Seal(_) => "seal",
            Message::Ban(_) => "ban",
            Message::Close(_) => "close",
            Message::Digest { .. } => "digest",
            Message::Ledger { .. } => "ledger",
            Message::Split { .. } => "split",
            Message::Grant { .. } => "grant",
            Message::Assign { .. } => "assign",
            Message::Taken { .. } => "taken",
            Message::Duplicate { .. } => "duplicate",
            Message::Nothing { .. } => "nothing",
            Message::Look => "look",
            Message::Contacts { .. } => "contacts",
            Message::Place { .. } => "place",
            Message::Results(_) => "results",
            Message::Deposit(_) => "deposit",
            Message::Counted { .. } => "counted",
            Message::Refused { .. } => "refused",
            Message::Heartbeat(_) => "heartbeat",
            Message::Report(_) => "report",
            Message::Abandon { .. } => "abandon",
        }
    }

    /// Returns the chunks that the message tells its receiver to run. They are not validated.
    #[must_use]
    pub fn ordered(&self) -> Option<&ChunkSet> {
        match self {
            Message::Grant { chunks, .. }
            | Message::Assign { chunks, .. }
            | Message::Duplicate { chunks, .. } => Some(chunks),
            _ => None,
        }
    }

    /// Returns the unvalidated chunk numbers in a message, if there are any. Those in records and
    /// seals are validated with the signature.
    pub(crate) fn chunks(&self) -> Option<&ChunkSet> {
        match self {
            Message::Counted { chunks }
            | Message::Refused { chunks }
            | Message::Abandon { chunks } => Some(chunks),
            Message::Results(results) | Message::Deposit(results) => {
                Some(&results.receipt.body.chunks)
            }
            _ => self.ordered(),
        }
    }
}
