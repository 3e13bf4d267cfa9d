//! Changes of a chunk by their paths, and the way between old and new paths.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use essaim_os::file::Attributes;

use crate::changes::{Arrival, Changes, Edit, Extents, New};

/// Changes that are to be made. Each with a content has the index of its bytes, if any travel.
pub(super) struct Layout<'a> {
    pub(super) edits: Vec<(&'a Edit, Option<usize>)>,
    /// Departures and arrivals, in the order of their paths.
    pub(super) departures: Vec<(&'a Path, Attributes)>,
    pub(super) arrivals: Vec<(&'a Arrival, Option<usize>)>,
    departed: HashMap<&'a Path, Attributes>,
    arrived: HashMap<&'a Path, &'a Arrival>,
    /// New paths of the entries that are moved, by their old ones.
    pub(super) moved: HashMap<&'a Path, &'a Path>,
}

impl<'a> Layout<'a> {
    /// Lays some changes out, except those at the paths that are `left_out`. A move is never left out.
    pub(super) fn of(changes: &'a Changes, is_left_out: impl Fn(&Path) -> bool) -> Layout<'a> {
        let mut indices = 0..;
        let mut index = |content: Option<&Extents>| {
            content.filter(|content| !content.data.is_empty()).and_then(|_| indices.next())
        };
        let mut edits =
            Vec::from_iter(changes.edits.iter().map(|edit| (edit, index(edit.content.as_ref()))));
        let mut arrivals = Vec::from_iter(
            changes.arrivals.iter().map(|arrival| (arrival, index(arrival.content()))),
        );
        let source = |arrival: &'a Arrival| {
            if let New::Moved(old) = &arrival.entry { Some((&**old, &*arrival.path)) } else { None }
        };
        let moved: HashMap<_, _> = changes.arrivals.iter().filter_map(source).collect();
        let mut departures =
            Vec::from_iter(changes.departures.iter().map(|(path, found)| (&**path, *found)));
        edits.retain(|(edit, _)| !is_left_out(&edit.path));
        departures.retain(|(path, _)| moved.contains_key(path) || !is_left_out(path));
        arrivals.retain(|(arrival, _)| source(arrival).is_some() || !is_left_out(&arrival.path));
        departures.sort_by_key(|(path, _)| *path);
        arrivals.sort_by_key(|(arrival, _)| &*arrival.path);
        let departed = departures.iter().copied().collect();
        let arrived = arrivals.iter().map(|(arrival, _)| (&*arrival.path, *arrival)).collect();
        Layout { edits, departures, arrivals, departed, arrived, moved }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.edits.is_empty() && self.departures.is_empty() && self.arrivals.is_empty()
    }

    /// True if no path departs or arrives twice, and each moved entry departs, and arrives once.
    pub(super) fn is_consistent(&self) -> bool {
        let moves = self
            .arrivals
            .iter()
            .filter(|(arrival, _)| matches!(arrival.entry, New::Moved(_)))
            .count();
        self.departed.len() == self.departures.len()
            && self.arrived.len() == self.arrivals.len()
            && self.moved.len() == moves
            && self.moved.keys().all(|old| self.departed.contains_key(old))
    }

    /// Returns the entry that departs from an old path.
    pub(super) fn departure(&self, old: &Path) -> Option<Attributes> {
        self.departed.get(old).copied()
    }

    pub(super) fn arrival(&self, new: &Path) -> Option<&'a Arrival> {
        self.arrived.get(new).copied()
    }

    /// Returns the old path with the same name in the same folder as a new one, unless the chunk has replaced that folder.
    pub(super) fn slot(&self, new: &Path) -> Option<PathBuf> {
        Some(self.former(new.parent()?)?.join(new.file_name()?))
    }

    /// Returns the old path of what has a new path in the end, unless an arrival brings something new in the place of that.
    pub(super) fn former(&self, new: &Path) -> Option<PathBuf> {
        match self.arrival(new).map(|arrival| &arrival.entry) {
            _ if self.departed.is_empty() || new.parent().is_none() => Some(new.to_owned()),
            Some(New::Moved(old)) => Some(old.to_path_buf()),
            _ => self.slot(new).filter(|old| !self.departed.contains_key(&**old)),
        }
    }

    /// Returns the folders above an old or new path that stay where they are, the nearest first. Not all need to exist.
    pub(super) fn fixed_folders<'p>(&self, path: &'p Path) -> impl Iterator<Item = &'p Path> {
        let is_unstable = |folder: &&Path| {
            self.departed.contains_key(folder)
                || self.arrival(folder).is_some_and(|new| !matches!(new.entry, New::Folder { .. }))
        };
        let above = path.ancestors().skip(1).filter(is_unstable).last().unwrap_or(path);
        above.ancestors().skip(1)
    }
}
