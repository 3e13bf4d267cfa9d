//! Loss of power at every single write: the store opens again, and everything reported durable is
//! present.
//!
//! A simulated disk holds synced bytes, and writes that were not synced. At a loss of power, a
//! random part of the latter reaches the disk.

use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex};

use essaim_jobs::{AuthorId, IntervalSet, JobId, Keypair, NodeId, Signed, encode};
use essaim_os::file::AtOffset;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use redb::{BackendError, Database, StorageBackend};

use super::manifest::manifest;
use crate::cache_lookup::CacheLookup;
use crate::outputs::Disk;
use crate::{CacheKey, JobRow, Output, Outputs, Store, StoreError, migration};

const CHUNKS: u32 = 40;
/// Chunks that are submitted together, in order.
const BATCHES: [u32; 6] = [1, 7, 0, 12, 15, 5];

/// The power supply of one machine: all its disks lose power together.
#[derive(Debug)]
struct Power {
    /// Writes and syncs until the loss of power.
    left: Option<u32>,
    used: u32,
}

impl Power {
    fn take(&mut self) -> io::Result<()> {
        if let Some(left) = &mut self.left {
            *left = left.checked_sub(1).ok_or_else(|| io::Error::other("no power"))?;
        }
        self.used += 1;
        Ok(())
    }
}

#[derive(Clone, Debug)]
struct Image(Arc<Mutex<Contents>>, Arc<Mutex<Power>>);

#[derive(Debug, Default)]
struct Contents {
    safe: Vec<u8>,
    /// Contents as the running program sees them.
    now: Vec<u8>,
    unsynced: Vec<(u64, Vec<u8>)>,
}

impl Image {
    fn new(power: &Arc<Mutex<Power>>, safe: Vec<u8>) -> Image {
        let contents = Contents { now: safe.clone(), safe, unsynced: Vec::new() };
        Image(Arc::new(Mutex::new(contents)), Arc::clone(power))
    }

    fn put(bytes: &mut Vec<u8>, at: u64, data: &[u8]) {
        let end = at as usize + data.len();
        bytes.resize(bytes.len().max(end), 0);
        bytes[at as usize..end].copy_from_slice(data);
    }

    fn change(&self, at: u64, data: &[u8]) -> io::Result<()> {
        self.1.lock().unwrap().take()?;
        let mut contents = self.0.lock().unwrap();
        Image::put(&mut contents.now, at, data);
        contents.unsynced.push((at, data.to_vec()));
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.1.lock().unwrap().take()?;
        let mut contents = self.0.lock().unwrap();
        let Contents { safe, unsynced, .. } = &mut *contents;
        unsynced.drain(..).for_each(|(at, data)| Image::put(safe, at, &data));
        Ok(())
    }

    /// Returns the contents after the crash.
    fn crashed(&self, rng: &mut SmallRng) -> Vec<u8> {
        let contents = self.0.lock().unwrap();
        let mut left = contents.safe.clone();
        for (at, data) in &contents.unsynced {
            match rng.random_range(0..3) {
                0 => {}
                1 => Image::put(&mut left, *at, data),
                _ => Image::put(&mut left, *at, &data[..rng.random_range(0..=data.len())]),
            }
        }
        left
    }
}

impl StorageBackend for Image {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().unwrap().now.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let contents = self.0.lock().unwrap();
        let found = contents.now.get(offset as usize..offset as usize + out.len());
        out.copy_from_slice(found.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.1.lock().unwrap().take()?;
        let mut contents = self.0.lock().unwrap();
        // The file system keeps a file's length in order with its contents.
        contents.now.resize(len as usize, 0);
        contents.safe.resize(len as usize, 0);
        contents.unsynced.retain(|(at, data)| at + data.len() as u64 <= len);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.sync_all()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.change(offset, data)?)
    }
}

impl Disk for Image {
    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.change(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_all()
    }
}

fn job() -> JobId {
    JobId([3; 32])
}

/// Returns the output of a chunk: all differ, some are empty, and one is longer than a single
/// write.
fn content(chunk: u32) -> Vec<u8> {
    let len = if chunk == 13 { (1 << 20) + 1 } else { (chunk as usize * 97) % 700 };
    (0..len).map(|at| (at as u32 + chunk * 31) as u8).collect()
}

/// Opens the outputs of a job that has no folder.
fn on(
    disk: Image,
    file: Arc<File>,
    store: Store,
    job: JobId,
) -> Result<Outputs, crate::StoreError> {
    Outputs::on("missing".as_ref(), Box::new(disk), file, Arc::new(store), job, CHUNKS)
}

/// Opens the store on simulated disks, with a file that holds the outputs for reading.
fn open(db: &Image, outputs: &Image) -> (Result<Outputs, crate::StoreError>, Arc<File>) {
    let file = Arc::new(tempfile::tempfile().unwrap());
    file.write_all_at(&outputs.0.lock().unwrap().now, 0).unwrap();
    let opened =
        Database::builder().create_with_backend(db.clone()).map_err(Into::into).and_then(Store::of);
    let opened = opened.and_then(|store| on(outputs.clone(), Arc::clone(&file), store, job()));
    (opened, file)
}

/// Submits all missing outputs; returns the chunks reported durable.
fn collect(outputs: &Arc<Outputs>) -> Vec<u32> {
    let (sender, told) = std::sync::mpsc::sync_channel(64);
    let keeper = std::thread::spawn({
        let outputs = Arc::clone(outputs);
        move || outputs.keep(|done| sender.send(done).unwrap())
    });
    let sealed = outputs.sealed();
    let mut safe = Vec::new();
    let mut chunks = 0..CHUNKS;
    for batch in BATCHES {
        let chunks: Vec<u32> =
            chunks.by_ref().take(batch as usize).filter(|chunk| !sealed.contains(*chunk)).collect();
        for chunk in &chunks {
            let worker = NodeId([*chunk as u8 % 3; 32]);
            outputs.put(Output {
                chunk: *chunk,
                worker,
                bytes: essaim_base::blob::Blob::Memory(content(*chunk).into()),
                cacheable: true,
                failed: false,
                cpu_micros: 0,
                permit: None,
            });
        }
        let mut waiting = chunks.len();
        while waiting > 0 {
            let (names, outcome) = told.recv().unwrap();
            waiting -= names.len();
            if outcome.is_ok() {
                safe.extend(names.iter().map(|(chunk, _)| *chunk));
            }
        }
    }
    outputs.close();
    keeper.join().unwrap();
    safe
}

/// Runs until the loss of power after `writes` writes, then restarts on the remaining bytes;
/// returns the number of writes without a loss of power.
fn run(writes: Option<u32>, seed: u64) -> u32 {
    let power = Arc::new(Mutex::new(Power { left: writes, used: 0 }));
    let db = Image::new(&power, Vec::new());
    let outputs = Image::new(&power, Vec::new());
    let mut safe = Vec::new();
    let begun =
        Database::builder().create_with_backend(db.clone()).map_err(Into::into).and_then(Store::of);
    let has_name = begun.is_ok();
    drop(begun);
    if let (Ok(opened), _) = open(&db, &outputs) {
        safe = collect(&Arc::new(opened));
    }
    let used = power.lock().unwrap().used;
    // An incomplete new database has not been renamed yet, so the restart creates another.
    let left =
        |image: &Image, rng: &mut SmallRng| if has_name { image.crashed(rng) } else { Vec::new() };

    let mut rng = SmallRng::seed_from_u64(seed);
    let power = Arc::new(Mutex::new(Power { left: None, used: 0 }));
    let db = Image::new(&power, left(&db, &mut rng));
    let outputs = Image::new(&power, left(&outputs, &mut rng));
    let (opened, file) = open(&db, &outputs);
    let opened = Arc::new(
        opened.unwrap_or_else(|error| panic!("after {writes:?} writes, seed {seed}: {error}")),
    );
    let found = opened.sealed();
    for chunk in &safe {
        assert!(found.contains(*chunk), "chunk {chunk} was safe; {writes:?} writes, seed {seed}");
    }
    are_right(&opened, &found, &format!("{writes:?} writes, seed {seed}"));
    // The job can go on.
    let more = collect(&opened);
    assert_eq!(
        found.len() + more.len() as u64,
        u64::from(CHUNKS),
        "{writes:?} writes, seed {seed}"
    );
    drop((opened, file));
    let (again, _file) = open(&db, &outputs);
    assert_eq!(again.unwrap().sealed().len(), u64::from(CHUNKS), "{writes:?} writes, seed {seed}");
    used
}

/// Checks that every output found has its right content.
fn are_right(opened: &Outputs, found: &IntervalSet, when: &str) {
    for chunk in found.iter() {
        let blob = opened.wait(chunk).unwrap().bytes;
        let is_right = blob.read(0, blob.len() as usize).is_ok_and(|bytes| bytes == content(chunk));
        assert!(is_right, "chunk {chunk} is corrupt; {when}");
    }
}

#[test]
fn power_may_be_lost_at_any_write() {
    let writes = run(None, 0);
    assert!(writes > 50, "only {writes} writes: this tests too little");
    for at in 0..=writes {
        for seed in 0..2 {
            run(Some(at), u64::from(at) * 2 + seed);
        }
    }
}

/// Reuses the outputs of a cached job, with a loss of power after `writes` writes; returns the
/// number of writes without a loss of power.
fn take(writes: Option<u32>, seed: u64) -> u32 {
    let power = Arc::new(Mutex::new(Power { left: None, used: 0 }));
    let db = Image::new(&power, Vec::new());
    let outputs = Image::new(&power, Vec::new());
    let ours = Image::new(&power, Vec::new());
    let store = Database::builder()
        .create_with_backend(db.clone())
        .map_err(Into::into)
        .and_then(Store::of)
        .unwrap();
    let key = Keypair::from_seed(&[1; 32]);
    let manifest = manifest(CHUNKS, Vec::new(), AuthorId(key.public()), 0);
    let cache_key = CacheKey::of(&manifest, "engine");
    store.put_job(job(), &JobRow::new(Signed::sign(manifest, &key)), Some(cache_key)).unwrap();
    drop(store);
    let (opened, file) = open(&db, &outputs);
    assert_eq!(collect(&Arc::new(opened.unwrap())).len(), CHUNKS as usize);
    file.write_all_at(&outputs.0.lock().unwrap().now, 0).unwrap();

    *power.lock().unwrap() = Power { left: writes, used: 0 };
    let later = JobId([4; 32]);
    let all: Vec<_> = (0..CHUNKS).map(Some).collect();
    let taken =
        Database::builder().create_with_backend(db.clone()).map_err(Into::into).and_then(Store::of);
    let taken = taken.and_then(|store| {
        let mut taking = CacheLookup::new(&store, later, &ours, CHUNKS)?;
        taking.take_all(job(), &file, &all)?;
        taking.list()
    });
    let used = power.lock().unwrap().used;

    let mut rng = SmallRng::seed_from_u64(seed);
    let power = Arc::new(Mutex::new(Power { left: None, used: 0 }));
    let db = Image::new(&power, db.crashed(&mut rng));
    let ours = Image::new(&power, ours.crashed(&mut rng));
    let file = Arc::new(tempfile::tempfile().unwrap());
    file.write_all_at(&ours.0.lock().unwrap().now, 0).unwrap();
    let store = Database::builder()
        .create_with_backend(db)
        .map_err(Into::into)
        .and_then(Store::of)
        .unwrap();
    let opened = on(ours, file, store, later).unwrap();
    let found = opened.sealed();
    assert!(taken.is_err() || found.len() == u64::from(CHUNKS), "{writes:?} writes, seed {seed}");
    are_right(&opened, &found, &format!("{writes:?} writes, seed {seed}"));
    used
}

#[test]
fn power_may_be_lost_while_cached_outputs_are_reused() {
    let writes = take(None, 0);
    assert!(writes > 10, "only {writes} writes: this tests too little");
    for at in 0..=writes {
        for seed in 0..2 {
            take(Some(at), u64::from(at) * 2 + seed);
        }
    }
}

#[test]
fn power_may_be_lost_while_the_database_is_converted() {
    for recorded in super::migration::RECORDED {
        let (_dir, home) = super::migration::unpack(recorded);
        let old = std::fs::read(home.join("store.redb")).unwrap();
        let convert = |bytes: Vec<u8>, left| {
            let db = Image::new(&Arc::new(Mutex::new(Power { left, used: 0 })), bytes);
            let rows = || {
                let database = Database::builder().create_with_backend(db.clone())?;
                let is_old = migration::is_old(&database)?;
                let store = Store::of_any_version(database);
                if is_old {
                    migration::convert_database(&home, &store, &mut migration::Disk::default())?;
                }
                rows_of(&store)
            };
            (rows(), db)
        };
        let (whole, db) = convert(old.clone(), None);
        let whole = whole.unwrap();
        let writes = db.1.lock().unwrap().used;
        assert!(writes > 10, "only {writes} writes: this tests too little");
        for at in 0..=writes {
            let (_, db) = convert(old.clone(), Some(at));
            let left = db.crashed(&mut SmallRng::seed_from_u64(at.into()));
            assert!(convert(left, None).0.unwrap() == whole, "{recorded:?}: after {at} writes");
        }
    }
}

/// Returns the encoded rows of all jobs, each with its cache key and its failed chunks, and the outcomes.
fn rows_of(store: &Store) -> Result<Vec<Vec<u8>>, StoreError> {
    let mut jobs = store.jobs()?;
    for (job, _) in store.cached_jobs()? {
        jobs.push((job, store.cached_row(job)?.unwrap()));
    }
    let mut rows = Vec::from_iter(store.outcomes()?.into_iter().map(|outcome| outcome.payload));
    for (job, row) in jobs {
        rows.push(encode(&(row, store.cache_key(job)?)));
        store.outputs(job, |batch, _| rows.push(encode(&(batch.outputs, batch.failed))))?;
    }
    Ok(rows)
}
