//! Valid messages about files on demand.

use essaim_jobs::{BlobId, BlobRef, ChunkIndex, FailureKind, FailureNote, JobId, NodeId, encode};
use essaim_os::file::{Attributes, Form, Inode, Lock, Moment};
use essaim_view::changes::{
    Arrival, Base, Changes, Edit, Extents, Manner, New, Premise, Time, Transaction,
};
use essaim_view::reason::{Reason, Text};
use essaim_view::wire::{
    Answer, Content, Fact, Facts, FolderEntry, Inquiry, Offer, Piece, Question, Refusal, Setting,
    Terms, Use, Uses,
};

const FILE: Attributes = Attributes {
    form: Form::File,
    mode: 0o644,
    len: 3,
    modified: Moment(1 << 60),
    changed: Moment(-5),
};

pub fn inquiries() -> Vec<Vec<u8>> {
    let uses = Uses(vec![
        ("/usr".into(), Use::List),
        ("/etc/a".into(), Use::Read(2)),
        ("/tmp".into(), Use::Probe),
    ]);
    let piece = Piece::at("/work/a".as_ref(), FILE, 0);
    let questions = [
        Question::Enter(Some(7), "cat\0a\0".into()),
        Question::Again(uses.clone()),
        Question::Connect,
        Question::Resume(Some(7)),
        Question::Committed(essaim_jobs::JobId([7; 32]), essaim_jobs::ChunkIndex(3)),
        Question::Look("/usr/bin/env".into()),
        Question::Look("/a/./b/../c//d".into()),
        Question::List("/".into()),
        Question::Read(piece.clone()),
        Question::Name(vec![piece.clone()]),
        Question::Fetch { pieces: vec![(piece, BlobId([3; 32]))], shunned: vec![NodeId([4; 32])] },
        Question::Keep(7, uses.clone(), BlobId([5; 32])),
        Question::Used(uses),
    ];
    questions
        .map(|question| {
            encode(&Inquiry {
                job: JobId([1; 32]),
                chunk: ChunkIndex(300),
                question,
                room: 1 << 20,
            })
        })
        .into()
}

pub fn answers() -> Vec<Vec<u8>> {
    let link = FolderEntry {
        attributes: Attributes { form: Form::Link, ..FILE },
        inode: Inode { number: 1 << 40, links: 2, blocks: 8 },
        target: Some("../b".into()),
    };
    let setting = Setting {
        variables: vec![("A".into(), "1".into())],
        own: vec!["/work".into()],
        ..Setting::default()
    };
    let offer =
        |content| Fact::Piece(Offer::plain(Piece::at("/work/a".as_ref(), FILE, 0), content));
    let facts = [
        vec![Fact::Setting(Box::new(setting)), Fact::Entry("/a".into(), None)],
        vec![
            Fact::Terms(Box::new(Terms {
                steady: vec!["/usr".into()],
                account: Some((1_000, 100)),
                ..Terms::default()
            })),
            Fact::Observed,
        ],
        vec![Fact::Listing { folder: "/work".into(), entries: vec![("a".into(), link)] }],
        vec![offer(Content::Bytes("abc".into())), offer(Content::Named(BlobId::of(b"abc")))],
        vec![offer(Content::Unnamed), offer(Content::At(NodeId([4; 32])))],
        vec![Fact::Sieve("/tmp".into(), vec![7, 300])],
    ];
    let answers = facts
        .into_iter()
        .map(|facts| Answer::Ok(Facts(facts)))
        .chain([Err(Refusal::Changed), Err(Refusal::Dropped(Reason::Repeated))]);
    answers.map(|answer| encode(&answer)).collect()
}

pub fn changes() -> Vec<Vec<u8>> {
    let content = Extents { len: 9, data: vec![0..2, 4..5] };
    let entries = [
        New::File { content: content.clone(), mode: 0o600, time: Time::Ago(9) },
        New::Folder { mode: 0o755, time: Time::Set(Moment(7)) },
        New::Link { target: "b".into(), time: Time::Ago(0) },
        New::Moved("/work/b".into()),
        New::Twin("/work/c".into()),
    ];
    let changes = Changes {
        edits: vec![Edit {
            path: "/work/c".into(),
            is_folder: false,
            content: Some(content),
            base: Base::Version(FILE, 2),
            mode: Some(0o644),
            time: None,
        }],
        departures: vec![("/work/b".into(), FILE)],
        arrivals: entries
            .map(|entry| Arrival { path: "/work/a".into(), entry, manner: Manner::Replaces })
            .into(),
        premises: vec![
            ("/work/d".into(), Premise::Entry(None)),
            ("/work".into(), Premise::Names(BlobRef::of(b"d").id)),
        ],
        locks: vec![("/work/lock".into(), Lock { is_of_range: true, is_exclusive: true })],
    };
    let failure = FailureNote::new(FailureKind::Exit, "it has failed", "");
    let all = [
        Transaction { changes, doubt: None, failure: Some(failure), is_long: true },
        Transaction { doubt: Some(Reason::Missed("/data".into())), ..Transaction::default() },
        Transaction {
            doubt: Some(Reason::Local(Text::of("127.0.0.1:80"))),
            ..Transaction::default()
        },
    ];
    all.map(|transaction| encode(&transaction)).into()
}
