//! Tests of native programs, with the commands that every Linux has.

mod as_here;
mod cache;
mod confinement;
mod consent;
mod continuing;
mod correction;
mod dropping;
mod everyday;
mod file_facts;
mod files;
mod gpus;
mod hints;
mod homecoming;
mod hosts;
mod imitations;
mod jobs;
mod judge;
mod large;
mod lasting;
mod libraries;
mod logs;
mod long_work;
mod losses;
mod machines;
mod memory;
mod narrowing;
mod once;
mod pipeline;
mod placeholders;
mod secrets;
mod shells;
mod software;
mod space;
mod spread;
mod steps;
mod tracer;
mod variables;
mod verbose;

use std::fs;
use std::path::Path;
use std::process::Command;

use essaim_test_support::native::{author, fails, open_folder, private, worker};
use essaim_test_support::{Ran, Worker, World, run};

/// Completes a command with a script for `sh`, which gets each of `values` as `$1`.
fn with_script<'a>(command: &'a mut Command, script: &str, values: &[&str]) -> &'a mut Command {
    command.args(["sh", "--", "-c", script, "sh", "{}", ":::"]).args(values)
}

/// Runs a script for `sh` on this machine, once for each value.
fn sh(world: &World, options: &[&str], script: &str, values: &[&str]) -> Ran {
    run(with_script(author(world, &[]).args(options), script, values), b"")
}

/// Returns the author's command for a job that uses the software of the `workers`, and the paths that they allow. Its project is
/// the folder `work`, so a test and its chunks can meet in a folder beside that.
fn guest_of(world: &World, workers: &[&Worker]) -> Command {
    let mut command = author(world, workers);
    command.arg("--no-software").current_dir(open_folder(world, "work"));
    command
}

/// Condition for `sh` that holds only on the author's machine, if that has the variable `DISPLAY`.
const IS_HERE: &str = "[ -n \"$DISPLAY\" ]";

/// Returns the lines that chunks have appended to the file `log` in a folder.
fn logged(folder: &Path) -> Vec<String> {
    let log = fs::read_to_string(folder.join("log")).unwrap_or_default();
    log.lines().map(str::to_owned).collect()
}

/// Returns the output of a command that has succeeded.
#[track_caller]
fn text(ran: Ran) -> String {
    String::from_utf8(ran.well().stdout).unwrap()
}

/// Returns a time for `sleep` by which [`sleepers`] finds the processes of one test.
fn long_time(test: u32) -> String {
    format!("{}.{}", 1_000 + test, std::process::id())
}

/// Returns the processes that run `sleep TIME`.
fn sleeping(time: &str) -> impl Iterator<Item = u32> {
    let is_sleeper = move |id: &u32| {
        let words = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
        words == format!("sleep\0{time}\0").as_bytes()
    };
    let all = fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_sleeper)
}

/// Returns the state of each process that runs `sleep TIME`. `T` is stopped, also by a tracer.
fn sleepers(time: &str) -> Vec<char> {
    let state = |id| {
        fs::read_to_string(format!("/proc/{id}/stat")).ok()?.rsplit(") ").next()?.chars().next()
    };
    sleeping(time).filter_map(state).map(|state| state.to_ascii_uppercase()).collect()
}
