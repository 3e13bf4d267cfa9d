//! Failure of a chunk, in the form sent between nodes. It has a kind, the limit that was exceeded,
//! a message and a hint.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::diagnostic::{Diagnostic, printable};

/// Failure of a chunk on one worker, as reported to other nodes. Its encoding has at most
/// [`bounds::FAILURE_BYTES`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureNote {
    /// True if the same chunk would fail in the same way on every machine.
    pub deterministic: bool,
    /// Machine-readable kind of the failure.
    pub kind: FailureKind,
    /// Limit exceeded by the chunk. Present for [`FailureKind::Limit`] and
    /// [`FailureKind::PeerMemory`]. For [`FailureKind::Exit`], see [`FailureNote::exit_status`].
    pub limit: Option<Limit>,
    /// Human-readable error message. It includes the end of the program's stderr.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::FAILURE_MESSAGE_BYTES }>")]
    pub message: String,
    /// Advice from the worker on how to solve the problem. Empty if there is none.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::HINT_BYTES }>")]
    pub hint: String,
}

/// Kind of error that made a chunk fail. Stored failures contain the number of their kind, so the order is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub enum FailureKind {
    /// The chunk failed because of an error in the worker or its machine.
    Worker,
    /// The program ended with a WebAssembly trap.
    Trap,
    /// The program ended with an exit status other than 0.
    Exit,
    /// The program overflowed its stack.
    StackOverflow,
    /// The chunk's values do not match the placeholders in the job's arguments.
    Arguments,
    /// The chunk exceeded a limit of the job.
    Limit,
    /// The chunk needs more memory than the worker's machine allows for one chunk.
    PeerMemory,
    /// The worker's disk has no room for the input or the output.
    DiskFull,
    /// The input of the chunk could not be fetched.
    InputMissing,
    /// No two peers agree on the output of the chunk.
    Disagreement,
    /// An output file of the chunk is missing, or cannot be kept.
    OutFile,
    /// The author cannot vouch for the chunk on another machine. It has changed nothing.
    Dropped,
}

/// Number that stands for no kind of failure, or for no resource.
#[derive(Debug, thiserror::Error)]
#[error("the number {0} has no meaning in a failure")]
pub struct UnknownNumber(u8);

/// Kinds of failures, ordered by their numbers.
const KINDS: [FailureKind; 12] = [
    FailureKind::Worker,
    FailureKind::Trap,
    FailureKind::Exit,
    FailureKind::StackOverflow,
    FailureKind::Arguments,
    FailureKind::Limit,
    FailureKind::PeerMemory,
    FailureKind::DiskFull,
    FailureKind::InputMissing,
    FailureKind::Disagreement,
    FailureKind::OutFile,
    FailureKind::Dropped,
];

impl TryFrom<u8> for FailureKind {
    type Error = UnknownNumber;

    fn try_from(number: u8) -> Result<FailureKind, UnknownNumber> {
        KINDS.get(usize::from(number)).copied().ok_or(UnknownNumber(number))
    }
}

impl From<FailureKind> for u8 {
    fn from(kind: FailureKind) -> u8 {
        kind as u8
    }
}

/// Limit on a resource, such as memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// Resource to which the limit applies.
    pub resource: Resource,
    /// Value of the limit, in the unit of the resource.
    pub value: u64,
}

/// Resource with a limit per chunk, such as memory. Stored failures contain its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub enum Resource {
    /// Memory, measured in bytes.
    Memory,
    /// Running time, measured in milliseconds.
    Time,
    /// Fuel, measured in executed WebAssembly instructions.
    Fuel,
    /// Length of the output, measured in bytes.
    Output,
    /// No resource: the value is the exit status of the program.
    ExitStatus = 255,
}

const RESOURCES: [Resource; 5] =
    [Resource::Memory, Resource::Time, Resource::Fuel, Resource::Output, Resource::ExitStatus];

impl Limit {
    /// Returns the value of [`FailureNote::limit`] for a program that has ended with `status`.
    #[must_use]
    pub fn of_exit(status: i32) -> Limit {
        Limit { resource: Resource::ExitStatus, value: status.cast_unsigned().into() }
    }
}

impl Resource {
    /// Returns the name of the resource, such as `memory`. `None` for an exit status.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        match self {
            Resource::Memory => Some("memory"),
            Resource::Time => Some("time"),
            Resource::Fuel => Some("fuel"),
            Resource::Output => Some("output"),
            Resource::ExitStatus => None,
        }
    }
}

impl TryFrom<u8> for Resource {
    type Error = UnknownNumber;

    fn try_from(number: u8) -> Result<Resource, UnknownNumber> {
        RESOURCES
            .into_iter()
            .find(|resource| *resource as u8 == number)
            .ok_or(UnknownNumber(number))
    }
}

impl From<Resource> for u8 {
    fn from(resource: Resource) -> u8 {
        resource as u8
    }
}

impl FailureNote {
    /// Creates a report of a failure that might not occur on other machines. Message and hint are
    /// cut to their bounds.
    #[must_use]
    pub fn new(kind: FailureKind, message: impl Display, hint: impl Display) -> FailureNote {
        FailureNote {
            deterministic: false,
            kind,
            limit: None,
            message: bounds::cut(message.to_string(), bounds::FAILURE_MESSAGE_BYTES),
            hint: bounds::cut(hint.to_string(), bounds::HINT_BYTES),
        }
    }

    /// Returns the exit status of the program, if it has ended with one and its worker has sent it.
    #[must_use]
    pub fn exit_status(&self) -> Option<i32> {
        let limit = self.limit.filter(|limit| limit.resource == Resource::ExitStatus)?;
        u32::try_from(limit.value).ok().map(u32::cast_signed)
    }

    /// Returns the message and the hint without characters that could harm a terminal.
    #[must_use]
    pub fn diagnostic(&self) -> Diagnostic {
        Diagnostic::new(printable(&self.message), printable(&self.hint))
    }
}

impl Display for FailureNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.message))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;
    use crate::wire::{decode, encode};

    #[test]
    fn only_the_numbers_of_kinds_and_resources_are_read_and_they_come_back() {
        let kinds = (0..=u8::MAX).filter_map(|number| FailureKind::try_from(number).ok());
        assert!(kinds.map(u8::from).eq(0..=11));
        let resources = (0..=u8::MAX).filter_map(|number| Resource::try_from(number).ok());
        assert!(resources.map(u8::from).eq([0, 1, 2, 3, 255]));
    }

    #[test]
    fn the_longest_note_fits_its_bound() {
        let longest = FailureNote {
            limit: Some(Limit { resource: Resource::ExitStatus, value: u64::MAX }),
            ..FailureNote::new(
                FailureKind::OutFile,
                "é".repeat(bounds::FAILURE_BYTES),
                "é".repeat(bounds::FAILURE_BYTES),
            )
        };
        assert_eq!(longest.message.len(), bounds::FAILURE_MESSAGE_BYTES);
        let bytes = encode(&longest);
        assert!(bytes.len() <= bounds::FAILURE_BYTES, "{}", bytes.len());
        assert_eq!(decode::<FailureNote>(&bytes, bounds::FAILURE_BYTES).unwrap(), longest);
        let too_long = FailureNote { hint: format!("{}x", longest.hint), ..longest };
        assert!(decode::<FailureNote>(&encode(&too_long), usize::MAX).is_err());
    }

    #[test]
    fn the_text_of_a_stranger_is_safe_for_a_terminal() {
        let note = FailureNote::new(FailureKind::Exit, "no\x1b[2J", "\u{7}ask");
        assert_eq!(note.diagnostic(), Diagnostic::new(r"no\u001b[2J", r"\u0007ask"));
        assert_eq!(note.to_string(), r"no\u001b[2J");
    }
}
