//! Work behind the requests of a mount. The tree prepares each path, and the same call is then made in its folder.
//!
//! The kernel follows all links itself, and only this server changes the folder. So no path here leads through a link.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use fuser::{FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, SetAttr, TimeOrNow};
use rustix::fs::{
    AtFlags, CWD, RenameFlags, Timespec, Timestamps, UTIME_NOW, renameat_with, utimensat,
};
use rustix::io::{Errno, Result};

use super::super::files::errno;
use super::nodes::{Nodes, Slot};
use crate::attributes::{Attributes, Form, Inode, Moment};
use crate::viewing::{Deed, Found, Identity, Need, Source, Tree};

/// Time for which the kernel keeps an answer about a steady entry.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);
/// The same for another entry. A program may wait for that to change.
const BRIEFLY: Duration = Duration::from_secs(1);

/// Answer about a name.
pub(super) struct Entry {
    /// Attributes of its inode. The kernel takes the number 0 for a missing one.
    pub(super) attributes: FileAttr,
    pub(super) generation: Generation,
    pub(super) lasts: Duration,
}

/// Open file of a program.
#[derive(Clone)]
enum Handle {
    Original(Arc<Source>),
    Copy(Arc<File>),
}

#[derive(Default)]
pub(super) struct State {
    pub(super) nodes: Nodes,
    handles: HashMap<FileHandle, Handle>,
    opened: u64,
}

pub(super) struct Files {
    pub(super) tree: Arc<dyn Tree>,
    /// Folder in which the tree puts its entries.
    pub(super) folder: PathBuf,
    /// User and group of all files.
    pub(super) owner: (u32, u32),
    /// The lock is held throughout each request with a path, so that no other one changes the way of that.
    pub(super) state: Mutex<State>,
}

pub(super) fn file_type(form: Form) -> FileType {
    match form {
        Form::File => FileType::RegularFile,
        Form::Folder => FileType::Directory,
        Form::Link => FileType::Symlink,
    }
}

impl Files {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn place(&self, path: &Path) -> PathBuf {
        self.folder.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Returns the result of a call in the folder. The tree hears if the program would not have got its error at home.
    pub(super) fn on_disk<T>(&self, result: io::Result<T>) -> Result<T> {
        result.map_err(errno).inspect_err(|error| {
            if [
                Errno::NOSPC,
                Errno::DQUOT,
                Errno::FBIG,
                Errno::IO,
                Errno::MFILE,
                Errno::NFILE,
                Errno::NAMETOOLONG,
                Errno::XDEV,
            ]
            .contains(error)
            {
                self.tree.witness(Deed::Failed(error.raw_os_error()));
            }
        })
    }

    fn provided(&self, path: &Path, need: Need) -> Result<PathBuf> {
        self.tree.provide(path, need).map_err(errno).map(|()| self.place(path))
    }

    fn describe(&self, inode: Inode, found: Attributes) -> FileAttr {
        FileAttr {
            ino: INodeNo(inode.number),
            size: found.len,
            blocks: inode.blocks,
            atime: found.modified.into(),
            mtime: found.modified.into(),
            ctime: found.changed.into(),
            crtime: UNIX_EPOCH,
            kind: file_type(found.form),
            perm: found.mode,
            nlink: inode.links,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: 4_096,
            flags: 0,
        }
    }

    fn describe_copy(&self, about: &Metadata) -> FileAttr {
        let Identity { inode, attributes } = self.tree.identify(about);
        let modified = about.modified().map_or(Moment(0), Moment::from);
        let special = Attributes { form: Form::File, mode: 0, len: 0, modified, changed: modified };
        let described =
            self.describe(inode, attributes.or(Attributes::of(about)).unwrap_or(special));
        let kind = FileType::from_std(about.file_type()).unwrap_or(described.kind);
        let perm = attributes.map_or(about.mode() as u16 & 0o7777, |found| found.mode);
        FileAttr { kind, perm, ..described }
    }

    fn describe_found(&self, path: &Path, found: io::Result<Found>) -> Result<Option<FileAttr>> {
        match found.map_err(errno)? {
            Found::Nothing => Ok(None),
            Found::Original(original) => {
                Ok(Some(self.describe(original.inode, original.attributes)))
            }
            Found::OnDisk => match self.on_disk(self.place(path).symlink_metadata()) {
                Err(Errno::NOENT) => Ok(None),
                about => Ok(Some(self.describe_copy(&about?))),
            },
        }
    }

    /// Returns a slot with its path.
    fn slot(state: &State, folder: INodeNo, name: &OsStr) -> Result<(Slot, PathBuf)> {
        if name.len() > libc::NAME_MAX as usize {
            return Err(Errno::NAMETOOLONG);
        }
        Ok(((folder, name.to_owned()), state.nodes.path(folder).ok_or(Errno::NOENT)?.join(name)))
    }

    /// Works as [`Files::slot`] does, for a slot that is about to change.
    fn changing(state: &mut State, folder: INodeNo, name: &OsStr) -> Result<(Slot, PathBuf)> {
        let (slot, path) = Files::slot(state, folder, name)?;
        state.nodes.on_look(&slot, false);
        state.nodes.on_change(folder);
        state.nodes.at(folder, name).into_iter().for_each(|inode| state.nodes.on_change(inode));
        Ok((slot, path))
    }

    pub(super) fn look_up(&self, folder: INodeNo, name: &OsStr) -> Result<Entry> {
        let state = &mut *self.state();
        let (slot, path) = Files::slot(state, folder, name)?;
        let found = self.tree.look(&path);
        let is_original = !matches!(found, Ok(Found::OnDisk));
        let is_steady = is_original && self.tree.is_steady(&path);
        let described = self.describe_found(&path, found)?;
        let is_lasting =
            is_steady || is_original && described.is_some() && self.tree.leads_to_steady(&path);
        state.nodes.on_look(&slot, is_lasting);
        let Some(attributes) = described else {
            state.nodes.take(&slot);
            let missing = Attributes {
                form: Form::File,
                mode: 0,
                len: 0,
                modified: Moment(0),
                changed: Moment(0),
            };
            // The tree counts the looks at a missing entry.
            let lasts = if is_steady { FOR_EVER } else { Duration::ZERO };
            return Ok(Entry {
                attributes: self.describe(Inode::default(), missing),
                generation: Generation(0),
                lasts,
            });
        };
        let generation = state.nodes.add(slot, attributes, is_lasting);
        if !is_steady {
            state.nodes.on_change(attributes.ino);
        }
        Ok(Entry { attributes, generation, lasts: if is_steady { FOR_EVER } else { BRIEFLY } })
    }

    /// Returns the attributes of an inode, and the time for which they hold.
    pub(super) fn attributes(&self, inode: INodeNo) -> Result<(FileAttr, Duration)> {
        self.attributes_in(&mut self.state(), inode)
    }

    fn attributes_in(&self, state: &mut State, inode: INodeNo) -> Result<(FileAttr, Duration)> {
        let path = state.nodes.path(inode);
        let lasts = if path.as_ref().is_some_and(|path| self.tree.is_steady(path)) {
            FOR_EVER
        } else {
            BRIEFLY
        };
        if lasts == BRIEFLY {
            state.nodes.on_change(inode);
        }
        let found = path
            .map(|path| self.describe_found(&path, self.tree.recall(&path)))
            .transpose()?
            .flatten();
        let described = match (found, state.nodes.get(inode)) {
            (Some(found), _) if found.ino == inode || inode == INodeNo::ROOT => found,
            (_, None) => return Err(Errno::NOENT),
            (_, Some(node)) => match node.file.upgrade().or(node.copy.clone()) {
                Some(file) => self.describe_copy(&self.on_disk(file.metadata())?),
                None => FileAttr { nlink: 0, ..node.told },
            },
        };
        Ok((FileAttr { ino: inode, ..described }, lasts))
    }

    pub(super) fn set_attributes(
        &self,
        inode: INodeNo,
        changes: &SetAttr,
        handle: Option<FileHandle>,
    ) -> Result<(FileAttr, Duration)> {
        let state = &mut *self.state();
        state.nodes.on_change(inode);
        if changes.uid.is_some_and(|user| user != self.owner.0)
            || changes.gid.is_some_and(|group| group != self.owner.1)
        {
            return Err(Errno::PERM);
        }
        let need = if changes.size.is_some() { Need::Write } else { Need::Attributes };
        let open = state.nodes.get(inode).and_then(|node| node.file.upgrade());
        let place = match (state.nodes.path(inode), &open) {
            (Some(path), _) => self.provided(&path, need)?,
            (None, Some(file)) => super::super::path_of(&**file).into(),
            (None, None) => return self.attributes_in(state, inode),
        };
        let is_link =
            state.nodes.get(inode).is_some_and(|node| node.told.kind == FileType::Symlink);
        if is_link && (changes.size.is_some() || changes.mode.is_some()) {
            return Err(Errno::OPNOTSUPP);
        }
        if let Some(len) = changes.size {
            self.share_copy(state, inode, &place);
            let file = match handle.and_then(|handle| state.handles.get(&handle)) {
                Some(Handle::Copy(file)) => Arc::clone(file),
                _ => self.on_disk(File::options().write(true).open(&place))?.into(),
            };
            self.tree.prepare(&file, 0..0).map_err(errno)?;
            self.on_disk(file.set_len(len))?;
        }
        if let Some(mode) = changes.mode {
            self.on_disk(fs::set_permissions(
                &place,
                fs::Permissions::from_mode(mode.bits().into()),
            ))?;
        }
        if let Some(time) = changes.mtime {
            // The disk's own clock keeps the order among files.
            let last_modification = match time {
                TimeOrNow::SpecificTime(time) => Moment::from(time).into(),
                TimeOrNow::Now => Timespec { tv_sec: 0, tv_nsec: UTIME_NOW },
            };
            let times = Timestamps { last_access: last_modification, last_modification };
            let flags = if is_link { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() };
            self.on_disk(utimensat(CWD, &place, &times, flags).map_err(Into::into))?;
        }
        self.attributes_in(state, inode)
    }

    pub(super) fn target(&self, link: INodeNo) -> Result<PathBuf> {
        let state = self.state();
        let path = state.nodes.path(link).ok_or(Errno::NOENT)?;
        match self.tree.recall(&path).map_err(errno)? {
            Found::Original(original) => original.target.clone().ok_or(Errno::STALE),
            _ => self.on_disk(fs::read_link(self.place(&path))),
        }
    }

    /// Makes a new entry by a function that gets its place.
    pub(super) fn make(
        &self,
        folder: INodeNo,
        name: &OsStr,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<Entry> {
        let state = &mut *self.state();
        let (slot, path) = Files::changing(state, folder, name)?;
        let place = self.provided(&path, Need::Create)?;
        self.on_disk(make(&place))?;
        self.made(state, slot, &place)
    }

    fn made(&self, state: &mut State, slot: Slot, place: &Path) -> Result<Entry> {
        let attributes = self.describe_copy(&self.on_disk(place.symlink_metadata())?);
        Ok(Entry {
            attributes,
            generation: state.nodes.add(slot, attributes, false),
            lasts: BRIEFLY,
        })
    }

    pub(super) fn link(&self, inode: INodeNo, folder: INodeNo, name: &OsStr) -> Result<Entry> {
        let state = &mut *self.state();
        let old = self.provided(&state.nodes.path(inode).ok_or(Errno::NOENT)?, Need::Attributes)?;
        let (slot, path) = Files::changing(state, folder, name)?;
        let place = self.provided(&path, Need::Create)?;
        self.on_disk(fs::hard_link(old, &place))?;
        self.made(state, slot, &place)
    }

    /// Removes an entry by a function that gets its place.
    pub(super) fn remove(
        &self,
        folder: INodeNo,
        name: &OsStr,
        remove: impl FnOnce(PathBuf) -> io::Result<()>,
    ) -> Result<()> {
        let state = &mut *self.state();
        let (slot, path) = Files::changing(state, folder, name)?;
        self.on_disk(remove(self.provided(&path, Need::Remove)?))?;
        state.nodes.take(&slot);
        Ok(())
    }

    pub(super) fn rename(
        &self,
        old: (INodeNo, &OsStr),
        new: (INodeNo, &OsStr),
        flags: RenameFlags,
    ) -> Result<()> {
        let state = &mut *self.state();
        let (old_slot, old) = Files::changing(state, old.0, old.1)?;
        let (new_slot, new) = Files::changing(state, new.0, new.1)?;
        let is_exchange = flags.contains(RenameFlags::EXCHANGE);
        let need = match flags {
            _ if is_exchange => Need::Move,
            RenameFlags::NOREPLACE => Need::Create,
            _ => Need::Replace,
        };
        let places = (self.provided(&old, Need::Move)?, self.provided(&new, need)?);
        self.on_disk(renameat_with(CWD, places.0, CWD, places.1, flags).map_err(Into::into))?;
        let moved = state.nodes.take(&old_slot);
        let replaced = state.nodes.take(&new_slot);
        moved.into_iter().for_each(|inode| state.nodes.put(new_slot.clone(), inode));
        if let Some(inode) = replaced
            && is_exchange
        {
            state.nodes.put(old_slot, inode);
        }
        Ok(())
    }

    /// Lets those who read the original of an inode go on with the copy at a place.
    fn share_copy(&self, state: &mut State, inode: INodeNo, place: &Path) {
        if let Some(node) =
            state.nodes.get(inode).filter(|node| node.readers > 0 && node.copy.is_none())
        {
            node.copy = File::open(place).ok().map(Arc::new);
        }
    }

    /// Opens the file at a place as a program has asked for. The kernel chooses the offsets itself.
    fn open_copy(&self, place: &Path, flags: i32, mode: u32) -> Result<Arc<File>> {
        let access = flags & libc::O_ACCMODE;
        let mut options = File::options();
        options.read(access != libc::O_WRONLY).write(access != libc::O_RDONLY).mode(mode);
        options.custom_flags(
            flags & (libc::O_CREAT | libc::O_EXCL | libc::O_TRUNC) | libc::O_NOFOLLOW,
        );
        self.on_disk(options.open(place)).map(Arc::new)
    }

    fn add_handle(state: &mut State, inode: INodeNo, handle: Handle) -> FileHandle {
        if let Some(node) = state.nodes.get(inode) {
            match &handle {
                Handle::Original(_) => node.readers += 1,
                Handle::Copy(file) if node.file.strong_count() == 0 => {
                    node.file = Arc::downgrade(file);
                }
                Handle::Copy(_) => {}
            }
        }
        state.opened += 1;
        state.handles.insert(FileHandle(state.opened), handle);
        FileHandle(state.opened)
    }

    pub(super) fn open(&self, inode: INodeNo, flags: i32) -> Result<(FileHandle, FopenFlags)> {
        let state = &mut *self.state();
        let need = Need::of_opening(flags);
        let Some(path) = state.nodes.path(inode) else {
            let handle = self.reopen(state, inode, flags)?;
            return Ok((Files::add_handle(state, inode, handle), FopenFlags::FOPEN_KEEP_CACHE));
        };
        let source = match need {
            Need::Read => self.tree.open(&path).map_err(errno)?,
            _ => self.provided(&path, need).map(|_| None)?,
        };
        let node = state.nodes.get(inode).ok_or(Errno::STALE)?;
        let is_cached = source.is_none() || node.source == source;
        let handle = match source {
            Some(source) => Handle::Original(Arc::new(node.source.insert(source).clone())),
            None => Handle::Copy(self.open_copy(&self.place(&path), flags, 0)?),
        };
        if need != Need::Read {
            state.nodes.on_change(inode);
            self.share_copy(state, inode, &self.place(&path));
        }
        let keeps = if is_cached { FopenFlags::FOPEN_KEEP_CACHE } else { FopenFlags::empty() };
        Ok((Files::add_handle(state, inode, handle), keeps))
    }

    /// Opens an inode that has no name any more, as a program does through `/proc`.
    fn reopen(&self, state: &mut State, inode: INodeNo, flags: i32) -> Result<Handle> {
        let node = state.nodes.get(inode).ok_or(Errno::STALE)?;
        let access = flags & libc::O_ACCMODE;
        match (node.file.upgrade(), &node.source) {
            (Some(file), _) => {
                let mut options = File::options();
                options
                    .read(access != libc::O_WRONLY)
                    .write(access != libc::O_RDONLY)
                    .custom_flags(flags & libc::O_TRUNC);
                Ok(Handle::Copy(self.on_disk(options.open(super::super::path_of(&*file)))?.into()))
            }
            (None, Some(source)) if node.readers > 0 && access == libc::O_RDONLY => {
                Ok(Handle::Original(source.clone().into()))
            }
            _ => Err(Errno::STALE),
        }
    }

    pub(super) fn create(
        &self,
        folder: INodeNo,
        name: &OsStr,
        mode: u32,
        flags: i32,
    ) -> Result<(Entry, FileHandle)> {
        let state = &mut *self.state();
        let (slot, path) = Files::changing(state, folder, name)?;
        let place = self.provided(&path, Need::of_opening(flags | libc::O_CREAT))?;
        let file = self.open_copy(&place, flags | libc::O_CREAT, mode)?;
        let entry = self.made(state, slot, &place)?;
        let handle = Files::add_handle(state, entry.attributes.ino, Handle::Copy(file));
        Ok((entry, handle))
    }

    /// Returns the file on the disk behind a handle, or else its source.
    fn behind(state: &mut State, inode: INodeNo, handle: FileHandle) -> Result<Handle> {
        let handle = state.handles.get(&handle).cloned().ok_or(Errno::BADF)?;
        Ok(match (handle, state.nodes.get(inode).and_then(|node| node.copy.clone())) {
            (Handle::Original(_), Some(copy)) => Handle::Copy(copy),
            (handle, _) => handle,
        })
    }

    /// Makes a call that needs a range of the file on the disk behind a handle. Returns `None` if that has none.
    pub(super) fn on_copy<T>(
        &self,
        (inode, handle): (INodeNo, FileHandle),
        range: Range<u64>,
        call: impl FnOnce(&File) -> io::Result<T>,
    ) -> Result<Option<T>> {
        // No other call may come between the two.
        let state = &mut *self.state();
        let Handle::Copy(file) = Files::behind(state, inode, handle)? else { return Ok(None) };
        self.tree.prepare(&file, range).map_err(errno)?;
        self.on_disk(call(&file)).map(Some)
    }

    pub(super) fn read(
        &self,
        inode: INodeNo,
        handle: FileHandle,
        at: u64,
        len: u32,
    ) -> Result<Vec<u8>> {
        let behind = Files::behind(&mut self.state(), inode, handle)?;
        if let Handle::Original(source) = behind {
            return self.tree.read(&source, at, len).map_err(errno);
        }
        let mut bytes = vec![0; len as usize];
        let range = at..at.saturating_add(len.into());
        let read = self.on_copy((inode, handle), range, |file| file.read_at(&mut bytes, at))?;
        bytes.truncate(read.ok_or(Errno::BADF)?);
        Ok(bytes)
    }

    /// Prepares a change of an open file that is no plain write.
    pub(super) fn prepare_change(&self, inode: INodeNo) -> Result<()> {
        let state = self.state();
        state.nodes.path(inode).map_or(Ok(()), |path| self.provided(&path, Need::Write).map(drop))
    }

    pub(super) fn release(&self, inode: INodeNo, handle: FileHandle) {
        let state = &mut *self.state();
        let handle = state.handles.remove(&handle);
        if let (Some(Handle::Original(_)), Some(node)) = (handle, state.nodes.get(inode)) {
            node.readers = node.readers.saturating_sub(1);
            if node.readers == 0 {
                node.copy = None;
            }
        }
    }
}
