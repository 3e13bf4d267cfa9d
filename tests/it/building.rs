//! Tests of the build. On a machine whose Rust lacks the target for WebAssembly, scripts stand in for
//! such a `rustc`, and for `rustup`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, World, root, run, script, with_path};
use serde_json::{Value, json};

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

/// Returns all that a command of cargo would compile of other people's crates, each with its features and settings.
fn dependencies(words: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(words.split(' ')).args([
        "--release",
        "--frozen",
        "--unit-graph",
        "-Zunstable-options",
    ]);
    let ran = run(cargo.env("RUSTC_BOOTSTRAP", "1").current_dir(root()), b"").well();
    let graph: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let describe = |unit: &Value| {
        let (_, package) = unit["pkg_id"].as_str()?.strip_prefix("registry+")?.split_once('#')?;
        Some(format!("{package} {}", json!([unit["mode"], unit["features"], unit["profile"]])))
    };
    graph["units"].as_array().unwrap().iter().filter_map(describe).collect()
}

#[test]
fn the_tests_and_the_installation_use_what_the_first_build_has_compiled() {
    let built = dependencies("build");
    assert!(built.len() > 400, "{built:?}");
    assert_eq!(dependencies("build --package essaim-cli"), built);
    let tested = dependencies("test --workspace --config .cargo/tests.toml");
    // Tests need more features of these small crates, on which no large one depends.
    let small = ["flate2@", "serde_spanned@", "toml_", "winnow@", "zlib-rs@"];
    let is_large = |unit: &&String| !small.iter().any(|name| unit.starts_with(name));
    let again: Vec<&String> = built.difference(&tested).filter(is_large).collect();
    assert!(again.is_empty(), "hint: give them their features in cli/Cargo.toml\n{again:#?}");
}
