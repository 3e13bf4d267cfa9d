//! Nothing ends a long chunk, or forgets finished ones, unless somebody has asked for that.

use std::fs;
use std::process::Stdio;

use essaim_test_support::{Worker, process, run, spawn, until};

use super::{author, fails, logged, long_time, open_folder, private, sh, sleepers, with_script};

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
        let mut command = author(&world, &[&worker]);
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
            assert_eq!(fs::read(world.dir.path().join("out")).unwrap(), b"a\n");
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
        "cd {}; echo $1 >>log; [ $1 = a ] || [ -e go ] || sleep 900; echo $1",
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
    fails(&job(&["--timeout", "1s", "--retries", "0"]), &["--timeout", "with --cache"]);
    fs::write(folder.join("go"), "").unwrap();
    assert_eq!(job(&["--timeout", "1h", "--cache"]).well().stdout, b"a\nb\n");
    assert_eq!(logged(&folder), ["a", "b", "b"]);
}
