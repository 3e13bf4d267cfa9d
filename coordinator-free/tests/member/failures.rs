//! Tests of the author's reaction to failed chunks and lost outputs.

use std::time::Duration;

use coordinator_free::{
    Config, Input, Load, Member, Message, Notice, Output, Reason, Resume, Tuning,
};
use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, Trust};

use super::rounds::{Worker, run, worker};
use super::support::{
    CHUNKS, MS, author_of, config, drain, granted, idle, member, node, record, results, right, say,
    set, split, trap,
};

#[test]
fn a_chunk_that_failed_for_good_is_given_up_if_the_job_bears_it() {
    let note = FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, "no", "") };
    let failed = |_| Leaf::Failed(note.clone());
    let mut author = Member::new(Config { bears: 1, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    say(&mut author, MS, 1, split(5));
    say(&mut author, MS, 1, Message::Taken { ask: 5 });
    let outputs = say(&mut author, MS * 2, 1, results(1, &set(&[(3, 4)]), failed));
    let written_off = outputs
        .iter()
        .any(|output| matches!(output, Output::Collect { chunk: ChunkIndex(3), leaf: Leaf::Failed(said), .. } if *said == note));
    assert!(written_off && author.sealed().is_empty(), "the failure is not safe yet: {outputs:?}");
    // A result of another member comes too late now.
    say(&mut author, MS * 3, 2, results(2, &set(&[(3, 4)]), right));
    let mut collected = |chunk, worker| {
        author.handle(MS * 4, Input::Collected { chunk, worker, safe: true });
        drain(&mut author)
    };
    assert!(
        !collected(ChunkIndex(3), node(2)).iter().any(|output| matches!(output, Output::Notice(_)))
    );
    let outputs = collected(ChunkIndex(3), node(1));
    let told = Notice::GivenUp { chunk: ChunkIndex(3), worker: node(1), note: note.clone() };
    assert!(
        outputs.iter().any(|output| matches!(output, Output::Notice(notice) if *notice == told)),
        "{outputs:?}"
    );
    assert_eq!(*author.sealed(), set(&[(3, 4)]));
    let outputs = say(&mut author, MS * 5, 1, results(1, &set(&[(4, 5)]), failed));
    assert!(
        matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })),
        "one more is too many"
    );

    let resume = Resume { sealed: set(&[(3, 4)]), given_up: 1, ..Resume::default() };
    let mut again =
        Member::new(Config { bears: 1, resume, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    let outputs = say(&mut again, MS, 1, results(1, &set(&[(4, 5)]), failed));
    assert!(
        matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })),
        "the job had borne one failure before"
    );
}

/// Returns a result in which chunk 1 has failed for good, and all others have succeeded.
fn second_fails(chunk: ChunkIndex) -> Leaf {
    let note = FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, "no", "") };
    if chunk.0 == 1 { Leaf::Failed(note) } else { right(chunk) }
}

fn has_failed(outputs: &[Output]) -> bool {
    matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. }))
}

fn store(author: &mut Member, chunk: u32, worker: u8) -> Vec<Output> {
    let collected = Input::Collected { chunk: ChunkIndex(chunk), worker: node(worker), safe: true };
    author.handle(5 * MS, collected);
    drain(author)
}

#[test]
fn a_failure_ends_the_job_once_the_outputs_beside_it_are_stored() {
    let mut author = Member::new(Config { retries: 0, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    assert!(!has_failed(&say(&mut author, MS, 1, results(1, &set(&[(0, 3)]), second_fails))));
    assert_eq!(granted(&say(&mut author, 2 * MS, 2, split(5))), None);
    assert!(!has_failed(&store(&mut author, 0, 1)));
    assert!(has_failed(&store(&mut author, 2, 1)));
    assert_eq!(*author.sealed(), set(&[(0, 1), (2, 3)]));
}

#[test]
fn a_returning_author_awaits_the_results_of_all_members_but_not_for_ever() {
    for is_honest in [true, false] {
        let resume = Resume { again: true, members: vec![node(2)], ..Resume::default() };
        let tuning = Tuning { duplicators: 0, ..Tuning::default() };
        let config = Config { retries: 0, resume, tuning, ..config(0, 0, CHUNKS) };
        let mut author = Member::new(config, Duration::ZERO);
        let report = |member, seq, done: ChunkSet| {
            let records = vec![record(member, seq, done.clone(), done, idle(1))];
            Message::Ledger { seals: Vec::new(), bans: Vec::new(), records }
        };
        say(&mut author, MS, 1, report(1, 1, set(&[(1, 2)])));
        assert!(!has_failed(&say(&mut author, MS, 1, results(1, &set(&[(1, 2)]), second_fails))));
        assert!(!has_failed(&say(&mut author, 2 * MS, 2, report(2, 1, set(&[(2, 3)])))));
        if is_honest {
            assert!(!has_failed(&say(&mut author, 3 * MS, 2, results(2, &set(&[(2, 3)]), right))));
            assert!(has_failed(&store(&mut author, 2, 2)));
        } else {
            assert!(has_failed(&say(&mut author, 13_000 * MS, 2, report(2, 2, set(&[(2, 3)])))));
        }
    }
}

#[test]
fn a_failed_chunk_waits_for_another_member() {
    for deterministic in [false, true] {
        let note = FailureNote::new(FailureKind::Trap, "no", "");
        let failed = |_| Leaf::Failed(FailureNote { deterministic, ..note.clone() });
        let ends = |outputs: &[Output]| {
            outputs.iter().any(|output| matches!(output, Output::Ended { .. }))
        };
        let mut author = author_of(CHUNKS);
        let outputs = say(&mut author, MS * 2, 1, results(1, &set(&[(0, 1)]), failed));
        assert_eq!(
            ends(&outputs),
            deterministic,
            "a deterministic failure ends the job at once: {deterministic}"
        );
        let outputs = (1..280_u32).flat_map(|pulse| {
            author.tick(MS * 250 * pulse);
            drain(&mut author)
        });
        assert_eq!(ends(&outputs.collect::<Vec<_>>()), !deterministic);
    }
}

fn timed_out(_chunk: ChunkIndex) -> Leaf {
    Leaf::Failed(FailureNote::new(FailureKind::Limit, "late", ""))
}

/// Returns the outputs of a member during its first five seconds.
fn five_seconds(member: &mut Member) -> Vec<Output> {
    let outputs = (1..=20).flat_map(|pulse| {
        member.tick(250 * MS * pulse);
        drain(member)
    });
    outputs.collect()
}

#[test]
fn a_retry_is_granted_at_once_and_not_taken_back_before_it_starts() {
    let mut author = member(0, 1, 1);
    say(&mut author, MS, 1, Message::Record(record(1, 1, set(&[]), set(&[]), idle(1))));
    let results = vec![(ChunkIndex(0), timed_out(ChunkIndex(0)))];
    author.handle(2 * MS, Input::Finished { results, cpu_micros: 1, wall_micros: 2_000_000 });
    let (_, chunks) = granted(&say(&mut author, 3 * MS, 1, split(5))).expect("the failed chunk");
    let fetching = record(1, 2, chunks, set(&[]), Load { queued: 1, ..idle(1) });
    let mut outputs = say(&mut author, 4 * MS, 1, Message::Record(fetching));
    outputs.extend(five_seconds(&mut author));
    let asks =
        |output: &Output| matches!(output, Output::Send { message: Message::Split { .. }, .. });
    assert!(!outputs.iter().any(asks), "{outputs:?}");
}

#[test]
fn a_chunk_that_has_timed_out_at_all_members_does_not_wait_long_for_another() {
    let mut author = author_of(1);
    say(&mut author, 2 * MS, 1, results(1, &set(&[(0, 1)]), timed_out));
    let outputs = five_seconds(&mut author);
    assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })));
}

#[test]
fn an_output_that_is_lost_is_run_again_elsewhere() {
    let mut author = member(0, 0, 1);
    say(&mut author, MS, 1, split(5));
    say(&mut author, MS, 1, Message::Taken { ask: 5 });
    say(&mut author, MS, 1, results(1, &set(&[(0, 1)]), right));
    author.handle(MS, Input::Collected { chunk: ChunkIndex(0), worker: node(1), safe: false });
    assert_eq!(author.view().members[0].held, 1);
    assert_eq!(granted(&say(&mut author, MS, 1, split(6))), None);
    assert!(granted(&say(&mut author, MS, 2, split(6))).is_some());
}

#[test]
fn an_own_output_that_is_lost_does_not_stall_the_job() {
    for trust in [Trust::Own, Trust::Audit] {
        let mut author = Member::new(Config { trust, ..config(0, 1, 1) }, Duration::ZERO);
        let chunk = ChunkIndex(0);
        let results = vec![(chunk, right(chunk))];
        author.handle(MS, Input::Finished { results, cpu_micros: 1, wall_micros: 1 });
        author.handle(MS, Input::Collected { chunk, worker: node(0), safe: false });
        let outputs = drain(&mut author);
        let is_told = |output: &Output| matches!(output, Output::Notice(Notice::Failed { .. }));
        assert!(outputs.iter().any(is_told), "{outputs:?}");
        assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })));
    }
}

#[test]
fn a_chunk_that_failed_at_a_stranger_waits_for_members_that_are_asleep() {
    let mut author =
        Member::new(Config { trust: Trust::Audit, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    let [liar, sleeper] = [1, 2].map(|number| {
        let (ask, chunks) = granted(&say(&mut author, MS, number, split(5))).expect("a few chunks");
        say(&mut author, MS, number, Message::Taken { ask });
        chunks
    });
    let note = FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, "no", "") };
    say(&mut author, 2 * MS, 1, results(1, &liar, |_| Leaf::Failed(note.clone())));
    let ended = (1..200_u32).flat_map(|pulse| {
        let load = Load { running: sleeper.len() as u32, ..idle(1) };
        let asleep = record(2, pulse.into(), sleeper.clone(), set(&[]), load);
        let mut outputs = say(&mut author, 250 * MS * pulse, 2, Message::Record(asleep));
        author.tick(250 * MS * pulse);
        outputs.extend(drain(&mut author));
        outputs
    });
    let ended = ended.filter(|output| matches!(output, Output::Ended { .. })).count();
    assert_eq!(ended, 0, "node 2 has not tried the chunk");
}

#[test]
fn a_newcomer_repeats_many_failures_in_few_round_trips() {
    // Node 3 comes when only failing chunks are left, so it never passes a check.
    let result = |chunk: ChunkIndex| if chunk.0 >= 400 { trap(chunk) } else { right(chunk) };
    let worker = |from| Worker { from, ..worker("test", result) };
    let rounds = |workers: &[Worker]| {
        let job = run(Config { trust: Trust::Audit, bears: 600, ..config(0, 0, 1_000) }, workers);
        assert!(job.accepted.iter().all(|(chunk, leaf)| *leaf == result(*chunk)));
        job.rounds
    };
    let without = rounds(&[worker(0); 3]);
    // A chunk is given up 30 rounds after it has failed at every member.
    let with = rounds(&[worker(0), worker(0), worker(0), worker(without - 25)]);
    assert!(with < without + 100, "{with} rounds with the newcomer, {without} without");
}

#[test]
fn silent_members_do_not_keep_a_failing_chunk_open() {
    let result = |chunk: ChunkIndex| if chunk.0 == 50 { trap(chunk) } else { right(chunk) };
    let mut workers = vec![worker("test", result); 4];
    workers.extend([Worker { is_silent: true, ..workers[0] }; 2]);
    let job = run(Config { trust: Trust::Audit, bears: 1, ..config(0, 0, CHUNKS) }, &workers);
    assert!(job.accepted.contains(&(ChunkIndex(50), trap(ChunkIndex(50)))));
}

#[test]
fn newcomers_alone_get_through_many_failing_chunks() {
    let config = Config { trust: Trust::Audit, bears: 900, ..config(0, 0, 900) };
    let rounds = run(config, &[worker("test", trap); 3]).rounds;
    assert!(rounds < 900, "{rounds} rounds");
}

#[test]
fn one_credible_member_does_not_make_a_chunk_fail_that_two_others_have_run() {
    let credible = vec![(node(3), 1_000)];
    let config = Config { trust: Trust::Audit, bears: 1, credible, ..config(0, 0, 1) };
    let honest = worker("test", right);
    let job = run(config, &[honest, honest, honest, worker("test", trap)]);
    assert_eq!(job.accepted, [(ChunkIndex(0), right(ChunkIndex(0)))]);
}

#[test]
fn a_failure_of_one_machine_does_not_outweigh_the_only_result() {
    let broken = |_| Leaf::Failed(FailureNote::new(FailureKind::Worker, "no", ""));
    let credible = vec![(node(2), 1_000)];
    let config = Config { trust: Trust::Audit, bears: 1, credible, ..config(0, 0, 1) };
    let honest = worker("test", right);
    let late = Worker { from: 150, ..honest };
    let job = run(config, &[honest, honest, worker("test", broken), late]);
    assert_eq!(job.accepted, [(ChunkIndex(0), right(ChunkIndex(0)))]);
}

#[test]
fn an_author_that_bears_limits_gives_up_at_once_and_only_those_failures() {
    let mut author = Member::new(config(0, 0, CHUNKS), Duration::ZERO);
    author.bear_limits();
    say(&mut author, MS, 1, split(5));
    say(&mut author, MS, 1, Message::Taken { ask: 5 });
    let late = |_| Leaf::Failed(FailureNote::new(FailureKind::Limit, "late", ""));
    let outputs = say(&mut author, MS * 2, 1, results(1, &set(&[(3, 5)]), late));
    let is_written_off = |it: &&Output| matches!(it, Output::Collect { leaf: Leaf::Failed(_), .. });
    assert_eq!(outputs.iter().filter(is_written_off).count(), 2, "{outputs:?}");
    let outputs = say(&mut author, MS * 3, 1, results(1, &set(&[(5, 6)]), trap));
    assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })));
}
