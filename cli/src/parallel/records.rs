//! Values of jobs. They are read from their lists as they are needed, and each *record* has one of each list.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use super::edits::pattern;
use super::options::{Options, Origin, Source, Word};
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
    let mut next = move || {
        let mut value: Option<Word> = None;
        while let Some(line) =
            read_value(&mut from, &delimiter).map_err(|error| unread(&path, &error))?
        {
            let line = line.strip_suffix(&delimiter[..]).unwrap_or(&line);
            if end.as_deref() == Some(line) {
                break;
            } else if line.contains(&0) {
                return Err(Fail::new(
                    "a value has a zero byte",
                    "if such bytes separate the values, add -0",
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

/// Takes one value of each list at a time. With `wraps`, shorter lists begin again until the longest has ended.
fn side_by_side(mut lists: Vec<Stream<Word>>, wraps: bool) -> Stream<Vec<Word>> {
    let wraps = wraps && lists.len() > 1;
    let mut earlier = vec![Vec::new(); lists.len()];
    let mut count = 0;
    let mut next = move || {
        let row: Vec<Option<Word>> =
            lists.iter_mut().map(|list| list.next().transpose()).collect::<Result<_, _>>()?;
        if !wraps || row.iter().all(Option::is_none) {
            return Ok(row.into_iter().collect());
        }
        let wrapped = |(value, earlier): (Option<Word>, &mut Vec<Word>)| {
            earlier.extend(value);
            earlier.get(count % earlier.len().max(1)).cloned().unwrap_or_default()
        };
        let row = row.into_iter().zip(&mut earlier).map(wrapped).collect();
        count += 1;
        Ok(Some(row))
    };
    Box::new(std::iter::from_fn(move || next().transpose()).fuse())
}

/// Returns all combinations of the rows of some groups of lists. The last group changes fastest, and an empty one counts
/// as one empty value.
fn combinations(mut groups: Vec<Stream<Vec<Word>>>) -> Result<Stream<Vec<Word>>, Fail> {
    let mut first = groups.remove(0).peekable();
    let later: Vec<Vec<Vec<Word>>> =
        groups.into_iter().map(Iterator::collect).collect::<Result<_, _>>()?;
    if later.is_empty() {
        return Ok(Box::new(first));
    }
    let has_stand_in = first.peek().is_none() && later.iter().any(|rows| !rows.is_empty());
    let mut all: Stream<Vec<Word>> =
        Box::new(first.chain(has_stand_in.then(|| Ok(vec![Word::new()]))));
    for rows in later {
        let rows =
            std::sync::Arc::new(if rows.is_empty() { vec![vec![Word::new()]] } else { rows });
        all = Box::new(all.flat_map(move |start| {
            let rows = std::sync::Arc::clone(&rows);
            (0..rows.len()).map(move |at| Ok([start.clone()?, rows[at].clone()].concat()))
        }));
    }
    Ok(all)
}

/// Returns the names in the header, and the records.
///
/// # Errors
/// Returns an error if a list cannot be read.
pub fn read(options: &Options) -> Result<(Vec<Word>, Stream<Vec<Word>>), Fail> {
    let stdin = [Source { origin: Origin::File("-".into()), is_linked: false }];
    let sources = if options.sources.is_empty() { &stdin[..] } else { &options.sources };
    let tab = options.header.and_then(|_| pattern("\t"));
    let separator = options.column_separator.clone().or(tab);
    let [left, right] = options.trim.unwrap_or([separator.is_some(); 2]);
    let trimmed = move |value: &[u8]| {
        let value = if left { value.trim_ascii_start() } else { value };
        if right { value.trim_ascii_end() } else { value }.to_vec()
    };
    let columns = move |value: &Word| match &separator {
        Some(separator) => separator.split(value).map(trimmed).collect(),
        None => vec![trimmed(value)],
    };
    let mut names = Vec::new();
    let mut groups: Vec<Vec<Stream<Word>>> = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        let mut list = values(source, options)?;
        if options.skips_first && index == 0 {
            list.next().transpose()?;
        }
        if options.header.is_some() {
            names.extend(list.next().transpose()?.iter().flat_map(&columns));
        }
        match groups.last_mut().filter(|_| source.is_linked || options.links) {
            Some(group) => group.push(list),
            None => groups.push(vec![list]),
        }
    }
    let groups = groups.into_iter().map(|lists| side_by_side(lists, options.links));
    let skips_empty = options.skips_empty;
    let is_blank = |record: &Vec<Word>| record.iter().all(|value| value.trim_ascii().is_empty());
    let records = combinations(groups.collect())?
        .filter(move |record| !skips_empty || !record.as_ref().is_ok_and(is_blank))
        .map(move |record| Ok(record?.iter().flat_map(&columns).collect()));
    Ok((names, Box::new(records)))
}
