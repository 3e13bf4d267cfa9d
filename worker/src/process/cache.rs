//! Cache of compiled programs on disk, which all nodes of one user share. Each program is compiled
//! by one of them; the others wait for it. The least recently used programs are removed if there
//! are too many. Several machines may share the folder, too.
//!
//! All of this relies on locks of the operating system, which end with the process that holds them.
//! A process has an exclusive lock on the file that it writes, and a shared lock on each program
//! that it uses.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use essaim_os::file::{identify_open, rename, try_lock, try_lock_shared, unlock};
use essaim_os::private;
use walkdir::WalkDir;

use crate::engine;
use crate::message::ProgramId;

/// File name extensions for complete and partially written compiled programs.
const COMPLETE: &str = "cwasm";
const UNDER_WAY: &str = "part";
/// Default maximum size of all compiled programs on disk, in bytes.
pub(super) const CACHE_BYTES: u64 = 2 << 30;
/// Minimum and maximum interval between two checks if another process has compiled a program.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Cache folder for compiled programs. It has one folder per version of the engine and kind of
/// processor.
#[derive(Debug)]
pub(super) struct Cache {
    root: PathBuf,
    dir: PathBuf,
    most: u64,
}

/// Compiled program, or the file for it.
#[derive(Debug)]
pub(super) enum Cached {
    /// The program is in the cache.
    Compiled(File),
    /// The caller has to compile the program.
    Missing(Draft),
}

/// Partially written file of a compiled program. It is locked, and removed on drop.
#[derive(Debug)]
pub(super) struct Draft {
    /// Name of the program in the cache.
    name: String,
    path: PathBuf,
    file: File,
    /// Second handle of the file, which cannot write.
    reader: File,
    is_kept: bool,
}

impl Draft {
    /// Returns a handle for writing the file. The file stays locked while the handle exists, also
    /// in another process.
    pub(super) fn writer(&self) -> io::Result<File> {
        self.file.try_clone()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_kept {
            // The next process with the lock would empty the file, too.
            let _ = fs::remove_file(&self.path);
        }
        // A process that is just being started may still have a copy of the handle.
        unlock(&self.file);
    }
}

impl Cache {
    /// Opens or creates the folder of compiled programs, and removes files that nobody completes.
    pub(super) fn open(root: &Path, most: u64) -> io::Result<Cache> {
        let cache = Cache { root: root.to_owned(), dir: of_this_engine(root), most };
        cache.create()?;
        for (path, ..) in cache.files(UNDER_WAY) {
            remove_unused(&path);
        }
        Ok(cache)
    }

    /// Creates the folder, unless it exists. Users delete caches at any time.
    fn create(&self) -> io::Result<()> {
        private::new_folder(&self.dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.{COMPLETE}"))
    }

    /// Returns the file of a compiled program, or a draft of the file if the caller has to compile
    /// the program. Waits while another process compiles it.
    ///
    /// That process may be suspended, or get hardly any processor time. Each time that `patience`
    /// has passed, one more of the waiting processes therefore compiles the program, too.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be used, and [`ErrorKind::Interrupted`] if
    /// `is_cancelled` is true while the function waits.
    pub(super) fn find_or_begin(
        &self,
        name: &str,
        patience: Duration,
        is_cancelled: impl Fn() -> bool,
    ) -> io::Result<Cached> {
        let since = Instant::now();
        loop {
            if let Some(file) = self.find(name) {
                return Ok(Cached::Compiled(file));
            }
            let waited = since.elapsed();
            let others = waited.as_nanos() / patience.as_nanos().max(1);
            for number in 0..=others {
                let Some(draft) = self.begin(name, number)? else { continue };
                // The process that had the lock before may just have completed the file.
                return Ok(self.find(name).map_or(Cached::Missing(draft), Cached::Compiled));
            }
            if is_cancelled() {
                return Err(ErrorKind::Interrupted.into());
            }
            thread::sleep((waited / 8).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
        }
    }

    /// Returns the file of a compiled program, if there is one. Marks the file as used. A file that
    /// another user could have written is removed.
    fn find(&self, name: &str) -> Option<File> {
        let path = self.path(name);
        let file = File::open(&path).ok()?;
        // Without a lock, the file may be removed, and stays readable on most file systems.
        let _ = try_lock_shared(&file);
        if !private::is_written_by_this_user(&file) {
            let _ = fs::remove_file(path);
            return None;
        }
        // A file that cannot be marked as used is only removed sooner. Windows needs a writer for it.
        let mark = |file: &File| file.set_modified(SystemTime::now());
        let _ = mark(&file).or_else(|_| mark(&private::options().open(&path)?));
        Some(file)
    }

    /// Creates and locks draft `number` of a program's file. Other users cannot read it. Returns
    /// `None` if another process is writing this draft, or has just ended that.
    fn begin(&self, name: &str, number: u128) -> io::Result<Option<Draft>> {
        let path = self.dir.join(format!("{name}.{number}.{UNDER_WAY}"));
        self.create()?;
        let file = private::options().read(false).create(true).truncate(false).open(&path)?;
        match try_lock(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        // The process that had the lock before may have renamed or removed the file.
        let reader = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        if identify_open(&reader)?.0 != identify_open(&file)?.0 {
            return Ok(None);
        }
        file.set_len(0)?;
        Ok(Some(Draft { name: name.to_owned(), path, file, reader, is_kept: false }))
    }

    /// Completes the file of a compiled program, and returns it for reading.
    pub(super) fn keep(&self, mut draft: Draft) -> io::Result<File> {
        // After a crash of this machine, and on other machines, the file is complete or missing.
        draft.file.sync_data()?;
        // Another process may have been faster. Its file stays, because others may use it already.
        if let Some(file) = self.find(&draft.name) {
            return Ok(file);
        }
        // The file system's own time stamps lag behind those that `find` sets.
        draft.file.set_modified(SystemTime::now())?;
        // If the user has deleted the folder meanwhile, the open file still serves this process.
        draft.is_kept = rename(&draft.path, &self.path(&draft.name)).is_ok();
        let file = draft.reader.try_clone()?;
        drop(draft);
        let _ = try_lock_shared(&file);
        self.make_room();
        Ok(file)
    }

    /// Removes the unusable file of a compiled program.
    pub(super) fn remove(&self, name: &str) {
        // The file may be gone already.
        let _ = fs::remove_file(self.path(name));
    }

    /// Returns the path, the time of last use and the length of each cached file, for all versions
    /// of the engine. Only files with the extension `ending` count. Other processes may remove
    /// files meanwhile.
    fn files(&self, ending: &str) -> Vec<(PathBuf, SystemTime, u64)> {
        let files = WalkDir::new(&self.root).min_depth(2).max_depth(2).into_iter().flatten();
        let files = files.filter_map(|file| {
            let about = file.metadata().ok()?;
            Some((file.into_path(), about.modified().ok()?, about.len()))
        });
        files.filter(|(path, ..)| path.extension().is_some_and(|is| is == ending)).collect()
    }

    /// Removes the least recently used programs until the cache is within its maximum size. The
    /// latest program stays, and so do those that a process uses.
    fn make_room(&self) {
        let mut files = self.files(COMPLETE);
        files.sort_by_key(|(_, used, _)| *used);
        let mut all: u64 = files.iter().map(|(.., length)| length).sum();
        files.pop();
        for (path, _, length) in files {
            if all <= self.most {
                break;
            }
            if remove_unused(&path) {
                all -= length;
            }
        }
    }
}

/// Removes a file that no process has locked. Returns true if the file is gone.
fn remove_unused(path: &Path) -> bool {
    // The file stays locked until it is removed.
    let file = File::options().write(true).open(path);
    let is_used = |file: &File| matches!(try_lock(file), Err(TryLockError::WouldBlock));
    !file.as_ref().is_ok_and(is_used) && fs::remove_file(path).is_ok()
}

/// Returns the name of a compiled program in the cache.
pub(super) fn name(program: ProgramId) -> String {
    let hash: String = program.hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{hash}-{}", program.mode.word())
}

/// True if the cache folder `root` contains a compiled program that this version of the engine can
/// use on this processor.
#[must_use]
pub fn is_compiled(root: &Path, program: ProgramId) -> bool {
    let cache = Cache { root: root.to_owned(), dir: of_this_engine(root), most: 0 };
    cache.path(&name(program)).is_file()
}

/// Returns the folder in `root` for programs that this version of the engine compiles for this kind
/// of processor.
fn of_this_engine(root: &Path) -> PathBuf {
    root.join(engine::compiled_tag())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::sync::mpsc::sync_channel;

    use super::*;

    /// Patience of a process that never compiles what another one is compiling.
    const EVER: Duration = Duration::from_secs(1 << 30);

    fn id(program: u8) -> ProgramId {
        ProgramId::plain([program; 32])
    }

    /// Asks for program `program`, which nobody is compiling.
    fn ask(cache: &Cache, program: u8) -> Cached {
        cache.find_or_begin(&name(id(program)), EVER, || false).unwrap()
    }

    fn begin(cache: &Cache, program: u8) -> Draft {
        match ask(cache, program) {
            Cached::Missing(draft) => draft,
            Cached::Compiled(_) => panic!("program {program} is in the cache"),
        }
    }

    fn put(cache: &Cache, program: u8, bytes: usize) {
        let draft = begin(cache, program);
        draft.writer().unwrap().write_all(&vec![program; bytes]).unwrap();
        // Closing is not enough: a process that another test is starting has a copy of the handle.
        unlock(&cache.keep(draft).unwrap());
    }

    fn used(cache: &Cache, program: u8, seconds: u64) {
        let path = cache.path(&name(id(program)));
        let file = File::options().write(true).open(path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }

    #[test]
    fn the_least_recently_used_goes_first_and_what_is_in_use_stays() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 250).unwrap();
        let find = |program| cache.find(&name(id(program))).inspect(unlock);
        put(&cache, 1, 100);
        put(&cache, 2, 100);
        used(&cache, 1, 1_000);
        used(&cache, 2, 2_000);
        // The lookup counts as a use.
        drop(find(1).unwrap());
        put(&cache, 3, 100);
        assert!(find(2).is_none() && find(1).is_some() && find(3).is_some());
        // A program larger than the maximum stays until the next one arrives.
        let mut in_use = cache.find(&name(id(1))).unwrap();
        used(&cache, 1, 1_000);
        put(&cache, 4, 1_000);
        assert!(find(1).is_some() && find(3).is_none() && find(4).is_some());
        let mut bytes = Vec::new();
        in_use.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, [1; 100]);
    }

    #[test]
    fn programs_of_other_versions_of_the_engine_are_removed_too() {
        let dir = tempfile::tempdir().unwrap();
        let old = dir.path().join("wasmtime-1/old.cwasm");
        fs::create_dir(old.parent().unwrap()).unwrap();
        fs::write(&old, [0; 100]).unwrap();
        let cache = Cache::open(dir.path(), 250).unwrap();
        put(&cache, 1, 100);
        assert!(old.exists());
        put(&cache, 2, 100);
        assert!(!old.exists() && cache.find(&name(id(1))).is_some());
    }

    #[test]
    #[cfg(unix)]
    fn other_users_cannot_read_a_compiled_program() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 250).unwrap();
        put(&cache, 1, 100);
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&cache.dir), mode(&cache.path(&name(id(1))))), (0o700, 0o600));
    }

    #[test]
    #[cfg(unix)]
    fn a_file_that_others_can_write_is_not_used() {
        use std::fs::Permissions;
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 1_000).unwrap();
        put(&cache, 1, 100);
        assert!(cache.find(&name(id(1))).is_some() && is_compiled(dir.path(), id(1)));
        let file = cache.path(&name(id(1)));
        fs::set_permissions(&file, Permissions::from_mode(0o620)).unwrap();
        assert!(cache.find(&name(id(1))).is_none() && !is_compiled(dir.path(), id(1)));
    }

    #[test]
    fn a_program_can_be_used_if_the_user_deletes_the_cache_meanwhile() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 1_000).unwrap();
        let draft = begin(&cache, 1);
        draft.writer().unwrap().write_all(b"code").unwrap();
        fs::remove_dir_all(&cache.dir).unwrap();
        let mut code = String::new();
        cache.keep(draft).unwrap().read_to_string(&mut code).unwrap();
        assert_eq!(code, "code");
        put(&cache, 1, 100);
        assert!(is_compiled(dir.path(), id(1)));
    }

    /// Lets another thread ask for program 1, and calls `then` while the thread waits.
    fn ask_and_then(cache: &Cache, then: impl FnOnce()) -> Cached {
        let (sender, waiting) = sync_channel(1);
        thread::scope(|scope| {
            let other = scope.spawn(move || {
                let is_cancelled = || {
                    let _ = sender.try_send(());
                    false
                };
                cache.find_or_begin(&name(id(1)), EVER, is_cancelled).unwrap()
            });
            waiting.recv().expect("the thread does not wait");
            then();
            other.join().unwrap()
        })
    }

    #[test]
    fn a_program_is_compiled_once_and_others_wait_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 1_000).unwrap();
        let draft = begin(&cache, 1);
        let found = ask_and_then(&cache, || {
            draft.writer().unwrap().write_all(b"code").unwrap();
            // Another node starts meanwhile.
            Cache::open(dir.path(), 1_000).unwrap();
            cache.keep(draft).unwrap();
        });
        assert!(matches!(found, Cached::Compiled(_)));
    }

    #[test]
    fn if_the_first_compiler_dies_the_next_one_begins() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 1_000).unwrap();
        let draft = begin(&cache, 1);
        draft.writer().unwrap().write_all(b"half").unwrap();
        let Cached::Missing(next) = ask_and_then(&cache, || drop(draft)) else {
            panic!("half of a program is in the cache");
        };
        assert_eq!(next.file.metadata().unwrap().len(), 0);
    }

    #[test]
    fn who_has_waited_for_long_compiles_the_program_too() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 1_000).unwrap();
        let first = begin(&cache, 1);
        let second = cache.find_or_begin(&name(id(1)), Duration::ZERO, || false).unwrap();
        let Cached::Missing(second) = second else { panic!("the program is in the cache") };
        assert_ne!(first.path, second.path);
        // The file of the faster process stays, since others may use it already.
        let kept = [second, first].map(|draft| {
            draft.writer().unwrap().write_all(b"code").unwrap();
            identify_open(&cache.keep(draft).unwrap()).unwrap().0.number
        });
        assert_eq!(kept[0], kept[1]);
        assert!(cache.files(UNDER_WAY).is_empty() && is_compiled(dir.path(), id(1)));
        let cancelled = begin(&cache, 2);
        let error = cache.find_or_begin(&cancelled.name, EVER, || true).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Interrupted);
    }

    #[test]
    fn what_a_crash_has_left_does_not_stay() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::open(dir.path(), 250).unwrap();
        fs::write(cache.dir.join("left.0.part"), b"half").unwrap();
        let draft = begin(&cache, 1);
        let cache = Cache::open(dir.path(), 250).unwrap();
        let left: Vec<PathBuf> =
            cache.files(UNDER_WAY).into_iter().map(|(path, ..)| path).collect();
        assert_eq!(left, std::slice::from_ref(&draft.path));
        drop(draft);
        assert!(cache.files(UNDER_WAY).is_empty() && !is_compiled(dir.path(), id(1)));
    }
}
