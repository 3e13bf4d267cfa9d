//! Creates chunks from lists of values, from whole files, and from ranges of integers.

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::Path;

use essaim_base::blob::Blob;
use essaim_jobs::bounds::{self, TooLong};

use essaim_jobs::placeholder::{has_placeholder, has_value};
use essaim_jobs::split::{self, InputSize, Parameters};
use essaim_jobs::{Diagnostic, FileName};
use essaim_os::file::{bytes_of_name, name_of_bytes, wildcard_matches};
use essaim_service::report::Error;
use serde_json::json;

use super::parameters::check_arguments;
use super::{Cut, InputCutter, split_failed};

use crate::cutting::Cutting;
use crate::files::{
    StoredInput, check_length, hash, name_for_program, namesakes, not_stored, shown, unreadable,
};
use crate::trial::{SizeChoice, SizeQuery};

/// Number of bytes of standard input that show if it is a list of files.
const LIST_START_BYTES: usize = 4_096;
/// Commands that never read their standard input.
const ONLY_ARGUMENTS: [&str; 6] = ["basename", "dirname", "echo", "expr", "printf", "touch"];

impl InputCutter<'_> {
    /// Creates one chunk for each combination of values, or for several if `-N` requests it.
    pub(super) fn values(
        &mut self,
        parameters: &Parameters,
        is_verbatim: bool,
    ) -> Result<SizeChoice, Error> {
        for (chunk, input) in parameters.inputs().map_err(|e| split_failed(&e))?.enumerate() {
            if chunk == 0 {
                self.check_transfer(is_verbatim)?;
                self.report_file(&input);
            }
            self.own_files.add(None, self.draft, self.home.dir(), self.reporter)?;
            self.draft.push_copy(&input).map_err(|error| not_stored(self.home.dir(), &error))?;
        }
        Ok(match NonZeroU64::new(parameters.per_chunk()) {
            Some(several) if several.get() > 1 => {
                SizeChoice::requested("by value", "values", several)
            }
            _ => SizeChoice::determined("one per value"),
        })
    }

    /// True if a native program gets the values of a chunk only on its standard input.
    fn lacks_values(&self) -> bool {
        let spec = &self.trial.spec;
        spec.program.is_native()
            && !spec.argv.iter().any(|arg| has_value(arg))
            && !spec.chunk_env.iter().any(|(_, value)| has_value(value))
            && (spec.values == 0 || spec.argv.iter().any(|arg| has_placeholder(arg)))
    }

    /// Refuses to send files to a command of the system that has only options. `md5sum` would sum their names instead.
    fn check_transfer(&self, is_verbatim: bool) -> Result<(), Error> {
        let spec = &self.trial.spec;
        let is_filter = spec.program.native().is_some_and(|native| !native.program.contains('/'))
            && spec.argv.iter().all(|arg| arg.starts_with('-'));
        if !self.own_files.are_named || !self.lacks_values() || !is_filter || is_verbatim {
            return Ok(());
        }
        let message = "each chunk gets files, but the program gets no value as an argument";
        let hint = "add `-- {}`, or --verbatim if it reads its values from standard input";
        Err(Error::new(message, hint).wrong_use())
    }

    /// Tells the user if an argument of the program is the name of a file that the program does not
    /// get. `input` contains the values of one chunk.
    fn report_file(&self, input: &[u8]) {
        let spec = &self.trial.spec;
        let mut values = input.split(|byte| *byte == b'\t').map(name_of_bytes);
        if let Some(value) = values.clone().find(|value| !wildcard_matches(value).is_empty()) {
            let message = format!(
                "essaim: the program gets the value {} as it is; for the files that match it, \
                 write it without `:::`, and add --per-file",
                shown(&value)
            );
            return self.reporter.report(
                message,
                "wildcard-value",
                json!({ "value": shown(&value) }),
            );
        } else if self.lacks_values() {
            let message = "the program gets each value on standard input, and not as an argument";
            let hint = "add `-- {}`";
            let are_files = values.all(|value| Path::new(&value).exists());
            return self.warn_of_stdin(Diagnostic::new(message, hint), are_files);
        } else if spec.values == 0
            || !spec.program.has_own_folder()
            || !spec.data.files().is_empty()
            || !self.own_files.paths.is_empty()
        {
            return;
        }
        if let Some((column, file)) =
            (1..).zip(values).find(|(_, value)| Path::new(value).is_file())
        {
            let column = if spec.values > 1 { format!("{column}") } else { String::new() };
            let message = format!(
                "essaim: {} is a file, and the program gets only its name; to send the file, too, \
                 add --in {{{column}}}, or name files with --per-file instead of the list",
                shown(&file)
            );
            self.reporter.report(message, "name-only", json!({ "file": shown(&file) }));
        }
    }

    /// Warns if the lines of standard input seem to be meant as the arguments of a native program, as for GNU parallel.
    pub(super) fn report_list(&self, stdin: &Blob) {
        let Some(native) = self.trial.spec.program.native() else { return };
        let Ok(start) = stdin.read(0, LIST_START_BYTES) else { return };
        // The last line may be incomplete.
        let end = start.iter().rposition(|byte| *byte == b'\n').unwrap_or(start.len());
        let mut lines = start[..end].split(|byte| *byte == b'\n');
        let are_files = lines.all(|line| Path::new(&name_of_bytes(line)).exists());
        let message = if are_files {
            "standard input lists files, and the program gets the list as a text; if you mean that, give `-` as INPUT"
        } else if ONLY_ARGUMENTS.contains(&native.name()) {
            "the program gets the lines on standard input, which it does not read"
        } else {
            return;
        };
        let hint = "add `-- {} :::: -`";
        self.warn_of_stdin(Diagnostic::new(message, hint), are_files);
    }

    fn warn_of_stdin(&self, warning: Diagnostic, are_files: bool) {
        let fields =
            json!({ "message": warning.message, "hint": warning.hint, "files": are_files });
        self.reporter.report(format!("essaim: {warning}"), "value-on-stdin", fields);
    }

    /// Creates one chunk from each input file.
    pub(super) fn per_file(&mut self, names: &[OsString]) -> Result<SizeChoice, Error> {
        split::check_count(names.len() as u64).map_err(|e| split_failed(&e))?;
        let has_namesakes = namesakes(names, |name| Path::new(name).file_name()).is_some();
        for name in names {
            let StoredInput { number, file, len, is_copy } =
                self.store(name, bounds::FILE_BYTES)?;
            let unreadable = |error| unreadable(name, &error);
            let shown = shown(name);
            split::check_file(&shown, len, bounds::FILE_BYTES).map_err(|e| split_failed(&e))?;
            let label =
                if has_namesakes { name } else { Path::new(name).file_name().unwrap_or(name) };
            self.draft.name(&label.to_string_lossy());
            let argument = self.file_argument(name)?;
            let input = (!is_copy && name != "-").then_some(Path::new(name));
            self.own_files.add(input, self.draft, self.home.dir(), self.reporter)?;
            if len <= bounds::INLINE_INPUT as u64 && argument.is_none() {
                let mut content = Vec::new();
                (&*file).take(len).read_to_end(&mut content).map_err(unreadable)?;
                check_length(name, content.len() as u64, len)?;
                self.push_inline(&content)?;
                continue;
            }
            let blob = hash(name, &file, len, self.draft)?;
            let added = match argument {
                Some(argument) => self.draft.push_file(argument, blob, number),
                None => self.draft.push_blob(blob, number, 0),
            };
            added.map_err(|error| not_stored(self.home.dir(), &error))?;
            if self.own_files.has_input && input.is_some() {
                self.draft.count_once(len);
            }
        }
        Ok(SizeChoice::determined("one per file"))
    }

    /// Returns the name of an input file if it replaces placeholders in the program's arguments, or
    /// in the names of output files.
    fn file_argument(&self, name: &OsStr) -> Result<Option<FileName>, Error> {
        let spec = &self.trial.spec;
        if spec.values == 0 {
            return Ok(None);
        }
        let known = if spec.program.has_own_folder() {
            name_for_program(name)
        } else {
            name.to_string_lossy().into_owned()
        };
        let argument = known.try_into().map_err(|error: TooLong| {
            let hint = "change to the folder of the files, or leave out the placeholders";
            Error::of(&error, hint).in_context(shown(name)).wrong_use()
        })?;
        check_arguments(&spec.argv, spec.values, bytes_of_name(name), self.draft.chunks() as u32)?;
        Ok(Some(argument))
    }

    /// Splits a range of integers into chunks of `block` integers each. Without a requested number,
    /// a trial run determines it.
    pub(super) fn range(
        &mut self,
        range: Range<u64>,
        block: Option<NonZeroU64>,
    ) -> Result<Cut, Error> {
        let size = match block {
            Some(block) => SizeChoice::requested("by range", "integers", block),
            None => {
                let total = range.end - range.start;
                let key = String::from("range");
                let method = "by range";
                let unit = "integers";
                let query = SizeQuery { method, key, unit, total, file: None };
                self.trial.size(query, InputSize::range(total), |at, len| {
                    let piece = range.start + at..range.start + at + len;
                    Ok(Some((split::range_input(&piece).into(), len)))
                })?
            }
        };
        let block = size.block.unwrap_or(NonZeroU64::MIN);
        let mut pieces = split::split_range(range, block).map_err(|e| split_failed(&e))?;
        pieces.try_for_each(|piece| self.push_inline(&split::range_input(&piece)))?;
        Ok(Cut { cutting: size.is_divisible().then_some(Cutting::Range), size, rest: None })
    }
}
