//! Tests of the cache of compiled programs, which the nodes of one user on one machine share.

use std::fs;
use std::path::{Path, PathBuf};

use essaim_test_support::{World, guest, run};

/// Returns the compiled programs in a folder and in all folders below it, in alphabetical order.
fn compiled(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = entries
        .flat_map(|path| if path.is_dir() { compiled(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "cwasm"))
        .collect();
    found.sort();
    found
}

#[test]
fn the_nodes_of_one_user_compile_a_program_once() {
    let world = World::new("compiled-once");
    let input = world.file("input", "a\nb\nc\n");
    // The author's process tries the program on the input, and sandbox processes run the chunks.
    let run_in = |home: &str| {
        let mut command = world.at(&world.dir.path().join(home), "run");
        run(command.arg(guest("brief")).arg(&input), b"").well();
    };
    run_in("one");
    let files = compiled(world.dir.path());
    assert_eq!(files.len(), 2, "{files:?}");
    // The old files stay under other names, so that no new file can have their numbers.
    let numbers = || {
        let number = |file: &PathBuf| essaim_os::file::identify(file).unwrap().0;
        files.iter().map(number).collect::<Vec<_>>()
    };
    for (number, file) in files.iter().enumerate() {
        fs::hard_link(file, world.dir.path().join(format!("old{number}"))).unwrap();
    }
    let before = numbers();
    run_in("other");
    assert_eq!(compiled(world.dir.path()), files);
    assert_eq!(numbers(), before);
}

#[test]
fn without_a_cache_folder_a_home_keeps_its_compiled_programs() {
    let world = World::new("no-cache-folder");
    let home = world.dir.path().join("home");
    let mut command = world.at(&home, "run");
    // A file is in the way.
    command.env("XDG_CACHE_HOME", world.file("file", ""));
    let ran = run(command.arg(guest("brief")).args([":::", "a"]), b"").well();
    assert_eq!(ran.stdout, b"a\n");
    assert_eq!(compiled(&home), compiled(world.dir.path()));
    assert_eq!(compiled(&home).len(), 1);
}

#[test]
#[cfg(linux)]
fn if_a_node_dies_while_it_compiles_a_program_another_one_does_so() {
    use std::process::Stdio;

    use essaim_test_support::{Worker, process, spawn, until};

    let world = World::new("compiler-dies");
    let mut workers = [(); 2].map(|()| Worker::start(world.alone("join")));
    let program = world.file("large.wat", essaim_test_support::large_program());
    let mut author = world.author("run");
    author.args(["--cpus", "0", "--peer", &workers[0].address, "--peer", &workers[1].address]);
    let (mut author, _events) = spawn(author.arg(program).args([":::", "a"]).stdout(Stdio::null()));
    let mut first = None;
    until("a worker compiles the program", || {
        let compiles = |worker: &Worker| {
            worker.sandboxes().iter().any(|(compiler, _)| process::signal(*compiler, "STOP"))
        };
        first = workers.iter().position(compiles);
        first.is_some()
    });
    workers[first.unwrap()].kill();
    assert!(author.wait().unwrap().success());
}
