//! Method for splitting the input into chunks, as requested on the command line. Options that
//! contradict one another are refused.

use std::num::NonZeroU64;
use std::ops::Range;

use essaim_base::saved::format::Format;
use essaim_jobs::OutFile;
use essaim_jobs::manifest::Arg;
use essaim_jobs::placeholder::has_placeholder;
use essaim_jobs::split::{self, Block, Items, Parameters, Records};
use essaim_service::report::{Error, Reporter};

use super::form::TextOptions;
use super::names::Names;
use super::parameters::{self, check_arguments};
use super::{braces, split_failed};
use crate::options::{Header, InputOptions, RunOptions};

/// Method for splitting the input into chunks.
#[derive(Debug)]
pub enum Method {
    /// Each value in a list becomes one chunk. With several lists, each combination of values
    /// becomes one chunk.
    Values(Parameters),
    /// Each input file is one chunk.
    PerFile,
    /// A range of integers is split into chunks, with the requested number of integers per chunk.
    Range(Range<u64>, Option<NonZeroU64>),
    /// A text is split into chunks of whole lines or records, with the requested chunk size.
    Text(TextOptions, Option<Block>),
    /// The user did not specify how to split the input. The program's own `split` function does it,
    /// if there is one. Otherwise the input is a range, or lines.
    Default {
        /// Range of integers given instead of an input file.
        range: Option<Range<u64>>,
        /// Options for a text input.
        text: TextOptions,
    },
}

impl Method {
    /// Determines from the options how to split the input into chunks. Reads the files that list
    /// values, and no other input. Names of values in the options' placeholders become numbers.
    ///
    /// # Errors
    /// Returns an error if options contradict one another, or if values cannot be read or do not
    /// fit the arguments.
    pub fn of(options: &mut RunOptions, reporter: &Reporter) -> Result<Method, Error> {
        braces::protect_shell(options);
        let method = Method::requested(options, reporter)?;
        braces::check(options, method.has_values(), reporter)?;
        Ok(method)
    }

    fn requested(options: &mut RunOptions, reporter: &Reporter) -> Result<Method, Error> {
        let RunOptions { input, args, .. } = &*options;
        let text = text_options(input, Names::used_in(options).used)?;
        if input.block.is_some() && input.lines.is_some() {
            return Err(both("--block", "--lines", "request the size of a chunk in one way"));
        }
        check_lists(input)?;
        let requested = requested(input);
        if input.values.is_some() {
            refuse_beside_values(input, &requested)?;
            return parameters::read(options, reporter).map(Method::Values);
        }
        if input.per_file {
            return per_file(input, args, &requested);
        }
        let plain = input.range_word().map(split::parse_range).transpose();
        let plain = plain.map_err(|error| split_failed(&error).wrong_use())?;
        if let Some(range) = input.range.clone().or_else(|| plain.clone()) {
            if input.range.is_some() && !input.files.is_empty() {
                let hint = "the range is the input: give one or the other";
                return Err(both("an INPUT", "--range", hint));
            }
            if let Some(other) = requested.iter().find(|name| **name != "--block") {
                let hint = "--block sets the number of integers per chunk";
                return Err(both(other, "a range of integers", hint));
            }
            return Ok(match (&input.range, input.block) {
                (None, None) => Method::Default { range: plain, text },
                _ => Method::Range(range, input.block),
            });
        }
        Ok(match input.block.map(Block::Bytes).or(input.lines.map(Block::Items)) {
            None if requested.is_empty() => Method::Default { range: None, text },
            block => Method::Text(text, block),
        })
    }

    /// True if the input is read from files or from standard input.
    #[must_use]
    pub fn reads_files(&self) -> bool {
        match self {
            Method::Values(_) | Method::Range(..) => false,
            Method::PerFile | Method::Text(..) => true,
            Method::Default { range, .. } => range.is_none(),
        }
    }

    /// True if the chunks have values or file names, which replace placeholders.
    #[must_use]
    pub fn has_values(&self) -> bool {
        matches!(self, Method::Values(_) | Method::PerFile)
    }

    /// True if the chunk size may have to be determined by a trial run.
    #[must_use]
    pub fn may_need_trial(&self) -> bool {
        matches!(self, Method::Default { .. } | Method::Text(_, None) | Method::Range(_, None))
    }

    /// Returns the maximum number of values per chunk for filling placeholders such as `{1}` in
    /// `args` and in the paths of `out_files`. Returns 0 if there are no placeholders.
    #[must_use]
    pub fn values_for(&self, args: &[String], out_files: &[OutFile]) -> u8 {
        let paths = out_files.iter().flat_map(OutFile::paths).map(Arg::as_str);
        let mut texts = args.iter().map(String::as_str).chain(paths);
        let has_any = texts.any(has_placeholder);
        match self {
            _ if !has_any => 0,
            Method::Values(parameters) => parameters.values_per_chunk() as u8,
            Method::PerFile => 1,
            Method::Range(..) | Method::Text(..) | Method::Default { .. } => 0,
        }
    }
}

/// Checks that `--files-from` is the only input, and that there are lists for the options that
/// apply to lists.
fn check_lists(input: &InputOptions) -> Result<(), Error> {
    let is_listed = input.files_from.is_some();
    if is_listed && !input.files.is_empty() {
        return Err(both("an INPUT", "--files-from", "write the names of all files into the list"));
    }
    if is_listed && input.range.is_some() {
        return Err(both("--range", "--files-from", "the input is either a range or files"));
    }
    let for_values = [
        ("--colsep", input.column_separator.is_some()),
        ("--max-args", input.values_per_chunk.is_some()),
        ("--no-run-if-empty", input.skips_empty),
        ("--trim", input.trim.is_some() && !is_listed),
    ];
    if let Some((option, _)) = for_values.iter().find(|(_, is_given)| *is_given)
        && input.values.is_none()
    {
        let hint = "write values after `:::`, or the name of a list after `::::`; `:::: -` reads \
                    the values from standard input";
        let hint = match *option {
            "--max-args" => format!("--lines N gives each chunk N lines of a text; or {hint}"),
            _ => hint.to_owned(),
        };
        return Err(Error::new(format!("there is {option}, but no value"), hint).wrong_use());
    }
    let mut words = input.values.iter().flatten();
    let has_value_file = words.any(|word| word == "::::" || word == "::::+");
    if input.null && !is_listed && !has_value_file {
        let hint = "--null applies to --files-from and `::::`; to split the input itself, use \
                    --delimiter";
        return Err(Error::new("there is --null, but no list", hint).wrong_use());
    }
    if input.null && input.csv {
        return Err(both("--null", "--csv", "the rows of a CSV file end with line ends"));
    }
    if input.encoding.is_some() && !is_listed && input.values.is_none() {
        let hint = "--encoding applies to --files-from and `::::`; the program gets the bytes of \
                    INPUT unchanged, and `iconv` converts them";
        return Err(Error::new("there is --encoding, but no list", hint).wrong_use());
    }
    Ok(())
}

/// Returns the names of the given options that set a chunk size or a kind of record.
fn requested(input: &InputOptions) -> Vec<&'static str> {
    let is_text = input.values.is_none();
    given([
        ("--block", input.block.is_some()),
        ("--lines", input.lines.is_some()),
        ("--records", input.record_bytes.is_some()),
        ("--delimiter", input.delimiter.is_some()),
        ("--recstart", input.record_start.is_some()),
        ("--recend", input.record_end.is_some()),
        ("--format", input.format.is_some_and(|format| format != Format::Raw)),
        ("--header", is_text && input.header.and_then(Header::lines).is_some()),
        ("--csv", is_text && input.csv),
    ])
}

/// Checks that value lists are not combined with options for other kinds of input.
fn refuse_beside_values(input: &InputOptions, requested: &[&str]) -> Result<(), Error> {
    let mut names = input.files.iter().filter_map(|name| name.to_str());
    if let Some(placeholder) = names.find(|name| has_placeholder(name)) {
        let message = format!("`{placeholder}` is no INPUT, but an argument of the program");
        let hint = "the program's own arguments go after `--`, as in `-- --seed {} ::: 1 2 3`";
        return Err(Error::new(message, hint).wrong_use());
    }
    if !input.files.is_empty() {
        let hint = "each value is one chunk; the program's own arguments go after `--`";
        return Err(both("an INPUT", "`:::` parameters", hint));
    }
    let others = [
        (input.files_from.is_some(), "--files-from"),
        (input.range.is_some(), "--range"),
        (input.per_file, "--per-file"),
        (!requested.is_empty(), requested.first().copied().unwrap_or_default()),
    ];
    match others.into_iter().find(|(is_given, _)| *is_given) {
        Some((_, "--format")) => {
            Err(both("--format", "`:::` parameters", "--csv reads a table after `::::`"))
        }
        Some((_, other)) => {
            let hint = "each value is one chunk: give one or the other";
            Err(both(other, "`:::` parameters", hint))
        }
        None => Ok(()),
    }
}

/// Returns the options for a text input.
fn text_options(input: &InputOptions, braced: Vec<String>) -> Result<TextOptions, Error> {
    let InputOptions { record_bytes, delimiter, record_start, record_end, format, .. } = input;
    let ways = [
        ("--records", record_bytes.is_some()),
        ("--delimiter", delimiter.is_some()),
        ("--recstart", record_start.is_some()),
        ("--recend", record_end.is_some() && record_start.is_none()),
        ("--format", format.is_some_and(|format| format != Format::Raw)),
        ("--csv", input.csv && input.values.is_none()),
    ];
    if let [one, other, ..] = given(ways)[..] {
        return Err(both(one, other, "say in one way where a record ends"));
    }
    let records = match (record_start.clone(), record_end.clone().or_else(|| delimiter.clone())) {
        (Some(start), end) => Some(Records::Between { end: end.unwrap_or(vec![b'\n']), start }),
        (None, Some(end)) if end.is_empty() => {
            let hint = "add --recstart, or write the bytes that end a record";
            return Err(Error::new("--recend is empty", hint).wrong_use());
        }
        (None, end) => {
            end.map(Items::Delimited).or(record_bytes.map(Items::Fixed)).map(Records::Items)
        }
    };
    let format = if input.csv { Some(Format::Csv) } else { *format };
    Ok(TextOptions {
        records,
        format,
        header: input.header,
        braced,
        is_verbatim: input.is_verbatim,
    })
}

/// Returns the names of the options that are given.
fn given<const N: usize>(options: [(&'static str, bool); N]) -> Vec<&'static str> {
    options.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect()
}

fn both(one: &str, other: &str, hint: &str) -> Error {
    Error::new(format!("there are both {one} and {other}"), hint).wrong_use()
}

fn per_file(input: &InputOptions, args: &[String], requested: &[&str]) -> Result<Method, Error> {
    let other = if input.range.is_some() { Some("--range") } else { requested.first().copied() };
    if let Some(other) = other {
        return Err(both(
            other,
            "--per-file",
            "with --per-file each file is one chunk, whatever it contains",
        ));
    }
    // The names of the files may not be known yet.
    check_arguments(args, 1, b"", 0)?;
    Ok(Method::PerFile)
}
