//! Values of jobs. They are read from their lists as they are needed, and each *record* has one of each list.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use essaim_base::saved::heading::continues;
use essaim_base::saved::table::{Row, is_total};
use essaim_base::saved::text::MARK;
use essaim_service::report::Reporter;

use super::csv;
use super::edits::pattern;
use super::options::{Options, Origin, Source, Word};
use super::table::{Table, filled};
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

/// Reader of the lines of a saved list, which can have the mark and the line ends of Windows.
#[derive(Default)]
struct SavedLines {
    /// True if the first line ends with `\r\n`. `None` before that line.
    has_returns: Option<bool>,
}

impl SavedLines {
    /// Returns a line without what an editor has added. `read` has its `\n`, unless it is the last.
    fn plain<'a>(&mut self, read: &'a [u8]) -> Result<&'a [u8], Fail> {
        if self.has_returns.is_none()
            && !read.ends_with(b"\n")
            && read.trim_ascii_end().contains(&b'\r')
        {
            let hint = "add -d '\\r'; --verbatim takes the list for one value";
            return Err(Fail::new("the lines of a list end with carriage returns", hint));
        }
        let has_returns = *self.has_returns.get_or_insert(read.ends_with(b"\r\n"));
        let line = read.strip_prefix(MARK).unwrap_or(read);
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let returns = line.iter().rev().take_while(|byte| has_returns && **byte == b'\r').count();
        Ok(&line[..line.len() - returns])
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
    let mut saved = (is_saved && !options.is_verbatim).then(SavedLines::default);
    let mut next = move || {
        let mut value: Option<Word> = None;
        while let Some(line) =
            read_value(&mut from, &delimiter).map_err(|error| unread(&path, &error))?
        {
            let line = match &mut saved {
                Some(saved) => saved.plain(&line)?,
                None => line.strip_suffix(&delimiter[..]).unwrap_or(&line),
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

/// Reads the heading of a list, which `--header N` puts into line `N`. Returns its names, and the rows below it.
/// Those of a file are checked, and empty ones are left out, unless the file `is_linked` to another list.
fn below_heading(
    list: Stream<Word>,
    source: &Source,
    options: &Options,
    is_linked: bool,
    columns: impl Fn(&Word) -> Vec<Word> + Clone + Send + 'static,
) -> Result<(Vec<Word>, Stream<Word>), Fail> {
    let path = match &source.origin {
        Origin::File(path) if !options.is_verbatim => path,
        _ => {
            let mut list = list;
            return Ok((list.next().transpose()?.iter().flat_map(columns).collect(), list));
        }
    };
    let split = columns.clone();
    let is_empty =
        move |row: &Result<Word, Fail>| row.as_ref().is_ok_and(|row| filled(&split(row)) == 0);
    let mut rows = (1..)
        .zip(list)
        .skip(options.header.unwrap_or(1) - 1)
        .filter(move |(_, row)| is_linked || !is_empty(row))
        .peekable();
    let heading = rows.next().map(|(_, row)| row).transpose()?;
    let names: Vec<Word> = heading.iter().flat_map(&columns).collect();
    let name =
        if path == Path::new("-") { "standard input".into() } else { path.to_string_lossy() };
    let table = Table { name: name.into_owned(), names: names.clone() };
    // A row of a pipe runs when it arrives, so only one that looks like a sum waits for the next.
    let checked = std::iter::from_fn(move || {
        let (line, row) = rows.next()?;
        Some(row.and_then(|row| {
            let cells = columns(&row);
            if filled(&cells) == 0 {
                let message =
                    format!("{}, line {line} is empty, and linked to another list", table.name);
                return Err(Fail::new(
                    message,
                    "delete the line; --verbatim runs each line as it is",
                ));
            }
            let is_sum = is_total(&cells) && rows.peek().is_none();
            table.check(line, &cells, is_sum).map(|()| (Row { line, cells }, row))
        }))
    });
    if !path.is_file() {
        return Ok((names, Box::new(checked.map(|row| Ok(row?.1)))));
    }
    // No job starts before all rows of a file are checked.
    let (rows, all): (Vec<Row>, Vec<Word>) = checked.collect::<Result<_, _>>()?;
    if names.len() > 1 && continues(&rows) {
        let message =
            format!("{}, line {}: this looks like the heading, too", path.display(), rows[0].line);
        return Err(Fail::new(message, "delete the line; --verbatim runs each line as it is"));
    }
    Ok((names, Box::new(all.into_iter().map(Ok))))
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
            let has_partner = sources.iter().skip(index).take(2).any(|near| near.is_linked);
            let is_linked = sources.len() > 1 && (options.links || has_partner);
            let own;
            (own, list) = below_heading(list, source, options, is_linked, columns.clone())?;
            names.extend(own);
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
    let mut groups: Vec<Vec<Stream<Word>>> = Vec::new();
    for (source, list) in sources.iter().zip(lists) {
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
