//! Search for a command in the folders of `PATH`.

use std::path::{Path, PathBuf};

/// Folders with commands, if this process has no variable `PATH`.
const PATH: &str = "/usr/local/bin:/usr/bin:/bin";

/// Returns the folder that chunks must be allowed to read for a command. It has the libraries beside a
/// folder `bin`, but is never the user's home.
#[must_use]
pub fn folder_to_allow(command: &Path) -> &Path {
    let folder = command.parent().unwrap_or(command);
    let is_prefix =
        |above: &&Path| folder.ends_with("bin") && std::env::home_dir().as_deref() != Some(above);
    folder.parent().filter(is_prefix).unwrap_or(folder)
}

/// Returns the file that a shell with the `PATH` of this process runs for a name.
#[must_use]
pub fn in_path(name: &str) -> Option<PathBuf> {
    in_path_of(&[], name)
}

/// Works as [`in_path`] does, in a shell that also has the `variables` of a job.
#[must_use]
pub fn in_path_of(variables: &[(String, String)], name: &str) -> Option<PathBuf> {
    let path = path_among(variables).map(Into::into).or_else(|| std::env::var_os("PATH"))?;
    std::path::absolute(first_file(name, std::env::split_paths(&path))?).ok()
}

/// Returns the value of `PATH` among the variables of a job.
#[must_use]
pub fn path_among(variables: &[(String, String)]) -> Option<&str> {
    variables.iter().rfind(|(name, _)| name == "PATH").map(|(_, value)| value.as_str())
}

/// Returns the file for a command, which is an absolute path, or a name in one of `folders`.
pub(super) fn first_file(
    command: &str,
    folders: impl IntoIterator<Item = PathBuf>,
) -> Option<PathBuf> {
    if Path::new(command).is_absolute() {
        return Some(PathBuf::from(command)).filter(|file| file.is_file());
    }
    folders.into_iter().map(|folder| folder.join(command)).find(|file| file.is_file())
}

/// Returns the absolute folders in the `PATH` of a job, or else in that of this process.
pub(super) fn search_path(of_job: Option<&str>) -> Vec<PathBuf> {
    let path = of_job.map(Into::into).or_else(|| std::env::var_os("PATH"));
    let path = path.unwrap_or_else(|| PATH.into());
    std::env::split_paths(&path).filter(|folder| folder.is_absolute()).collect()
}
