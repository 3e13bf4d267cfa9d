//! Reads all lists of values of a run, and checks that each chunk's values fit the arguments.

use std::num::NonZeroU64;

use essaim_jobs::placeholder::{PlaceholderError, has_placeholder, replace_placeholders};
use essaim_jobs::split::{self, MAX_CHUNKS, Parameters, Rows, Source};
use essaim_jobs::{bounds, printable_line};
use essaim_os::file::name_of_bytes;
use essaim_service::report::format::count;
use essaim_service::report::{Error, Reporter};

use super::lists::{List, Needs};
use super::names::Names;
use super::{split_failed, tables};
use crate::options::{InputOptions, RunOptions};

/// Reader of the lists of one command line, in their order.
#[derive(Debug)]
pub struct Lists<'a> {
    options: &'a InputOptions,
    reporter: &'a Reporter,
    names: Names,
    /// Number of rows beyond which a list is too long.
    max_rows: u64,
    /// Number of the lists that have been read.
    count: usize,
    /// Number of rows in the latest list, and the first line that it has left out.
    before: usize,
    skipped: Option<String>,
}

impl<'a> Lists<'a> {
    /// Creates a reader for the lists of a `line` for a shell.
    #[must_use]
    pub fn of_line(line: &str, options: &'a InputOptions, reporter: &'a Reporter) -> Lists<'a> {
        Lists::new(Names::used_in_line(line), u64::MAX, options, reporter)
    }

    fn new(
        names: Names,
        max_rows: u64,
        options: &'a InputOptions,
        reporter: &'a Reporter,
    ) -> Lists<'a> {
        Lists { options, reporter, names, max_rows, count: 0, before: 0, skipped: None }
    }

    /// Reads the next list, and returns the names of its columns with its rows. It `is_last` if no other one follows.
    ///
    /// # Errors
    /// Returns an error if the list cannot be read, or could be misread.
    pub fn read(
        &mut self,
        split::List { source, is_linked }: &split::List<&[u8]>,
        is_last: bool,
    ) -> Result<(Vec<String>, Rows), Error> {
        let Lists { options, reporter, max_rows, before, .. } = *self;
        self.count += 1;
        let list = match source {
            Source::Values(values) => List::typed(self.count, values, options, reporter),
            Source::File(name) => List::of_values(&name_of_bytes(name), options, reporter)?,
        };
        let table = tables::read(&list, &Needs { names: &self.names, max_rows, is_last })?;
        let rows = table.rows.count();
        if *is_linked && self.count > 1 {
            if let Some(place) = self.skipped.as_ref().or(table.skipped.as_ref()) {
                let hint = "the rows behind it would be linked to the wrong ones: delete the line";
                return Err(Error::new(format!("{place} is empty"), hint).wrong_use());
            }
            if rows != before {
                let name = &list.name;
                let rows = count(rows as u64, "value");
                let message = format!("{name} has {rows}, and is linked to a list with {before}");
                list.doubt(
                    message,
                    "the rest of the longer list would be left out: make them equal",
                )?;
            }
        }
        self.before = if *is_linked { before.min(rows) } else { rows };
        self.skipped = table.skipped;
        self.names.add(table.names.clone(), table.rows.columns());
        Ok((table.names, table.rows))
    }
}

/// Returns the values of all lists (`::: 1 2 3`) of a run. Replaces the names of values in the
/// run's placeholders by numbers, and gives the names to its output.
///
/// # Errors
/// Returns an error if a list cannot be read, or if values do not fit the arguments.
pub fn read(options: &mut RunOptions, reporter: &Reporter) -> Result<Parameters, Error> {
    let wrong = |error| split_failed(&error).wrong_use();
    let input = &options.input;
    let per_chunk = input.values_per_chunk.map_or(1, NonZeroU64::get);
    let mut parameters = Parameters::new(per_chunk);
    let words = input.values.iter().flatten().map(|word| word.as_encoded_bytes());
    let all = split::parameter_lists(words).map_err(wrong)?;
    let max_rows = u64::from(MAX_CHUNKS).saturating_mul(per_chunk.min(u8::MAX.into()));
    let mut lists = Lists::new(Names::used_in(options), max_rows, input, reporter);
    for (nth, list) in all.iter().enumerate() {
        let (_, rows) = lists.read(list, nth + 1 == all.len())?;
        parameters.add_rows(rows, list.is_linked).map_err(wrong)?;
    }
    let names = lists.names;
    if per_chunk > 1 && options.output.csv {
        let message = "there are both --max-args and --out-csv";
        return Err(Error::new(message, "a row of the table has one row of values").wrong_use());
    }
    names.replace_in(options)?;
    options.output.value_names = names.into_columns();
    check(&parameters, &options.args)?;
    Ok(parameters)
}

/// Checks that the values of each chunk fit the placeholders in `args`.
fn check(parameters: &Parameters, args: &[String]) -> Result<(), Error> {
    let count = parameters.values_per_chunk();
    let Ok(most) = u8::try_from(count) else {
        let message = format!("a chunk has {count} values, and at most 255 are allowed");
        return Err(Error::new(message, "use fewer lists or columns, or a smaller -N").wrong_use());
    };
    let inputs = parameters.inputs().map_err(|error| split_failed(&error).wrong_use())?;
    for (chunk, input) in (0..).zip(inputs) {
        if input.len() > bounds::VALUES_BYTES {
            let len = input.len();
            let most = bounds::VALUES_BYTES;
            let message =
                format!("the values of a chunk have {len} bytes, and at most {most} are allowed");
            let hint = "put long values into files, and use --per-file";
            return Err(Error::new(message, hint).wrong_use());
        }
        check_arguments(args, most, &input, chunk)?;
    }
    Ok(())
}

/// Checks that the values of a chunk fit the placeholders in the program's arguments. `values` is
/// the maximum number of values per chunk.
pub fn check_arguments(args: &[String], values: u8, input: &[u8], chunk: u32) -> Result<(), Error> {
    if !args.iter().any(|arg| has_placeholder(arg)) {
        return Ok(());
    }
    let refused = |error: PlaceholderError| {
        if !matches!(error, PlaceholderError::NoValue { values: 1, .. }) || input.is_empty() {
            return Error::new(&error, error.hint()).wrong_use();
        }
        let value = printable_line(&bounds::cut(String::from_utf8_lossy(input).into(), 60));
        let found = tables::SEPARATORS.iter().find(|(byte, _)| input.contains(byte));
        let columns =
            found.map_or_else(String::new, |(_, regex)| format!("--colsep '{regex}' divides it; "));
        let hint = format!("{columns}--csv reads a table with columns\n{}", error.hint());
        Error::new(format!("{error}, such as `{value}`"), hint).wrong_use()
    };
    replace_placeholders(args, values, input, chunk).map(drop).map_err(refused)
}
