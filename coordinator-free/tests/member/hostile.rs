//! Tests of members that receive forged, misplaced, too long or too frequent messages.

use std::collections::BTreeSet;
use std::fmt::Debug;

use coordinator_free::message::{Ban, Close, MEMBERS, MESSAGE_BYTES, Record, Seal};
use coordinator_free::{Load, Member, Message, Output, Reason};
use essaim_jobs::{
    ChunkSet, FailureKind, FailureNote, JobId, Keypair, Leaf, Manifest, Receipt, Results, Signable,
    Signed, bounds, decode, encode,
};

use crate::support::{self, CHUNKS, JOB, MS, key, node, say};

/// Returns the member on node `number`, which lends one thread.
fn member(number: u8) -> Member {
    support::member(number, 1, CHUNKS)
}

fn record(seq: u64) -> Record {
    let held = ChunkSet::new();
    Record {
        job: JOB,
        seq,
        group: 0,
        held: held.clone(),
        done: held,
        load: Load::default(),
        leaving: None,
    }
}

/// Returns the signed statement with another signer's name, so that the signature is invalid.
fn as_if<T>(mut signed: Signed<T>, signer: &Keypair) -> Signed<T> {
    signed.signer = signer.public();
    signed
}

#[test]
fn no_statement_passes_for_one_of_another_kind() {
    let domains = [
        Record::DOMAIN,
        Seal::DOMAIN,
        Ban::DOMAIN,
        Close::DOMAIN,
        Receipt::DOMAIN,
        Manifest::DOMAIN,
    ];
    assert_eq!(domains.iter().collect::<BTreeSet<_>>().len(), domains.len(), "{domains:?}");
    // A statement that the author has signed as a seal, with the bytes of a close of a finished
    // job.
    #[derive(serde::Serialize)]
    struct Twin(JobId, u8);
    impl Signable for Twin {
        const DOMAIN: &'static str = Seal::DOMAIN;
    }
    let close: Signed<Close> =
        decode(&encode(&Signed::sign(Twin(JOB, 0), &key(100))), MESSAGE_BYTES).unwrap();
    assert_eq!(close.body, Close { job: JOB, reason: Reason::Done });
    let mut worker = member(1);
    let outputs = say(&mut worker, MS, 2, Message::Close(close));
    assert!(!outputs.iter().any(|output| matches!(output, Output::Ended { .. })), "{outputs:?}");
    assert_eq!(worker.view().rejected, 1);
}

#[test]
fn a_ban_under_a_false_name_is_refused() {
    let mut worker = member(1);
    let ban = || Signed::sign(Ban { job: JOB, node: node(2) }, &key(3));
    for forged in [ban(), as_if(ban(), &key(100))] {
        say(&mut worker, MS, 3, Message::Ban(forged));
    }
    assert_eq!(worker.view().rejected, 2);
    say(&mut worker, MS, 2, Message::Taken { ask: 1 });
    assert_eq!(worker.view().rejected, 2, "the members are not banned");
}

#[test]
fn only_a_member_itself_sets_the_version_of_its_record() {
    let mut worker = member(1);
    let forged = as_if(Signed::sign(record(u64::MAX), &key(3)), &key(1));
    say(&mut worker, MS, 3, Message::Record(forged));
    assert_eq!(worker.view().rejected, 1);
    worker.tick(MS * 5_000);
    let said = std::iter::from_fn(|| worker.poll()).find_map(|output| match output {
        Output::Send { message: Message::Record(record), .. } => Some(record.body.seq),
        _ => None,
    });
    assert!(said.unwrap() < 2_000, "{said:?}");
}

#[test]
fn a_flood_is_cut_off_and_forgiven() {
    let mut worker = member(1);
    say(&mut worker, MS, 2, Message::Record(Signed::sign(record(1), &key(2))));
    for _ in 0..10_000 {
        say(&mut worker, MS, 2, Message::Taken { ask: 1 });
    }
    let refused = worker.view().rejected;
    assert!(refused > 5_000, "{refused} of 10,000 messages at once were refused");
    say(&mut worker, MS, 3, Message::Record(Signed::sign(record(1), &key(3))));
    assert_eq!(worker.view().rejected, refused, "messages of others are accepted");
    say(&mut worker, MS * 2_000, 2, Message::Taken { ask: 1 });
    assert_eq!(worker.view().rejected, refused, "so are later messages of the same sender");
}

#[test]
fn the_rate_of_answers_to_digests_is_limited() {
    let mut worker = member(1);
    say(&mut worker, MS, 2, Message::Record(Signed::sign(record(1), &key(2))));
    let digest = || Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() };
    let mut answers = 0;
    for ms in 1..=1_000 {
        let outputs = say(&mut worker, MS * ms, 2, digest());
        answers += outputs
            .iter()
            .filter(|o| matches!(o, Output::Send { message: Message::Ledger { .. }, .. }))
            .count();
    }
    assert!((1..=6).contains(&answers), "{answers} answers to 1,000 digests in a second");
}

#[test]
fn a_member_that_lacks_bans_receives_them() {
    let mut worker = member(1);
    say(&mut worker, MS, 0, Message::Ban(Signed::sign(Ban { job: JOB, node: node(3) }, &key(100))));
    say(&mut worker, MS, 2, Message::Record(Signed::sign(record(1), &key(2))));
    let outputs = say(
        &mut worker,
        MS,
        2,
        Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() },
    );
    let ledger = outputs.into_iter().find_map(|output| match output {
        Output::Send { message: message @ Message::Ledger { .. }, .. } => Some(message),
        _ => None,
    });
    let mut other = member(2);
    say(&mut other, MS, 1, ledger.unwrap());
    say(&mut other, MS, 3, Message::Taken { ask: 1 });
    assert_eq!(other.view().rejected, 1, "node 3 is banned here too");
}

/// Checks that messages beyond the limits on their length and their number of members are rejected.
#[test]
fn a_message_beyond_its_bounds_does_not_decode() {
    fn judge<T: serde::Serialize + serde::de::DeserializeOwned + Debug>(
        what: &str,
        fits: &T,
        beyond: &T,
    ) {
        assert!(decode::<T>(&encode(fits), MESSAGE_BYTES).is_ok(), "{what}: at the limit");
        assert!(decode::<T>(&encode(beyond), MESSAGE_BYTES).is_err(), "{what}: beyond the limit");
    }
    let digest =
        |n| Message::Digest { term: 0, sealed: 0, banned: 0, records: vec![([1; 8], 1); n] };
    judge("records of a digest", &digest(MEMBERS), &digest(MEMBERS + 1));
    let seal = Seal { job: JOB, term: 0, chunks: ChunkSet::new() };
    let ban = Ban { job: JOB, node: node(1) };
    let seal = Signed::sign(seal, &key(100));
    let ban = Signed::sign(ban, &key(100));
    let own = Signed::sign(record(1), &key(1));
    let ledger = |seals: usize, bans: usize, records: usize| Message::Ledger {
        seals: vec![seal.clone(); seals],
        bans: vec![ban.clone(); bans],
        records: vec![own.clone(); records],
    };
    judge("seals of a ledger", &ledger(MEMBERS, 0, 0), &ledger(MEMBERS + 1, 0, 0));
    judge("bans of a ledger", &ledger(0, MEMBERS, 0), &ledger(0, MEMBERS + 1, 0));
    judge("records of a ledger", &ledger(0, 0, MEMBERS), &ledger(0, 0, MEMBERS + 1));
    let results = |leaves: usize, engine: usize| {
        let chunks = (0..leaves as u32).into();
        let receipt =
            Receipt { job: JOB, chunks, root: [0; 32], engine: "e".repeat(engine), cpu_micros: 0 };
        let leaves = vec![Leaf::Inline(bytes::Bytes::new()); leaves];
        Message::Results(Results { receipt: Signed::sign(receipt, &key(1)), leaves })
    };
    judge("leaves", &results(bounds::LEAVES, 0), &results(bounds::LEAVES + 1, 0));
    judge("an engine", &results(0, bounds::ENGINE_BYTES), &results(0, bounds::ENGINE_BYTES + 1));
    let failed = |message, hint| {
        let note = FailureNote::new(FailureKind::Worker, "", "");
        Leaf::Failed(FailureNote { message: "f".repeat(message), hint: "h".repeat(hint), ..note })
    };
    let message = bounds::FAILURE_MESSAGE_BYTES;
    let hint = bounds::HINT_BYTES;
    judge("a failure's message", &failed(message, 0), &failed(message + 1, 0));
    judge("a failure's hint", &failed(0, hint), &failed(0, hint + 1));
}
