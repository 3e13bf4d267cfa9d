//! Length-prefixed frames for a program's outputs, and an iterator over the outputs. A frame is a
//! length of 32 bits, little-endian, and that number of bytes of postcard. Combine and reduce
//! receive the iterator.

use std::fmt;
use std::io::{self, Read, Write};
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::failure::Failure;

/// Iterator over the outputs of the map function, in the order of the chunks. An item is the output
/// of one chunk, or the combination of consecutive outputs.
///
/// Items are read on demand, so a reduce needs memory for one item and for the data that it keeps.
/// An output that cannot be read ends the program with status 2.
pub struct Parts<T> {
    frames: Frames<Box<dyn Read>>,
    types: PhantomData<fn() -> T>,
}

impl<T> Parts<T> {
    /// Creates an iterator over the outputs in a stream of frames.
    pub(crate) fn new(input: Box<dyn Read>) -> Self {
        Self { frames: Frames::new(input), types: PhantomData }
    }
}

impl<T: DeserializeOwned> Iterator for Parts<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.frames.next().unwrap_or_else(|failure| failure.exit())
    }
}

impl<T> fmt::Debug for Parts<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts").field("next", &self.frames.next).finish_non_exhaustive()
    }
}

/// Writes bytes as one frame: their length, then the bytes.
pub(crate) fn write_frame(out: &mut dyn Write, bytes: &[u8]) -> Result<(), Failure> {
    let len = u32::try_from(bytes.len()).map_err(|_| Failure::TooLong { bytes: bytes.len() })?;
    out.write_all(&len.to_le_bytes())?;
    Ok(out.write_all(bytes)?)
}

/// Encodes a value as the content of a length-prefixed frame.
pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    postcard::to_vec(value).map_err(|error| Failure::Encode(error.to_string()))
}

/// Encodes a value to `out`, without a length prefix.
pub(crate) fn encode_to(value: &impl Serialize, out: &mut dyn Write) -> Result<(), Failure> {
    postcard::serialize_with_flavor(value, Sink(out))
        .map_err(|error| Failure::Encode(error.to_string()))
}

/// Writer for postcard, so that a large value needs no second copy in memory.
struct Sink<'a>(&'a mut dyn Write);

impl postcard::ser_flavors::Flavor for Sink<'_> {
    type Output = ();
    type PushError = io::Error;
    type FinalizeError = io::Error;

    fn try_extend(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn try_push(&mut self, byte: u8) -> io::Result<()> {
        self.0.write_all(&[byte])
    }

    fn finalize(self) -> io::Result<()> {
        Ok(())
    }
}

/// Decodes a value from the content of a length-prefixed frame. The error explains why it is not a
/// `T`.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(format!("{} bytes too many", rest.len())),
        Err(error) => Err(error.to_string()),
    }
}

/// Reader that splits a stream into length-prefixed frames. They are numbered from 0 and read into
/// a buffer that is reused.
pub(crate) struct Frames<R> {
    input: R,
    frame: Vec<u8>,
    next: u64,
}

impl<R: Read> Frames<R> {
    pub(crate) fn new(input: R) -> Self {
        Self { input, frame: Vec::new(), next: 0 }
    }

    /// Returns the value in the next frame, or `None` at the end of the stream. A stream that ends
    /// inside a frame is an error.
    fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Failure> {
        let number = self.next;
        let Some(frame) = self.next_bytes()? else { return Ok(None) };
        decode(frame).map(Some).map_err(|reason| Failure::frame::<T>(number, reason))
    }

    /// Returns the bytes in the next frame, or `None` at the end of the stream. A stream that ends
    /// inside a frame is an error.
    pub(crate) fn next_bytes(&mut self) -> Result<Option<&[u8]>, Failure> {
        let number = self.next;
        let torn = |reason: io::Error| Failure::TornFrame { frame: number, reason };
        let mut len = [0; 4];
        // The stream may end before a frame, but not inside one.
        match self.input.read(&mut len[..1]).map_err(torn)? {
            0 => return Ok(None),
            _ => self.input.read_exact(&mut len[1..]).map_err(torn)?,
        }
        let len = u32::from_le_bytes(len);
        self.frame.clear();
        // The buffer grows as bytes arrive, so that a false length does not allocate memory.
        let read =
            self.input.by_ref().take(len.into()).read_to_end(&mut self.frame).map_err(torn)?;
        if read as u64 != u64::from(len) {
            return Err(torn(io::ErrorKind::UnexpectedEof.into()));
        }
        self.next += 1;
        Ok(Some(&self.frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(len: u32, bytes: &[u8]) -> Vec<u8> {
        [&len.to_le_bytes(), bytes].concat()
    }

    fn read(stream: &[u8]) -> Result<Vec<(u64, String)>, Failure> {
        let mut frames = Frames::new(stream);
        std::iter::from_fn(|| frames.next().transpose()).collect()
    }

    #[test]
    fn frames_are_read_in_order_and_on_demand() {
        let values = [(1u64, "one".to_owned()), (300, String::new())];
        let stream: Vec<u8> = values
            .iter()
            .flat_map(|value| {
                let mut frame = Vec::new();
                write_frame(&mut frame, &encode(value).expect("plain values")).expect("short");
                frame
            })
            .collect();
        assert_eq!(read(&stream).expect("whole frames"), values);
        let parts = Parts::<(u64, String)>::new(Box::new(io::Cursor::new(stream.clone())));
        assert_eq!(parts.collect::<Vec<_>>(), values);

        // A stream that ends inside a frame is reported for that frame.
        for end in 1..stream.len() {
            match read(&stream[..end]) {
                Ok(values) => assert_eq!((values.len(), end), (1, 9)),
                Err(Failure::TornFrame { frame, .. }) => {
                    assert_eq!(frame, u64::from(end > 9), "{end}");
                }
                Err(other) => panic!("{other}"),
            }
        }
    }

    #[test]
    fn a_frame_of_another_type_is_reported_by_number() {
        let good = frame(3, &[1, 1, b'x']);
        for bad in [frame(1, &[1]), frame(4, &[1, 1, b'x', 0]), frame(3, &[1, 1, 0xff])] {
            let failure = read(&[good.clone(), bad].concat()).expect_err("not a pair");
            assert!(matches!(failure, Failure::Frame { frame: 1, .. }), "{failure}");
            assert!(failure.to_string().contains("(u64, alloc::string::String)"), "{failure}");
        }
        let failure = read(&frame(u32::MAX, b"few")).expect_err("a length that lies");
        assert!(matches!(failure, Failure::TornFrame { frame: 0, .. }), "{failure}");
    }
}
