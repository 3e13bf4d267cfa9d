//! Tests in which peers combine the outputs of a job before the final reduction.

use std::io::{Read, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;

use essaim_test_support::{
    Ran, Worker, World, guest, process, run, spawn, submitted, until, wait_for,
};

/// Author that keeps its home folder between runs.
struct Author(World);

impl Author {
    fn new(name: &str) -> Author {
        Author(World::new(name))
    }

    fn home(&self) -> PathBuf {
        self.0.dir.path().join("author")
    }

    fn verb(&self, verb: &str) -> Command {
        self.0.author(verb)
    }

    /// Returns the command that runs a job whose output shows the order of combining. The job has
    /// one chunk per value.
    fn chain(&self, options: &[&str], values: &[String]) -> Command {
        let mut command = self.verb("run");
        command.args(["--no-cache"]).args(options).arg(guest("chain")).arg(":::").args(values);
        command
    }

    fn runs(&self, options: &[&str], values: &[String]) -> Ran {
        run(&mut self.chain(options, values), b"")
    }

    /// Checks that no job is left in the author's home folder.
    fn is_clean(&self) {
        let listed = run(&mut self.verb("jobs"), b"").well();
        assert_eq!(listed.unfinished_jobs(), Vec::<Value>::new());
        let left: Vec<_> = std::fs::read_dir(self.home().join("jobs")).unwrap().collect();
        assert!(left.is_empty(), "{left:?}");
    }
}

fn values(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{prefix}{n}")).collect()
}

/// Returns the expected output of the job over `values`.
fn chained(values: &[String]) -> String {
    values.iter().map(|value| format!("{value},")).collect()
}

fn text(ran: &Ran) -> &str {
    std::str::from_utf8(&ran.stdout).unwrap()
}

#[test]
fn combining_in_the_swarm_does_not_change_the_result() {
    let author = Author::new("tree");
    let worker = Worker::start(author.0.alone("join"));
    for (count, chunks) in [(1, 0), (2, 1), (33, 1), (100, 4)] {
        let values = values("", count);
        let options = |how| ["--cpus", "0", "--peer", &worker.address, how];
        let tree = author.runs(&options("--reduce=tree"), &values).well();
        let here = author.runs(&options("--reduce=here"), &values).well();
        assert_eq!(
            (text(&tree), text(&here)),
            (chained(&values).as_str(), chained(&values).as_str())
        );
        let [tree, here] = [tree, here].map(|ran| ran.event("done"));
        assert_eq!(
            (tree["combined"].as_u64(), here["combined"].as_u64()),
            (Some(chunks), Some(0)),
            "{count}"
        );
        assert_eq!(
            tree["chunks"].as_u64(),
            Some(count as u64),
            "chunks of combine jobs are not counted"
        );
        assert_eq!(tree["by"][&worker.peer].as_u64(), Some(count as u64));
    }
    // By default, so few outputs are not combined in the swarm.
    let values = values("", 100);
    for option in ["--reduce", "--reduce=auto", "--timeout=60s"] {
        let ran = author.runs(&["--cpus", "0", "--peer", &worker.address, option], &values).well();
        assert_eq!(
            (text(&ran), &ran.event("done")["combined"]),
            (chained(&values).as_str(), &0.into()),
            "{option}"
        );
    }
    author.is_clean();
}

#[test]
fn combine_chunks_run_in_copies_and_leave_out_failed_chunks() {
    let author = Author::new("tree-copies");
    let workers = [(); 2].map(|()| Worker::start(author.0.alone("join")));
    let [one, two] = workers.each_ref().map(|worker| worker.address.as_str());
    let values = values("", 70);
    let options = ["--cpus", "0", "--peer", one, "--peer", two, "--reduce=tree", "--copies", "2"];
    let ran = author.runs(&options, &values).well();
    assert_eq!(
        (text(&ran), &ran.event("done")["combined"]),
        (chained(&values).as_str(), &3.into())
    );

    // The output of a failed chunk is left out.
    let mut command = author.verb("run");
    command
        .args(["--reduce=tree", "--halt", "never", "--retries", "0"])
        .arg(guest("chain"))
        .arg(":::");
    let ran = run(
        command.args((0..70).map(|n| if n % 10 == 3 { format!("y{n}") } else { n.to_string() })),
        b"",
    );
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    let good: Vec<String> = (0..70).filter(|n| n % 10 != 3).map(|n| n.to_string()).collect();
    assert_eq!(text(&ran), chained(&good));
    assert_eq!(ran.event("done")["combined"], 2, "32 and 31");
}

#[test]
fn a_job_survives_a_worker_killed_while_combining() {
    let author = Author::new("tree-killed");
    let mut join = author.0.alone("join");
    let mut killed = Worker::start({
        join.arg("-v");
        join
    });
    let other = Worker::start(author.0.alone("join"));
    let values = values("s", 200);
    let options =
        ["--cpus", "0", "--peer", &killed.address, "--peer", &other.address, "--reduce=tree"];
    let mut command = author.chain(&options, &values);
    let (mut child, events) = spawn(command.stdout(Stdio::piped()));
    killed.logs(&["job opened", "combine"]);
    killed.kill();
    let mut printed = String::new();
    child.stdout.take().unwrap().read_to_string(&mut printed).unwrap();
    assert_eq!(printed, chained(&values));
    assert_eq!(wait_for(&events, "done")["combined"], 7);
    assert!(child.wait().unwrap().success());
    author.is_clean();
}

#[test]
fn a_program_that_cannot_combine_is_reported_and_reduces_locally() {
    let author = Author::new("tree-fails");
    let mut values = values("", 100);
    values[40] = "x".into();
    let failed = author.runs(&["--retries", "0", "--reduce=tree"], &values);
    assert_eq!((failed.status, text(&failed)), (1, ""), "{}", failed.stderr);
    let error = failed.event("error");
    let [message, hint] = ["message", "hint"].map(|key| error[key].as_str().unwrap());
    for words in ["combining the outputs failed", "exit status 3", "no x can be combined"] {
        assert!(message.contains(words), "{words}: {message}");
    }
    assert!(hint.contains("--reduce=here"), "{hint}");
    assert_eq!(run(&mut author.0.author("jobs"), b"").well().values()[0]["result"], "failed");
    author.is_clean();
    let here = author.runs(&["--reduce=here"], &values).well();
    assert_eq!(text(&here), chained(&values));
}

#[test]
fn a_job_left_while_combining_is_reduced_when_attached() {
    let author = Author::new("tree-left");
    let mut worker = Worker::start({
        let mut join = author.0.alone("join");
        join.arg("-v");
        join
    });
    // The combine chunk never ends, and it starts only after all map chunks.
    let mut values = values("", 31);
    values[7] = "u".into();
    let mut command =
        author.chain(&["--cpus", "0", "--peer", &worker.address, "--reduce=tree"], &values);
    let (mut child, events) = spawn(command.stdout(Stdio::piped()));
    let job = submitted(&events);
    worker.logs(&["job opened", "combine"]);
    until("all map chunks are done", || {
        let listed = run(&mut author.verb("jobs"), b"").well();
        let listed: Value = serde_json::from_slice(&listed.stdout).unwrap();
        assert_eq!(listed["job"], job, "the combine job is not listed");
        listed["sealed"] == 31
    });
    assert!(process::signal(child.id(), "INT"));
    let error = wait_for(&events, "error");
    assert!(error["message"].as_str().unwrap().contains("stopped: all 31 chunks"), "{error}");
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let left: Vec<_> = std::fs::read_dir(author.home().join("jobs")).unwrap().collect();
    assert_eq!(left.len(), 1, "{left:?}");
    // All chunks are done, but the job is not.
    let explained = run(author.verb("explain").arg(&job), b"").well();
    let explained: Value = serde_json::from_slice(&explained.stdout).unwrap();
    assert_eq!((&explained["cause"], &explained["number"]), (&"detached".into(), &0.into()));
    assert!(explained["hint"].as_str().unwrap().contains("essaim attach"), "{explained}");
    let attached = run(author.verb("attach").args(["--cpus", "0", &job]), b"").well();
    assert_eq!(text(&attached), chained(&values));
    author.is_clean();
}

#[test]
fn an_endless_input_is_combined_too() {
    let author = Author::new("tree-stream");
    let mut command = author.verb("run");
    command.args(["--reduce=tree", "--lines", "1"]).arg(guest("chain"));
    let (mut child, events) = spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut stdin = child.stdin.take().unwrap();
    let lines = |numbers: Range<u32>| numbers.map(|n| format!("{n}\n")).collect::<String>();
    stdin.write_all(lines(0..1_500).as_bytes()).unwrap();
    wait_for(&events, "submitted");
    stdin.write_all(lines(1_500..3_000).as_bytes()).unwrap();
    drop(stdin);
    let mut printed = String::new();
    child.stdout.take().unwrap().read_to_string(&mut printed).unwrap();
    assert_eq!(printed, (0..3_000).map(|n| format!("{n}\n,")).collect::<String>());
    let done = wait_for(&events, "done");
    // 93 combine chunks of 32 outputs and one of 24; over their results two of 32 and one of 30.
    assert_eq!((&done["chunks"], &done["combined"]), (&3_000.into(), &97.into()));
    assert!(child.wait().unwrap().success());
    author.is_clean();
}

#[test]
fn an_example_gives_the_same_result_with_and_without_combining() {
    let author = Author::new("tree-words");
    let text = author
        .0
        .file("text", (0..2_000).map(|n| format!("word{} and {n}\n", n % 97)).collect::<String>());
    let words = |how: &str| {
        let mut command = author.verb("run");
        run(command.args([how, "--lines", "20"]).arg("wordcount").arg(&text), b"").well()
    };
    let tree = words("--reduce=tree");
    let here = words("--reduce=here");
    assert_eq!(tree.stdout, here.stdout);
    assert!(
        tree.stdout.starts_with(b"and\t2000\nword"),
        "{:?}",
        String::from_utf8_lossy(&tree.stdout[..40])
    );
    assert_eq!(tree.event("done")["combined"], 4);
}
