//! Tests of software that travels with a job. No chunk may read the folders from which it comes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::{Ran, World, cannot_run, noise, run, script, with_path};

use super::machines::on_each_machine;
use super::{author, fails, open_folder, private, text, worker};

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

/// Returns the bytes that a run has packed anew.
#[track_caller]
fn new_bytes(ran: &Ran) -> u64 {
    ran.event("software")["new_bytes"].as_u64().unwrap()
}

#[test]
fn an_environment_travels_once_and_after_a_change_only_that_travels() {
    let world = private();
    let prefix = conda(&world);
    let peer = worker(&world, &[]);
    let greet = |words: &[&str]| {
        let mut command = with_path(author(&world, &[&peer]), prefix.join("bin"));
        run(command.args(words).args(["{}", ":::", "a", "b"]), b"").well()
    };
    let layers = || {
        let scratch = fs::read_dir(world.dir.path()).unwrap().flatten().map(|it| it.path());
        scratch.flat_map(|it| fs::read_dir(it.join("layers"))).flatten().count()
    };
    let ran = greet(&["greet", "--"]);
    assert!(new_bytes(&ran) > 3 << 20 && !ran.stderr.contains("other-command"), "{ran:?}");
    assert_eq!((text(ran), layers()), ("a hello hello\nb hello hello\n".into(), 1));
    let ran = greet(&["sh", "--", "-c", "true | greet $1", "sh"]);
    assert_eq!((new_bytes(&ran), layers()), (0, 1));
    assert_eq!(text(ran), "a hello hello\nb hello hello\n");

    // One file keeps its length and its time, one comes, and one only gets a further name.
    let first = prefix.join("share/first");
    let time = first.metadata().unwrap().modified().unwrap();
    fs::write(&first, "salut\n").unwrap();
    fs::File::open(first).unwrap().set_modified(time).unwrap();
    fs::hard_link(prefix.join("share/ballast"), world.dir.path().join("linked")).unwrap();
    script(prefix.join("bin/old"), "#!/bin/sh\n");
    let ran = greet(&["env/bin/greet", "--"]);
    assert_eq!((new_bytes(&ran), layers()), (16, 2));
    assert_eq!(text(ran), "a salut salut\nb salut salut\n");
    world.file("work.sh", "greet $1");
    assert_eq!(
        text(greet(&["--data", "work.sh", "sh", "--", "work.sh"])),
        "a salut salut\nb salut salut\n"
    );
    fs::remove_file(prefix.join("bin/old")).unwrap();
    assert_eq!(
        text(greet(&["--with", "env", "sh", "--", "-c", "ls $CONDA_PREFIX/bin"])),
        "greet\ngreet\n"
    );
}

#[test]
fn software_runs_on_each_kind_of_machine_and_no_chunk_changes_it() {
    on_each_machine(|machine| {
        conda(&machine.world);
        let spoil = "f=$CONDA_PREFIX/share/first; (chmod u+w $f; echo bad >$f; rm $f) 2>/dev/null; greet $1";
        for value in ["a", "b"] {
            assert_eq!(
                text(machine.sh(&["--with", "env"], spoil, value)),
                format!("{value} hello hello\n")
            );
        }
    });
}

#[test]
fn software_that_was_damaged_on_a_worker_is_fetched_again() {
    let world = private();
    conda(&world);
    for value in ["a", "b"] {
        let peer = worker(&world, &[]);
        let ran =
            run(author(&world, &[&peer]).args(["env/bin/greet", "--", "{}", ":::", value]), b"");
        assert_eq!(text(ran), format!("{value} hello hello\n"));
        // As a cleaner of temporary files does.
        let mut find = Command::new("sh");
        find.args([
            "-c",
            "find essaim-native-* -type f -size -2 -not -name '.*' -not -name index -print -delete",
        ]);
        assert_ne!(text(run(find.current_dir(world.dir.path()), b"")), "");
    }
}

#[test]
fn nothing_is_sent_with_no_software_and_wrong_names_are_refused() {
    let world = private();
    let prefix = conda(&world);
    let job = |words: &[&str]| {
        let mut command = with_path(author(&world, &[]), prefix.join("bin"));
        run(command.args(words).args([":::", "a"]), b"")
    };
    fs::copy("/bin/sh", prefix.join("bin/cat")).unwrap();
    let ran = job(&["--no-software", "cat"]).well();
    assert!(ran.stdout == b"a" && !ran.stderr.contains("\"software\""), "{ran:?}");
    assert!(ran.event("other-command")["hint"].to_string().contains("--with cat"));
    fails(&job(&["sh", "--", "-c", "x=greet; $x"]), &["--with COMMAND"]);
    fails(&job(&["--with", "ls", "ls", "--", "plugin"]), &["--in", "plugins and data that --with"]);
    fails(&job(&["--with", "no-such", "true"]), &["no such folder or command", "hint"]);
    fails(&job(&["--with", "/usr", "true"]), &["too much", "--with COMMAND"]);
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
        assert_eq!(text(run(&mut command, b"")), "halve it's 42\n");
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
    // No file of the worker's own Python is used, also by a child.
    let code = "import json, mine, ssl, subprocess, sys\n\
        child = subprocess.check_output([sys.executable, '-c', 'import mine; print(mine.WORD)'], text=True)\n\
        files = [line.split()[-1] for line in open('/proc/self/maps') if '.so' in line] + [json.__file__]\n\
        print(mine.WORD, child.strip(), [it for it in files if it.startswith(('/usr', '/lib'))])\n";
    script(world.dir.path().join("env.py"), &format!("#!/usr/bin/env python3\n{code}"));
    script(world.dir.path().join("path.py"), &format!("#!{}/bin/python\n{code}", prefix.display()));
    for program in ["./env.py", "./path.py"] {
        let mut command = with_path(author(&world, &[&peer]), prefix.join("bin"));
        assert_eq!(text(run(command.args([program, ":::", "a"]), b"")), "mine mine []\n");
    }
    let modules = open_folder(&world, "modules");
    fs::write(modules.join("mine.py"), "WORD = 'other'").unwrap();
    let job = |options: &[&str]| {
        let mut command = with_path(author(&world, &[&peer]), prefix.join("bin"));
        run(command.env("PYTHONPATH", &modules).args(options).args(["./env.py", ":::", "a"]), b"")
    };
    assert!(job(&[]).event("other-modules")["message"].to_string().contains("PYTHONPATH"));
    assert_eq!(text(job(&["--with", "modules"])), "other other []\n");
    fs::remove_file(prefix.join("bin/python3")).unwrap();
    fails(&job(&["--with", "venv"]), &["has no Python"]);
}
