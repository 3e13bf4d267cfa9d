//! Entries of the author's machine, as a mirror knows them during one view.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_os::file::{AtOffset, Attributes, Form};
use essaim_os::native::{Original, Viewed};

use crate::changes::names;
use crate::places::below;

type Listing = Arc<[(OsString, Form)]>;

/// Answers of a view, which never change, and the entries that this machine has prepared in their place.
#[derive(Default)]
pub(super) struct Originals {
    files: Option<Arc<dyn Viewed>>,
    /// Folder with the prepared entries, and their paths.
    prepared: PathBuf,
    prepared_paths: HashSet<PathBuf>,
    entries: HashMap<OsString, Option<Arc<Original>>>,
    listings: HashMap<PathBuf, Listing>,
}

/// Returns the number of the inode that programs see at a path. It is larger than those of a disk, and JavaScript can hold it.
pub(super) fn number_of(path: &Path) -> u64 {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(path.as_os_str());
    1 << 52 | hash >> 12
}

impl Originals {
    pub(super) fn new(files: Arc<dyn Viewed>, prepared: PathBuf, paths: Vec<PathBuf>) -> Originals {
        let prepared_paths = paths.into_iter().collect();
        Originals { files: Some(files), prepared, prepared_paths, ..Originals::default() }
    }

    fn files(&self) -> io::Result<&dyn Viewed> {
        self.files.as_deref().ok_or(io::ErrorKind::NotConnected.into())
    }

    pub(super) fn is_prepared(&self, path: &Path) -> bool {
        self.prepared_paths.contains(path)
    }

    fn prepared_place(&self, path: &Path) -> Option<PathBuf> {
        self.is_prepared(path).then(|| below(&self.prepared, path))
    }

    pub(super) fn entry(&mut self, path: &Path) -> io::Result<Option<Arc<Original>>> {
        if let Some(known) = self.entries.get(path.as_os_str()) {
            return Ok(known.clone());
        }
        let prepared = self.prepared_place(path);
        let found = match &prepared {
            Some(place) => Attributes::at(place),
            None => self.files()?.look(path)?,
        };
        let target = match (found.map(|found| found.form), prepared) {
            (Some(Form::Link), Some(place)) => Some(fs::read_link(place)?),
            (Some(Form::Link), None) => Some(self.files()?.target(path)?),
            _ => None,
        };
        let entry = found
            .map(|attributes| Arc::new(Original { number: number_of(path), attributes, target }));
        self.entries.insert(path.into(), entry.clone());
        Ok(entry)
    }

    /// Returns the entries of a folder, in the author's order.
    pub(super) fn listing(&mut self, folder: &Path) -> io::Result<Listing> {
        if let Some(known) = self.listings.get(folder) {
            return Ok(Arc::clone(known));
        }
        let prepared = self.prepared_place(folder);
        let is_authors = prepared.is_none()
            || self.files()?.look(folder)?.is_some_and(|found| found.form == Form::Folder);
        let mut all = if is_authors { self.files()?.list(folder)? } else { Vec::new() };
        if prepared.is_some() || folder.parent().is_none() {
            let place = below(&self.prepared, folder);
            all.retain(|(name, _)| !self.is_prepared(&folder.join(name)));
            let with_form =
                |name: OsString| Attributes::at(&place.join(&name)).map(|found| (name, found.form));
            all.extend(names(&place)?.into_iter().filter_map(with_form));
        }
        Ok(Arc::clone(self.listings.entry(folder.to_owned()).or_insert(all.into())))
    }

    /// Returns the hash of the content of a file, if that is known.
    pub(super) fn digest(&self, file: &Path) -> io::Result<Option<[u8; 32]>> {
        if self.is_prepared(file) { Ok(None) } else { self.files()?.digest(file) }
    }

    /// Returns `len` bytes of a file from the offset `at` on, or fewer at its end.
    pub(super) fn read(&self, file: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        let Some(place) = self.prepared_place(file) else {
            return self.files()?.read(file, at, len);
        };
        let file = File::open(place)?;
        let mut bytes = vec![0; file.metadata()?.len().saturating_sub(at).min(len.into()) as usize];
        file.read_exact_at(&mut bytes, at).map(|()| bytes)
    }
}
