//! Tests of the messages for wrong arguments and misbehaving programs. Each run ends with a
//! message, its subject and a hint, and without a panic.

use essaim_test_support::{Worker, World, guest, refused, run};

#[test]
fn no_such_program() {
    let world = World::new("uses");
    for program in ["no/such.wasm", "no/such.py"] {
        let words = ["no program at", program];
        refused(world.alone("run").args([program, ":::", "1"]), 1, &words);
    }
}

#[test]
fn no_such_input() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("echo")).arg("no/such.txt"), 1, &["no/such.txt"]);
}

#[test]
fn a_folder_without_a_program() {
    let world = World::new("uses");
    refused(world.alone("run").arg(world.dir.path()).args([":::", "1"]), 1, &["Cargo.toml"]);
}

#[test]
fn not_a_webassembly_module() {
    let world = World::new("uses");
    let file = world.file("photo.jpg", [0xff, 0xd8, 0xff, 0xe0, 0, 16]);
    refused(
        world.alone("run").arg(file).args([":::", "1"]),
        1,
        &["photo.jpg", "not a WebAssembly program"],
    );
}

#[test]
fn an_unknown_import() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("import")).args([":::", "1"]), 1, &["env::open_socket"]);
}

#[test]
fn a_program_that_traps() {
    let world = World::new("uses");
    refused(
        world.alone("run").arg(guest("trap")).args([":::", "1"]),
        1,
        &["chunk 0", "trapped", "unreachable"],
    );
}

#[test]
fn a_program_that_exceeds_its_fuel() {
    let world = World::new("uses");
    let out = ["chunk 0", "more than its limit of 100000 units of fuel", "--fuel"];
    refused(
        world.alone("run").args(["--fuel", "100000"]).arg(guest("loop")).args([":::", "1"]),
        1,
        &out,
    );
}

#[test]
fn missing_data_and_invalid_names_of_data() {
    let world = World::new("uses");
    let with = |data: &[&str]| {
        let mut command = world.alone("run");
        for data in data {
            command.args(["--data", data]);
        }
        command.arg(guest("cat")).args([":::", "1"]);
        command
    };
    let file = world.file("x", "x").display().to_string();
    refused(&mut with(&["no/such"]), 1, &["no/such"]);
    refused(&mut with(&[&format!("../x={file}")]), 2, &["\"../x\"", "--data NAME=FILE"]);
    refused(&mut with(&[&file, &file]), 2, &["\"x\""]);
    // The folder contains itself.
    let folder = world.dir.path().join("folder");
    std::fs::create_dir(&folder).unwrap();
    essaim_os::testing::symlink(&folder, folder.join("link")).unwrap();
    refused(&mut with(&[folder.to_str().unwrap()]), 1, &["folder/link", "leads back"]);
}

#[test]
fn a_program_that_writes_files_instead_of_output() {
    let world = World::new("uses");
    let write = |path| {
        let mut command = world.alone("run");
        run(command.args(["--cpus", "1"]).arg(guest("scribe")).args([":::", path]), b"")
    };
    let unsaved = write("result");
    assert_eq!((unsaved.status, &unsaved.stdout[..]), (1, &b""[..]));
    assert!(unsaved.stderr.contains("no option saves: `/result`"), "{}", unsaved.stderr);
    let saved = world.dir.path().join("saved");
    let out_file = format!("{}=/result", saved.display());
    let mut command = world.alone("run");
    command.args(["--cpus", "1", "--out-file", &out_file]).arg(guest("scribe"));
    let kept = run(command.args([":::", "result"]), b"").well();
    assert_eq!(std::fs::read(saved).unwrap(), b"result");
    assert!(!kept.stderr.contains("hint"), "{}", kept.stderr);
    let printed = write("dev/stdout").well();
    assert_eq!(printed.stdout, b"dev/stdout");
    assert!(!printed.stderr.contains("hint"), "{}", printed.stderr);
}

#[test]
fn more_arguments_than_a_job_can_have() {
    let world = World::new("uses");
    let many = (0..1_100).map(|number| number.to_string());
    let mut command = world.alone("run");
    command.arg(guest("args")).args([":::", "1", "--"]).args(many);
    refused(&mut command, 2, &["1100 arguments", "at most 1024"]);
    let mut command = world.alone("run");
    command.arg(guest("args")).args([":::", "1", "--", &"x".repeat(9_000)]);
    refused(&mut command, 2, &["9000 bytes"]);
}

#[test]
fn a_program_that_exits_3() {
    let world = World::new("uses");
    refused(
        world.alone("run").arg(guest("exit3")).args([":::", "1", "2"]),
        1,
        &["exit status 3", "the bees are gone", "--halt never"],
    );
}

#[test]
fn a_program_that_loops_for_ever() {
    let world = World::new("uses");
    let mut command = world.alone("run");
    refused(
        command.args(["--timeout", "300ms"]).arg(guest("loop")).args([":::", "1"]),
        1,
        &["chunk 0", "300 ms of CPU time"],
    );
}

#[test]
fn a_program_that_allocates_without_end() {
    let world = World::new("uses");
    let mut command = world.alone("run");
    refused(
        command.args(["--memory", "64MiB"]).arg(guest("hoard")).args([":::", "1"]),
        1,
        &["67108864 bytes of memory"],
    );
}

#[test]
fn a_program_that_prints_without_end() {
    let world = World::new("uses");
    let mut command = world.alone("run");
    refused(
        command.args(["--max-output", "1MiB"]).arg(guest("flood")).args([":::", "1"]),
        1,
        &["1048576 bytes"],
    );
}

#[test]
fn a_failure_at_a_peer_is_reported_with_its_message() {
    let world = World::new("far");
    let worker = Worker::start(world.alone("join"));
    let mut command = world.alone("run");
    command
        .args(["--cpus", "0", "--peer", &worker.address])
        .arg(guest("exit3"))
        .args([":::", "1", "2"]);
    refused(&mut command, 1, &[&worker.peer[..8], "exit status 3", "the bees are gone"]);
}

#[test]
fn an_empty_input() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("echo")), 1, &["the input is empty"]);
    let file = world.file("empty", "");
    let words = format!("{} is empty", file.display());
    refused(world.alone("run").arg(guest("echo")).arg(file), 1, &[&words]);
}

#[test]
fn parameters_without_a_value() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("echo")).arg(":::"), 2, &[":::"]);
    refused(world.alone("run").arg(guest("echo")).args([":::", "1", ":::"]), 2, &["list 2"]);
}

#[test]
fn parameters_and_an_input() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("echo")).args(["0..10", ":::", "1"]), 2, &["both"]);
}

#[test]
fn a_reversed_range() {
    let world = World::new("uses");
    refused(world.alone("run").arg(guest("echo")).arg("10..2"), 2, &["10..2", "2..10"]);
}

#[test]
fn an_invalid_peer_address() {
    let world = World::new("uses");
    refused(
        world.alone("run").args(["--peer", "not an address"]).arg(guest("echo")).args([":::", "1"]),
        2,
        &["--peer"],
    );
}

#[test]
fn a_port_in_use() {
    let world = World::new("uses");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let mut command = world.alone("join");
    command.args(["--listen", &format!("/ip4/127.0.0.1/tcp/{port}")]);
    refused(&mut command, 1, &[&port]);
}

#[test]
fn other_peoples_programs_without_a_sandbox_process() {
    let world = World::new("uses");
    let mut command = world.alone("run");
    command.args(["--lend", "--sandbox", "none"]).arg(guest("echo")).args([":::", "1"]);
    refused(&mut command, 1, &["only in sandbox processes", "--sandbox none"]);
}

#[test]
fn two_nodes_in_one_home() {
    let world = World::new("uses");
    let home = world.dir.path().join("shared");
    let mut join = world.bare("join");
    let _one = Worker::start({
        join.arg("--home").arg(&home).arg("--no-mdns");
        join
    });
    refused(
        world.bare("join").arg("--home").arg(&home).arg("--no-mdns"),
        1,
        &["another essaim is running", "--home DIR"],
    );
}

#[test]
#[cfg(linux)]
fn a_home_that_is_not_a_folder() {
    let world = World::new("uses");
    let home = std::path::Path::new("/dev/full");
    refused(
        world.bare("run").arg("--home").arg(home).arg(guest("echo")).args([":::", "1"]),
        1,
        &["/dev/full"],
    );
}

#[test]
fn the_help_has_examples() {
    let world = World::new("uses");
    for verb in ["join", "run", "peers"] {
        let ran = run(world.bare(verb).arg("--help"), b"").well();
        assert!(String::from_utf8_lossy(&ran.stdout).contains("Usage: essaim"), "{verb}");
    }
}
