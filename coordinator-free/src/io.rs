//! Inputs and outputs of the state machine for one node's part in a job. No clock, socket, thread
//! or file is behind either.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::{BlobId, ChunkIndex, ChunkSet, FailureNote, Leaf, NodeId, Signed};

use crate::message::{Close, Load, Message, Reason};
use crate::seats::Turn;

/// Nodes at which the inputs of a chunk are.
#[derive(Clone, Debug, Default)]
pub struct Whereabouts {
    /// Nodes that hold most of the inputs, each with the bytes that it holds.
    pub held: BTreeMap<NodeId, u64>,
    /// True if no other node can run the chunk.
    pub is_confined: bool,
}

/// An input event for a member's state machine.
#[derive(Clone, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "it is moved once and never stored: a box would cost more"
)]
pub enum Input {
    /// A message from another member of the job has arrived. The transport vouches for `from` if
    /// the message came directly. For gossip, `from` is the peer that passed the message on, and
    /// only the signature inside counts.
    Message {
        /// Sender of the message.
        from: NodeId,
        /// Content of the message.
        message: Message,
    },
    /// This node's worker has begun to run a chunk.
    Started {
        /// Chunk that the worker has begun to run.
        chunk: ChunkIndex,
    },
    /// This node's worker has finished running one or more chunks.
    Finished {
        /// Finished chunks with their results, in any order.
        results: Vec<(ChunkIndex, Leaf)>,
        /// Total CPU time of the finished chunks in microseconds.
        cpu_micros: u64,
        /// Total wall-clock time that threads spent on the finished chunks, in microseconds.
        wall_micros: u64,
    },
    /// An attempt to store an output (see [`Output::Collect`]) has succeeded or failed. Only the
    /// author's member receives this.
    Collected {
        /// Chunk that produced the output.
        chunk: ChunkIndex,
        /// Node that ran the chunk.
        worker: NodeId,
        /// True if the output is stored safely.
        safe: bool,
    },
    /// An output has arrived (see [`Output::Collect`]), and stands for a failure. Only the author's member receives this.
    Rejected {
        /// Chunk that produced the output.
        chunk: ChunkIndex,
        /// Node that ran the chunk.
        worker: NodeId,
        /// Description of the failure.
        note: FailureNote,
    },
    /// This node has stored a result as requested with [`Output::Keep`].
    Kept {
        /// Chunk that produced the result.
        chunk: ChunkIndex,
        /// Output of the chunk, or the name of the blob that holds the output.
        leaf: Leaf,
    },
    /// A connection to a peer has opened.
    Up(NodeId),
    /// Facts about a peer learned from its connection, such as its subnet. The author's member
    /// receives them before the peer's first message.
    Origin {
        /// Peer at the other end of the connection.
        peer: NodeId,
        /// Number representing the peer's subnet (address group); `None` if unknown. Keys of one
        /// address group may belong to one person, so they do not confirm one another.
        place: Option<u64>,
        /// True if the peer belongs to the job's author. Its results are not checked.
        is_own: bool,
    },
    /// The last connection to a peer has closed, or the peer cannot be reached.
    Down(NodeId),
    /// The process of a peer is known to have ended, and with it the chunks that it was running.
    Ended(NodeId),
    /// The run of a chunk has ended without a result, because this member is leaving. It hands the chunk back.
    Interrupted(ChunkIndex),
    /// The number of chunks that this node may run at once has changed.
    Threads(u16),
    /// The number of cores that helpers add to this node's threads has changed. A helper, such as a
    /// browser, is a stranger behind this node: the node answers for its results, and has them pass
    /// the [`Dispatch`](crate::helpers::Dispatch) first. Helpers check no results of other members.
    Helpers(u16),
    /// A helper has run a chunk, whose result is not believed yet. The chunk stays with this member,
    /// but leaves its place at the worker to another one. [`Input::Finished`] follows later.
    Withheld(ChunkIndex),
    /// A helper has returned an output. This precedes [`Input::Withheld`], or the node's own run.
    Helped {
        /// Number of the helper, which the node chooses.
        helper: u32,
        /// Chunk that the helper has run.
        chunk: ChunkIndex,
        /// Hash of the output.
        digest: BlobId,
    },
    /// The next [`Input::Finished`] of a chunk carries a helper's output, and not the node's own.
    Accepted {
        /// Number of the helper.
        helper: u32,
        /// Chunk that the helper has run.
        chunk: ChunkIndex,
    },
    /// The helper with the given number has returned a wrong output, in any job.
    Caught(u32),
    /// A stored output has been compared as requested with [`Output::Compare`].
    Compared {
        /// Chunk that produced the output.
        chunk: ChunkIndex,
        /// True if the stored output has the given hash.
        is_equal: bool,
    },
    /// The job's author has moved to the given node. The caller has checked the author's signature
    /// on that.
    Author(NodeId),
    /// An open job has gained this chunk, and all before it. Only the author's member receives this and the next four.
    Append(ChunkIndex),
    /// The inputs of a chunk of an open job are at the given nodes. This may precede the chunk's [`Input::Append`].
    Located(ChunkIndex, Whereabouts),
    /// The turn of this open job to hand out chunks has come; see [`take_turns`](crate::seats::take_turns).
    Turn(Turn),
    /// The author needs no result for a chunk of an open job any more. The chunk is sealed, and its runs end.
    Withdraw(ChunkIndex),
    /// An open job gains no further chunks, and is done when all are sealed.
    Complete,
    /// The author cancels the job. Only the author's member receives this.
    Cancel,
    /// No member can get the input of a chunk any more, so the author ends the job with this failure.
    Unobtainable(ChunkIndex, FailureNote),
    /// This node leaves the job. It takes no more chunks, hands back those that it has not started,
    /// and ends (with [`Reason::Done`]) when all that it has run is sealed. The author's member
    /// stays, and only lends no more threads.
    Leave,
    /// The author wants to leave the job as soon as a peer works on it. The author's member then
    /// invites some peers, even if its node could run all chunks alone.
    WillLeave,
}

/// An action requested from the node by a member's state machine.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a message to one peer.
    Send {
        /// Receiver of the message.
        to: NodeId,
        /// Content of the message.
        message: Message,
    },
    /// Send a message to every member of the job.
    Gossip(Message),
    /// Run chunks in the given order. Each comes back as [`Input::Finished`] unless it is stopped.
    Run(Vec<ChunkIndex>),
    /// Cancel the given chunks at this node's worker. They are not wanted any more, and need not
    /// come back.
    Stop(Vec<ChunkIndex>),
    /// Store the output of a chunk, then answer with [`Input::Collected`]. Only the author's member
    /// requests this. The output of a chunk that is given up is its failure.
    Collect {
        /// Chunk that produced the output.
        chunk: ChunkIndex,
        /// Node that ran the chunk. If the output is a blob, the worker has it.
        worker: NodeId,
        /// Output of the chunk, the name of the blob that holds the output, or a failure.
        leaf: Leaf,
        /// Worker's report about its run of the chunk.
        run: RunReport,
    },
    /// Compare the final output of a chunk with a later run, then answer with [`Input::Compared`].
    /// Only the author's member requests this.
    Compare {
        /// Chunk that produced the output.
        chunk: ChunkIndex,
        /// Hash of this node's own output.
        digest: BlobId,
    },
    /// Store the result of another member for the author, then answer with [`Input::Kept`].
    Keep {
        /// Chunk that produced the result.
        chunk: ChunkIndex,
        /// Node that ran the chunk. If the result is a blob, the worker has it.
        worker: NodeId,
        /// Output of the chunk, or the name of the blob that holds the output. A failure is never
        /// kept.
        leaf: Leaf,
    },
    /// Allow the node to delete results that the author no longer needs. They may stay until space
    /// is needed.
    Release(ChunkSet),
    /// Tell the user about an event. Only the author's member requests this.
    Notice(Notice),
    /// Announce the job to the swarm at once, because it can use many more peers than announced.
    /// [`Member::invitation`](crate::Member::invitation) tells how many. Only the author's member
    /// requests this.
    Invite,
    /// The job has ended for this member. No output follows.
    Ended {
        /// Reason why the job has ended.
        reason: Reason,
        /// Author's signed statement that the job has ended, if this member has received it. The
        /// statement answers peers that still send messages about the job.
        word: Option<Signed<Close>>,
    },
}

/// Worker's own report about its run of a chunk. Nobody can verify it, so it is used only together
/// with the accepted output of the same worker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunReport {
    /// Version, architecture and configuration of the WebAssembly engine. Empty if unknown.
    pub engine: Arc<str>,
    /// CPU time of the run in microseconds; 0 if unknown.
    pub cpu_micros: u32,
}

/// News about a job for the user who submitted it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Notice {
    /// The output of a chunk is final and stored: the chunk is sealed.
    Sealed {
        /// Chunk whose output is final.
        chunk: ChunkIndex,
        /// Node whose output was accepted.
        worker: NodeId,
    },
    /// A chunk has failed permanently, and the job continues without its output.
    GivenUp {
        /// Chunk that has failed.
        chunk: ChunkIndex,
        /// Peer at which the chunk failed last.
        worker: NodeId,
        /// Description of the chunk's last failure.
        note: FailureNote,
    },
    /// A run of a chunk has failed at a peer.
    Failed {
        /// Chunk that has failed.
        chunk: ChunkIndex,
        /// Peer at which the chunk failed.
        worker: NodeId,
        /// Description of the chunk's failure.
        note: FailureNote,
        /// True if another peer tries the chunk again. Otherwise the job has failed.
        retried: bool,
    },
    /// A run of a chunk at a peer counts for nothing, and the author's node runs the chunk.
    Dropped {
        /// Chunk that is dropped.
        chunk: ChunkIndex,
        /// Peer that had it.
        worker: NodeId,
        /// Reason, and what would let the chunk run at a peer.
        note: FailureNote,
    },
    /// A chunk has failed, because the peers that ran it returned different outputs.
    Disagreement {
        /// Chunk for which the peers returned different outputs.
        chunk: ChunkIndex,
        /// Peers that returned an output for the chunk, in order of arrival.
        workers: Vec<NodeId>,
    },
    /// Some peers' outputs for a chunk differ from the accepted one.
    Outvoted {
        /// Chunk for which some peers' outputs were rejected.
        chunk: ChunkIndex,
        /// Peers whose output for the chunk differs from the accepted one.
        workers: Vec<NodeId>,
    },
    /// A peer is banned from the job, because it returned wrong results too often. Its results and
    /// leases no longer count.
    Banned {
        /// Peer that is banned from the job.
        peer: NodeId,
    },
    /// A peer is gone, and other members take over its chunks.
    Lost {
        /// Peer that is gone.
        peer: NodeId,
        /// Number of chunks held by the peer but not run yet.
        held: u64,
        /// Number of chunks that must run again because the peer's outputs are lost.
        rerun: u64,
    },
}

/// Summary of a member's state, for display and tests.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct View {
    /// Number of chunks whose outputs are final and stored.
    pub sealed: u64,
    /// Total number of chunks in the job.
    pub chunks: u64,
    /// Number of invalid messages that the member has rejected, fully or in part.
    pub rejected: u64,
    /// Number of results, peers and other items kept in memory by the member. Votes, chunks in
    /// flight and pending grants count, too. A checker bounds this number.
    pub kept: u64,
    /// All known members of the job, beginning with the member that made this summary.
    pub members: Vec<MemberView>,
    /// Statistics on the checks of other members' results. They are zero except at the author's
    /// member.
    pub checks: Checks,
}

/// Statistics about result checks in a job, for the job's summary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Checks {
    /// Number of chunk runs that checked another member's result.
    pub checked: u64,
    /// Number of chunks that were run again because their results were not believed.
    pub again: u64,
    /// Number of results that have arrived but are not believed yet.
    pub held: u64,
    /// Number of peers that returned a wrong result. Results of another engine do not count.
    pub wrong_peers: u64,
}

impl Checks {
    /// Adds the check statistics of the job `other` to these totals.
    pub fn add(&mut self, other: &Checks) {
        self.checked += other.checked;
        self.again += other.again;
        self.held += other.held;
        self.wrong_peers += other.wrong_peers;
    }
}

/// State of one member, as seen by another member.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct MemberView {
    /// Identity of the member's node.
    pub node: NodeId,
    /// Workload last reported by the member.
    pub load: Load,
    /// Number of chunks held by the member whose outputs are not final yet.
    pub held: u64,
    /// Number of chunks run by the member whose outputs are not final yet.
    pub done: u64,
    /// True if the member is thought to be alive.
    pub alive: bool,
    /// Time since the member's last sign of life.
    pub silent: Duration,
    /// Time since the member last made progress with its chunks; zero if it has none to run.
    pub behind: Duration,
}

/// State of one chunk, as seen by the job's author.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkView {
    /// True if the chunk's output is final and stored.
    pub sealed: bool,
    /// Living members to which the chunk is assigned.
    pub holders: Vec<Holder>,
    /// Members that have returned an output for the chunk.
    pub voices: Vec<NodeId>,
}

/// A member to which a chunk is assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Identity of the member's node.
    pub node: NodeId,
    /// True if the member has run the chunk.
    pub done: bool,
    /// True if the member is known to be running the chunk now.
    pub running: bool,
}
