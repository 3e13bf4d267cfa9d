//! Tests that a host goes on working: after its worker has hung, after a power cut, and with little disk space.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use essaim_test_support::{Ran, cannot_run, in_shell, noise, process, run, script, spawn, until};

use crate::hosts::{Lab, SSH};

/// The host `a`, and a project. All that runs there, or in the background here, is killed with it.
struct Bench(Lab);

impl Bench {
    /// `start` stands before the command of each login, whose variables follow.
    fn with_login(start: &str) -> Bench {
        let lab = Lab::new(&["a"]);
        let start = format!("{start} ESSAIM_SCRATCH=\"$HOSTS/$2/tmp\"");
        script(lab.path("bin/ssh"), &SSH.replace("env -i", &start));
        fs::create_dir(lab.path("project")).unwrap();
        for folder in ["", "project"] {
            fs::set_permissions(lab.path(folder), fs::Permissions::from_mode(0o777)).unwrap();
        }
        Bench(lab)
    }

    fn new() -> Bench {
        Bench::with_login("env -i")
    }

    /// Creates a host whose disk has a size such as `40m`, if this machine allows that.
    fn with_disk(size: &str) -> Option<Bench> {
        if !run(Command::new("unshare").args(["--mount", "true"]), b"").stderr.is_empty() {
            cannot_run("as root");
            return None;
        }
        let mount = format!("mount -t tmpfs -o size={size} none \"$0\" && exec \"$@\"");
        Some(Bench::with_login(&format!("unshare --mount sh -c '{mount}' \"$HOSTS/a/tmp\" env -i")))
    }

    fn verb(&self, verb: &str, words: &[&str]) -> Command {
        let mut command = self.0.verb(verb);
        command.args(words).current_dir(self.0.path("project"));
        command
    }

    /// Returns a command that runs a script on the host, in a view.
    fn step(&self, options: &[&str], script: &str) -> Command {
        let mut command = self.verb("exec", &["-n", "--as-here", "--cpus", "0", "-S", "a"]);
        command.args(options).args(["--", "sh", "-c", script]);
        command
    }

    fn parallel(&self, host: &str, script: &str, values: &[String]) -> Ran {
        let mut command = self.verb("--quiet", &["parallel", "-k", "-S", host, script, ":::"]);
        run(command.args(values), b"")
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.path("project").join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.path("project").join(name)).unwrap()
    }

    /// Returns the oldest worker on the host.
    fn worker(&self) -> u32 {
        let is_worker = |id: &u32| words(*id).ends_with("\0remote-worker\0");
        let workers = self.0.processes("a").into_iter().filter(is_worker);
        workers.min_by_key(|id| process::start_time(*id)).unwrap()
    }

    /// Waits for a process on the host with a command line.
    fn wait_for_process(&self, line: &str) -> u32 {
        let mut found = None;
        until("the process runs on the host", || {
            let mut all = self.0.processes("a").into_iter().flat_map(family);
            found = all.find(|id| words(*id) == line);
            found.is_some()
        });
        found.unwrap()
    }

    /// Returns the nodes that steps have left in the background here.
    fn nodes(&self) -> Vec<u32> {
        let home = self.0.path("author").display().to_string();
        let ids = fs::read_dir("/proc").unwrap().flatten();
        let ids = ids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        ids.filter(|id| words(*id).contains("--node=") && words(*id).contains(&home)).collect()
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        kill([self.nodes(), self.0.processes("a")].concat());
    }
}

fn text(ran: Ran) -> String {
    String::from_utf8(ran.well().stdout).unwrap()
}

fn words(process: u32) -> String {
    let words = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&words).into_owned()
}

/// Returns a process with all its descendants.
fn family(id: u32) -> Vec<u32> {
    let below = process::children(id).into_iter().flat_map(|(child, _)| family(child));
    below.chain([id]).collect()
}

fn kill(processes: Vec<u32>) {
    processes.iter().for_each(|id| _ = process::signal(*id, "KILL"));
    until("they have ended", || !processes.iter().any(|id| process::is_running(*id)));
}

#[test]
fn a_worker_answers_while_the_end_of_a_step_waits_for_its_author() {
    let bench = Bench::with_login("env -i TOKIO_WORKER_THREADS=1");
    let (mut step, _events) = spawn(&mut bench.step(&[], "sleep 900.418; true"));
    let sleeper = bench.wait_for_process("sleep\x00900.418\0");
    // The parent of the shell reports the end of the chunk.
    let reporter = process::parent(sleeper).and_then(process::parent).unwrap();
    let [author] = bench.nodes()[..] else { panic!("there is not one node") };
    process::signal(author, "STOP");
    until("the author is silent", || process::has_stopped(author));
    // The worker now tells the author which files the step has used.
    kill(vec![sleeper]);
    until("the chunk has ended", || !process::is_running(reporter));
    let mut folders =
        fs::read_dir(bench.0.path("a/tmp")).unwrap().map(|entry| entry.unwrap().path());
    let home = folders.find(|folder| folder.join("entrance").exists()).unwrap();
    run(&mut bench.0.0.at(&home, "status"), b"").well();
    process::signal(author, "CONT");
    assert!(step.wait().unwrap().success());
    let logins = fs::read_to_string(bench.0.path("words")).unwrap();
    assert_eq!(logins.lines().count(), 1, "the worker has ceased to answer");
}

/// Writes files of 10 MiB that differ, and returns their names.
fn inputs(bench: &Bench, count: usize) -> Vec<String> {
    let names: Vec<String> = (0..count).map(|number| format!("{number}.in")).collect();
    let bytes = noise(10 << 20);
    names.iter().for_each(|name| bench.write(name, [name.as_bytes(), &bytes].concat()));
    names
}

#[test]
fn the_inputs_of_earlier_jobs_give_way_to_the_files_that_later_ones_write() {
    let Some(bench) = Bench::with_disk("70m") else { return };
    let names = inputs(&bench, 8);
    // Each job needs half of the disk, and has freed it again when it ends.
    let script = "cat {} {} {} >{}.tmp && wc -c <{}.tmp; rm {}.tmp";
    let length = 3 * bench.read("0.in").len();
    assert_eq!(text(bench.parallel("1/a", script, &names)), format!("{length}\n").repeat(8));
    bench.parallel("1/a", "cp {} {.}.out", &names[..1]).well();
    assert!(bench.read("0.out") == bench.read("0.in"));
}

#[test]
fn the_input_of_a_job_gives_way_to_its_output() {
    let Some(bench) = Bench::with_disk("32m") else { return };
    let names = inputs(&bench, 1);
    bench.parallel("1/a", "cp {} {.}.out", &names).well();
    assert!(bench.read("0.out") == bench.read("0.in"));
}

#[test]
fn no_process_in_the_background_keeps_a_file_that_its_command_has_inherited() {
    let bench = Bench::new();
    let file = bench.0.path("jobserver");
    let with_file = format!("exec \"$@\" 7>{}", file.display());
    let holders = |processes: Vec<u32>| -> Vec<String> {
        let has_it =
            |id: &u32| fs::read_link(format!("/proc/{id}/fd/7")).is_ok_and(|to| to == file);
        assert!(!processes.is_empty());
        processes.into_iter().filter(has_it).map(words).collect()
    };
    let mut detached = in_shell(&with_file, &bench.step(&["--detach"], "sleep 900"));
    run(detached.current_dir(bench.0.path("project")), b"").well();
    assert_eq!(holders(family(bench.worker())), [""; 0]);
    let mut step = in_shell(&with_file, &bench.step(&[], "true"));
    run(step.current_dir(bench.0.path("project")), b"").well();
    assert_eq!(holders(bench.nodes().into_iter().flat_map(family).collect()), [""; 0]);
}
