//! Tests of `essaim spread`. A shell is the oracle for a sent process, and make for a build.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Process, Ran, copy_env, essaim, process, run, script, until, with_signals,
};
use serde_json::Value;

use super::hosts::{Part, compile, has_hosts};
use super::machines::USER;
use super::pipeline::Pipeline;

/// Lines for a shell, each with the number of the runs of `./do` and `gzip` in it that can be sent.
const LINES: [(u64, &str); 34] = [
    (1, "./do 'echo out; echo err >&2; exit 7'; echo $?"),
    (1, "./do 'for n in 1 2 3; do echo o$n; echo e$n >&2; done' 2>&1 | cat"),
    (1, "./do 'for n in 1 2 3; do echo o$n; echo e$n >&2; done' >log 2>&1"),
    (2, "{ echo a; ./do 'echo b'; echo c; ./do 'echo d'; } >log"),
    (1, "echo old >log; ./do 'echo new' >>log"),
    (2, "./do 'test -f /dev/stdout; echo $?' >log; ./do 'test -p /dev/stdout; echo $?' | cat"),
    (1, "./do 'head -c 3000000 /dev/zero' | (sleep 0.3; cksum)"),
    (1, "(./do 'head -c 3000000 /dev/zero'; echo $? >status) | head -c 1"),
    (1, "./do 'echo lost' >/dev/null"),
    (1, "touch -d 2020-02-02 list; gzip <list >list.gz"),
    (2, "{ read first; ./do 'read second; echo $second'; ./do true; cat; } <list"),
    (3, "while read line; do ./do \"echo $line\"; done <list"),
    (1, "./do 'kill -USR1 $$'; echo $?"),
    (
        2,
        "for end in 'kill -9 $$' 'exit 137'; do perl -e 'system @ARGV; print qq($? )' ./do \"$end\"; done",
    ),
    (1, "mkdir sub; cd sub; A='1 2' ../do 'echo $A ${PWD##*/}; echo made >../made'"),
    (1, "./do 'echo x >made; echo made' | while read name; do cat $name; done"),
    (1, "ulimit -Ss 4000; ./do 'ulimit -s'"),
    (1, "bash -c 'exec -a gunzip gzip --no-such-option'"),
    (
        1,
        "script -qec \"./do 'test -t 1; echo \\$?; printf \\\"\\\\033[1mbold\\\\033[0m\\\\n\\\"' </dev/null\" /dev/null",
    ),
    (1, "true | { sleep 0.2; ./do 'cat; echo end'; }"),
    (1, "mkdir Temporary; ./do 'echo test' 3>Temporary/LastTest.log.tmp"),
    (1, "cp /usr/bin/timeout ctest; ./ctest --foreground 600 ./do 'echo test' 4>&1 | cat"),
    (0, "mkdir Temporary; ./do 'echo further >&4' 3>Temporary/LastTest.log.tmp 4>log"),
    (1, "mkdir Temporary; script -qec \"./do 'echo test' 3>Temporary/LastTest.log.tmp\" /dev/null"),
    (0, "./do 'ls /tmp >/dev/null; echo dropped'"),
    (0, "./do yes | head -n 1"),
    (
        0,
        "./do 'exec perl -MIO::Socket::UNIX -e \"\\$s = IO::Socket::UNIX->new(Local => q(door), Listen => 1); \\$s->accept\"' |
        perl -MIO::Socket::UNIX -e 'sleep 1 until IO::Socket::UNIX->new(q(door)); print q(met)'",
    ),
    (0, "(sleep 0.5; echo live) | ./do cat"),
    (0, "./do 'echo further >&5' 5>log"),
    (0, "bash -c 'gzip -nc <(echo piped) | cksum'"),
    (0, "./do 'until test -e go; do sleep 0.1; done; echo went' & touch go; wait"),
    (0, "umask 077; ./do 'umask'"),
    (0, "ulimit -t 900; ./do 'ulimit -t'"),
    (0, "./do 'echo \"$2\" | od -c' \"$(printf '\\377')\""),
];

/// Program that computes for 0.4 s, and then prints its name. With `serve`, it has a socket meanwhile. Its
/// signal to itself is no sign of another process.
const SLOW: &str = r#"#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
int main(int count, char **words) {
    if (count > 1 && !strcmp(words[1], "serve")) socket(AF_INET, SOCK_STREAM, 0);
    while (clock() < CLOCKS_PER_SEC * 2 / 5) for (volatile int n = 0; n < 100000; n++);
    signal(SIGUSR1, SIG_IGN), raise(SIGUSR1);
    puts(words[0]);
}"#;

/// Calls a test with a host of `-S` that mounts, and with one that traces.
fn on_each_login(test: impl Fn(&Pipeline)) {
    if has_hosts() {
        test(&Pipeline::with_host(Part::Login, &[]));
        test(&Pipeline::with_host(Part::Login, &["no-namespaces"]));
    }
}

impl Pipeline {
    /// Returns `essaim spread` with a line for a shell, whose standard error goes to the file `../errors`.
    fn spread(&self, options: &[&str], line: &str) -> Command {
        let mut command = self.command("spread");
        command.arg("--json").args(options).args(["sh", "-c", &in_shell(line)]);
        command
    }

    fn by_hand(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        copy_env(&self.command("spread"), &mut command);
        command.args(["-c", &in_shell(line)]).current_dir(self.path(""));
        command
    }

    /// Runs a command in a fresh working folder, and returns it with all files there.
    fn afresh(
        &self,
        mut command: Command,
        files: &[(&str, &str)],
    ) -> (Ran, BTreeMap<String, Vec<u8>>) {
        fs::remove_dir_all(self.path("")).unwrap();
        fs::create_dir(self.path("")).unwrap();
        script(self.path("do"), "#!/bin/sh\neval \"$1\"");
        for (name, text) in files {
            fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
            fs::write(self.path(name), text).unwrap();
        }
        let ran = run(&mut command, b"");
        let found = run(
            Command::new("find").args([".", "../errors", "-type", "f"]).current_dir(self.path("")),
            b"",
        );
        let names = String::from_utf8(found.well().stdout).unwrap();
        (
            ran,
            names
                .lines()
                .map(|name| (name.to_owned(), fs::read(self.path(name)).unwrap()))
                .collect(),
        )
    }

    /// Runs a line by hand and through essaim, checks that both do the same, and returns the number of the programs that were sent.
    #[track_caller]
    fn compare(&self, options: &[&str], line: &str, files: &[(&str, &str)]) -> u64 {
        let (expected, its_files) = self.afresh(self.by_hand(line), files);
        let (ran, files) = self.afresh(self.spread(options, line), files);
        let shown = |ran: &Ran| (ran.status, String::from_utf8_lossy(&ran.stdout).into_owned());
        assert_eq!(
            shown(&ran),
            shown(&expected),
            "{line}: {}{}",
            ran.stderr,
            self.read("../errors")
        );
        assert_eq!(Vec::from_iter(files.keys()), Vec::from_iter(its_files.keys()), "{line}");
        for (name, bytes) in files {
            assert!(
                bytes == its_files[&name],
                "{line}: {name}: {}",
                String::from_utf8_lossy(&bytes)
            );
        }
        sent(&ran)
    }
}

fn in_shell(line: &str) -> String {
    format!("exec 2>../errors </dev/null; {line}")
}

/// Returns the number of the programs that have run on other machines.
fn sent(ran: &Ran) -> u64 {
    let events = ran.stderr.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let hosts = events.filter_map(|event| event["hosts"].as_object().cloned()).flatten();
    hosts.filter_map(|(_, host)| host["programs"].as_u64()).sum()
}

#[test]
fn a_sent_process_does_what_it_does_in_a_shell() {
    on_each_login(|pipeline| {
        for (expected, line) in LINES {
            let options = ["--always", "do", "--always", "gzip"];
            let sent = pipeline.compare(&options, line, &[("list", "1\n2\n3\n")]);
            assert_eq!(sent, expected, "{line}");
        }
    });
}

#[test]
fn a_build_with_its_own_shell_and_a_sub_make_is_that_of_make() {
    let files = [
        (
            "Makefile",
            "SHELL := /bin/bash\nall:\n\techo {1..3} $(shell echo $$DISPLAY) >stamp\n\t$(MAKE) -C src\n",
        ),
        (
            "src/Makefile",
            "CFLAGS = -g -MD -I../include\nmain: main.o six.o\nnative.o: CFLAGS += -mtune=native\nmain: native.o\n-include *.d\n",
        ),
        ("include/six.h", "int six(void);\n"),
        ("src/six.c", "int six(void) { return 6; }\n"),
        ("src/native.c", "int seven = 7;\n"),
        (
            "src/main.c",
            "#include <six.h>\n#warning here\nextern int seven;\nint main(void) { return seven * six(); }\n",
        ),
    ];
    on_each_login(|pipeline| {
        let line = "export DISPLAY=:7; cc --version >version; make -s -j 8; src/main; echo $?; make -q -C src; echo $?";
        assert_eq!(pipeline.compare(&[], line, &files), 3);
        let line = "make -s -j 8; sleep 0.1; touch include/six.h; make -j 8";
        assert_eq!(pipeline.compare(&[], line, &files), 3 + 2);
        assert_eq!(pipeline.compare(&[], "echo wrong >src/six.c; make -s -C src six.o", &files), 1);
        assert_eq!(pipeline.compare(&["--never", "cc"], "make -s -j 8", &files), 0);
    });
}

#[test]
fn a_program_is_sent_once_it_has_proved_slow_unless_it_drives_or_serves() {
    if !has_hosts() {
        return;
    }
    let pipeline = Pipeline::with_host(Part::Login, &[]);
    let files = [("slow.c", SLOW), ("driver.pl", "system './slow'")];
    let count = |line: &str| {
        let line = format!("cc -mtune=native -o slow slow.c; cp slow server; {line}");
        pipeline.compare(&[], &line, &files)
    };
    assert_eq!(count("./slow; ./slow; ./slow; ./server serve; ./server; ls"), 2);
    assert_eq!(count("./slow; ./server; ls"), 1);
    // Its child is sent, and has thus no pipe.
    assert_eq!(count("perl driver.pl; perl driver.pl"), 2);
    let mut clean = pipeline.world.at(&pipeline.home(), "clean");
    run(clean.arg("--forget").current_dir(pipeline.path("")), b"").well();
    assert_eq!(count("./slow"), 0);
}

#[test]
fn a_high_number_of_jobs_does_not_overload_this_machine() {
    let pipeline = Pipeline::new(0);
    let count = "ps -o state= -C crowd$N | grep -c R >>counts";
    let line = format!(
        "N=$$; cc -o crowd$N slow.c; printf '%%:\\n\\t./crowd%s\\n' $N >Makefile
        (until test -e done; do {count}; sleep 0.05; done) & make -s -j 6 1 2 3 4 5 6; touch done; wait"
    );
    let (ran, _) = pipeline.afresh(pipeline.spread(&[], &line), &[("slow.c", SLOW)]);
    assert_eq!(ran.well().stdout.split(|byte| *byte == b'\n').count(), 6 + 1);
    assert_eq!(pipeline.read("counts").lines().max(), Some("1"));
}

/// Returns the number of the long sleeps that the programs of a pipeline have begun.
fn sleepers(pipeline: &Pipeline) -> usize {
    let own = |id: &&str| {
        fs::read_to_string(format!("/proc/{id}/environ"))
            .is_ok_and(|all| all.contains(pipeline.world.dir.path().to_str().unwrap()))
    };
    let found = run(Command::new("pgrep").args(["-fx", "sleep 90[01]"]), b"");
    String::from_utf8(found.stdout).unwrap().lines().filter(own).count()
}

#[test]
fn a_signal_ends_a_sent_process_and_its_step() {
    on_each_login(|pipeline| {
        let line = "timeout 1 ./do 'sleep 900; touch late'; echo $?";
        assert_eq!(pipeline.compare(&["--always", "do"], line, &[]), 0);
        fs::write(pipeline.path("Makefile"), "%:\n\t./do 'sleep 901; touch $@'\n").unwrap();
        let sleepers = || sleepers(pipeline);
        // If its children die before its handler runs, make itself ends with the status 2. So xargs gets the signal of the terminal.
        fs::write(pipeline.path("lines"), "sleep 901; touch late\n".repeat(6)).unwrap();
        let xargs = ["xargs", "-a", "lines", "-d", "\n", "-n", "1", "-P", "9", "./do"];
        let make = ["make", "-j", "9", "a", "b", "c", "d", "e", "f"];
        for (signal, target, words) in [("INT", "-", &xargs[..]), ("TERM", "", &make)] {
            until("the earlier steps have ended", || sleepers() == 0);
            let mut make = pipeline.command("spread");
            make.args(["--always", "do"]).args(words);
            let mut make = with_signals("--default-signal", &make);
            make.current_dir(pipeline.path("")).process_group(0).stdout(Stdio::null());
            let mut build = Process(make.spawn().unwrap());
            until("the host is busy", || sleepers() == 2);
            let target = format!("{target}{}", build.id());
            run(Command::new("kill").args(["-s", signal, "--", &target]), b"").well();
            assert_eq!(build.wait().unwrap().code(), Some(if signal == "INT" { 130 } else { 143 }));
        }
        until("the steps have ended", || sleepers() == 0);
        assert_eq!(pipeline.names(), ["Makefile", "do", "lines"]);
    });
}

#[test]
fn a_lost_machine_loses_no_target() {
    let mut pipeline = Pipeline::new(2);
    let recipe = "%:\n\t./do 'echo $@; sleep 1; echo $@ >>made'\n";
    pipeline.afresh(pipeline.by_hand("true"), &[("Makefile", recipe)]);
    let mut make = pipeline.spread(&["--always", "do"], "make -s -j 9 1 2 3 4 5 6 >printed");
    let mut build = Process(make.spawn().unwrap());
    until("both machines have worked", || {
        fs::read_to_string(pipeline.path("made")).is_ok_and(|made| made.lines().count() >= 2)
    });
    pipeline.workers[0].kill();
    assert!(build.wait().unwrap().success());
    for file in ["made", "printed"] {
        let mut lines = Vec::from_iter(pipeline.read(file).lines().map(str::to_owned));
        lines.sort();
        assert_eq!(lines, ["1", "2", "3", "4", "5", "6"], "{file}");
    }
}

#[test]
fn a_sent_program_does_not_run_again_if_its_node_has_died() {
    let pipeline = Pipeline::new(1);
    pipeline.afresh(pipeline.by_hand("true"), &[]);
    let line = "./do 'sleep 900; true'";
    let mut build = Process(pipeline.spread(&["--always", "do"], line).spawn().unwrap());
    until("the program has begun", || sleepers(&pipeline) == 1);
    let [node] = pipeline.nodes()[..] else { panic!("{:?}", pipeline.nodes()) };
    _ = process::signal(node, "KILL");
    until("the build has ended", || build.try_wait().unwrap().is_some());
    assert_eq!(build.wait().unwrap().code(), Some(125));
    assert!(pipeline.read("../errors").contains("your running essaim has ended"));
}

#[test]
fn the_logins_of_a_build_outlast_the_node_of_a_later_step() {
    if !has_hosts() {
        return;
    }
    let build = Pipeline::with_host(Part::Login, &[]);
    assert_eq!(build.compare(&["--always", "do"], "./do true", &[]), 1);
    let nodes = build.nodes();
    let later = Pipeline::new(0);
    later.run(&[], "true").well();
    until("a later node has ended", || later.nodes().is_empty());
    assert_eq!(nodes.len(), 1);
    assert_eq!(build.nodes(), nodes);
}

#[test]
fn debuggers_sanitizers_and_privileged_programs_work() {
    if !has_hosts() {
        return;
    }
    let pipeline = Pipeline::new(0);
    let debugger = "#include <sys/ptrace.h>\n#include <sys/wait.h>\n#include <unistd.h>\n\
        int main(void) { int end; if (!fork()) return ptrace(PTRACE_TRACEME) != 0; wait(&end); return end != 0; }";
    let files = [("debugger.c", debugger), ("clean.c", "int main(void) { return 0; }")];
    let line = "cc -o debugger debugger.c; ./debugger; echo $?; cc -fsanitize=address -o clean clean.c; ./clean; echo $?";
    pipeline.compare(&[], line, &files);

    let folder = pipeline.world.dir.path();
    fs::copy(essaim(), folder.join("command")).unwrap();
    // Some systems do not let users read `sudo`.
    for mode in [0o4755, 0o4111] {
        fs::copy("/usr/bin/id", folder.join("id")).unwrap();
        fs::set_permissions(folder.join("id"), fs::Permissions::from_mode(mode)).unwrap();
        let mut user = Command::new("./command");
        user.args(["spread", "sh", "-c", "./id -u; exec ./id -ru"]).current_dir(folder);
        user.env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", "/nonexistent")
            .env("TMPDIR", folder);
        let ran = run(user.uid(USER).gid(USER), b"").well();
        assert_eq!(String::from_utf8(ran.stdout).unwrap(), format!("0\n{USER}\n"), "{mode:o}");
    }
}

#[test]
fn a_command_that_cannot_be_followed_or_started_says_why() {
    let pipeline = Pipeline::new(0);
    compile("system", &[], &pipeline.path("system"));
    let mut inner = pipeline.command("spread");
    inner.args(["touch", "made"]);
    let mut command = essaim_test_support::in_shell("exec ./system no-tracing \"$@\"", &inner);
    let ran = run(command.current_dir(pipeline.path("")), b"");
    assert!(ran.status == 125 && ran.stderr.contains("CC='essaim exec"), "{ran:?}");
    assert_eq!(pipeline.names(), ["system"]);
    for (program, status) in [("no-such-make", 127), ("/etc/passwd", 126)] {
        let ran = run(pipeline.command("spread").arg(program), b"");
        assert!(ran.status == status && ran.stderr.contains(program), "{ran:?}");
    }
    for (program, hint) in [("CC=cc", "before `essaim`"), ("make -j 2 && ctest", "`sh -c`")] {
        let ran = run(pipeline.command("spread").arg(program), b"");
        assert!(ran.status == 127 && ran.stderr.contains(hint), "{ran:?}");
    }
    let words = ["echo", "-v", "--help", "--", ":::", "-S"];
    assert_eq!(
        run(pipeline.command("spread").args(words), b"").well().stdout,
        b"-v --help -- ::: -S\n"
    );
}
