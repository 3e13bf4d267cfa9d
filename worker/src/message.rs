//! Messages between a node and its workers. They are plain data, addressed by numbers, so that they
//! can cross to another process.

use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::Role;
use essaim_jobs::logs::Pieces;
use essaim_wasi::{Chunk, Handle, Input, Output, ProgramSpec};
use serde::{Deserialize, Serialize};

use crate::engine::Mode;
use crate::error::{Failure, ProgramError};
use crate::meter::Spent;

/// Identifier of a compiled program: its hash and its compilation mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProgramId {
    /// Hash of the program's bytes. The workers do not verify it.
    pub hash: [u8; 32],
    /// Compilation mode of the program. A job with a fuel limit needs a metered program.
    pub mode: Mode,
}

impl ProgramId {
    /// Returns the identifier of a program in the default compilation mode.
    #[must_use]
    pub fn plain(hash: [u8; 32]) -> ProgramId {
        ProgramId { hash, mode: Mode::default() }
    }
}

/// State of a program that is being compiled, or waits for a compiler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compilation {
    /// Estimated progress in percent. `None` if the workers cannot estimate it.
    pub percent: Option<u8>,
}

/// Resource for which all chunks of a job wait, because chunks of other jobs have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// A chunk needs this many bytes of memory.
    Memory(u64),
    /// Too few GPUs are free.
    Gpus,
    /// Too few cores are free.
    Cores,
}

/// Request from a node to its workers.
#[allow(clippy::large_enum_variant, reason = "jobs are rare, and moved a few times")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Request to compile a program. The answer is `Loaded` or `Refused`.
    Load {
        /// Identifier of the program to compile.
        program: ProgramId,
        /// Program as WebAssembly binary or text.
        bytes: Input,
    },
    /// Request to store the data shared by all chunks of a job. A later job with the same number
    /// replaces the earlier one.
    Job {
        /// Number of the job, chosen by the sender of the request.
        job: u64,
        /// Program of the job. It may be loaded before or after this request.
        program: ProgramId,
        /// Data shared by all chunks of the job.
        spec: ProgramSpec,
    },
    /// Request to run chunks of a job. Each chunk is answered by exactly one `Finished` or
    /// `Failed`.
    Run {
        /// Number of the job that contains the chunks.
        job: u64,
        /// Role of the program, such as map or reduce.
        role: Role,
        /// Chunks to run.
        chunks: Vec<Chunk>,
    },
    /// Request to stop chunks that are waiting or running. They fail as `Stopped`, unless they end
    /// before.
    Stop {
        /// Ticket numbers of the chunks to stop. Unknown ones are ignored.
        tickets: Vec<u64>,
    },
    /// Request to forget a job. Its submitted chunks still run.
    ForgetJob {
        /// Number of the job to forget.
        job: u64,
    },
    /// Request to forget a program. Running chunks continue. Chunks that wait for the compilation
    /// fail; in sandbox processes, all waiting chunks do.
    ForgetProgram {
        /// Identifier of the program to forget.
        program: ProgramId,
    },
}

/// Report from a worker to its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// A program was compiled, and its chunks can run. Precedes every report of its chunks.
    Loaded {
        /// Identifier of the compiled program.
        program: ProgramId,
    },
    /// A program was rejected because it cannot run on this machine. It is forgotten, and its
    /// waiting chunks fail as `NotLoaded`.
    Refused {
        /// Identifier of the rejected program.
        program: ProgramId,
        /// Reason why the program was rejected.
        error: ProgramError,
    },
    /// A chunk has started to run. Omitted for chunks that end before the second tick of the epoch
    /// (10 ms each).
    Started {
        /// Ticket number that identifies the chunk.
        ticket: u64,
    },
    /// Progress of a running chunk, as reported by its program. Follows `Started`, at most once per
    /// tick of the epoch (10 ms), with the latest value.
    Progress {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Finished percentage of the chunk's work.
        percent: u8,
    },
    /// New bytes in the logs of a chunk. They come five times per second, and before the last report.
    Log {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// New bytes of the chunk's streams.
        pieces: Pieces,
        /// True if earlier pieces, if there are any, belong to another run of the chunk.
        is_first: bool,
    },
    /// A chunk whose memory may grow ([`essaim_jobs::Limits::first_memory_bytes`]) has outgrown what it has asked for before.
    Needs {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Memory to be booked for the chunk, in bytes.
        bytes: u64,
    },
    /// Part of an output that is too long for one message. `Finished` brings the last part. If a part
    /// begins at 0 again, or the chunk fails, the earlier parts are void.
    Part {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Offset of the part in the chunk's output, in bytes.
        at: u64,
        /// Bytes of one part of the output.
        bytes: Bytes,
    },
    /// Part of an output that is a file of a native program, whose processes have ended.
    File {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Offset of the part in the chunk's output, in bytes.
        at: u64,
        /// Length of the file, in bytes.
        len: u64,
        /// Open file, which crosses to another process separately.
        #[serde(skip)]
        file: Handle,
    },
    /// A native chunk has saved its progress, or is about to fail.
    Checkpoint {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// True if the file is no checkpoint, but the chunk's *remains*: an output with the files that it has written.
        has_failed: bool,
        /// Length of the file, in bytes.
        len: u64,
        /// Open file with the packed checkpoint, which crosses to another process separately.
        #[serde(skip)]
        file: Handle,
    },
    /// All processes of a native chunk have slept for long, or one of them has woken up since.
    Asleep {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// False if a process has woken up.
        is_asleep: bool,
    },
    /// A chunk has finished successfully.
    Finished {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Length of the parts that belong to the output, in bytes.
        at: u64,
        /// Output of the chunk, except for parts already sent. Files can follow what the program
        /// has printed ([`essaim_jobs::output`]).
        output: Bytes,
        /// CPU time of the chunk, in microseconds.
        cpu_micros: u64,
        /// Wall-clock running time of the chunk, in microseconds.
        wall_micros: u64,
        /// Number of executed instructions (fuel), if they were counted.
        fuel: Option<u64>,
        /// True if the chunk has met its limit on memory or output, and went on. Another limit may
        /// give another output.
        met_limit: bool,
    },
    /// A chunk has failed.
    Failed {
        /// Ticket number that identifies the chunk.
        ticket: u64,
        /// Reason why the chunk failed.
        failure: Failure,
        /// CPU time of the chunk, in microseconds.
        cpu_micros: u64,
        /// Wall-clock running time of the chunk, in microseconds.
        wall_micros: u64,
    },
}

/// Time between two reports with the logs of a running chunk.
pub(crate) const LOG_EVERY: Duration = Duration::from_millis(200);

impl Report {
    /// Returns the report with new pieces of a chunk's logs, if there are any.
    pub(crate) fn log(ticket: u64, pieces: Pieces, is_first: bool) -> Option<Report> {
        (!pieces.0.is_empty()).then_some(Report::Log { ticket, pieces, is_first })
    }

    /// Returns the request for more memory if a chunk has `used` more than it has `asked` for, and raises that.
    pub(crate) fn needs(ticket: u64, used: u64, asked: &mut Option<u64>) -> Option<Report> {
        let bytes = asked.as_mut().filter(|asked| used > **asked)?;
        *bytes = used.saturating_add(used / 4);
        Some(Report::Needs { ticket, bytes: *bytes })
    }

    /// Returns the last report about a chunk. An output comes with the fuel that it took.
    pub(crate) fn last(
        ticket: u64,
        result: Result<(Output, Option<u64>), Failure>,
        Spent { cpu_micros, wall_micros }: Spent,
    ) -> Report {
        match result {
            Ok((Output { passed: at, bytes: output, met_limit, .. }, fuel)) => {
                Report::Finished { ticket, at, output, cpu_micros, wall_micros, fuel, met_limit }
            }
            Err(failure) => Report::Failed { ticket, failure, cpu_micros, wall_micros },
        }
    }
}
