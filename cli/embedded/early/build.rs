//! Build script that adds the target for WebAssembly, or stops the build before it has taken long.

#[path = "../target.rs"]
mod target;

fn main() {
    // Nearly all crates are compiled again if this script runs again.
    println!("cargo::rerun-if-changed=build.rs");
    target::require();
}
