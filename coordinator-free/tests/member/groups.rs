//! Tests of an author whose job has members in several groups.

use std::time::Duration;

use coordinator_free::message::Record;
use coordinator_free::{Config, GroupSize, Input, Load, Member, Message, Output, Tuning};
use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, NodeId, Signed};

use super::support::{
    CHUNKS, MS, config, drain, granted, idle, key, member, node, record, results, right, say, set,
    split,
};

/// Interval between the author's looks at its job.
const PULSE: Duration = Duration::from_millis(250);

/// Returns the member of an author without threads, which sends every newcomer to another group, and
/// leaves the sharing of work to the members.
fn author() -> Member {
    let group = GroupSize { least: 1, full: 1, most: 2 };
    let tuning = Tuning { group, dispatched: 0, ..Tuning::default() };
    Member::new(Config { tuning, ..config(0, 0, CHUNKS) }, Duration::ZERO)
}

/// Returns the report of a member that is alone in its group.
fn report(number: u8, seq: u64, held: ChunkSet, load: Load) -> Message {
    let body = record(number, seq, held, ChunkSet::new(), load).body;
    Message::Record(Signed::sign(Record { group: number.into(), ..body }, &key(number)))
}

/// Returns the share of the first member to ask for chunks, `later` after ten have joined.
fn first_share(later: Duration) -> u64 {
    let mut author = author();
    for number in 1..=10 {
        let hello = record(number, 1, set(&[]), set(&[]), idle(1));
        say(&mut author, MS, number, Message::Record(hello));
    }
    author.tick(later);
    say(&mut author, later, 1, report(1, 2, set(&[]), idle(1)));
    granted(&say(&mut author, later, 1, split(5))).unwrap().1.len()
}

#[test]
fn the_first_member_to_ask_leaves_chunks_for_those_on_their_way_to_a_group() {
    assert_eq!(first_share(2 * MS), 10);
    assert_eq!(first_share(Duration::from_secs(20)), 100, "the others have not arrived");
}

/// Job of which node 1 holds all chunks, while nodes 2 to 4 are idle. The higher their number, the
/// faster they are.
struct Job {
    /// Number of chunks that end, one after the other.
    finished: u32,
    /// Number of pulses per chunk.
    pace: u32,
    /// Chunk whose output never arrives.
    slow: Option<u32>,
    /// Load that node 1 reports.
    holder: Load,
    /// Node at which chunk 99 has failed.
    failed_at: Option<u8>,
}

impl Job {
    /// Returns a job whose last `late` chunks never end.
    fn without(late: u32) -> Job {
        Job { finished: CHUNKS - late, pace: 1, slow: None, holder: idle(1), failed_at: None }
    }

    /// Simulates the job. Returns the author's member, and the copies that it has ordered.
    fn run(&self) -> (Member, Vec<(NodeId, ChunkSet)>) {
        let mut author = author();
        say(&mut author, MS, 1, split(5));
        say(&mut author, MS, 1, Message::Taken { ask: 5 });
        if let Some(number) = self.failed_at {
            say(&mut author, MS, number, failure(number, 99));
        }
        let mut copies = Vec::new();
        for pulse in 1..(CHUNKS + 30) * self.pace {
            let now = PULSE * pulse;
            say(&mut author, now, 1, report(1, pulse.into(), set(&[(0, CHUNKS)]), self.holder));
            for number in 2..=4 {
                let load = Load { chunk_micros: 1_000_000 / u32::from(number), ..idle(1) };
                say(&mut author, now, number, report(number, pulse.into(), set(&[]), load));
            }
            if pulse % self.pace == 0 && pulse / self.pace <= self.finished {
                self.finish(&mut author, now, pulse / self.pace - 1);
            }
            author.tick(now);
            copies.extend(drain(&mut author).into_iter().filter_map(|output| match output {
                Output::Send { to, message: Message::Assign { chunks, .. } } => Some((to, chunks)),
                _ => None,
            }));
        }
        copies.sort_by_key(|(_, chunks)| chunks.first());
        (author, copies)
    }

    fn finish(&self, author: &mut Member, now: Duration, chunk: u32) {
        say(author, now, 1, results(1, &set(&[(chunk, chunk + 1)]), right));
        if self.slow != Some(chunk) {
            let chunk = ChunkIndex(chunk);
            let worker = node(1);
            author.handle(now, Input::Collected { chunk, worker, safe: true });
        }
    }
}

/// Returns the report of a member that a chunk has failed because of its machine.
fn failure(number: u8, chunk: u32) -> Message {
    let failed = |_| Leaf::Failed(FailureNote::new(FailureKind::Worker, "no", ""));
    results(number, &set(&[(chunk, chunk + 1)]), failed)
}

fn copy(number: u8, chunk: u32) -> (NodeId, ChunkSet) {
    (node(number), set(&[(chunk, chunk + 1)]))
}

#[test]
fn the_fastest_idle_members_run_one_copy_of_each_late_chunk() {
    assert_eq!(Job::without(2).run().1, [copy(4, 98), copy(3, 99)]);
}

#[test]
fn a_job_that_keeps_its_speed_gets_no_copies() {
    for pace in [1, 8] {
        assert_eq!(Job { pace, ..Job::without(0) }.run().1, [], "{pace} pulses per chunk");
    }
}

#[test]
fn a_large_part_of_a_job_is_not_copied() {
    assert_eq!(Job::without(3).run().1, []);
}

#[test]
fn a_chunk_whose_output_is_on_its_way_is_not_copied() {
    assert_eq!(Job { slow: Some(97), ..Job::without(1) }.run().1, [copy(4, 99)]);
}

#[test]
fn a_copy_goes_to_no_member_that_holds_the_chunk_or_has_failed_at_it() {
    let holder = Load { chunk_micros: 1, ..idle(2) };
    assert_eq!(Job { holder, ..Job::without(1) }.run().1, [copy(4, 99)]);
    assert_eq!(Job { failed_at: Some(4), ..Job::without(1) }.run().1, [copy(3, 99)]);
}

#[test]
fn a_failed_copy_uses_up_no_retry() {
    let (mut author, copies) = Job { failed_at: Some(4), ..Job::without(1) }.run();
    assert_eq!(copies, [copy(3, 99)]);
    let mut ends = |number| {
        let outputs = say(&mut author, Duration::ZERO, number, failure(number, 99));
        outputs.iter().any(|output| matches!(output, Output::Ended { .. }))
    };
    assert_eq!([ends(3), ends(2)], [false, true]);
}

#[test]
fn a_member_that_was_idle_at_its_last_report_reports_again_within_a_second() {
    let mut worker = member(1, 1, 1_000);
    say(&mut worker, MS, 0, Message::Place { group: 9, contacts: Vec::new() });
    let results = vec![(ChunkIndex(0), right(ChunkIndex(0)))];
    worker.handle(MS, Input::Finished { results, cpu_micros: 1, wall_micros: 1_000_000 });
    say(&mut worker, 2 * MS, 0, Message::Assign { ask: 0, chunks: set(&[(1, 1_000)]) });
    let mut reports = Vec::new();
    while let Some(now) = worker.deadline().filter(|at| *at < Duration::from_secs(8)) {
        worker.tick(now);
        let is_report = |output: &Output| match output {
            Output::Send { to, message: Message::Record(_) } => *to == node(0),
            _ => false,
        };
        reports.extend(drain(&mut worker).iter().any(is_report).then_some(now.as_secs()));
    }
    assert_eq!(reports, [1, 6]);
}

#[test]
fn a_newcomer_is_sent_to_its_group_once_however_many_of_its_records_have_piled_up() {
    let mut author = member(0, 0, 1_000);
    let mut is_placed = |millis: u32, number| {
        let record = record(number, millis.into(), ChunkSet::new(), ChunkSet::new(), idle(1));
        let outputs = say(&mut author, millis * MS, number, Message::Record(record));
        outputs
            .iter()
            .any(|sent| matches!(sent, Output::Send { message: Message::Place { .. }, .. }))
    };
    let first = (1..99).find(|number| is_placed(1, *number)).unwrap();
    assert!(!is_placed(2, first));
    assert!(is_placed(1_000, first), "the message may have been lost");
}
