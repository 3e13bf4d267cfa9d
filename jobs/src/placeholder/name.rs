//! Braces that may have the name of a column, such as `{city}` or `{file/.}`.

/// Endings that select a part of a value, with the longer ones first.
const ENDINGS: [&str; 4] = ["/.", "//", "/", "."];

/// Braces with some text, and no other brace, between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Braces<'a> {
    /// Offset of the opening brace in the text.
    pub at: usize,
    /// The braces with all between them, such as `{file/.}`.
    pub text: &'a str,
    /// Text between the braces without its ending, such as `file`.
    pub name: &'a str,
}

/// Columns that some [`Braces`] name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Named<'a> {
    /// One column, counted from 1, and the ending that selects a part of its value.
    Column(usize, &'a str),
    /// Several columns, of which these are the first two.
    Several(usize, usize),
    /// No column, although the braces have a word: it may be misspelt.
    Unknown,
    /// No column, and the braces have no word, as in `{"a": 1}`.
    Nothing,
}

impl<'a> Braces<'a> {
    /// Returns all such braces in a text.
    pub fn all_in(text: &'a str) -> impl Iterator<Item = Braces<'a>> {
        text.match_indices('{').filter_map(move |(at, _)| {
            let rest = &text[at + 1..];
            let inner = &rest[..rest.find(['{', '}'])?];
            if inner.is_empty() || !rest[inner.len()..].starts_with('}') {
                return None;
            }
            let mut names = ENDINGS.iter().filter_map(|ending| inner.strip_suffix(ending));
            let name = names.find(|name| !name.is_empty()).unwrap_or(inner);
            Some(Braces { at, text: &text[at..at + inner.len() + 2], name })
        })
    }

    /// Looks the braces up among the names of all columns. `{No.}` means a column `No.` if there is
    /// one, and else a part of the column `No`.
    #[must_use]
    pub fn among(&self, columns: &[impl AsRef<[u8]>]) -> Named<'a> {
        let inner = &self.text[1..self.text.len() - 1];
        for name in [inner, self.name] {
            let mut numbers =
                (1..).zip(columns).filter(|(_, column)| column.as_ref() == name.as_bytes());
            match (numbers.next(), numbers.next()) {
                (Some((first, _)), Some((second, _))) => return Named::Several(first, second),
                (Some((number, _)), None) => return Named::Column(number, &inner[name.len()..]),
                (None, _) => {}
            }
        }
        let is_in_word = |letter: char| letter.is_alphanumeric() || " _-.()%/".contains(letter);
        let is_word =
            self.name.starts_with(char::is_alphabetic) && self.name.chars().all(is_in_word);
        if is_word { Named::Unknown } else { Named::Nothing }
    }
}
