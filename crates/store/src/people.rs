//! Small files about a user's link for volunteers, and about other people. The default homes of a user share them.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{AuthorId, Keypair};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Home;
use super::home::read_key;
use super::layout::{AUTHOR_KEY, PEOPLE, unless_missing};

/// Maximum length of a file, in bytes.
const FILE_BYTES: u64 = 4 << 20;

/// Folder with files in JSON, which any process of the user may read or replace at any time.
#[derive(Clone, Debug)]
pub struct PeopleFiles(PathBuf);

impl PeopleFiles {
    /// Returns the files of a home folder.
    #[must_use]
    pub fn of(home: &Path) -> PeopleFiles {
        let first = Home::first_default().ok().filter(|first| first.parent() == home.parent());
        PeopleFiles(first.as_deref().unwrap_or(home).join(PEOPLE))
    }

    /// Returns the user's public key, if there is one.
    #[must_use]
    pub fn user(&self) -> Option<AuthorId> {
        let seed = read_key(&self.0.with_file_name(AUTHOR_KEY)).ok()??;
        Some(AuthorId(Keypair::from_seed(&seed).public()))
    }

    /// Returns the folder of the files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Returns the path of a file.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name).with_extension("json")
    }

    /// Reads a file. A missing one has the default value. An error names the file.
    pub fn read<T: DeserializeOwned + Default>(&self, name: &str) -> io::Result<T> {
        let bytes = whole::read(self.path(name), FILE_BYTES);
        let read = unless_missing(bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)));
        read.map_err(|error| {
            io::Error::other(format!("cannot read {}: {error}", self.path(name).display()))
        })
    }

    /// Replaces a file. Blocks.
    pub fn write(&self, name: &str, content: &impl Serialize) -> io::Result<()> {
        private_files::new_folder(&self.0)?;
        private_files::replace(&self.path(name), &serde_json::to_vec(content)?)
    }

    /// Takes the right to serve the link, until the result is dropped. Returns `None` if another node has it.
    pub fn lock(&self) -> io::Result<Option<File>> {
        private_files::new_folder(&self.0)?;
        let file = private_files::options().write(true).create(true).open(self.0.join("lock"))?;
        Ok(essaim_os::file::try_lock(&file).is_ok().then_some(file))
    }
}
