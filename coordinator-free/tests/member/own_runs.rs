//! Tests of the runs by which the author's own node checks the results of strangers.

use std::time::Duration;

use coordinator_free::{Config, Input, Member, Message, Notice, Output, Resume, Tuning};
use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, Trust};

use super::support::{
    CHUNKS, MS, config, drain, granted, idle, node, results, right, say, set, split, trap, wrong,
};
use super::verification::{
    checking, checks, collected, finish, number_of, own_runs, take, take_by,
};

/// Lets the author's own node finish its first two chunks. Returns the chunks that it runs next.
fn finish_own(author: &mut Member) -> Vec<ChunkIndex> {
    let own = [0, 1].map(ChunkIndex);
    own.into_iter()
        .flat_map(|chunk| own_runs(&finish(author, 3 * MS, chunk, right(chunk))))
        .collect()
}

#[test]
fn a_binding_run_never_waits_in_a_queue_and_is_given_to_nobody_else() {
    let tuning = Tuning { are_runs_binding: true, ..Tuning::default() };
    let mut author = Member::new(Config { tuning, ..config(0, 1, 2) }, Duration::ZERO);
    assert_eq!(own_runs(&drain(&mut author)), [ChunkIndex(0)]);
    assert_eq!(take(&mut author, 1, 5), set(&[(1, 2)]));
    say(&mut author, MS, 1, results(1, &set(&[(1, 2)]), right));
    let outputs = say(&mut author, 900 * MS, 1, split(6));
    assert_eq!(granted(&outputs), None, "{outputs:?}");
}

/// Returns the author's member of a job that it has left to others, and what it does when a chunk fails at the first of them.
fn last_resort(again: bool, kind: FailureKind) -> (Member, ChunkIndex, Vec<Output>) {
    let tuning = Tuning { is_last_resort: true, are_runs_binding: again, ..Tuning::default() };
    let resume = Resume { again, ..Resume::default() };
    let mut author = Member::new(Config { tuning, resume, ..config(0, 0, 3) }, Duration::ZERO);
    author.handle(Duration::ZERO, Input::Threads(2));
    // A returning author takes the chunks that nobody holds.
    for second in 1..=20 {
        author.tick(second * 1_000 * MS);
        assert_eq!(own_runs(&drain(&mut author)), []);
    }
    let now = 20_000 * MS;
    let (_, chunks) = granted(&say(&mut author, now, 1, split(5))).expect("a share");
    let chunk = chunks.first().expect("a chunk");
    let failed = |_| Leaf::Failed(FailureNote::new(kind, "it needs more", ""));
    let outputs = say(&mut author, now, 1, results(1, &ChunkSet::of(chunk), failed));
    (author, chunk, outputs)
}

#[test]
fn an_author_that_has_left_its_job_to_others_runs_only_what_they_drop() {
    let (mut author, chunk, outputs) = last_resort(true, FailureKind::Dropped);
    assert_eq!((own_runs(&outputs), author.load().threads), (vec![chunk], 0));
    assert_eq!(own_runs(&finish(&mut author, 21_000 * MS, chunk, right(chunk))), []);
}

#[test]
fn a_dropped_or_failed_chunk_stays_with_its_worker_while_the_author_is_about_to_leave() {
    let is_reaction = |output: &Output| {
        matches!(output, Output::Run(_) | Output::Notice(_) | Output::Collect { .. })
            || matches!(output, Output::Send { message: Message::Refused { .. }, .. })
    };
    for kind in [FailureKind::Dropped, FailureKind::Exit] {
        let (_, _, outputs) = last_resort(false, kind);
        assert!(!outputs.iter().any(is_reaction), "{outputs:?}");
    }
}

#[test]
fn the_authors_own_run_decides() {
    for (theirs, is_liar) in [(right as fn(ChunkIndex) -> Leaf, false), (wrong, true)] {
        let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
        drain(&mut author);
        let chunks = take(&mut author, 1, 5);
        let mut outputs = say(&mut author, MS, 1, results(1, &chunks, theirs));
        let first = chunks.first().unwrap();
        // The first run of the author's own node makes room for others.
        outputs.extend(finish(&mut author, 2 * MS, ChunkIndex(0), right(ChunkIndex(0))));
        assert!(own_runs(&outputs).contains(&first), "{outputs:?}");
        outputs.extend(finish(&mut author, 200 * MS, first, right(first)));
        let settled = collected(&outputs).into_iter().find(|(chunk, _)| *chunk == first);
        let worker = if is_liar { node(0) } else { node(1) };
        assert_eq!(settled, Some((first, worker)));
        let told = Notice::Outvoted { chunk: first, workers: vec![node(1)] };
        let is_told =
            outputs.iter().any(|o| matches!(o, Output::Notice(notice) if *notice == told));
        assert_eq!(is_told, is_liar);
    }
}

#[test]
fn a_chunk_that_the_authors_node_cannot_run_is_given_to_others() {
    let mut author = checking(Trust::Audit, 1, 1, 3);
    drain(&mut author);
    let note = FailureNote::new(FailureKind::Worker, "no", "");
    let excuse = |_| Leaf::Failed(note.clone());
    let chunks = take(&mut author, 1, 5);
    let chunk = chunks.first().expect("a chunk");
    say(&mut author, 2 * MS, 1, results(1, &chunks, excuse));
    assert!(finish_own(&mut author).contains(&chunk), "the author's node tries it next");
    finish(&mut author, 3 * MS, chunk, excuse(chunk));
    // The second stranger gives an excuse, too. The author's node would fail again.
    assert_eq!(take(&mut author, 2, 5), chunks);
    let outputs = say(&mut author, 200 * MS, 2, results(2, &chunks, excuse));
    assert!(!own_runs(&outputs).contains(&chunk), "{outputs:?}");
    assert_eq!(take(&mut author, 3, 5), chunks);
}

#[test]
fn a_result_that_the_authors_node_cannot_check_is_checked_by_another_member() {
    let mut author = checking(Trust::Audit, 1, 1, 3);
    drain(&mut author);
    let chunks = take(&mut author, 1, 5);
    let chunk = chunks.first().expect("a chunk");
    take(&mut author, 2, 5);
    say(&mut author, 2 * MS, 1, results(1, &chunks, right));
    assert!(finish_own(&mut author).contains(&chunk), "the author's node checks it");
    let excuse = Leaf::Failed(FailureNote::new(FailureKind::Worker, "no", ""));
    let outputs = finish(&mut author, 3 * MS, chunk, excuse);
    assert_eq!(checks(&outputs), [(chunk, node(2))], "{outputs:?}");
}

#[test]
fn the_author_checks_the_first_result_of_each_of_a_few_members_itself() {
    let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
    let taken: Vec<ChunkSet> = (1..=8).map(|number| take(&mut author, number, 1)).collect();
    for (number, chunks) in (1..).zip(taken) {
        let first = chunks.iter().next().expect("each member gets a chunk");
        let answer = results(number, &ChunkSet::of(first), wrong);
        let outputs = say(&mut author, MS, number, answer);
        assert_eq!(checks(&outputs), [], "member {number} is checked by another one");
    }
}

#[test]
fn a_chunk_that_fails_at_a_stranger_is_run_by_the_authors_node_before_the_job_ends() {
    let config = Config { trust: Trust::Audit, retries: 0, ..config(0, 1, CHUNKS) };
    let mut author = Member::new(config, Duration::ZERO);
    drain(&mut author);
    let chunk = take(&mut author, 1, 5).first().expect("a chunk");
    let outputs = say(&mut author, MS, 1, results(1, &ChunkSet::of(chunk), trap));
    assert!(!outputs.iter().any(|it| matches!(it, Output::Ended { .. })), "{outputs:?}");
    assert!(!take(&mut author, 2, 5).contains(chunk), "another stranger would prove nothing");
    assert!(finish_own(&mut author).contains(&chunk));
}

#[test]
fn disputes_wait_for_the_authors_node_however_many_there_are() {
    let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
    drain(&mut author);
    let mut given: Vec<(u8, ChunkSet)> = Vec::new();
    let mut honest = ChunkSet::new();
    // The author's node finishes nothing. One member is honest, and all others agree on a lie.
    for step in 2..500 {
        let now = 10 * step * MS;
        let mut outputs = Vec::new();
        for (number, chunks) in std::mem::take(&mut given) {
            if number == 1 {
                honest.union(&chunks);
            }
            let leaf = if number == 1 { right } else { wrong };
            outputs.extend(say(&mut author, now, number, results(number, &chunks, leaf)));
        }
        for number in 1..=7 {
            let answer = say(&mut author, now, number, split(step.into()));
            if let Some((ask, chunks)) = granted(&answer) {
                outputs.extend(say(&mut author, now, number, Message::Taken { ask }));
                given.push((number, chunks));
            }
            outputs.extend(answer);
        }
        author.tick(now);
        outputs.extend(drain(&mut author));
        let is_decided = |it: &Output| matches!(it, Output::Notice(Notice::Outvoted { .. }));
        assert!(!outputs.iter().any(is_decided), "{outputs:?}");
        let checks = checks(&outputs).into_iter();
        given.extend(checks.map(|(chunk, by)| (number_of(by), ChunkSet::of(chunk))));
    }
    assert!(honest.len() > 4, "more disputes than the author's node queues: {honest:?}");
}

#[test]
fn chunks_behind_the_lie_that_bans_a_member_are_given_to_others_at_once() {
    let mut author = checking(Trust::Own, 2, 1, 5);
    drain(&mut author);
    let taken = take_by(&mut author, 1, Message::Split { ask: 5, taken: None, load: idle(4) });
    // The author's chunks take so long that it copies none of the member's.
    let own = [0, 1].map(|chunk| (ChunkIndex(chunk), right(ChunkIndex(chunk)))).into();
    author.handle(3 * MS, Input::Finished { results: own, cpu_micros: 1, wall_micros: 20_000_000 });
    author.tick(500 * MS);
    drain(&mut author);
    // The member checks the two chunks of the author's node, and lies about both.
    let mut answered = taken.clone();
    answered.union(&set(&[(0, 2)]));
    let outputs = say(&mut author, 500 * MS, 1, results(1, &answered, wrong));
    assert!(outputs.iter().any(|it| matches!(it, Output::Gossip(Message::Ban(_)))), "{outputs:?}");
    let given = granted(&say(&mut author, 500 * MS, 2, split(5))).map(|(_, chunks)| chunks);
    let mut again = own_runs(&outputs).into_iter().chain(given.iter().flat_map(ChunkSet::iter));
    assert!(again.any(|chunk| taken.contains(chunk)), "{taken:?} {outputs:?}");
}
