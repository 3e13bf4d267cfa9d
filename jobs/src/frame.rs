//! Format of the messages between a node and its sandbox processes. A frame is a length of four
//! bytes (little endian), followed by that many bytes of postcard. The length is bounded, and a
//! buffer grows only as bytes arrive.

use std::io::{self, ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum length of an encoded message, in bytes. There is room for the longest input, and for the
/// fields around it.
pub const FRAME_BYTES: usize = crate::bounds::BLOB_BYTES as usize + (1 << 20);
/// Maximum length of an encoded message from a sandbox process, in bytes. A program that has broken
/// out of WebAssembly can make the node reserve no more.
pub const REPORTS_BYTES: usize = 8 << 20;
/// Least and greatest number of bytes per read from the socket. A reader for one short message stays at the first.
const FIRST_PIECE: usize = 2 << 10;
const PIECE: usize = 64 << 10;

/// Writes a message as one frame: its length, then its encoded content.
pub fn write(mut to: impl Write, message: &impl Serialize) -> io::Result<()> {
    to.write_all(&frame(message)?)
}

/// Encodes a message as one frame: its length, then its encoded content.
pub fn frame(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    postcard::to_extend(message, &mut frame).map_err(io::Error::other)?;
    let length = frame.len() - 4;
    if length > FRAME_BYTES {
        return Err(io::Error::new(ErrorKind::InvalidInput, format!("a frame of {length} bytes")));
    }
    frame[..4].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(frame)
}

/// Reader that decodes messages from a stream of bytes. A partial frame is kept when the reader
/// times out.
#[derive(Debug)]
pub struct Reader<R> {
    from: R,
    /// Maximum length of a message, in bytes.
    most: usize,
    buffer: Vec<u8>,
    /// Number of decoded bytes in the buffer.
    used: usize,
}

impl<R: Read> Reader<R> {
    /// Creates a reader that refuses messages of more than `most` bytes.
    pub fn new(from: R, most: usize) -> Reader<R> {
        Reader { from, most, buffer: Vec::new(), used: 0 }
    }

    /// Returns the stream.
    pub fn get_ref(&self) -> &R {
        &self.from
    }

    /// Returns the stream, for a change of its settings.
    pub fn get_mut(&mut self) -> &mut R {
        &mut self.from
    }

    /// Reads and decodes the next message.
    ///
    /// # Errors
    /// Returns `UnexpectedEof` at the end, `WouldBlock` or `TimedOut` at the reader's timeout, and
    /// `InvalidData` for a malformed frame.
    pub fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            if let Some(message) = self.parse()? {
                return Ok(message);
            }
            let had = self.buffer.len();
            self.buffer.resize(had + self.buffer.capacity().clamp(FIRST_PIECE, PIECE), 0);
            let read = self.from.read(&mut self.buffer[had..]);
            self.buffer.truncate(had + read.as_ref().copied().unwrap_or(0));
            match read {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn parse<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        let rest = &self.buffer[self.used..];
        let Some((length, body)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_le_bytes(*length) as usize;
        if length > self.most {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                format!("a frame of {length} bytes"),
            ));
        }
        let Some(body) = body.get(..length) else {
            // Consumed bytes make room for new ones.
            self.buffer.drain(..self.used);
            self.used = 0;
            return Ok(None);
        };
        let message =
            postcard::from_bytes(body).map_err(|e| io::Error::new(ErrorKind::InvalidData, e))?;
        self.used += 4 + length;
        if self.used == self.buffer.len() {
            self.buffer.clear();
            self.buffer.shrink_to(PIECE);
            self.used = 0;
        }
        Ok(Some(message))
    }
}

/// True if the error is a timeout.
pub fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    /// Reader that returns a few bytes at a time, and times out in between.
    struct Slow(Vec<u8>, bool);

    impl Read for Slow {
        fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 {
                return Err(ErrorKind::WouldBlock.into());
            }
            let n = self.0.len().min(3).min(to.len());
            to[..n].copy_from_slice(&self.0[..n]);
            self.0.drain(..n);
            Ok(n)
        }
    }

    #[test]
    fn frames_come_through_a_reader_that_runs_out_of_time() {
        let mut bytes = Vec::new();
        write(&mut bytes, &vec![7u32; 100]).unwrap();
        write(&mut bytes, &Vec::<u32>::new()).unwrap();
        let mut reader = Reader::new(Slow(bytes, false), FRAME_BYTES);
        let mut timeouts = 0;
        let mut next = || loop {
            match reader.receive::<Vec<u32>>() {
                Err(error) if is_timeout(&error) => timeouts += 1,
                other => return other,
            }
        };
        assert_eq!(next().unwrap(), vec![7; 100]);
        assert!(next().unwrap().is_empty());
        assert_eq!(next().unwrap_err().kind(), ErrorKind::UnexpectedEof);
        assert!(timeouts > 10);
    }

    #[test]
    fn a_frame_that_is_too_long_is_refused_before_it_is_read() {
        for (length, most) in [(u32::MAX, FRAME_BYTES), (REPORTS_BYTES as u32 + 1, REPORTS_BYTES)] {
            let bytes = length.to_le_bytes();
            let error = Reader::new(&bytes[..], most).receive::<u32>().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData);
        }
    }
}
