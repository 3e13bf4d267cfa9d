//! Verification of members' results at the author's node. It decides which members may answer,
//! which results are checked by others, and which are believed.
//!
//! A result counts only from a member that was given its chunk. Two kinds of checks follow, both drawn
//! after the result has arrived. The [`Auditor`] has some results of each member run again by any
//! node, which finds faults and clumsy liars cheaply. The `sample` has some of all results run again by
//! the author's own node, which earns a [`Bound`] on the wrong ones. A chunk that the author's own node
//! has run is settled by that result. A member that is caught loses everything that only it has said.
//!
//! The rule, its constants and its limits are explained in `docs/internals/verification.md`.

mod auditor;
mod ballot;
mod belief;
mod bound;
mod checks;
mod conduct;
mod credibility;
mod leases;
mod pace;
mod sample;
mod sampling;
mod strikes;
mod votes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use essaim_jobs::{BlobId, ChunkIndex, ChunkSet, Leaf, NodeId, Trust};

use crate::config::Config;
use crate::context::Context;
use crate::io::Checks;
use auditor::Level;
pub(crate) use auditor::{Auditor, Verdict};
use ballot::{Ballot, VOTES, Vote};
pub use bound::Bound;
use conduct::Conduct;
pub use credibility::Standing;
pub(crate) use sample::Stranger;
use sample::{Aim, Sample};

/// Share of a large job's results that the wrong ones are to stay below, unless the user asks for
/// another one.
const USUAL: f64 = 0.05;
/// Share that replaces [`USUAL`] for jobs in which every result is checked.
const USUAL_IF_ALL_CHECKED: f64 = 0.01;
/// Maximum number of disputed results queued at the author's node, per thread.
const DISPUTES: usize = 4;
/// Number of members among which the keys of one liar have too much weight. Up to this number, the
/// author's node checks the first result of each member itself, and prefers no proven member.
const FEW: usize = 8;

/// Rule for accepting members' results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Every result is accepted without a check.
    Own,
    Audit,
    Quorum,
    /// The given number of members must return the same result.
    Copies(usize),
}

/// Action that the author's node must take after a result has arrived.
#[derive(Debug)]
pub(crate) enum Action {
    /// Ask the given peer to run the chunk at once, to check an earlier result.
    Check(NodeId, ChunkIndex),
    /// Tell the given peer that its run of the chunk is no longer needed.
    Stop(NodeId, ChunkIndex),
    /// Run the chunk immediately on the author's node.
    Decide(ChunkIndex),
    /// Let any member run the chunk again, because no result for it is left.
    Reopen(ChunkIndex),
    /// Copy the output from the given worker, in case that worker leaves before the output is
    /// accepted.
    Keep(NodeId, ChunkIndex, Leaf),
    /// Store the accepted output from the given worker.
    Collect(NodeId, ChunkIndex, Leaf),
    /// The given members returned a result that differs from the accepted one, on the same engine.
    Outvoted(ChunkIndex, Vec<NodeId>),
    /// Remove the given member from this job.
    Ban(NodeId),
    /// Report the ban of the given member, because no difference between engines explains it.
    Accuse(NodeId),
    /// The maximum number of members has run the chunk, and no two of their results agree.
    Disagree(ChunkIndex, Vec<NodeId>),
    /// Nobody can check the result that the given member has returned.
    Unconfirmed(ChunkIndex, NodeId),
}

/// Accepted output of a chunk, now stored safely.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) worker: NodeId,
    /// Members that were given the chunk and no longer need to keep it.
    pub(crate) holders: Vec<NodeId>,
    /// The author's own nodes that have run the chunk and returned the same output.
    pub(crate) provers: Vec<NodeId>,
}

/// Verification state of one job at the author's node: results, leases and members' credibility.
#[derive(Debug)]
pub(crate) struct Verification {
    rule: Rule,
    /// Identity of the author's node.
    me: NodeId,
    chunks: u32,
    /// Number of chunks that the author's node can run at once.
    threads: u16,
    /// True if the author's node runs chunks, or will do so once it has compiled the program.
    is_judge: bool,
    /// True if runs of the author's node can be expected soon.
    can_prove: bool,
    /// Time at which the author's node took up the job.
    began: Duration,
    ballots: BTreeMap<ChunkIndex, Ballot>,
    members: BTreeMap<NodeId, Conduct>,
    auditor: Auditor<NodeId>,
    /// Members that have passed their first checks, and have not been caught since.
    proven: BTreeSet<NodeId>,
    sample: Sample,
    /// Number of drawn chunks that each of the author's threads gets at once.
    ahead: usize,
    /// Chunks for which the next vote of the author's node is the result of the given helper.
    accepted: BTreeMap<ChunkIndex, u32>,
    /// Nodes that returned wrong results in earlier jobs. They are banned from the start.
    known_liars: BTreeSet<NodeId>,
    /// True during the final checks of results, when no chunk is left to give away.
    is_closing: bool,
    /// True if a member can get no further chunks before some of its results are believed.
    is_blocked: bool,
    /// Chunks with differing results, postponed until enough members are proven reliable.
    postponed: Vec<ChunkIndex>,
    /// Latest time at which a member had chunks to run or to check.
    busy_at: Duration,
    /// Number of chunks that the author's node must run itself to find out which result is correct.
    deciding: usize,
    /// Chunks that no member can currently check, with the time of the first attempt.
    alone: BTreeMap<ChunkIndex, Duration>,
    /// Chunks that have failed at the author's node.
    failed_here: ChunkSet,
    /// Undecided chunks that have failed at any member. Each result for them is checked.
    doubted: ChunkSet,
    /// Chunks that members may have been given while the author was away.
    lost: ChunkSet,
    /// Estimated running time of a chunk in seconds; 0 while unknown.
    pace: f64,
    actions: VecDeque<Action>,
    /// Members that may now receive more chunks than before.
    grown: BTreeSet<NodeId>,
    checks: Checks,
}

impl Verification {
    pub(crate) fn new(config: &Config, now: Duration) -> Verification {
        let rule = match (config.copies, config.trust) {
            (2.., _) => Rule::Copies(usize::from(config.copies)),
            (_, Trust::Own) => Rule::Own,
            (_, Trust::Audit) => Rule::Audit,
            (_, Trust::Quorum) => Rule::Quorum,
        };
        let checks_all = matches!(rule, Rule::Quorum | Rule::Copies(_));
        let usual = Aim::Usual(if checks_all { USUAL_IF_ALL_CHECKED } else { USUAL });
        let seed = |purpose: &str| BlobId::of(&[purpose.as_bytes(), &config.seed].concat()).0;
        let level = if checks_all { Level::ALL } else { Level::CALM };
        let aim = config.wrong_below.map_or(usual, Aim::Asked);
        let is_judge = config.threads > 0 || config.will_run;
        // Without checks, members give chunks to one another: then all must know the same bans.
        let is_checked = rule != Rule::Own;
        let liars = config.distrusted.iter().filter(|node| is_checked && **node != config.me);
        // Each result of an open job is used by itself, and needs the evidence of a job of its own.
        let chunks = if config.is_open() { 1 } else { config.chunks };
        let mut verification = Verification {
            rule,
            me: config.me,
            chunks,
            threads: config.threads,
            is_judge,
            can_prove: is_judge,
            began: now,
            ballots: BTreeMap::new(),
            members: BTreeMap::new(),
            auditor: Auditor::at(level, seed("auditor")),
            proven: BTreeSet::new(),
            sample: Sample::new(aim, chunks, seed("sample")),
            ahead: 0,
            accepted: BTreeMap::new(),
            known_liars: liars.copied().collect(),
            is_closing: false,
            is_blocked: false,
            postponed: Vec::new(),
            busy_at: Duration::ZERO,
            deciding: 0,
            alone: BTreeMap::new(),
            failed_here: ChunkSet::new(),
            doubted: ChunkSet::new(),
            lost: ChunkSet::new(),
            pace: 0.0,
            actions: VecDeque::new(),
            grown: BTreeSet::new(),
            checks: Checks::default(),
        };
        for (node, passed) in &config.credible {
            verification.auditor.add(*node, Standing::with_past(*passed));
        }
        verification.sample.resume(config.resume.sealed.len(), &config.resume.strangers);
        for node in verification.known_liars.iter().chain(&config.resume.suspected) {
            verification.sample.suspect(Stranger::Member(*node), |_| false);
        }
        if config.resume.again {
            let all = ChunkSet::from(0..config.chunks);
            verification.lost = all.difference(&config.resume.sealed);
        }
        verification
    }

    /// Sets the number of chunks that the author's node may run at once. If it runs none any
    /// longer, other members decide what it was to decide.
    pub(crate) fn set_threads(&mut self, ctx: &mut Context, threads: u16) {
        self.is_judge = threads > 0 || (self.is_judge && self.threads == 0);
        self.threads = threads;
        self.look_after_sample(ctx);
        if threads > 0 || self.deciding == 0 {
            return;
        }
        let mut left = Vec::new();
        for (chunk, ballot) in &mut self.ballots {
            if std::mem::take(&mut ballot.is_for_author) {
                left.push((*chunk, ballot.votes.is_empty()));
            }
        }
        self.deciding = 0;
        for (chunk, is_empty) in left {
            match is_empty {
                true => self.actions.push_back(Action::Reopen(chunk)),
                false => self.count(ctx, chunk),
            }
        }
    }

    /// Returns the chunks that have a result but no final output yet.
    pub(crate) fn answered_chunks(&self) -> ChunkSet {
        self.ballots.iter().filter(|(_, b)| !b.votes.is_empty()).map(|(chunk, _)| *chunk).collect()
    }

    /// True if the author's node runs chunks, or will do so once it has compiled the program.
    pub(crate) fn is_judge(&self) -> bool {
        self.is_judge
    }

    /// Returns the members that may receive more chunks than at the previous call.
    pub(crate) fn take_grown(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.grown)
    }

    /// Returns the next action required by the results received so far.
    pub(crate) fn next_action(&mut self, ctx: &mut Context) -> Option<Action> {
        while self.actions.is_empty() && self.follow_verdict(ctx) {}
        self.actions.pop_front()
    }

    /// Returns the number of chunks without a final output that were given away or have results.
    pub(crate) fn len(&self) -> usize {
        self.ballots.len()
    }

    /// Returns the statistics about result checks so far.
    pub(crate) fn checks(&self) -> Checks {
        self.checks
    }

    /// Returns the members that have returned a result for a chunk.
    pub(crate) fn voters(&self, chunk: ChunkIndex) -> Vec<NodeId> {
        let ballot = self.ballots.get(&chunk);
        ballot.map_or_else(Vec::new, |ballot| ballot.votes.iter().map(|vote| vote.worker).collect())
    }

    /// Returns the chunks without an accepted result, with the members that sent results.
    pub(crate) fn undecided(&self) -> impl Iterator<Item = (ChunkIndex, Vec<NodeId>)> {
        let open = self.ballots.iter().filter(|(_, b)| b.decided.is_none() && !b.votes.is_empty());
        open.map(|(chunk, _)| (*chunk, self.voters(*chunk)))
    }

    /// Returns the number of passed checks and the number of wrong results for each member. A
    /// member whose engine gives other results earns neither credit nor blame for them.
    pub(crate) fn standing(&self) -> impl Iterator<Item = (NodeId, u32, u32)> {
        self.members.iter().map(|(node, member)| {
            let Standing { right, wrong, .. } = self.auditor.standing(node);
            (*node, if wrong == member.faults { right } else { 0 }, member.faults)
        })
    }

    /// True if one output of the chunk has been accepted and is being stored.
    pub(crate) fn is_decided(&self, chunk: ChunkIndex) -> bool {
        self.ballots.get(&chunk).is_some_and(|ballot| ballot.decided.is_some())
    }

    /// True if the member was banned for wrong results, in this job or in an earlier one.
    pub(crate) fn is_banned(&self, node: &NodeId) -> bool {
        self.known_liars.contains(node)
            || self.members.get(node).is_some_and(|member| member.is_banned)
    }

    /// True if the author's node can run the chunk to decide which result is correct.
    pub(crate) fn can_decide(&self, chunk: ChunkIndex) -> bool {
        self.is_judge && !self.failed_here.contains(chunk)
    }

    /// True if a result for the chunk has arrived.
    pub(crate) fn has_vote(&self, chunk: ChunkIndex) -> bool {
        self.ballots.get(&chunk).is_some_and(|ballot| !ballot.votes.is_empty())
    }

    /// Counts one member's result for a chunk as a vote. `is_own_run` is false if the worker has
    /// only kept it for another member.
    pub(crate) fn vote(
        &mut self,
        ctx: &mut Context,
        worker: NodeId,
        chunk: ChunkIndex,
        leaf: &Leaf,
        is_own_run: bool,
    ) {
        let is_author = worker == ctx.config.me;
        let helper = is_author.then(|| self.accepted.remove(&chunk)).flatten();
        let is_trusted = self.rule == Rule::Own || (is_own_run && ctx.is_own(&worker));
        let ballot = self.ballots.entry(chunk).or_default();
        let is_check = ballot.take_check(&worker);
        // Only a member that the author has drawn confirms a result, or decides a dispute: two keys
        // of one liar would see to it that both are given the same chunk.
        let digest = leaf.digest();
        let is_drawn = is_author || ctx.is_own(&worker) || ballot.drawn.contains(&worker);
        let agrees = ballot.is_disputed || ballot.votes.iter().any(|vote| vote.digest == digest);
        let is_own_run = is_own_run && (is_drawn || !agrees);
        if is_author && std::mem::take(&mut ballot.is_for_author) {
            self.deciding -= 1;
        }
        let is_news = ballot.votes.is_empty();
        let was_kept = ballot.is_owner_keeper();
        if is_own_run {
            self.replace_copy(worker, chunk, digest);
        }
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        let is_first = ballot.votes.is_empty();
        if let Some(member) = self.members.get_mut(&worker)
            && is_check
        {
            member.checking.discard(chunk);
        }
        let is_on_its_way = ballot.decided == Some(digest) && matches!(leaf, Leaf::Blob(_));
        if is_author && is_on_its_way && ballot.vote_of(&worker).is_none() {
            // The author's node has overtaken a slow line.
            ballot.votes.push(Vote { worker, digest, leaf: Some(leaf.clone()), is_own_run });
            self.collect(chunk);
            return;
        }
        if ballot.vote_of(&worker).is_some()
            || ballot.decided.is_some()
            || (ballot.votes.len() >= VOTES && !is_author)
        {
            return;
        }
        if let Some(member) = self.members.get_mut(&worker) {
            // Late answers count, too.
            member.answered_at = ctx.now;
            member.is_silent = false;
            member.lapses = 0;
        }
        self.checks.checked += u64::from(!is_first && (is_check || is_author));
        self.checks.held += u64::from(is_news);
        ballot.votes.push(Vote { worker, digest, leaf: Some(leaf.clone()), is_own_run });
        let is_owner = ballot.owner.is_none() || (is_own_run && was_kept);
        let decides = match self.rule {
            Rule::Own => true,
            // The author's run is one of the copies, unless the others differ.
            Rule::Copies(_) => is_author && !ballot.is_unanimous(),
            Rule::Audit | Rule::Quorum => is_trusted,
        };
        match helper {
            Some(helper) => self.add_to_sample(chunk, Stranger::Helper(helper), digest),
            None if is_trusted => self.on_own_run(chunk, digest),
            None => {}
        }
        if decides {
            self.settle(ctx, chunk, digest);
            self.check_waiting(ctx);
            return self.decide_next(ctx);
        }
        if let Leaf::Blob(_) = leaf {
            self.actions.push_back(Action::Keep(worker, chunk, leaf.clone()));
        }
        if is_owner {
            self.first_vote(ctx, chunk, worker, is_own_run);
        } else if is_check {
            self.member(worker).confirmed.insert(chunk);
        }
        self.count(ctx, chunk);
        if is_check {
            self.check_waiting(ctx);
        }
    }

    /// Drops a member's forwarded result for a chunk that the member has now run itself.
    fn replace_copy(&mut self, worker: NodeId, chunk: ChunkIndex, digest: BlobId) {
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        let is_copy = |vote: &Vote| vote.worker == worker && !vote.is_own_run;
        let is_revised = ballot.votes.iter().any(|vote| is_copy(vote) && vote.digest != digest);
        ballot.votes.retain(|vote| !is_copy(vote));
        if is_revised {
            // The member may know by now who was to check the copy.
            ballot.drawn.clear();
            self.end_checks(chunk);
        }
    }

    /// Resumes the comparison of differing results that were waiting for the author's node.
    fn decide_next(&mut self, ctx: &mut Context) {
        for _ in 0..self.postponed.len() {
            if self.deciding >= self.urgent_limit() * usize::from(self.threads) {
                return;
            }
            if let Some(chunk) = self.postponed.pop() {
                self.count(ctx, chunk);
            }
        }
    }

    /// Returns the number of chunks per thread that may wait at the author's node ahead of a dispute.
    fn urgent_limit(&self) -> usize {
        DISPUTES + self.ahead.min(self.sample.backlog())
    }

    /// True if `votes` reaches the job's required number of equal results. Always false if the job
    /// sets no such number.
    fn are_copies(&self, votes: f64) -> bool {
        matches!(self.rule, Rule::Copies(copies) if votes >= copies as f64)
    }

    /// Returns the number of equal results needed to confirm a chunk.
    fn voices(&self) -> usize {
        if let Rule::Copies(copies) = self.rule { copies } else { 2 }
    }

    fn member(&mut self, node: NodeId) -> &mut Conduct {
        self.members.entry(node).or_default()
    }

    /// Asks the author's node to run a chunk itself, to find out which result is correct. The node
    /// must not have run the chunk yet, and must have fewer than `most` such chunks per thread.
    /// Returns false if the node was not asked.
    fn ask_author(&mut self, chunk: ChunkIndex, most: usize) -> bool {
        let me = self.me;
        let may = self.deciding < most.saturating_mul(usize::from(self.threads))
            && !self.failed_here.contains(chunk);
        let ballot = self.ballots.get_mut(&chunk);
        let asked = ballot.filter(|b| may && !b.is_for_author && b.vote_of(&me).is_none());
        let Some(ballot) = asked else { return false };
        ballot.is_for_author = true;
        self.auditor.on_check(chunk, false);
        self.deciding += 1;
        self.actions.push_back(Action::Decide(chunk));
        true
    }

    /// Drops all results and leases of a chunk that is final or given up.
    pub(crate) fn sealed(&mut self, chunk: ChunkIndex) {
        self.remove(chunk);
        self.lost.discard(chunk);
        self.alone.remove(&chunk);
        self.failed_here.discard(chunk);
        self.doubted.discard(chunk);
    }
}

/// Returns the number of peers that run chunks now; at least 1.
fn members_here(ctx: &Context) -> usize {
    let here = ctx.peers.values().filter(|peer| peer.runs_chunks());
    here.count().max(1)
}
