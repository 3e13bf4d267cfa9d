//! Reasons why a program ends, and why its chunk has no output.

use std::io;

/// Reason for the end of a running program, such as an exceeded limit. The program's own exit is
/// one, too.
#[derive(Debug, thiserror::Error)]
pub enum Breach {
    /// The program has ended with this status.
    #[error("exit status {0}")]
    Exit(i32),
    /// The program has used up its time.
    #[error("out of time")]
    TimedOut,
    /// The program was asked to stop.
    #[error("stopped")]
    Stopped,
    /// The program has printed more than its limit.
    #[error("too much output")]
    Output,
    /// This machine cannot read the input or a data file.
    #[error("cannot read the input: {0}")]
    Input(io::Error),
    /// The writer of a streamed output has failed.
    #[error("cannot write: {0}")]
    Sink(io::Error),
    /// The disk of the program's files has failed, or is full.
    #[error("its files cannot be kept: {0}")]
    Disk(io::Error),
    /// This machine has less memory than the program may use.
    #[error("no memory at the host")]
    HostMemory,
    /// The program has passed an address outside its memory.
    #[error("a pointer out of bounds")]
    Pointer,
}

/// Reason why a chunk fails before its program starts, or after the program has ended well.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    /// The values or the input file of the chunk cannot be passed to the program.
    #[error("{0}")]
    Arguments(String),
    /// An output file is missing, or cannot be kept.
    #[error("{message}")]
    OutFile {
        /// Description of the problem, which names the file.
        message: String,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The output with its files exceeds the job's limit.
    #[error("too much output")]
    OutputTooLarge {
        /// Output limit of the chunk, in bytes.
        bytes: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// This machine cannot read the input or a data file.
    #[error("{0}")]
    Unreadable(String),
}
