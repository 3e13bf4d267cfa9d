//! Errors that occur while an input is split into chunks.

use super::MAX_CHUNKS;

/// Reason why an input cannot be split into chunks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SplitError {
    /// A line or record is too long for a chunk.
    #[error(
        "no line or record ends in the {len} bytes after byte {offset} of the input: \
         the chunk would exceed the limit of {limit} bytes"
    )]
    RecordTooLong {
        /// Byte offset in the input where the search for the record's end began.
        offset: u64,
        /// Number of bytes searched for the record's end. The record is at least this long.
        len: u64,
        /// Maximum length of a chunk, in bytes.
        limit: u64,
    },
    /// The requested number of lines or records does not fit into a chunk.
    #[error(
        "{items} lines or records from byte {offset} of the input exceed the limit of {limit} bytes per chunk"
    )]
    BlockTooLong {
        /// Offset of the chunk in the input, in bytes.
        offset: u64,
        /// Requested number of lines or records per chunk.
        items: u64,
        /// Maximum length of a chunk, in bytes.
        limit: u64,
    },
    /// The delimiter is empty, or contains an unknown escape sequence.
    #[error("`{text}` is not a valid delimiter")]
    BadDelimiter {
        /// Delimiter as the user wrote it.
        text: String,
    },
    /// The program's own `split` function printed a frame that is too long for a chunk.
    #[error(
        "frame {frame} of the program's `split` has {len} bytes, but a chunk has at most {limit}"
    )]
    FrameTooLarge {
        /// Number of the frame that is too long, counted from 0. Its chunk would have the same
        /// number.
        frame: u64,
        /// Length of the frame according to its header, in bytes.
        len: u64,
        /// Maximum length of a chunk, in bytes.
        limit: u64,
    },
    /// The output of the program's own `split` function ends inside a frame.
    #[error(
        "the output of the program's `split` ends inside frame {frame}: {missing} bytes are missing"
    )]
    TornFrame {
        /// Number of the incomplete frame, counted from 0.
        frame: u64,
        /// Number of bytes missing at the end of the frame.
        missing: u64,
    },
    /// A file is too large for a single chunk.
    #[error("{name} has {len} bytes, but a chunk has at most {limit}")]
    FileTooLarge {
        /// File name as the user wrote it.
        name: String,
        /// Length of the file, in bytes.
        len: u64,
        /// Maximum length of a chunk, in bytes.
        limit: u64,
    },
    /// Splitting the input would create too many chunks for one job.
    #[error("the input has {chunks} or more chunks, but a job has at most {MAX_CHUNKS}")]
    TooManyChunks {
        /// Number of chunks needed for the input. It is `u64::MAX` if the number is larger than 64
        /// bits.
        chunks: u64,
    },
    /// The text is not a valid range of integers.
    #[error("`{text}` is not a range of integers: {fault}")]
    BadRange {
        /// Range as the user wrote it.
        text: String,
        /// Reason why the text is not a valid range.
        fault: RangeFault,
    },
    /// A list of parameters on the command line contains no value.
    #[error("list {list} of the parameters (`:::`) is empty")]
    EmptyList {
        /// Number of the empty parameter list, counted from 1.
        list: usize,
    },
    /// A parameter value contains a TAB, which is reserved as a separator.
    #[error("a value in list {list} of the parameters (`:::`) contains a TAB")]
    TabInValue {
        /// Number of the parameter list that contains the value, counted from 1.
        list: usize,
    },
}

/// Reason why a text is not a valid range of integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RangeFault {
    /// The text has no `..` between two numbers.
    #[error("it contains no `..`")]
    NoDots,
    /// The start of the range is not a number from 0 to 2^64 − 1.
    #[error("the start is not a number from 0 to {}", u64::MAX)]
    First,
    /// The end of the range is not a number from 0 to 2^64 − 1.
    #[error("the end is not a number from 0 to {}", u64::MAX)]
    Second,
    /// The range includes 2^64 − 1, which no range can.
    #[error("its last number can be at most {}", u64::MAX - 1)]
    Last,
    /// The range contains no integer.
    #[error("it is empty")]
    Empty,
}

impl SplitError {
    /// Returns a one-line hint on how the user can solve the problem.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            Self::RecordTooLong { .. } => "lines and records are never divided; is the input text? Give the \
                 delimiter of its records with --delimiter, or their length with --records; with \
                 --format lines, each line end counts, also after a quotation mark"
                .into(),
            Self::BlockTooLong { .. } => "use a smaller --lines".into(),
            Self::BadDelimiter { .. } => {
                "write the bytes that end a record; \\n, \\r, \\t, \\0 and \\x1e are special bytes, and \\\\ is a backslash"
                    .into()
            }
            Self::FrameTooLarge { .. } | Self::TornFrame { .. } => {
                "print one frame per chunk, and nothing else: its length (32 bits, little-endian), then that number of bytes"
                    .into()
            }
            Self::FileTooLarge { .. } => "divide the file into smaller files, or pass it on standard \
                 input, where text is split by lines"
                .into(),
            Self::TooManyChunks { .. } => {
                "make chunks larger with --block or --lines, or run fewer parameters at once".into()
            }
            Self::BadRange { text, fault } => match fault {
                RangeFault::Empty => match text.split_once("..") {
                    Some((first, second)) if first == second => format!(
                        "the end is not included in the range; {first}..={second} is the range \
                         with only this number"
                    ),
                    Some((first, second)) if !second.starts_with('=') => {
                        format!("the end is not included in the range; did you mean {second}..{first}?")
                    }
                    _ => "write the smaller number first".into(),
                },
                RangeFault::Last => format!("0..{} is the longest range", u64::MAX),
                RangeFault::NoDots | RangeFault::First | RangeFault::Second => {
                    "write it as 0..1_000_000, or 1..=10 to include the 10".into()
                }
            },
            Self::EmptyList { .. } => {
                "write values after it, as in `::: 1 2 3`; did a shell pattern match no file?".into()
            }
            Self::TabInValue { .. } => {
                "a chunk's values are joined by TABs; use one value per chunk, or other values".into()
            }
        }
    }
}
