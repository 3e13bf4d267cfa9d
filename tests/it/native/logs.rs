//! Tests of the logs of running and failed chunks.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use essaim_test_support::{World, copy_env, process, run, spawn, submitted, until, wait_for};

use super::{author, fails, guest_of, logged, open_folder, private, text, with_script, worker};

/// Returns what `essaim VERB` prints for people, in the author's home.
fn printed(world: &World, verb: &str, words: &[&str]) -> String {
    text(run(
        world.at(&world.dir.path().join("author"), verb).args(words).current_dir(world.dir.path()),
        b"",
    ))
}

#[test]
fn both_streams_of_a_remote_chunk_are_shown_while_it_runs_and_after_it_has_failed() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let peer = worker(&world, &["--allow-write", folder.to_str().unwrap()]);
    let script = format!(
        "echo out $1; seq 2000 >&2; printf '\\033]0;title\\007' >&2; until [ -e {}/go ]; do sleep 0.05; done; echo last; exit 3",
        folder.display()
    );
    let mut command = guest_of(&world, &[&peer]);
    let mut older = guest_of(&world, &[&peer]);
    assert_eq!(run(older.args(["--wall", "1s", "no-such-command", ":::", "a"]), b"").status, 124);
    let (mut job, events) = spawn(with_script(command.args(["--retries", "0"]), &script, &["a"]));
    let name = submitted(&events);
    let heading = |state, stream| {
        format!("==> chunk 0 on {} ({state}): standard {stream} <==\n", &peer.peer[..8])
    };
    let numbers: String = (1..=2_000).map(|number| number.to_string() + "\n").collect();
    let all = |state, more| {
        format!(
            "{}out a\n{more}{}{numbers}\\u001b]0;title\\u0007\n",
            heading(state, "output"),
            heading(state, "error")
        )
    };
    until("the logs are shown", || printed(&world, "logs", &[&name, "0"]) == all("running", ""));
    let (mut follower, _events) = spawn(world.author("logs").arg("-f").stdout(Stdio::piped()));
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains("\"out a\""));
    fs::write(folder.join("go"), "").unwrap();
    assert!(lines.any(|line| line.contains("\"last\"")) && follower.wait().unwrap().success());
    assert!(!job.wait().unwrap().success());
    assert_eq!(printed(&world, "logs", &[]), all("failed", "last\n"));
}

#[test]
fn lines_come_while_a_remote_chunk_runs_and_come_once() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let peer = worker(&world, &["--allow-write", folder.to_str().unwrap()]);
    let script = format!(
        "echo first $1; printf 'sec'; echo note >&2; until [ -e {}/go ]; do sleep 0.05; done; echo ond $1",
        folder.display()
    );
    let mut command = guest_of(&world, &[&peer]);
    with_script(command.arg("--line-buffer"), &script, &["a", "b"]);
    let (mut job, events) = spawn(command.stdout(Stdio::piped()));
    assert_eq!(wait_for(&events, "line-buffer")["stdout"], true);
    let mut lines = BufReader::new(job.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next().unwrap();
    assert_eq!(wait_for(&events, "stderr")["line"], "note");
    fs::write(folder.join("go"), "").unwrap();
    let mut all: Vec<String> = lines.chain([first]).collect();
    all.sort_unstable();
    assert_eq!(all, ["first a", "first b", "second a", "second b"]);
    assert!(job.wait().unwrap().success());
}

#[test]
fn lines_of_a_run_that_has_failed_are_called_void() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let peers = [(); 2].map(|()| worker(&world, &allowed));
    let script = format!(
        "cd {}; [ -e log ] && {{ echo good; exit; }}; echo >log; echo bad; until [ -e go ]; do sleep 0.05; done; exit 1",
        folder.display()
    );
    let mut command = guest_of(&world, &peers.each_ref());
    with_script(command.args(["--line-buffer", "--retries", "1"]), &script, &["a"]);
    let (mut job, events) = spawn(command.stdout(Stdio::piped()));
    let mut lines = BufReader::new(job.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "bad");
    fs::write(folder.join("go"), "").unwrap();
    assert!(
        wait_for(&events, "not-final")["message"].to_string().contains("chunk 0 has run again")
    );
    assert_eq!((lines.collect::<Vec<_>>(), logged(&folder).len()), (vec!["good".to_owned()], 1));
}

#[test]
fn a_flood_on_standard_error_costs_no_memory_and_controls_no_terminal() {
    let world = private();
    let peer = worker(&world, &[]);
    let mut command = world.at(&world.dir.path().join("author"), "run");
    command.args([
        "--native",
        "--cpus",
        "0",
        "--line-buffer",
        "--retries",
        "0",
        "--peer",
        &peer.address,
    ]);
    let script =
        "yes \"$(printf '\\033[2J%0999d' 0)\" | head -c 2G >&2; echo; echo the end >&2; exit 1";
    let ran = run(with_script(&mut command, script, &["a"]), b"");
    fails(&ran, &["they are not final", "left out]", "\\u001b[2J", "the end"]);
    let logs = printed(&world, "logs", &[]);
    assert!(!ran.stderr.contains('\x1b') && !logs.contains('\x1b') && logs.ends_with("the end\n"));
    assert!(ran.stderr.len() < 100 << 20 && logs.len() < 300 << 10, "{}", ran.stderr.len());
    assert!(process::peak_bytes(&peer.process().to_string()).unwrap() < 300 << 20);
}

#[test]
fn the_log_file_of_a_failed_chunk_comes_home_from_its_own_folder() {
    let world = private();
    let peer = worker(&world, &[]);
    let mut command = author(&world, &[&peer]);
    command.args(["--halt", "never", "--log", "{}.log", "--out-file", "{}.out=out"]);
    let script = "echo $1 is chunk $ESSAIM_CHUNK >$1.log; : >out; [ $1 != b ]";
    let ran = run(with_script(&mut command, script, &["a", "b", "c"]), b"");
    fails(&ran, &["chunk 1"]);
    assert_eq!(ran.event("log")["path"], "b.log");
    let read = |name: &str| fs::read_to_string(world.dir.path().join(name)).ok();
    let expected = ["a is chunk 0\n", "b is chunk 1\n"].map(|it| Some(it.to_owned()));
    assert_eq!(([read("a.log"), read("b.log")], read("b.out")), (expected, None));
}

#[test]
fn the_log_file_of_a_failed_chunk_comes_home_and_explain_repeats_that_chunk() {
    let world = private();
    let peer = worker(&world, &[]);
    let mut command = author(&world, &[&peer]);
    command.args(["--halt", "never", "--retries", "0", "--log", "{}.log", "--return", "{}.out"]);
    let script = "echo $1 is chunk $ESSAIM_CHUNK | tee $1.log; [ $1 != b ] && : >$1.out";
    let ran = run(with_script(&mut command, script, &["a", "b", "c"]), b"");
    fails(&ran, &["chunk 1"]);
    let read = |name: &str| fs::read_to_string(world.dir.path().join(name)).ok();
    let expected = ["a is chunk 0\n", "b is chunk 1\n"].map(|it| Some(it.to_owned()));
    assert_eq!(([read("a.log"), read("b.log")], read("b.out")), (expected, None));

    fs::remove_file(world.dir.path().join("b.log")).unwrap();
    drop(peer);
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    let explained = printed(&world, "explain", &[&job]);
    let line = explained.lines().find(|line| line.contains("--repeat 1")).expect(&explained);
    let mut shell = Command::new("sh");
    copy_env(&command, &mut shell);
    let own =
        format!("essaim() {{ '{}' \"$@\"; }}; {line}", essaim_test_support::essaim().display());
    let ran = run(shell.args(["-c", &own]).current_dir(world.dir.path()), b"");
    assert!(ran.status == 1 && ran.stdout == b"b is chunk 1\n", "{ran:?}");
    assert_eq!(read("b.log").unwrap(), "b is chunk 1\n");
}
