//! Actions that turn drafts into the changes of a chunk: a redo log. Each action notices if it has been done, so a plan can
//! be carried out again from its beginning. No action replaces or removes what the user has changed since the plan was made.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form, Moment, rename, set_mode, sync};
use serde::{Deserialize, Serialize};

use super::unsaved::Unsaved;
use super::{Cause, Staged, at, is_real_folder, moment};
use crate::changes::{Change, Left, are_equal};
use crate::journal::{Journal, Record};
use crate::wire::RawPath;

/// Record that the changes of a chunk have been made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Mark {
    /// The journal of a run gets the number of the chunk.
    Settled(BlobId, u32),
    /// A file of the command's own gets a new name.
    Renamed(RawPath, RawPath),
}

/// Actions in their order, and the marks that follow them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    actions: Vec<(RawPath, Action)>,
    marks: Vec<Mark>,
}

/// Action at one path.
#[derive(Debug, Serialize, Deserialize)]
enum Action {
    /// Appends a draft to a file of the length `len`, or to a new one. The file stays the same one, because programs here
    /// may have it open.
    Append { draft: RawPath, len: Option<u64> },
    /// Gives a draft its name, in the place of the entry `found`.
    Put { draft: RawPath, found: Option<Attributes> },
    /// Removes the entry `found`.
    Remove { found: Attributes },
    /// Creates a folder.
    Create,
    /// Sets the time of a folder, and perhaps its mode.
    Finish { time: Moment, mode: Option<u16> },
}

/// Returns the attributes of the entry at a path, unless the way to it has a link.
fn present(path: &Path) -> Option<Attributes> {
    Attributes::at(path).filter(|_| path.parent().is_some_and(is_real_folder))
}

/// True if an entry is still the one that was `found`. Its time of the last change moves when another of its names goes.
fn is_still(found: Attributes, now: Attributes) -> bool {
    found.form == now.form
        && (now.form == Form::Folder || now == Attributes { changed: now.changed, ..found })
}

/// True if a path is in one of the caches that Python and its tools keep in a project.
fn is_in_cache(path: &Path) -> bool {
    let caches = ["__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache"];
    path.iter().any(|name| caches.iter().any(|cache| name == *cache))
}

impl Staged<'_> {
    /// True if the place, which has the entry `now`, is as the chunk has found it, or has what the chunk has left.
    fn fits(&self, now: Option<Attributes>) -> bool {
        let Change { path, before, after } = self.change;
        let Some(now) = now else {
            let is_free =
                path.symlink_metadata().is_err() || !path.parent().is_some_and(is_real_folder);
            return is_free && (before.is_none() || after.is_none());
        };
        let are_folders =
            now.form == Form::Folder && before.is_some_and(|old| old.form == now.form);
        match (after, &self.draft) {
            // Others may have appended, too.
            (Some(Left::Tail { .. }), _) => now.form == Form::File,
            _ if *before == Some(now) || are_folders => true,
            (Some(Left::Folder { .. }), _) => now.form == Form::Folder,
            // The last writer wins, as among processes here.
            (Some(Left::File { .. }), _) if is_in_cache(path) => now.form == Form::File,
            (Some(Left::Link(target)), _) => {
                fs::read_link(&**path).is_ok_and(|old| old == **target)
            }
            (Some(Left::File { .. }), Some(draft)) => {
                now.form == Form::File && are_equal(draft, path).unwrap_or(false)
            }
            _ => false,
        }
    }
}

/// Returns the paths at which changes cannot be made as their chunk has made them. `found` has the present entries.
fn conflicts(staged: &[Staged<'_>], found: &[Option<Attributes>]) -> Vec<PathBuf> {
    let forms: BTreeMap<&Path, Option<Form>> = staged
        .iter()
        .map(|Staged { change, .. }| (&*change.path, change.after.as_ref().map(Left::form)))
        .collect();
    let will_be_folder = |path: &Path| match forms.get(path) {
        Some(form) => *form == Some(Form::Folder),
        None => is_real_folder(path),
    };
    let will_be_empty = |folder: &Path| {
        let is_removed = |entry: fs::DirEntry| forms.get(&*entry.path()) == Some(&None);
        fs::read_dir(folder).is_ok_and(|entries| entries.flatten().all(is_removed))
    };
    let is_sound = |one: &Staged<'_>, now: Option<Attributes>| {
        let path = &*one.change.path;
        let loses_folder = now.is_some_and(|now| now.form == Form::Folder) && !will_be_folder(path);
        one.fits(now)
            && (one.change.after.is_none() || path.parent().is_some_and(will_be_folder))
            && (!loses_folder || will_be_empty(path))
    };
    let others = staged.iter().zip(found).filter(|(one, now)| !is_sound(one, **now));
    others.map(|(one, _)| one.change.path.to_path_buf()).collect()
}

impl Plan {
    pub(super) fn of_marks(marks: Vec<Mark>) -> Plan {
        Plan { actions: Vec::new(), marks }
    }

    /// Plans changes, which are in the order of their paths. Appends come first, as only they can fill the disk. Removals come
    /// last, unless they make room for an entry of another form.
    ///
    /// # Errors
    /// Returns an error if a place has changed here, too.
    pub(super) fn of(
        staged: &[Staged<'_>],
        now: SystemTime,
        marks: Vec<Mark>,
    ) -> Result<Plan, Cause> {
        let found: Vec<_> = staged.iter().map(|one| present(&one.change.path)).collect();
        let conflicts = conflicts(staged, &found);
        if !conflicts.is_empty() {
            return Err(Cause::Conflict(conflicts));
        }
        let mut appends = Vec::new();
        let mut clearings = Vec::new();
        let mut creations = Vec::new();
        let mut removals = Vec::new();
        let mut finishes = Vec::new();
        let mut cleared = HashSet::new();
        for (Staged { change, draft }, mut found) in staged.iter().zip(found) {
            let Change { path, before, after } = change;
            let with = |action| (path.clone(), action);
            let is_folder = |form| form == Form::Folder;
            let is_in_the_way = |old: &mut Attributes| match after {
                Some(left) => is_folder(left.form()) != is_folder(old.form),
                None => path.parent().is_some_and(|folder| cleared.contains(folder)),
            };
            if let Some(found) = found.take_if(is_in_the_way) {
                cleared.insert(&**path);
                clearings.push(with(Action::Remove { found }));
            }
            match (after, draft.as_ref().map(RawPath::from), found) {
                (None, _, Some(found)) => removals.push(with(Action::Remove { found })),
                (Some(Left::Folder { mode, time }), ..) => {
                    if found.is_none() {
                        creations.push(with(Action::Create));
                    }
                    let is_set = found.is_none() || before.is_none_or(|old| old.mode != *mode);
                    let time = moment(*time, now).into();
                    finishes.push(with(Action::Finish { time, mode: is_set.then_some(*mode) }));
                }
                (Some(Left::Tail { .. }), Some(draft), Some(found)) => {
                    appends.push(with(Action::Append { draft, len: Some(found.len) }));
                }
                (Some(Left::Tail { .. }), Some(draft), None) => {
                    creations.push(with(Action::Append { draft, len: None }));
                }
                (Some(left), Some(draft), found) => {
                    if let Left::File { mode, .. } = left
                        && mode & 0o400 == 0
                    {
                        sync(&draft).and_then(|()| set_mode(&draft, *mode)).map_err(at(path))?;
                    }
                    creations.push(with(Action::Put { draft, found }));
                }
                _ => {}
            }
        }
        // A file may have moved, so its new copy must outlast a loss of power.
        if !removals.is_empty() || !clearings.is_empty() {
            for Staged { change, draft } in staged {
                let is_readable =
                    matches!(change.after, Some(Left::File { mode, .. }) if mode & 0o400 != 0);
                if let Some(draft) = draft
                    && (is_readable || matches!(change.after, Some(Left::Tail { .. })))
                {
                    sync(draft).map_err(at(&change.path))?;
                }
            }
        }
        let actions = appends
            .into_iter()
            .chain(clearings.into_iter().rev())
            .chain(creations)
            .chain(removals.into_iter().rev())
            .chain(finishes.into_iter().rev());
        Ok(Plan { actions: actions.collect(), marks })
    }

    /// Does all that is still to be done. `home` has the journals.
    pub(super) fn carry_out(&self, home: &Path) -> Result<(), Cause> {
        for (path, action) in &self.actions {
            if !action.take(path).map_err(at(path))? {
                return Err(Cause::Conflict(vec![path.to_path_buf()]));
            }
        }
        for mark in &self.marks {
            match mark {
                Mark::Settled(run, chunk) => {
                    let journal = Journal::of_run(home, *run);
                    journal.append(&[Record::Settled(*chunk)]).map_err(at(home))?;
                }
                Mark::Renamed(from, to) if from.exists() => rename(from, to).map_err(at(to))?,
                Mark::Renamed(..) => {}
            }
        }
        Ok(())
    }

    /// Takes the first actions, as a command does that is killed then. Returns false if there are not as many.
    #[cfg(all(test, unix))]
    pub(super) fn begin(&self, count: usize) -> bool {
        let mut first = self.actions.iter().take(count);
        assert!(first.all(|(path, action)| action.take(path).is_ok_and(|is_done| is_done)));
        count <= self.actions.len()
    }

    /// Copies the files that have not got their names to a folder of unsaved ones, and returns that.
    pub(super) fn set_aside(&self, home: &Path) -> io::Result<Option<PathBuf>> {
        let mut unsaved = Unsaved::new(home);
        for (path, action) in &self.actions {
            if let Action::Append { draft, .. } | Action::Put { draft, .. } = action
                && Attributes::at(draft).is_some_and(|found| found.form == Form::File)
            {
                fs::copy(&**draft, unsaved.place(path, matches!(action, Action::Append { .. }))?)?;
            }
        }
        Ok(unsaved.keep())
    }
}

impl Action {
    /// True if an entry is still the one for which the action was planned.
    fn has_found(&self, now: Attributes) -> bool {
        match self {
            Action::Append { len, .. } => *len == Some(now.len),
            Action::Put { found, .. } => *found == Some(now),
            _ => false,
        }
    }

    /// Takes the action, unless that has been done. Returns false if something is in its way.
    fn take(&self, path: &Path) -> io::Result<bool> {
        let has_folder = path.parent().is_some_and(is_real_folder);
        let now = Attributes::at(path).filter(|_| has_folder);
        match self {
            Action::Remove { found } => {
                let removed = match now.filter(|now| is_still(*found, *now)) {
                    Some(now) if now.form == Form::Folder => fs::remove_dir(path),
                    Some(_) => fs::remove_file(path),
                    None => Ok(()),
                };
                match removed {
                    // The folder has got further entries.
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                    removed => removed?,
                }
            }
            _ if !has_folder => return Ok(false),
            // Unless the entry is new, the user has removed the draft.
            Action::Append { draft, .. } | Action::Put { draft, .. }
                if draft.symlink_metadata().is_err() =>
            {
                return Ok(now.is_some_and(|now| !self.has_found(now)));
            }
            Action::Append { draft, len } => {
                if now.is_some_and(|now| now.form != Form::File) {
                    return Ok(false);
                }
                append(draft, path, *len)?;
                fs::remove_file(&**draft)?;
            }
            Action::Put { draft, found } => {
                if now.is_some_and(|now| !found.is_some_and(|found| is_still(found, now))) {
                    return Ok(false);
                }
                rename(draft, path)?;
            }
            Action::Create => match now {
                Some(now) => return Ok(now.form == Form::Folder),
                None => fs::create_dir(path)?,
            },
            Action::Finish { time, mode } => {
                if now.is_some_and(|now| now.form == Form::Folder) {
                    // The folder may be another user's.
                    let _ = File::open(path).and_then(|folder| folder.set_modified((*time).into()));
                    let _ = mode.map(|mode| set_mode(path, mode));
                }
            }
        }
        Ok(true)
    }
}

/// Appends a draft to a file that had `len` bytes, or creates that. Skips what a killed command has appended of it.
fn append(draft: &Path, path: &Path, len: Option<u64>) -> io::Result<()> {
    let mut from = File::open(draft)?;
    let is_new = len.is_none() || path.symlink_metadata().is_err();
    let to = essaim_os::private::options().append(true).create(true).open(path)?;
    if is_new {
        // Some disks have no permissions.
        let _ = to.set_permissions(from.metadata()?.permissions());
    }
    let end = to.metadata()?.len();
    from.seek(SeekFrom::Start(appended(draft, path, len.unwrap_or(0), end)?))?;
    // With few writes, the lines of another program rarely come in between.
    let mut buffered = BufWriter::with_capacity(1 << 20, &to);
    let appended = io::copy(&mut from, &mut buffered).and_then(|_| buffered.flush());
    drop(buffered);
    appended.inspect_err(|_| _ = to.set_len(end))
}

/// Returns the number of the bytes of a draft that a file has between the offsets `len` and `end`.
fn appended(draft: &Path, path: &Path, len: u64, end: u64) -> io::Result<u64> {
    let count = end.saturating_sub(len).min(draft.metadata()?.len());
    if count == 0 {
        return Ok(0);
    }
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(len))?;
    let added = BufReader::new(file.take(count)).bytes();
    for (added, own) in added.zip(BufReader::new(File::open(draft)?).bytes()) {
        if added? != own? {
            // Another program has appended.
            return Ok(0);
        }
    }
    Ok(count)
}
