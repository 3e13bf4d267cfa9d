//! Bit set of the numbered pieces of a blob. Messages carry interval sets instead.

use essaim_jobs::IntervalSet;

/// Maximum number of pieces among which one is chosen. The choice then takes no longer for a large
/// blob, and its pieces are read and written nearly in order.
pub(super) const CHOICE: usize = 256;

/// A set of pieces of one blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PieceSet {
    words: Vec<u64>,
    len: u32,
}

impl PieceSet {
    /// Creates an empty set for a blob divided into `pieces` pieces.
    pub(super) fn none(pieces: u32) -> PieceSet {
        PieceSet { words: vec![0; pieces.div_ceil(64) as usize], len: 0 }
    }

    pub(super) fn len(&self) -> u32 {
        self.len
    }

    pub(super) fn contains(&self, piece: u32) -> bool {
        self.words[piece as usize / 64] >> (piece % 64) & 1 == 1
    }

    /// Adds a piece to the set. Returns true if the piece is new.
    pub(super) fn insert(&mut self, piece: u32) -> bool {
        let new = !self.contains(piece);
        self.words[piece as usize / 64] |= 1 << (piece % 64);
        self.len += u32::from(new);
        new
    }

    pub(super) fn remove(&mut self, piece: u32) {
        self.len -= u32::from(self.contains(piece));
        self.words[piece as usize / 64] &= !(1 << (piece % 64));
    }

    /// Iterates over the pieces in the set in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        ones(self.words.iter().copied())
    }

    /// Iterates over the pieces that are in this set but not in `other`, in ascending order.
    pub(super) fn without<'a>(&'a self, other: &'a PieceSet) -> impl Iterator<Item = u32> + 'a {
        ones(self.words.iter().zip(&other.words).map(|(a, b)| a & !b))
    }

    /// True if `other` contains every piece in this set.
    pub(super) fn is_within(&self, other: &PieceSet) -> bool {
        self.without(other).next().is_none()
    }

    pub(super) fn add(&mut self, other: &PieceSet) {
        for (word, more) in self.words.iter_mut().zip(&other.words) {
            *word |= more;
        }
        self.len = self.words.iter().map(|word| word.count_ones()).sum();
    }

    pub(super) fn intervals(&self) -> IntervalSet {
        self.iter().collect()
    }
}

fn ones(words: impl Iterator<Item = u64>) -> impl Iterator<Item = u32> {
    words.enumerate().flat_map(|(at, word)| {
        let next = |left: &u64| Some(left & (left - 1)).filter(|left| *left != 0);
        let first = Some(word).filter(|word| *word != 0);
        std::iter::successors(first, next).map(move |left| at as u32 * 64 + left.trailing_zeros())
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bits_are_a_set(steps in prop::collection::vec((any::<bool>(), 0_u32..200), 0..200), others: [u32; 9]) {
            let (mut bits, mut set) = (PieceSet::none(200), BTreeSet::new());
            for (put, piece) in steps {
                if put {
                    prop_assert_eq!(bits.insert(piece), set.insert(piece));
                } else {
                    bits.remove(piece);
                    set.remove(&piece);
                }
            }
            let (mut other, others) = (PieceSet::none(200), others.iter().map(|n| n % 200).collect::<BTreeSet<_>>());
            others.iter().for_each(|piece| { other.insert(*piece); });
            prop_assert_eq!(bits.len() as usize, set.len());
            prop_assert!(bits.iter().eq(set.iter().copied()));
            prop_assert!(bits.without(&other).eq(set.difference(&others).copied()));
            bits.add(&other);
            prop_assert!(bits.iter().eq(set.union(&others).copied()));
            prop_assert_eq!(bits.len() as usize, set.union(&others).count());
        }
    }
}
