//! Writer of trees ([`essaim_jobs::tree`]), for every door. Its callers choose the entries, and the files that are blobs
//! of their own.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;

use essaim_jobs::archive::{ArchivePath, INDEX_BYTES};
use essaim_jobs::manifest::check_names;
use essaim_jobs::tree::{self, Content, Kind, Tree, TreeEntry};
use essaim_jobs::{BlobRef, bounds};
use essaim_service::report::Error;
use essaim_service::report::format::count;

use super::files::{check_length, not_stored, unreadable};

/// Tree whose blob is being written. Each content must be followed by its [entry](TreeWriter::add).
#[derive(Debug)]
pub struct TreeWriter<'a> {
    tree: Tree,
    to: BufWriter<&'a File>,
    /// Folder that messages name if the blob cannot be written.
    folder: &'a Path,
}

impl<'a> TreeWriter<'a> {
    /// Begins the blob of a tree at the position of the file `to`, which is below `folder`. `names` are the
    /// paths of all its entries.
    ///
    /// # Errors
    /// Returns an error if names clash, are not allowed, or are too many.
    pub fn new<'n>(
        to: &'a File,
        folder: &'a Path,
        names: impl Iterator<Item = &'n str>,
    ) -> Result<TreeWriter<'a>, Error> {
        let count = check_names(names).map_err(|name| {
            let hint =
                "a path has at most 64 parts, has no backslash, and leads through no other file";
            Error::new(format!("no file of a chunk can have the path {name:?}"), hint).wrong_use()
        })?;
        if count > bounds::DATA_FILES {
            return Err(too_many());
        }
        Ok(TreeWriter { tree: Tree::default(), to: BufWriter::new(to), folder })
    }

    /// Returns the number of the files so far that are blobs of their own.
    #[must_use]
    pub fn blobs(&self) -> usize {
        self.tree.blobs.len()
    }

    /// Returns the content of a file that is a blob of its own. A tree has at most [`tree::BLOBS`].
    pub fn refer(&mut self, blob: BlobRef) -> Content {
        self.tree.blobs.push(blob);
        Content::Blob(self.blobs() as u16 - 1)
    }

    /// Copies `len` bytes at `offset` of a file into the tree's blob.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or has become shorter, or if the disk is full.
    pub fn copy(&mut self, path: &Path, offset: u64, len: u64) -> Result<Content, Error> {
        let unreadable = |error| unreadable(path.as_os_str(), &error);
        let mut file = File::open(path).map_err(unreadable)?;
        file.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
        let copied = io::copy(&mut file.take(len), &mut self.to);
        let copied = copied.map_err(|error| not_stored(self.folder, &error))?;
        check_length(path.as_os_str(), copied, len)?;
        Ok(Content::Packed(len))
    }

    /// Adds an entry, with the fields of [`TreeEntry`].
    ///
    /// # Errors
    /// Returns an error if the path is too long.
    pub fn add(&mut self, path: &str, age: u64, kind: Kind<Content>) -> Result<(), Error> {
        self.tree.entries.push(TreeEntry { path: text(path)?, age, kind });
        Ok(())
    }

    /// Adds the beginning of a typed path, and its replacement, to [`Tree::moved`].
    ///
    /// # Errors
    /// Returns an error if a path is too long, or if there are too many.
    pub(crate) fn add_moved(&mut self, typed: &str, inner: &str) -> Result<(), Error> {
        if self.tree.moved.len() == tree::MOVED {
            let message = format!(
                "the paths of a chunk that begin with `/` or `..` can lie in at most {} folders",
                tree::MOVED
            );
            let hint = "name a folder that contains them, or give their paths from this folder on";
            return Err(Error::new(message, hint).wrong_use());
        }
        self.tree.moved.push((text(typed)?, text(inner)?));
        Ok(())
    }

    /// Writes the end of the blob, and returns the tree.
    ///
    /// # Errors
    /// Returns an error if the list of the entries is too long, or if the disk is full.
    pub fn finish(mut self) -> Result<Tree, Error> {
        let end = self.tree.to_end();
        if end.len() > INDEX_BYTES {
            return Err(too_many());
        }
        let written = self.to.write_all(&end).and_then(|()| self.to.flush());
        written.map_err(|error| not_stored(self.folder, &error))?;
        Ok(self.tree)
    }
}

/// Converts a path in a tree, unless it is too long.
pub fn text(path: &str) -> Result<ArchivePath, Error> {
    path.to_owned().try_into().map_err(|error| Error::new(error, "give the file a shorter path"))
}

/// Returns the error for too many files and folders.
pub fn too_many() -> Error {
    let most = count(bounds::DATA_FILES as u64, "file");
    let hint = "leave out what the program does not need, or pack several files into one";
    Error::new(format!("a chunk can get at most {most} and folders"), hint).wrong_use()
}
