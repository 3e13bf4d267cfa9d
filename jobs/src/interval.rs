//! Sets of numbers, stored compactly as intervals. A million consecutive numbers thus take a few
//! bytes. The intervals are sorted, disjoint, non-adjacent and half-open.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde::ser::{Serialize, SerializeSeq, Serializer};

use crate::bounds;

/// Type of the numbers in an interval set: `u32`, or a newtype around it.
pub trait Element: Copy + Default + Ord + From<u32> + Into<u32> {}

impl<T: Copy + Default + Ord + From<u32> + Into<u32>> Element for T {}

/// Set of numbers, stored as intervals. Ranges are plain numbers; elements have the type `T`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct IntervalSet<T = u32> {
    spans: Vec<Range<u32>>,
    len: u64,
    element: PhantomData<T>,
}

impl<T: Element> IntervalSet<T> {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> IntervalSet<T> {
        IntervalSet::default()
    }

    /// Creates a set that contains only `element`.
    #[must_use]
    pub fn of(element: T) -> IntervalSet<T> {
        let mut set = IntervalSet::new();
        set.add(element);
        set
    }

    /// Returns the number of elements in the set.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// True if the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Returns the intervals that make up the set, in ascending order.
    #[must_use]
    pub fn spans(&self) -> &[Range<u32>] {
        &self.spans
    }

    /// Returns the elements of the set, in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = T> + '_ {
        self.spans.iter().cloned().flatten().map(T::from)
    }

    /// True if `element` is in the set.
    #[must_use]
    pub fn contains(&self, element: T) -> bool {
        let element = element.into();
        let after = self.spans.partition_point(|span| span.start <= element);
        after > 0 && element < self.spans[after - 1].end
    }

    /// Returns the smallest element of the set.
    #[must_use]
    pub fn first(&self) -> Option<T> {
        self.spans.first().map(|span| T::from(span.start))
    }

    /// Returns the largest element plus one, or 0 if the set is empty.
    #[must_use]
    pub fn end(&self) -> u32 {
        self.spans.last().map_or(0, |span| span.end)
    }

    /// Returns the intervals of the set as ranges of elements, in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<T>> + '_ {
        self.spans.iter().map(|span| T::from(span.start)..T::from(span.end))
    }

    /// Adds an element to the set.
    pub fn add(&mut self, element: T) {
        let element = element.into();
        self.insert(element..element.saturating_add(1));
    }

    /// Removes an element from the set.
    pub fn discard(&mut self, element: T) {
        let element = element.into();
        self.remove(element..element.saturating_add(1));
    }

    /// Adds all numbers in `range` to the set.
    pub fn insert(&mut self, range: Range<u32>) {
        if range.start >= range.end {
            return;
        }
        // Most sets are built in ascending order: a new range then follows or extends the last
        // interval.
        match self.spans.last_mut() {
            Some(last) if range.start < last.start => {}
            Some(last) if range.start <= last.end => {
                self.len += u64::from(range.end.saturating_sub(last.end));
                last.end = last.end.max(range.end);
                return;
            }
            _ => {
                self.len += width(&range);
                return self.spans.push(range);
            }
        }
        // All intervals that overlap or touch the new range merge with it.
        let from = self.spans.partition_point(|span| span.end < range.start);
        let to = self.spans.partition_point(|span| span.start <= range.end);
        let mut merged = range;
        for span in &self.spans[from..to] {
            merged.start = merged.start.min(span.start);
            merged.end = merged.end.max(span.end);
            self.len -= width(span);
        }
        self.len += width(&merged);
        if from == to {
            self.spans.insert(from, merged);
        } else {
            self.spans[from] = merged;
            self.spans.drain(from + 1..to);
        }
    }

    /// Removes all numbers in `range` from the set.
    pub fn remove(&mut self, range: Range<u32>) {
        if range.start >= range.end {
            return;
        }
        let from = self.spans.partition_point(|span| span.end <= range.start);
        let to = self.spans.partition_point(|span| span.start < range.end);
        if from >= to {
            return;
        }
        let left = self.spans[from].start..range.start.max(self.spans[from].start);
        let right = range.end.min(self.spans[to - 1].end)..self.spans[to - 1].end;
        self.len -= self.spans[from..to].iter().map(width).sum::<u64>();
        let kept: Vec<_> = [left, right].into_iter().filter(|span| span.start < span.end).collect();
        self.len += kept.iter().map(width).sum::<u64>();
        self.spans.splice(from..to, kept);
    }

    /// Adds all elements of `other` to the set.
    pub fn union(&mut self, other: &IntervalSet<T>) {
        for span in &other.spans {
            self.insert(span.clone());
        }
    }

    /// Returns the elements common to this set and `other`. Intervals of one set that lie between
    /// those of the other cost logarithmic time.
    #[must_use]
    pub fn intersection(&self, other: &IntervalSet<T>) -> IntervalSet<T> {
        let mut out = IntervalSet::new();
        let mut a = self.spans();
        let mut b = other.spans();
        while let (Some(x), Some(y)) = (a.first(), b.first()) {
            out.insert(x.start.max(y.start)..x.end.min(y.end));
            if x.end <= y.end {
                a = ending_after(&a[1..], y.start);
            } else {
                b = ending_after(&b[1..], x.start);
            }
        }
        out
    }

    /// Returns the elements of the set that are not in `other`. Intervals of `other` that lie
    /// between those of this set cost logarithmic time.
    #[must_use]
    pub fn difference(&self, other: &IntervalSet<T>) -> IntervalSet<T> {
        let mut out = IntervalSet::new();
        let mut holes = other.spans();
        for span in &self.spans {
            holes = ending_after(holes, span.start);
            let mut start = span.start;
            for hole in holes.iter().take_while(|hole| hole.start < span.end) {
                out.insert(start..hole.start);
                start = hole.end;
            }
            out.insert(start..span.end);
        }
        out
    }

    /// Removes the `n` smallest elements from the set and returns them. If there are fewer, all are
    /// removed.
    pub fn take_front(&mut self, n: u64) -> IntervalSet<T> {
        let mut out = IntervalSet::new();
        let mut wanted = n;
        for span in &self.spans {
            let taken = width(span).min(wanted) as u32;
            out.insert(span.start..span.start + taken);
            wanted -= u64::from(taken);
            if wanted == 0 {
                break;
            }
        }
        self.remove(0..out.end());
        out
    }

    /// Removes the `n` largest elements from the set and returns them. If there are fewer, all are
    /// removed.
    pub fn take_back(&mut self, n: u64) -> IntervalSet<T> {
        let keep = self.len.saturating_sub(n);
        let front = self.take_front(keep);
        std::mem::replace(self, front)
    }
}

/// Returns the ascending intervals `spans` without those that end at or before `number`. The time is
/// logarithmic in the number of intervals left out (exponential search: Bentley and Yao, 1976).
fn ending_after(spans: &[Range<u32>], number: u32) -> &[Range<u32>] {
    let mut bound = 1;
    while spans.get(bound - 1).is_some_and(|span| span.end <= number) {
        bound *= 2;
    }
    let from = bound / 2;
    let to = spans.len().min(bound - 1);
    &spans[from + spans[from..to].partition_point(|span| span.end <= number)..]
}

fn width(span: &Range<u32>) -> u64 {
    u64::from(span.end - span.start)
}

impl<T: Element> From<Range<u32>> for IntervalSet<T> {
    fn from(range: Range<u32>) -> IntervalSet<T> {
        let mut set = IntervalSet::new();
        set.insert(range);
        set
    }
}

impl<T: Element> FromIterator<T> for IntervalSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> IntervalSet<T> {
        let mut set = IntervalSet::new();
        elements.into_iter().for_each(|element| set.add(element));
        set
    }
}

impl<T> fmt::Debug for IntervalSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.spans).finish()
    }
}

/// Encodes the set of numbers as a list of gaps and interval lengths. The encoded numbers thus stay
/// small.
impl<T> Serialize for IntervalSet<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut seq = serializer.serialize_seq(Some(self.spans.len()))?;
        let mut last = 0;
        for span in &self.spans {
            seq.serialize_element(&(span.start - last, span.end - span.start))?;
            last = span.end;
        }
        seq.end()
    }
}

impl<'de, T: Element> Deserialize<'de> for IntervalSet<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IntervalSet<T>, D::Error> {
        struct Spans<T>(PhantomData<T>);
        impl<'de, T: Element> Visitor<'de> for Spans<T> {
            type Value = IntervalSet<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "at most {} ascending intervals", bounds::INTERVALS)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<IntervalSet<T>, A::Error> {
                let mut set = IntervalSet::new();
                let mut last = 0_u32;
                while let Some((gap, width)) = seq.next_element::<(u32, u32)>()? {
                    let full = set.spans.len() == bounds::INTERVALS;
                    let touches = gap == 0 && !set.spans.is_empty();
                    let start = last.checked_add(gap);
                    let end = start.and_then(|start| start.checked_add(width));
                    let (start, end) = match start.zip(end) {
                        Some(span) if !full && !touches && width > 0 => span,
                        _ => {
                            return Err(A::Error::invalid_value(serde::de::Unexpected::Seq, &self));
                        }
                    };
                    set.spans.push(start..end);
                    set.len += u64::from(width);
                    last = end;
                }
                Ok(set)
            }
        }
        deserializer.deserialize_seq(Spans(PhantomData))
    }
}
