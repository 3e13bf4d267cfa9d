//! Database of a node, which stores everything that must survive a crash. Only the bytes of blobs
//! and outputs are in files of their own.
//!
//! Every change is one transaction: once the call returns, the change is durable; before, it may be
//! lost but is never partial.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use essaim_base::private_files;
use essaim_jobs::{JobId, NodeId, decode, encode};
use redb::{
    Database, Durability, Key, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable,
    ReadableTableMetadata, Table, TableDefinition, Value, WriteTransaction,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::StoreError;
use super::backup::Backup;
use super::database_file::{self, DatabaseFile};
use super::layout::{VERSION, unless_missing};
use super::lock::{Lock, Locked};
use super::rows::{Batch, BatchDigest, CacheKey, CachedJob, JobRow};

/// Maximum length of one database row, in bytes. The longest rows contain a manifest and the paths
/// of its files.
const ROW_BYTES: usize = 256 << 20;

/// Key of a table with one row per job, node or hash.
type Id = [u8; 32];

const META: TableDefinition<&str, u64> = TableDefinition::new("meta");
/// Database table of the jobs submitted by this node's author. Maps a job to its encoded
/// [`JobRow`].
pub(super) const JOBS: TableDefinition<Id, &[u8]> = TableDefinition::new("jobs");
/// Database table of the outputs that are safely on disk. Maps a job and a batch number to an
/// encoded [`Batch`].
pub(super) const OUTPUTS: TableDefinition<(Id, u32), &[u8]> = TableDefinition::new("outputs");
/// Database table of the chunks that failed and will not run again. Maps a job and a batch number
/// to positions in the batch. Few batches have such chunks.
pub(super) const FAILURES: TableDefinition<(Id, u32), &[u8]> = TableDefinition::new("failures");
/// Database table of digests of reusable outputs. Maps a job and a batch number to a
/// [`BatchDigest`].
const DIGESTS: TableDefinition<(Id, u32), &[u8]> = TableDefinition::new("sums");
/// Database table of result cache keys, which identify jobs with reusable outputs. Maps a job to
/// its encoded [`CacheKey`]. Contains the jobs whose outputs later jobs may reuse, including cached
/// jobs.
pub(super) const CACHE_KEYS: TableDefinition<Id, &[u8]> = TableDefinition::new("keys");
/// Database table of the finished jobs whose outputs are cached. Maps a job to its encoded
/// [`CachedJob`].
pub(super) const CACHED_JOBS: TableDefinition<Id, &[u8]> = TableDefinition::new("past");
/// Database table that maps each of these jobs to its encoded [`JobRow`].
pub(super) const CACHED_ROWS: TableDefinition<Id, &[u8]> = TableDefinition::new("past rows");

/// Database table of other nodes' reputations. Maps a node to its encoded [`Reputation`].
const PEERS: TableDefinition<Id, &[u8]> = TableDefinition::new("peers");
/// Database table of the user's own nodes on other machines.
const OWN: TableDefinition<Id, ()> = TableDefinition::new("own peers");
/// Maximum number of nodes with a stored reputation. The least recently seen are forgotten first.
pub const PEERS_KEPT: usize = 4_096;

/// Reputation of a node: how often its results agreed with those of other nodes. Only chunks that
/// other nodes ran too are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reputation {
    /// Number of the node's results that agreed with a quorum.
    pub agreed: u64,
    /// Number of the node's results that differed from the result of a quorum.
    pub outvoted: u64,
    /// Time at which the node was last banned from a job, in milliseconds since 1970.
    pub banned_ms: Option<u64>,
    /// Time of the latest change of the node's reputation, in milliseconds since 1970. The database
    /// stores a later time if it contains a change that is not earlier.
    pub seen_ms: u64,
}

/// Database of one home folder.
#[derive(Debug)]
pub struct Store {
    file: DatabaseFile,
    /// Folder of the home, if this is only a copy of its database, because its disk is full.
    full_home: Option<PathBuf>,
    /// Lock of the home. It is released after the file has been closed, which can take long, so a free home can be opened.
    _lock: Option<Arc<Locked>>,
}

impl Store {
    /// Opens the database in the file `path`, or creates it. A database is recovered to its last
    /// complete transaction.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the database cannot be opened.
    pub fn open(path: &Path) -> Result<Store, StoreError> {
        let open = |database| {
            let mut store = Store::of(database)?;
            store.file.path = Some(path.to_owned());
            Ok(store)
        };
        if path.exists() {
            // Copies of the file, such as backups, keep its permissions.
            private_files::restrict(path);
            return open(database_file::open_existing(path)?);
        }
        // A partly created database cannot be opened, so it is created under another name and
        // renamed.
        let new = path.with_extension("new");
        unless_missing(fs::remove_file(&new))?;
        let store = open(database_file::open(&new)?)?;
        private_files::restrict(&new);
        essaim_os::file::rename(&new, path)?;
        Ok(store)
    }

    pub(super) fn of(database: Database) -> Result<Store, StoreError> {
        let store = Store::of_any_version(database);
        match version_of(&store.read()?)? {
            Some(VERSION) => {}
            Some(other) => return Err(StoreError::Version(other)),
            None => store.change(|change| {
                create_tables(change)?;
                set_version(change)
            })?,
        }
        Ok(store)
    }

    pub(super) fn of_any_version(database: Database) -> Store {
        Store { file: DatabaseFile::new(database), full_home: None, _lock: None }
    }

    /// Lets all changes fail, as on the full disk of the home folder `home`.
    pub(super) fn on_full_disk(self, home: &Path) -> Store {
        Store { full_home: Some(home.to_owned()), ..self }
    }

    /// Keeps a home locked for as long as this database is open.
    pub(super) fn under(self, lock: &Lock) -> Store {
        Store { _lock: Some(lock.share()), ..self }
    }

    /// True if the database is the one on the disk, and no copy in memory that refuses changes.
    pub(super) fn is_writable(&self) -> bool {
        self.full_home.is_none()
    }

    /// Runs a database transaction, and returns once the changes are durable.
    pub(super) fn change<T>(
        &self,
        of: impl FnOnce(&WriteTransaction) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Some(home) = &self.full_home {
            return Err(StoreError::Full(home.clone()));
        }
        let run = || {
            let database = self.file.for_writing()?;
            let mut change = database.begin_write()?;
            change.set_durability(Durability::Immediate)?;
            // Bytes sent by a peer must not be able to pass for a complete transaction.
            change.set_two_phase_commit(true);
            let out = of(&change)?;
            change.commit()?;
            Ok(out)
        };
        run().map_err(|error| self.file.on_failure(error))
    }

    /// Opens a snapshot of the database for reading.
    pub(super) fn read(&self) -> Result<ReadTransaction, StoreError> {
        let begin = || Ok(self.file.for_reading()?.begin_read()?);
        begin().map_err(|error| self.file.on_failure(error))
    }

    /// Returns a number that is greater than all numbers returned before, by at least 2^32. A node
    /// counts its messages from this number on, so that its peers recognize the latest ones after a
    /// restart.
    ///
    /// The order comes from a counter, because a clock can be set back. But the counter itself is
    /// set back if the home is restored from a backup. So it also keeps up with the minutes of the
    /// clock: `now` is the time since 1970 (hybrid logical clock: Kulkarni et al., 2014).
    ///
    /// # Errors
    /// Returns an error if the database cannot be read or written.
    pub fn next_incarnation(&self, now: Duration) -> Result<u64, StoreError> {
        // Larger numbers would leave no space for the messages.
        let minutes = (now.as_secs() / 60).min(u64::from(u32::MAX / 2));
        self.change(|change| {
            let mut meta = change.open_table(META)?;
            let before = meta.get("starts")?.map_or(0, |starts| starts.value());
            let starts = minutes.max(before + 1);
            meta.insert("starts", starts)?;
            Ok(starts << 32)
        })
    }

    /// Returns the jobs of this node's author from the database. Damaged ones are left out.
    pub(super) fn jobs(&self) -> Result<Vec<(JobId, JobRow)>, StoreError> {
        let all = self.rows(JOBS, |job, row| Ok((JobId(job), job_row(JobId(job), row))))?;
        Ok(all.into_iter().filter_map(|(job, row)| Some((job, row?))).collect())
    }

    /// Returns the identifiers of all saved jobs, including damaged ones.
    pub(super) fn job_ids(&self) -> Result<Vec<JobId>, StoreError> {
        // A missing table must not look like one without jobs, whose folders would be deleted.
        all_rows(&self.read()?.open_table(JOBS)?, |job, _| Ok(JobId(job)))
    }

    /// Works as [`all_rows`] does, on a snapshot. A table that was never written has no rows.
    pub(super) fn rows<V: Value, T>(
        &self,
        table: TableDefinition<Id, V>,
        of: impl Fn(Id, V::SelfType<'_>) -> Result<T, StoreError>,
    ) -> Result<Vec<T>, StoreError> {
        open_if_any(&self.read()?, table)?.map_or(Ok(Vec::new()), |table| all_rows(&table, of))
    }

    /// Returns the database row of a job, if there is an intact one.
    pub(super) fn job(&self, job: JobId) -> Result<Option<JobRow>, StoreError> {
        let jobs = self.read()?.open_table(JOBS)?;
        Ok(jobs.get(job.0)?.and_then(|row| job_row(job, row.value())))
    }

    /// Adds a job to the database. Adds the job's cache key too, if later jobs may reuse its
    /// outputs.
    pub(super) fn put_job(
        &self,
        job: JobId,
        row: &JobRow,
        key: Option<CacheKey>,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            change.open_table(JOBS)?.insert(job.0, encode(row).as_slice())?;
            if let Some(key) = key {
                change.open_table(CACHE_KEYS)?.insert(job.0, encode(&key).as_slice())?;
            }
            Ok(())
        })?;
        self.back_up(job, &Backup::Job(Box::new(row.clone()), key));
        Ok(())
    }

    /// Copies rows of a job to the job's folder, if this is the database of a home.
    fn back_up(&self, job: JobId, rows: &Backup) {
        if let Some(home) = self.file.path.as_deref().and_then(Path::parent) {
            rows.append(home, job);
        }
    }

    /// Returns the cache key of a job, if later jobs may reuse the job's outputs.
    pub(super) fn cache_key(&self, job: JobId) -> Result<Option<CacheKey>, StoreError> {
        row(&self.read()?.open_table(CACHE_KEYS)?, job.0)
    }

    /// Returns the reputations of all known nodes.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn peers(&self) -> Result<Vec<(NodeId, Reputation)>, StoreError> {
        self.rows(PEERS, |node, repute| Ok((NodeId(node), decode(repute, ROW_BYTES)?)))
    }

    /// Adds newly observed results and bans to the stored reputations of nodes. Counts are summed,
    /// and the later times are kept. Beyond [`PEERS_KEPT`] nodes, the least recently seen are
    /// forgotten.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn record_peers(&self, seen: &[(NodeId, Reputation)]) -> Result<(), StoreError> {
        self.change(|change| {
            let mut peers = change.open_table(PEERS)?;
            let seen_ms = |_, repute: &[u8]| Ok(decode::<Reputation>(repute, ROW_BYTES)?.seen_ms);
            let latest = all_rows(&peers, seen_ms)?.into_iter().max().unwrap_or(0);
            for (node, new) in seen {
                let known: Reputation = row(&peers, node.0)?.unwrap_or_default();
                let sum = Reputation {
                    agreed: known.agreed.saturating_add(new.agreed),
                    outvoted: known.outvoted.saturating_add(new.outvoted),
                    banned_ms: known.banned_ms.max(new.banned_ms),
                    // The clock may have been set back since the latest change.
                    seen_ms: new.seen_ms.max(latest.saturating_add(1)),
                };
                peers.insert(node.0, encode(&sum).as_slice())?;
            }
            keep_latest(&mut peers, PEERS_KEPT, seen_ms)
        })
    }

    /// Deletes the reputation of a node, and returns true if the node had one.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn forget_peer(&self, node: NodeId) -> Result<bool, StoreError> {
        self.change(|change| Ok(change.open_table(PEERS)?.remove(node.0)?.is_some()))
    }

    /// Returns the user's own nodes on other machines.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn own_peers(&self) -> Result<HashSet<NodeId>, StoreError> {
        Ok(self.rows(OWN, |node, ()| Ok(NodeId(node)))?.into_iter().collect())
    }

    /// Marks a node as belonging to the user, or removes the mark.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn set_own_peer(&self, node: NodeId, is_own: bool) -> Result<(), StoreError> {
        self.change(|change| {
            let mut own = change.open_table(OWN)?;
            if is_own {
                own.insert(node.0, ())?;
            } else {
                own.remove(node.0)?;
            }
            Ok(())
        })
    }

    /// Deletes a job and its outputs from the database.
    pub(super) fn remove_job(&self, job: JobId) -> Result<(), StoreError> {
        self.change(|change| {
            change.open_table(JOBS)?.remove(job.0)?;
            remove_outputs(change, job)
        })
    }

    /// Moves a finished job to the result cache. Removes the cached jobs `others`, which the job
    /// supersedes.
    pub(super) fn retire(
        &self,
        job: JobId,
        row: &JobRow,
        past: &CachedJob,
        others: &[JobId],
    ) -> Result<(), StoreError> {
        self.change(|change| {
            change.open_table(JOBS)?.remove(job.0)?;
            change.open_table(CACHED_JOBS)?.insert(job.0, encode(past).as_slice())?;
            change.open_table(CACHED_ROWS)?.insert(job.0, encode(row).as_slice())?;
            remove_cached(change, others)
        })
    }

    /// Returns the finished jobs whose outputs are cached.
    pub(super) fn cached_jobs(&self) -> Result<Vec<(JobId, CachedJob)>, StoreError> {
        let table = self.read()?.open_table(CACHED_JOBS)?;
        all_rows(&table, |job, past| Ok((JobId(job), decode(past, ROW_BYTES)?)))
    }

    /// Returns the row of a cached job, if there is an intact one.
    pub(super) fn cached_row(&self, job: JobId) -> Result<Option<JobRow>, StoreError> {
        let rows = self.read()?.open_table(CACHED_ROWS)?;
        Ok(rows.get(job.0)?.and_then(|row| job_row(job, row.value())))
    }

    /// Removes the given cached jobs and their outputs from the database.
    pub(super) fn remove_cached(&self, jobs: &[JobId]) -> Result<(), StoreError> {
        self.change(|change| remove_cached(change, jobs))
    }

    /// Records the latest use of cached jobs. The least recently used jobs are removed first.
    pub(super) fn touch_cached(&self, jobs: &[JobId], used: u64) -> Result<(), StoreError> {
        self.change(|change| {
            let mut table = change.open_table(CACHED_JOBS)?;
            for job in jobs {
                if let Some(past) = row(&table, job.0)? {
                    table.insert(job.0, encode(&CachedJob { used, ..past }).as_slice())?;
                }
            }
            Ok(())
        })
    }

    /// Records that a batch of outputs of `job` is safely on disk. Records the batch's digest too,
    /// if later jobs may reuse some of the outputs.
    pub(super) fn put_outputs(
        &self,
        job: JobId,
        number: u32,
        batch: &Batch,
        sum: Option<&BatchDigest>,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let key = (job.0, number);
            change.open_table(OUTPUTS)?.insert(key, encode(batch).as_slice())?;
            if !batch.failed.is_empty() {
                change.open_table(FAILURES)?.insert(key, encode(&batch.failed).as_slice())?;
            }
            if let Some(sum) = sum {
                change.open_table(DIGESTS)?.insert(key, encode(sum).as_slice())?;
            }
            Ok(())
        })?;
        self.back_up(job, &Backup::of_outputs(number, batch.clone(), sum.cloned()));
        Ok(())
    }

    /// Deletes the batches of outputs of `job` from the number `first` on.
    pub(super) fn remove_batches_from(&self, job: JobId, first: u32) -> Result<(), StoreError> {
        self.change(|change| remove_batches(change, job, first))
    }

    /// Calls `each` for every stored batch of outputs of `job`, the earliest batch first. Returns
    /// the next batch number.
    pub(super) fn outputs(
        &self,
        job: JobId,
        mut each: impl FnMut(Batch, Option<BatchDigest>),
    ) -> Result<u32, StoreError> {
        let read = self.read()?;
        let outputs = read.open_table(OUTPUTS)?;
        let sums = read.open_table(DIGESTS)?;
        let failures = read.open_table(FAILURES)?;
        let mut next = 0;
        for entry in outputs.range((job.0, 0)..=(job.0, u32::MAX))? {
            let (key, batch) = entry?;
            let sum = row(&sums, key.value())?;
            let failed = row(&failures, key.value())?;
            let batch: Batch = decode(batch.value(), ROW_BYTES)?;
            each(Batch { failed: failed.unwrap_or_default(), ..batch }, sum);
            next = key.value().1 + 1;
        }
        Ok(next)
    }

    /// Calls `each` for every batch of reusable outputs of `job`, the latest batch first.
    pub(super) fn outputs_back(
        &self,
        job: JobId,
        mut each: impl FnMut(Batch, BatchDigest) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let read = self.read()?;
        let outputs = read.open_table(OUTPUTS)?;
        let sums = read.open_table(DIGESTS)?;
        for entry in sums.range((job.0, 0)..=(job.0, u32::MAX))?.rev() {
            let (key, sum) = entry?;
            if let Some(batch) = row(&outputs, key.value())? {
                each(batch, decode(sum.value(), ROW_BYTES)?)?;
            }
        }
        Ok(())
    }
}

/// Opens a table for reading. Returns `None` if the database has no such table yet.
pub(super) fn open_if_any<K: Key, V: Value>(
    read: &ReadTransaction,
    table: TableDefinition<K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, StoreError> {
    match read.open_table(table) {
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
        opened => Ok(Some(opened?)),
    }
}

/// Returns the decoded row with the given key, if there is one.
fn row<K: Key + 'static, T: DeserializeOwned>(
    table: &impl ReadableTable<K, &'static [u8]>,
    key: K::SelfType<'_>,
) -> Result<Option<T>, StoreError> {
    Ok(table.get(key)?.map(|row| decode(row.value(), ROW_BYTES)).transpose()?)
}

/// Returns what `of` makes of each key and row of a table, in the order of the keys.
pub(super) fn all_rows<V: Value + 'static, T>(
    table: &impl ReadableTable<Id, V>,
    of: impl Fn(Id, V::SelfType<'_>) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    let mut all = Vec::new();
    for entry in table.iter()? {
        let (key, row) = entry?;
        all.push(of(key.value(), row.value())?);
    }
    Ok(all)
}

/// Removes the rows with the earliest `time` from a table until at most `most` rows are left.
pub(super) fn keep_latest<V: Value>(
    table: &mut Table<'_, Id, V>,
    most: usize,
    time: impl Fn(Id, V::SelfType<'_>) -> Result<u64, StoreError>,
) -> Result<(), StoreError> {
    if table.len()? > most as u64 {
        let mut all = all_rows(table, |key, row| Ok((time(key, row)?, key)))?;
        all.sort_unstable();
        for (_, key) in all.iter().rev().skip(most) {
            table.remove(key)?;
        }
    }
    Ok(())
}

/// Returns the version of a database's format. A new database has none.
pub(super) fn version_of(read: &ReadTransaction) -> Result<Option<u64>, StoreError> {
    let Some(meta) = open_if_any(read, META)? else { return Ok(None) };
    Ok(meta.get("version")?.map(|version| version.value()))
}

/// Creates the tables that readers expect.
pub(super) fn create_tables(change: &WriteTransaction) -> Result<(), StoreError> {
    for table in [JOBS, CACHE_KEYS, CACHED_JOBS, CACHED_ROWS] {
        change.open_table(table)?;
    }
    for table in [OUTPUTS, FAILURES, DIGESTS] {
        change.open_table(table)?;
    }
    Ok(())
}

/// Records that a database has today's format.
pub(super) fn set_version(change: &WriteTransaction) -> Result<(), StoreError> {
    change.open_table(META)?.insert("version", VERSION)?;
    Ok(())
}

/// Decodes the database row of a job. Returns `None` if it is damaged.
fn job_row(job: JobId, bytes: &[u8]) -> Option<JobRow> {
    let row = decode(bytes, ROW_BYTES);
    row.inspect_err(|error| tracing::warn!(job = %job.short(), %error, "a job is damaged")).ok()
}

fn remove_cached(change: &WriteTransaction, jobs: &[JobId]) -> Result<(), StoreError> {
    for job in jobs {
        change.open_table(CACHED_JOBS)?.remove(job.0)?;
        change.open_table(CACHED_ROWS)?.remove(job.0)?;
        remove_outputs(change, *job)?;
    }
    Ok(())
}

/// Removes all rows about the outputs of a job.
fn remove_outputs(change: &WriteTransaction, job: JobId) -> Result<(), StoreError> {
    change.open_table(CACHE_KEYS)?.remove(job.0)?;
    remove_batches(change, job, 0)
}

/// Removes the rows about the batches of a job's outputs, from the number `first` on.
fn remove_batches(change: &WriteTransaction, job: JobId, first: u32) -> Result<(), StoreError> {
    let all = (job.0, first)..=(job.0, u32::MAX);
    change.open_table(OUTPUTS)?.retain_in(all.clone(), |_, _| false)?;
    change.open_table(FAILURES)?.retain_in(all.clone(), |_, _| false)?;
    change.open_table(DIGESTS)?.retain_in(all, |_, _| false)?;
    Ok(())
}
