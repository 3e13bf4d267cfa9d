//! Test that no message from a peer can name a blob that is too long. A node reserves memory and
//! disk space for a blob before the first byte arrives, so the length must be limited.
//!
//! [`lengths`] names every field of every message. A new field does not compile before somebody has
//! decided here if it is the length of a blob.

use std::fmt::Debug;

use bytes::Bytes;
use coordinator_free::message::{Heartbeat, Message};
use essaim_jobs::step::{Preview, StepEntry};
use essaim_jobs::tree::TreeRef;
use essaim_jobs::{
    BlobId, BlobRef, ChunkInput, Leaf, Manifest, Mount, Page, Receipt, Results, Signed, WireError,
    bounds, decode, encode,
};
use essaim_node::wire::{Announcement, AuthorLocation, Collected, Direct, Ownership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::seeds::{self, JOB};

type Lengths<'a> = Vec<&'a mut u64>;

/// Returns the lengths of all blobs that a direct message names.
fn lengths(message: &mut Direct) -> Lengths<'_> {
    match message {
        Direct::Announce(announcement) => {
            let Announcement { manifest, location } = &mut **announcement;
            let mut lengths = of_manifest(&mut manifest.body);
            let AuthorLocation {
                job: _,
                node: _,
                addresses: _,
                term: _,
                seq: _,
                left: _,
                until_ms: _,
                collected,
                invitation: _,
            } = &mut location.body;
            lengths.extend(collected.iter_mut().map(of_blob));
            lengths
        }
        Direct::Keep { job: _, number: _, blobs } => blobs.iter_mut().map(of_blob).collect(),
        Direct::Kept { job: _, number: _, without: _ }
        | Direct::Standby { job: _, reason: _, message: _, hint: _ }
        | Direct::Fellows { job: _, fellows: _ }
        | Direct::Watch { job: _ }
        | Direct::Tallied { job: _, tally: _ }
        | Direct::Logs { job: _, excerpts: _ }
        | Direct::Brought { job: _, chunk: _, output: _ }
        | Direct::Stepping { job: _, chunk: _, pieces: _ }
        | Direct::Owner(Signed { body: Ownership { swarm: _, node: _ }, .. }) => Vec::new(),
        Direct::Member { job: _, message } => of_member(message),
        Direct::Step { job: _, chunk: _, entry } => of_step(entry),
        Direct::Made { job: _, chunk: _, preview } => {
            let Preview { output, head: _, tail: _ } = preview;
            vec![of_blob(output)]
        }
    }
}

fn of_blob(BlobRef { id: _, len }: &mut BlobRef) -> &mut u64 {
    len
}

fn of_manifest(manifest: &mut Manifest) -> Lengths<'_> {
    let Manifest { description, code, pages, .. } = manifest;
    let data = description.data.iter_mut().map(|Mount { kind: _, blob }| blob);
    [code].into_iter().chain(data).chain(pages).map(of_blob).collect()
}

fn of_member(message: &mut Message) -> Lengths<'_> {
    match message {
        Message::Results(results) | Message::Deposit(results) => {
            let Results { receipt, leaves } = results;
            let Receipt { job: _, chunks: _, root: _, engine: _, cpu_micros: _ } = &receipt.body;
            leaves.iter_mut().filter_map(of_leaf).collect()
        }
        Message::Record(_)
        | Message::Seal(_)
        | Message::Ban(_)
        | Message::Close(_)
        | Message::Digest { term: _, sealed: _, banned: _, records: _ }
        | Message::Ledger { seals: _, bans: _, records: _ }
        | Message::Split { ask: _, taken: _, load: _ }
        | Message::Grant { ask: _, chunks: _ }
        | Message::Assign { ask: _, chunks: _ }
        | Message::Taken { ask: _ }
        | Message::Duplicate { ask: _, chunks: _ }
        | Message::Nothing { ask: _, load: _ }
        | Message::Look
        | Message::Heartbeat(Heartbeat { record: _, seals: _, fellows: _, is_dispatching: _ })
        | Message::Report(_)
        | Message::Contacts { contacts: _ }
        | Message::Place { group: _, contacts: _ }
        | Message::Counted { chunks: _ }
        | Message::Abandon { chunks: _ }
        | Message::Refused { chunks: _ } => Vec::new(),
    }
}

fn of_leaf(leaf: &mut Leaf) -> Option<&mut u64> {
    match leaf {
        Leaf::Blob(blob) => Some(of_blob(blob)),
        Leaf::Inline(_) | Leaf::Failed(_) => None,
    }
}

fn of_page(Page(inputs): &mut Page) -> Lengths<'_> {
    of_inputs(inputs)
}

fn of_step(entry: &mut StepEntry) -> Lengths<'_> {
    let StepEntry { step: _, input, tree: TreeRef { tree, blobs: _, bytes: _ } } = entry;
    of_inputs([input, tree])
}

fn of_inputs<'a>(inputs: impl IntoIterator<Item = &'a mut ChunkInput>) -> Lengths<'a> {
    let blobs = inputs.into_iter().filter_map(|input| match input {
        ChunkInput::Blob(blob) | ChunkInput::File { name: _, blob } => Some(blob),
        ChunkInput::Inline(_) => None,
    });
    blobs.map(of_blob).collect()
}

fn of_list(Collected(bundles): &mut Collected) -> Lengths<'_> {
    bundles.iter_mut().map(of_blob).collect()
}

/// Sets each length in a message to one byte more than the maximum, and checks that the message is
/// refused. Returns the number of lengths.
fn check<T>(message: &T, lengths: impl Fn(&mut T) -> Lengths<'_>) -> usize
where
    T: Clone + Debug + PartialEq + Serialize + DeserializeOwned,
{
    let count = lengths(&mut message.clone()).len();
    for at in 0..count {
        let mut changed = message.clone();
        *lengths(&mut changed)[at] = bounds::FILE_BYTES;
        assert_eq!(decode::<T>(&encode(&changed), usize::MAX).as_ref(), Ok(&changed));
        *lengths(&mut changed)[at] += 1;
        assert!(decode::<T>(&encode(&changed), usize::MAX).is_err(), "{changed:?}");
    }
    count
}

#[test]
fn no_message_can_name_a_blob_that_is_too_long() {
    let blob = BlobRef { id: BlobId([1; 32]), len: 1 };
    let mut messages = vec![
        Direct::Announce(Box::new(seeds::announcement(2))),
        Direct::Keep { job: JOB, number: 1, blobs: vec![blob; 2] },
    ];
    let members = seeds::messages().into_iter().chain([Message::Deposit(seeds::results(3))]);
    messages.extend(members.map(|message| Direct::Member { job: JOB, message: Box::new(message) }));
    let checked: usize = messages.iter().map(|message| check(message, lengths)).sum();
    // An announcement names a program, two data files, a page and the collected outputs.
    assert_eq!(checked, 5 + 2 + 1 + 1);

    let inline = ChunkInput::Inline(Bytes::from_static(b"an input"));
    let file = ChunkInput::File { name: "a.txt".to_owned().try_into().unwrap(), blob };
    assert_eq!(check(&Page(vec![ChunkInput::Blob(blob), inline, file]), of_page), 2);
    assert_eq!(check(&Collected(vec![blob; 2]), of_list), 2);
    assert_eq!(check(&seeds::step(), of_step), 2);
}

#[test]
fn an_announcement_is_no_longer_in_a_direct_message_than_in_gossip() {
    let mut announcement = seeds::announcement(1);
    let message =
        |announcement: &Announcement| encode(&Direct::Announce(Box::new(announcement.clone())));
    assert!(Direct::read(&message(&announcement)).is_ok());
    let argument = "x".repeat(bounds::ARG_BYTES);
    announcement.manifest.body.description.argv = vec![argument; 20];
    let long = message(&announcement);
    assert!(decode::<Direct>(&long, long.len()).is_ok(), "only its length is wrong");
    assert!(matches!(Direct::read(&long), Err(WireError::TooLarge { .. })));
}
