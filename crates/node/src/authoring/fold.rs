//! Fold: the program of a job combines the outputs of all chunks into one result. The program runs
//! in this process.

use std::io::Write;

use bytes::Bytes;
use essaim_base::blob::{Blob, PIECE};
use essaim_jobs::Role;
use essaim_store::SealedOutput;
use essaim_worker::{ChunkSpec, Failure, Program, ProgramSpec, StopFlag};

use crate::segment::Segment;

/// Program and arguments for combining the outputs of all chunks into one result.
#[derive(Debug)]
pub struct Fold {
    /// WebAssembly program that can combine outputs.
    pub program: Program,
    /// Arguments, environment and data of the program.
    pub spec: ProgramSpec,
}

impl Fold {
    /// Combines (folds) `outputs` in order, and writes the result to `to`. Blocks the thread.
    ///
    /// The fold stops when `stop` is set; a fold that waits for an output stops only after the
    /// output is lost. A lost output sets `stop`.
    ///
    /// # Errors
    /// Returns the program's failure, or [`Failure::Sink`] if `to` cannot be written.
    pub fn run(
        &self,
        outputs: impl Iterator<Item = Result<Blob, Lost>> + Send + 'static,
        to: impl Write + Send + 'static,
        stop: &StopFlag,
    ) -> Result<(), Failure> {
        let stopping = stop.clone();
        // A lost output must not look like the end of the outputs.
        let frames =
            Frames::new(outputs).map_while(move |piece| piece.map_err(|Lost| stopping.stop()).ok());
        let done =
            self.program.run_streaming(&self.spec, ChunkSpec::once(Role::Reduce), frames, to, stop);
        done.map(drop).map_err(|(failure, _)| failure)
    }
}

/// Error for an output that will never arrive or cannot be read. The outputs before the error are
/// not all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lost;

/// Iterator over the outputs of all jobs of one run, in the order of the chunks. Chunks that were
/// given up are left out. Blocks until the next chunk is sealed.
#[derive(Debug)]
pub struct Ordered<L> {
    segments: L,
    /// Job whose outputs are being read, and the index of the next chunk.
    segment: Option<(Segment, u32)>,
    /// Outputs that stand for the chunk before, and have not been returned.
    parts: std::vec::IntoIter<SealedOutput>,
}

impl<L: Iterator<Item = Segment>> Ordered<L> {
    /// Creates an iterator over the outputs of all jobs of one run.
    pub fn new(segments: L) -> Ordered<L> {
        Ordered { segments, segment: None, parts: Default::default() }
    }
}

impl<L: Iterator<Item = Segment>> Iterator for Ordered<L> {
    type Item = Result<Blob, Lost>;

    fn next(&mut self) -> Option<Result<Blob, Lost>> {
        loop {
            if let Some(sealed) = self.parts.find(|part| !part.failed) {
                return Some(sealed.printed().map_err(|_| Lost));
            }
            let Some((segment, chunk)) =
                self.segment.take_if(|(segment, next)| *next < segment.manifest.chunks)
            else {
                // Frees the disk space of the segment before the wait for the next one.
                self.segment = None;
                self.segment = Some((self.segments.next()?, 0));
                continue;
            };
            let Some(sealed) = segment.outputs.wait(chunk) else { return Some(Err(Lost)) };
            let Ok(parts) = segment.outputs.standing_for(chunk, sealed) else {
                return Some(Err(Lost));
            };
            self.parts = parts.into_iter();
            self.segment = Some((segment, chunk + 1));
        }
    }
}

/// Iterator that encodes outputs as a byte stream for the program that combines them. Each output
/// is preceded by its length, a little-endian `u32`.
#[derive(Debug)]
pub struct Frames<I> {
    outputs: I,
    /// Output being read, and the number of bytes already read.
    body: Option<(Blob, u64)>,
}

/// Size of the length prefix of each output, in bytes.
pub const FRAME_BYTES: u64 = 4;

impl<I: Iterator<Item = Result<Blob, Lost>>> Frames<I> {
    /// Creates an iterator that encodes `outputs` as a byte stream.
    pub fn new(outputs: I) -> Frames<I> {
        Frames { outputs, body: None }
    }
}

impl<I: Iterator<Item = Result<Blob, Lost>>> Iterator for Frames<I> {
    type Item = Result<Bytes, Lost>;

    fn next(&mut self) -> Option<Result<Bytes, Lost>> {
        if let Some((output, at)) = self.body.take_if(|(output, at)| *at < output.len()) {
            let Ok(piece) = output.read(at, PIECE) else { return Some(Err(Lost)) };
            self.body = Some((output, at + piece.len() as u64));
            return Some(Ok(piece));
        }
        // Frees the disk space of the output before the wait for the next one.
        self.body = None;
        let output = match self.outputs.next()? {
            Ok(output) => output,
            Err(Lost) => return Some(Err(Lost)),
        };
        let header = Bytes::copy_from_slice(&(output.len() as u32).to_le_bytes());
        self.body = Some((output, 0));
        Some(Ok(header))
    }
}
