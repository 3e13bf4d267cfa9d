//! Program that serves many chunks as on its author's machine. On another one, it is suspended between them.

use std::process::Command;
use std::time::Duration;

use essaim_os::native::{self as system, Running};

use super::super::watch;
use super::stage::Room;

/// Variable with the folder of the files that have come with a chunk. It is missing on the author's machine, which has them.
pub(super) const INPUTS_VARIABLE: &str = "ESSAIM_INPUTS";
/// Time of chunks for which their duration stands for their CPU time. To read that of running processes costs more than a short one.
const UNREAD: Duration = Duration::from_millis(50);

/// State that outlasts a chunk.
#[derive(Default)]
pub(super) struct Resident<'a> {
    /// Files of the latest chunk.
    pub(super) room: Option<Room<'a>>,
    /// Program, if that waits for a further input.
    pub(super) program: Option<Running>,
    /// CPU time of all programs at the latest reading, and the duration of the chunks since.
    read: Duration,
    unread: Duration,
}

impl Resident<'_> {
    /// Returns the CPU time of all chunks so far.
    pub(super) fn cpu(&self) -> Duration {
        self.read + self.unread
    }

    /// Returns the CPU time of a chunk that has lasted for some time.
    pub(super) fn spend(&mut self, lasted: Duration) -> Duration {
        if self.program.is_some() && self.unread + lasted < UNREAD {
            self.unread += lasted;
            return lasted;
        }
        let before = self.cpu();
        (self.read, self.unread) = (watch::cpu(), Duration::ZERO);
        self.read.saturating_sub(before)
    }

    /// Ends all processes of the latest chunk.
    pub(super) fn end_program(&mut self) {
        self.program = None;
        match &self.room {
            Some(room) => room.confined().end_program(),
            None => system::end_descendants(),
        }
    }
}

/// Returns the variables of a command in the form in which they precede an input.
pub(super) fn preamble(command: &Command) -> Vec<u8> {
    let mut variables = Vec::new();
    for (name, value) in command.get_envs() {
        let value = value.unwrap_or_default();
        variables.extend([name.as_encoded_bytes(), b"=", value.as_encoded_bytes(), b"\0"].concat());
    }
    [&(variables.len() as u64).to_le_bytes(), &variables[..]].concat()
}
