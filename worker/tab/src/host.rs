//! Functions that JavaScript provides (`cli/src/invite/page/runner.js`). They only copy bytes.

use std::borrow::Cow;
use std::io;

use essaim_wasi::{Breach, Memory, PAGE_BYTES, Readable};

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Returns the number of pages in the program's memory.
    safe fn memory_pages() -> u32;
    /// Lets the program's memory grow to at least `len` bytes.
    pub(crate) safe fn grow_memory(len: u32);
    fn read_memory(at: u32, into: *mut u8, len: usize);
    fn write_memory(at: u32, from: *const u8, len: usize);
    fn read_data(number: u32, at: f64, into: *mut u8, len: usize);
    fn read_message(into: *mut u8, len: usize);
    fn write_output(from: *const u8, len: usize);
}

/// Returns the first `len` bytes of the message that the Web Worker is handling.
pub(crate) fn message(len: u32) -> Vec<u8> {
    let mut bytes = vec![0; len as usize];
    // SAFETY: JavaScript writes only to the given range.
    unsafe { read_message(bytes.as_mut_ptr(), bytes.len()) };
    bytes
}

/// Passes the output of a chunk to the Web Worker.
pub(crate) fn deliver(output: &[u8]) {
    // SAFETY: JavaScript copies the given range before it returns.
    unsafe { write_output(output.as_ptr(), output.len()) };
}

/// Memory of the running program.
#[derive(Default)]
pub(crate) struct ProgramMemory {
    /// Length of the memory when it was last measured, in bytes.
    pub(crate) len: u64,
    /// Bytes on their way to the memory.
    buffer: Vec<u8>,
}

impl ProgramMemory {
    /// Updates the length of the memory, and returns the previous one.
    pub(crate) fn measure(&mut self) -> u64 {
        std::mem::replace(&mut self.len, u64::from(memory_pages()) * PAGE_BYTES)
    }

    fn check(&self, at: u32, len: u32) -> Result<(), Breach> {
        (u64::from(at) + u64::from(len) <= self.len).then_some(()).ok_or(Breach::Pointer)
    }
}

impl Memory for ProgramMemory {
    fn bytes(&self, at: u32, len: u32) -> Result<Cow<'_, [u8]>, Breach> {
        self.check(at, len)?;
        let mut bytes = vec![0; len as usize];
        // SAFETY: JavaScript writes only to the given range.
        unsafe { read_memory(at, bytes.as_mut_ptr(), bytes.len()) };
        Ok(bytes.into())
    }

    fn fill(
        &mut self,
        at: u32,
        len: u32,
        fill: impl FnOnce(&mut [u8]) -> Result<Result<usize, i32>, Breach>,
    ) -> Result<Result<usize, i32>, Breach> {
        self.check(at, len)?;
        self.buffer.resize(self.buffer.len().max(len as usize), 0);
        let buffer = &mut self.buffer[..len as usize];
        let written = fill(buffer)?;
        let bytes = &buffer[..written.unwrap_or(0)];
        // SAFETY: JavaScript copies the given range before it returns.
        unsafe { write_memory(at, bytes.as_ptr(), bytes.len()) };
        Ok(written)
    }
}

/// Data file of the job, which the page has downloaded.
#[derive(Debug)]
pub(crate) struct Data {
    /// Position of the file among those of the job.
    pub(crate) number: u32,
    pub(crate) len: u64,
}

impl Readable for Data {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let len = self.len.saturating_sub(at).min(into.len() as u64) as usize;
        // SAFETY: JavaScript writes only to the given range.
        unsafe { read_data(self.number, at as f64, into.as_mut_ptr(), len) };
        Ok(len)
    }
}
