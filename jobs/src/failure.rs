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

/// Kind of error that made a chunk fail. A kind of a later version decodes as
/// [`FailureKind::Unknown`], and encodes as it came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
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
    /// Kind of failure known only to later versions of essaim. The number identifies it.
    Unknown(u8),
}

/// Kinds of failures, ordered by their numeric codes in messages. New ones go to the end.
const KINDS: [FailureKind; 11] = [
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
];

impl From<u8> for FailureKind {
    fn from(number: u8) -> FailureKind {
        KINDS.get(usize::from(number)).copied().unwrap_or(FailureKind::Unknown(number))
    }
}

impl From<FailureKind> for u8 {
    fn from(kind: FailureKind) -> u8 {
        match kind {
            FailureKind::Unknown(number) => number,
            known => (0..).zip(KINDS).find(|(_, kind)| *kind == known).map_or(0, |(n, _)| n),
        }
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

/// Resource with a limit per chunk, such as memory. A resource of a later version decodes as
/// [`Resource::Unknown`], and encodes as it came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub enum Resource {
    /// Memory, measured in bytes.
    Memory,
    /// Running time, measured in milliseconds.
    Time,
    /// Fuel, measured in executed WebAssembly instructions.
    Fuel,
    /// Length of the output, measured in bytes.
    Output,
    /// Limited resource unknown to this version of essaim. The number identifies it.
    Unknown(u8),
}

/// Resources that a job can limit, ordered by their numeric codes in messages. New ones go to the
/// end.
const RESOURCES: [Resource; 4] =
    [Resource::Memory, Resource::Time, Resource::Fuel, Resource::Output];

/// Place of an exit status in a [`FailureNote`]. Nodes ignore a limit on an unknown resource, so
/// all versions of essaim read such a note.
const EXIT_STATUS: Resource = Resource::Unknown(u8::MAX);

impl Limit {
    /// Returns the value of [`FailureNote::limit`] for a program that has ended with `status`.
    #[must_use]
    pub fn of_exit(status: i32) -> Limit {
        Limit { resource: EXIT_STATUS, value: status.cast_unsigned().into() }
    }
}

impl Resource {
    /// Returns the name of the resource, such as `memory`. `None` for a resource that only a later
    /// version knows.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        match self {
            Resource::Memory => Some("memory"),
            Resource::Time => Some("time"),
            Resource::Fuel => Some("fuel"),
            Resource::Output => Some("output"),
            Resource::Unknown(_) => None,
        }
    }
}

impl From<u8> for Resource {
    fn from(number: u8) -> Resource {
        RESOURCES.get(usize::from(number)).copied().unwrap_or(Resource::Unknown(number))
    }
}

impl From<Resource> for u8 {
    fn from(resource: Resource) -> u8 {
        match resource {
            Resource::Memory => 0,
            Resource::Time => 1,
            Resource::Fuel => 2,
            Resource::Output => 3,
            Resource::Unknown(number) => number,
        }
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
        let limit = self.limit.filter(|limit| limit.resource == EXIT_STATUS)?;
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
    fn every_number_of_a_kind_or_resource_comes_back() {
        for number in 0..=u8::MAX {
            assert_eq!(u8::from(FailureKind::from(number)), number);
            assert_eq!(u8::from(Resource::from(number)), number);
        }
        assert_eq!(FailureKind::from(11), FailureKind::Unknown(11));
        assert_eq!(Resource::from(4), Resource::Unknown(4));
    }

    #[test]
    fn the_longest_note_fits_its_bound() {
        let longest = FailureNote {
            limit: Some(Limit { resource: Resource::Unknown(u8::MAX), value: u64::MAX }),
            ..FailureNote::new(
                FailureKind::Unknown(u8::MAX),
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
