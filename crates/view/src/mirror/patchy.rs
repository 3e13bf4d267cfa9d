//! Copy of a long file that a program changes in place. It gets a piece of the original just before a call needs that, which only
//! a mount can tell. And only the blocks that differ go home.

use std::collections::BTreeSet;
use std::fs::File;
use std::ops::Range;

use essaim_os::file::{AtOffset, data_ranges};
use essaim_os::native::Source;

use super::Result;
use super::originals::Originals;
use crate::changes::{BLOCK_BYTES, EXTENTS};
use crate::wire::{PIECE_BYTES, Piece};

pub(super) struct Patchy {
    /// The copy, open for reading and writing.
    file: File,
    source: Source,
    /// Length up to which the copy stands for the original. The program has cut off the rest.
    kept: u64,
    /// Indices of the pieces that the copy has got.
    filled: BTreeSet<u32>,
}

impl Patchy {
    /// Takes a hollow copy of a source.
    pub(super) fn hollow(file: File, source: Source) -> Patchy {
        Patchy { file, kept: source.attributes.len, source, filled: BTreeSet::new() }
    }

    /// Takes a copy that has got all pieces.
    pub(super) fn filled(file: File, source: Source) -> Patchy {
        let filled = Piece::all(&source.path, source.attributes).map(|piece| piece.index).collect();
        Patchy { filled, ..Patchy::hollow(file, source) }
    }

    /// Returns the space that the pieces of the original take, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.kept.min(self.filled.len() as u64 * u64::from(PIECE_BYTES))
    }

    /// Gives the copy the bytes of the original in a range, before a call that needs them, or that changes its length.
    pub(super) fn fill(&mut self, range: Range<u64>, originals: &Originals) -> Result<()> {
        let about = self.file.metadata()?;
        // No call makes the file longer without another look at it.
        self.kept = self.kept.min(about.len());
        let first = range.start - range.start % u64::from(PIECE_BYTES);
        for at in (first..range.end.min(self.kept)).step_by(PIECE_BYTES as usize) {
            let index = Piece::at(&self.source.path, self.source.attributes, at).index;
            if !self.filled.contains(&index) {
                let len = (self.kept - at).min(PIECE_BYTES.into()) as u32;
                self.file.write_all_at(&originals.read(&self.source, at, len)?, at)?;
                self.file.set_modified(about.modified()?)?;
                self.filled.insert(index);
            }
        }
        Ok(())
    }

    /// Returns the length of the original that stays, and the ranges that differ from it, or that follow it. Each begins at a
    /// block. If the program has made holes, or very many changes, returns `None`, and the copy has all its bytes.
    pub(super) fn difference(
        &mut self,
        originals: &Originals,
    ) -> Result<Option<(u64, Vec<Range<u64>>)>> {
        let len = self.file.metadata()?.len();
        let tail = self.kept.min(len) / BLOCK_BYTES * BLOCK_BYTES;
        if len != self.kept {
            self.fill(tail..len, originals)?;
        }
        let data = data_ranges(&self.file, len);
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut add = |range: Range<u64>| match ranges.last_mut() {
            Some(last) if last.end >= range.start => last.end = last.end.max(range.end),
            _ => ranges.push(range),
        };
        let mut has_holes = false;
        let starts = self.filled.iter().map(|index| u64::from(*index) * u64::from(PIECE_BYTES));
        for at in starts.take_while(|at| *at < self.kept) {
            let old = originals.read(
                &self.source,
                at,
                (self.kept - at).min(PIECE_BYTES.into()) as u32,
            )?;
            let end = at + old.len() as u64;
            has_holes |= !data.iter().any(|range| range.start <= at && end <= range.end);
            let mut new = vec![0; old.len()];
            self.file.read_exact_at(&mut new, at)?;
            let blocks = old.chunks(BLOCK_BYTES as usize).zip(new.chunks(BLOCK_BYTES as usize));
            for (start, (old, new)) in (at..).step_by(BLOCK_BYTES as usize).zip(blocks) {
                if old != new {
                    add(start..start + new.len() as u64);
                }
            }
        }
        for range in data.into_iter().filter(|range| range.end > self.kept) {
            add(range.start.max(tail) / BLOCK_BYTES * BLOCK_BYTES..range.end);
        }
        if has_holes || ranges.len() > EXTENTS {
            return self.fill(0..len, originals).map(|()| None);
        }
        Ok(Some((self.kept, ranges)))
    }
}
