//! Test of programs that others have written (`examples/programs`). In essaim, each program must
//! write the same bytes as natively with GNU parallel, compiled now or before. A program is skipped
//! with a message if `examples/programs/build` has not built it, and all are in a debug build.
//!
//! `cargo test --release --test programs -- --nocapture` also prints the table of that folder's
//! README. `.ci/slow programs` builds the programs, and runs it.
#![cfg(linux)]
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test, and its table")]

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use essaim_test_support::{World, cannot_run, copy_env, essaim, example, process, root};
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};
use serde::Deserialize;
use tempfile::TempDir;

/// Settings of the command. It finds only this test's nodes, and computes everything again.
const SETTINGS: &str = "
quiet = true
no-mdns = true
listen = ['/ip4/127.0.0.1/tcp/0']
[run]
no-cache = true
";

/// List of programs, `programs.toml`.
#[derive(Deserialize)]
struct Gallery {
    program: Vec<Program>,
}

/// Program in `programs.toml`, with two commands for the same work.
#[derive(Deserialize)]
struct Program {
    name: String,
    toolchain: String,
    work: String,
    essaim: String,
    parallel: String,
}

/// Command that has ended.
struct Ran {
    /// Folder with all that the command has written. What it has printed is in the file `printed`.
    folder: TempDir,
    /// Real time of the command, in seconds.
    seconds: f64,
    /// CPU time of the command and of all processes that it has started, in seconds.
    cpu_seconds: f64,
}

/// Runs a command in a new folder that contains the programs and files of the gallery.
#[track_caller]
fn ran(world: &World, built: &Path, command: &str) -> Ran {
    let folder = tempfile::tempdir_in(built).unwrap();
    // Hard links, as copies would take long.
    let links = [built.join("run/."), folder.path().to_owned()];
    assert!(Command::new("cp").arg("-al").args(links).status().unwrap().success());

    let mut shell = Command::new("sh");
    copy_env(&world.bare("run"), &mut shell);
    let own = [essaim().parent().unwrap().to_owned(), built.join("bin")];
    let path = env::var_os("PATH").unwrap_or_default();
    shell.env("PATH", env::join_paths(own.into_iter().chain(env::split_paths(&path))).unwrap());
    shell.env("ESSAIM_SWARM", world.swarm()).env("PARALLEL_HOME", world.dir.path());
    shell.args(["-c", command]).current_dir(&folder);

    let began = Instant::now();
    let before = process::family_cpu_seconds("self");
    let output = shell.output().unwrap();
    let seconds = began.elapsed().as_secs_f64();
    // Sandbox processes can end after the command. Their CPU time counts once they were waited for.
    while wait(WaitOptions::empty()).is_ok() {}
    let cpu_seconds = process::family_cpu_seconds("self") - before;
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command}\n{stderr}");
    fs::write(folder.path().join("printed"), output.stdout).unwrap();
    Ran { folder, seconds, cpu_seconds }
}

/// Checks that two commands have written the same files with the same bytes.
#[track_caller]
fn assert_same(one: &Ran, other: &Ran, command: &str) {
    let mut diff = Command::new("diff");
    let output = diff.arg("-rq").arg(one.folder.path()).arg(other.folder.path()).output().unwrap();
    assert!(output.status.success(), "{command}\n{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long in a debug build; hint: cargo test --release")]
fn programs_of_others_write_the_same_bytes_as_natively() {
    let list = fs::read_to_string(example("programs/programs.toml")).unwrap();
    let gallery: Gallery = toml::from_str(&list).unwrap();
    assert!(gallery.program.len() >= 8);
    let built: PathBuf = root().join("target/programs");
    let world = World::new("programs");
    fs::create_dir_all(world.dir.path().join("config/essaim")).unwrap();
    world.file("config/essaim/essaim.toml", SETTINGS);
    // Processes that outlive their parent become children of this one.
    set_child_subreaper(Some(getpid())).unwrap();

    println!("| program | language | work | same bytes | CPU time | real time | words |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for program in &gallery.program {
        let Program { name, toolchain, work, essaim, parallel } = program;
        if !built.join("done").join(name).exists() {
            cannot_run(format!("{name} is not built; hint: run examples/programs/build"));
            continue;
        }
        let native = ran(&world, &built, parallel);
        // The first time, the program is compiled.
        assert_same(&native, &ran(&world, &built, essaim), essaim);
        let again = ran(&world, &built, essaim);
        assert_same(&native, &again, essaim);
        let cpu = again.cpu_seconds / native.cpu_seconds;
        let time = again.seconds / native.seconds;
        let words = |command: &str| command.split_whitespace().count();
        let words = format!("{} / {}", words(essaim), words(parallel));
        println!("| {name} | {toolchain} | {work} | yes | {cpu:.1} × | {time:.1} × | {words} |");
    }
}
