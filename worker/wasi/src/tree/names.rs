//! Operations that create, remove and change the names in a tree.

use std::sync::Arc;

use essaim_jobs::{bounds, tree};

use super::walk::{LastName, Walk};
use super::{
    Content, Folder, Inode, Kind, Mode, Node, NodeData, ROOT, Times, Tree, bytes_of, errno,
};
use crate::clock::FIXED_START;
use crate::given::Given;

impl Tree {
    /// Opens a path, and creates or empties the file if `mode` demands it.
    pub(crate) fn open(&mut self, from: Inode, path: &str, mode: Mode) -> Result<Inode, i32> {
        if mode.create && mode.folder {
            return Err(errno::INVAL);
        }
        let inode = if mode.create {
            let mut walk = Walk::new(self, from);
            let mut place = walk.place(from, path)?;
            while mode.follow
                && !mode.exclusive
                && !place.is_slashed
                && let Some(next) = walk.follow(&place)?
            {
                place = next;
            }
            match place.entry {
                _ if place.is_slashed && !place.is_dots() => return Err(errno::ISDIR),
                None => return self.create(&place, NodeData::File(Content::default())),
                Some(_) if mode.exclusive => return Err(errno::EXIST),
                Some(entry) => self.named(entry),
            }
        } else {
            self.look_up(from, path, mode.follow)?
        };
        match self.status(inode)?.kind {
            Kind::Folder if mode.create || mode.truncate || mode.write => Err(errno::ISDIR),
            Kind::File | Kind::Device(_) | Kind::Link if mode.folder => Err(errno::NOTDIR),
            Kind::Link => Err(errno::LOOP),
            Kind::File if mode.truncate => self.set_len(inode, 0).map(|()| inode),
            _ => Ok(inode),
        }
    }

    /// Creates an empty folder.
    pub(crate) fn create_folder(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        self.create(&place, NodeData::Folder(Folder::default()))
    }

    /// Creates a symbolic link to `target`. The target need not exist. It must be a relative path,
    /// because WASI has no root at which another path could begin.
    pub(crate) fn create_link(&mut self, target: &str, from: Inode, path: &str) -> Result<(), i32> {
        match target {
            "" => return Err(errno::NOENT),
            _ if target.starts_with('/') => return Err(errno::PERM),
            _ if target.contains('\0') => return Err(errno::INVAL),
            _ => {}
        }
        let place = self.place_of_link(from, path)?;
        self.create(&place, NodeData::Link(target.into())).map(drop)
    }

    /// Gives a node another name (hard link). A folder has only one name.
    pub(crate) fn create_alias(
        &mut self,
        inode: Inode,
        from: Inode,
        path: &str,
    ) -> Result<(), i32> {
        let place = self.place_of_link(from, path)?;
        if self.folder(inode).is_ok() {
            return Err(errno::PERM);
        }
        // If the copy finds no memory, nothing has changed yet.
        self.node_mut(inode)?;
        self.create(&place, NodeData::Alias(inode))?;
        self.node_mut(inode)?.aliases += 1;
        Ok(())
    }

    /// Adds a node at a path from the root, and the folders on the way. It leads through no link.
    pub(crate) fn add(&mut self, path: &str, data: NodeData) -> Result<Inode, i32> {
        let (folders, name) = path.rsplit_once('/').unwrap_or((".", path));
        let mut folder = ROOT;
        for name in folders.split('/') {
            let place = Walk::new(self, ROOT).child(folder, name)?;
            folder = match place.entry {
                Some(entry) => entry,
                None => self.create(&place, NodeData::Folder(Folder::default()))?,
            };
        }
        let place = self.place(folder, name)?;
        self.create(&place, data)
    }

    /// Adds what a chunk finds when it begins.
    pub(crate) fn add_given(&mut self, Given { path, age, kind }: Given) -> Result<(), i32> {
        if path.split('/').count() > bounds::DATA_DEPTH {
            return Err(errno::NAMETOOLONG);
        }
        let data = match kind {
            tree::Kind::File(input, _) => NodeData::File(Content::of(input)),
            tree::Kind::Folder => NodeData::Folder(Folder::default()),
            tree::Kind::Link(target) => NodeData::Link(target.as_str().into()),
        };
        let inode = self.add(&path, data)?;
        let time = FIXED_START.saturating_sub(age.unwrap_or(0).saturating_mul(1_000_000));
        self.set_times(inode, Times::both(time))
    }

    /// Removes a name of a file or link, and returns the number of the file. The file stays readable
    /// until [`Tree::forget`] is called.
    pub(crate) fn remove_file(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        let entry = place.entry.ok_or(errno::NOENT)?;
        if place.is_dots() || self.folder(entry).is_ok() {
            return Err(errno::ISDIR);
        }
        if place.is_slashed {
            return Err(errno::NOTDIR);
        }
        self.remove(&place, entry)
    }

    /// Removes an empty folder, and returns its number. It stays open until [`Tree::forget`] is
    /// called.
    pub(crate) fn remove_folder(&mut self, from: Inode, path: &str) -> Result<Inode, i32> {
        let place = self.place(from, path)?;
        let entry = place.entry.ok_or(errno::NOENT)?;
        if place.name == "." {
            return Err(errno::INVAL);
        }
        if place.name == ".." || !self.folder(entry)?.names.is_empty() {
            return Err(errno::NOTEMPTY);
        }
        self.remove(&place, entry)
    }

    /// Gives a file or folder another name, and returns the number of what had this name before.
    /// The latter stays open until [`Tree::forget`] is called.
    pub(crate) fn rename(
        &mut self,
        from: Inode,
        path: &str,
        to: Inode,
        new_path: &str,
    ) -> Result<Option<Inode>, i32> {
        let old = self.place(from, path)?;
        let new = self.place(to, new_path)?;
        if old.is_dots() || new.is_dots() {
            return Err(errno::BUSY);
        }
        let entry = old.entry.ok_or(errno::NOENT)?;
        self.check_new(&new)?;
        let is_folder = self.folder(entry).is_ok();
        if !is_folder && (old.is_slashed || new.is_slashed) {
            return Err(errno::NOTDIR);
        }
        if is_folder && self.is_inside(new.folder, entry) {
            return Err(errno::INVAL);
        }
        if let Some(replaced) = new.entry {
            match self.folder(replaced) {
                _ if self.named(replaced) == self.named(entry) => return Ok(None),
                _ if self.is_inside(old.folder, replaced) => return Err(errno::NOTEMPTY),
                Ok(_) if !is_folder => return Err(errno::ISDIR),
                Ok(folder) if !folder.names.is_empty() => return Err(errno::NOTEMPTY),
                Err(_) if is_folder => return Err(errno::NOTDIR),
                _ => {}
            }
        }
        // If a copy finds no memory, nothing has changed yet.
        for changed in [old.folder, new.folder, entry].into_iter().chain(new.entry) {
            self.node_mut(changed)?;
        }
        let replaced = new.entry.map(|replaced| self.remove(&new, replaced)).transpose()?;
        self.detach(&old, entry)?;
        self.attach(&new, entry)?;
        if let NodeData::File(content) = &mut self.node_mut(entry)?.data {
            content.rename();
        }
        Ok(replaced)
    }

    /// Finds the place for a new link of either kind.
    fn place_of_link<'a>(&self, from: Inode, path: &'a str) -> Result<LastName<'a>, i32> {
        let place = self.place(from, path)?;
        self.check_free(&place)?;
        if place.is_slashed { Err(errno::NOENT) } else { Ok(place) }
    }

    /// Checks that a name can be added to a folder. The folder may be open, but removed.
    fn check_new(&self, place: &LastName<'_>) -> Result<(), i32> {
        if place.name.contains('\0') {
            return Err(errno::INVAL);
        }
        self.parent(place.folder).map(drop)
    }

    /// Checks that a name can be added to a folder, and is not taken.
    fn check_free(&self, place: &LastName<'_>) -> Result<(), i32> {
        if place.entry.is_some() { Err(errno::EXIST) } else { self.check_new(place) }
    }

    /// True if `folder` is `ancestor` or inside it.
    fn is_inside(&self, mut folder: Inode, ancestor: Inode) -> bool {
        while folder != ancestor {
            match self.parent(folder) {
                Ok(parent) if parent != folder => folder = parent,
                _ => return false,
            }
        }
        true
    }

    /// Creates a node. Returns an error if its name is taken.
    fn create(&mut self, place: &LastName<'_>, data: NodeData) -> Result<Inode, i32> {
        self.check_free(place)?;
        self.node_mut(place.folder)?;
        let now = if matches!(data, NodeData::File(_)) { self.now } else { self.folders_now };
        let node = Node::new(data, now);
        let used_bytes = self.used_bytes.saturating_add(bytes_of(&node));
        if used_bytes > self.max_bytes {
            return Err(errno::NOSPC);
        }
        let inode = self.next;
        self.own.insert(inode, node);
        self.next += 1;
        self.used_bytes = used_bytes;
        self.attach(place, inode)?;
        Ok(inode)
    }

    /// Removes a name, and returns the number of the node that had it.
    fn remove(&mut self, place: &LastName<'_>, entry: Inode) -> Result<Inode, i32> {
        let inode = self.named(entry);
        self.detach(place, entry)?;
        if inode != entry {
            self.forget(entry);
            self.node_mut(inode)?.aliases -= 1;
        }
        Ok(inode)
    }

    /// Adds a node to a folder.
    fn attach(&mut self, place: &LastName<'_>, entry: Inode) -> Result<(), i32> {
        let folder = self.folder_mut(place.folder)?;
        let name: Arc<str> = (&*place.name).into();
        folder.names.insert(Arc::clone(&name), entry);
        folder.inodes.insert(entry, name);
        self.node_mut(entry)?.parent = Some(place.folder);
        Ok(())
    }

    /// Removes a node from its folder.
    fn detach(&mut self, place: &LastName<'_>, entry: Inode) -> Result<(), i32> {
        // If a copy finds no memory, nothing has changed yet.
        self.node_mut(entry)?;
        let folder = self.folder_mut(place.folder)?;
        folder.names.remove(&*place.name);
        folder.inodes.remove(&entry);
        self.node_mut(entry)?.parent = None;
        Ok(())
    }

    /// Returns a folder for a change of its entries.
    fn folder_mut(&mut self, inode: Inode) -> Result<&mut Folder, i32> {
        let now = self.folders_now;
        let node = self.node_mut(inode)?;
        node.times = Times::both(now);
        match &mut node.data {
            NodeData::Folder(folder) => Ok(folder),
            _ => Err(errno::NOTDIR),
        }
    }
}
