//! Folder with everything that a node keeps for one job of an absent author.
//!
//! The file `job` describes the job. Its content is up to the node, and is replaced as a whole. All
//! other files are logs ([`Log`]). Blobs in custody stay until the job ends. Results are spread
//! over several logs, each of which is deleted once the author has collected its results.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{AuthorId, BlobId, BlobRef, ChunkIndex, ChunkSet, JobId, Leaf};
use essaim_os::file::{remove_folder, sync};
use tracing::warn;

use super::checked_file::{self, Unusable};
use super::disk_budget::segment_bytes;
use super::header_key::HeaderKey;
use super::kept_log::{KeptResult, Log, LogEntry};
use super::layout::{KEPT, unless_missing};
use super::{BlobCache, migration};

/// Version of the format of a job's folder, including the logs and the node's description of the
/// job. A folder of another version is left alone.
const VERSION: u16 = 2;
/// Name of the file that describes the job.
const HEADER: &str = "job";
/// Extension of the names of logs. The rest of a name is a number that is higher for later logs.
const LOG: &str = "log";
/// First byte of a header that is stored as it is, and of one that is encrypted.
const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;

/// Files that a node keeps for one job of another person. Nothing is on the disk before the first
/// write. All methods that write or read files block the thread.
#[derive(Debug)]
pub struct KeptJob {
    dir: PathBuf,
    job: JobId,
    payer: AuthorId,
    cache: Arc<BlobCache>,
    /// All logs, the oldest first. The lock is never held while a file is written.
    logs: Mutex<Vec<Arc<Log>>>,
    writer: Mutex<Writer>,
    /// True if the folder may exist.
    is_stored: AtomicBool,
    is_deleted: AtomicBool,
}

/// State of the one thread that writes to a job's folder.
#[derive(Debug, Default)]
struct Writer {
    /// Log to which blobs in custody are appended.
    custody: Option<Arc<Log>>,
    /// Log to which results are appended.
    results: Option<Arc<Log>>,
    /// Logs with entries that may not be safe on the disk yet.
    unsynced: Vec<Arc<Log>>,
    /// True if the folder has names that may not be safe on the disk yet.
    has_new_names: bool,
    next_log: u64,
    /// Length of the longest header so far, in bytes.
    header_bytes: u64,
    /// Value whose lifetime is that of the header's space in the disk budget.
    header_space: Arc<()>,
}

impl KeptJob {
    /// Prepares a folder for a job in the home folder `home`. Its files count against the share of
    /// the author `payer`.
    pub fn new(home: &Path, cache: &Arc<BlobCache>, job: JobId, payer: AuthorId) -> KeptJob {
        // An earlier folder of the same job may not be deleted yet.
        let name = format!("{job}-{:08x}", rand::random::<u32>());
        KeptJob::at(home.join(KEPT).join(name), cache, job, payer)
    }

    fn at(dir: PathBuf, cache: &Arc<BlobCache>, job: JobId, payer: AuthorId) -> KeptJob {
        KeptJob {
            dir,
            job,
            payer,
            cache: Arc::clone(cache),
            logs: Mutex::default(),
            writer: Mutex::default(),
            is_stored: AtomicBool::new(false),
            is_deleted: AtomicBool::new(false),
        }
    }

    /// Returns the number of the jobs in a home folder, including those that this version cannot read.
    pub fn count(home: &Path) -> usize {
        fs::read_dir(home.join(KEPT)).into_iter().flatten().count()
    }

    /// Returns the jobs that earlier processes have kept in a home folder, each with its header.
    /// Deletes those without an intact header, and leaves out those that need another key than `key`. Reads no log.
    pub fn all(
        home: &Path,
        cache: &Arc<BlobCache>,
        key: Option<&HeaderKey>,
    ) -> Vec<(KeptJob, Vec<u8>)> {
        let open = |dir: PathBuf| {
            let job = JobId::parse(dir.file_name()?.to_str()?.split_once('-')?.0)?;
            let (version, content) = match checked_file::read_any(&dir.join(HEADER)) {
                Ok(read) => read,
                Err(Unusable::Unknown) => return None,
                Err(Unusable::Damaged) => {
                    warn!(job = %job.short(), "a job that was kept on the disk is damaged");
                    remove(&dir);
                    return None;
                }
            };
            let (payer, stored) = content.split_first_chunk()?;
            let header = match (version, stored) {
                (VERSION, [PLAIN, header @ ..]) => header.to_vec(),
                (VERSION, [ENCRYPTED, header @ ..]) => key?.decrypt(header)?,
                (migration::OLD_KEPT_VERSION, old) => migration::kept_header(job, old, key)?,
                _ => return None,
            };
            let mut kept = KeptJob::at(dir, cache, job, AuthorId(*payer));
            *kept.is_stored.get_mut() = true;
            kept.writer.locked().header_bytes = checked_file::frame(VERSION, &content).len() as u64;
            Some((kept, header))
        };
        let entries = fs::read_dir(home.join(KEPT)).into_iter().flatten().flatten();
        entries.filter_map(|entry| open(entry.path())).collect()
    }

    /// Reads and verifies the logs of an earlier process, and deletes all other files except the
    /// header. Returns the intact results. Those of another engine than `engine` count as copies.
    pub fn read(&self, engine: &str) -> io::Result<Vec<KeptResult>> {
        let mut paths = BTreeMap::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let number = name.split_once('.').filter(|(_, extension)| *extension == LOG);
            match number.and_then(|(number, _)| number.parse::<u32>().ok()) {
                Some(number) => drop(paths.insert(number, path)),
                None if name == HEADER => {}
                None => fs::remove_file(path)?,
            }
        }
        let mut results = BTreeMap::<ChunkIndex, KeptResult>::new();
        for (number, path) in paths {
            self.writer.locked().next_log = u64::from(number) + 1;
            let (log, found) = Log::read(&path, self.job)?;
            if found.is_empty() && log.index.locked().blobs.is_empty() {
                fs::remove_file(path)?;
                continue;
            }
            let is_same_engine = log.index.locked().engine.as_deref() == Some(engine);
            for mut result in found {
                if !is_same_engine {
                    result.run = None;
                }
                let has_run = results.get(&result.chunk).is_some_and(|known| known.run.is_some());
                if result.run.is_some() || !has_run {
                    results.insert(result.chunk, result);
                }
            }
            self.logs.locked().push(Arc::new(log));
        }
        Ok(results.into_values().collect())
    }

    /// Takes the space of the files that [`KeptJob::read`] has found from the disk budget.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::StorageFull`] if the budget has too little space.
    pub fn occupy(&self) -> io::Result<()> {
        let writer = self.writer.locked();
        self.cache.occupy(self.payer, writer.header_bytes, &writer.header_space)?;
        let logs = self.logs.locked().clone();
        logs.iter()
            .try_for_each(|log| self.cache.occupy(self.payer, log.index.locked().end, &log.file))
    }

    /// Returns the blob with the hash `id`, if it is kept for the job.
    pub fn find(&self, id: &BlobId) -> Option<Blob> {
        self.logs.locked().iter().find_map(|log| log.find(id))
    }

    /// Returns the blobs in custody.
    pub fn custody(&self) -> Vec<BlobRef> {
        let mut names = Vec::new();
        for log in self.logs.locked().iter() {
            let index = log.index.locked();
            if index.engine.is_none() {
                names.extend(
                    index.blobs.iter().map(|(id, (_, len))| BlobRef { id: *id, len: *len }),
                );
            }
        }
        names
    }

    /// Returns the number of blobs with outputs.
    pub fn outputs(&self) -> usize {
        let count = |log: &Arc<Log>| {
            let index = log.index.locked();
            if index.engine.is_some() { index.blobs.len() } else { 0 }
        };
        self.logs.locked().iter().map(count).sum()
    }

    /// Replaces the description of the job. With a `key`, it is stored encrypted.
    pub fn put_header(&self, header: &[u8], key: Option<&HeaderKey>) -> io::Result<()> {
        let content = match key {
            Some(key) => [&self.payer.0[..], &[ENCRYPTED], &key.encrypt(header)].concat(),
            None => [&self.payer.0[..], &[PLAIN], header].concat(),
        };
        let bytes = checked_file::frame(VERSION, &content);
        self.write(|writer| {
            let more = (bytes.len() as u64).saturating_sub(writer.header_bytes);
            if more > 0 {
                self.cache.reserve(Some(self.payer), more, &writer.header_space)?;
                writer.header_bytes += more;
            }
            writer.has_new_names = true;
            private_files::replace(&self.dir.join(HEADER), &bytes)
        })
    }

    /// Takes the blob `name` into custody until the job ends.
    pub fn put_blob(&self, name: BlobRef, blob: &Blob) -> io::Result<()> {
        let has_it = |log: &Arc<Log>| {
            let index = log.index.locked();
            index.engine.is_none() && index.blobs.contains_key(&name.id)
        };
        self.write(|writer| {
            if self.logs.locked().iter().any(has_it) {
                return Ok(());
            }
            let log = match writer.custody.clone() {
                Some(log) => log,
                None => self.add_log(writer, None)?,
            };
            writer.custody = Some(Arc::clone(&log));
            self.append(writer, &log, &LogEntry::Blob(name), Some(blob))
        })
    }

    /// Adds a result, with the blob that it names. `engine` is the tag of this process's engine.
    pub fn put_result(
        &self,
        engine: &str,
        result: &KeptResult,
        output: Option<&Blob>,
    ) -> io::Result<()> {
        let full = segment_bytes(self.cache.max_bytes());
        self.write(|writer| {
            let log = match writer.results.clone().filter(|log| log.index.locked().end < full) {
                Some(log) => log,
                None => self.add_log(writer, Some(engine))?,
            };
            writer.results = Some(Arc::clone(&log));
            if let Leaf::Blob(name) = result.leaf
                && log.find(&name.id).is_none()
            {
                let output = output.ok_or(io::ErrorKind::NotFound)?;
                self.append(writer, &log, &LogEntry::Blob(name), Some(output))?;
            }
            self.append(writer, &log, &LogEntry::Result(result.clone()), None)
        })
    }

    /// Waits until everything that was written is safe on the disk.
    pub fn sync(&self) -> io::Result<()> {
        self.write(|writer| {
            let synced = writer.unsynced.iter().try_for_each(|log| log.file.sync_data());
            // The system may have dropped some entries, behind which no reader would find others.
            synced.inspect_err(|_| (writer.custody, writer.results) = (None, None))?;
            writer.unsynced.clear();
            if writer.has_new_names {
                // The job's folder and the folder of all jobs may be new, too.
                self.dir.ancestors().take(3).try_for_each(sync)?;
                writer.has_new_names = false;
            }
            Ok(())
        })
    }

    /// True if [`KeptJob::release`] would delete a log.
    pub fn can_release(&self, sealed: &ChunkSet) -> bool {
        self.logs.locked().iter().any(|log| is_collected(log, sealed))
    }

    /// Deletes the logs that contain only results of the chunks `sealed`.
    pub fn release(&self, sealed: &ChunkSet) {
        let mut writer = self.writer.locked();
        let collected: Vec<_> =
            self.logs.locked().extract_if(.., |log| is_collected(log, sealed)).collect();
        for log in collected {
            writer.results.take_if(|open| Arc::ptr_eq(open, &log));
            writer.unsynced.retain(|other| !Arc::ptr_eq(other, &log));
            // A file that remains is deleted with the job.
            let _ = fs::remove_file(&log.path);
        }
    }

    /// Makes all further writes fail, without blocking. Returns true if there are files to delete.
    pub fn forbid_writes(&self) -> bool {
        self.is_deleted.store(true, Ordering::SeqCst);
        self.is_stored.load(Ordering::SeqCst)
    }

    /// Deletes all files of the job. Does not wait for a write in progress.
    pub fn delete(&self) {
        self.forbid_writes();
        // Without its header, the rest of the folder is deleted at the next start.
        let _ = fs::remove_file(self.dir.join(HEADER));
        remove(&self.dir);
    }

    /// Runs a function that writes to the job's folder, which is created if necessary.
    fn write(&self, write: impl FnOnce(&mut Writer) -> io::Result<()>) -> io::Result<()> {
        let mut writer = self.writer.locked();
        if !self.is_stored.swap(true, Ordering::SeqCst) {
            let created = private_files::new_folder(&self.dir);
            created.inspect_err(|_| self.is_stored.store(false, Ordering::SeqCst))?;
        }
        let written = write(&mut writer);
        if self.is_deleted.load(Ordering::SeqCst) {
            remove(&self.dir);
            return Err(io::ErrorKind::NotFound.into());
        }
        written
    }

    /// Creates a log for results of the given engine, or for blobs in custody.
    fn add_log(&self, writer: &mut Writer, engine: Option<&str>) -> io::Result<Arc<Log>> {
        let path = self.dir.join(format!("{}.{LOG}", writer.next_log));
        writer.next_log += 1;
        let log = Arc::new(Log::create(path, self.job)?);
        if let Some(engine) = engine {
            let begun = self.append(writer, &log, &LogEntry::Engine(engine.to_owned()), None);
            begun.inspect_err(|_| drop(fs::remove_file(&log.path)))?;
        }
        writer.has_new_names = true;
        self.logs.locked().push(Arc::clone(&log));
        Ok(log)
    }

    fn append(
        &self,
        writer: &mut Writer,
        log: &Arc<Log>,
        entry: &LogEntry,
        blob: Option<&Blob>,
    ) -> io::Result<()> {
        log.append(&self.cache, self.payer, entry, blob)?;
        if !writer.unsynced.iter().any(|other| Arc::ptr_eq(other, log)) {
            writer.unsynced.push(Arc::clone(log));
        }
        Ok(())
    }
}

/// True if a log contains results, and only those of the chunks `sealed`.
fn is_collected(log: &Log, sealed: &ChunkSet) -> bool {
    let index = log.index.locked();
    !index.chunks.is_empty() && index.chunks.difference(sealed).is_empty()
}

fn remove(dir: &Path) {
    if let Err(error) = unless_missing(remove_folder(dir)) {
        warn!(%error, dir = %dir.display(), "the files of a job cannot be deleted");
    }
}
