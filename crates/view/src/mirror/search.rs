//! Comparison of the touched paths of a mirror with the author's entries, after all processes of a chunk have ended or paused. An entry is
//! known by its inode, wherever it has been moved.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use essaim_os::file::{
    AtOffset, Attributes, FileId, Form, Moment, data_ranges, has_special_mode, identity_of,
};
use essaim_os::native::{Original, Source, set_mode_without_links};
use serde::{Deserialize, Serialize};

use super::copies::{Copy, attributes_of};
use super::patchy::Patchy;
use super::state::{State, Touch};
use super::{Result, names};
use crate::changes::{Arrival, Base, Changes, EXTENTS, Edit, Extents, Manner, New, Premise, Time};
use crate::places::is_routine_write;
use crate::reason::Reason;
use crate::wire::PIECE_BYTES;
use crate::wire::RawPath;

/// Result of a search.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    pub changes: Changes,
    /// Bytes of each of the [contents](Changes::contents).
    pub parts: Vec<Part>,
    /// Reason why the worker cannot vouch for the chunk.
    pub doubt: Option<Reason>,
    /// True if the chunk has connected to another machine.
    pub has_connected: bool,
}

/// Ranges of the file at a place on this machine.
#[derive(Debug, Serialize, Deserialize)]
pub struct Part(pub RawPath, pub Vec<Range<u64>>);

struct Search<'a> {
    state: &'a mut State,
    /// Times of the chunk's beginning and end, by the clock of the disk.
    span: RangeInclusive<Moment>,
    /// True if the changed ranges of a file may stand for its content.
    may_patch: bool,
    found: Findings,
    departures: BTreeMap<PathBuf, Arc<Original>>,
    /// Entries that are not where the chunk has found them, by their new paths.
    arrivals: Vec<(PathBuf, Metadata)>,
    /// Copies that have been compared with their originals.
    compared: HashSet<FileId>,
    /// Old paths of the folders that still exist.
    folders: HashSet<PathBuf>,
    /// One new path of each file.
    homes: HashMap<FileId, PathBuf>,
    /// Old paths of the files that the chunk has changed without relying on them.
    blind: HashSet<PathBuf>,
}

/// Facts about an ended chunk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Ended {
    /// Time of its beginning, by the clock of the disk.
    pub began: Moment,
    /// True if it has checkpoints. These may have replaced the author's versions of its files.
    pub has_checkpoints: bool,
    /// True if its author gets its [footprint](crate::footprints).
    pub is_observed: bool,
}

/// Finds the changes of a chunk.
pub(super) fn run(
    state: &mut State,
    Ended { began, has_checkpoints, .. }: Ended,
) -> Result<Findings> {
    state.copies.bury();
    let mut search = Search {
        state,
        span: began..=SystemTime::now().into(),
        may_patch: !has_checkpoints,
        found: Findings::default(),
        departures: BTreeMap::new(),
        arrivals: Vec::new(),
        compared: HashSet::new(),
        folders: HashSet::new(),
        homes: HashMap::new(),
        blind: HashSet::new(),
    };
    // The root folder itself has no changes.
    for (path, touch) in
        search.state.outermost().into_iter().filter(|(path, _)| path.parent().is_some())
    {
        search.state.copies.check_way(&path)?;
        match touch {
            Touch::Whole => search.walk(path)?,
            Touch::Folder => search.compare(&search.state.copies.place(&path))?,
        }
    }
    search.state.copies.pins().iter().try_for_each(|pin| search.compare(pin))?;
    search.add_inner_departures()?;
    search.add_names()?;
    search.add_locks();
    Ok(search.found)
}

/// Makes an entry readable, whose attributes have been noted.
fn open_up(place: &Path, now: Attributes) -> io::Result<()> {
    let needed = if now.form == Form::Folder { 0o500 } else { 0o400 };
    if now.form == Form::Link || now.mode & needed == needed {
        Ok(())
    } else {
        set_mode_without_links(place, now.mode | needed)
    }
}

/// True if the first `len` bytes of a file are those that `expected` returns for each offset.
fn begins_with(file: &File, len: u64, expected: impl Fn(u64) -> Result<Vec<u8>>) -> Result<bool> {
    for at in (0..len).step_by(PIECE_BYTES as usize) {
        let mut piece = vec![0; (len - at).min(PIECE_BYTES.into()) as usize];
        if file.read_exact_at(&mut piece, at).is_err() || piece != expected(at)? {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Search<'_> {
    fn is_own(&self, path: &Path) -> bool {
        self.state.originals.ground.setting.own.iter().any(|own| path.starts_with(&**own))
    }

    /// True unless a path is in a cache that stays on the host. The author decides if the run may change it.
    fn is_wanted(&self, path: &Path) -> bool {
        let setting = &self.state.originals.ground.setting;
        setting.own.iter().any(|own| own.starts_with(path))
            || self.is_own(path)
            || !is_routine_write(path, &setting.home, &setting.folder)
    }

    fn cannot_send(&mut self, path: &Path) {
        self.found.doubt.get_or_insert_with(|| Reason::Unsendable(path.into()));
    }

    fn time(&self, modified: Moment) -> Time {
        if self.span.contains(&modified) {
            Time::Ago(self.span.end().0.abs_diff(modified.0))
        } else {
            Time::Set(modified)
        }
    }

    /// Adds the part for the content of a file from the offset `start` on.
    fn content(&mut self, place: &Path, start: u64, len: u64) -> io::Result<Extents> {
        let mut content = Extents::whole(len - start);
        if start == 0 && len > 0 {
            content.data = Some(data_ranges(&File::open(place)?, len))
                .filter(|data| data.len() <= EXTENTS)
                .unwrap_or(content.data);
        }
        if !content.data.is_empty() {
            let ranges = content.data.iter().map(|range| start + range.start..start + range.end);
            self.found.parts.push(Part(place.into(), ranges.collect()));
        }
        Ok(content)
    }

    /// Finds the differences at and below a path of which the mirror's folder has all.
    fn walk(&mut self, path: PathBuf) -> Result<()> {
        // Each new path, with the old one of the same name in the same folder, unless that folder is new.
        let mut left = vec![(path.clone(), Some(path))];
        while let Some((path, old)) = left.pop() {
            let original =
                old.as_ref().map(|old| self.state.originals.entry(old)).transpose()?.flatten();
            let place = self.state.copies.place(&path);
            let about = match place.symlink_metadata() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                about => Some(about?),
            };
            let copy = about
                .as_ref()
                .and_then(|about| self.state.copies.of(about))
                .map(|copy| (copy.path.clone(), Arc::clone(&copy.original)));
            let stays =
                original.as_ref().zip(copy.as_ref()).is_some_and(|(original, (_, copied))| {
                    // A link has no edits.
                    let is_intact = original.target.is_none()
                        || about
                            .as_ref()
                            .and_then(Attributes::of)
                            .is_some_and(|now| now.modified == original.attributes.modified);
                    original.inode.number == copied.inode.number && is_intact
                });
            if !stays {
                self.departures.extend(old.zip(original));
            }
            let Some(about) = about else { continue };
            self.compare(&place)?;
            if about.is_dir() {
                open_up(&place, attributes_of(&about)?)?;
                let old = copy.map(|(old, _)| old);
                let mut inner = names(&place)?;
                if let Some(old) = &old {
                    inner.extend(
                        self.state
                            .originals
                            .listing(old, false)?
                            .iter()
                            .map(|(name, ..)| name.clone()),
                    );
                    inner.sort_unstable();
                    inner.dedup();
                    self.folders.insert(old.clone());
                }
                left.extend(
                    inner
                        .iter()
                        .rev()
                        .map(|name| (path.join(name), old.as_ref().map(|old| old.join(name)))),
                );
            }
            if stays {
                self.homes.insert(identity_of(&about), path);
            } else {
                self.arrivals.push((path, about));
            }
        }
        Ok(())
    }

    /// Adds the edit of the entry at a place, if that is a copy which differs from its original.
    fn compare(&mut self, place: &Path) -> Result<()> {
        let about = place.symlink_metadata()?;
        let Some((copy, now)) = self.state.copies.of(&about).zip(Attributes::of(&about)) else {
            return Ok(());
        };
        let source = copy.source();
        let number = copy.original.inode.number;
        let is_emptied = copy.is_emptied(now);
        let Copy { is_hollow, is_appended, is_written, .. } = *copy;
        let may_patch = self.may_patch
            && is_written
            && !is_hollow
            && !is_emptied
            && self.state.originals.may_patch(&copy.original);
        let Source { path, attributes: old } = &source;
        if !self.compared.insert(identity_of(&about))
            || now.form == Form::Link
            || !self.is_wanted(path)
            || self.state.originals.is_prepared(path) && about.is_dir()
        {
            return Ok(());
        } else if has_special_mode(&about) {
            self.cannot_send(path);
        }
        let mut start = is_emptied.then_some(0);
        let mut relies = self.state.intents.read.contains_key(&number);
        open_up(place, now)?;
        let mut patchy = self.state.copies.patchy.remove(&identity_of(&about));
        if !may_patch && let Some(patchy) = &mut patchy {
            patchy.fill(0..now.len, &self.state.originals)?;
        }
        let mut patch = None;
        if may_patch {
            let mut patchy = match patchy {
                Some(patchy) => patchy,
                None => Patchy::filled(File::open(place)?, source.clone()),
            };
            patch = patchy.difference(&self.state.originals)?;
            start = patch.is_none().then_some(0);
            patch.take_if(|(kept, data)| data.is_empty() && *kept == old.len && now.len == old.len);
            relies |= start.is_some() || patch.is_some();
        } else if !is_emptied && (is_appended || is_written) {
            let file = File::open(place)?;
            let is_kept = match is_hollow {
                true => {
                    let first = data_ranges(&file, now.len)
                        .first()
                        .map_or(old.len, |first| first.start.min(old.len));
                    // The block with the first new bytes begins with zeros.
                    let mut rest = vec![0; (old.len - first).min(PIECE_BYTES.into()) as usize];
                    now.len >= old.len
                        && first + rest.len() as u64 == old.len
                        && file.read_exact_at(&mut rest, first).is_ok()
                        && rest.iter().all(|byte| *byte == 0)
                }
                false => begins_with(&file, old.len, |at| {
                    self.state.originals.read(&source, at, PIECE_BYTES)
                })?,
            };
            start = match is_kept {
                true if now.len == old.len => None,
                true if !is_written => Some(old.len),
                false if is_hollow => {
                    self.cannot_send(path);
                    None
                }
                _ => Some(0),
            };
            relies |= start == Some(0) && (is_written || !is_kept);
        }
        let is_appended = start.is_some() && !is_emptied && !is_written && start == Some(old.len);
        let mut base = if is_appended { Base::All } else { Base::Nothing };
        let mut content = start.map(|start| self.content(place, start, now.len)).transpose()?;
        if let Some((kept, data)) = patch {
            self.found.parts.extend((!data.is_empty()).then(|| Part(place.into(), data.clone())));
            base = Base::Version(*old, kept);
            content = Some(Extents { len: now.len, data });
        }
        let time = if now.modified != old.modified {
            Some(self.time(now.modified))
        } else {
            content.as_ref().map(|_| Time::Set(now.modified))
        };
        let mode = (now.mode != old.mode).then_some(now.mode);
        if time.is_none() && mode.is_none() {
            return Ok(());
        } else if relies
            || self.state.originals.ground.terms.is_late && content.is_some() && !is_appended
        {
            let first = self.state.intents.read.get(&number).unwrap_or(&source);
            self.found
                .changes
                .premises
                .push(((&first.path).into(), Premise::Entry(Some(first.attributes))));
        } else {
            self.blind.insert(path.clone());
        }
        self.found.changes.edits.push(Edit {
            path: path.into(),
            is_folder: about.is_dir(),
            content,
            base,
            mode,
            time,
        });
        Ok(())
    }

    /// Adds the departures of all that was in the folders that exist no more.
    fn add_inner_departures(&mut self) -> Result<()> {
        let mut left = Vec::from_iter(
            self.departures.iter().map(|(path, original)| (path.clone(), Arc::clone(original))),
        );
        while let Some((path, original)) = left.pop() {
            if original.attributes.form == Form::Folder && !self.folders.contains(&path) {
                for (name, ..) in self.state.originals.listing(&path, false)?.iter() {
                    let inner = path.join(name);
                    left.extend(
                        self.state.originals.entry(&inner)?.map(|original| (inner, original)),
                    );
                }
            }
            self.departures.insert(path, original);
        }
        Ok(())
    }

    /// Adds the arrivals and the departures.
    fn add_names(&mut self) -> Result<()> {
        let mut vacated = HashMap::<u64, Vec<PathBuf>>::new();
        for (path, original) in
            self.departures.iter().filter(|(_, original)| original.target.is_none())
        {
            vacated.entry(original.inode.number).or_default().push(path.clone());
        }
        let mut moved = HashSet::new();
        let mut replaced = HashSet::new();
        for (path, about) in std::mem::take(&mut self.arrivals) {
            let id = identity_of(&about);
            let number = self.state.copies.of(&about).map(|copy| copy.original.inode.number);
            if number.is_none() && !self.is_wanted(&path) {
                continue;
            }
            let entry = match (
                number.and_then(|number| vacated.get_mut(&number)?.pop()),
                self.homes.get(&id),
            ) {
                (Some(old), _) => {
                    moved.insert(old.clone());
                    New::Moved((&old).into())
                }
                (None, Some(home)) if about.is_file() => New::Twin(home.into()),
                (None, None) if number.is_none() || about.is_symlink() => {
                    match self.new_entry(&path, &about)? {
                        Some(entry) => entry,
                        None => continue,
                    }
                }
                _ => {
                    self.cannot_send(&path);
                    continue;
                }
            };
            // A folder that stays empty may say who has come first. Others may make the same one in order to fill it.
            let is_claim = matches!(entry, New::Folder { .. })
                && names(&self.state.copies.place(&path))?.is_empty();
            if is_claim
                && self.state.originals.ground.terms.can_run_here
                && self.state.originals.entry(&path)?.is_none()
            {
                self.found.changes.premises.push(((&path).into(), Premise::Entry(None)));
            }
            let manner = match (self.state.intents.manner(&path, about.len() == 0), &entry) {
                (Manner::Replaces | Manner::Overwrites, _)
                    if self.state.originals.ground.terms.is_late =>
                {
                    Manner::Agrees
                }
                (manner, New::File { .. }) | (manner @ Manner::Replaces, _) => manner,
                _ => Manner::Exclusive,
            };
            if manner == Manner::Replaces && !about.is_dir() {
                replaced.insert(path.clone());
            }
            self.homes.entry(id).or_insert_with(|| path.clone());
            self.found.changes.arrivals.push(Arrival { path: (&path).into(), entry, manner });
        }
        for (path, original) in std::mem::take(&mut self.departures) {
            let read = self
                .state
                .intents
                .read
                .get(&original.inode.number)
                .filter(|read| read.path == path);
            let is_blind = replaced.contains(&path)
                && read.is_none()
                && original.attributes.form != Form::Folder
                && !self.is_in_moved(&path, &moved);
            if moved.contains(&path) || !is_blind && self.is_wanted(&path) {
                self.found.changes.departures.push((
                    (&path).into(),
                    read.map_or(original.attributes, |read| read.attributes),
                ));
            } else {
                self.blind.insert(path);
            }
        }
        Ok(())
    }

    /// True if an old path lies in a folder that has not stayed where it was, so that the same new path is another place.
    fn is_in_moved(&self, path: &Path, moved: &HashSet<PathBuf>) -> bool {
        let is_gone = |folder: &Path| {
            moved.contains(folder)
                || self
                    .found
                    .changes
                    .departures
                    .binary_search_by(|(gone, _)| (**gone).cmp(folder))
                    .is_ok()
        };
        path.ancestors().skip(1).any(is_gone)
    }

    /// Describes an entry that the chunk has made, unless it cannot travel.
    fn new_entry(&mut self, path: &Path, about: &Metadata) -> Result<Option<New>> {
        let place = self.state.copies.place(path);
        // A pipe or a socket has no content, so only the project would lack it.
        if Attributes::of(about).is_none() && self.is_own(path) || has_special_mode(about) {
            self.cannot_send(path);
        }
        let Some(now) = Attributes::of(about) else { return Ok(None) };
        let mode = now.mode;
        let time = self.time(now.modified);
        open_up(&place, now)?;
        Ok(Some(match now.form {
            Form::File => New::File { content: self.content(&place, 0, now.len)?, mode, time },
            Form::Folder => New::Folder { mode, time },
            Form::Link => New::Link { target: (&fs::read_link(place)?).into(), time },
        }))
    }

    /// Adds the locks. A chunk that has taken one relies on all that it has seen.
    fn add_locks(&mut self) {
        let locks = std::mem::take(&mut self.state.intents.locks);
        let locks = Vec::from_iter(locks.into_iter().filter(|(path, _)| {
            path.is_absolute() && self.is_wanted(path) && !self.state.originals.is_steady(path)
        }));
        if locks.is_empty() {
            return;
        }
        let Changes { edits, arrivals, .. } = &self.found.changes;
        let is_filled = |content: Option<&Extents>| content.is_some_and(|content| content.len > 0);
        let written = edits
            .iter()
            .filter(|edit| is_filled(edit.content.as_ref()) && edit.base != Base::All)
            .map(|edit| &*edit.path);
        let written: HashSet<&Path> = written
            .chain(arrivals.iter().filter(|new| is_filled(new.content())).map(|new| &*new.path))
            .collect();
        // A library that locks its own output guards no folder with that, and other chunks add their outputs to the same.
        let guards_folders =
            locks.iter().any(|(path, lock)| lock.is_exclusive && !written.contains(&**path));
        let arrived: HashSet<&Path> = arrivals.iter().map(|arrival| &*arrival.path).collect();
        let setting = self.state.originals.ground.setting.clone();
        let matters = |(path, premise): &(&Path, Premise)| match premise {
            _ if is_routine_write(path, &setting.home, &setting.folder) => false,
            Premise::Entry(None) => !arrived.contains(path),
            Premise::Entry(Some(_)) => !self.blind.contains(*path),
            Premise::Names(_) => guards_folders,
        };
        let premises = self
            .state
            .originals
            .premises()
            .filter(matters)
            .map(|(path, premise)| (path.into(), premise));
        let premises = Vec::from_iter(premises);
        self.found.changes.premises.extend(premises);
        self.found.changes.locks = locks.iter().map(|(path, lock)| (path.into(), *lock)).collect();
    }
}
