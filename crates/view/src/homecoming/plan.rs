//! Choice of the actions for the changes of a chunk, by the author's files as they are now.
//!
//! Files are first edited at their old paths. The entries that move, or are in the way, are then parked. The arrivals follow, and
//! removals come last, so that a plan which cannot be completed has lost nothing.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_os::file::{Attributes, FileId, Form, Moment, free_bytes, identity_of, is_writable};

use super::actions::Action;
use super::checks::{Caches, is_version, will_be_empty};
use super::drafts::Note;
use super::layout::Layout;
use super::{Cause, at, is_real_folder, moment, present};
use crate::changes::{Arrival, Base, Edit, Manner, New, Time};
use crate::wire::RawPath;

/// Drafts of the edits and of the arrivals of a layout, in their orders.
pub(super) struct Drafts {
    pub(super) edits: Vec<Option<RawPath>>,
    pub(super) arrivals: Vec<Option<RawPath>>,
}

type Actions = Vec<(RawPath, Action)>;

pub(super) struct Planner<'a> {
    layout: &'a Layout<'a>,
    caches: Caches<'a>,
    note: &'a mut Note,
    now: SystemTime,
    conflicts: Vec<PathBuf>,
    /// Entries that depart, as they are now.
    leaving: HashMap<&'a Path, Attributes>,
    /// Places of the entries that are parked, by their old paths.
    parked: HashMap<&'a Path, PathBuf>,
    /// Files whose attributes the plan changes.
    edited: HashSet<FileId>,
    /// Folders that take new entries.
    writable: HashSet<PathBuf>,
    /// Bytes by which the files that are written in place grow.
    growth: u64,
    finishes: Actions,
}

/// True if two files have the same bytes.
fn are_equal(one: &Path, other: &Path) -> io::Result<bool> {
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

fn identity(path: &Path) -> Option<FileId> {
    path.symlink_metadata().ok().map(|about| identity_of(&about))
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        layout: &'a Layout<'a>,
        caches: Caches<'a>,
        note: &'a mut Note,
        now: SystemTime,
    ) -> Planner<'a> {
        Planner {
            layout,
            caches,
            note,
            now,
            conflicts: Vec::new(),
            leaving: HashMap::new(),
            parked: HashMap::new(),
            edited: HashSet::new(),
            writable: HashSet::new(),
            growth: 0,
            finishes: Vec::new(),
        }
    }

    /// Returns the actions for some drafts.
    ///
    /// # Errors
    /// Returns an error if a place has changed here, too, or if an action would fail.
    pub(super) fn plan(mut self, drafts: Drafts) -> Result<Actions, Cause> {
        let layout = self.layout;
        let mut actions = Vec::new();
        self.check_departures()?;
        for ((edit, _), draft) in layout.edits.iter().zip(drafts.edits) {
            self.edit(edit, draft, &mut actions)?;
        }
        self.park(&mut actions)?;
        let (twins, others): (Vec<_>, Vec<_>) = layout
            .arrivals
            .iter()
            .zip(drafts.arrivals)
            .partition(|((new, _), _)| matches!(new.entry, New::Twin(_)));
        for ((arrival, _), draft) in others.into_iter().chain(twins) {
            self.arrive(arrival, draft, &mut actions)?;
        }
        for (old, _) in
            layout.departures.iter().rev().filter(|(old, _)| !layout.moved.contains_key(old))
        {
            if let Some(found) = self.leaving.get(old).copied() {
                actions.push((
                    (&self.later(old)).into(),
                    Action::Remove { found: self.unless_edited(old, found) },
                ));
            }
        }
        self.finishes.sort_by(|(one, _), (other, _)| Path::cmp(other, one));
        actions.append(&mut self.finishes);
        if self.conflicts.is_empty() { Ok(actions) } else { Err(Cause::Conflict(self.conflicts)) }
    }

    fn moment(&self, time: Time) -> Moment {
        moment(time, self.now).into()
    }

    fn unless_edited(&self, old: &Path, found: Attributes) -> Option<Attributes> {
        (self.edited.is_empty() || identity(old).is_none_or(|id| !self.edited.contains(&id)))
            .then_some(found)
    }

    /// Returns the path that an old entry has once all others have arrived.
    fn later(&self, old: &Path) -> PathBuf {
        let place = |above: &Path| {
            let place = self
                .layout
                .moved
                .get(above)
                .copied()
                .or(self.parked.get(above).map(PathBuf::as_path))?;
            Some(place.iter().chain(old.strip_prefix(above).ok()?).collect())
        };
        old.ancestors().find_map(place).unwrap_or_else(|| old.to_owned())
    }

    /// Checks that this process may write an existing file or folder.
    fn check_writable(&mut self, path: &Path) -> Result<(), Cause> {
        if !self.writable.contains(path) && !is_writable(path) {
            return Err(at(path)(io::ErrorKind::PermissionDenied.into()));
        }
        self.writable.insert(path.to_owned());
        Ok(())
    }

    fn check_departures(&mut self) -> Result<(), Cause> {
        for &(old, found) in &self.layout.departures {
            let now = present(old);
            let is_moved = self.layout.moved.contains_key(old);
            let is_as_found = is_version(Some(found), now)
                && (found.form != Form::Folder || is_moved || will_be_empty(self.layout, old));
            let is_alike = now.map_or(!is_moved, |now| now.form == found.form);
            if !(is_as_found || is_alike && self.caches.contain(old)) {
                self.conflicts.push(old.to_owned());
            } else if let Some((now, folder)) = now.zip(old.parent()) {
                self.check_writable(folder)?;
                self.leaving.insert(old, now);
            }
        }
        Ok(())
    }

    /// Returns the action that writes a draft into the file `found` at an old path.
    fn write(
        &mut self,
        old: &Path,
        found: Attributes,
        draft: RawPath,
        is_appended: bool,
    ) -> Result<Action, Cause> {
        // A program that is running cannot be written either.
        File::options().write(true).open(old).map_err(at(old))?;
        let about = draft.metadata().map_err(at(old))?;
        self.growth += essaim_os::file::bytes_on_disk(&draft, &about)
            .saturating_sub(if is_appended { 0 } else { found.len });
        if free_bytes(old.parent().unwrap_or(old)).is_ok_and(|free| free < self.growth) {
            return Err(at(old)(io::ErrorKind::StorageFull.into()));
        }
        self.edited.extend(identity(old));
        Ok(if is_appended {
            Action::Append { draft, len: Some(found.len) }
        } else {
            Action::Write { draft, found: Some(found) }
        })
    }

    fn edit(
        &mut self,
        edit: &Edit,
        draft: Option<RawPath>,
        actions: &mut Actions,
    ) -> Result<(), Cause> {
        let Edit { path, is_folder, base, mode, time, .. } = edit;
        let is_appended = *base == Base::All;
        let form = if *is_folder { Form::Folder } else { Form::File };
        let Some(found) =
            present(path).filter(|now| now.form == form && (draft.is_none() || !is_folder))
        else {
            if !(*is_folder && mode.is_none() || self.caches.contain(path)) {
                self.conflicts.push(path.to_path_buf());
            }
            return Ok(());
        };
        // In a cache, too, some ranges make no sense in another version.
        if matches!(base, Base::Version(version, _) if *version != found) {
            self.conflicts.push(path.to_path_buf());
            return Ok(());
        }
        // The time of an append is that of the latest one.
        let time = time.filter(|time| !is_appended || matches!(time, Time::Set(_)));
        let finish = Action::Finish { time: time.map(|time| self.moment(time)), mode: *mode };
        if *is_folder {
            self.finishes.push(((&self.later(path)).into(), finish));
            return Ok(());
        }
        self.edited.extend(identity(path));
        if let Some((draft, content)) = draft.zip(edit.content.as_ref()) {
            let action = match (self.write(path, found, draft, is_appended)?, base) {
                (Action::Write { draft, .. }, Base::Version(_, kept)) => {
                    Action::Patch { draft, found, kept: *kept, ranges: content.data.clone() }
                }
                (action, _) => action,
            };
            actions.push((path.clone(), action));
        }
        actions.push((path.clone(), finish));
        Ok(())
    }

    fn form_of(&self, arrival: &Arrival) -> Form {
        match &arrival.entry {
            New::File { .. } | New::Twin(_) => Form::File,
            New::Folder { .. } => Form::Folder,
            New::Link { .. } => Form::Link,
            New::Moved(old) => self.layout.departure(old).map_or(Form::File, |found| found.form),
        }
    }

    /// Returns the folder that stays where it is, and is nearest to a path.
    fn fixed_folder(&self, path: &'a Path) -> Result<&'a Path, Cause> {
        self.layout
            .fixed_folders(path)
            .find(|folder| is_real_folder(folder))
            .ok_or_else(|| Cause::Conflict(vec![path.to_owned()]))
    }

    /// Parks the entries that move, and those that depart from where another one arrives. A file gives way to another one at once.
    fn park(&mut self, actions: &mut Actions) -> Result<(), Cause> {
        let layout = self.layout;
        let is_in_the_way = |(arrival, _): &(&Arrival, _)| {
            let old = layout.slot(&arrival.path)?;
            let is_replaced =
                self.form_of(arrival) != Form::Folder && arrival.manner != Manner::Appends;
            self.leaving
                .get(&*old)
                .filter(|found| found.form == Form::Folder || !is_replaced)
                .map(|_| old)
        };
        let in_the_way: HashSet<PathBuf> =
            layout.arrivals.iter().filter_map(is_in_the_way).collect();
        for &(old, _) in layout.departures.iter().rev() {
            if !self.leaving.contains_key(old)
                || !layout.moved.contains_key(old) && !in_the_way.contains(old)
            {
                continue;
            }
            let folder = self.fixed_folder(old)?;
            self.check_writable(folder)?;
            let destination =
                layout.moved.get(old).map(|new| self.fixed_folder(new)).transpose()?;
            let disks = [Some(old), Some(folder), destination]
                .map(|path| path.and_then(identity).map(|id| id.disk));
            if disks.iter().flatten().any(|disk| Some(*disk) != disks[1]) {
                return Err(at(old)(io::ErrorKind::CrossesDevices.into()));
            } else if self.leaving[old].form == Form::Folder
                && layout.moved.get(old).is_some_and(|new| new.parent() != Some(folder))
            {
                // A folder has an entry for its parent.
                self.check_writable(old)?;
            }
            let parking = self.note.parking_in(folder);
            actions.push((old.into(), Action::Park((&parking).into())));
            self.parked.insert(old, parking);
        }
        Ok(())
    }

    /// True if the folder of a new path is one in the end. Checks that an existing one takes new entries.
    fn has_folder(&mut self, new: &Path) -> Result<bool, Cause> {
        let Some(folder) = new.parent() else { return Ok(false) };
        let old = self
            .layout
            .former(folder)
            .filter(|old| self.writable.contains(old) || is_real_folder(old));
        old.iter().try_for_each(|old| self.check_writable(old))?;
        Ok(match self.layout.arrival(folder) {
            Some(arrival) => self.form_of(arrival) == Form::Folder,
            None => old.is_some_and(|old| old.is_dir()),
        })
    }

    fn arrive(
        &mut self,
        arrival: &'a Arrival,
        draft: Option<RawPath>,
        actions: &mut Actions,
    ) -> Result<(), Cause> {
        let Arrival { path, entry, manner } = arrival;
        let slot = self
            .layout
            .slot(path)
            .filter(|old| !self.parked.contains_key(&**old) && old.symlink_metadata().is_ok());
        // A file that departs is replaced, and need not be removed.
        let replaced = slot.as_ref().and_then(|old| self.leaving.remove(&**old));
        let occupant =
            slot.as_deref().filter(|_| replaced.is_none()).map(|old| (old, present(old)));
        let draft = match entry {
            New::Moved(old) => self.parked.get(&**old).map(Into::into),
            New::Twin(_) => {
                Some((&self.note.draft_in(self.fixed_folder(path)?).map_err(at(path))?).into())
            }
            _ => draft,
        };
        let put = |draft: RawPath, found| match entry {
            New::Twin(of) => Action::Link { of: of.clone(), draft },
            _ => Action::Put { draft, found },
        };
        let is_cached = occupant.is_some() && self.caches.contain(path);
        let action = match (entry, draft, occupant) {
            _ if !self.has_folder(path)? => None,
            (New::Twin(of), ..) if !self.will_be_file(of) => None,
            (New::Folder { mode, time }, _, None) => {
                self.finishes.push((
                    path.clone(),
                    Action::Finish { time: Some(self.moment(*time)), mode: Some(*mode) },
                ));
                Some(Action::Create)
            }
            (New::Folder { .. }, _, Some((_, Some(found)))) if found.form == Form::Folder => {
                return Ok(());
            }
            (New::File { time, .. }, Some(draft), None)
                if *manner == Manner::Appends && replaced.is_none() =>
            {
                if matches!(time, Time::Set(_)) {
                    self.finishes.push((
                        path.clone(),
                        Action::Finish { time: Some(self.moment(*time)), mode: None },
                    ));
                }
                Some(Action::Append { draft, len: None })
            }
            (_, Some(draft), None) => Some(put(
                draft,
                replaced.zip(slot.as_ref()).and_then(|(found, old)| self.unless_edited(old, found)),
            )),
            (_, Some(draft), Some((old, Some(found))))
                if found.form != Form::Folder && self.form_of(arrival) != Form::Folder =>
            {
                match (manner, entry) {
                    (Manner::Overwrites | Manner::Appends, New::File { time, .. })
                        if found.form == Form::File =>
                    {
                        let is_touch = *manner == Manner::Overwrites
                            || draft.metadata().is_ok_and(|about| about.len() == 0);
                        self.finishes.extend(is_touch.then(|| {
                            (
                                path.clone(),
                                Action::Finish {
                                    time: Some(moment(*time, self.now).into()),
                                    mode: None,
                                },
                            )
                        }));
                        Some(self.write(old, found, draft, *manner == Manner::Appends)?)
                    }
                    _ if *manner == Manner::Replaces || is_cached => Some(put(draft, Some(found))),
                    (Manner::Agrees, New::File { .. })
                        if found.form == Form::File && are_equal(&draft, old).unwrap_or(false) =>
                    {
                        Some(put(draft, Some(found)))
                    }
                    (Manner::Agrees, New::Link { target, .. })
                        if fs::read_link(old).is_ok_and(|other| other == **target) =>
                    {
                        return Ok(());
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        match action {
            Some(action) => actions.push((path.clone(), action)),
            None => self.conflicts.push(path.to_path_buf()),
        }
        Ok(())
    }

    fn will_be_file(&self, new: &Path) -> bool {
        match self.layout.arrival(new) {
            Some(arrival) => self.form_of(arrival) == Form::File,
            None => self
                .layout
                .former(new)
                .and_then(|old| present(&old))
                .is_some_and(|found| found.form == Form::File),
        }
    }
}
