//! Tests of jobs on several worker processes, some of which are killed.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};

use serde_json::Value;

use essaim_test_support::process::signal;
use essaim_test_support::{
    Events, Process, Worker, World, example, guest, root, run, spawn, tell, until, wait_for,
};

/// Returns `bytes` bytes of text: the source code of the library, as often as it fits.
fn real_text(bytes: usize) -> Vec<u8> {
    let mut folders = vec![root().join("crates")];
    let mut text = Vec::new();
    while let Some(folder) = folders.pop() {
        let mut entries: Vec<_> =
            fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort();
        for path in entries {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|ending| ending == "rs") {
                text.extend(fs::read(path).unwrap());
            }
        }
    }
    text.into_iter().cycle().take(bytes).collect()
}

/// Counts the words of a file with `tr`, `sort` and `uniq`, for comparison. Returns lines
/// `word<TAB>count` in the order of the example.
fn counted_by_unix(text: &Path) -> Vec<u8> {
    let script = r#"tr -s '[:space:]' '\n' < "$0" | grep -av '^$' | sort | uniq -c |
        awk '{ n = $1; sub(/^ *[0-9]+ /, ""); print $0 "\t" n }' | sort -t "$(printf '\t')" -k2,2nr -k1,1"#;
    let out =
        Command::new("sh").arg("-c").arg(script).arg(text).env("LC_ALL", "C").output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    out.stdout
}

#[test]
#[cfg(unix)]
fn two_workers_count_the_words_of_a_real_text_exactly() {
    let world = World::new("words");
    let text = world.file("text", real_text(12 << 20));
    let one = Worker::start(world.alone("join"));
    let mut join = world.alone("join");
    let two = Worker::start({
        join.args(["--peer", &one.address]);
        join
    });
    let expected = counted_by_unix(&text);
    assert!(expected.len() > 100_000, "the text is too small to prove anything");
    // The worker that compiles the program first may finish the job alone; then the job is run
    // again.
    let both_worked = (0..5).any(|_| {
        let mut command = world.alone("run");
        command.args(["--json", "--cpus", "0", "--peer", &two.address]).arg("wordcount").arg(&text);
        let ran = run(&mut command, b"").well();
        assert!(ran.stdout == expected, "the counts differ");
        let done = ran.event("done");
        let by = |worker: &Worker| done["by"][&worker.peer].as_u64().unwrap_or(0);
        assert_eq!(by(&one) + by(&two), done["chunks"].as_u64().unwrap());
        by(&one) > 0 && by(&two) > 0
    });
    assert!(both_worked, "only one of two workers ran chunks, in all tries");
}

/// Running job on two workers, of which the first ten outputs have arrived.
struct HalfDone {
    one: Worker,
    _two: Worker,
    child: Process,
    events: Events,
    stdout: BufReader<ChildStdout>,
    out: String,
    expected: String,
}

impl HalfDone {
    fn start(world: &World, chunks: u32) -> HalfDone {
        let one = Worker::start(world.alone("join"));
        let mut join = world.alone("join");
        join.args(["--peer", &one.address]);
        let two = Worker::start(join);
        let values: Vec<String> = (0..chunks).map(|i| format!("value {i}")).collect();
        let mut command = world.author("run");
        command
            .args(["--cpus", "0", "--peer", &one.address, "--peer", &two.address])
            .arg(guest("slow"));
        let (mut child, events) = spawn(command.arg(":::").args(&values).stdout(Stdio::piped()));
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let mut out = String::new();
        for _ in 0..10 {
            stdout.read_line(&mut out).unwrap();
        }
        HalfDone { one, _two: two, child, events, stdout, out, expected: values.join("\n") + "\n" }
    }

    /// Waits for the end of the job, checks all outputs, and returns the event `done`.
    #[track_caller]
    fn finish(mut self) -> Value {
        self.stdout.read_to_string(&mut self.out).unwrap();
        assert_eq!(self.out, self.expected);
        let done = wait_for(&self.events, "done");
        assert!(self.child.wait().unwrap().success());
        done
    }
}

/// Kills a worker that has returned a result to the test's author, and holds another chunk. The
/// author reports no loss of a worker without chunks.
pub fn kill_with_a_chunk(world: &World, worker: &mut Worker) {
    // Shares are small, so the author may know of none just now. It does once the worker is stuck.
    let mut stuck_at = None;
    until("the worker holds a chunk that it cannot finish", || {
        let top = tell(world, "top", &world.dir.path().join("author"));
        let mut members = top["jobs"][0]["members"].as_array().into_iter().flatten();
        let member = members.find(|member| member["peer"] == worker.peer);
        let Some(member) = member.filter(|it| it["sealed"] != 0) else { return false };
        for (sandbox, _) in worker.sandboxes() {
            signal(sandbox, "STOP");
        }
        let state = Some([member["sealed"].clone(), member["held"].clone()]);
        member["held"] != 0 && std::mem::replace(&mut stuck_at, state.clone()) == state
    });
    worker.kill();
}

#[test]
#[cfg(linux)]
fn a_job_survives_a_worker_killed_half_way() {
    let world = World::new("killed");
    let mut job = HalfDone::start(&world, 120);
    let killed = job.one.peer.clone();
    // The other worker could end the job before the author has noticed the loss.
    let other = world.dir.path().join("home1");
    tell(&world, "pause", &other);
    kill_with_a_chunk(&world, &mut job.one);
    wait_for(&job.events, "lost");
    tell(&world, "resume", &other);
    let done = job.finish();
    assert_eq!(done["lost"][0]["peer"], killed);
    let again =
        done["lost"][0]["rerun"].as_u64().unwrap() + done["lost"][0]["held"].as_u64().unwrap();
    assert!(again > 0, "the chunks of the killed worker are not reported: {done}");
}

#[test]
fn a_worker_that_leaves_hands_back_its_unrun_chunks() {
    let world = World::new("leaves");
    let mut job = HalfDone::start(&world, 60);
    job.one.interrupt();
    job.finish();
}

#[test]
fn the_same_job_gives_the_same_bytes_on_any_number_of_peers() {
    let world = World::new("same");
    let jobs: [(&str, &[&str]); 3] = [
        ("primes", &["0..2_000_000"]),
        ("mandelbrot", &["0..120", "--", "200", "120"]),
        ("montecarlo", &[":::", "1", "2", "3", "4", "5"]),
    ];
    let alone = |name: &str, args: &[&str]| {
        run(world.alone("run").arg(example(name)).args(args), b"").well().stdout
    };
    let single: Vec<Vec<u8>> = jobs.iter().map(|(name, args)| alone(name, args)).collect();
    let one = Worker::start(world.alone("join"));
    let mut join = world.alone("join");
    join.args(["--peer", &one.address]);
    let _two = Worker::start(join);
    for ((name, args), single) in jobs.iter().zip(single) {
        let mut command = world.alone("run");
        command.args(["--cpus", "0", "--peer", &one.address]).arg(example(name)).args(*args);
        let swarm = run(&mut command, b"").well().stdout;
        assert!(!single.is_empty());
        assert!(swarm == single, "{name} differs");
    }
}

#[test]
fn a_program_reads_the_data_files_of_its_job_on_every_peer() {
    let world = World::new("data");
    let one = Worker::start(world.alone("join"));
    let small = world.file("small.txt", "some data\n");
    let large = world.file("large", vec![b'x'; 3 << 20]);
    let mut command = world.alone("run");
    command.args(["--cpus", "0", "--peer", &one.address, "--data", small.to_str().unwrap()]);
    command.arg("--data").arg(format!("deep/er={}", large.display())).arg(guest("cat"));
    let ran =
        run(command.args([":::", "small.txt", "deep/er", "other", "../small.txt"]), b"").well();
    let large = "x".repeat(3 << 20);
    assert!(
        ran.stdout == format!("some data\n{large}errno 44\nerrno 76\n").as_bytes(),
        "{}",
        ran.stderr
    );
}

#[test]
fn a_program_reads_folders_and_any_number_of_data_files() {
    let world = World::new("folders");
    let one = Worker::start(world.alone("join"));
    let library = world.dir.path().join("library");
    fs::create_dir_all(library.join("deep/er")).unwrap();
    fs::create_dir(library.join("empty")).unwrap();
    fs::write(library.join("deep/er/one"), "one\n").unwrap();
    fs::write(library.join("two"), "x".repeat(100_000) + "\n").unwrap();
    let mut command = world.alone("run");
    command.current_dir(world.dir.path());
    command.args(["--cpus", "0", "--peer", &one.address, "--data", "library"]);
    for number in 0..40 {
        let name = format!("file-{number}");
        world.file(&name, format!("{name}\n"));
        command.args(["--data", &format!("files/{name}={name}")]);
    }
    let paths = ["library/deep/er/one", "library/two", "files/file-39", "library/empty/a", "two"];
    let ran = run(command.arg(guest("cat")).arg(":::").args(paths), b"").well();
    let two = "x".repeat(100_000);
    let expected = format!("one\n{two}\nfile-39\nerrno 44\nerrno 44\n");
    assert!(ran.stdout == expected.as_bytes(), "{}", ran.stderr);
}

#[test]
fn two_copies_of_each_chunk_are_run_by_different_peers() {
    let world = World::new("copies");
    let one = Worker::start(world.alone("join"));
    let mut join = world.alone("join");
    join.args(["--peer", &one.address]);
    let _two = Worker::start(join);
    let mut command = world.alone("run");
    command
        .args(["--json", "--cpus", "0", "--copies", "2", "--peer", &one.address])
        .arg(guest("echo"));
    let ran = run(command.args([":::", "a", "b", "c", "d"]), b"").well();
    assert_eq!(ran.stdout, b"a\nb\nc\nd\n");
}

#[test]
fn many_small_chunks_come_back_in_order() {
    let world = World::new("many");
    let worker = Worker::start(world.alone("join"));
    let mut command = world.alone("run");
    command
        .args(["--cpus", "0", "--block", "1", "--peer", &worker.address])
        .arg(guest("echo"))
        .arg("0..5000");
    let ran = run(&mut command, b"").well();
    let expected: String = (0..5000).map(|i| format!("{i}..{}\n", i + 1)).collect();
    assert!(ran.stdout == expected.as_bytes(), "{} bytes", ran.stdout.len());
}
