//! Tests that large inputs and outputs pass through files, not through memory. Neither the author
//! nor a worker holds them in memory.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use essaim_test_support::process::{anonymous_bytes, peak_bytes};
use essaim_test_support::{Process, Worker, World, guest, run, spawn, wait_for};

const FILES: usize = 4;
const FILE_BYTES: u64 = 48 << 20;
/// Maximum memory of a node at any time, in MiB. It is less than three of the files.
const MAX_MIB: u64 = 128;

fn peak_mib(process: u32) -> Option<u64> {
    Some(peak_bytes(&process.to_string())? >> 20)
}

#[test]
fn large_inputs_and_outputs_are_not_held_in_memory() {
    let world = World::new("memory");
    let worker = Worker::start(world.alone("join"));
    let mut command = world.alone("run");
    command
        .args(["--cpus", "0", "--peer", &worker.address, "--per-file", "-q"])
        .arg(guest("through"));
    for n in 0..FILES {
        let path = world.dir.path().join(format!("input-{n}"));
        let mut file = File::create(&path).unwrap();
        writeln!(file, "file {n}").unwrap();
        // A sparse file, which takes no space on this disk.
        file.set_len(FILE_BYTES).unwrap();
        command.arg(path);
    }
    let mut child = Process(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut stdout = child.stdout.take().unwrap();
    let mut read = 0_u64;
    let mut piece = vec![0; 1 << 20];
    let mut author = 0;
    loop {
        // Read while the author still prints, as an ended process has no peak.
        author = author.max(peak_mib(child.id()).unwrap_or(0));
        let begins = read.is_multiple_of(FILE_BYTES);
        let most = piece.len().min((FILE_BYTES - read % FILE_BYTES) as usize);
        let n = stdout.read(&mut piece[..most]).unwrap();
        if n == 0 {
            break;
        }
        if begins {
            let first = format!("file {}\n", read / FILE_BYTES);
            assert_eq!(piece[..first.len()], *first.as_bytes(), "in the order of the input");
        }
        read += n as u64;
    }
    assert!(child.wait().unwrap().success());
    assert_eq!(read, FILES as u64 * FILE_BYTES);
    assert!((1..MAX_MIB).contains(&author), "the author had {author} MiB");
    let worker = peak_mib(worker.process()).unwrap();
    assert!((1..MAX_MIB).contains(&worker), "the worker had {worker} MiB");
}

#[test]
fn the_pieces_of_the_trial_runs_do_not_stay_in_memory() {
    let world = World::new("pieces");
    let text = world.file("text", "a line of a text that goes on\n".repeat(3 << 20));
    let after_submitting = |options: &[&str]| {
        let mut command = world.alone("run");
        command.args(["--json", "--cpus", "0"]).args(options).arg(guest("nothing"));
        // An input of unknown length gets the longest trial.
        let mut cat =
            Process(Command::new("cat").arg(&text).stdout(Stdio::piped()).spawn().unwrap());
        let (child, events) = spawn(command.stdin(cat.stdout.take().unwrap()));
        wait_for(&events, "submitted");
        anonymous_bytes(&child.id().to_string()).unwrap() >> 20
    };
    let tried = after_submitting(&[]);
    let untried = after_submitting(&["--block", "16MiB"]);
    assert!(tried < untried + 12, "{tried} MiB with a trial, {untried} MiB without");
}

#[test]
#[cfg(linux)]
fn an_idle_worker_has_no_threads_for_sandbox_processes_without_a_core() {
    let world = World::new("threads");
    let worker = Worker::start(world.alone("join"));
    let threads = std::fs::read_dir(format!("/proc/{}/task", worker.process())).unwrap();
    let names = threads.filter_map(|entry| std::fs::read(entry.ok()?.path().join("comm")).ok());
    let count = names.filter(|name| name.starts_with(b"essaim-worker")).count();
    assert!(
        (1..=std::thread::available_parallelism().unwrap().get()).contains(&count),
        "{count} threads"
    );
}

#[test]
fn a_program_holds_its_input_in_memory_once() {
    let world = World::new("once");
    // A buffer that doubled as the input arrives would need 64 MiB beside 32 MiB.
    let text = world.file("text", " ".repeat(40 << 20) + "bee");
    let mut command = world.alone("run");
    let ran =
        run(command.args(["--memory", "64MiB", "--per-file"]).arg("wordcount").arg(text), b"");
    assert_eq!(ran.well().stdout, b"bee\t1\n");
}
