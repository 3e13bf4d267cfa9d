use coordinator_free::message::{Load, Reason};
use essaim_jobs::{Diagnostic, FailureKind, FailureNote, IntervalSet};
use essaim_worker::Compilation;

use super::evidence::{FAILURES, PEERS};
use super::*;

const ME: NodeId = NodeId([0; 32]);

fn peer(n: u8) -> NodeId {
    NodeId([n; 32])
}

/// Creates a test member that runs up to `threads` chunks at the same time. If `behind` is not 0,
/// the member has been running one chunk for `behind` seconds.
fn member(node: NodeId, threads: u16, behind: u64) -> MemberView {
    let running = u32::from(behind > 0);
    MemberView {
        node,
        load: Load { threads, running, ..Load::default() },
        held: running.into(),
        done: 0,
        alive: true,
        silent: Duration::ZERO,
        behind: Duration::from_secs(behind),
    }
}

/// Test job in which chunk 0 is finished (sealed), chunk 1 has failed for good, and chunk 7 still
/// needs a result.
struct Job {
    members: Vec<MemberView>,
    half_heard: Vec<(u32, Vec<NodeId>)>,
    refused: Vec<RefusedPeer>,
    evidence: Evidence,
    lends: bool,
    copies: u8,
}

impl Job {
    fn new(members: Vec<MemberView>) -> Job {
        let members = std::iter::once(member(ME, 0, 0)).chain(members).collect();
        Job {
            members,
            half_heard: Vec::new(),
            refused: Vec::new(),
            evidence: Evidence::default(),
            lends: false,
            copies: 1,
        }
    }

    fn diagnose<T>(&self, ask: impl FnOnce(&Diagnosis<'_>) -> T) -> T {
        ask(&Diagnosis {
            me: ME,
            lends: self.lends,
            ready: false,
            copies: self.copies,
            members: &self.members,
            half_heard: &self.half_heard,
            open: &|_| vec![7],
            sealed: &|chunk| chunk <= 1,
            given_up: &|chunk| chunk == 1,
            connected: 0,
            refused: &self.refused,
            evidence: &self.evidence,
            now: Instant::now(),
        })
    }

    fn found(&self) -> Vec<(Cause, Vec<String>)> {
        self.diagnose(|diagnosis| diagnosis.of_job())
            .into_iter()
            .map(|found| (found.cause, found.peers))
            .collect()
    }

    /// Returns the findings about a chunk that has a final output or has failed for good.
    fn of_sealed(&self, chunk: u32) -> Vec<Finding> {
        let view = ChunkView { sealed: true, holders: Vec::new(), voices: Vec::new() };
        self.diagnose(|diagnosis| diagnosis.of_chunk(chunk, &view))
    }

    fn of_chunk(&self, holders: &[Holder]) -> Vec<Cause> {
        let view = ChunkView { sealed: false, holders: holders.to_vec(), voices: Vec::new() };
        self.diagnose(|diagnosis| diagnosis.of_chunk(7, &view))
            .into_iter()
            .map(|found| found.cause)
            .collect()
    }
}

fn at(cause: Cause, node: NodeId) -> (Cause, Vec<String>) {
    (cause, vec![node.to_string()])
}

fn fails(text: &str) -> FailureNote {
    FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, text, "") }
}

#[test]
fn no_peers_is_the_cause_only_if_no_member_can_run_anything() {
    let mut job = Job::new(Vec::new());
    assert_eq!(job.found(), [(Cause::NoPeers, Vec::new())]);
    job.lends = true;
    assert_eq!(job.found(), [at(Cause::Preparing, ME)]);
    job.members[0].load.threads = 1;
    assert_eq!(job.found(), [(Cause::GoesOn, Vec::new())]);
    let job = Job::new(vec![member(peer(1), 0, 0)]);
    assert_eq!(job.found(), [at(Cause::Preparing, peer(1))]);
    let job = Job::new(vec![MemberView { alive: false, ..member(peer(1), 2, 0) }]);
    assert_eq!(job.found(), [(Cause::NoPeers, Vec::new())]);
}

#[test]
fn standby_is_the_cause_if_no_other_member_works() {
    let mut job = Job::new(vec![member(peer(1), 0, 0), member(peer(2), 0, 0)]);
    let now = Instant::now();
    job.evidence.on_standby(
        peer(1),
        Some(StandbyNotice::new(Cause::Paused, Diagnostic::new("paused", "wake it"))),
        now,
    );
    job.evidence.on_standby(
        peer(2),
        Some(StandbyNotice::new(Cause::DiskFull, Diagnostic::new("full", ""))),
        now,
    );
    assert_eq!(job.found(), [at(Cause::Paused, peer(1)), at(Cause::DiskFull, peer(2))]);
    let first = job.diagnose(|diagnosis| diagnosis.of_job()).swap_remove(0);
    assert_eq!((first.words.as_deref(), first.hint.as_deref()), (Some("paused"), Some("wake it")));
    assert_eq!(
        job.of_chunk(&[Holder { node: ME, done: false, running: false }]),
        [Cause::Paused, Cause::DiskFull]
    );

    job.evidence.on_standby(peer(2), None, now);
    job.members[2].load.threads = 1;
    assert_eq!(job.found(), [(Cause::GoesOn, Vec::new()), at(Cause::Paused, peer(1))]);
}

#[test]
fn a_peer_that_gets_ready_or_is_slow_is_no_mystery() {
    let begun = Instant::now();
    let compiling =
        |percent| StandbyNotice::compiling(1 << 20, Compilation { percent: Some(percent) }, false);
    let mut job = Job::new(vec![member(peer(1), 0, 0)]);
    job.evidence.on_standby(peer(1), Some(compiling(10)), begun);
    job.evidence.on_standby(peer(1), Some(compiling(50)), begun + Duration::from_secs(60));
    assert_eq!(job.found(), [at(Cause::Preparing, peer(1))]);
    let (notice, since) = &job.evidence.standby[&peer(1)];
    assert!(notice.text.message.ends_with("50 %") && *since == begun, "{notice:?}");

    let mut job = Job::new(vec![member(peer(1), 1, 9)]);
    let slowness = |job: &Job| {
        assert_eq!(job.found(), [at(Cause::LongRunning, peer(1))]);
        job.diagnose(|diagnosis| diagnosis.of_job()).swap_remove(0).words
    };
    job.evidence.on_standby(peer(1), Some(StandbyNotice::slowed()), begun);
    assert!(slowness(&job).is_some_and(|words| words.contains("busy with other things")));
    job.evidence.on_standby(peer(1), None, begun);
    assert_eq!(slowness(&job), None);
}

#[test]
fn peers_of_other_versions_are_named_but_hide_no_other_cause() {
    let mut job = Job::new(Vec::new());
    for number in 1..=20 {
        let version = essaim_jobs::Version::new("9.0.0", Some(99));
        job.refused.push(RefusedPeer { node: peer(number), label: String::new(), version });
    }
    let mut expected =
        [20, 19, 18, 17].map(|number| at(Cause::OtherVersion, peer(number))).to_vec();
    expected.push((Cause::NoPeers, Vec::new()));
    assert_eq!(job.found(), expected);
}

#[test]
fn a_failed_chunk_names_all_peers_at_which_it_failed() {
    let mut job = Job::new(vec![member(peer(1), 1, 0)]);
    let now = Instant::now();
    job.evidence.on_failed(7, peer(1), fails("one"), now);
    job.evidence.on_failed(0, peer(3), fails("passed since"), now);
    job.evidence.on_failed(7, peer(2), fails("two"), now);
    let found = job.diagnose(|diagnosis| diagnosis.of_job());
    let short: Vec<_> =
        found.iter().map(|found| (found.cause, found.chunk, found.passed)).collect();
    assert_eq!(short, [(Cause::ChunkFails, Some(7), false), (Cause::ChunkFails, Some(0), true)]);
    assert_eq!(found[0].peers, [peer(2).to_string(), peer(1).to_string()]);
    assert_eq!(found[0].words.as_deref(), Some("two"));
    let none = IntervalSet::new();
    let end = job.evidence.of_end(Some(Reason::Failed), &none, ME, now);
    assert_eq!((end.len(), end[0].chunk, end[0].peers.len()), (1, Some(7), 2));
    let end = job.evidence.of_end(Some(Reason::Done), &none, ME, now);
    let short: Vec<_> = end.iter().map(|found| (found.cause, found.chunk, found.passed)).collect();
    assert_eq!(
        short,
        [
            (Cause::Done, None, false),
            (Cause::ChunkFails, Some(7), true),
            (Cause::ChunkFails, Some(0), true)
        ]
    );
}

#[test]
fn a_chunk_that_was_given_up_has_not_passed_elsewhere() {
    let mut job = Job::new(vec![member(peer(1), 1, 0)]);
    let now = Instant::now();
    job.evidence.on_failed(0, peer(2), fails("passed since"), now);
    job.evidence.on_failed(1, peer(2), fails("given up"), now);
    let state = |found: &Finding| (found.cause, found.chunk, found.given_up, found.passed);
    let found = job.diagnose(|diagnosis| diagnosis.of_job());
    // The job goes on, which is why its failed chunk comes later.
    let expected = [
        (Cause::GoesOn, None, false, false),
        (Cause::ChunkFails, Some(1), true, false),
        (Cause::ChunkFails, Some(0), false, true),
    ];
    assert_eq!(found.iter().map(state).collect::<Vec<_>>(), expected);
    assert_eq!(job.of_sealed(1).iter().map(state).collect::<Vec<_>>(), expected[1..2]);
    let passed = [(Cause::Done, Some(0), false, false), expected[2]];
    assert_eq!(job.of_sealed(0).iter().map(state).collect::<Vec<_>>(), passed);
    // Without evidence, the chunk has failed nevertheless.
    job.evidence = Evidence::default();
    assert_eq!(job.of_sealed(1).iter().map(state).collect::<Vec<_>>(), expected[1..2]);

    let end = job.evidence.of_end(Some(Reason::Done), &IntervalSet::of(1), ME, now);
    assert_eq!((end.len(), end[0].cause, end[0].number), (1, Cause::SomeFailed, Some(1)));
}

#[test]
fn a_verifier_is_missing_only_if_every_able_member_has_voted() {
    let mut job = Job::new(vec![member(peer(1), 1, 0)]);
    (job.copies, job.half_heard) = (2, vec![(3, vec![peer(1)]), (4, vec![peer(1)])]);
    assert_eq!(job.found(), [at(Cause::WaitsForVerifier, peer(1))]);
    job.members.push(member(peer(2), 1, 0));
    assert_eq!(job.found(), [(Cause::GoesOn, Vec::new())]);
    job.members[2].load.threads = 0;
    assert_eq!(job.found()[0], at(Cause::WaitsForVerifier, peer(1)));
}

#[test]
fn a_peer_is_late_after_five_seconds() {
    let job = |behind| Job::new(vec![member(peer(1), 1, behind)]);
    assert_eq!(job(4).found(), [(Cause::GoesOn, Vec::new())]);
    assert_eq!(job(5).found(), [at(Cause::LongRunning, peer(1))]);
    let mut sealed = job(60);
    sealed.evidence.on_sealed(peer(1), Instant::now());
    assert_eq!(sealed.found(), [(Cause::GoesOn, Vec::new())], "it has just finished a chunk");
    let holds = |running| {
        [
            Holder { node: ME, done: false, running: false },
            Holder { node: peer(1), done: false, running },
        ]
    };
    assert_eq!(job(5).of_chunk(&holds(true)), [Cause::LongRunning]);
    assert_eq!(job(4).of_chunk(&holds(true)), [Cause::Running]);
    assert_eq!(job(5).of_chunk(&holds(false)), [Cause::Queued, Cause::Queued]);
    let mut waits = job(9);
    waits.members[1].load.running = 0;
    assert_eq!(waits.found(), [at(Cause::Preparing, peer(1))], "its chunk has not started");
}

#[test]
fn evidence_is_bounded() {
    let mut evidence = Evidence::default();
    let now = Instant::now();
    for n in 0..=255 {
        evidence.on_standby(
            peer(n),
            Some(StandbyNotice::new(Cause::Busy, Diagnostic::new("busy", ""))),
            now + Duration::from_secs(n.into()),
        );
        evidence.on_failed(n.into(), peer(n), fails("no"), now);
    }
    assert_eq!((evidence.standby.len(), evidence.failures.len()), (PEERS, FAILURES));
    assert!(evidence.standby.contains_key(&peer(255)) && !evidence.standby.contains_key(&peer(0)));
    let job = Job { evidence, ..Job::new(Vec::new()) };
    assert_eq!(job.found().len(), FINDINGS);
}
