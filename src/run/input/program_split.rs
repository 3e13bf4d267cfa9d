//! Splits the input into chunks with the program's own `split` function. The program reads all of
//! the input, and prints one frame per chunk.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::{thread, vec};

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::split::{self, FramePart, FrameReader};
use essaim_jobs::{Role, bounds};
use essaim_os::file::AtOffset;
use essaim_service::report::Error;
use essaim_store::FileNumber;
use essaim_worker::{ChunkSpec, Failure, StopFlag};

use super::{InputCutter, MAX_CHUNK_BYTES, split_failed};
use crate::files::{OpenInput, PIECE_BYTES, not_stored};
use crate::trial::SizeChoice;

/// Maximum number of output pieces waiting to be stored.
const QUEUED_PIECES: usize = 16;

/// File for chunk inputs that are too long to be stored in the chunk table.
struct FrameFile {
    number: FileNumber,
    file: Arc<File>,
    end: u64,
}

impl InputCutter<'_> {
    /// Runs the program's own `split` function to split the input into chunks. The program reads a
    /// range as text, like a chunk.
    pub(super) fn program_split(
        &mut self,
        inputs: &[OsString],
        range: Option<Range<u64>>,
    ) -> Result<SizeChoice, Error> {
        let pieces = Pieces::new(range.as_ref(), inputs);
        let (program, spec) = (self.trial.program.compiled_first()?, &self.trial.spec);
        let (stop, read_error) = (pieces.stop.clone(), Arc::clone(&pieces.error));
        let (sender, printed) = sync_channel(QUEUED_PIECES);
        let (kept, ran) = thread::scope(|scope| {
            let run = || {
                let once = ChunkSpec::once(Role::Split);
                program.run_streaming(spec, once, pieces, PieceWriter(sender), &stop)
            };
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

    /// Creates a chunk from each length-prefixed frame in the output of the program's `split`.
    fn push_frames(&mut self, printed: Receiver<Bytes>) -> Result<(), Error> {
        let scratch = self.draft.scratch();
        let (number, file) = scratch.map_err(|error| not_stored(self.home.dir(), &error))?;
        let mut frame_file = FrameFile { number, file, end: 0 };
        let mut frames = FrameReader::new(MAX_CHUNK_BYTES);
        let mut short = Vec::new();
        for piece in printed {
            let mut piece = &piece[..];
            while let Some(part) = frames.next(&mut piece).map_err(|e| split_failed(&e))? {
                self.push_part(part, &mut short, &mut frame_file)?;
            }
        }
        frames.finish().map_err(|e| split_failed(&e))
    }

    /// Adds a piece of the `split` function's output to the input of a new chunk. Short frames are
    /// collected in `short`, and long frames in a file. The end of the frame completes the chunk.
    fn push_part(
        &mut self,
        part: FramePart<'_>,
        short: &mut Vec<u8>,
        frame_file: &mut FrameFile,
    ) -> Result<(), Error> {
        let FramePart { len, bytes, is_last } = part;
        if len <= bounds::INLINE_INPUT as u64 {
            short.extend_from_slice(bytes);
            return if is_last { self.push_inline(&std::mem::take(short)) } else { Ok(()) };
        }
        let mut write = || {
            frame_file.file.write_all_at(bytes, frame_file.end)?;
            frame_file.end += bytes.len() as u64;
            if is_last {
                let offset = frame_file.end - len;
                let file = Arc::clone(&frame_file.file);
                let name = Blob::File { file, offset, len }.name()?;
                self.draft.push_blob(name, frame_file.number, offset)?;
            }
            Ok(())
        };
        let written: io::Result<()> = write();
        written.map_err(|error| not_stored(self.home.dir(), &error))
    }
}

fn failed(failure: &Failure) -> Error {
    Error::from(failure.note().diagnostic()).in_context("the program's own `split` failed")
}

/// Iterator over the contents of all inputs, piece by piece. Each input is opened when the one
/// before it has ended.
struct Pieces {
    /// Range of integers as text, if it is the input.
    range: Option<Bytes>,
    current: Option<OpenInput>,
    /// Names of the inputs that have not been opened yet.
    following: vec::IntoIter<OsString>,
    /// Flag that stops the program after a read error. Otherwise the program would take its input
    /// for complete.
    stop: StopFlag,
    /// Error that occurred while reading the input.
    error: Arc<Mutex<Option<Error>>>,
}

impl Pieces {
    /// Creates the iterator for a range of integers, or else for the inputs with the given names.
    /// `-` and an empty list stand for standard input.
    fn new(range: Option<&Range<u64>>, inputs: &[OsString]) -> Pieces {
        let names = match inputs {
            _ if range.is_some() => Vec::new(),
            [] => vec![OsString::from("-")],
            names => names.to_vec(),
        };
        Pieces {
            range: range.map(|range| split::range_input(range).into()),
            current: None,
            following: names.into_iter(),
            stop: StopFlag::default(),
            error: Arc::default(),
        }
    }

    /// Reads the next piece of the inputs. Returns `None` at the end of the last one.
    fn read(&mut self) -> Result<Option<Bytes>, Error> {
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let Some(input) = &mut self.current else {
                let Some(name) = self.following.next() else { return Ok(None) };
                self.current = Some(OpenInput::open(&name)?);
                continue;
            };
            match input.read(&mut piece)? {
                0 => self.current = None,
                n => {
                    piece.truncate(n);
                    return Ok(Some(piece.into()));
                }
            }
        }
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(range) = self.range.take() {
            return Some(range);
        }
        self.read().unwrap_or_else(|fail| {
            *self.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(fail);
            self.stop.stop();
            None
        })
    }
}

/// Writer that sends the program's output to the thread that stores it.
struct PieceWriter(SyncSender<Bytes>);

impl Write for PieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        self.0.send(piece).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
