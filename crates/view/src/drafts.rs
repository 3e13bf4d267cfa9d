//! New files that lie beside their places until they get their names. A note in the home folder says where they are, so
//! that a later command removes those of one that was killed.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use essaim_os::file::{bytes_of_name, name_of_bytes, try_lock};
use essaim_os::private;
use tempfile::{Builder, NamedTempFile};

/// Folder with the notes, in that of the journals.
const NOTES: &str = "drafts";
/// Beginning of the name of a draft. The name of its note follows.
const START: &str = ".essaim-";

/// Drafts of one list of changes. They must be gone before this value is dropped.
pub(crate) struct Drafts {
    notes: PathBuf,
    /// Locked file with the folders that have drafts, each before a zero byte.
    note: Option<NamedTempFile>,
    folders: HashSet<PathBuf>,
}

fn prefix_for(note: &Path) -> String {
    format!("{START}{}-", note.file_name().unwrap_or_default().to_string_lossy())
}

impl Drafts {
    /// `journals` is the folder with the journals of a home.
    pub(crate) fn new(journals: &Path) -> Drafts {
        Drafts { notes: journals.join(NOTES), note: None, folders: HashSet::new() }
    }

    /// Returns the beginning of the name for a draft in a folder.
    pub(crate) fn prefix_in(&mut self, folder: &Path) -> io::Result<String> {
        let note = match &mut self.note {
            Some(note) => note,
            None => {
                private::new_folder(&self.notes)?;
                let note = Builder::new().prefix("").tempfile_in(&self.notes)?;
                // Some disks have no locks, and nothing is removed there.
                let _ = try_lock(note.as_file());
                self.note.insert(note)
            }
        };
        if self.folders.insert(folder.to_owned()) {
            note.write_all(&[bytes_of_name(folder.as_os_str()), b"\0"].concat())?;
        }
        Ok(prefix_for(note.path()))
    }
}

/// Removes the drafts of the commands that have ended without doing so.
pub(crate) fn remove_abandoned(journals: &Path) {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    for note in entries(&journals.join(NOTES)).map(|entry| entry.path()) {
        // A note gets its lock before its first folder.
        let folders = fs::read(&note).unwrap_or_default();
        if folders.is_empty() || !File::open(&note).is_ok_and(|file| try_lock(&file).is_ok()) {
            continue;
        }
        let prefix = prefix_for(&note);
        let folders = folders.split(|byte| *byte == 0).map(name_of_bytes);
        let all = folders.flat_map(|folder| entries(folder.as_ref()));
        let drafts = all.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
        for path in drafts.map(|entry| entry.path()).chain([note]) {
            // Another command may be doing the same.
            let _ = fs::remove_file(path);
        }
    }
}
