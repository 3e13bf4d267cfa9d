//! Tests of the software that a detached job takes along, and of the commands that need more.

use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, cannot_run, run, script, until};

use super::{Bench, text};
use crate::hosts::SSH;

impl Bench {
    /// Lets the hosts trace their commands. Returns false if this user cannot arrange that.
    fn forbid_mounts(&self) -> bool {
        let weak = "setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin";
        script(self.lab.path("bin/ssh"), &SSH.replace("env -i", &format!("{weak} env -i")));
        let is_root = run(Command::new("id").arg("-u"), b"").stdout == b"0\n";
        if !is_root {
            cannot_run("as root");
        }
        is_root
    }

    /// Returns a command with the system's programs, and those of the lab.
    fn with_system(&self, mut command: Command) -> Command {
        command.env("PATH", format!("{}:/usr/bin:/bin", self.lab.path("bin").display()));
        command
    }

    /// Runs a line in the project.
    fn by_hand(&self, line: &str) -> String {
        let mut shell = self.with_system(Command::new("sh"));
        text(run(shell.args(["-ec", line]).current_dir(&self.project), b""))
    }

    /// Leaves the words of `essaim parallel` to the host, and returns their job.
    fn leave(&self, words: &[&str]) -> String {
        let mut command = self.with_system(self.lab.verb("--quiet"));
        command.args(["parallel", "--detach", "-S", "a"]).args(words);
        text(run(command.current_dir(&self.project), b"")).trim().to_owned()
    }

    /// Attaches a job of which this machine must run nothing.
    fn collect(&self, job: &str) -> Ran {
        self.run("attach", &["--cpus", "0", job])
    }

    fn until_listed(&self, words: &str) {
        until("the list has the words", || text(self.run("jobs", &[])).contains(words));
    }
}

/// Checks that some programs give the bytes of a run by hand, without their author.
fn programs_travel(bench: &Bench) {
    script(bench.lab.path("bin/twice"), "#!/bin/sh\nexpr \"$1\" '*' 2\n");
    fs::write(bench.project.join("sum.py"), "import subprocess\nsubprocess.run(['twice', '4'])\n")
        .unwrap();
    fs::write(bench.project.join("a.c"), "#include <stdio.h>\nint main() { puts(\"C\"); }\n")
        .unwrap();
    let rules = "all: a.o\n\t@$(AR) rc b.a a.o; $(CC) b.a -o b; ./b; rm a.o b.a b\n";
    fs::write(bench.project.join("Makefile"), rules).unwrap();
    let lines = [
        "twice 21",
        "TZ=Asia/Tokyo date -d @0 +%H",
        "tar -czf - a.c | tar -tzf -",
        "python3 sum.py",
        "perl -MList::Util=sum -e 'print sum(1, 2)'",
        "cc a.c -o a.out; ./a.out; rm a.out",
    ];
    let expected = bench.by_hand(&lines.join("\n"));
    assert_eq!(expected, "42\n09\na.c\n8\n3C\n");
    assert_eq!(text(bench.collect(&bench.leave(&[&[":::"], &lines[..]].concat()))), expected);
    assert_eq!(text(bench.collect(&bench.leave(&["make", "-s", ":::", "all"]))), "C\n");
}

#[test]
fn the_programs_of_the_user_and_of_the_system_run_in_a_mount() {
    programs_travel(&Bench::new(&["a"]));
}

#[test]
fn the_programs_of_the_user_and_of_the_system_run_under_a_tracer() {
    let bench = Bench::new(&["a"]);
    if bench.forbid_mounts() {
        programs_travel(&bench);
    }
}

#[test]
fn a_host_runs_its_own_program_only_if_the_user_asks_for_that() {
    let bench = Bench::new(&["a"]);
    script(bench.lab.path("bin/whose"), "#!/bin/sh\necho mine\n");
    script(bench.lab.path("a/bin/whose"), "#!/bin/sh\necho theirs\n");
    let readable = format!("--allow-read={}", bench.lab.path("a/bin").display());
    for (option, expected) in [("--cores=1", "mine\n"), ("--no-software", "theirs\n")] {
        let words = ["-n", "--detach", "--as-here", option, &readable, "-S", "a", "--", "whose"];
        let job = text(bench.run("exec", &words));
        assert_eq!(text(bench.collect(job.trim())), expected);
    }
}

#[test]
fn the_history_of_git_stays_here_unless_it_is_served() {
    let bench = Bench::new(&["a"]);
    bench.by_hand("git init -q .; echo made-up-history >.git/old; echo made-up-work >work");
    let job = bench.leave(&["sleep 1; cat {}", ":::", "work", ".git/old"]);
    bench.until_listed("1 chunk waiting for your machine");
    let mut search = Command::new("grep");
    search.args(["-rahos", "--devices=skip", "made-up-[a-z]*"]).arg(bench.lab.path("a/tmp"));
    let found = text(run(&mut search, b""));
    assert!(found.contains("made-up-work") && !found.contains("history"), "{found}");
    let ran = bench.run("attach", &[&job]);
    let hint = format!("add `--serve {}`", bench.project.join(".git").display());
    assert!(ran.stderr.contains(&hint), "{}", ran.stderr);
    assert_eq!(text(ran), "made-up-work\nmade-up-history\n");

    let job = bench.leave(&["--serve", ".git", "cat", ":::", ".git/old"]);
    assert_eq!(text(bench.collect(&job)), "made-up-history\n");
}

#[test]
fn a_command_that_needs_more_waits_for_its_author_and_then_runs_here_once() {
    let bench = Bench::new(&["a"]);
    let outside = bench.lab.path("outside");
    fs::write(&outside, "data\n").unwrap();
    fs::write(bench.project.join("place"), outside.display().to_string()).unwrap();
    fs::write(bench.project.join("out"), "good\n").unwrap();
    let lines = [
        "echo first >>log; cat $(cat place) >out",
        "$(echo qerl | tr q p) -e 'print 7'",
        "cat $(cat place).none 2>/dev/null || echo absent",
        "echo no; exit 3",
    ];
    let job = bench.leave(&[&["--joblog", "jobs.tsv", ":::"], &lines[..]].concat());
    bench.until_listed(
        "1 of 4 chunks done, 1 failed, 2 of them on 1 other machine, 2 chunks waiting",
    );
    assert_eq!(bench.file("out"), "good\n");
    let ran = bench.run("attach", &[&job]);
    assert_eq!((ran.status, &ran.stdout[..]), (1, &b"7absent\nno\n"[..]), "{}", ran.stderr);
    assert!(ran.stderr.contains("2 commands ran here"), "{}", ran.stderr);
    assert_eq!([bench.file("log"), bench.file("out")], ["first\n", "data\n"]);
    let log = bench.file("jobs.tsv");
    let logged = log.lines().skip(1).map(|line| line.splitn(6, '\t').last().unwrap().to_owned());
    let ends = [(0, 0), (1, 0), (7, 0), (3, 3)].into_iter().zip(lines);
    let expected = ends.map(|((printed, status), line)| format!("{printed}\t{status}\t0\t{line}"));
    assert_eq!(Vec::from_iter(logged), Vec::from_iter(expected));
    bench.lab.is_left_clean("a");
}

#[test]
fn the_finished_work_of_a_host_comes_home_although_a_chunk_has_failed() {
    let bench = Bench::new(&["a"]);
    let work = "sleep 1; [ $1 != 2 ] || exit 7; echo $1 | tee $1.out";
    let words = ["--native", "--detach", "-S", "2/a", "sh", "--", "-c", work, "sh", "{}", ":::"];
    let job = text(bench.run("run", &[&words[..], &["1", "2", "3", "4", "5"]].concat()));
    bench.until_listed("4 of 5 chunks done, 1 failed");
    let ran = bench.run("attach", &[job.trim()]);
    assert_eq!((ran.status, &ran.stdout[..]), (1, &b"1\n3\n4\n5\n"[..]), "{}", ran.stderr);
    assert!(ran.stderr.contains("status 7"), "{}", ran.stderr);
    let files = ["1.out", "3.out", "4.out", "5.out"].map(|name| bench.file(name));
    assert_eq!(files.concat(), "1\n3\n4\n5\n");
}

#[test]
fn a_snapshot_knows_which_translations_are_missing() {
    let bench = Bench::new(&["a"]);
    let probes = "import gettext, os\n\
        for language in os.listdir('/usr/share/locale'): gettext.find('none', '/usr/share/locale', [language])\n\
        print('found none')\n";
    fs::write(bench.project.join("probes.py"), probes).unwrap();
    assert_eq!(text(bench.collect(&bench.leave(&["python3", ":::", "probes.py"]))), "found none\n");
}

#[test]
fn a_library_brings_the_plug_ins_in_the_folder_with_its_name() {
    let bench = Bench::new(&["a"]);
    let outside = bench.lab.path("outside");
    fs::create_dir_all(outside.join("bee")).unwrap();
    let plug_in = outside.join("bee/honey.so");
    let sources = [
        ("wax.c", "int wax() { return 42; }".to_owned()),
        ("honey.c", "int wax(); int honey() { return wax(); }".to_owned()),
        (
            "bee.c",
            format!(
                "#include <dlfcn.h>\nint bee() {{ return ((int (*)()) dlsym(dlopen({plug_in:?}, RTLD_NOW), \"honey\"))(); }}"
            ),
        ),
        (
            "main.c",
            "#include <stdio.h>\nint bee(); int main() { printf(\"%d\", bee()); }".to_owned(),
        ),
    ];
    for (name, source) in sources {
        fs::write(outside.join(name), source).unwrap();
    }
    bench.by_hand(&format!(
        "project=$PWD; cd {}; link=\"-L. -Wl,-rpath,$PWD\"
        cc -shared -fPIC wax.c -o libwax.so; cc -shared -fPIC honey.c $link -lwax -o bee/honey.so
        cc -shared -fPIC bee.c -ldl -o libbee.so; cc main.c $link -lbee -o $project/hive",
        outside.display()
    ));
    assert_eq!(text(bench.collect(&bench.leave(&[":::", "./hive"]))), "42");
}

#[test]
fn a_file_of_with_is_sent_and_hides_no_command() {
    let bench = Bench::new(&["a"]);
    let settings = bench.lab.path("settings");
    fs::create_dir_all(settings.join("expr")).unwrap();
    fs::write(settings.join("file"), "sent\n").unwrap();
    let file = settings.join("file").display().to_string();
    fs::write(bench.project.join("place"), &file).unwrap();
    let line = "cat $(cat place); expr 1 + 1; echo $PATH";
    let job = bench.leave(&["--with", &file, ":::", line]);
    assert_eq!(text(bench.collect(&job)), bench.by_hand(line));
    // A folder with the name of a command is none.
    let path = format!("PATH={}:/usr/bin:/bin", settings.display());
    let job =
        text(bench.run("exec", &["-n", "--detach", "-S", "a", "--env", &path, "--", "expr", "3"]));
    assert_eq!(text(bench.collect(job.trim())), "3\n");
}

#[test]
fn the_next_snapshot_has_what_a_waiting_command_has_used_here_except_secrets() {
    let bench = Bench::new(&["a"]);
    let outside = bench.lab.path("outside");
    fs::create_dir(&outside).unwrap();
    for name in ["used", "unused", "prod.env"] {
        fs::write(outside.join(name), format!("{name}\n")).unwrap();
    }
    fs::write(bench.project.join("place"), outside.display().to_string()).unwrap();
    let line = "cat $(cat place)/used; $(echo qerl | tr q p) -MList::Util=sum -e 'print sum(3, 4)'";
    let job = bench.leave(&[":::", line, "cat $(cat place)/prod.en?"]);
    bench.until_listed("2 chunks waiting for your machine");
    let ran = bench.run("attach", &[&job]);
    assert!(ran.stderr.contains("2 commands ran here"), "{}", ran.stderr);
    assert!(ran.stderr.contains("of 0 chunks; they have left 2 chunks to this"), "{}", ran.stderr);
    assert_eq!(text(ran), "used\n7prod.env\n");

    assert_eq!(text(bench.collect(&bench.leave(&[":::", line]))), "used\n7");
    for line in ["cat $(cat place)/prod.en?", "cat $(cat place)/unused"] {
        let ran = bench.collect(&bench.leave(&[":::", line]));
        assert!(ran.stdout.is_empty() && ran.stderr.contains("was not served"), "{}", ran.stderr);
    }
}

#[test]
fn a_waiting_command_does_not_run_with_an_edited_script() {
    let bench = Bench::new(&["a"]);
    fs::write(bench.project.join(".env"), "KEY=1\n").unwrap();
    fs::write(bench.project.join("work"), "cat .e'n'v; echo old >out\n").unwrap();
    let job = bench.leave(&["sh work", ":::", "1"]);
    fs::write(bench.project.join("work"), "echo new >out\n").unwrap();
    let ran = bench.run("attach", &[&job]);
    assert!(ran.status != 0 && ran.stderr.contains("it needs .env"), "{}", ran.stderr);
    assert!(!bench.project.join("out").exists());
}

#[test]
fn no_hint_asks_for_all_files_of_the_machine() {
    let bench = Bench::new(&["a"]);
    let ran = bench.collect(&bench.leave(&["cd $(printf '\\57'); ls -A", ":::", "."]));
    assert!(ran.status != 0 && ran.stderr.contains("it lists /,"), "{}", ran.stderr);
    assert!(!ran.stderr.contains("--serve"), "{}", ran.stderr);
}
