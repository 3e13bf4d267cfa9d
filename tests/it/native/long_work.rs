//! Nothing ends a long chunk, or forgets finished ones, unless somebody has asked for that.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use essaim_test_support::{Process, Worker, process, run, spawn, until};

use super::pipeline::Pipeline;
use super::{
    author, fails, guest_of, logged, long_time, open_folder, private, sh, sleepers, sleeping,
    with_script,
};

#[test]
fn stop_waits_for_a_running_chunk_and_says_so_unless_it_is_told_to_hurry() {
    for is_hurried in [false, true] {
        let world = private();
        let folder = open_folder(&world, "shared");
        let home = world.dir.path().join("worker");
        let mut join = world.at(&home, "join");
        join.env("ESSAIM_TEST_TIMERS", "Tuning.leave_within=1ms");
        join.args(["--native", "--allow-write"]).arg(&folder);
        let worker = Worker::start(join);
        let time = long_time(20 + u32::from(is_hurried));
        let script = format!(
            "cd {}; sleep {time} & echo >>log; until [ -e go ]; do sleep 0.05; done; kill $!; echo $1",
            folder.display()
        );
        let mut command = guest_of(&world, &[&worker]);
        let (mut job, _events) =
            spawn(with_script(command.args(["-o", "out"]), &script, &["a"]).stdout(Stdio::null()));
        until("the chunk runs", || sleepers(&time).len() == 1);
        let ask = |verb: &str, options: &[&str]| {
            String::from_utf8(run(world.at(&home, verb).args(options), b"").well().stdout).unwrap()
        };
        ask("stop", &[]);
        assert_eq!(worker.event("leaving").get("reason"), None);
        until("the status names the chunk", || ask("status", &[]).contains("`essaim stop --now`"));
        if is_hurried {
            ask("stop", &["--now"]);
            until("the chunk has ended", || sleepers(&time).is_empty());
        } else {
            fs::write(folder.join("go"), "").unwrap();
            assert!(job.wait().unwrap().success());
            assert_eq!(fs::read(world.dir.path().join("work/out")).unwrap(), b"a\n");
        }
        until("the worker has left", || !process::is_running(worker.process()));
        assert_eq!(logged(&folder).len(), 1);
    }
}

#[test]
fn a_raised_time_limit_keeps_the_finished_chunks_with_the_option_that_the_hint_names() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let script = format!(
        "cd {}; echo >>$1; [ $1 = a ] || [ -e go ] || sleep 900; echo $1",
        folder.display()
    );
    let job = |options: &[&str]| {
        sh(
            &world,
            &[&["--allow-write", folder.to_str().unwrap()], options].concat(),
            &script,
            &["a", "b"],
        )
    };
    // The limit is in real time. On a busy machine, a shell needs seconds to get to its first command.
    fails(&job(&["--timeout", "20s", "--cache"]), &["--timeout", "has --cache"]);
    fs::write(folder.join("go"), "").unwrap();
    assert_eq!(job(&["--timeout", "1h", "--cache"]).well().stdout, b"a\nb\n");
    assert_eq!(["a", "b"].map(|name| fs::read(folder.join(name)).unwrap().len()), [1, 2]);
}

#[test]
fn an_owners_time_limit_caps_a_job_without_one() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let worker = |options: &[&str]| {
        let mut join = world.alone("join");
        join.args(["--native", "--allow-write"]).arg(&folder).args(options);
        Worker::start(join)
    };
    let strict = worker(&["--max-chunk-time", "1s"]);
    let job = |time: &str| {
        run(with_script(&mut author(&world, &[&strict]), "sleep $1; echo $1", &[time]), b"")
    };
    assert_eq!(job("0").well().stdout, b"0\n");
    let mut command = author(&world, &[&strict]);
    let (mut long, events) =
        spawn(with_script(&mut command, "sleep 900", &["a"]).stdout(Stdio::null()));
    let failure =
        events.iter().find(|event| event.to_string().contains("runs each chunk for at most 1 s"));
    assert!(failure.is_some());
    long.kill().and_then(|()| long.wait()).unwrap();
}

#[test]
fn a_chunk_that_only_sleeps_is_pointed_out_and_not_ended() {
    let world = private();
    let worker = Worker::start({
        let mut join = world.alone("join");
        join.arg("--native");
        join
    });
    let ran =
        run(with_script(&mut author(&world, &[&worker]), "sleep 66; echo $1", &["awake"]), b"");
    assert!(ran.stderr.contains("chunk 0 has only slept for a minute"), "{}", ran.stderr);
    assert_eq!(ran.well().stdout, b"awake\n");
}

#[test]
fn an_owner_stops_one_job_and_another_machine_runs_it_at_once() {
    let world = private();
    let folder = open_folder(&world, "shared");
    let homes = ["one", "other"].map(|name| world.dir.path().join(name));
    let workers = homes.each_ref().map(|home| {
        let mut join = world.at(home, "join");
        join.args(["--native", "--allow-write"]).arg(&folder);
        Worker::start(join)
    });
    let time = long_time(22);
    let script =
        format!("cd {}; echo >>log; [ $(wc -l <log) = 2 ] || sleep {time}", folder.display());
    let mut command = guest_of(&world, &[&workers[0], &workers[1]]);
    let (mut job, _events) =
        spawn(with_script(&mut command, &script, &["a"]).stdout(Stdio::null()));
    until("the chunk runs", || sleepers(&time).len() == 1);
    let is_busy = |home: &&std::path::PathBuf| {
        String::from_utf8(run(&mut world.at(home, "status"), b"").stdout)
            .unwrap()
            .contains("1 running")
    };
    until("a status shows it", || homes.iter().any(|home| is_busy(&home)));
    let home = homes.iter().find(is_busy).unwrap();
    fails(&run(world.at(home, "stop").arg("xz"), b""), &["no job `xz`"]);
    run(world.at(home, "stop").arg("sh"), b"").well();
    assert!(job.wait().unwrap().success());
    assert_eq!((sleepers(&time), logged(&folder).len()), (vec![], 2));
    assert!(workers.iter().all(|worker| process::is_running(worker.process())));
}

/// Starts some steps, and sends each its signal once they are long. Returns the first line of each.
fn interrupted(steps: impl Iterator<Item = (Command, &'static str)>) -> Vec<String> {
    let start = |(mut command, signal): (Command, _)| {
        let mut step = Process(command.stdout(Stdio::piped()).spawn().unwrap());
        let mut line = String::new();
        BufReader::new(step.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        (step, signal, line)
    };
    let steps = Vec::from_iter(steps.map(start));
    // A step is long after ten seconds.
    std::thread::sleep(Duration::from_secs(11));
    let end = |(mut step, signal, line): (Process, _, _)| {
        process::signal(step.0.id(), signal);
        assert!(step.0.wait().unwrap().signal().is_some());
        line
    };
    steps.into_iter().map(end).collect()
}

#[test]
fn a_long_step_outlives_the_crash_of_its_command_but_not_its_end_or_an_edit() {
    let pipeline = Pipeline::new(3);
    let cases = [("crashed", "KILL", 1), ("edited", "KILL", 2), ("ended", "TERM", 2)];
    let step = |name: &str| {
        let script = format!(
            r#"echo >>"$SIGNS/{name}"; cat {name}.in >{name}; echo began; until [ -e "$SIGNS/go" ]; do sleep 0.05; done"#
        );
        pipeline
            .shell(&["-n", "--no-software", "--in", &format!("{name}.in"), "--out", name], &script)
    };
    for (name, ..) in cases {
        fs::write(pipeline.path(&format!("{name}.in")), "old").unwrap();
    }
    interrupted(cases.into_iter().map(|(name, signal, _)| (step(name), signal)));
    fs::write(pipeline.path("edited.in"), "newer").unwrap();
    fs::write(pipeline.signs.join("go"), "").unwrap();
    for (name, _, runs) in cases {
        let ran = run(&mut step(name), b"").well();
        assert_eq!(fs::read(pipeline.signs.join(name)).unwrap().len(), runs, "{}", ran.stderr);
        assert_eq!(pipeline.read(name), pipeline.read(&format!("{name}.in")));
        assert_eq!(ran.stdout, b"began\n");
    }
}

#[test]
fn a_step_as_here_is_taken_up_only_if_all_that_it_has_seen_is_the_same() {
    let pipeline = Pipeline::new(5);
    let cases = [
        ("same", "cat kept; ls listed; test -e never", "does not start again"),
        ("read", "cat edited", "edited` has changed"),
        ("looked", "test -e added", "added` has changed"),
        ("listed", "ls grown", "grown` has changed"),
        ("variable", "true", "variables have changed"),
    ];
    let time = long_time(23);
    let step = |name: &str, look: &str| {
        let script =
            format!("({look}) >/dev/null; date +%s%N | tee {name}.out; sleep {time}; true");
        pipeline.shell(&["-n", "-v", "--as-here", "--out", &format!("{name}.out")], &script)
    };
    let write = |names: &[&str], text| {
        names.iter().for_each(|name| fs::write(pipeline.path(name), text).unwrap());
    };
    fs::create_dir(pipeline.path("listed")).unwrap();
    fs::create_dir(pipeline.path("grown")).unwrap();
    write(&["kept", "edited"], "old");
    let first = interrupted(cases.into_iter().map(|(name, look, _)| (step(name, look), "KILL")));
    until("the node has noticed the deaths", || {
        let files = fs::read_dir(pipeline.home()).unwrap().map(|file| file.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|ending| ending == "log"));
        let log = String::from_iter(logs.map(|path| fs::read_to_string(path).unwrap()));
        log.matches("its own has died").count() == cases.len()
    });
    write(&["edited", "added", "grown/new"], "newer");
    std::thread::scope(|threads| {
        let mut all = Vec::new();
        for ((name, look, message), first) in cases.into_iter().zip(first) {
            let mut again = step(name, look);
            again.env(if name == "variable" { "RATE" } else { "TMUX_PANE" }, "7");
            let path = pipeline.path(&format!("{name}.out"));
            all.push(threads.spawn(move || {
                let ran = run(&mut again, b"").well();
                assert!(ran.stderr.contains(message), "{name}: {}", ran.stderr);
                assert_eq!(fs::read_to_string(path).unwrap() == first, name == "same");
            }));
        }
        until("all steps have ended", || {
            sleeping(&time).for_each(|sleeper| _ = process::signal(sleeper, "KILL"));
            all.iter().all(|thread| thread.is_finished())
        });
    });
}
