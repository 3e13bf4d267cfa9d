//! Data read by a worker from memory or from part of a file. It is the input of a chunk, or a
//! program. A file costs no memory, neither in the node nor in a sandbox process, which receives
//! the open file.

use std::any::Any;
use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Maximum number of bytes read from a file at once.
const PIECE: usize = 64 << 10;

/// Input data in memory or in a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// Input data in memory.
    Bytes(Bytes),
    /// Input data in a file.
    File(Stretch),
}

/// Byte range of a read-only file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    /// Open file that contains the input data. Serialization omits the file, which crosses to
    /// another process separately.
    #[serde(skip)]
    pub file: Handle,
    pub(crate) offset: u64,
    len: u64,
    /// True if the bytes have come to this machine for this one reader.
    pub is_fetched: bool,
    /// Resource held until the last clone of the file range is dropped.
    #[serde(skip)]
    held: Held,
}

/// Content of a file that no longer changes.
pub trait Readable: Any + fmt::Debug + Send + Sync {
    /// Reads bytes, starting at offset `at`. Returns 0 at the end.
    ///
    /// # Errors
    /// Returns an error if this machine cannot read the file.
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize>;
}

/// Handle of an open file. Empty after serialization, as the file crosses to another process
/// separately.
#[derive(Debug, Clone, Default)]
pub struct Handle(pub(crate) Option<Arc<dyn Readable>>);

impl PartialEq for Handle {
    fn eq(&self, other: &Handle) -> bool {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (None, None) => true,
            _ => false,
        }
    }
}

impl Eq for Handle {}

impl Handle {
    /// Creates the handle of a file.
    pub fn new(file: Arc<impl Readable>) -> Handle {
        Handle(Some(file))
    }

    /// Reads bytes from the file, starting at offset `at`. Returns 0 at the end.
    pub fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.as_ref().ok_or(io::ErrorKind::NotFound)?.read_at(into, at)
    }
}

/// Resource of the node that is held while a file range or a chunk is in use, such as disk space. Equality ignores it.
#[derive(Clone, Default)]
pub struct Held(pub Option<Arc<dyn Any + Send + Sync>>);

impl PartialEq for Held {
    fn eq(&self, _: &Held) -> bool {
        true
    }
}

impl Eq for Held {}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "held" } else { "nothing held" })
    }
}

impl Stretch {
    /// Creates a range of `len` bytes in `file`, starting at `offset`. `held` is dropped with the
    /// last clone.
    #[must_use]
    pub fn new(
        file: Arc<impl Readable>,
        offset: u64,
        len: u64,
        held: Option<Arc<dyn Any + Send + Sync>>,
    ) -> Stretch {
        Stretch { file: Handle::new(file), offset, len, is_fetched: false, held: Held(held) }
    }

    /// Creates a range of the first `len` bytes of a file.
    pub fn of(file: Handle, len: u64) -> Stretch {
        Stretch { file, offset: 0, len, is_fetched: false, held: Held::default() }
    }

    /// Returns a part of this file range that begins at offset `at`. The part has `len` bytes, or
    /// fewer if the range ends before.
    pub fn part(&self, at: u64, len: u64) -> Stretch {
        let at = at.min(self.len);
        Stretch { offset: self.offset + at, len: len.min(self.len - at), ..self.clone() }
    }

    /// Returns the number of bytes from offset `at` to the end of the file range.
    pub(crate) fn left(&self, at: u64) -> u64 {
        self.len.saturating_sub(at)
    }

    /// Reads bytes from the file range, starting at offset `at`. Returns 0 at the end.
    ///
    /// # Errors
    /// Returns the system's error, or [`io::ErrorKind::UnexpectedEof`] if the file has become
    /// shorter.
    pub fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let wanted = into.len().min(usize::try_from(self.left(at)).unwrap_or(usize::MAX));
        if wanted == 0 {
            return Ok(0);
        }
        match self.file.read_at(&mut into[..wanted], self.offset + at)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            read => Ok(read),
        }
    }
}

impl Input {
    /// Returns the length of the input, in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        match self {
            Input::Bytes(bytes) => bytes.len() as u64,
            Input::File(stretch) => stretch.len,
        }
    }

    /// True if the input is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a part of the input that begins at offset `at`. The part has `len` bytes, or fewer
    /// if the input ends before.
    pub fn part(&self, at: u64, len: u64) -> Input {
        match self {
            Input::Bytes(bytes) => {
                let offset = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
                Input::Bytes(bytes.slice(offset(at)..offset(at.saturating_add(len))))
            }
            Input::File(stretch) => Input::File(stretch.part(at, len)),
        }
    }

    /// Returns the file range that contains the input, or `None` if the input is in memory.
    pub fn stretch(&self) -> Option<&Stretch> {
        match self {
            Input::Bytes(_) => None,
            Input::File(stretch) => Some(stretch),
        }
    }

    /// Reads bytes from the input, starting at offset `at`. Returns 0 at the end.
    ///
    /// # Errors
    /// Returns the errors of [`Stretch::read_at`].
    pub fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        match self {
            Input::Bytes(bytes) => {
                let rest = usize::try_from(at).ok().and_then(|at| bytes.get(at..));
                let rest = rest.unwrap_or_default();
                let read = rest.len().min(into.len());
                into[..read].copy_from_slice(&rest[..read]);
                Ok(read)
            }
            Input::File(stretch) => stretch.read_at(into, at),
        }
    }

    /// Writes the whole input to `to`.
    pub fn write_to(&self, mut to: impl Write) -> io::Result<()> {
        match self {
            Input::Bytes(bytes) => to.write_all(bytes),
            Input::File(stretch) => {
                let mut reader = BufReader::with_capacity(PIECE, Reader { stretch, at: 0 });
                io::copy(&mut reader, &mut to).map(drop)
            }
        }
    }

    /// Returns the whole input as bytes.
    pub fn bytes(&self) -> io::Result<Bytes> {
        match self {
            Input::Bytes(bytes) => Ok(bytes.clone()),
            Input::File(_) => {
                let mut bytes = Vec::new();
                self.write_to(&mut bytes)?;
                Ok(bytes.into())
            }
        }
    }
}

impl<T: Into<Bytes>> From<T> for Input {
    fn from(bytes: T) -> Input {
        Input::Bytes(bytes.into())
    }
}

struct Reader<'a> {
    stretch: &'a Stretch,
    at: u64,
}

impl Read for Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.stretch.read_at(into, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stretch_is_read_to_its_end_and_no_further_and_one_that_has_become_shorter_is_no_input() {
        let file = tempfile::tempfile().unwrap();
        let mut to = &file;
        to.write_all(b"before, the input, after").unwrap();
        let file = Arc::new(file);
        let input = Input::File(Stretch::new(Arc::clone(&file), 8, 9, None));
        assert_eq!(input.bytes().unwrap(), "the input");
        file.set_len(12).unwrap();
        assert_eq!(input.bytes().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
