//! Tests of jobs whose author leaves by Ctrl-C or by a crash, and comes back.

use std::io::Read;
use std::process::{ChildStdout, Command, Stdio};

use serde_json::Value;

use essaim_test_support::{
    Events, Process, Ran, Worker, World, events, guest, process, run, spawn, submitted, tell,
    until, wait_for, with_signals,
};

const CHUNKS: u64 = 60;

/// Returns the expected output of the whole job.
fn whole() -> Vec<u8> {
    (0..CHUNKS).flat_map(|n| format!("{n}\n").into_bytes()).collect()
}

/// Worker that runs a job, and the home folder of the job's author.
struct Begun {
    worker: Worker,
    home: std::path::PathBuf,
    world: World,
}

/// Process of an author that waits for the results of the job.
struct Author {
    child: Process,
    events: Events,
    _stdout: ChildStdout,
}

impl Author {
    fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Begun {
    fn new(name: &str) -> Begun {
        let world = World::new(name);
        let home = world.dir.path().join("worker");
        let join = world.at(&home, "join");
        let worker = Worker::start(join);
        Begun { home: world.dir.path().join("author"), worker, world }
    }

    /// Starts another worker, which knows the address of the first one.
    fn another_worker(&self) -> Worker {
        let mut join = self.world.alone("join");
        join.args(["--peer", &self.worker.address]);
        Worker::start(join)
    }

    /// Returns the command `essaim VERB`, run with the author's home folder.
    fn verb(&self, verb: &str) -> Command {
        let mut command = self.world.author(verb);
        command.args(["--peer", &self.worker.address]);
        command
    }

    /// Returns the command that submits the job.
    fn job(&self) -> Command {
        let mut command = self.verb("run");
        let values = (0..CHUNKS).map(|n| n.to_string());
        command.args(["--cpus", "0"]).arg(guest("brief")).arg(":::").args(values);
        command
    }

    /// Submits the job, and returns its name after two outputs were printed.
    fn submit(&self) -> (Author, String) {
        self.submit_by(self.job())
    }

    /// Submits the job by the given command. Otherwise like [`Begun::submit`].
    fn submit_by(&self, mut command: Command) -> (Author, String) {
        let (mut child, events) = spawn(command.stdout(Stdio::piped()));
        let job = submitted(&events);
        let mut first = [0; 4];
        // Kept open, as the process ends if its output is closed.
        let mut stdout = child.stdout.take().unwrap();
        stdout.read_exact(&mut first).unwrap();
        assert_eq!(first, whole()[..4]);
        (Author { child, events, _stdout: stdout }, job)
    }

    /// Submits the job on a terminal of its own. Returns the terminal, its events, the name of the
    /// job, and the process ID of the command.
    #[cfg(linux)]
    fn submit_on_terminal(&self) -> (Process, Events, String, u32) {
        let mut terminal = crate::terminal::on_terminal(&self.job());
        terminal.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut terminal = Process(terminal.spawn().unwrap());
        let events = events(terminal.stdout.take().unwrap());
        let job = submitted(&events);
        // The first output is the number 0.
        assert!(events.iter().any(|line| line == 0));
        // The shell on the terminal may have become the command.
        let shell = process::children(terminal.id())[0].0;
        let command = process::children(shell).first().map_or(shell, |(command, _)| *command);
        (terminal, events, job, command)
    }

    fn listed(&self) -> Vec<Value> {
        self.world.jobs(&self.home)
    }

    fn attach(&self, job: &str) -> Ran {
        run(self.verb("attach").args(["--cpus", "0", job]), b"").well()
    }

    /// Returns the number of chunks that the worker has run, once its count is final.
    fn chunks_run(&self) -> u64 {
        let mut chunks = 0;
        until("the worker has counted its chunks", || {
            chunks = self.counted();
            chunks >= CHUNKS
        });
        chunks
    }

    fn counted(&self) -> u64 {
        self.status()["chunks_run"].as_u64().unwrap()
    }

    /// Returns the output of `essaim status` for the worker.
    fn status(&self) -> Value {
        tell(&self.world, "status", &self.world.dir.path().join("worker"))
    }
}

#[test]
fn a_job_left_by_ctrl_c_continues_and_runs_no_chunk_twice() {
    let begun = Begun::new("left");
    let (mut author, job) = begun.submit();
    assert_eq!(begun.listed()[0]["state"], "followed");
    assert!(process::signal(author.child.id(), "INT"));
    let error = wait_for(&author.events, "error");
    assert!(error["message"].as_str().unwrap().contains(&job[..8]), "{error}");
    assert_eq!(author.child.wait().unwrap().code(), Some(130));

    let listed = begun.listed();
    assert_eq!(
        (listed.len(), &listed[0]["state"], &listed[0]["chunks"]),
        (1, &"detached".into(), &CHUNKS.into())
    );
    assert_eq!(begun.attach(&job[..8]).stdout, whole());
    assert_eq!(begun.chunks_run(), CHUNKS);
    assert!(begun.listed().is_empty(), "a finished job is still listed");
}

#[test]
#[cfg(linux)]
fn every_signal_that_ends_a_command_leaves_its_job_to_the_peers() {
    for signal in ["TERM", "HUP"] {
        let begun = Begun::new("signal");
        let command = with_signals("--default-signal=HUP", &begun.job());
        let (mut author, job) = begun.submit_by(command);
        assert!(process::signal(author.child.id(), signal));
        if signal == "HUP" {
            // The shell and the system both report the end of a terminal.
            process::signal(author.child.id(), signal);
        }
        let error = wait_for(&author.events, "error");
        assert!(error["message"].as_str().unwrap().contains(&job[..8]), "{error}");
        assert!(error["hint"].as_str().unwrap().contains("essaim attach"), "{error}");
        assert_eq!(author.child.wait().unwrap().code(), Some(130));
        assert_eq!(begun.attach(&job[..8]).stdout, whole());
        assert_eq!(begun.chunks_run(), CHUNKS);
    }
}

#[test]
#[cfg(linux)]
fn a_command_started_with_nohup_ignores_the_end_of_its_terminal() {
    let begun = Begun::new("nohup");
    let command = with_signals("--ignore-signal=HUP", &begun.job());
    let (mut author, _) = begun.submit_by(command);
    assert!(process::signal(author.child.id(), "HUP"));
    assert_eq!(wait_for(&author.events, "done")["chunks"], CHUNKS);
    assert!(author.child.wait().unwrap().success());
}

#[test]
#[cfg(linux)]
fn a_lost_terminal_leaves_a_job_to_the_peers() {
    let begun = Begun::new("terminal");
    let (mut terminal, _events, job, command) = begun.submit_on_terminal();
    // All later messages and outputs of the command are errors.
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    until("the command has ended", || process::resident_bytes(&command.to_string()).is_none());
    // A command that crashes leaves its socket behind.
    assert!(!begun.home.join("control").exists(), "the command has not left the job in order");
    assert_eq!(begun.listed()[0]["state"], "detached");
    assert_eq!(begun.attach(&job).stdout, whole());
}

#[test]
#[cfg(linux)]
fn a_second_ctrl_c_cancels_a_job_that_its_peers_have_taken_over() {
    let begun = Begun::new("twice");
    let (mut terminal, events, job, command) = begun.submit_on_terminal();
    assert!(process::signal(command, "INT"));
    assert_eq!(wait_for(&events, "handed-over")["jobs"][0], job.as_str());
    assert!(process::signal(command, "INT"));
    assert_eq!(wait_for(&events, "error")["message"], "the job was cancelled");
    terminal.wait().unwrap();
    until("the worker drops the job", || begun.status()["jobs"].as_array().unwrap().is_empty());
    assert!(begun.listed().is_empty());
}

#[test]
fn without_peers_ctrl_c_interrupts_a_job() {
    let world = World::new("alone");
    let home = world.dir.path().join("author");
    let mut command = world.author("run");
    // The second chunk never ends.
    command.args(["--cpus", "1", "--timeout", "1h"]).arg(guest("stuck"));
    let (mut child, events) = spawn(command.args([":::", "a", "x"]).stdout(Stdio::null()));
    wait_for(&events, "submitted");
    let listed = || world.jobs(&home).swap_remove(0);
    until("the first chunk is done", || listed()["sealed"] == 1);
    assert!(process::signal(child.id(), "INT"));
    let error = wait_for(&events, "error");
    let says = |field: &str, words: &str| error[field].as_str().unwrap().contains(words);
    assert!(says("message", "1 of 2 chunks are here; no other machine goes on with it"), "{error}");
    assert!(says("hint", "essaim attach") && !says("hint", "--key"), "{error}");
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!(listed()["state"], "interrupted");
}

#[test]
fn a_killed_author_continues_its_job_and_runs_no_chunk_twice() {
    let begun = Begun::new("killed");
    let (author, job) = begun.submit();
    author.kill();
    let here = begun.listed()[0]["sealed"].as_u64().unwrap();
    assert!((2..=CHUNKS).contains(&here), "two chunks were printed, but {here} outputs are safe");
    let mut results = begun.verb("results");
    let some = run(results.arg(&job), b"");
    assert!(some.stdout.len() >= 4 && whole().starts_with(&some.stdout), "{}", some.stderr);
    let ran = begun.attach(&job);
    assert_eq!(ran.stdout, whole());
    assert!(ran.event("attached")["sealed"].as_u64() >= Some(here));
    assert_eq!(begun.chunks_run(), CHUNKS);
}

#[test]
fn a_job_without_its_author_can_be_cancelled() {
    let begun = Begun::new("cancelled");
    let (author, job) = begun.submit();
    author.kill();
    let cancelled = run(begun.verb("cancel").arg(&job[..6]), b"").well().event("cancelled");
    assert_eq!(cancelled["peers"], 1, "{cancelled}");
    assert!(begun.listed().is_empty());
    let mut attach = begun.verb("attach");
    let ran = run(attach.arg(&job), b"");
    assert_eq!((ran.status, ran.stdout.len()), (1, 0));
    // Nobody is asked about a job that is known to be over.
    let message = ran.event("error")["message"].as_str().unwrap().to_owned();
    assert!(message.starts_with(&format!("job {} brief: cancelled ", &job[..8])), "{message}");
}

#[test]
fn a_job_whose_data_file_was_deleted_can_be_cancelled() {
    let begun = Begun::new("deleted");
    let data = begun.world.file("data", "bees");
    let mut command = begun.verb("run");
    command.args(["--cpus", "0", "--data"]).arg(format!("data={}", data.display()));
    command.arg(guest("brief")).arg(":::").args((0..CHUNKS).map(|n| n.to_string()));
    let (author, job) = begun.submit_by(command);
    author.kill();
    std::fs::remove_file(data).unwrap();
    let cancelled = run(begun.verb("cancel").arg(&job), b"").well().event("cancelled");
    assert_eq!(cancelled["peers"], 1, "{cancelled}");
    assert!(begun.listed().is_empty());
}

#[test]
fn a_job_can_be_attached_on_another_machine_with_the_authors_key() {
    let begun = Begun::new("elsewhere");
    let mut others = [begun.another_worker(), begun.another_worker()];
    let mut doomed = begun.another_worker();
    let (mut author, job) = begun.submit();
    assert!(process::signal(author.child.id(), "INT"));
    let error = wait_for(&author.events, "error");
    let key = begun.home.join("author.key").display().to_string();
    assert!(error["hint"].as_str().unwrap().contains(&key), "{error}");
    author.child.wait().unwrap();

    let key = begun.world.dir.path().join("key");
    std::fs::rename(begun.home.join("author.key"), &key).unwrap();
    std::fs::remove_dir_all(&begun.home).unwrap();
    doomed.kill();
    let mut attach = begun.world.alone("attach");
    attach
        .args(["--json", "--cpus", "0", "--peer", &begun.worker.address])
        .arg("--key")
        .arg(&key)
        .arg(&job);
    let ran = run(&mut attach, b"").well();
    assert_eq!(String::from_utf8(ran.stdout.clone()).unwrap(), String::from_utf8(whole()).unwrap());
    // Outputs that had been collected were not run again.
    assert!(ran.event("attached")["sealed"].as_u64() >= Some(2), "{}", ran.stderr);
    others.iter_mut().for_each(Worker::kill);
}

#[test]
fn a_job_cannot_be_attached_with_another_key() {
    let begun = Begun::new("thief");
    let (mut author, job) = begun.submit();
    assert!(process::signal(author.child.id(), "INT"));
    author.child.wait().unwrap();
    let mut attach = begun.world.alone("attach");
    attach.args(["--json", "--cpus", "0", "--peer", &begun.worker.address]).arg(&job);
    let ran = run(&mut attach, b"");
    assert_eq!((ran.status, ran.stdout.len()), (1, 0));
    assert!(
        ran.event("error")["message"].as_str().unwrap().contains("another author"),
        "{}",
        ran.stderr
    );
}

#[test]
fn a_job_can_be_detached_when_it_is_submitted() {
    let begun = Begun::new("detach");
    let mut command = begun.verb("run");
    let values = (0..CHUNKS).map(|n| n.to_string());
    let ran = run(
        command.args(["--cpus", "0", "--detach"]).arg(guest("brief")).arg(":::").args(values),
        b"",
    )
    .well();
    let job = String::from_utf8(ran.stdout.clone()).unwrap().trim().to_owned();
    assert_eq!(ran.event("detached")["job"], job.as_str());
    // The worker continues without its author.
    assert_eq!(begun.chunks_run(), CHUNKS);
    assert_eq!(begun.attach(&job).stdout, whole());
}

#[test]
fn a_job_can_be_cancelled_on_another_machine_only_with_the_authors_key() {
    let begun = Begun::new("revoked");
    let another = begun.another_worker();
    let (mut author, job) = begun.submit();
    assert!(process::signal(author.child.id(), "INT"));
    author.child.wait().unwrap();
    let cancel = |job: &str, key: Option<&std::path::Path>| {
        let mut cancel = begun.world.alone("cancel");
        cancel.args(["--json", "--peer", &begun.worker.address]).arg(job);
        if let Some(key) = key {
            cancel.arg("--key").arg(key);
        }
        run(&mut cancel, b"")
    };
    let refused = |ran: Ran, message: &str, hint: &str| {
        let error = ran.event("error");
        let says = |field: &str, words: &str| error[field].as_str().unwrap().contains(words);
        assert!(ran.status == 1 && says("message", message) && says("hint", hint), "{error}");
    };
    refused(cancel(&job, None), "there is no job", "--key FILE");
    let short = begun.world.file("short", "x");
    let other = begun.world.file("other", [7; 32]);
    refused(cancel(&job, Some(&short)), "is not an author's key", "author.key");
    refused(cancel(&job, Some(&other)), "another author", "author.key");
    // The worker ignores such a cancellation.
    assert_eq!(begun.status()["jobs"].as_array().unwrap().len(), 1);

    let told = cancel(&job[..12], Some(&begun.home.join("author.key"))).well().event("cancelled");
    assert!(told["job"] == job.as_str() && told["peers"].as_u64() >= Some(1), "{told}");
    until("the worker drops the job", || begun.status()["jobs"].as_array().unwrap().is_empty());
    // Attaching in the home that submitted the job reports the cancellation.
    let ran = run(begun.verb("attach").args(["--cpus", "0", &job]), b"");
    assert_eq!(ran.status, 130, "{}", ran.stderr);
    assert!(
        ran.event("error")["message"].as_str().unwrap().contains("cancelled"),
        "{}",
        ran.stderr
    );
    drop(another);
}

#[test]
fn a_followed_job_can_be_cancelled_on_another_machine() {
    let begun = Begun::new("revoked-here");
    let (mut author, job) = begun.submit();
    let mut cancel = begun.world.alone("cancel");
    cancel
        .args(["--json", "--peer", &begun.worker.address, "--key"])
        .arg(begun.home.join("author.key"))
        .arg(&job);
    let told = run(&mut cancel, b"").well().event("cancelled");
    assert!(told["peers"].as_u64() >= Some(1), "{told}");
    let error = wait_for(&author.events, "error");
    assert!(error["message"].as_str().unwrap().contains("cancelled"), "{error}");
    assert_eq!(author.child.wait().unwrap().code(), Some(130));
    assert!(begun.listed().is_empty());
}

#[test]
#[cfg(linux)]
fn a_worker_returns_to_a_job_that_it_has_dropped_while_the_author_slept() {
    let world = World::new("overslept");
    let mut join = world.alone("join");
    join.args(["-v", "--max-keep", "1s"]).env("ESSAIM_TEST_TIMERS", "Tuning.least_kept=5s");
    let mut worker = Worker::start(join);
    let mut author = world.alone("run");
    author.args(["--json", "--cpus", "0", "--peer", &worker.address]).arg(guest("slow"));
    author.arg(":::").args((0..CHUNKS).map(|n| n.to_string()));
    let (mut author, events) = spawn(author.stdout(Stdio::piped()));
    let mut stdout = author.stdout.take().unwrap();
    let mut printed = vec![0];
    stdout.read_exact(&mut printed).unwrap();
    // The worker must not finish the job meanwhile.
    until("a sandbox is stopped", || {
        worker.sandboxes().iter().any(|(sandbox, _)| process::signal(*sandbox, "STOP"))
    });
    assert!(process::signal(author.id(), "STOP"));
    worker.logs(&["job closed", "Cancelled"]);
    for (sandbox, _) in worker.sandboxes() {
        process::signal(sandbox, "CONT");
    }
    assert!(process::signal(author.id(), "CONT"));
    assert_eq!(wait_for(&events, "done")["by"][&worker.peer], CHUNKS);
    stdout.read_to_end(&mut printed).unwrap();
    assert_eq!(printed, whole());
}
