//! Copies of the author's entries in the folder of a mirror. The copy of a file is *hollow* until a call needs its content: it has
//! the right length, and only a hole.
//!
//! A hostile program can put links in their places at any time, and Landlock does not guard permissions. So while a program
//! runs, these are set only through files that were opened without following a link.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::BlobId;
use essaim_os::file::{
    AtOffset, Attributes, FileId, Form, Inode, Moment, identity_of, open_without_links,
    set_mode_of, set_modified, symlink,
};
use essaim_os::native::{
    Original, Source, hold_inode, path_of, remove_all, set_mode_without_links,
};

use super::Result;
use super::originals::{Originals, has_holes};
use super::patchy::Patchy;
use crate::changes::BLOCK_BYTES;
use crate::places::below;
use crate::wire::PIECE_BYTES;

/// Length of all copies above which only those of the latest chunk are kept for the next one, in bytes.
const KEPT_BYTES: u64 = 1 << 30;
/// Number of the copies above which the same holds.
const KEPT: usize = 100_000;
/// Permissions of a folder that is not touched.
const OPEN: u16 = 0o700;
/// Maximum number of the copies whose removal is awaited at a time.
const DOOMED: usize = 64;
/// Maximum number of the patchy copies of a chunk. Each is an open file.
const PATCHY: usize = 256;

/// Inode that the mirror has made for an original.
pub(super) struct Copy {
    /// Path for which it was made.
    pub(super) path: PathBuf,
    pub(super) original: Arc<Original>,
    /// Number of the names that the mirror has given it.
    pub(super) names: u32,
    pub(super) is_hollow: bool,
    /// True if the copy is not hollow, but [patchy](Patchy).
    pub(super) is_patchy: bool,
    /// True if a call may have appended to the file, and if one may have written anywhere in it.
    pub(super) is_appended: bool,
    pub(super) is_written: bool,
    /// Length and time that the file had before a call that empties it. That call may fail.
    pub(super) before_emptying: Option<(u64, Moment)>,
    /// True if the file is known to have been emptied.
    is_emptied: bool,
    /// Hash of the content of a file, if that is known.
    digest: Option<BlobId>,
    /// True if the copy is known to be right for the running chunk.
    is_checked: bool,
    /// True if the running chunk has needed the copy.
    is_used: bool,
}

/// Folder of a mirror, with what is in it. All paths are those of the author's machine.
pub(super) struct Copies {
    root: PathBuf,
    /// Folder with a further name for each touched copy whose original has several.
    pins: PathBuf,
    all: HashMap<FileId, Copy>,
    /// Copies by the paths at which they were put.
    placed: BTreeMap<PathBuf, FileId>,
    /// Pinned copies by the numbers of their originals.
    pinned: HashMap<u64, FileId>,
    /// Copies that a call is about to remove. They are held until it has, because a new entry could get their inodes.
    doomed: VecDeque<File>,
    /// Patchy copies of the running chunk, with or without a name.
    pub(super) patchy: HashMap<FileId, Patchy>,
    /// True if the mirror hears of each call that reads or writes a copy.
    pub(super) sees_ranges: bool,
    /// Space that the contents of the other copies take, in bytes.
    bytes: u64,
}

/// Touched folder that takes new entries, whatever its permissions are.
pub(super) struct OpenedFolder {
    folder: File,
    attributes: Attributes,
}

impl OpenedFolder {
    /// Gives the folder its attributes back.
    pub(super) fn close(self) -> io::Result<()> {
        self.folder.set_modified(self.attributes.modified.into())?;
        if self.attributes.mode & OPEN == OPEN {
            Ok(())
        } else {
            set_mode_of(&self.folder, self.attributes.mode)
        }
    }
}

pub(super) fn attributes_of(about: &Metadata) -> io::Result<Attributes> {
    Attributes::of(about).ok_or(io::ErrorKind::InvalidData.into())
}

impl Copy {
    pub(super) fn source(&self) -> Source {
        Source { path: self.path.clone(), attributes: self.original.attributes }
    }

    fn bytes(&self) -> u64 {
        let Original { attributes, inode, .. } = &*self.original;
        match attributes.form {
            Form::File if self.is_hollow || self.is_patchy => 0,
            Form::File if has_holes(&self.original) => inode.blocks * 512,
            Form::File => attributes.len,
            _ => 0,
        }
    }

    /// True if nothing of the original's content is left in the file, which has some attributes `now`.
    pub(super) fn is_emptied(&mut self, now: Attributes) -> bool {
        self.is_emptied |=
            self.before_emptying.is_some_and(|before| before != (now.len, now.modified));
        self.is_emptied
    }
}

impl Copies {
    pub(super) fn new(root: PathBuf, pins: PathBuf) -> Copies {
        Copies {
            root,
            pins,
            all: HashMap::new(),
            placed: BTreeMap::new(),
            pinned: HashMap::new(),
            doomed: VecDeque::new(),
            patchy: HashMap::new(),
            sees_ranges: false,
            bytes: 0,
        }
    }

    pub(super) fn place(&self, path: &Path) -> PathBuf {
        if path.parent().is_none() { self.root.clone() } else { below(&self.root, path) }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes + self.patchy.values().map(Patchy::bytes).sum::<u64>()
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.placed.contains_key(path)
    }

    /// Returns the copy that an entry on the disk is, if it is one.
    pub(super) fn of(&mut self, about: &Metadata) -> Option<&mut Copy> {
        self.all.get_mut(&identity_of(about))
    }

    /// Returns the paths at which copies were put at and below a path.
    fn below(&self, path: &Path) -> impl Iterator<Item = &PathBuf> {
        let later = self.placed.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        later.map(|(other, _)| other).take_while(move |other| other.starts_with(path))
    }

    /// Returns the paths at which copies were put directly in a folder.
    pub(super) fn in_folder(&self, folder: &Path) -> Vec<PathBuf> {
        self.below(folder).filter(|path| path.parent() == Some(folder)).cloned().collect()
    }

    /// Lets the copies be compared with their originals before their next use, unless they are `trusted`.
    pub(super) fn doubt(&mut self, is_trusted: impl Fn(&Path) -> bool) {
        self.all.values_mut().for_each(|copy| copy.is_checked &= is_trusted(&copy.path));
    }

    /// True if there is a right copy of an entry at a path that is not touched. The running chunk then counts as using it.
    pub(super) fn has(
        &mut self,
        path: &Path,
        original: &Arc<Original>,
        originals: &mut Originals,
    ) -> Result<bool> {
        let Some(copy) = self.placed.get(path).and_then(|id| self.all.get_mut(id)) else {
            return Ok(false);
        };
        let old = copy.original.attributes;
        let new = original.attributes;
        copy.is_checked = match new.form {
            Form::Folder => old.form == Form::Folder,
            _ if old != new || copy.original.inode.blocks != original.inode.blocks => false,
            _ if copy.is_checked => true,
            // A write through a mapping may change no attribute.
            Form::File if copy.digest.is_some() => originals.digest(&copy.source())? == copy.digest,
            _ => false,
        };
        if copy.is_checked {
            copy.original = Arc::clone(original);
        }
        copy.is_used = true;
        Ok(copy.is_checked)
    }

    /// Makes a hollow copy of an entry, in place of an earlier one. A folder stays empty, and keeps the permissions [`OPEN`].
    pub(super) fn make(&mut self, path: &Path, original: &Arc<Original>) -> io::Result<()> {
        let Attributes { form, mode, len, modified, .. } = original.attributes;
        let place = self.place(path);
        self.remove(path)?;
        match (form, &original.target) {
            (_, Some(target)) => {
                symlink(target, &place).and_then(|()| set_modified(&place, modified))?;
            }
            (Form::Folder, _) if path.parent().is_none() => {}
            (Form::Folder, _) => fs::create_dir(&place)?,
            _ => {
                let file = File::create_new(&place)?;
                let done = file
                    .set_len(len)
                    .and_then(|()| file.set_modified(modified.into()))
                    .and_then(|()| set_mode_of(&file, mode));
                done.inspect_err(|_| _ = fs::remove_file(&place))?;
            }
        }
        let id = identity_of(&place.symlink_metadata()?);
        let copy = Copy {
            path: path.to_owned(),
            original: Arc::clone(original),
            names: 1,
            is_hollow: form == Form::File && len > 0,
            is_patchy: false,
            is_appended: false,
            is_written: false,
            before_emptying: None,
            is_emptied: false,
            digest: None,
            is_checked: true,
            is_used: true,
        };
        self.all.insert(id, copy);
        self.placed.insert(path.to_owned(), id);
        Ok(())
    }

    /// Gives the file at a path the content of its original, if it is a hollow copy. Its attributes stay. A long one that
    /// `is_written` in place may become patchy instead.
    pub(super) fn fill(
        &mut self,
        path: &Path,
        is_written: bool,
        originals: &mut Originals,
    ) -> Result<()> {
        let place = self.place(path);
        let about = place.symlink_metadata()?;
        let Some(copy) = self.all.get_mut(&identity_of(&about)).filter(|copy| copy.is_hollow)
        else {
            return Ok(());
        };
        let source = copy.source();
        originals.open(&source)?;
        let Attributes { mode, modified, .. } = attributes_of(&about)?;
        let held = open_without_links(&place)?;
        set_mode_of(&held, mode | 0o600)?;
        let file = File::options().read(true).write(true).open(path_of(&held));
        set_mode_of(&held, mode)?;
        let file = file?;
        if is_written
            && self.sees_ranges
            && self.patchy.len() < PATCHY
            && originals.may_patch(&copy.original)
        {
            copy.is_hollow = false;
            copy.is_patchy = true;
            self.patchy.insert(identity_of(&about), Patchy::hollow(file, source));
            return Ok(());
        }
        let keeps_holes = has_holes(&copy.original);
        for at in (0..source.attributes.len).step_by(PIECE_BYTES as usize) {
            let piece = originals.read(&source, at, PIECE_BYTES)?;
            let part_bytes = if keeps_holes { BLOCK_BYTES as usize } else { PIECE_BYTES as usize };
            for (at, part) in (at..).step_by(part_bytes).zip(piece.chunks(part_bytes)) {
                if !keeps_holes || part.iter().any(|byte| *byte != 0) {
                    file.write_all_at(part, at)?;
                }
            }
        }
        file.set_modified(modified.into())?;
        copy.digest = originals.digest(&source)?;
        copy.is_hollow = false;
        self.bytes += copy.bytes();
        Ok(())
    }

    pub(super) fn is_pinned(&self, original: &Original) -> bool {
        self.pinned.contains_key(&original.inode.number)
    }

    /// Returns the places of the pinned copies.
    pub(super) fn pins(&self) -> Vec<PathBuf> {
        self.pinned.keys().map(|number| self.pins.join(number.to_string())).collect()
    }

    /// Lets the copy at a path be that of all names of its original, whatever becomes of the path.
    pub(super) fn pin(&mut self, path: &Path) -> io::Result<()> {
        let place = self.place(path);
        let id = identity_of(&place.symlink_metadata()?);
        let copy = self.all.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        fs::hard_link(place, self.pins.join(copy.original.inode.number.to_string()))?;
        copy.names += 1;
        self.pinned.insert(copy.original.inode.number, id);
        Ok(())
    }

    /// Gives the pinned copy of an original a further one of its names.
    pub(super) fn add_name(&mut self, path: &Path, original: &Original) -> io::Result<()> {
        self.remove(path)?;
        fs::hard_link(self.pins.join(original.inode.number.to_string()), self.place(path))?;
        let copy = self.pinned.get(&original.inode.number).and_then(|id| self.all.get_mut(id));
        copy.into_iter().for_each(|copy| copy.names += 1);
        Ok(())
    }

    /// Notes that a call may be about to remove the copy at a path.
    pub(super) fn doom(&mut self, path: &Path) -> io::Result<()> {
        self.doomed.truncate(DOOMED);
        self.doomed.push_front(hold_inode(&self.place(path))?);
        Ok(())
    }

    /// Forgets the copies that calls have removed.
    pub(super) fn bury(&mut self) {
        for held in std::mem::take(&mut self.doomed) {
            match held.metadata() {
                Ok(about) if Inode::of(&about, 0).links == 0 => {
                    self.forget_inode(identity_of(&about));
                }
                _ => self.doomed.push_back(held),
            }
        }
    }

    fn forget_inode(&mut self, id: FileId) {
        self.bytes -= self.all.remove(&id).map_or(0, |copy| copy.bytes());
    }

    fn forget(&mut self, path: &Path) {
        for path in Vec::from_iter(self.below(path).cloned()) {
            // A later copy may have got the inode of one that the program has removed.
            if let Some(id) = self.placed.remove(&path)
                && self.all.get(&id).is_some_and(|copy| copy.path == path)
            {
                self.forget_inode(id);
            }
        }
    }

    /// Removes the copy at a path that is not touched, with all that is in it.
    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        if self.contains(path) && path.parent().is_some() {
            let place = self.place(path);
            if place.symlink_metadata()?.is_dir() {
                fs::remove_dir_all(place)?;
            } else {
                fs::remove_file(place)?;
            }
            self.forget(path);
        }
        Ok(())
    }

    pub(super) fn open_folder(&self, path: &Path) -> io::Result<OpenedFolder> {
        let folder = open_without_links(&self.place(path))?;
        let attributes = attributes_of(&folder.metadata()?)?;
        if attributes.mode & OPEN != OPEN {
            set_mode_of(&folder, attributes.mode | OPEN)?;
        }
        Ok(OpenedFolder { folder, attributes })
    }

    /// Gives the copy of a folder the permissions and the time of its original.
    pub(super) fn set_attributes(&self, path: &Path, original: Attributes) -> io::Result<()> {
        let folder = open_without_links(&self.place(path))?;
        folder
            .set_modified(original.modified.into())
            .and_then(|()| set_mode_of(&folder, original.mode))
    }

    /// Checks that no link is on the way to the place of a path. Once the program has ended, that stays so.
    pub(super) fn check_way(&self, path: &Path) -> io::Result<()> {
        let place = self.place(path);
        let folder = place.parent().unwrap_or(&place);
        if folder.canonicalize()? == folder {
            Ok(())
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// Gives a folder that an ended program has touched the permissions of the others.
    pub(super) fn reset_folder(&self, path: &Path) -> io::Result<()> {
        let place = self.place(path);
        if place.symlink_metadata()?.is_dir() {
            set_mode_without_links(&place, OPEN)
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// Removes whatever an ended program has left at a path.
    pub(super) fn discard(&mut self, path: &Path) -> io::Result<()> {
        let place = self.place(path);
        match place.symlink_metadata() {
            Ok(about) if about.is_dir() => remove_all(&place)?,
            Ok(_) => fs::remove_file(&place)?,
            Err(_) => {}
        }
        self.forget(path);
        if path.parent().is_none() { fs::create_dir(place) } else { Ok(()) }
    }

    /// Ends a chunk whose touched paths are discarded. Removes the files that it has not used, if there are many.
    pub(super) fn end_chunk(&mut self) -> io::Result<()> {
        self.pins().into_iter().try_for_each(fs::remove_file)?;
        self.pinned.clear();
        self.doomed.clear();
        self.patchy.clear();
        if self.bytes > KEPT_BYTES || self.all.len() > KEPT {
            let is_idle =
                |copy: &&Copy| !copy.is_used && copy.original.attributes.form != Form::Folder;
            let idle =
                Vec::from_iter(self.all.values().filter(is_idle).map(|copy| copy.path.clone()));
            idle.iter().try_for_each(|path| self.remove(path))?;
        }
        self.all.values_mut().for_each(|copy| copy.is_used = false);
        Ok(())
    }
}
