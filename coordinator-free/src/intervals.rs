//! Additional operations on interval sets ([`IntervalSet`]). All of them are linear in the number
//! of intervals, whatever a peer sends.

use std::ops::Range;

use essaim_jobs::IntervalSet;
use essaim_jobs::interval::Element;

/// Returns the union of `sets`.
pub(crate) fn union<'a, T: Element + 'a>(
    sets: impl IntoIterator<Item = &'a IntervalSet<T>>,
) -> IntervalSet<T> {
    collect(sets.into_iter().flat_map(IntervalSet::spans).cloned().collect())
}

/// True if `a` and `b` have an element in common.
pub(crate) fn meet<T: Element>(a: &IntervalSet<T>, b: &IntervalSet<T>) -> bool {
    let (few, many) = if a.spans().len() < b.spans().len() { (a, b) } else { (b, a) };
    few.spans().iter().any(|span| {
        let at = many.spans().partition_point(|other| other.end <= span.start);
        many.spans().get(at).is_some_and(|other| other.start < span.end)
    })
}

/// Returns the first intervals of `set`, at most `limit` of them.
pub(crate) fn first_spans<T: Element>(set: &IntervalSet<T>, limit: usize) -> IntervalSet<T> {
    collect(set.spans().iter().take(limit).cloned().collect())
}

/// Returns the last intervals of `set`, at most `limit` of them.
pub(crate) fn last_spans<T: Element>(set: &IntervalSet<T>, limit: usize) -> IntervalSet<T> {
    let from = set.spans().len().saturating_sub(limit);
    collect(set.spans()[from..].to_vec())
}

/// Removes `elements` from `set`. Cheap if one of them has few intervals.
pub(crate) fn subtract<T: Element>(set: &mut IntervalSet<T>, elements: &IntervalSet<T>) {
    if elements.spans().len() <= 8 {
        elements.spans().iter().for_each(|span| set.remove(span.clone()));
    } else {
        *set = set.difference(elements);
    }
}

/// Returns the union of the intervals in `spans`.
pub(crate) fn collect<T: Element>(mut spans: Vec<Range<u32>>) -> IntervalSet<T> {
    // A stable sort is linear in runs that are sorted, as these are.
    spans.sort_by_key(|span| span.start);
    let mut out = IntervalSet::new();
    // Ascending, so that each is appended to the end.
    for span in spans {
        out.insert(span);
    }
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn slow(set: &IntervalSet) -> BTreeSet<u32> {
        set.iter().collect()
    }

    fn sets() -> impl Strategy<Value = (IntervalSet, IntervalSet)> {
        let set = || proptest::collection::vec((0_u32..60, 0_u32..9), 0..12);
        (set(), set()).prop_map(|(a, b)| {
            let build = |spans: Vec<(u32, u32)>| {
                collect(spans.into_iter().map(|(start, width)| start..start + width).collect())
            };
            (build(a), build(b))
        })
    }

    proptest! {
        #[test]
        fn sets_agree_with_element_by_element_operations((a, b) in sets()) {
            let (x, y) = (slow(&a), slow(&b));
            let mut rest = a.clone();
            subtract(&mut rest, &b);
            prop_assert_eq!(slow(&rest), &x - &y);
            prop_assert_eq!(slow(&union([&a, &b])), &x | &y);
            prop_assert_eq!(meet(&a, &b), !(&x & &y).is_empty());
        }
    }
}
