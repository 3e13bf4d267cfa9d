//! Writes the outputs of a run as one table (`--out-csv`). Each row has the values of a chunk, and
//! then the cells of one row of its output.

use std::io::Write;

use essaim_base::saved::table::{Fault, Rows};
use essaim_base::saved::text::with_line_feeds;
use essaim_node::ChunkLabels;
use essaim_service::report::Error;
use essaim_service::report::format::count;

use super::{OutputError, not_written};

type Cells = Vec<Vec<u8>>;

/// Table with the values and the results of all chunks.
pub struct Table {
    /// Names of the values of a chunk. Empty if the input has no values.
    names: Vec<String>,
    /// Separator and number of the cells in a row of an output, once there is such a row.
    shape: Option<(u8, usize)>,
    /// Values of the chunks before that row, which have printed nothing.
    waiting: Vec<Cells>,
}

impl Table {
    pub fn new(names: Vec<String>) -> Table {
        Table { names, shape: None, waiting: Vec::new() }
    }

    /// Writes the rows of an output. `heading` is empty, except for the first one of the program.
    pub fn add(
        &mut self,
        to: &mut impl Write,
        labels: &mut ChunkLabels,
        chunk: u32,
        heading: &[u8],
        output: &[u8],
    ) -> Result<(), OutputError> {
        let values = self.values(labels, chunk)?;
        let number = labels.number(chunk);
        let wrong = |reason: String| {
            let hint = "with --out-csv, the program prints rows with the same number of cells, \
                        separated by commas or TABs; --tag marks lines of any text with the values";
            OutputError::Failed(Error::new(format!("the output of chunk {number}, {reason}"), hint))
        };
        let [heading, output] = [heading, output].map(|text| with_line_feeds(text.to_vec()));
        let has_tab = heading.iter().chain(&output).any(|byte| *byte == b'\t');
        let separator =
            self.shape.map_or(if has_tab { b'\t' } else { b',' }, |(separator, _)| separator);
        let read = |text| {
            let rows = Rows::new(text, separator);
            let rows = rows.filter(|row| !row.as_ref().is_ok_and(|row| row.cells.is_empty()));
            rows.map(|row| {
                row.map_err(|Fault { line, kind }| wrong(format!("line {line}: {kind}")))
            })
        };
        let mut to = csv::Writer::from_writer(to);
        if let Some(names) = read(&heading).last() {
            self.begin(&mut to, separator, names?.cells)?;
        }
        let mut has_rows = false;
        for row in read(&output) {
            let row = row?;
            let cells = row.cells.len();
            let (_, width) = match self.shape {
                Some(shape) => shape,
                None => self.begin(&mut to, separator, numbered("result", cells))?,
            };
            if cells != width {
                let line = row.line;
                let cells = count(cells as u64, "cell");
                return Err(wrong(format!("line {line}: it has {cells}, and not {width}")));
            }
            write(&mut to, &values, &row.cells)?;
            has_rows = true;
        }
        match self.shape {
            _ if has_rows => {}
            Some((_, width)) => write(&mut to, &values, &vec![Vec::new(); width])?,
            None => self.waiting.push(values),
        }
        to.flush().map_err(not_written)
    }

    /// Completes a table, even if no chunk has printed a row.
    pub fn finish(mut self, to: &mut impl Write) -> Result<(), OutputError> {
        let mut to = csv::Writer::from_writer(to);
        if self.shape.is_none() {
            self.begin(&mut to, b',', numbered("result", 1))?;
        }
        to.flush().map_err(not_written)
    }

    /// Writes the heading, and the rows that have waited for it. Returns the shape of the outputs.
    fn begin(
        &mut self,
        to: &mut csv::Writer<impl Write>,
        separator: u8,
        results: Cells,
    ) -> Result<(u8, usize), OutputError> {
        let names: Cells = self.names.iter().map(|name| name.clone().into_bytes()).collect();
        write(to, &if names.is_empty() { numbered("input", 1) } else { names }, &results)?;
        let empty = vec![Vec::new(); results.len()];
        self.waiting.drain(..).try_for_each(|values| write(to, &values, &empty))?;
        Ok(*self.shape.insert((separator, results.len())))
    }

    /// Returns one cell for each name.
    fn values(&self, labels: &mut ChunkLabels, chunk: u32) -> Result<Cells, OutputError> {
        if self.names.is_empty() {
            return Ok(vec![labels.tag(chunk)]);
        }
        let values = labels.values(chunk).ok_or_else(|| {
            let message = "the values of the chunks are not known on this machine";
            OutputError::Failed(Error::new(message, "leave out --out-csv"))
        })?;
        let cells = values.splitn(self.names.len(), |byte| *byte == b'\t').map(<[u8]>::to_vec);
        Ok(cells.chain(std::iter::repeat(Vec::new())).take(self.names.len()).collect())
    }
}

/// Returns names for some columns: `name` for one, or else `name1`, `name2` and so on.
fn numbered(name: &str, columns: usize) -> Cells {
    let number = |nth: usize| if columns > 1 { nth.to_string() } else { String::new() };
    (1..=columns).map(|nth| format!("{name}{}", number(nth)).into_bytes()).collect()
}

/// Writes a row. A cell that a spreadsheet would take for a formula begins with an apostrophe.
fn write(
    to: &mut csv::Writer<impl Write>,
    values: &[Vec<u8>],
    results: &[Vec<u8>],
) -> Result<(), OutputError> {
    let is_number =
        |cell: &[u8]| str::from_utf8(cell).is_ok_and(|text| text.parse::<f64>().is_ok());
    let safe = |cell: &Vec<u8>| match cell.trim_ascii_start() {
        [b'=' | b'+' | b'-' | b'@', _, ..] if !is_number(cell) => [b"'", &cell[..]].concat(),
        _ => cell.clone(),
    };
    to.write_record(values.iter().chain(results).map(safe)).map_err(|error| {
        match error.into_kind() {
            csv::ErrorKind::Io(error) => not_written(error),
            other => not_written(std::io::Error::other(format!("{other:?}"))),
        }
    })
}
