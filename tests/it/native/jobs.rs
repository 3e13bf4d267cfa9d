//! Tests of what a native chunk gets and returns, and of native jobs that meet failures.

use std::fs;
use std::process::Stdio;

use essaim_test_support::{guest, process, random_lines, run, script, spawn, submitted, until};

use super::{
    IS_HERE, author, fails, guest_of, logged, long_time, open_folder, private, sh, sleepers, text,
    with_script, worker,
};

#[test]
fn values_and_names_stay_text() {
    let world = private();
    let values =
        ["it's \"so\"", "$(touch x)", "`id`; true", "-n", "--help", "* ?", "a\\nb", "é $HOME"];
    let mut command = author(&world, &[]);
    command.args(["printf", "--", "[%s]", "{}", ":::"]).args(values);
    assert_eq!(text(run(&mut command, b"")), values.map(|value| format!("[{value}]")).concat());
    // `cat` would take the first name for an option.
    let names = ["-n", "$(id) 'x'.txt"].map(|name| world.file(name, name).display().to_string());
    world.file("list", "-n\n$(id) 'x'.txt\n");
    for inputs in [&["--files-from", "list"], &names.each_ref().map(String::as_str)] {
        let mut command = author(&world, &[]);
        command.args(["--per-file", "cat"]).args(inputs).args(["--", "{}", "-"]);
        assert_eq!(text(run(&mut command, b"")), "-n$(id) 'x'.txt", "standard input is empty");
    }
}

#[test]
fn a_large_input_passes_through_a_command_on_a_peer() {
    let world = private();
    let input = random_lines(100_000);
    let peer = worker(&world, &[]);
    for (command, expected) in [("cat", input.as_str()), ("true", "")] {
        let ran = run(
            author(&world, &[&peer])
                .args(["--block", "2MiB", command])
                .arg(world.file("in", &input)),
            b"",
        );
        assert!(text(ran) == expected);
    }
}

#[test]
fn a_script_travels_and_each_chunk_has_fresh_files() {
    let world = private();
    let path = |name: &str| world.dir.path().join(name);
    let body = "#!/usr/bin/env sh\nfind . -type f | sort | xargs; cat model/w $1 >small/${1##*/}
        echo spoilt >model/w; mkdir -p more/deep; echo $ESSAIM_CHUNK >more/deep/$ESSAIM_CHUNK
        mkdir locked; : >locked/x; chmod 0 locked";
    script(path("work.sh"), body);
    for (name, content) in
        [("model/w", "w"), ("model/v", "v"), ("in/a", "A"), ("in/b", "B"), ("in/c", "C")]
    {
        fs::create_dir_all(path(name).parent().unwrap()).unwrap();
        world.file(name, content);
    }
    let peer = worker(&world, &[]);
    let mut command = author(&world, &[&peer]);
    command.args([
        "--discard",
        "--data",
        "model",
        "--out-file",
        "out/{/}=small/{/}",
        "--collect",
        "all/{/}=more",
    ]);
    let ran =
        run(command.args(["--per-file", "./work.sh", "in/a", "in/b", "in/c", "--", "{}"]), b"");
    let seen = ["a", "b", "c"].map(|name| format!("./in/{name} ./model/v ./model/w\n"));
    assert_eq!(text(ran), seen.concat());
    for (name, content) in
        [("out/a", "wA"), ("out/c", "wC"), ("all/a/deep/0", "0\n"), ("all/c/deep/2", "2\n")]
    {
        assert_eq!(fs::read_to_string(path(name)).unwrap(), content);
    }
}

#[test]
fn each_chunk_finds_the_data_in_its_own_folder_unchanged() {
    let world = private();
    world.file("big", "data");
    let script = "stat -c '%s %a' copy; $1 copy";
    let ran = sh(&world, &["--data", "copy=big"], script, &["chmod 600", "rm", "true"]);
    assert_eq!(text(ran), "4 644\n".repeat(3));
}

#[test]
fn output_of_a_process_that_outlives_the_first_one_is_kept() {
    let world = private();
    assert_eq!(
        text(sh(&world, &[], "(sleep 0.1; echo late) & echo $1", &["first"])),
        "first\nlate\n"
    );
}

#[test]
fn a_success_that_may_be_none_is_reported() {
    let world = private();
    let ran = sh(&world, &[], "sleep 900 & echo early", &["a"]).well();
    assert!(ran.event("remark").to_string().contains("they were killed"));
    let _ = run(author(&world, &[]).args(["echo", ":::", "a"]), b"").well().event("value-on-stdin");
    // The name happens to be the whole value.
    world.file("lines", "a\nb\n");
    let mut command = author(&world, &[]);
    command.args(["--per-file", "sh", "lines", "--", "-c", "wc -l", "{/}"]);
    assert_eq!(text(run(&mut command, b"")), "2\n");
    let mut command = author(&world, &[]);
    command.current_dir(open_folder(&world, "below")).args(["--per-file", "cp", "../lines"]);
    fails(
        &run(command.args(["--out-file", "{}.new=o", "--", "{}", "o"]), b""),
        &["not lie beside it"],
    );
}

#[test]
fn files_are_not_sent_to_a_program_that_would_get_only_their_names_as_its_input() {
    let world = private();
    world.file("sent", "content\n");
    let ran = |words: &[&str]| {
        run(author(&world, &[]).arg("--transfer").args(words).args([":::", "sent"]), b"")
    };
    let refused = ran(&["cat"]);
    fails(&refused, &["no value as an argument", "-- {}", "--verbatim"]);
    assert!(refused.stdout.is_empty());
    assert_eq!(text(ran(&["cat", "--", "{}"])), "content\n");
    assert_eq!(text(ran(&["xargs", "--", "cat"])), "content\n");
    assert_eq!(text(ran(&["--verbatim", "cat"])), "sent");
}

#[test]
fn after_a_failure_only_the_missing_chunks_run_on_request() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let script = format!("cd {}; echo >>$1; [ $1 != b ] || [ -e go ]", folder.display());
    let options = ["--halt", "never", "--cache"];
    fails(
        &sh(&world, &options, &script, &["a", "b", "c"]),
        &["runs only what has failed or changed"],
    );
    fs::write(folder.join("go"), "").unwrap();
    sh(&world, &options, &script, &["a", "b", "c"]).well();
    assert_eq!(["a", "b", "c"].map(|name| fs::read(folder.join(name)).unwrap().len()), [1, 2, 1]);
}

#[test]
fn failures_and_wrong_uses_are_explained() {
    let world = private();
    fails(&sh(&world, &[], "echo broken >&2; exit 3", &["a"]), &["exit status 3", "broken"]);
    fails(&sh(&world, &[], "kill -SEGV $$", &["a"]), &["was ended by signal 11"]);
    fails(&sh(&world, &["--out-file", "o=right"], ": >wrong", &["a"]), &["`right`, but `wrong`"]);
    assert_eq!(
        text(sh(&world, &["--ok", "0,3", "--memory", "6GiB"], "echo $1; exit 3", &["a"])),
        "a\n"
    );
    script(world.dir.path().join("dos.sh"), "#!/bin/sh\r\necho\r\n");
    script(world.dir.path().join("plain.sh"), "echo");
    world.file("text.sh", "#!/bin/sh\n");
    for (words, said) in [
        (&["./dos.sh"][..], "line ends of Windows"),
        (&["./plain.sh"], "#!/bin/sh"),
        (&["./text.sh"], "chmod +x"),
        (&["./missing"], "no command `./missing`"),
        (&["sort | uniq"], "no shell runs it"),
        (&["--trust", "audit", "id"], "cannot be compared"),
        (&["--copies", "2", "id"], "cannot be compared"),
        (&["--fuel", "9", "id"], "only WebAssembly"),
        (&["--out-file", "x=/out", "id"], "`/out` is not in the folder of a chunk"),
        (&["--needs", "a b", "id"], "a tag has"),
        (&["--cores", "0", "id"], "'cores'"),
        (&["--allow-read", "/no/such", "id"], "--allow-read"),
    ] {
        fails(&run(author(&world, &[]).args(words).args([":::", "a"]), b""), &[said]);
    }
    let wasm = |words: &[&str]| {
        run(world.author("run").args(words).arg(guest("echo")).args([":::", "a"]), b"")
    };
    fails(&wasm(&["--needs", "gpu"]), &["add --native"]);
    fails(&wasm(&["--memory", "6GiB"]), &["at most 4.0 GiB"]);
    // Without --native, the option is another name of --cpus.
    assert_eq!(wasm(&["--cores", "1000"]).well().event("fewer-cores")["requested"], 1_000);
}

#[test]
fn results_are_reused_only_on_request() {
    let world = private();
    let draw =
        |options: &[&str]| text(sh(&world, options, "cat /proc/sys/kernel/random/uuid", &["a"]));
    let drawn = [draw(&[]), draw(&[]), draw(&["--cache"]), draw(&["--cache"]), draw(&[])];
    let repeats = drawn.array_windows().map(|[one, next]| one == next).collect::<Vec<_>>();
    assert_eq!(repeats, [false, false, true, false]);
}

#[test]
fn chunks_with_several_cores_do_not_overlap_on_them() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let mut join = world.alone("join");
    join.args(["--native", "--allow-write"]).arg(&folder);
    let peer = essaim_test_support::Worker::with_cores(join, 2);
    let script = format!("cd {}; echo in >>log; sleep 0.1; echo out >>log", folder.display());
    let mut command = guest_of(&world, &[&peer]);
    run(with_script(command.args(["--cores", "2"]), &script, &["1", "2", "3", "4"]), b"").well();
    assert_eq!(logged(&folder), ["in", "out"].repeat(4));
}

#[test]
fn a_slow_chunk_of_a_detached_job_is_copied_only_on_request() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let peers = [(); 2].map(|()| worker(&world, &allowed));
    // The first run of the slow chunk takes as long as the test lets it, and a copy is quick.
    let script = |wait: &str| {
        let slow = format!("echo >>log; if mkdir first; then sleep {wait}; fi");
        format!("cd {}; if [ $1 = slow ]; then {slow}; else sleep 0.15; fi", folder.display())
    };
    let values: Vec<&str> = ["quick"; 6].into_iter().chain(["slow"]).collect();
    for (options, wait, runs) in [(&[][..], "3".to_owned(), 1), (&["--speculate"], long_time(4), 2)]
    {
        let mut command = guest_of(&world, &peers.each_ref());
        command.args(["--detach", "--discard"]).args(options);
        let ran = run(with_script(&mut command, &script(&wait), &values), b"").well();
        let mut attach = world.author("attach");
        attach.args(["--cpus", "0", "--peer", &peers[0].address, "--peer", &peers[1].address]);
        run(attach.arg(ran.event("submitted")["job"].as_str().unwrap()), b"").well();
        assert_eq!(logged(&folder).len(), runs);
        fs::remove_file(folder.join("log")).unwrap();
        fs::remove_dir(folder.join("first")).unwrap();
    }
}

#[test]
fn a_failure_at_one_machine_is_retried_at_another_and_counts_against_nobody() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let peer = worker(&world, &allowed);
    // The author's first chunk waits until the peer has joined.
    let script = format!(
        "cd {}; {IS_HERE} || {{ echo >>log; echo $1; exit; }}; until [ -e log ]; do sleep 0.1; done; false",
        folder.display()
    );
    let mut command = guest_of(&world, &[]);
    command.env("DISPLAY", ":0").args(["--retries", "2", "--peer", &peer.address]);
    let ran = run(with_script(&mut command, &script, &["a", "b", "c", "d"]), b"");
    assert!(ran.stderr.contains("retried") && !ran.stderr.contains("outvoted"), "{}", ran.stderr);
    assert_eq!(text(ran), "a\nb\nc\nd\n");
}

#[test]
fn a_machine_is_not_called_wrong_if_its_failed_commands_succeed_at_the_author() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let peer = worker(&world, &allowed);
    // On the peer, each command fails. The author waits for three of them.
    let script = format!(
        "cd {}; {IS_HERE} || {{ echo >>log; exit 3; }}; until [ $(stat -c %s log) -ge 3 ]; do sleep 0.1; done; echo $1",
        folder.display()
    );
    let values = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut command = guest_of(&world, &[]);
    command.env("DISPLAY", ":0").args(["--retries", "2", "--peer", &peer.address]);
    let ran = run(with_script(&mut command, &script, &values), b"");
    assert!(ran.stderr.contains("retried") && !ran.stderr.contains("banned"), "{}", ran.stderr);
    assert_eq!(text(ran), values.join("\n") + "\n");
}

#[test]
fn a_killed_worker_and_an_interrupted_author_lose_nothing() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let time = long_time(5);
    let allowed = ["--allow-write", folder.to_str().unwrap()];
    let mut doomed = worker(&world, &["--allow-read", folder.to_str().unwrap()]);
    let lasting = worker(&world, &allowed);
    // The doomed worker never ends a chunk. The other one waits for the test.
    let script = format!(
        "cd {}; echo $1 >>log || sleep {time}; until [ -e go ]; do sleep 0.05; done; echo $1",
        folder.display()
    );
    let values: Vec<String> = (0..20).map(|value| value.to_string()).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let mut command = guest_of(&world, &[&doomed, &lasting]);
    let (mut first, events) =
        spawn(with_script(&mut command, &script, &values).stdout(Stdio::null()));
    let job = submitted(&events);
    until("both workers run a chunk", || sleepers(&time).len() == 1 && logged(&folder).len() == 1);
    doomed.kill();
    assert!(process::signal(first.id(), "INT"));
    assert_eq!(first.wait().unwrap().code(), Some(130));
    fs::write(folder.join("go"), "").unwrap();
    let mut attach = world.author("attach");
    attach.args(["--cpus", "0", "--peer", &lasting.address, &job]);
    assert_eq!(text(run(&mut attach, b"")), values.join("\n") + "\n");
    assert!(sleepers(&time).is_empty());
}

#[test]
fn attach_continues_a_native_job_on_this_machine() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let script = format!(
        "cd {}; echo $1 >>log; [ $1 = a ] || until [ -e go ]; do sleep 0.05; done; echo $1",
        folder.display()
    );
    let mut command = author(&world, &[]);
    let (mut first, events) =
        spawn(with_script(&mut command, &script, &["a", "b"]).stdout(Stdio::piped()));
    let job = submitted(&events);
    std::io::Read::read_exact(first.stdout.as_mut().unwrap(), &mut [0; 2]).unwrap();
    first.kill().unwrap();
    first.wait().unwrap();
    fs::write(folder.join("go"), "").unwrap();
    assert_eq!(text(run(world.author("attach").arg(&job), b"")), "a\nb\n");
    assert_eq!(logged(&folder).iter().filter(|line| *line == "a").count(), 1);
}
