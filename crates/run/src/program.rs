//! Program to run: a WebAssembly file, or a folder from which the file is built.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use essaim_jobs::native::Native;
use essaim_node::sandbox;
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};
use essaim_store::{PROGRAM_FILE_BYTES, verified_program};
use essaim_worker::{Engine, EngineConfig, Mode, PROGRAM_BYTES, Program, ProgramInfo};
use serde_json::json;

use super::files::OpenInput;
use crate::compile::{self, OnLine, SIMD, Step, TARGET};
use crate::options::RunOptions;

/// Minimum length of a program whose compilation is reported, in bytes. It takes about a second.
const LARGE_BYTES: usize = 1 << 20;

/// Program with validated WebAssembly code.
#[derive(Debug)]
pub struct CheckedProgram {
    reporter: Reporter,
    /// Name of the program, as shown in messages.
    pub name: String,
    /// Path of the program's file.
    pub path: PathBuf,
    /// WebAssembly code of the program.
    pub bytes: Bytes,
    /// Functions provided by the program, such as `split` and `reduce`.
    pub outline: ProgramInfo,
    /// Engine that runs the program in this process. A native program never runs here.
    engine: Option<Engine>,
    compiled: OnceLock<Program>,
}

impl CheckedProgram {
    /// Reads and validates the program of a run.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or is not a program that essaim runs.
    pub fn read(reporter: &Reporter, options: &RunOptions) -> Result<CheckedProgram, Error> {
        let path = options.program.clone();
        let engine = engine(options.strict)?;
        let bytes = read(&path)?;
        let outline = engine
            .check(&bytes, options.invoke.as_deref())
            .map_err(|error| Error::new(format!("{}: {error}", path.display()), error.hint()))?;
        let reporter = reporter.clone();
        let name = compile::name(&path);
        let compiled = OnceLock::new();
        Ok(CheckedProgram { reporter, name, path, bytes, outline, engine: Some(engine), compiled })
    }

    /// Reads the file `path` of a native program that is sent. The code of any other is only its name.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn native(
        reporter: &Reporter,
        path: PathBuf,
        native: &Native,
    ) -> Result<CheckedProgram, Error> {
        let name = native.name().to_owned();
        let bytes = if native.is_sent { read(&path)? } else { name.clone().into() };
        let outline =
            ProgramInfo { roles: Default::default(), functions: Vec::new(), imports: Vec::new() };
        let reporter = reporter.clone();
        let compiled = OnceLock::new();
        Ok(CheckedProgram { reporter, name, path, bytes, outline, engine: None, compiled })
    }

    /// Returns the compiled program before the job starts. If the compilation takes long, a message
    /// says so.
    ///
    /// # Errors
    /// Returns an error if the program does not compile.
    pub fn compiled_first(&self) -> Result<&Program, Error> {
        self.load(|| {
            if self.bytes.len() >= LARGE_BYTES {
                let length = size(self.bytes.len() as u64);
                let message =
                    format!("essaim: compiling {} ({length}), to split its input", self.name);
                self.reporter.report(message, "compiling", json!({ "bytes": self.bytes.len() }));
            }
        })
    }

    /// Returns the compiled program. If this machine has not compiled the program before, the first
    /// call takes about one second per megabyte.
    ///
    /// # Errors
    /// Returns an error if the program does not compile.
    pub fn compiled(&self) -> Result<&Program, Error> {
        self.load(|| {})
    }

    /// Returns the compiled program. Calls `on_compile` before the program is compiled.
    fn load(&self, on_compile: impl FnOnce()) -> Result<&Program, Error> {
        if let Some(compiled) = self.compiled.get() {
            return Ok(compiled);
        }
        let engine = self.engine.as_ref().ok_or_else(|| Error::new("the program is native", ""))?;
        let compiled = sandbox::load(engine, &self.bytes, on_compile)
            .map_err(|e| Error::new(format!("{}: {e}", self.path.display()), e.hint()))?;
        Ok(self.compiled.get_or_init(|| compiled))
    }
}

/// Creates the engine that runs the program of a job in this process, for a job that is `strict` or not.
///
/// # Errors
/// Returns an error if the engine cannot start.
pub fn engine(strict: bool) -> Result<Engine, Error> {
    let mode = Mode { metered: false, strict };
    let config = EngineConfig { threads: 1, mode, ..EngineConfig::default() };
    Engine::new(config).map_err(|e| Error::of(&e, e.hint()))
}

/// Reads the program in the file `path`. An installed program is verified.
///
/// # Errors
/// Returns an error if the file is unreadable or too long, or if an installed program is damaged.
pub fn read(path: &Path) -> Result<Bytes, Error> {
    let check = |len: u64| {
        let message = format!(
            "{} has more than the {} that a program may have",
            path.display(),
            size(PROGRAM_BYTES)
        );
        let hint = "name the program before its input; `wasm-tools strip` makes a program smaller";
        if len > PROGRAM_FILE_BYTES { Err(Error::new(message, hint)) } else { Ok(()) }
    };
    check(fs::metadata(path).map_or(0, |about| about.len()))?;
    let content = OpenInput::open(path.as_os_str())?.read_all(PROGRAM_FILE_BYTES)?;
    // A pipe states no length.
    check(content.len() as u64)?;
    verified_program(path, content.into()).map_err(|e| Error::of(&e, e.hint()))
}

/// True if the program is a folder, and not a file.
///
/// # Errors
/// Returns an error if the path does not exist.
pub fn is_folder(path: &Path) -> Result<bool, Error> {
    fs::metadata(path).map(|found| found.is_dir()).map_err(|error| {
        let hint = "PROGRAM is a .wasm, .wat or .py file, a folder with a Cargo.toml, or an \
                    installed program (`essaim programs` lists them); --native runs a command";
        Error::new(format!("no program at {}: {error}", path.display()), hint)
    })
}

/// Returns the path of the program's file. If `path` is a folder, the file is built first, with
/// vector instructions if `simd` is true.
///
/// # Errors
/// Returns an error if the path does not exist, if it is a source file, or if the folder does not
/// build.
pub async fn find(reporter: &Reporter, path: &Path, simd: bool) -> Result<PathBuf, Error> {
    if is_folder(path)? {
        return build(reporter, path, if simd { SIMD } else { "" }).await;
    }
    let is_source = path.extension().is_some_and(|extension| extension == "rs");
    if is_source { Err(not_built(path)) } else { Ok(path.to_owned()) }
}

/// Returns the error for a program that is a Rust source file. The hint names its folder.
fn not_built(source: &Path) -> Error {
    let folder = source.ancestors().skip(1).find(|folder| folder.join("Cargo.toml").is_file());
    let hint = match folder {
        Some(folder) if folder.as_os_str().is_empty() => {
            "`essaim run .` builds its folder, and runs the program".to_owned()
        }
        Some(folder) => {
            format!("`essaim run {}` builds its folder, and runs the program", folder.display())
        }
        None => "`essaim new NAME` creates the folder of a Rust program, and `essaim run NAME` \
                 runs it"
            .to_owned(),
    };
    Error::new(format!("{} is source code, and no program yet", source.display()), hint)
}

/// Builds the Rust program in `folder` with the given compiler flags, and reports the slow steps. Cargo
/// ends if the future is dropped.
async fn build(reporter: &Reporter, folder: &Path, flags: &str) -> Result<PathBuf, Error> {
    let report = |step| match step {
        Step::AddTarget => {
            let message = format!("essaim: adding the target {TARGET} with rustup");
            reporter.report(message, "target", json!({ "target": TARGET }));
        }
        Step::Compile => {
            let message = format!("essaim: building {} for {TARGET}", folder.display());
            reporter.report(message, "building", json!({ "folder": folder.to_string_lossy() }));
        }
    };
    let as_event = |line: &str| reporter.record("build-output", json!({ "text": line }));
    let wants = reporter.0.wants();
    let on_line: OnLine<'_> = if wants.build_as_text { None } else { Some(&as_event) };
    let built = compile::build(folder, flags, !wants.build_progress, on_line, report).await;
    built.map_err(|e| Error::of(&e, e.hint()))
}
