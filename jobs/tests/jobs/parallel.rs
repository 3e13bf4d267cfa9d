//! Comparison with GNU parallel: the same placeholders and lists of parameters give the same
//! arguments.

use std::process::{Command, Stdio};

use essaim_jobs::placeholder::replace_placeholders;
use essaim_jobs::split::{Parameters, Source, parameter_lists};

use crate::skip;

/// Command line with parameters, and the arguments that its programs get.
struct Case {
    /// Number of combinations of parameters per program (`-N`).
    per_chunk: u64,
    /// Arguments with placeholders, separated by spaces.
    arguments: &'static str,
    /// Lists of parameters.
    lists: &'static str,
    /// Arguments of all programs, as printed by GNU parallel 20260922. Each program has one line.
    expected: &'static str,
}

const CASES: [Case; 9] = [
    Case {
        per_chunk: 1,
        arguments: "{} {.} {/} {//} {/.}",
        lists: "::: a.jpg /x/y.z/b.tar.gz a.b/c d.x/ / . .. .bee d/.bee a. //x x//y.c a/b/",
        expected: "\
[a.jpg][a][a.jpg][.][a]
[/x/y.z/b.tar.gz][/x/y.z/b.tar][b.tar.gz][/x/y.z][b.tar]
[a.b/c][a.b/c][c][a.b][c]
[d.x/][d.x/][][.][]
[/][/][][/][]
[.][][.][.][]
[..][.][..][.][.]
[.bee][][.bee][.][]
[d/.bee][d/][.bee][d][]
[a.][a][a.][.][a]
[//x][//x][x][/][x]
[x//y.c][x//y][y.c][x][y]
[a/b/][a/b/][][a][]
",
    },
    Case {
        per_chunk: 1,
        arguments: "-{#} {1}-{2} {2/.}{1//}",
        lists: "::: a/b.c d ::: /e/f.g .",
        expected: "\
[-1][a/b.c-/e/f.g][fa]
[-2][a/b.c-.][a]
[-3][d-/e/f.g][f.]
[-4][d-.][.]
",
    },
    Case {
        per_chunk: 1,
        arguments: "{} {2.} {01}",
        lists: "::: a.b c ::: d.e",
        expected: "[a.b][d.e][d][a.b]\n[c][d.e][d][c]\n",
    },
    Case {
        per_chunk: 1,
        arguments: "{1}{2}{3}",
        lists: "::: a b c :::+ 1 2 ::: x y :::+ 7 8 9",
        expected: "[a1x]\n[a1y]\n[b2x]\n[b2y]\n",
    },
    Case { per_chunk: 2, arguments: "{} {#}", lists: "::: a b c", expected: "[a][b][1]\n[c][2]\n" },
    Case {
        per_chunk: 2,
        arguments: "-{/.}={.} {2} {1}",
        lists: "::: x/a.b c/d.e f",
        expected: "[-a=x/a][-d=c/d][c/d.e][x/a.b]\n[-f=f][f]\n",
    },
    Case {
        per_chunk: 2,
        arguments: "{3}{1} a{2}b",
        lists: "::: a b c ::: 1",
        expected: "[ba][a1b]\n[c][a1b]\n",
    },
    Case {
        per_chunk: 3,
        arguments: "x {2} {3}",
        lists: "::: a b c d",
        expected: "[x][b][c]\n[x]\n",
    },
    Case {
        per_chunk: 1,
        arguments: "{{}} {x} {1",
        lists: "::: v w",
        expected: "[{v}][{x}][{1]\n[{w}][{x}][{1]\n",
    },
];

impl Case {
    /// Returns the arguments of all programs. Each argument is in brackets.
    fn ours(&self) -> String {
        let mut parameters = Parameters::new(self.per_chunk);
        for list in parameter_lists(self.lists.split(' ')).unwrap() {
            let Source::Values(values) = list.source else { panic!("{}", self.lists) };
            parameters.add(&values, list.is_linked, |value| vec![value]).unwrap();
        }
        let arguments: Vec<String> = self.arguments.split(' ').map(str::to_owned).collect();
        let values = parameters.values_per_chunk().try_into().unwrap();
        let line = |(chunk, input): (u32, Vec<u8>)| {
            let filled = replace_placeholders(&arguments, values, &input, chunk).unwrap();
            filled.iter().map(|argument| format!("[{argument}]")).collect::<String>() + "\n"
        };
        (0..).zip(parameters.inputs().unwrap()).map(line).collect()
    }

    /// Returns what GNU parallel prints for the same command line.
    fn theirs(&self) -> String {
        let mut parallel = parallel();
        parallel.args(["--plain", "-j1", "-k"]);
        if self.per_chunk > 1 {
            parallel.arg(format!("-N{}", self.per_chunk));
        }
        parallel.args(["printf", "'[%s]'"]).args(self.arguments.split(' ')).arg("; echo");
        let output = parallel.args(self.lists.split(' ')).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Returns the command `parallel`. It leaves no files in the user's home folder.
fn parallel() -> Command {
    let mut parallel = Command::new("parallel");
    let folder = env!("CARGO_TARGET_TMPDIR");
    parallel.env("PARALLEL_HOME", folder).env("HOME", folder).env("SHELL", "/bin/sh");
    parallel.stdin(Stdio::null());
    parallel
}

#[test]
fn arguments_are_those_of_gnu_parallel() {
    for case in CASES {
        assert_eq!(case.ours(), case.expected, "{} {}", case.arguments, case.lists);
    }
}

#[test]
fn the_installed_parallel_agrees() {
    // Another program of this name belongs to moreutils.
    let version = parallel().arg("--version").output().map(|output| output.stdout);
    if !version.is_ok_and(|version| version.starts_with(b"GNU parallel")) {
        skip::cannot_run("GNU parallel is not installed");
        return;
    }
    for case in CASES {
        assert_eq!(case.theirs(), case.expected, "{} {}", case.arguments, case.lists);
    }
}
