//! File on a disk that takes the contents of a program's files once they are too large for memory.
//! It consists of extents, each of which belongs to one place in one of the program's files.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use crate::errno;
use crate::input::Readable;

/// Length of an extent, in bytes.
pub(crate) const EXTENT_BYTES: u64 = 256 << 10;
/// Memory that counts for each extent, in bytes.
pub(crate) const EXTENT_MEMORY: u64 = 128;

/// File that can be written at any offset.
pub trait Writable: Readable {
    /// Writes all bytes, starting at offset `at`.
    ///
    /// # Errors
    /// Returns an error if this machine cannot write the file.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
}

/// Function that returns a file with any content, and the most bytes that it may get.
pub type Disk = Arc<dyn Fn() -> io::Result<(Arc<dyn Writable>, u64)> + Send + Sync>;

/// Space on a disk for the files of one running program.
pub(crate) struct Spill {
    disk: Disk,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// File and its maximum length, once the first extent was needed.
    file: Option<(Arc<dyn Writable>, u64)>,
    /// Offset behind the last extent.
    end: u64,
    /// Offsets of the extents that were given back.
    free: Vec<u64>,
    /// First error of the disk. The program must not go on then: elsewhere, it would not meet it.
    error: Option<io::Error>,
}

impl fmt::Debug for Spill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spill")
    }
}

impl Spill {
    pub(crate) fn new(disk: Disk) -> Spill {
        Spill { disk, state: Mutex::default() }
    }

    /// True if anything was written to the disk.
    pub(crate) fn is_used(&self) -> bool {
        self.state().file.is_some()
    }

    /// Returns the error that the disk has given since the last call.
    pub(crate) fn take_error(&self) -> Option<io::Error> {
        self.state().error.take()
    }

    /// Returns an extent of zeros.
    pub(crate) fn extent(self: &Arc<Spill>) -> Result<Extent, i32> {
        let mut state = self.state();
        let opened = state.file.clone().map_or_else(|| (self.disk)(), Ok);
        let (file, most) = state.note(opened)?;
        state.file = Some((Arc::clone(&file), most));
        let offset = match state.free.pop() {
            Some(offset) => offset,
            None if state.end + EXTENT_BYTES <= most => {
                state.end += EXTENT_BYTES;
                state.end - EXTENT_BYTES
            }
            None => {
                let message = format!("the program's files have more than {most} bytes");
                return state.note(Err(io::Error::new(io::ErrorKind::StorageFull, message)));
            }
        };
        Ok(Extent {
            place: Arc::new(ExtentSpace { spill: Arc::clone(self), file, offset }),
            len: 0,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn note<T>(&mut self, result: io::Result<T>) -> Result<T, i32> {
        result.map_err(|error| {
            self.error.get_or_insert(error);
            errno::IO
        })
    }
}

/// Part of a file's content on the disk.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    place: Arc<ExtentSpace>,
    /// Number of the first bytes that were written. The others are zeros, whatever the disk has.
    pub(crate) len: u64,
}

/// Space of an extent, which is used again once it is dropped.
#[derive(Debug)]
struct ExtentSpace {
    spill: Arc<Spill>,
    file: Arc<dyn Writable>,
    offset: u64,
}

impl Extent {
    pub(crate) fn write(&mut self, bytes: &[u8], at: u64) -> Result<(), i32> {
        let ExtentSpace { spill, file, offset } = &*self.place;
        let gap = vec![0; at.saturating_sub(self.len) as usize];
        let written = file.write_at(&gap, offset + self.len);
        let written = written.and_then(|()| file.write_at(bytes, offset + at));
        self.len = self.len.max(at + bytes.len() as u64);
        written.or_else(|error| spill.state().note(Err(error)))
    }

    pub(crate) fn read(&self, into: &mut [u8], mut at: u64) -> Result<(), i32> {
        let ExtentSpace { spill, file, offset } = &*self.place;
        let written = (self.len.saturating_sub(at) as usize).min(into.len());
        let (mut into, zeros) = into.split_at_mut(written);
        zeros.fill(0);
        while !into.is_empty() {
            match file.read_at(into, offset + at) {
                Ok(0) => return spill.state().note(Err(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => {
                    into = &mut into[read..];
                    at += read as u64;
                }
                Err(error) => return spill.state().note(Err(error)),
            }
        }
        Ok(())
    }
}

impl Drop for ExtentSpace {
    fn drop(&mut self) {
        self.spill.state().free.push(self.offset);
    }
}
