//! Tests of heavy outputs that arrive in pieces, at their places among the other outputs.

use essaim_base::blob::Pieces;

use super::*;
use crate::CompleteBlob;

/// Returns an output of four pieces, all of whose bytes are `byte`.
fn heavy(byte: u8) -> CompleteBlob {
    let bytes = vec![byte; 1 << 20];
    CompleteBlob::new(BlobRef::of(&bytes), Blob::Memory(bytes.into())).unwrap()
}

/// Lets some pieces of an output arrive. Returns the number of those that were there before, and its bytes.
fn arrive(outputs: &Outputs, from: &CompleteBlob, pieces: &[u32]) -> (u64, Blob) {
    let (arriving, bytes) = outputs.arriving(from.name()).unwrap();
    let before = arriving.have().len();
    pieces.iter().for_each(|piece| arriving.write(*piece, &from.encode(*piece).unwrap()).unwrap());
    (before, bytes)
}

fn stored(outputs: &Outputs) -> Vec<BlobRef> {
    outputs.sealed().iter().map(|chunk| outputs.get(chunk).unwrap().bytes.name().unwrap()).collect()
}

#[test]
fn an_output_goes_on_arriving_after_a_restart_and_is_stored_where_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let job = saved(&home, dir.path()).0;
    let one = heavy(1);
    let other = heavy(2);
    let outputs = job.outputs().unwrap();
    arrive(&outputs, &one, &[0, 3]);
    outputs.take(&[output(0, 1, b"between")]).unwrap();
    arrive(&outputs, &other, &[1]);
    let outputs = job.outputs().unwrap();
    outputs.take(&[output(1, 1, b"behind")]).unwrap();
    let arrived = [(2, &other, &[0, 2, 3][..]), (3, &one, &[1, 2])].map(|(chunk, from, pieces)| {
        let (before, bytes) = arrive(&outputs, from, pieces);
        assert_eq!(before as usize, 4 - pieces.len());
        Output { bytes, ..output(chunk, 1, b"") }
    });
    outputs.take(&arrived).unwrap();
    let outputs = job.outputs().unwrap();
    assert_eq!(
        stored(&outputs),
        [BlobRef::of(b"between"), BlobRef::of(b"behind"), other.name(), one.name()]
    );
    let len = std::fs::metadata(home.job_dir(job.id()).join("outputs")).unwrap().len();
    assert_eq!(len, (2 << 20) + 13, "nothing was copied");
}

#[test]
#[cfg(target_os = "linux")]
fn an_output_of_a_tebibyte_that_never_arrives_takes_no_space() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let job = saved(&home, dir.path()).0;
    let outputs = job.outputs().unwrap();
    outputs.arriving(BlobRef { len: 1 << 40, ..BlobRef::of(b"a claim") }).unwrap();
    outputs.take(&[output(0, 1, b"honest")]).unwrap();
    assert_eq!(stored(&job.outputs().unwrap()), [BlobRef::of(b"honest")]);
    let dir = home.job_dir(job.id());
    let hashes = std::fs::read_dir(dir.join("arriving")).unwrap().map(|it| it.unwrap().path());
    for path in hashes.chain([dir.join("outputs")]) {
        assert!(essaim_os::file::bytes_on_disk(&path, &path.metadata().unwrap()) < 1 << 20);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn outputs_that_never_arrive_cannot_push_others_beyond_the_largest_file() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let job = saved(&home, dir.path()).0;
    let outputs = job.outputs().unwrap();
    let has_place = |number: &u8| {
        let claim = BlobRef { len: 1 << 40, ..BlobRef::of(&[*number]) };
        let has_place = outputs.arriving(claim).is_ok();
        outputs.discard(claim);
        has_place
    };
    assert_eq!((0..20).filter(has_place).count(), 8);
    outputs.take(&[output(0, 1, b"honest")]).unwrap();
    assert_eq!(stored(&job.outputs().unwrap()), [BlobRef::of(b"honest")]);
}

#[test]
fn pieces_never_overwrite_a_stored_output_and_giving_up_never_harms_one() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let job = saved(&home, dir.path()).0;
    let one = heavy(1);
    // A release knows no places, and appends its output where one has begun to arrive.
    let release = job.outputs().unwrap();
    arrive(&job.outputs().unwrap(), &one, &[1]);
    release.take(&[output(0, 1, b"of a release")]).unwrap();
    let outputs = job.outputs().unwrap();
    let (before, bytes) = arrive(&outputs, &one, &[0, 1, 2, 3]);
    assert_eq!(before, 0);
    // Another chunk with the same output has been sealed.
    outputs.discard(one.name());
    outputs.take(&[Output { bytes, ..output(1, 1, b"") }]).unwrap();
    assert_eq!(stored(&job.outputs().unwrap()), [BlobRef::of(b"of a release"), one.name()]);
}
