//! Tests of `--cache`: a chunk runs again exactly if something has changed that it has read or written.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use essaim_test_support::{OWN_ADDRESS, cannot_run, in_own_network, run, until, with_path};

use super::hosts::{Part, has_hosts};
use super::pipeline::Pipeline;
use super::text;

/// Beginning of a script, which prints its value with a word that no other run prints.
const STAMP: &str = "#!/bin/bash\nread stamp </proc/sys/kernel/random/uuid; echo \"$1 $stamp\"\n";

/// Project with the script `job.sh`, whose jobs have `--cache`.
struct Project {
    pipeline: Pipeline,
    /// Latest stamp of each value.
    stamps: RefCell<HashMap<String, String>>,
}

impl Project {
    fn new(pipeline: Pipeline, script: &str) -> Project {
        let project = Project { pipeline, stamps: RefCell::default() };
        fs::write(project.pipeline.path("job.sh"), format!("{STAMP}{script}\n")).unwrap();
        project.shell("chmod +x job.sh; mkdir in; echo 1 >in/a; echo 2 >in/b");
        project
    }

    fn shell(&self, line: &str) {
        run(Command::new("sh").args(["-ec", line]).current_dir(self.pipeline.path("")), b"").well();
    }

    fn job(&self, options: &[&str]) -> Command {
        let mut command = self.pipeline.command("run");
        command.args(["--native", "--cache"]).args(options);
        command
    }

    /// Completes a command with some values, and returns those that it has really run.
    #[track_caller]
    fn run_by(&self, command: &mut Command, values: &[&str]) -> String {
        let printed = text(run(command.args(["--", "{}", ":::"]).args(values), b""));
        let lines = Vec::from_iter(printed.lines().map(|line| line.split_once(' ').unwrap()));
        assert_eq!(Vec::from_iter(lines.iter().map(|(value, _)| *value)), values);
        let mut stamps = self.stamps.borrow_mut();
        let is_new = |(value, stamp): &(&str, &str)| {
            stamps.insert(value.to_string(), stamp.to_string()).as_deref() != Some(stamp)
        };
        lines.into_iter().filter(is_new).map(|(value, _)| value).collect()
    }

    /// Runs a line of the shell, and then the job for `a` and `b`. Returns the values that this has really run.
    #[track_caller]
    fn run_after(&self, line: &str) -> String {
        self.shell(line);
        self.run_by(self.job(&[]).arg("./job.sh"), &["a", "b"])
    }
}

/// Calls a test with a project whose chunks run on this machine, one with a mounted host, and one with a traced host.
fn everywhere(script: &str, test: impl Fn(&Project)) {
    test(&Project::new(Pipeline::new(0), script));
    if has_hosts() {
        for systems in [&[][..], &["no-namespaces"]] {
            eprintln!("on a host with {systems:?}");
            test(&Project::new(Pipeline::with_host(Part::Login, systems), script));
        }
    }
}

#[test]
fn a_chunk_runs_again_if_its_script_its_input_or_a_missing_file_has_changed() {
    everywhere("[ ! -e $1.patch ] || :; cat in/$1 >$1.out", |project| {
        assert_eq!(project.run_after(""), "ab");
        assert_eq!(project.run_after("echo >notes"), "");
        assert_eq!(project.run_after("echo 3 >in/a"), "a");
        assert_eq!(project.pipeline.read("a.out"), "3\n");
        assert_eq!(project.run_after("echo >b.patch"), "b");
        assert_eq!(project.run_after("echo '# edited' >>job.sh"), "ab");
        assert_eq!(project.run_after(""), "");
    });
}

#[test]
fn a_chunk_runs_again_unless_its_files_are_as_it_left_them() {
    let script = "cat in/$1 >$1.out; rm -rf $1.d; mkdir $1.new; echo >$1.new/x; mv $1.new $1.d";
    everywhere(script, |project| {
        assert_eq!(project.run_after(""), "ab");
        assert_eq!(project.run_after("rm a.out"), "a");
        assert_eq!(project.run_after("echo 9 >b.out"), "b");
        assert_eq!(["a.out", "b.out"].map(|name| project.pipeline.read(name)), ["1\n", "2\n"]);
        assert_eq!(project.run_after("rm a.d/x"), "a");
        assert_eq!(project.run_after(""), "");
    });
}

#[test]
fn a_listing_counts_without_the_names_that_the_job_has_created() {
    everywhere("echo * in/* >/dev/null; echo >$1.out", |project| {
        assert_eq!(project.run_after(""), "ab");
        assert_eq!(project.run_after(""), "");
        assert_eq!(project.run_after("rm a.out"), "a");
        assert_eq!(project.run_after("echo >in/c"), "ab");
    });
}

#[test]
fn a_chunk_runs_again_if_its_program_is_another_one() {
    everywhere("", |project| {
        let run_after = |line| {
            project.shell(line);
            let [first, second] = ["first", "second"].map(|name| project.pipeline.path(name));
            let path = format!("PATH={}:{}:/usr/bin:/bin", first.display(), second.display());
            project.run_by(project.job(&["--env", &path]).arg("tool"), &["a"])
        };
        assert_eq!(run_after("mkdir first second; cp job.sh v2; ln -s ../job.sh second/tool"), "a");
        assert_eq!(run_after(""), "");
        assert_eq!(run_after("ln -sf ../v2 second/tool"), "a");
        assert_eq!(run_after("cp job.sh first/tool"), "a");
        assert_eq!(run_after("echo '# edited' >>first/tool"), "a");
    });
}

#[test]
fn a_chunk_runs_again_if_a_library_has_changed_but_not_for_its_cache() {
    if !Path::new("/usr/bin/python3").exists() {
        return cannot_run("with Python");
    }
    everywhere("/usr/bin/python3 model.py $1", |project| {
        let model = "import json, sys, rates; open(sys.argv[1] + '.out', 'w').write(rates.rate)";
        fs::write(project.pipeline.path("model.py"), model).unwrap();
        assert_eq!(project.run_after("echo 'rate = \"1\"' >rates.py"), "ab");
        assert_eq!(project.run_after(""), "");
        assert_eq!(project.run_after("echo 'rate = \"22\"' >rates.py"), "ab");
        assert_eq!(project.pipeline.read("b.out"), "22");
    });
}

#[test]
fn variables_and_secrets_count_but_those_of_the_terminal_do_not() {
    let project = Project::new(Pipeline::new(0), "");
    let run_with = |name: &str, value: &str| {
        project.run_by(project.job(&[]).env(name, value).arg("./job.sh"), &["a"])
    };
    assert_eq!([run_with("COLUMNS", "80"), run_with("COLUMNS", "99")], ["a", ""]);
    for (name, [one, other]) in
        [("RATE", ["1", "2"]), ("API_TOKEN", ["f3Zq81LmX0pT7vKd", "9hWc25RbN4yJ6sGe"])]
    {
        assert_eq!([one, one, other].map(|value| run_with(name, value)), ["a", "", "a"], "{name}");
    }
    let mut search = Command::new("grep");
    search.args(["-r", "9hWc25RbN4yJ6sGe"]).arg(project.pipeline.home().join("past"));
    assert_eq!(run(&mut search, b"").status, 1);
}

#[test]
fn a_result_follows_its_value_unless_the_script_uses_the_number() {
    for (script, again) in [("", "c"), (": $ESSAIM_CHUNK", "cab")] {
        let project = Project::new(Pipeline::new(0), script);
        assert_eq!(project.run_after(""), "ab");
        assert_eq!(project.run_by(project.job(&[]).arg("./job.sh"), &["c", "a", "b"]), again);
    }
}

#[test]
fn the_files_in_a_folder_of_a_chunks_own_are_restored() {
    everywhere("cat in/$1 >made", |project| {
        let run_after = |line| {
            project.shell(line);
            let mut job = project.job(&["--in", "in/{}", "--out-file", "{}.out=made"]);
            project.run_by(job.arg("./job.sh"), &["a", "b"])
        };
        assert_eq!(run_after(""), "ab");
        assert_eq!(run_after("rm a.out; echo 3 >in/b"), "b");
        assert_eq!(["a.out", "b.out"].map(|name| project.pipeline.read(name)), ["1\n", "3\n"]);
        assert_eq!(run_after("echo '# edited' >>job.sh"), "ab");
    });
}

#[test]
fn a_chunk_that_has_used_the_network_runs_again() {
    in_own_network(|| {
        let listener = TcpListener::bind((OWN_ADDRESS, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            listener.incoming().for_each(|client| writeln!(client.unwrap(), "news").unwrap());
        });
        everywhere(&format!("[ $1 = a ] || read news </dev/tcp/{OWN_ADDRESS}/{port}"), |project| {
            assert_eq!(project.run_after(""), "ab");
            assert_eq!(project.run_after(""), "b");
        });
    });
}

#[test]
fn a_chunk_whose_input_has_changed_while_it_ran_runs_again() {
    let script = "cat in/$1 >/dev/null; [ $1 = a ] || { echo >began; while [ -e hold ]; do sleep 0.1; done; }";
    let project = Project::new(Pipeline::new(0), script);
    project.shell("echo >hold");
    let [began, input, hold] = ["began", "in/b", "hold"].map(|name| project.pipeline.path(name));
    let editor = std::thread::spawn(move || {
        until("the chunk has read its input", || began.exists());
        fs::write(input, "edited\n").unwrap();
        fs::remove_file(hold).unwrap();
    });
    assert_eq!(project.run_after(""), "ab");
    editor.join().unwrap();
    assert_eq!(project.run_after(""), "b");
}

#[test]
fn a_result_of_a_host_serves_a_job_on_this_machine_unless_the_host_has_used_its_own_software() {
    if !has_hosts() {
        return;
    }
    for (options, again) in [(&[][..], ""), (&["--no-software"], "a")] {
        let mut project = Project::new(Pipeline::with_host(Part::Login, &[]), "");
        // The variables must be the same, and the login is among them.
        let tools = project.pipeline.world.dir.path().join("client/bin");
        assert_eq!(project.run_by(project.job(options).arg("./job.sh"), &["a"]), "a");
        project.pipeline.has_login = false;
        let mut here = with_path(project.job(options), tools);
        assert_eq!(project.run_by(here.arg("./job.sh"), &["a"]), again);
    }
}
