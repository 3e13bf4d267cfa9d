//! Build script that compiles the built-in examples to WebAssembly, and the library that runs chunks
//! in a browser. Without a compiler for WebAssembly, they are empty files, and essaim says how to get
//! them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const EXAMPLES: [&str; 3] = ["mandelbrot", "primes", "wordcount"];
const TARGET: &str = "wasm32-wasip1";
/// Flags that `essaim run` uses, too: `SIMD` in `src/build.rs`.
const SIMD: &str = "-Ctarget-feature=+simd128 -Cllvm-args=-force-vector-interleave=4";

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=embedded");
    println!("cargo:rerun-if-env-changed=CLIPPY_ARGS");
    // For tests that need Linux; see `os/build.rs`.
    println!("cargo:rustc-check-cfg=cfg(linux)");
    if env::var_os("DEP_ESSAIM_OS_LINUX").is_some() {
        println!("cargo:rustc-cfg=linux");
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    // Clippy links no command.
    let is_linked = env::var_os("CLIPPY_ARGS").is_none();
    let built = (is_linked && has_target()).then(|| build(&out)).transpose()?;
    if is_linked && built.is_none() {
        println!(
            "cargo:warning=essaim is built without its examples and --invite: run `rustup target \
             add {TARGET}` and build again"
        );
        // Cargo reruns the script on each build while a watched file is missing.
        println!("cargo:rerun-if-changed=no-such-file");
    }
    for name in EXAMPLES.iter().chain(&["essaim_tab"]).map(|name| format!("{name}.wasm")) {
        let program = built.as_ref().map(|folder| fs::read(folder.join(&name))).transpose()?;
        fs::write(out.join(name), program.unwrap_or_default())?;
    }
    Ok(())
}

/// True if Rust's standard library for WebAssembly is installed.
fn has_target() -> bool {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let printed = rustc.args(["--print", "target-libdir", "--target", TARGET]).output();
    printed.is_ok_and(|it| Path::new(String::from_utf8_lossy(&it.stdout).trim()).is_dir())
}

/// Builds the examples and the library below `out`, and returns the folder with the modules.
fn build(out: &Path) -> io::Result<PathBuf> {
    let (examples, tab, target) = (out.join("examples"), out.join("tab"), out.join("target"));
    copy("embedded/examples.toml", &examples.join("Cargo.toml"))?;
    copy_crate("essaim-guest", &examples.join("essaim-guest"))?;
    for name in EXAMPLES {
        copy(format!("embedded/{name}.rs"), &examples.join(format!("src/bin/{name}.rs")))?;
    }
    copy_crate("essaim-tab", &tab)?;
    for name in ["essaim-jobs", "essaim-wasi"] {
        copy_crate(name, &tab.join(name))?;
    }
    for package in [examples, tab] {
        // The versions are those of the workspace, or of the published package.
        if let Some(lock) = ["Cargo.lock", "../Cargo.lock"].iter().find(|it| Path::new(it).exists())
        {
            copy(lock, &package.join("Cargo.lock"))?;
        }
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(["build", "--release", "--target", TARGET, "--target-dir"]).arg(&target);
        // The flags and wrappers of the outer build are meant for another processor.
        cargo.env_remove("CARGO_ENCODED_RUSTFLAGS").env_remove("RUSTC_WORKSPACE_WRAPPER");
        cargo.env("RUSTFLAGS", SIMD).current_dir(&package).stdout(io::stderr());
        if !cargo.status()?.success() {
            return Err(io::Error::other(format!("{} does not build", package.display())));
        }
    }
    Ok(target.join(TARGET).join("release"))
}

/// Copies the manifest and the sources of a crate in `embedded` to the folder `to`.
fn copy_crate(name: &str, to: &Path) -> io::Result<()> {
    copy(format!("embedded/{name}.toml"), &to.join("Cargo.toml"))?;
    copy(format!("embedded/{name}"), &to.join("src"))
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
