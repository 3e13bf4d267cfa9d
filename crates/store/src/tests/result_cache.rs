//! Tests of the result cache: later jobs reuse equal outputs, and never different or corrupt ones.

use std::path::PathBuf;

use essaim_base::blob::Blob;
use essaim_jobs::{Halt, JobId, Mount, MountKind, OutFile, Program, Purpose, Wasm};

use super::manifest::manifest;
use super::*;
use crate::{CacheKey, SealedOutput, result_cache};

const ENGINE: &str = "engine-1/arch/1";
const CHUNKS: u32 = 9_000;

struct Setup {
    dir: tempfile::TempDir,
    home: Home,
    nonce: std::cell::Cell<u64>,
}

/// Returns the output of a chunk: some are short, some empty, and one is longer than a single read.
fn content(chunk: u32) -> Vec<u8> {
    let len = if chunk == 13 { (2 << 20) + 1 } else { (chunk as usize * 97) % 300 };
    (0..len).map(|at| (at as u32 + chunk * 31) as u8).collect()
}

impl Setup {
    fn new() -> Setup {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::open(&dir.path().join("home")).unwrap();
        Setup { dir, home, nonce: 0.into() }
    }

    fn again(self) -> Setup {
        let Setup { dir, home, nonce } = self;
        drop(home);
        let home = Home::open(&dir.path().join("home")).unwrap();
        Setup { dir, home, nonce }
    }

    /// Saves a job with these inputs and a manifest changed by `change`.
    fn submit(
        &self,
        chunks: u32,
        input: impl Fn(u32) -> u32,
        change: impl FnOnce(&mut Manifest),
    ) -> SavedJob {
        let mut draft = Draft::new(&self.home).unwrap();
        (0..chunks).for_each(|chunk| draft.push_inline(&input(chunk).to_be_bytes()).unwrap());
        let author = self.home.keypair("author").unwrap();
        self.nonce.set(self.nonce.get() + 1);
        let mut manifest =
            manifest(chunks, draft.pages().unwrap(), AuthorId(author.public()), self.nonce.get());
        change(&mut manifest);
        manifest.check().unwrap();
        let key = CacheKey::of(&manifest, ENGINE);
        draft
            .save(&self.home, JobRow::new(Signed::sign(manifest, &author)), "program", Some(key))
            .unwrap()
    }

    fn plain(&self) -> SavedJob {
        self.submit(CHUNKS, |chunk| chunk, |_| {})
    }

    /// Runs the given chunks, and forgets the job.
    fn run(&self, job: SavedJob, chunks: impl Iterator<Item = u32>) {
        let id = job.id();
        let outputs = Arc::new(job.outputs().unwrap());
        keep_all(&outputs, chunks, |_| true);
        SavedJob::remove(&self.home, id).unwrap();
    }

    /// Returns the number of chunks that the job reuses, and checks their outputs.
    fn reuses(&self, job: &SavedJob) -> u32 {
        let reused = job.reuse().unwrap();
        let outputs = job.outputs().unwrap();
        assert_eq!(outputs.sealed().len(), u64::from(reused));
        assert!(outputs.counts_by_worker().is_empty(), "no worker ran them for this job");
        for chunk in outputs.sealed().iter() {
            let SealedOutput { bytes: blob, worker, .. } = outputs.get(chunk).unwrap();
            assert!(
                blob.read(0, blob.len() as usize).unwrap() == content(chunk),
                "chunk {chunk} has a wrong output"
            );
            assert_eq!(worker, NodeId([chunk as u8 % 5; 32]));
        }
        reused
    }

    /// Returns the files of all cached jobs whose names end with `ending`.
    fn files(&self, ending: &str) -> Vec<PathBuf> {
        let list = |dir: PathBuf| {
            let entries = std::fs::read_dir(dir).into_iter().flatten();
            entries.map(|entry| entry.unwrap().path())
        };
        let all = list(self.dir.path().join("home/past")).flat_map(list);
        all.filter(|path| path.to_string_lossy().ends_with(ending)).collect()
    }
}

fn keep_all(
    outputs: &Arc<Outputs>,
    chunks: impl Iterator<Item = u32>,
    again: impl Fn(u32) -> bool,
) {
    let (keeper, told) = keeping(outputs);
    let chunks: Vec<u32> = chunks.collect();
    // Several batches, not in order.
    for part in chunks.chunks(1_000).rev() {
        for chunk in part {
            let worker = NodeId([*chunk as u8 % 5; 32]);
            let bytes = Blob::Memory(content(*chunk).into());
            outputs.put(Output {
                chunk: *chunk,
                worker,
                bytes,
                failed: false,
                cpu_micros: 0,
                cacheable: again(*chunk),
                permit: None,
            });
        }
        let mut left = part.len();
        while left > 0 {
            let (names, outcome) = told.recv().unwrap();
            outcome.unwrap();
            left -= names.len();
        }
    }
    outputs.close();
    keeper.join().unwrap();
}

#[test]
fn an_equal_job_reuses_all_outputs_and_stores_nothing_twice() {
    let setup = Setup::new();
    setup.run(setup.plain(), 0..CHUNKS);
    assert_eq!(setup.files("outputs").len(), 1);
    assert!(std::fs::read_dir(setup.home.jobs_dir()).unwrap().next().is_none());
    let setup = setup.again();
    for _ in 0..2 {
        let again = setup.plain();
        assert_eq!(setup.reuses(&again), CHUNKS);
        SavedJob::remove(&setup.home, again.id()).unwrap();
    }
    assert_eq!(setup.files("outputs").len(), 1);
    assert_eq!(setup.home.store().cached_jobs().unwrap().len(), 1);
}

#[test]
fn the_latest_of_equal_jobs_can_be_read_again_after_its_end() {
    let setup = Setup::new();
    let submit = |setup: &Setup| {
        setup.submit(10, |chunk| chunk, |manifest| manifest.description.options.reduces = true)
    };
    let first = submit(&setup);
    let first_id = first.id();
    setup.run(first, 0..10);
    let setup = setup.again();
    let read = |job| {
        let ended = SavedJob::ended(&setup.home, job)?;
        let program = std::io::read_to_string(ended.program().unwrap()).unwrap();
        let (row, inputs, outputs) = ended.open().unwrap();
        assert_eq!((row.manifest.body.id(), program.as_str()), (job, "program"));
        assert!(inputs.find(&row.manifest.body.pages[0].id).is_some(), "for the names of chunks");
        let is_right = |chunk| {
            let blob = outputs.get(chunk).unwrap().bytes;
            blob.read(0, blob.len() as usize).unwrap() == content(chunk)
        };
        Some((0..10).all(is_right))
    };
    assert_eq!(read(first_id), Some(true));
    // All outputs of the next job come from the cache.
    let second = submit(&setup);
    assert_eq!(setup.reuses(&second), 10);
    SavedJob::remove(&setup.home, second.id()).unwrap();
    assert_eq!((read(second.id()), read(first_id)), (Some(true), None));
}

#[test]
fn only_chunks_with_the_same_number_and_input_are_reused() {
    let setup = Setup::new();
    setup.run(setup.plain(), 0..CHUNKS);
    let one_differs = setup.submit(CHUNKS, |chunk| if chunk == 5_000 { 77 } else { chunk }, |_| {});
    assert_eq!(setup.reuses(&one_differs), CHUNKS - 1);
    assert!(!one_differs.outputs().unwrap().sealed().contains(5_000));
    assert_eq!(
        setup.reuses(&setup.submit(CHUNKS, |chunk| chunk + 1, |_| {})),
        0,
        "a chunk can observe its number"
    );
    assert_eq!(setup.reuses(&setup.submit(100, |chunk| chunk, |_| {})), 100);
    assert_eq!(setup.reuses(&setup.submit(CHUNKS + 100, |chunk| chunk, |_| {})), CHUNKS);
}

#[test]
fn a_job_that_differs_visibly_to_its_chunks_reuses_nothing() {
    let setup = Setup::new();
    setup.run(setup.submit(10, |chunk| chunk, |_| {}), 0..10);
    let takes =
        |change: &dyn Fn(&mut Manifest)| setup.reuses(&setup.submit(10, |chunk| chunk, change));
    let text = |text: &str| text.to_owned().try_into().unwrap();
    let data = |name: &str, bytes: &[u8]| {
        vec![Mount { kind: MountKind::file(name).unwrap(), blob: BlobRef::of(bytes) }]
    };
    assert_eq!(takes(&|manifest| manifest.code = BlobRef::of(b"another")), 0);
    assert_eq!(takes(&|manifest| manifest.description.name = "another".into()), 0);
    assert_eq!(takes(&|manifest| manifest.description.argv = vec!["-v".into()]), 0);
    assert_eq!(takes(&|manifest| manifest.description.env = vec![("A".into(), "b".into())]), 0);
    let invoking = || Program::Wasm(Wasm { invoke: Some("f".into()), ..Wasm::default() });
    assert_eq!(takes(&|manifest| manifest.description.program = invoking()), 0);
    assert_eq!(takes(&|manifest| manifest.description.chunk_env = vec![Default::default()]), 0);
    assert_eq!(takes(&|manifest| manifest.description.has_trees = true), 0);
    assert_eq!(takes(&|manifest| manifest.description.keeps_rest = true), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.ok = [1].into_iter().collect()), 0);
    assert_eq!(takes(&|manifest| manifest.description.data = data("a", b"x")), 0);
    let file = |path: &str, destination: Option<&str>| {
        vec![OutFile { path: text(path), destination: destination.map(text) }]
    };
    assert_eq!(takes(&|manifest| manifest.description.out_files = file("/a", None)), 0);
    assert_eq!(
        takes(&|manifest| manifest.description.purpose = Purpose::Combine(JobId([1; 32]))),
        0
    );
    assert_eq!(takes(&|manifest| manifest.description.first_chunk = 1), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.strict = true), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.memory_bytes -= 1), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.output_bytes -= 1), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.fuel = Some(1)), 0);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.millis = Some(59_999)), 0);
    assert_eq!(
        takes(&|manifest| manifest.description.options.copies = 2),
        0,
        "only one worker has confirmed the outputs"
    );
    // Fields that a chunk cannot observe.
    assert_eq!(takes(&|manifest| manifest.description.options.limits.millis = Some(60_001)), 10);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.memory_bytes += 1), 10);
    assert_eq!(takes(&|manifest| manifest.description.options.limits.output_bytes += 1), 10);
    assert_eq!(takes(&|manifest| manifest.description.options.retries += 1), 10);
    assert_eq!(takes(&|manifest| manifest.description.options.halt = Halt::Never), 10);
    assert_eq!(takes(&|manifest| manifest.description.options.reduces = true), 10);
    assert_eq!(takes(&|manifest| manifest.created_ms += 1), 10);

    let key = |manifest: &Manifest, engine| CacheKey::of(manifest, engine);
    let plain = manifest(1, Vec::new(), AuthorId([0; 32]), 0);
    assert_ne!(key(&plain, ENGINE), key(&plain, "engine-2/arch/1"));
    let kept_at = |place| {
        let mut kept = plain.clone();
        kept.description.out_files = file("/a", place);
        kept
    };
    assert_eq!(key(&kept_at(None), ENGINE), key(&kept_at(Some("b")), ENGINE));
    // Values of different fields give different keys.
    let mut one = plain.clone();
    let mut two = plain.clone();
    (one.description.argv, two.description.argv) =
        (vec!["ab".into()], vec!["a".into(), "b".into()]);
    assert_ne!(key(&one, ENGINE), key(&two, ENGINE));
    one.description.data = data("a", b"x");
    two.description.data = data("b", b"x");
    one.description.argv.clear();
    two.description.argv.clear();
    assert_ne!(key(&one, ENGINE), key(&two, ENGINE));
}

#[test]
fn failures_are_not_reused() {
    let setup = Setup::new();
    let job = setup.submit(10, |chunk| chunk, |_| {});
    let outputs = Arc::new(job.outputs().unwrap());
    let (keeper, told) = keeping(&outputs);
    let of = |chunk: u32| Output {
        failed: chunk == 4,
        bytes: Blob::Memory(content(chunk).into()),
        ..output(chunk, chunk as u8 % 5, b"")
    };
    for chunk in 0..10 {
        outputs.put(of(chunk));
        told.recv().unwrap().1.unwrap();
    }
    outputs.close();
    keeper.join().unwrap();
    SavedJob::remove(&setup.home, job.id()).unwrap();
    let ended = SavedJob::ended(&setup.home, job.id()).unwrap();
    assert_eq!(ended.collected().unwrap(), (10, 1));
    let next = setup.submit(10, |chunk| chunk, |_| {});
    assert_eq!(setup.reuses(&next), 9);
    assert!(!next.outputs().unwrap().sealed().contains(4));
}

#[test]
fn outputs_with_more_votes_serve_a_job_that_needs_fewer() {
    let setup = Setup::new();
    let of = |copies| {
        setup.submit(
            10,
            |chunk| chunk,
            move |manifest| manifest.description.options.copies = copies,
        )
    };
    setup.run(of(1), 0..10);
    assert_eq!(setup.reuses(&of(2)), 0);
    setup.run(of(3), 0..10);
    assert_eq!(
        setup.home.store().cached_jobs().unwrap().len(),
        1,
        "outputs with one vote are superseded by those with three"
    );
    assert_eq!((setup.reuses(&of(1)), setup.reuses(&of(3)), setup.reuses(&of(4))), (10, 10, 0));
}

#[test]
fn outputs_of_a_banned_worker_are_not_reused_until_it_is_forgiven() {
    let setup = Setup::new();
    setup.run(setup.plain(), 0..CHUNKS);
    let liar = NodeId([3; 32]);
    let banned_ms = Some(1);
    let repute = Reputation { banned_ms, ..Reputation::default() };
    setup.home.store().record_peers(&[(liar, repute)]).unwrap();
    let job = setup.plain();
    let others = (0..CHUNKS).filter(|chunk| *chunk as u8 % 5 != 3).count() as u32;
    assert_eq!(setup.reuses(&job), others);
    assert!(!job.outputs().unwrap().sealed().contains(3));
    setup.home.store().forget_peer(liar).unwrap();
    assert_eq!(setup.reuses(&setup.plain()), CHUNKS);
}

#[test]
fn incomplete_jobs_are_cached_and_several_are_combined() {
    let setup = Setup::new();
    setup.run(setup.plain(), (0..CHUNKS).step_by(3));
    let next = setup.plain();
    assert_eq!(setup.reuses(&next), 3_000);
    setup.run(next, (0..CHUNKS).filter(|chunk| chunk % 3 == 1));
    let last = setup.plain();
    assert_eq!(setup.reuses(&last), 6_000);
    let outputs = last.outputs().unwrap().sealed();
    assert!((0..CHUNKS).all(|chunk| outputs.contains(chunk) == (chunk % 3 < 2)));
}

#[test]
fn outputs_that_are_not_cacheable_are_not_reused() {
    let setup = Setup::new();
    let job = setup.submit(20, |chunk| chunk, |_| {});
    keep_all(&Arc::new(job.outputs().unwrap()), 0..20, |chunk| chunk % 4 != 0);
    SavedJob::remove(&setup.home, job.id()).unwrap();
    let again = setup.submit(20, |chunk| chunk, |_| {});
    assert_eq!(setup.reuses(&again), 15);
    assert!(again.outputs().unwrap().sealed().iter().all(|chunk| chunk % 4 != 0));

    // A job without a cache key is not cached.
    let (job, _) = saved(&setup.home, setup.dir.path());
    let id = job.id();
    keep_all(&Arc::new(job.outputs().unwrap()), 0..20, |_| true);
    let before = setup.files("").len();
    SavedJob::remove(&setup.home, id).unwrap();
    assert_eq!(setup.files("").len(), before);
}

#[test]
fn corrupt_and_missing_outputs_are_not_reused() {
    for spoil in 0..4 {
        let setup = Setup::new();
        setup.run(setup.plain(), 0..CHUNKS);
        let outputs = setup.files("outputs").remove(0);
        let pages = setup.files("pages").remove(0);
        let mut bytes = std::fs::read(&outputs).unwrap();
        match spoil {
            0 => {
                // One bit: its batch is discarded, the others are used.
                bytes[4_000] ^= 1;
                std::fs::write(&outputs, bytes).unwrap();
                let reused = setup.reuses(&setup.plain());
                assert!((1..CHUNKS).contains(&reused), "{reused} of {CHUNKS}");
            }
            1 => {
                std::fs::write(&outputs, &bytes[..bytes.len() / 2]).unwrap();
                let reused = setup.reuses(&setup.plain());
                assert!((1..CHUNKS).contains(&reused), "{reused} of {CHUNKS}");
            }
            2 => {
                std::fs::remove_file(&outputs).unwrap();
                assert_eq!(setup.reuses(&setup.plain()), 0);
            }
            _ => {
                let mut bytes = std::fs::read(&pages).unwrap();
                let last = bytes.len() - 1;
                bytes[last] ^= 1;
                std::fs::write(&pages, bytes).unwrap();
                let one_differs =
                    setup.submit(CHUNKS, |chunk| if chunk == 8_999 { 77 } else { chunk }, |_| {});
                assert_eq!(setup.reuses(&one_differs), 0);
            }
        }
    }
}

#[test]
fn the_least_recently_used_jobs_are_removed_first() {
    let setup = Setup::new();
    let of = |number: u32| setup.submit(10, move |chunk| number * 100 + chunk, |_| {});
    (0..4).for_each(|number| setup.run(of(number), 0..10));
    let past = || setup.home.store().cached_jobs().unwrap();
    let each = past()[0].1.bytes;
    assert!(past().iter().all(|(_, past)| past.bytes == each));
    // The first job is used once more.
    assert_eq!(setup.reuses(&of(0)), 10);
    let shrink = |most, jobs| {
        result_cache::shrink(setup.home.store(), setup.home.dir(), most, jobs).unwrap();
    };
    let here = || (0..4).map(|number| setup.reuses(&of(number)) == 10).collect::<Vec<_>>();
    shrink(u64::MAX, 3);
    assert_eq!(setup.files("outputs").len(), 3);
    shrink(2 * each, 3);
    assert_eq!(here(), [true, false, false, true]);
    assert_eq!(setup.files("outputs").len(), 2);
    let jobs: Vec<_> = past().iter().map(|(job, _)| *job).collect();
    shrink(each - 1, 3);
    assert!(past().is_empty() && setup.files("").is_empty());
    for job in jobs {
        let store = setup.home.store();
        store.outputs(job, |batch, _| panic!("rows of a removed job: {batch:?}")).unwrap();
        assert_eq!(store.cache_key(job).unwrap(), None);
    }
}

#[test]
fn opening_a_home_removes_the_remains_of_a_crash() {
    let setup = Setup::new();
    setup.run(setup.plain(), 0..CHUNKS);
    let stray = setup.dir.path().join("home/past/stray.outputs");
    std::fs::write(&stray, b"linked, and not in the database").unwrap();
    let setup = setup.again();
    assert!(!stray.exists());
    assert_eq!(setup.reuses(&setup.plain()), CHUNKS);
    // A job whose files are gone is forgotten.
    let outputs = setup.files("outputs").remove(0);
    std::fs::remove_dir_all(outputs.parent().unwrap()).unwrap();
    assert!(setup.again().home.store().cached_jobs().unwrap().is_empty());
}

#[test]
fn the_result_cache_can_be_cleared_for_a_full_disk() {
    let setup = Setup::new();
    setup.run(setup.plain(), 0..CHUNKS);
    assert!(result_cache::forget_all(setup.home.store(), setup.home.dir()).unwrap());
    assert!(!result_cache::forget_all(setup.home.store(), setup.home.dir()).unwrap());
    assert!(setup.files("").is_empty());
    assert_eq!(setup.reuses(&setup.plain()), 0);
}

#[test]
fn outputs_of_a_job_whose_data_changed_meanwhile_are_not_kept() {
    let setup = Setup::new();
    let path = setup.dir.path().join("data");
    for (written, kept) in [("before", true), ("after", false), ("other", false)] {
        std::fs::write(&path, "before").unwrap();
        let mut draft = Draft::new(&setup.home).unwrap();
        draft.push_inline(written.as_bytes()).unwrap();
        let blob = BlobRef::of(b"before");
        let file = draft.file(&path, Arc::new(File::open(&path).unwrap())).unwrap();
        draft.data(blob, file);
        let author = setup.home.keypair("author").unwrap();
        let mut manifest = manifest(1, draft.pages().unwrap(), AuthorId(author.public()), 0);
        manifest.description.data = vec![Mount { kind: MountKind::file("data").unwrap(), blob }];
        let since = std::time::UNIX_EPOCH.elapsed().unwrap();
        manifest.created_ms = since.as_millis() as u64 + 60_000;
        let key = CacheKey::of(&manifest, ENGINE);
        let row = JobRow::new(Signed::sign(manifest, &author));
        let job = draft.save(&setup.home, row, "program", Some(key)).unwrap();
        let id = job.id();
        let before = setup.files("outputs").len();
        keep_all(&Arc::new(job.outputs().unwrap()), 0..1, |_| true);
        match written {
            "before" => {}
            "after" => std::fs::write(&path, "after!").unwrap(),
            // The file may have changed and been restored meanwhile.
            _ => {
                let later = std::time::SystemTime::now() + std::time::Duration::from_secs(120);
                File::options().write(true).open(&path).unwrap().set_modified(later).unwrap();
            }
        }
        SavedJob::remove(&setup.home, id).unwrap();
        assert_eq!(setup.files("outputs").len() > before, kept, "{written}");
    }
}
