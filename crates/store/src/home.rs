//! The home folder of a node, with its keys, blobs and database. A lock ensures that no two nodes
//! share a home.

use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{JobId, Keypair};
use essaim_os::place::{self, Kind};

use super::layout::{
    self, AUTHOR_KEY, BLOBS, CONTROL, HASHES, HTTP, JOBS, LOCK, LOGS, NAMES, PAST, PEERS, STORE,
    TURN,
};
use super::lock::{Holder, Lock};
use super::migration::Disk;
use super::{Repair, Store, StoreError, database_file, is_full, migration, repair, result_cache};

/// Maximum number of default home folders per user. A node that starts without a named folder uses
/// one of them.
const SLOTS: usize = 64;

/// Function that opens a home folder.
type Opener = fn(&Path) -> Result<Home, HomeError>;

/// Reason why a home folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HomeError {
    /// Another node is already using the home folder.
    #[error("another essaim is running in {0}")]
    InUse(PathBuf),
    /// No default home folder can be determined for the user.
    #[error("no home folder is known for this user")]
    NoDefault,
    /// The folder is no home yet, and contains a file or folder that a node would overwrite.
    #[error("essaim would overwrite {0}, which it has not created")]
    Foreign(PathBuf),
    /// A key file in the home folder does not contain a valid key.
    #[error("{0} is not a key of essaim")]
    BadKey(PathBuf),
    /// The operating system reported an error about a file or folder.
    #[error("cannot use {path} as a home")]
    Io {
        /// Path of the file or folder.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
    /// The database of the home folder cannot be used.
    #[error("cannot use {path} as a home")]
    Store {
        /// Path of the home folder.
        path: PathBuf,
        /// Reason why the database cannot be used.
        source: StoreError,
    },
}

impl HomeError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            HomeError::InUse(_) => "give this one its own home with --home DIR".into(),
            HomeError::NoDefault => "name a folder with --home DIR or ESSAIM_HOME".into(),
            HomeError::Foreign(_) => "choose an empty folder with --home DIR".into(),
            HomeError::BadKey(path) => {
                format!("move {} to another place; essaim then makes a new key", path.display())
            }
            HomeError::Io { source, .. } if is_full(source) => {
                "the disk is full: make room, or choose a home on another disk with --home DIR"
                    .into()
            }
            HomeError::Store { source, .. } => source.hint().into(),
            HomeError::Io { .. } => {
                "check that the folder is writable, or choose another with --home DIR".into()
            }
        }
    }

    /// True if the user has no data folder, or if the system never lets the user write there.
    /// Another folder then serves as the default home.
    fn is_unwritable(&self) -> bool {
        match self {
            HomeError::NoDefault => true,
            HomeError::Io { source, .. } => {
                let is_refused = matches!(
                    source.kind(),
                    ErrorKind::PermissionDenied
                        | ErrorKind::ReadOnlyFilesystem
                        | ErrorKind::Unsupported
                );
                is_refused || essaim_os::error::lacks_locks(source)
            }
            _ => false,
        }
    }
}

/// A home folder that this process has locked.
#[derive(Debug)]
pub struct Home {
    dir: PathBuf,
    store: Arc<Store>,
    /// Reason why the home is among the temporary files, if it is there.
    refused: Option<HomeError>,
    lock: Arc<Lock>,
}

impl Home {
    /// Opens the home folder `dir`, or creates it. Other users have no access to essaim's files in
    /// the folder. They lose their access to the folder itself if it contains nothing but a home.
    ///
    /// # Errors
    /// Returns [`HomeError::InUse`] if a node has the home, [`HomeError::Foreign`]
    /// if other files are in the way, [`HomeError::Io`] if the folder cannot be written, and
    /// [`HomeError::Store`] if the home is damaged or belongs to a later version of essaim.
    pub fn open(dir: &Path) -> Result<Home, HomeError> {
        Home::open_on(dir, &mut Disk::default())
    }

    /// Works as [`Home::open`] does. An older home is converted on `disk`.
    pub(super) fn open_on(dir: &Path, disk: &mut Disk) -> Result<Home, HomeError> {
        let home = Home::open_locked(dir, Home::lock(dir, Holder::Node)?, disk)?;
        if home.store.is_writable() {
            result_cache::trim(&home.store, dir).map_err(|e| database_error(dir, e))?;
        }
        Ok(home)
    }

    /// Repairs the home folder `dir`, and opens it. Keys, installed programs and accounts are never
    /// affected. If the database is damaged, the unfinished jobs and their outputs are restored;
    /// ended jobs and what the home knew about peers are lost.
    ///
    /// # Errors
    /// Returns the errors of [`Home::open`].
    pub fn repair(dir: &Path) -> Result<(Home, Repair), HomeError> {
        let lock = Home::lock(dir, Holder::Visitor)?;
        let lost = repair::set_aside_if_damaged(dir).map_err(|e| database_error(dir, e))?;
        let before = layout::jobs_in(&dir.join(JOBS)).len();
        let home = Home::open_locked(dir, lock, &mut Disk::default())?;
        let unrestored = before.saturating_sub(layout::jobs_in(&dir.join(JOBS)).len());
        let shortened = repair::forget_missing_outputs(dir, &home.store);
        Ok((
            home,
            Repair { lost, unrestored, shortened: shortened.map_err(|e| database_error(dir, e))? },
        ))
    }

    /// Creates the home folder `dir` if it does not exist, and locks it.
    fn lock(dir: &Path, holder: Holder) -> Result<Lock, HomeError> {
        let io = |path: &Path, source| HomeError::Io { path: path.to_owned(), source };
        migration::refuse_later(dir).map_err(|e| database_error(dir, e))?;
        private_files::new_folder(dir).map_err(|e| io(dir, e))?;
        if let Some(foreign) = foreign(dir) {
            return Err(HomeError::Foreign(foreign));
        }
        if is_only_home(dir) {
            private_files::restrict(dir);
        }
        if !dir.join(TURN).exists() {
            // The home of a later release must not change. The lock works without the file, too.
            migration::refuse_later_database(dir).map_err(|e| database_error(dir, e))?;
            let _ = private_files::write(&dir.join(TURN), b"");
        }
        let lock = Lock::take(dir, holder).map_err(|e| io(dir, e))?;
        let lock = lock.ok_or_else(|| HomeError::InUse(dir.to_owned()))?;
        migration::refuse_later_database(dir).map_err(|e| database_error(dir, e))?;
        Ok(lock)
    }

    fn open_locked(dir: &Path, lock: Lock, disk: &mut Disk) -> Result<Home, HomeError> {
        let jobs = dir.join(JOBS);
        private_files::folder(&jobs).map_err(|source| HomeError::Io { path: jobs, source })?;
        let store = migration::open_converted(dir, disk, open_store);
        let store = Arc::new(store.map_err(|source| database_error(dir, source))?.under(&lock));
        // A server that was killed has left its address.
        super::HttpFiles::of(dir).withdraw();
        Ok(Home { dir: dir.to_owned(), store, refused: None, lock: lock.into() })
    }

    /// Opens the user's first default home folder that no other node is using. So one machine can
    /// run several nodes without configuration. The default homes are the folders `1`, `2`, … in
    /// the user's data folder for essaim. If the user cannot write there, they are in a folder for
    /// temporary files ([`Home::refused`]).
    ///
    /// # Errors
    /// Returns the errors of [`Home::open`], and [`HomeError::NoDefault`].
    pub fn open_default() -> Result<Home, HomeError> {
        Home::default_by(Home::open)
    }

    fn default_by(open: Opener) -> Result<Home, HomeError> {
        let refused = match Home::root().and_then(|root| Home::open_unused(&root, open)) {
            Err(refused) if refused.is_unwritable() => refused,
            other => return other,
        };
        let spare = private_files::temporary_place();
        match private_files::is_usable(&spare).then(|| Home::open_unused(&spare, open)) {
            Some(Ok(home)) => Ok(Home { refused: Some(refused), ..home }),
            _ => Err(refused),
        }
    }

    /// Opens the first home folder in `root` that no other node is using.
    fn open_unused(root: &Path, open: Opener) -> Result<Home, HomeError> {
        for slot in 1..=SLOTS {
            match open(&root.join(slot.to_string())) {
                Err(HomeError::InUse(_)) => {}
                other => return other,
            }
        }
        Err(HomeError::InUse(root.to_owned()))
    }

    /// Returns the reason why this home is in a folder for temporary files, and not in the user's
    /// data folder. `None` if it is where the user expects it.
    #[must_use]
    pub fn refused(&self) -> Option<&HomeError> {
        self.refused.as_ref()
    }

    /// Returns the path of the user's first default home folder, which may not exist.
    ///
    /// # Errors
    /// Returns [`HomeError::NoDefault`] if the user has no data folder.
    pub fn first_default() -> Result<PathBuf, HomeError> {
        Home::root().map(|root| root.join("1"))
    }

    /// Returns the default home folders of the user that exist on the disk. A folder is listed even
    /// if no node uses it.
    ///
    /// # Errors
    /// Returns [`HomeError::NoDefault`] if the user has no data folder.
    pub fn defaults() -> Result<Vec<PathBuf>, HomeError> {
        let spare =
            Some(private_files::temporary_place()).filter(|spare| private_files::is_own(spare));
        let roots = match (Home::root(), spare) {
            (Err(error), None) => return Err(error),
            (root, spare) => root.into_iter().chain(spare),
        };
        let homes = roots.flat_map(|root| (1..=SLOTS).map(move |slot| root.join(slot.to_string())));
        Ok(homes.filter(|home| home.is_dir()).collect())
    }

    /// Returns the path of the key file of the user's own private swarm. `essaim pair` writes this
    /// file. If it exists, the user's nodes join this swarm by default.
    ///
    /// # Errors
    /// Returns [`HomeError::NoDefault`] if the user has no data folder.
    pub fn swarm_file() -> Result<PathBuf, HomeError> {
        Home::root().map(|root| root.join("default.swarm"))
    }

    /// Returns the user's data folder for essaim.
    ///
    /// # Errors
    /// Returns [`HomeError::NoDefault`] if the user has no data folder.
    pub fn root() -> Result<PathBuf, HomeError> {
        place::of(Kind::Data).ok_or(HomeError::NoDefault)
    }

    /// Returns the possible places of the folder with the secrets of private swarms: in the user's
    /// data folder, and else in `home`.
    #[must_use]
    pub fn key_places(home: Option<&Path>) -> Vec<PathBuf> {
        let parents = Home::root().into_iter().chain(home.map(Path::to_owned));
        parents.map(|parent| parent.join(layout::SWARMS)).collect()
    }

    /// Returns the path of the key file of the swarm that was made for one occasion in a home.
    #[must_use]
    pub fn occasion_file(home: &Path) -> PathBuf {
        home.join(layout::OCCASION)
    }

    /// Returns the folder for the files of the workers that are submitted to Slurm.
    #[must_use]
    pub fn slurm_dir(&self) -> PathBuf {
        self.dir.join(layout::SLURM)
    }

    /// Returns the path of the home folder.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the database of the home folder.
    #[must_use]
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Returns the folder for cached blobs from other nodes.
    #[must_use]
    pub fn blobs_dir(&self) -> PathBuf {
        self.dir.join(BLOBS)
    }

    /// Returns the folder in which the node remembers the addresses of its peers.
    #[must_use]
    pub fn peers_dir(&self) -> PathBuf {
        Home::peers_dir_of(&self.dir)
    }

    /// Returns the folder for the author's jobs.
    pub(super) fn jobs_dir(&self) -> PathBuf {
        self.dir.join(JOBS)
    }

    /// Returns the folder for one of the author's jobs.
    pub(super) fn job_dir(&self, job: JobId) -> PathBuf {
        layout::job_dir(&self.dir, job)
    }

    /// True if this is one of the user's default homes.
    pub(super) fn is_default(&self) -> bool {
        Home::root().is_ok_and(|root| self.dir.parent() == Some(root.as_path()))
    }

    /// Returns the secret seed for the key of the node or the author. The `name` is `node` or
    /// `author`. Generated from the system's randomness on first use, and readable by the file's
    /// owner only. The default homes of a user get the same author.
    ///
    /// # Errors
    /// Returns [`HomeError::BadKey`] if the file does not contain a key, and [`HomeError::Io`].
    pub fn seed(&self, name: &str) -> Result<[u8; 32], HomeError> {
        let file = format!("{name}.key");
        let path = self.dir.join(&file);
        if let Some(seed) = read_key(&path)? {
            return Ok(seed);
        }
        let mut seed = rand::random();
        if name == "author" && self.is_default() {
            // Two nodes may need the first home's key at the same time.
            seed = create_key(&Home::first_default()?, &file, &seed)?;
        }
        create_key(&self.dir, &file, &seed)
    }

    /// Returns the path of the file with the author's secret key for one of the author's jobs. The
    /// user needs the file to continue the job on another machine.
    #[must_use]
    pub fn author_key_file(&self, job: JobId) -> PathBuf {
        author_key_file(&self.dir, job)
    }

    /// Returns the key pair of the node or the author. The key pair is made from [`Home::seed`].
    ///
    /// # Errors
    /// Returns the errors of [`Home::seed`].
    pub fn keypair(&self, name: &str) -> Result<Keypair, HomeError> {
        self.seed(name).map(|seed| Keypair::from_seed(&seed))
    }
}

impl Home {
    /// Checks that no node has the home folder `dir`, which is not opened.
    ///
    /// # Errors
    /// Returns [`HomeError::InUse`] if a node has the home.
    pub fn check_free(dir: &Path) -> Result<(), HomeError> {
        let is_used =
            dir.join(LOCK).exists() && matches!(Lock::take(dir, Holder::Visitor), Ok(None));
        if is_used { Err(HomeError::InUse(dir.to_owned())) } else { Ok(()) }
    }

    /// Returns this home with an empty database in memory. A node can start there on a full disk.
    ///
    /// # Errors
    /// Returns an error if the database cannot be created.
    pub fn in_memory(&self) -> Result<Home, StoreError> {
        let store = Arc::new(Store::of(database_file::in_memory()?)?);
        Ok(Home { dir: self.dir.clone(), store, refused: None, lock: Arc::clone(&self.lock) })
    }

    /// True if the disk, or the user's quota, has no room for the database to grow.
    pub fn is_full(&self) -> bool {
        database_file::is_full_at(&self.dir)
    }

    /// Works as [`Home::peers_dir`] does, for a home that may be in use.
    pub fn peers_dir_of(home: &Path) -> PathBuf {
        home.join(PEERS)
    }

    /// Opens a home as [`Home::open`] does, but only for a moment: other processes wait until it is
    /// dropped, and so does this one. No cached output is deleted for lack of space.
    ///
    /// # Errors
    /// Returns the errors of [`Home::open`].
    pub fn visit(dir: &Path) -> Result<Home, HomeError> {
        Home::open_locked(dir, Home::lock(dir, Holder::Visitor)?, &mut Disk::default())
    }

    /// Visits the home that [`Home::open_default`] would open; see [`Home::visit`].
    ///
    /// # Errors
    /// Returns the errors of [`Home::open_default`].
    pub fn visit_default() -> Result<Home, HomeError> {
        Home::default_by(Home::visit)
    }
}

/// Works as [`Home::author_key_file`] does, for a home that may be in use.
pub fn author_key_file(home: &Path, job: JobId) -> PathBuf {
    // A job that was submitted with another key has a file of its own.
    let own = layout::job_dir(home, job).join(AUTHOR_KEY);
    if own.exists() { own } else { home.join(AUTHOR_KEY) }
}

/// Opens the database of the locked home `dir`, and deletes the files that it does not list.
fn open_store(dir: &Path) -> Result<Store, StoreError> {
    repair::restore(dir)?;
    let store = Store::open(&dir.join(STORE))?;
    repair::complete_backups(dir, &store)?;
    repair::sweep_jobs(dir, &store)?;
    result_cache::sweep(&store, dir)?;
    Ok(store)
}

/// Returns the error for a home whose database cannot be used.
fn database_error(dir: &Path, source: StoreError) -> HomeError {
    // The system closes the files of a killed node in any order.
    if source.is_of_other_process() {
        return HomeError::InUse(dir.to_owned());
    }
    HomeError::Store { path: dir.to_owned(), source: source.at(dir) }
}

/// True if the folder `dir` is empty or contains only a home, so nobody else can need it.
fn is_only_home(dir: &Path) -> bool {
    let is_own = |entry: io::Result<DirEntry>| {
        entry.is_ok_and(|entry| NAMES.iter().any(|name| entry.file_name() == *name))
    };
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(is_own))
}

/// Returns a file or folder in `dir` that a node would overwrite, although `dir` is no home yet. A
/// node deletes whatever it does not know in its folders.
fn foreign(dir: &Path) -> Option<PathBuf> {
    let names = [JOBS, BLOBS, HASHES, LOGS, PAST, CONTROL, HTTP];
    let names = names.into_iter().chain(migration::OLD_CACHES);
    let found = names.map(|name| dir.join(name)).find(|path| path.exists())?;
    // Another process may be creating the home at this moment. It creates the lock first.
    let is_home = dir.join(LOCK).exists() || dir.join(STORE).exists();
    (!is_home).then_some(found)
}

/// Stores a secret key in a file of a home folder, unless there is one. Returns the stored key.
fn create_key(home: &Path, file: &str, seed: &[u8; 32]) -> Result<[u8; 32], HomeError> {
    let path = home.join(file);
    let created = private_files::new_folder(home).and_then(|()| private_files::create(&path, seed));
    created.map_err(|source| HomeError::Io { path: path.clone(), source })?;
    read_key(&path)?.ok_or(HomeError::BadKey(path))
}

/// Derives a secret for the purpose `context` from the node's key in a home folder, which may be in
/// use. Returns none if the key cannot be read.
pub fn derived_seed(home: &Path, context: &str) -> Option<[u8; 32]> {
    Some(blake3::derive_key(context, &read_key(&home.join("node.key")).ok()??))
}

/// Returns the secret key in a file. Returns none if there is no such file.
pub(super) fn read_key(path: &Path) -> Result<Option<[u8; 32]>, HomeError> {
    match whole::read(path, 32) {
        Ok(bytes) => bytes.try_into().map(Some).map_err(|_| HomeError::BadKey(path.to_owned())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) if e.kind() == ErrorKind::InvalidData => Err(HomeError::BadKey(path.to_owned())),
        Err(source) => Err(HomeError::Io { path: path.to_owned(), source }),
    }
}
