//! Program of a native command, and the software that `--with` names.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf, absolute};

use essaim_jobs::native::{Native, Software};
use essaim_jobs::printable_line;
use essaim_os::file::{is_executable as may_run, with_slashes};
use essaim_service::report::Error;
use essaim_view::places::is_fixed;
use essaim_worker::native::{in_path, in_path_of, is_executable, path_among};

use crate::options::RunOptions;

/// Maximum length of the first line of a script, in bytes, as in Linux.
const FIRST_LINE: u64 = 256;

/// True if a program is named by a path, and is not looked up in `PATH`.
pub(super) fn is_path(program: &Path) -> bool {
    program.file_name() != Some(program.as_os_str())
}

/// True if a path leads to an executable file.
fn is_command(path: &Path) -> bool {
    path.metadata().is_ok_and(|about| about.is_file() && may_run(&about))
}

/// Returns the variable that activates a folder, if that is a venv or an environment of conda or pixi.
fn variable_of(prefix: &Path) -> Option<&'static str> {
    let marks = [("pyvenv.cfg", "VIRTUAL_ENV"), ("conda-meta", "CONDA_PREFIX")];
    marks.into_iter().find(|(mark, _)| prefix.join(mark).exists()).map(|(_, name)| name)
}

/// True if a folder has the commands of such an environment.
fn is_of_environment(folder: &Path) -> bool {
    folder.ends_with("bin") && folder.parent().and_then(variable_of).is_some()
}

/// Returns the folders of the `PATH` that a command with some variables has.
fn searched(variables: &[(String, String)]) -> Vec<PathBuf> {
    let path = path_among(variables).map(Into::into).or_else(|| env::var_os("PATH"));
    path.iter().flat_map(env::split_paths).collect()
}

/// Lets the command of a run find what `--with` names, before all other commands.
pub(super) fn activate(options: &mut RunOptions) -> Result<(), Error> {
    let mut first = Vec::new();
    for word in &options.with {
        let path = absolute(word).unwrap_or_default();
        let by_name = || in_path_of(&options.env, word).or_else(|| in_path(word));
        let command = if is_path(word.as_ref()) { Some(path.clone()) } else { by_name() };
        match command.filter(|file| is_command(file) && variable_of(&path).is_none()) {
            Some(file) => {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                if in_path_of(&options.env, &name).as_ref() != Some(&file) {
                    first.extend(file.parent().map(Path::to_owned));
                }
            }
            None if path.is_dir() => {
                first.extend(Some(path.join("bin")).filter(|folder| folder.is_dir()));
                let is_free = |name: &&str| options.env.iter().all(|(other, _)| other != name);
                if let Some(name) = variable_of(&path).filter(is_free) {
                    options.env.push((name.to_owned(), path.to_string_lossy().into_owned()));
                }
            }
            // Any other file is only sent.
            None if path.is_file() => {}
            None => {
                let message = format!(
                    "--with {}: there is no such folder or command here",
                    printable_line(word)
                );
                let hint = "name an environment, such as .venv, or a command of your shell";
                return Err(Error::new(message, hint).wrong_use());
            }
        }
    }
    if first.is_empty() {
        return Ok(());
    }
    let path = env::join_paths(first.into_iter().chain(searched(&options.env)));
    let path = path
        .map_err(|error| Error::new(format!("--with: {error}"), "rename the folder").wrong_use())?;
    let path = path.to_string_lossy().into_owned();
    match options.env.iter_mut().find(|(name, _)| name == "PATH") {
        Some((_, value)) => *value = path,
        None => options.env.push(("PATH".to_owned(), path)),
    }
    Ok(())
}

/// Describes the program of a run. Unless it `sends_software`, a name stands for a command of each worker.
pub(super) fn describe(options: &RunOptions, sends_software: bool) -> Result<Native, Error> {
    let path = &options.program;
    let mut native = Native::new(with_slashes(&path.to_string_lossy()).into_owned());
    let is_named = !is_path(path);
    let file =
        if is_named { in_path_of(&options.env, &native.program) } else { Some(path.clone()) };
    let file = file.filter(|file| file.is_file());
    let is_workers = !sends_software && is_named && !native.program.contains(char::is_whitespace);
    if file.is_none() && !is_workers {
        return Err(no_command(&native.program));
    }
    native.requires = match is_named || is_fixed(path) {
        true => vec![native.name().to_owned()],
        false => interpreter(path)?.into_iter().collect(),
    };
    if !sends_software {
        native.software = Software::Workers;
    } else if !file.as_deref().is_some_and(is_command) {
        let message = format!("{} is not executable", printable_line(&native.program));
        return Err(Error::new(message, "run `chmod +x` on it").wrong_use());
    } else if !options.with.is_empty() || uses_environment(&native, options) {
        native.software = Software::Authors;
    }
    Ok(native)
}

fn no_command(program: &str) -> Error {
    let hint = if program.contains(char::is_whitespace) {
        "COMMAND is one word, and no shell runs it; write `sh -- -c 'sort | uniq'` for `essaim run`, and \
         `-- sh -c 'sort | uniq'` for `essaim exec`"
    } else if program.contains('/') {
        "check its path"
    } else {
        "check its name; if only the other machines have it, add --no-software"
    };
    Error::new(format!("there is no command `{}`", printable_line(program)), hint).wrong_use()
}

/// True if a command may run a program of a venv or of conda. No other machine's own program could stand in for that.
fn uses_environment(native: &Native, options: &RunOptions) -> bool {
    let mut folders = searched(&options.env);
    folders.retain(|folder| is_of_environment(folder));
    let is_in_name = |letter: char| letter.is_alphanumeric() || "/._+-".contains(letter);
    let lines = [&native.program].into_iter().chain(&native.requires).chain(&options.args);
    lines.flat_map(|line| line.split(|letter| !is_in_name(letter))).any(|word| {
        match word.rsplit_once('/') {
            Some((folder, _)) => is_of_environment(folder.as_ref()),
            None => folders.iter().any(|folder| folder.join(word).is_file()),
        }
    })
}

/// Checks that a file is an executable or a script, and returns the interpreter of a script.
fn interpreter(path: &Path) -> Result<Option<String>, Error> {
    let wrong =
        |what: &str, hint: &str| Err(Error::new(format!("{} {what}", path.display()), hint));
    let mut start = Vec::new();
    if let Err(error) =
        File::open(path).and_then(|file| file.take(FIRST_LINE).read_to_end(&mut start))
    {
        return wrong(&format!("cannot be read: {error}"), "check its permissions");
    } else if !is_executable(&start) {
        let hint = "begin a script with a line such as #!/bin/sh, without a byte order mark; \
                    WebAssembly needs no --native";
        return wrong("is neither an executable nor a script", hint);
    }
    let start = String::from_utf8_lossy(&start);
    let Some(line) = start.strip_prefix("#!").and_then(|rest| rest.split('\n').next()) else {
        return Ok(None);
    };
    if line.ends_with('\r') {
        return wrong("has the line ends of Windows", "convert it, for example with dos2unix");
    }
    let is_command =
        |word: &&str| !word.ends_with("/env") && !word.starts_with('-') && !word.contains('=');
    Ok(line.split_ascii_whitespace().find(is_command).map(str::to_owned))
}
