//! The WebAssembly modules and the sources that the command `essaim` contains. The build script
//! compiles the modules, and fails if it cannot.
#![warn(missing_docs)]

// The manifest says why this crate depends on it.
use libc as _;

/// Returns the code of a module that the build script has compiled.
macro_rules! module {
    ($name:literal) => {
        include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".wasm"))
    };
}

/// Lists the given source files of the crate `essaim-guest`, with their contents.
macro_rules! sources {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../modules/essaim-guest/", $name)))),*]
    };
}

/// Names and code of the examples that run by name.
pub static EXAMPLES: [(&str, &[u8]); 3] = [
    ("mandelbrot", module!("mandelbrot")),
    ("primes", module!("primes")),
    ("wordcount", module!("wordcount")),
];
/// Program of `essaim bench`.
pub static BENCH: &[u8] = module!("bench");
/// The library `essaim-tab`, which runs chunks in a browser.
pub static TAB: &[u8] = module!("tab");

/// Manifest of the guest kit, which needs no workspace.
pub static KIT_MANIFEST: &str = include_str!("../modules/essaim-guest.toml");
/// Names and contents of the guest kit's source files.
pub static KIT_SOURCES: &[(&str, &str)] = sources![
    "chunk_index.rs",
    "codec.rs",
    "failure.rs",
    "input.rs",
    "job.rs",
    "lib.rs",
    "output.rs",
    "parts.rs",
    "progress.rs",
    "roles.rs",
    "stdin.rs",
    "step.rs",
    "testing.rs",
];
