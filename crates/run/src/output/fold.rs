//! Runs the program on this machine to fold all outputs into one result.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use essaim_base::blob::Blob;
use essaim_jobs::{FailureKind, FailureNote, bounds};
use essaim_node::{Fold, Lost};
use essaim_service::report::Error;
use essaim_worker::{Failure, StopFlag};

use super::sink::Sink;
use super::{OutputError, not_written};

/// Folds all outputs into one result, and writes the result to `sink`. Without any output, because
/// all chunks have failed, the program does not run.
///
/// # Errors
/// Returns an error if the program fails, if there is no output or one is missing, or if the sink
/// refuses a write.
pub fn fold(
    outputs: impl Iterator<Item = Result<Blob, Lost>> + Send + 'static,
    fold: Fold,
    sink: Sink,
    stop: &StopFlag,
) -> Result<(), OutputError> {
    let mut outputs = outputs.peekable();
    if outputs.peek().is_none() {
        return Err(OutputError::AllFailed);
    }
    let state = Arc::new(Mutex::new(State { sink: Some(sink), error: None }));
    let writer = Writer(Arc::clone(&state));
    let done = fold.run(outputs, writer, stop);
    let State { sink, error } =
        std::mem::take(&mut *state.lock().unwrap_or_else(PoisonError::into_inner));
    match done {
        Ok(()) => sink.map_or(Err(OutputError::JobEnded), Sink::finish),
        Err(_) if stop.is_stopped() => Err(OutputError::JobEnded),
        Err(Failure::Sink { .. }) => {
            Err(not_written(error.unwrap_or_else(|| io::ErrorKind::BrokenPipe.into())))
        }
        Err(failure) => Err(OutputError::NotFolded(fold_failure(&failure))),
    }
}

/// Describes the failure of a fold. The hints for chunks do not help: the fold reads all outputs,
/// however small the chunks are, and no other machine runs it.
pub fn fold_failure(failure: &Failure) -> FailureNote {
    let raw = "--no-reduce prints the outputs as they are";
    let hint = match failure {
        Failure::OutOfMemory { bytes, .. } if *bytes < bounds::CHUNK_MEMORY_BYTES => {
            let more = bytes.saturating_mul(4).min(bounds::CHUNK_MEMORY_BYTES).div_ceil(1 << 20);
            format!(
                "`reduce` needs more memory: run the command again with, say, --memory {more}MiB"
            )
        }
        Failure::OutOfMemory { .. } => format!("no program can have more memory; {raw}"),
        Failure::HostMemory { .. } => format!("free some memory on this machine; {raw}"),
        _ => format!("the failure is in the program's function `reduce`; {raw}"),
    };
    let hint =
        hint + "\nfinished chunks are not run again, except with --no-cache or an endless input";
    FailureNote { hint, ..failure.note() }
}

/// Describes any other error that has kept the outputs from being folded.
pub fn note_of(fail: &Error) -> FailureNote {
    let (message, hint) = fail.parts();
    FailureNote::new(FailureKind::Worker, message, hint)
}

/// Returns the error for outputs that could not be folded.
pub fn not_folded(note: &FailureNote) -> Error {
    let fail = Error::new(note.diagnostic().message, &note.hint);
    fail.in_context("folding the outputs failed")
}

/// Destination of the folded result, and the latest write error. The error distinguishes a full
/// disk from a closed pipe.
#[derive(Default)]
struct State {
    sink: Option<Sink>,
    error: Option<io::Error>,
}

/// Writer that receives the folded result.
struct Writer(Arc<Mutex<State>>);

impl Writer {
    fn write_with<T>(&self, write: impl FnOnce(&mut Sink) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let sink = state.sink.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        write(sink).map_err(|error| {
            let kind = error.kind();
            state.error = Some(error);
            kind.into()
        })
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_with(|sink| sink.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_with(Sink::flush)
    }
}
