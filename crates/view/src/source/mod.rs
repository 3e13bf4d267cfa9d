//! Source of a run's files on the author's node. A worker asks by path, and may be hostile.

mod ahead;
mod guesses;
mod ledger;
mod memory;
mod pieces;
mod programs;
mod reply;
mod trace;
mod visit;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf, absolute};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use essaim_jobs::{BlobId, ChunkIndex, Diagnostic, JobId, NodeId, bounds, encode};
use essaim_os::file::{Attributes, Form, identity_of, plain_account};
use essaim_os::native::Act;

use self::ahead::LISTED;
use self::ledger::Ledger;
pub(crate) use self::ledger::is_settled;
pub use self::memory::Memory;
use self::memory::Names;
use self::pieces::Motive;
use self::reply::Reply;
pub(crate) use self::reply::is_installed;
use self::trace::Trace;
use self::visit::Visit;
use crate::changes::Changes;
use crate::homecoming::{Cause, Homecoming};
use crate::journal::{JournaledRun, Record};
use crate::lessons::{self, ForeignLinks};
use crate::log::Log;
use crate::places::Trail;
use crate::reason::Reason;
use crate::scope::{Access, Judge};
use crate::secrets::START_BYTES;
use crate::seen::Seen;
use crate::uses::UsedPaths;
use crate::wire::{
    Answer, ENTRIES, Fact, Facts, Ground, Question, ROOM_BYTES, RawPath, Refusal, Terms, Use, Uses,
    VARIABLES,
};
use crate::{locked, places};

/// Maximum number of the chunks of a run that get facts ahead at a time.
const VISITS: usize = 1_024;

type Shared<T> = Arc<Mutex<T>>;

/// Chunk on another machine that asks a question.
#[derive(Clone, Copy, Debug)]
pub struct Asker {
    pub host: NodeId,
    pub chunk: ChunkIndex,
    /// [Room](crate::wire::Inquiry::room) of the question.
    pub room: u32,
}

/// Source of the files of one run.
pub struct Source {
    /// Home folder of the node.
    home: PathBuf,
    run: RwLock<JournaledRun>,
    /// Number of the disk of the working folder.
    disk: u64,
    /// True if this machine can run the chunks that are dropped.
    can_run_here: bool,
    /// Attributes with which each file was first given.
    given: Mutex<HashMap<PathBuf, Attributes>>,
    given_log: Log<RawPath>,
    /// The same for the files that were sent ahead, and that no chunk is known to have read.
    offered: Mutex<HashMap<PathBuf, Attributes>>,
    /// Ledgers of the hosts that have had chunks, by their eras. Each has the number of its files that count as given.
    ledgers: Mutex<HashMap<u64, (Shared<Ledger>, usize)>>,
    /// Chunks that run on other machines, the latest first.
    visits: Mutex<VecDeque<(NodeId, ChunkIndex, Shared<Visit>)>>,
    /// Names of pieces that hold for this run only.
    names: Names,
    /// Long files that chunks read, the latest first.
    held: Mutex<VecDeque<(RawPath, Attributes, Arc<File>)>>,
    /// Copy of `given` on the disk, if the run is to get the same files after an interruption.
    versions: Option<Log<Version>>,
    seen: Mutex<Seen>,
    /// Links of workers, and the temporary entries that observed commands have made.
    learning: Mutex<(ForeignLinks, HashSet<PathBuf>)>,
    /// Paths for the next snapshots of the project, once a chunk has added one.
    used: Mutex<Option<UsedPaths>>,
    memory: Arc<Memory>,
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
    note_files(home, id, paths)
}

/// Lets the run `id` count as having got some files and links, as they are now.
///
/// # Errors
/// Returns an error if the home cannot be written.
pub fn note_files(home: &Path, id: BlobId, paths: impl Iterator<Item = PathBuf>) -> io::Result<()> {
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

/// Returns the name of a group, if this machine's list has it.
fn name_of_group(number: u32) -> Option<String> {
    let groups = fs::read_to_string("/etc/group").ok()?;
    let number = number.to_string();
    let line = groups.lines().find(|line| line.split(':').nth(2) == Some(&number))?;
    line.split(':').next().filter(|name| name.len() <= bounds::NAME_BYTES).map(str::to_owned)
}

/// Returns the terms of a run, as far as they follow from its scope and from this user's account.
pub(crate) fn terms_of(run: &JournaledRun) -> Terms {
    let judge = Judge::new(&run.scope);
    let is_steady = |folder: &&Path| {
        judge.supposed(folder, Form::Folder) != Access::Own || is_installed(folder)
    };
    let steady = run
        .scope
        .software()
        .filter(is_steady)
        .chain(places::with_software().map(|folder| -> &Path { folder }));
    let mut steady = Vec::from_iter(steady.map(RawPath::from));
    steady.sort_unstable();
    steady.truncate(VARIABLES);
    let account = plain_account();
    let group = account.and_then(|(_, group)| name_of_group(group)).unwrap_or_default();
    Terms { steady, account, group: (&group).into(), ..Terms::default() }
}

impl Source {
    /// Opens the source of the run `id`, to which a job belongs. Returns `None` if the run has no journal.
    pub fn open(
        home: &Path,
        id: BlobId,
        job: JobId,
        can_run_here: bool,
        memory: Arc<Memory>,
    ) -> Option<Source> {
        let run = JournaledRun::open(home, id)?.with_lessons(home);
        Some(Source {
            home: home.to_owned(),
            disk: run.setting.folder.metadata().map_or(0, |about| identity_of(&about).disk),
            run: RwLock::new(run),
            can_run_here,
            given: Mutex::default(),
            given_log: Log::given(home, job),
            offered: Mutex::default(),
            ledgers: Mutex::default(),
            visits: Mutex::default(),
            names: Names::default(),
            held: Mutex::default(),
            versions: None,
            seen: Mutex::default(),
            learning: Mutex::new((ForeignLinks::of(home), HashSet::new())),
            used: Mutex::default(),
            memory,
        })
    }

    /// Lets the versions of the files that the run `id` gets outlast this process, for [`first_edit`].
    #[must_use]
    pub fn keeping_versions(self, id: BlobId) -> Source {
        let mut log = versions(&self.home, id);
        let given = log.news().into_iter().map(|(path, then)| (path.into(), then)).collect();
        Source { given: Mutex::new(given), versions: Some(log), ..self }
    }

    /// Answers a question of a worker.
    pub fn answer(&self, asker: Asker, question: &Question) -> Answer {
        let visit = match question {
            Question::Enter(era, _) => Some(self.begin_visit(asker, *era, false)),
            Question::Resume(era) => Some(self.begin_visit(asker, *era, true)),
            // These overlap with the chunk's other questions.
            Question::Fetch { .. } | Question::Name(_) => None,
            _ => self.visit(asker, matches!(question, Question::Used(_))),
        };
        self.reply(visit.as_deref(), |reply| {
            reply.room = asker.room.min(ROOM_BYTES).into();
            match question {
                Question::Enter(..) | Question::Resume(_) => {
                    let Some(Visit { ground, ledger, .. }) = reply.visit.as_deref() else {
                        return Err(Refusal::NoRun);
                    };
                    let Ground { setting, terms } = ground.clone();
                    let kept = self.newly_kept(ledger);
                    reply.facts.extend([Fact::Setting(setting.into()), Fact::Terms(terms.into())]);
                    kept.iter().try_for_each(|(path, found)| reply.give(path, *found))?;
                    reply.add_way_to_folder();
                    if let Question::Enter(_, words) = question {
                        let words = words.0.to_string_lossy();
                        reply.add_beginning(&Vec::from_iter(words.split_terminator('\0')));
                    }
                }
                Question::Again(Uses(all)) => {
                    for (path, how) in all {
                        // The worker asks for what is not served.
                        let _ = match how {
                            Use::List => reply.list(path, LISTED),
                            Use::Probe => reply.sieve(path),
                            _ => reply.add_entry(path).map(drop),
                        };
                    }
                }
                Question::Look(path) => {
                    reply.add_entry(path)?;
                    reply.add_guesses(path, Use::Look);
                }
                Question::List(folder) => {
                    reply.list(folder, ENTRIES)?;
                    reply.add_guesses(folder, Use::List);
                }
                Question::Read(piece) => {
                    reply.add_piece(piece.clone(), Motive::Asked)?;
                    reply.add_guesses(&piece.path, Use::Read(piece.index));
                }
                Question::Name(pieces) => {
                    pieces
                        .iter()
                        .for_each(|piece| _ = reply.add_piece(piece.clone(), Motive::Expected));
                }
                Question::Fetch { pieces, shunned } => reply.fetch(asker.host, pieces, shunned)?,
                Question::Keep(era, Uses(all), hash) => reply.keep(*era, all, *hash)?,
                Question::Used(Uses(all)) => reply.end(all)?,
                // The node answers these itself.
                Question::Connect | Question::Committed(..) | Question::Footprint { .. } => {}
            }
            Ok(Facts(std::mem::take(&mut reply.facts)))
        })
    }

    /// Begins a chunk on a host that has the facts of an era.
    fn begin_visit(
        &self,
        Asker { host, chunk, .. }: Asker,
        era: Option<u64>,
        is_resumed: bool,
    ) -> Shared<Visit> {
        self.run_mut().refresh();
        let ledger = self.memory.ledger(host, era, is_resumed);
        let ground = self.ground(&self.run(), locked(&ledger).era);
        let visit = Arc::new(Mutex::new(Visit::new(ground, ledger, is_resumed)));
        let mut visits = locked(&self.visits);
        visits.retain(|(at, other, _)| (*at, *other) != (host, chunk));
        visits.truncate(VISITS - 1);
        visits.push_front((host, chunk, Arc::clone(&visit)));
        visit
    }

    /// Returns the state of a chunk that has begun. It is forgotten if the chunk `has_ended`.
    fn visit(&self, Asker { host, chunk, .. }: Asker, has_ended: bool) -> Option<Shared<Visit>> {
        let mut visits = locked(&self.visits);
        let index = visits.iter().position(|(at, other, _)| (*at, *other) == (host, chunk))?;
        let (.., visit) = if has_ended { visits.remove(index)? } else { visits[index].clone() };
        Some(visit)
    }

    /// Notes that a chunk may use all facts in a ledger. Returns its further files, if the run must know their versions.
    fn newly_kept(&self, ledger: &Shared<Ledger>) -> Vec<Version> {
        let mut all = locked(&self.ledgers);
        if all.len() >= VISITS {
            all.retain(|_, (ledger, _)| Arc::strong_count(ledger) > 1);
        }
        let kept = locked(ledger);
        let (_, given) = all.entry(kept.era).or_insert_with(|| (Arc::clone(ledger), 0));
        if self.versions.is_none() {
            return Vec::new();
        }
        kept.read[std::mem::replace(given, kept.read.len())..].to_vec()
    }

    fn trace(&self, run: &JournaledRun) -> Shared<Trace> {
        self.memory.trace(&self.home, run.kind)
    }

    fn ground(&self, run: &JournaledRun, era: u64) -> Ground {
        let terms = Terms { era, can_run_here: self.can_run_here, ..terms_of(run) };
        Ground { setting: run.setting.clone(), terms }
    }

    /// Returns the facts for a chunk on this machine. That gets all variables, and needs nothing ahead.
    pub fn for_this_machine(&self) -> Vec<Fact> {
        let run = self.run();
        let mut setting = run.setting.clone();
        let room = VARIABLES.saturating_sub(setting.variables.len());
        // The journal of a detached job has only the names of the secrets.
        let secrets = run.secrets.iter().filter(|(_, value)| !value.0.is_empty());
        setting.variables.extend(secrets.chain(&run.local).take(room).cloned());
        vec![Fact::Setting(Box::new(setting)), Fact::Terms(Box::default())]
    }

    /// Returns a key that the runs of one command in one project share.
    pub fn command(&self) -> BlobId {
        let run = self.run();
        BlobId::of(&encode(&(run.kind, &run.setting.own)))
    }

    /// Returns the words for a reason.
    pub fn explain(&self, reason: &Reason) -> Diagnostic {
        reason.explain(&self.run().setting.folder)
    }

    /// Makes the changes of a chunk. Blocks.
    ///
    /// # Errors
    /// Returns the reason why they are not made.
    pub fn commit(&self, homecoming: &Homecoming<'_>) -> Result<(), Cause> {
        self.run_mut().refresh();
        homecoming.in_run(&self.run())
    }

    /// Lets other hosts get the files that a step has written from its `host`.
    pub fn on_step(&self, host: NodeId, changes: &Changes) {
        self.memory.on_step(host, changes);
    }

    /// Lets the project have a path that a command has used on this machine. Blocks.
    pub fn learn(&self, path: &Path, act: Act) {
        let grants = |run: &JournaledRun| {
            let (foreign, made) = &mut *locked(&self.learning);
            lessons::of_use(&run.scope, foreign, made, path, act)
        };
        if grants(&self.run()).is_empty() {
            return;
        }
        // Another command may have learned the same.
        let mut run = self.run_mut();
        run.refresh();
        run.lessons.iter().for_each(|lessons| lessons.add(grants(&run)));
        run.refresh();
    }

    /// Lets the next snapshots of the project have a path that a detached command has used on this machine. Blocks.
    pub fn learn_for_snapshots(&self, path: &Path) {
        let run = self.run();
        let mut used = locked(&self.used);
        used.get_or_insert_with(|| UsedPaths::of(&self.home, &run)).add(&run.scope, path);
    }

    /// True if a run on this machine can show essaim how to avoid a reason.
    pub fn may_learn(&self, reason: &Reason) -> bool {
        let scope = &self.run().scope;
        match reason {
            Reason::Missed(path) | Reason::Wrote(path) => {
                let is_plain_entry =
                    Attributes::at(path).is_some() || path.symlink_metadata().is_err();
                is_plain_entry && !scope.is_secret(path) && !scope.is_in_project(path)
            }
            Reason::Learning => true,
            _ => false,
        }
    }

    /// True if a further chunk could be dropped for the same reason, after all that essaim has learned. Blocks.
    pub fn is_lasting(&self, reason: &Reason) -> bool {
        self.run_mut().refresh();
        let run = self.run();
        let mut reply = Reply::new(self, &run);
        match reason {
            Reason::Missed(path) => match Attributes::at(path).map(|found| found.form) {
                Some(Form::File) => reply.open(path).is_err(),
                Some(Form::Folder) if places::is_wide(path, &run.scope.home) => true,
                _ => reply.add_entry(path).is_err(),
            },
            Reason::Wrote(path) => !Judge::new(&run.scope).may_change(path, Form::File),
            Reason::Learning => false,
            _ => true,
        }
    }

    /// Lets the next chunk of the command run on this machine, so that essaim learns. Blocks.
    pub fn want_lesson(&self) {
        let run = self.run();
        run.lessons.iter().for_each(|lessons| lessons.set_wanted(run.kind, true));
    }

    /// True once after [`Source::want_lesson`], in any run of the command. Blocks.
    pub fn takes_lesson(&self) -> bool {
        let mut run = self.run_mut();
        run.refresh();
        let wanted = run.lessons.as_ref().filter(|lessons| lessons.is_wanted(run.kind));
        wanted.inspect(|lessons| lessons.set_wanted(run.kind, false)).is_some()
    }

    /// Counts the names that the user's folders have now as known to the run. Other steps have saved their outputs there. Blocks.
    pub fn accept_names(&self) {
        locked(&self.seen).accept_names();
    }

    /// Returns a path that may not be any more as the run has seen it. Blocks.
    pub fn first_change(&self) -> Option<PathBuf> {
        let sent = [&self.given, &self.offered].map(|files| locked(files).clone());
        let read =
            sent.into_iter().flatten().find(|(path, then)| Attributes::at(path) != Some(*then));
        let kept = || {
            let ledgers = locked(&self.ledgers);
            ledgers
                .values()
                .find_map(|(ledger, _)| locked(ledger).first_change().map(Path::to_owned))
        };
        read.map(|(path, _)| path)
            .or_else(|| locked(&self.seen).first_change().cloned())
            .or_else(kept)
    }

    fn run(&self) -> RwLockReadGuard<'_, JournaledRun> {
        self.run.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn run_mut(&self) -> RwLockWriteGuard<'_, JournaledRun> {
        self.run.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Works on a question. After a refusal, tries again with the latest news of the author's command, and the latest lessons.
    fn reply<T>(
        &self,
        visit: Option<&Mutex<Visit>>,
        work: impl Fn(&mut Reply<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let attempt = || {
            let run = self.run();
            let mut reply = Reply::new(self, &run);
            reply.visit = visit.map(locked);
            let result = work(&mut reply);
            let given = std::mem::take(&mut reply.given);
            let links = std::mem::take(&mut reply.links);
            drop(reply);
            if self.versions.as_ref().is_some_and(|log| log.append(&given).is_err()) {
                given.iter().for_each(|(path, _)| _ = locked(&self.given).remove(&**path));
                return Err(Refusal::Unreadable);
            }
            let files = given.into_iter().filter(|(_, found)| found.form == Form::File);
            // On a full disk, only `essaim explain` lacks something.
            let _ = self.given_log.append(&files.map(|(path, _)| path).collect::<Vec<_>>());
            let of_link =
                |link: &PathBuf| lessons::of_link(&run.scope, &mut locked(&self.learning).0, link);
            let grants = Vec::from_iter(links.iter().flat_map(of_link));
            drop(run);
            if !grants.is_empty() {
                self.run_mut().add(Record::Granted(grants)).map_err(|_| Refusal::Unreadable)?;
            }
            result
        };
        attempt().or_else(|_| {
            self.run_mut().refresh();
            attempt()
        })
    }
}
