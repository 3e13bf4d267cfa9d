//! View without a mount. A folder stands for the root of the author's machine, and gets each file just before a call of the
//! program looks for it. So relative paths work, and no file is ever there with less than its content.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex};

use essaim_os::file::{Attributes, Form, identify, open_without_links, set_mode_of, symlink};
use essaim_os::native::{Lookups, Need, Viewed};

use crate::changes::{Search, names};
use crate::locked;
use crate::places::{LINKS, below};
use crate::relay::PIECE_BYTES;

/// Maximum number of the paths outside the folder that are remembered.
const OUTSIDE: usize = 4_096;

/// Folder that mirrors a view.
pub struct Mirror {
    root: PathBuf,
    files: Arc<dyn Viewed>,
    state: Mutex<State>,
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mirror")
    }
}

/// All paths are those of the author's machine.
#[derive(Default)]
struct State {
    /// Paths for which the mirror has all that the author has.
    asked: HashSet<PathBuf>,
    /// Entries that were copied, with their attributes on the author's machine, and here.
    copied: BTreeMap<PathBuf, (Attributes, Attributes)>,
    /// Folders that may still lack entries of the author's.
    partial: HashSet<PathBuf>,
    /// Names that such a folder has ever had, in the order of its listings.
    listings: HashMap<PathBuf, Vec<(OsString, Form)>>,
    /// Paths of this machine at which the program has looked.
    outside: BTreeSet<PathBuf>,
    /// First error of this machine's disk.
    error: Option<io::Error>,
}

impl Mirror {
    /// Begins a mirror in the empty folder `root`, whose path has no links.
    pub fn new(root: PathBuf, files: Arc<dyn Viewed>) -> Mirror {
        let state = State { partial: [PathBuf::from("/")].into(), ..State::default() };
        Mirror { root, files, state: Mutex::new(state) }
    }

    /// Returns the path on the author's machine for which a path in the mirror stands.
    fn original(&self, place: &Path) -> Option<PathBuf> {
        Some(Path::new("/").join(place.strip_prefix(&self.root).ok()?))
    }

    /// Copies the entry at a path, if the author has one and the program has not met it.
    fn copy(&self, state: &mut State, path: &Path) -> io::Result<()> {
        if state.asked.contains(path)
            || !path.parent().is_some_and(|folder| state.partial.contains(folder))
        {
            return Ok(());
        }
        if let Some(found) = self.files.look(path)? {
            let place = below(&self.root, path);
            let target =
                if found.form == Form::Link { self.files.target(path)? } else { PathBuf::new() };
            let folder = open_without_links(place.parent().unwrap_or(&place))?;
            let written = folder.metadata()?.modified()?;
            self.create(path, &place, found, &target)?;
            folder.set_modified(written)?;
            state.partial.extend((found.form == Form::Folder).then(|| path.to_owned()));
            let here = Attributes::at(&place).ok_or(io::ErrorKind::NotFound)?;
            state.copied.insert(path.to_owned(), (found, here));
        }
        state.asked.insert(path.to_owned());
        Ok(())
    }

    /// Creates an entry. Landlock does not guard permissions, so they are never set through a path that a program could bend.
    fn create(
        &self,
        path: &Path,
        place: &Path,
        found: Attributes,
        target: &Path,
    ) -> io::Result<()> {
        match found.form {
            Form::Link if target.is_absolute() => return symlink(below(&self.root, target), place),
            Form::Link => return symlink(target, place),
            // Its entries must be able to follow.
            Form::Folder => {
                let folder = fs::create_dir(place).and_then(|()| open_without_links(place))?;
                return folder
                    .set_modified(found.modified.into())
                    .and_then(|()| set_mode_of(&folder, found.mode | 0o700));
            }
            Form::File => {}
        }
        let mut file = File::create_new(place)?;
        let mut pieces = (0..found.len).step_by(PIECE_BYTES as usize);
        let written =
            pieces.try_for_each(|at| file.write_all(&self.files.read(path, at, PIECE_BYTES)?));
        let done = written
            .and_then(|()| file.set_modified(found.modified.into()))
            .and_then(|()| set_mode_of(&file, found.mode));
        done.inspect_err(|_| _ = fs::remove_file(place))
    }

    /// Copies all that is in a folder.
    fn copy_all(&self, state: &mut State, folder: &Path) -> io::Result<()> {
        if state.partial.contains(folder) {
            for path in self.files.list(folder)?.into_iter().map(|(name, _)| folder.join(name)) {
                self.copy(state, &path).and_then(|()| self.copy_all(state, &path))?;
            }
            state.partial.remove(folder);
        }
        Ok(())
    }

    /// Copies all entries on the way of a path from `place` on, and moves `place` to its end.
    fn follow(
        &self,
        state: &mut State,
        place: &mut PathBuf,
        path: &Path,
        need: Need,
        links: &mut usize,
    ) -> io::Result<()> {
        let mut parts = path.components().peekable();
        while let Some(part) = parts.next() {
            match part {
                Component::CurDir => {}
                Component::ParentDir => _ = place.pop(),
                _ => place.push(part),
            }
            let Some(original) = self.original(place) else { continue };
            self.copy(state, &original)?;
            if (need == Need::Target || parts.peek().is_some())
                && *links > 0
                && let Ok(target) = fs::read_link(&place)
            {
                *links -= 1;
                place.pop();
                self.follow(state, place, &target, Need::Target, links)?;
            }
        }
        Ok(())
    }

    /// Reads a file as the author has it.
    pub fn read_original(&self, path: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        self.files.read(path, at, len)
    }

    /// Returns the paths of this machine at which the program has looked in vain.
    pub fn missed(&self) -> Vec<PathBuf> {
        let outside = std::mem::take(&mut locked(&self.state).outside);
        let is_missing = |path: &PathBuf| {
            identify(path).map_or(true, |(_, about)| about.is_file() && File::open(path).is_err())
        };
        outside.into_iter().filter(is_missing).collect()
    }

    /// Finds the changes of the program. Fails if it has not got a file because of this machine's disk.
    pub fn search(&self, search: &mut Search<'_>) -> io::Result<()> {
        let mut state = locked(&self.state);
        state.error.take().map_or(Ok(()), Err)?;
        let mut copied = std::mem::take(&mut state.copied);
        drop(state);
        let mut left = vec![PathBuf::from("/")];
        while let Some(folder) = left.pop() {
            for path in
                names(&below(&self.root, &folder))?.into_iter().map(|name| folder.join(name))
            {
                let place = below(&self.root, &path);
                let now = Attributes::at(&place);
                let known = copied.remove(&path);
                let is_same = known.zip(now).is_some_and(|((_, then), now)| match now.form {
                    // Each copy into a folder changes its length, and its time of the last change.
                    Form::Folder => {
                        then == Attributes { len: then.len, changed: then.changed, ..now }
                    }
                    _ => then == now,
                });
                let is_folder = match is_same {
                    true => now.is_some_and(|now| now.form == Form::Folder),
                    false => search.add(&path, &place, known.map(|(before, _)| before))?,
                };
                left.extend(is_folder.then_some(path));
            }
        }
        for change in &mut search.found.changes {
            if let Some(crate::changes::Left::Link(target)) = &mut change.after
                && let Some(original) = self.original(target)
            {
                *target = (&original).into();
            }
        }
        copied.into_iter().try_for_each(|(path, (before, _))| search.add_removal(&path, before))
    }

    fn listing(
        &self,
        state: &mut State,
        folder: &Path,
        at: u64,
        most: usize,
    ) -> io::Result<Vec<(u64, OsString, Form)>> {
        let place = below(&self.root, folder);
        if at == 0 || !state.listings.contains_key(folder) {
            let dots = [".", ".."].map(|name| (name.into(), Form::Folder));
            let all = dots.into_iter().chain(self.files.list(folder)?);
            let own = names(&place)?.into_iter().map(|name| (name, Form::File));
            let listing = state.listings.entry(folder.to_owned()).or_default();
            let mut known: HashSet<OsString> =
                listing.iter().map(|(name, _)| name.clone()).collect();
            listing.extend(all.chain(own).filter(|(name, _)| known.insert(name.clone())));
        }
        let is_partial = state.partial.contains(folder);
        let present = |(index, (name, form)): (usize, &(OsString, Form))| {
            let is_coming = is_partial && !state.asked.contains(&folder.join(name));
            let form = Attributes::at(&place.join(name))
                .map(|found| found.form)
                .or(is_coming.then_some(*form))?;
            Some((index as u64 + 1, name.clone(), form))
        };
        Ok(state.listings[folder]
            .iter()
            .enumerate()
            .skip(at as usize)
            .filter_map(present)
            .take(most)
            .collect())
    }
}

impl Lookups for Mirror {
    fn prepare(&self, path: &Path, need: Need) -> io::Result<()> {
        let state = &mut *locked(&self.state);
        let mut place = PathBuf::new();
        let followed = self.follow(state, &mut place, path, need, &mut { LINKS });
        let done = followed.and_then(|()| match self.original(&place) {
            Some(folder) if need == Need::Whole => self.copy_all(state, &folder),
            Some(_) => Ok(()),
            None => {
                state.outside.extend((state.outside.len() < OUTSIDE).then_some(place));
                Ok(())
            }
        });
        done.map_err(|error| {
            let kind = error.kind();
            if error.raw_os_error().is_some() {
                state.error.get_or_insert(error);
            }
            kind.into()
        })
    }

    fn entries(
        &self,
        place: &Path,
        at: u64,
        most: usize,
    ) -> Option<io::Result<Vec<(u64, OsString, Form)>>> {
        let folder = self.original(place)?;
        let state = &mut *locked(&self.state);
        // A listing that has begun goes on with the same positions.
        let is_listed =
            state.partial.contains(&folder) || at > 0 && state.listings.contains_key(&folder);
        is_listed.then(|| self.listing(state, &folder, at, most))
    }
}
