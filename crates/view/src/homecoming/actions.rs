//! Actions that turn drafts into the changes of a chunk: a redo log. Each notices if it has been done. After a kill, none replaces or
//! removes what the user has changed since.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form, Moment, data_ranges, rename, set_mode, set_modified};
use serde::{Deserialize, Serialize};

use super::unsaved::Unsaved;
use super::{Cause, at, is_real_folder};
use crate::changes::Extents;
use crate::journal::{Journal, Record};
use crate::wire::RawPath;

/// Record that the changes of a chunk have been made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Mark {
    /// The journal of a run gets the number of the chunk.
    Settled(BlobId, u32),
    /// A file of essaim's own gets a new name.
    Renamed(RawPath, RawPath),
}

/// Actions in their order, each with its path, and the marks that follow them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) actions: Vec<(RawPath, Action)>,
    pub(super) marks: Vec<Mark>,
}

/// Action at one path. `found` is the entry that it may replace or remove, unless the plan itself changes that before.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    /// Appends a draft to a file of the length `len`, or to a new one.
    Append {
        draft: RawPath,
        len: Option<u64>,
    },
    /// Gives a file the content of a draft. It stays the same file.
    Write {
        draft: RawPath,
        found: Option<Attributes>,
    },
    /// Cuts a file off behind `kept` bytes, and gives it some ranges of a draft, and its length.
    Patch {
        draft: RawPath,
        found: Attributes,
        kept: u64,
        ranges: Vec<Range<u64>>,
    },
    /// Gives the entry a name that is free, for the time being.
    Park(RawPath),
    /// Gives a draft, or an entry that is parked, its name.
    Put {
        draft: RawPath,
        found: Option<Attributes>,
    },
    /// Makes the path a further name of the file `of`, by way of the free name `draft`.
    Link {
        of: RawPath,
        draft: RawPath,
    },
    Remove {
        found: Option<Attributes>,
    },
    /// Creates a folder.
    Create,
    /// Sets attributes.
    Finish {
        time: Option<Moment>,
        mode: Option<u16>,
    },
}

/// Knowledge of what has happened since an action was planned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Since {
    /// The plan has just been made, or a killed process has begun the action.
    Nothing,
    Anything,
}

/// True if an entry is still the one that was `found`. Its time of the last change moves when another of its names goes.
fn is_still(found: Attributes, now: Attributes) -> bool {
    found.form == now.form
        && (now.form == Form::Folder || now == Attributes { changed: now.changed, ..found })
}

impl Plan {
    /// Does all that is still to be done. A killed process may have `begun` some actions. `begin` notes that another one begins,
    /// and `home` has the journals.
    pub(super) fn carry_out(
        &self,
        home: &Path,
        begun: Option<usize>,
        mut begin: impl FnMut() -> io::Result<()>,
    ) -> Result<(), Cause> {
        let mut folder = None;
        for (index, (path, action)) in
            self.actions.iter().enumerate().skip(begun.unwrap_or(0).saturating_sub(1))
        {
            let is_begun = begun.is_some_and(|begun| index < begun);
            let since = if begun.is_none() || is_begun { Since::Nothing } else { Since::Anything };
            if folder != path.parent() {
                folder = path.parent().filter(|folder| is_real_folder(folder));
            }
            let now = Attributes::at(path).filter(|_| folder.is_some());
            let mut take = || {
                if !action.is_possible(folder.is_some(), now, since) {
                    return Ok(false);
                } else if !is_begun {
                    begin()?;
                }
                action.take(path, now, since).map(|()| true)
            };
            if !take().map_err(at(path))? {
                return Err(Cause::Conflict(vec![path.to_path_buf()]));
            }
        }
        for mark in &self.marks {
            match mark {
                Mark::Settled(run, chunk) => Journal::of_run(home, *run)
                    .append(&[Record::Settled(*chunk)])
                    .map_err(at(home))?,
                Mark::Renamed(from, to) if from.exists() => rename(from, to).map_err(at(to))?,
                Mark::Renamed(..) => {}
            }
        }
        Ok(())
    }

    /// Gives up a plan that cannot be completed. Parked entries get their names back, and the drafts are copied to a folder of
    /// unsaved files, which is returned.
    pub(super) fn set_aside(&self, home: &Path) -> io::Result<Option<PathBuf>> {
        for (path, action) in self.actions.iter().rev() {
            if let Action::Park(parking) = action
                && parking.symlink_metadata().is_ok()
                && path.symlink_metadata().is_err()
            {
                rename(parking, path)?;
            }
        }
        let mut unsaved = Unsaved::new(home);
        for (path, action) in &self.actions {
            let is_file = |draft: &&RawPath| {
                Attributes::at(draft).is_some_and(|found| found.form == Form::File)
            };
            let Some(draft) = action.draft().filter(is_file) else { continue };
            let place = match action {
                Action::Patch { found, kept, ranges, .. } => unsaved.add_patch(
                    path,
                    (*found, *kept),
                    &Extents { len: draft.metadata()?.len(), data: ranges.clone() },
                )?,
                _ => unsaved.add_file(path, matches!(action, Action::Append { .. }))?,
            };
            fs::copy(&**draft, place)?;
        }
        unsaved.keep()
    }
}

impl Action {
    /// Returns the draft that the action uses up.
    fn draft(&self) -> Option<&RawPath> {
        match self {
            Action::Append { draft, .. }
            | Action::Write { draft, .. }
            | Action::Patch { draft, .. }
            | Action::Put { draft, .. } => Some(draft),
            _ => None,
        }
    }

    fn lacks_draft(&self) -> bool {
        self.draft().is_some_and(|draft| draft.symlink_metadata().is_err())
    }

    /// True unless something is in the action's way. Its path has the entry `now`, if it `has_folder`.
    fn is_possible(&self, has_folder: bool, now: Option<Attributes>, since: Since) -> bool {
        let is_file = now.is_some_and(|now| now.form == Form::File);
        let is_as_found = |found: &Option<Attributes>| {
            now.is_none_or(|now| found.is_some_and(|found| is_still(found, now)))
        };
        match self {
            Action::Remove { .. } | Action::Finish { .. } => true,
            _ if !has_folder => false,
            // Unless the action has begun, the user has removed the draft.
            _ if self.lacks_draft() => since == Since::Nothing && now.is_some(),
            Action::Patch { found, .. } => {
                is_file && (since == Since::Nothing || is_as_found(&Some(*found)))
            }
            Action::Append { .. } => is_file || now.is_none(),
            Action::Write { found, .. } => {
                (is_file || now.is_none()) && (since == Since::Nothing || is_as_found(found))
            }
            Action::Put { found, .. } => since == Since::Nothing || is_as_found(found),
            Action::Link { of, .. } => {
                super::present(of).is_some_and(|first| first.form == Form::File)
            }
            Action::Park(parking) => now.is_some() || parking.symlink_metadata().is_ok(),
            Action::Create => now.is_none_or(|now| now.form == Form::Folder),
        }
    }

    /// Takes the action, unless that has been done.
    fn take(&self, path: &Path, now: Option<Attributes>, since: Since) -> io::Result<()> {
        match (self, now) {
            _ if self.lacks_draft() => Ok(()),
            (Action::Patch { draft, found, kept, ranges }, _) => {
                let cut = (*kept < found.len).then_some(*kept);
                write(draft, path, cut, ranges).and_then(|()| fs::remove_file(&**draft))
            }
            (Action::Append { draft, len }, _) => {
                append(draft, path, *len).and_then(|()| fs::remove_file(&**draft))
            }
            (Action::Write { draft, .. }, _) => {
                overwrite(draft, path).and_then(|()| fs::remove_file(&**draft))
            }
            (Action::Put { draft, .. }, _) => rename(draft, path),
            (Action::Park(parking), _) if parking.symlink_metadata().is_err() => {
                rename(path, parking)
            }
            (Action::Link { of, draft }, _) => {
                // Some disks have no further names, and none has them for a file of another one.
                if draft.symlink_metadata().is_err() && fs::hard_link(&**of, &**draft).is_err() {
                    fs::copy(&**of, &**draft)?;
                }
                rename(draft, path)?;
                // The draft stays if the path has been a name of the file already.
                let _ = fs::remove_file(&**draft);
                Ok(())
            }
            (Action::Remove { found }, Some(now))
                if since == Since::Nothing || found.is_none_or(|found| is_still(found, now)) =>
            {
                match if now.form == Form::Folder {
                    fs::remove_dir(path)
                } else {
                    fs::remove_file(path)
                } {
                    // The folder has got further entries.
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
                    removed => removed,
                }
            }
            (Action::Create, None) => fs::create_dir(path)
                .or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) }),
            (Action::Finish { time, mode }, Some(now)) if now.form != Form::Link => {
                // The entry may be another user's, and some disks have no permissions.
                let _ = time.map(|time| set_modified(path, time));
                let _ = mode.map(|mode| set_mode(path, mode));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Gives a file the content of a draft, with its holes.
fn overwrite(draft: &Path, path: &Path) -> io::Result<()> {
    let from = File::open(draft)?;
    let len = from.metadata()?.len();
    let ranges = data_ranges(&from, len);
    // Without holes, a program that has mapped the file never finds it empty.
    let has_holes = ranges.iter().map(|range| range.end - range.start).sum::<u64>() < len;
    write(draft, path, has_holes.then_some(0), &ranges)
}

/// Gives a file some ranges of a draft, and its length. It may be `cut` off at an offset before.
fn write(draft: &Path, path: &Path, cut: Option<u64>, ranges: &[Range<u64>]) -> io::Result<()> {
    let mut from = File::open(draft)?;
    let mut to = File::options().write(true).create(true).truncate(false).open(path)?;
    let len = from.metadata()?.len();
    cut.map_or(Ok(()), |cut| to.set_len(cut))?;
    for range in ranges {
        from.seek(SeekFrom::Start(range.start))?;
        to.seek(SeekFrom::Start(range.start))?;
        io::copy(&mut (&from).take(range.end - range.start), &mut to)?;
    }
    to.set_len(len)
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
