//! Labels of the chunks whose outputs are written, and their use as tags of lines (`--tag`).

use std::io::{self, Write};

use essaim_node::{ChunkLabels, Segment};

/// Labels of the chunks of one segment. Outputs mostly come from the same segment as the last one.
#[derive(Default)]
pub struct Labels(Option<ChunkLabels>);

impl Labels {
    /// Returns the labels for the chunks of a segment.
    pub fn of(&mut self, segment: &Segment) -> &mut ChunkLabels {
        self.0.take_if(|labels| !labels.are_of(segment));
        self.0.get_or_insert_with(|| ChunkLabels::new(segment.clone()))
    }
}

/// Writer that begins each line of one output with a tag and a TAB, like GNU parallel.
pub struct Tagger<'a, W> {
    to: &'a mut W,
    tag: Vec<u8>,
    is_line_start: bool,
}

impl<'a, W: Write> Tagger<'a, W> {
    pub fn new(to: &'a mut W, mut tag: Vec<u8>) -> Tagger<'a, W> {
        tag.push(b'\t');
        Tagger { to, tag, is_line_start: true }
    }
}

impl<W: Write> Write for Tagger<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.is_line_start {
                self.to.write_all(&self.tag)?;
            }
            self.to.write_all(line)?;
            self.is_line_start = line.ends_with(b"\n");
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_tagged_once_however_it_arrives() {
        let output = b"one\n\ntwo\nthree";
        for at in 0..=output.len() {
            let mut written = Vec::new();
            let mut tagger = Tagger::new(&mut written, b"a 1".to_vec());
            tagger.write_all(&output[..at]).unwrap();
            tagger.write_all(&output[at..]).unwrap();
            assert_eq!(written, b"a 1\tone\na 1\t\na 1\ttwo\na 1\tthree");
        }
        let mut written = Vec::new();
        Tagger::new(&mut written, Vec::new()).write_all(b"").unwrap();
        assert!(written.is_empty());
    }
}
