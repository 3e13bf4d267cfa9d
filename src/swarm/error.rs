//! Errors that a host program can receive, with advice for the user.

use std::io;
use std::path::PathBuf;

use coordinator_free::io::Notice;
use essaim_jobs::split::SplitError;
use essaim_jobs::{Diagnostic, FailureKind, FailureNote, JobId, Limit, NodeId, bounds};
use essaim_net::AddrError;
use essaim_node::{StartError, SubmitError};
use essaim_run as run;
use essaim_run::compile::BuildError;
use essaim_store::StoreError;
use essaim_worker::{Failure, ProgramError};

/// Error from an operation on a swarm, such as joining the swarm or running a job. [`Error::hint`]
/// returns advice for the user.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Invalid swarm name or address.
    #[error(transparent)]
    Address(#[from] AddrError),
    /// The node cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The configuration requires sandbox processes, but [`sandbox::init`](essaim_node::sandbox::init)
    /// was not called.
    #[error("this program cannot start sandbox processes")]
    NoSandbox,
    /// A file needed for the job cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// Path of the file that cannot be read.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
    /// A Rust program cannot be compiled.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// essaim cannot run the program.
    #[error("{name}: {source}")]
    Program {
        /// Name of the program.
        name: String,
        /// Reason why essaim cannot run the program.
        source: ProgramError,
    },
    /// The program has no reduce function.
    #[error("the program {0} has no reduce function")]
    NoReduce(String),
    /// The list of inputs is empty, so there is nothing to reduce.
    #[error("there are no inputs to reduce")]
    NoInputs,
    /// An input cannot be passed to the program.
    #[error("input {chunk} cannot be a chunk: {why}")]
    Input {
        /// Index of the rejected input, counted from 0.
        chunk: usize,
        /// Reason why the input cannot be passed to the program.
        why: String,
    },
    /// The job has too many inputs. Each input becomes a chunk, and the number of chunks is
    /// limited.
    #[error(transparent)]
    TooMany(#[from] SplitError),
    /// The name of a data file is not a valid relative path.
    #[error("a data file cannot have the name {0:?}")]
    DataName(String),
    /// A data file is too large.
    #[error("{path} has {bytes} bytes; the maximum is {max}", max = bounds::FILE_BYTES)]
    DataTooLarge {
        /// Path of the data file that is too large.
        path: PathBuf,
        /// Length of the data file that is too large, in bytes.
        bytes: u64,
    },
    /// The user's settings are wrong, or a job of [`Swarm::run`](super::Swarm::run) has failed.
    #[error("{}", .0.parts().0)]
    Run(run::Error),
    /// The node does not accept the job.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// A file of the home folder cannot be written or read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A chunk failed, and no retries are left.
    #[error("chunk {chunk} failed on machine {}: {message}", peer.short())]
    Chunk {
        /// Index of the failed chunk, counted from 0.
        chunk: u32,
        /// Peer that ran the chunk last.
        peer: NodeId,
        /// Kind of the chunk's failure, such as an exceeded limit.
        kind: FailureKind,
        /// Resource limit exceeded by the chunk, if any.
        limit: Option<Limit>,
        /// Description of the failure, with the last part of the program's stderr.
        message: String,
        /// Advice on how to resolve the failure, from the peer that ran the chunk last. It is empty
        /// if the program's stderr explains the failure.
        hint: String,
    },
    /// No two peers returned the same output for a chunk. The maximum number of peers has run the
    /// chunk.
    #[error("no two of {} machines agree on the output of chunk {chunk}", peers.len())]
    Disagreement {
        /// Index of the chunk with conflicting outputs, counted from 0.
        chunk: u32,
        /// Peers that ran the chunk, in the order in which their outputs arrived.
        peers: Vec<NodeId>,
    },
    /// The output of a chunk cannot be converted to the requested type.
    #[error("the output of chunk {chunk} is not a {expected}: {why}")]
    Decode {
        /// Index of the chunk whose output cannot be converted, counted from 0.
        chunk: u32,
        /// Name of the requested Rust type.
        expected: &'static str,
        /// Reason why the output cannot be converted.
        why: String,
    },
    /// The program's reduce function failed.
    #[error("reducing the outputs failed: {message}")]
    Reduce {
        /// Description of the reduce function's failure, with the last part of the program's
        /// stderr.
        message: String,
        /// Advice on how to resolve the error. It is empty if the program's stderr explains it.
        hint: String,
    },
    /// The result of the reduce function cannot be converted to the requested type.
    #[error("the result of the reduce function is not a {expected}: {why}")]
    DecodeReduced {
        /// Name of the requested Rust type.
        expected: &'static str,
        /// Reason why the result cannot be converted.
        why: String,
    },
    /// A disk of this machine is full. The job remains on the disk and can be continued.
    #[error("{message}")]
    Full {
        /// Identifier of the job interrupted by the full disk.
        job: JobId,
        /// Error message that names the full disk.
        message: String,
    },
    /// Another process with the author's key has taken over the job.
    #[error("another process has taken over job {}", .0.short())]
    Elsewhere(JobId),
    /// Another process with the author's key has cancelled the job.
    #[error("the job was cancelled")]
    Cancelled,
    /// The job failed for an unknown reason.
    #[error("the job failed")]
    Failed,
    /// The node has left the swarm, or has stopped.
    #[error("this program has left the swarm")]
    Gone,
}

impl From<run::Error> for Error {
    fn from(error: run::Error) -> Error {
        Error::Run(error)
    }
}

impl Error {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> String {
        let fixed = match self {
            Error::Address(e) => e.hint(),
            Error::Start(e) => return e.hint(),
            Error::NoSandbox => {
                "call essaim::sandbox::init() in the first line of main, before any thread or \
                 runtime"
            }
            Error::Read { .. } => "check that the file exists and can be read",
            Error::Build(e) => return e.hint(),
            Error::Program { source, .. } => source.hint(),
            Error::NoReduce(_) => {
                "add one with essaim_guest::main!(map: …, reduce: …), or read the outputs one by \
                 one"
            }
            Error::NoInputs => "give at least one input",
            Error::Input { .. } => {
                "an input is text, bytes, or a value that serde can write as JSON, of at most 256 \
                 MiB"
            }
            Error::TooMany(e) => return e.hint().to_string(),
            Error::DataName(_) => {
                "use a relative path such as model/weights.bin: without `.` or `..`, used only \
                 once, of at most 255 bytes"
            }
            Error::DataTooLarge { .. } => "split the file into several files",
            Error::Run(e) => e.parts().1,
            Error::Submit(e) => return e.hint(),
            Error::Store(e) => e.hint(),
            Error::Chunk { hint, .. } if hint.is_empty() => {
                "run the program alone on the input of this chunk"
            }
            Error::Reduce { hint, .. } if hint.is_empty() => {
                "run the reduce function alone on the outputs"
            }
            Error::Chunk { hint, .. } | Error::Reduce { hint, .. } => hint,
            Error::Disagreement { .. } => {
                "make sure that the program depends only on its input; if it does, run the job \
                 again on other machines"
            }
            Error::Decode { .. } | Error::DecodeReduced { .. } => {
                "request the type that the program's function returns, or a String to see the \
                 program's output"
            }
            Error::Full { job, .. } => {
                return format!(
                    "free some disk space, then continue the job with `essaim attach {}`: nothing \
                     is lost",
                    job.short()
                );
            }
            Error::Elsewhere(job) => {
                return format!(
                    "on the machine of that process, `essaim results {}` prints the outputs",
                    job.short()
                );
            }
            Error::Cancelled | Error::Failed => "run the job again",
            Error::Gone => {
                "join the swarm again; to leave only after the job is finished, await its outputs \
                 before `shutdown`"
            }
        };
        fixed.to_owned()
    }

    /// Converts a notice about a failed job into an error. Returns none for any other notice.
    pub(super) fn of_notice(notice: Notice) -> Option<Error> {
        match notice {
            Notice::Failed { chunk, worker, note, retried: false } => {
                let FailureNote { kind, limit, .. } = note;
                let Diagnostic { message, hint } = note.diagnostic();
                Some(Error::Chunk { chunk: chunk.0, peer: worker, kind, limit, message, hint })
            }
            Notice::Disagreement { chunk, workers } => {
                Some(Error::Disagreement { chunk: chunk.0, peers: workers })
            }
            _ => None,
        }
    }

    /// Converts a failure of the program's reduce function into an error.
    pub(super) fn of_reduce(failure: &Failure) -> Error {
        let Diagnostic { message, hint } = failure.note().diagnostic();
        // Smaller chunks would not help: the function reads all outputs.
        let is_memory = matches!(failure, Failure::OutOfMemory { .. });
        let more = "allow more memory with `Map::memory`; finished chunks are not run again";
        Error::Reduce { message, hint: if is_memory { more.to_owned() } else { hint } }
    }

    /// Returns the error message, with advice on how to resolve the error.
    #[must_use]
    pub fn diagnostic(&self) -> Diagnostic {
        Diagnostic::of(self, self.hint())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_reduce_has_a_hint_even_if_the_program_explains_it() {
        let failure = Failure::Exit { code: 2, unread: false, stderr: "no bees".to_owned() };
        assert_eq!(failure.hint(), "");
        assert!(!Error::of_reduce(&failure).hint().is_empty());
    }
}
