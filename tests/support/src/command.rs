//! Functions that run a command to its end, or in the background of a test.

use std::io::Write;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc;

use serde_json::Value;

use crate::{Events, PATIENCE, events, process};

/// The outcome of a command that has ended.
#[derive(Debug)]
pub struct Ran {
    /// Bytes that the command wrote to standard output.
    pub stdout: Vec<u8>,
    /// Text that the command wrote to standard error.
    pub stderr: String,
    /// Exit status of the command. It is -1 if a signal ended the command.
    pub status: i32,
}

impl Ran {
    /// Returns the first event called `name` that the command printed. The command must run with
    /// `--json`.
    ///
    /// # Panics
    /// Panics if there is no such event.
    #[must_use]
    #[track_caller]
    pub fn event(&self, name: &str) -> Value {
        self.stderr
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .find(|event| event["event"] == name)
            .unwrap_or_else(|| panic!("no event {name:?} in {}", self.stderr))
    }

    /// Returns the values in the output of a command that prints one JSON value per line.
    ///
    /// # Panics
    /// Panics if a line is not JSON.
    #[must_use]
    #[track_caller]
    pub fn values(&self) -> Vec<Value> {
        let lines = self.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
    }

    /// Returns the unfinished jobs in the output of `essaim jobs --json`.
    ///
    /// # Panics
    /// Panics if the output is not a list in JSON.
    #[must_use]
    #[track_caller]
    pub fn unfinished_jobs(&self) -> Vec<Value> {
        let mut jobs = self.values();
        jobs.retain(|job| job["state"] != "ended");
        jobs
    }

    /// Checks that the command's exit status is 0, and returns its output.
    ///
    /// # Panics
    /// Panics with the text on standard error if the command failed.
    #[track_caller]
    pub fn well(self) -> Ran {
        assert_eq!(self.status, 0, "{}", self.stderr);
        self
    }
}

/// Checks that a command fails with `status`, and that its message has all of `words` and a hint.
#[track_caller]
pub fn refused(command: &mut Command, status: i32, words: &[&str]) {
    let ran = run(command, b"");
    assert_eq!(ran.status, status, "{}", ran.stderr);
    for word in words.iter().chain(&["hint:"]) {
        assert!(ran.stderr.contains(word), "{word:?} is not in:\n{}", ran.stderr);
    }
    assert!(!ran.stderr.contains("panicked"), "{}", ran.stderr);
    assert!(ran.stdout.is_empty(), "there is output: {:?}", String::from_utf8_lossy(&ran.stdout));
}

/// Gives the command `to` the environment variables that were set for `from`, and removes those
/// that were removed.
pub fn copy_env(from: &Command, to: &mut Command) {
    for (name, value) in from.get_envs() {
        match value {
            Some(value) => to.env(name, value),
            None => to.env_remove(name),
        };
    }
}

/// Returns a shell that runs `command` with a limit or a redirection. In `script`, `"$@"` stands for
/// the words of the command.
#[must_use]
pub fn in_shell(script: &str, command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", script, "sh"]).arg(command.get_program()).args(command.get_args());
    copy_env(command, &mut shell);
    shell
}

/// Returns a command that runs another one with an option of `env` for its signals. A test cannot
/// know which signals it ignores itself. Only the `env` of Linux has such options.
#[must_use]
pub fn with_signals(option: &str, command: &Command) -> Command {
    let mut env = Command::new(command.get_program());
    if std::env::consts::OS == "linux" {
        env = Command::new("env");
        env.arg(option).arg(command.get_program());
    }
    env.args(command.get_args()).stdin(Stdio::null());
    copy_env(command, &mut env);
    env
}

/// Runs a command to its end, with `input` on its standard input.
///
/// # Panics
/// Panics if the command does not end within [`PATIENCE`].
#[track_caller]
pub fn run(command: &mut Command, input: &[u8]) -> Ran {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_vec();
    let writer = std::thread::spawn(move || {
        // A command that refuses its arguments does not read its input.
        let _ = stdin.write_all(&input);
    });
    let (done, waiting) = mpsc::sync_channel(1);
    let id = child.id();
    std::thread::spawn(move || done.send(child.wait_with_output()));
    let output: Output = waiting
        .recv_timeout(PATIENCE)
        .unwrap_or_else(|_| {
            process::signal(id, "KILL");
            let output = waiting.recv().unwrap().unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
            panic!("the command does not end; its standard error: {stderr}");
        })
        .unwrap();
    writer.join().unwrap();
    output.into()
}

impl From<Output> for Ran {
    fn from(output: Output) -> Ran {
        Ran {
            stdout: output.stdout,
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            status: output.status.code().unwrap_or(-1),
        }
    }
}

/// Process that is killed when dropped, so it does not outlive a test that fails.
#[derive(Debug)]
pub struct Process(pub Child);

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a command in the background, and returns the process and its events.
#[track_caller]
pub fn spawn(command: &mut Command) -> (Process, Events) {
    let mut child = Process(command.stderr(Stdio::piped()).spawn().unwrap());
    let events = events(child.stderr.take().unwrap());
    (child, events)
}
