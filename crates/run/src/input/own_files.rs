//! Files of single chunks (`--in` with placeholders): their paths, and the trees that carry them.

use std::fs::File;
use std::mem::take;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use essaim_jobs::output::archive_path;
use essaim_jobs::placeholder::{has_placeholder, has_value, replace_placeholders, without_values};
use essaim_jobs::{BlobRef, Diagnostic, tree};
use essaim_service::report::{Error, Reporter};
use essaim_store::Draft;

use super::Method;
use crate::files::{name_for_program, not_stored, unreadable};
use crate::options::RunOptions;
use crate::trees::{Known, Large, Listing};

/// Paths that `--in` names.
#[derive(Debug, Default)]
pub struct InPaths {
    /// Paths for all chunks.
    pub common: Vec<String>,
    /// Paths for each chunk. Empty if no path has a placeholder.
    pub own: Vec<Vec<String>>,
}

/// Determines how the input is split, as [`Method::of`] does. Names of values in `--in` and `--memory` become
/// numbers, too. With `--per-file -N`, the names of the files become values. So they do if a program without
/// a folder of its own opens the files itself, and gets no standard input.
///
/// # Errors
/// Returns the errors of [`Method::of`].
pub fn method(
    options: &mut RunOptions,
    has_own_folder: bool,
    reporter: &Reporter,
) -> Result<Method, Error> {
    let input = &mut options.input;
    // The names in a list are not known yet, and a program would take one with a dash for an option.
    let has_names = input.files_from.is_none() && !input.files.is_empty();
    let is_opened = !has_own_folder
        && has_names
        && input.files.iter().all(|name| is_plain_name(name))
        && options.args.iter().any(|arg| arg == "{}" || arg == "{1}");
    if input.per_file && input.values.is_none() && (input.values_per_chunk.is_some() || is_opened) {
        if !options.args.iter().any(|arg| has_placeholder(arg)) {
            let message =
                "with --per-file -N, a chunk has several files, and no argument names them";
            return Err(
                Error::new(message, "add `-- {}` for all of them, or `-- {1} {2}`").wrong_use()
            );
        }
        let list = input.files_from.take().map(|list| vec!["::::".into(), list]);
        input.values =
            Some(list.unwrap_or_else(|| [vec![":::".into()], take(&mut input.files)].concat()));
        input.per_file = false;
        options.add_input("{}".to_owned());
    }
    let count = options.args.len();
    options.args.append(&mut options.in_paths);
    options.args.extend(options.chunk_memory.clone());
    let method = Method::of(options, reporter);
    options.chunk_memory = options.chunk_memory.take().and_then(|_| options.args.pop());
    options.in_paths = options.args.split_off(count);
    method
}

/// True if the name of an input is a value by which a program can open that.
fn is_plain_name(name: &std::ffi::OsStr) -> bool {
    let is_value = |text: &str| !text.starts_with(['-', ':']) && !text.contains(['\t', '\n']);
    name.to_str().is_some_and(is_value) && Path::new(name).is_file()
}

impl InPaths {
    /// Replaces the placeholders in `templates` for each chunk. `files` are the input files.
    ///
    /// # Errors
    /// Returns an error if the placeholders do not fit the input.
    pub fn of(
        templates: &[String],
        method: &Method,
        files: &[std::ffi::OsString],
    ) -> Result<InPaths, Error> {
        let wrong = |error: essaim_jobs::placeholder::PlaceholderError| {
            Error::new(&error, error.hint()).wrong_use()
        };
        let is_own = |template: &String| {
            method.has_values() && (has_value(template) || without_values(template).is_err())
        };
        let (own, common): (Vec<String>, Vec<String>) = templates.iter().cloned().partition(is_own);
        let common = common
            .iter()
            .map(|template| without_values(template))
            .collect::<Result<_, _>>()
            .map_err(wrong)?;
        let (values, inputs): (u8, Box<dyn Iterator<Item = Vec<u8>>>) = match method {
            _ if own.is_empty() => return Ok(InPaths { common, own: Vec::new() }),
            Method::Values(parameters) => {
                let inputs = parameters.inputs().map_err(|error| super::split_failed(&error))?;
                (parameters.values_per_chunk() as u8, Box::new(inputs))
            }
            _ => (1, Box::new(files.iter().map(|file| file.as_encoded_bytes().to_vec()))),
        };
        let paths =
            |(chunk, input): (u32, Vec<u8>)| replace_placeholders(&own, values, &input, chunk);
        let own = (0..).zip(inputs).map(paths).collect::<Result<_, _>>().map_err(wrong)?;
        Ok(InPaths { common, own })
    }

    /// Returns all paths.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.common.iter().chain(self.own.iter().flatten())
    }
}

/// Writer of the trees of a job's chunks.
#[derive(Default)]
pub struct OwnFiles<'a> {
    pub paths: &'a [Vec<String>],
    /// True if each chunk has files of its own, in such trees or in their places.
    pub are_named: bool,
    pub is_native: bool,
    /// True if the tree of a chunk also has the input file of `--per-file`.
    pub has_input: bool,
    /// [Times](Listing::times) of the files for all chunks.
    pub common: &'a [SystemTime],
    pub known: Known,
    /// Large files that the draft has.
    pub added: std::collections::HashSet<BlobRef>,
    pub has_warned: bool,
    pub has_withheld: bool,
}

impl OwnFiles<'_> {
    /// Gives the next chunk of a draft in the home `home` its tree, if chunks have any. `input` is the
    /// file that the chunk gets as its input.
    ///
    /// # Errors
    /// Returns the errors of [`Listing::add`] and [`Listing::pack`].
    pub fn add(
        &mut self,
        input: Option<&Path>,
        draft: &mut Draft,
        home: &Path,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        if self.paths.is_empty() && !self.has_input {
            return Ok(());
        }
        let paths = self.paths.get(draft.chunks() as usize).map_or(&[][..], Vec::as_slice);
        let mut listing = Listing::default().with(paths, self.is_native)?;
        if self.has_input
            && let Some(input) = input
        {
            listing.add_data(input, &archive_path(&name_for_program(input.as_os_str())))?;
        }
        self.has_warned = self.has_warned || warn_of_moved(&listing, reporter);
        self.has_withheld = self.has_withheld || listing.report_withheld(reporter);
        self.add_listed(&listing, draft, home)
    }

    /// Gives the next chunk of a draft the tree of a listing.
    ///
    /// # Errors
    /// Returns the errors of [`Listing::pack`].
    pub fn add_listed(
        &mut self,
        listing: &Listing,
        draft: &mut Draft,
        home: &Path,
    ) -> Result<(), Error> {
        let not_stored = |error| not_stored(home, &error);
        let file = draft.begin_tree().map_err(not_stored)?;
        let (tree, large) =
            listing.pack(&file, home, self.common, tree::BLOBS, &mut self.known, draft)?;
        for Large { blob, path } in large.into_iter().filter(|file| self.added.insert(file.blob)) {
            let number = File::open(&path).and_then(|file| draft.file(&path, Arc::new(file)));
            draft.data(blob, number.map_err(|error| unreadable(path.as_os_str(), &error))?);
        }
        draft.end_tree(&tree.blobs).map_err(not_stored)
    }
}

/// Warns if the program gets other paths than the user has typed. Returns true then.
pub fn warn_of_moved(listing: &Listing, reporter: &Reporter) -> bool {
    let Some((typed, inner)) = listing.moved().first() else { return false };
    let message = format!("the program gets {typed} as {inner}, inside its own folder");
    let hint =
        "if it prints such names, run essaim in a folder above the files, with relative paths";
    reporter.warn(&Diagnostic::new(message, hint), "other-name");
    true
}
