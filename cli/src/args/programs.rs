//! Command lines of `essaim install`, `essaim programs` and `essaim uninstall`.

use std::path::PathBuf;

use clap::Args;
use essaim_store::ProgramName;

use super::values::parsed;

/// Install a program, so that you can run it by its name.
///
/// Afterwards, `essaim run NAME` runs the program in every folder. essaim keeps a copy of the
/// program, so you can change or delete the original.
///
/// The copy is in essaim's data folder. With --home DIR, it is in DIR, and `essaim run` needs the
/// same option to find it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  essaim install oxipng.wasm           install a program under the name oxipng
  essaim install pkg.wasm --as oxipng  choose another name
  essaim install examples/primes       build a Rust program, and install it
  essaim run --per-file oxipng *.png   run an installed program
  essaim install --python              compile the Python package's interpreters")]
pub struct Install {
    /// WebAssembly file, or folder of a Rust program
    ///
    /// A Rust program is built first.
    #[arg(value_name = "PROGRAM", required_unless_present = "python")]
    pub program: Option<PathBuf>,
    /// Name for the program [default: the name of its file, without the extension]
    ///
    /// NAME can have up to 64 letters, digits and the characters `-`, `_`, `.` and `+`.
    #[arg(long = "as", value_name = "NAME", value_parser = parsed::<ProgramName>)]
    pub name: Option<ProgramName>,
    /// Replace another program with the same name
    #[arg(long)]
    pub force: bool,
    /// Compile the Python package's interpreters now
    ///
    /// Otherwise, each is compiled at its first use. The scientific one takes two to four minutes
    /// of CPU time. Without a value, all that are installed are compiled.
    #[arg(long, value_name = "WHICH", num_args = 0..=1, default_missing_value = "all")]
    #[arg(value_parser = ["all", "plain", "scientific"])]
    #[arg(conflicts_with_all = ["program", "name", "force"])]
    pub python: Option<String>,
}

/// List the installed programs.
///
/// The column COMPILED shows whether this machine has already compiled the program, so that it
/// starts without delay. ROLES contains `reduce` if the program can combine all outputs into one
/// result. IMPORTS shows what the program can use in addition to its input and output. With --json,
/// the list contains the names of all imported functions.
#[derive(Debug, Args)]
pub struct ListPrograms;

/// Remove an installed program.
///
/// Jobs that run the program continue.
#[derive(Debug, Args)]
pub struct Uninstall {
    /// Name of the program, as printed by `essaim programs`
    #[arg(value_name = "NAME", value_parser = parsed::<ProgramName>)]
    pub name: ProgramName,
}
