//! Rule by which an input is cut into chunks. It also divides one such chunk into parts.

use std::num::NonZeroU64;
use std::ops::Range;

use essaim_jobs::bounds::BLOB_BYTES;
use essaim_jobs::split::{self, Block, Records, TextSplitter};
use serde::{Deserialize, Serialize};

/// Number of parts into which a chunk is divided.
const PARTS: u64 = 16;
/// Maximum length of a heading, in bytes.
const HEADING_BYTES: u64 = 16 << 20;

/// Rule by which an input is cut. A job stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cutting {
    Range,
    Text(Layout),
}

/// Records of a text, and its heading.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub records: Records,
    /// Number of lines or records at the beginning with which each chunk begins.
    pub heading: Option<NonZeroU64>,
}

impl Layout {
    /// Returns a splitter whose first chunk is the heading, if there is one.
    pub fn heading_splitter(&self) -> Option<TextSplitter> {
        let block = Block::Items(self.heading?);
        Some(match &self.records {
            same @ (Records::Items(_) | Records::Table { .. }) => {
                TextSplitter::of(same, block, HEADING_BYTES)
            }
            _ => TextSplitter::of(&Records::lines(), block, HEADING_BYTES),
        })
    }

    fn divide(&self, input: &[u8]) -> Option<Vec<Piece>> {
        let heading = match self.heading_splitter() {
            Some(mut splitter) => {
                let mut cuts = input.chunks(4_096).map(|piece| splitter.push(piece).ok());
                cuts.find(|cuts| cuts.as_ref().is_none_or(|cuts| !cuts.is_empty()))??[0]
            }
            None => 0,
        };
        let (heading, body) = input.split_at(heading as usize);
        let mut block = NonZeroU64::new(body.len() as u64)?;
        // Short records before a long one are cut off only by a smaller block.
        while block.get() > 1 {
            block = NonZeroU64::new(block.get().div_ceil(PARTS))?;
            let mut splitter = TextSplitter::of(&self.records, Block::Bytes(block), BLOB_BYTES);
            let mut ends = splitter.push(body).ok()?;
            ends.extend(splitter.finish());
            if ends.len() > 1 {
                let piece = |(start, end): (&u64, &u64)| Piece {
                    input: [heading, &body[*start as usize..*end as usize]].concat(),
                    bytes: *start..*end,
                };
                return Some([0].iter().chain(&ends).zip(&ends).map(piece).collect());
            }
        }
        None
    }
}

/// Part of a chunk's input.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    /// Input of the part, with the heading.
    pub input: Vec<u8>,
    /// Bytes of a text behind its heading that belong to the part. Empty for a range.
    pub bytes: Range<u64>,
}

impl Cutting {
    /// Divides the input of a chunk into at least two parts. Returns `None` if it is one record.
    pub fn divide(&self, input: &[u8]) -> Option<Vec<Piece>> {
        let Cutting::Text(layout) = self else {
            let range = split::parse_range(str::from_utf8(input).ok()?.trim()).ok()?;
            let len = Some(range.end - range.start).filter(|len| *len > 1)?;
            let ranges = split::split_range(range, NonZeroU64::new(len.div_ceil(PARTS))?).ok()?;
            let piece = |range| Piece { input: split::range_input(&range), bytes: 0..0 };
            return Some(ranges.map(piece).collect());
        };
        layout.divide(input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(cutting: &Cutting, input: &str) -> Option<Vec<String>> {
        let text = |piece: Piece| String::from_utf8(piece.input).unwrap();
        Some(cutting.divide(input.as_bytes())?.into_iter().map(text).collect())
    }

    #[test]
    fn a_table_is_divided_down_to_one_row_and_each_part_has_the_heading() {
        let records = Records::Table { line_end: b'\n' };
        let table = Cutting::Text(Layout { records, heading: NonZeroU64::new(1) });
        let long = format!("\"{}\"\n", "x\n".repeat(500));
        let expected = vec!["id\n1\n".to_owned(), format!("id\n{long}")];
        assert_eq!(parts(&table, &format!("id\n1\n{long}")), Some(expected));
        assert_eq!(parts(&table, &format!("id\n{long}")), None);
    }

    #[test]
    fn a_range_is_divided_down_to_one_integer() {
        assert_eq!(parts(&Cutting::Range, "5..7").unwrap(), ["5..6", "6..7"]);
        assert_eq!(parts(&Cutting::Range, "0..1600").unwrap()[15], "1500..1600");
        assert_eq!(parts(&Cutting::Range, "5..6"), None);
    }
}
