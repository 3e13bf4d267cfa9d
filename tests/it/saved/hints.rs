//! Follows every hint about an option of GNU parallel.

use std::collections::BTreeSet;

use essaim_test_support::{root, run};

use essaim_test_support::saved::Person;

const TEXT: &str = "@a\nAC\n+\nII\n@b\nGT\n+\nII\n";

/// Options of GNU parallel, whether the input is values, words of the hint, and a command line that
/// follows it, with its output.
const FOLLOWED: &[(&str, bool, &str, &str, &str)] = &[
    ("-j --jobs -P --max-procs", true, "--cpus N", "@echo ::: a", "a\n"),
    (
        "--pipe --spreadstdin --pipe-part --pipepart --round-robin --rr",
        false,
        "leave it out",
        "@through",
        TEXT,
    ),
    ("-m -X --xargs -L -l --max-lines", true, "-N 10", "-N 10 @echo ::: a b", "a\tb\n"),
    ("-m -X --xargs", false, "`:::: -`", "-N 10 @echo :::: -", "@a\tAC\t+\tII\t@b\tGT\t+\tII\n"),
    (
        "-L -l --max-lines",
        false,
        "--lines 400",
        "--lines 3 @echo",
        "@a\nAC\n+\nII\n\n@b\nGT\n+\nII\n\n",
    ),
    ("-d", true, "--null", "--null @echo :::: zeros", "a\nb\n"),
    (
        "-d",
        false,
        "--delimiter TEXT",
        "--delimiter C --lines 1 @echo",
        "@a\nAC\n\n+\nII\n@b\nGT\n+\nII\n\n",
    ),
    ("--regexp", false, "--recstart", "--recstart=@b --lines 1 @through", TEXT),
    ("--cat --fifo", true, "/dev/stdin", "--out-file got=/out @copy -- /dev/stdin /out ::: a", ""),
    ("--eta --bar --progress", true, "leave it out", "@echo ::: a", "a\n"),
    ("--link --xapply", true, "::: a b :::+ 1 2", "@echo ::: a b :::+ 1 2", "a\t1\nb\t2\n"),
    ("-a --arg-file", false, ":::: FILE", "@echo :::: list", "a\n"),
    ("-I -i --replace -U --rpl --plus", true, "{.}", "@args -- {.} ::: a.b", "args\na\na.b"),
    ("--skip-first-line", true, "--header 1", "--header 1 @echo ::: name a", "a\n"),
    (
        "--skip-first-line",
        false,
        "--header 1",
        "--header 1 --lines 1 @echo rows",
        "h\n1\n\nh\n2\n\n",
    ),
    ("--tagstring --ctag", true, "--tag", "--tag @echo ::: a", "a\ta\n"),
    ("-u --ungroup --group", true, "--unordered", "--unordered @echo ::: a", "a\n"),
    ("--files --output-as-files", true, "--results DIR", "--results dir @echo ::: a", ""),
    ("--resume-failed --retry-failed", true, "leave it out", "@echo ::: a", "a\n"),
    ("--load --memfree --memsuspend --noswap --delay", true, "leave it out", "@echo ::: a", "a\n"),
    ("--cleanup", true, "leave it out", "@echo ::: a", "a\n"),
    ("--nice", true, "`nice essaim run`", "@echo ::: a", "a\n"),
    ("--quote --will-cite --plain --gnu", true, "leave it out", "@echo ::: a", "a\n"),
];

#[test]
#[cfg(unix)]
fn every_hint_about_gnu_parallel_leads_to_the_right_output() {
    let person = Person::new();
    person.save("zeros", "a\0b\0");
    person.save("list", "a\n");
    person.save("rows", "h\n1\n2\n");
    for (options, has_values, hint, line, output) in FOLLOWED {
        for option in options.split(' ') {
            let values = if *has_values { " ::: a" } else { "" };
            person.is_refused(&format!("{option} @echo{values}"), &["GNU parallel has", hint]);
        }
        let ran = run(&mut person.command(line), TEXT.as_bytes()).well();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), *output, "{line}");
    }
    person.is_refused("-N 4 @echo", &["--lines N"]);
}

#[test]
fn no_hint_about_gnu_parallel_is_left_out() {
    let source = std::fs::read_to_string(root().join("cli/src/args/mistakes.rs")).unwrap();
    let tables = source.split("const WITHOUT_JOB").next().unwrap();
    let is_option = |word: &&str| word.starts_with('-') && !word.contains(' ');
    let hinted: BTreeSet<&str> = tables.split('"').filter(is_option).collect();
    assert_eq!(hinted, FOLLOWED.iter().flat_map(|(options, ..)| options.split(' ')).collect());
}
