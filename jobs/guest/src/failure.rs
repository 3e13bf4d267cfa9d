//! Fatal errors of a job's program, and their messages.

use std::fmt::{self, Display};
use std::io;
use std::process;

use crate::chunk_index::chunk;

/// Exit status after an error returned by one of the job's functions, such as map.
const AUTHOR_ERROR: i32 = 1;
/// Exit status after an error outside the job's functions, such as malformed input.
const FORM_ERROR: i32 = 2;
/// Maximum number of bytes of a malformed chunk shown in the error message.
const SHOWN: usize = 60;

/// Error that makes a program end with a nonzero exit status.
#[derive(Debug)]
pub enum Failure {
    /// A function of the job, such as map, returned an error. The text is that of the error.
    Author(String),
    /// The chunk cannot be decoded as the argument of the map function.
    Chunk { expected: &'static str, found: String, reason: String },
    /// The chunk cannot be decoded as an item returned by the job's split function.
    SplitItem { expected: &'static str, reason: String },
    /// A line of the input is not valid UTF-8.
    Line { number: u64, reason: std::str::Utf8Error },
    /// The input ends in the middle of a length-prefixed frame.
    TornFrame { frame: u64, reason: io::Error },
    /// A length-prefixed frame does not contain a valid output of the map function.
    Frame { frame: u64, expected: &'static str, reason: String },
    /// A value is too long to be sent as one length-prefixed frame.
    TooLong { bytes: usize },
    /// A value cannot be encoded in the Postcard format.
    Encode(String),
    /// The node requests a role other than map, reduce, split and combine.
    UnknownRole(String),
    /// The program has no function for the requested role, such as reduce.
    MissingRole(&'static str),
    /// Reading standard input or writing standard output failed.
    Io(io::Error),
}

impl Failure {
    /// Creates a failure from an error returned by one of the job's functions.
    pub(crate) fn author(error: impl Display) -> Self {
        Self::Author(error.to_string())
    }

    /// Returns the start of a chunk, escaped for an error message ([`Failure::Chunk`]).
    pub(crate) fn shown(bytes: &[u8]) -> String {
        let more = if bytes.len() > SHOWN { "…" } else { "" };
        format!("{}{more}", bytes[..bytes.len().min(SHOWN)].escape_ascii())
    }

    /// Creates a failure for a frame that does not contain a value of type `T`. `frame` is the
    /// number of the frame.
    pub(crate) fn frame<T>(frame: u64, reason: impl Display) -> Self {
        Self::Frame { frame, expected: std::any::type_name::<T>(), reason: reason.to_string() }
    }

    /// Prints the error message and ends the program.
    pub(crate) fn exit(&self) -> ! {
        match self {
            Self::Author(error) => {
                eprintln!("error: {error}");
                process::exit(AUTHOR_ERROR)
            }
            _ => {
                eprintln!("essaim-guest: {self}\nhint: {}", self.hint());
                process::exit(FORM_ERROR)
            }
        }
    }

    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Self::Author(_) => "the program itself reported this error",
            Self::Chunk { .. } => {
                "the argument type of the function decides the form of a chunk: lines of text need String or Bytes, \
                 0..1000 needs Range<u64>, and ::: 1 2 3 needs a number"
            }
            Self::SplitItem { .. } => {
                "this program splits its input itself: its chunks are the items that its split returns"
            }
            Self::Line { .. } => {
                "take the chunk as Bytes, with map, and divide it into lines there"
            }
            Self::TornFrame { .. } | Self::Frame { .. } => {
                "were the chunks mapped by another version of this program?"
            }
            Self::TooLong { .. } => "return less for each chunk",
            Self::Encode(_) => {
                "values between split, map, combine and reduce need plain types: no serde_json::Value, and no \
                 untagged or flattened types"
            }
            Self::UnknownRole(_) => {
                "set it to split, map, combine or reduce, or unset it to run the program by hand"
            }
            Self::MissingRole(_) => {
                "add it to essaim_guest::main!(split: …, map: …, combine: …, reduce: …)"
            }
            Self::Io(_) => "run the program again; if the error persists, the node is at fault",
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Author(error) => f.write_str(error),
            Self::Chunk { expected, found, reason } => {
                write!(
                    f,
                    "chunk {} is not a {expected}: {reason}; the chunk is \"{found}\"",
                    chunk()
                )
            }
            Self::SplitItem { expected, reason } => {
                write!(
                    f,
                    "chunk {} is not a {expected} from the program's split: {reason}",
                    chunk()
                )
            }
            Self::Line { number, reason } => {
                write!(f, "line {number} of chunk {} is not UTF-8: {reason}", chunk())
            }
            Self::TornFrame { frame, reason } => {
                write!(f, "output {frame} of the map is incomplete: {reason}")
            }
            Self::Frame { frame, expected, reason } => {
                write!(f, "output {frame} of the map is not a {expected}: {reason}")
            }
            Self::TooLong { bytes } => {
                write!(f, "a value has {bytes} bytes, but a frame holds at most 4 GiB")
            }
            Self::Encode(reason) => {
                write!(f, "the output of chunk {} cannot be encoded: {reason}", chunk())
            }
            Self::UnknownRole(role) => write!(f, "ESSAIM_ROLE is `{role}`"),
            Self::MissingRole(role) => write!(f, "this program has no {role}"),
            Self::Io(error) => write!(f, "reading or writing failed: {error}"),
        }
    }
}
