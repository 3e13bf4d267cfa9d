//! Tests of `essaim exec`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use essaim_test_support::native::{fails, open_folder, private, worker};
use essaim_test_support::{
    Process, Worker, World, essaim, guest, noise, process, random_lines, run, script, until,
    with_path,
};
use serde_json::Value;

use super::pipeline::Pipeline;

/// Script that prints a line, and then waits until the test has made the file `go`.
const WAIT: &str = r#"echo began; until [ -e "$SIGNS/go" ]; do sleep 0.05; done"#;

fn modified(path: &Path) -> SystemTime {
    fs::metadata(path).unwrap().modified().unwrap()
}

#[test]
fn a_step_prints_and_ends_as_its_command_does() {
    for workers in [0, 1] {
        let pipeline = Pipeline::new(workers);
        pipeline.run(&[], "true").well();
        let ran = pipeline.run(&[], "seq 300000; seq 200000 >&2; exit 3");
        let lines = |count| (1..=count).map(|it| format!("{it}\n")).collect::<String>();
        assert!(
            ran.status == 3
                && ran.stdout == lines(300_000).as_bytes()
                && ran.stderr == lines(200_000),
            "{}",
            ran.status
        );
        let words = ["{}", "{#} \\{}", ":::", "a'b\"c", "", "--", "-n", "$HOME"];
        let ran = run(pipeline.exec(&["--", "printf", "%s|"]).args(words), b"").well();
        assert_eq!(
            (String::from_utf8(ran.stdout).unwrap(), ran.stderr),
            (words.join("|") + "|", String::new())
        );
        for input in [b"short".to_vec(), noise(3 << 20)] {
            assert!(run(&mut pipeline.exec(&["--", "cat"]), &input).well().stdout == input);
        }
        assert_eq!(run(&mut pipeline.exec(&["-n", "--", "cat"]), b"unread").well().stdout, b"");
        assert_eq!(pipeline.run(&[], "exit 153").stderr, "");
        assert_eq!(pipeline.run(&[], "kill -SEGV $$").status, 139);
        assert_eq!(pipeline.nodes().len(), 1);
    }
}

#[test]
fn outputs_of_a_steps_own_folder_appear_and_are_newer_than_the_inputs() {
    let pipeline = Pipeline::new(1);
    let names = ["a b", "it's \"x\"", "-rf", "{}"];
    names.iter().for_each(|name| fs::write(pipeline.path(name), name).unwrap());
    let future = SystemTime::now() + Duration::from_secs(3_600);
    fs::File::open(pipeline.path("a b")).unwrap().set_modified(future).unwrap();
    let words = [
        "--discard",
        "--in",
        "a b",
        names[1],
        "{}",
        "--in=-rf",
        "--out",
        "new/{#} all",
        "tree",
        "--log",
        "log",
    ];
    let script = "cat ./-rf a* it* {} >'new/{#} all'; mkdir -p tree/empty; echo 1 >tree/x; chmod +x tree/x; echo noted >log";

    let missing = pipeline.run(&words, &format!("{script}; rm -r tree; echo printed"));
    fails(&missing, &["has not written `tree`", "hint:"]);
    assert_eq!((missing.status, &missing.stdout[..]), (125, &b"printed\n"[..]));
    assert_eq!(pipeline.read("log"), "noted\n");

    pipeline.run(&words, script).well();
    assert_eq!(pipeline.read("new/{#} all"), "-rfa bit's \"x\"{}");
    assert!(pipeline.path("tree/empty").is_dir());
    assert!(
        ["new/{#} all", "tree", "tree/x"]
            .iter()
            .all(|name| modified(&pipeline.path(name)) > future)
    );
    fs::write(pipeline.path("tree/mine"), "stays").unwrap();
    pipeline
        .run(&["--discard", "--in", "tree/x", "--out", "tree"], "test -x tree/x && echo 2 >>tree/x")
        .well();
    assert_eq!([pipeline.read("tree/x"), pipeline.read("tree/mine")], ["1\n2\n", "stays"]);
    assert_eq!(pipeline.names(), ["-rf", "a b", "it's \"x\"", "log", "new", "tree", "{}"]);

    let far = pipeline.world.dir.path().join("far/copy");
    let far = far.to_str().unwrap();
    run(
        &mut pipeline.exec(&["--in", "../work/log", "--out", far, "--", "cp", "../work/log", far]),
        b"",
    )
    .well();
    assert_eq!(fs::read(far).unwrap(), b"noted\n");
}

#[test]
fn a_folder_that_has_got_only_some_of_its_files_does_not_look_new() {
    let pipeline = Pipeline::new(0);
    fs::create_dir_all(pipeline.path("tree/25/in-the-way")).unwrap();
    let old = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    fs::File::open(pipeline.path("tree")).unwrap().set_modified(old).unwrap();
    let ran = pipeline.run(&["--discard", "--out", "tree"], "cd tree; touch $(seq 50)");
    fails(&ran, &["cannot write tree", "hint:"]);
    assert_eq!(modified(&pipeline.path("tree")), old);
}

#[test]
fn a_folder_that_is_also_an_input_may_stay_as_it_is() {
    let pipeline = Pipeline::new(0);
    fs::create_dir_all(pipeline.path("tree/inner")).unwrap();
    fs::write(pipeline.path("tree/inner/a"), "stays").unwrap();
    pipeline.run(&["--in", "tree", "--out", "tree", "tree/inner"], "true").well();
    assert_eq!(pipeline.read("tree/inner/a"), "stays");
}

#[test]
fn an_output_folder_that_exists_here_exists_for_the_step() {
    let pipeline = Pipeline::new(0);
    fs::create_dir(pipeline.path("to")).unwrap();
    pipeline.run(&["--out", "to/"], "mkdir from; echo x >from/a; mv from to").well();
    assert_eq!(pipeline.read("to/from/a"), "x\n");
}

#[test]
fn a_step_that_names_its_files_moves_and_links_them_as_in_a_shell() {
    let pipeline = Pipeline::new(1);
    fs::write(pipeline.path("a"), "x").unwrap();
    let words = ["--in", "a", "--out", "b", "--log", "logs/none"];
    assert_eq!(pipeline.run(&words, "ln -s a b").well().stderr, "");
    assert_eq!(fs::read_link(pipeline.path("b")).unwrap(), Path::new("a"));
    fs::remove_file(pipeline.path("b")).unwrap();
    assert_eq!(pipeline.run(&words, "mv a b").well().stderr, "");
    assert_eq!(pipeline.names(), ["b", "logs"]);
    assert_eq!(pipeline.read("b"), "x");
}

#[test]
fn paths_that_leave_the_working_folder_lead_to_the_same_files_as_here() {
    let pipeline = Pipeline::new(1);
    let side = pipeline.world.dir.path().join("side");
    let own = pipeline.path("own");
    fs::create_dir(&side).unwrap();
    [side.join("a"), own.clone()].iter().for_each(|path| fs::write(path, "x").unwrap());
    let script = "p=-I../side; cat ${p#-I}/a; echo ../side/* ${PWD##*/} >../side/out";
    assert_eq!(
        pipeline.run(&["--in", "../side/a", "--out", "../side/out"], script).well().stdout,
        b"x"
    );
    assert_eq!(fs::read_to_string(side.join("out")).unwrap(), "../side/a work\n");
    let side = side.display();
    let own = own.to_str().unwrap();
    let script = format!(
        "test -e own && echo -I{side} {own} {}s",
        pipeline.world.dir.path().join("work").display()
    );
    let ran = pipeline.run(&["--in", &format!("{side}/a"), own], &script).well();
    assert_eq!(
        String::from_utf8_lossy(&ran.stdout),
        format!("-I{side} {own} {}s\n", pipeline.world.dir.path().join("work").display())
    );
}

#[test]
fn a_dot_saves_the_files_that_were_not_named_despite_discard() {
    let pipeline = Pipeline::new(1);
    let script = "mkdir d .cache; for name in out d/index .cache/x; do echo new >$name; done";
    pipeline.run(&["--discard", "--out", "out"], script).well();
    assert_eq!(pipeline.names(), ["out"]);
    pipeline.run(&["--discard", "--out", "out", "."], script).well();
    assert_eq!(pipeline.read("d/index"), "new\n");
    assert_eq!(pipeline.names(), ["d", "out"]);
}

#[test]
fn a_wrong_step_is_refused_with_a_hint() {
    let pipeline = Pipeline::new(1);
    for (words, status, said) in [
        (&["--in", "x"][..], 2, "no command"),
        (&["--in", "x", "--", "true"], 125, "x"),
        (&["--discard", "--out", "..", "--", "true"], 2, "cannot be an output"),
        (&["--discard", "--out", "/dev/null", "--", "true"], 2, "cannot be an output"),
        (&["--out", "../x", "x", "--", guest("echo").to_str().unwrap()], 2, "both"),
        (&["--", "no-such-command"], 2, "no command `no-such-command`"),
        (&["--no-software", "--", "no-such-command"], 125, "no machine runs the step"),
        (&["--needs", "moon", "--", "true"], 125, "no machine runs the step"),
        (&["--timeout", "1s", "--", "sleep", "600"], 125, "1 s"),
    ] {
        let ran = run(&mut pipeline.exec(words), b"");
        fails(&ran, &[said, "hint:"]);
        assert_eq!(ran.status, status, "{words:?}");
    }
}

#[test]
fn both_streams_are_live_and_a_signal_ends_the_command() {
    let pipeline = Pipeline::new(1);
    for signal in ["TERM", "KILL"] {
        let script = "touch out; echo began; sleep 600";
        let (mut step, line) = pipeline.start(&["--out", "out"], script);
        assert_eq!(line, "began\n");
        process::signal(step.0.id(), signal);
        assert!(step.0.wait().unwrap().signal().is_some());
        // The only core is free again.
        assert_eq!(pipeline.run(&[], "echo next").well().stdout, b"next\n");
    }
    let mut step = Process(
        pipeline
            .shell(&["--no-software"], &format!("exec >&2; {WAIT}"))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    assert_eq!(
        BufReader::new(step.0.stderr.take().unwrap()).lines().next().unwrap().unwrap(),
        "began"
    );
    assert_eq!(pipeline.names(), [""; 0]);
}

#[test]
fn many_steps_share_one_node_and_fill_each_core_once() {
    const STEPS: usize = 40;
    let pipeline = Pipeline::new(2);
    // Each start adds a line. A step ends when the test lets it, so no queued step is taken over while it begins.
    let script =
        r#"echo $1 >>"$SIGNS/begun"; until [ -e "$SIGNS/$1" ]; do sleep 0.02; done; echo $1 >$1"#;
    let begun_file = pipeline.world.file("signs/begun", "");
    fs::set_permissions(&begun_file, fs::Permissions::from_mode(0o666)).unwrap();
    let begun = || -> Vec<String> {
        fs::read_to_string(&begun_file).unwrap().lines().map(str::to_owned).collect()
    };
    let start = |number: usize| {
        let name = format!("out{number}");
        // Different commands have different open jobs.
        let shell = ["sh", "bash"][number % 2];
        let mut step = pipeline.exec(&[
            "--no-software",
            "--out",
            &name,
            "--",
            shell,
            "-c",
            script,
            "sh",
            &name,
        ]);
        let process = Process(step.spawn().unwrap());
        (name, process)
    };
    let mut steps: BTreeMap<String, Process> = (0..STEPS).map(start).collect();
    for ended in 0..STEPS {
        let expected = STEPS.min(ended + 2);
        until("both cores have a step", || begun().len() >= expected);
        let names = begun();
        assert_eq!(names.len(), expected, "{names:?}");
        let name = &names[ended];
        let mut step = steps.remove(name).unwrap_or_else(|| panic!("{name} has begun twice"));
        fs::write(pipeline.signs.join(name), "").unwrap();
        assert!(step.wait().unwrap().success());
        assert_eq!(pipeline.read(name), format!("{name}\n"));
    }
    assert_eq!(pipeline.nodes().len(), 1);
    let timeline = pipeline.timeline();
    let runs = timeline["runs"].as_array().unwrap();
    assert_eq!(timeline["ended"], STEPS);
    assert_eq!(runs.len(), STEPS);
    let machine = |name: &str| &runs.iter().find(|run| run["name"] == name).unwrap()["machine"];
    let names = begun();
    assert_eq!(names.len(), STEPS, "{names:?}");
    // Each step has run beside the one that has begun before it.
    for pair in names.windows(2) {
        assert_ne!(machine(&pair[0]), machine(&pair[1]), "{pair:?}");
    }
    let jobs = pipeline.world.jobs(&pipeline.home());
    assert_eq!(Vec::from_iter(jobs.iter().map(|job| &job["sealed"])), [STEPS / 2; 2]);
}

#[test]
fn steps_are_listed_and_explained_also_after_their_node_has_ended() {
    let pipeline = Pipeline::new(0);
    pipeline.run(&["--step", "good"], "true").well();
    assert_eq!(pipeline.run(&["--step", "bad"], "exit 7").status, 7);
    let ask = |verb, words: &[&str]| {
        let ran = run(pipeline.world.at(&pipeline.home(), verb).args(words), b"");
        String::from_utf8(ran.stdout).unwrap() + &ran.stderr
    };
    let check = |state: &str| {
        let job: Value = serde_json::from_str(&ask("jobs", &["--json"])).unwrap();
        assert_eq!([&job["chunks"], &job["failed"]], [2, 1], "{job}");
        assert_eq!(job["state"], state);
        let id = [job["job"].as_str().unwrap()];
        for said in ["results", "attach", "explain"].map(|verb| ask(verb, &id)) {
            assert!(
                said.contains("steps give their outputs") && !said.contains("essaim run"),
                "{said}"
            );
        }
        let explained = ask("explain", &id);
        assert!(explained.contains("bad") && explained.contains("status 7"), "{explained}");
        assert!(!explained.contains("good"), "{explained}");
    };
    check("followed");
    ask("stop", &[]);
    until("the node has ended", || pipeline.nodes().is_empty());
    check("ended");
    let _later = Worker::start(pipeline.world.at(&pipeline.home(), "join"));
    let timeline = pipeline.timeline();
    let names = timeline["runs"].as_array().unwrap().iter().map(|run| &run["name"]);
    assert_eq!(Vec::from_iter(names), ["good", "bad"]);
}

#[test]
fn a_cancelled_step_is_not_listed_as_done() {
    let pipeline = Pipeline::new(0);
    pipeline.run(&[], "true").well();
    let (mut step, _) = pipeline.start(&[], "echo begun; sleep 900");
    assert!(process::signal(step.0.id(), "TERM"));
    step.0.wait().unwrap();
    until("the node has noticed", || pipeline.timeline()["ended"] == 2);
    let jobs = pipeline.world.jobs(&pipeline.home());
    assert_eq!([&jobs[0]["chunks"], &jobs[0]["sealed"]], [2, 1], "{jobs:?}");
}

#[test]
fn checked_steps_share_one_job_and_each_runs_twice() {
    let mut pipeline = Pipeline::in_world(World::new("steps"), 0, &[]);
    let homes = ["one", "two"].map(|name| pipeline.world.dir.path().join(name));
    let join = |home: &PathBuf| Worker::start(pipeline.world.at(home, "join"));
    pipeline.workers = homes.iter().map(join).collect();
    let program = guest("args");
    let start = |number: usize| {
        let words = ["-n", "--copies", "2", "--", program.to_str().unwrap(), &number.to_string()];
        pipeline.exec(&words).stdout(Stdio::piped()).spawn().unwrap()
    };
    for (number, step) in Vec::from_iter((0..30).map(start)).into_iter().enumerate() {
        let printed = step.wait_with_output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap(), format!("args\n{number}\n"));
    }
    let [job] = &pipeline.world.jobs(&pipeline.home())[..] else { panic!("not one job") };
    assert_eq!([&job["chunks"], &job["sealed"]], [30, 30]);
    let top = |home: &Path| {
        let top = run(pipeline.world.at(home, "top").arg("--json"), b"").well();
        serde_json::from_slice::<Value>(&top.stdout).unwrap()["nodes"][0].take()
    };
    for home in &homes {
        until("the worker has run each step", || top(home)["chunks_run"].as_u64() >= Some(30));
    }
}

#[test]
fn a_step_with_its_own_folder_runs_where_its_input_was_made_or_fetches_it_from_there() {
    let mut pipeline = Pipeline::new(0);
    pipeline.workers = ["left", "right"].map(|tag| worker(&pipeline.world, &["--tag", tag])).into();
    for side in ["left", "right"] {
        let script = format!("head -c 600000 /dev/urandom >{side}");
        pipeline.run(&["--discard", "--needs", side, "--out", side], &script).well();
    }
    // Both machines join the open job of the steps without a tag.
    until("both machines take such steps", || {
        let steps = [0, 1].map(|_| {
            Process(pipeline.shell(&["--discard", "--step", "any"], "sleep 0.3").spawn().unwrap())
        });
        steps.into_iter().for_each(|mut step| assert!(step.0.wait().unwrap().success()));
        let timeline = pipeline.timeline();
        let runs = timeline["runs"].as_array().unwrap();
        runs[runs.len() - 1]["machine"] != runs[runs.len() - 2]["machine"]
    });
    for side in ["left", "right"] {
        let ran = pipeline
            .run(&["--discard", "--step", "near", "--in", side], &format!("cat {side}"))
            .well();
        assert!(ran.stdout == fs::read(pipeline.path(side)).unwrap());
        let timeline = pipeline.timeline();
        let runs = timeline["runs"].as_array().unwrap();
        let made = runs.iter().find(|run| run["name"] == side).unwrap();
        let near = runs.last().unwrap();
        assert_eq!((&near["machine"], &near["bytes_in"]), (&made["machine"], &0.into()));
    }
    // To send a file, the author's node would read it.
    let read = || {
        let counts = fs::read_to_string(format!("/proc/{}/io", pipeline.nodes()[0])).unwrap();
        counts.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()
    };
    let before = read();
    let left = fs::read(pipeline.path("left")).unwrap();
    let ran = pipeline
        .run(&["--discard", "--no-software", "--needs", "right", "--in", "left"], "cksum <left")
        .well();
    assert!(read() - before < 600_000, "{}", read() - before);
    assert_eq!(ran.stdout, run(&mut Command::new("cksum"), &left).stdout);
}

#[test]
fn a_step_of_a_killed_worker_runs_again_and_what_it_has_printed_is_not_mixed() {
    for status in [0, 125] {
        let mut pipeline = Pipeline::new(2);
        let first = if status == 0 { "" } else { "od -N 16 -x /dev/urandom; " };
        let (mut step, _) = pipeline.start(
            &["--no-software", "--out", "out"],
            &format!("{first}printf half >out; {WAIT}; echo done; echo ' whole' >>out"),
        );
        let machine = pipeline.timeline()["runs"][0]["machine"].as_str().unwrap().to_owned();
        pipeline
            .workers
            .iter_mut()
            .find(|worker| machine.contains(&worker.peer[..8]))
            .unwrap()
            .kill();
        until("the step runs again", || pipeline.timeline()["runs"][1].is_object());
        fs::write(pipeline.signs.join("go"), "").unwrap();
        let rest = std::io::read_to_string(step.0.stdout.take().unwrap()).unwrap();
        assert_eq!(step.0.wait().unwrap().code(), Some(status));
        if status == 0 {
            assert_eq!(rest, "done\n");
        }
        assert_eq!(pipeline.read("out"), "half whole\n");
    }
}

#[test]
fn a_step_runs_again_if_its_worker_falls_silent_while_the_output_travels() {
    let pipeline = Pipeline::in_world(private(), 2, &["--upload", "200KB"]);
    let script = r#"if mkdir "$SIGNS/first" 2>/dev/null; then head -c 90000000 /dev/urandom; else echo again; fi >out"#;
    let mut step = pipeline.shell(&["--no-software", "--out", "out"], script);
    let step = step.stderr(Stdio::piped()).spawn().unwrap();
    until("the first run has begun", || pipeline.signs.join("first").exists());
    let first = || pipeline.timeline()["runs"][0].take();
    until("its output travels", || !first()["ran"].is_null());
    let machine = first()["machine"].as_str().unwrap().to_owned();
    let is_it = |worker: &&Worker| machine.starts_with(&worker.peer[..8]);
    assert!(process::signal(pipeline.workers.iter().find(is_it).unwrap().process(), "STOP"));
    let said = String::from_utf8(step.wait_with_output().unwrap().stderr).unwrap();
    assert!(said.contains("runs again") && said.contains("its machine is gone"), "{said}");
    assert_eq!(pipeline.read("out"), "again\n");
}

#[test]
fn after_the_node_was_killed_the_same_step_succeeds() {
    let pipeline = Pipeline::new(1);
    let script = format!("printf half >out; {WAIT}; echo ' whole' >>out");
    let (mut step, _) = pipeline.start(&["--no-software", "--out", "out"], &script);
    process::signal(pipeline.nodes()[0], "KILL");
    assert_eq!((step.0.wait().unwrap().code(), pipeline.names()), (Some(125), Vec::new()));
    // The worker ends the orphan, which has its only core.
    pipeline.run(&[], "true").well();
    fs::write(pipeline.signs.join("go"), "").unwrap();
    pipeline.run(&["--no-software", "--out", "out"], &script).well();
    assert_eq!(pipeline.read("out"), "half whole\n");
}

#[test]
fn a_full_disk_leaves_no_part_of_an_output() {
    let pipeline = Pipeline::in_world(private(), 1, &["--disk", "64MiB"]);
    let Some(disk) = essaim_test_support::full::Disk::new(&pipeline.world) else { return };
    let out = disk.path("out");
    let step = || {
        run(
            &mut pipeline.exec(&[
                "--discard",
                "--out",
                out.to_str().unwrap(),
                "--",
                "dd",
                "if=/dev/zero",
                "bs=1K",
                "count=200",
                &format!("of={}", out.display()),
            ]),
            b"",
        )
    };
    disk.fill(100);
    let before = fs::read_dir(disk.path("")).unwrap().count();
    fails(&step(), &["disk is full", "hint:"]);
    assert_eq!(fs::read_dir(disk.path("")).unwrap().count(), before);
    disk.make_room();
    step().well();
    assert_eq!(fs::read(&out).unwrap(), vec![0; 200 << 10]);
    fails(&pipeline.run(&["--out", "large"], "head -c 100M /dev/zero >large"), &["--disk"]);
    assert_eq!(pipeline.names(), [""; 0]);
}

#[test]
fn a_file_can_list_the_inputs() {
    let pipeline = Pipeline::new(0);
    let write = |name, text: &str| fs::write(pipeline.path(name), text).unwrap();
    for name in ["a", "b c", "d\ne", "f"] {
        write(name, "");
    }
    write("lines", "\u{feff}a \r\n \n\nb c");
    write("zeros", "d\ne\0");
    let words = ["--discard", "--in-from", "lines", "--in-from", "zeros", "--in", "f"];
    assert_eq!(pipeline.run(&words, "printf '%s|' *").well().stdout, b"a|b c|d\ne|f|");
    write("many", &"a\n".repeat(70_000));
    for (list, reason) in [("none", "No such"), ("many", "65536 paths"), ("/dev/zero", "more than")]
    {
        fails(&pipeline.run(&["--in-from", list], "true"), &[list, reason, "hint:"]);
    }
}

#[test]
fn a_step_that_wants_more_cores_than_any_machine_has_gets_the_largest() {
    let ran = Pipeline::new(1).run(&["--cores", "99"], "echo $OMP_NUM_THREADS").well();
    assert!(ran.stderr.contains("gets only 1 of its cores"), "{}", ran.stderr);
    assert_eq!(ran.stdout, b"1\n");
}

/// Stand-in for `ssh` whose host is the folder of this script. The login lasts until that has the file `go`.
const SLOW_SSH: &str = r#"#!/bin/sh
host=${0%/*}
until [ -e "$host/go" ]; do [ -e "$0" ] || exit; sleep 0.05; done
while [ "$1" != -- ]; do shift; done
env -i HOME="$host" TMPDIR="$host" PATH="$host:/usr/bin:/bin" sh -c "$3"
"#;

#[test]
fn steps_say_once_that_their_hosts_are_still_joining() {
    let pipeline = Pipeline::new(0);
    let host = open_folder(&pipeline.world, "host");
    script(host.join("ssh"), SLOW_SSH);
    std::os::unix::fs::symlink(essaim(), host.join("essaim")).unwrap();
    let step = |pipeline: &Pipeline, cpus| {
        let mut command = with_path(pipeline.world.at(&pipeline.home(), "exec"), host.clone());
        command.args(["-n", "-S", "n1", "--cpus", cpus, "--", "sleep", "0.2"]);
        command
    };
    let said = run(&mut step(&pipeline, "2"), b"").well().stderr;
    assert!(said.contains("still joining\n  n1: ") && said.contains("--cpus 0"), "{said}");
    until("the timeline has a limit", || {
        assert_eq!(run(&mut step(&pipeline, "2"), b"").well().stderr, "");
        pipeline.timeline()["limit"] != ""
    });
    let limit = pipeline.timeline()["limit"].to_string();
    assert!(limit.contains("still joining"), "{limit}");

    let patient = Pipeline::new(0);
    let mut waiting = Process(step(&patient, "0").stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(waiting.0.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("waits for a machine")));
    fs::write(host.join("go"), "").unwrap();
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn a_step_says_that_the_worker_is_still_fetching_its_program() {
    let pipeline = Pipeline::new(0);
    let worker = worker(&pipeline.world, &[]);
    let data = random_lines(32_000).replace(['\n', '\\'], "");
    let large = format!(
        r#"(module (memory (export "memory") 40) (data (i32.const 0) "{data}") (func (export "_start")))"#
    );
    fs::write(pipeline.path("large.wat"), large).unwrap();
    let words = ["--peer", &worker.address, "--upload", "16KiB", "--", "./large.wat"];
    let mut said = String::new();
    until("a step speaks of the worker", || {
        said = run(&mut pipeline.exec(&words), b"").well().stderr;
        said.contains("still joining")
    });
    assert!(said.contains(&worker.peer[..8]) && said.contains("fetching"), "{said}");
}

#[test]
fn the_node_of_the_steps_ends_by_itself() {
    let pipeline = Pipeline::in_world(private().in_swarm("public"), 0, &[]);
    assert!(pipeline.run(&[], "true").well().stderr.contains("runs only here"));
    assert_eq!(pipeline.nodes().len(), 1);
    until("the node has ended", || pipeline.nodes().is_empty());
    assert_eq!(fs::read_dir(pipeline.home().join("jobs")).unwrap().count(), 0);
}

#[test]
fn the_node_stays_for_as_long_as_a_step_is_being_prepared() {
    let prepare = |pipeline: &Pipeline| {
        let mut command = pipeline.shell(&["--out", "out"], "cat >out");
        let mut step = Process(command.stdin(Stdio::piped()).spawn().unwrap());
        // No pipe holds this much, so the step has its node afterwards.
        step.0.stdin.as_mut().unwrap().write_all(&noise(2 << 20)).unwrap();
        assert_eq!(pipeline.nodes().len(), 1);
        step
    };
    let patient = Pipeline::new(0);
    let mut step = prepare(&patient);
    let later = Pipeline::new(0);
    prepare(&later).0.kill().unwrap();
    until("the later node, whose step was killed, has ended", || later.nodes().is_empty());
    drop(step.0.stdin.take());
    assert!(step.0.wait().unwrap().success());
    assert!(fs::read(patient.path("out")).unwrap() == noise(2 << 20));
}

#[test]
fn steps_use_a_running_node() {
    let pipeline = Pipeline::new(0);
    let mut join = pipeline.world.at(&pipeline.home(), "join");
    join.arg("--native");
    let _node = Worker::start(join);
    assert_eq!(pipeline.run(&[], "echo here").well().stdout, b"here\n");
    assert_eq!((pipeline.nodes(), &pipeline.timeline()["ended"]), (Vec::new(), &1.into()));
}

#[test]
fn webassembly_is_a_step_in_a_private_swarm_and_in_a_public_one() {
    for world in [private(), World::new("steps")] {
        let mut pipeline = Pipeline::in_world(world, 0, &[]);
        pipeline.workers = [0, 1].map(|_| Worker::start(pipeline.world.alone("join"))).into();
        let step = |name, input: &[u8]| {
            run(&mut pipeline.exec(&["--", guest(name).to_str().unwrap(), "{}"]), input)
        };
        assert_eq!(step("args", b"in").well().stdout, b"args\n{}\nin");
        assert_eq!(step("exit3", b"").status, 3);
        fs::write(pipeline.path("in"), "text").unwrap();
        let copy = guest("copy");
        let words = [
            "--in",
            "in",
            "--out",
            "new/folder/out",
            "--",
            copy.to_str().unwrap(),
            "in",
            "new/folder/out",
        ];
        run(&mut pipeline.exec(&words), b"").well();
        assert_eq!(pipeline.read("new/folder/out"), "text");
    }
}
