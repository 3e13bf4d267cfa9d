//! WebAssembly module before it runs: its binary and text forms, its sections, the functions that can
//! run a chunk, and the errors of compiling and linking it.

use std::borrow::Cow;
use std::ops::Range;

use essaim_jobs::Roles;
use essaim_jobs::role::SECTION;
use wasmtime::{ExternType, UnknownImportError};

use crate::error::{ProgramError, bounded};

/// Maximum length of a program, in bytes.
pub const PROGRAM_BYTES: u64 = essaim_jobs::bounds::PROGRAM_BYTES;
/// Name of the function that runs a WASI command.
pub(crate) const START: &str = "_start";
/// Name of the function that prepares a WASI reactor for calls of its other functions. A reactor is
/// a library.
pub(crate) const INITIALIZE: &str = "_initialize";

/// True if a function can run a chunk. It has no parameters. Its result is the exit status, if it
/// has one; [`START`] has none. `results` tells for each result if its type is `i32`.
pub(crate) fn is_entry(
    name: &str,
    params: usize,
    mut results: impl ExactSizeIterator<Item = bool>,
) -> bool {
    let most = usize::from(name != START);
    name != INITIALIZE && params == 0 && results.len() <= most && results.all(|is_i32| is_i32)
}

/// Converts a WebAssembly module from text to binary, unless it is binary already.
pub(crate) fn to_binary(bytes: &[u8]) -> Result<Cow<'_, [u8]>, ProgramError> {
    if bytes.len() as u64 > PROGRAM_BYTES {
        return Err(ProgramError::TooLarge { bytes: bytes.len() as u64, most: PROGRAM_BYTES });
    }
    let binary: Cow<'_, [u8]> = if bytes.starts_with(b"\0asm") {
        bytes.into()
    } else if let Some(text) = wat_text(bytes) {
        wat::parse_str(text).map_err(|e| ProgramError::Wat { message: bounded(e) })?.into()
    } else {
        let start = bytes[..bytes.len().min(16)].escape_ascii().to_string();
        return Err(ProgramError::NotWasm { bytes: bytes.len() as u64, start });
    };
    // Version field after the magic number: version 1 of layer 0 is a module, layer 1 is for
    // components.
    match binary.get(4..8) {
        Some([_, _, 1, 0]) => Err(ProgramError::Component),
        _ => Ok(binary),
    }
}

/// Returns the bytes as text if they look like WebAssembly text. This is so if a parenthesis opens
/// after comments.
fn wat_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut rest = text.trim_start();
    loop {
        if let Some(comment) = rest.strip_prefix(";;") {
            rest = comment.split_once('\n')?.1.trim_start();
        } else if let Some(comment) = rest.strip_prefix("(;") {
            rest = comment.split_once(";)")?.1.trim_start();
        } else {
            return rest.starts_with('(').then_some(text);
        }
    }
}

/// Returns the roles declared by a WebAssembly module, such as `reduce`.
pub(crate) fn declared(module: &[u8]) -> Roles {
    custom_section(module, SECTION).map(Roles::declared).unwrap_or_default()
}

/// Returns the payload of a custom section of a valid WebAssembly module. See
/// <https://webassembly.github.io/spec/core/binary/modules.html#sections>.
fn custom_section<'a>(module: &'a [u8], wanted: &str) -> Option<&'a [u8]> {
    let mut rest = module.get(8..)?;
    while let Some((&id, after)) = rest.split_first() {
        let (size, after) = leb128(after)?;
        let (section, after) = after.split_at_checked(size)?;
        if id == 0 {
            let (length, section) = leb128(section)?;
            let (name, payload) = section.split_at_checked(length)?;
            if name == wanted.as_bytes() {
                return Some(payload);
            }
        }
        rest = after;
    }
    None
}

/// Returns the bytes of a program at the offsets that its parser has reported.
pub(crate) fn part(binary: &[u8], range: Range<u64>) -> &[u8] {
    &binary[range.start as usize..range.end as usize]
}

/// Decodes an unsigned LEB128 number of at most 32 bits, and also returns the bytes after it.
pub(crate) fn leb128(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut value = 0u64;
    for (i, &byte) in bytes.iter().take(5).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte & 0x80 == 0 {
            return Some((usize::try_from(value).ok()?, &bytes[i + 1..]));
        }
    }
    None
}

pub(crate) fn compile_error(error: wasmtime::Error) -> ProgramError {
    ProgramError::Compile { message: bounded(format!("{error:#}")) }
}

pub(crate) fn link_error(error: wasmtime::Error) -> ProgramError {
    let Some(unknown) = error.downcast_ref::<UnknownImportError>() else {
        return compile_error(error);
    };
    let kind = match unknown.ty() {
        ExternType::Func(_) => "function",
        ExternType::Global(_) => "global",
        ExternType::Table(_) => "table",
        ExternType::Memory(_) => "memory",
        ExternType::Tag(_) => "tag",
    };
    ProgramError::MissingImport {
        module: bounded(unknown.module()),
        name: bounded(unknown.name()),
        kind: kind.to_owned(),
    }
}
