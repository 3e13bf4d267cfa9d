//! View for the tracer. A folder stands for the root of the author's machine, and gets an entry just before the kernel needs it.
//!
//! The author's facts are the truth about each path until a call may have changed it. The path is then *touched*, and the folder
//! has the truth. At the end of a chunk, the touched paths are compared and restored. All other copies serve later chunks.

mod copies;
mod originals;
mod search;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::Metadata;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use essaim_os::file::{Attributes, Form};
use essaim_os::native::{Found, Identity, Listed, Need, Tree, Viewed};

use self::copies::Copies;
use self::originals::{Originals, number_of};
use crate::changes::{Search, names};
use crate::locked;

/// Folder that mirrors the views of one author, one after another.
pub struct Mirror {
    state: Mutex<State>,
    /// Length of all copies, in bytes. The state is locked while a file is fetched.
    copied_bytes: AtomicU64,
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mirror")
    }
}

/// Extent to which the mirror's folder has the truth about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Touch {
    /// The path is a folder of the author's, and only its attributes are there.
    Folder,
    /// All at and below the path is there.
    Whole,
}

/// All paths are those of the author's machine.
struct State {
    originals: Originals,
    copies: Copies,
    touched: BTreeMap<PathBuf, Touch>,
    /// Length that each file had when the chunk first opened it in order to append.
    appended: HashMap<PathBuf, u64>,
    /// Names that a folder has ever had during the chunk, in the order of its listings.
    listings: HashMap<PathBuf, Vec<(OsString, Form)>>,
    /// First error of this machine's disk.
    error: Option<io::Error>,
}

/// True if an entry has the attributes that its original has, as far as a copy can.
fn is_alike(now: Attributes, original: Attributes) -> bool {
    let len = if now.form == Form::Folder { original.len } else { now.len };
    now.form == Form::Link && original.form == Form::Link
        || original == Attributes { changed: original.changed, len, ..now }
}

impl Mirror {
    /// Begins a mirror in the empty folder `root`, whose path has no links. It shows nothing yet.
    pub fn new(root: PathBuf) -> Mirror {
        let state = State {
            originals: Originals::default(),
            copies: Copies::new(root),
            touched: BTreeMap::new(),
            appended: HashMap::new(),
            listings: HashMap::new(),
            error: None,
        };
        Mirror { state: Mutex::new(state), copied_bytes: AtomicU64::new(0) }
    }

    /// Shows a view from now on. The entries at the `paths` in the folder `prepared` take the place of its own.
    pub fn show(&self, files: Arc<dyn Viewed>, prepared: PathBuf, paths: Vec<PathBuf>) {
        let mut state = locked(&self.state);
        state.originals = Originals::new(files, prepared, paths);
        state.copies.doubt_all();
    }

    /// Returns the length of all copies in the folder, in bytes.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Puts all at and below a path into the folder, with the folders on its way, and counts that as touched.
    pub fn provide_all(&self, path: &Path) -> io::Result<()> {
        let path: PathBuf = path.components().collect();
        let mut state = locked(&self.state);
        for above in Vec::from_iter(path.ancestors()).into_iter().rev() {
            let is_folder = state
                .originals
                .entry(above)?
                .is_some_and(|found| found.attributes.form == Form::Folder);
            if above == path || !is_folder {
                return state.provide(above, Need::Whole).map(drop);
            }
        }
        Ok(())
    }

    /// Reads a file as the author has it.
    pub fn read_original(&self, path: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        locked(&self.state).originals.read(path, at, len)
    }

    /// Returns the length that a file had when the chunk first opened it in order to append.
    pub fn appended(&self, path: &Path) -> Option<u64> {
        locked(&self.state).appended.get(path).copied()
    }

    /// Finds the changes of a chunk that has ended. Fails if it has not got a file because of this machine's disk.
    pub fn search(&self, search: &mut Search<'_>) -> io::Result<()> {
        let mut state = locked(&self.state);
        state.error.take().map_or(Ok(()), Err)?;
        state.search(search)
    }

    /// Undoes all changes of a chunk that has ended. After an error, the mirror is of no further use.
    pub fn restore(&self) -> io::Result<()> {
        let state = &mut *locked(&self.state);
        state.appended.clear();
        state.listings.clear();
        state.error = None;
        let touched = state.outermost();
        state.touched.clear();
        for (path, touch) in touched {
            state.copies.check_way(&path)?;
            match touch {
                Touch::Folder => state.copies.reset_folder(&path)?,
                Touch::Whole => state.copies.discard(&path)?,
            }
        }
        state.copies.end_chunk()?;
        self.copied_bytes.store(state.copies.bytes(), Ordering::Relaxed);
        Ok(())
    }

    /// Works on the state for a call of a program. That may ignore an error, so one of the disk is noted.
    fn serve<T>(&self, work: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let mut state = locked(&self.state);
        let done = work(&mut state);
        self.copied_bytes.store(state.copies.bytes(), Ordering::Relaxed);
        done.inspect_err(|error| {
            if let Some(number) = error.raw_os_error() {
                state.error.get_or_insert(io::Error::from_raw_os_error(number));
            }
        })
    }
}

impl State {
    /// True if the folder has all that is at and below a path.
    fn is_whole(&self, path: &Path) -> bool {
        !self.touched.is_empty()
            && path.ancestors().any(|above| self.touched.get(above) == Some(&Touch::Whole))
    }

    fn is_on_disk(&self, path: &Path) -> bool {
        self.touched.contains_key(path) || self.is_whole(path)
    }

    /// Returns the touched paths that lie in no whole one. A folder comes before what is in it.
    fn outermost(&self) -> Vec<(PathBuf, Touch)> {
        let is_inside = |path: &Path| path.parent().is_some_and(|folder| self.is_whole(folder));
        let all = self.touched.iter().filter(|(path, _)| !is_inside(path));
        all.map(|(path, touch)| (path.clone(), *touch)).collect()
    }

    /// Makes a change of the mirror's own at a path. The program sees no trace of it in the folder's attributes.
    fn unnoticed(
        &mut self,
        path: &Path,
        change: impl FnOnce(&mut State) -> io::Result<()>,
    ) -> io::Result<()> {
        let folder = path.parent().filter(|folder| self.touched.contains_key(*folder));
        let opened = folder.map(|folder| self.copies.open_folder(folder)).transpose()?;
        let changed = change(self);
        opened.map_or(Ok(()), copies::OpenedFolder::close).and(changed)
    }

    /// Puts the author's entry at a path that is not touched into the folder, and those on its way.
    fn copy(&mut self, path: &Path) -> io::Result<()> {
        let original = self.originals.entry(path)?.ok_or(io::ErrorKind::NotFound)?;
        if self.copies.has(path, &original, &self.originals)? {
            return Ok(());
        }
        path.parent().map_or(Ok(()), |folder| self.copy(folder))?;
        self.unnoticed(path, |state| state.copies.make(path, &original, &state.originals))
    }

    /// Gives the copy of a folder the attributes of the author's, so that the program's calls can change them.
    fn touch_folder(&mut self, path: &Path) -> io::Result<()> {
        if !self.touched.contains_key(path) {
            self.copy(path)?;
            let original = self.originals.entry(path)?.ok_or(io::ErrorKind::NotFound)?;
            self.copies.set_attributes(path, original.attributes)?;
            self.touched.insert(path.to_owned(), Touch::Folder);
        }
        Ok(())
    }

    /// Returns the paths of those entries of the author's in a folder that the mirror does not have wholly.
    fn lacking(&mut self, folder: &Path) -> io::Result<Vec<(PathBuf, Form)>> {
        let all = self.originals.listing(folder)?;
        let all = all.iter().map(|(name, form)| (folder.join(name), *form));
        Ok(all.filter(|(path, _)| self.touched.get(path) != Some(&Touch::Whole)).collect())
    }

    /// Puts all that is in a touched folder there, and removes the copies that earlier views have left in it.
    fn complete(&mut self, folder: &Path) -> io::Result<()> {
        for (path, form) in self.lacking(folder)? {
            if form == Form::Folder {
                self.touch_folder(&path).and_then(|()| self.complete(&path))?;
            } else {
                self.copy(&path)?;
            }
        }
        for path in self.copies.in_folder(folder) {
            if !self.touched.contains_key(&path) && self.originals.entry(&path)?.is_none() {
                self.unnoticed(&path, |state| state.copies.remove(&path))?;
            }
        }
        self.touched.insert(folder.to_owned(), Touch::Whole);
        Ok(())
    }

    /// Prepares the removal of a touched folder, which must fail if the author has something in it. Returns true after it has
    /// made a stand-in for that.
    fn prepare_removal(&mut self, folder: &Path) -> io::Result<bool> {
        let Some((path, _)) = self.lacking(folder)?.into_iter().next() else {
            return self.complete(folder).map(|()| false);
        };
        if self.copies.contains(&path) {
            return Ok(false);
        }
        self.unnoticed(&path, |state| state.copies.make_stand_in(&path, 0)).map(|()| true)
    }

    /// Touches a path for a call that may change it. Returns true after it has made a stand-in.
    fn touch(&mut self, path: &Path, need: Need) -> io::Result<bool> {
        let original = self.originals.entry(path)?.map(|original| original.attributes);
        path.parent().map_or(Ok(()), |folder| self.touch_folder(folder))?;
        let mut has_stand_in = false;
        match original {
            Some(Attributes { form: Form::Folder, .. }) => {
                self.touch_folder(path)?;
                return match need {
                    Need::Whole => self.complete(path).map(|()| false),
                    Need::Name => self.prepare_removal(path),
                    _ => Ok(false),
                };
            }
            // A copy that the chunk may have open stays the file that the call changes.
            Some(Attributes { form: Form::File, mode, .. })
                if need == Need::Name && !self.copies.is_checked(path) =>
            {
                self.unnoticed(path, |state| state.copies.make_stand_in(path, mode))?;
                has_stand_in = true;
            }
            Some(_) => self.copy(path)?,
            None if self.copies.contains(path) => {
                self.unnoticed(path, |state| state.copies.remove(path))?;
            }
            None => {}
        }
        self.touched.insert(path.to_owned(), Touch::Whole);
        Ok(has_stand_in)
    }

    fn provide(&mut self, path: &Path, need: Need) -> io::Result<bool> {
        let mut has_stand_in = false;
        if need == Need::Read && !self.is_on_disk(path) {
            self.copy(path)?;
        } else if need != Need::Read && !self.is_whole(path) {
            has_stand_in = self.touch(path, need)?;
        }
        if need == Need::Append && !self.appended.contains_key(path) {
            let len = Attributes::at(&self.copies.place(path)).map_or(0, |found| found.len);
            self.appended.insert(path.to_owned(), len);
        }
        Ok(has_stand_in)
    }

    fn settle(&mut self) -> io::Result<()> {
        let Some(path) = self.copies.take_intact_stand_in() else { return Ok(()) };
        self.touched.remove(&path);
        self.unnoticed(&path, |state| state.copies.remove(&path))
    }

    fn entries(&mut self, folder: &Path, at: u64, most: usize) -> io::Result<Option<Vec<Listed>>> {
        // A listing that has begun goes on with the same positions.
        if self.is_whole(folder) && (at == 0 || !self.listings.contains_key(folder)) {
            return Ok(None);
        } else if at == 0 || !self.listings.contains_key(folder) {
            let dots = [".", ".."].map(|name| (name.into(), Form::Folder));
            let originals = self.originals.listing(folder)?;
            let place = self.copies.place(folder);
            let own = if self.touched.contains_key(folder) { names(&place)? } else { Vec::new() };
            let own = own.into_iter().filter(|name| self.touched.contains_key(&folder.join(name)));
            let all = dots
                .into_iter()
                .chain(originals.iter().cloned())
                .chain(own.map(|name| (name, Form::File)));
            let listing = self.listings.entry(folder.to_owned()).or_default();
            let mut known: HashSet<OsString> =
                listing.iter().map(|(name, _)| name.clone()).collect();
            listing.extend(all.filter(|(name, _)| known.insert(name.clone())));
        }
        let present = |(index, (name, form)): (usize, &(OsString, Form))| {
            let path = match name.to_str() {
                Some(".") => folder.to_owned(),
                Some("..") => folder.parent().unwrap_or(folder).to_owned(),
                _ => folder.join(name),
            };
            let mut listed = Listed {
                number: number_of(&path),
                next: index as u64 + 1,
                name: name.clone(),
                form: Some(*form),
            };
            if self.is_on_disk(&path) {
                let about = self.copies.place(&path).symlink_metadata().ok()?;
                listed.number = self.copies.number_of(&about);
                listed.form = Attributes::of(&about).map(|found| found.form);
            }
            Some(listed)
        };
        let rest = self.listings[folder].iter().enumerate().skip(at as usize);
        Ok(Some(rest.filter_map(present).take(most).collect()))
    }
}

impl Tree for Mirror {
    fn look(&self, path: &Path) -> io::Result<Found> {
        let mut state = locked(&self.state);
        if state.is_on_disk(path) {
            return Ok(Found::OnDisk);
        }
        Ok(state.originals.entry(path)?.map_or(Found::Nothing, Found::Original))
    }

    fn provide(&self, path: &Path, need: Need) -> io::Result<bool> {
        self.serve(|state| state.provide(path, need))
    }

    fn settle(&self) {
        // The error is noted, and fails the chunk.
        let _ = self.serve(State::settle);
    }

    fn identify(&self, about: &Metadata) -> Option<Identity> {
        let state = &mut *locked(&self.state);
        let path = state.copies.path_of(about)?.to_owned();
        let original = state.originals.entry(&path).ok()??;
        let is_unchanged = !state.is_on_disk(&path)
            || Attributes::of(about).is_some_and(|now| is_alike(now, original.attributes));
        Some(Identity {
            number: original.number,
            attributes: is_unchanged.then_some(original.attributes),
        })
    }

    fn entries(&self, folder: &Path, at: u64, most: usize) -> io::Result<Option<Vec<Listed>>> {
        self.serve(|state| state.entries(folder, at, most))
    }
}
