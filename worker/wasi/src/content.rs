//! Content of a file in memory. It is stored in blocks, and only written blocks take memory, so a
//! file can be much longer than the memory that it uses. Elsewhere, the file shows read-only data
//! of the job, or zeros.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::errno;
use crate::input::Input;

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
}

impl Content {
    /// Returns the content of a file that shows read-only data.
    pub(crate) fn of(data: Input) -> Content {
        let len = data.len();
        Content { len, data: Some(data), is_original: true, blocks: BTreeMap::new() }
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

    /// Returns the number of blocks in memory.
    pub(crate) fn blocks(&self) -> u64 {
        self.blocks.len() as u64
    }

    /// Reads bytes from offset `at` on, and returns their number. It is less than the length of
    /// `into` only at the end of the file.
    pub(crate) fn read(&self, into: &mut [u8], at: u64) -> Result<usize, i32> {
        let left = usize::try_from(self.len.saturating_sub(at)).unwrap_or(usize::MAX);
        let len = into.len().min(left);
        if len == 0 {
            return Ok(0);
        }
        let (into, end) = (&mut into[..len], at + len as u64);
        read_data(self.data.as_ref(), into, at)?;
        let block_bytes = BLOCK_BYTES as u64;
        for (number, block) in self.blocks.range(at / block_bytes..end.div_ceil(block_bytes)) {
            let start = number * block_bytes;
            let (from, to) = (at.max(start), end.min(start + block_bytes));
            let range = |offset| (from - offset) as usize..(to - offset) as usize;
            into[range(at)].copy_from_slice(&block[range(start)]);
        }
        Ok(len)
    }

    /// Writes bytes from offset `at` on, and returns their number. It is less than the length of
    /// `bytes` if more than `room` new blocks would be necessary.
    pub(crate) fn write(&mut self, bytes: &[u8], at: u64, mut room: u64) -> Result<usize, i32> {
        let end = at.checked_add(bytes.len() as u64);
        end.filter(|end| *end <= FILE_BYTES).ok_or(errno::FBIG)?;
        let mut written = 0;
        while written < bytes.len() {
            let position = at + written as u64;
            let number = position / BLOCK_BYTES as u64;
            let start = (position % BLOCK_BYTES as u64) as usize;
            let block = match self.blocks.entry(number) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(_) if room == 0 && written == 0 => return Err(errno::NOSPC),
                Entry::Vacant(_) if room == 0 => break,
                Entry::Vacant(entry) => {
                    let mut block = Box::new([0; BLOCK_BYTES]);
                    read_data(self.data.as_ref(), &mut *block, number * BLOCK_BYTES as u64)?;
                    room -= 1;
                    entry.insert(block)
                }
            };
            let len = (BLOCK_BYTES - start).min(bytes.len() - written);
            block[start..start + len].copy_from_slice(&bytes[written..written + len]);
            self.len = self.len.max(position + len as u64);
            written += len;
        }
        self.is_original &= written == 0;
        Ok(written)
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
