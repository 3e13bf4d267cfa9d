//! Tests of what differs between Linux, macOS and Windows. Each states the right result for each
//! system. `cfg!(linux)` is also false in a build with `ESSAIM_PLAIN_UNIX=1`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Worker, World, guest, process, refused, root, run, spawn, submitted, until, with_signals,
};
use serde_json::{Value, json};
use sysinfo::{Pid, ProcessStatus, ProcessesToUpdate, System};

/// Returns the command `essaim run` in the folder `work` of a world, with `words` before the program.
fn job(world: &World, words: &str, program: &str) -> Command {
    let [home, work] = ["author", "work"].map(|name| world.dir.path().join(name));
    let mut command = world.at(&home, "run");
    fs::create_dir_all(&work).unwrap();
    command.current_dir(work).args(words.split_whitespace()).arg(guest(program));
    command
}

/// Returns the paths of all files in a folder, with slashes.
fn files(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        match entry.path().is_dir() {
            true => found.extend(files(&entry.path()).iter().map(|it| format!("{name}/{it}"))),
            false => found.push(name),
        }
    }
    found.sort();
    found
}

#[test]
fn a_name_that_a_program_chooses_reaches_no_device_no_stream_and_no_other_folder() {
    let world = World::new("chosen");
    let work = world.dir.path().join("work");
    let names = ["CON", "nul.txt", "a:b", r"..\x", r"C:\x", r"\x", "x.", "x "];
    for (number, name) in names.into_iter().enumerate() {
        for place in ["--collect out/deep=/", "--results out"] {
            let words = match place.contains('=') {
                true => place.into(),
                false => format!("{place}{number} --collect /"),
            };
            let mut command = job(&world, &words, "scribe");
            command.args([":::", name]);
            if name.contains('\\') {
                refused(&mut command, 1, &["because of its name"]);
            } else if cfg!(unix) {
                run(&mut command, b"").well();
                assert!(files(&work).iter().any(|it| it.ends_with(&format!("/{name}"))), "{name}");
            } else {
                refused(&mut command, 1, &["no file can have the name"]);
                assert_eq!(files(&work), [""; 0], "{name}");
            }
        }
    }
}

#[test]
fn output_files_that_differ_only_in_letter_case_do_not_replace_each_other() {
    let world = World::new("case");
    let mut command = job(&world, "--out-file out/{}={}", "scribe");
    command.args([":::", "bee", "BEE"]);
    if cfg!(linux) {
        run(&mut command, b"").well();
        assert_eq!(files(&world.dir.path().join("work")), ["out/BEE", "out/bee"]);
    } else {
        refused(&mut command, 2, &["out/BEE would be written twice"]);
    }
}

#[test]
fn wildcards_and_backslashes_mean_what_they_mean_in_the_shell_of_the_system() {
    let world = World::new("wild");
    let mut command = job(&world, r"--per-file --out-file small\{/.}.png=/copy", "copy");
    let work = world.dir.path().join("work");
    fs::create_dir(work.join("in [1]")).unwrap();
    for name in ["b.jpg", "a.JPG", "c.txt"] {
        fs::write(work.join("in [1]").join(name), name).unwrap();
    }
    command.args([r"in [1]\*.jpg", "--", "{}", "/copy"]);
    let values = run(job(&world, "", "echo").args([":::", "in*"]), b"").well();
    assert_eq!(values.stdout, b"in*\n");
    assert_eq!(values.stderr.contains("gets the value in* as it is"), !cfg!(unix));
    if cfg!(unix) {
        refused(&mut command, 1, &["there is no file"]);
    } else {
        run(&mut command, b"").well();
        assert_eq!(files(&work.join("small")), ["a.png", "b.png"]);
        assert_eq!(fs::read(work.join("small/a.png")).unwrap(), b"a.JPG");
    }
}

#[test]
fn all_bytes_pass_through_standard_input_and_output_and_files() {
    let world = World::new("bytes");
    let bytes: Vec<u8> =
        b"\r\n\n\x1a\0".iter().copied().chain(0..=255).cycle().take(300_000).collect();
    let cat = |words| job(&world, words, "through");
    assert!(run(&mut cat("--format raw --block 64KiB"), &bytes).well().stdout == bytes);
    let file = world.file("input", &bytes);
    run(cat("--per-file -o output").arg(file), b"").well();
    assert!(fs::read(world.dir.path().join("work/output")).unwrap() == bytes);
    let nowhere = if cfg!(unix) { "-o /dev/null" } else { "-o NUL" };
    assert_eq!(run(&mut cat(nowhere), b"x\n").well().stdout, b"");
    assert_eq!(files(&world.dir.path().join("work")), ["output"]);
    for option in ["-o aux.csv", "--joblog nul.txt"] {
        let ran = run(&mut job(&world, option, "through"), b"x\n");
        assert_eq!(ran.status == 0, cfg!(unix), "{option}: {}", ran.stderr);
    }
}

/// Starts a worker, and returns all that it says until it has left.
fn said(mut join: Command) -> String {
    let (mut child, events) = spawn(join.env_remove("ESSAIM_UNCONFINED").arg("--for=2s"));
    let lines: Vec<String> = events.iter().map(|event| event["line"].to_string()).collect();
    assert!(child.wait().unwrap().success(), "{lines:?}");
    lines.concat()
}

#[test]
fn join_says_once_what_protects_the_machine_and_without_confinement_admits_no_stranger_unasked() {
    let protection = if cfg!(linux) { "Landlock" } else { "WebAssembly alone" };
    let private = World::private();
    let public = World::new("consent");
    assert_eq!(said(private.alone("join")).matches(protection).count(), 1);
    let mut join = public.alone("join");
    if !cfg!(linux) {
        let mut lend = job(&public, "--lend", "echo");
        let mut service = public.bare("service");
        for command in [&mut join, lend.args([":::", "a"]), service.args(["install", "--print"])] {
            refused(command.env_remove("ESSAIM_UNCONFINED"), 1, &["--unconfined", "essaim pair"]);
        }
        join.arg("--unconfined");
    }
    assert_eq!(said(join).matches(protection).count(), 1);
    let mut own = job(&public, "", "echo");
    assert_eq!(
        run(own.args([":::", "a"]).env_remove("ESSAIM_UNCONFINED"), b"").well().stdout,
        b"a\n"
    );
}

fn is_running(process: u32) -> bool {
    let mut system = System::new().unwrap();
    let id = Pid::from_u32(process);
    system.refresh_processes(ProcessesToUpdate::Some(&[id]), true);
    system.process(id).is_some_and(|it| it.status() != ProcessStatus::Zombie)
}

fn status(world: &World, home: &Path) -> Value {
    let ran = run(world.at(home, "status").arg("--json"), b"");
    ran.values().pop().unwrap_or_default()
}

#[test]
fn a_sandbox_process_ends_with_its_killed_node_even_if_it_is_suspended() {
    for is_suspended in [false, true] {
        let world = World::new("orphan");
        let home = world.dir.path().join("worker");
        let mut worker = Worker::start(world.at(&home, "join"));
        let words = format!("--cpus 0 --timeout 1h --peer {}", worker.address);
        let _author = spawn(job(&world, &words, "loop").args([":::", "1"]));
        let mut sandbox = None;
        until("the chunk runs", || {
            let now = status(&world, &home);
            sandbox = now["work"]["workers"][0]["process"].as_u64().map(|it| it as u32);
            sandbox.is_some() && now["jobs"][0]["running"] == 1
        });
        let sandbox = sandbox.unwrap();
        assert!(is_running(sandbox) && (!is_suspended || process::signal(sandbox, "STOP")));
        // The plain build relies on SIGHUP, which Linux sends only if all threads have stopped already.
        if is_suspended && cfg!(all(target_os = "linux", not(linux))) {
            until("the sandbox process stops", || process::has_stopped(sandbox));
        }
        worker.kill();
        until("the sandbox process ends", || !is_running(sandbox));
    }
}

#[test]
fn closing_the_terminal_hands_a_job_over_like_ctrl_c() {
    let world = World::new("closed");
    let home = world.dir.path().join("worker");
    let worker = Worker::start(world.at(&home, "join"));
    let words = format!("--json --cpus 0 --block 1 --peer {}", worker.address);
    let mut command =
        with_signals("--default-signal=HUP", job(&world, &words, "slow").arg("0..40"));
    let (mut author, events) = spawn(command.stdout(Stdio::null()));
    let id = submitted(&events);
    let ran = || status(&world, &home)["chunks_run"].as_u64();
    until("the worker has begun", || ran() > Some(0));
    assert!(process::signal(author.id(), "HUP"));
    assert_eq!(author.wait().unwrap().code(), Some(130));
    until("the worker has run all chunks", || ran() >= Some(40));
    let attached = run(world.author("attach").args([&id, "--peer", &worker.address]), b"").well();
    let expected: String = (0..40).map(|at| format!("{at}..{}\n", at + 1)).collect();
    assert_eq!(String::from_utf8(attached.stdout).unwrap(), expected);
}

#[cfg(unix)]
#[test]
fn a_machine_stays_awake_for_its_own_job_and_not_for_that_of_another() {
    use essaim_test_support::{script, with_path};
    let world = World::new("awake");
    let bin = world.dir.path().join("bin");
    let keeper = ["caffeinate", "systemd-inhibit"];
    let text = "#!/bin/sh\necho \"$*\" >\"$MARK\"; cat; echo ended >>\"$MARK\"";
    script(bin.join(keeper[usize::from(cfg!(linux))]), text);
    let marked = |verb: &str, name: &str| {
        let home = world.dir.path().join(name);
        let mut command = with_path(world.at(&home, verb), bin.clone());
        command.env("MARK", home.with_extension("mark"));
        command
    };
    let mark = |name: &str| fs::read_to_string(world.dir.path().join(name).with_extension("mark"));
    let worker = Worker::start(marked("join", "worker"));
    let mut join = marked("join", "author");
    join.args(["--peer", &worker.address]);
    let _node = Worker::start(join);
    let (_job, events) =
        spawn(job(&world, "--json --cpus 1 --block 1 --timeout 1h", "loop").arg("0..20"));
    let id = submitted(&events);
    until("the machine is kept awake", || mark("author").is_ok_and(|it| it.ends_with(" cat\n")));
    let home = world.dir.path().join("worker");
    until("the worker helps", || status(&world, &home)["jobs"][0]["running"] == 1);
    run(world.author("cancel").arg(id), b"").well();
    until("the machine may sleep", || mark("author").unwrap().ends_with("ended\n"));
    assert!(mark("worker").is_err());
}

#[test]
fn the_service_starts_its_node_again_after_a_crash_and_hands_back_when_it_is_ended() {
    let world = World::new("runner");
    let home = world.dir.path().join("worker");
    let join = world.at(&home, "join");
    let words = [join.get_program()].into_iter().chain(join.get_args());
    let words: Vec<_> = words.map(|word| word.to_str().unwrap()).collect();
    let definition = json!({ "words": words, "variables": [], "home": home, "at_boot": false });
    let file = world.file("service.json", definition.to_string());
    let (mut runner, _events) = spawn(world.bare("service").arg("run").arg(&file));
    let log = || fs::read_to_string(file.with_extension("log")).unwrap_or_default();
    until("the node runs", || log().contains("press Ctrl-C"));
    let mut system = System::new().unwrap();
    system.refresh_processes(ProcessesToUpdate::All, true);
    let mut all = system.processes().values().filter(|it| it.thread_kind().is_none());
    let is_node = |it: &&sysinfo::Process| {
        it.parent() == Some(Pid::from_u32(runner.id()))
            && it.name().display().to_string().starts_with("essaim")
    };
    assert!(process::signal(all.find(is_node).unwrap().pid().as_u32(), "KILL"));
    until("the node runs again", || log().matches("press Ctrl-C").count() == 2);
    assert!(process::signal(runner.id(), "TERM") && runner.wait().unwrap().success());
    assert!(log().contains("starts again") && log().contains("leaving"), "{}", log());
}

#[cfg(all(unix, not(linux)))]
#[test]
fn launchd_gets_an_agent_and_loses_it_again() {
    use essaim_test_support::{script, with_path};
    const LAUNCHCTL: &str = r#"#!/bin/sh
case $1 in
bootstrap) eval "$(sed -n 's|</string>|" |g; s|<string>|"|g; s|<array>\(.*\)</array>|\1|p' "$3") >/dev/null 2>&1 &"; echo $! >"$HOME/agent" ;;
print) test -e "$HOME/agent" ;;
bootout) kill "$(cat "$HOME/agent")"; rm "$HOME/agent" ;;
esac"#;
    let world = World::private();
    let dir = world.dir.path();
    script(dir.join("bin/launchctl"), LAUNCHCTL);
    let service = |words: &str| {
        let mut command = with_path(world.bare("service"), dir.join("bin"));
        command.env("HOME", dir).args(words.split(' '));
        command
    };
    refused(&mut service("install --system"), 2, &["when you log in"]);
    for cores in [1, 2] {
        run(&mut service(&format!("install --no-mdns --on-battery --cpus {cores}")), b"").well();
        let shown = run(&mut service("status --json"), b"").well().values();
        assert_eq!((&shown[0]["state"], &shown[1]["cpus"]), (&json!("active"), &json!(cores)));
    }
    run(&mut service("uninstall"), b"").well();
    assert!(
        String::from_utf8(run(&mut service("logs"), b"").well().stdout)
            .unwrap()
            .contains("leaving")
    );
    refused(&mut service("status"), 1, &["no service is installed"]);
    assert!(files(&dir.join("Library")).is_empty() && !dir.join("agent").exists());
}

#[test]
fn only_the_seam_knows_the_systems() {
    let mut checked = 0;
    for folder in [
        "src",
        "crates/base/src",
        "crates/net/src",
        "crates/store/src",
        "crates/node/src",
        "crates/service/src",
        "crates/run/src",
        "cli/src",
        "worker/src",
        "worker/wasi/src",
        "jobs/src",
        "coordinator-free/src",
        "crates/bench/src",
    ] {
        let folder = root().join(folder);
        for file in files(&folder).iter().filter(|it| it.ends_with(".rs") && !it.contains("tests"))
        {
            let source = fs::read_to_string(folder.join(file)).unwrap();
            let code =
                source.split("#[cfg(test)]\n").next().unwrap().split("#[cfg(all(test").next();
            for line in code.unwrap().lines().filter(|line| line.contains("cfg")) {
                let names = ["windows", "unix", "linux", "target_os", "target_vendor"];
                assert!(!names.iter().any(|name| line.contains(name)), "{file}: {line}");
            }
            checked += 1;
        }
    }
    assert!(checked > 300, "{checked} files");
}
