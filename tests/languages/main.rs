//! Tests that programs in other languages print the same bytes as the Rust program. A test
//! cannot run if this machine has no compiler for its language.
//!
//! These tests are a binary of their own: programs are compiled at the lowest priority, and other
//! tests would starve a large program.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use essaim_test_support::{Ran, World, cannot_run, example, run};

/// Returns a test table that is larger than one read, one pipe and one chunk. Some names are empty
/// or not ASCII.
fn table() -> String {
    let names = ["Müller", "apples", "a pear", "Ölsardinen", "東京", "", "zèbre"];
    let line = |n: i64| {
        format!("{}\t{}\t{n}\n", names[n as usize % names.len()], (n - 40_000) * 1_000_000_007)
    };
    (0..90_000).map(line).collect()
}

/// Runs a program that adds up the second column of `table`. All runs share the home of the world,
/// which caches compiled programs.
fn tally(world: &World, program: &Path, options: &[&str], table: &str) -> Ran {
    let mut command = world.bare("run");
    command.arg("--home").arg(world.dir.path().join("home"));
    command.args(["--no-mdns", "-q", "--block", "1500k"]).args(options).arg(program);
    run(command.arg(world.file("table.tsv", table)).args(["--", "2"]), b"")
}

/// Returns the output of the Rust program, with which the other programs are compared.
fn expected() -> &'static [u8] {
    static PRINTED: OnceLock<Vec<u8>> = OnceLock::new();
    PRINTED.get_or_init(|| {
        let printed =
            tally(&World::new("rust"), &example("languages/rust"), &[], &table()).well().stdout;
        assert!(
            printed.starts_with(b"0\t\t") && printed.split(|byte| *byte == b'\n').count() > 2 * 7
        );
        printed
    })
}

/// Checks that a program prints the same as the Rust program, and fails on the same input.
#[track_caller]
fn is_alike(program: &Path, options: &[&str]) {
    let world = World::new("languages");
    let ran = tally(&world, program, options, &table()).well();
    assert_eq!(String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(expected()));
    let ran = tally(&world, program, options, "apples\t1\npears\tx\n");
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    for words in ["chunk 0", "line 2 has no number in column 2"] {
        assert!(ran.stderr.contains(words), "{words:?} is not in:\n{}", ran.stderr);
    }
}

/// Builds the program of a language with its `build.sh`, or returns `None` if there is no compiler.
fn built(language: &str) -> Option<PathBuf> {
    let folder = example("languages").join(language);
    let made = run(&mut Command::new(folder.join("build.sh")), b"");
    if made.status == 127 {
        cannot_run(made.stderr.trim());
        return None;
    }
    assert_eq!(made.status, 0, "{}", made.stderr);
    Some(folder.join("tally.wasm"))
}

#[test]
#[cfg_attr(windows, ignore = "a shell script builds it")]
fn c() {
    if let Some(program) = built("c") {
        is_alike(&program, &[]);
    }
}

#[test]
#[cfg_attr(windows, ignore = "a shell script builds it")]
fn zig() {
    if let Some(program) = built("zig") {
        is_alike(&program, &[]);
    }
}

#[test]
#[cfg_attr(windows, ignore = "a shell script builds it")]
fn go() {
    if let Some(program) = built("go") {
        is_alike(&program, &[]);
    }
}

#[test]
#[cfg_attr(windows, ignore = "a shell script builds it")]
fn assemblyscript() {
    if let Some(program) = built("assemblyscript") {
        is_alike(&program, &[]);
    }
}

#[test]
fn a_python_script() {
    let script = example("languages/python/tally.py");
    match std::env::var("ESSAIM_PYTHON") {
        Ok(python) => is_alike(&script, &["--python", &python]),
        Err(_) => cannot_run("ESSAIM_PYTHON names no Python; hint: examples/languages/README.md"),
    }
}

#[test]
fn a_script_without_a_python_fails_with_a_hint() {
    for options in [&[][..], &["--python", "no/such.wasm"]] {
        let ran = tally(
            &World::new("none"),
            &example("languages/python/tally.py"),
            options,
            "apples\t1\n",
        );
        assert_eq!(ran.status, 1, "{}", ran.stderr);
        for words in ["tally.py is a Python script", "hint:", "--python FILE", "python.wasm"]
            .iter()
            .chain(options.get(1))
        {
            assert!(ran.stderr.contains(words), "{words:?} is not in:\n{}", ran.stderr);
        }
    }
}
