//! Tests of the time that the author gives members for their chunks.

use std::time::Duration;

use coordinator_free::{Member, Message, Output};
use essaim_jobs::{ChunkIndex, ChunkSet, Trust};

use super::support::{MS, drain, granted, results, right, say, split};
use super::verification::{checking, finish, own_runs, take};

/// Lets 40 s pass, in which the members 1 to `members` stay in the job and answer nothing.
fn wait(author: &mut Member, members: u8) -> Vec<Output> {
    let mut outputs = Vec::new();
    for at in (1..=40).map(Duration::from_secs) {
        for number in 1..=members {
            outputs.extend(say(author, at, number, Message::Taken { ask: 0 }));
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
    assert!(own_runs(&wait(&mut author, 1)).contains(&chunk));
}

#[test]
fn a_member_that_answers_at_once_does_not_make_the_others_late() {
    let mut author = checking(Trust::Audit, 1, 0, 4);
    let given: Vec<ChunkSet> = (1..=4).map(|number| take(&mut author, number, 5)).collect();
    assert!(given.iter().all(|chunks| chunks.len() == 1), "{given:?}");
    say(&mut author, 2 * MS, 1, results(1, &given[0], right));
    wait(&mut author, 4);
    let answer = say(&mut author, Duration::from_secs(40), 5, split(5));
    assert_eq!(granted(&answer), None, "no chunk was taken back");
}
