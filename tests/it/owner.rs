//! Tests of the commands by which a machine's owner controls the node on it.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use serde_json::Value;

use essaim_test_support::{
    Process, Worker, World, another_day, essaim, guest, process, run, spawn, submitted, tell,
    until, wait_for,
};

#[test]
#[cfg(linux)]
fn a_paused_node_stops_its_chunks_and_a_resumed_one_finishes_the_job() {
    let world = World::new("owner");
    let home = world.dir.path().join("worker");
    let join = world.at(&home, "join");
    let worker = Worker::start(join);
    let values: Vec<String> = (0..60).map(|i| i.to_string()).collect();
    let mut command = world.author("run");
    command
        .args(["--cpus", "0", "--peer", &worker.address])
        .arg(guest("slow"))
        .arg(":::")
        .args(&values);
    let (mut child, events) = spawn(command.stdout(Stdio::null()));
    until("the node runs a chunk", || {
        tell(&world, "status", &home)["chunks_run"].as_u64() > Some(0)
    });

    assert_eq!(tell(&world, "pause", &home)["paused"], true);
    until("the running chunk is stopped", || {
        worker.sandboxes().iter().map(|(_, state)| *state).eq(['T'])
    });
    // No program runs as root, even if the node does. `ps` shows the name of the command.
    for (process, _) in worker.sandboxes() {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        assert!(!status.contains("\nUid:\t0\t"), "{status}");
        assert!(status.starts_with("Name:\tessaim\n"), "{status}");
        let words = std::fs::read_to_string(format!("/proc/{process}/cmdline")).unwrap();
        assert!(words.starts_with("essaim\0sandbox-process\0"), "{words:?}");
    }
    let before = tell(&world, "status", &home);
    assert_eq!(
        (&before["paused"], &before["lent"], &before["why"]),
        (&true.into(), &0.into(), &"paused".into())
    );
    // The node has told the author of the pause, so it has had time to go on with its chunks.
    let stopped = worker.sandboxes();
    let job = submitted(&events);
    let used = process::thread_cpu_seconds(stopped[0].0);
    until("the author knows of the pause", || {
        let found = run(world.author("explain").arg(&job), b"").values();
        found.iter().any(|finding| finding["cause"] == "paused")
    });
    let top = tell(&world, "top", &home);
    assert_eq!(top["jobs"][0]["members"][0]["delay"], "paused by its owner", "{top}");
    assert_eq!((process::thread_cpu_seconds(stopped[0].0), worker.sandboxes()), (used, stopped));
    assert!(tell(&world, "status", &home)["chunks_run"].as_u64() < Some(60));
    assert!(child.try_wait().unwrap().is_none(), "the job ended without a node that runs it");

    let after = tell(&world, "resume", &home);
    assert_eq!(
        (&after["paused"], &after["lent"], &after["why"]),
        (&false.into(), &1.into(), &Value::Null)
    );
    assert_eq!(wait_for(&events, "done")["chunks"], 60);
    assert!(child.wait().unwrap().success());
    assert_eq!(tell(&world, "stop", &home)["leaving"], true);
    worker.ends();
}

#[test]
fn outside_its_hours_a_node_lends_nothing_and_shows_the_reason() {
    let world = World::new("hours");
    let home = world.dir.path().join("worker");
    let mut join = world.at(&home, "join");
    join.args(["--hours", &format!("{} 00:00-24:00", another_day())]);
    let worker = Worker::start(join);
    let status = tell(&world, "status", &home);
    assert_eq!((&status["lent"], &status["why"]), (&0.into(), &"outside-hours".into()));
    let mut command = world.bare("status");
    let words =
        String::from_utf8(run(command.arg("--home").arg(&home), b"").well().stdout).unwrap();
    assert!(words.contains("lends 0 of 1 core") && words.contains("outside its hours"), "{words}");

    // A pause by the owner is shown before other reasons, and resuming lifts only the pause.
    assert_eq!(tell(&world, "pause", &home)["why"], "paused");
    assert_eq!(tell(&world, "resume", &home)["why"], "outside-hours");
    assert_eq!(tell(&world, "stop", &home)["leaving"], true);
    worker.ends();
}

#[test]
fn a_job_beyond_the_owners_limits_is_refused_with_the_reason() {
    let world = World::new("limits");
    let mut join = world.alone("join");
    join.args(["-v", "--max-chunk-time", "30s"]);
    let mut worker = Worker::start(join);
    let mut command = world.alone("run");
    command.args(["--cpus", "0", "--timeout", "31s", "--peer", &worker.address]);
    command.arg(guest("slow")).args([":::", "1"]).stdout(Stdio::null()).stderr(Stdio::null());
    let _author = Process(command.spawn().unwrap());
    worker.logs(&["at most 30 s", "allows 31 s"]);
    assert!(!worker.has_logged(&["job opened"]));
}

#[test]
fn the_status_shows_the_progress_that_a_chunk_reports() {
    let world = World::new("far");
    let home = world.dir.path().join("worker");
    let join = world.at(&home, "join");
    let worker = Worker::start(join);
    let mut command = world.alone("run");
    command.args(["--cpus", "0", "--peer", &worker.address]).arg(guest("far")).args([":::", "1"]);
    let _author = Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let percents = || tell(&world, "status", &home)["jobs"][0]["percents"].clone();
    until("the progress is known", || percents() == serde_json::json!([40]));
    let words = run(world.bare("status").arg("--home").arg(&home), b"").well();
    let words = String::from_utf8(words.stdout).unwrap();
    assert!(words.contains("1 running (at 40 %)"), "{words}");
}

#[test]
#[cfg(linux)]
fn a_killed_sandbox_process_fails_no_chunk() {
    let world = World::new("sandbox");
    let worker = Worker::start(world.alone("join"));
    let values: Vec<String> = (0..20).map(|i| i.to_string()).collect();
    let mut command = world.alone("run");
    // With no retries, one failure would end the job.
    command.args(["--cpus", "0", "--retries", "0", "--peer", &worker.address]).arg(guest("slow"));
    command.arg(":::").args(&values).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = Process(command.spawn().unwrap());
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut out = String::new();
    // The first output shows that the program is compiled, so the sandbox processes now run chunks.
    lines.read_line(&mut out).unwrap();
    let sandboxes = worker.sandboxes();
    assert!(!sandboxes.is_empty());
    for (number, _) in &sandboxes {
        assert!(process::signal(*number, "KILL"));
    }
    lines.read_to_string(&mut out).unwrap();
    assert!(child.wait().unwrap().success());
    assert_eq!(out, values.join("\n") + "\n");
}

#[test]
fn commands_of_the_owner_fail_without_a_node() {
    let world = World::new("alone");
    let output = Command::new(essaim())
        .args(["status", "--home"])
        .arg(world.dir.path().join("nobody"))
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr.contains("you are not lending") && stderr.contains("hint:"), "{stderr}");
}
