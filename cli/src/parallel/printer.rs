//! Output of the jobs. That of a job is held back until its turn has come, in memory or in a temporary file.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IsTerminal, Read, Seek, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use tempfile::SpooledTempFile;

use super::options::{Grouping, Word};
use crate::fail::Fail;
use crate::stdio::{self, StdWriter};
use crate::terminal::OutputWriter;

/// Length of a stream from which on it is held in a file, in bytes.
const MEMORY_BYTES: usize = 16 << 10;
/// Maximum number of the outputs that are held, and of the files among them that belong to jobs that have ended.
const HELD: usize = 16_384;
const HELD_FILES: usize = 48;

/// Returns the error for an output that cannot be printed or held.
pub fn unprinted(error: io::Error) -> Fail {
    match error.kind() {
        ErrorKind::BrokenPipe => stdio::unwritten(error),
        _ => Fail::new(
            format!("cannot write the output of a job: {error}"),
            "check where it goes, and the free space in TMPDIR or --tmpdir",
        ),
    }
}

/// Stream of one job.
struct Held {
    bytes: SpooledTempFile,
    is_in_line: bool,
}

/// Output of one job.
struct Output {
    streams: [Held; 2],
    /// Beginning of each line.
    tag: Option<Word>,
    /// Number of the bytes of its standard output.
    len: u64,
    has_ended: bool,
}

impl Output {
    /// Returns the number of the files that hold it.
    fn files(&self) -> usize {
        self.streams.iter().filter(|held| held.bytes.is_rolled()).count()
    }
}

/// Prints bytes of a stream. `is_in_line` is true while a line has got its tag, and has not ended.
fn print(
    to: &mut dyn Write,
    bytes: &[u8],
    tag: Option<&[u8]>,
    is_in_line: &mut bool,
) -> io::Result<()> {
    let Some(tag) = tag else { return to.write_all(bytes) };
    let mut tagged = Vec::new();
    for &byte in bytes {
        if !*is_in_line {
            tagged.extend([tag, b"\t"].concat());
        }
        tagged.push(byte);
        *is_in_line = !b"\n\r".contains(&byte);
    }
    to.write_all(&tagged)
}

impl Held {
    /// Prints all that is held, and then some further bytes.
    fn release(
        &mut self,
        to: &mut dyn Write,
        tag: Option<&[u8]>,
        further: &[u8],
    ) -> io::Result<()> {
        let mut left = self.bytes.stream_position()?;
        self.bytes.rewind()?;
        while left > 0 {
            let mut piece = vec![0; left.min(1 << 20) as usize];
            self.bytes.read_exact(&mut piece)?;
            left -= piece.len() as u64;
            print(to, &piece, tag, &mut self.is_in_line)?;
        }
        self.bytes.rewind()?;
        print(to, further, tag, &mut self.is_in_line)
    }
}

/// Printer of the outputs of all jobs, which it knows by their positions from 0 on.
pub struct Printer {
    to: [Box<dyn Write + Send>; 2],
    grouping: Grouping,
    /// Position of the output that comes next, if the order is kept.
    turn: Option<u64>,
    temporary: PathBuf,
    outputs: BTreeMap<u64, Output>,
    /// Number of the files of the jobs that have ended.
    files: usize,
}

/// Way from a stream of a job to the printer.
pub struct Inlet {
    printer: Arc<Mutex<Printer>>,
    position: u64,
    stream: usize,
}

impl Inlet {
    /// Returns the inlets for standard output and standard error of a job.
    pub fn both(printer: &Arc<Mutex<Printer>>, position: u64) -> [Inlet; 2] {
        [0, 1].map(|stream| Inlet { printer: Arc::clone(printer), position, stream })
    }
}

impl Write for Inlet {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.printer.locked().add(self.position, self.stream, bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Printer {
    /// Creates a printer to the streams of this process.
    pub fn new(grouping: Grouping, keeps_order: bool, temporary: PathBuf) -> io::Result<Printer> {
        let shared = |to: StdWriter, is_terminal: bool| -> Box<dyn Write + Send> {
            if is_terminal { Box::new(OutputWriter(to)) } else { Box::new(to) }
        };
        let out = shared(stdio::stdout()?, io::stdout().is_terminal());
        let to = [out, shared(StdWriter::stderr(), io::stderr().is_terminal())];
        let turn = (keeps_order && grouping != Grouping::Nothing).then_some(0);
        Ok(Printer { to, grouping, turn, temporary, outputs: BTreeMap::new(), files: 0 })
    }

    /// True if a further job may start. Outputs that wait for their turn take memory and files.
    pub fn has_room(&self) -> bool {
        self.outputs.len() < HELD && self.files < HELD_FILES
    }

    /// Begins the output of a job. That of an earlier attempt is dropped, as far as it is held.
    pub fn begin(&mut self, position: u64, tag: Option<Word>) {
        let held = || Held {
            bytes: SpooledTempFile::new_in(MEMORY_BYTES, &self.temporary),
            is_in_line: false,
        };
        let tag = tag.filter(|_| self.grouping != Grouping::Nothing);
        let output = Output { streams: [held(), held()], tag, len: 0, has_ended: false };
        self.outputs.insert(position, output);
    }

    /// Takes bytes of the stream of a job with the index `stream`.
    pub fn add(&mut self, position: u64, stream: usize, bytes: &[u8]) -> io::Result<()> {
        let Some(Output { streams, tag, len, .. }) = self.outputs.get_mut(&position) else {
            return Ok(());
        };
        *len += if stream == 0 { bytes.len() as u64 } else { 0 };
        let due = match self.grouping {
            Grouping::Nothing => bytes.len(),
            Grouping::Lines if self.turn.is_none_or(|turn| turn == position) => {
                bytes.iter().rposition(|byte| b"\n\r".contains(byte)).map_or(0, |at| at + 1)
            }
            _ => 0,
        };
        if due > 0 {
            streams[stream].release(&mut self.to[stream], tag.as_deref(), &bytes[..due])?;
        }
        streams[stream].bytes.write_all(&bytes[due..])
    }

    /// Writes what is held of the streams of a job to other places, and not to those of this process.
    pub fn divert(&mut self, position: u64, to: [&mut dyn Write; 2]) -> io::Result<()> {
        let streams =
            self.outputs.get_mut(&position).into_iter().flat_map(|output| &mut output.streams);
        streams.zip(to).try_for_each(|(held, to)| held.release(to, None, &[]))
    }

    /// Returns the lengths of what is held of the streams of a job.
    pub fn held_bytes(&mut self, position: u64) -> io::Result<[u64; 2]> {
        let Some(Output { streams: [out, errors], .. }) = self.outputs.get_mut(&position) else {
            return Ok([0; 2]);
        };
        Ok([out.bytes.stream_position()?, errors.bytes.stream_position()?])
    }

    /// Copies what is held of both streams of a job, and goes on holding it.
    pub fn copy_held(&mut self, position: u64, to: &mut impl Write) -> io::Result<()> {
        let streams =
            self.outputs.get_mut(&position).into_iter().flat_map(|output| &mut output.streams);
        for Held { bytes, .. } in streams {
            let len = bytes.stream_position()?;
            bytes.rewind()?;
            io::copy(&mut Read::take(bytes, len), to)?;
        }
        Ok(())
    }

    /// True if the output at a position waits for no other one.
    pub fn is_due(&self, position: u64) -> bool {
        self.turn.is_none_or(|turn| turn == position)
    }

    /// Ends the output of a job.
    pub fn end(&mut self, position: u64) {
        if let Some(output) = self.outputs.get_mut(&position) {
            output.has_ended = true;
            self.files += output.files();
        }
    }

    /// Prints the next output that is due, after the end of the one at the position `ended`. Returns its position and its
    /// length, if it is now printed completely.
    pub fn print_next(&mut self, ended: u64) -> io::Result<Option<(u64, u64)>> {
        let next = self.turn.unwrap_or(ended);
        let is_printed =
            |output: &&mut Output| output.has_ended || self.grouping == Grouping::Lines;
        let Some(output) = self.outputs.get_mut(&next).filter(is_printed) else { return Ok(None) };
        for (held, to) in output.streams.iter_mut().zip(&mut self.to) {
            held.release(to, output.tag.as_deref(), &[])?;
        }
        if !output.has_ended {
            return Ok(None);
        }
        let len = output.len;
        self.files -= output.files();
        self.outputs.remove(&next);
        self.turn = self.turn.map(|turn| turn + 1);
        Ok(Some((next, len)))
    }
}
