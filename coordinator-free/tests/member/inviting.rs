//! Tests of the invitation that the author's member announces to idle peers.

use std::time::Duration;

use coordinator_free::invitation::Candidate;
use coordinator_free::{Config, Input, Invitation, Load, Member, Message, Output};
use essaim_jobs::{ChunkIndex, ChunkSet, Trust};

use super::support::{CHUNKS, MS, config, drain, idle, record, right, say};

/// Returns the member on the author's node with the given number of threads.
fn author(threads: u16) -> Member {
    Member::new(Config { trust: Trust::Audit, ..config(0, threads, CHUNKS) }, Duration::ZERO)
}

/// Lets the author's own node finish a chunk that has run for the time `took`.
fn finish(author: &mut Member, now: Duration, chunk: u32, took: Duration) -> Vec<Output> {
    let chunk = ChunkIndex(chunk);
    let micros = took.as_micros() as u64;
    let results = vec![(chunk, right(chunk))];
    author.handle(now, Input::Finished { results, cpu_micros: micros, wall_micros: micros });
    drain(author)
}

fn invites(outputs: &[Output]) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Invite))
}

#[test]
fn the_author_invites_peers_as_soon_as_it_knows_what_a_chunk_costs() {
    let mut author = author(1);
    drain(&mut author);
    let Invitation { needed, waiting, budget_ms, .. } = author.invitation();
    assert_eq!((needed, waiting, budget_ms), (0, CHUNKS, 0));
    let outputs = finish(&mut author, 200 * MS, 0, 200 * MS);
    assert!(invites(&outputs), "{outputs:?}");
    let Invitation { waiting, budget_ms, .. } = author.invitation();
    assert_eq!(budget_ms, waiting * 200 / 2, "half of the work that waits");
    let outputs = finish(&mut author, 400 * MS, 1, 200 * MS);
    assert!(!invites(&outputs), "this is no news");
}

#[test]
fn cheap_chunks_are_not_worth_an_announcement() {
    let mut author = author(1);
    drain(&mut author);
    assert!(!invites(&finish(&mut author, 10 * MS, 0, MS / 2)));
    assert!(author.invitation().budget_ms < 50);
}

#[test]
fn a_chunk_that_runs_long_brings_help_before_its_end() {
    let mut author = author(1);
    drain(&mut author);
    author.handle(MS, Input::Started { chunk: ChunkIndex(0) });
    author.tick(10_000 * MS);
    assert!(invites(&drain(&mut author)));
    let budget = u64::from(author.invitation().budget_ms);
    assert!(budget > u64::from(CHUNKS - 2) * 4_900, "{budget}");
}

#[test]
fn an_author_that_runs_nothing_needs_peers_at_once() {
    assert!(author(0).invitation().needed > 0);
    // A node that still loads the program will run chunks in a moment.
    let loading = |now| {
        let config = Config { will_run: true, ..config(0, 0, CHUNKS) };
        let mut author = Member::new(config, Duration::ZERO);
        author.tick(now);
        author.invitation()
    };
    assert_eq!((loading(500 * MS).needed, loading(500 * MS).budget_ms), (0, 0));
    assert!(loading(1_500 * MS).needed > 0);
    let mut author = author(1);
    finish(&mut author, 10 * MS, 0, 10 * MS);
    author.handle(2_000 * MS, Input::Leave);
    assert!(author.invitation().needed > 0, "the author leaves");
}

#[test]
fn an_author_that_neither_runs_nor_checks_invites_a_peer_for_each_chunk_and_only_once() {
    let mut author = Member::new(config(0, 0, CHUNKS), Duration::ZERO);
    drain(&mut author);
    assert_eq!(author.invitation().needed, CHUNKS);
    for node in 1..=8 {
        let load = Load { chunk_micros: 1_000_000, ..idle(1) };
        let record = record(node, 1, ChunkSet::new(), ChunkSet::new(), load);
        assert!(!invites(&say(&mut author, MS, node, Message::Record(record))));
    }
    author.tick(1_500 * MS);
    assert!(!invites(&drain(&mut author)) && author.invitation().budget_ms > 10_000);
}

#[test]
fn claims_of_members_do_not_change_an_invitation() {
    let claims = [
        Load { threads: u16::MAX, chunk_micros: 1, ..idle(1) },
        Load { chunk_micros: u32::MAX, queued: u32::MAX, ..idle(1) },
    ];
    let invitation = |claim: Option<Load>| {
        let mut author = author(1);
        if let Some(load) = claim {
            let held = (0..CHUNKS).into();
            let done = ChunkSet::new();
            say(&mut author, MS, 1, Message::Record(record(1, 1, held, done, load)));
        }
        finish(&mut author, 100 * MS, 0, 100 * MS);
        author.invitation()
    };
    for load in claims {
        assert_eq!(invitation(Some(load)), invitation(None), "{load:?}");
    }
}

#[test]
fn liars_cannot_make_a_job_look_short() {
    let mut author = author(0);
    for node in 1..=20 {
        let chunk_micros = if node == 1 { 1_000_000 } else { 1 };
        let load = Load { chunk_micros, ..idle(1) };
        let record = record(node, 1, ChunkSet::new(), ChunkSet::new(), load);
        say(&mut author, 2_000 * MS, node, Message::Record(record));
    }
    author.tick(2_300 * MS);
    let Invitation { waiting, budget_ms, .. } = author.invitation();
    assert!(waiting > 0 && budget_ms == waiting * 500, "{:?}", author.invitation());
}

#[test]
fn the_time_until_the_first_answer_does_not_count_as_work() {
    let mut author = author(0);
    let mut budget_at = |millis: u32, members: u8| {
        for node in 1..=members {
            let record = record(node, millis.into(), ChunkSet::new(), ChunkSet::new(), idle(1));
            say(&mut author, millis * MS, node, Message::Record(record));
        }
        author.tick(millis * MS);
        author.invitation().budget_ms
    };
    // The first members compile the program, and then their first results are on the way.
    let early = [budget_at(0, 0), budget_at(600, 0), budget_at(1_000, 8), budget_at(1_400, 8)];
    assert!(early.iter().all(|budget| *budget <= 500), "{early:?}");
    assert_eq!(budget_at(2_500, 8), CHUNKS * 500, "the chunks take at least a second");
}

/// True if a peer at the end of the line is invited to the job after it has lasted for a minute.
fn invites_the_last_peer(author: &mut Member) -> bool {
    (1..=60).for_each(|second| author.tick(second * 1_000 * MS));
    let peer = Candidate { swarm: 40, joining: 200 * MS, lot: 0.99, is_neighbour: false };
    author.invitation().is_for(&peer)
}

#[test]
fn a_missing_copy_finds_a_peer_anywhere_in_the_line() {
    let config = Config { trust: Trust::Audit, copies: 2, ..config(0, 1, 1) };
    let mut author = Member::new(config, Duration::ZERO);
    drain(&mut author);
    finish(&mut author, 100 * MS, 0, 100 * MS);
    assert!(invites_the_last_peer(&mut author), "{:?}", author.invitation());
}

#[test]
fn a_job_that_the_author_runs_alone_gets_members_if_it_is_long_or_will_be_left() {
    let running = || {
        let mut author = Member::new(config(0, 4, 1), Duration::ZERO);
        author.handle(MS, Input::Started { chunk: ChunkIndex(0) });
        author.tick(100 * MS);
        drain(&mut author);
        assert_eq!((author.invitation().needed, author.invitation().waiting), (0, 0));
        author
    };
    assert!(invites_the_last_peer(&mut running()));
    let mut author = running();
    author.handle(101 * MS, Input::WillLeave);
    assert!(invites(&drain(&mut author)) && author.invitation().needed > 0);
}

#[test]
fn a_long_job_that_loses_its_members_does_not_wake_the_whole_swarm() {
    let mut author = Member::new(config(0, 4, 1), Duration::ZERO);
    author.handle(MS, Input::Started { chunk: ChunkIndex(0) });
    for second in 1..=100 {
        for node in [1, 2] {
            let record = record(node, second.into(), ChunkSet::new(), ChunkSet::new(), idle(1));
            say(&mut author, second * 1_000 * MS, node, Message::Record(record));
        }
        author.tick(second * 1_000 * MS);
    }
    assert_eq!(author.invitation().waiting, 0, "the job has enough members");
    (1_001..=1_080).for_each(|tenth| author.tick(tenth * 100 * MS));
    let peer = |lot| Candidate { swarm: 1_000, joining: 200 * MS, lot, is_neighbour: false };
    let invitation = author.invitation();
    assert!(invitation.is_for(&peer(0.001)) && !invitation.is_for(&peer(0.1)), "{invitation:?}");
}
