//! Tests of the time that the author gives members for their chunks.

use std::time::Duration;

use coordinator_free::{Config, Load, Member, Message, Output, Resume, Tuning};
use essaim_jobs::{ChunkIndex, ChunkSet, Trust};

use super::support::{
    MS, config, drain, granted, idle, node, record, results, right, say, set, split, trap,
};
use super::verification::{checking, checks, finish, number_of, own_runs, take};

/// Lets time pass, in which the members 1 to `members` stay in the job and answer nothing.
fn wait(author: &mut Member, members: u8, seconds: u64) -> Vec<Output> {
    let mut outputs = Vec::new();
    for at in (1..=seconds).map(Duration::from_secs) {
        for number in 1..=members {
            say(author, at, number, Message::Taken { ask: 0 });
        }
        author.tick(at);
        outputs.extend(drain(author));
    }
    outputs
}

#[test]
fn a_silent_member_gets_little_more_time_than_the_authors_node_needs() {
    let mut author = checking(Trust::Audit, 1, 1, 3);
    drain(&mut author);
    let chunk = take(&mut author, 1, 5).first().expect("a chunk");
    let at_once = finish(&mut author, 3 * MS, ChunkIndex(0), right(ChunkIndex(0)));
    assert!(!own_runs(&at_once).contains(&chunk));
    assert!(own_runs(&wait(&mut author, 1, 40)).contains(&chunk));
}

#[test]
fn a_member_that_answers_at_once_does_not_make_the_others_late() {
    let mut author = checking(Trust::Audit, 1, 0, 4);
    let given: Vec<ChunkSet> = (1..=4).map(|number| take(&mut author, number, 5)).collect();
    assert!(given.iter().all(|chunks| chunks.len() == 1), "{given:?}");
    say(&mut author, 2 * MS, 1, results(1, &given[0], right));
    wait(&mut author, 4, 40);
    let answer = say(&mut author, Duration::from_secs(40), 5, split(5));
    assert_eq!(granted(&answer), None, "no chunk was taken back");
}

#[test]
fn chunks_of_silent_members_are_given_to_others() {
    let tuning = Tuning { longest_chunk: Duration::from_secs(5), ..Tuning::default() };
    let config = Config { trust: Trust::Audit, tuning, ..config(0, 0, 2) };
    let mut author = Member::new(config, Duration::ZERO);
    let mut given = Vec::new();
    for second in 1..60 {
        let at = Duration::from_secs(second);
        author.tick(at);
        drain(&mut author);
        // Five members take all copies that they can get, and answer nothing. Another one comes
        // later.
        let askers = if second < 50 { 1..6 } else { 6..7 };
        for number in askers {
            let outputs = say(&mut author, at, number, split(second));
            say(&mut author, at, number, Message::Taken { ask: second });
            given.extend(outputs.into_iter().filter_map(|output| match output {
                Output::Send { to, message: Message::Grant { .. } | Message::Duplicate { .. } } => {
                    Some(number_of(to))
                }
                _ => None,
            }));
        }
    }
    assert!(given.contains(&6), "only {given:?} were given chunks");
}

#[test]
fn checks_that_were_answered_do_not_extend_the_deadline_of_the_next_one() {
    let tuning = Tuning { longest_chunk: Duration::from_secs(1), ..Tuning::default() };
    let mut author = Member::new(Config { trust: Trust::Quorum, tuning, ..config(0, 0, 1) }, MS);
    let chunk = take(&mut author, 1, 5);
    (2..10).for_each(|number| _ = say(&mut author, MS, number, split(5)));
    let mut outputs = say(&mut author, MS, 1, results(1, &chunk, right));
    for _ in 0..6 {
        let checker = number_of(checks(&outputs)[0].1);
        outputs = say(&mut author, MS, checker, results(checker, &chunk, trap));
    }
    // The seventh member stays in the job, and does not answer.
    let silent = checks(&outputs)[0].1;
    let asked = checks(&wait(&mut author, 9, 19));
    assert!(asked.iter().any(|(_, checker)| *checker != silent), "{asked:?}");
}

#[test]
fn a_silent_member_does_not_set_its_own_deadline_after_the_authors_return() {
    let resume = Resume { again: true, ..Resume::default() };
    let mut author = Member::new(Config { trust: Trust::Quorum, resume, ..config(0, 0, 1) }, MS);
    let hello = |number, seq, load| Message::Record(record(number, seq, set(&[]), set(&[]), load));
    say(&mut author, MS, 1, hello(1, 1, Load { chunk_micros: 1_000, ..idle(1) }));
    say(&mut author, MS, 2, hello(2, 1, idle(1)));
    let outputs = say(&mut author, MS, 1, results(1, &set(&[(0, 1)]), right));
    assert_eq!(checks(&outputs), [(ChunkIndex(0), node(2))]);
    say(&mut author, MS, 3, hello(3, 1, idle(1)));
    let asked = checks(&wait(&mut author, 3, 19));
    assert!(asked.contains(&(ChunkIndex(0), node(3))), "{asked:?}");
}
