//! Rule for linking and combining lists of values, as in GNU parallel.
//!
//! Linked lists form a *group*, whose rows have one value of each list. There is one combination for
//! every choice of one row from each group. The last group varies fastest.

/// Way in which lists are linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Linking {
    /// A list that is marked (`:::+`) is linked to the one before it. The shortest list ends a group.
    Marked,
    /// All lists are linked (`--link`). Shorter lists begin again until the longest has ended.
    All,
}

impl Linking {
    /// Divides lists into groups. The flag of a list is true if it is marked as linked.
    pub(super) fn groups<L>(self, lists: impl IntoIterator<Item = (L, bool)>) -> Vec<Vec<L>> {
        let mut groups: Vec<Vec<L>> = Vec::new();
        for (list, is_marked) in lists {
            match groups.last_mut() {
                Some(group) if is_marked || self == Linking::All => group.push(list),
                _ => groups.push(vec![list]),
            }
        }
        groups
    }
}

/// Iterator over the combinations of some lists, each with one value per list. It reads the first
/// group only as far as it needs to, so that may be endless. An empty group counts as one empty
/// value, unless all are empty.
#[derive(Debug)]
pub struct Combinations<L, V> {
    first: Linked<L, V>,
    later: Vec<Stored<V>>,
    /// Row of the first group that has further combinations.
    start: Option<Vec<V>>,
    /// True if an empty value has to stand in for the first group, should that end now.
    needs_stand_in: bool,
}

impl<L, V, E> Combinations<L, V>
where
    L: Iterator<Item = Result<V, E>>,
    V: Clone + Default,
{
    /// Reads all groups except the first. The flag of a list is true if it is marked as linked.
    ///
    /// # Errors
    /// Returns the first error in these groups.
    pub fn new(lists: impl IntoIterator<Item = (L, bool)>, linking: Linking) -> Result<Self, E> {
        let mut groups = linking.groups(lists).into_iter();
        let first = Linked::new(groups.next().unwrap_or_default(), linking);
        let later = groups.map(|lists| Stored::read(Linked::new(lists, linking)));
        let later = later.collect::<Result<Vec<_>, E>>()?;
        let needs_stand_in = later.iter().any(|group| !group.values.is_empty());
        Ok(Combinations { first, later, start: None, needs_stand_in })
    }

    fn next_start(&mut self) -> Result<Option<Vec<V>>, E> {
        if self.start.is_some() {
            return Ok(self.start.take());
        }
        let stand_in = std::mem::take(&mut self.needs_stand_in).then(|| vec![V::default()]);
        Ok(self.first.next_row()?.or(stand_in))
    }

    /// Adds the current rows of the later groups to a row of the first, and moves on.
    fn complete(&mut self, mut row: Vec<V>) -> Vec<V> {
        let start_len = row.len();
        for group in &self.later {
            group.add_row_to(&mut row);
        }
        if self.later.iter_mut().rev().any(Stored::advance) {
            self.start = Some(row[..start_len].to_vec());
        }
        row
    }
}

impl<L, V, E> Iterator for Combinations<L, V>
where
    L: Iterator<Item = Result<V, E>>,
    V: Clone + Default,
{
    type Item = Result<Vec<V>, E>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_start().transpose()?.map(|start| self.complete(start)))
    }
}

/// Group whose lists are read side by side.
#[derive(Debug)]
struct Linked<L, V> {
    /// Lists of the group; empty after its end.
    lists: Vec<L>,
    /// Values of each list so far, if shorter lists begin again.
    earlier: Option<Vec<Vec<V>>>,
    /// Number of the rows so far.
    count: usize,
}

impl<L, V, E> Linked<L, V>
where
    L: Iterator<Item = Result<V, E>>,
    V: Clone + Default,
{
    fn new(lists: Vec<L>, linking: Linking) -> Self {
        let wraps = linking == Linking::All && lists.len() > 1;
        Linked { earlier: wraps.then(|| vec![Vec::new(); lists.len()]), lists, count: 0 }
    }

    fn next_row(&mut self) -> Result<Option<Vec<V>>, E> {
        let values = self.lists.iter_mut().map(|list| list.next().transpose());
        let values = values.collect::<Result<Vec<Option<V>>, E>>()?;
        let wrapped = |(value, earlier): (Option<V>, &mut Vec<V>)| {
            earlier.extend(value);
            earlier.get(self.count % earlier.len().max(1)).cloned().unwrap_or_default()
        };
        let row = match &mut self.earlier {
            _ if values.iter().all(Option::is_none) => None,
            Some(earlier) => Some(values.into_iter().zip(earlier).map(wrapped).collect()),
            None => values.into_iter().collect(),
        };
        self.count += 1;
        if row.is_none() {
            self.lists.clear();
        }
        Ok(row)
    }
}

/// Group that has been read to its end.
#[derive(Debug)]
struct Stored<V> {
    /// All rows, one after another.
    values: Vec<V>,
    /// Number of values per row.
    width: usize,
    /// Offset of the current row in `values`.
    at: usize,
}

impl<V: Clone + Default> Stored<V> {
    fn read<E>(mut group: Linked<impl Iterator<Item = Result<V, E>>, V>) -> Result<Self, E> {
        let width = group.lists.len();
        let mut values = Vec::new();
        while let Some(row) = group.next_row()? {
            values.extend(row);
        }
        Ok(Stored { values, width, at: 0 })
    }

    fn add_row_to(&self, row: &mut Vec<V>) {
        match self.values.get(self.at..self.at + self.width) {
            Some(values) => row.extend_from_slice(values),
            None => row.push(V::default()),
        }
    }

    /// Moves to the next row. Returns false if the group begins again instead.
    fn advance(&mut self) -> bool {
        self.at += self.width;
        if self.at >= self.values.len() {
            self.at = 0;
        }
        self.at > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the combinations of lists of letters. A list that begins with `+` is marked.
    fn combined(lists: &[&str], linking: Linking) -> String {
        let lists = lists.iter().map(|list| {
            let letters = list.trim_start_matches('+').chars();
            (letters.map(|letter| Ok::<_, ()>(letter.to_string())), list.starts_with('+'))
        });
        let rows = Combinations::new(lists, linking).unwrap().map(|row| row.unwrap().join("."));
        rows.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn lists_are_linked_and_combined() {
        let cases: [(&[&str], Linking, &str); 8] = [
            (&["ab", "1", "xy"], Linking::Marked, "a.1.x a.1.y b.1.x b.1.y"),
            (&["ab", "123", "+xy"], Linking::Marked, "a.1.x a.2.y b.1.x b.2.y"),
            (&["", "12"], Linking::Marked, ".1 .2"),
            (&["ab", "", "+1"], Linking::Marked, "a. b."),
            (&["", ""], Linking::Marked, ""),
            (&[], Linking::Marked, ""),
            (&["abc", "12"], Linking::All, "a.1 b.2 c.1"),
            (&["", "12"], Linking::All, ".1 .2"),
        ];
        for (lists, linking, expected) in cases {
            assert_eq!(combined(lists, linking), expected, "{lists:?}");
        }
    }

    #[test]
    fn the_first_list_is_read_only_as_far_as_needed() {
        let lists = [(vec![Ok(1), Err("too far")], false), (vec![Ok(7), Ok(8)], false)];
        let lists = lists.map(|(list, is_marked)| (list.into_iter(), is_marked));
        let rows = Combinations::new(lists, Linking::Marked).unwrap();
        assert_eq!(Vec::from_iter(rows), [Ok(vec![1, 7]), Ok(vec![1, 8]), Err("too far")]);
    }
}
