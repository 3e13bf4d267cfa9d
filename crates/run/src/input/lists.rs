//! Lists of values (`:::`, `::::`) and of file names (`--files-from`), as they were typed or saved.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::path::Path;

use essaim_base::saved::format::{self, Format};
use essaim_base::saved::text::{self, MARK};
use essaim_jobs::Diagnostic;
use essaim_jobs::split::MAX_CHUNKS;
use essaim_os::file::name_of_bytes;
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};

use super::names::Names;
use crate::files::{OpenInput, check, shown};
use crate::options::InputOptions;

/// Maximum length of a list, in bytes.
const MAX_LIST_BYTES: u64 = 256 << 20;
/// Maximum length of a path, in bytes (`PATH_MAX` of Linux).
const MAX_PATH_BYTES: usize = 4_096;

/// List of values or file names, decoded, with one kind of end for all its entries.
pub struct List<'a> {
    /// Name of the list in messages.
    pub name: String,
    /// Format that the name of its file promises.
    pub format: Option<Format>,
    /// True if the values were typed one by one, and not saved in a file.
    pub is_typed: bool,
    /// Entries of the list. Each but the last ends with `end`.
    pub text: Vec<u8>,
    end: u8,
    pub options: &'a InputOptions,
    pub reporter: &'a Reporter,
}

/// Requirements of a run on one of its lists.
pub struct Needs<'a> {
    /// Placeholders of the run, and the columns of the lists before this one.
    pub names: &'a Names,
    /// Number of rows beyond which a list is too long.
    pub max_rows: u64,
    /// True if no other list follows.
    pub is_last: bool,
}

impl<'a> List<'a> {
    /// Creates a list from values that were typed. `number` counts the lists from 1.
    pub fn typed(
        number: usize,
        values: &[&[u8]],
        options: &'a InputOptions,
        reporter: &'a Reporter,
    ) -> List<'a> {
        // No byte of UTF-8 is 0xff, and no word of a command line has a zero byte.
        let end = if values.iter().any(|value| value.contains(&0)) { 0xff } else { 0 };
        let end = if options.csv { b'\n' } else { end };
        let text = values.iter().flat_map(|value| value.iter().copied().chain([end])).collect();
        let text = if options.csv { text::with_line_feeds(text) } else { text };
        let name = format!("list {number}");
        List { name, format: None, is_typed: true, text, end, options, reporter }
    }

    /// Reads a list of values. The name `-` stands for standard input.
    ///
    /// # Errors
    /// Returns an error if the list cannot be read, is too long, or is no text.
    pub fn of_values(
        file: &OsStr,
        options: &'a InputOptions,
        reporter: &'a Reporter,
    ) -> Result<List<'a>, Error> {
        let hint = "`::::` is followed by files with one value per line; write the values \
                    themselves after `:::`";
        List::read(file, hint, options, reporter)
    }

    /// Reads a list. `hint` helps if there is no such file.
    fn read(
        file: &OsStr,
        hint: &str,
        options: &'a InputOptions,
        reporter: &'a Reporter,
    ) -> Result<List<'a>, Error> {
        if file != "-" {
            check(file, hint)?;
        }
        let name = shown(file);
        let saved = OpenInput::open(file)?.unpacked()?.read_all(MAX_LIST_BYTES)?;
        if saved.len() as u64 > MAX_LIST_BYTES {
            let message = format!(
                "the list {name} is too long: it may have at most {}",
                size(MAX_LIST_BYTES)
            );
            return Err(Error::new(message, "give it as INPUT, which essaim splits into chunks"));
        }
        let start = &saved[..saved.len().min(format::SAMPLE_BYTES)];
        if let Some(what) = format::binary(start)
            && !options.null
        {
            let hint = "save it as CSV, or as text with one entry per line";
            return Err(Error::new(format!("{name} is {what}, and no list"), hint).wrong_use());
        }
        let (text, end) = if options.null {
            (saved.strip_prefix(MARK).map(<[u8]>::to_vec).unwrap_or(saved), 0)
        } else {
            let text = text::decode(saved, options.encoding);
            (text.map_err(|error| Error::from(error).in_context(&name).wrong_use())?, b'\n')
        };
        let format = Format::of_name(file);
        Ok(List { name, format, is_typed: false, text, end, options, reporter })
    }

    /// Returns the entries with their numbers, which count from 1.
    pub fn entries(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let entries = self.text.split_inclusive(|byte| *byte == self.end);
        (1..).zip(entries.map(|entry| entry.strip_suffix(&[self.end]).unwrap_or(entry)))
    }

    /// Names an entry in a message, such as `cities.csv, line 3`.
    pub fn place(&self, line: usize) -> String {
        let unit = if self.end == b'\n' { "line" } else { "value" };
        format!("{}, {unit} {line}", self.name)
    }

    /// Returns the error for an entry.
    pub fn wrong(&self, line: usize, reason: impl Display, hint: impl Display) -> Error {
        Error::new(reason, hint).in_context(self.place(line)).wrong_use()
    }

    /// Refuses a list that may not be read as the user expects, unless the user wants it verbatim.
    pub fn doubt(&self, message: impl Display, hint: impl Display) -> Result<(), Error> {
        let hint = format!("{hint}; --verbatim runs the list as it is");
        if self.options.is_verbatim { Ok(()) } else { Err(Error::new(message, hint).wrong_use()) }
    }

    /// Reports a part of the list that is not run.
    pub fn warn(&self, message: impl Display, hint: impl Display) {
        self.reporter.warn(&Diagnostic::new(message, hint), "list");
    }

    /// Returns the error for a list without any of `what`.
    pub fn empty(&self, what: &str, hint: &str) -> Error {
        Error::new(format!("there are no {what} in {}", self.name), hint).wrong_use()
    }
}

/// Returns the names of the files in a list, without empty ones. Spaces and quotation marks around
/// a name are removed, unless a file has them in its name.
///
/// # Errors
/// Returns an error if the list cannot be read, is too long, or contains no name, if its names end
/// in another way, or if a file does not exist.
pub fn file_names(
    file: &OsStr,
    options: &InputOptions,
    reporter: &Reporter,
) -> Result<Vec<OsString>, Error> {
    let hint = "--files-from takes a file with one name per line, or `-` for standard input";
    let list = List::read(file, hint, options, reporter)?;
    let shown = &list.name;
    let mut names = Vec::new();
    if options.null && list.entries().any(|(_, name)| name.len() > MAX_PATH_BYTES) {
        let message = format!("{shown} has a name of more than {MAX_PATH_BYTES} bytes");
        return Err(Error::new(message, "without --null, each line is a name").wrong_use());
    }
    if !options.null && list.text.contains(&0) {
        let message = format!("{shown} has zero bytes");
        let hint = "if they end its names, add --null; for UTF-16, add --encoding utf-16le";
        return Err(Error::new(message, hint).wrong_use());
    }
    if list.entries().filter(|(_, name)| !name.is_empty()).nth(MAX_CHUNKS as usize).is_some() {
        let message = format!("{shown} has too many names: a job has at most {MAX_CHUNKS}");
        return Err(Error::new(message, "divide the list, for example with `split`").wrong_use());
    }
    for (line, entry) in list.entries() {
        let plain = text::trim(entry);
        let unquoted = plain.strip_prefix(b"\"").and_then(|name| name.strip_suffix(b"\""));
        let mut forms = [entry, plain].into_iter().chain(unquoted).map(name_of_bytes);
        let name = forms.find(|name| name == "-" || Path::new(name).exists());
        if name.is_none() && plain.is_empty() {
            continue;
        }
        let name = name.unwrap_or_else(|| name_of_bytes(plain));
        let hint = match str::from_utf8(entry) {
            Ok(_) => "the names in the list of --files-from are relative to the current folder",
            Err(_) => "the name is not UTF-8; for a list from Windows, add --encoding windows-1252",
        };
        if name != "-" {
            check(&name, hint).map_err(|error| error.in_context(list.place(line)))?;
        }
        names.push(name);
    }
    if names.is_empty() {
        Err(list.empty("names", "write one file name per line"))
    } else {
        Ok(names)
    }
}
