//! Lists of `--csv`. They are read as those of `essaim run` are, whole and before any job starts.

use essaim_jobs::split::{self, List};
use essaim_os::file::bytes_of_name;
use essaim_run::{InputOptions, Lists};
use essaim_service::report::Reporter;

use super::options::{Options, Origin, Source, Word};
use crate::fail::Fail;

/// Byte between the cells of a row. No value has it.
pub const BETWEEN: u8 = 0;

/// Returns the names of all columns, and the rows of each source.
///
/// # Errors
/// Returns an error if a table cannot be read, or could be misread.
pub fn read(
    sources: &[Source],
    options: &Options,
    reporter: &Reporter,
) -> Result<(Vec<Word>, Vec<Vec<Word>>), Fail> {
    let input = InputOptions {
        csv: true,
        column_separator: options.column_separator.clone(),
        header: options.header,
        encoding: options.encoding,
        is_verbatim: options.is_verbatim,
        ..InputOptions::default()
    };
    let line = String::from_utf8_lossy(&options.command.join(&b' ')).into_owned();
    let mut lists = Lists::of_line(&line, &input, reporter);
    let mut names = Vec::new();
    let mut tables = Vec::new();
    for (nth, Source { origin, is_linked }) in sources.iter().enumerate() {
        let source = match origin {
            Origin::Words(words) => {
                split::Source::Values(words.iter().map(Vec::as_slice).collect())
            }
            Origin::File(path) => split::Source::File(bytes_of_name(path.as_os_str())),
        };
        let list = List { source, is_linked: nth > 0 && (*is_linked || options.links) };
        let (own, rows) = lists.read(&list, nth + 1 == sources.len())?;
        names.extend(own.into_iter().map(String::into_bytes));
        tables.push(rows.values().map(|cells| Vec::from_iter(cells).join(&BETWEEN)).collect());
    }
    Ok((names, tables))
}
