//! Splits the input into chunks with the program's own `split` function. The program reads all of
//! the input, and prints one frame per chunk.

use std::ffi::OsString;
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::{iter, thread};

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::split::{self, FramePart, FrameReader};
use essaim_jobs::{Role, bounds};
use essaim_os::file::AtOffset;
use essaim_service::report::Error;
use essaim_worker::{ChunkSpec, Failure, StopFlag};

use super::{InputCutter, MAX_CHUNK_BYTES, split_failed};
use crate::files::{OpenInput, PIECE_BYTES, not_stored};
use crate::piece_writer::PieceWriter;
use crate::trial::SizeChoice;

/// Maximum number of output pieces waiting to be stored.
const QUEUED_PIECES: usize = 16;

impl InputCutter<'_> {
    /// Runs the program's own `split` function to split the input into chunks. The program reads a
    /// range as text, like a chunk.
    pub(super) fn program_split(
        &mut self,
        inputs: &[OsString],
        range: Option<Range<u64>>,
    ) -> Result<SizeChoice, Error> {
        let program = self.trial.program.compiled_first()?;
        let spec = &self.trial.spec;
        let stop = StopFlag::default();
        let read_error = Arc::new(Mutex::new(None));
        let stopping = stop.clone();
        let noted = Arc::clone(&read_error);
        let pieces = pieces(range, inputs).map_while(move |piece| {
            let fail = |error| {
                *noted.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
                // Otherwise the program would take its input for complete.
                stopping.stop();
            };
            piece.map_err(fail).ok()
        });
        let (sender, printed) = sync_channel(QUEUED_PIECES);
        let to = PieceWriter(move |piece| sender.send(piece).is_ok());
        let (kept, ran) = thread::scope(|scope| {
            let run =
                || program.run_streaming(spec, ChunkSpec::once(Role::Split), pieces, to, &stop);
            let runs = thread::Builder::new().spawn_scoped(scope, run);
            let runs = runs.map_err(Error::no_thread)?;
            let kept = self.push_frames(printed);
            if kept.is_err() {
                stop.stop();
            }
            Ok::<_, Error>((kept, runs.join()))
        })?;
        if let Some(fail) = read_error.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Err(fail);
        }
        match ran {
            // The program fails so if its frames are refused: the reason is in `kept`.
            Ok(Ok(_) | Err((Failure::Stopped | Failure::Sink { .. }, _))) => kept?,
            Ok(Err((failure, _))) => return Err(failed(&failure)),
            Err(_) => {
                let message = "the program's own `split` stopped unexpectedly";
                return Err(Error::new(message, "please report it"));
            }
        }
        Ok(SizeChoice::determined("by the program itself"))
    }

    /// Creates a chunk from each length-prefixed frame in the output of the program's `split`. Frames
    /// that are too long for the chunk table are collected in one file.
    fn push_frames(&mut self, printed: Receiver<Bytes>) -> Result<(), Error> {
        let not_stored = |error| not_stored(self.home.dir(), &error);
        let (number, file) = self.draft.scratch().map_err(not_stored)?;
        let mut frames = FrameReader::new(MAX_CHUNK_BYTES);
        let mut short = Vec::new();
        let mut end = 0;
        for piece in printed {
            let mut piece = &piece[..];
            while let Some(part) = frames.next(&mut piece).map_err(|e| split_failed(&e))? {
                let FramePart { len, bytes, is_last } = part;
                if len <= bounds::INLINE_INPUT as u64 {
                    short.extend_from_slice(bytes);
                    if is_last {
                        self.push_inline(&std::mem::take(&mut short))?;
                    }
                    continue;
                }
                file.write_all_at(bytes, end).map_err(not_stored)?;
                end += bytes.len() as u64;
                if is_last {
                    let file = Arc::clone(&file);
                    let offset = end - len;
                    let name = Blob::File { file, offset, len }.name().map_err(not_stored)?;
                    self.draft.push_blob(name, number, offset).map_err(not_stored)?;
                }
            }
        }
        frames.finish().map_err(|e| split_failed(&e))
    }
}

fn failed(failure: &Failure) -> Error {
    Error::from(failure.note().diagnostic()).in_context("the program's own `split` failed")
}

/// Returns a range of integers as text, or else the contents of the inputs with the given names, piece
/// by piece. `-` and an empty list stand for standard input. Each input is opened when the one before
/// it has ended.
fn pieces(
    range: Option<Range<u64>>,
    inputs: &[OsString],
) -> impl Iterator<Item = Result<Bytes, Error>> + use<> {
    let names = match inputs {
        _ if range.is_some() => Vec::new(),
        [] => vec![OsString::from("-")],
        names => names.to_vec(),
    };
    let mut following = names.into_iter();
    let mut current = None::<OpenInput>;
    let mut read = move || {
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let Some(input) = &mut current else {
                let Some(name) = following.next() else { return Ok(None) };
                current = Some(OpenInput::open(&name)?);
                continue;
            };
            match input.read(&mut piece)? {
                0 => current = None,
                n => {
                    piece.truncate(n);
                    return Ok(Some(piece.into()));
                }
            }
        }
    };
    let range = range.map(|range| Ok(split::range_input(&range).into()));
    range.into_iter().chain(iter::from_fn(move || read().transpose()))
}
