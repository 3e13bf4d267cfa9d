//! `essaim install --python`. Only the Python package knows its interpreters, so it does the work.

use std::env::consts::EXE_SUFFIX;
use std::env::{self};
use std::path::PathBuf;

use tokio::process::Command;

use crate::fail::Fail;

/// Exit status of [`SCRIPT`] if the package is missing.
const NO_PACKAGE: i32 = 3;
/// Python code that calls the package. It imports nothing from the working folder.
const SCRIPT: &str = "\
import sys
sys.path = [folder for folder in sys.path if folder]
try:
    from essaim._install import main
except ImportError:
    sys.exit(3)
main(sys.argv[1])";

/// Compiles the interpreter `name` of the Python package, or `all` that are installed.
///
/// # Errors
/// Returns an error if Python does not have the package, or if the package fails.
pub async fn install(name: &str) -> Result<(), Fail> {
    let command = env::current_exe().unwrap_or_else(|_| "essaim".into());
    // In a virtual environment, the wheel's command is beside the interpreter.
    // On Windows, it is otherwise one folder above, and `python3` only opens a store.
    let places =
        ["python3", "python.exe", "../python.exe"].map(|name| command.with_file_name(name));
    let usual = if EXE_SUFFIX.is_empty() { "python3" } else { "python" };
    let python =
        places.into_iter().find(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(usual));
    let ended = Command::new(&python).args(["-c", SCRIPT, name]).env("ESSAIM", command).status();
    match ended.await.map(|status| status.code()) {
        Ok(Some(0)) => Ok(()),
        Ok(Some(NO_PACKAGE)) | Err(_) => Err(Fail::new(
            format!("there is no {} with the package `essaim`", python.display()),
            "install essaim's wheel with pip, and use the command that it contains; a machine that \
             only lends its cores needs neither",
        )),
        Ok(_) => Err(Fail::new("Python is not prepared", "`essaim doctor` checks this machine")),
    }
}
