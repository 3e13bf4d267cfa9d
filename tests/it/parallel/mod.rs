//! Tests of `essaim parallel`. GNU parallel is the oracle: a line has the same output, status and files with both.

mod generated;
mod hosts;
mod kills;
mod signals;
mod tables;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::native::fails;
use essaim_test_support::{Ran, World, cannot_run, copy_env, essaim, run, script, with_path};

/// Lines for bash, which work with any hosts.
const EVERYDAY: &str = include_str!("everyday.txt");
/// Lines for bash that try the grammar and the options.
const GRAMMAR: &str = include_str!("grammar.txt");
/// Script that fills the folder in which a line runs.
const FILES: &str = "mkdir -p work/site work/logs; cd work; echo 'FOO one' >a.html; echo 'FOO two' >'b c.html'; seq 100 >n
    echo one >site/one.txt; echo two >site/two.txt; echo x >logs/1; seq 9 | gzip -n >z1.gz; seq 99 | gzip -n >z2.gz
    tar --mtime=@0 --sort=name -cf - site | gzip -n >pack.tar.gz; printf 'a\\t1\\nb\\t2\\n' >table.tsv";

/// Output of a line, with its status, and the files that it leaves.
#[derive(Debug, PartialEq)]
struct Effect {
    output: String,
    status: i32,
    files: BTreeMap<PathBuf, String>,
}

/// Folder in which the command `parallel` is essaim.
struct Desk(World);

fn files_in(root: &Path, folder: &Path, all: &mut BTreeMap<PathBuf, String>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let content = BuildHasherDefault::<DefaultHasher>::new().hash_one(fs::read(&path).ok());
        let mode = path.symlink_metadata().unwrap().mode();
        all.insert(path.strip_prefix(root).unwrap().to_owned(), format!("{mode:o} {content:x}"));
        if path.is_dir() {
            files_in(root, &path, all);
        }
    }
}

impl Desk {
    /// Creates a desk whose `parallel` is a link.
    fn new() -> Desk {
        let desk = Desk(World::new("parallel"));
        fs::create_dir_all(desk.path("bin")).unwrap();
        symlink(essaim(), desk.path("bin/parallel")).unwrap();
        desk
    }

    /// Creates a desk whose `parallel` has some options before the verb, and some behind it.
    fn with_options(world: World, global: &str, options: &str) -> Desk {
        let desk = Desk(world);
        let home = desk.path("author");
        let start = format!(
            "{} --home {} --no-mdns --listen 127.0.0.1:0",
            essaim().display(),
            home.display()
        );
        script(
            desk.path("bin/parallel"),
            &format!("#!/bin/bash\nexec {start} {global} parallel {options} \"$@\""),
        );
        desk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.dir.path().join(name)
    }

    /// Returns a shell that runs a line in a new folder, with GNU parallel or with essaim.
    fn shell(&self, line: &[u8], is_gnu: bool) -> Command {
        let _ = fs::remove_dir_all(self.path("work"));
        run(Command::new("sh").args(["-ec", FILES]).current_dir(self.path("")), b"").well();
        let mut shell = Command::new("bash");
        copy_env(&self.0.bare("parallel"), &mut shell);
        shell.arg("-c").arg(OsStr::from_bytes(line)).current_dir(self.path("work"));
        shell.env("HOME", self.path("home")).env("LC_ALL", "C").env("PARALLEL_SHELL", "/bin/bash");
        shell.env_remove("PARALLEL").env_remove("OLDPWD");
        if is_gnu { shell } else { with_path(shell, self.path("bin")) }
    }

    fn run(&self, line: &str) -> Ran {
        run(&mut self.shell(line.as_bytes(), false), b"")
    }

    fn effect(&self, line: &[u8], is_gnu: bool) -> (Effect, String) {
        let ran = run(&mut self.shell(line, is_gnu), b"");
        let mut files = BTreeMap::new();
        files_in(&self.path("work"), &self.path("work"), &mut files);
        (
            Effect { output: ran.stdout.escape_ascii().to_string(), status: ran.status, files },
            ran.stderr,
        )
    }

    /// Checks that a line has the effect that it has with GNU parallel. Returns essaim's messages.
    #[track_caller]
    fn compare(&self, line: &[u8]) -> String {
        let (ours, messages) = self.effect(line, false);
        assert_eq!(ours, self.effect(line, true).0, "{}\n{messages}", line.escape_ascii());
        messages
    }

    /// Compares a line of [`EVERYDAY`]. essaim only names its failed job, which a line has if it calls `exit`.
    #[track_caller]
    fn compare_everyday(&self, line: &str) {
        let messages = self.compare(line.as_bytes());
        let expected = usize::from(line.contains("exit "));
        assert_eq!(messages.matches("essaim").count(), expected, "{line}: {messages}");
        assert_eq!(messages.matches("1 job has failed: ").count(), expected, "{line}: {messages}");
    }
}

fn has_gnu_parallel() -> bool {
    let version = Command::new("parallel").arg("--version").output();
    let has_it = version.is_ok_and(|version| version.stdout.starts_with(b"GNU"));
    if !has_it {
        cannot_run("with GNU parallel");
    }
    has_it
}

#[test]
fn everyday_lines_do_what_they_do_with_gnu_parallel_and_name_only_failed_jobs() {
    let desk = Desk::new();
    for line in EVERYDAY.lines().take_while(|_| has_gnu_parallel()) {
        desk.compare_everyday(line);
    }
}

#[test]
fn the_last_message_names_the_values_that_have_failed() {
    let desk = Desk::new();
    for (line, said) in [
        (
            "parallel exit ::: 0 3 0 1",
            "essaim: 2 jobs have failed: `3` (status 3), `1` (status 1)\n",
        ),
        (
            "parallel 'kill -9 $$ #' ::: a ::: $'b\\ec'",
            "essaim: 1 job has failed: `a b\\u001bc` (signal 9)\n",
        ),
        ("echo a | parallel --pipe false", "essaim: 1 job has failed: job 1 (status 1)\n"),
        ("parallel --retries 2 'test -e {} || ! touch {}' ::: new", ""),
        ("parallel --halt soon,fail=1 exit ::: 4", "essaim: this job has failed: exit 4\n"),
    ] {
        assert_eq!(desk.run(line).stderr, said, "{line}");
    }
    let many = desk.run("seq 200 | parallel false").stderr;
    assert!(many.starts_with("essaim: 200 jobs have failed: `1` (status 1), `2` "), "{many}");
    assert!(many.contains("`5` (status 1), and more\n  hint: --joblog"), "{many}");
}

#[test]
fn the_options_mean_what_they_mean_to_gnu_parallel() {
    let desk = Desk::new();
    if has_gnu_parallel() {
        GRAMMAR.lines().for_each(|line| drop(desk.compare(line.as_bytes())));
    }
}

#[test]
fn what_essaim_lacks_is_refused_by_name_before_anything_runs() {
    let desk = Desk::new();
    for (words, name) in [
        ("--load 3", "--load"),
        ("-kl", "-l"),
        ("--keep", "--keep"),
        ("--tag=x", "--tag"),
        ("--timeout 200%", "200%"),
        ("-j slots.txt", "slots.txt"),
        ("--results out.csv", "out.csv"),
        ("--colsep '|'", "--colsep"),
        ("--csv -0", "--csv with -0"),
        ("--header 0", "--header 0"),
        ("--resume", "--resume"),
        ("-S 'ssh -p 2 n1'", "ssh -p 2"),
        ("-j0 -S n1", "-j"),
        ("--tagstring '{= s/a// =}'", "{= perl"),
        ("true {= '$_++' =} ';'", "{= perl"),
        ("true '{1=$_++=}' ';'", "{= perl"),
        ("--plus true {uniq} ';'", "{uniq}"),
    ] {
        let ran = desk.run(&format!("parallel {words} touch ::: made"));
        fails(&ran, &[name, "hint: "]);
        assert!(ran.status == 255 && !desk.path("work/made").exists(), "{words}");
    }
    fails(&desk.run("PARALLEL=--nice=3 parallel true ::: 1"), &["variable PARALLEL", "--nice"]);
    fails(&desk.run("printf 'a\\0b' | parallel echo"), &["zero byte", "-0"]);
}

#[test]
fn a_value_runs_as_soon_as_it_arrives_and_a_line_is_printed_before_its_job_ends() {
    let wait = "until test -e seen; do sleep 0.01; done";
    let ran = Desk::new()
        .run(&format!("{{ echo seen; {wait}; echo late; }} | parallel -k 'echo {{}}; touch {{}}'"));
    assert_eq!(ran.well().stdout, b"seen\nlate\n");
    let ran = Desk::new().run(&format!(
        "parallel --lb --tag 'echo one; {wait} #' ::: a | {{ read x; echo $x; touch seen; }}"
    ));
    assert_eq!(ran.well().stdout, b"a one\n");
}

#[test]
fn outputs_that_wait_for_their_turn_are_whole() {
    let line = "seq 300 | parallel -k -j4 'test {} = 1 && sleep 1; seq {}00; echo e >/dev/stderr; echo f >/dev/stderr' | cksum
        for n in $(seq 300); do seq ${n}00; done | cksum";
    let ran = Desk::new().run(line).well();
    let sums: Vec<&[u8]> = ran.stdout.split(|byte| *byte == b'\n').collect();
    assert_eq!(sums[0], sums[1]);
    assert_eq!(ran.stderr, "e\nf\n".repeat(300));
}

#[test]
fn the_help_fits_one_screen() {
    let help = String::from_utf8(Desk::new().run("parallel --help").well().stdout).unwrap();
    assert!(
        help.contains("-S HOSTS")
            && help.lines().count() < 24
            && help.lines().all(|line| line.len() < 80)
    );
}
