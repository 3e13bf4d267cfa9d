//! Braces in the words of a run. Where a user would take them for a placeholder, they are one, or the
//! run is refused or warned about. In the script of a shell, `${…}` is the shell's.

use std::path::Path;
use std::sync::LazyLock;

use essaim_jobs::placeholder::{Meaning, has_placeholder, has_value, pieces};
use essaim_jobs::{Diagnostic, printable_line};
use essaim_service::report::{Error, Reporter};
use regex::{Captures, Regex};

use crate::options::{Header, RunOptions};

/// Names of shells.
pub const SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "ksh", "zsh", "fish"];
/// Names of other interpreters, each with the letter of its option for a script.
const INTERPRETERS: [(&str, char); 6] =
    [("python", 'c'), ("perl", 'e'), ("ruby", 'e'), ("node", 'e'), ("Rscript", 'e'), ("R", 'e')];
/// Names of programs in whose language `{word}` is a whole script.
const BRACED: [&str; 7] = ["awk", "gawk", "mawk", "jq", "yq", "sed", "mlr"];

/// Compiles a regular expression that is part of the source code.
fn regex(text: &str) -> Regex {
    Regex::new(text).unwrap_or_else(|_| unreachable!("it is valid"))
}

/// Number in braces at the beginning of a word or a name, where a pattern seldom has one.
static NUMBER: LazyLock<Regex> = LazyLock::new(|| regex(r"[ =/_-](\{[1-9]\})"));
/// Parameter of a shell.
static PARAMETER: LazyLock<Regex> = LazyLock::new(|| regex(r"\$(\{[^{}]+\})"));
/// Argument that is a word in braces, or begins with a number in braces, perhaps as the value of an
/// option. The groups are the option, the backslash, and the word or the number.
static LONE: LazyLock<Regex> = LazyLock::new(|| {
    regex(
        r"^(--?[A-Za-z0-9_-]+=)?(\\?)(?:(\{[A-Za-z][A-Za-z0-9_]*(?:/\.|//|/|\.)?\})$|(\{[1-9][0-9]?\}))",
    )
});

/// Script among the arguments of a run, as in `sh -c SCRIPT`.
#[derive(Clone, Copy)]
pub struct Script {
    /// Index of the argument.
    pub at: usize,
    pub is_shell: bool,
}

/// Returns the names of the commands that the words of a run could be: its program, and then its
/// arguments. They have no folder, version or extension.
fn commands(options: &RunOptions) -> Vec<String> {
    let words = options.args.iter().map(Path::new);
    let name = |word: &Path| {
        let name = word.file_name().unwrap_or_default().to_string_lossy();
        name.trim_end_matches(".wasm")
            .trim_end_matches(|character: char| character.is_ascii_digit() || character == '.')
            .to_owned()
    };
    [options.program.as_path()].into_iter().chain(words).map(name).collect()
}

/// Finds the script of the first interpreter in a run. Others, such as `env`, may precede it.
pub fn script(options: &RunOptions) -> Option<Script> {
    commands(options).iter().enumerate().find_map(|(first, name)| {
        let is_shell = SHELLS.contains(&name.as_str());
        let other =
            || INTERPRETERS.iter().find(|(known, _)| known == name).map(|(_, letter)| *letter);
        let letter = if is_shell { 'c' } else { other()? };
        let mut has_option = false;
        let mut before = "";
        for (at, word) in options.args.iter().enumerate().skip(first) {
            match word.strip_prefix('-') {
                Some(letters) => {
                    has_option |= !letters.starts_with('-') && letters.contains(letter);
                }
                // As in `bash -o pipefail`.
                None if is_shell && before.ends_with(['o', 'O']) => {}
                None => return has_option.then_some(Script { at, is_shell }),
            }
            before = if word.starts_with('-') { word } else { "" };
        }
        None
    })
}

/// Returns the first placeholder in a word that looks like a parameter of a shell, such as `${1}`.
fn like_parameter(word: &str) -> Option<&str> {
    let piece = pieces(word).into_iter().find(|piece| {
        matches!(piece.meaning, Meaning::Value(_))
            && piece.position.is_some()
            && word[..piece.at].ends_with('$')
    })?;
    Some(&word[piece.at - 1..piece.at + piece.text.len()])
}

/// Makes plain text of each `${1}` or the like in the script of a shell.
pub fn protect_shell(options: &mut RunOptions) {
    let Some(Script { at, is_shell: true }) = script(options) else { return };
    let protect = |found: &Captures<'_>| {
        format!("${}{}", if has_placeholder(&found[1]) { "\\" } else { "" }, &found[1])
    };
    options.args[at] = PARAMETER.replace_all(&options.args[at], protect).into_owned();
}

/// Returns the words of a run that are the same for all chunks, each with its option.
pub fn fixed_words(options: &RunOptions) -> impl Iterator<Item = (&'static str, &str)> {
    let output = &options.output;
    let paths =
        [("-o", &output.file), ("--results", &output.folder), ("--joblog", &output.job_log)];
    let paths = paths.into_iter().filter_map(|(name, path)| Some((name, path.as_ref()?.to_str()?)));
    let variables = options.env.iter().map(|(name, _)| ("--env", name.as_str()));
    paths.chain(options.arg0.iter().map(|name| ("--arg0", name.as_str()))).chain(variables)
}

/// Returns the error for a placeholder in one of the [`fixed_words`].
pub fn not_replaced(option: &str, word: &str) -> Error {
    let word = printable_line(word);
    let (what, hint) = match option {
        "-o" | "--results" => (
            "the name for the outputs of all chunks".to_owned(),
            "--results DIR writes a file for each chunk, and names it after the value",
        ),
        "--env" => (
            "the name of a variable of all chunks".to_owned(),
            "write the placeholder in the value, as in --env NAME={}",
        ),
        _ => (format!("the {option} of all chunks"), "leave the placeholder out"),
    };
    Error::new(format!("`{word}` has a placeholder, but is {what}"), hint).wrong_use()
}

/// Checks the braces of a run in which numbers have replaced the names of columns.
///
/// # Errors
/// Returns an error for a placeholder that nothing would replace.
pub fn check(options: &mut RunOptions, has_values: bool, reporter: &Reporter) -> Result<(), Error> {
    if let Some((option, word)) = fixed_words(options).find(|(_, word)| has_placeholder(word)) {
        return Err(not_replaced(option, word));
    }
    if has_values {
        warn_of_code(options, reporter);
    }
    if !commands(options).iter().any(|name| BRACED.contains(&name.as_str())) {
        let has_heading = options.input.header.and_then(Header::lines).is_some();
        let variables = options.env.iter_mut().map(|(_, value)| value);
        let mut args = options.args.iter_mut().chain(variables);
        args.try_for_each(|arg| check_lone(arg, has_values, has_heading))?;
        let number = options.args.iter().find_map(|arg| NUMBER.captures(arg));
        if !has_values && let Some(number) = number {
            reporter.warn(&no_column(&number[1]), "placeholder");
        }
    }
    Ok(())
}

/// Warns if values become part of a script.
fn warn_of_code(options: &RunOptions, reporter: &Reporter) {
    let warn =
        |message: String, hint| reporter.warn(&Diagnostic::new(message, hint), "placeholder");
    let variables = options.env.iter().map(|(_, value)| value);
    if let Some(found) = options.args.iter().chain(variables).find_map(|arg| like_parameter(arg)) {
        let message = format!("a value replaces the braces in `{found}`");
        warn(message, "if they are the program's own, write a backslash before them");
    } else if let Some(Script { at, is_shell }) =
        script(options).filter(|script| has_value(&options.args[script.at]))
    {
        let script = printable_line(&essaim_jobs::bounds::cut(options.args[at].clone(), 60));
        let message =
            format!("the script `{script}` has a placeholder, so each value is run as code");
        warn(
            message,
            match is_shell {
                true => "pass values behind the script, as in `sh -- -c 'wc -l < \"$1\"' sh {}`",
                false => "pass values behind the script, which finds them among its arguments",
            },
        );
    }
}

/// Checks an argument that looks like a placeholder, and is none. Removes the backslash by which the
/// user says so. A list `has_heading` if the options say so.
fn check_lone(arg: &mut String, has_values: bool, has_heading: bool) -> Result<(), Error> {
    let Some(found) = LONE.captures(arg) else { return Ok(()) };
    let word = found.get(3).map(|word| word.as_str());
    let is_escaped = !found[2].is_empty();
    let braces = word.or(found.get(4).map(|number| number.as_str())).unwrap_or_default();
    match word {
        Some(_) if is_escaped => *arg = arg.replacen('\\', "", 1),
        None if is_escaped || has_values => {}
        // The names of a list's heading are checked with the list.
        Some(_) if has_values && has_heading => {}
        _ => return Err(Error::from(no_column(braces)).wrong_use()),
    }
    Ok(())
}

fn no_column(braces: &str) -> Diagnostic {
    let message = format!("`{braces}` is no placeholder here, because no list has such a column");
    let hint = format!(
        "a list follows `::::`, as in `--csv --header : PROGRAM -- {braces} :::: runs.csv`; for the \
         text itself, write `\\{braces}`"
    );
    Diagnostic::new(message, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protected(line: &[&str]) -> Vec<String> {
        let args = line[1..].iter().map(|word| (*word).to_owned()).collect();
        let mut options = RunOptions { args, ..RunOptions::new(line[0].into()) };
        protect_shell(&mut options);
        options.args
    }

    #[test]
    fn only_the_script_of_a_shell_is_protected() {
        let script = "${1}_${#} ${1%.} ${HOME} ${} {1}";
        let safe = r"$\{1}_$\{#} $\{1%.} ${HOME} ${} {1}";
        for start in [
            &["sh", "-c"][..],
            &["/bin/bash", "-euo", "pipefail", "-c"],
            &["timeout", "5", "zsh", "--norcs", "-ce"],
        ] {
            let args = protected(&[start, &[script, script]].concat());
            assert_eq!(args[args.len() - 2..], [safe, script], "{start:?}");
        }
        for start in [&["echo", "-c"][..], &["sh", "file.sh", "-c"], &["perl", "-e"]] {
            assert_eq!(protected(&[start, &[script]].concat()).last().unwrap(), script);
        }
    }
}
