//! Tests of a node that comes back while its peers still keep its earlier job. The peers announce
//! the job with this very node as the author's location, although no author is there.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use essaim_test_support::{Process, Ran, Worker, World, guest, run, tell, until};
use serde_json::Value;

const CHUNKS: u64 = 12;

/// Returns the output of the whole earlier job.
fn all_outputs() -> Vec<u8> {
    (0..CHUNKS).flat_map(|n| format!("{n}\n").into_bytes()).collect()
}

/// Paused worker that keeps a job whose author has left, and the author's home folder.
struct Kept {
    worker: Worker,
    worker_home: PathBuf,
    /// Home folder of the absent author.
    home: PathBuf,
    job: String,
    world: World,
}

impl Kept {
    fn new(name: &str) -> Kept {
        let world = World::new(name);
        let worker_home = world.dir.path().join("worker");
        let home = world.dir.path().join("author");
        let worker = Worker::start(world.at(&worker_home, "join"));
        // The worker runs nothing of the job before it is resumed.
        tell(&world, "pause", &worker_home);
        let mut kept = Kept { world, worker, worker_home, home, job: String::new() };
        let values = (0..CHUNKS).map(|n| n.to_string());
        let mut detach = kept.command("run");
        detach.args(["--cpus", "0", "--detach"]).arg(guest("brief")).arg(":::").args(values);
        let ran = run(&mut detach, b"").well();
        kept.job = String::from_utf8(ran.stdout).unwrap().trim().to_owned();
        kept
    }

    /// Returns a command for the home folder of the absent author, connected to the worker.
    fn command(&self, verb: &str) -> Command {
        let mut command = self.world.author(verb);
        command.args(["--peer", &self.worker.address]);
        command
    }

    /// Starts a node with the home folder of the absent author, which lends one core.
    fn come_back(&self) -> Worker {
        let mut join = self.world.at(&self.home, "join");
        join.args(["--peer", &self.worker.address]);
        Worker::start(join)
    }

    /// Returns the status of the node that came back.
    fn status(&self) -> Value {
        tell(&self.world, "status", &self.home)
    }

    /// Waits until the node that came back has run chunks of the earlier job.
    fn wait_until_chunks_run(&self, chunks: u64) {
        until("the node that came back runs chunks of its earlier job", || {
            self.status()["chunks_run"].as_u64() >= Some(chunks)
        });
    }

    fn attach(&self, cpus: &str) -> Ran {
        run(self.command("attach").args(["--cpus", cpus, &self.job]), b"").well()
    }
}

#[test]
fn a_node_joins_its_own_earlier_job_as_a_worker() {
    let kept = Kept::new("past-join");
    let mut node = kept.come_back();
    kept.wait_until_chunks_run(1);
    let jobs = kept.status()["jobs"].clone();
    assert_eq!(jobs.as_array().unwrap().len(), 1, "{jobs}");
    assert!(jobs[0]["forgotten_in_seconds"].is_u64(), "its author counts as absent: {jobs}");
    kept.wait_until_chunks_run(CHUNKS);
    let left = node.interrupt();
    assert_eq!(left["chunks_run"], CHUNKS);

    // The author comes back in the same home.
    tell(&kept.world, "resume", &kept.worker_home);
    assert_eq!(kept.attach("1").stdout, all_outputs());
}

#[test]
fn an_author_that_attaches_in_the_same_home_runs_chunks_too() {
    // The peers announce the job to this node before, while and after the author opens it.
    let kept = Kept::new("past-attached");
    assert_eq!(kept.attach("1").stdout, all_outputs());
}

#[test]
fn an_author_elsewhere_gets_what_the_node_of_its_former_home_has_run() {
    let kept = Kept::new("past-moved");
    let _node = kept.come_back();
    kept.wait_until_chunks_run(CHUNKS);
    let mut attach = kept.world.alone("attach");
    attach
        .args(["--json", "--cpus", "0", "--peer", &kept.worker.address, "--key"])
        .arg(kept.home.join("author.key"))
        .arg(&kept.job);
    let ran = run(&mut attach, b"").well();
    assert_eq!(ran.stdout, all_outputs());
    // The worker is still paused: all outputs came from the node of the former home, and none was
    // run twice.
    assert_eq!(kept.status()["chunks_run"], CHUNKS);
}

#[test]
fn a_node_leaves_its_own_earlier_job_when_the_author_cancels_it_elsewhere() {
    let kept = Kept::new("past-cancelled");
    let _node = kept.come_back();
    kept.wait_until_chunks_run(1);
    let mut cancel = kept.world.alone("cancel");
    cancel
        .args(["--json", "--peer", &kept.worker.address, "--key"])
        .arg(kept.home.join("author.key"))
        .arg(&kept.job);
    run(&mut cancel, b"").well();
    until("the node has left the job", || kept.status()["jobs"].as_array().unwrap().is_empty());
}

#[test]
fn a_node_in_the_home_of_a_job_does_not_hide_the_job() {
    let kept = Kept::new("past-listed");
    let mut node = kept.come_back();
    let listed = tell(&kept.world, "jobs", &kept.home);
    assert_eq!((&listed["job"], &listed["state"]), (&kept.job.clone().into(), &"detached".into()));
    // Both commands get the job from the running node.
    for verb in ["attach", "results"] {
        assert_eq!(run(kept.command(verb).arg(&kept.job), b"").well().stdout, all_outputs());
    }
    node.interrupt();
}

#[test]
fn a_new_job_runs_in_the_home_of_an_earlier_one() {
    let kept = Kept::new("past-run");
    let new_job = |arguments: &[&str]| {
        let mut command = kept.command("run");
        command.args(arguments).arg(guest("brief")).arg(":::").args((0..8).map(|n| n.to_string()));
        let ran = run(&mut command, b"").well();
        assert_eq!(ran.stdout, b"0\n1\n2\n3\n4\n5\n6\n7\n");
    };
    new_job(&["--cpus", "1"]);
    // Without a core of its own the home's node needs the worker.
    tell(&kept.world, "resume", &kept.worker_home);
    new_job(&["--cpus", "0"]);
    assert_eq!(kept.attach("0").stdout, all_outputs());
}

#[test]
fn a_node_whose_author_was_killed_joins_in_the_same_home_and_the_author_attaches_there() {
    let kept = Kept::new("past-killed");
    // A second job, whose author is killed: its peers hold none of its blobs in custody.
    let values = (0..CHUNKS).map(|n| n.to_string());
    let mut submit = kept.command("run");
    // With the same options, the command would continue the first job.
    submit.args(["--cpus", "0", "--retries", "2"]).arg(guest("brief")).arg(":::").args(values);
    submit.stdout(Stdio::null()).stderr(Stdio::null());
    let mut author = Process(submit.spawn().unwrap());
    let jobs = || tell(&kept.world, "status", &kept.worker_home)["jobs"].as_array().unwrap().len();
    until("the worker takes part in both jobs", || jobs() == 2);
    author.kill().unwrap();
    author.wait().unwrap();

    let mut node = kept.come_back();
    kept.wait_until_chunks_run(CHUNKS);
    node.interrupt();
    tell(&kept.world, "resume", &kept.worker_home);
    assert_eq!(kept.attach("0").stdout, all_outputs());
    let second = kept.world.jobs(&kept.home).swap_remove(0);
    let second = second["job"].as_str().unwrap();
    let ran = run(kept.command("attach").args(["--cpus", "0", second]), b"").well();
    assert_eq!(ran.stdout, all_outputs());
}
