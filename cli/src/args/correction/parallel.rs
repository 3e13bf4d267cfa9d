//! Line of `essaim parallel` that does what a line of `essaim run` with values was meant to.

use clap::parser::ValueSource;

use super::{Sorted, is_command};
use crate::args::definition;

/// Options of `essaim run` that `essaim parallel` has, too.
const SHARED: [&str; 22] = [
    "colsep",
    "csv",
    "dry-run",
    "halt",
    "header",
    "joblog",
    "line-buffer",
    "max-args",
    "no-run-if-empty",
    "null",
    "results",
    "resume",
    "retries",
    "return",
    "sshlogin",
    "sshloginfile",
    "tag",
    "timeout",
    "transfer",
    "trc",
    "trim",
    "with",
];

/// True if the word at an index is an operator of the shell. In `cut -d '|'` and `grep '>' {}`, it is text.
fn is_operator(words: &[&str], at: usize) -> bool {
    let next = words.get(at + 1);
    match words[at] {
        "2>&1" | "2>/dev/null" | ">/dev/null" => true,
        "|" | "||" | "&&" | ";" => next.is_some_and(|word| is_command(word)),
        "<" => next.is_some(),
        ">" | ">>" | "2>" => next.is_some_and(|file| *file != "{}" && !file.starts_with('-')),
        word => word.starts_with(['<', '>']) && word[1..].starts_with('{') && !word.ends_with('>'),
    }
}

/// True if a command with its arguments has an operator of the shell.
fn has_operator(words: &[&str]) -> bool {
    (1..words.len()).any(|at| is_operator(words, at))
}

/// Returns the words before the command, unless the line has an option that only `essaim run` has.
pub fn start(sorted: &Sorted<'_>) -> Option<Vec<String>> {
    let mut verbs = definition::with_verbs(|verb| verb == "run");
    verbs.build();
    let mut global = Vec::new();
    let mut own = vec!["parallel".to_owned(), "-k".to_owned()];
    for option in verbs.find_subcommand("run")?.get_arguments() {
        let id = option.get_id().as_str();
        if id == "program" || sorted.options.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let name = option.get_long()?;
        let words = match name {
            "native" | "keep-order" => continue,
            _ if option.is_global_set() => &mut global,
            _ if SHARED.contains(&name) => &mut own,
            _ => return None,
        };
        for value in sorted.options.get_raw(id)? {
            words.push(format!("--{name}"));
            words.extend(
                option.get_action().takes_values().then(|| value.to_string_lossy().into_owned()),
            );
        }
    }
    let command = sorted.command();
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=,+{}".contains(letter);
    let needs_shell =
        !is_command(sorted.program) || sorted.arguments.is_empty() && has_operator(&command);
    if !needs_shell && !command.concat().chars().all(is_plain) {
        own.push("-q".to_owned());
    }
    Some([global, own].concat())
}
