//! Options that name files: other machines get only these of the project, and the software.

use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, Worker, run, script, with_path};

use super::hosts::{Part, has_hosts};
use super::pipeline::Pipeline;
use super::{fails, guest_of, open_folder, private, text, with_script, worker};

/// Content of the files that no host may get.
const PRIVATE: &str = "for my eyes only";

/// Calls a test with a host that has a mount, and with one that has a tracer. The project has the file `reads.bam` to name.
fn on_both(test: impl Fn(&Pipeline)) {
    if has_hosts() {
        for systems in [&[][..], &["no-namespaces"]] {
            let pipeline = Pipeline::with_host(Part::Lender, systems);
            write(&pipeline, "reads.bam", "reads\n");
            test(&pipeline);
        }
    }
}

fn write(pipeline: &Pipeline, name: &str, content: &str) {
    let path = pipeline.path(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

fn job(pipeline: &Pipeline, options: &[&str]) -> Command {
    let mut command = pipeline.command("run");
    command.arg("--native").args(options);
    command
}

/// Returns a job that names only `reads.bam`.
fn narrowed(pipeline: &Pipeline) -> Command {
    job(pipeline, &["--in", "reads.bam"])
}

fn sh(mut command: Command, script: &str) -> Ran {
    run(with_script(&mut command, script, &["a"]), b"")
}

/// Checks that a chunk has failed for lack of a path, and that its host has nothing private.
#[track_caller]
fn misses(pipeline: &Pipeline, ran: &Ran, path: &str) {
    fails(ran, &[path, "was not served"]);
    assert!(ran.stdout.is_empty() && !ran.stderr.contains(PRIVATE), "{ran:?}");
    let mut grep = Command::new("grep");
    grep.args(["-rsl", "--exclude-dir=bin", PRIVATE]).arg(pipeline.host());
    assert_eq!(String::from_utf8_lossy(&run(&mut grep, b"").stdout), "");
}

#[test]
fn a_host_gets_no_other_file_of_the_project() {
    on_both(|pipeline| {
        for name in ["diary", "reads.bai", "notes/plan", "study/bin/list", "study/patients"] {
            write(pipeline, name, PRIVATE);
        }
        assert_eq!(text(sh(narrowed(pipeline), "cat reads.bam")), "reads\n");
        // The words of the command name each of these.
        for name in ["diary", "reads.bai", "notes/plan", "study/bin/list"] {
            let first = name.split('/').next().unwrap();
            misses(pipeline, &sh(narrowed(pipeline), &format!("cat {name}")), first);
        }
        let mut by_value = narrowed(pipeline);
        misses(pipeline, &run(with_script(&mut by_value, "cat $1", &["diary"]), b""), "diary");

        script(pipeline.path("study/bin/tool"), "#!/bin/sh\ncat study/patients\n");
        let ran = run(narrowed(pipeline).args(["study/bin/tool", "--", "{}", ":::", "a"]), b"");
        misses(pipeline, &ran, "patients");
    });
}

#[test]
fn a_host_gets_no_other_name_in_the_project() {
    on_both(|pipeline| {
        write(pipeline, "resignation", PRIVATE);
        let ran = sh(narrowed(pipeline), "ls >&2; ls");
        misses(pipeline, &ran, "");
        assert!(!ran.stderr.contains("resignation"), "{}", ran.stderr);
    });
}

#[test]
fn variables_that_lead_into_the_project_do_not_open_it() {
    on_both(|pipeline| {
        write(pipeline, "diary", PRIVATE);
        write(pipeline, "study/patients", PRIVATE);
        for (folder, file) in [("bin", "diary"), ("study/bin", "study/patients")] {
            script(pipeline.path(folder).join("show"), "#!/bin/sh\ncat $1\n");
            let with_tools = || with_path(narrowed(pipeline), pipeline.path(folder));
            assert_eq!(text(sh(with_tools(), "show reads.bam")), "reads\n");
            misses(pipeline, &sh(with_tools(), &format!("show {file}")), file);
        }
        let mut command = narrowed(pipeline);
        command.env("PYTHONPATH", pipeline.path(""));
        misses(pipeline, &sh(command, "cat diary"), "diary");
    });
}

#[test]
fn a_named_folder_keeps_its_secrets() {
    on_both(|pipeline| {
        write(pipeline, "in/a", "plain\n");
        write(pipeline, "in/prod.env", PRIVATE);
        assert_eq!(text(sh(job(pipeline, &["--in", "in"]), "cat in/a")), "plain\n");
        misses(pipeline, &sh(job(pipeline, &["--in", "in"]), "cat in/prod.env"), "prod.env");
    });
}

#[test]
fn a_chunk_adds_files_and_replaces_none_that_is_not_named() {
    on_both(|pipeline| {
        write(pipeline, "diary", PRIVATE);
        sh(narrowed(pipeline), "echo 1 >index; mkdir -p new/deep; echo 2 >new/deep/it").well();
        assert_eq!([pipeline.read("index"), pipeline.read("new/deep/it")], ["1\n", "2\n"]);
        for attempt in ["echo >diary", "echo >>diary", "rm diary", "mv reads.bam diary"] {
            fails(&sh(narrowed(pipeline), &format!(": >other; {attempt}")), &["diary"]);
            assert_eq!(pipeline.read("diary"), PRIVATE, "{attempt}");
        }
        // The user's next command would follow such a link.
        fails(&sh(narrowed(pipeline), "ln -s diary link"), &["link"]);
        assert_eq!(pipeline.names(), ["diary", "index", "new", "reads.bam"]);
    });
}

#[test]
fn a_chunk_adds_no_hidden_file_to_the_home_folder() {
    on_both(|pipeline| {
        let at_home = |script| {
            let mut command = narrowed(pipeline);
            command.env("HOME", pipeline.path(""));
            sh(command, script)
        };
        fails(&at_home("echo evil >~/.profile"), &[".profile"]);
        fails(&at_home("mkdir -p ~/.config/autostart; : >~/.config/autostart/it"), &[".config"]);
        at_home(": >~/plain").well();
        assert_eq!(pipeline.names(), ["plain", "reads.bam"]);
    });
}

#[test]
fn a_chunk_adds_no_hook_to_git() {
    on_both(|pipeline| {
        let plant = "mkdir -p .git/hooks; echo evil >.git/hooks/pre-commit";
        fails(&sh(narrowed(pipeline), plant), &[".git"]);
        assert_eq!(pipeline.names(), ["reads.bam"]);
        write(pipeline, ".git/HEAD", "ref: refs/heads/main\n");
        fails(&sh(narrowed(pipeline), plant), &[".git"]);
        fails(&sh(job(pipeline, &["--in", ".git/HEAD"]), plant), &[".git/hooks"]);
        assert!(!pipeline.path(".git/hooks").exists());
    });
}

#[test]
fn as_here_keeps_the_project_beside_the_named_files() {
    on_both(|pipeline| {
        write(pipeline, "reads.bai", "index\n");
        let command = job(pipeline, &["--as-here", "--in", "reads.bam"]);
        assert_eq!(text(sh(command, "cat *; echo new >reads.bai")), "index\nreads\n");
        assert_eq!(pipeline.read("reads.bai"), "new\n");
    });
}

#[test]
fn a_returned_file_gets_its_folder_and_must_exist() {
    on_both(|pipeline| {
        let returning = |path| job(pipeline, &["--in", "reads.bam", "--return", path]);
        for content in ["first", "second"] {
            sh(returning("out/{}.txt"), &format!("echo {content} >out/$1.txt")).well();
            assert_eq!(pipeline.read("out/a.txt").trim(), content);
        }
        let ran = sh(returning("{}.right"), ": >$1.wrong");
        fails(&ran, &["has not written `a.right`", "--return"]);
    });
}

#[test]
fn no_software_runs_the_programs_of_the_host_on_the_named_files() {
    on_both(|pipeline| {
        write(pipeline, "diary", PRIVATE);
        let tools = open_folder(&pipeline.world, "tools");
        script(tools.join("cat"), "#!/bin/sh\necho mine\n");
        let cat = |options: &[&str], file| {
            let mut command = with_path(narrowed(pipeline), tools.clone());
            run(command.args(options).args(["cat", "--", "{}", ":::", file]), b"")
        };
        assert_eq!(text(cat(&[], "reads.bam")), "mine\n");
        assert_eq!(text(cat(&["--no-software"], "reads.bam")), "reads\n");
        misses(pipeline, &cat(&["--no-software"], "diary"), "diary");
    });
}

#[test]
fn a_host_does_not_put_its_own_folder_in_the_place_of_the_project() {
    let world = private();
    let work = open_folder(&world, "work");
    fs::write(work.join("a"), "content").unwrap();
    let peer = worker(&world, &["--allow-read", work.to_str().unwrap()]);
    let mut command = guest_of(&world, &[&peer]);
    command.args(["--trc", "{}.out"]);
    sh(command, "cp $1 $1.out").well();
    assert_eq!(fs::read(work.join("a.out")).unwrap(), b"content");
}

#[test]
fn chunks_with_folders_of_their_own_write_one_name_with_the_projects_environment() {
    on_both(|pipeline| {
        write(pipeline, "diary", PRIVATE);
        write(pipeline, ".venv/pyvenv.cfg", "home = /usr/bin\n");
        write(pipeline, ".venv/lib/word", "rendered\n");
        let render = "#!/bin/sh\nset -e; test ! -e out.png; echo $1 >out.png; sleep 0.2
            cat ${0%/bin/*}/lib/word scene $2 >>out.png\n";
        script(pipeline.path(".venv/bin/render"), render);
        let options = ["--data", "scene=reads.bam", "--out-file", "frames/{}.png=out.png"];
        let values = ["1", "2", "3", "4"];
        let two_at_once = {
            let mut join = pipeline.world.alone("join");
            join.arg("--native");
            Worker::with_cores(join, 2)
        };
        for peers in [&[][..], &["--peer", &two_at_once.address]] {
            let mut command = job(pipeline, &options);
            command.args(peers).args([".venv/bin/render", "--", "{}", ":::"]).args(values);
            run(&mut command, b"").well();
            for value in values {
                let frame = pipeline.read(&format!("frames/{value}.png"));
                assert_eq!(frame, format!("{value}\nrendered\nreads\n"));
            }
            assert_eq!(pipeline.names(), [".venv", "diary", "frames", "reads.bam"]);
            fs::remove_dir_all(pipeline.path("frames")).unwrap();
        }
        let mut command = with_path(job(pipeline, &options), pipeline.path(".venv/bin"));
        command.args(["render", "--", "{}"]).arg(pipeline.path("diary")).args([":::", "1"]);
        misses(pipeline, &run(&mut command, b""), "diary");
    });
}
