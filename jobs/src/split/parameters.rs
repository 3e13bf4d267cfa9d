//! Parameters on the command line, as in GNU parallel: `::: a b :::: FILE`.

use std::convert::Infallible;

use super::{Combinations, Linking, SplitError, check_count};

/// List of parameters on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct List<V> {
    /// Source of the values in the list.
    pub source: Source<V>,
    /// True if the list is linked to the list before it: the first values of both belong together,
    /// and so on.
    pub is_linked: bool,
}

/// Source of the values in one list of parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source<V> {
    /// Parameter values from the command line.
    Values(Vec<V>),
    /// File that lists parameter values, one per line.
    File(V),
}

/// Separator that begins a list of parameters.
#[derive(Debug, Clone, Copy)]
struct Separator {
    /// True if files with values follow, and not the values themselves.
    is_for_files: bool,
    is_linked: bool,
}

impl Separator {
    fn parse(word: &[u8]) -> Option<Separator> {
        let (is_for_files, is_linked) = match word {
            b":::" => (false, false),
            b":::+" => (false, true),
            b"::::" => (true, false),
            b"::::+" => (true, true),
            _ => return None,
        };
        Some(Separator { is_for_files, is_linked })
    }
}

/// True if a word of the command line begins a list of parameters.
#[must_use]
pub fn begins_list(word: &[u8]) -> bool {
    Separator::parse(word).is_some()
}

/// Divides the words of a command line into lists of parameters. The words begin with the first
/// separator, such as `:::`. After `::::` and `::::+`, each file is a list.
///
/// # Errors
/// Returns [`SplitError::EmptyList`] if nothing follows a separator.
pub fn parameter_lists<V: AsRef<[u8]>>(
    words: impl IntoIterator<Item = V>,
) -> Result<Vec<List<V>>, SplitError> {
    let mut lists: Vec<List<V>> = Vec::new();
    let mut separator = Separator { is_for_files: false, is_linked: false };
    // True if a word has followed the last separator.
    let mut has_some = true;
    for word in words {
        if let Some(next) = Separator::parse(word.as_ref()) {
            if !has_some {
                return Err(SplitError::EmptyList { list: lists.len() + 1 });
            }
            separator = next;
            has_some = false;
            continue;
        }
        let Separator { is_for_files, is_linked } = separator;
        match lists.last_mut() {
            _ if is_for_files => lists.push(List { source: Source::File(word), is_linked }),
            Some(List { source: Source::Values(values), .. }) if has_some => values.push(word),
            _ => lists.push(List { source: Source::Values(vec![word]), is_linked }),
        }
        has_some = true;
    }
    if has_some { Ok(lists) } else { Err(SplitError::EmptyList { list: lists.len() + 1 }) }
}

/// Lists of parameters, whose [`Combinations`] are the inputs of chunks.
#[derive(Debug, Clone)]
pub struct Parameters {
    /// Lists of rows. The flag is true if a list is linked to the one before it.
    lists: Vec<(Rows, bool)>,
    /// Maximum number of combinations per chunk, at least 1.
    per_chunk: u64,
}

/// List of rows. A row consists of one or more values, joined by TABs.
#[derive(Debug, Clone, Default)]
pub struct Rows {
    /// All rows, one after another.
    text: Vec<u8>,
    /// End offset of each row in `text`.
    ends: Vec<usize>,
    /// Number of values in the longest row.
    columns: usize,
    /// True if a value contains a TAB.
    has_tab: bool,
}

impl Rows {
    /// Appends a row.
    pub fn push(&mut self, values: &[impl AsRef<[u8]>]) {
        for (nth, value) in values.iter().map(AsRef::as_ref).enumerate() {
            self.has_tab |= value.contains(&b'\t');
            self.text.extend((nth > 0).then_some(b'\t'));
            self.text.extend_from_slice(value);
        }
        self.ends.push(self.text.len());
        self.columns = self.columns.max(values.len());
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// Returns the number of values in the longest row.
    #[must_use]
    pub fn columns(&self) -> usize {
        self.columns
    }

    /// Returns the values of each row. They contain no TAB, unless all rows have only one.
    pub fn values(&self) -> impl Iterator<Item = impl Iterator<Item = &[u8]>> {
        (0..self.count()).map(|nth| self.row(nth).splitn(self.columns, |byte| *byte == b'\t'))
    }

    fn row(&self, nth: usize) -> &[u8] {
        &self.text[nth.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[nth]]
    }
}

impl Parameters {
    /// Creates an empty collection of lists. Each chunk gets `per_chunk` combinations, and the last
    /// chunk the rest.
    #[must_use]
    pub fn new(per_chunk: u64) -> Parameters {
        Parameters { lists: Vec::new(), per_chunk: per_chunk.max(1) }
    }

    /// Adds a list. `split` divides each entry of the list into the values of a row.
    ///
    /// The rows of a linked list continue the rows of the list before it. The shorter list
    /// determines the number of rows.
    ///
    /// # Errors
    /// Returns [`SplitError::EmptyList`] if there are no entries.
    pub fn add<V: AsRef<[u8]>>(
        &mut self,
        entries: &[V],
        is_linked: bool,
        split: impl Fn(&[u8]) -> Vec<&[u8]>,
    ) -> Result<(), SplitError> {
        let mut rows = Rows::default();
        entries.iter().for_each(|entry| rows.push(&split(entry.as_ref())));
        self.add_rows(rows, is_linked)
    }

    /// Adds a list whose entries are divided already. Otherwise works as [`Parameters::add`] does.
    ///
    /// # Errors
    /// Returns [`SplitError::EmptyList`] if there are no rows.
    pub fn add_rows(&mut self, list: Rows, is_linked: bool) -> Result<(), SplitError> {
        if list.count() == 0 {
            return Err(SplitError::EmptyList { list: self.lists.len() + 1 });
        }
        self.lists.push((list, is_linked));
        Ok(())
    }

    /// Returns the maximum number of combinations per chunk.
    #[must_use]
    pub fn per_chunk(&self) -> u64 {
        self.per_chunk
    }

    /// Returns the maximum number of values per chunk.
    #[must_use]
    pub fn values_per_chunk(&self) -> usize {
        let columns: usize = self.lists.iter().map(|(list, _)| list.columns).sum();
        let combinations = self.per_chunk.min(self.combinations());
        columns.saturating_mul(usize::try_from(combinations).unwrap_or(usize::MAX))
    }

    /// Returns the inputs of all chunks. An input consists of the chunk's values, joined by TABs.
    /// No newline follows. Without lists there are no chunks.
    ///
    /// # Errors
    /// Returns [`SplitError::TabInValue`] (only with several values per chunk), or
    /// [`SplitError::TooManyChunks`].
    pub fn inputs(&self) -> Result<impl ExactSizeIterator<Item = Vec<u8>>, SplitError> {
        if let Some(nth) = self.lists.iter().position(|(list, _)| list.has_tab)
            && self.values_per_chunk() > 1
        {
            return Err(SplitError::TabInValue { list: nth + 1 });
        }
        let chunks = check_count(self.combinations().div_ceil(self.per_chunk))?;
        let per_chunk = usize::try_from(self.per_chunk).unwrap_or(usize::MAX);
        let lists = self.lists.iter().map(|(list, is_linked)| {
            ((0..list.count()).map(move |nth| Ok::<_, Infallible>(list.row(nth))), *is_linked)
        });
        let Ok(mut combinations) = Combinations::new(lists, Linking::Marked);
        Ok((0..chunks).map(move |_| {
            let taken = combinations.by_ref().take(per_chunk);
            let rows: Vec<&[u8]> = taken.flat_map(|Ok(rows)| rows).collect();
            rows.join(&b'\t')
        }))
    }

    /// Returns the number of combinations. It is `u64::MAX` if the number is larger than 64 bits.
    fn combinations(&self) -> u64 {
        let counts = self.lists.iter().map(|(list, is_linked)| (list.count() as u64, *is_linked));
        let groups = Linking::Marked.groups(counts).into_iter();
        groups
            .filter_map(|counts| counts.into_iter().min())
            .reduce(u64::saturating_mul)
            .unwrap_or(0)
    }
}
