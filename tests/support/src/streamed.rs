//! Process of `essaim run` whose input and output a test handles while it runs.

use std::io::{Read, Write};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use serde_json::Value;

use crate::{Events, PATIENCE, Process, process, spawn, wait_for};

/// Process of `essaim run` whose input is written, and whose output is read, during the test.
#[derive(Debug)]
pub struct Streamed {
    /// The process itself.
    pub child: Process,
    /// Standard input of the process, until it is closed.
    pub stdin: Option<ChildStdin>,
    /// Standard output of the process, until it is closed.
    pub stdout: Option<ChildStdout>,
    /// Events that the process prints.
    pub events: Events,
    /// All output that the test has read so far.
    pub out: Vec<u8>,
    /// Timer that kills the process if the test takes longer than the deadline. It ends when
    /// dropped.
    _patience: mpsc::SyncSender<()>,
}

impl Streamed {
    /// Starts a command that prints its messages as JSON. It is killed after [`PATIENCE`].
    #[must_use]
    #[track_caller]
    pub fn start(command: &mut Command) -> Streamed {
        Streamed::start_for(command, PATIENCE)
    }

    /// Starts a command that prints its messages as JSON. It is killed after `patience`.
    #[must_use]
    #[track_caller]
    pub fn start_for(command: &mut Command, patience: Duration) -> Streamed {
        let (mut child, events) = spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let (_patience, waiting) = mpsc::sync_channel(0);
        let id = child.id();
        std::thread::spawn(move || {
            if waiting.recv_timeout(patience) == Err(RecvTimeoutError::Timeout) {
                // A test that waits for output then reads the end of it.
                process::signal(id, "KILL");
            }
        });
        Streamed { child, stdin, stdout, events, out: Vec::new(), _patience }
    }

    /// Writes a part of the input.
    #[track_caller]
    pub fn write(&mut self, part: &[u8]) {
        self.stdin.as_mut().unwrap().write_all(part).unwrap();
    }

    /// Reads the output of the process until `is_enough` accepts it.
    #[track_caller]
    pub fn prints(&mut self, is_enough: impl Fn(&[u8]) -> bool) {
        let mut piece = vec![0; 64 << 10];
        while !is_enough(&self.out) {
            let n = self.stdout.as_mut().unwrap().read(&mut piece).unwrap();
            if n == 0 {
                let events: Vec<String> =
                    self.events.iter().map(|event| event.to_string()).collect();
                panic!(
                    "it ends after {} bytes; its events:\n{}",
                    self.out.len(),
                    events.join("\n")
                );
            }
            self.out.extend_from_slice(&piece[..n]);
        }
    }

    /// Waits for an event and for the end of the run; returns the exit status and the event.
    #[track_caller]
    pub fn ends(&mut self, event: &str) -> (i32, Value) {
        let event = wait_for(&self.events, event);
        if let Some(stdout) = &mut self.stdout {
            stdout.read_to_end(&mut self.out).unwrap();
        }
        (self.child.wait().unwrap().code().unwrap_or(-1), event)
    }

    /// Ends the input and waits for the event `done` and the end of the run.
    #[track_caller]
    pub fn is_done(&mut self) -> (i32, Value) {
        self.stdin = None;
        self.ends("done")
    }
}
