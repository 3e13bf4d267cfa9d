//! Tests of the state that members send each other: the author's term, records and bans.

use std::time::Duration;

use coordinator_free::message::{Ban, Record, Seal};
use coordinator_free::{Config, Input, Member, Message, Output, Resume};
use essaim_jobs::{ChunkIndex, ChunkSet, Signed, Trust, encode};

use super::support::{
    CHUNKS, JOB, MS, config, drain, idle, key, member, node, record, right, say, set,
};

/// Returns the terms of the seals with which `member` answers a digest of term 0 from node 2.
fn terms_told(member: &mut Member) -> Vec<u64> {
    let digest = Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() };
    let seals = say(member, 2 * MS, 2, digest).into_iter().flat_map(|output| match output {
        Output::Send { to, message: Message::Ledger { seals, .. } } if to == node(2) => seals,
        _ => Vec::new(),
    });
    seals.map(|seal| seal.body.term).collect()
}

#[test]
fn the_author_tells_its_term_to_a_member_whose_record_it_lacks() {
    let resume = Resume { again: true, term: 1, ..Resume::default() };
    let mut author = Member::new(Config { resume, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    assert_eq!(terms_told(&mut author), [1]);
}

#[test]
fn fellows_outside_the_authors_group_tell_each_other_the_term() {
    let mut worker = member(1, 1, CHUNKS);
    say(&mut worker, MS, 0, Message::Place { group: 5, contacts: Vec::new() });
    let fellow = Record { group: 5, ..record(2, 1, set(&[]), set(&[]), idle(1)).body };
    say(&mut worker, MS, 2, Message::Record(Signed::sign(fellow, &key(2))));
    let seal = Signed::sign(Seal { job: JOB, term: 1, chunks: set(&[]) }, &key(100));
    say(&mut worker, MS, 0, Message::Seal(seal));
    assert_eq!(terms_told(&mut worker), [1]);
}

#[test]
fn a_record_of_many_ranges_is_announced_less_often() {
    // Returns the sizes of the records sent in ten seconds, in which the leases change all the time.
    let announced = |held: ChunkSet| {
        let mut worker = member(1, 0, 4_000);
        say(&mut worker, MS, 0, Message::Assign { ask: 0, chunks: held });
        let mut sizes = Vec::new();
        for step in 1..=100 {
            let now = 100 * step * MS;
            let mut outputs = say(&mut worker, now, 0, Message::Refused { chunks: set(&[]) });
            worker.tick(now);
            outputs.extend(drain(&mut worker));
            sizes.extend(outputs.iter().filter_map(|output| match output {
                Output::Send { message: Message::Record(record), .. } => Some(encode(record).len()),
                _ => None,
            }));
        }
        sizes
    };
    let whole = announced(set(&[(0, 1_000)]));
    let divided = announced((0..1_000).map(|chunk| ChunkIndex(2 * chunk)).collect());
    assert!(whole.len() >= 50, "{whole:?}");
    assert!((5..=25).contains(&divided.len()) && divided.last() > Some(&2_000), "{divided:?}");
}

#[test]
fn ever_new_keys_get_the_bans_at_a_limited_rate_and_no_records_of_banned_members() {
    let mut worker = Member::new(Config { trust: Trust::Audit, ..config(1, 1, CHUNKS) }, MS);
    let hello = |number| Message::Record(record(number, 1, set(&[]), set(&[]), idle(1)));
    for number in 101..200 {
        say(&mut worker, MS, number, hello(number));
        let ban = Signed::sign(Ban { job: JOB, node: node(number) }, &key(100));
        say(&mut worker, MS, 0, Message::Ban(ban));
    }
    let mut told = 0;
    for number in 2..22 {
        let now = 50 * u32::from(number) * MS;
        say(&mut worker, now, number, hello(number));
        let digest = Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() };
        for output in say(&mut worker, now, number, digest) {
            if let Output::Send { message: Message::Ledger { bans, records, .. }, .. } = output {
                assert!(records.len() <= usize::from(number), "{} records", records.len());
                told += usize::from(bans.len() == 99);
            }
        }
    }
    assert!((2..=3).contains(&told), "the bans were sent {told} times in a second");
}

#[test]
fn a_member_without_chunks_announces_kept_results_at_the_usual_rate() {
    let mut worker = member(1, 1, 1_000);
    let is_record = |o: &&Output| matches!(o, Output::Send { message: Message::Record(_), .. });
    let mut records = 0;
    for step in 0..100 {
        let chunk = ChunkIndex(step);
        worker.handle(10 * step * MS, Input::Kept { chunk, leaf: right(chunk) });
        records += drain(&mut worker).iter().filter(is_record).count();
    }
    assert!((4..=6).contains(&records), "{records} records in a second");
}
