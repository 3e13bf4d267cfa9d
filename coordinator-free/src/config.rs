//! Configuration of one node's part in a job: keys, limits, and constants of the algorithm.

use std::ops::Range;
use std::time::Duration;

use essaim_jobs::{AuthorId, ChunkIndex, ChunkSet, JobId, Keypair, Leaf, NodeId, Trust};

/// Configuration of one node's part in one job.
#[derive(Clone, Debug)]
pub struct Config {
    /// Job in which the node takes part.
    pub job: JobId,
    /// Number of chunks in the job. For an open job, it is the highest possible number.
    pub chunks: u32,
    /// Identity of this node: its public key.
    pub me: NodeId,
    /// Key pair for signing this node's published state and results.
    pub keypair: Keypair,
    /// Node of the job's author, to which all results are sent. It is this node without
    /// `author_key` if the author was here in an earlier run of the node and is absent.
    pub author_node: NodeId,
    /// Public key of the job's author, for verifying the author's signatures.
    pub author: AuthorId,
    /// Secret key of the job's author; `Some` only at the author's node.
    pub author_key: Option<Keypair>,
    /// Version, architecture and configuration of the WebAssembly engine, included in signed
    /// results. At most `bounds::ENGINE_BYTES` bytes.
    pub engine: String,
    /// Rule for checking the results of peers. It applies only if `copies` is 1.
    pub trust: Trust,
    /// Number of different nodes that must return the same result for each chunk. It is 1 if
    /// `trust` applies.
    pub copies: u8,
    /// Share of the strangers' results that the wrong ones must be shown to stay below; `None` if the
    /// user has not asked for one. Used by the author's member only.
    pub wrong_below: Option<f64>,
    /// Number of chunks that this node may run at once; 0 if it only submits jobs.
    pub threads: u16,
    /// True if this node will run chunks later, once it has compiled the job's program.
    pub will_run: bool,
    /// Seed of this member's random number generator.
    pub seed: [u8; 32],
    /// Version number of this node's first published state; it must increase with every restart.
    /// The caller stores a counter, because a clock can be set back.
    pub incarnation: u64,
    /// Number of retries for a failed chunk, each by a different peer. There may be more if results
    /// are checked.
    pub retries: u32,
    /// Maximum number of chunks that may fail permanently without failing the job. Used by the
    /// author's member only.
    pub bears: u32,
    /// Job state saved by an earlier run of this node.
    pub resume: Resume,
    /// Nodes banned from the start, because they returned wrong results in other jobs. The other
    /// members learn only of the first [`DISTRUSTED`](crate::message::DISTRUSTED). Used by the
    /// author's member only.
    pub distrusted: Vec<NodeId>,
    /// Nodes whose results passed checks in the author's earlier jobs, with the number of checks.
    /// Used by the author's member only.
    pub credible: Vec<(NodeId, u32)>,
    /// Constants of the algorithm, such as timeouts and batch sizes.
    pub tuning: Tuning,
}

/// Job state restored after a restart of the node.
#[derive(Clone, Debug, Default)]
pub struct Resume {
    /// True if this node took part in the job before its restart. The author's member holds nothing
    /// at first then, as others may hold any chunk, and adopts the chunks that nobody turns out to
    /// hold.
    pub again: bool,
    /// Members that the job had when the author left. Used by the author's member only.
    pub members: Vec<NodeId>,
    /// Number of times that the author has restarted the job without its earlier outputs (term).
    /// Used by the author's member only.
    pub term: u64,
    /// Chunks whose outputs are final and stored at the author's node. Used by the author's member
    /// only.
    pub sealed: ChunkSet,
    /// Sealed chunks whose results strangers have returned, by node. Used by the author's member only.
    pub strangers: Vec<(NodeId, ChunkSet)>,
    /// Stranger of which a sealed result has turned out wrong. Used by the author's member only.
    pub suspected: Option<NodeId>,
    /// Number of permanently failed chunks, which have no output. Used by the author's member only.
    pub given_up: u32,
    /// Results kept by this node that the author may not have stored yet.
    pub results: Vec<(ChunkIndex, Leaf)>,
}

/// Size limits for the groups of members in a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSize {
    /// Minimum number of members in a group. A smaller group joins another one.
    pub least: usize,
    /// Size at which the author's group begins to send new members to other groups.
    pub full: usize,
    /// Maximum number of members in a group. A larger group splits.
    pub most: usize,
}

/// Constants of the algorithm, such as timeouts and batch sizes. The defaults are those that the
/// simulator was run with.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Round-trip time assumed before the first measurement.
    pub rtt_start: Duration,
    /// Allowed range for measured round-trip times, which are clamped to it.
    pub rtt_range: Range<Duration>,
    /// Delay before asking a peer for work again after it had none to give.
    pub skip: Duration,
    /// Minimum interval between requests for work by an idle member.
    pub idle_gap: Duration,
    /// Amount of work sent to the worker in advance, measured as running time.
    pub window_time: Duration,
    /// Maximum number of chunks sent to the worker in advance.
    pub window_chunks: u32,
    /// Minimum interval between a member's announcements when its leased chunks have changed.
    pub lease_gap: Duration,
    /// Minimum interval between a member's announcements when only its load has changed.
    pub load_gap: Duration,
    /// Maximum interval between a member's announcements (heartbeat).
    pub heartbeat: Duration,
    /// Interval between the heartbeats of an author's node that hands out all work.
    pub author_heartbeat: Duration,
    /// Maximum number of members that talk to the author's node alone. If there are more, they talk to one another.
    pub dispatched: usize,
    /// Interval between a member's state comparisons with random other members (anti-entropy).
    pub digest_gap: Duration,
    /// Interval between checks by the failure detector.
    pub pulse: Duration,
    /// Minimum and maximum duration of silence after which a member counts as dead. The limit for
    /// each member is drawn at random between them.
    pub silence: Range<Duration>,
    /// Timeout for an answer from a peer, in addition to four round trips. It applies to requests,
    /// to grants and to closed connections.
    pub patience: Duration,
    /// Time without a finished chunk after which a member counts as stalled. Twice the time of one
    /// of the member's chunks is added.
    pub stall: Duration,
    /// Maximum running time of a chunk. A member that has not answered yet is not late before.
    pub longest_chunk: Duration,
    /// Accepted range for another member's reported time per chunk, as multiples of this member's
    /// own.
    pub stall_chunks: Range<u32>,
    /// Minimum interval between answers to the same member's state comparisons (anti-entropy).
    pub answer_gap: Duration,
    /// Minimum time without a living holder before a chunk is taken over by another member.
    pub orphan_grace: Duration,
    /// Period after a takeover in which outdated claims by the chunk's former holder are ignored.
    pub fresh: Duration,
    /// Percentage of a group's members whose simultaneous loss counts as a network partition.
    pub partition_percent: u32,
    /// Minimum interval between batches of results, unless a batch is full or the worker is idle.
    pub flush: Duration,
    /// Maximum number of results in one batch. A full batch is sent at once.
    pub batch_leaves: usize,
    /// Maximum size of one batch of results, in bytes. A larger result is sent alone. A full batch
    /// is sent at once.
    pub batch_bytes: usize,
    /// Initial delay before an unconfirmed result is sent to the author again. It doubles with each
    /// attempt.
    pub resend_first: Duration,
    /// Maximum interval between attempts to send the same result.
    pub resend_most: Duration,
    /// Delay before a result is sent again even though the author has confirmed its arrival.
    pub resend_counted: Duration,
    /// Duration of the author's silence after which a worker leaves the job.
    pub author_silence: Duration,
    /// Maximum wait for a new member when a chunk has failed at every current member, or when no
    /// member is left to decide between its results.
    pub lone_failure: Duration,
    /// Wait for a machine that can check the result of a job's only peer. The job then fails.
    pub lone_result: Duration,
    /// Size limits for the groups of members in a job.
    pub group: GroupSize,
    /// Maximum interval between reports to the author by a member outside the author's group.
    pub tell_gap: Duration,
    /// Maximum number of other members running copies of the same chunk (speculative execution).
    /// With 0, a member that is running a chunk keeps it for as long as it takes.
    pub duplicators: u8,
    /// True if a chunk's result is the same on every machine. Otherwise a failure at the author's
    /// node is retried like any other.
    pub is_reproducible: bool,
    /// True if a run at this member changes the author's real files. A chunk that the worker has got then goes to no other
    /// member, except for a retry.
    pub are_runs_binding: bool,
    /// True if this member is the author's, and has left the job to the others. It runs only the chunks that they drop.
    pub is_last_resort: bool,
    /// True if the author's invitation says that the job cannot do without peers, so that its node has chunks to give.
    pub is_needed: bool,
    /// True if the author [appends](crate::Input::Append) chunks while the job runs, up to [`Config::chunks`].
    pub is_open: bool,
}

impl Config {
    /// True if the results of peers are checked. The author's member then gives all chunks away
    /// itself.
    pub(crate) fn are_results_checked(&self) -> bool {
        self.trust != Trust::Own || self.copies > 1
    }

    /// True if the author appends chunks while the job runs.
    pub(crate) fn is_open(&self) -> bool {
        self.tuning.is_open
    }

    /// True if the job is open, and the results of its steps are believed without a check.
    pub(crate) fn has_unchecked_steps(&self) -> bool {
        self.is_open() && !self.are_results_checked()
    }
}

impl Tuning {
    /// True if a late chunk may be copied. Otherwise no chunk must run twice, as long as that can be avoided.
    pub(crate) fn has_copies(&self) -> bool {
        self.duplicators > 0
    }

    /// Returns the defaults for an open job. Whoever has appended a chunk waits for it, so no result is held back.
    #[must_use]
    pub fn open() -> Tuning {
        Tuning { is_open: true, flush: Duration::ZERO, ..Tuning::default() }
    }
}

impl Default for Tuning {
    fn default() -> Tuning {
        let ms = Duration::from_millis;
        Tuning {
            rtt_start: ms(50),
            rtt_range: Duration::from_micros(200)..ms(5_000),
            skip: ms(500),
            idle_gap: ms(50),
            window_time: ms(20),
            window_chunks: 4_096,
            lease_gap: ms(200),
            load_gap: ms(1_250),
            heartbeat: ms(2_000),
            author_heartbeat: ms(3_000),
            dispatched: 512,
            digest_gap: ms(1_000),
            pulse: ms(250),
            silence: ms(2_000)..ms(3_000),
            patience: ms(100),
            stall: ms(10_000),
            longest_chunk: ms(3_600_000),
            stall_chunks: 5..20,
            answer_gap: ms(200),
            orphan_grace: ms(4_000),
            fresh: ms(3_000),
            partition_percent: 15,
            flush: ms(200),
            batch_leaves: 1_024,
            batch_bytes: 512 << 10,
            resend_first: ms(2_000),
            resend_most: ms(10_000),
            resend_counted: ms(60_000),
            author_silence: ms(60_000),
            lone_failure: ms(60_000),
            lone_result: ms(10_000),
            group: GroupSize { least: 8, full: 24, most: 36 },
            tell_gap: ms(5_000),
            duplicators: 2,
            is_reproducible: true,
            are_runs_binding: false,
            is_last_resort: false,
            is_needed: false,
            is_open: false,
        }
    }
}
