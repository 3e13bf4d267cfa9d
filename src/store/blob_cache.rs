//! Disk cache for large blobs from other nodes. It contains blobs that are arriving, complete blobs
//! in use, and blobs of past use. The least recently used blobs are evicted for new data; a blob in
//! use is never evicted. A blob that is only served to peers is not in use. The cache shares the
//! budget of `--disk` with everything else that the node stores for other people.

use std::collections::HashMap;
use std::fs::{self};
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;

use essaim_base::blob::Pieces;
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{AuthorId, BlobRef};
use essaim_os::file::bytes_on_disk;

use super::disk_budget::DiskBudget;
use super::partial_blob::{self, PartialBlob};

/// Disk cache for large blobs from other nodes.
#[derive(Debug)]
pub struct BlobCache {
    dir: PathBuf,
    /// Budget for all data of other people.
    pub(super) budget: DiskBudget,
    /// Upper bound for the total size of all data of other people, in bytes.
    stored_bytes: AtomicU64,
    state: Mutex<State>,
}

/// A cached blob in use. The cache does not evict the blob while this value exists.
#[derive(Debug)]
pub struct CachedBlob {
    blob: Arc<PartialBlob>,
    _space: Arc<Space>,
}

/// Disk space of a cached blob in use, which is free again when this value is dropped. The space
/// grows with each piece that arrives.
#[derive(Debug)]
struct Space {
    cache: Arc<BlobCache>,
    payer: Option<AuthorId>,
}

impl partial_blob::Space for Space {
    fn grow(self: Arc<Space>, bytes: u64) -> io::Result<()> {
        self.cache.reserve(self.payer, bytes, &self)
    }
}

impl CachedBlob {
    /// Returns the pieces of the blob, for exchange with other nodes. They do not keep the blob in
    /// the cache: a peer could have a session about the blob for any time.
    #[must_use]
    pub fn pieces(&self) -> Arc<dyn Pieces> {
        Arc::clone(&self.blob) as Arc<dyn Pieces>
    }
}

impl Deref for CachedBlob {
    type Target = PartialBlob;

    fn deref(&self) -> &PartialBlob {
        &self.blob
    }
}

#[derive(Debug, Default)]
struct State {
    in_use: HashMap<BlobRef, Weak<CachedBlob>>,
    /// Blobs in use, and those served to peers, by the name of the blob's files. A blob that is
    /// needed again thus keeps its sessions with peers.
    open: HashMap<String, Weak<PartialBlob>>,
    /// Authors for whom blobs were stored, by the name of the blob's files. A blob of an earlier
    /// process has no entry.
    payers: HashMap<String, AuthorId>,
}

impl State {
    /// Deletes the files of a blob that is not in use.
    fn remove(&mut self, blob: &Idle) -> io::Result<()> {
        self.payers.remove(&blob.stem);
        self.open.remove(&blob.stem);
        blob.paths.iter().try_for_each(fs::remove_file)
    }
}

/// A cached blob that is not in use.
struct Idle {
    stem: String,
    payer: Option<AuthorId>,
    paths: Vec<PathBuf>,
    bytes: u64,
    used: SystemTime,
}

impl BlobCache {
    /// Opens the cache for large blobs in the folder `dir`. The cache and all other data of other
    /// people have at most `max_bytes` bytes. Creates the folder if it is missing.
    ///
    /// # Errors
    /// Returns the system's error if the folder cannot be created.
    pub fn new(dir: &Path, max_bytes: u64) -> io::Result<BlobCache> {
        private_files::folder(dir)?;
        Ok(BlobCache {
            dir: dir.to_owned(),
            budget: DiskBudget::new(max_bytes),
            // The blobs of earlier processes have not been counted yet.
            stored_bytes: AtomicU64::new(u64::MAX / 2),
            state: Mutex::default(),
        })
    }

    /// Returns the maximum total size of all data of other people, in bytes.
    #[must_use]
    pub fn max_bytes(&self) -> u64 {
        self.budget.max_bytes
    }

    /// Returns the space that is left for the data of an author, in bytes.
    #[must_use]
    pub fn left_for(&self, author: AuthorId) -> u64 {
        self.budget.left_for(author)
    }

    /// Returns the space that an author uses, in bytes.
    #[must_use]
    pub fn used_by(&self, author: AuthorId) -> u64 {
        self.budget.used_by(author)
    }

    /// Checks that there is space for a blob of `bytes` bytes at the moment. Reserves nothing.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::StorageFull`] if the share of the author `payer` has too little
    /// space.
    pub fn check(&self, payer: Option<AuthorId>, bytes: u64) -> io::Result<()> {
        self.budget.check(payer, bytes)
    }

    /// True if an author uses up the author's share of the disk.
    #[must_use]
    pub fn is_used_up(&self, author: AuthorId) -> bool {
        self.budget.is_used_up(author)
    }

    /// Opens the blob `name` in the cache, and verifies its bytes on disk. The blob may be
    /// complete, partial or new. The blob is not evicted while the returned reference exists. Its
    /// stored pieces count against the share of the author `payer` for as long.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::StorageFull`] if the data in use leave no
    /// space for the whole blob.
    pub fn open(
        self: &Arc<BlobCache>,
        payer: Option<AuthorId>,
        name: BlobRef,
    ) -> io::Result<Arc<CachedBlob>> {
        let cached = self.open_unread(payer, name)?;
        // A large blob takes seconds, so the lock is released first.
        cached.verify();
        Ok(cached)
    }

    /// Opens the blob `name` in the cache without reading it.
    fn open_unread(
        self: &Arc<BlobCache>,
        payer: Option<AuthorId>,
        name: BlobRef,
    ) -> io::Result<Arc<CachedBlob>> {
        let mut state = self.state.locked();
        if let Some(cached) = state.in_use.get(&name).and_then(Weak::upgrade) {
            return Ok(cached);
        }
        self.check(payer, name.len)?;
        let blob = self.open_files(&mut state, name)?;
        let space = Arc::new(Space { cache: Arc::clone(self), payer });
        let stored = bytes_on_disk(&blob.paths[0], &fs::metadata(&blob.paths[0])?);
        self.budget.reserve(payer, stored, &space)?;
        blob.occupy(Arc::<Space>::downgrade(&space));
        self.evict(&mut state, payer, Some(name))?;
        let cached = Arc::new(CachedBlob { blob, _space: space });
        state.in_use.insert(name, Arc::downgrade(&cached));
        state.payers.extend(payer.map(|payer| (PartialBlob::stem(&name), payer)));
        Ok(cached)
    }

    /// Returns the blob `name` without reading it, and records its use. Creates missing files.
    fn open_files(&self, state: &mut State, name: BlobRef) -> io::Result<Arc<PartialBlob>> {
        let stem = PartialBlob::stem(&name);
        let open = state.open.get(&stem).and_then(Weak::upgrade);
        let blob = match open.filter(|_| self.contains(name)) {
            Some(blob) => blob,
            None => Arc::new(PartialBlob::create(&self.dir, name)?),
        };
        // Many file systems keep no access times, so the modification time records the use.
        let _ = private_files::options()
            .open(&blob.paths[0])
            .and_then(|file| file.set_modified(SystemTime::now()));
        state.open.insert(stem, Arc::downgrade(&blob));
        Ok(blob)
    }

    /// Reserves space for data that are about to be stored, and evicts blobs if necessary. The
    /// space is free again once `file` is dropped.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::StorageFull`] if the data in use leave no
    /// space.
    pub(super) fn reserve<T: Send + Sync + 'static>(
        &self,
        payer: Option<AuthorId>,
        bytes: u64,
        file: &Arc<T>,
    ) -> io::Result<()> {
        self.budget.reserve(payer, bytes, file)?;
        self.make_room(payer, bytes, file)
    }

    /// Takes the space of a file of an earlier process, as [`DiskBudget::occupy`] does, and evicts
    /// blobs if necessary.
    pub(super) fn occupy<T: Send + Sync + 'static>(
        &self,
        payer: AuthorId,
        bytes: u64,
        file: &Arc<T>,
    ) -> io::Result<()> {
        self.budget.occupy(payer, bytes, file)?;
        self.make_room(Some(payer), bytes, file)
    }

    /// Evicts blobs if the `bytes` bytes that were just reserved for `file` need their space.
    fn make_room<T>(&self, payer: Option<AuthorId>, bytes: u64, file: &Arc<T>) -> io::Result<()> {
        if self.stored_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > self.max_bytes() {
            let made_room = self.evict(&mut self.state.locked(), payer, None);
            made_room.inspect_err(|_| self.budget.give_back(bytes, file))?;
        }
        Ok(())
    }

    /// True if the cache has at least a part of the blob `name`. Reads none of its bytes.
    #[must_use]
    pub fn contains(&self, name: BlobRef) -> bool {
        self.dir.join(format!("{}.part", PartialBlob::stem(&name))).exists()
    }

    /// Returns the blob `name` for other nodes, if the cache contains at least a part of it. The
    /// blob may be evicted while the returned reference exists.
    #[must_use]
    pub fn find(&self, name: BlobRef) -> Option<Arc<PartialBlob>> {
        let mut state = self.state.locked();
        if !self.contains(name) {
            return None;
        }
        let blob = self.open_files(&mut state, name).ok()?;
        // A large blob takes seconds, so the lock is released first.
        drop(state);
        blob.verify();
        Some(blob)
    }

    /// Removes the least recently used blobs from the cache until all data fit the budget. An
    /// author that has more than half of the budget loses blobs of its own first, so that one
    /// author cannot evict the blobs of all others. The blob `opening` stays. Also removes the
    /// files of blobs of which nothing has arrived.
    fn evict(
        &self,
        state: &mut State,
        payer: Option<AuthorId>,
        opening: Option<BlobRef>,
    ) -> io::Result<()> {
        state.open.retain(|_, blob| blob.strong_count() > 0);
        state.in_use.retain(|_, cached| cached.strong_count() > 0);
        let in_use: Vec<String> =
            state.in_use.keys().chain(&opening).map(PartialBlob::stem).collect();
        let idle = self.idle(&state.payers, &in_use)?.into_iter();
        let (mut idle, empty): (Vec<Idle>, Vec<Idle>) = idle.partition(|idle| idle.bytes > 0);
        empty.iter().try_for_each(|idle| state.remove(idle))?;
        idle.sort_by_key(|idle| std::cmp::Reverse(idle.used));
        let most = self.max_bytes().saturating_sub(self.budget.used());
        let mut bytes: u64 = idle.iter().map(|idle| idle.bytes).sum();
        let is_own = |idle: &Idle| payer.is_some() && idle.payer == payer;
        let in_use_by_payer = payer.map_or(0, |payer| self.budget.used_by(payer));
        while bytes > most {
            let own: u64 = idle.iter().filter(|idle| is_own(idle)).map(|idle| idle.bytes).sum();
            let is_over = own > 0 && own + in_use_by_payer > self.max_bytes() / 2;
            let Some(at) = idle.iter().rposition(|idle| !is_over || is_own(idle)) else { break };
            let oldest = idle.remove(at);
            bytes -= oldest.bytes;
            state.remove(&oldest)?;
        }
        self.stored_bytes.store(bytes + self.budget.used(), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the cached blobs that are not in use.
    fn idle(&self, payers: &HashMap<String, AuthorId>, in_use: &[String]) -> io::Result<Vec<Idle>> {
        let mut found: HashMap<String, Idle> = HashMap::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let path = entry.path();
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if in_use.contains(&stem) {
                continue;
            }
            let about = entry.metadata()?;
            let idle = found.entry(stem.clone()).or_insert_with(|| Idle {
                payer: payers.get(&stem).copied(),
                stem,
                paths: Vec::new(),
                bytes: 0,
                used: SystemTime::UNIX_EPOCH,
            });
            idle.bytes += bytes_on_disk(&path, &about);
            idle.used = idle.used.max(about.modified()?);
            idle.paths.push(path);
        }
        Ok(found.into_values().collect())
    }
}
