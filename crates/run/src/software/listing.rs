//! Files of a folder or a command that travels. A venv and a command of the system also get what they need of the system.

use std::fs;
use std::path::{Path, PathBuf, absolute};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::native::ENVIRONMENT_FOLDER;
use essaim_jobs::software::Kind;
use essaim_service::report::Error;
use rayon::prelude::*;

use super::item::{Item, hash};
use super::libraries::Libraries;
use crate::archive::not_utf8;
use crate::files::unreadable;

/// File that marks a venv, and folder that marks an environment of conda or pixi.
const VENV: &str = "pyvenv.cfg";
const CONDA: &str = "conda-meta";
/// Folders in conda's base environment that are no part of it.
const NOT_OF_BASE: [&str; 2] = ["pkgs", "envs"];
/// Beginnings of the parts of Python's library that no chunk needs. Tk alone would bring a dozen libraries of X11.
const UNUSED: [&str; 8] = [
    "site-packages",
    "dist-packages",
    "test",
    "idlelib",
    "ensurepip",
    "turtledemo",
    "config-",
    "_tkinter",
];

/// Something that travels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SoftwareSource {
    /// Folder, by its real path and by that which the user's shell has. Its commands are found if it `is_searched`.
    Folder { real: PathBuf, typed: PathBuf, is_searched: bool },
    /// Command of the system.
    Command(PathBuf),
}

/// True if a folder is a venv, or an environment of conda or pixi.
pub fn is_environment(folder: &Path) -> bool {
    folder.join(VENV).is_file() || folder.join(CONDA).is_dir()
}

/// Returns the path in the tree of a file of this machine.
fn inside(path: &Path) -> Result<String, Error> {
    Ok(path.to_str().ok_or_else(|| not_utf8(path))?.trim_start_matches('/').to_owned())
}

/// Interpreter of a venv.
struct Python {
    executable: PathBuf,
    /// Folder of its installation, and name of the folder with its library, such as `python3.12`.
    base: PathBuf,
    version: String,
    /// Lines of the venv's settings.
    settings: Vec<(String, String)>,
}

impl Python {
    /// Returns the interpreter of a folder, if that is a venv.
    fn of(venv: &Path) -> Result<Option<Python>, Error> {
        let Ok(text) = whole::read(venv.join(VENV), SHORT_BYTES) else { return Ok(None) };
        let setting = |line: &str| {
            line.split_once('=')
                .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
        };
        let settings: Vec<_> = String::from_utf8_lossy(&text).lines().filter_map(setting).collect();
        let found = || {
            let mut versions = fs::read_dir(venv.join("lib"))
                .ok()?
                .flatten()
                .filter_map(|entry| entry.file_name().into_string().ok());
            let version = versions.find(|name| name.starts_with("py"))?;
            // With `--copies`, no link leads to the installation.
            let linked = Some(venv.join("bin/python").canonicalize().ok()?)
                .filter(|python| !python.starts_with(venv));
            let home = settings
                .iter()
                .find(|(key, _)| key == "home")
                .map(|(_, home)| Path::new(home).join(&version));
            let executable = linked.or_else(|| home?.canonicalize().ok())?;
            Some(Python {
                base: executable.parent()?.parent()?.to_owned(),
                executable,
                version,
                settings,
            })
        };
        let message = format!("the venv {} has no Python", venv.display());
        found()
            .map(Some)
            .ok_or_else(|| Error::new(message, "create it again, or add --no-software"))
    }

    /// Returns its library, and the system's packages if the venv sees them.
    fn library(&self, sent: &[String]) -> Result<Vec<Item>, Error> {
        let sees_system = self
            .settings
            .iter()
            .any(|(key, value)| key == "include-system-site-packages" && value == "true");
        let folders =
            ["lib", "lib64", "local/lib"].map(|lib| self.base.join(lib).join(&self.version));
        let folders = folders.into_iter().chain(sees_system.then(|| self.base.join("lib/python3")));
        let mut items = Vec::new();
        for folder in folders.filter(|folder| folder.is_dir()) {
            let is_unused = |name: &str| {
                UNUSED[if sees_system { 2 } else { 0 }..]
                    .iter()
                    .any(|prefix| name.starts_with(prefix))
            };
            let is_top = |path: &Path| {
                path.parent()
                    .is_some_and(|parent| parent == folder || parent.ends_with("lib-dynload"))
            };
            items.extend(walk(&folder, sent, &|path| {
                is_top(path) && is_unused(&path.file_name().unwrap_or_default().to_string_lossy())
            })?);
        }
        Ok(items)
    }
}

impl SoftwareSource {
    /// Returns the source of a folder, and that of the conda environment on which it rests as a venv.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be read, or is one of the system.
    pub fn of_folder(typed: &Path) -> Result<(SoftwareSource, Option<SoftwareSource>), Error> {
        let real = typed.canonicalize().map_err(|error| unreadable(typed.as_os_str(), &error))?;
        if ["/", "/usr", "/home"].iter().any(|folder| real == Path::new(folder))
            || std::env::home_dir().as_ref() == Some(&real)
        {
            let hint = "--with COMMAND sends one command with its libraries";
            return Err(
                Error::new(format!("{} is too much to be sent", real.display()), hint).wrong_use()
            );
        }
        let typed = absolute(typed).ok().filter(|path| path.iter().all(|name| name != ".."));
        let typed = typed.map_or_else(|| real.clone(), |path| path.components().collect());
        let base =
            Python::of(&real)?.map(|python| python.base).filter(|base| base.join(CONDA).is_dir());
        let base = base.map(|real| SoftwareSource::Folder {
            typed: real.clone(),
            real,
            is_searched: false,
        });
        Ok((SoftwareSource::Folder { real, typed, is_searched: true }, base))
    }

    pub fn path(&self) -> &Path {
        let (SoftwareSource::Folder { typed: path, .. } | SoftwareSource::Command(path)) = self;
        path
    }

    /// True if binary files have spare bytes behind the paths in them.
    pub fn is_padded(&self) -> bool {
        self.path().join(CONDA).is_dir()
    }

    /// Returns the paths by which a folder is known.
    pub fn prefixes(&self) -> impl Iterator<Item = String> {
        let paths = match self {
            SoftwareSource::Folder { real, typed, .. } => {
                [Some(real), (real != typed).then_some(typed)]
            }
            SoftwareSource::Command(_) => [None, None],
        };
        paths.into_iter().flatten().map(|path| path.to_string_lossy().into_owned())
    }

    /// Returns the folder in the tree for files that have no place there.
    fn own_folder(&self) -> String {
        format!(".essaim/{:08x}", hash(self.path()) as u32)
    }

    /// Returns its folders with commands in the tree, each behind the folder here that has the same commands.
    pub fn searched(&self) -> Vec<(PathBuf, String)> {
        match self {
            SoftwareSource::Folder { is_searched: false, .. } => Vec::new(),
            SoftwareSource::Folder { .. } => self
                .prefixes()
                .map(|prefix| (Path::new(&prefix).join("bin"), format!("{}/bin", &prefix[1..])))
                .collect(),
            SoftwareSource::Command(file) => {
                vec![(file.clone(), format!("{}/bin", self.own_folder()))]
            }
        }
    }

    /// Returns the variable that names an active environment.
    pub fn variable(&self) -> Option<(String, String)> {
        let name = if self.is_padded() { "CONDA_PREFIX" } else { "VIRTUAL_ENV" };
        is_environment(self.path())
            .then(|| (name.to_owned(), self.path().to_string_lossy().into_owned()))
    }

    /// Returns all entries, by path. `sent` are the paths of all folders that travel.
    ///
    /// # Errors
    /// Returns an error if a folder cannot be read, or if the libraries cannot be found.
    pub fn list(&self, sent: &[String], libraries: &mut Libraries) -> Result<Vec<Item>, Error> {
        let own = self.own_folder();
        // Of two entries with one path, the first counts.
        let mut items = match self {
            SoftwareSource::Command(file) => {
                let name = inside(Path::new(file.file_name().unwrap_or_default()))?;
                let missing = || unreadable(file.as_os_str(), &std::io::ErrorKind::NotFound.into());
                let real = Item::file(format!("{own}/real/{name}"), file).ok_or_else(missing)?;
                let mut items = libraries.of(&[&real], &own, sent)?;
                items.extend([
                    libraries.starter(format!("{own}/bin/{name}"), &real.path, &own, "${0##*/}"),
                    real,
                ]);
                items
            }
            SoftwareSource::Folder { real, typed, .. } => {
                let is_left_out = |path: &Path| {
                    self.is_padded() && NOT_OF_BASE.iter().any(|name| path == real.join(name))
                };
                // A project may contain its venv, which is a source of its own.
                let is_other = |path: &Path| {
                    sent.iter().any(|prefix| path == Path::new(prefix)) && is_environment(path)
                };
                let mut items = walk(real, sent, &|path| {
                    (path.parent() == Some(real) && is_left_out(path)) || is_other(path)
                })?;
                if let Some(python) = Python::of(real)? {
                    items = of_venv(&inside(real)?, &python, items, &own, sent, libraries)?;
                }
                let target = format!("{ENVIRONMENT_FOLDER}{}", real.display());
                items.extend((real != typed).then_some(Item::text(
                    inside(typed)?,
                    Kind::Link,
                    target,
                )));
                items
            }
        };
        items.sort_by(|one, other| one.path.cmp(&other.path));
        items.dedup_by(|later, first| later.path == first.path);
        Ok(items)
    }
}

/// Adds its interpreter to the `items` of the venv at `venv` in the tree. `own` is the folder for the libraries.
fn of_venv(
    venv: &str,
    python: &Python,
    mut items: Vec<Item>,
    own: &str,
    sent: &[String],
    libraries: &mut Libraries,
) -> Result<Vec<Item>, Error> {
    let line = |(key, value): &(String, String)| match key.as_str() {
        "home" => format!(
            "home = {ENVIRONMENT_FOLDER}{}\n",
            python.executable.parent().unwrap_or(&python.base).display()
        ),
        "executable" | "command" => String::new(),
        _ => format!("{key} = {value}\n"),
    };
    let mut added = vec![Item::text(
        format!("{venv}/{VENV}"),
        Kind::File,
        python.settings.iter().map(line).collect(),
    )];
    if !sent.iter().any(|prefix| python.executable.starts_with(prefix)) {
        let executable = Item::file(inside(&python.executable)?, &python.executable);
        items.extend(python.library(sent)?);
        // An older loader gives Python this name, by which it finds the venv. Loaders differ in which of the two names
        // they take for `$ORIGIN`.
        let real = format!("{venv}/bin/.python");
        let linked = Item::file(real.clone(), &python.executable);
        let mut modules = Vec::from_iter(items.iter().filter(|item| item.is_library()));
        modules.sort_by_key(|item| &item.path);
        let code = Vec::from_iter(executable.iter().chain(&linked).chain(modules));
        let needed = libraries.of(&code, own, sent)?;
        items.iter_mut().for_each(|item| libraries.adapt(item));
        items.extend(needed);
        added.extend(
            ["python", "python3", &python.version]
                .map(|name| libraries.starter(format!("{venv}/bin/{name}"), &real, own, "$0")),
        );
        added.push(Item::text(
            real,
            Kind::Link,
            format!("{ENVIRONMENT_FOLDER}{}", python.executable.display()),
        ));
        added.extend(executable);
    }
    added.extend(items);
    Ok(added)
}

/// Lists a folder, except the paths that are left out. A link to a file outside the folders `sent` becomes a copy.
fn walk(
    folder: &Path,
    sent: &[String],
    is_left_out: &(dyn Fn(&Path) -> bool + Sync),
) -> Result<Vec<Item>, Error> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| unreadable(folder.as_os_str(), &error))?;
    let of_entry = |entry: &fs::DirEntry| {
        let file = entry.path();
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_left_out(&file) {
            return Ok(Vec::new());
        } else if is_folder {
            return walk(&file, sent, is_left_out);
        }
        let path = inside(&file)?;
        let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
        let Some(target) = is_link.then(|| fs::read_link(&file).ok()).flatten() else {
            return Ok(Vec::from_iter(Item::file(path, &file)));
        };
        let link = |target: String| Item::text(path.clone(), Kind::Link, target);
        Ok(vec![match file
            .canonicalize()
            .ok()
            .filter(|real| sent.iter().any(|prefix| real.starts_with(prefix)))
        {
            Some(real) if target.is_absolute() => {
                link(format!("{ENVIRONMENT_FOLDER}{}", real.display()))
            }
            Some(_) => link(target.display().to_string()),
            None => Item::file(path.clone(), &file)
                .unwrap_or_else(|| link(target.display().to_string())),
        }])
    };
    let mut items = entries.par_iter().map(of_entry).collect::<Result<Vec<_>, Error>>()?.concat();
    if entries.is_empty() {
        items.push(Item::text(inside(folder)? + "/", Kind::File, String::new()));
    }
    Ok(items)
}
