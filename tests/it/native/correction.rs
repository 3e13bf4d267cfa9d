//! A command that was typed as for a shell needs one correction.

use std::fs;
use std::process::Command;

use essaim_test_support::{World, copy_env, essaim, run};

use super::{fails, private, sh, text};

/// Returns the line that essaim proposes for `words`.
fn corrected(world: &World, words: &[&str]) -> String {
    let ran = run(world.author("run").current_dir(world.dir.path()).args(words), b"");
    fails(&ran, &["is a command of the system"]);
    let said = ran.stderr.replace("\\n", "\n");
    let line = said
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with("essaim ") && line.contains("--listen"));
    line.unwrap().split("\",\"").next().unwrap().to_owned()
}

#[test]
fn the_corrected_command_does_what_the_shell_does() {
    let world = private();
    for name in ["a.log", "b c.log"] {
        world.file(name, name);
    }
    let line = corrected(&world, &["gzip", "-k", "{}", ":::", "a.log", "b c.log"]);
    assert!(line.ends_with(" parallel -k gzip -k {} ::: a.log 'b c.log'"), "{line}");
    let mut shell = Command::new("sh");
    copy_env(&world.author("run"), &mut shell);
    let script = format!("essaim() {{ \"$0\" \"$@\"; }}; {line} && zcat *.gz");
    let ran = run(shell.current_dir(world.dir.path()).args(["-c", &script]).arg(essaim()), b"");
    assert!(!ran.stderr.contains("earlier-"), "{}", ran.stderr);
    assert_eq!(text(ran), "a.logb c.log");
    for (typed, right) in [
        (&["wc", "-l", ":::", "1", "2"][..], "parallel -k wc -l {} ::: 1 2"),
        (&["--native", "--cpus", "1", "echo", "x{}", ":::", "1"], "--cpus 1 echo -- 'x{}' ::: 1"),
        (&["gzip", "-9", "a.log"], "--native gzip a.log -- -9"),
        (&["gzip", "--lines", "5", "a.log", "--", "-9"], "--native gzip --lines 5 a.log -- -9"),
    ] {
        let line = corrected(&world, typed);
        assert!(line.ends_with(right), "{line}");
    }
}

#[test]
fn chunks_that_return_all_of_their_own_folders_replace_no_file() {
    let world = private();
    let options = ["--discard", "--return", "."];
    let script = "echo same >both; mkdir -p out; echo $1 >out/$1";
    for _ in 0..2 {
        text(sh(&world, &options, script, &["1", "2"]));
    }
    let read = |name: &str| fs::read_to_string(world.dir.path().join(name)).unwrap();
    assert_eq!(["both", "out/1", "out/2"].map(read), ["same\n", "1\n", "2\n"]);
    for (script, values) in [
        ("echo $1 >new", &["1", "2"][..]),
        ("ln -s $1 link", &["1", "2"]),
        ("echo more >>both", &["1"]),
    ] {
        fails(&sh(&world, &options, script, values), &["`--return .` replaces no file"]);
    }
    assert_eq!(read("both"), "same\n");
}

#[test]
fn a_file_that_a_chunk_has_moved_is_moved_here_unless_it_has_a_folder_of_its_own() {
    let world = private();
    let tree = world.dir.path().join("tree");
    fs::create_dir(&tree).unwrap();
    world.file("tree/a", b"x");
    let there = || ["a", "b", "c"].map(|name| tree.join(name).exists());
    sh(&world, &["--trc", "{}"], "mv $1/a $1/b", &["tree"]).well();
    assert_eq!(there(), [false, true, false]);
    let ran = sh(&world, &["--discard", "--trc", "{}"], "mv $1/b $1/c", &["tree"]).well();
    assert!(ran.stderr.contains("has removed `tree/b`"), "{}", ran.stderr);
    assert_eq!(there(), [false, true, true]);
}

#[test]
fn rights_that_no_program_gets_are_named() {
    let words = ["--allow-read", "/usr", "--dry-run", "primes", "0..9"];
    let ran = run(private().author("run").args(words), b"");
    assert!(ran.stderr.contains("--allow-read=/usr has no effect"), "{}", ran.stderr);
}
