//! `essaim install`, `essaim programs` and `essaim uninstall`: programs that the user runs by name.

use std::path::PathBuf;
use std::{fs, iter};

use essaim_jobs::{BlobId, Diagnostic, Role, Roles};
use essaim_node::sandbox;
use essaim_run::{compile, find_program, read_program};
use essaim_store::{ProgramName, Programs, ProgramsError};
use essaim_worker::{Engine, EngineConfig, ProgramInfo};
use serde_json::json;

use crate::args::programs::Install;
use crate::console::{Console, print, print_text};
use crate::fail::{Fail, with_hint};
use crate::format::size;
use crate::interrupts::while_building;
use crate::node::NodeOptions;
use crate::{examples, python};

/// Least similarity of a name that is suggested instead of an unknown one. clap corrects options in
/// the same way.
const SIMILAR: f64 = 0.7;
/// Imported functions that show what a program can use, in addition to its input and output.
const USES: [(&str, &str); 5] = [
    ("args_get", "arguments"),
    ("environ_get", "environment"),
    ("path_open", "files"),
    ("clock_time_get", "clock"),
    ("random_get", "random numbers"),
];

/// Installs a program under a name. If it is the folder of a Rust program, the program is built
/// first.
///
/// # Errors
/// Returns an error if essaim cannot run the program, if another program has the same name, or if
/// the program cannot be stored.
pub async fn install(
    console: Console,
    options: &NodeOptions,
    install: &Install,
) -> Result<(), Fail> {
    let Some(given) = &install.program else {
        return python::install(install.python.as_deref().unwrap_or_default()).await;
    };
    let reporter = console.reporter();
    let path = while_building(given, find_program(&reporter, given, true)).await?;
    let name = match &install.name {
        Some(name) => name.clone(),
        None => compile::name(&path)
            .parse::<ProgramName>()
            .map_err(|error| Fail::of(&error, "choose another name with --as NAME"))?,
    };
    let program = read_program(&path)?;
    engine()?
        .inspect(&program)
        .map_err(|error| Fail::new(format!("{}: {error}", path.display()), error.hint()))?;
    installed(options)?.install(&name, &program, install.force).map_err(with_hint)?;
    let bytes = program.len() as u64;
    let message = format!("essaim: installed {name} ({}) for `essaim run {name}`", size(bytes));
    console.report(message, "installed", json!({ "name": name.as_str(), "bytes": bytes }));
    Ok(())
}

/// Removes an installed program.
///
/// # Errors
/// Returns an error if there is no such program, or if it cannot be removed.
pub fn uninstall(console: Console, options: &NodeOptions, name: &ProgramName) -> Result<(), Fail> {
    let programs = installed(options)?;
    programs.remove(name).map_err(|error| {
        let is_missing = matches!(error, ProgramsError::Missing(_));
        match similar(programs.names().unwrap_or_default(), name.as_str()) {
            Some(other) if is_missing => Fail::of(&error, suggestion(&other)),
            _ => with_hint(error),
        }
    })?;
    let message = format!("essaim: removed the program {name}");
    console.report(message, "uninstalled", json!({ "name": name.as_str() }));
    Ok(())
}

/// Prints the installed programs, one per line. Programs that essaim cannot run are reported
/// instead.
///
/// # Errors
/// Returns an error if the list or the user's homes cannot be read.
pub fn list(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    let programs = installed(options)?;
    let names = programs.names().map_err(with_hint)?;
    if names.is_empty() {
        if !console.is_json() {
            let hint = "`essaim install PROGRAM` installs one; mandelbrot, primes and wordcount are \
                        built in";
            let message = Diagnostic::new("essaim: no programs are installed", hint);
            console.report(message, "programs", json!({}));
        }
        return Ok(());
    }
    let engine = engine()?;
    let homes = options.homes()?;
    let mut listed = Vec::new();
    for name in names {
        match ListedProgram::read(&programs, name, &engine, &homes) {
            Ok(program) => listed.push(program),
            Err(reason) => console.warn(&reason, "unusable-program"),
        }
    }
    if console.is_json() {
        return listed.iter().try_for_each(|program| print(program.as_json()));
    }
    // The headings have four and five characters.
    let name = listed.iter().map(|program| program.name.as_str().len()).max().unwrap_or(0).max(4);
    let roles = listed.iter().map(|program| program.roles().join(", ").len());
    let roles = roles.max().unwrap_or(0).max(5);
    print_text(format!(
        "{:<name$}  {:>10}  COMPILED  {:<roles$}  IMPORTS",
        "NAME", "SIZE", "ROLES"
    ))?;
    listed.iter().try_for_each(|program| {
        print_text(format!(
            "{:<name$}  {:>10}  {:<8}  {:<roles$}  {}",
            program.name.as_str(),
            size(program.bytes),
            if program.is_compiled { "yes" } else { "no" },
            program.roles().join(", "),
            program.uses()
        ))
    })
}

/// Installed program, as shown in the list.
struct ListedProgram {
    name: ProgramName,
    /// Hash of the program.
    id: BlobId,
    /// Length of the program, in bytes.
    bytes: u64,
    info: ProgramInfo,
    /// True if a node of this user has compiled the program.
    is_compiled: bool,
}

impl ListedProgram {
    /// Reads and inspects an installed program. `homes` are the folders of this user's nodes.
    ///
    /// # Errors
    /// Returns the reason why essaim cannot run the program.
    fn read(
        programs: &Programs,
        name: ProgramName,
        engine: &Engine,
        homes: &[PathBuf],
    ) -> Result<ListedProgram, Diagnostic> {
        let program = programs.read(&name).map_err(|e| Diagnostic::of(&e, e.hint()))?;
        let info = engine
            .inspect(&program)
            .map_err(|error| Diagnostic::new(format!("{name}: {error}"), error.hint()))?;
        let id = BlobId::of(&program);
        let is_compiled = sandbox::is_compiled(homes, id);
        Ok(ListedProgram { name, id, bytes: program.len() as u64, info, is_compiled })
    }

    /// Returns the names of the program's roles.
    fn roles(&self) -> Vec<&'static str> {
        let Roles { reduce, split, combine } = self.info.roles;
        let others = [(split, Role::Split), (combine, Role::Combine), (reduce, Role::Reduce)];
        let others = others.into_iter().filter(|(has, _)| *has).map(|(_, role)| role);
        iter::once(Role::Map).chain(others).map(Role::as_str).collect()
    }

    /// Describes what the program can use, in addition to its input and output.
    fn uses(&self) -> String {
        let imports = &self.info.imports;
        let uses = USES.iter().filter(|(function, _)| imports.iter().any(|name| name == function));
        let uses: Vec<&str> = uses.map(|(_, shown)| *shown).collect();
        if uses.is_empty() { "-".to_owned() } else { uses.join(", ") }
    }

    fn as_json(&self) -> String {
        json!({
            "name": self.name.as_str(),
            "program": self.id.to_string(),
            "bytes": self.bytes,
            "compiled": self.is_compiled,
            "roles": self.roles(),
            "functions": self.info.functions,
            "imports": self.info.imports,
        })
        .to_string()
    }
}

/// Returns the path of the program with which the user starts a job. A word without a slash can be
/// the name of an installed program, or else of an example. A file or the folder of a Rust program with the same name comes
/// first, and a message then says so.
///
/// # Errors
/// Returns an error if the program does not exist, and an installed program has a similar name.
pub fn locate(console: Console, options: &NodeOptions, program: PathBuf) -> Result<PathBuf, Fail> {
    let Some(word) = program.to_str().filter(|word| !word.contains(std::path::is_separator)) else {
        return Ok(program);
    };
    // Without a data folder, the user has installed nothing.
    let programs = Programs::of(options.home.as_deref()).ok();
    let about = fs::metadata(&program);
    let is_here =
        about.as_ref().is_ok_and(|about| !about.is_dir() || program.join("Cargo.toml").exists());
    let name = word.parse::<ProgramName>().ok();
    match name.zip(programs.as_ref()).and_then(|(name, programs)| programs.find(&name)) {
        Some(installed) if !is_here => return Ok(installed),
        Some(_) => {
            let message =
                format!("runs {word} from the current folder, and not the installed program");
            let hint = "the same command runs the installed program in other folders";
            console.warn(&Diagnostic::new(message, hint), "shadowed-program");
        }
        None if is_here => {}
        None => {
            if let Some(example) = examples::file(word)? {
                return Ok(example);
            }
            let built_in =
                essaim_embedded::EXAMPLES.iter().filter_map(|(name, _)| name.parse().ok());
            let names = programs
                .and_then(|programs| programs.names().ok())
                .into_iter()
                .flatten()
                .chain(built_in);
            if let Some(other) = similar(names, word)
                && about.is_err()
            {
                return Err(Fail::new(format!("there is no program {word}"), suggestion(&other)));
            }
        }
    }
    Ok(program)
}

/// Returns the name that is most similar to `word`, if there is one.
fn similar(names: impl IntoIterator<Item = ProgramName>, word: &str) -> Option<ProgramName> {
    let similarity = |name: &ProgramName| strsim::jaro(word, name.as_str());
    names
        .into_iter()
        .filter(|name| similarity(name) > SIMILAR)
        .max_by(|one, other| similarity(one).total_cmp(&similarity(other)))
}

/// Returns the hint for an unknown program if an installed program has a similar name.
fn suggestion(name: &ProgramName) -> String {
    format!("do you mean {name}? `essaim programs` lists the installed programs")
}

/// Returns the user's installed programs, or those in the folder given with `--home`.
fn installed(options: &NodeOptions) -> Result<Programs, Fail> {
    Programs::of(options.home.as_deref()).map_err(with_hint)
}

/// Starts an engine that only inspects programs.
fn engine() -> Result<Engine, Fail> {
    let config = EngineConfig { threads: 1, ..EngineConfig::default() };
    Engine::new(config).map_err(with_hint)
}
