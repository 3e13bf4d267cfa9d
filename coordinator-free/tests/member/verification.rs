//! Tests of the verification of results: which ones count, are checked, and are accepted.

use std::time::Duration;

use coordinator_free::message::{Ban, DISTRUSTED};
use coordinator_free::{Config, Input, Load, Member, Message, Notice, Output, Reason};
use essaim_jobs::{
    ChunkIndex, ChunkSet, FailureKind, FailureNote, Keypair, Leaf, NodeId, Receipt, Results,
    Signed, Trust,
};

use super::support::{
    CHUNKS, JOB, MS, config, drain, granted, idle, key, member, node, record, results, right, say,
    set, split, trap, wrong,
};

/// Returns the member on the author's node, for a job whose results are checked.
pub fn checking(trust: Trust, copies: u8, threads: u16, chunks: u32) -> Member {
    Member::new(Config { trust, copies, ..config(0, threads, chunks) }, Duration::ZERO)
}

/// Lets member `number` request work from the author and accept the granted chunks. Returns these
/// chunks.
pub fn take(author: &mut Member, number: u8, ask: u64) -> ChunkSet {
    take_by(author, number, split(ask))
}

/// Does the same as [`take`], with the given request.
pub fn take_by(author: &mut Member, number: u8, request: Message) -> ChunkSet {
    let Some((ask, chunks)) = granted(&say(author, MS, number, request)) else {
        return ChunkSet::new();
    };
    say(author, MS, number, Message::Taken { ask });
    chunks
}

/// Returns a request for work from a member that runs a chunk in 100 µs.
fn fast_split(ask: u64) -> Message {
    Message::Split { ask, taken: None, load: Load { chunk_micros: 100, ..idle(1) } }
}

pub fn collected(outputs: &[Output]) -> Vec<(ChunkIndex, NodeId)> {
    let collects = outputs.iter().filter_map(|output| match output {
        Output::Collect { chunk, worker, .. } => Some((*chunk, *worker)),
        _ => None,
    });
    collects.collect()
}

/// Returns the chunks that the author assigns as checks of a result, each with the chosen member.
pub fn checks(outputs: &[Output]) -> Vec<(ChunkIndex, NodeId)> {
    let checks = outputs.iter().flat_map(|output| match output {
        Output::Send { to, message: Message::Assign { ask: 0, chunks } } => {
            chunks.iter().map(|chunk| (chunk, *to)).collect()
        }
        _ => Vec::new(),
    });
    checks.collect()
}

/// Returns the chunks that the author's own node is to run.
pub fn own_runs(outputs: &[Output]) -> Vec<ChunkIndex> {
    outputs
        .iter()
        .flat_map(
            |output| if let Output::Run(chunks) = output { chunks.clone() } else { Vec::new() },
        )
        .collect()
}

pub fn number_of(node_id: NodeId) -> u8 {
    (0..100).find(|number| node(*number) == node_id).expect("one of the test's nodes")
}

/// Lets the author's own node finish a chunk at the given time.
pub fn finish(author: &mut Member, at: Duration, chunk: ChunkIndex, leaf: Leaf) -> Vec<Output> {
    let results = vec![(chunk, leaf)];
    author.handle(at, Input::Finished { results, cpu_micros: 1, wall_micros: 1 });
    author.tick(at + 100 * MS);
    drain(author)
}

#[test]
fn a_chunk_is_sealed_when_its_output_is_safe() {
    let mut author = member(0, 0, 1);
    drain(&mut author);
    let outputs = say(&mut author, MS, 1, results(1, &set(&[(0, 1)]), right));
    assert!(matches!(outputs[..], [Output::Collect { chunk: ChunkIndex(0), .. }]), "{outputs:?}");
    assert!(
        say(&mut author, MS, 2, results(2, &set(&[(0, 1)]), right)).is_empty(),
        "a second result changes nothing"
    );
    author.handle(MS, Input::Collected { chunk: ChunkIndex(0), worker: node(1), safe: true });
    let outputs = drain(&mut author);
    assert!(outputs.iter().any(
        |o| matches!(o, Output::Notice(Notice::Sealed { chunk: ChunkIndex(0), worker }) if *worker == node(1))
    ));
    assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Done, .. })));
}

#[test]
fn only_a_member_that_was_given_a_chunk_may_answer() {
    for (trust, copies) in [(Trust::Audit, 1), (Trust::Quorum, 1), (Trust::Own, 2)] {
        let mut author = checking(trust, copies, 0, CHUNKS);
        let all = set(&[(0, CHUNKS)]);
        let failed = |_| Leaf::Failed(FailureNote::new(FailureKind::Trap, "no", ""));
        for (number, message) in [(1, results(1, &all, wrong)), (2, results(2, &all, failed))] {
            let outputs = say(&mut author, MS, number, message);
            assert!(
                matches!(outputs[..], [Output::Send { message: Message::Refused { .. }, .. }]),
                "{outputs:?}"
            );
        }
        assert_eq!(author.view().rejected, 2);
        let chunks = take(&mut author, 3, 5);
        assert!(
            !chunks.is_empty() && chunks.len() <= 4,
            "a newcomer gets a few chunks: {chunks:?}"
        );
    }
}

#[test]
fn the_first_results_of_a_newcomer_are_held_back_and_checked_by_others() {
    let mut author = checking(Trust::Audit, 1, 0, CHUNKS);
    let mine = take(&mut author, 1, 5);
    let other = take(&mut author, 2, 5);
    assert!(!mine.is_empty() && !other.is_empty() && mine.intersection(&other).is_empty());
    let outputs = say(&mut author, MS, 1, results(1, &mine, right));
    assert_eq!(collected(&outputs), [], "nobody has confirmed them");
    let asked = checks(&outputs);
    assert!(!asked.is_empty() && asked.iter().all(|(_, checker)| *checker == node(2)), "{asked:?}");
    assert_eq!(author.view().checks.held, mine.len());
}

#[test]
fn a_result_that_is_only_being_stored_is_not_held_back() {
    let mut author = checking(Trust::Audit, 1, 1, CHUNKS);
    drain(&mut author);
    let first = ChunkIndex(0);
    let outputs = finish(&mut author, MS, first, right(first));
    assert_eq!(collected(&outputs), [(first, node(0))]);
    assert_eq!(author.view().checks.held, 0);
}

#[test]
fn a_required_number_of_copies_is_that_number_of_members() {
    let mut author = checking(Trust::Own, 2, 0, 1);
    let chunks = take(&mut author, 1, 5);
    say(&mut author, MS, 2, split(5));
    let first = say(&mut author, MS, 1, results(1, &chunks, right));
    assert_eq!(collected(&first), [], "one vote is not enough");
    assert_eq!(checks(&first), [(ChunkIndex(0), node(2))]);
    let again = say(&mut author, MS, 1, results(1, &chunks, right));
    assert_eq!(collected(&again), [], "the same member has one vote");
    let second = say(&mut author, MS, 2, results(2, &chunks, right));
    let (chunk, worker) = collected(&second)[0];
    author.handle(MS, Input::Collected { chunk, worker, safe: true });
    let outputs = drain(&mut author);
    assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Done, .. })));
}

#[test]
fn an_output_comes_with_the_report_of_its_own_worker() {
    let mut author = checking(Trust::Own, 2, 0, 1);
    let chunks = take(&mut author, 1, 5);
    say(&mut author, MS, 2, split(5));
    say(&mut author, MS, 1, results(1, &chunks, right));
    // Member 3 was not asked, and names another engine.
    let leaves = vec![right(ChunkIndex(0))];
    let receipt = Receipt {
        job: JOB,
        chunks: chunks.clone(),
        root: Receipt::root(&leaves),
        engine: "other".into(),
        cpu_micros: 1 << 20,
    };
    let claim = Results { receipt: Signed::sign(receipt, &key(3)), leaves };
    say(&mut author, MS, 3, Message::Results(claim));
    let outputs = say(&mut author, MS, 2, results(2, &chunks, right));
    let reports = outputs.iter().filter_map(|output| match output {
        Output::Collect { run, .. } => Some((&*run.engine, run.cpu_micros)),
        _ => None,
    });
    assert_eq!(reports.collect::<Vec<_>>(), [("test", 1)]);
}

/// Lets members 1 to 5 run chunks for the author. Member 1 gives the results of `lie`. Nobody else
/// answers the chunk `ignored`.
fn run_with_liar(
    author: &mut Member,
    lie: impl Fn(ChunkIndex) -> Leaf,
    ignored: Option<ChunkIndex>,
) -> Vec<Output> {
    let mut outputs = Vec::new();
    let mut answers = Vec::<(u8, ChunkSet)>::new();
    for ask in 1..401 {
        answers.extend((1..6).map(|number| (number, take(author, number, ask))));
        for (number, mut chunks) in std::mem::take(&mut answers) {
            if let Some(ignored) = ignored.filter(|chunk| number > 1 && chunks.contains(*chunk)) {
                chunks.remove(ignored.0..ignored.0 + 1);
            }
            if chunks.is_empty() {
                continue;
            }
            let leaf = |chunk| if number == 1 { lie(chunk) } else { right(chunk) };
            let more = say(author, MS, number, results(number, &chunks, leaf));
            answers.extend(
                checks(&more).iter().map(|(chunk, to)| (number_of(*to), ChunkSet::of(*chunk))),
            );
            for output in &more {
                // A request that has had to wait is answered later.
                if let Output::Send { to, message: Message::Assign { ask: ask @ 1.., chunks } } =
                    output
                {
                    author.handle(
                        MS,
                        Input::Message { from: *to, message: Message::Taken { ask: *ask } },
                    );
                    answers.push((number_of(*to), chunks.clone()));
                }
            }
            for (chunk, worker) in collected(&more) {
                assert_ne!(worker, node(1), "the output is wrong");
                author.handle(MS, Input::Collected { chunk, worker, safe: true });
            }
            outputs.extend(more);
            outputs.extend(drain(author));
        }
    }
    outputs
}

#[test]
fn a_member_that_lies_again_and_again_is_banned_and_its_chunks_are_run_again() {
    let mut author = checking(Trust::Quorum, 1, 0, 40);
    let outputs = run_with_liar(&mut author, wrong, None);
    let ban = outputs.iter().find_map(|output| match output {
        Output::Gossip(Message::Ban(ban)) => Some(ban.clone()),
        _ => None,
    });
    let ban = ban.expect("the member is banned");
    assert_eq!(ban.body.node, node(1));
    // At other members the banned one counts as dead too.
    let mut worker = member(2, 1, 40);
    say(&mut worker, MS, 0, Message::Ban(ban));
    let before = worker.view().rejected;
    say(&mut worker, MS, 1, split(1));
    assert_eq!(worker.view().rejected, before + 1);
    let forged = Signed::sign(Ban { job: JOB, node: node(3) }, &key(3));
    say(&mut worker, MS, 3, Message::Ban(forged));
    assert_eq!(worker.view().rejected, before + 2);
}

#[test]
fn a_reported_failure_is_not_blamed_if_only_strangers_have_run_the_chunk() {
    let mut author = checking(Trust::Quorum, 1, 0, 40);
    let outputs = run_with_liar(&mut author, trap, None);
    let blames = |output: &Output| {
        matches!(output, Output::Notice(Notice::Outvoted { .. }) | Output::Gossip(Message::Ban(_)))
    };
    assert!(!outputs.iter().any(blames), "{outputs:?}");
    assert!(collected(&outputs).len() > 20, "the other members run the chunks");
}

#[test]
fn the_word_of_a_banned_member_alone_gives_up_no_chunk() {
    let mut author = checking(Trust::Quorum, 1, 0, 40);
    let lied_about = ChunkIndex(0);
    let note = FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, "no", "") };
    let lie = |chunk| if chunk == lied_about { Leaf::Failed(note.clone()) } else { wrong(chunk) };
    let outputs = run_with_liar(&mut author, lie, Some(lied_about));
    assert!(outputs.iter().any(|output| matches!(output, Output::Gossip(Message::Ban(_)))));
    let failed = outputs.iter().find_map(|output| match output {
        Output::Notice(Notice::Failed { chunk, worker, .. }) => Some((*chunk, *worker)),
        _ => None,
    });
    assert_eq!(failed, Some((lied_about, node(1))));
    // The other members fall silent.
    for seconds in 1..200 {
        author.tick(Duration::from_secs(seconds));
    }
    let ended = |output: &Output| matches!(output, Output::Gossip(Message::Close(_)));
    assert!(!drain(&mut author).iter().any(ended), "the chunk has failed at no honest member");
}

#[test]
fn a_check_of_a_chunk_that_was_run_before_is_answered_by_its_result() {
    let config = Config { trust: Trust::Audit, ..config(1, 1, 2) };
    let mut worker = Member::new(config, Duration::ZERO);
    say(&mut worker, MS, 0, Message::Record(record(0, 9, set(&[(0, 2)]), set(&[]), idle(0))));
    let check = set(&[(1, 2)]);
    let outputs = say(&mut worker, 2 * MS, 0, Message::Assign { ask: 0, chunks: check.clone() });
    assert_eq!(own_runs(&outputs), [ChunkIndex(1)]);
    let results = vec![(ChunkIndex(1), right(ChunkIndex(1)))];
    worker.handle(3 * MS, Input::Finished { results, cpu_micros: 1, wall_micros: 1 });
    drain(&mut worker);
    say(&mut worker, 4 * MS, 0, Message::Counted { chunks: check.clone() });
    // The author has lost what it had counted.
    let outputs = say(&mut worker, 5 * MS, 0, Message::Assign { ask: 0, chunks: check });
    let again =
        |output: &Output| matches!(output, Output::Send { message: Message::Results(_), .. });
    assert!(outputs.iter().any(again), "{outputs:?}");
    let unasked = say(&mut worker, 6 * MS, 2, Message::Assign { ask: 0, chunks: set(&[(0, 1)]) });
    assert_eq!(own_runs(&unasked), [], "only the author assigns chunks");
}

#[test]
fn a_distrusted_member_gets_no_chunks_and_no_vote() {
    let liars = vec![node(1), node(0)];
    let mut author =
        Member::new(Config { distrusted: liars, ..config(0, 0, CHUNKS) }, Duration::ZERO);
    let told = |output: &Output| matches!(output, Output::Gossip(Message::Ban(ban)) if ban.body.node == node(1));
    let outputs = drain(&mut author);
    assert_eq!(
        outputs.iter().filter(|output| told(output)).count(),
        1,
        "the ban is sent to everyone"
    );
    assert!(
        !outputs.iter().any(|output| matches!(output, Output::Notice(_))),
        "the user is not told"
    );
    assert_eq!(author.ledger().bans().len(), 1, "an author does not ban itself");

    let chunks = set(&[(0, 5)]);
    for message in [split(5), results(1, &chunks, right)] {
        let rejected = author.view().rejected;
        let outputs = say(&mut author, MS, 1, message);
        assert_eq!(granted(&outputs), None);
        assert!(
            !outputs.iter().any(|output| matches!(output, Output::Collect { .. })),
            "its result does not count"
        );
        assert_eq!(author.view().rejected, rejected + 1);
    }
    assert!(granted(&say(&mut author, 2 * MS, 2, split(6))).is_some(), "other members get chunks");

    // A member that joins later learns of the ban, and gives no chunks either.
    let digest = Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() };
    let answers = say(&mut author, 3 * MS, 3, digest);
    let is_ledger = |output: &Output| matches!(output, Output::Send { message: Message::Ledger { bans, .. }, .. } if bans.len() == 1);
    let Some(Output::Send { message, .. }) = answers.into_iter().find(is_ledger) else {
        panic!("no ban in the answer")
    };
    let mut other = member(3, 1, CHUNKS);
    say(&mut other, MS, 0, message);
    assert_eq!(granted(&say(&mut other, 2 * MS, 1, split(7))), None);
    assert_eq!(other.view().rejected, 1);
}

#[test]
fn an_author_ignores_all_known_liars_and_announces_some() {
    let key = |n: u16| {
        let mut seed = [7; 32];
        seed[..2].copy_from_slice(&n.to_le_bytes());
        NodeId(Keypair::from_seed(&seed).public())
    };
    let distrusted = (0..1_000).map(key).chain([node(1)]).collect();
    let config = Config { trust: Trust::Audit, distrusted, ..config(0, 0, CHUNKS) };
    let mut author = Member::new(config, Duration::ZERO);
    drain(&mut author);
    assert_eq!(author.ledger().bans().len(), DISTRUSTED);
    assert!(!author.ledger().bans().contains_key(&node(1)));
    assert_eq!(granted(&say(&mut author, MS, 1, split(5))), None);
    assert_eq!(author.view().rejected, 1);
    assert!(granted(&say(&mut author, MS, 2, split(5))).is_some(), "an honest member");
}

#[test]
fn claims_do_not_raise_the_number_of_chunks_that_a_newcomer_gets() {
    let given = |load: Load| {
        let mut author = checking(Trust::Audit, 1, 0, 100_000);
        let outputs = say(&mut author, MS, 1, Message::Split { ask: 1, taken: None, load });
        granted(&outputs).map_or(0, |(_, chunks)| chunks.len())
    };
    let boast = Load { threads: 4_096, chunk_micros: 1, ..Load::default() };
    assert!(given(boast) <= 4 * 8, "{} chunks for a claim", given(boast));
}

#[test]
fn a_result_that_nobody_can_check_is_never_believed_and_fails_the_job() {
    for (trust, is_other_connected, seconds) in [
        (Trust::Audit, false, 10..13),
        (Trust::Audit, true, 60..73),
        (Trust::Quorum, false, 10..13),
    ] {
        let mut author = checking(trust, 1, 0, 1);
        if is_other_connected {
            author.handle(MS, Input::Up(node(2)));
        }
        let chunks = take(&mut author, 1, 1);
        let mut outputs = say(&mut author, MS, 1, results(1, &chunks, right));
        let failed_at = (1..100).find(|second| {
            let at = Duration::from_secs(*second);
            outputs.extend(say(&mut author, at, 1, split(second + 1)));
            author.tick(at);
            outputs.extend(drain(&mut author));
            is_refused(&outputs)
        });
        assert!(failed_at.is_some_and(|second| seconds.contains(&second)), "{failed_at:?}");
    }
}

/// True if the job has failed because nobody could check a result, and has accepted none.
fn is_refused(outputs: &[Output]) -> bool {
    let is_told = |output: &Output| match output {
        Output::Notice(Notice::Failed { note, retried: false, .. }) => {
            note.hint.contains("--cpus 1")
        }
        _ => false,
    };
    let is_end = |output: &Output| matches!(output, Output::Ended { reason: Reason::Failed, .. });
    outputs.iter().any(is_told) && outputs.iter().any(is_end) && collected(outputs).is_empty()
}

/// Lets members 1 and 2 contradict each other in a job of one chunk, while member 3 stays and
/// answers nothing. Returns the second at which the job moves on, and the outputs of that second.
fn dispute_without_a_judge(credible: Vec<(NodeId, u32)>) -> (u64, Vec<Output>) {
    let config = Config { trust: Trust::Quorum, credible, ..config(0, 0, 1) };
    let mut author = Member::new(config, Duration::ZERO);
    let chunks = take(&mut author, 1, 1);
    take(&mut author, 2, 1);
    say(&mut author, 2 * MS, 1, results(1, &chunks, wrong));
    say(&mut author, 3 * MS, 2, results(2, &chunks, right));
    for second in 1..200 {
        let at = Duration::from_secs(second);
        for number in 1..=3 {
            let record = record(number, second, set(&[]), set(&[]), idle(1));
            author.handle(
                at,
                Input::Message { from: node(number), message: Message::Record(record) },
            );
        }
        author.tick(at);
        let outputs = drain(&mut author);
        if outputs.iter().any(|o| matches!(o, Output::Collect { .. } | Output::Ended { .. })) {
            return (second, outputs);
        }
    }
    panic!("the job waits for ever");
}

#[test]
fn a_contradicted_result_waits_a_minute_for_a_third_one() {
    let (second, outputs) = dispute_without_a_judge(vec![(node(2), 10)]);
    assert!(second >= 60, "{second}");
    assert!(is_refused(&outputs), "credibility alone decides nothing: {outputs:?}");
}

#[test]
fn chance_does_not_choose_between_two_results_of_equal_weight() {
    let (_, outputs) = dispute_without_a_judge(Vec::new());
    let is_told = |output: &Output| matches!(output, Output::Notice(Notice::Disagreement { .. }));
    assert!(outputs.iter().any(is_told) && collected(&outputs).is_empty(), "{outputs:?}");
}

#[test]
fn a_share_takes_no_longer_than_the_job_has_lasted_nor_than_half_a_second() {
    let share = |at| {
        let mut author = checking(Trust::Audit, 1, 0, 400);
        author.handle(at, Input::Origin { peer: node(1), place: None, is_own: true });
        let load = Load { chunk_micros: 10_000, ..idle(1) };
        let outputs = say(&mut author, at, 1, Message::Split { ask: 1, taken: None, load });
        granted(&outputs).unwrap().1.len()
    };
    assert_eq!([MS, 500 * MS, 10_000 * MS].map(share), [10, 50, 50]);
}

#[test]
fn even_a_credible_member_has_a_limited_number_of_unproven_chunks() {
    let credible = vec![(node(1), 1_000)];
    let config = Config { trust: Trust::Audit, credible, ..config(0, 0, 60_000) };
    let mut author = Member::new(config, Duration::ZERO);
    let chunks = take(&mut author, 1, 1);
    say(&mut author, MS * 2, 1, results(1, &chunks, right));
    let mut given = 0;
    for ask in 2..2_000 {
        let at = Duration::from_secs(2);
        author.tick(at);
        if let Some((ask, chunks)) = granted(&say(&mut author, at, 1, fast_split(ask))) {
            say(&mut author, at, 1, Message::Taken { ask });
            given += chunks.len();
        }
    }
    assert!((100..10_000).contains(&given), "{given}");
}

#[test]
fn no_result_is_believed_unchecked_while_another_member_still_answers() {
    let credible = vec![(node(1), 1_000)];
    let config = Config { trust: Trust::Quorum, credible, ..config(0, 0, 10_000) };
    let mut author = Member::new(config, Duration::ZERO);
    say(&mut author, MS, 2, Message::Record(record(2, 9, set(&[]), set(&[]), idle(1))));
    let mut mine = take_by(&mut author, 1, fast_split(1));
    let ignored = mine.first().unwrap();
    let mut outputs = Vec::new();
    let mut requests = 0;
    for second in 1..600 {
        let at = Duration::from_secs(second);
        // Member 2 answers each check at once, except those of one chunk.
        for (chunk, _) in checks(&std::mem::take(&mut outputs)) {
            requests += u32::from(chunk == ignored);
            if chunk != ignored {
                outputs.extend(say(&mut author, at, 2, results(2, &ChunkSet::of(chunk), right)));
            }
        }
        if mine.is_empty() {
            mine = take_by(&mut author, 1, fast_split(second + 1));
        }
        outputs.extend(say(&mut author, at, 1, results(1, &mine.take_front(1), right)));
        author.tick(at);
        outputs.extend(drain(&mut author));
        assert!(collected(&outputs).iter().all(|(chunk, _)| *chunk != ignored), "after {second} s");
    }
    assert!(requests > 5, "the author has not run out of attempts: {requests}");
}

#[test]
fn idle_members_get_no_more_checks_than_members_that_work() {
    let credible = vec![(node(1), 1_000)];
    let config = Config { trust: Trust::Quorum, credible, ..config(0, 0, 10_000) };
    let mut author = Member::new(config, Duration::ZERO);
    assert!(!take(&mut author, 2, 1).is_empty(), "member 2 works");
    say(&mut author, MS, 3, Message::Record(record(3, 9, set(&[]), set(&[]), idle(1))));
    let mut asked = [0; 4];
    for ask in 1..3 {
        for chunk in take_by(&mut author, 1, fast_split(ask)).iter().take(300) {
            let answer = |number| results(number, &ChunkSet::of(chunk), right);
            let outputs = say(&mut author, MS, 1, answer(1));
            for (_, checker) in checks(&outputs) {
                let checker = number_of(checker);
                asked[usize::from(checker)] += 1;
                say(&mut author, MS, checker, answer(checker));
            }
        }
    }
    assert!(asked[2] > 50 && asked[3] < 2 * asked[2], "{asked:?}");
}

#[test]
fn only_a_failure_on_every_machine_outweighs_a_result() {
    for is_everywhere in [false, true] {
        let config =
            Config { trust: Trust::Audit, credible: vec![(node(1), 1_000)], ..config(0, 0, 1) };
        let mut author = Member::new(config, Duration::ZERO);
        let note = FailureNote::new(FailureKind::Trap, "no", "");
        let failed = |_| Leaf::Failed(FailureNote { deterministic: is_everywhere, ..note.clone() });
        let chunk = take(&mut author, 1, 1);
        say(&mut author, MS, 1, results(1, &chunk, failed));
        assert_eq!(take(&mut author, 2, 1), chunk, "another member retries the chunk");
        let mut outputs = say(&mut author, MS, 2, results(2, &chunk, right));
        // The author's node runs nothing, and no member is left that could check the result.
        for second in 1..30 {
            author.tick(Duration::from_secs(second));
            outputs.extend(drain(&mut author));
        }
        let is_outweighed = author.chunk(chunk.first().unwrap()).unwrap().voices.is_empty();
        assert_eq!((is_outweighed, collected(&outputs)), (is_everywhere, Vec::new()));
    }
}
