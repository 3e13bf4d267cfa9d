//! Content of a file. It is stored in blocks, and only written blocks take memory, so a file can be
//! much longer than the memory that it uses. Elsewhere, the file shows read-only data of the job, or
//! zeros. If the chunk has a disk, extents there take the place of many blocks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use crate::errno;
use crate::input::Input;
use crate::spill::{EXTENT_BYTES, EXTENT_MEMORY, Extent, Spill};

/// Length of a block, in bytes.
pub(crate) const BLOCK_BYTES: usize = 4_096;
/// Maximum length of a file, in bytes. Offsets are signed in WASI.
pub(crate) const FILE_BYTES: u64 = i64::MAX as u64;

/// Content of a file.
#[derive(Debug, Clone, Default)]
pub(crate) struct Content {
    /// Length of the file, in bytes.
    len: u64,
    /// Read-only data at the beginning of the file, where no block was written.
    data: Option<Input>,
    /// True if the file is read-only data that nobody has changed or renamed.
    is_original: bool,
    /// Written blocks by number. Bytes behind the end of the file are 0.
    blocks: BTreeMap<u64, Box<[u8; BLOCK_BYTES]>>,
    /// Written extents by number. They hide the data, and no block is where one is. Only contents
    /// without any are cloned.
    extents: BTreeMap<u64, Extent>,
}

/// Space for what a write adds to a file.
#[derive(Clone, Copy)]
pub(crate) struct Room<'a> {
    /// Memory that is left, in bytes.
    pub(crate) bytes: u64,
    /// Disk that takes what is written now, unless memory does.
    pub(crate) disk: Option<&'a Arc<Spill>>,
}

impl Content {
    /// Returns the content of a file that shows read-only data.
    pub(crate) fn of(data: Input) -> Content {
        let len = data.len();
        Content { len, data: Some(data), is_original: true, ..Content::default() }
    }

    /// True if the file is read-only data that nobody has changed or renamed.
    pub(crate) fn is_original(&self) -> bool {
        self.is_original
    }

    /// Makes a file with another name count as changed.
    pub(crate) fn rename(&mut self) {
        self.is_original = false;
    }

    /// Returns the length of the file, in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the memory of all that was written, in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.blocks.len() * BLOCK_BYTES) as u64 + self.extents.len() as u64 * EXTENT_MEMORY
    }

    /// Reads bytes from offset `at` on, and returns their number. It is less than the length of
    /// `into` only at the end of the file.
    pub(crate) fn read(&self, into: &mut [u8], at: u64) -> Result<usize, i32> {
        let left = usize::try_from(self.len.saturating_sub(at)).unwrap_or(usize::MAX);
        let len = into.len().min(left);
        if len == 0 {
            return Ok(0);
        }
        let into = &mut into[..len];
        let end = at + len as u64;
        read_data(self.data.as_ref(), into, at)?;
        // Returns the range of `into` that a part of the file covers, and its offset in the part.
        let overlap = |number: u64, bytes: u64| {
            let from = at.max(number * bytes);
            let to = end.min((number + 1) * bytes);
            ((from - at) as usize..(to - at) as usize, from - number * bytes)
        };
        let block_bytes = BLOCK_BYTES as u64;
        for (number, block) in self.blocks.range(at / block_bytes..end.div_ceil(block_bytes)) {
            let (range, start) = overlap(*number, block_bytes);
            into[range.clone()].copy_from_slice(&block[start as usize..][..range.len()]);
        }
        for (number, extent) in self.extents.range(at / EXTENT_BYTES..end.div_ceil(EXTENT_BYTES)) {
            let (range, start) = overlap(*number, EXTENT_BYTES);
            extent.read(&mut into[range], start)?;
        }
        Ok(len)
    }

    /// Writes bytes from offset `at` on, and returns their number. It is less than the length of
    /// `bytes` if more memory would be necessary than there is room.
    pub(crate) fn write(&mut self, bytes: &[u8], at: u64, room: Room<'_>) -> Result<usize, i32> {
        let end = at.checked_add(bytes.len() as u64);
        end.filter(|end| *end <= FILE_BYTES).ok_or(errno::FBIG)?;
        let most = self.memory_bytes().saturating_add(room.bytes);
        let mut written = 0;
        while written < bytes.len() {
            let position = at + written as u64;
            let room = Room { bytes: most.saturating_sub(self.memory_bytes()), ..room };
            match self.write_part(&bytes[written..], position, room) {
                Ok(len) => written += len,
                Err(errno::NOSPC) if written > 0 => break,
                Err(error) => return Err(error),
            }
            self.len = self.len.max(at + written as u64);
            self.is_original = false;
        }
        Ok(written)
    }

    /// Writes as many bytes as belong to one block or extent, and returns their number.
    fn write_part(&mut self, bytes: &[u8], at: u64, room: Room<'_>) -> Result<usize, i32> {
        let number = at / EXTENT_BYTES;
        let start = at % EXTENT_BYTES;
        if let Some(disk) = room.disk
            && !self.extents.contains_key(&number)
        {
            (room.bytes >= EXTENT_MEMORY).then_some(()).ok_or(errno::NOSPC)?;
            let first = number * EXTENT_BYTES;
            let mut content = vec![0; self.len.saturating_sub(first).min(EXTENT_BYTES) as usize];
            self.read(&mut content, first)?;
            self.extents.entry(number).or_insert(disk.extent()?).write(&content, 0)?;
            let blocks = first / BLOCK_BYTES as u64..(first + EXTENT_BYTES) / BLOCK_BYTES as u64;
            self.blocks.extract_if(blocks, |_, _| true).for_each(drop);
        }
        if let Some(extent) = self.extents.get_mut(&number) {
            let len = ((EXTENT_BYTES - start) as usize).min(bytes.len());
            return extent.write(&bytes[..len], start).map(|()| len);
        }
        let number = at / BLOCK_BYTES as u64;
        let start = (at % BLOCK_BYTES as u64) as usize;
        let block = match self.blocks.entry(number) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if room.bytes < BLOCK_BYTES as u64 => return Err(errno::NOSPC),
            Entry::Vacant(entry) => {
                let mut block = Box::new([0; BLOCK_BYTES]);
                read_data(self.data.as_ref(), &mut *block, number * BLOCK_BYTES as u64)?;
                entry.insert(block)
            }
        };
        let len = (BLOCK_BYTES - start).min(bytes.len());
        block[start..start + len].copy_from_slice(&bytes[..len]);
        Ok(len)
    }

    /// Cuts the file off, or extends it by zeros that take no memory.
    pub(crate) fn set_len(&mut self, len: u64) -> Result<(), i32> {
        if len > FILE_BYTES {
            return Err(errno::FBIG);
        }
        self.is_original &= len == self.len;
        if len < self.len {
            self.data = self.data.take().map(|data| data.part(0, len));
            drop(self.blocks.split_off(&len.div_ceil(BLOCK_BYTES as u64)));
            if let Some(block) = self.blocks.get_mut(&(len / BLOCK_BYTES as u64)) {
                block[(len % BLOCK_BYTES as u64) as usize..].fill(0);
            }
            drop(self.extents.split_off(&len.div_ceil(EXTENT_BYTES)));
            if let Some(extent) = self.extents.get_mut(&(len / EXTENT_BYTES)) {
                extent.len = extent.len.min(len % EXTENT_BYTES);
            }
        }
        self.len = len;
        Ok(())
    }
}

/// Fills a buffer with the read-only data of a file from offset `at` on, and with zeros behind its
/// end.
fn read_data(data: Option<&Input>, into: &mut [u8], at: u64) -> Result<(), i32> {
    let mut filled = 0;
    if let Some(data) = data {
        while filled < into.len() {
            match data.read_at(&mut into[filled..], at + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(_) => return Err(errno::IO),
            }
        }
    }
    into[filled..].fill(0);
    Ok(())
}

#[cfg(all(test, feature = "disk"))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use proptest::prelude::*;

    use super::*;

    const SPAN: u64 = 3 * EXTENT_BYTES;

    proptest! {
        /// Each step is a write of some bytes, to memory or to the disk, or else a new length.
        #[test]
        fn a_content_has_the_same_bytes_in_memory_and_on_a_disk(
            steps in prop::collection::vec((0..SPAN, 0..EXTENT_BYTES as usize, 0..4_u8), 0..12),
        ) {
            let disk = Arc::new(Spill::new(Arc::new(|| Ok((Arc::new(tempfile::tempfile()?), 1 << 30)))));
            let mut model = vec![255; SPAN as usize / 2];
            let mut content = Content::of(model.clone().into());
            for (byte, (at, len, kind)) in (1..).zip(steps) {
                if kind == 0 {
                    content.set_len(at).unwrap();
                    model.resize(at as usize, 0);
                } else if len > 0 {
                    let room = Room { bytes: u64::MAX, disk: (kind > 1).then_some(&disk) };
                    prop_assert_eq!(content.write(&vec![byte; len], at, room), Ok(len));
                    model.resize(model.len().max(at as usize + len), 0);
                    model[at as usize..][..len].fill(byte);
                }
                let mut read = vec![7; model.len() + 1];
                prop_assert_eq!(content.read(&mut read, 0), Ok(model.len()));
                prop_assert!(read[..model.len()] == model);
            }
        }
    }
}
