//! Standard streams of a WebAssembly program. Its stdin comes from bytes or from an iterator,
//! stdout goes to the chunk's output or to a writer, and stderr goes to a buffer that keeps the end
//! only.

use std::fmt;
use std::io::Write;

use bytes::{Buf, Bytes};
use essaim_jobs::output::STDERR_BYTES;

use crate::collector::Collector;
use crate::error::Breach;
use crate::input::{Input, Stretch};
use crate::limits::StopFlag;

/// Source of a program's standard input.
#[allow(missing_docs, missing_debug_implementations, reason = "the variants describe their fields")]
pub enum Stdin {
    /// Input data in memory.
    Bytes(Bytes),
    /// File read in pieces as the program requests input.
    File { stretch: Stretch, at: u64 },
    /// Iterator that supplies the input in pieces. It may block.
    Pieces { rest: Box<dyn Iterator<Item = Bytes> + Send>, piece: Bytes, stop: StopFlag },
}

impl From<Input> for Stdin {
    fn from(input: Input) -> Stdin {
        match input {
            Input::Bytes(bytes) => Stdin::Bytes(bytes),
            Input::File(stretch) => Stdin::File { stretch, at: 0 },
        }
    }
}

impl Stdin {
    /// Returns the number of unread input bytes, or 0 if unknown.
    fn left(&self) -> u64 {
        match self {
            Stdin::Bytes(bytes) => bytes.len() as u64,
            Stdin::File { stretch, at } => stretch.left(*at),
            Stdin::Pieces { .. } => 0,
        }
    }

    /// Reads the available input bytes. Returns 0 at the end.
    fn read(&mut self, into: &mut [u8]) -> Result<usize, Breach> {
        let bytes = match self {
            Stdin::Bytes(bytes) => bytes,
            Stdin::File { stretch, at } => {
                let read = stretch.read_at(into, *at).map_err(Breach::Input)?;
                *at += read as u64;
                return Ok(read);
            }
            Stdin::Pieces { rest, piece, stop } => {
                while piece.is_empty() {
                    let next = rest.next();
                    if stop.is_stopped() {
                        return Err(Breach::Stopped);
                    }
                    match next {
                        Some(next) => *piece = next,
                        None => break,
                    }
                }
                piece
            }
        };
        let read = bytes.len().min(into.len());
        bytes.copy_to_slice(&mut into[..read]);
        Ok(read)
    }
}

/// Destination of a program's standard output.
#[allow(missing_docs, missing_debug_implementations, reason = "the variants describe their fields")]
pub enum Sink {
    /// Output of the program's chunk.
    Output(Collector),
    /// Writer that receives the output. It may block.
    Writer(Box<dyn Write + Send>),
}

impl Sink {
    fn write(&mut self, new: &[u8]) -> Result<(), Breach> {
        match self {
            Sink::Output(output) => output.add(new).then_some(()).ok_or(Breach::Output),
            Sink::Writer(writer) => writer.write_all(new).map_err(Breach::Sink),
        }
    }
}

/// Buffer that keeps only the last bytes of a stream.
#[derive(Debug, Default)]
pub struct Tail(Vec<u8>);

impl Tail {
    /// Appends bytes to the stream.
    pub fn write(&mut self, new: &[u8]) {
        self.0.extend_from_slice(&new[new.len().saturating_sub(STDERR_BYTES)..]);
        if self.0.len() > 2 * STDERR_BYTES {
            self.0.drain(..self.0.len() - STDERR_BYTES);
        }
    }

    /// Returns the end of the stream.
    pub fn bytes(&self) -> &[u8] {
        &self.0[self.0.len().saturating_sub(STDERR_BYTES)..]
    }

    /// Returns the end of the stream as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }
}

/// Standard streams of one running program.
pub struct Stdio {
    stdin: Stdin,
    /// True if the program has read from standard input.
    has_read: bool,
    stdout: Sink,
    stderr: Tail,
}

impl fmt::Debug for Stdio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stdio").field("has_read", &self.has_read).finish_non_exhaustive()
    }
}

impl Stdio {
    /// Creates the streams of a program that is about to run.
    pub fn new(stdin: Stdin, stdout: Sink) -> Stdio {
        Stdio { stdin, has_read: false, stdout, stderr: Tail::default() }
    }

    /// Reads bytes from the program's standard input. Returns 0 at the end.
    pub(crate) fn read(&mut self, into: &mut [u8]) -> Result<usize, Breach> {
        if into.is_empty() {
            return Ok(0);
        }
        self.has_read = true;
        self.stdin.read(into)
    }

    /// True if there is standard input, and the program has read nothing of it.
    pub fn is_unread(&self) -> bool {
        !self.has_read && self.left() > 0
    }

    /// Returns the number of unread bytes on standard input, or 0 if unknown.
    pub fn left(&self) -> u64 {
        self.stdin.left()
    }

    /// Writes bytes to the program's standard output.
    pub(crate) fn print(&mut self, bytes: &[u8]) -> Result<(), Breach> {
        self.stdout.write(bytes)
    }

    /// Writes bytes to the program's standard error.
    pub(crate) fn write_stderr(&mut self, bytes: &[u8]) {
        self.stderr.write(bytes);
    }

    /// Takes what the program has printed. A writer is flushed instead, and the result is empty.
    pub fn finish(&mut self) -> Result<Collector, Breach> {
        let empty = Collector::new(u64::MAX, None);
        match &mut self.stdout {
            Sink::Output(output) => Ok(std::mem::replace(output, empty)),
            Sink::Writer(writer) => writer.flush().map(|()| empty).map_err(Breach::Sink),
        }
    }

    /// Returns the end of the program's standard error output.
    pub fn stderr(&self) -> String {
        self.stderr.text()
    }

    /// Returns the same as [`Stdio::stderr`], as it was written.
    pub(crate) fn stderr_bytes(&self) -> &[u8] {
        self.stderr.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_keeps_the_end_and_little_more() {
        let mut tail = Tail::default();
        for i in 0..10_000 {
            tail.write(format!("line {i}\n").as_bytes());
            assert!(tail.0.len() <= 2 * STDERR_BYTES);
        }
        let text = tail.text();
        assert_eq!(text.len(), STDERR_BYTES);
        assert!(text.ends_with("line 9998\nline 9999\n"));
        tail.write(&vec![b'x'; 3 * STDERR_BYTES]);
        assert_eq!(tail.text(), "x".repeat(STDERR_BYTES));
    }

    #[test]
    fn the_buffer_takes_its_limit_and_not_a_byte_more() {
        let mut sink = Sink::Output(crate::Collector::new(5, None));
        assert!(sink.write(b"abc").is_ok());
        assert!(matches!(sink.write(b"def"), Err(Breach::Output)));
        assert!(sink.write(b"de").is_ok());
        assert!(sink.write(b"").is_ok());
    }
}
