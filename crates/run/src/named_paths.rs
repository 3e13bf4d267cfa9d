//! Paths that the options and the values of a command name. Its run is granted them.

use std::ffi::OsString;
use std::mem::take;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use essaim_jobs::Description;
use essaim_jobs::placeholder::{replace_in_path, replace_placeholders, without_values};
use essaim_service::report::Error;
use essaim_store::Draft;
use essaim_view::journal::JournaledRun;
use essaim_view::survey::Survey;

use crate::files::metadata;
use crate::input::{InPaths, Method};
use crate::options::{RunOptions, is_dash};

/// Number of the words that are examined at once for paths.
const WORDS: usize = 4_096;

/// Files and folders of the user's that a command uses in their places.
#[derive(Clone, Debug, Default)]
pub struct NamedPaths {
    pub inputs: Vec<PathBuf>,
    /// True if the values of the chunks name some of them.
    pub are_of_chunks: bool,
    pub outputs: Vec<PathBuf>,
    pub checkpoints: Vec<PathBuf>,
    /// Outputs and checkpoints with a placeholder for the number of a chunk, if that is known only for each job.
    numbered: Vec<String>,
    /// True if the folders of the outputs are made before the command starts.
    makes_folders: bool,
}

/// True if an output is the working folder. It stands for the new entries there, which any run may make.
fn is_working_folder(path: &Path) -> bool {
    path.components().all(|part| part == Component::CurDir)
}

fn make_folder_of(output: &Path) -> io::Result<()> {
    output.parent().map_or(Ok(()), fs::create_dir_all)
}

/// Checks that the placeholders in the path of each output make one path for the first chunk.
fn check_outputs(options: &RunOptions, method: &Method) -> Result<(), Error> {
    let values = method.values_for(&[], &options.out_files);
    let input = match method {
        Method::Values(parameters) => parameters.inputs().ok().and_then(|mut all| all.next()),
        _ => Some(b"input".to_vec()),
    };
    let Some(input) = input else { return Ok(()) };
    for file in &options.out_files {
        replace_in_path(file.path.as_str(), values, &input, 0)
            .map_err(|error| Error::new(&error, error.hint()).wrong_use())?;
    }
    Ok(())
}

impl NamedPaths {
    /// Checks the paths of a step.
    ///
    /// # Errors
    /// Returns an error if an input is missing.
    pub fn of_step(
        inputs: &[String],
        outputs: &[String],
        options: &RunOptions,
    ) -> Result<NamedPaths, Error> {
        let paths = |all: &[String]| all.iter().map(PathBuf::from).collect();
        let named = NamedPaths {
            inputs: paths(inputs),
            are_of_chunks: false,
            outputs: paths(outputs),
            checkpoints: paths(&options.checkpoint),
            numbered: Vec::new(),
            makes_folders: !options.keeps_project,
        };
        named.checked()
    }

    /// Takes the paths from the options of a run, which then has no files to send or to save. `files` are its input files.
    ///
    /// # Errors
    /// Returns an error if a placeholder does not fit the input, or if an input is missing.
    pub(crate) fn take(
        options: &mut RunOptions,
        method: &Method,
        files: &[OsString],
    ) -> Result<NamedPaths, Error> {
        check_outputs(options, method)?;
        let filled = |templates: &[String]| -> Result<Vec<PathBuf>, Error> {
            Ok(InPaths::of(templates, method, files)?.all().map(PathBuf::from).collect())
        };
        let in_paths = InPaths::of(&take(&mut options.in_paths), method, files)?;
        let are_of_chunks = !in_paths.own.is_empty();
        let mut inputs: Vec<PathBuf> = in_paths.all().map(PathBuf::from).collect();
        inputs.extend(options.data.drain(..).map(|data| data.file));
        if matches!(method, Method::PerFile) {
            inputs.extend(files.iter().map(PathBuf::from).filter(|file| !is_dash(file)));
        }
        let mut outputs: Vec<String> =
            options.out_files.drain(..).map(|file| file.path.as_str().to_owned()).collect();
        let mut checkpoints = options.checkpoint.clone();
        let is_numbered = |path: &mut String| !method.has_values() && without_values(path).is_err();
        let numbered = outputs
            .extract_if(.., is_numbered)
            .chain(checkpoints.extract_if(.., is_numbered))
            .collect();
        options.logs.clear();
        options.has_trees = false;
        let makes_folders = !options.keeps_project;
        NamedPaths {
            inputs,
            are_of_chunks,
            outputs: filled(&outputs)?,
            checkpoints: filled(&checkpoints)?,
            numbered,
            makes_folders,
        }
        .checked()
    }

    fn checked(self) -> Result<NamedPaths, Error> {
        for input in &self.inputs {
            metadata(input.as_os_str(), "--in takes a file or folder on this machine")?;
        }
        Ok(self)
    }

    /// Returns the paths that are served from the beginning.
    pub fn paths(&self) -> impl Iterator<Item = PathBuf> {
        let outputs = self.outputs.iter().filter(|path| !is_working_folder(path));
        self.inputs.iter().chain(outputs).chain(&self.checkpoints).cloned()
    }

    /// Makes the folders of the outputs, unless the command is to do that itself.
    ///
    /// # Errors
    /// Returns an error that names the first one that cannot be made.
    pub fn make_folders(&self) -> Result<(), Error> {
        for output in self.outputs.iter().filter(|_| self.makes_folders) {
            make_folder_of(output).map_err(|error| {
                Error::new(
                    format!("cannot write {}: {error}", output.display()),
                    "check this path and its folder",
                )
            })?;
        }
        Ok(())
    }
}

/// Run whose jobs add to its grants.
#[derive(Debug)]
pub struct ServedRun {
    pub run: JournaledRun,
    numbered: Vec<String>,
    makes_folders: bool,
    /// True if the run gets the paths among the arguments of its chunks.
    follows_words: bool,
}

impl ServedRun {
    /// Takes over a run that has begun with a survey.
    pub fn new(run: JournaledRun, survey: &Survey, named: NamedPaths) -> ServedRun {
        let NamedPaths { numbered, makes_folders, .. } = named;
        ServedRun { run, numbered, makes_folders, follows_words: !survey.is_narrowed }
    }

    /// Lets the run have the paths that the chunks in a draft name. They belong to a `job`, and are numbered from `first` on.
    pub fn add_chunks(
        &mut self,
        draft: &mut Draft,
        job: &Description,
        first: u32,
    ) -> io::Result<()> {
        let chunks = first..first + draft.chunks() as u32;
        let of_chunk = |chunk| {
            self.numbered.iter().filter_map(move |path| replace_in_path(path, 0, b"", chunk).ok())
        };
        let paths: Vec<PathBuf> = chunks.flat_map(of_chunk).map(PathBuf::from).collect();
        paths.iter().filter(|_| self.makes_folders).try_for_each(|path| make_folder_of(path))?;
        self.run.serve(paths.iter().map(PathBuf::as_path))?;
        if !self.follows_words || job.values == 0 {
            return Ok(());
        }
        let mut named = Ok(());
        let mut waiting = Vec::new();
        let mut name = |waiting: &mut Vec<String>| {
            let result = self.run.name(waiting.iter().map(String::as_str));
            waiting.clear();
            named = std::mem::replace(&mut named, Ok(())).and(result);
        };
        draft.for_each_inline(|chunk, input| {
            let filled = replace_placeholders(&job.argv, job.values, input, first + chunk)
                .unwrap_or_default();
            waiting.extend(filled.into_iter().filter(|word| !job.argv.contains(word)));
            if waiting.len() >= WORDS {
                name(&mut waiting);
            }
        })?;
        name(&mut waiting);
        named
    }
}
