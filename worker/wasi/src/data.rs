//! Read-only data files that a job provides to its programs, and the tree of files with which each
//! chunk begins.

use std::io;
use std::sync::{Arc, OnceLock};

use essaim_jobs::archive::malformed;
use essaim_jobs::{MountKind, bounds};
use serde::{Deserialize, Serialize};

use crate::clock::FIXED_START;
use crate::errno;
use crate::given::{DataFile, Given};
use crate::tree::{Device, Folder, NODE_BYTES, NodeData, Tree};

/// Devices that each program finds.
const DEVICES: [(&str, Device); 6] = [
    ("dev/stdin", Device::Stdin),
    ("dev/stdout", Device::Stdout),
    ("dev/stderr", Device::Stderr),
    ("dev/null", Device::Null),
    ("dev/zero", Device::Zero),
    ("dev/urandom", Device::Random),
];

/// Data files of a job. Cheap to clone.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Data {
    files: Arc<[DataFile]>,
    /// Tree of files with which each chunk begins.
    #[serde(skip)]
    tree: Arc<OnceLock<Tree>>,
}

impl PartialEq for Data {
    fn eq(&self, other: &Data) -> bool {
        self.files == other.files
    }
}

impl Eq for Data {}

impl<T: Into<Arc<[DataFile]>>> From<T> for Data {
    fn from(files: T) -> Data {
        Data { files: files.into(), tree: Arc::default() }
    }
}

impl Data {
    /// Returns the data files.
    #[must_use]
    pub fn files(&self) -> &[DataFile] {
        &self.files
    }

    /// Returns the data file with the memory from address 0 on, if the job has such an image.
    #[must_use]
    pub fn image(&self) -> Option<&DataFile> {
        self.files.iter().find(|file| file.kind == MountKind::Image)
    }

    /// Reads the lists of files in the archives. Must be called before a program runs, and does
    /// nothing when called again. `memory_bytes` is the memory limit of a chunk.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::StorageFull`] if the files and folders need more memory than the
    /// limit, or are too many. Returns another error if an archive cannot be read, or is malformed.
    pub fn load(&self, memory_bytes: u64) -> io::Result<()> {
        if !self.files.is_empty() && self.tree.get().is_none() {
            // Another thread may have been faster.
            let _ = self.tree.set(tree_of(&self.files, memory_bytes)?);
        }
        Ok(())
    }

    /// Returns the memory that counts for the data files in each chunk, in bytes. It does not
    /// include their content.
    pub(crate) fn used_bytes(&self) -> u64 {
        // Without data files, the tree is there only if an earlier chunk has used files.
        if self.files.is_empty() {
            return 0;
        }
        self.tree.get().map_or(0, Tree::shared_bytes)
    }

    /// Returns the tree of files with which each chunk of the job begins.
    pub(crate) fn tree(&self) -> Tree {
        self.tree.get_or_init(|| with_devices(Tree::new(FIXED_START))).clone()
    }
}

/// Creates a tree with data files, whose nodes need at most `memory_bytes`.
fn tree_of(files: &[DataFile], memory_bytes: u64) -> io::Result<Tree> {
    let mut tree = Tree::new(FIXED_START);
    tree.max_bytes = memory_bytes.min(bounds::DATA_FILES as u64 * NODE_BYTES);
    // Each name is valid beside the others, and so makes a node. Their number is thus limited.
    Given::of_job(files, |given| match tree.add_given(given) {
        Err(errno::NOSPC) => Err(io::ErrorKind::StorageFull.into()),
        added => added.map_err(|_| malformed()),
    })?;
    tree.max_bytes = u64::MAX;
    Ok(with_devices(tree))
}

/// Adds the devices and the folder `/tmp` to a tree. A data file can take their place.
fn with_devices(mut tree: Tree) -> Tree {
    for (path, device) in DEVICES {
        let _ = tree.add(path, NodeData::Device(device));
    }
    let _ = tree.add("tmp", NodeData::Folder(Folder::default()));
    tree.share()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use essaim_jobs::archive::{ArchiveEntry, Index};

    use super::super::tree::{ROOT, Tree};
    use super::*;

    fn data_file(name: &str, content: &[u8]) -> DataFile {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        let kind =
            if name.is_empty() { MountKind::Archive } else { MountKind::file(name).unwrap() };
        DataFile::of(kind, Arc::new(file)).unwrap()
    }

    fn entry(path: &str, len: u64) -> ArchiveEntry {
        ArchiveEntry { path: path.to_owned().try_into().unwrap(), len }
    }

    #[test]
    fn an_archive_shows_its_files_and_folders() {
        let index =
            Index(vec![entry("lib/a", 3), entry("lib/b/c", 0), entry("lib/d/", 0), entry("e", 2)]);
        let archive = [&b"onetw"[..], &index.to_end()].concat();
        let data = Data::from(vec![data_file("", &archive), data_file("lib/f", b"three")]);
        data.load(u64::MAX).unwrap();
        let tree = data.tree();
        let read = |tree: &Tree, path| {
            let mut content = [0; 10];
            let len = tree.read(tree.find(ROOT, path)?, &mut content, 0)?;
            Ok::<_, i32>(String::from_utf8_lossy(&content[..len]).into_owned())
        };
        for (path, content) in [("lib/a", "one"), ("lib/b/c", ""), ("e", "tw"), ("lib/f", "three")]
        {
            assert_eq!(read(&tree, path).as_deref(), Ok(content));
        }
        let folder = tree.find(ROOT, "lib/d").unwrap();
        assert_eq!(tree.list(folder, 0).unwrap().count(), 0);
        assert!(tree.find(ROOT, "dev/null").is_ok());
    }

    #[test]
    fn an_archive_has_a_limited_number_of_folders() {
        // Each entry needs 50 folders.
        let deep = |number| entry(&format!("{number}/{}", "a/".repeat(49)), 0);
        let load = |count, memory_bytes| {
            let archive = Index((0..count).map(deep).collect()).to_end();
            Data::from(vec![data_file("", &archive)]).load(memory_bytes).map_err(|e| e.kind())
        };
        assert_eq!(load(1_310, u64::MAX), Ok(()));
        assert_eq!(load(1_311, u64::MAX), Err(io::ErrorKind::StorageFull));
        assert_eq!(load(20, 1_000 * NODE_BYTES), Ok(()));
        assert_eq!(load(21, 1_000 * NODE_BYTES), Err(io::ErrorKind::StorageFull));
    }

    #[test]
    fn each_entry_of_an_archive_has_a_valid_name_of_its_own() {
        let deep = "a/".repeat(65);
        for paths in [["a", "a"], ["a", "a/b"], ["b", deep.as_str()]] {
            let index = Index(paths.map(|path| entry(path, 0)).into());
            let loaded = Data::from(vec![data_file("", &index.to_end())]).load(u64::MAX);
            assert_eq!(loaded.unwrap_err().kind(), io::ErrorKind::InvalidData, "{paths:?}");
        }
    }

    #[test]
    fn a_malformed_archive_is_an_error() {
        let whole = [&b"one"[..], &Index(vec![entry("a", 3)]).to_end()].concat();
        let load = |bytes: &[u8]| Data::from(vec![data_file("", bytes)]).load(u64::MAX);
        assert!(load(&whole).is_ok());
        let (index, tail) = whole.split_at(whole.len() - 8);
        let endless = [index, &[0xff; 8]].concat();
        for bad in [&[][..], &index[1..], tail, &endless, &[0; 9]] {
            assert_eq!(load(bad).unwrap_err().kind(), io::ErrorKind::InvalidData, "{bad:?}");
        }
    }
}
