//! Follows the hints about a command line, beside GNU parallel or the shell.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, World, cannot_run, copy_env, essaim, guest, run, spawn, submitted};

use super::{fails, open_folder, private, sh, text};

const FILES: [(&str, &str); 6] = [
    ("a.txt", "old|1\n>\x01\n"),
    ("b c.txt", "older|2\n"),
    ("names", "a.txt\nb c.txt\n"),
    ("numbers", "1\n2\n"),
    ("patterns", "older\n"),
    ("zeros", "a.txt\0b c.txt\0"),
];

/// Output of a command line, and the files that it leaves.
#[derive(Debug, PartialEq)]
struct Effect {
    output: String,
    files: BTreeMap<String, Vec<u8>>,
}

/// Runs a line in a shell, in a folder with the [`FILES`]. `RUN` stands for `essaim run` on this machine.
fn typed(world: &World, line: &str) -> (Ran, Effect) {
    let folder = open_folder(world, "work");
    for (name, content) in FILES {
        fs::write(folder.join(name), content).unwrap();
    }
    let author = world.alone("run");
    let mut shell = Command::new("sh");
    copy_env(&author, &mut shell);
    let script = format!("essaim() {{ \"$0\" \"$@\"; }}; {}", line.replace("RUN", r#""$0" "$@""#));
    shell.args(["-c", &script]).arg(essaim()).args(author.get_args());
    let ran = run(shell.env("HOME", world.dir.path()).env("LC_ALL", "C").current_dir(&folder), b"");
    let read = |file: fs::DirEntry| {
        (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap())
    };
    let files = fs::read_dir(&folder).unwrap().flatten().map(read).collect();
    fs::remove_dir_all(folder).unwrap();
    let output = String::from_utf8_lossy(&ran.stdout).into_owned();
    (ran, Effect { output, files })
}

/// Checks that the line that essaim offers for `wrong` has the effect of the line `meant`, without a further
/// offer. All get the file `stdin`. Returns the run of the wrong line.
#[track_caller]
fn follow(wrong: &str, meant: &str, stdin: &str) -> Ran {
    let world = private();
    let piped = |line: &str| typed(&world, &format!("cat {stdin} | {line}"));
    let (first, _) = piped(wrong);
    let line = offer(&first).unwrap_or_else(|| panic!("{wrong}: no line in {}", first.stderr));
    let (second, effect) = piped(line);
    assert!(offer(&second).is_none(), "{line}: {}", second.stderr);
    let (oracle, expected) = piped(meant);
    assert_eq!(
        (second.status.max(oracle.status), effect),
        (oracle.status, expected),
        "{line}: {}",
        second.stderr
    );
    first
}

fn offer(ran: &Ran) -> Option<&str> {
    ran.stderr
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with("essaim run --listen") || line.starts_with("essaim --home"))
}

fn has_parallel() -> bool {
    let version = Command::new("parallel").arg("--version").output();
    version.is_ok_and(|version| version.stdout.starts_with(b"GNU"))
}

#[test]
fn a_valid_line_that_was_meant_otherwise_keeps_its_meaning_and_gets_the_other_line() {
    for (words, stdin, output, meant) in [
        ("wc -- -l", "names", "2\n", "wc -l a.txt; wc -l b*"),
        ("cat", "names", "a.txt\nb c.txt\n", "cat *.txt"),
        ("cat :::: -", "names", "a.txtb c.txt", "cat *.txt"),
        ("--transfer --verbatim cat ::: a.txt", "numbers", "a.txt", "cat a.txt"),
        ("echo", "numbers", "\n", "cat"),
        ("echo ::: A B", "numbers", "\n\n", "echo A; echo B"),
        ("sh -- -c 'echo $1' ::: A", "numbers", "\n", "echo A"),
        ("cat -v a.txt", "numbers", "old|1\n>\x01\n", "cat -v a.txt"),
        ("cat -v --lines 1", "a.txt", "old|1\n>\x01\n", "cat -v"),
        ("tail -q numbers", "numbers", "1\n2\n", "tail -q numbers"),
        ("head -n 1 ::: a.txt", "numbers", "a.txt", "head -n 1 a.txt"),
    ] {
        assert_eq!(text(follow(&format!("RUN --native {words}"), meant, stdin)), output, "{words}");
    }
}

#[test]
fn a_line_that_says_what_it_means_gets_no_other() {
    let world = private();
    for words in [
        "cat - <names",
        "cat names",
        "cat <numbers",
        "-k cat a.txt",
        "cat a.txt -k",
        "cat -o out a.txt",
        "cat -k a.txt -- -v",
    ] {
        let ran = typed(&world, &format!("RUN --native {words}")).0.well();
        assert!(!ran.stderr.contains("hint:"), "{words}: {}", ran.stderr);
    }
    for words in ["cat misspelt", "cat a.txt misspelt"] {
        let (ran, _) = typed(&world, &format!("RUN --native {words}"));
        assert!(ran.status > 0 && offer(&ran).is_none(), "{words}: {}", ran.stderr);
    }
}

#[test]
fn a_corrected_line_does_what_the_shell_does() {
    for words in [
        "sort -r numbers",
        "head -n 1 numbers",
        "grep -v old a.txt",
        "grep -o ld a.txt",
        "grep -f patterns a.txt",
        "tr 1 x",
    ] {
        follow(&format!("RUN {words}"), words, "numbers");
    }
    follow("RUN wc a.txt -- -l {}", "wc -l a.txt", "numbers");
    follow("RUN --transfer --out-file out=copy cp {} copy ::: a.txt", "cp a.txt out", "numbers");
    follow("RUN grep -c '>' ::: a.txt", "grep -c '>' a.txt", "numbers");
    follow("RUN cut -d '|' -f2 ::: a.txt", "cut -d '|' -f2 a.txt", "numbers");
}

#[test]
fn a_corrected_line_does_what_gnu_parallel_does() {
    if !has_parallel() {
        return cannot_run("with GNU parallel");
    }
    for (words, stdin) in [
        ("--header : echo {c} {s} ::: c red ::: s S", "names"),
        ("wc -l {}", "names"),
        ("-0 wc -l {}", "zeros"),
        ("echo x{}", "numbers"),
        ("wc -l :::: names", "numbers"),
        ("head -n {1} {2} ::: 1 2 ::: *.txt", "names"),
        ("grep -f patterns ::: *.txt", "names"),
        ("cat {} '>' {.}.out ::: *.txt", "names"),
        ("cat {} '|' tr o 0 '>{.}.out' ::: *.txt", "names"),
        ("'echo -n {}\" \"; wc -l <{}' ::: *.txt", "names"),
        ("'echo {} >{#}.out' ::: '$(a)' \"b'\"", "names"),
        ("echo {} '>' out ::: a ::: b", "names"),
        ("sed -i s/old/new/ ::: *.txt", "names"),
    ] {
        follow(&format!("RUN --native {words}"), &format!("parallel -k {words}"), stdin);
    }
}

#[test]
fn the_replacements_for_options_of_gnu_parallel_do_what_these_do() {
    if !has_parallel() {
        return cannot_run("with GNU parallel");
    }
    let world = private();
    for (words, hint, followed) in [
        ("-j 1 echo ::: a", "--cpus N", "--cpus 1 echo -- {} ::: a"),
        ("--pipe tac <numbers", "leave it out", "tac <numbers"),
        ("-X -j1 echo x{} ::: a b", "-N 10", "-N 10 echo -- x{} ::: a b"),
        ("-L 1 -N 1 --pipe wc -l <numbers", "--lines", "--lines 1 wc -- -l <numbers"),
        (r"-d '\0' echo :::: zeros", "--null", "--null echo -- {} :::: zeros"),
        ("--cat --pipe tac {} <numbers", "/dev/stdin", "tac -- /dev/stdin <numbers"),
        ("--link echo ::: a b ::: 1 2", ":::+", "echo -- {} ::: a b :::+ 1 2"),
        ("-a names echo", ":::: FILE", "echo -- {} :::: names"),
        ("--skip-first-line echo :::: names", "--header 1", "--header 1 echo -- {} :::: names"),
        ("--tagstring {} echo ::: a", "--tag", "--tag echo -- {} ::: a"),
        ("-u echo ::: a", "--line-buffer", "--line-buffer echo -- {} ::: a"),
        ("--quote echo '$a' ::: b", "leave it out", "echo -- '$a' {} ::: b"),
    ] {
        fails(&typed(&world, &format!("RUN --native {words}")).0, &["GNU parallel has", hint]);
        let (ran, effect) = typed(&world, &format!("RUN --native {followed}"));
        assert_eq!(
            effect,
            typed(&world, &format!("parallel -k {words}")).1,
            "{words}: {}",
            ran.stderr
        );
    }
    assert_eq!(typed(&world, "nice RUN --native nice ::: a").1, typed(&world, "nice nice").1);
}

#[test]
fn the_replacement_for_resume_failed_runs_only_what_has_failed() {
    let world = private();
    let folder = open_folder(&world, "marks");
    let marks = folder.to_str().unwrap();
    let script = format!("echo >>{marks}/$1; test $1 = good");
    let job = |more: &[&str]| {
        let options =
            [&["--halt", "never", "--retries", "0", "--allow-write", marks], more].concat();
        sh(&world, &options, &script, &["good", "bad"])
    };
    fails(&job(&["--resume-failed"]), &["with --native, give --cache to each run"]);
    assert_eq!([job(&["--cache"]).status, job(&["--cache"]).status], [1, 1]);
    let runs = |name| std::fs::read(folder.join(name)).unwrap().len();
    assert_eq!(["good", "bad"].map(runs), [1, 2]);
}

#[test]
fn the_hints_about_essaims_own_options_lead_to_a_run() {
    let world = private();
    for (wrong, hint, followed) in [
        ("--output out", "-o FILE", "-o out"),
        ("--lend --cpus 0", "leave out one", "--lend"),
        ("--upload 0", "100KiB", "--upload 100KiB"),
        ("--tag --tag", "only once", "--tag"),
        ("--cache --no-cache", "leave out one", "--cache"),
    ] {
        let job = |options| typed(&world, &format!("RUN {options} --native echo -- {{}} ::: a"));
        fails(&job(wrong).0, &[hint]);
        let (ran, effect) = job(followed);
        assert!(
            effect.files.get("out").unwrap_or(&ran.well().stdout).ends_with(b"a\n"),
            "{followed}"
        );
    }
}

#[test]
fn the_verbs_that_are_offered_for_a_job_take_it() {
    let world = private();
    let interrupted = |value: &str| {
        let mut command = world.author("run");
        let (_killed, events) =
            spawn(command.args(["--cpus", "0"]).arg(guest("echo")).args([":::", value]));
        submitted(&events)
    };
    for (verb, offered) in
        [("status", "explain"), ("stop", "cancel"), ("pause", "attach"), ("resume", "attach")]
    {
        let job = interrupted(verb);
        fails(&run(world.author(verb).arg(&job), b""), &[&format!("`essaim {offered} JOB`")]);
        let output = text(run(world.author(offered).arg(&job), b""));
        assert_eq!(output == format!("{verb}\n"), offered == "attach", "{verb}: {output}");
    }
}

#[test]
fn values_that_are_parts_of_file_names_need_no_option() {
    follow("RUN --native 'cat {}.txt | wc -l' ::: a", "wc -l <a.txt", "numbers");
    let world = private();
    for option in ["", "--in {2}"] {
        let line = format!("RUN --native {option} cat -- {{2}} ::: x ::: numbers");
        assert_eq!(text(typed(&world, &line).0), "1\n2\n");
    }
}
