//! Tests that messages say what has happened, and that people can read them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use essaim_test_support::native::{open_folder, private, worker};
use essaim_test_support::{
    Process, Worker, World, guest, in_shell, noise, process, run, script, spawn, until, wait_for,
};

use crate::terminal::on_terminal;

/// Returns the command `essaim VERB` of a person, with messages as text.
fn of(world: &World, person: &str, verb: &str) -> Command {
    world.at(&world.dir.path().join(person), verb)
}

fn printed(command: &mut Command) -> String {
    String::from_utf8(run(command, b"").stdout).unwrap()
}

/// Job at a peer, whose chunks do not end by themselves.
struct Held {
    author: Process,
    log: PathBuf,
}

impl Held {
    /// Starts a job, with `words` as its program, options and input.
    fn of(world: &World, peer: &Worker, words: &[&str]) -> Held {
        let log = world.dir.path().join("log");
        let mut command = of(world, "ada", "run");
        command.args(["--cpus", "0", "--peer", &peer.address]).args(words);
        // The shared folder is the peer's only if it lies outside the project.
        command.current_dir(open_folder(world, "project")).stderr(fs::File::create(&log).unwrap());
        command.env("ESSAIM_TEST_TIMERS", "Reports.line_every=100ms");
        Held { author: Process(command.spawn().unwrap()), log }
    }

    /// Starts a job of WebAssembly that never ends.
    fn endless(world: &World, peer: &Worker, words: &[&str]) -> Held {
        let program = guest("loop");
        Held::of(world, peer, &[&["--timeout", "1h", program.to_str().unwrap()], words].concat())
    }

    /// Starts a native job whose chunks run until the shared folder has a file `go`. Returns when the first has begun.
    fn start(world: &World, peer: &Worker, shared: &Path, words: &[&str]) -> Held {
        let hold = open_folder(world, "project").join("hold");
        let text = format!(
            "#!/bin/sh\ncd {}; echo >>begun; until [ -e go ]; do sleep 0.1; done",
            shared.display()
        );
        script(hold.clone(), &text);
        let native = ["--native", "--no-software", hold.to_str().unwrap()];
        let held = Held::of(world, peer, &[&native, words].concat());
        until("a chunk runs", || shared.join("begun").exists());
        held
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Leaves the job when its command has noticed the peer, and returns all messages.
    fn leave(mut self) -> String {
        until("the peer is shown", || self.said().contains("1 other machine working"));
        assert!(process::signal(self.author.id(), "TERM"));
        self.author.wait().unwrap();
        self.said()
    }
}

#[test]
fn leaving_a_job_to_one_peer_is_no_failure() {
    let world = private();
    let peer = worker(&world, &[]);
    let said = Held::endless(&world, &peer, &[":::", "a", "b"]).leave();
    assert!(said.contains("it goes on elsewhere, with one copy of its"), "{said}");
}

#[test]
fn a_native_job_is_not_said_to_go_on_without_its_author() {
    let world = private();
    let shared = open_folder(&world, "shared");
    let peer = worker(&world, &["--allow-write", shared.to_str().unwrap()]);
    let said = Held::start(&world, &peer, &shared, &[":::", "a", "b"]).leave();
    assert!(said.contains("its commands need this machine's files, so the others wait"), "{said}");
}

#[test]
fn files_that_no_peer_takes_are_reported() {
    let world = private();
    let peer = worker(&world, &["--disk", "16MiB"]);
    let names: Vec<String> = (0..24).map(|number| format!("input{number}")).collect();
    let bytes = noise(1_000_000);
    let mut words = vec!["--per-file"];
    open_folder(&world, "project");
    for name in &names {
        world.file(&format!("project/{name}"), [name.as_bytes(), &bytes].concat());
        words.push(name);
    }
    let said = Held::endless(&world, &peer, &words).leave();
    assert!(said.contains("no other machine has taken some of its files"), "{said}");
}

#[test]
fn a_job_is_not_promised_to_a_peer_that_has_ended() {
    let world = private();
    let mut peer = worker(&world, &[]);
    let job = Held::endless(&world, &peer, &[":::", "a"]);
    until("the peer is shown", || job.said().contains("1 other machine working"));
    peer.kill();
    let said = job.leave();
    assert!(said.contains("essaim attach") && !said.contains("other machines go on"), "{said}");
}

#[test]
fn the_chunk_of_a_peer_that_returns_is_not_said_to_run_again() {
    let world = private();
    let shared = open_folder(&world, "shared");
    let peer = worker(&world, &["--allow-write", shared.to_str().unwrap()]);
    let mut job = Held::start(&world, &peer, &shared, &[":::", "a"]);
    assert!(process::signal(peer.process(), "STOP"));
    until("the silence is reported", || job.said().contains("essaim: machine "));
    assert!(process::signal(peer.process(), "CONT"));
    fs::write(shared.join("go"), "").unwrap();
    assert!(job.author.wait().unwrap().success());
    let said = job.said();
    assert!(
        said.contains("while it had 1 unfinished chunk") && !said.contains("run again"),
        "{said}"
    );
}

#[test]
fn a_job_that_waits_for_the_memory_of_another_one_is_told_so() {
    let world = private();
    let shared = open_folder(&world, "shared");
    let mut join = world.alone("join");
    join.args(["--native", "--memory", "700MiB", "--allow-write"]).arg(&shared);
    let peer = Worker::with_cores(join, 2);
    let _first = Held::start(&world, &peer, &shared, &["--memory", "400MiB", ":::", "a"]);
    let mut second = of(&world, "bob", "run");
    second.args(["--native", "--cpus", "0", "--peer", &peer.address, "--memory", "500MiB"]);
    let (mut waiting, _events) = spawn(second.args(["true", ":::", "b"]));
    let mut said = String::new();
    until("the wait is explained", || {
        said = printed(&mut of(&world, "bob", "explain"));
        said.contains("waiting for 500.0 MiB of memory")
    });
    assert!(said.contains("a lower --memory") && !said.contains("makes progress"), "{said}");
    fs::write(shared.join("go"), "").unwrap();
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn only_a_shell_without_pipefail_gets_the_advice_to_use_it() {
    let world = private();
    script(world.dir.path().join("shell"), "#!/bin/sh\necho error >&2");
    script(world.dir.path().join("other"), "#!/usr/bin/perl\nwarn 'error'");
    for (words, is_advised) in [
        (&["perl", "--", "-e", "warn 'error'"][..], false),
        (&["./other"], false),
        (&["./shell"], true),
        (&["env", "--", "sh", "-c", "echo error >&2"], true),
        (&["bash", "--", "-eo", "pipefail", "-c", "echo error >&2"], false),
    ] {
        let mut command = of(&world, "ada", "run");
        command.current_dir(world.dir.path()).args(["--native", "--cpus", "1"]);
        let said = run(command.args(words).args([":::", "a"]), b"").well().stderr;
        assert!(said.contains("seems to report trouble"), "{said}");
        assert_eq!(said.contains("only the last command"), is_advised, "{words:?}: {said}");
    }
}

#[test]
fn cores_for_the_user_alone_are_not_called_lent() {
    let world = World::new("own-cores");
    let mut job = of(&world, "ada", "run");
    job.args(["--json", "--cpus", "1"]).arg(guest("loop")).args([":::", "a"]);
    let (_job, events) = spawn(&mut job);
    wait_for(&events, "submitted");
    let (_node, _events) =
        spawn(of(&world, "bob", "serve").args(["--cpus", "1"]).stdout(Stdio::null()));
    until("the node answers", || run(&mut of(&world, "bob", "status"), b"").status == 0);
    for (person, verb) in [("ada", "top"), ("bob", "top"), ("bob", "status")] {
        let said = printed(&mut of(&world, person, verb));
        assert!(said.contains("has 1 core for your own jobs") && !said.contains("lends"), "{said}");
    }
}

#[test]
fn a_computer_with_the_link_is_not_called_a_browser() {
    let world = World::new("computer");
    let other = World::new("volunteer").in_swarm("");
    let (_node, events) = spawn(world.author("serve").args(["--cpus", "0", "--invite"]));
    let mut join = other.alone("join");
    join.arg(wait_for(&events, "invited")["url"].as_str().unwrap());
    let _volunteer = Worker::start(join);
    let mut job = of(&world, "author", "run");
    job.args(["--cpus", "0"]).arg(guest("slow")).args([":::", "a", "b", "c"]);
    let said = run(&mut job, b"").well().stderr + &printed(&mut of(&world, "author", "peers"));
    assert!(said.contains("by volunteers") && said.contains("VOLUNTEER"), "{said}");
    assert!(!said.contains("browsers"), "{said}");
}

#[test]
fn reports_fit_a_terminal_and_stay_whole_for_programs() {
    const COLUMNS: usize = 44;
    let world = World::new("narrow");
    run(of(&world, "ada", "run").arg(guest("trap")).args([":::", "a"]), b"");
    let _node = Worker::start(of(&world, "ada", "join"));
    let shown = |command: &Command| {
        let narrow = format!("stty cols {COLUMNS} rows 24 && exec \"$@\"");
        printed(&mut on_terminal(&in_shell(&narrow, command)))
    };
    let is_wide = |line: &&str| line.chars().count() > COLUMNS;
    for words in
        [&["explain"][..], &["jobs"], &["status"], &["bench", "--list"], &["invite", "--at", "x"]]
    {
        let mut command = of(&world, "ada", words[0]);
        command.args(&words[1..]);
        for line in shown(&command).lines().filter(is_wide).map(str::trim) {
            let is_command = ["`", "cd ", "essaim "].iter().any(|start| line.starts_with(start));
            assert!(is_command || !line.contains(' '), "{words:?}: {line}");
        }
        let piped = run(&mut command, b"");
        let piped = String::from_utf8(piped.stdout).unwrap() + &piped.stderr;
        assert!(piped.lines().any(|line| is_wide(&line)), "{piped}");
    }
    assert_eq!(shown(of(&world, "ada", "jobs").arg("--json")).lines().count(), 1);
}
