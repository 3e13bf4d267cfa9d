//! Archive: many files in one blob, such as the data files of a job. It begins with the contents of
//! the files, one after another. The index of the files follows, and then the length of the index
//! in [`TAIL_BYTES`] bytes (little-endian). Outputs, trees and checkpoints have this form, each with an index of its own.

use std::io::{self, ErrorKind};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bounds::{self, Text};
use crate::wire::{decode, encode};

/// Length of the last field of an archive, in bytes.
pub const TAIL_BYTES: u64 = 8;
/// Maximum length of an encoded index, in bytes.
pub const INDEX_BYTES: usize = 32 << 20;

/// Path of a file in an archive, from the program's root folder on.
pub type ArchivePath = Text<{ bounds::PATH_BYTES }>;

/// File or empty folder in an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveEntry {
    /// Path of the file, for example `model/weights.bin`. The path of an empty folder ends with a
    /// slash.
    pub path: ArchivePath,
    /// Length of the file, in bytes.
    pub len: u64,
}

/// List of the files in an archive, in the order of their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index(
    #[serde(
        deserialize_with = "bounds::seq::<_, _, { bounds::DATA_FILES + bounds::CHANGED_FILES }>"
    )]
    pub Vec<ArchiveEntry>,
);

impl Index {
    /// Returns the end of the archive, which follows the contents of the files.
    #[must_use]
    pub fn to_end(&self) -> Vec<u8> {
        end_of(self)
    }

    /// Reads the index of an archive that has `len` bytes. `read` returns the bytes at an offset of
    /// the archive; its second argument is their number.
    ///
    /// # Errors
    /// Returns the error of `read`, or [`ErrorKind::InvalidData`] if the archive is malformed. The
    /// files must be as long as their contents together.
    pub fn read(len: u64, read: impl Fn(u64, u64) -> io::Result<Bytes>) -> io::Result<Index> {
        let (index, at): (Index, u64) = read_end(len, read)?;
        let contents = index.0.iter().try_fold(0_u64, |sum, entry| sum.checked_add(entry.len));
        let others = index
            .0
            .iter()
            .filter(|entry| !entry.path.as_str().starts_with(crate::as_here::CHANGED));
        if contents == Some(at) && others.count() <= bounds::DATA_FILES {
            Ok(index)
        } else {
            Err(malformed())
        }
    }
}

/// Returns the end of a blob with the index `index`.
pub fn end_of(index: &impl Serialize) -> Vec<u8> {
    let mut end = encode(index);
    end.extend((end.len() as u64).to_le_bytes());
    end
}

/// Reads the index at the end of a blob, and returns it with its offset. The arguments and errors are those of [`Index::read`].
pub fn read_end<T: DeserializeOwned>(
    len: u64,
    read: impl Fn(u64, u64) -> io::Result<Bytes>,
) -> io::Result<(T, u64)> {
    let end = len.checked_sub(TAIL_BYTES).ok_or_else(malformed)?;
    let index_len = read(end, TAIL_BYTES)?.first_chunk().copied().map(u64::from_le_bytes);
    let index_len = index_len.filter(|len| *len <= INDEX_BYTES as u64).ok_or_else(malformed)?;
    let at = end.checked_sub(index_len).ok_or_else(malformed)?;
    Ok((decode(&read(at, index_len)?, INDEX_BYTES).map_err(|_| malformed())?, at))
}

/// Returns the error for an archive that is malformed.
#[must_use]
pub fn malformed() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "a malformed archive")
}
