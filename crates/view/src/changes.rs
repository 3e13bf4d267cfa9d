//! Changes that a chunk has made to its view, and the way in which a sandbox process finds them.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_jobs::bounds::{self, DATA_FILES};
use essaim_os::file::{AtOffset, Attributes, Form, Moment, set_mode};
use essaim_os::native::{is_opaque, is_removal};
use serde::{Deserialize, Serialize};

use crate::places::{self, below};
use crate::relay::PIECE_BYTES;
use crate::wire::{RawPath, Setting};

/// Maximum number of the changes of a chunk. The archive of its output has some further entries.
pub const CHANGES: usize = DATA_FILES - 4;
/// Maximum number of the changes that are only named.
const UNSENT: usize = 8;

/// Changes of a chunk. A folder comes before what is in it. The contents of the files follow in the same order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub changes: Vec<Change>,
    /// Some paths at which the chunk has left what cannot travel, such as a pipe.
    #[serde(deserialize_with = "bounds::seq::<_, _, UNSENT>")]
    pub unsent: Vec<RawPath>,
}

/// Change of one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub path: RawPath,
    /// Entry that the chunk has found there.
    pub before: Option<Attributes>,
    /// Entry that it has left.
    pub after: Option<Left>,
}

/// Entry that a chunk has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Left {
    File {
        mode: u16,
        time: Time,
    },
    Folder {
        mode: u16,
        time: Time,
    },
    Link(RawPath),
    /// Bytes that the chunk has appended to a file, which had this mode or has got it.
    Tail {
        mode: u16,
    },
}

impl Changes {
    /// Returns each change with the index of its content, if it has one.
    pub(crate) fn with_indices(&self) -> impl Iterator<Item = (&Change, Option<usize>)> {
        let mut indices = 0..;
        let with_index = move |change| match Change::has_content(change) {
            true => (change, indices.next()),
            false => (change, None),
        };
        self.changes.iter().map(with_index)
    }

    /// Returns what is known of the files that are removed or replaced.
    pub(crate) fn vacated(&self) -> Vacated {
        let mut vacated = Vacated::default();
        for Change { before, after, .. } in &self.changes {
            if let Some(old) = before.filter(|old| old.form == Form::File) {
                vacated.times.insert(Time::Set(old.modified));
                vacated.has_removal |= after.is_none();
            }
        }
        vacated
    }
}

/// Files of the user that a chunk has removed or replaced.
#[derive(Debug, Default)]
pub(crate) struct Vacated {
    times: HashSet<Time>,
    has_removal: bool,
}

impl Vacated {
    /// True if a new file in a cache may be all that is left of one of them: it has moved there, and has kept its time, or
    /// it was packed into it.
    pub(crate) fn may_be_in(&self, path: &Path, time: Time, home: &Path) -> bool {
        self.times.contains(&time) || self.has_removal && places::may_have_data(path, home)
    }
}

impl Change {
    /// True if a content comes with the change.
    pub fn has_content(&self) -> bool {
        self.after.as_ref().is_some_and(|left| left.form() == Form::File)
    }
}

impl Left {
    pub fn form(&self) -> Form {
        match self {
            Left::File { .. } | Left::Tail { .. } => Form::File,
            Left::Folder { .. } => Form::Folder,
            Left::Link(_) => Form::Link,
        }
    }
}

/// Time of the last write to an entry. The clocks of two machines may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Time {
    /// The entry was written this many nanoseconds before the end of the chunk.
    Ago(u64),
    /// The program has chosen the time, or has kept it.
    Set(Moment),
}

/// Search for the changes of a chunk whose processes have all ended.
#[derive(Debug)]
pub struct Search<'a> {
    setting: &'a Setting,
    /// Times of the chunk's beginning and end, by the clock of the disk.
    span: std::ops::RangeInclusive<Moment>,
    pub found: Changes,
    /// Place of each content among the changes, and its range in that file.
    pub files: Vec<(PathBuf, Range<u64>)>,
    /// Path, place and attributes of each file that the chunk has left in a cache.
    cached: Vec<(PathBuf, PathBuf, Attributes)>,
}

fn too_many() -> io::Error {
    io::Error::other(format!("it has changed more than {CHANGES} files"))
}

/// Returns the names in a folder, in their order.
pub(crate) fn names(folder: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// True if two files have the same bytes.
pub(crate) fn are_equal(one: &Path, other: &Path) -> io::Result<bool> {
    let [one, other] = [File::open(one)?, File::open(other)?];
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let piece = |file: &File| {
        let mut piece = Vec::new();
        file.take(1 << 20).read_to_end(&mut piece).map(|_| piece)
    };
    loop {
        let next = piece(&one)?;
        if next != piece(&other)? {
            return Ok(false);
        } else if next.is_empty() {
            return Ok(true);
        }
    }
}

impl Search<'_> {
    /// Begins a search for the changes of a chunk that has begun at some time.
    pub fn new(setting: &Setting, began: Moment) -> Search<'_> {
        Search {
            setting,
            span: began..=SystemTime::now().into(),
            found: Changes::default(),
            files: Vec::new(),
            cached: Vec::new(),
        }
    }

    fn is_own(&self, path: &Path) -> bool {
        self.setting.own.iter().any(|own| path.starts_with(&**own))
    }

    /// True unless a path is in a cache that no command can name. The author decides if the run may change it.
    fn is_wanted(&self, path: &Path) -> bool {
        let home = &self.setting.home;
        let cannot_be_named = places::is_fixed(path)
            || places::is_hidden_in(path, home)
            || path.iter().any(|name| name == "__pycache__");
        self.setting.own.iter().any(|own| own.starts_with(path))
            || self.is_own(path)
            || !(cannot_be_named && places::is_routine_write(path, home))
    }

    fn push(
        &mut self,
        path: &Path,
        before: Option<Attributes>,
        after: Option<Left>,
    ) -> io::Result<()> {
        if self.found.changes.len() == CHANGES {
            return Err(too_many());
        } else if path.as_os_str().len() > bounds::PATH_BYTES {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        self.found.changes.push(Change { path: path.into(), before, after });
        Ok(())
    }

    /// Adds the removal of an entry.
    pub(crate) fn add_removal(&mut self, path: &Path, before: Attributes) -> io::Result<()> {
        if self.is_wanted(path) { self.push(path, Some(before), None) } else { Ok(()) }
    }

    /// Adds the entry that lies at `place`, and stands for `path`. Makes it readable. Returns true if it is a folder.
    pub(crate) fn add(
        &mut self,
        path: &Path,
        place: &Path,
        before: Option<Attributes>,
    ) -> io::Result<bool> {
        let Some(now) = Attributes::of(&fs::symlink_metadata(place)?) else {
            // A pipe or a socket has no content, so only the project would lack it.
            if self.is_own(path) && self.found.unsent.len() < UNSENT {
                self.found.unsent.push(path.into());
            }
            return Ok(false);
        };
        let is_folder = now.form == Form::Folder;
        let needed = if is_folder { 0o500 } else { 0o400 };
        if now.form != Form::Link && now.mode & needed != needed {
            set_mode(place, now.mode | needed)?;
        }
        if !self.is_wanted(path) {
            if now.form == Form::File {
                self.cached.push((path.to_owned(), place.to_owned(), now));
            }
            return Ok(is_folder);
        }
        let is_kept = before.is_some_and(|before| before.modified == now.modified);
        let time = match self.span.contains(&now.modified) && !is_kept {
            true => Time::Ago(self.span.end().0.abs_diff(now.modified.0)),
            false => Time::Set(now.modified),
        };
        let mode = now.mode;
        let after = match now.form {
            Form::Folder
                if is_kept
                    && before
                        .is_some_and(|before| before.form == now.form && before.mode == mode) =>
            {
                return Ok(true);
            }
            Form::Folder => Left::Folder { mode, time },
            Form::Link => Left::Link((&fs::read_link(place)?).into()),
            Form::File => {
                self.files.push((place.to_owned(), 0..now.len));
                Left::File { mode, time }
            }
        };
        self.push(path, before, Some(after)).map(|()| is_folder)
    }

    /// Adds all that is in a `folder` of the worker, which has stood for the empty folder `path`.
    pub fn add_new(&mut self, path: &Path, folder: &Path) -> io::Result<()> {
        let mut left = vec![(path.to_owned(), folder.to_owned())];
        while let Some((path, folder)) = left.pop() {
            for name in names(&folder)? {
                let entry = (path.join(&name), folder.join(&name));
                if self.add(&entry.0, &entry.1, None)? {
                    left.push(entry);
                }
            }
        }
        Ok(())
    }

    /// Adds the files in caches that may have the content of a file of the user. All other changes must have been found.
    pub fn add_moved(&mut self) -> io::Result<()> {
        let vacated = self.found.vacated();
        for (path, place, now) in std::mem::take(&mut self.cached) {
            let time = Time::Set(now.modified);
            if vacated.may_be_in(&path, time, &self.setting.home) {
                self.files.push((place, 0..now.len));
                self.push(&path, None, Some(Left::File { mode: now.mode, time }))?;
            }
        }
        Ok(())
    }

    /// Finds the changes in the `upper` folder of an overlay over `lower`. The paths `prepared` were there from the start.
    pub fn in_overlay(
        &mut self,
        upper: &Path,
        lower: &Path,
        prepared: &[PathBuf],
    ) -> io::Result<()> {
        // Each folder with the entry that it has replaced, and true if its lower entries have become invisible.
        let mut left = vec![(PathBuf::from("/"), true, false)];
        while let Some((folder, has_lower, is_replaced)) = left.pop() {
            let own = names(&below(upper, &folder))?;
            if has_lower && is_replaced {
                let gone = names(&below(lower, &folder))?
                    .into_iter()
                    .filter(|name| own.binary_search(name).is_err());
                gone.into_iter()
                    .try_for_each(|name| self.add_removals(&folder.join(name), lower))?;
            }
            for path in own.into_iter().map(|name| folder.join(name)) {
                let [place, original] = [upper, lower].map(|root| below(root, &path));
                let about = fs::symlink_metadata(&place)?;
                if prepared.contains(&path) {
                    left.extend(about.is_dir().then_some((path, true, false)));
                    continue;
                } else if is_removal(&about) {
                    self.add_removals(&path, lower)?;
                    continue;
                }
                let before = if has_lower { Attributes::at(&original) } else { None };
                let was_folder = before.is_some_and(|before| before.form == Form::Folder);
                // An overlay copies each file that is opened for writing.
                let is_alike = before.zip(Attributes::of(&about)).is_some_and(|(before, now)| {
                    now.form == Form::File && Attributes { changed: now.changed, ..before } == now
                });
                if is_alike && are_equal(&place, &original).unwrap_or(false) {
                    continue;
                } else if self.add(&path, &place, before)? {
                    left.push((path, was_folder, is_replaced || is_opaque(&place)));
                } else if was_folder {
                    names(&original)?
                        .into_iter()
                        .try_for_each(|name| self.add_removals(&path.join(name), lower))?;
                }
            }
        }
        Ok(())
    }

    /// Adds the removal of all that `lower` has at a path.
    fn add_removals(&mut self, path: &Path, lower: &Path) -> io::Result<()> {
        let original = below(lower, path);
        let Some(before) = Attributes::at(&original) else { return Ok(()) };
        self.add_removal(path, before)?;
        if before.form == Form::Folder && self.is_wanted(path) {
            names(&original)?
                .into_iter()
                .try_for_each(|name| self.add_removals(&path.join(name), lower))?;
        }
        Ok(())
    }

    /// Replaces each file to which the chunk has only appended by its new bytes, so that others can append, too.
    ///
    /// `opened` returns the length that a file had when the chunk first opened it in order to append. `original` reads
    /// a file as the chunk has found it.
    pub fn find_tails(
        &mut self,
        opened: impl Fn(&Path) -> Option<u64>,
        original: impl Fn(&Path, u64, u32) -> io::Result<Vec<u8>>,
    ) {
        let changes = self.found.changes.iter_mut().filter(|change| change.has_content());
        for (Change { path, before, after }, (place, range)) in changes.zip(&mut self.files) {
            let Some(Left::File { mode, time: Time::Ago(_) }) = *after else { continue };
            let start = before.map_or(0, |before| before.len);
            let is_kept = |at: u64| {
                let mut piece = vec![0; (start - at).min(PIECE_BYTES.into()) as usize];
                File::open(&*place)?.read_exact_at(&mut piece, at)?;
                io::Result::Ok(piece == original(path, at, piece.len() as u32)?)
            };
            if opened(path) == Some(start)
                && before.is_none_or(|before| before.form == Form::File && before.mode == mode)
                && (0..start).step_by(PIECE_BYTES as usize).all(|at| is_kept(at).unwrap_or(false))
                // A program such as `touch` only sets the time.
                && (range.end > start || before.is_none())
            {
                range.start = start;
                *after = Some(Left::Tail { mode });
            }
        }
    }
}
