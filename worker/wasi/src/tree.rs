//! Tree of files in memory, as one running program sees it. Files can show read-only data of the
//! job: what a program changes stays in its own tree. There are no owners and permissions.
//! Everything else, also the errors, is as on Linux. A property test compares both.
//!
//! All chunks of a job begin with the same tree. They share its nodes, so that a copy costs
//! nothing, and a node is copied when a chunk changes it.

mod names;
mod walk;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::Arc;

use essaim_jobs::bounds;

use crate::content::{Content, Room};
use crate::errno;
use crate::spill::Spill;

/// Memory that counts for each file, folder and link in addition to its content, in bytes. Its
/// node, its name and its entry in a folder take less, also for a folder that had entries itself.
pub(crate) const NODE_BYTES: u64 = 1_280;
/// Memory that counts for each entry in the copy of a shared folder, in bytes. A node has room for
/// eight.
const ENTRY_BYTES: u64 = 128;

/// Number of a file, folder, device or link. It is unique in a tree, and never used again.
pub(crate) type Inode = u64;
/// Number of the root folder.
pub(crate) const ROOT: Inode = 1;

/// Device file, such as `/dev/null`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Device {
    Stdin,
    Stdout,
    Stderr,
    Null,
    Zero,
    Random,
}

/// Kind of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    File,
    Folder,
    Device(Device),
    /// Symbolic link. No file descriptor stands for one.
    Link,
}

/// Times of a node, in nanoseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    /// Time of the last access. Only changes count as accesses.
    pub(crate) accessed: u64,
    /// Time of the last change.
    pub(crate) modified: u64,
}

impl Times {
    fn both(time: u64) -> Times {
        Times { accessed: time, modified: time }
    }
}

/// Description of a file, folder, device or symbolic link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) kind: Kind,
    /// Length of a file, or of the target of a symbolic link, in bytes. Otherwise 0.
    pub(crate) len: u64,
    /// Number of names (hard links).
    pub(crate) names: u64,
    pub(crate) times: Times,
}

/// Way in which a path is opened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Mode {
    /// Creates a missing file.
    pub(crate) create: bool,
    /// With `create`, refuses a path that exists.
    pub(crate) exclusive: bool,
    /// Deletes the content of the file.
    pub(crate) truncate: bool,
    /// Refuses everything except folders.
    pub(crate) folder: bool,
    /// Refuses folders, which cannot be written.
    pub(crate) write: bool,
    /// Follows a symbolic link at the end of the path, instead of refusing it.
    pub(crate) follow: bool,
}

/// Tree of files in memory.
#[derive(Debug, Clone)]
pub(crate) struct Tree {
    /// Nodes that this tree shares with its copies.
    shared: Arc<BTreeMap<Inode, Node>>,
    /// Nodes of this tree alone: new ones, and changed copies of shared ones.
    own: BTreeMap<Inode, Node>,
    next: Inode,
    /// Memory that counts for the nodes in `own`, in bytes.
    used_bytes: u64,
    /// Maximum of `used_bytes` for operations that need memory.
    pub(crate) max_bytes: u64,
    /// Disk for the contents of files, and the value of `used_bytes` from which on it takes them.
    pub(crate) spill: Option<(Arc<Spill>, u64)>,
    /// True if a write has stopped half-way, because the memory for files was used up.
    pub(crate) has_cut_write: bool,
    /// Current time, in nanoseconds since 1970.
    pub(crate) now: u64,
    /// Time for the folders and links that change, in place of `now`.
    pub(crate) folders_now: u64,
}

#[derive(Debug, Clone)]
struct Node {
    /// Folder that contains the node. The root contains itself. `None` for a removed node that is
    /// still open, or has an alias.
    parent: Option<Inode>,
    /// Number of the aliases of the node. Each needs memory, so the number cannot overflow.
    aliases: u32,
    times: Times,
    data: NodeData,
}

impl Node {
    /// Creates a node that is in no folder.
    fn new(data: NodeData, now: u64) -> Node {
        Node { parent: None, aliases: 0, times: Times::both(now), data }
    }

    /// Returns the number of the node's names.
    fn names(&self) -> u64 {
        u64::from(self.parent.is_some()) + u64::from(self.aliases)
    }

    /// True for a file that a program has written and for a link, unless it was removed.
    fn is_written(&self) -> bool {
        let is_new = match &self.data {
            NodeData::File(content) => !content.is_original(),
            NodeData::Link(_) | NodeData::Alias(_) => true,
            NodeData::Folder(_) | NodeData::Device(_) => false,
        };
        is_new && self.parent.is_some()
    }
}

#[derive(Debug, Clone)]
pub(crate) enum NodeData {
    File(Content),
    Folder(Folder),
    Device(Device),
    /// Symbolic link, with the path of its target.
    Link(Box<str>),
    /// Further name of another node (hard link), which is neither a folder nor an alias. So each
    /// node stands in one folder only. Programs never see the number of an alias.
    Alias(Inode),
}

/// Entries of a folder.
#[derive(Debug, Clone, Default)]
pub(crate) struct Folder {
    names: BTreeMap<Arc<str>, Inode>,
    /// The same entries by number. A list in this order can continue even if its last entry was
    /// removed meanwhile.
    inodes: BTreeMap<Inode, Arc<str>>,
    /// Number of entries when the folder became shared. A copy counts them until it is removed.
    shared: usize,
}

impl Tree {
    /// Creates a tree with an empty root folder.
    pub(crate) fn new(now: u64) -> Tree {
        let root =
            Node { parent: Some(ROOT), ..Node::new(NodeData::Folder(Folder::default()), now) };
        Tree {
            shared: Arc::default(),
            own: BTreeMap::from([(ROOT, root)]),
            next: ROOT + 1,
            used_bytes: 0,
            max_bytes: u64::MAX,
            spill: None,
            has_cut_write: false,
            now,
            folders_now: now,
        }
    }

    /// Makes all nodes of a new tree shared, so that copies cost nothing. Shared nodes do not count
    /// as used memory.
    pub(crate) fn share(mut self) -> Tree {
        for node in self.own.values_mut() {
            if let NodeData::Folder(folder) = &mut node.data {
                folder.shared = folder.names.len();
            }
        }
        Tree { shared: Arc::new(self.own), own: BTreeMap::new(), used_bytes: 0, ..self }
    }

    /// Returns the memory of the nodes that this tree shares with its copies, in bytes.
    pub(crate) fn shared_bytes(&self) -> u64 {
        self.shared.len() as u64 * NODE_BYTES
    }

    /// Returns the memory that counts for this tree alone, in bytes.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// True if this tree has a file or link that was written.
    pub(crate) fn has_written(&self) -> bool {
        self.written().next().is_some()
    }

    /// Returns the files that were written or renamed, and all links, in the order of their numbers.
    /// Files that only show data of the job are left out.
    pub(crate) fn written(&self) -> impl Iterator<Item = Inode> {
        self.own.iter().filter(|(_, node)| node.is_written()).map(|(inode, _)| *inode)
    }

    /// Returns the empty folders that were made or changed, in the order of their numbers.
    pub(crate) fn empty_folders(&self) -> impl Iterator<Item = Inode> {
        let is_empty =
            |node: &Node| matches!(&node.data, NodeData::Folder(folder) if folder.names.is_empty());
        self.own
            .iter()
            .filter(move |(_, node)| node.parent.is_some() && is_empty(node))
            .map(|(inode, _)| *inode)
    }

    /// Returns the path of a file from the root on, such as `folder/file`. Fails if the file was
    /// removed, or if the path has more names than that of a data file can have.
    pub(crate) fn path(&self, file: Inode) -> Result<String, i32> {
        let mut names = Vec::new();
        let mut inode = file;
        while inode != ROOT {
            let folder = self.parent(inode)?;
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

    /// Returns the folder that contains a node. Fails if the node was removed.
    pub(crate) fn parent(&self, inode: Inode) -> Result<Inode, i32> {
        self.node(inode)?.parent.ok_or(errno::NOENT)
    }

    /// Returns the node that an entry of a folder names. This is the entry itself, unless it is an
    /// alias.
    pub(crate) fn named(&self, entry: Inode) -> Inode {
        match self.own.get(&entry) {
            Some(Node { data: NodeData::Alias(inode), .. }) => *inode,
            _ => entry,
        }
    }

    /// Returns the description of a node.
    pub(crate) fn status(&self, inode: Inode) -> Result<Status, i32> {
        let node = self.node(inode)?;
        let (kind, len) = match &node.data {
            NodeData::File(content) => (Kind::File, content.len()),
            NodeData::Folder(_) => (Kind::Folder, 0),
            NodeData::Device(device) => (Kind::Device(*device), 0),
            NodeData::Link(target) => (Kind::Link, target.len() as u64),
            NodeData::Alias(inode) => return self.status(*inode),
        };
        Ok(Status { kind, len, names: node.names(), times: node.times })
    }

    /// Returns the target of a symbolic link.
    pub(crate) fn target(&self, link: Inode) -> Result<&str, i32> {
        match &self.node(link)?.data {
            NodeData::Link(target) => Ok(target),
            _ => Err(errno::INVAL),
        }
    }

    /// Returns the entries of a folder that follow the number `after`, with their names, in
    /// ascending order of their numbers. 0 returns all.
    pub(crate) fn list(
        &self,
        folder: Inode,
        after: Inode,
    ) -> Result<impl Iterator<Item = (Inode, &str)>, i32> {
        let rest = self.folder(folder)?.inodes.range((Bound::Excluded(after), Bound::Unbounded));
        Ok(rest.map(|(inode, name)| (*inode, &**name)))
    }

    /// Reads bytes of a file from offset `at` on, and returns their number.
    pub(crate) fn read(&self, file: Inode, into: &mut [u8], at: u64) -> Result<usize, i32> {
        match &self.node(file)?.data {
            NodeData::File(content) => content.read(into, at),
            NodeData::Folder(_) => Err(errno::ISDIR),
            _ => Err(errno::INVAL),
        }
    }

    /// Writes bytes to a file from offset `at` on, and returns their number. It is less than the
    /// length of `bytes` if the memory is full.
    pub(crate) fn write(&mut self, file: Inode, bytes: &[u8], at: u64) -> Result<usize, i32> {
        let is_full = |(_, from): &&(_, u64)| self.used_bytes + bytes.len() as u64 > *from;
        let disk = self.spill.as_ref().filter(is_full).map(|(disk, _)| Arc::clone(disk));
        let room = |bytes| Room { bytes, disk: disk.as_ref() };
        let written = self.change(file, |content, left| content.write(bytes, at, room(left)))?;
        self.has_cut_write |= written < bytes.len();
        Ok(written)
    }

    /// Cuts a file off, or extends it by zeros that take no memory.
    pub(crate) fn set_len(&mut self, file: Inode, len: u64) -> Result<(), i32> {
        self.change(file, |content, _| content.set_len(len))
    }

    /// Sets the times of a node. Needs no memory if they stay the same.
    pub(crate) fn set_times(&mut self, inode: Inode, times: Times) -> Result<(), i32> {
        if self.node(inode)?.times != times {
            self.node_mut(inode)?.times = times;
        }
        Ok(())
    }

    /// Frees the memory of a node that has no name left. Does nothing to others.
    pub(crate) fn forget(&mut self, inode: Inode) {
        if let Entry::Occupied(entry) = self.own.entry(inode)
            && entry.get().names() == 0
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

    /// Changes the content of a file, and counts its memory. `change` receives the memory that is
    /// left.
    fn change<T>(
        &mut self,
        file: Inode,
        change: impl FnOnce(&mut Content, u64) -> Result<T, i32>,
    ) -> Result<T, i32> {
        let now = self.now;
        self.node_mut(file)?;
        let room = self.max_bytes.saturating_sub(self.used_bytes);
        let node = self.node_mut(file)?;
        let before = bytes_of(node);
        let NodeData::File(content) = &mut node.data else { return Err(errno::INVAL) };
        let result = change(content, room);
        if result.is_ok() {
            node.times = Times::both(now);
        }
        let after = bytes_of(node);
        self.used_bytes = self.used_bytes - before + after;
        result
    }
}

/// Returns the memory that counts for a node, in bytes.
fn bytes_of(node: &Node) -> u64 {
    match &node.data {
        NodeData::File(content) => NODE_BYTES + content.memory_bytes(),
        NodeData::Folder(folder) => NODE_BYTES.max(folder.shared as u64 * ENTRY_BYTES),
        NodeData::Link(target) => NODE_BYTES + target.len() as u64,
        NodeData::Device(_) | NodeData::Alias(_) => NODE_BYTES,
    }
}

#[cfg(test)]
mod tests;
