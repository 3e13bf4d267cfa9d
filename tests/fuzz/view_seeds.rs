//! Valid messages about files on demand.

use essaim_jobs::{BlobRef, ChunkIndex, JobId, encode};
use essaim_os::file::{Attributes, Form, Moment};
use essaim_view::changes::{Change, Changes, Left, Time};
use essaim_view::wire::{
    Answer, Content, Fact, Facts, FolderEntry, Inquiry, Question, Refusal, Setting, Subject, Use,
};

const FILE: Attributes = Attributes {
    form: Form::File,
    mode: 0o644,
    len: 3,
    modified: Moment(1 << 60),
    changed: Moment(-5),
};

pub fn inquiries() -> Vec<Vec<u8>> {
    let subject = Subject::Step(JobId([1; 32]), ChunkIndex(300));
    let questions = [
        Question::Begin,
        Question::Run,
        Question::Look("/usr/bin/env".into()),
        Question::Look("/a/./b/../c//d".into()),
        Question::List("/".into()),
        Question::Read("/work/a".into(), FILE),
        Question::Used(vec![("/usr".into(), Use::List), ("/etc/a".into(), Use::Read)]),
    ];
    questions.map(|question| encode(&Inquiry { subject, question })).into()
}

pub fn answers() -> Vec<Vec<u8>> {
    let link = FolderEntry {
        attributes: Attributes { form: Form::Link, ..FILE },
        target: Some("../b".into()),
    };
    let setting = Setting {
        variables: vec![("A".into(), "1".into())],
        own: vec!["/work".into()],
        ..Setting::default()
    };
    let facts = [
        vec![Fact::Setting(Box::new(setting)), Fact::Entry("/a".into(), None)],
        vec![Fact::Listing {
            folder: "/work".into(),
            entries: vec![("a".into(), link)],
            is_whole: true,
        }],
        vec![Fact::Content("/work/a".into(), FILE, Content::Inline("abc".into()))],
        vec![Fact::Content("/work/a".into(), FILE, Content::Blob(BlobRef::of(b"abc")))],
        vec![Fact::Software("/usr/bin/env".into()), Fact::Run(BlobRef::of(b"run").id)],
    ];
    let answers =
        facts.into_iter().map(|facts| Answer::Ok(Facts(facts))).chain([Err(Refusal::Changed)]);
    answers.map(|answer| encode(&answer)).collect()
}

pub fn changes() -> Vec<Vec<u8>> {
    let all = [
        None,
        Some(Left::File { mode: 0o600, time: Time::Ago(9) }),
        Some(Left::Folder { mode: 0o755, time: Time::Set(Moment(7)) }),
        Some(Left::Link("b".into())),
        Some(Left::Tail { mode: 0o644 }),
    ];
    let change = |after| Change { path: "/work/a".into(), before: Some(FILE), after };
    all.map(|after| {
        encode(&Changes { changes: vec![change(after)], unsent: vec!["/etc/a".into()] })
    })
    .into()
}
