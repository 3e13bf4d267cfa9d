//! Scripts that stand in for programs of the system.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use crate::run;

/// Writes an executable script.
pub fn script(file: PathBuf, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    // A child of another test could keep a file of this process open, and then it would not start.
    let mut copy = Command::new("sh");
    run(copy.args(["-c", "cat >\"$0\""]).arg(&file), text.as_bytes()).well();
    fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Puts a folder in front of the `PATH` of a command.
pub fn with_path(mut command: Command, folder: PathBuf) -> Command {
    command.env("PATH", format!("{}:{}", folder.display(), std::env::var("PATH").unwrap()));
    command
}
