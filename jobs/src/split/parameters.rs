//! Parameters on the command line, as in GNU parallel: `::: a b :::: FILE`.

use super::{SplitError, check_count};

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

/// Lists of parameters, from which the inputs of chunks are combined. There is one combination for
/// every choice of one row from each list. The last list varies fastest, as in GNU parallel.
#[derive(Debug, Clone)]
pub struct Parameters {
    /// Lists of rows. Lists that are linked on the command line are one list here.
    lists: Vec<Rows>,
    /// Maximum number of combinations per chunk, at least 1.
    per_chunk: u64,
    /// Number of lists on the command line.
    count: usize,
    /// Number of the first list with a TAB in a value, counted from 1.
    list_with_tab: Option<usize>,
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
        let per_chunk = per_chunk.max(1);
        Parameters { lists: Vec::new(), per_chunk, count: 0, list_with_tab: None }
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
        self.count += 1;
        if list.count() == 0 {
            return Err(SplitError::EmptyList { list: self.count });
        }
        if list.has_tab {
            self.list_with_tab.get_or_insert(self.count);
        }
        match self.lists.last_mut() {
            Some(before) if is_linked => {
                let mut both = Rows { columns: before.columns + list.columns, ..Rows::default() };
                for nth in 0..before.count().min(list.count()) {
                    both.push(&[before.row(nth), list.row(nth)]);
                }
                *before = both;
            }
            _ => self.lists.push(list),
        }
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
        let columns: usize = self.lists.iter().map(|list| list.columns).sum();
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
        if let Some(list) = self.list_with_tab
            && self.values_per_chunk() > 1
        {
            return Err(SplitError::TabInValue { list });
        }
        let all = self.combinations();
        let per_chunk = self.per_chunk;
        let chunks = check_count(all.div_ceil(per_chunk))?;
        Ok((0..chunks).map(move |chunk| {
            let begin = u64::from(chunk) * per_chunk;
            let end = all.min(begin.saturating_add(per_chunk));
            let rows: Vec<Vec<u8>> = (begin..end).map(|number| self.combination(number)).collect();
            rows.join(&b'\t')
        }))
    }

    /// Returns the number of combinations. It is `u64::MAX` if the number is larger than 64 bits.
    fn combinations(&self) -> u64 {
        let one = u64::from(!self.lists.is_empty());
        self.lists.iter().fold(one, |all, list| all.saturating_mul(list.count() as u64))
    }

    /// Returns combination number `number`. The number is read in a mixed radix whose digits select
    /// the rows.
    fn combination(&self, mut number: u64) -> Vec<u8> {
        let mut chosen: Vec<&[u8]> = Vec::with_capacity(self.lists.len());
        for rows in self.lists.iter().rev() {
            chosen.push(rows.row((number % rows.count() as u64) as usize));
            number /= rows.count() as u64;
        }
        chosen.reverse();
        chosen.join(&b'\t')
    }
}
