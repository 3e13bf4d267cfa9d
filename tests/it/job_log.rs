//! Tests of `--joblog`, with GNU parallel as the reader of the log.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use essaim_test_support::{Ran, Worker, World, cannot_run, guest, run, spawn, submitted, until};

/// Author that logs its jobs in one file.
struct Author(World);

impl Author {
    fn log(&self) -> PathBuf {
        self.0.dir.path().join("log")
    }

    /// Returns the command `essaim VERB` with the given words. It runs in the folder of the log.
    fn verb(&self, verb: &str, words: &str) -> Command {
        let mut command = self.0.author(verb);
        command.current_dir(self.0.dir.path()).args(words.split_whitespace());
        command
    }

    fn command(&self, options: &str, program: &str, values: &str) -> Command {
        let mut command = self.verb("run", options);
        command.arg(guest(program)).arg(":::").args(values.split(' '));
        command
    }

    fn runs(&self, options: &str, values: &str) -> Ran {
        run(&mut self.command(options, "status", values), b"")
    }

    /// Returns the columns of each line of the log except the heading, sorted by `Seq`.
    fn rows(&self) -> Vec<Vec<String>> {
        let text = fs::read_to_string(self.log()).unwrap_or_default();
        let columns = |line: &str| line.split('\t').map(str::to_owned).collect::<Vec<_>>();
        let mut rows: Vec<_> = text.lines().skip(1).map(columns).collect();
        rows.sort_by_key(|row| row[0].parse::<u32>().unwrap());
        rows
    }

    /// Returns `Seq`, `Exitval` and `Signal` of each line.
    fn statuses(&self) -> Vec<String> {
        self.rows().iter().map(|row| format!("{} {} {}", row[0], row[6], row[7])).collect()
    }

    /// Returns the numbers of the values that GNU parallel runs with `option` and a copy of the
    /// log, or `None` without GNU parallel.
    fn parallel_runs(&self, option: &str, values: &str) -> Option<String> {
        if Command::new("parallel").arg("--version").output().is_err() {
            cannot_run("GNU parallel is not installed");
            return None;
        }
        let copy = self.0.dir.path().join("copy");
        fs::copy(self.log(), &copy).unwrap();
        let mut parallel = Command::new("parallel");
        parallel.env("HOME", self.0.dir.path()).args([option, "--joblog"]).arg(copy);
        let ran = run(parallel.args(["echo {#}", ":::"]).args(values.split(' ')), b"").well();
        // With -k, GNU parallel loses the outputs of resumed jobs that end before earlier ones.
        let mut numbers: Vec<_> = str::from_utf8(&ran.stdout).unwrap().lines().collect();
        numbers.sort_unstable();
        Some(numbers.join(" "))
    }
}

#[test]
fn gnu_parallel_runs_again_exactly_what_has_failed() {
    let author = Author(World::new("log-failed"));
    let values = "0 7 0 t 1 z 0";
    let options = "--joblog log --halt never --retries 0 --ok 1 --timeout 200ms";
    assert_eq!(author.runs(options, values).status, 1);
    assert_eq!(
        author.statuses(),
        ["1 0 0", "2 7 0", "3 0 0", "4 -1 6", "5 0 0", "6 -1 15", "7 0 0"]
    );
    let more = format!("{values} 0");
    for (option, again) in [("--resume-failed", "2 4 6 8"), ("--resume", "8")] {
        author.parallel_runs(option, &more).inspect(|ran| assert_eq!(ran, again, "{option}"));
    }
    // Now the successes come from the cache, and have no times.
    author.runs(options, values);
    author.parallel_runs("--resume-failed", values).inspect(|ran| assert_eq!(ran, "2 4 6"));
}

#[test]
fn the_chunk_that_ends_a_job_is_logged() {
    let author = Author(World::new("log-fatal"));
    author.runs("", "0").well();
    let worker = Worker::start(author.0.alone("join"));
    let ran = author.runs(&format!("--joblog log --cpus 0 --peer {}", worker.address), "0 5");
    assert_eq!((ran.status, author.statuses()), (1, vec!["1 0 0".into(), "2 5 0".into()]));
    author.parallel_runs("--resume-failed", "0 5").inspect(|ran| assert_eq!(ran, "2"));
    let job = ran.event("submitted")["job"].as_str().unwrap().to_owned();
    run(&mut author.verb("results", &format!("{job} --joblog log")), b"");
    assert_eq!(author.statuses(), ["1 0 0", "2 5 0"], "the log is written again");
    // Without a log, a trial would end this command before its job.
    run(author.verb("run", "--joblog log").arg(guest("status")), b"4\n4\n4\n");
    assert!(matches!(&author.rows()[..], [row] if row[6] == "4"), "{:?}", author.rows());
}

#[test]
fn a_plus_appends_and_a_continued_job_adds_no_line_twice() {
    let author = Author(World::new("log-plus"));
    author.runs("--joblog +log", "0 0").well();
    // Without a core, the job has only the two results from the cache.
    let (child, events) = spawn(&mut author.command("--joblog +log --cpus 0", "status", "0 0 0"));
    let job = submitted(&events);
    until("the known results are logged", || author.rows().len() == 4);
    drop(child);
    run(&mut author.verb("attach", &job), b"").well();
    assert_eq!(author.statuses(), ["1 0 0", "1 0 0", "2 0 0", "2 0 0", "3 0 0"]);
    assert!(!author.0.dir.path().join("+log").exists());
    author.parallel_runs("--resume", "0 0 0 0").inspect(|ran| assert_eq!(ran, "4"));
    let printed = author.runs("--joblog - -o elsewhere", "0").well().stdout;
    assert!(printed.starts_with(b"Seq\t") && printed.ends_with(b"\t0\t0\tstatus 0\n"));
}

/// Checks that each of `chunks` chunks of the program `slow` has one line with its running time.
#[track_caller]
fn assert_runtimes(rows: &[Vec<String>], chunks: usize) {
    let numbers: Vec<usize> = rows.iter().map(|row| row[0].parse().unwrap()).collect();
    assert_eq!(numbers, (1..=chunks).collect::<Vec<_>>());
    // No processor does 100 million dependent multiplications in a millisecond.
    let is_true = |row: &Vec<String>| row[3].parse::<f64>().is_ok_and(|seconds| seconds > 1e-3);
    assert!(rows.iter().all(is_true), "{rows:#?}");
}

#[test]
fn chunks_that_ended_before_a_crash_keep_their_times() {
    let author = Author(World::new("log-crash"));
    let values = (0..12).map(|value| value.to_string()).collect::<Vec<_>>().join(" ");
    let mut command = author.command("--cpus 1 --joblog log", "slow", &values);
    let (child, events) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&events);
    until("a chunk is logged", || !author.rows().is_empty());
    drop(child);
    let before = author.rows();
    fs::remove_file(author.log()).unwrap();
    run(&mut author.verb("attach", &format!("{job} --joblog log")), b"").well();
    let rows = author.rows();
    assert_runtimes(&rows, 12);
    assert!(before.iter().all(|old| rows.iter().any(|new| new[2..] == old[2..])), "{rows:?}");
}

#[test]
fn results_that_another_peer_has_kept_have_their_times() {
    let author = Author(World::new("log-kept"));
    let one = Worker::start(author.0.alone("join"));
    let mut join = author.0.alone("join");
    join.args(["--peer", &one.address]);
    let two = Worker::start(join);
    let peers = format!("--cpus 0 --peer {} --peer {}", one.address, two.address);
    let values = (0..24).map(|value| value.to_string()).collect::<Vec<_>>().join(" ");
    let detach = format!("{peers} --detach --trust own --joblog log");
    let job =
        String::from_utf8(run(&mut author.command(&detach, "slow", &values), b"").well().stdout);
    assert!(!author.log().exists());
    run(&mut author.verb("attach", &format!("{} {peers}", job.unwrap())), b"").well();
    assert_runtimes(&author.rows(), 24);
}
