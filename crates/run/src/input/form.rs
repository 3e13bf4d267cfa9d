//! Form of a text, as its name and its beginning show it: its records, its heading, and the reasons
//! to doubt that the options cut it as the user expects.

use std::ffi::OsStr;
use std::io;
use std::num::NonZeroU64;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::saved::format::{self, Format, SAMPLE_BYTES};
use essaim_base::saved::heading::{self, may_have_names};
use essaim_base::saved::packing::Packing;
use essaim_base::saved::table::{self, Row, begins_with_names};
use essaim_base::saved::text::{is_wide, with_line_feeds};
use essaim_jobs::Diagnostic;
use essaim_jobs::split::{Items, Records};
use essaim_service::report::Error;

use super::MAX_CHUNK_BYTES;
use crate::cutting::Layout;
use crate::files::{shown, unreadable};
use crate::options::Header;

/// Maximum length of the beginning that shows the format of a text, in bytes. It has any heading.
pub const MAX_TELLING_BYTES: u64 = 16 << 20;

/// Returns the beginning of a text, with as much of a long first record as shows its format.
pub fn telling_start(text: &Blob) -> io::Result<Bytes> {
    let mut start = text.read(0, SAMPLE_BYTES)?;
    while (start.len() as u64) < text.len().min(MAX_TELLING_BYTES) && format::needs_more(&start) {
        start = text.read(0, 4 * start.len())?;
    }
    Ok(start)
}

/// Ways to run a file that is no text.
const NO_TEXT: &str = "--per-file gives the program each file as a whole, and --format lines cuts \
                       it at line ends nevertheless";

/// Options for cutting the texts of a run.
#[derive(Debug)]
pub struct TextOptions {
    /// Kind of records; `None` if the format determines it.
    pub records: Option<Records>,
    /// Format of the texts; `None` if it is to be recognised.
    pub format: Option<Format>,
    /// Lines or records with which each chunk begins; `None` if the user has not said so.
    pub header: Option<Header>,
    /// Words in braces in the arguments and paths of the run. Nothing replaces them.
    pub braced: Vec<String>,
    /// True if nothing is doubted.
    pub is_verbatim: bool,
}

/// Form in which a text was saved.
pub struct Form {
    pub layout: Layout,
    pub packing: Option<Packing>,
    pub format: Format,
    /// Reason why the text must not be cut as the options say. One chunk may have all of it.
    pub doubt: Option<Error>,
    /// True if a quotation mark that is not closed is an error.
    pub checks_quotes: bool,
    /// Reason why the text is one chunk, which the user may not expect.
    pub uncut: Option<Diagnostic>,
}

impl Form {
    /// Returns the form of a text of `len` bytes that is one record.
    fn whole(len: NonZeroU64, uncut: Option<Diagnostic>) -> Form {
        Form {
            layout: Layout { records: Records::Items(Items::Fixed(len)), heading: None },
            packing: None,
            format: Format::Raw,
            doubt: None,
            checks_quotes: false,
            uncut,
        }
    }
}

fn refusal(message: String, hint: impl std::fmt::Display) -> Error {
    Error::new(message, hint).wrong_use()
}

impl TextOptions {
    pub fn unpacks(&self) -> bool {
        let is_binary = matches!(self.records, Some(Records::Items(Items::Fixed(_))));
        !is_binary && self.format != Some(Format::Raw)
    }

    /// True if the beginning of a text decides how it is cut.
    pub fn examines(&self) -> bool {
        self.records.is_none() && (self.format.is_none() || self.header == Some(Header::Found))
    }

    /// Determines how a text is cut. `is_whole` is false if more of it may follow.
    pub fn form(
        &self,
        name: &OsStr,
        packing: Option<Packing>,
        text: &Blob,
        is_whole: bool,
    ) -> Result<Form, Error> {
        let start = if self.examines() { telling_start(text) } else { text.read(0, SAMPLE_BYTES) };
        let start = start.map_err(|error| unreadable(name, &error))?;
        let shown = shown(name);
        let len =
            NonZeroU64::new(text.len()).filter(|len| is_whole && len.get() <= MAX_CHUNK_BYTES);
        if self.records.is_none()
            && !matches!(self.format, Some(Format::Lines | Format::Raw))
            && let Some(form) = no_text(&shown, &start, len)?
        {
            return Ok(Form { packing, ..form });
        }
        let format = match self.format {
            _ if self.records.is_some() => Format::Lines,
            Some(format) => format,
            None if let Some(form) = document(&shown, &start, len)? => {
                return Ok(Form { packing, ..form });
            }
            None if is_whole && start.len() as u64 == text.len() => Format::of(name, &start),
            None => Format::of_part(name, &start),
        };
        let records = self.records.clone().unwrap_or_else(|| format.records(&start));
        let is_table = matches!(records, Records::Table { .. });
        let is_plain = self.records.is_some() || format == Format::Raw;
        let mut start = if is_plain { Vec::new() } else { start.to_vec() };
        // The lines of a heading are counted as the text is cut.
        if format.line_end(&start) == b'\n' {
            start.retain(|byte| *byte != b'\r');
        }
        let start = with_line_feeds(start);
        // The quotations in a novel can look like cells with several lines.
        let has_columns = is_table
            && (self.format.or(Format::of_name(name)).is_some()
                || !table::separators(&start).is_empty());
        let top = Top::of(&start, is_table);
        if !self.is_verbatim {
            top.check_braces(&shown, &self.braced)?;
        }
        let (heading, doubt) = match self.header {
            Some(Header::Found) => {
                let (lines, doubt) = top.found(&shown)?;
                (NonZeroU64::new(lines as u64), doubt)
            }
            Some(header) => (
                header.lines(),
                header.lines().and_then(|lines| top.shortened(&shown, lines.get())),
            ),
            None => (None, top.lone(&shown, has_columns)),
        };
        Ok(Form {
            layout: Layout { records, heading },
            packing,
            format,
            doubt: doubt.filter(|_| !self.is_verbatim),
            checks_quotes: has_columns && !self.is_verbatim,
            uncut: None,
        })
    }

    /// Returns the description of the cut that belongs to the key of a remembered chunk size.
    pub fn key(&self) -> String {
        match &self.records {
            None => format!("{:?}", Items::lines()),
            Some(Records::Items(items)) => format!("{items:?}"),
            Some(records) => format!("{records:?}"),
        }
    }
}

/// Returns the form of a file that is no text: it is one record. `len` is its length, if it fits a chunk.
///
/// # Errors
/// Returns an error if the file has a known format that is no text, or may be too long for a chunk.
fn no_text(shown: &str, start: &[u8], len: Option<NonZeroU64>) -> Result<Option<Form>, Error> {
    let (what, first) = match (format::binary(start), len) {
        (Some(what), _) => (what, "convert it to text, such as CSV"),
        _ if is_wide(start) => {
            ("a text in UTF-16 or UTF-32", "`iconv -f utf-16 -t utf-8` converts it")
        }
        _ if format::is_text(&start[..start.len().min(SAMPLE_BYTES)]) => return Ok(None),
        (None, None) => ("no text", "--records N cuts it every N bytes"),
        (None, Some(len)) => {
            let message = format!("{shown} is no text, so it is not cut: it is one chunk");
            let text =
                Diagnostic::new(message, format!("--records N cuts it every N bytes; {NO_TEXT}"));
            return Ok(Some(Form::whole(len, Some(text))));
        }
    };
    let message = format!("{shown} is {what}, and cannot be cut at line ends");
    Err(Error::new(message, format!("{first}; {NO_TEXT}")).wrong_use())
}

/// Returns the form of a document, such as JSON over several lines: it is one record. `len` is its length, if it fits a chunk.
///
/// # Errors
/// Returns an error if the document may be too long for a chunk.
fn document(shown: &str, start: &[u8], len: Option<NonZeroU64>) -> Result<Option<Form>, Error> {
    let Some((what, first)) = format::document(start) else { return Ok(None) };
    let hint = format!("{first}; {NO_TEXT}");
    let Some(len) = len else {
        return Err(refusal(
            format!("{shown} is {what}, and no chunk of its lines is valid"),
            hint,
        ));
    };
    let uncut =
        Diagnostic::new(format!("{shown} is {what}, so it is not cut: it is one chunk"), hint);
    Ok(Some(Form::whole(len, (len.get() > SAMPLE_BYTES as u64).then_some(uncut))))
}

/// Describes a heading of which `--header :` has `found` fewer lines than it seems to have.
fn partial_heading(shown: &str, found: usize, lines: usize) -> Error {
    let message = format!("{shown}, line {found}: this does not look like the whole heading");
    let rest = if found == 1 { "only this one" } else { "those up to this one" };
    let hint = format!(
        "--header {lines} gives each chunk the first {lines} lines, and --header {found} {rest}"
    );
    refusal(message, hint)
}

/// First lines of a text, as far as they can be its heading.
struct Top {
    /// Number of lines in a heading that the format marks.
    marked: usize,
    /// True if the last of these lines names the columns, as `#CHROM` does.
    marks_names: bool,
    /// Number of first lines that are comments, if others follow.
    comments: usize,
    /// First rows of a table, and those behind the marked lines or the comments.
    rows: [Vec<Row>; 2],
}

impl Top {
    fn of(start: &[u8], is_table: bool) -> Top {
        let marked = heading::marked_lines(start);
        let comments = Some(heading::comments(start));
        let comments =
            comments.filter(|lines| !heading::below(start, *lines).is_empty()).unwrap_or(0);
        let below = heading::below(start, marked.max(comments));
        let rows =
            |text, is_wanted: bool| if is_wanted { table::first_rows(text) } else { Vec::new() };
        Top {
            marked,
            marks_names: !heading::below(start, marked.saturating_sub(1)).starts_with(b"##"),
            comments,
            rows: [rows(start, is_table), rows(below, is_table || marked + comments > 0)],
        }
    }

    /// Returns the number of lines that `--header :` stands for, and the doubt if the heading may have more.
    fn found(&self, shown: &str) -> Result<(usize, Option<Error>), Error> {
        let [rows, below] = &self.rows;
        // Number of the lines below the comments, up to the end of the first row.
        let first_row = below.first().map_or(0, |row| row.line);
        let has_names = self.comments > 0 && may_have_names(below);
        if self.marked > 0 && begins_with_names(below) {
            return Ok((self.marked + first_row, None));
        } else if self.marked > 0 {
            let doubt = partial_heading(shown, self.marked, self.marked + first_row);
            return Ok((self.marked, (has_names && !self.marks_names).then_some(doubt)));
        }
        let title = rows.get(table::title_rows(rows)).map_or(1, |row| row.line);
        let comments = self.comments + if has_names { first_row } else { 0 };
        // A row of units, for example.
        let second = match rows.get(1) {
            Some(row) if heading::continues(&rows[1..]) => row.line,
            _ => 1,
        };
        let lines = if title > 1 { title.max(comments) } else { comments.max(second) };
        if title > 1 {
            return Err(partial_heading(shown, 1, lines));
        }
        Ok((1, (lines > 1).then(|| partial_heading(shown, 1, lines))))
    }

    /// Returns the doubt about a text whose chunks get only some `lines` of its marked heading.
    fn shortened(&self, shown: &str, lines: u64) -> Option<Error> {
        let message = format!(
            "{shown} has a heading of {} lines, and its chunks would get {lines}",
            self.marked
        );
        let hint = format!("--header : gives each chunk all of them, and --verbatim only {lines}");
        (lines < self.marked as u64).then(|| refusal(message, hint))
    }

    /// Returns the doubt about a text that is cut without `--header`, if it may have a heading.
    fn lone(&self, shown: &str, has_columns: bool) -> Option<Error> {
        let has = match &self.rows[0] {
            rows if self.marked > 0 || begins_with_names(rows) => "seems to have",
            rows if has_columns && (self.comments > 0 || may_have_names(rows)) => "may have",
            _ => return None,
        };
        let message = format!("{shown} {has} a heading, which only its first chunk would get");
        Some(refusal(
            message,
            "--header : gives it to each chunk, and --header 0 takes it for a row like any other",
        ))
    }

    /// Checks that none of the words `braced` is the name of a column.
    fn check_braces(&self, shown: &str, braced: &[String]) -> Result<(), Error> {
        let cells = || self.rows[0].iter().take(5).flat_map(|row| &row.cells);
        let is_name = |name: &&String| cells().any(|cell| cell == name.as_bytes());
        let Some(name) = braced.iter().find(is_name) else { return Ok(()) };
        let message =
            format!("`{{{name}}}` would stay as it is: the program reads the rows of {shown}");
        let hint = format!(
            "for one run per row, write `--csv --header :`, and `:::: {shown}` last; if the braces \
             are the program's own, add --verbatim"
        );
        Err(refusal(message, hint))
    }
}
