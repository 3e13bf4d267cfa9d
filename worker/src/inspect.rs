//! Inspection of a WebAssembly program without compiling it. Checks that the module is valid,
//! imports only offered functions, and exports the function that runs its chunks. Reads the roles
//! that the program declares.

use essaim_jobs::Roles;
use essaim_wasi::WASI;
use wasm_encoder::{RawSection, SectionId};
use wasmparser::{BinaryReaderError, ExternalKind, FuncType, Parser, Payload, TypeRef, ValType};
use wasmtime::Module;

use crate::engine::Engine;
use crate::error::{ProgramError, bounded};
use crate::feature::Feature;
use crate::image;
use crate::module::{START, compile_error, declared, is_entry, link_error, part, to_binary};

/// Properties of a checked WebAssembly program that can run on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramInfo {
    /// Roles of the program besides `map`, such as `reduce`.
    pub roles: Roles,
    /// Names of the exported functions that can run chunks. A library has no `_start` among them.
    pub functions: Vec<String>,
    /// Names of the imported functions, all of which belong to WASI preview 1.
    pub imports: Vec<String>,
}

impl Engine {
    /// Checks that a WebAssembly program can run on the engine, without compiling it. The program
    /// may be binary or text. `invoke` is the function that runs its chunks, as in
    /// [`essaim_jobs::Program::invoke`]. For an interpreter of 25 MiB, this takes 0.1 s
    /// instead of 10 s.
    ///
    /// # Errors
    /// Returns an error if the program has no such function, or needs features or functions that
    /// are not offered.
    pub fn check(&self, bytes: &[u8], invoke: Option<&str>) -> Result<ProgramInfo, ProgramError> {
        ProgramInfo::of(self, bytes)?.with_function(invoke.unwrap_or(START))
    }

    /// Checks a WebAssembly program as [`Engine::check`] does, but for no particular function. So
    /// the program may also be a library.
    ///
    /// # Errors
    /// Returns an error if no function of the program can run chunks, or if the program needs
    /// features or functions that are not offered.
    pub fn inspect(&self, bytes: &[u8]) -> Result<ProgramInfo, ProgramError> {
        let info = ProgramInfo::of(self, bytes)?;
        if info.functions.is_empty() { info.with_function(START) } else { Ok(info) }
    }
}

impl ProgramInfo {
    /// Inspects a program in binary or text form. It may have no function that can run chunks.
    fn of(engine: &Engine, bytes: &[u8]) -> Result<ProgramInfo, ProgramError> {
        let binary = to_binary(bytes)?;
        validate(engine, &binary)?;
        image::check(&binary)?;
        let sections =
            Sections::of(&binary).map_err(|e| ProgramError::Compile { message: bounded(e) })?;
        // A small module of the types and imports alone is linked instead of the whole program.
        let imports =
            Module::from_binary(&engine.0.wasmtime, &sections.imports).map_err(compile_error)?;
        engine.0.linker.instantiate_pre(&imports).map_err(link_error)?;
        Ok(ProgramInfo {
            roles: declared(&binary),
            functions: sections.entries().map(str::to_owned).collect(),
            imports: sections.imported.into_iter().map(str::to_owned).collect(),
        })
    }

    /// Checks that the function `name` can run the program's chunks.
    fn with_function(self, name: &str) -> Result<ProgramInfo, ProgramError> {
        if self.functions.iter().any(|function| function == name) {
            Ok(self)
        } else {
            Err(ProgramError::no_function(name, self.functions.iter().map(String::as_str)))
        }
    }
}

/// True if a program in binary or text form imports the function of WASI that opens files. Reads a binary module only up to
/// its imports. False if the program is malformed.
#[must_use]
pub fn opens_files(wasm: &[u8]) -> bool {
    let Ok(binary) = to_binary(wasm) else { return false };
    for payload in Parser::new(0).parse_all(&binary).map_while(Result::ok) {
        match payload {
            Payload::Version { .. } | Payload::CustomSection(_) | Payload::TypeSection(_) => {}
            Payload::ImportSection(all) => {
                return all
                    .into_imports()
                    .map_while(Result::ok)
                    .any(|import| import.module == WASI && import.name == "path_open");
            }
            // The imports precede all other sections.
            _ => break,
        }
    }
    false
}

/// Checks that a WebAssembly module is valid, and needs only features that are offered.
pub(crate) fn validate(engine: &Engine, binary: &[u8]) -> Result<(), ProgramError> {
    Module::validate(&engine.0.wasmtime, binary).map_err(|error| match Feature::missing(&error) {
        Some(feature) => ProgramError::MissingFeature { feature },
        None => compile_error(error),
    })
}

/// Parts of a WebAssembly module needed to check it without compilation.
#[derive(Default)]
struct Sections<'a> {
    /// Encoded WebAssembly module with only the program's types and imports.
    imports: Vec<u8>,
    types: Vec<FuncType>,
    /// Type index of each function in the WebAssembly module, imported functions first.
    functions: Vec<u32>,
    /// Name of each imported function.
    imported: Vec<&'a str>,
    /// Name and index of each exported function.
    exports: Vec<(&'a str, u32)>,
}

impl<'a> Sections<'a> {
    fn of(binary: &'a [u8]) -> Result<Sections<'a>, BinaryReaderError> {
        let mut sections = Sections::default();
        let mut imports = wasm_encoder::Module::new();
        for payload in Parser::new(0).parse_all(binary) {
            match payload? {
                Payload::TypeSection(types) => {
                    imports.section(&RawSection {
                        id: SectionId::Type.into(),
                        data: part(binary, types.range()),
                    });
                    sections.types = types.into_iter_err_on_gc_types().collect::<Result<_, _>>()?;
                }
                Payload::ImportSection(all) => {
                    imports.section(&RawSection {
                        id: SectionId::Import.into(),
                        data: part(binary, all.range()),
                    });
                    for import in all.into_imports() {
                        let import = import?;
                        if let TypeRef::Func(of_type) | TypeRef::FuncExact(of_type) = import.ty {
                            sections.functions.push(of_type);
                            sections.imported.push(import.name);
                        }
                    }
                }
                Payload::FunctionSection(all) => {
                    for of_type in all {
                        sections.functions.push(of_type?);
                    }
                }
                Payload::ExportSection(exports) => {
                    for export in exports {
                        let export = export?;
                        if let ExternalKind::Func = export.kind {
                            sections.exports.push((export.name, export.index));
                        }
                    }
                }
                _ => {}
            }
        }
        sections.imports = imports.finish();
        Ok(sections)
    }

    /// Returns the names of the exported functions that can run a chunk.
    fn entries(&self) -> impl Iterator<Item = &'a str> {
        let entries = self.exports.iter().filter(|(name, index)| self.is_entry(name, *index));
        entries.map(|(name, _)| *name)
    }

    fn is_entry(&self, name: &str, index: u32) -> bool {
        let of_type = self.functions.get(index as usize);
        let signature = of_type.and_then(|of_type| self.types.get(*of_type as usize));
        signature.is_some_and(|signature| {
            let results = signature.results().iter().map(|result| *result == ValType::I32);
            is_entry(name, signature.params().len(), results)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_opens_files_if_it_imports_the_function_for_that() {
        for (module, name, expected) in
            [(WASI, "path_open", true), (WASI, "path_readlink", false), ("env", "path_open", false)]
        {
            let text = format!(
                r#"(module (import "{WASI}" "fd_close" (func)) (import "{module}" "{name}" (func)))"#
            );
            assert_eq!(opens_files(text.as_bytes()), expected, "{text}");
            assert_eq!(opens_files(&wat::parse_str(&text).unwrap()), expected, "{text}");
        }
        for other in [&b"(module (func (export \"path_open\")))"[..], b"\0asm", b"path_open"] {
            assert!(!opens_files(other));
        }
    }
}
