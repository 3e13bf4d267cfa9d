//! Tests that other users of the machine cannot read the files of a node.

use std::fs;

use essaim_test_support::{Worker, World, guest, run, until};

#[test]
fn other_users_can_read_nothing_that_nodes_write() {
    let world = World::new("private");
    let worker = Worker::start(world.near("join"));
    let mut author = world.near("run");
    author.args(["--json", "--cpus", "0", "--peer", &worker.address]);
    let ran = run(author.arg(guest("brief")).args([":::", "1", "2"]), b"").well();
    assert_eq!(ran.stdout, b"1\n2\n");

    // The folder of the swarm is in a folder of this machine.
    let meeting_place = world.dir.path().join("essaim");
    until("the worker publishes its addresses", || {
        let mut machines = fs::read_dir(&meeting_place).into_iter().flatten().flatten();
        machines.any(|machine| machine.path().join(world.swarm()).is_dir())
    });
    // The homes of the worker and the author, the folder in which they find each other, and the one
    // with their compiled programs.
    let mut left =
        ["home0", "home1", "essaim", "cache"].map(|name| world.dir.path().join(name)).to_vec();
    let mut names = Vec::new();
    while let Some(path) = left.pop() {
        // The running worker may delete a temporary file meanwhile.
        let Ok(about) = fs::symlink_metadata(&path) else { continue };
        let Ok(access) = essaim_os::private::access_of_others(&path) else { continue };
        assert_eq!(access, None, "{}", path.display());
        if about.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
        names.push(path.file_name().unwrap().to_str().unwrap().to_owned());
    }
    for name in ["home0", "home1", "compiled", "control", "past", "nodes"] {
        assert!(names.iter().any(|found| found == name), "there is no {name} among {names:?}");
    }
}
