//! Loads the programs that run on a swarm. A program comes from a WebAssembly file, from memory, or
//! from the folder of a Rust program, which is built first.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use essaim_base::saved::whole;
use essaim_jobs::Roles;
use essaim_node::sandbox;
use essaim_run::compile;
use essaim_worker::Engine;

use super::Error;

/// Source of a program: a path, or bytes in memory.
#[derive(Clone, Debug)]
pub enum Source {
    /// Path of a .wasm or .wat file, or of the folder of a Rust program.
    Path(PathBuf),
    /// WebAssembly in memory, in the binary or the text format.
    Bytes(Bytes),
}

/// Implements `From<T> for Source` for each given path type `T`.
macro_rules! from_path {
    ($($path:ty),*) => {
        $(impl From<$path> for Source {
            fn from(path: $path) -> Source {
                Source::Path(path.into())
            }
        })*
    };
}
from_path!(&str, String, &Path, PathBuf);

impl From<Vec<u8>> for Source {
    fn from(bytes: Vec<u8>) -> Source {
        Source::Bytes(bytes.into())
    }
}

impl From<Bytes> for Source {
    fn from(bytes: Bytes) -> Source {
        Source::Bytes(bytes)
    }
}

/// Allows a program to be loaded from the value of `include_bytes!`.
impl<const N: usize> From<&'static [u8; N]> for Source {
    fn from(bytes: &'static [u8; N]) -> Source {
        Source::Bytes(Bytes::from_static(bytes))
    }
}

/// A checked program that can run on the swarm. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Program {
    pub(super) name: String,
    pub(super) bytes: Bytes,
    roles: Roles,
    /// Engine that runs the reduce function in this process.
    engine: Engine,
}

impl Program {
    /// Returns the human-readable name of the program. It is the file name without its extension,
    /// or `program` for WebAssembly in memory.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if the program has a reduce function.
    #[must_use]
    pub fn reduces(&self) -> bool {
        self.roles.reduce
    }

    /// Returns true if the program has a split function. Its inputs then have the kit's internal
    /// encoding.
    pub(super) fn has_split(&self) -> bool {
        self.roles.split
    }

    /// Returns true if the program's outputs are in the internal format of the crate
    /// `essaim-guest`. They are if the program's reduce or combine function reads them.
    pub(super) fn gives_parts(&self) -> bool {
        self.roles.reduce || self.roles.combine
    }

    /// Compiles the program for this process. Blocks.
    ///
    /// # Errors
    /// Returns [`Error::Program`] if the compiler fails.
    pub(super) fn compiled(&self) -> Result<essaim_worker::Program, Error> {
        let compiled = sandbox::load(&self.engine, &self.bytes, || {});
        compiled.map_err(|source| Error::Program { name: self.name.clone(), source })
    }

    /// Loads a program from a file, a folder or memory, and checks it without compiling it.
    ///
    /// # Errors
    /// Returns [`Error::Read`] if the file cannot be read, [`Error::Build`] if the folder does not
    /// build, and [`Error::Program`] if essaim cannot run the program.
    pub(super) async fn load(engine: Engine, source: Source) -> Result<Program, Error> {
        let (name, bytes) = match source {
            Source::Bytes(bytes) => ("program".to_owned(), bytes),
            Source::Path(path) => {
                let path = if path.is_dir() {
                    compile::build(&path, compile::SIMD, true, None, |_| {}).await?
                } else {
                    path
                };
                let name = compile::name(&path);
                let read = tokio::task::spawn_blocking(move || {
                    whole::read(&path, essaim_worker::PROGRAM_BYTES)
                        .map_err(|source| Error::Read { path, source })
                });
                let bytes = read.await.map_err(|_| Error::Gone)??;
                (name, bytes.into())
            }
        };
        let checking = tokio::task::spawn_blocking({
            let engine = engine.clone();
            let bytes = bytes.clone();
            move || engine.check(&bytes, None)
        });
        match checking.await {
            Ok(Ok(info)) => Ok(Program { name, bytes, roles: info.roles, engine }),
            Ok(Err(source)) => Err(Error::Program { name, source }),
            // The check is cancelled only if the runtime ends.
            Err(_) => Err(Error::Gone),
        }
    }
}
