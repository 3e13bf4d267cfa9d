//! Replicated ledger of one job: the published state of each member, the finished chunks, and the
//! bans.
//!
//! Merging is commutative, associative and idempotent, whatever the order, loss or repetition of
//! messages (a state-based CRDT: Shapiro et al., "Conflict-free Replicated Data Types", 2011). A
//! record is a last-writer-wins register whose only writer is its owner; seals within a term and
//! bans are sets that only grow.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{AuthorId, ChunkSet, JobId, NodeId, Signed, encode};

use crate::intervals;
use crate::message::{Ban, MEMBERS, Record, Seal};

/// Maximum number of signed seals (the author's notices of final outputs) kept by a member.
const SEALS: usize = 64;

/// Reason for rejecting a peer's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The message is about another job.
    #[error("it is about another job")]
    OtherJob,
    /// The signature is wrong, or the signer has no right to sign this kind of message.
    #[error("its signature is wrong, or its signer may not make this statement")]
    Signature,
    /// The message names chunks that do not exist in the job.
    #[error("it names chunks that the job does not have")]
    Chunks,
    /// The message answers no request, or its sender has no right to send it.
    #[error("nobody asked for it")]
    Unasked,
    /// The sender is banned from the job.
    #[error("its sender is banned")]
    Banned,
    /// The sender has exceeded its rate limit.
    #[error("its sender sends too many messages")]
    Flood,
    /// The job already has the maximum number of members.
    #[error("the job has the maximum number of members")]
    Full,
}

/// Replicated state (ledger) of one job, on which all members eventually agree.
#[derive(Clone, Debug)]
pub struct Ledger {
    job: JobId,
    author: AuthorId,
    chunks: u32,
    records: BTreeMap<NodeId, Signed<Record>>,
    /// Number of times that the author has restarted without its earlier outputs (term). The chunks
    /// in `sealed` became final in this term.
    term: u64,
    sealed: ChunkSet,
    seals: Vec<Signed<Seal>>,
    bans: BTreeMap<NodeId, Signed<Ban>>,
    /// Members that were removed from the ledger. Each has the version number up to which its
    /// published state is rejected. They are dead members of which all chunks were taken over, with
    /// the time of that, and members that moved to another group.
    buried: BTreeMap<NodeId, (u64, Option<Duration>)>,
}

impl Ledger {
    /// Creates an empty ledger (replicated state) for one job. The ledger accepts seals of the
    /// author's term `term` and of later ones.
    #[must_use]
    pub fn new(job: JobId, author: AuthorId, chunks: u32, term: u64) -> Ledger {
        Ledger {
            job,
            author,
            chunks,
            records: BTreeMap::new(),
            term,
            sealed: ChunkSet::new(),
            seals: Vec::new(),
            bans: BTreeMap::new(),
            buried: BTreeMap::new(),
        }
    }

    /// Returns the latest state published by each member.
    #[must_use]
    pub fn records(&self) -> &BTreeMap<NodeId, Signed<Record>> {
        &self.records
    }

    /// Returns the latest state published by the member `node`.
    #[must_use]
    pub fn record(&self, node: &NodeId) -> Option<&Record> {
        self.records.get(node).map(|signed| &signed.body)
    }

    /// Returns the number of times that the author has restarted without its earlier outputs
    /// (term).
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns the sealed chunks, whose outputs are final and stored.
    #[must_use]
    pub fn sealed(&self) -> &ChunkSet {
        &self.sealed
    }

    /// Returns the stored seals, the author's signed notices of final outputs.
    #[must_use]
    pub fn seals(&self) -> &[Signed<Seal>] {
        &self.seals
    }

    /// Returns the banned members, each with the author's signed ban.
    #[must_use]
    pub fn bans(&self) -> &BTreeMap<NodeId, Signed<Ban>> {
        &self.bans
    }

    pub(crate) fn is_banned(&self, node: &NodeId) -> bool {
        self.bans.contains_key(node)
    }

    /// Adds the author's ban of a member to the replicated ledger. Returns false if the member was
    /// banned before.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the ban is not a valid one by this job's author, or there is no
    /// room for it.
    pub fn merge_ban(&mut self, new: &Signed<Ban>) -> Result<bool, Rejection> {
        if new.body.job != self.job {
            return Err(Rejection::OtherJob);
        }
        if new.signer != self.author.0 {
            return Err(Rejection::Signature);
        }
        if self.is_banned(&new.body.node) {
            return Ok(false);
        }
        if self.bans.len() >= MEMBERS {
            return Err(Rejection::Full);
        }
        new.verify().map_err(|_| Rejection::Signature)?;
        self.bans.insert(new.body.node, new.clone());
        Ok(true)
    }

    /// Merges a member's published state into the replicated ledger. Returns the record that it
    /// replaces (an empty one if there was none), or `None` if the new record is not newer than the
    /// known one.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the record is not a valid one of its signer for this job, or
    /// there is no room for it.
    pub fn merge_record(&mut self, new: &Signed<Record>) -> Result<Option<Record>, Rejection> {
        let owner = NodeId(new.signer);
        let known = self.records.get(&owner);
        if new.body.job != self.job {
            return Err(Rejection::OtherJob);
        }
        if known.is_some_and(|known| known.body.seq > new.body.seq || known.body == new.body) {
            return Ok(None);
        }
        if self.buried.get(&owner).is_some_and(|(seq, _)| *seq >= new.body.seq) {
            return Ok(None);
        }
        if known.is_none() && self.records.len() >= MEMBERS {
            return Err(Rejection::Full);
        }
        self.check_record(new)?;
        self.buried.remove(&owner);
        // An owner that signs two records of one version is broken or lying: all members must still
        // agree on one.
        let stands = |known: &Signed<Record>| {
            known.body.seq == new.body.seq && encode(&known.body) < encode(&new.body)
        };
        if known.is_some_and(stands) {
            return Ok(None);
        }
        let old = self.records.insert(owner, new.clone());
        Ok(Some(old.map_or_else(|| Record::empty(self.job), |signed| signed.body)))
    }

    /// Checks that a member's published record belongs to this job and carries the member's
    /// signature.
    pub(crate) fn check_record(&self, record: &Signed<Record>) -> Result<(), Rejection> {
        if record.body.job != self.job {
            return Err(Rejection::OtherJob);
        }
        let body = &record.body;
        if [Some(&body.held), Some(&body.done), body.leaving.as_ref()]
            .iter()
            .flatten()
            .any(|set| set.end() > self.chunks)
        {
            return Err(Rejection::Chunks);
        }
        record.verify().map_err(|_| Rejection::Signature)
    }

    /// Removes a dead member's published state, after other members have taken over all its chunks.
    /// Otherwise another member would take them over once more. If the member turns out to be
    /// alive, it sends a newer record.
    pub(crate) fn bury(&mut self, node: &NodeId, now: Duration) {
        if let Some(record) = self.records.remove(node) {
            self.shut_out(*node, record.body.seq, Some(now));
        }
    }

    /// Returns the members whose published state was removed at their death, and who have sent no newer one.
    pub(crate) fn buried(&self) -> impl Iterator<Item = &NodeId> {
        self.buried.iter().filter(|(_, (_, dead))| dead.is_some()).map(|(node, _)| node)
    }

    /// Removes the published state of a member that has moved to another group. Older records of it
    /// may still arrive.
    pub(crate) fn moved(&mut self, node: &NodeId, seq: u64) {
        self.records.remove(node);
        self.shut_out(*node, seq.saturating_sub(1), None);
    }

    fn shut_out(&mut self, node: NodeId, seq: u64, dead: Option<Duration>) {
        if self.buried.len() >= MEMBERS && !self.buried.contains_key(&node) {
            self.buried.pop_first();
        }
        self.buried.insert(node, (seq, dead));
    }

    /// Returns the dead members that were removed from the ledger after the time `since`.
    pub(crate) fn buried_since(&self, since: Duration) -> impl Iterator<Item = &NodeId> {
        let lately = move |at: &Option<Duration>| at.is_some_and(|at| at >= since);
        self.buried.iter().filter(move |(_, (_, at))| lately(at)).map(|(node, _)| node)
    }

    /// Removes and returns the published state of a member of the group that this member has left.
    pub(crate) fn take_record(&mut self, node: &NodeId) -> Option<Record> {
        self.records.remove(node).map(|signed| signed.body)
    }

    /// Merges a seal (the author's statement that outputs are final) into the ledger. Returns the
    /// chunks that were not known to be sealed.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the seal is not a valid one of this job's author.
    pub fn merge_seal(&mut self, new: &Signed<Seal>) -> Result<ChunkSet, Rejection> {
        if new.body.job != self.job {
            return Err(Rejection::OtherJob);
        }
        if new.body.chunks.end() > self.chunks {
            return Err(Rejection::Chunks);
        }
        let fresh = new.body.chunks.difference(&self.sealed);
        if new.body.term < self.term || (fresh.is_empty() && new.body.term == self.term) {
            return Ok(ChunkSet::new());
        }
        if new.signer != self.author.0 {
            return Err(Rejection::Signature);
        }
        new.verify().map_err(|_| Rejection::Signature)?;
        if new.body.term > self.term {
            // The author has lost its outputs: nobody holds these chunks now, and the author will
            // adopt them.
            self.term = new.body.term;
            self.sealed = ChunkSet::new();
            self.seals.clear();
        }
        self.sealed = intervals::union([&self.sealed, &new.body.chunks]);
        self.seals.retain(|old| !old.body.chunks.difference(&new.body.chunks).is_empty());
        if self.seals.len() == SEALS {
            self.seals.remove(0);
        }
        self.seals.push(new.clone());
        Ok(fresh)
    }

    /// Marks `chunks` as sealed (final) in the author's own copy of the ledger. The signed seals
    /// for others are made elsewhere.
    pub(crate) fn seal(&mut self, chunks: &ChunkSet) {
        if chunks.spans().len() < 16 {
            self.sealed.union(chunks);
        } else {
            self.sealed = intervals::union([&self.sealed, chunks]);
        }
    }
}

impl Record {
    /// Returns the empty state assumed for a member before its first report.
    #[must_use]
    pub fn empty(job: JobId) -> Record {
        Record {
            job,
            seq: 0,
            group: 0,
            held: ChunkSet::new(),
            done: ChunkSet::new(),
            load: crate::message::Load::default(),
            leaving: None,
        }
    }
}
