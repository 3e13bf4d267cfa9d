//! Correction of `essaim run` with a command of the system that was typed as for a shell or for GNU parallel.
//! It mends all mistakes at once, and is ready to paste.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use essaim_jobs::placeholder::has_placeholder;
use essaim_jobs::split;
use essaim_net::SwarmName;
use essaim_os::file::quoted;
use essaim_worker::native::is_executable;

use super::command;

/// Maximum length of the lists of values that a correction repeats, in bytes.
const LIST_BYTES: usize = 1_000;

/// Returns the options of `essaim run` in a command line without lists and arguments, if it is valid.
fn parsed<'a>(words: impl IntoIterator<Item = &'a &'a str>) -> Option<clap::ArgMatches> {
    command().try_get_matches_from(words).ok()?.subcommand_matches("run").cloned()
}

/// True if a shell would run a word, and essaim would not without `--native`.
fn is_command(word: &str) -> bool {
    if let Ok(file) = File::open(word) {
        let mut start = Vec::new();
        return file.take(4).read_to_end(&mut start).is_ok()
            && is_executable(&start)
            && !word.ends_with(".py");
    }
    let folders = std::env::var_os("PATH").unwrap_or_default();
    !word.contains('/') && std::env::split_paths(&folders).any(|folder| folder.join(word).is_file())
}

/// Returns a hint with the corrected command line. Returns `None` if `words` run no command of the system, or
/// if they have `--native` and their arguments are in the right place.
pub fn hint(words: &[OsString]) -> Option<String> {
    let words: Vec<&str> = words.iter().map(|word| word.to_str()).collect::<Option<_>>()?;
    let begins_list = |word: &&str| split::begins_list(word.as_bytes());
    let end =
        words.iter().position(|word| *word == "--" || begins_list(word)).unwrap_or(words.len());
    let at =
        (2..end).find(|at| !words[*at].starts_with('-') && parsed(&words[..=*at]).is_some())?;
    let (program, behind, rest) = (words[at], &words[at + 1..end], &words[end..]);
    let part = |is_start: &dyn Fn(&&str) -> bool, is_end: &dyn Fn(&&str) -> bool| -> Vec<&str> {
        rest.iter().copied().skip_while(|it| !is_start(it)).take_while(|it| !is_end(it)).collect()
    };
    let is_dashes = |word: &&str| *word == "--";
    let (lists, mut args) = (part(&begins_list, &is_dashes), part(&is_dashes, &begins_list));
    let is_valid = parsed(&words[..end]).is_some();
    // As in GNU parallel, all between a command and its values is for the command.
    let is_own = |word: &&str| {
        !args.is_empty()
            || *word == "--native"
            || lists.is_empty() && (is_valid || Path::new(word).is_file())
    };
    let (behind, moved): (Vec<&str>, Vec<&str>) = behind.iter().copied().partition(is_own);
    let options = parsed(words[..=at].iter().chain(&behind))?;
    let is_native = options.get_flag("native");
    if !is_command(program) || is_native && moved.is_empty() {
        return None;
    }
    args = args.into_iter().skip(1).chain(moved).collect();
    let mut added = Vec::from_iter((!is_native).then_some("--native"));
    if !lists.is_empty() && !args.iter().any(|arg| has_placeholder(arg)) {
        args.push("{}");
    }
    let has_any = |names: &[&str]| {
        let is_typed = |name: &&str| {
            options.value_source(name) == Some(clap::parser::ValueSource::CommandLine)
        };
        names.iter().any(is_typed)
    };
    if let [":::", values @ ..] = &lists[..]
        && values.iter().all(|value| Path::new(value).exists())
    {
        added.extend((!has_any(&["in", "transfer", "trc"])).then_some("--transfer"));
        let saves = has_any(&["return", "trc", "out-file", "collect"]);
        added.extend(["--return", "."].into_iter().filter(|_| !saves));
    }
    let lists = if lists.concat().len() > LIST_BYTES { vec![lists[0], "…"] } else { lists };
    let dashes = ["--"].into_iter().filter(|_| !args.is_empty()).collect();
    let all =
        [vec!["essaim"], words[1..at].to_vec(), added, vec![program], behind, dashes, args, lists];
    let shown = |word: &str| match word {
        // The message may end up in a log.
        _ if SwarmName::is_secret(word) => "…".into(),
        "{}" | "…" => word.into(),
        _ => quoted(word).to_string(),
    };
    let line: Vec<String> = all.into_iter().flatten().map(shown).collect();
    Some(format!("`{program}` is a command of the system; to run it, write:\n{}", line.join(" ")))
}
