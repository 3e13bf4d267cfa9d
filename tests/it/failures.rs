//! Tests of the messages about failed chunks and ended jobs. All commands must tell the same story.

use std::process::{Command, Stdio};

use serde_json::Value;

use essaim_test_support::{Ran, Worker, World, guest, run, spawn, submitted, until};

/// Author whose commands use the same home folder.
struct Author(World);

impl Author {
    fn new(name: &str) -> Author {
        Author(World::new(name))
    }

    fn verb(&self, verb: &str) -> Command {
        self.0.at(&self.0.dir.path().join("author"), verb)
    }

    /// Returns the command that runs a test program over the given values, with JSON messages.
    fn job(&self, options: &[&str], program: &str, values: &[&str]) -> Command {
        let mut command = self.verb("run");
        command.arg("--json").args(options).arg(guest(program)).arg(":::").args(values);
        command
    }

    fn ask(&self, verb: &str, words: &[&str]) -> Ran {
        run(self.verb(verb).arg("--json").args(words), b"")
    }

    /// Returns the only job that `essaim jobs` lists.
    fn listed(&self) -> Value {
        let [job] = <[Value; 1]>::try_from(self.ask("jobs", &[]).well().values()).unwrap();
        job
    }

    /// Returns the findings of `essaim explain`.
    fn explain(&self, of: &[&str]) -> Vec<Value> {
        self.ask("explain", of).well().values()
    }

    /// Returns the cause, the chunk and the chunk's input of each finding of `essaim explain`.
    fn causes(&self, of: &[&str]) -> Vec<(String, Option<u64>, Option<String>)> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let found = self.explain(of);
        found
            .iter()
            .map(|found| {
                (text(&found["cause"]).unwrap(), found["chunk"].as_u64(), text(&found["input"]))
            })
            .collect()
    }
}

fn of_chunk(cause: &str, chunk: u64, input: Option<&str>) -> (String, Option<u64>, Option<String>) {
    (cause.to_owned(), Some(chunk), input.map(str::to_owned))
}

/// Returns the name of the job that a command has submitted.
fn job_of(ran: &Ran) -> String {
    ran.event("submitted")["job"].as_str().unwrap().to_owned()
}

/// Checks that a command failed with status 1, and that its error has all of the given words.
#[track_caller]
fn refused(ran: &Ran, message: &[&str], hint: &[&str]) {
    assert_eq!((ran.status, ran.stdout.len()), (1, 0), "{}", ran.stderr);
    let error = ran.event("error");
    for (field, words) in [("message", message), ("hint", hint)] {
        for word in words {
            assert!(error[field].as_str().unwrap().contains(word), "{word:?} is not in {error}");
        }
    }
}

#[test]
fn all_commands_say_the_same_about_a_job_with_failed_chunks() {
    let author = Author::new("story");
    let options = ["--halt", "never", "--no-reduce"];
    let ran = run(&mut author.job(&options, "picky", &["a", "x1", "b", "x2", "c"]), b"");
    assert_eq!((ran.status, ran.stdout.as_slice()), (1, &b"a\nb\nc\n"[..]), "{}", ran.stderr);
    let done = ran.event("done");
    assert_eq!((&done["failed"], &done["retried"]), (&2.into(), &0.into()));
    assert_eq!(ran.event("given-up")["input"].as_str().map(|input| &input[..1]), Some("x"));

    let job = job_of(&ran);
    let failed = [of_chunk("chunk-fails", 1, Some("x1")), of_chunk("chunk-fails", 3, Some("x2"))];
    let some = ("some-failed".to_owned(), None, None);
    assert_eq!(author.causes(&[&job]), [&[some][..], &failed].concat());
    assert_eq!(author.causes(&[&job, "3"]), failed[1..]);
    assert_eq!(author.causes(&[&job, "4"]), [of_chunk("done", 4, Some("c"))]);
    let beyond = author.ask("explain", &[&job, "5"]);
    assert!(beyond.status == 2 && beyond.stderr.contains("numbers 0 to 4"), "{}", beyond.stderr);

    for verb in ["attach", "results"] {
        let again = author.ask(verb, &[&job]);
        assert_eq!((again.status, &again.stdout), (1, &ran.stdout), "{verb}: {}", again.stderr);
        let error = again.event("error");
        assert!(error["message"].as_str().unwrap().contains("2 of 5 chunks failed"), "{error}");
    }
    let story = ["3 of 5 chunks done, 2 failed", &format!("job {} picky: ended ", &job[..8])];
    refused(&author.ask("cancel", &[&job]), &story, &["essaim explain", "runs only what failed"]);
    let ended = author.listed();
    assert_eq!((&ended["job"], &ended["state"]), (&job.as_str().into(), &"ended".into()));
    let counts = [&ended["sealed"], &ended["failed"]].map(Value::as_u64);
    assert_eq!((counts, &ended["cause"]), ([Some(5), Some(2)], &"some-failed".into()));
    let words = String::from_utf8(run(&mut author.verb("jobs"), b"").well().stdout).unwrap();
    assert!(words.contains("  picky  ended "), "{words}");
}

#[test]
fn the_output_of_an_ended_job_is_printed_again() {
    let author = Author::new("once-more");
    // The program reduces the outputs. Those of the second job come from the first one.
    for _ in 0..2 {
        let ran = run(&mut author.job(&[], "picky", &["a", "b"]), b"").well();
        for verb in ["attach", "results"] {
            let again = author.ask(verb, &[&job_of(&ran)]).well();
            assert!(!ran.stdout.is_empty() && again.stdout == ran.stdout, "{}", again.stderr);
        }
    }
    // Outputs that were not kept can be computed again.
    let ran = run(&mut author.job(&["--no-cache"], "picky", &["a", "it's"]), b"").well();
    let command = [
        "without --no-cache, `essaim run ",
        " --no-cache ",
        " ::: a \"it's\"` prints the output again",
    ];
    for verb in ["attach", "results"] {
        refused(&author.ask(verb, &[&job_of(&ran)]), &["2 of 2 chunks done"], &command);
    }
}

#[test]
fn an_unfinished_job_tells_which_chunks_have_failed() {
    let author = Author::new("so-far");
    // The last chunk never ends.
    let options = ["--halt", "never", "--cpus", "1", "--timeout", "1h"];
    let mut command = author.job(&options, "picky", &["x", "a", "z"]);
    let (mut child, events) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&events);
    until("two chunks have a result", || author.listed()["sealed"] == 2);
    for state in ["followed", "interrupted"] {
        let listed = author.listed();
        assert_eq!((&listed["state"], &listed["failed"]), (&state.into(), &1.into()));
        assert_eq!(author.causes(&[&job, "0"]), [of_chunk("chunk-fails", 0, Some("x"))], "{state}");
        let found = author.explain(&[&job, "0"]).swap_remove(0);
        assert_eq!((&found["given_up"], &found["passed"]), (&true.into(), &false.into()));
        assert!(found["words"].as_str().unwrap().contains("not an x, please"), "{found}");
        assert_eq!(author.causes(&[&job, "1"]), [of_chunk("done", 1, Some("a"))], "{state}");
        // Without its process, the job is explained from the disk.
        child.kill().unwrap();
        child.wait().unwrap();
    }

    let here = ["1 of 3 chunks are here, 1 failed", "picky folds its outputs"];
    refused(&author.ask("results", &[&job]), &here, &["essaim attach", "--results DIR"]);
    for verb in ["results", "attach"] {
        let ran = author.ask(verb, &[&job, "--unordered"]);
        assert!(ran.status == 2 && ran.stderr.contains("--results DIR"), "{}", ran.stderr);
        assert!(!ran.stderr.contains("--no-reduce"), "{verb} has no such option: {}", ran.stderr);
    }
    let dir = author.0.dir.path().join("results");
    author.ask("results", &[&job, "--results", dir.to_str().unwrap()]);
    assert_eq!(std::fs::read(dir.join("000001-a")).unwrap(), b"a\n");
}

#[test]
fn the_part_of_an_output_that_is_here_ends_at_a_named_chunk() {
    let author = Author::new("part");
    let mut command = author.job(&["--cpus", "1", "--timeout", "1h"], "moody", &["a", "s"]);
    let (mut child, events) = spawn(command.stdout(Stdio::null()));
    let job = submitted(&events);
    until("the first chunk has a result", || author.listed()["sealed"] == 1);
    child.kill().unwrap();
    child.wait().unwrap();
    let ran = author.ask("results", &[&job]);
    assert_eq!((ran.status, ran.stdout.as_slice()), (1, &b"a\n"[..]), "{}", ran.stderr);
    let message = ran.event("error")["message"].as_str().unwrap().to_owned();
    assert_eq!(message, "1 of 2 chunks are here; the output ends before chunk 1 (s)");
    let file = author.0.dir.path().join("out");
    let written = author.ask("results", &[&job, "-o", file.to_str().unwrap()]);
    refused(&written, &["out is not written before all are"], &["without -o"]);
    assert!(!file.exists());
}

#[test]
fn a_wrong_input_is_reported_once_and_before_the_job_begins() {
    let author = Author::new("wrong-input");
    let text: String = (0..40_000).map(|n| format!("line {n}\n")).collect();
    let text = author.0.file("text", text);
    let with = |options: &[&str]| {
        let mut command = author.verb("run");
        run(command.arg("--json").args(options).arg(guest("exit3")).arg(&text), b"")
    };
    let ran = with(&[]);
    let place = ["chunk 0 (", "text, lines 1–", ") failed in a trial", "the bees are gone"];
    refused(&ran, &place, &["`sed -n 1,", "--halt never"]);
    assert!(!ran.stderr.contains("submitted"), "{}", ran.stderr);
    // Other chunks may succeed.
    let ran = with(&["--halt", "never"]);
    let submitted = ran.event("submitted");
    assert_eq!(submitted["cut"]["trouble"], "the program ended with exit status 3");
    let chunks = submitted["chunks"].as_u64().unwrap();
    assert!(chunks > 2, "{submitted}");
    let all = format!("{chunks} of {chunks} chunks failed");
    let rest = format!("the same error in {} more chunks: chunk 1, ", chunks - 1);
    refused(&ran, &[&all, &rest], &["a file given with -o is unchanged"]);
    let error = ran.event("error")["message"].as_str().unwrap().to_owned();
    assert_eq!(error.matches("the bees are gone").count(), 1, "{error}");
}

#[test]
#[cfg(unix)]
fn a_failed_chunk_of_a_text_is_found_in_its_file() {
    /// Number of lines per chunk. Each line has eight bytes.
    const LINES: u32 = 1 << 17;

    let author = Author::new("lines");
    // The guest fails on an input that begins with this character.
    let line = |n: u32| if n == 2 * LINES { "!000000\n".to_owned() } else { format!("{n:07}\n") };
    let text: String = (0..4 * LINES).map(line).collect();
    let file = author.0.file("numbers.txt", &text);
    let mut command = author.verb("run");
    command.args(["--json", "--halt", "never", "--lines", &LINES.to_string()]);
    let ran = run(command.arg(guest("stubborn")).arg(&file), b"");
    assert_eq!((ran.status, ran.stdout.len()), (1, 3 << 20), "{}", ran.stderr);

    let place = format!("{}, lines 262145–393216", file.display());
    assert_eq!(ran.event("given-up")["input"], place.as_str());
    let job = job_of(&ran);
    let found = author.explain(&[&job, "2"]).swap_remove(0);
    assert_eq!(found["input"], place.as_str());
    for hint in [&found["hint"], &ran.event("error")["hint"]] {
        let hint = hint.as_str().unwrap();
        // The shell command is in quotation marks.
        let print = hint.split('`').find(|part| part.starts_with("sed "));
        let printed = run(Command::new("sh").args(["-c", print.expect(hint)]), b"").well();
        assert!(printed.stdout == text.as_bytes()[2 << 20..3 << 20], "{hint}");
    }
}

#[test]
fn an_error_that_comes_again_is_counted_and_not_repeated() {
    let author = Author::new("flood");
    let workers = [Worker::start(author.0.alone("join")), Worker::start(author.0.alone("join"))];
    let values: Vec<String> = (0..200).map(|n| n.to_string()).collect();
    let mut command = author.verb("run");
    command.args(workers.iter().flat_map(|worker| ["--peer", worker.address.as_str()]));
    // Strangers do not end a job at their first failure.
    command.args(["--cpus", "0", "--halt", "never"]).arg(guest("exit3")).arg(":::").args(values);
    let ran = run(&mut command, b"");
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    assert_eq!(
        ran.stderr.matches("it is tried again on another machine").count(),
        1,
        "{}",
        ran.stderr
    );
    assert!(ran.stderr.contains("essaim: the same error came "), "{}", ran.stderr);
    assert!(ran.stderr.contains("200 of 200 chunks failed"), "{}", ran.stderr);
    assert!(!ran.stderr.contains("passed when tried again"), "{}", ran.stderr);
}
