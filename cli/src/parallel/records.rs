//! Values of jobs. They are read from their lists as they are needed, and each *record* has one of each list.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use essaim_base::saved::text::LineEnds;
use essaim_jobs::split::{Combinations, Linking};
use essaim_service::report::Reporter;

use super::amounts::pattern;
use super::csv;
use super::options::{Options, Origin, Source, Word};
use super::table::Table;
use crate::fail::{Fail, cannot};

/// Maximum length of a value, in bytes. No system takes a command of this length.
const VALUE_BYTES: u64 = 16 << 20;

/// Values or records, which end after an error.
pub type Stream<T> = Box<dyn Iterator<Item = Result<T, Fail>> + Send>;

pub fn unread(path: &Path, error: &io::Error) -> Fail {
    cannot("read", path, error, "check that the file exists and can be read")
}

/// Opens a file, or standard input for `-`.
pub fn open(path: &Path) -> Result<Box<dyn Read + Send>, Fail> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).map_err(|error| unread(path, &error))?))
}

/// Reads a value with its delimiter. Returns `None` at the end.
fn read_value(from: &mut dyn BufRead, delimiter: &[u8]) -> io::Result<Option<Word>> {
    let mut value = Vec::new();
    let last = delimiter.last().copied().unwrap_or_default();
    let mut from = from.take(VALUE_BYTES);
    while !value.ends_with(delimiter) && from.read_until(last, &mut value)? > 0 {}
    if from.limit() == 0 {
        return Err(io::Error::other("a value has more than 16 MiB"));
    }
    Ok(Some(value).filter(|value| !value.is_empty()))
}

/// Returns a line of a saved list without what an editor has added. `ends` is `None` before the first line, which decides it.
fn plain_line<'a>(read: &'a [u8], ends: &mut Option<LineEnds>) -> Result<&'a [u8], Fail> {
    match *ends.get_or_insert_with(|| LineEnds::of_start(read)) {
        LineEnds::Any => {
            let hint = "add -d '\\r'; --verbatim takes the list for one value";
            Err(Fail::new("the lines of a list end with carriage returns", hint))
        }
        ends => Ok(&read[ends.first_line(read).0]),
    }
}

/// Returns the values of one list.
fn values(source: &Source, options: &Options) -> Result<Stream<Word>, Fail> {
    let delimiter = options.delimiter.clone().unwrap_or(b"\n".into());
    let (from, path): (Box<dyn Read + Send>, _) = match &source.origin {
        Origin::File(path) => (open(path)?, path.clone()),
        Origin::Words(words) => {
            let bytes: Vec<u8> =
                words.iter().flat_map(|word| [word, &delimiter]).flatten().copied().collect();
            (Box::new(Cursor::new(bytes)), ":::".into())
        }
    };
    let mut from = BufReader::new(from);
    let end = options.end_of_input.clone();
    let joins_lines = options.max_lines.is_some();
    let is_saved = matches!(source.origin, Origin::File(_)) && options.delimiter.is_none();
    let is_plain = is_saved && !options.is_verbatim;
    let mut ends = None;
    let mut next = move || {
        let mut value: Option<Word> = None;
        while let Some(line) =
            read_value(&mut from, &delimiter).map_err(|error| unread(&path, &error))?
        {
            let line = if is_plain {
                plain_line(&line, &mut ends)?
            } else {
                line.strip_suffix(&delimiter[..]).unwrap_or(&line)
            };
            if end.as_deref() == Some(line) {
                break;
            } else if line.contains(&0) {
                return Err(Fail::new(
                    "a value has a zero byte",
                    "if such bytes separate the values, add -0; `iconv -f utf-16 -t utf-8` converts UTF-16",
                ));
            }
            value.get_or_insert_default().extend(line);
            if !joins_lines || !line.last().is_some_and(u8::is_ascii_whitespace) {
                break;
            }
        }
        Ok(value)
    };
    Ok(Box::new(std::iter::from_fn(move || next().transpose()).fuse()))
}

/// Returns the names in the headers of some sources, and the lines of each.
fn lines(
    sources: &[Source],
    options: &Options,
    columns: &(impl Fn(&Word) -> Vec<Word> + Clone + Send + 'static),
) -> Result<(Vec<Word>, Vec<Stream<Word>>), Fail> {
    let mut names = Vec::new();
    let mut lists = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        let mut list = values(source, options)?;
        if options.skips_first && index == 0 {
            list.next().transpose()?;
        }
        if options.header.is_some() {
            match &source.origin {
                Origin::File(path) if !options.is_verbatim => {
                    let has_partner = sources.iter().skip(index).take(2).any(|near| near.is_linked);
                    let is_linked = sources.len() > 1 && (options.links || has_partner);
                    let table = Table { path, heading_line: options.header_lines(), is_linked };
                    let own;
                    (own, list) = table.read(list, columns.clone())?;
                    names.extend(own);
                }
                _ => names.extend(list.next().transpose()?.iter().flat_map(columns)),
            }
        }
        lists.push(list);
    }
    Ok((names, lists))
}

/// Returns the names in the header, and the records.
///
/// # Errors
/// Returns an error if a list cannot be read.
pub fn read(
    options: &Options,
    reporter: &Reporter,
) -> Result<(Vec<Word>, Stream<Vec<Word>>), Fail> {
    let stdin = [Source { origin: Origin::File("-".into()), is_linked: false }];
    let sources = if options.sources.is_empty() { &stdin[..] } else { &options.sources };
    let tab = options.header.and_then(|_| pattern("\t"));
    let separator = options.column_separator.clone().or(tab);
    let [left, right] = options.trim.unwrap_or([separator.is_some(); 2]);
    let trimmed = move |value: &[u8]| {
        let value = if left { value.trim_ascii_start() } else { value };
        if right { value.trim_ascii_end() } else { value }.to_vec()
    };
    let is_csv = options.is_csv;
    let columns = move |value: &Word| match &separator {
        _ if is_csv => value.split(|byte| *byte == csv::BETWEEN).map(<[u8]>::to_vec).collect(),
        Some(separator) => separator.split(value).map(trimmed).collect(),
        None => vec![trimmed(value)],
    };
    let (names, lists) = if is_csv {
        let (names, tables) = csv::read(sources, options, reporter)?;
        let stream = |rows: Vec<Word>| Box::new(rows.into_iter().map(Ok)) as Stream<Word>;
        (names, tables.into_iter().map(stream).collect())
    } else {
        lines(sources, options, &columns)?
    };
    let lists = lists.into_iter().zip(sources.iter().map(|source| source.is_linked));
    let linking = if options.links { Linking::All } else { Linking::Marked };
    let skips_empty = options.skips_empty;
    let is_blank = |record: &Vec<Word>| record.iter().all(|value| value.trim_ascii().is_empty());
    let records = Combinations::new(lists, linking)?
        .filter(move |record| !skips_empty || !record.as_ref().is_ok_and(is_blank))
        .map(move |record| Ok(record?.iter().flat_map(&columns).collect()));
    Ok((names, Box::new(records)))
}
