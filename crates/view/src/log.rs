//! File with a list of records, each behind its length. Several processes may append to it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use essaim_jobs::encode;
use essaim_os::file::AtOffset;
use essaim_os::private;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Name of the folder for such files in a home.
pub const FOLDER: &str = "views";

/// File with records of the type `R`, and the position up to which they have been read.
#[derive(Debug)]
pub struct Log<R> {
    pub(crate) path: PathBuf,
    read: u64,
    records: PhantomData<fn(R) -> R>,
}

impl<R: Serialize + DeserializeOwned> Log<R> {
    pub(crate) fn named(home: &Path, name: &str) -> Log<R> {
        Log::at(home.join(FOLDER).join(name))
    }

    pub(crate) fn at(path: PathBuf) -> Log<R> {
        Log { path, read: 0, records: PhantomData }
    }

    /// Appends records with one write, so that those of two processes do not mix.
    pub fn append(&self, records: &[R]) -> io::Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        let framed = |record| {
            let bytes = encode(record);
            [&(bytes.len() as u32).to_le_bytes()[..], &bytes].concat()
        };
        let bytes: Vec<u8> = records.iter().flat_map(framed).collect();
        let open = || private::options().create(true).append(true).open(&self.path);
        let mut file =
            open().or_else(|_| private::new_folder(self.folder()).and_then(|()| open()))?;
        file.write_all(&bytes)
    }

    /// Returns the records that were appended since the last call. A missing file has none.
    pub fn news(&mut self) -> Vec<R> {
        let read = || {
            let file = File::open(&self.path)?;
            let mut bytes = vec![0; file.metadata()?.len().saturating_sub(self.read) as usize];
            file.read_exact_at(&mut bytes, self.read).map(|()| bytes)
        };
        let bytes = read().unwrap_or_default();
        let mut rest = &bytes[..];
        let mut records = Vec::new();
        while let Some((len, behind)) = rest.split_first_chunk()
            && let Some((record, behind)) =
                behind.split_at_checked(u32::from_le_bytes(*len) as usize)
        {
            records.extend(postcard::from_bytes::<R>(record).ok());
            rest = behind;
        }
        self.read += (bytes.len() - rest.len()) as u64;
        records
    }

    /// Deletes the file. After an error, it is deleted when it is old.
    pub fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }

    pub(crate) fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}
