//! Picture of a job's result that grows with its chunks. A program offers it by a line on standard error, such as
//! `preview: 640x8+0+120 of 640x360`: its output ends with the pixels of this rectangle (docs/programs.md).

use std::io;
use std::ops::Range;

use data_encoding::BASE64;
use essaim_jobs::{IntervalSet, JobId};
use essaim_store::{Outputs, PeopleFiles, SealedOutput};

/// Number of chunks without a part of a picture, after which a job counts as one without a preview.
const PATIENCE: u64 = 4_096;
/// Name of the file with the identifier of a job, and its [`Preview::bytes`] in Base64.
const FILE: &str = "preview";

/// Part of a picture, in pixels.
#[derive(Debug, PartialEq, Eq)]
struct Tile {
    size: [u64; 2],
    at: [u64; 2],
    whole: [u64; 2],
}

impl Tile {
    fn parse(line: &str) -> Option<Tile> {
        let (part, whole) = line.strip_prefix("preview: ")?.trim().split_once(" of ")?;
        let (size, at) = part.split_once('+')?;
        let pair = |text: &str, sign| {
            let (x, y) = text.split_once(sign)?;
            Some([x.parse::<u16>().ok()?.into(), y.parse::<u16>().ok()?.into()])
        };
        let tile = Tile { size: pair(size, 'x')?, at: pair(at, '+')?, whole: pair(whole, 'x')? };
        (0..2)
            .all(|axis| tile.size[axis] > 0 && tile.at[axis] + tile.size[axis] <= tile.whole[axis])
            .then_some(tile)
    }
}

/// Preview of one job.
#[derive(Clone)]
pub struct Preview {
    pub job: JobId,
    /// Maximum width and height, in pixels. A larger picture is thinned out.
    side: u64,
    /// Chunks whose outputs have been looked at.
    pub seen: IntervalSet,
    /// Size of the whole picture, by the first chunk that has named one.
    whole: Option<[u64; 2]>,
    /// Width and height of the preview, in two bytes each (big-endian), and its pixels in RGBA. Empty if there is none.
    pub bytes: Vec<u8>,
}

impl Preview {
    pub fn new(job: JobId, side: u64) -> Preview {
        Preview { job, side, seen: IntervalSet::new(), whole: None, bytes: Vec::new() }
    }

    /// Replaces the saved preview, unless this one is empty. Blocks.
    pub fn write(&self, files: &PeopleFiles) -> io::Result<()> {
        if self.bytes.is_empty() {
            return Ok(());
        }
        files.write(FILE, &(self.job.to_string(), BASE64.encode(&self.bytes)))
    }

    /// Returns the bytes of the saved preview, if it is that of `job`. Blocks.
    pub fn saved_bytes(files: &PeopleFiles, job: JobId) -> Option<Vec<u8>> {
        let (its, bytes): (String, String) = files.read(FILE).ok()?;
        if its != job.to_string() {
            return None;
        }
        BASE64.decode(bytes.as_bytes()).ok()
    }

    /// Returns the width and the height in pixels, which are 0 if there is no picture.
    pub fn size(&self) -> [usize; 2] {
        let Some(&[a, b, c, d]) = self.bytes.first_chunk() else { return [0, 0] };
        [[a, b], [c, d]].map(|side| u16::from_be_bytes(side).into())
    }

    /// Returns the rows of pixels, from the top.
    pub fn rows(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.bytes.get(4..).unwrap_or_default().chunks_exact(4 * self.size()[0].max(1))
    }

    /// True if so many chunks have offered no picture that further ones are not read.
    pub fn is_hopeless(&self) -> bool {
        self.bytes.is_empty() && self.seen.len() >= PATIENCE
    }

    /// Draws a sealed chunk, and returns the columns and the rows of each of its parts. Blocks.
    pub fn add(&mut self, outputs: &Outputs, chunk: u32) -> Vec<[Range<u64>; 2]> {
        if self.is_hopeless() {
            return Vec::new();
        }
        self.seen.add(chunk);
        let parts = outputs.get(chunk).and_then(|output| outputs.standing_for(chunk, output).ok());
        parts.iter().flatten().filter_map(|part| self.draw(part)).collect()
    }

    /// Draws the output of a chunk, if that offers a part of the same picture. Blocks.
    fn draw(&mut self, output: &SealedOutput) -> Option<[Range<u64>; 2]> {
        let Tile { size, at, whole } = output.stderr().lines().rev().find_map(Tile::parse)?;
        let printed = output.printed().ok()?;
        let row_bytes = 3 * size[0];
        let start = printed.len().checked_sub(row_bytes * size[1])?;
        if *self.whole.get_or_insert(whole) != whole {
            return None;
        }
        let step = whole[0].max(whole[1]).div_ceil(self.side);
        let [width, height] = whole.map(|side| side.div_ceil(step));
        self.bytes.resize(4 + 4 * (width * height) as usize, 0);
        self.bytes[..4].copy_from_slice(
            [width, height].map(|side| (side as u16).to_be_bytes()).as_flattened(),
        );
        let shown = |axis: usize| at[axis].div_ceil(step)..(at[axis] + size[axis]).div_ceil(step);
        for y in shown(1) {
            let row =
                printed.read(start + (y * step - at[1]) * row_bytes, row_bytes as usize).ok()?;
            for x in shown(0) {
                let &[red, green, blue] = row.as_chunks().0.get((x * step - at[0]) as usize)?;
                self.bytes[4 + 4 * (y * width + x) as usize..][..4].copy_from_slice(&[
                    red,
                    green,
                    blue,
                    u8::MAX,
                ]);
            }
        }
        Some([shown(0), shown(1)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rectangle_within_its_picture_is_a_tile() {
        let tile = |text: &str| Tile::parse(&format!("preview: {text}"));
        assert_eq!(tile("6x2+1+3 of 7x5"), Some(Tile { size: [6, 2], at: [1, 3], whole: [7, 5] }));
        for wrong in [
            "6x2+2+3 of 7x5",
            "6x2+1+4 of 7x5",
            "0x0+0+0 of 0x0",
            "1x1+0+0 of 99999x1",
            "1x1 of 1x1",
            "",
        ] {
            assert_eq!(tile(wrong), None, "{wrong}");
        }
    }
}
