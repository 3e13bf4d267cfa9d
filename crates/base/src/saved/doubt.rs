//! Checks of the rows of a list, for what a program could misread. The readers of lists decide
//! whether a doubt is an error, and name its line.

use std::ops::RangeInclusive;

use super::table::{filled, has_decimal_comma, is_total};
use super::text::trim;

/// Reason why a row may not be meant as it would be run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error("it is not UTF-8")]
    NotUtf8,
    #[error("the heading is repeated")]
    RepeatedHeading,
    #[error("this looks like the heading, too")]
    SecondHeading,
    #[error("quotation marks would stay in the values, and protect no separator")]
    Quotes,
    #[error("the program would get the number {0} with its comma")]
    DecimalComma(String),
    #[error("it looks like a sum")]
    Sum,
    /// The row has too few or too many cells.
    #[error("{}", misfit(*cells, *width, *has_heading))]
    Width { cells: usize, width: usize, has_heading: bool, is_csv: bool },
}

fn misfit(cells: usize, width: usize, has_heading: bool) -> String {
    let columns = |count| format!("{count} column{}", if count == 1 { "" } else { "s" });
    if has_heading {
        format!("the heading has {}, and this line {cells}", columns(width))
    } else {
        format!("it has {}, but most rows have {width}", columns(cells))
    }
}

impl Doubt {
    /// Returns a hint on how the user can remove the doubt.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Doubt::NotUtf8 => "for a file from Windows or Excel, add --encoding windows-1252",
            Doubt::RepeatedHeading | Doubt::Sum => "delete the line if it has no values",
            Doubt::SecondHeading => "--header N says which line has the names",
            Doubt::Quotes => "--csv reads cells between quotation marks",
            Doubt::DecimalComma(_) => "save the table with decimal points",
            Doubt::Width { cells, width, .. } if cells < width => {
                "add the missing separators; if the line is a title, --header N says which line \
                 has the names"
            }
            Doubt::Width { is_csv: true, .. } => {
                "put a cell that contains the separator between quotation marks; --colsep names \
                 the separator, and --header N the line with the names"
            }
            Doubt::Width { .. } => {
                "--csv reads cells between quotation marks; --colsep names the separator, and \
                 --header N says which line has the names"
            }
        }
    }

    /// Returns the doubt about cells that are not all UTF-8.
    #[must_use]
    pub fn of_encoding(cells: &[Vec<u8>]) -> Option<Doubt> {
        cells.iter().any(|cell| str::from_utf8(cell).is_err()).then_some(Doubt::NotUtf8)
    }
}

/// Form of a list, to which each row must fit.
#[derive(Clone, Debug)]
pub struct Shape {
    /// Cells of the heading, if the list has one.
    pub heading: Option<Vec<Vec<u8>>>,
    /// Numbers of cells that a row may have. Further ones must be empty.
    pub widths: RangeInclusive<usize>,
    /// True if the list has columns.
    pub is_table: bool,
    /// True if the list has been read as CSV.
    pub is_csv: bool,
    /// True if a quotation mark at the beginning of a cell has stayed, but may be meant as quoting.
    pub doubts_quotes: bool,
}

impl Shape {
    /// Returns the doubt about the contents of a row, if there is one.
    #[must_use]
    pub fn doubt_of_cells(&self, cells: &[Vec<u8>]) -> Option<Doubt> {
        if self.heading.as_deref() == Some(cells) {
            return Some(Doubt::RepeatedHeading);
        }
        if self.doubts_quotes && cells.iter().any(|cell| cell.starts_with(b"\"")) {
            return Some(Doubt::Quotes);
        }
        let number = cells.iter().find(|cell| self.is_table && has_decimal_comma(cell))?;
        Some(Doubt::DecimalComma(String::from_utf8_lossy(trim(number)).into_owned()))
    }

    /// Returns the doubt about a row with too few or too many cells.
    #[must_use]
    pub fn doubt_of_width(&self, cells: &[Vec<u8>]) -> Option<Doubt> {
        let width = *self.widths.end();
        let has_heading = self.heading.is_some();
        // Without either, nothing says that empty cells are padding, and not values.
        let counted = if has_heading || self.is_csv { filled(cells) } else { cells.len() };
        let doubt = Doubt::Width { cells: cells.len(), width, has_heading, is_csv: self.is_csv };
        (cells.len() < *self.widths.start() || counted > width).then_some(doubt)
    }

    /// Returns the doubt about a row that holds if no other row follows it.
    #[must_use]
    pub fn doubt_of_last(&self, cells: &[Vec<u8>]) -> Option<Doubt> {
        (self.is_table && is_total(cells)).then_some(Doubt::Sum)
    }
}
