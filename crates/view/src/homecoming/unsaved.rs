//! Folder in a home with the files of a chunk whose changes were rejected. Only the user deletes it.

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use essaim_os::private;
use tempfile::TempDir;

/// Name of the folder in a home that has all such folders.
const FOLDER: &str = "unsaved";
/// Ending of the name of a file that has only the bytes which a chunk has appended.
const TAIL: &str = "appended";

/// Such a folder, which is created for its first file. It is removed unless it is kept.
pub(super) struct Unsaved {
    parent: PathBuf,
    folder: Option<TempDir>,
}

impl Unsaved {
    pub(super) fn new(home: &Path) -> Unsaved {
        Unsaved { parent: home.join(FOLDER), folder: None }
    }

    /// Returns the place for the file that belongs at a path, or for its tail, and creates the folders above it. A worker
    /// has chosen the path.
    pub(super) fn place(&mut self, path: &Path, is_tail: bool) -> io::Result<PathBuf> {
        let folder = match &mut self.folder {
            Some(folder) => folder,
            None => {
                private::new_folder(&self.parent)?;
                self.folder.insert(private::temporary_folder(&self.parent, "")?)
            }
        };
        let mut place = folder.path().to_owned();
        place.extend(path.components().filter(|part| matches!(part, Component::Normal(_))));
        if place == folder.path() {
            return Err(io::ErrorKind::InvalidFilename.into());
        } else if is_tail && path.symlink_metadata().is_ok() {
            place.add_extension(TAIL);
        }
        place.parent().map_or(Ok(()), fs::create_dir_all)?;
        Ok(place)
    }

    /// Returns the path of the folder, if it has any files.
    pub(super) fn keep(self) -> Option<PathBuf> {
        self.folder.map(TempDir::keep)
    }
}
