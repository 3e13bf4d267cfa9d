//! Tests of commands that are left to hosts, and of checkpoints.

mod snapshots;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use essaim_jobs::{BlobId, encode};
use essaim_test_support::{Ran, process, run, script, spawn, until};

use crate::hosts::{Lab, SSH};

/// Hosts, a project, and a folder through which a test talks to the commands there.
struct Bench {
    lab: Lab,
    project: PathBuf,
    marks: PathBuf,
}

impl Bench {
    fn new(hosts: &[&str]) -> Bench {
        let lab = Lab::new(hosts);
        let [project, marks] = ["project", "marks"].map(|name| lab.path(name));
        for folder in [&project, &marks, &lab.path("")] {
            fs::create_dir_all(folder).unwrap();
            fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).unwrap();
        }
        Bench { lab, project, marks }
    }

    fn verb(&self, verb: &str, words: &[&str]) -> Command {
        let mut command = self.lab.verb(verb);
        command.args(words).current_dir(&self.project);
        command
    }

    fn run(&self, verb: &str, words: &[&str]) -> Ran {
        run(&mut self.verb(verb, words), b"")
    }

    /// Returns a command that runs a script on the hosts. `$M` is the folder for marks, which the hosts show only beside their own software.
    fn exec(&self, hosts: &str, options: &[&str], script: &str) -> Command {
        let mut command = self.verb("exec", &["-n", "--cpus", "0", "-S", hosts]);
        command.args(options).arg("--allow-write").arg(&self.marks);
        command.args(script.contains("$M").then_some("--no-software"));
        command.arg(format!("--env=M={}", self.marks.display())).args(["--", "sh", "-c", script]);
        command
    }

    /// Leaves such a script to the hosts, and returns its job.
    fn detach(&self, hosts: &str, options: &[&str], script: &str) -> String {
        text(run(&mut self.exec(hosts, &[options, &["--detach"]].concat(), script), b""))
            .trim()
            .to_owned()
    }

    fn mark(&self, name: &str) {
        fs::write(self.marks.join(name), "").unwrap();
    }

    /// Returns the lines that the scripts have appended to `$M/log`.
    fn log(&self) -> Vec<String> {
        fs::read_to_string(self.marks.join("log"))
            .unwrap_or_default()
            .lines()
            .map(String::from)
            .collect()
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.project.join(name)).unwrap()
    }

    /// Returns the process of the worker on a host.
    fn worker(&self, host: &str) -> Option<u32> {
        let is_worker = |id: &u32| {
            fs::read(format!("/proc/{id}/cmdline"))
                .is_ok_and(|words| words.ends_with(b"\0remote-worker\0"))
        };
        // Later logins have the same command line.
        let all = self.lab.processes(host).into_iter().filter(is_worker);
        all.filter_map(|id| Some((process::start_time(id)?, id))).min().map(|(_, id)| id)
    }

    /// Returns that of `hosts` whose worker runs a command with a word.
    fn host_of<'a>(&self, hosts: &[&'a str], word: &str) -> Option<&'a str> {
        fn has(id: u32, word: &str) -> bool {
            let words = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&words).contains(word)
                || process::children(id).into_iter().any(|(child, _)| has(child, word))
        }
        hosts.iter().copied().find(|host| self.worker(host).is_some_and(|worker| has(worker, word)))
    }

    /// True if a host has a whole checkpoint with some text. A piece counts once the list beside it names it.
    fn has_checkpoint(&self, host: &str, content: &str) -> bool {
        let mut search = Command::new("grep");
        search.args(["-rls", content, "/dev/null"]);
        let homes = fs::read_dir(self.lab.path(host).join("tmp")).unwrap().flatten();
        let found = search.args(homes.map(|home| home.path().join("checkpoints"))).output();
        String::from_utf8(found.unwrap().stdout).unwrap().lines().map(PathBuf::from).any(|piece| {
            let hash = encode(&BlobId::of(&fs::read(&piece).unwrap_or_default()));
            let list = fs::read(piece.with_file_name("list")).unwrap_or_default();
            list.windows(hash.len()).any(|bytes| bytes == hash)
        })
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        for worker in ["a", "b", "c"].into_iter().filter_map(|host| self.worker(host)) {
            let _ = Command::new("kill").args(["-9", &worker.to_string()]).status();
        }
    }
}

fn text(ran: Ran) -> String {
    String::from_utf8(ran.well().stdout).unwrap()
}

/// Returns a script that waits until a mark exists.
fn awaiting(mark: &str) -> String {
    format!("until [ -e $M/{mark} ]; do sleep 0.05; done")
}

#[test]
fn twenty_detached_commands_wait_for_two_cores_run_once_each_and_leave_nothing() {
    let bench = Bench::new(&["a", "b"]);
    let detach = |number: u32| {
        // The first keeps its core to the end, so all others must find their way to the second.
        let wait = awaiting(if number == 0 { "last" } else { "go" });
        let script =
            format!("{wait}; echo {number} | tee -a $M/log >out{number}; echo said {number}");
        bench.detach("1/a,1/b", &["--out", &format!("out{number}")], &script)
    };
    let jobs: Vec<String> = (0..20).map(detach).collect();
    assert_eq!(bench.log(), [""; 0]);
    bench.mark("go");
    until("nineteen have run beside the first", || bench.log().len() == 19);
    bench.mark("last");
    until("the list shows all as done", || {
        text(bench.run("jobs", &[])).matches("1 of 1 chunk done").count() == 20
    });
    for (number, job) in jobs.iter().enumerate() {
        assert_eq!(text(bench.run("attach", &[job])), format!("said {number}\n"));
        assert_eq!(bench.file(&format!("out{number}")), format!("{number}\n"));
    }
    assert_eq!(bench.log().len(), 20);
    ["a", "b"].into_iter().for_each(|host| bench.lab.is_left_clean(host));
}

#[test]
fn a_detached_command_finds_the_project_as_it_was_and_its_changes_come_home() {
    let bench = Bench::new(&["a"]);
    fs::create_dir(bench.project.join("data")).unwrap();
    let long = "long ".repeat(2 << 20);
    for (name, content) in
        [("data/in", "before\n"), ("data/long", &long), ("old", ""), (".env", "KEY=1")]
    {
        fs::write(bench.project.join(name), content).unwrap();
    }
    script(
        bench.project.join("work"),
        "#!/bin/sh\nsleep 2; cat data/in; wc -c <data/long >made; rm old; ls -a | grep env\n",
    );
    let left = bench.run("exec", &["-n", "--detach", "--as-here", "-S", "a", "--", "./work"]);
    assert!(left.stderr.contains("does not get .env"), "{}", left.stderr);
    let job = text(left);
    fs::write(bench.project.join("data/in"), "after\n").unwrap();
    let logs = text(bench.run("logs", &["-f", job.trim()]));
    assert!(logs.contains("\nbefore\n"), "{logs}");
    let mut attach = bench.verb("attach", &[job.trim()]);
    assert_eq!(text(run(attach.current_dir("/"), b"")), "before\n.env\n");
    assert_eq!(
        [bench.file("made"), bench.file("data/in")],
        [format!("{}\n", long.len()), "after\n".into()]
    );
    assert!(!bench.project.join("old").exists());
    script(bench.project.join("work"), "#!/bin/sh\ncat .env || echo no key\n");
    let job = text(bench.run("exec", &["-n", "--detach", "--as-here", "-S", "a", "--", "./work"]));
    let ran = bench.run("attach", &["--cpus", "0", job.trim()]);
    assert!(
        ran.status != 0 && ran.stderr.contains("it needs .env, which was not served"),
        "{}",
        ran.stderr
    );
    bench.lab.is_left_clean("a");
}

#[test]
fn attach_ends_as_the_command_has_and_saves_the_files_of_a_failed_one() {
    let bench = Bench::new(&["a"]);
    let script =
        "sleep 1; echo run >>$M/log; echo half >out; echo why >reason; echo sorry >&2; exit 7";
    let job = bench.detach("a", &["--out", "out", "--log", "reason"], script);
    let ran = bench.run("attach", &[&job]);
    assert_eq!(ran.status, 7, "{}", ran.stderr);
    assert!(ran.stderr.contains("sorry\n"), "{}", ran.stderr);
    assert_eq!((bench.file("reason"), bench.log().len()), ("why\n".into(), 1));
    assert_eq!(bench.file("out"), "half\n");
}

#[test]
fn parallel_leaves_its_commands_as_one_job_and_refuses_what_needs_its_process() {
    let bench = Bench::new(&["a", "b"]);
    let parallel = |words: &[&str]| {
        let mut command = bench.lab.verb("--quiet");
        run(
            command
                .args(["parallel", "--detach", "-S", "a,b"])
                .args(words)
                .current_dir(&bench.project),
            b"",
        )
    };
    let script = "sleep 1; echo $PARALLEL_SEQ {}; echo {} >{#}.txt; echo {#} >>all; [ {} != y ]";
    fs::write(bench.project.join("all"), "").unwrap();
    let job = text(parallel(&[script, ":::", "x", "y", "it's\t{z}"]));
    let ran = bench.run("attach", &[job.trim()]);
    assert_eq!(
        (ran.status, &ran.stdout[..]),
        (1, &b"1 x\n2 y\n3 it's\t{z}\n"[..]),
        "{}",
        ran.stderr
    );
    assert_eq!([bench.file("2.txt"), bench.file("all")], ["y\n", "1\n2\n3\n"]);
    assert!(
        ran.stderr.contains("1 command failed: `sleep 1; echo $PARALLEL_SEQ y;"),
        "{}",
        ran.stderr
    );
    let listed = text(bench.run("jobs", &[]));
    assert!(listed.contains("2 of 3 chunks done, 1 failed"), "{listed}");
    for (words, refused) in [(["--tag", "echo"], "--tag"), (["echo", "{%}"], "{%}")] {
        let ran = parallel(&[&words[..], &[":::", "a"]].concat());
        assert!(
            ran.stderr.contains(&format!("{refused} does not work with --detach")),
            "{}",
            ran.stderr
        );
    }
}

#[test]
fn a_conflict_fails_one_detached_command_and_the_files_of_the_others_arrive() {
    let bench = Bench::new(&["a"]);
    let mut command = bench.lab.verb("--quiet");
    command.args(["parallel", "--detach", "-S", "a", "sleep 1; echo theirs >{}"]);
    let job = text(run(command.args([":::", "x", "y", "z"]).current_dir(&bench.project), b""));
    fs::write(bench.project.join("y"), "mine\n").unwrap();
    let ran = bench.run("attach", &[job.trim()]);
    assert_eq!(ran.status, 1, "{}", ran.stderr);
    assert!(
        ran.stderr.contains("command 2: it relies on y, which has changed here"),
        "{}",
        ran.stderr
    );
    assert_eq!(["x", "y", "z"].map(|name| bench.file(name)), ["theirs\n", "mine\n", "theirs\n"]);
    let (_, rest) = ran.stderr.split_once("is kept in ").unwrap();
    let kept = format!("{}{}", rest.lines().next().unwrap(), bench.project.join("y").display());
    assert_eq!(fs::read_to_string(kept).unwrap(), "theirs\n");
}

#[test]
fn a_host_keeps_detached_jobs_until_they_are_fetched_unless_they_have_a_time() {
    const DAY: u64 = 24 * 3_600;
    let bench = Bench::new(&["a"]);
    // A job that ends before its author has left is not kept.
    let wait = awaiting("go");
    let script = format!("M={}; {wait}; echo run", bench.marks.display());
    let marks = format!("--allow-write={}", bench.marks.display());
    let words = [
        "--detach",
        "--native",
        "--no-software",
        &marks,
        "-S",
        "a",
        "sh",
        "--",
        "-c",
        &script,
        ":::",
        "1",
    ];
    let run_job = text(bench.run("run", &words));
    let step = bench.detach("a", &[], &format!("{wait}; echo step"));
    let limited = bench.detach("a", &["--keep", "2d"], &wait);
    let days_left = || {
        let homes = fs::read_dir(bench.lab.path("a/tmp")).unwrap().flatten();
        let homes = homes.map(|home| home.path()).filter(|home| home.join("kept").exists());
        let jobs = homes.flat_map(|home| {
            let status = run(bench.lab.0.at(&home, "status").arg("--json"), b"");
            status.well().values()[0]["jobs"].as_array().unwrap().clone()
        });
        let mut days: Vec<u64> =
            jobs.filter_map(|job| Some(job["forgotten_in_seconds"].as_u64()? / DAY)).collect();
        days.sort_unstable();
        days
    };
    until("the host misses the author of all jobs", || days_left().len() == 3);
    let days = days_left();
    assert!(days[0] == 1 && days[1] > 100 * 365, "{days:?}");
    bench.mark("go");
    assert_eq!(text(bench.run("attach", &[run_job.trim()])), "run\n");
    assert_eq!(text(bench.run("attach", &[&step])), "step\n");
    bench.run("cancel", &[&limited]).well();
    bench.lab.is_left_clean("a");
}

#[test]
fn no_secret_variable_is_on_the_disk_of_a_host_and_a_named_one_outlasts_its_restart() {
    let bench = Bench::new(&["a"]);
    let secrets =
        [("NAMED_TOKEN", "made-up-1"), ("USED_TOKEN", "made-up-2"), ("OTHER_TOKEN", "made-up-3")];
    fs::write(bench.project.join("show"), "sleep 3; env | grep -o 'made-u[p]-.' | sort; exit 1")
        .unwrap();
    let words = ["-n", "--detach", "--as-here", "-S", "a", "--env", "NAMED_TOKEN", "--"];
    let mut command = bench.verb("exec", &words);
    let job = text(run(command.args(["sh", "-c", ": $USED_TOKEN; sh show"]).envs(secrets), b""));
    let mut search = Command::new("grep");
    search.args(["-rl", "--devices=skip", "made-up-"]).arg(bench.lab.path("a/tmp"));
    let found = run(&mut search, b"");
    assert_eq!((found.status, String::from_utf8_lossy(&found.stdout)), (1, "".into()));

    let worker = bench.worker("a").unwrap();
    run(Command::new("kill").args(["-9", &worker.to_string()]), b"").well();
    until("the worker is gone", || bench.worker("a").is_none());
    let ran = bench.run("attach", &["--cpus", "0", job.trim()]);
    assert_eq!(
        (ran.status, &ran.stdout[..]),
        (1, &b"made-up-1\nmade-up-2\n"[..]),
        "{}",
        ran.stderr
    );
    assert!(
        ran.stderr.contains("OTHER_TOKEN") && !ran.stderr.contains("USED_TOKEN,"),
        "{}",
        ran.stderr
    );
}

#[test]
fn nothing_is_left_of_a_job_that_is_cancelled_or_has_expired() {
    let bench = Bench::new(&["a", "b"]);
    let job = bench.detach("a,b", &["--checkpoint", "state"], "echo saved-1 >state; sleep 900.921");
    until("the checkpoint is on both hosts", || {
        ["a", "b"].iter().all(|host| bench.has_checkpoint(host, "saved-1"))
    });
    bench.run("cancel", &[&job]).well();
    ["a", "b"].into_iter().for_each(|host| bench.lab.is_left_clean(host));

    bench.detach("a,b", &["--keep", "1m"], "sleep 900.921");
    assert!(bench.host_of(&["a", "b"], "").is_some());
    ["a", "b"].into_iter().for_each(|host| bench.lab.is_left_clean(host));
    assert!(!Command::new("pgrep").args(["-f", "sleep 900[.]921"]).status().unwrap().success());
}

#[test]
fn a_host_that_would_end_the_worker_at_the_logout_says_so_unless_the_user_lingers() {
    let bench = Bench::new(&["a"]);
    script(bench.lab.path("a/bin/loginctl"), "#!/bin/sh\necho Linger=no\n");
    let me = r#"as 2 \"other\" \"$(id -un)\""#;
    let other = r#"as 1 \"other\""#;
    for (kills, only, excluded, is_mortal) in [
        (true, "as 0", me, false),
        (true, other, "as 0", false),
        (false, me, "as 0", true),
        (true, "as 0", other, true),
    ] {
        let settings = format!(
            "#!/bin/sh\ncase $5 in KillUserProcesses) echo b {kills};; KillOnlyUsers) echo {only};; *) echo {excluded};; esac"
        );
        script(bench.lab.path("a/bin/busctl"), &settings);
        let ran = run(&mut bench.exec("a", &["--detach"], "true"), b"");
        if is_mortal {
            assert!(ran.status == 1 && ran.stderr.contains("enable-linger"), "{}", ran.stderr);
        } else {
            bench.run("attach", &[text(ran).trim()]).well();
            bench.lab.is_left_clean("a");
        }
    }

    script(bench.lab.path("a/bin/loginctl"), "#!/bin/sh\necho Linger=yes\n");
    script(
        bench.lab.path("a/bin/systemd-run"),
        "#!/bin/sh\nshift 3; echo \"$*\" >\"$HOME/scope\"; exec \"$@\"\n",
    );
    let job = bench.detach("a", &[], "echo done");
    assert!(fs::read_to_string(bench.lab.path("a/scope")).unwrap().ends_with("remote-worker\n"));
    assert_eq!(text(bench.run("attach", &[&job])), "done\n");
}

/// Script that saves the next number in `state/n` whenever the test allows it. It keeps a log open there, and saves at SIGTERM.
const COUNTER: &str = r#"
mkdir -p state; exec 3>>state/trace; n=$(cut -d- -f2 state/n 2>/dev/null); n=${n:-0}
echo from $n >>$M/log
save() { n=$((n + 1)); echo $n >&3; echo saved-$n >state/n; }
trap 'save; exit 1' TERM
until [ -e $M/end ] && [ $n = 4 ]; do sleep 0.3; [ -e $M/$((n + 1)) ] && save; done
cat state/trace # counter
"#;

#[test]
fn a_chunk_goes_on_from_its_checkpoint_after_a_power_cut_and_after_a_shutdown_without_its_author() {
    let hosts = ["a", "b", "c"];
    let bench = Bench::new(&hosts);
    let job = bench.detach("a,b,c", &["--checkpoint", "state"], COUNTER);
    until("the chunk runs", || bench.log() == ["from 0"]);
    ["1", "2"].into_iter().for_each(|number| bench.mark(number));
    until("all hosts have the checkpoint", || {
        hosts.iter().all(|host| bench.has_checkpoint(host, "saved-2"))
    });
    let signal = |name: &str| {
        let host = bench.host_of(&hosts, "# counter").unwrap();
        kill(bench.worker(host).unwrap(), name);
    };
    signal("KILL");
    until("another host goes on", || bench.log().len() > 1);
    assert_eq!(bench.log(), ["from 0", "from 2"]);
    // The program has to set its trap first.
    bench.mark("3");
    until("it has saved again", || hosts.iter().any(|host| bench.has_checkpoint(host, "saved-3")));
    signal("TERM");
    until("the third host goes on", || bench.log().len() > 2);
    assert_eq!(bench.log(), ["from 0", "from 2", "from 4"]);
    bench.mark("end");
    let ran = bench.run("attach", &[&job]);
    assert!(ran.stderr.contains("starts again with its checkpoint"), "{}", ran.stderr);
    assert_eq!(text(ran), "1\n2\n3\n4\n");
    hosts.into_iter().for_each(|host| bench.lab.is_left_clean(host));
}

#[test]
fn a_host_that_has_started_again_finds_the_last_whole_checkpoint() {
    let bench = Bench::new(&["a"]);
    let script = "[ -e state ] && exec cat state; echo whole >state; sleep 4; exec >state; echo half; touch $M/half; sleep 900";
    let trace = format!("trace-of-{}", std::process::id());
    let job = bench.detach("a", &["--checkpoint", "state"], &format!("touch {trace}; {script}"));
    let traces = || {
        let find = format!("find /var/tmp/essaim-native-* -name {trace} 2>/dev/null | wc -l");
        text(run(Command::new("sh").args(["-c", &find]), b""))
    };
    until("the second one is half written", || bench.marks.join("half").exists());
    // This is longer than the time between two copies.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(traces(), "1\n");
    // In a power cut, no process cleans up after another.
    let processes = family(bench.worker("a").unwrap());
    for signal in ["STOP", "KILL"] {
        processes.iter().for_each(|id| _ = process::signal(*id, signal));
    }
    assert_eq!(text(bench.run("attach", &[&job])), "whole\n");
    bench.lab.is_left_clean("a");
    assert_eq!(traces(), "0\n");
}

#[test]
fn a_long_step_outlasts_the_loss_of_its_login_and_ctrl_c_still_ends_it() {
    let bench = Bench::new(&["a"]);
    // The bytes pass through processes whose end is that of the connection.
    let pass = r#"sh -c 'echo $$ >>"$HOSTS/link"; exec cat'"#;
    let ssh =
        SSH.trim_end().replace("env -i", &format!("echo $$ >\"$HOSTS/link\"; {pass} | env -i"));
    script(bench.lab.path("bin/ssh"), &format!("{ssh} | {pass}\n"));
    let script = format!("echo run >>$M/log; sleep 11; touch $M/long; {}; echo $M", awaiting("go"));
    // A step that names no files would get this machine's folder of marks.
    let (mut step, _events) = spawn(&mut bench.exec("a", &["--in"], &script));
    let (mut other, _events) = spawn(&mut bench.exec("a", &[], "sleep 900 # interrupted"));
    until("the step is a long one", || bench.marks.join("long").exists());
    let worker = bench.worker("a").unwrap();
    let link = fs::read_to_string(bench.lab.path("link")).unwrap();
    link.split_whitespace().for_each(|process| kill(process.parse().unwrap(), "KILL"));
    until("a second login reaches the worker", || {
        fs::read_to_string(bench.lab.path("words")).unwrap().lines().count() == 2
    });
    bench.mark("go");
    assert!(step.wait().unwrap().success());
    assert_eq!((bench.log().len(), bench.worker("a")), (1, Some(worker)));
    kill(other.id(), "INT");
    other.wait().unwrap();
    until("the other step has ended", || bench.host_of(&["a"], "# interrupted").is_none());
}

/// Returns a process with all its descendants.
fn family(id: u32) -> Vec<u32> {
    let below = process::children(id).into_iter().flat_map(|(child, _)| family(child));
    below.chain([id]).collect()
}

fn kill(process: u32, signal: &str) {
    assert!(
        Command::new("kill").args(["-s", signal, &process.to_string()]).status().unwrap().success()
    );
}
