//! Build script that compiles the built-in examples to WebAssembly. Without a compiler for
//! WebAssembly, they are empty files, and `essaim run` says how to get them.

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
    // For tests that need Linux; see `os/build.rs`.
    println!("cargo:rustc-check-cfg=cfg(linux)");
    if env::var_os("DEP_ESSAIM_OS_LINUX").is_some() {
        println!("cargo:rustc-cfg=linux");
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let built = has_target().then(|| build(&out.join("examples"))).transpose()?;
    if built.is_none() {
        println!(
            "cargo:warning=essaim is built without its examples: run `rustup target add {TARGET}` \
             and build again"
        );
        // Cargo reruns the script on each build while a watched file is missing.
        println!("cargo:rerun-if-changed=no-such-file");
    }
    for name in EXAMPLES.map(|name| format!("{name}.wasm")) {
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

/// Builds the examples as one package in `folder`, and returns the folder with the programs.
fn build(folder: &Path) -> io::Result<PathBuf> {
    let copy = |from: &Path, to: &str| {
        let to = folder.join(to);
        fs::create_dir_all(to.parent().unwrap_or(folder))
            .and_then(|()| fs::write(to, fs::read(from)?))
    };
    let embedded = Path::new("embedded");
    copy(&embedded.join("examples.toml"), "Cargo.toml")?;
    copy(&embedded.join("essaim-guest.toml"), "essaim-guest/Cargo.toml")?;
    for file in fs::read_dir(embedded.join("essaim-guest"))? {
        let file = file?;
        copy(&file.path(), &format!("essaim-guest/src/{}", file.file_name().display()))?;
    }
    for name in EXAMPLES {
        copy(&embedded.join(format!("{name}.rs")), &format!("src/bin/{name}.rs"))?;
    }
    // The versions are those of the workspace, or of the published package.
    if let Some(lock) = ["Cargo.lock", "../Cargo.lock"].map(Path::new).iter().find(|it| it.exists())
    {
        copy(lock, "Cargo.lock")?;
    }
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--release", "--target", TARGET, "--target-dir", "target"]);
    // The flags and wrappers of the outer build are meant for another processor, or for clippy.
    cargo.env_remove("CARGO_ENCODED_RUSTFLAGS").env_remove("RUSTC_WORKSPACE_WRAPPER");
    if !cargo.env("RUSTFLAGS", SIMD).current_dir(folder).stdout(io::stderr()).status()?.success() {
        return Err(io::Error::other("the examples do not build"));
    }
    Ok(folder.join(format!("target/{TARGET}/release")))
}
