//! Converts an author's functions, such as map and reduce, into a job that a node can run. Each
//! function is turned into one that reads a stream and writes a stream.

use std::fmt;
use std::io::{Cursor, Read, Write};
use std::rc::Rc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::chunk_index::CHUNK;
use crate::failure::Failure;
use crate::input;
use crate::output::print_result;
use crate::parts::{self, Frames, Parts, encode, encode_to, write_frame};
use crate::stdin;
use crate::step::{Fallible, Step};

/// Function for one role of a job, such as map, that reads one stream and writes another.
pub(crate) type RoleFunction = Box<dyn Fn(Box<dyn Read>, &mut dyn Write) -> Result<(), Failure>>;

/// Function that checks whether bytes are a valid output of the map function. Its error explains
/// why they are not.
pub(crate) type Check = fn(&[u8]) -> Result<(), String>;

/// Job defined by the macro [`main!`](crate::main!). It runs as a program or in a
/// [test](crate::testing).
pub struct Job {
    pub(crate) split: Option<RoleFunction>,
    pub(crate) map: RoleFunction,
    pub(crate) combine: Option<RoleFunction>,
    pub(crate) reduce: Option<RoleFunction>,
    /// Function that validates an output of the map function. Present if the outputs are reduced
    /// later.
    pub(crate) check: Option<Check>,
}

impl Job {
    /// Runs all steps of the job in this process: split, map, combine and reduce.
    pub(crate) fn run_all(&self, input: Vec<u8>, out: &mut dyn Write) -> Result<(), Failure> {
        let chunks = self.chunks(input)?;
        let outputs = chunks.into_iter().zip(0..).map(|(chunk, number)| self.output(number, chunk));
        let Some(reduce) = &self.reduce else {
            return outputs.into_iter().try_for_each(|output| Ok(out.write_all(&output?)?));
        };
        let mut outputs = framed(&outputs.collect::<Result<Vec<_>, _>>()?)?;
        if let Some(combine) = &self.combine {
            outputs = framed(&[run(combine, outputs)?])?;
        }
        reduce(Box::new(Cursor::new(outputs)), out)
    }

    /// Splits a whole input into chunks.
    pub(crate) fn chunks(&self, input: Vec<u8>) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(split) = &self.split else { return Ok(vec![input]) };
        let mut frames = Frames::new(Cursor::new(run(split, input)?));
        let mut chunks = Vec::new();
        while let Some(chunk) = frames.next_bytes()? {
            chunks.push(chunk.to_vec());
        }
        Ok(chunks)
    }

    /// Runs the map function on one chunk, and returns the output.
    pub(crate) fn output(&self, number: u32, chunk: Vec<u8>) -> Result<Vec<u8>, Failure> {
        CHUNK.set(Some(number));
        run(&self.map, chunk)
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles = [("split", &self.split), ("combine", &self.combine), ("reduce", &self.reduce)];
        f.debug_set()
            .entry(&"map")
            .entries(roles.iter().filter(|(_, run)| run.is_some()).map(|(role, _)| role))
            .finish()
    }
}

/// Runs one function of a job, such as map, with input and output in memory.
pub(crate) fn run(role: &RoleFunction, input: Vec<u8>) -> Result<Vec<u8>, Failure> {
    let mut out = Vec::new();
    role(Box::new(Cursor::new(input)), &mut out)?;
    Ok(out)
}

/// Joins outputs into one stream, each preceded by its length.
pub(crate) fn framed(outputs: &[Vec<u8>]) -> Result<Vec<u8>, Failure> {
    let mut stream = Vec::new();
    outputs.iter().try_for_each(|output| write_frame(&mut stream, output))?;
    Ok(stream)
}

/// Builder that makes a job from its functions, such as map and reduce. The macro
/// [`main!`](crate::main!) uses it.
pub struct JobBuilder<I, O> {
    map: Fallible<I, O>,
    read: fn(Vec<u8>) -> Result<I, Failure>,
    write: fn(&O, &mut dyn Write) -> Result<(), Failure>,
    split: Option<RoleFunction>,
    combine: Option<RoleFunction>,
    reduce: Option<RoleFunction>,
    check: Option<Check>,
}

impl<I: DeserializeOwned + 'static, O: Serialize + 'static> JobBuilder<I, O> {
    /// Creates a job builder with only a map function. The map reads its chunks as text and prints
    /// its outputs.
    pub fn new(map: Fallible<I, O>) -> Self {
        let write = |output: &O, out: &mut dyn Write| Ok(print_result(output, out)?);
        Self { map, read: from_text, write, split: None, combine: None, reduce: None, check: None }
    }

    /// Adds a function that splits the input into chunks. Its items are encoded with postcard.
    #[must_use]
    pub fn split<W, C>(mut self, split: Fallible<W, C>) -> Self
    where
        I: Serialize,
        W: DeserializeOwned + 'static,
        C: IntoIterator<Item = I> + 'static,
    {
        self.read = |bytes| {
            let expected = std::any::type_name::<I>();
            parts::decode(&bytes).map_err(|reason| Failure::SplitItem { expected, reason })
        };
        self.split = Some(Box::new(move |input, out| {
            let mut chunks = split(from_text(read(input)?)?)?.into_iter();
            chunks.try_for_each(|chunk| write_frame(out, &encode(&chunk)?))
        }));
        self
    }

    /// Adds a function that combines several outputs into one. Unless a reduce follows, the last
    /// combine prints its value.
    #[must_use]
    pub fn combine(mut self, combine: Fallible<Parts<O>, O>) -> Self
    where
        O: DeserializeOwned,
    {
        let combine = Rc::new(combine);
        let last = Rc::clone(&combine);
        self.combine =
            Some(Box::new(move |input, out| encode_to(&combine(Parts::new(input))?, out)));
        self.reduce(Box::new(move |parts| last(parts)))
    }

    /// Adds a function that reduces all outputs of the map function to one result. The outputs are
    /// then encoded with postcard.
    #[must_use]
    pub fn reduce<R: Serialize + 'static>(mut self, reduce: Fallible<Parts<O>, R>) -> Self
    where
        O: DeserializeOwned,
    {
        self.write = encode_to;
        self.check = Some(|bytes| parts::decode::<O>(bytes).map(drop));
        self.reduce =
            Some(Box::new(move |input, out| Ok(print_result(&reduce(Parts::new(input))?, out)?)));
        self
    }

    /// Wraps a function, such as reduce, that takes the outputs of the map function. The signature
    /// gives the compiler the argument type of a closure.
    pub fn step<Given: 'static>(
        &self,
        f: impl Fn(Parts<O>) -> Given + 'static,
    ) -> Step<Parts<O>, Given> {
        Step::new(f)
    }

    /// Builds the job from the added functions.
    #[must_use]
    pub fn build(self) -> Job {
        let Self { map, read: from_bytes, write, split, combine, reduce, check } = self;
        let map = move |input: Box<dyn Read>, out: &mut dyn Write| {
            write(&map(from_bytes(read(input)?)?)?, out)
        };
        Job { split, map: Box::new(map), combine, reduce, check }
    }
}

impl<I, O> fmt::Debug for JobBuilder<I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobBuilder").finish_non_exhaustive()
    }
}

pub(crate) fn read(mut input: impl Read) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::with_capacity(stdin::remaining());
    input.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Decodes the text of a chunk into a value. The crate documentation has the rules.
fn from_text<I: DeserializeOwned>(bytes: Vec<u8>) -> Result<I, Failure> {
    // The value takes the bytes without a copy, so the part for a message is copied before.
    let found = Failure::shown(&bytes);
    let expected = std::any::type_name::<I>();
    input::decode(bytes).map_err(|error| Failure::Chunk {
        expected,
        found,
        reason: error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn the_message_shows_an_unexpected_chunk() {
        let failure = from_text::<Range<u64>>(vec![b'x'; 100]).expect_err("no range");
        let message = failure.to_string();
        assert!(message.contains("chunk 0 is not a core::ops::range::Range<u64>"), "{message}");
        assert!(message.ends_with(&format!("\"{}…\"", "x".repeat(60))), "{message}");
        assert!(failure.hint().contains("Range<u64>"));
    }
}
