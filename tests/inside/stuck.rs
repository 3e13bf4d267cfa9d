//! Tests that a host goes on working: after its worker has hung, after a power cut, and with little disk space.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use essaim_test_support::native::fails;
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

    /// Gives all commands the same key, so that their logins are for the same worker.
    fn paired(mut self) -> Bench {
        let world = &mut self.0.0;
        let key = run(world.bare("swarm").args(["new", "lab"]), b"").well().stdout;
        let file = world.file("lab.swarm", key).display().to_string();
        let unpaired = std::mem::replace(world, essaim_test_support::World::new("unused"));
        *world = unpaired.in_swarm(file);
        self
    }

    fn verb(&self, verb: &str, words: &[&str]) -> Command {
        let mut command = self.0.verb(verb);
        command.args(words).current_dir(self.0.path("project"));
        command
    }

    fn run(&self, verb: &str, words: &[&str]) -> Ran {
        run(&mut self.verb(verb, words), b"")
    }

    /// Returns a command that runs a script on the host, in a view.
    fn step(&self, options: &[&str], script: &str) -> Command {
        let mut command = self.verb("exec", &["-n", "--as-here", "--cpus", "0", "-S", "a"]);
        command.args(options).args(["--", "sh", "-c", script]);
        command
    }

    fn printed(&self, options: &[&str], script: &str) -> String {
        text(run(&mut self.step(options, script), b""))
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

    /// Returns the files on the host that contain a text.
    fn copies(&self, text: &str) -> String {
        let found = run(Command::new("grep").args(["-rlas", text]).arg(self.0.path("a/tmp")), b"");
        String::from_utf8(found.stdout).unwrap()
    }

    /// Ends the host's workers as a power cut does: no process cleans up after another.
    fn cut_power(&self) {
        let all: Vec<u32> = self.0.processes("a").into_iter().flat_map(family).collect();
        all.iter().for_each(|id| _ = process::signal(*id, "STOP"));
        kill(self.nodes());
        kill(all);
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
    // The first two commands fetch all files that the rest needs.
    let script = "sleep 0; sh -c 'kill -9 $$'; sleep 900.418; true";
    let (mut step, _events) = spawn(&mut bench.step(&[], script));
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

/// Lets the worker of a step hang, and its author end. Checks that the next step runs, and ends that worker.
fn hang_and_go_on(bench: &Bench) {
    assert_eq!(bench.printed(&[], "echo first"), "first\n");
    let hung = bench.worker();
    process::signal(hung, "STOP");
    until("it hangs", || process::has_stopped(hung));
    kill(bench.nodes());
    assert_eq!(bench.printed(&[], "echo second"), "second\n");
    until("the worker has ended", || !process::is_running(hung));
}

#[test]
fn the_next_login_replaces_a_worker_that_hangs() {
    hang_and_go_on(&Bench::new().paired());
}

#[test]
fn a_login_with_another_key_ends_a_worker_that_hangs() {
    hang_and_go_on(&Bench::new());
}

/// Leaves a script that prints `result` to the host, and waits until the host has stored that. Returns the job.
fn detach(bench: &Bench) -> String {
    let job = bench.printed(&["--detach"], "sleep 2; echo result-$((6 * 7)); date +%N");
    until("the result is on the host's disk", || bench.copies("result-42").contains("/kept/"));
    job.trim().to_owned()
}

/// Returns the line by which the stored run of [`detach`] differs from any other.
fn stored_run(bench: &Bench) -> String {
    let mut search = Command::new("grep");
    search.args(["-rhaoszP", r"result-42\n\d{9}\n"]).arg(bench.0.path("a/tmp"));
    text(run(&mut search, b"")).split('\0').next().unwrap().to_owned()
}

#[test]
fn the_successor_of_a_worker_that_hangs_has_its_results() {
    let bench = Bench::new();
    let job = detach(&bench);
    let stored = stored_run(&bench);
    let hung = bench.worker();
    process::signal(hung, "STOP");
    assert_eq!(text(bench.run("attach", &[&job])), stored);
    assert!(!process::is_running(hung));
}

#[test]
fn after_a_power_cut_a_host_keeps_the_results_of_detached_jobs_and_no_other_files() {
    let bench = Bench::new();
    let job = detach(&bench);
    let stored = stored_run(&bench);
    bench.write("data", [b"patient-4711\n".to_vec(), noise(2 << 20)].concat());
    let mut step = bench.step(&[], "cp data copy; sleep 900");
    // This makes the project a folder with software, which hosts keep.
    let (step, _events) = spawn(step.env("PYTHONPATH", bench.0.path("project")));
    until("the host has the file and its copy", || {
        let copies = bench.copies("patient-4711");
        copies.contains("/blobs-2/") && copies.contains("/copy")
    });
    bench.cut_power();
    drop(step);
    assert_eq!(bench.printed(&[], "echo back"), "back\n");
    assert_eq!(bench.copies("patient-4711"), "");
    assert_eq!(text(bench.run("attach", &[&job])), stored);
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
fn a_job_whose_output_finds_no_room_runs_here_and_shows_nothing_twice() {
    let Some(bench) = Bench::with_disk("30m") else { return };
    bench.write("old", "whole");
    let script = "echo began >&2; head -c {} /dev/urandom >old";
    let ran = run(
        bench.verb("--quiet", &["parallel", "-u", "-S", "1/a", script]).args([":::", "18M"]),
        b"",
    );
    assert_eq!((ran.status, ran.stderr.matches("began").count()), (0, 1), "{}", ran.stderr);
    assert_eq!(bench.read("old").len(), 18 << 20);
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

#[test]
fn the_idle_node_of_a_step_leaves_a_named_home_to_any_command_and_a_busy_one_does_not() {
    let bench = Bench::new();
    let after_step = |mut command: Command| {
        bench.printed(&[], "true");
        text(run(&mut command, b""))
    };
    let job = after_step(bench.step(&["--detach"], "echo detached"));
    assert_eq!(after_step(bench.verb("attach", &[job.trim()])), "detached\n");
    let job = after_step(
        bench.verb("--quiet", &["parallel", "--detach", "-S", "a", "sleep", ":::", "900"]),
    );
    after_step(bench.verb("cancel", &[job.trim()]));
    assert_eq!(after_step(bench.0.count("a", 1)).trim(), "0");

    let (mut step, _events) = spawn(&mut bench.step(&[], "sleep 900.417"));
    bench.wait_for_process("sleep\x00900.417\0");
    fails(&run(&mut bench.step(&["--detach"], "true"), b""), &["another essaim is running"]);
    assert_eq!(step.try_wait().unwrap(), None);
}

#[test]
fn a_command_waits_for_the_idle_node_of_a_step_that_is_slow_to_leave_its_home() {
    let bench = Bench::new();
    bench.printed(&[], "true");
    let [node] = bench.nodes()[..] else { panic!("there is not one node") };
    process::signal(node, "STOP");
    until("the node is silent", || process::has_stopped(node));
    let counted = std::thread::scope(|scope| {
        let command = scope.spawn(|| run(&mut bench.0.count("a", 1), b""));
        // A busy machine can keep a process waiting for this long.
        std::thread::sleep(Duration::from_secs(8));
        process::signal(node, "CONT");
        command.join().unwrap()
    });
    assert_eq!(text(counted).trim(), "0");
}

#[test]
fn commands_that_watch_a_stopped_node_end_and_name_the_cause() {
    let bench = Bench::new();
    bench.printed(&[], "true");
    let [node] = bench.nodes()[..] else { panic!("there is not one node") };
    process::signal(node, "STOP");
    until("the node is silent", || process::has_stopped(node));
    let bench = &bench;
    std::thread::scope(|scope| {
        for verb in ["jobs", "status", "pause", "stop"] {
            scope.spawn(move || {
                let said = bench.run(verb, &[]).stderr;
                assert!(
                    said.contains("does not answer") && said.contains("`fg`"),
                    "{verb}: {said}"
                );
            });
        }
    });
    process::signal(node, "CONT");
}
