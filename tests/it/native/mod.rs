//! Tests of native programs, with the commands that every Linux has.

mod confinement;
mod consent;
mod jobs;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, run};

/// Returns a private swarm. Everybody may use its folder, because the programs of root run as
/// another user.
pub fn private(name: &str) -> World {
    let world = World::new(name);
    fs::set_permissions(world.dir.path(), fs::Permissions::from_mode(0o1777)).unwrap();
    let key = run(world.bare("swarm").args(["new", name]), b"").well().stdout;
    let file = world.file("key.swarm", key);
    world.in_swarm(file.display().to_string())
}

/// Starts a worker with one core that runs native programs.
pub fn worker(world: &World, options: &[&str]) -> Worker {
    let mut join = world.alone("join");
    join.arg("--native").args(options);
    Worker::start(join)
}

/// Returns the author's command for a native job that `workers` run. Without any, the author does.
pub fn author(world: &World, workers: &[&Worker]) -> Command {
    let mut command = world.author("run");
    command.arg("--native").current_dir(world.dir.path());
    command.args(["--cpus", if workers.is_empty() { "1" } else { "0" }]);
    command.args(workers.iter().flat_map(|worker| ["--peer", &worker.address]));
    command
}

/// Completes a command with a script for `sh`, which gets each of `values` as `$1`.
fn with_script<'a>(command: &'a mut Command, script: &str, values: &[&str]) -> &'a mut Command {
    command.args(["sh", "--", "-c", script, "sh", "{}", ":::"]).args(values)
}

/// Creates a folder in which every user can write.
pub fn open_folder(world: &World, name: &str) -> PathBuf {
    let folder = world.dir.path().join(name);
    fs::create_dir_all(&folder).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
    folder
}

/// Returns the output of a command that has succeeded.
#[track_caller]
fn text(ran: Ran) -> String {
    String::from_utf8(ran.well().stdout).unwrap()
}

/// Checks that a command has failed with a message that contains all of `words`.
#[track_caller]
fn fails(ran: &Ran, words: &[&str]) {
    let has_all = words.iter().all(|word| ran.stderr.contains(word));
    assert!(ran.status > 0 && has_all, "status {}, {words:?} in {}", ran.status, ran.stderr);
}

/// Returns a time for `sleep` by which [`sleepers`] finds the processes of one test.
fn long_time(test: u32) -> String {
    format!("{}.{}", 1_000 + test, std::process::id())
}

/// Returns the state of each process that runs `sleep TIME`. `T` is stopped.
fn sleepers(time: &str) -> Vec<char> {
    let state = |entry: fs::DirEntry| {
        let words = fs::read(entry.path().join("cmdline")).ok()?;
        (words == format!("sleep\0{time}\0").as_bytes()).then_some(())?;
        fs::read_to_string(entry.path().join("stat")).ok()?.rsplit(") ").next()?.chars().next()
    };
    fs::read_dir("/proc").unwrap().flatten().filter_map(state).collect()
}
