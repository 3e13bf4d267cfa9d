//! Parsers for the values of a job's options. Each returns an error that says what to write.

use std::fmt::{Debug, Display};
use std::num::NonZeroU64;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use encoding_rs::Encoding;
use essaim_base::saved::format::Format;
use essaim_jobs::manifest::{Arg, Name};
use essaim_jobs::native::WHOLE_GPU;
use essaim_jobs::seed::{Seed, SeedError};
use essaim_jobs::{ExitStatuses, Halt, OutFile, Trust, bounds, split};
use essaim_os::file::with_slashes;
use essaim_service::report::Error;
use essaim_service::report::format::{exact_duration, size};
use regex::bytes::Regex;

use super::options::Header;

/// Shortest limit on a time, such as the CPU time of a chunk.
pub const MILLISECOND: Duration = Duration::from_millis(1);

/// Memory of the smallest WebAssembly program: one page, in bytes.
const PAGE_BYTES: u64 = 64 << 10;

/// Parses a whole number from 1 on.
pub fn positive(text: &str) -> Result<NonZeroU64, Error> {
    text.parse().map_err(|_| wrong("write a whole number from 1 on"))
}

/// Parses the seed of a job.
pub fn seed(text: &str) -> Result<Seed, Error> {
    let hint = "the program's own arguments go after `--`, as in `-- --seed {} ::: 1 2 3`";
    text.parse().map_err(|error: SeedError| Error::new(error, hint))
}

/// Parses a time such as `90s` or `5m`, and checks that it is within `bounds`.
pub fn time(text: &str, bounds: RangeInclusive<Duration>) -> Result<Duration, Error> {
    let time = humantime::parse_duration(text).map_err(wrong)?;
    if bounds.contains(&time) {
        return Ok(time);
    }
    let [least, most] = [bounds.start(), bounds.end()].map(|end| exact_duration(*end));
    Err(wrong(format!("the time must be between {least} and {most}")))
}

/// Parses the limit on the CPU time of a chunk.
pub fn chunk_time(text: &str) -> Result<Duration, Error> {
    time(text, MILLISECOND..=Duration::from_millis(bounds::CHUNK_MILLIS))
}

/// Parses the limit on the real time of a whole job.
pub fn wall_time(text: &str) -> Result<Duration, Error> {
    time(text, MILLISECOND..=Duration::from_hours(30 * 24))
}

/// Parses a number of bytes, and checks that it is within `bounds`.
fn limited_bytes(text: &str, bounds: RangeInclusive<u64>) -> Result<u64, Error> {
    let bytes = bytes(text)?;
    if bounds.contains(&bytes) {
        return Ok(bytes);
    }
    let [least, most] = [bounds.start(), bounds.end()].map(|end| size(*end));
    Err(wrong(format!("the size must be between {least} and {most}")))
}

/// Parses the limit on the memory of a chunk.
pub fn chunk_memory(text: &str) -> Result<u64, Error> {
    limited_bytes(text, PAGE_BYTES..=bounds::NATIVE_MEMORY_BYTES)
}

/// Parses the value of `--memory`, which is a size, or else a text with placeholders.
pub fn memory(text: &str) -> Result<Result<u64, String>, Error> {
    if text.contains('{') { Ok(Err(text.to_owned())) } else { chunk_memory(text).map(Ok) }
}

/// Parses a number of GPUs, and returns it in hundredths.
pub fn gpus(text: &str) -> Result<u16, Error> {
    let is_valid = |count: &f64| {
        *count == 0.0
            || (0.01..1.0).contains(count)
            || (1.0..=64.0).contains(count) && count.fract() == 0.0
    };
    let gpus =
        text.parse().ok().filter(is_valid).ok_or_else(|| {
            wrong("write a whole number up to 64, or a part of one GPU from 0.01 on")
        })?;
    // Three times 0.333 fits into one device.
    Ok((gpus * f64::from(WHOLE_GPU) + 1e-6) as u16)
}

/// Parses the limit on the length of a chunk's output.
pub fn chunk_output(text: &str) -> Result<u64, Error> {
    limited_bytes(text, 1..=bounds::FILE_BYTES)
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn bytes(text: &str) -> Result<u64, Error> {
    let size: bytesize::ByteSize = text
        .parse()
        .map_err(|_| wrong("a size is a number of bytes, such as 65536, 64KiB or 1M"))?;
    Ok(size.as_u64())
}

/// Parses the length of an input record.
pub fn record(text: &str) -> Result<NonZeroU64, Error> {
    let bytes = limited_bytes(text, 1..=bounds::BLOB_BYTES)?;
    Ok(NonZeroU64::new(bytes).unwrap_or(NonZeroU64::MIN))
}

/// Bytes that mark the end of each input record.
#[derive(Clone, Debug)]
pub struct Delimiter(pub Vec<u8>);

/// Parses the delimiter of input records.
pub fn delimiter(text: &str) -> Result<Delimiter, Error> {
    split::unescape(text).map(Delimiter).map_err(|error| Error::new(&error, error.hint()))
}

/// Parses the end of input records, which may be empty.
pub fn record_end(text: &str) -> Result<Delimiter, Error> {
    if text.is_empty() { Ok(Delimiter(Vec::new())) } else { delimiter(text) }
}

/// Parses the format of the input. `auto` is none.
pub fn format(text: &str) -> Result<Option<Format>, Error> {
    let unknown = |()| wrong("write auto, raw, lines, csv, tsv, jsonl, fasta or fastq");
    (text != "auto").then(|| text.parse().map_err(unknown)).transpose()
}

/// Parses the place of a heading.
pub fn header(text: &str) -> Result<Header, Error> {
    match text {
        ":" => Ok(Header::Found),
        _ => text.parse().map(Header::Lines).map_err(|_| wrong("write : or a number of lines")),
    }
}

/// Parses the name of an encoding.
pub fn encoding(text: &str) -> Result<&'static Encoding, Error> {
    let found = Encoding::for_label_no_replacement(text.as_bytes());
    found.ok_or_else(|| wrong("write a name such as windows-1252, macintosh or shift_jis"))
}

/// Parses the sides from which white space is removed: the left and the right.
pub fn trim(text: &str) -> Result<(bool, bool), Error> {
    match text {
        "n" | "l" | "r" | "lr" | "rl" => Ok((text.contains('l'), text.contains('r'))),
        _ => Err(wrong("write lr for both sides, l, r, or n for none")),
    }
}

/// Parses the regular expression that separates two columns.
pub fn column_separator(text: &str) -> Result<Regex, Error> {
    let hint = "write the text between two columns, such as , or \\t; special characters such as | \
                and . follow a backslash";
    match Regex::new(text) {
        // Such an expression would separate any two characters.
        Ok(regex) if regex.is_match(b"") => Err(Error::new("it also matches an empty text", hint)),
        Ok(regex) => Ok(regex),
        Err(_) => Err(Error::new("it is not a valid regular expression", hint)),
    }
}

/// Parses a name for a program.
pub fn program_name(text: &str) -> Result<String, Error> {
    if text.is_empty() {
        return Err(wrong("write a name"));
    }
    let name = Name::try_from(text.to_owned()).map_err(wrong)?;
    Ok(name.as_str().to_owned())
}

/// Parses a range of integers.
pub fn range(text: &str) -> Result<Range<u64>, Error> {
    split::parse_range(text).map_err(|error| Error::new(&error, error.hint()))
}

/// Parses a chunk size.
pub fn block(text: &str) -> Result<NonZeroU64, Error> {
    NonZeroU64::new(bytes(text)?).ok_or_else(|| wrong("a chunk cannot be empty"))
}

/// Parses the value of `--out-file`, which is `PATH` or `FILE=PATH`.
pub fn out_file(text: &str) -> Result<OutFile, Error> {
    let (destination, path) = destination(text)?;
    if path.ends_with('/')
        || destination.is_some_and(|destination| with_slashes(destination).ends_with('/'))
    {
        let hint = "--collect keeps all files in a folder";
        return Err(Error::new("a name of a file does not end with a slash", hint));
    }
    kept(destination, path.to_owned())
}

/// Parses the value of `--in`.
pub fn path(text: &str) -> Result<String, Error> {
    if text.is_empty() {
        Err(wrong("write the path of a file or folder, such as {}.bam"))
    } else {
        Ok(text.to_owned())
    }
}

/// Parses the value of `--return`, which is the path for the program and on this machine.
pub fn returned(text: &str) -> Result<OutFile, Error> {
    kept(Some(text), path(text)?)
}

/// Parses the value of `--collect`, which is `PATH` or `DIR=PATH`.
pub fn out_folder(text: &str) -> Result<OutFile, Error> {
    let (destination, path) = destination(text)?;
    kept(destination, format!("{}/", path.trim_end_matches('/')))
}

/// Splits the value of `--out-file` or `--collect` into the path on this machine, if there is one,
/// and the path for the program. The former can contain the character `=`.
fn destination(text: &str) -> Result<(Option<&str>, &str), Error> {
    match text.rsplit_once('=') {
        None if !text.is_empty() => Ok((None, text)),
        Some((destination, path)) if !destination.is_empty() && !path.is_empty() => {
            Ok((Some(destination), path))
        }
        _ => Err(wrong("write the path for the program last, as in small/{/}=/out.png")),
    }
}

/// Returns an output file with the path `path` for the program.
fn kept(destination: Option<&str>, path: String) -> Result<OutFile, Error> {
    let arg = |text: String| Arg::try_from(text).map_err(wrong);
    let destination = destination.map(|text| arg(with_slashes(text).into_owned())).transpose()?;
    Ok(OutFile { path: arg(path)?, destination })
}

/// Parses the value of `--halt`, the rule for stopping a job when chunks fail.
pub fn halt(text: &str) -> Result<Halt, Error> {
    Halt::for_job(text).map_err(|error| Error::new(&error, error.hint()))
}

/// Parses the exit statuses that count as success, such as `0,1`.
pub fn statuses(text: &str) -> Result<ExitStatuses, Error> {
    let statuses = text.split(',').map(|status| status.trim().parse::<u8>());
    let statuses: Result<ExitStatuses, _> = statuses.collect();
    statuses.map_err(|_| wrong("write numbers from 0 to 255, separated by commas, such as 0,1"))
}

/// Parses the maximum time that peers keep a job while its author is offline.
pub fn keep(text: &str) -> Result<Duration, Error> {
    time(text, Duration::from_secs(1)..=Duration::from_secs(bounds::KEEP_SECONDS.into()))
}

/// Parses an environment variable in the form `NAME=VALUE`.
pub fn variable(text: &str) -> Result<(String, String), Error> {
    match text.split_once('=') {
        Some(("ESSAIM_CHUNK" | "ESSAIM_ROLE", _)) => {
            Err(wrong("essaim itself sets this variable for each chunk"))
        }
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(wrong("write it as NAME=VALUE")),
    }
}

/// Parses a small whole number, and checks that it is within `bounds`.
pub(super) fn number<T>(text: &str, bounds: RangeInclusive<T>) -> Result<T, Error>
where
    T: TryFrom<i64> + PartialOrd + Display + Debug,
{
    let unknown =
        |_| wrong(format!("write a whole number from {} to {}", bounds.start(), bounds.end()));
    let number: i64 = text.parse().map_err(unknown)?;
    let fitting = number.try_into().ok().filter(|number| bounds.contains(number));
    fitting.ok_or_else(|| wrong(format!("{number} is not in {bounds:?}")))
}

/// Parses the value of a switch.
pub(super) fn switch(text: &str) -> Result<bool, Error> {
    text.parse().map_err(|_| wrong("write true or false"))
}

/// Accepts any text.
pub(super) fn text(text: &str) -> Result<String, Error> {
    Ok(text.to_owned())
}

/// Parses a share above 0, such as `1%` or `0.01`. A bare `1` could mean either form.
///
/// # Errors
/// Returns an error that says what to write.
pub fn share(text: &str) -> Result<f64, Error> {
    let share = match text.strip_suffix('%') {
        Some(percent) => percent.trim_end().parse().ok().map(|percent: f64| percent / 100.0),
        None => text.parse().ok().filter(|share| *share < 1.0),
    };
    let share = share.filter(|share| *share > 0.0 && *share <= 1.0);
    share.ok_or_else(|| wrong("write a percentage above 0 and up to 100, such as 1% or 0.5%"))
}

/// Parses the rule for checking results from other machines.
pub(super) fn trust(text: &str) -> Result<Trust, Error> {
    match text {
        "own" => Ok(Trust::Own),
        "audit" => Ok(Trust::Audit),
        "quorum" => Ok(Trust::Quorum),
        _ => Err(wrong("write own, audit or quorum")),
    }
}

fn wrong(reason: impl Display) -> Error {
    Error::new(reason, "")
}

/// Parses tags of machines, which are separated by commas.
///
/// # Errors
/// Returns an error if a tag is no short word.
pub fn tags(text: &str) -> Result<Vec<String>, Error> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let is_word = |tag: &str| (1..=32).contains(&tag.len()) && tag.chars().all(is_plain);
    if !text.split(',').all(is_word) {
        return Err(Error::new(
            "a tag has 1 to 32 letters, digits, `-`, `_` or `.`, such as gpu",
            "",
        ));
    }
    Ok(text.split(',').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_for_the_program_follows_the_last_equals_sign() {
        let file = out_file("day=7/{#}.csv=/out.csv").unwrap();
        assert_eq!(file.path.as_str(), "/out.csv");
        assert_eq!(file.destination.as_ref().map(Arg::as_str), Some("day=7/{#}.csv"));
    }
}
