//! Program to run, with its arguments and data files. A Python script is replaced by its
//! interpreter.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Instant;

use essaim_jobs::{OutFile, bounds};

use essaim_jobs::placeholder::without_values;
use essaim_jobs::split::{List, Source, parameter_lists};
use essaim_os::file::name_of_bytes;
use essaim_service::report::{Error, Reporter};
use essaim_store::Home;

use super::command::Command;
use super::files::{check, metadata};
use super::input::{self, InPaths, Method, file_names};
use super::named_paths::NamedPaths;
use super::{inner_names, program, resources, variables, writes};
use crate::compile;
use crate::options::{DataOption, RunOptions, is_dash};
use crate::used_files::{Purpose, UsedFiles};

/// File name of the Python interpreter in essaim's data folder.
const INTERPRETER: &str = "python.wasm";
/// Files and folders with the source code of a Rust program, in its folder.
const CRATE: [&str; 4] = ["Cargo.toml", "Cargo.lock", "build.rs", "src"];
/// Hint for an input file that does not exist.
const NO_INPUT: &str = "INPUT is a file, `-` for standard input, or a range such as 0..1000; the \
                        program's own arguments go after `--`";
/// Hint for a data file that does not exist.
const NO_DATA: &str = "--data takes a file or folder on this machine, as FILE or NAME=FILE";

/// Checked options of a run, with the facts that the checks have found: its files, and the
/// method for splitting its input.
#[derive(Debug)]
pub struct Invocation {
    /// Command, if the program is a native one.
    pub command: Option<Command>,
    /// Name of the Python script, if the program is a Python interpreter.
    pub script: Option<String>,
    /// Names of the input files; an empty list means standard input.
    pub files: Vec<OsString>,
    /// Method for splitting the input into chunks.
    pub(super) method: Method,
    /// Environment variables with placeholders, which `options` lacks.
    pub(super) chunk_env: Vec<(String, String)>,
    /// Files that the command uses in their places, and those among them that each chunk must leave.
    pub(super) named: NamedPaths,
    pub(super) required: Vec<OutFile>,
    pub(super) in_paths: InPaths,
    /// Options of the run. For a Python script, the program is its interpreter.
    pub options: RunOptions,
    pub reporter: Reporter,
    /// Times at which the run was requested, and at which its program was built.
    pub began: (Instant, Instant),
    /// Files and folders that the run reads. The name `-` stands for standard input.
    pub sources: Vec<(Purpose, PathBuf)>,
    /// Files that no file of a chunk may replace.
    pub used: UsedFiles,
}

impl Invocation {
    /// Determines the program, its arguments and its files from the run options. Reads the files
    /// that list values or names, and no other input.
    ///
    /// # Errors
    /// Returns an error if options contradict one another, if values cannot be read or do not fit
    /// the arguments, if a file does not exist, if a script has no interpreter, or if an output
    /// would replace a file that the run uses, or cannot be written.
    pub fn new(mut options: RunOptions, reporter: Reporter) -> Result<Invocation, Error> {
        let began = Instant::now();
        if options.repeated.is_some() {
            options.cache = false;
            options.detach = false;
            options.retries = Some(0);
            options.is_live = true;
            (options.halt, options.tags) = Default::default();
        }
        let has_slot = resources::hide_slots(&mut options)?;

        variables::check_path(&options)?;
        let typed_variables = options.env.len();
        let of_shell = variables::of_shell(&options, &reporter)?;
        options.env.extend(of_shell);
        check_words(&options)?;
        let mut command = Command::of(&mut options)?;
        if command.is_none() {
            check_program(&options.program)?;
        }
        let has_own_folder = command.as_ref().is_none_or(|command| command.native.has_own_folder);
        // Braces in the shell's values are no placeholders.
        let of_shell = options.env.split_off(typed_variables);
        let method = input::method(&mut options, has_own_folder, &reporter)?;
        if method.reads_files() {
            let mut named = options.input.files.iter().filter(|name| *name != "-");
            named.try_for_each(|name| check(name, NO_INPUT))?;
        }
        let files = match &options.input.files_from {
            Some(list) => file_names(list, &options.input, &reporter)?,
            None => options.input.files.clone(),
        };
        resources::check(&mut options, &method, &files)?;
        for data in &options.data {
            metadata(data.file.as_os_str(), NO_DATA)?;
        }
        let mut named = NamedPaths::default();
        let mut required = Vec::new();
        if !has_own_folder {
            let outputs = options.out_files.iter().enumerate();
            required.extend(
                outputs.filter(|(at, _)| !options.logs.contains(at)).map(|(_, file)| file.clone()),
            );
            named = NamedPaths::take(&mut options, &method, &files)?;
        }
        if let Some(Command { native, .. }) = &mut command {
            native.has_slot = has_slot;
            native.logs = resources::logs(&options);
        }
        let chunk_env =
            variables::take_of_chunks(&mut options, has_slot, &method, &files, &reporter)?;
        options.env.extend(of_shell);
        let has_values = method.values_for(&options.args, &options.out_files) > 0
            || method.has_values() && !chunk_env.is_empty();
        if has_values && has_own_folder {
            inner_names::check(&options, &files, &reporter)?;
        }
        if options.has_trees && (options.output.folder.is_some() || options.output.is_kept) {
            // The files of `--return` go where all others do.
            options
                .out_files
                .iter_mut()
                .for_each(|file| _ = file.destination.take_if(|to| *to == file.path));
        }
        options.args = arguments(&options.args, &method)?;
        let mut invocation = Invocation {
            in_paths: InPaths::of(&options.in_paths, &method, &files)?,
            command,
            chunk_env,
            named,
            required,
            script: None,
            files,
            method,
            options,
            reporter,
            began: (began, began),
            sources: Vec::new(),
            used: UsedFiles::default(),
        };
        invocation.sources = invocation.list_sources();
        let RunOptions { program, is_native, .. } = &invocation.options;
        if !is_native && is_script(program) && !program::is_folder(program)? {
            invocation.interpret()?;
        }
        let Invocation { options, sources, method, files, .. } = &mut invocation;
        if options.is_of_command && sources.iter().any(|(_, path)| is_dash(path)) {
            // The ellipsis stands for the file that was standard input.
            options.command += " < …";
        }
        // If two chunks of a text have different files, all have.
        invocation.used = writes::check_run(options, sources, method, files, 2, options.has_trees)?;
        Ok(invocation)
    }

    /// Lists the files and folders that the run reads.
    fn list_sources(&self) -> Vec<(Purpose, PathBuf)> {
        let options = &self.options;
        let mut sources = Vec::new();
        if self.command.is_some() && !options.program.is_file() {
            // The program is no file of the run.
        } else if options.program.is_dir() {
            sources.extend(CRATE.map(|name| (Purpose::Program, options.program.join(name))));
        } else {
            sources.push((Purpose::Program, options.program.clone()));
        }
        sources.extend(options.data.iter().map(|data| (Purpose::Data, data.file.clone())));
        sources.extend(self.in_paths.all().map(|path| (Purpose::Input, Path::new(".").join(path))));
        sources.extend(
            self.named.inputs.iter().map(|path| (Purpose::Input, Path::new(".").join(path))),
        );
        sources.extend(options.input.files_from.iter().map(|list| (Purpose::List, list.into())));
        let words = options.input.values.iter().flatten().map(|word| word.as_encoded_bytes());
        for List { source, .. } in parameter_lists(words).unwrap_or_default() {
            if let Source::File(list) = source {
                sources.push((Purpose::List, name_of_bytes(list).into()));
            }
        }
        if self.method.reads_files() {
            sources.extend(self.files.iter().map(|name| (Purpose::Input, name.into())));
            sources.extend(self.files.is_empty().then(|| (Purpose::Input, "-".into())));
        }
        sources
    }

    /// Builds the program if its path is the folder of a Rust program.
    ///
    /// # Errors
    /// Returns an error if the program does not exist, or does not build.
    pub async fn build(mut self) -> Result<Invocation, Error> {
        if self.command.is_none() {
            self.options.program =
                program::find(&self.reporter, &self.options.program, self.options.simd).await?;
        }
        self.began.1 = Instant::now();
        Ok(self)
    }

    /// Replaces a Python script with the Python interpreter as the program to run. The script
    /// becomes a data file and an argument.
    fn interpret(&mut self) -> Result<(), Error> {
        let options = &mut self.options;
        let python = interpreter(&options.program, options.python.as_deref())?;
        self.sources.insert(0, (Purpose::Program, python.clone()));
        let script = std::mem::replace(&mut options.program, python);
        let name = script.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // Bytecode that Python writes to a file (without `-B`) is lost at the end of each chunk.
        options.args.splice(0..0, ["-B".to_owned(), format!("/{name}")]);
        self.script = Some(compile::name(&script));
        options.data.push(DataOption { name: Some(name), file: script });
        Ok(())
    }
}

/// Checks that the program is a path, and not a command for a shell, as GNU parallel takes it.
fn check_program(program: &Path) -> Result<(), Error> {
    let text = program.to_string_lossy();
    if program.exists() || !text.contains(char::is_whitespace) {
        return Ok(());
    }
    let hint = "PROGRAM is one file, and no shell runs it; the program's own arguments go after \
                `--`, as in `essaim run prog.wasm -- {} ::: 1 2`";
    Err(Error::new(format!("there is no program `{text}`"), hint).wrong_use())
}

/// Checks that a job may have the program's arguments and environment variables.
fn check_words(options: &RunOptions) -> Result<(), Error> {
    let RunOptions { args, env, .. } = options;
    let wrong = |message: String, hint| Err(Error::new(message, hint).wrong_use());
    for (words, number, most) in
        [("arguments", args.len(), bounds::ARGV), ("environment variables", env.len(), bounds::ENV)]
    {
        if number > most {
            let message = format!("there are {number} {words}, and at most {most} are allowed");
            return wrong(message, "put them into a file, and name the file with --data");
        }
    }
    let values = env.iter().flat_map(|(name, value)| [name, value]);
    if let Some(long) = args.iter().chain(values).find(|word| word.len() > bounds::ARG_BYTES) {
        let len = long.len();
        let most = bounds::ARG_BYTES;
        let message = format!(
            "an argument or environment variable has {len} bytes, and at most {most} are allowed"
        );
        return wrong(message, "put it into a file, and name the file with --data");
    }
    let mut names = BTreeSet::new();
    match env.iter().map(|(name, _)| name).find(|name| !names.insert(*name)) {
        Some(name) => {
            let message = format!("there are two values for the environment variable {name}");
            wrong(message, "give --env once for each variable")
        }
        None => Ok(()),
    }
}

/// Returns the arguments of the program. Placeholders stay in them only if the chunks have values.
fn arguments(args: &[String], method: &Method) -> Result<Vec<String>, Error> {
    if method.has_values() {
        return Ok(args.to_vec());
    }
    let plain = args.iter().map(|arg| without_values(arg)).collect::<Result<_, _>>();
    plain.map_err(|error| Error::new(&error, error.hint()).wrong_use())
}

/// True if the program has the name of a Python script.
fn is_script(program: &Path) -> bool {
    program.extension().is_some_and(|extension| extension == "py")
}

/// Returns the Python interpreter given with `--python`, or else the one in essaim's data folder,
/// or that of the Python package.
fn interpreter(script: &Path, python: Option<&Path>) -> Result<PathBuf, Error> {
    let own = Home::root().ok().map(|root| root.join(INTERPRETER));
    let place = own
        .as_ref()
        .map_or_else(String::new, |own| format!(", or put the file at {}", own.display()));
    let found = python.map(Path::to_owned).or_else(|| own.filter(|own| own.is_file()));
    let found = found.or_else(interpreter_of_wheel).filter(|python| python.is_file());
    found.ok_or_else(|| {
        let named = python.map_or_else(String::new, |python| format!(" at {}", python.display()));
        let message = format!(
            "{} is a Python script, and there is no Python{named} to run it",
            script.display()
        );
        let hint = format!(
            "the command in essaim's wheel has one; or get a CPython compiled to WebAssembly \
             (wasm32-wasip1) with its library in it, and name it with --python FILE or \
             ESSAIM_PYTHON{place}\nexamples/languages/README.md says where to get one"
        );
        Error::new(message, hint)
    })
}

/// Returns the interpreter of the wheel with which this command was installed. The command is then
/// in `bin`, and the package in a folder such as `lib/python3.12/site-packages` beside it.
fn interpreter_of_wheel() -> Option<PathBuf> {
    let command = std::env::current_exe().ok()?;
    let prefix = command.parent()?.parent()?;
    let versions =
        ["lib", "lib64"].into_iter().flat_map(|lib| prefix.join(lib).read_dir()).flatten();
    let packages =
        |version: PathBuf| ["site-packages", "dist-packages"].map(|name| version.join(name));
    let folders = versions.flatten().flat_map(|version| packages(version.path()));
    let files = folders
        .chain([prefix.to_owned()])
        .map(|folder| folder.join("essaim/interpreter").join(INTERPRETER));
    files.into_iter().find(|file| file.is_file())
}
