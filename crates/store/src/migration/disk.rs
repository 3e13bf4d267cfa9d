//! Writes of a conversion. Each is safe on the disk when it returns, and tests can cut the power before each of its parts.

use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_base::private_files;
use essaim_os::file::{AtOffset, remove_folder, sync, sync_open};

use crate::layout::unless_missing;

/// Disk of a home that is being converted.
pub(crate) struct Disk {
    /// Function that is called before each write, which fails with it.
    power: Box<dyn FnMut() -> io::Result<()>>,
}

impl Default for Disk {
    fn default() -> Disk {
        Disk::powered_by(|| Ok(()))
    }
}

impl Disk {
    pub(crate) fn powered_by(power: impl FnMut() -> io::Result<()> + 'static) -> Disk {
        Disk { power: Box::new(power) }
    }

    /// Runs a write that this type has no method for.
    pub(super) fn write<T, E: From<io::Error>>(
        &mut self,
        write: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        (self.power)()?;
        write()
    }

    /// Creates or replaces a file as a whole.
    pub(super) fn replace(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write(|| private_files::replace(path, bytes))?;
        self.sync_name(path)
    }

    /// Writes into an existing file.
    pub(super) fn write_at(&mut self, path: &Path, bytes: &[u8], offset: u64) -> io::Result<()> {
        let file = private_files::options().open(path)?;
        self.write(|| file.write_all_at(bytes, offset))?;
        self.write(|| sync_open(&file))
    }

    /// Creates a hidden folder in `parent`.
    pub(super) fn draft(&mut self, parent: &Path) -> io::Result<PathBuf> {
        self.write(|| Ok(private_files::temporary_folder(parent, ".draft-")?.keep()))
    }

    /// Gives a file a second name.
    pub(super) fn link(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.write(|| private_files::link(from, to))?;
        private_files::restrict(to);
        self.write(|| sync(to))?;
        self.sync_name(to)
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.write(|| fs::rename(from, to))?;
        self.sync_name(to)
    }

    /// Deletes a file or a folder, if there is one. It may return after a loss of power.
    pub(super) fn delete(&mut self, path: &Path) -> io::Result<()> {
        match path.symlink_metadata() {
            Ok(about) if about.is_dir() => self.write(|| remove_folder(path)),
            Ok(_) => self.write(|| fs::remove_file(path)),
            Err(error) => unless_missing(Err(error)),
        }
    }

    fn sync_name(&mut self, path: &Path) -> io::Result<()> {
        self.write(|| path.parent().map_or(Ok(()), sync))
    }
}
