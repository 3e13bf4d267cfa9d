//! Tests of the outputs of a run, also if chunks fail. They go to standard output, to files, to a
//! folder and to a log.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use essaim_test_support::{Ran, World, guest, run, spawn, until, wait_for};

/// Author whose node is the only one in its swarm, and runs all chunks itself.
struct Author(World);

impl Author {
    fn new(name: &str) -> Author {
        Author(World::new(name))
    }

    fn verb(&self, verb: &str) -> Command {
        self.0.author(verb)
    }

    /// Runs a test program over the given values, with the given options of `essaim run`.
    fn runs(&self, options: &[&str], program: &str, values: &[&str]) -> Ran {
        let mut command = self.verb("run");
        run(command.args(options).arg(guest(program)).arg(":::").args(values), b"")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.dir.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    fn jobs(&self) -> Vec<Value> {
        run(&mut self.verb("jobs"), b"").well().unfinished_jobs()
    }
}

/// Returns the names and contents of the files in a folder, sorted by name.
fn files(dir: &Path) -> Vec<(String, String)> {
    let read = |entry: fs::DirEntry| {
        (entry.file_name().into_string().unwrap(), fs::read_to_string(entry.path()).unwrap())
    };
    let mut files: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| read(entry.unwrap())).collect();
    files.sort();
    files
}

/// Returns the columns of each line of a log except the heading, sorted by chunk.
fn log(path: &Path) -> Vec<Vec<String>> {
    let text = fs::read_to_string(path).unwrap();
    let mut lines =
        text.lines().map(|line| line.split('\t').map(str::to_owned).collect::<Vec<_>>());
    let header = lines.next().unwrap().join(" ");
    assert_eq!(header, "Seq Host Starttime JobRuntime Send Receive Exitval Signal Command");
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    lines
}

#[test]
fn unordered_outputs_are_never_interleaved() {
    let author = Author::new("unordered");
    let values = ["a", "b", "c", "d", "e", "f"];
    let ran = author.runs(&["--unordered"], "swell", &values).well();
    let mut seen: Vec<u8> = ran.stdout.chunks(64 << 10).map(|output| output[0]).collect();
    assert!(
        ran.stdout.chunks(64 << 10).all(|output| output.iter().all(|byte| *byte == output[0])),
        "interleaved"
    );
    seen.sort_unstable();
    assert_eq!(seen, b"abcdef");
}

#[test]
fn tagged_lines_begin_with_the_input_of_their_chunk() {
    let author = Author::new("tag");
    let text = |ran: Ran| String::from_utf8(ran.well().stdout).unwrap();
    let ran = author.runs(&["--tag", "-k"], "echo", &["b c", "d", ":::", "1", "x\ny"]);
    // A value of two lines is replaced by the number of its chunk.
    let lines = "b c 1\tb c\t1\n1\tb c\tx\n1\ty\nd 1\td\t1\n3\td\tx\n3\ty\n";
    assert_eq!(text(ran), lines);
    let long = "l".repeat(200);
    assert_eq!(text(author.runs(&["--tag"], "echo", &[&long])), format!("{long}\t{long}\n"));
    // The program could fold its outputs.
    assert_eq!(text(author.runs(&["--tag", "--unordered"], "picky", &["a"])), "a\ta\n");
    let mut command = author.verb("run");
    command.args(["--tag", "--block", "2"]).arg(guest("echo")).arg("0..4");
    assert_eq!(text(run(&mut command, b"")), "0..2\t0..2\n2..4\t2..4\n");
}

#[test]
#[cfg(unix)]
fn an_output_file_gets_its_name_only_when_it_is_complete() {
    use std::os::unix::fs::PermissionsExt;
    let author = Author::new("out");
    let out = author.path("out");
    author.runs(&["-o", &author.text("out")], "echo", &["a", "b"]).well();
    assert_eq!(fs::read(&out).unwrap(), b"a\nb\n");
    fs::set_permissions(&out, fs::Permissions::from_mode(0o640)).unwrap();
    // A failed run leaves the old file, and no other file.
    let before = fs::read_dir(author.0.dir.path()).unwrap().count();
    let failed = author.runs(
        &["--retries", "0", "--no-reduce", "-o", &author.text("out")],
        "picky",
        &["a", "x"],
    );
    assert_eq!(
        (failed.status, fs::read(&out).unwrap()),
        (1, b"a\nb\n".to_vec()),
        "{}",
        failed.stderr
    );
    assert_eq!(fs::read_dir(author.0.dir.path()).unwrap().count(), before);
    essaim_os::testing::symlink(&out, author.path("link")).unwrap();
    author.runs(&["--out", &author.text("link")], "echo", &["c"]).well();
    assert_eq!(fs::read(&out).unwrap(), b"c\n", "the target of the link");
    assert!(author.path("link").is_symlink());
    assert_eq!(fs::metadata(&out).unwrap().permissions().mode() & 0o777, 0o640);
    author.runs(&["-o", "/dev/null"], "echo", &["c"]).well();
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
}

#[test]
fn an_output_file_is_not_replaced_if_all_chunks_fail() {
    let author = Author::new("kept");
    let out = author.0.file("out", "old\n");
    let name = author.text("out");
    let runs = |fold: &[&str], values: &[&str]| {
        let options = [&["--halt", "never", "-o", &name][..], fold].concat();
        let ran = author.runs(&options, "picky", values);
        assert_eq!((ran.status, ran.stdout.len()), (1, 0), "{}", ran.stderr);
        (ran.event("done")["failed"].as_u64().unwrap(), fs::read(&out).unwrap())
    };
    // Without any output, there is nothing to fold either.
    for fold in [&["--no-reduce"][..], &[]] {
        assert_eq!(runs(fold, &["x1", "x2"]), (2, b"old\n".to_vec()), "{fold:?}");
    }
    assert_eq!(runs(&["--no-reduce"], &["x1", "new"]), (1, b"new\n".to_vec()));
}

#[test]
fn results_are_one_file_per_chunk_named_after_its_input() {
    let author = Author::new("folder");
    let dir = author.path("new/folder");
    let options = ["--results", &dir.display().to_string(), "--halt", "never", "--retries", "0"];
    let failed = author.runs(&options, "picky", &["a", "b/../c", "x"]);
    assert_eq!((failed.status, failed.stdout.len()), (1, 0), "{}", failed.stderr);
    let found = files(&dir);
    assert_eq!(
        found[..2],
        [("000000-a".into(), "a\n".into()), ("000001-b_.._c".into(), "b/../c\n".into())]
    );
    assert_eq!((found.len(), found[2].0.as_str()), (3, "000002-x.err"));
    assert!(
        found[2].1.contains("exit status 3") && found[2].1.contains("not an x, please"),
        "{found:?}"
    );
    // An unchanged output is not written again; an output of a changed chunk replaces the old one.
    let inode = || essaim_os::file::identify(&dir.join("000000-a")).unwrap().0;
    let before = inode();
    fs::write(dir.join("000001-b_.._c"), "spoilt\n").unwrap();
    author.runs(&options, "picky", &["a", "b/../c", "x"]);
    assert_eq!((inode(), files(&dir)), (before, found));

    let one = author.0.file("one.txt", "same");
    let two = author.0.file("two.txt", "same");
    let mut command = author.verb("run");
    command
        .args(["--per-file", "--results"])
        .arg(author.path("files"))
        .arg(guest("echo"))
        .arg(one)
        .arg(two);
    run(&mut command, b"").well();
    let file = |name: &str| (name.to_owned(), "same\n".to_owned());
    assert_eq!(files(&author.path("files")), [file("000000-one.txt"), file("000001-two.txt")]);
}

#[test]
fn with_halt_never_a_job_finishes_without_its_failed_chunks() {
    let author = Author::new("never");
    let values = ["a", "x1", "b", "x2", "c"];
    let never = ["--halt", "never", "--retries", "0", "--no-reduce"];
    let ran = author.runs(&never, "picky", &values);
    assert_eq!((ran.status, ran.stdout.as_slice()), (1, &b"a\nb\nc\n"[..]), "{}", ran.stderr);
    assert_eq!(ran.event("done")["failed"], 2);
    let said = ran.event("error");
    let message = said["message"].as_str().unwrap();
    for part in [
        "2 of 5 chunks failed",
        "chunk 1 (x1) on this machine: the program ended with exit status 3",
        "not an x, please",
        "the same error in 1 more chunk: chunk 3 (x2)",
    ] {
        assert!(message.contains(part), "{part}: {message}");
    }
    assert!(author.jobs().is_empty(), "a finished job is still listed");
    // Failed chunks, and only those, are run again.
    let again = author.runs(&never, "picky", &values);
    assert_eq!(
        (again.event("done")["reused"].as_u64(), again.event("done")["failed"].as_u64()),
        (Some(3), Some(2))
    );
    assert_eq!(again.stdout, ran.stdout);
    // The reduction covers the outputs that came back.
    let folded = author.runs(&never[..4], "picky", &values);
    let frames: Vec<u8> = [b"a", b"b", b"c"]
        .iter()
        .flat_map(|value| [2, 0, 0, 0, value[0], b'\n'])
        .chain(*b"\n")
        .collect();
    assert_eq!((folded.status, &folded.stdout), (1, &frames), "{}", folded.stderr);
    let hint = folded.event("error")["hint"].as_str().unwrap().to_owned();
    assert!(hint.contains("the result is that of the other chunks"), "{hint}");
    let default = author.runs(&["--retries", "0"], "picky", &values);
    assert_eq!((default.status, default.stdout.len()), (1, 0), "{}", default.stderr);
}

#[test]
fn the_given_number_of_failures_ends_a_job() {
    let author = Author::new("fails");
    let halts = |halt: &str, values: &[&str]| {
        let ran = author.runs(
            &["--halt", halt, "--retries", "0", "--no-reduce", "--no-cache"],
            "picky",
            values,
        );
        (ran.status, ran.stderr.contains("\"done\""), String::from_utf8(ran.stdout).unwrap())
    };
    assert_eq!(
        halts("now,fail=2", &["a", "x1", "b"]),
        (1, true, "a\nb\n".into()),
        "one failure is tolerated"
    );
    let (status, done, _) = halts("now,fail=2", &["a", "x1", "b", "x2"]);
    assert_eq!((status, done), (1, false));
    // Outputs that came back before the end are printed, even behind a failed chunk.
    author.runs(&["--no-reduce"], "picky", &["c", "a", "b"]).well();
    let now = author.runs(&["--retries", "0", "--no-reduce"], "picky", &["x", "a", "b"]);
    assert_eq!((now.status, now.stdout.len()), (1, 0), "{}", now.stderr);
    let soon = ["--halt", "soon,fail=1", "--retries", "0", "--no-reduce"];
    let soon = author.runs(&soon, "picky", &["x", "a", "b"]);
    assert_eq!((soon.status, soon.stdout.as_slice()), (1, &b"a\nb\n"[..]), "{}", soon.stderr);
}

#[test]
fn a_final_failure_is_remembered_after_a_crash() {
    let author = Author::new("crash");
    let log = author.text("log");
    let mut command = author.verb("run");
    command.args([
        "--halt",
        "never",
        "--retries",
        "0",
        "--no-reduce",
        "--cpus",
        "1",
        "--joblog",
        &log,
    ]);
    command.args(["--timeout", "1s"]).arg(guest("picky")).args([":::", "x", "a", "z"]);
    let (mut child, events) = spawn(command.stdout(Stdio::null()));
    assert_eq!(wait_for(&events, "given-up")["chunk"], 0);
    // The last chunk takes a second.
    child.kill().unwrap();
    child.wait().unwrap();
    let [job] = <[Value; 1]>::try_from(author.jobs()).unwrap();
    let name = job["job"].as_str().unwrap();
    let here = run(author.verb("results").args([name, "--results", &author.text("here")]), b"");
    assert!(here.status == 1 && here.stderr.contains("of 3 chunks are here"), "{}", here.stderr);
    assert_eq!(files(&author.path("here"))[0].0, "000000-x.err");
    let last = run(author.verb("attach").args([name, "--joblog", &log]), b"");
    assert_eq!((last.status, last.stdout.as_slice()), (1, &b"a\n"[..]), "{}", last.stderr);
    assert!(
        last.event("error")["message"].as_str().unwrap().contains("2 of 3 chunks failed"),
        "{}",
        last.stderr
    );
    assert_eq!(
        (&last.event("done")["failed"], &last.event("given-up")["chunk"]),
        (&2.into(), &2.into())
    );
    let chunks: Vec<String> =
        self::log(author.path("log").as_path()).into_iter().map(|line| line[0].clone()).collect();
    assert_eq!(chunks, ["1", "2", "3"], "one line per chunk");
}

#[test]
fn a_log_has_one_line_per_chunk_in_the_columns_of_gnu_parallel() {
    let author = Author::new("joblog");
    let path = author.path("log");
    let options =
        ["--joblog", &author.text("log"), "--halt", "never", "--retries", "0", "--no-reduce"];
    author.runs(&options, "picky", &["abc", "x"]);
    let lines = log(&path);
    let is = |line: &[String], columns: [&str; 6]| {
        let told = [&line[0], &line[4], &line[5], &line[6], &line[7], &line[8]];
        assert_eq!(told, columns.each_ref());
        let [start, took] = [2, 3].map(|column: usize| line[column].parse::<f64>().unwrap());
        assert!(start > 1e9 && (0.0..60.0).contains(&took) && took > 0.0, "{line:?}");
    };
    is(&lines[0], ["1", "3", "4", "0", "0", "picky abc"]);
    is(&lines[1], ["2", "1", "0", "3", "0", "picky x"]);
    assert_eq!(lines.len(), 2);
    // Another run starts a new log, in which cached results have no time.
    author.runs(&["--joblog", &author.text("log"), "--no-reduce"], "picky", &["abc"]).well();
    let lines = log(&path);
    assert_eq!((lines.len(), lines[0][2].as_str(), lines[0][3].as_str()), (1, "-", "-"));
}

#[test]
fn a_run_resumes_a_saved_job_that_is_the_same() {
    let author = Author::new("resume");
    let dir = author.text("results");
    let command = |cpus: &str, values: &[&str]| {
        let mut command = author.verb("run");
        command.args([
            "--cpus",
            cpus,
            "--resume",
            "--results",
            &dir,
            "--joblog",
            &author.text("log"),
        ]);
        command.arg(guest("echo")).arg(":::").args(values);
        command
    };
    let all = ["a", "b", "c", "d", "e"];
    assert_eq!(run(&mut command("1", &all[..3]), b"").well().event("resumed")["again"], false);
    // Without any core, the job has three results from the cache and makes no progress.
    let (mut child, events) = spawn(command("0", &all).stdout(Stdio::null()));
    assert_eq!(wait_for(&events, "resumed")["again"], false);
    until("the known results are written", || {
        fs::read_to_string(author.path("log")).unwrap().lines().count() == 4
    });
    child.kill().unwrap();
    child.wait().unwrap();
    let stood = author.jobs()[0]["job"].clone();
    fs::remove_file(author.path("results/000002-c")).unwrap();
    let other = run(&mut command("1", &["a", "b", "x"]), b"").well();
    fs::remove_file(author.path("results/000002-x")).unwrap();
    assert_eq!(other.event("resumed")["again"], false, "a job with another input was resumed");
    let inode = || essaim_os::file::identify(&author.path("results/000001-b")).unwrap().0;
    let before = inode();
    let ran = run(&mut command("1", &all), b"").well();
    let resumed = ran.event("resumed");
    assert_eq!(
        (&resumed["again"], &resumed["job"], &resumed["sealed"]),
        (&true.into(), &stood, &3.into())
    );
    assert_eq!(files(&author.path("results")).len(), 5);
    assert_eq!(inode(), before, "an unchanged output was written again");
    let chunks: Vec<String> =
        log(&author.path("log")).into_iter().map(|line| line[0].clone()).collect();
    assert_eq!(chunks, ["1", "2", "3", "4", "5"], "one line per chunk");
    assert!(author.jobs().is_empty());
}

#[test]
fn invalid_options_are_refused_before_anything_is_run() {
    let author = Author::new("wrong");
    let file = author.0.file("file", "something else\n");
    let folder = author.0.dir.path().display().to_string();
    let inside = file.join("inside").display().to_string();
    let file = file.display().to_string();
    let refused: &[(&[&str], &str, i32, &str)] = &[
        (&["--halt", "sometimes"], "echo", 2, "now,fail=N"),
        (&["--halt", "now,fail=0"], "echo", 2, "now,fail=N"),
        (&["--halt", "soon,success=1"], "echo", 2, "only after a number of failed chunks"),
        (&["-o", &folder], "echo", 2, "is a folder"),
        (&["-o", &inside], "echo", 1, "cannot write"),
        (&["--results", &file], "echo", 1, "cannot write into"),
        (&["--results", &inside], "echo", 1, "cannot write into"),
        (&["--results", &folder, "-o", &inside], "echo", 2, "cannot be used with"),
        (&["--joblog", &folder], "echo", 1, "cannot write the log"),
        (&["--joblog", &file, "--resume"], "echo", 1, "the file is no log of a job"),
        (&["--unordered"], "picky", 2, "folds its outputs"),
        (&["--unordered", "--reduce"], "picky", 2, "cannot be used with"),
        (&["--reduce"], "echo", 2, "cannot fold"),
        (&["--joblog", "-"], "echo", 2, "would both be printed"),
    ];
    for (options, program, status, words) in refused {
        let ran = author.runs(options, program, &["a"]);
        assert_eq!((ran.status, ran.stdout.len()), (*status, 0), "{options:?}: {}", ran.stderr);
        assert!(ran.stderr.contains(words), "{options:?}: {}", ran.stderr);
        assert!(!ran.stderr.contains("submitted"), "{options:?}");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "something else\n");
}

#[test]
fn a_closed_pipe_ends_an_unordered_run_silently() {
    let author = Author::new("pipe");
    let values: Vec<String> = (0..300).map(|n| n.to_string()).collect();
    let mut command = author.verb("run");
    command
        .args(["--unordered", "--joblog", &author.text("log")])
        .arg(guest("swell"))
        .arg(":::")
        .args(&values);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = [0; 10];
    child.stdout.take().unwrap().read_exact(&mut first).unwrap();
    let ended = child.wait_with_output().unwrap();
    let stderr = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(141), "{stderr}");
    assert!(!stderr.contains("\"error\""), "{stderr}");
}
