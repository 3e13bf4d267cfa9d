//! Gives the functions of WASI access to the memory of a program. No address reaches anything
//! outside.

use std::borrow::Cow;

use crate::error::Breach;

/// Length of a page of WebAssembly memory, in bytes. It is a multiple of the system's page length.
pub const PAGE_BYTES: u64 = 64 << 10;

/// Linear memory of a running WebAssembly program. It need not be in the address space of this code.
/// Each function fails with [`Breach::Pointer`] if its range is out of bounds.
pub trait Memory {
    /// Returns `len` bytes, starting at address `at`.
    fn bytes(&self, at: u32, len: u32) -> Result<Cow<'_, [u8]>, Breach>;

    /// Lets `fill` write to a buffer of `len` bytes at address `at`, and returns what `fill` does.
    /// `fill` returns the number of bytes that it has written to the beginning of the buffer, or an
    /// error number. It must not read the buffer.
    fn fill(
        &mut self,
        at: u32,
        len: u32,
        fill: impl FnOnce(&mut [u8]) -> Result<Result<usize, i32>, Breach>,
    ) -> Result<Result<usize, i32>, Breach>;

    /// Returns `N` bytes, starting at address `at`.
    fn read<const N: usize>(&self, at: u32) -> Result<[u8; N], Breach> {
        self.bytes(at, N as u32)?.first_chunk().copied().ok_or(Breach::Pointer)
    }

    /// Returns the number at address `at`.
    fn u32(&self, at: u32) -> Result<u32, Breach> {
        self.read(at).map(u32::from_le_bytes)
    }

    /// Writes bytes, starting at address `at`.
    fn write(&mut self, at: u32, bytes: &[u8]) -> Result<(), Breach> {
        let copy = |into: &mut [u8]| {
            into.copy_from_slice(bytes);
            Ok(Ok(bytes.len()))
        };
        // The longest write is that of a program's arguments, which have a bounded length.
        self.fill(at, bytes.len() as u32, copy).map(drop)
    }
}

impl Memory for &mut [u8] {
    #[inline]
    fn bytes(&self, at: u32, len: u32) -> Result<Cow<'_, [u8]>, Breach> {
        let range = self.get(at as usize..).and_then(|rest| rest.get(..len as usize));
        range.map(Cow::Borrowed).ok_or(Breach::Pointer)
    }

    fn fill(
        &mut self,
        at: u32,
        len: u32,
        fill: impl FnOnce(&mut [u8]) -> Result<Result<usize, i32>, Breach>,
    ) -> Result<Result<usize, i32>, Breach> {
        let range = self.get_mut(at as usize..).and_then(|rest| rest.get_mut(..len as usize));
        fill(range.ok_or(Breach::Pointer)?)
    }
}
