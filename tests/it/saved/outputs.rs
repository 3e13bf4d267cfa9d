//! Outputs that could be taken for others: those with the same name, of earlier runs, and parts.

use std::fs;
use std::path::MAIN_SEPARATOR as S;

use essaim_test_support::saved::Person;
use essaim_test_support::{Ran, Worker, run};

/// Returns a person with the files `liver/n` and `heart/n`.
fn with_namesakes() -> Person {
    let person = Person::new();
    for organ in ["liver", "heart"] {
        fs::create_dir(person.0.dir.path().join(organ)).unwrap();
        person.save(&format!("{organ}/n"), organ);
    }
    person
}

/// Runs `essaim VERB` for the job of an earlier run with `--json`.
fn again(person: &Person, verb: &str, earlier: &Ran, options: &[&str]) -> Ran {
    let mut command = person.0.at(&person.0.dir.path().join("home"), verb);
    command
        .current_dir(person.0.dir.path())
        .arg(earlier.event("submitted")["job"].as_str().unwrap());
    run(command.args(options), b"")
}

#[test]
fn files_with_one_name_are_told_apart_by_their_folders() {
    let person = with_namesakes();
    assert_eq!(
        person.prints("--per-file --tag @echo liver/n heart/n"),
        "liver/n\tliver\nheart/n\theart\n"
    );
    assert_eq!(person.prints("--per-file --tag @echo liver/n"), "n\tliver\n");
    person.prints("--per-file --results all @echo liver/n heart/n");
    assert!(person.0.dir.path().join("all/000001-n").exists());
}

#[test]
fn no_input_hides_another_file_from_the_program() {
    let person = with_namesakes();
    person.save("n", "own");
    person.is_refused(
        "--per-file --data liver/n @args n -- {}",
        &[&format!("the input n and the data file liver{S}n")],
    );
    person.is_refused(
        "--per-file --data heart=liver @args heart/n -- {}",
        &[&format!("data file liver{S}n as heart/n")],
    );
    person.prints("--dry-run --per-file --data liver @args liver/n -- {}");
    let mut command = person.command("--per-file @args n ../n -- {}");
    essaim_test_support::refused(
        command.current_dir(person.0.dir.path().join("liver")),
        2,
        &["both n and ../n"],
    );
}

#[test]
fn the_results_of_two_runs_are_not_mixed() {
    let person = Person::new();
    let all = person.0.dir.path().join("all");
    let names = || std::fs::read_dir(&all).unwrap().count();
    let refused = |line: &str, file: &str| {
        let words = [&format!("{file} is no result of this run")[..], "--results"];
        essaim_test_support::refused(&mut person.command(line), 1, &words);
    };
    person.prints("--results all @echo ::: a b");
    person.save("all/20240101-notes", "");
    refused("--results all @args ::: a", "000001-b");
    refused("--results all @args ::: b a", "000000-a");
    refused("--results all --block 1 @args 0..2", "-a");
    assert_eq!((names(), std::fs::read(all.join("000000-a")).unwrap()), (3, b"a\n".to_vec()));
    person.prints("--results all @args ::: a b c");
    assert_eq!((names(), std::fs::read(all.join("000000-a")).unwrap()), (4, b"args\na".to_vec()));

    person.prints("--results doses @echo ::: 1.5");
    refused("--results doses @echo ::: 1", "000000-1.5");
    person.save("text", "1\n2\n");
    person.prints("--results lines --lines 1 @echo text");
    refused("--results lines --lines 2 @echo text", "000001");
    person.prints("--results files --collect / @scribe ::: new");
    person.save("files/000000-new/old", "");
    refused("--results files --collect / @scribe ::: new", "old");
}

#[test]
fn other_files_in_a_collected_folder_are_named() {
    let person = Person::new();
    person.prints("--collect some/{#}=/ @scribe ::: old");
    person.prints("--collect some/{#}=/ @scribe ::: old");
    person.is_warned(
        "--collect some/{#}=/ @scribe ::: new",
        &[&format!("has not written: some{S}1{S}old\n")],
    );
}

#[test]
fn a_program_that_only_writes_a_file_on_another_machine_fails() {
    let person = Person::new();
    let peer = Worker::start(person.0.alone("join"));
    let mut command = person.0.author("run");
    command
        .args(["--cpus", "0", "--trust", "own", "--peer", &peer.address])
        .arg(essaim_test_support::guest("scribe"));
    let hint = run(command.args([":::", "file"]), b"").event("error")["hint"].to_string();
    assert!(hint.contains("--out-file"), "{hint}");
}

#[test]
fn results_and_attach_print_what_run_has_printed() {
    let person = Person::new();
    person.save("t.csv", "id\na\nb\n");
    for line in [
        "--out-header 1 --header : --lines 1 @through t.csv",
        "--out-csv --csv --header : @through :::: t.csv",
        "--tag @echo ::: a b",
    ] {
        let ran = person.run(&format!("--json {line}"), "").well();
        for verb in ["results", "attach"] {
            assert_eq!(again(&person, verb, &ran, &[]).well().stdout, ran.stdout, "{verb}: {line}");
        }
    }
}

#[test]
fn a_part_never_replaces_a_whole() {
    let person = Person::new();
    let read = |name: &str| fs::read_to_string(person.0.dir.path().join(name)).ok();
    let ran = person.run("--json --halt never -o out @uneven ::: a ? c", "");
    assert_eq!((ran.status, read("out")), (1, Some("ac".into())));
    person.save("out", "abc");
    let said = again(&person, "results", &ran, &["-o", "out"]).stderr;
    assert!(said.contains("out is not replaced by a part"), "{said}");
    assert_eq!(again(&person, "results", &ran, &["-o", "new"]).status, 1);
    assert_eq!([read("out"), read("new")], [Some("abc".into()), Some("ac".into())]);
}

#[test]
fn results_replaces_no_file_that_was_changed_since_the_job() {
    let person = Person::new();
    let path = |name: &str| person.0.dir.path().join(name);
    let ran = person.run("--json --out-file {}.txt={} @scribe ::: a b", "").well();
    person.save("a.txt", "edited");
    fs::remove_file(path("b.txt")).unwrap();
    let said = again(&person, "results", &ran, &[]).well().stderr;
    assert!(said.contains("stay as they are: a.txt\n"), "{said}");
    assert_eq!(["a.txt", "b.txt"].map(|it| fs::read_to_string(path(it)).unwrap()), ["edited", "b"]);
}
