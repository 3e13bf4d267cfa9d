//! Inodes that the kernel knows of a mount, with their names.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use fuser::{FileAttr, Generation, INodeNo};

use crate::viewing::Source;

/// Folder, and a name in it.
pub(super) type Slot = (INodeNo, OsString);

pub(super) struct Node {
    names: Vec<Slot>,
    generation: Generation,
    /// True if the kernel may keep the inode for the next program.
    is_lasting: bool,
    /// Attributes that the kernel was last told.
    pub(super) told: FileAttr,
    /// Open file, by which the inode is found once it has no name.
    pub(super) file: Weak<File>,
    /// Version whose pages the kernel may have.
    pub(super) source: Option<Source>,
    /// Number of the handles that read the source.
    pub(super) readers: u32,
    /// Copy that they read instead, since it may have been changed.
    pub(super) copy: Option<Arc<File>>,
}

impl Node {
    fn is_open(&self) -> bool {
        self.readers > 0 || self.file.strong_count() > 0
    }
}

/// All inodes, by the numbers that programs see.
#[derive(Default)]
pub(super) struct Nodes {
    all: HashMap<INodeNo, Node>,
    slots: HashMap<Slot, INodeNo>,
    /// Slots and inodes of which the kernel must ask again for the next program.
    passing_slots: HashSet<Slot>,
    passing: HashSet<INodeNo>,
    /// Names that the kernel has looked up in the root folder.
    at_root: HashSet<OsString>,
    generations: u64,
}

/// Knowledge that the kernel must drop.
#[derive(Default)]
pub(super) struct Outdated {
    pub(super) slots: Vec<Slot>,
    pub(super) inodes: Vec<INodeNo>,
}

impl Nodes {
    pub(super) fn get(&mut self, inode: INodeNo) -> Option<&mut Node> {
        self.all.get_mut(&inode)
    }

    pub(super) fn at(&mut self, folder: INodeNo, name: &OsStr) -> Option<INodeNo> {
        self.slots.get(&(folder, name.to_owned())).copied()
    }

    /// Returns a path of an inode, unless it has lost all its names.
    pub(super) fn path(&self, mut inode: INodeNo) -> Option<PathBuf> {
        let mut names = Vec::new();
        // Bind mounts of the other machine can put a folder into itself.
        while inode != INodeNo::ROOT && names.len() < libc::PATH_MAX as usize {
            let (folder, name) = self.all.get(&inode)?.names.first()?;
            names.push(name.as_os_str());
            inode = *folder;
        }
        Some([OsStr::new("/")].into_iter().chain(names.into_iter().rev()).collect())
    }

    /// Notes that the kernel has asked for a slot. Unless that `is_lasting`, it asks again for the next program.
    pub(super) fn on_look(&mut self, slot: &Slot, is_lasting: bool) {
        if slot.0 == INodeNo::ROOT {
            self.at_root.insert(slot.1.clone());
        }
        if !is_lasting {
            self.passing_slots.insert(slot.clone());
        }
    }

    /// Notes that an inode may be different for the next program.
    pub(super) fn on_change(&mut self, inode: INodeNo) {
        self.passing.insert(inode);
    }

    /// Puts an inode into a slot, and returns its generation.
    pub(super) fn add(&mut self, slot: Slot, told: FileAttr, is_lasting: bool) -> Generation {
        let is_known = self.slots.get(&slot) == Some(&told.ino);
        if !is_known {
            self.take(&slot);
        }
        // The disk gives the number of a removed inode to a new one.
        let is_gone =
            |node: &Node| node.told.kind != told.kind || node.names.is_empty() && !node.is_open();
        if self.all.get(&told.ino).is_none_or(is_gone) {
            self.generations += 1;
            let generation = Generation(self.generations);
            let node = Node {
                names: Vec::new(),
                generation,
                is_lasting,
                told,
                file: Weak::new(),
                source: None,
                readers: 0,
                copy: None,
            };
            self.all.insert(told.ino, node);
        }
        if !is_lasting {
            self.passing.insert(told.ino);
        }
        self.put(slot, told.ino);
        self.all.get_mut(&told.ino).map_or(Generation(0), |node| {
            node.told = told;
            node.is_lasting |= is_lasting;
            node.generation
        })
    }

    /// Gives a known inode a name.
    pub(super) fn put(&mut self, slot: Slot, inode: INodeNo) {
        if let Some(node) = self.all.get_mut(&inode).filter(|node| !node.names.contains(&slot)) {
            node.names.push(slot.clone());
        }
        self.slots.insert(slot, inode);
    }

    /// Empties a slot, and returns the inode that it had.
    pub(super) fn take(&mut self, slot: &Slot) -> Option<INodeNo> {
        let inode = self.slots.remove(slot)?;
        self.all.get_mut(&inode)?.names.retain(|name| name != slot);
        Some(inode)
    }

    /// Forgets all that may be different for the next program.
    pub(super) fn end_program(&mut self) -> Outdated {
        let is_lasting = |inode: &INodeNo, all: &HashMap<INodeNo, Node>| {
            *inode == INodeNo::ROOT || all.get(inode).is_some_and(|node| node.is_lasting)
        };
        let mut outdated = Outdated { slots: Vec::new(), inodes: vec![INodeNo::ROOT] };
        for slot in std::mem::take(&mut self.passing_slots) {
            self.take(&slot);
            // The kernel drops all that is below a slot with it.
            if is_lasting(&slot.0, &self.all) {
                outdated.slots.push(slot);
            }
        }
        for inode in std::mem::take(&mut self.passing) {
            if is_lasting(&inode, &self.all) {
                self.all.get_mut(&inode).into_iter().for_each(|node| node.source = None);
                outdated.inodes.push(inode);
            } else if self.all.get(&inode).is_some_and(Node::is_open) {
                // A program that serves many chunks keeps it.
                self.passing.insert(inode);
            } else {
                self.all.remove(&inode);
            }
        }
        outdated
    }

    /// Forgets everything.
    pub(super) fn end_view(&mut self) -> Outdated {
        let slots = self.at_root.drain().map(|name| (INodeNo::ROOT, name)).collect();
        *self = Nodes { generations: self.generations, ..Nodes::default() };
        Outdated { slots, inodes: vec![INodeNo::ROOT] }
    }
}
