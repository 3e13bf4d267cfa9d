//! Copies of the author's entries in the folder of a mirror.
//!
//! A hostile program can put links in their places at any time, and Landlock does not guard permissions. So while a program
//! runs, these are set only through files that were opened without following a link.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use essaim_os::file::{
    Attributes, FileId, Form, open_without_links, set_mode, set_mode_of, symlink,
};
use essaim_os::native::{Original, identity_on_disk, remove_all};

use super::originals::{Originals, number_of};
use crate::places::below;
use crate::relay::PIECE_BYTES;

/// Length of all copies above which only those of the latest chunk are kept for the next one, in bytes.
const KEPT_BYTES: u64 = 1 << 30;
/// Number of the copies above which the same holds.
const KEPT: usize = 100_000;
/// Permissions of a folder that is not touched.
const OPEN: u16 = 0o700;

struct Copy {
    /// Attributes of the original.
    attributes: Attributes,
    identity: FileId,
    /// Hash of the content of a file, if that is known.
    digest: Option<[u8; 32]>,
    /// True if the copy is known to be right for the present view.
    is_checked: bool,
    /// True if the running chunk has needed the copy.
    is_used: bool,
}

/// Folder of a mirror, with what is in it. All paths are those of the author's machine.
pub(super) struct Copies {
    root: PathBuf,
    all: BTreeMap<PathBuf, Copy>,
    paths: HashMap<FileId, PathBuf>,
    /// Length of all files, in bytes.
    bytes: u64,
    /// Path of the stand-in, and its attributes on the disk.
    stand_in: Option<(PathBuf, Attributes)>,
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

fn attributes_of(about: &Metadata) -> io::Result<Attributes> {
    Attributes::of(about).ok_or(io::ErrorKind::InvalidData.into())
}

impl Copy {
    fn bytes(&self) -> u64 {
        if self.attributes.form == Form::File { self.attributes.len } else { 0 }
    }
}

impl Copies {
    pub(super) fn new(root: PathBuf) -> Copies {
        Copies { root, all: BTreeMap::new(), paths: HashMap::new(), bytes: 0, stand_in: None }
    }

    pub(super) fn place(&self, path: &Path) -> PathBuf {
        if path.parent().is_none() { self.root.clone() } else { below(&self.root, path) }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.all.contains_key(path)
    }

    pub(super) fn is_checked(&self, path: &Path) -> bool {
        self.all.get(path).is_some_and(|copy| copy.is_checked)
    }

    /// Returns the path for which an entry on the disk was made.
    pub(super) fn path_of(&self, about: &Metadata) -> Option<&Path> {
        self.paths.get(&identity_on_disk(about)).map(PathBuf::as_path)
    }

    /// Returns the number of the inode that programs see of an entry on the disk.
    pub(super) fn number_of(&self, about: &Metadata) -> u64 {
        self.path_of(about).map_or(identity_on_disk(about).number, number_of)
    }

    /// Returns the paths of the copies at and below a path.
    fn below(&self, path: &Path) -> impl Iterator<Item = &PathBuf> {
        let later = self.all.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        later.map(|(other, _)| other).take_while(move |other| other.starts_with(path))
    }

    /// Returns the paths of the copies that are directly in a folder.
    pub(super) fn in_folder(&self, folder: &Path) -> Vec<PathBuf> {
        self.below(folder).filter(|path| path.parent() == Some(folder)).cloned().collect()
    }

    /// Lets each copy be compared with its original before its next use, because another view begins.
    pub(super) fn doubt_all(&mut self) {
        self.all.values_mut().for_each(|copy| copy.is_checked = false);
    }

    /// True if there is a right copy of an entry. The running chunk then counts as using it.
    pub(super) fn has(
        &mut self,
        path: &Path,
        original: &Original,
        originals: &Originals,
    ) -> io::Result<bool> {
        let Some(copy) = self.all.get_mut(path) else { return Ok(false) };
        if !copy.is_checked {
            copy.is_checked = match original.attributes.form {
                Form::Folder => copy.attributes.form == Form::Folder,
                // A write through a mapping may change no attribute.
                Form::File if copy.attributes == original.attributes && copy.digest.is_some() => {
                    originals.digest(path)? == copy.digest
                }
                _ => false,
            };
        }
        copy.is_used = true;
        Ok(copy.is_checked)
    }

    fn add(
        &mut self,
        path: &Path,
        attributes: Attributes,
        digest: Option<[u8; 32]>,
    ) -> io::Result<()> {
        let identity = identity_on_disk(&self.place(path).symlink_metadata()?);
        let copy = Copy { attributes, identity, digest, is_checked: true, is_used: true };
        self.bytes += copy.bytes();
        self.paths.insert(identity, path.to_owned());
        self.all.insert(path.to_owned(), copy);
        Ok(())
    }

    /// Copies an entry, in place of an earlier copy. A folder stays empty, and keeps the permissions [`OPEN`].
    pub(super) fn make(
        &mut self,
        path: &Path,
        original: &Original,
        originals: &Originals,
    ) -> io::Result<()> {
        let Attributes { form, mode, len, modified, .. } = original.attributes;
        let digest = if form == Form::File && len > 0 { originals.digest(path)? } else { None };
        let place = self.place(path);
        self.remove(path)?;
        match (form, &original.target) {
            (_, Some(target)) => symlink(target, &place)?,
            (Form::Folder, _) if path.parent().is_none() => {}
            (Form::Folder, _) => fs::create_dir(&place)?,
            _ => {
                let mut file = File::create_new(&place)?;
                let mut pieces = (0..len).step_by(PIECE_BYTES as usize);
                let written = pieces
                    .try_for_each(|at| file.write_all(&originals.read(path, at, PIECE_BYTES)?));
                let done = written
                    .and_then(|()| file.set_modified(modified.into()))
                    .and_then(|()| set_mode_of(&file, mode));
                done.inspect_err(|_| _ = fs::remove_file(&place))?;
            }
        }
        self.add(path, original.attributes, digest)
    }

    /// Makes a file with some permissions for a call that needs no content. It has one byte, so that it changes if it is emptied.
    pub(super) fn make_stand_in(&mut self, path: &Path, mode: u16) -> io::Result<()> {
        self.remove(path)?;
        let file = File::create_new(self.place(path))?;
        file.set_len(1).and_then(|()| set_mode_of(&file, mode))?;
        let attributes = attributes_of(&file.metadata()?)?;
        self.stand_in = Some((path.to_owned(), attributes));
        self.add(path, attributes, None)
    }

    /// Returns the path of the latest stand-in, if its call has left it as it was.
    pub(super) fn take_intact_stand_in(&mut self) -> Option<PathBuf> {
        let (path, attributes) = self.stand_in.take()?;
        let about = self.place(&path).symlink_metadata().ok()?;
        let is_same = self.path_of(&about) == Some(&path) && about.len() == attributes.len;
        is_same.then_some(path)
    }

    fn forget(&mut self, path: &Path) {
        for path in Vec::from_iter(self.below(path).cloned()) {
            let Some(copy) = self.all.remove(&path) else { continue };
            self.bytes -= copy.bytes();
            // A later copy may have got the inode of one that the program has removed.
            if self.paths.get(&copy.identity) == Some(&path) {
                self.paths.remove(&copy.identity);
            }
        }
    }

    /// Removes the copy at a path that is not touched, with all that is in it.
    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        match self.all.get(path).map(|copy| copy.attributes.form) {
            None => return Ok(()),
            Some(Form::Folder) => fs::remove_dir_all(self.place(path))?,
            Some(_) => fs::remove_file(self.place(path))?,
        }
        self.forget(path);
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
            set_mode(&place, OPEN)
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

    /// Removes the files that the ended chunk has not used, if there are many.
    pub(super) fn end_chunk(&mut self) -> io::Result<()> {
        if self.bytes > KEPT_BYTES || self.all.len() > KEPT {
            let is_idle = |copy: &Copy| !copy.is_used && copy.attributes.form != Form::Folder;
            let idle =
                self.all.iter().filter(|(_, copy)| is_idle(copy)).map(|(path, _)| path.clone());
            Vec::from_iter(idle).iter().try_for_each(|path| self.remove(path))?;
        }
        self.all.values_mut().for_each(|copy| copy.is_used = false);
        Ok(())
    }
}
