//! Tests of the build on a machine whose Rust lacks the target for WebAssembly. Scripts stand in for
//! such a `rustc`, and for `rustup`.

use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, World, root, run, script, with_path};

/// Compiler that looks for the target's standard library in the test's folder.
const RUSTC: &str = r#"#!/bin/sh
[ "$2" != target-libdir ] || exec echo "$FOLDER/library"
exec rustc "$@"
"#;

/// Runs cargo in this repository, with an empty build folder, and `rustup` as the text of rustup.
fn cargo(world: &World, rustup: &str, words: &str) -> Ran {
    let folder = world.dir.path();
    script(folder.join("other-rustc"), RUSTC);
    script(folder.join("bin/rustup"), &format!("#!/bin/sh\n{rustup}"));
    let mut cargo = with_path(Command::new(env!("CARGO")), folder.join("bin"));
    cargo.env("RUSTC", folder.join("other-rustc")).env("FOLDER", folder).current_dir(root());
    cargo.args(words.split(' ')).args(["--frozen", "--jobs", "2", "--color", "never"]);
    run(cargo.arg("--target-dir").arg(folder.join("target")), b"")
}

#[test]
fn without_the_target_a_build_stops_at_its_start_and_names_the_command() {
    let ran = cargo(&World::new("no-target"), "exit 1", "build --release");
    let hint = "hint: run `rustup target add wasm32-wasip1`";
    assert!(ran.status == 101 && ran.stderr.contains(hint), "{}", ran.stderr);
    // A whole build has more than 400 crates.
    assert!(ran.stderr.matches("Compiling ").count() < 20, "{}", ran.stderr);
}

#[test]
fn rustup_adds_the_target() {
    let world = World::new("new-target");
    let adds = r#"mkdir "$FOLDER/library" && echo "$@" >"$FOLDER/library/libstd-0.rlib""#;
    cargo(&world, adds, "build --release --package rustc-std-workspace-core").well();
    let words = fs::read_to_string(world.dir.path().join("library/libstd-0.rlib")).unwrap();
    assert_eq!(words, "target add wasm32-wasip1\n");
}
