//! Build script that compiles the WebAssembly modules of the command, in one run of cargo.

mod target;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use target::TARGET;

/// Names of the modules: the library in `modules/modules.toml`, and the programs in `modules/bin`.
const MODULES: [&str; 5] = ["tab", "bench", "mandelbrot", "primes", "wordcount"];
/// Flags that `essaim run` uses, too: `SIMD` in `crates/run/src/compile.rs`.
const SIMD: &str = "-Ctarget-feature=+simd128 -Cllvm-args=-force-vector-interleave=4";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=modules");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    // Clippy links no command, and cargo gives it another `OUT_DIR` than the compiler.
    let wrapper = PathBuf::from(env::var_os("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default());
    let is_linked = wrapper.file_stem().is_none_or(|name| name != "clippy-driver");
    let built = is_linked.then(|| build(&out)).transpose()?;
    for name in MODULES.map(|name| format!("{name}.wasm")) {
        let module = built.as_ref().map(|folder| fs::read(folder.join(&name))).transpose()?;
        fs::write(out.join(name), module.unwrap_or_default())?;
    }
    Ok(())
}

/// Builds the modules below `out`, and returns their folder.
fn build(out: &Path) -> io::Result<PathBuf> {
    // The tests need the target, too. If it is removed, the next build adds it again.
    println!("cargo::rerun-if-changed={}", target::require().display());
    let package = out.join("modules");
    let built = out.join("target");
    copy("modules/modules.toml", &package.join("Cargo.toml"))?;
    copy("modules/essaim-tab", &package.join("src"))?;
    copy("modules/bin", &package.join("src/bin"))?;
    for name in ["essaim-guest", "essaim-jobs", "essaim-wasi"] {
        copy(format!("modules/{name}.toml"), &package.join(name).join("Cargo.toml"))?;
        copy(format!("modules/{name}"), &package.join(name).join("src"))?;
    }
    // The versions are those of the published package, or of the workspace.
    if let Some(lock) =
        ["Cargo.lock", "../../Cargo.lock"].iter().find(|path| Path::new(path).exists())
    {
        copy(lock, &package.join("Cargo.lock"))?;
    }
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--release", "--target", TARGET, "--target-dir"]).arg(&built);
    // The flags and wrappers of the outer build are meant for another processor.
    cargo.env_remove("CARGO_ENCODED_RUSTFLAGS").env_remove("RUSTC_WORKSPACE_WRAPPER");
    cargo.env("RUSTFLAGS", SIMD).current_dir(&package).stdout(io::stderr());
    if !cargo.status()?.success() {
        return Err(io::Error::other(format!("{} does not build", package.display())));
    }
    Ok(built.join(TARGET).join("release"))
}

/// Copies a file or a folder. A file that is the same keeps its time, so cargo need not compile it.
fn copy(from: impl AsRef<Path>, to: &Path) -> io::Result<()> {
    if from.as_ref().is_dir() {
        let copy_entry = |entry: fs::DirEntry| copy(entry.path(), &to.join(entry.file_name()));
        return fs::read_dir(from)?.try_for_each(|entry| copy_entry(entry?));
    }
    let content = fs::read(from)?;
    if fs::read(to).is_ok_and(|before| before == content) {
        return Ok(());
    }
    fs::create_dir_all(to.parent().unwrap_or(to)).and_then(|()| fs::write(to, content))
}
