//! [Software](essaim_jobs::software) that travels with a native job: the environments in which its commands lie, and
//! what `--with` names.

mod editable;
mod item;
mod libraries;
mod listing;
mod names;
mod packing;

use std::path::{Path, PathBuf, absolute};
use std::sync::Mutex;

use essaim_base::locking::Locking;
use essaim_jobs::native::{ENVIRONMENT_FOLDER, Native, platform};
use essaim_jobs::{Diagnostic, bounds, printable_line};
use essaim_service::report::format::{count, size};
use essaim_service::report::{Error, Reporter};
use essaim_store::Hashes;
use essaim_worker::native::{in_path, in_path_of};
use serde_json::json;

use self::item::{Item, places};
use self::libraries::Libraries;
use self::listing::{SoftwareSource, is_environment};
use self::packing::Record;
use crate::options::RunOptions;
use essaim_view::spelling::shell_word;

pub use self::names::names;
pub use self::packing::Layer;

/// Beginnings of the names of the shell's variables that stay here, even if they lead into the software.
const LOCAL: [&str; 9] =
    ["CONDA", "MAMBA", "ESSAIM", "VIRTUAL_ENV", "PWD", "OLDPWD", "PS1", "HOME", "TMPDIR"];

/// Variables by which interpreters find further modules.
const MODULES: [&str; 6] =
    ["PYTHONPATH", "R_LIBS", "R_LIBS_USER", "PERL5LIB", "NODE_PATH", "CLASSPATH"];

/// Software of a run, before it is packed.
#[derive(Debug, Default)]
pub struct Software {
    sources: Vec<SoftwareSource>,
    /// Paths by which the folders among the sources are known.
    prefixes: Vec<String>,
    /// Folders of this machine that stand for those with the commands, each with its path in the tree.
    searched: Vec<(PathBuf, String)>,
    /// Latest layers. They stay in the cache while a step waits for its job.
    held: Mutex<Vec<Layer>>,
    /// True if a view shows the software, so that nothing is packed.
    pub is_in_view: bool,
}

/// Returns the environment of whose commands `file` is one.
fn environment_of(file: &Path) -> Option<PathBuf> {
    let folder = file.parent().filter(|folder| folder.ends_with("bin") && file.is_file())?;
    absolute(folder).ok()?.parent().filter(|prefix| is_environment(prefix)).map(Path::to_owned)
}

impl Software {
    /// Takes what `--with` names. If the program is a path into an environment, takes that, and makes the program a name.
    ///
    /// # Errors
    /// Returns an error if a word is neither a folder nor a command.
    pub fn named(options: &mut RunOptions) -> Result<Software, Error> {
        let mut software = Software::default();
        if let Some(prefix) =
            environment_of(&options.program).filter(|prefix| options.finds_software_in(prefix))
        {
            software.add_folder(&prefix)?;
            options.program = options.program.file_name().unwrap_or_default().into();
        }
        for word in &options.with {
            let path = Path::new(word);
            let is_name = !word.contains('/');
            let command = if is_name {
                in_path_of(&options.env, word).or_else(|| in_path(word))
            } else {
                absolute(path).ok().filter(|path| path.is_file())
            };
            match command {
                Some(file) if !is_environment(path) => match environment_of(&file) {
                    Some(prefix) => software.add_folder(&prefix)?,
                    None => {
                        if absolute(&options.program).is_ok_and(|program| program == file) {
                            options.program = file.file_name().unwrap_or_default().into();
                        }
                        software.add(SoftwareSource::Command(file));
                    }
                },
                _ if path.is_dir() => software.add_folder(path)?,
                _ => {
                    let message = format!(
                        "--with {}: there is no such folder or command here",
                        printable_line(word)
                    );
                    return Err(Error::new(
                        message,
                        "name an environment, such as .venv, or a command of your shell",
                    )
                    .wrong_use());
                }
            }
        }
        Ok(software)
    }

    /// Adds the environments in which the shell finds the commands of a program. Workers need not have these commands.
    ///
    /// # Errors
    /// Returns an error if an environment cannot be read.
    pub fn complete(&mut self, options: &RunOptions, native: &mut Native) -> Result<(), Error> {
        let interpreters =
            native.requires.iter().filter(|command| command.starts_with('/')).map(PathBuf::from);
        let commands = names(options, native)
            .into_iter()
            .filter(|name| !self.has(name))
            .filter_map(|name| in_path_of(&options.env, &name));
        let prefixes: Vec<_> =
            interpreters.chain(commands).filter_map(|file| environment_of(&file)).collect();
        prefixes
            .iter()
            .filter(|prefix| options.finds_software_in(prefix))
            .try_for_each(|prefix| self.add_folder(prefix))?;
        native.requires.retain(|command| !self.has(command));
        native.platform = native.platform.take().or((!self.sources.is_empty()).then(platform));
        Ok(())
    }

    fn add(&mut self, source: SoftwareSource) {
        if !self.sources.contains(&source) {
            self.searched.extend(source.searched());
            self.sources.push(source);
        }
    }

    fn add_folder(&mut self, typed: &Path) -> Result<(), Error> {
        let (source, base) = SoftwareSource::of_folder(typed)?;
        for source in [source].into_iter().chain(base) {
            self.prefixes.extend(
                source
                    .prefixes()
                    .filter(|prefix| !self.prefixes.contains(prefix))
                    .collect::<Vec<_>>(),
            );
            self.add(source);
        }
        Ok(())
    }

    /// True if the software has a command with this name or path.
    pub fn has(&self, command: &str) -> bool {
        let is_file = |source: &SoftwareSource| matches!(source, SoftwareSource::Command(file) if file.file_name() == Some(command.as_ref()));
        let is_in = |(folder, _): &(PathBuf, String)| {
            Some(folder.join(command))
                .is_some_and(|file| file.parent() == Some(folder) && file.is_file())
        };
        self.sources.iter().any(is_file) || self.searched.iter().any(is_in)
    }

    /// Returns the path of a part, unless there is none.
    pub fn first_part(&self) -> Option<String> {
        Some(self.sources.first()?.path().to_string_lossy().into_owned())
    }

    /// Returns the folders of this machine that travel, by their real paths.
    pub fn real_folders(&self) -> Vec<PathBuf> {
        let real = |source: &SoftwareSource| match source {
            SoftwareSource::Folder { real, is_searched: true, .. } => Some(real.clone()),
            _ => None,
        };
        self.sources.iter().filter_map(real).collect()
    }

    /// Returns the folders with the commands in the tree.
    pub fn folders(&self) -> Vec<String> {
        self.searched.iter().map(|(_, inside)| inside.clone()).collect()
    }

    /// Adds the variables that activate the environments, and those of the user's shell that lead into them.
    /// Warns of those that lead to other modules.
    pub fn add_variables(&self, options: &mut RunOptions, reporter: &Reporter) {
        let variables = &mut options.env;
        let is_local = |name: &str| {
            ["_", "PATH"].contains(&name) || LOCAL.iter().any(|prefix| name.starts_with(prefix))
        };
        let of_shell = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let mut of_shell: Vec<_> = of_shell.filter(|(name, _)| !is_local(name)).collect();
        of_shell.sort_unstable();
        for (name, mut value) in
            self.sources.iter().filter_map(SoftwareSource::variable).chain(of_shell)
        {
            let places = places(value.as_bytes(), &self.prefixes);
            places.iter().rev().for_each(|at| value.insert_str(*at as usize, ENVIRONMENT_FOLDER));
            let fits = value.len() <= bounds::ARG_BYTES && variables.len() < bounds::ENV / 2;
            if !places.is_empty() && fits && variables.iter().all(|(other, _)| *other != name) {
                variables.push((name, value));
            }
        }
        if self.prefixes.is_empty() || options.is_as_here {
            return;
        }
        let is_lost = |name: &&str| {
            std::env::var_os(name).is_some_and(|value| !value.is_empty())
                && variables.iter().all(|(other, _)| other != name)
        };
        for name in MODULES.into_iter().filter(is_lost) {
            let message =
                format!("your shell has {name}, but chunks do not, and may find other modules");
            reporter.warn(
                &Diagnostic::new(
                    message,
                    "--with DIR sends a folder that it names, and the variable",
                ),
                "other-modules",
            );
        }
    }

    /// Warns of the editable packages among `items` whose code is not sent.
    fn warn_of_editable(&self, items: &[Item], reporter: &Reporter) {
        for folder in items.iter().filter_map(editable::folders).flatten() {
            // The user may know which part of a project has the code.
            let is_sent = self.prefixes.iter().map(Path::new).any(|prefix| {
                folder.starts_with(prefix)
                    || (prefix.starts_with(&folder) && !is_environment(prefix))
            });
            if !is_sent && folder.is_dir() {
                let folder = shell_word(&folder);
                let message = format!(
                    "the editable package in {folder} is outside its environment, and is not sent"
                );
                let hint = format!("if the command imports it, add `--with {folder}`");
                reporter.warn(&Diagnostic::new(message, hint), "editable");
            }
        }
    }

    /// Returns the layers for a job in the home folder `home`. Packs only the files that the layers of earlier runs lack,
    /// and says what is sent. Blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if the cache cannot be written.
    pub fn pack(&self, home: &Path, reporter: &Reporter) -> Result<Vec<Layer>, Error> {
        let mut layers = Vec::new();
        if self.is_in_view {
            return Ok(layers);
        }
        let mut sources = Vec::from_iter(&self.sources);
        // Other folders need to know the libraries of the venvs.
        sources.sort_by_key(|source| !is_environment(source.path()));
        let mut of_venvs = Libraries::default();
        for source in sources {
            let mut record = Record::of(source, &self.prefixes, home)?;
            let mut items = source.list(&self.prefixes, &mut record.libraries)?;
            if is_environment(source.path()) {
                of_venvs.include(&record.libraries);
            } else {
                of_venvs.adapt_further(&mut items, &self.prefixes);
            }
            self.warn_of_editable(&items, reporter);
            warn_of_replaced(&record.libraries, reporter);
            let new = record.lacking(&mut items)?;
            let [bytes, new_bytes] = [
                items.iter().map(|item| item.len).sum(),
                new.iter().map(|item| item.len).sum::<u64>(),
            ];
            let path = source.path().display().to_string();
            let files = count(items.len() as u64, "file");
            let changed = if new.is_empty() || new.len() >= items.len() {
                String::new()
            } else {
                format!(", {} of it new", size(new_bytes))
            };
            let message = format!(
                "essaim: sends {path} to the machines that lack it ({} in {files}{changed})",
                size(bytes)
            );
            reporter.report(message, "software", json!({ "path": path, "bytes": bytes, "files": items.len(), "new_bytes": new_bytes }));
            layers.extend(record.add(&new, &self.prefixes, &Hashes::of(home))?);
        }
        warn_of_replaced(&of_venvs, reporter);
        if layers.len() > bounds::ENVIRONMENT_PARTS {
            return Err(Error::new(
                "the job has too much software",
                "name less with --with, or add --no-software",
            ));
        }
        self.held.locked().clone_from(&layers);
        Ok(layers)
    }
}

/// Warns of the libraries that others of the same name replace on a worker.
fn warn_of_replaced(libraries: &Libraries, reporter: &Reporter) {
    for (wanted, given) in &libraries.replaced {
        let message = format!(
            "chunks get the library {} instead of {}, which has the same name",
            shell_word(given),
            shell_word(wanted)
        );
        let hint = "name the folder of the right one in LD_LIBRARY_PATH, so that all modules use it, here and in chunks";
        reporter.warn(&Diagnostic::new(message, hint), "other-library");
    }
}
