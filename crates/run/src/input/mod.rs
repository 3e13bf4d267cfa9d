//! Splits a run's input into chunks. Files remain where they are; standard input is copied to the
//! disk, completely or, if it goes on for long, in segments.

mod braces;
mod chunker;
mod form;
mod lists;
mod method;
mod names;
mod own_files;
mod parameters;
mod program_split;
mod samples;
mod stdin;
mod tables;
mod text;
mod values;

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

use essaim_jobs::bounds;
use essaim_jobs::split::SplitError;
use essaim_service::Storage;
use essaim_service::report::{Error, Reporter};
use essaim_store::Draft;
use serde_json::json;

use super::cutting::Cutting;
use super::files::{OpenInput, StoredInput, not_stored, shown};
use super::trial::{SizeChoice, Trial};
use crate::options::RunOptions;

pub use braces::SHELLS;
pub use lists::file_names;
pub use method::Method;
pub use own_files::{InPaths, OwnFiles, method, warn_of_moved};
pub use parameters::Lists;
pub use stdin::{FilledDraft, Reader, ReaderHandle, SegmentSize};

/// Maximum length of one chunk's input, in bytes.
const MAX_CHUNK_BYTES: u64 = bounds::BLOB_BYTES;

/// Result of splitting an input into chunks.
pub struct Cut {
    /// Chunk size, and how it was determined.
    pub size: SizeChoice,
    /// Reader for the rest of standard input, if any is left.
    pub rest: Option<Reader>,
    /// Rule by which a chunk can be divided, if essaim has chosen its size.
    pub cutting: Option<Cutting>,
}

impl From<SizeChoice> for Cut {
    fn from(size: SizeChoice) -> Cut {
        Cut { size, rest: None, cutting: None }
    }
}

/// Files from which the chunks of a job are made.
pub struct InputFiles<'a> {
    /// Names of the input files.
    pub files: &'a [OsString],
    /// Files that each chunk gets beside its input.
    pub own_files: OwnFiles<'a>,
}

/// Splits the input of a run into chunks, and adds them to the job in preparation (`draft`).
/// `files` are the names of the input files. Blocks. If a pipe or a device does not end soon, only
/// its beginning is split.
///
/// # Errors
/// Returns an error if the input cannot be read, is empty or cannot be split, if the disk is full,
/// or if the program's own `split` failed.
pub fn cut(
    reporter: &Reporter,
    options: &RunOptions,
    inputs: InputFiles<'_>,
    method: &Method,
    trial: &Trial<'_>,
    home: &Storage,
    draft: &mut Draft,
) -> Result<Cut, Error> {
    let InputFiles { files, own_files } = inputs;

    // A detached or dry run needs all of the input before it begins. The cut of a stream cannot be repeated.
    let may_stream =
        !options.detach && !options.dry_run && !options.output.is_kept && options.seed.is_none();
    let whole = if matches!(method, Method::PerFile) { files } else { &[] };
    let own = own_files.paths.iter().flatten().map(Path::new);
    draft.prepare_names(whole.iter().map(Path::new).chain(own));
    let mut cutter = InputCutter { reporter, may_stream, trial, home, draft, own_files };
    let cut = match method {
        Method::Values(parameters) => cutter.values(parameters, options.input.is_verbatim)?.into(),
        Method::PerFile => cutter.per_file(files)?.into(),
        Method::Default { range, .. } if trial.program.outline.roles.split => {
            cutter.program_split(files, range.clone())?.into()
        }
        Method::Range(range, block) => cutter.range(range.clone(), *block)?,
        Method::Default { range: Some(range), .. } => cutter.range(range.clone(), None)?,
        Method::Default { text, .. } => cutter.text(files, text, None)?,
        Method::Text(text, block) => cutter.text(files, text, *block)?,
    };
    if cutter.draft.chunks() == 0 {
        let is_empty = |name: &OsString| fs::metadata(name).is_ok_and(|about| about.len() == 0);
        let input = match files {
            [name] if is_empty(name) => shown(name),
            _ => "the input".to_owned(),
        };
        let hint =
            "give a text on standard input or as a file, a range such as 0..1000, or `::: VALUES`";
        return Err(Error::new(format!("{input} is empty: there is nothing to run"), hint));
    }
    Ok(cut)
}

fn split_failed(error: &SplitError) -> Error {
    Error::new(error, error.hint())
}

/// State for splitting an input into chunks.
struct InputCutter<'a> {
    reporter: &'a Reporter,
    /// True if a pipe or a device may be split into chunks while it is still being read.
    may_stream: bool,
    trial: &'a Trial<'a>,
    home: &'a Storage,
    draft: &'a mut Draft,
    own_files: OwnFiles<'a>,
}

impl InputCutter<'_> {
    /// Makes an input readable several times. An input that must be copied may have at most `max`
    /// bytes.
    fn store(&mut self, name: &OsStr, max: u64) -> Result<StoredInput, Error> {
        let input = OpenInput::open(name)?;
        self.report_terminal(&input);
        input.store(max, self.reporter, self.home, self.draft)
    }

    /// Tells the user that input is expected from the keyboard, if the input is a terminal.
    fn report_terminal(&self, input: &OpenInput) {
        if input.is_terminal() {
            let message = format!(
                "essaim: reading {} from the terminal; end it with Ctrl-D",
                shown(input.name())
            );
            self.reporter.report(message, "reading", json!({ "from": "terminal" }));
        }
    }

    /// Adds a chunk whose input is short enough to be stored in the chunk table.
    fn push_inline(&mut self, content: &[u8]) -> Result<(), Error> {
        self.draft.push_inline(content).map_err(|error| not_stored(self.home.dir(), &error))
    }
}
