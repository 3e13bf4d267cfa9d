//! Tests that members with the same knowledge take over chunks without a conflict.

use std::time::Duration;

use coordinator_free::message::{Contact, Record, Seal};
use coordinator_free::{Config, Input, Load, Member, Message, Output, Tuning};
use essaim_jobs::{ChunkIndex, ChunkSet, Leaf, Signed};

use crate::support::{JOB, MS, config, drain, key, node, say};

const CHUNKS: u32 = 1_000;
/// Numbers of the workers under test. Node 0 is the author's, and other nodes are known by their
/// records only.
const WORKERS: std::ops::Range<u8> = 1..5;

fn member(number: u8) -> Member {
    tuned(number, Tuning::default())
}

fn tuned(number: u8, tuning: Tuning) -> Member {
    Member::new(Config { tuning, ..config(number, 1, CHUNKS) }, Duration::ZERO)
}

fn record(number: u8, seq: u64, held: ChunkSet) -> Message {
    Message::Record(record_of(number, seq, 0, held, None))
}

fn record_of(
    number: u8,
    seq: u64,
    group: u64,
    held: ChunkSet,
    leaving: Option<ChunkSet>,
) -> Signed<Record> {
    let load =
        Load { threads: u16::from(number > 0), queued: held.len() as u32, ..Load::default() };
    let record = Record { job: JOB, seq, group, held, done: ChunkSet::new(), load, leaving };
    Signed::sign(record, &key(number))
}

/// Returns the workers under test, all of which know that node 9 holds the chunks `held`.
fn group(held: &ChunkSet) -> Vec<Member> {
    let mut members: Vec<Member> = WORKERS.map(member).collect();
    for (me, member) in WORKERS.zip(&mut members) {
        drain(member);
        for other in (0..WORKERS.end).filter(|other| *other != me) {
            say(member, MS, other, record(other, 2_000, ChunkSet::new()));
        }
        say(member, MS, 9, record(9, 2_000, held.clone()));
    }
    members
}

/// Checks that each of `chunks` is held by exactly one member.
fn judge(members: &[Member], chunks: &ChunkSet) {
    let mut all = ChunkSet::new();
    for member in members {
        assert!(
            all.intersection(member.held()).is_empty(),
            "{:?} is held twice",
            all.intersection(member.held())
        );
        all.union(member.held());
    }
    assert_eq!(&all, chunks);
}

#[test]
fn a_dead_member_has_one_heir() {
    let held: ChunkSet = (0..100).into();
    let mut members = group(&held);
    for member in &mut members {
        member.handle(MS * 2, Input::Down(node(9)));
        for ms in [200, 600, 900] {
            member.tick(MS * ms);
        }
    }
    judge(&members, &held);
}

#[test]
fn if_the_first_heir_does_nothing_the_second_takes_over() {
    let held: ChunkSet = (0..100).into();
    let mut members = group(&held);
    let inherit = |members: &mut [Member], times: std::ops::Range<u32>| {
        for member in members {
            member.handle(MS * 2, Input::Down(node(9)));
            times.clone().for_each(|step| member.tick(MS * 250 * step));
        }
    };
    let mut first = group(&held);
    inherit(&mut first, 0..4);
    members.retain(|member| {
        first.iter().all(|heir| {
            heir.view().members[0].node != member.view().members[0].node || heir.held().is_empty()
        })
    });
    inherit(&mut members, 0..4);
    judge(&members, &ChunkSet::new());
    // The first heir is alive all the time.
    for member in &mut members {
        let me = member.view().members[0].node;
        for other in (0..WORKERS.end).filter(|other| node(*other) != me) {
            say(member, MS * 1_200, other, record(other, 2_001, ChunkSet::new()));
        }
    }
    inherit(&mut members, 5..11);
    judge(&members, &held);
}

/// Simulates a stalled node, which reports for `seconds` that it has run only 50 of 100 chunks.
fn stalls(heir: &mut Member, seconds: std::ops::Range<u32>) {
    let load = Load { threads: 1, chunk_micros: 1_000, queued: 50, ..Load::default() };
    stalls_with(heir, load, seconds);
}

fn stalls_with(heir: &mut Member, load: Load, seconds: std::ops::Range<u32>) {
    for second in seconds {
        let held = (0..100).into();
        let done = (0..50).into();
        let seq = 2_000 + u64::from(second);
        let record = Record { job: JOB, seq, group: 0, held, done, load, leaving: None };
        say(heir, MS * 1_000 * second, 9, Message::Record(Signed::sign(record, &key(9))));
        (0..4).for_each(|pulse| heir.tick(MS * (1_000 * second + 250 * pulse)));
        drain(heir);
    }
}

#[test]
fn a_stalled_member_keeps_the_chunks_that_it_has_run() {
    let mut heir = member(1);
    stalls(&mut heir, 0..40);
    assert_eq!(heir.held(), &(50..100).into());
}

#[test]
fn without_copies_a_member_keeps_its_chunks_while_it_runs_one() {
    for (duplicators, threads, is_taken) in [(0, 1, false), (0, 0, true), (2, 1, true)] {
        let mut heir = tuned(1, Tuning { duplicators, ..Tuning::default() });
        let load = Load { threads, chunk_micros: 1_000, running: 1, queued: 49, ..Load::default() };
        stalls_with(&mut heir, load, 0..40);
        assert_eq!(!heir.held().is_empty(), is_taken, "{duplicators} copies, {threads} threads");
    }
}

#[test]
fn a_member_that_is_stalled_itself_judges_nobody() {
    let own = (500..510).into();
    let mut heir = holder(1, &own);
    stalls(&mut heir, 0..60);
    assert_eq!(heir.held(), &own);
}

#[test]
fn an_heir_inherits_once_for_long() {
    let mut heir = member(1);
    stalls(&mut heir, 0..24);
    assert_eq!(heir.held(), &(50..100).into());
    // The heir gives some chunks to a member of another group, whose records do not arrive here.
    let split =
        Message::Split { ask: 5, taken: None, load: Load { threads: 1, ..Load::default() } };
    say(&mut heir, MS * 24_000, 8, split);
    say(&mut heir, MS * 24_001, 8, Message::Taken { ask: 5 });
    let left = heir.held().clone();
    assert!(left.len() < 50);
    stalls(&mut heir, 25..30);
    assert_eq!(heir.held(), &left);
    // Chunks that still show up after that time have been lost there.
    stalls(&mut heir, 30..60);
    assert_eq!(heir.held(), &(50..100).into());
}

#[test]
fn a_member_that_has_moved_does_not_come_back_by_hearsay() {
    let mut member = member(1);
    let old = record_of(9, 2_000, 0, (0..100).into(), None);
    say(&mut member, MS, 9, Message::Record(old.clone()));
    say(&mut member, MS * 2, 9, Message::Record(record_of(9, 2_005, 77, (0..100).into(), None)));
    say(
        &mut member,
        MS * 3,
        2,
        Message::Ledger { seals: Vec::new(), bans: Vec::new(), records: vec![old] },
    );
    assert!(member.ledger().record(&node(9)).is_none());
    // It may come back itself.
    say(&mut member, MS * 4, 9, record(9, 2_006, (0..100).into()));
    assert!(member.ledger().record(&node(9)).is_some());
}

#[test]
fn a_leaving_member_has_one_heir_at_once() {
    let mut members = group(&(0..100).into());
    // The leaver had started some chunks of the other half, which it ends, and has given some to a
    // member of another group.
    let left = |seq| Message::Record(record_of(9, seq, 0, ChunkSet::new(), Some((50..100).into())));
    for member in &mut members {
        say(member, MS * 2, 9, left(2_001));
        say(member, MS * 3, 9, left(2_002));
    }
    judge(&members, &(50..100).into());
}

/// Returns a worker to which the chunks `chunks` were granted.
fn holder(number: u8, chunks: &ChunkSet) -> Member {
    let mut member = member(number);
    drain(&mut member);
    let outputs = say(&mut member, MS, 0, record(0, 2_000, chunks.clone()));
    let ask = outputs.iter().find_map(|output| match output {
        Output::Send { message: Message::Split { ask, .. }, .. } => Some(*ask),
        _ => None,
    });
    say(&mut member, MS, 0, Message::Grant { ask: ask.unwrap(), chunks: chunks.clone() });
    assert_eq!(member.held(), chunks);
    member
}

#[test]
fn of_two_holders_one_yields() {
    let chunks: ChunkSet = (0..1_000).into();
    let mut pair = [holder(1, &chunks), holder(2, &chunks)];
    // Chunks that were taken over are kept for a while, because the other's record may be old.
    for ms in (100..6_000).step_by(100) {
        for (me, other) in [(0, 1), (1, 0)] {
            pair[me].tick(MS * ms);
            for output in drain(&mut pair[me]) {
                if let Output::Send { message: message @ Message::Record(_), .. } = output {
                    pair[other]
                        .handle(MS * ms, Input::Message { from: node(me as u8 + 1), message });
                }
            }
        }
    }
    judge(&pair, &chunks);
    assert!(
        pair.iter().all(|member| !member.held().is_empty()),
        "block by block, so that both go on"
    );
}

#[test]
fn a_leaving_member_hands_back_the_chunks_that_it_has_not_started() {
    let chunks: ChunkSet = (0..1_000).into();
    let mut member = holder(1, &chunks);
    member.handle(MS * 2, Input::Started { chunk: ChunkIndex(0) });
    member.handle(MS * 3, Input::Leave);
    assert_eq!(member.held(), &(0..1).into());
    let outputs = drain(&mut member);
    assert!(
        outputs
            .iter()
            .any(|output| matches!(output, Output::Stop(stop) if !stop.contains(&ChunkIndex(0)))),
        "{outputs:?}"
    );
    member.tick(MS * 5_000);
    let outputs = drain(&mut member);
    let says = |output: &Output| match output {
        Output::Send { message: Message::Record(record), .. } => {
            record.body.leaving == Some((1..1_000).into())
        }
        _ => false,
    };
    assert!(outputs.iter().any(says), "{outputs:?}");
}

/// Returns a worker that has taken over all chunks of a dead node. The time of the takeover and the
/// worker's outputs until then are returned, too.
fn heir_of_nine() -> (Member, Duration, Vec<Output>) {
    let mut heir = member(1);
    drain(&mut heir);
    say(&mut heir, MS, 0, record(0, 2_000, ChunkSet::new()));
    say(&mut heir, MS, 9, record(9, 2_000, (0..100).into()));
    heir.handle(MS * 2, Input::Down(node(9)));
    let mut outputs = Vec::new();
    for now in (0..100).map(|step| MS * 250 * step) {
        heir.tick(now);
        outputs.extend(drain(&mut heir));
        if heir.held() == &ChunkSet::from(0..100) {
            return (heir, now, outputs);
        }
    }
    panic!("it never inherits");
}

fn runs(outputs: &[Output]) -> ChunkSet {
    let chunks = outputs.iter().filter_map(|output| match output {
        Output::Run(chunks) => Some(chunks.iter().copied()),
        _ => None,
    });
    chunks.flatten().collect()
}

#[test]
fn inherited_chunks_wait_until_the_author_has_sent_its_seals() {
    let (mut heir, now, outputs) = heir_of_nine();
    assert_eq!(runs(&outputs), ChunkSet::new());
    let seal = Seal { job: JOB, term: 0, chunks: (0..90).into() };
    let seals = vec![Signed::sign(seal, &key(100))];
    let outputs = say(
        &mut heir,
        now + MS,
        0,
        Message::Ledger { seals, bans: Vec::new(), records: Vec::new() },
    );
    let runs = runs(&outputs);
    assert!(!runs.is_empty() && runs.first() >= Some(ChunkIndex(90)), "{runs:?}");
}

#[test]
fn inherited_chunks_are_run_after_a_while_if_the_author_does_not_answer() {
    let (mut heir, now, _) = heir_of_nine();
    heir.tick(now + Tuning::default().patience - MS);
    assert_eq!(runs(&drain(&mut heir)), ChunkSet::new(), "the author may still answer");
    let mut now = now + MS * 1_000;
    let mut all = Vec::new();
    heir.tick(now);
    while let started = runs(&drain(&mut heir))
        && !started.is_empty()
    {
        all.extend(started.iter());
        let results = started.iter().map(|chunk| (chunk, Leaf::Inline("right".into()))).collect();
        now += MS;
        heir.handle(now, Input::Finished { results, cpu_micros: 1_000, wall_micros: 1_000 });
        heir.tick(now);
    }
    all.sort_unstable();
    assert_eq!(all, (0..100).map(ChunkIndex).collect::<Vec<_>>(), "each chunk runs once");
}

#[test]
fn a_node_that_was_asleep_takes_no_member_for_dead() {
    let mut sleeper = member(1);
    say(&mut sleeper, MS, 9, record(9, 2_000, (0..100).into()));
    sleeper.tick(MS * 250);
    sleeper.tick(MS * 300_000);
    let outputs = drain(&mut sleeper);
    let nine = sleeper.view().members.into_iter().find(|member| member.node == node(9)).unwrap();
    assert!(nine.alive);
    assert!(
        !outputs.iter().any(|output| matches!(output, Output::Ended { .. })),
        "its author was there all the time"
    );
    // The time in which a member must be heard begins only then.
    (0..20).for_each(|step| sleeper.tick(MS * (300_000 + 250 * step)));
    assert_eq!(sleeper.held(), &(0..100).into());
}

#[test]
fn hearsay_ages_on_its_way() {
    let mut member = member(1);
    let far = Contact { node: node(50), group: 77, left_ms: 5_000, members: 0 };
    say(&mut member, MS, 51, Message::Contacts { contacts: vec![far] });
    let outputs = say(&mut member, MS * 4_001, 52, Message::Look);
    let told = outputs.iter().find_map(|output| match output {
        Output::Send { message: Message::Contacts { contacts }, .. } => Some(contacts.clone()),
        _ => None,
    });
    let left = told
        .unwrap()
        .iter()
        .find(|contact| contact.node == far.node)
        .map(|contact| contact.left_ms);
    assert_eq!(left, Some(1_000));
}
