//! Tests of native chunks that are cut short, and of those whose machines fail them.

use std::fs;
use std::process::Stdio;

use essaim_test_support::{process, run, spawn, until};

use super::{
    IS_HERE, fails, guest_of, logged, long_time, open_folder, private, sh, sleepers, with_script,
    worker,
};

#[test]
fn trouble_in_a_pipeline_is_shown_before_what_all_chunks_say() {
    let world = private();
    let script = "[ $1 = a ] || echo 'gzip: unexpected end of file' >&2; seq 9 >&2; echo $1";
    let mut command = world.at(&world.dir.path().join("home"), "run");
    let said =
        run(with_script(command.args(["--native", "--cpus", "1"]), script, &["a", "b"]), b"")
            .well()
            .stderr;
    assert!(said.contains("as on chunk 1:\n  | gzip: unexpected end of file\n  hint:"), "{said}");
}

#[test]
fn what_a_chunk_has_said_before_its_time_limit_arrives() {
    let script = "echo so far >&2; while :; do :; done";
    fails(&sh(&private(), &["--timeout", "200ms"], script, &["a"]), &["CPU time", "so far"]);
}

#[test]
fn a_chunk_whose_writer_is_killed_has_failed() {
    let world = private();
    let script = "(echo head; sleep 900) >$1 & until [ -s $1 ]; do sleep 0.05; done; : >>o";
    fails(&sh(&world, &["--out-file", "saved=o"], script, &["o"]), &["killed while it wrote `o`"]);
    assert!(!world.dir.path().join("saved").exists());
    sh(&world, &["--out-file", "saved=o", "--discard"], script, &["log"]).well();
}

#[test]
fn machines_that_lack_memory_or_a_command_use_up_no_retries() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let peer = worker(&world, &[&allowed[..], &["--memory", "32MiB"]].concat());
    for fault in ["head -c 200M /dev/zero | tail -c 200M | sleep 900", "missing", "kill -KILL $$"] {
        // The author waits until the peer has begun a chunk.
        let script = format!(
            "cd {}; {IS_HERE} || {{ echo >>log; {fault}; exit; }}; until [ -e log ]; do sleep 0.05; done; echo $1",
            folder.display()
        );
        let mut command = guest_of(&world, &[]);
        command.env("DISPLAY", ":0").args(["--peer", &peer.address, "--retries", "0"]);
        let ran = run(with_script(&mut command, &script, &["a", "b", "c"]), b"").well();
        assert!(ran.stdout == b"a\nb\nc\n" && !logged(&folder).is_empty(), "{fault}: {ran:?}");
        fs::remove_file(folder.join("log")).unwrap();
    }
}

#[test]
fn sigterm_to_all_processes_of_a_worker_neither_fails_nor_cuts_a_chunk() {
    fn family(root: u32) -> Vec<u32> {
        let children = process::children(root).into_iter().flat_map(|(child, _)| family(child));
        std::iter::once(root).chain(children).collect()
    }
    // The second script ends like a program that saves what it has.
    for (start, time) in [("", long_time(6)), ("trap 'echo cut; exit 0' TERM;", long_time(7))] {
        let world = private();
        let folder = open_folder(&world, "shared");
        let allowed = ["--allow-write", folder.to_str().unwrap()];
        let doomed = worker(&world, &allowed);
        let next = worker(&world, &allowed);
        let script = format!(
            "{start} cd {}; [ -e log ] || {{ echo >log; sleep {time}; }}; echo $1",
            folder.display()
        );
        let mut command = guest_of(&world, &[&doomed, &next]);
        with_script(command.args(["--retries", "0", "-o", "out"]), &script, &["a"]);
        let (mut job, events) = spawn(command.stdout(Stdio::null()));
        until("a worker runs the chunk", || {
            sleepers(&time).len() == 1 && logged(&folder).len() == 1
        });
        let busy = [&doomed, &next].map(|it| family(it.process())).into_iter().max_by_key(Vec::len);
        // The node gets the signal last, so that it still receives what the chunk reports.
        let busy = busy.unwrap();
        busy[1..].iter().for_each(|pid| _ = process::signal(*pid, "TERM"));
        until("the chunk has ended", || sleepers(&time).is_empty());
        process::signal(busy[0], "TERM");
        assert!(job.wait().unwrap().success(), "{:?}", events.try_iter().collect::<Vec<_>>());
        assert_eq!(fs::read(world.dir.path().join("work/out")).unwrap(), b"a\n");
    }
}
