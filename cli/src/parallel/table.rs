//! List with a heading (`--header`), whose rows are checked as they arrive. The checks are those of `essaim run`.

use std::path::Path;

use essaim_base::saved::doubt::{Doubt, Shape};
use essaim_base::saved::heading::continues;
use essaim_base::saved::table::{Row, filled};

use super::options::Word;
use crate::fail::Fail;

/// Lines of a list, which end after an error.
type Lines = Box<dyn Iterator<Item = Result<Word, Fail>> + Send>;

/// Saved list with a heading.
pub struct Table<'a> {
    /// File of the list, or `-` for standard input.
    pub path: &'a Path,
    /// Number of the line with the names, counted from 1. Empty lines may follow before them.
    pub heading_line: usize,
    /// True if the list is linked to another one, so that no row can be left out.
    pub is_linked: bool,
}

fn is_empty(cells: &[Word]) -> bool {
    cells.iter().all(|cell| cell.trim_ascii().is_empty())
}

fn refusal(place: &str, problem: &str, hint: &str) -> Fail {
    Fail::new(format!("{place}{problem}"), format!("{hint}; --verbatim runs each line as it is"))
}

fn doubted(place: &str, doubt: &Doubt) -> Fail {
    let hint = match doubt {
        // Only --csv goes with --encoding.
        Doubt::NotUtf8 => "`iconv -f windows-1252 -t utf-8` converts it",
        _ => doubt.hint(),
    };
    refusal(place, &format!(": {doubt}"), hint)
}

impl Table<'_> {
    /// Returns the names in the heading, and the lines below it except for empty ones. `columns` divides a line.
    ///
    /// # Errors
    /// Returns an error that names the first doubtful line of a file. That of a pipe is in the stream.
    pub fn read(
        &self,
        lines: Lines,
        columns: impl Fn(&Word) -> Vec<Word> + Send + 'static,
    ) -> Result<(Vec<Word>, Lines), Fail> {
        let Table { path, heading_line, is_linked } = *self;
        let mut rows = (1..)
            .zip(lines)
            .skip(heading_line - 1)
            .map(move |(line, text)| text.map(|text| (Row { line, cells: columns(&text) }, text)))
            .filter(move |row| {
                is_linked || !row.as_ref().is_ok_and(|(row, _)| is_empty(&row.cells))
            })
            .peekable();
        let names = rows.next().transpose()?.map(|(row, _)| row.cells).unwrap_or_default();
        let shape = Shape {
            heading: Some(names.clone()),
            widths: filled(&names)..=names.len(),
            is_table: names.len() > 1,
            is_csv: false,
            doubts_quotes: true,
        };
        let name = if path == Path::new("-") {
            "standard input".into()
        } else {
            path.display().to_string()
        };
        let place = move |row: &Row| format!("{name}, line {}", row.line);
        let place_of_first = place.clone();
        let checked = std::iter::from_fn(move || {
            Some(rows.next()?.and_then(|(row, text)| {
                if is_empty(&row.cells) {
                    let problem = " is empty, and linked to another list";
                    return Err(refusal(&place(&row), problem, "delete the line"));
                }
                let doubt = shape
                    .doubt_of_cells(&row.cells)
                    .or_else(|| shape.doubt_of_width(&row.cells))
                    .or_else(|| Doubt::of_encoding(&row.cells))
                    // A row of a pipe runs when it arrives, so only one that looks like a sum waits for the next.
                    .or_else(|| shape.doubt_of_last(&row.cells).filter(|_| rows.peek().is_none()));
                match doubt {
                    Some(doubt) => Err(doubted(&place(&row), &doubt)),
                    None => Ok((row, text)),
                }
            }))
        });
        if !path.is_file() {
            return Ok((names, Box::new(checked.map(|row| Ok(row?.1)))));
        }
        // No job starts before all rows of a file are checked.
        let (rows, all): (Vec<Row>, Vec<Word>) = checked.collect::<Result<_, _>>()?;
        if names.len() > 1 && continues(&rows) {
            return Err(doubted(&place_of_first(&rows[0]), &Doubt::SecondHeading));
        }
        Ok((names, Box::new(all.into_iter().map(Ok))))
    }
}
