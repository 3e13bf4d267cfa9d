//! Random calls of the WASI functions for files, and of the same functions of Linux in a folder of
//! this machine. Both must give the same results, errors and bytes.

mod whole;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::MountKind;
use essaim_jobs::archive::{ArchiveEntry, Index};
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rustix::fs::{AtFlags, Dir, FileType, OFlags, SeekFrom, Stat};
use rustix::io::Errno;
use tempfile::TempDir;

use super::super::files::ROOT_DESCRIPTOR;
use super::super::metadata::*;
use super::super::paths::*;
use super::*;
use crate::progress::Progress;
use crate::{ChunkSpec, Data, DataFile, ProgramSpec, Sink, Stdin, Stdio};

const SEEDS: u64 = 100;
/// Number of operations per seed. All seeds together have 100,000 operations.
const OPERATIONS: usize = 1_000;
/// Number of operations that a failure shows.
const SHOWN: usize = 50;

/// Addresses in the program's memory: of results, of a list with one buffer, of two paths, and of
/// the buffer.
const RESULT: u32 = 0;
const BUFFERS: u32 = 128;
const PATH: u32 = 4_096;
const NEW_PATH: u32 = 8_192;
const BUFFER: u32 = 16_384;

struct World {
    random: ChaCha12Rng,
    dir: TempDir,
    guest: Guest,
    memory: Vec<u8>,
    /// Open files and folders of this machine, by the descriptor that the program has for the same.
    /// The first one is the root folder.
    open: BTreeMap<u32, File>,
    /// Operations so far.
    log: Vec<String>,
}

#[test]
fn random_operations_have_the_same_results_and_errors_as_on_this_machine() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for operation in 1..=OPERATIONS {
            world.operate();
            if operation.is_multiple_of(200) {
                world.compare();
            }
        }
        world.clean_up();
    }
}

#[test]
fn no_file_is_longer_than_its_offsets_can_be() {
    const FILE: u32 = ROOT_DESCRIPTOR + 1;
    let mut world = World::new(0);
    world.put(PATH, "c");
    world.buffer(1);
    let opened = world.call(|memory, guest| {
        path_open(memory, guest, ROOT_DESCRIPTOR, 0, PATH, 1, 0, RIGHT_WRITE, 0, 0, RESULT)
    });
    assert_eq!(opened, Ok(()));
    let mut seek = |offset, whence| {
        world.call(|memory, guest| fd_seek(memory, guest, FILE, offset, whence, RESULT))
    };
    assert_eq!((seek(i64::MAX, 0), seek(1, 1)), (Ok(()), Err(errno::INVAL)));
    let written = world.call(|memory, guest| fd_write(memory, guest, FILE, BUFFERS, 1, RESULT));
    assert_eq!(written, Err(errno::FBIG));
    let last = i64::MAX as u64 - 1;
    let written =
        world.call(|memory, guest| fd_pwrite(memory, guest, FILE, BUFFERS, 1, last, RESULT));
    assert_eq!(written, Ok(()));
    let resized = world.call(|memory, guest| fd_filestat_set_size(memory, guest, FILE, 1 << 63));
    assert_eq!(resized, Err(errno::FBIG));
}

/// Returns the error number of WASI for an error of Linux. Unexpected errors are negative.
fn errno_of(error: Errno) -> i32 {
    match error {
        Errno::BADF => errno::BADF,
        Errno::BUSY => errno::BUSY,
        Errno::EXIST => errno::EXIST,
        Errno::INVAL => errno::INVAL,
        Errno::ISDIR => errno::ISDIR,
        Errno::LOOP => errno::LOOP,
        Errno::NAMETOOLONG => errno::NAMETOOLONG,
        Errno::NOENT => errno::NOENT,
        Errno::NOTDIR => errno::NOTDIR,
        Errno::NOTEMPTY => errno::NOTEMPTY,
        Errno::PERM => errno::PERM,
        other => -other.raw_os_error(),
    }
}

fn content(random: &mut ChaCha12Rng, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    random.fill_bytes(&mut bytes);
    bytes
}

/// Returns the WASI number of a kind of file.
fn wasi_type(of_linux: FileType) -> u8 {
    match of_linux {
        FileType::Directory => DIRECTORY,
        FileType::Symlink => SYMBOLIC_LINK,
        _ => 4,
    }
}

/// Returns the kind of a file, its length and the number of its names. Both are 0 for a folder.
fn description(stat: &Stat) -> (u8, u64, u64) {
    match wasi_type(FileType::from_raw_mode(stat.st_mode)) {
        DIRECTORY => (DIRECTORY, 0, 0),
        #[allow(clippy::useless_conversion, reason = "the type depends on the architecture")]
        kind => (kind, stat.st_size as u64, stat.st_nlink.into()),
    }
}

impl World {
    /// Creates a folder with some files, and a program with the same files as data.
    fn new(seed: u64) -> World {
        let mut random = ChaCha12Rng::seed_from_u64(seed);
        // A rename waits for a disk, but not for memory.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let mut archive = tempfile::tempfile().unwrap();
        let mut entries = Vec::new();
        for (path, len) in [("a/a", 10_000), ("a/b/c", 4_096), ("c", 1)] {
            let bytes = content(&mut random, len);
            let real = dir.path().join(path);
            fs::create_dir_all(real.parent().unwrap()).unwrap();
            fs::write(real, &bytes).unwrap();
            archive.write_all(&bytes).unwrap();
            entries
                .push(ArchiveEntry { path: path.to_owned().try_into().unwrap(), len: len as u64 });
        }
        archive.write_all(&Index(entries).to_end()).unwrap();
        let data = Data::from(vec![DataFile::of(MountKind::Archive, Arc::new(archive)).unwrap()]);
        data.load(u64::MAX).unwrap();
        let job = ProgramSpec { data, ..ProgramSpec::default() };
        let output = Sink::Output(crate::Collector::new(0, None));
        let stdio = Stdio::new(Stdin::Bytes(Bytes::new()), output);
        let guest = Guest::new(&job, ChunkSpec::map(0), stdio, u64::MAX, Progress::default());
        let open = BTreeMap::from([(ROOT_DESCRIPTOR, File::open(dir.path()).unwrap())]);
        let log = vec![format!("seed {seed}")];
        World { random, dir, guest, memory: vec![0; 1 << 16], open, log }
    }

    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    /// True once in `times` times.
    fn once_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// Returns an offset in a file, sometimes of many tebibytes.
    fn offset(&mut self) -> u64 {
        let offset = self.below(20_000) as u64;
        if self.once_in(15) { offset << 28 } else { offset }
    }

    /// Returns the descriptor of a folder or of a file. If there is none, returns the root folder.
    fn pick(&mut self, is_folder: bool) -> u32 {
        let all = self.open.keys().copied();
        let all: Vec<u32> =
            all.filter(|fd| self.guest.files.folder(*fd).is_ok() == is_folder).collect();
        if all.is_empty() { ROOT_DESCRIPTOR } else { all[self.below(all.len())] }
    }

    /// Returns the descriptor of a folder, and a path that begins there and does not leave it.
    fn place(&mut self) -> (u32, String) {
        let from = self.pick(true);
        let mut path = String::new();
        let mut depth = 0;
        for _ in 0..=self.below(3) {
            match self.below(20) {
                0 => path += "./",
                1 if depth > 0 => {
                    path += "../";
                    depth -= 1;
                }
                2 => {
                    path += &"long".repeat(64);
                    path += "/";
                    depth += 1;
                }
                other => {
                    path += ["a/", "b/", "c/", "a//"][other % 4];
                    depth += 1;
                }
            }
        }
        if !self.once_in(8) {
            path.truncate(path.trim_end_matches('/').len());
        }
        (from, path)
    }

    fn note(&mut self, operation: String) {
        self.log.push(operation);
    }

    /// Returns the seed and the last operations.
    fn story(&self) -> String {
        let last = self.log.len().saturating_sub(SHOWN).max(1);
        format!("{}, after\n{}", self.log[0], self.log[last..].join("\n"))
    }

    #[track_caller]
    fn same<T: PartialEq + std::fmt::Debug>(&self, ours: Result<T, i32>, real: Result<T, Errno>) {
        let real = real.map_err(errno_of);
        // A long name can be the second error in a path. Either may be reported.
        let is_long =
            [ours.as_ref().err(), real.as_ref().err()].contains(&Some(&errno::NAMETOOLONG));
        if is_long && ours.is_err() && real.is_err() {
            return;
        }
        assert!(ours == real, "{ours:?} instead of {real:?} with {}", self.story());
    }

    /// Calls a WASI function.
    fn call(
        &mut self,
        function: impl FnOnce(&mut &mut [u8], &mut Guest) -> Answer,
    ) -> Result<(), i32> {
        function(&mut &mut self.memory[..], &mut self.guest).unwrap()
    }

    /// Writes a path to the program's memory, and returns its length.
    fn put(&mut self, at: u32, path: &str) -> u32 {
        self.memory[at as usize..][..path.len()].copy_from_slice(path.as_bytes());
        path.len() as u32
    }

    /// Writes a list with one buffer to the program's memory.
    fn buffer(&mut self, len: usize) {
        let list = &mut self.memory[BUFFERS as usize..];
        list[..4].copy_from_slice(&BUFFER.to_le_bytes());
        list[4..8].copy_from_slice(&(len as u32).to_le_bytes());
    }

    /// Returns bytes that a function has written to the program's memory.
    fn bytes<const N: usize>(&self, at: u32) -> [u8; N] {
        *self.memory[at as usize..].first_chunk().unwrap()
    }

    /// Returns the number that a function has written as its result.
    fn number(&self) -> usize {
        u32::from_le_bytes(self.bytes(RESULT)) as usize
    }

    /// Does the same random operation on both sides, and compares the results.
    fn operate(&mut self) {
        match self.below(23) {
            0 => self.create_folder(),
            1 | 2 => self.remove(),
            3..=5 => self.rename(),
            6..=9 => self.open(),
            10 => self.close(),
            11 => self.list(),
            12 => self.describe(),
            13 => self.resize(),
            14 => self.append(),
            15 => self.seek(),
            16 | 17 => self.read(),
            18 => self.symbolic_link(),
            19 => self.hard_link(),
            20 => self.read_link(),
            _ => self.write(),
        }
    }

    fn create_folder(&mut self) {
        let (fd, path) = self.place();
        self.note(format!("create folder {fd} {path}"));
        let real = rustix::fs::mkdirat(&self.open[&fd], &path, 0o755.into());
        let len = self.put(PATH, &path);
        let ours = self.call(|memory, guest| path_create_directory(memory, guest, fd, PATH, len));
        self.same(ours, real);
    }

    fn symbolic_link(&mut self) {
        // Each target is below the link's folder, so that no path leaves the folder of the test.
        let targets = ["a", "b", "c", "a/", "./b", "a/b", "b/c", "c/a/.", "a/../c"];
        let (fd, path) = self.place();
        let target = targets[self.below(targets.len())];
        self.note(format!("symbolic link {fd} {path} to {target}"));
        let real = rustix::fs::symlinkat(target, &self.open[&fd], &path);
        let len = self.put(PATH, &path);
        let target_len = self.put(NEW_PATH, target);
        let ours = self
            .call(|memory, guest| path_symlink(memory, guest, NEW_PATH, target_len, fd, PATH, len));
        self.same(ours, real);
    }

    fn hard_link(&mut self) {
        let (fd, path) = self.place();
        let (to, new_path) = self.place();
        let follow = self.once_in(2);
        self.note(format!("hard link {to} {new_path} to {fd} {path}, follow: {follow}"));
        let flags = if follow { AtFlags::SYMLINK_FOLLOW } else { AtFlags::empty() };
        let real = rustix::fs::linkat(&self.open[&fd], &path, &self.open[&to], &new_path, flags);
        let len = self.put(PATH, &path);
        let new_len = self.put(NEW_PATH, &new_path);
        let ours = self.call(|memory, guest| {
            path_link(memory, guest, fd, follow.into(), PATH, len, to, NEW_PATH, new_len)
        });
        self.same(ours, real);
    }

    fn read_link(&mut self) {
        let (fd, path) = self.place();
        self.note(format!("read link {fd} {path}"));
        let real = rustix::fs::readlinkat(&self.open[&fd], &path, Vec::new());
        let len = self.put(PATH, &path);
        let ours = self
            .call(|memory, guest| path_readlink(memory, guest, fd, PATH, len, BUFFER, 99, RESULT));
        let ours = ours.map(|()| self.memory[BUFFER as usize..][..self.number()].to_vec());
        self.same(ours, real.map(std::ffi::CString::into_bytes));
    }

    fn remove(&mut self) {
        let (fd, path) = self.place();
        let is_folder = !self.once_in(3);
        self.note(format!("remove {fd} {path}, folder: {is_folder}"));
        let flags = if is_folder { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        let real = rustix::fs::unlinkat(&self.open[&fd], &path, flags);
        let len = self.put(PATH, &path);
        let ours = self.call(|memory, guest| {
            if is_folder {
                path_remove_directory(memory, guest, fd, PATH, len)
            } else {
                path_unlink_file(memory, guest, fd, PATH, len)
            }
        });
        self.same(ours, real);
    }

    fn rename(&mut self) {
        let (fd, path) = self.place();
        let (to, new_path) = self.place();
        self.note(format!("rename {fd} {path} to {to} {new_path}"));
        let real = rustix::fs::renameat(&self.open[&fd], &path, &self.open[&to], &new_path);
        let len = self.put(PATH, &path);
        let new_len = self.put(NEW_PATH, &new_path);
        let ours = self
            .call(|memory, guest| path_rename(memory, guest, fd, PATH, len, to, NEW_PATH, new_len));
        // A file cannot replace a folder that contains it, nor have a name that ends with a slash.
        // The version of Linux decides which of the two errors comes first.
        let is_slashed = path.ends_with('/') || new_path.ends_with('/');
        if !(is_slashed && ours == Err(errno::NOTDIR) && real == Err(Errno::NOTEMPTY)) {
            self.same(ours, real);
        }
    }

    fn open(&mut self) {
        let (fd, path) = self.place();
        let [create, folder, exclusive, truncate, append, no_follow] =
            [2, 6, 4, 4, 4, 4].map(|times| self.once_in(times));
        // Programs may request all rights for a folder, unlike on Linux.
        let access = if folder { 0 } else { self.below(4) };
        let (access, rights) = match access {
            0 => (OFlags::RDONLY, RIGHT_READ),
            1 => (OFlags::WRONLY, RIGHT_WRITE),
            _ => (OFlags::RDWR, RIGHT_READ | RIGHT_WRITE),
        };
        let mut flags = access;
        flags.set(OFlags::CREATE, create);
        flags.set(OFlags::DIRECTORY, folder);
        flags.set(OFlags::EXCL, exclusive && create);
        flags.set(OFlags::TRUNC, truncate);
        flags.set(OFlags::APPEND, append);
        flags.set(OFlags::NOFOLLOW, no_follow);
        self.note(format!("open {fd} {path} {flags:?}"));
        let real = rustix::fs::openat(&self.open[&fd], &path, flags, 0o644.into());
        // The flags of WASI in their order.
        let how = [create, folder, exclusive, truncate].into_iter().rev();
        let how = how.fold(0_u32, |how, flag| how << 1 | u32::from(flag));
        let len = self.put(PATH, &path);
        let append = u32::from(append);
        let ours = self.call(|memory, guest| {
            path_open(
                memory,
                guest,
                fd,
                (!no_follow).into(),
                PATH,
                len,
                how,
                rights,
                0,
                append,
                RESULT,
            )
        });
        let free = (ROOT_DESCRIPTOR..).find(|fd| !self.open.contains_key(fd)).unwrap();
        let expected = real.as_ref().map(|_| free as usize).map_err(|error| *error);
        self.same(ours.map(|()| self.number()), expected);
        if let Ok(real) = real {
            self.open.insert(free, real.into());
        }
    }

    /// Closes a file or folder, or gives it the descriptor of another one.
    fn close(&mut self) {
        let all: Vec<u32> = self.open.keys().copied().skip(1).collect();
        if all.is_empty() {
            return;
        }
        let fd = all[self.below(all.len())];
        let to = all[self.below(all.len())];
        let closed = self.open.remove(&fd).unwrap();
        let ours = if self.once_in(3) {
            self.note(format!("renumber {fd} to {to}"));
            self.open.insert(to, closed);
            self.call(|memory, guest| fd_renumber(memory, guest, fd, to))
        } else {
            self.note(format!("close {fd}"));
            self.call(|memory, guest| fd_close(memory, guest, fd))
        };
        self.same(ours, Ok(()));
    }

    /// Lists a folder in pieces.
    fn list(&mut self) {
        let is_folder = !self.once_in(8);
        let fd = self.pick(is_folder);
        let len = 24 + 255 + self.below(500) as u32;
        self.note(format!("list {fd} by {len}"));
        let real = Dir::read_from(&self.open[&fd]).map(|entries| {
            let entries = entries.map(|entry| {
                let entry = entry.unwrap();
                let name = entry.file_name().to_str().unwrap().to_owned();
                (name, wasi_type(entry.file_type()))
            });
            let mut entries: Vec<_> = entries.collect();
            entries.sort_unstable();
            entries
        });
        let mut entries = Vec::new();
        let mut cookie = 0;
        let ours = loop {
            let listed = self
                .call(|memory, guest| fd_readdir(memory, guest, fd, BUFFER, len, cookie, RESULT));
            if let Err(error) = listed {
                break Err(error);
            }
            let mut at = BUFFER;
            let end = BUFFER + self.number() as u32;
            while at + 24 <= end {
                let name = at + 24;
                let next = name + u32::from_le_bytes(self.bytes(at + 16));
                if next > end {
                    break;
                }
                let text = str::from_utf8(&self.memory[name as usize..next as usize]).unwrap();
                entries.push((text.to_owned(), self.memory[at as usize + 20]));
                cookie = u64::from_le_bytes(self.bytes(at));
                at = next;
            }
            if end < BUFFER + len {
                entries.retain(|(name, _)| !is_standard(name));
                entries.sort_unstable();
                break Ok(entries);
            }
        };
        self.same(ours, real);
    }

    fn describe(&mut self) {
        let (fd, path) = self.place();
        let len = self.put(PATH, &path);
        let is_open = self.once_in(2);
        let follow = self.once_in(2);
        self.note(format!("describe {fd} {path}, open: {is_open}, follow: {follow}"));
        let (ours, real) = if is_open {
            let real = rustix::fs::fstat(&self.open[&fd]);
            (self.call(|memory, guest| fd_filestat_get(memory, guest, fd, RESULT)), real)
        } else {
            let flags = if follow { AtFlags::empty() } else { AtFlags::SYMLINK_NOFOLLOW };
            let real = rustix::fs::statat(&self.open[&fd], &path, flags);
            let ours = self.call(|memory, guest| {
                path_filestat_get(memory, guest, fd, follow.into(), PATH, len, RESULT)
            });
            (ours, real)
        };
        let kind = self.memory[RESULT as usize + 16];
        let [len, names] = [32, 24].map(|at| u64::from_le_bytes(self.bytes(RESULT + at)));
        let names = if kind == DIRECTORY { 0 } else { names };
        self.same(ours.map(|()| (kind, len, names)), real.map(|stat| description(&stat)));
    }

    fn resize(&mut self) {
        let is_folder = self.once_in(20);
        let len = self.offset();
        let fd = self.pick(is_folder);
        self.note(format!("resize {fd} to {len}"));
        let real = rustix::fs::ftruncate(&self.open[&fd], len);
        let ours = self.call(|memory, guest| fd_filestat_set_size(memory, guest, fd, len));
        self.same(ours, real);
    }

    /// Makes the writes to an open file begin at its end, or no longer.
    fn append(&mut self) {
        let fd = self.pick(false);
        let append = self.once_in(2);
        if fd == ROOT_DESCRIPTOR {
            return;
        }
        self.note(format!("append {fd} {append}"));
        let flags = if append { OFlags::APPEND } else { OFlags::empty() };
        let real = rustix::fs::fcntl_setfl(&self.open[&fd], flags);
        let ours = self.call(|memory, guest| fd_fdstat_set_flags(memory, guest, fd, append.into()));
        self.same(ours, real);
    }

    fn seek(&mut self) {
        let fd = self.pick(false);
        let far = self.offset();
        let near = self.below(20_000) as i64 - 10_000;
        if fd == ROOT_DESCRIPTOR {
            return;
        }
        let (whence, offset, from) = match self.below(3) {
            0 => (0, far as i64, SeekFrom::Start(far)),
            1 => (1, near, SeekFrom::Current(near)),
            _ => (2, near, SeekFrom::End(near)),
        };
        self.note(format!("seek {fd} {from:?}"));
        let real = rustix::fs::seek(&self.open[&fd], from);
        let ours = self.call(|memory, guest| fd_seek(memory, guest, fd, offset, whence, RESULT));
        self.same(ours.map(|()| u64::from_le_bytes(self.bytes(RESULT))), real);
    }

    /// Reads from an open file or folder, at its position or elsewhere.
    fn read(&mut self) {
        let is_folder = self.once_in(20);
        let fd = self.pick(is_folder);
        let len = 1 + self.below(9_000);
        let at = if self.once_in(2) { Some(self.offset()) } else { None };
        self.note(format!("read {fd} at {at:?} by {len}"));
        let file = &self.open[&fd];
        let mut bytes = vec![0_u8; len];
        let real = match at {
            Some(at) => rustix::io::pread(file, &mut bytes, at),
            None => rustix::io::read(file, &mut bytes),
        };
        self.buffer(len);
        let ours = self.call(|memory, guest| match at {
            Some(at) => fd_pread(memory, guest, fd, BUFFERS, 1, at, RESULT),
            None => fd_read(memory, guest, fd, BUFFERS, 1, RESULT),
        });
        self.same(ours.map(|()| self.number()), real);
        let read = real.unwrap_or(0);
        let is_same = self.memory[BUFFER as usize..][..read] == bytes[..read];
        assert!(is_same, "other content with {}", self.story());
    }

    /// Writes to an open file or folder, at its position or elsewhere.
    fn write(&mut self) {
        let is_folder = self.once_in(20);
        let fd = self.pick(is_folder);
        let len = 1 + self.below(9_000);
        let at = if self.once_in(2) { Some(self.offset()) } else { None };
        self.note(format!("write {fd} at {at:?} by {len}"));
        let file = &self.open[&fd];
        let bytes = content(&mut self.random, len);
        let real = match at {
            Some(at) => {
                // Linux would append even here, against POSIX.
                let flags = rustix::fs::fcntl_getfl(file).unwrap();
                rustix::fs::fcntl_setfl(file, flags.difference(OFlags::APPEND)).unwrap();
                let written = rustix::io::pwrite(file, &bytes, at);
                rustix::fs::fcntl_setfl(file, flags).unwrap();
                written
            }
            None => rustix::io::write(file, &bytes),
        };
        self.buffer(len);
        self.memory[BUFFER as usize..][..len].copy_from_slice(&bytes);
        let ours = self.call(|memory, guest| match at {
            Some(at) => fd_pwrite(memory, guest, fd, BUFFERS, 1, at, RESULT),
            None => fd_write(memory, guest, fd, BUFFERS, 1, RESULT),
        });
        self.same(ours.map(|()| self.number()), real);
    }
}

/// True for the folders that each program finds, but not this machine.
fn is_standard(name: &str) -> bool {
    matches!(name, "dev" | "tmp")
}
