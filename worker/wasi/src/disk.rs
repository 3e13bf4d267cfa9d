//! Inputs and data in files of the operating system.

use std::any::Any;
use std::fs::File;
use std::io;
use std::sync::Arc;

use essaim_os::file::AtOffset;

use crate::data::DataFile;
use crate::input::{Handle, Readable};

impl Readable for File {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        AtOffset::read_at(self, into, at)
    }
}

impl Handle {
    /// Returns the file of the operating system, if the handle has one.
    #[must_use]
    pub fn file(&self) -> Option<&File> {
        (self.0.as_deref()? as &dyn Any).downcast_ref()
    }
}

impl DataFile {
    /// Creates a data file from an open file that will no longer change.
    ///
    /// # Errors
    /// Returns an error if the length of the file is unknown.
    pub fn of(name: String, file: Arc<File>) -> io::Result<DataFile> {
        Ok(DataFile { name, len: file.metadata()?.len(), file: Handle::new(file) })
    }
}
