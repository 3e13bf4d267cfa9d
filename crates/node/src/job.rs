//! State of a job in which a node takes part. If this node is the author's, [`AuthorSide`] holds
//! the author's state, too.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::{Bound, Load, Member, MemberView, Notice, Resume, View};
use essaim_base::blob::Pieces;
use essaim_base::machine::all_cpus;
use essaim_jobs::{
    AuthorId, BlobId, BlobRef, ChunkIndex, ChunkSet, FailureKind, Keypair, Manifest, NodeId, Signed,
};
use essaim_store::{CachedBlob, FatalFailure, Inputs, Outputs, SealedChunk};
use essaim_worker::kind;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::authoring::collecting::CollectingPlaces;
use super::authoring::handover::{Answer, Handed};
use super::authoring::job_handle::{End, Progress};
use super::authoring::reputation::Observations;
use super::lending::safekeeping::{Current, Safekeeping, Save};
use super::lending::weights::AuthorPlace;
use super::observing::bottleneck::{Bottleneck, Usage};
use super::observing::diagnosis::Evidence;
use super::observing::diagnosis::standby::StandbyNotice;
use super::observing::snapshot::{JobActivity, JobSnapshot, Traffic};
use super::observing::work_done::WorkDone;
use super::running::checkpoints::Checkpoints;
use super::running::long_runs::LongRuns;
use super::running::postponed::Postponed;
use super::running::prefetch::Prefetch;
use super::running::source::{Holders, LARGE_BYTES};
use super::segment::Segment;
use super::tabs::offer::BROWSERS;
use super::tuning::TUNING;
use super::views::Served;
use super::wire::{AuthorLocation, VerifiedAnnouncement};

/// Approximate memory for the index entry of a stored blob, in bytes.
pub const ENTRY_BYTES: usize = 256;

/// State of a job in which this node takes part.
pub struct JobState {
    /// Right of workers to ask about the files of a native job of this node's user.
    pub served: Option<Served>,
    /// Facts that decide what becomes of a chunk with a view that is in doubt.
    pub recourse: crate::views::Recourse,
    /// True if the job is open, its swarm is private, and its results are not checked. What members say about steps then counts at once.
    pub has_trusted_steps: bool,
    /// Number that identifies the job in the worker pool.
    pub number: u32,
    /// Manifest that describes the job.
    pub manifest: Arc<Manifest>,
    /// Identifier of the job's program in the worker pool.
    pub program: essaim_worker::ProgramId,
    /// Description of the job for the worker pool. Its limits can be lower than the manifest's.
    pub spec: essaim_worker::ProgramSpec,
    /// State machine that decides what this node does for the job.
    pub member: Member,
    /// Task that fetches the inputs of chunks before they run.
    pub prefetch: Prefetch,
    /// Chunks that run again once this node has disk space for their outputs.
    pub postponed: Postponed,
    /// Checkpoints of the job's chunks, if they have any.
    pub checkpoints: Option<Arc<Checkpoints>>,
    /// Files that the failed chunks of a native job have written. They travel to the author as checkpoints do.
    pub remains: Option<Arc<Checkpoints>>,
    /// Age and sleep of the native chunks that run here.
    pub long_runs: LongRuns,
    /// True if the author has ever handed the job over to its peers.
    pub was_left: bool,
    /// Latest known location of the job's author: a node and its network addresses.
    pub location: AuthorLocation,
    /// Node most recently used by the job's author. `None` if the author used this node last and
    /// has left.
    pub author_node: Option<NodeId>,
    /// Latest announcement of the job received by this node. `None` if the job's author uses this
    /// node.
    pub announcement: Option<VerifiedAnnouncement>,
    /// Time of the latest announcement of the job by any node.
    pub announced: Instant,
    /// Time at which this node joined the job.
    pub opened: Instant,
    /// Time of the latest contact with the job's author.
    pub author_heard: Instant,
    /// Place of the latest node of the author that has announced the job itself.
    /// [`AuthorPlace::NOWHERE`] if none has.
    pub place: AuthorPlace,
    /// Time for which this node keeps the job while the author is absent.
    pub keep: Duration,
    /// Nodes that may have the job's blobs.
    pub holders: watch::Sender<Holders>,
    /// References that keep the job's large data files in this node's cache.
    pub held: Vec<Arc<CachedBlob>>,
    /// Outputs kept by this node for the author, indexed by chunk number. Those that are saved
    /// with the job are left out.
    pub kept: HashMap<ChunkIndex, BlobId>,
    /// Blobs kept by this node for the job while the author is absent.
    pub custody: BTreeSet<BlobRef>,
    /// True if this node is fetching blobs to keep for the author.
    pub keeping: bool,
    /// Copy of the job on this node's disk. `None` at the author's node.
    pub safekeeping: Option<Safekeeping>,
    /// Number and size of the messages sent and received by this node for the job.
    pub traffic: Traffic,
    /// True if this node has compiled the program and can run chunks.
    pub ready: bool,
    /// True if this node has run chunks of the job.
    pub has_run: bool,
    /// True while the worker starts no chunk of the job, because its state machine may be giving some away.
    pub is_paused: bool,
    /// True if this node keeps as much for the job's author as it can. It runs no further chunks
    /// until the author has collected some results.
    pub is_full: bool,
    /// Part of the job's state that exists only on the author's node. `None` at other nodes.
    pub author: Option<AuthorSide>,
}

impl JobState {
    /// True unless the job only serves another one.
    pub fn is_of_user(&self) -> bool {
        !self.manifest.is_auxiliary()
    }

    /// True if the job is open, and runs steps.
    pub fn is_open(&self) -> bool {
        self.manifest.is_open()
    }

    /// Returns the author whose share of this node's disk and memory the job uses. Returns `None`
    /// for a job of this node's user, which has no such limit.
    pub fn payer(&self) -> Option<AuthorId> {
        self.author.is_none().then_some(self.manifest.author)
    }

    /// Returns the inputs and outputs of the job. Returns `None` if the job belongs to another
    /// user.
    pub fn segment(&self) -> Option<Segment> {
        let author = self.author.as_ref()?;
        let inputs = Arc::clone(&author.inputs);
        let outputs = Arc::clone(&author.outputs);
        Some(Segment { manifest: Arc::clone(&self.manifest), inputs, outputs })
    }

    /// Returns the approximate memory used by the results that the job's author has not collected,
    /// in bytes.
    pub fn kept_bytes(&self) -> u64 {
        let keeping = self.safekeeping.as_ref();
        // Unsaved results share their bytes with those of the member.
        let results = self.member.kept_bytes().max(keeping.map_or(0, Safekeeping::unsaved_bytes));
        let outputs = self.kept.len() + keeping.map_or(0, |keeping| keeping.files.outputs());
        (results + outputs * ENTRY_BYTES) as u64
    }

    /// True if this node may start chunks of the job. It has compiled the program, has room for the
    /// results, and its user is not leaving the job to other nodes.
    pub fn may_run(&self) -> bool {
        let is_left = |author: &AuthorSide| author.handing.is_some() || author.trouble.is_some();
        self.ready && !self.is_full && !self.author.as_ref().is_some_and(is_left)
    }

    /// True if the job was restored from the disk, and its author has not returned since.
    pub fn is_restored(&self) -> bool {
        self.safekeeping.as_ref().is_some_and(|keeping| keeping.is_restored)
    }

    /// Returns the changes that are to be written to the disk now; see [`Save::due`].
    pub fn due_save(&mut self, is_last: bool) -> Option<Save> {
        let current = Current {
            ledger: self.member.ledger(),
            location: &self.location,
            announcement: self.announcement.as_ref(),
            is_absent: self.is_author_absent(),
            author_heard: self.author_heard,
            program: self.manifest.code,
            held: &self.held,
        };
        Save::due(self.safekeeping.as_mut()?, &current, is_last)
    }

    /// True if the author of the job is absent.
    pub fn is_author_absent(&self) -> bool {
        self.location.left
            || self.author_node.is_none()
            || self.author_heard.elapsed() >= TUNING.absent_after
    }

    /// Returns the identity and the counts of the job. `view` is that of its state machine, and
    /// `percents` are the progress of the chunks that run here.
    pub fn snapshot(&self, view: &View, percents: Vec<u8>) -> JobSnapshot {
        let sealed = view.sealed as u32;
        let chunks = if self.is_open() && self.author.is_none() {
            // Only the author's node knows how many steps have come.
            sealed + view.members.iter().map(|member| member.held as u32).sum::<u32>()
        } else {
            self.member.chunk_count()
        };
        let me = &view.members[0];
        let absent_for = self.author_heard.elapsed();
        let activity = JobActivity {
            seconds: self.opened.elapsed().as_secs(),
            forgotten_in: self.is_author_absent().then(|| self.keep.saturating_sub(absent_for)),
            held: me.held,
            running: me.load.running.into(),
            percents,
            traffic: self.traffic,
            ..JobActivity::default()
        };
        JobSnapshot {
            own: self.author.is_some(),
            chunks,
            sealed,
            failed: self.author.as_ref().map_or(0, |author| author.given_up),
            activity,
            ..JobSnapshot::new(self.location.job, &self.manifest)
        }
    }

    /// Returns the job's large blobs that are complete on this node.
    pub fn large_blobs(&self) -> impl Iterator<Item = BlobId> {
        let authored = self.author.is_some().then_some(&*self.manifest).into_iter();
        let complete = authored
            .flat_map(|job| job.description.data.iter().map(|mount| mount.blob).chain([job.code]));
        let held =
            self.held.iter().filter(|partial| partial.is_complete()).map(|partial| partial.name());
        let all = complete.chain(held).chain(self.custody.iter().copied());
        all.filter(|blob| blob.len >= LARGE_BYTES).map(|blob| blob.id)
    }
}

/// Part of a job's state that exists only on the author's node.
pub struct AuthorSide {
    /// Manifest that describes the job, signed by the author.
    pub manifest: Signed<Manifest>,
    /// Key pair for signing messages of the job's author.
    pub key: Keypair,
    /// Number of times the author has restarted the job without its earlier outputs.
    pub term: u64,
    /// True if the job was started before and is now continued.
    pub again: bool,
    /// Result of handing the job over to peers, if the author has done so.
    pub handed: Option<Handed>,
    /// Peers that cannot finish the job after the handover, each with the reason.
    pub lacking: Vec<(NodeId, StandbyNotice)>,
    /// Channel for the peers' answers while the job is handed over to them.
    pub handing: Option<mpsc::Sender<Answer>>,
    /// Members of the job that are recorded in its folder.
    pub keepers: BTreeSet<NodeId>,
    /// Time after the handover in which the user can still cancel the job at this node.
    pub grace: Duration,
    /// Inputs of the job's chunks.
    pub inputs: Arc<Inputs>,
    /// Outputs of the job's chunks.
    pub outputs: Arc<Outputs>,
    /// Kind of WebAssembly engine whose outputs later jobs may reuse. `None` if they may not reuse
    /// any output.
    pub reusable: Option<EngineKind>,
    /// Channel for notices to the user about the job.
    pub notices: mpsc::Sender<Notice>,
    /// Channel that publishes the progress of the job.
    pub progress: watch::Sender<Progress>,
    /// Channel that reports the end of the job.
    pub ended: oneshot::Sender<End>,
    /// Places that limit how many outputs are fetched at the same time.
    pub collecting: CollectingPlaces,
    /// Number of chunks whose results are final (sealed).
    pub sealed: u32,
    /// Number of failed chunks that will not run again.
    pub given_up: u32,
    /// Number of chunks with final (sealed) results, for each node that ran them.
    pub by: BTreeMap<NodeId, u32>,
    /// Nodes that may not work on the job, because they were banned from earlier jobs.
    pub distrusted: Vec<NodeId>,
    /// Nodes whose results passed checks in earlier jobs, with the number of passed checks.
    pub credible: Vec<(NodeId, u32)>,
    /// Number of passed checks and wrong results, for each node that works on the job.
    pub observations: Observations,
    /// Work that peers have done for the job.
    pub work: WorkDone,
    /// Use of the peers' cores and of the lines.
    pub usage: Usage,
    /// Nodes that hold most bytes of chunks with heavy inputs, each with those chunks.
    pub holders: Vec<(NodeId, ChunkSet)>,
    /// Members that receive the addresses of others.
    pub acquainted: BTreeSet<NodeId>,
    /// Those of them that have got none yet.
    pub unwelcomed: BTreeSet<NodeId>,
    /// Those of them whose addresses the earlier ones have not got yet.
    pub newcomers: BTreeSet<NodeId>,
    /// Error that makes this node leave the job.
    pub trouble: Option<String>,
    /// Recorded events that explain the job's delays and failures.
    pub evidence: Evidence,
}

impl AuthorSide {
    /// Marks a chunk's output as final (sealed), and releases it to the user. Whoever reads the last
    /// output finds the bound that `member` has earned.
    pub fn seal(&mut self, chunk: ChunkIndex, member: &Member) {
        self.sealed += 1;
        for name in self.collecting.end(chunk) {
            let outputs = Arc::clone(&self.outputs);
            tokio::task::spawn_blocking(move || outputs.discard(name));
        }
        if member.is_open() {
            // The output of a step goes to its client.
            return;
        }
        let bound = (self.sealed == self.manifest.body.chunks).then(|| member.bound());
        if let Some(bound) = bound.filter(|bound| *bound != Bound::default()) {
            self.outputs.runs().set_evidence(&bound);
        }
        self.outputs.seal(chunk.0);
    }

    /// Counts the work of the node whose output was accepted. `me` is the author's node.
    pub fn count_work(&mut self, chunk: ChunkIndex, worker: NodeId, me: NodeId) {
        let output = self.outputs.get(chunk.0);
        if worker != me
            && let Some(output) = &output
        {
            self.usage.downloaded += output.bytes.len();
        }
        self.count_time(worker, output.and_then(|output| output.cpu).unwrap_or_default());
    }

    /// Counts the processor time that a node has `reported` for an accepted output.
    pub fn count_time(&mut self, worker: NodeId, reported: Duration) {
        let limit = self.manifest.body.description.options.limits.time().unwrap_or(Duration::MAX);
        self.work.add(worker, reported.min(limit));
    }

    /// Returns the job's bottleneck, if that is known. This node lends `cpus` cores.
    pub fn bottleneck(&self, member: &Member, cpus: u16) -> Option<Bottleneck> {
        let cores = if cpus == 0 { all_cpus() } else { cpus };
        let chunks = self.manifest.body.chunks;
        let checked = member.view().checks.checked;
        let found = self.usage.bottleneck(&self.work, chunks, checked, cores)?;
        // The results of a continued job may have waited at the peers for days.
        let speedup = if self.again { None } else { found.speedup };
        Some(Bottleneck { speedup, ..found })
    }

    /// Returns the state needed to continue a job after a restart.
    pub fn resume(&self, me: NodeId) -> Resume {
        let sealed = self.outputs.sealed();
        let fatal = self.outputs.runs().fatal();
        let is_wrong = |fatal: &FatalFailure| fatal.note.kind == FailureKind::Disagreement;
        Resume {
            again: self.again,
            members: self.keepers.iter().copied().collect(),
            term: self.term,
            sealed: sealed.iter().map(ChunkIndex).collect(),
            strangers: self.sealed_by_strangers(me),
            suspected: fatal.filter(is_wrong).map(|fatal| fatal.worker),
            given_up: self.outputs.given_up().len() as u32,
            results: Vec::new(),
        }
    }

    /// Returns the sealed chunks of this job that may be from strangers, by node. The outputs do not
    /// show which of those of this node, `me`, are from its browsers.
    fn sealed_by_strangers(&self, me: NodeId) -> Vec<(NodeId, ChunkSet)> {
        let is_checked = self.manifest.body.description.options.are_results_checked();
        let is_helped = self.outputs.runs().is_helped();
        let mut by = BTreeMap::<NodeId, Vec<u32>>::new();
        self.outputs.for_each_after(0, |SealedChunk { chunk, worker, failed, .. }| {
            let is_stranger = |node: &&NodeId| if **node == me { is_helped } else { is_checked };
            if let Some(worker) = worker.filter(is_stranger)
                && !failed
            {
                by.entry(*worker).or_default().push(chunk);
            }
        });
        let set = |chunks: Vec<u32>| chunks.into_iter().map(ChunkIndex).collect();
        by.into_iter().map(|(node, chunks)| (node, set(chunks))).collect()
    }

    /// Returns the progress of the job. The tabs of this node appear as one member, [`BROWSERS`].
    pub fn progress(&self, member: &Member, connected: usize) -> Progress {
        let mut view = member.view();
        let mut by = self.by.clone();
        let me = &mut view.members[0];
        let by_tabs = self.outputs.runs().by_tabs();
        if let Some(own) = by.get_mut(&me.node)
            && by_tabs > 0
        {
            let count = by_tabs.min(*own);
            *own -= count;
            by.insert(BROWSERS, count);
        }
        let threads = me.load.threads - member.own_threads();
        if threads > 0 {
            me.load.threads -= threads;
            let load = Load { threads, chunk_micros: me.load.chunk_micros, ..Load::default() };
            let tabs = MemberView { node: BROWSERS, load, held: 0, done: 0, ..me.clone() };
            view.members.push(tabs);
        }
        Progress {
            sealed: self.sealed,
            given_up: self.given_up,
            chunks: member.chunk_count(),
            by,
            checks: view.checks,
            view: Some(view),
            connected,
            is_handed_over: self.handed.is_some(),
            standby: [self.evidence.notices(), self.lacking.clone()].concat(),
            slowed: self.evidence.slowed().clone(),
        }
    }
}

/// Kind of WebAssembly engine. Engines of the same kind give the same outputs.
pub struct EngineKind {
    strict: bool,
    kind: String,
}

impl EngineKind {
    /// Creates the kind of the engine with the tag `tag`, for a job that is `strict` or not.
    pub fn new(strict: bool, tag: &str) -> EngineKind {
        EngineKind { strict, kind: kind(tag, strict) }
    }

    /// True if the engine with the tag `tag` is of this kind. An unknown engine, whose tag is
    /// empty, is of another kind.
    pub fn includes(&self, tag: &str) -> bool {
        kind(tag, self.strict) == self.kind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outputs_of_the_same_kind_of_engine_are_reusable() {
        let tags = ["e-1/here/1", "e-1/there/1", "e-2/here/1", "e-1/here/2", ""];
        let alike = |strict| {
            let own = EngineKind::new(strict, "e-1/here/1");
            tags.map(|tag| own.includes(tag))
        };
        assert_eq!(alike(false), [true, false, false, false, false]);
        assert_eq!(
            alike(true),
            [true, true, false, false, false],
            "strict jobs give the same output on all architectures"
        );
    }
}
