//! Source of a run's files on the author's node. A worker asks by path, and may be hostile.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf, absolute};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::SystemTime;

use bytes::Bytes;
use essaim_jobs::{BlobId, BlobRef, JobId};
use essaim_os::file::{AtOffset, Attributes, Form, has_reliable_times, open_without_links};

pub use crate::ahead::Memory;
use crate::journal::{JournaledRun, Log, Record};
use crate::places::Trail;
use crate::scope::{Access, Judge};
use crate::secrets::{START_BYTES, has_secret};
use crate::seen::Seen;
use crate::wire::{
    Answer, Content, ENTRIES, Fact, Facts, FolderEntry, INLINE_BYTES, Question, RawPath, Refusal,
    Use, VARIABLES,
};
use crate::{locked, places};

/// Maximum number of the files that one run reads.
const FILES: usize = 1 << 20;
/// Maximum number of the withheld paths that a run names.
const WITHHELD: usize = 64;
/// Maximum number of the entries of a folder whose listing comes with the answer about one of them.
const SMALL_FOLDER: usize = 64;
/// Maximum length of a file of the software that comes with a neighbour, and of all of them, in bytes.
const SMALL_FILE_BYTES: u64 = 4 << 10;
const SMALL_FILES_BYTES: u64 = 32 << 10;

/// Store through which a node gives long files to its peers.
pub trait Lender: Send + Sync {
    /// Returns the name of the content of a file with `len` bytes.
    fn name(&self, file: &Arc<File>, len: u64) -> io::Result<BlobRef>;
    /// Serves a file as the blob `name` for a while, unless it changes.
    fn lend(&self, name: BlobRef, file: Arc<File>);
}

/// Source of the files of one run.
pub struct Source {
    /// Home folder of the node.
    home: PathBuf,
    run: RwLock<JournaledRun>,
    /// Attributes with which each file was given.
    given: Mutex<HashMap<PathBuf, Attributes>>,
    given_log: Log<RawPath>,
    /// Copy of `given` on the disk, if the run is to get the same files after an interruption.
    versions: Option<Log<Version>>,
    seen: Mutex<Seen>,
    memory: Arc<Memory>,
    lender: Arc<dyn Lender>,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Source")
    }
}

/// File or link, with the attributes with which a run has got it.
type Version = (RawPath, Attributes);

fn versions(home: &Path, run: BlobId) -> Log<Version> {
    Log::named(home, &format!("{run}.versions"))
}

/// Lets the run `id` count as having got its script, which is the first text file among the `words` of its command. Nothing
/// notes what a chunk reads on the author's machine.
///
/// # Errors
/// Returns an error if the home cannot be written.
pub fn note_script(home: &Path, id: BlobId, words: &[String]) -> io::Result<()> {
    let is_text = |path: &&String| {
        let mut head = Vec::new();
        let read = |file: File| file.take(START_BYTES as u64).read_to_end(&mut head);
        Path::new(path).is_file() && File::open(path).and_then(read).is_ok() && !head.contains(&0)
    };
    let trail = words.iter().find(is_text).and_then(|word| Trail::of(&absolute(word).ok()?));
    let paths = trail.into_iter().flat_map(|trail| trail.passed.into_iter().chain([trail.end]));
    let version = |path: PathBuf| Some(((&path).into(), Attributes::at(&path)?));
    let is_file_or_link = |(_, found): &Version| found.form != Form::Folder;
    versions(home, id).append(&Vec::from_iter(paths.filter_map(version).filter(is_file_or_link)))
}

/// Returns a file that a job of the run `id` has got, and that has changed since, other than by the job's own chunks.
/// Further chunks would get another version.
pub fn first_edit(home: &Path, id: BlobId) -> Option<PathBuf> {
    let returned = JournaledRun::open(home, id)?.returned;
    // A missing file has no other version, and a chunk may have removed it.
    let is_edited = |(path, then): &Version| {
        !returned.contains(&**path) && Attributes::at(path).is_some_and(|now| now != *then)
    };
    versions(home, id).news().into_iter().find(is_edited).map(|(path, _)| path.into())
}

/// Work on one question.
struct Reply<'a> {
    source: &'a Source,
    run: &'a JournaledRun,
    judge: Judge<'a>,
    facts: Vec<Fact>,
    /// Files and links that the run has not been given before.
    given: Vec<Version>,
    /// Path that exists, and that the run does not get.
    withheld: Option<PathBuf>,
}

impl Source {
    /// Opens the source of the run `id`, to which a job belongs. Returns `None` if the run has no journal.
    pub fn open(
        home: &Path,
        id: BlobId,
        job: JobId,
        memory: Arc<Memory>,
        lender: Arc<dyn Lender>,
    ) -> Option<Source> {
        Some(Source {
            home: home.to_owned(),
            run: RwLock::new(JournaledRun::open(home, id)?),
            given: Mutex::default(),
            given_log: Log::given(home, job),
            versions: None,
            seen: Mutex::default(),
            memory,
            lender,
        })
    }

    /// Lets the run `id` get only those versions of files that it has got before, also from an earlier process.
    #[must_use]
    pub fn keeping_versions(self, id: BlobId) -> Source {
        let mut log = versions(&self.home, id);
        let given = log.news().into_iter().map(|(path, then)| (path.into(), then)).collect();
        Source { given: Mutex::new(given), versions: Some(log), ..self }
    }

    /// Answers a question of a worker.
    pub fn answer(&self, question: &Question) -> Answer {
        self.reply(|reply| {
            match question {
                Question::Begin => reply.begin(),
                Question::Look(path) => reply.look(path),
                Question::List(folder) => reply.list(folder)?,
                Question::Read(file, attributes) => {
                    reply.read(file, *attributes)?;
                    reply.add_neighbours(file, *attributes);
                }
                Question::Used(trace) => reply.remember(trace),
                // The node answers this one itself.
                Question::Run => {}
            }
            Ok(Facts(std::mem::take(&mut reply.facts)))
        })
    }

    /// Returns the setting of the run, for a chunk on this machine. That gets all variables, and needs nothing ahead.
    pub fn setting(&self) -> Fact {
        let run = self.run();
        let mut setting = run.setting.clone();
        let room = VARIABLES.saturating_sub(setting.variables.len());
        setting.variables.extend(run.secrets.iter().chain(&run.local).take(room).cloned());
        Fact::Setting(Box::new(setting))
    }

    /// Counts the names that the user's folders have now as known to the run. Other steps have saved their outputs there. Blocks.
    pub fn accept_names(&self) {
        locked(&self.seen).accept_names();
    }

    /// Returns a path that may not be any more as the run has seen it. Blocks.
    pub fn first_change(&self) -> Option<PathBuf> {
        let given = locked(&self.given).clone();
        let read = given.into_iter().find(|(path, then)| Attributes::at(path) != Some(*then));
        read.map(|(path, _)| path).or_else(|| locked(&self.seen).first_change().cloned())
    }

    fn run(&self) -> RwLockReadGuard<'_, JournaledRun> {
        self.run.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Works on a question. After a refusal, tries again with the latest news of the author's command.
    fn reply<T>(&self, work: impl Fn(&mut Reply<'_>) -> Result<T, Refusal>) -> Result<T, Refusal> {
        let attempt = || {
            let run = self.run();
            let judge = Judge::new(&run.scope);
            let mut reply = Reply {
                source: self,
                run: &run,
                judge,
                facts: Vec::new(),
                given: Vec::new(),
                withheld: None,
            };
            let mut result = work(&mut reply);
            if self.versions.as_ref().is_some_and(|log| log.append(&reply.given).is_err()) {
                let mut given = locked(&self.given);
                reply.given.drain(..).for_each(|(path, _)| _ = given.remove(&*path));
                result = Err(Refusal::Unreadable);
            }
            let files = reply.given.into_iter().filter(|(_, found)| found.form == Form::File);
            // On a full disk, only `essaim explain` lacks something.
            let _ = self.given_log.append(&files.map(|(path, _)| path).collect::<Vec<_>>());
            (result, reply.withheld.filter(|path| !run.withheld.contains(path)))
        };
        if let (Ok(done), None) = attempt() {
            return Ok(done);
        }
        self.run.write().unwrap_or_else(PoisonError::into_inner).refresh();
        let (result, withheld) = attempt();
        let mut run = self.run.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = withheld
            && run.withheld.len() < WITHHELD
        {
            // The user must hear of it.
            run.add(Record::Withheld((&path).into())).map_err(|_| Refusal::Unreadable)?;
        }
        result
    }
}

pub(crate) fn entry_at(path: &Path, attributes: Attributes) -> Option<FolderEntry> {
    let target = if attributes.form == Form::Link {
        Some((&fs::read_link(path).ok()?).into())
    } else {
        None
    };
    Some(FolderEntry { attributes, target })
}

/// Reads the first `len` bytes of a file.
fn start_of(file: &File, len: u64) -> Result<Bytes, Refusal> {
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|_| Refusal::Unreadable)?;
    Ok(bytes.into())
}

/// Checks that an open file has some attributes.
fn check(file: &File, attributes: Attributes) -> Result<(), Refusal> {
    let now = file.metadata().ok().and_then(|about| Attributes::of(&about));
    if now == Some(attributes) { Ok(()) } else { Err(Refusal::Changed) }
}

impl Reply<'_> {
    fn withhold(&mut self, path: &Path) -> Refusal {
        if !places::is_idle_probe(path, &self.run.scope.home) {
            self.withheld = Some(path.to_owned());
        }
        Refusal::Withheld
    }

    /// True if a path is none of the user's data, so that other runs are likely to need the same.
    fn is_common(&self, path: &Path) -> bool {
        let is_temporary =
            path.parent().is_some_and(|folder| places::TEMPORARY.map(Path::new).contains(&folder));
        self.run.scope.is_software(path)
            || !is_temporary && self.judge.supposed(path, Form::File) != Access::Own
    }

    /// True if a host may keep a [common](Self::is_common) file after the run. A variable such as `PYTHONPATH` can make the whole
    /// project count as software, so among the user's own files, only those of an installed environment may stay.
    fn may_stay(&self, file: &Path) -> bool {
        let is_installed = |folder: &Path| {
            folder.ends_with("node_modules")
                || ["pyvenv.cfg", "conda-meta"].iter().any(|mark| folder.join(mark).exists())
        };
        if self.run.scope.is_private(file) {
            return false;
        }
        let is_apart = |folder: &&Path| !self.run.setting.folder.starts_with(folder);
        self.judge.supposed(file, Form::File) != Access::Own
            || file.ancestors().skip(1).take_while(is_apart).any(is_installed)
    }

    fn begin(&mut self) {
        self.facts.push(Fact::Setting(Box::new(self.run.setting.clone())));
        for (path, how) in self.source.memory.trace(&self.source.home, self.run.kind).iter() {
            if !self.is_common(path) {
                continue;
            }
            let found = self.judge.entry(path);
            match (how, found) {
                // The worker has to ask for it, so that the user is told.
                (_, Some((_, Access::Hidden))) => {}
                (Use::Look, None)
                    if path.parent().is_some_and(|folder| self.judge.folder(folder).is_some()) =>
                {
                    self.facts.extend(
                        path.symlink_metadata().is_err().then(|| Fact::Entry(path.clone(), None)),
                    );
                }
                (Use::Look, Some((found, _))) => {
                    self.facts.push(Fact::Entry(path.clone(), entry_at(path, found)));
                }
                (Use::List, Some((_, access))) if access.can_read() => {
                    _ = self.add_listing(path, 16 * SMALL_FOLDER);
                }
                (Use::Read, Some((found, access))) if access.can_read() => {
                    // A name is known only of a file whose content has been checked for keys.
                    if let Some(name) = self.source.memory.name(path, found)
                        && self.give(path, found).is_ok()
                    {
                        self.facts.push(Fact::Content(path.clone(), found, Content::Blob(name)));
                    }
                }
                _ => {}
            }
        }
    }

    fn remember(&self, trace: &[(RawPath, Use)]) {
        let common =
            trace.iter().filter(|(path, _)| places::is_plain(path) && self.is_common(path));
        self.source.memory.set_trace(&self.source.home, self.run.kind, common.cloned().collect());
    }

    /// Returns the entry at a path. A link of the user's counts as given: it decides which file the run reads.
    fn entry(&mut self, path: &Path, found: Attributes) -> Option<FolderEntry> {
        if found.form == Form::Link && self.source.versions.is_some() && !self.is_common(path) {
            // The first version stays noted.
            let _ = self.give(path, found);
        }
        entry_at(path, found)
    }

    fn look(&mut self, path: &Path) {
        let folder = path.parent().filter(|_| places::is_plain(path));
        let above = folder.and_then(|folder| self.judge.folder(folder));
        if above.is_some() && !self.is_common(path) {
            locked(&self.source.seen).on_look(path);
        }
        let found = self.judge.entry(path).filter(|(_, access)| *access != Access::Hidden);
        if found.is_none() && above.is_some() && path.symlink_metadata().is_ok() {
            self.withhold(path);
        }
        let entry = found.and_then(|(found, _)| self.entry(path, found));
        self.facts.push(Fact::Entry(path.into(), entry));
        // The user's own folders change, and a run rarely needs much of them.
        if let Some(folder) = folder.filter(|folder| self.is_common(folder))
            && above.is_some_and(Access::can_read)
        {
            // Without the listing, the worker asks for each name.
            let _ = self.add_listing(folder, SMALL_FOLDER);
        }
    }

    fn list(&mut self, folder: &Path) -> Result<(), Refusal> {
        if self.judge.folder(folder).is_none() {
            let is_seen =
                self.judge.entry(folder).is_some_and(|(_, access)| access != Access::Hidden);
            return Err(if is_seen { self.withhold(folder) } else { Refusal::Withheld });
        }
        if self.judge.folder(folder) == Some(Access::Own) {
            locked(&self.source.seen).on_list(folder);
        }
        let left_out = self.add_listing(folder, ENTRIES)?;
        let home = &self.run.scope.home;
        let is_missed = |path: &&PathBuf| {
            !places::is_idle_probe(path, home) && !places::is_hidden_in(path, home)
        };
        if let Some(path) = left_out.iter().find(is_missed) {
            let is_own = self.judge.folder(folder).is_some_and(Access::can_read);
            self.withhold(if is_own { path } else { folder });
        }
        Ok(())
    }

    /// Adds the listing of a folder with at most `most` entries. Returns the paths that it leaves out.
    fn add_listing(&mut self, folder: &Path, most: usize) -> Result<Vec<PathBuf>, Refusal> {
        let above = self.judge.folder(folder).ok_or(Refusal::Withheld)?;
        let all = fs::read_dir(folder).map_err(|_| Refusal::Withheld)?.take(most + 1);
        let all: Vec<_> = all.collect::<Result<_, _>>().map_err(|_| Refusal::Unreadable)?;
        if all.len() > most {
            return Err(Refusal::TooMany);
        }
        let mut entries = Vec::new();
        let mut left_out = Vec::new();
        for one in all {
            // The entry may have been removed meanwhile.
            let Ok(about) = one.metadata() else { continue };
            let path = one.path();
            let is_seen = |found: &Attributes| {
                self.run.scope.access(&path, found.form, found.mode, above) != Access::Hidden
            };
            match Attributes::of(&about).filter(is_seen).and_then(|found| self.entry(&path, found))
            {
                Some(entry) => entries.push(((&one.file_name()).into(), entry)),
                None => left_out.push(path),
            }
        }
        let is_whole = left_out.is_empty() && above.can_read();
        self.facts.push(Fact::Listing { folder: folder.into(), entries, is_whole });
        Ok(left_out)
    }

    /// Adds the small files beside a small file of the software. Each would cost a round trip.
    fn add_neighbours(&mut self, file: &Path, attributes: Attributes) {
        let is_small = |found: &Attributes| {
            found.form == Form::File && (1..=SMALL_FILE_BYTES).contains(&found.len)
        };
        let Some(folder) =
            file.parent().filter(|folder| is_small(&attributes) && self.is_common(folder))
        else {
            return;
        };
        let all: Vec<_> =
            fs::read_dir(folder).into_iter().flatten().flatten().take(SMALL_FOLDER + 1).collect();
        let small = all.iter().filter_map(|one| {
            Some((one.path(), Attributes::of(&one.metadata().ok()?).filter(is_small)?))
        });
        let small: Vec<_> = small.filter(|(path, _)| path != file).collect();
        if all.len() <= SMALL_FOLDER
            && small.iter().map(|(_, found)| found.len).sum::<u64>() <= SMALL_FILES_BYTES
        {
            small.iter().for_each(|(path, found)| _ = self.read(path, *found));
            // Nobody has asked for these files, so nobody misses them.
            self.withheld = None;
        }
    }

    /// Notes that the run gets a file with some attributes, unless it has got another version.
    fn give(&mut self, path: &Path, attributes: Attributes) -> Result<(), Refusal> {
        let mut given = locked(&self.source.given);
        match given.get(path) {
            Some(first) if *first == attributes || self.run.returned.contains(path) => Ok(()),
            Some(_) => Err(Refusal::Changed),
            None if given.len() >= FILES => Err(Refusal::TooMany),
            None => {
                given.insert(path.to_owned(), attributes);
                self.given.push((path.into(), attributes));
                Ok(())
            }
        }
    }

    fn open(&mut self, path: &Path, attributes: Attributes) -> Result<Arc<File>, Refusal> {
        let Some((found, access)) =
            self.judge.entry(path).filter(|(_, access)| *access != Access::Hidden)
        else {
            let was_served =
                places::is_plain(path) && self.judge.supposed(path, Form::File).can_read();
            return Err(if was_served { Refusal::Changed } else { Refusal::Withheld });
        };
        if !access.can_read() || found.form != Form::File {
            return Err(self.withhold(path));
        }
        let file = open_without_links(path).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => Refusal::Withheld,
            _ => Refusal::Unreadable,
        })?;
        check(&file, found).and(check(&file, attributes))?;
        if access != Access::System && !self.run.scope.is_served(path) {
            let start = start_of(&file, found.len.min(START_BYTES as u64))?;
            if has_secret(path, &start) {
                return Err(self.withhold(path));
            }
        }
        self.give(path, found).map(|()| Arc::new(file))
    }

    fn read(&mut self, path: &Path, attributes: Attributes) -> Result<(), Refusal> {
        let Source { memory, lender, .. } = self.source;
        let began = SystemTime::now();
        let file = self.open(path, attributes)?;
        let known = memory.name(path, attributes);
        let (name, content) = if attributes.len <= INLINE_BYTES as u64 {
            let bytes = start_of(&file, attributes.len)?;
            (BlobRef::of(&bytes), Content::Inline(bytes))
        } else {
            let name = known.map_or_else(|| lender.name(&file, attributes.len), Ok);
            let name = name.map_err(|_| Refusal::Unreadable)?;
            (name, Content::Blob(name))
        };
        check(&file, attributes)?;
        // A program can change the user's data through a mapping, which changes no time at once.
        if self.is_common(path) && !self.run.scope.is_served(path) && has_reliable_times(&file) {
            memory.add_name(path, attributes, name, began);
            if self.may_stay(path) {
                self.facts.push(Fact::Software(path.into()));
            }
        }
        if matches!(content, Content::Blob(_)) {
            lender.lend(name, file);
        }
        self.facts.push(Fact::Content(path.into(), attributes, content));
        Ok(())
    }
}
