//! Open files and streams of one running program. Its file descriptors point into its tree of files
//! ([`Tree`]), which exists from the first use of a file on.

use std::borrow::Cow;
use std::sync::Arc;

use crate::data::Data;
use crate::errno;
use crate::given::Given;
use crate::spill::Spill;
use crate::tree::{Device, Inode, Kind, Mode, ROOT, Tree};

/// Maximum number of open file descriptors per program.
const DESCRIPTORS: usize = 1_024;
/// File descriptor of the root folder. The three standard streams have the numbers before.
pub(crate) const ROOT_DESCRIPTOR: u32 = 3;

/// File descriptors that are open when a program starts.
static STANDARD: [Option<Open>; 4] = [
    Some(Open { read: true, ..Open::new(0, Kind::Device(Device::Stdin)) }),
    Some(Open { write: true, ..Open::new(0, Kind::Device(Device::Stdout)) }),
    Some(Open { write: true, ..Open::new(0, Kind::Device(Device::Stderr)) }),
    Some(Open { read: true, ..Open::new(ROOT, Kind::Folder) }),
];

/// Open file, folder or device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Open {
    /// Number of the file or folder. 0 for the standard streams.
    pub(crate) inode: Inode,
    pub(crate) kind: Kind,
    /// Offset of the next read or write in a file, in bytes.
    pub(crate) position: u64,
    pub(crate) read: bool,
    pub(crate) write: bool,
    pub(crate) flags: Flags,
}

/// Flags of a file descriptor (`fdflags`). Only that for appending has an effect, because no call
/// waits, and there is no disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Flags(u8);

impl Flags {
    /// Flag of a file descriptor whose writes begin at the end of the file.
    const APPEND: u8 = 1;
    /// All flags of WASI preview 1.
    const ALL: u8 = (1 << 5) - 1;

    pub(crate) fn bits(self) -> u8 {
        self.0
    }
}

impl From<u32> for Flags {
    fn from(bits: u32) -> Flags {
        Flags(bits as u8 & Flags::ALL)
    }
}

impl Open {
    const fn new(inode: Inode, kind: Kind) -> Open {
        Open { inode, kind, position: 0, read: false, write: false, flags: Flags(0) }
    }

    /// True if each write begins at the end of the file.
    pub(crate) fn appends(&self) -> bool {
        self.kind == Kind::File && self.flags.0 & Flags::APPEND != 0
    }
}

/// Open file descriptors of one running program, and its files.
#[derive(Debug)]
pub(crate) struct Files {
    data: Data,
    /// Disk for the contents of files, and their memory from which on it is used.
    pub(crate) spill: Option<(Arc<Spill>, u64)>,
    /// Files of this program. `None` until the program uses one.
    tree: Option<Tree>,
    /// Open file descriptors by number.
    open: Cow<'static, [Option<Open>]>,
}

impl Files {
    /// Creates the table of open files for a program run.
    pub(crate) fn new(data: &Data) -> Files {
        Files { data: data.clone(), spill: None, tree: None, open: Cow::Borrowed(&STANDARD) }
    }

    /// Adds an input of the chunk. A file takes the place of a data file or an empty folder with the same
    /// path. Fails if the path leads out of the root folder, or through a file.
    pub(crate) fn add_input(&mut self, given: Given) -> Result<(), i32> {
        let tree = self.tree();
        let path = given.path.trim_start_matches('/').to_owned();
        match tree.remove_file(ROOT, &path).or_else(|_| tree.remove_folder(ROOT, &path)) {
            Ok(replaced) => tree.forget(replaced),
            Err(errno::NOTEMPTY) if given.kind == essaim_jobs::tree::Kind::Folder => return Ok(()),
            Err(_) => {}
        }
        tree.add_given(Given { path, ..given })
    }

    pub(crate) fn tree(&mut self) -> &mut Tree {
        self.tree.get_or_insert_with(|| {
            let mut tree = self.data.tree();
            tree.spill.clone_from(&self.spill);
            tree
        })
    }

    /// Returns the memory that counts for the files that the program has changed, in bytes.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.tree.as_ref().map_or(0, Tree::used_bytes)
    }

    /// True if the program has left a file with content.
    pub(crate) fn has_written(&self) -> bool {
        self.tree.as_ref().is_some_and(Tree::has_written)
    }

    pub(crate) fn get(&self, descriptor: u32) -> Result<&Open, i32> {
        self.open.get(descriptor as usize).and_then(Option::as_ref).ok_or(errno::BADF)
    }

    pub(crate) fn get_mut(&mut self, descriptor: u32) -> Result<&mut Open, i32> {
        let open = self.open.to_mut().get_mut(descriptor as usize);
        open.and_then(Option::as_mut).ok_or(errno::BADF)
    }

    /// Returns the open folder at which a path begins.
    pub(crate) fn folder(&self, descriptor: u32) -> Result<Inode, i32> {
        match self.get(descriptor)? {
            Open { kind: Kind::Folder, inode, .. } => Ok(*inode),
            _ => Err(errno::NOTDIR),
        }
    }

    /// Opens a path, and returns the lowest free file descriptor for it.
    pub(crate) fn open(
        &mut self,
        from: Inode,
        path: &str,
        mode: Mode,
        read: bool,
        flags: Flags,
    ) -> Result<u32, i32> {
        let free = self.open.iter().position(Option::is_none).unwrap_or(self.open.len());
        if free >= DESCRIPTORS {
            return Err(errno::MFILE);
        }
        let inode = self.tree().open(from, path, mode)?;
        let kind = self.tree().status(inode)?.kind;
        let opened = Some(Open { read, write: mode.write, flags, ..Open::new(inode, kind) });
        let open = self.open.to_mut();
        match open.get_mut(free) {
            Some(place) => *place = opened,
            None => open.push(opened),
        }
        Ok(free as u32)
    }

    pub(crate) fn close(&mut self, descriptor: u32) -> Result<(), i32> {
        let inode = self.get(descriptor)?.inode;
        self.open.to_mut()[descriptor as usize] = None;
        self.release(inode);
        Ok(())
    }

    /// Changes the number of an open file descriptor from `from` to `to`, which is closed.
    pub(crate) fn renumber(&mut self, from: u32, to: u32) -> Result<(), i32> {
        let moved = *self.get(from)?;
        let inode = self.get(to)?.inode;
        let open = self.open.to_mut();
        open[from as usize] = None;
        open[to as usize] = Some(moved);
        self.release(inode);
        Ok(())
    }

    /// Frees the memory of a file or folder that was removed, unless it is still open.
    pub(crate) fn release(&mut self, inode: Inode) {
        let is_open = self.open.iter().flatten().any(|open| open.inode == inode);
        if let Some(tree) = &mut self.tree
            && !is_open
        {
            tree.forget(inode);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::given::DataFile;
    use super::*;

    const READ: Mode = Mode {
        create: false,
        exclusive: false,
        truncate: false,
        folder: false,
        write: false,
        follow: true,
    };

    fn open(files: &mut Files, path: &str, mode: Mode) -> Result<u32, i32> {
        files.open(ROOT, path, mode, true, 0.into())
    }

    #[test]
    fn each_program_finds_devices_and_a_folder_for_its_own_files() {
        let mut files = Files::new(&Data::default());
        let names: Vec<&str> = files.tree().list(ROOT, 0).unwrap().map(|(_, name)| name).collect();
        assert_eq!(names, ["dev", "tmp"]);
        let random = open(&mut files, "dev/urandom", READ).unwrap();
        assert_eq!(files.get(random).unwrap().kind, Kind::Device(Device::Random));
        // A data file can have the name of a folder.
        let data = DataFile {
            kind: essaim_jobs::MountKind::file("dev").unwrap(),
            len: 0,
            file: Default::default(),
        };
        let data = Data::from(vec![data]);
        data.load(u64::MAX).unwrap();
        let mut files = Files::new(&data);
        let device = open(&mut files, "dev", READ).unwrap();
        assert_eq!(files.get(device).unwrap().kind, Kind::File);
        assert_eq!(open(&mut files, "dev/null", READ), Err(errno::NOTDIR));
    }

    #[test]
    fn the_input_takes_the_place_of_a_file_or_of_an_empty_folder() {
        let mut files = Files::new(&Data::default());
        for path in ["tmp", "/dev/null", "folder/file"] {
            assert_eq!(files.add_input(Given::file(path, "a photo".into())), Ok(()), "{path}");
            let file = files.tree().find(ROOT, path.trim_start_matches('/')).unwrap();
            assert_eq!(files.tree().status(file).unwrap().len, 7);
        }
        assert_eq!(files.add_input(Given::file("dev", "a photo".into())), Err(errno::EXIST));
        assert_eq!(
            files.add_input(Given::file("../file", "a photo".into())),
            Err(errno::NOTCAPABLE)
        );
    }

    #[test]
    fn descriptors_are_few_and_used_again() {
        let mut files = Files::new(&Data::default());
        let opened: Vec<u32> =
            std::iter::from_fn(|| open(&mut files, "dev/null", READ).ok()).collect();
        assert_eq!(opened, (ROOT_DESCRIPTOR + 1..1_024).collect::<Vec<_>>());
        assert_eq!(open(&mut files, "dev/null", READ), Err(errno::MFILE));
        files.close(10).unwrap();
        assert_eq!(files.close(10), Err(errno::BADF));
        assert_eq!(open(&mut files, "tmp", READ), Ok(10));
        files.renumber(10, 5).unwrap();
        assert_eq!(files.get(10), Err(errno::BADF));
        assert_eq!(files.get(5).unwrap().kind, Kind::Folder);
        assert_eq!(files.renumber(5, 10), Err(errno::BADF));
        files.renumber(5, 5).unwrap();
        // A file can take the place of a stream.
        files.close(1).unwrap();
        assert_eq!(open(&mut files, "tmp", READ), Ok(1));
    }

    #[test]
    fn a_removed_file_uses_memory_until_it_is_closed() {
        let mut files = Files::new(&Data::default());
        let file = open(&mut files, "file", Mode { create: true, write: true, ..READ }).unwrap();
        let again = open(&mut files, "file", READ).unwrap();
        let inode = files.get(file).unwrap().inode;
        files.tree().write(inode, b"content", 0).unwrap();
        let used = files.used_bytes();
        assert_eq!(files.tree().remove_file(ROOT, "file"), Ok(inode));
        files.release(inode);
        files.close(file).unwrap();
        assert_eq!(files.used_bytes(), used);
        files.close(again).unwrap();
        assert!(files.used_bytes() < used);
    }
}
