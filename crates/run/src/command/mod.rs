//! Native command of a run. The grammars of `essaim run`, `exec` and `parallel`, and the library, only fill in its options. It
//! runs as on this machine: other ones get its files and its software on demand, or in a pack.

mod drops;

mod pack;
mod program;
pub mod secrets;
mod trace;

use std::path::{Component, Path, PathBuf};

use essaim_jobs::native::{Files, Native, platform};
use essaim_jobs::placeholder::has_placeholder;
use essaim_jobs::{BlobId, printable_line};
use essaim_os::file::IS_LIKE_WORKERS;
use essaim_service::report::Error;
use essaim_view::journal::JournaledRun;
use essaim_view::survey::Survey;

use crate::files::not_stored;
use crate::named_paths::NamedPaths;
use crate::options::{DataOption, RunOptions};
use crate::output::complete_killed;

pub use self::drops::Drops;

pub use self::pack::Packing;
pub use self::trace::Trace;

/// Command that has been checked.
#[derive(Debug)]
pub struct Command {
    /// Description for the workers, without the resources of a chunk.
    pub native: Native,
    /// True if other machines get only the files that the options name, and the software.
    is_narrowed: bool,
}

/// True if the program finds a data file under the path that it has here.
fn is_in_place(DataOption { name, file }: &DataOption) -> bool {
    let parts: PathBuf = file.components().filter(|part| *part != Component::CurDir).collect();
    let name = name.as_deref().map(Path::new).or(file.file_name().map(Path::new));
    name == Some(&parts) && (file.is_file() || file.is_dir())
}

/// Returns an option by which a chunk's files have other paths than the user's. Chunks cannot share a folder then.
fn reason_for_own_folder(options: &RunOptions) -> Option<&'static str> {
    let RunOptions { out_files, output, .. } = options;
    let reasons = [
        (options.discards, "--discard"),
        (
            out_files.iter().any(|file| file.destination.as_ref() != Some(&file.path)),
            "--out-file or --collect",
        ),
        (
            !out_files.is_empty() && (output.folder.is_some() || output.is_kept),
            "--results with --return",
        ),
        (!options.data.iter().all(is_in_place), "--data under another name"),
    ];
    reasons.into_iter().find_map(|(is_given, option)| is_given.then_some(option))
}

/// Checks that the options of a run fit a folder for each chunk, which it needs for some reason.
fn check_own_folder(options: &RunOptions, reason: &str) -> Result<(), Error> {
    let mut paths = options.out_files.iter().map(|file| file.path.as_str());
    let is_outside =
        |path: &&str| path.starts_with('/') || path.split('/').any(|part| part == "..");
    let (message, hint) = if options.keeps_project {
        let message = format!(
            "with {reason}, each chunk begins in a folder of its own, and not in your project"
        );
        (message, "leave out --as-here, and name the files with --in")
    } else if let Some(path) = paths.find(is_outside) {
        let message = format!("`{}` is not in the folder of a chunk", printable_line(path));
        (message, "give the program and --out-file a path in its working folder, such as out.png")
    } else {
        return Ok(());
    };
    Err(Error::new(message, hint).wrong_use())
}

impl Command {
    /// Checks the command of a run, unless its program is WebAssembly. Adds the variables that `--with` stands for.
    ///
    /// # Errors
    /// Returns an error if there is no such command, or if the options do not fit one another.
    pub fn of(options: &mut RunOptions) -> Result<Option<Command>, Error> {
        if !options.is_native {
            return Ok(None);
        }
        let shows_files = options.is_of_user && IS_LIKE_WORKERS;
        let reason = match shows_files {
            true => reason_for_own_folder(options),
            false if options.is_of_user => Some("the paths of Windows"),
            false => Some("a request to a running essaim"),
        };
        if let Some(reason) = reason {
            check_own_folder(options, reason)?;
        }
        // Only Linux shows a view, so no other system's software could run there.
        let can_send = shows_files && platform().starts_with("linux");
        if !options.with.is_empty() && !can_send || !options.served.is_empty() && !shows_files {
            let hint = "install the software on the other machines, and name the files with --in";
            return Err(Error::new("--with and --serve need a command of your own on Linux", hint)
                .wrong_use());
        }
        program::activate(options)?;
        let sends_software = can_send && (options.sends_software || !options.with.is_empty());
        let mut native = program::describe(options, sends_software)?;
        native.has_own_folder = reason.is_some();
        native.files = match shows_files {
            false => Files::Nothing,
            true if options.detach => Files::Packed,
            true => Files::Live,
        };
        native.is_sent = !shows_files && program::is_path(&options.program);
        if native.has_own_folder && shows_files && program::is_path(&options.program) {
            let file = std::path::absolute(&options.program).map_err(no_folder)?;
            native.program = file.to_string_lossy().into_owned();
        }
        let names_files =
            options.names_inputs || !options.data.is_empty() || options.input.per_file;
        let is_narrowed = native.has_own_folder || names_files && !options.keeps_project;
        Ok(Some(Command { native, is_narrowed }))
    }

    /// Describes a run of this process, unless it shows no files. `words` are those of its command that are the same for all
    /// chunks, and begin with the program.
    ///
    /// # Errors
    /// Returns an error if a folder is missing.
    pub fn survey(
        &self,
        words: Vec<String>,
        named: &NamedPaths,
        options: &RunOptions,
    ) -> Result<Option<Survey>, Error> {
        if self.native.files == Files::Nothing {
            return Ok(None);
        }
        // The command may create the path itself.
        let has_folder =
            |path: &Path| path.parent().is_none_or(|up| Path::new(".").join(up).is_dir());
        if let Some(path) = options.served.iter().find(|path| !has_folder(path)) {
            let path = printable_line(&path.to_string_lossy());
            let message = format!("--serve {path}: there is no such file or folder");
            return Err(Error::new(message, "name one in a folder that exists here").wrong_use());
        }
        let is_template = |path: &Path| has_placeholder(&path.to_string_lossy()) && !path.exists();
        if options.served.iter().any(|path| is_template(path)) {
            let hint = "name the folder of these files, or name them with --in";
            return Err(Error::new("--serve takes no placeholders", hint).wrong_use());
        }
        let mut survey = survey_of(words, &options.env)?;
        survey.served.clone_from(&options.served);
        survey.named = named.paths().collect();
        survey.software.extend(options.with.iter().map(PathBuf::from));
        survey.is_narrowed = self.is_narrowed;
        survey.is_elsewhere = options.detach;
        Ok(Some(survey))
    }
}

fn no_folder(error: std::io::Error) -> Error {
    Error::new(format!("cannot find the working folder: {error}"), "change to one that exists")
}

/// Describes a run of this process with some words, and with further variables.
fn survey_of(words: Vec<String>, variables: &[(String, String)]) -> Result<Survey, Error> {
    let mut survey = Survey::of_this_process(words).map_err(no_folder)?;
    survey.variables.extend(variables.iter().map(|(name, value)| (name.into(), value.into())));
    Ok(survey)
}

/// Returns an identifier that no other run has.
pub fn new_id() -> BlobId {
    BlobId(rand::random())
}

/// Begins the journal of the run `id` in a home.
pub fn begin(home: &Path, id: BlobId, survey: &Survey) -> Result<JournaledRun, Error> {
    complete_killed(home)?;
    survey.begin(home, id).map_err(|error| not_stored(home, &error))
}

/// Begins the journal of a stored job anew, if it has none, and its chunks need nothing of it but the software. That is then
/// the one which this process finds.
pub fn restore(home: &Path, job: &essaim_jobs::Description) -> Result<(), Error> {
    let Some(Native { program, run: Some(id), has_own_folder: true, .. }) = job.program.native()
    else {
        return Ok(());
    };
    if JournaledRun::open(home, *id).is_none() {
        let survey = survey_of([std::slice::from_ref(program), &job.argv].concat(), &job.env)?;
        begin(home, *id, &Survey { is_narrowed: true, ..survey })?;
    }
    Ok(())
}
