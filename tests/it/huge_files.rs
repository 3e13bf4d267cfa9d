//! Tests of a huge file, or a huge line, in a place where essaim expects a short one.

use std::fs::{self, File};
use std::process::Command;

use essaim_test_support::{World, guest, in_shell, run};

/// Checks that a command fails with a short message that has `words` and a hint. The command has no
/// memory for a file of a terabyte.
#[track_caller]
fn refuses(command: &Command, words: &str) {
    let ran = run(&mut in_shell("ulimit -d 500000 && exec \"$@\"", command), b"");
    assert!(ran.stderr.len() < 4_096, "the message has {} bytes", ran.stderr.len());
    assert!(matches!(ran.status, 1 | 2), "{}", ran.stderr);
    assert!(ran.stderr.contains(words) && ran.stderr.contains("hint:"), "{}", ran.stderr);
}

#[test]
fn a_huge_file_is_refused_unread() {
    let world = World::new("huge");
    let huge = world.file("huge", "");
    let home = world.dir.path().join("home");
    File::create(&huge).unwrap().set_len(1 << 40).unwrap();
    for settings in [huge.as_path(), "/dev/zero".as_ref()] {
        refuses(world.bare("config").env("ESSAIM_CONFIG", settings), "it has more than 1.0 MiB");
    }
    refuses(world.alone("cancel").args(["abcd", "--key"]).arg(&huge), "it has more than 1.0 MiB");
    refuses(world.alone("install").arg(&huge), "that a program may have");
    refuses(world.alone("run").arg(&huge).arg(guest("echo")), "that a program may have");
    fs::create_dir(&home).unwrap();
    for name in ["node.key", "format"] {
        fs::hard_link(&huge, home.join(name)).unwrap();
    }
    refuses(&world.at(&home, "join"), "node.key is not a key");
}

#[test]
fn a_message_quotes_only_the_ends_of_a_huge_line() {
    let world = World::new("huge-line");
    let line = "é".repeat(100_000);
    for (settings, words) in [
        (line.clone(), "it is not TOML"),
        (format!("'{line}' = 1"), "is no option"),
        (format!("[run]\ncopies = '{line}'"), "invalid value"),
    ] {
        let mut command = world.alone("run");
        command.arg(guest("echo")).args([":::", "1"]);
        refuses(command.env("ESSAIM_CONFIG", world.file("settings", settings)), words);
    }
    let mut command = world.alone("run");
    command.arg("--sshloginfile").arg(world.file("hosts", &line));
    refuses(command.arg(guest("echo")).args([":::", "1"]), "is no host");
}
