//! Gives host functions access to the memory of a WebAssembly program. No pointer reaches anything
//! outside.

/// Maximum amount of a program's memory requested as large pages, in bytes. Each guest reserves
/// this much, unless the process has little address space.
const ADVISED_BYTES: usize = 1 << 30;

/// Linear memory of a running WebAssembly program.
pub(super) struct Memory<'a>(pub(super) &'a mut [u8]);

/// Requests large pages for the memory of a WebAssembly program. They save page faults and address
/// lookups. The result of a program does not depend on the answer.
pub(crate) fn in_large_pages(memory: &wasmtime::Memory, store: impl wasmtime::AsContext) {
    essaim_os::memory::prefer_large_pages(memory.data_ptr(store), ADVISED_BYTES);
}

impl Memory<'_> {
    /// Returns `len` bytes of the program's memory, starting at address `at`. Traps if the range is
    /// out of bounds.
    pub(super) fn bytes(&self, at: u32, len: u32) -> wasmtime::Result<&[u8]> {
        let rest = self.0.get(at as usize..).and_then(|rest| rest.get(..len as usize));
        rest.ok_or_else(out_of_bounds)
    }

    /// Returns `len` bytes of the program's memory for writing, starting at address `at`. Traps if
    /// the range is out of bounds.
    pub(super) fn slice(&mut self, at: u32, len: u32) -> wasmtime::Result<&mut [u8]> {
        let rest = self.0.get_mut(at as usize..).and_then(|rest| rest.get_mut(..len as usize));
        rest.ok_or_else(out_of_bounds)
    }

    pub(super) fn read<const N: usize>(&self, at: u32) -> wasmtime::Result<[u8; N]> {
        let bytes = self.0.get(at as usize..).and_then(|rest| rest.first_chunk());
        bytes.copied().ok_or_else(out_of_bounds)
    }

    pub(super) fn u32(&self, at: u32) -> wasmtime::Result<u32> {
        self.read(at).map(u32::from_le_bytes)
    }

    pub(super) fn write(&mut self, at: u32, bytes: &[u8]) -> wasmtime::Result<()> {
        // The longest write is that of a program's arguments, which have a bounded length.
        self.slice(at, bytes.len() as u32)?.copy_from_slice(bytes);
        Ok(())
    }
}

fn out_of_bounds() -> wasmtime::Error {
    wasmtime::Error::msg("a pointer out of bounds")
}
