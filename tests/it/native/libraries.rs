//! Tests of what a venv needs outside its folder: shared libraries, and the code of editable packages.

use std::path::Path;
use std::process::Command;

use essaim_test_support::{World, cannot_run, run};

use super::{author, open_folder, private, text, worker};

/// Script that makes a venv on an installation like uv's, whose Python needs a library by a path if `$NAME` is one.
/// This Python loads the modules that it is given, and prints their answers.
///
/// `module NAME FOLDER RUNPATH` adds a module that answers with the folder of the `libword.so` that it gets, and builds
/// such a library in FOLDER.
const VENV: &str = r#"
    mkdir -p base/bin base/lib venv/bin venv/lib/python3.9
    echo "home = $PWD/base/bin" >venv/pyvenv.cfg
    ln -s $PWD/base/bin/python3.9 venv/bin/python
    echo '#include <dlfcn.h>
        #include <stdio.h>
        int start(char **names) {
            while (*++names) puts(((char *(*)(void))dlsym(dlopen(*names, RTLD_NOW), "ask"))());
            return puts("done") < 0;
        }' | cc -shared -fPIC -xc - -o base/lib/libpython.so -ldl -Wl,-soname,${NAME:-libpython.so}
    echo 'int start(char **); int main(int count, char **words) { return start(words); }' |
        cc -xc - -o base/bin/python3.9 -Lbase/lib -lpython -Wl,-rpath,$PWD/base/lib
    module() {
        mkdir -p $2
        echo "char *word(void) { return \"$2\"; }" | cc -shared -fPIC -xc - -o $2/libword.so
        echo 'char *word(void); char *ask(void) { return word(); }' |
            cc -shared -fPIC -xc - -o venv/lib/$1 -L$2 -lword -Wl,--enable-new-dtags,-rpath,$3
    }
"#;

/// Runs a script without essaim, and returns its output.
fn here(world: &World, script: &str) -> String {
    text(run(Command::new("sh").args(["-ec", script]).current_dir(world.dir.path()), b""))
}

/// Returns a world in which a script has run, if there is a compiler.
fn built(script: &str) -> Option<World> {
    Path::new("/usr/bin/cc").exists().then(private).inspect(|world| _ = here(world, script))
}

/// Runs a script on a worker, in a chunk that gets the venv. `adapt` completes the author's command.
fn sent(world: &World, adapt: impl FnOnce(&mut Command), script: &str) -> String {
    let peer = worker(world, &[]);
    let mut command = author(world, &[&peer]);
    adapt(&mut command);
    text(run(command.args(["--with", "venv", "sh", "--", "-c", script, ":::", "a"]), b""))
}

#[test]
fn libraries_of_one_name_serve_the_files_that_they_serve_at_home() {
    let modules = "module a.so venv/lib/a '$ORIGIN/a'; module m.so system $PWD/system; module z.so venv/z '${ORIGIN}/../z'
        head -c 100 venv/lib/a.so >venv/lib/damaged.so";
    let Some(world) = built(&format!("{VENV}{modules}")) else { return cannot_run("with cc") };
    // The library that a process loads first serves all its modules.
    let ask = "cd $VIRTUAL_ENV/lib; for first in a m z; do ../bin/python ./$first.so ./a.so ./m.so | uniq; done";
    let expected = here(&world, &format!("VIRTUAL_ENV=venv; {ask}"));
    assert_eq!(expected, "venv/lib/a\ndone\nsystem\ndone\nvenv/z\ndone\n");
    assert_eq!(sent(&world, |_| {}, ask), expected);

    let system = world.dir.path().join("system");
    let printed = sent(&world, |command| _ = command.env("LD_LIBRARY_PATH", system), ask);
    assert_eq!(printed, "system\ndone\n".repeat(3));
}

#[test]
fn a_module_in_a_further_folder_keeps_its_library() {
    let modules = "module ../../extra/a.so extra '$ORIGIN'; module m.so system $PWD/system";
    let Some(world) = built(&format!("{VENV}{modules}")) else { return cannot_run("with cc") };
    let narrow = |command: &mut Command| _ = command.args(["--discard", "--with", "extra"]);
    assert_eq!(sent(&world, narrow, "python $VIRTUAL_ENV/../extra/a.so"), "extra\ndone\n");
}

#[test]
fn a_program_that_needs_its_library_by_a_path_starts() {
    let script = format!("NAME='$ORIGIN/../lib/libpython.so'{VENV}");
    let Some(world) = built(&script) else { return cannot_run("with cc") };
    assert_eq!(sent(&world, |command| _ = command.arg("--discard"), "python"), "done\n");
    let with_base = |command: &mut Command| _ = command.args(["--with", "base/bin/python3.9"]);
    assert_eq!(sent(&world, with_base, "python3.9"), "done\n");
}

#[test]
fn an_editable_package_comes_with_its_venv() {
    let world = private();
    let project = world.dir.path().join("project");
    let mut venv = Command::new("/usr/bin/python3");
    venv.args(["-m", "venv", "--without-pip"]).arg(project.join(".venv"));
    if !venv.status().is_ok_and(|status| status.success()) {
        return cannot_run("with Python's venv");
    }
    // As hatchling and uv leave it.
    let install = r#"
        cd project; top=$PWD; echo 'print("mine")' >mine.py; cd .venv/lib/*/site-packages; mkdir mine-1.dist-info
        echo $top >_mine.pth; echo _mine.pth,, >mine-1.dist-info/RECORD
        echo '{"url": "file://'$top'", "dir_info": {"editable": true}}' >mine-1.dist-info/direct_url.json
    "#;
    here(&world, install);
    let peer = worker(&world, &[]);
    let mut command = author(&world, &[&peer]);
    command.current_dir(open_folder(&world, "work")).args(["--with", "../project/.venv"]);
    let ran = run(command.args(["python", "--", "-c", "import mine", ":::", "a"]), b"");
    assert_eq!(text(ran), "mine\n");
}
