//! Rows of a table as spreadsheets save it (CSV), and the recognition of its separator.

use std::collections::BTreeMap;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder, Terminator};

use super::text::{trim, with_line_feeds};

/// Separators of cells, in the order of preference.
const SEPARATORS: [u8; 4] = *b"\t,;|";
/// Number of rows that show the separator of a table.
const SAMPLE_ROWS: usize = 200;
/// Maximum number of cells in a row: that of a spreadsheet.
pub const MAX_CELLS: usize = 1 << 14;
/// First cells of a row that sums up the others, in lower case.
const TOTALS: [&str; 7] = ["total", "totals", "grand total", "sum", "subtotal", "summe", "gesamt"];

/// Row of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Number of the line on which the row begins, counted from 1.
    pub line: usize,
    pub cells: Vec<Vec<u8>>,
}

impl Row {
    /// Returns the number of cells up to the last one that is not empty.
    #[must_use]
    pub fn filled(&self) -> usize {
        filled(&self.cells)
    }
}

/// Returns the number of cells up to the last one that is not empty.
#[must_use]
pub fn filled(cells: &[Vec<u8>]) -> usize {
    cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
}

/// Row that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Number of the line on which the wrong cell begins.
    pub line: usize,
    pub kind: FaultKind,
}

/// Reason why a row cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FaultKind {
    #[error("a quotation mark is not closed")]
    Unclosed,
    #[error("a cell goes on after its closing quotation mark")]
    AfterQuote,
    #[error("a row has more than {MAX_CELLS} cells")]
    TooWide,
}

/// Iterator over the rows of a table. Spaces around a cell are removed, unless they are quoted. An
/// empty line is a row without cells. The iterator ends after a fault.
#[derive(Debug)]
pub struct Rows<'a> {
    rest: &'a [u8],
    line: usize,
    separator: u8,
    reader: Reader,
}

impl<'a> Rows<'a> {
    /// Reads a text whose lines end with `\n`.
    #[must_use]
    pub fn new(text: &'a [u8], separator: u8) -> Rows<'a> {
        let mut builder = ReaderBuilder::new();
        let reader = builder.delimiter(separator).terminator(Terminator::Any(b'\n')).build();
        Rows { rest: text, line: 1, separator, reader }
    }

    fn skip_spaces(&mut self) {
        let is_space = |byte: &&u8| matches!(byte, b' ' | b'\t') && **byte != self.separator;
        self.rest = &self.rest[self.rest.iter().take_while(is_space).count()..];
    }

    /// Reads a cell, and returns true with the last one of a row.
    fn cell(&mut self) -> Result<(Vec<u8>, bool), FaultKind> {
        let all = self.rest;
        let mut cell = Vec::new();
        let mut piece = [0; 256];
        let (is_last, has_end) = loop {
            let (result, read, written) = self.reader.read_field(self.rest, &mut piece);
            self.rest = &self.rest[read..];
            cell.extend_from_slice(&piece[..written]);
            match result {
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end } => break (record_end, read > 0),
                ReadFieldResult::End => break (true, false),
            }
        };
        let read = &all[..all.len() - self.rest.len()];
        let raw = &read[..read.len() - usize::from(has_end)];
        let cell = match raw.trim_ascii_end().strip_prefix(b"\"") {
            None => trim(&cell).to_vec(),
            Some(quoted) => {
                check_quotes(quoted)?;
                cell.truncate(cell.len() - (raw.len() - 1 - quoted.len()));
                cell
            }
        };
        self.line += memchr::memchr_iter(b'\n', read).count();
        Ok((cell, is_last))
    }

    fn row(&mut self) -> Result<Row, FaultKind> {
        let mut row = Row { line: self.line, cells: Vec::new() };
        self.skip_spaces();
        if let [] | [b'\n', ..] = self.rest {
            self.rest = self.rest.get(1..).unwrap_or_default();
            self.line += 1;
            return Ok(row);
        }
        while row.cells.len() < MAX_CELLS {
            let (cell, is_last) = self.cell()?;
            row.cells.push(cell);
            if is_last {
                return Ok(row);
            }
            self.skip_spaces();
        }
        Err(FaultKind::TooWide)
    }
}

/// Checks the bytes of a cell behind its opening quotation mark.
fn check_quotes(mut rest: &[u8]) -> Result<(), FaultKind> {
    loop {
        rest = match &rest[memchr::memchr(b'"', rest).ok_or(FaultKind::Unclosed)? + 1..] {
            [] => return Ok(()),
            [b'"', rest @ ..] => rest,
            _ => return Err(FaultKind::AfterQuote),
        };
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row, Fault>;

    fn next(&mut self) -> Option<Result<Row, Fault>> {
        let row = (!self.rest.is_empty()).then(|| self.row())?;
        Some(row.map_err(|kind| {
            self.rest = &[];
            Fault { line: self.line, kind }
        }))
    }
}

/// True if a cell is a number, also one with a decimal comma.
#[must_use]
pub fn is_number(cell: &[u8]) -> bool {
    let text = String::from_utf8_lossy(trim(cell)).replace(',', ".");
    cell.iter().any(u8::is_ascii_digit) && text.parse::<f64>().is_ok()
}

/// True if a cell is a number with a comma, which most programs misread.
pub fn has_decimal_comma(cell: &[u8]) -> bool {
    cell.contains(&b',') && is_number(cell)
}

/// True if a row is labelled as the sum of the others.
pub fn is_total(cells: &[Vec<u8>]) -> bool {
    let label = cells.iter().map(|cell| trim(cell)).find(|cell| !cell.is_empty());
    let label = String::from_utf8_lossy(label.unwrap_or_default()).to_lowercase();
    TOTALS.contains(&label.trim_end_matches(':'))
}

/// True if the first of some rows has no number, although a column has only numbers below it. The
/// second row does not count if there are more: it can be the heading below a title.
#[must_use]
pub fn begins_with_names(rows: &[Row]) -> bool {
    let [first, _, ..] = rows else { return false };
    let below = &rows[2.min(rows.len() - 1)..];
    let has_numbers = |column| {
        below.iter().all(|row| row.cells.get(column).is_some_and(|cell: &Vec<u8>| is_number(cell)))
    };
    !first.cells.iter().any(|cell| is_number(cell))
        && (0..below.last().map_or(0, |row| row.cells.len())).any(has_numbers)
}

/// Returns the number of first rows with only one cell, if most rows have more.
#[must_use]
pub fn title_rows(rows: &[Row]) -> usize {
    let is_wide = most_frequent(rows.iter().map(Row::filled)).is_some_and(|(cells, _)| cells > 1);
    rows.iter().take_while(|row| is_wide && row.filled() == 1).count()
}

/// Returns the first rows of a table that begins with `start`, without empty ones.
#[must_use]
pub fn first_rows(start: &[u8]) -> Vec<Row> {
    let text = with_line_feeds(start.to_vec());
    let rows = Rows::new(&text, separators(&text).first().map_or(b',', |fit| fit.separator));
    rows.flatten().filter(|row| row.filled() > 0).take(10).collect()
}

/// True if a text that goes on has no second row yet, and its first one has a separator or an open
/// quotation mark.
pub fn may_begin(text: &[u8]) -> bool {
    let whole = &text[..memchr::memrchr(b'\n', text).map_or(0, |end| end + 1)];
    SEPARATORS.into_iter().any(|separator| {
        let is_open = |fault: &Fault| fault.kind == FaultKind::Unclosed;
        match &Rows::new(whole, separator).take(2).collect::<Vec<_>>()[..] {
            [Err(fault)] => is_open(fault),
            [Ok(row)] => row.cells.len() > 1,
            [Ok(row), Err(fault)] => row.cells.len() > 1 && is_open(fault),
            _ => false,
        }
    })
}

/// Returns the most frequent number, the highest of several, and how often it occurs.
pub fn most_frequent(numbers: impl Iterator<Item = usize>) -> Option<(usize, usize)> {
    let mut counts = BTreeMap::new();
    numbers.for_each(|number| *counts.entry(number).or_insert(0) += 1);
    counts.into_iter().max_by_key(|(_, count)| *count)
}

/// Measure of how well a separator divides the first rows of a text.
#[derive(Clone, Copy, Debug)]
pub struct Fit {
    pub separator: u8,
    /// Number of rows that have the same number of cells, which is at least two.
    pub alike: usize,
    /// Number of rows that were read, without empty lines.
    pub rows: usize,
    /// Fault that has ended the reading.
    pub fault: Option<FaultKind>,
}

impl Fit {
    /// Measures a separator. Also returns true if it shows a quoted cell with several lines, and no wrong one.
    fn of(text: &[u8], separator: u8) -> (Fit, bool) {
        let mut fault = None;
        let mut widths = Vec::new();
        let mut joins_lines = false;
        let is_empty =
            |row: &Result<Row, Fault>| row.as_ref().is_ok_and(|row| row.cells.is_empty());
        for row in Rows::new(text, separator).filter(|row| !is_empty(row)).take(SAMPLE_ROWS) {
            match row {
                Ok(row) => {
                    widths.push(row.cells.len());
                    joins_lines |= row.cells.iter().any(|cell| cell.contains(&b'\n'));
                }
                Err(wrong) => fault = Some(wrong.kind),
            }
        }
        let alike = most_frequent(widths.iter().copied().filter(|cells| *cells > 1));
        let alike = alike.map_or(0, |(_, count)| count);
        let fit = Fit { separator, alike, rows: widths.len(), fault };
        (fit, joins_lines && fit.is_sound())
    }

    /// True if no cell is wrong. A sample can end inside one.
    pub(super) fn is_sound(&self) -> bool {
        self.fault.is_none_or(|fault| fault == FaultKind::Unclosed)
    }
}

/// True if the first rows of a text are quoted as those of a table are, and a cell has several lines.
pub(super) fn has_cell_over_lines(text: &[u8]) -> bool {
    SEPARATORS.into_iter().any(|separator| Fit::of(text, separator).1)
}

/// Returns the separators that divide most rows of a text alike. Several are equally good.
#[must_use]
pub fn separators(text: &[u8]) -> Vec<Fit> {
    let present = SEPARATORS.into_iter().filter(|separator| text.contains(separator));
    let (joining, others): (Vec<_>, Vec<_>) = present
        .map(|separator| Fit::of(text, separator))
        .filter(|(fit, _)| fit.alike > 0 && 2 * fit.alike >= fit.rows)
        .partition(|(_, joins_lines)| *joins_lines);
    // A wrong separator takes the lines of a quoted cell for rows, and they can outnumber the real ones.
    let likely = if joining.is_empty() { others } else { joining };
    let mut fits: Vec<Fit> = likely.into_iter().map(|(fit, _)| fit).collect();
    let best = fits.iter().map(|fit| fit.alike).max();
    fits.retain(|fit| Some(fit.alike) == best);
    fits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<(usize, String)>, Fault> {
        let shown = |row: Row| (row.line, String::from_utf8(row.cells.join(&b'|')).unwrap());
        Rows::new(text.as_bytes(), b',').map(|row| row.map(shown)).collect()
    }

    #[test]
    fn only_quoted_spaces_separators_and_line_ends_belong_to_a_cell() {
        let rows = read(" a , \"b, \"\"c\"\" \" ,5\"\n\n\"d\ne\",,\nf,").unwrap();
        let expected = [(1, "a|b, \"c\" |5\""), (2, ""), (3, "d\ne||"), (5, "f|")];
        assert_eq!(rows, expected.map(|(line, cells)| (line, cells.to_owned())));
    }

    #[test]
    fn a_wrong_quotation_mark_names_its_line() {
        assert_eq!(read("a\nb,\"c\nd\n"), Err(Fault { line: 2, kind: FaultKind::Unclosed }));
        assert_eq!(read("a\n\"b\"\"\n"), Err(Fault { line: 2, kind: FaultKind::Unclosed }));
        assert_eq!(read("\"a\"b\"c\""), Err(Fault { line: 1, kind: FaultKind::AfterQuote }));
    }

    #[test]
    fn a_heading_shows_that_commas_are_decimal() {
        let found = |text: &str| -> Vec<u8> {
            separators(text.as_bytes()).iter().map(|fit| fit.separator).collect()
        };
        assert_eq!(found("a;b\n1,5;2\n2,5;3\n"), b";");
        assert_eq!(found("1,5;2\n2,5;3\n"), b",;");
        assert_eq!(found("a\nb\nc;d\n"), b"");
    }
}
