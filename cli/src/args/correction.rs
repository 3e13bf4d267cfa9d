//! Correction of `essaim run` with a command of the system that was typed as for a shell or for GNU parallel.
//! The corrected line has none of the mistakes, and is ready to paste.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use essaim_jobs::placeholder::has_placeholder;
use essaim_jobs::split;
use essaim_net::SwarmName;
use essaim_os::file::quoted;
use essaim_worker::native::{in_path, is_executable};

use super::definition;

/// Maximum length of the lists of values that a correction repeats, in bytes.
const LIST_BYTES: usize = 1_000;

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
        // The command of a step is only text.
        let is_step = options
            .iter()
            .find(|word| ["exec", "run", "submit", "--"].iter().any(|it| word == it))
            .is_some_and(|it| it == "exec");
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

/// Returns the options that give a command the files among its values, and save what it writes.
fn for_files(options: &clap::ArgMatches, lists: &[&str]) -> Vec<&'static str> {
    let is_typed =
        |name: &&str| options.value_source(name) == Some(clap::parser::ValueSource::CommandLine);
    let mut added = Vec::new();
    if let [":::", values @ ..] = lists
        && values.iter().all(|value| Path::new(value).exists())
    {
        added.extend((!["in", "transfer", "trc"].iter().any(is_typed)).then_some("--transfer"));
        let saves = ["return", "trc", "out-file", "collect"].iter().any(is_typed);
        added.extend(["--return", "."].into_iter().filter(|_| !saves));
    }
    added
}

/// Returns words as they are typed in a shell.
fn line<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let shown = |word: &str| match word {
        // The message may end up in a log.
        _ if SwarmName::is_secret(word) => "…".into(),
        "{}" | "…" => word.into(),
        _ => quoted(word).to_string(),
    };
    words.into_iter().map(shown).collect::<Vec<String>>().join(" ")
}

/// Returns a hint with the corrected command line. Returns `None` if the words run no command of the system, or
/// if they have `--native` and their arguments are in the right place.
pub fn hint(typed: &Words) -> Option<String> {
    let [words, lists, args] =
        [Some(&typed.options), typed.lists.as_ref(), typed.arguments.as_ref()].map(|words| {
            words.into_iter().flatten().map(|word| word.to_str()).collect::<Option<Vec<&str>>>()
        });
    let (words, lists, mut args) = (words?, lists?, args?);
    let at = (2..words.len())
        .find(|at| !words[*at].starts_with('-') && parsed(&words[..=*at]).is_some())?;
    let (program, is_valid) = (words[at], parsed(&words).is_some());
    // As in GNU parallel, all between a command and its values is for the command.
    let is_own = |word: &&str| {
        typed.arguments.is_some()
            || *word == "--native"
            || lists.is_empty() && (is_valid || Path::new(word).is_file())
    };
    let (behind, moved): (Vec<&str>, Vec<&str>) = words[at + 1..].iter().copied().partition(is_own);
    let options = parsed(words[..=at].iter().chain(&behind))?;
    let is_native = options.get_flag("native");
    if !is_command(program) || is_native && moved.is_empty() {
        return None;
    }
    args.extend(moved);
    if !lists.is_empty() && !args.iter().any(|arg| has_placeholder(arg)) {
        args.push("{}");
    }
    let added =
        (!is_native).then_some("--native").into_iter().chain(for_files(&options, &lists)).collect();
    let lists = if lists.concat().len() > LIST_BYTES { vec![lists[0], "…"] } else { lists };
    let dashes = ["--"].into_iter().filter(|_| !args.is_empty()).collect();
    let all =
        [vec!["essaim"], words[1..at].to_vec(), added, vec![program], behind, dashes, args, lists];
    Some(format!(
        "`{program}` is a command of the system; to run it, write:\n{}",
        line(all.concat())
    ))
}
