//! Line that was meant if a program, a link or another word stands in the place of the verb.

use std::path::{Path, PathBuf};

use essaim_embedded::EXAMPLES;
use essaim_jobs::Diagnostic;
use essaim_net::pairing::Code;
use essaim_store::{ProgramName, Programs};

use super::{LIST_BYTES, Words, is_command, line, pasted, step, texts};
use crate::args::definition;

/// Verbs, each with the words that people try for it. A word can stand for several verbs.
const SYNONYMS: [(&str, &[&str]); 29] = [
    ("swarm leave", &["leave", "unpair"]),
    ("stop", &["finish", "leave", "quit", "exit", "shutdown", "disconnect", "down"]),
    ("join", &["lend", "start", "connect", "volunteer", "work", "worker", "up"]),
    ("run", &["submit", "start", "map", "compute"]),
    ("exec", &["execute", "step"]),
    ("spread", &["build", "make", "distcc"]),
    ("cancel", &["kill", "abort", "delete", "remove", "rm"]),
    ("uninstall", &["remove", "rm"]),
    ("swarm remove", &["remove", "kick"]),
    ("swarm rotate", &["rotate"]),
    ("jobs", &["ls", "list", "ps", "job", "queue"]),
    ("peers", &["nodes", "machines", "hosts", "workers", "members"]),
    ("top", &["watch", "monitor", "progress"]),
    ("logs", &["log"]),
    ("attach", &["wait", "fetch", "get", "continue"]),
    ("results", &["result", "output"]),
    ("explain", &["why"]),
    ("status", &["info"]),
    ("pause", &["suspend"]),
    ("resume", &["unpause"]),
    ("clean", &["gc", "prune"]),
    ("shell", &["completions"]),
    ("invite", &["share", "link"]),
    ("open", &["dashboard", "web", "ui"]),
    ("new", &["init", "create"]),
    ("bench", &["benchmark"]),
    ("doctor", &["check", "diagnose"]),
    ("config", &["settings"]),
    ("--version", &["version"]),
];

/// True if `essaim run` takes a word for a program without `--native`.
fn is_program(word: &str, home: Option<&Path>) -> bool {
    let path = Path::new(word);
    let is_installed =
        |name: ProgramName| Programs::of(home).is_ok_and(|programs| programs.find(&name).is_some());
    path.extension().is_some_and(|end| end == "wasm" || end == "wat" || end == "py")
        || path.join("Cargo.toml").is_file()
        || EXAMPLES.iter().any(|(name, _)| *name == word)
        || word.parse::<ProgramName>().is_ok_and(is_installed)
}

/// Returns the summary of a verb such as `swarm leave`, as a part of a sentence.
fn purpose(verb: &str) -> Option<String> {
    let command = definition::command();
    let about = match verb {
        "--version" => "Print the version".to_owned(),
        _ => {
            let found = verb.split(' ').try_fold(&command, clap::Command::find_subcommand)?;
            found.get_about()?.to_string()
        }
    };
    let (first, rest) = about.split_at_checked(1)?;
    Some(first.to_lowercase() + rest)
}

/// Returns the message for a line that has `word` in the place of the verb, if essaim knows what
/// was meant.
pub fn meant(typed: &Words, word: &str) -> Option<Diagnostic> {
    let words = texts(Some(&typed.options))?;
    let without_verb = |at: usize| {
        let command = definition::with_verbs(|_| false);
        let command = command.subcommand_required(false).arg_required_else_help(false);
        Some((at, command.try_get_matches_from(&words[..at]).ok()?))
    };
    let (at, global) = (1..words.len()).filter(|at| words[*at] == word).find_map(without_verb)?;
    let mut rest = words[at..].to_vec();
    rest.extend(typed.arguments.is_some().then_some("--"));
    rest.extend(texts(typed.arguments.as_ref())?);
    let lists = texts(typed.lists.as_ref())?;
    rest.extend(if lists.concat().len() > LIST_BYTES { vec![lists[0], "…"] } else { lists });
    let with = |verb: &str, rest: &[&str]| {
        let verb = Vec::from_iter(verb.split(' '));
        pasted([&["essaim"][..], &words[1..at], &verb[..], rest].concat())
    };
    let verbs = SYNONYMS.iter().filter(|(_, others)| others.contains(&word));
    let synonyms = Vec::from_iter(verbs.filter_map(|(verb, _)| {
        Some(format!("to {}, write:\n{}", purpose(verb)?, with(verb, &rest[1..])))
    }));
    let hint = if is_program(word, global.get_one::<PathBuf>("home").map(PathBuf::as_path)) {
        format!("to run this program, write:\n{}", with("run", &rest))
    } else if !synonyms.is_empty() {
        synonyms.join("\n")
    } else if word.starts_with("http://") || word.starts_with("https://") {
        format!("to help through this link, write:\n{}", with("join", &rest))
    } else if word.parse::<Code>().is_ok() {
        format!("to pair with this code, write:\n{}", with("pair", &rest))
    } else if !is_command(word.split_whitespace().next()?) {
        return None;
    } else if typed.lists.is_some() {
        let mut of_run = typed.clone();
        of_run.options.insert(at, "run".into());
        format!("to run it once per value, write:\n{}", line(&of_run, false)?)
    } else if is_command(word) {
        step::hint(&[&words[..at], &["exec"]].concat(), &rest)
    } else {
        return None;
    };
    Some(Diagnostic::new(format!("`{word}` is no command of essaim"), hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_synonym_leads_to_a_verb_and_is_none_itself() {
        let command = definition::command();
        for (verb, others) in SYNONYMS {
            assert!(purpose(verb).is_some(), "{verb}");
            for other in others {
                assert!(command.find_subcommand(other).is_none(), "{other}");
            }
        }
    }
}
