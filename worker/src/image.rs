//! Memory image from which a program starts, such as that of an interpreter that has imported its
//! libraries. The program's code is compiled once for all of its images.
//!
//! A program asks for an image by exporting its memory as [`EXPORT`]. The image is the job's data
//! file [`Data::image`], which contains the memory from address 0 on. The file is mapped copy-on-write: a
//! chunk pays only for the pages that it uses, and no other chunk sees its changes. On Windows, each
//! chunk gets a copy.

use std::io;

use essaim_os::memory::replace_pages;
use essaim_wasi::{Breach, Data, DataFile, PAGE_BYTES};
use wasmparser::{Parser, Payload};
use wasmtime::{Instance, Memory, Store};

use crate::error::ProgramError;
use crate::limits::Hosted;

/// Name under which a program exports the memory that begins with an image.
const EXPORT: &str = "essaim_image";

/// Checks that a valid module does not have both an image and data of its own. The engine reuses
/// the pages with a module's data for the next instance, and an image would remove them.
///
/// # Errors
/// Returns [`ProgramError::Compile`] otherwise.
pub(crate) fn check(binary: &[u8]) -> Result<(), ProgramError> {
    let mut has_image = false;
    for payload in Parser::new(0).parse_all(binary).flatten() {
        match payload {
            Payload::ExportSection(all) => {
                has_image = all.into_iter().flatten().any(|export| export.name == EXPORT);
            }
            // The exports precede the code and the data.
            Payload::CodeSectionStart { .. } if !has_image => break,
            Payload::DataSection(all) if has_image && all.count() > 0 => {
                let message = format!("it exports `{EXPORT}`, and must not have data segments");
                return Err(ProgramError::Compile { message });
            }
            _ => {}
        }
    }
    Ok(())
}

/// Calls `run` while the memory of `instance` begins with the job's image. Without an image, or if
/// the program asks for none, the memory stays as it is.
///
/// # Errors
/// Returns the error of `run`, or an error if the image exceeds a limit or cannot be read.
pub(crate) fn with_image(
    store: &mut Store<Hosted>,
    instance: Instance,
    data: &Data,
    run: impl FnOnce(&mut Store<Hosted>) -> wasmtime::Result<()>,
) -> wasmtime::Result<()> {
    let Some(image) = data.image() else { return run(store) };
    let Some(memory) = instance.get_memory(&mut *store, EXPORT) else { return run(store) };
    let missing = image.len.div_ceil(PAGE_BYTES).saturating_sub(memory.size(&*store));
    memory.grow(&mut *store, missing)?;
    // The last page is read, and not mapped. This shows that the file is still long enough: access
    // to a mapping beyond the end of its file would end the process.
    let mapped = image.len.saturating_sub(1) / PAGE_BYTES * PAGE_BYTES;
    let last = &mut memory.data_mut(&mut *store)[mapped as usize..image.len as usize];
    read(image, last, mapped).map_err(Breach::Input)?;
    let mapping = Mapping::new(store, memory, image, mapped as usize)?;
    run(&mut *mapping.store)
}

/// Fills a buffer from a file, starting at offset `at`.
fn read(file: &DataFile, mut into: &mut [u8], mut at: u64) -> io::Result<()> {
    while !into.is_empty() {
        let len = file.file.read_at(into, at)?;
        if len == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        into = &mut into[len..];
        at += len as u64;
    }
    Ok(())
}

/// File that is mapped over the beginning of a program's memory. Dropping the value puts pages of
/// zeros there, which the engine expects when it reuses the memory.
struct Mapping<'a> {
    store: &'a mut Store<Hosted>,
    memory: Memory,
    start: *mut u8,
    len: usize,
}

#[allow(unsafe_code, reason = "the engine has no way to map a file into a memory")]
impl<'a> Mapping<'a> {
    /// Maps the first `len` bytes of `image`. The memory must have at least this length.
    fn new(
        store: &'a mut Store<Hosted>,
        memory: Memory,
        image: &DataFile,
        len: usize,
    ) -> io::Result<Mapping<'a>> {
        let file = image.file.file().ok_or(io::ErrorKind::NotFound)?;
        let mapping = Mapping { start: memory.data_ptr(&*store), store, memory, len };
        // SAFETY: the memory has at least `len` bytes, and no program runs in it now.
        unsafe { replace_pages(mapping.start, len, Some(file)) }?;
        Ok(mapping)
    }
}

#[allow(unsafe_code, reason = "the engine has no way to map a file into a memory")]
impl Drop for Mapping<'_> {
    fn drop(&mut self) {
        // With little address space, a memory moves when it grows. The mapping is gone then.
        let is_mapped = self.memory.data_ptr(&*self.store) == self.start;
        // SAFETY: the memory is where it was, it never shrinks, and its program has ended.
        if is_mapped && unsafe { replace_pages(self.start, self.len, None) }.is_err() {
            // The next program in this memory would see the data of this one.
            std::process::abort();
        }
    }
}
