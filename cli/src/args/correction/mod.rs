//! Correction of `essaim run` with a command of the system that was typed as for a shell or for GNU parallel.
//! The corrected line is ready to paste. If it has values, it is usually one of `essaim parallel`. `verb` and `step`
//! correct lines without a verb, and those of `essaim exec`.

mod parallel;
pub mod step;
pub mod verb;

use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use clap::parser::ValueSource;
use essaim_jobs::split;
use essaim_net::SwarmName;
use essaim_os::file::quoted;
use essaim_worker::native::{in_path, is_executable};
use regex::{Match, Regex};

use super::definition;
use crate::fail::Fail;

/// Maximum length of the lists of values that a correction repeats, in bytes.
const LIST_BYTES: usize = 1_000;
/// Commands for which the file behind `-f` is a script, and no input.
const SCRIPTED: [&str; 4] = ["awk", "grep", "jq", "sed"];

/// Words of a command line. clap parses only the options; the others may be in any order.
#[derive(Clone, Debug, Default)]
pub struct Words {
    pub options: Vec<OsString>,
    /// Lists of values, from the first `:::` or `::::` on.
    pub lists: Option<Vec<OsString>>,
    /// Words behind `--`.
    pub arguments: Option<Vec<OsString>>,
}

impl Words {
    pub fn of(words: impl IntoIterator<Item = OsString>) -> Words {
        let mut options: Vec<OsString> = words.into_iter().collect();
        let behind_dashes = |words: &mut Vec<OsString>| {
            words.iter().position(|word| word == "--").map(|at| words.split_off(at).split_off(1))
        };
        let verbs = ["exec", "spread", "run", "submit", "--"];
        let verb = options.iter().find_map(|word| verbs.into_iter().find(|verb| word == verb));
        // The command of a step is only text, and that of a build begins by itself.
        let is_step = verb == Some("exec");
        if verb == Some("spread") {
            return Words { options, lists: None, arguments: None };
        }
        let first_list =
            options.iter().position(|word| !is_step && split::begins_list(word.as_encoded_bytes()));
        let mut lists = first_list.map(|at| options.split_off(at));
        let arguments = behind_dashes(&mut options).or_else(|| behind_dashes(lists.as_mut()?));
        Words { options, lists, arguments }
    }
}

/// Returns the options of `essaim run` in a command line without lists and arguments, if it is valid.
fn parsed<'a>(words: impl IntoIterator<Item = &'a &'a str>) -> Option<clap::ArgMatches> {
    let command = definition::with_verbs(|verb| verb == "run");
    command.try_get_matches_from(words).ok()?.subcommand_matches("run").cloned()
}

/// True if a shell would run a word, and essaim would not without `--native`.
fn is_command(word: &str) -> bool {
    if !Path::new(word).exists() {
        return !word.contains('/') && in_path(word).is_some();
    }
    let mut start = Vec::new();
    // A named pipe would keep its reader waiting.
    Path::new(word).is_file()
        && File::open(word).and_then(|file| file.take(4).read_to_end(&mut start)).is_ok()
        && is_executable(&start)
        && !word.ends_with(".py")
}

/// Finder of the placeholders in words.
struct Placeholders(Regex);

impl Placeholders {
    /// Creates a finder for lists with or without a heading, whose names are placeholders, too.
    fn new(has_heading: bool) -> Placeholders {
        let column = if has_heading { r"[\w -]*" } else { "[0-9]*" };
        let regex = Regex::new(&format!(r"\{{(?:[#%]|{column}(?:/\.|//|/|\.)?)\}}"));
        Placeholders(regex.unwrap_or_else(|_| unreachable!("it is valid")))
    }

    fn in_word<'a>(&self, word: &'a str) -> impl Iterator<Item = Match<'a>> {
        self.0.find_iter(word).filter(move |found| !word[..found.start()].ends_with(['\\', '$']))
    }

    /// True if a word makes sense only with values. The regular expression `a{2}` does without.
    fn needs_values(&self, word: &str) -> bool {
        self.in_word(word).any(|found| {
            found.as_str()[1..].starts_with(['}', '.', '/'])
                || found.start() == 0 && found.as_str() != "{%}"
        })
    }
}

/// Words of a command line, sorted by their receiver.
struct Sorted<'a> {
    /// Words between `essaim` and the command.
    before: Vec<&'a str>,
    program: &'a str,
    /// Options and inputs for essaim behind the command.
    own: Vec<&'a str>,
    /// Words for the command that stand where essaim takes them.
    moved: Vec<&'a str>,
    /// Words behind `--`.
    arguments: Vec<&'a str>,
    lists: Vec<&'a str>,
    /// Options among `before` and `own`.
    options: clap::ArgMatches,
}

fn texts(words: Option<&Vec<OsString>>) -> Option<Vec<&str>> {
    words.into_iter().flatten().map(|word| word.to_str()).collect()
}

fn is_option(word: &str) -> bool {
    word.starts_with('-') && word != "-"
}

impl<'a> Sorted<'a> {
    /// Sorts the words of `essaim run` with a command of the system.
    fn of(typed: &'a Words) -> Option<Sorted<'a>> {
        let words = texts(Some(&typed.options))?;
        let at = (2..words.len())
            .find(|at| !words[*at].starts_with('-') && parsed(&words[..=*at]).is_some())?;
        let (start, behind) = words.split_at(at + 1);
        let program = words[at];
        if !is_command(program) && !is_command(program.split_whitespace().next()?) {
            return None;
        }
        let mut lists = texts(typed.lists.as_ref())?;
        let placeholders = Placeholders::new(false);
        if lists.is_empty()
            && typed.arguments.is_none()
            && !words.contains(&"--per-file")
            && words[at..].iter().any(|word| placeholders.needs_values(word))
        {
            lists = vec!["::::", "-"];
        }
        let whole = parsed(&words);
        let (own, moved) = if typed.arguments.is_some() {
            (behind.to_vec(), Vec::new())
        } else if !lists.is_empty() && whole.as_ref().is_none_or(|all| all.contains_id("inputs")) {
            // As in GNU parallel, all between a command and its values is for the command.
            behind.iter().copied().partition(|word| *word == "--native")
        } else {
            divide(start, behind, whole.is_some())
        };
        let options = parsed(start.iter().chain(&own))?;
        let arguments = texts(typed.arguments.as_ref())?;
        Some(Sorted {
            before: words[1..at].to_vec(),
            program,
            own,
            moved,
            arguments,
            lists,
            options,
        })
    }

    /// True if the user has typed an option with one of the identifiers for essaim.
    fn has(&self, options: &[&str]) -> bool {
        options.iter().any(|id| self.options.value_source(id) == Some(ValueSource::CommandLine))
    }

    /// Returns the command with all its arguments.
    fn command(&self) -> Vec<&'a str> {
        [&[self.program][..], &self.arguments, &self.moved].concat()
    }

    /// True if essaim would not run the command with the words that are meant for it. A word that is neither a file
    /// nor an option may be a misspelt input.
    fn is_mistaken(&self) -> bool {
        let has_input = !self.lists.is_empty() || self.has(&["inputs"]);
        !self.has(&["native"])
            || !is_command(self.program)
            || self.moved.iter().any(|word| has_input || is_option(word))
    }
}

/// Divides the words `behind` a command into those for essaim and those for the command, which is the last word of
/// `start`. The line `is_valid` if essaim could take them all.
fn divide<'a>(
    start: &[&'a str],
    mut behind: &[&'a str],
    is_valid: bool,
) -> (Vec<&'a str>, Vec<&'a str>) {
    let program = start[start.len() - 1];
    let mut own = Vec::new();
    let mut moved = Vec::new();
    let mut follows_input = false;
    while let Some(word) = behind.first() {
        let own_words = if is_option(word) {
            let is_usual = word.starts_with("--")
                || word.starts_with("-S")
                || *word == "-o" && program != "grep";
            let is_whole = |len: &usize| parsed(start.iter().chain(&behind[..*len])).is_some();
            if is_usual || follows_input { (1..=behind.len().min(2)).find(is_whole) } else { None }
        } else {
            let is_script = SCRIPTED.contains(&program) && moved.last() == Some(&"-f");
            let is_input = Path::new(word).is_file() && !is_script
                || *word == "-"
                || split::looks_like_range(word);
            follows_input |= is_input && is_valid;
            (is_input || follows_input && !word.contains('{')).then_some(1)
        };
        let (taken, rest) = behind.split_at(own_words.unwrap_or(1));
        if own_words.is_some() {
            own.extend_from_slice(taken);
        } else {
            moved.extend_from_slice(taken);
        }
        behind = rest;
    }
    (own, moved)
}

/// Returns a word as it is typed in a shell.
fn shown(word: &str) -> String {
    match word {
        // The message may end up in a log.
        _ if SwarmName::is_secret(word) => "…".into(),
        "{}" | "…" => word.into(),
        _ => quoted(word).to_string(),
    }
}

/// Returns words as a line that is typed in a shell.
fn pasted<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    words.into_iter().map(shown).collect::<Vec<_>>().join(" ")
}

/// Returns the corrected command line. Returns `None` if the words run no command of the system, if they need no
/// correction, or if there is none. `has_unused_values` is true if the job has read values, or lines that were meant as
/// such, and passes none as an argument.
pub fn line(typed: &Words, has_unused_values: bool) -> Option<String> {
    let mut sorted = Sorted::of(typed)?;
    let placeholders = Placeholders::new(sorted.has(&["header"]));
    let mut command = sorted.command();
    let has_placeholder = command.iter().any(|word| placeholders.in_word(word).next().is_some());
    let lacks_values = has_unused_values && !has_placeholder;
    if !lacks_values && !sorted.is_mistaken() {
        return None;
    }
    let mut added = Vec::from_iter((!sorted.has(&["native"])).then_some("--native"));
    let needs_values = lacks_values || command.iter().any(|word| placeholders.needs_values(word));
    if needs_values && sorted.lists.is_empty() && !sorted.has(&["per_file"]) {
        if sorted.has(&["inputs", "files_from"]) {
            added.push("--per-file");
        } else {
            sorted.lists = vec!["::::", "-"];
        }
    }
    if !sorted.lists.is_empty() && !has_placeholder {
        // The first word behind the script of a shell is its name.
        if let [shell @ ("sh" | "bash"), .., "-c", _] = command[..] {
            command.push(shell);
        }
        command.push("{}");
    }
    if sorted.program == "grep" && !sorted.has(&["ok"]) {
        added.extend(["--ok", "0,1"]);
    }
    let for_parallel = if sorted.lists.is_empty() { None } else { parallel::start(&sorted) };
    let Sorted { before, own, lists, .. } = sorted;
    let mut words = vec!["essaim"];
    if let Some(start) = &for_parallel {
        words.extend(start.iter().map(String::as_str).chain(command));
    } else if is_command(command[0]) {
        let dashes = if command.len() > 1 { &["--"][..] } else { &[] };
        words.extend([&before, &added, &command[..1], &own, dashes, &command[1..]].concat());
    } else {
        return None;
    }
    words.extend(if lists.concat().len() > LIST_BYTES { vec![lists[0], "…"] } else { lists });
    Some(pasted(words))
}

/// Returns a hint with the corrected line for a command line that is refused.
pub fn hint(typed: &Words) -> Option<String> {
    let program = Sorted::of(typed)?.program;
    let line = line(typed, false)?;
    let what = if is_command(program) {
        "a command of the system"
    } else {
        "a script, and no shell runs it"
    };
    Some(format!("`{program}` is {what}; to run it, write:\n{line}"))
}

/// Replaces the hint of an error about the program or its input by the corrected line, if there is one.
pub fn corrected(typed: &Words, fail: Fail) -> Fail {
    match hint(typed) {
        Some(hint) => Fail::new(fail.parts().0, hint).of_kind(fail.kind()),
        None => fail,
    }
}

/// Returns the first option that essaim takes, although it looks like one of the command.
pub fn taken_option(typed: &Words) -> Option<&str> {
    let is_short =
        |word: &OsString| matches!(word.as_encoded_bytes(), [b'-', letter, ..] if *letter != b'-');
    // Most lines need not be parsed again.
    if typed.arguments.is_some() || !typed.options.iter().any(is_short) {
        return None;
    }
    Sorted::of(typed)?.moved.into_iter().find(|word| is_option(word))
}
