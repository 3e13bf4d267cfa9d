//! Compilation of a Rust package to WebAssembly. If the compilation target is missing, rustup adds
//! it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::{fs, io};

use cargo_metadata::Message;
use essaim_jobs::bounds;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Rust compilation target for programs: WebAssembly with the system interface WASI.
pub const TARGET: &str = "wasm32-wasip1";
/// Compiler flags that make programs faster. The compiler then uses vector instructions (SIMD), and
/// computes four vectors per iteration of a loop. Loops over arrays of numbers run up to four times
/// as fast, and other programs as fast as before.
pub const SIMD: &str = "-Ctarget-feature=+simd128 -Cllvm-args=-force-vector-interleave=4";
/// Environment variable for compiler flags. Cargo ignores it if the user has set flags in
/// `RUSTFLAGS`, or in cargo's configuration of the target.
const FLAGS: &str = "CARGO_BUILD_RUSTFLAGS";

/// Long-running step of a program's build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// rustup downloads Rust's standard library for WebAssembly.
    AddTarget,
    /// cargo compiles the Rust package.
    Compile,
}

/// Function that receives the messages of cargo, the compiler and rustup, line by line and as soon
/// as they are printed. With `None`, the messages appear on standard error, where a terminal gets
/// colours and cargo's progress bar.
pub type OnLine<'a> = Option<&'a (dyn Fn(&str) + Send + Sync)>;

/// Reason why a Rust package cannot be compiled to WebAssembly.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The folder has no Cargo.toml.
    #[error("there is no Cargo.toml in {0}")]
    NoManifest(PathBuf),
    /// cargo cannot be started.
    #[error("cannot run cargo: {0}")]
    NoCargo(io::Error),
    /// There is no Rust compiler, or rustup has no toolchain for the folder.
    #[error("there is no Rust compiler: {0}")]
    NoCompiler(String),
    /// Rust's standard library for WebAssembly is missing and cannot be installed.
    #[error("Rust cannot compile for {TARGET}, and rustup cannot add that target")]
    NoTarget,
    /// The compiler reported errors on stderr.
    #[error("{0} does not build")]
    Fails(PathBuf),
    /// The package builds no program, for example because it is a library.
    #[error("{0} builds no program")]
    NoProgram(PathBuf),
    /// The package builds several programs instead of one.
    #[error("{folder} builds {} programs", programs.len())]
    Several {
        /// Folder of the package that builds several programs.
        folder: PathBuf,
        /// Paths of the compiled programs.
        programs: Vec<PathBuf>,
    },
}

impl BuildError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            BuildError::NoManifest(_) => {
                "PROGRAM is a .wasm, .wat or .py file, or the folder of a Rust program".into()
            }
            BuildError::NoCargo(_) => "install Rust: https://rustup.rs".into(),
            BuildError::NoCompiler(_) => {
                "run `rustup default stable`, or install Rust: https://rustup.rs".into()
            }
            BuildError::NoTarget => {
                format!(
                    "run `rustup target add {TARGET}`, or install the target in the way in which \
                     Rust was installed"
                )
            }
            BuildError::Fails(_) => "read the compiler's messages above".into(),
            BuildError::NoProgram(_) => "add a src/main.rs to the folder".into(),
            BuildError::Several { programs, .. } => {
                let names: Vec<_> =
                    programs.iter().map(|path| path.display().to_string()).collect();
                format!("name one of them:\n{}", names.join("\n"))
            }
        }
    }
}

/// Builds the program of the Rust package in `folder`, and returns the path of the `.wasm` file. The
/// compiler gets `flags`, such as [`SIMD`], unless the user has set other ones for the target.
///
/// `on_step` is called at the start of each step. `on_line` receives all messages or, with `quiet`,
/// only those of the compiler. If the future is dropped, cargo is killed.
///
/// # Errors
/// Returns a [`BuildError`] if the folder does not build to exactly one program.
pub async fn build(
    folder: &Path,
    flags: &str,
    quiet: bool,
    on_line: OnLine<'_>,
    on_step: impl Fn(Step),
) -> Result<PathBuf, BuildError> {
    if !folder.join("Cargo.toml").is_file() {
        return Err(BuildError::NoManifest(folder.to_owned()));
    }
    add_target(folder, on_line, &on_step).await?;
    on_step(Step::Compile);
    let mut cargo = Command::new(cargo());
    cargo.args([
        "build",
        "--release",
        "--target",
        TARGET,
        "--message-format",
        "json-render-diagnostics",
    ]);
    if quiet {
        cargo.arg("--quiet");
    }
    if std::env::var_os(FLAGS).is_none() {
        cargo.env(FLAGS, flags);
    }
    let built = run(cargo.current_dir(folder), on_line).await.map_err(BuildError::NoCargo)?;
    if !built.status.success() {
        return Err(BuildError::Fails(folder.to_owned()));
    }
    let programs = programs(&built.stdout, folder);
    match programs.as_slice() {
        [program] => Ok(program.clone()),
        [] => Err(BuildError::NoProgram(folder.to_owned())),
        _ => Err(BuildError::Several { folder: folder.to_owned(), programs }),
    }
}

/// Runs a command to its end, and passes its messages on at once. Returns its exit status and its
/// standard output.
async fn run(command: &mut Command, on_line: OnLine<'_>) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let Some(on_line) = on_line else {
        // `Command::output` would keep the messages back.
        return command.stderr(Stdio::inherit()).spawn()?.wait_with_output().await;
    };
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let stderr = child.stderr.take();
    let read = async {
        let Some(stderr) = stderr else { return };
        let mut lines = BufReader::new(stderr).split(b'\n');
        while let Ok(Some(line)) = lines.next_segment().await {
            on_line(String::from_utf8_lossy(&line).trim_end());
        }
    };
    let (output, ()) = tokio::join!(child.wait_with_output(), read);
    output
}

/// Returns the paths of the programs built by cargo from the package in `folder`. Cargo lists them
/// in its JSON output `messages`.
fn programs(messages: &[u8], folder: &Path) -> Vec<PathBuf> {
    let manifest = folder.join("Cargo.toml").canonicalize().ok();
    let is_own = |path: &Path| manifest.is_some() && path.canonicalize().ok() == manifest;
    // An unreadable line ends neither the build nor the list.
    let programs = Message::parse_stream(messages).filter_map(|message| match message {
        Ok(Message::CompilerArtifact(it)) if is_own(it.manifest_path.as_ref()) => it.executable,
        _ => None,
    });
    programs.map(Into::into).collect()
}

/// Installs Rust's standard library for WebAssembly, if the compiler does not have it.
async fn add_target(
    folder: &Path,
    on_line: OnLine<'_>,
    on_step: impl Fn(Step),
) -> Result<(), BuildError> {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let mut rustc = Command::new(rustc);
    rustc.args(["--print", "target-libdir", "--target", TARGET]).current_dir(folder);
    // The folder may request a compiler that rustup downloads first.
    let library = run(&mut rustc, on_line)
        .await
        .map_err(|error| BuildError::NoCompiler(error.to_string()))?;
    if !library.status.success() {
        return Err(BuildError::NoCompiler(format!("rustc has failed ({})", library.status)));
    }
    // rustup may leave the folder behind when it removes the target.
    let mut files = fs::read_dir(String::from_utf8_lossy(&library.stdout).trim())
        .into_iter()
        .flatten()
        .flatten();
    if files.any(|file| file.file_name().to_string_lossy().starts_with("libstd-")) {
        return Ok(());
    }
    on_step(Step::AddTarget);
    let mut rustup = Command::new("rustup");
    rustup.args(["target", "add", TARGET]).current_dir(folder);
    match run(&mut rustup, on_line).await {
        Ok(added) if added.status.success() => Ok(()),
        _ => Err(BuildError::NoTarget),
    }
}

/// Returns the path of the cargo executable. The cargo that started this process is preferred to
/// the one in the search path.
fn cargo() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Returns the name of a program: the file name in `path` without its extension. The name is cut to
/// the longest name that a job can have.
#[must_use]
pub fn name(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    stem.chars().take(bounds::NAME_BYTES / 4).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a sample of cargo's JSON message for a compiled program. The program's package is in
    /// `folder`.
    fn artifact(folder: &Path, executable: &str) -> String {
        let manifest = folder.join("Cargo.toml").canonicalize().unwrap();
        serde_json::json!({
            "reason": "compiler-artifact",
            "package_id": "path+file:///job#0.1.0",
            "manifest_path": manifest,
            "target": {
                "kind": ["bin"], "crate_types": ["bin"], "name": "job", "src_path": "/job/src/main.rs",
                "edition": "2024", "doc": true, "doctest": false, "test": true,
            },
            "profile": {
                "opt_level": "3", "debuginfo": 0, "debug_assertions": false, "overflow_checks": false, "test": false,
            },
            "features": [],
            "filenames": [executable],
            "executable": executable,
            "fresh": false,
        })
        .to_string()
    }

    #[test]
    fn only_programs_of_the_folder_are_found_in_the_messages_of_cargo() {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        for folder in &folders {
            std::fs::write(folder.path().join("Cargo.toml"), "").unwrap();
        }
        let [own, other] = folders.each_ref().map(tempfile::TempDir::path);
        let messages = [
            artifact(other, "/target/other.wasm"),
            "a line that is not JSON".to_owned(),
            r#"{"reason":"a reason that only a later cargo has"}"#.to_owned(),
            artifact(own, "/target/own.wasm"),
            r#"{"reason":"build-finished","success":true}"#.to_owned(),
        ];
        assert_eq!(programs(messages.join("\n").as_bytes(), own), [Path::new("/target/own.wasm")]);
    }
}
