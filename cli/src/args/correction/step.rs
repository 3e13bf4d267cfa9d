//! Line of `essaim exec` that runs a command which was typed without `--` before it.

use essaim_jobs::Diagnostic;

use super::{Words, is_command, is_option, pasted, texts};
use crate::args::definition;

/// Options that take any number of paths.
const OF_PATHS: [&str; 3] = ["--in", "--out", "--log"];

/// Returns the options of `essaim exec` in a command line without a command, if it is valid.
fn parsed(words: &[&str]) -> Option<clap::ArgMatches> {
    let command = definition::with_verbs(|verb| verb == "exec");
    command.try_get_matches_from(words).ok()?.subcommand_matches("exec").cloned()
}

/// Returns a hint with the line that runs `command` as a step. `start` is that line up to its last option.
pub(super) fn hint(start: &[&str], command: &[&str]) -> String {
    format!("to run it, write:\n{}", pasted([&["essaim"], &start[1..], &["--"], command].concat()))
}

/// Returns the message for a line of `essaim exec` whose command stands among the options.
/// `unexpected` is the word that clap has refused, if any.
pub fn without_dashes(typed: &Words, unexpected: Option<&str>) -> Option<Diagnostic> {
    let words = texts(Some(&typed.options))?;
    let verb = words.iter().position(|word| *word == "exec")?;
    let is_program = |at: &usize| {
        let word = words[*at];
        // With `--` in the line, the words behind --in and --out are what they seem to be.
        let may_be_taken = typed.arguments.is_none() && !OF_PATHS.contains(&words[at - 1]);
        let is_likely = Some(word) == unexpected || may_be_taken && is_command(word);
        is_likely && !is_option(word) && parsed(&words[..*at]).is_some()
    };
    let (start, command) = words.split_at((verb + 1..words.len()).find(is_program)?);
    let mut command = command.to_vec();
    // Directly behind the program, `--` was meant as in `essaim run`.
    if typed.arguments.is_some() && command.len() > 1 {
        command.push("--");
    }
    command.extend(texts(typed.arguments.as_ref())?);
    Some(Diagnostic::new("the command of a step goes after `--`", hint(start, &command)))
}
