//! Tests of software outside the project, which other machines get with a job.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::{Worker, World, cannot_run, noise, run, script, with_path};

use super::machines::on_each_machine;
use super::{author, fails, open_folder, private, text, with_script, worker};

/// Script that prints its first argument with a file of its environment, once by a path in a text and once by one in a binary file.
const GREET: &str = "echo $1 $(cat PREFIX/share/word $(tr -d '\\0' <PREFIX/lib/padded))\n";

/// Creates an environment like those of conda, with the command `greet`.
pub(super) fn conda(world: &World) -> PathBuf {
    let prefix = open_folder(world, "env");
    let path = prefix.to_str().unwrap();
    for folder in ["conda-meta", "share", "lib"] {
        fs::create_dir(prefix.join(folder)).unwrap();
    }
    script(prefix.join("bin/greet"), &format!("#!/bin/sh\n{}", GREET.replace("PREFIX", path)));
    fs::write(prefix.join("share/first"), "hello\n").unwrap();
    symlink("first", prefix.join("share/word")).unwrap();
    fs::write(prefix.join("share/ballast"), noise(3 << 20)).unwrap();
    fs::write(prefix.join("lib/padded"), format!("{path}/share/word{}", "\0".repeat(300))).unwrap();
    prefix
}

/// Returns the author's command in a project that has no software.
fn in_project(world: &World, workers: &[&Worker]) -> Command {
    let mut command = author(world, workers);
    command.current_dir(open_folder(world, "work"));
    command
}

#[test]
fn an_environment_runs_on_a_worker_as_it_is_at_each_run() {
    let world = private();
    let prefix = conda(&world);
    let peer = worker(&world, &[]);
    let greet = |words: &[&str]| {
        let mut command = with_path(in_project(&world, &[&peer]), prefix.join("bin"));
        text(run(command.args(words).args(["{}", ":::", "a", "b"]), b""))
    };
    assert_eq!(greet(&["greet", "--"]), "a hello hello\nb hello hello\n");
    assert_eq!(
        greet(&["sh", "--", "-c", "true | greet $1", "sh"]),
        "a hello hello\nb hello hello\n"
    );

    // One file keeps its length and its time, and one comes.
    let first = prefix.join("share/first");
    let time = first.metadata().unwrap().modified().unwrap();
    fs::write(&first, "salut\n").unwrap();
    fs::File::open(first).unwrap().set_modified(time).unwrap();
    script(prefix.join("bin/old"), "#!/bin/sh\n");
    assert_eq!(greet(&["../env/bin/greet", "--"]), "a salut salut\nb salut salut\n");
    world.file("work/work.sh", "greet $1");
    assert_eq!(
        greet(&["--data", "work.sh", "sh", "--", "work.sh"]),
        "a salut salut\nb salut salut\n"
    );
    fs::remove_file(prefix.join("bin/old")).unwrap();
    assert_eq!(
        greet(&["--with", "../env", "sh", "--", "-c", "ls $CONDA_PREFIX/bin"]),
        "greet\ngreet\n"
    );
}

#[test]
fn software_runs_on_each_kind_of_machine_and_no_chunk_changes_it() {
    on_each_machine(|machine| {
        let prefix = conda(&machine.world);
        let lender = machine.lend(&[]);
        let job = |script| {
            let mut command = machine.as_other_user(in_project(&machine.world, &[&lender]));
            run(with_script(command.args(["--with", "../env"]), script, &["a"]), b"")
        };
        let spoil = "f=$CONDA_PREFIX/share/first; chmod u+w $f; echo bad >$f; rm $f";
        fails(&job(spoil), &["share/first"]);
        assert_eq!(fs::read(prefix.join("share/first")).unwrap(), b"hello\n");
        assert_eq!(text(job("greet $1")), "a hello hello\n");
    });
}

#[test]
fn software_that_was_damaged_on_a_worker_is_fetched_again() {
    let world = private();
    conda(&world);
    for value in ["a", "b"] {
        let peer = worker(&world, &[]);
        let ran = run(
            in_project(&world, &[&peer]).args(["../env/bin/greet", "--", "{}", ":::", value]),
            b"",
        );
        assert_eq!(text(ran), format!("{value} hello hello\n"));
        // As a cleaner of temporary files does.
        let mut find = Command::new("sh");
        find.args(["-c", "find essaim-native-* -type f -not -path '*/run-*' -print -delete"]);
        assert_ne!(text(run(find.current_dir(world.dir.path()), b"")), "");
    }
}

#[test]
fn a_missing_folder_in_the_path_keeps_no_chunk_from_a_worker() {
    let world = private();
    let peer = worker(&world, &[]);
    let missing = open_folder(&world, "go").join("bin");
    let mut command = with_path(in_project(&world, &[&peer]), missing);
    assert_eq!(text(run(with_script(&mut command, "expr $1", &["a"]), b"")), "a\n");
}

#[test]
fn wrong_names_of_software_are_refused() {
    let world = private();
    let ran = run(author(&world, &[]).args(["--with", "no-such", "true", ":::", "a"]), b"");
    fails(&ran, &["no such folder or command", "hint"]);
    let ran = run(world.author("run").args(["--with", "cat", "primes", "0..9"]), b"");
    fails(&ran, &["--with", "--native"]);
}

#[test]
fn a_command_travels_with_its_libraries() {
    if !Path::new("/usr/bin/cc").exists() {
        return cannot_run("with cc");
    }
    let world = private();
    let tools = open_folder(&world, "tools");
    let peer = worker(&world, &[]);
    world.file("half.c", "int half(int n) { return n / 2; }");
    world.file("main.c", "#include <stdio.h>\nint half(int); int main(int n, char **v) { printf(\"%s %s %d\\n\", v[0], v[1], half(84)); }");
    let build = "cc -shared -fPIC -o libhalf.so half.c && cc -o tools/halve main.c -L. -lhalf -Wl,-rpath,$PWD";
    run(Command::new("sh").args(["-c", build]).current_dir(world.dir.path()), b"").well();
    for name in ["halve", "tools/halve"] {
        let mut command = with_path(author(&world, &[&peer]), tools.clone());
        command.args(["--with", name, name, "--", "{}", ":::", "it's"]);
        assert_eq!(text(run(&mut command, b"")), format!("{name} it's 42\n"));
    }
}

#[test]
fn a_venv_travels_with_its_python() {
    let world = private();
    let mut venv = Command::new("/usr/bin/python3");
    venv.args(["-m", "venv", "--without-pip", "venv"]).current_dir(world.dir.path());
    if !venv.status().is_ok_and(|status| status.success()) {
        return cannot_run("with Python's venv");
    }
    let prefix = world.dir.path().join("venv");
    let peer = worker(&world, &[]);
    let library = fs::read_dir(prefix.join("lib")).unwrap().next().unwrap().unwrap().path();
    fs::write(library.join("site-packages/mine.py"), "WORD = 'mine'").unwrap();
    let code = "import json, mine, ssl, subprocess, sys\n\
        child = subprocess.check_output([sys.executable, '-c', 'import mine; print(mine.WORD)'], text=True)\n\
        print(mine.WORD, child.strip())\n";
    let work = open_folder(&world, "work");
    script(work.join("env.py"), &format!("#!/usr/bin/env python3\n{code}"));
    script(work.join("path.py"), &format!("#!{}/bin/python\n{code}", prefix.display()));
    for program in ["./env.py", "./path.py"] {
        let mut command = with_path(in_project(&world, &[&peer]), prefix.join("bin"));
        assert_eq!(text(run(command.args([program, ":::", "a"]), b"")), "mine mine\n");
    }
    let modules = open_folder(&world, "modules");
    fs::write(modules.join("mine.py"), "WORD = 'other'").unwrap();
    let mut command = with_path(in_project(&world, &[&peer]), prefix.join("bin"));
    command.env("PYTHONPATH", &modules).args(["./env.py", ":::", "a"]);
    assert_eq!(text(run(&mut command, b"")), "other other\n");
}
