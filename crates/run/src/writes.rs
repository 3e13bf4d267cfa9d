//! Checks all files that a command would write for a job, before it writes the first one: `-o`,
//! `--joblog`, `--results`, `--out-file` and `--collect`. None of them is used otherwise, all chunks
//! write to different files, and all places can be written.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::manifest::Arg;
use essaim_jobs::placeholder::replace_in_path;
use essaim_jobs::{ChunkInput, OutFile, bounds};
use essaim_node::{ChunkLabel, ChunkLabels, Segment};
use essaim_os::file::{caseless, is_pipe};
use essaim_os::stdio::{stdin_file, stdout_file};
use essaim_service::report::Error;
use essaim_store::JobFiles;

use super::files::name_for_program;
use super::input::Method;
use super::output::{
    check_destination, check_folder, check_place, is_common, no_destination, result_names,
};
use super::remembered::Remembered;
use crate::earlier_results::Earlier;
use crate::options::{OutputOptions, RunOptions, is_dash};
use crate::used_files::{Purpose, UsedFiles, check_names, full_path};

/// Files that a command writes for a job.
struct Writes<'a> {
    output: &'a OutputOptions,
    out_files: &'a [OutFile],
    /// Maximum number of values per chunk, for the placeholders in the paths of output files.
    values: u8,
    /// Folder at which these paths begin.
    base: &'a Path,
    /// True if an existing file for the log must be a log, because the command may continue it.
    continues_log: bool,
    /// True if each output file may turn out to be a folder.
    has_trees: bool,
}

/// Properties of a chunk from which the names of its files are made.
#[derive(Default)]
struct Chunk {
    number: u32,
    /// Values or file name of the chunk, for placeholders.
    input: Vec<u8>,
    /// Name of the chunk in the folder of `--results`.
    name: Option<String>,
}

/// Checks the files that `essaim run` writes, and returns all files that it uses beside those of
/// single chunks. `sources` are the files that it reads, and `files` the names of its input files.
/// `chunks` is the number of chunks of a text or a range, as far as it is known.
///
/// # Errors
/// Returns an error if there are too many output files, if one has no place on this machine, if the
/// placeholders in a path do not fit the input, if a file would be replaced, or if a place cannot
/// be written.
pub fn check_run(
    options: &RunOptions,
    sources: &[(Purpose, PathBuf)],
    method: &Method,
    files: &[OsString],
    chunks: u32,
    has_trees: bool,
) -> Result<UsedFiles, Error> {
    check_options(options)?;
    let output = &options.output;
    let out_files = &options.out_files[..];
    let values = method.values_for(&options.args, out_files);
    // `essaim attach` writes the log of a detached job.
    let continues_log = options.resume || options.detach;
    let writes =
        Writes { output, out_files, values, base: Path::new(""), continues_log, has_trees };
    let sources = || read_files(sources);
    match method {
        Method::Values(parameters) => {
            let inputs = parameters.inputs().map_err(|error| Error::of(&error, error.hint()))?;
            let chunk = |(number, input): (u32, Vec<u8>)| {
                let name = ChunkLabel::of(&ChunkInput::of(&input.clone().into())).name;
                Chunk { number, input, name }
            };
            writes.check(sources, (0..).zip(inputs).map(chunk))
        }
        Method::PerFile => {
            let chunk = |(number, file): (u32, &OsString)| {
                let name = Path::new(file).file_name().unwrap_or(file).to_string_lossy().into();
                Chunk { number, input: name_for_program(file).as_bytes().into(), name: Some(name) }
            };
            writes.check(sources, (0..).zip(files).map(chunk))
        }
        Method::Range(..) | Method::Text(..) | Method::Default { .. } => {
            writes.check(sources, (0..chunks).map(|number| Chunk { number, ..Chunk::default() }))
        }
    }
}

/// Checks the files that a command writes for a stored job, as [`check_run`] does. The paths of
/// output files begin at `base`. `key` is the file with the author's key, if the command reads one.
/// Blocks.
///
/// # Errors
/// Returns an error if a file would be replaced, or if a place cannot be written.
pub fn check_stored(
    saved: Option<&JobFiles>,
    output: &OutputOptions,
    base: &Path,
    key: Option<&Path>,
) -> Result<UsedFiles, Error> {
    let writes =
        Writes { output, out_files: &[], values: 0, base, continues_log: true, has_trees: false };
    let notes = saved.map(Remembered::of).unwrap_or_default();
    let files = saved.map(|saved| saved.row().files.clone()).unwrap_or_default();
    let sources = || {
        let mut used = notes.used();
        key.into_iter().for_each(|key| used.add_read(key, Purpose::Key));
        // The others are copies in the job's folder.
        let inputs = files.iter().filter(|path| path.is_absolute());
        inputs.for_each(|path| used.add_read(path, Purpose::Input));
        used
    };
    // The chunks of a job from another machine are not known here.
    let own = saved.filter(|saved| !saved.row().remote);
    let Some((saved, (inputs, outputs))) = own.and_then(|saved| Some((saved, saved.open().ok()?)))
    else {
        return writes.check(sources, std::iter::empty());
    };
    let manifest = Arc::new(saved.row().manifest.body.clone());
    let inputs = inputs.into();
    let outputs = outputs.into();
    let mut labels = ChunkLabels::new(Segment { manifest: Arc::clone(&manifest), inputs, outputs });
    let chunks = (0..manifest.chunks).map(|chunk| {
        let input = (manifest.description.values > 0).then(|| labels.values(chunk)).flatten();
        let input = input.unwrap_or_default().to_vec();
        Chunk { number: labels.number(chunk), input, name: labels.short_name(chunk) }
    });
    let has_trees = manifest.description.has_trees;
    let writes = Writes {
        out_files: &manifest.description.out_files,
        values: manifest.description.values,
        has_trees,
        ..writes
    };
    writes.check(sources, chunks)
}

/// Returns the files that a command uses because it reads `sources`. The name `-` stands for
/// standard input.
pub fn read_files(sources: &[(Purpose, PathBuf)]) -> UsedFiles {
    let mut used = UsedFiles::default();
    for (purpose, path) in sources {
        if is_dash(path) {
            used.add_stream(stdin_file(), Purpose::Stdin);
        } else {
            used.add_read(path, *purpose);
        }
    }
    used
}

/// Checks that each output file of a run has exactly one place.
fn check_options(options: &RunOptions) -> Result<(), Error> {
    let out_files = &options.out_files;
    let wrong = |message: String, hint| Err(Error::new(message, hint).wrong_use());
    if out_files.len() > bounds::OUT_FILES {
        let count = out_files.len();
        let most = bounds::OUT_FILES;
        let message = format!("there are {count} output files, and at most {most} are allowed");
        return wrong(message, "let the program write into one folder, and use --collect");
    }
    let named = out_files.iter().find_map(|file| file.destination.as_ref());
    match (&options.output.folder, named) {
        (None, Some(_)) if options.output.is_kept => {
            let hint = "leave out `FILE=`; the description of a chunk lists its files";
            wrong("the API writes no output files to this machine".to_owned(), hint)
        }
        (None, _) if options.output.is_kept => Ok(()),
        (None, _) => out_files.iter().find_map(no_destination).map_or(Ok(()), Err),
        (Some(folder), Some(file)) => {
            let file = file.as_str();
            let folder = folder.display();
            let message = format!("there are two places for a file: {file} and {folder}");
            wrong(message, "with --results DIR, leave out what precedes the `=`")
        }
        (Some(_), None) => Ok(()),
    }
}

impl Writes<'_> {
    /// Checks the files against `sources`, against each other, and against the disk.
    fn check(
        &self,
        sources: impl FnOnce() -> UsedFiles,
        chunks: impl Iterator<Item = Chunk>,
    ) -> Result<UsedFiles, Error> {
        let OutputOptions { file, folder, job_log, .. } = self.output;
        let written =
            [(file, Purpose::Output), (job_log, Purpose::Log), (folder, Purpose::Results)];
        if self.out_files.is_empty() && written.iter().all(|(path, _)| path.is_none()) {
            return Ok(UsedFiles::default());
        }
        let mut used = sources();
        if self.output.is_printed() || job_log.as_deref().is_some_and(is_dash) {
            used.add_stream(stdout_file(), Purpose::Stdout);
        }
        for (path, purpose) in written {
            let path = path.as_deref().filter(|path| purpose == Purpose::Results || !is_dash(path));
            path.filter(|path| !is_pipe(path)).map_or(Ok(()), check_names)?;
            path.map_or(Ok(()), |path| used.add_written(path, purpose))?;
        }
        let numbered = folder.as_deref().filter(|folder| used.has_numbered_in(folder));
        let earlier = folder.as_deref().map(|folder| Earlier::in_folder(folder, &used));
        let mut earlier = earlier.filter(|earlier| !earlier.is_empty());
        let needs_chunks = numbered.is_some() || earlier.is_some() || !self.out_files.is_empty();
        let mut chunks = chunks.take_while(|_| needs_chunks).peekable();
        let first = chunks.peek().map(|chunk| chunk.number);
        let mut paths = Paths::default();
        for chunk in chunks {
            if let Some(folder) = numbered {
                let names = result_names(chunk.number, chunk.name.as_deref());
                names.iter().try_for_each(|name| used.check(&folder.join(name)))?;
            }
            if let Some(earlier) = &mut earlier {
                // The names of the chunks of a text are checked when their outputs arrive.
                let names =
                    chunk.name.as_deref().map(|name| result_names(chunk.number, Some(name)));
                earlier.replace(chunk.number, names.as_ref(), true)?;
            }
            paths.add(self, &used, &chunk)?;
        }
        if let Some((earlier, first)) = earlier.zip(first) {
            earlier.check_none_from(first)?;
        }
        paths.check_nesting()?;
        check_destination(self.output, self.continues_log)?;
        // The others are created when the first file arrives.
        let existing = paths
            .folders
            .iter()
            .filter_map(|folder| folder.ancestors().find(|ancestor| ancestor.exists()));
        existing.collect::<BTreeSet<_>>().into_iter().try_for_each(check_folder)?;
        Ok(used)
    }
}

/// Paths of the output files of a job. They are absolute, and lead through no links.
#[derive(Default)]
struct Paths {
    /// Output files, and folders for all files in a folder of the program, in [`caseless`] form.
    written: BTreeSet<PathBuf>,
    /// Folders that contain output files.
    folders: BTreeSet<PathBuf>,
}

impl Paths {
    /// Adds the output files of a chunk.
    fn add(&mut self, writes: &Writes<'_>, used: &UsedFiles, chunk: &Chunk) -> Result<(), Error> {
        let replace = |path: &Arg| {
            let replaced =
                replace_in_path(path.as_str(), writes.values, &chunk.input, chunk.number);
            replaced.map_err(|error| Error::new(&error, error.hint()).wrong_use())
        };
        for file @ OutFile { path, destination } in writes.out_files {
            let is_folder = replace(path)?.ends_with('/');
            let Some(pattern) = destination else { continue };
            if writes.output.folder.is_some() {
                continue;
            }
            let destination = replace(pattern)?;
            let wrong = |message: String, hint| Err(Error::new(message, hint).wrong_use());
            if parents(&destination) > parents(pattern.as_str()) {
                let message = format!("a value leads out of the folder: {destination}");
                return wrong(message, "write {/} for the name of a file without its folder");
            }
            check_names(Path::new(&destination))?;
            let path = writes.base.join(&destination);
            used.check(&path)?;
            let full = full_path(&path);
            if is_folder || writes.has_trees && full.is_dir() {
                self.folders.insert(full.clone());
            } else {
                check_place(&full)?;
                self.folders.extend(full.parent().map(Path::to_owned));
            }
            let is_own = !(writes.has_trees && is_common(file));
            if is_own && !self.written.insert(caseless(full)) {
                let message = format!("{destination} would be written twice");
                let hint = if pattern.as_str().contains("{/") {
                    "if inputs in two folders have one name, write {} or {.}, which keep the \
                     folder, or {#} for the number of the chunk"
                } else {
                    "write {#} for the number of the chunk; with --per-file or `:::`, write {/} for \
                     the name of the file, or {} for the value"
                };
                return wrong(message, hint);
            }
        }
        Ok(())
    }

    /// Checks that no output file or folder is inside another one, where two files could have the
    /// same path.
    fn check_nesting(&self) -> Result<(), Error> {
        let outer = |path: &PathBuf| {
            path.ancestors().skip(1).find(|above| self.written.contains(*above)).map(Path::to_owned)
        };
        match self.written.iter().find_map(|path| Some((path, outer(path)?))) {
            Some((path, outer)) => {
                let path = path.display();
                let outer = outer.display();
                let message = format!("{path} is inside {outer}, and both would be written");
                let hint = "choose folders that are not inside each other";
                Err(Error::new(message, hint).wrong_use())
            }
            None => Ok(()),
        }
    }
}

/// Returns the number of steps to the folder above in a path.
fn parents(path: &str) -> usize {
    Path::new(path).components().filter(|part| *part == Component::ParentDir).count()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use essaim_os::testing::symlink;

    use super::*;

    fn file(path: &str, destination: &str) -> OutFile {
        let arg = |text: &str| Arg::try_from(text.to_owned()).unwrap();
        OutFile { path: arg(path), destination: Some(arg(destination)) }
    }

    /// Checks output files of a run with `--per-file`. Returns the error message, if there is one.
    fn checked(out_files: Vec<OutFile>, names: &[&str]) -> Result<(), String> {
        let options = RunOptions { out_files, ..RunOptions::new("program.wasm".into()) };
        let names: Vec<OsString> = names.iter().map(OsString::from).collect();
        let sources: Vec<_> = names.iter().map(|name| (Purpose::Input, name.into())).collect();
        let checked = check_run(&options, &sources, &Method::PerFile, &names, 0, false);
        checked.map(drop).map_err(|fail| fail.to_string())
    }

    #[test]
    fn no_file_is_written_twice_or_over_an_input() {
        let names = ["a/x.jpg", "b/x.jpg"];
        assert_eq!(checked(vec![file("/out", "small/{}")], &names), Ok(()));
        assert_eq!(checked(vec![file("/{/}", "{#}")], &names), Ok(()));
        for (destination, message) in [
            ("small/{/}", "small/x.jpg would be written twice"),
            ("./{}", "the command also uses ./a/x.jpg"),
            ("b/x.jpg", "the command also uses b/x.jpg"),
        ] {
            let refused = checked(vec![file("/out", destination)], &names).unwrap_err();
            assert!(refused.starts_with(message), "{refused}");
        }
        let both = vec![file("/a", "{#}"), file("/b", "{#}")];
        assert!(checked(both, &names).is_err());
        let log = Some("small/log".into());
        let output = OutputOptions { job_log: log, ..OutputOptions::default() };
        let out_files = vec![file("/out", "small/log")];
        let options = RunOptions { out_files, output, ..RunOptions::new("program.wasm".into()) };
        assert!(check_run(&options, &[], &Method::PerFile, &["a".into()], 0, false).is_err());
    }

    #[test]
    fn no_file_is_written_inside_another() {
        let inside = |out_files, names: &[&str]| {
            let refused = checked(out_files, names).unwrap_err();
            assert!(refused.contains("is inside"), "{refused}");
        };
        inside(vec![file("/out", "small/{}")], &["a", "a-b", "a/b"]);
        inside(vec![file("/out/", "all/{#}"), file("/log", "all/{#}/log")], &["a"]);
    }

    #[test]
    fn only_a_file_can_be_replaced_and_no_link_hides_an_input() {
        let dir = tempfile::tempdir().unwrap();
        let photos = dir.path().join("photos");
        fs::create_dir(&photos).unwrap();
        fs::write(photos.join("bee.jpg"), "").unwrap();
        symlink(&photos, dir.path().join("link")).unwrap();
        let root = dir.path().display();
        let input = format!("{root}/photos/bee.jpg");
        let long = "x".repeat(256);
        let check =
            |path, to: &str| checked(vec![file(path, &format!("{root}/{to}"))], &[input.as_str()]);
        for (to, message) in [
            ("link/{/}", "would replace it"),
            ("photos/../photos/{/}", "would replace it"),
            ("photos", "is no file"),
            (long.as_str(), "255 bytes"),
        ] {
            let refused = check("/out", to).unwrap_err();
            assert!(refused.contains(message), "{refused}");
        }
        assert_eq!(check("/out/", "photos"), Ok(()));
        assert_eq!(check("/out", "link/{/.}.png"), Ok(()));
    }

    #[test]
    fn the_name_of_a_file_does_not_lead_out_of_the_folder() {
        assert_eq!(checked(vec![file("/out", "small/{}")], &["../../a.jpg"]), Ok(()));
        let out_files = [file("/out", "small/{}")];
        let output = &OutputOptions::default();
        let base = Path::new("");
        let writes = Writes {
            output,
            out_files: &out_files,
            values: 1,
            base,
            continues_log: false,
            has_trees: false,
        };
        let add = |input: &str| {
            let chunk = Chunk { input: input.into(), ..Chunk::default() };
            Paths::default().add(&writes, &UsedFiles::default(), &chunk)
        };
        assert!(add("x/../../../a").is_err() && add("x/a").is_ok());
    }

    #[test]
    fn chunks_of_a_text_need_their_number() {
        let check = |destination| {
            let out_files = vec![file("/out", destination)];
            let options = RunOptions { out_files, ..RunOptions::new("program.wasm".into()) };
            let range = Method::Range(0..10, None);
            check_run(&options, &[], &range, &[], 2, false).is_ok()
        };
        assert!(check("part-{#}"));
        assert!(!check("part") && !check("{}") && !check("{1}"));
    }

    #[test]
    #[cfg(unix)]
    fn a_folder_that_refuses_files_is_found_before_the_job_starts() {
        let out_files = vec![file("/out", "/dev/null/new/{#}")];
        let options = RunOptions { out_files, ..RunOptions::new("program.wasm".into()) };
        let refused = check_run(&options, &[], &Method::Range(0..10, None), &[], 2, false)
            .unwrap_err()
            .to_string();
        assert!(refused.starts_with("cannot write into /dev/null: "), "{refused}");
    }
}
