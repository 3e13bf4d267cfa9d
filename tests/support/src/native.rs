//! Swarms, workers and authors for native programs.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use crate::{Ran, Worker, World};

/// Returns a private swarm. Everybody may use its folder, because the programs of root run as
/// another user.
pub fn private() -> World {
    let world = World::private();
    fs::set_permissions(world.dir.path(), fs::Permissions::from_mode(0o1777)).unwrap();
    world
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

/// Creates a folder in which every user can write.
pub fn open_folder(world: &World, name: &str) -> PathBuf {
    let folder = world.dir.path().join(name);
    fs::create_dir_all(&folder).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
    folder
}

/// Checks that a command has failed with a message that contains all of `words`.
#[track_caller]
pub fn fails(ran: &Ran, words: &[&str]) {
    let has_all = words.iter().all(|word| ran.stderr.contains(word));
    assert!(ran.status > 0 && has_all, "status {}, {words:?} in {}", ran.status, ran.stderr);
}
