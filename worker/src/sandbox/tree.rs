//! Tree of files in memory, as one running program sees it. Files can show read-only data of the
//! job: what a program changes stays in its own tree. There are no links, owners and permissions.
//! Everything else, also the errors, is as on Linux. A property test compares both.
//!
//! All chunks of a job begin with the same tree. They share its nodes, so that a copy costs
//! nothing, and a node is copied when a chunk changes it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::Arc;

use essaim_jobs::bounds;

use super::content::{BLOCK_BYTES, Content};
use super::errno;

/// Maximum length of the name of a file or folder, in bytes.
const NAME_BYTES: usize = 255;
/// Memory that counts for each file and folder in addition to its blocks, in bytes. Its node, its
/// name and its entry in a folder take less, also for a folder that had entries itself.
pub(super) const NODE_BYTES: u64 = 1_280;
/// Memory that counts for each entry in the copy of a shared folder, in bytes. A node has room for
/// eight.
const ENTRY_BYTES: u64 = 128;

/// Number of a file, folder or device. It is unique in a tree, and never used again.
pub(super) type Inode = u64;
/// Number of the root folder.
pub(super) const ROOT: Inode = 1;

/// Device file, such as `/dev/null`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Device {
    Stdin,
    Stdout,
    Stderr,
    Null,
    Zero,
    Random,
}

/// Kind of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    Folder,
    Device(Device),
}

/// Description of a file, folder or device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) kind: Kind,
    /// Length of a file, in bytes. Otherwise 0.
    pub(super) len: u64,
    /// Time of the last change, in nanoseconds since 1970.
    pub(super) modified: u64,
}

/// Way in which a path is opened.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mode {
    /// Creates a missing file.
    pub(super) create: bool,
    /// With `create`, refuses a path that exists.
    pub(super) exclusive: bool,
    /// Deletes the content of the file.
    pub(super) truncate: bool,
    /// Refuses everything except folders.
    pub(super) folder: bool,
    /// Refuses folders, which cannot be written.
    pub(super) write: bool,
}

/// Tree of files in memory.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    /// Nodes that this tree shares with its copies.
    shared: Arc<BTreeMap<Inode, Node>>,
    /// Nodes of this tree alone: new ones, and changed copies of shared ones.
    own: BTreeMap<Inode, Node>,
    next: Inode,
    /// Memory that counts for the nodes in `own`, in bytes.
    used_bytes: u64,
    /// Maximum of `used_bytes` for operations that need memory.
    pub(super) max_bytes: u64,
    /// True if a write has stopped half-way, because the memory for files was used up.
    pub(super) has_cut_write: bool,
    /// Current time, in nanoseconds since 1970.
    pub(super) now: u64,
}

#[derive(Debug, Clone)]
struct Node {
    /// Folder that contains the node. The root contains itself. `None` for a removed node that is
    /// still open.
    parent: Option<Inode>,
    modified: u64,
    data: NodeData,
}

impl Node {
    /// True for a file that a program has written, unless it was removed.
    fn is_written(&self) -> bool {
        match &self.data {
            NodeData::File(content) => self.parent.is_some() && !content.is_original(),
            NodeData::Folder(_) | NodeData::Device(_) => false,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) enum NodeData {
    File(Content),
    Folder(Folder),
    Device(Device),
}

/// Entries of a folder.
#[derive(Debug, Clone, Default)]
pub(super) struct Folder {
    names: BTreeMap<Arc<str>, Inode>,
    /// The same entries by number. A list in this order can continue even if its last entry was
    /// removed meanwhile.
    inodes: BTreeMap<Inode, Arc<str>>,
    /// Number of entries when the folder became shared. A copy counts them until it is removed.
    shared: usize,
}

/// Last name of a path, and the file, folder or device with this name, if there is one.
struct Place<'a> {
    folder: Inode,
    name: &'a str,
    inode: Option<Inode>,
    /// True if a slash follows the name, so that it must be a folder.
    is_slashed: bool,
}

impl Place<'_> {
    /// True if the path ends with `.` or `..`, which cannot be created or removed.
    fn is_dots(&self) -> bool {
        matches!(self.name, "." | "..")
    }
}

impl Tree {
    /// Creates a tree with an empty root folder.
    pub(super) fn new(now: u64) -> Tree {
        let root =
            Node { parent: Some(ROOT), modified: now, data: NodeData::Folder(Folder::default()) };
        Tree {
            shared: Arc::default(),
            own: BTreeMap::from([(ROOT, root)]),
            next: ROOT + 1,
            used_bytes: 0,
            max_bytes: u64::MAX,
            has_cut_write: false,
            now,
        }
    }

    /// Makes all nodes of a new tree shared, so that copies cost nothing. Shared nodes do not count
    /// as used memory.
    pub(super) fn share(mut self) -> Tree {
        for node in self.own.values_mut() {
            if let NodeData::Folder(folder) = &mut node.data {
                folder.shared = folder.names.len();
            }
        }
        Tree { shared: Arc::new(self.own), own: BTreeMap::new(), used_bytes: 0, ..self }
    }

    /// Returns the memory of the nodes that this tree shares with its copies, in bytes.
    pub(super) fn shared_bytes(&self) -> u64 {
        self.shared.len() as u64 * NODE_BYTES
    }

    /// Returns the memory that counts for this tree alone, in bytes.
    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// True if this tree has a file that was written.
    pub(super) fn has_written(&self) -> bool {
        let is_written = |node: &Node| match &node.data {
            NodeData::File(content) => node.parent.is_some() && content.blocks() > 0,
            NodeData::Folder(_) | NodeData::Device(_) => false,
        };
        self.own.values().any(is_written)
    }

    /// Returns the files that were written or renamed, in the order of their numbers. Files that
    /// only show data of the job are left out.
    pub(super) fn written(&self) -> impl Iterator<Item = Inode> {
        self.own.iter().filter(|(_, node)| node.is_written()).map(|(inode, _)| *inode)
    }

    /// Returns the path of a file from the root on, such as `folder/file`. Fails if the file was
    /// removed, or if the path has more names than that of a data file can have.
    pub(super) fn path(&self, file: Inode) -> Result<String, i32> {
        let (mut names, mut inode) = (Vec::new(), file);
        while inode != ROOT {
            let folder = self.node(inode)?.parent.ok_or(errno::NOENT)?;
            let name = self.folder(folder)?.inodes.get(&inode).ok_or(errno::NOENT)?;
            names.push(&**name);
            if names.len() > bounds::DATA_DEPTH {
                return Err(errno::NAMETOOLONG);
            }
            inode = folder;
        }
        names.reverse();
        Ok(names.join("/"))
    }

    /// Returns the file, folder or device at a path. The path begins at the folder `from`.
    pub(super) fn find(&self, from: Inode, path: &str) -> Result<Inode, i32> {
        check(path)?;
        path.split('/').try_fold(from, |folder, name| self.step(folder, name))
    }

    /// Returns the description of a file, folder or device.
    pub(super) fn status(&self, inode: Inode) -> Result<Status, i32> {
        let node = self.node(inode)?;
        let (kind, len) = match &node.data {
            NodeData::File(content) => (Kind::File, content.len()),
            NodeData::Folder(_) => (Kind::Folder, 0),
            NodeData::Device(device) => (Kind::Device(*device), 0),
        };
        Ok(Status { kind, len, modified: node.modified })
    }

    /// Returns the numbers and names in a folder that follow the number `after`, in ascending order
    /// of the numbers. 0 returns all.
    pub(super) fn list(
        &self,
        folder: Inode,
        after: Inode,
    ) -> Result<impl Iterator<Item = (Inode, &str)>, i32> {
        let rest = self.folder(folder)?.inodes.range((Bound::Excluded(after), Bound::Unbounded));
        Ok(rest.map(|(inode, name)| (*inode, &**name)))
    }

    /// Reads bytes of a file from offset `at` on, and returns their number.
    pub(super) fn read(&self, file: Inode, into: &mut [u8], at: u64) -> Result<usize, i32> {
        match &self.node(file)?.data {
            NodeData::File(content) => content.read(into, at),
            NodeData::Folder(_) => Err(errno::ISDIR),
            NodeData::Device(_) => Err(errno::INVAL),
        }
    }

    /// Writes bytes to a file from offset `at` on, and returns their number. It is less than the
    /// length of `bytes` if the memory is full.
    pub(super) fn write(&mut self, file: Inode, bytes: &[u8], at: u64) -> Result<usize, i32> {
        let written = self.change(file, |content, room| content.write(bytes, at, room))?;
        self.has_cut_write |= written < bytes.len();
        Ok(written)
    }

    /// Cuts a file off, or extends it by zeros that take no memory.
    pub(super) fn set_len(&mut self, file: Inode, len: u64) -> Result<(), i32> {
        self.change(file, |content, _| content.set_len(len))
    }

    /// Sets the time of the last change, in nanoseconds since 1970.
    pub(super) fn set_modified(&mut self, inode: Inode, modified: u64) -> Result<(), i32> {
        self.node_mut(inode)?.modified = modified;
        Ok(())
    }

    /// Opens a path, and creates or empties the file if `mode` demands it.
    pub(super) fn open(&mut self, from: Inode, path: &str, mode: Mode) -> Result<Inode, i32> {
        if mode.create && mode.folder {
            return Err(errno::INVAL);
        }
        let inode = if mode.create {
            let place = self.place(from, path)?;
            match place.inode {
                _ if place.is_slashed && !place.is_dots() => return Err(errno::ISDIR),
                None => return self.create(&place, NodeData::File(Content::default())),
                Some(_) if mode.exclusive => return Err(errno::EXIST),
                Some(inode) => inode,
            }
        } else {
            self.find(from, path)?
        };
        match self.status(inode)?.kind {
            Kind::Folder if mode.create || mode.truncate || mode.write => Err(errno::ISDIR),
            Kind::File | Kind::Device(_) if mode.folder => Err(errno::NOTDIR),
            Kind::File if mode.truncate => self.set_len(inode, 0).map(|()| inode),
            _ => Ok(inode),
        }
    }

    /// Creates an empty folder.
    pub(super) fn create_folder(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        self.create(&place, NodeData::Folder(Folder::default()))
    }

    /// Adds a node at a path from the root, and the folders on the way.
    pub(super) fn add(&mut self, path: &str, data: NodeData) -> Result<Inode, i32> {
        let (folders, name) = path.rsplit_once('/').unwrap_or((".", path));
        let mut folder = ROOT;
        for name in folders.split('/') {
            folder = match self.step(folder, name) {
                Err(errno::NOENT) => self.create_folder(folder, name)?,
                found => found?,
            };
        }
        let place = self.place(folder, name)?;
        self.create(&place, data)
    }

    /// Removes a file from its folder, and returns its number. The file stays readable until
    /// [`Tree::forget`] is called.
    pub(super) fn remove_file(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        let inode = place.inode.ok_or(errno::NOENT)?;
        if place.is_dots() || self.folder(inode).is_ok() {
            return Err(errno::ISDIR);
        }
        if place.is_slashed {
            return Err(errno::NOTDIR);
        }
        self.detach(&place, inode)?;
        Ok(inode)
    }

    /// Removes an empty folder, and returns its number. It stays open until [`Tree::forget`] is
    /// called.
    pub(super) fn remove_folder(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        let inode = place.inode.ok_or(errno::NOENT)?;
        if place.name == "." {
            return Err(errno::INVAL);
        }
        if place.name == ".." || !self.folder(inode)?.names.is_empty() {
            return Err(errno::NOTEMPTY);
        }
        self.detach(&place, inode)?;
        Ok(inode)
    }

    /// Gives a file or folder another name, and returns the number of what had this name before.
    /// The latter stays open until [`Tree::forget`] is called.
    pub(super) fn rename(
        &mut self,
        (from, path): (Inode, &str),
        (to, new_path): (Inode, &str),
    ) -> Result<Option<Inode>, i32> {
        let (old, new) = (self.place(from, path)?, self.place(to, new_path)?);
        if old.is_dots() || new.is_dots() {
            return Err(errno::BUSY);
        }
        let inode = old.inode.ok_or(errno::NOENT)?;
        self.check_new(&new)?;
        let is_folder = self.folder(inode).is_ok();
        if !is_folder && (old.is_slashed || new.is_slashed) {
            return Err(errno::NOTDIR);
        }
        if is_folder && self.is_inside(new.folder, inode) {
            return Err(errno::INVAL);
        }
        if new.inode == Some(inode) {
            return Ok(None);
        }
        if let Some(replaced) = new.inode {
            match self.folder(replaced) {
                _ if self.is_inside(old.folder, replaced) => return Err(errno::NOTEMPTY),
                Ok(_) if !is_folder => return Err(errno::ISDIR),
                Ok(folder) if !folder.names.is_empty() => return Err(errno::NOTEMPTY),
                Err(_) if is_folder => return Err(errno::NOTDIR),
                _ => {}
            }
        }
        // If a copy finds no memory, nothing has changed yet.
        for changed in [old.folder, new.folder, inode].into_iter().chain(new.inode) {
            self.node_mut(changed)?;
        }
        if let Some(replaced) = new.inode {
            self.detach(&new, replaced)?;
        }
        self.detach(&old, inode)?;
        self.attach(&new, inode)?;
        if let NodeData::File(content) = &mut self.node_mut(inode)?.data {
            content.rename();
        }
        Ok(new.inode)
    }

    /// Frees the memory of a node that has been removed from its folder. Does nothing to others.
    pub(super) fn forget(&mut self, inode: Inode) {
        if let Entry::Occupied(entry) = self.own.entry(inode)
            && entry.get().parent.is_none()
        {
            self.used_bytes -= bytes_of(&entry.remove());
        }
    }

    fn node(&self, inode: Inode) -> Result<&Node, i32> {
        self.own.get(&inode).or_else(|| self.shared.get(&inode)).ok_or(errno::BADF)
    }

    /// Returns a node for a change. The first change copies a shared node, if there is memory for
    /// the copy.
    fn node_mut(&mut self, inode: Inode) -> Result<&mut Node, i32> {
        match self.own.entry(inode) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                let node = self.shared.get(&inode).ok_or(errno::BADF)?;
                let used_bytes = self.used_bytes + bytes_of(node);
                if used_bytes > self.max_bytes {
                    return Err(errno::NOSPC);
                }
                self.used_bytes = used_bytes;
                Ok(entry.insert(node.clone()))
            }
        }
    }

    fn folder(&self, inode: Inode) -> Result<&Folder, i32> {
        match &self.node(inode)?.data {
            NodeData::Folder(folder) => Ok(folder),
            _ => Err(errno::NOTDIR),
        }
    }

    /// Returns a folder for a change of its entries.
    fn folder_mut(&mut self, inode: Inode) -> Result<&mut Folder, i32> {
        let now = self.now;
        let node = self.node_mut(inode)?;
        node.modified = now;
        match &mut node.data {
            NodeData::Folder(folder) => Ok(folder),
            _ => Err(errno::NOTDIR),
        }
    }

    /// Changes the content of a file, and counts its memory. `change` receives the number of blocks
    /// that may be added.
    fn change<T>(
        &mut self,
        file: Inode,
        change: impl FnOnce(&mut Content, u64) -> Result<T, i32>,
    ) -> Result<T, i32> {
        let now = self.now;
        self.node_mut(file)?;
        let room = self.max_bytes.saturating_sub(self.used_bytes) / BLOCK_BYTES as u64;
        let node = self.node_mut(file)?;
        let before = bytes_of(node);
        let NodeData::File(content) = &mut node.data else { return Err(errno::INVAL) };
        let result = change(content, room);
        if result.is_ok() {
            node.modified = now;
        }
        let after = bytes_of(node);
        self.used_bytes = self.used_bytes - before + after;
        result
    }

    /// Follows one name of a path.
    fn step(&self, inode: Inode, name: &str) -> Result<Inode, i32> {
        let folder = self.folder(inode)?;
        match name {
            "" | "." => Ok(inode),
            // No path leads out of the tree.
            ".." if inode == ROOT => Err(errno::NOTCAPABLE),
            ".." => self.node(inode)?.parent.ok_or(errno::NOENT),
            _ if name.len() > NAME_BYTES => Err(errno::NAMETOOLONG),
            _ => folder.names.get(name).copied().ok_or(errno::NOENT),
        }
    }

    /// Finds the folder of the last name in a path.
    fn place<'a>(&self, from: Inode, path: &'a str) -> Result<Place<'a>, i32> {
        check(path)?;
        let trimmed = path.trim_end_matches('/');
        let (before, name) = trimmed.rsplit_once('/').unwrap_or((".", trimmed));
        let folder = self.find(from, before)?;
        let inode = match self.step(folder, name) {
            Ok(inode) => Some(inode),
            Err(errno::NOENT) => None,
            Err(error) => return Err(error),
        };
        Ok(Place { folder, name, inode, is_slashed: trimmed.len() < path.len() })
    }

    /// Checks that a name can be added to a folder. The folder may be open, but removed.
    fn check_new(&self, place: &Place<'_>) -> Result<(), i32> {
        if place.name.contains('\0') {
            return Err(errno::INVAL);
        }
        self.node(place.folder)?.parent.map(drop).ok_or(errno::NOENT)
    }

    /// True if `folder` is `ancestor` or inside it.
    fn is_inside(&self, mut folder: Inode, ancestor: Inode) -> bool {
        while folder != ancestor {
            match self.node(folder) {
                Ok(Node { parent: Some(parent), .. }) if *parent != folder => folder = *parent,
                _ => return false,
            }
        }
        true
    }

    /// Creates a node. Returns an error if its name is taken.
    fn create(&mut self, place: &Place<'_>, data: NodeData) -> Result<Inode, i32> {
        if place.inode.is_some() {
            return Err(errno::EXIST);
        }
        self.check_new(place)?;
        self.node_mut(place.folder)?;
        if self.used_bytes.saturating_add(NODE_BYTES) > self.max_bytes {
            return Err(errno::NOSPC);
        }
        let inode = self.next;
        self.own.insert(inode, Node { parent: None, modified: self.now, data });
        self.next += 1;
        self.used_bytes += NODE_BYTES;
        self.attach(place, inode)?;
        Ok(inode)
    }

    /// Adds a node to a folder.
    fn attach(&mut self, place: &Place<'_>, inode: Inode) -> Result<(), i32> {
        let folder = self.folder_mut(place.folder)?;
        let name: Arc<str> = place.name.into();
        folder.names.insert(Arc::clone(&name), inode);
        folder.inodes.insert(inode, name);
        self.node_mut(inode)?.parent = Some(place.folder);
        Ok(())
    }

    /// Removes a node from its folder.
    fn detach(&mut self, place: &Place<'_>, inode: Inode) -> Result<(), i32> {
        // If a copy finds no memory, nothing has changed yet.
        self.node_mut(inode)?;
        let folder = self.folder_mut(place.folder)?;
        folder.names.remove(place.name);
        folder.inodes.remove(&inode);
        self.node_mut(inode)?.parent = None;
        Ok(())
    }
}

/// Checks that a path is not empty, and does not begin at another root.
fn check(path: &str) -> Result<(), i32> {
    match path.chars().next() {
        None => Err(errno::NOENT),
        Some('/') => Err(errno::NOTCAPABLE),
        Some(_) => Ok(()),
    }
}

/// Returns the memory that counts for a node, in bytes.
fn bytes_of(node: &Node) -> u64 {
    match &node.data {
        NodeData::File(content) => NODE_BYTES + content.blocks() * BLOCK_BYTES as u64,
        NodeData::Folder(folder) => NODE_BYTES.max(folder.shared as u64 * ENTRY_BYTES),
        NodeData::Device(_) => NODE_BYTES,
    }
}

#[cfg(test)]
mod tests;
