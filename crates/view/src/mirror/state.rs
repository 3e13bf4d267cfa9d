//! State of a mirror during a chunk: the paths that are touched, and the preparation of each call. All paths are those that the
//! program sees.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::Metadata;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_os::file::{Attributes, Form, Inode, identity_of};
use essaim_os::native::{Found, Identity, Listed, Need, Original, Source};

use super::copies::{Copies, OpenedFolder, attributes_of};
use super::intents::{Intents, Met};
use super::originals::{Originals, has_holes};
use super::{Result, names};
use crate::changes::CHANGES;
use crate::reason::{Reason, Text};
use crate::relay::Trouble;

type EverListed = (OsString, Option<(Form, u64)>);

/// Extent to which the mirror's folder has the truth about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Touch {
    /// The path is a folder of the author's, and only its attributes are there.
    Folder,
    /// All at and below the path is there.
    Whole,
}

pub(super) struct State {
    pub(super) originals: Originals,
    pub(super) copies: Copies,
    pub(super) intents: Intents,
    /// Number of the files that have changed between the chunk's look at them and its reading.
    pub(super) corrections: u32,
    touched: BTreeMap<PathBuf, Touch>,
    /// Names that a folder has ever had during the chunk, in the order of its listings. Each has the form and the number of the
    /// author's entry, if there is one.
    listings: HashMap<PathBuf, Vec<EverListed>>,
}

/// True if an entry has the attributes that its original has, as far as a copy can.
pub(super) fn is_alike(now: Attributes, original: Attributes) -> bool {
    let len = if now.form == Form::Folder { original.len } else { now.len };
    original == Attributes { changed: original.changed, len, ..now }
}

impl State {
    pub(super) fn new(originals: Originals, root: PathBuf, pins: PathBuf) -> State {
        let copies = Copies::new(root, pins);
        State {
            originals,
            copies,
            intents: Intents::default(),
            corrections: 0,
            touched: BTreeMap::new(),
            listings: HashMap::new(),
        }
    }

    /// True if the folder has all that is at and below a path.
    fn is_whole(&self, path: &Path) -> bool {
        !self.touched.is_empty()
            && path.ancestors().any(|above| self.touched.get(above) == Some(&Touch::Whole))
    }

    pub(super) fn is_on_disk(&self, path: &Path) -> bool {
        self.touched.contains_key(path) || self.is_whole(path)
    }

    /// Returns the touched paths that lie in no whole one. A folder comes before what is in it.
    pub(super) fn outermost(&self) -> Vec<(PathBuf, Touch)> {
        let is_inside = |path: &Path| path.parent().is_some_and(|folder| self.is_whole(folder));
        let all = self.touched.iter().filter(|(path, _)| !is_inside(path));
        all.map(|(path, touch)| (path.clone(), *touch)).collect()
    }

    /// Undoes all changes of a chunk that has ended.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        self.intents = Intents::default();
        self.corrections = 0;
        self.listings.clear();
        let touched = self.outermost();
        self.touched.clear();
        for (path, touch) in touched {
            self.copies.check_way(&path)?;
            match touch {
                Touch::Folder => self.copies.reset_folder(&path)?,
                Touch::Whole => self.copies.discard(&path)?,
            }
        }
        self.copies.end_chunk()
    }

    /// Returns the author's entry at a path, which the chunk has found before.
    fn original(&mut self, path: &Path) -> Result<Arc<Original>> {
        self.originals.entry(path)?.ok_or_else(|| Trouble::Changed(path.into()))
    }

    /// Says what is at a path. If the look `is_new`, the program may draw conclusions from it.
    pub(super) fn look(&mut self, path: &Path, is_new: bool) -> Result<Found> {
        let found = match self.is_on_disk(path) {
            true => Found::OnDisk,
            false if is_new => {
                self.originals.recent_entry(path)?.map_or(Found::Nothing, Found::Original)
            }
            false => self.originals.entry(path)?.map_or(Found::Nothing, Found::Original),
        };
        match &found {
            // The chunk may have changed the file under another name.
            Found::Original(original) if self.copies.is_pinned(original) => {
                return self.touch(path, Need::Attributes).map(|()| Found::OnDisk);
            }
            Found::Nothing | Found::OnDisk if is_new && !self.originals.is_steady(path) => {
                self.intents.on_look(path);
            }
            _ => {}
        }
        Ok(found)
    }

    /// Makes a change of the mirror's own at a path. The program sees no trace of it in the folder's attributes.
    fn unnoticed(
        &mut self,
        path: &Path,
        change: impl FnOnce(&mut Copies) -> io::Result<()>,
    ) -> Result<()> {
        let folder = path.parent().filter(|folder| self.touched.contains_key(*folder));
        let opened = folder.map(|folder| self.copies.open_folder(folder)).transpose()?;
        let changed = change(&mut self.copies);
        Ok(opened.map_or(Ok(()), OpenedFolder::close).and(changed)?)
    }

    /// Puts a copy of the author's entry at a path that is not touched into the folder, and those on its way. It may be hollow.
    fn copy(&mut self, path: &Path) -> Result<()> {
        let original = self.original(path)?;
        if self.copies.has(path, &original, &mut self.originals)? {
            return Ok(());
        }
        path.parent().map_or(Ok(()), |folder| self.copy(folder))?;
        self.unnoticed(path, |copies| copies.make(path, &original))
    }

    /// Gives the copy of a folder the attributes of the author's, so that the program's calls can change them.
    fn touch_folder(&mut self, path: &Path) -> Result<()> {
        if !self.touched.contains_key(path) {
            self.copy(path)?;
            let original = self.original(path)?;
            self.copies.set_attributes(path, original.attributes)?;
            self.touched.insert(path.to_owned(), Touch::Folder);
        }
        Ok(())
    }

    /// Returns the paths of those entries of the author's in a folder that the mirror does not have wholly.
    fn lacking(&mut self, folder: &Path) -> Result<Vec<PathBuf>> {
        let all = self.originals.listing(folder, false)?;
        let all = all.iter().map(|(name, ..)| folder.join(name));
        Ok(all.filter(|path| self.touched.get(path) != Some(&Touch::Whole)).collect())
    }

    /// Puts all that is in a touched folder there, and removes the copies that earlier chunks have left in it.
    fn complete(&mut self, folder: &Path) -> Result<()> {
        for path in self.lacking(folder)? {
            self.original(&path)?;
            self.touch(&path, Need::Move)?;
        }
        for path in self.copies.in_folder(folder) {
            if !self.touched.contains_key(&path) {
                self.unnoticed(&path, |copies| copies.remove(&path))?;
            }
        }
        self.touched.insert(folder.to_owned(), Touch::Whole);
        Ok(())
    }

    /// Touches a path for a call that may change it.
    fn touch(&mut self, path: &Path, need: Need) -> Result<()> {
        if self.touched.len() + self.intents.made() >= CHANGES {
            return Err(Trouble::Doubt(Reason::Host(Text::of(
                "it has no room for a million changed files",
            ))));
        }
        let original = self.originals.entry(path)?;
        path.parent().map_or(Ok(()), |folder| self.touch_folder(folder))?;
        match original {
            Some(original) if original.attributes.form == Form::Folder => {
                self.touch_folder(path)?;
                // The removal of a folder must fail if the author has something in it.
                return match need {
                    Need::Move => self.complete(path),
                    Need::Remove | Need::Replace => match self.lacking(path)?.first() {
                        Some(inner) if self.touched.contains_key(inner) => Ok(()),
                        Some(inner) => self.copy(inner),
                        None => self.complete(path),
                    },
                    _ => Ok(()),
                };
            }
            Some(original) if self.copies.is_pinned(&original) => {
                self.unnoticed(path, |copies| copies.add_name(path, &original))?;
            }
            Some(original) => {
                self.copy(path)?;
                if matches!(need, Need::Write | Need::Change) {
                    // Until the path is touched, the chunk can get a later version.
                    self.copies.fill(path, true, &mut self.originals)?;
                }
                if original.inode.links > 1 {
                    self.copies.pin(path)?;
                }
            }
            None => self.unnoticed(path, |copies| copies.remove(path))?,
        }
        self.touched.insert(path.to_owned(), Touch::Whole);
        Ok(())
    }

    fn note_reading(&mut self, source: Source, original: &Original) {
        if original.attributes.form == Form::File && !self.originals.is_steady(&source.path) {
            self.intents.read.entry(original.inode.number).or_insert(source);
        }
    }

    pub(super) fn provide(&mut self, path: &Path, need: Need) -> Result<()> {
        self.copies.bury();
        if need == Need::Read && !self.is_on_disk(path) {
            self.copy(path)?;
            self.copies.fill(path, false, &mut self.originals)?;
            let original = self.original(path)?;
            self.note_reading(
                Source { path: path.to_owned(), attributes: original.attributes },
                &original,
            );
            return Ok(());
        } else if need != Need::Read && !self.is_whole(path) {
            self.touch(path, need)?;
        } else if self.intents.made() >= CHANGES {
            return self.touch(path, need);
        }
        let about = self.copies.place(path).symlink_metadata().ok();
        let met = match &about {
            None => Met::Nothing,
            Some(about) if self.copies.of(about).is_some() => Met::Copy,
            Some(_) => Met::New,
        };
        self.intents.on_call(path, need, met);
        match about.filter(|_| met == Met::Copy) {
            Some(_) if matches!(need, Need::Remove | Need::Replace) => {
                Ok(self.copies.doom(path)?)
            }
            Some(about) if about.is_file() => self.prepare_copy(path, &about, need),
            _ => Ok(()),
        }
    }

    /// Prepares the touched copy of a file for a call.
    fn prepare_copy(&mut self, path: &Path, about: &Metadata, need: Need) -> Result<()> {
        let now = attributes_of(about)?;
        let Some(copy) = self.copies.of(about) else { return Ok(()) };
        if copy.is_emptied(now) {
            return Ok(());
        }
        let is_read = self.intents.read.contains_key(&copy.original.inode.number);
        let needs_content = if need == Need::Overwrite {
            copy.before_emptying = Some((now.len, now.modified));
            // The time might not show if a file has been emptied after such a change.
            copy.is_written |= copy.is_appended;
            copy.is_appended
        } else {
            copy.is_written |=
                copy.before_emptying.take().is_some() || matches!(need, Need::Write | Need::Change);
            copy.is_appended |= need == Need::Append;
            copy.is_written || need == Need::Read || need == Need::Append && is_read
        };
        let source = copy.source();
        let original = Arc::clone(&copy.original);
        let is_written = copy.is_written;
        if matches!(need, Need::Read | Need::Change) {
            self.note_reading(source, &original);
        }
        if needs_content { self.copies.fill(path, is_written, &mut self.originals) } else { Ok(()) }
    }

    /// Prepares all files at and below a whole path for any use.
    pub(super) fn provide_contents(&mut self, path: &Path) -> Result<()> {
        let place = self.copies.place(path);
        match Attributes::at(&place).map(|found| found.form) {
            Some(Form::Folder) => {
                names(&place)?.iter().try_for_each(|name| self.provide_contents(&path.join(name)))
            }
            Some(_) => {
                self.provide(path, Need::Change).and_then(|()| Ok(self.copies.doom(path)?))
            }
            None => Ok(()),
        }
    }

    /// Works as [`Tree::open`](essaim_os::native::Tree::open) does.
    pub(super) fn open(&mut self, path: &Path) -> Result<Option<Source>> {
        let unchanged = match self.is_on_disk(path) {
            false => Some((path.to_owned(), self.original(path)?)),
            true => self.copies.place(path).symlink_metadata().ok().and_then(|about| {
                let copy = self.copies.of(&about)?;
                (copy.is_hollow && !copy.is_appended && copy.before_emptying.is_none())
                    .then(|| (copy.path.clone(), Arc::clone(&copy.original)))
            }),
        };
        // On a disk that compresses, all files seem to have holes.
        let is_plain = |(path, original): &(PathBuf, Arc<Original>)| {
            self.originals.is_steady(path) || !has_holes(original)
        };
        let Some((old, original)) = unchanged.filter(is_plain) else {
            return self.provide(path, Need::Read).map(|()| None);
        };
        let source = Source { path: old, attributes: original.attributes };
        self.originals.open(&source)?;
        self.note_reading(source.clone(), &original);
        Ok(Some(source))
    }

    pub(super) fn identify(&mut self, about: &Metadata) -> Identity {
        let on_disk = Inode::of(about, identity_of(about).disk);
        let Some(copy) = self.copies.of(about) else {
            return Identity {
                inode: Inode { number: Inode::INVENTED | on_disk.number, ..on_disk },
                attributes: None,
            };
        };
        let path = copy.path.clone();
        let original = Arc::clone(&copy.original);
        let names = copy.names;
        let is_patchy = copy.is_patchy;
        let has_hole =
            copy.is_hollow && Attributes::of(about).is_some_and(|now| !copy.is_emptied(now));
        let is_unchanged = !self.is_on_disk(&path)
            || Attributes::of(about).is_some_and(|now| is_alike(now, original.attributes));
        let mut inode = original.inode;
        if !about.is_dir() {
            inode.links = (inode.links.saturating_add(on_disk.links)).saturating_sub(names);
        } else if !is_unchanged {
            // For a folder, the number 1 says that its subfolders are not counted.
            inode.links = if self.is_whole(&path) { on_disk.links } else { 1 };
        }
        if !is_unchanged && is_patchy {
            inode.blocks = on_disk.blocks.max(inode.blocks.min(about.len().div_ceil(512)));
        } else if !is_unchanged {
            inode.blocks = on_disk.blocks + if has_hole { inode.blocks } else { 0 };
        }
        Identity { inode, attributes: is_unchanged.then_some(original.attributes) }
    }

    /// Brings the listing of a folder up to date. A name keeps its position.
    fn renew_listing(&mut self, folder: &Path) -> Result<()> {
        let originals = if self.is_whole(folder) {
            Arc::default()
        } else {
            self.originals.listing(folder, true)?
        };
        let own =
            if self.is_on_disk(folder) { names(&self.copies.place(folder))? } else { Vec::new() };
        let own =
            Vec::from_iter(own.into_iter().filter(|name| self.is_on_disk(&folder.join(name))));
        let mut present: HashMap<_, _> =
            originals.iter().map(|(name, form, number)| (name, (*form, *number))).collect();
        let listing = self
            .listings
            .entry(folder.to_owned())
            .or_insert_with(|| vec![(".".into(), None), ("..".into(), None)]);
        listing.iter_mut().for_each(|(name, original)| *original = present.remove(name));
        let mut known: HashSet<OsString> = listing.iter().map(|(name, _)| name.clone()).collect();
        let all =
            originals.iter().map(|(name, form, number)| (name.clone(), Some((*form, *number))));
        listing.extend(
            all.chain(own.into_iter().map(|name| (name, None)))
                .filter(|(name, _)| known.insert(name.clone())),
        );
        Ok(())
    }

    pub(super) fn entries(&mut self, folder: &Path, at: u64, most: usize) -> Result<Vec<Listed>> {
        if at == 0 || !self.listings.contains_key(folder) {
            self.renew_listing(folder)?;
        }
        let mut entries = Vec::new();
        for index in at as usize.. {
            let Some((name, mut original)) =
                self.listings[folder].get(index).filter(|_| entries.len() < most).cloned()
            else {
                break;
            };
            let path = match index {
                0 => folder.to_owned(),
                1 => folder.parent().unwrap_or(folder).to_owned(),
                _ => folder.join(&name),
            };
            let next = index as u64 + 1;
            if self.is_on_disk(&path) {
                let Ok(about) = self.copies.place(&path).symlink_metadata() else { continue };
                let form = Attributes::of(&about).map(|found| found.form);
                entries.push(Listed {
                    number: self.identify(&about).inode.number,
                    next,
                    name,
                    form,
                });
                continue;
            } else if index < 2 {
                original = Some((Form::Folder, self.original(&path)?.inode.number));
            }
            entries.extend(original.map(|(form, number)| Listed {
                number,
                next,
                name,
                form: Some(form),
            }));
        }
        Ok(entries)
    }
}
