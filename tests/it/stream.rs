//! Tests of endless standard input, which is processed while it is read. It becomes one job after
//! another, in bounded memory and disk space.

use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use essaim_test_support::{Streamed, Worker, World, guest, process, run, wait_for};

/// Returns the command `essaim run`, which reads standard input and uses one core.
fn command(world: &World, program: &Path) -> Command {
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "1"]).arg(program);
    command
}

/// Returns at least `bytes` bytes of different lines.
fn lines(from: usize, bytes: usize) -> Vec<u8> {
    let mut text = Vec::new();
    for n in from.. {
        if text.len() >= bytes {
            break;
        }
        text.extend(format!("line {n} of a text that goes on\n").bytes());
    }
    text
}

#[test]
fn outputs_are_printed_in_order_before_the_input_ends() {
    let world = World::new("stream");
    let mut run = Streamed::start(&mut command(&world, &guest("through")));
    let mut written = Vec::new();
    for part in 0..4 {
        let text = lines(part * 1_000_000, 300_000);
        run.write(&text);
        written.extend(text);
        // All of the output comes although nothing more is written.
        run.prints(|out| out.len() == written.len());
    }
    // The last line has no newline and is processed at the end of the input.
    run.write(b"and no more");
    written.extend(b"and no more");
    let (status, done) = run.is_done();
    assert_eq!(status, 0);
    assert!(run.out == written, "{} bytes instead of {}", run.out.len(), written.len());
    assert!(done["chunks"].as_u64().unwrap() >= 4, "{done}");
    let by = done["by"].as_object().unwrap().values().map(|n| n.as_u64().unwrap()).sum::<u64>();
    assert_eq!(by, done["chunks"].as_u64().unwrap(), "{done}");
    assert!(
        !fs::read_dir(world.dir.path().join("home0/jobs")).unwrap().any(|_| true),
        "all is given back"
    );
}

#[test]
fn an_output_without_a_line_end_is_printed_before_the_input_ends() {
    let world = World::new("stream");
    let mut run = Streamed::start(command(&world, &guest("through")).args(["--recend", ";"]));
    run.write(b"one;two;");
    run.prints(|out| out.starts_with(b"one;"));
    assert_eq!(run.is_done().0, 0);
    assert_eq!(run.out, b"one;two;");
}

#[test]
fn a_line_written_in_parts_is_one_line() {
    let world = World::new("stream");
    let mut run = Streamed::start(&mut command(&world, &guest("echo")));
    run.write(b"one\ntw");
    run.prints(|out| out.len() == 5);
    // A line that is incomplete when a job begins belongs to the next job.
    run.write(b"o\nth");
    run.prints(|out| out.len() == 10);
    run.write(b"ree\n");
    let (status, _) = run.is_done();
    // The guest appends a newline to each chunk.
    assert_eq!(
        (status, String::from_utf8_lossy(&run.out).as_ref()),
        (0, "one\n\ntwo\n\nthree\n\n")
    );
}

#[test]
fn a_short_input_is_one_ordinary_job() {
    let world = World::new("stream");
    let home = world.dir.path().join("home");
    // The input fits into the pipe, so that it ends in time on a busy machine, too.
    let text = lines(0, 32 << 10);
    let ran = |reused: bool| {
        let mut command = world.bare("run");
        command
            .args(["--json", "--no-mdns", "--cpus", "1", "--home"])
            .arg(&home)
            .arg(guest("through"));
        let ran = run(&mut command, &text).well();
        assert!(ran.stdout == text);
        let submitted = ran.stderr.matches("\"submitted\"").count();
        // Only the results of an ordinary job are cached.
        (submitted, ran.stderr.contains("\"reused\":0") != reused)
    };
    assert_eq!(ran(false), (1, true));
    assert_eq!(ran(true), (1, true));
}

#[test]
fn chunks_are_numbered_through_all_jobs() {
    let world = World::new("stream");
    let mut run = Streamed::start(command(&world, &guest("environment")).args(["--block", "4"]));
    for _ in 0..3 {
        let before = run.out.len();
        run.write(b"one\ntwo\nsix\n");
        // Later input belongs to another job.
        run.prints(|out| out[before..].iter().filter(|byte| **byte == b'\n').count() == 3);
    }
    let (status, done) = run.is_done();
    assert_eq!((status, done["chunks"].as_u64()), (0, Some(9)));
    let out = String::from_utf8(run.out.clone()).unwrap();
    let number = |line: &str| -> u32 {
        let variables = line.split('\0');
        variables
            .into_iter()
            .find_map(|variable| variable.strip_prefix("ESSAIM_CHUNK="))
            .unwrap()
            .parse()
            .unwrap()
    };
    assert_eq!(out.lines().map(number).collect::<Vec<_>>(), (0..9).collect::<Vec<_>>());
}

#[test]
fn a_reduction_covers_all_of_the_input() {
    let world = World::new("stream");
    let mut run = Streamed::start(&mut command(&world, Path::new("wordcount")));
    // Input that is written during a job belongs to another job.
    for part in ["a b a\n", "b a\n", "c a\n"] {
        run.write(part.as_bytes());
        wait_for(&run.events, "submitted");
    }
    let (status, done) = run.is_done();
    assert_eq!((status, String::from_utf8_lossy(&run.out).as_ref()), (0, "a\t4\nb\t2\nc\t1\n"));
    assert_eq!(done["chunks"].as_u64(), Some(3));
}

#[test]
fn a_failing_chunk_of_a_later_job_ends_the_run() {
    let world = World::new("stream");
    let mut run = Streamed::start(&mut command(&world, &guest("stubborn")));
    for part in [&b"one\n"[..], b"two\n"] {
        run.write(part);
        let length = run.out.len() + part.len();
        run.prints(|out| out.len() == length);
    }
    run.write(b"!three\n");
    // The run ends before its input does.
    let (status, error) = run.ends("error");
    assert!(error["message"].as_str().unwrap().starts_with("chunk 2 failed"), "{error}");
    assert_eq!((status, &run.out[..]), (1, &b"one\ntwo\n"[..]));
    assert!(
        !fs::read_dir(world.dir.path().join("home0/jobs"))
            .unwrap()
            .any(|job| is_job(&job.unwrap().path()))
    );
}

/// True if a folder contains a saved job, not a job whose input was still being read.
fn is_job(path: &Path) -> bool {
    !path.file_name().unwrap().to_string_lossy().starts_with('.')
}

#[test]
fn a_closed_output_pipe_ends_the_writer_of_the_input() {
    let world = World::new("stream");
    let mut run = Streamed::start(&mut command(&world, &guest("through")));
    run.write(b"one\n");
    run.prints(|out| out.len() == 4);
    run.stdout = None;
    let mut stdin = run.stdin.take().unwrap();
    let text = lines(0, 64 << 10);
    let refused = loop {
        if let Err(error) = stdin.write_all(&text) {
            break error;
        }
    };
    assert_eq!(refused.kind(), ErrorKind::BrokenPipe);
    assert_eq!(run.child.wait().unwrap().code(), Some(141));
}

#[test]
fn a_named_pipe_is_processed_while_it_is_written() {
    let world = World::new("stream");
    let pipe = world.dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut run = Streamed::start(command(&world, &guest("through")).arg(&pipe));
    // Opened for reading, too, so that the test does not wait for the other reader.
    let mut to = fs::File::options().read(true).write(true).open(&pipe).unwrap();
    to.write_all(b"one\n").unwrap();
    run.prints(|out| out == b"one\n");
    to.write_all(b"two\n").unwrap();
    drop(to);
    let (status, _) = run.ends("done");
    assert_eq!((status, &run.out[..]), (0, &b"one\ntwo\n"[..]));
}

#[test]
fn a_device_without_an_end_is_processed_while_it_is_read() {
    let world = World::new("stream");
    let mut command = command(&world, &guest("through"));
    let mut run = Streamed::start(command.args(["--records", "4096", "/dev/zero"]));
    run.prints(|out| out.len() > 1 << 20);
    assert!(run.out.iter().all(|byte| *byte == 0));
    run.stdout = None;
    assert_eq!(run.child.wait().unwrap().code(), Some(141));
}

#[test]
fn reading_is_held_back_by_the_speed_of_processing() {
    let world = World::new("stream");
    let mut lonely = world.alone("run");
    let mut run = Streamed::start(lonely.args(["--json", "--cpus", "0"]).arg(guest("through")));
    let mut stdin = run.stdin.take().unwrap();
    let text = lines(0, 1 << 20);
    let accepted = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&accepted);
    let writer = std::thread::spawn(move || {
        while counted.load(Relaxed) < 1 << 30 && stdin.write_all(&text).is_ok() {
            counted.fetch_add(text.len() as u64, Relaxed);
        }
    });
    wait_for(&run.events, "submitted");
    // Two progress events are seconds apart.
    wait_for(&run.events, "progress");
    wait_for(&run.events, "progress");
    let accepted = accepted.load(Relaxed) >> 20;
    run.child.kill().unwrap();
    writer.join().unwrap();
    assert!((1..100).contains(&accepted), "{accepted} MiB are read that nobody works on");
}

#[test]
fn jobs_left_by_ctrl_c_are_attached_one_by_one() {
    let world = World::new("stream");
    let worker = Worker::start(world.alone("join"));
    let home = world.dir.path().join("home");
    let mut command = world.bare("run");
    command
        .args(["--json", "--no-mdns", "--cpus", "0", "--peer", &worker.address, "--home"])
        .arg(&home);
    let mut streamed = Streamed::start(command.args(["--block", "1"]).arg(guest("brief")));
    streamed.write(b"first\n");
    streamed.prints(|out| out.len() == 7);
    let values: String = (0..60).map(|n| format!("value {n}\n")).collect();
    streamed.write(values.as_bytes());
    // The guest appends a newline to each chunk.
    streamed.prints(|out| out.len() > 7 + 8);
    assert!(process::signal(streamed.child.id(), "INT"));
    let (status, error) = streamed.ends("error");
    assert_eq!(status, 130, "{error}");
    let message = error["message"].as_str().unwrap();
    let hint = error["hint"].as_str().unwrap();
    assert!(message.contains("the rest of the input was not read"), "{message}");
    let names: Vec<&str> =
        hint.split("essaim attach ").skip(1).map(|rest| rest.split('`').next().unwrap()).collect();
    assert_eq!(world.jobs(&home).len(), names.len(), "{hint}");
    let mut out = Vec::new();
    for name in names {
        let mut attach = world.bare("attach");
        attach
            .args(["-q", "--no-mdns", "--cpus", "0", "--peer", &worker.address, "--home"])
            .arg(&home)
            .arg(name);
        out.extend(run(&mut attach, b"").well().stdout);
    }
    let all: Vec<u8> = format!("first\n{values}").replace('\n', "\n\n").into_bytes();
    assert!(out.len() >= all.len() - 7 && all.ends_with(&out), "{}", String::from_utf8_lossy(&out));
}

#[test]
fn a_long_input_takes_bounded_memory_and_disk_space() {
    const BYTES: u64 = 192 << 20;
    let world = World::new("stream");
    let worker = Worker::start(world.alone("join"));
    let mut command = world.alone("run");
    command.args(["--json", "--cpus", "0", "--peer", &worker.address]).arg(guest("nothing"));
    let mut run = Streamed::start(&mut command);
    let jobs = world.dir.path().join("home1/jobs");
    let text = lines(0, 1 << 20);
    let mut written = 0;
    let mut most = 0;
    let mut seen = BTreeSet::new();
    while written < BYTES {
        run.write(&text);
        written += text.len() as u64;
        let (folders, bytes) = disk(&jobs);
        // Three jobs, one that is being read, and one that is being removed.
        assert!(folders.len() <= 5, "{folders:?}");
        most = most.max(bytes);
        seen.extend(folders);
    }
    let author = peak_mib(run.child.id());
    let (status, done) = run.is_done();
    assert_eq!(status, 0, "{done}");
    assert!(seen.len() > 3, "there were {} jobs only", seen.len());
    assert!(most < BYTES, "{} MiB on the disk", most >> 20);
    assert!((1..128).contains(&author), "the author had {author} MiB");
    let worker = peak_mib(worker.process());
    assert!((1..128).contains(&worker), "the worker had {worker} MiB");
}

/// Returns the folders of all jobs, and their total size in bytes.
fn disk(jobs: &Path) -> (Vec<PathBuf>, u64) {
    // A file may be removed meanwhile.
    let list = |dir: &Path| {
        fs::read_dir(dir).map_or_else(|_| Vec::new(), |entries| entries.flatten().collect())
    };
    let folders: Vec<PathBuf> = list(jobs).iter().map(fs::DirEntry::path).collect();
    let files = folders.iter().flat_map(|folder| list(folder));
    let bytes = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    (folders, bytes)
}

/// Returns the highest resident memory of a process in MiB.
fn peak_mib(process: u32) -> u64 {
    process::peak_bytes(&process.to_string()).unwrap() >> 20
}
