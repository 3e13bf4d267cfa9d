//! Divides a list of values into rows and columns, and finds its heading. Whatever could be misread
//! is refused with its line.

use essaim_base::saved::doubt::{Doubt, Shape};
use essaim_base::saved::format::Format;
use essaim_base::saved::heading::continues;
use essaim_base::saved::table::{
    self, Fault, MAX_CELLS, Row, begins_with_names, is_number, most_frequent,
};
use essaim_base::saved::text::trim;
use essaim_jobs::printable_line;
use essaim_jobs::split::{MAX_CHUNKS, Rows};
use essaim_service::report::Error;
use essaim_service::report::format::count;
use serde_json::json;

use super::lists::{List, Needs};
use crate::options::Header;

/// Number of first rows that show the width and the heading of a table.
const SAMPLE_ROWS: usize = 50;

/// Usual separators of columns, each as `--colsep` takes it.
pub const SEPARATORS: [(u8, &str); 5] =
    [(b'\t', r"\t"), (b';', ";"), (b',', ","), (b'|', r"\|"), (b' ', " +")];

/// Values of one list.
pub struct Table {
    pub rows: Rows,
    /// Names of the columns. Empty without a heading.
    pub names: Vec<String>,
    /// Place of the first empty row that was left out before another row.
    pub skipped: Option<String>,
}

/// Reader of one list.
struct Reader<'a> {
    list: &'a List<'a>,
    needs: &'a Needs<'a>,
    /// Separator of a CSV file.
    separator: Option<u8>,
    /// True if the list has columns.
    is_table: bool,
}

/// Reads the rows of a list.
///
/// # Errors
/// Returns an error if the list is empty or too long, or if a row does not fit the others.
pub fn read(list: &List<'_>, needs: &Needs<'_>) -> Result<Table, Error> {
    let options = list.options;
    let separator = options.csv.then(|| separator(list)).transpose()?;
    let is_table = options.csv || options.column_separator.is_some();
    Reader { list, needs, separator, is_table }.read()
}

/// Returns the separator of a CSV file: the one that the user names, or else the one that fits.
fn separator(list: &List<'_>) -> Result<u8, Error> {
    if let Some(regex) = &list.options.column_separator {
        let found: Vec<u8> = (1..0x80).filter(|byte| regex.is_match(&[*byte])).collect();
        let [separator] = found[..] else {
            let message = "with --csv, --colsep is one character";
            return Err(Error::new(message, "write ',', ';', '\\t' or '\\|'").wrong_use());
        };
        return Ok(separator);
    }
    // Excel reads this line as the name of the separator.
    if let [b's', b'e', b'p', b'=', separator, b'\n', ..] = list.text[..] {
        return Ok(separator);
    }
    match table::separators(&list.text)[..] {
        [] => Ok(if list.format == Some(Format::Tsv) { b'\t' } else { b',' }),
        [one, other, ..] if one.separator != b'\t' => {
            let one = one.separator as char;
            let other = other.separator as char;
            let message =
                format!("{}: both `{one}` and `{other}` could separate the cells", list.name);
            let escape = if other == '|' { "\\" } else { "" };
            let hint = format!("add --colsep '{escape}{other}' or --colsep '{one}'");
            Err(Error::new(message, hint).wrong_use())
        }
        [one, ..] => Ok(one.separator),
    }
}

/// Returns the rows of a list, also the empty ones.
fn rows<'a>(
    list: &'a List<'_>,
    separator: Option<u8>,
) -> Box<dyn Iterator<Item = Result<Row, Error>> + 'a> {
    if let Some(separator) = separator {
        let has_name = list.text.starts_with(&[b's', b'e', b'p', b'=', separator, b'\n']);
        let hint = "a cell with a quotation mark is written \"5\"\" disk\"; --colsep without --csv \
                    reads a table that has no quoting";
        let wrong = move |Fault { line, kind }| list.wrong(line, kind, hint);
        let rows = table::Rows::new(&list.text, separator).skip(usize::from(has_name));
        return Box::new(rows.map(move |row| row.map_err(wrong)));
    }
    let regex = list.options.column_separator.as_ref();
    let (left, right) = list.options.trim.unwrap_or((regex.is_some(), regex.is_some()));
    let cell = move |cell: &[u8]| match (left, right) {
        (true, true) => trim(cell).to_vec(),
        (true, false) => cell.trim_ascii_start().to_vec(),
        (false, true) => cell.trim_ascii_end().to_vec(),
        (false, false) => cell.to_vec(),
    };
    Box::new(list.entries().map(move |(line, entry)| {
        let cells = match regex {
            Some(regex) => regex.splitn(entry, MAX_CELLS).map(cell).collect(),
            None => vec![cell(entry)],
        };
        Ok(Row { line, cells })
    }))
}

fn text(cell: &[u8]) -> String {
    String::from_utf8_lossy(trim(cell)).into_owned()
}

impl Reader<'_> {
    fn read(self) -> Result<Table, Error> {
        let list = self.list;
        let filled = rows(list, self.separator)
            .filter(|row| !row.as_ref().is_ok_and(|row| row.filled() == 0));
        let first = filled.take(SAMPLE_ROWS).collect::<Result<Vec<Row>, Error>>()?;
        let heading = self.heading(&first)?;
        let body = &first[first
            .partition_point(|row| heading.is_some_and(|heading| row.line <= heading.line))..];
        self.check_first_row(body, heading)?;
        let width = self.width(body, heading)?;
        self.check_separator(&first)?;
        let shape = Shape {
            heading: heading.map(|heading| heading.cells.clone()),
            widths: width..=width,
            is_table: self.is_table,
            is_csv: self.separator.is_some(),
            doubts_quotes: self.separator.is_none()
                && (self.is_table || list.format == Some(Format::Csv)),
        };
        let mut table = Rows::default();
        let mut gap = None;
        let mut last = None;
        let mut skipped = None;
        for row in rows(list, self.separator) {
            let mut row = row?;
            if heading.is_some_and(|heading| row.line <= heading.line) {
                continue;
            }
            if row.filled() == 0 && (self.is_table || list.options.skips_empty) {
                gap.get_or_insert(row.line);
                continue;
            }
            skipped = skipped.or(gap);
            self.check(&row, &shape)?;
            self.fit(&mut row, &shape)?;
            table.push(&row.cells);
            last = Some(row);
            if table.count() as u64 > self.needs.max_rows {
                let name = &list.name;
                let most = self.needs.max_rows;
                let message = format!(
                    "{name} has more than {most} values, but a job has at most {MAX_CHUNKS} chunks"
                );
                let hint = "-N 100 gives each chunk 100 values; as INPUT, without `::::`, a file of \
                            any length is split into chunks";
                return Err(Error::new(message, hint).wrong_use());
            }
        }
        let last = last.ok_or_else(|| list.empty("values", "write one value per line"))?;
        self.refuse(&last, shape.doubt_of_last(&last.cells))?;
        let names: Vec<String> =
            heading.iter().flat_map(|row| &row.cells[..width]).map(|cell| text(cell)).collect();
        self.report(&table, &names);
        Ok(Table { rows: table, names, skipped: skipped.map(|line| list.place(line)) })
    }

    /// Finds the row with the names among the first rows, if the user has said that there is one.
    fn heading<'a>(&self, first: &'a [Row]) -> Result<Option<&'a Row>, Error> {
        let list = self.list;
        let found = match list.options.header {
            None | Some(Header::Lines(0)) => return Ok(None),
            Some(Header::Lines(line)) => {
                let hint = "with a list, --header N says that line N has the names";
                let missing = || list.wrong(line as usize, "there is no heading", hint);
                first.iter().find(|row| row.line as u64 == line).ok_or_else(missing)?
            }
            Some(Header::Found) if first.is_empty() => return Ok(None),
            Some(Header::Found) => self.find_heading(first)?,
        };
        self.check_encoding(found, true)?;
        Ok(Some(found))
    }

    /// Finds the heading: the row with the names that the run uses, or else the first row that is
    /// no title. A row is left out only if the rows below it show that it is a title.
    fn find_heading<'a>(&self, first: &'a [Row]) -> Result<&'a Row, Error> {
        let list = self.list;
        let used = &self.needs.names.used;
        let known =
            |at: &usize| first[*at].cells.iter().filter(|cell| used.contains(&text(cell))).count();
        let named =
            (0..first.len()).rev().max_by_key(known).filter(|at| self.is_table && known(at) > 0);
        let at = named.unwrap_or_else(|| table::title_rows(first));
        let found = &first[at];
        if at > 0 && named.is_none() && !begins_with_names(&first[at..]) {
            let title = first[0].line;
            let line = found.line;
            let hint = format!(
                "--header {title} takes it for the heading, and --header {line} line {line}; for a \
                 table of one column, add --colsep ';'"
            );
            return Err(list.wrong(
                title,
                "it has one cell, and could be a title or the heading",
                hint,
            ));
        }
        if found.cells[..found.filled()].iter().all(|cell| is_number(cell)) {
            let hint = "with --header, each list begins with its name, as in `::: seed 1 2`; if \
                        the names are numbers, write --header with the number of the line";
            return Err(list.wrong(found.line, "a heading is expected, and not numbers", hint));
        }
        let is_title = |row: &Row| row.cells.iter().filter(|cell| !cell.is_empty()).count() == 1;
        if let Some(row) = first[..at].iter().find(|row| !is_title(row) || found.filled() == 1) {
            let reason = format!("it stands above the heading in line {}", found.line);
            let hint = format!("--header {} leaves out all lines above that one", found.line);
            return Err(list.wrong(row.line, reason, hint));
        } else if at > 0 {
            let place = list.place(found.line);
            list.warn(
                format!("{place}: this is the heading, and the title above it is left out"),
                Doubt::SecondHeading.hint(),
            );
        }
        Ok(found)
    }

    /// Checks that the first row of values does not look like names, unless the user has named the line with those.
    fn check_first_row(&self, body: &[Row], heading: Option<&Row>) -> Result<(), Error> {
        let list = self.list;
        let Some(first) = body.first() else { return Ok(()) };
        let hint = "--header : takes it for the names of the columns, and --header 0 for values";
        let cells =
            body.iter().take(5).flat_map(|row| row.cells.iter().map(|cell| (row.line, text(cell))));
        let mut named = cells.filter(|(_, cell)| self.needs.names.used.contains(cell));
        match (list.options.header, named.next()) {
            (None, Some((line, name))) if !list.is_typed => {
                let reason =
                    format!("`{{{name}}}` would stay as it is, and this line be run as values");
                self.doubt(line, &reason, hint)
            }
            (None, _) if (self.is_table || !list.is_typed) && begins_with_names(body) => {
                self.doubt(first.line, "this looks like a heading or a title", hint)
            }
            (Some(Header::Found), _) if heading.is_some() && continues(body) => {
                self.refuse(first, Some(Doubt::SecondHeading))
            }
            _ => Ok(()),
        }
    }

    /// Checks that `--colsep` divides some row, if another separator would divide each.
    fn check_separator(&self, rows: &[Row]) -> Result<(), Error> {
        let list = self.list;
        let is_undivided = rows.len() > 1 && rows.iter().all(|row| row.cells.len() == 1);
        let divides = |(byte, _): &&(u8, &str)| {
            *byte != b' ' && rows.iter().all(|row| row.cells[0].contains(byte))
        };
        if list.options.column_separator.is_some()
            && is_undivided
            && let Some((_, regex)) = SEPARATORS.iter().find(divides)
        {
            let message = format!("{}: no row has the separator that --colsep names", list.name);
            return list.doubt(message, format!("--colsep '{regex}' divides them"));
        }
        Ok(())
    }

    /// Returns the number of columns. Spreadsheets add empty ones, which a CSV file does not keep.
    fn width(&self, body: &[Row], heading: Option<&Row>) -> Result<usize, Error> {
        let usual =
            most_frequent(body.iter().map(|row| row.cells.len())).map_or(1, |(width, _)| width);
        match heading {
            // A column need not have a name.
            Some(heading) => {
                let filled = body.iter().map(Row::filled).max().unwrap_or(0);
                Ok(filled.clamp(heading.filled(), heading.cells.len()))
            }
            // The columns of a later list would get other numbers.
            None if self.separator.is_none() || !self.needs.is_last => Ok(usual),
            None => rows(self.list, self.separator)
                .try_fold(self.needs.names.needed(), |most, row| Ok(most.max(row?.filled())))
                .map(|filled| filled.min(usual)),
        }
    }

    /// Checks that a row has the width of the table, and removes empty cells beyond it.
    fn fit(&self, row: &mut Row, shape: &Shape) -> Result<(), Error> {
        let width = *shape.widths.end();
        let Some(doubt) = shape.doubt_of_width(&row.cells) else {
            row.cells.truncate(width);
            return Ok(());
        };
        let cells = row.cells.len();
        let needed = self.needs.names.needed();
        let is_shifted = cells < width.min(needed) || (cells > width && needed > width);
        if shape.heading.is_none() && !shape.is_csv && !is_shifted {
            return self.doubt(row.line, &doubt.to_string(), "give all rows the same columns");
        }
        Err(self.list.wrong(row.line, &doubt, doubt.hint()))
    }

    /// Checks the cells of a row.
    fn check(&self, row: &Row, shape: &Shape) -> Result<(), Error> {
        let list = self.list;
        let line = row.line;
        self.check_encoding(row, self.needs.names.are_texts)?;
        if row.cells.len() > 1 && row.cells.iter().any(|cell| cell.contains(&b'\t')) {
            let hint = "TABs separate the values of a chunk: replace it by a space";
            return Err(list.wrong(line, "a cell contains a TAB", hint));
        }
        self.refuse(row, shape.doubt_of_cells(&row.cells))?;
        if self.is_table || list.is_typed { Ok(()) } else { self.check_line(row) }
    }

    /// Checks what a saved line without columns keeps, perhaps against the user's intention.
    fn check_line(&self, row: &Row) -> Result<(), Error> {
        let list = self.list;
        let has = |test: fn(&[u8]) -> bool| row.cells.iter().any(|cell| test(cell));
        let is_csv_file = list.format == Some(Format::Csv);
        let keeps_spaces = list.options.trim.is_none() && !list.options.null;
        let (reason, hint) = if is_csv_file
            && has(|cell| cell.contains(&b',') || cell.contains(&b';'))
        {
            ("the whole line would be one value", "--csv divides it into columns")
        } else if has(|cell| trim(cell).is_empty()) {
            ("it would be run with an empty value", "--no-run-if-empty leaves such lines out")
        } else if keeps_spaces && has(|cell| trim(cell) != cell) {
            ("the value has spaces around it", "--trim lr removes them, and --trim n keeps them")
        } else {
            return Ok(());
        };
        self.doubt(row.line, reason, hint)
    }

    /// Checks that a row of a file is UTF-8. If it `is_needed` as text, no option accepts other bytes.
    fn check_encoding(&self, row: &Row, is_needed: bool) -> Result<(), Error> {
        let list = self.list;
        if list.is_typed || list.options.null {
            return Ok(());
        }
        if row.cells.iter().any(|cell| cell.contains(&0)) {
            let hint = "--null reads values that end with zero bytes, and --encoding utf-16le or \
                        utf-16be reads UTF-16 without a mark; save UTF-32 as UTF-8";
            if is_needed {
                return Err(list.wrong(row.line, "it has a zero byte", hint));
            }
            self.doubt(row.line, "it has a zero byte", hint)?;
        }
        match Doubt::of_encoding(&row.cells) {
            Some(doubt) if is_needed => Err(list.wrong(row.line, &doubt, doubt.hint())),
            doubt => self.refuse(row, doubt),
        }
    }

    /// Refuses a row about which there is a doubt, unless the user wants the list verbatim.
    fn refuse(&self, row: &Row, doubt: Option<Doubt>) -> Result<(), Error> {
        doubt.map_or(Ok(()), |doubt| self.doubt(row.line, &doubt.to_string(), doubt.hint()))
    }

    fn doubt(&self, line: usize, reason: &str, hint: &str) -> Result<(), Error> {
        self.list.doubt(format!("{}: {reason}", self.list.place(line)), hint)
    }

    /// Says how a CSV file was read.
    fn report(&self, rows: &Rows, names: &[String]) {
        let name = &self.list.name;
        let Some(separator) = self.separator else { return };
        let between = match separator {
            _ if rows.columns() == 1 => String::new(),
            b'\t' => ", separated by TABs".to_owned(),
            _ => format!(", separated by `{}`", separator as char),
        };
        let named =
            if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
        let [height, width] = [(rows.count(), "row"), (rows.columns(), "column")]
            .map(|(n, noun)| count(n as u64, noun));
        let message =
            printable_line(&format!("essaim: {name}: {height} of {width}{between}{named}"));
        let separator = separator as char;
        let fields =
            json!({ "list": name, "rows": rows.count(), "separator": separator, "names": names });
        self.list.reporter.report(message, "table", fields);
    }
}
