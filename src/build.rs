//! Compilation of a Rust package to WebAssembly. If the compilation target is missing, rustup adds
//! it.

pub use essaim_run::compile::{BuildError, OnLine, SIMD, Step, TARGET, build, name};
