//! Rust's standard library for WebAssembly, which the build of the command needs.

use std::path::PathBuf;
use std::process::{Command, exit};
use std::{env, fs, io};

/// Compilation target of all modules.
pub const TARGET: &str = "wasm32-wasip1";

/// Returns the file of the standard library, after rustup has added it if necessary. If it cannot be
/// added, the build ends with an error that names the remedy.
pub fn require() -> PathBuf {
    let added = || {
        let mut rustup = Command::new("rustup");
        rustup.args(["target", "add", TARGET]).stdout(io::stderr()).status().ok()?;
        library()
    };
    library().or_else(added).unwrap_or_else(|| {
        eprintln!(
            "essaim contains WebAssembly, but this Rust lacks the target {TARGET}, and rustup cannot \
             add it\nhint: run `rustup target add {TARGET}`, or install the target in the way in \
             which Rust was installed, and build again"
        );
        exit(1)
    })
}

/// Returns the file of the standard library, if the compiler has it.
fn library() -> Option<PathBuf> {
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    let printed = rustc.args(["--print", "target-libdir", "--target", TARGET]).output().ok()?;
    let mut files = fs::read_dir(String::from_utf8(printed.stdout).ok()?.trim()).ok()?.flatten();
    files
        .find(|file| file.file_name().to_string_lossy().starts_with("libstd-"))
        .map(|file| file.path())
}
