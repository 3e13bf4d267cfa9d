//! List with a heading (`--header`). A row that a command could misread is refused.

use essaim_base::saved::table::has_decimal_comma;

use super::options::{Word, shown};
use crate::fail::Fail;

/// Heading of a list, to which its rows must fit.
pub struct Table {
    /// Name of the list in messages.
    pub name: String,
    pub names: Vec<Word>,
}

/// Returns the number of the cells up to the last one that is not empty.
pub fn filled(cells: &[Word]) -> usize {
    cells.iter().rposition(|cell| !cell.trim_ascii().is_empty()).map_or(0, |last| last + 1)
}

fn has_quotes(cells: &[Word]) -> bool {
    cells.iter().any(|cell| cell.starts_with(b"\""))
}

impl Table {
    /// Checks the cells in a line of the list, which `is_sum` of the others if it is the last, and labelled so.
    ///
    /// # Errors
    /// Returns an error that names the line if they may not be meant as they would be run.
    pub fn check(&self, line: usize, cells: &[Word], is_sum: bool) -> Result<(), Fail> {
        let width = self.names.len();
        let (reason, hint) = if has_quotes(cells) {
            let reason = "quotation marks would stay in the values, and protect no separator";
            (reason.to_owned(), "--csv reads cells between quotation marks")
        } else if cells.len() < filled(&self.names) || filled(cells) > width {
            let reason = format!("the heading has {width} columns, and this line {}", cells.len());
            (reason, "--colsep names the separator, and --header N the line with the names")
        } else if cells == self.names {
            ("the heading is repeated".to_owned(), "delete the line")
        } else if is_sum && width > 1 {
            ("it looks like a sum".to_owned(), "delete the line")
        } else if let Some(cell) = cells.iter().find(|cell| width > 1 && has_decimal_comma(cell)) {
            let reason = format!("the command would get the number {} with its comma", shown(cell));
            (reason, "save the table with decimal points")
        } else if cells.iter().any(|cell| str::from_utf8(cell).is_err()) {
            ("it is not UTF-8".to_owned(), "`iconv -f windows-1252 -t utf-8` converts it")
        } else {
            return Ok(());
        };
        let message = format!("{}, line {line}: {reason}", self.name);
        Err(Fail::new(message, format!("{hint}; --verbatim runs each line as it is")))
    }
}
