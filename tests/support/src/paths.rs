//! Paths of the repository and of the command.

use std::path::{Path, PathBuf};

/// Returns the root of the repository.
#[must_use]
pub fn root() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Under Wine, the path has no drive.
    std::path::absolute(manifest.ancestors().nth(2).unwrap_or(manifest)).unwrap()
}

/// Returns the folder of an example.
#[must_use]
pub fn example(name: &str) -> PathBuf {
    root().join("examples").join(name)
}

/// Returns the path of a WebAssembly program that the tests run.
#[must_use]
pub fn guest(name: &str) -> PathBuf {
    root().join("tests/it/guests").join(format!("{name}.wat"))
}

/// Returns the path of the command `essaim` that was built for the running test or benchmark.
///
/// Cargo puts it into a folder above that of the test, and names it in the environment to the tests of its own package.
#[must_use]
pub fn essaim() -> PathBuf {
    let above_test = || {
        let test = std::env::current_exe().unwrap();
        let name = format!("essaim{}", std::env::consts::EXE_SUFFIX);
        let mut places = test.ancestors().map(|folder| folder.join(&name));
        places.find(|place| place.is_file()).unwrap_or_else(|| name.into())
    };
    let path = std::env::var_os("CARGO_BIN_EXE_essaim").map_or_else(above_test, PathBuf::from);
    // trycmd would skip all cases of a command that is missing.
    assert!(path.is_file(), "no command at {}: build the package `essaim-cli`", path.display());
    path
}
