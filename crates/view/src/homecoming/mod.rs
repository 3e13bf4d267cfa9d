//! Makes the changes of a chunk on the author's machine, all or none. The chunk's worker may be hostile.
//!
//! The `rights` of the run must allow each change. All new files are then written beside their places, as `drafts`. If
//! each place is still as the chunk has found it, a `plan` of the remaining work is saved, and carried out. If the command
//! is killed after that, the next one completes the plan. The files of changes that are rejected become `unsaved` ones.

mod drafts;
mod plan;
mod rescued;
mod rights;
#[cfg(all(test, unix))]
mod tests;
mod unsaved;

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::RwLock;
use std::time::{Duration, SystemTime};

use essaim_os::file::{Form, set_mode, symlink};

use self::drafts::{Note, wait_for_turn};
use self::plan::Plan;
use self::unsaved::Unsaved;
use crate::changes::{Change, Changes, Left, Time};
use crate::journal::{JournaledRun, Record};
use crate::scope::Scope;

pub use self::plan::Mark;
pub use self::rescued::Rescued;

/// Lock that the threads of this process share while they make changes.
static WORKING: RwLock<()> = RwLock::new(());

/// Reason why the changes of a chunk are not made.
#[derive(Debug)]
pub enum Cause {
    /// The run may not change these paths, or their changes were not sent.
    Refused(Vec<PathBuf>),
    /// These paths have changed here, too.
    Conflict(Vec<PathBuf>),
    /// This machine's disk has failed at a path.
    NotWritten(PathBuf, io::Error),
}

/// Changes that have not come home.
#[derive(Debug)]
pub struct Rejection {
    pub cause: Cause,
    /// Folder with the files that the chunk has written, if it has written any.
    pub unsaved: io::Result<Option<PathBuf>>,
}

/// Changes of a chunk, on their way to the user's folders.
#[allow(missing_debug_implementations, reason = "its function has none")]
pub struct Homecoming<'a> {
    /// Home folder of the author's node.
    pub home: &'a Path,
    pub changes: &'a Changes,
    /// Copies the content of the file with an index, among the files of the changes.
    pub write: &'a dyn Fn(usize, &File) -> io::Result<()>,
    /// Records that are made if and only if the changes are.
    pub marks: Vec<Mark>,
}

/// Change that the run may make.
struct Staged<'a> {
    change: &'a Change,
    /// New file or link, under another name.
    draft: Option<PathBuf>,
}

fn at(path: &Path) -> impl Fn(io::Error) -> Cause {
    move |error| Cause::NotWritten(path.to_owned(), error)
}

impl Homecoming<'_> {
    /// Makes the changes of a chunk of a run with a view.
    ///
    /// # Errors
    /// Returns the reason why they are not made. The caller must then [reject](Homecoming::reject) them.
    pub fn in_run(&self, run: &mut JournaledRun) -> Result<(), Cause> {
        run.refresh();
        let allowed = rights::allowed(&run.scope, self.changes)?;
        let replaced = allowed.iter().filter(|(change, _)| has_draft(change));
        let replaced: Vec<_> = replaced.map(|(change, _)| change.path.clone()).collect();
        if !replaced.is_empty() {
            run.add(Record::Returned(replaced)).map_err(at(self.home))?;
        }
        self.make(allowed)
    }

    /// Makes changes that must lie in a scope.
    ///
    /// # Errors
    /// Returns the errors of [`Homecoming::in_run`].
    pub fn within(&self, scope: &Scope) -> Result<(), Cause> {
        self.make(rights::allowed(scope, self.changes)?)
    }

    fn make(&self, allowed: Vec<(&Change, Option<usize>)>) -> Result<(), Cause> {
        if allowed.is_empty() {
            return Plan::of_marks(self.marks.clone()).carry_out(self.home);
        }
        let _working = WORKING.read();
        let (_note, _turn, plan) = self.commit(allowed)?;
        plan.carry_out(self.home)
    }

    /// Writes the drafts, and the plan for them. Returns it with its note, and with the lock of this command's turn.
    fn commit(&self, allowed: Vec<(&Change, Option<usize>)>) -> Result<(Note, File, Plan), Cause> {
        let now = SystemTime::now();
        let mut note = Note::new(self.home).map_err(at(self.home))?;
        let mut staged = Vec::new();
        for (change, index) in allowed {
            let draft = self.stage(change, index, now, &mut note).map_err(at(&change.path))?;
            staged.push(Staged { change, draft });
        }
        staged.sort_by(|one, other| Path::cmp(&one.change.path, &other.change.path));
        let turn = wait_for_turn(self.home).map_err(at(self.home))?;
        // The command that begins next reports a plan that cannot be completed.
        Note::abandoned(self.home).for_each(|mut other| _ = other.complete(self.home));
        let plan = Plan::of(&staged, now, self.marks.clone())?;
        note.commit(&plan).map_err(at(self.home))?;
        Ok((note, turn, plan))
    }

    /// Writes the new file or link of a change into the nearest folder that exists.
    fn stage(
        &self,
        change: &Change,
        index: Option<usize>,
        now: SystemTime,
        note: &mut Note,
    ) -> io::Result<Option<PathBuf>> {
        let Some(left) = change.after.as_ref().filter(|_| has_draft(change)) else {
            return Ok(None);
        };
        let folder = change.path.ancestors().skip(1).find(|folder| is_real_folder(folder));
        let draft = note.draft_in(folder.ok_or(io::ErrorKind::NotFound)?)?;
        self.create(&draft, left, index, now)?;
        Ok(Some(draft))
    }

    /// Creates a file or link at a free path. The user can read a file.
    fn create(
        &self,
        path: &Path,
        left: &Left,
        index: Option<usize>,
        now: SystemTime,
    ) -> io::Result<()> {
        if let Left::Link(target) = left {
            return symlink(&**target, path);
        }
        let file = essaim_os::private::options().create_new(true).open(path)?;
        index.into_iter().try_for_each(|index| (self.write)(index, &file))?;
        if let Left::File { time, .. } = left {
            file.set_modified(moment(*time, now))?;
        }
        if let Left::File { mode, .. } | Left::Tail { mode } = left {
            // Some disks have no permissions.
            let _ = set_mode(path, *mode | 0o400);
        }
        Ok(())
    }

    /// Keeps the files of changes that are not made for some reason.
    pub fn reject(&self, cause: Cause) -> Rejection {
        Rejection { cause, unsaved: self.set_aside() }
    }

    /// Writes the files of the changes to a new folder in the home, at their paths. Returns it, unless there are none.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn set_aside(&self) -> io::Result<Option<PathBuf>> {
        let _working = WORKING.read();
        let now = SystemTime::now();
        let mut unsaved = Unsaved::new(self.home);
        let mut places = Vec::new();
        let mut seen = HashSet::new();
        for (change, index) in self.changes.with_indices() {
            let Some(left) = change.after.as_ref().filter(|_| has_draft(change)) else { continue };
            let place = unsaved.place(&change.path, matches!(left, Left::Tail { .. }))?;
            if seen.insert(place.clone()) {
                places.push((place, left, index));
            }
        }
        // All folders are there by now, so no path leads through one of the links.
        for (place, left, index) in places {
            self.create(&place, left, index, now)?;
        }
        Ok(unsaved.keep())
    }
}

/// Waits for the changes that other threads are making, and lets no further ones begin. A process calls this before it ends.
pub fn end_homecomings() {
    std::mem::forget(WORKING.write());
}

/// Completes the changes of the commands that were killed while they made them, and removes the drafts of those that were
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
        if let Err(cause) = note.complete(home) {
            let unsaved = note.plan().map_or(Ok(None), |plan| plan.set_aside(home));
            if unsaved.is_ok() {
                note.give_up();
            }
            return Err(Rejection { cause, unsaved });
        }
    }
    Ok(())
}

/// True if a change leaves a file or a link.
fn has_draft(change: &Change) -> bool {
    change.after.as_ref().is_some_and(|left| left.form() != Form::Folder)
}

fn moment(time: Time, now: SystemTime) -> SystemTime {
    match time {
        Time::Ago(nanos) => now.checked_sub(Duration::from_nanos(nanos)).unwrap_or(now),
        Time::Set(moment) => moment.into(),
    }
}

/// True if a path is a folder, and no link leads to it.
fn is_real_folder(path: &Path) -> bool {
    path.is_dir() && fs::canonicalize(path).is_ok_and(|real| real == path)
}
