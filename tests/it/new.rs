//! Test that creates a job with `essaim new`, tests it and runs it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

#[cfg(linux)]
use essaim_test_support::{Process, process, until, with_signals};
use essaim_test_support::{World, refused, run};

/// Returns the command `essaim new`, run in the test's temporary folder.
fn new(world: &World, arguments: &[&str]) -> Command {
    let mut command = world.bare("new");
    command.args(arguments).current_dir(world.dir.path());
    command
}

#[test]
fn a_new_job_builds_passes_its_tests_and_runs() {
    let world = World::new("new");
    // Inside a workspace that does not list the new package.
    world.file("Cargo.toml", "[workspace]\nmembers = []\n");
    run(&mut new(&world, &["jobs/hello-2"]), b"").well();
    let folder = world.dir.path().join("jobs/hello-2");

    let mut cargo = Command::new(env!("CARGO"));
    // All dependencies were fetched for this build; the later run reuses those built for the host.
    cargo
        .args(["test", "--release", "--offline"])
        .current_dir(&folder)
        .env_remove("CARGO_TARGET_DIR");
    let tested = run(&mut cargo, b"").well();
    assert!(String::from_utf8_lossy(&tested.stdout).contains("2 passed"), "{}", tested.stderr);

    let mut essaim = world.alone("run");
    essaim
        .arg(".")
        .arg("0..1_000")
        .current_dir(&folder)
        .env_remove("CARGO_TARGET_DIR")
        .env("CARGO_NET_OFFLINE", "true");
    assert_eq!(run(&mut essaim, b"").well().stdout, b"143\n");

    let mut install = world.author("install");
    install
        .arg(".")
        .current_dir(&folder)
        .env_remove("CARGO_TARGET_DIR")
        .env("CARGO_NET_OFFLINE", "true");
    run(&mut install, b"").well();
    let mut essaim = world.author("run");
    essaim.args(["hello-2", "0..1_000"]).current_dir(world.dir.path());
    assert_eq!(run(&mut essaim, b"").well().stdout, b"143\n");
}

/// Creates a Rust program whose main function has the body `main`, and returns its folder.
fn program(world: &World, name: &str, main: &str) -> PathBuf {
    let folder = world.dir.path().join(name);
    fs::create_dir_all(folder.join("src")).unwrap();
    let manifest =
        format!("[package]\nname = '{name}'\nversion = '0.1.0'\nedition = '2024'\n[workspace]\n");
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    fs::write(folder.join("src/main.rs"), format!("fn main() {{ {main} }}\n")).unwrap();
    folder
}

/// Creates a Rust program that does not compile, and returns its folder. The compiler's message
/// contains the word `bees`.
pub fn broken_program(world: &World) -> PathBuf {
    program(world, "typo", "bees();")
}

#[test]
fn a_program_is_built_with_simd_unless_the_user_has_set_other_flags() {
    let world = World::new("simd");
    let folder = program(&world, "simd", r#"println!("{}", cfg!(target_feature = "simd128"));"#);
    let has_simd = |options: &[&str], flags: &[(&str, &str)]| {
        let mut essaim = world.alone("run");
        essaim.args(options).arg(&folder).args([":::", "1"]);
        for name in [
            "CARGO_BUILD_RUSTFLAGS",
            "CARGO_ENCODED_RUSTFLAGS",
            "CARGO_TARGET_DIR",
            "CARGO_TARGET_WASM32_WASIP1_RUSTFLAGS",
            "RUSTFLAGS",
        ] {
            essaim.env_remove(name);
        }
        essaim.envs(flags.iter().copied());
        let printed = run(&mut essaim, b"").well().stdout;
        String::from_utf8(printed).unwrap().trim().parse::<bool>().unwrap()
    };
    assert!(has_simd(&[], &[]));
    assert!(!has_simd(&["--no-simd"], &[]));
    for variable in ["RUSTFLAGS", "CARGO_BUILD_RUSTFLAGS"] {
        assert!(!has_simd(&[], &[(variable, "-Ccodegen-units=1")]), "{variable}");
    }

    let configuration = folder.join(".cargo/config.toml");
    fs::create_dir(folder.join(".cargo")).unwrap();
    let flags = "rustflags = '-Ccodegen-units=1'\n";
    fs::write(&configuration, format!("[target.wasm32-wasip1]\n{flags}")).unwrap();
    assert!(!has_simd(&[], &[]));
    // Flags for all targets are rarely meant for WebAssembly. They are used, too.
    fs::write(&configuration, format!("[build]\n{flags}")).unwrap();
    assert!(has_simd(&[], &[]));
}

#[test]
fn the_messages_of_the_compiler_are_shown() {
    let world = World::new("typo");
    let folder = broken_program(&world);
    let messages = |options: &[&str]| {
        let mut essaim = world.alone("run");
        essaim.args(options).arg(&folder).args([":::", "1"]).env_remove("CARGO_TARGET_DIR");
        let ran = run(&mut essaim, b"");
        assert_eq!(ran.status, 1, "{}", ran.stderr);
        ran.stderr
    };
    let plain = messages(&[]);
    let place = |word: &str| plain.find(word).unwrap_or_else(|| panic!("no {word:?} in {plain}"));
    assert!(place("Compiling typo") < place("`bees`") && place("`bees`") < place("does not build"));
    let quiet = messages(&["--quiet"]);
    assert!(quiet.contains("`bees`") && !quiet.contains("Compiling"), "{quiet}");

    let json = messages(&["--json"]);
    let events: Vec<Value> =
        json.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let is_message = |event: &Value| {
        event["event"] == "build-output" && event["text"].as_str().unwrap().contains("`bees`")
    };
    assert!(events.iter().any(is_message), "{json}");
}

#[test]
fn a_missing_compiler_is_not_taken_for_a_missing_target() {
    let world = World::new("no-compiler");
    let mut essaim = world.alone("run");
    // Without a toolchain, the compiler of rustup fails, too.
    essaim.arg(broken_program(&world)).args([":::", "1"]).env("RUSTC", "false");
    let ran = run(&mut essaim, b"");
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    for words in ["there is no Rust compiler", "rustup default stable"] {
        assert!(ran.stderr.contains(words), "{}", ran.stderr);
    }
}

#[test]
#[cfg(linux)]
fn a_signal_during_a_build_ends_cargo() {
    use std::os::unix::fs::PermissionsExt;

    let world = World::new("build-signal");
    let folder = broken_program(&world);
    let started = world.dir.path().join("started");
    // Like a cargo that waits for another one.
    let script = format!("#!/bin/sh\necho $$ > '{}'\nexec sleep 600\n", started.display());
    let cargo = world.file("cargo", script);
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o700)).unwrap();
    for signal in ["INT", "TERM", "HUP"] {
        let mut essaim = world.alone("run");
        essaim.arg(&folder).args([":::", "1"]).env("CARGO", &cargo);
        let mut essaim = with_signals("--default-signal=HUP", &essaim);
        let mut essaim = Process(essaim.spawn().unwrap());
        let mut cargo = None;
        until("cargo runs", || {
            cargo = fs::read_to_string(&started).ok().and_then(|id| id.trim().parse().ok());
            cargo.is_some()
        });
        assert!(process::signal(essaim.id(), signal));
        assert_eq!(essaim.wait().unwrap().code(), Some(130), "{signal}");
        until("cargo has ended", || !process::is_running(cargo.unwrap()));
        fs::remove_file(&started).unwrap();
    }
}

#[test]
fn an_existing_folder_and_an_invalid_name_are_refused() {
    let world = World::new("new");
    fs::create_dir(world.dir.path().join("there")).unwrap();
    for (name, status, words) in [
        ("there", 1, ["cannot create the folder there", "another name"]),
        ("2nd job", 2, ["2nd job", "begins with a letter"]),
    ] {
        refused(&mut new(&world, &[name]), status, &words);
    }
    assert_eq!(fs::read_dir(world.dir.path().join("there")).unwrap().count(), 0);
    assert!(!world.dir.path().join("2nd job").exists());
}
