//! Commit: makes the changes of a chunk on the author's machine, all or none. The chunk's worker may be hostile.
//!
//! The `rights` of the run must allow each change. All new contents are then written beside their places, as `drafts`. If the
//! `checks` of its locks and premises pass, a `plan` of the remaining `actions` is saved, and carried out. If the process is killed
//! after that, the next one completes the plan. The files of changes that are rejected may be kept as `unsaved` ones.

mod actions;
mod checks;
mod drafts;
mod layout;
mod plan;
mod rescued;
mod rights;
#[cfg(all(test, unix))]
mod tests;
mod unsaved;

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::RwLock;
use std::time::{Duration, SystemTime};

use essaim_os::file::{
    Attributes, Form, identity_of, set_mode_of, set_modified, symlink, sync_open,
};

use self::actions::Plan;
use self::checks::Caches;
use self::drafts::{Note, wait_for_turn};
use self::layout::Layout;
use self::plan::{Drafts, Planner};
use self::unsaved::Unsaved;
use crate::changes::{Base, Changes, Extents, Manner, New, Time};
use crate::journal::{JournaledRun, Record};
use crate::lessons::ForeignLinks;
use crate::reason::{Reason, Text};
use crate::scope::Scope;
use crate::wire::RawPath;

pub use self::actions::Mark;
pub use self::rescued::Rescued;
pub use self::unsaved::{kept, script_of};

/// Length up to which the new content of a file waits in the home folder, although that is on another disk, in bytes.
const SMALL_BYTES: u64 = 16 << 20;

/// Lock that the threads of this process share while they make changes.
static WORKING: RwLock<()> = RwLock::new(());

/// Reason why the changes of a chunk are not made.
#[derive(Debug)]
pub enum Cause {
    /// The run may not change these paths.
    Refused(Vec<PathBuf>),
    /// These paths have changed here, too.
    Conflict(Vec<PathBuf>),
    /// A process here has a lock that is in the way of the chunk's.
    Locked(PathBuf),
    /// This machine's disk has failed at a path.
    NotWritten(PathBuf, io::Error),
    /// Nobody waits for the chunk any more.
    Unwanted,
    /// A part of the changes has been made, and the rest cannot be, for this cause. The files of the rest are in that folder.
    Broken(Box<Cause>, io::Result<Option<PathBuf>>),
}

impl Cause {
    /// Returns the same as a reason to drop a chunk.
    pub fn reason(&self) -> Reason {
        let first = |paths: &[PathBuf]| paths.first().map(Into::into).unwrap_or_default();
        match self {
            Cause::Refused(paths) => Reason::Wrote(first(paths)),
            Cause::Conflict(paths) => Reason::Changed(first(paths)),
            Cause::Locked(path) => Reason::Locked(path.into()),
            Cause::NotWritten(path, error) => Reason::Unwritten(path.into(), Text::of(error)),
            Cause::Unwanted => Reason::Repeated,
            Cause::Broken(cause, _) => cause.reason(),
        }
    }
}

/// Changes that have not come home.
#[derive(Debug)]
pub struct Rejection {
    pub cause: Cause,
    /// Folder with the files that the chunk has written, if it has changed anything.
    pub unsaved: io::Result<Option<PathBuf>>,
}

type Writer<'a> = dyn Fn(usize, Range<u64>, &File) -> io::Result<()> + 'a;

/// Changes of a chunk, on their way to the user's folders.
#[allow(missing_debug_implementations, reason = "its functions have none")]
pub struct Homecoming<'a> {
    /// Home folder of the author's node.
    pub home: &'a Path,
    pub changes: &'a Changes,
    /// Copies a range of the bytes of the [content](Changes::contents) with an index to the position of a file.
    pub write: &'a Writer<'a>,
    /// Records that are made if and only if the changes are.
    pub marks: Vec<Mark>,
    /// Says at the last moment if somebody still waits for the chunk.
    pub is_wanted: &'a dyn Fn() -> bool,
}

fn at(path: &Path) -> impl Fn(io::Error) -> Cause {
    move |error| Cause::NotWritten(path.to_owned(), error)
}

impl Homecoming<'_> {
    /// Makes the changes of a chunk of a run with a view.
    ///
    /// # Errors
    /// Returns the reason why they are not made.
    pub fn in_run(&self, run: &JournaledRun) -> Result<(), Cause> {
        let layout = rights::allowed(&run.scope, self.changes)?;
        if !layout.is_empty() {
            let returned = Record::Returned(self.changes.paths().map(Into::into).collect());
            run.journal.append(&[returned]).map_err(at(self.home))?;
        }
        self.make(&run.scope, &layout)
    }

    /// Makes changes that must lie in a scope.
    ///
    /// # Errors
    /// Returns the errors of [`Homecoming::in_run`].
    pub fn within(&self, scope: &Scope) -> Result<(), Cause> {
        self.make(scope, &rights::allowed(scope, self.changes)?)
    }

    fn make(&self, scope: &Scope, layout: &Layout<'_>) -> Result<(), Cause> {
        if layout.is_empty() && self.changes.locks.is_empty() {
            return Plan { actions: Vec::new(), marks: self.marks.clone() }.carry_out(
                self.home,
                None,
                || Ok(()),
            );
        }
        let _working = WORKING.read();
        let (mut note, _locks) = self.commit(scope, layout)?;
        note.complete(self.home, true, || true)
            .map_err(|cause| Cause::Broken(cause.into(), give_up(&mut note, self.home)))
    }

    /// Writes the drafts, and the plan for them. Returns its note, with the locks under which it must be carried out.
    fn commit(&self, scope: &Scope, layout: &Layout<'_>) -> Result<(Note, Vec<File>), Cause> {
        let now = SystemTime::now();
        let mut note = Note::new(self.home).map_err(at(self.home))?;
        let drafts = self.stage(layout, now, &mut note)?;
        let turn = wait_for_turn(self.home).map_err(at(self.home))?;
        // The command that begins next reports a plan that cannot be completed.
        Note::abandoned(self.home)
            .for_each(|mut other| _ = other.complete(self.home, false, || true));
        let mut caches = Caches::new(scope, layout);
        let mut locks = checks::take_locks(scope, self.changes)?;
        let outdated = checks::outdated(scope, self.changes, &mut caches);
        if !outdated.is_empty() {
            return Err(Cause::Conflict(outdated));
        }
        let actions = Planner::new(layout, caches, &mut note, now).plan(drafts)?;
        if !(self.is_wanted)() {
            return Err(Cause::Unwanted);
        }
        note.commit(Plan { actions, marks: self.marks.clone() }).map_err(at(self.home))?;
        locks.push(turn);
        Ok((note, locks))
    }

    /// Writes each new content and link into the nearest folder that exists, and stays where it is. A content for an existing
    /// file needs no place there.
    fn stage(
        &self,
        layout: &Layout<'_>,
        now: SystemTime,
        note: &mut Note,
    ) -> Result<Drafts, Cause> {
        let mut latest: Option<(PathBuf, PathBuf)> = None;
        let mut draft_for = |path: &Path, note: &mut Note| {
            let parent = path.parent().unwrap_or(path);
            let folder = match latest.take() {
                Some((same, folder)) if same == parent => folder,
                _ => layout
                    .fixed_folders(path)
                    .find(|folder| is_real_folder(folder))
                    .ok_or(io::ErrorKind::NotFound)?
                    .to_owned(),
            };
            note.draft_in(&latest.insert((parent.to_owned(), folder)).1)
        };
        // A file may have been packed into another one, which must then outlast a loss of power.
        let is_synced = !layout.departures.is_empty();
        let finish = |file: File, content: &Extents| {
            if is_synced && content.len > 0 { sync_open(&file) } else { Ok(()) }
        };
        let mut drafts = Drafts { edits: Vec::new(), arrivals: Vec::new() };
        for (edit, index) in &layout.edits {
            let write = |content: &Extents| {
                // A draft beside the file would change the time of its folder, which may also be closed.
                let draft = match content.bytes() <= Some(SMALL_BYTES)
                    || is_on_disk_of(self.home, &edit.path)
                {
                    true => note.draft_in(&self.home.join(crate::log::FOLDER))?,
                    false => draft_for(&edit.path, note)?,
                };
                finish(self.create(&draft, content, *index)?, content)
                    .map(|()| RawPath::from(&draft))
            };
            drafts
                .edits
                .push(edit.content.as_ref().map(write).transpose().map_err(at(&edit.path))?);
        }
        for (arrival, index) in &layout.arrivals {
            let mut write = || match &arrival.entry {
                New::File { content, mode, time } => {
                    let draft = draft_for(&arrival.path, note)?;
                    let file = self.create(&draft, content, *index)?;
                    file.set_modified(moment(*time, now))?;
                    // Some disks have no permissions. A draft that is appended must be read.
                    let _ = set_mode_of(
                        &file,
                        if arrival.manner == Manner::Appends { mode | 0o400 } else { *mode },
                    );
                    finish(file, content).map(|()| Some(RawPath::from(&draft)))
                }
                New::Link { target, time } => {
                    let draft = draft_for(&arrival.path, note)?;
                    symlink(&**target, &draft)?;
                    let _ = set_modified(&draft, moment(*time, now).into());
                    ForeignLinks::of(self.home).add(&draft).map(|()| Some(RawPath::from(&draft)))
                }
                _ => Ok(None),
            };
            drafts.arrivals.push(write().map_err(at(&arrival.path))?);
        }
        Ok(drafts)
    }

    /// Creates a file at a free path, with the content whose bytes have an index.
    fn create(&self, path: &Path, content: &Extents, index: Option<usize>) -> io::Result<File> {
        let mut file = essaim_os::private::options().create_new(true).open(path)?;
        let mut taken = 0;
        for (range, index) in content.data.iter().zip(index.into_iter().cycle()) {
            file.seek(SeekFrom::Start(range.start))?;
            let len = range.end - range.start;
            (self.write)(index, taken..taken + len, &file)?;
            taken += len;
        }
        if content.data.last().map_or(0, |last| last.end) < content.len {
            file.set_len(content.len)?;
        }
        Ok(file)
    }

    /// Keeps the files of changes that are not made for some reason.
    pub fn reject(&self, cause: Cause) -> Rejection {
        match cause {
            Cause::Broken(cause, unsaved) => {
                Rejection { cause: Cause::Broken(cause, Ok(None)), unsaved }
            }
            cause => Rejection { cause, unsaved: self.set_aside() },
        }
    }

    /// Writes the files of the changes to a new folder in the home, at their paths, and beside it the [script](script_of) that
    /// makes the changes. Returns the folder, unless there are none.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn set_aside(&self) -> io::Result<Option<PathBuf>> {
        let _working = WORKING.read();
        let layout = Layout::of(self.changes, |path| !crate::places::is_plain(path));
        let mut unsaved = Unsaved::new(self.home);
        for (edit, index) in &layout.edits {
            if let Some(content) = &edit.content {
                let place = match edit.base {
                    Base::Version(found, kept) => {
                        unsaved.add_patch(&edit.path, (found, kept), content)?
                    }
                    base => unsaved.add_file(&edit.path, base == Base::All)?,
                };
                self.create(&place, content, *index)?;
            }
            edit.mode
                .iter()
                .for_each(|mode| unsaved.add_line(&format!("chmod {mode:o} {{}}"), &[&edit.path]));
        }
        let parking = |unsaved: &mut Unsaved, old: &Path| {
            let number = layout.departures.partition_point(|(other, _)| *other < old);
            io::Result::Ok(std::path::absolute(unsaved.folder()?)?.join(format!(".moved-{number}")))
        };
        for &(old, found) in layout.departures.iter().rev() {
            if layout.moved.contains_key(old) {
                let parking = parking(&mut unsaved, old)?;
                unsaved.add_line("mv {} {}", &[old, &parking]);
            } else if found.form == Form::Folder {
                unsaved.add_line("rmdir {}", &[old]);
            } else {
                unsaved.add_line("spare {}; rm -f {}", &[old, old]);
            }
        }
        let mut twins = Vec::new();
        for (arrival, index) in &layout.arrivals {
            let path = &*arrival.path;
            match &arrival.entry {
                New::File { content, mode, time } => {
                    let file = self.create(
                        &unsaved.add_file(path, arrival.manner == Manner::Appends)?,
                        content,
                        *index,
                    )?;
                    file.set_modified(moment(*time, SystemTime::now()))?;
                    let _ = set_mode_of(&file, mode | 0o400);
                }
                New::Folder { .. } => unsaved.add_line("mkdir -p {}", &[path]),
                New::Link { target, .. } => unsaved.add_line("ln -sfn -- {} {}", &[target, path]),
                New::Moved(old) => {
                    let parking = parking(&mut unsaved, old)?;
                    unsaved.add_line("mv {} {}", &[&parking, path]);
                }
                New::Twin(of) => twins.push([&**of, path]),
            }
        }
        twins.iter().for_each(|paths| unsaved.add_line("ln -f -- {} {}", paths));
        unsaved.add_guards(self.changes.locks.iter().map(|(path, _)| &**path));
        unsaved.keep()
    }
}

/// Gives up the plan of a note, unless its files cannot be kept. Returns their folder.
fn give_up(note: &mut Note, home: &Path) -> io::Result<Option<PathBuf>> {
    note.plan().map_or(Ok(None), |plan| plan.set_aside(home)).inspect(|_| note.give_up())
}

/// Waits for the changes that other threads are making, and lets no further ones begin. A process calls this before it ends.
pub fn end_homecomings() {
    std::mem::forget(WORKING.write());
}

/// Waits for the changes that another process is making in a home.
pub fn wait_for_others(home: &Path) {
    if home.join(crate::log::FOLDER).exists() {
        // Without the lock, nobody makes changes either.
        let _ = wait_for_turn(home);
    }
}

/// Completes the changes of the processes that were killed while they made them, and removes the drafts of those that were
/// killed before.
///
/// # Errors
/// Returns an error if a place has changed since. Nothing further is replaced or removed then.
pub fn complete_interrupted(home: &Path) -> Result<(), Rejection> {
    let mut turn = None;
    for mut note in Note::abandoned(home) {
        if note.plan().is_some() && turn.is_none() {
            turn = wait_for_turn(home).ok();
        }
        if let Err(cause) = note.complete(home, false, || true) {
            return Err(Rejection { cause, unsaved: give_up(&mut note, home) });
        }
    }
    Ok(())
}

fn moment(time: Time, now: SystemTime) -> SystemTime {
    match time {
        Time::Ago(nanos) => now.checked_sub(Duration::from_nanos(nanos)).unwrap_or(now),
        Time::Set(moment) => moment.into(),
    }
}

fn is_on_disk_of(one: &Path, other: &Path) -> bool {
    let disk = |path: &Path| path.metadata().ok().map(|about| identity_of(&about).disk);
    disk(one) == disk(other)
}

/// True if a path is a folder, and no link leads to it.
fn is_real_folder(path: &Path) -> bool {
    path.is_dir() && fs::canonicalize(path).is_ok_and(|real| real == path)
}

/// Returns the attributes of the entry at a path, unless the way to it has a link.
fn present(path: &Path) -> Option<Attributes> {
    Attributes::at(path).filter(|_| path.parent().is_none_or(is_real_folder))
}
