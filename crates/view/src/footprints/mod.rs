//! Footprints of the chunks of a job with `--cache`. A later job takes the result of a chunk only while its *premises* hold: each
//! path that it has read is as it found it, and each one that it has written is as it left it.
//!
//! An observer reports the paths of a chunk on this machine, and the mirror those of one on a host. The result cache compares the
//! program's name, the arguments, the variables and the input.
//!
//! Two things do not count. Programs fill their [caches](places::is_routine_write) again. And a listing leaves out the names that
//! the job itself has created, because a chunk finds those of the other chunks only by chance.

mod footprint;

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use essaim_jobs::{BlobId, ChunkIndex, IntervalSet, NodeId, encode};
use essaim_os::file::{Form, bytes_of_name};
use essaim_os::native::Act;
use essaim_os::private;
use serde::{Deserialize, Serialize};

use self::footprint::{Footprint, State};
use crate::journal::JournaledRun;
use crate::locked;
use crate::log::Log;
use crate::places::{self, Trail};
use crate::wire::{Imprint, RawPath, Setting};

/// Maximum number of the premises of a job, and that of the names that it creates.
const PREMISES: usize = 1 << 21;
/// Maximum memory for the footprints of the running chunks of a job, as far as hosts send them, in bytes.
const RUNNING_BYTES: usize = 256 << 20;
/// Number of the first bytes of a script, and of a program, that are searched for the variable with the number of the chunk.
const SCRIPT_BYTES: u64 = 1 << 20;
const PROGRAM_BYTES: u64 = 64 << 20;

/// Caches in the home folder that count, because they have the data of programs.
const MODELS: [&str; 3] = [".cache/huggingface/hub", ".cache/huggingface/modules", ".cache/torch"];

/// Run of a chunk on a host, or else on this machine.
pub type Attempt = (ChunkIndex, Option<NodeId>);

type Premise = (RawPath, State);

/// Record in the file of a job. Most premises are those of all its chunks, so each is stored once.
#[derive(Debug, Serialize, Deserialize)]
enum Record {
    /// Premise with the next number.
    Premise(Premise),
    /// The job has created the entry with this [`name_hash`].
    Created(u64),
    /// Numbers of the premises of a chunk, if they are known. The latest record of a chunk counts.
    Chunk(u32, Option<IntervalSet>),
}

/// Contents of the file of a job.
#[derive(Debug, Default)]
struct Stored {
    premises: Vec<Premise>,
    created: HashSet<u64>,
    chunks: HashMap<u32, Option<IntervalSet>>,
}

impl Stored {
    fn read(file: &Path) -> Stored {
        let mut stored = Stored::default();
        for record in Log::at(file.to_owned()).news() {
            match record {
                Record::Premise(premise) => stored.premises.push(premise),
                Record::Created(name) => _ = stored.created.insert(name),
                Record::Chunk(chunk, numbers) => _ = stored.chunks.insert(chunk, numbers),
            }
        }
        stored
    }

    /// Returns the numbers of the premises that pass a test.
    fn numbers(&self, among: &IntervalSet, test: impl Fn(&Premise) -> bool) -> IntervalSet {
        let all = (0..).zip(&self.premises).filter(|(number, _)| among.contains(*number));
        all.filter(|(_, premise)| test(premise)).map(|(number, _)| number).collect()
    }
}

/// Returns the hash by which a listing has the entry `name` of a folder, unless that does not count.
pub(crate) fn name_hash(folder: &Path, name: &OsStr) -> Option<u64> {
    if places::is_draft(name) || name == "__pycache__" {
        return None;
    }
    let BlobId(hash) = BlobId::of(bytes_of_name(folder.join(name).as_os_str()));
    hash.first_chunk().copied().map(u64::from_le_bytes)
}

/// Returns the hashes of the names in a folder of this machine.
fn names_in(folder: &Path) -> Vec<u64> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| name_hash(folder, &entry.file_name())).collect()
}

/// Returns the hash of a listing without the names that a job has `created`.
fn listing_hash(mut names: Vec<u64>, created: &HashSet<u64>) -> BlobId {
    names.retain(|name| !created.contains(name));
    names.sort_unstable();
    BlobId::of(&encode(&names))
}

/// True if a premise is a file of the user's that mentions the variable with the number of the chunk.
fn uses_number((path, state): &Premise) -> bool {
    let State::Version(found) = state else { return false };
    if found.form != Form::File || places::is_fixed(path) && !path.starts_with("/usr/local") {
        return false;
    }
    let most = if found.mode & 0o111 == 0 { SCRIPT_BYTES } else { PROGRAM_BYTES };
    let mut start = Vec::new();
    let read = File::open(&**path).and_then(|file| file.take(most).read_to_end(&mut start));
    read.is_err() || memchr::memmem::find(&start, b"ESSAIM_CHUNK").is_some()
}

/// File of a job, with what its further records refer to.
#[derive(Debug)]
struct Book {
    /// File, until a write has failed. The numbers of further premises would be wrong.
    log: Option<Log<Record>>,
    numbers: HashMap<Premise, u32>,
    created: HashSet<u64>,
}

impl Book {
    fn append(&mut self, records: &[Record]) {
        // A job that has been removed must not get its folder back.
        self.log.take_if(|log| !log.path.exists() || log.append(records).is_err());
    }

    fn add_created(&mut self, names: impl IntoIterator<Item = u64>) {
        let created = &mut self.created;
        let new =
            names.into_iter().filter(|name| created.len() < PREMISES && created.insert(*name));
        let records = Vec::from_iter(new.map(Record::Created));
        self.append(&records);
    }

    /// Returns the number of a premise. A new one is added to `records`.
    fn number(&mut self, premise: Premise, records: &mut Vec<Record>) -> u32 {
        let next = self.numbers.len() as u32;
        *self.numbers.entry(premise).or_insert_with_key(|premise| {
            records.push(Record::Premise(premise.clone()));
            next
        })
    }

    fn add_chunk(&mut self, chunk: u32, premises: Option<Vec<(PathBuf, State)>>) {
        let mut records = Vec::new();
        let premises = premises.filter(|all| self.numbers.len() + all.len() <= PREMISES);
        let number =
            |(path, state): (PathBuf, _)| self.number(((&path).into(), state), &mut records);
        let numbers = premises.map(|all| all.into_iter().map(number).collect());
        records.push(Record::Chunk(chunk, numbers));
        self.append(&records);
    }
}

/// Footprints of one job. All calls block.
#[derive(Debug)]
pub struct Footprints {
    setting: Setting,
    running: Mutex<HashMap<Attempt, Footprint>>,
    book: Mutex<Book>,
}

impl Footprints {
    /// Creates the `file` of a new job, whose chunks are then watched.
    ///
    /// # Errors
    /// Returns the error of the disk.
    pub fn create(file: &Path) -> io::Result<()> {
        private::options().create(true).truncate(true).open(file).map(drop)
    }

    /// Opens the `file` of a job that belongs to the run `id` of a home. Returns `None` if its chunks are not watched.
    pub fn open(file: &Path, home: &Path, id: BlobId) -> Option<Footprints> {
        if !file.exists() {
            return None;
        }
        let Stored { premises, created, .. } = Stored::read(file);
        let numbers = premises.into_iter().zip(0..).collect();
        Some(Footprints {
            setting: JournaledRun::open(home, id)?.setting,
            running: Mutex::default(),
            book: Mutex::new(Book { log: Some(Log::at(file.to_owned())), numbers, created }),
        })
    }

    /// Begins the footprint of a chunk.
    pub fn begin(&self, attempt: Attempt) {
        let (_, host) = attempt;
        let footprint = if host.is_some() { Footprint::awaited() } else { Footprint::default() };
        locked(&self.running).insert(attempt, footprint);
    }

    /// True if the result of a chunk can rest on a path.
    fn counts(&self, path: &Path) -> bool {
        let Setting { home, folder, .. } = &self.setting;
        path.starts_with("/dev/shm")
            || path.strip_prefix(&**home).is_ok_and(|inner| places::is_in(inner, &MODELS))
            || !places::is_routine_write(path, home, folder)
    }

    fn on_listing(&self, footprint: &mut Footprint, folder: &Path, names: Vec<u64>) {
        footprint.on_listing(folder, listing_hash(names, &locked(&self.book).created));
    }

    /// Notes a write before it takes effect here, so that no listing has a new name that is not known as the job's.
    fn on_writing(&self, footprint: &mut Footprint, path: &Path, act: Act) {
        if footprint.on_writing(path, act)
            && let Some((folder, name)) = path.parent().zip(path.file_name())
        {
            locked(&self.book).add_created(name_hash(folder, name));
        }
    }

    /// Notes a use that a chunk on this machine is about to make of a path.
    pub fn observe(&self, chunk: ChunkIndex, path: &Path, act: Act) {
        let is_local = places::is_in(path, &places::LOCAL) && !self.counts(path);
        // This process cannot follow a path through the folders of another one.
        let is_of_process = is_local
            && path.iter().nth(3).is_some_and(|name| name == "cwd" || name == "root")
            && path.iter().nth(4).is_some();
        if is_local && !is_of_process {
            return;
        }
        let trail = Trail::of(path).filter(|_| act != Act::Unknown && !is_of_process);
        let mut running = locked(&self.running);
        let Some(footprint) = running.get_mut(&(chunk, None)) else { return };
        let Some(Trail { end, passed }) = trail else {
            footprint.has_gap = true;
            return;
        };
        for path in passed.iter().chain([&end]).filter(|path| self.counts(path)) {
            footprint.on_finding(path, || State::at(path));
        }
        match act {
            Act::Look | Act::Unknown => {}
            Act::List if self.counts(&end) => self.on_listing(footprint, &end, names_in(&end)),
            Act::List => {}
            Act::Create | Act::Change | Act::Write => {
                // The call may mean a link at the end of the path, or its target.
                let link = passed.iter().filter(|link| link.file_name() == path.file_name());
                for path in link.chain([&end]).filter(|path| self.counts(path)) {
                    self.on_writing(footprint, path, act);
                }
            }
        }
    }

    /// Takes a part of the footprint of a chunk on a host, whose changes have not been made yet.
    pub fn receive(&self, attempt: Attempt, imprints: &[(RawPath, Imprint)], is_last: bool) {
        let mut running = locked(&self.running);
        let bytes: usize = running.values().map(|footprint| footprint.bytes).sum();
        let Some(footprint) = running.get_mut(&attempt) else { return };
        footprint.has_gap |= bytes > RUNNING_BYTES;
        for (path, imprint) in imprints.iter().filter(|(path, _)| self.counts(path)) {
            match imprint {
                _ if !places::is_plain(path) => footprint.has_gap = true,
                Imprint::Found(entry) => footprint.on_finding(path, || Some(State::of(*entry))),
                Imprint::Listed(names) => self.on_listing(footprint, path, names.clone()),
                Imprint::Changed(act) => {
                    footprint.on_finding(path, || State::at(path));
                    self.on_writing(footprint, path, *act);
                }
            }
        }
        footprint.is_awaited = !is_last;
    }

    /// Stores the premises of a chunk that has succeeded, and whose changes have been made.
    pub fn end(&self, attempt: Attempt) {
        let (chunk, _) = attempt;
        let footprint = locked(&self.running).remove(&attempt);
        self.forget(chunk);
        let premises = footprint.and_then(|footprint| {
            footprint.premises(|folder| listing_hash(names_in(folder), &locked(&self.book).created))
        });
        locked(&self.book).add_chunk(chunk.0, premises);
    }

    /// Forgets the footprints of a chunk that has failed.
    pub fn forget(&self, chunk: ChunkIndex) {
        locked(&self.running).retain(|(other, _), _| *other != chunk);
    }

    /// Takes over the premises in the file of an `earlier` job. `places` has the number that each of its chunks has in this job.
    /// A chunk loses its place if its premises do not hold.
    pub fn adopt(&self, earlier: &Path, places: &mut [Option<u32>]) {
        let stored = Stored::read(earlier);
        let known = |chunk| stored.chunks.get(&chunk)?.as_ref();
        let mut needed = IntervalSet::new();
        let mut moved = IntervalSet::new();
        for (chunk, place) in (0..).zip(&*places) {
            if let Some((place, numbers)) = place.zip(known(chunk)) {
                needed.union(numbers);
                if place != chunk {
                    moved.union(numbers);
                }
            }
        }
        let holding = stored.numbers(&needed, |(path, state)| match state {
            State::Names(names) => listing_hash(names_in(path), &stored.created) == *names,
            _ => State::at(path) == Some(*state),
        });
        let movable = stored.numbers(&moved.intersection(&holding), |file| !uses_number(file));
        let mut book = locked(&self.book);
        let mut records = Vec::new();
        let mut renumbered = HashMap::new();
        for (chunk, place) in (0..).zip(places) {
            let valid = if *place == Some(chunk) { &holding } else { &movable };
            let numbers = known(chunk).filter(|numbers| numbers.difference(valid).is_empty());
            let Some((new_chunk, numbers)) = place.zip(numbers) else {
                *place = None;
                continue;
            };
            let renumber = |old: u32| {
                let new = || book.number(stored.premises[old as usize].clone(), &mut records);
                *renumbered.entry(old).or_insert_with(new)
            };
            let numbers = numbers.iter().map(renumber).collect();
            records.push(Record::Chunk(new_chunk, Some(numbers)));
        }
        if !records.is_empty() {
            book.add_created(stored.created.iter().copied());
            book.append(&records);
        }
    }
}
