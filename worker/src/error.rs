//! Errors of the WebAssembly engine, of programs and of chunks. All are serializable and bounded:
//! [`TEXT_BYTES`] per message, [`STDERR_BYTES`] of stderr.

use essaim_jobs::{FailureKind, FailureNote, Limit, Resource, bounds};
use essaim_wasi::ChunkError;
use serde::{Deserialize, Serialize};

use crate::feature::Feature;
use crate::imports;
use crate::rust_panic::split_panic;

pub use essaim_jobs::output::STDERR_BYTES;

/// Maximum length of an error message, in bytes. The end of stderr is not included.
pub const TEXT_BYTES: usize = 1024;
/// Maximum number of a program's functions that an error message lists, and maximum length of a
/// name there, in bytes.
const LISTED: usize = 8;
const LISTED_BYTES: usize = 64;

/// Reason why a WebAssembly engine cannot be created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EngineError {
    /// The WebAssembly engine rejected its configuration. Neither pooled nor plain memory was
    /// possible.
    #[error("cannot start the WebAssembly engine: {message}")]
    Config {
        /// Error message of the WebAssembly engine.
        message: String,
    },
    /// The folder for compiled programs cannot be written.
    #[error("cannot keep compiled programs in {message}")]
    Cache {
        /// Path of the folder for compiled programs, and the reason why it cannot be used.
        message: String,
    },
    /// The operating system refused to start a thread.
    #[error("cannot start a thread for chunks: {message}")]
    Thread {
        /// Error message of the operating system.
        message: String,
    },
}

impl EngineError {
    /// Returns advice to the user on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            EngineError::Config { .. } => {
                "an engine reserves much address space (not memory): look for a low `ulimit -v` or vm.max_map_count"
            }
            EngineError::Cache { .. } => "make room there, or name another folder with --home",
            EngineError::Thread { .. } => {
                "raise `ulimit -u`, or the limit of this container, or use fewer --cpus; `essaim \
                 doctor` names other low limits"
            }
        }
    }
}

/// Reason why a WebAssembly program cannot be loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProgramError {
    /// The file contains neither binary nor textual WebAssembly.
    #[error("not a WebAssembly program: {bytes} bytes that start with \"{start}\"")]
    NotWasm {
        /// Length of the rejected file, in bytes.
        bytes: u64,
        /// First bytes of the rejected file, escaped for display.
        start: String,
    },
    /// The WebAssembly text cannot be parsed.
    #[error("the WebAssembly text does not parse: {message}")]
    Wat {
        /// Message of the parser, with line and column.
        message: String,
    },
    /// The program is too long.
    #[error("the program is {bytes} bytes, more than the {most} that are allowed")]
    TooLarge {
        /// Length of the program, in bytes.
        bytes: u64,
        /// Maximum length of a program, in bytes.
        most: u64,
    },
    /// The program is a WebAssembly component (WASI 0.2 or later), which is not supported.
    #[error(
        "the program is a WebAssembly component (WASI preview 2), and essaim runs modules (WASI preview 1)"
    )]
    Component,
    /// The program imports an item not provided by essaim.
    #[error("the program imports the {kind} `{module}::{name}`, which essaim does not offer")]
    MissingImport {
        /// Module name of the missing import.
        module: String,
        /// Name of the missing import.
        name: String,
        /// Kind of the missing import: function, memory, global, table or tag.
        kind: String,
    },
    /// The program needs a WebAssembly feature not provided by essaim.
    #[error("the program needs {}, which essaim does not offer", feature.name())]
    MissingFeature {
        /// WebAssembly feature that the program needs.
        feature: Feature,
    },
    /// The program does not export the function that should run its chunks. The function must have
    /// no parameters. A library has no function `_start`.
    #[error("the program has no function `{name}` without parameters{}", listed(functions))]
    NoFunction {
        /// Name of the missing function.
        name: String,
        /// Names of the first functions that can run chunks.
        functions: Vec<String>,
    },
    /// The WebAssembly program cannot be compiled or linked. It is invalid, or an import has
    /// another type than offered.
    #[error("the program does not compile: {message}")]
    Compile {
        /// Error message of the WebAssembly compiler.
        message: String,
    },
    /// This machine cannot compile programs, for example because its disk is full.
    #[error("{message}")]
    Host {
        /// Reason why the machine cannot compile programs.
        message: String,
    },
    /// The worker has loaded too many programs.
    #[error("{most} programs are loaded already")]
    TooMany {
        /// Maximum number of programs loaded in a worker.
        most: u64,
    },
}

impl ProgramError {
    /// Returns the error for a program without the function `name`. `functions` are those that can
    /// run chunks.
    pub(crate) fn no_function<'a>(
        name: &str,
        functions: impl Iterator<Item = &'a str>,
    ) -> ProgramError {
        let functions = functions.filter(|function| !function.is_empty()).take(LISTED);
        let functions = functions.map(|function| bounds::cut(function.to_owned(), LISTED_BYTES));
        ProgramError::NoFunction { name: bounded(name), functions: functions.collect() }
    }

    /// Returns advice to the user on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            ProgramError::NotWasm { start, .. }
                if start.starts_with("#!") || start.contains("ELF") =>
            {
                "in a private swarm, --native runs such a program"
            }
            ProgramError::NotWasm { .. } => {
                "give a .wasm or .wat file; for Rust: `cargo build --release --target wasm32-wasip1`"
            }
            ProgramError::Wat { .. } => "check it with `wat2wasm` or `wasm-tools parse`",
            ProgramError::TooLarge { .. } => "strip it: `wasm-tools strip` or `wasm-opt -Oz`",
            ProgramError::Component => imports::COMPONENT,
            ProgramError::MissingImport { module, name, .. } => imports::hint(module, name),
            ProgramError::MissingFeature { feature } => feature.hint(),
            ProgramError::NoFunction { functions, .. } if functions.is_empty() => {
                "build a program with a `main`, not a library (in Rust a `bin`, not a `cdylib`)"
            }
            ProgramError::NoFunction { .. } => {
                "choose a function with --invoke, or build a program with a `main` (in Rust a \
                 `bin`, not a `cdylib`)"
            }
            ProgramError::Compile { .. } => {
                "WebAssembly 3.0 is offered, except for threads, 64-bit memory, several memories and garbage collection"
            }
            ProgramError::Host { .. } => {
                "look at this machine's disk, memory and limits (`ulimit -a`)"
            }
            ProgramError::TooMany { .. } => "wait until other jobs are done",
        }
    }
}

/// Reason why a chunk failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The program ended with a WebAssembly trap. It violated a rule of WebAssembly, or gave up (a
    /// panic ends in `unreachable`).
    #[error("{}", trapped(message, stderr))]
    Trap {
        /// Description of the trap, with the innermost functions of the call stack.
        message: String,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The program ended with a status that does not count as success. See
    /// [`ProgramSpec::ok`](crate::ProgramSpec::ok).
    #[error("the program ended with exit status {code}")]
    Exit {
        /// Exit status of the program.
        code: i32,
        /// True if the program has not read its standard input, and no argument contains a value.
        unread: bool,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The chunk exceeded its limit of CPU time.
    #[error("the chunk used more than its limit of {} of CPU time", time(*millis))]
    TimedOut {
        /// Time limit of the chunk, in milliseconds.
        millis: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// A step that stands for a process of a build waits for connections. Its clients are on its author's machine.
    #[error("the program is a server")]
    Listens,
    /// All processes of a native chunk slept for as long as its limit of CPU time.
    #[error("the program has slept or waited for more than its limit of {}", time(*millis))]
    Slept {
        /// Time limit of the chunk, in milliseconds.
        millis: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The chunk executed more WebAssembly instructions (fuel) than its limit allows.
    #[error("the chunk needed more than its limit of {fuel} units of fuel")]
    OutOfFuel {
        /// Limit on the chunk's executed instructions, in units of fuel.
        fuel: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The program failed because it needed more memory than its job allows.
    #[error("the program needed more than its limit of {bytes} bytes of memory")]
    OutOfMemory {
        /// Memory limit of the chunk, in bytes.
        bytes: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The chunk needs more memory than this machine can give it.
    #[error(
        "this machine has not the memory that the chunk needs (it gives a chunk at most {bytes} bytes)"
    )]
    HostMemory {
        /// Maximum memory of one chunk on this machine, in bytes.
        bytes: u64,
    },
    /// The files of the chunk need more space than this machine has, or gives to a chunk.
    #[error("this machine has no room for the chunk's files: {message}")]
    NoRoom {
        /// Error message of the failed write.
        message: String,
    },
    /// The program exceeded the output limit.
    #[error("the program's output is longer than its limit of {bytes} bytes")]
    OutputTooLarge {
        /// Output limit of the chunk, in bytes.
        bytes: u64,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// An output file of the chunk is missing, or cannot be kept. See
    /// [`ProgramSpec::out_files`](crate::ProgramSpec::out_files).
    #[error("{message}")]
    OutFile {
        /// Description of the problem, which names the file.
        message: String,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The program overflowed its stack.
    #[error("the program recursed too deeply (stack overflow)")]
    StackOverflow {
        /// End of the program's standard error output.
        stderr: String,
    },
    /// A native program has failed, and there is more to say than its exit status.
    #[error("{message}")]
    Native {
        /// Description of the failure.
        message: String,
        /// Advice that fits this failure. It may be empty.
        hint: String,
        /// Exit status of the program, if it has ended with one.
        code: Option<i32>,
        /// End of the program's standard error output.
        stderr: String,
    },
    /// The chunk was stopped before it finished.
    #[error("the chunk was stopped")]
    Stopped,
    /// The streamed output of the program could not be written.
    #[error("the output could not be written: {message}")]
    Sink {
        /// Error message of the failed write.
        message: String,
    },
    /// The program does not export the function that its job calls.
    #[error("the program has no function `{name}` without parameters")]
    NoFunction {
        /// Name of the missing function.
        name: String,
    },
    /// The worker does not know the job or the program of the chunk.
    #[error("the machine does not have the program of this chunk")]
    NotLoaded,
    /// The worker's queue is full.
    #[error("the machine has {most} chunks in its queue already")]
    QueueFull {
        /// Maximum number of chunks in a worker's queue.
        most: u64,
    },
    /// The parameter values of the chunk cannot be inserted into the job's command-line arguments.
    #[error("the arguments cannot be filled in: {message}")]
    Arguments {
        /// Reason why the placeholders in the arguments cannot be replaced.
        message: String,
    },
    /// The chunk failed because of an error in the worker or its machine.
    #[error("the process that runs the chunk failed: {message}")]
    Internal {
        /// Description of the error in the worker or its machine.
        message: String,
    },
    /// The chunk of a detached job needs something that only its author's machine has.
    #[error("{message}")]
    Dropped {
        /// Description of the need.
        message: String,
        /// Advice on how other machines could run the chunk.
        hint: String,
    },
}

impl Failure {
    /// True if the chunk would fail in the same way on every machine. Otherwise another attempt is
    /// worthwhile.
    #[must_use]
    pub fn is_deterministic(&self) -> bool {
        match self {
            Failure::Trap { .. }
            | Failure::Exit { .. }
            | Failure::Native { .. }
            | Failure::OutOfFuel { .. }
            | Failure::OutOfMemory { .. }
            | Failure::OutputTooLarge { .. }
            | Failure::OutFile { .. }
            | Failure::StackOverflow { .. }
            | Failure::NoFunction { .. }
            | Failure::Dropped { .. }
            | Failure::Listens
            | Failure::Arguments { .. } => true,
            Failure::TimedOut { .. }
            | Failure::Slept { .. }
            | Failure::HostMemory { .. }
            | Failure::NoRoom { .. }
            | Failure::Stopped
            | Failure::Sink { .. }
            | Failure::NotLoaded
            | Failure::QueueFull { .. }
            | Failure::Internal { .. } => false,
        }
    }

    /// Returns the end of the program's standard error output. At most [`STDERR_BYTES`] before
    /// lossy decoding.
    #[must_use]
    pub fn stderr(&self) -> &str {
        match self {
            Failure::Trap { stderr, .. }
            | Failure::Exit { stderr, .. }
            | Failure::Native { stderr, .. }
            | Failure::TimedOut { stderr, .. }
            | Failure::Slept { stderr, .. }
            | Failure::OutOfFuel { stderr, .. }
            | Failure::OutOfMemory { stderr, .. }
            | Failure::OutputTooLarge { stderr, .. }
            | Failure::OutFile { stderr, .. }
            | Failure::StackOverflow { stderr } => stderr,
            _ => "",
        }
    }

    /// Returns advice to the user on how to solve the problem. May be empty if the program has
    /// explained its failure on stderr.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Failure::Exit { unread: true, .. } => {
                "it has not read its standard input: if it expects the value or the file name as \
                 an argument, add `-- {}`"
            }
            Failure::Exit { code: 1, stderr, .. } if stderr.is_empty() => {
                "grep ends with status 1 if it finds nothing, and diff if there are differences: --ok \
                 0,1 counts it as success"
            }
            Failure::Trap { .. } | Failure::Exit { .. } if self.stderr().is_empty() => {
                "it wrote nothing to stderr: run it alone on this chunk's input to see why"
            }
            Failure::Trap { .. }
            | Failure::Exit { .. }
            | Failure::Native { .. }
            | Failure::Dropped { .. } => "",
            Failure::TimedOut { .. } => {
                "allow more time (--timeout), or make the chunks smaller (--block)"
            }
            Failure::Listens => "keep it on your machine with --never",
            Failure::Slept { .. } => "allow more time (--timeout), or see what it waits for",
            Failure::OutOfFuel { .. } => {
                "allow more fuel (--fuel), or make the chunks smaller (--block)"
            }
            Failure::OutOfMemory { .. } => {
                "allow more memory (--memory), or make the chunks smaller (--block)"
            }
            Failure::HostMemory { .. } => "let a machine with more memory run it",
            Failure::NoRoom { .. } => "make room on its disk, or raise --disk there",
            Failure::OutputTooLarge { .. } => {
                "allow more output (--max-output), or make the chunks smaller (--block)"
            }
            Failure::OutFile { .. } => {
                "--out-file and --return save a file, --collect all in a folder, and --discard throws the others away; \
                 pack too many files, or too deep ones, into an archive"
            }
            Failure::StackOverflow { .. } => {
                "recurse less: use a loop, or a stack of your own on the heap"
            }
            Failure::Stopped => {
                "nothing is wrong: another machine was first, or the job was cancelled"
            }
            Failure::Sink { .. } => "see why what reads the output went away",
            Failure::NoFunction { .. } => "choose a function of the program with --invoke",
            Failure::NotLoaded => "load the program first, and see whether it was refused",
            Failure::QueueFull { .. } => "submit more slowly",
            Failure::Arguments { .. } => {
                "see the `{}` in the arguments, and the values after `:::`"
            }
            Failure::Internal { .. } => {
                "another machine may run it; if it happens again, please report it"
            }
        }
    }
}

impl Failure {
    /// Returns the failure of a chunk whose files this machine cannot write.
    pub(crate) fn of_disk(error: &std::io::Error) -> Failure {
        use std::io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        match error.kind() {
            StorageFull | QuotaExceeded | FileTooLarge => {
                Failure::NoRoom { message: bounded(error) }
            }
            _ => Failure::Internal {
                message: bounded(format!("the chunk's files cannot be written: {error}")),
            },
        }
    }

    /// Converts the failure to the form sent to other nodes. The message includes the end of
    /// stderr.
    #[must_use]
    pub fn note(&self) -> FailureNote {
        let mut message = self.to_string();
        let stderr = match self {
            // The message contains the panic.
            Failure::Trap { stderr, .. } => {
                split_panic(stderr).map_or(stderr.as_str(), |(_, before)| before)
            }
            _ => self.stderr(),
        };
        let stderr = stderr.trim_end();
        if !stderr.is_empty() {
            message.push_str("\nits stderr ends with:\n");
            message.extend(stderr.lines().flat_map(|line| ["  ", line, "\n"]));
            message.truncate(message.trim_end().len());
        }
        let (kind, limit) = self.kind();
        let hint = match self {
            Failure::Native { hint, .. } | Failure::Dropped { hint, .. } => hint,
            _ => self.hint(),
        };
        FailureNote {
            deterministic: self.is_deterministic(),
            limit,
            ..FailureNote::new(kind, message, hint)
        }
    }

    /// Returns the kind of the failure, and the limit that the chunk exceeded, if any.
    fn kind(&self) -> (FailureKind, Option<Limit>) {
        let limit = |resource, value| (FailureKind::Limit, Some(Limit { resource, value }));
        match *self {
            Failure::Trap { .. } | Failure::NoFunction { .. } => (FailureKind::Trap, None),
            Failure::Exit { code, .. } => (FailureKind::Exit, Some(Limit::of_exit(code))),
            Failure::Native { code, .. } => (FailureKind::Exit, code.map(Limit::of_exit)),
            Failure::StackOverflow { .. } => (FailureKind::StackOverflow, None),
            Failure::Arguments { .. } => (FailureKind::Arguments, None),
            Failure::OutFile { .. } => (FailureKind::OutFile, None),
            Failure::Listens => (FailureKind::Limit, None),
            Failure::TimedOut { millis, .. } | Failure::Slept { millis, .. } => {
                limit(Resource::Time, millis)
            }
            Failure::OutOfFuel { fuel, .. } => limit(Resource::Fuel, fuel),
            Failure::OutOfMemory { bytes, .. } => limit(Resource::Memory, bytes),
            Failure::OutputTooLarge { bytes, .. } => limit(Resource::Output, bytes),
            Failure::HostMemory { bytes } => {
                let limit = Limit { resource: Resource::Memory, value: bytes };
                (FailureKind::PeerMemory, Some(limit))
            }
            Failure::NoRoom { .. } => (FailureKind::DiskFull, None),
            Failure::Dropped { .. } => (FailureKind::Dropped, None),
            Failure::Stopped
            | Failure::Sink { .. }
            | Failure::NotLoaded
            | Failure::QueueFull { .. }
            | Failure::Internal { .. } => (FailureKind::Worker, None),
        }
    }
}

impl From<ChunkError> for Failure {
    fn from(error: ChunkError) -> Failure {
        match error {
            ChunkError::Arguments(message) => Failure::Arguments { message: bounded(message) },
            ChunkError::OutFile { message, stderr } => {
                Failure::OutFile { message: bounded(message), stderr }
            }
            ChunkError::OutputTooLarge { bytes, stderr } => {
                Failure::OutputTooLarge { bytes, stderr }
            }
            ChunkError::Unreadable(message) => Failure::Internal { message: bounded(message) },
        }
    }
}

/// Lists the functions of a program as the end of an error message.
fn listed(functions: &[String]) -> String {
    let names: Vec<String> = functions.iter().map(|name| format!("`{name}`")).collect();
    if names.is_empty() { String::new() } else { format!("; it has {}", names.join(", ")) }
}

/// Describes a trap. A panic of a Rust program ends in a trap, too, but has a better message.
fn trapped(message: &str, stderr: &str) -> String {
    match split_panic(stderr) {
        Some((panic, _)) => format!("the program panicked at {panic}"),
        None => format!("the program trapped: {message}"),
    }
}

/// Formats a time limit, such as `5 s` or `1500 ms`.
fn time(millis: u64) -> String {
    if millis > 0 && millis.is_multiple_of(1_000) {
        format!("{} s", millis / 1_000)
    } else {
        format!("{millis} ms")
    }
}

/// Truncates a message to at most [`TEXT_BYTES`] bytes, at a character boundary.
pub(crate) fn bounded(text: impl ToString) -> String {
    let text = text.to_string();
    if text.len() <= TEXT_BYTES {
        return text;
    }
    bounds::cut(text, TEXT_BYTES - '…'.len_utf8()) + "…"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_limit_has_a_short_form() {
        let said = |millis| Failure::TimedOut { millis, stderr: String::new() }.to_string();
        assert!(said(5_000).ends_with("its limit of 5 s of CPU time"), "{}", said(5_000));
        assert!(said(1_500).ends_with("its limit of 1500 ms of CPU time"), "{}", said(1_500));
    }

    #[test]
    fn the_message_of_a_panic_replaces_its_trap() {
        let panic = "thread 'main' panicked at src/main.rs:6:69:\nindex out of bounds\nnote: run \
                     with `RUST_BACKTRACE=1` environment variable to display a backtrace\n";
        let note = |stderr: String| {
            let message = "wasm trap: wasm `unreachable` instruction executed, in abort".to_owned();
            Failure::Trap { message, stderr }.note().message
        };
        let said = "the program panicked at src/main.rs:6:69: index out of bounds";
        assert_eq!(note(panic.to_owned()), said);
        assert_eq!(
            note(format!("line 3\n\n{panic}")),
            format!("{said}\nits stderr ends with:\n  line 3")
        );
        assert!(note("line 3".to_owned()).starts_with("the program trapped: wasm trap: "));
    }

    #[test]
    fn messages_are_bounded_at_a_character() {
        assert_eq!(bounded("short"), "short");
        let long = bounded("é".repeat(TEXT_BYTES));
        assert!(long.len() <= TEXT_BYTES && long.ends_with("é…"), "{} bytes", long.len());
    }
}
