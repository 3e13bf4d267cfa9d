//! Programs that run in this process, such as those that reduce outputs. Only programs of this
//! node's user do. They are in the cache of compiled programs, too.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::thread;

use bytes::Bytes;
use essaim_jobs::BlobId;

use super::cache::{self, CACHE_BYTES, Cache, Cached};
use super::{child, compile};
use crate::engine::{self, Engine};
use crate::error::ProgramError;
use crate::message::ProgramId;
use crate::module::{compile_error, declared, to_binary};
use crate::program::Program;

/// Loads a program that the engine `engine` of this process will run. Takes the program from the
/// cache folder `root`, or compiles it and adds it to the folder. Calls `on_compile` before it
/// compiles the program.
///
/// If the folder cannot be used, the program is compiled each time.
///
/// # Errors
/// Returns the errors of [`Engine::load`].
pub fn load(
    engine: &Engine,
    root: &Path,
    program: &Bytes,
    on_compile: impl FnOnce(),
) -> Result<Program, ProgramError> {
    let id = ProgramId { hash: BlobId::of(program).0, mode: engine.mode() };
    // These programs have interruption checks, unlike those of sandbox processes.
    let name = format!("{}-local-{}", cache::name(id), engine::settings(&engine.0.wasmtime));
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let patience = compile::patience(&program.clone().into(), threads);
    let cache = Cache::open(root, CACHE_BYTES).ok();
    let find = |cache: &Cache| cache.find_or_begin(&name, patience, || false).ok();
    let entry = match cache.as_ref().and_then(find) {
        Some(Cached::Compiled(file)) => match read(engine, program, file) {
            Ok(found) => return Ok(found),
            // The file is damaged.
            Err(_) => cache.as_ref().and_then(|cache| {
                cache.remove(&name);
                find(cache)
            }),
        },
        missing => missing,
    };
    on_compile();
    let loaded = engine.load(program)?;
    if let Some(cache) = cache
        && let Some(Cached::Missing(draft)) = entry
        && let Ok(compiled) = loaded.serialize()
        && draft.writer().and_then(|mut file| file.write_all(&compiled)).is_ok()
    {
        // Without the file, the program is compiled again next time.
        let _ = cache.keep(draft);
    }
    Ok(loaded)
}

/// Loads a compiled program from its file in the cache.
fn read(engine: &Engine, program: &Bytes, compiled: File) -> Result<Program, ProgramError> {
    let module = child::load(&engine.0.wasmtime, compiled).map_err(compile_error)?;
    Program::link(engine, &module, declared(&to_binary(program)?))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::fs;
    use std::path::PathBuf;

    use essaim_wasi::{ChunkSpec, ProgramSpec, StopFlag};

    use super::*;
    use crate::engine::{EngineConfig, Mode};

    /// Returns all files in the cache folder `root`.
    fn files(root: &Path) -> Vec<PathBuf> {
        let folders = fs::read_dir(root).unwrap().map(|folder| folder.unwrap().path());
        let files = folders.flat_map(|folder| fs::read_dir(folder).unwrap());
        files.map(|file| file.unwrap().path()).collect()
    }

    #[test]
    fn a_program_of_this_process_is_compiled_once_per_engine_configuration() {
        let dir = tempfile::tempdir().unwrap();
        let text = r#"(module (memory (export "memory") 1) (func (export "_start")))"#;
        let program = Bytes::from_static(text.as_bytes());
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
        let strict = engine.in_mode(Mode { strict: true, metered: false }).unwrap();
        let config = EngineConfig { threads: 1, optimize: false, ..EngineConfig::default() };
        let quick = Engine::new(config).unwrap();
        // Loads the program, and returns true if it was compiled.
        let compiles = |engine: &Engine| {
            let compiled = Cell::new(false);
            let loaded = load(engine, dir.path(), &program, || compiled.set(true)).unwrap();
            let spec = ProgramSpec::default();
            let ran = loaded.run(&spec, ChunkSpec::map(0), Bytes::new(), &StopFlag::default());
            assert!(ran.is_ok(), "{ran:?}");
            compiled.get()
        };
        for engine in [&engine, &strict, &quick] {
            assert_eq!([engine, engine].map(compiles), [true, false], "{:?}", engine.0.config);
        }
        let files = files(dir.path());
        assert_eq!(files.len(), 3, "{files:?}");
        files.iter().for_each(|file| fs::write(file, "damaged").unwrap());
        assert_eq!([&engine, &engine].map(compiles), [true, false]);
    }

    #[test]
    fn a_program_loads_without_a_cache_and_an_invalid_one_is_not_kept() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
        let invalid = Bytes::from_static(b"(module)");
        assert!(load(&engine, dir.path(), &invalid, || {}).is_err());
        assert!(files(dir.path()).is_empty());
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        let program = Bytes::from_static(br#"(module (func (export "_start")))"#);
        assert!(load(&engine, &file, &program, || {}).is_ok());
    }
}
