//! Tests of served blobs, and of the cache for other people's data: blobs are found until they are
//! forgotten, and no author takes the space of another.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_jobs::{AuthorId, BlobRef};

use crate::{BlobCache, Blobs, CachedBlob, CompleteBlob};

/// Creates a blob store with a limit of `max_bytes` bytes for other people's data.
fn limited(dir: &Path, max_bytes: u64) -> Blobs {
    Blobs::new(dir.to_owned(), BlobCache::new(&dir.join("blobs"), max_bytes).unwrap())
}

#[test]
fn a_blob_is_found_until_it_is_forgotten_as_often_as_put() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 0);
    for size in [0, 100, 4 << 10, (4 << 10) + 1, 3 << 20] {
        let bytes = Bytes::from(vec![size as u8; size]);
        let name = blobs.put(&bytes).unwrap();
        assert!(name.names(&bytes));
        assert_eq!(blobs.put(&bytes).unwrap(), name);
        blobs.forget(&name.id);
        assert_eq!(blobs.find(&name.id).unwrap().read(0, bytes.len()).unwrap(), bytes);
        blobs.forget(&name.id);
        assert!(blobs.find(&name.id).is_none());
    }
}

#[test]
fn blobs_in_one_scratch_file_do_not_mix() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 0);
    let all: Vec<Bytes> = (0..50_usize).map(|i| Bytes::from(vec![i as u8; 5_000 + i])).collect();
    let names: Vec<BlobRef> = all.iter().map(|bytes| blobs.put(bytes).unwrap()).collect();
    for (bytes, name) in all.iter().zip(names) {
        assert_eq!(&blobs.find(&name.id).unwrap().read(0, bytes.len()).unwrap(), bytes);
    }
}

#[test]
fn a_blob_written_in_parts_equals_the_one_put_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 0);
    let bytes = Bytes::from((0..700_000_u32).map(|n| (n * 7 + n / 251) as u8).collect::<Vec<u8>>());
    let mut writer = blobs.begin_write(None, bytes.len() as u64).unwrap();
    let between = blobs.put(&bytes.slice(5..9_000)).unwrap();
    bytes.chunks(30_001).for_each(|piece| writer.write(piece).unwrap());
    assert!(writer.write(b"more").is_err(), "more than was reserved");
    let name = blobs.finish(writer);
    assert_eq!(name, BlobRef::of(&bytes));
    let found = blobs.find(&name.id).unwrap();
    assert!(found.is(&name).unwrap() && !found.is(&between).unwrap());
    blobs.forget(&name.id);
    // A copy of the same blob, and beside it another blob.
    assert_eq!(blobs.put_copy(None, &found).unwrap(), name);
    assert_eq!(blobs.find(&name.id).unwrap().read(0, bytes.len()).unwrap(), bytes);
    assert_eq!(blobs.find(&between.id).unwrap().read(0, 9_000).unwrap(), bytes.slice(5..9_000));
}

#[test]
#[cfg(unix)]
fn an_abandoned_blob_takes_no_disk_space() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 0);
    let file = |name: &BlobRef| match blobs.find(&name.id).unwrap() {
        Blob::File { file, offset, .. } => (file, offset),
        Blob::Memory(_) => panic!("the blob is in memory"),
    };
    let first = Bytes::from(vec![1; 10_000]);
    let second = Bytes::from(vec![2; 10_000]);
    let before = blobs.put(&first).unwrap();
    for _ in 0..3 {
        let mut writer = blobs.begin_write(None, 40 << 20).unwrap();
        writer.write(&[7; 1 << 20]).unwrap();
        blobs.abandon(&writer);
    }
    let after = blobs.put(&second).unwrap();
    let (_, at) = file(&before);
    let (segment, next) = file(&after);
    assert_eq!(next, at + 10_000);
    assert!(segment.metadata().unwrap().blocks() * 512 < 1 << 20);
    assert_eq!(blobs.find(&before.id).unwrap().read(0, 10_000).unwrap(), first);
}

#[test]
fn small_blobs_are_kept_in_memory_up_to_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 0);
    let put = |n: u32| blobs.put(&Bytes::from(n.to_le_bytes().repeat(1_024))).unwrap();
    let in_memory = |name: &BlobRef| matches!(blobs.find(&name.id).unwrap(), Blob::Memory(_));
    let names: Vec<BlobRef> = (0..8_193).map(put).collect();
    assert_eq!(names.iter().filter(|name| in_memory(name)).count(), 8_192, "32 MiB of 4 KiB each");
    blobs.forget(&names[0].id);
    assert!(in_memory(&put(9_000)), "memory is free again");
}

/// Returns the name of a blob that consists of a million equal bytes.
fn name(byte: u8) -> BlobRef {
    BlobRef::of(&vec![byte; 1_000_000])
}

/// Stores all pieces of the blob [`name`], as if they had arrived.
fn fill(cached: &CachedBlob, byte: u8) -> std::io::Result<()> {
    let whole = CompleteBlob::new(name(byte), Blob::Memory(vec![byte; 1_000_000].into())).unwrap();
    for piece in whole.have().iter() {
        match cached.write(piece, &whole.encode(piece).unwrap()) {
            Err(PieceError::Disk(_, error)) => return Err(error),
            written => written.unwrap(),
        }
    }
    Ok(())
}

/// Opens the blob [`name`] in the cache, and stores all of its pieces.
fn fetched(cache: &Arc<BlobCache>, payer: Option<AuthorId>, byte: u8) -> Arc<CachedBlob> {
    let cached = cache.open(payer, name(byte)).unwrap();
    fill(&cached, byte).unwrap();
    cached
}

#[test]
fn the_least_recently_used_blobs_are_evicted_but_none_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Arc::new(BlobCache::new(dir.path(), 2_500_000).unwrap());
    let here = |byte| cache.find(name(byte)).is_some();
    let in_use = fetched(&cache, None, 1);
    drop(fetched(&cache, None, 2));
    assert!(here(1) && here(2) && !here(3));
    drop(fetched(&cache, None, 3));
    assert!(here(1) && here(3), "the blob in use and the latest one stay");
    assert!(!here(2), "least recently used");
    let other = fetched(&cache, None, 3);
    let error = cache.open(None, name(4)).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    assert!(here(1) && here(3));
    drop((in_use, other));
    fetched(&cache, None, 4);
    // Another process finds the cached blobs.
    let again = BlobCache::new(dir.path(), 2_500_000).unwrap();
    assert!(again.find(name(4)).is_some());
}

const ONE: Option<AuthorId> = Some(AuthorId([1; 32]));
const OTHER: Option<AuthorId> = Some(AuthorId([2; 32]));

#[test]
fn the_outputs_of_one_author_use_only_a_share_of_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 1_000_000);
    let put = |payer, byte: u8| blobs.put_for(payer, &Bytes::from(vec![byte; 100_000]));
    let is_full = |result: std::io::Result<BlobRef>| {
        result.is_err_and(|error| error.kind() == std::io::ErrorKind::StorageFull)
    };
    let names: Vec<BlobRef> = (0..5).map(|byte| put(ONE, byte).unwrap()).collect();
    assert!(is_full(put(ONE, 8)), "the rest is for other authors");
    assert!(blobs.begin_write(ONE, 1 << 50).is_err() && blobs.scratch(ONE, 1 << 50).is_err());
    let other = put(OTHER, 9).unwrap();
    put(None, 10).unwrap();
    assert!(is_full(put(ONE, 11)));
    names[1..].iter().for_each(|name| blobs.forget(&name.id));
    put(ONE, 12).unwrap();
    assert!(blobs.find(&names[0].id).is_some());
    assert!(blobs.find(&other.id).is_some());
}

#[test]
fn one_author_cannot_evict_the_cached_blobs_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 4_000_000);
    let cache = blobs.cache();
    drop(fetched(cache, OTHER, 0));
    for byte in 1..10 {
        drop(fetched(cache, ONE, byte));
    }
    assert!(cache.find(name(0)).is_some() && cache.find(name(9)).is_some());
    assert!(cache.find(name(1)).is_none());
    let held = [fetched(cache, ONE, 1), fetched(cache, ONE, 2)];
    let other = fetched(cache, OTHER, 0);
    let error = cache.open(ONE, name(3)).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull, "the author has as much as is free");
    drop((held, other));
}

#[test]
fn outputs_evict_cached_blobs_that_are_not_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 4_000_000);
    for byte in 0..3 {
        drop(fetched(blobs.cache(), ONE, byte));
    }
    blobs.put_for(ONE, &Bytes::from(vec![7; 2_000_000])).unwrap();
    let files = std::fs::read_dir(dir.path().join("blobs")).unwrap();
    let cached: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
    assert!(cached <= 2_000_000, "{cached} bytes are cached");
}

#[test]
fn a_blob_that_is_only_served_to_peers_can_be_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Arc::new(BlobCache::new(dir.path(), 2_500_000).unwrap());
    let downloaded = fetched(&cache, None, 1).pieces();
    drop(fetched(&cache, None, 2));
    let asked_for: Arc<dyn Pieces> = cache.find(name(2)).unwrap();
    // A download continues the sessions with these peers.
    assert!(Arc::ptr_eq(&asked_for, &cache.open(None, name(2)).unwrap().pieces()));
    let in_use = [3, 4].map(|byte| fetched(&cache, None, byte));
    assert!(cache.find(name(1)).is_none() && cache.find(name(2)).is_none());
    drop((downloaded, asked_for, in_use));
}

#[test]
fn a_blob_whose_pieces_are_still_held_is_fetched_again_if_its_files_are_gone() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Arc::new(BlobCache::new(dir.path(), 2_500_000).unwrap());
    let _held = fetched(&cache, None, 1).pieces();
    assert!(cache.contains(name(1)) && !cache.contains(name(2)));
    for file in std::fs::read_dir(dir.path()).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    assert!(!cache.open(None, name(1)).unwrap().is_complete());
}

#[test]
fn blobs_that_do_not_arrive_take_no_space_from_others() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Arc::new(BlobCache::new(dir.path(), 4_000_000).unwrap());
    drop(fetched(&cache, ONE, 1));
    // Each of these authors announces as much as an author may store.
    let announced = (10..50).map(|byte| {
        let blob = BlobRef { len: 2_000_000, ..name(byte) };
        cache.open(Some(AuthorId([byte; 32])), blob).unwrap()
    });
    let announced: Vec<Arc<CachedBlob>> = announced.collect();
    drop(fetched(&cache, OTHER, 2));
    assert!(cache.find(name(1)).is_some(), "no announcement evicts what has arrived");
    drop(announced);
    drop(cache.open(ONE, name(1)).unwrap());
    let files = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(files, 6, "each of the two blobs that have arrived has three files");
}

#[test]
fn blobs_that_arrive_at_the_same_time_keep_to_their_authors_shares() {
    let dir = tempfile::tempdir().unwrap();
    let cache = Arc::new(BlobCache::new(dir.path(), 2_500_000).unwrap());
    let one = cache.open(ONE, name(1)).unwrap();
    let other = cache.open(OTHER, name(2)).unwrap();
    fill(&one, 1).unwrap();
    let error = fill(&other, 2).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    assert!(cache.left_for(AuthorId([3; 32])) > 0, "there is space for one more author");
    drop(one);
    fill(&other, 2).unwrap();
}

#[test]
fn a_blob_is_whole_if_an_equal_one_is_forgotten_while_it_is_stored() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = limited(dir.path(), 1 << 30);
    let bytes = [7; 4_096];
    let store_and_forget = || {
        for _ in 0..5_000 {
            let mut writer = blobs.begin_write(None, bytes.len() as u64).unwrap();
            writer.write(&bytes).unwrap();
            let name = blobs.finish(writer);
            assert!(blobs.find(&name.id).unwrap().read(0, bytes.len()).unwrap() == bytes[..]);
            blobs.forget(&name.id);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(store_and_forget);
        store_and_forget();
    });
}
