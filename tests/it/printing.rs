//! Tests of a standard output that is closed, full, or does not block. Either all bytes arrive, or
//! the command fails.

use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use essaim_test_support::{PATIENCE, Process, World, guest, in_shell, run};
use rustix::net::sockopt::set_socket_send_buffer_size;

use essaim_test_support::full::{CHUNKS, whole};

/// Returns commands that print to standard output, each of another kind.
fn commands(world: &World) -> Vec<Command> {
    let mut commands = vec![world.alone("run")];
    commands[0].args(["--quiet", "--cpus", "1"]).arg(guest("echo")).args([":::", "one"]);
    let others: [&[&str]; 5] = [
        &["config"],
        &["run", "--help"],
        &["swarm", "show"],
        &["shell", "--print", "bash"],
        &["bench", "--list"],
    ];
    commands.extend(others.map(|words| {
        let mut command = world.bare(words[0]);
        command.args(&words[1..]);
        command
    }));
    commands
}

#[test]
fn a_closed_or_full_standard_output_is_an_error() {
    let world = World::new("closed");
    for (redirection, reasons) in [
        (">&-", ["cannot write to standard output: it is closed"; 2]),
        (">/dev/full", ["No space left on device", "the disk is full"]),
    ] {
        for command in commands(&world) {
            let script = format!("exec \"$@\" {redirection}");
            let ran = run(&mut in_shell(&script, &command), b"");
            let is_named = reasons.iter().any(|reason| ran.stderr.contains(reason));
            assert!(ran.status == 1 && is_named, "{command:?}: {} {}", ran.status, ran.stderr);
        }
    }
}

#[test]
fn a_reader_that_closes_the_pipe_gets_no_message() {
    let world = World::new("head");
    for command in commands(&world) {
        // The reader has ended before the command begins.
        let (theirs, _) = UnixStream::pair().unwrap();
        let mut command = in_shell("exec \"$@\"", &command);
        let ended = command.stdout(OwnedFd::from(theirs)).output().unwrap();
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert_eq!((ended.status.code(), &*stderr), (Some(141), ""), "{command:?}");
    }
}

#[test]
fn an_output_that_does_not_block_is_complete() {
    let world = World::new("nonblocking");
    let (theirs, mut ours) = UnixStream::pair().unwrap();
    // Another process may set this at any time, because both use the same socket or pipe.
    theirs.set_nonblocking(true).unwrap();
    // The buffer is shorter than the output of a chunk.
    set_socket_send_buffer_size(&theirs, 4_096).unwrap();
    ours.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut command = world.alone("run");
    command
        .args(["--quiet", "--cpus", "1", "--block", "1"])
        .arg(guest("swell"))
        .arg(format!("0..{CHUNKS}"));
    let mut child = Process(command.stdout(OwnedFd::from(theirs)).spawn().unwrap());
    // The command has a handle to the socket, too, which would otherwise stay open.
    drop(command);
    let mut printed = Vec::new();
    ours.read_to_end(&mut printed).unwrap();
    assert!(child.wait().unwrap().success());
    assert!(printed == whole(), "{} bytes", printed.len());
}
