//! Options that give a command the files that it would find in a shell, and save what it writes.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use essaim_jobs::split::{List, Source, parameter_lists};
use essaim_os::file::name_of_bytes;

use super::{Sorted, Stdin, is_command};

/// Time for which a refused command waits for the first value on its standard input.
const PATIENCE: Duration = Duration::from_secs(2);
/// Number of bytes of a list in which its first value is searched.
const START_BYTES: u64 = 8 << 10;
/// Commands that change their files in place.
const EDITORS: [&str; 6] = ["dos2unix", "jpegoptim", "mogrify", "optipng", "strip", "unix2dos"];
/// Commands that do so with the option `-i`.
const EDITORS_WITH_OPTION: [&str; 4] = ["clang-format", "perl", "ruby", "sed"];

/// Form of the lists of values.
#[derive(Clone, Copy)]
struct Lists {
    /// Number of entries before the first value.
    heading: usize,
    /// Byte behind each entry.
    end: u8,
}

fn exists(value: &[u8]) -> bool {
    Path::new(&name_of_bytes(value)).exists()
}

impl Lists {
    fn begins_with_file(self, list: impl Read) -> bool {
        let first = BufReader::new(list.take(START_BYTES)).split(self.end).nth(self.heading);
        first.and_then(Result::ok).is_some_and(|value| exists(&value))
    }

    fn has_files(self, source: &Source<&[u8]>, stdin: Stdin) -> bool {
        match (source, stdin) {
            (Source::Values(values), _) => {
                values.iter().skip(self.heading).all(|value| exists(value))
            }
            (Source::File(b"-"), Stdin::Values { are_files }) => are_files,
            (Source::File(b"-"), Stdin::Unneeded) if !io::stdin().is_terminal() => {
                let (sender, receiver) = mpsc::sync_channel(1);
                std::thread::spawn(move || sender.send(self.begins_with_file(io::stdin())));
                receiver.recv_timeout(PATIENCE) == Ok(true)
            }
            (Source::File(name), _) => {
                let name = name_of_bytes(name);
                // A named pipe would keep its reader waiting.
                Path::new(&name).is_file()
                    && File::open(name).is_ok_and(|list| self.begins_with_file(list))
            }
        }
    }
}

/// Returns the words of a command with its arguments, which may be one text for a shell.
fn words_of<'a>(command: &[&'a str]) -> Vec<&'a str> {
    if is_command(command[0]) {
        return command.to_vec();
    }
    command.iter().flat_map(|text| text.split_whitespace()).collect()
}

/// True if a command with its arguments changes the files that it gets.
pub fn edits_in_place(command: &[&str]) -> bool {
    let words = words_of(command);
    let is_option = |word: &&str| {
        let letters = word.strip_prefix('-').unwrap_or_default();
        letters.trim_start_matches(['E', 'l', 'n', 'p', 'r']).starts_with('i')
    };
    EDITORS.contains(&words[0])
        || words.iter().any(|word| word.starts_with("--in-place"))
        || EDITORS_WITH_OPTION.contains(&words[0]) && words.iter().any(is_option)
}

/// Returns the options for the files of a `command` with its arguments.
pub fn options(
    sorted: &Sorted<'_>,
    command: &[&str],
    needs_shell: bool,
    stdin: Stdin,
) -> Vec<String> {
    let words = words_of(command);
    let form = Lists {
        heading: sorted.has(&["header"]).into(),
        end: if sorted.has(&["null"]) { 0 } else { b'\n' },
    };
    let lists =
        parameter_lists(sorted.lists.iter().map(|word| word.as_bytes())).unwrap_or_default();
    let mut values = Vec::new();
    for (number, list) in (1..).zip(&lists) {
        if form.has_files(&list.source, stdin) {
            values.push(if lists.len() == 1 { "{}".to_owned() } else { format!("{{{number}}}") });
        }
    }
    // Such as `reads/{}.fq`. The file behind `>` is an output.
    if let [List { source: Source::Values(all), .. }] = &lists[..] {
        let names_files = |word: &str| {
            let filled = |value| word.replace("{}", &String::from_utf8_lossy(value));
            all.iter().skip(form.heading).all(|value| Path::new(&filled(value)).is_file())
        };
        for [before, word] in words.array_windows() {
            let is_output = before.ends_with('>') || *before == "-o";
            if *word != "{}" && word.contains("{}") && !is_output && names_files(word) {
                values.push((*word).to_owned());
            }
        }
    }
    let mut added = Vec::new();
    if !sorted.has(&["in", "transfer", "trc", "data"]) {
        let is_own_file = |word: &&&str| Path::new(word).is_relative() && Path::new(word).is_file();
        let named = words[usize::from(!needs_shell)..].iter().filter(is_own_file).copied();
        for path in values.iter().map(String::as_str).chain(named) {
            added.extend(if path == "{}" { vec!["--transfer"] } else { vec!["--in", path] });
        }
    }
    let may_write = !values.is_empty() || needs_shell;
    if may_write && !sorted.has(&["return", "trc", "out_file", "collect"]) {
        added.extend(["--return", "."]);
    }
    added.into_iter().map(str::to_owned).collect()
}
