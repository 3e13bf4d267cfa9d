//! Tests of grants, by which members pass chunks to one another (work stealing).

use std::time::Duration;

use coordinator_free::message::{Heartbeat, Seal};
use coordinator_free::{Config, Input, Load, Member, Message, Notice, Output, Reason};
use essaim_jobs::{ChunkIndex, ChunkSet, Signed, Trust};

use super::support::{
    CHUNKS, JOB, MS, author_of, config, drain, granted, idle, key, member, node, record, requested,
    results, right, say, set, split,
};

#[test]
fn a_grant_is_pending_until_it_is_acknowledged() {
    let mut author = member(0, 0, CHUNKS);
    drain(&mut author);
    let first = granted(&say(&mut author, MS, 1, split(5))).unwrap();
    assert_eq!(first, (5, set(&[(0, 1)])));
    // No granted chunk is given to another member, and a repeated request gets the same grant.
    assert_eq!(granted(&say(&mut author, MS, 2, split(9))), Some((9, set(&[(1, 2)]))));
    let again = granted(&say(&mut author, MS, 1, split(5)));
    assert_eq!(again, Some(first));
    assert_eq!(author.view().members[0].held, 100);
    say(&mut author, MS, 1, Message::Taken { ask: 4 });
    assert_eq!(author.view().members[0].held, 100, "this acknowledges another request");
    say(&mut author, MS, 1, Message::Taken { ask: 5 });
    assert_eq!(author.view().members[0].held, 99);
}

#[test]
fn the_next_request_acknowledges_a_grant() {
    for (taken, held) in [(Some(5), 99), (None, 100)] {
        let mut author = member(0, 0, CHUNKS);
        say(&mut author, MS, 1, split(5));
        // The acknowledgement is still on its way, or lost.
        say(&mut author, MS, 1, Message::Split { ask: 6, taken, load: idle(1) });
        assert_eq!(author.view().members[0].held, held, "{taken:?}");
    }
}

#[test]
fn a_grant_that_is_not_acknowledged_is_taken_back() {
    // A trusted member may be slow, and has perhaps begun the chunk.
    for (trust, after, first) in
        [(Trust::Audit, 800, 0), (Trust::Own, 800, 1), (Trust::Own, 3_500, 0)]
    {
        let mut author = Member::new(Config { trust, ..config(0, 0, CHUNKS) }, Duration::ZERO);
        say(&mut author, MS, 1, split(5));
        author.tick(MS * after);
        drain(&mut author);
        let again = granted(&say(&mut author, MS * (after + 1), 2, split(9)));
        assert_eq!(again, Some((9, set(&[(first, first + 1)]))), "{trust:?} {after}");
    }
}

#[test]
fn a_record_that_shows_the_grant_acknowledges_it() {
    let mut author = member(0, 0, CHUNKS);
    say(&mut author, MS, 1, split(5));
    let shown = record(1, 2_000, set(&[(0, 1)]), ChunkSet::new(), idle(1));
    say(&mut author, MS, 1, Message::Record(shown));
    assert_eq!(author.view().members[0].held, 99);
}

#[test]
fn the_author_gives_its_next_chunks_to_a_member_that_has_run_some() {
    let mut author = member(0, 1, CHUNKS);
    drain(&mut author);
    let first = granted(&say(&mut author, MS, 1, split(5)));
    assert_eq!(first, Some((5, set(&[(99, 100)]))), "its input may take long to arrive");
    let load = Load { chunk_micros: 50_000, ..idle(1) };
    let next = granted(&say(&mut author, MS, 1, Message::Split { ask: 6, taken: Some(5), load }));
    assert_eq!(next, Some((6, set(&[(2, 6)]))), "chunks 0 and 1 are at the author's worker");
}

#[test]
fn only_requested_grants_are_taken() {
    let mut worker = member(1, 1, CHUNKS);
    let author =
        record(0, 2_000, set(&[(0, 100)]), ChunkSet::new(), Load { queued: 100, ..idle(0) });
    let outputs = say(&mut worker, MS, 0, Message::Record(author));
    let ask = requested(&outputs).expect("the member has nothing, and the author has much");
    let refused = [
        (2, Message::Grant { ask, chunks: set(&[(0, 10)]) }),
        (0, Message::Grant { ask: ask + 1, chunks: set(&[(0, 10)]) }),
        (0, Message::Grant { ask, chunks: set(&[(0, 101)]) }),
    ];
    for (number, (from, message)) in refused.into_iter().enumerate() {
        say(&mut worker, MS * 2, from, message);
        assert_eq!(worker.view().rejected, number as u64 + 1);
        assert_eq!(worker.view().members[0].held, 0);
    }
    let outputs = say(&mut worker, MS * 3, 0, Message::Grant { ask, chunks: set(&[(90, 100)]) });
    assert!(
        outputs
            .iter()
            .any(|o| matches!(o, Output::Run(chunks) if chunks.first() == Some(&ChunkIndex(90))))
    );
    let taken = |o: &Output| matches!(o, Output::Send { message: Message::Taken { ask: a }, .. } if *a == ask);
    assert!(outputs.iter().any(taken));
    // A repeated grant is acknowledged again and changes nothing.
    let outputs = say(&mut worker, MS * 4, 0, Message::Grant { ask, chunks: set(&[(90, 100)]) });
    assert!(outputs.iter().any(taken));
    assert_eq!(worker.view().members[0].held, 10);
}

#[test]
fn a_member_compares_with_its_fellows() {
    let mut worker = member(1, 1, CHUNKS);
    let mut compared = 0;
    for round in 1..20 {
        let now = MS * 500 * round;
        // The fellows are heard, so that no digest is sent just to probe them.
        for fellow in [0, 2] {
            let record = record(fellow, u64::from(round), set(&[]), set(&[]), idle(1));
            say(&mut worker, now, fellow, Message::Record(record));
        }
        worker.tick(now);
        let digest = |output: &&Output| matches!(output, Output::Send { to, message: Message::Digest { .. } } if *to == node(2));
        compared += drain(&mut worker).iter().filter(digest).count();
    }
    assert!(compared > 0);
}

#[test]
fn a_hundred_thousand_trivial_chunks_are_run_in_few_outputs() {
    let chunks = 100_000;
    let mut author = member(0, 2, chunks);
    let mut now = Duration::ZERO;
    let mut runs = 0;
    let mut sealed = 0;
    let mut waiting = Vec::new();
    loop {
        let mut collects = Vec::new();
        for output in drain(&mut author) {
            match output {
                Output::Run(chunks) => {
                    runs += 1;
                    waiting.extend(chunks);
                }
                Output::Collect { chunk, worker, .. } => collects.push((chunk, worker)),
                Output::Notice(Notice::Sealed { .. }) => sealed += 1,
                Output::Ended { reason, .. } => {
                    assert_eq!((reason, sealed), (Reason::Done, 100_000));
                    assert!(runs < 400, "{runs} hand-overs to the worker");
                    return;
                }
                _ => {}
            }
        }
        for (chunk, worker) in collects {
            author.handle(now, Input::Collected { chunk, worker, safe: true });
        }
        let results: Vec<_> = waiting.drain(..).map(|chunk| (chunk, right(chunk))).collect();
        let micros = results.len() as u64 * 10;
        now += Duration::from_micros(micros / 2) + Duration::from_micros(1);
        if results.is_empty() {
            now += MS * 10;
        } else {
            author
                .handle(now, Input::Finished { results, cpu_micros: micros, wall_micros: micros });
        }
        author.tick(now);
    }
}

/// Returns a member of a job whose results are checked, and the identifier of its request for work.
fn asking_worker() -> (Member, u64) {
    let config = Config { trust: Trust::Audit, ..config(1, 1, CHUNKS) };
    let mut worker = Member::new(config, Duration::ZERO);
    let author =
        record(0, 2_000, set(&[(0, 100)]), ChunkSet::new(), Load { queued: 100, ..idle(0) });
    let ask = requested(&say(&mut worker, MS, 0, Message::Record(author))).unwrap();
    (worker, ask)
}

#[test]
fn a_member_that_was_served_late_requests_more_at_once() {
    let (mut worker, ask) = asking_worker();
    // The author waits for earlier results, and assigns chunks as soon as they have arrived.
    say(&mut worker, MS * 2, 0, Message::Nothing { ask, load: idle(0) });
    say(&mut worker, MS * 3, 0, Message::Assign { ask, chunks: set(&[(0, 1)]) });
    let results = vec![(ChunkIndex(0), right(ChunkIndex(0)))];
    worker.handle(MS * 9, Input::Finished { results, cpu_micros: 6_000, wall_micros: 6_000 });
    worker.tick(MS * 10);
    assert!(requested(&drain(&mut worker)).is_some(), "the member is idle");
}

#[test]
fn a_repeated_assignment_does_not_hide_a_newer_one() {
    let (mut worker, first) = asking_worker();
    let finish = |worker: &mut Member, at: Duration, chunk: u32| {
        let results = vec![(ChunkIndex(chunk), right(ChunkIndex(chunk)))];
        let done = Input::Finished { results, cpu_micros: 600_000, wall_micros: 600_000 };
        worker.handle(at, done);
        worker.tick(at + MS);
        drain(worker)
    };
    say(&mut worker, MS * 2, 0, Message::Nothing { ask: first, load: idle(0) });
    say(&mut worker, MS * 3, 0, Message::Assign { ask: first, chunks: set(&[(0, 1)]) });
    let second = requested(&finish(&mut worker, MS * 9, 0)).unwrap();
    say(&mut worker, MS * 11, 0, Message::Nothing { ask: second, load: idle(0) });
    say(&mut worker, MS * 11, 0, Message::Assign { ask: second, chunks: set(&[(1, 2)]) });
    let repeated = Message::Assign { ask: first, chunks: set(&[(0, 1)]) };
    say(&mut worker, MS * 12, 0, repeated);
    let taken = finish(&mut worker, MS * 19, 1).into_iter().find_map(|output| match output {
        Output::Send { message: Message::Split { taken, .. }, .. } => Some(taken),
        _ => None,
    });
    assert_eq!(taken, Some(Some(second)), "the author would take the chunks back");
}

#[test]
fn a_grant_of_sealed_chunks_alone_delays_the_next_request() {
    let mut worker = member(1, 1, CHUNKS);
    let author =
        record(0, 2_000, set(&[(0, 100)]), ChunkSet::new(), Load { queued: 100, ..idle(0) });
    let ask = requested(&say(&mut worker, MS, 0, Message::Record(author))).unwrap();
    let chunks = set(&[(0, 10)]);
    let seal = Signed::sign(Seal { job: JOB, term: 0, chunks: chunks.clone() }, &key(100));
    say(&mut worker, MS, 0, Message::Seal(seal));
    let outputs = say(&mut worker, MS * 2, 0, Message::Grant { ask, chunks });
    assert_eq!(requested(&outputs), None);
    worker.tick(MS * 600);
    assert!(requested(&drain(&mut worker)).is_some(), "the member is still idle");
}

/// Returns the chunks that a member hands to its worker.
fn runs(outputs: &[Output]) -> Vec<ChunkIndex> {
    let runs = outputs.iter().filter_map(|output| match output {
        Output::Run(chunks) => Some(chunks.clone()),
        _ => None,
    });
    runs.flatten().collect()
}

#[test]
fn a_member_runs_a_chunk_that_the_author_has_taken_back_and_grants_again() {
    let (mut worker, ask) = asking_worker();
    let chunk = ChunkIndex(0);
    let chunks = set(&[(0, 1)]);
    say(&mut worker, MS * 2, 0, Message::Grant { ask, chunks: chunks.clone() });
    let results = vec![(chunk, right(chunk))];
    worker.handle(MS * 3, Input::Finished { results, cpu_micros: 1, wall_micros: 1 });
    let outputs = say(&mut worker, MS * 4, 0, Message::Refused { chunks: chunks.clone() });
    let ask = requested(&outputs).unwrap();
    assert_eq!(runs(&say(&mut worker, MS * 5, 0, Message::Grant { ask, chunks })), [chunk]);
}

#[test]
fn a_copy_that_the_author_has_ordered_is_not_copied_again() {
    let mut worker = member(1, 1, CHUNKS);
    let results = vec![(ChunkIndex(0), right(ChunkIndex(0)))];
    worker.handle(MS, Input::Finished { results, cpu_micros: 1_000, wall_micros: 1_000 });
    let outputs = say(&mut worker, MS, 0, Message::Assign { ask: 0, chunks: set(&[(1, 2)]) });
    assert_eq!(runs(&outputs), [ChunkIndex(1)]);
    worker.handle(MS, Input::Started { chunk: ChunkIndex(1) });
    let outputs = say(&mut worker, 500 * MS, 2, split(5));
    let refuses = |o: &Output| matches!(o, Output::Send { message: Message::Nothing { .. }, .. });
    assert!(outputs.iter().any(refuses), "{outputs:?}");
}

#[test]
fn the_only_member_gets_a_chunk_again_some_time_after_its_output_could_not_be_fetched() {
    let mut author = author_of(1);
    let chunk = ChunkIndex(0);
    let chunks = set(&[(0, 1)]);
    say(&mut author, MS, 1, results(1, &chunks, right));
    author.handle(MS, Input::Collected { chunk, worker: node(1), safe: false });
    let is_granted = |second: &u64| {
        let at = Duration::from_secs(*second);
        author.tick(at);
        granted(&say(&mut author, at, 1, split(5 + second))).is_some()
    };
    assert_eq!((1..60).find(is_granted), Some(5));
}

#[test]
fn the_former_holder_gets_chunks_back_although_its_record_still_shows_them() {
    let mut worker = member(1, 1, CHUNKS);
    let all = set(&[(0, CHUNKS)]);
    let author = record(0, 2_000, all.clone(), set(&[]), Load { queued: CHUNKS, ..idle(1) });
    let ask = requested(&say(&mut worker, MS, 0, Message::Record(author))).unwrap();
    say(&mut worker, 2 * MS, 0, Message::Grant { ask, chunks: all });
    let (_, back) = granted(&say(&mut worker, 3 * MS, 0, split(5))).unwrap();
    assert_eq!(back, set(&[(50, CHUNKS)]));
}

#[test]
fn a_chunk_that_is_about_to_start_goes_to_no_busy_thief() {
    for (running, is_granted) in [(1, false), (0, true)] {
        let mut author = member(0, 1, 1);
        drain(&mut author);
        let load = Load { running, ..idle(1) };
        let answer = say(&mut author, MS, 1, Message::Split { ask: 5, taken: None, load });
        assert_eq!(granted(&answer).is_some(), is_granted, "{running} running");
    }
}

#[test]
fn a_member_returns_a_waiting_chunk_to_the_author_unless_it_is_about_to_begin_it() {
    let returned_at = |millis: u32| {
        let mut worker = member(1, 1, CHUNKS);
        let record = record(0, 1, set(&[(0, CHUNKS)]), ChunkSet::new(), idle(0));
        let heartbeat = Heartbeat { record, seals: Vec::new(), fellows: 0, is_dispatching: true };
        say(&mut worker, MS, 0, Message::Heartbeat(heartbeat));
        worker.handle(MS, Input::Up(node(0)));
        let ask = requested(&drain(&mut worker)).unwrap();
        say(&mut worker, 51 * MS, 0, Message::Grant { ask, chunks: set(&[(0, 3)]) });
        let results = vec![(ChunkIndex(0), right(ChunkIndex(0)))];
        let micros = 1_000_000;
        let finished = Input::Finished { results, cpu_micros: micros, wall_micros: micros };
        worker.handle(1_100 * MS, finished);
        worker.handle(1_100 * MS, Input::Started { chunk: ChunkIndex(1) });
        granted(&say(&mut worker, millis * MS, 0, split(1))).map(|(_, chunks)| chunks)
    };
    let waiting = Some(set(&[(2, 3)]));
    assert_eq!([1_500, 2_090, 2_500].map(returned_at), [waiting.clone(), None, waiting]);
}
