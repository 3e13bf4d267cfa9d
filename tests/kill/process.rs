//! Process whose output and messages are kept in files, so that they survive its death.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};

use serde_json::Value;

use essaim_test_support::until;

/// Process that a test can kill at any instant. It is killed when dropped.
pub struct Process {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
    status: Option<ExitStatus>,
    was_killed: bool,
}

impl Process {
    /// Starts `command` as a new process. Its standard output and standard error go to files named
    /// after `name`.
    pub fn start(mut command: Command, name: PathBuf) -> Process {
        let stdout = name.with_extension("out");
        let stderr = name.with_extension("err");
        command.args(["--json", "--verbose"]).env("NO_COLOR", "1");
        command
            .stdout(File::create_new(&stdout).unwrap())
            .stderr(File::create_new(&stderr).unwrap());
        Process { child: command.spawn().unwrap(), stdout, stderr, status: None, was_killed: false }
    }

    /// True if the process is a worker, and not the author.
    pub fn is_worker(&self) -> bool {
        self.stdout.to_string_lossy().ends_with("join.out")
    }

    /// Returns the standard output of the process so far.
    pub fn printed(&self) -> Vec<u8> {
        std::fs::read(&self.stdout).unwrap()
    }

    /// Returns the length of the process's standard output so far, in bytes.
    pub fn printed_len(&self) -> usize {
        std::fs::metadata(&self.stdout).unwrap().len() as usize
    }

    /// Returns the standard error of the process so far.
    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Returns the first event called `name` that the process has printed, if there is one.
    pub fn event(&self, name: &str) -> Option<Value> {
        let said = self.said();
        let events = said
            .lines()
            .filter(|line| line.starts_with('{'))
            .filter_map(|line| serde_json::from_str(line).ok());
        events.into_iter().find(|event: &Value| event["event"] == name)
    }

    /// Waits until the process prints an event called `name`, and returns it.
    pub fn wait_for(&self, name: &str) -> Value {
        let mut event = None;
        until(name, || {
            event = self.event(name);
            event.is_some()
        });
        event.unwrap()
    }

    /// Returns the chunks that the process has run, in order; a chunk may occur twice.
    pub fn ran(&self) -> Vec<u32> {
        let chunks = |line: &str| {
            let (_, chunks) = line.split_once("ran number=")?.1.split_once("chunks=[")?;
            Some(
                chunks
                    .trim_end()
                    .trim_end_matches(']')
                    .split(", ")
                    .map(|chunk| chunk.parse().unwrap())
                    .collect::<Vec<u32>>(),
            )
        };
        self.said().lines().filter_map(chunks).flatten().collect()
    }

    pub fn is_alive(&mut self) -> bool {
        self.status = self.status.or_else(|| self.child.try_wait().unwrap());
        self.status.is_none()
    }

    /// Returns true if the process has ended by itself with status 0.
    pub fn succeeded(&self) -> bool {
        self.status.is_some_and(|status| status.success())
    }

    /// Returns true if [`Process::kill`] ended the process.
    pub fn was_killed(&self) -> bool {
        self.was_killed
    }

    /// Kills the process like `kill -9`; returns false if it had already ended.
    pub fn kill(&mut self) -> bool {
        if self.is_alive() {
            self.child.kill().unwrap();
            self.status = Some(self.child.wait().unwrap());
            // The process may just have ended by itself.
            self.was_killed = !self.succeeded();
        }
        self.was_killed()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
