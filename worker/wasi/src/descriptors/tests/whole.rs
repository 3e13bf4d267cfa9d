//! Checks of the whole tree after random operations.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{World, fd_close, is_standard};
use crate::tree::{Inode, Kind, NODE_BYTES, ROOT, Tree};

impl World {
    /// Compares all names, lengths and contents.
    pub(super) fn compare(&mut self) {
        let tree = self.guest.files.tree().clone();
        let mut folders = vec![(self.dir.path().to_owned(), ROOT)];
        while let Some((real, ours)) = folders.pop() {
            let entries = tree.list(ours, 0).unwrap().filter(|(_, name)| !is_standard(name));
            let mut entries: Vec<(Inode, &str)> = entries.collect();
            entries.sort_unstable_by_key(|(_, name)| *name);
            let names: Vec<&str> = entries.iter().map(|(_, name)| *name).collect();
            assert_eq!(names, names_in(&real), "with {}", self.story());
            for (entry, name) in entries {
                let inode = tree.named(entry);
                let path = real.join(name);
                let status = tree.status(inode).unwrap();
                let about = fs::symlink_metadata(&path).unwrap();
                assert_eq!(about.is_dir(), status.kind == Kind::Folder);
                if about.is_dir() {
                    folders.push((path, inode));
                    continue;
                }
                assert_eq!(status.len, about.len(), "{path:?} with {}", self.story());
                if let Ok(target) = fs::read_link(&path) {
                    assert_eq!(tree.target(inode).ok(), target.to_str());
                    continue;
                }
                let file = File::open(&path).unwrap();
                for at in [0, status.len.saturating_sub(40_000)] {
                    let mut one = vec![0; 40_000];
                    let mut other = vec![0; 40_000];
                    let read = file.read_at(&mut one, at).unwrap();
                    assert_eq!(tree.read(inode, &mut other, at), Ok(read));
                    assert!(one == other, "other content of {path:?} with {}", self.story());
                }
            }
        }
    }

    /// Closes and removes everything, and checks that all memory is free.
    pub(super) fn clean_up(mut self) {
        for fd in self.open.keys().copied().skip(1).collect::<Vec<_>>() {
            assert_eq!(self.call(|memory, guest| fd_close(memory, guest, fd)), Ok(()));
        }
        empty(self.guest.files.tree(), ROOT);
        assert_eq!(self.guest.files.used_bytes(), NODE_BYTES, "the root with {}", self.story());
    }
}

/// Removes everything in a folder.
fn empty(tree: &mut Tree, folder: Inode) {
    let entries =
        tree.list(folder, 0).unwrap().map(|(entry, name)| (tree.named(entry), name.to_owned()));
    for (inode, name) in entries.collect::<Vec<_>>() {
        let removed = if tree.list(inode, 0).is_ok() {
            empty(tree, inode);
            tree.remove_folder(folder, &name)
        } else {
            tree.remove_file(folder, &name)
        };
        assert_eq!(removed, Ok(inode));
        tree.forget(inode);
    }
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort_unstable();
    names
}
