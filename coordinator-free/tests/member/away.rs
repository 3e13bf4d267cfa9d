//! Tests of jobs whose author leaves and comes back, at its node or at another one. Every result is
//! kept by two members, and nothing is lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use coordinator_free::{Config, Input, Member, Message, Notice, Output, Reason, Resume, Tuning};
use essaim_jobs::{AuthorId, ChunkIndex, ChunkSet, JobId, Keypair, Leaf, NodeId, Trust};

const JOB: JobId = JobId([7; 32]);
const CHUNKS: u32 = 60;
const STEP: Duration = Duration::from_millis(10);

fn key(number: u8) -> Keypair {
    Keypair::from_seed(&[number; 32])
}

fn node(number: u8) -> NodeId {
    NodeId(key(number).public())
}

/// Simulated swarm of a few nodes on a perfect network. Each runs one chunk per step, unless work
/// rests.
struct Swarm {
    now: Duration,
    members: BTreeMap<NodeId, Member>,
    mail: VecDeque<(NodeId, NodeId, Message)>,
    author: u8,
    rests: bool,
    /// Value of [`Tuning::duplicators`] for the nodes that join.
    duplicators: u8,
    /// Node whose messages are held up, and the time at which they arrive.
    late: Option<(NodeId, Duration)>,
    waiting: Vec<(NodeId, ChunkIndex)>,
    /// Number of times that each chunk has run.
    runs: BTreeMap<ChunkIndex, u32>,
    /// Pairs of a worker and a chunk that the worker has run.
    ran: BTreeSet<(NodeId, ChunkIndex)>,
    passed_on: usize,
    sealed: BTreeSet<ChunkIndex>,
    ended: BTreeMap<NodeId, Reason>,
}

impl Swarm {
    fn new() -> Swarm {
        Swarm {
            now: Duration::ZERO,
            members: BTreeMap::new(),
            mail: VecDeque::new(),
            author: 0,
            rests: false,
            duplicators: Tuning::default().duplicators,
            late: None,
            waiting: Vec::new(),
            runs: BTreeMap::new(),
            ran: BTreeSet::new(),
            passed_on: 0,
            sealed: BTreeSet::new(),
            ended: BTreeMap::new(),
        }
    }

    /// Opens the job at a node, and connects the node to all others.
    fn join(&mut self, number: u8, resume: Resume) {
        self.open(number, resume);
        let me = node(number);
        for other in self.members.keys().copied().filter(|other| *other != me).collect::<Vec<_>>() {
            self.give(other, Input::Up(me));
            self.give(me, Input::Up(other));
        }
    }

    fn open(&mut self, number: u8, resume: Resume) {
        let config = Config {
            job: JOB,
            chunks: CHUNKS,
            me: node(number),
            keypair: key(number),
            author_node: node(self.author),
            author: AuthorId(key(100).public()),
            author_key: (number == self.author).then(|| key(100)),
            engine: "test".into(),
            trust: Trust::Own,
            copies: 1,
            wrong_below: None,
            threads: u16::from(number != self.author),
            will_run: false,
            seed: [number; 32],
            incarnation: 1_000 + self.now.as_millis() as u64,
            retries: 1,
            bears: 0,
            resume,
            distrusted: Vec::new(),
            credible: Vec::new(),
            // A short job, in which some results arrive before the last chunk is run.
            tuning: Tuning {
                author_silence: Duration::from_secs(3_600),
                flush: 10 * STEP,
                duplicators: self.duplicators,
                ..Tuning::default()
            },
        };
        self.members.insert(node(number), Member::new(config, self.now));
    }

    /// Kills the process of a node.
    fn die(&mut self, number: u8) {
        self.members.remove(&node(number)).unwrap();
        self.waiting.retain(|(at, _)| *at != node(number));
        for other in self.members.keys().copied().collect::<Vec<_>>() {
            self.give(other, Input::Down(node(number)));
        }
    }

    /// Moves the author to another node, and tells all members so.
    fn author_comes_back(&mut self, number: u8, resume: Resume) {
        self.author = number;
        self.sealed.clear();
        self.join(number, resume);
        for other in self.members.keys().copied().collect::<Vec<_>>() {
            self.give(other, Input::Author(node(number)));
        }
    }

    fn give(&mut self, to: NodeId, input: Input) {
        if let Some(member) = self.members.get_mut(&to)
            && !self.ended.contains_key(&to)
        {
            member.handle(self.now, input);
            self.carry_out(to);
        }
    }

    fn carry_out(&mut self, me: NodeId) {
        while let Some(output) = self.members.get_mut(&me).and_then(Member::poll) {
            match output {
                Output::Send { to, message } => self.mail.push_back((me, to, message)),
                Output::Gossip(message) => {
                    let others = self.members.keys().filter(|other| **other != me);
                    self.mail.extend(others.map(|other| (me, *other, message.clone())));
                }
                Output::Run(chunks) => {
                    self.waiting.extend(chunks.into_iter().map(|chunk| (me, chunk)));
                }
                Output::Stop(chunks) => {
                    self.waiting.retain(|(at, chunk)| *at != me || !chunks.contains(chunk));
                }
                Output::Collect { chunk, worker, .. } => {
                    self.give(me, Input::Collected { chunk, worker, safe: true });
                }
                Output::Keep { chunk, leaf, .. } => self.give(me, Input::Kept { chunk, leaf }),
                Output::Notice(Notice::Sealed { chunk, .. }) => {
                    assert!(self.sealed.insert(chunk), "chunk {chunk} is sealed twice");
                }
                Output::Ended { reason, .. } => drop(self.ended.insert(me, reason)),
                Output::Compare { chunk, .. } => {
                    self.give(me, Input::Compared { chunk, is_equal: true });
                }
                Output::Notice(_) | Output::Release(_) | Output::Invite => {}
            }
        }
    }

    /// Advances the simulated time until the condition holds, for two minutes at most.
    fn until(&mut self, what: &str, mut is_so: impl FnMut(&Swarm) -> bool) {
        let end = self.now + Duration::from_secs(120);
        while !is_so(self) {
            assert!(self.now < end, "not in time: {what}");
            self.now += STEP;
            for me in self.members.keys().copied().collect::<Vec<_>>() {
                let member = self.members.get_mut(&me).unwrap();
                if member.deadline().is_some_and(|at| at <= self.now) {
                    member.tick(self.now);
                    self.carry_out(me);
                }
            }
            for (from, to, message) in std::mem::take(&mut self.mail) {
                if self.late.is_some_and(|(node, until)| from == node && self.now < until) {
                    self.mail.push_back((from, to, message));
                    continue;
                }
                self.look_at_receipts(&message);
                self.give(to, Input::Message { from, message });
            }
            let mut busy = BTreeSet::new();
            let (run, wait) = std::mem::take(&mut self.waiting).into_iter().partition(|(me, _)| {
                // Each node runs one chunk at a time.
                !self.rests && busy.insert(*me)
            });
            self.waiting = wait;
            let run: Vec<(NodeId, ChunkIndex)> = run;
            for (me, chunk) in run {
                *self.runs.entry(chunk).or_default() += 1;
                self.ran.insert((me, chunk));
                self.give(me, Input::Started { chunk });
                let results = vec![(chunk, Leaf::Inline(chunk.0.to_le_bytes().to_vec().into()))];
                self.give(me, Input::Finished { results, cpu_micros: 1_000, wall_micros: 1_000 });
            }
        }
    }

    /// Checks that no member claims to have run a chunk that another member has run.
    fn look_at_receipts(&mut self, message: &Message) {
        let (Message::Results(results) | Message::Deposit(results)) = message else { return };
        for (chunk, _) in
            results.iter().filter(|(chunk, _)| !self.ran.contains(&(results.worker(), *chunk)))
        {
            assert_eq!(
                results.receipt.body.engine,
                "",
                "{} has not run {chunk}",
                results.worker().short()
            );
            self.passed_on += 1;
        }
    }

    /// Returns the number of living workers that have the result of the least replicated chunk.
    fn least_kept(&self) -> usize {
        let workers = self.members.iter().filter(|(me, _)| **me != node(self.author));
        let done = |me: &NodeId| -> ChunkSet {
            let other = self
                .members
                .values()
                .filter_map(|member| member.ledger().record(me))
                .max_by_key(|r| r.seq);
            other.map(|record| record.done.clone()).unwrap_or_default()
        };
        let done: Vec<ChunkSet> = workers.map(|(me, _)| done(me)).collect();
        (0..CHUNKS)
            .map(|chunk| done.iter().filter(|done| done.contains(ChunkIndex(chunk))).count())
            .min()
            .unwrap()
    }

    fn everything_has_ended_well(&self) -> bool {
        self.members.keys().all(|me| self.ended.get(me) == Some(&Reason::Done))
    }
}

/// Returns a swarm whose author leaves when each worker holds a chunk and has run none.
fn abandoned(workers: std::ops::RangeInclusive<u8>) -> Swarm {
    let mut swarm = Swarm::new();
    swarm.rests = true;
    swarm.join(0, Resume::default());
    workers.for_each(|worker| swarm.join(worker, Resume::default()));
    let all_hold = |swarm: &Swarm| swarm.members.values().all(|member| !member.held().is_empty());
    swarm.until("each worker holds a chunk", all_hold);
    swarm.die(0);
    swarm.rests = false;
    swarm
}

#[test]
fn results_of_an_absent_author_are_kept_by_two_and_outlive_one_of_them() {
    let mut swarm = abandoned(1..=4);
    swarm.until("two have each result", |swarm| swarm.least_kept() >= 2);
    swarm.runs.clear();
    swarm.die(1);
    swarm.until("two have each result again", |swarm| swarm.least_kept() >= 2);
    swarm.die(2);
    swarm.author_comes_back(50, Resume { again: true, term: 1, ..Resume::default() });
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert_eq!(swarm.sealed.len(), CHUNKS as usize);
    assert!(swarm.runs.is_empty(), "a chunk was run again: {:?}", swarm.runs);
    assert!(swarm.passed_on > 0, "no member has answered for another");
}

#[test]
fn the_members_know_when_an_absent_author_needs_no_further_results() {
    let mut swarm = abandoned(1..=3);
    assert!(!swarm.members.values().any(Member::has_all_results));
    swarm.until("all know it", |swarm| swarm.members.values().all(Member::has_all_results));
    assert_eq!(swarm.runs.len(), CHUNKS as usize);
}

#[test]
fn an_author_that_has_lost_its_outputs_gets_them_again() {
    let mut swarm = Swarm::new();
    swarm.join(0, Resume::default());
    (1..=3).for_each(|worker| swarm.join(worker, Resume::default()));
    swarm.until("some are sealed", |swarm| swarm.sealed.len() >= 20);
    assert!(swarm.ended.is_empty(), "the job is done already");
    swarm.die(0);
    swarm.author_comes_back(50, Resume { again: true, term: 1, ..Resume::default() });
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert_eq!(swarm.sealed.len(), CHUNKS as usize);
}

#[test]
fn an_author_that_comes_back_elsewhere_with_its_outputs_has_none_run_again() {
    let mut swarm = Swarm::new();
    swarm.join(0, Resume::default());
    (1..=3).for_each(|worker| swarm.join(worker, Resume::default()));
    swarm.until("some are sealed", |swarm| swarm.sealed.len() >= 20);
    assert!(swarm.ended.is_empty(), "the job is done already");
    let sealed: ChunkSet = swarm.sealed.iter().copied().collect();
    swarm.die(0);
    swarm.author_comes_back(
        50,
        Resume { again: true, term: 1, sealed: sealed.clone(), ..Resume::default() },
    );
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert_eq!(swarm.sealed.len() as u64 + sealed.len(), u64::from(CHUNKS));
    assert!(sealed.iter().all(|chunk| swarm.runs[&chunk] == 1), "{:?}", swarm.runs);
}

#[test]
fn an_author_that_begins_with_sealed_chunks_has_only_the_others_run() {
    for left in [1, 7, CHUNKS - 1] {
        let mut swarm = Swarm::new();
        let sealed: ChunkSet =
            (0..CHUNKS).filter(|chunk| (chunk * 37) % CHUNKS >= left).map(ChunkIndex).collect();
        swarm.join(0, Resume { sealed: sealed.clone(), ..Resume::default() });
        assert_eq!(swarm.members[&node(0)].held().len(), u64::from(left));
        (1..=3).for_each(|worker| swarm.join(worker, Resume::default()));
        swarm.until("the job is done", Swarm::everything_has_ended_well);
        assert_eq!(swarm.sealed.len(), left as usize);
        assert!(swarm.runs.keys().all(|chunk| !sealed.contains(*chunk)), "{:?}", swarm.runs);
    }
}

/// Returns a swarm without copies, whose workers 1 and 2 have run all chunks in the author's absence. The author's node has
/// connected to them before it has opened the job again, so it has dropped what they sent at that moment.
fn reopened_after_connecting() -> Swarm {
    let mut swarm = Swarm { duplicators: 0, rests: true, ..Swarm::new() };
    (0..=2).for_each(|number| swarm.join(number, Resume::default()));
    swarm.until("the workers know each other", |swarm| swarm.now >= Duration::from_secs(4));
    swarm.die(0);
    swarm.rests = false;
    swarm.until("all chunks have run", |swarm| swarm.runs.len() == CHUNKS as usize);
    let members = vec![node(1), node(2)];
    members.iter().for_each(|member| swarm.give(*member, Input::Up(node(0))));
    let dropped_at = swarm.now + 2 * STEP;
    swarm.until("their messages are dropped", |swarm| swarm.now >= dropped_at);
    swarm.open(0, Resume { again: true, members: members.clone(), ..Resume::default() });
    members.iter().for_each(|member| swarm.give(node(0), Input::Up(*member)));
    swarm
}

#[test]
fn a_returning_author_gives_no_chunk_away_before_all_its_former_members_have_reported() {
    let mut swarm = reopened_after_connecting();
    swarm.late = Some((node(1), swarm.now + Duration::from_millis(1_900)));
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert!(swarm.runs.values().all(|runs| *runs == 1), "{:?}", swarm.runs);
}

#[test]
fn a_returning_author_gets_the_results_at_once_over_earlier_connections() {
    let mut swarm = reopened_after_connecting();
    let opened_at = swarm.now;
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert!(swarm.now - opened_at <= 10 * STEP, "it took {:?}", swarm.now - opened_at);
}

#[test]
fn a_returning_author_does_not_wait_for_ever_for_a_former_member() {
    let mut swarm = reopened_after_connecting();
    swarm.members.remove(&node(1));
    swarm.until("the job is done", Swarm::everything_has_ended_well);
    assert_eq!(swarm.sealed.len(), CHUNKS as usize);
}

#[test]
fn a_newcomer_runs_the_chunks_that_a_busy_member_has_returned_just_before_the_author_has_left() {
    let mut swarm = Swarm { duplicators: 0, rests: true, ..Swarm::new() };
    let holds = |swarm: &Swarm, number| !swarm.members[&node(number)].held().is_empty();
    (0..=1).for_each(|number| swarm.join(number, Resume::default()));
    swarm.until("the first holds chunks", |swarm| holds(swarm, 1));
    swarm.open(2, Resume::default());
    swarm.give(node(2), Input::Threads(0));
    for (one, other) in [(0, 2), (2, 0), (1, 2), (2, 1)] {
        swarm.give(node(one), Input::Up(node(other)));
    }
    let answered_at = swarm.now + 10 * STEP;
    swarm.until("the author has answered the newcomer", |swarm| swarm.now >= answered_at);
    swarm.give(node(1), Input::Threads(0));
    swarm.until("the first has returned its chunks", |swarm| !holds(swarm, 1));
    assert!(swarm.now < Tuning::default().author_heartbeat, "a later heartbeat would say so");
    swarm.die(0);
    swarm.rests = false;
    swarm.give(node(2), Input::Threads(1));
    swarm.until("all chunks have run", |swarm| swarm.runs.len() == CHUNKS as usize);
    assert!(swarm.runs.values().all(|runs| *runs == 1), "{:?}", swarm.runs);
}

#[test]
fn no_member_takes_over_the_chunks_of_one_that_waits_for_a_core() {
    let mut swarm = Swarm { duplicators: 0, rests: true, ..Swarm::new() };
    (0..=2).for_each(|number| swarm.join(number, Resume::default()));
    swarm.until("the workers know each other", |swarm| swarm.now >= Duration::from_secs(4));
    swarm.die(0);
    swarm.give(node(1), Input::Threads(0));
    swarm.give(node(2), Input::Threads(0));
    swarm.until("both have waited for long", |swarm| swarm.now >= Duration::from_secs(60));
    let held = swarm.members[&node(1)].held().clone();
    assert!(!held.is_empty());
    // The answers of the first are on their way.
    swarm.late = Some((node(1), swarm.now + Duration::from_millis(1_200)));
    swarm.give(node(2), Input::Threads(1));
    let asked_until = swarm.now + Duration::from_millis(1_100);
    swarm.until("the second has searched for work", |swarm| swarm.now >= asked_until);
    assert_eq!(swarm.members[&node(2)].held().intersection(&held), ChunkSet::new());
}
