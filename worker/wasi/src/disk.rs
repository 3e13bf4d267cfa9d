//! Inputs and data in files of the operating system.

use std::any::Any;
use std::fs::File;
use std::io;
use std::sync::Arc;

use essaim_jobs::MountKind;
use essaim_os::file::{AtOffset, copy_range, hand_on};

use crate::given::DataFile;
use crate::input::{Handle, Input, Readable};
use crate::spill::Writable;

impl Readable for File {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        AtOffset::read_at(self, into, at)
    }
}

impl Writable for File {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }
}

impl Input {
    /// Returns the file of the operating system that contains the input, and the input's offset in it.
    #[must_use]
    pub fn place(&self) -> Option<(&File, u64)> {
        self.stretch().and_then(|stretch| Some((stretch.file.file()?, stretch.offset)))
    }

    /// Appends the input to a file. Where the system can, the bytes do not pass through this process.
    ///
    /// # Errors
    /// Returns the system's error, also if the input has become shorter.
    pub fn copy_to(&self, to: &File) -> io::Result<()> {
        let copy = if self.stretch().is_some_and(|stretch| stretch.is_fetched) {
            hand_on
        } else {
            copy_range
        };
        let copied = self.place().map_or(0, |(from, at)| copy(from, at, to, self.len()));
        self.part(copied, u64::MAX).write_to(to)
    }
}

impl Handle {
    /// Returns the file of the operating system, if the handle has one.
    #[must_use]
    pub fn file(&self) -> Option<&File> {
        (self.0.as_deref()? as &dyn Any).downcast_ref()
    }

    /// Returns the same file as [`Handle::file`], to keep it.
    #[must_use]
    pub fn into_file(self) -> Option<Arc<File>> {
        (self.0? as Arc<dyn Any + Send + Sync>).downcast().ok()
    }
}

impl DataFile {
    /// Creates a data file from an open file that will no longer change.
    ///
    /// # Errors
    /// Returns an error if the length of the file is unknown.
    pub fn of(kind: MountKind, file: Arc<File>) -> io::Result<DataFile> {
        Ok(DataFile { kind, len: file.metadata()?.len(), file: Handle::new(file) })
    }
}
