//! Tests that the recorded messages and the manual call each thing by one word: a participant is a
//! machine, and a part of a job is a chunk.

use std::fs;
use std::path::PathBuf;

/// Words of the code that users do not meet, in the singular.
const INTERNAL: [&str; 9] =
    ["node", "peer", "member", "worker", "stranger", "holder", "piece", "segment", "sealed"];

/// Words after which one of those is a verb of the command, or a term of clusters.
const EXCUSES: [&str; 3] = ["essaim", "login", "compute"];

/// Returns the files of a folder of the repository that have an extension.
fn files(folder: &str, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(essaim_test_support::root().join(folder)).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let found: Vec<_> = paths.filter(|path| path.extension() == Some(extension.as_ref())).collect();
    assert!(!found.is_empty(), "{folder} has no *.{extension}");
    found
}

/// Returns the internal words of a text, each with the word before it. Text between backticks does
/// not count, nor does a part of an option or of a file name.
fn internal_words(text: &str) -> Vec<String> {
    let prose: Vec<&str> = text.split('`').step_by(2).collect();
    let prose = prose.join(" … ").to_lowercase();
    let is_mark = |c: char| ".,;:!?()[]*\"".contains(c);
    let mut before = "";
    let mut found = Vec::new();
    for word in prose.split_whitespace().map(|word| word.trim_matches(is_mark)) {
        let singular = word.trim_end_matches(['s', '\'']);
        if INTERNAL.contains(&singular) && !EXCUSES.contains(&before) {
            found.push(format!("{before} {word}"));
        }
        before = word;
    }
    found
}

/// Checks the part of each file that `read_by_users` returns.
fn check(files: &[PathBuf], read_by_users: impl Fn(&str) -> String) {
    let mut faults = Vec::new();
    for file in files {
        let found = internal_words(&read_by_users(&fs::read_to_string(file).unwrap()));
        if !found.is_empty() {
            faults.push(format!("{}: {}", file.display(), found.join("; ")));
        }
    }
    assert!(faults.is_empty(), "write machine, chunk or essaim instead:\n{}", faults.join("\n"));
}

#[test]
fn only_whole_words_outside_code_count() {
    let text = "A peer's `node` runs essaim peers --peer on a login node (two Workers), node.key";
    assert_eq!(internal_words(text), ["a peer's", "two workers"]);
}

#[test]
fn the_recorded_messages_have_no_internal_words() {
    // Every second part is a block with commands and their messages.
    check(&files("tests/wrong", "trycmd"), |text| text.split("```").skip(1).step_by(2).collect());
}

#[test]
fn the_manual_has_no_internal_words() {
    let mut pages = files("docs", "md");
    pages.push(essaim_test_support::root().join("README.md"));
    check(&pages, |text| {
        let prose: String = text.split("```").step_by(2).collect();
        let lines: Vec<_> = prose.lines().filter(|line| !line.starts_with("    ")).collect();
        lines.join("\n")
    });
}
