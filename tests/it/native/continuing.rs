//! Tests of native jobs that continue earlier ones, or take their results.

use std::fs;
use std::process::{Command, Stdio};

use essaim_test_support::{Process, cannot_run, process, run, until};

use super::{fails, logged, open_folder, private, sh, text};

#[test]
fn no_gap_of_a_failed_job_is_filled_from_an_older_one() {
    let world = private();
    let folder = open_folder(&world, "reference");
    let script = format!("cd {}; ! grep -q $1 down && cat version", folder.display());
    let job = |version: &str, down: &str| {
        fs::write(folder.join("version"), version).unwrap();
        fs::write(folder.join("down"), down).unwrap();
        sh(&world, &["--halt", "never", "--cache"], &script, &["a", "b", "c"])
    };
    assert_eq!(text(job("1", "")), "111");
    fails(&job("2", "b"), &["1 of 3 chunks failed"]);
    assert_eq!(text(job("2", "")), "222");
    fails(&job("3", "abc"), &["3 of 3 chunks failed"]);
    assert_eq!(text(job("3", "")), "333");
}

#[test]
fn a_job_that_its_time_limit_has_stopped_goes_on_with_resume() {
    let world = private();
    let script = "echo $1 >>log; [ $1 = a ] || [ -e go ] || sleep 900; echo $1";
    let job = |options: &[&str]| sh(&world, options, script, &["a", "b"]);
    let count = || logged(world.dir.path()).iter().filter(|line| *line == "a").count();
    // On a busy machine, the first chunk may need longer.
    let mut tries = (2..).map(|it| job(&["--wall", &format!("{it}s")]));
    let stopped = tries.find(|ran| ran.stdout == b"a\n").unwrap();
    assert_eq!(stopped.status, 124);
    fails(&stopped, &["with --resume"]);
    let before = count();
    world.file("go", "");
    assert_eq!((text(job(&["--resume"])), count()), ("a\nb\n".to_owned(), before));
}

#[test]
fn a_job_goes_on_only_with_the_files_that_it_has_read() {
    if fs::File::options().write(true).open("/dev/fuse").is_err() {
        return cannot_run("with /dev/fuse");
    }
    for edit in ["echo 'echo new $1' >1.sh", "ln -sf 2.sh model.sh", "true"] {
        let world = private();
        let folder = open_folder(&world, "project");
        let shell = |line: &str| {
            run(Command::new("sh").args(["-ec", line]).current_dir(&folder), b"").well();
        };
        let essaim = |verb: &str| {
            let mut command = world.at(&world.dir.path().join("home"), verb);
            command.current_dir(&folder).args(["--cpus", "1"]);
            command
        };
        shell(
            "echo 'cat $1 >$1.seen; rm $1; [ $1 = a -o -e go ] || sleep 900; echo old $1' >1.sh
            echo 'echo new $1' >2.sh; ln -s 1.sh model.sh; echo 1 >a; echo 2 >b",
        );
        let words =
            ["--json", "--native", "--as-here", "sh", "--", "model.sh", "{}", ":::", "a", "b"];
        let mut first = essaim("run");
        first
            .args(words)
            .stdout(Stdio::null())
            .stderr(fs::File::create(world.dir.path().join("said")).unwrap());
        let mut first = Process(first.spawn().unwrap());
        until("the first chunk has come home", || !folder.join("a").exists());
        process::signal(first.0.id(), "INT");
        assert_eq!(first.0.wait().unwrap().code(), Some(130));
        let said = fs::read_to_string(world.dir.path().join("said")).unwrap();
        let job = &said.split_once(r#""job":""#).unwrap().1[..12];

        shell(&format!("{edit}; touch go"));
        let attached = run(essaim("attach").arg(job), b"");
        match edit {
            "true" => assert_eq!(text(attached), "old a\nold b\n"),
            _ => {
                fails(&attached, &[".sh has changed since the job read it", "essaim results"]);
                assert_eq!(text(run(essaim("run").args(words), b"")), "new a\nnew b\n");
            }
        }
    }
}

#[test]
fn a_second_run_replaces_the_files_among_its_results_and_keeps_no_others() {
    let world = private();
    let all = world.dir.path().join("all");
    let job =
        |script| sh(&world, &["--results", all.to_str().unwrap(), "--return", "."], script, &["a"]);
    job("echo 1 >made").well();
    job("echo 2 >made").well();
    assert_eq!(fs::read_to_string(all.join("000000-a/made")).unwrap(), "2\n");
    fails(&job("echo 3 >other"), &["made is no result of this run"]);
}

#[test]
fn a_result_follows_its_input_to_another_place_unless_the_number_is_used() {
    let world = private();
    let draw = |end: &str, values: &[&str]| {
        let script = format!("cat /proc/sys/kernel/random/uuid # {end}");
        let mut command = world.at(&world.dir.path().join("home"), "run");
        command.args(["--native", "--cache", "--cpus", "1"]);
        let ran = run(super::with_script(&mut command, &script, values), b"").well();
        (
            String::from_utf8(ran.stdout).unwrap().lines().map(str::to_owned).collect::<Vec<_>>(),
            ran.stderr,
        )
    };
    let first = draw("", &["a", "b"]).0;
    let other = draw("", &["c"]).0;
    let (all, said) = draw("", &["new", "c", "a", "a", "b"]);
    assert_eq!([&all[1], &all[2], &all[4]], [&other[0], &first[0], &first[1]]);
    assert_ne!(all[2], all[3]);
    assert!(said.contains("in different runs: 1 in job") && said.contains(", 2 in job"), "{said}");
    for end in ["{#}", "$ESSAIM_CHUNK"] {
        assert_ne!(draw(end, &["a"]).0[0], draw(end, &["new", "a"]).0[1]);
    }
}

#[test]
fn the_hint_for_an_ended_job_says_what_its_command_runs_again() {
    let world = private();
    for (options, hint) in [
        (&[][..], "runs all chunks again, as the job had no --cache"),
        (&["--cache"], "runs only the chunks that are not done"),
    ] {
        let job = sh(&world, options, "[ $1 = a ]", &["a", "b"]).event("submitted")["job"].clone();
        fails(&run(world.author("attach").arg(job.as_str().unwrap()), b""), &[hint]);
    }
}
