//! Command line of `essaim parallel`, in the grammar of GNU parallel. Each option that is not in [`ROWS`] is refused.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use encoding_rs::Encoding;
use essaim_jobs::{Halt, printable_line};
use essaim_os::file::name_of_bytes;
use essaim_run::Header;
use regex::bytes::Regex;

use super::amounts::{Slots, duration, pattern, size, unescaped};
use super::template::Spellings;
use crate::fail::Fail;

/// Word of the command line, or value of a job. It need not be UTF-8.
pub type Word = Vec<u8>;

/// Place of a list of values.
#[derive(Clone, Debug)]
pub enum Origin {
    Words(Vec<Word>),
    /// File, or standard input for `-`.
    File(PathBuf),
}

/// List of values.
#[derive(Clone, Debug)]
pub struct Source {
    pub origin: Origin,
    /// True if its values go with those of the list before it, one by one.
    pub is_linked: bool,
}

/// Way in which the output of jobs is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Grouping {
    /// All of a job, when it has ended.
    #[default]
    Jobs,
    Lines,
    Nothing,
}

/// Length of the blocks of `--pipe` and `--pipepart`.
#[derive(Clone, Copy, Debug)]
pub enum Block {
    Bytes(u64),
    /// The length that gives each slot this many blocks.
    PerSlot(u64),
}

/// Options by the names that GNU parallel has for them.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub command: Vec<Word>,
    pub sources: Vec<Source>,
    pub spellings: Spellings,
    /// Words that take the places of `:::` and `::::`.
    separators: [Option<Word>; 2],
    pub quotes_command: bool,
    pub shows_help: bool,
    pub shows_version: bool,
    /// True if the options in files and in the variable `PARALLEL` do not count.
    pub is_plain: bool,

    pub delimiter: Option<Word>,
    pub links: bool,
    pub column_separator: Option<Regex>,
    /// True if the lists are tables with quoted cells.
    pub is_csv: bool,
    pub encoding: Option<&'static Encoding>,
    /// Sides of a value that lose their white space: the left and the right one.
    pub trim: Option<[bool; 2]>,
    pub header: Option<Header>,
    pub end_of_input: Option<Word>,
    pub skips_empty: bool,
    pub skips_first: bool,
    pub shuffles: bool,
    /// True if lists and names in braces are taken as GNU parallel takes them, however doubtful.
    pub is_verbatim: bool,

    /// Maximum number of the records of a job.
    pub max_records: Option<usize>,
    /// Number of the lines of a record.
    pub max_lines: Option<usize>,
    pub max_chars: Option<usize>,
    /// True if a job gets as many values as fit.
    pub fills_lines: bool,
    /// True if the last values are shared among all slots.
    pub spreads: bool,
    /// True if a word with a placeholder is repeated for each value.
    pub repeats_words: bool,

    pub is_pipe: bool,
    pub is_pipe_part: bool,
    pub block: Option<Block>,
    pub record_start: Option<Word>,
    pub record_end: Option<Word>,
    pub are_separators_patterns: bool,
    pub removes_separators: bool,

    pub slots: Option<Slots>,
    pub delay: Duration,
    pub timeout: Option<Duration>,
    /// Number of the attempts for a job; 0 means any number.
    pub attempts: Option<u64>,
    /// Rule of `--halt`, unless that is `never`.
    pub halt: Option<Halt>,
    pub is_dry_run: bool,
    pub folder: Option<Word>,
    pub temporary: Option<PathBuf>,

    pub keeps_order: bool,
    pub grouping: Grouping,
    pub tag: Option<Word>,
    /// True if a job's command is printed before its output, or to standard error at its start.
    pub prints_commands: bool,
    pub traces_commands: bool,
    /// True after a second `-v`, which asks for what GNU parallel wraps around a command.
    prints_wrappers: bool,
    pub shows_progress: bool,
    pub needs_total: bool,
    pub job_log: Option<Word>,
    pub results: Option<Word>,
    pub resumes: bool,
    pub repeats_failed: bool,

    pub logins: Vec<String>,
    pub login_files: Vec<PathBuf>,
    pub is_on_all: bool,
    pub has_no_values: bool,
    /// Lists of the variables that `--env` names.
    pub variables: Vec<Word>,
    pub base_files: Vec<Word>,
    /// True if an option names files that travel with each job.
    transfers: bool,
    pub cleans_up: bool,
    pub filters_hosts: bool,
    /// True if all jobs are left to other machines.
    pub detaches: bool,
    /// Options for the steps on other machines, by their names in the library's table.
    pub of_steps: Vec<(&'static str, Word)>,
}

/// Effect of an option. A function for a value returns `None` if that is wrong.
enum Effect {
    Switch(fn(&mut Options)),
    /// The text describes the values that the option takes.
    Value(&'static str, fn(&mut Options, &[u8]) -> Option<()>),
}

use Effect::{Switch, Value};

fn text(word: &[u8]) -> Option<&str> {
    str::from_utf8(word).ok()
}

fn count(word: &[u8]) -> Option<usize> {
    size(text(word)?)?.try_into().ok()
}

fn filled(word: &[u8]) -> Option<Word> {
    (!word.is_empty()).then(|| word.to_vec())
}

pub fn path(word: &[u8]) -> PathBuf {
    name_of_bytes(word).into()
}

fn set<T>(field: &mut Option<T>, value: Option<T>) -> Option<()> {
    value.map(|value| *field = Some(value))
}

const NUMBER: &str = "a number";
const TEXT: &str = "a text that is not empty";
const TIME: &str = "seconds, or a time such as 1h30m";
const ANY: &str = "any text";

/// Names of each option, without the dashes in them, and its effect.
#[rustfmt::skip]
const ROWS: &[(&str, Effect)] = &[
    ("h help", Switch(|all| all.shows_help = true)),
    ("V version", Switch(|all| all.shows_version = true)),
    ("plain", Switch(|all| all.is_plain = true)),
    ("q quote", Switch(|all| all.quotes_command = true)),
    ("I", Value(TEXT, |all, word| set(&mut all.spellings.renamed[0], filled(word)))),
    ("er extensionreplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[1], filled(word)))),
    ("bnr basenamereplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[2], filled(word)))),
    ("dnr dirnamereplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[3], filled(word)))),
    ("bner basenameextensionreplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[4], filled(word)))),
    ("seqreplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[5], filled(word)))),
    ("slotreplace", Value(TEXT, |all, word| set(&mut all.spellings.renamed[6], filled(word)))),
    ("plus", Switch(|all| all.spellings.has_plus = true)),

    ("a argfile", Value(TEXT, |all, word| filled(word).map(|name| all.add_file(&name, false)))),
    ("argsep", Value(TEXT, |all, word| set(&mut all.separators[0], filled(word)))),
    ("argfilesep", Value(TEXT, |all, word| set(&mut all.separators[1], filled(word)))),
    ("0 null", Switch(|all| all.delimiter = Some(vec![0]))),
    ("d delimiter", Value(TEXT, |all, word| set(&mut all.delimiter, filled(&unescaped(word))))),
    ("link xapply", Switch(|all| all.links = true)),
    ("C colsep", Value("a regular expression without groups and lookarounds that matches some text, such as '\\t' or '\\|'", |all, word| {
        set(&mut all.column_separator, pattern(text(word)?).filter(|found| found.captures_len() == 1 && !found.is_match(b"")))
    })),
    ("csv", Switch(|all| all.is_csv = true)),
    ("encoding", Value("a name such as windows-1252", |all, word| set(&mut all.encoding, essaim_run::values::encoding(text(word)?).ok()))),
    ("trim", Value("n, l, r or lr", |all, word| {
        set(&mut all.trim, matches!(word, b"n" | b"l" | b"r" | b"lr" | b"rl").then(|| b"lr".map(|side| word.contains(&side))))
    })),
    ("header", Value("`:` or a number of lines, and no regular expression", |all, word| {
        let is_found = matches!(word, b":" | br".*\n");
        set(&mut all.header, if is_found { Some(Header::Found) } else { size(text(word)?).map(Header::Lines) })
    })),
    ("E", Value(ANY, |all, word| set(&mut all.end_of_input, Some(word.to_vec())))),
    ("r norunifempty", Switch(|all| all.skips_empty = true)),
    ("skipfirstline", Switch(|all| all.skips_first = true)),
    ("verbatim", Switch(|all| all.is_verbatim = true)),
    ("shuf", Switch(|all| all.shuffles = true)),

    ("n maxargs", Value(NUMBER, |all, word| set(&mut all.max_records, count(word)))),
    ("N maxreplaceargs", Value(NUMBER, |all, word| set(&mut all.max_records, count(word)).map(|()| all.repeats_words = true))),
    ("L", Value(NUMBER, |all, word| set(&mut all.max_lines, count(word)))),
    ("s maxchars", Value(NUMBER, |all, word| set(&mut all.max_chars, count(word)))),
    ("xargs", Switch(|all| all.fills_lines = true)),
    ("m", Switch(|all| [all.fills_lines, all.spreads] = [true; 2])),
    ("X", Switch(|all| [all.fills_lines, all.spreads, all.repeats_words] = [true; 3])),

    ("pipe spreadstdin", Switch(|all| all.is_pipe = true)),
    ("pipepart", Switch(|all| all.is_pipe_part = true)),
    ("block blocksize", Value("a size such as 10M, or with --pipepart minus the blocks per slot", |all, word| {
        let length = size(text(word)?.trim_start_matches('-')).filter(|length| *length > 0);
        set(&mut all.block, length.map(if word.starts_with(b"-") { Block::PerSlot } else { Block::Bytes }))
    })),
    ("recstart", Value(ANY, |all, word| set(&mut all.record_start, Some(word.to_vec())))),
    ("recend", Value(ANY, |all, word| set(&mut all.record_end, Some(word.to_vec())))),
    ("regexp regex", Switch(|all| all.are_separators_patterns = true)),
    ("rrs removerecsep", Switch(|all| all.removes_separators = true)),

    ("j P jobs maxprocs", Value("a number such as 4, +1, -1 or 50%, and no file", |all, word| set(&mut all.slots, Slots::parse(text(word)?)))),
    ("delay", Value(TIME, |all, word| duration(text(word)?).map(|time| all.delay = time))),
    ("timeout", Value("seconds, or a time such as 1h30m, and no percentage", |all, word| set(&mut all.timeout, duration(text(word)?)))),
    ("retries", Value(NUMBER, |all, word| set(&mut all.attempts, size(text(word)?)))),
    ("halt haltonerror", Value("never, or now or soon with fail, success or done, as in now,fail=1", |all, word| {
        text(word)?.parse().ok().map(|halt| all.halt = (halt != Halt::Never).then_some(halt))
    })),
    ("dryrun dr", Switch(|all| all.is_dry_run = true)),
    ("wd workdir", Value("a folder other than `...`", |all, word| set(&mut all.folder, filled(word).filter(|word| word != b"...")))),
    ("tmpdir tempdir", Value("a folder that exists", |all, word| set(&mut all.temporary, Some(path(word)).filter(|path| path.is_dir())))),

    ("k keeporder", Switch(|all| all.keeps_order = true)),
    ("nokeeporder", Switch(|all| all.keeps_order = false)),
    ("group", Switch(|all| all.grouping = Grouping::Jobs)),
    ("lb linebuffer linebuffered", Switch(|all| all.grouping = Grouping::Lines)),
    ("u ungroup", Switch(|all| all.grouping = Grouping::Nothing)),
    ("tag", Switch(|all| _ = all.tag.get_or_insert_default())),
    ("tagstring", Value(TEXT, |all, word| set(&mut all.tag, filled(&unescaped(word))))),
    ("v", Switch(|all| all.prints_wrappers = std::mem::replace(&mut all.prints_commands, true))),
    ("silent", Switch(|all| all.prints_commands = false)),
    ("t verbose", Switch(|all| all.traces_commands = true)),
    ("progress", Switch(|all| all.shows_progress = true)),
    ("bar eta", Switch(|all| [all.shows_progress, all.needs_total] = [true; 2])),
    ("jl joblog", Value(TEXT, |all, word| set(&mut all.job_log, filled(word)))),
    ("res result results", Value("a folder, or a path with placeholders, and no file of CSV, TSV or JSON", |all, word| {
        let is_table = [&b".csv"[..], b".tsv", b".json"].iter().any(|ending| word.to_ascii_lowercase().ends_with(ending));
        set(&mut all.results, filled(word).filter(|_| !is_table))
    })),
    ("resume", Switch(|all| all.resumes = true)),
    ("resumefailed", Switch(|all| [all.resumes, all.repeats_failed] = [true; 2])),

    ("S sshlogin", Value(TEXT, |all, word| filled(word).and(text(word)).map(|hosts| all.logins.push(hosts.to_owned())))),
    ("slf sshloginfile", Value(TEXT, |all, word| filled(word).map(|name| all.login_files.push(path(&name))))),
    ("onall", Switch(|all| all.is_on_all = true)),
    ("nonall", Switch(|all| [all.is_on_all, all.has_no_values] = [true; 2])),
    ("detach", Switch(|all| all.detaches = true)),
    ("serve", Value(TEXT, |all, word| filled(word).map(|name| all.of_steps.push(("serve", name))))),
    ("with", Value(TEXT, |all, word| filled(word).map(|name| all.of_steps.push(("with", name))))),
    ("nosoftware", Switch(|all| all.of_steps.push(("no-software", "true".into())))),

    // Without --onall, files, functions and all variables but secrets travel by themselves, and a host that is down gets no jobs.
    ("env", Value(TEXT, |all, word| filled(word).map(|names| all.variables.push(names)))),
    ("bf basefile", Value(TEXT, |all, word| filled(word).map(|name| all.base_files.push(name)))),
    ("trc return tf transferfile", Value(TEXT, |all, word| filled(word).map(|_| all.transfers = true))),
    ("transfer", Switch(|all| all.transfers = true)),
    ("cleanup", Switch(|all| all.cleans_up = true)),
    ("filterhosts", Switch(|all| all.filters_hosts = true)),
    ("M controlmaster willcite nonotice gnu", Switch(|_| ())),
];

pub fn shown(word: &[u8]) -> String {
    printable_line(&String::from_utf8_lossy(word))
}

/// Returns the effect of the option that was typed as `option`.
fn effect_of(option: &[u8]) -> Result<&'static Effect, Fail> {
    let name: String = shown(option).chars().filter(|letter| *letter != '-').collect();
    let row = ROWS.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
    row.map(|(_, effect)| effect).ok_or_else(|| {
        let hint = "`essaim parallel --help` lists its options; it takes no abbreviations";
        Fail::new(format!("essaim parallel has no option {}", shown(option)), hint)
    })
}

impl Options {
    fn add_file(&mut self, name: &[u8], is_linked: bool) {
        self.sources.push(Source { origin: Origin::File(path(name)), is_linked });
    }

    /// Applies an option. If it needs a value and has none `attached`, it takes the next word. Returns true for a switch.
    fn apply(
        &mut self,
        option: &[u8],
        attached: Option<&[u8]>,
        words: &mut VecDeque<Word>,
    ) -> Result<bool, Fail> {
        let (takes, apply) = match effect_of(option)? {
            Switch(apply) => {
                apply(self);
                return Ok(true);
            }
            Value(takes, apply) => (takes, apply),
        };
        let option = shown(option);
        let hint = format!("it takes {takes}");
        let value = attached.map(<[u8]>::to_vec).or_else(|| words.pop_front());
        let value = value.ok_or_else(|| Fail::new(format!("{option} needs a value"), &hint))?;
        let wrong = || {
            Fail::new(format!("essaim parallel has no option {option} `{}`", shown(&value)), &hint)
        };
        apply(self, &value).map(|()| false).ok_or_else(wrong)
    }

    /// Takes the options from the beginning of some words.
    ///
    /// # Errors
    /// Returns an error that names the first option that is unknown, or whose value is wrong.
    pub fn take(&mut self, words: &mut VecDeque<Word>) -> Result<(), Fail> {
        while let Some(word) = words.pop_front_if(|word| word.len() > 1 && word[0] == b'-') {
            if word == b"--" {
                break;
            } else if word.starts_with(b"--") {
                let at = word.iter().position(|byte| *byte == b'=');
                let option = &word[..at.unwrap_or(word.len())];
                if self.apply(option, at.map(|at| &word[at + 1..]), words)? && at.is_some() {
                    return Err(Fail::new(
                        format!("{} takes no value", shown(option)),
                        "leave it out",
                    ));
                }
                continue;
            }
            for at in 1..word.len() {
                let attached = Some(&word[at + 1..]).filter(|rest| !rest.is_empty());
                if !self.apply(&[b'-', word[at]], attached, words)? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Takes the command and the lists of values, which follow the options.
    pub fn take_command(&mut self, words: VecDeque<Word>) {
        let [of_words, of_files] = self.separators.clone();
        let of_words = of_words.unwrap_or(b":::".into());
        let of_files = of_files.unwrap_or(b"::::".into());
        let is = |word: &[u8], separator: &[u8]| {
            matches!(word.strip_prefix(separator), Some(b"" | b"+"))
        };
        // True if the next file is linked, while the words are files.
        let mut files = None;
        let mut has_lists = false;
        for word in words {
            let is_linked = word.ends_with(b"+");
            if is(&word, &of_words) {
                self.sources.push(Source { origin: Origin::Words(Vec::new()), is_linked });
                files = None;
                has_lists = true;
            } else if is(&word, &of_files) {
                files = Some(is_linked);
            } else if let Some(is_linked) = files {
                self.add_file(&word, is_linked);
            } else if has_lists
                && let Some(Source { origin: Origin::Words(list), .. }) = self.sources.last_mut()
            {
                list.push(word);
            } else {
                self.command.push(word);
            }
        }
    }

    /// Returns the number of the lines of `--header`; 0 without one.
    pub fn header_lines(&self) -> usize {
        self.header.and_then(Header::lines).map_or(0, |lines| lines.get() as usize)
    }

    /// True if jobs get blocks on their standard input instead of values.
    pub fn has_blocks(&self) -> bool {
        self.is_pipe || self.is_pipe_part
    }

    /// Checks that the options go together.
    ///
    /// # Errors
    /// Returns an error that names two options that do not.
    pub fn check(&self) -> Result<(), Fail> {
        let has_words = self.sources.iter().any(|source| matches!(source.origin, Origin::Words(_)));
        let counts = self.max_records.or(self.max_lines).is_some();
        let has_hosts = !self.logins.is_empty() || !self.login_files.is_empty();
        let reads_lines = self.delimiter.is_some()
            || self.end_of_input.is_some()
            || self.max_lines.is_some()
            || self.trim.is_some()
            || self.skips_first;
        let mistakes = [
            (self.is_csv && reads_lines, "--csv with -0, -d, -E, -L, --trim or --skip-first-line"),
            (self.is_csv && self.has_blocks(), "--csv with --pipe or --pipepart"),
            (self.encoding.is_some() && !self.is_csv, "--encoding without --csv"),
            (self.header == Some(Header::Lines(0)) && !self.is_csv, "--header 0 without --csv"),
            (
                self.resumes && self.job_log.is_none() && self.results.is_none(),
                "--resume without --joblog or --results",
            ),
            (self.repeats_failed && self.job_log.is_none(), "--resume-failed without --joblog"),
            (self.resumes && self.shuffles, "--resume with --shuf"),
            (self.has_blocks() && has_words, "--pipe or --pipepart with :::"),
            (
                self.has_blocks() && self.command.is_empty(),
                "--pipe or --pipepart without a command",
            ),
            (self.has_blocks() && self.is_on_all, "--pipe or --pipepart with --onall"),
            (self.has_blocks() && self.skips_first, "--pipe or --pipepart with --skip-first-line"),
            (self.is_pipe && self.max_records == Some(0), "--pipe with -N 0"),
            (
                self.is_pipe && self.max_lines.is_some() && self.record_start.is_some(),
                "--recstart with -L",
            ),
            (
                self.is_pipe && matches!(self.block, Some(Block::PerSlot(_))),
                "--pipe with a negative --block",
            ),
            (self.is_pipe_part && self.sources.is_empty(), "--pipepart without -a or ::::"),
            (self.is_pipe_part && counts, "--pipepart with -N, -n or -L"),
            (self.is_pipe_part && self.removes_separators, "--pipepart with --remove-rec-sep"),
            (self.prints_wrappers && (self.is_pipe_part || has_hosts), "-vv with --pipepart or -S"),
            (self.is_on_all && !has_hosts, "--onall or --nonall without -S"),
            (self.is_on_all && self.results.is_some(), "--onall or --nonall with --results"),
            (
                self.is_on_all && self.transfers,
                "--onall or --nonall with --transfer, --transferfile, --return or --trc",
            ),
            (
                self.is_on_all && !self.of_steps.is_empty(),
                "--onall or --nonall with --serve, --with or --no-software",
            ),
            (
                self.is_on_all && self.tag.as_ref().is_some_and(|tag| !tag.is_empty()),
                "--onall or --nonall with --tagstring",
            ),
            (self.has_no_values && !self.sources.is_empty(), "--nonall with values"),
        ];
        match mistakes.into_iter().find(|(is_made, _)| *is_made) {
            Some((_, mistake)) => {
                Err(Fail::new(format!("essaim parallel has no {mistake}"), "change these options"))
            }
            None => Ok(()),
        }
    }
}
