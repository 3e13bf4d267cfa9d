//! Resolution of paths in a tree, as path_resolution(7) describes it for Linux. As WASI demands, no
//! path and no symbolic link leads out of the folder at which the path begins.

use std::borrow::Cow;

use super::{Inode, NodeData, Tree, errno};

/// Maximum length of the name of a file or folder, in bytes.
const NAME_BYTES: usize = 255;
/// Maximum number of symbolic links on the way of one path, as on Linux. It ends loops, and bounds
/// the work for a path.
const LINKS: u8 = 40;

/// Last name of a path, and the node with this name, if there is one.
pub(super) struct LastName<'a> {
    pub(super) folder: Inode,
    pub(super) name: Cow<'a, str>,
    /// Node in the folder. It may be an alias of another node.
    pub(super) entry: Option<Inode>,
    /// True if a slash follows the name, so that it must be a folder.
    pub(super) is_slashed: bool,
}

impl LastName<'_> {
    /// True if the path ends with `.` or `..`, which cannot be created or removed.
    pub(super) fn is_dots(&self) -> bool {
        matches!(&*self.name, "." | "..")
    }
}

/// Resolution of one path.
pub(super) struct Walk<'t> {
    tree: &'t Tree,
    /// Folder at which the path begins.
    top: Inode,
    /// Number of symbolic links that may still be followed.
    links: u8,
}

impl Tree {
    /// Returns the file, folder or device at a path. The path begins at the folder `from`.
    pub(crate) fn find(&self, from: Inode, path: &str) -> Result<Inode, i32> {
        self.look_up(from, path, true)
    }

    /// Returns the node at a path. A symbolic link at the end of the path is followed only if
    /// `follow` is true, or if a slash follows its name.
    pub(crate) fn look_up(&self, from: Inode, path: &str, follow: bool) -> Result<Inode, i32> {
        let mut walk = Walk::new(self, from);
        let place = walk.place(from, path)?;
        walk.end(place, follow)
    }

    /// Finds the folder of the last name in a path.
    pub(super) fn place<'a>(&self, from: Inode, path: &'a str) -> Result<LastName<'a>, i32> {
        Walk::new(self, from).place(from, path)
    }
}

impl Walk<'_> {
    pub(super) fn new(tree: &Tree, top: Inode) -> Walk<'_> {
        Walk { tree, top, links: LINKS }
    }

    /// Finds the folder of the last name in a path that begins at `folder`.
    pub(super) fn place<'a>(
        &mut self,
        mut folder: Inode,
        path: &'a str,
    ) -> Result<LastName<'a>, i32> {
        match path.chars().next() {
            None => return Err(errno::NOENT),
            Some('/') => return Err(errno::NOTCAPABLE),
            Some(_) => {}
        }
        let trimmed = path.trim_end_matches('/');
        let (before, name) = trimmed.rsplit_once('/').unwrap_or((".", trimmed));
        for name in before.split('/') {
            folder = self.end(self.child(folder, name)?, true)?;
        }
        Ok(LastName { is_slashed: trimmed.len() < path.len(), ..self.child(folder, name)? })
    }

    /// Looks for one name in a folder.
    pub(super) fn child<'a>(&self, folder: Inode, name: &'a str) -> Result<LastName<'a>, i32> {
        let names = &self.tree.folder(folder)?.names;
        let entry = match name {
            "" | "." => Some(folder),
            ".." if folder == self.top => return Err(errno::NOTCAPABLE),
            ".." => Some(self.tree.parent(folder)?),
            _ if name.len() > NAME_BYTES => return Err(errno::NAMETOOLONG),
            _ => names.get(name).copied(),
        };
        Ok(LastName { folder, name: name.into(), entry, is_slashed: false })
    }

    /// Follows one symbolic link. Returns `None` if there is no such link at `place`.
    pub(super) fn follow(
        &mut self,
        place: &LastName<'_>,
    ) -> Result<Option<LastName<'static>>, i32> {
        let tree = self.tree;
        let Some(entry) = place.entry else { return Ok(None) };
        let NodeData::Link(target) = &tree.node(tree.named(entry))?.data else { return Ok(None) };
        self.links = self.links.checked_sub(1).ok_or(errno::LOOP)?;
        let LastName { folder, name, entry, is_slashed } = self.place(place.folder, target)?;
        let name = name.into_owned().into();
        let is_slashed = is_slashed || place.is_slashed;
        Ok(Some(LastName { folder, name, entry, is_slashed }))
    }

    /// Returns the node at the end of a path, as [`Tree::look_up`] does.
    fn end(&mut self, mut place: LastName<'_>, follow: bool) -> Result<Inode, i32> {
        while (follow || place.is_slashed)
            && let Some(next) = self.follow(&place)?
        {
            place = next;
        }
        let inode = self.tree.named(place.entry.ok_or(errno::NOENT)?);
        if place.is_slashed {
            self.tree.folder(inode)?;
        }
        Ok(inode)
    }
}
