//! Method for splitting the input into chunks, as requested on the command line. Options that
//! contradict one another are refused.

use std::ffi::OsString;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::Path;

use essaim_jobs::manifest::Arg;
use essaim_jobs::placeholder::{PlaceholderError, has_placeholder, replace_placeholders};
use essaim_jobs::split::{self, Block, Items, List, Parameters, Source};
use essaim_jobs::{OutFile, bounds};
use essaim_os::file::name_of_bytes;

use super::{lists, split_failed};
use crate::report::Error;
use crate::run::options::InputOptions;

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
    Text(Items, Option<Block>),
    /// The user did not specify how to split the input. The program's own `split` function does it,
    /// if there is one. Otherwise the input is a range, or lines.
    Default {
        /// Range of integers given instead of an input file.
        range: Option<Range<u64>>,
        /// Kind of records in a text input, such as lines.
        items: Items,
    },
}

impl Method {
    /// Determines from the options how to split the input into chunks. Reads the files that list
    /// values, and no other input.
    ///
    /// # Errors
    /// Returns an error if options contradict one another, or if values cannot be read or do not
    /// fit the arguments `args`.
    pub fn of(input: &InputOptions, args: &[String]) -> Result<Method, Error> {
        let items = items(input)?;
        if input.block.is_some() && input.lines.is_some() {
            return Err(both("--block", "--lines", "request the size of a chunk in one way"));
        }
        check_lists(input)?;
        let requested = requested(input);
        if let Some(words) = &input.values {
            refuse_beside_values(input, &requested)?;
            return values(words, input, args).map(Method::Values);
        }
        if input.per_file {
            return per_file(input, args, &requested);
        }
        let plain = range_of(&input.files)?;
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
                (None, None) => Method::Default { range: plain, items },
                _ => Method::Range(range, input.block),
            });
        }
        Ok(match input.block.map(Block::Bytes).or(input.lines.map(Block::Items)) {
            None if requested.is_empty() => Method::Default { range: None, items },
            block => Method::Text(items, block),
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
    ];
    if let Some((option, _)) = for_values.iter().find(|(_, is_given)| *is_given)
        && input.values.is_none()
    {
        let hint = "write values after `:::`, or the name of a list after `::::`; `:::: -` reads \
                    the values from standard input";
        return Err(Error::new(format!("there is {option}, but no value"), hint).wrong_use());
    }
    let mut words = input.values.iter().flatten();
    let has_value_file = words.any(|word| word == "::::" || word == "::::+");
    if input.null && !is_listed && !has_value_file {
        let hint = "--null applies to --files-from and `::::`; to split the input itself, use \
                    --delimiter";
        return Err(Error::new("there is --null, but no list", hint).wrong_use());
    }
    Ok(())
}

/// Returns the names of the given options that set a chunk size or a kind of record.
fn requested(input: &InputOptions) -> Vec<&'static str> {
    let options = [
        ("--block", input.block.is_some()),
        ("--lines", input.lines.is_some()),
        ("--records", input.record_bytes.is_some()),
        ("--delimiter", input.delimiter.is_some()),
    ];
    options.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect()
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
        Some((_, other)) => {
            let hint = "each value is one chunk: give one or the other";
            Err(both(other, "`:::` parameters", hint))
        }
        None => Ok(()),
    }
}

/// Returns the kind of records in a text input. By default, each line is a record.
fn items(input: &InputOptions) -> Result<Items, Error> {
    match (input.record_bytes, &input.delimiter) {
        (Some(_), Some(_)) => {
            let hint = "records either have one length, or end with certain bytes";
            Err(both("--records", "--delimiter", hint))
        }
        (Some(bytes), None) => Ok(Items::Fixed(bytes)),
        (None, Some(delimiter)) => Ok(Items::Delimited(delimiter.clone())),
        (None, None) => Ok(Items::lines()),
    }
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

/// Returns the range of integers given instead of an input file. If there is a file of the same
/// name, the file is meant.
fn range_of(inputs: &[OsString]) -> Result<Option<Range<u64>>, Error> {
    let text = match inputs {
        [input] if !Path::new(input).exists() => {
            input.to_str().filter(|text| split::looks_like_range(text))
        }
        _ => None,
    };
    text.map(split::parse_range).transpose().map_err(|error| split_failed(&error).wrong_use())
}

/// Returns the input values of all lists (`::: 1 2 3`) on the command line. Checks that the values
/// of each chunk fit the placeholders in `args`.
fn values(words: &[OsString], input: &InputOptions, args: &[String]) -> Result<Parameters, Error> {
    let wrong = |error| split_failed(&error).wrong_use();
    let mut parameters = Parameters::new(input.values_per_chunk.map_or(1, NonZeroU64::get));
    let lists = split::parameter_lists(words.iter().map(|word| word.as_encoded_bytes()));
    for List { source, is_linked } in lists.map_err(wrong)? {
        let values = match source {
            Source::Values(values) => values.into_iter().map(<[u8]>::to_vec).collect(),
            Source::File(name) => lists::values(&name_of_bytes(name), input.null)?,
        };
        let added = match &input.column_separator {
            None => parameters.add(&values, is_linked, |value| vec![value]),
            Some(separator) => parameters.add(&values, is_linked, |value| {
                separator.split(value).map(<[u8]>::trim_ascii).collect()
            }),
        };
        added.map_err(wrong)?;
    }
    let count = parameters.values_per_chunk();
    let Ok(most) = u8::try_from(count) else {
        let message = format!("a chunk has {count} values, and at most 255 are allowed");
        return Err(Error::new(message, "use fewer lists, or a smaller -N").wrong_use());
    };
    for (chunk, input) in (0..).zip(parameters.inputs().map_err(wrong)?) {
        if input.len() > bounds::INLINE_INPUT {
            let message = format!(
                "the values of a chunk have {} bytes, and at most {} are allowed",
                input.len(),
                bounds::INLINE_INPUT
            );
            let hint = "put long values into files, and use --per-file";
            return Err(Error::new(message, hint).wrong_use());
        }
        check_arguments(args, most, &input, chunk)?;
    }
    Ok(parameters)
}

/// Checks that the values of a chunk fit the placeholders in the program's arguments. `values` is
/// the maximum number of values per chunk.
pub fn check_arguments(args: &[String], values: u8, input: &[u8], chunk: u32) -> Result<(), Error> {
    if !args.iter().any(|arg| has_placeholder(arg)) {
        return Ok(());
    }
    let replaced = replace_placeholders(args, values, input, chunk);
    let refused = |error: PlaceholderError| Error::new(&error, error.hint()).wrong_use();
    replaced.map(drop).map_err(refused)
}
