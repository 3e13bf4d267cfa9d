//! Parser that divides a text into plain pieces and placeholders. It serves the arguments of chunks
//! and the commands of `essaim parallel`, which differ in the settings of their [`Syntax`].

use super::Part;

/// Usual spellings of the placeholders.
pub const USUAL: [&str; 7] = ["{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}"];

/// Reader of further placeholders, which gets the text between the braces.
pub type Extension<X> = fn(&[u8]) -> Option<X>;

/// Settings of the parser. `X` is the type of the placeholders that an extension adds.
#[derive(Debug)]
pub struct Syntax<'a, X> {
    /// Spellings that replace the [`USUAL`] ones at the same index.
    pub renamed: &'a [Option<Vec<u8>>],
    /// Names of the values. A name selects a value as its number does.
    pub names: &'a [Vec<u8>],
    /// Extension, if there is one.
    pub extension: Option<Extension<X>>,
    /// True if the text is an argument in a manifest. There, a backslash makes a placeholder plain
    /// text, and the placeholders that a worker cannot replace are [`Meaning::Unsupported`].
    pub is_for_workers: bool,
}

/// Piece of a text: plain text, or one placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece<'a, X> {
    /// Offset of the piece in the text.
    pub at: usize,
    /// Bytes of the piece; never empty.
    pub text: &'a [u8],
    /// Value that the placeholder selects. With `None`, it stands for each value.
    pub position: Option<Position>,
    /// Meaning of the piece.
    pub meaning: Meaning<X>,
}

/// Meaning of a [`Piece`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meaning<X> {
    /// Plain text.
    Text,
    /// Part of a value, such as `{}` or `{2.}`.
    Value(Part),
    /// Number of the chunk or job: `{#}`.
    Number,
    /// Number of the slot: `{%}`.
    Slot,
    /// Placeholder of the extension.
    Extension(X),
    /// Placeholder of GNU parallel that cannot be replaced, such as `{= s/a/b/ =}`.
    Unsupported,
}

impl<X> Meaning<X> {
    /// Returns the meaning of the placeholder with an index in [`USUAL`].
    fn usual(index: usize) -> Meaning<X> {
        match index {
            0 => Meaning::Value(Part::WHOLE),
            1 => Meaning::Value(Part::Path(1)),
            2 => Meaning::Value(Part::Name(0)),
            3 => Meaning::Value(Part::Folder),
            4 => Meaning::Value(Part::Name(1)),
            5 => Meaning::Number,
            _ => Meaning::Slot,
        }
    }
}

/// Position of one of several values, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// Position from the beginning, as in `{2}`.
    FromStart(usize),
    /// Position from the end, as in `{-2}`.
    FromEnd(usize),
}

impl Position {
    /// Returns the value at this position, if there is one.
    pub fn of<V>(self, values: &[V]) -> Option<&V> {
        values.get(match self {
            Position::FromStart(number) => number.checked_sub(1)?,
            Position::FromEnd(number) => values.len().checked_sub(number)?,
        })
    }

    /// Reads the number at the beginning of a text, and returns it with its length.
    fn read(text: &[u8]) -> Option<(Position, usize)> {
        let sign = usize::from(text.starts_with(b"-"));
        let len = sign + text[sign..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let number = str::from_utf8(&text[sign..len]).ok()?.parse().ok()?;
        Some((if sign == 0 { Position::FromStart(number) } else { Position::FromEnd(number) }, len))
    }
}

/// Placeholder at the beginning of a text.
struct Found<X> {
    len: usize,
    position: Option<Position>,
    meaning: Meaning<X>,
}

impl<X> Syntax<'_, X> {
    /// Divides a text at its placeholders. A backslash that makes one plain is in no piece.
    #[must_use]
    pub fn parse<'t>(&self, text: &'t [u8]) -> Vec<Piece<'t, X>> {
        let plain = |at: usize, end: usize| {
            let piece = Piece { at, text: &text[at..end], position: None, meaning: Meaning::Text };
            (at < end).then_some(piece)
        };
        let mut pieces = Vec::new();
        // Bytes before `start` are in `pieces`; between `start` and `at`, there is no placeholder.
        let mut start = 0;
        let mut at = 0;
        while at < text.len() {
            let rest = &text[at..];
            let found = if self.is_for_workers { self.for_workers(rest) } else { self.any(rest) };
            let Some(Found { len, position, meaning }) = found else {
                at += 1;
                continue;
            };
            if self.is_for_workers && text[start..at].ends_with(b"\\") {
                pieces.extend(plain(start, at - 1));
                pieces.extend(plain(at, at + len));
            } else {
                pieces.extend(plain(start, at));
                pieces.push(Piece { at, text: &rest[..len], position, meaning });
            }
            at += len;
            start = at;
        }
        pieces.extend(plain(start, at));
        pieces
    }

    /// Reads the placeholder at the beginning of an argument in a manifest.
    fn for_workers(&self, text: &[u8]) -> Option<Found<X>> {
        let len = reserved_len(text)?;
        let is_replaced = |found: &Found<X>| {
            matches!(
                (&found.meaning, found.position),
                (Meaning::Value(_), None | Some(Position::FromStart(_))) | (Meaning::Number, None)
            )
        };
        let unsupported = Found { len, position: None, meaning: Meaning::Unsupported };
        Some(self.any(&text[..len]).filter(is_replaced).unwrap_or(unsupported))
    }

    /// Reads any placeholder at the beginning of a text.
    fn any(&self, text: &[u8]) -> Option<Found<X>> {
        if let Some(found) = self.without_position(text) {
            return Some(found);
        }
        let inner = text.strip_prefix(b"{")?;
        let named = (1..)
            .zip(self.names)
            .filter(|(_, name)| !name.is_empty() && inner.starts_with(name))
            .map(|(number, name)| (Position::FromStart(number), name.len()));
        named.chain(Position::read(inner)).find_map(|(position, len)| {
            let rest = inner[len..].trim_ascii_start();
            let found = self.without_position(&[b"{", rest].concat())?;
            let len = inner.len() - rest.len() + found.len;
            Some(Found { len, position: Some(position), ..found })
        })
    }

    /// Reads a placeholder without a number or a name at the beginning of a text.
    fn without_position(&self, text: &[u8]) -> Option<Found<X>> {
        let found = |len, meaning| Some(Found { len, position: None, meaning });
        if let Some(len) = perl_len(text) {
            return found(len, Meaning::Unsupported);
        }
        let spelling = |index: usize| {
            self.renamed.get(index).and_then(Option::as_deref).unwrap_or(USUAL[index].as_bytes())
        };
        let matching = (0..USUAL.len())
            .filter(|index| !spelling(*index).is_empty() && text.starts_with(spelling(*index)));
        if let Some(index) = matching.max_by_key(|index| spelling(*index).len()) {
            return found(spelling(index).len(), Meaning::usual(index));
        }
        let extension = self.extension?;
        let inner = text.strip_prefix(b"{")?;
        let end = memchr::memchr(b'}', inner)?;
        found(end + 2, Meaning::Extension(extension(&inner[..end])?))
    }
}

/// Returns the length of the expression in Perl at the beginning of a text.
fn perl_len(text: &[u8]) -> Option<usize> {
    memchr::memmem::find(text.strip_prefix(b"{=")?, b"=}").map(|end| end + 4)
}

/// Returns the length of the braces at the beginning of a text, if they are no plain text in a
/// manifest. Placeholders that workers lack, such as `{%}` and `{#:%04d}`, count, too.
fn reserved_len(text: &[u8]) -> Option<usize> {
    let inner = text.strip_prefix(b"{")?;
    let signs = inner.iter().take_while(|byte| b"0123456789+-./#%".contains(byte)).count();
    match inner[signs..] {
        [b'}', ..] | [b':', b'%', ..] => memchr::memchr(b'}', text).map(|end| end + 1),
        _ => perl_len(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pieces of a text. A plain one is its text, and a placeholder its meaning.
    fn shown(syntax: &Syntax<'_, usize>, text: &str) -> Vec<String> {
        let show = |piece: Piece<'_, usize>| match (piece.meaning, piece.position) {
            (Meaning::Text, _) => String::from_utf8_lossy(piece.text).into_owned(),
            (meaning, None) => format!("{meaning:?}"),
            (meaning, Some(position)) => format!("{meaning:?} {position:?}"),
        };
        syntax.parse(text.as_bytes()).into_iter().map(show).collect()
    }

    #[test]
    fn the_settings_decide_what_a_placeholder_is() {
        let text = r"@\{/}{-1}{2 .}{city//}{1..}{%}";
        let workers = Syntax { renamed: &[], names: &[], extension: None, is_for_workers: true };
        let expected = ["@", "{/}", "Unsupported", "{2 .}{city//}", "Unsupported", "Unsupported"];
        assert_eq!(shown(&workers, text), expected);
        let shell = Syntax {
            renamed: &[Some(b"@".to_vec()), None, None],
            names: &[b"city".to_vec()],
            extension: Some(|inner| (inner == b"..").then_some(2)),
            is_for_workers: false,
        };
        let expected = [
            "Value(Path(0))",
            r"\",
            "Value(Name(0))",
            // As in GNU parallel, a position needs the usual spelling.
            "{-1}",
            "Value(Path(1)) FromStart(2)",
            "Value(Folder) FromStart(1)",
            "Extension(2) FromStart(1)",
            "Slot",
        ];
        assert_eq!(shown(&shell, text), expected);
    }
}
