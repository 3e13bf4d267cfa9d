//! Disk cache for large blobs from other nodes. It contains blobs that are arriving, complete blobs
//! in use, and blobs of past use. The least recently used blobs are evicted for new data; a blob in
//! use is never evicted. A blob that is only served to peers is not in use. The cache shares the
//! budget of `--disk` with everything else that the node stores for other people.
//!
//! To know the hash of a blob of past use is not enough to get it, or to learn that it is here. A file
//! beside the blob lists those for whom it was stored: authors, or private swarms.

mod own;

use std::collections::{HashMap, HashSet};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;
use std::{fs, io};

use essaim_base::blob::{HEAVY_BYTES, Pieces};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{AuthorId, BlobRef};
use essaim_os::file::{bytes_on_disk, free_bytes};

use super::disk_budget::{DiskBudget, fits};
use super::hashes::touch;
use super::layout::{BLOBS, unless_missing};
use super::partial_blob::{self, PartialBlob};

pub(super) use own::NewBlob;

/// Extension of the file that lists those for whom a blob was stored, with 32 bytes each.
const OWNERS: &str = "for";
/// Maximum number of the latest entries in such a file.
const MAX_OWNERS: usize = 64;
/// Number of the cache's files for which one more blob is opened without a look at all of them.
const FILES_PER_LOOK: usize = 256;
/// Maximum number of the blobs that are opened for their length.
const ALIKE: usize = 4;

/// Disk cache for large blobs from other nodes.
#[derive(Debug)]
pub struct BlobCache {
    dir: PathBuf,
    /// Budget for all data of other people.
    pub(super) budget: DiskBudget,
    /// Upper bound for the total size of all data of other people, in bytes.
    stored_bytes: AtomicU64,
    /// Size of the blobs that could be evicted at the latest look at them, in bytes.
    idle_bytes: AtomicU64,
    /// The lock is held while files are listed and deleted, so only threads that may block take it.
    state: Mutex<State>,
    /// Heavy blobs in use. The node's event loop reads this list.
    heavy_in_use: Mutex<Vec<Weak<CachedBlob>>>,
    /// Lock of the thread that copies a file out of an output.
    extracting: Mutex<()>,
}

/// A cached blob in use. The cache does not evict the blob while this value exists.
#[derive(Debug)]
pub struct CachedBlob {
    blob: Arc<PartialBlob>,
    space: Arc<Space>,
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

impl CachedBlob {
    /// Returns the same as [`CachedBlob::pieces`], with its type.
    pub fn partial(&self) -> Arc<PartialBlob> {
        Arc::clone(&self.blob)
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
    /// Heavy blobs that this process has opened, by the same names. One that was verified need not be read
    /// again.
    heavy: HashMap<String, Arc<PartialBlob>>,
    /// Number of the blobs that may be opened before the next look at all files.
    unchecked: usize,
    /// Authors for whom blobs were stored, by the name of the blob's files. A blob of an earlier
    /// process has no entry.
    payers: HashMap<String, AuthorId>,
}

impl State {
    /// Deletes the files of a blob that is not in use.
    fn remove(&mut self, blob: &Idle) -> io::Result<()> {
        self.forget(&blob.stem);
        blob.paths.iter().try_for_each(|path| unless_missing(fs::remove_file(path)))
    }

    fn add(&mut self, blob: &Arc<PartialBlob>) {
        let stem = PartialBlob::stem(&blob.name());
        self.heavy
            .extend((blob.name().len >= HEAVY_BYTES).then(|| (stem.clone(), Arc::clone(blob))));
        self.open.insert(stem, Arc::downgrade(blob));
    }

    fn forget(&mut self, stem: &str) {
        self.payers.remove(stem);
        self.open.remove(stem);
        self.heavy.remove(stem);
    }

    fn in_use(&self, name: BlobRef) -> Option<Arc<CachedBlob>> {
        self.in_use.get(&name)?.upgrade()
    }
}

/// Free space that an eviction is to reach, in bytes.
#[derive(Clone, Copy)]
enum Wanted {
    /// Less is of no use, so no blob goes for it if the idle ones cannot free this much.
    All(u64),
    /// Any part of it helps.
    UpTo(u64),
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
        own::remove_unfinished(dir)?;
        Ok(BlobCache {
            dir: dir.to_owned(),
            budget: DiskBudget::new(max_bytes),
            // The blobs of earlier processes have not been counted yet.
            stored_bytes: AtomicU64::new(u64::MAX / 2),
            idle_bytes: AtomicU64::new(0),
            state: Mutex::default(),
            heavy_in_use: Mutex::default(),
            extracting: Mutex::default(),
        })
    }

    /// Opens the cache of the home folder `home`, without a budget.
    ///
    /// # Errors
    /// Returns the errors of [`BlobCache::new`].
    pub fn in_home(home: &Path) -> io::Result<BlobCache> {
        BlobCache::new(&home.join(BLOBS), u64::MAX)
    }

    /// True if this is the cache of a node in a private swarm.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.budget.private.is_some()
    }

    /// Evicts blobs until the disk has `wanted` free bytes, or until all that are left are in use. Blocks.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn give_way(&self, wanted: u64) -> io::Result<()> {
        self.evict(&mut self.state.locked(), None, Wanted::UpTo(wanted))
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
        let _extracted = self.extract(payer, name);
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
        if let Some(cached) = state.in_use(name) {
            return self.add_owner(payer, name).map(|()| cached);
        }
        self.check(payer, name.len)?;
        if !self.is_for(payer, name) {
            self.remove_files(&mut state, name)?;
        }
        let blob = self.open_files(&mut state, name)?;
        let space = Arc::new(Space { cache: Arc::clone(self), payer });
        let stored = bytes_on_disk(&blob.paths[0], &fs::metadata(&blob.paths[0])?);
        self.budget.reserve(payer, stored, &space)?;
        let cached = self.pin(&mut state, blob, space)?;
        // The length is only a claim, so nothing is evicted for it unless the disk itself is too full.
        let missing = if name.len < HEAVY_BYTES { 0 } else { name.len - stored };
        let is_short = missing > 0 && missing > self.free_bytes();
        if is_short || state.unchecked == 0 {
            self.evict(&mut state, payer, Wanted::All(if is_short { missing } else { 0 }))?;
        }
        state.unchecked = state.unchecked.saturating_sub(1);
        if is_short { fits(missing, self.free_bytes()).map(|()| cached) } else { Ok(cached) }
    }

    /// Marks a blob as in use, and records for whom. `space` counts what is stored of it.
    fn pin(
        &self,
        state: &mut State,
        blob: Arc<PartialBlob>,
        space: Arc<Space>,
    ) -> io::Result<Arc<CachedBlob>> {
        let name = blob.name();
        let payer = space.payer;
        self.add_owner(payer, name)?;
        blob.occupy(Arc::<Space>::downgrade(&space));
        let cached = Arc::new(CachedBlob { blob, space });
        state.in_use.insert(name, Arc::downgrade(&cached));
        if name.len >= HEAVY_BYTES {
            let mut heavy = self.heavy_in_use.locked();
            heavy.retain(|other| other.strong_count() > 0);
            heavy.push(Arc::downgrade(&cached));
        }
        state.payers.extend(payer.map(|payer| (PartialBlob::stem(&name), payer)));
        Ok(cached)
    }

    /// Returns the blob `name` without reading it, and records its use. Creates missing files.
    fn open_files(&self, state: &mut State, name: BlobRef) -> io::Result<Arc<PartialBlob>> {
        let stem = PartialBlob::stem(&name);
        let _verified = state.heavy.remove(&stem).filter(|blob| blob.is_untouched());
        let blob = if let Some(blob) = state.open.get(&stem).and_then(Weak::upgrade)
            && self.contains(name)
        {
            blob
        } else {
            Arc::new(PartialBlob::create(&self.dir, name)?)
        };
        touch(&blob.paths[1]);
        state.add(&blob);
        Ok(blob)
    }

    fn path(&self, name: BlobRef, extension: &str) -> PathBuf {
        self.dir.join(PartialBlob::stem(&name)).with_extension(extension)
    }

    /// Deletes the files of a blob that is not in use.
    fn remove_files(&self, state: &mut State, name: BlobRef) -> io::Result<()> {
        state.forget(&PartialBlob::stem(&name));
        let paths = ["part", "tree", OWNERS].map(|extension| self.path(name, extension));
        paths.iter().try_for_each(|path| unless_missing(fs::remove_file(path)))
    }

    /// Returns the entry for an author in a list of owners. This node's user needs none.
    fn owner(&self, payer: Option<AuthorId>) -> Option<[u8; 32]> {
        self.budget.private.or(payer.map(|author| author.0))
    }

    /// Returns those for whom a blob was stored.
    fn owners(&self, name: BlobRef) -> Vec<[u8; 32]> {
        whole::read(self.path(name, OWNERS), SHORT_BYTES).unwrap_or_default().as_chunks().0.to_vec()
    }

    /// True if the blob `name` was stored for `payer`, or if that is this node's user.
    fn is_for(&self, payer: Option<AuthorId>, name: BlobRef) -> bool {
        self.owner(payer).is_none_or(|owner| self.owners(name).contains(&owner))
    }

    fn add_owner(&self, payer: Option<AuthorId>, name: BlobRef) -> io::Result<()> {
        let mut all = self.owners(name);
        let owner = self.owner(payer).unwrap_or_default();
        if all.contains(&owner) {
            return Ok(());
        }
        all.push(owner);
        let latest = &all[all.len().saturating_sub(MAX_OWNERS)..];
        private_files::write(&self.path(name, OWNERS), latest.as_flattened())
    }

    /// Opens a few heavy blobs of an author that have a length, and that this process has used. Their bytes are not verified.
    #[must_use]
    pub fn with_len(&self, author: AuthorId, len: u64) -> Vec<Arc<fs::File>> {
        if len < HEAVY_BYTES {
            return Vec::new();
        }
        let mut names = Vec::from_iter(self.state.locked().heavy.values().map(|blob| blob.name()));
        names.retain(|name| name.len == len && self.is_for(Some(author), *name));
        let open = |name: &BlobRef| fs::File::open(self.path(*name, "part")).ok().map(Arc::new);
        names.iter().take(ALIKE).filter_map(open).collect()
    }

    /// Returns the free space of the cache's disk, in bytes.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        free_bytes(&self.dir).unwrap_or(u64::MAX)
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
        let stored = self.stored_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let made_room = self.free(payer, bytes, stored > self.max_bytes());
        made_room.inspect_err(|_| self.budget.give_back(bytes, file))
    }

    /// Evicts blobs if the disk itself has too little space for `bytes` more bytes, or if all data exceed
    /// the budget (`is_over`).
    fn free(&self, payer: Option<AuthorId>, bytes: u64, is_over: bool) -> io::Result<()> {
        // The file system needs space of its own.
        let wanted = Some(bytes.saturating_add(bytes.min(HEAVY_BYTES)))
            .filter(|wanted| *wanted > self.free_bytes());
        if is_over || wanted.is_some() {
            self.evict(&mut self.state.locked(), payer, Wanted::All(wanted.unwrap_or(0)))?;
        }
        Ok(())
    }

    /// True if the cache has at least a part of the blob `name`. Reads none of its bytes.
    #[must_use]
    pub fn contains(&self, name: BlobRef) -> bool {
        self.path(name, "part").exists()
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
    /// author cannot evict the blobs of all others. The disk is to have the `wanted` free space.
    /// Also removes the files of blobs of which nothing has arrived.
    fn evict(&self, state: &mut State, payer: Option<AuthorId>, wanted: Wanted) -> io::Result<()> {
        state.open.retain(|_, blob| blob.strong_count() > 0);
        state.in_use.retain(|_, cached| cached.strong_count() > 0);
        let in_use: HashSet<String> = state.in_use.keys().map(PartialBlob::stem).collect();
        let idle = self.idle(&state.payers, &in_use)?.into_iter();
        state.unchecked = 3 * (idle.len() + in_use.len()) / FILES_PER_LOOK;
        let (mut idle, empty): (Vec<Idle>, Vec<Idle>) = idle.partition(|idle| idle.bytes > 0);
        empty.iter().try_for_each(|idle| state.remove(idle))?;
        idle.sort_by_key(|idle| std::cmp::Reverse(idle.used));
        let mut bytes: u64 = idle.iter().map(|idle| idle.bytes).sum();
        let short = |wanted: u64| wanted.saturating_sub(self.free_bytes());
        let may_stay = match wanted {
            Wanted::All(wanted) => bytes.checked_sub(short(wanted)).unwrap_or(bytes),
            Wanted::UpTo(wanted) => bytes.saturating_sub(short(wanted)),
        };
        let most = self.max_bytes().saturating_sub(self.budget.used()).min(may_stay);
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
        self.idle_bytes.store(bytes, Ordering::Relaxed);
        self.stored_bytes.store(bytes + self.budget.used(), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the cached blobs that are not in use.
    fn idle(
        &self,
        payers: &HashMap<String, AuthorId>,
        in_use: &HashSet<String>,
    ) -> io::Result<Vec<Idle>> {
        let mut found: HashMap<String, Idle> = HashMap::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let path = entry.path();
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if in_use.contains(&stem) || stem.starts_with(own::UNFINISHED) {
                continue;
            }
            // The note about a file in an output is removed without the lock.
            let about = match entry.metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                about => about?,
            };
            let idle = found.entry(stem.clone()).or_insert_with(|| Idle {
                payer: payers.get(&stem).copied(),
                stem,
                paths: Vec::new(),
                bytes: 0,
                used: SystemTime::UNIX_EPOCH,
            });
            if path.extension().is_none_or(|extension| extension != OWNERS) {
                idle.bytes += bytes_on_disk(&path, &about);
            }
            idle.used = idle.used.max(about.modified()?);
            idle.paths.push(path);
        }
        Ok(found.into_values().collect())
    }

    /// Returns a blob for any peer that asks: one that is in use, or one of the private swarm.
    pub(super) fn served(self: &Arc<BlobCache>, name: BlobRef) -> Option<Arc<PartialBlob>> {
        let _extracted = self.budget.private.and_then(|_| self.extract(None, name));
        let is_in_use = self.state.locked().in_use(name).is_some();
        let is_open = is_in_use || self.budget.private.is_some() && self.is_for(None, name);
        is_open.then(|| self.find(name)).flatten()
    }
}

impl BlobCache {
    /// Makes this the cache of a node in a private swarm, whose authors share all space and all blobs.
    pub fn for_private_swarm(mut self, swarm: Option<[u8; 32]>) -> BlobCache {
        self.budget.private = swarm;
        self
    }

    /// True if a job of `author` would find at least a part of the blob `name`.
    pub fn has_for(&self, author: AuthorId, name: BlobRef) -> bool {
        self.contains(name) && self.is_for(Some(author), name)
    }

    /// Returns the space that the budget and the disk itself have for the data of `payer`, in bytes.
    pub fn room_for(&self, payer: Option<AuthorId>) -> u64 {
        let on_disk = self.free_bytes().saturating_add(self.idle_bytes.load(Ordering::Relaxed));
        payer.map_or(on_disk, |author| self.left_for(author).min(on_disk))
    }

    /// Returns the bytes that have arrived of the incomplete heavy blobs in use by `payer`, and their
    /// total length.
    pub fn arriving(&self, payer: Option<AuthorId>) -> (u64, u64) {
        let all: Vec<_> = self.heavy_in_use.locked().iter().filter_map(Weak::upgrade).collect();
        let heavy = all.iter().filter(|cached| cached.space.payer == payer);
        PartialBlob::progress(heavy.map(|cached| &*cached.blob))
    }
}
