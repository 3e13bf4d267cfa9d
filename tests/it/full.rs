//! Tests of jobs on a full disk, on which no file may be damaged. The message names the disk and a
//! remedy, and the job continues once there is space.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use essaim_test_support::full::{CHUNKS, Disk, job, whole};
use essaim_test_support::{Ran, Worker, World, guest, run, spawn, tell, until, wait_for};

fn attach(world: &World, worker: &Worker, home: &Path, job: &str) -> Command {
    let mut command = world.bare("attach");
    command
        .args(["--json", "--no-mdns", "--cpus", "0", "--peer", &worker.address])
        .arg("--home")
        .arg(home)
        .arg(job);
    command
}

#[track_caller]
fn says(ran: &Ran, words: &[&str]) {
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    for word in words {
        assert!(ran.stderr.contains(word), "{word:?} is not in:\n{}", ran.stderr);
    }
    assert!(!ran.stderr.contains("panicked"), "{}", ran.stderr);
}

/// Runs a command that prints to the file `out`, and checks that it fails because the disk is full.
#[track_caller]
fn cannot_print_to(out: &Path, command: &mut Command) {
    let file = File::create(out).unwrap();
    let ended = command.stdout(file).stderr(Stdio::piped()).output().unwrap();
    let stderr = String::from_utf8(ended.stderr).unwrap();
    says(
        &Ran { stdout: Vec::new(), stderr, status: ended.status.code().unwrap() },
        &["cannot write the output: the disk is full", "make room, then `essaim attach"],
    );
}

/// Runs a command that prints to the file `out`, and checks that it succeeds.
#[track_caller]
fn prints_to(out: &Path, command: &mut Command) {
    let file = File::create(out).unwrap();
    assert!(command.stdout(file).stderr(Stdio::null()).status().unwrap().success());
}

#[test]
fn an_author_whose_disk_fills_with_outputs_continues_once_there_is_space() {
    let world = World::new("outputs");
    let Some(disk) = Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    let home = disk.path("home");
    disk.fill(5 << 10);
    let mut command = world.bare("run");
    job(&mut command, &worker, &home);
    let ran = run(&mut command, b"");
    // The write that fails first is that of the database, or that of the outputs in `jobs`.
    let where_ = format!("the disk of {}", home.display());
    says(&ran, &["cannot keep an output", &where_, " is full", "make room, then `essaim attach"]);
    assert!(
        !ran.stdout.is_empty() && whole().starts_with(&ran.stdout),
        "{} bytes",
        ran.stdout.len()
    );

    // The disk is still full: jobs can be listed, and further attempts lose nothing.
    disk.fill(0);
    let there = world.jobs(&home);
    let name = there[0]["job"].as_str().unwrap();
    let here = there[0]["sealed"].as_u64().unwrap();
    assert!(here > 0 && here < CHUNKS, "{there:?}");
    let refused = run(&mut attach(&world, &worker, &home, name), b"");
    says(&refused, &[&where_, " is full", "make room"]);
    assert!(whole().starts_with(&refused.stdout));
    // The database has room now, but the remaining outputs have none.
    disk.fill(512);
    let again = run(&mut attach(&world, &worker, &home, name), b"");
    says(&again, &["cannot keep an output", &where_, " is full"]);
    assert!(whole().starts_with(&again.stdout) && again.stdout.len() >= ran.stdout.len());

    disk.make_room();
    let last = run(&mut attach(&world, &worker, &home, name), b"").well();
    assert!(last.event("attached")["sealed"].as_u64() >= Some(here));
    assert_eq!(last.event("done")["earlier"], last.event("attached")["sealed"]);
    assert!(last.stdout == whole(), "the output differs");
}

#[test]
fn a_disk_that_fills_during_spooling_or_saving_damages_nothing() {
    let world = World::new("input");
    let Some(disk) = Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    let home = disk.path("home");
    let input: String = (0..300_000).map(|n| format!("{n}\n")).collect();
    let last = world.file("last", "end\n");
    let whole = format!("{input}end\n").into_bytes();
    let try_in = |home: &Path| {
        let mut command = world.bare("run");
        command
            .args(["--no-mdns", "--cpus", "0", "--peer", &worker.address])
            .arg("--home")
            .arg(home);
        // The output of this program does not depend on the chunk size, which varies with the load.
        // Beside a file, standard input is spooled to its end, however long that takes.
        run(command.arg(guest("through")).arg("-").arg(&last), input.as_bytes())
    };
    // Free space rises from try to try, so that each step fails once: creating the home, spooling,
    // saving the job.
    for free in (0..).map(|step| step * 200) {
        disk.fill(free);
        let ran = try_in(&home);
        disk.make_room();
        if ran.status == 0 {
            assert!(free > 2_000, "the input has two megabytes");
            assert!(ran.stdout == whole, "the output differs");
            break;
        }
        assert!(whole.starts_with(&ran.stdout), "the part of the output differs");
        let has_begun = ran.stderr.contains("essaim attach");
        says(&ran, &[&home.display().to_string(), "make room"]);
        assert!(!has_begun || ran.stderr.contains("cannot keep an output"), "{}", ran.stderr);
        assert!(
            ran.stderr.contains("full") || ran.stderr.contains("No space left"),
            "{}",
            ran.stderr
        );
        assert_eq!(
            world.jobs(&home).len(),
            usize::from(has_begun),
            "a job that was not taken is not there"
        );
        assert_eq!(
            fs::read_dir(home.join("jobs")).unwrap().count(),
            usize::from(has_begun),
            "what it had written is gone"
        );
        fs::remove_dir_all(&home).unwrap();
    }
    assert!(try_in(&home).well().stdout == whole, "the output differs");
}

#[test]
#[cfg(linux)]
fn a_run_succeeds_if_its_disk_refuses_all_writes_after_the_last_output() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let world = World::new("last");
    let worker = Worker::start(world.alone("join"));
    let home = world.dir.path().join("home");
    let mut command = world.bare("run");
    job(command.arg("--json"), &worker, &home);
    // The command cannot end before its output is read.
    let (mut child, events) = spawn(command.stdout(Stdio::piped()));
    wait_for(&events, "submitted");
    until("all outputs are safe", || world.jobs(&home).iter().any(|job| job["sealed"] == CHUNKS));
    // On a full disk, the database might still have room in its own file.
    let nothing = Rlimit { current: Some(0), maximum: Some(0) };
    prlimit(Some(Pid::from_child(&child)), Resource::Fsize, nothing).unwrap();
    let mut output = Vec::new();
    child.stdout.take().unwrap().read_to_end(&mut output).unwrap();
    assert!(output == whole(), "the output differs");
    let remains = wait_for(&events, "remains");
    assert!(remains["hint"].as_str().unwrap().contains("ulimit -f"), "{remains}");
    assert!(child.wait().unwrap().success());
}

#[test]
fn an_output_to_a_full_disk_is_not_lost() {
    let world = World::new("stdout");
    let Some(disk) = Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    let home = world.dir.path().join("home");
    disk.fill(300);
    let mut command = world.bare("run");
    job(&mut command, &worker, &home);
    let out = disk.path("out");
    cannot_print_to(&out, &mut command);
    assert!(whole().starts_with(&fs::read(&out).unwrap()));
    let name = world.jobs(&home)[0]["job"].as_str().unwrap().to_owned();
    disk.make_room();
    let mut command = attach(&world, &worker, &home, &name);
    prints_to(&out, &mut command);
    assert!(fs::read(&out).unwrap() == whole(), "the output differs");
}

#[test]
fn output_files_and_folders_on_a_full_disk_have_no_partial_files() {
    let world = World::new("files");
    let Some(disk) = Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    for option in ["--out", "--results", "--joblog"] {
        let home = world.dir.path().join(option);
        let out = disk.path("out");
        disk.fill(if option == "--joblog" { 4 } else { 300 });
        let mut command = world.bare("run");
        job(command.arg(option).arg(&out), &worker, &home);
        says(&run(&mut command, b""), &["the disk is full", "make room, then `essaim attach"]);
        let whole = whole();
        let all_are_right = |most: usize| {
            let files: Vec<_> =
                fs::read_dir(&out).unwrap().map(|entry| entry.unwrap().path()).collect();
            for file in &files {
                let number: usize =
                    file.file_name().unwrap().to_str().unwrap()[..6].parse().unwrap();
                assert!(
                    fs::read(file).unwrap() == whole[number << 16..][..1 << 16],
                    "{} is spoilt",
                    file.display()
                );
            }
            assert!(files.len() <= most, "{files:?}");
            files.len()
        };
        match option {
            "--out" => assert!(
                !out.exists() && fs::read_dir(disk.path("")).unwrap().count() == 1,
                "only the ballast"
            ),
            "--results" => assert!(all_are_right(4) > 0),
            _ => {}
        }
        let name = world.jobs(&home)[0]["job"].as_str().unwrap().to_owned();
        disk.make_room();
        let ended = run(attach(&world, &worker, &home, &name).arg(option).arg(&out), b"").well();
        match option {
            "--out" => assert!(fs::read(&out).unwrap() == whole, "the output differs"),
            "--results" => assert_eq!(all_are_right(100), 100),
            _ => {
                assert!(ended.stdout == whole);
                assert_eq!(fs::read_to_string(&out).unwrap().lines().count(), 101);
            }
        }
        if out.is_dir() { fs::remove_dir_all(&out) } else { fs::remove_file(&out) }.unwrap();
    }
}

#[test]
fn a_reduced_output_to_a_full_disk_is_not_lost() {
    let world = World::new("folded");
    let Some(disk) = Disk::new(&world) else { return };
    let home = world.dir.path().join("home");
    let text: String = (0..100_000).map(|n| format!("{n}\n")).collect();
    disk.fill(300);
    let mut command = world.bare("run");
    command.args(["--no-mdns", "--cpus", "1"]).arg("--home").arg(&home);
    command.arg("wordcount").arg(world.file("text", &text));
    let out = disk.path("out");
    cannot_print_to(&out, &mut command);
    let name = world.jobs(&home)[0]["job"].as_str().unwrap().to_owned();
    disk.make_room();
    let mut command = world.bare("attach");
    command.args(["--no-mdns", "--cpus", "1"]).arg("--home").arg(&home).arg(name);
    prints_to(&out, &mut command);
    assert_eq!(fs::read_to_string(&out).unwrap().lines().count(), 100_000);
}

#[test]
fn a_worker_that_lends_little_disk_space_runs_a_job_with_larger_outputs() {
    let world = World::new("share");
    let mut join = world.alone("join");
    // All outputs together have 6 MiB.
    join.args(["--disk", "4MiB"]);
    let worker = Worker::start(join);
    let mut command = world.bare("run");
    job(&mut command, &worker, &world.dir.path().join("author"));
    assert!(run(&mut command, b"").well().stdout == whole(), "the output differs");
}

#[test]
fn a_worker_whose_disk_is_full_continues_once_there_is_space() {
    let world = World::new("worker");
    let Some(disk) = Disk::new(&world) else { return };
    let mut join = world.bare("join");
    join.args(["--no-mdns", "--verbose"]).arg("--home").arg(disk.path("home"));
    // Compiled programs are kept in the home, which first has space for one.
    let worker = Worker::start(join);
    let mut first = world.alone("run");
    first.args(["--cpus", "0", "--trust", "own", "--peer", &worker.address]).arg(guest("swell"));
    run(first.args([":::", "x"]), b"").well();
    disk.fill(1 << 10);
    let mut command = world.bare("run");
    job(command.args(["--trust", "own"]), &worker, &world.dir.path().join("author"));
    let (mut child, events) = spawn(command.arg("--json").stdout(Stdio::piped()));
    wait_for(&events, "submitted");
    // Without space for one more output, the worker stops.
    until("the disk is full", || {
        let is_full = fs::write(disk.path("probe"), vec![1; 64 << 10]).is_err();
        fs::remove_file(disk.path("probe")).unwrap();
        is_full
    });
    // The status shows the fault and the remedy to the owner.
    let status = || tell(&world, "status", &disk.path("home"))["trouble"].clone();
    until("the status shows the full disk", || {
        status().as_str().is_some_and(|words| words.contains("hint: make room on its disk"))
    });
    disk.make_room();
    let mut printed = Vec::new();
    child.stdout.take().unwrap().read_to_end(&mut printed).unwrap();
    let ended = child.wait().unwrap();
    until("the status shows that there is space again", || status() == Value::Null);
    let events: Vec<Value> = events.iter().collect();
    assert!(ended.success(), "{events:?}");
    assert!(printed == whole(), "the output differs");
    // The worker paused instead of failing one chunk after another.
    let failed = events.iter().filter(|event| event["event"] == "retry").count();
    assert!(failed < 10, "{failed} chunks failed there");
}

#[test]
fn a_job_that_has_filled_the_disk_is_cancelled_here_and_at_its_peers() {
    let world = World::new("cancel");
    let Some(disk) = Disk::new(&world) else { return };
    let worker = Worker::start(world.alone("join"));
    let home = disk.path("home");
    let at_home = |verb| {
        let mut command = world.at(&home, verb);
        command.args(["--peer", &worker.address]);
        command
    };
    // The home is free at first, and then has a node.
    for has_node in [false, true] {
        let _node = has_node.then(|| Worker::start(at_home("join")));
        disk.fill(5 << 10);
        let mut command = at_home("run");
        command.args(["--cpus", if has_node { "1" } else { "0" }, "--block", "1"]);
        says(&run(command.arg(guest("swell")).arg("0..200"), b""), &[" is full"]);
        disk.fill(0);
        let name = world.jobs(&home)[0]["job"].as_str().unwrap().to_owned();
        let cancelled =
            run(at_home("cancel").args(["--json", &name]), b"").well().event("cancelled");
        assert_eq!(cancelled["job"], name);
        assert_eq!(world.jobs(&home), [] as [Value; 0]);
        assert_eq!(fs::read_dir(home.join("jobs")).unwrap().count(), 0);
        let worker_home = Path::new(worker.joined["home"].as_str().unwrap());
        until("the peer has dropped the job", || {
            tell(&world, "status", worker_home)["jobs"] == Value::Array(Vec::new())
        });
    }
}

#[test]
fn ended_jobs_are_read_and_cleaned_on_a_full_disk() {
    let world = World::new("clean");
    let Some(disk) = Disk::new(&world) else { return };
    let home = disk.path("home");
    let mut command = world.at(&home, "run");
    let ran = run(command.arg("--json").arg(guest("swell")).args([":::", "a"]), b"").well();
    let name = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    disk.fill(0);
    assert!(run(world.at(&home, "results").arg(name), b"").well().stdout == ran.stdout);
    let outputs = &run(world.at(&home, "clean").arg("--json"), b"").well().values()[0];
    assert!(
        outputs["freed_bytes"].as_u64() >= Some(1 << 16) && outputs["kept_bytes"] == 0,
        "{outputs}"
    );
}
