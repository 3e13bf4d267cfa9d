//! Recognition of a text's format by its name and its first bytes.

use std::ffi::OsStr;
use std::num::NonZeroU64;
use std::str::FromStr;

use essaim_jobs::split::{Block, Items, Records, TextSplitter};
use serde::de::IgnoredAny;

use super::packing::Packing;
use super::{heading, table, text};

/// Number of bytes that show the format of a text.
pub const SAMPLE_BYTES: usize = 64 << 10;
/// Number of first bytes in which binary formats have their marks and lengths.
const MAGIC_BYTES: usize = 12;
/// Minimum number of bytes of a text per meaningless control character. Random bytes have 18.
const TEXT_PER_ODD: usize = 200;
/// Maximum number of names without a sequence at the beginning of a pipe with FASTA.
const NAMES: usize = 8;
/// Number of whole rows that show the form of a text, however long they are.
const TELLING_ROWS: usize = 16;

/// Format of a text, which determines where it may be cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Lines of a file that is not unpacked either.
    Raw,
    Lines,
    Csv,
    Tsv,
    JsonLines,
    Fasta,
    Fastq,
}

/// Each format with its word for `--format`, its name, and the extensions of its files.
const FORMATS: [(Format, &str, &str, &[&str]); 7] = [
    (Format::Raw, "raw", "", &[]),
    (Format::Lines, "lines", "", &["log"]),
    (Format::Csv, "csv", "CSV", &["csv"]),
    (Format::Tsv, "tsv", "TSV", &["tsv", "tab"]),
    (Format::JsonLines, "jsonl", "JSON Lines", &["jsonl", "ndjson"]),
    (Format::Fasta, "fasta", "FASTA", &["fasta", "fa", "fna", "faa", "ffn", "frn", "fas"]),
    (Format::Fastq, "fastq", "FASTQ", &["fastq", "fq"]),
];

/// Extensions of compressed files.
const PACKED: [&str; 8] = ["gz", "bgz", "zst", "zstd", "bz2", "xz", "lzma", "lz"];

/// Extension of a file whose format is not known exactly.
const UNKNOWN: &str = "out";
const PDF: &[u8] = b"%PDF-";

/// Binary formats, each with bytes that its files have at an offset, its name, and its extension.
const BINARY: [(usize, &[u8], &str, &str); 21] = [
    (0, b"PAR1", "a Parquet file", "parquet"),
    (0, b"ARROW1", "an Arrow file", "arrow"),
    (0, b"Obj\x01", "an Avro file", "avro"),
    (0, b"PK\x03\x04", "a zip archive, or a workbook such as xlsx", "zip"),
    (0, b"\xd0\xcf\x11\xe0", "a workbook or document of Microsoft Office", UNKNOWN),
    (0, b"7z\xbc\xaf", "a 7z archive", "7z"),
    (0, b"Rar!\x1a", "a RAR archive", "rar"),
    (0, b"\x04\x22\x4d\x18", "compressed with LZ4", "lz4"),
    (0, b"\x1f\x9d", "packed by `compress`", UNKNOWN),
    (257, b"ustar", "a tar archive", "tar"),
    (0, b"\x89PNG", "a PNG picture", "png"),
    (0, b"\xff\xd8\xff", "a JPEG picture", "jpg"),
    (0, b"GIF8", "a GIF picture", "gif"),
    (0, b"II*\0", "a TIFF picture", "tif"),
    (0, b"MM\0*", "a TIFF picture", "tif"),
    (0, b"RIFF", "a picture, a sound or a film", UNKNOWN),
    (4, b"ftyp", "a picture, a sound or a film", UNKNOWN),
    (0, b"SQLite format 3", "an SQLite database", "sqlite"),
    (0, b"\x89HDF", "an HDF5 file", "h5"),
    (0, b"\x93NUMPY", "a NumPy array", "npy"),
    (0, b"BAM\x01", "a BAM file", UNKNOWN),
];

/// Describes a file that is no text, such as `a PNG picture`. `start` are its first bytes.
#[must_use]
pub fn binary(start: &[u8]) -> Option<&'static str> {
    if start.starts_with(PDF) {
        return Some("a PDF document");
    }
    if Packing::of(start).is_some() {
        return Some("compressed twice");
    }
    known_binary(start).map(|(name, _)| name)
}

/// Returns the name and the extension of the binary format of a file that begins with `start`.
fn known_binary(start: &[u8]) -> Option<(&'static str, &'static str)> {
    // A text can begin with the same letters.
    let has = |at: usize, magic| start.get(at..).is_some_and(|rest| rest.starts_with(magic));
    let found = BINARY.iter().find(|(at, magic, ..)| has(*at, magic) && start.contains(&0));
    found.map(|(.., name, extension)| (*name, *extension))
}

/// Returns the extension for a file that begins with `start`. It is never one that a browser or a
/// system would run.
#[must_use]
pub fn extension(start: &[u8]) -> &'static str {
    let start = &start[..start.len().min(SAMPLE_BYTES)];
    if let Some((_, extension)) = known_binary(start) {
        return extension;
    }
    match Packing::of(start) {
        Some(Packing::Gzip) => "gz",
        Some(Packing::Zstd) => "zst",
        Some(Packing::Bzip2) => "bz2",
        Some(Packing::Xz) => "xz",
        None if start.starts_with(PDF) => "pdf",
        None if start.starts_with(b"P6\n") => "ppm",
        None if start.is_empty() || !is_text(start) => UNKNOWN,
        None if has_json_over_lines(start) => "json",
        None => match Format::of(OsStr::new(""), start) {
            Format::Raw | Format::Lines => "txt",
            Format::JsonLines if !start.trim_ascii_end().contains(&b'\n') => "json",
            format => {
                let found = FORMATS.iter().find(|(known, ..)| *known == format);
                found.map_or(UNKNOWN, |(.., extensions)| extensions[0])
            }
        },
    }
}

/// True if a file that begins with `start` is a text in an encoding that extends ASCII. A text has
/// hardly any control characters that mean nothing in one, and other files begin with some. A row of
/// them counts once, because a crash can leave zeros in a log.
pub fn is_text(start: &[u8]) -> bool {
    let is_odd = |byte: &u8| matches!(byte, 0 | 4..=6 | 0x10..=0x19);
    let rows = start.chunk_by(|one, next| is_odd(one) == is_odd(next));
    let odd = rows.filter(|row| is_odd(&row[0])).count();
    !start.iter().take(MAGIC_BYTES).any(is_odd) && odd <= 1 + start.len() / TEXT_PER_ODD
}

/// Names the format of a text whose records have several lines, but no ends that essaim knows.
/// Returns it with a hint.
pub fn document(start: &[u8]) -> Option<(&'static str, &'static str)> {
    let text = below_comments(start.strip_prefix(text::MARK).unwrap_or(start)).trim_ascii_start();
    if text.starts_with(b"<?xml") {
        Some(("XML", "--recend '</NAME>' cuts it behind each element NAME"))
    } else if has_json_over_lines(text) {
        Some(("JSON over several lines", "`jq -c` converts it to JSON Lines"))
    } else {
        None
    }
}

/// True if a text begins with values of JSON, one of which has several lines.
fn has_json_over_lines(text: &[u8]) -> bool {
    // The document may have comments or NaN, which the parser refuses.
    let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if matches!(first.trim_ascii_end(), b"[" | b"{" | b"[{") && text.contains(&b'"') {
        return true;
    }
    let mut rest = text;
    while !rest.is_empty() {
        let mut values = serde_json::Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        let end = match values.next() {
            Some(Ok(_)) => values.byte_offset(),
            Some(Err(error)) if !error.is_eof() => return false,
            _ if rest.len() == text.len() => rest.len(),
            // The last of several lines may have been cut off.
            _ => rest.trim_ascii_end().len(),
        };
        if rest[..end].contains(&b'\n') {
            return true;
        }
        rest = rest[end..].trim_ascii_start();
    }
    false
}

/// Returns a text without the comments and empty lines at its beginning.
fn below_comments(text: &[u8]) -> &[u8] {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let is_comment = |line: &&[u8]| matches!(line.trim_ascii(), [] | [b'#', ..] | [b'/', b'/', ..]);
    heading::below(text, lines.take_while(is_comment).count())
}

/// Returns the lines of a text from its first name of a sequence on, without empty lines and comments.
/// A title may stand above that name.
fn sequence_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    let lines = below_comments(text).split(|byte| *byte == b'\n');
    let mut lines = lines.filter(|line| !matches!(line, [] | [b';' | b'#', ..])).peekable();
    lines.next_if(|line| !matches!(line, [b'>' | b'@', ..]));
    lines
}

/// Returns the format of a text whose content shows that it has sequences.
fn sequence_format(text: &[u8]) -> Option<Format> {
    let mut lines = sequence_lines(text);
    match lines.next()? {
        [b'>', ..] => {
            let mut letters = lines.filter(|line| !line.starts_with(b">")).peekable();
            (letters.peek().is_some() && letters.all(is_sequence)).then_some(Format::Fasta)
        }
        [b'@', ..] => {
            lines.find(|line| !is_sequence(line))?.starts_with(b"+").then_some(Format::Fastq)
        }
        _ => None,
    }
}

/// Returns the format of a text whose content shows that it is a table.
fn table_format(text: &[u8]) -> Option<Format> {
    let is_table =
        |fit: &&table::Fit| fit.is_sound() && fit.alike > 1 && 4 * (fit.alike + 1) >= 3 * fit.rows;
    match table::separators(text).iter().find(is_table).map(|fit| fit.separator) {
        Some(b'\t') => Some(Format::Tsv),
        Some(_) => Some(Format::Csv),
        None => table::has_cell_over_lines(text).then_some(Format::Csv),
    }
}

/// True if a text ends inside one of its first rows.
fn ends_in_first_rows(text: &[u8]) -> bool {
    let rows = Records::Table { line_end: b'\n' };
    let mut splitter = TextSplitter::of(&rows, Block::Items(NonZeroU64::MIN), u64::MAX);
    let are_few = splitter.push(text).is_ok_and(|ends| ends.len() < TELLING_ROWS);
    are_few && splitter.finish().is_some()
}

/// True if `start` is too short to show the format or the heading of its text.
pub fn needs_more(start: &[u8]) -> bool {
    if !is_text(&start[..start.len().min(SAMPLE_BYTES)]) {
        return false;
    }
    let text = text::with_line_feeds(start.to_vec());
    let body = below_comments(&text);
    let mut lines = sequence_lines(&text);
    let is_long = start.len() >= SAMPLE_BYTES;
    !body.contains(&b'\n')
        || is_long && ends_in_first_rows(body)
        || heading::is_open(&text)
        || match lines.next() {
            Some([b'>', ..]) => lines.enumerate().all(|(nth, line)| nth < NAMES && line[0] == b'>'),
            Some([b'@', ..]) => lines.all(is_sequence),
            Some(_) => false,
            None => is_long && body.starts_with(b";"),
        }
}

fn is_sequence(line: &[u8]) -> bool {
    line.trim_ascii_end().iter().all(|byte| byte.is_ascii_alphabetic() || b"*-.".contains(byte))
}

impl FromStr for Format {
    type Err = ();

    fn from_str(word: &str) -> Result<Format, ()> {
        let found = FORMATS.iter().find(|(_, known, ..)| known.eq_ignore_ascii_case(word));
        found.map(|(format, ..)| *format).ok_or(())
    }
}

impl Format {
    /// Returns the format that the name of a file promises.
    #[must_use]
    pub fn of_name(name: &OsStr) -> Option<Format> {
        let name = name.to_string_lossy().to_lowercase();
        let extension = name.split('.').skip(1).filter(|part| !PACKED.contains(part)).last()?;
        FORMATS.iter().find(|(.., all)| all.contains(&extension)).map(|(format, ..)| *format)
    }

    /// Recognises the format of a text that begins with `start`.
    #[must_use]
    pub fn of(name: &OsStr, start: &[u8]) -> Format {
        let text = text::with_line_feeds(start.to_vec());
        let has_line_with =
            |mark| text.split(|byte| *byte == b'\n').any(|line| line.first() == Some(&mark));
        let named = Format::of_name(name).filter(|format| match format {
            Format::Fasta => has_line_with(b'>'),
            Format::Fastq => has_line_with(b'@'),
            _ => true,
        });
        let body = below_comments(&text);
        let first = body.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let is_json = matches!(first, [b'{' | b'[', ..])
            && serde_json::from_slice::<IgnoredAny>(first).is_ok();
        let format = match named {
            // Files of sequences often have the extension of the other format.
            Some(Format::Fasta | Format::Fastq) => sequence_format(&text).or(named),
            Some(_) => named,
            None if is_json => Some(Format::JsonLines),
            None => sequence_format(&text)
                .or_else(|| table_format(body))
                .or_else(|| table_format(&text)),
        };
        // The quotation marks of documents, VCF and SAM protect nothing.
        let is_marked_table = heading::marked_lines(&text) > 0
            && (text.starts_with(b"@") || !table::has_cell_over_lines(body))
            && named != Some(Format::Csv);
        match format {
            Some(format @ (Format::Fasta | Format::Fastq)) => format,
            Some(format) if !is_marked_table && document(&text).is_none() => format,
            _ => Format::Lines,
        }
    }

    /// Returns the name of the format for people. Plain lines have none.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        let found = FORMATS.iter().find(|(format, ..)| *format == self);
        found.map(|(_, _, name, _)| *name).filter(|name| !name.is_empty())
    }

    /// Returns the byte at which the lines end in a text of this format that begins with `start`.
    #[must_use]
    pub fn line_end(self, start: &[u8]) -> u8 {
        // Old programs for the Mac end lines with `\r`. Their quoted cells can contain `\n`.
        let count = |end| memchr::memchr_iter(end, start).count();
        let is_mac = match self {
            Format::Csv | Format::Tsv => {
                let outside = start.split(|byte| *byte == b'"').step_by(2);
                count(b'\r') > 1 && !outside.flatten().any(|byte| *byte == b'\n')
            }
            _ => count(b'\r') > 1 && count(b'\n') == 0,
        };
        if is_mac { b'\r' } else { b'\n' }
    }

    /// Returns the kind of records in a text of this format that begins with `start`.
    #[must_use]
    pub fn records(self, start: &[u8]) -> Records {
        let line_end = self.line_end(start);
        match self {
            Format::Raw => Records::lines(),
            Format::Lines | Format::JsonLines => Records::Items(Items::Delimited(vec![line_end])),
            Format::Csv | Format::Tsv => Records::Table { line_end },
            Format::Fasta if line_end == b'\r' => {
                Records::Between { end: vec![line_end], start: vec![b'>'] }
            }
            Format::Fasta => Records::Fasta,
            Format::Fastq => Records::Fastq,
        }
    }

    /// Works as [`Format::of`] does, for a text that goes on behind `start`. If `start` ends before
    /// its second row, that text may be a table. Rows are safe places to cut any text.
    pub fn of_part(name: &OsStr, start: &[u8]) -> Format {
        let format = Format::of(name, start);
        let is_unknown = format == Format::Lines && Format::of_name(name).is_none();
        let text = text::with_line_feeds(start.to_vec());
        let is_other = || heading::marked_lines(&text) > 0 || document(&text).is_some();
        if is_unknown && table::may_begin(below_comments(&text)) && !is_other() {
            Format::Csv
        } else {
            format
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_recognised_by_name_and_by_content() {
        for (name, text, format) in [
            ("A.CSV.gz", "one\n", Format::Csv),
            ("-", "\u{feff}a;b\r\n\"1\r\n2\";3\r\n4;\"cut of", Format::Csv),
            ("-", "a\tb, c\n1\t2, 3\n", Format::Tsv),
            ("-", "{\"a\": 1, \"b\": 2}\n{\"a\": 3, \"b\": 4}\n", Format::JsonLines),
            ("-", ";old\n>a, b\r\nACGT\r\n>c, d\r\nAC", Format::Fasta),
            ("-", "@a\nAC\nGT\n+\n@I\n+I\n", Format::Fastq),
            ("mail.txt", "> Will you come?\nYes I will.\n", Format::Lines),
            ("app.log.gz", "12:00:00,123 up\n12:00:01,456 down\n", Format::Lines),
            ("names.fq", "ann\nbob\n", Format::Lines),
            ("-", "@ann\n@bob\n", Format::Lines),
            ("-", "One, two.\nThree.\nFour, five, six.\n", Format::Lines),
        ] {
            assert_eq!(Format::of(name.as_ref(), text.as_bytes()), format, "{text}");
        }
    }

    #[test]
    fn a_first_record_of_any_length_shows_the_format() {
        let long = "ACGT".repeat(20_000);
        for (text, format) in [
            (format!("@a\n{long}\n+\n{long}\n"), Format::Fastq),
            (format!("@{long}\nAC\n+\nII\n"), Format::Fastq),
            (format!(">a\n>{long}\nAC\n>b\nAC\n"), Format::Fasta),
            (format!("id,note\n1,\"{}\"\n2,b\n", "a\n".repeat(40_000)), Format::Csv),
            (format!("1,\"{}\"\n2,b\n", "a\n".repeat(40_000)), Format::Csv),
            (format!("1,{long}\n2,{long}\n"), Format::Csv),
        ] {
            // A pipe can pause anywhere.
            let ends = (1..20).chain((20..text.len()).step_by(9_973)).chain([text.len()]);
            let starts = ends.map(|end| &text.as_bytes()[..end]).filter(|it| !needs_more(it));
            let found: Vec<Format> = starts.map(|it| Format::of_part("-".as_ref(), it)).collect();
            assert!(!found.is_empty() && found.iter().all(|it| *it == format), "{found:?}");
        }
        assert!(!needs_more(b"one\n") && !needs_more(b"@ann\n@bob\n"));
    }

    #[test]
    fn an_extension_fits_the_content_and_is_never_that_of_a_page() {
        for (start, fitting) in [
            (&b"\x89PNG\r\n\x1a\n\0"[..], "png"),
            (b"\x1f\x8b\x08\0", "gz"),
            (b"a,b\r\n\"1,\n5\",2\r\n3", "csv"),
            (b"bee\t3\n5\"\t2\n", "tsv"),
            (b"{\"a\": [1,\n2,", "json"),
            (b"{\"a\": 1}\n", "json"),
            (b"{\"a\":1,\"b\":2}\n{\"a\":1,\"b\":2}\n", "jsonl"),
            (b"one, two\nthree\n\xc3", "txt"),
            (b"<!doctype html><script>", "txt"),
            (b"a\0b", "out"),
            (b"", "out"),
        ] {
            assert_eq!(extension(start), fitting, "{}", start.escape_ascii());
        }
    }

    #[test]
    fn only_texts_are_texts() {
        let log = [&b"the line before a crash\n"[..], &[0; 4_096], b"\x1b[1mup\x0f\xe9\n"].concat();
        assert!(is_text(&log) && is_text(b"a\x01b\x02c\x0c\n\x1a") && is_text(b""));
        let pickle = [&b"\x80\x04\x95\x11\x27\0\0"[..], &b"word\n".repeat(2_000)].concat();
        let late = [&b"P5 640 480 255\n"[..], &essaim_test_support::noise(1_000)].concat();
        assert!(!is_text(&pickle) && !is_text(&late));
    }

    #[test]
    fn documents_are_told_from_lines() {
        for text in ["[\n  {\n", "\u{feff}[{\"a\":1},\r\n{}]", "{\n}\n{\n}\n", "<?xml ?>\n<a>"] {
            assert!(document(text.as_bytes()).is_some(), "{text}");
        }
        for text in ["{\"a\": 1}\n{\n", "[12:00] up\n", "[\nsection\n", "{\"long\": \"line", ""] {
            assert!(document(text.as_bytes()).is_none(), "{text}");
        }
    }

    #[test]
    fn a_text_that_begins_like_a_binary_file_is_a_text() {
        assert_eq!(binary(b"PAR1\x15\x04\0"), Some("a Parquet file"));
        assert_eq!(binary(b"PAR1\tchrX\t10001\n"), None);
    }
}
