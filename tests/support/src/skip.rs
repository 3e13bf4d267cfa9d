//! Messages of tests that do not run. The test harness counts such a test as passed, so the message
//! bypasses its capture of the output.
//!
//! Crates below the command include this file by its path, so it uses only the standard library.

use std::fmt::Display;
use std::io::Write;

/// Environment variable that turns each call of [`cannot_run`] into a failure. `.ci/run` sets it if
/// it runs as root.
const NO_SKIPS: &str = "ESSAIM_NO_SKIPS";
/// Environment variable with a file to which each message is appended, too. `tests/run` prints it.
const FILE: &str = "ESSAIM_SKIPS_FILE";

/// Reports that this machine lacks something that the running test needs. The caller then leaves
/// out the test, or a part of it.
///
/// # Panics
/// Panics if the environment variable `ESSAIM_NO_SKIPS` is `1`.
#[track_caller]
pub fn cannot_run(reason: impl Display) {
    let is_required = std::env::var_os(NO_SKIPS).is_some_and(|value| value == "1");
    assert!(!is_required, "the test cannot run, and {NO_SKIPS} is set: {reason}");
    let test = std::thread::current();
    let line = format!("NOT TESTED: {}: {reason}\n", test.name().unwrap_or_default());
    if let Some(path) = std::env::var_os(FILE) {
        let file = std::fs::File::options().append(true).create(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect(FILE);
    }
    // Without standard error, nobody reads the result either.
    let _ = std::io::stderr().write_all(line.as_bytes());
}
