//! Types for following the processes of a command that runs on the real files, such as a build.

use std::ffi::OsString;
use std::io::Read;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

/// Event in a followed process, which has the number in the first field.
#[derive(Debug)]
pub enum Sighting {
    /// The process has become the program with this executable. It is *held* before its first instruction.
    Began(u32, PathBuf),
    /// The process has become a program with privileges, such as `sudo`. It keeps them, and nothing more is told of it.
    Untraced(u32),
    /// The process has got a signal by which another one asks something of it, or ends it.
    Signalled(u32),
    /// The process has ended. Its time includes that of the children for which it has waited.
    Ended(u32, ExitStatus, CpuTime),
}

/// Processor time of a process.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuTime {
    /// Time in its own code.
    pub user: Duration,
    /// Time in the kernel.
    pub system: Duration,
}

/// Way in which a held process goes on here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// The processes that it starts are followed, too.
    Followed,
    /// Only its own end is told, and it gives way to other processes.
    Alone,
    /// Nothing more is told of it, and it can trace, or be traced.
    Free,
}

/// All that a held process has got from its parent, beside its command line.
#[derive(Debug)]
pub struct Heritage {
    /// Path by which its executable was named. For a script, that is the interpreter.
    pub file: PathBuf,
    /// Working folder.
    pub folder: PathBuf,
    /// Environment variables.
    pub variables: Vec<(OsString, OsString)>,
    /// Open files, in the order of their numbers.
    pub files: Vec<OpenFile>,
    /// True if it ignores Ctrl-C, as a command does that a script has started with `&`.
    pub is_in_background: bool,
    /// Limit of its stack, in bytes.
    pub stack_bytes: Option<u64>,
    /// Description of its user, its namespaces, its other limits and its mask for new files. It serves only for comparisons.
    pub confines: String,
}

/// Open file of a process.
#[derive(Clone, Debug)]
pub struct OpenFile {
    /// Number in the process.
    pub number: u32,
    /// Numbers of the disk and of the file on it.
    pub identity: (u64, u64),
    /// Kind of the file.
    pub channel: Channel,
}

/// Kind of an open file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channel {
    /// The file is `/dev/null`, or a standard input that is an empty pipe without a writer.
    Empty,
    /// The file is a terminal.
    Terminal,
    /// The file is a pipe or a socket.
    Pipe,
    /// The file is a regular one. It has a path unless it was removed, and an offset.
    File(Option<PathBuf>, u64),
    /// The file is a folder, or another device.
    Other,
}

/// Present state of a process and its descendants.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    /// Time in their own code so far.
    pub user: Duration,
    /// True unless all of them sleep.
    pub is_busy: bool,
    /// True if one of them has a socket that the followed command has not inherited.
    pub has_socket: bool,
}

/// End of a run elsewhere, which a held process repeats as its own.
#[allow(missing_debug_implementations, reason = "its readers have none")]
pub struct Replay {
    /// Bytes for standard output and standard error.
    pub streams: [Box<dyn Read>; 2],
    /// Offset at which standard input is left, if that is a file.
    pub offset: Option<u64>,
    /// Exit status.
    pub status: u8,
    /// Signal by which the process dies instead.
    pub signal: Option<u8>,
}
